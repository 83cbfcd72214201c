//! The snapshots of the znode log: adding, installing and serving them, and archiving what they replace.
//!
//! Invariant: an unusable snapshot is retained until a newer one exists, because it records the epoch at which the log starts.
//! Tested in `crates/ensemble/tests/suite/snapshots.rs`.
use super::{INSTALL_MARK, ZnodeLog};
use crate::log::abandoned;
use crate::log::archive::{self, Base, Catalog};
use crate::log::snapshot::{self, SnapshotFile, SnapshotReceiver, SnapshotWriter, Summary};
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
        snapshot.map(|it| self.checked_read(&it, || it.piece(position, bytes, now))).transpose()
    }

    /// Reads whole batches of a snapshot, starting with the one that holds the first record at or after `offset`. Returns `None` at
    /// its end.
    pub(crate) fn read_snapshot_batches(
        &self,
        snapshot: &SnapshotFile,
        offset: i64,
        max_bytes: usize,
        at_least_one: bool,
    ) -> io::Result<Option<Bytes>> {
        let now = self.world.clock.monotonic_ms();
        self.checked_read(snapshot, || snapshot.read(offset, max_bytes, at_least_one, now))
    }

    /// Runs a read of a snapshot, and requests a new snapshot if the read fails or the file is missing.
    fn checked_read<T>(
        &self,
        snapshot: &SnapshotFile,
        read: impl FnOnce() -> io::Result<T>,
    ) -> io::Result<T> {
        let result = read();
        let cause = match &result {
            Err(error) if error.kind() != io::ErrorKind::WouldBlock => error.to_string(),
            // The open file is still readable, but the next start would lack it.
            Ok(_) if !self.world.disk.exists(&snapshot.path) => "the file is missing".to_owned(),
            _ => return result,
        };
        // A reader can outlast the retention of its snapshot.
        let is_retained = self.snapshots.read().iter().any(|it| std::ptr::eq(Arc::as_ptr(it), snapshot));
        if is_retained && snapshot.mark_unusable() {
            base::mark!("ensemble.served_snapshot_is_unusable");
            let file = snapshot.path.display();
            tracing::error!(%file, %cause, "a snapshot of __znodes cannot be used; writing a new one. Check the disk");
            self.found_unusable.notify_one();
        }
        result
    }

    /// Whether a retained snapshot is corrupt, unreadable or missing.
    pub(crate) fn has_unusable_snapshot(&self) -> bool {
        self.snapshots.read().iter().any(|file| file.is_unusable())
    }

    /// Waits until [`ZnodeLog::has_unusable_snapshot`] may have become true. Only one task may wait.
    pub(crate) async fn unusable_snapshot_found(&self) {
        self.found_unusable.notified().await;
    }

    /// Whether the newest snapshot ends at this offset and is not known to be unusable.
    pub(crate) fn has_snapshot_at(&self, end: i64) -> bool {
        self.snapshots.read().last().is_some_and(|newest| newest.end.offset == end && !newest.is_unusable())
    }

    /// Stops retaining the unusable snapshots that precede the newest one, and renames their files as a start would.
    pub(crate) fn set_aside_unusable_snapshots(&self) {
        let unusable: Vec<_> = {
            let mut snapshots = self.snapshots.write();
            let older = snapshots.len().saturating_sub(1);
            snapshots.extract_if(..older, |file| file.is_unusable()).collect()
        };
        let disk = &*self.world.disk;
        for file in unusable.iter().filter(|file| disk.exists(&file.path)) {
            if let Err(error) = snapshot::set_aside(disk, &file.path) {
                tracing::warn!(file = %file.path.display(), %error, "cannot rename an unusable snapshot");
            }
        }
    }

    /// Gives a verified snapshot from another node its final name. Until [`ZnodeLog::start_over`] has replaced the log, a marker
    /// tells the next start to complete the installation.
    pub(crate) fn keep_received(
        &self,
        receiver: &SnapshotReceiver,
        verified: SnapshotFile,
    ) -> io::Result<SnapshotFile> {
        // A leader sends a snapshot only if this log lacks its last entry, so any later entries diverge. After a crash, they
        // would be taken for the entries that follow the snapshot.
        if self.end() > verified.end.offset {
            self.truncate_to(verified.end.offset)?;
        }
        let disk = &*self.world.disk;
        disk.write_file_atomic(&self.dir.join(INSTALL_MARK), verified.end.offset.to_string().as_bytes())?;
        receiver.keep(disk, verified)
    }

    /// Replaces the log with a received snapshot, leaving an empty log that starts at the snapshot's end. Returns the old
    /// snapshot files, which the caller deletes in the background because large files take long.
    pub(crate) fn start_over(&self, snapshot: SnapshotFile) -> io::Result<Vec<PathBuf>> {
        base::mark!("ensemble.snapshot_replaces_log");
        self.fetched.lock().forget();
        self.log.truncate_fully_and_start_at(snapshot.end.offset).map_err(io::Error::other)?;
        self.log.flush().map_err(io::Error::other)?;
        self.note_flushed()?;
        abandoned::remove_mark(&*self.world.disk, &self.dir.join(INSTALL_MARK))?;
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
        {
            let mut snapshots = self.snapshots.write();
            // The file has overwritten an unusable one with the same end.
            snapshots.retain(|old| old.path != file.path);
            snapshots.push(Arc::new(file));
        }
        self.set_aside_unusable_snapshots();
        let mut removed = Vec::new();
        let oldest = {
            let mut snapshots = self.snapshots.write();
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
                if self.archive(&segment, &archive::segment_path(&self.dir, &(pair[0]..pair[1]))) {
                    self.add_recent_segment(pair[0]..pair[1]);
                }
            }
            self.log.delete_records_before(start).map_err(io::Error::other)?;
        }
        // Readers of a removed snapshot continue with its open file.
        for snapshot in removed.into_iter().filter(|it| self.world.disk.exists(&it.path)) {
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
