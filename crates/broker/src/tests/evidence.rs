//! What replicas report for an election, and what a leader does so that an election can trust it (KIP-966).
use super::cluster::{IsrOutcome, TestCluster, record};
use crate::ErrorCode;
use crate::requests::Acks;
use controller::ReplicaLog;
use std::collections::BTreeMap;
use std::sync::Arc;

/// Brokers 1 and 2 with two records of `t` in epoch 0 and one in epoch 1, led by 1.
async fn with_records() -> TestCluster {
    let cluster = TestCluster::start(2, &[("replica.lag.time.max.ms", "60000")]).await;
    cluster.create(&[1, 2], &[]).await;
    for value in ["a", "b", "c"] {
        if value == "c" {
            cluster.elect(1, &[1, 2]).await;
        }
        assert_eq!(cluster.produce(1, Acks::All, record(value)).await.error, ErrorCode::NONE);
    }
    cluster
}

/// Takes the leader away and returns what a broker reports then.
async fn report_of(cluster: &TestCluster, id: i32) -> ReplicaLog {
    cluster.shared.change_partition("t", 0, |partition| {
        (partition.leader, partition.leader_epoch) = (-1, partition.leader_epoch + 1);
        partition.partition_epoch += 1;
        partition.evidence.log_reports = Some(BTreeMap::new());
    });
    let epoch = cluster.shared.partition("t").leader_epoch;
    let report = || cluster.shared.reported.lock().get(&id).filter(|log| log.leader_epoch == epoch).cloned();
    cluster.until("the replica reports", || report().is_some()).await;
    report().expect("it was just seen")
}

/// Like `with_records`, but 2 was removed while it was down and is still in the ELR. The partition has no leader.
async fn with_removed_elr_member() -> TestCluster {
    let cluster = with_records().await;
    cluster.stop_node(2).await;
    cluster.shared.change_partition("t", 0, |partition| {
        (partition.replicas, partition.isr, partition.evidence.elr) = (vec![1], vec![1], vec![2]);
        (partition.leader, partition.leader_epoch) = (-1, partition.leader_epoch + 1);
        partition.partition_epoch += 1;
    });
    cluster.settle().await;
    cluster
}

/// Assigns the partition to 1 and 2.
async fn assign_again(cluster: &TestCluster) {
    cluster.shared.change_partition("t", 0, |partition| partition.replicas = vec![1, 2]);
    cluster.settle().await;
}

#[tokio::test(start_paused = true)]
async fn a_replica_reports_the_epochs_of_its_records() {
    let cluster = with_records().await;
    cluster.elect(1, &[1, 2]).await;
    let report = report_of(&cluster, 1).await;
    assert_eq!(
        (report.log.end_offset, report.log.epochs),
        (3, vec![(1, 3), (0, 2)]),
        "epoch 2 has no records"
    );
    assert!(!report.is_damaged && cluster.broker(1).can_prove_completeness());
}

#[tokio::test(start_paused = true)]
async fn a_leader_runs_fsync_when_a_replica_leaves_and_reports_it_unless_records_are_missing() {
    let mut cluster = with_records().await;
    cluster.stop_node(2).await;
    cluster.deregister(2).await;
    cluster.shared.change_partition("t", 0, |partition| {
        partition.evidence.former_isr.insert(2, partition.state_zxid);
        (partition.isr, partition.partition_epoch) = (vec![1], partition.partition_epoch + 1);
    });
    let (zxid, leader) =
        (cluster.shared.partition("t").state_zxid, cluster.broker(1).partition_for_test("t", 0));
    cluster.until("the leader runs fsync", || leader.flushed_zxid() == zxid).await;
    assert_eq!(leader.log().flushed_offset(), 3);
    cluster.shared.change_partition("t", 0, |partition| partition.partition_epoch += 1);
    cluster.settle().await;
    tokio::time::sleep(std::time::Duration::from_secs(1)).await;
    assert_eq!(leader.flushed_zxid(), zxid, "a state with the same ISR needs no fsync");
    drop(leader);
    cluster.stop_node(1).await;
    cluster.start_node(1).await;
    assert!(
        !cluster.broker(1).can_prove_completeness(),
        "the state still vouches for an earlier registration"
    );
    assert_eq!(report_of(&cluster, 1).await.flushed_zxid, zxid);
    cluster.stop_node(1).await;
    cluster.forget_last_batch(1);
    cluster.start_node(1).await;
    let report = report_of(&cluster, 1).await;
    assert_eq!((report.is_damaged, report.flushed_zxid, report.log.end_offset), (true, -1, 2));
    assert!(!cluster.broker(1).can_prove_completeness(), "the next process would not know of the loss");
}

