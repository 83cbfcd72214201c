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
    /// `None` if it is sure that nobody else leads now; else the moment, for [`Order::is_sure_of`].
    pub(in crate::order) fn unsure_since(&self) -> Option<u64> {
        let led_ms = self.led_ms.load(Ordering::SeqCst);
        // The only voter needn't look at the clock.
        if led_ms == u64::MAX {
            return None;
        }
        let now_ms = self.clock.monotonic_ms();
        (led_ms == 0 || now_ms >= led_ms + self.place.kept_ms).then_some(now_ms)
    }

    /// Whether it is sure by now that nobody else led at a moment.
    pub(in crate::order) fn is_sure_of(&self, moment_ms: u64) -> bool {
        self.led_ms.load(Ordering::SeqCst) > moment_ms || self.unsure_since().is_none()
    }

    /// Notes the latest moment at which this node is known to have been the only leader. Whoever waits for that is woken.
    pub(crate) fn led_at(&self, moment_ms: u64) {
        let before_ms = self.led_ms.load(Ordering::Relaxed);
        if before_ms == moment_ms {
            return;
        }
        let somebody_may_wait = self.unsure_since().is_some();
        self.led_ms.store(moment_ms, Ordering::SeqCst);
        if somebody_may_wait {
            self.wakes.decided();
            self.renewed.notify_waiters();
        }
    }

    /// Waits until it is sure that nobody else led when this was called; false if this node leads no more in that epoch.
    pub(crate) async fn until_sure(&self, epoch: i32) -> bool {
        let Some(since_ms) = self.unsure_since() else { return self.leading() == Some(epoch) };
        let mut leading = self.subscribe_leading();
        loop {
            // Made before the look, so that no renewal falls between.
            let renewed = self.renewed.notified();
            if *leading.borrow_and_update() != Some(epoch) {
                return false;
            }
            if self.is_sure_of(since_ms) {
                return true;
            }
            tokio::select! {
                () = renewed => {}
                changed = leading.changed() => if changed.is_err() { return false },
            }
        }
    }
}
