//! A simulated operator that changes the voters as Kafka's tools do: with AddRaftVoter and RemoveRaftVoter, sent to any node.
//!
//! Invariants: one change is requested at a time, and none leaves fewer than three voters. Every acknowledged change is in the
//! committed history of the voters.
use super::network::{Network, Packet, address};
use super::random::SeededRandom;
use bytes::Bytes;
use kafka_wire::messages::add_raft_voter::Listener;
use kafka_wire::messages::{AddRaftVoterRequest, RemoveRaftVoterRequest};
use kafka_wire::{ApiKey, ErrorCode, Request, RequestHeader, Response, Str, decode_response};
use std::collections::BTreeMap;
use std::sync::Arc;
use uuid::Uuid;

/// The operator's client ID.
pub(super) const OPERATOR: usize = 90;
/// The minimum number of voters.
const VOTERS_MIN: usize = 3;
/// How long the leader may take.
const TIMEOUT_MS: i32 = 1_000;
/// How long the operator waits for a response.
const RESPONSE_TIMEOUT_MS: u64 = 3_000;
/// The backoff before it tries another node.
const BACKOFF_MS: u64 = 50;
/// The maximum number of attempts for one change.
const ATTEMPTS: u32 = 20;
/// The version of both requests.
const VERSION: i16 = 0;

/// A change of the voters.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Change {
    Add(i32, Uuid),
    Remove(i32, Uuid),
}

struct Flight {
    change: Change,
    api: ApiKey,
    sent_ms: u64,
    /// How many voter sets were committed when it was sent.
    known: usize,
}

pub(super) struct Operator {
    network: Arc<Network>,
    rng: SeededRandom,
    nodes: usize,
    connection: u64,
    flight: Option<Flight>,
    next_ms: u64,
    /// The remaining attempts for the current change.
    attempts: u32,
    /// The acknowledged changes, each with the number of voter sets that were committed when it was requested.
    acknowledged: Vec<(Change, usize)>,
}

impl Operator {
    pub(super) fn new(network: Arc<Network>, rng: SeededRandom, nodes: usize) -> Operator {
        Operator {
            network,
            rng,
            nodes,
            connection: 0,
            flight: None,
            next_ms: 0,
            attempts: 0,
            acknowledged: Vec::new(),
        }
    }

    /// Schedules the addition or removal of a voter.
    pub(super) fn choose_change(&mut self) {
        self.attempts = ATTEMPTS;
    }

    /// Whether no change is in progress.
    pub(super) fn is_idle(&self) -> bool {
        self.flight.is_none()
    }

    /// Requests a change if one is scheduled and allowed. `directories` provides each node's directory ID.
    pub(super) fn tick(
        &mut self,
        now_ms: u64,
        voters: &[BTreeMap<i32, Uuid>],
        may_change: bool,
        directories: impl Fn(usize) -> Option<Uuid>,
    ) {
        if let Some(flight) = &self.flight {
            if now_ms > flight.sent_ms + RESPONSE_TIMEOUT_MS {
                self.lose(now_ms);
            }
            return;
        }
        if self.attempts == 0 || !may_change || now_ms < self.next_ms {
            return;
        }
        self.attempts -= 1;
        self.next_ms = now_ms + BACKOFF_MS;
        let Some(present) = voters.last() else { return };
        if let Some(change) = self.choose(present, directories) {
            self.send(change, now_ms, voters.len());
        }
    }

    fn choose(
        &mut self,
        voters: &BTreeMap<i32, Uuid>,
        directories: impl Fn(usize) -> Option<Uuid>,
    ) -> Option<Change> {
        let others = (0..self.nodes).filter(|node| !voters.contains_key(&(*node as i32)));
        let others: Vec<Change> =
            others.filter_map(|node| Some(Change::Add(node as i32, directories(node)?))).collect();
        let present: Vec<Change> = match voters.len() > VOTERS_MIN {
            true => voters.iter().map(|(id, directory)| Change::Remove(*id, *directory)).collect(),
            false => Vec::new(),
        };
        let all: Vec<Change> =
            others.into_iter().chain(present).filter(|change| !change.is_disk_unknown()).collect();
        (!all.is_empty()).then(|| *self.rng.pick(&all))
    }

