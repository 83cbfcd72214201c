//! Reads that wait for the disk, on blocking threads and without a partition's lock.
//!
//! A fetch reads from the page cache only. After a miss it starts a [`Prefetch`], which loads the range and wakes the fetch. The fetch
//! then reads again, so the role, the leader epoch and the offsets are checked for what it returns, and large ranges still use `sendfile`.
//! If enough threads are free, the prefetch then reads ahead, so that the disk works while the responses are sent. It does not
//! while znodes are being written, because a saturated disk delays their fsyncs.
//!
//! Invariants: the threads and their memory are bounded, and the prefetches of one partition take only a few of them; a reader makes
//! progress even if the page cache keeps nothing.
//! Tested in `crates/kafka/tests/it/isolation.rs`.
use crate::source::Source;
use crate::znodes::Znodes;
use base::{Mutex, World};
use std::io;
use std::sync::Arc;
use tokio::sync::oneshot::error::TryRecvError;
use tokio::sync::{Semaphore, oneshot};

/// Concurrent prefetches of a broker.
const PREFETCHES_MAX: usize = 32;
/// Concurrent prefetches of one partition.
pub(crate) const PARTITION_PREFETCHES_MAX: usize = 4;
/// How far a prefetch reads ahead, in multiples of the fetch size and in bytes.
const READ_AHEAD_FETCHES: usize = 16;
const READ_AHEAD_BYTES_MAX: usize = 16 << 20;
/// How long read-ahead is suspended after a znode write.
const ZNODE_WRITE_PAUSE_MS: u64 = 50;
/// Concurrent searches by timestamp.
const SEARCHES_MAX: usize = 8;
/// After this many prefetches for one offset, the reader waits for the disk itself. That also reports a read error.
const ATTEMPTS_MAX: u8 = 2;

/// The blocking threads that a broker may use for reading.
pub struct ColdReads {
    world: World,
    znodes: Option<Arc<Znodes>>,
    /// The high watermark of `__znodes` at the last prefetch, and the time until which read-ahead is suspended.
    znode_writes: Mutex<(i64, u64)>,
    prefetches: Semaphore,
    searches: Arc<Semaphore>,
}

impl std::fmt::Debug for ColdReads {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("ColdReads").finish_non_exhaustive()
    }
}

impl ColdReads {
    pub(crate) fn new(world: World, znodes: Option<Arc<Znodes>>) -> Arc<ColdReads> {
        Arc::new(ColdReads {
            world,
            znodes,
            znode_writes: Mutex::default(),
            prefetches: Semaphore::new(PREFETCHES_MAX),
            searches: Arc::new(Semaphore::new(SEARCHES_MAX)),
        })
    }

    pub(crate) fn has_recent_znode_writes(&self) -> bool {
        let Some(znodes) = &self.znodes else { return false };
        let (offset, now_ms) = (znodes.high_watermark(), self.world.clock.monotonic_ms());
        let (seen_offset, suspended_until_ms) = &mut *self.znode_writes.lock();
        if std::mem::replace(seen_offset, offset) != offset {
            *suspended_until_ms = now_ms + ZNODE_WRITE_PAUSE_MS;
        }
        now_ms < *suspended_until_ms
    }

    /// Runs a search by timestamp on a blocking thread.
    ///
    /// # Errors
    /// The runtime is shutting down, or `search` panicked.
    pub async fn search<T: Send + Unpin + 'static>(
        &self,
        search: impl FnOnce() -> T + Send + 'static,
    ) -> io::Result<T> {
        let permit = self.searches.clone().acquire_owned().await;
        let work = move || {
            let _permit = permit;
            search()
        };
        self.world.workers.blocking(work).await
    }

    async fn prefetch(
        &self,
        source: Source,
        offset: i64,
        max_bytes: usize,
        mut done: oneshot::Sender<()>,
        wake: impl FnOnce(),
    ) {
        let permits = async { (source.prefetches().acquire().await, self.prefetches.acquire().await) };
        // With free permits it runs even if the fetch has ended: the client's next fetch needs the same range.
        let _permits = tokio::select! {
            biased;
            permits = permits => permits,
            () = done.closed() => return wake(),
        };
        let load = |offset, bytes| {
            let source = source.clone();
            self.world.workers.blocking(move || source.prefetch(offset, bytes))
        };
        // The reader finds out about any failure when it reads again.
        let loaded = load(offset, max_bytes).await;
        drop(done);
        wake();
        let is_idle = source.prefetches().available_permits() > 1
            && self.prefetches.available_permits() > PREFETCHES_MAX / 2;
        if is_idle
            && !self.has_recent_znode_writes()
            && let Ok(Some(next)) = loaded
        {
            let _loaded =
                load(next, max_bytes.saturating_mul(READ_AHEAD_FETCHES).min(READ_AHEAD_BYTES_MAX)).await;
        }
    }
}

/// The prefetching of one reader in one partition. Dropping it cancels a prefetch that is still queued.
#[derive(Default)]
pub struct Prefetch(Option<Box<Attempt>>);

struct Attempt {
    offset: i64,
    /// The number of prefetches for this offset so far.
    count: u8,
    /// Closed when the prefetch has ended.
    done: oneshot::Receiver<()>,
}

impl Attempt {
    fn is_running(&mut self) -> bool {
        self.done.try_recv() == Err(TryRecvError::Empty)
    }
}

impl Prefetch {
    /// Whether the reader's last read was cold.
    pub(crate) fn is_needed(&self) -> bool {
        self.0.is_some()
    }

    /// Whether prefetching has not helped at this offset, so that the next read has to wait for the disk.
    #[inline]
    pub fn is_exhausted(&mut self, offset: i64) -> bool {
        self.0.as_mut().is_some_and(|it| it.offset == offset && it.count >= ATTEMPTS_MAX && !it.is_running())
    }

    /// After a cold read: loads its range and then calls `wake`. Does nothing while an earlier prefetch, which will wake the reader, runs.
    #[cold]
    pub fn start(
        &mut self,
        reads: &Arc<ColdReads>,
        source: Source,
        offset: i64,
        max_bytes: usize,
        wake: impl FnOnce() + Send + 'static,
    ) {
        if self.0.as_mut().is_some_and(|it| it.is_running()) {
            return;
        }
        let earlier = self.0.as_ref().filter(|it| it.offset == offset).map_or(0, |it| it.count);
        let (reads, (sender, done)) = (reads.clone(), oneshot::channel());
        self.0 = Some(Box::new(Attempt { offset, count: earlier.saturating_add(1), done }));
        base::spawn(async move {
            reads.prefetch(source, offset, max_bytes, sender, wake).await;
        });
    }

    /// After a read that was not cold.
    #[inline]
    pub fn clear(&mut self) {
        self.0 = None;
    }
}
