//! Verification guards for the first batch of a transaction in a partition (KIP-890).
//!
//! Before that batch is appended, the broker verifies with the coordinator that the transaction is still open. The partition
//! issues a guard before the verification, and a marker that arrives in the meantime revokes it. A late batch therefore never
//! opens a hanging transaction.
//!
//! Invariant: guards are unique across all logs of the process.
use crate::header::BatchHeader;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicU64, Ordering};

/// How many producers may await verification in one partition. Beyond that, the least recently requested guard is evicted.
pub const GUARDS_MAX: usize = 16_384;
/// How long a guard lives unless it is requested again: Kafka's default maximum transaction timeout.
const GUARD_AGE_MAX_MS: u64 = 15 * 60_000;

/// The token that the first batch of a transaction must present.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Guard(u64);

/// A batch that is about to be verified.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Candidate {
    pub producer_id: i64,
    pub producer_epoch: i16,
    /// The sequence of its first record.
    pub first_sequence: i32,
    /// Whether it uses transaction version 2.
    pub is_v2: bool,
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct IssuedGuard {
    pub(crate) guard: Guard,
    /// The batch with the lowest sequence number among those that requested verification in the latest epoch. Only it may be
    /// appended first: if another batch overtook one whose verification is retried, the retried batch would be permanently out of
    /// order.
    pub(crate) first: Candidate,
    requested_ms: u64,
}

/// The guards of one log.
#[derive(Debug, Default)]
pub(crate) struct Guards {
    by_producer: BTreeMap<i64, IssuedGuard>,
    /// The time of each guard's latest request, and its producer ID.
    by_age: BTreeSet<(u64, i64)>,
}

impl Guards {
    /// Returns the producer's guard, issuing one if it has none.
    pub(crate) fn give(&mut self, candidate: Candidate, now_ms: u64) -> Guard {
        static NEXT: AtomicU64 = AtomicU64::new(0);
        let mut given = self.remove(candidate.producer_id).unwrap_or_else(|| IssuedGuard {
            guard: Guard(NEXT.fetch_add(1, Ordering::Relaxed)),
            first: candidate,
            requested_ms: now_ms,
        });
        let rank = |one: &Candidate| (one.producer_epoch, std::cmp::Reverse(one.first_sequence));
        if rank(&candidate) > rank(&given.first) {
            given.first = candidate;
        }
        given.requested_ms = now_ms;
        self.expire(now_ms);
        if self.by_producer.len() >= GUARDS_MAX {
            self.remove_oldest();
        }
        self.by_age.insert((now_ms, candidate.producer_id));
        self.by_producer.insert(candidate.producer_id, given);
        debug_assert!(
            self.by_age.len() == self.by_producer.len() && self.by_age.len() <= GUARDS_MAX,
            "a guard cannot expire"
        );
        given.guard
    }

    pub(crate) fn of(&self, producer_id: i64) -> Option<&IssuedGuard> {
        self.by_producer.get(&producer_id)
    }

    /// Handles an appended transactional batch, which opens or ends its transaction. The exception is a version 2 marker: it has
    /// the epoch of the next transaction, whose first batch may have overtaken it.
    pub(crate) fn note(&mut self, header: &BatchHeader) {
        let is_of_next = |given: &IssuedGuard| {
            header.is_control() && given.first.is_v2 && given.first.producer_epoch == header.producer_epoch
        };
        if !self.of(header.producer_id).is_some_and(is_of_next) {
            self.remove(header.producer_id);
        }
    }

    /// Removes expired guards that were never used.
    pub(crate) fn expire(&mut self, now_ms: u64) {
        while self
            .by_age
            .first()
            .is_some_and(|(requested_ms, _)| now_ms.saturating_sub(*requested_ms) >= GUARD_AGE_MAX_MS)
        {
            self.remove_oldest();
        }
    }

    fn remove_oldest(&mut self) {
        if let Some((_, producer_id)) = self.by_age.pop_first() {
            self.by_producer.remove(&producer_id);
        }
    }

    fn remove(&mut self, producer_id: i64) -> Option<IssuedGuard> {
        let given = self.by_producer.remove(&producer_id)?;
        self.by_age.remove(&(given.requested_ms, producer_id));
        Some(given)
    }
}
