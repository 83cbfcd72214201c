//! The changes of a cluster link that affect many partitions, or both tiers of a mirror.
use super::Partitions;
use crate::partition::{MirrorError, MirrorPosition, Partition};
use crate::tiering;
use controller::view::ClusterView;
use std::sync::Arc;

/// Whether the link mode of any topic may differ between two views.
pub(super) fn has_link_changed(before: &ClusterView, view: &ClusterView) -> bool {
    before.link.as_ref().map(Arc::as_ptr) != view.link.as_ref().map(Arc::as_ptr)
}

impl Partitions {
    /// Sets aside a mirror's records from `offset` on. If some of them are uploaded, the whole partition is copied again,
    /// because the remote log cannot be truncated.
    pub async fn truncate_mirror(
        &self,
        partition: &Arc<Partition>,
        at: MirrorPosition,
        offset: i64,
        reason: &str,
    ) -> Result<(), MirrorError> {
        let offset = offset.max(partition.log_start_offset());
        if partition.tier().is_none_or(|tier| tier.log.load().end_offset() <= offset) {
            return self.change_mirror(partition, at, offset, None, reason).await;
        }
        if offset < partition.log().log_start_offset() {
            return Err(MirrorError::OnlyRemote(offset));
        }
        self.restart_mirror(partition, at, 0, reason).await
    }

    /// Sets aside all local records of a mirror, discards its remote log, and continues at `offset`.
    pub async fn restart_mirror(
        &self,
        partition: &Arc<Partition>,
        at: MirrorPosition,
        offset: i64,
        reason: &str,
    ) -> Result<(), MirrorError> {
        tiering::discard(self, partition, at.leader_epoch).await.map_err(|_| MirrorError::Outdated)?;
        self.change_mirror(partition, at, partition.log().log_start_offset(), Some(offset), reason).await
    }

    async fn change_mirror(
        &self,
        partition: &Arc<Partition>,
        at: MirrorPosition,
        offset: i64,
        restart: Option<i64>,
        reason: &str,
    ) -> Result<(), MirrorError> {
        let (partition, reason) = (partition.clone(), reason.to_owned());
        let truncate = move || partition.truncate_mirror(at, offset, restart, &reason);
        self.world.workers.blocking(truncate).await.map_err(|_| MirrorError::Outdated)?
    }

    /// Raises a mirror's log start offset in both tiers, at most to the high watermark.
    pub async fn raise_mirror_start(
        &self,
        partition: &Arc<Partition>,
        leader_epoch: i32,
        offset: i64,
    ) -> Result<(), MirrorError> {
        partition.check_leader(leader_epoch).map_err(|_| MirrorError::Outdated)?;
        let offset = offset.min(partition.high_watermark());
        if partition.is_tiered() {
            let raised = tiering::delete_records(self, partition, leader_epoch, offset).await;
            return raised.map_err(|_| MirrorError::Outdated);
        }
        let log = partition.log().clone();
        let deleted = self.world.workers.blocking(move || log.delete_records_before(offset)).await;
        deleted.map_err(|_| MirrorError::Outdated)?.inspect_err(|error| partition.note_failure(error))?;
        partition.wake_waiters();
        Ok(())
    }
}
