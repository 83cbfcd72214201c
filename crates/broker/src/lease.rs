//! Whether this broker may serve clients from its view of the cluster.
//!
//! A broker that is partitioned from the quorum does not see that others have taken over its partitions. Once its lease has
//! expired, it returns NOT_LEADER_OR_FOLLOWER and NOT_COORDINATOR, except for partitions whose followers confirm that it leads
//! (`partition/confirmation.rs`). Replication and the coordinators' own work continue, because leader epochs fence them.
//!
//! Invariant: the lease is compared with the clock on each request, so it also expires while the process is frozen.
//! Tested in `crates/broker/src/tests/lease.rs`.
use crate::partitions::Partitions;
use base::Clock;
use controller::{ClusterView, Lease};
use std::cell::Cell;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;
use tokio::sync::{Notify, watch};

/// How often a broker without a lease checks which partitions it can still serve.
const CHECK_INTERVAL: Duration = Duration::from_millis(250);

/// The end of the lease that applies to the view which the partitions follow.
pub struct BrokerLease {
    clock: Arc<dyn Clock>,
    until_ms: AtomicU64,
    /// The end of the latest lease that had one, or 0. Unlike `until_ms`, it remains when the lease is withdrawn.
    last_end_ms: AtomicU64,
    /// Whether the last check without a lease found a partition whose followers confirm this leader.
    has_confirmed_partition: AtomicBool,
    /// Wakes [`watch_confirmations`] when the lease does not hold.
    expired: Notify,
}

impl BrokerLease {
    /// A lease without an end, until [`follow_lease`] sets one.
    pub(crate) fn new(clock: Arc<dyn Clock>) -> BrokerLease {
        BrokerLease {
            clock,
            until_ms: AtomicU64::new(u64::MAX),
            last_end_ms: AtomicU64::new(0),
            has_confirmed_partition: AtomicBool::new(false),
            expired: Notify::new(),
        }
    }

    /// Whether the lease holds now.
    pub fn holds(&self) -> bool {
        let until_ms = self.until_ms.load(Ordering::Relaxed);
        until_ms == u64::MAX || self.clock.monotonic_ms() < until_ms
    }

    /// Whether the monotonic time `at_ms` is after the end of every lease so far.
    pub(crate) fn had_expired_at(&self, at_ms: u64) -> bool {
        at_ms > self.last_end_ms.load(Ordering::Relaxed)
    }

    /// Whether the broker serves any partition, with or without the lease. This may be out of date by a moment.
    pub fn serves_any_partition(&self) -> bool {
        self.holds() || self.has_confirmed_partition.load(Ordering::Relaxed)
    }

    /// Takes over a lease, unless the view belongs to another registration. Returns how long it holds.
    fn set(&self, lease: Lease, view: &ClusterView, node_id: i32) -> Duration {
        let registered = view.brokers.get(&node_id).map(|broker| broker.epoch);
        let until_ms = match lease {
            Lease::Until { broker_epoch, .. } if registered != Some(broker_epoch) => 0,
            lease => lease.until_ms(),
        };
        if until_ms != u64::MAX {
            self.last_end_ms.fetch_max(until_ms, Ordering::Relaxed);
        }
        self.until_ms.store(until_ms, Ordering::Relaxed);
        Duration::from_millis(until_ms.saturating_sub(self.clock.monotonic_ms()))
    }
}

/// Applies the present lease at once, and later ones until the returned future is dropped.
pub(crate) fn follow_lease(
    partitions: Arc<Partitions>,
    mut leases: watch::Receiver<Lease>,
) -> impl Future<Output = ()> {
    let (node_id, mut views) = (partitions.peer_brokers().node_id(), partitions.applied());
    partitions.lease().set(*leases.borrow(), &views.borrow(), node_id);
    async move {
        let mut has_held = true;
        loop {
            let lease = *leases.borrow_and_update();
            let left = partitions.lease().set(lease, &views.borrow_and_update(), node_id);
            match (has_held, !left.is_zero()) {
                (true, false) => {
                    tracing::warn!(
                        "the broker has lost contact with the quorum or its session; until that is \
                         restored it serves only the partitions that it leads and whose whole ISR fetches from it"
                    );
                }
                (false, true) => {
                    tracing::info!("the broker is in contact with the quorum and serves clients again")
                }
                _ => {}
            }
            has_held = !left.is_zero();
            if !has_held {
                partitions.lease().expired.notify_one();
            }
            tokio::select! {
                renewed = leases.changed() => if renewed.is_err() { return },
                // The sender lives in `partitions`, so waiting can't fail.
                _ = views.changed() => {}
                () = tokio::time::sleep(left), if has_held && lease != Lease::Unlimited => {}
            }
        }
    }
}

/// Checks the partitions while there is no lease, until the future is dropped. A check waits for the locks of every partition, so it
/// must not share a task with [`follow_lease`], where it would delay a renewal.
pub(crate) async fn watch_confirmations(partitions: Arc<Partitions>) {
    loop {
        partitions.lease().expired.notified().await;
        while !partitions.lease().holds() {
            check_confirmations(&partitions);
            tokio::time::sleep(CHECK_INTERVAL).await;
        }
        // A replica that still leads under the new lease was not replaced while it served without one.
        partitions.each_partition(|partition| {
            if partition.has_served_without_lease() && partitions.lease().holds() && partition.is_leader() {
                partition.clear_served_without_lease();
            }
        });
    }
}

/// Sends the producers that wait for a commit in an unconfirmed partition to look for its leader.
fn check_confirmations(partitions: &Partitions) {
    let has_any = Cell::new(false);
    partitions.each_partition(|partition| {
        if partition.is_confirmed() {
            has_any.set(true);
        } else if partition.high_watermark() < partition.log().log_end_offset() {
            partition.waiters().changed();
        }
    });
    partitions.lease().has_confirmed_partition.store(has_any.get(), Ordering::Relaxed);
}
