//! Determines the outcomes of the transactions that are open in a follower's log when it uploads its last copy of a gap.
//!
//! A consumer learns an outcome from the index of the record's own segment, so the follower completes that index.
//! `rebuild` uses the same evidence for the transactions that are open at the end of a segment.
//!
//! Invariants: a transaction without a local marker counts as committed only if an uploaded segment proves that. An unknown outcome
//! is reported before the upload is complete.
//! Tested in `testing/sim/regressions/last-copy-in-an-open-transaction.steps`.
use super::Tiering;
use crate::partition::Partition;
use controller::tiering::{LeaderFence, TieringError};
use log::{Batch, CheckedBatches, MarkerOutcome, Notice, ProducerSnapshot};
use remote::{RemoteError, SegmentId, SegmentMetadata};
use std::collections::BTreeMap;
use std::ops::Range;

/// How many transactions a report names.
const REPORTED_MAX: usize = 10;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Outcome {
    Committed,
    /// With the offset of its marker.
    Aborted(i64),
    Unknown,
}

/// The transactions of an upload that have no marker in the local log.
#[derive(Default)]
pub(super) struct OpenTransactions {
    /// The first offset and the outcome, by producer ID.
    by_producer: BTreeMap<i64, (i64, Outcome)>,
    /// None of them has a marker below this offset.
    end: i64,
}

impl OpenTransactions {
    /// The open transactions of `producers`, which is the snapshot at `end`.
    pub(super) fn undecided(producers: &ProducerSnapshot, end: i64) -> OpenTransactions {
        let by_producer = producers
            .0
            .iter()
            .filter_map(|(id, it)| Some((*id, (it.transaction_first_offset?, Outcome::Unknown))))
            .collect();
        OpenTransactions { by_producer, end }
    }

    /// The producer ID and the first offset of one whose outcome is unknown.
    pub(super) fn first_unknown(&self) -> Option<(i64, i64)> {
        self.unknown().next()
    }

    /// Takes unknown outcomes from the metadata of another segment. The index of an empty segment shows none.
    pub(super) fn take_listed(&mut self, segment: &SegmentMetadata) {
        for (producer_id, (first_offset, outcome)) in &mut self.by_producer {
            if *outcome == Outcome::Unknown && segment.segment.bytes > 0 {
                *outcome =
                    listed_outcome(std::slice::from_ref(segment), *producer_id, &(*first_offset..self.end));
            }
        }
    }

    /// Takes unknown outcomes from the markers in `batches`, and advances `offset` over them. It stops and returns false where
    /// offsets are missing, because a producer's next marker may then be that of a later transaction.
    pub(super) fn take_markers(&mut self, batches: &[Batch], offset: &mut i64) -> bool {
        for batch in batches {
            if batch.header().base_offset != *offset {
                return false;
            }
            self.take_marker(batch);
            *offset = batch.header().next_offset();
        }
        true
    }

    fn take_marker(&mut self, batch: &Batch) {
        let offset = batch.header().base_offset;
        if offset >= self.end
            && let Some((_, outcome)) = self.by_producer.get_mut(&batch.header().producer_id)
            && *outcome == Outcome::Unknown
            && let Some(marker) = MarkerOutcome::of(batch)
        {
            *outcome = if marker.commits { Outcome::Committed } else { Outcome::Aborted(offset) };
        }
    }

    fn unknown(&self) -> impl Iterator<Item = (i64, i64)> {
        let unknown = self.by_producer.iter().filter(|(_, (_, outcome))| *outcome == Outcome::Unknown);
        unknown.map(|(producer_id, (first_offset, _))| (*producer_id, *first_offset))
    }

