//! A leader uploads its closed segments in order, and then commits each in the tree.
//!
//! Replicas roll at different offsets, so an upload runs from the committed end to the end of the leader's own segment.
//!
//! Invariant: only offsets below the last stable offset are uploaded, so the outcome of each transaction is known.
use super::{Tier, Tiering, leader_fence, until_applied};
use crate::partition::Partition;
use crate::partitions::Partitions;
use bytes::Bytes;
use controller::ClusterLevel;
use controller::tiering::{LeaderFence, TieringError};
use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use log::{Batch, Log, SegmentInfo};
use remote::{CHUNK_BYTES, Chunk, RemoteSegment, SegmentId, SegmentIndex, SegmentMetadata};
use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;

/// Concurrent uploads of a node.
const UPLOADS_MAX: usize = 4;
/// How long an upload pauses while `remote.log.manager.copy.max.bytes.per.second` is exceeded.
const THROTTLE_PAUSE: Duration = Duration::from_millis(50);

/// What the batches of a `.log` object show.
#[derive(Default)]
struct Uploaded {
    chunks: Vec<Chunk>,
    /// Not taken from the checkpoint: one wrong offset in it would make every other replica seem to diverge.
    epochs: Vec<(i32, i64)>,
}

impl Uploaded {
    fn add(&mut self, chunk: Chunk, batches: &Bytes, mut offset: i64) {
        self.chunks.push(chunk);
        for batch in Batch::iter(batches.clone()).map_while(Result::ok) {
            let epoch = batch.header().partition_leader_epoch;
            if epoch >= 0 && self.epochs.last().is_none_or(|(last, _)| *last != epoch) {
                self.epochs.push((epoch, offset));
            }
            offset = batch.header().next_offset();
        }
    }
}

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
            nonce: SegmentId::nonce_for(remote.state.generation, self.world.random.u64()),
        };
        let uploaded = self.upload_batches(partition, id).await?;
        let metadata = self.with_log(partition, move |log| describe(log, id, next, uploaded)).await?;
        // A log that was truncated meanwhile may have given other records, and a restore trusts any complete upload.
        partition.check_leader(fence.leader_epoch).map_err(|_| TieringError::Outdated)?;
        self.owned_store().await?.put_metadata(fence.partition, &metadata).await?;
        let written = self.controller.commit_remote_segment(fence, remote.state, &metadata.segment).await?;
        until_applied(partitions, fence, written).await?;
        tracing::debug!(%partition, segment = %id, "uploaded a segment");
        Ok(Some(metadata.segment.bytes))
    }

    async fn upload_batches(&self, partition: &Partition, id: SegmentId) -> Result<Uploaded, TieringError> {
        // After a power loss, a log that ends below the uploaded offsets could not lead without the bucket.
        if partition.log().flushed_offset() < id.end_offset {
            self.with_log(partition, Log::flush_rolled).await?;
        }
        let mut writer = self.owned_store().await?.writer(&partition.id().log_key(id))?;
        let (mut uploaded, mut offset, mut position) = (Uploaded::default(), id.base_offset, 0);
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
            uploaded.add(chunk, &batches, offset);
            writer.write(batches).await?;
            (offset, position) = (chunk.end_offset, position + u64::from(chunk.bytes));
        }
        writer.finish().await?;
        Ok(uploaded)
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
        let mut run = store.segments_after(fence.partition, state.generation, offsets.end).await?;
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
    Uploaded { chunks, epochs }: Uploaded,
) -> Result<SegmentMetadata, log::LogError> {
    let segment = RemoteSegment {
        id,
        bytes: chunks.iter().map(|chunk| u64::from(chunk.bytes)).sum(),
        max_timestamp: chunks.iter().map(|chunk| chunk.max_timestamp).max().unwrap_or(-1),
        retention_timestamp: info.retention_timestamp,
        epochs,
    };
    let producers = log.producers_at(id.end_offset)?;
    if producers.0.values().any(|producer| producer.transaction_first_offset.is_some()) {
        // The index states the outcome of these transactions, so a power loss must not take their markers.
        log.flush()?;
    }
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
