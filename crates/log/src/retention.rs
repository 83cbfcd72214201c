//! Removing old data: by age, by size, and below the log start offset.
//!
//! Files are renamed to `.deleted` immediately and removed after `file.delete.delay.ms`, or sooner on a full disk. Readers that
//! still hold a segment continue to read from the open file.
use crate::config::{LogConfig, Retention};
use crate::error::LogError;
use crate::partition_log::{Log, Writer};
use crate::segment::{DELETED_SUFFIX, FileKind, Segment, with_suffix};
use std::sync::Arc;
use std::sync::atomic::Ordering;

impl Log {
    /// Renames a segment's files for removal.
    pub(crate) fn rename_segment_for_deletion(
        &self,
        writer: &mut Writer,
        segment: &Segment,
        config: &LogConfig,
    ) -> Result<(), LogError> {
        segment.hold_indexes()?;
        self.remove_offset_checksum(segment)?;
        // Cache entries would keep the file open and its space allocated.
        self.tail.lock().forget_through(segment.base_offset);
        let due = self.world.clock.monotonic_ms().saturating_add(config.file_delete_delay_ms.max(0) as u64);
        for kind in FileKind::ALL {
            let path = kind.path(&self.dir, segment.base_offset);
            let keeps = kind == FileKind::Producers && segment.base_offset == self.log_end_offset();
            if keeps || !self.world.disk.exists(&path) {
                continue;
            }
            let to_delete = with_suffix(&path, DELETED_SUFFIX);
            self.world
                .disk
                .rename(&path, &to_delete)
                .map_err(|error| LogError::io("renaming", &path, error))?;
            writer.to_delete.push_back((due, to_delete));
            if kind == FileKind::Producers {
                writer.snapshots.remove(&segment.base_offset);
            }
        }
        self.dir_changed.store(true, Ordering::Release);
        Ok(())
    }

    /// Removes files whose delay has passed. It does not block appends, because removing a gigabyte takes a large fraction of a
    /// second.
    pub fn remove_deleted_files(&self) -> Result<(), LogError> {
        self.check_open()?;
        let now = if self.is_disk_full() { u64::MAX } else { self.world.clock.monotonic_ms() };
        let next = || self.writer.lock().to_delete.pop_front_if(|(due, _)| *due <= now);
        while let Some((_, path)) = next() {
            self.remove_file(&path).map_err(|error| self.fail(error))?;
        }
        Ok(())
    }

    /// Raises the log start offset (DeleteRecords). Earlier records become unreadable, and segments entirely below it are removed
    /// immediately. The offset may not exceed the high watermark.
    pub fn delete_records_before(&self, offset: i64) -> Result<i64, LogError> {
        let config = self.config();
        let mut writer = self.writer.lock();
        self.check_open()?;
        let (start, end) = (self.log_start_offset(), self.high_watermark());
        if offset > end {
            return Err(LogError::OffsetOutOfRange { offset, start, end });
        }
        self.raise_log_start(offset);
        // This precedes the roll, which would write the wrong state to a snapshot.
        self.reload_producers_after_corruption(&mut writer)?;
        self.roll_if_all_deleted(&mut writer, &config)?;
        self.remove_segments(&mut writer, &config, self.below_log_start())?;
        Ok(self.log_start_offset())
    }

    /// Writes nothing, because this must work on a full disk. Every startup trims the same epochs again.
    fn raise_log_start(&self, offset: i64) {
        debug_assert!(
            offset <= self.high_watermark(),
            "the log start offset {offset} passes the high watermark"
        );
        if offset > self.log_start.fetch_max(offset, Ordering::AcqRel) {
            self.epochs.write().truncate_from_start(offset);
            self.report_corruption();
        }
    }

