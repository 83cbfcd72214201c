//! Reads from a partition: fetches by consumers and replicas, and lookups by timestamp and by epoch.
//!
//! Consumers read committed records, and replicas read up to the log end offset. Nothing here changes the log.
use super::{FollowerFetch, LinkMode, Partition};
use crate::ErrorCode;
use crate::requests::{EpochEnd, FetchPartition, FileRanges, History, Isolation, ListedOffset, Replica};
use crate::throttle::ThrottleKind;
use base::page_cache;
use kafka_wire::{BatchFile, FileRange, Records};
use log::{FetchData, LogError, ReadLimits, ZeroCopyData, ZeroCopyFile, ZeroCopyRead};
use std::io;
use std::os::fd::{AsFd, BorrowedFd};
use std::sync::Arc;

/// ListOffsets' special timestamps.
const LATEST: i64 = -1;
const EARLIEST: i64 = -2;
const MAX_TIMESTAMP: i64 = -3;
const EARLIEST_LOCAL: i64 = -4;
const LATEST_TIERED: i64 = -5;
const EARLIEST_PENDING_UPLOAD: i64 = -6;

impl crate::requests::ListOffset {
    /// Whether the lookup reads files.
    pub(crate) fn is_search(&self) -> bool {
        !matches!(
            self.timestamp,
            LATEST | EARLIEST | EARLIEST_LOCAL | LATEST_TIERED | EARLIEST_PENDING_UPLOAD
        )
    }
}

/// The kind of reader.
#[derive(Clone, Debug)]
pub enum Reader {
    Consumer {
        /// Which records it sees.
        isolation: Isolation,
        /// Whether it may read from a follower (KIP-392).
        allows_follower: bool,
        /// Its rack; empty if it sent none.
        rack: Arc<str>,
    },
    /// Another broker's replica of the partition.
    Replica(Replica),
}

impl Reader {
    /// Whether aborted producer transactions are reported.
    pub(crate) fn is_read_committed(&self) -> bool {
        matches!(self, Reader::Consumer { isolation: Isolation::ReadCommitted, .. })
    }
}

/// The size limit and format of a read.
#[derive(Clone, Copy, Debug)]
pub struct ReadOptions {
    /// The maximum number of bytes; 0 reads only the offsets.
    pub max_bytes: usize,
    /// Whether the first batch may be larger than that.
    pub at_least_one: bool,
    /// Which records may be returned as a file range.
    pub file_ranges: FileRanges,
    /// Whether the read waits for the disk instead of returning [`PartitionRead::is_cold`].
    pub may_block: bool,
}

impl ReadOptions {
    /// Runs `read`; none if it needs the disk and must not block.
    #[inline]
    pub(crate) fn attempt<T>(self, read: impl FnOnce() -> T) -> Option<T> {
        if self.may_block { Some(super::blocking(read)) } else { page_cache::only(read) }
    }
}

/// A log file that is being sent to a socket.
struct ZeroCopySource(ZeroCopyFile);

impl AsFd for ZeroCopySource {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.0.as_fd()
    }
}

impl BatchFile for ZeroCopySource {
    fn is_intact(&self) -> bool {
        self.0.is_intact()
    }

    fn read_at(&self, buffer: &mut [u8], position: u64) -> io::Result<usize> {
        let mut read = || page_cache::read_at(self.0.as_fd(), buffer, position);
        // The fetch found the range in the page cache, so a miss is rare.
        let cached = page_cache::only(&mut read);
        cached.unwrap_or_else(|| super::blocking(read))
    }
}

/// The result of a read.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PartitionRead {
    pub(crate) high_watermark: i64,
    pub(crate) last_stable_offset: i64,
    pub(crate) log_start_offset: i64,
    /// The offset up to which this reader may read.
    pub until: i64,
    pub(crate) diverging: Option<(i32, i64)>,
    pub(crate) history: Option<Box<History>>,
    /// The preferred read replica for the consumer. If it is set, there are no records.
    pub(crate) preferred: Option<i32>,
    /// The batches.
    pub records: Records,
    /// The offset after the records; `None` if there are none or the last batch is incomplete.
    pub next_offset: Option<i64>,
    /// For read_committed, the aborted transactions among the records: producer ID and first offset.
    pub aborted: Vec<(i64, i64)>,
    /// The records are not in the page cache and were left out. The reader should start a [`Prefetch`](crate::Prefetch).
    pub is_cold: bool,
}

