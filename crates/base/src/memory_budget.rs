//! The memory budget of a node for the queued requests, responses and watch events of all its connections.
//!
//! Complete requests are counted, and their front ends limit them. A connection has a [`Charge`] for the memory that only its peer
//! can release, such as output that it does not read. The budget acts in two steps:
//!
//! 1. Above a [`Threshold`], work that needs much memory waits, and connections whose peers have stalled are closed.
//! 2. Above the limit, the connections with the largest charges are closed, even if their peers are reading.
//!
//! Invariants: an [`Account`] within its reserve never waits and loses no connection, whatever the other one does. Memory counts until
//! it is freed, not only until its connection is told to close. No lock is held while a connection is closed.
use crate::{Mutex, memory_limit};
use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering::Relaxed};
use std::time::Duration;
use tokio::time::Instant;

/// The budget is this fraction of the process's memory. The rest is for the data, for building responses and for the page cache.
const PROCESS_SHARE: u64 = 4;
/// A peer has stalled if it has made no progress for this long.
const STALLED_MS: u64 = 500;
/// The time of the last progress of a connection that waits for the node, not for its peer.
const PAUSED: u64 = u64::MAX;

/// Who uses the memory. An eighth of the budget is reserved for each.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Account {
    /// The ZooKeeper port.
    Coordination,
    /// The Kafka and HTTP listeners.
    Broker,
}

/// How much of the budget must be in use for work to wait, in eighths.
#[derive(Clone, Copy, Debug)]
pub enum Threshold {
    /// For bulk work, which yields to all other work.
    Low = 5,
    /// For ordinary work.
    High = 6,
}

/// Why a connection is closed.
#[derive(Clone, Copy, Debug, thiserror::Error)]
#[error(
    "it holds {bytes} bytes that its client has not read or has not finished sending, and the node's memory budget of {limit} bytes \
     is exhausted; fix the client, or raise the node's memory limit"
)]
pub struct OverBudget {
    bytes: usize,
    limit: usize,
}

/// The budget. Cheap to clone.
#[derive(Clone)]
pub struct MemoryBudget(Arc<Shared>);

struct Shared {
    limit: usize,
    accounts: [Usage; 2],
    /// The last ID, and the holders by ID.
    holders: Mutex<(u64, BTreeMap<u64, Arc<Holder>>)>,
    created: Instant,
    /// When waiting work may next look for stalled peers.
    next_check_ms: AtomicU64,
    closed: AtomicU64,
}

/// Each has its own cache line, because different threads update them.
#[derive(Default)]
#[repr(align(64))]
struct Usage {
    requests: AtomicUsize,
    charges: AtomicUsize,
}

struct Holder {
    account: Account,
    is_node: bool,
    bytes: AtomicUsize,
    progress_ms: AtomicU64,
    is_closed: AtomicBool,
    close: Box<dyn Fn(OverBudget) + Send + Sync>,
}

/// The memory of one connection. Dropping it releases that memory.
pub struct Charge {
    budget: MemoryBudget,
    id: u64,
    holder: Arc<Holder>,
}

impl Default for MemoryBudget {
    /// The largest budget, regardless of the host.
    fn default() -> MemoryBudget {
        MemoryBudget::new(MemoryBudget::BYTES_MAX)
    }
}

impl MemoryBudget {
    /// The budget of a process with 4 GiB or more.
    pub const BYTES_MAX: usize = 1 << 30;
    /// How often waiting work checks the budget again.
    pub const RETRY_INTERVAL: Duration = Duration::from_millis(20);

    /// A budget of `limit` bytes.
    pub fn new(limit: usize) -> MemoryBudget {
        MemoryBudget(Arc::new(Shared {
            limit,
            accounts: Default::default(),
            holders: Mutex::default(),
            created: Instant::now(),
            next_check_ms: AtomicU64::new(0),
            closed: AtomicU64::new(0),
        }))
    }

    /// The size of the budget that follows from the memory limit of this process.
    pub fn bytes_of_process() -> usize {
        (memory_limit::of_process() / PROCESS_SHARE).min(MemoryBudget::BYTES_MAX as u64) as usize
    }

    /// The size of the budget in bytes.
    #[inline]
    pub fn limit(&self) -> usize {
        self.0.limit
    }

