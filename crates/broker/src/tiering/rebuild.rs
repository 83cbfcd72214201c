//! Rebuilds the missing `.meta` object of a committed segment from its `.log`, for a take-over.
//!
//! The segment keeps its name and its znode. The producers continue those of the previous segment. The outcomes of transactions
//! that are open at the segment's end come from the other segments, or from this node's replica.
//!
//! Invariant: a `.meta` is written only if the `.log` agrees with the znode, and the outcome of each transaction is known.
//! Tested in `crates/kafka/tests/it/tiering.rs` and `testing/sim/regressions/first-segment-without-its-meta.steps`.
use super::lost_markers::{OpenTransactions, if_readable};
use super::upload::Uploaded;
use super::{Tiering, leader_fence};
use crate::cursor::{CommittedBatches, Cursor, RequiredRole, verified_before};
use crate::partition::Partition;
use crate::partitions::Partitions;
use controller::tiering::TieringError;
use log::{Batch, BatchHeader, Log, MarkerOutcome, ProducerSnapshot};
use remote::{
    CHUNK_BYTES, Chunk, PartitionId, RemoteError, RemoteSegment, SegmentId, SegmentIndex, SegmentMetadata,
};
use std::collections::BTreeMap;
use std::sync::Arc;

/// A batch with a larger length counts as corrupt. This limits the memory that a corrupt length can claim.
const BATCH_BYTES_MAX: usize = 256 << 20;

/// The result of a rebuild.
pub(super) enum Rebuild {
    Done,
    /// The segment has expired, or a replica uploads it again.
    Unnecessary,
    /// With the reason.
    Impossible(String),
}

/// What the first batches of a `.log` object show.
#[derive(Default)]
struct Replay {
    /// Their size.
    bytes: u64,
    /// The offset after them.
    offset: i64,
    uploaded: Uploaded,
    producers: ProducerSnapshot,
    /// The first offset of each producer's open transaction.
    open: BTreeMap<i64, i64>,
    /// As [`SegmentIndex::aborted`].
    aborted: Vec<[i64; 4]>,
}

impl Replay {
    fn new(offset: i64, producers: ProducerSnapshot) -> Replay {
        let open =
            producers.0.iter().filter_map(|(id, it)| Some((*id, it.transaction_first_offset?))).collect();
        Replay { offset, producers, open, ..Replay::default() }
    }

    /// Adds the next chunk of the segment `id`.
    fn add(mut self, id: SegmentId, read: CommittedBatches) -> Result<Replay, String> {
        let (CommittedBatches { bytes, batches }, start) = (read, self.offset);
        for batch in &batches {
            // The CRC does not cover the base offset. After DeleteRecords, the first batch may begin below the segment.
            let (base, next) = (batch.header().base_offset, batch.header().next_offset());
            let lowest = if self.offset == id.base_offset { 0 } else { self.offset };
            if base < lowest || next <= self.offset || next > id.end_offset {
                return Err(format!("the batch at offset {base} is out of order"));
            }
            self.offset = next;
            self.track_transaction(batch);
        }
        let chunk = Chunk::of(self.bytes, &bytes, &batches).ok_or("it is truncated")?;
        self.uploaded.add(chunk, &batches, start);
        self.bytes += u64::from(chunk.bytes);
        let offsets = id.base_offset..id.end_offset;
        self.producers = self.producers.after(bytes, &offsets).map_err(|error| error.to_string())?;
        Ok(self)
    }

    fn track_transaction(&mut self, batch: &Batch) {
        let (producer_id, offset) = (batch.header().producer_id, batch.header().base_offset);
        if let Some(marker) = MarkerOutcome::of(batch) {
            if let Some(first_offset) = self.open.remove(&producer_id)
                && !marker.commits
            {
                let last_stable_offset = self.open.values().copied().min().unwrap_or(offset + 1);
                self.aborted.push([producer_id, first_offset, offset, last_stable_offset]);
            }
        } else if batch.header().is_transactional() && !batch.header().is_control() {
            self.open.entry(producer_id).or_insert(offset);
        }
    }
}

