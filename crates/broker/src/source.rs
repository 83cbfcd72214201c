//! Where records come from: a partition of this node, or the znode log.
use crate::ErrorCode;
use crate::fetch::FetchLimits;
use crate::partition::{Partition, PartitionRead, ReadOptions, Reader};
use crate::requests::{EpochEnd, FetchPartition, Isolation, ListedOffset};
use crate::waiters::Waiters;
use crate::znodes::Znodes;
use log::Codec;
use std::sync::Arc;
use tokio::sync::Semaphore;

/// How much a prefetch reads at a time, unless a batch is larger.
const PREFETCH_STEP_BYTES: usize = 1 << 20;

/// A source of records.
#[derive(Clone)]
pub enum Source {
    /// A replica on this node.
    Partition(Arc<Partition>),
    /// The topic `__znodes`.
    Znodes(Arc<Znodes>),
}

impl Source {
    /// The waiters for the records that `reader` reads.
    pub(crate) fn waiters(&self, reader: &Reader) -> &Waiters {
        match self {
            Source::Partition(partition) => partition.waiters_of(reader),
            Source::Znodes(znodes) => znodes.waiters(),
        }
    }

    /// The leader and its epoch, if there is one.
    pub(crate) fn current_leader(&self) -> Option<(i32, i32)> {
        match self {
            Source::Partition(partition) => partition.current_leader(),
            Source::Znodes(znodes) => Some(znodes.current_leader()),
        }
    }

    pub(crate) fn read(
        &self,
        request: &FetchPartition,
        limits: &FetchLimits,
        portion: ReadOptions,
        fresh: bool,
    ) -> Result<PartitionRead, ErrorCode> {
        match self {
            Source::Partition(partition) => {
                let config = partition.log().config();
                let zstd = config.compression.is_some_and(|compression| compression.codec == Codec::Zstd);
                if zstd && !limits.allows_zstd {
                    return Err(ErrorCode::UNSUPPORTED_COMPRESSION_TYPE);
                }
                partition.read(request, &limits.reader, portion, fresh)
            }
            Source::Znodes(znodes) => znodes.read(request, portion, &limits.identities),
        }
    }

    /// Limits the concurrent prefetches of this source.
    pub(crate) fn prefetches(&self) -> &Semaphore {
        match self {
            Source::Partition(partition) => &partition.prefetches,
            Source::Znodes(znodes) => &znodes.prefetches,
        }
    }

    /// Brings what a read of `max_bytes` at `offset` needs into the page cache. It blocks, and stops at the first error.
    /// Returns the offset after the loaded range, unless it stopped early.
    pub(crate) fn prefetch(&self, mut offset: i64, max_bytes: usize) -> Option<i64> {
        let mut left = max_bytes.max(1);
        while left > 0 {
            let (next, size) = self.load(offset, left.min(PREFETCH_STEP_BYTES))?;
            (offset, left) = (next, if left > PREFETCH_STEP_BYTES { left.saturating_sub(size) } else { 0 });
        }
        Some(offset)
    }

    /// One step of a prefetch; the next offset and the bytes covered.
    fn load(&self, offset: i64, max_bytes: usize) -> Option<(i64, usize)> {
        let log = match self {
            Source::Partition(partition) => partition.log(),
            Source::Znodes(znodes) => return Some((znodes.load(offset, max_bytes)?, max_bytes)),
        };
        let (next_offset, size) = log.preload(offset, max_bytes).ok()??;
        log.aborted_between(offset, next_offset).ok()?;
        Some((next_offset, size))
    }

    /// Whether the segment that contains an offset is closed.
    pub(crate) fn has_closed(&self, offset: i64) -> bool {
        match self {
            Source::Partition(partition) => {
                partition.log().segment_offsets().last().is_some_and(|last| offset < *last)
            }
            // A consumer of the tree should not wait partway through it.
            Source::Znodes(_) => true,
        }
    }

    pub(crate) fn list_offset(
        &self,
        timestamp: i64,
        current_leader_epoch: i32,
        isolation: Isolation,
    ) -> Result<ListedOffset, ErrorCode> {
        match self {
            Source::Partition(partition) => partition.list_offset(timestamp, current_leader_epoch, isolation),
            Source::Znodes(znodes) => znodes.list_offset(timestamp, current_leader_epoch),
        }
    }

    pub(crate) fn epoch_end(&self, epoch: i32, current_leader_epoch: i32) -> Result<EpochEnd, ErrorCode> {
        match self {
            Source::Partition(partition) => partition.epoch_end(epoch, current_leader_epoch),
            Source::Znodes(znodes) => znodes.epoch_end(epoch, current_leader_epoch),
        }
    }
}
