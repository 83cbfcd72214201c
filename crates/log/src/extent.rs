//! Distinguishes a missing or shortened segment from retention and compaction, which leave similar gaps.
//!
//! The name of the empty file `.zoolog_extent_<start>_<contiguous>` holds the base offset of the first segment, and the offset
//! from which each segment ends where the next one begins. A rename needs no disk space, so retention works on a full disk.
//!
//! Invariant: the offsets are raised durably before the log removes segments or creates a gap, and are lowered only afterwards.
//! A gap that contradicts them is corruption: reads fail at it, and the log start offset does not move past it.
//! Tested in `crates/log/tests/suite/missing_segments.rs`.
use crate::error::LogError;
use crate::examine::{Examined, Trust};
use crate::partition_log::{Log, LogOptions, Writer};
use crate::segment::Segment;
use base::OpenMode;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::Ordering;

const PREFIX: &str = ".zoolog_extent_";

/// The segments that a log must have.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Extent {
    /// The base offset of the first segment.
    pub(crate) start: i64,
    /// There is no gap between segments from this offset on.
    pub(crate) contiguous: i64,
}

impl Extent {
    /// A log without gaps that starts at `offset`.
    pub(crate) fn starting_at(offset: i64) -> Extent {
        Extent { start: offset, contiguous: offset }
    }

    pub(crate) fn parse(file_name: &str) -> Option<Extent> {
        let (start, contiguous) = file_name.strip_prefix(PREFIX)?.split_once('_')?;
        let extent = Extent { start: start.parse().ok()?, contiguous: contiguous.parse().ok()? };
        (extent.file_name() == file_name && extent.start >= 0).then_some(extent)
    }

    fn file_name(self) -> String {
        format!("{PREFIX}{}_{}", self.start, self.contiguous)
    }
}

/// The extent of an open replica.
pub(crate) struct TrackedExtent {
    extent: Extent,
    /// Whether its file exists. A log that has never had a record needs none.
    has_marker: bool,
}

impl Log {
    /// [`Log::open`] for a replica of a partition: it also finds missing segments, and reports corruption as a problem.
    /// `trusts_marker` is false if software that does not maintain the extent file may have changed the log.
    pub fn open_replica(options: LogOptions, trusts_marker: bool) -> Result<Log, LogError> {
        options.create_dir()?;
        let mut examined = Log::examine(options, Trust::Flushed)?;
        let deleted = examined.deleted_segments();
        let markers = std::mem::take(&mut examined.extent_markers);
        let known = markers.iter().copied().max().filter(|_| trusts_marker);
        let start = known.map(|known| known.start).or(deleted.first().copied());
        let lacks_start = start.map_or(Ok(false), |start| examined.restore_start(start))?;
        let log = examined.open()?;

        let (first, end) = (log.segment_offsets()[0], log.log_end_offset());
        let gaps = log.gaps()?;
        let after_gaps = gaps.last().map_or(first, |gap| gap.end);
        let mut contiguous = known.map_or(after_gaps, |known| known.contiguous).min(end).max(first);
        if lacks_start {
            contiguous = first;
        } else if let Some(gap) = gaps.iter().find(|gap| deleted.iter().any(|base| gap.contains(base))) {
            contiguous = contiguous.min(gap.start);
        }
        let mut writer = log.writer.lock();
        let kept = markers.iter().copied().max();
        for marker in markers.into_iter().filter(|marker| Some(*marker) != kept) {
            log.remove_file(&log.dir.join(marker.file_name()))?;
        }
        let extent = Extent { start: first, contiguous };
        writer.extent = Some(TrackedExtent { extent: kept.unwrap_or(extent), has_marker: kept.is_some() });
        log.change_extent(&mut writer, |_| extent)?;
        match end > 0 {
            true => log.create_extent_marker(&mut writer)?,
            false => writer.has_unsaved_files = true,
        }
        let lowest = contiguous.max(log.log_start_offset());
        let missing = gaps.iter().find(|gap| gap.end > lowest);
        if let Some(gap) = missing {
            base::mark!("log.segment_is_missing");
            let offset = gap.start.max(lowest);
            log.record_corruption(offset, &log.missing_records(offset..gap.end));
        }
        log.report_corruption();
        drop(writer);
        if missing.is_some() {
            // After a crash, a gap between unflushed segments would count as a torn write and end the log.
            log.flush_rolled_if_space()?;
        }
        Ok(log)
    }

    /// The offsets between the end of each segment and the next segment. Reads and the scrub report an unreadable end.
    fn gaps(&self) -> Result<Vec<Range<i64>>, LogError> {
        let mut gaps = Vec::new();
        for [segment, next] in self.segments_from(i64::MIN).array_windows() {
            match segment.next_offset() {
                Ok(end) if end < next.base_offset => gaps.push(end..next.base_offset),
                Ok(_) | Err(LogError::Corrupt { .. }) => {}
                Err(error) => return Err(error),
            }
            segment.release_indexes()?;
        }
        Ok(gaps)
    }