/// This node's replica, if its log continues the uploaded records and is committed from its start up to `offset`.
fn replica_at(partitions: &Partitions, id: PartitionId, offset: i64) -> Option<Arc<Partition>> {
    let (replica, tier) = partitions.tiered().into_iter().find(|(replica, _)| replica.id() == id)?;
    let is_usable = replica.log().offline_reason().is_none()
        && (replica.log().log_start_offset()..=replica.high_watermark()).contains(&offset)
        && replica.continues(&tier.log.load_full(), offset);
    is_usable.then_some(replica)
}

fn current_role(replica: &Partition) -> Option<RequiredRole> {
    match replica.upstream() {
        Some(upstream) => Some(RequiredRole::Follower(upstream.leader_epoch)),
        None => leader_fence(replica).ok().map(RequiredRole::from),
    }
}

impl Tiering {
    /// Writes the `.meta` of the segment `id`. It reads the whole `.log`.
    pub(super) async fn rebuild_metadata(
        &self,
        partitions: &Partitions,
        partition: PartitionId,
        id: SegmentId,
    ) -> Result<Rebuild, TieringError> {
        let remote = self.controller.current_remote_log(partition).await?;
        let topic = self.controller.view().topic_by_id(partition.topic_id).map(|it| it.name.to_string());
        let segment = remote.segments_after(id.base_offset).first().filter(|it| it.id == id).cloned();
        let (Some(topic), Some(segment)) = (topic, segment) else { return Ok(Rebuild::Unnecessary) };
        let previous_id = remote.segments_after(id.base_offset - 1).first().map(|it| it.id);
        let previous_id = previous_id.filter(|it| it.end_offset == id.base_offset);
        let previous = match previous_id {
            Some(previous_id) => if_readable(self.store.metadata(partition, previous_id).await)?,
            None => None,
        };
        let earlier = previous.as_ref().map(|it| it.producers.clone()).unwrap_or_default();
        let (index, mut producers) = match self.replay(partition, &segment, earlier).await {
            Err(error @ (RemoteError::NotFound(_) | RemoteError::Corrupt { .. })) => {
                return Ok(Rebuild::Impossible(error.to_string()));
            }
            result => result?,
        };
        let knows_earlier_producers = previous.is_some()
            || self.add_local_producers(partitions, partition, id.end_offset, &mut producers).await?
            || remote.state.offsets.is_some_and(|it| id.base_offset <= it.start);

        let mut open = OpenTransactions::undecided(&producers, id.end_offset);
        if let Some(previous) = &previous {
            open.take_listed(previous);
        }
        let mut offset = id.end_offset;
        self.decide_from_bucket(partition, remote.segments_after(offset), &mut open, &mut offset).await?;
        self.decide_from_replica(partitions, partition, &mut open, offset).await?;
        if let Some((producer_id, first_offset)) = open.first_unknown() {
            return Ok(Rebuild::Impossible(format!(
                "neither the bucket nor this node has the outcome of the transaction of producer {producer_id} from \
                 offset {first_offset}; if another replica has its marker, repeat the take-over after that is uploaded"
            )));
        }

        let (segment, previous_history) =
            (RemoteSegment::clone(&segment), previous_id.map(SegmentId::history));
        let mut metadata = SegmentMetadata { topic, segment, previous_history, index, producers };
        open.add_to(&mut metadata);
        self.wait_for_permit().await?;
        self.store.put_metadata(partition, &metadata).await?;
        base::mark!("broker.missing_metadata_is_rebuilt");
        let key = partition.metadata_key(id);
        tracing::warn!("rebuilt the missing object {key}. Check the bucket's lifecycle rules");
        if !knows_earlier_producers {
            tracing::warn!(
                "{key} lacks the producers without a batch in its segment, because the previous .meta is unreadable; \
                 their retries may be written twice if a replica restarts its log at the end of that segment"
            );
        }
        Ok(Rebuild::Done)
    }

