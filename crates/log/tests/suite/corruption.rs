//! Corruption in files that a start trusts: no read gives a wrong result, the scrub finds it, and what is truncated is set aside.
use crate::common::{Bench, NOW, batch, contents, sequenced};
use crate::damage::{EPOCH, files, filled, flip, log_file};
use crate::transactions::{consume, end, write, write_plain};
use base::World;
use log::{AppendOrigin, Batch, Log, LogError, ReadLimits, ZeroCopyRead};
use std::path::PathBuf;
use std::sync::atomic::Ordering;

const ALL: ReadLimits = ReadLimits { max_bytes: 1 << 20, at_least_one: true, until: i64::MAX };
/// The first offset of the open transaction in [`with_replayed_transactions`].
const FIRST_OPEN: i64 = 5;

/// A closed log of 20 batches with two records each, in several segments.
fn closed() -> Bench {
    let (bench, _) = filled(20, 600);
    bench.open().close().unwrap();
    bench
}

fn reopen(bench: &Bench) -> Log {
    let log = bench.open_with(true, 0);
    log.advance_high_watermark(log.log_end_offset());
    log
}

fn read(log: &Log, offset: i64, max_bytes: usize) -> Result<Vec<Batch>, LogError> {
    let data = log.read(offset, ReadLimits { max_bytes, ..ALL })?;
    Ok(Batch::iter(data.into_bytes()).map(Result::unwrap).collect())
}

fn all_batches(log: &Log) -> Vec<Batch> {
    (0..log.log_end_offset()).step_by(2).flat_map(|offset| read(log, offset, 1).unwrap()).collect()
}

pub(crate) fn scrub(log: &Log) -> Result<(), LogError> {
    let mut offset = log.log_start_offset();
    while offset < log.log_end_offset() {
        offset = log.scrub(offset, 150)?.next_offset;
    }
    Ok(())
}

fn set_aside(log: &Log) -> Vec<Batch> {
    let contents = log.set_aside_files().unwrap().into_iter().map(|file| std::fs::read(file.path).unwrap());
    contents.flat_map(|bytes| Batch::iter(bytes.into())).map(Result::unwrap).collect()
}

#[test]
fn no_byte_of_a_segment_gives_a_wrong_read_or_escapes_the_scrub() {
    let bench = closed();
    let (bases, batches) = (reopen(&bench).segment_offsets(), all_batches(&reopen(&bench)));
    let path = bench.log_path().join(log_file(bases[1]));
    let victims = &batches[bases[1] as usize / 2..bases[2] as usize / 2];
    let bytes = victims.iter().flat_map(|batch| (0..batch.size()).map(|at| (batch.header().base_offset, at)));
    // Every byte up to the last offset delta, and a sample of the others, which only the CRC concerns.
    for (position, (victim, at)) in bytes.enumerate().filter(|(_, (_, at))| *at < 28 || at % 7 == 0) {
        flip(&path, position);
        let log = reopen(&bench);
        assert!(scrub(&log).is_err(), "byte {at} at offset {victim}");
        assert_eq!(log.refetch_offset(), Some(bases[1]));
        let log = reopen(&bench);
        for offset in (bases[1]..bases[2]).filter(|_| !EPOCH.contains(&at)) {
            for max_bytes in [1, 1 << 20] {
                match read(&log, offset, max_bytes) {
                    Ok(found) => assert!(
                        !found.is_empty() && batches[offset as usize / 2..].starts_with(&found),
                        "byte {at} at offset {victim}, read at {offset}: {found:?}"
                    ),
                    Err(_) => assert!(offset >= victim - 2 && log.corrupt_offset().is_some()),
                }
            }
            if let Ok(found) = log.offset_for_timestamp(NOW + offset / 2) {
                assert_eq!(
                    found.map(|found| found.offset),
                    Some(offset / 2 * 2),
                    "byte {at} at offset {victim}"
                );
            }
        }
        flip(&path, position);
    }
    scrub(&reopen(&bench)).unwrap();
}