impl PartitionRead {
    /// The result after a miss of the page cache: offsets, but no records.
    #[cold]
    pub(crate) fn missed(self, wants_records: bool) -> PartitionRead {
        PartitionRead {
            records: Records::EMPTY,
            next_offset: None,
            aborted: Vec::new(),
            is_cold: wants_records,
            ..self
        }
    }

    /// Puts what the log returned into a result that has no records yet. Returns the size in bytes.
    fn take(&mut self, lending: ZeroCopyRead) -> usize {
        match lending {
            ZeroCopyRead::Copied(FetchData { chunks, size, next_offset }) => {
                chunks.into_iter().for_each(|chunk| self.records.push(chunk));
                self.next_offset = next_offset;
                size
            }
            ZeroCopyRead::Lent(ZeroCopyData { file, position, size, next_offset }) => {
                // `sendfile` would wait for the disk. `ReadOptions::attempt` reports the miss.
                let _cached = page_cache::check(file.as_fd(), position, size);
                self.records = FileRange { file: Arc::new(ZeroCopySource(file)), position, len: size }.into();
                self.next_offset = Some(next_offset);
                size
            }
        }
    }
}

impl Partition {
    /// Reads for a consumer or a replica. `fresh` marks a request's first read, which updates the replica's position on the
    /// leader. Rereads while the request waits do not.
    ///
    /// # Errors
    /// `OFFSET_OUT_OF_RANGE` for an offset outside the log, `OFFSET_NOT_AVAILABLE` for one that this follower may lack,
    /// `FENCED_LEADER_EPOCH` and `UNKNOWN_LEADER_EPOCH` for a wrong leader epoch, `NOT_LEADER_OR_FOLLOWER` and
    /// `KAFKA_STORAGE_ERROR`.
    #[inline]
    pub fn read(
        &self,
        request: &FetchPartition,
        reader: &Reader,
        portion: ReadOptions,
        fresh: bool,
    ) -> Result<PartitionRead, ErrorCode> {
        let (read, leader_end) = match self.read_as(request, reader, portion) {
            Ok(found) => found,
            Err(error) => {
                if error == ErrorCode::OFFSET_MOVED_TO_TIERED_STORAGE {
                    // The follower will empty its log, so it must not count as having any later record.
                    self.note_request(request, reader, self.log.log_end_offset())?;
                }
                return Err(error);
            }
        };
        let Reader::Replica(replica) = reader else { return Ok(read) };
        match read.diverging {
            Some(_) if read.history.as_ref().is_some_and(|it| it.conflict_offset.is_some()) => {
                self.exclude_follower(replica.id)?
            }
            None if fresh => self.note_request(request, reader, leader_end)?,
            _ => {}
        }
        Ok(read)
    }

    #[inline]
    fn note_request(
        &self,
        request: &FetchPartition,
        reader: &Reader,
        leader_end: i64,
    ) -> Result<(), ErrorCode> {
        let Reader::Replica(replica) = reader else { return Ok(()) };
        let fetch = FollowerFetch {
            offset: request.fetch_offset,
            log_start: request.log_start_offset,
            broker_epoch: replica.epoch,
            leader_end,
        };
        self.note_fetch(replica.id, request.current_leader_epoch, fetch)
    }