    /// The index of a `.log` without the transactions that are open at its end, and the producers there.
    async fn replay(
        &self,
        partition: PartitionId,
        segment: &RemoteSegment,
        earlier: ProducerSnapshot,
    ) -> Result<(SegmentIndex, ProducerSnapshot), RemoteError> {
        let (id, key) = (segment.id, partition.log_key(segment.id));
        let mut replay = Replay::new(id.base_offset, earlier);
        while replay.bytes < segment.bytes {
            let read = self.read_batches(&key, replay.bytes).await?;
            replay = self.verify_on_worker(&key, move || replay.add(id, read)).await?;
        }
        let Replay { uploaded, producers, aborted, .. } = replay;
        let (found, chunks) = uploaded.finish(id, segment.retention_timestamp);
        if found != *segment {
            let reason = "its size, record count, leader epochs or largest timestamp differ from its znode";
            return Err(RemoteError::corrupt(&key, reason));
        }
        Ok((SegmentIndex { chunks, aborted }, producers))
    }

    /// Reads the whole batches of an object that fit into a chunk, and at least one. It verifies their CRCs.
    ///
    /// An upload divides a segment in the same way, so the chunks in the caches of the nodes remain valid.
    async fn read_batches(&self, key: &str, position: u64) -> Result<CommittedBatches, RemoteError> {
        let mut bytes = self.store.get(key, position..position + CHUNK_BYTES as u64).await?;
        let size = BatchHeader::parse(&bytes).map_err(|fault| RemoteError::corrupt(key, fault))?.size();
        if size > bytes.len() && size <= BATCH_BYTES_MAX {
            bytes = self.store.get(key, position..position + size as u64).await?;
        }
        if size > bytes.len() {
            return Err(RemoteError::corrupt(key, format!("the batch at byte {position} is incomplete")));
        }
        let verify = move || verified_before(bytes, i64::MAX).map_err(|error| error.to_string());
        let read = self.verify_on_worker(key, verify).await?;
        if read.batches.is_empty() {
            return Err(RemoteError::corrupt(key, format!("it has no batch at byte {position}")));
        }
        Ok(read)
    }

