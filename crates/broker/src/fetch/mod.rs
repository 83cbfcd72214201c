//! Fetches from many partitions, and waits until there is enough data (KIP-74 limits, long polling).
//!
//! A delayed fetch registers one waiter with all its sources, and rereads only those that changed. It completes when it has
//! enough bytes or times out. It also completes on anything that the client should learn immediately: an error, a diverging
//! epoch, a preferred read replica, or a position in a closed segment, because a client that is so far behind should not wait.
//! Data held back by a partition's own limit counts up to that limit but does not complete the fetch, because other partitions
//! may still supply the rest (Kafka's `DelayedFetch`). `session` has the fetch sessions of consumers, and `replica` those of
//! brokers.
//!
//! A fetch also waits for the partitions that are being read from disk (see `cold_reads`), but a slow file cannot withhold the
//! others.
mod replica;
mod session;

use crate::ErrorCode;
use crate::cold_reads::{ColdReads, Prefetch};
use crate::partition::{PartitionRead, ReadOptions, Reader};
use crate::requests::{FetchPartition, FetchedPartition, FileRanges};
use crate::source::Source;
use crate::waiters::{Mark, Waiter, Woken};
use ensemble::Identities;
use kafka_wire::Records;
use std::sync::Arc;
use std::time::Duration;

pub(crate) use replica::ReplicaSessions;
pub(crate) use session::FetchSessions;

/// How long a fetch that has records waits for its cold partitions after its own time is up.
const COLD_WAIT: Duration = Duration::from_millis(100);
/// How often a fetch without any record repeats that wait. Clients expect existing records even with `max_wait_ms=0`.
const COLD_WAITS_MAX: usize = 100;

#[derive(Clone, Debug)]
pub(crate) struct FetchLimits {
    pub(crate) max_wait: Duration,
    pub(crate) min_bytes: usize,
    pub(crate) max_bytes: usize,
    pub(crate) reader: Reader,
    pub(crate) cold_reads: Arc<ColdReads>,
    pub(crate) allows_zstd: bool,
    /// Which records may be returned as file ranges.
    pub(crate) file_ranges: FileRanges,
    /// The fetcher's authenticated identities.
    pub(crate) identities: Identities,
}

/// One partition of a fetch in progress.
struct Slot {
    request: FetchPartition,
    /// Whether it was read before.
    read_before: bool,
    source: Result<Source, ErrorCode>,
    /// The source's change counter before the last read.
    mark: Mark,
    /// The bytes that became available since then.
    grown: u64,
    /// Whether it has to be read again.
    stale: bool,
    result: FetchedPartition,
    size: usize,
    /// Whether this result completes the fetch immediately.
    complete: bool,
    /// Whether more data is available than was read.
    cut: bool,
    prefetch: Prefetch,
}

/// Reads all partitions, waiting for enough bytes if necessary. The results are in the order of `wanted`.
pub(crate) async fn fetch(
    resolve: impl Fn(&FetchPartition) -> Result<Source, ErrorCode>,
    wanted: &[FetchPartition],
    limits: FetchLimits,
) -> Vec<FetchedPartition> {
    let max_wait = limits.max_wait;
    let slots = wanted.iter().map(|request| Slot::new(request, resolve(request))).collect();
    let mut round = Round { slots, limits, waiter: None };
    round.read_stale();
    if !round.is_due() && !max_wait.is_zero() {
        // A timeout is normal: the response contains whatever is available then.
        let _in_time = tokio::time::timeout(max_wait, round.wait()).await;
        round.read_stale();
    }
    if let Some(wait) = round.remote_wait() {
        round.limits.min_bytes = 1;
        let _in_time = Box::pin(tokio::time::timeout(wait.saturating_sub(max_wait), round.wait())).await;
    }
    if round.is_cold() {
        Box::pin(round.wait_for_disk()).await;
    }
    round.finish()
}

/// A fetch in progress. Dropping it deregisters its waiter, so a disconnected client leaves nothing behind.
struct Round {
    slots: Vec<Slot>,
    limits: FetchLimits,
    waiter: Option<Arc<Waiter>>,
}