    /// Rebuilds producer state that was derived from a corrupt batch below the log start offset, because no repair follows. A tiered
    /// log needs a snapshot for the producers of its uploaded records; without one, [`Log::restore_first_snapshot`] loads them.
    fn reload_producers_after_corruption(&self, writer: &mut Writer) -> Result<(), LogError> {
        let start = self.log_start_offset();
        let is_due = writer.replayed_corruption.is_some_and(|corrupt| corrupt < start)
            && (self.config().local_retention.is_none() || writer.snapshots.contains(&start));
        if !is_due {
            return Ok(());
        }
        let mut reached = start;
        match self.verify_batches(start..self.log_end_offset(), &mut reached) {
            // A replay could end at this batch, and miss the transactions that the current state has after it.
            Err(error @ LogError::Corrupt { .. }) => {
                self.record_corruption(reached, &error);
                writer.replayed_corruption = Some(reached);
                Ok(())
            }
            result => result.and_then(|()| self.load_producers(writer)).map_err(|error| self.fail(error)),
        }
    }

    /// How many of the oldest segments end at or below the log start.
    pub(crate) fn below_log_start(&self) -> usize {
        let segments = self.segments.read();
        let start = self.log_start_offset();
        segments.keys().skip(1).take_while(|base| **base <= start).count()
    }

    /// Applies `retention.ms`, `retention.bytes` and the log start offset. Returns the number of removed segments.
    ///
    /// Age is based on record timestamps, and the active segment is included (it is rolled first). Only data below the high
    /// watermark is removed. As in Kafka, an open transaction doesn't block retention, or a hanging one would fill the disk; it
    /// remains open.
    pub fn enforce_retention(&self) -> Result<usize, LogError> {
        self.enforce_retention_below(i64::MAX)
    }

    /// The same, but age and size remove no record from the offset `limit` on.
    pub fn enforce_retention_below(&self, limit: i64) -> Result<usize, LogError> {
        let config = self.config();
        let mut writer = self.writer.lock();
        self.check_open()?;
        self.roll_if_all_deleted(&mut writer, &config)?;
        let mut count = self.below_log_start();
        if config.cleanup.delete {
            let beyond = self.beyond(Retention { ms: config.retention_ms, bytes: config.retention_bytes })?;
            count = count.max(beyond.min(self.removable().partition_point(|(_, end)| *end <= limit)));
        }
        let segments = self.segments.read().len();
        if count == segments {
            self.roll_if_space(&mut writer, &config)?;
            count = count.min(self.segments.read().len() - 1);
        }
        self.remove_segments(&mut writer, &config, count)?;
        Ok(count)
    }

    /// Whether this log has a record below `offset` that no replica can have removed by retention, compaction or tiering. It may
    /// block on the disk.
    pub fn must_retain_record_below(&self, offset: i64) -> Result<bool, LogError> {
        let config = self.config();
        let is_oversized = u64::try_from(config.retention_bytes).is_ok_and(|limit| self.size() > limit);
        let may_be_uploaded = config.local_retention.is_some() || self.uploaded_end().is_some();
        if config.cleanup.compact || is_oversized || may_be_uploaded {
            return Ok(false);
        }
        if config.retention_ms < 0 || !config.cleanup.delete {
            return Ok(self.log_start_offset() < offset.min(self.log_end_offset()));
        }
        let oldest_ms = self.world.clock.wall_ms().saturating_sub(config.retention_ms).max(0);
        Ok(self.offset_for_timestamp(oldest_ms)?.is_some_and(|first| first.offset < offset))
    }

    /// The segments that are eligible for removal, oldest first, with their end offsets.
    pub(crate) fn removable(&self) -> Vec<(Arc<Segment>, i64)> {
        let segments = self.segments.read();
        let high_watermark = self.high_watermark();
        let ends = segments.keys().skip(1).copied().chain([self.log_end_offset()]);
        let pairs = segments.values().cloned().zip(ends);
        // An empty segment at the log end has nothing to remove.
        let log_end = self.log_end_offset();
        let vacant = |segment: &Segment| segment.size() == 0 && segment.base_offset == log_end;
        pairs.take_while(|(segment, end)| *end <= high_watermark && !vacant(segment)).collect()
    }

    /// How many of the oldest segments are too old or exceed the size.
    fn beyond(&self, retention: Retention) -> Result<usize, LogError> {
        Ok(self
            .expired(retention.ms, |it| self.retention_timestamp(it))?
            .max(self.oversized(retention.bytes)))
    }

