//! Kafka ACLs for every API. Each API requires exactly the permissions in docs/operating/authorization.md. An unauthorized
//! request gets the expected error and has no effect.
use crate::requests::{self, GROUP, TOPIC, TRANSACTION};
use ensemble::Coordinator;
use kafka_wire::messages::create_acls::AclCreation;
use kafka_wire::messages::delete_acls::DeleteAclsFilter;
use kafka_wire::messages::fetch::{FetchPartition, FetchTopic};
use kafka_wire::messages::metadata::MetadataRequestTopic;
use kafka_wire::messages::{
    CreateAclsRequest, DeleteAclsRequest, DescribeAclsRequest, DescribeConfigsRequest,
    DescribeTopicPartitionsRequest, FetchRequest, HeartbeatRequest, ListGroupsRequest, MetadataRequest,
};
use kafka_wire::{ApiKey, Bytes, ErrorCode, Request, RequestHeader, Response, Str, Uuid};
use security::authorizer::AclOperation::{self, *};
use security::authorizer::ResourceType::{self, *};
use security::authorizer::{AclPermissionType, CLUSTER_NAME, PatternType};
use security::{Proof, Subject, SubjectRules, parse_super_users};
use testkit::TIMEOUT;
use testkit::kafka::{Node, batch, produce_request};

pub(crate) const AUTHORIZER: &[(&str, &str)] = &[
    ("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer"),
    ("super.users", "User:admin"),
];

const NO_TOPIC: ErrorCode = ErrorCode::TOPIC_AUTHORIZATION_FAILED;
const NO_GROUP: ErrorCode = ErrorCode::GROUP_AUTHORIZATION_FAILED;
const NO_CLUSTER: ErrorCode = ErrorCode::CLUSTER_AUTHORIZATION_FAILED;
const NO_TRANSACTION: ErrorCode = ErrorCode::TRANSACTIONAL_ID_AUTHORIZATION_FAILED;

type Permission = (AclOperation, ResourceType);

