//! Whether this node serves clients. It does from the time its tree catches up with the leader until it is disconnected or stops.
//!
//! Invariant: once the node is stopping, it never serves again.
use crate::metrics::Metrics;
use base::Clock;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use tokio::sync::watch;

/// The node's serving state.
pub(crate) struct Service {
    serving: watch::Sender<bool>,
    /// A sync with the leader is pending, after which this node can serve.
    is_requested: AtomicBool,
    is_over: AtomicBool,
    clock: Arc<dyn Clock>,
    measures: Arc<Metrics>,
}

impl Service {
    pub(crate) fn new(clock: Arc<dyn Clock>, measures: Arc<Metrics>) -> Service {
        let (is_requested, is_over) = (AtomicBool::new(false), AtomicBool::new(false));
        Service { serving: watch::Sender::new(false), is_requested, is_over, clock, measures }
    }

    /// Whether clients are served.
    pub(crate) fn is_on(&self) -> bool {
        *self.serving.borrow()
    }

    /// Subscribes to changes of [`Service::is_on`].
    pub(crate) fn subscribe(&self) -> watch::Receiver<bool> {
        self.serving.subscribe()
    }

    /// Starts serving clients, unless the node is stopping.
    pub(crate) fn begin(&self) {
        self.measures.serves(self.clock.monotonic_ms());
        // Read the flag under the channel's lock, which `end` takes after it sets the flag.
        self.serving.send_modify(|serving| *serving = !self.is_over.load(Ordering::Acquire));
    }

    /// Stops serving until the next [`Service::begin`].
    pub(crate) fn pause(&self) {
        if self.serving.send_replace(false) {
            self.measures.pauses(self.clock.monotonic_ms());
        }
    }

    /// Stops serving permanently.
    pub(crate) fn end(&self) {
        self.is_over.store(true, Ordering::Release);
        self.pause();
    }

    /// Whether the node is stopping.
    pub(crate) fn is_over(&self) -> bool {
        self.is_over.load(Ordering::Acquire)
    }

    /// Marks a sync with the leader as pending. Returns false if this node is serving or one is already pending.
    pub(crate) fn try_begin_request(&self) -> bool {
        !self.is_on() && !self.is_requested.swap(true, Ordering::AcqRel)
    }

    /// Completes the pending sync. `is_granted` means that the tree has caught up with the leader.
    pub(crate) fn finish_request(&self, is_granted: bool) {
        self.is_requested.store(false, Ordering::Release);
        if is_granted {
            self.begin();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_sync_that_completes_after_the_stop_has_begun_does_not_resume_serving() {
        let service = Service::new(base::World::system().clock, Arc::new(Metrics::new(true, 0)));
        service.begin();
        assert!(service.is_on());
        service.pause();
        assert!(service.try_begin_request());
        service.end();
        service.finish_request(true);
        assert!(!service.is_on());
    }
}
