//! `retention.*` and DeleteRecords over both tiers. The leader raises the log start offset in the tree, and every
//! replica follows it. Nothing here uses the bucket, so retention also limits the disk while uploads fail.
use super::upload::{is_uploaded, uploads};
use super::{Tier, Tiering, leader_fence, until_applied};
use crate::ErrorCode;
use crate::partition::Partition;
use crate::partitions::Partitions;
use crate::runner::Lag;
use controller::tiering::TieringError;
use futures_util::future::join_all;
use log::{Retention, SegmentInfo};
use std::sync::Arc;

/// How many partitions are checked at a time, so that their writes share fsyncs.
const CHECKS_MAX: usize = 16;
/// How long uploads may wait for a transaction before that is logged.
const TRANSACTION_WARNING_MS: u64 = 900_000;

impl Tiering {
    pub(super) async fn run_retention(&self, partitions: &Partitions) {
        loop {
            self.pause().await;
            self.indexes.expire(self.now_ms());
            self.chunks.expire(self.now_ms());
            for group in partitions.tiered().chunks(CHECKS_MAX) {
                let checks: Vec<_> =
                    group.iter().map(|(partition, tier)| self.check(partitions, partition, tier)).collect();
                for ((partition, _), result) in group.iter().zip(join_all(checks).await) {
                    match result {
                        Ok(()) | Err(TieringError::Outdated) => {}
                        Err(error) => self.warn("apply retention to", partition, &error),
                    }
                }
            }
        }
    }

    async fn check(
        &self,
        partitions: &Partitions,
        partition: &Arc<Partition>,
        tier: &Tier,
    ) -> Result<(), TieringError> {
        if partition.is_uploaded_end_outdated(&tier.log.load_full()) {
            let replica = partition.clone();
            self.with_log(partition, move |log| replica.store_uploaded_end(log.log_start_offset())).await?;
        }
        let uploads = uploads(partition) && !self.is_read_only();
        if !uploads {
            *tier.lag.lock() = Lag::default();
        }
        // On followers too, because `local.retention.*` removes only closed segments.
        if is_uploaded(partition) && !self.is_read_only() {
            let roll_ms = self.setting(|it| it.roll_ms);
            self.with_log(partition, move |log| log.roll_if_older(roll_ms)).await?;
        }
        let (fence, remote) = (leader_fence(partition)?, tier.log.load_full());
        let config =
            partition.view().topic_by_id(partition.topic_id()).ok_or(TieringError::Outdated)?.config.clone();
        if !partition.is_tiered() {
            return Ok(());
        }
        // AlterConfigs discards the segments itself. This handles a direct write to the configuration's znode.
        if !config.remote_storage_enable && config.remote_log_delete_on_disable {
            if remote.state.offsets.is_none() {
                return Ok(());
            }
            let written = self.controller.discard_remote_log(fence, remote.state.generation).await?;
            tracing::info!(%partition, "tiered storage is disabled; deleting the remote segments");
            return until_applied(partitions, fence, written).await;
        }
        let uploaded_end = remote.end_offset();
        let local = self
            .with_log(partition, move |log| log.segments_after(uploaded_end.max(log.log_start_offset())))
            .await?;
        if uploads {
            self.note_lag(partition, tier, &local);
        }
        let uploaded = remote.segments.iter().map(|segment| SegmentInfo {
            end_offset: segment.id.end_offset,
            bytes: segment.bytes,
            retention_timestamp: segment.retention_timestamp,
            is_closed: true,
        });
        let segments: Vec<SegmentInfo> = uploaded.chain(local).collect();
        let retention = Retention { ms: config.retention_ms, bytes: config.retention_bytes };
        let limit = partition.high_watermark().min(partition.retention_limit());
        match retained_start(&segments, retention, self.world.clock.expiry_ms(), limit) {
            Some(start) if config.cleanup_policy.delete => {
                until_applied(
                    partitions,
                    fence,
                    self.controller.raise_remote_start(fence, partition.log_start_offset()..start).await?,
                )
                .await
            }
            _ => Ok(()),
        }
    }

    fn note_lag(&self, partition: &Partition, tier: &Tier, local: &[SegmentInfo]) {
        let (closed, now) = (&local[..local.partition_point(|segment| segment.is_closed)], self.now_ms());
        let mut lag = tier.lag.lock();
        *lag = Lag {
            segments: closed.len() as u64,
            bytes: closed.iter().map(|segment| segment.bytes).sum(),
            since_ms: closed.first().map(|_| lag.since_ms.unwrap_or(now)),
            has_failed: lag.has_failed,
        };
        let stable = partition.log().last_stable_offset();
        if let Some((first, since_ms)) = closed.first().zip(lag.since_ms)
            && stable < first.end_offset.min(partition.high_watermark())
            && now >= since_ms + TRANSACTION_WARNING_MS
        {
            self.warn("upload", partition, &format!("a transaction is still open at offset {stable}"));
        }
    }
}

/// The end of the last committed segment that is beyond the retention limits.
fn retained_start(
    segments: &[SegmentInfo],
    retention: Retention,
    now_ms: i64,
    high_watermark: i64,
) -> Option<i64> {
    let mut left = segments.iter().fold(0, |sum: u64, segment| sum.saturating_add(segment.bytes));
    let removed = segments.iter().take_while(|segment| {
        left = left.saturating_sub(segment.bytes);
        let is_excess = u64::try_from(retention.bytes).is_ok_and(|limit| left >= limit);
        let is_expired =
            retention.ms >= 0 && now_ms.saturating_sub(segment.retention_timestamp) > retention.ms;
        (is_excess || is_expired) && segment.end_offset <= high_watermark
    });
    removed.last().map(|segment| segment.end_offset)
}

/// Discards the remote segments of a partition that this node leads in `leader_epoch`, if it has any.
pub(crate) async fn discard(
    partitions: &Partitions,
    partition: &Partition,
    leader_epoch: i32,
) -> Result<(), TieringError> {
    let has_uploads = |tier: &Tier| partition.is_start_unknown() || tier.log.load().state.offsets.is_some();
    let Some(tier) = partition.tier().filter(|tier| has_uploads(tier)) else {
        return Ok(());
    };
    let fence =
        controller::tiering::LeaderFence { partition: partition.id(), leader_epoch, is_follower: false };
    let generation = tier.log.load().state.generation;
    until_applied(partitions, fence, tier.service.controller.discard_remote_log(fence, generation).await?)
        .await
}

/// Completes DeleteRecords for a tiered partition, whose `offset` was validated in `leader_epoch`.
pub(crate) async fn delete_records(
    partitions: &Partitions,
    partition: &Partition,
    leader_epoch: i32,
    offset: i64,
) -> Result<(), ErrorCode> {
    let Some(tier) = partition.tier().filter(|_| offset > partition.log_start_offset()) else {
        return Ok(());
    };
    let fence =
        controller::tiering::LeaderFence { partition: partition.id(), leader_epoch, is_follower: false };
    let raise = async {
        until_applied(
            partitions,
            fence,
            tier.service.controller.raise_remote_start(fence, partition.log_start_offset()..offset).await?,
        )
        .await
    };
    raise.await.map_err(|error| match error {
        TieringError::Outdated => ErrorCode::NOT_LEADER_OR_FOLLOWER,
        error => {
            tier.service.warn("delete records of", partition, &error);
            ErrorCode::REQUEST_TIMED_OUT
        }
    })
}
