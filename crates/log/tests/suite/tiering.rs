//! Local retention, and the producer state of records that are no longer on the disk.
use crate::common::{Bench, NOW, batch_at, sequenced};
use log::{AppendOrigin, Log, Retention};
use std::time::{Duration, UNIX_EPOCH};

fn tiered() -> Bench {
    let mut bench = Bench::new();
    bench.config.local_retention = Some(Retention { ms: -1, bytes: 0 });
    bench
}

/// Whether the batch was recognized as a duplicate.
fn append(log: &Log, sequence: i32) -> bool {
    log.append(sequenced(7, 0, sequence, 1), 0, AppendOrigin::Client).unwrap().duplicate
}

fn three_closed_segments(bench: &Bench) -> Log {
    let log = bench.open();
    for sequence in 0..3 {
        append(&log, sequence);
        log.roll().unwrap();
    }
    log.advance_high_watermark(3);
    log
}

#[test]
fn local_retention_removes_only_uploaded_segments() {
    let bench = tiered();
    let log = three_closed_segments(&bench);
    for uploaded_end in 0..=3 {
        log.enforce_local_retention(uploaded_end).unwrap();
        assert_eq!(log.log_start_offset(), uploaded_end);
    }
}

#[test]
fn a_change_of_the_wall_clock_does_not_move_the_roll_for_an_upload() {
    for change_ms in [-60_000, 60_000] {
        let bench = tiered();
        let log = bench.open();
        // The first segment is opened with the log, and the second is created by a roll.
        for (sequence, before) in [(0, 1), (1, 2)] {
            append(&log, sequence);
            bench.move_wall_clock(change_ms);
            for (elapsed_ms, segments) in [(999, before), (1, before + 1)] {
                bench.advance(elapsed_ms);
                log.roll_if_older(1_000).unwrap();
                assert_eq!(log.segment_offsets().len(), segments, "{change_ms}");
            }
        }
    }
}

#[test]
fn a_truncation_to_the_local_start_keeps_the_producers() {
    let bench = tiered();
    let log = three_closed_segments(&bench);
    log.enforce_local_retention(3).unwrap();
    append(&log, 3);
    assert_eq!(log.truncate_to(3).unwrap(), 3);
    assert!(append(&log, 2));
}

#[test]
fn a_restarted_log_keeps_its_producers_through_a_crash() {
    let (leader, follower) = (tiered(), tiered());
    let source = three_closed_segments(&leader);
    let producers = source.producers_at(2).unwrap();
    std::fs::remove_file(leader.log_path().join("00000000000000000002.snapshot")).unwrap();
    assert_eq!(source.producers_at(2).unwrap().encode(), producers.encode());
    follower.open().restart_at(2, &producers, false).unwrap();
    let log = follower.open();
    assert_eq!((log.log_start_offset(), log.log_end_offset()), (2, 2));
    assert!(append(&log, 1) && !append(&log, 2));
}

#[test]
fn a_corrupt_batch_is_not_uploaded() {
    // A byte of the base offset, of the leader epoch and of a record.
    for position in [7, 15, 65] {
        let bench = tiered();
        let log = three_closed_segments(&bench);
        let path = bench.log_path().join("00000000000000000001.log");
        let mut bytes = std::fs::read(&path).unwrap();
        assert_eq!(log.read_for_upload(1, 2, 1).unwrap(), bytes);
        bytes[position] ^= 4;
        std::fs::write(&path, bytes).unwrap();
        assert!(log.read_for_upload(1, 2, 1).is_err(), "{position}");
    }
}

#[test]
fn an_unflushed_segment_that_lost_whole_batches_ends_the_log() {
    for (recovery_point, end) in [(1, 1), (2, 3)] {
        let bench = tiered();
        drop(three_closed_segments(&bench));
        std::fs::write(bench.log_path().join("00000000000000000001.log"), []).unwrap();
        assert_eq!(bench.open_with(false, recovery_point).log_end_offset(), end);
    }
}

#[test]
fn no_segment_is_removed_before_the_next_producer_snapshot_is_durable() {
    let bench = tiered();
    let log = bench.open();
    append(&log, 0);
    log.advance_high_watermark(log.flush().unwrap());
    log.roll().unwrap();
    bench.faults.fail_syncs.store(true, std::sync::atomic::Ordering::SeqCst);
    assert!(log.enforce_local_retention(1).is_err());
    assert_eq!(log.log_start_offset(), 0);
}

#[test]
fn a_corrupt_epoch_checkpoint_is_not_a_divergence() {
    let bench = tiered();
    three_closed_segments(&bench).close().unwrap();
    std::fs::write(bench.log_path().join("leader-epoch-checkpoint"), "0\n1\n1 0\n").unwrap();
    let log = bench.open_with(true, 3);
    assert_eq!(log.epoch_at(1), Some(1));
    assert_eq!([0, 1, 2].map(|uploaded| log.has_other_epoch(1, uploaded)), [false, false, true]);
}

#[test]
fn a_torn_producer_snapshot_is_rebuilt_before_its_records_are_removed() {
    let bench = tiered();
    let log = three_closed_segments(&bench);
    std::fs::write(bench.log_path().join("00000000000000000003.snapshot"), []).unwrap();
    assert_eq!(log.enforce_local_retention(3).unwrap(), 3);
    drop(log);
    assert!(append(&bench.open(), 2));
}

#[test]
fn a_segment_with_a_future_timestamp_leaves_the_disk_by_the_age_of_its_last_write() {
    let mut bench = Bench::new();
    bench.config.local_retention = Some(Retention { ms: 1_000, bytes: -1 });
    let log = bench.open();
    for timestamp in [NOW + 3_000_000, NOW - 2_000, NOW] {
        log.append(batch_at(timestamp, &["value"]), 0, AppendOrigin::Client).unwrap();
        log.roll().unwrap();
    }
    log.advance_high_watermark(3);
    let file = std::fs::File::open(bench.log_path().join("00000000000000000000.log")).unwrap();
    for (age_ms, start) in [(500, 0), (2_000, 2)] {
        file.set_modified(UNIX_EPOCH + Duration::from_millis((NOW - age_ms).unsigned_abs())).unwrap();
        log.enforce_local_retention(3).unwrap();
        assert_eq!(log.log_start_offset(), start);
    }
}
