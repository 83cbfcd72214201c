//! The broker's lease: for how long its registration cannot expire, so that no other broker is elected in its place.
//!
//! Invariant: a lease that has expired is renewed only after a sync has shown that the registration still exists.
//! Tested in `crates/controller/tests/brokers/recovery.rs`.
use crate::controller::{Controller, Shared};
use crate::isr::read_state;
use crate::layout;
use ensemble::{Coordinator, CoordinatorError};
use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;

/// How often a lease is extended.
const RENEWAL_INTERVAL: Duration = Duration::from_millis(250);
/// How often a broker without a lease checks whether it can have one.
const RETRY_INTERVAL: Duration = Duration::from_millis(50);
/// How long the confirmation of leader epochs waits for the quorum.
const CONFIRMATION_TIMEOUT: Duration = Duration::from_secs(1);

/// The period during which a broker may serve clients from its view.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Lease {
    /// The cluster has no other broker that could take over.
    Unlimited,
    /// The registration with this epoch exists at least until this time.
    Until {
        broker_epoch: i64,
        /// Monotonic milliseconds.
        until_ms: u64,
    },
    /// The broker has no registration that it can rely on.
    None,
}

impl Lease {
    /// The monotonic time at which it expires, in milliseconds.
    pub fn until_ms(self) -> u64 {
        match self {
            Lease::Unlimited => u64::MAX,
            Lease::Until { until_ms, .. } => until_ms,
            Lease::None => 0,
        }
    }
}

impl Controller {
    /// The lease, and each renewal.
    pub fn lease(&self) -> watch::Receiver<Lease> {
        self.shared.lease.subscribe()
    }

    /// Checks with the quorum whether each partition is still in this leader epoch. False for all if the quorum does not respond.
    pub async fn confirm_leader_epochs(&self, partitions: &[(Arc<str>, i32, i32)]) -> Vec<bool> {
        let mut confirmed = vec![false; partitions.len()];
        let Ok(coordinator) = self.coordinator() else { return confirmed };
        if let Ok(Ok(())) = tokio::time::timeout(CONFIRMATION_TIMEOUT, coordinator.sync()).await {
            for ((topic, index, epoch), confirmed) in partitions.iter().zip(&mut confirmed) {
                let state = read_state(&*coordinator, &layout::state_path(topic, *index)).await;
                *confirmed = matches!(state, Ok(Some((state, _))) if state.leader_epoch == *epoch);
            }
        }
        confirmed
    }
}

impl Shared {
    /// Renews the lease for as long as the session lasts.
    pub(crate) async fn keep_lease(&self, coordinator: &dyn Coordinator) -> Infallible {
        let mut views = self.view.subscribe();
        loop {
            if views.borrow_and_update().has_one_broker() {
                self.lease
                    .send_if_modified(|lease| std::mem::replace(lease, Lease::Unlimited) != Lease::Unlimited);
                // The sender lives in `self`, so waiting can't fail.
                let _ = views.changed().await;
                continue;
            }
            let pause = match self.renewed_lease(coordinator).await {
                Ok(Some(lease)) => {
                    self.lease.send_replace(lease);
                    RENEWAL_INTERVAL
                }
                Ok(None) | Err(_) => {
                    self.lease.send_if_modified(|lease| std::mem::replace(lease, Lease::None) != Lease::None);
                    RETRY_INTERVAL
                }
            };
            tokio::time::sleep(pause).await;
        }
    }

    /// The session has ended, and the registration with it.
    pub(crate) fn end_lease(&self) {
        if *self.lease.borrow() != Lease::Unlimited {
            self.lease.send_replace(Lease::None);
        }
    }

    async fn renewed_lease(&self, coordinator: &dyn Coordinator) -> Result<Option<Lease>, CoordinatorError> {
        let (now_ms, until_ms) = (self.options.world.clock.monotonic_ms(), coordinator.valid_until_ms());
        if until_ms <= now_ms {
            return Ok(None);
        }
        let has_run_out = self.lease.borrow().until_ms() <= now_ms;
        if has_run_out {
            // The session may have expired in a transaction that this node has not applied yet.
            coordinator.sync().await?;
        }
        let registration = coordinator.get(&layout::broker_path(self.options.config.node_id)).await?;
        let own = registration.filter(|(_, stat)| stat.ephemeral_owner == coordinator.session().0);
        Ok(own.map(|(_, stat)| Lease::Until { broker_epoch: stat.czxid.0, until_ms }))
    }
}
