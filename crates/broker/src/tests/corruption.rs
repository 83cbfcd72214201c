//! Corrupt replicas leave the ISR and are fetched again; the last one stays.
use super::cluster::{IsrOutcome, TestCluster, consumer_fetch, record};
use super::{WALL_START_MS, builder};
use crate::ErrorCode;
use crate::requests::Acks;
use std::os::unix::fs::FileExt;
use std::time::Duration;

const SEGMENT: &str = "t-0/00000000000000000000.log";
const SCRUB: &[(&str, &str)] = &[("log.scrub.interval.ms", "100")];

/// Three nodes, and five records of `t` that are too large for the tail cache.
async fn with_records(replicas: &[i32], settings: &[(&str, &str)]) -> TestCluster {
    let cluster = TestCluster::start(3, settings).await;
    cluster.create(replicas, &[]).await;
    for _ in 0..5 {
        assert_eq!(cluster.produce(1, Acks::All, record(&"x".repeat(3000))).await.error, ErrorCode::NONE);
    }
    for id in replicas {
        cluster.until_same(1, *id).await;
    }
    cluster
}

fn segment(cluster: &TestCluster, id: i32) -> Vec<u8> {
    std::fs::read(cluster.path(id).join(SEGMENT)).unwrap()
}

/// Corrupts the record at offset 2.
fn corrupt(cluster: &TestCluster, id: i32) {
    let file = std::fs::OpenOptions::new().write(true).open(cluster.path(id).join(SEGMENT)).unwrap();
    file.write_all_at(b"y", 7500).unwrap();
}

fn set_aside(cluster: &TestCluster, id: i32) -> Vec<u8> {
    let files = cluster.broker(id).partition_for_test("t", 0).log().set_aside_files().unwrap();
    files.iter().flat_map(|file| std::fs::read(&file.path).unwrap()).collect()
}

#[tokio::test(start_paused = true)]
async fn a_leader_whose_batch_a_follower_rejects_hands_over_and_fetches_it_again() {
    let cluster = with_records(&[1, 2], &[]).await;
    corrupt(&cluster, 1);
    let (bad, good) = (segment(&cluster, 1), segment(&cluster, 2));
    cluster.shared.change_partition("t", 0, |partition| partition.replicas = vec![1, 2, 3]);
    cluster.until("1 resigns", || cluster.isr() == [2]).await;
    tokio::time::sleep(Duration::from_secs(3)).await;
    assert!(segment(&cluster, 1) == bad, "nothing is truncated without a leader");
    cluster.elect(2, &[2]).await;
    cluster.until("all are in sync", || cluster.isr() == [1, 2, 3]).await;
    assert!(segment(&cluster, 1) == good && segment(&cluster, 3) == good && set_aside(&cluster, 1) == bad);
}

#[tokio::test(start_paused = true)]
async fn the_scrub_repairs_a_follower_but_only_outside_the_isr() {
    let cluster = with_records(&[1, 2, 3], SCRUB).await;
    *cluster.shared.keeper.lock() = IsrOutcome::LostBefore;
    corrupt(&cluster, 2);
    let (good, replica) = (segment(&cluster, 1), cluster.broker(2).partition_for_test("t", 0));
    cluster.until("the scrub finds it", || replica.is_corrupt()).await;
    tokio::time::sleep(Duration::from_secs(3)).await;
    assert!(set_aside(&cluster, 2).is_empty());
    *cluster.shared.keeper.lock() = IsrOutcome::Kept;
    let is_repaired = || {
        let is_member = cluster.isr().contains(&2);
        assert!(!is_member || cluster.log_end(2) == 5, "a truncated replica is in the ISR");
        is_member && !replica.is_corrupt()
    };
    cluster.until("2 is repaired", is_repaired).await;
    assert!(segment(&cluster, 2) == good);
}

#[tokio::test(start_paused = true)]
async fn a_corrupt_follower_sets_nothing_aside_if_the_leader_has_deleted_the_records() {
    let cluster = with_records(&[1, 2, 3], SCRUB).await;
    // The repair waits for as long as the follower cannot leave the ISR.
    *cluster.shared.keeper.lock() = IsrOutcome::LostBefore;
    corrupt(&cluster, 2);
    let replica = cluster.broker(2).partition_for_test("t", 0);
    cluster.until("the scrub finds it", || replica.is_corrupt()).await;
    cluster.broker(1).partition_for_test("t", 0).delete_records(5).unwrap();
    tokio::time::sleep(Duration::from_secs(3)).await;
    assert_eq!(cluster.log_start(2), 0);
    *cluster.shared.keeper.lock() = IsrOutcome::Kept;
    cluster.until("2 is repaired", || cluster.isr().contains(&2) && !replica.is_corrupt()).await;
    assert_eq!((cluster.log_start(2), cluster.log_end(2)), (5, 5));
    assert!(set_aside(&cluster, 2).is_empty());
}

