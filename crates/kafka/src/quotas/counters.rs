//! Recent usage per client, or per group of clients that share a quota.
//!
//! Invariant: an inactive client's counter is dropped once it has no effect, and there are never more than [`COUNTERS_MAX`]
//! counters.
use base::Mutex;
use security::quota::{Rate, TokenBucket, Windows};
use std::collections::HashMap;
use std::hash::{BuildHasher, Hash, RandomState};

/// The number of counters at which expired ones are removed.
const CLEANUP_THRESHOLD: usize = 1_000;
/// Further clients are not counted. Reaching this takes a client that uses a new client ID for each request, which a client ID
/// quota cannot limit anyway.
const COUNTERS_MAX: usize = 100_000;

/// Counters of one kind.
pub(super) struct Counters<C> {
    windows: Windows,
    create: fn(Windows) -> C,
    /// Whether a counter is equivalent to a new one, given the limit and the time.
    is_over: fn(&C, f64, u64) -> bool,
    /// Names are hashed, so that long ones take no extra memory. The random key makes collisions unpredictable.
    hasher: RandomState,
    kept: Mutex<Kept<C>>,
}

struct Kept<C> {
    /// Each counter with the limit that it was last checked against.
    counters: HashMap<u64, (C, f64)>,
    /// The size that triggers the next cleanup.
    enough: usize,
    /// The earliest time of the next cleanup, which is slow when there are many counters.
    next_cleanup_ms: u64,
}

impl Counters<Rate> {
    pub(super) fn of_rates(windows: Windows) -> Counters<Rate> {
        Counters::new(windows, Rate::new, |rate, _, now_ms| rate.is_idle(now_ms))
    }
}

impl Counters<TokenBucket> {
    pub(super) fn of_buckets(windows: Windows) -> Counters<TokenBucket> {
        Counters::new(windows, TokenBucket::new, TokenBucket::is_full)
    }
}

impl<C> Counters<C> {
    fn new(windows: Windows, create: fn(Windows) -> C, is_over: fn(&C, f64, u64) -> bool) -> Counters<C> {
        let kept = Kept { counters: HashMap::new(), enough: CLEANUP_THRESHOLD, next_cleanup_ms: 0 };
        Counters { windows, create, is_over, hasher: RandomState::new(), kept: Mutex::new(kept) }
    }

    pub(super) fn windows(&self) -> Windows {
        self.windows
    }

    /// Calls `count` with the counter for `who`; `None` if there are too many counters.
    pub(super) fn with<T>(
        &self,
        who: impl Hash,
        limit: f64,
        now_ms: u64,
        count: impl FnOnce(&mut C) -> T,
    ) -> Option<T> {
        let who = self.hasher.hash_one(who);
        let mut kept = self.kept.lock();
        if !kept.counters.contains_key(&who) {
            if kept.counters.len() >= kept.enough && now_ms >= kept.next_cleanup_ms {
                kept.counters.retain(|_, (counter, limit)| !(self.is_over)(counter, *limit, now_ms));
                kept.enough = (2 * kept.counters.len()).clamp(CLEANUP_THRESHOLD, COUNTERS_MAX);
                kept.next_cleanup_ms = now_ms.saturating_add(self.windows.length_ms);
            }
            if kept.counters.len() >= COUNTERS_MAX {
                return None;
            }
        }
        let (counter, known_limit) =
            kept.counters.entry(who).or_insert_with(|| ((self.create)(self.windows), limit));
        *known_limit = limit;
        Some(count(counter))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn inactive_counters_are_dropped() {
        let rates = Counters::of_rates(Windows::default());
        let mut most = 0;
        for index in 0..50_000_u64 {
            let now_ms = index * 10;
            let counted = rates.with(index, 1.0, now_ms, |rate| rate.record(1.0, now_ms));
            assert_eq!(counted, Some(()));
            most = most.max(rates.kept.lock().counters.len());
        }
        // 1,100 clients arrive within the quota window.
        assert!(most <= 4_400, "{most}");
        // A client that stays active keeps its counter.
        let buckets = Counters::of_buckets(Windows::default());
        for index in 0..20_000_u64 {
            buckets.with("busy", 1.0, index, |bucket| bucket.take(1.0, 1.0, index));
            buckets.with(index, 1.0, index, |_| ());
        }
        assert!(buckets.with("busy", 1.0, 20_000, |bucket| bucket.take(0.0, 1.0, 20_000)) > Some(19_000_000));
        assert!(buckets.kept.lock().counters.len() < 4_000);
    }

    #[test]
    fn the_number_of_counters_is_bounded() {
        let rates = Counters::of_rates(Windows::default());
        let count = |who: usize| rates.with(who, 1.0, 0, |rate| rate.record(1.0, 0));
        assert!((0..COUNTERS_MAX).all(|who| count(who).is_some()));
        assert_eq!((count(COUNTERS_MAX), count(0)), (None, Some(())));
    }
}
