//! The snapshots of the znode log: adding, installing and serving them, and archiving what they replace.
use super::ZnodeLog;
use crate::log::archive::{self, Base, Catalog};
use crate::log::snapshot::{SnapshotFile, SnapshotWriter, Summary};
use bytes::Bytes;
use quorum::LogOffset;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::Ordering;

/// A snapshot that was read within this time counts as in use, by a joining node or by a consumer of the head.
const SNAPSHOT_READ_MS: u64 = 10_000;
/// How many snapshots are kept beyond the configured number because they are being read.
const SNAPSHOTS_SPARED_MAX: usize = 3;

impl ZnodeLog {
    /// Reads a chunk of a snapshot. Returns `None` if the snapshot is no longer retained.
    pub(crate) fn read_snapshot(
        &self,
        id: LogOffset,
        position: u64,
        bytes: u32,
    ) -> io::Result<Option<Bytes>> {
        let snapshot = self.snapshots.read().iter().find(|file| file.end == id).cloned();
        let now = self.world.clock.monotonic_ms();
        snapshot.map(|snapshot| snapshot.piece(position, bytes, now)).transpose()
    }

    /// Replaces the log with a received snapshot, leaving an empty log that starts at the snapshot's end. Returns the old
    /// snapshot files, which the caller deletes in the background because large files take long.
    pub(crate) fn start_over(&self, snapshot: SnapshotFile) -> io::Result<Vec<PathBuf>> {
        base::mark!("ensemble.snapshot_replaces_log");
        self.fetched.lock().forget();
        self.log.truncate_fully_and_start_at(snapshot.end.offset).map_err(io::Error::other)?;
        self.log.flush().map_err(io::Error::other)?;
        self.note_flushed()?;
        *self.epochs.lock() = snapshot.epochs.clone();
        let path = snapshot.path.clone();
        let replaced = std::mem::replace(&mut *self.snapshots.write(), vec![Arc::new(snapshot)]);
        self.patches_end.store(0, Ordering::Release);
        // A snapshot that was received again has overwritten the old file of the same name.
        Ok(replaced.iter().map(|old| old.path.clone()).filter(|old| *old != path).collect())
    }

    pub(crate) fn newest_snapshot_file(&self) -> Option<Arc<SnapshotFile>> {
        self.snapshots.read().last().cloned()
    }

    /// The retained snapshot that ends at an offset.
    pub(crate) fn snapshot_file(&self, end: i64) -> Option<Arc<SnapshotFile>> {
        self.snapshots.read().iter().find(|file| file.end.offset == end).cloned()
    }

    /// The newest snapshot's end.
    pub(crate) fn newest_snapshot(&self) -> Option<LogOffset> {
        self.snapshots.read().last().map(|snapshot| snapshot.end)
    }

    /// Begins to write a snapshot as of `end`.
    pub(crate) fn begin_snapshot(&self, end: i64, summary: &Summary) -> io::Result<SnapshotWriter<'_>> {
        let epoch = self.log.epoch_at(end - 1).or(self.newest_snapshot().map(|snapshot| snapshot.epoch));
        let end = LogOffset::new(end, epoch.unwrap_or_default());
        SnapshotWriter::create(&*self.world.disk, &self.dir, end, summary)
    }

    /// Adds a finished snapshot. Retains the newest `kept` snapshots and those in use, and archives the others and the segments
    /// that the oldest retained snapshot covers.
    pub(crate) fn add_snapshot(&self, file: SnapshotFile, kept: usize) -> io::Result<()> {
        let _archiving = self.archiving.lock();
        let mut removed = Vec::new();
        let oldest = {
            let mut snapshots = self.snapshots.write();
            snapshots.push(Arc::new(file));
            let surplus = snapshots.len().saturating_sub(kept.max(1));
            let removable = surplus.saturating_sub(SNAPSHOTS_SPARED_MAX);
            let now = self.world.clock.monotonic_ms();
            let read = snapshots[removable..surplus]
                .iter()
                .position(|file| file.was_read_within(SNAPSHOT_READ_MS, now));
            removed.extend(snapshots.drain(..read.map_or(surplus, |spared| removable + spared)));
            snapshots.first().map_or(0, |snapshot| snapshot.end.offset)
        };
        let bases = self.log.segment_offsets();
        // The active segment stays. Any other segment can be removed if the next one starts at or below the oldest snapshot's
        // end.
        let start = bases.iter().copied().rev().find(|base| *base <= oldest).unwrap_or(0);
        if start > self.log.log_start_offset() {
            // The log reads a renamed segment through its open file, and then deletes only the indexes.
            for pair in
                bases.windows(2).filter(|pair| pair[0] >= self.log.log_start_offset() && pair[1] <= start)
            {
                let segment = self.dir.join(format!("{:020}.log", pair[0]));
                self.archive(&segment, &archive::segment_path(&self.dir, &(pair[0]..pair[1])));
            }
            self.log.delete_records_before(start).map_err(io::Error::other)?;
        }
        // Readers of a removed snapshot continue with its open file.
        for snapshot in removed {
            if !self.archive(&snapshot.path, &Base::of(&snapshot).archived_path(&self.dir)) {
                self.world.disk.remove_file(&snapshot.path)?;
            }
        }
        Ok(())
    }

    /// Returns whether it succeeded. A failure must not keep the file from being deleted.
    fn archive(&self, file: &Path, archived: &Path) -> bool {
        let renamed = self.world.disk.rename(file, archived);
        renamed
            .inspect_err(
                |error| tracing::warn!(file = %file.display(), %error, "cannot keep a file as znode history"),
            )
            .is_ok()
    }

    /// Lists the files of the history.
    pub(crate) fn catalog(&self) -> io::Result<Catalog> {
        let _archiving = self.archiving.lock();
        let start = self.log.log_start_offset();
        let later = self.log.segment_offsets().into_iter().filter(|base| *base > start);
        let bases = self.snapshots.read().iter().map(|snapshot| Base::of(snapshot)).collect();
        Catalog::list(&*self.world.disk, &self.dir, std::iter::once(start).chain(later).collect(), bases)
    }
}
