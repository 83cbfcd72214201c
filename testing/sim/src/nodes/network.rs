//! The simulated network between nodes and to clients: delay, loss, partitions, resets, refused connections.
//!
//! Invariants: every packet arrives in a later simulation step, so nodes can be run one after another. Order is preserved within
//! a connection but not across connections. As with TCP, lost bytes block everything after them on that connection, until a
//! call's timeout causes a reconnect. Data sent to a process never reaches its successor. Frames are encoded and decoded with the
//! real codec.
use super::link_mutants;
use super::mutant::Mutant;
use super::random::SeededRandom;
use super::trace::Trace;
use super::zk::{Sent, ServerMessage};
use base::Mutex;
use bytes::Bytes;
use kafka_wire::{ApiKey, Request, RequestHeader, Str, decode_response};
use net::{Address, CallError, Lane, PendingCall, Pipeline, Transport};
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet, BinaryHeap};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::oneshot;

/// The port that simulated nodes have.
const PORT: u16 = 9092;

/// One incarnation of a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Run {
    pub(super) node: usize,
    pub(super) number: u64,
}

/// A connection between two nodes: caller, callee, lane, and the number of reconnects.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Line {
    pub(super) from: Run,
    pub(super) to: usize,
    pub(super) lane: Lane,
    pub(super) number: u64,
}

/// A message in transit.
pub(super) enum Packet {
    /// A request of another node.
    Call { line: Line, call: u64, frame: Bytes, again: bool },
    /// The result of a call.
    Return { call: u64, result: Result<Bytes, Loss> },
    /// From a ZooKeeper client to a node.
    ToNode { node: usize, client: usize, connection: u64, sent: Sent },
    /// From a node to a ZooKeeper client.
    ToClient { client: usize, connection: u64, message: ServerMessage },
    /// From a Kafka client to a node.
    KafkaRequest { node: usize, client: usize, connection: u64, frame: Bytes },
    /// From a node to a Kafka client. No frame means that the socket was closed.
    KafkaResponse { client: usize, connection: u64, run: u64, frame: Option<Bytes> },
}

/// Why a call has no response.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Loss {
    Refused,
    Reset,
}

/// How the network behaves; faults change it.
#[derive(Clone, Debug)]
pub(super) struct NetworkConditions {
    /// The usual delay, in milliseconds.
    pub(super) delay_ms: (u64, u64),
    /// The fraction of packets that are delayed, per mille.
    pub(super) late_per_mille: u64,
    /// The additional delay.
    pub(super) late_ms: u64,
    /// The fraction of calls, per mille, whose connection is reset before or after they are executed.
    pub(super) reset_per_mille: u64,
    /// The fraction of quorum calls, per mille, that are delivered twice.
    pub(super) again_per_mille: u64,
}

impl NetworkConditions {
    /// A network without faults.
    pub(super) fn fair(delay_ms: (u64, u64)) -> NetworkConditions {
        NetworkConditions { delay_ms, late_per_mille: 0, late_ms: 0, reset_per_mille: 0, again_per_mille: 0 }
    }
}

struct Due {
    at_ms: u64,
    order: u64,
    packet: Packet,
}

impl PartialEq for Due {
    fn eq(&self, other: &Self) -> bool {
        self.order == other.order
    }
}

impl Eq for Due {}

impl PartialOrd for Due {
    fn partial_cmp(&self, other: &Self) -> Option<std::cmp::Ordering> {
        Some(self.cmp(other))
    }
}

impl Ord for Due {
    fn cmp(&self, other: &Self) -> std::cmp::Ordering {
        (self.at_ms, self.order).cmp(&(other.at_ms, other.order))
    }
}

/// The state of a connection between nodes.
#[derive(Default)]
struct LineState {
    number: u64,
    /// Bytes were lost on it.
    broken: bool,
    last_out_ms: u64,
    last_back_ms: u64,
    /// When the last response reached the caller.
    returned_ms: Option<u64>,
    /// The incarnation that accepted it.
    accepted_by: Option<u64>,
}

struct Call {
    line: Line,
    pipeline: Option<Pipeline>,
    reply: oneshot::Sender<Result<Bytes, Loss>>,
}