    /// Lists those that are not known to be committed as aborted.
    pub(super) fn add_to(&self, upload: &mut SegmentMetadata) {
        for (&producer_id, &(first_offset, outcome)) in &self.by_producer {
            let marker_offset = match outcome {
                Outcome::Committed => continue,
                // An upload from a shorter log may have assumed an earlier offset, which would not cover these records.
                Outcome::Aborted(offset) => offset.max(self.end),
                Outcome::Unknown => self.end,
            };
            // This last stable offset ends no search of the index.
            let entry = [producer_id, first_offset, marker_offset, upload.segment.id.base_offset];
            let position = upload.index.aborted.partition_point(|it| it[2] <= marker_offset);
            upload.index.aborted.insert(position, entry);
        }
    }
}

/// What the metadata shows about a transaction that begins at `open.start` and has no marker below `open.end`.
pub(super) fn listed_outcome(segments: &[SegmentMetadata], producer_id: i64, open: &Range<i64>) -> Outcome {
    // A replica that lacked the transaction's first batches lists a later first offset.
    let is_same = |it: &&[i64; 4]| it[0] == producer_id && it[1] <= open.end && it[2] >= open.start;
    if let Some(aborted) = segments.iter().flat_map(|it| &it.index.aborted).find(is_same) {
        return Outcome::Aborted(aborted[2]);
    }
    // That an index does not list it proves a commit only if the uploader knew the transaction.
    let mut producers = segments.iter().filter_map(|it| it.producers.0.get(&producer_id));
    if producers.any(|it| it.transaction_first_offset == Some(open.start)) {
        Outcome::Committed
    } else {
        Outcome::Unknown
    }
}

/// None if the object is missing or corrupt.
pub(super) fn if_readable<T>(result: Result<T, RemoteError>) -> Result<Option<T>, RemoteError> {
    match result {
        Err(RemoteError::NotFound(_) | RemoteError::Corrupt { .. }) => Ok(None),
        result => result.map(Some),
    }
}

impl Tiering {
    /// The transactions of an upload that are open at the end of a follower's log. A leader uploads none.
    pub(super) async fn open_transactions(
        &self,
        partition: &Partition,
        fence: LeaderFence,
        upload: SegmentId,
    ) -> Result<OpenTransactions, TieringError> {
        if !fence.is_follower || partition.log().last_stable_offset() >= upload.end_offset {
            return Ok(OpenTransactions::default());
        }
        let remote = partition.tier().ok_or(TieringError::Outdated)?.log.load_full();
        // Above the high watermark, the leader's log may have had other batches.
        let end = partition.log().high_watermark();
        let producers = self.with_log(partition, |log| log.producers_at(log.log_end_offset())).await?;
        // The index of an empty segment shows no outcomes.
        let before =
            remote.segments.iter().rfind(|it| it.bytes > 0 && it.id.base_offset <= end).map(|it| it.id);
        let after = remote.segments.iter().find(|it| it.bytes > 0 && it.id.base_offset > end).map(|it| it.id);
        let mut segments = Vec::new();
        for id in [before, after].into_iter().flatten() {
            segments.extend(if_readable(self.store.metadata(fence.partition, id).await)?);
        }
        let mut open = OpenTransactions { by_producer: BTreeMap::new(), end };
        for (&producer_id, producer) in &producers.0 {
            if let Some(first) = producer.transaction_first_offset.filter(|it| *it < upload.end_offset) {
                open.by_producer
                    .insert(producer_id, (first, listed_outcome(&segments, producer_id, &(first..end))));
            }
        }
        // After a gap or a compaction, a producer's next marker may be that of a later transaction.
        let next =
            segments.first().filter(|it| it.segment.id.base_offset <= end && it.segment.compacted == 0);
        if let Some(segment) = next {
            self.read_markers(partition, segment, &mut open).await?;
        }
        Ok(open)
    }

    /// Takes unknown outcomes from the markers in a segment that continues the local log.
    async fn read_markers(
        &self,
        partition: &Partition,
        segment: &SegmentMetadata,
        open: &mut OpenTransactions,
    ) -> Result<(), TieringError> {
        let chunks = &segment.index.chunks;
        for &chunk in &chunks[chunks.partition_point(|it| it.end_offset <= open.end)..] {
            if open.first_unknown().is_none() {
                break;
            }
            let read = self.store.chunk(partition.id(), segment.segment.id, chunk).await;
            let Some(bytes) = if_readable(read)? else { break };
            for batch in CheckedBatches::without_crc(bytes) {
                let Ok(batch) = batch else { return Ok(()) };
                open.take_marker(&batch);
            }
        }
        Ok(())
    }

