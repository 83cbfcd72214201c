//! One step of one node in the model. Its messages enter the network and may never be delivered.
//!
//! Invariants: a step ends with a canonical core. Every request gets one response or stays pending. A crashed
//! process loses everything except its disk.

use quorum::message::{CurrentLeader, ErrorCode, Request, Response, VoteRequest, VoteResponse};
use quorum::{Action, Event, Failure, Millis, Peer, Quorum, ReplicaId, RoleName};

use super::clock::{self, NOW};
use super::converted;
use super::network::{GIVEN_UP, Packet, Requester, new_number};
use super::shared::Shared;
use super::state::{State, Waiting};
use super::world::World;
use crate::coverage::CoveragePoint;
use crate::invariants::{History, Invariant, Violation};
use crate::log::{Entry, Payload};
use crate::mutant::Mutant;
use crate::node::{self, Disk, Node};
use crate::shell::{Environment, Shell, Stop};

/// The shell's correlation ID for the request that starts a node step.
const FRESH: u64 = 1 << 41;

/// The input of a node step.
pub(crate) struct Input {
    pub(crate) event: Event,
    /// The entries of the fetch response in `event`.
    pub(crate) entries: Vec<Entry>,
    /// The sender of the request in `event`.
    pub(crate) requester: Option<Requester>,
    pub(crate) now: Millis,
}

impl Input {
    pub(crate) fn event(event: Event) -> Self {
        Self { event, entries: Vec::new(), requester: None, now: NOW }
    }

    pub(crate) fn request(request: Request, requester: Option<Requester>) -> Self {
        let event = Event::Request { correlation: FRESH, request };
        Self { event, entries: Vec::new(), requester, now: NOW }
    }
}

/// How a node step ended.
pub(crate) enum Ended {
    /// With a complete state, which may contain a violation.
    Done,
    /// The state must be thrown away: see [`Stop::Pointless`].
    Pointless,
}

/// The environment of the node that is stepping.
struct NodeStep<'a> {
    world: &'a World,
    state: &'a mut State,
    history: History,
    /// The incoming request, until it has a response.
    fresh: Option<Option<Requester>>,
    ballot: Option<VoteRequest>,
    /// How many actions are left until the process dies.
    dies_after: Option<usize>,
    /// Pre-vote requests that were intercepted instead of sent.
    withheld: Vec<(Peer, u64)>,
    /// Responses that are delivered instantly.
    instant: Vec<(Requester, Response)>,
}

/// Passes `input` to node `id`. With `dies`, its process dies after that many actions and keeps that many unflushed batches.
pub(crate) fn take(
    world: &World,
    state: &mut State,
    id: i32,
    input: Input,
    dies: Option<(usize, usize)>,
) -> Ended {
    let Some(node) = state.nodes.get(State::place(id)) else { return Ended::Pointless };
    let mut node = Node::clone(node);
    let mut turn = NodeStep::new(world, state);
    turn.dies_after = dies.map(|(after, _)| after);
    if let Event::Request { request, .. } = &input.event {
        turn.fresh = Some(input.requester);
        turn.ballot = match request {
            Request::Vote(vote) if !vote.pre_vote => Some(vote.clone()),
            _ => None,
        };
    }
    let now = input.now;
    let mut shell = Shell { around: &mut turn, node: &mut node, now, entries: input.entries };
    let outcome = shell.take(input.event).and_then(|()| grant_withheld(&mut shell));
    match (outcome, dies) {
        (Err(Stop::Pointless), _) | (Ok(()), Some(_)) => Ended::Pointless,
        (Err(Stop::Died), Some((_, kept))) => {
            let NodeStep { fresh, history, state, .. } = turn;
            state.history = Shared::new(history);
            if let Some((to, correlation)) = fresh.flatten() {
                state.network.push(Packet::Broken { from: id, to, correlation });
            }
            restart(world, state, id, node.disk, kept)
        }
        (outcome, _) => turn.end(node, now, outcome),
    }
}

