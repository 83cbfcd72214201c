//! Finds out whether two replicas hold different records at the same offset and leader epoch.
//!
//! A follower takes a few samples of its log, and the leader compares them with its own: by writer ID where both know it
//! (see `writers`), and by batch header.
//!
//! Invariant: only evidence of two histories is a conflict. Compaction, retention, a missing writer ID and a corrupt batch are none.
//! Tested in `crates/log/tests/suite/histories.rs`.
use crate::error::LogError;
use crate::header::BatchHeader;
use crate::partition_log::Log;
use crate::read::ReadLimits;

/// For how many of the newest epochs a thorough comparison has a sample.
const EPOCHS_SAMPLED: usize = 8;
/// The most samples that are compared: one for each of these epochs, and one for the last record.
pub const SAMPLES_MAX: usize = EPOCHS_SAMPLED + 1;

/// What a log knows about the record at one offset.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Sample {
    pub offset: i64,
    /// Its leader epoch.
    pub epoch: i32,
    /// The process that appended it, if that is known.
    pub writer_id: Option<i64>,
    /// The header of its batch, if that was looked up.
    pub header: Option<BatchHeader>,
}

/// Evidence that two logs differ.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Conflict {
    /// The offset of the sample that differs.
    pub offset: i64,
    /// Where this log's writer of that offset began. The other log needs to be truncated no further for this conflict.
    pub start_offset: i64,
}

impl Log {
    /// Samples of the records below `end`, in offset order: the last one, and if `is_thorough` the first one of each recent epoch.
    /// The last one usually needs no disk access.
    pub fn samples(&self, end: i64, is_thorough: bool) -> Vec<Sample> {
        let mut epochs = self.leader_epochs();
        epochs.retain(|entry| entry.start_offset < end);
        // A tiered log without local records knows only the epoch at its end.
        let Some(last_epoch) = epochs.last().map(|entry| entry.epoch).or(self.latest_epoch()) else {
            return Vec::new();
        };
        let sampled = &epochs[epochs.len().saturating_sub(if is_thorough { EPOCHS_SAMPLED } else { 0 })..];
        let firsts = sampled.iter().map(|entry| (entry.start_offset, entry.epoch));
        let places = firsts.filter(|(offset, _)| *offset < end - 1).chain([(end - 1, last_epoch)]);
        let sample = |(offset, epoch)| {
            let writer_id = self.writers.read().at(offset, epoch).map(|span| span.writer_id);
            let needs_header = writer_id.is_none() || epoch == last_epoch;
            Sample {
                offset,
                epoch,
                writer_id,
                header: needs_header.then(|| self.header_at(offset)).flatten(),
            }
        };
        places.map(sample).filter(|sample| sample.writer_id.is_some() || sample.header.is_some()).collect()
    }

    /// The first of another log's samples that contradicts this log. It may block on the disk.
    pub fn find_conflict(&self, samples: &[Sample]) -> Result<Option<Conflict>, LogError> {
        let end = self.log_end_offset();
        for sample in samples.iter().take(SAMPLES_MAX).filter(|sample| (0..end).contains(&sample.offset)) {
            let own = self.writers.read().at(sample.offset, sample.epoch);
            let has_other_writer =
                own.zip(sample.writer_id).is_some_and(|(own, other)| own.writer_id != other);
            let has_other_batch = || {
                let own = |other: BatchHeader| Some((self.header_at(sample.offset)?, other));
                sample.header.and_then(own).is_some_and(|(own, other)| !may_be_same_batch(&own, &other))
            };
            if !has_other_writer {
                if !has_other_batch() {
                    continue;
                }
                self.verify_batch(sample.offset)?;
            }
            let start_offset = own.map_or(0, |span| span.start_offset).max(self.writer_start(sample.offset));
            return Ok(Some(Conflict { offset: sample.offset, start_offset }));
        }
        Ok(None)
    }

    /// The sample of a conflict that is an ordinary divergence: this log has a record of another leader epoch there. Leader epochs
    /// normally show that, but this log has deleted all sampled offsets and forgotten their epochs.
    pub fn as_divergence(&self, conflict: Conflict, samples: &[Sample]) -> Option<Sample> {
        let sample = samples.iter().find(|sample| sample.offset == conflict.offset)?;
        let start = self.log_start_offset();
        let are_deleted = samples.iter().all(|sample| sample.offset < start);
        (are_deleted && self.header_at(sample.offset)?.partition_leader_epoch != sample.epoch)
            .then_some(*sample)
    }

    /// This log's leader epoch at the first sample whose batch has a higher one, if only this log has a writer span to confirm its epoch.
    /// Unless the samples have a conflict, the other log then has the same batch with a corrupt epoch.
    pub fn find_raised_epoch(&self, samples: &[Sample]) -> Option<i32> {
        let end = self.log_end_offset();
        let is_unconfirmed = |sample: &&Sample| {
            sample.writer_id.is_none()
                && sample.header.is_some_and(|it| it.partition_leader_epoch == sample.epoch)
        };
        samples.iter().filter(is_unconfirmed).find_map(|sample| {
            let own =
                self.epoch_at(sample.offset).filter(|own| *own < sample.epoch && sample.offset < end)?;
            self.writers.read().at(sample.offset, own).map(|span| span.epoch)
        })
    }

    /// The offset from which the leader that wrote `offset` wrote all records up to it, as far as this log knows. 0 if it does not.
    pub fn writer_start(&self, offset: i64) -> i64 {
        let epochs = self.leader_epochs();
        let Some(epoch) = epochs.iter().rfind(|entry| entry.start_offset <= offset) else { return 0 };
        let span = self.writers.read().at(offset, epoch.epoch);
        span.map_or(0, |span| span.start_offset).max(epoch.start_offset)
    }

    /// Verifies the batch that contains `offset`, if the log has it.
    ///
    /// # Errors
    /// Corruption, which is also recorded, or an I/O error.
    pub fn verify_batch(&self, offset: i64) -> Result<(), LogError> {
        if !(self.log_start_offset()..self.log_end_offset()).contains(&offset) {
            return Ok(());
        }
        self.read_verified(offset, ReadLimits { max_bytes: 1, at_least_one: true, until: i64::MAX }).map(drop)
    }

    /// The unverified header of the batch that contains `offset`. Reads and the scrub report a batch that cannot be found.
    fn header_at(&self, offset: i64) -> Option<BatchHeader> {
        let contains = |header: &BatchHeader| (header.base_offset..=header.last_offset()).contains(&offset);
        let last = self.writer.lock().last_header.filter(contains);
        last.or_else(|| Some(self.segment_at(offset)?.locate(offset).ok()??.header).filter(contains))
    }
}

/// Whether both batches can be copies of one. Compaction keeps a batch's offsets and producer, and changes its CRC only if it
/// removes a record or sets a delete horizon.
pub fn may_be_same_batch(one: &BatchHeader, other: &BatchHeader) -> bool {
    let identity = |it: &BatchHeader| {
        (it.base_offset, it.last_offset_delta, it.producer_id, it.producer_epoch, it.base_sequence)
    };
    let is_original = |it: &BatchHeader| {
        i64::from(it.record_count) == i64::from(it.last_offset_delta) + 1 && it.delete_horizon_ms().is_none()
    };
    identity(one) == identity(other) && (one.crc == other.crc || !is_original(one) || !is_original(other))
}
