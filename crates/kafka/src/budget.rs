//! How Kafka connections use the node's [`MemoryBudget`].
//!
//! Invariants: a request larger than [`FREE_BYTES`] is read only after its share is granted, in FIFO order. Dropping the share
//! releases it. A connection that holds a share but sends too slowly is closed when others are waiting. Clients and nodes use
//! separate pools, because a produce request holds its share until the replica fetches that it waits for have made progress.
//! A response counts while its socket does not accept it. The more of the budget is in use, the less the next fetch may return, and
//! requests that can return much wait while it is exhausted. Tested in `compat/faults/test_memory_budget.py`.
use base::{Account, Charge, MemoryBudget, OverBudget, Threshold};
use kafka_wire::Request;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use tokio::sync::{Mutex, MutexGuard, Notify, OwnedSemaphorePermit, Semaphore};

/// A request up to this size needs no share, and a response is not counted.
const FREE_BYTES: usize = 16 << 10;
/// Each pool for requests is this fraction of the budget, unless `queued.max.request.bytes` sets its size.
const POOL_SHARE: usize = 4;
/// One fetch gets this fraction of what is left of half the budget, so that a few slow readers cannot exhaust it.
const FETCH_SHARE: usize = 4;
const FETCH_BYTES_MAX: usize = 64 << 20;
/// The size that every fetch may return, so that all consumers make progress.
const FETCH_BYTES_MIN: usize = 64 << 10;
/// By this fraction the budget may be exceeded while the connections that it has closed still hold their memory.
const OVERDRAFT_SHARE: usize = 8;
/// DescribeConfigs requests for more resources are handled one at a time, because building a response takes several times its size.
const CONFIG_RESOURCES_MAX: usize = 100;

/// The pool from which a request takes its memory.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum MemoryPool {
    /// Requests that only clients send.
    Clients,
    /// Requests that other nodes send, though clients may send some of them too.
    Nodes,
}

/// The memory budget of one front end.
pub(crate) struct Budget {
    memory: MemoryBudget,
    clients: Arc<Semaphore>,
    nodes: Arc<Semaphore>,
    request_bytes: u32,
    /// Whether the pools are part of the budget. Configured ones are in addition to it.
    counts_requests: bool,
    bulk_turn: Mutex<()>,
}

/// A request's share of the budget, released on drop.
pub(crate) struct RequestShare {
    permit: OwnedSemaphorePermit,
    counted_in: Option<MemoryBudget>,
}

/// The memory of the responses that a connection's socket has not accepted.
pub(crate) struct Backlog<'a> {
    budget: &'a Budget,
    is_node: bool,
    /// The charge, and the notification that the budget closes the connection.
    charge: Option<(Charge, Arc<Notify>)>,
}

impl Budget {
    /// Creates a budget with `queued.max.request.bytes` for each pool if that is positive, but at least
    /// `socket.request.max.bytes`.
    pub(crate) fn new(
        memory: MemoryBudget,
        queued_max_request_bytes: i64,
        socket_request_max_bytes: usize,
    ) -> Budget {
        let configured = usize::try_from(queued_max_request_bytes).ok().filter(|bytes| *bytes > 0);
        let total =
            configured.map_or(memory.limit() / POOL_SHARE, |bytes| bytes.max(socket_request_max_bytes));
        let request_bytes = u32::try_from(total.min(Semaphore::MAX_PERMITS)).unwrap_or(u32::MAX);
        let memory_pool = || Arc::new(Semaphore::new(request_bytes as usize));
        Budget {
            clients: memory_pool(),
            nodes: memory_pool(),
            request_bytes,
            memory,
            counts_requests: configured.is_none(),
            bulk_turn: Mutex::new(()),
        }
    }

    /// The size of the whole budget.
    pub(crate) fn limit(&self) -> usize {
        self.memory.limit()
    }

    /// The size above which a client's request is rejected. A smaller one that exceeds its pool is admitted alone.
    pub(crate) fn request_bytes_max(&self) -> usize {
        (self.limit() / 2).max(self.request_bytes as usize)
    }

    /// Whether a request of this size needs a share.
    pub(crate) fn is_charged(&self, size: usize) -> bool {
        size > FREE_BYTES
    }