/// A closed log without producer snapshots. Producer 1 wrote offsets 0 to 19, and the batch at offset 2 has a corrupt byte.
/// Producer 2 wrote offset 20, in a second segment.
fn with_corrupt_producer_batch(byte: usize) -> Bench {
    let bench = Bench::new();
    let log = bench.open();
    for sequence in 0..20 {
        log.append(sequenced(1, 0, sequence, 1), 0, AppendOrigin::Client).unwrap();
    }
    log.roll().unwrap();
    log.append(sequenced(2, 0, 0, 1), 0, AppendOrigin::Client).unwrap();
    log.close().unwrap();
    for name in bench.files().iter().filter(|name| name.ends_with(".snapshot")) {
        std::fs::remove_file(bench.log_path().join(name)).unwrap();
    }
    flip(&bench.log_path().join(log_file(0)), 2 * sequenced(1, 0, 0, 1).size() + byte);
    bench
}

#[test]
fn a_corrupt_batch_is_found_when_producer_state_is_replayed_and_no_snapshot_hides_it() {
    // The length, the magic byte, the producer ID, the producer epoch and the base sequence.
    for byte in [10, 16, 50, 52, 56] {
        let bench = with_corrupt_producer_batch(byte);
        let log = reopen(&bench);
        assert_eq!(log.corrupt_offset(), Some(2), "byte {byte}");
        assert_eq!(log.refetch_offset(), Some(0), "byte {byte}");
        assert!(matches!(log.producers_at(20), Err(LogError::Corrupt { .. })), "byte {byte}");
        log.roll().unwrap();
        log.close().unwrap();
        assert!(!bench.files().iter().any(|name| name.ends_with(".snapshot")), "byte {byte}");
        assert_eq!(reopen(&bench).corrupt_offset(), Some(2), "byte {byte}");
    }
}

/// A closed log in whose first segment producer 1 wrote offsets 0 to 19. Also returns that segment's path and the size of a batch.
fn with_producer_snapshot() -> (Bench, PathBuf, usize) {
    let bench = Bench::new();
    let log = bench.open();
    for sequence in 0..20 {
        log.append(sequenced(1, 0, sequence, 1), 0, AppendOrigin::Client).unwrap();
    }
    log.roll().unwrap();
    log.append(sequenced(2, 0, 0, 1), 0, AppendOrigin::Client).unwrap();
    log.close().unwrap();
    let path = bench.log_path().join(log_file(0));
    (bench, path, sequenced(1, 0, 0, 1).size())
}

#[test]
fn the_retry_of_a_batch_with_a_corrupt_header_fails_and_the_corruption_is_recorded() {
    let (bench, path, size) = with_producer_snapshot();
    // A flipped bit in byte 7 lowers offset 15 and raises offset 16.
    for sequence in [15, 16] {
        // The base offset, the length, the magic byte, the last offset delta, the timestamp, and the producer's ID, epoch and sequence.
        for byte in [0, 7, 10, 11, 16, 26, 42, 50, 52, 56] {
            let position = sequence as usize * size + byte;
            flip(&path, position);
            let log = reopen(&bench);
            for _ in 0..2 {
                let retried = log.append(sequenced(1, 0, sequence, 1), 0, AppendOrigin::Client);
                assert!(matches!(retried, Err(LogError::Corrupt { .. })), "byte {byte} of {sequence}");
            }
            assert_eq!(log.refetch_offset(), Some(0), "byte {byte} of {sequence}");
            flip(&path, position);
        }
    }
}

#[test]
fn a_retry_succeeds_if_only_an_unrelated_batch_is_corrupt() {
    let (bench, path, size) = with_producer_snapshot();
    flip(&path, 2 * size + 50);
    let retried = reopen(&bench).append(sequenced(1, 0, 16, 1), 0, AppendOrigin::Client).unwrap();
    assert_eq!((retried.first_offset, retried.duplicate), (16, true));
}

#[test]
fn producer_state_is_rebuilt_if_a_corrupt_batch_is_removed_before_its_repair() {
    // Records are deleted within the first segment or up to its end, or retention removes it.
    for deleted_before in [Some(10), Some(20), None] {
        // The flipped bit turns producer 1 into producer 5.
        let mut bench = with_corrupt_producer_batch(50);
        bench.config.retention_bytes = sequenced(2, 0, 0, 1).size() as i64;
        let log = reopen(&bench);
        assert!(log.producer(5).is_some());
        match deleted_before {
            Some(offset) => assert_eq!(log.delete_records_before(offset).unwrap(), offset),
            None => assert_eq!(log.enforce_retention().unwrap(), 1),
        }
        assert_eq!(log.corrupt_offset(), None, "{deleted_before:?}");
        assert!(log.producer(5).is_none(), "{deleted_before:?}");
        assert!(log.producer(2).is_some(), "{deleted_before:?}");
    }
}

