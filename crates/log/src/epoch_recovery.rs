//! Derives the leader epochs of a partition from the batches that recovery scans.
//!
//! After a crash, `leader-epoch-checkpoint` can lack the newest epochs, so they are taken from the batches. No CRC covers the epoch of a
//! batch, so a new epoch is compared with the next batch and with the writer spans, which have a checksum.
//!
//! Invariant: a missing span is no evidence of corruption. Mirrors have no spans, and a power loss can remove the newest ones. An epoch
//! that only one batch shows is therefore accepted, but remains unconfirmed: the partition's state or its leader can still refute it.
//! Tested in `crates/log/tests/suite/leader_epochs.rs`.
use crate::epochs::{EpochStart, LeaderEpochs};
use crate::error::LogError;
use crate::header::BatchHeader;
use crate::partition_log::Log;
use crate::writers::WriterSpans;
use std::sync::atomic::Ordering;

/// Whether one flipped bit turns one epoch into the other.
pub fn differ_in_one_bit(one: i32, other: i32) -> bool {
    (one ^ other).count_ones() == 1
}

/// What the scan has found out about the epochs of single batches. Each entry is the epoch and base offset of one batch.
#[derive(Default)]
pub(crate) struct EpochRecovery {
    /// The last batch, if it begins an epoch that no span confirms.
    pending: Option<EpochStart>,
    /// Batches whose epoch is wrong.
    pub(crate) corrupt: Vec<EpochStart>,
    /// Batches whose epoch was accepted without confirmation.
    pub(crate) unconfirmed: Vec<EpochStart>,
}

impl EpochRecovery {
    /// Takes the next batch, and adds new epochs to `epochs`.
    pub(crate) fn note(&mut self, header: &BatchHeader, epochs: &mut LeaderEpochs, writers: &WriterSpans) {
        let batch = EpochStart { epoch: header.partition_leader_epoch, start_offset: header.base_offset };
        let span = writers.containing(batch.start_offset);
        let is_confirmed = span.is_some_and(|span| span.epoch == batch.epoch);
        let similar_span = span.filter(|span| differ_in_one_bit(span.epoch, batch.epoch));
        if let Some(previous) = self.pending.take() {
            if (0..previous.epoch).contains(&batch.epoch) {
                // If this batch is the corrupt one, a repair from the previous one replaces it too.
                self.corrupt.push(previous);
                epochs.assign_if_newer(replacement(previous, writers));
            } else {
                epochs.assign_if_newer(previous);
                if batch.epoch != previous.epoch || is_confirmed {
                    self.unconfirmed.push(previous);
                }
            }
        }
        let lowered_from =
            similar_span.filter(|span| span.start_offset == batch.start_offset && span.epoch > batch.epoch);
        // A previous start may have written an unconfirmed epoch to the checkpoint.
        let was_accepted = similar_span.is_some() && epochs.latest() == Some(batch);
        if let Some(span) = lowered_from {
            self.corrupt.push(batch);
            epochs.assign_if_newer(EpochStart { epoch: span.epoch, ..batch });
        } else if is_confirmed {
            epochs.assign_if_newer(batch);
        } else if was_accepted || batch.epoch > epochs.latest().map_or(-1, |latest| latest.epoch) {
            self.pending = Some(batch);
        }
    }

    /// Ends the scan.
    pub(crate) fn finish(&mut self, epochs: &mut LeaderEpochs) {
        if let Some(last) = self.pending.take() {
            epochs.assign_if_newer(last);
            self.unconfirmed.push(last);
        }
    }
}

/// The entry for a batch whose epoch is too high. Without any entry, the scrub would have nothing to compare the batch with.
fn replacement(batch: EpochStart, writers: &WriterSpans) -> EpochStart {
    let of_span = writers.containing(batch.start_offset).map(|span| span.epoch);
    EpochStart { epoch: of_span.filter(|epoch| *epoch < batch.epoch).unwrap_or(0), ..batch }
}

impl Log {
    /// Checks the leader epochs that recovery took from a single batch. `is_wrong` gets the epoch and base offset of each such batch.
    ///
    /// # Errors
    /// `is_wrong` holds for one of them. The corruption is also recorded.
    pub fn check_unconfirmed_epochs(&self, is_wrong: impl Fn(EpochStart) -> bool) -> Result<(), LogError> {
        let _writer = self.writer.lock();
        let mut unconfirmed = self.integrity.unconfirmed_epochs.iter().copied();
        let found = unconfirmed.find(|batch| batch.start_offset < self.inherited_end() && is_wrong(*batch));
        let Some(batch) = found else { return Ok(()) };
        let lower = replacement(batch, &self.writers.read());
        let mut epochs = self.epochs.write();
        if epochs.latest() == Some(batch) {
            // After a clean shutdown, the checkpoint would confirm the epoch.
            epochs.truncate_from_end(batch.start_offset);
            epochs.assign_if_newer(lower);
            self.epochs_unsaved.store(true, Ordering::Release);
        }
        drop(epochs);
        let error = self.wrong_epoch(batch);
        self.record_corruption(batch.start_offset, &error);
        Err(error)
    }

    /// Whether a writer span with another epoch begins at this batch. A lost span cannot explain that, unlike a difference later in a span.
    pub fn is_contradicted_by_span(&self, batch: EpochStart) -> bool {
        let span = self.writers.read().containing(batch.start_offset);
        span.is_some_and(|span| span.start_offset == batch.start_offset && span.epoch != batch.epoch)
    }

    /// Records the batches whose epoch recovery has found to be wrong.
    pub(crate) fn record_wrong_epochs(&self, batches: &[EpochStart]) {
        let _writer = self.writer.lock();
        for batch in batches.iter().filter(|batch| batch.start_offset >= self.log_start_offset()) {
            self.record_corruption(batch.start_offset, &self.wrong_epoch(*batch));
        }
    }

    fn wrong_epoch(&self, EpochStart { epoch, start_offset }: EpochStart) -> LogError {
        base::mark!("log.recovered_batch_has_wrong_epoch");
        let reason = format!("the batch at offset {start_offset} has the wrong leader epoch {epoch}");
        LogError::corrupt(&self.dir, 0, reason)
    }
}
