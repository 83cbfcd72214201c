//! The limits of a query, and its usage so far.
//!
//! Invariant: a query that reaches a limit is reported as incomplete, with how far each partition was read.
use base::Mutex;
use client::kafka::Fetched;
use rows::{Decoded, Scope};
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::time::Duration;
use tokio::time::Instant;

/// The maximum number of partitions in the final message.
const NAMED_MAX: usize = 12;

/// The flags that bound a query.
#[derive(Clone, Debug, clap::Args)]
#[command(next_help_heading = "Limits (0 means unlimited)")]
pub(crate) struct Limits {
    /// Maximum result rows [default: 10000; unlimited with --follow, --listen, -o csv and -o parquet]
    #[arg(long, value_name = "COUNT")]
    pub(crate) max_rows: Option<u64>,

    /// Maximum query time [default: 30; 300 with --listen; unlimited with --follow]
    #[arg(long, value_name = "SECONDS", env = "ZOOLOG_SQL_MAX_SECONDS", value_parser = commands::seconds_parser(0..=31_536_000))]
    pub(crate) max_seconds: Option<u64>,

    /// Maximum data read from the cluster [default: 1024; unlimited with --follow and --listen]
    #[arg(long, value_name = "MIB", value_parser = commands::parse_mebibytes)]
    pub(crate) max_read: Option<u64>,

    /// Maximum memory of the query, or of each job
    #[arg(long, value_name = "MIB", default_value_t = 1024, env = "ZOOLOG_SQL_MAX_MEMORY", value_parser = commands::parse_mebibytes)]
    pub(crate) max_memory: u64,

    /// The CPU scheduling priority (nice value)
    #[arg(long, value_name = "0..19", default_value_t = 10, env = "ZOOLOG_SQL_NICE", value_parser = clap::value_parser!(u8).range(..=19))]
    pub(crate) nice: u8,
}

/// The resource accounting of one query.
#[derive(Debug)]
pub(crate) struct Meter {
    begun: Instant,
    rows_max: Option<u64>,
    seconds_max: Option<u64>,
    mib_max: Option<u64>,
    taken: Mutex<Taken>,
}

#[derive(Debug, Default)]
struct Taken {
    rows: u64,
    records: u64,
    bytes: u64,
    bad: u64,
    first_bad: Option<String>,
    /// The topics and columns in which a value did not match its type.
    mismatches: BTreeSet<(String, String)>,
    /// The limit that stopped the query.
    cut: Option<String>,
    /// By topic and partition.
    readings: BTreeMap<(String, i32), Reading>,
}

#[derive(Debug)]
struct Reading {
    offsets: Range<i64>,
    at: i64,
}

impl Meter {
    pub(crate) fn new(limits: &Limits, follows: bool) -> Meter {
        let limit =
            |given: Option<u64>, default| given.or((!follows).then_some(default)).filter(|it| *it > 0);
        Meter {
            begun: Instant::now(),
            rows_max: limit(limits.max_rows, 10_000),
            seconds_max: limit(limits.max_seconds, 30),
            mib_max: limit(limits.max_read, 1024),
            taken: Mutex::default(),
        }
    }

    /// The deadline of the query.
    pub(crate) fn deadline(&self) -> Option<Instant> {
        self.seconds_max.map(|seconds| self.begun + Duration::from_secs(seconds))
    }

    pub(crate) fn run_out_of_time(&self) {
        self.cut(format!("the limit of {} s is reached (--max-seconds)", self.seconds_max.unwrap_or(0)));
    }

    fn cut(&self, reason: String) {
        self.taken.lock().cut.get_or_insert(reason);
    }

    pub(crate) fn is_cut(&self) -> bool {
        self.taken.lock().cut.is_some()
    }

    /// Whether the fetched data is within the limits. If so, it is counted.
    pub(crate) fn admits(&self, topic: &str, fetched: &Fetched) -> bool {
        let bytes = self.taken.lock().bytes;
        if let Some(mib) = self.mib_max.filter(|mib| bytes >> 20 >= *mib) {
            self.cut(format!("the limit of {mib} MiB is reached (--max-read)"));
            return false;
        }
        if self.deadline().is_some_and(|deadline| Instant::now() >= deadline) {
            self.run_out_of_time();
            return false;
        }
        let mut taken = self.taken.lock();
        taken.bytes += fetched.batches.iter().map(|batch| batch.size() as u64).sum::<u64>();
        let reading = taken.readings.entry((topic.to_owned(), fetched.partition));
        reading.and_modify(|it| it.at = it.at.max(fetched.offsets.end));
        true
    }

    /// How many of `count` further rows may be printed.
    pub(crate) fn grant_rows(&self, count: usize) -> usize {
        let shown = self.taken.lock().rows;
        let granted = self.rows_max.map_or(count as u64, |most| (most - shown).min(count as u64));
        if granted < count as u64 {
            self.cut(format!("the limit of {} rows is reached (--max-rows)", shown + granted));
        }
        self.taken.lock().rows += granted;
        granted as usize
    }

