//! The common part of simulated Kafka clients: one request at a time, metadata, and reconnection.
//!
//! Invariant: at most one request is in flight, and responses on an abandoned connection are ignored.
use super::committer::Committer;
use super::consumer::Consumer;
use super::member::{Member, Protocol};
use super::producer::Producer;
use super::share_consumer::ShareConsumer;
use super::transactor::Transactor;
use super::{PARTITIONS, SHARERS, TOPIC, Tally};
use crate::nodes::network::{Network, Packet};
use crate::nodes::plan::Plan;
use crate::nodes::random::SeededRandom;
use crate::nodes::scenario::Scenario;
use bytes::Bytes;
use kafka_wire::messages::create_topics::{CreatableTopic, CreatableTopicConfig};
use kafka_wire::messages::metadata::MetadataRequestTopic;
use kafka_wire::messages::{CreateTopicsRequest, MetadataRequest, MetadataResponse};
use kafka_wire::{ApiKey, ErrorCode, Request, RequestHeader, Response, Str, decode_response};
use std::collections::BTreeMap;
use std::sync::Arc;

/// The ID of the first Kafka client; lower IDs are ZooKeeper clients.
pub(in crate::nodes) const FIRST_CLIENT: usize = 100;
/// The request timeout.
const TIMEOUT_MS: u64 = 1_500;
/// The backoff after an error.
const BACKOFF_MS: u64 = 30;
const METADATA_VERSION: i16 = 9;
const CREATE_VERSION: i16 = 6;
/// The timeout for creating the topic.
const CREATE_TIMEOUT_MS: i32 = 500;

/// A request with its version.
pub(super) type VersionedRequest = (Request, i16);

/// The kind of client.
pub(super) enum Role {
    Producer(Producer),
    Sharer(ShareConsumer),
    Consumer(Consumer),
    Committer(Committer),
    Member(Member),
    Transactor(Transactor),
}

struct Flight {
    api: ApiKey,
    version: i16,
    sent_ms: u64,
}

/// A client.
pub(in crate::nodes) struct Agent {
    id: usize,
    network: Arc<Network>,
    rng: SeededRandom,
    nodes: usize,
    think_ms: u64,
    connection: u64,
    node: usize,
    flight: Option<Flight>,
    wait_until_ms: u64,
    /// The leader of each partition; empty if the metadata must be refreshed.
    leaders: BTreeMap<i32, usize>,
    /// The latest leader epoch seen for each partition.
    epochs: BTreeMap<i32, i32>,
    role: Role,
}

impl Agent {
    /// The Kafka clients of a run.
    pub(in crate::nodes) fn all(plan: &Plan, network: &Arc<Network>, rng: &mut SeededRandom) -> Vec<Agent> {
        let agents = plan.agents.filter(|_| plan.scenario.has_one_history());
        let Some((producers, consumers)) = agents else { return Vec::new() };
        let mut roles: Vec<Role> = (0..producers).map(|id| Role::Producer(Producer::new(id))).collect();
        roles.extend((0..=consumers).map(|index| Role::Consumer(Consumer::new(index == consumers))));
        roles.push(Role::Committer(Committer::new(roles.len())));
        for is_v2 in [false, true] {
            roles.push(Role::Transactor(Transactor::new(
                roles.len(),
                is_v2,
                matches!(plan.scenario, Scenario::PowerOutage | Scenario::UncleanElection),
            )));
        }
        if plan.has_groups {
            for protocol in Protocol::ALL.repeat(PARTITIONS as usize) {
                roles.push(Role::Member(Member::new(roles.len(), protocol, plan.settings.expires_often)));
            }
            for _ in 0..SHARERS {
                roles.push(Role::Sharer(ShareConsumer::new(roles.len())));
            }
        }
        roles
            .into_iter()
            .enumerate()
            .map(|(id, role)| Agent::new(id, network.clone(), rng.fork(), plan, role))
            .collect()
    }

