//! A leader's evidence, without a lease, that it still leads: all members of its ISR still fetch from it in its leader epoch.
//!
//! The argument is in `docs/internals/replication.md`, under "Serving without a quorum".
//!
//! Invariants: a follower counts only while the partition is in one of its fetch sessions. It counts from a time at which this broker sent a
//! response that the follower is known to have received, so a request that was delayed proves nothing about the time of its arrival.
//! Tested in `crates/broker/src/tests/lease.rs`.
use super::Partition;
use base::Mutex;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;

/// How often a wait for newer evidence checks.
const POLL_INTERVAL: Duration = Duration::from_millis(10);

/// A partition's entry in a follower's fetch session. The follower counts until it is dropped.
pub(crate) struct Subscription {
    partition: Arc<Partition>,
    follower: i32,
    leader_epoch: i32,
    /// The monotonic time after which the follower sent the newest request of the session, or 0.
    contact_ms: Arc<AtomicU64>,
}

impl Subscription {
    /// Whether it is for this replica and leader epoch.
    pub(crate) fn is_for(&self, partition: &Arc<Partition>, leader_epoch: i32) -> bool {
        self.leader_epoch == leader_epoch && Arc::ptr_eq(&self.partition, partition)
    }
}

/// The newest subscription of each follower.
pub(super) type Subscriptions = Mutex<Vec<Weak<Subscription>>>;

impl Partition {
    /// Notes that a follower's session fetches this partition in a leader epoch.
    #[cold]
    pub(crate) fn subscribe(
        self: &Arc<Self>,
        follower: i32,
        leader_epoch: i32,
        contact_ms: &Arc<AtomicU64>,
    ) -> Arc<Subscription> {
        let subscription = Arc::new(Subscription {
            partition: self.clone(),
            follower,
            leader_epoch,
            contact_ms: contact_ms.clone(),
        });
        let mut all = self.subscriptions.lock();
        all.retain(|other| other.upgrade().is_some_and(|other| other.follower != follower));
        all.push(Arc::downgrade(&subscription));
        subscription
    }

    /// Whether this replica may serve clients: the broker has a lease, or the followers confirm that it leads.
    #[inline]
    pub fn may_serve(&self) -> bool {
        self.peer_brokers.lease.holds() || self.is_confirmed()
    }

    /// Whether the followers have recently confirmed that this replica leads.
    #[cold]
    pub(crate) fn is_confirmed(&self) -> bool {
        self.confirmed_ms().is_some()
    }

    /// Whether the followers confirm this leader for a client's request that arrives without a lease.
    #[cold]
    pub(crate) fn admit_without_lease(&self) -> bool {
        let Some(contact_ms) = self.confirmed_ms() else { return false };
        // An isolated leader's confirmation can outlast its lease. Only a later contact shows that the ISR may be cut off with it.
        if self.peer_brokers.lease.had_expired_at(contact_ms) {
            self.note_served_without_lease(0);
        }
        true
    }

    /// Notes that a producer gets an acknowledgement, which may be based on the followers' confirmation instead of the lease.
    #[inline]
    pub(crate) fn note_acknowledgement(&self, last_offset: i64) {
        if !self.peer_brokers.lease.holds() && self.is_confirmed() {
            self.note_served_without_lease(last_offset + 1);
        }
    }

    /// Whether what was read from this replica before the call may be given to a client as current.
    pub async fn confirm(&self) -> bool {
        self.peer_brokers.lease.holds() || Box::pin(self.confirm_by_followers()).await
    }

    /// Waits until the followers confirm that this replica was still the leader after the call began. False if they do not.
    pub async fn confirm_by_followers(&self) -> bool {
        let begun_ms = self.peer_brokers.now_ms();
        loop {
            match self.confirmed_ms() {
                Some(at_ms) if at_ms <= begun_ms => tokio::time::sleep(POLL_INTERVAL).await,
                confirmed => return confirmed.is_some(),
            }
        }
    }

    /// A recent time at which every replica that may be in the ISR still followed this one in its present epoch.
    fn confirmed_ms(&self) -> Option<u64> {
        let leadership = self.leadership.read();
        let role = &leadership.role;
        // With these, the controller elects a replica outside the ISR if it cannot reach the ISR.
        let has_other_candidates = !role.elr.is_empty()
            || (leadership.terms.allows_unclean && role.replicas.iter().any(|id| !role.isr.contains(id)));
        if role.isr.len() < 2 || has_other_candidates || self.check_role(&leadership, -1, true).is_err() {
            return None;
        }
        let subscriptions = self.subscriptions.lock();
        let contact_ms = |id: &i32| {
            let mut all = subscriptions.iter().filter_map(Weak::upgrade);
            let found = all.find(|it| it.follower == *id && it.leader_epoch == role.leader_epoch);
            found.map_or(0, |it| it.contact_ms.load(Ordering::Acquire))
        };
        let members = leadership.followers.keys().filter(|id| leadership.may_be_in_sync(**id));
        members.map(contact_ms).min().filter(|at_ms| self.peer_brokers.is_recent(*at_ms))
    }
}