#[test]
fn an_open_transaction_is_kept_if_the_remaining_batches_cannot_be_replayed() {
    let bench = with_corrupt_producer_batch(50);
    let log = reopen(&bench);
    let first_offset = write(&log, 3, 0);
    // The magic byte of the batch before the transaction.
    flip(&bench.log_path().join(log_file(20)), 16);
    assert_eq!(log.delete_records_before(20).unwrap(), 20);
    assert_eq!(log.corrupt_offset(), Some(20));
    assert_eq!(log.first_unstable_offset(), Some(first_offset));
}

/// A closed log without producer snapshots. Its second segment has seven batches of one record each, from offset 1 on: two completed
/// transactions of producer 1, an open one of producer 2 at [`FIRST_OPEN`], and a committed one of producer 3. Also returns the path of
/// that segment and the positions of its batches.
fn with_replayed_transactions() -> (Bench, PathBuf, Vec<usize>) {
    let bench = Bench::new();
    let log = bench.open();
    write_plain(&log, 0);
    log.roll().unwrap();
    for commits in [true, false] {
        write(&log, 1, 0);
        end(&log, 1, commits, false);
    }
    assert_eq!(write(&log, 2, 0), FIRST_OPEN);
    write(&log, 3, 0);
    end(&log, 3, true, false);
    log.roll().unwrap();
    write_plain(&log, 0);
    log.close().unwrap();
    for name in bench.files().iter().filter(|name| name.ends_with(".snapshot")) {
        std::fs::remove_file(bench.log_path().join(name)).unwrap();
    }
    let path = bench.log_path().join(log_file(1));
    let (mut positions, mut position) = (Vec::new(), 0);
    for batch in Batch::iter(std::fs::read(&path).unwrap().into()).map(Result::unwrap) {
        positions.push(position);
        position += batch.size();
    }
    (bench, path, positions)
}

#[test]
fn a_corrupt_offset_in_a_replayed_batch_does_not_change_the_transactions() {
    let (bench, path, positions) = with_replayed_transactions();
    let producers = |log: &Log| [1, 2, 3].map(|id| log.producer(id));
    let intact = producers(&reopen(&bench));
    for position in positions {
        // The base offset moves beyond the log end or by 4 in either direction, or the last offset delta grows.
        for (byte, is_base_offset) in [(3, true), (7, true), (26, false)] {
            let case = format!("byte {byte} at position {position}");
            flip(&path, position + byte);
            let log = reopen(&bench);
            assert!(log.corrupt_offset().is_some(), "{case}");
            assert_eq!(log.last_stable_offset(), FIRST_OPEN, "{case}");
            if is_base_offset {
                assert_eq!(producers(&log), intact, "{case}");
            }
            flip(&path, position + byte);
        }
    }
}

#[test]
fn corrupt_offsets_in_adjacent_replayed_batches_are_reported_and_fail_no_assertion() {
    // Byte 3 moves the base offset beyond the log end, byte 7 moves it by 4, and byte 26 increases the last offset delta.
    for bytes in [(3, 3), (3, 7), (7, 3), (7, 7), (26, 3)] {
        for first in 0..6 {
            let case = format!("bytes {bytes:?} from batch {first} on");
            let (bench, path, positions) = with_replayed_transactions();
            flip(&path, positions[first] + bytes.0);
            flip(&path, positions[first + 1] + bytes.1);
            let log = reopen(&bench);
            assert!(log.corrupt_offset().is_some(), "{case}");
            if bytes == (3, 3) {
                assert_eq!(log.corrupt_offset(), Some(first as i64 + 1), "{case}");
                assert_eq!(log.last_stable_offset(), FIRST_OPEN, "{case}");
            }
            for producer_id in 1..=3 {
                write(&log, producer_id, 0);
                end(&log, producer_id, false, false);
            }
        }
    }
}

#[test]
fn leader_epochs_that_went_back_with_the_metadata_are_not_corruption() {
    let bench = Bench::new();
    let log = bench.open();
    for epoch in [0, 5, 5, 6, 2] {
        log.add_writers([log::WriterSpan { start_offset: 0, epoch, writer_id: 1 }]);
        log.append(batch(&["a"]), epoch, AppendOrigin::Client).unwrap();
    }
    scrub(&log).unwrap();
}

