//! Moving replicas between the directories of `log.dirs` while they are written and read.
use super::cluster::{TestCluster, record};
use super::{Node, Setup, WALL_START_MS, batch, empty_view};
use crate::requests::Acks;
use crate::{ErrorCode, LogDirDescription};
use controller::view::PartitionView;
use log::BatchBuilder;
use std::path::Path;
use std::time::Duration;

/// A node with two log directories, and the topic `t` in the first.
async fn node(settings: &[(&str, &str)]) -> (Setup, Node) {
    let mut setup = Setup::new(settings);
    setup.dirs = 2;
    setup.cluster.put("t", 1, &[("file.delete.delay.ms", "1")]);
    let node = setup.start().await;
    (setup, node)
}

fn path(node: &Node, dir: usize) -> String {
    node.broker.describe_log_dirs(&|_, _| true)[dir].path.clone()
}

/// The numbers of current and future replicas in a log directory.
fn replicas(dir: &LogDirDescription) -> (usize, usize) {
    let future = dir.replicas.iter().filter(|replica| replica.is_future).count();
    (dir.replicas.len() - future, future)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_replica_moves_while_it_is_written() {
    let (setup, node) = node(&[]).await;
    for _ in 0..50 {
        node.produce(batch(&["before", &"x".repeat(10_000)])).await;
    }
    let delete = crate::DeleteRecords { topic: "t".into(), partition: 0, offset: 33 };
    node.broker.delete_records(vec![delete], 1_000).await;
    assert_eq!(node.broker.move_replica("t", 0, &path(&node, 1)), Ok(()));
    let mut written = 100;
    let mut in_doubt = 0;
    while replicas(&node.broker.describe_log_dirs(&|_, _| true)[1]) != (1, 0) {
        let reply = node.produce(batch(&["meanwhile"])).await;
        match reply.error {
            ErrorCode::NONE => {
                assert!((written..=written + in_doubt).contains(&reply.base_offset), "nothing is lost");
                (written, in_doubt) = (reply.base_offset + 1, 0);
            }
            // Clients retry during the switch. The record may have been written, as in any leader change.
            error => {
                assert_eq!(error, ErrorCode::NOT_LEADER_OR_FOLLOWER);
                in_doubt += 1;
            }
        }
    }
    assert_eq!(replicas(&node.broker.describe_log_dirs(&|_, _| true)[0]), (0, 0));
    let after = node.produce(batch(&["after"])).await.base_offset;
    assert!((written..=written + in_doubt).contains(&after), "nothing is lost");
    let log = node.broker.partition_for_test("t", 0).log().clone();
    assert_eq!((log.log_start_offset(), log.log_end_offset()), (33, after + 1));
    for clean in [true, false] {
        for dir in node.broker.shutdown().await {
            if clean {
                dir.mark_clean(None).expect("the disk works");
            }
        }
    }
    drop((node, log));
    let node = setup.start().await;
    let log = node.broker.partition_for_test("t", 0).log().clone();
    assert!(log.dir().ends_with("data1/t-0"));
    assert_eq!((log.log_start_offset(), log.log_end_offset()), (33, after + 1));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn no_tombstone_expires_during_a_move_and_the_copy_keeps_the_expired_end() {
    const RATE: &str = "replica.alter.log.dirs.io.max.bytes.per.second";
    let mut setup = Setup::new(&[(RATE, "1"), ("log.cleaner.backoff.ms", "3600000")]);
    setup.dirs = 2;
    let compacted =
        [("cleanup.policy", "compact"), ("min.cleanable.dirty.ratio", "0"), ("delete.retention.ms", "0")];
    setup.cluster.put("t", 1, &compacted);
    let node = setup.start().await;
    let log = || node.broker.partition_for_test("t", 0).log().clone();
    let put_and_compact = async |key: &str, value: Option<&str>| {
        let mut builder = BatchBuilder::new(0);
        builder.append(WALL_START_MS, Some(key.as_bytes()), value.map(str::as_bytes), &[]).unwrap();
        assert_eq!(node.produce(builder.build().unwrap().to_bytes()).await.error, ErrorCode::NONE);
        log().roll().unwrap();
        node.broker.partitions().clean_all_due(1 << 20);
        log().expired_end()
    };
    put_and_compact("kept", Some(&"x".repeat(100_000))).await;
    put_and_compact("first", None).await;
    assert_eq!(put_and_compact("second", None).await, 2);
    assert_eq!(node.broker.move_replica("t", 0, &path(&node, 1)), Ok(()));
    assert_eq!(put_and_compact("other", Some("value")).await, 2, "the copy may lack the second tombstone");
    node.cluster.change(|view| view.broker_config = empty_view(&[]).broker_config);
    while replicas(&node.broker.describe_log_dirs(&|_, _| true)[1]) != (1, 0) {
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
    assert_eq!(log().expired_end(), 2);
}

#[tokio::test]
async fn kafka_invalid_moves_are_rejected() {
    let (_setup, node) = node(&[]).await;
    let (first, second) = (path(&node, 0), path(&node, 1));
    let to = |topic, dir: &str| node.broker.move_replica(topic, 0, dir);
    assert_eq!(to("t", "/no/such/folder"), Err(ErrorCode::LOG_DIR_NOT_FOUND));
    assert_eq!(to("none", &second), Err(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION));
    assert_eq!(to("t", &first), Ok(()), "it is there");
    // A replica that is assigned later is created in the requested directory.
    let elsewhere = PartitionView { leader: 5, isr: vec![5], ..PartitionView::unelected(vec![5]) };
    node.cluster.put_led("u", vec![elsewhere], &[]);
    node.settle().await;
    assert_eq!(to("u", &first), Err(ErrorCode::REPLICA_NOT_AVAILABLE));
    node.cluster.put("u", 1, &[]);
    node.settle().await;
    assert!(Path::new(&first).join("u-0").exists(), "the other directory has fewer partitions");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn a_throttled_move_can_be_observed_and_cancelled() {
    let (_setup, node) = node(&[("replica.alter.log.dirs.io.max.bytes.per.second", "1000")]).await;
    for _ in 0..30 {
        node.produce(batch(&[&"x".repeat(100_000)])).await;
    }
    let (first, second) = (path(&node, 0), path(&node, 1));
    assert_eq!(node.broker.move_replica("t", 0, &second), Ok(()));
    let described = node.broker.describe_log_dirs(&|_, _| true);
    assert_eq!((replicas(&described[0]), replicas(&described[1])), ((1, 0), (0, 1)));
    assert!(described[1].replicas[0].lag > 0);
    assert_eq!(node.broker.move_replica("t", 0, &first), Ok(()));
    assert_eq!(replicas(&node.broker.describe_log_dirs(&|_, _| true)[1]), (0, 0));
    let is_left =
        || std::fs::read_dir(&second).expect("it is there").flatten().any(|entry| entry.path().is_dir());
    while is_left() {
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
}

#[tokio::test]
async fn a_copy_that_a_crash_left_behind_is_removed() {
    let (_setup, node) = node(&[]).await;
    let left = Path::new(&path(&node, 1)).join(format!("t-0.{}-future", "0".repeat(32)));
    node.broker.shutdown().await;
    drop(node);
    std::fs::create_dir(&left).expect("the disk works");
    let _node = _setup.start().await;
    while left.exists() {
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_follower_keeps_replicating_in_its_new_directory() {
    let cluster = TestCluster::start_with_two_dirs(2).await;
    cluster.create(&[1, 2], &[]).await;
    cluster.produce(1, Acks::All, record("a")).await;
    let broker = cluster.broker(2);
    let other = |broker: &crate::Broker| {
        let dirs = broker.describe_log_dirs(&|_, _| true);
        dirs.iter().find(|dir| dir.replicas.is_empty()).map(|dir| dir.path.clone())
    };
    let to = other(&broker).expect("one is empty");
    assert_eq!(broker.move_replica("t", 0, &to), Ok(()));
    cluster.until("it has moved", || other(&broker).is_some_and(|empty| empty != to)).await;
    assert_eq!(cluster.produce(1, Acks::All, record("b")).await.error, ErrorCode::NONE);
    cluster.until_same(1, 2).await;
    assert_eq!(cluster.isr(), [1, 2]);
}
