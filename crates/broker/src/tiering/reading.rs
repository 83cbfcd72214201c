//! Reads records that are only in the bucket.
//!
//! A fetch reads only the cache. After a miss the request runs as its own task, which outlives the fetch and wakes the
//! partition's waiters. So a slow bucket still delivers, and it delays no other partition of the same fetch.
use super::cache::{Cache, Key, Need};
use super::{Tier, Tiering};
use crate::ErrorCode;
use crate::partition::Partition;
use bytes::Bytes;
use controller::tiering::TieringError;
use log::timestamps::first_in_batch;
use log::{Batch, ReadLimits, TimestampOffset};
use remote::{Chunk, PartitionId, RemoteError, RemoteSegment, SegmentId, SegmentIndex};
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

/// How many chunks are requested ahead of a reader that has finished one.
const READ_AHEAD_CHUNKS: usize = 8;
/// The pause after a failed request.
const RETRY_BACKOFF: Duration = Duration::from_millis(500);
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
    fn new(bytes: Bytes) -> LoadedChunk {
        let (mut index, mut position) = (Vec::new(), 0);
        for batch in Batch::iter(bytes.clone()).map_while(Result::ok) {
            if index.last().is_none_or(|(_, last)| position >= last + INDEX_INTERVAL_BYTES) {
                index.push((batch.header().base_offset, position));
            }
            position += batch.size();
        }
        LoadedChunk { bytes, index }
    }

    /// Whole batches from the one with `offset` on, and the offset after them.
    fn read(&self, offset: i64, limits: ReadLimits) -> Option<(Bytes, i64)> {
        let earlier = &self.index[..self.index.partition_point(|(base_offset, _)| *base_offset <= offset)];
        let (mut start, mut size, mut next_offset) =
            (earlier.last().map_or(0, |(_, position)| *position), 0, None);
        for batch in Batch::iter(self.bytes.slice(start..)).map_while(Result::ok) {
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
                // A follower may not have seen the latest change yet.
                if partition.is_leader() && *offset >= partition.log_start_offset() {
                    let next = segments.first().map_or(local_start, |it| it.id.base_offset);
                    let error = format!(
                        "offsets {offset} to {next} are in neither tier; if this persists, delete the records before offset {next}"
                    );
                    self.service.warn("find records of", partition, &error);
                }
                return Ok(None);
            };
            let Some(index) = self.index(id, segment, Need::Now)? else { return Ok(None) };
            let Some(&chunk) = chunks_after(&index, *offset).first() else {
                *offset = segment.end_offset;
                continue;
            };
            let loaded = self.chunk(id, segment, chunk, Need::Now)?;
            let read = loaded.and_then(|loaded| loaded.read(*offset, limits));
            let is_consumed = read.as_ref().is_some_and(|(_, next_offset)| *next_offset >= chunk.end_offset);
            if is_consumed {
                self.service.chunks.consume((id, segment, chunk.position), self.service.now_ms());
                if chunk.end_offset >= segment.end_offset {
                    self.service.indexes.consume((id, segment, 0), self.service.now_ms());
                }
            }
            let count = if is_consumed { READ_AHEAD_CHUNKS } else { 1 };
            self.read_ahead(id, log.segments_after(chunk.end_offset), chunk.end_offset..local_start, count);
            return Ok(read.map(|(batches, next_offset)| RemoteRead { batches, next_offset, index }));
        }
        Ok(None)
    }

    fn read_ahead(
        self: &Arc<Tier>,
        id: PartitionId,
        segments: &[Arc<RemoteSegment>],
        offsets: Range<i64>,
        mut count: usize,
    ) {
        for segment in segments.iter().take_while(|it| it.id.base_offset.max(offsets.start) < offsets.end) {
            // The index of one more segment is requested, so that it is there when its chunks are due.
            let index = self.index(id, segment.id, Need::Soon);
            if count == 0 {
                return;
            }
            let Ok(Some(index)) = index else {
                count -= 1;
                continue;
            };
            for chunk in chunks_after(&index, offsets.start).iter().take(count) {
                // The read that needs the chunk returns its error.
                let _loaded = self.chunk(id, segment.id, *chunk, Need::Soon);
                count -= 1;
            }
        }
    }

    fn index(
        self: &Arc<Tier>,
        id: PartitionId,
        segment: SegmentId,
        need: Need,
    ) -> Result<Option<Arc<SegmentIndex>>, ErrorCode> {
        self.cached(
            |service| &service.indexes,
            (id, segment, 0),
            0,
            need,
            move |tier| async move {
                let index = tier.service.store.metadata(id, segment).await?.index;
                let bytes = size_of_val(&index.chunks[..]) + size_of_val(&index.aborted[..]);
                Ok((index, bytes))
            },
        )
    }

    fn chunk(
        self: &Arc<Tier>,
        id: PartitionId,
        segment: SegmentId,
        chunk: Chunk,
        need: Need,
    ) -> Result<Option<Arc<LoadedChunk>>, ErrorCode> {
        let bytes = chunk.bytes as usize;
        self.cached(
            |service| &service.chunks,
            (id, segment, chunk.position),
            bytes,
            need,
            move |tier| async move {
                let batches = tier.service.store.chunk(id, segment, chunk).await?;
                tier.fetches.bytes.add(chunk.bytes.into());
                Ok((LoadedChunk::new(batches), bytes))
            },
        )
    }

    /// Returns a cached entry, or starts to load it if the cache and the quota allow.
    fn cached<T, F>(
        self: &Arc<Tier>,
        cache: fn(&Tiering) -> &Cache<T>,
        key: Key,
        bytes: usize,
        need: Need,
        load: impl FnOnce(Arc<Tier>) -> F,
    ) -> Result<Option<Arc<T>>, ErrorCode>
    where
        T: Send + Sync + 'static,
        F: Future<Output = Result<(T, usize), RemoteError>> + Send + 'static,
    {
        let (service, now) = (&*self.service, self.service.now_ms());
        match cache(service).get(key, now) {
            Some(Ok(value)) => return Ok(Some(value)),
            Some(Err(RemoteError::Unavailable(_))) => return Ok(None),
            Some(Err(_)) => return Err(ErrorCode::KAFKA_STORAGE_ERROR),
            None => {}
        }
        let rate = service.setting(|it| it.fetch_bytes_per_second);
        if !service.fetch_throttle.is_exhausted(rate, now) && cache(service).reserve(key, bytes, need, now) {
            service.fetch_throttle.record(bytes);
            let (tier, request) = (self.clone(), load(self.clone()));
            tokio::spawn(async move { tier.finish_load(cache(&tier.service), key, request.await).await });
        }
        Ok(None)
    }

    async fn finish_load<T>(&self, cache: &Cache<T>, key: Key, result: Result<(T, usize), RemoteError>) {
        let Some(partition) = self.partition.upgrade() else { return cache.remove(key) };
        let result = result.inspect_err(|error| cache.fail(key, error.clone())).map_err(TieringError::from);
        match self.service.record(&self.fetches, "read", &partition, result) {
            Some((value, bytes)) => cache.fill(key, value, bytes, self.service.now_ms()),
            None => {
                partition.waiters().changed();
                tokio::time::sleep(RETRY_BACKOFF).await;
                cache.remove(key);
            }
        }
        partition.waiters().changed();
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
            let batches = Batch::iter(store.chunk(id, segment, *chunk).await?);
            self.fetches.bytes.add(chunk.bytes.into());
            let search = move || {
                batches
                    .map_while(Result::ok)
                    .find_map(|batch| first_in_batch(&batch, timestamp, start).transpose())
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
