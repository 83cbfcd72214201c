//! Keeps the outcomes of transactions whose markers are in a gap.
//!
//! A consumer learns an outcome from the index of the record's own segment. A copy of the log, such as that of a cluster link,
//! derives it from the producer's next marker. So a follower that uploads an open transaction completes the index, and the
//! leader writes markers at the first lost offsets.
//!
//! Invariant: a transaction without a marker counts as committed only if an uploaded segment proves that.
//! Tested in `crates/kafka/tests/it/tiering.rs` and `testing/sim/regressions/last-copy-in-an-open-transaction.steps`.
use super::Tiering;
use crate::partition::Partition;
use controller::ClusterLevel;
use controller::tiering::{RemoteLog, TieringError};
use log::{Batch, Marker, ProducerSnapshot};
use remote::{RemoteError, SegmentId, SegmentMetadata};
use std::ops::Range;

/// What the uploaded segments show about a transaction.
#[derive(Debug, PartialEq, Eq)]
enum Outcome {
    Committed,
    /// With the offset of its marker.
    Aborted(i64),
    Unknown,
}

fn open_since(producers: &ProducerSnapshot, producer_id: i64) -> Option<i64> {
    producers.0.get(&producer_id)?.transaction_first_offset
}

/// The outcome of a transaction that begins at `open.start` and has no marker below `open.end`.
fn outcome(segments: &[SegmentMetadata], producer_id: i64, open: Range<i64>) -> Outcome {
    let mut aborted = segments.iter().flat_map(|it| &it.index.aborted);
    if let Some([_, _, marker, _]) = aborted.find(|it| it[0] == producer_id && it[1] == open.start) {
        return Outcome::Aborted(*marker);
    }
    let overlaps = |it: &SegmentMetadata| {
        (it.segment.id.base_offset <= open.end && open.start < it.segment.id.end_offset)
            || open_since(&it.producers, producer_id) == Some(open.start)
    };
    if segments.iter().any(overlaps) { Outcome::Committed } else { Outcome::Unknown }
}

/// The markers of the transactions that are open after `before`, unless `after` shows that they are still open at `lost_end`.
/// A marker for one that ends later does no harm, because it has the same outcome. The aborts that are known to be lost come first.
fn missing_markers(before: &SegmentMetadata, after: &ProducerSnapshot, lost_end: i64) -> Vec<Marker> {
    let lost = before.segment.id.end_offset..lost_end;
    let is_lost_abort = |marker: &Marker| {
        before
            .index
            .aborted
            .iter()
            .any(|[id, _, offset, _]| *id == marker.producer_id && lost.contains(offset))
    };
    let mut markers = before.markers();
    markers.retain(|it| {
        is_lost_abort(it)
            || open_since(after, it.producer_id) != open_since(&before.producers, it.producer_id)
    });
    markers.sort_by_key(|it| (!is_lost_abort(it), !it.commits));
    markers
}

impl Tiering {
    /// None if the object is lost too.
    async fn remaining_metadata(
        &self,
        partition: &Partition,
        id: SegmentId,
    ) -> Result<Option<SegmentMetadata>, TieringError> {
        match self.store.metadata(partition.id(), id).await {
            Ok(metadata) => Ok(Some(metadata)),
            Err(RemoteError::NotFound(_)) => Ok(None),
            Err(error) => Err(error.into()),
        }
    }

    /// Completes the index of a follower's upload with the transactions that are open at the end of its log.
    pub(super) async fn add_open_transactions(
        &self,
        partition: &Partition,
        upload: &mut SegmentMetadata,
    ) -> Result<(), TieringError> {
        let SegmentId { base_offset, end_offset, .. } = upload.segment.id;
        if partition.log().last_stable_offset() >= end_offset {
            return Ok(());
        }
        let remote = partition.tier().ok_or(TieringError::Outdated)?.log.load_full();
        let log_end = partition.log().log_end_offset();
        let producers = self.with_log(partition, move |log| log.producers_at(log_end)).await?;
        let neighbours = [
            remote
                .segments
                .iter()
                .rfind(|it| it.has_records() && it.id.base_offset <= log_end)
                .map(|it| it.id),
            remote.segments.iter().find(|it| it.has_records() && it.id.base_offset > log_end).map(|it| it.id),
        ];
        let mut segments = Vec::new();
        for id in neighbours.into_iter().flatten() {
            segments.extend(self.remaining_metadata(partition, id).await?);
        }
        let mut open: Vec<(i64, i64)> =
            producers.0.iter().filter_map(|(id, it)| Some((*id, it.transaction_first_offset?))).collect();
        open.retain(|(_, first_offset)| *first_offset < end_offset);
        open.sort_unstable();
        for (producer_id, first_offset) in open {
            let marker_offset = match outcome(&segments, producer_id, first_offset..log_end) {
                Outcome::Committed => continue,
                Outcome::Aborted(offset) => offset,
                Outcome::Unknown => {
                    base::mark!("broker.transaction_outcome_is_lost");
                    tracing::error!(
                        %partition,
                        producer_id,
                        "the outcome of the transaction that begins at offset {first_offset} is unknown; its records below \
                         offset {log_end} count as aborted, so only read_uncommitted consumers get them"
                    );
                    log_end
                }
            };
            // This last stable offset ends no search of the index.
            upload.index.aborted.push([producer_id, first_offset, marker_offset, base_offset]);
        }
        upload.index.aborted.sort_by_key(|it| it[2]);
        Ok(())
    }

