//! Replicas with different records at the same leader epoch and offset, and replicas with missing segments.
use super::cluster::{IsrOutcome, TestCluster, consumer_fetch, record};
use super::{WALL_START_MS, builder};
use crate::ErrorCode;
use crate::requests::Acks;
use std::path::PathBuf;
use std::time::Duration;

async fn produce(cluster: &TestCluster, leader: i32, values: &[&str]) {
    for value in values {
        assert_eq!(cluster.produce(leader, Acks::All, record(value)).await.error, ErrorCode::NONE);
    }
}

fn problem_kinds(cluster: &TestCluster, id: i32) -> Vec<String> {
    cluster.problems(id).into_iter().map(|problem| problem.kind.to_owned()).collect()
}

fn set_aside(cluster: &TestCluster, id: i32) -> Vec<u8> {
    let files = cluster.broker(id).partition_for_test("t", 0).log().set_aside_files().unwrap();
    files.iter().flat_map(|file| std::fs::read(&file.path).unwrap()).collect()
}

fn segment(cluster: &TestCluster, id: i32, base_offset: i64) -> PathBuf {
    cluster.path(id).join(format!("t-0/{base_offset:020}.log"))
}

/// Node 2 has `a b old` and is stopped. Node 1 went back to `a b` and then wrote `values` in the same leader epoch.
async fn diverged(values: &[&str]) -> (TestCluster, Vec<u8>) {
    let mut cluster = TestCluster::start(2, &[]).await;
    cluster.create(&[1, 2], &[]).await;
    produce(&cluster, 1, &["a", "b", "old"]).await;
    cluster.until_same(1, 2).await;
    let old = cluster.content(2);
    cluster.stop_node(2).await;
    cluster.stop_node(1).await;
    cluster.forget_last_batch(1);
    cluster.shared.change_partition("t", 0, |partition| partition.isr = vec![1]);
    cluster.start_node_as_registered(1).await;
    produce(&cluster, 1, values).await;
    (cluster, old)
}

#[tokio::test(start_paused = true)]
async fn a_follower_with_other_records_in_the_same_epoch_sets_them_aside() {
    // The third case has the same bytes at the follower's last offset, so only the writer IDs differ.
    for values in [&["new"][..], &["new", "more"], &["old", "more"]] {
        let (mut cluster, old) = diverged(values).await;
        cluster.start_node(2).await;
        cluster.until("2 is in sync", || cluster.isr() == [1, 2]).await;
        assert!(cluster.content(1) == cluster.content(2), "{values:?}");
        if values[0] == "new" {
            let kept = set_aside(&cluster, 2);
            assert!(!kept.is_empty() && old.ends_with(&kept));
            assert_eq!(cluster.broker(2).numbers()[0].integrity.committed_truncations, 1);
            cluster.stop_node(2).await;
            cluster.start_node(2).await;
            assert_eq!(problem_kinds(&cluster, 2), ["records_set_aside"]);
        }
    }
    base::marks::assert_reached("broker.follower_has_another_history");
}

#[tokio::test(start_paused = true)]
async fn an_isr_member_with_other_records_neither_commits_nor_truncates_until_it_has_left() {
    let (mut cluster, old) = diverged(&[]).await;
    *cluster.shared.keeper.lock() = IsrOutcome::LostBefore;
    cluster.shared.change_partition("t", 0, |partition| {
        partition.isr = vec![1, 2];
        partition.partition_epoch += 1;
    });
    cluster.settle().await;
    cluster.produce(1, Acks::Leader, record("new")).await;
    cluster.start_node_as_registered(2).await;
    tokio::time::sleep(Duration::from_secs(3)).await;
    assert!(cluster.high_watermark(1) <= 2 && cluster.content(2) == old);
    *cluster.shared.keeper.lock() = IsrOutcome::Kept;
    cluster.until_same(1, 2).await;
    cluster.until("2 is in sync", || cluster.isr() == [1, 2]).await;
}

