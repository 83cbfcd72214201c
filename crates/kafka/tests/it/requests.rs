//! Builds a request of every API and version for one topic, group and transactional ID, and extracts the errors from the
//! response.
use crate::modern_groups::{application, consumer};
use crate::phases::describe;
use kafka_wire::messages::alter_partition_reassignments::{ReassignablePartition, ReassignableTopic};
use kafka_wire::messages::alter_replica_log_dirs::{AlterReplicaLogDir, AlterReplicaLogDirTopic};
use kafka_wire::messages::create_acls::AclCreation;
use kafka_wire::messages::create_partitions::CreatePartitionsTopic;
use kafka_wire::messages::create_topics::CreatableTopic;
use kafka_wire::messages::delete_acls::DeleteAclsFilter;
use kafka_wire::messages::delete_records::{DeleteRecordsPartition, DeleteRecordsTopic};
use kafka_wire::messages::delete_topics::DeleteTopicState;
use kafka_wire::messages::describe_configs::DescribeConfigsResource;
use kafka_wire::messages::describe_topic_partitions::TopicRequest;
use kafka_wire::messages::elect_leaders::TopicPartitions;
use kafka_wire::messages::fetch::{FetchPartition, FetchTopic};
use kafka_wire::messages::leave_group::MemberIdentity;
use kafka_wire::messages::list_offsets::{ListOffsetsPartition, ListOffsetsTopic};
use kafka_wire::messages::metadata::MetadataRequestTopic;
use kafka_wire::messages::offset_commit::{OffsetCommitRequestPartition, OffsetCommitRequestTopic};
use kafka_wire::messages::offset_delete::{OffsetDeleteRequestPartition, OffsetDeleteRequestTopic};
use kafka_wire::messages::offset_fetch::{
    OffsetFetchRequestGroup, OffsetFetchRequestTopic, OffsetFetchRequestTopics,
};
use kafka_wire::messages::offset_for_leader_epoch::{OffsetForLeaderPartition, OffsetForLeaderTopic};
use kafka_wire::messages::*;
use kafka_wire::{ApiKey, ErrorCode, Request, Response, Str, Uuid};
use testkit::kafka::{Node, batch, produce_request};

/// The resources that the requests refer to.
pub(crate) const TOPIC: &str = "orders";
pub(crate) const GROUP: &str = "billing";
pub(crate) const TRANSACTION: &str = "payments";

/// A node that does not exist.
const UNKNOWN_NODE: i32 = 77;
/// A cluster that does not exist, so that these requests do not change the voters.
const ANOTHER_CLUSTER: &str = "another";

/// A DescribeConfigs resource with this type code.
pub(crate) fn resource(resource_type: i8, name: &str) -> DescribeConfigsResource {
    DescribeConfigsResource { resource_type, resource_name: name.into(), ..Default::default() }
}

/// A request of a version of this API.
pub(crate) fn of(api: ApiKey, version: i16, node: &Node) -> Request {
    let known = node.controller.view().topic(TOPIC).map(|topic| topic.id);
    about_topic(api, version, TOPIC, known.unwrap_or_default())
}

/// A request for the given topic.
pub(crate) fn about(api: ApiKey, topic: &str) -> Request {
    about_topic(api, 0, topic, Uuid::nil())
}