    /// Checks a gap between segments that a read or the scrub has reached.
    #[cold]
    pub(crate) fn check_gap(&self, gap: Range<i64>) -> Result<(), LogError> {
        let lowest = self.contiguous_from.load(Ordering::Acquire).max(self.log_start_offset());
        if gap.start >= lowest { Err(self.missing_records(gap)) } else { Ok(()) }
    }

    fn missing_records(&self, offsets: Range<i64>) -> LogError {
        let reason = format!(
            "offsets {} to {} are missing, because a segment was deleted or shortened",
            offsets.start,
            offsets.end - 1
        );
        match self.segment_at(offsets.start) {
            Some(segment) => LogError::corrupt(segment.path(), segment.size(), reason),
            None => LogError::corrupt(&self.dir, 0, reason),
        }
    }

    /// The base offset of the segment after the first corrupt one.
    pub fn offset_after_corruption(&self) -> Option<i64> {
        let corrupt = self.corrupt_offset()?;
        self.segments.read().range(corrupt.saturating_add(1)..).next().map(|(base, _)| *base)
    }

    /// Creates the file if it is due. Without space the log stays unprotected until its next writer or start.
    pub(crate) fn create_extent_marker(&self, writer: &mut Writer) -> Result<(), LogError> {
        let Some(tracked) = writer.extent.as_mut().filter(|tracked| !tracked.has_marker) else {
            return Ok(());
        };
        let path = self.dir.join(tracked.extent.file_name());
        let created = self.world.disk.open(&path, OpenMode::ReadWrite);
        match created.map_err(|error| LogError::io("creating", &path, error)) {
            Ok(_) => tracked.has_marker = true,
            Err(error) if error.is_out_of_space() => {}
            Err(error) => return Err(self.fail(error)),
        }
        self.dir_changed.store(true, Ordering::Release);
        Ok(())
    }

    /// Changes the extent of a replica, durably.
    pub(crate) fn change_extent(
        &self,
        writer: &mut Writer,
        change: impl FnOnce(Extent) -> Extent,
    ) -> Result<(), LogError> {
        let Some(tracked) = &mut writer.extent else { return Ok(()) };
        let extent = change(tracked.extent);
        if tracked.has_marker && extent != tracked.extent {
            let path = self.dir.join(tracked.extent.file_name());
            if let Err(error) = self.world.disk.rename(&path, &self.dir.join(extent.file_name())) {
                // An operator may have deleted the file, or the directory has no space for a longer name.
                tracing::debug!(file = %path.display(), %error, "cannot rename the extent file; removing it");
                self.remove_file(&path).map_err(|error| self.fail(error))?;
                tracked.has_marker = false;
            }
            self.sync_dir().map_err(|error| self.fail(error))?;
        }
        tracked.extent = extent;
        self.contiguous_from.store(extent.contiguous, Ordering::Release);
        let gaps_end = if extent.contiguous > extent.start { extent.contiguous } else { 0 };
        self.integrity.gaps_end.store(gaps_end, Ordering::Release);
        Ok(())
    }

    /// Allows gaps below `offset`, before they are created.
    pub(crate) fn allow_gaps_below(&self, writer: &mut Writer, offset: i64) -> Result<(), LogError> {
        self.change_extent(writer, |extent| Extent { contiguous: extent.contiguous.max(offset), ..extent })
    }

    /// Allows the segments below `offset` to be absent, before they are removed.
    pub(crate) fn allow_start_at(&self, writer: &mut Writer, offset: i64) -> Result<(), LogError> {
        self.change_extent(writer, |extent| Extent {
            start: offset,
            contiguous: extent.contiguous.max(offset),
        })
    }
}

impl Examined {
    /// The base offsets of the segments of which only an index is left. After a crash, such an index can also belong to a
    /// segment that retention or compaction was removing.
    fn deleted_segments(&self) -> Vec<i64> {
        let first = self.segments.keys().next().copied().unwrap_or(i64::MAX);
        let is_evidence = |base: &i64| {
            self.options.clean_shutdown
                || (*base > first && !self.may_have_gaps_below(base.saturating_add(1)))
        };
        self.orphaned_indexes.iter().copied().filter(is_evidence).collect()
    }

    /// Puts an empty segment in the place of missing first segments, so that the log start offset stays. Returns whether any are missing.
    fn restore_start(&mut self, start: i64) -> Result<bool, LogError> {
        let start = start.max(self.options.log_start_offset);
        if self.segments.keys().next().is_none_or(|first| *first <= start) {
            return Ok(false);
        }
        self.remove_leftovers()?;
        let segment = Segment::create(&self.options.world, &self.options.dir, start, "", None)?;
        self.segments.insert(start, Arc::new(segment));
        Ok(true)
    }
}