impl Round {
    /// Waits until the fetch can complete.
    async fn wait(&mut self) {
        let waiter = self.waiter.get_or_insert_with(Waiter::new).clone();
        for (index, slot) in self.slots.iter().enumerate() {
            if let Ok(source) = &slot.source {
                source.waiters(&self.limits.reader).register(&waiter, index, slot.mark);
            }
        }
        loop {
            let mut urgent = false;
            for Woken { index, bytes, urgent: now, mark } in waiter.woken().await {
                let Some(slot) = self.slots.get_mut(index) else { continue };
                slot.stale = true;
                slot.grown += bytes;
                urgent |= now;
                if let Ok(source) = &slot.source {
                    source.waiters(&self.limits.reader).register(&waiter, index, mark);
                }
            }
            if urgent || self.estimate() >= self.limits.min_bytes as u64 {
                self.read_stale();
                if self.is_due() {
                    return;
                }
            }
        }
    }

    /// Whether a partition is being read from disk.
    fn is_cold(&self) -> bool {
        self.waiter.is_some() && self.slots.iter().any(|slot| slot.prefetch.is_needed())
    }

    /// `remote.fetch.max.wait.ms`, if the response would be empty and a partition is being read from the bucket.
    fn remote_wait(&self) -> Option<Duration> {
        if self.slots.iter().any(|slot| slot.size > 0 || slot.complete) {
            return None;
        }
        self.slots.iter().find_map(|slot| match &slot.source {
            Ok(Source::Partition(partition)) if partition.is_remote(slot.request.fetch_offset) => Some(
                crate::partitions::millis(partition.view().broker_config.remote.fetch_max_wait_ms.into()),
            ),
            _ => None,
        })
    }

    /// Waits for the cold partitions only.
    async fn wait_for_disk(&mut self) {
        self.limits.min_bytes = 0;
        for _ in 0..COLD_WAITS_MAX {
            if self.is_due() {
                return;
            }
            let _in_time = tokio::time::timeout(COLD_WAIT, self.wait()).await;
            if self.slots.iter().any(|slot| slot.size > 0) {
                return;
            }
        }
    }

    /// Estimates how many bytes a read would return, from what the sources reported.
    fn estimate(&self) -> u64 {
        self.slots
            .iter()
            .map(|slot| {
                let most = u64::from(slot.request.max_bytes.max(0).unsigned_abs());
                (slot.size as u64 + slot.grown).min(most.max(slot.size as u64))
            })
            .sum()
    }

    /// Rereads the stale partitions within the limits of the whole fetch.
    fn read_stale(&mut self) {
        let mut total: usize = self.slots.iter().filter(|slot| !slot.stale).map(|slot| slot.size).sum();
        for (index, slot) in self.slots.iter_mut().enumerate().filter(|(_, slot)| slot.stale) {
            let left = self.limits.max_bytes.saturating_sub(total);
            let is_cold = slot.read(left, total == 0, &self.limits);
            match &slot.source {
                Ok(source) if is_cold => {
                    let (waiter, mark) = (self.waiter.get_or_insert_with(Waiter::new).clone(), slot.mark);
                    let (offset, bytes) = (slot.request.fetch_offset, left.min(slot.partition_max_bytes()));
                    slot.prefetch.start(&self.limits.cold_reads, source.clone(), offset, bytes, move || {
                        waiter.retry(index, mark)
                    });
                }
                _ => slot.prefetch.clear(),
            }
            total += slot.size;
        }
    }

    fn is_due(&self) -> bool {
        if self.is_cold() {
            return self.slots.iter().any(|slot| slot.complete);
        }
        let total: usize = self.slots.iter().map(|slot| slot.size).sum();
        self.slots.is_empty()
            || total >= self.limits.min_bytes
            || self.slots.iter().any(|slot| slot.complete)
            || self.has_enough_with_withheld(total)
    }

    /// Whether the data held back by per-partition limits satisfies the fetch, or a partition is being read in a closed segment.
    fn has_enough_with_withheld(&self, total: usize) -> bool {
        let mut cut = self.slots.iter().filter(|slot| slot.cut).peekable();
        if cut.peek().is_none() {
            return false;
        }
        let more: usize = cut.clone().map(|slot| slot.partition_max_bytes().saturating_sub(slot.size)).sum();
        total.saturating_add(more) >= self.limits.min_bytes || cut.any(Slot::is_in_closed_segment)
    }

