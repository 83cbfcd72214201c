//! Reading: locates the batches for a fetch response, and returns either their bytes or a file range for zero-copy sending.
//!
//! A read returns complete batches of one segment. Locating them reads no bodies: nothing at the tail, and elsewhere only the
//! indexes and the headers between two index entries. Batches are then verified, unless they were just written or verified. A
//! read ends before a corrupt batch, and fails if it starts with one.
use crate::batch::Batch;
use crate::checked::CheckedBatches;
use crate::error::LogError;
use crate::partition_log::Log;
use crate::scan::Located;
use crate::segment::Segment;
use crate::tail::Run;
use crate::verify::VerifiedScan;
use bytes::Bytes;
use std::fs;
use std::os::fd::{AsFd, BorrowedFd};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

/// The minimum size in bytes for zero-copy. Below it, copying is cheaper than an additional system call.
const ZERO_COPY_BYTES_MIN: usize = 16 << 10;
/// The size up to which [`Log::lend_recent`] copies. A response of this size stays in the CPU's cache anyway.
const RECENT_COPY_BYTES_MAX: usize = 128 << 10;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ReadLimits {
    /// The maximum number of bytes.
    pub max_bytes: usize,
    /// Return the first batch even if it is larger than `max_bytes`.
    pub at_least_one: bool,
    /// Batches at or after this offset are not returned: the high watermark for consumers, [`i64::MAX`] for replicas.
    pub until: i64,
}

/// Batches as they are stored in the log.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct FetchData {
    /// The bytes, to be sent in order. They start with the batch that contains the requested offset. The last batch is complete
    /// unless the log was truncated during the read.
    pub chunks: Vec<Bytes>,
    /// The sum of the chunks' sizes.
    pub size: usize,
    /// The offset for the next read; `None` if there are no batches or the last one is partial.
    pub next_offset: Option<i64>,
}

/// A segment file, kept open while data is sent from it.
#[derive(Clone, Debug)]
pub struct ZeroCopyFile {
    pub(crate) file: Arc<fs::File>,
    pub(crate) cuts: Arc<AtomicU64>,
    /// The file's truncation count when this handle was created.
    pub(crate) truncations_at_start: u64,
}

impl ZeroCopyFile {
    /// Whether the file has not been truncated since this handle was created.
    pub fn is_intact(&self) -> bool {
        self.cuts.load(Ordering::Acquire) == self.truncations_at_start
    }
}

impl AsFd for ZeroCopyFile {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.file.as_fd()
    }
}

/// A file range of batches for zero-copy sending.
#[derive(Clone, Debug)]
pub struct ZeroCopyData {
    /// The file that contains them.
    pub file: ZeroCopyFile,
    /// Where they begin.
    pub position: u64,
    /// Their size in bytes.
    pub size: usize,
    /// The offset for the next read.
    pub next_offset: i64,
}

/// Batches for a response that supports zero-copy sending.
#[derive(Clone, Debug)]
pub enum ZeroCopyRead {
    /// The batches were copied, because they are small or the disk is not backed by OS files.
    Copied(FetchData),
    /// The batches are a range of a file.
    Lent(ZeroCopyData),
}

impl FetchData {
    /// Base offset of the first batch.
    pub fn base_offset(&self) -> Option<i64> {
        let first = self.chunks.first()?.first_chunk()?;
        Some(i64::from_be_bytes(*first))
    }

    /// All chunks in one piece (a copy unless there is one chunk).
    pub fn into_bytes(mut self) -> Bytes {
        match self.chunks.len() {
            0 => Bytes::new(),
            1 => self.chunks.remove(0),
            _ => self.chunks.concat().into(),
        }
    }
}

impl Run {
    #[inline]
    fn read(self) -> Result<FetchData, LogError> {
        if self.size == 0 {
            return Ok(FetchData::default());
        }
        if let Some(chunks) = self.chunks {
            return Ok(FetchData { chunks, size: self.size, next_offset: Some(self.next_offset) });
        }
        let bytes = self.segment.read(self.position, self.size)?;
        let (size, is_whole) = (bytes.len(), bytes.len() == self.size);
        Ok(FetchData { chunks: vec![bytes], size, next_offset: is_whole.then_some(self.next_offset) })
    }
}