/// The permissions that each API requires, and the error for a client that has none. An API that can be authorized in several
/// ways has a row for each.
const NEEDS: &[(ApiKey, &[Permission], ErrorCode)] = &[
    (ApiKey::Produce, &[(Write, Topic)], NO_TOPIC),
    (ApiKey::Fetch, &[(Read, Topic)], NO_TOPIC),
    (ApiKey::ListOffsets, &[(Describe, Topic)], NO_TOPIC),
    (ApiKey::Metadata, &[(Describe, Topic)], NO_TOPIC),
    (ApiKey::ControlledShutdown, &[(ClusterAction, Cluster)], NO_CLUSTER),
    (ApiKey::OffsetCommit, &[(Read, Group), (Read, Topic)], NO_GROUP),
    (ApiKey::OffsetFetch, &[(Describe, Group), (Describe, Topic)], NO_GROUP),
    (ApiKey::FindCoordinator, &[(Describe, Group)], NO_GROUP),
    (ApiKey::JoinGroup, &[(Read, Group)], NO_GROUP),
    (ApiKey::Heartbeat, &[(Read, Group)], NO_GROUP),
    (ApiKey::LeaveGroup, &[(Read, Group)], NO_GROUP),
    (ApiKey::SyncGroup, &[(Read, Group)], NO_GROUP),
    (ApiKey::DescribeGroups, &[(Describe, Group)], NO_GROUP),
    (ApiKey::CreateTopics, &[(Create, Topic)], NO_TOPIC),
    (ApiKey::CreateTopics, &[(Create, Cluster)], NO_TOPIC),
    (ApiKey::DeleteTopics, &[(Delete, Topic)], NO_TOPIC),
    (ApiKey::DeleteTopics, &[(Delete, Cluster)], NO_TOPIC),
    (ApiKey::DeleteRecords, &[(Delete, Topic)], NO_TOPIC),
    (ApiKey::InitProducerId, &[(Write, Topic)], NO_CLUSTER),
    (ApiKey::InitProducerId, &[(IdempotentWrite, Cluster)], NO_CLUSTER),
    (ApiKey::OffsetForLeaderEpoch, &[(Describe, Topic)], NO_TOPIC),
    (ApiKey::OffsetForLeaderEpoch, &[(ClusterAction, Cluster)], NO_TOPIC),
    (ApiKey::AddPartitionsToTxn, &[(Write, TransactionalId), (Write, Topic)], NO_TRANSACTION),
    (ApiKey::AddPartitionsToTxn, &[(ClusterAction, Cluster)], NO_CLUSTER),
    (ApiKey::AddOffsetsToTxn, &[(Write, TransactionalId), (Read, Group)], NO_TRANSACTION),
    (ApiKey::EndTxn, &[(Write, TransactionalId)], NO_TRANSACTION),
    (ApiKey::WriteTxnMarkers, &[(Alter, Cluster)], NO_CLUSTER),
    (ApiKey::WriteTxnMarkers, &[(ClusterAction, Cluster)], NO_CLUSTER),
    (ApiKey::TxnOffsetCommit, &[(Write, TransactionalId), (Read, Group), (Read, Topic)], NO_TRANSACTION),
    (ApiKey::DescribeTransactions, &[(Describe, TransactionalId)], NO_TRANSACTION),
    (ApiKey::DescribeAcls, &[(Describe, Cluster)], NO_CLUSTER),
    (ApiKey::CreateAcls, &[(Alter, Cluster)], NO_CLUSTER),
    (ApiKey::DeleteAcls, &[(Alter, Cluster)], NO_CLUSTER),
    (ApiKey::DescribeConfigs, &[(DescribeConfigs, Topic)], NO_TOPIC),
    (ApiKey::AlterConfigs, &[(AlterConfigs, Topic)], NO_TOPIC),
    (ApiKey::AlterReplicaLogDirs, &[(Alter, Cluster)], NO_CLUSTER),
    (ApiKey::DescribeLogDirs, &[(Describe, Cluster)], NO_CLUSTER),
    (ApiKey::CreatePartitions, &[(Alter, Topic)], NO_TOPIC),
    (ApiKey::DeleteGroups, &[(Delete, Group)], NO_GROUP),
    (ApiKey::ElectLeaders, &[(Alter, Cluster)], NO_CLUSTER),
    (ApiKey::IncrementalAlterConfigs, &[(AlterConfigs, Topic)], NO_TOPIC),
    (ApiKey::AlterPartitionReassignments, &[(Alter, Cluster)], NO_CLUSTER),
    (ApiKey::ListPartitionReassignments, &[(Describe, Cluster)], NO_CLUSTER),
    (ApiKey::OffsetDelete, &[(Delete, Group), (Read, Topic)], NO_GROUP),
    (ApiKey::DescribeClientQuotas, &[(DescribeConfigs, Cluster)], NO_CLUSTER),
    (ApiKey::AlterClientQuotas, &[(AlterConfigs, Cluster)], NO_CLUSTER),
    (ApiKey::DescribeUserScramCredentials, &[(Describe, Cluster)], NO_CLUSTER),
    (ApiKey::AlterUserScramCredentials, &[(Alter, Cluster)], NO_CLUSTER),
    (ApiKey::UpdateFeatures, &[(Alter, Cluster)], NO_CLUSTER),
    (ApiKey::DescribeProducers, &[(Read, Topic)], NO_TOPIC),
    (ApiKey::DescribeQuorum, &[(Describe, Cluster)], NO_CLUSTER),
    (ApiKey::AddRaftVoter, &[(Alter, Cluster)], NO_CLUSTER),
    (ApiKey::RemoveRaftVoter, &[(Alter, Cluster)], NO_CLUSTER),
    (ApiKey::UnregisterBroker, &[(Alter, Cluster)], NO_CLUSTER),
    (ApiKey::ConsumerGroupHeartbeat, &[(Read, Group), (Describe, Topic)], NO_GROUP),
    (ApiKey::ConsumerGroupDescribe, &[(Describe, Group)], NO_GROUP),
    (ApiKey::StreamsGroupHeartbeat, &[(Read, Group), (Describe, Topic)], NO_GROUP),
    (ApiKey::StreamsGroupDescribe, &[(Describe, Group)], NO_GROUP),
    (ApiKey::ListConfigResources, &[(DescribeConfigs, Cluster)], NO_CLUSTER),
    (ApiKey::DescribeTopicPartitions, &[(Describe, Topic)], NO_TOPIC),
    (ApiKey::ShareGroupHeartbeat, &[(Read, Group), (Describe, Topic)], NO_GROUP),
    (ApiKey::ShareGroupDescribe, &[(Describe, Group)], NO_GROUP),
    (ApiKey::ShareFetch, &[(Read, Group), (Read, Topic)], NO_GROUP),
    // Without a session the request does not reach the topic checks, which share.rs covers.
    (ApiKey::ShareAcknowledge, &[(Read, Group)], NO_GROUP),
    (ApiKey::InitializeShareGroupState, &[(ClusterAction, Cluster)], NO_CLUSTER),
    (ApiKey::ReadShareGroupState, &[(ClusterAction, Cluster)], NO_CLUSTER),
    (ApiKey::WriteShareGroupState, &[(ClusterAction, Cluster)], NO_CLUSTER),
    (ApiKey::DeleteShareGroupState, &[(ClusterAction, Cluster)], NO_CLUSTER),
    (ApiKey::ReadShareGroupStateSummary, &[(ClusterAction, Cluster)], NO_CLUSTER),
    (ApiKey::DescribeShareGroupOffsets, &[(Describe, Group), (Describe, Topic)], NO_GROUP),
    (ApiKey::AlterShareGroupOffsets, &[(Read, Group), (Read, Topic)], NO_GROUP),
    (ApiKey::DeleteShareGroupOffsets, &[(Delete, Group), (Read, Topic)], NO_GROUP),
];