    /// Performs the read under the role lock, and also returns the log end offset from before it.
    fn read_as(
        &self,
        request: &FetchPartition,
        reader: &Reader,
        portion: ReadOptions,
    ) -> Result<(PartitionRead, i64), ErrorCode> {
        let leadership = self.leadership.read();
        let leads = leadership.is_leader();
        match reader {
            Reader::Consumer { allows_follower, .. } => {
                self.check_role(&leadership, request.current_leader_epoch, !allows_follower)?;
                if leadership.terms.link == LinkMode::Mirror && leads && self.awaits_failback() {
                    base::mark!("broker.fetch_awaits_failback");
                    return Err(ErrorCode::NOT_LEADER_OR_FOLLOWER);
                }
            }
            Reader::Replica(replica) => {
                self.check_role(&leadership, request.current_leader_epoch, true)?;
                self.peer_brokers.check_epoch(*replica)?;
                if !leadership.followers.contains_key(&replica.id) {
                    // If the request has a leader epoch, one of the two brokers has not seen the new assignment yet.
                    let known = request.current_leader_epoch >= 0;
                    return Err(if known {
                        ErrorCode::UNKNOWN_LEADER_EPOCH
                    } else {
                        ErrorCode::NOT_LEADER_OR_FOLLOWER
                    });
                }
            }
        };
        // Taken before the read, so that concurrent appends do not prevent a follower from counting as caught up.
        let log_end = self.log.log_end_offset();
        let high_watermark = self.log.high_watermark();
        let last_stable_offset = self.log.last_stable_offset().min(high_watermark);
        let log_start_offset = self.log_start_offset();
        let until = match reader {
            Reader::Replica(_) => log_end,
            Reader::Consumer { isolation: Isolation::ReadUncommitted, .. } => high_watermark,
            Reader::Consumer { isolation: Isolation::ReadCommitted, .. } => last_stable_offset,
        };
        let mut read = PartitionRead {
            high_watermark,
            last_stable_offset,
            log_start_offset,
            until,
            diverging: None,
            history: None,
            preferred: None,
            records: Records::EMPTY,
            next_offset: None,
            aborted: Vec::new(),
            is_cold: false,
        };
        if let Reader::Consumer { rack, .. } = reader
            && leads
            && let Some(preferred) = self.nearer_replica(&leadership, rack, request.fetch_offset)
        {
            read.preferred = Some(preferred);
            return Ok((read, log_end));
        }
        if request.last_fetched_epoch >= 0 {
            let (epoch, end) = match self.end_offset_for_epoch(request.last_fetched_epoch) {
                (..0, _) if leadership.terms.link == LinkMode::Mirror => self.unknown_epoch_end(request),
                found => found,
            };
            if epoch < 0 || end < 0 || request.fetch_offset < log_start_offset {
                return Err(ErrorCode::OFFSET_OUT_OF_RANGE);
            }
            if epoch < request.last_fetched_epoch || end < request.fetch_offset {
                read.diverging = Some((epoch, end));
                read.history = self.revert_history();
                return Ok((read, log_end));
            }
        }
        if request.fetch_offset > log_end {
            if !leadership.terms.link.is_writable() && matches!(reader, Reader::Consumer { .. }) {
                // The consumer may have read these records at the source, so it waits for the copy.
                return self.await_copy(request.fetch_offset).map(|()| (read, log_end));
            }
            if !leads {
                // The leader may have this offset, so a follower cannot declare it out of range.
                return Err(ErrorCode::OFFSET_NOT_AVAILABLE);
            }
        }
        let throttle = match reader {
            Reader::Replica(replica) => {
                let samples = request.samples.as_deref();
                let mut differs = samples.map_or(Ok(false), |it| self.find_conflict(it, &mut read));
                if request.log_start_offset > log_start_offset && matches!(differs, Ok(false)) {
                    differs = self.find_missing_start(&leadership, *replica, request, &mut read);
                }
                match differs {
                    Ok(true) => return Ok((read, log_end)),
                    Err(error) => {
                        drop(leadership);
                        return Err(self.read_failed(&error));
                    }
                    Ok(false) => {}
                }
                if self.tier().is_some()
                    && (log_start_offset..self.follower_start(request)).contains(&request.fetch_offset)
                {
                    return Err(ErrorCode::OFFSET_MOVED_TO_TIERED_STORAGE);
                }
                // The high watermark waits for a replica that has caught up, so throttling it would delay producers.
                let is_moving = leadership.terms.move_target == Some(replica.id)
                    && request.fetch_offset < read.high_watermark;
                ThrottleKind::of(is_moving, leadership.terms.sends_throttled)
                    .filter(|_| !leadership.role.isr.contains(&replica.id))
            }
            Reader::Consumer { .. } => None,
        };
        // A throttled fetch returns no data, but its offset is still range-checked.
        let held_back = throttle.is_some_and(|kind| self.peer_brokers.is_leader_throttled(kind));
        let ReadOptions { max_bytes, at_least_one, file_ranges, may_block } = portion;
        let file_ranges = if may_block { FileRanges::Never } else { file_ranges };
        let (max_bytes, at_least_one) = if held_back { (0, false) } else { (max_bytes, at_least_one) };
        let limits = ReadLimits { max_bytes, at_least_one, until };
        let size =
            portion.attempt(|| self.read_local(&mut read, request.fetch_offset, reader, limits, file_ranges));
        let Some(size) = size else { return Ok((read.missed(max_bytes > 0 || at_least_one), log_end)) };
        match size {
            Ok(size) => {
                if let Some(kind) = throttle {
                    self.peer_brokers.note_sent(kind, size);
                }
                if size > 0 && matches!(reader, Reader::Replica(_)) {
                    self.add_writers(request, &mut read);
                    self.add_expired_end(request, &mut read);
                }
                Ok((read, log_end))
            }
            Err(error) => {
                drop(leadership);
                match error {
                    LogError::OffsetOutOfRange { .. } => {
                        Ok((self.read_remote(read, request.fetch_offset, reader, limits)?, log_end))
                    }
                    error => Err(self.read_failed(&error)),
                }
            }
        }
    }

