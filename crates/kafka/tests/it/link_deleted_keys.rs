//! The check for missed tombstones on a node that leads two affected partitions, of which one cannot commit records.
use crate::cluster::Cluster;
use crate::forwarding::{SMALL, alter, options};
use controller::admin::{ConfigChanges, ConfigResource};
use controller::link::LinkRequest;
use kafka_wire::ErrorCode;
use log::{DeletedKeys, ReadLimits, key_hash};
use std::time::Duration;
use testkit::kafka::{Node, keyed_batch};
use testkit::{until, wait_until};

/// A topic and a partition index.
type TopicPartition = (&'static str, i32);

/// Its copy commits records only while all three nodes are in the ISR.
const STALLED: TopicPartition = ("stalled", 0);
const OTHER_TOPIC: &str = "unaffected";
const COMPACTED: &[(&str, &str)] = &[("cleanup.policy", "compact"), ("delete.retention.ms", "1")];
/// Long enough for an idle fetch to end, and for a due check to reach its next wait.
const SETTLING_TIME: Duration = Duration::from_secs(2);

async fn command(standby: &Cluster, request: LinkRequest) {
    until(|| async {
        let Some(node) = standby.nodes.iter().find(|it| it.controller.is_active()) else { return false };
        alter(node, request.clone()).await.is_ok()
    })
    .await;
}

async fn produce(source: &Node, (topic, index): TopicPartition, key: &str, value: Option<&str>) {
    let response = source.client().await.produce(topic, index, keyed_batch(&[(Some(key), value)])).await;
    assert_eq!(response.error_code, ErrorCode::NONE);
}

async fn wait_for_commit(node: &Node, (topic, index): TopicPartition, end: i64) {
    wait_until(|| node.broker.partitions().get(topic, index).is_some_and(|it| it.high_watermark() == end))
        .await;
}

/// Whether the node's replica has the record at offset 0, whose key the source deletes.
fn has_deleted_key(node: &Node, (topic, index): TopicPartition) -> bool {
    let limits = ReadLimits { max_bytes: 1 << 20, at_least_one: true, until: 1 };
    let batches = node.broker.partition_for_test(topic, index).log().read_batches(0, limits).unwrap();
    batches.iter().any(|it| it.header().base_offset == 0 && it.header().record_count > 0)
}

/// Postpones the partition's comparison with a key removal that no replica can complete.
async fn block_check(node: &Node, (topic, index): TopicPartition) {
    until(|| async {
        let (view, keys) = (node.controller.view(), DeletedKeys::from([(1, i64::MAX)]));
        let (link, id) = (view.link.as_ref().unwrap(), view.topic(topic).unwrap().id);
        node.controller.add_key_removals(link, (id, index), &keys, 1).await.is_ok()
    })
    .await;
}

async fn unblock_check(node: &Node, (topic, _): TopicPartition) {
    until(|| async {
        let view = node.controller.view();
        let (link, id) = (view.link.as_ref().unwrap(), view.topic(topic).unwrap().id);
        let Ok(removals) = node.controller.synced_key_removals().await else { return false };
        let Some(removal) = removals.iter().find(|it| it.topic_id == id) else { return true };
        node.controller.delete_key_removal(link, removal).await.is_ok()
    })
    .await;
}

/// A source, a standby in which two partitions have missed a tombstone, the leader of both, and the partition that is not [`STALLED`].
/// Both checks are due and blocked, and both logs end at offset 4.
async fn missed_tombstones() -> (Node, Cluster, i32, TopicPartition) {
    let source = Node::with(SMALL).await;
    let settings = [COMPACTED, &[("min.insync.replicas", "3")]].concat();
    source.client().await.create_topic_with(STALLED.0, 1, &settings).await;
    source.client().await.create_topic_with(OTHER_TOPIC, 9, COMPACTED).await;
    source.coordinators.groups().find("").await.expect("a coordinator");
    source.coordinators.transactions().find("").await.expect("a coordinator");
    let standby = Cluster::with(&[SMALL, &[("default.replication.factor", "3")]].concat()).await;
    command(&standby, LinkRequest::Start(options(&source))).await;
    let has_leader = |node: &Node, topic: &str| {
        node.controller.view().topic(topic).is_some_and(|it| it.partitions.iter().all(|it| it.leader >= 0))
    };
    standby.all_see(|node| has_leader(node, STALLED.0) && has_leader(node, OTHER_TOPIC)).await;
    let view = standby.node(1).controller.view();
    let leader_id = view.partition(STALLED.0, 0).unwrap().leader;
    let index = (0..9).find(|index| view.partition(OTHER_TOPIC, *index).unwrap().leader == leader_id);
    let (leader, other) =
        (standby.node(leader_id), (OTHER_TOPIC, index.expect("each node leads a partition")));

    for partition in [STALLED, other] {
        produce(&source, partition, "deleted", Some("value")).await;
        produce(&source, partition, "kept", Some("value")).await;
        wait_for_commit(leader, partition, 2).await;
    }
    command(&standby, LinkRequest::Pause).await;
    wait_until(|| leader.broker.partitions().view().link.as_ref().is_some_and(|it| it.is_paused)).await;
    for partition in [STALLED, other] {
        block_check(leader, partition).await;
        produce(&source, partition, "deleted", None).await;
        produce(&source, partition, "last", Some("value")).await;
        // This removes the value and its tombstone, as compaction does.
        let keys = DeletedKeys::from([(key_hash(b"deleted"), 2)]);
        assert!(source.broker.partition_for_test(partition.0, partition.1).log().remove_keys(&keys).unwrap());
    }
    command(&standby, LinkRequest::Resume).await;
    for partition in [STALLED, other] {
        wait_for_commit(leader, partition, 4).await;
        assert!(has_deleted_key(leader, partition));
    }
    (source, standby, leader_id, other)
}

/// Stops a follower, after which [`STALLED`] cannot commit records.
async fn stop_follower(standby: &mut Cluster, leader_id: i32) {
    let position = standby.nodes.iter().position(|it| it.id != leader_id && !it.controller.is_active());
    standby.nodes.remove(position.unwrap()).stop().await;
    let leader = standby.node(leader_id);
    wait_until(|| leader.broker.partitions().view().partition(STALLED.0, 0).unwrap().isr.len() == 2).await;
}

/// Asserts that the key of `other` is removed while [`STALLED`] waits, and the key of [`STALLED`] only when it can commit again.
async fn assert_independent_checks(source: &Node, leader: &Node, other: TopicPartition) {
    tokio::time::sleep(SETTLING_TIME).await;
    unblock_check(leader, other).await;
    wait_until(|| !has_deleted_key(leader, other)).await;
    assert!(has_deleted_key(leader, STALLED));

    let resource = ConfigResource::Topic(STALLED.0.to_owned());
    let mut pairs = vec![("min.insync.replicas", Some("2"))];
    pairs.extend(COMPACTED.iter().map(|(key, value)| (*key, Some(*value))));
    source
        .controller
        .alter_configs(&resource, ConfigChanges::Replacement(&pairs), false, 30_000)
        .await
        .unwrap();
    wait_until(|| !has_deleted_key(leader, STALLED)).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_partition_that_stalls_before_its_comparison_does_not_delay_other_checks() {
    let (source, mut standby, leader_id, other) = missed_tombstones().await;
    stop_follower(&mut standby, leader_id).await;
    let leader = standby.node(leader_id);
    produce(&source, STALLED, "uncommitted", Some("value")).await;
    wait_until(|| leader.broker.partition_for_test(STALLED.0, 0).log().log_end_offset() == 5).await;
    unblock_check(leader, STALLED).await;
    assert_independent_checks(&source, leader, other).await;
    tokio::join!(standby.stop(), source.stop());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_partition_that_stalls_during_its_comparison_does_not_delay_other_checks() {
    let (source, mut standby, leader_id, other) = missed_tombstones().await;
    // The large record exhausts the throttle for minutes, so the comparison begins but cannot read.
    command(&standby, LinkRequest::Throttle { bytes_per_second: Some(1_000) }).await;
    tokio::time::sleep(SETTLING_TIME).await;
    produce(&source, STALLED, "large", Some("x".repeat(500_000).as_str())).await;
    wait_for_commit(standby.node(leader_id), STALLED, 5).await;
    stop_follower(&mut standby, leader_id).await;
    let leader = standby.node(leader_id);
    unblock_check(leader, STALLED).await;
    tokio::time::sleep(SETTLING_TIME).await;
    produce(&source, STALLED, "uncommitted", Some("value")).await;
    command(&standby, LinkRequest::Throttle { bytes_per_second: None }).await;
    assert_independent_checks(&source, leader, other).await;
    tokio::join!(standby.stop(), source.stop());
}
