//! The wake-ups that a quorum step causes. They wait until the quorum lock is released, because the writer and the task that
//! sends a response both take that lock first, and would have to be woken a second time.
use quorum::message::Response;
use std::sync::Arc;
use tokio::sync::{Notify, oneshot};

/// Performs its wake-ups when it is dropped.
#[derive(Default)]
pub(super) struct DeferredWakeups {
    pub(super) responses: Vec<(oneshot::Sender<Response>, Response)>,
    pub(super) writer: Option<Arc<Notify>>,
}

impl Drop for DeferredWakeups {
    fn drop(&mut self) {
        for (sender, response) in self.responses.drain(..) {
            // The peer's connection may have ended.
            let _gone = sender.send(response);
        }
        if let Some(writer) = &self.writer {
            writer.notify_one();
        }
    }
}