fn about_topic(api: ApiKey, version: i16, topic: &str, topic_id: Uuid) -> Request {
    let name = Str::from(topic);
    match api {
        ApiKey::Produce => {
            let mut request = produce_request(topic, 0, -1, batch(&["x"]));
            request.topic_data[0].topic_id = topic_id;
            request.into()
        }
        ApiKey::Fetch => {
            let partitions = vec![FetchPartition { partition_max_bytes: 1 << 20, ..Default::default() }];
            let topics = vec![FetchTopic { topic: name, topic_id, partitions }];
            FetchRequest { max_bytes: 1 << 20, topics, ..Default::default() }.into()
        }
        ApiKey::ListOffsets => {
            let partitions = vec![ListOffsetsPartition { timestamp: -1, ..Default::default() }];
            let topics = vec![ListOffsetsTopic { name, partitions }];
            ListOffsetsRequest { replica_id: -1, topics, ..Default::default() }.into()
        }
        ApiKey::Metadata => {
            let topics = vec![MetadataRequestTopic { name: Some(name), topic_id: Uuid::nil() }];
            MetadataRequest { topics: Some(topics), ..Default::default() }.into()
        }
        ApiKey::ControlledShutdown => {
            ControlledShutdownRequest { broker_id: UNKNOWN_NODE, ..Default::default() }.into()
        }
        ApiKey::CreateTopics => {
            let topics =
                vec![CreatableTopic { name, num_partitions: 1, replication_factor: 1, ..Default::default() }];
            CreateTopicsRequest { topics, timeout_ms: 10_000, ..Default::default() }.into()
        }
        ApiKey::DeleteTopics if version < 6 => {
            DeleteTopicsRequest { topic_names: vec![name], timeout_ms: 10_000, ..Default::default() }.into()
        }
        ApiKey::DeleteTopics => {
            let topics = vec![DeleteTopicState { name: Some(name), topic_id: Uuid::nil() }];
            DeleteTopicsRequest { topics, timeout_ms: 10_000, ..Default::default() }.into()
        }
        ApiKey::DescribeProducers => {
            let topics = vec![describe_producers::TopicRequest { name, partition_indexes: vec![0] }];
            DescribeProducersRequest { topics }.into()
        }
        ApiKey::DeleteRecords => {
            let partitions = vec![DeleteRecordsPartition { partition_index: 0, offset: 1 }];
            let topics = vec![DeleteRecordsTopic { name, partitions }];
            DeleteRecordsRequest { topics, timeout_ms: 10_000 }.into()
        }
        ApiKey::OffsetForLeaderEpoch => {
            let topics = vec![OffsetForLeaderTopic {
                topic: name,
                partitions: vec![OffsetForLeaderPartition::default()],
            }];
            OffsetForLeaderEpochRequest { topics, ..Default::default() }.into()
        }
        ApiKey::CreatePartitions => {
            let topics = vec![CreatePartitionsTopic { name, count: 2, assignments: None }];
            CreatePartitionsRequest { topics, timeout_ms: 10_000, ..Default::default() }.into()
        }
        ApiKey::DescribeTopicPartitions => {
            let topics = vec![TopicRequest { name }];
            DescribeTopicPartitionsRequest { topics, ..Default::default() }.into()
        }
        ApiKey::DescribeConfigs => {
            DescribeConfigsRequest { resources: vec![resource(2, topic)], ..Default::default() }.into()
        }
        ApiKey::AlterConfigs => {
            let config =
                alter_configs::AlterableConfig { name: "retention.ms".into(), value: Some("5".into()) };
            let resource = alter_configs::AlterConfigsResource {
                resource_type: 2,
                resource_name: name,
                configs: vec![config],
            };
            AlterConfigsRequest { resources: vec![resource], validate_only: false }.into()
        }
        ApiKey::IncrementalAlterConfigs => {
            let config = incremental_alter_configs::AlterableConfig {
                name: "retention.ms".into(),
                config_operation: 0,
                value: Some("6".into()),
            };
            let resource = incremental_alter_configs::AlterConfigsResource {
                resource_type: 2,
                resource_name: name,
                configs: vec![config],
            };
            IncrementalAlterConfigsRequest { resources: vec![resource], validate_only: false }.into()
        }
        ApiKey::OffsetCommit => {
            let partitions = vec![OffsetCommitRequestPartition {
                committed_offset: i64::from(version),
                ..Default::default()
            }];
            let topics = vec![OffsetCommitRequestTopic { name, topic_id, partitions }];
            OffsetCommitRequest { group_id: GROUP.into(), topics, ..Default::default() }.into()
        }
        ApiKey::OffsetDelete => {
            let partitions = vec![OffsetDeleteRequestPartition::default()];
            let topics = vec![OffsetDeleteRequestTopic { name, partitions }];
            OffsetDeleteRequest { group_id: GROUP.into(), topics }.into()
        }
        ApiKey::OffsetFetch if version < 8 => {
            let topics = vec![OffsetFetchRequestTopic { name, partition_indexes: vec![0] }];
            OffsetFetchRequest { group_id: GROUP.into(), topics: Some(topics), ..Default::default() }.into()
        }
        ApiKey::OffsetFetch => {
            let topics = vec![OffsetFetchRequestTopics { name, topic_id, partition_indexes: vec![0] }];
            let group = OffsetFetchRequestGroup {
                group_id: GROUP.into(),
                topics: Some(topics),
                ..Default::default()
            };
            OffsetFetchRequest { groups: vec![group], ..Default::default() }.into()
        }
        ApiKey::ElectLeaders => {
            let wanted = vec![TopicPartitions { topic: name, partitions: vec![0] }];
            ElectLeadersRequest { topic_partitions: Some(wanted), ..Default::default() }.into()
        }
        ApiKey::AlterPartitionReassignments => {
            let topics = vec![ReassignableTopic { name, partitions: vec![ReassignablePartition::default()] }];
            AlterPartitionReassignmentsRequest { topics, ..Default::default() }.into()
        }
        // With these epochs no member joins.
        ApiKey::ConsumerGroupHeartbeat => {
            ConsumerGroupHeartbeatRequest { member_epoch: 1, ..consumer(GROUP, &[topic]) }.into()
        }
        ApiKey::StreamsGroupHeartbeat => {
            StreamsGroupHeartbeatRequest { member_epoch: 1, ..application(GROUP, topic, &[]) }.into()
        }
        ApiKey::AlterReplicaLogDirs => {
            let topics = vec![AlterReplicaLogDirTopic { name, partitions: vec![0] }];
            let dirs = vec![AlterReplicaLogDir { path: "/nowhere".into(), topics }];
            AlterReplicaLogDirsRequest { dirs }.into()
        }
        other => crate::share_requests::about(other, topic, topic_id)
            .unwrap_or_else(|| about_others(other, version)),
    }
}

