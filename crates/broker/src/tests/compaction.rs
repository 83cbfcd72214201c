//! Compaction retains the tombstones that another replica may lack, and a replica that has missed one is fetched again.
use super::WALL_START_MS;
use super::cluster::{IsrOutcome, TestCluster};
use crate::ErrorCode;
use crate::requests::Acks;
use controller::Lease;
use log::{Batch, BatchBuilder, Scratch};
use std::path::Path;
use std::time::Duration;
use tokio::sync::watch;

const NO_CLEANER: (&str, &str) = ("log.cleaner.backoff.ms", "3600000");
const COMPACTED: [(&str, &str); 3] =
    [("cleanup.policy", "compact"), ("min.cleanable.dirty.ratio", "0"), ("delete.retention.ms", "0")];
/// A fetch returns one batch.
const SMALL_FETCHES: (&str, &str) = ("replica.fetch.max.bytes", "1");

async fn put(cluster: &TestCluster, key: &str, value: Option<&str>) {
    let mut builder = BatchBuilder::new(0);
    builder.append(WALL_START_MS, Some(key.as_bytes()), value.map(str::as_bytes), &[]).unwrap();
    let records = builder.build().unwrap().to_bytes();
    assert_eq!(cluster.produce(1, Acks::All, records).await.error, ErrorCode::NONE);
}

/// Compacts a node's whole replica. Returns the offsets of the remaining records.
fn compact(cluster: &TestCluster, id: i32) -> Vec<i64> {
    cluster.broker(id).partition_for_test("t", 0).log().roll().unwrap();
    cluster.broker(id).partitions().clean_all_due(1 << 20);
    offsets(cluster, id)
}

fn offsets(cluster: &TestCluster, id: i32) -> Vec<i64> {
    let mut offsets = Vec::new();
    for batch in Batch::iter(cluster.content(id).into()) {
        let batch = batch.unwrap();
        for record in batch.records(&mut Scratch::new()).unwrap() {
            offsets.push(record.unwrap().offset);
        }
    }
    offsets
}

#[tokio::test(start_paused = true)]
async fn a_tombstone_expires_only_while_all_replicas_are_known_to_be_in_the_isr() {
    let mut cluster = TestCluster::start(2, &[NO_CLEANER]).await;
    cluster.create(&[1, 2], &COMPACTED).await;
    put(&cluster, "deleted", Some("value")).await;
    cluster.until_same(1, 2).await;
    cluster.stop_node(2).await;
    cluster.elect(1, &[1]).await;
    put(&cluster, "deleted", None).await;
    assert_eq!(compact(&cluster, 1), [1], "the first compaction sets the delete horizon");
    put(&cluster, "other", Some("value")).await;
    assert_eq!(compact(&cluster, 1), [1, 2], "node 2 lacks the tombstone");

    cluster.start_node(2).await;
    cluster.until("2 is in sync", || cluster.isr().contains(&2)).await;
    cluster.settle().await;
    put(&cluster, "other", Some("value")).await;
    cluster.until("2 has the high watermark", || cluster.high_watermark(2) == 4).await;
    assert_eq!(compact(&cluster, 1), [3]);

    let leases = watch::Sender::new(Lease::None);
    cluster.broker(2).require_lease(leases.subscribe());
    assert_eq!(compact(&cluster, 2), [1, 3], "without a lease, the ISR may be out of date");
}

fn copy_dir(from: &Path, to: &Path) {
    std::fs::create_dir_all(to).unwrap();
    for entry in std::fs::read_dir(from).unwrap().map(Result::unwrap) {
        let target = to.join(entry.file_name());
        match entry.path().is_dir() {
            true => copy_dir(&entry.path(), &target),
            false => drop(std::fs::copy(entry.path(), target).unwrap()),
        }
    }
}

/// Starts node 2 outside the ISR, and waits until it has joined.
async fn rejoin(cluster: &mut TestCluster) {
    cluster.elect(1, &[1]).await;
    cluster.start_node(2).await;
    cluster.until("2 is in sync", || cluster.isr().contains(&2)).await;
    cluster.settle().await;
}

/// Node 1 has offsets 0, 3 and 4, and has removed the tombstone at offset 2. Node 2 is stopped, with a disk that ends at offset 2.
async fn with_restored_follower() -> TestCluster {
    let mut cluster = TestCluster::start(2, &[NO_CLEANER, SMALL_FETCHES]).await;
    cluster.create(&[1, 2], &COMPACTED).await;
    put(&cluster, "kept", Some("value")).await;
    put(&cluster, "deleted", Some("value")).await;
    cluster.until_same(1, 2).await;
    cluster.stop_node(2).await;
    let backup = tempfile::tempdir().unwrap();
    copy_dir(cluster.path(2), backup.path());
    rejoin(&mut cluster).await;
    put(&cluster, "deleted", None).await;
    assert_eq!(compact(&cluster, 1), [0, 2]);
    put(&cluster, "a", Some("value")).await;
    put(&cluster, "b", Some("value")).await;
    assert_eq!(compact(&cluster, 1), [0, 3, 4]);
    cluster.stop_node(2).await;
    cluster.empty_disk(2);
    copy_dir(backup.path(), cluster.path(2));
    cluster
}

