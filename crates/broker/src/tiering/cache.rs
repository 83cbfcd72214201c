//! A bounded cache of what is read from the bucket. Readers of one entry share one request.
//!
//! Memory is reserved before a request starts. A full cache delays new requests instead of evicting entries that their
//! readers had no time to use, so more readers than entries do not multiply the downloads.
use base::Mutex;
use remote::{PartitionId, RemoteError, SegmentId};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// How long a new entry is safe from eviction unless it is read to its end.
const PROTECTED_MS: u64 = 2_000;
/// How long an entry must be unused before a read-ahead may evict it.
const ABANDONED_MS: u64 = 15_000;
/// How long an unused entry is kept.
const IDLE_MS: u64 = 60_000;
/// Entries that are being loaded.
const LOADS_MAX: usize = 128;
/// The least that an entry counts.
const ENTRY_BYTES_MIN: usize = 1 << 10;

/// A segment and the position of a chunk; 0 for its index.
pub(super) type Key = (PartitionId, SegmentId, u64);

/// Why an entry is requested.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Need {
    /// A reader waits for it.
    Now,
    /// A reader will probably want it. It is loaded only while half of the cache is free.
    Soon,
}

/// The order of eviction.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Rank {
    /// Read to its end at this time.
    Consumed(u64),
    /// Last used at this time, or protected until it.
    Used(u64),
}

enum State<T> {
    Loading,
    Loaded(Arc<T>, Rank),
    Failed(RemoteError),
}

pub(super) struct Cache<T> {
    capacity: usize,
    inner: Mutex<Inner<T>>,
}

struct Inner<T> {
    entries: BTreeMap<Key, (State<T>, usize)>,
    /// The loaded entries.
    ranks: BTreeSet<(Rank, Key)>,
    bytes: usize,
}

impl<T> Inner<T> {
    fn remove(&mut self, key: Key) {
        let Some((state, bytes)) = self.entries.remove(&key) else { return };
        self.bytes -= bytes;
        if let State::Loaded(_, rank) = state {
            self.ranks.remove(&(rank, key));
        }
    }

    fn insert(&mut self, key: Key, state: State<T>, bytes: usize) {
        self.remove(key);
        if let State::Loaded(_, rank) = state {
            self.ranks.insert((rank, key));
        }
        let bytes = bytes.max(ENTRY_BYTES_MIN);
        self.bytes += bytes;
        self.entries.insert(key, (state, bytes));
    }

    fn rerank(&mut self, key: Key, next: impl FnOnce(Rank) -> Rank) {
        if let Some((State::Loaded(_, rank), _)) = self.entries.get_mut(&key) {
            self.ranks.remove(&(*rank, key));
            *rank = next(*rank);
            self.ranks.insert((*rank, key));
        }
    }
}

impl<T> Cache<T> {
    pub(super) fn new(capacity: usize) -> Cache<T> {
        Cache {
            capacity,
            inner: Mutex::new(Inner { entries: BTreeMap::new(), ranks: BTreeSet::new(), bytes: 0 }),
        }
    }

    pub(super) fn bytes(&self) -> usize {
        self.inner.lock().bytes
    }

    /// Marks an entry as used; false if it is neither cached nor being loaded.
    pub(super) fn touch(&self, key: Key, now_ms: u64) -> bool {
        let mut inner = self.inner.lock();
        inner.rerank(key, |rank| rank.max(Rank::Used(now_ms)));
        inner.entries.contains_key(&key)
    }

    /// The result of a finished request.
    pub(super) fn get(&self, key: Key, now_ms: u64) -> Option<Result<Arc<T>, RemoteError>> {
        let mut inner = self.inner.lock();
        inner.rerank(key, |rank| rank.max(Rank::Used(now_ms)));
        match &inner.entries.get(&key)?.0 {
            State::Loading => None,
            State::Loaded(value, _) => Some(Ok(value.clone())),
            State::Failed(error) => Some(Err(error.clone())),
        }
    }

