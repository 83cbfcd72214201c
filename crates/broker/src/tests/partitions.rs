//! Applying views and managing logs: directories, restarts, settings and checkpoints.
use super::{NODE, Node, Setup, WALL_START_MS, batch, batch_at, builder};
use crate::ErrorCode;
use crate::requests::{Acks, Isolation, ListOffset, TopicKey};
use controller::config::BrokerConfig;
use controller::view::{ClusterView, PartitionView};
use log::{Checkpoint, LogDir};
use std::collections::HashSet;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

fn latest(node: &Node, topic: &str) -> i64 {
    let wanted = ListOffset { topic: topic.into(), partition: 0, current_leader_epoch: -1, timestamp: -1 };
    node.broker.list_offsets(Isolation::ReadUncommitted, &[wanted])[0].offset
}

fn earliest(node: &Node, topic: &str) -> i64 {
    let wanted = ListOffset { topic: topic.into(), partition: 0, current_leader_epoch: -1, timestamp: -2 };
    node.broker.list_offsets(Isolation::ReadUncommitted, &[wanted])[0].offset
}

#[tokio::test]
async fn partitions_are_added_and_removed_with_the_view() {
    let node = Setup::new(&[]).start().await;
    node.cluster.put("t", 1, &[]);
    node.settle().await;
    assert_eq!(node.produce(batch(&["a"])).await.error, ErrorCode::NONE);
    assert_eq!(node.dir_names("t-"), ["t-0"]);
    node.cluster.put("t", 3, &[]);
    node.settle().await;
    assert_eq!(node.dir_names("t-"), ["t-0", "t-1", "t-2"]);
    assert_eq!(latest(&node, "t"), 1, "the first partition stays");
    node.cluster.remove("t");
    node.settle().await;
    let left = node.dir_names("t-");
    assert_eq!(left.len(), 3);
    assert!(left.iter().all(|name| name.ends_with("-delete")), "{left:?}");
    assert_eq!(node.produce(batch(&["b"])).await.error, ErrorCode::UNKNOWN_TOPIC_OR_PARTITION);
}

