//! Finds the marker that precedes a producer's open transaction in a partition.
//!
//! In transaction version 1, only that marker's time tells the transaction's decision from those of the producer's earlier transactions.
//! Invariant: a marker that may have been deleted is never reported as absent, and no earlier one is reported in its place.
//! Tested in `crates/kafka/tests/it/power_loss.rs` and `testing/sim/regressions/failover-commits-by-an-earlier-decision.steps`.
use super::READ_BYTES;
use super::evidence::{OpenTransaction, UNKNOWN_MARKER_MS};
use log::{Log, LogError, ProducerEntry, ReadLimits};

/// How many offsets before a transaction are searched for the producer's previous marker at first; the range doubles until it is found.
const SEARCH_OFFSETS: i64 = 256;

/// A producer's marker in a partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::transactions) struct PreviousMarker {
    pub(super) producer_epoch: i16,
    pub(super) time_ms: i64,
}

impl PreviousMarker {
    /// Its time, if that can be compared with the times of this producer epoch's decisions. They increase only within an epoch: a marker
    /// of another epoch can have a timestamp from another broker's clock, or from before a clock was set back.
    pub(in crate::transactions) fn time_in_epoch(self, producer_epoch: i16) -> Option<i64> {
        (self.producer_epoch == producer_epoch).then_some(self.time_ms)
    }
}

/// The marker of the producer's previous transaction. Its time is [`UNKNOWN_MARKER_MS`] if the local log no longer has it.
pub(super) fn previous_marker(
    log: &Log,
    open: &OpenTransaction,
    entry: &ProducerEntry,
) -> Result<Option<PreviousMarker>, LogError> {
    let may_be_deleted = log.log_start_offset() > 0 && !is_first_of_epoch(log, open)?;
    if entry.coordinator_epoch < 0 && !may_be_deleted {
        return Ok(None);
    }
    let found = search(log, open.producer.id, open.first_offset, i64::MAX)?;
    if found.is_some() || !may_be_deleted {
        return Ok(found);
    }
    // After a DeleteRecords, a later marker than the snapshot's can be among the deleted batches of the first segment.
    let is_snapshot_current = log.segment_offsets().first().is_some_and(|it| *it >= log.log_start_offset());
    let saved = if is_snapshot_current { in_first_snapshot(log, open.producer.id)? } else { None };
    Ok(saved.or(Some(PreviousMarker { producer_epoch: open.producer.epoch, time_ms: UNKNOWN_MARKER_MS })))
}

/// The producer's last marker below the offset `until`, of those with a timestamp up to `latest_ms`.
pub(in crate::transactions) fn last_marker_before(
    log: &Log,
    producer_id: i64,
    until: i64,
    latest_ms: i64,
) -> Result<Option<PreviousMarker>, LogError> {
    let found = search(log, producer_id, until, latest_ms)?;
    if found.is_some() || log.config().local_retention.is_none() {
        return Ok(found);
    }
    // The marker may be only in the bucket. Decision times increase within a producer epoch, so a later marker there implies the
    // earlier ones of its epoch.
    let saved = in_first_snapshot(log, producer_id)?;
    Ok(saved.map(|it| PreviousMarker { time_ms: it.time_ms.min(latest_ms), ..it }))
}

/// Whether the transaction's first batch shows that the producer has written nothing else to the partition in its epoch.
fn is_first_of_epoch(log: &Log, open: &OpenTransaction) -> Result<bool, LogError> {
    if open.first_offset < log.log_start_offset() {
        return Ok(false);
    }
    let limits = ReadLimits { max_bytes: 1, at_least_one: true, until: log.log_end_offset() };
    let first = log.read_batches(open.first_offset, limits)?.into_iter().next();
    Ok(first.is_some_and(|batch| {
        batch.header().base_offset == open.first_offset && batch.header().base_sequence == 0
    }))
}

/// The marker that was the producer's last batch before the first local segment.
fn in_first_snapshot(log: &Log, producer_id: i64) -> Result<Option<PreviousMarker>, LogError> {
    let entry = log.producers_at(log.segment_offsets().first().copied().unwrap_or(0))?.0.remove(&producer_id);
    let ended = entry.filter(|it| it.coordinator_epoch >= 0 && it.transaction_first_offset.is_none());
    Ok(ended.map(|it| PreviousMarker { producer_epoch: it.epoch, time_ms: it.last_timestamp }))
}

/// Searches the local log backwards from `until` for the producer's last marker with a timestamp up to `latest_ms`.
fn search(
    log: &Log,
    producer_id: i64,
    mut until: i64,
    latest_ms: i64,
) -> Result<Option<PreviousMarker>, LogError> {
    let mut range = SEARCH_OFFSETS;
    while until > log.log_start_offset() {
        let from = until.saturating_sub(range).max(log.log_start_offset());
        let (mut offset, mut found) = (from, None);
        while offset < until {
            let batches =
                log.read_batches(offset, ReadLimits { max_bytes: READ_BYTES, at_least_one: true, until })?;
            let before = offset;
            for batch in batches {
                let header = batch.header();
                if header.is_control()
                    && header.producer_id == producer_id
                    && header.max_timestamp <= latest_ms
                {
                    found = Some(PreviousMarker {
                        producer_epoch: header.producer_epoch,
                        time_ms: header.max_timestamp,
                    });
                }
                offset = header.next_offset();
            }
            if offset <= before {
                // Compaction has removed the rest of the range.
                break;
            }
        }
        if found.is_some() {
            return Ok(found);
        }
        (until, range) = (from, range.saturating_mul(2));
    }
    Ok(None)
}
