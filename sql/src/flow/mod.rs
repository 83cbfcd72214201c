//! A continuous query, as jobs and EMIT CHANGES run it. DataFusion plans it and evaluates its expressions; the state is ours.
//!
//! `compiler` turns a `blueprint` into a tree of `node`s with stateless `steps`. `feed` fetches the records, and `clock` keeps the
//! watermark. Invariant: a [`Flow`] knows nothing about the destination of its rows, or about transactions.
mod blueprint;
mod clock;
mod compiler;
pub(crate) mod feed;
mod grouping;
mod joining;
mod lookup;
mod moving;
mod node;
mod ordering;
mod ranking;
mod steps;
mod union;

use crate::registry::Registry;
use crate::table::{Keeps, Table};
use crate::topic;
use anyhow::{Result, anyhow, bail};
use base::{Clock as _, SystemClock};
pub(crate) use blueprint::{Blueprint, Copies};
use client::kafka::{Fetched, Kafka};
use clock::Clock;
pub(crate) use compiler::Properties;
use feed::{Feed, Partition};
use node::{Node, Pass, Scan};
use rows::state::Changelog;
use rows::{Fault, Origins, Rows, Scope};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use steps::{Evaluated, Step};

/// The key of the clock's record in the state topic.
const CLOCK_KEY: &[u8] = b"clock";
/// How many keys may wait for the watermark before inputs that are ahead of it are paused.
const PENDING_KEYS_MAX: usize = 200_000;
/// What a user can do about a row that stops a job.
pub(crate) const SKIP_ADVICE: &str = "to skip such rows, replace the job with on_error = 'skip' or 'topic'";

/// The action for a record that does not match its columns, or a row for which an expression fails.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum OnError {
    /// The flow stops before it.
    Stop,
    /// It is skipped.
    Skip,
    /// It is skipped, and its job copies it to a topic.
    Topic,
    /// An invalid value is NULL, as in a one-time query. An expression that fails stops the flow.
    Null,
}

/// The action for a record with a key and a null value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Tombstones {
    /// It is written as a tombstone, regardless of conditions on fields.
    Keep,
    Skip,
    /// It is a row whose fields are NULL, as in a one-time query.
    Row,
}

/// The job options that affect processing. docs/using/sql-jobs.md describes them.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Settings {
    pub(crate) on_error: OnError,
    pub(crate) tombstones: Tombstones,
    /// Whether the destination is a table.
    pub(crate) takes_updates: bool,
    pub(crate) delay_ms: i64,
    pub(crate) idle_timeout: Duration,
    /// By default, only if the query has no windows and no join of streams.
    pub(crate) closes_when_idle: Option<bool>,
    /// Whether deduplication waits for the watermark. Jobs before version 3 take the first row that arrives.
    pub(crate) reorders: bool,
    pub(crate) max_clock_skew_ms: i64,
    pub(crate) state_ttl_ms: i64,
}

/// The settings of a query that follows a topic.
impl Default for Settings {
    fn default() -> Settings {
        Settings {
            on_error: OnError::Null,
            tombstones: Tombstones::Row,
            takes_updates: true,
            delay_ms: 5000,
            // Twice the default request.timeout.ms of producers.
            idle_timeout: Duration::from_secs(60),
            closes_when_idle: None,
            reorders: true,
            max_clock_skew_ms: 600_000,
            state_ttl_ms: 7 * 86_400_000,
        }
    }
}

fn unsupported(construct: impl std::fmt::Display) -> anyhow::Error {
    anyhow!("a continuous query does not support {construct}; use Flink for this query")
}

/// The error for a construct that can be written in another way.
fn rewritable(construct: &str, advice: &str) -> anyhow::Error {
    anyhow!("a continuous query does not support {construct}; {advice}")
}

pub(crate) fn now_ms() -> i64 {
    SystemClock::new().wall_ms()
}

/// Bad or late rows, with the reasons.
#[derive(Default)]
pub(crate) struct Rejected {
    /// Records of the current fetch, by offset.
    pub(crate) records: BTreeMap<i64, String>,
    /// Results of operators, with their keys.
    pub(crate) results: Vec<(Option<Vec<u8>>, String)>,
}

impl Rejected {
    fn add(&mut self, origins: &Origins, id: u32, reason: String) {
        match origins.offsets.get(id as usize) {
            Some(offset) => drop(self.records.insert(*offset, reason)),
            None => self.results.push((origins.get(id).key.map(<[u8]>::to_vec), reason)),
        }
    }

    pub(crate) fn count(&self) -> u64 {
        (self.records.len() + self.results.len()) as u64
    }
}

/// The result of a fetch or a flush.
#[derive(Default)]
pub(crate) struct Output {
    pub(crate) rows: Vec<Rows>,
    /// The keys of changed groups that have no row, because they are empty, HAVING rejects it or it cannot be computed.
    pub(crate) deleted: Vec<Vec<u8>>,
    pub(crate) records: u64,
    pub(crate) bad: Rejected,
    pub(crate) late: Rejected,
    /// Why the flow cannot continue. Everything before the cause has been processed.
    pub(crate) halt: Option<String>,
}

