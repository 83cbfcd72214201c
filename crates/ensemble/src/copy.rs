//! On-demand consistent copies of the tree, either streamed to the caller or written as a snapshot.
//!
//! Writes continue during a copy; the tree lock is held for a few thousand znodes at a time.
use crate::ensemble::Ensemble;
use crate::tasks;
use std::convert::Infallible;
use tree::{Snapshot, View, Zxid};

/// How many znodes are visited per acquisition of the tree lock.
const PIECES: usize = 4_096;

impl Ensemble {
    /// Passes every znode and session to `take`, and returns the zxid of the copy. Blocks, and waits for a snapshot that is in
    /// progress.
    pub fn copy_tree(&self, take: impl FnMut(View<'_>)) -> Result<Zxid, String> {
        self.core.with_snapshot_lock(|| {
            tasks::compact_patches(&self.core)?;
            let mut snapshot =
                self.core.state.begin_snapshot().ok_or("a snapshot is already in progress")?.snapshot;
            let copied = self.hand_out(&mut snapshot, take);
            self.core.state.end_snapshot(snapshot);
            copied
        })
    }

    fn hand_out(&self, snapshot: &mut Snapshot, mut take: impl FnMut(View<'_>)) -> Result<Zxid, String> {
        while !snapshot.collect(&self.core.state.read().tree, PIECES) {}
        snapshot.sort();
        while !self.core.should_abort_snapshot() {
            let mut left = 0..PIECES;
            let Ok(is_done) = snapshot.hand_out(&self.core.state.read().tree, |view| {
                Ok::<_, Infallible>(left.next().map(|_| take(view)).is_some())
            });
            if is_done {
                return Ok(snapshot.at());
            }
        }
        Err("the node is stopping or installing a snapshot".to_owned())
    }

    /// The last zxid of the newest snapshot in the data directory, and the time when that snapshot was written.
    pub fn last_snapshot(&self) -> Option<(Zxid, i64)> {
        let newest = self.core.log.newest_snapshot_file()?;
        Some((newest.last_zxid, self.core.world.disk.modified_ms(&newest.path).ok()?))
    }

    /// Writes a snapshot to the data directory unless the newest one is current, and returns its last zxid and size in bytes.
    /// Blocks.
    pub fn write_snapshot(&self) -> Result<(Zxid, u64), String> {
        let core = &self.core;
        core.with_snapshot_lock(|| core.timed(&core.measures().snapshot_ms, || tasks::write_snapshot(core)))?;
        let newest = core.log.newest_snapshot_file().ok_or("the snapshot no longer exists")?;
        Ok((newest.last_zxid, newest.size))
    }
}
