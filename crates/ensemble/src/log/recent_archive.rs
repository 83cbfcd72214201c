//! Serves consumers the changes of the last day from the archive, so that a snapshot does not remove a deletion that they have not read.
//!
//! To a consumer the topic has three parts: the records of a snapshot that precede the recent segments, those segments, and the log.
//!
//! Invariants: the recent segments are contiguous and reach the start of the log. No read of the snapshot moves a consumer past their
//! start. Only verified batches are served. Tested in `crates/ensemble/tests/suite/view.rs`.
use crate::log::{Chunks, ZnodeLog, segment_path};
use crate::retained_log::invalid;
use base::{Mutex, OpenMode};
use bytes::Bytes;
use log::{Batch, BatchBuilder, CheckedBatches, ReadLimits, Scratch};
use std::io;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

/// How long a change stays readable: the default of `delete.retention.ms` in Kafka.
const READABLE_MS: i64 = 24 * 3_600_000;
/// A segment that was read within this time stays readable for up to twice as long, because a new consumer starts with the oldest one.
const IN_USE_MS: u64 = 600_000;
/// The maximum size of one read, unless its first batch is larger.
const READ_BYTES_MAX: usize = 1 << 20;

/// An archived segment that consumers can read.
pub(super) struct RecentSegment {
    offsets: Range<i64>,
    /// The offset and the file position at the end of each chunk that has been read so far. Archived segments have no index files.
    index: Mutex<Vec<(i64, u64)>>,
    /// When it was last read, in monotonic milliseconds; 0 if never.
    read_ms: AtomicU64,
}

impl ZnodeLog {
    /// Makes a segment readable that has just been archived.
    pub(super) fn add_recent_segment(&self, offsets: Range<i64>) {
        let mut segments = self.recent_segments.write();
        if segments.last().is_some_and(|last| last.offsets.end != offsets.start) {
            segments.clear();
        }
        segments.push(Arc::new(RecentSegment {
            offsets,
            index: Mutex::default(),
            read_ms: AtomicU64::new(0),
        }));
    }

    /// Stops serving the segments that retention has deleted, and those whose changes are all older than a day. It blocks.
    pub(crate) fn expire_recent_segments(&self, now_ms: i64) -> io::Result<()> {
        let catalog = self.catalog()?;
        let archived = catalog.archived_segments.first().map(|offsets| offsets.start);
        let retained = archived.or(catalog.live_segments.first().copied()).unwrap_or(0);
        self.recent_segments.write().retain(|segment| segment.offsets.start >= retained);
        let monotonic_ms = self.world.clock.monotonic_ms();
        loop {
            let Some(oldest) = self.recent_segments.read().first().cloned() else { return Ok(()) };
            let read_ms = oldest.read_ms.load(Relaxed);
            let is_in_use = read_ms > 0 && monotonic_ms.saturating_sub(read_ms) < IN_USE_MS;
            let readable_ms = if is_in_use { 2 * READABLE_MS } else { READABLE_MS };
            if self
                .time_at(oldest.offsets.end)
                .is_none_or(|end_ms| now_ms.saturating_sub(end_ms) < readable_ms)
            {
                return Ok(());
            }
            self.recent_segments.write().retain(|segment| !Arc::ptr_eq(segment, &oldest));
        }
    }

    /// The offset from which consumers get every change.
    pub(crate) fn changes_start(&self) -> i64 {
        let log_start = self.log.log_start_offset();
        match &self.recent_segments.read()[..] {
            // There is a gap after a snapshot from the leader has replaced the log.
            [.., last] if last.offsets.end < log_start => log_start,
            [first, ..] => first.offsets.start.min(log_start),
            [] => log_start,
        }
    }

    /// The end of the recent segment that contains `offset`.
    pub(super) fn recent_segment_end(&self, offset: i64) -> Option<i64> {
        self.recent_segment(offset).map(|segment| segment.offsets.end)
    }

