//! A Kafka client of one cluster: routing, retries until a deadline, and the encoding of the workload's records.
use super::long_running::Control;
use super::model::{Check, Model, WriteId};
use super::steps::Group;
use crate::nodes::network::{SimPeers, address};
use bytes::Bytes;
use kafka_wire::messages::fetch::{FetchPartition, FetchTopic, PartitionData};
use kafka_wire::messages::list_offsets::{ListOffsetsPartition, ListOffsetsTopic};
use kafka_wire::messages::metadata::MetadataRequestTopic;
use kafka_wire::messages::offset_fetch::OffsetFetchRequestTopic;
use kafka_wire::messages::{
    FetchRequest, FindCoordinatorRequest, ListOffsetsRequest, MetadataRequest, MetadataResponse,
    OffsetFetchRequest,
};
use kafka_wire::{ErrorCode, Request, Response};
use log::{CheckedBatches, MarkerOutcome, Scratch};
use net::{Lane, Transport};
use std::cell::RefCell;
use std::collections::BTreeMap;
use std::fmt;
use std::ops::Range;
use std::rc::Rc;
use std::time::Duration;

/// The header that has a record's [`WriteId`].
pub(super) const ID_HEADER: &[u8] = b"id";
/// The timestamps with which ListOffsets requests a partition's start and end.
pub(super) const EARLIEST: i64 = -2;
pub(super) const LATEST: i64 = -1;
const LOOKUP_TIMEOUT: Duration = Duration::from_millis(400);
const BACKOFF: Duration = Duration::from_millis(100);
/// The errors that Kafka's clients hide from the application.
const RETRIED: [ErrorCode; 15] = [
    ErrorCode::NOT_LEADER_OR_FOLLOWER,
    ErrorCode::LEADER_NOT_AVAILABLE,
    ErrorCode::UNKNOWN_TOPIC_OR_PARTITION,
    ErrorCode::REQUEST_TIMED_OUT,
    ErrorCode::NETWORK_EXCEPTION,
    ErrorCode::NOT_ENOUGH_REPLICAS,
    ErrorCode::NOT_ENOUGH_REPLICAS_AFTER_APPEND,
    ErrorCode::KAFKA_STORAGE_ERROR,
    ErrorCode::OFFSET_NOT_AVAILABLE,
    ErrorCode::NOT_CONTROLLER,
    ErrorCode::NOT_COORDINATOR,
    ErrorCode::COORDINATOR_NOT_AVAILABLE,
    ErrorCode::COORDINATOR_LOAD_IN_PROGRESS,
    ErrorCode::CONCURRENT_TRANSACTIONS,
    ErrorCode::UNSTABLE_OFFSET_COMMIT,
];

/// The node that a request is for.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Target {
    Controller,
    Leader(&'static str, usize),
    Group(Group),
    Transaction(&'static str),
}

/// Why a request has failed.
#[derive(Clone, Debug)]
pub(super) struct Failure {
    /// The error of the last attempt, if it had a response.
    pub(super) code: Option<ErrorCode>,
    what: String,
}

impl Failure {
    pub(super) fn new(what: impl Into<String>, code: Option<ErrorCode>) -> Failure {
        Failure { code, what: what.into() }
    }
}

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.code {
            Some(code) => write!(f, "{} got {code:?}", self.what),
            None => write!(f, "{} got no response", self.what),
        }
    }
}

pub(super) struct Client {
    pub(super) id: u32,
    pub(super) peers: SimPeers,
    /// The nodes of its cluster.
    pub(super) nodes: Range<usize>,
    pub(super) model: Rc<RefCell<Model>>,
    /// After this time it repeats no request.
    pub(super) deadline_ms: u64,
    pub(super) timeout: Duration,
    /// When the last fault before its creation ended.
    pub(super) faults_ended_ms: u64,
    /// The node whose clock is wrong, or the nodes that can forward a write to it.
    pub(super) wrong_clocks: Range<usize>,
    /// It selects the cluster for each request of a long-running application.
    pub(super) control: Option<Rc<Control>>,
    /// The known node of each target, by the first node of its cluster.
    pub(super) routes: BTreeMap<(usize, Target), usize>,
    pub(super) lookups: usize,
    /// The node that got the last request.
    pub(super) last_node: usize,
    /// How many attempts went to a node in `wrong_clocks`.
    pub(super) attempts_at_wrong_clocks: u64,
    /// How many attempts have an unknown outcome.
    pub(super) unknown_outcomes: u64,
    /// How many requests it has repeated.
    pub(super) retries: u64,
}

