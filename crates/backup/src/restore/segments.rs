//! Compares the segments that the restored tree lists for a partition with the objects in the bucket.
//!
//! Uploads of the same history that are newer than the tree are adopted, and all others are listed as omitted. Absent segments at the start count as deleted, and later ones as
//! missing. The size of every `.log` object is checked here; its CRCs are checked when a consumer reads it.
//! A segment of the tree that lacks only its `.meta` is restored if a complete one follows, so that a take-over can rebuild that object.
use super::metadata::StoredPartition;
use super::report::unless_damaged;
use crate::error::Result;
use log::{Marker, ProducerSnapshot};
use remote::{ObjectInfo, RemoteError, RemoteSegment, SegmentId, SegmentMetadata, Store, newest_run};
use std::collections::BTreeSet;
use std::ops::Range;

/// How far version 0.2.0 raised the leader epochs in a restore, which did not begin a new history.
const RESTORE_EPOCH_STEP: i32 = 100_000;

/// The records of a partition that the bucket has.
#[derive(Default)]
pub(super) struct Uploaded {
    pub(super) segments: Vec<RemoteSegment>,
    /// From the log start offset to where the local log begins.
    pub(super) offsets: Range<i64>,
    /// The producers at the end.
    pub(super) producers: ProducerSnapshot,
    /// The markers of the transactions that are open at the end.
    pub(super) markers: Vec<Marker>,
    pub(super) damage: Vec<String>,
    /// The complete uploads that are not restored, although they are neither deleted nor redundant.
    pub(super) omitted: Vec<SegmentId>,
}

impl Uploaded {
    /// `objects` is the partition's listing, ordered by key.
    pub(super) async fn find(
        store: &Store,
        stored: &StoredPartition,
        history: u16,
        objects: &[ObjectInfo],
    ) -> Result<Uploaded> {
        let mut uploaded = Uploaded::select(store, stored, history, objects).await?;
        let restored: BTreeSet<SegmentId> = uploaded.segments.iter().map(|it| it.id).collect();
        let (start, ranges) = (stored.remote_offsets().start, uploaded.ranges());
        let is_redundant = |id: &SegmentId| {
            let covers = |it: &Range<i64>| it.start <= id.base_offset.max(start) && id.end_offset <= it.end;
            id.end_offset <= start || id.generation() < stored.remote.generation || ranges.iter().any(covers)
        };
        uploaded.omitted = stored.id.complete_uploads(objects);
        uploaded.omitted.retain(|id| {
            !restored.contains(id)
                && !stored.expired.contains(id)
                && (id.history() != history || !is_redundant(id))
        });
        Ok(uploaded)
    }