fn about_others(api: ApiKey, version: i16) -> Request {
    let group_id = Str::from(GROUP);
    match api {
        ApiKey::FindCoordinator if version < 4 => {
            FindCoordinatorRequest { key: group_id, ..Default::default() }.into()
        }
        ApiKey::FindCoordinator => {
            FindCoordinatorRequest { coordinator_keys: vec![group_id], ..Default::default() }.into()
        }
        // Without a protocol no member joins.
        ApiKey::JoinGroup => {
            JoinGroupRequest { group_id, session_timeout_ms: 10_000, ..Default::default() }.into()
        }
        ApiKey::ConsumerGroupDescribe => {
            ConsumerGroupDescribeRequest { group_ids: vec![group_id], ..Default::default() }.into()
        }
        ApiKey::StreamsGroupDescribe => {
            StreamsGroupDescribeRequest { group_ids: vec![group_id], ..Default::default() }.into()
        }
        ApiKey::Heartbeat => HeartbeatRequest { group_id, ..Default::default() }.into(),
        ApiKey::LeaveGroup if version < 3 => {
            LeaveGroupRequest { group_id, member_id: "m".into(), ..Default::default() }.into()
        }
        ApiKey::LeaveGroup => {
            let members = vec![MemberIdentity { member_id: "m".into(), ..Default::default() }];
            LeaveGroupRequest { group_id, members, ..Default::default() }.into()
        }
        ApiKey::SyncGroup => SyncGroupRequest {
            group_id,
            protocol_type: Some("consumer".into()),
            protocol_name: Some("range".into()),
            ..Default::default()
        }
        .into(),
        ApiKey::DescribeGroups => {
            DescribeGroupsRequest { groups: vec![group_id], ..Default::default() }.into()
        }
        ApiKey::DeleteGroups => DeleteGroupsRequest { groups_names: vec![group_id] }.into(),
        ApiKey::ListGroups => ListGroupsRequest::default().into(),
        ApiKey::InitProducerId => InitProducerIdRequest::default().into(),
        ApiKey::AddPartitionsToTxn => {
            let topics = vec![add_partitions_to_txn::AddPartitionsToTxnTopic {
                name: TOPIC.into(),
                partitions: vec![0],
            }];
            let mut request = AddPartitionsToTxnRequest::default();
            match version {
                ..=3 => {
                    (request.v3_and_below_transactional_id, request.v3_and_below_topics) =
                        (TRANSACTION.into(), topics)
                }
                _ => request.transactions.push(add_partitions_to_txn::AddPartitionsToTxnTransaction {
                    transactional_id: TRANSACTION.into(),
                    topics,
                    ..Default::default()
                }),
            }
            request.into()
        }
        ApiKey::AddOffsetsToTxn => AddOffsetsToTxnRequest {
            transactional_id: TRANSACTION.into(),
            group_id: GROUP.into(),
            ..Default::default()
        }
        .into(),
        ApiKey::EndTxn => EndTxnRequest { transactional_id: TRANSACTION.into(), ..Default::default() }.into(),
        ApiKey::WriteTxnMarkers => {
            let topics = vec![write_txn_markers::WritableTxnMarkerTopic {
                name: TOPIC.into(),
                partition_indexes: vec![0],
            }];
            let marker = write_txn_markers::WritableTxnMarker { topics, ..Default::default() };
            WriteTxnMarkersRequest { markers: vec![marker], ..Default::default() }.into()
        }
        ApiKey::TxnOffsetCommit => TxnOffsetCommitRequest {
            transactional_id: TRANSACTION.into(),
            group_id: GROUP.into(),
            topics: vec![txn_offset_commit::TxnOffsetCommitRequestTopic {
                name: TOPIC.into(),
                partitions: vec![Default::default()],
            }],
            ..Default::default()
        }
        .into(),
        ApiKey::DescribeTransactions => {
            DescribeTransactionsRequest { transactional_ids: vec![TRANSACTION.into()] }.into()
        }
        ApiKey::ListTransactions => ListTransactionsRequest::default().into(),
        ApiKey::ApiVersions => {
            ApiVersionsRequest { client_software_name: "t".into(), client_software_version: "1".into() }
                .into()
        }
        ApiKey::DescribeCluster => DescribeClusterRequest::default().into(),
        ApiKey::DescribeAcls => DescribeAclsRequest {
            resource_type_filter: 1,
            operation: 1,
            permission_type: 1,
            ..Default::default()
        }
        .into(),
        ApiKey::CreateAcls => {
            let creation = AclCreation {
                resource_type: 2,
                resource_name: "another".into(),
                principal: "User:another".into(),
                host: "*".into(),
                operation: 3,
                permission_type: 3,
                ..Default::default()
            };
            CreateAclsRequest { creations: vec![creation] }.into()
        }
        ApiKey::DeleteAcls => {
            let filter = DeleteAclsFilter {
                resource_type_filter: 1,
                principal_filter: Some("User:another".into()),
                operation: 1,
                permission_type: 1,
                ..Default::default()
            };
            DeleteAclsRequest { filters: vec![filter] }.into()
        }
        ApiKey::DescribeClientQuotas => DescribeClientQuotasRequest::default().into(),
        ApiKey::AlterClientQuotas => {
            let entity = vec![alter_client_quotas::EntityData {
                entity_type: "user".into(),
                entity_name: Some("another".into()),
            }];
            let op =
                alter_client_quotas::OpData { key: "producer_byte_rate".into(), value: 1e6, remove: false };
            let entry = alter_client_quotas::AlterClientQuotasRequestEntryData { entity, ops: vec![op] };
            AlterClientQuotasRequest { entries: vec![entry], validate_only: false }.into()
        }
        ApiKey::DescribeUserScramCredentials => DescribeUserScramCredentialsRequest::default().into(),
        ApiKey::AlterUserScramCredentials => {
            let name = "another".into();
            let deletion = alter_user_scram_credentials::ScramCredentialDeletion { name, mechanism: 1 };
            AlterUserScramCredentialsRequest { deletions: vec![deletion], upsertions: Vec::new() }.into()
        }
        ApiKey::DescribeLogDirs => DescribeLogDirsRequest::default().into(),
        ApiKey::ListPartitionReassignments => ListPartitionReassignmentsRequest::default().into(),
        ApiKey::ListConfigResources => ListConfigResourcesRequest::default().into(),
        ApiKey::UnregisterBroker => {
            UnregisterBrokerRequest { broker_id: UNKNOWN_NODE, ..Default::default() }.into()
        }
        ApiKey::DescribeQuorum => describe().into(),
        ApiKey::UpdateFeatures => UpdateFeaturesRequest::default().into(),
        ApiKey::AddRaftVoter => AddRaftVoterRequest {
            cluster_id: Some(ANOTHER_CLUSTER.into()),
            voter_id: UNKNOWN_NODE,
            voter_directory_id: Uuid::from_u128(7),
            ..Default::default()
        }
        .into(),
        ApiKey::RemoveRaftVoter => RemoveRaftVoterRequest {
            cluster_id: Some(ANOTHER_CLUSTER.into()),
            voter_id: UNKNOWN_NODE,
            voter_directory_id: Uuid::from_u128(7),
        }
        .into(),
        other => panic!("there is no request of {other} here"),
    }
}

