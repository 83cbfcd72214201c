//! A simulated ZooKeeper client: successive sessions, pipelined requests, watches, and reconnection to other nodes.
//!
//! Invariants: every write has unique data. Requests and responses are recorded in order for the checker. The client only sends
//! requests whose responses the checker can validate.
use super::connection::NO_SESSION;
use super::{Body, Change, Ledger, Operation, Sent, ServerMessage, Waits};
use crate::nodes::network::{Network, Packet};
use crate::nodes::random::SeededRandom;
use bytes::Bytes;
use ensemble::{ConnectError, WatchEvent};
use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;
use tree::{EventKind, SessionId};

/// The parent znode of the workload, which is created before the clients start.
pub(in crate::nodes) const TOP: &str = "/sim";
/// The number of znodes that the clients contend for.
const NAMES: usize = 5;
/// How long a client waits before it tries the next node.
const RETRY_MS: u64 = 20;
/// The longest wait for a session to open.
const OPEN_TIMEOUT_MS: u64 = 700;

/// A request with its response.
#[derive(Debug)]
pub(in crate::nodes) struct RequestRecord {
    pub(super) operation: Operation,
    pub(super) xid: u32,
    /// The largest zxid that any client had seen when it was sent.
    pub(super) floor: i64,
    /// The largest zxid that this client had seen when it was sent.
    pub(super) known: i64,
    pub(super) response: Option<(i64, Body)>,
}

impl RequestRecord {
    /// The watch that the request set, given its response.
    pub(super) fn sets(&self) -> Option<(String, Waits)> {
        let (_, body) = self.response.as_ref()?;
        match (&self.operation, body) {
            (Operation::Get { path, watch: true }, Body::Node(Some(_))) => Some((path.clone(), Waits::Data)),
            (Operation::Exists { path, watch: true }, Body::Node(found)) => {
                Some((path.clone(), if found.is_some() { Waits::Data } else { Waits::Exist }))
            }
            (Operation::Children { path, watch: true }, Body::Children(Some(_))) => {
                Some((path.clone(), Waits::Child))
            }
            _ => None,
        }
    }
}

/// What a client saw, in order.
#[derive(Debug)]
pub(in crate::nodes) enum Seen {
    /// It connected to a node, over a new connection.
    Attached { node: usize, at_ms: u64 },
    /// The request with this index got its response; `sent_ms` is when it was sent.
    Responded { index: usize, sent_ms: u64, at_ms: u64 },
    /// A watch fired.
    Event(WatchEvent),
    /// It lost the connection.
    Lost { at_ms: u64 },
}

/// One session from its opening to its end.
#[derive(Debug)]
pub(in crate::nodes) struct SessionHistory {
    pub(in crate::nodes) client: usize,
    pub(in crate::nodes) id: i64,
    pub(in crate::nodes) timeout_ms: u64,
    password: [u8; 16],
    pub(super) requests: Vec<RequestRecord>,
    pub(super) seen: Vec<Seen>,
    /// Whether a node reported the session as expired, or closed it on request.
    pub(super) saw_expiry: bool,
}

impl SessionHistory {
    /// Whether the session has expired or lost its connection since this time, other than by closing itself.
    pub(in crate::nodes) fn was_interrupted_since(&self, since_ms: u64, ledger: &Ledger) -> bool {
        let closed = ledger.sessions.get(&self.id).and_then(|span| span.closed);
        let closed_ms = closed.map_or(u64::MAX, |(_, at_ms, _)| at_ms);
        closed.is_some_and(|(_, at_ms, by)| at_ms >= since_ms && by != Some(self.id))
            || self
                .seen
                .iter()
                .any(|seen| matches!(seen, Seen::Lost { at_ms } if (since_ms..closed_ms).contains(at_ms)))
    }
}

enum State {
    Away {
        until_ms: u64,
    },
    Opening {
        since_ms: u64,
    },
    Open,
    /// It has stopped permanently, without closing its session.
    Silent,
}

