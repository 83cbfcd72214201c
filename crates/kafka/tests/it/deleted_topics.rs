//! Requests for the offsets of a topic that was recreated, at coordinators that have not applied its deletion.
use crate::cluster::Cluster;
use crate::groups::commit;
use crate::share::GROUP;
use crate::share_requests::errors;
use crate::stalling_disk::{Stall, Stalls};
use crate::transactions::{Writer, find, offset, with_retries};
use controller::admin::NewTopic;
use kafka_wire::messages::alter_share_group_offsets::{
    AlterShareGroupOffsetsRequestPartition, AlterShareGroupOffsetsRequestTopic,
};
use kafka_wire::messages::{AlterShareGroupOffsetsRequest, OffsetFetchRequest};
use kafka_wire::{ErrorCode, Uuid};
use testkit::kafka::{Client, call};
use testkit::{TIMEOUT, wait_until};

const SETTINGS: &[(&str, &str)] = &[
    ("offsets.topic.num.partitions", "1"),
    ("transaction.state.log.num.partitions", "1"),
    ("share.coordinator.state.topic.num.partitions", "1"),
    // No broker is fenced for its stalled disk.
    ("broker.session.timeout.ms", "600000"),
];

/// A cluster with the topic `t`, and a client of the group's coordinator.
async fn prepared_cluster(stalls: &Stalls) -> (Cluster, Client) {
    let cluster = Cluster::in_worlds(SETTINGS, || stalls.world()).await;
    cluster.create("t", &[1]).await;
    let coordinator = find(&mut cluster.client(1).await, 0, GROUP).await;
    let client = cluster.client(coordinator).await;
    (cluster, client)
}

/// Recreates `t` while no broker applies metadata, because each is stalled in the creation of another topic's replica.
async fn recreate_without_applying(cluster: &Cluster, stalls: &Stalls) {
    let (controller, timeout_ms) = (&cluster.node(1).controller, TIMEOUT.as_millis() as u64);
    let topic = |name: &str, replicas: &[i32]| NewTopic {
        name: name.to_owned(),
        partitions: -1,
        replication_factor: -1,
        assignments: vec![(0, replicas.to_vec())],
        configs: Vec::new(),
    };
    let old_id = controller.view().topic("t").unwrap().id;
    stalls.stall(Stall::Opens, "stalled-0");
    controller.create_topic(&topic("stalled", &[1, 2, 3]), false, timeout_ms).await.unwrap();
    wait_until(|| stalls.stalled() == 3).await;
    controller.delete_topic("t", None, timeout_ms).await.unwrap();
    wait_until(|| !controller.view().deleting.contains("t")).await;
    let new_id = controller.create_topic(&topic("t", &[1]), false, timeout_ms).await.unwrap().id;
    // On a busy host a sync can time out, and the check then needs the deletion in the node's own tree.
    cluster.all_see(|node| node.controller.view().topic("t").is_some_and(|it| it.id == new_id)).await;
    for node in &cluster.nodes {
        assert_eq!(node.broker.partitions().view().topic("t").map(|it| it.id), Some(old_id));
    }
}

async fn commit_offset(coordinator: &mut Client, topic: &str) -> ErrorCode {
    let request = commit(GROUP, topic, Uuid::nil(), &[(0, 5)], "");
    call!(coordinator, OffsetCommit 8, request).topics[0].partitions[0].error_code
}

async fn reset_share_group(coordinator: &mut Client) -> ErrorCode {
    let partitions = vec![AlterShareGroupOffsetsRequestPartition { partition_index: 0, start_offset: 0 }];
    let topics = vec![AlterShareGroupOffsetsRequestTopic { topic_name: "t".into(), partitions }];
    let request = AlterShareGroupOffsetsRequest { group_id: GROUP.into(), topics };
    errors(coordinator.call(0, request.into()).await)[0]
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_transactional_commit_is_not_acknowledged_for_the_deleted_topic() {
    let stalls = Stalls::default();
    let (cluster, mut coordinator) = prepared_cluster(&stalls).await;
    let mut writers = Vec::new();
    for (name, is_v2) in [("first", false), ("second", true)] {
        let id = find(&mut coordinator, 1, name).await;
        let mut writer = Writer::new(cluster.client(id).await, name, is_v2, 600_000).await;
        assert_eq!(writer.stage_offset(&mut coordinator, 1).await, ErrorCode::NONE);
        writers.push(writer);
    }
    recreate_without_applying(&cluster, &stalls).await;
    for writer in &writers {
        assert_eq!(writer.try_stage_offset(&mut coordinator, 2).await, ErrorCode::UNKNOWN_TOPIC_OR_PARTITION);
    }
    base::marks::assert_reached("controller.request_for_deleted_topic");
    stalls.release();
    for writer in &mut writers {
        assert_eq!(writer.stage_offset(&mut coordinator, 2).await, ErrorCode::NONE);
    }
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_share_group_reset_is_not_acknowledged_for_the_deleted_topic() {
    let stalls = Stalls::default();
    let (cluster, mut coordinator) = prepared_cluster(&stalls).await;
    let (error, ()) = with_retries(async || (reset_share_group(&mut coordinator).await, ())).await;
    assert_eq!(error, ErrorCode::NONE);
    recreate_without_applying(&cluster, &stalls).await;
    assert_eq!(reset_share_group(&mut coordinator).await, ErrorCode::UNKNOWN_TOPIC_OR_PARTITION);
    base::marks::assert_reached("controller.request_for_deleted_topic");
    stalls.release();
    let (error, ()) = with_retries(async || (reset_share_group(&mut coordinator).await, ())).await;
    assert_eq!(error, ErrorCode::NONE);
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn offset_fetch_omits_only_the_offsets_of_the_deleted_topic() {
    let stalls = Stalls::default();
    let (cluster, mut coordinator) = prepared_cluster(&stalls).await;
    cluster.create("other", &[1]).await;
    for topic in ["t", "other"] {
        let (error, ()) = with_retries(async || (commit_offset(&mut coordinator, topic).await, ())).await;
        assert_eq!(error, ErrorCode::NONE);
    }
    assert_eq!(offset(&mut coordinator, false).await, (ErrorCode::NONE, 5));
    recreate_without_applying(&cluster, &stalls).await;
    assert_eq!(offset(&mut coordinator, false).await, (ErrorCode::NONE, -1));
    let request = OffsetFetchRequest { group_id: GROUP.into(), topics: None, ..Default::default() };
    let all = call!(coordinator, OffsetFetch 7, request).topics;
    let found: Vec<_> = all.iter().map(|it| (&*it.name, it.partitions[0].committed_offset)).collect();
    assert_eq!(found, [("other", 5)]);
    base::marks::assert_reached("controller.request_for_deleted_topic");
    assert_eq!(commit_offset(&mut coordinator, "t").await, ErrorCode::UNKNOWN_TOPIC_OR_PARTITION);
    assert_eq!(commit_offset(&mut coordinator, "other").await, ErrorCode::NONE);
    stalls.release();
    cluster.stop().await;
}
