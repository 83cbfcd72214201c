//! The list of served APIs, and the dispatch of requests to handlers. There is one module per API, and it only translates between
//! wire and domain types.
//!
//! Invariants: an API that is not listed in [`served!`] is neither advertised nor served. An unknown API or version closes the
//! connection, except for ApiVersions, whose response lists the supported versions (docs/compatibility/kafka.md, 2.3 and 2.1).
//! Every API checks the permission that it requires: cluster permissions are checked before the handler runs, and all others by
//! the handler, for each resource in the request.
mod acls;
mod add_offsets_to_txn;
mod add_partitions_to_txn;
mod alter_client_quotas;
mod alter_configs;
mod alter_partition_reassignments;
mod alter_replica_log_dirs;
mod alter_share_group_offsets;
mod alter_user_scram_credentials;
mod api_versions;
mod balancer;
mod broker_loggers;
mod bucket;
mod config_resources;
mod consumer_group_heartbeat;
mod controlled_shutdown;
mod create_acls;
mod create_delegation_token;
mod create_partitions;
mod create_topics;
mod delete_acls;
mod delete_groups;
mod delete_records;
mod delete_share_group_offsets;
mod delete_topics;
mod describe_acls;
mod describe_client_quotas;
mod describe_cluster;
mod describe_configs;
mod describe_delegation_token;
mod describe_groups;
mod describe_log_dirs;
mod describe_producers;
mod describe_share_group_offsets;
mod describe_topic_partitions;
mod describe_transactions;
mod describe_user_scram_credentials;
mod elect_leaders;
mod end_txn;
mod expire_delegation_token;
mod fetch;
mod find_coordinator;
mod get_telemetry_subscriptions;
mod group_describe;
mod heartbeat;
mod incremental_alter_configs;
mod init_producer_id;
mod join_group;
mod leave_group;
mod link;
pub(crate) mod linked;
mod linked_tree;
mod list_config_resources;
mod list_groups;
mod list_offsets;
mod list_partition_reassignments;
mod list_transactions;
mod losses;
mod metadata;
mod nodes;
mod offset_commit;
mod offset_delete;
mod offset_fetch;
mod offset_for_leader_epoch;
mod operations;
pub(crate) mod produce;
mod push_telemetry;
mod renew_delegation_token;
mod sasl_authenticate;
mod sasl_handshake;
mod share;
mod share_acknowledge;
mod share_fetch;
mod share_group_heartbeat;
mod share_group_state;
mod streams_group_heartbeat;
mod sync_group;
pub(crate) mod topics;
mod txn_offset_commit;
mod unregister_broker;
mod update_features;
mod write_txn_markers;

pub use api_versions::advertised as served_apis;
pub(crate) use api_versions::respond as versions;

use crate::access::Permissions;
use crate::errors::Failure;
use crate::exchange::{HandlerFuture, Peer};
use crate::frontend::Frontend;
use crate::link::{Destination, Route};
use crate::quorum;
use crate::quotas::{Client, Mutations};
use bytes::Bytes;
use controller::ClusterView;
use group_describe::{consumer_group_describe, share_group_describe, streams_group_describe};
use kafka_wire::messages::ApiVersionsRequest;
use kafka_wire::{
    ApiKey, DecodeError, EncodeError, ErrorCode, Message, Request, RequestHeader, Response, Str, Uuid,
};
use security::authorizer::AclOperation;
use std::collections::HashSet;
use std::hash::Hash;
use std::sync::Arc;

/// The context of a request, passed to its handler.
pub(crate) struct Call<'a> {
    pub(crate) frontend: &'a Frontend,
    pub(crate) peer: &'a Peer,
    pub(crate) version: i16,
    api: ApiKey,
    client_id: Option<Str>,
    route: Route<'a>,
}

