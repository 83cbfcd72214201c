//! Producer transactions: guards, markers, the last stable offset, the transaction index, and compaction.
use crate::common::{Bench, NOW, sequenced};
use log::{
    Aborted, AppendInfo, AppendOrigin, Batch, BatchBuilder, Candidate, CleanupPolicy, Guard, Log, LogConfig,
    LogError, LogOptions, Marker, MarkerOutcome, ReadLimits, Scratch,
};
use std::collections::HashSet;
use std::sync::atomic::{AtomicI64, Ordering};

fn batch(producer_id: i64, epoch: i16, sequence: i32, key: u8) -> Batch {
    let mut builder = BatchBuilder::new(0).producer(producer_id, epoch, sequence).transactional();
    builder.append(NOW, Some(&[key]), Some(b"value"), &[]).expect("a record");
    builder.build().expect("a batch")
}

fn guard(
    log: &Log,
    producer_id: i64,
    producer_epoch: i16,
    first_sequence: i32,
    is_v2: bool,
) -> Option<Guard> {
    log.guard(Candidate { producer_id, producer_epoch, first_sequence, is_v2 }).expect("the epoch is new")
}

fn append(log: &Log, batch: Batch, guard: Option<Guard>) -> Result<AppendInfo, LogError> {
    log.append_guarded(batch, 0, AppendOrigin::Client, guard)
}

/// Writes a record in the producer's transaction, beginning one if necessary. Returns its offset.
pub(crate) fn write(log: &Log, producer_id: i64, key: u8) -> i64 {
    let (epoch, sequence) =
        log.producer(producer_id).map_or((0, 0), |known| (known.epoch, known.last_sequence() + 1));
    let guard = guard(log, producer_id, epoch, sequence, false);
    append(log, batch(producer_id, epoch, sequence, key), guard).expect("in order").first_offset
}

/// Writes a record outside of any transaction; its offset.
pub(crate) fn write_plain(log: &Log, key: u8) -> i64 {
    let mut builder = BatchBuilder::new(0);
    builder.append(NOW, Some(&[key]), Some(b"value"), &[]).expect("a record");
    log.append(builder.build().expect("a batch"), 0, AppendOrigin::Client).expect("append").first_offset
}

fn marker(producer_id: i64, producer_epoch: i16, commits: bool, is_v2: bool) -> Marker {
    Marker { producer_id, producer_epoch, coordinator_epoch: 5, commits, is_v2, decision_time_ms: None }
}

/// Ends the producer's transaction; the marker's offset.
pub(crate) fn end(log: &Log, producer_id: i64, commits: bool, is_v2: bool) -> i64 {
    let epoch = log.producer(producer_id).map_or(0, |known| known.epoch) + i16::from(is_v2);
    log.append_marker(marker(producer_id, epoch, commits, is_v2), 0).expect("a marker").first_offset
}

/// The offsets of the records that a consumer with `isolation.level=read_committed` returns, using the algorithm of Kafka's
/// consumer.
pub(crate) fn consume(log: &Log, mut offset: i64, max_bytes: usize) -> Vec<i64> {
    let limits = ReadLimits { max_bytes, at_least_one: true, until: log.last_stable_offset() };
    let mut seen = Vec::new();
    loop {
        let data = log.read(offset, limits).expect("a read");
        let Some(next) = data.next_offset else { return seen };
        let mut listed = log.aborted_between(offset, next).expect("a list");
        let mut aborting = HashSet::new();
        for batch in Batch::iter(data.into_bytes()).map(|batch| batch.expect("whole")) {
            let header = batch.header();
            let begun = listed.extract_if(.., |aborted| aborted.first_offset <= header.last_offset());
            aborting.extend(begun.map(|aborted| aborted.producer_id));
            if MarkerOutcome::of(&batch).is_some_and(|verdict| !verdict.commits) {
                aborting.remove(&header.producer_id);
            }
            let is_aborted = header.is_transactional() && aborting.contains(&header.producer_id);
            if !header.is_control() && !is_aborted {
                let mut scratch = Scratch::new();
                let records = batch.records(&mut scratch).expect("records");
                seen.extend(
                    records.map(|record| record.expect("a record").offset).filter(|at| *at >= offset),
                );
            }
        }
        offset = next;
    }
}

fn commit_all(log: &Log) {
    log.advance_high_watermark(log.log_end_offset());
}

