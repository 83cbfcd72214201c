//! Loads batches into the page cache before a fetch reads them, and verifies them in the same pass.
//!
//! Invariant: corruption is not reported here. The corrupt batch is untrusted afterwards, even if it is new, so the fetch finds it.
//! Tested in `crates/log/tests/suite/corruption.rs`.
use crate::error::LogError;
use crate::header::HEADER_SIZE;
use crate::partition_log::Log;
use crate::read::ReadLimits;
use crate::segment::Segment;
use crate::trusted::Trusted;
use crate::verify::VerifiedScan;
use std::ops::Range;
use std::sync::Arc;

/// The size of unverified reads, whose buffer should stay in the CPU cache.
const STEP_BYTES: usize = 64 << 10;

impl Log {
    /// Loads what a read at `offset` needs into the page cache. Returns the next offset and the size of that read.
    pub fn preload(&self, offset: i64, max_bytes: usize) -> Result<Option<(i64, usize)>, LogError> {
        self.check_open()?;
        let Some(segment) = self.segment_at(offset) else { return Ok(None) };
        // The search for the last batch comes afterwards, because a jump would interrupt the kernel's read-ahead.
        let verified = match segment.locate(offset).inspect_err(|_| self.revoke_trust(&segment))? {
            Some(first) => self.verify_ahead(&segment, first.position, max_bytes)?,
            None => 0,
        };
        let limits = ReadLimits { max_bytes, at_least_one: true, until: i64::MAX };
        let Some((run, _)) = self.find(offset, limits, 0, false)? else { return Ok(None) };
        let rest =
            if Arc::ptr_eq(&run.segment, &segment) { verified.max(run.position) } else { run.position };
        load(&run.segment, rest..run.position + (run.size + HEADER_SIZE) as u64)?;
        Ok((run.size > 0).then_some((run.next_offset, run.size)))
    }

    /// What came from the disk may differ from what was written or verified earlier, so fetches must verify it.
    fn revoke_trust(&self, segment: &Segment) {
        *segment.trusted.lock() = Trusted::new(segment.size(), self.world.clock.monotonic_ms());
        self.tail.lock().forget_through(segment.base_offset);
    }

    /// Verifies the batches that begin in the `max_bytes` from `start` on, and marks them as trusted. Returns their end.
    fn verify_ahead(&self, segment: &Segment, start: u64, max_bytes: usize) -> Result<u64, LogError> {
        let size = segment.size();
        let mut scan = VerifiedScan::new(segment, start..size, self.end_offset_of(segment));
        let mut end = start;
        while end - start < max_bytes as u64
            && let Ok(Some((position, batch))) = scan.step()
        {
            // Only the next batch can confirm the base offset of the first.
            if position == start && batch.header().next_offset() != scan.following_offset()? {
                break;
            }
            self.integrity.note_read(batch.header());
            end = scan.position();
        }
        if end < size && end - start < max_bytes as u64 {
            self.revoke_trust(segment);
        }
        segment.trusted.lock().add_verified(start..end, self.world.clock.monotonic_ms());
        Ok(end)
    }
}

/// Reads a range of a segment and discards the bytes.
fn load(segment: &Segment, range: Range<u64>) -> Result<(), LogError> {
    let end = range.end.min(segment.size());
    (range.start..end)
        .step_by(STEP_BYTES)
        .try_for_each(|position| segment.read(position, STEP_BYTES.min((end - position) as usize)).map(drop))
}
