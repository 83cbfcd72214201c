//! Three nodes with an authorizer: ACL and password changes made on one node take effect on all.
use crate::authorization::allow;
use crate::cluster::Cluster;
use crate::fetching::fetch;
use crate::logins::log_in;
use kafka_wire::messages::create_topics::{CreatableReplicaAssignment, CreatableTopic};
use kafka_wire::messages::delete_acls::DeleteAclsFilter;
use kafka_wire::messages::{
    CreateAclsRequest, CreateTopicsRequest, DeleteAclsRequest, FetchRequest, HeartbeatRequest,
    MetadataRequest,
};
use kafka_wire::{ApiKey, ErrorCode, Response};
use security::authorizer::AclBindingFilter;
use security::authorizer::AclOperation::{Read, Write};
use security::authorizer::ResourceType::{Group, Topic};
use security::sasl::Mechanism;
use testkit::kafka::{Client, Node, batch, call};
use testkit::wait_until;

const JAAS: &str = "org.apache.kafka.common.security.plain.PlainLoginModule required username=node password=node \
    user_node=node user_ann=ann user_root=root;";
/// The nodes' account does not need to be listed in `super.users`.
const SETTINGS: &[(&str, &str)] = &[
    ("listeners", "SASL_PLAINTEXT://127.0.0.1:0"),
    ("security.inter.broker.protocol", "SASL_PLAINTEXT"),
    ("sasl.enabled.mechanisms", "PLAIN"),
    ("sasl.mechanism.inter.broker.protocol", "PLAIN"),
    ("sasl.jaas.config", JAAS),
    ("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer"),
    ("super.users", "User:root"),
];
const NO_TOPIC: ErrorCode = ErrorCode::TOPIC_AUTHORIZATION_FAILED;

async fn known(node: &Node, name: &str) -> Client {
    let mut client = node.client().await;
    assert_eq!(log_in(&mut client, Mechanism::Plain, (name, name)).await.error_code, ErrorCode::NONE);
    client
}

/// The topic that a node leads.
fn topic(node: &Node) -> String {
    format!("of-{}", node.id)
}

async fn create_topics(cluster: &Cluster, root: &mut Client) {
    let topics = cluster.nodes.iter().map(|node| CreatableTopic {
        name: topic(node).into(),
        num_partitions: -1,
        replication_factor: -1,
        assignments: vec![CreatableReplicaAssignment {
            partition_index: 0,
            broker_ids: vec![node.id, node.id % 3 + 1],
        }],
        ..Default::default()
    });
    let request = CreateTopicsRequest { topics: topics.collect(), timeout_ms: 20_000, ..Default::default() };
    assert!(call!(root, CreateTopics 7, request).topics.iter().all(|topic| !topic.error_code.is_error()));
    let leads = |node: &Node| {
        node.broker.applied().borrow().partition(&topic(node), 0).is_some_and(|it| it.leader == node.id)
    };
    wait_until(|| cluster.nodes.iter().all(leads)).await;
}

/// Waits until every node's tree has `count` ACLs.
async fn all_have(cluster: &Cluster, count: usize) {
    let has = |node: &Node| {
        node.controller.view().access.authorizer.bindings(&AclBindingFilter::default()).count() == count
    };
    wait_until(|| cluster.nodes.iter().all(has)).await;
}

async fn heartbeat(client: &mut Client) -> ErrorCode {
    call!(client, Heartbeat 4, HeartbeatRequest { group_id: "g".into(), ..Default::default() }).error_code
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn revoked_permissions_apply_on_every_node_to_open_connections_and_delayed_fetches() {
    let cluster = Cluster::with(SETTINGS).await;
    let mut root = known(&cluster.nodes[0], "root").await;
    create_topics(&cluster, &mut root).await;
    let creations =
        [(Read, Topic), (Write, Topic), (Read, Group)].map(|right| allow("ann", right, "*")).to_vec();
    assert!(
        call!(root, CreateAcls 3, CreateAclsRequest { creations })
            .results
            .iter()
            .all(|it| !it.error_code.is_error())
    );
    all_have(&cluster, 3).await;
    let mut open = Vec::new();
    for node in &cluster.nodes {
        let (mut writer, mut reader) = (known(node, "ann").await, known(node, "ann").await);
        // It is acknowledged once another node has fetched it.
        assert_eq!(writer.produce(&topic(node), 0, batch(&["hers"])).await.error_code, ErrorCode::NONE);
        assert_ne!(heartbeat(&mut writer).await, ErrorCode::GROUP_AUTHORIZATION_FAILED);
        let allowed = call!(reader, Fetch 12, fetch(&topic(node), 0));
        assert!(
            allowed.responses[0].partitions[0].records.as_ref().is_some_and(|records| !records.is_empty())
        );
        let waiting = FetchRequest { max_wait_ms: 25_000, min_bytes: 1, ..fetch(&topic(node), 1) };
        reader.send(12, &waiting.into()).await;
        open.push((node, writer, reader));
    }

    let hers = DeleteAclsFilter {
        resource_type_filter: 1,
        pattern_type_filter: 1,
        principal_filter: Some("User:ann".into()),
        operation: 1,
        permission_type: 1,
        ..Default::default()
    };
    let mut elsewhere = known(&cluster.nodes[1], "root").await;
    let deleted = call!(elsewhere, DeleteAcls 3, DeleteAclsRequest { filters: vec![hers] });
    assert_eq!(deleted.filter_results[0].matching_acls.len(), 3);
    // The node that handled the change has already applied it.
    assert_eq!(heartbeat(&mut open[1].1).await, ErrorCode::GROUP_AUTHORIZATION_FAILED);
    all_have(&cluster, 0).await;

    for (node, mut writer, mut reader) in open {
        let secret = known(node, "root").await.produce(&topic(node), 0, batch(&["secret"])).await;
        assert_eq!((secret.error_code, secret.base_offset), (ErrorCode::NONE, 1));
        let (_, Response::Fetch(fetched)) = reader.receive(ApiKey::Fetch, 12).await else {
            panic!("a fetch")
        };
        let partition = &fetched.responses[0].partitions[0];
        assert_eq!(partition.error_code, NO_TOPIC, "node {}", node.id);
        assert!(partition.records.as_ref().is_none_or(|records| records.is_empty()));
        assert_eq!(writer.produce(&topic(node), 0, batch(&["more"])).await.error_code, NO_TOPIC);
        assert_eq!(heartbeat(&mut writer).await, ErrorCode::GROUP_AUTHORIZATION_FAILED);
        let all = call!(writer, Metadata 12, MetadataRequest { topics: None, ..Default::default() });
        assert!(all.topics.is_empty(), "{:?}", all.topics);
    }
    cluster.stop().await;
}
