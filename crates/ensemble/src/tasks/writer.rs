//! Writes queued transactions to disk, with one vectored write and one flush for everything that arrived during the previous
//! flush.
//!
//! Invariants: batches are appended only under the quorum lock, and in the epoch in which they were queued. Everything reported
//! as flushed is durable. After a failed write or flush, nothing more is written and the node stops, because the kernel may have
//! marked the pages clean. Tested in `crates/ensemble/tests/suite/faults.rs`.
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

/// Writes and flushes groups for as long as that can advance replication or a commit.
fn write_all(core: &Arc<Core>) -> Result<(), String> {
    while append_awaited(core)? {
        core.timed_fsync(|| core.log.flush()).map_err(|error| error.to_string())?;
        core.wakes.with_inline_apply(|| core.step(Event::Flushed))?;
        core.apply_if_lightly_loaded()?;
    }
    Ok(())
}

/// Appends the newly sequenced batches if a fetch or a flush can use them now. Returns whether there is unflushed data and a
/// flush is useful now.
fn append_awaited(core: &Arc<Core>) -> Result<bool, String> {
    let mut turn = core.replica.turn(&core.log);
    if core.wakes.is_awaited() {
        core.append_queued(&mut turn)?;
    }
    let is_flushed = core.log.flushed() == core.log.end();
    Ok(!is_flushed && core.wakes.is_flush_due(turn.quorum().awaits_flush(&core.log)))
}
