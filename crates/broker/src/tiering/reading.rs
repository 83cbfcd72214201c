//! Reads records that are only in the bucket.
//!
//! A fetch reads only the cache, so a slow bucket delays no other partition of the same fetch.
use super::cache::Need;
use super::loading::RETRY_BACKOFF;
use super::{Tier, Tiering};
use crate::ErrorCode;
use crate::partition::Partition;
use bytes::Bytes;
use controller::tiering::TieringError;
use log::timestamps::first_in_batch;
use log::{CheckedBatches, CorruptBatch, ReadLimits, TimestampOffset};
use remote::{Chunk, PartitionId, RemoteError, SegmentId, SegmentIndex};
use std::ops::Range;
use std::sync::Arc;

/// The distance between the entries of a chunk's offset index.
const INDEX_INTERVAL_BYTES: usize = 16 << 10;
/// A response with less than this fraction of a chunk gets a copy, so that it does not keep the chunk in memory.
const SHARED_FRACTION: usize = 8;

/// Verified batches.
pub(super) struct LoadedChunk {
    bytes: Bytes,
    /// The base offset and position of some batches.
    index: Vec<(i64, usize)>,
}

impl LoadedChunk {
    pub(super) fn new(bytes: Bytes) -> Result<LoadedChunk, CorruptBatch> {
        let (mut index, mut position) = (Vec::new(), 0);
        for batch in CheckedBatches::without_crc(bytes.clone()) {
            let batch = batch?;
            if index.last().is_none_or(|(_, last)| position >= last + INDEX_INTERVAL_BYTES) {
                index.push((batch.header().base_offset, position));
            }
            position += batch.size();
        }
        Ok(LoadedChunk { bytes, index })
    }

    /// Whole batches from the one with `offset` on, and the offset after them.
    fn read(&self, offset: i64, limits: ReadLimits) -> Option<(Bytes, i64)> {
        let earlier = &self.index[..self.index.partition_point(|(base_offset, _)| *base_offset <= offset)];
        let (mut start, mut size, mut next_offset) =
            (earlier.last().map_or(0, |(_, position)| *position), 0, None);
        for batch in CheckedBatches::without_crc(self.bytes.slice(start..)) {
            let batch = batch.expect("`new` has checked these batches");
            let fits = size + batch.size() <= limits.max_bytes || (size == 0 && limits.at_least_one);
            match batch.header().next_offset() {
                next if next <= offset => start += batch.size(),
                next if next <= limits.until && fits => {
                    (size, next_offset) = (size + batch.size(), Some(next))
                }
                _ => break,
            }
        }
        let batches = self.bytes.slice(start..start + size);
        let is_small = size < self.bytes.len() / SHARED_FRACTION;
        Some((if is_small { Bytes::copy_from_slice(&batches) } else { batches }, next_offset?))
    }
}

/// Records from the bucket.
pub(crate) struct RemoteRead {
    pub(crate) batches: Bytes,
    pub(crate) next_offset: i64,
    pub(crate) index: Arc<SegmentIndex>,
}

impl Tier {
    /// Reads cached batches from `offset` on; none if they are not loaded yet or do not fit. If the rest of a segment was
    /// compacted away before its upload, `offset` advances, perhaps to `local_start`.
    ///
    /// # Errors
    /// KAFKA_STORAGE_ERROR, which clients retry, if an object is missing or corrupt.
    pub(crate) fn read(
        self: &Arc<Tier>,
        partition: &Partition,
        offset: &mut i64,
        local_start: i64,
        limits: ReadLimits,
    ) -> Result<Option<RemoteRead>, ErrorCode> {
        let (log, id) = (self.log.load(), partition.id());
        while *offset < local_start {
            let segments = log.segments_after(*offset);
            let Some(segment) = segments.first().map(|it| it.id).filter(|it| it.base_offset <= *offset)
            else {
                // The leader closes the gap, unless it may not write.
                if self.service.is_read_only()
                    && partition.is_leader()
                    && !partition.is_start_unknown()
                    && *offset >= partition.log_start_offset()
                {
                    *offset = segments.first().map_or(local_start, |it| it.id.base_offset.min(local_start));
                    continue;
                }
                return Ok(None);
            };
            let Some(index) = self.index(id, segment, Need::Now)? else { return Ok(None) };
            let Some(&chunk) = chunks_after(&index, *offset).first() else {
                *offset = segment.end_offset;
                continue;
            };
            let loaded = self.chunk(id, segment, chunk)?;
            let read = loaded.and_then(|loaded| loaded.read(*offset, limits));
            let is_consumed = read.as_ref().is_some_and(|(_, next_offset)| *next_offset >= chunk.end_offset);
            if is_consumed {
                self.service.chunks.consume((id, segment, chunk.position), self.service.now_ms());
                if chunk.end_offset >= segment.end_offset {
                    self.service.indexes.consume((id, segment, 0), self.service.now_ms());
                }
                self.read_ahead(id, log.segments_after(chunk.end_offset), chunk.end_offset..local_start);
            }
            return Ok(read.map(|(batches, next_offset)| RemoteRead { batches, next_offset, index }));
        }
        Ok(None)
    }

    /// The first record from `offsets.start` on with at least this timestamp, in the segments that overlap `offsets`.
    /// Retries until it is cancelled.
    pub(crate) async fn search(
        &self,
        partition: &Partition,
        timestamp: i64,
        offsets: Range<i64>,
    ) -> Option<TimestampOffset> {
        let mut start = offsets.start;
        loop {
            let log = self.log.load_full();
            let mut overlapping =
                log.segments_after(start).iter().take_while(|it| it.id.base_offset.max(start) < offsets.end);
            let segment = overlapping.find(|it| it.max_timestamp >= timestamp)?.id;
            let result = self.search_segment(log.partition, segment, timestamp, start).await;
            match self.service.record(&self.fetches, "search", partition, result) {
                Some(Some(found)) => return Some(found),
                Some(None) => start = segment.end_offset,
                None => tokio::time::sleep(RETRY_BACKOFF).await,
            }
        }
    }

    async fn search_segment(
        &self,
        id: PartitionId,
        segment: SegmentId,
        timestamp: i64,
        start: i64,
    ) -> Result<Option<TimestampOffset>, TieringError> {
        let Tiering { store, searches, world, .. } = &*self.service;
        let _permit = searches.acquire().await;
        let index = store.metadata(id, segment).await?.index;
        for chunk in chunks_after(&index, start) {
            if chunk.max_timestamp < timestamp {
                continue;
            }
            let mut batches = CheckedBatches::without_crc(store.chunk(id, segment, *chunk).await?);
            self.fetches.bytes.add(chunk.bytes.into());
            let search = move || {
                batches.find_map(|batch| match batch {
                    Ok(batch) => {
                        first_in_batch(&batch, timestamp, start).map_err(|it| it.to_string()).transpose()
                    }
                    Err(error) => Some(Err(error.to_string())),
                })
            };
            if let Some(found) = world.workers.blocking(search).await? {
                return Ok(Some(found.map_err(|fault| RemoteError::corrupt(&id.log_key(segment), fault))?));
            }
        }
        Ok(None)
    }
}

fn chunks_after(index: &SegmentIndex, offset: i64) -> &[Chunk] {
    &index.chunks[index.chunks.partition_point(|chunk| chunk.end_offset <= offset)..]
}
