//! Records where a closed segment of a compacted log ends, until the segment is flushed.
//!
//! A power loss can keep a new segment and lose the last batches of the previous one. In a compacted log, the offsets
//! alone do not show that. Each record is an empty file whose name holds the segment's base offset and end offset.
//!
//! Invariants: a record is durable before the extent allows a gap after its segment and, if the log can already have gaps, before the
//! next segment exists. It is durably removed before compaction replaces its segment, and before anything is appended after a
//! truncation of it. Tested in `crates/log/tests/suite/recovery.rs`.
use crate::config::LogConfig;
use crate::error::LogError;
use crate::integrity::GAPS_FILE;
use crate::partition_log::Log;
use crate::segment::Segment;
use base::OpenMode;
use std::sync::atomic::Ordering;

const PREFIX: &str = ".zoolog_segment_end_";

/// A segment was closed with batches up to `end_offset`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct SegmentEnd {
    pub(crate) base_offset: i64,
    pub(crate) end_offset: i64,
}

impl SegmentEnd {
    pub(crate) fn parse(file_name: &str) -> Option<SegmentEnd> {
        let (base, end) = file_name.strip_prefix(PREFIX)?.split_once('_')?;
        Some(SegmentEnd { base_offset: base.parse().ok()?, end_offset: end.parse().ok()? })
    }

    fn file_name(self) -> String {
        format!("{PREFIX}{}_{}", self.base_offset, self.end_offset)
    }
}

impl Log {
    /// Records the end of the active segment before a roll, if recovery would need it. The append lock is held.
    pub(crate) fn record_segment_end(&self, active: &Segment, config: &LogConfig) -> Result<(), LogError> {
        let end = SegmentEnd { base_offset: active.base_offset, end_offset: self.log_end_offset() };
        let may_have_gaps = config.cleanup.compact || self.world.disk.exists(&self.dir.join(GAPS_FILE));
        if !may_have_gaps || self.flushed_offset() >= end.end_offset {
            return Ok(());
        }
        self.record_end(end)
    }

    /// Records the ends of the unflushed segments that were closed before the log had gaps. Only the extent shows that they have
    /// none, and it is about to be raised. The append lock is held.
    pub(crate) fn record_contiguous_ends(&self) -> Result<(), LogError> {
        let (contiguous, flushed) = (self.contiguous_from.load(Ordering::Acquire), self.flushed_offset());
        for [segment, next] in self.segments_from(flushed).array_windows() {
            let end = SegmentEnd { base_offset: segment.base_offset, end_offset: next.base_offset };
            let is_recorded = self.segment_ends.lock().contains(&end);
            if segment.base_offset >= contiguous && !is_recorded {
                self.record_end(end)?;
            }
        }
        Ok(())
    }

    fn record_end(&self, end: SegmentEnd) -> Result<(), LogError> {
        let path = self.dir.join(end.file_name());
        let created = self.world.disk.open(&path, OpenMode::ReadWrite);
        created.map_err(|error| LogError::io("creating", &path, error))?;
        self.segment_ends.lock().insert(end);
        self.sync_dir().map_err(|error| self.fail(error))
    }

    /// Durably removes the records whose end offset matches. The flush lock is held, unless the log is being opened.
    pub(crate) fn remove_segment_ends(&self, matches: impl Fn(i64) -> bool) -> Result<(), LogError> {
        let removed: Vec<SegmentEnd> =
            self.segment_ends.lock().extract_if(.., |end| matches(end.end_offset)).collect();
        removed.iter().try_for_each(|end| self.remove_file(&self.dir.join(end.file_name())))?;
        if removed.is_empty() { Ok(()) } else { self.sync_dir() }
    }
}
