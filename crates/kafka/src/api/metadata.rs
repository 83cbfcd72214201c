//! Metadata: brokers, topics and partition leaders. Auto-creates requested topics if that is allowed.
//!
//! As in Kafka 4, the response that auto-creates a topic has UNKNOWN_TOPIC_OR_PARTITION (docs/compatibility/kafka.md, 2.25). The
//! topic exists by the time the client retries.
use super::nodes;
use super::operations;
use super::topics;
use super::{Call, HandlerResult};
use crate::errors::code;
use broker::TopicKey;
use controller::admin::{AdminError, NewTopic, validate_topic_name};
use controller::view::{ClusterView, PartitionView, TopicView, is_internal_topic};
use kafka_wire::messages::metadata::{
    MetadataRequestTopic, MetadataResponseBroker, MetadataResponsePartition, MetadataResponseTopic,
};
use kafka_wire::messages::{MetadataRequest, MetadataResponse};
use kafka_wire::{ErrorCode, Str, Uuid};
use security::authorizer::AclOperation;
use std::borrow::Cow;
use std::collections::HashSet;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

/// The first version in which topics can be requested by ID.
const BY_ID_SINCE: i16 = 12;
/// The first version that supports LISTENER_NOT_FOUND.
const LISTENER_NOT_FOUND_SINCE: i16 = 6;
/// The leader of a partition that has none, or none that clients can reach.
pub(super) const NO_LEADER: i32 = -1;
/// How long topic auto-creation may delay the response.
const CREATION_TIMEOUT_MS: u64 = 5_000;
/// How long a response that lists other brokers waits before it checks which are alive. When a broker dies, its clients and this
/// node see their connections break at the same moment. librdkafka then requests metadata immediately and only once, and would
/// wait for a second if the response still listed the dead broker.
const FAILURE_DETECTION_WAIT_MS: u64 = 2;
/// How long a response waits for new leaders after a broker has failed. They are usually elected within 100 ms.
const SUCCESSOR_MS: u64 = 500;
/// How long a broker that serves no partition keeps responding on one connection.
const UNSERVED_MS: u64 = 1_000;

pub(super) async fn handle(call: &Call<'_>, request: MetadataRequest) -> HandlerResult {
    match should_redirect_client(call) {
        true => HandlerResult::Close("the broker has no lease, and the client should ask another one"),
        false => HandlerResult::Response(respond(call, request).await.into()),
    }
}

/// Whether a client keeps querying a broker that serves no partition. Clients prefer an open connection, so it must be closed.
///
/// Leaving this broker out of the response would also send the client elsewhere. But librdkafka then forgets the broker, and if all listed
/// ones are down, it may wait for `metadata.recovery.rebootstrap.trigger.ms` (five minutes) before it uses its bootstrap servers.
fn should_redirect_client(call: &Call<'_>) -> bool {
    let (node, Some(since_ms)) = (&call.frontend.node, &call.peer.unserved_since_ms) else { return false };
    if node.broker.partitions().lease().serves_any_partition() || call.view().brokers.len() < 2 {
        since_ms.store(u64::MAX, Ordering::Relaxed);
        return false;
    }
    let now_ms = node.world.clock.monotonic_ms();
    now_ms.saturating_sub(since_ms.fetch_min(now_ms, Ordering::Relaxed)) >= UNSERVED_MS
}

