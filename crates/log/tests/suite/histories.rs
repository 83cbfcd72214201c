//! Two logs that use the same leader epoch and offsets: conflicts, their absence, and the notice of what was set aside.
use crate::common::{Bench, NOW, batch, batch_at};
use crate::damage::{flip, log_file};
use base::{Problems, World};
use log::{AppendOrigin, Batch, CleanupPolicy, Conflict, Log, Notice, ReadLimits, WriterSpan};

/// Appends one batch for each value as the leader of `epoch`. Without a writer ID it acts like Apache Kafka.
fn lead(log: &Log, epoch: i32, writer_id: Option<i64>, values: &[&str]) {
    log.add_writers(writer_id.map(|writer_id| WriterSpan { start_offset: 0, epoch, writer_id }));
    for value in values {
        log.append(batch(&[value]), epoch, AppendOrigin::Client).unwrap();
    }
    log.advance_high_watermark(log.log_end_offset());
}

/// Copies the leader's batches one by one, with their writers.
fn follow(log: &Log, leader: &Log) {
    while log.log_end_offset() < leader.log_end_offset() {
        let from = log.log_end_offset();
        let data =
            leader.read(from, ReadLimits { max_bytes: 1, at_least_one: true, until: i64::MAX }).unwrap();
        let last_epoch = log.latest_epoch().unwrap_or(-1);
        log.add_writers(leader.writers_for(from, data.next_offset.unwrap(), last_epoch));
        log.append_with_offsets(&[Batch::parse_one(&data.into_bytes()).unwrap()]).unwrap();
    }
    log.advance_high_watermark(leader.high_watermark());
}

fn conflict(leader: &Log, follower: &Log) -> Option<Conflict> {
    leader.find_conflict(&follower.samples(follower.log_end_offset(), true)).unwrap()
}

fn compacted() -> Bench {
    let mut bench = Bench::without_tail();
    bench.config.cleanup = CleanupPolicy { delete: false, compact: true };
    bench
}

fn compact(log: &Log) {
    log.roll().unwrap();
    assert!(log.clean(&log.cleanable(None).unwrap(), 1 << 20).unwrap().records_removed > 0);
}

#[test]
fn another_writer_is_found_even_if_the_first_and_last_batches_are_equal() {
    let benches = [Bench::new(), Bench::new()];
    let (leader, follower) = (benches[0].open(), benches[1].open());
    lead(&leader, 0, Some(1), &["common"]);
    follow(&follower, &leader);
    lead(&leader, 2, Some(2), &["first", "winning", "last"]);
    lead(&follower, 2, Some(3), &["first", "losing", "last"]);
    // No clean shutdown: the writers are known after kill -9.
    let (leader, follower) = (benches[0].open(), benches[1].open());
    assert_eq!(conflict(&leader, &follower), Some(Conflict { offset: 1, start_offset: 1 }));
    follower.set_aside_diverging(1, "a test").unwrap();
    assert_eq!(conflict(&leader, &follower), None);
    follow(&follower, &leader);
    assert_eq!(conflict(&leader, &benches[1].open()), None);
}

#[test]
fn another_writer_is_found_after_the_leader_has_compacted_or_deleted_the_records() {
    for deletes in [false, true] {
        let benches = [compacted(), compacted()];
        let (leader, follower) = (benches[0].open(), benches[1].open());
        lead(&leader, 2, Some(1), &["a", "b", "c", "d"]);
        lead(&follower, 2, Some(2), &["x", "y"]);
        compact(&leader);
        if deletes {
            leader.delete_records_before(4).unwrap();
        }
        assert_eq!(conflict(&leader, &follower), Some(Conflict { offset: 0, start_offset: 0 }));
    }
}

#[test]
fn a_deleted_record_of_another_epoch_is_an_ordinary_divergence() {
    for (epoch, start, expected) in [(1, 2, Some((0, 1))), (1, 1, None), (0, 2, None)] {
        let benches = [Bench::new(), Bench::new()];
        let (leader, follower) = (benches[0].open(), benches[1].open());
        lead(&leader, 0, None, &["common"]);
        follow(&follower, &leader);
        lead(&follower, 0, None, &["unacknowledged"]);
        lead(&leader, epoch, None, &["other", "later"]);
        leader.delete_records_before(start).unwrap();
        let samples = follower.samples(2, true);
        let divergence = leader.as_divergence(conflict(&leader, &follower).unwrap(), &samples);
        assert_eq!(divergence.map(|sample| (sample.epoch, sample.offset)), expected, "{epoch} {start}");
    }
}

