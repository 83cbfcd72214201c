//! The journal of a log directory: group commit, replay after a power loss, cancellation and checkpoints.
use crate::common::{Bench, batch, contents};
use log::{AppendOrigin, Journal, Log, LogDir, LogOptions, TopicPartition};
use std::fs;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use uuid::Uuid;

const TOPIC_ID: Uuid = Uuid::from_u128(7);

/// Replays the journal, as a start does.
fn start(bench: &Bench) -> Arc<Journal> {
    let journal = LogDir::open(bench.world.clone(), bench.dir.path()).unwrap().replay_journal().unwrap();
    journal.enable();
    Arc::new(journal)
}

fn open_as(bench: &Bench, journal: &Arc<Journal>, index: i32, topic_id: Uuid) -> Arc<Log> {
    let partition = TopicPartition::new("events", index);
    let dir = bench.dir.path().join(partition.to_string());
    let log = Log::open_replica(LogOptions { dir, partition, ..bench.options(false, 0) }, true).unwrap();
    log.belongs_to(topic_id);
    log.use_journal(journal, topic_id);
    Arc::new(log)
}

/// A log with the fsynced record `first`.
fn begun(bench: &Bench, journal: &Arc<Journal>, index: i32) -> Arc<Log> {
    let log = open_as(bench, journal, index, TOPIC_ID);
    append(&log, "first");
    assert!(!log.fits_journal(), "a segment's first batch has no predecessor");
    log.sync_records().unwrap();
    log
}

fn append(log: &Log, value: &str) {
    log.append(batch(&[value]), 0, AppendOrigin::Client).unwrap();
}

fn commit(journal: &Journal, log: &Arc<Log>, value: &str) {
    append(log, value);
    journal.commit([log]);
    assert_eq!(log.durable_offset(), log.log_end_offset());
}

fn segment(log: &Log) -> PathBuf {
    log.dir().join(format!("{:020}.log", 0))
}

fn cut_off(log: &Log, length: u64) {
    fs::OpenOptions::new().write(true).open(segment(log)).unwrap().set_len(length).unwrap();
}

fn values_after_restart(bench: &Bench, index: i32) -> Vec<String> {
    let log = open_as(bench, &start(bench), index, TOPIC_ID);
    contents(&log, 0).into_iter().map(|(_, value)| value).collect()
}

fn journal_files(bench: &Bench) -> Vec<PathBuf> {
    let paths = fs::read_dir(bench.dir.path()).unwrap().map(|entry| entry.unwrap().path());
    paths.filter(|path| path.to_string_lossy().contains(".zoolog_journal_")).collect()
}

fn checkpoint(journal: &Journal) {
    journal.close_file();
    journal.checkpoint(|logs| logs.iter().all(|log| log.sync_records().is_ok())).unwrap();
}

#[test]
fn one_fsync_makes_the_appends_to_many_logs_survive_a_power_loss() {
    let bench = Bench::new();
    let journal = start(&bench);
    let logs: Vec<_> = (0..20).map(|index| begun(&bench, &journal, index)).collect();
    let flushed = logs[0].size();
    for log in &logs {
        append(log, "second");
        append(log, "third");
        assert_eq!(log.acknowledgeable_end(), 1);
    }
    let syncs = bench.faults.syncs.load(Relaxed);
    journal.commit(&logs);
    assert_eq!(bench.faults.syncs.load(Relaxed), syncs + 1);
    for (index, log) in (0..).zip(&logs) {
        assert_eq!(log.acknowledgeable_end(), 3);
        // Any part of the unflushed bytes can be missing.
        cut_off(log, flushed + 7 * index);
    }
    for index in 0..20 {
        assert_eq!(values_after_restart(&bench, index), ["first", "second", "third"]);
    }
    assert_eq!(journal_files(&bench), [] as [PathBuf; 0]);
}

