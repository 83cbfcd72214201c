//! Applies the retention limits to the znode history: after each snapshot, periodically, and when space runs low.
//!
//! Invariant: history is deleted before the disk's reserve is reached, so it is never the reason for a full disk.
//! Tested in `compat/disks/test_history.py`.
use crate::core::Core;
use crate::log::delete_previous_timelines;
use crate::retained_log::{HistoryStatus, RetainedLog};
use base::reserve::{Priority, ReserveStatus};
use std::io;
use std::sync::Arc;
use std::time::Duration;

/// How often the last measurement of free space is compared with the minimum.
const SPACE_CHECK_INTERVAL: Duration = Duration::from_millis(500);
/// How often the age of the history is checked.
const AGE_CHECK_INTERVAL_MS: u64 = 60_000;

pub(super) async fn run(core: Arc<Core>) {
    if core.state.subscribe().wait_for(|applied| *applied > 0).await.is_err() {
        return;
    }
    let (mut due_ms, mut checked_snapshot) = (0, None);
    while !core.stopped() {
        let (now_ms, snapshot) = (core.world.clock.monotonic_ms(), core.log.newest_snapshot());
        let has_archive = core.history_status.lock().is_none_or(|status| status.archived_bytes > 0);
        let is_due = now_ms >= due_ms || snapshot != checked_snapshot;
        if is_due || has_archive {
            // Even the status of the reserve may block, during a measurement.
            let checking = core.clone();
            let check = core.world.workers.blocking(move || {
                if is_due || reserve(&checking).is_some_and(|it| it.space.usable < free_bytes_min(&checking))
                {
                    enforce(&checking);
                }
            });
            if check.await.is_ok() && is_due {
                (due_ms, checked_snapshot) = (now_ms + AGE_CHECK_INTERVAL_MS, snapshot);
            }
        }
        tokio::time::sleep(SPACE_CHECK_INTERVAL).await;
    }
}

fn reserve(core: &Core) -> Option<ReserveStatus> {
    core.world.disk.reserve(core.log.dir())?.status()
}

/// What produce requests need, a margin of one more reserve, and space for the next snapshot and its log.
fn free_bytes_min(core: &Core) -> u64 {
    let reserved =
        reserve(core).map_or(0, |it| it.resumes_at(Priority::Low).saturating_add(it.reserve_bytes));
    reserved.saturating_add(2 * core.log.newest_snapshot_file().map_or(0, |snapshot| snapshot.size))
}

/// Deletes the history that exceeds a limit. It blocks.
pub(super) fn enforce(core: &Core) {
    if core.log.patches_end().is_some() {
        return;
    }
    let _exclusive = core.enforcing_retention.lock();
    let status = try_enforce(core);
    if let Err(error) = &status
        && !core.stopped()
    {
        tracing::warn!(%error, "the retention check of the znode history failed; retrying later");
    }
    *core.history_status.lock() = status.ok();
}

fn try_enforce(core: &Core) -> io::Result<HistoryStatus> {
    let (disk, now_ms) = (&*core.world.disk, core.world.clock.expiry_ms());
    let is_full = reserve(core).is_some_and(|it| it.space.usable < free_bytes_min(core));
    let until_ms = if is_full { i64::MAX } else { now_ms.saturating_sub(core.config.history.ms) };
    delete_previous_timelines(disk, core.log.dir(), until_ms)?;
    let archived_bytes = core.log.catalog()?.enforce(
        disk,
        core.log.dir(),
        core.config.history,
        free_bytes_min(core),
        now_ms,
    )?;
    core.log.expire_recent_segments(now_ms)?;
    core.log.expire_producers();
    let log = RetainedLog::open(core, &|| Ok(()))?;
    Ok(HistoryStatus {
        oldest_zxid: log.oldest_zxid(),
        oldest_time_ms: log.oldest_time_ms()?,
        archived_bytes,
    })
}
