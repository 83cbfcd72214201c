//! The remote segments of all partitions, as part of the cluster view.
//!
//! A change reads only the new znodes of its own partition, and causes no work for the controller.
use super::TieringError;
use super::znodes::{self, PartitionZnode, RemoteOffsets, SegmentZnode, TopicZnode};
use crate::shared_map::SharedMap;
use ensemble::{Coordinator, CoordinatorError};
use log::EpochStart;
use log::id::parse_id;
use remote::{PartitionId, RemoteSegment, SegmentId};
use std::collections::BTreeSet;
use std::ops::Range;
use std::sync::Arc;
use uuid::Uuid;

/// The remote part of one partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RemoteLog {
    pub partition: PartitionId,
    /// Its generation and offsets.
    pub state: PartitionZnode,
    /// The segments that have readable records, oldest first.
    pub segments: Vec<Arc<RemoteSegment>>,
    /// The segments whose objects are to be deleted, ordered by ID.
    pub expired: Vec<Arc<RemoteSegment>>,
}

impl RemoteLog {
    /// A partition without znodes.
    pub fn empty(partition: PartitionId) -> RemoteLog {
        RemoteLog { partition, state: PartitionZnode::default(), segments: Vec::new(), expired: Vec::new() }
    }

    /// The offset below which all records are uploaded or deleted.
    pub fn end_offset(&self) -> i64 {
        self.state.offsets.map_or(0, |offsets| offsets.end)
    }

    /// The size of the readable segments.
    pub fn bytes(&self) -> u64 {
        self.segments.iter().fold(0, |sum, segment| sum.saturating_add(segment.bytes))
    }

    /// The segments that end after `offset`.
    pub fn segments_after(&self, offset: i64) -> &[Arc<RemoteSegment>] {
        &self.segments[self.segments.partition_point(|segment| segment.id.end_offset <= offset)..]
    }

    /// The offsets below the uploaded end that are neither deleted nor in a segment, oldest first. Version 0.2.0 could
    /// commit such a gap, and so does a restore or take-over that accepts missing objects.
    pub fn gaps(&self) -> impl Iterator<Item = Range<i64>> {
        let (start, end) = self.state.offsets.map_or((0, 0), |offsets| (offsets.start, offsets.end));
        let starts = [start].into_iter().chain(self.segments.iter().map(|it| it.id.end_offset));
        let ends = self.segments.iter().map(|it| it.id.base_offset).chain([end]);
        starts.zip(ends).map(|(start, end)| start..end).filter(|gap| !gap.is_empty())
    }

    /// The offsets that the leader has asked `node` to upload.
    pub fn backfill_by(&self, node: i32) -> Option<Range<i64>> {
        let request = self.state.backfill.filter(|it| it.node == node && it.declined_below.is_none())?;
        let gap = self.gaps().next().unwrap_or(self.end_offset()..request.end);
        (gap.end == request.end && !gap.is_empty()).then_some(gap)
    }

    /// Whether a segment has a znode.
    pub fn contains(&self, id: SegmentId) -> bool {
        find(&self.segments, id).or(find(&self.expired, id)).is_some()
    }

    /// The leader epoch of an uploaded record.
    pub fn epoch_at(&self, offset: i64) -> Option<i32> {
        let epochs = &self.segments_after(offset).first()?.epochs;
        epochs.iter().rfind(|(_, start_offset)| *start_offset <= offset).map(|(epoch, _)| *epoch)
    }

    /// The leader epochs of all segments, with repetitions.
    pub fn epochs(&self) -> impl Iterator<Item = EpochStart> {
        self.segments
            .iter()
            .flat_map(|segment| &segment.epochs)
            .map(|&(epoch, start_offset)| EpochStart { epoch, start_offset })
    }

    /// Whether an upload is provably redundant: tiering was disabled since, or each of its offsets was deleted or is
    /// in another committed segment. This says nothing about an upload of another history.
    /// It can then never be committed. That it has no znode is not enough, because the tree may have been restored.
    pub fn supersedes(&self, id: SegmentId) -> bool {
        if self.contains(id) {
            return false;
        }
        if id.generation() < self.state.generation {
            return true;
        }
        let Some(RemoteOffsets { start, .. }) = self.state.offsets.filter(|it| it.first <= id.base_offset)
        else {
            return false;
        };
        let mut covered = id.base_offset.max(start);
        for segment in self.segments_after(covered) {
            if covered >= id.end_offset || segment.id.base_offset > covered || segment.bytes == 0 {
                break;
            }
            covered = segment.id.end_offset;
        }
        covered >= id.end_offset
    }

    /// The current state in the tree; none if the partition has no znode. Known segments are not read again.
    pub(super) async fn reload(
        &self,
        coordinator: &dyn Coordinator,
    ) -> Result<Option<RemoteLog>, TieringError> {
        let path = znodes::partition_path(self.partition);
        let Some((state, _)) = znodes::read::<PartitionZnode>(coordinator, &path).await? else {
            return Ok(None);
        };
        let mut log = RemoteLog { state, ..RemoteLog::empty(self.partition) };
        let names = coordinator.children(&path).await?.unwrap_or_default();
        for id in names.iter().filter_map(|name| SegmentId::parse(name)).collect::<BTreeSet<_>>() {
            let (generation, segment) = match find(&self.segments, id) {
                Some(known) => (self.state.generation, known.clone()),
                None => {
                    let read =
                        znodes::read::<SegmentZnode>(coordinator, &znodes::segment_path(self.partition, id))
                            .await;
                    let Some((znode, _)) = unless_invalid(read)?.flatten() else { continue };
                    (znode.generation, Arc::new(RemoteSegment { id, ..znode.segment }))
                }
            };
            match state.offsets.filter(|_| generation == state.generation) {
                None if generation < state.generation => log.expired.push(segment),
                Some(offsets) if id.end_offset <= offsets.start => log.expired.push(segment),
                Some(offsets) if id.end_offset <= offsets.end => log.segments.push(segment),
                // It was committed after the partition's znode was read.
                _ => {}
            }
        }
        Ok(Some(log))
    }
}