#[tokio::test(start_paused = true)]
async fn a_leader_empties_the_elr_before_it_acknowledges_more() {
    let cluster = with_records().await;
    cluster.stop_node(2).await;
    cluster.deregister(2).await;
    cluster.shared.change_partition("t", 0, |partition| {
        partition.evidence.elr = vec![2];
        (partition.isr, partition.partition_epoch) = (vec![1], partition.partition_epoch + 1);
    });
    assert_eq!(cluster.produce(1, Acks::All, record("d")).await.error, ErrorCode::NONE);
    assert_eq!(cluster.shared.partition("t").evidence.elr, [0; 0]);
}

#[tokio::test(start_paused = true)]
async fn a_removed_replica_in_the_elr_keeps_its_log_across_a_restart() {
    let mut cluster = with_removed_elr_member().await;
    cluster.start_node(2).await;
    assign_again(&cluster).await;
    let report = report_of(&cluster, 2).await;
    assert_eq!((report.is_damaged, report.log.end_offset), (false, 3));
    assert!(cluster.broker(2).can_prove_completeness());
}

#[tokio::test(start_paused = true)]
async fn a_replica_that_was_removed_while_it_was_down_leaves_the_elr_before_it_deletes_its_log() {
    let mut cluster = with_removed_elr_member().await;
    // Only the test changes the state.
    *cluster.shared.keeper.lock() = IsrOutcome::LostBefore;
    cluster.elect(1, &[1]).await;
    let leader_epoch = cluster.shared.partition("t").leader_epoch;
    cluster.start_node(2).await;
    assert_eq!(cluster.broker(2).partition_counts(), (1, 0));
    // The leader cannot empty the ELR in place of 2.
    cluster.stop_node(1).await;
    *cluster.shared.keeper.lock() = IsrOutcome::Kept;
    cluster.until("2 deletes its log", || cluster.broker(2).partition_counts() == (0, 0)).await;
    let state = cluster.shared.partition("t");
    assert_eq!(state.leader_epoch, leader_epoch + 1);
    assert!(state.evidence.elr.is_empty());
}

#[tokio::test(start_paused = true)]
async fn a_clean_shutdown_proves_nothing_while_an_elr_member_has_no_log_or_a_new_one() {
    let mut cluster = with_removed_elr_member().await;
    std::fs::remove_dir_all(cluster.path(2).join("t-0")).expect("the disk works");
    cluster.start_node(2).await;
    assert_eq!(cluster.broker(2).partition_counts(), (0, 0), "a removed replica gets no new log");
    assert!(!cluster.broker(2).can_prove_completeness());
    assign_again(&cluster).await;
    let report = report_of(&cluster, 2).await;
    assert_eq!((report.is_damaged, report.log.end_offset), (true, 0));
    assert!(!cluster.broker(2).can_prove_completeness());
}

#[tokio::test(start_paused = true)]
async fn a_clean_shutdown_proves_nothing_if_the_new_log_of_an_elr_member_could_not_be_created() {
    let mut cluster = with_removed_elr_member().await;
    let dir = cluster.path(2).join("t-0");
    std::fs::remove_dir_all(&dir).expect("the disk works");
    cluster.start_node(2).await;
    *cluster.shared.broken.lock()[&2].lock() = Some("t-0/".to_owned());
    assign_again(&cluster).await;
    assert_eq!(cluster.broker(2).partition_counts(), (0, 1));
    assert!(dir.exists(), "the next process would open the empty directory");
    assert!(!cluster.broker(2).can_prove_completeness());
}

#[tokio::test(start_paused = true)]
async fn a_clean_shutdown_proves_nothing_while_the_directory_of_an_isr_member_is_missing() {
    let mut cluster = with_records().await;
    cluster.stop_node(2).await;
    std::fs::remove_dir_all(cluster.path(2).join("t-0")).expect("the disk works");
    // During an election by evidence, 2 stays in the ISR.
    report_of(&cluster, 1).await;
    cluster.start_node(2).await;
    assert_eq!(cluster.broker(2).partition_counts(), (0, 1));
    assert!(!cluster.broker(2).can_prove_completeness(), "an operator may supply an outdated directory");
}

#[tokio::test(start_paused = true)]
async fn a_clean_shutdown_proves_nothing_while_the_assignment_omits_a_partition() {
    let cluster = with_records().await;
    assert!(cluster.broker(2).can_prove_completeness());
    cluster.shared.change(|view| {
        let topic = view.topics.get_mut("t").expect("it was created");
        Arc::make_mut(topic).partitions.clear();
    });
    cluster.settle().await;
    assert!(!cluster.broker(2).can_prove_completeness());
}