/// The versions that a row covers. AddPartitionsToTxn has separate versions for clients and for brokers.
fn versions(api: ApiKey, needs: &[Permission]) -> std::ops::RangeInclusive<i16> {
    match (api, needs) {
        (ApiKey::AddPartitionsToTxn, [(ClusterAction, _)]) => 4..=api.versions().max,
        (ApiKey::AddPartitionsToTxn, _) => 0..=3,
        _ => api.versions().min..=api.versions().max,
    }
}

/// APIs that require no permission. Listings omit what the client may not describe.
const OPEN: &[ApiKey] = &[
    ApiKey::ListGroups,
    ApiKey::ListTransactions,
    ApiKey::ApiVersions,
    ApiKey::DescribeCluster,
    ApiKey::GetTelemetrySubscriptions,
];

/// APIs that require authentication but no permission.
const OF_LOGINS: &[ApiKey] = &[
    ApiKey::SaslHandshake,
    ApiKey::SaslAuthenticate,
    ApiKey::CreateDelegationToken,
    ApiKey::RenewDelegationToken,
    ApiKey::ExpireDelegationToken,
    ApiKey::DescribeDelegationToken,
];

/// An authenticated client of a node.
pub(crate) struct TestUser {
    way: kafka::InProcessConnection,
    client_id: &'static str,
}

impl TestUser {
    pub(crate) fn new(node: &Node, name: &str) -> TestUser {
        let way = node.node.kafka().in_process();
        TestUser {
            client_id: "test",
            way: way.connect_as(subject(name), ([127, 0, 0, 1], 7).into(), "PLAINTEXT"),
        }
    }

    /// Sends a request; `None` if the node closes the connection.
    pub(crate) async fn call(&self, version: i16, request: Request) -> Option<Response> {
        let api = request.api();
        let header =
            RequestHeader { api, version, correlation_id: 1, client_id: Some(self.client_id.into()) };
        let frame = request.to_frame(&header).unwrap_or_else(|error| panic!("{api} {version}: {error}"));
        let reply = self.way.call(Bytes::from(frame.concat()).slice(4..)).await?.concat();
        let (_, response) = kafka_wire::decode_response(api, version, Bytes::from(reply).slice(4..))
            .unwrap_or_else(|error| panic!("{api} {version}: {error}"));
        Some(response)
    }

    /// Sends a request and returns the errors in its response.
    pub(crate) async fn errors(&self, version: i16, request: Request) -> Vec<ErrorCode> {
        let api = request.api();
        let response = self.call(version, request).await;
        requests::errors(version, response.unwrap_or_else(|| panic!("{api} {version} closes the connection")))
    }
}

fn subject(name: &str) -> Subject {
    let super_users = parse_super_users("User:admin").expect("it is good");
    let rules = SubjectRules { super_users, ..SubjectRules::default() };
    rules.subject(&Proof::Sasl { name: name.to_owned() }).expect("nothing to map")
}

pub(crate) fn allow(user: &str, (operation, resource_type): Permission, name: &str) -> AclCreation {
    AclCreation {
        resource_type: resource_type.code(),
        resource_name: Str::from(name),
        resource_pattern_type: PatternType::Literal.code(),
        principal: Str::from(format!("User:{user}")),
        host: "*".into(),
        operation: operation.code(),
        permission_type: AclPermissionType::Allow.code(),
    }
}

fn name_of(resource_type: ResourceType) -> &'static str {
    match resource_type {
        Topic => TOPIC,
        Group => GROUP,
        TransactionalId => TRANSACTION,
        _ => CLUSTER_NAME,
    }
}

pub(crate) async fn create(admin: &TestUser, creations: Vec<AclCreation>) {
    let errors = admin.errors(3, CreateAclsRequest { creations }.into()).await;
    assert!(errors.iter().all(|error| *error == ErrorCode::NONE), "{errors:?}");
}

fn is_refusal(error: &ErrorCode) -> bool {
    [NO_TOPIC, NO_GROUP, NO_CLUSTER, NO_TRANSACTION].contains(error)
}

/// Everything that the requests of the table could change.
async fn state(node: &Node, admin: &TestUser) -> String {
    let view = node.controller.view();
    let (topics, acls) = (&view.topics, &view.access.authorizer);
    let mut seen = format!("{topics:?} {acls:?} {:?} {:?}", view.broker_overrides, view.quotas);
    for api in [ApiKey::ListOffsets, ApiKey::OffsetFetch, ApiKey::DescribeGroups] {
        let version = api.versions().max;
        let response = admin.call(version, requests::of(api, version, node)).await;
        seen += &format!("{response:?}");
    }
    seen
}

/// Creates the topic of the table, also while one of its name is still being deleted.
async fn create_topic(node: &Node, admin: &TestUser) {
    while admin.errors(7, requests::of(ApiKey::CreateTopics, 7, node)).await != [ErrorCode::NONE] {
        tokio::time::sleep(std::time::Duration::from_millis(5)).await;
    }
}

