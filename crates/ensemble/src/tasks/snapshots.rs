//! Writes snapshots in the background. Invariant: a snapshot is a point-in-time image, although the tree changes while it is
//! written. Tested in `crates/ensemble/tests/suite/node.rs`.
use crate::core::Core;
use crate::log::Summary;
use crate::state::Begun;
use std::sync::Arc;
use std::time::Duration;

/// The number of tree slots scanned at a time while a snapshot is collected.
const SNAPSHOT_SLOTS: usize = 16_384;
/// While the next snapshot is at least this many transactions and bytes away, the thread polls instead of waking on every change.
const SNAPSHOT_FAR: (u64, u64) = (1_000, 1 << 20);
/// The polling interval.
const SNAPSHOT_PAUSE_MS: u64 = 50;
/// The backoff after a failed snapshot.
const RETRY_MS: u64 = 60_000;
/// The pause after an unusable snapshot was replaced, so that a failing disk is not filled with them.
const REPLACEMENT_PAUSE_MS: u64 = 10_000;
/// A snapshot is also due when the log has grown by this fraction of the space that is left, but by at least so many bytes.
const FREE_SPACE_SHARE: (u64, u64) = (16, 64 << 10);

/// Writes a snapshot after `snapCount` transactions or `snapSizeLimitInKb` of log, and sooner on a nearly full disk; then removes what it
/// makes obsolete. The log must also have grown by the size of the last snapshot, so that a large tree costs no more to write than
/// its log does. Nodes that don't serve, or are far behind, write one only to replace an unusable snapshot.
pub(super) async fn run(core: Arc<Core>) {
    let (mut applied, mut serving) = (core.state.subscribe(), core.order.service().subscribe());
    let mut last = (0, 0);
    let reserve = core.world.disk.reserve(core.log.dir());
    loop {
        // Read the applied offset first: shutdown is signalled through it, and a signal between the two reads would be missed.
        applied.borrow_and_update();
        if core.stopped() {
            return;
        }
        let now = (core.state.applied_count(), core.log.appended_bytes());
        let size = core.log.newest_snapshot_file().map_or(0, |snapshot| snapshot.size);
        reserve.iter().for_each(|reserve| reserve.set_snapshot_bytes(size));
        let status = reserve.as_ref().and_then(|reserve| reserve.status());
        let free =
            status.map_or(u64::MAX, |status| status.space.usable.saturating_add(status.ballast_bytes / 2));
        let bytes_max =
            core.config.snapshot_every_bytes.min((free / FREE_SPACE_SHARE.0).max(FREE_SPACE_SHARE.1));
        let grown = now.1.saturating_sub(last.1);
        let is_large = grown >= bytes_max;
        let missing_txns =
            if is_large { 0 } else { core.config.snapshot_every.saturating_sub(now.0 - last.0) };
        let missing_bytes = size.saturating_sub(grown);
        // A node that is catching up would write one snapshot after another, which would slow it down.
        let is_due = *serving.borrow_and_update()
            && !core.replica.is_far_behind()
            && (missing_txns, missing_bytes) == (0, 0);
        // A new leader may be unable to serve until a follower has its snapshot.
        let is_replacement = core.log.has_unusable_snapshot();
        let written = if is_due || is_replacement {
            core.with_snapshot_lock(|| {
                if is_due && is_large {
                    core.log.roll().map_err(|error| error.to_string())?;
                }
                core.timed(&core.measures().snapshot_ms, || write_snapshot(&core))
            })
        } else if core.log.patches_end().is_some() && *serving.borrow() {
            core.with_snapshot_lock(|| super::compact_patches(&core))
        } else {
            Ok(())
        };
        if is_due && written.is_ok() {
            last = now;
        }
        // Shutdown aborts an unfinished snapshot, which is not an error.
        if let Err(error) = written
            && !core.stopped()
        {
            // The log still has everything, and a later attempt may find free space.
            tracing::error!(%error, "writing a snapshot failed; the log keeps growing until one succeeds");
            pause(&core, RETRY_MS).await;
        } else if is_replacement {
            pause(&core, REPLACEMENT_PAUSE_MS).await;
        }
        if core.log.has_unusable_snapshot() {
            continue;
        }
        // A node that has caught up may have nothing to apply for a long time.
        let changed = tokio::select! {
            changed = applied.changed() => changed,
            changed = serving.changed() => changed,
            () = core.log.unusable_snapshot_found() => Ok(()),
        };
        if changed.is_err() {
            return;
        }
        // Waking for every applied group would cost two context switches each.
        let is_far = missing_txns >= SNAPSHOT_FAR.0 && bytes_max.saturating_sub(grown) >= SNAPSHOT_FAR.1;
        if is_far || missing_bytes >= SNAPSHOT_FAR.1 {
            tokio::time::sleep(Duration::from_millis(SNAPSHOT_PAUSE_MS)).await;
        }
    }
}

/// Waits for a time, or until the node stops.
async fn pause(core: &Core, ms: u64) {
    let mut stopping = core.stopping();
    let _ = tokio::time::timeout(Duration::from_millis(ms), stopping.wait_for(|stop| *stop)).await;
}

/// Writes a snapshot of the current state, unless the newest snapshot is up to date. Sets unusable snapshots aside.
pub(crate) fn write_snapshot(core: &Core) -> Result<(), String> {
    super::compact_patches(core)?;
    let Some(mut begun) = core.state.begin_snapshot() else {
        return Err("a snapshot is already in progress".to_owned());
    };
    let written =
        if core.log.has_snapshot_at(begun.end) { Ok(()) } else { stream_snapshot(core, &mut begun) };
    core.state.end_snapshot(begun.snapshot);
    core.log.set_aside_unusable_snapshots();
    written.map_err(|error| error.to_string())
}

fn stream_snapshot(core: &Core, begun: &mut Begun) -> std::io::Result<()> {
    let Begun { end, voters, secrecy, snapshot } = begun;
    let (end, voters, secrecy) = (*end, voters.take(), *secrecy);
    while !snapshot.collect(&core.state.read().tree, SNAPSHOT_SLOTS) {}
    snapshot.sort();
    let records = snapshot.len() as u64;
    let time_ms = core.world.clock.wall_ms();
    let epochs = core.log.epoch_history().before(end);
    let summary = Summary { records, last_zxid: snapshot.at(), time_ms, voters, secrecy, epochs };
    let mut writer = core.log.begin_snapshot(end, &summary)?;
    // The tree is locked for one batch at a time, and not while the batch is written.
    while !snapshot
        .hand_out(&core.state.read().tree, |view| writer.add(view))
        .map_err(std::io::Error::other)?
    {
        writer.write_batch()?;
        if core.should_abort_snapshot() {
            return Err(std::io::Error::other("the node is stopping or installing a snapshot"));
        }
    }
    // A log that ends below a complete snapshot is treated as corrupt at the next start.
    if core.log.flushed() < end {
        core.log.flush().map_err(std::io::Error::other)?;
    }
    let file = writer.finish()?;
    tracing::info!(end, records, bytes = file.size, "wrote a snapshot of __znodes");
    core.log.add_snapshot(file, core.config.snapshots_kept)?;
    super::retention::enforce(core);
    core.log.remove_deleted_files().map_err(std::io::Error::other)
}