    /// Like [`ZnodeLog::read`], but with every change from [`ZnodeLog::changes_start`] or `start_min` on, whichever is higher.
    pub(crate) fn read_changes(
        &self,
        start_min: i64,
        offset: i64,
        limits: ReadLimits,
    ) -> io::Result<Vec<Bytes>> {
        let ReadLimits { max_bytes, at_least_one, until } = limits;
        loop {
            let log_start = self.log.log_start_offset();
            let start = (offset < log_start).then(|| self.changes_start().max(start_min));
            let read = match start.filter(|start| *start < log_start) {
                Some(start) => self.read_before_log(start, offset, limits),
                None => self.read(offset, until, max_bytes, at_least_one),
            };
            // Otherwise a segment was archived meanwhile, and the snapshot may have been read in its place.
            if self.log.log_start_offset() == log_start {
                return read;
            }
        }
    }

    fn read_before_log(&self, start: i64, offset: i64, limits: ReadLimits) -> io::Result<Vec<Bytes>> {
        if offset < start {
            let head = self.head_before(self.log.log_start_offset());
            let head = head.ok_or_else(|| io::Error::other("the snapshot of __znodes is missing"))?;
            match self.read_snapshot_batches(&head, offset, limits.max_bytes, limits.at_least_one)? {
                Some(batches) if batches.is_empty() => return Ok(Vec::new()),
                Some(batches) => {
                    let before = batches_before(batches, start)?;
                    if !before.is_empty() {
                        return Ok(before);
                    }
                }
                None => {}
            }
        }
        let from = offset.max(start);
        if let Some(segment) = self.recent_segment(from) {
            segment.read_ms.store(self.world.clock.monotonic_ms().max(1), Relaxed);
        }
        let mut chunks = self.read_recent(from, limits.max_bytes)?;
        if !limits.at_least_one && chunks.iter().map(Bytes::len).sum::<usize>() > limits.max_bytes {
            chunks.clear();
        }
        Ok(chunks)
    }

    /// Reads from the batch that contains `offset`, which is in a recent segment. The result has at least one batch.
    pub(super) fn read_recent(&self, offset: i64, max_bytes: usize) -> io::Result<Vec<Bytes>> {
        let mut from = offset;
        let chunks = loop {
            let Some(segment) = self.recent_segment(from) else {
                break self.batch_at(from).map(|batch| batch.to_bytes()).into_iter().collect();
            };
            let chunks = self.read_segment(&segment, from, max_bytes.min(READ_BYTES_MAX)).inspect_err(|error| {
                if ![io::ErrorKind::WouldBlock, io::ErrorKind::NotFound].contains(&error.kind()) {
                    let file = segment_path(self.dir(), &segment.offsets);
                    tracing::error!(
                        file = %file.display(), %error,
                        "consumers of __znodes cannot read this history file; restore it, or delete it to give up the history up to its end"
                    );
                }
            })?;
            if !chunks.is_empty() {
                break chunks;
            }
            // A segment before a jump ends early, and the next one begins with the jump.
            from = segment.offsets.end;
        };
        match chunks.first().and_then(|chunk| Batch::parse_one(chunk).ok()) {
            Some(first) if first.start_offset() <= offset => Ok(chunks),
            _ => Err(invalid(format!("offset {offset} is missing from the history of __znodes"))),
        }
    }

    fn recent_segment(&self, offset: i64) -> Option<Arc<RecentSegment>> {
        let segments = self.recent_segments.read();
        let found = segments.get(segments.partition_point(|segment| segment.offsets.end <= offset));
        found.filter(|segment| segment.offsets.contains(&offset)).cloned()
    }

