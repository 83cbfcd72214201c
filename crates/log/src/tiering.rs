//! What tiered storage needs of a log: segments to upload, local retention, and a restart at an uploaded offset.
//!
//! A log knows only its own files. For a tiered partition, its log start offset is Kafka's local log start offset.
use crate::batch::Batch;
use crate::checked::{CheckedBatches, CorruptBatch};
use crate::error::LogError;
use crate::partition_log::Log;
use crate::producer::{ProducerEntry, Producers};
use crate::producer_snapshot;
use crate::read::ReadLimits;
use crate::replay::{read_snapshot, replay};
use crate::segment::FileKind;
use base::reserve::Priority;
use bytes::Bytes;
use std::collections::HashMap;
use std::ops::Range;

/// The producers of a partition as of an offset.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ProducerSnapshot(pub HashMap<i64, ProducerEntry>);

impl ProducerSnapshot {
    /// The content of a `.snapshot` file.
    pub fn encode(&self) -> Vec<u8> {
        producer_snapshot::encode(&self.0)
    }

    /// Parses the content of a `.snapshot` file.
    pub fn decode(bytes: &[u8]) -> Result<ProducerSnapshot, String> {
        producer_snapshot::decode(bytes).map(|entries| ProducerSnapshot(entries.into_iter().collect()))
    }

    /// The producers after those of `batches` whose last offset is in `offsets`.
    pub fn after(self, batches: Bytes, offsets: &Range<i64>) -> Result<ProducerSnapshot, CorruptBatch> {
        let mut producers = Producers::default();
        self.0.into_iter().for_each(|(id, entry)| producers.restore(id, entry));
        for batch in CheckedBatches::new(batches) {
            let batch = batch?;
            if offsets.contains(&batch.header().last_offset()) {
                producers.apply(&batch);
            }
        }
        Ok(ProducerSnapshot(producers.entries().clone()))
    }
}

/// A segment, or its part from an offset on.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SegmentInfo {
    /// The offset after it.
    pub end_offset: i64,
    /// Its size.
    pub bytes: u64,
    /// The time from which `retention.ms` counts.
    pub retention_timestamp: i64,
    /// False for the active segment.
    pub is_closed: bool,
}

impl Log {
    /// The segments that have records at or after `offset`, without their earlier batches.
    pub fn segments_after(&self, offset: i64) -> Result<Vec<SegmentInfo>, LogError> {
        self.check_open()?;
        let active = self.active().base_offset;
        let mut found = Vec::new();
        for segment in self.segments_from(offset) {
            // Read first, so that the timestamp covers every record below it.
            let end_offset = self.end_offset_of(&segment);
            let skipped = self.confirming(|reached| {
                *reached = offset;
                match segment.base_offset < offset {
                    true => Ok(segment.locate(offset)?.map_or(u64::MAX, |first| first.position)),
                    false => Ok(0),
                }
            })?;
            if let bytes @ 1.. = segment.size().saturating_sub(skipped) {
                let retention_timestamp = self.retention_timestamp(&segment)?;
                let is_closed = segment.base_offset < active;
                found.push(SegmentInfo { end_offset, bytes, retention_timestamp, is_closed });
            }
        }
        Ok(found)
    }

    /// Closes the active segment if it has records and was created or opened at least `age_ms` ago.
    pub fn roll_if_older(&self, age_ms: i64) -> Result<(), LogError> {
        let mut writer = self.writer.lock();
        self.check_open()?;
        let active = self.active();
        if active.size() > 0 && active.age_ms(&*self.world.clock) >= age_ms {
            self.roll_if_space(&mut writer, &self.config())?;
            drop(writer);
            self.flush_rolled_if_space()?;
        }
        Ok(())
    }

    pub(crate) fn flush_rolled_if_space(&self) -> Result<(), LogError> {
        match self.flush_rolled() {
            Err(error) if !error.is_out_of_space() || self.offline_reason().is_some() => Err(error),
            _ => Ok(()),
        }
    }

    /// Whether the record at `offset` is from another leader epoch than `expected`. No checksum covers
    /// leader epochs, so both the checkpoint and the batch must differ.
    pub fn has_other_epoch(&self, offset: i64, expected: i32) -> bool {
        let header = || Some(self.segment_at(offset)?.locate(offset).ok()??.header);
        self.epoch_at(offset).is_some_and(|epoch| epoch != expected)
            && header().is_none_or(|it| it.partition_leader_epoch != expected)
    }

