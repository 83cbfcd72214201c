//! Compares `leader-epoch-checkpoint` with the leader epochs of the batches when a log is opened.
//!
//! No checksum covers either of them, and a leader with wrong epochs makes intact followers truncate committed records.
use crate::epochs::LeaderEpochs;
use crate::error::LogError;
use crate::examine::Examined;
use crate::header::{BatchHeader, NO_LEADER_EPOCH};
use crate::partition_log::Log;
use crate::segment::Segment;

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

impl Examined {
    /// Whether the first or last batch of a writer span has that span's epoch, but the checkpoint has another one there. It reads a
    /// batch header only where the spans and the checkpoint differ.
    pub(crate) fn has_wrong_epoch_checkpoint(&self) -> bool {
        let (spans, start, end) = (self.writers.all(), self.start_offset(), self.end_offset());
        let is_wrong = |offset: i64, epoch: i32| {
            // The checkpoint omits deleted records, and the log start offset can be outdated after a crash.
            let differs = self.epochs.epoch_at(offset).map_or(offset == end - 1, |listed| listed != epoch);
            let segment = self.segments.range(..=offset).next_back();
            differs && segment.and_then(|(_, segment)| batch_epoch(segment, offset)) == Some(epoch)
        };
        let ends = spans.iter().skip(1).map(|next| next.start_offset.min(end)).chain([end]);
        // If the epochs have ever gone back, the checkpoint has dropped the higher ones.
        spans.is_sorted_by_key(|span| span.epoch)
            && spans.iter().zip(ends).any(|(span, until)| {
                let first = span.start_offset.max(start);
                first < until && (is_wrong(first, span.epoch) || is_wrong(until - 1, span.epoch))
            })
    }

    /// Extends the checkpoint's first entry to the log start offset if the first and the last batch before it have its epoch.
    /// Either a flipped bit has raised the entry, or the log start offset is outdated. The scrub skips batches without an entry.
    pub(crate) fn extend_first_epoch(&mut self) {
        let start = self.start_offset();
        let Some(&first) = self.epochs.entries().first() else { return };
        let unlisted_end = first.start_offset.min(self.end_offset());
        let has_epoch = |offset: i64| {
            let base = self.segments.range(..=offset).next_back().map_or(offset, |(base, _)| *base);
            // Compaction may have removed the batch at this offset.
            let found = self.segments.range(base..).find_map(|(_, it)| it.locate(offset).transpose());
            found.is_some_and(|it| it.is_ok_and(|it| it.header.partition_leader_epoch == first.epoch))
        };
        if start < unlisted_end && has_epoch(start) && has_epoch(unlisted_end - 1) {
            self.epochs.extend_to_start(start);
        }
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
                // If two batches agree, the checkpoint lacks their epoch, which may begin anywhere within the listed one.
                let before = found.header.base_offset.saturating_sub(1).max(start);
                let is_missing = epoch > expected
                    && before < found.header.base_offset
                    && self.segment_at(before).and_then(|it| batch_epoch(&it, before)) == Some(epoch);
                let listed = epochs.iter().find(|entry| is_missing && entry.epoch == expected);
                let from = listed.map_or(offset, |entry| entry.start_offset);
                self.record_corruption(from, &LogError::corrupt(segment.path(), found.position, reason));
            }
        }
    }
}

/// The leader epoch in the header of the batch that contains `offset`.
fn batch_epoch(segment: &Segment, offset: i64) -> Option<i32> {
    let header = segment.locate(offset).ok()??.header;
    (header.base_offset <= offset).then_some(header.partition_leader_epoch)
}