#[tokio::test(start_paused = true)]
async fn truncating_an_unacknowledged_tail_is_no_problem() {
    let cluster = TestCluster::start(2, &[("replica.lag.time.max.ms", "30000")]).await;
    cluster.create(&[1, 2], &[]).await;
    produce(&cluster, 1, &["a"]).await;
    cluster.shared.cut(1, 2, true);
    cluster.produce(1, Acks::Leader, record("tail")).await;
    cluster.elect(2, &[2]).await;
    produce(&cluster, 2, &["b"]).await;
    cluster.shared.cut(1, 2, false);
    cluster.until_same(1, 2).await;
    assert_eq!((cluster.problems(1), cluster.problems(2)), (vec![], vec![]));
}

#[tokio::test(start_paused = true)]
async fn an_unacknowledged_tail_below_the_leaders_log_start_offset_is_not_reported() {
    let cluster = TestCluster::start(2, &[("replica.lag.time.max.ms", "30000")]).await;
    cluster.create(&[1, 2], &[]).await;
    produce(&cluster, 1, &["a"]).await;
    cluster.shared.cut(1, 2, true);
    cluster.produce(1, Acks::Leader, record("tail")).await;
    cluster.elect(2, &[2]).await;
    produce(&cluster, 2, &["b", "c"]).await;
    // The leader forgets that its epoch began at offset 1, so only the samples show the divergence.
    cluster.broker(2).partition_for_test("t", 0).log().delete_records_before(2).unwrap();
    cluster.shared.cut(1, 2, false);
    cluster.until_same(1, 2).await;
    assert_eq!((cluster.log_start(1), cluster.log_end(1)), (2, 3));
    assert_eq!((cluster.problems(1), cluster.problems(2)), (vec![], vec![]));
    base::marks::assert_reached("broker.follower_diverges_below_log_start");
}

#[tokio::test(start_paused = true)]
async fn a_tail_from_before_the_restart_is_reported_only_after_a_revert() {
    for reverted in [None, Some(1), Some(2)] {
        let mut cluster = TestCluster::start(2, &[("replica.lag.time.max.ms", "30000")]).await;
        cluster.create(&[1, 2], &[]).await;
        produce(&cluster, 1, &["a"]).await;
        cluster.shared.cut(1, 2, true);
        cluster.produce(1, Acks::Leader, record("tail")).await;
        cluster.stop_node(1).await;
        cluster.elect(2, &[2]).await;
        produce(&cluster, 2, &["b"]).await;
        cluster.start_node(1).await;
        reverted.into_iter().for_each(|id| cluster.raise_problem(id, "records_lost", "/data/__znodes-0"));
        cluster.shared.cut(1, 2, false);
        cluster.until_same(1, 2).await;
        let is_reported = problem_kinds(&cluster, 1).contains(&"records_set_aside".to_owned());
        assert_eq!(is_reported, reverted.is_some(), "{reverted:?}");
        assert!(!set_aside(&cluster, 1).is_empty());
    }
    base::marks::assert_reached("broker.truncated_after_revert");
}

#[tokio::test(start_paused = true)]
async fn a_tail_above_the_high_watermark_is_reported_if_the_leader_was_restored() {
    let cluster = TestCluster::start(2, &[("replica.lag.time.max.ms", "30000")]).await;
    cluster.create(&[1, 2], &[]).await;
    produce(&cluster, 1, &["a"]).await;
    cluster.shared.cut(1, 2, true);
    cluster.produce(1, Acks::Leader, record("tail")).await;
    let old = cluster.content(1);
    cluster.shared.change_partition("t", 0, |partition| {
        partition.leader = 2;
        // Only a restore raises the epoch this far.
        partition.leader_epoch += 1_000_000;
        partition.partition_epoch += 1;
        partition.isr = vec![2];
    });
    cluster.settle().await;
    produce(&cluster, 2, &["b"]).await;
    cluster.shared.cut(1, 2, false);
    cluster.until_same(1, 2).await;
    assert!(problem_kinds(&cluster, 1).contains(&"records_set_aside".to_owned()));
    let kept = set_aside(&cluster, 1);
    assert!(!kept.is_empty() && old.ends_with(&kept));
    base::marks::assert_reached("broker.truncated_after_restore");
}