async fn respond(call: &Call<'_>, request: MetadataRequest) -> MetadataResponse {
    let wants_all = match &request.topics {
        None => true,
        Some(topics) => call.version == 0 && topics.is_empty(),
    };
    if call.view().brokers.len() > 1 {
        tokio::time::sleep(Duration::from_millis(FAILURE_DETECTION_WAIT_MS)).await;
        await_successors(call, request.topics.as_deref().filter(|_| !wants_all)).await;
    }
    let (view, permissions) = (call.view(), call.permissions());
    let mut response = if wants_all {
        let permissions = permissions.without_denial_log();
        let shown =
            view.topics.values().filter(|topic| permissions.on_topic(AclOperation::Describe, &topic.name));
        shown.map(|topic| describe(call, &view, topic, true)).collect()
    } else {
        named(call, &view, request.topics.unwrap_or_default(), request.allow_auto_topic_creation).await
    };
    for topic in &mut response {
        let is_requested = request.include_topic_authorized_operations && !topic.error_code.is_error();
        let name = topic.name.as_deref().unwrap_or_default();
        topic.topic_authorized_operations = operations::on_topic(&permissions, is_requested, name);
    }
    let (broker, own) = (&call.frontend.node.broker, call.frontend.node.controller.node_id());
    let mut brokers = nodes::all_including_departed(&view, &broker.just_departed(), &call.peer.listener);
    if brokers.iter().all(|node| node.id != own) {
        // Its registration has ended, but it may be the only listed broker that the client can reach.
        brokers.extend(nodes::own(call));
    }
    let controller = view.controller.filter(|id| *id != own || broker.has_lease());
    MetadataResponse {
        brokers: brokers
            .into_iter()
            .map(|node| MetadataResponseBroker {
                node_id: node.id,
                host: node.host,
                port: node.port,
                rack: node.rack,
            })
            .collect(),
        cluster_id: Some(Str::from(&*view.cluster_id)),
        controller_id: controller.unwrap_or(-1),
        topics: response,
        cluster_authorized_operations: operations::on_cluster(
            &permissions,
            request.include_cluster_authorized_operations,
        ),
        ..Default::default()
    }
}

/// Waits briefly until the partitions of a broker that has just failed have new leaders. Otherwise the client would only keep
/// retrying.
async fn await_successors(call: &Call<'_>, wanted: Option<&[MetadataRequestTopic]>) {
    let broker = &call.frontend.node.broker;
    let is_led = |topic: &TopicView| {
        !topic.partitions.iter().any(|partition| broker.has_recently_departed(partition.leader))
    };
    let all_led = |view: &Arc<ClusterView>| match wanted {
        _ if !broker.has_recent_departure() => true,
        None => view.topics.values().all(|topic| is_led(topic)),
        Some(wanted) => wanted.iter().all(|topic| {
            let known = match &topic.name {
                Some(name) => view.topic(name),
                None => view.topic_by_id(topic.topic_id),
            };
            known.is_none_or(|topic| is_led(topic))
        }),
    };
    call.frontend.wait_for_view(Duration::from_millis(SUCCESSOR_MS), all_led).await;
}

/// The requested topics, without duplicates. A topic that the client may not describe looks the same whether or not it exists.
/// Topic IDs are not secret, but the names that they map to are.
async fn named(
    call: &Call<'_>,
    view: &ClusterView,
    wanted: Vec<MetadataRequestTopic>,
    may_create: bool,
) -> Vec<MetadataResponseTopic> {
    let may_create = may_create && view.broker_config.topics.auto_create_enable;
    let permissions = call.permissions();
    let closed = ErrorCode::TOPIC_AUTHORIZATION_FAILED;
    let mut seen = HashSet::new();
    let mut response = Vec::with_capacity(wanted.len());
    for MetadataRequestTopic { topic_id, name } in wanted {
        if !seen.insert((topic_id, name.clone())) {
            continue;
        }
        response.push(match (topic_id.is_nil(), name) {
            (true, Some(name)) if !permissions.on_topic(AclOperation::Describe, &name) => {
                refused(closed, Some(name), topic_id)
            }
            (true, Some(name)) => match view.topic(&name) {
                Some(topic) => describe(call, view, topic, false),
                None => missing(call, view, name, may_create).await,
            },
            (false, _) if call.version >= BY_ID_SINCE => match view.topic_by_id(topic_id) {
                Some(topic) if !permissions.on_topic(AclOperation::Describe, &topic.name) => {
                    refused(closed, None, topic_id)
                }
                Some(topic) => describe(call, view, topic, false),
                None if !call.frontend.node.broker.has_lease() => {
                    refused(ErrorCode::LEADER_NOT_AVAILABLE, None, topic_id)
                }
                None => refused(ErrorCode::UNKNOWN_TOPIC_ID, None, topic_id),
            },
            // Versions 10 and 11 have the topic ID field but do not support lookup by ID.
            (_, name) => {
                let name = name.or((call.version < BY_ID_SINCE).then(Str::default));
                refused(ErrorCode::INVALID_REQUEST, name, topic_id)
            }
        });
    }
    response
}