/// With [`super::bounds::PreVotes::Granted`], grants all pre-votes immediately.
fn grant_withheld(shell: &mut Shell<'_, NodeStep<'_>>) -> Result<(), Stop> {
    for (from, correlation) in std::mem::take(&mut shell.around.withheld) {
        if shell.node.quorum.role() != RoleName::Prospective {
            break;
        }
        let leader = CurrentLeader { id: None, epoch: shell.node.quorum.epoch() };
        let response = VoteResponse {
            error: ErrorCode::None,
            leader,
            vote_granted: true,
            allows_majority_bootstrap: false,
            converted_ensemble: shell.around.world.config(shell.node.id()).conversion.map(|it| it.ensemble),
        };
        shell.step_and_execute(Event::Response { from, correlation, response: Response::Vote(response) })?;
    }
    Ok(())
}

/// Crashes and restarts node `id`. `kept` of the unflushed batches survive.
pub(crate) fn crash(world: &World, state: &mut State, id: i32, kept: usize) -> Ended {
    let Some(node) = state.nodes.get(State::place(id)) else { return Ended::Pointless };
    let disk = node.disk.clone();
    restart(world, state, id, disk, kept)
}

fn restart(world: &World, state: &mut State, id: i32, mut disk: Disk, kept: usize) -> Ended {
    let Some(end) = disk.log.unflushed_edges().nth(kept) else { return Ended::Pointless };
    disk.log.truncate_to(end);
    disk.log.flush();
    forget_process(state, id);
    let (node, actions) = start(world, id, disk);
    state.nodes[State::place(id)] = Shared::new(node.clone());
    begin(world, state, node, actions)
}

/// Starts a process on `disk`.
fn start(world: &World, id: i32, disk: Disk) -> (Node, Vec<Action>) {
    let (quorum, actions) = Quorum::start(world.config(id), disk.start(), &disk.log, NOW)
        .expect("the model's configuration is valid");
    (Node::new(node::replica(id), disk, quorum), actions)
}

/// Executes a process's startup actions.
fn begin(world: &World, state: &mut State, mut node: Node, actions: Vec<Action>) -> Ended {
    let mut turn = NodeStep::new(world, state);
    let mut shell = Shell { around: &mut turn, node: &mut node, now: NOW, entries: Vec::new() };
    let outcome = shell.execute_actions(actions);
    turn.end(node, NOW, outcome)
}

/// The first start of node `id`.
pub(crate) fn boot(world: &World, state: &mut State, id: i32) {
    let (node, actions) = start(world, id, converted::disk(world.bounds().begin, id));
    state.nodes.push(Shared::new(node.clone()));
    begin(world, state, node, actions);
}

/// Breaks the connections of a dead process.
fn forget_process(state: &mut State, id: i32) {
    state.network.renumber(id, &[]);
    for waiting in std::mem::take(&mut state.waiting) {
        if waiting.at == id {
            if let Some((to, correlation)) = waiting.requester.filter(|(requester, _)| *requester != id) {
                state.network.push(Packet::Broken { from: id, to, correlation });
            }
        } else {
            let requester = waiting.requester.filter(|(requester, _)| *requester != id);
            state.waiting.push(Waiting { requester, ..waiting });
        }
    }
    state.waiting.sort_unstable();
}