    /// Puts records of the local log into `read`. Returns their size in bytes.
    #[inline]
    pub(super) fn read_local(
        &self,
        read: &mut PartitionRead,
        offset: i64,
        reader: &Reader,
        limits: ReadLimits,
        file_ranges: FileRanges,
    ) -> Result<usize, LogError> {
        let size = read.take(match file_ranges {
            FileRanges::All => self.log.lend(offset, limits)?,
            FileRanges::Recent => self.log.lend_recent(offset, limits)?,
            FileRanges::Never => ZeroCopyRead::Copied(self.log.read(offset, limits)?),
        });
        if size > 0 && reader.is_read_committed() {
            self.add_aborted(read, offset)?;
        }
        Ok(size)
    }

    /// Adds the aborted transactions among the records that were read from `offset`.
    fn add_aborted(&self, read: &mut PartitionRead, offset: i64) -> Result<(), LogError> {
        let end = read.next_offset.unwrap_or(read.until);
        let aborted = self.log.aborted_between(offset, end)?;
        if self.log.last_stable_offset() < end {
            // This follower has truncated a marker meanwhile, so the list may lack its transaction.
            (read.records, read.next_offset) = (Records::EMPTY, None);
        } else {
            read.aborted = aborted.iter().map(|one| (one.producer_id, one.first_offset)).collect();
        }
        Ok(())
    }

    /// What an out-of-range replica needs to restart: (log start offset, high watermark, latest epoch, log end offset).
    pub(crate) fn range(&self) -> (i64, i64, i32, i64) {
        let end = self.log.log_end_offset();
        let epoch = self.log.latest_epoch().unwrap_or(-1);
        (self.log_start_offset(), self.log.high_watermark(), epoch, end)
    }

    /// Looks up an offset (ListOffsets). A search by timestamp covers the local log, and [`Partition::search_remote`] completes
    /// it.
    ///
    /// # Errors
    /// `OFFSET_NOT_AVAILABLE` while the high watermark is below the start of this leader's epoch or the result depends on
    /// uploads that a restored tree does not list yet, and those of [`Partition::read`].
    pub fn list_offset(
        &self,
        timestamp: i64,
        current_leader_epoch: i32,
        isolation: Isolation,
    ) -> Result<ListedOffset, ErrorCode> {
        let leader_epoch = self.check_leader(current_leader_epoch)?;
        let end = match isolation {
            Isolation::ReadUncommitted => self.log.high_watermark(),
            Isolation::ReadCommitted => self.log.last_stable_offset(),
        };
        let found = |timestamp, offset, leader_epoch| {
            Ok(ListedOffset { error: ErrorCode::NONE, timestamp, offset, leader_epoch })
        };
        let nothing = found(-1, -1, -1);
        let at = |offset| found(-1, offset, self.epoch_at(offset).unwrap_or(-1));
        let remote = self.tier().filter(|_| self.is_tiered()).map(|tier| tier.log.load());
        match timestamp {
            LATEST => {
                self.check_caught_up()?;
                match self.link_mode() {
                    LinkMode::Mirror => found(-1, end, self.epoch_at(end - 1).unwrap_or(-1)),
                    _ => found(-1, end, leader_epoch),
                }
            }
            EARLIEST_LOCAL => at(self.log.log_start_offset()),
            _ if self.is_start_unknown() => Err(ErrorCode::OFFSET_NOT_AVAILABLE),
            EARLIEST => at(self.log_start_offset()),
            LATEST_TIERED => {
                remote.filter(|it| !it.segments.is_empty()).map_or(nothing, |it| at(it.end_offset() - 1))
            }
            EARLIEST_PENDING_UPLOAD => {
                remote.map_or(nothing, |it| at(it.end_offset().max(self.log_start_offset())))
            }
            // A read-only leader may never close the gap, and its consumers skip it.
            _ if self.unlisted_offsets().is_some() && !self.view().broker_config.remote.is_read_only => {
                Err(ErrorCode::OFFSET_NOT_AVAILABLE)
            }
            _ => {
                let located = match timestamp {
                    MAX_TIMESTAMP => self.log.max_timestamp_offset(),
                    _ => self.log.offset_for_timestamp(timestamp),
                };
                match located.map_err(|error| self.read_failed(&error))? {
                    Some(located) if located.offset < end => {
                        found(located.timestamp, located.offset, located.leader_epoch)
                    }
                    _ => self.check_caught_up().and(nothing),
                }
            }
        }
    }

