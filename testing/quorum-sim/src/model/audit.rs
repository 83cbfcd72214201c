//! Verifies the model's state space reductions in each state. Invariant: states that are treated as equal behave the same.

use quorum::message::{BeginQuorumEpochRequest, EndQuorumEpochRequest, FetchRequest, Request, VoteRequest};
use quorum::{Action, Event, LogOffset, Millis, Quorum, Renamed};

use super::clock::{self, NOW};
use super::network::{Packet, new_number};
use super::state::State;
use super::world::World;
use crate::invariants::{Invariant, Violation};
use crate::node::{self, Node};

/// The correlation ID of a probe's request.
const PROBE: u64 = 1 << 50;
/// The value to which the core's new correlation IDs are normalized before a comparison.
const NEW: u64 = 1 << 51;

impl World {
    /// Drops abandoned requests that cannot have an effect.
    pub(crate) fn drop_inert(&self, state: &mut State) -> Result<(), Violation> {
        let nodes = state.nodes.clone();
        let mut outcome = Ok(());
        state.network.retain(|packet| {
            let Packet::Request { to, request, .. } = &**packet else { return true };
            if packet.is_awaited() {
                return true;
            }
            let Some(node) = nodes.get(State::place(*to)) else { return false };
            let inert = is_inert(node, request);
            if inert && self.bounds().audit && outcome.is_ok() {
                outcome = audit_inert(node, request);
            }
            !inert
        });
        outcome
    }

    /// Checks that `canonicalize` does not change how the core reacts to any event, except for when its timers fire.
    pub(crate) fn audit_renaming(
        &self,
        node: &Node,
        before: Quorum,
        now: Millis,
        renamed: &Renamed,
    ) -> Result<(), Violation> {
        let class = |moment, now: Millis| clock::due(clock::canonical(moment, now));
        if class(before.next_tick(), now) != clock::due(node.quorum.next_tick()) {
            let how = format!("{} is due at another time once it is canonical", node.id());
            return Err(Violation::new(Invariant::Contract, how));
        }
        for event in self.probes(node, renamed) {
            let (old_event, new_event) = event;
            let log = &node.disk.log;
            let old = before.clone().step(old_event, log, now);
            let new = node.quorum.clone().step(new_event.clone(), log, NOW);
            let (old, new) = (comparable(old, renamed, true), comparable(new, renamed, false));
            if old != new {
                let how = format!(
                    "{} acts otherwise once it is canonical: {new_event:?}: {old:?} / {new:?}",
                    node.id()
                );
                return Err(Violation::new(Invariant::Contract, how));
            }
        }
        Ok(())
    }

    /// The events to compare with, each in the form for the original and for the canonical core.
    fn probes(&self, node: &Node, renamed: &Renamed) -> Vec<(Event, Event)> {
        let epoch = node.quorum.epoch();
        let end = node.disk.log.end_offset();
        let last = LogOffset::new(end, node.disk.log.epoch_before(end));
        let mut probes = vec![Event::Flushed, Event::Appended { voters: Vec::new() }, Event::Resign];
        for other in (1..=self.bounds().nodes()).filter(|other| *other != node.id()) {
            for epoch in [epoch, epoch + 1] {
                let candidate = node::replica(other);
                let voter = node::replica(node.id());
                let requests = [true, false]
                    .map(|pre_vote| Request::Vote(VoteRequest { voter, epoch, candidate, last, pre_vote }));
                let requests = requests.into_iter().chain([
                    Request::BeginQuorumEpoch(BeginQuorumEpochRequest {
                        voter,
                        leader_id: other,
                        leader_epoch: epoch,
                    }),
                    Request::EndQuorumEpoch(EndQuorumEpochRequest {
                        leader_id: other,
                        leader_epoch: epoch,
                        preferred_successors: vec![voter],
                    }),
                    Request::Fetch(FetchRequest {
                        replica: candidate,
                        current_leader_epoch: epoch,
                        fetch_offset: last.offset,
                        last_fetched_epoch: last.epoch,
                        high_watermark: node.quorum.high_watermark(),
                        max_wait_ms: 400,
                        max_bytes: 1,
                        pipelined: None,
                    }),
                ]);
                probes.extend(requests.map(|request| Event::Request { correlation: PROBE, request }));
            }
        }
        let mut pairs: Vec<_> = probes.into_iter().map(|event| (event.clone(), event)).collect();
        for (old, new) in &renamed.requests {
            for peer in 1..=self.bounds().nodes() {
                for refused in [true, false] {
                    pairs.push((
                        super::node_step::failed(peer, *old, refused),
                        super::node_step::failed(peer, *new, refused),
                    ));
                }
            }
        }
        pairs
    }
}

/// Whether `node` rejects an abandoned request without any effect, now and forever, because its durable state fences it.
fn is_inert(node: &Node, request: &Request) -> bool {
    let durable = node.durable_epoch();
    let has_voted = node.disk.vote.is_some_and(|vote| vote.voted_for.is_some());
    let may_lead = matches!(
        node.quorum.role(),
        quorum::RoleName::Leader | quorum::RoleName::Candidate | quorum::RoleName::Prospective
    );
    match request {
        Request::Vote(vote) if vote.pre_vote => vote.epoch <= durable,
        Request::Vote(vote) => vote.epoch < durable || (vote.epoch == durable && has_voted),
        Request::BeginQuorumEpoch(begin) => begin.leader_epoch < durable,
        Request::EndQuorumEpoch(end) => end.leader_epoch < durable,
        Request::Fetch(fetch) => {
            fetch.current_leader_epoch < durable || (fetch.current_leader_epoch == durable && !may_lead)
        }
        _ => false,
    }
}

fn audit_inert(node: &Node, request: &Request) -> Result<(), Violation> {
    let mut quorum = node.quorum.clone();
    let event = Event::Request { correlation: PROBE, request: request.clone() };
    let actions = quorum.step(event, &node.disk.log, NOW);
    quorum.canonicalize(NOW, |moment| clock::canonical(moment, NOW));
    let only_responds = actions.iter().all(|action| match action {
        Action::Reply { correlation, .. } => *correlation == PROBE,
        Action::SetTimer(_) => true,
        _ => false,
    });
    if only_responds && quorum == node.quorum {
        return Ok(());
    }
    let how = format!("{} still acts on {request:?}: {actions:?}", node.id());
    Err(Violation::new(Invariant::Contract, how))
}

/// Actions without the parts that may differ: timers and correlation IDs.
fn comparable(actions: Vec<Action>, renamed: &Renamed, old: bool) -> Vec<Action> {
    let actions = actions.into_iter().filter(|action| !matches!(action, Action::SetTimer(_)));
    let actions = actions.map(|action| match action {
        Action::Send { to, request, .. } => Action::Send { to, correlation: NEW, request },
        Action::Reply { correlation, response } => {
            let canonical = if old { new_number(correlation, &renamed.in_flight) } else { None };
            Action::Reply { correlation: canonical.unwrap_or(correlation), response }
        }
        action => action,
    });
    actions.collect()
}