/// The result for a topic that does not exist. Auto-creates it if that is allowed.
async fn missing(call: &Call<'_>, view: &ClusterView, name: Str, may_create: bool) -> MetadataResponseTopic {
    let error = match validate_topic_name(&name) {
        Err(error) => code(&error),
        // The topic may have been created since this broker lost contact with the quorum.
        Ok(()) if !call.frontend.node.broker.has_lease() => ErrorCode::LEADER_NOT_AVAILABLE,
        Ok(()) if may_create && !call.permissions().on_cluster_or_topic(AclOperation::Create, &name) => {
            ErrorCode::TOPIC_AUTHORIZATION_FAILED
        }
        Ok(()) if may_create => create(call, topics::name(view, &name)).await,
        Ok(()) => ErrorCode::UNKNOWN_TOPIC_OR_PARTITION,
    };
    let is_internal = is_internal_topic(&name);
    MetadataResponseTopic { is_internal, ..refused(error, Some(name), Uuid::nil()) }
}

/// Creates a topic with the default settings and returns the error code for the client.
async fn create(call: &Call<'_>, name: Arc<str>) -> ErrorCode {
    let _creating = match Creating::begin(call, &name) {
        Some(creating) => creating,
        None => return ErrorCode::UNKNOWN_TOPIC_OR_PARTITION,
    };
    let forwarder = &call.frontend.node.forwarder;
    if &*name == coordinators::groups::OFFSETS_TOPIC && !forwarder.has_link() {
        // The coordinator creates this topic with its own settings.
        let _found = call.frontend.node.coordinators.groups().find("").await;
    }
    if is_internal_topic(&name) {
        return ErrorCode::UNKNOWN_TOPIC_OR_PARTITION;
    }
    if call.mutations(0).take(call.view().broker_config.topics.partitions).is_err() {
        // The client retries, as below.
        return ErrorCode::UNKNOWN_TOPIC_OR_PARTITION;
    }
    if Box::pin(forwarder.auto_create(&name)).await {
        return ErrorCode::UNKNOWN_TOPIC_OR_PARTITION;
    }
    let topic =
        NewTopic { name: name.to_string(), partitions: -1, replication_factor: -1, ..NewTopic::default() };
    match call.frontend.node.controller.create_topic(&topic, false, CREATION_TIMEOUT_MS).await {
        Ok(_) | Err(AdminError::TopicExists(_) | AdminError::RequestTimedOut(_)) => {
            ErrorCode::UNKNOWN_TOPIC_OR_PARTITION
        }
        Err(error) => {
            tracing::info!(topic = &*name, %error, "automatic topic creation failed");
            match error {
                AdminError::InvalidTopicName(_) => code(&error),
                // A retry may succeed. Any other topic error is fatal for Sarama, and for librdkafka, which fails all records for
                // the topic.
                _ => ErrorCode::UNKNOWN_TOPIC_OR_PARTITION,
            }
        }
    }
}

/// An auto-creation in progress. Concurrent requests for the same topic do not create it again.
struct Creating<'a> {
    call: &'a Call<'a>,
    name: Arc<str>,
}

impl<'a> Creating<'a> {
    fn begin(call: &'a Call<'a>, name: &Arc<str>) -> Option<Creating<'a>> {
        let is_first = call.frontend.auto_creating.lock().insert(name.clone());
        is_first.then(|| Creating { call, name: name.clone() })
    }
}

impl Drop for Creating<'_> {
    fn drop(&mut self) {
        self.call.frontend.auto_creating.lock().remove(&self.name);
    }
}