impl Environment for NodeStep<'_> {
    fn mutant(&self) -> Option<Mutant> {
        self.world.bounds().mutant
    }

    fn history(&mut self) -> &mut History {
        &mut self.history
    }

    fn nodes<'a>(&'a self, node: &'a Node) -> Vec<&'a Node> {
        self.state.nodes().filter(|other| other.id() != node.id()).chain([node]).collect()
    }

    fn lossy(&self) -> Vec<ReplicaId> {
        converted::lossy(self.world.bounds().begin)
    }

    fn note(&mut self, _: &Node, point: CoveragePoint) {
        self.world.seen().note(point);
    }

    fn dies(&mut self, actions: &[Action]) -> Option<Stop> {
        let left = self.dies_after.as_mut()?;
        if *left > 0 {
            *left -= 1;
            return None;
        }
        let matters = |action: &Action| matches!(action, Action::PersistVote(_) | Action::TruncateTo { .. });
        Some(if actions.iter().any(matters) { Stop::Died } else { Stop::Pointless })
    }

    fn appended(&mut self, _: &Node, _: i64) -> Result<(), Violation> {
        Ok(())
    }

    fn committed(&mut self, _: &Node, more: usize) -> Result<(), Violation> {
        let committed = self.history.committed();
        for (entry, _) in &committed[committed.len() - more..] {
            self.world.seen().note(match &entry.payload {
                Payload::Data(_) => CoveragePoint::CommittedWrite,
                Payload::Voters(_) => CoveragePoint::CommittedVoters,
                Payload::LeaderChange(_) => CoveragePoint::CommittedEpoch,
            });
        }
        Ok(())
    }

    fn send(&mut self, node: &Node, to: Peer, number: u64, request: Request) -> Result<(), Violation> {
        let Peer::Node(to) = to else {
            return Err(Violation::new(
                Invariant::Contract,
                "a request to a bootstrap server that isn't there",
            ));
        };
        if let Request::Vote(vote) = &request {
            if vote.pre_vote && self.world.grants_pre_votes() {
                self.withheld.push((Peer::Node(to), number));
                return Ok(());
            }
            if !vote.pre_vote && node.quorum.is_voter() {
                self.history.voted(node, vote.epoch, node.replica())?;
            }
        }
        self.state.network.push(Packet::Request { from: node.id(), to, correlation: number, request });
        Ok(())
    }

    fn reply(&mut self, node: &Node, number: u64, response: Response) -> Result<(), Violation> {
        let requester = match number {
            FRESH => self.fresh.take(),
            _ => {
                let here = |waiting: &Waiting| (waiting.at, waiting.number) == (node.id(), number);
                let place = self.state.waiting.iter().position(here);
                place.map(|place| self.state.waiting.remove(place).requester)
            }
        };
        let Some(requester) = requester else {
            let how = format!("{} answers a request that doesn't wait", node.id());
            return Err(Violation::new(Invariant::Contract, how));
        };
        for point in CoveragePoint::of_response(&response, self.ballot.is_some()) {
            self.world.seen().note(*point);
        }
        if let (Response::Vote(reply), Some(ballot)) = (&response, self.ballot.take())
            && reply.vote_granted
        {
            self.history.voted(node, ballot.epoch, ballot.candidate)?;
        }
        let Some((to, correlation)) = requester else { return Ok(()) };
        if self.world.bounds().instant_responses && is_epoch_only(&response) {
            self.instant.push(((to, correlation), response));
            return Ok(());
        }
        let entries = match &response {
            Response::Fetch(fetch) => fetch.records.map_or_else(Vec::new, |range| {
                node.disk.log.read(range.base_offset, range.end_offset).to_vec()
            }),
            _ => Vec::new(),
        };
        let from = node.id();
        self.state.network.push(Packet::Response { from, to, correlation, response, entries });
        Ok(())
    }

    fn arrange(&mut self, node: &mut Node, action: Action) -> Result<(), Violation> {
        match action {
            Action::InstallSnapshot(_) => {
                let how = format!("{} installs a snapshot that isn't there", node.id());
                Err(Violation::new(Invariant::Contract, how))
            }
            // Any timer may fire at any time, regardless of its deadline.
            _ => Ok(()),
        }
    }
}

impl<'a> NodeStep<'a> {
    fn new(world: &'a World, state: &'a mut State) -> Self {
        let history = History::clone(&state.history);
        Self {
            world,
            state,
            history,
            fresh: None,
            ballot: None,
            dies_after: None,
            withheld: Vec::new(),
            instant: Vec::new(),
        }
    }

