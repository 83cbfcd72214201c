//! Reads a producer's earlier batches from the log. A snapshot has only the last one, but a producer can retry five.
//!
//! Without them, a retry after a restart would be out of order. That is fatal for librdkafka, and Java's producer sends duplicates.
//!
//! The search reads only headers. It verifies each batch that it keeps. If it does not find the retried batch, it also verifies the
//! batches that it has skipped, because a corrupt header may be the cause.
//! Tested in `crates/log/tests/suite/producers.rs` and `crates/log/tests/suite/corruption.rs`.
use crate::error::LogError;
use crate::header::BatchHeader;
use crate::partition_log::Log;
use crate::producer::Producers;
use crate::scan::{Located, Step};
use crate::segment::Segment;

/// The most batch headers that one search reads. It holds the append lock.
const HEADERS_MAX: usize = 10_000;
/// A range that begins after this many bytes of the search is verified only if it is known to be corrupt.
const VERIFIED_BYTES: usize = 32 << 20;
/// The number of offsets that are read first. Each further range is twice as long.
const FIRST_RANGE: i64 = 64;

impl Log {
    /// The base offset of the recent batch that has the producer ID, the epoch and the first sequence number of `retry`.
    ///
    /// # Errors
    /// An I/O error, or corruption that may hide that batch.
    pub fn find_original(&self, retry: &BatchHeader) -> Result<Option<i64>, LogError> {
        let producers = &mut self.writer.lock().producers;
        if producers.needs_earlier_batches(retry) {
            self.read_earlier_batches(producers, retry)?;
        }
        let entry = producers.entries().get(&retry.producer_id).filter(|it| it.epoch == retry.producer_epoch);
        let original =
            entry.and_then(|it| it.batches.iter().find(|it| it.first_sequence() == retry.base_sequence));
        Ok(original.map(|batch| batch.first_offset()))
    }

    /// Adds earlier batches to those that are kept for the producer of `retry`, back to its sequence number. The append lock must be held.
    ///
    /// # Errors
    /// An I/O error, or corruption that may hide the retried batch. The corruption is recorded, and the next retry searches again.
    #[cold]
    pub(crate) fn read_earlier_batches(
        &self,
        producers: &mut Producers,
        retry: &BatchHeader,
    ) -> Result<(), LogError> {
        let id = retry.producer_id;
        let Some(mut end) = producers.incomplete_before(id) else { return Ok(()) };
        let (start, mut length, mut headers, mut bytes) = (self.log_start_offset(), FIRST_RANGE, 0, 0);
        let mut to_verify = Vec::new();
        'search: while end > start {
            let range = end.saturating_sub(length).max(start)..end;
            let mut needs_verification = bytes < VERIFIED_BYTES;
            let (segments, mut own) = (self.segments_from(range.start), Vec::new());
            for segment in segments.iter().take_while(|it| it.base_offset < end) {
                let mut scan = segment.headers_from(range.start.max(segment.base_offset))?;
                loop {
                    let found = match scan.step().map_err(|error| segment.io("reading", error))? {
                        Step::Found(found) if found.header.base_offset < end => found,
                        step => {
                            needs_verification |= matches!(step, Step::Broken(_));
                            break;
                        }
                    };
                    let header = found.header;
                    headers += 1;
                    bytes += header.size();
                    if headers > HEADERS_MAX {
                        break 'search;
                    }
                    if header.producer_id == id && !header.is_control() && range.contains(&header.base_offset)
                    {
                        own.push((segment, found));
                    }
                }
            }
            for (segment, found) in own.iter().rev() {
                if !producers.precedes_oldest_batch(&found.header) {
                    continue;
                }
                if !self.is_intact(segment, found)? {
                    needs_verification = true;
                    continue;
                }
                producers.add_earlier_batch(&found.header);
                if !producers.needs_earlier_batches(retry) || producers.incomplete_before(id).is_none() {
                    return Ok(());
                }
            }
            (end, length) = (range.start, length.saturating_mul(2));
            if needs_verification {
                to_verify.push(range);
            }
        }
        for range in to_verify {
            let mut reached = range.start;
            let verified = self.verify_batches(range, &mut reached);
            verified.inspect_err(|error| self.record_corruption(reached, error))?;
        }
        producers.end_search(id);
        Ok(())
    }

    /// Whether a batch has the right CRC, and a base offset that agrees with its position and its neighbours.
    fn is_intact(&self, segment: &Segment, found: &Located) -> Result<bool, LogError> {
        let mut scan = self.scan_from(segment, found.header.base_offset)?;
        loop {
            match scan.step() {
                Ok(Some((position, _))) if position < found.position => {}
                Ok(Some((position, _))) => return Ok(position == found.position),
                Ok(None) | Err(LogError::Corrupt { .. }) => return Ok(false),
                Err(error) => return Err(error),
            }
        }
    }
}
