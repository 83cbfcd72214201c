//! Compares `leader-epoch-checkpoint` with the leader epochs of the batches when a log is opened.
//!
//! No checksum covers either of them, and a leader with wrong epochs makes intact followers truncate committed records.
use crate::epochs::LeaderEpochs;
use crate::error::LogError;
use crate::header::{BatchHeader, NO_LEADER_EPOCH};
use crate::partition_log::Log;

/// How many of a partition's latest epochs are checked. In-sync followers never query older ones, which are left to the scrub.
const EPOCHS_CHECKED: usize = 2;

/// The comparison for a log that is read completely, and in which each epoch starts with a control batch.
#[derive(Default)]
pub(crate) struct EpochComparison {
    of_batches: LeaderEpochs,
    mismatches: u64,
    /// The offset of the last batch that differs.
    suspect: Option<i64>,
    /// Whether the batches also contradict each other.
    is_inconsistent: bool,
}

impl EpochComparison {
    pub(crate) fn note(&mut self, header: &BatchHeader, stored: &LeaderEpochs) {
        let (epoch, offset) = (header.partition_leader_epoch, header.base_offset);
        let previous = self.of_batches.latest().map_or(epoch, |latest| latest.epoch);
        self.is_inconsistent |= epoch < previous || (epoch > previous && !header.is_control());
        self.of_batches.assign(epoch, offset);
        let expected = stored.epoch_at(offset);
        if expected != Some(epoch) && stored.latest().is_some() {
            self.mismatches += 1;
            self.suspect = expected.map(|_| offset);
        }
    }

    /// The offset of a batch that alone contradicts the checkpoint.
    pub(crate) fn corrupt_batch(&self) -> Option<i64> {
        self.suspect.filter(|_| self.mismatches == 1 && self.is_inconsistent)
    }

    /// The epochs of the batches, if the checkpoint is outdated or corrupt.
    pub(crate) fn correction(self) -> Option<LeaderEpochs> {
        (self.mismatches > 0).then_some(self.of_batches)
    }
}

impl Log {
    /// Records corruption if the batches at the boundaries of the newest epochs contradict the checkpoint. The append lock is held.
    pub(crate) fn check_epoch_boundaries(&self) {
        let (start, end) = (self.log_start_offset(), self.log_end_offset());
        let epochs = self.leader_epochs();
        let starts = epochs
            .iter()
            .rev()
            .take(EPOCHS_CHECKED)
            .map(|entry| entry.start_offset)
            .filter(|offset| *offset > start);
        let offsets = starts.flat_map(|offset| [offset, offset - 1]).chain([end - 1]);
        // If the checkpoint is wrong, it may be so from the first batch on.
        let offsets = offsets.chain([start].into_iter().filter(|_| self.corrupt_offset().is_some()));
        for offset in offsets.filter(|offset| (start..end).contains(offset)) {
            let Some(segment) = self.segment_at(offset) else { continue };
            // Reads and the scrub report a batch that cannot be found.
            let Ok(Some(found)) = segment.locate(offset) else { continue };
            let epoch = found.header.partition_leader_epoch;
            let expected = self.epoch_at(offset.max(found.header.base_offset));
            if let Some(expected) = expected.filter(|expected| epoch != *expected && epoch != NO_LEADER_EPOCH)
            {
                let reason =
                    format!("a batch has leader epoch {epoch}, but leader-epoch-checkpoint says {expected}");
                self.record_corruption(offset, &LogError::corrupt(segment.path(), found.position, reason));
            }
        }
    }
}
