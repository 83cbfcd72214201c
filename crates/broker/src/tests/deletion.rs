//! DeleteRecords and the partition state: a new leader repeats a deletion that it has missed, and deletes no other records.
use super::cluster::{IsrOutcome, TestCluster, record};
use crate::ErrorCode;
use crate::requests::{Acks, DeleteRecords};
use controller::Lease;
use controller::evidence::RecordedDeletion;
use tokio::sync::watch;

/// Three brokers with three records of `t`, led by 1. No follower leaves the ISR by itself.
async fn with_records() -> TestCluster {
    let cluster = TestCluster::start(3, &[("replica.lag.time.max.ms", "600000")]).await;
    cluster.create(&[1, 2, 3], &[]).await;
    for value in ["a", "b", "c"] {
        assert_eq!(cluster.produce(1, Acks::All, record(value)).await.error, ErrorCode::NONE);
    }
    cluster
}

async fn delete(cluster: &TestCluster, offset: i64) -> ErrorCode {
    let wanted = DeleteRecords { topic: "t".into(), partition: 0, offset };
    cluster.broker(1).delete_records(vec![wanted], 1_000).await[0].error
}

fn recorded(cluster: &TestCluster) -> Option<RecordedDeletion> {
    cluster.shared.partition("t").evidence.deletion
}

#[tokio::test(start_paused = true)]
async fn a_replica_that_was_down_repeats_the_deletion_as_leader() {
    let mut cluster = with_records().await;
    cluster.stop_node(3).await;
    cluster.deregister(3).await;
    cluster.elect(1, &[1, 2]).await;
    assert_eq!(delete(&cluster, 2).await, ErrorCode::NONE);
    assert_eq!(delete(&cluster, 1).await, ErrorCode::NONE);
    cluster.stop_node(1).await;
    cluster.stop_node(2).await;
    cluster.start_node(3).await;
    cluster.elect(3, &[3]).await;
    assert_eq!((cluster.log_start(3), cluster.log_end(3)), (2, 3));
    assert_eq!(recorded(&cluster).map(|it| it.offset), Some(2));
    base::marks::assert_reached("broker.leader_repeats_deletion");
}

#[tokio::test(start_paused = true)]
async fn a_replica_repeats_a_deletion_that_only_its_epoch_checkpoint_has() {
    let mut cluster = with_records().await;
    cluster.elect(1, &[1, 2, 3]).await;
    assert_eq!(cluster.produce(1, Acks::All, record("d")).await.error, ErrorCode::NONE);
    let epoch = cluster.shared.partition("t").leader_epoch;
    cluster.stop_node(3).await;
    cluster.deregister(3).await;
    cluster.elect(1, &[1, 2]).await;
    assert_eq!(delete(&cluster, 3).await, ErrorCode::NONE);
    cluster.stop_node(1).await;
    cluster.stop_node(2).await;
    let checkpoint = cluster.path(3).join("t-0/leader-epoch-checkpoint");
    std::fs::write(checkpoint, format!("0\n1\n{epoch} 3\n")).unwrap();
    cluster.start_node(3).await;
    cluster.elect(3, &[3]).await;
    assert_eq!((cluster.log_start(3), cluster.log_end(3)), (3, 4));
}

#[tokio::test(start_paused = true)]
async fn a_recorded_deletion_of_other_records_deletes_nothing_and_is_removed() {
    let cluster = with_records().await;
    let writer_id = cluster.broker(1).partition_for_test("t", 0).log().writer_at(1);
    assert!(writer_id.is_some());
    let same = RecordedDeletion { offset: 2, leader_epoch: 0, writer_id, is_requested: true };
    let others = [
        RecordedDeletion { offset: 4, ..same },
        RecordedDeletion { leader_epoch: -1, ..same },
        RecordedDeletion { writer_id: Some(0), ..same },
    ];
    let write = |deletion| {
        cluster.shared.change_partition("t", 0, |state| {
            state.evidence.deletion = Some(deletion);
            state.partition_epoch += 1;
        });
    };
    for other in others {
        write(other);
        cluster.until("the leader removes it", || recorded(&cluster).is_none()).await;
        assert_eq!(cluster.log_start(1), 0, "{other:?}");
    }
    write(same);
    cluster.until("all replicas delete the records", || (1..=3).all(|id| cluster.log_start(id) == 2)).await;
}

#[tokio::test(start_paused = true)]
async fn a_deletion_succeeds_if_the_state_write_is_overdue_and_is_recorded_later() {
    let cluster = with_records().await;
    *cluster.shared.keeper.lock() = IsrOutcome::LostBefore;
    assert_eq!((delete(&cluster, 2).await, recorded(&cluster)), (ErrorCode::NONE, None));
    assert_eq!([1, 2, 3].map(|id| cluster.log_start(id)), [2; 3]);
    *cluster.shared.keeper.lock() = IsrOutcome::Kept;
    cluster.until("it is recorded", || recorded(&cluster).is_some()).await;
}

