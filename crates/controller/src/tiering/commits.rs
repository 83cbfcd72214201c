//! The writes of a partition leader: committing a segment, raising the log start offset, and disabling tiering.
//!
//! Invariant: each is one transaction that checks the partition's state znode, so a deposed leader changes nothing.
use super::TieringError;
use super::znodes::{self, OwnerZnode, PartitionZnode, RemoteOffsets, SegmentZnode, TopicZnode};
use crate::controller::Controller;
use crate::layout::{self, PartitionState};
use ensemble::{Coordinator, CoordinatorError, Write};
use remote::{PartitionId, RemoteSegment};
use std::ops::Range;

/// How often a transaction is tried if it conflicts with another, such as an ISR change.
const ATTEMPTS_MAX: usize = 8;

/// The leadership that a write depends on.
#[derive(Clone, Copy, Debug)]
pub struct LeaderFence {
    /// The partition.
    pub partition: PartitionId,
    /// The epoch in which this broker leads it.
    pub leader_epoch: i32,
}

impl Controller {
    /// Commits an upload that began when the partition's znode was `seen`. Returns the new state.
    pub async fn commit_remote_segment(
        &self,
        fence: LeaderFence,
        seen: PartitionZnode,
        segment: &RemoteSegment,
    ) -> Result<PartitionZnode, TieringError> {
        let (base, end) = (segment.id.base_offset, segment.id.end_offset);
        let change = |now: PartitionZnode| {
            let old = now.offsets.unwrap_or(RemoteOffsets { first: base, start: base, end: base });
            let start = match old.start == old.end {
                // Without readable segments nothing can overlap, even if records were deleted during the upload.
                true => old.start.max(base),
                false if seen.offsets?.end == old.end && base >= old.end => old.start,
                false => return None,
            };
            (now.generation == seen.generation && end > old.end)
                .then_some(PartitionZnode { offsets: Some(RemoteOffsets { start, end, ..old }), ..now })
        };
        let znode = SegmentZnode { generation: seen.generation, segment: segment.clone() };
        let create = znodes::write(znodes::segment_path(fence.partition, segment.id), &znode, None);
        self.change_remote_log(fence, Some(create), &change).await
    }

    /// Deletes records from both tiers. The range begins at the log start offset and ends at most at the high watermark.
    pub async fn raise_remote_start(
        &self,
        fence: LeaderFence,
        Range { start: first, end: offset }: Range<i64>,
    ) -> Result<PartitionZnode, TieringError> {
        let change = |now: PartitionZnode| {
            let old =
                now.offsets.unwrap_or(RemoteOffsets { first: first.min(offset), start: offset, end: offset });
            let offsets = RemoteOffsets { start: old.start.max(offset), end: old.end.max(offset), ..old };
            Some(PartitionZnode { offsets: Some(offsets), ..now })
        };
        self.change_remote_log(fence, None, &change).await
    }

    /// Gives up all remote segments (`remote.log.delete.on.disable`).
    pub async fn discard_remote_log(&self, fence: LeaderFence) -> Result<PartitionZnode, TieringError> {
        let change = |now: PartitionZnode| {
            Some(PartitionZnode { generation: now.generation.checked_add(1)?, offsets: None })
        };
        self.change_remote_log(fence, None, &change).await
    }

    async fn change_remote_log(
        &self,
        fence: LeaderFence,
        also: Option<Write>,
        change: &(dyn Fn(PartitionZnode) -> Option<PartitionZnode> + Sync),
    ) -> Result<PartitionZnode, TieringError> {
        let (coordinator, path) = (self.coordinator()?, znodes::partition_path(fence.partition));
        let mut attempts = 0;
        loop {
            attempts += 1;
            let mut writes = self.preconditions(&*coordinator, fence).await?;
            let (now, version) = znodes::read(&*coordinator, &path).await?.unzip();
            let next = change(now.unwrap_or_default()).ok_or(TieringError::Outdated)?;
            writes.push(znodes::write(path.clone(), &next, version));
            writes.extend(also.clone());
            match coordinator.multi(writes).await {
                Ok(_) => return Ok(next),
                Err(CoordinatorError::Refused { .. }) if attempts < ATTEMPTS_MAX => {
                    coordinator.sync().await?
                }
                Err(error) => return Err(error.into()),
            }
        }
    }

    /// The checks of the leadership and the topic, and the creation of missing parents.
    pub(super) async fn preconditions(
        &self,
        coordinator: &dyn Coordinator,
        fence: LeaderFence,
    ) -> Result<Vec<Write>, TieringError> {
        let PartitionId { topic_id, index } = fence.partition;
        let name = self.view().topic_names.get(&topic_id).ok_or(TieringError::Outdated)?.to_string();
        let path = layout::state_path(&name, index);
        let (state, version) =
            znodes::read::<PartitionState>(coordinator, &path).await?.ok_or(TieringError::Outdated)?;
        if (state.leader, state.leader_epoch) != (self.node_id(), fence.leader_epoch) {
            return Err(TieringError::Outdated);
        }
        let mut writes = vec![Write::Check { path, version }];
        if coordinator.get(znodes::ROOT).await?.is_none() {
            writes.push(znodes::write(znodes::ROOT.to_owned(), &OwnerZnode::default(), None));
        }
        let path = znodes::topic_path(topic_id);
        writes.push(match znodes::read::<TopicZnode>(coordinator, &path).await? {
            Some((topic, _)) if topic.deleted => return Err(TieringError::Outdated),
            Some((_, version)) => Write::Check { path, version },
            None => znodes::write(path, &TopicZnode { name, deleted: false }, None),
        });
        Ok(writes)
    }
}
