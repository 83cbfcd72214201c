//! The remote segments of all partitions, as part of the cluster view.
//!
//! A change reads only the new znodes of its own partition, and causes no work for the controller.
use super::TieringError;
use super::znodes::{
    self, EpochRange, PartitionPayload, PartitionZnode, RemoteOffsets, SegmentZnode, TopicZnode,
};
use crate::shared_map::SharedMap;
use ensemble::{Coordinator, CoordinatorError};
use log::EpochStart;
use log::id::parse_id;
use remote::{PartitionId, RemoteSegment, SegmentId};
use std::collections::BTreeSet;
use std::ops::Range;
use std::sync::Arc;
use uuid::Uuid;

/// How many leader epochs of gaps a partition's znode keeps. The oldest are left out.
const GAP_EPOCHS_MAX: usize = 1_000;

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
    /// Shows whether a replica's records in a gap are those that were uploaded.
    gap_epochs: Vec<EpochRange>,
    /// The value of [`RemoteLog::history_at_end`] from before the last segment took the place of other uploads.
    replaced_history: Option<u16>,
}

impl RemoteLog {
    /// A partition without znodes.
    pub fn empty(partition: PartitionId) -> RemoteLog {
        RemoteLog {
            partition,
            state: PartitionZnode::default(),
            segments: Vec::new(),
            expired: Vec::new(),
            gap_epochs: Vec::new(),
            replaced_history: None,
        }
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

    /// The epoch in the name of an upload that ends at `end`. A restore relies on epochs that do not decrease within a history.
    /// The next segment may be of an earlier history with higher epochs, so all later ones count.
    pub fn upload_epoch(&self, end: i64, leader_epoch: i32) -> i32 {
        self.segments_after(end).iter().map(|it| it.id.leader_epoch).fold(leader_epoch, i32::min)
    }

    /// The history of the readable segment that an upload continues, or the upload's own if there is none.
    pub fn history_before(&self, upload: SegmentId) -> u16 {
        let previous = self.segments_after(upload.base_offset - 1).first().map(|it| it.id);
        previous.filter(|id| id.end_offset == upload.base_offset).unwrap_or(upload).history()
    }

    /// The oldest history whose uploads can continue the last segment. A segment that only fills a gap does not raise it.
    pub fn history_at_end(&self) -> u16 {
        self.segments.last().map_or(0, |last| self.replaced_history.unwrap_or(last.id.history()))
    }

    /// The offsets below the uploaded end that are neither deleted nor in a segment, oldest first. A restore or take-over
    /// that accepts missing objects commits such a gap.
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

    /// The leader epoch of an uploaded record, also if its lost object has left a gap.
    pub fn epoch_at(&self, offset: i64) -> Option<i32> {
        let in_segment = self.segments_after(offset).first().and_then(|segment| {
            segment.epochs.iter().rfind(|(_, start_offset)| *start_offset <= offset).map(|(epoch, _)| *epoch)
        });
        in_segment.or_else(|| {
            self.gap_epochs.iter().find(|it| (it.start..it.end).contains(&offset)).map(|it| it.epoch)
        })
    }

    /// The leader epochs of all segments and of such gaps, oldest first and with repetitions.
    pub fn epochs(&self) -> impl Iterator<Item = EpochStart> {
        let in_segments = self.segments.iter().flat_map(|segment| segment.epochs.iter().copied());
        let mut epochs: Vec<(i32, i64)> =
            self.gap_epochs.iter().map(|it| (it.epoch, it.start)).chain(in_segments).collect();
        epochs.sort_by_key(|(_, start_offset)| *start_offset);
        epochs.into_iter().map(|(epoch, start_offset)| EpochStart { epoch, start_offset })
    }

    /// The payload that changes this partition's state to `state`, in a transaction that removes the znodes of `dropped`.
    pub(super) fn payload(&self, state: PartitionZnode, dropped: &[SegmentId]) -> PartitionPayload {
        let mut gap_epochs = self.gap_epochs.clone();
        gap_epochs.retain(|it| {
            state.generation == self.state.generation
                && self.gaps().any(|gap| gap.start < it.end && it.start < gap.end)
        });
        for segment in dropped.iter().filter_map(|id| find(&self.segments, *id)) {
            let ends = segment.epochs.iter().skip(1).map(|(_, start)| *start).chain([segment.id.end_offset]);
            gap_epochs.extend(segment.epochs.iter().zip(ends).map(|(&(epoch, start), end)| EpochRange {
                epoch,
                start,
                end,
            }));
        }
        gap_epochs.sort_by_key(|it| it.start);
        gap_epochs.dedup_by(|next, previous| {
            let is_continued = next.epoch == previous.epoch && next.start <= previous.end;
            if is_continued {
                previous.end = previous.end.max(next.end);
            }
            is_continued
        });
        let excess = gap_epochs.len().saturating_sub(GAP_EPOCHS_MAX);
        gap_epochs.drain(..excess);
        let has_same_end = state.offsets.is_some_and(|it| it.end == self.end_offset());
        let replaced_history = match self.segments.last().is_some_and(|last| dropped.contains(&last.id)) {
            true => Some(self.history_at_end()),
            false => self.replaced_history.filter(|_| has_same_end),
        };
        PartitionPayload { state, gap_epochs, replaced_history }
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
        let Some((payload, _)) = znodes::read::<PartitionPayload>(coordinator, &path).await? else {
            return Ok(None);
        };
        let PartitionPayload { state, mut gap_epochs, replaced_history } = payload;
        // The epochs after a deleted gap can be gone with their segments, and its last epoch would appear to include them.
        gap_epochs.retain(|it| state.offsets.is_some_and(|offsets| offsets.start < it.end));
        let mut log = RemoteLog { state, gap_epochs, replaced_history, ..RemoteLog::empty(self.partition) };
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
    use crate::layout::{decode, encode};

    #[test]
    fn the_epochs_of_dropped_segments_are_kept_until_their_gap_is_closed() {
        let segment = |base_offset, end_offset, epochs: &[(i32, i64)]| {
            Arc::new(RemoteSegment {
                id: SegmentId { base_offset, end_offset, leader_epoch: 4, nonce: 0 },
                bytes: 1,
                max_timestamp: 0,
                retention_timestamp: 0,
                epochs: epochs.to_vec(),
                compacted: 0,
            })
        };
        let mut complete = RemoteLog::empty(PartitionId { topic_id: Uuid::nil(), index: 0 });
        complete.state.offsets = Some(RemoteOffsets { first: 0, start: 0, end: 40 });
        complete.segments = vec![
            segment(0, 10, &[(0, 0)]),
            segment(10, 20, &[(0, 10), (2, 15)]),
            segment(20, 30, &[(2, 20)]),
            segment(30, 40, &[(4, 30)]),
        ];
        let (state, mut log) = (complete.state, complete.clone());
        let dropped: Vec<SegmentId> = log.segments.drain(1..3).map(|it| it.id).collect();
        let bytes = encode(&complete.payload(state, &dropped));
        assert_eq!(decode::<PartitionZnode>("partition", "/", &bytes).unwrap(), state);
        log.gap_epochs = decode::<PartitionPayload>("partition", "/", &bytes).unwrap().gap_epochs;
        assert!((0..=40).all(|offset| log.epoch_at(offset) == complete.epoch_at(offset)));
        assert!(log.epochs().map(|it| (it.epoch, it.start_offset)).eq([(0, 0), (0, 10), (2, 15), (4, 30)]));
        assert_eq!(log.payload(state, &[]).gap_epochs, log.gap_epochs);
        assert!(log.payload(state.discarded().unwrap(), &[]).gap_epochs.is_empty());
        log.segments = complete.segments;
        assert_eq!(encode(&log.payload(state, &[])), encode(&state));
    }

    #[test]
    fn an_upload_gets_its_epoch_and_previous_history_from_the_committed_segments() {
        let id = |history, base_offset, end_offset, leader_epoch| SegmentId {
            base_offset,
            end_offset,
            leader_epoch,
            nonce: SegmentId::nonce_for(history, 0, 0),
        };
        let segment = |id| {
            Arc::new(RemoteSegment {
                id,
                bytes: 1,
                max_timestamp: 0,
                retention_timestamp: 0,
                epochs: Vec::new(),
                compacted: 0,
            })
        };
        let mut log = RemoteLog::empty(PartitionId { topic_id: Uuid::nil(), index: 0 });
        log.segments = [id(1, 10, 20, 900), id(2, 30, 40, 1)].map(segment).into();
        assert_eq!([10, 30, 50].map(|end| log.upload_epoch(end, 3)), [1, 1, 3]);
        assert_eq!([0, 20, 25, 40].map(|base| log.history_before(id(3, base, base + 5, 3))), [3, 1, 3, 2]);
    }

    #[test]
    fn the_removal_of_the_last_segment_keeps_its_history_until_the_next_commit() {
        let segment = |history| {
            let nonce = SegmentId::nonce_for(history, 0, 0);
            Arc::new(RemoteSegment {
                id: SegmentId { base_offset: 0, end_offset: 10, leader_epoch: 0, nonce },
                bytes: 1,
                max_timestamp: 0,
                retention_timestamp: 0,
                epochs: Vec::new(),
                compacted: 0,
            })
        };
        let state = |start, end| PartitionZnode {
            offsets: Some(RemoteOffsets { first: 0, start, end }),
            ..PartitionZnode::default()
        };
        let mut log = RemoteLog::empty(PartitionId { topic_id: Uuid::nil(), index: 0 });
        (log.state, log.segments) = (state(0, 10), vec![segment(1)]);
        let bytes = encode(&log.payload(log.state, &[segment(1).id]));
        log.replaced_history = decode::<PartitionPayload>("partition", "/", &bytes).unwrap().replaced_history;
        log.segments = vec![segment(2)];
        assert_eq!(log.history_at_end(), 1);
        let states = [state(5, 10), state(0, 20), log.state.discarded().unwrap()];
        assert_eq!(states.map(|it| log.payload(it, &[]).replaced_history), [Some(1), None, None]);
    }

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
