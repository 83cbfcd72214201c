//! Missing partition directories: an empty log never replaces acknowledged records, and other replicas restore them.
use super::cluster::{IsrOutcome, TestCluster, record};
use crate::ErrorCode;
use crate::requests::Acks;
use controller::evidence::LogReport;

/// A cluster whose nodes have forty acknowledged records of `t`, led by 1.
async fn with_records(replicas: &[i32]) -> TestCluster {
    let nodes = replicas.iter().copied().max().unwrap_or(1);
    let cluster = TestCluster::start(nodes, &[("replica.lag.time.max.ms", "60000")]).await;
    cluster.create(replicas, &[]).await;
    for round in 0..40 {
        let reply = cluster.produce(1, Acks::All, record(&format!("value {round}"))).await;
        assert_eq!(reply.error, ErrorCode::NONE);
    }
    cluster
}

#[tokio::test(start_paused = true)]
async fn the_only_replica_is_never_replaced_by_an_empty_one() {
    let mut cluster = with_records(&[1]).await;
    let kept = tempfile::tempdir().expect("a temporary directory");
    let (dir, aside) = (cluster.path(1).join("t-0"), kept.path().join("t-0"));
    cluster.stop_node(1).await;
    std::fs::rename(&dir, &aside).expect("the disk works");
    for _ in 0..2 {
        cluster.start_node(1).await;
        cluster.elect(1, &[1]).await;
        assert_eq!(cluster.produce(1, Acks::All, record("a")).await.error, ErrorCode::KAFKA_STORAGE_ERROR);
        cluster.until("others are told", || cluster.shared.is_offline(1, "t")).await;
        assert!(!dir.exists());
        cluster.stop_node(1).await;
    }
    std::fs::rename(&aside, &dir).expect("the disk works");
    cluster.start_node(1).await;
    cluster.elect(1, &[1]).await;
    assert_eq!(cluster.produce(1, Acks::All, record("a")).await.base_offset, 40, "it is back, whole");
    cluster.stop_node(1).await;
    // An operator without another copy accepts the loss by creating an empty directory.
    std::fs::remove_dir_all(&dir).expect("the disk works");
    std::fs::create_dir(&dir).expect("the disk works");
    cluster.start_node(1).await;
    cluster.elect(1, &[1]).await;
    assert_eq!(cluster.produce_after_cut(1, record("a")).await.base_offset, 0);
}

#[tokio::test(start_paused = true)]
async fn a_replica_on_a_replaced_disk_counts_only_after_it_has_caught_up() {
    let mut cluster = with_records(&[1, 2, 3]).await;
    // All nodes were down, so no incarnation is older than the state: 2 is in the stored ISR but has no data.
    cluster.stop_node(2).await;
    cluster.empty_disk(2);
    cluster.shared.reregister(2);
    cluster.elect(1, &[1, 2, 3]).await;
    cluster.start_node_as_registered(2).await;
    cluster.until("2 leaves", || !cluster.isr().contains(&2)).await;
    cluster.until("2 is back", || cluster.isr() == [1, 2, 3]).await;
    assert_eq!(cluster.log_end(2), 40);
    cluster.until_same(1, 2).await;
    cluster.until("nobody misses anything", || !cluster.shared.is_offline(2, "t")).await;
}

#[tokio::test(start_paused = true)]
async fn a_leader_that_lost_its_disk_gives_up_leadership() {
    let mut cluster = with_records(&[1, 2]).await;
    cluster.stop_node(1).await;
    cluster.empty_disk(1);
    cluster.start_node(1).await;
    cluster.until("1 leaves", || cluster.isr() == [2]).await;
    cluster.elect(2, &[2]).await;
    cluster.until("1 is back", || cluster.isr() == [1, 2]).await;
    cluster.until_same(1, 2).await;
    assert_eq!(cluster.log_end(1), 40);
}

#[tokio::test(start_paused = true)]
async fn a_missing_directory_is_reported_once_no_other_isr_member_can_replace_it() {
    let mut cluster = with_records(&[1, 2]).await;
    cluster.stop_node(1).await;
    cluster.empty_disk(1);
    // Only the test changes the ISR.
    *cluster.shared.keeper.lock() = IsrOutcome::LostBefore;
    cluster.elect(1, &[1, 2]).await;
    cluster.start_node(1).await;
    cluster.settle().await;
    let says = |text: &str| {
        let problems = cluster.problems(1);
        problems.iter().any(|it| it.kind == "partition_directory_missing" && it.message.contains(text))
    };
    assert!(!says("t-0"));
    cluster.shared.change_partition("t", 0, |partition| partition.offline = vec![2]);
    cluster.until("no replica has a log", || says("create the empty directory")).await;
    assert!(says("offline. If `zoolog loss list` shows records_stray"), "the safe advice comes first");
    cluster.shared.change_partition("t", 0, |partition| {
        partition.offline.clear();
        partition.isr = vec![1];
    });
    cluster.until("2 has a log outside the ISR", || says("elect --unclean")).await;
    cluster.elect(2, &[2]).await;
    cluster.until("the problem ends", || !says("t-0")).await;
}