impl Client {
    pub(super) fn now_ms(&self) -> u64 {
        self.peers.network.now_ms()
    }

    async fn call(&self, node: usize, request: Request, version: i16, timeout: Duration) -> Option<Response> {
        self.peers.call(&address(node), Lane::Link(self.id), version, request, timeout).await.ok()
    }

    async fn call_next_node(&mut self, request: Request, version: i16) -> Option<Response> {
        self.lookups += 1;
        self.call(self.nodes.start + self.lookups % self.nodes.len(), request, version, LOOKUP_TIMEOUT).await
    }

    /// One attempt. `None` selects all topics.
    pub(super) async fn metadata(&mut self, topic: Option<&str>) -> Option<MetadataResponse> {
        let topics =
            topic.map(|name| vec![MetadataRequestTopic { name: Some(name.into()), ..Default::default() }]);
        let request = MetadataRequest { topics, allow_auto_topic_creation: false, ..Default::default() };
        match self.call_next_node(request.into(), 12).await? {
            Response::Metadata(metadata) => Some(metadata),
            _ => None,
        }
    }

    async fn find_coordinator(&mut self, key: &str, key_type: i8) -> Option<i32> {
        let request = FindCoordinatorRequest { key: key.into(), key_type, ..Default::default() };
        match self.call_next_node(request.into(), 3).await? {
            Response::FindCoordinator(found) if !found.error_code.is_error() => Some(found.node_id),
            _ => None,
        }
    }

    async fn find(&mut self, target: Target) -> Option<usize> {
        let id = match target {
            Target::Controller => self.metadata(None).await?.controller_id,
            Target::Leader(topic, index) => {
                let metadata = self.metadata(Some(topic)).await?;
                let mut partitions = metadata.topics.first()?.partitions.iter();
                partitions.find(|it| it.partition_index as usize == index)?.leader_id
            }
            Target::Group(group) => self.find_coordinator(group.as_str(), 0).await?,
            Target::Transaction(id) => self.find_coordinator(id, 1).await?,
        };
        let node = usize::try_from(id).ok()?;
        if !self.nodes.contains(&node) {
            let text = format!("a client is sent to node {node} of the other cluster for {target:?}");
            self.model.borrow_mut().report(Check::ClientDisrupted, text);
        }
        Some(node)
    }

    /// One attempt.
    pub(super) async fn try_send(
        &mut self,
        target: Target,
        request: Request,
        version: i16,
    ) -> Option<Response> {
        if let Some(control) = &self.control {
            self.nodes = control.pick_cluster();
        }
        let node = match self.routes.remove(&(self.nodes.start, target)) {
            Some(node) => node,
            None => self.find(target).await?,
        };
        let (id, api) = (self.id, request.api());
        self.last_node = node;
        self.attempts_at_wrong_clocks += u64::from(self.wrong_clocks.contains(&node));
        let response = self.call(node, request, version, self.timeout).await;
        let error = response.as_ref().map(error_of);
        let is_unknown = |it| [ErrorCode::REQUEST_TIMED_OUT, ErrorCode::NETWORK_EXCEPTION].contains(&it);
        self.unknown_outcomes += u64::from(error.is_none_or(is_unknown));
        self.peers
            .network
            .note(format_args!("client {id}: {api:?} for {target:?} at node {node}: {error:?}"));
        if error == Some(ErrorCode::NONE) {
            self.routes.insert((self.nodes.start, target), node);
        }
        response
    }

