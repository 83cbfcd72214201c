//! A Kafka client that can move between the two clusters with any request.
use super::records::{Log, Record, Records};
use crate::nodes::kafka::{PARTITIONS, TOPIC};
use crate::nodes::network::{SimPeers, address};
use crate::nodes::random::SeededRandom;
use base::Mutex;
use kafka_wire::messages::fetch::{FetchPartition, FetchTopic, PartitionData};
use kafka_wire::messages::metadata::MetadataRequestTopic;
use kafka_wire::messages::offset_fetch::OffsetFetchRequestTopic;
use kafka_wire::messages::{FetchRequest, FindCoordinatorRequest, MetadataRequest, OffsetFetchRequest};
use kafka_wire::{ErrorCode, Request, Response};
use net::{Lane, Transport};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

pub(super) const GROUP: &str = "group";
/// A topic with one partition, whose records are deleted as soon as retention may do so.
pub(super) const EXPIRING_TOPIC: &str = "expiring";
/// The errors that Kafka's clients hide from the application.
const RETRIED: [ErrorCode; 14] = [
    ErrorCode::NOT_LEADER_OR_FOLLOWER,
    ErrorCode::LEADER_NOT_AVAILABLE,
    ErrorCode::UNKNOWN_TOPIC_OR_PARTITION,
    ErrorCode::REQUEST_TIMED_OUT,
    ErrorCode::NETWORK_EXCEPTION,
    ErrorCode::NOT_ENOUGH_REPLICAS,
    ErrorCode::NOT_ENOUGH_REPLICAS_AFTER_APPEND,
    ErrorCode::KAFKA_STORAGE_ERROR,
    ErrorCode::OFFSET_NOT_AVAILABLE,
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
    Leader(i32),
    ExpiringLeader,
    Group,
    Transaction(&'static str),
}

pub(super) struct Client {
    pub(super) id: u32,
    pub(super) peers: SimPeers,
    pub(super) rng: SeededRandom,
    pub(super) records: Arc<Mutex<Records>>,
    /// Its cluster, unless it uses those that [`Records::clusters`] names.
    pub(super) cluster: Option<usize>,
    pub(super) timeout: Duration,
    /// The timestamp of its records.
    pub(super) timestamp_ms: i64,
    pub(super) routes: BTreeMap<(usize, Target), usize>,
    /// How many requests it has repeated. The first attempt of such a request may still arrive.
    pub(super) retries: u64,
    /// How many requests had no response.
    pub(super) timeouts: u64,
}

impl Client {
    pub(super) async fn pause(&mut self, most_ms: u64) {
        tokio::time::sleep(Duration::from_millis(self.rng.between(most_ms / 4, most_ms))).await;
    }

    async fn call(&self, node: usize, request: Request, version: i16, timeout: Duration) -> Option<Response> {
        self.peers.call(&address(node), Lane::Link(self.id), version, request, timeout).await.ok()
    }

    async fn find(&mut self, cluster: usize, target: Target) -> Option<usize> {
        let size = self.peers.nodes / 2;
        let coordinator = |key: &str, key_type| {
            (FindCoordinatorRequest { key: key.into(), key_type, ..Default::default() }.into(), 3)
        };
        let (topic, target) = match target {
            Target::ExpiringLeader => (EXPIRING_TOPIC, Target::Leader(0)),
            _ => (TOPIC, target),
        };
        let topics = Some(vec![MetadataRequestTopic { name: Some(topic.into()), ..Default::default() }]);
        let (request, version) = match target {
            Target::Group => coordinator(GROUP, 0),
            Target::Transaction(id) => coordinator(id, 1),
            _ => {
                (MetadataRequest { topics, allow_auto_topic_creation: false, ..Default::default() }.into(), 9)
            }
        };
        let any = cluster * size + self.rng.index(size);
        let id = match (self.call(any, request, version, Duration::from_millis(500)).await?, target) {
            (Response::FindCoordinator(found), _) if !found.error_code.is_error() => found.node_id,
            (Response::Metadata(metadata), Target::Leader(index)) => {
                metadata.topics.first()?.partitions.iter().find(|it| it.partition_index == index)?.leader_id
            }
            (Response::Metadata(metadata), _) => metadata.controller_id,
            _ => return None,
        };
        let node = usize::try_from(id).ok()?;
        assert_eq!(node / size, cluster, "a client is sent to the other cluster for {target:?}");
        Some(node)
    }

    /// One attempt.
    pub(super) async fn try_send(
        &mut self,
        target: Target,
        request: Request,
        version: i16,
    ) -> Option<Response> {
        let cluster = self.cluster.unwrap_or_else(|| *self.rng.pick(self.records.lock().clusters));
        let node = match self.routes.remove(&(cluster, target)) {
            Some(node) => node,
            None => self.find(cluster, target).await?,
        };
        let (id, api) = (self.id, request.api());
        let response = self.call(node, request, version, self.timeout).await;
        let error = response.as_ref().map(error_of);
        self.timeouts += u64::from(response.is_none());
        self.peers
            .network
            .note(format_args!("client {id}: {api:?} for {target:?} at node {node}: {error:?}"));
        if error == Some(ErrorCode::NONE) && target != Target::Controller {
            self.routes.insert((cluster, target), node);
        }
        response
    }

    /// Repeats a request until it succeeds, or fails with an error that the application would see.
    pub(super) async fn send(
        &mut self,
        target: Target,
        request: Request,
        version: i16,
    ) -> Result<Response, String> {
        loop {
            if let Some(response) = self.try_send(target, request.clone(), version).await {
                match error_of(&response) {
                    ErrorCode::NONE => return Ok(response),
                    error if RETRIED.contains(&error) => {}
                    _ => return Err(format!("client {} got {response:?} for {target:?}", self.id)),
                }
            }
            self.retries += 1;
            self.pause(120).await;
        }
    }

    pub(super) async fn fetch(&mut self, partition: i32, fetch_offset: i64) -> Result<PartitionData, String> {
        let partitions = vec![FetchPartition {
            partition,
            fetch_offset,
            partition_max_bytes: 1 << 20,
            ..Default::default()
        }];
        let topics = vec![FetchTopic { topic: TOPIC.into(), partitions, ..Default::default() }];
        match self
            .send(Target::Leader(partition), FetchRequest { topics, ..Default::default() }.into(), 10)
            .await?
        {
            Response::Fetch(mut response) => Ok(response.responses.remove(0).partitions.remove(0)),
            other => Err(format!("unexpected {other:?}")),
        }
    }

    /// All partitions up to their high watermarks.
    pub(super) async fn read_logs(&mut self) -> Result<Vec<Log>, String> {
        let mut logs = Vec::new();
        for partition in 0..PARTITIONS {
            let mut records = Vec::new();
            loop {
                let data = self.fetch(partition, records.len() as i64).await?;
                records.extend(Record::all_in(&data, records.len())?);
                if records.len() as i64 >= data.high_watermark {
                    logs.push(Log { records, is_stable: data.last_stable_offset == data.high_watermark });
                    break;
                }
            }
        }
        Ok(logs)
    }

    pub(super) async fn committed_offset(&mut self, partition: i32) -> Result<i64, String> {
        let topics =
            Some(vec![OffsetFetchRequestTopic { name: TOPIC.into(), partition_indexes: vec![partition] }]);
        let request =
            OffsetFetchRequest { group_id: GROUP.into(), topics, require_stable: true, ..Default::default() };
        match self.send(Target::Group, request.into(), 7).await? {
            Response::OffsetFetch(response) => Ok(response.topics[0].partitions[0].committed_offset),
            other => Err(format!("unexpected {other:?}")),
        }
    }
}

/// The error in the response to a request for one partition.
pub(super) fn error_of(response: &Response) -> ErrorCode {
    match response {
        Response::Produce(it) => it.responses[0].partition_responses[0].error_code,
        Response::Fetch(it) => it.responses.first().map_or(it.error_code, |it| it.partitions[0].error_code),
        Response::InitProducerId(it) => it.error_code,
        Response::AddPartitionsToTxn(it) => {
            it.results_by_topic_v3_and_below[0].results_by_partition[0].partition_error_code
        }
        Response::EndTxn(it) => it.error_code,
        Response::ConsumerGroupHeartbeat(it) => it.error_code,
        Response::OffsetCommit(it) => it.topics[0].partitions[0].error_code,
        Response::OffsetFetch(it) if it.error_code.is_error() => it.error_code,
        Response::OffsetFetch(it) => it.topics[0].partitions[0].error_code,
        Response::CreateTopics(it) => it.topics[0].error_code,
        Response::AlterPartitionReassignments(it) => it.error_code,
        _ => ErrorCode::UNKNOWN_SERVER_ERROR,
    }
}
