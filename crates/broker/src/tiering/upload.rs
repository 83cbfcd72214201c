//! A leader uploads its closed segments in order, and then commits each in the tree.
//!
//! Replicas roll at different offsets, so an upload runs from the committed end to the end of the leader's own segment.
//!
//! Invariant: only offsets below the last stable offset are uploaded, so the outcome of each transaction is known.
use super::backfill::GapState;
use super::{Tier, Tiering, check_fence, leader_fence, until_shown};
use crate::partition::Partition;
use crate::partitions::Partitions;
use controller::ClusterLevel;
use controller::tiering::{LeaderFence, TieringError};
use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use log::{Batch, Log};
use remote::{CHUNK_BYTES, Chunk, RemoteSegment, SegmentId, SegmentIndex, SegmentMetadata};
use std::collections::{BTreeSet, VecDeque};
use std::ops::Range;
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
    records: u64,
}

impl Uploaded {
    fn add(&mut self, chunk: Chunk, batches: &[Batch], mut offset: i64) {
        self.chunks.push(chunk);
        for batch in batches {
            let epoch = batch.header().partition_leader_epoch;
            if epoch >= 0 && self.epochs.last().is_none_or(|(last, _)| *last != epoch) {
                self.epochs.push((epoch, offset));
            }
            let (count, next_offset) = (i64::from(batch.header().record_count), batch.header().next_offset());
            self.records += count.min(next_offset - offset).max(0).unsigned_abs();
            offset = next_offset;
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
                    let due = partitions.tiered().into_iter().filter(|(it, tier)| has_work(it, tier) && busy.insert(it.id()));
                    queue.extend(due);
                    self.report_gaps(partitions);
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
        // Waiting for a mark is no request.
        let attempt = attempt.filter(|result| !matches!(result, Err(TieringError::Outdated)));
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
        if partition.view().level < ClusterLevel::TIERED_STORAGE {
            return Ok(None);
        }
        self.restore_producers(partition, tier).await?;
        if !partition.is_leader() {
            return self.backfill(partitions, partition, tier).await;
        }
        let fence = leader_fence(partition)?;
        match self.close_gap(partitions, partition, tier, fence).await? {
            GapState::Reduced(bytes) => return Ok(Some(bytes)),
            GapState::BlocksUploads => return Ok(None),
            GapState::AllowsUploads => {}
        }
        if !uploads(partition) || self.is_read_only() {
            return Ok(None);
        }
        let remote = tier.log.load_full();
        let base_offset = remote.end_offset().max(partition.log().log_start_offset());
        let next =
            self.with_log(partition, move |log| log.segments_after(base_offset)).await?.first().copied();
        let Some(next) =
            next.filter(|it| it.is_closed && it.end_offset <= partition.log().last_stable_offset())
        else {
            return Ok(None);
        };
        let id = self.new_segment_id(partition, tier, fence, base_offset..next.end_offset).await?;
        self.upload(partitions, partition, fence, id, next.retention_timestamp).await.map(Some)
    }

    /// Names an upload. It fails until a mark covers the leader epoch, so that a tree with the newest mark never repeats it.
    pub(super) async fn new_segment_id(
        &self,
        partition: &Partition,
        tier: &Tier,
        fence: LeaderFence,
        offsets: Range<i64>,
    ) -> Result<SegmentId, TieringError> {
        let (remote, view) = (tier.log.load_full(), partition.view());
        let state = view.partition(partition.topic(), partition.index()).ok_or(TieringError::Outdated)?;
        let (_, zxid) = {
            let mut known = tier.upload_epoch.lock();
            let same = known.filter(|(epoch, _)| *epoch == fence.leader_epoch);
            *known.insert(same.unwrap_or((fence.leader_epoch, state.state_zxid)))
        };
        let ownership = self.permit().await?;
        if view.level >= ClusterLevel::TIMELINES && !ownership.covers(zxid) {
            return Err(TieringError::Outdated);
        }
        // A restore relies on epochs that do not decrease from one segment to the next.
        let next = remote.segments_after(offsets.end).first();
        Ok(SegmentId {
            base_offset: offsets.start,
            end_offset: offsets.end,
            leader_epoch: next.map_or(fence.leader_epoch, |next| next.id.leader_epoch),
            nonce: SegmentId::nonce_for(
                ownership.znode.history(),
                remote.state.generation,
                self.world.random.u64(),
            ),
        })
    }

    /// Uploads and commits local records. Returns their size.
    pub(super) async fn upload(
        &self,
        partitions: &Partitions,
        partition: &Partition,
        fence: LeaderFence,
        id: SegmentId,
        retention_timestamp: i64,
    ) -> Result<u64, TieringError> {
        let uploaded = self.upload_batches(partition, fence, id).await?;
        let metadata =
            self.with_log(partition, move |log| describe(log, id, retention_timestamp, uploaded)).await?;
        // A log that was truncated meanwhile may have given other records, and a restore trusts any complete upload.
        check_fence(partition, fence)?;
        if partition.missing_producers().is_some() {
            return Err(TieringError::Outdated);
        }
        self.owned_store().await?.put_metadata(fence.partition, &metadata).await?;
        self.commit(partitions, fence, id.generation(), &metadata.segment).await?;
        tracing::debug!(%partition, segment = %id, "uploaded a segment");
        Ok(metadata.segment.bytes)
    }

    /// Commits a complete upload, and waits until the partition shows it.
    pub(super) async fn commit(
        &self,
        partitions: &Partitions,
        fence: LeaderFence,
        generation: u32,
        segment: &RemoteSegment,
    ) -> Result<(), TieringError> {
        self.controller.commit_remote_segment(fence, generation, segment).await?;
        until_shown(partitions, fence, |log| {
            log.contains(segment.id)
                || log.state.generation > generation
                || log.state.offsets.is_some_and(|it| it.start >= segment.id.end_offset)
        })
        .await
    }

    async fn upload_batches(
        &self,
        partition: &Partition,
        fence: LeaderFence,
        id: SegmentId,
    ) -> Result<Uploaded, TieringError> {
        // After a power loss, a log that ends below the uploaded offsets could not lead without the bucket.
        if partition.log().flushed_offset() < id.end_offset {
            self.with_log(partition, Log::flush_rolled).await?;
        }
        let mut writer = self.owned_store().await?.writer(&partition.id().log_key(id))?;
        let (mut uploaded, mut offset, mut position) = (Uploaded::default(), id.base_offset, 0);
        while offset < id.end_offset {
            check_fence(partition, fence)?;
            while self.copy_throttle.is_exhausted(self.setting(|it| it.copy_bytes_per_second), self.now_ms())
            {
                tokio::time::sleep(THROTTLE_PAUSE).await;
            }
            let read = move |log: &Log| {
                let bytes = log.read_for_upload(offset, id.end_offset, CHUNK_BYTES)?;
                let batches = log.parse_read(offset, bytes.clone())?;
                Ok(Chunk::of(position, &bytes, &batches).map(|chunk| (chunk, bytes, batches)))
            };
            // A segment that was once compacted can end with a gap.
            let Some((chunk, bytes, batches)) = self.with_log(partition, read).await? else { break };
            self.copy_throttle.record(bytes.len());
            uploaded.add(chunk, &batches, offset);
            writer.write(bytes).await?;
            (offset, position) = (chunk.end_offset, position + u64::from(chunk.bytes));
        }
        writer.finish().await?;
        Ok(uploaded)
    }
}

/// Whether a replica may have to upload, to close a gap, or to restore its producers. It does not wait for the log's locks.
fn has_work(partition: &Partition, tier: &Tier) -> bool {
    uploads(partition) || tier.log.load().state.offsets.is_some()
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
    retention_timestamp: i64,
    Uploaded { chunks, epochs, records }: Uploaded,
) -> Result<SegmentMetadata, log::LogError> {
    let segment = RemoteSegment {
        id,
        bytes: chunks.iter().map(|chunk| u64::from(chunk.bytes)).sum(),
        max_timestamp: chunks.iter().map(|chunk| chunk.max_timestamp).max().unwrap_or(-1),
        retention_timestamp,
        epochs,
        compacted: id.end_offset.abs_diff(id.base_offset).saturating_sub(records),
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
