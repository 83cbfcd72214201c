//! What `zoolog status` and `zoolog node` request in tagged fields: the levels and the states of nodes.
use controller::ClusterLevel;
use kafka_wire::ErrorCode;
use kafka_wire::messages::alter_partition_reassignments::balancer_action;
use kafka_wire::messages::list_partition_reassignments::balancer_query;
use kafka_wire::messages::*;
use testkit::kafka::{Node, call};

#[tokio::test]
async fn the_only_broker_can_be_in_maintenance_but_is_not_safe_to_stop() {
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
    assert_eq!(call!(client, DescribeCluster 0, DescribeClusterRequest::default()).node_levels, []);
    let request = DescribeClusterRequest { include_levels: true, ..Default::default() };
    let response = call!(client, DescribeCluster 0, request);
    let nodes = response.node_levels.iter().map(|it| (it.node_id, it.supported_level, &*it.software_version));
    let own = (node.id, ClusterLevel::CURRENT.0, env!("CARGO_PKG_VERSION"));
    assert_eq!((response.cluster_level, nodes.collect()), (ClusterLevel::CURRENT.0, vec![own]));
    node.stop().await;
}