#[tokio::test(start_paused = true)]
async fn the_scrub_verifies_the_rest_of_a_log_before_the_next_pass_once_a_corrupt_batch_is_gone() {
    let cluster = with_records(&[1], &[("log.scrub.interval.ms", "30000")]).await;
    corrupt(&cluster, 1);
    let file = std::fs::OpenOptions::new().write(true).open(cluster.path(1).join(SEGMENT)).unwrap();
    file.write_all_at(b"y", 13500).unwrap();
    let replica = cluster.broker(1).partition_for_test("t", 0);
    tokio::time::sleep(Duration::from_secs(35)).await;
    assert_eq!(replica.log().corrupt_offset(), Some(2));
    replica.delete_records(3).unwrap();
    tokio::time::sleep(Duration::from_secs(5)).await;
    assert_eq!(replica.log().corrupt_offset(), Some(4));
}

#[tokio::test(start_paused = true)]
async fn the_only_replica_serves_everything_but_the_corrupt_batch() {
    let mut cluster = with_records(&[1], SCRUB).await;
    cluster.broker(1).partition_for_test("t", 0).log().roll().unwrap();
    cluster.stop_node(1).await;
    corrupt(&cluster, 1);
    cluster.start_node_as_registered(1).await;
    for (offset, error, batches) in
        [(0, ErrorCode::NONE, 2), (2, ErrorCode::CORRUPT_MESSAGE, 0), (3, ErrorCode::NONE, 2)]
    {
        let fetched = cluster.broker(1).fetch(consumer_fetch(offset, "", false)).await.partitions.remove(0);
        assert_eq!((fetched.error, fetched.records.len() / 3000), (error, batches));
        tokio::time::sleep(Duration::from_secs(1)).await;
    }
    assert_eq!(cluster.produce(1, Acks::All, record("a")).await.base_offset, 5);
}

#[tokio::test(start_paused = true)]
async fn the_retry_of_a_corrupt_batch_after_a_restart_gets_a_retriable_error() {
    let mut cluster = TestCluster::start(1, &[]).await;
    cluster.create(&[1], &[]).await;
    let value = "x".repeat(3000);
    let batch = |sequence| {
        builder(WALL_START_MS, &[value.as_str()]).producer(9, 0, sequence).build().unwrap().to_bytes()
    };
    for sequence in 0..5 {
        assert_eq!(cluster.produce(1, Acks::All, batch(sequence)).await.error, ErrorCode::NONE);
    }
    cluster.broker(1).partition_for_test("t", 0).log().roll().unwrap();
    cluster.stop_node(1).await;
    corrupt(&cluster, 1);
    cluster.start_node_as_registered(1).await;
    assert_eq!(cluster.produce(1, Acks::All, batch(2)).await.error, ErrorCode::KAFKA_STORAGE_ERROR);
    assert!(cluster.broker(1).partition_for_test("t", 0).is_corrupt());
    assert_eq!(cluster.produce(1, Acks::All, batch(5)).await.base_offset, 5);
}

#[tokio::test(start_paused = true)]
async fn what_an_unclean_election_truncates_is_set_aside_and_counted() {
    let cluster = with_records(&[1], &[]).await;
    let committed = segment(&cluster, 1);
    cluster.shared.cut(1, 2, true);
    cluster.shared.change_partition("t", 0, |partition| partition.replicas = vec![1, 2]);
    cluster.elect(2, &[2]).await;
    cluster.shared.cut(1, 2, false);
    cluster.until("1 follows", || cluster.isr() == [1, 2]).await;
    assert!(set_aside(&cluster, 1) == committed);
    assert_eq!(cluster.broker(1).numbers()[0].integrity.committed_truncations, 1);
}

#[tokio::test(start_paused = true)]
async fn a_corrupt_topic_id_never_makes_the_only_replica_start_empty() {
    let mut cluster = with_records(&[1], &[]).await;
    let path = cluster.path(1).join("t-0/partition.metadata");
    for content in ["version: 0\ntopic_id: ASNFZ4mrze8BI0VniavN7w", "versiom: 0"] {
        cluster.stop_node(1).await;
        std::fs::write(&path, content).unwrap();
        cluster.start_node(1).await;
        cluster.elect(1, &[1]).await;
        assert_eq!(cluster.produce(1, Acks::All, record("a")).await.error, ErrorCode::KAFKA_STORAGE_ERROR);
    }
    cluster.stop_node(1).await;
    std::fs::remove_file(&path).unwrap();
    cluster.start_node(1).await;
    cluster.elect(1, &[1]).await;
    assert_eq!(cluster.produce(1, Acks::All, record("a")).await.base_offset, 5);
}