#[test]
fn a_lost_page_between_intact_batches_is_restored() {
    let bench = Bench::new();
    let journal = start(&bench);
    let log = begun(&bench, &journal, 0);
    let flushed = log.size() as usize;
    ["second", "third"].iter().for_each(|value| commit(&journal, &log, value));
    let mut bytes = fs::read(segment(&log)).unwrap();
    bytes[flushed + 30..flushed + 70].fill(0);
    fs::write(segment(&log), bytes).unwrap();
    assert_eq!(values_after_restart(&bench, 0), ["first", "second", "third"]);
}

#[test]
fn the_end_of_a_closed_segment_is_restored() {
    let bench = Bench::new();
    let journal = start(&bench);
    let log = begun(&bench, &journal, 0);
    let flushed = log.size();
    commit(&journal, &log, "second");
    log.roll().unwrap();
    cut_off(&log, flushed);
    assert_eq!(values_after_restart(&bench, 0), ["first", "second"]);
}

#[test]
fn a_large_append_and_those_after_it_need_an_fsync_of_the_segment() {
    let bench = Bench::new();
    let journal = start(&bench);
    let log = begun(&bench, &journal, 0);
    append(&log, &"x".repeat(200_000));
    append(&log, "small");
    assert!(!log.fits_journal());
    journal.commit([&log]);
    assert_eq!((log.durable_offset(), journal_files(&bench).len()), (1, 0));
    log.sync_records().unwrap();
    commit(&journal, &log, "next");
}

#[test]
fn truncated_records_do_not_return() {
    let bench = Bench::new();
    let journal = start(&bench);
    let log = begun(&bench, &journal, 0);
    ["second", "diverged"].iter().for_each(|value| commit(&journal, &log, value));
    append(&log, "pending");
    log.truncate_to(2).unwrap();
    journal.commit([&log]);
    assert_eq!(log.durable_offset(), 2);
    assert_eq!(values_after_restart(&bench, 0), ["first", "second"]);
}

#[test]
fn entries_after_a_truncation_are_replayed() {
    let bench = Bench::new();
    let journal = start(&bench);
    let log = begun(&bench, &journal, 0);
    commit(&journal, &log, "diverged");
    log.truncate_to(1).unwrap();
    append(&log, "second");
    log.sync_records().unwrap();
    let flushed = log.size();
    commit(&journal, &log, "third");
    cut_off(&log, flushed);
    assert_eq!(values_after_restart(&bench, 0), ["first", "second", "third"]);
}

#[test]
fn a_replaced_directory_gets_no_records_of_its_predecessor() {
    for (topic_id, values) in
        [(Uuid::from_u128(8), &["first"][..]), (TOPIC_ID, &["other"]), (TOPIC_ID, &["first", "other"])]
    {
        let bench = Bench::new();
        let journal = start(&bench);
        let log = begun(&bench, &journal, 0);
        ["second", "third"].iter().for_each(|value| commit(&journal, &log, value));
        fs::remove_dir_all(log.dir()).unwrap();
        let replacement = open_as(&bench, &journal, 0, topic_id);
        values.iter().for_each(|value| append(&replacement, value));
        assert_eq!(values_after_restart(&bench, 0), values);
    }
}

#[test]
fn a_checkpoint_fsyncs_the_segments_and_removes_the_journal() {
    let bench = Bench::new();
    let journal = start(&bench);
    let logs = [0, 1].map(|index| begun(&bench, &journal, index));
    logs.iter().for_each(|log| commit(&journal, log, "second"));
    let syncs = bench.faults.syncs.load(Relaxed);
    checkpoint(&journal);
    assert_eq!((bench.faults.syncs.load(Relaxed) - syncs, journal_files(&bench).len()), (2, 0));
    commit(&journal, &logs[0], "third");
}

#[test]
fn the_journal_stays_if_an_fsync_of_a_segment_fails() {
    let bench = Bench::new();
    let journal = start(&bench);
    let log = begun(&bench, &journal, 0);
    let flushed = log.size();
    commit(&journal, &log, "second");
    bench.faults.fail_syncs.store(true, Relaxed);
    checkpoint(&journal);
    bench.faults.fail_syncs.store(false, Relaxed);
    checkpoint(&journal);
    assert!(log.offline_reason().is_some());
    cut_off(&log, flushed);
    assert_eq!(values_after_restart(&bench, 0), ["first", "second"]);
}