    /// Reserves memory for a new entry. If true, the caller must `fill` or `remove` it. An empty cache admits any size.
    pub(super) fn reserve(&self, key: Key, bytes: usize, need: Need, now_ms: u64) -> bool {
        let (limit, evictable) = match need {
            Need::Now => (self.capacity.max(bytes), Rank::Used(now_ms)),
            Need::Soon => (self.capacity / 2, Rank::Used(now_ms.saturating_sub(ABANDONED_MS))),
        };
        let mut inner = self.inner.lock();
        if inner.entries.contains_key(&key) || inner.entries.len() - inner.ranks.len() >= LOADS_MAX {
            return false;
        }
        while inner.bytes + bytes > limit {
            match inner.ranks.first() {
                Some(&(rank, oldest)) if rank <= evictable => inner.remove(oldest),
                _ => return false,
            }
        }
        inner.insert(key, State::Loading, bytes);
        true
    }

    pub(super) fn fill(&self, key: Key, value: T, bytes: usize, now_ms: u64) {
        self.inner.lock().insert(
            key,
            State::Loaded(Arc::new(value), Rank::Used(now_ms + PROTECTED_MS)),
            bytes,
        );
    }

    /// Keeps an error until the entry is removed.
    pub(super) fn fail(&self, key: Key, error: RemoteError) {
        self.inner.lock().insert(key, State::Failed(error), 0);
    }

    pub(super) fn remove(&self, key: Key) {
        self.inner.lock().remove(key);
    }

    /// Notes that a reader has reached the end of an entry.
    pub(super) fn consume(&self, key: Key, now_ms: u64) {
        self.inner.lock().rerank(key, |_| Rank::Consumed(now_ms));
    }

    /// Frees the entries that have not been used for a while.
    pub(super) fn expire(&self, now_ms: u64) {
        let mut inner = self.inner.lock();
        let idle =
            inner.ranks.iter().filter(|(Rank::Consumed(at) | Rank::Used(at), _)| at + IDLE_MS < now_ms);
        for key in idle.map(|(_, key)| *key).collect::<Vec<_>>() {
            inner.remove(key);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SIZE: usize = ENTRY_BYTES_MIN;

    fn key(position: u64) -> Key {
        let segment = SegmentId { base_offset: 0, end_offset: 1, leader_epoch: 0, nonce: 0 };
        (PartitionId { topic_id: uuid::Uuid::nil(), index: 0 }, segment, position)
    }

    #[test]
    fn a_full_cache_delays_requests_until_an_entry_is_consumed_or_old() {
        let cache = Cache::new(2 * SIZE);
        let reserve = |position, need, now_ms| cache.reserve(key(position), SIZE, need, now_ms);
        assert!(reserve(0, Need::Soon, 0));
        assert!(!reserve(0, Need::Now, 0), "readers share a request");
        assert!(!reserve(1, Need::Soon, 0), "read-ahead uses only half");
        assert!(reserve(1, Need::Now, 0));
        (0..2).for_each(|position| cache.fill(key(position), (), SIZE, 0));
        assert!(!reserve(2, Need::Now, 1));
        cache.consume(key(1), 1);
        assert!(reserve(2, Need::Now, 1));
        assert!(cache.get(key(0), 1).is_some() && cache.get(key(1), 1).is_none());
        assert!(!reserve(3, Need::Now, 1) && reserve(3, Need::Now, PROTECTED_MS));
        assert_eq!(cache.bytes(), 2 * SIZE);
    }

    #[test]
    fn requests_are_bounded_and_idle_entries_are_freed() {
        let cache = Cache::new(usize::MAX / 2);
        let started: Vec<Key> =
            (0..1_000).map(key).filter(|key| cache.reserve(*key, 1, Need::Now, 0)).collect();
        assert_eq!(started.len(), LOADS_MAX);
        started.iter().for_each(|key| cache.fill(*key, (), 1, 0));
        cache.expire(2 * IDLE_MS);
        assert_eq!(cache.bytes(), 0);
    }
}