type LineKey = (Run, usize, Lane);

struct State {
    now_ms: u64,
    queue: BinaryHeap<Reverse<Due>>,
    order: u64,
    rng: SeededRandom,
    conditions: NetworkConditions,
    /// The directed links that drop all traffic.
    cut: BTreeMap<(usize, usize), ()>,
    /// Nodes whose connections of the quorum carry nothing, while those between brokers work.
    without_quorum: BTreeSet<usize>,
    lines: BTreeMap<LineKey, LineState>,
    calls: BTreeMap<u64, Call>,
    next_call: u64,
    /// The last packet in each direction of each client connection.
    client_order: BTreeMap<(usize, u64, bool), u64>,
    /// The incarnation that each client connection was opened to, by node, client and connection; `None` if the node was down.
    client_runs: BTreeMap<(usize, usize, u64), Option<u64>>,
    /// The incarnation of each node that is up.
    up: BTreeMap<usize, u64>,
    /// A second process of a node. It can call the others, but has no address.
    clone: Option<Run>,
    /// The injected bug.
    mutant: Option<Mutant>,
    trace: Trace,
}

/// The network. Cheap to share.
pub(super) struct Network {
    state: Mutex<State>,
}

impl Network {
    pub(super) fn new(
        rng: SeededRandom,
        conditions: NetworkConditions,
        mutant: Option<Mutant>,
        trace: Trace,
    ) -> Arc<Network> {
        Arc::new(Network {
            state: Mutex::new(State {
                now_ms: 0,
                queue: BinaryHeap::new(),
                order: 0,
                rng,
                conditions,
                cut: BTreeMap::new(),
                without_quorum: BTreeSet::new(),
                lines: BTreeMap::new(),
                calls: BTreeMap::new(),
                next_call: 0,
                client_order: BTreeMap::new(),
                client_runs: BTreeMap::new(),
                up: BTreeMap::new(),
                clone: None,
                mutant,
                trace,
            }),
        })
    }

    /// Advances the time.
    pub(super) fn at(&self, now_ms: u64) {
        self.state.lock().now_ms = now_ms;
    }

    pub(super) fn now_ms(&self) -> u64 {
        self.state.lock().now_ms
    }

    /// When the next packet is due.
    pub(super) fn next_arrival_ms(&self) -> Option<u64> {
        self.state.lock().queue.peek().map(|due| due.0.at_ms)
    }

    /// Adds to the trace.
    pub(super) fn note(&self, event: std::fmt::Arguments<'_>) {
        let mut state = self.state.lock();
        let now = state.now_ms;
        state.trace.note(now, event);
    }

    /// The trace's hash and length.
    pub(super) fn trace(&self) -> (u64, u64) {
        let state = self.state.lock();
        (state.trace.hash(), state.trace.events())
    }

    pub(super) fn set_conditions(&self, conditions: NetworkConditions) {
        self.state.lock().conditions = conditions;
    }

    /// Cuts or restores a directed link.
    pub(super) fn cut(&self, from: usize, to: usize, cut: bool) {
        let mut state = self.state.lock();
        match cut {
            true => drop(state.cut.insert((from, to), ())),
            false => drop(state.cut.remove(&(from, to))),
        }
    }

    /// Cuts or restores a node's connections of the quorum only, as if the voters were separate machines.
    pub(super) fn cut_quorum(&self, node: usize, is_cut: bool) {
        let nodes = &mut self.state.lock().without_quorum;
        if is_cut {
            nodes.insert(node)
        } else {
            nodes.remove(&node)
        };
    }

    /// Restores all links.
    pub(super) fn heal(&self) {
        self.state.lock().cut.clear();
    }

    /// Records that a node's process has started or stopped listening. Drops the calls of an ended incarnation.
    pub(super) fn listens(&self, node: usize, run: Option<u64>) {
        let mut state = self.state.lock();
        match run {
            Some(run) => drop(state.up.insert(node, run)),
            None => drop(state.up.remove(&node)),
        }
        state.calls.retain(|_, call| call.line.from.node != node || Some(call.line.from.number) == run);
        state.lines.retain(|(from, _, _), _| from.node != node || Some(from.number) == run);
    }

