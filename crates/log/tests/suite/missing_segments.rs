//! A deleted or shortened segment of a replica is corruption. The gaps of retention, compaction and older versions are not.
use crate::common::{Bench, NOW, batch, batch_at, contents};
use crate::corruption::scrub;
use crate::damage::log_file;
use base::World;
use log::{AppendOrigin, CleanupPolicy, Log, LogError, ReadLimits};

const ALL: ReadLimits = ReadLimits { max_bytes: 1 << 20, at_least_one: true, until: i64::MAX };

/// Five segments with two batches of one record each. All have the same key and size.
fn fill(log: &Log) {
    for offset in 0..10 {
        if offset % 2 == 0 {
            log.roll().unwrap();
        }
        log.append(batch_at(NOW + offset, &["value"]), 0, AppendOrigin::Client).unwrap();
    }
    log.advance_high_watermark(10);
}

fn closed_replica() -> Bench {
    let bench = Bench::without_tail();
    let log = bench.open_replica(false, 0);
    fill(&log);
    log.close().unwrap();
    bench
}

fn delete(bench: &Bench, prefix: &str) {
    let names: Vec<String> = bench.files().into_iter().filter(|name| name.starts_with(prefix)).collect();
    assert!(!names.is_empty(), "no file starts with {prefix}");
    names.iter().for_each(|name| std::fs::remove_file(bench.log_path().join(name)).unwrap());
}

fn delete_segment(bench: &Bench, base: i64) {
    delete(bench, &format!("{base:020}"));
}

/// The offsets at which a read fails.
fn unreadable(log: &Log) -> Vec<i64> {
    let fails = |offset: &i64| matches!(log.read(*offset, ALL), Err(LogError::Corrupt { .. }));
    (log.log_start_offset()..log.log_end_offset()).filter(fails).collect()
}

fn assert_intact(log: &Log) {
    scrub(log).unwrap();
    assert_eq!((unreadable(log), log.corrupt_offset()), (vec![], None));
}

fn problem_kinds(bench: &Bench) -> Vec<&'static str> {
    bench.world.problems.list().into_iter().map(|problem| problem.kind).collect()
}

#[test]
fn a_deleted_segment_is_corruption_at_every_start_until_it_is_fetched_again() {
    for (base, clean_shutdown) in [(0, true), (0, false), (4, true), (4, false)] {
        let bench = closed_replica();
        delete_segment(&bench, base);
        drop(bench.open_replica(clean_shutdown, 10));
        let log = bench.open_replica(false, 10);
        assert_eq!((log.log_start_offset(), log.log_end_offset()), (0, 10));
        assert_eq!((log.corrupt_offset(), unreadable(&log)), (Some(base), vec![base, base + 1]));
        assert!(scrub(&log).is_err());
        assert_eq!(problem_kinds(&bench), ["replica_corrupt"]);

        log.set_corrupt_segments_aside(log.refetch_offset().unwrap()).unwrap();
        assert_eq!((log.log_end_offset(), problem_kinds(&bench)), ((base - 2).max(0), vec![]));
        assert_intact(&bench.open_replica(false, 0));
    }
    base::marks::assert_reached("log.segment_is_missing");
}

#[test]
fn a_segment_that_is_cut_at_a_batch_boundary_is_corruption() {
    let bench = closed_replica();
    let file = std::fs::OpenOptions::new().write(true).open(bench.log_path().join(log_file(4))).unwrap();
    file.set_len(file.metadata().unwrap().len() / 2).unwrap();
    assert_eq!(unreadable(&bench.open_replica(true, 10)), [5]);
}

#[test]
fn a_deleted_segment_after_the_recovery_point_does_not_end_the_log() {
    let bench = closed_replica();
    delete(&bench, &log_file(4));
    let log = bench.open_replica(false, 0);
    assert_eq!((log.log_end_offset(), unreadable(&log)), (10, vec![4, 5]));
}

#[test]
fn the_operator_can_restore_the_segment_or_accept_the_gap() {
    for base in [0, 4] {
        let bench = closed_replica();
        let path = bench.log_path().join(log_file(base));
        let content = std::fs::read(&path).unwrap();
        delete_segment(&bench, base);
        bench.open_replica(true, 10).close().unwrap();
        delete(&bench, ".zoolog_extent_");
        let log = bench.open_replica(true, 10);
        assert_intact(&log);
        assert_eq!(contents(&log, 0).len(), 8);
        log.close().unwrap();

        std::fs::write(&path, content).unwrap();
        assert_eq!(contents(&bench.open_replica(true, 10), 0).len(), 10);
    }
}

