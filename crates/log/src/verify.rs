//! A scan that returns only batches that are intact.
//!
//! The CRC does not cover a batch's base offset, so that is compared with the neighbouring batches. In a log without gaps this finds every
//! wrong base offset. Where compaction has left gaps, it finds every one that would overlap or reorder batches. The scrub and
//! compaction find the others with `offset_checksum`.
use crate::batch::Batch;
use crate::error::LogError;
use crate::header::{BatchHeader, HEADER_SIZE};
use crate::scan::{BatchScan, Step};
use crate::segment::Segment;
use bytes::Bytes;
use std::ops::Range;

/// Reads and verifies the batches in a range of a segment's file.
pub(crate) struct VerifiedScan<'a> {
    segment: &'a Segment,
    scan: BatchScan<'a>,
    /// The offset after the previous batch; unknown at the first batch of a scan that starts within the segment.
    expected: Option<i64>,
    /// The base offset of the next segment, or the log end offset.
    end_offset: i64,
}

impl<'a> VerifiedScan<'a> {
    pub(crate) fn new(segment: &'a Segment, positions: Range<u64>, end_offset: i64) -> VerifiedScan<'a> {
        let expected = (positions.start == 0).then_some(segment.base_offset);
        let scan = BatchScan::new(segment.file(), positions.start, positions.end);
        VerifiedScan { segment, scan, expected, end_offset }
    }

    /// Uses bytes that were already read from the start of the range.
    pub(crate) fn with_bytes(mut self, bytes: Bytes) -> VerifiedScan<'a> {
        self.scan.set_buffer(bytes);
        self
    }

    /// Where the next batch starts.
    pub(crate) fn position(&self) -> u64 {
        self.scan.position()
    }

    /// The offset after the last intact batch.
    pub(crate) fn reached_offset(&self) -> i64 {
        self.expected.unwrap_or(self.segment.base_offset)
    }

    /// The next batch and its position.
    pub(crate) fn step(&mut self) -> Result<Option<(u64, Batch)>, LogError> {
        let (segment, position) = (self.segment, self.position());
        let corrupt = |reason: String| Err(LogError::corrupt(segment.path(), position, reason));
        let mut batch = match self.scan.step().map_err(|error| segment.read_error(position, error))? {
            Step::Found((_, batch)) => batch,
            Step::End => return Ok(None),
            Step::Broken(reason) => return corrupt(reason),
        };
        let (base, next) = (batch.header().base_offset, batch.header().next_offset());
        if !batch.check_crc() {
            return corrupt(format!("the CRC of the batch at offset {base} is wrong"));
        }
        if self.expected != Some(base) {
            let lowest = self.expected.unwrap_or(segment.base_offset);
            if base < lowest {
                return corrupt(format!("a batch has base offset {base}; expected at least {lowest}"));
            }
            // The following base offset may be corrupt too.
            let following = self.following_offset()?.min(self.end_offset);
            if next > following {
                return corrupt(format!("the batch at offset {base} is followed by offset {following}"));
            }
        }
        self.expected = Some(next);
        Ok(Some((position, batch)))
    }

    /// The base offset of the batch after the last one returned, or the end offset if there is no readable one.
    pub(crate) fn following_offset(&self) -> Result<i64, LogError> {
        Ok(self.following_header()?.map_or(self.end_offset, |header| header.base_offset))
    }

    /// The unverified header after the last batch returned, if the segment has a readable one.
    pub(crate) fn following_header(&self) -> Result<Option<BatchHeader>, LogError> {
        let header = match self.scan.buffered() {
            buffered if buffered.len() >= HEADER_SIZE => BatchHeader::parse(buffered),
            _ if self.position() >= self.segment.size() => return Ok(None),
            _ => BatchHeader::parse(&self.segment.read(self.position(), HEADER_SIZE)?),
        };
        Ok(header.ok())
    }
}
