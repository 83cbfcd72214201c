//! DeleteRecords and the partition state: a new leader repeats a deletion that it has missed, and deletes no other records.
use super::cluster::{IsrOutcome, TestCluster, record};
use crate::ErrorCode;
use crate::requests::{Acks, DeleteRecords};
use controller::evidence::RecordedDeletion;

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
    let others =
        [RecordedDeletion { leader_epoch: -1, ..same }, RecordedDeletion { writer_id: Some(0), ..same }];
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
async fn a_shorter_log_continues_at_the_recorded_deletion() {
    let mut cluster = with_records().await;
    cluster.stop_node(3).await;
    cluster.deregister(3).await;
    cluster.elect(1, &[1, 2]).await;
    for value in ["d", "e"] {
        assert_eq!(cluster.produce(1, Acks::All, record(value)).await.error, ErrorCode::NONE);
    }
    assert_eq!(delete(&cluster, 4).await, ErrorCode::NONE);
    cluster.stop_node(1).await;
    cluster.stop_node(2).await;
    cluster.start_node(3).await;
    cluster.elect(3, &[3]).await;
    assert_eq!((cluster.log_start(3), cluster.log_end(3)), (4, 4));
    assert_eq!(cluster.produce(3, Acks::All, record("f")).await.base_offset, 4);
}

#[tokio::test(start_paused = true)]
async fn nothing_is_deleted_before_the_state_has_recorded_it() {
    let cluster = with_records().await;
    *cluster.shared.keeper.lock() = IsrOutcome::LostBefore;
    assert_eq!((delete(&cluster, 2).await, recorded(&cluster)), (ErrorCode::REQUEST_TIMED_OUT, None));
    assert_eq!([1, 2, 3].map(|id| cluster.log_start(id)), [0; 3]);
    *cluster.shared.keeper.lock() = IsrOutcome::Kept;
    assert_eq!(delete(&cluster, 2).await, ErrorCode::NONE);
    assert_eq!([1, 2, 3].map(|id| cluster.log_start(id)), [2; 3]);
}
