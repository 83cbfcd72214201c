//! Fetch: sends records as the log returns them, without copying: as slices of memory or as file ranges.
use super::{Call, nodes, topics};
use crate::access::Permissions;
use crate::errors::for_version;
use crate::quotas::Fetched;
use base::Mutex;
use broker::{FetchReply, FetchedPartition, FollowerReply, Isolation, Replica, TopicKey};
use controller::ClusterView;
use futures_util::future::{OptionFuture, join_all};
use kafka_wire::messages::fetch::{
    AbortedTransaction, EpochEndOffset, FetchableTopicResponse, LeaderIdAndEpoch, NodeEndpoint, PartitionData,
};
use kafka_wire::messages::{FetchRequest, FetchResponse};
use kafka_wire::{ApiKey, ErrorCode, Records};
use security::authorizer::AclOperation;
use std::collections::HashMap;
use std::sync::Arc;

/// The first version that supports zstd.
const ZSTD_SINCE: i16 = 10;
/// The first version that a follower may serve, because the leader can redirect the consumer to it.
const FOLLOWER_SINCE: i16 = 11;
/// The first version that identifies the fetching replica in a separate `ReplicaState` structure.
const REPLICA_STATE_SINCE: i16 = 15;
/// The first version that names topics by id.
const BY_ID_SINCE: i16 = 13;
/// The first version whose response includes the current leader.
const LEADER_SINCE: i16 = 16;
/// A pipelined fetch gets this fraction of the usual share of the response budget, because a whole window can complete at once.
const PIPELINED_ROOM_DIVISOR: i32 = 16;
/// The isolation level `read_committed`.
const READ_COMMITTED: i8 = 1;

pub(super) async fn handle(call: &Call<'_>, request: FetchRequest) -> FetchResponse {
    if is_of_another_cluster(call, &request) {
        return FetchResponse { error_code: ErrorCode::INCONSISTENT_CLUSTER_ID, ..Default::default() };
    }
    let is_replica = replica(call.version, &request).is_some();
    let permissions = call.permissions();
    if is_replica && !permissions.on_cluster(AclOperation::ClusterAction) {
        return refuse(request);
    }
    let readable = Readable::new(call, &permissions, is_replica);
    let view = call.view();
    let (mut request, quotas) = (to_domain(call, &view, request), &call.frontend.quotas);
    if !is_replica {
        request.max_bytes = request.max_bytes.min(quotas.fetch_bytes(call.client()));
    }
    let mut throttle_time_ms = 0;
    let may_have = |fetched: &[FetchedPartition]| {
        if is_replica {
            return true;
        }
        let bytes = || fetched.iter().map(|partition| partition.records.len()).sum();
        let (is_given, wait_ms) = match quotas.fetched(call.client(), bytes) {
            Fetched::Given(wait_ms) => (true, wait_ms),
            Fetched::Withheld(wait_ms) => (false, wait_ms),
        };
        throttle_time_ms = wait_ms;
        is_given
    };
    let mut reply = call.frontend.node.broker.fetch_as(request, |key| readable.has(key), may_have).await;
    if !is_replica
        && reply.partitions.iter().any(|partition| partition.error == ErrorCode::OFFSET_OUT_OF_RANGE)
    {
        // In a box, so that other fetches don't carry its state around.
        Box::pin(confirm_out_of_range(call, &view, &mut reply.partitions)).await;
    }
    // Permissions that were revoked while the fetch was waiting apply to its response.
    let now = call.permissions();
    if !now.have_same_acls(&permissions) {
        let is_replica = is_replica && now.on_cluster(AclOperation::ClusterAction);
        let readable = Readable::new(call, &now, is_replica);
        for partition in &mut reply.partitions {
            if !readable.has(&partition.topic) {
                *partition = FetchedPartition::refused(
                    partition.topic.clone(),
                    partition.partition,
                    ErrorCode::TOPIC_AUTHORIZATION_FAILED,
                );
            }
        }
    }
    if !is_replica {
        return FetchResponse { throttle_time_ms, ..to_wire(call, reply) };
    }
    let histories = broker::take_histories(&mut reply.partitions);
    let FollowerReply { timing, read_positions, ends_pipeline } =
        *reply.for_follower.take().unwrap_or_default();
    FetchResponse { histories, timing, read_positions, ends_pipeline, ..to_wire(call, reply) }
}