/// The client.
pub(in crate::nodes) struct Client {
    id: usize,
    network: Arc<Network>,
    rng: SeededRandom,
    nodes: usize,
    state: State,
    node: usize,
    connection: u64,
    timeout_ms: i32,
    /// Requests in flight: index, time.
    in_flight: VecDeque<(usize, u64)>,
    depth: usize,
    next_request_ms: u64,
    pace_ms: u64,
    last_sent_ms: u64,
    last_zxid: i64,
    /// The zxid of the last response. As in ZooKeeper's clients, watches are re-registered relative to it, because some events of
    /// one transaction may have been lost with the connection.
    last_response_zxid: i64,
    unique: u64,
    /// Watches that were set and have not fired as far as it knows.
    watches: BTreeSet<(String, Waits)>,
    pub(in crate::nodes) lives: Vec<SessionHistory>,
    /// Whether new requests are sent. Pings continue regardless.
    pub(in crate::nodes) works: bool,
    /// Writes that were acknowledged since this was last set to 0.
    pub(in crate::nodes) done: u64,
}

impl Client {
    pub(in crate::nodes) fn new(
        id: usize,
        network: Arc<Network>,
        mut rng: SeededRandom,
        nodes: usize,
        think_ms: u64,
    ) -> Client {
        let timeout_ms = rng.between(600, 2_000) as i32;
        let (pace_ms, depth) = (rng.between(5, 60) + think_ms, rng.between(1, 6) as usize);
        Client {
            id,
            network,
            nodes,
            state: State::Away { until_ms: 0 },
            node: rng.index(nodes),
            connection: 0,
            timeout_ms,
            in_flight: VecDeque::new(),
            depth,
            next_request_ms: 0,
            pace_ms,
            last_sent_ms: 0,
            last_zxid: 0,
            last_response_zxid: 0,
            unique: 0,
            watches: BTreeSet::new(),
            lives: Vec::new(),
            works: true,
            done: 0,
            rng,
        }
    }

    /// Stops sending permanently, so that the session must expire.
    pub(in crate::nodes) fn stop_sending(&mut self) {
        self.state = State::Silent;
    }

    pub(in crate::nodes) fn is_unresponsive(&self) -> bool {
        matches!(self.state, State::Silent)
    }

    pub(in crate::nodes) fn is_open(&self) -> bool {
        matches!(self.state, State::Open)
    }

    /// The id of the session that it has.
    pub(in crate::nodes) fn session(&self) -> Option<i64> {
        self.life().map(|life| life.id)
    }

    /// Whether nothing is in flight.
    pub(in crate::nodes) fn is_idle(&self) -> bool {
        self.in_flight.is_empty()
    }

    /// Moves to another node.
    pub(in crate::nodes) fn switch_node(&mut self, now_ms: u64, gracefully: bool) {
        if gracefully && self.is_open() {
            self.send(Sent::Close);
        }
        self.lose(now_ms);
    }

    fn life(&self) -> Option<&SessionHistory> {
        self.lives.last().filter(|life| !life.saw_expiry)
    }

    fn send(&self, sent: Sent) {
        let packet = Packet::ToNode { node: self.node, client: self.id, connection: self.connection, sent };
        self.network.carry(packet);
    }

    fn lose(&mut self, now_ms: u64) {
        if self.is_unresponsive() {
            return;
        }
        if self.is_open()
            && let Some(life) = self.lives.last_mut()
        {
            life.seen.push(Seen::Lost { at_ms: now_ms });
        }
        self.in_flight.clear();
        self.node = self.rng.index(self.nodes);
        self.state = State::Away { until_ms: now_ms + RETRY_MS + self.rng.below(RETRY_MS) };
    }

    /// Performs the client's actions that are due. `floor` is the largest zxid that any client has seen.
    pub(in crate::nodes) fn tick(&mut self, now_ms: u64, floor: i64) {
        match self.state {
            State::Silent => {}
            State::Away { until_ms } if now_ms >= until_ms => self.open(now_ms),
            State::Away { .. } => {}
            State::Opening { since_ms } => {
                if now_ms > since_ms + OPEN_TIMEOUT_MS {
                    self.send(Sent::Close);
                    self.lose(now_ms);
                }
            }
            State::Open => self.work(now_ms, floor),
        }
    }