fn is_refused(result: Result<AppendInfo, LogError>) -> bool {
    matches!(result, Err(LogError::NotInTransaction { .. }))
}

#[test]
fn other_records_under_a_reused_producer_epoch_are_not_a_duplicate() {
    let bench = Bench::new();
    let log = bench.open();
    write(&log, 1, 7);
    let in_next_epoch = |key| log.append_guarded(batch(1, 0, 0, key), 1, AppendOrigin::Client, None);
    assert!(in_next_epoch(7).expect("a retry").duplicate);
    assert!(matches!(in_next_epoch(8), Err(LogError::OutOfOrderSequence { got: 0, expected: 1, .. })));
}

#[test]
fn a_transaction_begins_with_a_guard_that_no_marker_has_revoked() {
    let bench = Bench::new();
    let log = bench.open();
    assert!(is_refused(append(&log, batch(1, 0, 0, 0), None)));
    assert!(is_refused(append(&log, batch(-1, -1, -1, 0), None)), "no coordinator could end it");
    let (own, other) = (guard(&log, 1, 0, 0, false), guard(&log, 2, 0, 0, false));
    assert!(is_refused(append(&log, batch(1, 0, 0, 0), other)));
    append(&log, batch(1, 0, 0, 0), own).expect("verified");
    assert_eq!(guard(&log, 1, 0, 1, false), None, "it is open");
    append(&log, batch(1, 0, 1, 0), None).expect("it is open");
    let plain = log.append(sequenced(1, 0, 2, 1), 0, AppendOrigin::Client);
    assert!(matches!(plain, Err(LogError::InTransaction { first_offset: 0, .. })));
    end(&log, 1, true, false);
    assert!(append(&log, batch(1, 0, 1, 0), None).expect("known").duplicate);
    assert!(is_refused(append(&log, batch(1, 0, 2, 0), own)), "a late batch opens nothing");
    end(&log, 2, false, false);
    assert!(is_refused(append(&log, batch(2, 0, 0, 0), other)), "aborted while it was verified");
    assert_eq!(log.log_end_offset(), 4);
}

#[test]
fn the_first_batch_must_be_the_lowest_that_requested_verification() {
    let bench = Bench::new();
    let log = bench.open();
    let is_out_of_order = |result| matches!(result, Err(LogError::OutOfOrderSequence { .. }));
    let given = guard(&log, 1, 0, 7, false);
    assert_eq!(guard(&log, 1, 0, 8, false), given);
    assert!(is_out_of_order(append(&log, batch(1, 0, 8, 0), given)));
    append(&log, batch(1, 0, 7, 0), given).expect("an unknown producer may start anywhere");
    let given = guard(&log, 2, 0, 7, true);
    assert!(is_out_of_order(append(&log, batch(2, 0, 7, 0), given)), "but not in version 2");
}

#[test]
fn a_producer_continues_after_a_crash_if_only_its_marker_remains() {
    let bench = Bench::new();
    let log = bench.open();
    write(&log, 1, 0);
    let log_start_offset = end(&log, 1, true, false);
    commit_all(&log);
    log.delete_records_before(log_start_offset).expect("deleted");
    drop(log);
    let log = Log::open(LogOptions { log_start_offset, ..bench.options(false, 0) }).expect("the log opens");
    append(&log, batch(1, 0, 1, 0), guard(&log, 1, 0, 1, false)).expect("the next transaction");
}

#[test]
fn an_expired_producer_continues_after_a_transaction_without_records() {
    let bench = Bench::new();
    let log = bench.open();
    write(&log, 1, 0);
    end(&log, 1, true, false);
    bench.advance(bench.config.producer_id_expiration_ms);
    log.expire_producers();
    assert!(log.producer(1).is_none());
    end(&log, 1, false, false);
    append(&log, batch(1, 0, 1, 0), guard(&log, 1, 0, 1, false)).expect("the next transaction");
}

#[test]
fn the_first_batch_is_validated_if_only_a_marker_is_known() {
    let bench = Bench::new();
    let log = bench.open();
    let is_out_of_order = |producer_id, epoch, sequence, is_v2| {
        let given = guard(&log, producer_id, epoch, sequence, is_v2);
        let result = append(&log, batch(producer_id, epoch, sequence, 0), given);
        matches!(result, Err(LogError::OutOfOrderSequence { .. }))
    };
    end(&log, 1, true, false);
    guard(&log, 1, 0, 7, false);
    assert!(is_out_of_order(1, 0, 8, false), "it has overtaken another batch");
    assert!(is_out_of_order(1, 1, 7, false), "a new epoch starts at 0");
    end(&log, 2, true, true);
    assert!(is_out_of_order(2, 1, 7, true), "a transaction of version 2 starts at 0");
}