/// Node 2 has deleted the records below `offset`, and rejoins the ISR after both epochs have been raised. Node 1 has all three.
async fn with_later_start(offset: i64, epoch_jump: i32, settings: &[(&str, &str)]) -> TestCluster {
    let mut cluster = TestCluster::start(2, &[]).await;
    cluster.create(&[1, 2], settings).await;
    produce(&cluster, 1, &["a", "b", "c"]).await;
    cluster.until_same(1, 2).await;
    cluster.broker(2).partition_for_test("t", 0).log().delete_records_before(offset).unwrap();
    cluster.stop_node(2).await;
    cluster.shared.change(|view| view.controller_epoch += epoch_jump);
    cluster.shared.change_partition("t", 0, |partition| {
        partition.leader_epoch += epoch_jump;
        partition.partition_epoch += 1;
        partition.isr = vec![1];
    });
    cluster.settle().await;
    cluster.start_node(2).await;
    cluster.until("2 is in sync", || cluster.isr() == [1, 2]).await;
    cluster
}

#[tokio::test(start_paused = true)]
async fn a_follower_fetches_deleted_records_again_if_the_leader_was_restored_with_them() {
    for (offset, retention_ms) in [(2, "-1"), (2, "3600000"), (3, "3600000")] {
        let cluster = with_later_start(offset, 1_000_000, &[("retention.ms", retention_ms)]).await;
        assert_eq!((cluster.log_start(2), cluster.log_end(2)), (0, 3), "{offset}, {retention_ms}");
        assert!(cluster.content(1) == cluster.content(2));
    }
    base::marks::assert_reached("broker.follower_lacks_restored_records");
}

