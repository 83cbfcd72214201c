//! Log truncation, for a follower that has diverged or restarts at another offset.
//!
//! Invariant: a truncation is durable before anything else is appended. If truncated data reappeared after newer batches
//! following a power loss, the log would appear to be of the newer epoch while it contains records of an older leader.
//! Tested in `crates/log/tests/suite/recovery.rs`.
use crate::error::LogError;
use crate::extent::Extent;
use crate::partition_log::{Log, Writer};
use crate::segment::FileKind;
use crate::tiering::ProducerSnapshot;
use std::sync::Arc;
use std::sync::atomic::Ordering;

impl Log {
    /// Removes everything at and after `offset`, including the whole batch that contains it. Returns the new log end offset.
    pub fn truncate_to(&self, offset: i64) -> Result<i64, LogError> {
        self.truncate(offset, None)
    }

    /// With `aside_ms`, what is removed is set aside under that time.
    pub(crate) fn truncate(&self, offset: i64, aside_ms: Option<i64>) -> Result<i64, LogError> {
        let mut writer = self.writer.lock();
        let _flushing = self.flushing.lock();
        self.check_open()?;
        if offset >= self.log_end_offset() {
            // A leader that appended nothing has left an epoch at the log end that the next leader does not have.
            self.forget_epochs_from(self.log_end_offset())?;
            // In a log without records, that epoch may be what is corrupt.
            self.note_truncation(self.log_end_offset());
            return Ok(self.log_end_offset());
        }
        self.cancel_journal_entries()?;
        // The first producer snapshot of a tiered log describes records that still exist, so it must survive.
        let keeps_producers = offset == self.log_start_offset()
            && self.config().local_retention.is_some()
            && self.segments.read().contains_key(&offset);
        if (offset <= self.log_start_offset() && !keeps_producers)
            || self.segments.read().keys().next().is_none_or(|base| offset < *base)
        {
            base::mark!("log.truncation_empties_log");
            let start = self.log_start_offset().min(offset);
            self.start_over(&mut writer, start, aside_ms, None).map_err(|error| self.fail(error))?;
            return Ok(self.log_end_offset());
        }
        if let Some(segment) = self.segment_at(offset).filter(|segment| segment.base_offset < offset) {
            // A corrupt header would put the cut, or the new log end offset, in the wrong place.
            let position = segment.locate(offset).map(|found| found.map_or(u64::MAX, |found| found.position));
            let verified = position.and_then(|position| self.verify_through(&segment, offset, position));
            verified.inspect_err(|error| self.record_corruption(offset, error))?;
            if let Some(time_ms) = aside_ms {
                self.copy_aside(&segment, offset, time_ms)
                    .map_err(|error| self.fail_unless_out_of_space(error))?;
            }
        }
        self.cut(&mut writer, offset, aside_ms).map_err(|error| self.fail(error))?;
        Ok(self.log_end_offset())
    }

    fn cut(&self, writer: &mut Writer, offset: i64, aside_ms: Option<i64>) -> Result<(), LogError> {
        writer.truncations += 1;
        writer.last_header = None;
        if self.last_aborted.load(Ordering::Acquire) >= offset {
            // The truncation reopens an aborted transaction. Until it is known which one, no offset is stable.
            base::mark!("log.truncation_reopens_aborted_transaction");
            self.first_unstable.store(i64::MIN, Ordering::Release);
        }
        if self.may_be_compacted() && offset < self.active().base_offset {
            // A compacted segment may become the last one.
            base::mark!("log.truncation_into_compacted_segment");
            self.allow_gaps()?;
        }
        let removed = {
            let mut segments = self.segments.write();
            let keep = segments.range(..=offset).next_back().map_or(offset, |(base, _)| *base);
            segments.split_off(&keep.saturating_add(1))
        };
        // Clear the cache first, so that it never serves data that the files don't contain.
        self.tail.lock().reset(offset);
        let config = self.config();
        // Remove segments in reverse order and fsync the directory before truncating, so that a crash leaves no gap.
        for segment in removed.values().rev() {
            self.rename_aside(segment, aside_ms)?;
            self.rename_segment_for_deletion(writer, segment, &config)?;
        }
        if !removed.is_empty() {
            base::mark!("log.truncation_removes_segments");
            self.sync_dir()?;
        }
        self.remove_segment_ends(|end| end > offset)?;
        let mut active = self.active();
        if active.base_offset == offset && active.size() > 0 {
            // The segment is replaced without being read, because it may be corrupt. The producer snapshot at the log end stays.
            self.log_end.store(offset, Ordering::Release);
            self.rename_aside(&active, aside_ms)?;
            self.rename_segment_for_deletion(writer, &active, &config)?;
            active.note_cut();
            active = self.create_segment(&config, offset)?;
            self.sync_dir()?;
            self.segments.write().insert(offset, active.clone());
        }
        active.truncate_to(offset)?;
        active.aborted.truncate_to(active.next_offset()?)?;
        active.sync(false)?;
        self.truncate_offset_checksum(writer, &active)?;
        active.max_timestamp()?;
        // The log start offset may be within the removed batch.
        self.set_end(active.next_offset()?.max(self.log_start_offset()))?;
        let end = self.log_end_offset();
        debug_assert!(end <= offset, "a truncation to {offset} has left the records up to {end}");
        debug_assert!(self.flushed_offset() <= end && self.high_watermark() <= end);
        debug_assert!(self.epochs.read().latest().is_none_or(|last| last.start_offset < end));
        writer.cut_to = writer.cut_to.min(end);
        self.change_extent(writer, |extent| Extent { contiguous: extent.contiguous.min(end), ..extent })?;
        self.change_expired_end(writer, |before| before.min(end))?;
        self.load_producers(writer)
    }

