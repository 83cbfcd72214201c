//! Model-based test: random transactions in a log, compared with a list of records and markers.
use crate::common::Bench;
use crate::transactions::{consume, end, write, write_plain};
use log::{Batch, CleanupPolicy, Log, LogConfig, LogOptions, ReadLimits};
use proptest::prelude::*;
use std::collections::BTreeMap;

#[derive(Clone, Debug)]
enum Step {
    /// A producer writes a key in its transaction.
    Write(i64, u8),
    Plain(u8),
    /// A producer commits or aborts, in version 2 or not.
    End(i64, bool, bool),
    /// The high watermark advances by this fraction of the records after it.
    Replicate(u8),
    /// Truncation keeps this fraction of the records after the high watermark.
    Truncate(u8),
    /// This fraction of the committed records is deleted.
    Delete(u8),
    Roll,
    Flush,
    /// With memory for this many keys.
    Compact(u64),
    Restart(Stop),
}

#[derive(Clone, Copy, Debug)]
enum Stop {
    Clean,
    Crash,
    /// Nothing but the batches is left.
    Bare,
}

fn step() -> impl Strategy<Value = Step> {
    let stop = prop_oneof![Just(Stop::Clean), Just(Stop::Crash), Just(Stop::Bare)];
    prop_oneof![
        8 => (0..3i64, 0..6u8).prop_map(|(producer, key)| Step::Write(producer, key)),
        2 => (0..6u8).prop_map(Step::Plain),
        8 => (0..3i64, any::<bool>(), any::<bool>()).prop_map(|(producer, commits, is_v2)| Step::End(producer, commits, is_v2)),
        4 => prop_oneof![any::<u8>(), Just(255)].prop_map(Step::Replicate),
        2 => any::<u8>().prop_map(Step::Truncate),
        1 => (0..100u8).prop_map(Step::Delete),
        1 => Just(Step::Roll),
        1 => Just(Step::Flush),
        3 => prop_oneof![Just(2), Just(100)].prop_map(Step::Compact),
        2 => stop.prop_map(Step::Restart),
    ]
}

/// The entry at an offset.
#[derive(Clone, Copy, Debug)]
enum Entry {
    Record { producer: Option<i64>, key: u8 },
    Marker { producer: i64, commits: bool },
}

#[derive(Default)]
struct Model {
    /// By offset.
    entries: Vec<Entry>,
    high_watermark: i64,
    start: i64,
    is_compacted: bool,
    /// The cleaner's checkpoint.
    first_dirty: i64,
}

impl Model {
    /// The marker that ends a record's transaction: its offset, and whether it commits.
    fn verdict(&self, offset: i64, of: i64) -> Option<(i64, bool)> {
        (0..).zip(&self.entries).skip(offset as usize).find_map(|(at, entry)| match entry {
            Entry::Marker { producer, commits } if *producer == of => Some((at, *commits)),
            _ => None,
        })
    }

    /// The first record at or after `from` whose transaction has no marker below the high watermark; otherwise the high
    /// watermark.
    fn stable(&self, from: i64) -> i64 {
        let is_unstable = |offset: &i64| match self.entries[*offset as usize] {
            Entry::Record { producer: Some(of), .. } => {
                self.verdict(*offset, of).is_none_or(|(at, _)| at >= self.high_watermark)
            }
            _ => false,
        };
        (from..self.high_watermark).find(is_unstable).unwrap_or(self.high_watermark).max(self.start)
    }

    /// Offset and key of the committed records that are still there, below `until`.
    fn committed(&self, until: i64) -> Vec<(i64, u8)> {
        let committed = |offset: i64| match self.entries[offset as usize] {
            Entry::Record { producer, key } => {
                let commits = |of| self.verdict(offset, of).is_some_and(|(_, commits)| commits);
                producer.is_none_or(commits).then_some((offset, key))
            }
            Entry::Marker { .. } => None,
        };
        (self.start..until).filter_map(committed).collect()
    }

    fn check(&self, log: &Log) {
        let stable = log.last_stable_offset();
        // A log may or may not track a transaction whose beginning is deleted.
        let latest = self.stable(self.start);
        assert!((self.stable(0)..=latest).contains(&stable), "stable up to {stable}");
        let committed = self.committed(stable);
        let offsets: Vec<i64> = committed.iter().map(|(offset, _)| *offset).collect();
        let seen = consume(log, self.start, 1 << 20);
        if self.is_compacted {
            assert!(seen.iter().all(|offset| offsets.contains(offset)), "{seen:?} of {offsets:?}");
            let newest: BTreeMap<u8, i64> = committed.iter().map(|(offset, key)| (*key, *offset)).collect();
            assert!(newest.values().all(|offset| seen.contains(offset)), "{seen:?} lacks one of {newest:?}");
        } else {
            assert_eq!(seen, offsets);
        }
        let middle = (self.start + stable) / 2;
        let rest: Vec<i64> = seen.into_iter().filter(|offset| *offset >= middle).collect();
        assert_eq!(consume(log, middle, 1), rest, "a batch at a time, from {middle} on");
    }
}