impl<'a> Call<'a> {
    /// Creates the context for a request with this header.
    pub(crate) fn new(frontend: &'a Frontend, peer: &'a Peer, header: &RequestHeader) -> Call<'a> {
        Call {
            frontend,
            peer,
            version: header.version,
            api: header.api,
            client_id: header.client_id.clone(),
            route: Route::default(),
        }
    }

    /// Executes the request once it is authorized, here or at the source of a cluster link.
    fn destination(&self) -> Destination<'a> {
        self.route.destination(&self.frontend.node, self.version)
    }

    /// The client ID, or an empty string.
    fn client_id(&self) -> &str {
        self.client_id.as_deref().unwrap_or_default()
    }

    /// The client's identity for quotas.
    fn client(&self) -> Client<'_> {
        Client { user: self.peer.subject.principal().name(), id: self.client_id() }
    }

    /// Tracks the request's controller mutation quota. From version `strict_since` on, clients understand
    /// THROTTLING_QUOTA_EXCEEDED.
    fn mutations(&self, strict_since: i16) -> Mutations<'_> {
        self.frontend.quotas.mutations(self.client(), self.version >= strict_since)
    }

    /// The cluster view that this node's partitions follow.
    fn view(&self) -> Arc<ClusterView> {
        self.frontend.view()
    }

    /// The partition of `__znodes` as clients see it.
    fn znodes_partition(&self, view: &ClusterView) -> Option<controller::view::PartitionView> {
        view.listed_znodes_partition(&self.frontend.ensemble.voter_ids())
    }

    /// The client's current permissions.
    fn permissions(&self) -> Permissions<'a> {
        self.frontend.permissions(self.peer, self.api).with_client_id(&self.client_id)
    }

    /// Removes and returns the topics on which `operation` is denied. `named` returns a topic's name and ID, of which a request
    /// sets one. Unknown IDs are kept, because they reveal nothing.
    fn take_refused_topics<T>(
        &self,
        operation: AclOperation,
        topics: &mut Vec<T>,
        named: impl Fn(&T) -> (&str, Uuid),
    ) -> Vec<T> {
        let permissions = self.permissions();
        if !permissions.are_limited() {
            return Vec::new();
        }
        let view = self.view();
        permissions.take_refused(topics, |permissions, topic| match named(topic) {
            (name, id) if id.is_nil() => name.is_empty() || permissions.on_topic(operation, name),
            (_, id) => view.topic_by_id(id).is_none_or(|topic| permissions.on_topic(operation, &topic.name)),
        })
    }
}