    /// Repeats a request until it succeeds, fails with an error that the application would see, or the deadline passes.
    pub(super) async fn send(
        &mut self,
        target: Target,
        request: impl Into<Request>,
        version: i16,
    ) -> Result<Response, Failure> {
        let request = request.into();
        loop {
            let response = self.try_send(target, request.clone(), version).await;
            let code = response.as_ref().map(error_of);
            if let Some(response) = response.filter(|_| code == Some(ErrorCode::NONE)) {
                return Ok(response);
            }
            let is_final = code.is_some_and(|code| {
                !RETRIED.contains(&code)
                    || (code == ErrorCode::UNKNOWN_TOPIC_OR_PARTITION && target == Target::Controller)
            });
            if is_final || !self.backs_off().await {
                return Err(Failure { code, what: format!("{:?} for {target:?}", request.api()) });
            }
            self.retries += 1;
        }
    }

    /// Waits before another attempt, and returns whether there is time for one.
    pub(super) async fn backs_off(&self) -> bool {
        tokio::time::sleep(BACKOFF).await;
        self.now_ms() < self.deadline_ms
    }

    pub(super) async fn list_offset(
        &mut self,
        topic: &'static str,
        index: usize,
        timestamp: i64,
    ) -> Result<i64, Failure> {
        let partitions =
            vec![ListOffsetsPartition { partition_index: index as i32, timestamp, ..Default::default() }];
        let topics = vec![ListOffsetsTopic { name: topic.into(), partitions }];
        let request = ListOffsetsRequest { replica_id: -1, topics, ..Default::default() };
        match self.send(Target::Leader(topic, index), request, 6).await? {
            Response::ListOffsets(response) => Ok(response.topics[0].partitions[0].offset),
            other => unreachable!("{other:?}"),
        }
    }

    pub(super) async fn fetch(
        &mut self,
        topic: &'static str,
        index: usize,
        fetch_offset: i64,
        is_read_committed: bool,
    ) -> Result<PartitionData, Failure> {
        let partition = index as i32;
        let partitions = vec![FetchPartition {
            partition,
            fetch_offset,
            partition_max_bytes: 1 << 20,
            ..Default::default()
        }];
        let topics = vec![FetchTopic { topic: topic.into(), partitions, ..Default::default() }];
        let request =
            FetchRequest { topics, isolation_level: is_read_committed.into(), ..Default::default() };
        match self.send(Target::Leader(topic, index), request, 10).await? {
            Response::Fetch(mut response) => Ok(response.responses.remove(0).partitions.remove(0)),
            other => unreachable!("{other:?}"),
        }
    }

    pub(super) async fn committed_offset(
        &mut self,
        group: Group,
        topic: &'static str,
        index: usize,
        require_stable: bool,
    ) -> Result<i64, Failure> {
        let topics =
            Some(vec![OffsetFetchRequestTopic { name: topic.into(), partition_indexes: vec![index as i32] }]);
        let request = OffsetFetchRequest {
            group_id: group.as_str().into(),
            topics,
            require_stable,
            ..Default::default()
        };
        match self.send(Target::Group(group), request, 7).await? {
            Response::OffsetFetch(response) => Ok(response.topics[0].partitions[0].committed_offset),
            other => unreachable!("{other:?}"),
        }
    }
}

/// The content of a batch. Each batch of the workload has one record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Content {
    Record {
        id: WriteId,
        is_transactional: bool,
    },
    Marker {
        commits: bool,
    },
    /// Compaction has removed its record.
    Empty,
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Entry {
    /// The batch's last offset.
    pub(super) offset: i64,
    pub(super) leader_epoch: i32,
    pub(super) producer_id: i64,
    pub(super) content: Content,
}

/// The intact batches at the start of a response, a segment or an object.
pub(super) fn entries(bytes: Bytes) -> Vec<Entry> {
    let entry = |batch: log::Batch| {
        let (header, mut scratch) = (batch.header(), Scratch::new());
        let record = batch.records(&mut scratch).ok().and_then(|mut all| all.next()?.ok());
        let id = record.and_then(|it| std::str::from_utf8(it.header(ID_HEADER)??).ok()?.parse().ok());
        let content = match (MarkerOutcome::of(&batch), id) {
            (Some(marker), _) => Content::Marker { commits: marker.commits },
            (None, Some(id)) => Content::Record { id, is_transactional: header.is_transactional() },
            (None, None) => Content::Empty,
        };
        let (offset, leader_epoch) = (header.next_offset() - 1, header.partition_leader_epoch);
        Entry { offset, leader_epoch, producer_id: header.producer_id, content }
    };
    CheckedBatches::new(bytes).map_while(Result::ok).map(entry).collect()
}