#[test]
fn a_delayed_duplicate_does_not_block_the_next_transaction() {
    let bench = Bench::new();
    let log = bench.open();
    append(&log, batch(1, 0, 0, 0), guard(&log, 1, 0, 0, false)).expect("the first transaction");
    end(&log, 1, true, false);
    let given = guard(&log, 1, 0, 0, false);
    assert!(append(&log, batch(1, 0, 0, 0), given).expect("a delayed retry").duplicate);
    let early = append(&log, batch(1, 0, 2, 0), guard(&log, 1, 0, 2, false));
    assert!(matches!(early, Err(LogError::OutOfOrderSequence { got: 2, .. })));
    append(&log, batch(1, 0, 1, 0), guard(&log, 1, 0, 1, false)).expect("the next transaction");
}

#[test]
fn a_marker_of_version_2_leaves_the_guard_of_the_next_transaction() {
    let bench = Bench::new();
    let log = bench.open();
    write(&log, 1, 0);
    let next = guard(&log, 1, 1, 0, true);
    assert!(next.is_some(), "the open transaction is of another epoch");
    end(&log, 1, true, true);
    append(&log, batch(1, 1, 0, 0), next).expect("verified");
}

#[test]
fn unused_guards_do_not_accumulate() {
    let bench = Bench::new();
    let log = bench.open();
    let first = guard(&log, 0, 0, 0, false);
    bench.advance(1);
    let others: Vec<_> = (1..=log::guard::GUARDS_MAX as i64).map(|id| guard(&log, id, 0, 0, false)).collect();
    assert!(is_refused(append(&log, batch(0, 0, 0, 0), first)));
    append(&log, batch(1, 0, 0, 0), others[0]).expect("it is kept");
    bench.advance(15 * 60_000);
    log.expire_producers();
    assert!(is_refused(append(&log, batch(2, 0, 0, 0), others[1])));
}

#[test]
fn markers_are_validated_against_producer_and_coordinator_epochs() {
    let bench = Bench::new();
    let log = bench.open();
    let is_stale = |result| matches!(result, Err(LogError::InvalidProducerEpoch { .. }));
    log.append_marker(marker(1, 3, false, false), 0).expect("a marker without data");
    assert!(
        log.guard(Candidate { producer_id: 1, producer_epoch: 2, first_sequence: 0, is_v2: false }).is_err()
    );
    assert!(is_stale(append(&log, batch(1, 2, 0, 0), None)), "it has fenced the epoch before");
    assert!(is_stale(log.append_marker(marker(1, 2, true, false), 0)));
    log.append_marker(marker(1, 3, false, true), 0).expect("a repetition");
    write(&log, 1, 0);
    assert!(
        is_stale(log.append_marker(marker(1, 3, false, true), 0)),
        "a late copy ends no later transaction"
    );
    let zombie = log.append_marker(Marker { coordinator_epoch: 4, ..marker(1, 4, true, true) }, 0);
    assert!(matches!(zombie, Err(LogError::CoordinatorFenced { got: 4, current: 5, .. })));
    log.append_marker(marker(1, 4, true, true), 0).expect("its marker");
    assert_eq!(log.aborted_between(0, 9).expect("a list"), []);
}

#[test]
fn kafka_2_14_the_last_stable_offset_waits_for_the_marker() {
    let bench = Bench::new();
    let log = bench.open();
    write(&log, 1, 0);
    write_plain(&log, 0);
    // The open transaction survives a restart, and its producer doesn't expire.
    log.close().expect("close");
    bench.advance(2 * bench.config.producer_id_expiration_ms);
    let log = bench.open_with(true, 0);
    commit_all(&log);
    assert_eq!(log.last_stable_offset(), 0);
    end(&log, 1, true, false);
    assert_eq!(log.last_stable_offset(), 0, "a marker counts only below the high watermark");
    commit_all(&log);
    assert_eq!(log.last_stable_offset(), 3);
    assert_eq!(log.producer(1).expect("known").coordinator_epoch, 5);
}