#[tokio::test(start_paused = true)]
async fn deleted_directories_are_removed_after_the_delay() {
    let setup = Setup::new(&[]);
    setup.cluster.put("t", 1, &[("file.delete.delay.ms", "1000")]);
    let node = setup.start().await;
    node.cluster.remove("t");
    node.settle().await;
    assert_eq!(node.dir_names("t-").len(), 1);
    while !node.dir_names("t-").is_empty() {
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
}

#[tokio::test(start_paused = true)]
async fn topic_id_files_of_new_directories_are_written_sequentially_with_pauses() {
    let node = Setup::new(&[]).start().await;
    let begun = tokio::time::Instant::now();
    node.cluster.put("t", 3, &[]);
    node.settle().await;
    let data = node.dir.path().join("data0");
    let is_marked = |index| data.join(format!("t-{index}")).join("partition.metadata").exists();
    while !(0..3).all(is_marked) {
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
    assert!(begun.elapsed() >= Duration::from_millis(200), "thousands would keep the node busy");
}

#[tokio::test(start_paused = true)]
async fn topics_created_one_by_one_wait_for_each_others_topic_id_files() {
    let node = Setup::new(&[]).start().await;
    let begun = tokio::time::Instant::now();
    for number in 0..30 {
        node.cluster.put(&format!("t{number}"), 1, &[]);
        node.settle().await;
    }
    let is_marked = |number| node.broker.partition_for_test(&format!("t{number}"), 0).log().is_marked();
    while !(0..30).all(is_marked) {
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
    assert!(begun.elapsed() >= Duration::from_secs(3), "by the clock of the test, which only pauses move");
}

#[tokio::test]
async fn an_empty_directory_without_a_topic_id_file_is_served_and_gets_one_before_its_first_batch() {
    let setup = Setup::new(&[]);
    setup.cluster.put("t", 1, &[]);
    let node = setup.start().await;
    let mark = node.dir.path().join("data0").join("t-0").join("partition.metadata");
    node.broker.shutdown().await;
    drop(node);
    // The node may stop before the file is written.
    let _missing = std::fs::remove_file(&mark);
    let node = setup.start().await;
    assert_eq!(node.produce(batch(&["a"])).await.error, ErrorCode::NONE);
    assert!(mark.exists());
}

#[tokio::test]
async fn a_topic_created_again_under_its_name_starts_empty() {
    let node = Node::with_topic(&[]).await;
    node.produce(batch(&["old"])).await;
    node.cluster.recreate("t", 1);
    node.settle().await;
    assert_eq!(latest(&node, "t"), 0);
    assert_eq!(node.produce(batch(&["new"])).await.base_offset, 0);
    let old = TopicKey::Id(super::topic_id("t", 0));
    assert_eq!(node.broker.offsets(&old, 0), Err(ErrorCode::UNKNOWN_TOPIC_ID));
}

async fn restart(setup: &Setup, node: Node, clean: bool) -> Node {
    for dir in node.broker.shutdown().await {
        if clean {
            dir.mark_clean(None).expect("the disk works");
        }
    }
    drop(node);
    setup.start().await
}

#[tokio::test]
async fn records_survive_a_clean_and_an_unclean_stop() {
    let setup = Setup::new(&[]);
    setup.cluster.put("t", 2, &[]);
    let mut node = setup.start().await;
    for round in 0..3 {
        assert_eq!(node.produce(batch(&["a", "b"])).await.base_offset, 2 * round);
        node = restart(&setup, node, round % 2 == 0).await;
        assert_eq!(latest(&node, "t"), 2 * round + 2);
    }
}

#[tokio::test]
async fn kafka_2_15_repeated_batches_are_recognized_after_a_restart() {
    let setup = Setup::new(&[]);
    setup.cluster.put("t", 1, &[]);
    let mut node = setup.start().await;
    let sequenced =
        |sequence| builder(WALL_START_MS, &["a"]).producer(9, 0, sequence).build().expect("small").to_bytes();
    for sequence in 0..6 {
        assert_eq!(node.produce(sequenced(sequence)).await.base_offset, i64::from(sequence));
    }
    for clean in [true, false] {
        node = restart(&setup, node, clean).await;
        for sequence in 1..6 {
            assert_eq!(node.produce(sequenced(sequence)).await.base_offset, i64::from(sequence));
        }
        let forgotten = node.produce(sequenced(0)).await;
        assert_eq!(forgotten.error, ErrorCode::OUT_OF_ORDER_SEQUENCE_NUMBER, "45, never 46");
    }
    assert_eq!(node.produce(sequenced(6)).await.base_offset, 6);
}

#[tokio::test(start_paused = true)]
async fn a_repeated_batch_of_old_records_is_recognized_after_a_requests_timeout() {
    const TWO_DAYS_MS: i64 = 2 * 24 * 3_600_000;
    let node = Node::with_topic(&[]).await;
    let old = || {
        let batch = builder(WALL_START_MS - TWO_DAYS_MS, &["a"]).producer(9, 0, 0);
        batch.build().expect("small").to_bytes()
    };
    assert_eq!(node.produce(old()).await.base_offset, 0);
    tokio::time::sleep(Duration::from_secs(30)).await;
    assert_eq!(node.produce(old()).await.base_offset, 0);
    assert_eq!(latest(&node, "t"), 1);
}

#[tokio::test]
async fn a_directory_of_an_earlier_topic_is_set_aside_not_deleted() {
    let setup = Setup::new(&[]);
    setup.cluster.put("t", 1, &[]);
    let node = setup.start().await;
    node.produce(batch(&["precious"])).await;
    node.broker.shutdown().await;
    drop(node);
    setup.cluster.recreate("t", 1);
    let node = setup.start().await;
    assert_eq!(latest(&node, "t"), 0);
    let names = node.dir_names("t-");
    assert_eq!(names.len(), 2);
    assert!(names.iter().any(|name| name.ends_with("-stray")), "{names:?}");
}

#[tokio::test]
async fn a_directory_without_a_topic_is_set_aside_permanently() {
    let setup = Setup::new(&[]);
    setup.cluster.put("t", 1, &[]);
    setup.cluster.put("u", 1, &[]);
    let node = setup.start().await;
    node.broker.shutdown().await;
    drop(node);
    setup.cluster.remove("u");
    for _ in 0..2 {
        let node = setup.start().await;
        let names = node.dir_names("u-");
        assert_eq!(names.len(), 1);
        assert!(names[0].ends_with("-stray"));
        assert_eq!(node.dir_names("t-"), ["t-0"]);
        node.broker.shutdown().await;
    }
}

#[tokio::test]
async fn partitions_are_spread_over_the_log_directories() {
    let mut setup = Setup::new(&[]);
    setup.dirs = 3;
    setup.cluster.put("t", 6, &[]);
    let node = setup.start().await;
    let counts = |node: &Node| -> Vec<usize> {
        node.broker.describe_log_dirs(&|_, _| true).iter().map(|dir| dir.replicas.len()).collect()
    };
    assert_eq!(counts(&node), [2, 2, 2]);
    node.cluster.put("u", 3, &[]);
    node.settle().await;
    assert_eq!(counts(&node), [3, 3, 3]);
    let node = restart(&setup, node, true).await;
    assert_eq!(counts(&node), [3, 3, 3], "each is found where it was");
    let described = node.broker.describe_log_dirs(&|topic, partition| topic == "u" && partition == 1);
    let all: Vec<(&str, i32)> = described
        .iter()
        .flat_map(|dir| &dir.replicas)
        .map(|replica| (&*replica.topic, replica.partition))
        .collect();
    assert_eq!(all, [("u", 1)]);
    let paths: HashSet<&str> = described.iter().map(|dir| dir.path.as_str()).collect();
    assert_eq!(paths.len(), 3);
}

#[tokio::test]
async fn a_changed_setting_applies_to_the_next_batch() {
    let node = Node::with_topic(&[]).await;
    node.cluster.put("t", 1, &[("max.message.bytes", "100")]);
    node.settle().await;
    assert_eq!(node.produce(batch(&[&"x".repeat(200)])).await.error, ErrorCode::MESSAGE_TOO_LARGE);
    node.cluster.put("t", 1, &[]);
    node.settle().await;
    assert_eq!(node.produce(batch(&[&"x".repeat(200)])).await.error, ErrorCode::NONE);
}

#[tokio::test(start_paused = true)]
async fn kafka_2_36_records_with_old_timestamps_are_deleted_at_the_next_check() {
    let setup =
        Setup::new(&[("log.initial.task.delay.ms", "1000"), ("log.retention.check.interval.ms", "5000")]);
    setup.cluster.put("t", 1, &[("retention.ms", "60000")]);
    let node = setup.start().await;
    node.produce(batch_at(WALL_START_MS - 3_600_000, &["old"])).await;
    while earliest(&node, "t") == 0 {
        tokio::time::sleep(Duration::from_millis(500)).await;
    }
    assert_eq!((earliest(&node, "t"), latest(&node, "t")), (1, 1), "the active segment was not spared");
}

#[tokio::test(start_paused = true)]
async fn flush_ms_is_honoured_without_further_settings() {
    let setup = Setup::new(&[("log.flush.offset.checkpoint.interval.ms", "50")]);
    setup.cluster.put("t", 1, &[("flush.ms", "20")]);
    let node = setup.start().await;
    node.produce(batch(&["a"])).await;
    let path = node.dir.path().join("data0").join(Checkpoint::RecoveryPoint.file_name());
    while !std::fs::read_to_string(&path).is_ok_and(|text| text.lines().any(|line| line == "t 0 1")) {
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
}

#[tokio::test]
async fn the_log_start_is_remembered_across_a_crash() {
    let setup = Setup::new(&[("log.flush.start.offset.checkpoint.interval.ms", "10")]);
    setup.cluster.put("t", 1, &[]);
    let node = setup.start().await;
    node.produce(batch(&["a", "b", "c"])).await;
    let delete = crate::DeleteRecords { topic: "t".into(), partition: 0, offset: 2 };
    node.broker.delete_records(vec![delete], 1_000).await;
    let path = node.dir.path().join("data0").join(Checkpoint::LogStart.file_name());
    while !std::fs::read_to_string(&path).is_ok_and(|text| text.lines().any(|line| line == "t 0 2")) {
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
    let node = restart(&setup, node, false).await;
    assert_eq!((earliest(&node, "t"), latest(&node, "t")), (2, 3));
}

/// What a crash would leave of a running node's files.
fn copy_dir(from: &Path, to: &Path) {
    std::fs::create_dir_all(to).expect("the disk works");
    for entry in std::fs::read_dir(from).expect("the directory exists") {
        let entry = entry.expect("an entry");
        let copy = to.join(entry.file_name());
        match entry.path().is_dir() {
            true => copy_dir(&entry.path(), &copy),
            false => drop(std::fs::copy(entry.path(), copy).expect("the disk works")),
        }
    }
}

#[tokio::test]
async fn a_topic_created_again_inherits_no_log_start_after_a_crash() {
    let setup = Setup::new(&[]);
    setup.cluster.put("t", 1, &[]);
    let node = setup.start().await;
    node.produce(batch(&["a", "b", "c"])).await;
    let delete = crate::DeleteRecords { topic: "t".into(), partition: 0, offset: 2 };
    node.broker.delete_records(vec![delete], 1_000).await;
    let node = restart(&setup, node, false).await;
    assert_eq!(earliest(&node, "t"), 2);
    setup.cluster.recreate("t", 1);
    node.settle().await;
    assert_eq!(node.produce(batch(&["new"])).await.base_offset, 0);
    let crashed = Setup { cluster: setup.cluster.clone(), ..Setup::new(&[]) };
    copy_dir(&node.dir.path().join("data0"), &crashed.dir.path().join("data0"));
    let node = crashed.start().await;
    assert_eq!((earliest(&node, "t"), latest(&node, "t")), (0, 1));
}

#[tokio::test]
async fn a_partition_that_cannot_be_opened_is_offline_and_the_rest_serves() {
    let setup = Setup::new(&[]);
    setup.cluster.put("t", 2, &[]);
    let node = setup.start().await;
    node.produce(batch(&["a"])).await;
    node.broker.shutdown().await;
    let dir = node.dir.path().join("data0").join("t-0");
    drop(node);
    std::fs::write(dir.join("partition.metadata"), "nonsense").expect("the disk works");
    std::fs::remove_dir_all(&dir).expect("the disk works");
    std::fs::write(&dir, "a file where the directory should be").expect("the disk works");
    let node = setup.start().await;
    assert_eq!(node.produce(batch(&["b"])).await.error, ErrorCode::KAFKA_STORAGE_ERROR);
    assert_eq!(node.produce_to("t", 1, Acks::All, batch(&["b"])).await.error, ErrorCode::NONE);
    assert_eq!(node.broker.partition_counts(), (1, 1));
}

#[tokio::test]
async fn kafka_a_failed_log_directory_is_reported() {
    let mut setup = Setup::new(&[]);
    setup.dirs = 2;
    setup.cluster.put("t", 2, &[]);
    let node = setup.start().await;
    let dirs = |node: &Node| -> Vec<(ErrorCode, usize)> {
        let all = node.broker.describe_log_dirs(&|_, _| true);
        all.iter().map(|dir| (dir.error, dir.replicas.len())).collect()
    };
    let healthy = (ErrorCode::NONE, 1);
    assert_eq!(dirs(&node), [healthy, healthy]);
    *node.broken.lock() = Some("data1".to_owned());
    let both = [0, 1].map(|index| node.produce_to("t", index, Acks::Leader, batch(&["a"])));
    let mut errors = Vec::new();
    for reply in both {
        errors.push(reply.await.error);
    }
    errors.sort_by_key(|error| error.is_error());
    assert_eq!(errors, [ErrorCode::NONE, ErrorCode::KAFKA_STORAGE_ERROR]);
    assert_eq!(dirs(&node), [healthy, (ErrorCode::KAFKA_STORAGE_ERROR, 0)]);
}

#[tokio::test]
async fn a_topic_created_again_gets_nothing_of_a_log_that_could_not_be_opened() {
    let setup = Setup::new(&[]);
    setup.cluster.put("t", 1, &[]);
    let node = setup.start().await;
    node.produce(batch(&["old"])).await;
    node.broker.shutdown().await;
    let epochs = node.dir.path().join("data0").join("t-0").join("leader-epoch-checkpoint");
    drop(node);
    let whole = std::fs::read(&epochs).expect("a stop writes it");
    make_unreadable(&epochs);
    let node = setup.start().await;
    assert_eq!(node.broker.partition_counts(), (0, 1));
    // The obstacle is removed, as when a full disk has space again.
    std::fs::write(&epochs, whole).expect("the disk works");
    setup.cluster.recreate("t", 1);
    node.settle().await;
    assert_eq!(node.produce(batch(&["new"])).await.base_offset, 0);
}

#[tokio::test]
async fn a_topic_with_a_malformed_znode_keeps_its_records() {
    let node = Node::with_topic(&[]).await;
    node.produce(batch(&["precious"])).await;
    let known = node.cluster.views.borrow().clone();
    node.cluster.views.send_modify(|view| {
        let mut next = ClusterView::clone(view);
        next.topics.remove("t");
        next.unreadable.insert("t".into());
        *view = Arc::new(next);
    });
    node.settle().await;
    assert_eq!(node.dir_names("t-"), ["t-0"]);
    node.cluster.views.send_replace(known);
    node.settle().await;
    assert_eq!(latest(&node, "t"), 1);
}

#[tokio::test]
async fn a_node_that_starts_while_a_topics_znode_is_malformed_keeps_its_directory() {
    let setup = Setup::new(&[]);
    setup.cluster.put("t", 2, &[]);
    let node = setup.start().await;
    node.produce(batch(&["a", "b", "c"])).await;
    let delete = crate::DeleteRecords { topic: "t".into(), partition: 0, offset: 1 };
    node.broker.delete_records(vec![delete], 1_000).await;
    node.produce_to("t", 1, Acks::All, batch(&["d"])).await;
    let known = node.cluster.views.borrow().clone();
    node.cluster.views.send_modify(|view| {
        let mut next = ClusterView::clone(view);
        next.topics.remove("t");
        next.unreadable.insert("t".into());
        *view = Arc::new(next);
    });
    let node = restart(&setup, restart(&setup, node, true).await, true).await;
    assert_eq!(node.dir_names("t-"), ["t-0", "t-1"]);
    // The znode is valid again, but omits a partition.
    setup.cluster.views.send_replace(known.clone());
    setup.cluster.put("t", 1, &[]);
    node.settle().await;
    assert_eq!((earliest(&node, "t"), latest(&node, "t")), (1, 3));
    let node = restart(&setup, node, true).await;
    assert_eq!(node.dir_names("t-"), ["t-0", "t-1"]);
    setup.cluster.views.send_replace(known);
    node.settle().await;
    let other = node.broker.partition_for_test("t", 1);
    assert_eq!(other.log().log_end_offset(), 1);
    setup.cluster.put("t", 1, &[]);
    node.settle().await;
    assert_eq!(node.dir_names("t-"), ["t-0", "t-1"], "nor does a running node delete it");
}

/// A node that cannot open its log of three records, which starts at `start`, and the file that prevents it.
async fn unopened(start: i64) -> (Setup, Node, std::path::PathBuf) {
    let setup = Setup::new(&[]);
    setup.cluster.put("t", 1, &[]);
    let node = setup.start().await;
    node.produce(batch(&["a", "b", "c"])).await;
    let delete = crate::DeleteRecords { topic: "t".into(), partition: 0, offset: start };
    node.broker.delete_records(vec![delete], 1_000).await;
    node.broker.shutdown().await;
    let epochs = node.dir.path().join("data0").join("t-0").join("leader-epoch-checkpoint");
    drop(node);
    make_unreadable(&epochs);
    let node = setup.start().await;
    (setup, node, epochs)
}

/// Makes a checkpoint too large to be read, so that its log cannot be opened.
fn make_unreadable(checkpoint: &std::path::Path) {
    let file = std::fs::File::create(checkpoint).expect("the disk works");
    file.set_len(1 << 30).expect("the disk works");
}

#[tokio::test]
async fn a_log_that_could_not_be_opened_loses_nothing_once_it_can_be() {
    let (setup, node, epochs) = unopened(1).await;
    assert_eq!(node.broker.partition_counts(), (0, 1));
    // As a crash before the first flush leaves it.
    std::fs::remove_file(&epochs).expect("the disk works");
    let unelected = PartitionView::unelected(vec![NODE]);
    let unled = PartitionView { leader_epoch: 1, partition_epoch: 1, isr: vec![NODE], ..unelected };
    setup.cluster.put_led("t", vec![unled], &[]);
    let node = restart(&setup, node, true).await;
    let partition = node.broker.partition_for_test("t", 0);
    assert_eq!((partition.log().log_start_offset(), partition.log().log_end_offset()), (1, 3));
}

#[tokio::test]
async fn a_topic_created_again_inherits_no_log_start_of_a_log_that_could_not_be_opened() {
    let (setup, node, _) = unopened(2).await;
    node.cluster.remove("t");
    node.settle().await;
    node.cluster.put("t", 1, &[]);
    node.settle().await;
    assert_eq!(node.produce(batch(&["new"])).await.base_offset, 0);
    let crashed = Setup { cluster: setup.cluster.clone(), ..Setup::new(&[]) };
    copy_dir(&node.dir.path().join("data0"), &crashed.dir.path().join("data0"));
    let node = crashed.start().await;
    assert_eq!((earliest(&node, "t"), latest(&node, "t")), (0, 1));
}

#[tokio::test]
async fn a_topic_created_again_serves_nothing_of_a_log_that_cannot_be_set_aside() {
    let node = Node::with_topic(&[]).await;
    node.produce(batch(&["old"])).await;
    // Its files can be written, but the directory cannot be renamed.
    *node.broken.lock() = Some("t-0.".to_owned());
    node.cluster.recreate("t", 1);
    node.settle().await;
    assert_eq!(node.produce(batch(&["new"])).await.error, ErrorCode::KAFKA_STORAGE_ERROR);
}

#[tokio::test]
async fn a_reassigned_partition_is_not_replaced_by_its_leftover_directory() {
    let mut setup = Setup::new(&[]);
    setup.dirs = 2;
    setup.cluster.put("t", 1, &[]);
    let node = setup.start().await;
    node.produce(batch(&["old"])).await;
    *node.broken.lock() = Some("t-0.".to_owned());
    let unelected = PartitionView::unelected(vec![5]);
    let away = PartitionView { leader: 5, leader_epoch: 1, partition_epoch: 1, isr: vec![5], ..unelected };
    setup.cluster.put_led("t", vec![away], &[]);
    node.settle().await;
    *node.broken.lock() = None;
    // The first log directory has more partitions, so the new log goes into the second.
    setup.cluster.put("u", 1, &[]);
    node.settle().await;
    setup.cluster.put("t", 1, &[]);
    node.settle().await;
    node.produce(batch(&["old", "new"])).await;
    let node = restart(&setup, node, true).await;
    assert_eq!(latest(&node, "t"), 2);
}

#[tokio::test]
async fn shutdown_reports_which_log_directories_are_clean() {
    let setup = Setup::new(&[]);
    setup.cluster.put("t", 1, &[]);
    let node = setup.start().await;
    let clean: Vec<Arc<LogDir>> = node.broker.shutdown().await;
    assert_eq!(clean.len(), 1);
    assert_eq!(node.produce(batch(&["late"])).await.error, ErrorCode::NOT_LEADER_OR_FOLLOWER);
}

/// Whether a node has a cleaner checkpoint for the topic `t`.
fn is_compacted(node: &Node) -> bool {
    let path = node.dir.path().join("data0").join(Checkpoint::Cleaner.file_name());
    std::fs::read_to_string(path).is_ok_and(|text| text.lines().any(|line| line.starts_with("t 0 ")))
}

/// A node that has compacted 40 records of the topic `t`.
async fn compacted() -> (Setup, Node) {
    let setup = Setup::new(&[("log.cleaner.backoff.ms", "100")]);
    let settings = [
        ("cleanup.policy", "compact"),
        ("internal.segment.bytes", "400"),
        ("min.cleanable.dirty.ratio", "0.01"),
    ];
    setup.cluster.put("t", 1, &settings);
    let node = setup.start().await;
    for round in 0..20 {
        node.produce(batch(&[&format!("value {round}"), &format!("other {round}")])).await;
    }
    while !is_compacted(&node) {
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
    (setup, node)
}

#[tokio::test(start_paused = true)]
async fn a_wait_in_progress_follows_changed_settings() {
    let setup = Setup::new(&[("log.cleaner.backoff.ms", "3600000")]);
    setup.cluster.put("t", 1, &[("cleanup.policy", "compact"), ("internal.segment.bytes", "100")]);
    let node = setup.start().await;
    // The first check finds nothing.
    tokio::time::sleep(Duration::from_secs(60)).await;
    for value in ["a", "b", "c", "d"] {
        node.produce(batch(&[value])).await;
    }
    tokio::time::sleep(Duration::from_secs(60)).await;
    assert!(!is_compacted(&node));
    let (quick, _) = BrokerConfig::from_file([("log.cleaner.backoff.ms", "100")]).expect("good settings");
    setup.cluster.views.send_modify(|view| {
        *view = Arc::new(ClusterView { broker_config: Arc::new(quick), ..ClusterView::clone(view) });
    });
    let begun = tokio::time::Instant::now();
    while !is_compacted(&node) {
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
    assert!(begun.elapsed() < Duration::from_secs(60));
}

#[tokio::test(start_paused = true)]
async fn kafka_2_21_compaction_keeps_the_latest_of_every_key_at_its_offset() {
    let (setup, node) = compacted().await;
    // The newest batches are cached in their original form. Only the files show the result of compaction.
    let node = restart(&setup, node, true).await;
    let partition = node.broker.partition_for_test("t", 0);
    let mut offsets = Vec::new();
    let (mut offset, until) = (0, partition.log().log_end_offset());
    while offset < until {
        let limits = log::ReadLimits { max_bytes: 1 << 20, at_least_one: true, until };
        for batch in
            log::Batch::iter(partition.log().read(offset, limits).expect("it can be read").into_bytes())
        {
            let batch = batch.expect("a whole batch");
            offsets.extend(
                batch
                    .records(&mut log::Scratch::default())
                    .expect("records")
                    .map(|record| record.expect("a record").offset),
            );
            offset = batch.header().next_offset();
        }
    }
    assert!(offsets.len() < 40, "{offsets:?}");
    assert_eq!(offsets[offsets.len() - 2..], [38, 39]);
    assert_eq!(latest(&node, "t"), 40);
}

#[tokio::test(start_paused = true)]
async fn a_topic_created_again_is_compacted_from_its_start() {
    let (setup, node) = compacted().await;
    node.broker.shutdown().await;
    drop(node);
    setup.cluster.recreate("t", 1);
    let node = setup.start().await;
    assert!(!is_compacted(&node), "the new log has not been cleaned");
    node.broker.shutdown().await;
}

#[tokio::test]
async fn a_topic_of_many_partitions_is_deleted_with_one_flush_and_one_directory_at_a_time() {
    let setup = Setup::new(&[]);
    setup.cluster.put("t", 100, &[("file.delete.delay.ms", "1")]);
    let node = setup.start().await;
    let before = node.counts.dir_syncs.load(Ordering::SeqCst);
    node.cluster.remove("t");
    node.settle().await;
    let flushes = node.counts.dir_syncs.load(Ordering::SeqCst) - before;
    assert!(flushes < 20, "{flushes} flushes for 100 partitions");
    while !node.dir_names("t-").is_empty() {
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
    assert_eq!(node.counts.removing_most.load(Ordering::SeqCst), 1);
}
