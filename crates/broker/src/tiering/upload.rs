//! A leader uploads its closed segments in order, and then commits each in the tree.
//!
//! Replicas roll at different offsets, so an upload runs from the committed end to the end of the leader's own segment.
//!
//! Invariant: only offsets below the last stable offset are uploaded, so the outcome of each transaction is known. The
//! exception is a follower's last copy of a gap; see `lost_markers`.
//! Tested in `crates/kafka/tests/it/tiering.rs`.
use super::backfill::GapState;
use super::{Tier, Tiering, check_fence, leader_fence, wait_for_remote_log};
use crate::cursor::{CommittedBatches, Cursor};
use crate::partition::Partition;
use crate::partitions::{Partitions, millis};
use crate::runner::{Lag, PartitionTask, Step};
use base::Mutex;
use controller::tiering::{LeaderFence, TieringError};
use futures_util::future::BoxFuture;
use log::{Batch, Log};
use remote::{CHUNK_BYTES, Chunk, RemoteSegment, SegmentId, SegmentIndex, SegmentMetadata};
use std::ops::Range;
use std::sync::Arc;

/// What the batches of a `.log` object show.
#[derive(Default)]
pub(super) struct Uploaded {
    chunks: Vec<Chunk>,
    /// Not taken from the checkpoint: one wrong offset in it would make every other replica seem to diverge.
    epochs: Vec<(i32, i64)>,
    records: u64,
}

impl Uploaded {
    pub(super) fn add(&mut self, chunk: Chunk, batches: &[Batch], mut offset: i64) {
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

    /// The content of the segment's znode, and its chunks.
    pub(super) fn finish(self, id: SegmentId, retention_timestamp: i64) -> (RemoteSegment, Vec<Chunk>) {
        let Uploaded { chunks, epochs, records } = self;
        let segment = RemoteSegment {
            id,
            bytes: chunks.iter().map(|chunk| u64::from(chunk.bytes)).sum(),
            max_timestamp: chunks.iter().map(|chunk| chunk.max_timestamp).max().unwrap_or(-1),
            retention_timestamp,
            epochs,
            compacted: id.end_offset.abs_diff(id.base_offset).saturating_sub(records),
        };
        (segment, chunks)
    }
}

/// The uploads of one replica. Each step uploads one segment.
struct UploadTask<'a> {
    partitions: &'a Partitions,
    partition: Arc<Partition>,
    tier: Arc<Tier>,
}

impl PartitionTask for UploadTask<'_> {
    fn step(&mut self) -> BoxFuture<'_, Step> {
        Box::pin(self.tier.service.upload_next(self.partitions, &self.partition, &self.tier))
    }

    fn lag(&self) -> Option<&Mutex<Lag>> {
        Some(&self.tier.lag)
    }
}

impl Tiering {
    pub(super) async fn run_uploads(&self, partitions: &Partitions) {
        let due = || {
            let due = partitions.tiered().into_iter().filter(|(partition, tier)| has_work(partition, tier));
            let tasks: Vec<_> = due
                .map(|(partition, tier)| (partition.id(), UploadTask { partitions, partition, tier }))
                .collect();
            self.report_gaps(partitions);
            tasks
        };
        self.uploads.run(|| millis(self.setting(|it| it.task_interval_ms)), due).await;
    }

    async fn upload_next(&self, partitions: &Partitions, partition: &Partition, tier: &Tier) -> Step {
        let result = match self.try_upload(partitions, partition, tier).await.transpose() {
            // Waiting for a mark does not count as a request.
            None | Some(Err(TieringError::Outdated)) => return Step::Idle,
            Some(result) => result,
        };
        let Some(bytes) = self.record(&tier.copies, "upload", partition, result) else { return Step::Failed };
        tier.copies.bytes.add(bytes);
        Step::Progressed
    }

    /// The size of the committed segment; none if no segment is ready.
    async fn try_upload(
        &self,
        partitions: &Partitions,
        partition: &Partition,
        tier: &Tier,
    ) -> Result<Option<u64>, TieringError> {
        self.restore_producers(partition, tier).await?;
        if !partition.is_leader() {
            return self.backfill(partitions, partition, tier).await;
        }
        let fence = leader_fence(partition)?;
        if partition.is_start_unknown() {
            let has_progressed = self.adopt_first_uploads(partitions, partition, tier, fence).await?;
            return Ok(has_progressed.then_some(0));
        }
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
        if !ownership.covers(zxid) {
            return Err(TieringError::Outdated);
        }
        Ok(SegmentId {
            base_offset: offsets.start,
            end_offset: offsets.end,
            leader_epoch: remote.upload_epoch(offsets.end, fence.leader_epoch),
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
        // Before `describe`, which fails if the log has been restarted meanwhile.
        let open = self.open_transactions(partition, fence, id).await?;
        let mut metadata =
            self.with_log(partition, move |log| describe(log, id, retention_timestamp, uploaded)).await?;
        open.add_to(&mut metadata);
        metadata.previous_history = partition.tier().map(|tier| tier.log.load().history_before(id));
        // A log that was truncated meanwhile may have given other records, and a restore trusts any complete upload.
        check_fence(partition, fence)?;
        if partition.missing_producers().is_some() {
            return Err(TieringError::Outdated);
        }
        self.report_unknown_outcomes(partition, &open).await?;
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
        wait_for_remote_log(partitions, fence, |log| {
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
        let (mut uploaded, mut position) = (Uploaded::default(), 0);
        let offsets = id.base_offset..id.end_offset;
        let mut cursor = Cursor::new(partition, offsets, fence.into(), self.world.workers).local_only();
        while !cursor.is_at_end() {
            check_fence(partition, fence)?;
            self.uploads.throttle(&*self.world.clock, || self.setting(|it| it.copy_bytes_per_second)).await;
            let offset = cursor.position();
            let Some(CommittedBatches { bytes, batches }) = cursor.read(CHUNK_BYTES).await? else { break };
            // The checksum of a large chunk takes too long for a thread that serves requests.
            let describe = move || Chunk::of(position, &bytes, &batches).map(|chunk| (chunk, bytes, batches));
            let Some((chunk, bytes, batches)) = self.world.workers.blocking(describe).await? else { break };
            self.uploads.record_transfer(bytes.len());
            uploaded.add(chunk, &batches, offset);
            writer.write(bytes).await?;
            position += u64::from(chunk.bytes);
        }
        writer.finish().await?;
        Ok(uploaded)
    }
}

/// Whether a replica may have to upload, to close a gap, or to restore its producers. It does not wait for the log's locks.
fn has_work(partition: &Partition, tier: &Tier) -> bool {
    uploads(partition) || partition.is_start_unknown() || tier.log.load().state.offsets.is_some()
}

/// Whether this replica is the one that should upload.
pub(super) fn uploads(partition: &Partition) -> bool {
    is_uploaded(partition) && partition.check_leader(-1).is_ok()
}

/// Whether the partition's leader uploads its new records.
pub(super) fn is_uploaded(partition: &Partition) -> bool {
    partition.log().config().local_retention.is_some()
        && !partition.is_released()
        && partition
            .view()
            .topic(partition.topic())
            .is_some_and(|topic| !topic.config.remote_log_copy_disable)
}

fn describe(
    log: &Log,
    id: SegmentId,
    retention_timestamp: i64,
    uploaded: Uploaded,
) -> Result<SegmentMetadata, log::LogError> {
    let (segment, chunks) = uploaded.finish(id, retention_timestamp);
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
        previous_history: None,
        index: SegmentIndex { chunks, aborted },
        producers,
    })
}