    /// Stores the node in canonical form, or records the violation.
    fn end(mut self, mut node: Node, now: Millis, outcome: Result<(), Stop>) -> Ended {
        let outcome = match outcome {
            Ok(()) => self.settle(&mut node, now),
            Err(Stop::Broken(violation)) => Err(violation),
            Err(Stop::Died | Stop::Pointless) => return Ended::Pointless,
        };
        let id = node.id();
        self.state.nodes[State::place(id)] = Shared::new(node);
        self.history.forget(self.state.nodes());
        self.state.history = Shared::new(self.history);
        let outcome = outcome.and_then(|()| self.world.drop_inert(self.state));
        if let Err(violation) = outcome {
            self.state.violation = Some(violation);
            return Ended::Done;
        }
        for ((to, correlation), response) in self.instant {
            if self.state.violation.is_some() {
                break;
            }
            let input = Input::event(Event::Response { from: Peer::Node(id), correlation, response });
            take(self.world, self.state, to, input, None);
        }
        Ended::Done
    }

    fn settle(&mut self, node: &mut Node, now: Millis) -> Result<(), Violation> {
        let id = node.id();
        if let Some(requester) = self.fresh.take() {
            self.state.waiting.push(Waiting { at: id, number: FRESH, requester });
        }
        let before = self.world.bounds().audit.then(|| node.quorum.clone());
        let renamed = node.quorum.canonicalize(now, |moment| clock::canonical(moment, now));
        if let Some(before) = before {
            self.world.audit_renaming(node, before, now, &renamed)?;
        }
        self.state.network.renumber(id, &renamed.requests);
        let mut kept = 0;
        for waiting in &mut self.state.waiting {
            waiting.requester = waiting.requester.and_then(|(requester, number)| {
                let number =
                    if requester == id { new_number(number, &renamed.requests) } else { Some(number) };
                number.filter(|number| *number != GIVEN_UP).map(|number| (requester, number))
            });
            if waiting.at == id {
                let Some(number) = new_number(waiting.number, &renamed.in_flight) else {
                    let how = format!("{id} has forgotten a request that it has to answer");
                    return Err(Violation::new(Invariant::Contract, how));
                };
                waiting.number = number;
                kept += 1;
            }
        }
        if kept != renamed.in_flight.len() {
            let how = format!("{id} remembers a request that it has answered");
            return Err(Violation::new(Invariant::Contract, how));
        }
        self.state.waiting.sort_unstable();
        Ok(())
    }
}

/// Appends one batch on a leader, as its shell does for clients, and notifies the core.
pub(crate) fn append(world: &World, state: &mut State, id: i32, epoch: i32, payload: Payload) -> Ended {
    let Some(node) = state.nodes.get(State::place(id)) else { return Ended::Pointless };
    let mut node = Node::clone(node);
    let mut turn = NodeStep::new(world, state);
    let mut shell = Shell { around: &mut turn, node: &mut node, now: NOW, entries: Vec::new() };
    let appended = shell.append(epoch, vec![payload]).map_err(Stop::from);
    let outcome = appended.and_then(|event| shell.take(event));
    turn.end(node, NOW, outcome)
}

/// The event for a failed request.
pub(crate) fn failed(peer: i32, correlation: u64, refused: bool) -> Event {
    let failure = if refused { Failure::Refused } else { Failure::Lost };
    Event::RequestFailed { to: Peer::Node(peer), correlation, failure }
}

/// Whether a response carries only the sender's epoch.
fn is_epoch_only(response: &Response) -> bool {
    match response {
        Response::Vote(reply) => !reply.vote_granted,
        Response::Fetch(reply) => reply.error != ErrorCode::None,
        Response::BeginQuorumEpoch(_) | Response::EndQuorumEpoch(_) => true,
        _ => false,
    }
}

/// How many batches of a log aren't flushed.
pub(crate) fn unflushed_batches(node: &Node) -> usize {
    node.disk.log.unflushed_edges().count() - 1
}
