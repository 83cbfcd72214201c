//! The writes of a partition's replicas: committing a segment, raising the log start offset, and disabling tiering.
//!
//! Invariants: each is one transaction that checks the partition's state znode, so a deposed leader changes nothing. A
//! follower writes only in response to the leader's [`Backfill`]. No commit creates a gap.
use super::znodes::{self, Backfill, OwnerZnode, PartitionZnode, RemoteOffsets, SegmentZnode, TopicZnode};
use super::{RemoteLog, TieringError};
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
    pub partition: PartitionId,
    pub leader_epoch: i32,
    /// Whether this broker follows in that epoch instead of leading.
    pub is_follower: bool,
}

impl Controller {
    /// Commits an upload of `generation` that continues the uploaded records or begins a gap. Returns the new state.
    pub async fn commit_remote_segment(
        &self,
        fence: LeaderFence,
        generation: u32,
        segment: &RemoteSegment,
    ) -> Result<PartitionZnode, TieringError> {
        let (base, end) = (segment.id.base_offset, segment.id.end_offset);
        let change = |log: &RemoteLog| {
            let now = log.state;
            let old = now.offsets.unwrap_or(RemoteOffsets { first: base, start: base, end: base });
            let fills =
                |gap: Range<i64>| gap.start == base.max(old.start) && gap.start < end && end <= gap.end;
            let offsets = match end > old.end {
                false if log.gaps().any(fills) => old,
                // Nothing has deleted the offsets below `base`, so the sweep must keep any upload of them.
                true if old.start == old.end && base > old.end => {
                    RemoteOffsets { first: base, start: base, end }
                }
                // Without readable segments nothing can overlap, even if records were deleted during the upload.
                true if old.start == old.end => RemoteOffsets { end, ..old },
                true if base == old.end => RemoteOffsets { end, ..old },
                _ => return None,
            };
            let is_allowed = !fence.is_follower || log.backfill_by(self.node_id()).is_some();
            let backfill = now.backfill.filter(|request| request.end != end);
            (now.generation == generation && is_allowed).then_some(PartitionZnode {
                generation,
                offsets: Some(offsets),
                backfill,
            })
        };
        let znode = SegmentZnode { generation, segment: segment.clone() };
        let create = znodes::write(znodes::segment_path(fence.partition, segment.id), &znode, None);
        // Uploads of an earlier history can follow offsets that the leader lacks.
        let keeps_history = fence.is_follower || segment.bytes == 0;
        self.change_remote_log(fence, Some(create), keeps_history, &change).await
    }

    /// Makes, declines or withdraws a request to a follower, if the partition's znode is still `seen`.
    pub async fn set_backfill(
        &self,
        fence: LeaderFence,
        seen: PartitionZnode,
        backfill: Option<Backfill>,
    ) -> Result<(), TieringError> {
        let change = |log: &RemoteLog| (log.state == seen).then_some(PartitionZnode { backfill, ..seen });
        self.change_remote_log(fence, None, false, &change).await.map(drop)
    }

    /// Deletes records from both tiers. The range begins at the log start offset and ends at most at the high watermark.
    pub async fn raise_remote_start(
        &self,
        fence: LeaderFence,
        Range { start: first, end: offset }: Range<i64>,
    ) -> Result<PartitionZnode, TieringError> {
        let change = |log: &RemoteLog| {
            let now = log.state;
            let old =
                now.offsets.unwrap_or(RemoteOffsets { first: first.min(offset), start: offset, end: offset });
            let offsets = RemoteOffsets { start: old.start.max(offset), end: old.end.max(offset), ..old };
            Some(PartitionZnode { offsets: Some(offsets), backfill: None, ..now })
        };
        self.change_remote_log(fence, None, false, &change).await
    }

    /// Gives up all remote segments of `generation` (`remote.log.delete.on.disable`).
    pub async fn discard_remote_log(
        &self,
        fence: LeaderFence,
        generation: u32,
    ) -> Result<PartitionZnode, TieringError> {
        let change = |log: &RemoteLog| log.state.discarded().filter(|_| log.state.generation == generation);
        self.change_remote_log(fence, None, false, &change).await
    }

    async fn change_remote_log(
        &self,
        fence: LeaderFence,
        also: Option<Write>,
        keeps_history: bool,
        change: &(dyn Fn(&RemoteLog) -> Option<PartitionZnode> + Sync),
    ) -> Result<PartitionZnode, TieringError> {
        let (coordinator, path) = (self.coordinator()?, znodes::partition_path(fence.partition));
        let mut attempts = 0;
        loop {
            attempts += 1;
            let mut writes = self.preconditions(&*coordinator, fence).await?;
            // Every change of the segments also writes this znode, so its version covers what is read after it.
            let version = coordinator.get(&path).await?.map(|(_, stat)| stat.version);
            let log = self.view().remote.log(fence.partition).reload(&*coordinator).await?;
            let log = log.unwrap_or_else(|| RemoteLog::empty(fence.partition));
            let next = change(&log).ok_or(TieringError::Outdated)?;
            debug_assert!(
                next.generation != log.state.generation
                    || next.offsets.map(|it| it.end) >= log.state.offsets.map(|it| it.end),
                "a commit lowers the uploaded end offset"
            );
            let mut payload = log.payload(next, &[]);
            if keeps_history && next.offsets.is_some_and(|it| it.end > log.end_offset()) {
                payload.replaced_history = Some(log.history_at_end());
            }
            writes.push(znodes::write(path.clone(), &payload, version));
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
        if (state.leader != self.node_id(), state.leader_epoch) != (fence.is_follower, fence.leader_epoch) {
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
