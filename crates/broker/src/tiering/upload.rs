//! A leader uploads its closed segments in order, and then commits each in the tree.
//!
//! Replicas roll at different offsets, so an upload runs from the committed end to the end of the leader's own segment.
//!
//! Invariant: only offsets below the last stable offset are uploaded, so the outcome of each transaction is known.
use super::{Tier, Tiering, leader_fence, until_applied};
use crate::partition::Partition;
use crate::partitions::Partitions;
use controller::ClusterLevel;
use controller::tiering::{LeaderFence, TieringError};
use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use log::{Log, SegmentInfo};
use remote::{CHUNK_BYTES, Chunk, RemoteSegment, SegmentId, SegmentIndex, SegmentMetadata};
use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;

/// Concurrent uploads of a node.
const UPLOADS_MAX: usize = 4;
/// How long an upload pauses while `remote.log.manager.copy.max.bytes.per.second` is exceeded.
const THROTTLE_PAUSE: Duration = Duration::from_millis(50);

impl Tiering {
    /// Each interval queues the partitions. One that has uploaded a segment goes to the back of the queue again.
    pub(super) async fn run_uploads(&self, partitions: &Partitions) {
        let (mut queue, mut busy, mut running) = (VecDeque::new(), BTreeSet::new(), FuturesUnordered::new());
        let mut interval = Box::pin(self.pause());
        loop {
            while running.len() < UPLOADS_MAX
                && let Some((partition, tier)) = queue.pop_front()
            {
                running.push(self.upload_next(partitions, partition, tier));
            }
            tokio::select! {
                biased;
                () = &mut interval => {
                    interval.set(self.pause());
                    let due = partitions.tiered().into_iter().filter(|(it, _)| uploads(it) && busy.insert(it.id()));
                    queue.extend(due);
                }
                Some((partition, again)) = running.next() => match again {
                    Some(tier) => queue.push_back((partition, tier)),
                    None => drop(busy.remove(&partition.id())),
                },
            }
        }
    }

    /// Returns the tier if a segment was committed.
    async fn upload_next(
        &self,
        partitions: &Partitions,
        partition: Arc<Partition>,
        tier: Arc<Tier>,
    ) -> (Arc<Partition>, Option<Arc<Tier>>) {
        let attempt = self.try_upload(partitions, &partition, &tier).await.transpose();
        tier.lag.lock().has_failed = !matches!(attempt, None | Some(Ok(_) | Err(TieringError::Outdated)));
        let uploaded = attempt.and_then(|result| self.record(&tier.copies, "upload", &partition, result));
        if let Some(bytes) = uploaded {
            tier.copies.bytes.add(bytes);
            tier.lag.lock().since_ms = None;
        }
        (partition, uploaded.map(|_| tier))
    }

    /// The size of the committed segment; none if no segment is ready.
    async fn try_upload(
        &self,
        partitions: &Partitions,
        partition: &Partition,
        tier: &Tier,
    ) -> Result<Option<u64>, TieringError> {
        if !uploads(partition) || partition.view().level < ClusterLevel::TIERED_STORAGE {
            return Ok(None);
        }
        let fence = leader_fence(partition)?;
        self.adopt(partitions, partition, tier, fence).await?;
        let remote = tier.log.load_full();
        let base_offset = remote.end_offset().max(partition.log().log_start_offset());
        let next =
            self.with_log(partition, move |log| log.segments_after(base_offset)).await?.first().copied();
        let Some(next) =
            next.filter(|it| it.is_closed && it.end_offset <= partition.log().last_stable_offset())
        else {
            return Ok(None);
        };
        let id = SegmentId {
            base_offset,
            end_offset: next.end_offset,
            leader_epoch: fence.leader_epoch,
            nonce: self.world.random.u64(),
        };
        let chunks = self.upload_batches(partition, id).await?;
        let metadata = self.with_log(partition, move |log| describe(log, id, next, chunks)).await?;
        // A log that was truncated meanwhile may have given other records, and a restore trusts any complete upload.
        partition.check_leader(fence.leader_epoch).map_err(|_| TieringError::Outdated)?;
        self.owned_store().await?.put_metadata(fence.partition, &metadata).await?;
        let written = self.controller.commit_remote_segment(fence, remote.state, &metadata.segment).await?;
        until_applied(partitions, fence, written).await?;
        tracing::debug!(%partition, segment = %id, "uploaded a segment");
        Ok(Some(metadata.segment.bytes))
    }