#[test]
fn logs_without_writer_ids_are_compared_by_their_batches() {
    for (values, offset) in [(["a", "b", "other"], 2), (["other", "b", "c"], 0)] {
        let benches = [Bench::new(), Bench::new()];
        let (leader, follower) = (benches[0].open(), benches[1].open());
        lead(&leader, 2, None, &["a", "b", "c", "d"]);
        lead(&follower, 2, None, &values);
        assert_eq!(conflict(&leader, &follower), Some(Conflict { offset, start_offset: 0 }));
    }
}

#[test]
fn a_difference_that_an_older_version_has_covered_with_equal_records_is_found() {
    let benches = [Bench::new(), Bench::new()];
    let (leader, follower) = (benches[0].open(), benches[1].open());
    lead(&leader, 2, None, &["winning"]);
    lead(&follower, 2, None, &["losing"]);
    lead(&leader, 3, Some(1), &["a", "b"]);
    follow(&follower, &leader);
    assert_eq!(conflict(&leader, &follower), Some(Conflict { offset: 0, start_offset: 0 }));
}

#[test]
fn compaction_of_either_log_and_a_lost_writers_file_are_no_conflict() {
    for (compacts_leader, writer_id) in [(true, None), (false, None), (true, Some(1)), (false, Some(1))] {
        let benches = [compacted(), compacted()];
        let (leader, follower) = (benches[0].open(), benches[1].open());
        for epoch in 0..3 {
            leader.add_writers(writer_id.map(|writer_id| WriterSpan { start_offset: 0, epoch, writer_id }));
            // Each batch loses some of its records, but not all.
            let values = ["a", "b", "c"];
            leader.append(batch_at(NOW, &values[epoch as usize..]), epoch, AppendOrigin::Client).unwrap();
        }
        leader.advance_high_watermark(6);
        follow(&follower, &leader);
        compact(if compacts_leader { &leader } else { &follower });
        assert_eq!(conflict(&benches[0].open(), &benches[1].open()), None);
        if writer_id.is_some() {
            flip(&benches[1].log_path().join(".zoolog_writers"), 19);
            assert_eq!(conflict(&benches[0].open(), &benches[1].open()), None);
        }
    }
}

#[test]
fn a_corrupt_batch_of_the_leader_is_no_conflict() {
    let benches = [Bench::without_tail(), Bench::new()];
    let (leader, follower) = (benches[0].open(), benches[1].open());
    lead(&leader, 0, None, &["a"]);
    follow(&follower, &leader);
    lead(&leader, 0, None, &["b"]);
    flip(&benches[0].log_path().join(log_file(0)), 18);
    assert!(leader.find_conflict(&follower.samples(1, true)).is_err());
    assert_eq!(leader.corrupt_offset(), Some(0));
}

#[test]
fn committed_records_that_are_set_aside_are_a_problem_until_the_notice_is_deleted() {
    let mut bench = Bench::new();
    let log = bench.open();
    lead(&log, 0, None, &["a", "b"]);
    log.append(batch(&["not committed"]), 0, AppendOrigin::Client).unwrap();
    log.truncate_and_set_aside(2).unwrap();
    assert_eq!(bench.world.problems.list(), []);
    log.truncate_and_set_aside(1).unwrap();
    let raised = bench.world.problems.list();
    assert!(
        raised[0].kind == "records_set_aside" && raised[0].message.contains("offsets 1 to 1 of events-0")
    );

    bench.world = World { problems: Problems::default(), ..bench.world };
    drop(bench.open());
    Notice::clear_acknowledged(&bench.world);
    assert_eq!(bench.world.problems.list(), raised);
    std::fs::remove_file(Notice::RecordsSetAside.path(&bench.log_path())).unwrap();
    Notice::clear_acknowledged(&bench.world);
    assert_eq!(bench.world.problems.list(), []);
}
