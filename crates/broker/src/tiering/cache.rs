//! A bounded cache of what is read from the bucket. Readers of one entry share one request.
//!
//! Memory is reserved before a request starts. A full cache delays new requests instead of evicting entries that their
//! readers had no time to use, so more readers than entries do not multiply the downloads. Delayed requests get memory in
//! the order of their arrival, so fast readers cannot starve a slow one.
use base::Mutex;
use remote::{PartitionId, RemoteError, SegmentId};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Semaphore;

/// How long a new entry is safe from eviction unless it is read to its end.
const PROTECTED_MS: u64 = 2_000;
/// How long an entry must be unused before a read-ahead may evict it, and a queued request before it is dropped.
const ABANDONED_MS: u64 = 15_000;
/// How long an unused entry is kept.
const IDLE_MS: u64 = 60_000;
/// Entries that are being loaded.
const LOADS_MAX: usize = 128;
/// Requests that wait for memory. Further readers must ask again.
const QUEUED_MAX: usize = 4_096;
/// How often the first of them checks for memory.
const QUEUE_CHECK_INTERVAL: Duration = Duration::from_millis(10);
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
    /// Held by the first queued request. Its waiters are served in order.
    queue_head: Semaphore,
}

/// A request that waits for memory.
struct Queued {
    bytes: usize,
    /// When a reader last asked for it.
    used_ms: u64,
}

struct Inner<T> {
    entries: BTreeMap<Key, (State<T>, usize)>,
    /// The loaded entries.
    ranks: BTreeSet<(Rank, Key)>,
    bytes: usize,
    queued: BTreeMap<Key, Queued>,
}

impl<T> Inner<T> {
    fn contains(&self, key: Key) -> bool {
        self.entries.contains_key(&key) || self.queued.contains_key(&key)
    }

    fn note_use(&mut self, key: Key, now_ms: u64) {
        self.rerank(key, |rank| rank.max(Rank::Used(now_ms)));
        if let Some(queued) = self.queued.get_mut(&key) {
            queued.used_ms = now_ms;
        }
    }