#[test]
fn a_corrupt_batch_is_not_sent_from_its_file() {
    let bench = Bench { world: World::system(), ..Bench::new() };
    let log = bench.open();
    for _ in 0..3 {
        log.append(batch(&[&"x".repeat(20_000)]), 0, AppendOrigin::Client).unwrap();
    }
    log.close().unwrap();
    flip(&bench.log_path().join(log_file(0)), 30_000);
    let log = reopen(&bench);
    assert!(
        matches!(log.lend(0, ALL), Ok(ZeroCopyRead::Lent(data)) if data.next_offset == 1 && data.size < 21_000)
    );
    assert!(matches!(log.lend(1, ALL), Err(LogError::Corrupt { .. })));
    assert_eq!(log.corrupt_offset(), Some(1));
    log.delete_records_before(2).unwrap();
    scrub(&log).unwrap();
    assert_eq!(
        (log.corrupt_offset(), contents(&log, 2).len()),
        (None, 1),
        "deleting the batch ends the corruption"
    );
}

#[test]
fn a_wrong_offset_in_the_last_batch_does_not_become_the_log_end() {
    for (at, clean_shutdown) in [(6, true), (7, true), (26, true), (6, false)] {
        let bench = closed();
        let log = reopen(&bench);
        let name = log_file(log.segment_offsets().pop().unwrap());
        let last = files(&bench.log_path())[&name].len() - all_batches(&log)[19].size();
        flip(&bench.log_path().join(&name), last + at);
        if !clean_shutdown {
            std::fs::remove_file(bench.log_path().join(log_file(40)).with_extension("snapshot")).unwrap();
        }
        let log = bench.open_with(clean_shutdown, 39);
        assert_eq!(
            (log.log_end_offset(), log.integrity_metrics().committed_truncations),
            (38, 1),
            "byte {at}"
        );
        assert!(bench.files().contains(&format!("{name}.damaged")));
    }
}

#[test]
fn compaction_does_not_accept_a_corrupt_batch() {
    let mut bench = closed();
    bench.config.cleanup.compact = true;
    let name = log_file(reopen(&bench).segment_offsets()[1]);
    flip(&bench.log_path().join(&name), 71);
    let (log, before) = (reopen(&bench), files(&bench.log_path()));
    assert!(log.clean(&log.cleanable(None).unwrap(), 1 << 20).is_err());
    assert_eq!((log.refetch_offset(), files(&bench.log_path())), (Some(0), before));
}

#[test]
fn a_corrupt_or_missing_transaction_index_is_rebuilt() {
    let bench = Bench::without_tail();
    let log = bench.open();
    let mut committed = Vec::new();
    for _ in 0..2 {
        committed.push(write(&log, 1, 0));
        end(&log, 1, true, false);
        write(&log, 1, 0);
        log.roll().unwrap();
        write(&log, 2, 0);
        committed.push(write_plain(&log, 0));
        end(&log, 2, false, false);
        end(&log, 1, false, false);
    }
    log.close().unwrap();
    let indexes: Vec<_> =
        files(&bench.log_path()).into_iter().filter(|(name, _)| name.ends_with(".txnindex")).collect();
    assert_eq!(indexes.len(), 2);
    for (name, content) in &indexes {
        let path = bench.log_path().join(name);
        // The lowest byte of each field of both entries; none stands for a missing file.
        for at in [9, 17, 25, 33, 43, 51, 59, 67].map(Some).into_iter().chain([None]) {
            at.map_or_else(|| std::fs::remove_file(&path).unwrap(), |at| flip(&path, at));
            assert_eq!(consume(&reopen(&bench), 0, 1), committed, "byte {at:?} of {name}");
            assert_eq!(&std::fs::read(&path).unwrap(), content);
        }
        let log = reopen(&bench);
        scrub(&log).unwrap();
        assert_eq!(log.integrity_metrics().corruptions, 0);
        flip(&path, 9);
        log.expire_memory(0);
        assert_eq!(consume(&log, 0, 1 << 20), committed, "while the log is open");
        assert_eq!(log.integrity_metrics().corruptions, 1);
    }
    for name in bench.files().iter().filter(|name| name.ends_with(".txnindex") || name.ends_with(".snapshot"))
    {
        std::fs::remove_file(bench.log_path().join(name)).unwrap();
    }
    let log = bench.open_with(true, 14);
    log.advance_high_watermark(14);
    assert_eq!(consume(&log, 9, 1), committed[3..], "without producer snapshots");
}