#[test]
fn a_transaction_stays_open_when_retention_deletes_its_beginning() {
    let bench = Bench::new();
    let log = bench.open();
    write(&log, 1, 0);
    log.roll().expect("roll");
    write_plain(&log, 0);
    commit_all(&log);
    log.delete_records_before(1).expect("deleted");
    drop(log);
    let log = bench.open();
    commit_all(&log);
    assert_eq!((log.last_stable_offset(), guard(&log, 1, 0, 1, false)), (1, None));
}

#[test]
fn the_index_of_aborted_transactions_has_kafkas_format() {
    let bench = Bench::new();
    let log = bench.open();
    for producer_id in [7, 8, 9] {
        write(&log, producer_id, 0);
    }
    end(&log, 9, true, false);
    log.roll().expect("roll");
    end(&log, 7, false, false);
    end(&log, 8, false, false);
    log.flush().expect("flush");
    let names: Vec<_> = bench.files().into_iter().filter(|name| name.ends_with(".txnindex")).collect();
    assert_eq!(names, ["00000000000000000004.txnindex"], "with the marker, and only where there is one");
    let entry = |fields: [i64; 4]| [vec![0, 0], fields.map(i64::to_be_bytes).concat()].concat();
    let file = std::fs::read(bench.log_path().join(&names[0])).expect("the file");
    assert_eq!(file, [entry([7, 0, 4, 1]), entry([8, 1, 5, 6])].concat());
    let first = Aborted { producer_id: 7, first_offset: 0, last_offset: 4, last_stable_offset: 1 };
    assert_eq!(log.aborted_between(0, 1).expect("a list"), [first]);
    let reads = bench.faults.reads.load(Ordering::Relaxed);
    assert_eq!(log.aborted_between(6, 9).expect("a list"), []);
    assert_eq!(bench.faults.reads.load(Ordering::Relaxed), reads, "behind the last abort nothing is read");
}

#[test]
fn a_torn_index_is_rebuilt_even_after_a_clean_shutdown() {
    let bench = Bench::new();
    let log = bench.open();
    write(&log, 1, 0);
    log.roll().expect("roll");
    end(&log, 1, false, false);
    log.roll().expect("roll");
    log.close().expect("close");
    let path = bench.log_path().join("00000000000000000001.txnindex");
    let whole = std::fs::read(&path).expect("the file");
    std::fs::write(&path, &whole[..20]).expect("torn");
    drop(bench.open_with(true, 0));
    assert_eq!(std::fs::read(&path).expect("the file"), whole);
}

fn compacted() -> Bench {
    let base = Bench::without_tail();
    let cleanup = CleanupPolicy { delete: false, compact: true };
    Bench { config: LogConfig { cleanup, delete_retention_ms: 1000, ..base.config.clone() }, ..base }
}

/// Compacts a log repeatedly as the broker does, each time from the end of the previous cleaning.
struct Cleaner<'a> {
    log: &'a Log,
    first_dirty: i64,
    ignores_delete_horizons: bool,
}

impl Cleaner<'_> {
    fn new(log: &Log) -> Cleaner<'_> {
        Cleaner { log, first_dirty: 0, ignores_delete_horizons: false }
    }

    /// Adds a record, which makes the log dirty. Returns the offsets of the other records that remain, including markers.
    fn clean(&mut self) -> Vec<i64> {
        let added = write_plain(self.log, u8::MAX);
        self.log.roll().expect("roll");
        commit_all(self.log);
        let mut dirty = self.log.cleanable(Some(self.first_dirty)).expect("cleanable");
        dirty.ignores_delete_horizons = self.ignores_delete_horizons;
        self.first_dirty = self.log.clean(&dirty, 1 << 20).expect("clean").first_dirty;
        let offsets = crate::common::contents(self.log, 0).into_iter().map(|(offset, _)| offset);
        offsets.filter(|offset| *offset != added).collect()
    }
}