fn refused(error_code: ErrorCode, name: Option<Str>, topic_id: Uuid) -> MetadataResponseTopic {
    MetadataResponseTopic { error_code, name, topic_id, ..Default::default() }
}

fn describe(
    call: &Call<'_>,
    view: &ClusterView,
    topic: &TopicView,
    among_all: bool,
) -> MetadataResponseTopic {
    MetadataResponseTopic {
        name: Some(Str::from(&*topic.name)),
        topic_id: topic.id,
        is_internal: topic.is_internal(among_all),
        partitions: leaders(call, view, topic)
            .map(|(partition_index, partition, leader)| {
                let error_code = leader_error(call, view, (&topic.name, partition_index), leader.0);
                MetadataResponsePartition {
                    error_code,
                    partition_index,
                    leader_id: if error_code.is_error() { NO_LEADER } else { leader.0 },
                    leader_epoch: leader.1,
                    replica_nodes: partition.replicas.clone(),
                    isr_nodes: partition.isr.clone(),
                    offline_replicas: offline(call, view, &partition),
                }
            })
            .collect(),
        ..Default::default()
    }
}

/// A topic's partitions with number, leader and leader epoch. The znode log is listed without its observers, and
/// its epoch is the quorum's, which its records carry.
pub(super) fn leaders<'a>(
    call: &'a Call<'_>,
    view: &'a ClusterView,
    topic: &'a TopicView,
) -> impl Iterator<Item = (i32, Cow<'a, PartitionView>, (i32, i32))> {
    let is_znode_log = &*topic.name == broker::znodes::ZNODES_TOPIC;
    (0..).zip(&topic.partitions).map(move |(index, partition)| {
        let listed = is_znode_log.then(|| call.znodes_partition(view)).flatten();
        let partition = listed.map_or(Cow::Borrowed(partition), Cow::Owned);
        let key = || TopicKey::Name(topic.name.clone());
        let owned = is_znode_log.then(|| call.frontend.node.broker.current_leader(&key(), index)).flatten();
        let epoch = owned.map_or(partition.leader_epoch, |(_, epoch)| epoch);
        // A leader whose disk has just failed is reported as no leader, even before a new one is elected.
        let leader = if partition.offline.contains(&partition.leader) { NO_LEADER } else { partition.leader };
        (index, partition, (leader, epoch))
    })
}

/// The error code for a partition's leader, from the client's point of view.
pub(super) fn leader_error(
    call: &Call<'_>,
    view: &ClusterView,
    (topic, index): (&str, i32),
    leader: i32,
) -> ErrorCode {
    let partitions = call.frontend.node.broker.partitions();
    let broker = view.brokers.get(&leader).filter(|_| partitions.may_name_leader(topic, index, leader));
    match broker {
        None => ErrorCode::LEADER_NOT_AVAILABLE,
        // A client directed to the failed broker would refresh its metadata only after a delay. With no leader, it retries soon.
        Some(_) if call.frontend.node.broker.has_recently_departed(leader) => ErrorCode::LEADER_NOT_AVAILABLE,
        Some(broker) if broker.endpoint(&call.peer.listener).is_some() => ErrorCode::NONE,
        Some(_) if call.version < LISTENER_NOT_FOUND_SINCE => ErrorCode::LEADER_NOT_AVAILABLE,
        Some(_) => ErrorCode::LISTENER_NOT_FOUND,
    }
}

/// The replicas that clients cannot reach, because the broker is down, lacks the listener, or cannot access the log.
pub(super) fn offline(call: &Call<'_>, view: &ClusterView, partition: &PartitionView) -> Vec<i32> {
    let is_reached =
        |id: &i32| view.brokers.get(id).is_some_and(|broker| broker.endpoint(&call.peer.listener).is_some());
    let is_offline = |id: &&i32| !is_reached(id) || partition.offline.contains(id);
    partition.replicas.iter().filter(is_offline).copied().collect()
}