#[tokio::test(start_paused = true)]
async fn a_follower_keeps_a_later_start_without_a_restore_or_if_retention_explains_it() {
    for (epoch_jump, setting) in [(1, ("retention.ms", "-1")), (1_000_000, ("retention.bytes", "1"))] {
        let cluster = with_later_start(2, epoch_jump, &[setting]).await;
        assert_eq!((cluster.log_start(2), cluster.problems(2)), (2, vec![]), "{setting:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_follower_regains_a_compacted_value_if_it_truncates_its_successor_after_a_crash() {
    let settings =
        [("replica.high.watermark.checkpoint.interval.ms", "3600000"), ("log.cleaner.backoff.ms", "3600000")];
    let mut cluster = TestCluster::start(2, &settings).await;
    cluster.create(&[1, 2], &[("cleanup.policy", "compact")]).await;
    produce(&cluster, 1, &["old"]).await;
    cluster.until_same(1, 2).await;
    cluster.broker(1).partitions().checkpoint_high_watermarks();
    cluster.stop_node(2).await;
    cluster.elect(1, &[1]).await;
    produce(&cluster, 1, &["new"]).await;
    let size = || cluster.broker(1).partition_for_test("t", 0).log().size();
    let uncompacted = size();
    cluster.broker(1).partition_for_test("t", 0).log().roll().unwrap();
    cluster.broker(1).partitions().clean_all_due(1 << 20);
    assert!(size() < uncompacted);
    // A crash does not write the checkpoint.
    let path = cluster.path(1).join(log::Checkpoint::HighWatermark.file_name());
    let checkpoint = std::fs::read(&path).unwrap();
    cluster.stop_node(1).await;
    std::fs::write(&path, checkpoint).unwrap();
    cluster.start_node(2).await;
    // An unclean election.
    cluster.elect(2, &[2]).await;
    cluster.start_node(1).await;
    cluster.until("1 is in sync", || cluster.isr().contains(&1)).await;
    assert!(problem_kinds(&cluster, 1).contains(&"records_set_aside".to_owned()));
    cluster.until_same(1, 2).await;
}

#[tokio::test(start_paused = true)]
async fn compaction_waits_until_the_high_watermarks_can_be_checkpointed() {
    let settings =
        [("replica.high.watermark.checkpoint.interval.ms", "3600000"), ("log.cleaner.backoff.ms", "3600000")];
    let cluster = TestCluster::start(1, &settings).await;
    cluster.create(&[1], &[("cleanup.policy", "compact")]).await;
    // A directory with the name of the temporary file makes the write fail.
    let temporary = cluster.path(1).join(format!("{}.tmp", log::Checkpoint::HighWatermark.file_name()));
    std::fs::create_dir(&temporary).unwrap();
    produce(&cluster, 1, &["old", "new"]).await;
    let partition = cluster.broker(1).partition_for_test("t", 0);
    partition.log().roll().unwrap();
    let uncompacted = partition.log().size();
    cluster.broker(1).partitions().clean_all_due(1 << 20);
    assert_eq!(partition.log().size(), uncompacted);
    std::fs::remove_dir(&temporary).unwrap();
    cluster.broker(1).partitions().clean_all_due(1 << 20);
    assert!(partition.log().size() < uncompacted);
}

#[tokio::test(start_paused = true)]
async fn a_follower_without_a_leader_epoch_truncates_to_its_high_watermark() {
    let cluster = TestCluster::start(2, &[]).await;
    cluster.create(&[1, 2], &[]).await;
    // Without a leader, no fetch response can cause the truncation.
    cluster.stop_node(1).await;
    let replica = cluster.broker(2).partition_for_test("t", 0);
    for offset in 0..2 {
        let mut batch = builder(WALL_START_MS, &["a"]).build().unwrap();
        batch.set_base_offset(offset);
        replica.log().append_with_offsets(&[batch]).unwrap();
    }
    replica.log().advance_high_watermark(1);
    assert_eq!((replica.log().latest_epoch(), cluster.log_end(2)), (None, 2));
    cluster.elect(1, &[1]).await;
    cluster.until("2 has truncated", || cluster.log_end(2) == 1).await;
    base::marks::assert_reached("broker.truncates_records_without_epoch");
}

/// Each replica has three segments with two records each.
async fn with_segments(replicas: &[i32]) -> TestCluster {
    let cluster = TestCluster::start(2, &[]).await;
    cluster.create(replicas, &[]).await;
    for segment in 0..3 {
        produce(&cluster, 1, &["a", "b"]).await;
        for id in replicas {
            cluster.until_same(1, *id).await;
            if segment < 2 {
                cluster.broker(*id).partition_for_test("t", 0).log().roll().unwrap();
            }
        }
    }
    cluster
}

#[tokio::test(start_paused = true)]
async fn a_deleted_segment_is_fetched_again_and_never_replicated() {
    for (victim, base_offset) in [(1, 0), (1, 2), (2, 0), (2, 2), (2, 4)] {
        let mut cluster = with_segments(&[1, 2]).await;
        let (all, other) = (cluster.content(1), 3 - victim);
        cluster.stop_node(victim).await;
        std::fs::remove_file(segment(&cluster, victim, base_offset)).unwrap();
        cluster.start_node_as_registered(victim).await;
        if victim == 1 {
            cluster.until("the leader resigns", || cluster.isr() == [other]).await;
            cluster.elect(other, &[other]).await;
        }
        let replica = cluster.broker(victim).partition_for_test("t", 0);
        let is_repaired = || !replica.is_corrupt() && cluster.log_end(victim) == 6 && cluster.isr() == [1, 2];
        cluster.until("it is fetched again", is_repaired).await;
        assert!(cluster.content(1) == all && cluster.content(2) == all, "{victim} {base_offset}");
        assert_eq!(cluster.problems(victim), []);
    }
}

#[tokio::test(start_paused = true)]
async fn the_only_replica_reports_a_deleted_segment() {
    for (base_offset, kind) in [(0, "replica_corrupt"), (2, "replica_corrupt"), (4, "records_lost")] {
        let mut cluster = with_segments(&[1]).await;
        cluster.stop_node(1).await;
        std::fs::remove_file(segment(&cluster, 1, base_offset)).unwrap();
        cluster.start_node_as_registered(1).await;
        assert_eq!(problem_kinds(&cluster, 1), [kind]);
        if kind == "replica_corrupt" {
            let fetched = cluster.broker(1).fetch(consumer_fetch(base_offset, "", false)).await;
            assert_eq!(fetched.partitions[0].error, ErrorCode::CORRUPT_MESSAGE);
        }
    }
}