#[tokio::test(start_paused = true)]
async fn a_replica_with_a_corrupt_topic_id_is_fetched_again() {
    let mut cluster = with_records(&[1, 2], &[]).await;
    cluster.stop_node(1).await;
    std::fs::write(cluster.path(1).join("t-0/partition.metadata"), "versiom: 0").unwrap();
    cluster.start_node(1).await;
    cluster.until("1 leaves", || cluster.isr() == [2]).await;
    cluster.elect(2, &[2]).await;
    cluster.until("1 is back", || cluster.isr() == [1, 2]).await;
    assert_eq!(cluster.log_end(1), 5);
}

#[tokio::test(start_paused = true)]
async fn a_corrupt_log_start_checkpoint_deletes_nothing() {
    let mut cluster = with_records(&[1], &[]).await;
    cluster.broker(1).partition_for_test("t", 0).delete_records(1).unwrap();
    let path = cluster.path(1).join(log::Checkpoint::LogStart.file_name());
    for (entry, log_start) in [("t 0 1", 1), ("t 0 9", 0)] {
        cluster.stop_node(1).await;
        std::fs::write(&path, std::fs::read_to_string(&path).unwrap().replace("t 0 1", entry)).unwrap();
        cluster.start_node(1).await;
        assert_eq!((cluster.log_start(1), cluster.log_end(1)), (log_start, 5));
    }
}

/// Stops a node so that its next start scans the log, as after a crash.
async fn stop_uncleanly(cluster: &TestCluster, id: i32) {
    cluster.stop_node(id).await;
    std::fs::remove_file(cluster.path(id).join("recovery-point-offset-checkpoint")).unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_raised_leader_epoch_in_a_batch_is_repaired_and_not_reported_as_a_loss() {
    // The last batch gets an epoch that the partition has not reached, its current one, or one in which nothing was written.
    for (offset, epoch, elections) in [(4, 2048_i32, 1), (4, 1, 1), (4, 1, 2), (2, 2048, 1)] {
        let mut cluster = with_records(&[1, 2], &[]).await;
        stop_uncleanly(&cluster, 2).await;
        let position = segment(&cluster, 2).len() / 5 * offset + 12;
        let file = std::fs::OpenOptions::new().write(true).open(cluster.path(2).join(SEGMENT)).unwrap();
        file.write_all_at(&epoch.to_be_bytes(), position as u64).unwrap();
        for _ in 0..elections {
            cluster.elect(1, &[1]).await;
        }
        cluster.start_node(2).await;
        let is_repaired = || cluster.isr() == [1, 2] && cluster.content(2) == cluster.content(1);
        cluster.until("2 is repaired", is_repaired).await;
        assert!(cluster.problems(2).is_empty(), "epoch {epoch} at {offset} after {elections} elections");
        let broker = cluster.broker(2);
        let ahead = tokio::time::timeout(Duration::from_millis(1), broker.partitions().epochs_ahead()).await;
        assert!(ahead.is_err());
    }
    base::marks::assert_reached("broker.follower_has_raised_epoch");
}

#[tokio::test(start_paused = true)]
async fn the_writer_span_of_an_empty_log_is_evidence_of_a_revert() {
    let mut cluster = with_records(&[1], &[]).await;
    cluster.elect(1, &[1]).await;
    assert_eq!(cluster.produce(1, Acks::All, record("a")).await.error, ErrorCode::NONE);
    cluster.broker(1).partition_for_test("t", 0).log().delete_records_before(6).unwrap();
    cluster.stop_node(1).await;
    cluster.shared.change_partition("t", 0, |partition| partition.leader_epoch = 0);
    cluster.start_node(1).await;
    let broker = cluster.broker(1);
    let ahead = tokio::time::timeout(Duration::from_secs(1), broker.partitions().epochs_ahead()).await;
    assert_eq!(ahead.unwrap()[0].epoch, 1);
}

#[tokio::test(start_paused = true)]
async fn a_single_batch_is_evidence_of_a_revert_if_its_writer_span_confirms_the_epoch() {
    let mut cluster = with_records(&[1], &[]).await;
    cluster.elect(1, &[1]).await;
    assert_eq!(cluster.produce(1, Acks::All, record("a")).await.error, ErrorCode::NONE);
    stop_uncleanly(&cluster, 1).await;
    std::fs::remove_file(cluster.path(1).join("t-0/leader-epoch-checkpoint")).unwrap();
    cluster.shared.change_partition("t", 0, |partition| partition.leader_epoch = 0);
    cluster.start_node(1).await;
    let broker = cluster.broker(1);
    let ahead = tokio::time::timeout(Duration::from_secs(1), broker.partitions().epochs_ahead()).await;
    assert_eq!(ahead.unwrap()[0].epoch, 1);
    assert!(!broker.partition_for_test("t", 0).is_corrupt());
}
