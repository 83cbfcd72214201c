//! Transactions in a partition: what it accepts, and what read_committed consumers get from the leader and a follower.
use super::cluster::{TestCluster, consumer_fetch};
use super::{Node, Setup, WALL_START_MS, batch, builder};
use crate::partition::{Guard, Marker, Partition};
use crate::requests::{Acks, FetchRequest, Isolation};
use crate::{Broker, ErrorCode};
use std::time::Duration;

fn produce(
    partition: &Partition,
    producer_id: i64,
    sequence: i32,
    guard: Option<Guard>,
) -> Result<i64, ErrorCode> {
    let batch =
        builder(WALL_START_MS, &[&"x".repeat(500)]).producer(producer_id, 0, sequence).transactional();
    let records = batch.build().expect("small").to_bytes();
    let batch = partition.check_produced(&records, Acks::Leader, true, WALL_START_MS).expect("it is valid");
    let mut appended = None;
    partition.append_produced(&mut [batch], Acks::Leader, guard, |outcome| appended = Some(outcome));
    appended.expect("a result is reported").map(|appended| appended.base_offset).map_err(|reply| reply.error)
}

fn begin(partition: &Partition, producer_id: i64) -> i64 {
    let guard = partition.verification(producer_id, 0, 0, true).expect("it leads");
    produce(partition, producer_id, 0, guard).expect("verified")
}

fn marker(producer_id: i64, commits: bool) -> Marker {
    Marker {
        producer_id,
        producer_epoch: 1,
        coordinator_epoch: 3,
        commits,
        is_v2: true,
        decision_time_ms: None,
    }
}

fn committed_fetch() -> FetchRequest {
    FetchRequest { isolation: Isolation::ReadCommitted, ..consumer_fetch(0, "", true) }
}

/// The last stable offset, the aborted transactions, and the number of batches returned.
async fn read_committed(broker: &Broker) -> (i64, Vec<(i64, i64)>, usize) {
    let fetched =
        broker.fetch(FetchRequest { max_wait_ms: 0, ..committed_fetch() }).await.partitions.remove(0);
    let batches = log::Batch::iter(fetched.records.to_bytes()).count();
    (fetched.last_stable_offset, fetched.aborted.expect("a list"), batches)
}

#[tokio::test]
async fn rejections_have_kafkas_error_codes() {
    let node = Node::with_topic(&[]).await;
    let partition = node.broker.partition_for_test("t", 0);
    let own =
        |epoch, guard| partition.append_own_transactional(builder(WALL_START_MS, &["a"]), 2, epoch, guard);
    assert_eq!(produce(&partition, 1, 0, None), Err(ErrorCode::INVALID_TXN_STATE));
    assert_eq!(own(0, None), Err(ErrorCode::INVALID_TXN_STATE));
    assert_eq!(own(0, partition.verification(2, 0, -1, false).expect("it leads")), Ok(0));
    assert_eq!(own(0, None), Ok(1), "it is open, and the same sequence is no repetition");
    assert_eq!(partition.append_marker(marker(2, true)).map(|appended| appended.last_offset), Ok(2));
    assert_eq!(own(0, None), Err(ErrorCode::INVALID_PRODUCER_EPOCH));
    assert_eq!(partition.verification(2, 0, 0, true), Err(ErrorCode::INVALID_PRODUCER_EPOCH));
    let zombie = partition.append_marker(Marker { coordinator_epoch: 2, ..marker(2, true) });
    assert_eq!(zombie, Err(ErrorCode::TRANSACTION_COORDINATOR_FENCED));
}

#[tokio::test(start_paused = true)]
async fn a_marker_wakes_a_fetch_that_waits_for_more_bytes_than_the_marker_has() {
    let node = Node::with_topic(&[]).await;
    let partition = node.broker.partition_for_test("t", 0);
    begin(&partition, 1);
    node.produce(batch(&["behind it"])).await;
    let latest = |isolation| partition.list_offset(-1, -1, isolation).expect("it leads").offset;
    assert_eq!((latest(Isolation::ReadCommitted), latest(Isolation::ReadUncommitted)), (0, 2));
    let broker = node.broker.clone();
    let wanted = FetchRequest { max_wait_ms: 60_000, min_bytes: 400, ..committed_fetch() };
    let waiting = tokio::spawn(async move { broker.fetch(wanted).await.partitions.remove(0) });
    tokio::time::sleep(Duration::from_millis(1)).await;
    assert!(!waiting.is_finished());
    partition.append_marker(marker(1, false)).expect("it leads");
    tokio::time::sleep(Duration::from_millis(1)).await;
    assert!(waiting.is_finished());
    let fetched = waiting.await.expect("it ends");
    assert_eq!((fetched.last_stable_offset, fetched.aborted), (3, Some(vec![(1, 0)])));
}

#[tokio::test(start_paused = true)]
async fn a_follower_tracks_transactions_and_continues_them_as_leader() {
    let cluster = TestCluster::start(2, &[]).await;
    cluster.create(&[1, 2], &[]).await;
    let [first, second] = [1, 2].map(|id| cluster.broker(id).partition_for_test("t", 0));
    begin(&first, 7);
    first.append_marker(marker(7, false)).expect("it leads");
    assert_eq!(begin(&first, 8), 2);
    let unused = first.verification(9, 0, 0, true).expect("it leads");
    cluster.until("all is committed", || cluster.high_watermark(2) == 3).await;
    assert_eq!(read_committed(&cluster.broker(2)).await, (2, vec![(7, 0)], 2));
    assert_eq!(second.verification(8, 0, 1, true), Err(ErrorCode::NOT_LEADER_OR_FOLLOWER));
    cluster.elect(2, &[1, 2]).await;
    assert_eq!(produce(&second, 9, 0, unused), Err(ErrorCode::INVALID_TXN_STATE));
    assert_eq!(produce(&second, 8, 1, None), Ok(3));
    second.append_marker(marker(8, true)).expect("it leads");
    cluster.until("all is committed", || cluster.high_watermark(1) == 5).await;
    assert_eq!(read_committed(&cluster.broker(1)).await, (5, vec![(7, 0)], 5));
}

#[tokio::test]
async fn a_replica_keeps_its_transactions_when_it_moves_to_another_directory() {
    let setup = Setup { dirs: 2, ..Setup::new(&[]) };
    setup.cluster.put("t", 1, &[]);
    let node = setup.start().await;
    let before = node.broker.partition_for_test("t", 0);
    begin(&before, 7);
    before.append_marker(marker(7, false)).expect("it leads");
    begin(&before, 8);
    let other = || node.broker.describe_log_dirs(&|_, _| true).remove(1);
    assert_eq!(node.broker.move_replica("t", 0, &other().path), Ok(()));
    while node.broker.partition_for_test("t", 0).log().dir() == before.log().dir() {
        tokio::time::sleep(Duration::from_millis(1)).await;
    }
    assert_eq!(read_committed(&node.broker).await, (2, vec![(7, 0)], 2));
}
