//! A client with outdated metadata and no leader epochs: it sends requests to any node, whether that leads or not.
//!
//! Invariants that it checks: no node reports an acknowledged offset as out of range, and a node that has been isolated from its
//! peers for longer than its session timeout serves no request from its view of the cluster.
use super::{PARTITIONS, TOPIC, Tally};
use crate::nodes::network::{Network, Packet};
use crate::nodes::random::SeededRandom;
use bytes::Bytes;
use kafka_wire::messages::fetch::{FetchPartition, FetchTopic};
use kafka_wire::messages::list_offsets::{ListOffsetsPartition, ListOffsetsTopic};
use kafka_wire::messages::offset_for_leader_epoch::{OffsetForLeaderPartition, OffsetForLeaderTopic};
use kafka_wire::messages::{
    FetchRequest, FindCoordinatorRequest, ListOffsetsRequest, OffsetFetchRequest, OffsetForLeaderEpochRequest,
};
use kafka_wire::{ErrorCode, Request, RequestHeader, Response, Str, decode_response};
use std::sync::Arc;

/// The prober's number among the clients.
pub(in crate::nodes) const PROBER: usize = 91;
/// The time between two requests, while a node is cut off and otherwise.
const INTERVAL_MS: (u64, u64) = (20, 100);
/// How long it waits for a response.
const TIMEOUT_MS: u64 = 300;

/// The request in flight.
struct Probe {
    node: usize,
    header: RequestHeader,
    /// The partition and the offset of a fetch.
    position: (i32, i64),
    was_expired: bool,
}

/// The client.
pub(in crate::nodes) struct Prober {
    network: Arc<Network>,
    rng: SeededRandom,
    nodes: usize,
    connection: u64,
    probe: Option<Probe>,
    sent_ms: u64,
}

impl Prober {
    pub(in crate::nodes) fn new(network: Arc<Network>, rng: SeededRandom, nodes: usize) -> Prober {
        Prober { network, rng, nodes, connection: 0, probe: None, sent_ms: 0 }
    }

    /// Ignores the response to the request in flight.
    pub(in crate::nodes) fn disconnect(&mut self) {
        self.probe = None;
    }

    /// Sends the next request if it is due. `expired` is a node that has been cut off for longer than its session lasts.
    pub(in crate::nodes) fn tick(&mut self, now_ms: u64, tally: &Tally, expired: Option<usize>) {
        let interval_ms = if expired.is_some() { INTERVAL_MS.0 } else { INTERVAL_MS.1 };
        if now_ms < self.sent_ms + if self.probe.is_some() { TIMEOUT_MS } else { interval_ms } {
            return;
        }
        let node = expired.unwrap_or_else(|| self.rng.index(self.nodes));
        let partition = self.rng.index(PARTITIONS as usize) as i32;
        let end = tally.acknowledged_end(partition);
        let position = match tally.log_starts.get(&partition) {
            Some(start) if self.rng.chance(500) => {
                (partition, self.rng.between(*start as u64, end as u64) as i64)
            }
            _ => (partition, end),
        };
        let (request, version) = self.request(position, expired.is_some());
        let header = RequestHeader { api: request.api(), version, correlation_id: 0, client_id: None };
        let chunks = request.to_frame(&header).expect("the simulator builds requests that can be encoded");
        let frame = Bytes::from(chunks.concat()).slice(4..);
        self.connection += 1;
        self.network.carry(Packet::KafkaRequest { node, client: PROBER, connection: self.connection, frame });
        self.probe = Some(Probe { node, header, position, was_expired: expired.is_some() });
        self.sent_ms = now_ms;
    }

    fn request(&mut self, (partition, fetch_offset): (i32, i64), is_any_api: bool) -> (Request, i16) {
        let (topic, group_id) = (Str::from(TOPIC), Str::from(format!("probed{partition}")));
        match self.rng.below(if is_any_api { 7 } else { 1 }) {
            0 | 1 => {
                let partitions = vec![FetchPartition { partition, fetch_offset, ..Default::default() }];
                let topics = vec![FetchTopic { topic, partitions, ..Default::default() }];
                (FetchRequest { topics, ..Default::default() }.into(), 12)
            }
            2 => {
                let latest =
                    ListOffsetsPartition { partition_index: partition, timestamp: -1, ..Default::default() };
                let topics = vec![ListOffsetsTopic { name: topic, partitions: vec![latest] }];
                (ListOffsetsRequest { replica_id: -1, topics, ..Default::default() }.into(), 6)
            }
            3 => {
                let partitions = vec![OffsetForLeaderPartition { partition, ..Default::default() }];
                let topics = vec![OffsetForLeaderTopic { topic, partitions }];
                (OffsetForLeaderEpochRequest { replica_id: -1, topics }.into(), 4)
            }
            4 => (FindCoordinatorRequest { key: group_id, ..Default::default() }.into(), 2),
            5 => (OffsetFetchRequest { group_id, topics: None, ..Default::default() }.into(), 5),
            _ => super::agent::metadata(),
        }
    }

    /// Checks a response; no frame means that the connection was closed.
    pub(in crate::nodes) fn receive(
        &mut self,
        connection: u64,
        frame: Option<Bytes>,
        tally: &Tally,
        expired: Option<usize>,
    ) -> Result<(), String> {
        let probe = self.probe.take_if(|_| connection == self.connection);
        let Some((Probe { node, header, position, was_expired }, frame)) = probe.zip(frame) else {
            return Ok(());
        };
        let (_, mut response) = decode_response(header.api, header.version, frame)
            .map_err(|error| format!("a {} response cannot be decoded: {error}", header.api))?;
        if let Some(mutant) = self.network.mutant() {
            mutant.mutate_response(&mut response);
        }
        match error_of(&response) {
            Some(ErrorCode::OFFSET_OUT_OF_RANGE) if position.1 >= tally.log_start(position.0) => {
                Err(format!(
                    "node {node} says that the acknowledged offset {}/{} is out of range",
                    position.0, position.1
                ))
            }
            Some(ErrorCode::NONE) if was_expired && expired == Some(node) => Err(format!(
                "node {node} is cut off and its session has expired, but it responds with {response:?}"
            )),
            _ => Ok(()),
        }
    }
}

fn error_of(response: &Response) -> Option<ErrorCode> {
    Some(match response {
        Response::Fetch(it) => it.responses.first()?.partitions.first()?.error_code,
        Response::ListOffsets(it) => it.topics.first()?.partitions.first()?.error_code,
        Response::OffsetForLeaderEpoch(it) => it.topics.first()?.partitions.first()?.error_code,
        Response::Metadata(it) => it.topics.first()?.partitions.first()?.error_code,
        Response::FindCoordinator(it) => it.error_code,
        Response::OffsetFetch(it) => it.error_code,
        _ => return None,
    })
}
