//! Confirms that this node is still the leader before it responds from its own state.
//!
//! A write needs no confirmation, because a majority acknowledges it. A rejection, a check or a sync depends
//! only on the local tree, and a partitioned leader may have been replaced. Such a response waits until no
//! other node can have been leader when the request arrived:
//!
//! - at once during a lease, which lasts half a fetch timeout from the last contact with a majority. A
//!   follower keeps its leader for a whole timeout; the margin covers a lost response and clock drift. A
//!   process whose host refuses connections counts as dead.
//! - otherwise when a majority has been in contact after the request.
//!
//! The response is never sent if leadership is lost.
use crate::order::Order;
use std::sync::atomic::Ordering;

impl Order {
    /// Returns `None` if this node is certainly the only leader now; otherwise the current time, to pass to
    /// [`Order::is_leadership_confirmed_at`].
    pub(in crate::order) fn leadership_unconfirmed_since(&self) -> Option<u64> {
        let led_ms = self.led_ms.load(Ordering::SeqCst);
        // A sole voter does not need to read the clock.
        if led_ms == u64::MAX {
            return None;
        }
        let now_ms = self.clock.monotonic_ms();
        (led_ms == 0 || now_ms >= led_ms + self.context.kept_ms).then_some(now_ms)
    }

    /// Whether it has been confirmed that no other node was the leader at `moment_ms`.
    pub(in crate::order) fn is_leadership_confirmed_at(&self, moment_ms: u64) -> bool {
        self.led_ms.load(Ordering::SeqCst) > moment_ms || self.leadership_unconfirmed_since().is_none()
    }

    /// Records the latest time at which this node is known to have been the only leader, and wakes the waiters.
    pub(crate) fn led_at(&self, moment_ms: u64) {
        let before_ms = self.led_ms.load(Ordering::Relaxed);
        if before_ms == moment_ms {
            return;
        }
        let may_have_waiters = self.leadership_unconfirmed_since().is_some();
        self.led_ms.store(moment_ms, Ordering::SeqCst);
        if may_have_waiters {
            self.wakes.decided();
            self.renewed.notify_waiters();
        }
    }

    /// Waits for confirmation that no other node was the leader when this was called. Returns false if this node is no longer the
    /// leader of `epoch`.
    pub(crate) async fn wait_for_leadership_confirmation(&self, epoch: i32) -> bool {
        let Some(since_ms) = self.leadership_unconfirmed_since() else {
            return self.leading() == Some(epoch);
        };
        let mut leading = self.subscribe_leading();
        loop {
            // Register before checking, so that no renewal is missed.
            let renewed = self.renewed.notified();
            if *leading.borrow_and_update() != Some(epoch) {
                return false;
            }
            if self.is_leadership_confirmed_at(since_ms) {
                return true;
            }
            tokio::select! {
                () = renewed => {}
                changed = leading.changed() => if changed.is_err() { return false },
            }
        }
    }
}