    /// Reads about `max_bytes` of batches in `offset..until`, with verified CRCs, offsets and leader epochs.
    pub fn read_for_upload(&self, offset: i64, until: i64, max_bytes: usize) -> Result<Bytes, LogError> {
        let bytes =
            self.read_verified(offset, ReadLimits { max_bytes, at_least_one: true, until })?.into_bytes();
        let (start, end) = (self.log_start_offset(), self.log_end_offset());
        if offset < start || until > end {
            return Err(LogError::OffsetOutOfRange { offset, start, end });
        }
        let epochs = self.epochs.read().clone();
        let differs = |batch: Batch| {
            epochs.epoch_at(batch.header().last_offset()) != Some(batch.header().partition_leader_epoch)
        };
        if self.parse_read(offset, bytes.clone())?.into_iter().any(differs) {
            // The scrub knows which differences are legitimate.
            self.scrub(offset, bytes.len() as u64)?;
        }
        Ok(bytes)
    }

    /// The producers as of `offset`, which is between two batches. If this needs the first segment's snapshot and that
    /// is corrupt, the file is removed; see [`Log::missing_first_snapshot`].
    pub fn producers_at(&self, offset: i64) -> Result<ProducerSnapshot, LogError> {
        let mut segments = self.segments_from(0);
        segments.retain(|segment| segment.base_offset <= offset);
        let mut bases = segments.iter().rev().map(|segment| segment.base_offset);
        let snapshot =
            bases.find_map(|base| Some((base, read_snapshot(&*self.world.disk, &self.dir, base).ok()?)));
        if snapshot.is_none()
            && let Some(first) = segments.first().map(|segment| segment.base_offset)
        {
            let mut writer = self.writer.lock();
            self.check_open()?;
            if read_snapshot(&*self.world.disk, &self.dir, first).is_err() && writer.snapshots.remove(&first)
            {
                let path = FileKind::Producers.path(&self.dir, first);
                tracing::warn!(file = %path.display(), "removing a corrupt producer snapshot");
                self.remove_file(&path)?;
            }
        }
        let (from, entries) = snapshot.unwrap_or_default();
        self.confirming(|reached| self.verify_batches(from..offset, reached))?;
        let mut producers = Producers::default();
        entries.into_iter().for_each(|(id, entry)| producers.restore(id, entry));
        for segment in segments.iter().filter(|segment| (from..offset).contains(&segment.base_offset)) {
            replay(segment, from..offset, self.end_offset_of(segment), &mut producers, i64::MAX, |_| ())?;
        }
        Ok(ProducerSnapshot(producers.entries().clone()))
    }

    /// The log start offset, if there is no producer snapshot at it. The log may then not know the producers whose
    /// records are all below that offset, and its later snapshots may lack them too.
    pub fn missing_first_snapshot(&self) -> Option<i64> {
        let writer = self.writer.lock();
        let start = self.log_start_offset();
        (start > 0 && !writer.snapshots.contains(&start) && self.segments.read().contains_key(&start))
            .then_some(start)
    }

    /// Writes the snapshot that [`Log::missing_first_snapshot`] has named, and derives the producers from it again. It
    /// does nothing if the log start offset has changed.
    pub fn restore_first_snapshot(&self, offset: i64, producers: &ProducerSnapshot) -> Result<(), LogError> {
        let mut writer = self.writer.lock();
        let _flushing = self.flushing.lock();
        self.check_open()?;
        if self.log_start_offset() != offset || writer.snapshots.contains(&offset) {
            return Ok(());
        }
        let (path, content) = (FileKind::Producers.path(&self.dir, offset), producers.encode());
        let _admission = self.admit(Priority::High, content.len() as u64)?;
        let mut restore = || {
            // The incomplete snapshots are removed first, because the new file makes the log appear complete.
            for later in writer.snapshots.split_off(&offset) {
                self.remove_file(&FileKind::Producers.path(&self.dir, later))?;
            }
            self.sync_dir()?;
            let written = self.world.disk.write_file_atomic(&path, &content);
            written.map_err(|error| LogError::io("writing", &path, error))?;
            writer.snapshots.insert(offset);
            self.load_producers(&mut writer)
        };
        restore().map_err(|error| self.fail_unless_out_of_space(error))
    }