    /// Waits for a request's share.
    pub(crate) async fn request(&self, memory_pool: MemoryPool, size: usize) -> RequestShare {
        let permit = self.memory_pool(memory_pool).clone().acquire_many_owned(self.charge(size)).await;
        self.share(permit.expect("the semaphore is never closed"))
    }

    /// Acquires a request's share if it is available and no other request is waiting.
    pub(crate) fn request_at_once(&self, memory_pool: MemoryPool, size: usize) -> Option<RequestShare> {
        let permit = self.memory_pool(memory_pool).clone().try_acquire_many_owned(self.charge(size)).ok()?;
        Some(self.share(permit))
    }

    fn share(&self, permit: OwnedSemaphorePermit) -> RequestShare {
        let counted_in = self.counts_requests.then(|| self.memory.clone());
        if let Some(memory) = &counted_in {
            memory.requests(Account::Broker).fetch_add(permit.num_permits(), Relaxed);
        }
        RequestShare { permit, counted_in }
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

    /// Whether ordinary work must wait for memory.
    pub(crate) fn is_exhausted(&self) -> bool {
        self.memory.is_exhausted(Account::Broker, Threshold::High)
    }

    /// Whether a request needs [`Budget::admit`] before it is handled.
    #[inline]
    pub(crate) fn delays(&self, request: &Request) -> bool {
        is_bulk(request) || threshold(request).is_some_and(|it| self.memory.is_exhausted(Account::Broker, it))
    }

    /// Waits until the budget has room for the response to a request. Keep the result until that response is encoded.
    pub(crate) async fn admit(&self, request: &Request) -> Option<MutexGuard<'_, ()>> {
        let turn = if is_bulk(request) { Some(self.bulk_turn.lock().await) } else { None };
        while threshold(request).is_some_and(|it| self.memory.is_exhausted(Account::Broker, it)) {
            tokio::time::sleep(MemoryBudget::RETRY_INTERVAL).await;
        }
        turn
    }

    /// An empty backlog for the connection of a client or another node.
    pub(crate) fn backlog(&self, is_node: bool) -> Backlog<'_> {
        Backlog { budget: self, is_node, charge: None }
    }

    /// The maximum number of bytes that a fetch may currently return.
    pub(crate) fn fetch_bytes(&self) -> usize {
        let left = (self.limit() / 2).saturating_sub(self.memory.used());
        (left / FETCH_SHARE).clamp(FETCH_BYTES_MIN, FETCH_BYTES_MAX)
    }
}

fn is_bulk(request: &Request) -> bool {
    matches!(request, Request::DescribeConfigs(request) if request.resources.len() > CONFIG_RESOURCES_MAX)
}

/// The use of the budget above which a request waits. Writes, heartbeats and replication never wait.
fn threshold(request: &Request) -> Option<Threshold> {
    match request {
        Request::Fetch(fetch) if fetch.replica_id >= 0 || fetch.replica_state.replica_id >= 0 => None,
        Request::Metadata(metadata) if metadata.topics.is_none() => Some(Threshold::Low),
        Request::Fetch(_) | Request::ShareFetch(_) | Request::Metadata(_) | Request::OffsetFetch(_) => {
            Some(Threshold::High)
        }
        Request::ConsumerGroupDescribe(_)
        | Request::DescribeAcls(_)
        | Request::DescribeClientQuotas(_)
        | Request::DescribeConfigs(_)
        | Request::DescribeDelegationToken(_)
        | Request::DescribeGroups(_)
        | Request::DescribeLogDirs(_)
        | Request::DescribeProducers(_)
        | Request::DescribeShareGroupOffsets(_)
        | Request::DescribeTopicPartitions(_)
        | Request::DescribeTransactions(_)
        | Request::DescribeUserScramCredentials(_)
        | Request::ListConfigResources(_)
        | Request::ListGroups(_)
        | Request::ListPartitionReassignments(_)
        | Request::ListTransactions(_)
        | Request::ShareGroupDescribe(_)
        | Request::StreamsGroupDescribe(_) => Some(Threshold::Low),
        _ => None,
    }
}

impl Drop for RequestShare {
    fn drop(&mut self) {
        if let Some(memory) = &self.counted_in {
            memory.requests(Account::Broker).fetch_sub(self.permit.num_permits(), Relaxed);
        }
    }
}

