//! Forwards the requests of groups and transactions to the source's coordinators.
//!
//! Invariant: a request is forwarded by the node that becomes its coordinator at a promotion, so clients keep their connection.
use super::partitions::REPLACED;
use super::relay::{REQUEST_TIMEOUT, Relay, typed};
use super::upstream::{CoordinatorKind, LOOKUP_TIMEOUT, PartitionName, unavailable};
use crate::api::topics::group;
use crate::errors::Failure;
use client::kafka::Call;
use controller::link::LinkState;
use coordinators::groups::api::{FetchedOffset, OffsetFetchRequest as OffsetQuery, OffsetToCommit};
use kafka_wire::messages::list_groups::ListedGroup;
use kafka_wire::messages::offset_commit::{OffsetCommitRequestPartition, OffsetCommitRequestTopic};
use kafka_wire::messages::offset_fetch::{
    OffsetFetchRequestGroup, OffsetFetchRequestTopic, OffsetFetchRequestTopics,
};
use kafka_wire::messages::txn_offset_commit::{TxnOffsetCommitRequestPartition, TxnOffsetCommitRequestTopic};
use kafka_wire::messages::{
    AddPartitionsToTxnRequest, ConsumerGroupHeartbeatRequest, ConsumerGroupHeartbeatResponse,
    InitProducerIdRequest, InitProducerIdResponse, ListGroupsRequest, OffsetCommitRequest,
    OffsetFetchRequest, TxnOffsetCommitRequest,
};
use kafka_wire::{ErrorCode, Request, Response, Str, abs_java_hash};
use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;
use std::time::Duration;

const UNAVAILABLE: ErrorCode = ErrorCode::COORDINATOR_NOT_AVAILABLE;
/// The last version of OffsetCommit and OffsetFetch with topic names. It is the first with member epochs.
const OFFSETS_BY_NAME_UNTIL: i16 = 9;
/// How long a request may wait for the other members of its group, unless it has a longer rebalance timeout.
const REBALANCE_TIMEOUT: Duration = Duration::from_secs(300);
/// How long the offset requests of all clients rely on one lookup of a topic's ID at the source. A Zoolog source does not reuse a name
/// within this time.
const TOPIC_ID_MS: u64 = 250;
const _: () = assert!((TOPIC_ID_MS as u128) < controller::NAME_REUSE_DELAY.as_millis());

