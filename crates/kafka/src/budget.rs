//! The memory budget for the requests and responses of all connections.
//!
//! Invariants: a request larger than [`FREE_BYTES`] is read only after its share is granted, in FIFO order. Dropping the share
//! releases it. A connection that holds a share but sends too slowly is closed when others are waiting. Clients and nodes use
//! separate pools, because a produce request holds its share until the replica fetches that it waits for have made progress.
//! Responses are counted but never rejected: the more bytes are queued for slow readers, the less the next fetch may return.
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// A request up to this size needs no share.
const FREE_BYTES: usize = 16 << 10;
/// The total request memory if `queued.max.request.bytes` sets no limit.
const REQUEST_BYTES_DEFAULT: usize = 256 << 20;
/// With this many response bytes queued, fetches are limited to [`FETCH_BYTES_MIN`].
const RESPONSE_BYTES_MAX: usize = 256 << 20;
/// One fetch gets this fraction of the remaining budget, so that a few slow readers cannot exhaust it.
const FETCH_SHARE: usize = 4;
/// The size that every fetch may return, so that all consumers make progress.
const FETCH_BYTES_MIN: usize = 64 << 10;

/// The pool from which a request takes its memory.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum MemoryPool {
    /// Requests that only clients send.
    Clients,
    /// Requests that other nodes send, though clients may send some of them too.
    Nodes,
}

/// The memory budget of one front end.
#[derive(Debug)]
pub(crate) struct Budget {
    clients: Arc<Semaphore>,
    nodes: Arc<Semaphore>,
    request_bytes: u32,
    responses: AtomicUsize,
}

/// A request's share of the budget, released on drop.
#[derive(Debug)]
pub(crate) struct RequestShare {
    _permit: Option<OwnedSemaphorePermit>,
}

/// A response that counts against the budget until it is dropped.
#[derive(Debug)]
pub(crate) struct ResponseShare<'a> {
    budget: &'a Budget,
    bytes: usize,
}

impl Budget {
    /// Creates a budget with `queued.max.request.bytes` for each pool, or the default if that is not positive. A single request
    /// may always be as large as `socket.request.max.bytes`.
    pub(crate) fn new(queued_max_request_bytes: i64, socket_request_max_bytes: usize) -> Budget {
        let configured = usize::try_from(queued_max_request_bytes).ok().filter(|bytes| *bytes > 0);
        let total = configured.unwrap_or(REQUEST_BYTES_DEFAULT).max(socket_request_max_bytes);
        let request_bytes = u32::try_from(total.min(Semaphore::MAX_PERMITS)).unwrap_or(u32::MAX);
        let memory_pool = || Arc::new(Semaphore::new(request_bytes as usize));
        Budget { clients: memory_pool(), nodes: memory_pool(), request_bytes, responses: AtomicUsize::new(0) }
    }

    /// Whether a request of this size needs a share.
    pub(crate) fn is_charged(&self, size: usize) -> bool {
        size > FREE_BYTES
    }

    /// Waits for a request's share.
    pub(crate) async fn request(&self, memory_pool: MemoryPool, size: usize) -> RequestShare {
        // The semaphore is never closed, so this always yields a permit.
        RequestShare {
            _permit: self.memory_pool(memory_pool).clone().acquire_many_owned(self.charge(size)).await.ok(),
        }
    }

    /// Acquires a request's share if it is available and no other request is waiting.
    pub(crate) fn request_at_once(&self, memory_pool: MemoryPool, size: usize) -> Option<RequestShare> {
        let permit = self.memory_pool(memory_pool).clone().try_acquire_many_owned(self.charge(size)).ok()?;
        Some(RequestShare { _permit: Some(permit) })
    }

    /// Whether the pool is exhausted. This includes the case that a request is waiting, because a waiter takes all remaining
    /// permits.
    pub(crate) fn is_short(&self, memory_pool: MemoryPool) -> bool {
        self.memory_pool(memory_pool).available_permits() == 0
    }

    fn memory_pool(&self, memory_pool: MemoryPool) -> &Arc<Semaphore> {
        match memory_pool {
            MemoryPool::Clients => &self.clients,
            MemoryPool::Nodes => &self.nodes,
        }
    }

    /// The number of permits for a request of this size.
    fn charge(&self, size: usize) -> u32 {
        u32::try_from(size).unwrap_or(u32::MAX).min(self.request_bytes)
    }

    /// Counts a response of this size against the budget.
    pub(crate) fn response(&self, bytes: usize) -> ResponseShare<'_> {
        self.responses.fetch_add(bytes, Relaxed);
        ResponseShare { budget: self, bytes }
    }

    /// The maximum number of bytes that a fetch may currently return.
    pub(crate) fn fetch_bytes(&self) -> usize {
        let left = RESPONSE_BYTES_MAX.saturating_sub(self.responses.load(Relaxed));
        (left / FETCH_SHARE).max(FETCH_BYTES_MIN)
    }
}

impl ResponseShare<'_> {
    /// Records that this many bytes were sent.
    pub(crate) fn sent(&mut self, bytes: usize) {
        let bytes = bytes.min(self.bytes);
        self.bytes -= bytes;
        self.budget.responses.fetch_sub(bytes, Relaxed);
    }
}

impl Drop for ResponseShare<'_> {
    fn drop(&mut self) {
        self.budget.responses.fetch_sub(self.bytes, Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn requests_wait_in_order_and_release_their_memory() {
        let budget = Budget::new(100_000, 60_000);
        let first = budget.request(MemoryPool::Clients, 60_000).await;
        let waiting = budget.request(MemoryPool::Clients, 60_000);
        tokio::pin!(waiting);
        assert!(!budget.is_short(MemoryPool::Clients));
        assert!(futures_poll(waiting.as_mut()).await.is_none(), "only 40000 are left");
        assert!(budget.is_short(MemoryPool::Clients) && !budget.is_short(MemoryPool::Nodes));
        assert!(budget.request_at_once(MemoryPool::Clients, 20_000).is_none(), "another request is waiting");
        assert!(budget.request_at_once(MemoryPool::Nodes, 40_000).is_some());
        let _other_purse = budget.request(MemoryPool::Nodes, 60_000).await;
        drop(first);
        assert!(futures_poll(waiting.as_mut()).await.is_some());
        // A request larger than the whole budget is admitted alone.
        let _all = budget.request(MemoryPool::Clients, usize::MAX).await;
    }

    /// Polls a future once.
    async fn futures_poll<F: Future + Unpin>(mut future: F) -> Option<F::Output> {
        std::future::poll_fn(|context| {
            std::task::Poll::Ready(match std::pin::Pin::new(&mut future).poll(context) {
                std::task::Poll::Ready(output) => Some(output),
                std::task::Poll::Pending => None,
            })
        })
        .await
    }

    #[test]
    fn slow_readers_shrink_fetches_but_never_to_zero() {
        let budget = Budget::new(-1, 100 << 20);
        assert_eq!(budget.fetch_bytes(), RESPONSE_BYTES_MAX / FETCH_SHARE);
        let mut slow = budget.response(RESPONSE_BYTES_MAX);
        assert_eq!(budget.fetch_bytes(), FETCH_BYTES_MIN);
        slow.sent(RESPONSE_BYTES_MAX / 2);
        assert_eq!(budget.fetch_bytes(), RESPONSE_BYTES_MAX / 2 / FETCH_SHARE);
        drop(slow);
        assert_eq!(budget.responses.load(Relaxed), 0);
    }
}