#[test]
fn records_below_the_high_watermark_are_set_aside_when_truncated() {
    let boundary = reopen(&closed()).segment_offsets()[1];
    for offset in [0, 4, boundary, 38] {
        let bench = closed();
        let log = reopen(&bench);
        let batches = all_batches(&log);
        log.append(batch(&["not committed"]), 9, AppendOrigin::Client).unwrap();
        assert_eq!((log.truncate_and_set_aside(40).unwrap(), set_aside(&log)), (40, vec![]));
        assert_eq!(log.truncate_and_set_aside(offset).unwrap(), offset);
        assert_eq!(log.integrity_metrics().committed_truncations, 1);
        let log = bench.open();
        assert_eq!((log.log_end_offset(), [all_batches(&log), set_aside(&log)].concat()), (offset, batches));
    }
}

#[test]
fn records_from_before_a_crash_are_truncated_only_once_they_are_set_aside() {
    let bench = closed();
    let log = bench.open();
    bench.faults.is_full.store(true, Ordering::Relaxed);
    assert!(log.truncate_and_set_aside(4).unwrap_err().is_out_of_space());
    assert_eq!(all_batches(&log).len(), 20);
    bench.faults.is_full.store(false, Ordering::Relaxed);
    assert_eq!((log.truncate_and_set_aside(4).unwrap(), set_aside(&log).len()), (4, 18));
}

#[test]
fn a_transaction_that_loses_its_commit_marker_is_set_aside_completely() {
    for rolls in [false, true] {
        let bench = Bench::new();
        let log = bench.open();
        write(&log, 1, 0);
        end(&log, 1, true, false);
        // Producer 2 aborts, 3 stays open, and 4 commits a transaction that began before the current one of producer 1.
        write(&log, 2, 0);
        write(&log, 3, 0);
        let mut expected = vec![write(&log, 4, 0)];
        write(&log, 1, 0);
        end(&log, 1, true, false);
        expected.push(write(&log, 1, 0));
        if rolls {
            log.roll().unwrap();
        }
        write_plain(&log, 0);
        expected.push(write(&log, 1, 0));
        let cut = end(&log, 1, true, false);
        expected.extend([cut, end(&log, 2, false, false), end(&log, 4, true, false)]);

        bench.faults.is_full.store(true, Ordering::Relaxed);
        assert!(log.set_aside_diverging(cut, "a test").unwrap_err().is_out_of_space());
        assert_eq!((log.log_end_offset(), set_aside(&log).len()), (cut + 3, 0));
        bench.faults.is_full.store(false, Ordering::Relaxed);

        assert_eq!(log.set_aside_diverging(cut, "a test").unwrap(), cut);
        let mut kept: Vec<_> = set_aside(&log).iter().map(|batch| batch.header().base_offset).collect();
        kept.sort_unstable();
        assert_eq!(kept, expected, "rolls: {rolls}");
    }
}

#[test]
fn a_crash_while_segments_are_set_aside_leaves_a_prefix_and_loses_nothing() {
    for segment in [0, 2] {
        for changes in (0..).step_by(3) {
            let bench = closed();
            let log = reopen(&bench);
            let batches = all_batches(&log);
            bench.faults.dies_after.set(changes.into()).unwrap();
            let is_done = log.set_corrupt_segments_aside(log.segment_offsets()[segment]).is_ok();
            let healthy = Bench { world: World::system(), ..bench };
            let log = healthy.open();
            assert_eq!([all_batches(&log), set_aside(&log)].concat(), batches, "after {changes} changes");
            if is_done {
                break;
            }
        }
    }
}

/// A log on real files whose reads all go to the files.
fn lending() -> Bench {
    let mut bench = Bench::without_tail();
    bench.world.disk = World::system().disk;
    bench
}

fn append_large(log: &Log, count: usize) {
    for _ in 0..count {
        log.append(batch(&[&"x".repeat(20_000)]), 0, AppendOrigin::Client).unwrap();
    }
}

/// The offset after what a fetch at `offset` sends; none if it finds corruption.
fn sent_until(log: &Log, offset: i64) -> Option<i64> {
    match log.lend(offset, ALL) {
        Ok(ZeroCopyRead::Lent(data)) => Some(data.next_offset),
        Err(LogError::Corrupt { .. }) => None,
        other => panic!("{other:?}"),
    }
}

