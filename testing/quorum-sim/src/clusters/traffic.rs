//! A cluster's in-flight messages, and the history that the invariants need.
//!
//! Invariant: every random draw comes from the one generator here, in event order, so that a seed is reproducible.

use std::collections::{BTreeMap, BTreeSet};

use quorum::message::{ErrorCode, Request, Response};
use quorum::{Failure, Peer, ReplicaId};

use super::loss::Loss;
use super::node_io::Item;
use super::random::Random;
use super::written::Written;
use crate::coverage::Coverage;
use crate::invariants::History;
use crate::mutant::Mutant;

/// The behaviour of the network and the disks. A fault rate of n means once in n times, and 0 means never.
#[derive(Clone, Copy, Debug)]
pub struct FaultRates {
    /// The minimum and maximum message latency.
    pub hop_ms: (u64, u64),
    /// The minimum and maximum flush latency.
    pub flush_ms: (u64, u64),
    /// A message is lost.
    pub drop: u64,
    /// A message arrives twice.
    pub repeat: u64,
    /// A message takes up to a second.
    pub slow: u64,
    /// A response contains only part of the available data.
    pub split: u64,
    /// A process dies between two actions of one step.
    pub crash_mid_step: u64,
    /// A flush fails. Its node stops, and some or all of the unflushed data is lost.
    pub flush_fails: u64,
}

impl Default for FaultRates {
    fn default() -> Self {
        Self {
            hop_ms: (1, 10),
            flush_ms: (1, 8),
            drop: 0,
            repeat: 0,
            slow: 0,
            split: 1,
            crash_mid_step: 0,
            flush_fails: 0,
        }
    }
}

/// The sender of a request: a node or an operator.
#[derive(Clone, Copy, Debug)]
pub(super) enum Requester {
    Node { id: i32, generation: u64, peer: Peer, number: u64 },
    Operator,
}

pub(super) struct Traffic {
    pub(super) now: u64,
    pub(super) random: Random,
    pub(super) fault_rates: FaultRates,
    /// Whether messages between two nodes arrive in order unless they are slow, and the last arrival times.
    pub(super) keeps_order: bool,
    arrivals: BTreeMap<(i32, i32), u64>,
    pub(super) cut: BTreeSet<(i32, i32)>,
    pub(super) operator_responses: Vec<Response>,
    /// Replicas whose disk is gone.
    pub(super) wiped: BTreeSet<ReplicaId>,
    /// The last of them until it has been replaced, and how many entries were committed when it was lost.
    pub(super) unreplaced: Option<(ReplicaId, usize)>,
    pub(super) loss: Option<Loss>,
    /// Whether an election may need what was lost last: the voters had no majority without a replica when it was corrupted, or a
    /// leader has switched to voters that need the disk before it could know of the loss.
    pub(super) needs_lost_disk: bool,
    pub(super) history: History,
    pub(super) written: Written,
    pub(super) next_entry: u64,
    pub(super) seen: Coverage,
    pub(super) mutant: Option<Mutant>,
    pub(super) is_verbose: bool,
    /// The notable events with their times, if recording is enabled.
    pub(super) journal: Option<Vec<(u64, String)>>,
    items: BTreeMap<(u64, u64), Item>,
    sequence: u64,
    /// The requests that await a response, by the receiver's correlation ID: the receiving node and the requester.
    pub(super) requesters: BTreeMap<u64, (i32, Requester)>,
    /// The candidate and epoch of those that are vote requests.
    pub(super) ballots: BTreeMap<u64, (ReplicaId, i32)>,
}

impl Traffic {
    pub(super) fn new(seed: u64) -> Self {
        Self {
            now: 0,
            random: Random(seed),
            fault_rates: FaultRates::default(),
            keeps_order: false,
            arrivals: BTreeMap::new(),
            cut: BTreeSet::new(),
            operator_responses: Vec::new(),
            wiped: BTreeSet::new(),
            unreplaced: None,
            loss: None,
            needs_lost_disk: false,
            history: History::default(),
            written: Written::default(),
            next_entry: 0,
            seen: Coverage::default(),
            mutant: None,
            is_verbose: false,
            journal: None,
            items: BTreeMap::new(),
            sequence: 0,
            requesters: BTreeMap::new(),
            ballots: BTreeMap::new(),
        }
    }

    /// Prints an event, if verbose output is enabled.
    pub(super) fn trace(&self, text: impl FnOnce() -> String) {
        if self.is_verbose {
            eprintln!("{:>7} {}", self.now, text());
        }
    }

    /// Records an event for a scenario's output.
    pub(super) fn report(&mut self, text: impl FnOnce() -> String) {
        if let Some(journal) = &mut self.journal {
            journal.push((self.now, text()));
        }
    }

