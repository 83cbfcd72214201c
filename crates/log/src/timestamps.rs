//! Offset lookup by time: the first record at or after a timestamp, and the record with the largest timestamp (ListOffsets).
use crate::batch::Batch;
use crate::error::LogError;
use crate::header::NO_TIMESTAMP;
use crate::partition_log::Log;
use crate::records::{RecordFault, Scratch};
use crate::segment::Segment;
use std::sync::Arc;

/// A record found by time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TimestampOffset {
    /// The record's timestamp.
    pub timestamp: i64,
    pub offset: i64,
    /// Epoch of the leader that appended it, or -1.
    pub leader_epoch: i32,
}

impl Log {
    /// The first record, in offset order, whose timestamp is at least `timestamp`. Decompresses only batches whose maximum
    /// timestamp is at least that.
    pub fn offset_for_timestamp(&self, timestamp: i64) -> Result<Option<TimestampOffset>, LogError> {
        self.check_open()?;
        self.confirming(|reached| self.first_at(timestamp, reached))
    }

    fn first_at(&self, timestamp: i64, reached: &mut i64) -> Result<Option<TimestampOffset>, LogError> {
        let start = self.log_start_offset();
        for segment in self.segments_from(start) {
            if segment.size() == 0 || segment.max_timestamp()?.timestamp < timestamp {
                continue;
            }
            if let Some(found) = first_in_segment(self, &segment, timestamp, start, reached)? {
                return Ok(Some(found));
            }
        }
        Ok(None)
    }

    /// The first record with the largest timestamp of the log.
    pub fn max_timestamp_offset(&self) -> Result<Option<TimestampOffset>, LogError> {
        self.check_open()?;
        self.confirming(|reached| self.first_at_max(reached))
    }

    fn first_at_max(&self, reached: &mut i64) -> Result<Option<TimestampOffset>, LogError> {
        let start = self.log_start_offset();
        let mut newest: Option<(i64, Arc<Segment>)> = None;
        for segment in self.segments_from(start) {
            let max = segment.max_timestamp()?.timestamp;
            if max > NO_TIMESTAMP && newest.as_ref().is_none_or(|(timestamp, _)| max > *timestamp) {
                newest = Some((max, segment));
            }
        }
        let Some((timestamp, segment)) = newest else { return Ok(None) };
        first_in_segment(self, &segment, timestamp, start, reached)
    }
}

/// The first record of a segment at or after both `timestamp` and `start`.
fn first_in_segment(
    log: &Log,
    segment: &Segment,
    timestamp: i64,
    start: i64,
    reached: &mut i64,
) -> Result<Option<TimestampOffset>, LogError> {
    *reached = segment.base_offset;
    *reached = segment.older_until(timestamp)?.max(start);
    let mut scan = log.scan_from(segment, *reached)?;
    while let Some((position, batch)) = scan.step()? {
        // Its CRC is right, so every replica has the same bytes and fetching them again would not help.
        let invalid = |fault| LogError::bad_file(segment.path(), format!("at byte {position}: {fault}"));
        if let Some(record) = first_in_batch(&batch, timestamp, start).map_err(invalid)? {
            return Ok(Some(record));
        }
        *reached = batch.header().next_offset();
    }
    Ok(None)
}

/// The first record of a batch whose timestamp is at least `timestamp` and whose offset is at least `start`.
pub fn first_in_batch(
    batch: &Batch,
    timestamp: i64,
    start: i64,
) -> Result<Option<TimestampOffset>, RecordFault> {
    if batch.header().max_timestamp < timestamp || batch.header().last_offset() < start {
        return Ok(None);
    }
    let mut scratch = Scratch::new();
    for record in batch.records(&mut scratch)? {
        let record = record?;
        if record.timestamp >= timestamp && record.offset >= start {
            let leader_epoch = batch.header().partition_leader_epoch;
            return Ok(Some(TimestampOffset {
                timestamp: record.timestamp,
                offset: record.offset,
                leader_epoch,
            }));
        }
    }
    Ok(None)
}