    /// The bytes that are in use.
    #[inline]
    pub fn used(&self) -> usize {
        self.used_by(Account::Coordination) + self.used_by(Account::Broker)
    }

    /// The number of connections that the budget has closed.
    pub fn closed_connections(&self) -> u64 {
        self.0.closed.load(Relaxed)
    }

    /// The counter of the bytes of an account's requests that have no response yet.
    #[inline]
    pub fn requests(&self, account: Account) -> &AtomicUsize {
        &self.usage(account).requests
    }

    /// Whether work that needs much memory must wait. If so, this also closes the connections of stalled peers, so the caller must
    /// not hold a connection's lock.
    #[inline]
    pub fn is_exhausted(&self, account: Account, threshold: Threshold) -> bool {
        let is_exhausted =
            self.used_by(account) > self.eighths(1) && self.used() > self.eighths(threshold as usize);
        if is_exhausted {
            self.close_stalled();
        }
        is_exhausted
    }

    /// Closes connections if the limit is exceeded. Call it after a charge has grown, without holding a connection's lock.
    pub fn enforce(&self) {
        if self.used() > self.limit() {
            self.close_connections();
        }
    }

    /// An empty charge for a connection. `close` must make the connection drop it soon. The connections of nodes are closed last.
    pub fn charge(
        &self,
        account: Account,
        is_node: bool,
        close: impl Fn(OverBudget) + Send + Sync + 'static,
    ) -> Charge {
        let holder = Arc::new(Holder {
            account,
            is_node,
            bytes: AtomicUsize::new(0),
            progress_ms: AtomicU64::new(PAUSED),
            is_closed: AtomicBool::new(false),
            close: Box::new(close),
        });
        let (last_id, holders) = &mut *self.0.holders.lock();
        *last_id += 1;
        holders.insert(*last_id, holder.clone());
        Charge { budget: self.clone(), id: *last_id, holder }
    }

    #[inline]
    fn usage(&self, account: Account) -> &Usage {
        &self.0.accounts[account as usize]
    }

    #[inline]
    fn used_by(&self, account: Account) -> usize {
        let usage = self.usage(account);
        usage.requests.load(Relaxed) + usage.charges.load(Relaxed)
    }

    #[inline]
    fn eighths(&self, count: usize) -> usize {
        self.limit() / 8 * count
    }

    fn now_ms(&self) -> u64 {
        self.0.created.elapsed().as_millis() as u64
    }

    #[cold]
    fn close_stalled(&self) {
        let now_ms = self.now_ms();
        if now_ms >= self.0.next_check_ms.load(Relaxed) {
            self.0.next_check_ms.store(now_ms + MemoryBudget::RETRY_INTERVAL.as_millis() as u64, Relaxed);
            self.close_connections();
        }
    }

    /// Closes stalled connections until half of the budget is free, and others until the limit holds.
    #[cold]
    fn close_connections(&self) {
        let (now_ms, mut victims) = (self.now_ms(), Vec::new());
        let holders = self.0.holders.lock();
        // The memory that remains in use when all connections that were told to close have done so.
        let mut held = self.0.accounts.each_ref().map(|usage| usage.requests.load(Relaxed));
        let mut open = Vec::new();
        for holder in holders.1.values().filter(|holder| !holder.is_closed.load(Relaxed)) {
            let bytes = holder.bytes.load(Relaxed);
            let is_stalled = now_ms.saturating_sub(holder.progress_ms.load(Relaxed)) >= STALLED_MS;
            held[holder.account as usize] += bytes;
            open.extend((bytes > 0).then_some((is_stalled, bytes, holder)));
        }
        open.sort_by_key(|(is_stalled, bytes, holder)| (!is_stalled, holder.is_node, Reverse(*bytes)));
        for (is_stalled, bytes, holder) in open {
            let target = if is_stalled { self.eighths(4) } else { self.limit() };
            let account = holder.account as usize;
            if held.iter().sum::<usize>() > target && held[account] > self.eighths(1) {
                held[account] -= bytes;
                holder.is_closed.store(true, Relaxed);
                victims.push((holder.clone(), OverBudget { bytes, limit: self.limit() }));
            }
        }
        drop(holders);
        self.0.closed.fetch_add(victims.len() as u64, Relaxed);
        victims.into_iter().for_each(|(holder, reason)| (holder.close)(reason));
    }
}

