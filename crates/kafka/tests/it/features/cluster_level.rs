//! What clients can do at cluster level 1, and again once the level has risen.
use crate::authorization::{AUTHORIZER, TestUser};
use crate::groups::coordinate;
use crate::modern_groups::{application, consumer};
use crate::requests::{about, errors};
use crate::transactions::Writer;
use controller::{ClusterLevel, layout};
use ensemble::{Coordinator, Write};
use kafka_wire::messages::alter_partition_reassignments::balancer_action;
use kafka_wire::messages::list_partition_reassignments::balancer_query;
use kafka_wire::messages::*;
use kafka_wire::{ApiKey, ErrorCode};
use testkit::TIMEOUT;
use testkit::kafka::{Client, Node, builder, call, produce_request};
use testkit::node::Bound;
use tree::CreateMode;

const OLD_BROKER: i32 = 7;
const SMALL: (&str, &str) = ("transaction.state.log.num.partitions", "1");

async fn at_level_1(settings: &[(&str, &str)]) -> Node {
    let mut bound = Bound::new(settings).await;
    bound.settings.supported_level = ClusterLevel::BASE;
    bound.open().await.serve().await
}

/// Registers a broker of the first release, and waits until the node follows the lower level.
async fn add_old_broker(node: &Node) {
    let data = r#"{"version":5,"host":null,"port":-1,"jmx_port":-1,"timestamp":"0","endpoints":[]}"#;
    let (path, mode) = (layout::broker_path(OLD_BROKER), CreateMode::Ephemeral);
    let register = Write::Create { path, data: Some(data.into()), mode, acl: None };
    let (epoch, _) = node.tree.multi(vec![register]).await.unwrap();
    node.controller.report_probed_level(OLD_BROKER, epoch.0, ClusterLevel::BASE);
    let mut views = node.broker.applied();
    let lowered = views.wait_for(|view| view.level == ClusterLevel::BASE);
    tokio::time::timeout(TIMEOUT, lowered).await.unwrap().unwrap();
}

/// The error codes of FindCoordinator and InitProducerId for a transactional id.
async fn begin_transactions(client: &mut Client) -> [ErrorCode; 2] {
    let find = FindCoordinatorRequest { key: "x".into(), key_type: 1, ..Default::default() };
    let init = InitProducerIdRequest {
        transactional_id: Some("x".into()),
        transaction_timeout_ms: 60_000,
        ..Default::default()
    };
    [call!(client, FindCoordinator 3, find).error_code, call!(client, InitProducerId 4, init).error_code]
}

#[tokio::test]
async fn transactions_and_new_groups_get_retriable_errors_until_the_level_rises() {
    let node = at_level_1(&[SMALL]).await;
    let mut client = node.client().await;
    client.create_topic("t", 1).await;
    coordinate(&mut client, "g").await;
    let wait = ErrorCode::COORDINATOR_NOT_AVAILABLE;
    assert_eq!(begin_transactions(&mut client).await, [wait; 2]);
    assert!(node.controller.view().topic("__transaction_state").is_none());
    assert_eq!(call!(client, InitProducerId 4, InitProducerIdRequest::default()).error_code, ErrorCode::NONE);
    let refused = call!(client, ConsumerGroupHeartbeat 1, consumer("g", &["t"]));
    assert_eq!(refused.error_code, wait);
    assert!(refused.error_message.unwrap().contains("need cluster level 2"));
    assert_eq!(call!(client, StreamsGroupHeartbeat 0, application("g", "t", &[])).error_code, wait);
    let share = ShareGroupHeartbeatRequest { group_id: "g".into(), ..Default::default() };
    assert_eq!(call!(client, ShareGroupHeartbeat 1, share).error_code, wait);
    // Admin clients fall back to DescribeGroups after this code; after a retriable one they would wait.
    let describe = ConsumerGroupDescribeRequest { group_ids: vec!["g".into()], ..Default::default() };
    let described = call!(client, ConsumerGroupDescribe 1, describe);
    assert_eq!(described.groups[0].error_code, ErrorCode::UNSUPPORTED_VERSION);
    let software =
        ApiVersionsRequest { client_software_name: "a".into(), client_software_version: "1".into() };
    assert_eq!(call!(client, ApiVersions 3, software).finalized_features, []);
    assert_eq!(node.node.ensemble().cluster_level(), ClusterLevel::BASE);
    drop(client);

    let node = node.restart(&[SMALL]).await;
    let mut views = node.broker.applied();
    let raised = views.wait_for(|view| view.level == ClusterLevel::LATEST);
    tokio::time::timeout(TIMEOUT, raised).await.unwrap().unwrap();
    Writer::new(node.client().await, "x", true, 60_000).await;
    let mut client = node.client().await;
    coordinate(&mut client, "g").await;
    assert_eq!(call!(client, ConsumerGroupHeartbeat 1, consumer("g", &["t"])).error_code, ErrorCode::NONE);
    node.stop().await;
}

