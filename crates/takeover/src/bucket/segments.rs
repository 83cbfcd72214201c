//! Compares the segments that the restored tree lists for a partition with the objects in the bucket.
//!
//! Uploads that are newer than the tree are adopted. Absent segments at the start count as deleted, and later ones as
//! missing. The size of every `.log` object is checked here; its CRCs are checked when a consumer reads it.
use super::metadata::StoredPartition;
use super::unless_damaged;
use crate::error::Result;
use log::{Marker, ProducerSnapshot};
use remote::{ObjectInfo, RemoteError, RemoteSegment, SegmentId, SegmentMetadata, Store, newest_run};
use std::ops::Range;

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
}

impl Uploaded {
    /// `objects` is the partition's listing, ordered by key.
    pub(super) async fn find(
        store: &Store,
        stored: &StoredPartition,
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
        let candidates: Vec<_> =
            known.chain(newer_uploads(stored, objects).into_iter().map(|id| (id, None))).collect();
        let mut previous_end = None;
        for (id, known) in candidates {
            if known.is_none() && previous_end.is_some_and(|end| end < id.base_offset) {
                damage
                    .push(format!("the segment before {} is missing from the bucket", partition.log_key(id)));
            }
            previous_end = Some(id.end_offset);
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
                });
            }
            segments.pop();
        }
        Ok(Uploaded { offsets: listed.end..listed.end, damage, ..Uploaded::default() })
    }

    /// The parts of `offsets` that no segment has.
    pub(super) fn gaps(&self, offsets: Range<i64>) -> Vec<Range<i64>> {
        let starts = [offsets.start]
            .into_iter()
            .chain(self.segments.iter().map(|it| it.id.end_offset.max(offsets.start)));
        let ends = self.segments.iter().map(|it| it.id.base_offset).chain([offsets.end]);
        starts.zip(ends).map(|(start, end)| start..end).filter(|gap| !gap.is_empty()).collect()
    }
}

/// The complete uploads that can have been committed after the tree's backup, oldest first.
fn newer_uploads(stored: &StoredPartition, objects: &[ObjectInfo]) -> Vec<SegmentId> {
    let (end, mut objects, mut found) =
        (stored.remote_offsets().end, objects.to_vec(), Vec::<SegmentId>::new());
    loop {
        // An earlier epoch is that of a deposed leader, or of the cluster that a restore has replaced.
        let is_candidate = |id: SegmentId| {
            stored.is_tiered
                && id.leader_epoch >= stored.leader_epoch
                && !stored.expired.contains(&id)
                && (id.base_offset >= end || stored.segments.is_empty())
                && found.first().is_none_or(|next| {
                    id.end_offset <= next.base_offset && id.leader_epoch <= next.leader_epoch
                })
        };
        objects.retain(|object| stored.id.segment_of(&object.key).is_some_and(is_candidate));
        let run = newest_run(stored.id, &objects, stored.remote.generation, end);
        if run.is_empty() {
            return found;
        }
        found.splice(..0, run);
    }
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