impl Relay<'_> {
    /// Prepares FindCoordinator. If the coordinator's topic is copied, the source must create it, and not this cluster.
    pub(super) async fn prepare_coordinator(&self, kind: CoordinatorKind, key: &str) -> Result<(), Failure> {
        let is_standby = matches!(self.link.state, LinkState::Starting | LinkState::Following);
        // This is the only response to a transactional producer that can carry the reason.
        if is_standby && kind == CoordinatorKind::Transaction {
            return Err(self.read_only());
        }
        if self.link.copies_coordinators && self.forwarder.view().topic(kind.topic()).is_none() {
            self.check(UNAVAILABLE)?;
            self.upstream.coordinator(kind, key).await?;
            return Err(UNAVAILABLE.into());
        }
        Ok(())
    }

    /// Whether this node forwards the requests for a group or transactional ID.
    pub(super) fn coordinates(&self, kind: CoordinatorKind, key: &str) -> bool {
        let view = self.forwarder.view();
        let leader = match view.topic(kind.topic()) {
            Some(topic) => {
                topic.partition(abs_java_hash(key) % topic.partitions.len().max(1) as i32).map(|it| it.leader)
            }
            None => view.controller,
        };
        leader == Some(self.forwarder.node_id)
    }

    /// Forwards a request to a group's coordinator.
    pub(super) async fn call_group<C: Call>(
        &self,
        id: Str,
        version: i16,
        request: C,
    ) -> Result<C::Reply, Failure> {
        typed::<C>(
            Box::pin(self.call_coordinator(CoordinatorKind::Group, &id, version, request.into())).await?,
        )
    }

    /// Forwards a request to the coordinator of a transactional ID.
    pub(super) async fn call_transaction<C: Call>(
        &self,
        id: Str,
        version: i16,
        request: C,
    ) -> Result<C::Reply, Failure> {
        typed::<C>(
            Box::pin(self.call_coordinator(CoordinatorKind::Transaction, &id, version, request.into()))
                .await?,
        )
    }

    async fn call_coordinator(
        &self,
        kind: CoordinatorKind,
        key: &str,
        version: i16,
        request: Request,
    ) -> Result<Response, Failure> {
        self.check(UNAVAILABLE)?;
        if !self.coordinates(kind, key) {
            return Err(ErrorCode::NOT_COORDINATOR.into());
        }
        self.upstream.activity.lock().on_group_request(&request, self.forwarder.now_ms());
        let rebalance_timeout = match &request {
            Request::JoinGroup(join) => {
                Some(REBALANCE_TIMEOUT.max(Duration::from_millis(join.rebalance_timeout_ms.max(0) as u64)))
            }
            Request::SyncGroup(_) => Some(REBALANCE_TIMEOUT),
            _ => None,
        };
        let timeout = REQUEST_TIMEOUT + rebalance_timeout.unwrap_or_default();
        let to = self.upstream.coordinator(kind, key).await?;
        let outcome = tokio::select! {
            biased;
            // The source may complete the rebalance after the cut, so the member must join again.
            () = self.forwarder.while_link(|link| link.state.forwards()), if rebalance_timeout.is_some() => {
                Err(UNAVAILABLE.into())
            }
            () = self.until_coordinator_moves(kind, key, &to) => Err(UNAVAILABLE.into()),
            outcome = self.exchange(&to, version, request, timeout, UNAVAILABLE) => outcome,
        };
        if outcome.as_ref().map_or(true, has_moved) {
            self.upstream.forget_coordinator(kind, key);
        }
        outcome
    }

    /// Completes when the source names another coordinator. Members would lose their sessions while waiting for a frozen one.
    async fn until_coordinator_moves(&self, kind: CoordinatorKind, key: &str, from: &net::Address) {
        loop {
            tokio::time::sleep(LOOKUP_TIMEOUT).await;
            self.upstream.forget_coordinator(kind, key);
            if self.upstream.coordinator(kind, key).await.is_ok_and(|current| current != *from) {
                return;
            }
        }
    }

    /// Sends a request to every broker of the source, to list groups or transactions.
    pub(super) async fn call_all<C: Call>(&self, version: i16, request: C) -> Result<Vec<C::Reply>, Failure> {
        self.check(UNAVAILABLE)?;
        let (_, brokers) =
            self.upstream.metadata(&[], false).await.map_err(|it| unavailable(UNAVAILABLE, &it))?;
        let (request, mut responses): (Request, _) = (request.into(), Vec::new());
        for to in brokers.values() {
            responses.push(self.exchange(to, version, request.clone(), REQUEST_TIMEOUT, UNAVAILABLE).await?);
        }
        responses.into_iter().map(typed::<C>).collect()
    }

    /// Forwards a KIP-848 heartbeat. A topic that was created here before a demotion has another ID at the source.
    pub(super) async fn consumer_heartbeat(
        &self,
        version: i16,
        mut request: ConsumerGroupHeartbeatRequest,
    ) -> Result<ConsumerGroupHeartbeatResponse, Failure> {
        let view = self.forwarder.view();
        let source_id = |name: &str| log::id::parse_id(self.link.topics.get(name)?.source_id.as_deref()?);
        for owned in request.topic_partitions.iter_mut().flatten() {
            owned.topic_id =
                view.topic_by_id(owned.topic_id).and_then(|it| source_id(&it.name)).unwrap_or(owned.topic_id);
        }
        let mut response = self.call_group(request.group_id.clone(), version, request).await?;
        for assigned in response.assignment.iter_mut().flat_map(|it| &mut it.topic_partitions) {
            if view.topic_by_id(assigned.topic_id).is_none()
                && let Some(topic) =
                    view.topics.values().find(|it| source_id(&it.name) == Some(assigned.topic_id))
            {
                assigned.topic_id = topic.id;
            }
        }
        Ok(response)
    }

    /// The source's groups whose requests this node forwards.
    pub(super) async fn list_groups(
        &self,
        version: i16,
        mut request: ListGroupsRequest,
    ) -> Result<Vec<ListedGroup>, Failure> {
        // A source before Kafka 3.8 has no such filter, and only classic groups.
        let (types, mut groups) = (std::mem::take(&mut request.types_filter), Vec::new());
        for response in self.call_all(version, request).await? {
            if response.error_code.is_error() {
                return Err(response.error_code.into());
            }
            groups.extend(response.groups);
        }
        groups.retain(|group| {
            let group_type = if group.group_type.is_empty() { "classic" } else { &group.group_type };
            (types.is_empty() || types.iter().any(|it| it.eq_ignore_ascii_case(group_type)))
                && self.coordinates(CoordinatorKind::Group, &group.group_id)
        });
        Ok(groups)
    }

    /// Gets a producer ID from the source.
    pub(super) async fn init_producer_id(
        &self,
        version: i16,
        request: InitProducerIdRequest,
    ) -> Result<InitProducerIdResponse, Failure> {
        match request.transactional_id.clone() {
            Some(id) => self.call_transaction(id, version, request).await,
            // An idempotent producer has no coordinator to look up, so it needs another retriable code.
            None => typed::<InitProducerIdRequest>(
                self.call_controller(version, request.into(), ErrorCode::COORDINATOR_LOAD_IN_PROGRESS)
                    .await?,
            ),
        }
    }

    /// Adds partitions to a transaction, and returns an error code for each of `names`.
    pub(super) async fn add_partitions(
        &self,
        version: i16,
        request: &AddPartitionsToTxnRequest,
        names: &[PartitionName],
    ) -> Vec<ErrorCode> {
        if !names.iter().all(|(topic, _)| self.handles(topic)) {
            let view = self.forwarder.view();
            let code = |(topic, _): &PartitionName| match view.topic(topic) {
                None => ErrorCode::UNKNOWN_TOPIC_OR_PARTITION,
                Some(_) if self.handles(topic) => ErrorCode::OPERATION_NOT_ATTEMPTED,
                Some(_) => ErrorCode::POLICY_VIOLATION,
            };
            return names.iter().map(code).collect();
        }
        let response = self
            .call_transaction(request.v3_and_below_transactional_id.clone(), version, request.clone())
            .await;
        let mut codes = HashMap::new();
        for topic in response.iter().flat_map(|it| &it.results_by_topic_v3_and_below) {
            let results = topic.results_by_partition.iter();
            codes.extend(results.map(|it| ((&*topic.name, it.partition_index), it.partition_error_code)));
        }
        let missing = response.as_ref().err().map_or(UNAVAILABLE, |failure| failure.code);
        names
            .iter()
            .map(|(topic, index)| codes.get(&(&**topic, *index)).copied().unwrap_or(missing))
            .collect()
    }

    /// Commits the authorized `offsets` of a request, and returns an error code for each.
    pub(super) async fn commit(
        &self,
        version: i16,
        request: &OffsetCommitRequest,
        offsets: &[OffsetToCommit],
    ) -> Vec<ErrorCode> {
        let replaced = match self.replaced_topics(offsets.iter().map(|it| it.topic.clone()).collect()).await {
            Ok(replaced) => replaced,
            Err(failure) => return vec![failure.code; offsets.len()],
        };
        let partitions = offsets.iter().filter(|it| !replaced.contains(&it.topic)).map(|it| {
            let partition = OffsetCommitRequestPartition {
                partition_index: it.partition,
                committed_offset: it.offset,
                committed_leader_epoch: self.source_epoch(it.leader_epoch),
                committed_metadata: it.metadata.as_deref().map(Str::from),
            };
            (Str::from(&*it.topic), partition)
        });
        let topics = group(partitions, |name, partitions| OffsetCommitRequestTopic {
            name,
            partitions,
            ..Default::default()
        });
        let request = OffsetCommitRequest { topics, ..request.clone() };
        let response =
            self.call_group(request.group_id.clone(), version.min(OFFSETS_BY_NAME_UNTIL), request).await;
        let mut codes = HashMap::new();
        for topic in response.iter().flat_map(|it| &it.topics) {
            codes.extend(
                topic.partitions.iter().map(|it| ((&*topic.name, it.partition_index), it.error_code)),
            );
        }
        codes_in_order(offsets, &replaced, &codes, response.as_ref().err())
    }

    /// Like [`Relay::commit`], within a transaction.
    pub(super) async fn commit_in_transaction(
        &self,
        version: i16,
        request: &TxnOffsetCommitRequest,
        offsets: &[OffsetToCommit],
    ) -> Vec<ErrorCode> {
        let replaced = match self.replaced_topics(offsets.iter().map(|it| it.topic.clone()).collect()).await {
            Ok(replaced) => replaced,
            Err(failure) => return vec![failure.code; offsets.len()],
        };
        let partitions = offsets.iter().filter(|it| !replaced.contains(&it.topic)).map(|it| {
            let partition = TxnOffsetCommitRequestPartition {
                partition_index: it.partition,
                committed_offset: it.offset,
                committed_leader_epoch: self.source_epoch(it.leader_epoch),
                committed_metadata: it.metadata.as_deref().map(Str::from),
            };
            (Str::from(&*it.topic), partition)
        });
        let topics = group(partitions, |name, partitions| TxnOffsetCommitRequestTopic { name, partitions });
        let request = TxnOffsetCommitRequest { topics, ..request.clone() };
        let response = self.call_group(request.group_id.clone(), version, request).await;
        let mut codes = HashMap::new();
        for topic in response.iter().flat_map(|it| &it.topics) {
            codes.extend(
                topic.partitions.iter().map(|it| ((&*topic.name, it.partition_index), it.error_code)),
            );
        }
        codes_in_order(offsets, &replaced, &codes, response.as_ref().err())
    }

    /// Those of the topics whose copy has other records than the source. The source is asked, because the link's driver needs
    /// seconds to notice a recreated topic.
    async fn replaced_topics(&self, mut names: BTreeSet<Arc<str>>) -> Result<BTreeSet<Arc<str>>, Failure> {
        self.check(UNAVAILABLE)?;
        let now_ms = self.forwarder.now_ms();
        let expected = |name: &str| log::id::parse_id(self.link.topics.get(name)?.source_id.as_deref()?);
        let mut replaced: BTreeSet<_> = names.extract_if(.., |name| self.link.holds(name)).collect();
        names.retain(|name| match (expected(name), self.upstream.topic_ids.lock().get(name)) {
            (None, _) => false,
            (Some(id), Some((found, until_ms))) if now_ms < *until_ms => {
                replaced.extend((*found != Some(id)).then(|| name.clone()));
                false
            }
            (Some(_), _) => true,
        });
        if names.is_empty() {
            return Ok(replaced);
        }
        let wanted: Vec<&str> = names.iter().map(|name| &**name).collect();
        let lookup =
            self.unless_failing_over(self.upstream.metadata(&wanted, false)).await.ok_or(UNAVAILABLE)?;
        let (metadata, _) = lookup.map_err(|error| unavailable(UNAVAILABLE, &error))?;
        let ids: HashMap<_, _> = metadata.topics.iter().map(|it| (it.name.as_deref(), it.topic_id)).collect();
        let mut known = self.upstream.topic_ids.lock();
        known.retain(|_, (_, until_ms)| now_ms < *until_ms);
        for name in &names {
            let found = ids.get(&Some(&**name)).copied().filter(|id| !id.is_nil());
            if found != expected(name) {
                base::mark!("kafka.source_has_replaced_topic");
                replaced.insert(name.clone());
            }
            known.insert(name.clone(), (found, now_ms + TOPIC_ID_MS));
        }
        Ok(replaced)
    }

    /// Removes a leader epoch that may be this cluster's. A consumer that moves back would wait for the source to reach it, or
    /// detect a truncation if the source has the same records under a higher one.
    fn source_epoch(&self, epoch: i32) -> i32 {
        if self.link.demotions > 0 || epoch >= self.link.leader_epoch_floor { -1 } else { epoch }
    }

    /// A group's offsets at the source. `member` is the ID and epoch of a member of a consumer or streams group.
    pub(super) async fn fetch_offsets(
        &self,
        member: Option<(&str, i32)>,
        query: OffsetQuery,
    ) -> Result<Vec<FetchedOffset>, ErrorCode> {
        let (group_id, names_partitions) = (Str::from(&*query.group_id), query.partitions.is_some());
        let mut request = OffsetFetchRequest { require_stable: query.require_stable, ..Default::default() };
        let version = if let Some((member_id, member_epoch)) = member {
            let topic = |name: Arc<str>, partition_indexes| OffsetFetchRequestTopics {
                name: Str::from(&*name),
                partition_indexes,
                ..Default::default()
            };
            let topics = query.partitions.map(|partitions| group(partitions, topic));
            let member_id = Some(member_id.into());
            request.groups =
                vec![OffsetFetchRequestGroup { group_id: group_id.clone(), member_id, member_epoch, topics }];
            OFFSETS_BY_NAME_UNTIL
        } else {
            let topic = |name: Arc<str>, partition_indexes| OffsetFetchRequestTopic {
                name: Str::from(&*name),
                partition_indexes,
            };
            request.topics = query.partitions.map(|partitions| group(partitions, topic));
            request.group_id = group_id.clone();
            OffsetFetchRequest::VERSION_MAX
        };
        let mut response =
            self.call_group(group_id, version, request).await.map_err(|failure| failure.code)?;
        let batched = response.groups.pop().unwrap_or_default();
        if let Some(error) = [response.error_code, batched.error_code].into_iter().find(|it| it.is_error()) {
            return Err(error);
        }
        let mut offsets = Vec::new();
        // The two forms of the response have different types with the same fields.
        macro_rules! add {
            ($topics:expr) => {
                for topic in $topics {
                    let name: Arc<str> = Arc::from(&*topic.name);
                    offsets.extend(topic.partitions.into_iter().map(|it| FetchedOffset {
                        topic: name.clone(),
                        partition: it.partition_index,
                        offset: it.committed_offset,
                        leader_epoch: self.source_epoch(it.committed_leader_epoch),
                        metadata: it.metadata.as_deref().unwrap_or_default().into(),
                        error: it.error_code,
                        unchanged_since_ms: None,
                    }));
                }
            };
        }
        add!(response.topics);
        add!(batched.topics);
        // Consumers name their partitions. Tools that list all offsets do not fetch from them.
        if names_partitions {
            self.require_current_copies(&offsets).await?;
        }
        Ok(offsets)
    }

    /// Fails while this cluster still serves the copy of a topic that the source has replaced. A consumer would read that copy from
    /// its offset in the new topic, and later skip records. The error ends when the link holds the topic.
    async fn require_current_copies(&self, offsets: &[FetchedOffset]) -> Result<(), ErrorCode> {
        let served = offsets.iter().filter(|it| !it.error.is_error() && !self.link.holds(&it.topic));
        let replaced = self.replaced_topics(served.map(|it| it.topic.clone()).collect()).await;
        if replaced.map_err(|_| UNAVAILABLE)?.is_empty() { Ok(()) } else { Err(UNAVAILABLE) }
    }
}