    /// Records an election-related request.
    pub(super) fn report_request(&mut self, from: i32, to: i32, request: &Request) {
        match request {
            Request::Vote(vote) if vote.pre_vote => {
                self.report(|| format!("{from} asks {to} if it would vote for it"))
            }
            Request::Vote(vote) => {
                self.report(|| format!("{from} asks {to} for its vote in epoch {}", vote.epoch));
            }
            Request::EndQuorumEpoch(end) => self.report(|| {
                let next: Vec<String> =
                    end.preferred_successors.iter().map(|next| next.id.to_string()).collect();
                format!("{from} tells {to} that epoch {} ends, next {}", end.leader_epoch, next.join(", "))
            }),
            Request::FetchSnapshot(fetch) if fetch.position == 0 => {
                self.report(|| {
                    format!("{from} asks {to} for the snapshot up to {}", fetch.snapshot_id.offset)
                });
            }
            _ => {}
        }
    }

    /// Records an election-related response.
    pub(super) fn report_response(&mut self, from: i32, requester: Requester, response: &Response) {
        match (response, requester) {
            (Response::Vote(vote), Requester::Node { id: to, .. }) => {
                let granted = if vote.vote_granted { "yes" } else { "no" };
                self.report(|| format!("{from} says {granted} to {to}"));
            }
            (
                Response::AddVoter(response)
                | Response::RemoveVoter(response)
                | Response::UpdateVoter(response),
                Requester::Operator,
            ) => {
                let granted =
                    if response.error == ErrorCode::None { "done" } else { response.message.as_str() };
                self.report(|| format!("{from} answers the operator: {granted}"));
            }
            _ => {}
        }
    }

    pub(super) fn chance(&mut self, one_in: u64) -> bool {
        one_in > 0 && self.random.one_in(one_in)
    }

    pub(super) fn flush_duration_ms(&mut self) -> u64 {
        self.random.between(self.fault_rates.flush_ms)
    }

    pub(super) fn push(&mut self, delay: u64, item: Item) {
        self.sequence += 1;
        self.items.insert((self.now + delay, self.sequence), item);
    }

    /// The next event that is due by `end`. Time advances to it.
    pub(super) fn due(&mut self, end: u64) -> Option<Item> {
        let (&(at, _), _) = self.items.first_key_value()?;
        if at > end {
            return None;
        }
        self.now = self.now.max(at);
        self.items.pop_first().map(|(_, item)| item)
    }

    /// Sends a message from one node to another, with an extra delay of `late`.
    pub(super) fn transmit(&mut self, from: i32, to: i32, late: u64, item: Item) {
        if self.cut.contains(&(from, to)) || self.chance(self.fault_rates.drop) {
            return;
        }
        if self.chance(self.fault_rates.repeat) {
            let delay = 1 + self.random.below(300);
            self.push(delay, item.clone());
        }
        let hop = if self.chance(self.fault_rates.slow) { (1, 1_000) } else { self.fault_rates.hop_ms };
        let mut delay = self.random.between(hop);
        if self.keeps_order && hop == self.fault_rates.hop_ms {
            let arrival = self.arrivals.entry((from, to)).or_default();
            *arrival = (self.now + delay).max(*arrival);
            delay = *arrival - self.now;
        }
        self.push(delay + late, item);
    }

    /// Records the sender of a request that has arrived, and returns the receiver's correlation ID for it.
    pub(super) fn expect_response(&mut self, requester: Requester, at: i32, request: &Request) -> u64 {
        self.sequence += 1;
        let number = self.sequence;
        self.requesters.insert(number, (at, requester));
        if let Request::Vote(vote) = request
            && !vote.pre_vote
        {
            self.ballots.insert(number, (vote.candidate, vote.epoch));
        }
        number
    }

    /// Refuses a connection to a dead process, if its host is reachable.
    pub(super) fn refuse(&mut self, requester: Requester, at: i32) {
        if self.fault_rates.drop == 0 || self.random.one_in(2) {
            self.fail(requester, at, Failure::Refused);
        }
    }

    fn fail(&mut self, requester: Requester, at: i32, failure: Failure) {
        if let Requester::Node { id: from, generation, peer, number } = requester {
            self.transmit(at, from, 0, Item::Failed { from, generation, peer, number, failure });
        }
    }

    /// Closes the connections of a dead process, which fails the requests that were waiting for it.
    pub(super) fn break_connections(&mut self, id: i32) {
        let numbers: Vec<u64> =
            self.requesters.iter().filter(|(_, (at, _))| *at == id).map(|(number, _)| *number).collect();
        for number in numbers {
            if let Some((_, requester)) = self.requesters.remove(&number) {
                self.fail(requester, id, Failure::Lost);
            }
        }
    }

    /// Drops the requests of a process that knew more than its successor, as the shell rejects an earlier incarnation.
    pub(super) fn forget_requests(&mut self, id: i32) {
        self.items.retain(|_, item| !matches!(item, Item::Request { from, .. } if *from == id));
    }
}