/// A node with a topic with a record, and a group with an offset.
async fn prepared_node() -> (Node, TestUser) {
    let node = Node::with(AUTHORIZER).await;
    let admin = TestUser::new(&node, "admin");
    create_topic(&node, &admin).await;
    let produced = admin.errors(9, produce_request(TOPIC, 0, -1, batch(&["a", "b"])).into()).await;
    assert_eq!(produced, [ErrorCode::NONE]);
    loop {
        let committed = admin.errors(8, requests::of(ApiKey::OffsetCommit, 8, &node)).await;
        if committed == [ErrorCode::NONE] {
            return (node, admin);
        }
        let _found = admin.errors(4, requests::of(ApiKey::FindCoordinator, 4, &node)).await;
        tokio::time::sleep(std::time::Duration::from_millis(5)).await;
    }
}

#[test]
fn the_table_covers_every_api() {
    // A push also requires no permission, but needs the GetTelemetrySubscriptions response.
    let is_open = |api: &ApiKey| OPEN.contains(api) || *api == ApiKey::PushTelemetry;
    for api in kafka::served_apis().filter(|api| !is_open(api) && !OF_LOGINS.contains(api)) {
        assert!(NEEDS.iter().any(|(known, ..)| *known == api), "{api} is in no row");
    }
}

#[tokio::test]
async fn every_api_and_version_rejects_an_unauthorized_client_without_side_effects() {
    let (node, admin) = prepared_node().await;
    assert_rejects_unauthorized_clients(node, admin).await;
}

#[tokio::test]
async fn no_client_gains_a_permission_through_a_forwarding_link() {
    let (source, node) = crate::forwarding::forwarding(AUTHORIZER).await;
    let (admin, before) =
        (TestUser::new(&node, "admin"), state(&source, &TestUser::new(&source, "admin")).await);
    assert_rejects_unauthorized_clients(node, admin).await;
    assert_eq!(state(&source, &TestUser::new(&source, "admin")).await, before);
    source.stop().await;
}

async fn assert_rejects_unauthorized_clients(node: Node, admin: TestUser) {
    let describe = [Topic, Group, TransactionalId, Cluster];
    create(&admin, describe.map(|kind| allow("guest", (Describe, kind), name_of(kind))).to_vec()).await;
    let (unprivileged, internal_client) = (TestUser::new(&node, "nobody"), TestUser::new(&node, "guest"));
    let before = state(&node, &admin).await;
    for (api, needs, error) in NEEDS {
        for version in versions(*api, needs) {
            let refused = unprivileged.errors(version, requests::of(*api, version, &node)).await;
            assert!(
                !refused.is_empty() && refused.iter().all(|it| it == error),
                "{api} {version}: {refused:?}"
            );
            let seen = internal_client.errors(version, requests::of(*api, version, &node)).await;
            let ways = NEEDS.iter().filter(|(other, ..)| other == api);
            let is_enough =
                ways.map(|(_, needs, _)| needs).any(|needs| needs.iter().all(|it| it.0 == Describe));
            assert_eq!(!seen.iter().any(is_refusal), is_enough, "{api} {version}: {seen:?}");
        }
    }
    for api in OPEN {
        for version in api.versions().min..=api.versions().max {
            let errors = unprivileged.errors(version, requests::of(*api, version, &node)).await;
            assert!(errors.iter().all(|error| *error == ErrorCode::NONE), "{api} {version}: {errors:?}");
        }
    }
    assert_eq!(state(&node, &admin).await, before);
    drop((admin, unprivileged, internal_client));
    node.stop().await;
}

#[tokio::test]
async fn every_api_requires_exactly_its_listed_permissions() {
    let (node, admin) = prepared_node().await;
    let mut acls = Vec::new();
    for (row, (_, needs, _)) in NEEDS.iter().enumerate() {
        for (index, right) in needs.iter().enumerate() {
            acls.push(allow(&format!("{row}"), *right, name_of(right.1)));
            let others = (0..needs.len()).filter(|other| *other != index);
            acls.extend(
                others.map(|other| allow(&format!("{row}-without-{other}"), *right, name_of(right.1))),
            );
        }
    }
    create(&admin, acls).await;
    for (row, (api, needs, _)) in NEEDS.iter().enumerate() {
        let able = TestUser::new(&node, &row.to_string());
        for version in versions(*api, needs) {
            // An earlier request may have deleted the group.
            let known = admin.errors(8, requests::of(ApiKey::OffsetCommit, 8, &node)).await;
            assert_eq!(known, [ErrorCode::NONE]);
            for missing in 0..needs.len() {
                let unable = TestUser::new(&node, &format!("{row}-without-{missing}"));
                let errors = unable.errors(version, requests::of(*api, version, &node)).await;
                assert!(errors.iter().any(is_refusal), "{api} {version} without {missing}: {errors:?}");
            }
            let errors = able.errors(version, requests::of(*api, version, &node)).await;
            assert!(!errors.iter().any(is_refusal), "{api} {version} {needs:?}: {errors:?}");
            if *api == ApiKey::DeleteTopics {
                create_topic(&node, &admin).await;
            }
        }
    }
    drop(admin);
    node.stop().await;
}

