//! The marker that ends a producer's transaction in a partition: a control batch of one record (KIP-98).
//!
//! Key: version 0 and the type, 0 for an abort and 1 for a commit. Value: version 0 and the coordinator's epoch.
use crate::batch::Batch;
use crate::builder::BatchBuilder;
use crate::header::NO_SEQUENCE;
use crate::records::Scratch;

const ABORT: i16 = 0;
const COMMIT: i16 = 1;

/// A marker that is to be appended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Marker {
    /// The producer whose transaction it ends.
    pub producer_id: i64,
    /// The producer's epoch after the marker.
    pub producer_epoch: i16,
    /// The epoch of the coordinator that made the decision.
    pub coordinator_epoch: i32,
    /// True for a commit, false for an abort.
    pub commits: bool,
    /// Whether it uses transaction version 2, in which every marker bumps the producer epoch (KIP-890).
    pub is_v2: bool,
    /// The time of the decision on the coordinator's clock. It is the batch's timestamp, and distinguishes the transactions of
    /// one producer epoch.
    pub decision_time_ms: Option<i64>,
}

impl Marker {
    /// Builds the marker's control batch.
    pub fn batch(&self, now_ms: i64) -> Batch {
        let [high, low] = if self.commits { COMMIT } else { ABORT }.to_be_bytes();
        let mut value = [0; 6];
        value[2..].copy_from_slice(&self.coordinator_epoch.to_be_bytes());
        let builder = BatchBuilder::new(0).producer(self.producer_id, self.producer_epoch, NO_SEQUENCE);
        let mut builder = builder.transactional().control();
        let added = builder.append(
            self.decision_time_ms.unwrap_or(now_ms),
            Some(&[0, 0, high, low]),
            Some(&value),
            &[],
        );
        added.and_then(|()| builder.build()).expect("one small record fits a batch")
    }
}

/// The content of a marker read from a log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct MarkerOutcome {
    /// True for a commit, false for an abort.
    pub commits: bool,
    /// The epoch of the coordinator that made the decision.
    pub coordinator_epoch: i32,
}

impl MarkerOutcome {
    /// None for data, for other control batches, and for a marker that compaction has emptied.
    pub fn of(batch: &Batch) -> Option<MarkerOutcome> {
        if !batch.header().is_control() || !batch.header().has_producer_id() {
            return None;
        }
        let mut scratch = Scratch::new();
        let record = batch.records(&mut scratch).ok()?.next()?.ok()?;
        let coordinator_epoch = i32::from_be_bytes(*record.value?.get(2..)?.first_chunk()?);
        Some(MarkerOutcome { commits: commits(record.key?)?, coordinator_epoch })
    }
}

/// Whether the control record with this key commits or aborts; none if it is not a transaction marker.
pub(crate) fn commits(key: &[u8]) -> Option<bool> {
    let kind = i16::from_be_bytes(*key.get(2..)?.first_chunk()?);
    matches!(kind, ABORT | COMMIT).then_some(kind == COMMIT)
}