    fn send(&mut self, change: Change, now_ms: u64, known: usize) {
        let request = change.request();
        let header = RequestHeader {
            api: request.api(),
            version: VERSION,
            correlation_id: 0,
            client_id: Some(Str::from("operator")),
        };
        let chunks = request.to_frame(&header).expect("the simulator builds requests that can be encoded");
        let frame = Bytes::from(chunks.concat()).slice(4..);
        self.connection += 1;
        self.flight = Some(Flight { change, api: header.api, sent_ms: now_ms, known });
        let node = self.rng.index(self.nodes);
        self.network.note(format_args!("the operator asks node {node}: {change:?}"));
        self.network.carry(Packet::KafkaRequest {
            node,
            client: OPERATOR,
            connection: self.connection,
            frame,
        });
    }

    /// Handles a response; `None` means that the socket was closed.
    pub(super) fn receive(
        &mut self,
        connection: u64,
        frame: Option<Bytes>,
        now_ms: u64,
    ) -> Result<(), String> {
        if connection != self.connection {
            return Ok(());
        }
        let Some(frame) = frame else {
            self.lose(now_ms);
            return Ok(());
        };
        let Some(flight) = self.flight.take() else { return Ok(()) };
        let decoded = decode_response(flight.api, VERSION, frame);
        let (_, response) =
            decoded.map_err(|error| format!("a response to {:?} is none: {error}", flight.api))?;
        let error = match &response {
            Response::AddRaftVoter(response) => response.error_code,
            Response::RemoveRaftVoter(response) => response.error_code,
            response => return Err(format!("the operator got {response:?}")),
        };
        self.network.note(format_args!("the operator hears {response:?}"));
        if error == ErrorCode::NONE {
            self.acknowledged.push((flight.change, flight.known));
            self.attempts = 0;
        }
        Ok(())
    }

    fn lose(&mut self, now_ms: u64) {
        self.flight = None;
        self.connection += 1;
        self.next_ms = now_ms + BACKOFF_MS;
    }

    /// Checks that every acknowledged change was committed after it was requested.
    pub(super) fn check(&self, voters: &[BTreeMap<i32, Uuid>]) -> Result<(), String> {
        for (change, known) in &self.acknowledged {
            let since = voters.get(known.saturating_sub(1)..).unwrap_or_default();
            if !since.windows(2).any(|pair| change.is_between(&pair[0], &pair[1])) {
                return Err(format!("{change:?} was acknowledged, but the voters were {since:?}"));
            }
        }
        Ok(())
    }
}

impl Change {
    /// Whether the directory ID is unknown.
    fn is_disk_unknown(self) -> bool {
        let (Change::Add(_, directory) | Change::Remove(_, directory)) = self;
        directory.is_nil()
    }

    fn is_between(self, before: &BTreeMap<i32, Uuid>, after: &BTreeMap<i32, Uuid>) -> bool {
        match self {
            Change::Add(id, directory) => !before.contains_key(&id) && after.get(&id) == Some(&directory),
            Change::Remove(id, directory) => before.get(&id) == Some(&directory) && !after.contains_key(&id),
        }
    }

    fn request(self) -> Request {
        match self {
            Change::Add(voter_id, voter_directory_id) => {
                let at = address(usize::try_from(voter_id).unwrap_or_default());
                let listener =
                    Listener { name: Str::from("PEERS"), host: Str::from(at.host.as_str()), port: at.port };
                Request::AddRaftVoter(AddRaftVoterRequest {
                    timeout_ms: TIMEOUT_MS,
                    voter_id,
                    voter_directory_id,
                    listeners: vec![listener],
                    ..Default::default()
                })
            }
            Change::Remove(voter_id, voter_directory_id) => {
                let request = RemoveRaftVoterRequest { voter_id, voter_directory_id, ..Default::default() };
                Request::RemoveRaftVoter(request)
            }
        }
    }
}