#[tokio::test]
async fn missing_topics_are_indistinguishable_from_unauthorized_ones() {
    let (node, admin) = prepared_node().await;
    let unprivileged = TestUser::new(&node, "nobody");
    let both = [TOPIC, "missing"];
    for version in 0..=13 {
        let topics = both.map(|name| MetadataRequestTopic { name: Some(name.into()), topic_id: Uuid::nil() });
        let request = MetadataRequest { topics: Some(topics.to_vec()), ..Default::default() };
        let Some(Response::Metadata(seen)) = unprivileged.call(version, request.into()).await else {
            panic!()
        };
        let [mut there, missing] = <[_; 2]>::try_from(seen.topics).expect("two topics");
        assert_eq!(there.error_code, NO_TOPIC);
        there.name = missing.name.clone();
        assert_eq!(there, missing, "version {version}");
    }
    assert!(node.controller.view().topic("missing").is_none(), "the request does not auto-create it");
    let all = MetadataRequest { topics: None, ..Default::default() };
    let Some(Response::Metadata(seen)) = unprivileged.call(12, all.into()).await else {
        panic!("expected a response")
    };
    assert!(seen.topics.is_empty(), "{:?}", seen.topics);
    // A topic ID is not secret, but must not reveal the name.
    let topic_id = node.controller.view().topic(TOPIC).expect("it is there").id;
    let by_id = MetadataRequest {
        topics: Some(vec![MetadataRequestTopic { name: None, topic_id }]),
        ..Default::default()
    };
    let Some(Response::Metadata(seen)) = unprivileged.call(12, by_id.into()).await else {
        panic!("expected a response")
    };
    assert_eq!((seen.topics[0].error_code, &seen.topics[0].name), (NO_TOPIC, &None));

    let request = DescribeTopicPartitionsRequest::default();
    let Some(Response::DescribeTopicPartitions(seen)) = unprivileged.call(0, request.into()).await else {
        panic!()
    };
    assert!(seen.topics.is_empty(), "{:?}", seen.topics);
    for api in [ApiKey::ListOffsets, ApiKey::Fetch, ApiKey::Produce, ApiKey::DeleteRecords] {
        let responses =
            both.map(|name| unprivileged.errors(api.versions().max.min(9), requests::about(api, name)));
        let [there, missing] = responses;
        assert_eq!(there.await, missing.await, "{api}");
    }
    let configs = both.map(|name| requests::resource(2, name));
    let request = DescribeConfigsRequest { resources: configs.to_vec(), ..Default::default() };
    assert_eq!(unprivileged.errors(4, request.into()).await, [NO_TOPIC; 2]);
    let groups = ListGroupsRequest::default();
    let Some(Response::ListGroups(seen)) = unprivileged.call(5, groups.into()).await else {
        panic!("expected a response")
    };
    assert!(seen.groups.is_empty(), "{:?}", seen.groups);
    drop((admin, unprivileged));
    node.stop().await;
}

#[tokio::test]
async fn an_unauthorized_topic_does_not_affect_other_topics() {
    let (node, admin) = prepared_node().await;
    create(&admin, vec![allow("ann", (Write, Topic), TOPIC)]).await;
    let ann = TestUser::new(&node, "ann");
    let mut request = produce_request("closed", 0, -1, batch(&["x"]));
    request.topic_data.extend(produce_request(TOPIC, 0, -1, batch(&["c"])).topic_data);
    let Some(Response::Produce(produced)) = ann.call(9, request.into()).await else {
        panic!("expected a response")
    };
    let errors: Vec<_> = produced
        .responses
        .iter()
        .map(|topic| (topic.name.as_str(), topic.partition_responses[0].error_code))
        .collect();
    assert_eq!(errors, [(TOPIC, ErrorCode::NONE), ("closed", NO_TOPIC)]);
    let without_acks = produce_request("closed", 0, 0, batch(&["x"]));
    assert!(ann.call(9, without_acks.into()).await.is_none(), "the connection ends");
    drop((admin, ann));
    node.stop().await;
}

fn waiting_fetch(topic_id: Uuid) -> FetchRequest {
    let partition = FetchPartition { fetch_offset: 2, partition_max_bytes: 1 << 20, ..Default::default() };
    FetchRequest {
        max_wait_ms: 30_000,
        min_bytes: 1,
        max_bytes: 1 << 20,
        topics: vec![FetchTopic { topic_id, partitions: vec![partition], ..Default::default() }],
        ..Default::default()
    }
}

