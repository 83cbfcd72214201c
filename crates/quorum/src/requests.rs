//! Tracks in-flight requests.
//!
//! Invariants: there is at most one per peer and kind, which for a pipeline is its oldest fetch.
//! A response counts only if its correlation ID is in flight, so a late or
//! duplicate response from an earlier role or epoch is never mistaken for a current one.

use std::collections::BTreeMap;

use crate::Millis;
use crate::message::Peer;

/// The kind of a request. One of each kind may be in flight per peer.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) enum Kind {
    Vote,
    BeginEpoch,
    EndEpoch,
    Fetch,
    Membership,
}

/// The state of one peer and kind: in flight until a deadline, or backing off until one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) enum Slot {
    Out { correlation: u64, deadline: Millis },
    Idle { not_before: Millis },
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(crate) struct Requests {
    pub(crate) next: u64,
    pub(crate) slots: BTreeMap<(Peer, Kind), Slot>,
}

impl Requests {
    /// Whether a request of this kind may be sent to `peer` now.
    pub(crate) fn ready(&self, peer: Peer, kind: Kind, now: Millis) -> bool {
        self.not_before(peer, kind).is_some_and(|moment| moment <= now)
    }

    /// When a request of this kind may be sent to `peer`; `None` while one is in flight.
    pub(crate) fn not_before(&self, peer: Peer, kind: Kind) -> Option<Millis> {
        match self.slots.get(&(peer, kind)) {
            None => Some(Millis(0)),
            Some(Slot::Out { .. }) => None,
            Some(Slot::Idle { not_before }) => Some(*not_before),
        }
    }

    /// Records a sent request and returns its correlation ID.
    pub(crate) fn open(&mut self, peer: Peer, kind: Kind, deadline: Millis) -> u64 {
        debug_assert!(
            self.not_before(peer, kind).is_some(),
            "a request of this kind is in flight to this peer"
        );
        let correlation = self.next_correlation();
        self.expect(peer, kind, correlation, deadline);
        correlation
    }

    /// An unused correlation ID.
    pub(crate) fn next_correlation(&mut self) -> u64 {
        self.next += 1;
        self.next
    }

    /// Starts to wait for the response to a request.
    pub(crate) fn expect(&mut self, peer: Peer, kind: Kind, correlation: u64, deadline: Millis) {
        self.slots.insert((peer, kind), Slot::Out { correlation, deadline });
    }

    /// Completes the request with this correlation ID. Returns `None` if it is not in flight.
    pub(crate) fn close(&mut self, peer: Peer, correlation: u64) -> Option<Kind> {
        let (key, _) = self.slots.iter().find(
            |((to, _), slot)| matches!(slot, Slot::Out { correlation: out, .. } if *to == peer && *out == correlation),
        )?;
        let key = *key;
        self.slots.remove(&key);
        Some(key.1)
    }

    /// Blocks requests of this kind to `peer` until `until`.
    pub(crate) fn back_off(&mut self, peer: Peer, kind: Kind, until: Millis) {
        self.slots.insert((peer, kind), Slot::Idle { not_before: until });
    }

    /// Removes and returns the requests whose deadline has passed.
    pub(crate) fn expire(&mut self, now: Millis) -> Vec<(Peer, Kind)> {
        let late: Vec<_> = self
            .slots
            .iter()
            .filter(|(_, slot)| matches!(slot, Slot::Out { deadline, .. } if *deadline <= now))
            .map(|(key, _)| *key)
            .collect();
        for key in &late {
            self.slots.remove(key);
        }
        late
    }

    /// The next time at which a request expires or a backoff ends.
    pub(crate) fn next_deadline(&self, now: Millis) -> Millis {
        let moments = self.slots.values().map(|slot| match slot {
            Slot::Out { deadline, .. } => *deadline,
            Slot::Idle { not_before } => *not_before,
        });
        moments.filter(|moment| *moment > now).min().unwrap_or(Millis::NEVER)
    }

    /// Drops all in-flight requests. Their responses will be ignored.
    pub(crate) fn clear(&mut self) {
        self.slots.clear();
    }
}
