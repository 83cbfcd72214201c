//! Distinguishes a retried transactional batch from a new one with the same producer epoch and sequence numbers.
//!
//! A coordinator that has lost the end of its log grants producer epochs again. If a new batch were acknowledged as a duplicate, its records
//! would be lost, and its commit would apply to those of the earlier transaction.
use crate::batch::Batch;
use crate::error::LogError;
use crate::partition_log::Log;
use crate::read::ReadLimits;

impl Log {
    /// Rejects `batch` if the batch at `offset` is of an earlier leader epoch and has other records. The append lock must not be held.
    #[cold]
    pub(crate) fn check_repetition(
        &self,
        batch: &Batch,
        offset: i64,
        leader_epoch: i32,
    ) -> Result<(), LogError> {
        if offset < self.log_start_offset() || self.epoch_at(offset) == Some(leader_epoch) {
            return Ok(());
        }
        let stored =
            self.read_batches(offset, ReadLimits { max_bytes: 1, at_least_one: true, until: i64::MAX })?;
        if stored
            .first()
            .is_none_or(|stored| stored.header().base_offset != offset || stored.body() == batch.body())
        {
            return Ok(());
        }
        let (producer_id, got) = (batch.header().producer_id, batch.header().base_sequence);
        let expected = self.producer(producer_id).map_or(0, |entry| entry.last_sequence().saturating_add(1));
        Err(LogError::OutOfOrderSequence { producer_id, offset: self.log_end_offset(), got, expected })
    }
}
