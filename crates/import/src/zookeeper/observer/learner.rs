//! The connection of an observer to the leader of Apache ZooKeeper.
//!
//! Invariants: it never votes, never raises an epoch and never acknowledges one. It sends its first packet as soon as it has
//! connected, because a leader of 3.4 counts a silent connection as a follower.
//! Tested in `compat/moving/test_import.py` and `compat/moving/test_new_hosts.py`.
use super::connection::Connection;
use super::followed::Followed;
use net::Address;
use std::collections::VecDeque;
use std::io::{self, BufReader, Read, Write};
use std::net::{TcpStream, ToSocketAddrs};
use std::time::Duration;
use takeover::zookeeper::{FormatError, Input, Parsed, Txn, damaged, read_znodes};
use tree::Zxid;

/// The types of packets (`Leader`).
const PROPOSAL: i32 = 2;
const ACK: i32 = 3;
const COMMIT: i32 = 4;
const PING: i32 = 5;
const INFORM: i32 = 8;
const COMMIT_AND_ACTIVATE: i32 = 9;
const NEW_LEADER: i32 = 10;
const UP_TO_DATE: i32 = 12;
const DIFF: i32 = 13;
const TRUNC: i32 = 14;
const SNAP: i32 = 15;
const OBSERVER_INFO: i32 = 16;
const LEADER_INFO: i32 = 17;
const ACK_EPOCH: i32 = 18;
const INFORM_AND_ACTIVATE: i32 = 19;
const PROTOCOL_VERSION: i32 = 0x10000;
/// In an `ACKEPOCH`, keeps the sender out of the leader's quorum. Before 3.4.13 and 3.5.4, a leader counts observers too.
const NO_EPOCH: i32 = -1;
/// How many proposals may wait for their commits; an observer gets those only while it catches up.
const PROPOSALS_MAX: usize = 100_000;
/// How many sessions fit into a packet of the default `jute.maxbuffer`.
const ACTIVE_SESSIONS_MAX: usize = 80_000;
pub(super) const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
/// The read timeout. A leader sends a ping twice per tick.
pub(super) const LEADER_TIMEOUT: Duration = Duration::from_secs(60);
/// The timeout of each step of `srvr`. It is short, because a promotion may have to wait for it.
const SRVR_TIMEOUT: Duration = Duration::from_secs(1);
/// The maximum size of a response to `srvr`.
const COMMAND_BYTES_MAX: u64 = 4 << 10;

/// A connection to a leader.
pub(super) struct Learner {
    input: Input<BufReader<Connection>>,
    proposed: VecDeque<Txn>,
    /// The data of each response to a ping: IDs and timeouts of sessions that the leader must keep.
    active_sessions: Vec<u8>,
}

/// What a leader has sent to bring an observer up to date.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Sent {
    Tree,
    /// The transactions after this one.
    Transactions(Zxid),
}

/// Opens the connection for [`Learner::join`].
pub(super) fn connect_to_leader(server: &Address, connect_timeout: Duration) -> io::Result<TcpStream> {
    connect(server, connect_timeout, LEADER_TIMEOUT)
}

fn connect(server: &Address, connect_timeout: Duration, time_limit: Duration) -> io::Result<TcpStream> {
    let mut failure = io::Error::from(io::ErrorKind::AddrNotAvailable);
    for address in (&*server.host, server.port).to_socket_addrs()? {
        match TcpStream::connect_timeout(&address, connect_timeout) {
            Ok(stream) => {
                stream.set_read_timeout(Some(time_limit))?;
                stream.set_write_timeout(Some(time_limit))?;
                return Ok(stream);
            }
            Err(error) => failure = error,
        }
    }
    Err(failure)
}

/// The response to `srvr` on a client port.
pub(super) fn srvr(client_port: &Address) -> Option<String> {
    let (mut stream, mut response) = (connect(client_port, SRVR_TIMEOUT, SRVR_TIMEOUT).ok()?, String::new());
    stream.write_all(b"srvr").ok()?;
    stream.take(COMMAND_BYTES_MAX).read_to_string(&mut response).ok()?;
    Some(response)
}

/// The znode count that a server reports on its client port. The quorum protocol does not include it.
pub(super) fn node_count(client_port: &Address) -> Option<usize> {
    srvr(client_port)?.lines().find_map(|line| line.strip_prefix("Node count: ")?.parse().ok())
}