impl Backlog<'_> {
    /// Records how much memory the unsent responses hold.
    pub(crate) fn set(&mut self, bytes: usize) {
        let bytes = if bytes > FREE_BYTES { bytes } else { 0 };
        if bytes == 0 && self.charge.is_none() {
            return;
        }
        let memory = &self.budget.memory;
        let (charge, closed) = self.charge.get_or_insert_with(|| {
            let closed = Arc::new(Notify::new());
            let notify = closed.clone();
            (memory.charge(Account::Broker, self.is_node, move |_| notify.notify_one()), closed)
        });
        if charge.set(bytes) {
            memory.enforce();
            // The connections that the budget has closed free their memory only when their tasks run, which can be after hundreds of
            // delayed fetches have completed. This connection's task is running.
            let is_protected = self.is_node && bytes <= memory.limit() / OVERDRAFT_SHARE;
            let is_overdrawn = memory.used() > memory.limit() + memory.limit() / OVERDRAFT_SHARE;
            if is_overdrawn && !is_protected && self.budget.is_exhausted() {
                closed.notify_one();
            }
        }
    }

    /// Records that the peer has read something.
    pub(crate) fn note_progress(&self) {
        if let Some((charge, _)) = &self.charge {
            charge.note_progress();
        }
    }

    /// Completes if the budget closes the connection. Cancellation safe.
    pub(crate) async fn closed(&self) -> OverBudget {
        let Some((charge, closed)) = &self.charge else { return std::future::pending().await };
        closed.notified().await;
        charge.over_budget()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn requests_wait_in_order_and_release_their_memory() {
        let budget = Budget::new(MemoryBudget::default(), 100_000, 60_000);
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

    #[tokio::test]
    async fn slow_readers_and_large_requests_shrink_fetches_but_never_to_zero() {
        let memory = MemoryBudget::new(64 << 20);
        let budget = Budget::new(memory.clone(), -1, 100 << 20);
        assert_eq!((budget.fetch_bytes(), budget.request_bytes_max()), (8 << 20, 32 << 20));
        let mut slow = budget.backlog(false);
        slow.set(40 << 20);
        assert_eq!(budget.fetch_bytes(), FETCH_BYTES_MIN);
        slow.set(8 << 20);
        let request = budget.request(MemoryPool::Clients, 8 << 20).await;
        assert_eq!(budget.fetch_bytes(), 4 << 20);
        drop((slow, request));
        assert_eq!(memory.used(), 0);
    }

    #[tokio::test(start_paused = true)]
    async fn a_response_is_dropped_at_once_while_closed_connections_overdraw_the_budget() {
        let budget = Budget::new(MemoryBudget::new(64 << 20), -1, 100 << 20);
        let mut slow_to_close = [30 << 20, 30 << 20, 10 << 20].map(|bytes| (budget.backlog(false), bytes));
        slow_to_close.iter_mut().for_each(|(backlog, bytes)| backlog.set(*bytes));
        let is_closed =
            |backlog: &Backlog<'_>| futures_util::FutureExt::now_or_never(backlog.closed()).is_some();
        assert_eq!(slow_to_close.each_ref().map(|(backlog, _)| is_closed(backlog)), [true, false, false]);
        let (mut client, mut node) = (budget.backlog(false), budget.backlog(true));
        client.set(4 << 20);
        node.set(4 << 20);
        assert!(is_closed(&client) && !is_closed(&node));
    }

    #[tokio::test(start_paused = true)]
    async fn a_listing_waits_until_a_stalled_reader_is_closed_and_a_produce_request_does_not() {
        let budget = Budget::new(MemoryBudget::new(64 << 20), -1, 100 << 20);
        let mut stalled = budget.backlog(false);
        stalled.set(60 << 20);
        let listing = Request::ListGroups(Default::default());
        assert!(budget.delays(&listing) && !budget.delays(&Request::Produce(Default::default())));
        tokio::select! {
            _ = budget.admit(&listing) => panic!("the memory is still in use"),
            reason = stalled.closed() => assert!(reason.to_string().contains("memory budget of 67108864 bytes")),
        }
        drop(stalled);
        assert!(!budget.delays(&listing));
    }
}
