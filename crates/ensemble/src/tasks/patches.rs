//! Compacts the patches of a prepared conversion into a snapshot, while the node serves.
//!
//! Invariant: afterwards the log and the tree's offsets are the same as after a conversion of the stopped server, so they do not depend
//! on when each node was prepared. Tested in `compat/moving`.
use crate::core::Core;
use crate::log::{AclHorizon, SnapshotFile, Summary, patches};
use crate::state::Recipients;
use quorum::LogOffset;
use std::io;
use tree::TreeBuilder;

/// Does nothing if the log has no patches. The caller holds the snapshot lock.
pub(crate) fn compact_patches(core: &Core) -> Result<(), String> {
    let Some(end) = core.log.patches_end() else { return Ok(()) };
    // Only a committed entry of a leader makes the last patch final.
    let applied_end = core.state.read().applied_end;
    if applied_end <= end || core.log.patches_end() != Some(end) {
        return Err(patches::NOT_COMPACTED.to_owned());
    }
    let base = core.log.newest_snapshot_file().filter(|base| base.end.offset < end);
    let compacted = base.map(|base| write_snapshot(core, &base, end)).transpose();
    compacted.and_then(|file| core.log.delete_patches(end, file)).map_err(|error| error.to_string())?;
    tracing::info!(end, "compacted the prepared conversion into a snapshot");
    core.world.workers.trim_memory();
    super::retention::enforce(core);
    Ok(())
}

fn write_snapshot(core: &Core, base: &SnapshotFile, end: i64) -> io::Result<SnapshotFile> {
    let mut builder = TreeBuilder::new();
    SnapshotFile::load(&core.world, &base.path, Some(&mut builder))?;
    let mut tree = builder.finish(base.last_zxid).map_err(io::Error::other)?;
    crate::offline::replay(&core.log, &mut tree, base.end.offset..end).map_err(io::Error::other)?;
    let time_ms = tree.assign_converted_offsets();
    let mut records = tree.begin_snapshot().expect("no other snapshot of this tree is in progress");
    records.collect(&tree, usize::MAX);
    records.sort();
    let summary = Summary {
        records: records.len() as u64,
        last_zxid: records.at(),
        time_ms,
        voters: None,
        secrecy: AclHorizon::unknown(LogOffset::new(end, base.end.epoch)),
        epochs: base.epochs.clone(),
    };
    let (mut writer, recipients) = (core.log.begin_snapshot(end, &summary)?, Recipients::default());
    while !core.should_abort_snapshot() {
        // The node's tree is locked for one batch at a time.
        let mut live = core.state.write(&recipients);
        let is_complete = records.hand_out(&tree, |record| {
            live.adopt_offset(record, end);
            writer.add(record)
        });
        drop(live);
        if is_complete.map_err(io::Error::other)? {
            // A log that ends below a complete snapshot is treated as corrupt at the next start.
            core.log.flush().map_err(io::Error::other)?;
            return writer.finish();
        }
        writer.write_batch()?;
    }
    Err(io::Error::other("the node is stopping or installing a snapshot"))
}