impl Log {
    /// Reads batches, starting with the one that contains `offset`. A read never crosses a segment boundary, so less than
    /// `max_bytes` doesn't mean the end of the log. The result is empty at the log end offset, or between `until` and it.
    pub fn read(&self, offset: i64, limits: ReadLimits) -> Result<FetchData, LogError> {
        match self.find(offset, limits, usize::MAX, true)? {
            Some((run, _)) => run.read(),
            None => Ok(FetchData::default()),
        }
    }

    /// The offset at which [`Log::read`] would end, without reading the records. `None` if it would return nothing.
    pub fn read_end(&self, offset: i64, limits: ReadLimits) -> Result<Option<i64>, LogError> {
        Ok(self
            .find(offset, limits, 0, false)?
            .filter(|(run, _)| run.size > 0)
            .map(|(run, _)| run.next_offset))
    }

    /// Like [`Log::read`], but parsed. A batch that a concurrent truncation has cut off is left out.
    pub fn read_batches(&self, offset: i64, limits: ReadLimits) -> Result<Vec<Batch>, LogError> {
        self.parse_read(offset, self.read(offset, limits)?.into_bytes())
    }

    /// The whole batches of a verified read at `offset`.
    pub fn parse_read(&self, offset: i64, bytes: Bytes) -> Result<Vec<Batch>, LogError> {
        CheckedBatches::without_crc(bytes).collect::<Result<Vec<_>, _>>().map_err(|error| {
            LogError::CorruptRead { path: self.dir().to_owned(), offset, reason: error.to_string() }
        })
    }

    /// [`Log::read`] without verification, for a caller that checks the CRC and base offset of each batch itself.
    pub fn read_unverified(&self, offset: i64, limits: ReadLimits) -> Result<FetchData, LogError> {
        self.find(offset, limits, usize::MAX, false)?.map_or(Ok(FetchData::default()), |(run, _)| run.read())
    }

    /// The same, but it also verifies batches that were only just written. For data that leaves the replicas' protection.
    pub(crate) fn read_verified(&self, offset: i64, limits: ReadLimits) -> Result<FetchData, LogError> {
        self.check_open()?;
        let found =
            self.confirming(|reached| self.find_in_files(offset, limits, usize::MAX, true, reached))?;
        found.map_or(Ok(FetchData::default()), |(run, _)| run.read())
    }

    /// [`Log::read`] for a response that can be sent from files: what is not small is only found.
    pub fn lend(&self, offset: i64, limits: ReadLimits) -> Result<ZeroCopyRead, LogError> {
        self.lend_above(offset, limits, ZERO_COPY_BYTES_MIN - 1, ZERO_COPY_BYTES_MIN - 1)
    }

    /// [`Log::lend`] for a sender that reads the range itself. Only batches in the tail cache are lent, so exactly the same batches
    /// are verified as by [`Log::read`], and none is read twice.
    pub fn lend_recent(&self, offset: i64, limits: ReadLimits) -> Result<ZeroCopyRead, LogError> {
        self.lend_above(offset, limits, RECENT_COPY_BYTES_MAX, usize::MAX)
    }

    /// Lends batches of more than `recent_max` bytes if they are in the tail cache, and others of more than `older_max` bytes.
    fn lend_above(
        &self,
        offset: i64,
        limits: ReadLimits,
        recent_max: usize,
        older_max: usize,
    ) -> Result<ZeroCopyRead, LogError> {
        match self.find_with(offset, limits, recent_max, older_max, true)? {
            Some((run, Some(file))) if run.size > recent_max && run.chunks.is_none() => {
                Ok(ZeroCopyRead::Lent(ZeroCopyData {
                    file,
                    position: run.position,
                    size: run.size,
                    next_offset: run.next_offset,
                }))
            }
            Some((run, _)) => run.read().map(ZeroCopyRead::Copied),
            None => Ok(ZeroCopyRead::Copied(FetchData::default())),
        }
    }