    /// Completes a search by time, whose result in the local log was `local`, with the records that are only in the
    /// bucket. Records move from the first tier to the second, so this order misses none. A `timeout_ms` of 0 selects
    /// `remote.list.offsets.request.timeout.ms`.
    ///
    /// # Errors
    /// `REQUEST_TIMED_OUT` if the bucket does not deliver.
    pub async fn search_remote(
        &self,
        mut timestamp: i64,
        local: ListedOffset,
        timeout_ms: i64,
    ) -> Result<ListedOffset, ErrorCode> {
        let Some(tier) = self.tier() else { return Ok(local) };
        let offsets = self.log_start_offset()..self.log.log_start_offset();
        if timestamp == MAX_TIMESTAMP {
            timestamp = tier
                .log
                .load()
                .segments
                .iter()
                .map(|it| it.max_timestamp)
                .fold(local.timestamp.max(0), i64::max);
        }
        let timeout_ms = if timeout_ms > 0 {
            timeout_ms
        } else {
            self.view().broker_config.remote.list_offsets_timeout_ms
        };
        let search = tokio::time::timeout(
            crate::partitions::millis(timeout_ms),
            tier.search(self, timestamp, offsets),
        );
        Ok(search.await.map_err(|_| ErrorCode::REQUEST_TIMED_OUT)?.map_or(local, |found| ListedOffset {
            error: ErrorCode::NONE,
            timestamp: found.timestamp,
            offset: found.offset,
            leader_epoch: found.leader_epoch,
        }))
    }

    /// Returns OFFSET_NOT_AVAILABLE while the high watermark has not reached the beginning of this leader's epoch.
    pub fn check_caught_up(&self) -> Result<(), ErrorCode> {
        match self.leadership.read().epoch_start > self.log.high_watermark() {
            true => Err(ErrorCode::OFFSET_NOT_AVAILABLE),
            false => Ok(()),
        }
    }

    /// The producer state of this replica, by producer ID.
    ///
    /// # Errors
    /// `NOT_LEADER_OR_FOLLOWER` and `KAFKA_STORAGE_ERROR`.
    pub(crate) fn producers(&self) -> Result<Vec<(i64, log::ProducerEntry)>, ErrorCode> {
        self.check_role(&self.leadership.read(), -1, false)?;
        Ok(self.log.producers())
    }

    /// The end offset of a leader epoch (OffsetForLeaderEpoch).
    ///
    /// # Errors
    /// The leadership errors of [`Partition::read`].
    pub fn epoch_end(&self, epoch: i32, current_leader_epoch: i32) -> Result<EpochEnd, ErrorCode> {
        let own_epoch = self.check_leader(current_leader_epoch)?;
        let (leader_epoch, end_offset) = match self.link_mode() {
            LinkMode::Mirror => self.mirror_epoch_end(epoch, own_epoch),
            // Group offsets are lowered to this end, so the next leader must have it too.
            LinkMode::FailingOver => self.check_caught_up().map(|()| self.end_offset_for_epoch(epoch))?,
            _ => self.end_offset_for_epoch(epoch),
        };
        Ok(EpochEnd { error: ErrorCode::NONE, leader_epoch, end_offset })
    }
}