fn codes_in_order(
    offsets: &[OffsetToCommit],
    replaced: &BTreeSet<Arc<str>>,
    codes: &HashMap<(&str, i32), ErrorCode>,
    failure: Option<&Failure>,
) -> Vec<ErrorCode> {
    let missing = failure.map_or(UNAVAILABLE, |failure| failure.code);
    let code = |it: &OffsetToCommit| match replaced.contains(&it.topic) {
        true => REPLACED,
        false => codes.get(&(&*it.topic, it.partition)).copied().unwrap_or(missing),
    };
    offsets.iter().map(code).collect()
}

/// Whether a response says that the broker is no longer the coordinator.
fn has_moved(response: &Response) -> bool {
    let is_moved = |code| matches!(code, ErrorCode::NOT_COORDINATOR | UNAVAILABLE);
    match response {
        Response::JoinGroup(it) => is_moved(it.error_code),
        Response::SyncGroup(it) => is_moved(it.error_code),
        Response::Heartbeat(it) => is_moved(it.error_code),
        Response::ConsumerGroupHeartbeat(it) => is_moved(it.error_code),
        Response::StreamsGroupHeartbeat(it) => is_moved(it.error_code),
        Response::InitProducerId(it) => is_moved(it.error_code),
        Response::AddOffsetsToTxn(it) => is_moved(it.error_code),
        Response::EndTxn(it) => is_moved(it.error_code),
        Response::OffsetFetch(it) => {
            is_moved(it.error_code) || it.groups.iter().any(|it| is_moved(it.error_code))
        }
        Response::OffsetCommit(it) => {
            it.topics.iter().flat_map(|it| &it.partitions).any(|it| is_moved(it.error_code))
        }
        Response::TxnOffsetCommit(it) => {
            it.topics.iter().flat_map(|it| &it.partitions).any(|it| is_moved(it.error_code))
        }
        Response::AddPartitionsToTxn(it) => {
            let mut results = it.results_by_topic_v3_and_below.iter().flat_map(|it| &it.results_by_partition);
            results.any(|it| is_moved(it.partition_error_code))
        }
        // The other requests are rare, so the next one can look up the coordinator again.
        _ => true,
    }
}