    /// The markers that replace lost ones, at consecutive offsets from `lost.start` on. `after` has the producers at `lost.end`.
    pub(super) async fn replacement_markers(
        &self,
        partition: &Partition,
        remote: &RemoteLog,
        lost: &Range<i64>,
        after: &ProducerSnapshot,
    ) -> Result<Vec<Batch>, TieringError> {
        let is_supported = partition.view().level >= ClusterLevel::LOST_MARKERS;
        let last = remote.segments.iter().rfind(|it| it.has_records() && it.id.end_offset <= lost.start);
        let Some(id) = last.filter(|_| is_supported).map(|it| it.id) else { return Ok(Vec::new()) };
        let Some(before) = self.remaining_metadata(partition, id).await? else { return Ok(Vec::new()) };
        let leader_epoch = before.segment.epochs.last().map_or(-1, |(epoch, _)| *epoch);
        let mut batches = Vec::new();
        for (offset, marker) in (lost.start..).zip(missing_markers(&before, after, lost.end)) {
            let producer_id = marker.producer_id;
            if offset >= lost.end {
                tracing::warn!(
                    %partition,
                    producer_id,
                    "the lost offsets are too few for another marker; a cluster link gives this producer's transaction the \
                     outcome of its next marker"
                );
                continue;
            }
            // Not the current time, because a failover takes a marker's time for that of the decision.
            let mut batch =
                marker.batch(before.producers.0.get(&producer_id).map_or(-1, |it| it.last_timestamp));
            batch.set_base_offset(offset);
            batch.set_leader_epoch(leader_epoch);
            batches.push(batch);
        }
        Ok(batches)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use log::ProducerEntry;
    use remote::{RemoteSegment, SegmentIndex};
    use std::collections::VecDeque;

    /// Producers, each with the first offset of its open transaction.
    fn producers(open: &[(i64, i64)]) -> ProducerSnapshot {
        let entry = |first_offset| ProducerEntry {
            epoch: 0,
            coordinator_epoch: 0,
            last_timestamp: 0,
            transaction_first_offset: Some(first_offset),
            batches: VecDeque::new(),
        };
        ProducerSnapshot(open.iter().map(|(id, first_offset)| (*id, entry(*first_offset))).collect())
    }

    fn segment(offsets: Range<i64>, open: &[(i64, i64)], aborted: &[[i64; 4]]) -> SegmentMetadata {
        let id = SegmentId { base_offset: offsets.start, end_offset: offsets.end, leader_epoch: 0, nonce: 0 };
        SegmentMetadata {
            topic: "t".to_owned(),
            segment: RemoteSegment {
                id,
                bytes: 1,
                max_timestamp: 0,
                retention_timestamp: 0,
                epochs: Vec::new(),
                compacted: 0,
            },
            index: SegmentIndex { chunks: Vec::new(), aborted: aborted.to_vec() },
            producers: producers(open),
        }
    }

    #[test]
    fn only_a_segment_that_overlaps_a_transaction_shows_its_outcome() {
        let segments = [
            segment(0..10, &[(1, 5), (2, 6)], &[[2, 6, 25, 5], [5, 7, 8, 5]]),
            segment(30..40, &[(3, 12), (6, 35)], &[[4, 13, 31, 12]]),
        ];
        for (producer_id, open, expected) in [
            (1, 5..20, Outcome::Committed),
            (2, 6..20, Outcome::Aborted(25)),
            (3, 12..20, Outcome::Committed),
            (4, 13..20, Outcome::Aborted(31)),
            (5, 10..20, Outcome::Unknown),
            (6, 14..29, Outcome::Unknown),
            (6, 14..30, Outcome::Committed),
        ] {
            assert_eq!(outcome(&segments, producer_id, open), expected, "{producer_id}");
        }
    }

    #[test]
    fn lost_aborts_are_replaced_first_and_continuing_transactions_get_no_marker() {
        let before = segment(0..10, &[(1, 1), (2, 2), (3, 3), (4, 4)], &[[3, 3, 15, 1], [1, 1, 25, 2]]);
        let markers = |after: &[(i64, i64)]| -> Vec<(i64, bool)> {
            missing_markers(&before, &producers(after), 20)
                .iter()
                .map(|it| (it.producer_id, it.commits))
                .collect()
        };
        assert_eq!(markers(&[]), [(3, false), (2, true), (4, true), (1, false)]);
        assert_eq!(markers(&[(1, 1), (2, 2), (4, 18)]), [(3, false), (4, true)]);
    }
}
