//! Installs another node's snapshot in place of this node's log and tree, when this node is new or has fallen behind the leader's
//! log.
//!
//! Invariant: the whole snapshot is verified, and compared with the log, before any of the old state is removed.
//! Tested in `crates/ensemble/tests/suite/cluster.rs` and `crates/ensemble/tests/suite/timelines.rs`.
use crate::log::{SnapshotComparison, SnapshotFile, SnapshotReceiver, ZnodeLog};
use crate::replica::Consensus;
use crate::state::Restored;
use base::{Disk, World};
use kafka_wire::Records;
use quorum::SnapshotPiece;
use std::io;
use std::path::Path;
use tree::{Tree, TreeBuilder};

impl Consensus {
    /// Writes a chunk of the snapshot that is being fetched.
    pub(super) fn receive_snapshot(
        &mut self,
        disk: &dyn Disk,
        dir: &Path,
        piece: SnapshotPiece,
        bytes: &Records,
    ) -> Result<(), String> {
        let failed = |error: io::Error| format!("writing a received snapshot of __znodes: {error}");
        if piece.position == 0 || self.receiver.as_ref().is_none_or(|it| it.id != piece.snapshot_id) {
            // Another leader may have a newer one.
            if let Some(old) = self.receiver.take() {
                old.discard(disk).map_err(failed)?;
            }
            self.receiver = Some(SnapshotReceiver::begin(disk, dir, piece.snapshot_id).map_err(failed)?);
        }
        match &self.receiver {
            Some(receiver) => receiver.write(&bytes.to_bytes(), piece.position).map_err(failed),
            None => Ok(()),
        }
    }
}

/// Verifies a received snapshot and renames it to its final name. Returns `None` if it is unusable and must be fetched again.
/// If it shows that the log has another history, `abandon_log` gets the offset of the divergence and returns the error.
pub(crate) fn verify_snapshot(
    world: &World,
    log: &ZnodeLog,
    receiver: &SnapshotReceiver,
    abandon_log: impl FnOnce(i64) -> String,
) -> Result<Option<(SnapshotFile, Restored)>, String> {
    let disk = &*world.disk;
    let kept = |error: io::Error| format!("storing a received snapshot: {error}");
    receiver.sync().map_err(kept)?;
    let (snapshot, tree) = match load(world, receiver) {
        Ok(loaded) => loaded,
        Err(error) => {
            base::mark!("ensemble.received_snapshot_is_unusable");
            tracing::warn!(%error, "a received snapshot is unusable; fetching it again");
            receiver.discard(disk).map_err(|error| format!("removing a bad snapshot: {error}"))?;
            return Ok(None);
        }
    };
    match log.compare_with_snapshot(&snapshot.epochs) {
        SnapshotComparison::Replaceable => {}
        SnapshotComparison::Unknown => log.keep_replaced(),
        SnapshotComparison::Diverges(offset) => {
            receiver.discard(disk).map_err(|error| format!("removing a received snapshot: {error}"))?;
            return Err(abandon_log(offset));
        }
    }
    let snapshot = log.keep_received(receiver, snapshot).map_err(kept)?;
    let (end, voters, secrecy) = (snapshot.end, snapshot.voters.clone(), snapshot.secrecy);
    let restored = Restored { tree, end, voters, secrecy };
    Ok(Some((snapshot, restored)))
}

fn load(world: &World, receiver: &SnapshotReceiver) -> io::Result<(SnapshotFile, Tree)> {
    let mut builder = TreeBuilder::new();
    let snapshot = receiver.load(world, &mut builder)?;
    let tree = builder
        .finish(snapshot.last_zxid)
        .map_err(|error| io::Error::new(io::ErrorKind::InvalidData, error))?;
    Ok((snapshot, tree))
}