impl Output {
    /// Counts a row as bad, or returns an error that names it.
    pub(crate) fn fail(
        &mut self,
        origins: &Origins,
        id: u32,
        reason: String,
        on_error: OnError,
    ) -> Result<()> {
        if matches!(on_error, OnError::Stop | OnError::Null) {
            let key = origins.get(id).key.map_or("NULL".into(), String::from_utf8_lossy);
            let offset =
                origins.offsets.get(id as usize).map(|it| format!(" at offset {it}")).unwrap_or_default();
            bail!("the row with the key {key:.200}{offset}: {reason}; {SKIP_ADVICE}");
        }
        self.bad.add(origins, id, reason);
        Ok(())
    }
}

/// The operators of a query with their state.
pub(crate) struct Flow {
    pub(crate) properties: Properties,
    /// The streams and tables that it consumes, one for each topic. Output records inherit from the first.
    pub(crate) inputs: Vec<Table>,
    pub(crate) settings: Settings,
    root: Node,
    clock: Option<Clock>,
    registry: Registry,
    is_legacy: bool,
}

impl Flow {
    pub(crate) fn new(blueprint: &Blueprint, mut settings: Settings, registry: &Registry) -> Result<Flow> {
        let (mut root, properties) = compiler::compile(blueprint, &settings)?;
        if properties.combines_records && settings.tombstones == Tombstones::Keep {
            settings.tombstones = Tombstones::Row;
        }

        settings.closes_when_idle.get_or_insert(!properties.has_windows);
        let (mut inputs, mut timed) = (Vec::<Table>::new(), BTreeSet::new());
        for scan in root.stages().into_iter().filter_map(|it| it.0) {
            let input = inputs.iter().position(|it| it.topic == scan.table.topic).unwrap_or(inputs.len());
            inputs.extend((input == inputs.len()).then(|| scan.table.clone()));
            if scan.table.keeps == Keeps::Table {
                inputs[input].keeps = Keeps::Table;
            }
            let unions = std::iter::successors(Some(scan.id), |id| properties.united_scans.get(id).copied());
            timed.extend(unions.filter(|id| properties.timed_scans.contains(id)).map(|id| (id, input)));
        }
        let clock = (!timed.is_empty()).then(|| Clock::new(settings, timed));
        Ok(Flow {
            properties,
            inputs,
            settings,
            root,
            clock,
            registry: registry.clone(),
            is_legacy: blueprint.is_legacy,
        })
    }

    pub(crate) fn has_watermark(&self) -> bool {
        self.clock.is_some()
    }