    /// Locates the batches of a read, with their file if it supports zero-copy. Up to `copies_max` bytes come from the tail cache
    /// if present.
    pub(crate) fn find(
        &self,
        offset: i64,
        limits: ReadLimits,
        copies_max: usize,
        verify: bool,
    ) -> Result<Option<(Run, Option<ZeroCopyFile>)>, LogError> {
        self.find_with(offset, limits, copies_max, copies_max, verify)
    }

    /// [`Log::find`] with separate limits on copies, for batches in the tail cache and for older ones.
    fn find_with(
        &self,
        offset: i64,
        limits: ReadLimits,
        recent_max: usize,
        older_max: usize,
        verify: bool,
    ) -> Result<Option<(Run, Option<ZeroCopyFile>)>, LogError> {
        self.check_open()?;
        let (start, end) = (self.log_start_offset(), self.log_end_offset());
        if offset < start || offset > end {
            return Err(LogError::OffsetOutOfRange { offset, start, end });
        }
        let until = limits.until.min(end);
        if offset >= until {
            return Ok(None);
        }
        let portion = (limits.max_bytes, limits.at_least_one);
        {
            let mut tail = self.tail.lock();
            if let Some(run) = tail.read(offset, until, portion, recent_max) {
                // A truncation empties the cache under this lock before it shortens the file.
                let file = if run.size > recent_max { run.segment.lend() } else { None };
                return Ok(Some((run, file)));
            }
        }
        self.confirming(|reached| self.find_in_files(offset, limits, older_max, verify, reached))
    }

    /// The same for batches that are not in the tail cache. `reached` is for [`Log::confirming`].
    fn find_in_files(
        &self,
        offset: i64,
        limits: ReadLimits,
        copies_max: usize,
        verify: bool,
        reached: &mut i64,
    ) -> Result<Option<(Run, Option<ZeroCopyFile>)>, LogError> {
        let end = self.log_end_offset();
        let until = limits.until.min(end);
        let mut next = self.segment_at(offset).filter(|_| offset < until);
        while let Some(segment) = next {
            if segment.base_offset > offset {
                *reached = offset;
                self.check_gap(offset..segment.base_offset)?;
            }
            *reached = offset.max(segment.base_offset);
            let file = segment.lend();
            let Some(first) = segment.locate(offset)? else {
                self.verify_through(&segment, offset, u64::MAX)?;
                next = self.segment_after(&segment, offset);
                continue;
            };
            let mut run = run_from(&segment, &first, offset, until, (limits.max_bytes, limits.at_least_one))?;
            // A corrupt header before the trusted batches may have misled the search.
            let follows_gap = first.header.base_offset > offset;
            let has_zero_copy_handles = file.is_some() && run.size > copies_max;
            if run.size == 0 {
                if limits.at_least_one {
                    // A corrupt header can claim an offset beyond `until`, for which a reader would wait forever.
                    self.verify_through(&segment, offset, run.position)?;
                }
            } else if verify && (!has_zero_copy_handles || follows_gap || !self.is_trusted(&run)) {
                self.verify_run(&mut run, offset, has_zero_copy_handles)?;
            }
            // Retention may have deleted the segment since the first check.
            return match self.log_start_offset() {
                start if offset < start => Err(LogError::OffsetOutOfRange { offset, start, end }),
                _ => Ok(Some((run, file))),
            };
        }
        Ok(None)
    }

    fn is_trusted(&self, run: &Run) -> bool {
        let (positions, now_ms) =
            (run.position..run.position + run.size as u64, self.world.clock.monotonic_ms());
        self.corrupt_offset().is_none()
            && run.segment.trusted.lock().contains(positions, run.segment.size(), now_ms)
    }