fn share(from: i64, to: i64, part: u8) -> i64 {
    from + (to - from) * i64::from(part) / 255
}

fn restart(bench: &Bench, log: Log, stop: Stop) -> Log {
    let options = LogOptions {
        world: bench.world.clone(),
        dir: bench.log_path(),
        partition: log.partition().clone(),
        config: bench.config.clone(),
        clean_shutdown: matches!(stop, Stop::Clean),
        recovery_point: log.flushed_offset(),
        log_start_offset: log.log_start_offset(),
        high_watermark: log.high_watermark(),
        tail: bench.tail.clone(),
    };
    if matches!(stop, Stop::Clean) {
        log.close().expect("close");
    }
    drop(log);
    if matches!(stop, Stop::Bare) {
        let rest = bench.files().into_iter().filter(|name| !name.ends_with(".log"));
        rest.for_each(|name| std::fs::remove_file(bench.log_path().join(name)).expect("removed"));
    }
    Log::open(options).expect("it opens")
}

fn run(bench: &Bench, model: &mut Model, log: Log, step: Step) -> Log {
    let mut push = |offset: i64, entry| {
        assert_eq!(offset, model.entries.len() as i64);
        model.entries.push(entry);
    };
    match step {
        Step::Write(producer, key) => {
            push(write(&log, producer, key), Entry::Record { producer: Some(producer), key })
        }
        Step::Plain(key) => push(write_plain(&log, key), Entry::Record { producer: None, key }),
        Step::End(producer, commits, is_v2) => {
            push(end(&log, producer, commits, is_v2), Entry::Marker { producer, commits })
        }
        Step::Replicate(part) => {
            model.high_watermark =
                log.advance_high_watermark(share(model.high_watermark, log.log_end_offset(), part));
        }
        Step::Truncate(part) => {
            let end =
                log.truncate_to(share(model.high_watermark, log.log_end_offset(), part)).expect("truncated");
            model.entries.truncate(end as usize);
            model.first_dirty = model.first_dirty.min(end);
        }
        Step::Delete(part) => {
            model.start =
                log.delete_records_before(share(model.start, model.high_watermark, part)).expect("deleted");
        }
        Step::Roll => log.roll().expect("roll"),
        Step::Flush => drop(log.flush().expect("flush")),
        Step::Compact(keys) if bench.config.cleanup.compact => {
            bench.advance(600);
            let dirty = log.cleanable(Some(model.first_dirty)).expect("cleanable");
            model.first_dirty = log.clean(&dirty, keys * 64).expect("clean").first_dirty;
            model.is_compacted = true;
        }
        Step::Compact(_) => {}
        Step::Restart(stop) => return restart(bench, log, stop),
    }
    log
}

/// A follower that has replicated the whole log.
fn follower(bench: &Bench, log: &Log) -> Log {
    let copy = bench.open();
    copy.truncate_fully_and_start_at(log.log_start_offset()).expect("empty");
    let limits = ReadLimits { max_bytes: 1 << 20, at_least_one: true, until: i64::MAX };
    while copy.log_end_offset() < log.log_end_offset() {
        let bytes = log.read(copy.log_end_offset(), limits).expect("read").into_bytes();
        let batches: Vec<Batch> = Batch::iter(bytes).map(|batch| batch.expect("whole")).collect();
        assert!(!batches.is_empty(), "nothing from {} on", copy.log_end_offset());
        copy.append_with_offsets(&batches).expect("copied");
    }
    copy.advance_high_watermark(log.high_watermark());
    copy
}

#[test]
fn deleting_the_beginning_of_an_aborted_transaction_is_not_corruption() {
    use Step::{Delete, End, Replicate, Restart, Roll, Write};
    let bench = Bench::new();
    let (mut log, mut model) = (bench.open(), Model::default());
    let writes = [Write(0, 0), Write(0, 0), Roll, Write(0, 0), Restart(Stop::Bare), End(0, false, false)];
    for step in writes.into_iter().chain([Replicate(255), Delete(64), Restart(Stop::Clean)]) {
        log = run(&bench, &mut model, log, step);
    }
    assert_eq!(log.log_start_offset(), 1);
    crate::corruption::scrub(&log).expect("an intact log");
    assert_eq!(log.integrity_metrics().corruptions, 0);
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(48))]

    #[test]
    fn a_read_committed_consumer_gets_exactly_the_committed_records(steps in prop::collection::vec(step(), 1..90), compact: bool) {
        let mut bench = Bench::new();
        let cleanup = CleanupPolicy { delete: true, compact };
        bench.config = LogConfig { segment_bytes: 500, cleanup, delete_retention_ms: 1000, ..bench.config };
        let (mut log, mut model) = (bench.open(), Model::default());
        for step in steps {
            log = run(&bench, &mut model, log, step);
            model.check(&log); }
        crate::corruption::scrub(&log).expect("an intact log");
        assert_eq!(log.integrity_metrics().corruptions, 0);
        model.check(&follower(&Bench::new(), &log));
    }
}
