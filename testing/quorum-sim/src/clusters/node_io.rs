//! Connects a node to the simulated cluster: sends its output and checks the invariants that hold in every
//! step.

use quorum::message::{Request, Response};
use quorum::{Action, Failure, LogOffset, LogView, Millis, Peer, ReplicaId, VoterSet};

use super::clock::Clock;
use super::loss::Loss;
use super::traffic::{Requester, Traffic};
use crate::coverage::CoveragePoint;
use crate::invariants::{History, Invariant, Violation};
use crate::log::{Entry, Payload};
use crate::mutant::Mutant;
use crate::node::Node;
use crate::shell::{Environment, Stop};

/// A scheduled message or event.
#[derive(Clone, Debug)]
pub(super) enum Item {
    Request { from: i32, generation: u64, to: i32, peer: Peer, number: u64, request: Request },
    Response { to: i32, generation: u64, peer: Peer, number: u64, response: Response, entries: Vec<Entry> },
    Failed { from: i32, generation: u64, peer: Peer, number: u64, failure: Failure },
    Timer { node: i32, generation: u64 },
    Flushed { node: i32, generation: u64, end: LogOffset },
    Installed { node: i32, generation: u64, snapshot: LogOffset, entries: Vec<Entry> },
    Restart { node: i32 },
}

impl Item {
    /// The node that it is for.
    pub(super) fn target(&self) -> i32 {
        match self {
            Item::Request { to, .. } | Item::Response { to, .. } => *to,
            Item::Failed { from, .. } => *from,
            Item::Timer { node, .. } | Item::Flushed { node, .. } => *node,
            Item::Installed { node, .. } | Item::Restart { node } => *node,
        }
    }
}

/// The environment of a node while it executes actions.
pub(super) struct NodeIo<'a> {
    pub(super) traffic: &'a mut Traffic,
    pub(super) others: Vec<&'a Node>,
    pub(super) generation: u64,
    pub(super) clock: Clock,
    pub(super) has_left: &'a mut bool,
}

fn ids(voters: &VoterSet) -> impl Iterator<Item = i32> {
    voters.iter().map(|voter| voter.replica.id)
}

fn listed(ids: &[i32]) -> String {
    ids.iter().map(i32::to_string).collect::<Vec<_>>().join(", ")
}

/// Returns a violation unless the invariant holds.
fn promise(is_kept: bool, invariant: Invariant, how: impl FnOnce() -> String) -> Result<(), Violation> {
    if is_kept { Ok(()) } else { Err(Violation::new(invariant, how())) }
}

