//! Reads the log for a share fetch.
//!
//! Invariants: a member receives whole batches, and only those in which it has acquired a record. Markers,
//! compacted offsets and, with `read_committed`, aborted records are skipped. Tested in `crates/kafka/tests/it/share.rs`.
use super::loaded::LoadedPartition;
use super::partition::{Acquisition, SharePartition};
use broker::{FetchPartition, FileRanges, Isolation, TopicKey};
use broker::{PartitionRead, ReadOptions, Reader, Source};
use controller::config::GroupConfig;
use kafka_wire::ErrorCode;
use kafka_wire::Records;
use log::{BatchHeader, CheckedBatches};
use std::collections::BTreeSet;
use std::sync::Arc;

/// The minimum and maximum size of one read. Within these bounds, it is the estimated size of the requested records.
const READ_BYTES: (usize, usize) = (16 << 10, 1 << 20);
/// The maximum number of reads per pass over a partition, so that a long range of aborted records cannot block a thread.
const READS_MAX: usize = 16;

/// The bytes of a response.
pub(super) struct FetchBudget {
    pub(super) bytes_max: usize,
    pub(super) taken: usize,
}

impl FetchBudget {
    /// Whether a batch fits. The first always does, or a large one would stop its partition for ever.
    fn has(&self, size: usize) -> bool {
        self.taken == 0 || self.taken + size <= self.bytes_max
    }
}

/// Identifies the batches of aborted transactions, starting at a read's first batch.
struct Aborted {
    /// Producer ID and first offset of the aborted transactions not yet reached, in reverse order.
    coming: Vec<(i64, i64)>,
    open: BTreeSet<i64>,
}

impl Aborted {
    fn new(mut coming: Vec<(i64, i64)>) -> Aborted {
        coming.sort_by_key(|(_, first)| std::cmp::Reverse(*first));
        Aborted { coming, open: BTreeSet::new() }
    }

    /// Whether the next batch must be hidden from consumers.
    fn hides(&mut self, header: &BatchHeader) -> bool {
        while let Some((producer, _)) = self.coming.pop_if(|(_, first)| *first <= header.last_offset()) {
            self.open.insert(producer);
        }
        if header.is_control() {
            self.open.remove(&header.producer_id);
            return true;
        }
        header.is_transactional() && self.open.contains(&header.producer_id)
    }
}

impl LoadedPartition {
    /// Acquires records for a fetch and returns the batches that contain them.
    ///
    /// # Errors
    /// Why the log cannot be read, if nothing was acquired before that.
    pub(super) fn take(
        self: &Arc<Self>,
        acquisition: &mut Acquisition,
        room: &mut FetchBudget,
        config: &GroupConfig,
    ) -> Result<Records, ErrorCode> {
        let mut inner = self.inner.lock();
        let (record_bytes, wanted) = (inner.record_bytes, acquisition.room);
        let Some(share) = inner.ready() else { return Ok(Records::EMPTY) };
        let (deadline, mut records) = (share.deadline(), Records::EMPTY);
        let mut should_continue = true;
        for _ in 0..READS_MAX {
            let likely = record_bytes.saturating_mul(usize::try_from(acquisition.room).unwrap_or(0));
            let read = match self.read_next(share, likely.clamp(READ_BYTES.0, READ_BYTES.1), config) {
                Err(error) if records.is_empty() => return Err(error),
                read => read.unwrap_or_default(),
            };
            let shared = read.map_or(Ok(false), |read| {
                self.acquire_batches(share, read, (acquisition, room), &mut records, config)
            });
            should_continue = match shared {
                Err(error) if records.is_empty() => return Err(error),
                // The next fetch starts at the corrupt batch and reports it.
                shared => shared.unwrap_or(false),
            };
            if !should_continue {
                break;
            }
        }
        // Wake the task for an earlier lock deadline. Skipped offsets are persisted at once, unless an acknowledgement will
        // follow.
        if share.deadline() != deadline || (records.is_empty() && share.has_unwritten()) {
            self.wakeup.notify_one();
        }
        if should_continue {
            self.waiters.changed();
        }
        if let Ok(taken @ 1..) = usize::try_from(wanted - acquisition.room) {
            inner.record_bytes = records.len() / taken + 1;
            self.partition.traffic().record_fetched(records.len());
        }
        Ok(records)
    }