/// OFFSET_OUT_OF_RANGE makes a consumer skip or repeat records, and a leader that was replaced a moment ago lacks the newest ones. So the
/// error stands only if the quorum confirms the leader epoch of `view`, which was taken before the read. Without a lease,
/// the partition's followers must confirm it instead.
async fn confirm_out_of_range(call: &Call<'_>, view: &ClusterView, fetched: &mut [FetchedPartition]) {
    if view.has_one_broker() {
        return;
    }
    let out_of_range =
        fetched.iter_mut().filter(|partition| partition.error == ErrorCode::OFFSET_OUT_OF_RANGE);
    let (epochs, partitions): (Vec<_>, Vec<_>) = out_of_range
        .filter_map(|partition| {
            let topic = match &partition.topic {
                TopicKey::Name(name) => view.topic(name),
                TopicKey::Id(id) => view.topic_by_id(*id),
            }?;
            let epoch = topic.partition(partition.partition)?.leader_epoch;
            Some(((topic.name.clone(), partition.partition, epoch), partition))
        })
        .unzip();
    let node = &call.frontend.node;
    let confirmed = if node.broker.has_lease() {
        node.controller.confirm_leader_epochs(&epochs).await
    } else {
        let by_followers = epochs.iter().map(|(topic, index, epoch)| {
            let partition = node.broker.partitions().get(topic, *index);
            let partition = partition.filter(|it| it.check_leader(*epoch).is_ok());
            async move {
                OptionFuture::from(partition.as_ref().map(|it| it.confirm_by_followers())).await == Some(true)
            }
        });
        join_all(by_followers).await
    };
    for (partition, _) in partitions.into_iter().zip(confirmed).filter(|(_, is_confirmed)| !is_confirmed) {
        let (topic, index) = (partition.topic.clone(), partition.partition);
        *partition = FetchedPartition::refused(topic, index, ErrorCode::NOT_LEADER_OR_FOLLOWER);
    }
}

/// The response to an unauthorized replica fetch: no session, and an error for every partition.
fn refuse(request: FetchRequest) -> FetchResponse {
    let responses = request.topics.into_iter().map(|topic| FetchableTopicResponse {
        partitions: topic
            .partitions
            .iter()
            .map(|partition| PartitionData {
                partition_index: partition.partition,
                error_code: ErrorCode::TOPIC_AUTHORIZATION_FAILED,
                high_watermark: -1,
                records: Some(Records::EMPTY),
                ..Default::default()
            })
            .collect(),
        topic: topic.topic,
        topic_id: topic.topic_id,
    });
    let responses: Vec<_> = responses.collect();
    // An incremental fetch may list no partitions. It must start a new session, and then gets the authorization error.
    let error_code = match responses.is_empty() {
        true => ErrorCode::FETCH_SESSION_ID_NOT_FOUND,
        false => ErrorCode::NONE,
    };
    FetchResponse { error_code, responses, ..Default::default() }
}

/// The topics that a request may read. Each topic is checked once, regardless of its partition count, and not at all if ACLs are
/// not enforced.
struct Readable<'a> {
    permissions: &'a Permissions<'a>,
    looked_up: Option<LookedUp>,
}

struct LookedUp {
    view: Arc<ClusterView>,
    known: Mutex<HashMap<TopicKey, bool>>,
}

