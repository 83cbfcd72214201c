//! The shell around the core, as `quorum`'s documentation specifies it. It executes the actions of a step in order, and may crash
//! between any two of them. Both the model checker and the timed simulation drive nodes through it.
//!
//! Invariant: each action of the core is checked against the invariants when it is executed.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;

use quorum::message::{Request, Response};
use quorum::{Action, ControlRecord, Event, Millis, Peer, ReplicaId, RoleName};

use crate::coverage::{self, CoveragePoint};
use crate::invariants::{History, Invariant, Violation};
use crate::log::{Entry, Payload, View};
use crate::mutant::{Mutant, PLANTED};
use crate::node::Node;

/// Why a node stopped executing actions.
pub(crate) enum Stop {
    Broken(Violation),
    /// The process died.
    Died,
    /// The crash was scheduled at a point that is equivalent to a crash after the step.
    Pointless,
}

impl From<Violation> for Stop {
    fn from(violation: Violation) -> Self {
        Stop::Broken(violation)
    }
}

/// A node's environment.
pub(crate) trait Environment {
    /// The planted bug.
    fn mutant(&self) -> Option<Mutant>;
    /// The history for the invariants.
    fn history(&mut self) -> &mut History;
    /// All nodes, with `node` in its current state.
    fn nodes<'a>(&'a self, node: &'a Node) -> Vec<&'a Node>;
    /// The replicas that may have lost what they had flushed.
    fn lossy(&self) -> Vec<ReplicaId>;
    /// Records a coverage point at a node.
    fn note(&mut self, node: &Node, point: CoveragePoint);
    /// Whether the process dies before it executes the first of these actions.
    fn dies(&mut self, actions: &[Action]) -> Option<Stop>;
    /// The log of `node` has new entries from an offset on.
    fn appended(&mut self, node: &Node, from: i64) -> Result<(), Violation>;
    /// `node` committed this many entries that no node had committed before.
    fn committed(&mut self, node: &Node, more: usize) -> Result<(), Violation>;
    /// `node` sends a request.
    fn send(&mut self, node: &Node, to: Peer, number: u64, request: Request) -> Result<(), Violation>;
    /// `node` sends a response.
    fn reply(&mut self, node: &Node, number: u64, response: Response) -> Result<(), Violation>;
    /// Executes an action that the environment implements itself, such as a timer or a snapshot installation.
    fn arrange(&mut self, node: &mut Node, action: Action) -> Result<(), Violation>;
}

/// Drives one node while the rest of the cluster is paused.
pub(crate) struct Shell<'a, A> {
    pub(crate) around: &'a mut A,
    pub(crate) node: &'a mut Node,
    pub(crate) now: Millis,
    /// The entries of the response that is being handled.
    pub(crate) entries: Vec<Entry>,
}