    fn finish(mut self) -> Vec<FetchedPartition> {
        self.deregister();
        if matches!(self.limits.reader, Reader::Consumer { .. }) {
            self.slots.iter().for_each(Slot::count);
        }
        // Take field by field, because destructuring the slots would move each of them three times.
        let take = |Slot { result, .. }: &mut Slot| FetchedPartition {
            topic: result.topic.clone(),
            aborted: result.aborted.take(),
            history: result.history.take(),
            records: std::mem::take(&mut result.records),
            ..*result
        };
        self.slots.iter_mut().map(take).collect()
    }

    fn deregister(&mut self) {
        if let Some(waiter) = self.waiter.take() {
            for source in self.slots.iter().filter_map(|slot| slot.source.as_ref().ok()) {
                source.waiters(&self.limits.reader).deregister(&waiter);
            }
        }
    }
}

impl Drop for Round {
    fn drop(&mut self) {
        self.deregister();
    }
}

impl Slot {
    // Its caller is an async function, which is compiled in the crate that awaits it.
    #[inline]
    fn new(request: &FetchPartition, source: Result<Source, ErrorCode>) -> Slot {
        Slot {
            request: request.clone(),
            read_before: false,
            source,
            mark: Mark::default(),
            grown: 0,
            stale: true,
            result: failed(request, ErrorCode::NONE),
            size: 0,
            complete: false,
            cut: false,
            prefetch: Prefetch::default(),
        }
    }

    /// Updates the traffic metrics for a consumer's fetch.
    fn count(&self) {
        match &self.source {
            Ok(Source::Partition(partition)) if self.result.error == ErrorCode::NONE => {
                partition.traffic().record_fetched(self.size);
            }
            Ok(Source::Partition(partition)) => partition.traffic().refused_fetch(),
            _ => {}
        }
    }

    /// The partition's own limit.
    fn partition_max_bytes(&self) -> usize {
        self.request.max_bytes.max(0).unsigned_abs() as usize
    }

    fn is_in_closed_segment(&self) -> bool {
        self.source.as_ref().is_ok_and(|source| source.has_closed(self.request.fetch_offset))
    }

    /// Returns whether the read was cold.
    fn read(&mut self, left: usize, first: bool, limits: &FetchLimits) -> bool {
        self.stale = false;
        self.grown = 0;
        if let Ok(source) = &self.source {
            self.mark = source.waiters(&limits.reader).mark();
        }
        let fresh = !std::mem::replace(&mut self.read_before, true);
        let outcome = read_one(&self.request, &self.source, (left, first), limits, fresh, &mut self.prefetch);
        self.size = outcome.result.records.len();
        // Records that did not fit after those of other partitions come with the next fetch, so waiting would not help.
        let is_left_out = !first && self.size == 0 && !outcome.at_end && !outcome.is_cold;
        self.complete = outcome.complete || is_left_out;
        self.cut = outcome.cut;
        self.result = outcome.result;
        outcome.is_cold
    }
}

/// The result of one read of one partition.
struct Outcome {
    result: FetchedPartition,
    /// Whether the result completes the fetch immediately.
    complete: bool,
    /// Whether a limit or the end of a segment cut the read short.
    cut: bool,
    /// The offset after the records, unless there are none or the last batch is incomplete.
    next_offset: Option<i64>,
    /// Whether there was nothing left to read.
    at_end: bool,
    /// Whether the records are not in the page cache.
    is_cold: bool,
}

/// Reads at most `left` bytes from one partition, unless `at_least_one` is set and the first batch is larger.
#[inline]
fn read_one(
    request: &FetchPartition,
    source: &Result<Source, ErrorCode>,
    (left, at_least_one): (usize, bool),
    limits: &FetchLimits,
    fresh: bool,
    prefetch: &mut Prefetch,
) -> Outcome {
    let may_block = prefetch.is_exhausted(request.fetch_offset);
    let max_bytes = left.min(request.max_bytes.max(0).unsigned_abs() as usize);
    let portion = ReadOptions { max_bytes, at_least_one, file_ranges: limits.file_ranges, may_block };
    let read = source.as_ref().map_err(|error| *error);
    match read.and_then(|source| source.read(request, limits, portion, fresh)) {
        Err(error) => {
            let result = refused(request, source.as_ref().ok(), error, limits);
            Outcome { result, complete: true, cut: false, next_offset: None, at_end: false, is_cold: false }
        }
        Ok(read) => to_outcome(request, read, limits),
    }
}

