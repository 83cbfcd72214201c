//! Finds the uploads that can replace a segment whose objects are missing.
//!
//! A replica uploads such a segment again under a new name, and may then remove it from its disk. A tree that is restored from
//! before that upload lists the missing segment, and not the only remaining copy of its records.
//!
//! Invariant: an upload replaces a segment only if it agrees with that segment's znode, because an abandoned history can have
//! other records at the same offsets, even in the same leader epoch.
//! Tested in `testing/sim/regressions/restore-znodes-from-before-a-repeated-upload.steps`.
use super::Tiering;
use remote::{PartitionId, RemoteError, RemoteSegment, SegmentId, newest_run};
use std::collections::BTreeSet;

impl Tiering {
    /// The contiguous uploads that have the last or all records of `missing`, oldest first; empty if there are none.
    /// `uploads` must be sorted.
    pub(super) async fn find_replacement(
        &self,
        partition: PartitionId,
        missing: &RemoteSegment,
        uploads: &[SegmentId],
    ) -> Result<Vec<RemoteSegment>, RemoteError> {
        for ids in candidate_runs(missing.id, uploads) {
            let mut run = Vec::new();
            for id in ids {
                match self.store.metadata(partition, id).await {
                    Err(error @ RemoteError::Unavailable(_)) => return Err(error),
                    // An empty segment stands for lost records, which the take-over must report.
                    Ok(it) if it.segment.bytes == 0 => run.clear(),
                    Ok(it) if self.store.has_segment(partition, &it.segment).await? => run.push(it.segment),
                    // Only the uploads after an unreadable one can be used.
                    _ => run.clear(),
                }
            }
            if has_same_records(missing, &run) {
                return Ok(run);
            }
        }
        Ok(Vec::new())
    }
}

/// For the history of `missing` and each later one, its newest run of uploads within the offsets of `missing`.
fn candidate_runs(missing: SegmentId, uploads: &[SegmentId]) -> Vec<Vec<SegmentId>> {
    let index = |offset: i64| uploads.partition_point(|id| id.base_offset < offset);
    let mut within = uploads[index(missing.base_offset)..index(missing.end_offset)].to_vec();
    within.retain(|id| {
        id.end_offset <= missing.end_offset
            && id.generation() == missing.generation()
            && id.history() >= missing.history()
    });
    let histories: BTreeSet<u16> = within.iter().map(|id| id.history()).collect();
    let run_of = |history: u16| {
        newest_run(within.iter().copied().filter(|id| id.history() == history), missing.base_offset)
    };
    histories.into_iter().map(run_of).collect()
}

/// Whether a contiguous run has the end offset, leader epochs, largest timestamp and size of `missing`. After a deletion of
/// records it can begin later, and is then smaller.
fn has_same_records(missing: &RemoteSegment, run: &[RemoteSegment]) -> bool {
    let mut epochs: Vec<(i32, i64)> = run.iter().flat_map(|it| it.epochs.iter().copied()).collect();
    epochs.dedup_by_key(|(epoch, _)| *epoch);
    let (Some(first), Some(last), Some(((first_epoch, first_offset), later_epochs))) =
        (run.first(), run.last(), epochs.split_first())
    else {
        return false;
    };
    let original = missing.epochs.strip_suffix(later_epochs).and_then(|earlier| earlier.last());
    let bytes = run.iter().fold(0_u64, |sum, it| sum.saturating_add(it.bytes));
    let begins_later = first.id.base_offset > missing.id.base_offset;
    last.id.end_offset == missing.id.end_offset
        && original.is_some_and(|(epoch, offset)| epoch == first_epoch && offset <= first_offset)
        && run.iter().map(|it| it.max_timestamp).max() == Some(missing.max_timestamp)
        && (bytes == missing.bytes || (begins_later && bytes < missing.bytes))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn id(history: u16, base_offset: i64, end_offset: i64) -> SegmentId {
        SegmentId { base_offset, end_offset, leader_epoch: 2, nonce: SegmentId::nonce_for(history, 0, 0) }
    }

    /// Each record has one byte, and its offset as its timestamp.
    fn segment(base_offset: i64, end_offset: i64, epochs: &[(i32, i64)]) -> RemoteSegment {
        RemoteSegment {
            id: id(0, base_offset, end_offset),
            bytes: end_offset.abs_diff(base_offset),
            max_timestamp: end_offset - 1,
            retention_timestamp: 0,
            epochs: epochs.to_vec(),
            compacted: 0,
        }
    }

    #[test]
    fn candidates_are_within_the_segment_and_not_of_an_earlier_history() {
        let (split, later) = (vec![id(1, 10, 15), id(1, 15, 20)], id(2, 10, 20));
        let mut uploads = vec![id(1, 0, 10), id(0, 10, 20), id(1, 15, 25), id(1, 20, 30), later];
        uploads.extend(&split);
        uploads.sort_unstable();
        assert_eq!(candidate_runs(id(1, 10, 20), &uploads), [split, vec![later]]);
    }

    #[test]
    fn a_replacement_can_be_split_or_begin_later() {
        let missing = segment(10, 20, &[(1, 10), (2, 15)]);
        for run in [
            vec![missing.clone()],
            vec![segment(10, 12, &[(1, 10)]), segment(12, 20, &[(1, 12), (2, 15)])],
            vec![segment(17, 20, &[(2, 17)])],
        ] {
            assert!(has_same_records(&missing, &run), "{run:?}");
        }
    }

    #[test]
    fn an_upload_that_differs_from_the_znode_is_no_replacement() {
        let missing = segment(10, 20, &[(1, 10), (2, 15)]);
        for upload in [
            RemoteSegment { bytes: 9, ..missing.clone() },
            RemoteSegment { max_timestamp: 18, ..missing.clone() },
            RemoteSegment { id: id(0, 10, 19), ..missing.clone() },
            segment(10, 20, &[(1, 10), (2, 16)]),
            segment(10, 20, &[(1, 10)]),
            segment(12, 20, &[(2, 12)]),
            segment(10, 20, &[]),
        ] {
            assert!(!has_same_records(&missing, std::slice::from_ref(&upload)), "{upload:?}");
        }
    }
}
