//! Loads indexes and chunks into the cache, on demand and ahead of sequential readers.
//!
//! Each request is its own task, which outlives the fetch and wakes the partition's waiters, so a slow bucket still delivers.
use super::cache::{Cache, Key, Need};
use super::reading::LoadedChunk;
use super::{Tier, Tiering};
use crate::ErrorCode;
use remote::{Chunk, PartitionId, RemoteError, RemoteSegment, SegmentId, SegmentIndex};
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

/// The pause after a failed request.
pub(super) const RETRY_BACKOFF: Duration = Duration::from_millis(500);
/// The usual number of chunks in one read-ahead request. Requests cost money, and servers read whole parts for each.
const GROUP_CHUNKS: usize = 16;
/// Read-ahead ends with the group that reaches this many chunks, or after this many segments.
const AHEAD_CHUNKS: usize = 20;
const AHEAD_SEGMENTS: usize = 8;

impl Tier {
    /// A cached index. After a miss it is loaded if the quota allows, as soon as the cache has room.
    pub(super) fn index(
        self: &Arc<Tier>,
        id: PartitionId,
        segment: SegmentId,
        need: Need,
    ) -> Result<Option<Arc<SegmentIndex>>, ErrorCode> {
        let (cache, key) = (&self.service.indexes, (id, segment, 0));
        let cached = cache.get(key, self.service.now_ms());
        if cached.is_none() && self.service.admit(cache, key, 0, need) {
            let tier = self.clone();
            base::spawn(async move {
                if !tier.wait_to_load(&tier.service.indexes, key).await {
                    return;
                }
                let size =
                    |index: &SegmentIndex| size_of_val(&index.chunks[..]) + size_of_val(&index.aborted[..]);
                let loaded =
                    tier.service.store.metadata(id, segment).await.map(|it| (size(&it.index), it.index));
                tier.finish_load(|service| &service.indexes, key, loaded);
            });
        }
        for_reader(cached)
    }

    /// The same for a chunk that a reader waits for.
    pub(super) fn chunk(
        self: &Arc<Tier>,
        id: PartitionId,
        segment: SegmentId,
        chunk: Chunk,
    ) -> Result<Option<Arc<LoadedChunk>>, ErrorCode> {
        let cached = self.service.chunks.get((id, segment, chunk.position), self.service.now_ms());
        if cached.is_none() {
            self.load_chunks(id, segment, &[chunk], Need::Now);
        }
        for_reader(cached)
    }

    /// Loads the first chunks of `offsets`, in groups with fixed boundaries.
    pub(super) fn read_ahead(
        self: &Arc<Tier>,
        id: PartitionId,
        segments: &[Arc<RemoteSegment>],
        offsets: Range<i64>,
    ) {
        let mut ahead = 0;
        for segment in segments
            .iter()
            .take(AHEAD_SEGMENTS)
            .take_while(|it| it.id.base_offset.max(offsets.start) < offsets.end)
        {
            // The index of one more segment is requested, so that it is there when its chunks are due.
            let index = self.index(id, segment.id, Need::Soon);
            if ahead >= AHEAD_CHUNKS {
                return;
            }
            let Ok(Some(index)) = index else {
                ahead += (segment.bytes as usize).div_ceil(remote::CHUNK_BYTES).min(AHEAD_CHUNKS);
                continue;
            };
            let groups = ((index.chunks.len() + GROUP_CHUNKS / 2) / GROUP_CHUNKS).max(1);
            for group in index.chunks.chunks(index.chunks.len().div_ceil(groups).max(1)) {
                let unread = &group[group.partition_point(|chunk| chunk.end_offset <= offsets.start)..];
                self.load_chunks(id, segment.id, unread, Need::Soon);
                ahead += unread.len();
                if ahead >= AHEAD_CHUNKS {
                    break;
                }
            }
        }
    }

    /// Starts one request for the first run of chunks that are not cached, as far as they are admitted.
    fn load_chunks(self: &Arc<Tier>, id: PartitionId, segment: SegmentId, chunks: &[Chunk], need: Need) {
        let (cache, key, now) =
            (&self.service.chunks, move |chunk: &Chunk| (id, segment, chunk.position), self.service.now_ms());
        let missing = chunks.iter().skip_while(|chunk| cache.touch(key(chunk), now));
        let run: Vec<Chunk> = missing
            .take_while(|chunk| self.service.admit(cache, key(chunk), chunk.bytes as usize, need))
            .copied()
            .collect();
        if run.is_empty() {
            return;
        }
        let tier = self.clone();
        base::spawn(async move {
            // Only the request of a reader is queued, and it has one chunk.
            if !tier.wait_to_load(&tier.service.chunks, key(&run[0])).await {
                return;
            }
            let request = tier.service.store.chunks(id, segment, &run, |chunk, result| {
                let result = result.inspect(|_| tier.fetches.bytes.add(chunk.bytes.into()));
                let loaded = result.and_then(|bytes| {
                    let size = bytes.len();
                    let parsed = LoadedChunk::new(bytes).map(|loaded| (size, loaded));
                    parsed.map_err(|error| RemoteError::corrupt(&id.log_key(segment), error))
                });
                tier.finish_load(|service| &service.chunks, key(&chunk), loaded);
            });
            request.await;
        });
    }

    /// Waits for the memory of a queued request. False if it is no longer needed, as after the deletion of its segment.
    async fn wait_to_load<T>(&self, cache: &Cache<T>, key: Key) -> bool {
        let (_, segment, _) = key;
        let is_listed = || {
            self.log.load().segments_after(segment.end_offset - 1).first().is_some_and(|it| it.id == segment)
        };
        cache.wait_for_memory(key, || self.service.now_ms(), is_listed).await
    }

    /// Stores a value with its size, or for a while an error.
    fn finish_load<T: 'static>(
        &self,
        cache: fn(&Tiering) -> &Cache<T>,
        key: Key,
        result: Result<(usize, T), RemoteError>,
    ) {
        let service = self.service.clone();
        let Some(partition) = self.partition.upgrade() else { return cache(&service).remove(key) };
        let result = result.inspect_err(|error| cache(&service).fail(key, error.clone()));
        if let Some((bytes, value)) =
            service.record(&self.fetches, "read", &partition, result.map_err(Into::into))
        {
            cache(&service).fill(key, value, bytes, service.now_ms());
            return partition.waiters().changed();
        }
        partition.waiters().changed();
        base::spawn(async move {
            tokio::time::sleep(RETRY_BACKOFF).await;
            cache(&service).remove(key);
            partition.waiters().changed();
        });
    }
}

impl Tiering {
    /// Reserves cache memory, or a place in its queue, and `remote.log.manager.fetch.max.bytes.per.second` for a new entry.
    fn admit<T>(&self, cache: &Cache<T>, key: Key, bytes: usize, need: Need) -> bool {
        let (rate, now) = (self.setting(|it| it.fetch_bytes_per_second), self.now_ms());
        let is_admitted =
            !self.fetch_throttle.is_exhausted(rate, now) && cache.reserve(key, bytes, need, now);
        if is_admitted {
            self.fetch_throttle.record(bytes);
        }
        is_admitted
    }
}

/// A reader waits for an unavailable bucket, and gets an error for a missing or corrupt object.
fn for_reader<T>(cached: Option<Result<T, RemoteError>>) -> Result<Option<T>, ErrorCode> {
    match cached {
        Some(Err(RemoteError::Unavailable(_))) => Ok(None),
        cached => cached.transpose().map_err(|_| ErrorCode::KAFKA_STORAGE_ERROR),
    }
}
