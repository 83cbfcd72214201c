//! Finds the open transactions of a copy whose markers the source may have compacted. Past such a gap, the producer's next marker would
//! end the transaction, and could commit aborted records.
//!
//! The source keeps a marker while it has a batch of the transaction, even an empty one, and for `delete.retention.ms` after that.
//! Invariant: a transaction is reported unless there is evidence that its marker is not in the gap.
//! Tested in `testing/sim/regressions/compacted-marker-in-a-paused-link-v1.steps` and `compat/moving/test_import_compacted.py`.
use super::fetcher::Fetched;
use super::requests::{Connection, Target};
use base::Mutex;
use client::Error;
use client::kafka::check;
use kafka_wire::ErrorCode;
use log::{Batch, Log};
use std::collections::BTreeMap;

/// When the source last had a batch of each open transaction of one copy, by producer ID.
#[derive(Default)]
pub struct OpenTransactions(Mutex<BTreeMap<i64, Confirmation>>);

struct Confirmation {
    /// The transaction's last offset in the copy.
    last_offset: i64,
    /// In monotonic milliseconds.
    time_ms: i64,
}

/// An open transaction whose outcome the source's log may no longer show.
pub struct UnresolvedTransaction {
    pub producer_id: i64,
    pub first_offset: i64,
}

impl OpenTransactions {
    /// Records the transactional batches of a response that is about to be appended.
    pub fn note(&self, fetched: &Fetched) {
        let mut confirmations = self.0.lock();
        for header in fetched.batches.iter().map(Batch::header).filter(|it| it.is_transactional()) {
            if header.is_control() {
                confirmations.remove(&header.producer_id);
            } else {
                let confirmation =
                    Confirmation { last_offset: header.last_offset(), time_ms: fetched.sent_ms };
                confirmations.insert(header.producer_id, confirmation);
            }
        }
    }

    /// A transaction in `log` whose marker may be in a gap of the response. `retained_since_ms` is the current monotonic time minus
    /// `delete.retention.ms`.
    pub async fn find_unresolved(
        &self,
        connection: &Connection,
        target: &Target,
        log: &Log,
        fetched: &Fetched,
        retained_since_ms: i64,
    ) -> Result<Option<UnresolvedTransaction>, Error> {
        if log.first_unstable_offset().is_none() {
            return Ok(None);
        }
        for (producer_id, producer) in log.producers() {
            let Some(first_offset) = producer.transaction_first_offset else { continue };
            let last_offset =
                producer.batches.back().map_or(first_offset, |it| it.last_offset.max(first_offset));
            if last_offset < log.log_start_offset()
                || self.confirmed_ms(producer_id, last_offset).is_some_and(|ms| ms >= retained_since_ms)
                || !has_gap_before_marker(&fetched.batches, fetched.offset, producer_id)
            {
                continue;
            }
            // These requests follow the fetch, so the source also had the batch when it returned the gap.
            let is_at_source = has_batch(connection, target, producer_id, last_offset).await?
                || (first_offset < last_offset
                    && has_batch(connection, target, producer_id, first_offset).await?);
            if !is_at_source {
                return Ok(Some(UnresolvedTransaction { producer_id, first_offset }));
            }
            self.0.lock().insert(producer_id, Confirmation { last_offset, time_ms: fetched.sent_ms });
        }
        Ok(None)
    }

    fn confirmed_ms(&self, producer_id: i64, last_offset: i64) -> Option<i64> {
        self.0.lock().get(&producer_id).filter(|it| it.last_offset == last_offset).map(|it| it.time_ms)
    }
}

/// Whether a marker may have been removed between `offset` and the producer's next marker, or else the end of the batches.
fn has_gap_before_marker(batches: &[Batch], mut offset: i64, producer_id: i64) -> bool {
    for header in batches.iter().map(Batch::header) {
        let is_own_marker = header.is_control() && header.producer_id == producer_id;
        // Compaction can keep the header of a removed marker. An empty batch without a producer stands for a gap at the end of the log.
        let is_removed = header.record_count == 0 && (is_own_marker || !header.has_producer_id());
        if header.base_offset > offset || is_removed {
            return true;
        }
        if is_own_marker {
            return false;
        }
        offset = header.next_offset();
    }
    false
}

/// Whether the source has a batch of the producer at this offset.
async fn has_batch(
    connection: &Connection,
    target: &Target,
    producer_id: i64,
    offset: i64,
) -> Result<bool, Error> {
    let queries = [(target.clone(), offset, 1)];
    let mut headers = connection.next_headers(&queries).await?;
    match headers.pop().unwrap_or(Err(ErrorCode::OFFSET_NOT_AVAILABLE)) {
        Ok(header) => Ok(header.is_some_and(|it| it.base_offset <= offset && it.producer_id == producer_id)),
        Err(ErrorCode::OFFSET_OUT_OF_RANGE) => Ok(false),
        Err(code) => check(code, None, "Fetch").map(|()| false),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use log::BatchBuilder;

    fn data(offset: i64, producer_id: i64) -> BatchBuilder {
        BatchBuilder::new(offset).producer(producer_id, 0, 0).transactional()
    }

    fn marker(offset: i64, producer_id: i64) -> BatchBuilder {
        data(offset, producer_id).control()
    }

    fn filled(mut builder: BatchBuilder) -> Batch {
        builder.append(0, None, Some(b"value"), &[]).unwrap();
        builder.build().unwrap()
    }

    fn empty(builder: BatchBuilder) -> Batch {
        builder.build().unwrap()
    }

    #[test]
    fn only_a_gap_before_the_next_marker_of_the_producer_counts() {
        let has_gap = |batches: &[Batch]| has_gap_before_marker(batches, 5, 7);
        assert!(!has_gap(&[filled(data(5, 7)), filled(marker(6, 7)), filled(data(9, 7))]));
        assert!(!has_gap(&[empty(data(5, 7)), empty(marker(6, 8))]));
        assert!(has_gap(&[filled(marker(6, 7))]));
        assert!(has_gap(&[filled(marker(5, 8)), filled(data(7, 8))]));
        assert!(has_gap(&[empty(marker(5, 7)), filled(marker(6, 7))]));
        assert!(has_gap(&[empty(BatchBuilder::new(5))]));
    }

    #[test]
    fn a_confirmation_applies_to_one_transaction_until_its_marker() {
        let transactions = OpenTransactions::default();
        transactions.note(&Fetched {
            offset: 5,
            batches: vec![filled(data(5, 7)), filled(data(6, 8)), filled(marker(7, 8))],
            has_gap: false,
            high_watermark: 8,
            last_stable_offset: 5,
            log_start_offset: 0,
            sent_ms: 100,
        });
        assert_eq!(transactions.confirmed_ms(7, 5), Some(100));
        assert_eq!(transactions.confirmed_ms(7, 2), None);
        assert_eq!(transactions.confirmed_ms(8, 6), None);
    }
}