    /// Loads a record that [`Flow::flush`] has written.
    pub(crate) fn restore(&mut self, key: &[u8], value: &[u8]) -> Result<(), &'static str> {
        match &mut self.clock {
            Some(clock) if key == CLOCK_KEY => clock.restore(value),
            _ => self
                .root
                .restore(key, value)
                .unwrap_or(Err("it contains state of an operator that the job does not have")),
        }
    }

    /// Each scan with the newest event time that it has read in a partition.
    pub(crate) fn event_times(&self, partition: Partition) -> Vec<(usize, i64)> {
        self.clock.as_ref().map(|clock| clock.event_times(partition)).unwrap_or_default()
    }

    /// Without these times, a partition would hold the watermark back until its next record or its idle timeout.
    pub(crate) fn restore_event_times(&mut self, partition: Partition, times: &[(usize, i64)]) {
        if let Some(clock) = &mut self.clock {
            clock.restore_event_times(partition, times);
        }
    }

    /// Fetches the next round. With much state, a topic's backlog is read only if that advances the watermark, which bounds the state.
    pub(crate) async fn gather(&self, feed: &mut Feed) -> Result<Vec<(usize, Fetched)>> {
        let mut paused = Vec::new();
        if let Some(clock) =
            self.clock.as_ref().filter(|_| self.root.pending(i64::MIN).keys > PENDING_KEYS_MAX)
            && let Some(slowest) = clock.slowest()
        {
            let is_needed = |input: usize| input == slowest.0 && feed.unread(slowest) > 0;
            paused.extend((0..self.inputs.len()).filter(|it| feed.has_backlog(*it) && !is_needed(*it)));
        }
        feed.gather(&paused).await
    }

    /// Reads the joined tables to their ends, so that a row sees everything that was written to them before its record.
    pub(crate) async fn refresh_tables(&mut self, kafka: &Kafka, has_records: bool) -> Result<()> {
        for (_, steps) in self.root.stages().into_iter().filter(|(scan, _)| has_records || scan.is_none()) {
            for step in steps {
                if let Step::Lookup(lookup) = step {
                    lookup.refresh(kafka, &self.registry).await?;
                }
            }
        }
        Ok(())
    }

    /// Processes the next records of a partition, up to the first that stops the flow, and advances the feed.
    pub(crate) async fn take(&mut self, input: usize, fetched: &Fetched, feed: &mut Feed) -> Result<Output> {
        let (name, partition, settings) = (&self.inputs[input].topic, fetched.partition, &self.settings);
        let (mut offsets, mut halt) = (fetched.offsets.clone(), None);
        // The scans have no state, so they can run again on fewer records.
        let (mut output, times) = loop {
            let (mut output, mut times, end) = (Output::default(), Vec::new(), offsets.end);
            for (scan, steps) in self.root.stages() {
                let Some(scan) = scan.filter(|it| it.table.topic == *name) else { continue };
                let mut decoded =
                    self.registry.decode(&scan.decoder, name, partition, &fetched.batches, &offsets).await?;
                let rows = Rows::new(decoded.rows, decoded.origins);
                if scan.table.keeps == Keeps::Table {
                    // A znode without data is a row of NULLs.
                    decoded.faults.retain(|it| it.scope != Scope::Blank);
                    scan.records = Some((partition, rows.origins.clone()));
                }
                let result = evaluate(scan, steps, &rows, &decoded.faults, settings)?;
                for (id, failure) in result.failures {
                    let offset = rows.origins.offsets[id as usize];
                    if failure.is_loss
                        && offset < offsets.end
                        && matches!(settings.on_error, OnError::Stop | OnError::Null)
                    {
                        (offsets.end, halt) =
                            (offset, Some(topic::fault(name, partition, offset, &failure.reason)));
                    }
                    output.bad.add(&rows.origins, id, failure.reason);
                }
                // Version 1 jobs may rely on heartbeat records that WHERE rejects.
                if let Some(time) = steps.iter().position(|it| self.is_legacy && matches!(it, Step::Time(_)))
                {
                    let unfiltered = evaluate(scan, &steps[..=time], &rows, &decoded.faults, settings)?.rows;
                    times.extend(unfiltered.into_iter().filter_map(|it| Some((scan.id, it.times?))));
                }
                (scan.pending, output.records) = (result.rows, rows.count() as u64);
            }
            if offsets.end == end {
                break (Output { halt, ..output }, times);
            }
        };
        let (now, watermark) = (now_ms(), self.watermark());
        let mut pass =
            Pass { settings, now, watermark, flush: None, settled: i64::MIN, times, output: &mut output };
        pass.output.rows = self.root.pull(&mut pass)?;
        if let Some(clock) = &mut self.clock {
            pass.times.iter().for_each(|(scan, times)| clock.observe((input, partition), *scan, times, now));
            // These are the records of an aborted transaction, which its producer is likely to send again.
            if fetched.batches.is_empty() && offsets.end - offsets.start > 1 {
                clock.wake((input, partition));
            }
        }
        feed.advance((input, partition), offsets.end);
        Ok(output)
    }

    fn watermark(&self) -> i64 {
        self.clock.as_ref().map_or(i64::MIN, Clock::watermark)
    }

    /// Advances the watermark, writes the changed state, and returns the rows that the operators have held back.
    pub(crate) fn flush(&mut self, feed: &Feed, changelog: &mut Changelog<'_>) -> Result<Output> {
        let (now, watermark, mut output) = (now_ms(), self.watermark(), Output::default());
        let limit = now - self.settings.delay_ms;
        let last_deadline = self.root.pending(limit).deadlines.into_iter().filter(|it| *it <= limit).max();
        if let Some(state) = self.clock.as_mut().and_then(|clock| clock.advance(feed, now, last_deadline)) {
            changelog(CLOCK_KEY, Some(&state));
        }
        let flush = Some((self.watermark(), changelog));
        let settled = match feed.positions().len() {
            1 => now,
            _ => feed.complete_until().map_or(i64::MIN, |time| time.saturating_sub(self.settings.delay_ms)),
        };
        let mut pass = Pass {
            settings: &self.settings,
            now,
            watermark,
            flush,
            settled,
            times: Vec::new(),
            output: &mut output,
        };
        output.rows = self.root.pull(&mut pass)?;
        Ok(output)
    }

    /// What its first open window or held row waits for.
    pub(crate) fn awaited(&self, feed: &Feed) -> Option<String> {
        Some(self.clock.as_ref()?.awaited(
            self.root.pending(i64::MIN).deadlines.into_iter().min()?,
            feed,
            now_ms(),
            if self.properties.has_windows { "close a window" } else { "release the rows that it holds" },
        ))
    }
}

/// Applies the steps of a scan to decoded records.
fn evaluate(
    scan: &Scan,
    steps: &[Step],
    rows: &Rows,
    faults: &[Fault],
    settings: &Settings,
) -> Result<Evaluated> {
    let uses_nulls = settings.on_error == OnError::Null;
    let action = if scan.table.keeps == Keeps::Table { Tombstones::Skip } else { settings.tombstones };
    let tombstones = if action == Tombstones::Row { Vec::new() } else { rows.origins.tombstones() };
    if tombstones.is_empty() {
        return Evaluated::new(steps, rows, faults, uses_nulls);
    }
    let mut result = Evaluated::new(
        steps,
        &steps::select(rows, |id| tombstones.binary_search(&id).is_err())?,
        faults,
        uses_nulls,
    )?;
    if action == Tombstones::Keep {
        result.rows.extend(steps::apply_partly(steps, rows.take(tombstones)?, scan.decoder.field_columns())?);
        result.rows = steps::merge(result.rows)?;
    }
    Ok(result)
}