    async fn select(
        store: &Store,
        stored: &StoredPartition,
        history: u16,
        objects: &[ObjectInfo],
    ) -> Result<Uploaded> {
        let (partition, listed) = (stored.id, stored.remote_offsets());
        let (mut segments, mut damage) = (Vec::new(), Vec::new());
        let size = |key: String| match objects.binary_search_by(|object| object.key.cmp(&key)) {
            Ok(index) if objects[index].bytes == 0 && key.ends_with(".meta") => {
                Err(RemoteError::corrupt(&key, "it is empty"))
            }
            Ok(index) => Ok(objects[index].bytes),
            Err(_) => Err(RemoteError::NotFound(key)),
        };
        let is_deleted = |id| {
            [partition.metadata_key(id), partition.log_key(id)]
                .map(size)
                .iter()
                .all(|it| matches!(it, Err(RemoteError::NotFound(_))))
        };
        let known = stored.segments.iter().skip_while(|it| is_deleted(it.id)).map(|it| (it.id, Some(it)));
        let mut candidates: Vec<_> = known.collect();
        let newer = newer_uploads(stored, history, candidates.last().map(|(id, _)| *id), objects);
        candidates.extend(newer.into_iter().map(|id| (id, None)));
        let mut previous_end = None;
        for (id, known) in candidates {
            if known.is_none() && previous_end.is_some_and(|end: i64| end.max(listed.end) < id.base_offset) {
                damage
                    .push(format!("the segment before {} is missing from the bucket", partition.log_key(id)));
            }
            previous_end = Some(id.end_offset);
            if let Some(segment) = known
                && segment.bytes > 0
                && size(partition.log_key(id)) == Ok(segment.bytes)
                && matches!(size(partition.metadata_key(id)), Err(RemoteError::NotFound(_)))
            {
                damage.push(format!(
                    "{}: {} has its records, but no .meta object. If a later segment is restored, run `zoolog bucket \
                     take-over` after the start to rebuild that object. Otherwise keep the .log, which is not restored",
                    stored.name,
                    partition.log_key(id)
                ));
                segments.push(segment.clone());
                continue;
            }
            let checked = async {
                size(partition.metadata_key(id))?;
                let segment = match known {
                    Some(segment) => segment.clone(),
                    None => store.metadata(partition, id).await?.segment,
                };
                match size(partition.log_key(id))? {
                    bytes if bytes == segment.bytes => Ok(segment),
                    bytes => Err(RemoteError::corrupt(
                        &partition.log_key(id),
                        format!("it has {bytes} bytes instead of {}", segment.bytes),
                    )),
                }
            };
            segments.extend(unless_damaged(checked.await, &mut damage)?);
        }
        while let Some(last) = segments.last() {
            if let Some(metadata) = unless_damaged(store.metadata(partition, last.id).await, &mut damage)? {
                let offsets = listed.start.max(segments[0].id.base_offset)..last.id.end_offset;
                return Ok(Uploaded {
                    segments,
                    offsets,
                    markers: markers(&metadata),
                    producers: metadata.producers,
                    damage,
                    omitted: Vec::new(),
                });
            }
            segments.pop();
        }
        Ok(Uploaded { offsets: listed.end..listed.end, damage, ..Uploaded::default() })
    }

    /// The contiguous ranges of the restored offsets. An empty segment stands for lost ones.
    pub(super) fn ranges(&self) -> Vec<Range<i64>> {
        let with_records = self.segments.iter().filter(|it| it.bytes > 0);
        merged(with_records.map(|it| it.id.base_offset.max(self.offsets.start)..it.id.end_offset))
    }

    /// The parts of `offsets` that are not restored.
    pub(super) fn gaps(&self, offsets: Range<i64>) -> Vec<Range<i64>> {
        let ranges = self.ranges();
        let starts = [offsets.start].into_iter().chain(ranges.iter().map(|it| it.end.max(offsets.start)));
        let ends = ranges.iter().map(|it| it.start).chain([offsets.end]);
        starts.zip(ends).map(|(start, end)| start..end).filter(|gap| !gap.is_empty()).collect()
    }
}

/// Joins the ranges that touch or overlap. They must be ordered by their starts.
pub(super) fn merged(ranges: impl Iterator<Item = Range<i64>>) -> Vec<Range<i64>> {
    let mut merged: Vec<Range<i64>> = Vec::new();
    for range in ranges {
        match merged.last_mut() {
            Some(last) if range.start <= last.end => last.end = last.end.max(range.end),
            _ => merged.push(range),
        }
    }
    merged
}

/// The complete uploads that can have been committed after the tree's backup, oldest first. `last` is the tree's last
/// segment, unless all of them are deleted.
fn newer_uploads(
    stored: &StoredPartition,
    history: u16,
    last: Option<SegmentId>,
    objects: &[ObjectInfo],
) -> Vec<SegmentId> {
    let (end, mut uploads) = (stored.remote_offsets().end, stored.id.complete_uploads(objects));
    uploads.retain(|id| stored.may_have_segments && id.history() == history && Some(*id) != last);
    let written_ms = |id: SegmentId| {
        // A `.meta` may have been rebuilt later.
        let key = stored.id.log_key(id);
        objects.binary_search_by(|object| object.key.cmp(&key)).ok().map(|index| objects[index].modified_ms)
    };
    let forked = last.map(|last| forked_uploads(&uploads, last, written_ms)).unwrap_or_default();
    // An earlier epoch is that of a deposed leader.
    let step = if history == 0 { RESTORE_EPOCH_STEP } else { i32::MAX };
    let epochs = stored.leader_epoch..stored.leader_epoch.saturating_add(step);
    uploads.retain(|id| {
        epochs.contains(&id.leader_epoch)
            && id.generation() >= stored.remote.generation
            && !stored.expired.contains(id)
            && !forked.contains(id)
            && (id.base_offset >= end || last.is_none())
    });
    let mut found = Vec::new();
    loop {
        let run = newest_run(uploads.iter().copied(), end);
        let Some(&next) = run.first() else { return found };
        uploads.retain(|id| id.end_offset <= next.base_offset && id.leader_epoch <= next.leader_epoch);
        found.splice(..0, run);
    }
}