impl<A: Environment> Shell<'_, A> {
    /// Passes an external event to the core, and executes everything that follows from it.
    pub(crate) fn take(&mut self, event: Event) -> Result<(), Stop> {
        let mutant = self.around.mutant();
        for event in mutant.map_or_else(Vec::new, |mutant| mutant.events_before(self.node, self.now)) {
            self.step_and_execute(event)?;
        }
        let event = match mutant {
            Some(mutant) => mutant.event(self.node, event),
            None => event,
        };
        self.step_and_execute(event)
    }

    pub(crate) fn step_and_execute(&mut self, event: Event) -> Result<(), Stop> {
        let actions = self.step(event)?;
        self.execute_actions(actions)
    }

    /// One step of the core. Its assertions count as invariants.
    fn step(&mut self, event: Event) -> Result<Vec<Action>, Stop> {
        let (log, quorum, now) = (&self.node.disk.log, &mut self.node.quorum, self.now);
        let mutant = self.around.mutant();
        let flushed = mutant.map_or(log.flushed, |mutant| mutant.flushed(log, quorum.role()));
        let view = View { log, flushed };
        let before = quorum.high_watermark();
        let event_for_mutant = mutant.map(|_| event.clone());
        let actions = coverage::quietly(|| catch_unwind(AssertUnwindSafe(|| quorum.step(event, &view, now))));
        let actions = actions.map_err(|panic| {
            let text = panic.downcast_ref::<String>().cloned();
            let text = text.or_else(|| panic.downcast_ref::<&str>().map(|text| (*text).to_owned()));
            Violation::new(Invariant::Contract, format!("the core panics: {}", text.unwrap_or_default()))
        })?;
        if self.node.quorum.high_watermark() < before {
            let how = format!("the high watermark of {} went back", self.node.id());
            return Err(Violation::new(Invariant::Contract, how).into());
        }
        let (Some(mutant), Some(event)) = (mutant, event_for_mutant) else { return Ok(actions) };
        let committed = self.around.history().committed().len() as i64;
        let mut actions = mutant.actions(self.node, &event, committed, now, actions);
        actions.retain(|action| !matches!(action, Action::Reply { correlation: PLANTED, .. }));
        Ok(actions)
    }

    /// Executes actions, and handles the events that they cause.
    pub(crate) fn execute_actions(&mut self, mut actions: Vec<Action>) -> Result<(), Stop> {
        loop {
            let mut follow_up = None;
            let mut rest = actions.into_iter();
            while !rest.as_slice().is_empty() {
                if let Some(stop) = self.around.dies(rest.as_slice()) {
                    return Err(stop);
                }
                let Some(action) = rest.next() else { break };
                if let Some(event) = self.perform(action)?
                    && follow_up.replace(event).is_some()
                {
                    let how = format!("one step of {} changes the log in two ways", self.node.id());
                    return Err(Violation::new(Invariant::Contract, how).into());
                }
            }
            let Some(event) = follow_up else { return Ok(()) };
            actions = self.step(event)?;
        }
    }

    fn perform(&mut self, action: Action) -> Result<Option<Event>, Violation> {
        let node = &mut *self.node;
        match action {
            Action::PersistVote(vote) => {
                if node.durable_epoch() > vote.epoch {
                    let how = format!("{} goes back to epoch {}", node.id(), vote.epoch);
                    return Err(Violation::new(Invariant::OneVote, how));
                }
                node.disk.vote = Some(vote);
            }
            Action::PersistVoteClaim(claims_vote) => node.disk.claims_vote = claims_vote,
            Action::PersistCaughtUp(position) => node.disk.caught_up_at = Some(position),
            Action::AppendControl { epoch, records } => {
                let payloads = records.into_iter().map(|record| match record {
                    ControlRecord::LeaderChange { leader_id, .. } => Payload::LeaderChange(leader_id),
                    ControlRecord::Voters(set) => Payload::Voters(Arc::new(set)),
                });
                return self.append(epoch, payloads.collect()).map(Some);
            }
            Action::AppendFetched { range } => return self.append_fetched(range.base_offset).map(Some),
            Action::TruncateTo { offset } => {
                let log = &mut node.disk.log;
                if !log.is_edge(offset) || offset < log.start {
                    let how = format!("{} truncates to {offset}, inside of a batch or a snapshot", node.id());
                    return Err(Violation::new(Invariant::Contract, how));
                }
                log.truncate_to(offset);
                self.around.note(node, CoveragePoint::Truncation);
                return Ok(Some(Event::Truncated));
            }
            Action::AppendSnapshot(piece) => {
                node.download.truncate(usize::try_from(piece.position).unwrap_or(usize::MAX));
                if node.download.len() as u64 != piece.position || self.entries.len() != piece.bytes as usize
                {
                    let how = format!("{} tears a snapshot at {}", node.id(), piece.position);
                    return Err(Violation::new(Invariant::Contract, how));
                }
                node.download.append(&mut self.entries);
            }
            Action::HighWatermark(offset) => self.committed(offset)?,
            Action::Send { to, correlation, request } => {
                if matches!(&request, Request::Fetch(fetch) if fetch.fetch_offset < node.disk.log.end_offset())
                {
                    self.around.note(node, CoveragePoint::PartialAcknowledgement);
                }
                self.around.send(node, to, correlation, request)?;
            }
            Action::Reply { correlation, response } => self.around.reply(node, correlation, response)?,
            Action::BecameLeader { epoch, .. } => {
                node.leads = Some(epoch);
                self.around.note(node, CoveragePoint::Leader);
                self.around.history().elected(node, epoch)?;
            }
            Action::LostLeadership { .. } => {
                node.leads = None;
                self.around.note(node, CoveragePoint::LostLeader);
            }
            Action::Repaired => {
                node.disk.damaged = false;
                self.around.note(node, CoveragePoint::Repair);
            }
            Action::Fatal(fatal) => {
                let how = format!("{} gives up: {fatal}", node.id());
                return Err(Violation::new(Invariant::Contract, how));
            }
            Action::LeaderChanged { leader, .. } => {
                node.disk.transplanted &= leader.is_none();
                self.around.arrange(node, action)?;
            }
            Action::InstallSnapshot(_)
            | Action::Renewed { .. }
            | Action::ShutdownComplete
            | Action::SetTimer(_) => self.around.arrange(node, action)?,
        }
        Ok(None)
    }

    /// Appends one batch and returns the event that reports it.
    pub(crate) fn append(&mut self, epoch: i32, payloads: Vec<Payload>) -> Result<Event, Violation> {
        let log = &mut self.node.disk.log;
        let from = log.end_offset();
        if log.epoch_before(from) > epoch {
            let how = format!("an entry of epoch {epoch} behind one of epoch {}", log.epoch_before(from));
            return Err(Violation::new(Invariant::LogMatching, how));
        }
        log.append_batch(epoch, payloads);
        let voters = log.voters(from);
        self.around.appended(self.node, from)?;
        Ok(Event::Appended { voters })
    }

    fn append_fetched(&mut self, base_offset: i64) -> Result<Event, Violation> {
        let log = &mut self.node.disk.log;
        let from = log.end_offset();
        let fits = base_offset == from
            && !self.entries.is_empty()
            && self.entries.iter().all(|entry| entry.epoch >= log.epoch_before(from));
        if !fits {
            let how = format!("{} appends what doesn't continue its log", self.node.id());
            return Err(Violation::new(Invariant::LogMatching, how));
        }
        log.entries.append(&mut self.entries);
        let voters = log.voters(from);
        self.around.appended(self.node, from)?;
        Ok(Event::Appended { voters })
    }

    fn committed(&mut self, offset: i64) -> Result<(), Violation> {
        let more = self.around.history().committed_by(self.node, offset)?;
        if more == 0 {
            return Ok(());
        }
        // A leader that has committed its own removal has resigned in the same step.
        if !matches!(self.node.quorum.role(), RoleName::Leader | RoleName::Resigned) {
            let how = format!("{} commits offset {offset} before any leader does", self.node.id());
            return Err(Violation::new(Invariant::NoLostFlush, how));
        }
        self.around.committed(self.node, more)?;
        let lossy = self.around.lossy();
        // Take the history out temporarily, because the nodes are borrowed from the same environment.
        let history = std::mem::take(self.around.history());
        let voters = self.node.quorum.voters();
        let flushed = history.flushed_by_majority(voters, &self.around.nodes(self.node), &lossy);
        *self.around.history() = history;
        flushed
    }
}