    /// The same for `local.retention.*`, which loses no records. A segment with a timestamp in the future ages from its last
    /// write, so that it does not keep itself and all later ones on the disk (KAFKA-20609).
    pub(crate) fn beyond_local(&self, retention: Retention) -> Result<usize, LogError> {
        let timestamp = |segment: &Segment| match self.retention_timestamp(segment)? {
            future if future > self.world.clock.wall_ms() => self.modified_ms(segment),
            timestamp => Ok(timestamp),
        };
        Ok(self.expired(retention.ms, timestamp)?.max(self.oversized(retention.bytes)))
    }

    fn modified_ms(&self, segment: &Segment) -> Result<i64, LogError> {
        let modified = self.world.disk.modified_ms(segment.path());
        let modified_ms = modified.map_err(|error| segment.io("reading", error))?;
        // A machine clock that is behind must not make the segment older.
        Ok(modified_ms.saturating_add(self.world.clock.correction_ms().max(0)))
    }

    /// The time from which a segment's age counts: its largest timestamp, or without one its last write.
    pub(crate) fn retention_timestamp(&self, segment: &Segment) -> Result<i64, LogError> {
        match segment.max_timestamp()?.timestamp {
            ..0 => self.modified_ms(segment),
            newest => Ok(newest),
        }
    }

    fn expired(
        &self,
        retention_ms: i64,
        timestamp: impl Fn(&Segment) -> Result<i64, LogError>,
    ) -> Result<usize, LogError> {
        if retention_ms < 0 {
            return Ok(0);
        }
        let now = self.world.clock.expiry_ms();
        let mut count = 0;
        for (segment, _) in self.removable() {
            if now.saturating_sub(timestamp(&segment)?) <= retention_ms {
                break;
            }
            count += 1;
        }
        Ok(count)
    }

    fn oversized(&self, retention_bytes: i64) -> usize {
        let Ok(limit) = u64::try_from(retention_bytes) else { return 0 };
        let mut excess = self.size().saturating_sub(limit);
        let mut count = 0;
        for (segment, _) in self.removable() {
            if segment.size() > excess {
                break;
            }
            excess -= segment.size();
            count += 1;
        }
        count
    }

    /// Removes the `count` oldest segments; the active one is never among them.
    pub(crate) fn remove_segments(
        &self,
        writer: &mut Writer,
        config: &LogConfig,
        count: usize,
    ) -> Result<(), LogError> {
        if count == 0 {
            return Ok(());
        }
        // Advance the log start offset first, so that a reader that misses a segment sees that its offsets were deleted.
        let first_kept = {
            let segments = self.segments.read();
            segments.keys().nth(count.min(segments.len() - 1)).copied()
        };
        let Some(first_kept) = first_kept else { return Ok(()) };
        self.allow_start_at(writer, first_kept)?;
        self.raise_log_start(first_kept);
        let removed = {
            let mut segments = self.segments.write();
            let kept = segments.split_off(&first_kept);
            std::mem::replace(&mut *segments, kept)
        };
        for segment in removed.values() {
            self.rename_segment_for_deletion(writer, segment, config).map_err(|error| self.fail(error))?;
        }
        self.reload_producers_after_corruption(writer)
    }

    /// Expires idle producers without an open transaction, and guards that were never used. Idle time is based on record
    /// timestamps, so a producer that writes old timestamps expires on every run.
    pub fn expire_producers(&self) {
        let expiration = self.config().producer_id_expiration_ms;
        let mut writer = self.writer.lock();
        writer.producers.expire(self.world.clock.expiry_ms(), expiration);
        writer.producers.expire_guards(self.world.clock.monotonic_ms());
    }

    /// Evicts cached batches older than `cache_age_ms`.
    pub fn expire_memory(&self, cache_age_ms: u64) {
        let now = self.world.clock.monotonic_ms();
        self.tail.lock().expire(now.saturating_sub(cache_age_ms));
        if self.last_aborted.load(Ordering::Acquire) >= 0 {
            self.segments_from(0).iter().for_each(|segment| segment.aborted.drop_cache());
        }
    }
}