#[tokio::test]
async fn a_revoked_permission_applies_to_delayed_fetches_and_group_members() {
    let (node, admin) = prepared_node().await;
    let permissions = [(Read, Topic), (Read, Group)].map(|right| allow("ann", right, name_of(right.1)));
    create(&admin, permissions.to_vec()).await;
    let ann = TestUser::new(&node, "ann");
    let beat = || Request::from(HeartbeatRequest { group_id: GROUP.into(), ..Default::default() });
    assert!(!ann.errors(4, beat()).await.iter().any(is_refusal));

    let topic_id = node.controller.view().topic(TOPIC).expect("it is there").id;
    let fetching = ann.call(13, waiting_fetch(topic_id).into());
    let revoking = async {
        // Usually long enough for the fetch to be delayed. The result is the same if it is not.
        tokio::time::sleep(std::time::Duration::from_millis(50)).await;
        let mine = DeleteAclsFilter {
            resource_type_filter: 1,
            pattern_type_filter: 1,
            principal_filter: Some("User:ann".into()),
            operation: 1,
            permission_type: 1,
            ..Default::default()
        };
        let request = DeleteAclsRequest { filters: vec![mine] };
        let Some(Response::DeleteAcls(deleted)) = admin.call(3, request.into()).await else { panic!() };
        assert_eq!(deleted.filter_results[0].matching_acls.len(), 2);
        admin.errors(9, produce_request(TOPIC, 0, -1, batch(&["secret"])).into()).await
    };
    let both = async { tokio::join!(fetching, revoking) };
    let (fetched, produced) = tokio::time::timeout(TIMEOUT, both).await.expect("in time");
    assert_eq!(produced, [ErrorCode::NONE]);
    let Some(Response::Fetch(fetched)) = fetched else { panic!("expected a response") };
    let partition = &fetched.responses[0].partitions[0];
    assert_eq!(partition.error_code, NO_TOPIC);
    assert!(partition.records.as_ref().is_none_or(|records| records.is_empty()));
    assert_eq!(ann.errors(4, beat()).await, [NO_GROUP]);
    drop((admin, ann));
    node.stop().await;
}

#[tokio::test]
async fn replica_fetches_require_cluster_action() {
    let (node, admin) = prepared_node().await;
    let permissions = [("ann", (Read, Topic)), ("node", (ClusterAction, Cluster))];
    create(&admin, permissions.map(|(user, right)| allow(user, right, name_of(right.1))).to_vec()).await;
    let topic_id = node.controller.view().topic(TOPIC).expect("it is there").id;
    let fetch = || FetchRequest { replica_id: 7, max_wait_ms: 0, ..waiting_fetch(topic_id) };
    let ann = TestUser::new(&node, "ann");
    assert_eq!(ann.errors(13, fetch().into()).await, [NO_TOPIC]);
    let going_on = FetchRequest { session_id: 5, session_epoch: 1, topics: Vec::new(), ..fetch() };
    assert_eq!(ann.errors(13, going_on.into()).await, [ErrorCode::FETCH_SESSION_ID_NOT_FOUND]);
    let other = TestUser::new(&node, "node");
    assert!(!other.errors(13, fetch().into()).await.iter().any(is_refusal));
    drop((admin, ann, other));
    node.stop().await;
}

#[tokio::test]
async fn kafka_acls_are_kept_as_znodes_in_kafkas_layout() {
    let (node, admin) = prepared_node().await;
    let path = "/kafka-acl/Topic/orders";
    let data = async |path: &str| {
        let found = node.tree.get(path).await.expect("the tree is there");
        found.map(|(data, _)| String::from_utf8(data.unwrap_or_default().to_vec()).expect("text"))
    };
    let ann = allow("ann", (Read, Topic), "orders");
    let bob = AclCreation { resource_pattern_type: 4, ..allow("bob", (Write, Topic), "pay") };
    let bad = [
        AclCreation { resource_name: Str::default(), ..ann.clone() },
        AclCreation { principal: "ann".into(), ..ann.clone() },
        AclCreation { operation: 1, ..ann.clone() },
        AclCreation { resource_type: 4, ..ann.clone() },
        AclCreation { host: "gateway.example".into(), ..ann.clone() },
        AclCreation { principal: "Group:staff".into(), ..ann.clone() },
    ];
    let creations = bad.into_iter().chain([ann.clone(), bob, ann]).collect();
    let errors = admin.errors(3, CreateAclsRequest { creations }.into()).await;
    assert_eq!(errors[..6], [ErrorCode::INVALID_REQUEST; 6]);
    assert_eq!(errors[6..], [ErrorCode::NONE; 3]);
    let written = data(path).await;
    let expected = r#"{"acls":[{"principal":"User:ann","permissionType":"Allow","host":"*","operation":"Read"}],"version":1}"#;
    assert_eq!(written.as_deref(), Some(expected));
    assert!(data("/kafka-acl-extended/prefixed/Topic/pay").await.is_some());

    // ACLs written directly to the znodes also take effect.
    let by_hand = expected.replace("ann", "eve");
    let write = ensemble::Write::Set { path: path.to_owned(), data: Some(by_hand.into()), version: -1 };
    node.tree.multi(vec![write]).await.expect("it is written");
    let eve = TestUser::new(&node, "eve");
    while eve.errors(9, requests::about(ApiKey::ListOffsets, "orders")).await == [NO_TOPIC] {
        tokio::time::sleep(std::time::Duration::from_millis(5)).await;
    }
    let any = DescribeAclsRequest {
        resource_type_filter: 1,
        pattern_type_filter: 1,
        operation: 1,
        permission_type: 1,
        ..Default::default()
    };
    let Some(Response::DescribeAcls(seen)) = admin.call(3, any.into()).await else {
        panic!("expected a response")
    };
    let seen: Vec<_> = seen
        .resources
        .iter()
        .map(|it| (it.resource_name.as_str(), it.pattern_type, it.acls[0].principal.as_str()))
        .collect();
    assert_eq!(seen, [("orders", 3, "User:eve"), ("pay", 4, "User:bob")]);

    let filters = ["orders", "pay"].map(|name| DeleteAclsFilter {
        resource_type_filter: 2,
        resource_name_filter: Some(name.into()),
        pattern_type_filter: 1,
        operation: 1,
        permission_type: 1,
        ..Default::default()
    });
    let request = DeleteAclsRequest { filters: filters.to_vec() };
    assert_eq!(admin.errors(3, request.into()).await, [ErrorCode::NONE; 2]);
    assert_eq!((data(path).await, data("/kafka-acl-extended/prefixed/Topic/pay").await), (None, None));
    assert_eq!(eve.errors(9, requests::about(ApiKey::ListOffsets, "orders")).await, [NO_TOPIC]);
    drop((admin, eve));
    node.stop().await;
}