    /// Resets the connections to a process that has ended, as its kernel does.
    pub(super) fn reset_connections_to(&self, to: usize) {
        let calls: Vec<Line> = self.state.lock().calls.values().map(|call| call.line).collect();
        calls.iter().filter(|line| line.to == to).for_each(|line| self.close(line));
    }

    /// The called node closes a connection.
    pub(super) fn close(&self, line: &Line) {
        let mut state = self.state.lock();
        if !state.is_cut(line.to, line.from.node, line.lane) {
            state.reset(line);
        }
    }

    /// Lets a second process of a node make calls, or stops that.
    pub(super) fn admit_clone(&self, run: Option<Run>) {
        self.state.lock().clone = run;
    }

    /// A request reached a process that has not opened its ports yet.
    pub(super) fn refuse(&self, line: &Line, call: u64) {
        let mut state = self.state.lock();
        if !state.is_cut(line.to, line.from.node, line.lane) {
            state.fail(call, Loss::Refused);
        }
    }

    /// The next packet that is due.
    pub(super) fn arrived(&self) -> Option<Packet> {
        let mut state = self.state.lock();
        if state.queue.peek()?.0.at_ms > state.now_ms {
            return None;
        }
        state.queue.pop().map(|due| due.0.packet)
    }

    /// Sends something to or from a client, in the order of its connection.
    pub(super) fn carry(&self, packet: Packet) {
        let mut state = self.state.lock();
        let key = match &packet {
            Packet::ToNode { node, client, connection, .. }
            | Packet::KafkaRequest { node, client, connection, .. } => {
                let run = state.up.get(node).copied();
                state.client_runs.entry((*node, *client, *connection)).or_insert(run);
                (*client, *connection, true)
            }
            Packet::ToClient { client, connection, .. }
            | Packet::KafkaResponse { client, connection, .. } => (*client, *connection, false),
            Packet::Call { .. } | Packet::Return { .. } => return,
        };
        let at_ms = state.now_ms + state.delay();
        let in_order_ms = at_ms.max(state.client_order.get(&key).copied().unwrap_or(0));
        state.client_order.insert(key, in_order_ms);
        let overtakes = state.mutant.is_some_and(|mutant| mutant.overtakes(&packet));
        state.push(if overtakes { at_ms } else { in_order_ms }, packet);
    }

    /// The injected bug.
    pub(super) fn mutant(&self) -> Option<Mutant> {
        self.state.lock().mutant
    }

    /// Whether a packet was sent to the node's current process. If the process that the client connected to has ended, its
    /// successor must not execute a delayed request after the client's later ones.
    pub(super) fn reaches(&self, node: usize, packet: &Packet) -> bool {
        let (client, connection) = match packet {
            Packet::ToNode { client, connection, .. } | Packet::KafkaRequest { client, connection, .. } => {
                (*client, *connection)
            }
            Packet::Call { .. }
            | Packet::Return { .. }
            | Packet::ToClient { .. }
            | Packet::KafkaResponse { .. } => return true,
        };
        let mut state = self.state.lock();
        let opened_to = state.client_runs.get(&(node, client, connection)).copied().flatten();
        let reaches = opened_to == state.up.get(&node).copied();
        if !reaches {
            let now = state.now_ms;
            state.trace.note(now, format_args!("node {node} resets client {client}.{connection}"));
        }
        reaches
    }

    /// Handles the arrival of a request. Returns false if its connection is gone, in which case it must not be executed.
    pub(super) fn accept(&self, line: &Line, call: u64) -> bool {
        let mut state = self.state.lock();
        let Some(run) = state.up.get(&line.to).copied() else {
            let cut = state.is_cut(line.to, line.from.node, line.lane);
            if !cut {
                state.fail(call, Loss::Refused);
            }
            return false;
        };
        let Some(found) = state.lines.get_mut(&(line.from, line.to, line.lane)) else { return false };
        if found.number != line.number {
            return false;
        }
        if *found.accepted_by.get_or_insert(run) != run {
            // The process that accepted the connection has ended, and its successor doesn't know the connection.
            state.reset(line);
            return false;
        }
        if state.follows_failure(call) {
            state.fail(call, Loss::Reset);
            return false;
        }
        true
    }