impl Learner {
    /// Joins as the observer `id`, and reads until the leader reports that `followed` is up to date. During a full sync, `count`
    /// receives the number of znodes so far.
    pub(super) fn join(
        stream: Connection,
        id: i64,
        followed: &mut Followed,
        count: &mut dyn FnMut(usize),
    ) -> Parsed<(Learner, Sent)> {
        let mut learner = Learner {
            input: Input(BufReader::new(stream)),
            proposed: VecDeque::new(),
            active_sessions: Vec::new(),
        };
        learner.send(
            OBSERVER_INFO,
            0,
            Some(&[&id.to_be_bytes()[..], &PROTOCOL_VERSION.to_be_bytes(), &[0; 8]].concat()),
        )?;
        let epoch = match learner.receive()? {
            (LEADER_INFO, zxid, _) => zxid.0 >> 32,
            (kind, ..) => return Err(unexpected(kind)),
        };
        learner.send(ACK_EPOCH, followed.last.0, Some(&NO_EPOCH.to_be_bytes()))?;
        let sent = match learner.receive()? {
            (DIFF, ..) => Sent::Transactions(followed.last),
            (SNAP, zxid, _) => {
                let znodes = read_znodes(&mut learner.input, count)?;
                let _signature = learner.input.text()?;
                *followed = Followed::new(znodes, zxid);
                Sent::Tree
            }
            // An observer receives only committed transactions, so a truncation means a different history.
            (TRUNC, ..) => {
                *followed = Followed::empty();
                return Err(damaged("the leader lacks previously copied transactions; discarding them"));
            }
            (kind, ..) => return Err(unexpected(kind)),
        };
        followed.epoch = epoch;
        while learner.step(followed)? != UP_TO_DATE {}
        followed.synced_epoch = epoch;
        match learner.proposed.is_empty() {
            true => Ok((learner, sent)),
            false => Err(damaged("the leader sent a proposal to an observer")),
        }
    }

    /// Applies transactions until the leader's next ping, so that all that it sent before is read.
    pub(super) fn until_ping(&mut self, followed: &mut Followed) -> Parsed<()> {
        while self.step(followed)? != PING {}
        Ok(())
    }

    /// Processes one packet, and returns whether it was a ping.
    pub(super) fn next_packet(&mut self, followed: &mut Followed) -> Parsed<bool> {
        Ok(self.step(followed)? == PING)
    }

    /// Reports these sessions, with their timeouts, as active in each response to a ping.
    pub(super) fn keep_alive(&mut self, sessions: impl Iterator<Item = (i64, i32)>) {
        self.active_sessions.clear();
        for (id, timeout_ms) in sessions.take(ACTIVE_SESSIONS_MAX) {
            self.active_sessions.extend(id.to_be_bytes().into_iter().chain(timeout_ms.to_be_bytes()));
        }
    }

    /// A packet is a type, a zxid, data, and a list of identities.
    fn send(&mut self, kind: i32, zxid: i64, data: Option<&[u8]>) -> io::Result<()> {
        let length = data.map_or(-1, |data| data.len() as i32);
        let packet = [
            &kind.to_be_bytes()[..],
            &zxid.to_be_bytes(),
            &length.to_be_bytes(),
            data.unwrap_or_default(),
            &[0xff; 4],
        ];
        self.input.0.get_mut().write_all(&packet.concat())
    }

    fn receive(&mut self) -> Parsed<(i32, Zxid, Box<[u8]>)> {
        let packet = (self.input.int()?, Zxid(self.input.long()?), self.input.buffer()?.unwrap_or_default());
        for _ in 0..2 * self.input.count()? {
            self.input.buffer()?;
        }
        Ok(packet)
    }

    /// Reads and handles a packet, and returns its type.
    fn step(&mut self, followed: &mut Followed) -> Parsed<i32> {
        let (kind, zxid, data) = self.receive()?;
        match kind {
            PROPOSAL if self.proposed.len() < PROPOSALS_MAX => self.proposed.push_back(Txn::decode(&data)?),
            COMMIT | COMMIT_AND_ACTIVATE => {
                followed.apply(
                    self.proposed
                        .pop_front()
                        .filter(|txn| txn.zxid == zxid)
                        .ok_or_else(|| unexpected(kind))?,
                )?;
            }
            INFORM => followed.apply(Txn::decode(&data)?)?,
            // The ID of the next leader comes first.
            INFORM_AND_ACTIVATE => followed.apply(Txn::decode(data.get(8..).unwrap_or_default())?)?,
            NEW_LEADER => self.send(ACK, zxid.0, None)?,
            UP_TO_DATE => self.send(ACK, followed.epoch << 32, None)?,
            // If the leader has gone, what it sent before is still to be read.
            PING => drop(self.send(PING, zxid.0, Some(&self.active_sessions.clone()))),
            _ => return Err(unexpected(kind)),
        }
        Ok(kind)
    }
}

fn unexpected(kind: i32) -> FormatError {
    damaged(format!("unexpected packet of type {kind}"))
}