    /// Shortens a run to its intact batches. Unless it is lent, it keeps the bytes that were verified.
    fn verify_run(&self, run: &mut Run, offset: i64, has_zero_copy_handles: bool) -> Result<(), LogError> {
        let segment = &*run.segment;
        let bytes =
            if has_zero_copy_handles { Bytes::new() } else { segment.read(run.position, run.size)? };
        let positions = run.position..run.position + run.size as u64;
        let mut scan =
            VerifiedScan::new(segment, positions, self.end_offset_of(segment)).with_bytes(bytes.clone());
        let mut next = scan.step()?;
        if let Some((_, first)) = &next
            && (first.header().base_offset > offset
                || first.header().next_offset() != scan.following_offset()?)
        {
            // A gap is left by compaction, or by a corrupt header that has misled the search.
            self.verify_through(segment, offset, run.position)?;
        }
        while let Some((_, batch)) = next {
            self.integrity.note_read(batch.header());
            run.size = (scan.position() - run.position) as usize;
            run.next_offset = batch.header().next_offset();
            // This lets the scan reuse its buffer.
            drop(batch);
            // The read that starts at a corrupt batch reports it.
            next = scan.step().unwrap_or(None);
        }
        if has_zero_copy_handles {
            let now_ms = self.world.clock.monotonic_ms();
            segment.trusted.lock().add_verified(run.position..run.position + run.size as u64, now_ms);
        }
        run.chunks = (bytes.len() >= run.size).then(|| vec![bytes.slice(..run.size)]);
        Ok(())
    }

    /// Verifies the batches from before `offset` up to the one at `position`.
    pub(crate) fn verify_through(
        &self,
        segment: &Segment,
        offset: i64,
        position: u64,
    ) -> Result<(), LogError> {
        let mut scan = self.scan_from(segment, offset)?;
        while scan.position() <= position && scan.step()?.is_some() {}
        Ok(())
    }

    /// The segment whose range holds `offset`, else the first one.
    pub(crate) fn segment_at(&self, offset: i64) -> Option<Arc<Segment>> {
        let segments = self.segments.read();
        let found = segments.range(..=offset).next_back().or_else(|| segments.first_key_value());
        found.map(|(_, segment)| segment.clone())
    }

    /// The successor of a segment that has no records from `offset` on. If the segment was replaced in the meantime, the search
    /// restarts, because compaction may have merged it with its successors.
    fn segment_after(&self, segment: &Arc<Segment>, offset: i64) -> Option<Arc<Segment>> {
        let segments = self.segments.read();
        let base = segment.base_offset;
        if segments.get(&base).is_some_and(|current| Arc::ptr_eq(current, segment)) {
            return segments.range(base.saturating_add(1)..).next().map(|(_, next)| next.clone());
        }
        drop(segments);
        self.segment_at(offset)
    }

    /// The segment whose range contains `offset`, and all later ones.
    pub(crate) fn segments_from(&self, offset: i64) -> Vec<Arc<Segment>> {
        let segments = self.segments.read();
        let floor = segments.range(..=offset).next_back().map_or(offset, |(base, _)| *base);
        segments.range(floor..).map(|(_, segment)| segment.clone()).collect()
    }
}

/// The batches from `first` on; an empty run if none of them may be returned.
fn run_from(
    segment: &Arc<Segment>,
    first: &Located,
    offset: i64,
    until: i64,
    (max_bytes, at_least_one): (usize, bool),
) -> Result<Run, LogError> {
    let run = |(end, next_offset): (u64, i64)| Run {
        segment: segment.clone(),
        position: first.position,
        size: (end - first.position) as usize,
        next_offset,
        chunks: None,
    };
    let size = first.header.size();
    if first.header.last_offset() >= until || (size > max_bytes && !at_least_one) {
        return Ok(run((first.position, offset)));
    }
    if size >= max_bytes {
        return Ok(run((first.end(), first.header.next_offset())));
    }
    let limit = first.position.saturating_add(max_bytes as u64);
    segment.end_below(first, limit, until).map(run)
}
