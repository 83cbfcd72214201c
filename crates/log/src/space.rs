//! A log on a disk that runs out of space: admission against the reserve, and which failed writes the log survives.
//!
//! Invariant: a log stays online after ENOSPC only if its files and its state are as before the write. A failed fsync always takes it
//! offline, whatever the error, because the kernel may have dropped the dirty pages.
//! Tested in `crates/log/tests/suite/full_disk.rs`.
use crate::config::LogConfig;
use crate::error::LogError;
use crate::partition_log::{Log, Writer};
use crate::segment::{FileKind, Segment};
use base::reserve::{Admission, Priority};
use std::io;

impl Log {
    /// Whether the disk is so full that producers are rejected.
    pub fn is_disk_full(&self) -> bool {
        self.is_out_of_space_for(Priority::Low)
    }

    /// Whether writes of this priority are stopped until space is freed.
    pub fn is_out_of_space_for(&self, priority: Priority) -> bool {
        self.reserve.as_ref().is_some_and(|reserve| reserve.is_stopped(priority))
    }

    /// Requests permission to write `bytes` from the disk's reserve, if it has one. Hold the result during the write. A leader's appends
    /// do this themselves; callers of [`Log::append_with_offsets`] know the priority of their batches.
    ///
    /// # Errors
    /// Too little space is free. The log stays online.
    #[inline]
    pub fn admit(&self, priority: Priority, bytes: u64) -> Result<Option<Admission<'_>>, LogError> {
        let Some(reserve) = &self.reserve else { return Ok(None) };
        reserve.admit(priority, bytes).map(Some).ok_or_else(|| self.below_reserve())
    }

    #[cold]
    fn below_reserve(&self) -> LogError {
        let reason = "the disk is full: its free space has reached log.dir.reserved.bytes";
        LogError::io("appending to", &self.dir, io::Error::new(io::ErrorKind::StorageFull, reason))
    }

    /// As [`Log::fail`], for a step that changes nothing if it finds no space, and can be repeated.
    pub(crate) fn fail_unless_out_of_space(&self, error: LogError) -> LogError {
        if error.is_out_of_space() { error } else { self.fail(error) }
    }

    /// Handles a failed write of batches. If it found no space, whatever part of it was written is removed.
    #[cold]
    pub(crate) fn undo_write(&self, active: &Segment, error: LogError) -> LogError {
        if !error.is_out_of_space() {
            return self.fail(error);
        }
        base::mark!("log.append_is_undone");
        active.discard_partial_write().map_or_else(|failure| self.fail(failure), |()| error)
    }

    /// Handles a failure to prepare the segment at `base_offset`. If there was no space its files are removed: the active segment may
    /// yet grow past that offset, and the next start would find two segments that overlap.
    pub(crate) fn undo_roll(&self, writer: &mut Writer, base_offset: i64, error: LogError) -> LogError {
        if !error.is_out_of_space() || self.active().base_offset == base_offset {
            return self.fail(error);
        }
        base::mark!("log.roll_is_undone");
        // An empty active segment keeps the producer snapshot that it has.
        let snapshot = (self.active().size() > 0).then(|| self.log_end_offset());
        writer.snapshots.retain(|offset| Some(*offset) != snapshot);
        let files =
            [FileKind::Log, FileKind::OffsetIndex, FileKind::TimeIndex].map(|kind| (kind, base_offset));
        let mut files = files.into_iter().chain(snapshot.map(|offset| (FileKind::Producers, offset)));
        let removed = files.try_for_each(|(kind, offset)| self.remove_file(&kind.path(&self.dir, offset)));
        removed.and_then(|()| self.sync_dir()).map_or_else(|failure| self.fail(failure), |()| error)
    }

    /// On a full disk, closes the active segment if all its records are deleted, so that it can be removed. It may be the only one.
    pub(crate) fn roll_if_all_deleted(
        &self,
        writer: &mut Writer,
        config: &LogConfig,
    ) -> Result<(), LogError> {
        let log_end = self.log_end_offset();
        if self.log_start_offset() < log_end || self.active().size() == 0 || !self.is_disk_full() {
            return Ok(());
        }
        self.roll_if_space(writer, config)
    }

    /// Begins a new segment at the log end, unless there is no space for it: removing the older segments makes some.
    pub(crate) fn roll_if_space(&self, writer: &mut Writer, config: &LogConfig) -> Result<(), LogError> {
        match self.roll_to(writer, config, self.log_end_offset()) {
            Err(error) if !error.is_out_of_space() || self.offline_reason().is_some() => Err(error),
            _ => Ok(()),
        }
    }
}
