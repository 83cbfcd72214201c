//! Flushing, which is separate from appending.
//!
//! One `fdatasync` covers everything that was appended before it began. [`Log::sync_records`] makes only the records durable, and
//! needs no disk space: recovery rebuilds the indexes, epochs and producers from them. [`Log::flush`] also advances the recovery point.
//! The active segment's indexes are never flushed, because the recovery point does not pass them.
use crate::error::LogError;
use crate::partition_log::Log;
use crate::segment::FileKind;
use base::OpenMode;
use std::sync::atomic::Ordering;

impl Log {
    /// Flushes everything appended so far. Returns the flushed offset.
    pub fn flush(&self) -> Result<i64, LogError> {
        let flushed = self.flush_until(i64::MAX)?;
        self.flushed_at_ms.store(self.world.clock.monotonic_ms(), Ordering::Release);
        Ok(flushed)
    }

    /// Flushes all segments except the active one. Due after an append has rolled a new segment.
    pub fn flush_rolled(&self) -> Result<i64, LogError> {
        self.flush_until(self.active().base_offset)
    }

    fn flush_until(&self, limit: i64) -> Result<i64, LogError> {
        let _flushing = self.flushing.lock();
        self.check_open()?;
        self.save_begun_epochs()?;
        let from = self.flushed_offset();
        let target = self.log_end_offset().min(limit);
        if target > from {
            self.sync_range(from, target)?;
            self.durable.fetch_max(target, Ordering::AcqRel);
            self.flushed.fetch_max(target, Ordering::AcqRel);
            debug_assert!(
                self.flushed_offset() <= self.log_end_offset(),
                "the recovery point passes the log end offset"
            );
        }
        self.remove_segment_ends(|end| end <= target).map_err(|error| self.fail(error))?;
        Ok(self.flushed_offset())
    }

    fn sync_range(&self, from: i64, target: i64) -> Result<(), LogError> {
        let active = self.active().base_offset;
        // The previous segment may have been rolled after its data was flushed, in which case its indexes still need a flush.
        for segment in self.segments_from(from.saturating_sub(1)) {
            if segment.base_offset < target {
                let sealed = segment.base_offset < active;
                segment.write_before_sync(sealed).map_err(|error| self.fail_unless_out_of_space(error))?;
                segment.sync(sealed).map_err(|error| self.fail(error))?;
            }
        }
        self.shorten_page_cache(target, self.config().page_cache_bytes);
        self.sync_new_files(from).map_err(|error| self.fail(error))
    }

    /// Evicts all but the last `keep` bytes of the segments that begin below `flushed` from the page cache.
    pub fn shorten_page_cache(&self, flushed: i64, mut keep: u64) {
        if keep == u64::MAX {
            return;
        }
        for (_, segment) in self.segments.read().range(..flushed).rev() {
            if !segment.evict_all_but(keep) && keep == 0 {
                return;
            }
            keep = keep.saturating_sub(segment.size());
        }
    }

    /// Fsyncs the directory entries of new files, and the producer snapshots created with them.
    fn sync_new_files(&self, from: i64) -> Result<(), LogError> {
        if !self.dir_changed.swap(false, Ordering::AcqRel) {
            return Ok(());
        }
        let snapshots: Vec<i64> = self.segments.read().range(from..).map(|(base, _)| *base).collect();
        snapshots.into_iter().try_for_each(|offset| self.sync_snapshot(offset))?;
        self.sync_dir()
    }

    /// Makes the producer snapshot at `offset` durable, if there is one.
    pub(crate) fn sync_snapshot(&self, offset: i64) -> Result<(), LogError> {
        let path = FileKind::Producers.path(&self.dir, offset);
        if !self.world.disk.exists(&path) {
            return Ok(());
        }
        let file = self.world.disk.open(&path, OpenMode::ReadWrite);
        file.and_then(|file| file.sync_data()).map_err(|error| LogError::io("flushing", &path, error))
    }

    /// Makes the removal of segments durable.
    pub fn flush_removals(&self) -> Result<(), LogError> {
        self.check_open()?;
        self.sync_dir().map_err(|error| self.fail_unless_out_of_space(error))
    }

    /// Fsyncs the directory.
    pub(crate) fn sync_dir(&self) -> Result<(), LogError> {
        self.world.disk.sync_dir(&self.dir).map_err(|error| LogError::io("flushing", &self.dir, error))
    }

    /// The offset below which records may be acknowledged: the log end offset, unless `flush.messages` or more records are not durable.
    #[inline]
    pub fn acknowledgeable_end(&self) -> i64 {
        let (end, durable) = (self.log_end_offset(), self.durable_offset());
        if end - durable < self.config.read().flush_messages { end } else { durable }
    }

    /// Fsyncs the appended records, including those that are durable only in the journal. Appends and reads continue meanwhile.
    pub fn sync_records(&self) -> Result<(), LogError> {
        let _flushing = self.flushing.lock();
        self.check_open()?;
        self.sync_segments()
    }

    /// The flush lock is held, so that no other fsync takes the report of a write error.
    pub(crate) fn sync_segments(&self) -> Result<(), LogError> {
        self.drop_journal_copies();
        let (from, target) = (self.durable_offset(), self.log_end_offset());
        // The journal's entries can only be in the segment with the last durable record: it takes no segment's first batch.
        let segments = self.segments_from(from.saturating_sub(1));
        segments.iter().try_for_each(|segment| segment.sync_records()).map_err(|error| self.fail(error))?;
        if segments.iter().any(|segment| !segment.has_durable_name.load(Ordering::Acquire)) {
            self.sync_dir().map_err(|error| self.fail(error))?;
            segments.iter().for_each(|segment| segment.has_durable_name.store(true, Ordering::Release));
        }
        self.durable.fetch_max(target, Ordering::AcqRel);
        debug_assert!(
            self.durable_offset() <= self.log_end_offset(),
            "records are durable that are not appended"
        );
        Ok(())
    }

    /// `flush.ms`: flushes if there is unflushed data and the interval has elapsed.
    pub fn flush_if_due(&self) -> Result<(), LogError> {
        let age = self.world.clock.monotonic_ms().saturating_sub(self.flushed_at_ms.load(Ordering::Acquire));
        let due = age as i64 >= self.config().flush_ms;
        if due && self.log_end_offset() > self.flushed_offset() {
            self.flush()?;
        }
        Ok(())
    }
}
