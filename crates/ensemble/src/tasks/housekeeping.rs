//! Periodic housekeeping: records the flushed and committed offsets, and releases memory after a load peak.
use crate::core::Core;
use log::Notice;
use std::sync::Arc;
use std::time::Duration;

/// How often the flushed and committed offsets are recorded.
const NOTE_FLUSHED_MS: u64 = 5_000;
/// How soon a new committed offset is recorded. After a crash, the loss of later entries is indistinguishable from an ordinary
/// truncation.
const NOTE_COMMITTED_MS: u64 = 200;
/// How long the tree must be idle before the memory from a busy period is released.
const SETTLED_MS: u64 = 1_000;
/// The number of transactions that make a period busy. Fewer leave little to release, and releasing it blocks allocations
/// meanwhile.
const BUSY_TXNS: u64 = 1_000;

/// Periodically records the flushed and committed offsets, clears the problems that have ended or were acknowledged, and frees
/// idle read buffers.
pub(crate) async fn note_flushed(core: Arc<Core>) {
    let mut interval = tokio::time::interval(Duration::from_millis(NOTE_FLUSHED_MS));
    let mut noted = (0, 0);
    while !core.stopped() {
        interval.tick().await;
        core.replica.expire_problems();
        base::read_buffers::free_idle(core.world.workers).await;
        if !core.world.problems.list().is_empty() {
            let world = core.world.clone();
            // The next round tries again.
            let _checked = core.world.workers.blocking(move || Notice::clear_acknowledged(&world)).await;
        }
        let known = (core.log.flushed(), core.log.committed());
        if known == noted {
            continue;
        }
        let noting = core.clone();
        match core.world.workers.blocking(move || noting.log.note_flushed()).await {
            Ok(Ok(())) => noted = known,
            Ok(Err(error)) | Err(error) => {
                // Without this record, corruption of data flushed since then looks like a torn write. A failing disk is detected
                // by the log's own flush.
                tracing::warn!(%error, "cannot record the flushed offset of __znodes; retrying");
            }
        }
    }
}

/// Records the committed offset shortly after it moves.
pub(crate) async fn note_committed(core: Arc<Core>) {
    let mut applied = core.state.subscribe();
    while applied.changed().await.is_ok() && !core.stopped() {
        tokio::time::sleep(Duration::from_millis(NOTE_COMMITTED_MS)).await;
        // The committed entries are recorded only as far as they are fsynced, which a leader may do later.
        if core.log.flushed() >= core.log.committed() {
            applied.borrow_and_update();
        } else {
            applied.mark_changed();
        }
        let noting = core.clone();
        if let Ok(Err(error)) | Err(error) =
            core.world.workers.blocking(move || noting.log.note_committed()).await
        {
            // `note_flushed` writes the same file, and warns.
            tracing::debug!(%error, "cannot record the committed offset of __znodes");
        }
    }
}

/// Limits the log's use of the page cache once the entries that existed at startup are applied.
pub(crate) async fn limit_page_cache(core: Arc<Core>) {
    let end = core.log.end();
    if core.state.subscribe().wait_for(|applied| *applied >= end).await.is_err() {
        return;
    }
    if let Err(error) = core.world.workers.blocking(move || core.log.limit_page_cache()).await {
        tracing::warn!(%error, "cannot limit the page cache of __znodes");
    }
}

/// Releases memory after a busy period: tailing readers have long since read the newest batches, and the allocator holds unused
/// memory. Does no work on a node that stays idle.
pub(crate) async fn settle(core: Arc<Core>) {
    let mut applied = core.state.subscribe();
    let mut cleared_at = 0;
    while applied.changed().await.is_ok() && !core.stopped() {
        // While writes continue, check periodically instead of on each write.
        loop {
            applied.borrow_and_update();
            tokio::time::sleep(Duration::from_millis(SETTLED_MS)).await;
            if !applied.has_changed().unwrap_or(false) {
                break;
            }
        }
        let count = core.state.applied_count();
        if count - cleared_at < BUSY_TXNS {
            continue;
        }
        cleared_at = count;
        let clearing = core.clone();
        let cleared = core.world.workers.blocking(move || {
            clearing.log.forget_tail(SETTLED_MS);
            clearing.world.workers.trim_memory();
        });
        if let Err(error) = cleared.await {
            tracing::warn!(%error, "cannot release unused memory");
        }
    }
}