    async fn upload_batches(&self, partition: &Partition, id: SegmentId) -> Result<Vec<Chunk>, TieringError> {
        // After a power loss, a log that ends below the uploaded offsets could not lead without the bucket.
        if partition.log().flushed_offset() < id.end_offset {
            self.with_log(partition, Log::flush_rolled).await?;
        }
        let mut writer = self.owned_store().await?.writer(&partition.id().log_key(id))?;
        let (mut chunks, mut offset, mut position) = (Vec::new(), id.base_offset, 0);
        while offset < id.end_offset {
            partition.check_leader(id.leader_epoch).map_err(|_| TieringError::Outdated)?;
            while self.copy_throttle.is_exhausted(self.setting(|it| it.copy_bytes_per_second), self.now_ms())
            {
                tokio::time::sleep(THROTTLE_PAUSE).await;
            }
            let read = move |log: &Log| {
                let batches = log.read_for_upload(offset, id.end_offset, CHUNK_BYTES)?;
                Ok(Chunk::of(position, &batches).map(|chunk| (chunk, batches)))
            };
            // A segment that was once compacted can end with a gap.
            let Some((chunk, batches)) = self.with_log(partition, read).await? else { break };
            self.copy_throttle.record(batches.len());
            writer.write(batches).await?;
            (offset, position) = (chunk.end_offset, position + u64::from(chunk.bytes));
            chunks.push(chunk);
        }
        writer.finish().await?;
        Ok(chunks)
    }

    /// After the tree was restored from an older state, commits again the segments that have since left the disk.
    async fn adopt(
        &self,
        partitions: &Partitions,
        partition: &Partition,
        tier: &Tier,
        fence: LeaderFence,
    ) -> Result<(), TieringError> {
        let local_start = partition.log().log_start_offset();
        let mut state = tier.log.load().state;
        let Some(offsets) = state.offsets.filter(|offsets| offsets.end < local_start) else { return Ok(()) };
        let store = self.owned_store().await?;
        let mut run = store.segments_after(fence.partition, offsets.end).await?;
        run.retain(|id| id.base_offset < local_start && id.end_offset <= partition.log().log_end_offset());
        for id in run {
            let segment = store.metadata(fence.partition, id).await?.segment;
            state = self.controller.commit_remote_segment(fence, state, &segment).await?;
            tracing::warn!(%partition, segment = %id, "recovered a remote segment that had no znode");
        }
        until_applied(partitions, fence, state).await
    }
}

/// Whether this replica is the one that should upload.
pub(super) fn uploads(partition: &Partition) -> bool {
    partition.log().config().local_retention.is_some()
        && partition.check_leader(-1).is_ok()
        && partition
            .view()
            .topic(partition.topic())
            .is_some_and(|topic| !topic.config.remote_log_copy_disable)
}

fn describe(
    log: &Log,
    id: SegmentId,
    info: SegmentInfo,
    chunks: Vec<Chunk>,
) -> Result<SegmentMetadata, log::LogError> {
    let later = log
        .leader_epochs()
        .into_iter()
        .filter(|it| (id.base_offset + 1..id.end_offset).contains(&it.start_offset));
    let first = log.epoch_at(id.base_offset).map(|epoch| (epoch, id.base_offset));
    let segment = RemoteSegment {
        id,
        bytes: chunks.iter().map(|chunk| u64::from(chunk.bytes)).sum(),
        max_timestamp: chunks.iter().map(|chunk| chunk.max_timestamp).max().unwrap_or(-1),
        retention_timestamp: info.retention_timestamp,
        epochs: first.into_iter().chain(later.map(|it| (it.epoch, it.start_offset))).collect(),
    };
    let producers = log.producers_at(id.end_offset)?;
    // Last, because it fails if the segment's start was deleted meanwhile.
    let aborted = log.aborted_between(id.base_offset, id.end_offset)?;
    let aborted = aborted
        .iter()
        .map(|it| [it.producer_id, it.first_offset, it.last_offset, it.last_stable_offset])
        .collect();
    Ok(SegmentMetadata {
        topic: log.partition().topic.clone(),
        segment,
        index: SegmentIndex { chunks, aborted },
        producers,
    })
}