#[tokio::test(start_paused = true)]
async fn a_leader_that_cannot_write_its_checkpoint_waits_for_the_state_write() {
    let cluster = with_records().await;
    let temporary = format!("{}.tmp", log::Checkpoint::LogStart.file_name());
    std::fs::create_dir(cluster.path(1).join(temporary)).unwrap();
    *cluster.shared.keeper.lock() = IsrOutcome::LostBefore;
    assert_eq!(delete(&cluster, 2).await, ErrorCode::REQUEST_TIMED_OUT);
    *cluster.shared.keeper.lock() = IsrOutcome::Kept;
    assert_eq!(delete(&cluster, 2).await, ErrorCode::NONE);
    assert_eq!(recorded(&cluster).map(|it| it.offset), Some(2));
}

/// Broker 3 is down, and the partition state cannot be written.
async fn with_elr(isr: &[i32], elr: &[i32]) -> TestCluster {
    let cluster = with_records().await;
    *cluster.shared.keeper.lock() = IsrOutcome::LostBefore;
    cluster.stop_node(3).await;
    cluster.deregister(3).await;
    cluster.shared.change_partition("t", 0, |state| {
        (state.isr, state.evidence.elr) = (isr.to_vec(), elr.to_vec());
        state.partition_epoch += 1;
    });
    cluster.settle().await;
    cluster
}

#[tokio::test(start_paused = true)]
async fn a_deletion_that_an_eligible_replica_can_undo_is_not_acknowledged() {
    let mut cluster = with_elr(&[1, 2], &[3]).await;
    assert_eq!((delete(&cluster, 2).await, cluster.log_start(1)), (ErrorCode::REQUEST_TIMED_OUT, 2));
    cluster.stop_node(1).await;
    cluster.stop_node(2).await;
    cluster.start_node(3).await;
    cluster.elect(3, &[3]).await;
    assert_eq!((cluster.log_start(3), cluster.log_end(3)), (0, 3), "the deleted records are back");
}

#[tokio::test(start_paused = true)]
async fn an_unrecorded_deletion_does_not_wait_for_a_replica_outside_the_isr_and_the_elr() {
    let cluster = with_elr(&[1], &[2]).await;
    assert_eq!((delete(&cluster, 2).await, recorded(&cluster)), (ErrorCode::NONE, None));
    assert_eq!([1, 2].map(|id| cluster.log_start(id)), [2; 2]);
}

#[tokio::test(start_paused = true)]
async fn without_a_quorum_the_isr_confirms_a_deletion_and_a_later_leader_records_it_for_a_new_member() {
    let mut cluster = with_records().await;
    cluster.stop_node(3).await;
    cluster.deregister(3).await;
    cluster.elect(1, &[1, 2]).await;
    *cluster.shared.keeper.lock() = IsrOutcome::LostBefore;
    let leases = watch::Sender::new(Lease::None);
    cluster.broker(1).require_lease(leases.subscribe());
    let partition = cluster.broker(1).partition_for_test("t", 0);
    cluster.until("the follower confirms the leader", || partition.may_serve()).await;
    drop(partition);
    assert_eq!((delete(&cluster, 2).await, recorded(&cluster)), (ErrorCode::NONE, None));

    cluster.stop_node(1).await;
    cluster.deregister(1).await;
    cluster.elect(2, &[2]).await;
    *cluster.shared.keeper.lock() = IsrOutcome::Kept;
    cluster.start_node(3).await;
    cluster.until("the replica that was down joins the ISR", || cluster.isr().contains(&3)).await;
    assert_eq!(recorded(&cluster).map(|it| (it.offset, it.is_requested)), Some((2, false)));
}

#[tokio::test(start_paused = true)]
async fn a_request_replaces_a_recorded_log_start_offset_that_equals_its_offset() {
    let cluster = with_records().await;
    let start = RecordedDeletion { offset: 2, leader_epoch: 0, writer_id: None, is_requested: false };
    cluster.shared.change_partition("t", 0, |state| {
        state.evidence.deletion = Some(start);
        state.partition_epoch += 1;
    });
    cluster.until("the leader deletes the records", || cluster.log_start(1) == 2).await;
    assert_eq!(delete(&cluster, 2).await, ErrorCode::NONE);
    cluster.until("the request is recorded", || recorded(&cluster).is_some_and(|it| it.is_requested)).await;
}

#[tokio::test(start_paused = true)]
async fn without_a_quorum_all_replicas_confirm_a_deletion_instead() {
    let cluster = with_records().await;
    *cluster.shared.keeper.lock() = IsrOutcome::LostBefore;
    let leases = watch::Sender::new(Lease::None);
    cluster.broker(1).require_lease(leases.subscribe());
    let partition = cluster.broker(1).partition_for_test("t", 0);
    cluster.until("the followers confirm the leader", || partition.may_serve()).await;
    assert_eq!((delete(&cluster, 2).await, recorded(&cluster)), (ErrorCode::NONE, None));
    *cluster.shared.keeper.lock() = IsrOutcome::Kept;
    cluster.until("it is recorded later", || recorded(&cluster).is_some()).await;
}

#[tokio::test(start_paused = true)]
async fn a_node_without_a_bucket_does_not_report_uploaded_records_as_deleted() {
    let cluster = with_records().await;
    let partition = cluster.broker(1).partition_for_test("t", 0);
    partition.log().delete_records_before(2).unwrap();
    assert_eq!(partition.start_as_deletion().map(|it| it.offset), Some(2));
    partition.log().set_uploaded_end(Some(log::UploadedEnd { generation: 0, offset: 2 })).unwrap();
    assert_eq!(partition.start_as_deletion(), None);
}