/// The uploads that continue a rival of the committed segment `last`, and not that segment. They exist if version 0.2.0
/// ran on restored data directories, which did not begin a new history. `uploads` is ordered by ID.
fn forked_uploads(
    uploads: &[SegmentId],
    last: SegmentId,
    written_ms: impl Fn(SegmentId) -> Option<i64>,
) -> BTreeSet<SegmentId> {
    let (mut own_ends, mut rival_ends, mut forked) =
        (BTreeSet::from([last.end_offset]), BTreeSet::new(), BTreeSet::new());
    for &id in uploads {
        let follows_rival = rival_ends.contains(&id.base_offset);
        // If both end at the same offset, the successor of the committed one cannot be older than it.
        let follows_own =
            own_ends.contains(&id.base_offset) && !(follows_rival && written_ms(id) < written_ms(last));
        if follows_own {
            own_ends.insert(id.end_offset);
        } else if follows_rival || (id.base_offset < last.end_offset && id.end_offset >= last.end_offset) {
            rival_ends.insert(id.end_offset);
            forked.insert(id);
        }
    }
    forked
}

/// Only stable offsets are uploaded, so a transaction that is open at the end committed unless it is listed as aborted.
fn markers(last: &SegmentMetadata) -> Vec<Marker> {
    let end = last.segment.id.end_offset;
    let open = last.producers.0.iter().filter(|(_, entry)| entry.transaction_first_offset.is_some());
    let markers = open.map(|(&producer_id, entry)| Marker {
        producer_id,
        producer_epoch: entry.epoch,
        coordinator_epoch: entry.coordinator_epoch.max(0),
        commits: !last
            .index
            .aborted
            .iter()
            .any(|&[id, first, marker, _]| id == producer_id && first < end && marker >= end),
        is_v2: false,
        decision_time_ms: None,
    });
    let mut markers: Vec<Marker> = markers.collect();
    markers.sort_unstable_by_key(|marker| marker.producer_id);
    markers
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The nonce is the time of the upload.
    fn forked(last: (i64, i64, u64), others: &[(i64, i64, u64)]) -> Vec<i64> {
        let id =
            |(base_offset, end_offset, nonce)| SegmentId { base_offset, end_offset, leader_epoch: 1, nonce };
        let uploads: Vec<SegmentId> = others.iter().copied().map(id).collect();
        let forked = forked_uploads(&uploads, id(last), |it| i64::try_from(it.nonce).ok());
        forked.iter().map(|it| it.base_offset).collect()
    }

    #[test]
    fn uploads_that_continue_only_an_uncommitted_segment_are_forked() {
        let abandoned = [(200, 400, 1), (400, 600, 2), (600, 800, 3)];
        assert_eq!(forked((200, 500, 4), &abandoned), [400, 600]);
        assert_eq!(forked((200, 400, 4), &abandoned), [200, 400, 600]);
        // A deposed leader's upload does not discredit the successors of the committed one.
        assert_eq!(forked((10, 30, 2), &[(10, 40, 1), (30, 40, 3), (40, 50, 4)]), [10]);
        // A missing segment counts as corruption.
        assert_eq!(forked((10, 30, 2), &[(40, 50, 4)]), [0; 0]);
    }
}