    /// Records the offset ranges to read from a topic.
    pub(crate) fn plan(&self, topic: &str, spans: &BTreeMap<i32, Range<i64>>) {
        let mut taken = self.taken.lock();
        for (partition, span) in spans {
            let new = Reading { offsets: span.clone(), at: span.start };
            let reading = taken.readings.entry((topic.to_owned(), *partition)).or_insert(new);
            reading.offsets = reading.offsets.start.min(span.start)..reading.offsets.end.max(span.end);
        }
    }

    /// Discards the progress of a trial read. Its bytes and time still count.
    pub(crate) fn forget_trial(&self) {
        let mut taken = self.taken.lock();
        *taken = Taken { bytes: taken.bytes, cut: taken.cut.take(), ..Taken::default() };
    }

    pub(crate) fn count(&self, topic: &str, partition: i32, decoded: &Decoded) {
        let first = decoded
            .faults
            .first()
            .map(|it| crate::topic::fault(topic, partition, decoded.origins.offsets[it.row], &it.reason));
        self.count_records(decoded.origins.offsets.len() as u64, decoded.faults.len() as u64, first);
        let columns: BTreeSet<_> = decoded
            .faults
            .iter()
            .filter(|it| it.scope == Scope::Columns)
            .flat_map(|it| &it.columns)
            .collect();
        let names =
            columns.into_iter().map(|it| (topic.to_owned(), decoded.rows.schema().field(*it).name().clone()));
        self.taken.lock().mismatches.extend(names);
    }

    pub(crate) fn has_mismatch(&self, topic: &str, column: &str) -> bool {
        self.taken.lock().mismatches.contains(&(topic.to_owned(), column.to_owned()))
    }

    /// Resets everything but the time, for a query that starts again.
    pub(crate) fn restart(&self) {
        *self.taken.lock() = Taken::default();
    }

    pub(crate) fn count_records(&self, records: u64, bad: u64, first_bad: Option<String>) {
        let mut taken = self.taken.lock();
        taken.records += records;
        taken.bad += bad;
        taken.first_bad = taken.first_bad.take().or(first_bad);
    }

    /// The planned reads, one line per partition.
    pub(crate) fn planned(&self) -> Vec<String> {
        let line = |((topic, partition), reading): (&(String, i32), &Reading)| match &reading.offsets {
            offsets if offsets.is_empty() => format!("skips {topic}-{partition}"),
            offsets => format!("reads {topic}-{partition} from {} to {}", offsets.start, offsets.end - 1),
        };
        self.taken.lock().readings.iter().map(line).collect()
    }

    pub(crate) fn progress(&self) -> Value {
        let taken = self.taken.lock();
        let sum = |end: fn(&Reading) -> i64| {
            taken.readings.values().map(|it| end(it) - it.offsets.start).sum::<i64>()
        };
        let percent = (sum(|it| it.at).saturating_mul(100) / sum(|it| it.offsets.end).max(1)).clamp(0, 100);
        let text = format!("{percent} %: {}, {} MiB", counted(taken.records, "record"), taken.bytes >> 20);
        json!({ "percent": percent, "records": taken.records, "bytes": taken.bytes, "text": text })
    }

    /// How the query ended, as JSON with a human-readable `text`.
    pub(crate) fn end(&self) -> Value {
        let (taken, seconds) = (self.taken.lock(), self.begun.elapsed().as_secs_f64());
        let read = taken.readings.iter().map(|((topic, partition), it)| {
            json!({ "topic": topic, "partition": partition, "from": it.offsets.start, "next": it.at, "end": it.offsets.end })
        });
        json!({
            "rows": taken.rows, "records": taken.records, "bytes": taken.bytes, "seconds": seconds, "bad": taken.bad,
            "incomplete": taken.cut, "read": read.collect::<Vec<_>>(), "warnings": rows::warnings::all(),
            "text": crate::output::with_warnings(&taken.sentence(seconds)),
        })
    }
}

impl Taken {
    fn sentence(&self, seconds: f64) -> String {
        let mut parts: Vec<String> = self.cut.iter().map(|reason| format!("incomplete: {reason}")).collect();
        parts.push(format!(
            "{} of {} in {seconds:.2} s",
            counted(self.rows, "row"),
            counted(self.records, "record")
        ));
        let begun = self.readings.iter().filter(|(_, it)| it.at > it.offsets.start);
        let mut places: Vec<_> =
            begun.map(|((topic, partition), it)| format!("{topic}-{partition}@{}", it.at - 1)).collect();
        if places.len() > NAMED_MAX {
            let more = places.split_off(NAMED_MAX).len();
            places.push(format!("and in {more} more partitions"));
        }
        parts.extend((!places.is_empty()).then(|| format!("read up to {}", places.join(", "))));
        let bad = |first| {
            format!("invalid values were read as NULL in {}, such as {first}", counted(self.bad, "record"))
        };
        parts.extend(self.first_bad.as_ref().map(bad));
        parts.join("; ")
    }
}

fn counted(count: u64, noun: &str) -> String {
    format!("{count} {noun}{}", if count == 1 { "" } else { "s" })
}
