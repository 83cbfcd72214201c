//! Guards for the first batch of a transaction in a partition (KIP-890).
//!
//! Before that batch is appended, the coordinator is asked whether the transaction is still open. The partition gives out a guard
//! before the question, and a marker that comes meanwhile takes it away. So a late batch never opens a transaction that nobody will end.
//!
//! Invariant: no guard is given out twice, by any log of the process.
use crate::header::BatchHeader;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicU64, Ordering};

/// How many producers may wait for their verification in one partition; then the one who asked longest ago loses its guard.
pub const GUARDS_MAX: usize = 16_384;
/// How long a guard lasts that nobody asks for again: the longest transaction that Kafka allows by default.
const GUARD_AGE_MAX_MS: u64 = 15 * 60_000;

/// What the first batch of a transaction has to bring.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Guard(u64);

/// A batch that is about to be verified.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Candidate {
    /// Its producer.
    pub producer_id: i64,
    /// The producer's epoch.
    pub producer_epoch: i16,
    /// The sequence of its first record.
    pub first_sequence: i32,
    /// Whether it is of transaction version 2.
    pub is_v2: bool,
}

/// A guard that is given out.
#[derive(Clone, Copy, Debug)]
pub(crate) struct IssuedGuard {
    pub(crate) guard: Guard,
    /// Of the batches that have asked in the newest epoch, that with the lowest sequence. No other may be the first: if it overtook one
    /// whose verification is repeated, that one would be out of order for good.
    pub(crate) first: Candidate,
    asked_ms: u64,
}

/// The guards of one log.
#[derive(Debug, Default)]
pub(crate) struct Guards {
    by_producer: BTreeMap<i64, IssuedGuard>,
    /// When each was asked for last, and whose it is.
    by_age: BTreeSet<(u64, i64)>,
}

impl Guards {
    /// The producer's guard; a new one unless it has one.
    pub(crate) fn give(&mut self, candidate: Candidate, now_ms: u64) -> Guard {
        static NEXT: AtomicU64 = AtomicU64::new(0);
        let mut given = self.remove(candidate.producer_id).unwrap_or_else(|| IssuedGuard {
            guard: Guard(NEXT.fetch_add(1, Ordering::Relaxed)),
            first: candidate,
            asked_ms: now_ms,
        });
        let rank = |one: &Candidate| (one.producer_epoch, std::cmp::Reverse(one.first_sequence));
        if rank(&candidate) > rank(&given.first) {
            given.first = candidate;
        }
        given.asked_ms = now_ms;
        self.expire(now_ms);
        if self.by_producer.len() >= GUARDS_MAX {
            self.remove_oldest();
        }
        self.by_age.insert((now_ms, candidate.producer_id));
        self.by_producer.insert(candidate.producer_id, given);
        given.guard
    }

    pub(crate) fn of(&self, producer_id: i64) -> Option<&IssuedGuard> {
        self.by_producer.get(&producer_id)
    }

    /// A transactional batch was appended: its transaction is open now, or over. But a marker of version 2 has the epoch of the next
    /// transaction, whose first batch may have overtaken it.
    pub(crate) fn note(&mut self, header: &BatchHeader) {
        let is_of_next = |given: &IssuedGuard| {
            header.is_control() && given.first.is_v2 && given.first.producer_epoch == header.producer_epoch
        };
        if !self.of(header.producer_id).is_some_and(is_of_next) {
            self.remove(header.producer_id);
        }
    }

    /// Forgets those that were never used.
    pub(crate) fn expire(&mut self, now_ms: u64) {
        while self.by_age.first().is_some_and(|(asked, _)| now_ms.saturating_sub(*asked) >= GUARD_AGE_MAX_MS)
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
        self.by_age.remove(&(given.asked_ms, producer_id));
        Some(given)
    }
}