#[expect(clippy::large_enum_variant, reason = "a box would cost every response an allocation")]
pub(crate) enum HandlerResult {
    /// Send this response.
    Response(Response),
    /// Send no response (acks=0), and mute the connection for this many milliseconds.
    NoResponse(i32),
    /// Close the connection, because there is no other way to report the error.
    Close(&'static str),
}

/// A request that is ready for its handler.
pub(crate) struct Inbound {
    pub(crate) header: RequestHeader,
    pub(crate) request: Request,
}

/// Why a frame is not a request that can be served.
#[derive(Debug, thiserror::Error)]
pub(crate) enum BadRequest {
    #[error("the request cannot be read: {0}")]
    Unreadable(#[from] DecodeError),
    #[error("the API {0} is not served")]
    NotServed(ApiKey),
    #[error("the API {api} has no version {version}")]
    Version { api: ApiKey, version: i16 },
    #[error("a {api} request has {count} entries; the limit is {BATCH_MAX}")]
    Batch { api: ApiKey, count: usize },
    #[error("cannot encode the UNSUPPORTED_VERSION response: {0}")]
    Unwritable(#[from] EncodeError),
}

/// The maximum number of groups, resources or keys in one request. Each takes a byte or two in the request but far more in the
/// response. Duplicates get a single result.
const BATCH_MAX: usize = 100_000;

/// The decoded arrays of a larger request may take at most half of the memory budget.
const LARGE_FRAME_BYTES: usize = 64 << 10;

/// The number of items in a request whose response can be much larger than the request.
fn batch(request: &Request) -> usize {
    match request {
        Request::FindCoordinator(request) => request.coordinator_keys.len(),
        Request::DescribeGroups(request) => request.groups.len(),
        Request::DescribeTransactions(request) => request.transactional_ids.len(),
        Request::OffsetFetch(request) => request.groups.len(),
        Request::ConsumerGroupDescribe(request) => request.group_ids.len(),
        Request::StreamsGroupDescribe(request) => request.group_ids.len(),
        Request::DescribeProducers(request) => {
            request.topics.iter().map(|topic| topic.partition_indexes.len()).sum()
        }
        Request::ShareGroupDescribe(request) => request.group_ids.len(),
        Request::DescribeShareGroupOffsets(request) => request.groups.len(),
        Request::DescribeConfigs(request) => request.resources.len(),
        Request::AlterClientQuotas(request) => request.entries.len(),
        Request::CreateAcls(request) => request.creations.len(),
        Request::DeleteAcls(request) => request.filters.len(),
        Request::DescribeUserScramCredentials(request) => request.users.as_ref().map_or(0, Vec::len),
        _ => 0,
    }
}

/// Decodes a request. For an ApiVersions request of an unknown version, the inner `Err` holds the response frame.
pub(crate) fn decode(frame: Bytes) -> Result<Result<Inbound, Vec<Bytes>>, BadRequest> {
    let is_large = frame.len() > LARGE_FRAME_BYTES;
    let (header, mut decoder) = kafka_wire::read_request(frame)?;
    if is_large {
        decoder.limit_memory(base::MemoryBudget::bytes_of_process() / 2);
    }
    let RequestHeader { api, version, .. } = header;
    if api == ApiKey::ApiVersions && !ApiVersionsRequest::VERSIONS.contains(version) {
        let response = Response::from(api_versions::unsupported());
        return Ok(Err(response.to_frame(0, header.correlation_id)?));
    }
    if !SERVED.contains(&api) && !quorum::APIS.contains(&api) {
        return Err(BadRequest::NotServed(api));
    }
    if !api.versions().contains(version) {
        return Err(BadRequest::Version { api, version });
    }
    // Trailing bytes are ignored, as in Kafka.
    let request = Request::decode(api, version, &mut decoder)?;
    let count = batch(&request);
    if count > BATCH_MAX {
        return Err(BadRequest::Batch { api, count });
    }
    Ok(Ok(Inbound { header, request }))
}

/// Keeps the first of the items that have the same key.
fn keep_first<T, K: Hash + Eq>(items: &mut Vec<T>, key: impl Fn(&T) -> K) {
    let mut seen = HashSet::new();
    items.retain(|item| seen.insert(key(item)));
}

/// Whether the API's handler only waits, so that it can be cancelled when the client disconnects.
pub(crate) fn can_be_abandoned(api: ApiKey) -> bool {
    matches!(api, ApiKey::Fetch | ApiKey::ShareFetch | ApiKey::JoinGroup | ApiKey::SyncGroup)
}

/// Lists the served APIs: `Name: Right => module` for handlers that always respond, and `Name: Right => module, returns_result`
/// for those that return a `HandlerResult`.
///
/// `Permission` is the operation that must be allowed on the cluster. The module's `refused` function builds the response for
/// unauthorized clients. `Items` marks handlers that authorize each topic, group or other resource in the request, and
/// `Unrestricted` marks APIs that require no permission.
macro_rules! served {
    (@check Items, $name:ident, $module:ident, $call:ident, $request:ident) => {};
    (@check Unrestricted, $name:ident, $module:ident, $call:ident, $request:ident) => {};
    (@check $operation:ident, $name:ident, $module:ident, $call:ident, $request:ident) => {
        if !$call.permissions().on_cluster(AclOperation::$operation) {
            let failure = Failure::from(ErrorCode::CLUSTER_AUTHORIZATION_FAILED);
            return HandlerResult::Response(Response::$name($module::refused(&$call, $request, failure)));
        }
    };
    (@respond $name:ident, $module:ident, $call:ident, $request:ident) => {
        HandlerResult::Response(Response::$name($module::handle(&$call, $request).await))
    };
    (@respond $name:ident, $module:ident, $call:ident, $request:ident, returns_result) => {
        $module::handle(&$call, $request).await
    };
    ($( $name:ident: $right:ident => $module:ident $(, $returns_result:ident)? ; )+) => {
        /// The APIs that have a handler, in the order of their keys.
        const SERVED: &[ApiKey] = &[$( ApiKey::$name, )+];

        /// Dispatches a request to the handler of its API.
        pub(crate) fn serve<'a>(call: Call<'a>, request: Request) -> HandlerFuture<'a> {
            match request {
                $(
                    Request::$name(request) => Box::pin(async move {
                        served!(@check $right, $name, $module, call, request);
                        served!(@respond $name, $module, call, request $(, $returns_result)?)
                    }),
                )+
                _ => Box::pin(async { HandlerResult::Close("the API is not served") }),
            }
        }
    };
}

/// The served APIs that only nodes use. They are not advertised.
const INTERNAL: &[ApiKey] = &[ApiKey::ControlledShutdown];

served! {
    Produce: Items => produce, returns_result;
    Fetch: Items => fetch;
    ListOffsets: Items => list_offsets;
    Metadata: Items => metadata, returns_result;
    ControlledShutdown: ClusterAction => controlled_shutdown;
    OffsetCommit: Items => offset_commit;
    OffsetFetch: Items => offset_fetch;
    FindCoordinator: Items => find_coordinator;
    JoinGroup: Items => join_group;
    Heartbeat: Items => heartbeat;
    LeaveGroup: Items => leave_group;
    SyncGroup: Items => sync_group;
    DescribeGroups: Items => describe_groups;
    ListGroups: Items => list_groups;
    SaslHandshake: Unrestricted => sasl_handshake;
    ApiVersions: Unrestricted => api_versions;
    CreateTopics: Items => create_topics;
    DeleteTopics: Items => delete_topics;
    DeleteRecords: Items => delete_records;
    InitProducerId: Items => init_producer_id;
    OffsetForLeaderEpoch: Items => offset_for_leader_epoch;
    AddPartitionsToTxn: Items => add_partitions_to_txn;
    AddOffsetsToTxn: Items => add_offsets_to_txn;
    EndTxn: Items => end_txn;
    WriteTxnMarkers: Items => write_txn_markers;
    TxnOffsetCommit: Items => txn_offset_commit;
    DescribeAcls: Describe => describe_acls;
    CreateAcls: Alter => create_acls;
    DeleteAcls: Alter => delete_acls;
    DescribeConfigs: Items => describe_configs;
    AlterConfigs: Items => alter_configs;
    AlterReplicaLogDirs: Alter => alter_replica_log_dirs;
    DescribeLogDirs: Describe => describe_log_dirs;
    SaslAuthenticate: Unrestricted => sasl_authenticate;
    CreatePartitions: Items => create_partitions;
    CreateDelegationToken: Items => create_delegation_token;
    RenewDelegationToken: Items => renew_delegation_token;
    ExpireDelegationToken: Items => expire_delegation_token;
    DescribeDelegationToken: Items => describe_delegation_token;
    DeleteGroups: Items => delete_groups;
    ElectLeaders: Alter => elect_leaders;
    IncrementalAlterConfigs: Items => incremental_alter_configs;
    AlterPartitionReassignments: Alter => alter_partition_reassignments;
    ListPartitionReassignments: Describe => list_partition_reassignments;
    OffsetDelete: Items => offset_delete;
    DescribeClientQuotas: DescribeConfigs => describe_client_quotas;
    AlterClientQuotas: AlterConfigs => alter_client_quotas;
    DescribeUserScramCredentials: Describe => describe_user_scram_credentials;
    AlterUserScramCredentials: Alter => alter_user_scram_credentials;
    UpdateFeatures: Alter => update_features;
    DescribeCluster: Unrestricted => describe_cluster;
    DescribeProducers: Items => describe_producers;
    UnregisterBroker: Alter => unregister_broker;
    DescribeTransactions: Items => describe_transactions;
    ListTransactions: Items => list_transactions;
    ConsumerGroupHeartbeat: Items => consumer_group_heartbeat;
    ConsumerGroupDescribe: Items => consumer_group_describe;
    GetTelemetrySubscriptions: Unrestricted => get_telemetry_subscriptions;
    PushTelemetry: Unrestricted => push_telemetry;
    ListConfigResources: DescribeConfigs => list_config_resources;
    DescribeTopicPartitions: Items => describe_topic_partitions;
    ShareGroupHeartbeat: Items => share_group_heartbeat;
    ShareGroupDescribe: Items => share_group_describe;
    ShareFetch: Items => share_fetch;
    ShareAcknowledge: Items => share_acknowledge;
    InitializeShareGroupState: ClusterAction => share_group_state;
    ReadShareGroupState: ClusterAction => share_group_state;
    WriteShareGroupState: ClusterAction => share_group_state;
    DeleteShareGroupState: ClusterAction => share_group_state;
    ReadShareGroupStateSummary: ClusterAction => share_group_state;
    StreamsGroupHeartbeat: Items => streams_group_heartbeat;
    StreamsGroupDescribe: Items => streams_group_describe;
    DescribeShareGroupOffsets: Items => describe_share_group_offsets;
    AlterShareGroupOffsets: Items => alter_share_group_offsets;
    DeleteShareGroupOffsets: Items => delete_share_group_offsets;
}
