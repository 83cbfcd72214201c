//! The in-flight messages between nodes.
//!
//! Invariants: packets are sorted, so that equal networks are equal values. An abandoned request appears once, however often it
//! was sent, and its response never does.

use quorum::message::{Request, Response};

use super::shared::Shared;
use crate::log::Entry;

/// The correlation ID of a request that its sender has abandoned. It may still arrive, but its response is dropped.
pub(crate) const GIVEN_UP: u64 = 0;

/// The sender of a request: the node and its correlation ID.
pub(crate) type Requester = (i32, u64);

/// An in-flight message, or a connection failure.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Packet {
    Request {
        /// The sender.
        from: i32,
        /// The recipient.
        to: i32,
        /// The sender's correlation ID, or 0 if the sender has abandoned the request.
        correlation: u64,
        request: Request,
    },
    Response {
        /// The responder.
        from: i32,
        /// The requester.
        to: i32,
        /// The requester's correlation ID.
        correlation: u64,
        response: Response,
        /// The entries of a fetch response.
        entries: Vec<Entry>,
    },
    /// The process that held the request has died. The requester will learn that there is no response.
    Broken {
        /// The node that held the request.
        from: i32,
        /// The requester.
        to: i32,
        /// The requester's correlation ID.
        correlation: u64,
    },
}

impl Packet {
    /// The requester that this packet belongs to.
    pub(crate) fn requester(&self) -> Requester {
        match self {
            Packet::Request { from, correlation, .. } => (*from, *correlation),
            Packet::Response { to, correlation, .. } | Packet::Broken { to, correlation, .. } => {
                (*to, *correlation)
            }
        }
    }

    /// The recipient of the request that this packet belongs to.
    pub(crate) fn responder(&self) -> i32 {
        match self {
            Packet::Request { to, .. } => *to,
            Packet::Response { from, .. } | Packet::Broken { from, .. } => *from,
        }
    }

    pub(crate) fn is_awaited(&self) -> bool {
        self.requester().1 != GIVEN_UP
    }

    /// How many batches a fetch response holds; 0 for everything else.
    pub(crate) fn batches(&self) -> usize {
        match self {
            Packet::Response { entries, .. } => entries.iter().filter(|entry| entry.ends_batch).count(),
            _ => 0,
        }
    }

    fn renumbered(&self, number: u64) -> Self {
        let mut packet = self.clone();
        match &mut packet {
            Packet::Request { correlation, .. }
            | Packet::Response { correlation, .. }
            | Packet::Broken { correlation, .. } => *correlation = number,
        }
        packet
    }
}

/// All in-flight packets.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Network {
    packets: Vec<Shared<Packet>>,
}

impl Network {
    /// The packets, in a canonical order.
    pub fn packets(&self) -> &[Shared<Packet>] {
        &self.packets
    }

    pub(crate) fn push(&mut self, packet: Packet) {
        let packet = Shared::new(packet);
        let at = self.packets.partition_point(|other| other.fingerprint() < packet.fingerprint());
        let known = !packet.is_awaited() && self.packets.get(at) == Some(&packet);
        if !known {
            self.packets.insert(at, packet);
        }
    }

    pub(crate) fn remove(&mut self, at: usize) -> Shared<Packet> {
        self.packets.remove(at)
    }

    /// Renumbers the requests of `requester`. Those without a new correlation ID are abandoned.
    pub(crate) fn renumber(&mut self, requester: i32, numbers: &[(u64, u64)]) {
        let of_requester = |packet: &Shared<Packet>| packet.requester().0 == requester && packet.is_awaited();
        let changes = self.packets.iter().any(|packet| {
            of_requester(packet) && new_number(packet.requester().1, numbers) != Some(packet.requester().1)
        });
        if !changes {
            return;
        }
        for packet in std::mem::take(&mut self.packets) {
            match new_number(packet.requester().1, numbers) {
                _ if !of_requester(&packet) => self.keep(packet),
                Some(number) => self.push(packet.renumbered(number)),
                None if matches!(&*packet, Packet::Request { .. }) => self.push(packet.renumbered(GIVEN_UP)),
                None => {}
            }
        }
    }

    fn keep(&mut self, packet: Shared<Packet>) {
        let at = self.packets.partition_point(|other| other.fingerprint() < packet.fingerprint());
        if packet.is_awaited() || self.packets.get(at) != Some(&packet) {
            self.packets.insert(at, packet);
        }
    }

    pub(crate) fn retain(&mut self, keep: impl FnMut(&Shared<Packet>) -> bool) {
        self.packets.retain(keep);
    }
}

pub(crate) fn new_number(old: u64, numbers: &[(u64, u64)]) -> Option<u64> {
    numbers.iter().find(|(from, _)| *from == old).map(|(_, to)| *to)
}
