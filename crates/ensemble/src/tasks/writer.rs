//! Brings queued transactions to the disk: one vectored write and one flush for everything that arrived during the last flush.
//!
//! Invariants: the log is appended to only under the quorum's lock and in the epoch in which the batches were queued; what is
//! reported as flushed is on the medium; after a failed write or flush nothing is written any more and the node stops,
//! because the pages may have been marked clean.
use crate::core::Core;
use quorum::Event;
use std::sync::Arc;

/// Writes until stopped.
pub(crate) async fn run(core: Arc<Core>) {
    loop {
        core.wakes.until_write().await;
        if let Err(error) = write_all(&core) {
            core.fail(error);
            return;
        }
        if core.stopped() {
            return;
        }
    }
}

/// Writes and flushes groups until nobody can do anything with what is left.
fn write_all(core: &Arc<Core>) -> Result<(), String> {
    while append_awaited(core)? {
        core.timed_fsync(|| core.log.flush()).map_err(|error| error.to_string())?;
        core.wakes.seeing_to(|| core.step(Event::Flushed))?;
        core.apply_if_calm()?;
    }
    Ok(())
}

/// Appends what was sequenced since the last time if anybody can do something with it now. Whether there is something to flush,
/// and that is of use now.
fn append_awaited(core: &Arc<Core>) -> Result<bool, String> {
    let mut turn = core.replica.turn(&core.log);
    if core.wakes.is_awaited() {
        core.append_queued(&mut turn)?;
    }
    let is_flushed = core.log.flushed() == core.log.end();
    Ok(!is_flushed && core.wakes.is_flush_due(turn.quorum().awaits_flush(&core.log)))
}