    /// Runs a check of an object's content on a blocking thread. Its error is the reason why the object is corrupt.
    async fn verify_on_worker<T: Send + Unpin + 'static>(
        &self,
        key: &str,
        work: impl FnOnce() -> Result<T, String> + Send + 'static,
    ) -> Result<T, RemoteError> {
        match self.world.workers.blocking(work).await {
            Ok(result) => result.map_err(|reason| RemoteError::corrupt(key, reason)),
            Err(error) => Err(RemoteError::Unavailable(error.to_string())),
        }
    }

    /// Adds the other producers that this node's replica has at `offset`. Returns false if it does not have that offset.
    ///
    /// It replaces no entry, because a replica that restarted without the `.meta` can lack open transactions.
    async fn add_local_producers(
        &self,
        partitions: &Partitions,
        partition: PartitionId,
        offset: i64,
        producers: &mut ProducerSnapshot,
    ) -> Result<bool, TieringError> {
        let Some(replica) = replica_at(partitions, partition, offset) else { return Ok(false) };
        let mut local = self.with_log(&replica, move |log| log.producers_at(offset)).await?;
        local.0.extend(producers.0.drain());
        *producers = local;
        // Local retention may have removed the offset meanwhile.
        Ok(replica.log().log_start_offset() <= offset)
    }

    /// Takes outcomes from the segments that begin at or after `offset`, and advances it over the batches that it has searched.
    async fn decide_from_bucket(
        &self,
        partition: PartitionId,
        segments: &[Arc<RemoteSegment>],
        open: &mut OpenTransactions,
        offset: &mut i64,
    ) -> Result<(), RemoteError> {
        for segment in segments {
            if open.first_unknown().is_none() {
                break;
            }
            let metadata = if_readable(self.store.metadata(partition, segment.id).await)?;
            if let Some(metadata) = &metadata {
                open.take_listed(metadata);
            }
            if segment.id.base_offset == *offset {
                let (key, mut position) = (partition.log_key(segment.id), 0);
                while position < segment.bytes && open.first_unknown().is_some() {
                    let Some(read) = if_readable(self.read_batches(&key, position).await)? else { break };
                    position += read.bytes.len() as u64;
                    if !open.take_markers(&read.batches, offset) {
                        break;
                    }
                }
            } else if metadata.is_some() && segment.bytes > 0 {
                // After a gap only the metadata is evidence, and later segments know no more than this one.
                break;
            }
        }
        Ok(())
    }

    /// Takes outcomes from the markers that this node's replica has from `offset` on.
    async fn decide_from_replica(
        &self,
        partitions: &Partitions,
        partition: PartitionId,
        open: &mut OpenTransactions,
        mut offset: i64,
    ) -> Result<(), TieringError> {
        if open.first_unknown().is_none() {
            return Ok(());
        }
        let Some(replica) = replica_at(partitions, partition, offset) else { return Ok(()) };
        let Some(role) = current_role(&replica) else { return Ok(()) };
        let offsets = offset..replica.high_watermark();
        let mut cursor = Cursor::new(&replica, offsets, role, self.world.workers).local_only();
        while open.first_unknown().is_some() {
            let Some(read) = cursor.read(CHUNK_BYTES).await? else { return Ok(()) };
            if !open.take_markers(&read.batches, &mut offset) {
                break;
            }
        }
        // The index states these outcomes, so a power loss must not take their markers.
        self.with_log(&replica, Log::flush).await.map(drop)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use bytes::Bytes;
    use log::{BatchBuilder, Marker};

    const SEGMENT: SegmentId = SegmentId { base_offset: 10, end_offset: 15, leader_epoch: 0, nonce: 0 };

    fn record(offset: i64, producer_id: i64) -> Batch {
        let mut builder = BatchBuilder::new(offset).producer(producer_id, 0, 0).transactional();
        builder.append(1, None, Some(b"value"), &[]).unwrap();
        builder.build().unwrap()
    }

    fn marker(offset: i64, producer_id: i64, commits: bool) -> Batch {
        let marker = Marker {
            producer_id,
            producer_epoch: 0,
            coordinator_epoch: 0,
            commits,
            is_v2: false,
            decision_time_ms: None,
        };
        let mut batch = marker.batch(1);
        batch.set_base_offset(offset);
        batch
    }

    fn replayed(earlier: ProducerSnapshot, batches: &[Batch]) -> Result<Replay, String> {
        let bytes: Vec<u8> = batches.iter().flat_map(Batch::to_bytes).collect();
        Replay::new(SEGMENT.base_offset, earlier)
            .add(SEGMENT, verified_before(Bytes::from(bytes), i64::MAX).unwrap())
    }

    #[test]
    fn a_replay_continues_the_transactions_of_the_previous_segment() {
        let earlier = ProducerSnapshot::default().after(record(7, 1).to_bytes(), &(0..10)).unwrap();
        let batches =
            [record(10, 2), marker(11, 1, false), marker(12, 2, true), record(13, 2), record(14, 2)];
        let replay = replayed(earlier, &batches).unwrap();
        assert_eq!(replay.aborted, [[1, 7, 11, 10]]);
        assert_eq!(OpenTransactions::undecided(&replay.producers, 15).first_unknown(), Some((2, 13)));
    }

    #[test]
    fn a_replay_rejects_offsets_that_are_out_of_order_or_outside_the_segment() {
        for offsets in [[9, 11], [11, 11], [12, 11], [10, 15]] {
            let batches = offsets.map(|offset| record(offset, 1));
            assert!(replayed(ProducerSnapshot::default(), &batches).is_err(), "{offsets:?}");
        }
    }

    #[test]
    fn a_marker_after_missing_offsets_decides_nothing() {
        let producers =
            replayed(ProducerSnapshot::default(), &[record(13, 1), record(14, 2)]).unwrap().producers;
        let (mut open, mut offset) = (OpenTransactions::undecided(&producers, 15), 15);
        assert!(!open.take_markers(&[marker(15, 1, true), marker(17, 2, true)], &mut offset));
        assert_eq!((open.first_unknown(), offset), (Some((2, 14)), 16));
    }
}