#[test]
fn a_copied_marker_outlasts_its_records_although_its_horizon_has_passed() {
    let (source_bench, bench) = (compacted(), compacted());
    let (source, copy) = (source_bench.open(), bench.open());
    let replicate = || {
        let limits = ReadLimits { max_bytes: 1 << 20, at_least_one: true, until: i64::MAX };
        while copy.log_end_offset() < source.log_end_offset() {
            let bytes = source.read(copy.log_end_offset(), limits).expect("read").into_bytes();
            let batches: Vec<Batch> = Batch::iter(bytes).map(|batch| batch.expect("whole")).collect();
            copy.append_with_offsets(&batches).expect("copied");
        }
    };
    write(&source, 1, 1);
    replicate();
    let abort = end(&source, 1, false, true);
    let last = end(&source, 1, false, true);
    // The first cleaning removes the record, and the second sets the marker's horizon.
    let mut cleaner = Cleaner::new(&source);
    cleaner.clean();
    cleaner.clean();
    replicate();
    bench.advance(5000);

    let mut cleaner = Cleaner::new(&copy);
    assert_eq!(cleaner.clean(), [abort, last]);
    bench.advance(999);
    assert_eq!(cleaner.clean(), [abort, last], "a consumer may just have read the aborted record");
    assert_eq!(copy.expired_end(), 0);
    bench.advance(1);
    assert_eq!(cleaner.clean(), [last]);
    assert_eq!(copy.expired_end(), abort + 1);
}

#[test]
fn aborted_records_supersede_nothing_and_markers_are_eventually_removed() {
    let bench = compacted();
    let log = bench.open();
    let committed = write(&log, 1, 1);
    let commit = end(&log, 1, true, true);
    write(&log, 1, 1);
    let abort = end(&log, 1, false, true);
    let last = end(&log, 1, false, true);
    let plain = write_plain(&log, 2);
    let mut cleaner = Cleaner::new(&log);
    assert_eq!(cleaner.clean(), [committed, commit, abort, last, plain]);
    bench.advance(5000);
    assert_eq!(cleaner.clean(), [committed, commit, abort, last, plain], "its time begins without data");
    assert_eq!(log.aborted_between(0, 9).expect("a list").len(), 1);
    bench.advance(999);
    assert!(cleaner.clean().contains(&abort));
    bench.advance(1);
    cleaner.ignores_delete_horizons = true;
    assert_eq!(cleaner.clean(), [committed, commit, abort, last, plain], "another replica lacks the marker");
    cleaner.ignores_delete_horizons = false;
    assert_eq!(cleaner.clean(), [committed, commit, last, plain], "the producer's last marker stays");
    assert_eq!(log.aborted_between(0, 9).expect("a list"), []);
    let newer = write_plain(&log, 1);
    bench.advance(bench.config.producer_id_expiration_ms);
    log.expire_producers();
    for _ in 0..2 {
        cleaner.clean();
        bench.advance(1000);
    }
    assert_eq!(cleaner.clean(), [plain, newer]);
}

#[test]
fn compaction_stops_at_an_open_transaction() {
    let bench = compacted();
    let log = bench.open();
    let offsets = [write_plain(&log, 1), write(&log, 1, 1), write_plain(&log, 1)];
    assert_eq!(Cleaner::new(&log).clean(), offsets);
}

#[test]
fn compaction_flushes_a_commit_marker_in_the_active_segment() {
    let bench = compacted();
    let log = bench.open();
    write_plain(&log, 1);
    write(&log, 1, 1);
    log.roll().expect("roll");
    let commit = end(&log, 1, true, false);
    commit_all(&log);
    assert!(log.flushed_offset() <= commit);
    let cleaned = log.clean(&log.cleanable(None).expect("cleanable"), 1 << 20).expect("clean");
    assert_eq!(cleaned.records_removed, 1);
    assert!(
        log.flushed_offset() > commit,
        "after a power loss, an abort would leave the key without a value"
    );
}

#[test]
fn a_crash_anywhere_in_a_compaction_shows_no_aborted_record() {
    for changes in 0.. {
        let bench = compacted();
        let log = bench.open();
        let committed = write_plain(&log, 1);
        // The open transaction ends the cleaning, so that an aborted record stays in the segment that is rewritten.
        write(&log, 1, 2);
        write(&log, 2, 1);
        end(&log, 2, false, false);
        log.roll().expect("roll");
        commit_all(&log);
        log.flush().expect("flush");
        let dirty = log.cleanable(None).expect("cleanable");
        let left = bench.faults.dies_after.get_or_init(|| AtomicI64::new(changes));
        let is_done = log.clean(&dirty, 1 << 20).is_ok();
        left.store(i64::MAX, Ordering::Relaxed);
        drop(log);
        let log = bench.open_with(false, 4);
        end(&log, 1, false, false);
        commit_all(&log);
        assert_eq!(consume(&log, 0, 1 << 20), [committed], "after {changes} changes");
        if is_done {
            assert!(changes > 5);
            break;
        }
    }
}
