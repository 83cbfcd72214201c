//! Removes keys for which the log has no tombstone, because it is the copy of a log in which compaction has removed that.
//!
//! Segments are replaced one at a time, as in a cleaning. Invariants: readers, and a restart after a crash, find every other record at
//! all times. A key's earlier records are removed first, so no outdated value becomes its latest. Every batch keeps its header.
//! Tested in `crates/log/tests/suite/compaction.rs`.
use super::{WRITE_BYTES, corrupt, empty_batch, rebuild};
use crate::batch::Batch;
use crate::error::LogError;
use crate::offset_map::key_hash;
use crate::partition_log::Log;
use crate::records::{RecordView, Scratch};
use crate::segment::Segment;
use base::reserve::Priority;
use std::collections::BTreeMap;
use std::sync::Arc;

/// The [`key_hash`] of each deleted key, with the offset of the last record that its deletion covers.
pub type DeletedKeys = BTreeMap<u128, i64>;

impl Log {
    /// Removes the records of these keys, and sets their batches aside. Returns false if a truncation or a deletion has
    /// intervened, so that some may remain. The call can be repeated.
    pub fn remove_keys(&self, keys: &DeletedKeys) -> Result<bool, LogError> {
        let _cleaning = self.cleaning.lock();
        self.check_open()?;
        let (config, truncations) = (self.config(), self.writer.lock().truncations);
        let (last_offset, mut is_rolled) = (keys.values().copied().max().unwrap_or(-1), false);
        let segments: Vec<Arc<Segment>> = self.segments.read().values().cloned().collect();
        let mut filter =
            |segment: &Segment, position: u64, batch: Batch| -> Result<Option<Batch>, LogError> {
                let rest = without(&batch, keys).map_err(|reason| corrupt(segment, position, reason))?;
                Ok(Some(rest.unwrap_or(batch)))
            };
        for segment in segments.into_iter().take_while(|segment| segment.base_offset <= last_offset) {
            if !self.set_deleted_aside(&segment, keys, truncations)? {
                continue;
            }
            if !std::mem::replace(&mut is_rolled, true) {
                // Also for a closed segment: a replica that is later truncated to before the deletion then fetches everything again.
                self.roll()?;
                self.flush_rolled()?;
            }
            let group = [segment];
            let result = self.rewrite_or_discard(&group, &mut filter, &config, truncations)?;
            if !self.replace_group(&group, &result, 0, &config, truncations)? {
                return Ok(false);
            }
        }
        Ok(self.writer.lock().truncations == truncations)
    }

    /// Copies the batches of a segment that have deleted keys to `.set-aside` files. Returns whether there are any.
    fn set_deleted_aside(
        &self,
        segment: &Segment,
        keys: &DeletedKeys,
        truncations: u64,
    ) -> Result<bool, LogError> {
        let (mut scan, time_ms) = (self.scan_from(segment, segment.base_offset)?, self.world.clock.wall_ms());
        let (mut pending, mut first_offset, mut has_deleted) = (Vec::new(), 0, false);
        while let Some((position, batch)) = self.next_batch(segment, &mut scan, truncations)? {
            if without(&batch, keys).map_err(|reason| corrupt(segment, position, reason))?.is_none() {
                continue;
            }
            if !std::mem::replace(&mut has_deleted, true) {
                // Without space for the new segment, each attempt would leave another copy.
                let _admission = self.admit(Priority::Low, 2 * segment.size())?;
            }
            if pending.is_empty() {
                first_offset = batch.header().base_offset;
            }
            pending.extend_from_slice(&batch.to_bytes());
            if pending.len() >= 8 * WRITE_BYTES {
                self.set_aside_batches(first_offset, &std::mem::take(&mut pending), time_ms)?;
            }
        }
        if !pending.is_empty() {
            self.set_aside_batches(first_offset, &pending, time_ms)?;
        }
        Ok(has_deleted)
    }
}

/// The batch without the records of deleted keys; `None` if it has none.
fn without(batch: &Batch, keys: &DeletedKeys) -> Result<Option<Batch>, String> {
    let (header, mut scratch) = (batch.header(), Scratch::new());
    if header.is_control() {
        return Ok(None);
    }
    let records: Result<Vec<_>, _> = batch.records(&mut scratch).and_then(Iterator::collect);
    let mut records = records.map_err(|fault| fault.to_string())?;
    let is_deleted = |record: &RecordView<'_>| {
        record.key.and_then(|key| keys.get(&key_hash(key))).is_some_and(|last| record.offset <= *last)
    };
    let count = records.len();
    records.retain(|record| !is_deleted(record));
    match records.len() {
        kept if kept == count => Ok(None),
        0 => Ok(Some(empty_batch(header))),
        _ => {
            rebuild(header, &records, header.delete_horizon_ms()).map(Some).map_err(|error| error.to_string())
        }
    }
}