    /// How many of the oldest segments `local.retention.*` or a full disk would remove if all were uploaded.
    fn due_for_local_retention(&self) -> Result<usize, LogError> {
        match self.config().local_retention {
            Some(retention) => Ok(self.beyond_local(retention)?.max(self.is_disk_full().into())),
            None => Ok(0),
        }
    }

    /// The end of the segments that [`Log::enforce_local_retention`] would remove now; 0 if there are none.
    pub fn local_retention_end(&self, uploaded_end: i64) -> Result<i64, LogError> {
        let _writer = self.writer.lock();
        self.check_open()?;
        let (due, removable) = (self.due_for_local_retention()?, self.removable());
        let ends = removable.iter().take(due).map(|(_, end)| *end);
        Ok(ends.take_while(|end| *end <= uploaded_end).last().unwrap_or(0))
    }

    /// Applies `local.retention.*` to the segments that end at or below `uploaded_end`. On a full disk the oldest of
    /// them is removed in any case. Returns the number of removed segments.
    pub fn enforce_local_retention(&self, uploaded_end: i64) -> Result<usize, LogError> {
        let config = self.config();
        let mut writer = self.writer.lock();
        self.check_open()?;
        let due = self.due_for_local_retention()?;
        let uploaded = self.removable().iter().take_while(|(_, end)| *end <= uploaded_end).count();
        let segments = self.segments.read().len();
        // While older segments wait for their upload, a roll would only create small objects.
        let is_active_due = due == segments && uploaded + 1 >= segments;
        let rolls =
            (is_active_due || self.log_start_offset() == self.log_end_offset()) && self.active().size() > 0;
        if rolls {
            self.roll_if_space(&mut writer, &config)?;
        }
        let count = due.min(uploaded).max(self.below_log_start());
        let count = count.min(self.segments.read().len() - 1);
        if !rolls && count == 0 {
            return Ok(0);
        }
        let (first_kept, truncations) = (self.segment_offsets()[count], writer.truncations);
        drop(writer);
        self.flush_rolled_if_space()?;
        if count > 0 {
            self.secure_snapshot(first_kept, truncations)?;
        }
        let mut writer = self.writer.lock();
        self.check_open()?;
        let count = if writer.truncations == truncations {
            self.segments.read().range(..first_kept).count()
        } else {
            0
        };
        self.remove_segments(&mut writer, &config, count)?;
        Ok(count)
    }

    /// The snapshot at `offset` is about to be the only local source of earlier producers. A flush without new records
    /// skips it, and a power loss may have torn it.
    fn secure_snapshot(&self, offset: i64, truncations: u64) -> Result<(), LogError> {
        if read_snapshot(&*self.world.disk, &self.dir, offset).is_err()
            && let Ok(producers) = self.producers_at(offset)
            && self.missing_first_snapshot().is_none()
        {
            let (mut writer, path) = (self.writer.lock(), FileKind::Producers.path(&self.dir, offset));
            self.check_open()?;
            if writer.truncations == truncations {
                match self
                    .world
                    .disk
                    .write_file_atomic(&path, &producers.encode())
                    .map_err(|error| LogError::io("writing", &path, error))
                {
                    Ok(()) => drop(writer.snapshots.insert(offset)),
                    // Only removing the segments frees space.
                    Err(error) if error.is_out_of_space() => {}
                    Err(error) => return Err(self.fail(error)),
                }
            }
        }
        let _flushing = self.flushing.lock();
        self.check_open()?;
        self.sync_snapshot(offset).and_then(|()| self.sync_dir()).map_err(|error| self.fail(error))
    }

    /// Replaces the log by an empty one that continues a history ending at `offset`. With `sets_aside`, the old
    /// segments are kept as `.set-aside` files.
    pub fn restart_at(
        &self,
        offset: i64,
        producers: &ProducerSnapshot,
        sets_aside: bool,
    ) -> Result<(), LogError> {
        let mut writer = self.writer.lock();
        let _flushing = self.flushing.lock();
        self.check_open()?;
        let _admission = self.admit(Priority::High, producers.encode().len() as u64)?;
        self.mark(&mut writer)?;
        let aside_ms = sets_aside.then(|| self.world.clock.wall_ms());
        self.start_over(&mut writer, offset, aside_ms, Some(producers)).map_err(|error| self.fail(error))
    }
}