#[test]
fn a_preload_does_not_hide_a_corrupt_batch() {
    let size = batch(&[&"x".repeat(20_000)]).size();
    // The base offset, the length, the CRC and a record of the second batch.
    for (position, preloaded) in
        [7, 10, 18, 9_000].into_iter().flat_map(|it| [0, 1, 2].map(|from| (it, from)))
    {
        let bench = lending();
        let log = bench.open();
        append_large(&log, 4);
        log.close().unwrap();
        flip(&bench.log_path().join(log_file(0)), (size + position) as _);
        let log = reopen(&bench);
        let _any = log.preload(preloaded, usize::MAX);
        let sent = [0, 1].map(|offset| sent_until(&log, offset));
        assert_eq!(sent, [Some(1), None], "byte {position}, preloaded from {preloaded}");
    }
}

#[test]
fn preloaded_batches_are_verified_again_after_two_seconds() {
    let bench = lending();
    let log = bench.open();
    append_large(&log, 3);
    bench.advance(300_000);
    log.preload(0, usize::MAX).unwrap();
    flip(&bench.log_path().join(log_file(0)), 30_000);
    assert_eq!(sent_until(&log, 0), Some(3), "the fetch does not read them a second time");
    bench.advance(2_000);
    assert_eq!(sent_until(&log, 0), Some(1));
}

#[test]
fn new_batches_of_an_old_segment_are_trusted_for_five_minutes() {
    let bench = lending();
    let log = bench.open();
    append_large(&log, 1);
    bench.advance(3_600_000);
    assert_eq!(sent_until(&log, 0), Some(1));
    append_large(&log, 2);
    flip(&bench.log_path().join(log_file(0)), 50_000);
    bench.advance(299_999);
    assert_eq!([0, 1].map(|offset| sent_until(&log, offset)), [Some(2), Some(3)]);
    bench.advance(1);
    assert_eq!(sent_until(&log, 1), Some(2));
}

/// Corrupts a byte of the first segment on the disk, and evicts the segment from the page cache.
fn corrupt_on_disk(bench: &Bench, position: usize) {
    let path = bench.log_path().join(log_file(0));
    flip(&path, position);
    let file = bench.world.disk.open(&path, base::OpenMode::ReadWrite).unwrap();
    file.sync_data().unwrap();
    file.forget(0, 0);
}

#[test]
fn fetches_share_a_verification_for_two_seconds_and_do_not_prolong_it() {
    let bench = lending();
    let log = bench.open();
    append_large(&log, 3);
    bench.advance(300_000);
    assert_eq!(sent_until(&log, 0), Some(3));
    corrupt_on_disk(&bench, 30_000);
    // Another program loads the pages again, so that no fetch misses the page cache.
    std::fs::read(bench.log_path().join(log_file(0))).unwrap();
    for _ in 0..4 {
        assert_eq!(sent_until(&log, 0), Some(3), "the batches are not read a second time");
        bench.advance(500);
    }
    assert_eq!([0, 1].map(|offset| sent_until(&log, offset)), [Some(1), None]);
}

#[test]
fn old_batches_that_the_kernel_has_read_ahead_are_verified() {
    let bench = lending();
    let log = bench.open();
    append_large(&log, 4);
    bench.advance(300_000);
    assert_eq!(sent_until(&log, 0), Some(4));
    bench.advance(2_000);
    corrupt_on_disk(&bench, 50_000);
    log.preload(0, 1).unwrap();
    assert_eq!([0, 1, 2].map(|offset| sent_until(&log, offset)), [Some(2), Some(2), None]);
}

#[test]
fn a_new_batch_that_a_preload_finds_corrupt_is_not_sent() {
    // With and without the tail cache.
    for bench in [Bench { world: World::system(), ..Bench::new() }, lending()] {
        let log = bench.open();
        append_large(&log, 4);
        corrupt_on_disk(&bench, 50_000);
        log.preload(0, usize::MAX).unwrap();
        assert_eq!([0, 1, 2].map(|offset| sent_until(&log, offset)), [Some(2), Some(2), None]);
    }
}

#[test]
fn corruption_that_a_preload_or_the_scrub_finds_overrides_a_recent_verification() {
    for is_scrubbed in [false, true] {
        let bench = lending();
        let log = bench.open();
        append_large(&log, 3);
        log.preload(0, usize::MAX).unwrap();
        corrupt_on_disk(&bench, 30_000);
        match is_scrubbed {
            true => assert!(scrub(&log).is_err()),
            false => assert!(log.preload(0, usize::MAX).is_ok()),
        }
        assert_eq!([0, 1].map(|offset| sent_until(&log, offset)), [Some(1), None]);
    }
}