    fn open(&mut self, now_ms: u64) {
        self.connection += 1;
        let (session, password) = match self.life() {
            Some(life) => (SessionId(life.id), life.password.to_vec()),
            None => (NO_SESSION, vec![0; 16]),
        };
        // A new session keeps the client's last seen zxid.
        let (timeout_ms, last_zxid) = (self.timeout_ms, self.last_zxid);
        self.send(Sent::Open { session, password, timeout_ms, last_zxid });
        self.state = State::Opening { since_ms: now_ms };
    }

    fn work(&mut self, now_ms: u64, floor: i64) {
        let timeout_ms = u64::from(self.timeout_ms.unsigned_abs());
        if self.in_flight.front().is_some_and(|(_, sent_ms)| now_ms > sent_ms + timeout_ms * 2 / 3) {
            self.send(Sent::Close);
            return self.lose(now_ms);
        }
        if self.works && now_ms >= self.next_request_ms && self.in_flight.len() < self.depth {
            let operation = self.choose();
            self.send_request(operation, now_ms, floor);
            self.next_request_ms = now_ms + self.rng.below(self.pace_ms * 2);
        } else if now_ms > self.last_sent_ms + timeout_ms / 4 {
            self.send_request(Operation::Ping, now_ms, floor);
        }
    }

    fn send_request(&mut self, operation: Operation, now_ms: u64, floor: i64) {
        let known = self.last_zxid;
        let Some(life) = self.lives.last_mut() else { return };
        let (index, xid) = (life.requests.len(), life.requests.len() as u32 + 1);
        life.requests.push(RequestRecord { operation: operation.clone(), xid, floor, known, response: None });
        self.in_flight.push_back((index, now_ms));
        self.last_sent_ms = now_ms;
        self.send(Sent::Request { xid, operation });
    }

    fn path(&mut self) -> String {
        format!("{TOP}/n{}", self.rng.index(NAMES))
    }

    fn data(&mut self) -> Bytes {
        self.unique += 1;
        Bytes::from(format!("{}.{}", self.id, self.unique))
    }

    fn change(&mut self) -> Change {
        let path = self.path();
        match self.rng.below(10) {
            0..=3 => {
                let version = if self.rng.chance(300) { self.rng.below(4) as i32 } else { -1 };
                Change::Set { path, data: self.data(), version }
            }
            4 | 5 => Change::Delete { path, version: -1 },
            6 => {
                let path = format!("{TOP}/s{}-", self.id);
                Change::Create { path, data: self.data(), ephemeral: true, sequential: true }
            }
            _ => {
                let ephemeral = self.rng.chance(400);
                Change::Create { path, data: self.data(), ephemeral, sequential: false }
            }
        }
    }

    fn choose(&mut self) -> Operation {
        // The first attempts may have been lost with their connections.
        if self.life().is_some_and(|life| life.requests.is_empty()) || self.rng.chance(30) {
            let (path, data) = (TOP.to_owned(), Bytes::new());
            return Operation::Write(vec![Change::Create {
                path,
                data,
                ephemeral: false,
                sequential: false,
            }]);
        }
        if self.rng.chance(4) {
            return Operation::Close;
        }
        let watch = self.rng.chance(500);
        match self.rng.below(20) {
            0..=8 => Operation::Write(vec![self.change()]),
            9 => {
                let (first, second) = (self.change(), self.change());
                match first.path() == second.path() {
                    true => Operation::Write(vec![first]),
                    false => Operation::Write(vec![first, second]),
                }
            }
            10..=12 => Operation::Get { path: self.path(), watch },
            13 | 14 => Operation::Exists { path: self.path(), watch },
            15 | 16 => Operation::Children { path: TOP.to_owned(), watch },
            17 => Operation::Ping,
            _ => Operation::Sync,
        }
    }

