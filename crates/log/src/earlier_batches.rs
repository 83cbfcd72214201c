//! Reads a producer's earlier batches from the log. A snapshot has only the last one, but a producer can retry five.
//!
//! Without them, a retry after a restart would be out of order. That is fatal for librdkafka, and Java's producer sends duplicates.
//! Tested in `crates/log/tests/suite/producers.rs`.
use crate::error::LogError;
use crate::partition_log::Log;
use crate::producer::Producers;
use crate::scan::Step;

/// The most batch headers that one search reads. It holds the append lock.
const HEADERS_MAX: usize = 10_000;
/// The number of offsets that are read first. Each further range is twice as long.
const FIRST_RANGE: i64 = 64;

impl Log {
    /// Completes the batches that are kept for a producer. The append lock must be held.
    #[cold]
    pub(crate) fn read_earlier_batches(&self, producers: &mut Producers, id: i64) -> Result<(), LogError> {
        let Some(mut end) = producers.incomplete_before(id) else { return Ok(()) };
        let (start, mut length, mut headers) = (self.log_start_offset(), FIRST_RANGE, 0);
        while end > start && producers.incomplete_before(id).is_some() {
            let range = end.saturating_sub(length).max(start)..end;
            let mut own = Vec::new();
            for segment in self.segments_from(range.start).iter().take_while(|it| it.base_offset < end) {
                let mut scan = segment.headers_from(range.start.max(segment.base_offset))?;
                while let Step::Found(found) = scan.step().map_err(|error| segment.io("reading", error))?
                    && found.header.base_offset < end
                {
                    let header = found.header;
                    headers += 1;
                    if headers > HEADERS_MAX {
                        return Ok(());
                    }
                    if header.producer_id == id && !header.is_control() && range.contains(&header.base_offset)
                    {
                        own.push(header);
                    }
                }
            }
            own.iter().rev().for_each(|header| producers.add_earlier_batch(header));
            (end, length) = (range.start, length.saturating_mul(2));
        }
        Ok(())
    }
}
