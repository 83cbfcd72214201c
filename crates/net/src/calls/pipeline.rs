//! A sequence of calls in one lane, each of which may be executed only after those before it.
//!
//! A lane reconnects after a failure. A call that was queued at that moment would reach the peer although earlier ones were lost.
//! Invariant: after a call of a pipeline has failed, no further call of it is sent.
use super::{CallError, Lane};
use crate::Address;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::SeqCst};

/// The calls of [`super::Transport::call_in`] that depend on each other. Clones refer to the same pipeline.
#[derive(Clone, Debug)]
pub struct Pipeline(Arc<Shared>);

#[derive(Debug)]
struct Shared {
    to: Address,
    lane: Lane,
    has_failed: AtomicBool,
}

impl Pipeline {
    /// A pipeline without calls.
    pub fn new(to: Address, lane: Lane) -> Pipeline {
        Pipeline(Arc::new(Shared { to, lane, has_failed: AtomicBool::new(false) }))
    }

    /// The peer's address.
    pub fn address(&self) -> &Address {
        &self.0.to
    }

    /// The lane of its calls.
    pub fn lane(&self) -> Lane {
        self.0.lane
    }

    /// Records that a call has failed. The transport must do this before it sends another request in the lane.
    pub fn fail(&self) {
        self.0.has_failed.store(true, SeqCst);
    }

    /// The error for the remaining calls, if one has failed.
    pub fn error(&self) -> Option<CallError> {
        self.0.has_failed.load(SeqCst).then(|| CallError::Lost {
            to: self.0.to.clone(),
            reason: "an earlier request on the connection failed".to_owned(),
        })
    }
}
