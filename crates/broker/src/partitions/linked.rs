//! The changes of a cluster link that affect many partitions, or both tiers of a mirror.
use super::Partitions;
use crate::partition::{ImportError, MirrorPosition, Partition};
use crate::{Cursor, RequiredRole, tiering};
use controller::view::ClusterView;
use log::Notice;
use remote::CHUNK_BYTES;
use std::ops::Range;
use std::sync::Arc;

/// Whether the link mode of any topic may differ between two views.
pub(super) fn has_link_changed(before: &ClusterView, view: &ClusterView) -> bool {
    before.link.as_ref().map(Arc::as_ptr) != view.link.as_ref().map(Arc::as_ptr)
}

impl Partitions {
    /// Sets aside a mirror's records from `offset` on. If some of them are uploaded, the whole partition is copied again,
    /// because the remote log cannot be truncated. Those that are only in the bucket need [`Partitions::copy_aside`] first.
    pub async fn truncate_mirror(
        self: &Arc<Self>,
        partition: &Arc<Partition>,
        at: MirrorPosition,
        offset: i64,
        reason: &str,
    ) -> Result<(), ImportError> {
        let listed_end = partition.tier().map_or(0, |tier| tier.log.load().end_offset());
        let uploaded_end = partition.unlisted_offsets().map_or(listed_end, |offsets| offsets.end);
        if offset >= uploaded_end.max(partition.log_start_offset()) {
            return self.change_mirror(partition, at, offset, None, reason).await;
        }
        self.restart_mirror(partition, at, 0, reason).await
    }

    /// Copies a mirror's committed records from either tier into `.set-aside` files. The log is unchanged.
    pub async fn copy_aside(
        &self,
        partition: &Partition,
        at: MirrorPosition,
        offsets: Range<i64>,
    ) -> Result<(), ImportError> {
        let (log, workers, time_ms) = (partition.log(), self.world.workers, self.world.clock.wall_ms());
        if offsets.is_empty() {
            return Ok(());
        }
        let text = format!(
            "offsets {} to {} of {partition} were set aside by the cluster link",
            offsets.start,
            offsets.end - 1
        );
        Notice::RecordsSetAside.report(&self.world, log.dir(), &text);
        let mut cursor = Cursor::new(partition, offsets, RequiredRole::Leader(at.leader_epoch), workers);
        loop {
            let (log, first) = (log.clone(), cursor.position());
            let Some(read) = cursor.read(CHUNK_BYTES).await? else { return Ok(()) };
            let write = workers.blocking(move || log.set_aside_batches(first, &read.bytes, time_ms));
            write.await.map_err(|_| ImportError::Outdated)??;
        }
    }

    /// Sets aside all local records of a mirror, discards its remote log, and continues at `offset`.
    pub async fn restart_mirror(
        self: &Arc<Self>,
        partition: &Arc<Partition>,
        at: MirrorPosition,
        offset: i64,
        reason: &str,
    ) -> Result<(), ImportError> {
        tiering::discard(self, partition, at.leader_epoch).await.map_err(|_| ImportError::Outdated)?;
        self.change_mirror(partition, at, partition.log().log_start_offset(), Some(offset), reason).await
    }

    async fn change_mirror(
        self: &Arc<Self>,
        partition: &Arc<Partition>,
        at: MirrorPosition,
        offset: i64,
        restart: Option<i64>,
        reason: &str,
    ) -> Result<(), ImportError> {
        let (partitions, partition, reason) = (self.clone(), partition.clone(), reason.to_owned());
        let truncate = move || {
            let start = partition.log().log_start_offset();
            let outcome = partition.truncate_mirror(at, offset, restart, &reason);
            if partition.log().log_start_offset() < start {
                // This precedes the next append, because a crash would delete the records below the stored offset.
                partitions.checkpoint_log_starts();
            }
            outcome
        };
        self.world.workers.blocking(truncate).await.map_err(|_| ImportError::Outdated)?
    }

    /// Raises a mirror's log start offset in both tiers, at most to the high watermark.
    pub async fn raise_mirror_start(
        &self,
        partition: &Arc<Partition>,
        leader_epoch: i32,
        offset: i64,
    ) -> Result<(), ImportError> {
        partition.check_leader(leader_epoch).map_err(|_| ImportError::Outdated)?;
        let offset = offset.min(partition.high_watermark());
        if partition.is_tiered() {
            let raised = tiering::delete_records(self, partition, leader_epoch, offset).await;
            return raised.map_err(|_| ImportError::Outdated);
        }
        let log = partition.log().clone();
        let deleted = self.world.workers.blocking(move || log.delete_records_before(offset)).await;
        deleted.map_err(|_| ImportError::Outdated)?.inspect_err(|error| partition.note_failure(error))?;
        // After a promotion, the source no longer repeats a deletion that a crash has undone.
        partition.begin_storing_start();
        partition.wake_waiters();
        Ok(())
    }
}