#[tokio::test(start_paused = true)]
async fn a_missing_directory_is_reported_if_the_other_isr_member_has_lost_records() {
    let mut cluster = with_records(&[1, 2]).await;
    cluster.stop_node(1).await;
    cluster.empty_disk(1);
    // Only the test changes the ISR.
    *cluster.shared.keeper.lock() = IsrOutcome::LostBefore;
    cluster.elect(1, &[1, 2]).await;
    cluster.start_node(1).await;
    let epoch = cluster.shared.change(|view| view.brokers[&2].epoch);
    let report = |broker_epoch, is_damaged| {
        let report = LogReport { broker_epoch, is_damaged, ..LogReport::default() };
        cluster.shared.change_partition("t", 0, |it| it.evidence.log_reports = Some([(2, report)].into()));
    };
    let is_reported = || cluster.problems(1).iter().any(|it| it.kind == "partition_directory_missing");
    // Neither an intact log nor the report of an earlier registration counts.
    for (broker_epoch, is_damaged) in [(epoch, false), (epoch - 1, true)] {
        report(broker_epoch, is_damaged);
        cluster.settle().await;
        assert!(!is_reported());
    }
    report(epoch, true);
    cluster.until("the directory is reported", is_reported).await;
}

#[tokio::test(start_paused = true)]
async fn a_replica_with_a_missing_directory_stays_in_the_isr_during_an_election_by_evidence() {
    let mut cluster = with_records(&[1, 2]).await;
    cluster.stop_node(1).await;
    cluster.empty_disk(1);
    // Only the test changes the ISR.
    *cluster.shared.keeper.lock() = IsrOutcome::LostBefore;
    cluster.elect(1, &[1, 2]).await;
    cluster.start_node(1).await;
    let resigns = || cluster.broker(1).partitions().resignation("t", 0).is_some();
    cluster.until("1 proposes to leave the ISR", resigns).await;
    // Broker 2 has not reported yet, and may have lost records.
    cluster.shared.change_partition("t", 0, |it| it.evidence.log_reports = Some([].into()));
    cluster.until("1 no longer proposes to leave the ISR", || !resigns()).await;
}

#[tokio::test(start_paused = true)]
async fn a_replica_with_a_missing_directory_stays_in_the_isr_if_no_other_member_is_registered() {
    let mut cluster = with_records(&[1, 2]).await;
    cluster.stop_node(1).await;
    cluster.empty_disk(1);
    // Only the test changes the ISR.
    *cluster.shared.keeper.lock() = IsrOutcome::LostBefore;
    cluster.elect(1, &[1, 2]).await;
    cluster.start_node(1).await;
    let resigns = || cluster.broker(1).partitions().resignation("t", 0).is_some();
    cluster.until("1 proposes to leave the ISR", resigns).await;
    // The controller has not yet written the state without a leader.
    cluster.deregister(2).await;
    cluster.until("1 no longer proposes to leave the ISR", || !resigns()).await;
}

#[tokio::test(start_paused = true)]
async fn a_partition_that_never_had_a_directory_gets_one() {
    let mut cluster = with_records(&[1]).await;
    // It is created for a node that died before it saw the topic.
    cluster.stop_node(1).await;
    cluster.shared.create_many(1, &[1]);
    cluster.start_node(1).await;
    cluster.until("the new one has a folder", || cluster.path(1).join("many0-0").exists()).await;
    assert!(!cluster.shared.is_offline(1, "many0"));
}

#[tokio::test(start_paused = true)]
async fn a_flipped_bit_in_the_stored_zxid_does_not_take_a_new_partition_offline() {
    let name = ".zoolog_partitions_checked";
    let mut cluster = with_records(&[1]).await;
    cluster.stop_node(1).await;
    let path = cluster.path(1).join(name);
    let intact = std::fs::read(&path).expect("the file");
    let mut corrupt = intact.clone();
    corrupt[10] ^= 1;
    std::fs::write(&path, corrupt).expect("the disk works");
    cluster.start_node(1).await;
    cluster.stop_node(1).await;
    assert_eq!(std::fs::read(&path).expect("the file"), intact, "a start repairs {name}");

    let mut corrupt = intact;
    corrupt[10] ^= 1;
    std::fs::write(&path, corrupt).expect("the disk works");
    cluster.shared.create_many(1, &[1]);
    cluster.start_node(1).await;
    cluster.until("the new one has a directory", || cluster.path(1).join("many0-0").exists()).await;
}

#[tokio::test(start_paused = true)]
async fn a_replica_assigned_to_a_node_while_it_was_down_is_replicated() {
    let mut cluster = TestCluster::start(2, &[]).await;
    cluster.create(&[1], &[]).await;
    cluster.produce(1, Acks::All, record("a")).await;
    cluster.stop_node(2).await;
    cluster.shared.change_partition("t", 0, |partition| partition.replicas = vec![1, 2]);
    cluster.start_node(2).await;
    cluster.until("2 joins", || cluster.isr() == [1, 2]).await;
    assert_eq!(cluster.log_end(2), 1);
}
