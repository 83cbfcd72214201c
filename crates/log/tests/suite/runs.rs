//! Batches from pipelined produce requests: one write, with the same outcome as consecutive appends.
use crate::common::{Bench, NOW, sequenced};
use log::{Batch, BatchBuilder, Candidate, Log, LogConfig, TimestampType};
use proptest::prelude::*;
use std::sync::atomic::Ordering;

/// The producer whose transaction is open.
const TRANSACTING: i64 = 2;

#[derive(Clone, Debug)]
struct Sent {
    /// -1 for none.
    producer_id: i64,
    epoch: i16,
    /// The distance of its sequence number from the producer's next expected one.
    skips: i32,
    is_transactional: bool,
    later_ms: i64,
    records: i32,
    record_bytes: usize,
}

/// Mostly valid batches.
fn sent() -> impl Strategy<Value = Sent> {
    let source =
        (prop_oneof![2 => Just(-1), 6 => Just(1), 2 => Just(TRANSACTING)], prop::bool::weighted(0.05));
    let order = (prop_oneof![20 => Just(0), 1 => -1..2i16], prop_oneof![8 => Just(0), 1 => -4..2]);
    let content =
        (prop_oneof![8 => 0..100i64, 1 => 0..3000i64], 1..3, prop_oneof![12 => 0..60usize, 1 => Just(700)]);
    (source, order, content).prop_map(
        |((producer_id, is_invalid), (epoch, skips), (later_ms, records, record_bytes))| {
            let is_transactional = (producer_id == TRANSACTING) != is_invalid;
            Sent { producer_id, epoch, skips, is_transactional, later_ms, records, record_bytes }
        },
    )
}

fn batches(all: &[Sent]) -> Vec<Batch> {
    let (mut due, mut now) = ([0, 1], NOW);
    let build = |sent: &Sent| {
        let mut builder = BatchBuilder::new(0);
        if sent.producer_id >= 0 {
            let due = &mut due[usize::from(sent.producer_id == TRANSACTING)];
            let sequence = (*due + sent.skips).max(0);
            *due = sequence + sent.records;
            builder = builder.producer(sent.producer_id, sent.epoch, sequence);
        }
        if sent.is_transactional {
            builder = builder.transactional();
        }
        now += sent.later_ms;
        for _ in 0..sent.records {
            builder.append(now, None, Some(&vec![7; sent.record_bytes]), &[]).expect("a record");
        }
        builder.build().expect("a batch")
    };
    all.iter().map(build).collect()
}

fn open_with_transaction(bench: &Bench) -> Log {
    let log = bench.open();
    let first = Candidate { producer_id: TRANSACTING, producer_epoch: 0, first_sequence: 0, is_v2: true };
    let mut builder = BatchBuilder::new(0).producer(TRANSACTING, 0, 0).transactional();
    builder.append(NOW, None, None, &[]).expect("a record");
    let guard = log.guard(first).expect("it is new");
    log.append_run(&mut [builder.build().expect("a batch")], 0, guard).expect("it begins");
    log
}

/// Appends all batches, at most `at_once` per call. Returns each one's offset, time and duplicate flag, or its error.
fn append(log: &Log, mut batches: Vec<Batch>, at_once: usize) -> Vec<Result<(i64, i64, bool), String>> {
    let mut outcomes = Vec::new();
    while outcomes.len() < batches.len() {
        let until = batches.len().min(outcomes.len() + at_once);
        let rest = &mut batches[outcomes.len()..until];
        match log.append_run(rest, 0, None) {
            Ok(info) => {
                let of =
                    |batch: &Batch| Ok((batch.header().base_offset, info.log_append_time, info.duplicate));
                outcomes.extend(rest[..info.batches].iter().map(of));
            }
            Err(error) => outcomes.push(Err(error.to_string())),
        }
    }
    outcomes
}

fn files(bench: &Bench) -> Vec<(String, Vec<u8>)> {
    let read = |name: String| (name.clone(), std::fs::read(bench.log_path().join(name)).expect("a file"));
    bench
        .files()
        .into_iter()
        .filter(|name| name.ends_with(".log") || name.ends_with("index"))
        .map(read)
        .collect()
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(96))]

    #[test]
    fn a_run_is_equivalent_to_appending_its_batches_one_by_one(
        all in prop::collection::vec(sent(), 1..30),
        segment_bytes in prop::sample::select(&[600u64, 1 << 20][..]),
        timestamp_type in prop::sample::select(&[TimestampType::CreateTime, TimestampType::LogAppendTime][..]),
    ) {
        let [alone, together] = [1, all.len()].map(|at_once| {
            let base = Bench::new();
            let config = LogConfig { segment_bytes, segment_ms: 1000, timestamp_type, ..base.config.clone() };
            let bench = Bench { config, ..base };
            let log = open_with_transaction(&bench);
            let outcomes = append(&log, batches(&all), at_once);
            let state = (log.producers(), log.segment_offsets());
            log.roll().expect("its indexes are written");
            (outcomes, state, files(&bench))
        });
        prop_assert_eq!(alone, together);
    }
}

#[test]
fn batches_that_continue_each_other_take_one_write() {
    let bench = Bench::new();
    let log = bench.open();
    let mut batches = [i32::MAX - 2, i32::MAX, 1, 4].map(|sequence| sequenced(1, 0, sequence, 2));
    let info = log.append_run(&mut batches, 0, None).expect("in order");
    assert_eq!((info.batches, info.first_offset, info.last_offset), (3, 0, 5), "the last one leaves a gap");
    assert_eq!((info.bytes, bench.faults.vectored_writes.load(Ordering::Relaxed)), (log.size(), 1));
}
