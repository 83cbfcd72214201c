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
pub(in crate::nodes) struct Asked {
    pub(super) deed: Operation,
    pub(super) xid: u32,
    /// The largest zxid that any client had seen when it was sent.
    pub(super) floor: i64,
    /// The largest zxid that this client had seen when it was sent.
    pub(super) known: i64,
    pub(super) answer: Option<(i64, Body)>,
}

impl Asked {
    /// The watch that the request set, given its response.
    pub(super) fn sets(&self) -> Option<(String, Waits)> {
        let (_, body) = self.answer.as_ref()?;
        match (&self.deed, body) {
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
    Answered { index: usize, sent_ms: u64, at_ms: u64 },
    /// A watch fired.
    Event(WatchEvent),
    /// It lost the connection.
    Lost { at_ms: u64 },
}

/// One session from its opening to its end.
#[derive(Debug)]
pub(in crate::nodes) struct Life {
    pub(in crate::nodes) client: usize,
    pub(in crate::nodes) id: i64,
    pub(in crate::nodes) timeout_ms: u64,
    password: [u8; 16],
    pub(super) asked: Vec<Asked>,
    pub(super) seen: Vec<Seen>,
    /// Whether a node reported the session as expired, or closed it on request.
    pub(super) told_expired: bool,
}

impl Life {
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
    dice: SeededRandom,
    nodes: usize,
    state: State,
    node: usize,
    connection: u64,
    timeout_ms: i32,
    /// Requests in flight: index, time.
    flying: VecDeque<(usize, u64)>,
    depth: usize,
    next_ask_ms: u64,
    pace_ms: u64,
    last_sent_ms: u64,
    last_zxid: i64,
    /// The zxid of the last response. As in ZooKeeper's clients, watches are re-registered relative to it, because some events of
    /// one transaction may have been lost with the connection.
    answered_zxid: i64,
    unique: u64,
    /// Watches that were set and have not fired as far as it knows.
    watches: BTreeSet<(String, Waits)>,
    pub(in crate::nodes) lives: Vec<Life>,
    /// Whether new requests are sent. Pings continue regardless.
    pub(in crate::nodes) works: bool,
    /// Writes that were acknowledged since this was last set to 0.
    pub(in crate::nodes) done: u64,
}

impl Client {
    pub(in crate::nodes) fn new(
        id: usize,
        network: Arc<Network>,
        mut dice: SeededRandom,
        nodes: usize,
        think_ms: u64,
    ) -> Client {
        let timeout_ms = dice.between(600, 2_000) as i32;
        let (pace_ms, depth) = (dice.between(5, 60) + think_ms, dice.between(1, 6) as usize);
        Client {
            id,
            network,
            nodes,
            state: State::Away { until_ms: 0 },
            node: dice.index(nodes),
            connection: 0,
            timeout_ms,
            flying: VecDeque::new(),
            depth,
            next_ask_ms: 0,
            pace_ms,
            last_sent_ms: 0,
            last_zxid: 0,
            answered_zxid: 0,
            unique: 0,
            watches: BTreeSet::new(),
            lives: Vec::new(),
            works: true,
            done: 0,
            dice,
        }
    }

    /// Stops sending permanently, so that the session must expire.
    pub(in crate::nodes) fn fall_silent(&mut self) {
        self.state = State::Silent;
    }

    pub(in crate::nodes) fn is_silent(&self) -> bool {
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
        self.flying.is_empty()
    }

    /// Moves to another node.
    pub(in crate::nodes) fn move_on(&mut self, now_ms: u64, politely: bool) {
        if politely && self.is_open() {
            self.send(Sent::Bye);
        }
        self.lose(now_ms);
    }

    fn life(&self) -> Option<&Life> {
        self.lives.last().filter(|life| !life.told_expired)
    }

    fn send(&self, sent: Sent) {
        let parcel = Packet::ToNode { node: self.node, client: self.id, connection: self.connection, sent };
        self.network.carry(parcel);
    }

    fn lose(&mut self, now_ms: u64) {
        if self.is_silent() {
            return;
        }
        if self.is_open()
            && let Some(life) = self.lives.last_mut()
        {
            life.seen.push(Seen::Lost { at_ms: now_ms });
        }
        self.flying.clear();
        self.node = self.dice.index(self.nodes);
        self.state = State::Away { until_ms: now_ms + RETRY_MS + self.dice.below(RETRY_MS) };
    }

    /// Performs the client's actions that are due. `floor` is the largest zxid that any client has seen.
    pub(in crate::nodes) fn tick(&mut self, now_ms: u64, floor: i64) {
        match self.state {
            State::Silent => {}
            State::Away { until_ms } if now_ms >= until_ms => self.open(now_ms),
            State::Away { .. } => {}
            State::Opening { since_ms } => {
                if now_ms > since_ms + OPEN_TIMEOUT_MS {
                    self.send(Sent::Bye);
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
        if self.flying.front().is_some_and(|(_, sent_ms)| now_ms > sent_ms + timeout_ms * 2 / 3) {
            self.send(Sent::Bye);
            return self.lose(now_ms);
        }
        if self.works && now_ms >= self.next_ask_ms && self.flying.len() < self.depth {
            let deed = self.choose();
            self.ask(deed, now_ms, floor);
            self.next_ask_ms = now_ms + self.dice.below(self.pace_ms * 2);
        } else if now_ms > self.last_sent_ms + timeout_ms / 4 {
            self.ask(Operation::Ping, now_ms, floor);
        }
    }

    fn ask(&mut self, deed: Operation, now_ms: u64, floor: i64) {
        let known = self.last_zxid;
        let Some(life) = self.lives.last_mut() else { return };
        let (index, xid) = (life.asked.len(), life.asked.len() as u32 + 1);
        life.asked.push(Asked { deed: deed.clone(), xid, floor, known, answer: None });
        self.flying.push_back((index, now_ms));
        self.last_sent_ms = now_ms;
        self.send(Sent::Ask { xid, deed });
    }

    fn path(&mut self) -> String {
        format!("{TOP}/n{}", self.dice.index(NAMES))
    }

    fn data(&mut self) -> Bytes {
        self.unique += 1;
        Bytes::from(format!("{}.{}", self.id, self.unique))
    }

    fn change(&mut self) -> Change {
        let path = self.path();
        match self.dice.below(10) {
            0..=3 => {
                let version = if self.dice.chance(300) { self.dice.below(4) as i32 } else { -1 };
                Change::Set { path, data: self.data(), version }
            }
            4 | 5 => Change::Delete { path, version: -1 },
            6 => {
                let path = format!("{TOP}/s{}-", self.id);
                Change::Create { path, data: self.data(), ephemeral: true, sequential: true }
            }
            _ => {
                let ephemeral = self.dice.chance(400);
                Change::Create { path, data: self.data(), ephemeral, sequential: false }
            }
        }
    }

    fn choose(&mut self) -> Operation {
        // The first attempts may have been lost with their connections.
        if self.life().is_some_and(|life| life.asked.is_empty()) || self.dice.chance(30) {
            let (path, data) = (TOP.to_owned(), Bytes::new());
            return Operation::Write(vec![Change::Create {
                path,
                data,
                ephemeral: false,
                sequential: false,
            }]);
        }
        if self.dice.chance(4) {
            return Operation::Close;
        }
        let watch = self.dice.chance(500);
        match self.dice.below(20) {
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
    pub(in crate::nodes) fn hear(
        &mut self,
        connection: u64,
        said: ServerMessage,
        now_ms: u64,
    ) -> Result<Option<i64>, String> {
        if self.is_silent() || connection != self.connection || matches!(self.state, State::Away { .. }) {
            return Ok(None);
        }
        match said {
            ServerMessage::Opened { session, password, timeout_ms } => {
                self.opened(session.0, password, timeout_ms, now_ms);
                Ok(None)
            }
            ServerMessage::Refused(ConnectError::Expired) => {
                if let Some(life) = self.lives.last_mut() {
                    life.told_expired = true;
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
            ServerMessage::Answer { xid, zxid, body } => self.answered(xid, zxid, body, now_ms),
        }
    }

    fn opened(&mut self, id: i64, password: [u8; 16], timeout_ms: i32, now_ms: u64) {
        self.state = State::Open;
        self.last_sent_ms = now_ms;
        self.timeout_ms = timeout_ms;
        let is_new = self.life().is_none_or(|life| life.id != id);
        if is_new {
            self.watches.clear();
            self.lives.push(Life {
                client: self.id,
                id,
                timeout_ms: timeout_ms.unsigned_abs().into(),
                password,
                asked: Vec::new(),
                seen: Vec::new(),
                told_expired: false,
            });
        }
        if let Some(life) = self.lives.last_mut() {
            life.seen.push(Seen::Attached { node: self.node, at_ms: now_ms });
        }
        if !self.watches.is_empty() {
            let (relative, watches) = (self.answered_zxid, self.watches.iter().cloned().collect());
            self.ask(Operation::SetWatches { relative, watches }, now_ms, 0);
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

    fn answered(&mut self, xid: u32, zxid: i64, body: Body, now_ms: u64) -> Result<Option<i64>, String> {
        let Some(life) = self.lives.last_mut() else { return Ok(None) };
        let Some((index, sent_ms)) = self.flying.pop_front() else {
            return Err(format!("client {} got an answer to nothing: {xid}", self.id));
        };
        let asked = &mut life.asked[index];
        if asked.xid != xid {
            return Err(format!("client {} got the answer to {xid} before that to {}", self.id, asked.xid));
        }
        if zxid < self.last_zxid {
            return Err(format!(
                "client {} goes back: node {} answers {:?} at zxid {zxid}, after {}",
                self.id, self.node, asked.deed, self.last_zxid
            ));
        }
        self.last_zxid = zxid;
        self.answered_zxid = zxid;
        let written = matches!(body, Body::Written(_));
        let closed = asked.deed == Operation::Close && body == Body::Done;
        self.done += u64::from(written);
        asked.answer = Some((zxid, body));
        self.watches.extend(asked.sets());
        life.seen.push(Seen::Answered { index, sent_ms, at_ms: now_ms });
        life.told_expired |= closed;
        Ok(written.then_some(zxid))
    }
}