    /// A node's response to a call.
    pub(super) fn respond(&self, line: &Line, call: u64, frame: Bytes) {
        let mut state = self.state.lock();
        let breaks = state.lossy(line);
        let cut = state.is_cut(line.to, line.from.node, line.lane);
        let delay = state.delay();
        let now = state.now_ms;
        let Some(found) = state.lines.get_mut(&(line.from, line.to, line.lane)) else { return };
        if found.number != line.number || found.broken {
            return;
        }
        if cut {
            found.broken = true;
            return;
        }
        found.last_back_ms = found.last_back_ms.max(now + delay);
        let at_ms = found.last_back_ms;
        if breaks {
            state.reset(line);
        } else {
            state.push(at_ms, Packet::Return { call, result: Ok(frame) });
        }
    }

    /// Delivers the result of a call to its caller.
    pub(super) fn finish(&self, call: u64, result: Result<Bytes, Loss>) {
        let mut state = self.state.lock();
        if let Some(call) = state.calls.remove(&call) {
            let (Line { from, to, lane, .. }, now_ms) = (call.line, state.now_ms);
            if let Some(line) = state.lines.get_mut(&(from, to, lane)).filter(|_| result.is_ok()) {
                line.returned_ms = Some(now_ms);
            }
            drop(state);
            // The caller may have given up.
            let _gone = call.reply.send(result);
        }
    }

    /// Whether a call of a cluster link can only time out, because its connection has lost bytes or its server has ended unnoticed.
    pub(super) fn has_lost_link_call(&self) -> bool {
        let state = self.state.lock();
        state.calls.values().filter(|call| matches!(call.line.lane, Lane::Link(_))).any(|call| {
            let Line { from, to, lane, .. } = call.line;
            state.lines.get(&(from, to, lane)).is_some_and(|it| {
                it.broken || it.accepted_by.is_some_and(|run| state.up.get(&to) != Some(&run))
            })
        })
    }

    /// The incarnation that made a pending call.
    pub(super) fn caller(&self, call: u64) -> Option<Run> {
        self.state.lock().calls.get(&call).map(|call| call.line.from)
    }

    fn send(
        &self,
        from: Run,
        to: usize,
        lane: Lane,
        pipeline: Option<&Pipeline>,
        frame: Bytes,
        api: ApiKey,
    ) -> (u64, PendingResponse) {
        let (reply, responding) = oneshot::channel();
        let mut state = self.state.lock();
        state.next_call += 1;
        let call = state.next_call;
        if state.up.get(&from.node) != Some(&from.number) && state.clone != Some(from) {
            // Called from a destructor of a process that has ended.
            return (call, responding);
        }
        let key = (from, to, lane);
        let number = state.lines.entry(key).or_default().number;
        let line = Line { from, to, lane, number };
        state.calls.insert(call, Call { line, pipeline: pipeline.cloned(), reply });
        if state.follows_failure(call) {
            state.fail(call, Loss::Reset);
            return (call, responding);
        }
        let breaks = state.lossy(&line);
        let again = state.conditions.again_per_mille;
        let again = matches!(lane, Lane::Quorum | Lane::ZnodeFetch)
            && api != ApiKey::AddRaftVoter
            && state.rng.chance(again);
        let (cut, delay, now) = (state.is_cut(from.node, to, lane), state.delay(), state.now_ms);
        let found = state.lines.entry(key).or_default();
        if cut {
            found.broken = true;
        }
        if found.broken {
            return (call, responding);
        }
        found.last_out_ms = found.last_out_ms.max(now + delay);
        let at_ms = found.last_out_ms;
        if breaks {
            state.reset(&line);
            return (call, responding);
        }
        if again {
            let later = at_ms + state.delay();
            state.push(later, Packet::Call { line, call, frame: frame.clone(), again: true });
        }
        state.push(at_ms, Packet::Call { line, call, frame, again: false });
        (call, responding)
    }