    /// Handles a message from the server. Returns the zxid if it is the response to a write.
    pub(in crate::nodes) fn receive(
        &mut self,
        connection: u64,
        message: ServerMessage,
        now_ms: u64,
    ) -> Result<Option<i64>, String> {
        if self.is_unresponsive() || connection != self.connection || matches!(self.state, State::Away { .. })
        {
            return Ok(None);
        }
        match message {
            ServerMessage::Opened { session, password, timeout_ms } => {
                self.opened(session.0, password, timeout_ms, now_ms);
                Ok(None)
            }
            ServerMessage::Refused(ConnectError::Expired) => {
                if let Some(life) = self.lives.last_mut() {
                    life.saw_expiry = true;
                }
                self.lose(now_ms);
                Ok(None)
            }
            ServerMessage::Refused(_) | ServerMessage::Gone => {
                self.lose(now_ms);
                Ok(None)
            }
            ServerMessage::Event(event) => {
                // An event for a change that a watch missed has no zxid.
                if let Some(zxid) = event.zxid {
                    self.last_zxid = self.last_zxid.max(zxid.0);
                }
                self.forget_watches(&event);
                if let Some(life) = self.lives.last_mut() {
                    life.seen.push(Seen::Event(event));
                }
                Ok(None)
            }
            ServerMessage::Reply { xid, zxid, body } => self.on_response(xid, zxid, body, now_ms),
        }
    }

    fn opened(&mut self, id: i64, password: [u8; 16], timeout_ms: i32, now_ms: u64) {
        self.state = State::Open;
        self.last_sent_ms = now_ms;
        self.timeout_ms = timeout_ms;
        let is_new = self.life().is_none_or(|life| life.id != id);
        if is_new {
            self.watches.clear();
            self.lives.push(SessionHistory {
                client: self.id,
                id,
                timeout_ms: timeout_ms.unsigned_abs().into(),
                password,
                requests: Vec::new(),
                seen: Vec::new(),
                saw_expiry: false,
            });
        }
        if let Some(life) = self.lives.last_mut() {
            life.seen.push(Seen::Attached { node: self.node, at_ms: now_ms });
        }
        if !self.watches.is_empty() {
            let (relative, watches) = (self.last_response_zxid, self.watches.iter().cloned().collect());
            self.send_request(Operation::SetWatches { relative, watches }, now_ms, 0);
        }
    }

    /// Removes the watches that an event triggers.
    fn forget_watches(&mut self, event: &WatchEvent) {
        let ended: &[Waits] = match event.kind {
            EventKind::Created | EventKind::DataChanged => &[Waits::Data, Waits::Exist],
            EventKind::ChildrenChanged => &[Waits::Child],
            EventKind::Deleted => &[Waits::Data, Waits::Exist, Waits::Child],
        };
        for waits in ended {
            self.watches.remove(&(event.path.to_string(), *waits));
        }
    }

    fn on_response(&mut self, xid: u32, zxid: i64, body: Body, now_ms: u64) -> Result<Option<i64>, String> {
        let Some(life) = self.lives.last_mut() else { return Ok(None) };
        let Some((index, sent_ms)) = self.in_flight.pop_front() else {
            return Err(format!("client {} got an answer to nothing: {xid}", self.id));
        };
        let request = &mut life.requests[index];
        if request.xid != xid {
            return Err(format!("client {} got the answer to {xid} before that to {}", self.id, request.xid));
        }
        if zxid < self.last_zxid {
            return Err(format!(
                "client {} goes back: node {} answers {:?} at zxid {zxid}, after {}",
                self.id, self.node, request.operation, self.last_zxid
            ));
        }
        self.last_zxid = zxid;
        self.last_response_zxid = zxid;
        let written = matches!(body, Body::Written(_));
        let closed = request.operation == Operation::Close && body == Body::Done;
        self.done += u64::from(written);
        request.response = Some((zxid, body));
        self.watches.extend(request.sets());
        life.seen.push(Seen::Responded { index, sent_ms, at_ms: now_ms });
        life.saw_expiry |= closed;
        Ok(written.then_some(zxid))
    }
}
