//! Reads from the bucket the outcome of a transaction that is open in a leader's log, although its first record is uploaded.
//!
//! Only stable offsets are uploaded, so such a log has lost the transaction's marker, as after an unclean election. The check for
//! hanging transactions writes it again, and the producer's batches and markers wait for that.
//!
//! Invariant: the coordinator decides such a transaction only after the bucket has shown that it lacks the outcome.
//! Tested in `crates/kafka/tests/it/tiering.rs`.
use super::Tier;
use super::lost_markers::{Outcome, listed_outcome};
use crate::ErrorCode;
use crate::partition::Partition;
use remote::{RemoteError, SegmentId, SegmentMetadata};
use std::time::Duration;

/// How long a lookup waits for the bucket. It delays the check of other hanging transactions.
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(10);

impl Tier {
    /// The last uploaded segment, if it may have the outcome of the producer's transaction that begins at `first_offset`.
    fn segment_with_outcome(&self, producer_id: i64, first_offset: i64) -> Option<SegmentId> {
        // The index of an empty segment shows no outcomes.
        let last = self.log.load().segments.iter().rfind(|it| it.bytes > 0)?.id;
        (first_offset < last.end_offset && !self.unknown_outcomes.lock().contains(&(last, producer_id)))
            .then_some(last)
    }

    /// `None` if the object is missing. A corrupt response is an error, because the next one may be intact.
    async fn read_metadata(
        &self,
        partition: &Partition,
        segment: SegmentId,
    ) -> Result<Option<SegmentMetadata>, RemoteError> {
        let read = async {
            let _permit = self.service.bootstraps.acquire().await;
            self.service.store.metadata(partition.id(), segment).await
        };
        match tokio::time::timeout(LOOKUP_TIMEOUT, read).await {
            Ok(Err(RemoteError::NotFound(_))) => Ok(None),
            Ok(result) => result.map(Some),
            Err(_) => Err(RemoteError::Unavailable(format!("no response within {LOOKUP_TIMEOUT:?}"))),
        }
    }
}

impl Partition {
    /// Whether the producer may have an open transaction here whose outcome is in the bucket. That is also the case while the leader
    /// waits for its producer state. This does not contact the bucket.
    pub fn may_have_uploaded_outcome(&self, producer_id: i64) -> bool {
        let Some(tier) = self.tier() else { return false };
        let is_uploaded = |first_offset: i64| tier.segment_with_outcome(producer_id, first_offset).is_some();
        let first_offset = || self.log().producer(producer_id)?.transaction_first_offset;
        // The first unstable offset is read first because it needs no lock of the log.
        self.is_waiting_to_lead()
            || (self.log().first_unstable_offset().is_some_and(is_uploaded)
                && first_offset().is_some_and(is_uploaded))
    }

    /// Whether the producer's open transaction, which begins at `first_offset`, is committed according to the bucket. `None` if the
    /// bucket does not have its outcome.
    ///
    /// # Errors
    /// `KAFKA_STORAGE_ERROR` if the bucket cannot be read. The cause is logged.
    pub async fn uploaded_outcome(
        &self,
        producer_id: i64,
        first_offset: i64,
    ) -> Result<Option<bool>, ErrorCode> {
        let Some(tier) = self.tier() else { return Ok(None) };
        let Some(segment) = tier.segment_with_outcome(producer_id, first_offset) else { return Ok(None) };
        let read = tier.read_metadata(self, segment).await.map_err(Into::into);
        let metadata = tier.service.record(&tier.fetches, "read the transaction outcomes of", self, read);
        let metadata = metadata.ok_or(ErrorCode::KAFKA_STORAGE_ERROR)?;
        match listed_outcome(metadata.as_slice(), producer_id, &(first_offset..segment.end_offset)) {
            Outcome::Committed => Ok(Some(true)),
            Outcome::Aborted(_) => Ok(Some(false)),
            Outcome::Unknown => {
                tracing::error!(
                    partition = %self, producer_id, first_offset, %segment,
                    "the marker of a transaction with uploaded records is lost, and the last segment's metadata is missing or does not \
                     list the transaction; its outcome in the local log may differ from that in the bucket"
                );
                let mut unknown = tier.unknown_outcomes.lock();
                unknown.retain(|(id, _)| *id == segment);
                unknown.insert((segment, producer_id));
                Ok(None)
            }
        }
    }
}