    /// Waits until a call times out. On a lane for fetches, each earlier response restarts the timeout.
    async fn until_overdue(&self, call: u64, until: tokio::time::Instant, timeout: Duration) {
        let remaining = || {
            let state = self.state.lock();
            let line =
                state.calls.get(&call).map(|call| call.line).filter(|line| line.lane.is_for_fetches())?;
            let returned_ms = state.lines.get(&(line.from, line.to, line.lane))?.returned_ms?;
            timeout
                .checked_sub(Duration::from_millis(state.now_ms - returned_ms))
                .filter(|rest| !rest.is_zero())
        };
        tokio::time::sleep_until(until).await;
        while let Some(rest) = remaining() {
            tokio::time::sleep(rest).await;
        }
    }

    /// Handles a call's timeout: closes its connection and fails every call on it.
    fn give_up(&self, call: u64) {
        let mut state = self.state.lock();
        state.fail_pipeline(call);
        if let Some(line) = state.calls.remove(&call).map(|call| call.line) {
            state.reset(&line);
        }
    }
}

/// The timeout of a call. As with TCP, it closes the connection even if the caller has stopped waiting.
struct CallTimeouts {
    network: Arc<Network>,
    call: u64,
    until: tokio::time::Instant,
    timeout: Duration,
}

impl Drop for CallTimeouts {
    fn drop(&mut self) {
        let (network, call, until, timeout) = (self.network.clone(), self.call, self.until, self.timeout);
        let is_open = network.state.lock().calls.contains_key(&call);
        // Without a runtime the simulation is over.
        if let Some(runtime) = tokio::runtime::Handle::try_current().ok().filter(|_| is_open) {
            drop(runtime.spawn(async move {
                network.until_overdue(call, until, timeout).await;
                network.give_up(call);
            }));
        }
    }
}

type PendingResponse = oneshot::Receiver<Result<Bytes, Loss>>;

impl State {
    fn push(&mut self, at_ms: u64, packet: Packet) {
        self.order += 1;
        self.queue.push(Reverse(Due { at_ms: at_ms.max(self.now_ms + 1), order: self.order, packet }));
    }

    fn delay(&mut self) -> u64 {
        let (low, high) = self.conditions.delay_ms;
        let late = match self.rng.chance(self.conditions.late_per_mille) {
            true => self.rng.below(self.conditions.late_ms + 1),
            false => 0,
        };
        self.rng.between(low, high) + late
    }

    fn is_cut(&self, from: usize, to: usize, lane: Lane) -> bool {
        let is_of_quorum = matches!(lane, Lane::Quorum | Lane::ZnodeFetch | Lane::Forward);
        self.cut.contains_key(&(from, to))
            || (is_of_quorum && [from, to].iter().any(|node| self.without_quorum.contains(node)))
    }

    fn lossy(&mut self, _line: &Line) -> bool {
        let share = self.conditions.reset_per_mille;
        share > 0 && self.rng.chance(share)
    }

    /// Whether a call belongs to a pipeline that has failed.
    fn follows_failure(&self, call: u64) -> bool {
        self.calls.get(&call).and_then(|it| it.pipeline.as_ref()?.error()).is_some()
    }

    fn fail_pipeline(&self, call: u64) {
        if let Some(pipeline) = self.calls.get(&call).and_then(|it| it.pipeline.as_ref()) {
            pipeline.fail();
        }
    }

    fn fail(&mut self, call: u64, loss: Loss) {
        self.fail_pipeline(call);
        let at_ms = self.now_ms + self.delay();
        self.push(at_ms, Packet::Return { call, result: Err(loss) });
    }

    /// Closes a connection: its pending calls fail, and the next call opens a new one.
    fn reset(&mut self, line: &Line) {
        let Some(found) = self.lines.get_mut(&(line.from, line.to, line.lane)) else { return };
        if found.number != line.number {
            return;
        }
        *found = LineState { number: line.number + 1, ..LineState::default() };
        let waiting: Vec<u64> =
            self.calls.iter().filter(|(_, call)| call.line == *line).map(|(id, _)| *id).collect();
        for call in waiting {
            self.fail(call, Loss::Reset);
        }
    }
}