    /// Adds an entry that is being loaded, if evictions can make room for it. An empty cache admits any size for a reader.
    fn start_load(&mut self, key: Key, bytes: usize, need: Need, capacity: usize, now_ms: u64) -> bool {
        let (limit, evictable) = match need {
            Need::Now => (capacity.max(bytes), Rank::Used(now_ms)),
            Need::Soon => (capacity / 2, Rank::Used(now_ms.saturating_sub(ABANDONED_MS))),
        };
        if self.entries.len() - self.ranks.len() >= LOADS_MAX {
            return false;
        }
        while self.bytes + bytes > limit {
            match self.ranks.first() {
                Some(&(rank, oldest)) if rank <= evictable => self.remove(oldest),
                _ => return false,
            }
        }
        self.insert(key, State::Loading, bytes);
        true
    }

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
            inner: Mutex::new(Inner {
                entries: BTreeMap::new(),
                ranks: BTreeSet::new(),
                bytes: 0,
                queued: BTreeMap::new(),
            }),
            queue_head: Semaphore::new(1),
        }
    }

    pub(super) fn bytes(&self) -> usize {
        self.inner.lock().bytes
    }

    /// Marks an entry as used; false if it is neither cached nor requested.
    pub(super) fn touch(&self, key: Key, now_ms: u64) -> bool {
        let mut inner = self.inner.lock();
        inner.note_use(key, now_ms);
        inner.contains(key)
    }

    /// The result of a finished request.
    pub(super) fn get(&self, key: Key, now_ms: u64) -> Option<Result<Arc<T>, RemoteError>> {
        let mut inner = self.inner.lock();
        inner.note_use(key, now_ms);
        match &inner.entries.get(&key)?.0 {
            State::Loading => None,
            State::Loaded(value, _) => Some(Ok(value.clone())),
            State::Failed(error) => Some(Err(error.clone())),
        }
    }

    /// Reserves memory for a new entry, or a place in the queue for it. If true, the caller must call `wait_for_memory`.
    pub(super) fn reserve(&self, key: Key, bytes: usize, need: Need, now_ms: u64) -> bool {
        let mut inner = self.inner.lock();
        if inner.contains(key) {
            return false;
        }
        if inner.queued.is_empty() && inner.start_load(key, bytes, need, self.capacity, now_ms) {
            return true;
        }
        let is_queued = need == Need::Now && inner.queued.len() < QUEUED_MAX;
        if is_queued {
            inner.queued.insert(key, Queued { bytes, used_ms: now_ms });
        }
        is_queued
    }

    /// Waits until a reserved entry has its memory. If true, the caller must `fill` or `remove` it. A queued request is
    /// dropped if no reader asks for it any more, or its object no longer `exists`.
    pub(super) async fn wait_for_memory(
        &self,
        key: Key,
        now_ms: impl Fn() -> u64,
        exists: impl Fn() -> bool,
    ) -> bool {
        if !self.inner.lock().queued.contains_key(&key) {
            return true;
        }
        let _head = self.queue_head.acquire().await;
        loop {
            if let Some(has_memory) = self.dequeue(key, exists(), now_ms()) {
                return has_memory;
            }
            tokio::time::sleep(QUEUE_CHECK_INTERVAL).await;
        }
    }

    /// Whether a queued request gets memory or is dropped. `None` if it must wait.
    fn dequeue(&self, key: Key, exists: bool, now_ms: u64) -> Option<bool> {
        let mut inner = self.inner.lock();
        let Queued { bytes, used_ms } = inner.queued[&key];
        let is_wanted = exists && now_ms < used_ms + ABANDONED_MS;
        if is_wanted && !inner.start_load(key, bytes, Need::Now, self.capacity, now_ms) {
            return None;
        }
        inner.queued.remove(&key);
        Some(is_wanted)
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

    fn is_loading(cache: &Cache<()>, position: u64) -> bool {
        matches!(cache.inner.lock().entries.get(&key(position)), Some((State::Loading, _)))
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
        assert!(reserve(2, Need::Now, 1));
        assert!(!reserve(2, Need::Now, 1), "readers share a queued request");
        assert_eq!(cache.dequeue(key(2), true, 1), None);
        cache.consume(key(1), 1);
        assert_eq!(cache.dequeue(key(2), true, 1), Some(true));
        assert!(cache.get(key(0), 1).is_some() && cache.get(key(1), 1).is_none());
        assert!(reserve(3, Need::Now, 1));
        assert_eq!(
            (cache.dequeue(key(3), true, 1), cache.dequeue(key(3), true, PROTECTED_MS)),
            (None, Some(true))
        );
        assert_eq!(cache.bytes(), 2 * SIZE);
    }

    #[tokio::test(start_paused = true)]
    async fn delayed_requests_get_memory_in_the_order_of_their_arrival() {
        let cache = Arc::new(Cache::new(SIZE));
        let mut previous = 0;
        assert!(cache.reserve(key(previous), SIZE, Need::Now, 0));
        let order = [3, 1, 2];
        for position in order {
            assert!(cache.reserve(key(position), SIZE, Need::Now, 0));
            let cache = cache.clone();
            base::spawn(async move { assert!(cache.wait_for_memory(key(position), || 0, || true).await) });
        }
        for position in order {
            cache.fill(key(previous), (), SIZE, 0);
            cache.consume(key(previous), 0);
            assert!(cache.reserve(key(10 + position), SIZE, Need::Now, 0));
            assert!(!is_loading(&cache, 10 + position), "a new request does not overtake the queue");
            tokio::time::sleep(2 * QUEUE_CHECK_INTERVAL).await;
            assert!(is_loading(&cache, position));
            previous = position;
        }
    }

    #[test]
    fn a_queued_request_is_dropped_without_a_reader_or_an_object() {
        let cache = Cache::<()>::new(SIZE);
        (0..3).for_each(|position| assert!(cache.reserve(key(position), SIZE, Need::Now, 0)));
        assert!(cache.get(key(2), 1).is_none());
        assert_eq!(cache.dequeue(key(1), true, ABANDONED_MS), Some(false));
        assert_eq!(cache.dequeue(key(2), true, ABANDONED_MS), None);
        assert_eq!(cache.dequeue(key(2), false, ABANDONED_MS), Some(false));
        assert!((1..3).all(|position| !cache.touch(key(position), ABANDONED_MS)));
    }

    #[test]
    fn requests_are_bounded_and_idle_entries_are_freed() {
        let cache = Cache::new(usize::MAX / 2);
        let reserved = (0..10_000).filter(|position| cache.reserve(key(*position), 1, Need::Now, 0)).count();
        let started: Vec<u64> = (0..10_000).filter(|position| is_loading(&cache, *position)).collect();
        assert_eq!((started.len(), reserved), (LOADS_MAX, LOADS_MAX + QUEUED_MAX));
        started.iter().for_each(|position| cache.fill(key(*position), (), 1, 0));
        cache.expire(2 * IDLE_MS);
        assert_eq!(cache.bytes(), 0);
    }
}