impl Environment for NodeIo<'_> {
    fn mutant(&self) -> Option<Mutant> {
        self.traffic.mutant
    }

    fn history(&mut self) -> &mut History {
        &mut self.traffic.history
    }

    fn nodes<'a>(&'a self, node: &'a Node) -> Vec<&'a Node> {
        self.others.iter().copied().chain([node]).collect()
    }

    fn lossy(&self) -> Vec<ReplicaId> {
        let damaged = self.others.iter().filter(|node| node.disk.damaged).map(|node| node.replica());
        damaged.chain(self.traffic.wiped.iter().copied()).collect()
    }

    fn note(&mut self, node: &Node, point: CoveragePoint) {
        self.traffic.seen.note(point);
        let (id, epoch) = (node.id(), node.quorum.epoch());
        match point {
            CoveragePoint::Leader => self.traffic.report(|| format!("{id} leads epoch {epoch}")),
            CoveragePoint::LostLeader => self.traffic.report(|| format!("{id} leads no more")),
            CoveragePoint::Truncation => {
                let end = node.disk.log.end_offset();
                self.traffic.report(|| format!("{id} cuts its log back to {end}"));
            }
            CoveragePoint::Repair => self.traffic.report(|| format!("{id} has everything again")),
            _ => {}
        }
    }

    fn dies(&mut self, _: &[Action]) -> Option<Stop> {
        self.traffic.chance(self.traffic.fault_rates.crash_mid_step).then_some(Stop::Died)
    }

    fn appended(&mut self, node: &Node, from: i64) -> Result<(), Violation> {
        let log = &node.disk.log;
        let epoch = log.end().epoch;
        let is_own = node.leads == Some(epoch) || node.quorum.role() == quorum::RoleName::Leader;
        let first = usize::try_from(from).ok().and_then(|at| log.entries.get(at));
        if is_own && matches!(first.map(|entry| &entry.payload), Some(Payload::Voters(_))) {
            let committed = self.traffic.history.committed().iter().any(|(entry, _)| entry.epoch == epoch);
            promise(committed, Invariant::Contract, || {
                format!("{} changes the voters before anything of epoch {epoch} is committed", node.id())
            })?;
            let sets = log.voters(from);
            let is_overtaken =
                |loss: &Loss| sets.iter().any(|(_, set)| loss.overtakes(set, self.traffic.now));
            self.traffic.needs_lost_disk |= self.traffic.loss.as_ref().is_some_and(is_overtaken);
            let ids: Vec<i32> = sets.iter().flat_map(|(_, set)| ids(set)).collect();
            self.traffic.report(|| format!("{} makes {} the voters", node.id(), listed(&ids)));
        }
        self.traffic.written.appended(log, from, is_own)
    }

    fn committed(&mut self, node: &Node, _: usize) -> Result<(), Violation> {
        let (committed, epoch) = (self.traffic.history.committed(), node.quorum.epoch());
        let is_of_epoch = committed.last().is_some_and(|(entry, _)| entry.epoch == epoch);
        self.traffic.seen.note(CoveragePoint::CommittedWrite);
        let end = committed.len();
        self.traffic.report(|| format!("{} commits up to {end}", node.id()));
        promise(is_of_epoch, Invariant::LeaderCompleteness, || {
            format!("{} commits by counting copies of an entry of an earlier epoch than {epoch}", node.id())
        })
    }

    fn send(&mut self, node: &Node, peer: Peer, number: u64, request: Request) -> Result<(), Violation> {
        let from = node.id();
        let to = match peer {
            Peer::Node(to) => to,
            Peer::Bootstrap(at) => {
                let mut ids: Vec<i32> = self.nodes(node).iter().map(|node| node.id()).collect();
                ids.sort_unstable();
                ids[at as usize % ids.len()]
            }
        };
        match &request {
            Request::Vote(vote) if !vote.pre_vote => {
                let durable = node.disk.vote.unwrap_or_default();
                let own = (durable.epoch, durable.voted_for) == (vote.epoch, Some(node.replica()));
                promise(own, Invariant::OneVote, || {
                    format!("{from} asks for votes and may forget its own: {durable:?}")
                })?;
            }
            Request::Fetch(fetch) => {
                promise(fetch.fetch_offset <= node.disk.log.flushed, Invariant::NoLostFlush, || {
                    format!("{from} acknowledges up to {} what isn't flushed", fetch.fetch_offset)
                })?
            }
            _ => {}
        }
        self.traffic.report_request(from, to, &request);
        let generation = self.generation;
        self.traffic.transmit(from, to, 0, Item::Request { from, generation, to, peer, number, request });
        Ok(())
    }

    fn reply(&mut self, node: &Node, number: u64, mut response: Response) -> Result<(), Violation> {
        let id = node.id();
        let Some((_, requester)) = self.traffic.requesters.remove(&number) else {
            return Err(Violation::new(Invariant::Contract, format!("{id} answers a request twice")));
        };
        let ballot = self.traffic.ballots.remove(&number);
        for point in CoveragePoint::of_response(&response, ballot.is_some()) {
            self.traffic.seen.note(*point);
        }
        let log = &node.disk.log;
        let mut entries = Vec::new();
        match &mut response {
            Response::Vote(vote) => {
                let durable = node.disk.vote.unwrap_or_default();
                let known = durable.epoch.max(log.end().epoch);
                promise(vote.leader.epoch <= known, Invariant::Contract, || {
                    format!("{id} tells an epoch that it may forget")
                })?;
                if let (Some((candidate, epoch)), true) = (ballot, vote.vote_granted) {
                    let own = (durable.epoch, durable.voted_for) == (epoch, Some(candidate));
                    promise(own, Invariant::OneVote, || {
                        format!("{id} may forget its vote of epoch {epoch}")
                    })?;
                    self.traffic.history.voted(node, epoch, candidate)?;
                }
            }
            Response::Fetch(fetch) => {
                if let Some(range) = &mut fetch.records {
                    let is_split = self.traffic.chance(self.traffic.fault_rates.split);
                    let available = (range.end_offset - range.base_offset).unsigned_abs();
                    let wanted = if is_split { 1 + self.traffic.random.below(available) } else { available };
                    let mut end = range.base_offset + wanted as i64;
                    while !log.is_edge(end) {
                        end += 1;
                    }
                    range.end_offset = end;
                    entries = log.read(range.base_offset, end).to_vec();
                }
            }
            Response::FetchSnapshot(piece) if piece.bytes > 0 => {
                if self.traffic.chance(self.traffic.fault_rates.split) {
                    piece.bytes = 1 + self.traffic.random.below(u64::from(piece.bytes)) as u32;
                }
                let from = piece.position as i64;
                entries = log.read(from, from + i64::from(piece.bytes)).to_vec();
            }
            _ => {}
        }
        self.traffic.report_response(id, requester, &response);
        match requester {
            Requester::Operator => self.traffic.operator_responses.push(response),
            Requester::Node { id: to, generation, peer, number } => {
                let late = self.traffic.mutant.map_or(0, |mutant| mutant.lateness(&response));
                let item = Item::Response { peer, to, generation, number, response, entries };
                self.traffic.transmit(id, to, late, item);
            }
        }
        Ok(())
    }

    fn arrange(&mut self, node: &mut Node, action: Action) -> Result<(), Violation> {
        let (id, generation) = (node.id(), self.generation);
        match action {
            Action::SetTimer(moment) if moment < Millis::NEVER => {
                promise(moment > self.clock.shows(self.traffic.now), Invariant::Contract, || {
                    format!("{id} sets a timer that is due already")
                })?;
                let delay = self.clock.until(moment, self.traffic.now);
                self.traffic.push(delay, Item::Timer { node: id, generation });
            }
            Action::InstallSnapshot(snapshot) => {
                let entries = std::mem::take(&mut node.download);
                let delay = 1 + self.traffic.random.below(50);
                self.traffic.push(delay, Item::Installed { node: id, generation, snapshot, entries });
            }
            Action::ShutdownComplete => *self.has_left = true,
            Action::Renewed { voters } => {
                self.traffic.report(|| format!("{id} goes on with the new disks of {}", listed(&voters)));
            }
            Action::LeaderChanged { leader: Some(leader), epoch } if leader != id => {
                self.traffic.report(|| format!("{id} follows {leader} in epoch {epoch}"));
            }
            _ => {}
        }
        Ok(())
    }
}