    fn new(id: usize, network: Arc<Network>, rng: SeededRandom, plan: &Plan, role: Role) -> Agent {
        // A fetch from the bucket returns at most one of the tiny segments.
        let never_pauses = plan.settings.tiering.is_some() && matches!(role, Role::Consumer(_));
        Agent {
            id: FIRST_CLIENT + id,
            network,
            rng,
            nodes: plan.nodes,
            think_ms: if never_pauses { 0 } else { plan.think_ms },
            connection: 0,
            node: 0,
            flight: None,
            wait_until_ms: 0,
            leaders: BTreeMap::new(),
            epochs: BTreeMap::new(),
            role,
        }
    }

    pub(in crate::nodes) fn is_producer(&self) -> bool {
        matches!(self.role, Role::Producer(_))
    }

    pub(in crate::nodes) fn is_consumer(&self) -> bool {
        matches!(self.role, Role::Consumer(_))
    }

    pub(in crate::nodes) fn reads_records(&self) -> bool {
        matches!(self.role, Role::Consumer(_) | Role::Sharer(_))
    }

    pub(in crate::nodes) fn is_committer(&self) -> bool {
        matches!(self.role, Role::Committer(_))
    }

    /// A consumer reads everything again, which shows whether it has changed.
    pub(in crate::nodes) fn rewind(&mut self) {
        if let Role::Consumer(consumer) = &mut self.role {
            consumer.rewind();
            self.lose(0);
        }
    }

    /// All replicas have lost their unflushed records. Producers of transaction version 2 and group members continue unaware of it.
    pub(in crate::nodes) fn forget_unflushed(&mut self) {
        self.lose(0);
        match &mut self.role {
            Role::Producer(producer) => *producer = Producer::new(self.id - FIRST_CLIENT),
            Role::Consumer(consumer) => consumer.rewind(),
            Role::Committer(committer) => committer.change_group(),
            Role::Sharer(sharer) => sharer.rejoin(),
            Role::Transactor(transactor) => transactor.restart_if_v1(),
            _ => {}
        }
    }

    /// Stops producing new records.
    pub(in crate::nodes) fn become_idle(&mut self) {
        match &mut self.role {
            Role::Sharer(sharer) => sharer.become_idle(),
            Role::Producer(producer) => producer.become_idle(),
            Role::Committer(committer) => committer.become_idle(),
            Role::Member(member) => member.become_idle(),
            Role::Transactor(transactor) => transactor.become_idle(),
            Role::Consumer(_) => self.rewind(),
        }
    }

    /// Whether the client has no unacknowledged batch and no committed record left to consume.
    pub(in crate::nodes) fn is_done(&self, ends: &BTreeMap<i32, i64>) -> bool {
        match &self.role {
            Role::Sharer(sharer) => sharer.is_at(ends),
            Role::Producer(producer) => producer.is_idle(),
            Role::Consumer(consumer) => consumer.is_at(ends),
            Role::Committer(committer) => committer.is_done(),
            Role::Member(_) => true,
            Role::Transactor(transactor) => transactor.is_done(),
        }
    }

    /// How many batches were acknowledged, or read.
    pub(in crate::nodes) fn progress(&self) -> u64 {
        match &self.role {
            Role::Sharer(sharer) => sharer.confirmed(),
            Role::Producer(producer) => producer.acknowledged(),
            Role::Consumer(consumer) => consumer.consumed(),
            Role::Committer(committer) => committer.acknowledged(),
            Role::Member(member) => member.acknowledged(),
            Role::Transactor(transactor) => transactor.committed(),
        }
    }

    /// Performs the client's actions that are due.
    pub(in crate::nodes) fn tick(&mut self, now_ms: u64, tally: &mut Tally) {
        if let Some(flight) = &self.flight {
            if now_ms > flight.sent_ms + TIMEOUT_MS {
                self.lose(now_ms);
            }
            return;
        }
        if now_ms < self.wait_until_ms {
            return;
        }
        let any = self.rng.index(self.nodes);
        if self.leaders.is_empty() {
            if let Role::Consumer(consumer) = &mut self.role {
                consumer.forget_shown();
            }
            return self.send(any, metadata(), now_ms);
        }
        let request = match &mut self.role {
            Role::Sharer(sharer) => sharer.next(&mut self.rng, &self.leaders, tally),
            Role::Producer(producer) => producer.next(&mut self.rng, &self.leaders, now_ms, tally),
            Role::Consumer(consumer) => consumer.next(&self.leaders, &self.epochs),
            Role::Committer(committer) => committer.next(&mut self.rng, now_ms),
            Role::Member(member) => member.next(&mut self.rng, now_ms, &mut tally.owners),
            Role::Transactor(transactor) => transactor.next(&mut self.rng, &self.leaders, now_ms, tally),
        };
        match request {
            Some((node, next_request)) => self.send(node.unwrap_or(any), next_request, now_ms),
            None => self.wait_until_ms = now_ms + BACKOFF_MS,
        }
    }