impl Charge {
    /// Records how much memory the connection holds. Returns whether that has grown, which calls for [`MemoryBudget::enforce`].
    pub fn set(&mut self, bytes: usize) -> bool {
        let before = self.holder.bytes.load(Relaxed);
        if before == bytes {
            return false;
        }
        if before == 0 {
            self.note_progress();
        }
        self.holder.bytes.store(bytes, Relaxed);
        // The addition wraps around if the charge shrinks.
        self.budget.usage(self.holder.account).charges.fetch_add(bytes.wrapping_sub(before), Relaxed);
        bytes > before
    }

    /// Records that the peer has read or sent something.
    pub fn note_progress(&self) {
        self.holder.progress_ms.store(self.budget.now_ms(), Relaxed);
    }

    /// Records whether the connection waits for the node. Its peer has not stalled meanwhile.
    pub fn set_paused(&self, is_paused: bool) {
        if is_paused {
            self.holder.progress_ms.store(PAUSED, Relaxed);
        } else if self.holder.progress_ms.load(Relaxed) == PAUSED {
            self.note_progress();
        }
    }

    /// The reason to report if the budget has closed the connection.
    pub fn over_budget(&self) -> OverBudget {
        OverBudget { bytes: self.holder.bytes.load(Relaxed), limit: self.budget.limit() }
    }
}

impl Drop for Charge {
    fn drop(&mut self) {
        self.set(0);
        self.budget.0.holders.lock().1.remove(&self.id);
    }
}

#[cfg(test)]
mod tests {
    use super::Account::{Broker, Coordination};
    use super::*;

    fn charge(budget: &MemoryBudget, account: Account, is_node: bool, bytes: usize) -> Charge {
        let mut charge = budget.charge(account, is_node, |_| {});
        assert!(charge.set(bytes));
        budget.enforce();
        charge
    }

    fn closed<const N: usize>(charges: [&Charge; N]) -> [bool; N] {
        charges.map(|charge| charge.holder.is_closed.load(Relaxed))
    }

    #[tokio::test(start_paused = true)]
    async fn waiting_work_closes_the_largest_stalled_connections_and_no_others() {
        let budget = MemoryBudget::new(800);
        let [reading, paused, large, small] =
            [160, 150, 140, 30].map(|bytes| charge(&budget, Broker, false, bytes));
        paused.set_paused(true);
        budget.requests(Broker).fetch_add(40, Relaxed);
        assert!(budget.is_exhausted(Broker, Threshold::Low) && !budget.is_exhausted(Broker, Threshold::High));
        assert_eq!(budget.closed_connections(), 0);
        tokio::time::advance(Duration::from_millis(STALLED_MS)).await;
        reading.note_progress();
        assert!(budget.is_exhausted(Broker, Threshold::Low), "the memory is not freed yet");
        assert_eq!(closed([&reading, &paused, &large, &small]), [false, false, true, false]);
        drop(large);
        assert!(!budget.is_exhausted(Broker, Threshold::Low));
        drop((reading, paused, small));
        assert_eq!((budget.used(), budget.0.holders.lock().1.len()), (40, 0));
    }

    #[tokio::test(start_paused = true)]
    async fn above_the_limit_the_largest_client_is_closed_once_and_before_any_node() {
        let budget = MemoryBudget::new(800);
        let node = charge(&budget, Broker, true, 400);
        let [large, mut small] = [300, 100].map(|bytes| charge(&budget, Broker, false, bytes));
        assert_eq!(budget.closed_connections(), 0);
        small.set(200);
        budget.enforce();
        budget.enforce();
        assert_eq!((closed([&node, &large, &small]), budget.closed_connections()), ([false, true, false], 1));
    }

    #[tokio::test(start_paused = true)]
    async fn an_account_within_its_reserve_neither_waits_nor_loses_a_connection() {
        let budget = MemoryBudget::new(800);
        let session = charge(&budget, Coordination, false, 100);
        tokio::time::advance(Duration::from_millis(STALLED_MS)).await;
        let consumers: Vec<Charge> = (0..20).map(|_| charge(&budget, Broker, false, 50)).collect();
        assert!(budget.is_exhausted(Broker, Threshold::High));
        assert!(!budget.is_exhausted(Coordination, Threshold::High));
        assert_eq!((closed([&session, &consumers[0]]), budget.closed_connections()), ([false, true], 6));
    }
}
