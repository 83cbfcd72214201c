//! A member's work on its share: restore, then round after round, each one transaction.
//!
//! Invariants: the state is read only after the offsets are stable, and up to the end of all that was written, so both are of the same
//! commit; a job that has lost its offsets doesn't begin again by itself.
use super::job::Plan;
use super::membership::Share;
use super::resources;
use super::status::{Board, Counts, State};
use super::transaction::{Load, Producer, stable_offsets};
use crate::flow::Flow;
use crate::flow::feed::Feed;
use crate::topic;
use anyhow::{Context as _, Result, anyhow, bail};
use base::{Clock as _, SystemClock};
use client::kafka::{Committed, Fetched, Isolation, Kafka, OffsetSpec, partition_of};
use kafka_wire::ErrorCode;
use rows::{Latest, Outbox};
use std::collections::BTreeMap;
use std::convert::Infallible;

/// How much output makes a transaction full.
const OUTPUT_BYTES_MAX: usize = 16 << 20;
/// The key of the record in the state that says whose it is.
const IDENTITY_KEY: &[u8] = b"job";

/// A topic with what waits for it.
struct Destination(String, Outbox);

impl Destination {
    async fn open(kafka: &Kafka, name: String) -> Result<Destination> {
        let count = topic::partitions(kafka, &name).await?.len().try_into()?;
        Ok(Destination(name, Outbox::new(count, partition_of)))
    }

    fn put(&mut self, key: &[u8], value: Option<&[u8]>) -> Result<()> {
        self.1.put(0, now_ms(), Some(key), value, &[]).map_err(|reason| anyhow!("topic {}: {reason}", self.0))
    }
}

struct Work<'a> {
    kafka: &'a Kafka,
    plan: &'a Plan,
    share: &'a Share,
    board: &'a Board,
    producer: Producer,
    flow: Flow,
    feed: Feed,
    counts: BTreeMap<i32, Counts>,
    committed: BTreeMap<i32, i64>,
    output: Destination,
    state: Destination,
    errors: Option<Destination>,
}

/// Works until something fails.
pub(super) async fn run(kafka: &Kafka, plan: &Plan, share: &Share, board: &Board) -> Result<Infallible> {
    let starting = Producer::new(kafka, &share.identity.group, &share.identity.worker);
    let producer = board.during("its transaction coordinator", starting).await?;
    if share.partitions.is_empty() {
        board.say(State::Standby, "another worker to fail");
        return std::future::pending().await;
    }
    let mut work = Work::begin(kafka, plan, share, board, producer).await?;
    loop {
        work.round().await?;
    }
}

fn now_ms() -> i64 {
    SystemClock::new().wall_ms()
}