    /// Handles a response; `None` means that the socket was closed.
    pub(in crate::nodes) fn receive(
        &mut self,
        (connection, run): (u64, u64),
        frame: Option<Bytes>,
        now_ms: u64,
        tally: &mut Tally,
    ) -> Result<(), String> {
        if connection != self.connection {
            return Ok(());
        }
        let Some(frame) = frame else {
            self.lose(now_ms);
            return Ok(());
        };
        let Some(flight) = self.flight.take() else { return Ok(()) };
        let decoded = decode_response(flight.api, flight.version, frame);
        let (_, mut response) =
            decoded.map_err(|error| format!("a response to {:?} is none: {error}", flight.api))?;
        if let Some(mutant) = self.network.mutant() {
            mutant.mutate_response(&mut response);
        }
        self.network.note(format_args!("kafka client {}: {}", self.id, shown(&response)));
        let succeeded = match response {
            Response::Metadata(metadata) => self.learn(&metadata, now_ms),
            // The next metadata response shows whether it succeeded.
            Response::CreateTopics(_) => false,
            response => match &mut self.role {
                Role::Sharer(sharer) => sharer.receive(response, tally)?,
                Role::Producer(producer) => producer.receive(response, tally)?,
                Role::Consumer(consumer) => consumer.receive(response, run, tally)?,
                Role::Committer(committer) => committer.receive(response)?,
                Role::Member(member) => member.receive(response, &mut tally.owners)?,
                Role::Transactor(transactor) => transactor.receive(response, tally)?,
            },
        };
        self.wait_until_ms =
            self.wait_until_ms.max(now_ms + self.rng.below(self.think_ms * if succeeded { 1 } else { 4 }));
        if !succeeded {
            self.leaders.clear();
            self.wait_until_ms = self.wait_until_ms.max(now_ms + BACKOFF_MS);
        }
        Ok(())
    }

    /// Updates the partition leaders from the metadata, or creates the topic. Like Kafka's clients
    /// (`Metadata.updateLatestMetadata`), a consumer ignores a leader with an older epoch than it has seen, which an isolated
    /// node may still report. Producers accept such leaders, to test that a deposed leader acknowledges nothing.
    fn learn(&mut self, metadata: &MetadataResponse, now_ms: u64) -> bool {
        let topic = metadata.topics.first();
        if topic.is_none_or(|topic| topic.error_code == ErrorCode::UNKNOWN_TOPIC_OR_PARTITION) {
            if matches!(self.role, Role::Producer(_)) && metadata.brokers.len() >= self.nodes.min(3) {
                let (node, request) = (self.rng.index(self.nodes), create(self.nodes));
                self.send(node, request, now_ms);
            } else {
                self.wait_until_ms = now_ms + BACKOFF_MS;
            }
            return true;
        }
        let partitions = topic.map_or(&[][..], |topic| &topic.partitions);
        let consumes = matches!(self.role, Role::Consumer(_));
        self.leaders.clear();
        for partition in partitions {
            let (index, epoch) = (partition.partition_index, partition.leader_epoch);
            let newest = self.epochs.entry(index).or_insert(epoch);
            *newest = epoch.max(*newest);
            if let Ok(leader) = usize::try_from(partition.leader_id)
                && (epoch == *newest || !consumes)
            {
                self.leaders.insert(index, leader);
            }
        }
        // Every partition must have a leader, so that no client waits for a leaderless one.
        self.leaders.len() == PARTITIONS as usize
    }