fn refused(
    request: &FetchPartition,
    source: Option<&Source>,
    error: ErrorCode,
    limits: &FetchLimits,
) -> FetchedPartition {
    let mut result = failed(request, error);
    let Some(source) = source else { return result };
    if matches!(error, ErrorCode::NOT_LEADER_OR_FOLLOWER | ErrorCode::FENCED_LEADER_EPOCH) {
        result.current_leader = source.current_leader();
    }
    if error == ErrorCode::OFFSET_MOVED_TO_TIERED_STORAGE
        && let Source::Partition(partition) = source
    {
        // This saves the follower the ListOffsets request that Kafka's sends.
        result.log_start_offset = partition.follower_start(request);
    }
    if error == ErrorCode::OFFSET_OUT_OF_RANGE
        && matches!(limits.reader, Reader::Replica(_))
        && let Source::Partition(partition) = source
    {
        let (log_start, high_watermark, epoch, end) = partition.range();
        result.log_start_offset = log_start;
        result.high_watermark = high_watermark;
        result.diverging = Some((epoch, end));
    }
    result
}

fn to_outcome(request: &FetchPartition, read: PartitionRead, limits: &FetchLimits) -> Outcome {
    let any = !read.records.is_empty();
    let cut = any && read.next_offset.is_none_or(|next| next < read.until);
    Outcome {
        complete: read.diverging.is_some() || read.preferred.is_some(),
        cut,
        is_cold: read.is_cold,
        next_offset: read.next_offset,
        at_end: !any && request.fetch_offset >= read.until,
        result: FetchedPartition {
            topic: request.topic.clone(),
            partition: request.partition,
            error: ErrorCode::NONE,
            high_watermark: read.high_watermark,
            last_stable_offset: read.last_stable_offset,
            log_start_offset: read.log_start_offset,
            diverging: read.diverging,
            aborted: limits.reader.is_read_committed().then_some(read.aborted),
            current_leader: None,
            preferred_read_replica: read.preferred.unwrap_or(-1),
            history: read.history,
            records: read.records,
        },
    }
}

fn failed(request: &FetchPartition, error: ErrorCode) -> FetchedPartition {
    FetchedPartition::refused(request.topic.clone(), request.partition, error)
}

/// The offset after the last batch; `None` if there is no batch or the last is incomplete.
pub(crate) fn next_offset(records: &Records) -> Option<i64> {
    let mut cursor =
        ChunkPosition { chunks: records.chunks().map(|chunk| &chunk[..]).collect(), chunk: 0, at: 0 };
    let mut next = None;
    while !cursor.is_at_end() {
        let head: [u8; 27] = cursor.take()?;
        let base = i64::from_be_bytes(*head.first_chunk()?);
        let length = i32::from_be_bytes(*head[8..].first_chunk()?);
        let last_delta = i32::from_be_bytes(*head[23..].first_chunk()?);
        cursor.skip(usize::try_from(length).ok()?.checked_sub(head.len() - 12)?)?;
        next = Some(base + i64::from(last_delta) + 1);
    }
    next
}

/// A position in a list of chunks.
struct ChunkPosition<'a> {
    chunks: Vec<&'a [u8]>,
    chunk: usize,
    at: usize,
}

impl ChunkPosition<'_> {
    fn is_at_end(&self) -> bool {
        self.chunk >= self.chunks.len()
    }

    fn take<const N: usize>(&mut self) -> Option<[u8; N]> {
        let mut bytes = [0; N];
        for byte in &mut bytes {
            *byte = *self.chunks.get(self.chunk)?.get(self.at)?;
            self.skip(1)?;
        }
        Some(bytes)
    }

    fn skip(&mut self, mut count: usize) -> Option<()> {
        while count > 0 {
            let left = self.chunks.get(self.chunk)?.len() - self.at;
            if count < left {
                self.at += count;
                return Some(());
            }
            count -= left;
            self.chunk += 1;
            self.at = 0;
        }
        Some(())
    }
}