/// The errors of all items in a response, or its top-level error.
pub(crate) fn errors(version: i16, response: Response) -> Vec<ErrorCode> {
    // The errors of the items, or of those within them: `each!(list, inner)`.
    macro_rules! each {
        ($list:expr) => {
            $list.iter().map(|item| item.error_code).collect()
        };
        ($list:expr, $inner:ident) => {
            $list.iter().flat_map(|item| item.$inner.iter()).map(|item| item.error_code).collect()
        };
    }
    // The top-level error, or the errors of the inner items if there is none.
    let first = |whole: ErrorCode, inner: Vec<ErrorCode>| if whole.is_error() { vec![whole] } else { inner };
    match response {
        Response::Produce(it) => each!(it.responses, partition_responses),
        Response::Fetch(it) => first(it.error_code, each!(it.responses, partitions)),
        Response::ListOffsets(it) => each!(it.topics, partitions),
        Response::Metadata(it) => each!(it.topics),
        Response::ControlledShutdown(it) => vec![it.error_code],
        Response::OffsetCommit(it) => each!(it.topics, partitions),
        Response::OffsetFetch(it) if version < 8 => first(it.error_code, each!(it.topics, partitions)),
        Response::OffsetFetch(it) => {
            let group = &it.groups[0];
            first(group.error_code, each!(group.topics, partitions))
        }
        Response::FindCoordinator(it) if version < 4 => vec![it.error_code],
        Response::FindCoordinator(it) => each!(it.coordinators),
        Response::JoinGroup(it) => vec![it.error_code],
        Response::Heartbeat(it) => vec![it.error_code],
        Response::LeaveGroup(it) => vec![it.error_code],
        Response::SyncGroup(it) => vec![it.error_code],
        Response::ConsumerGroupHeartbeat(it) => vec![it.error_code],
        Response::ConsumerGroupDescribe(it) => each!(it.groups),
        Response::StreamsGroupHeartbeat(it) => vec![it.error_code],
        Response::StreamsGroupDescribe(it) => each!(it.groups),
        Response::DescribeGroups(it) => each!(it.groups),
        Response::ListGroups(it) => vec![it.error_code],
        Response::ApiVersions(it) => vec![it.error_code],
        Response::CreateTopics(it) => each!(it.topics),
        Response::DeleteTopics(it) => each!(it.responses),
        Response::DeleteRecords(it) => each!(it.topics, partitions),
        Response::DescribeProducers(it) => each!(it.topics, partitions),
        Response::UpdateFeatures(it) => vec![it.error_code],
        Response::InitProducerId(it) => vec![it.error_code],
        Response::AddPartitionsToTxn(it) => {
            let topics = it.results_by_transaction.iter().flat_map(|result| &result.topic_results);
            let partitions =
                topics.chain(&it.results_by_topic_v3_and_below).flat_map(|topic| &topic.results_by_partition);
            first(it.error_code, partitions.map(|partition| partition.partition_error_code).collect())
        }
        Response::AddOffsetsToTxn(it) => vec![it.error_code],
        Response::EndTxn(it) => vec![it.error_code],
        Response::WriteTxnMarkers(it) => each!(it.markers[0].topics, partitions),
        Response::TxnOffsetCommit(it) => each!(it.topics, partitions),
        Response::DescribeTransactions(it) => each!(it.transaction_states),
        Response::ListTransactions(it) => vec![it.error_code],
        Response::OffsetForLeaderEpoch(it) => each!(it.topics, partitions),
        Response::DescribeAcls(it) => vec![it.error_code],
        Response::CreateAcls(it) => each!(it.results),
        Response::DeleteAcls(it) => each!(it.filter_results),
        Response::DescribeConfigs(it) => each!(it.results),
        Response::AlterConfigs(it) => each!(it.responses),
        Response::IncrementalAlterConfigs(it) => each!(it.responses),
        Response::AlterReplicaLogDirs(it) => each!(it.results, partitions),
        // Early versions signal the error with an empty result.
        Response::DescribeLogDirs(it) if version < 3 && it.results.is_empty() => {
            vec![ErrorCode::CLUSTER_AUTHORIZATION_FAILED]
        }
        Response::DescribeLogDirs(it) => vec![it.error_code],
        Response::CreatePartitions(it) => each!(it.results),
        Response::DeleteGroups(it) => each!(it.results),
        Response::ElectLeaders(it) => {
            first(it.error_code, each!(it.replica_election_results, partition_result))
        }
        Response::AlterPartitionReassignments(it) => first(it.error_code, each!(it.responses, partitions)),
        Response::ListPartitionReassignments(it) => vec![it.error_code],
        Response::OffsetDelete(it) => first(it.error_code, each!(it.topics, partitions)),
        Response::DescribeClientQuotas(it) => vec![it.error_code],
        Response::AlterClientQuotas(it) => each!(it.entries),
        Response::DescribeUserScramCredentials(it) => vec![it.error_code],
        Response::AlterUserScramCredentials(it) => each!(it.results),
        Response::DescribeCluster(it) => vec![it.error_code],
        Response::DescribeQuorum(it) => vec![it.error_code],
        Response::AddRaftVoter(it) => vec![it.error_code],
        Response::RemoveRaftVoter(it) => vec![it.error_code],
        Response::UnregisterBroker(it) => vec![it.error_code],
        Response::ListConfigResources(it) => vec![it.error_code],
        Response::DescribeTopicPartitions(it) => each!(it.topics),
        other => crate::share_requests::errors(other),
    }
}