/// All intact batches of a segment. A node neither reads nor repairs a corrupt batch below its log start offset, and appends after it.
pub(super) fn stored_entries(segment: Bytes) -> Vec<Entry> {
    let (mut found, mut position) = (Vec::new(), 0);
    while position < segment.len() {
        let rest = segment.slice(position..);
        let intact = CheckedBatches::new(rest.clone()).map_while(Result::ok);
        let size: usize = intact.map(|batch| batch.size()).sum();
        found.extend(entries(rest.slice(..size)));
        position += size.max(1);
    }
    found
}

/// Ignores the leader epoch, because two leaders can append the same batch when a producer retries.
impl PartialEq for Entry {
    fn eq(&self, other: &Self) -> bool {
        (self.offset, self.producer_id, &self.content) == (other.offset, other.producer_id, &other.content)
    }
}

impl Eq for Entry {}

impl Entry {
    pub(super) fn id(&self) -> Option<WriteId> {
        if let Content::Record { id, .. } = self.content { Some(id) } else { None }
    }
}

/// The error in the response to a request for one topic or partition.
pub(super) fn error_of(response: &Response) -> ErrorCode {
    match response {
        Response::Produce(it) => it.responses[0].partition_responses[0].error_code,
        Response::Fetch(it) => it.responses.first().map_or(it.error_code, |it| it.partitions[0].error_code),
        Response::ListOffsets(it) => it.topics[0].partitions[0].error_code,
        Response::InitProducerId(it) => it.error_code,
        Response::AddPartitionsToTxn(it) => {
            it.results_by_topic_v3_and_below[0].results_by_partition[0].partition_error_code
        }
        Response::AddOffsetsToTxn(it) => it.error_code,
        Response::TxnOffsetCommit(it) => it.topics[0].partitions[0].error_code,
        Response::EndTxn(it) => it.error_code,
        Response::JoinGroup(it) => it.error_code,
        Response::SyncGroup(it) => it.error_code,
        Response::LeaveGroup(it) => it.error_code,
        Response::ConsumerGroupHeartbeat(it) => it.error_code,
        Response::OffsetCommit(it) => it.topics[0].partitions[0].error_code,
        Response::OffsetFetch(it) if it.error_code.is_error() => it.error_code,
        Response::OffsetFetch(it) => it.topics[0].partitions[0].error_code,
        Response::CreateTopics(it) => it.topics[0].error_code,
        Response::CreatePartitions(it) => it.results[0].error_code,
        Response::DeleteTopics(it) => it.responses[0].error_code,
        Response::DeleteRecords(it) => it.topics[0].partitions[0].error_code,
        Response::IncrementalAlterConfigs(it) => it.responses[0].error_code,
        Response::AlterPartitionReassignments(it) => it.error_code,
        Response::DescribeConfigs(it) => it.results[0].error_code,
        Response::ShareGroupHeartbeat(it) => it.error_code,
        Response::ShareFetch(it) => {
            let mut partitions = it.responses.iter().flat_map(|it| &it.partitions);
            partitions.next().map_or(it.error_code, |it| it.error_code)
        }
        Response::ShareAcknowledge(it) => {
            let mut partitions = it.responses.iter().flat_map(|it| &it.partitions);
            partitions.next().map_or(it.error_code, |it| it.error_code)
        }
        Response::DescribeShareGroupOffsets(it) => {
            let partitions = it.groups[0].topics.iter().flat_map(|it| &it.partitions);
            partitions.map(|it| it.error_code).find(|it| it.is_error()).unwrap_or(it.groups[0].error_code)
        }
        _ => ErrorCode::UNKNOWN_SERVER_ERROR,
    }
}