impl<'a> Work<'a> {
    async fn begin(
        kafka: &'a Kafka,
        plan: &'a Plan,
        share: &'a Share,
        board: &'a Board,
        producer: Producer,
    ) -> Result<Work<'a>> {
        let (group, input) = (&share.identity.group, &plan.input);
        board.during("its topics", resources::ensure(kafka, plan)).await?;
        let asking = stable_offsets(kafka, group, input, &share.partitions);
        let offsets = board.during("the previous worker's last transaction to complete", asking).await?;
        let (mut flow, mut state) =
            (plan.flow()?, Destination::open(kafka, resources::state_topic(&plan.name)).await?);
        let has_run = board
            .during(format!("its state to be read from {}", state.0), restore(kafka, plan, &mut flow))
            .await?;
        if !has_run {
            state.put(IDENTITY_KEY, Some(plan.identity.as_bytes()))?;
        } else if offsets.is_empty()
            && stable_offsets(kafka, group, input, &topic::partitions(kafka, input).await?).await?.is_empty()
        {
            bail!(
                "the offsets of the group {group} are missing; PAUSE the job and set them, or DROP and recreate it"
            );
        }
        if !has_run && plan.has_groups && !offsets.is_empty() {
            bail!("the state in {} is missing; DROP and recreate the job", state.0);
        }
        let committed: BTreeMap<i32, i64> =
            offsets.iter().map(|(partition, it)| (*partition, it.offset)).collect();
        let mut positions =
            kafka.offsets(input, &share.partitions, OffsetSpec::Start, Isolation::Committed).await?;
        positions.extend(&committed);
        let errors = match resources::errors_topic(plan) {
            Some(name) => Some(Destination::open(kafka, name).await?),
            None => None,
        };
        Ok(Work {
            output: Destination::open(kafka, plan.output.topic.clone()).await?,
            feed: Feed::start(kafka, input, positions, share.count),
            counts: offsets.iter().map(|(partition, it)| (*partition, Counts::read(&it.metadata))).collect(),
            kafka,
            plan,
            share,
            board,
            producer,
            flow,
            committed,
            state,
            errors,
        })
    }

    async fn round(&mut self) -> Result<()> {
        let arrived = self.feed.gather().await.map_err(advised)?;
        let (board, input) = (self.board, &self.plan.input);
        board.during(format!("the leaders of {input}"), self.feed.look(self.flow.has_windows())).await?;
        board
            .during("its tables to be loaded", self.flow.refresh_tables(self.kafka, !arrived.is_empty()))
            .await?;
        for fetched in &arrived {
            let halt = self.take(fetched).await?;
            if halt.is_some() || self.output.1.bytes() >= OUTPUT_BYTES_MAX {
                self.commit().await?;
            }
            if let Some(reason) = halt {
                bail!("{reason}; to continue, replace the job with on_error = 'skip' or 'topic'");
            }
        }
        self.commit().await?;
        if self.share.partitions.iter().all(|partition| self.feed.is_at_end(*partition)) {
            board.say(
                State::Running,
                self.flow.awaited(&self.feed).unwrap_or_else(|| format!("new records in {input}")),
            );
        } else if !arrived.is_empty() {
            board.say(State::Running, "nothing: it is catching up");
        }
        Ok(())
    }

    /// Gives why it can't go on, if it can't.
    async fn take(&mut self, fetched: &Fetched) -> Result<Option<String>> {
        let (taken, partition) = (self.flow.take(fetched).await?, fetched.partition);
        for rows in &taken.rows {
            self.plan.sink.write(rows, None, partition, now_ms(), &mut self.output.1)?;
        }
        if let Some(Destination(name, outbox)) = self.errors.as_mut().filter(|_| !taken.bad.is_empty()) {
            outbox
                .put_rejected(partition, now_ms(), &fetched.batches, &taken.bad)
                .map_err(|halt| topic::damaged(name, halt))?;
        }
        let counts = self.counts.entry(partition).or_default();
        *counts = Counts { bad: counts.bad + taken.bad.len() as u64, late: counts.late + taken.late };
        self.feed.advance(partition, taken.next);
        Ok(taken.halt)
    }

    fn put_changes(&mut self) -> Result<()> {
        let Some(changes) = self.flow.changes(&self.feed)? else { return Ok(()) };
        let has_own_key = self.plan.sink.has_key() && self.flow.grouping().is_some_and(|it| it.is_final());
        self.plan.sink.write(
            &changes.rows,
            Some(&changes.keys).filter(|_| !has_own_key),
            0,
            now_ms(),
            &mut self.output.1,
        )?;
        changes.gone.iter().try_for_each(|key| self.output.put(key, None))?;
        changes.state.iter().try_for_each(|(key, value)| self.state.put(key, value.as_deref()))
    }

    /// Commits what has come of the records so far, unless that is nothing.
    async fn commit(&mut self) -> Result<()> {
        self.put_changes()?;
        let mut load = Load::new();
        for Destination(name, outbox) in
            [&mut self.output, &mut self.state].into_iter().chain(&mut self.errors)
        {
            for (partition, batches) in outbox.take() {
                load.entry((name.clone(), partition)).or_default().extend(batches);
            }
        }
        if load.is_empty() && *self.feed.positions() == self.committed {
            return Ok(());
        }
        let mut offsets = BTreeMap::new();
        for (partition, offset) in self.feed.positions() {
            let metadata = serde_json::to_string(&self.counts.get(partition).copied().unwrap_or_default())?;
            offsets.insert(*partition, Committed { offset: *offset, metadata });
        }
        let committing = self.producer.commit(load, &self.share.identity, &self.plan.input, &offsets);
        self.board
            .during(format!("its transaction to {} to be committed", self.output.0), committing)
            .await?;
        self.committed = self.feed.positions().clone();
        Ok(())
    }
}

/// Gives a flow its state. False if the job has never committed any.
async fn restore(kafka: &Kafka, plan: &Plan, flow: &mut Flow) -> Result<bool> {
    let name = resources::state_topic(&plan.name);
    let mut spans = topic::extent(kafka, &name).await?;
    // The last commit may not be marked here yet. Reading past where that begins waits for it.
    for (partition, end) in kafka.offsets(&name, &[0], OffsetSpec::End, Isolation::Uncommitted).await? {
        spans.entry(partition).and_modify(|span| span.end = end);
    }
    let (mut latest, mut identity) = (Latest::default(), None);
    topic::read_latest(kafka, &name, &spans, &mut latest).await?;
    let restored = latest.each(|key, value| {
        if key == IDENTITY_KEY {
            identity = Some(String::from_utf8_lossy(value).into_owned());
        }
        Ok(())
    });
    restored.map_err(|halt| topic::damaged(&name, halt))?;
    identity.as_ref().map_or(Ok(()), |former| plan.check_identity(former))?;
    let restored =
        latest.each(|key, value| if key == IDENTITY_KEY { Ok(()) } else { flow.restore(key, value) });
    restored
        .map_err(|halt| topic::damaged(&name, halt))
        .context("the state cannot be restored; DROP and recreate the job")?;
    Ok(identity.is_some())
}

/// An error of reading with what can be done about it.
fn advised(error: anyhow::Error) -> anyhow::Error {
    match error.downcast_ref() {
        Some(client::Error::Kafka { code: ErrorCode::OFFSET_OUT_OF_RANGE, subject, .. }) => {
            anyhow!(
                "{subject} was deleted before the job read it; to skip those records, PAUSE the job and reset the offsets of its group"
            )
        }
        _ => error,
    }
}