    fn send(&mut self, node: usize, (mut request, version): VersionedRequest, now_ms: u64) {
        if let Some(mutant) = self.network.mutant() {
            mutant.mutate_request(&mut request);
        }
        if node != self.node {
            self.connection += 1;
            self.node = node;
        }
        let header = RequestHeader {
            api: request.api(),
            version,
            correlation_id: 0,
            client_id: Some(Str::from(format!("client{}", self.id))),
        };
        let chunks = request.to_frame(&header).expect("the simulator builds requests that can be encoded");
        let frame = Bytes::from(chunks.concat()).slice(4..);
        self.flight = Some(Flight { api: header.api, version, sent_ms: now_ms });
        let (client, connection) = (self.id, self.connection);
        self.network.carry(Packet::KafkaRequest { node, client, connection, frame });
    }

    fn lose(&mut self, now_ms: u64) {
        self.flight = None;
        self.connection += 1;
        self.leaders.clear();
        match &mut self.role {
            Role::Committer(committer) => committer.forget_coordinator(),
            Role::Member(member) => member.forget_coordinator(),
            Role::Transactor(transactor) => transactor.forget_coordinators(),
            Role::Sharer(sharer) => sharer.forget_nodes(),
            Role::Producer(_) | Role::Consumer(_) => {}
        }
        self.wait_until_ms = now_ms + BACKOFF_MS + self.think_ms;
    }
}

/// Formats a response for the trace, without records, which would be too long.
fn shown(response: &Response) -> String {
    match response {
        Response::Fetch(fetch) => {
            let partitions = fetch.responses.iter().flat_map(|topic| &topic.partitions);
            let shown: Vec<String> = partitions
                .map(|one| {
                    let bytes = one.records.as_ref().map_or(0, |records| records.len());
                    format!(
                        "{} {:?} hw {} stable {} {bytes} bytes",
                        one.partition_index, one.error_code, one.high_watermark, one.last_stable_offset
                    )
                })
                .collect();
            format!("fetched {:?} {}", fetch.error_code, shown.join(", "))
        }
        Response::ShareFetch(fetch) => {
            let partitions = fetch.responses.iter().flat_map(|topic| &topic.partitions);
            let shown = partitions.map(|one| {
                (one.partition_index, one.error_code, one.acknowledge_error_code, &one.acquired_records)
            });
            format!("shared {:?} {:?}", fetch.error_code, shown.collect::<Vec<_>>())
        }
        Response::Metadata(metadata) => {
            let partitions = metadata.topics.iter().flat_map(|topic| &topic.partitions);
            format!("leaders {:?}", partitions.map(|it| (it.leader_id, it.leader_epoch)).collect::<Vec<_>>())
        }
        response => format!("{response:?}"),
    }
}

pub(super) fn metadata() -> VersionedRequest {
    let topic = MetadataRequestTopic { name: Some(Str::from(TOPIC)), ..Default::default() };
    let request =
        MetadataRequest { topics: Some(vec![topic]), allow_auto_topic_creation: false, ..Default::default() };
    (Request::Metadata(request), METADATA_VERSION)
}

/// The configuration with which the topic is created.
pub(in crate::nodes) fn topic_config(nodes: usize) -> Vec<(&'static str, &'static str)> {
    // Small segments, so that there are index files and producer snapshots.
    vec![("min.insync.replicas", if nodes > 1 { "2" } else { "1" }), ("internal.segment.bytes", "4096")]
}

pub(in crate::nodes) fn create(nodes: usize) -> VersionedRequest {
    let replicas = nodes.min(3);
    let config = |(name, value): (&str, &str)| CreatableTopicConfig {
        name: Str::from(name),
        value: Some(Str::from(value)),
    };
    let configs = topic_config(nodes).into_iter().map(config).collect();
    let topic = CreatableTopic {
        name: Str::from(TOPIC),
        num_partitions: PARTITIONS,
        replication_factor: replicas as i16,
        configs,
        ..Default::default()
    };
    let request =
        CreateTopicsRequest { topics: vec![topic], timeout_ms: CREATE_TIMEOUT_MS, ..Default::default() };
    (Request::CreateTopics(request), CREATE_VERSION)
}