#[tokio::test(start_paused = true)]
async fn a_restored_follower_that_has_missed_a_tombstone_is_fetched_again() {
    for restarts_leader in [false, true] {
        let mut cluster = with_restored_follower().await;
        if restarts_leader {
            cluster.stop_node(1).await;
            cluster.start_node(1).await;
        }
        rejoin(&mut cluster).await;
        assert_eq!(offsets(&cluster, 2), [0, 3, 4]);
        let follower = cluster.broker(2).partition_for_test("t", 0);
        assert_eq!((follower.truncation_count(), follower.log().expired_end()), (1, 3));
        assert_eq!(follower.log().set_aside_files().unwrap().len(), 1);
        assert_eq!(cluster.problems(2), [], "no record is lost");
    }
}

#[tokio::test(start_paused = true)]
async fn an_isr_member_that_has_missed_a_tombstone_keeps_its_log_until_it_has_left() {
    let mut cluster = with_restored_follower().await;
    *cluster.shared.keeper.lock() = IsrOutcome::LostBefore;
    cluster.elect(1, &[1, 2]).await;
    cluster.start_node_as_registered(2).await;
    tokio::time::sleep(Duration::from_secs(3)).await;
    assert_eq!(offsets(&cluster, 2), [0, 1]);
    *cluster.shared.keeper.lock() = IsrOutcome::Kept;
    cluster.until("2 has fetched the log again", || offsets(&cluster, 2) == [0, 3, 4]).await;
}

#[tokio::test(start_paused = true)]
async fn an_empty_follower_copies_a_log_with_expired_tombstones_once() {
    let mut cluster = with_restored_follower().await;
    cluster.empty_disk(2);
    rejoin(&mut cluster).await;
    assert_eq!(offsets(&cluster, 2), [0, 3, 4]);
    let follower = cluster.broker(2).partition_for_test("t", 0);
    assert_eq!((follower.truncation_count(), follower.log().expired_end()), (0, 3));
}

/// Node 2 cannot reach a leader, and has copied one record from node 1, whose expired end is 10. Node 3 is the leader in epoch 1.
async fn with_unfinished_copy(is_transactional: bool) -> TestCluster {
    let cluster = TestCluster::start(3, &[NO_CLEANER]).await;
    cluster.shared.cut(1, 2, true);
    cluster.shared.cut(2, 3, true);
    cluster.create(&[1, 2, 3], &COMPACTED).await;
    let follower = cluster.broker(2).partition_for_test("t", 0);
    assert!(follower.accepts_expired_end(0, 0, 10).unwrap());
    let mut builder = BatchBuilder::new(0).leader_epoch(0).producer(7, 0, 0);
    if is_transactional {
        builder = builder.transactional();
    }
    builder.append(WALL_START_MS, Some(b"key"), Some(b"value"), &[]).unwrap();
    follower.log().append_with_offsets(&[builder.build().unwrap()]).unwrap();
    assert!(follower.accepts_expired_end(0, 1, 10).unwrap(), "the same leader has the marker");
    cluster.elect(3, &[1, 3]).await;
    cluster
}

#[tokio::test(start_paused = true)]
async fn an_unfinished_copy_continues_at_another_leader_unless_that_may_have_removed_more() {
    // The last value is the follower's expired end afterwards, or `None` if it starts again.
    let cases =
        [(false, 10, Some(10)), (false, 5, Some(5)), (false, 11, None), (true, 10, None), (true, 0, Some(1))];
    for (is_transactional, leader_end, expected) in cases {
        let cluster = with_unfinished_copy(is_transactional).await;
        let follower = cluster.broker(2).partition_for_test("t", 0);
        let is_accepted = follower.accepts_expired_end(1, 1, leader_end).unwrap();
        let log = follower.log();
        assert_eq!(is_accepted.then(|| log.expired_end()), expected, "{is_transactional} {leader_end}");
        assert_eq!((log.log_end_offset(), log.set_aside_files().unwrap().len()), (is_accepted.into(), 0));
    }
}

#[tokio::test(start_paused = true)]
async fn an_unfinished_copy_that_becomes_the_leader_limits_its_expired_end() {
    let cluster = with_unfinished_copy(false).await;
    cluster.elect(2, &[2]).await;
    assert_eq!(cluster.broker(2).partition_for_test("t", 0).log().expired_end(), 1);
}