    /// Reports the unknown outcomes as a loss, which the operator has to acknowledge.
    pub(super) async fn report_unknown_outcomes(
        &self,
        partition: &Partition,
        open: &OpenTransactions,
    ) -> Result<(), TieringError> {
        let mut named: Vec<String> =
            open.unknown().map(|(id, first)| format!("producer {id} from offset {first}")).collect();
        if named.is_empty() {
            return Ok(());
        }
        if named.len() > REPORTED_MAX {
            let more = named.split_off(REPORTED_MAX).len();
            named.push(format!("{more} more"));
        }
        let text = format!(
            "the outcomes of transactions in {partition} are unknown ({}); their records below offset {} count as aborted, \
             although they may have been committed, and only read_uncommitted consumers get them",
            named.join(", "),
            open.end
        );
        base::mark!("broker.transaction_outcome_is_lost");
        tracing::error!(%partition, "{text}");
        let world = self.world.clone();
        self.with_log(partition, move |log| {
            Notice::RecordsLost.report(&world, log.dir(), &text);
            Ok(())
        })
        .await
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use log::ProducerEntry;
    use remote::{RemoteSegment, SegmentIndex};
    use std::collections::VecDeque;

    /// `open` has producers, each with the first offset of its open transaction.
    fn segment(offsets: Range<i64>, open: &[(i64, i64)], aborted: &[[i64; 4]]) -> SegmentMetadata {
        let id = SegmentId { base_offset: offsets.start, end_offset: offsets.end, leader_epoch: 0, nonce: 0 };
        let entry = |first_offset| ProducerEntry {
            epoch: 0,
            coordinator_epoch: 0,
            last_timestamp: 0,
            transaction_first_offset: Some(first_offset),
            batches: VecDeque::new(),
        };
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
            previous_history: None,
            index: SegmentIndex { chunks: Vec::new(), aborted: aborted.to_vec() },
            producers: ProducerSnapshot(open.iter().map(|(id, first)| (*id, entry(*first))).collect()),
        }
    }

    #[test]
    fn only_a_segment_that_knows_a_transaction_shows_its_outcome() {
        let segments = [
            segment(0..10, &[(1, 5), (2, 6)], &[[5, 7, 8, 5], [2, 6, 25, 5]]),
            segment(30..40, &[(3, 12), (6, 35)], &[[4, 13, 31, 12], [7, 32, 33, 12]]),
        ];
        for (producer_id, open, expected) in [
            (1, 5..20, Outcome::Committed),
            (2, 6..20, Outcome::Aborted(25)),
            (3, 12..20, Outcome::Committed),
            (4, 13..20, Outcome::Aborted(31)),
            (4, 11..30, Outcome::Aborted(31)),
            (5, 10..20, Outcome::Unknown),
            (6, 14..30, Outcome::Unknown),
            (7, 14..20, Outcome::Unknown),
        ] {
            assert_eq!(listed_outcome(&segments, producer_id, &open), expected, "{producer_id}");
        }
    }

    #[test]
    fn every_read_of_the_upload_lists_the_transactions_that_may_have_been_aborted() {
        let by_producer =
            [(1, (5, Outcome::Aborted(10))), (2, (6, Outcome::Committed)), (3, (7, Outcome::Unknown))];
        let mut upload = segment(10..20, &[], &[[4, 11, 12, 5]]);
        OpenTransactions { by_producer: by_producer.into(), end: 20 }.add_to(&mut upload);
        assert_eq!(upload.index.aborted_between(10, 11), [(1, 5), (3, 7)]);
        assert_eq!(upload.index.aborted_between(19, 20), [(1, 5), (3, 7)]);
    }
}