    /// Lowers the log end offset, and the offsets that must not exceed it.
    fn set_end(&self, end: i64) -> Result<(), LogError> {
        self.log_end.store(end, Ordering::Release);
        self.note_truncation(end);
        self.flushed.fetch_min(end, Ordering::AcqRel);
        self.durable.fetch_min(end, Ordering::AcqRel);
        self.high_watermark.fetch_min(end, Ordering::AcqRel);
        self.tail.lock().reset(end);
        self.forget_epochs_from(end)
    }

    fn forget_epochs_from(&self, end: i64) -> Result<(), LogError> {
        self.forget_writers_from(end)?;
        let mut epochs = self.epochs.write();
        if epochs.truncate_from_end(end) { self.save_epochs(&epochs) } else { Ok(()) }
    }

    /// Removes everything and restarts at `offset`, for a follower whose fetch offset the leader no longer has.
    pub fn truncate_fully_and_start_at(&self, offset: i64) -> Result<(), LogError> {
        let mut writer = self.writer.lock();
        let _flushing = self.flushing.lock();
        self.check_open()?;
        self.start_over(&mut writer, offset, None, None).map_err(|error| self.fail(error))
    }

    /// `producers` is the state as of `offset`. It is durable before the new segment exists.
    pub(crate) fn start_over(
        &self,
        writer: &mut Writer,
        offset: i64,
        aside_ms: Option<i64>,
        producers: Option<&ProducerSnapshot>,
    ) -> Result<(), LogError> {
        self.cancel_journal_entries()?;
        writer.truncations += 1;
        writer.last_header = None;
        self.allow_start_at(writer, self.log_end_offset().max(offset))?;
        let config = self.config();
        self.tail.lock().reset(offset);
        let mut old: Vec<Arc<_>> = self.segments.read().values().cloned().collect();
        if aside_ms.is_some() {
            // After a crash, a log without its first segments would pass for a complete one.
            old.reverse();
        }
        for segment in &old {
            self.rename_aside(segment, aside_ms)?;
            self.rename_segment_for_deletion(writer, segment, &config)?;
        }
        if let Some(producers) = producers {
            self.sync_dir()?;
            self.forget_epochs_from(i64::MIN)?;
            let path = FileKind::Producers.path(&self.dir, offset);
            self.world
                .disk
                .write_file_atomic(&path, &producers.encode())
                .map_err(|error| LogError::io("writing", &path, error))?;
            writer.snapshots.remove(&offset);
        }
        let fresh = self.create_segment(&config, offset)?;
        self.sync_dir()?;
        self.remove_segment_ends(|_| true)?;
        self.forget_writers_from(i64::MIN)?;
        *self.segments.write() = [(offset, fresh)].into();
        self.log_start.store(offset, Ordering::Release);
        self.note_truncation(0);
        self.high_watermark.store(offset, Ordering::Release);
        self.flushed.store(offset, Ordering::Release);
        self.durable.store(offset, Ordering::Release);
        self.log_end.store(offset, Ordering::Release);
        self.tail.lock().reset(offset);
        writer.cut_to = writer.cut_to.min(offset);
        self.change_extent(writer, |_| Extent::starting_at(offset))?;
        self.change_expired_end(writer, |_| 0)?;
        writer.producers.clear();
        self.last_aborted.store(-1, Ordering::Release);
        self.update_first_unstable(writer);
        for snapshot in std::mem::take(&mut writer.snapshots) {
            self.remove_file(&FileKind::Producers.path(&self.dir, snapshot))?;
        }
        if producers.is_some() {
            writer.snapshots.insert(offset);
            self.load_producers(writer)?;
        }
        let mut epochs = self.epochs.write();
        epochs.clear();
        self.save_epochs(&epochs)
    }
}