    fn read_segment(&self, segment: &RecentSegment, offset: i64, max_bytes: usize) -> io::Result<Vec<Bytes>> {
        let (mut next, position) = {
            let index = segment.index.lock();
            let before = &index[..index.partition_point(|(end, _)| *end <= offset)];
            before.last().copied().unwrap_or((segment.offsets.start, 0))
        };
        let file = self.world.disk.open(&segment_path(self.dir(), &segment.offsets), OpenMode::Read)?;
        let (mut chunks, mut found, mut size) = (Chunks::at(file, position)?, Vec::new(), 0);
        while let Some(chunk) = chunks.next()? {
            let (mut wanted, mut is_full) = (0..0, false);
            for batch in CheckedBatches::new(chunk.clone()) {
                let corrupt = || invalid(format!("the batch at offset {next} is corrupt"));
                let batch = batch.map_err(|_| corrupt())?;
                // The CRC does not cover the base offset.
                if batch.start_offset() != next && batch.header().base_offset != next {
                    return Err(corrupt());
                }
                next = batch.header().next_offset();
                is_full = size > 0 && size + batch.size() > max_bytes;
                if is_full {
                    break;
                }
                wanted.end += batch.size();
                if next <= offset {
                    wanted.start = wanted.end;
                } else {
                    size += batch.size();
                }
            }
            // A slice would keep the whole chunk in memory, which the budget for responses does not know of.
            found.extend((!wanted.is_empty()).then(|| Bytes::copy_from_slice(&chunk[wanted])));
            if is_full {
                break;
            }
            let mut index = segment.index.lock();
            if index.last().is_none_or(|(end, _)| *end < next) {
                index.push((next, chunks.position()));
            }
        }
        Ok(found)
    }

    /// The time of the batch at an offset of a recent segment or of the log.
    fn time_at(&self, offset: i64) -> Option<i64> {
        let chunks = self.read_recent(offset, 1).ok()?;
        Some(Batch::parse_one(chunks.first()?).ok()?.header().max_timestamp)
    }

    /// The first transaction of the recent segments at or after a time: (offset, timestamp).
    pub(super) fn find_recent_timestamp(&self, timestamp_ms: i64) -> io::Result<Option<(i64, i64)>> {
        let (start, end) = (self.changes_start(), self.log.log_start_offset());
        let segments = self.recent_segments.read().clone();
        let is_earlier = |segment: &Arc<RecentSegment>| {
            self.time_at(segment.offsets.end).is_some_and(|end_ms| end_ms < timestamp_ms)
        };
        let first = segments.get(segments.partition_point(is_earlier));
        let mut next = first.map_or(end, |segment| segment.offsets.start).max(start);
        while next < end {
            for batch in self.read_recent(next, READ_BYTES_MAX)?.into_iter().flat_map(Batch::iter) {
                let header = *batch.map_err(invalid)?.header();
                if header.max_timestamp >= timestamp_ms && !header.is_control() {
                    return Ok(Some((header.base_offset, header.max_timestamp)));
                }
                next = header.next_offset();
            }
        }
        Ok(None)
    }
}

/// The part of a snapshot's batches that precedes `end`. A batch that reaches further is cut, so that a consumer continues at `end`.
fn batches_before(batches: Bytes, end: i64) -> io::Result<Vec<Bytes>> {
    let (mut size, mut cut) = (0, None);
    for batch in Batch::iter(batches.clone()) {
        let batch = batch.map_err(invalid)?;
        let header = batch.header();
        if header.last_offset() < end {
            size += batch.size();
            continue;
        }
        if header.base_offset < end {
            let (mut builder, mut scratch) =
                (BatchBuilder::in_place_of(header).last_offset(end - 1), Scratch::new());
            for record in batch.records(&mut scratch).map_err(invalid)? {
                let record = record.map_err(invalid)?;
                if record.offset < end {
                    builder.append_view(&record).map_err(invalid)?;
                }
            }
            cut = Some(builder.build().map_err(invalid)?.to_bytes());
        }
        break;
    }
    Ok((size > 0).then(|| batches.slice(..size)).into_iter().chain(cut).collect())
}