#[tokio::test]
async fn an_old_broker_that_joins_stops_transactions_but_no_existing_group() {
    let node = Node::with(&[SMALL, ("transaction.partition.verification.enable", "false")]).await;
    let mut client = node.client().await;
    client.create_topic("t", 1).await;
    Writer::new(node.client().await, "x", false, 60_000).await;
    coordinate(&mut client, "g").await;
    coordinate(&mut client, "new").await;
    let joined = call!(client, ConsumerGroupHeartbeat 1, consumer("g", &["t"]));
    add_old_broker(&node).await;
    assert_eq!(begin_transactions(&mut client).await, [ErrorCode::COORDINATOR_NOT_AVAILABLE; 2]);
    let batch = builder(&[(None, Some("v"))]).producer(0, 0, 0).transactional().build().unwrap().to_bytes();
    let produce = ProduceRequest { transactional_id: Some("x".into()), ..produce_request("t", 0, -1, batch) };
    assert_eq!(errors(9, client.call(9, produce.into()).await), [ErrorCode::NOT_ENOUGH_REPLICAS]);
    let next = ConsumerGroupHeartbeatRequest { member_epoch: joined.member_epoch, ..consumer("g", &["t"]) };
    assert_eq!(call!(client, ConsumerGroupHeartbeat 1, next).error_code, ErrorCode::NONE);
    let refused = call!(client, ConsumerGroupHeartbeat 1, consumer("new", &["t"]));
    assert_eq!(refused.error_code, ErrorCode::COORDINATOR_NOT_AVAILABLE);
    node.stop().await;
}

#[tokio::test]
async fn metadata_that_level_1_ignores_is_not_written() {
    let node = at_level_1(AUTHORIZER).await;
    let admin = TestUser::new(&node, "admin");
    for (api, version) in [
        (ApiKey::CreateAcls, 3),
        (ApiKey::AlterClientQuotas, 1),
        (ApiKey::AlterUserScramCredentials, 0),
        (ApiKey::UpdateFeatures, 2),
    ] {
        assert_eq!(admin.errors(version, about(api, "t")).await, [ErrorCode::UNSUPPORTED_VERSION], "{api}");
    }
    node.stop().await;
}

#[tokio::test]
async fn an_old_broker_suspends_node_states_but_not_the_stop_check() {
    let node = Node::start().await;
    let mut client = node.client().await;
    let alter = |balancer_action| AlterPartitionReassignmentsRequest {
        balancer_action,
        node_id: node.id,
        ..Default::default()
    };
    // The only broker cannot be drained.
    for invalid in [balancer_action::DRAIN, i8::MAX] {
        assert_eq!(
            call!(client, AlterPartitionReassignments 0, alter(invalid)).error_code,
            ErrorCode::INVALID_REQUEST
        );
    }
    assert!(call!(client, AlterPartitionReassignments 0, alter(balancer_action::MAINTAIN)).is_action_applied);
    client.create_topic("t", 1).await;
    assert!(node.controller.view().avoids_leadership(node.id));
    add_old_broker(&node).await;
    assert!(!node.controller.view().avoids_leadership(node.id));
    let rejected = call!(client, AlterPartitionReassignments 0, alter(balancer_action::DRAIN));
    assert_eq!(rejected.error_code, ErrorCode::UNSUPPORTED_VERSION);
    let check = ListPartitionReassignmentsRequest {
        balancer_query: balancer_query::SAFE_TO_STOP,
        node_id: node.id,
        ..Default::default()
    };
    let report = call!(client, ListPartitionReassignments 0, check).report_json;
    assert!(String::from_utf8_lossy(&report).contains("0 of 1 voters"), "{report:?}");
    node.stop().await;
}

#[tokio::test]
async fn describe_cluster_reports_the_levels_on_request() {
    let node = Node::start().await;
    let mut client = node.client().await;
    add_old_broker(&node).await;
    assert_eq!(call!(client, DescribeCluster 0, DescribeClusterRequest::default()).node_levels, []);
    let request = DescribeClusterRequest { include_levels: true, ..Default::default() };
    let response = call!(client, DescribeCluster 0, request);
    let nodes = response.node_levels.iter().map(|it| (it.node_id, it.supported_level, &*it.software_version));
    let own = (node.id, ClusterLevel::LATEST.0, env!("CARGO_PKG_VERSION"));
    assert_eq!((response.cluster_level, nodes.collect()), (1, vec![own, (OLD_BROKER, 1, "0.1.0")]));
    node.stop().await;
}