fn find(segments: &[Arc<RemoteSegment>], id: SegmentId) -> Option<&Arc<RemoteSegment>> {
    segments.get(segments.binary_search_by_key(&id, |segment| segment.id).ok()?)
}

pub(super) fn unless_invalid<T>(result: Result<T, TieringError>) -> Result<Option<T>, CoordinatorError> {
    match result {
        Ok(value) => Ok(Some(value)),
        Err(TieringError::Coordination(error)) => Err(error),
        Err(error) => {
            tracing::warn!(%error, "ignoring an invalid znode of tiered storage until it is corrected");
            Ok(None)
        }
    }
}

/// A part of the view that has to be read again.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum RemoteItem {
    Topic(Uuid),
    Partition(PartitionId),
}

impl RemoteItem {
    /// The item for the first two names of a path below the root.
    pub(crate) fn of(topic: &str, partition: Option<&str>) -> Option<RemoteItem> {
        let topic_id = parse_id(topic)?;
        Some(match partition {
            None => RemoteItem::Topic(topic_id),
            Some(index) => RemoteItem::Partition(PartitionId { topic_id, index: index.parse().ok()? }),
        })
    }

    /// All items in the tree.
    pub(crate) async fn all(coordinator: &dyn Coordinator) -> Result<Vec<RemoteItem>, CoordinatorError> {
        let mut items = Vec::new();
        for topic in coordinator.children(znodes::ROOT).await?.unwrap_or_default() {
            items.extend(RemoteItem::of(&topic, None));
            let partitions = coordinator.children(&format!("{}/{topic}", znodes::ROOT)).await?;
            items.extend(partitions.iter().flatten().filter_map(|index| RemoteItem::of(&topic, Some(index))));
        }
        Ok(items)
    }
}

/// What the cluster has in its bucket.
#[derive(Clone, Debug, Default)]
pub struct RemoteView {
    /// The partitions that have used tiered storage, including those of deleted topics.
    pub logs: SharedMap<PartitionId, Arc<RemoteLog>>,
    /// The topics whose objects are to be deleted.
    pub deleted_topics: BTreeSet<Uuid>,
}

impl RemoteView {
    /// Reads an item again. A partition with an invalid znode keeps its last valid state.
    pub(crate) async fn refresh(
        &mut self,
        coordinator: &dyn Coordinator,
        item: RemoteItem,
    ) -> Result<(), CoordinatorError> {
        match item {
            RemoteItem::Topic(id) => {
                let read = znodes::read::<TopicZnode>(coordinator, &znodes::topic_path(id)).await;
                match unless_invalid(read)?.flatten() {
                    Some((topic, _)) if topic.deleted => self.deleted_topics.insert(id),
                    _ => self.deleted_topics.remove(&id),
                };
            }
            RemoteItem::Partition(id) => match unless_invalid(self.log(id).reload(coordinator).await)? {
                Some(Some(log)) => self.logs.insert(id, Arc::new(log)),
                Some(None) => drop(self.logs.remove(&id)),
                None => {}
            },
        }
        Ok(())
    }

    /// The remote part of a partition, which may be empty.
    pub fn log(&self, partition: PartitionId) -> Arc<RemoteLog> {
        self.logs.get(&partition).cloned().unwrap_or_else(|| Arc::new(RemoteLog::empty(partition)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_uploads_that_are_covered_or_deleted_are_superseded() {
        let id =
            |base_offset, end_offset, nonce| SegmentId { base_offset, end_offset, leader_epoch: 0, nonce };
        let segment = |(base, end)| {
            Arc::new(RemoteSegment {
                id: id(base, end, 0),
                bytes: 1,
                max_timestamp: 0,
                retention_timestamp: 0,
                epochs: Vec::new(),
                compacted: 0,
            })
        };
        let mut log = RemoteLog::empty(PartitionId { topic_id: Uuid::nil(), index: 0 });
        assert!(!log.supersedes(id(0, 10, 1)));
        log.state.offsets = Some(RemoteOffsets { first: 10, start: 25, end: 60 });
        (log.expired, log.segments) =
            (vec![segment((10, 20))], [(20, 30), (30, 40), (50, 60)].map(segment).into());
        for redundant in [id(10, 20, 1), id(10, 35, 1), id(20, 40, 1), id(50, 60, 1)] {
            assert!(log.supersedes(redundant), "{redundant}");
        }
        for kept in [id(0, 10, 1), id(10, 20, 0), id(30, 40, 0), id(40, 50, 1), id(30, 55, 1), id(50, 61, 1)]
        {
            assert!(!log.supersedes(kept), "{kept}");
        }
        assert!(log.gaps().eq(std::iter::once(40..50)));
        log.state = log.state.discarded().unwrap();
        assert_eq!(
            [0, 1].map(|generation| log.supersedes(id(
                60,
                70,
                SegmentId::nonce_for(0, generation, u64::MAX)
            ))),
            [true, false]
        );
    }
}