#[test]
fn a_log_of_an_older_version_opens_whole_and_is_protected_from_then_on() {
    let mut bench = Bench::without_tail();
    bench.config.cleanup = CleanupPolicy { delete: true, compact: true };
    bench.config.segment_bytes = 200;
    // The marker is from before the downgrade.
    let log = bench.open_replica(false, 0);
    fill(&log);
    log.close().unwrap();
    let log = bench.open_with(true, 10);
    log.advance_high_watermark(10);
    log.delete_records_before(2).unwrap();
    log.clean(&log.cleanable(None).unwrap(), 1 << 20).unwrap();
    log.roll().unwrap();
    let before = contents(&log, 2);
    log.close().unwrap();

    bench.config.cleanup.compact = false;
    let log = Log::open_replica(bench.options(true, 10), false).unwrap();
    assert_intact(&log);
    assert_eq!((log.log_start_offset(), contents(&log, 2)), (2, before));
    log.close().unwrap();
    delete_segment(&bench, 8);
    assert_eq!(unreadable(&bench.open_replica(true, 10)), [8, 9]);
}

#[test]
fn an_index_without_its_segment_shows_a_deletion_in_a_log_of_an_older_version() {
    for base in [0, 4] {
        let bench = closed_replica();
        delete(&bench, ".zoolog_extent_");
        delete(&bench, &log_file(base));
        assert_eq!(unreadable(&bench.open_replica(true, 10)), [base, base + 1]);
    }
}

#[test]
fn the_deleted_first_segment_of_a_compacted_log_does_not_move_the_log_start() {
    let mut bench = closed_replica();
    bench.config.cleanup.compact = true;
    let log = bench.open_replica(true, 10);
    log.clean(&log.cleanable(None).unwrap(), 1 << 20).unwrap();
    log.close().unwrap();
    delete_segment(&bench, 0);
    let log = bench.open_replica(true, 10);
    assert_eq!((log.log_start_offset(), log.refetch_offset()), (0, Some(0)));
}

#[test]
fn the_gaps_of_compaction_survive_a_crash_after_compaction_was_turned_off() {
    for changes in 0.. {
        let mut bench = closed_replica();
        // No segments are merged, so compaction leaves empty segments and no gap within one.
        bench.config.segment_bytes = 200;
        bench.config.cleanup.compact = true;
        let log = bench.open_replica(true, 10);
        bench.faults.dies_after.set(changes.into()).unwrap();
        let is_done = log.clean(&log.cleanable(None).unwrap(), 1 << 20).is_ok();
        bench.config.cleanup.compact = false;
        // The checkpoint of the recovery point is older than the compaction.
        let log = Bench { world: World::system(), ..bench }.open_replica(false, 0);
        assert_eq!((log.log_end_offset(), log.corrupt_offset()), (10, None), "after {changes} changes");
        if is_done {
            break;
        }
    }
}

#[test]
fn no_crash_during_a_legitimate_removal_looks_like_a_missing_segment() {
    type Removal = fn(&Log) -> Result<(), LogError>;
    let removals: [Removal; 6] = [
        |log| log.delete_records_before(5).map(drop),
        |log| log.clean(&log.cleanable(None)?, 1 << 20).map(drop),
        |log| log.truncate_and_set_aside(3).map(drop),
        |log| log.set_corrupt_segments_aside(0),
        |log| log.truncate_fully_and_start_at(20),
        |log| {
            let mut copy = batch(&["after a gap"]);
            copy.set_base_offset(15);
            log.append_with_offsets(&[copy]).map(drop)
        },
    ];
    for (index, removal) in removals.iter().enumerate() {
        for changes in (0..).step_by(2) {
            let mut bench = closed_replica();
            bench.config.segment_bytes = 200;
            let log = bench.open_replica(true, 10);
            bench.faults.dies_after.set(changes.into()).unwrap();
            let is_done = removal(&log).is_ok();
            let log = Bench { world: World::system(), ..bench }.open_replica(false, 10);
            assert_eq!(log.corrupt_offset(), None, "removal {index} after {changes} changes");
            if is_done {
                break;
            }
        }
    }
}

#[test]
fn a_leader_epoch_checkpoint_that_cannot_be_parsed_is_rebuilt() {
    let bench = Bench::new();
    let log = bench.open_replica(false, 0);
    for epoch in [0, 3, 3, 4] {
        log.append(batch(&["a"]), epoch, AppendOrigin::Client).unwrap();
        log.roll().unwrap();
    }
    log.close().unwrap();
    let path = bench.log_path().join("leader-epoch-checkpoint");
    let content = std::fs::read(&path).unwrap();
    std::fs::write(&path, "0\n3\n0 0\n3 !").unwrap();
    assert_eq!(bench.open_replica(true, 4).leader_epochs(), log.leader_epochs());
    assert_eq!(std::fs::read(&path).unwrap(), content);
}