/// Where a simulated node listens.
pub(super) fn address(node: usize) -> Address {
    Address { host: format!("node{node}"), port: PORT }
}

fn node_at(address: &Address) -> Option<usize> {
    address.host.strip_prefix("node")?.parse().ok()
}

/// The transport of one incarnation of a node.
pub(super) struct SimPeers {
    pub(super) network: Arc<Network>,
    pub(super) run: Run,
    /// How many nodes there are.
    pub(super) nodes: usize,
}

impl Transport for SimPeers {
    fn call(
        &self,
        to: &Address,
        lane: Lane,
        version: i16,
        request: Request,
        timeout: Duration,
    ) -> PendingCall {
        self.send(to, lane, None, version, request, timeout)
    }

    fn call_in(
        &self,
        pipeline: &Pipeline,
        _client_id: Option<Str>,
        version: i16,
        request: Request,
        timeout: Duration,
    ) -> PendingCall {
        self.send(pipeline.address(), pipeline.lane(), Some(pipeline), version, request, timeout)
    }
}

impl SimPeers {
    fn send(
        &self,
        to: &Address,
        lane: Lane,
        pipeline: Option<&Pipeline>,
        version: i16,
        mut request: Request,
        timeout: Duration,
    ) -> PendingCall {
        if let Some(mutant) = self.network.mutant() {
            mutant.change_peer_request(&mut request);
        }
        let is_node = self.run.node < self.nodes;
        let crosses = node_at(to).is_some_and(|to| (to < self.nodes / 2) != (self.run.node < self.nodes / 2));
        let is_link = is_node && crosses && matches!(lane, Lane::Link(_));
        let link_mutant = self.network.mutant().filter(|_| is_link);
        link_mutant.into_iter().for_each(|mutant| link_mutants::change_request(mutant, &mut request));
        let name = if is_link {
            "zoolog-link"
        } else if is_node {
            "broker"
        } else {
            "client"
        };
        let to = to.clone();
        let lost = |reason: &str| CallError::Lost { to: to.clone(), reason: reason.to_owned() };
        let api = request.api();
        let header = RequestHeader {
            api,
            version,
            correlation_id: 1,
            client_id: Some(Str::from(format!("{name}-{}", self.run.node))),
        };
        let Some(node) = node_at(&to).filter(|node| *node < self.nodes) else {
            return Box::pin(std::future::ready(Err(CallError::Refused(to))));
        };
        let mutant = self.network.mutant();
        if let Some(response) = mutant.and_then(|it| it.forged_peer_response(node, lane, &request)) {
            return Box::pin(std::future::ready(Ok(response)));
        }
        let frame = match request.to_frame(&header) {
            Ok(chunks) => chunks.concat(),
            Err(error) => return Box::pin(std::future::ready(Err(lost(&error.to_string())))),
        };
        // The first four bytes are the frame's size, which the connection strips.
        let (call, responding) =
            self.network.send(self.run, node, lane, pipeline, Bytes::from(frame).slice(4..), api);
        let time_limit = CallTimeouts {
            network: self.network.clone(),
            call,
            until: tokio::time::Instant::now() + timeout,
            timeout,
        };
        Box::pin(async move {
            let lost = |reason: &str| CallError::Lost { to: to.clone(), reason: reason.to_owned() };
            tokio::select! {
                biased;
                reply = responding => match reply {
                    Ok(Ok(frame)) => match decode_response(api, version, frame) {
                        Ok((_, mut response)) => {
                            link_mutant.into_iter().for_each(|it| link_mutants::change_response(it, &mut response));
                            mutant.into_iter().for_each(|it| it.change_peer_response(&mut response));
                            Ok(response)
                        }
                        Err(error) => Err(lost(&error.to_string())),
                    },
                    Ok(Err(Loss::Refused)) => Err(CallError::Refused(to)),
                    Ok(Err(Loss::Reset)) => Err(lost("the connection was reset")),
                    Err(_) => Err(lost("the connection was closed")),
                },
                () = time_limit.network.until_overdue(call, time_limit.until, timeout) => {
                    time_limit.network.give_up(call);
                    Err(lost("nothing came in time"))
                }
            }
        })
    }
}