#[test]
fn a_failed_write_of_the_journal_makes_nothing_durable_and_hides_no_later_entry() {
    let bench = Bench::new();
    let journal = start(&bench);
    let log = begun(&bench, &journal, 0);
    append(&log, "second");
    bench.faults.torn_bytes.store(80, Relaxed);
    bench.faults.appends_find_no_space.store(true, Relaxed);
    assert!(journal.commit([&log]), "the file is closed");
    bench.faults.appends_find_no_space.store(false, Relaxed);
    assert_eq!((log.durable_offset(), log.offline_reason()), (1, None));
    log.sync_records().unwrap();
    let flushed = log.size();
    commit(&journal, &log, "third");
    cut_off(&log, flushed);
    assert_eq!(values_after_restart(&bench, 0), ["first", "second", "third"]);
}

#[test]
fn a_journal_without_checkpoints_stops_growing() {
    let bench = Bench::new();
    let journal = start(&bench);
    let log = begun(&bench, &journal, 0);
    for _ in 0..20 {
        append(&log, &"x".repeat(50_000));
        journal.commit([&log]);
    }
    assert!(log.durable_offset() < log.log_end_offset());
    assert_eq!(journal_files(&bench).len(), 2);
}

/// Fills a journal file with records of one size, and runs its checkpoint.
fn fill_file(journal: &Journal, log: &Arc<Log>) {
    loop {
        append(log, &"x".repeat(50_000));
        if journal.commit([log]) {
            return journal.checkpoint(|logs| logs.iter().all(|log| log.sync_records().is_ok())).unwrap();
        }
    }
}

#[test]
fn a_reused_file_replays_only_its_new_entries() {
    let bench = Bench::new();
    let journal = start(&bench);
    let [kept, truncated] = [0, 1].map(|index| begun(&bench, &journal, index));
    commit(&journal, &kept, "before");
    commit(&journal, &truncated, "diverged");
    fill_file(&journal, &kept);
    truncated.truncate_to(1).unwrap();
    let (flushed, count) = (kept.size(), contents(&kept, 0).len());
    // It has the size of the first entry, so the entry of the truncated record follows it.
    commit(&journal, &kept, "reused");
    let sizes = Vec::from_iter(journal_files(&bench).iter().map(|path| fs::metadata(path).unwrap().len()));
    assert!(matches!(sizes[..], [size] if size > flushed), "{sizes:?}");
    cut_off(&kept, flushed);
    assert_eq!(values_after_restart(&bench, 1), ["first"]);
    assert_eq!(values_after_restart(&bench, 0)[count..], ["reused"]);
}

#[test]
fn a_spare_file_is_removed_with_the_journal_and_by_a_start() {
    for is_crash in [false, true] {
        let bench = Bench::new();
        let journal = start(&bench);
        fill_file(&journal, &begun(&bench, &journal, 0));
        assert_eq!(journal_files(&bench).len(), 1);
        if is_crash {
            drop(start(&bench))
        } else {
            checkpoint(&journal)
        }
        assert_eq!(journal_files(&bench).len(), 0);
    }
}

#[test]
fn an_interrupted_replay_can_be_repeated() {
    for operations in 0..3 {
        let bench = Bench::new();
        let journal = start(&bench);
        let log = begun(&bench, &journal, 0);
        ["second", "diverged"].iter().for_each(|value| commit(&journal, &log, value));
        journal.close_file();
        log.truncate_to(2).unwrap();
        let left = bench.faults.dies_after.get_or_init(|| operations.into());
        let replayed = LogDir::open(bench.world.clone(), bench.dir.path()).unwrap().replay_journal();
        assert_eq!(replayed.is_ok(), operations == 2);
        left.store(i64::MAX, Relaxed);
        assert_eq!(values_after_restart(&bench, 0), ["first", "second"]);
    }
}
