//! A base offset that moves within a gap is corruption. Truncation, compaction, crashes and older versions cause no false report.
use crate::common::{Bench, NOW, batch, batch_at, contents};
use crate::corruption::scrub;
use crate::damage::{flip, log_file};
use base::World;
use log::{AppendOrigin, Batch, BatchBuilder, Log, LogError};

/// A batch of one record. All have the same size and CRC, so only their offsets distinguish them.
fn batch_with_offset(offset: i64) -> Batch {
    let mut batch = batch(&["value"]);
    batch.set_base_offset(offset);
    batch.set_leader_epoch(0);
    batch
}

/// Appends the batches one at a time, as a follower.
fn replicate(log: &Log, offsets: &[i64]) {
    for offset in offsets {
        log.append_with_offsets(&[batch_with_offset(*offset)]).unwrap();
    }
    log.advance_high_watermark(log.log_end_offset());
}

/// Moves a batch of a segment by four offsets.
fn shift(bench: &Bench, base: i64, index: usize) {
    flip(&bench.log_path().join(log_file(base)), index * batch_with_offset(0).size() + 7);
}

fn checksum_files(bench: &Bench) -> Vec<String> {
    bench.files().into_iter().filter(|name| name.starts_with(".zoolog_offset_checksum_")).collect()
}

fn compact(log: &Log) -> Result<(), LogError> {
    log.clean(&log.cleanable(None)?, 1 << 20).map(drop)
}

#[test]
fn a_batch_that_moves_within_a_gap_is_found_after_a_crash_or_a_clean_shutdown() {
    // The batches at 0, 16 and 32 move up, and the one at 28 moves down. The first segment has four batches.
    let offsets = [0, 16, 28, 32, 48, 64, 65];
    for (base, index) in [(0, 0), (0, 1), (0, 2), (0, 3), (48, 0)] {
        for clean_shutdown in [false, true] {
            let case = format!("batch {index} of segment {base}, clean shutdown: {clean_shutdown}");
            let mut bench = Bench::without_tail();
            bench.config.segment_bytes = 4 * batch_with_offset(0).size() as u64;
            let log = bench.open_replica(false, 0);
            replicate(&log, &offsets);
            scrub(&log).unwrap();
            assert_eq!((log.segment_offsets(), checksum_files(&bench).len()), (vec![0, 48], 2));
            if clean_shutdown {
                log.close().unwrap();
            }
            drop(log);
            shift(&bench, base, index);

            let log = bench.open_replica(clean_shutdown, 0);
            // A later append must not accept the wrong offset.
            replicate(&log, &[80]);
            assert!(matches!(scrub(&log), Err(LogError::Corrupt { .. })), "{case}");
            assert_eq!(log.corrupt_offset().map(|offset| offset / 48 * 48), Some(base), "{case}");
            assert_eq!(log.refetch_offset(), Some(0), "the gaps show a compacted log; {case}");
            assert_eq!(contents(&log, 0).len(), 8, "a single replica keeps its records; {case}");

            log.set_corrupt_segments_aside(base).unwrap();
            replicate(&log, &offsets[offsets.partition_point(|offset| *offset < base)..]);
            scrub(&log).unwrap();
            assert_eq!(log.corrupt_offset(), None, "{case}");
        }
    }
}

#[test]
fn compaction_writes_the_checksum_and_does_not_accept_a_wrong_offset() {
    let mut bench = Bench::without_tail();
    bench.config.cleanup.compact = true;
    let log = bench.open_replica(false, 0);
    let append = |key: &[u8]| {
        let mut builder = BatchBuilder::new(0);
        builder.append(NOW, Some(key), Some(b"value"), &[]).unwrap();
        log.append(builder.build().unwrap(), 0, AppendOrigin::Client).unwrap();
        log.advance_high_watermark(log.log_end_offset());
    };
    append(b"k0");
    (0..9).for_each(|_| append(b"k1"));
    log.roll().unwrap();
    assert!(checksum_files(&bench).is_empty(), "a leader's appends need no checksum");
    compact(&log).unwrap();
    scrub(&log).unwrap();

    shift(&bench, 0, 0);
    assert!(matches!(compact(&log), Err(LogError::Corrupt { .. })));
    assert_eq!(log.corrupt_offset(), Some(0));
    log.close().unwrap();
    assert!(scrub(&bench.open_replica(true, 10)).is_err());

    // The operator accepts the offsets.
    std::fs::remove_file(bench.log_path().join(&checksum_files(&bench)[0])).unwrap();
    scrub(&bench.open_replica(true, 10)).unwrap();
}

#[test]
fn equal_batches_at_other_offsets_are_not_corruption_after_a_truncation_or_a_lost_tail() {
    for is_truncated in [true, false] {
        let bench = Bench::without_tail();
        let mut log = bench.open_replica(false, 0);
        replicate(&log, &[0, 16, 32]);
        if is_truncated {
            assert_eq!(log.truncate_to(32).unwrap(), 17);
        } else {
            let file = std::fs::OpenOptions::new().write(true).open(bench.log_path().join(log_file(0)));
            file.unwrap().set_len(2 * batch_with_offset(0).size() as u64).unwrap();
            log = bench.open_replica(false, 0);
        }
        replicate(&log, &[17, 40]);
        scrub(&log).unwrap();
        scrub(&bench.open_replica(false, 0)).unwrap();
        assert_eq!(checksum_files(&bench).len(), 1);
        shift(&bench, 0, 0);
        assert!(scrub(&log).is_err());
    }
}

#[test]
fn a_checksum_of_other_batches_is_ignored() {
    let bench = Bench::without_tail();
    let log = bench.open_replica(false, 0);
    replicate(&log, &[0, 16]);
    log.close().unwrap();
    // Apache Kafka replaces a batch and leaves the file as it is.
    let mut other = batch_at(NOW + 1, &["other"]);
    other.set_base_offset(8);
    other.set_leader_epoch(0);
    let content = [batch_with_offset(0).to_bytes(), other.to_bytes()].concat();
    std::fs::write(bench.log_path().join(log_file(0)), content).unwrap();
    let log = bench.open_replica(false, 0);
    assert_eq!((log.log_end_offset(), checksum_files(&bench).len()), (9, 1));
    scrub(&log).unwrap();
}

#[test]
fn no_crash_leaves_a_checksum_that_contradicts_its_segment() {
    type Change = fn(&Log) -> Result<(), LogError>;
    let changes: [Change; 3] =
        [compact, |log| log.truncate_to(1).map(drop), |log| log.truncate_fully_and_start_at(0)];
    for (index, change) in changes.iter().enumerate() {
        for operations in 0_i64.. {
            // Compaction replaces the first segment with one that has an equal batch at offset 16.
            let mut bench = Bench::without_tail();
            bench.config.cleanup.compact = true;
            let log = bench.open_replica(false, 0);
            replicate(&log, &[8]);
            log.roll().unwrap();
            replicate(&log, &[9, 16]);
            log.roll().unwrap();
            bench.faults.dies_after.set(operations.into()).unwrap();
            let is_done = change(&log).is_ok();
            let healthy = Bench { world: World::system(), ..bench };
            let log = healthy.open_replica(false, 0);
            replicate(&log, &[20, 24]);
            assert!(scrub(&log).is_ok(), "change {index} after {operations} operations");
            if is_done {
                break;
            }
        }
    }
}