    /// The number of available bytes, counted up to `enough`.
    pub(super) fn bytes_ready(self: &Arc<Self>, enough: usize, config: &GroupConfig) -> usize {
        let mut inner = self.inner.lock();
        let Some(share) = inner.ready() else { return 0 };
        match self.read_next(share, enough, config) {
            Ok(None) => 0,
            Ok(Some((_, read))) if read.next_offset.is_some_and(|next| next >= read.until) => {
                read.records.len()
            }
            // More data follows, or there is an error to report.
            _ => enough,
        }
    }

    /// Reads from the first available record on: its offset, and what the log has there. None if that is nothing, or is
    /// still being read from disk.
    fn read_next(
        self: &Arc<Self>,
        share: &mut SharePartition,
        max_bytes: usize,
        config: &GroupConfig,
    ) -> Result<Option<(i64, PartitionRead)>, ErrorCode> {
        share.follow_log_start(self.partition.log_start_offset());
        let Some(fetch_offset) = share.next_offset(config) else { return Ok(None) };
        let request = FetchPartition {
            topic: TopicKey::Id(self.key.partition.0),
            partition: self.key.partition.1,
            current_leader_epoch: -1,
            fetch_offset,
            last_fetched_epoch: -1,
            log_start_offset: -1,
            max_bytes: i32::MAX,
            samples: None,
        };
        let isolation = match &*config.share_isolation_level {
            "read_committed" => Isolation::ReadCommitted,
            _ => Isolation::ReadUncommitted,
        };
        let reader = Reader::Consumer { isolation, allows_follower: false, rack: Default::default() };
        let mut prefetch = self.prefetch.lock();
        let may_block = prefetch.is_exhausted(fetch_offset);
        let portion =
            ReadOptions { max_bytes, at_least_one: true, file_ranges: FileRanges::Never, may_block };
        let read = self.partition.read(&request, &reader, portion, false);
        if read.as_ref().is_ok_and(|read| read.is_cold) {
            let (live, source) = (self.clone(), Source::Partition(self.partition.clone()));
            prefetch.start(&self.store.partitions.cold_reads, source, fetch_offset, max_bytes, move || {
                live.waiters.changed()
            });
        } else {
            prefetch.clear();
        }
        match read {
            Ok(read) => Ok((!read.records.is_empty()).then_some((fetch_offset, read))),
            // The group's start is beyond the log end, or the log start offset has just moved, which wakes the waiters.
            Err(ErrorCode::OFFSET_OUT_OF_RANGE) => Ok(None),
            Err(error) => Err(error),
        }
    }

    /// Acquires records from the batches that were read at `next`. Returns whether the fetch wants more.
    fn acquire_batches(
        &self,
        share: &mut SharePartition,
        (mut next, read): (i64, PartitionRead),
        (acquisition, room): (&mut Acquisition, &mut FetchBudget),
        records: &mut Records,
        config: &GroupConfig,
    ) -> Result<bool, ErrorCode> {
        let (bytes, now_ms) = (read.records.to_bytes(), self.now_ms());
        let (mut aborted, mut position) = (Aborted::new(read.aborted), 0);
        // The last batch may be cut off; it is the first of the next read.
        for batch in CheckedBatches::without_crc(bytes.clone()) {
            let batch = batch.map_err(|_| ErrorCode::CORRUPT_MESSAGE)?;
            let header = batch.header();
            let whole = bytes.slice(position..position + batch.size());
            position += batch.size();
            share.skip_range(next, header.base_offset - 1);
            next = header.next_offset();
            if aborted.hides(header) || header.record_count == 0 {
                share.skip_range(header.base_offset, header.last_offset());
                continue;
            }
            if !room.has(whole.len()) {
                return Ok(false);
            }
            let before = acquisition.room;
            let should_continue =
                share.acquire((header.base_offset, header.last_offset()), acquisition, config, now_ms);
            if acquisition.room < before {
                room.taken += whole.len();
                records.push(whole);
            }
            if !should_continue || acquisition.room <= 0 {
                return Ok(false);
            }
        }
        Ok(position > 0)
    }
}