#[tokio::test]
async fn with_an_authorizer_only_nodes_write_kafkas_znodes() {
    let acl = |node: &Node, path: &str| {
        let found = node.node.ensemble().read(|view| {
            Some(view.tree().get(path)?.acl().entries().iter().map(|acl| acl.perms.to_string()).collect())
        });
        let perms: Vec<String> = found.unwrap_or_else(|| panic!("{path} is not there"));
        perms.concat()
    };
    let open =
        ["/brokers/topics/t", "/brokers/topics/t/partitions/0/state", "/config/users/ann", "/consumers"];
    let node = Node::start().await;
    node.client().await.create_topic("t", 1).await;
    let user = create_node("/config/users/ann", r#"{"version":1,"config":{}}"#);
    node.tree.multi(vec![user, create_node("/mine", "")]).await.expect("they are written");
    for path in open {
        assert_eq!(acl(&node, path), "cdrwa", "{path}");
    }
    let node = node.restart(AUTHORIZER).await;
    for (path, wanted) in open.into_iter().zip(["r", "r", "0", "cdrwa"]) {
        assert_eq!(acl(&node, path), wanted, "{path}");
    }
    assert_eq!(acl(&node, "/mine"), "cdrwa");
    // Any client may delete an empty top-level znode.
    for (path, wanted) in [("/kafka-acl/Topic", "r"), ("/kafka-acl-extended/prefixed/Group", "r")] {
        assert_eq!(acl(&node, path), wanted, "{path}");
    }
    assert_eq!(acl(&node, "/delegation_token/tokens"), "0");
    let admin = TestUser::new(&node, "admin");
    assert_eq!(admin.errors(7, requests::of(ApiKey::CreateTopics, 7, &node)).await, [ErrorCode::NONE]);
    assert_eq!(acl(&node, &format!("/brokers/topics/{TOPIC}")), "r");
    assert_eq!(acl(&node, "/controller"), "r");
    drop(admin);
    node.stop().await;
}

#[tokio::test]
async fn startup_keeps_administrator_entries_in_the_acls_of_kafkas_znodes() {
    let list = |allow_everyone: Option<&str>| {
        let entry = |perms: &str, scheme, id| tree::Acl::new(perms.parse().expect("letters"), scheme, id);
        let named = entry("cdrwa", "ip", "10.0.0.7");
        tree::AclList::from(
            std::iter::once(named)
                .chain(allow_everyone.map(|it| entry(it, "world", "anyone")))
                .collect::<Vec<_>>(),
        )
    };
    // The last entry would let any client grant itself every permission.
    let chosen = [
        ("/config/topics", Some("r"), Some("r")),
        ("/config/clients", None, None),
        ("/kafka-acl/Topic", Some("cr"), Some("r")),
    ];
    let node = Node::with(AUTHORIZER).await;
    let writes = chosen.map(|(path, allow_everyone, _)| ensemble::Write::SetAcl {
        path: path.to_owned(),
        acl: list(allow_everyone),
        version: -1,
    });
    node.tree.multi(writes.to_vec()).await.expect("they are written");
    let node = node.restart(AUTHORIZER).await;
    for (path, _, allow_everyone) in chosen {
        let acl = node.node.ensemble().read(|view| view.tree().get(path).map(|znode| znode.acl().clone()));
        assert_eq!(acl, Some(list(allow_everyone)), "{path}");
    }
    node.stop().await;
}

fn create_node(path: &str, data: &'static str) -> ensemble::Write {
    let data = Some(Bytes::from_static(data.as_bytes()));
    ensemble::Write::Create { path: path.to_owned(), data, mode: tree::CreateMode::Persistent, acl: None }
}

#[tokio::test]
async fn acls_protect_names_that_are_not_valid_znode_names() {
    let may_describe = async |node: &Node, group: &str| {
        let request =
            kafka_wire::messages::DescribeGroupsRequest { groups: vec![group.into()], ..Default::default() };
        TestUser::new(node, "ann").errors(5, request.into()).await != [NO_GROUP]
    };
    let node = testkit::node::Bound::new(AUTHORIZER).await.open().await.serve().await;
    let names = ["shop/billing", ".", "..", "\u{1f600}", "a\nb", "x%2Fy"];
    let mut creations = names.map(|name| allow("ann", (Describe, Group), name)).to_vec();
    creations.push(AclCreation {
        resource_pattern_type: PatternType::Prefixed.code(),
        ..allow("ann", (Describe, Group), "team/")
    });
    create(&TestUser::new(&node, "admin"), creations).await;
    let node = node.restart(AUTHORIZER).await;
    for name in names.into_iter().chain(["team/a"]) {
        assert!(may_describe(&node, name).await, "{name}");
    }
    for name in ["shop%2Fbilling", "x/y", "team"] {
        assert!(!may_describe(&node, name).await, "{name}");
    }
    let any = DeleteAclsFilter {
        resource_type_filter: 1,
        pattern_type_filter: 1,
        operation: 1,
        permission_type: 1,
        ..Default::default()
    };
    TestUser::new(&node, "admin").errors(3, DeleteAclsRequest { filters: vec![any] }.into()).await;
    assert!(!may_describe(&node, names[0]).await && !may_describe(&node, "team/a").await);
    node.stop().await;
}

#[tokio::test]
async fn deleting_a_missing_topic_with_describe_reports_that_it_is_missing() {
    let (node, admin) = prepared_node().await;
    create(&admin, [TOPIC, "missing"].map(|name| allow("ann", (Describe, Topic), name)).to_vec()).await;
    let topic_names = [TOPIC, "missing", "hidden"].map(Str::from).to_vec();
    let request = kafka_wire::messages::DeleteTopicsRequest { topic_names, ..Default::default() };
    let errors = TestUser::new(&node, "ann").errors(5, request.into()).await;
    assert_eq!(errors, [NO_TOPIC, ErrorCode::UNKNOWN_TOPIC_OR_PARTITION, NO_TOPIC]);
    drop(admin);
    node.stop().await;
}

#[tokio::test]
async fn cluster_action_covers_the_client_apis_that_brokers_send_each_other() {
    let (node, admin) = prepared_node().await;
    create(&admin, vec![allow("node", (ClusterAction, Cluster), CLUSTER_NAME)]).await;
    let fence = kafka_wire::messages::InitProducerIdRequest {
        transactional_id: Some(TRANSACTION.into()),
        ..Default::default()
    };
    for (version, request, is_covered) in [
        (9, requests::about(ApiKey::ListOffsets, TOPIC), true),
        (8, requests::of(ApiKey::OffsetFetch, 8, &node), true),
        (0, requests::about(ApiKey::DescribeTransactions, TOPIC), true),
        (4, fence.into(), true),
        (11, crate::fetching::fetch("__transaction_state", 0).into(), true),
        (11, crate::fetching::fetch(TOPIC, 0).into(), false),
    ] {
        for (user, client_id, is_allowed) in
            [("node", "broker-2", is_covered), ("node", "test", false), ("ann", "broker-2", false)]
        {
            let errors =
                TestUser { client_id, ..TestUser::new(&node, user) }.errors(version, request.clone()).await;
            assert_ne!(
                errors.iter().any(is_refusal),
                is_allowed,
                "{} of {user} as {client_id}",
                request.api()
            );
        }
    }
    for (user, count) in [("node", 1), ("ann", 0)] {
        let client = TestUser { client_id: "broker-2", ..TestUser::new(&node, user) };
        let response = client.call(0, ListGroupsRequest::default().into()).await;
        assert!(matches!(response, Some(Response::ListGroups(it)) if it.groups.len() == count), "{user}");
    }
    drop(admin);
    node.stop().await;
}

#[tokio::test]
async fn a_deny_for_a_subnet_applies_and_needs_the_current_level() {
    let deny = AclCreation {
        host: "127.0.0.0/8".into(),
        permission_type: AclPermissionType::Deny.code(),
        ..allow("ann", (Write, Topic), TOPIC)
    };
    let mut bound = testkit::node::Bound::new(AUTHORIZER).await;
    bound.settings.supported_level = controller::ClusterLevel::PREVIOUS;
    let node = bound.open().await.serve().await;
    let request = CreateAclsRequest { creations: vec![deny.clone()] };
    assert_eq!(
        TestUser::new(&node, "admin").errors(3, request.into()).await,
        [ErrorCode::UNSUPPORTED_VERSION]
    );
    node.stop().await;

    let (node, admin) = prepared_node().await;
    let ann = TestUser::new(&node, "ann");
    for (acl, expected) in [(allow("ann", (Write, Topic), TOPIC), ErrorCode::NONE), (deny, NO_TOPIC)] {
        create(&admin, vec![acl]).await;
        assert_eq!(ann.errors(9, produce_request(TOPIC, 0, -1, batch(&["a"])).into()).await, [expected]);
    }
    drop((ann, admin));
    node.stop().await;
}