impl<'a> Readable<'a> {
    fn new(call: &Call<'_>, permissions: &'a Permissions<'a>, may_read_all: bool) -> Readable<'a> {
        let is_limited = permissions.are_limited() && !may_read_all;
        let looked_up = is_limited.then(|| LookedUp { view: call.view(), known: Mutex::default() });
        Readable { permissions, looked_up }
    }

    /// Whether the topic may be read. Unknown topic IDs pass, because the broker reports the error for them.
    fn has(&self, key: &TopicKey) -> bool {
        let Some(LookedUp { view, known }) = &self.looked_up else { return true };
        let name = match key {
            TopicKey::Name(name) => name,
            TopicKey::Id(id) => match view.topic_by_id(*id) {
                Some(topic) => &topic.name,
                None => return true,
            },
        };
        let mut known = known.lock();
        *known.entry(key.clone()).or_insert_with(|| self.permissions.on_topic(AclOperation::Read, name))
    }
}

/// Whether a replica's fetch carries a cluster ID that differs from this broker's.
fn is_of_another_cluster(call: &Call<'_>, request: &FetchRequest) -> bool {
    let named = request.cluster_id.as_deref().filter(|_| replica(call.version, request).is_some());
    named.is_some_and(|named| *named != *call.view().cluster_id)
}

fn to_domain(call: &Call<'_>, view: &ClusterView, request: FetchRequest) -> broker::FetchRequest {
    let by_id = call.version >= BY_ID_SINCE;
    let key = |name: &str, id| topics::key(view, by_id, name, id);
    let mut partitions = Vec::with_capacity(request.topics.iter().map(|topic| topic.partitions.len()).sum());
    for topic in &request.topics {
        let key = key(&topic.topic, topic.topic_id);
        partitions.extend(topic.partitions.iter().map(|partition| broker::FetchPartition {
            topic: key.clone(),
            partition: partition.partition,
            current_leader_epoch: partition.current_leader_epoch,
            fetch_offset: partition.fetch_offset,
            last_fetched_epoch: partition.last_fetched_epoch,
            log_start_offset: partition.log_start_offset,
            max_bytes: partition.partition_max_bytes,
            samples: None,
        }));
    }
    let replica = replica(call.version, &request);
    if replica.is_some() && !request.log_samples.is_empty() {
        broker::attach_samples(&request.log_samples, &mut partitions);
    }
    let forgotten = request.forgotten_topics_data.iter().flat_map(|topic| {
        let key = key(&topic.topic, topic.topic_id);
        topic.partitions.iter().map(move |partition| (key.clone(), *partition))
    });
    let room = i32::try_from(call.frontend.budget.fetch_bytes()).unwrap_or(i32::MAX);
    let pipelined = Some(request.pipelined).filter(|it| it.sequence > 0);
    let room = if pipelined.is_some() { room / PIPELINED_ROOM_DIVISOR } else { room };
    broker::FetchRequest {
        max_wait_ms: request.max_wait_ms,
        min_bytes: request.min_bytes,
        max_bytes: request.max_bytes.min(room),
        isolation: match request.isolation_level {
            READ_COMMITTED => Isolation::ReadCommitted,
            _ => Isolation::ReadUncommitted,
        },
        allows_zstd: call.version >= ZSTD_SINCE,
        allows_follower: call.version >= FOLLOWER_SINCE,
        file_ranges: call.peer.file_ranges,
        identities: call.peer.identities.clone(),
        rack_id: request.rack_id.as_str().into(),
        replica,
        pipelined,
        session_id: request.session_id,
        session_epoch: request.session_epoch,
        by_id,
        partitions,
        forgotten: forgotten.collect(),
    }
}

/// The replica that sent the fetch; `None` for a consumer.
fn replica(version: i16, request: &FetchRequest) -> Option<Replica> {
    let (id, epoch) = match version >= REPLICA_STATE_SINCE {
        true => (request.replica_state.replica_id, request.replica_state.replica_epoch),
        false => (request.replica_id, -1),
    };
    (id >= 0).then_some(Replica { id, epoch })
}

fn to_wire(call: &Call<'_>, mut reply: FetchReply) -> FetchResponse {
    let view = call.view();
    let mut leaders: Vec<i32> = Vec::new();
    for partition in &mut reply.partitions {
        let known = partition.current_leader.take();
        if call.version >= LEADER_SINCE {
            let (topic, index) = (&partition.topic, partition.partition);
            partition.current_leader = nodes::leader(call, &view, partition.error, known, topic, index);
        }
        if let Some((leader, _)) = partition.current_leader
            && !leaders.contains(&leader)
        {
            leaders.push(leader);
        }
    }
    let of_topic = |same: &mut [FetchedPartition]| {
        let (topic, topic_id) = topics::fields(&same[0].topic);
        let partitions = same.iter_mut().map(|partition| partition_data(call, partition)).collect();
        FetchableTopicResponse { topic, topic_id, partitions }
    };
    let responses =
        reply.partitions.chunk_by_mut(|one, next| one.topic == next.topic).map(of_topic).collect();
    let node_endpoints = leaders
        .into_iter()
        .filter_map(|leader| nodes::one(&view, &call.peer.listener, leader))
        .map(|node| NodeEndpoint { node_id: node.id, host: node.host, port: node.port, rack: node.rack });
    FetchResponse {
        error_code: reply.error,
        session_id: reply.session_id,
        responses,
        node_endpoints: node_endpoints.collect(),
        ..Default::default()
    }
}

/// Takes the fields out of `partition`. Moving the whole struct would cost more than the rest of this function.
fn partition_data(call: &Call<'_>, partition: &mut FetchedPartition) -> PartitionData {
    let leader = |(leader_id, leader_epoch)| LeaderIdAndEpoch { leader_id, leader_epoch };
    let diverging = |(epoch, end_offset)| EpochEndOffset { epoch, end_offset };
    let aborted = |list: Vec<(i64, i64)>| {
        list.into_iter()
            .map(|(producer_id, first_offset)| AbortedTransaction { producer_id, first_offset })
            .collect()
    };
    PartitionData {
        partition_index: partition.partition,
        error_code: for_version(partition.error, ApiKey::Fetch, call.version),
        high_watermark: partition.high_watermark,
        last_stable_offset: partition.last_stable_offset,
        log_start_offset: partition.log_start_offset,
        diverging_epoch: partition.diverging.map(diverging).unwrap_or_default(),
        current_leader: partition.current_leader.map(leader).unwrap_or_default(),
        aborted_transactions: partition.aborted.take().map(aborted),
        preferred_read_replica: partition.preferred_read_replica,
        records: Some(std::mem::take(&mut partition.records)),
        ..Default::default()
    }
}
