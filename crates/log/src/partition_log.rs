//! One partition's log: its segments, its offsets, and appending.
//!
//! Offsets: `log start <= high watermark <= log end` and `flushed <= log end`. The log start offset bounds what is retained, the
//! high watermark what the owner has declared committed, the log end offset what is appended, and the flushed offset what
//! survives a crash.
//!
//! Locks, in the order they may be taken: cleaning, writer (appends, truncation, deletion), flush, segments, then the short ones
//! (tail, epochs, writers, config). Readers take none of the first two.
use crate::aborted::Aborted;
use crate::batch::Batch;
use crate::checkpoint::TopicPartition;
use crate::config::{LogConfig, TimestampType};
use crate::epochs::{EpochStart, LeaderEpochs};
use crate::error::LogError;
use crate::extent::TrackedExtent;
use crate::guard::{Candidate, Guard};
use crate::header::{BatchHeader, NO_TIMESTAMP};
use crate::integrity::Integrity;
use crate::marker::Marker;
use crate::partition_dir::PartitionMetadata;
use crate::piece::Piece;
use crate::producer::{AppendOrigin, Claim, ProducerEntry, Producers};
use crate::segment::{FileKind, SEGMENT_SIZE_MIN, Segment};
use crate::segment_ends::SegmentEnd;
use crate::tail::{TailBudget, TailCache};
use crate::writers::WriterSpans;
use base::reserve::{Priority, Reserve};
use base::{Mutex, OpenMode, RwLock, World};
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, AtomicI64, Ordering};
use uuid::Uuid;

/// The options for opening a log.
pub struct LogOptions {
    /// Clock, disk and randomness.
    pub world: World,
    /// The partition directory, which is created if necessary.
    pub dir: PathBuf,
    /// The partition, for messages and the files that name it.
    pub partition: TopicPartition,
    /// The settings.
    pub config: LogConfig,
    /// Whether the last process closed the log properly, so that nothing needs to be checked.
    pub clean_shutdown: bool,
    /// Everything below this offset was flushed (`recovery-point-offset-checkpoint`); 0 if unknown.
    pub recovery_point: i64,
    /// The checkpointed log start offset; 0 if unknown.
    pub log_start_offset: i64,
    /// The checkpointed high watermark; 0 if unknown.
    pub high_watermark: i64,
    /// Memory for cached batches, shared by the logs of a process.
    pub tail: Arc<TailBudget>,
}

/// The result of an append.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct AppendInfo {
    /// The number of batches that the result covers.
    pub batches: usize,
    /// Their size in bytes.
    pub bytes: u64,
    /// Offset of the first record; for a duplicate batch, that of the original.
    pub first_offset: i64,
    /// Offset of the last record.
    pub last_offset: i64,
    /// Log end offset after the append.
    pub log_end_offset: i64,
    /// The log append time, or -1 if the records keep their own timestamps.
    pub log_append_time: i64,
    pub log_start_offset: i64,
    /// Whether the batch is a duplicate (idempotence), in which case nothing was written.
    pub duplicate: bool,
    /// Whether a new segment was rolled, so that the previous one needs a flush ([`Log::flush_rolled`]).
    pub rolled: bool,
}

/// State that only the holder of the append lock changes.
pub(crate) struct Writer {
    pub(crate) producers: Producers,
    /// Offsets of the producer snapshots in the directory.
    pub(crate) snapshots: BTreeSet<i64>,
    /// Subtracted from `segment.ms` for the active segment.
    pub(crate) jitter_ms: i64,
    /// Files under the suffix `.deleted`, with the monotonic time from which they may be removed.
    pub(crate) to_delete: VecDeque<(u64, PathBuf)>,
    /// The number of truncations. A compaction that began before a truncation must not be swapped in.
    pub(crate) truncations: u64,
    /// The lowest offset that the log was truncated to since it was last compacted from there. Later records are dirty,
    /// regardless of the cleaner checkpoint.
    pub(crate) cut_to: i64,
    /// The topic ID that has yet to be written to `partition.metadata`.
    pub(crate) unmarked: Option<Uuid>,
    /// Whether the files of `writers` and `extent` must be written before the next batch.
    pub(crate) has_unsaved_files: bool,
    /// `None` unless the log was opened as a replica.
    pub(crate) extent: Option<TrackedExtent>,
    /// The header of the last batch, if this process appended it.
    pub(crate) last_header: Option<BatchHeader>,
}

impl Writer {
    /// The age at which the active segment is closed.
    fn segment_age_max_ms(&self, config: &LogConfig) -> i64 {
        config.segment_age_max_ms().saturating_sub(self.jitter_ms)
    }
}

/// A partition's log.
pub struct Log {
    pub(crate) world: World,
    pub(crate) dir: PathBuf,
    pub(crate) partition: TopicPartition,
    pub(crate) config: RwLock<Arc<LogConfig>>,
    pub(crate) writer: Mutex<Writer>,
    pub(crate) flushing: Mutex<()>,
    /// Held by the running compaction. Deleting the log waits for it.
    pub(crate) cleaning: Mutex<()>,
    pub(crate) segments: RwLock<BTreeMap<i64, Arc<Segment>>>,
    pub(crate) segment_ends: Mutex<BTreeSet<SegmentEnd>>,
    pub(crate) epochs: RwLock<LeaderEpochs>,
    /// Whether there are epochs that are not in the checkpoint file yet. A flush writes them before it advances the recovery
    /// point, and the batches after that point are scanned after a crash, so a leader election never waits for the disk.
    pub(crate) epochs_unsaved: AtomicBool,
    pub(crate) writers: RwLock<WriterSpans>,
    /// A gap between segments is corruption from this offset on.
    pub(crate) contiguous_from: AtomicI64,
    pub(crate) tail: Mutex<TailCache>,
    pub(crate) log_start: AtomicI64,
    pub(crate) log_end: AtomicI64,
    pub(crate) flushed: AtomicI64,
    pub(crate) high_watermark: AtomicI64,
    /// First offset of an open transaction; `i64::MAX` if there is none.
    pub(crate) first_unstable: AtomicI64,
    /// There is no abort marker after this offset.
    pub(crate) last_aborted: AtomicI64,
    /// Monotonic time of the last flush, in milliseconds.
    pub(crate) flushed_at_ms: std::sync::atomic::AtomicU64,
    /// Whether files were created or removed since the directory was last fsynced.
    pub(crate) dir_changed: AtomicBool,
    pub(crate) reserve: Option<Arc<Reserve>>,
    pub(crate) integrity: Integrity,
    pub(crate) offline: OnceLock<String>,
    pub(crate) closed: AtomicBool,
}

impl std::fmt::Debug for Log {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Log")
            .field("dir", &self.dir)
            .field("log_start", &self.log_start_offset())
            .field("high_watermark", &self.high_watermark())
            .field("flushed", &self.flushed_offset())
            .field("log_end", &self.log_end_offset())
            .finish_non_exhaustive()
    }
}

impl Log {
    /// The partition directory.
    pub fn dir(&self) -> &Path {
        &self.dir
    }

    pub fn partition(&self) -> &TopicPartition {
        &self.partition
    }

    /// The current configuration.
    pub fn config(&self) -> Arc<LogConfig> {
        self.config.read().clone()
    }

    /// Replaces the configuration, with effect from the next operation.
    pub fn set_config(&self, config: impl Into<Arc<LogConfig>>) {
        *self.config.write() = config.into();
    }

    /// The first offset that may be read.
    pub fn log_start_offset(&self) -> i64 {
        self.log_start.load(Ordering::Acquire)
    }

    /// The offset that the next record gets.
    pub fn log_end_offset(&self) -> i64 {
        self.log_end.load(Ordering::Acquire)
    }

    /// Everything below this offset survives a crash: the recovery point.
    pub fn flushed_offset(&self) -> i64 {
        self.flushed.load(Ordering::Acquire)
    }

    /// The owner has declared everything below this offset committed.
    pub fn high_watermark(&self) -> i64 {
        self.high_watermark.load(Ordering::Acquire)
    }

    /// Raises the high watermark, at most to the log end offset, and ignores lower values. Returns the resulting high watermark.
    pub fn advance_high_watermark(&self, offset: i64) -> i64 {
        let offset = offset.min(self.log_end_offset());
        let now = self.high_watermark.fetch_max(offset, Ordering::AcqRel).max(offset);
        if self.first_unstable.load(Ordering::Acquire) != i64::MAX {
            self.update_first_unstable(&mut self.writer.lock());
        }
        now
    }

    /// The limit for `read_committed` consumers: the first offset of a transaction that is open or whose marker is not below the
    /// high watermark; otherwise the high watermark. Never below the log start offset.
    pub fn last_stable_offset(&self) -> i64 {
        let high_watermark = self.high_watermark();
        match self.first_unstable.load(Ordering::Acquire) {
            first if first < high_watermark => first.max(self.log_start_offset()).min(high_watermark),
            _ => high_watermark,
        }
    }

    pub(crate) fn update_first_unstable(&self, writer: &mut Writer) {
        let first = writer.producers.first_unstable_offset(self.high_watermark());
        self.first_unstable.store(first.unwrap_or(i64::MAX), Ordering::Release);
    }

    /// Total size of the segments in bytes.
    pub fn size(&self) -> u64 {
        self.segments.read().values().map(|segment| segment.size()).sum()
    }

    /// Base offsets of the segments, oldest first.
    pub fn segment_offsets(&self) -> Vec<i64> {
        self.segments.read().keys().copied().collect()
    }

    /// A producer's state.
    pub fn producer(&self, producer_id: i64) -> Option<ProducerEntry> {
        self.writer.lock().producers.entries().get(&producer_id).cloned()
    }

    /// Whether the producer has a transaction open in this epoch, so that its batches need no [`Log::guard`].
    pub fn is_in_transaction(&self, producer_id: i64, producer_epoch: i16) -> bool {
        self.writer.lock().producers.is_in_transaction(producer_id, producer_epoch)
    }

    /// All producers with state, ordered by id.
    pub fn producers(&self) -> Vec<(i64, ProducerEntry)> {
        let writer = self.writer.lock();
        let mut all: Vec<_> =
            writer.producers.entries().iter().map(|(id, entry)| (*id, entry.clone())).collect();
        all.sort_unstable_by_key(|(id, _)| *id);
        all
    }

    /// The leader epochs with their start offsets, oldest first.
    pub fn leader_epochs(&self) -> Vec<EpochStart> {
        self.epochs.read().entries().to_vec()
    }

    /// The epoch of the last batch, if any was appended with one.
    pub fn latest_epoch(&self) -> Option<i32> {
        self.epochs.read().latest().map(|entry| entry.epoch)
    }

    /// The epoch of the record at `offset`.
    pub fn epoch_at(&self, offset: i64) -> Option<i32> {
        self.epochs.read().epoch_at(offset)
    }

    /// The largest known epoch up to `epoch` and its end offset, or (-1, -1) (OffsetForLeaderEpoch).
    pub fn end_offset_for_epoch(&self, epoch: i32) -> (i32, i64) {
        self.epochs.read().end_offset_for(epoch, self.log_end_offset())
    }

    /// Records that a leader epoch starts at the log end offset, as a new leader does before its first batch. The next flush
    /// makes it durable.
    pub fn start_epoch(&self, epoch: i32) -> Result<(), LogError> {
        let _writer = self.writer.lock();
        self.check_open()?;
        self.assign_epoch(epoch, self.log_end_offset());
        Ok(())
    }

    pub(crate) fn assign_epoch(&self, epoch: i32, start_offset: i64) {
        if self.epochs.read().latest().is_some_and(|last| last.epoch == epoch) {
            return;
        }
        if self.epochs.write().assign(epoch, start_offset) {
            self.epochs_unsaved.store(true, Ordering::Release);
        }
    }

    /// Sets the log's topic ID. It is written to `partition.metadata` by [`Log::write_partition_metadata`], at the latest before
    /// the first batch. Creating thousands of partitions thus does not wait for one fsync each, and a directory without the file
    /// has no data that could be attributed to another topic. Kafka's `PartitionMetadataFile` does the same.
    pub fn belongs_to(&self, topic_id: Uuid) {
        self.writer.lock().unmarked = Some(topic_id);
    }

    /// Writes and fsyncs `partition.metadata`, unless that is already done.
    pub fn write_partition_metadata(&self) -> Result<(), LogError> {
        let mut writer = self.writer.lock();
        self.check_open()?;
        self.mark(&mut writer)
    }

    /// Whether `partition.metadata` is written or not needed.
    pub fn is_marked(&self) -> bool {
        self.writer.lock().unmarked.is_none()
    }

    pub(crate) fn mark(&self, writer: &mut Writer) -> Result<(), LogError> {
        if let Some(topic_id) = writer.unmarked {
            let metadata = PartitionMetadata { topic_id };
            metadata
                .write(&*self.world.disk, &self.dir)
                .map_err(|error| self.fail_unless_out_of_space(error))?;
            writer.unmarked = None;
        }
        Ok(())
    }

    /// Writes the epoch checkpoint if it lacks any epochs.
    pub(crate) fn save_begun_epochs(&self) -> Result<(), LogError> {
        if !self.epochs_unsaved.load(Ordering::Acquire) {
            return Ok(());
        }
        self.write_epochs(&self.epochs.write()).map_err(|error| self.fail_unless_out_of_space(error))
    }

    pub(crate) fn save_epochs(&self, epochs: &LeaderEpochs) -> Result<(), LogError> {
        self.write_epochs(epochs).map_err(|error| self.fail(error))
    }

    fn write_epochs(&self, epochs: &LeaderEpochs) -> Result<(), LogError> {
        let path = self.dir.join(crate::load::EPOCHS_FILE);
        self.world
            .disk
            .write_file_atomic(&path, epochs.encode().as_bytes())
            .map_err(|error| LogError::io("writing", &path, error))?;
        self.epochs_unsaved.store(false, Ordering::Release);
        Ok(())
    }

    /// Why the log is offline, if it is.
    pub fn offline_reason(&self) -> Option<&str> {
        self.offline.get().map(String::as_str)
    }

    /// Whether an append would have to wait for another operation.
    pub fn is_writing(&self) -> bool {
        self.writer.try_lock().is_none()
    }

    /// Whether it was closed or discarded.
    pub fn is_closed(&self) -> bool {
        self.closed.load(Ordering::Acquire)
    }

    pub(crate) fn check_open(&self) -> Result<(), LogError> {
        if let Some(reason) = self.offline.get() {
            return Err(LogError::Offline { path: self.dir.clone(), reason: reason.clone() });
        }
        if self.is_closed() {
            return Err(LogError::Closed { path: self.dir.clone() });
        }
        Ok(())
    }

    /// Takes the log offline if `error` means that the disk failed.
    pub(crate) fn fail(&self, error: LogError) -> LogError {
        if matches!(error, LogError::Io { .. }) && self.offline.set(error.to_string()).is_ok() {
            tracing::error!(partition = %self.partition, error = %error, "taking the log offline");
        }
        error
    }

    /// The segment that is appended to.
    pub(crate) fn active(&self) -> Arc<Segment> {
        let segments = self.segments.read();
        let (_, segment) = segments.last_key_value().expect("a log always has a segment");
        segment.clone()
    }

    /// Appends a validated batch as the partition leader. The batch gets the next offset, `leader_epoch`, and with
    /// `message.timestamp.type=LogAppendTime` the current time.
    ///
    /// Costs one vectored write; the body is not copied. For a duplicate batch, returns the offsets of the original.
    pub fn append(
        &self,
        batch: Batch,
        leader_epoch: i32,
        origin: AppendOrigin,
    ) -> Result<AppendInfo, LogError> {
        self.append_guarded(batch, leader_epoch, origin, None)
    }

    /// Returns `None` if the batch's transaction is already open in this partition. Otherwise returns a guard, to be passed to
    /// [`Log::append_guarded`] once the coordinator has verified the transaction.
    pub fn guard(&self, candidate: Candidate) -> Result<Option<Guard>, LogError> {
        let mut writer = self.writer.lock();
        self.check_open()?;
        writer.producers.guard(candidate, self.world.clock.monotonic_ms())
    }

    /// As [`Log::append`], for a batch that may begin a transaction.
    pub fn append_guarded(
        &self,
        batch: Batch,
        leader_epoch: i32,
        origin: AppendOrigin,
        guard: Option<Guard>,
    ) -> Result<AppendInfo, LogError> {
        self.append_claimed(&mut [batch], leader_epoch, Claim::Data(origin, guard))
    }

    /// Ends a producer's transaction, as the leader. A marker without a transaction is appended, too: it fences older epochs.
    pub fn append_marker(&self, marker: Marker, leader_epoch: i32) -> Result<AppendInfo, LogError> {
        self.append_claimed(
            &mut [marker.batch(self.world.clock.wall_ms())],
            leader_epoch,
            Claim::Marker(marker),
        )
    }

    /// Appends a client's first batch and, in the same vectored write, the following batches that continue it, for which its
    /// validation also holds. The outcome equals that of consecutive [`Log::append_guarded`] calls. The batches that the result
    /// covers are assigned their offsets; an error or a duplicate applies only to the first batch.
    pub fn append_run(
        &self,
        batches: &mut [Batch],
        leader_epoch: i32,
        guard: Option<Guard>,
    ) -> Result<AppendInfo, LogError> {
        self.append_claimed(batches, leader_epoch, Claim::Data(AppendOrigin::Client, guard))
    }

    fn append_claimed(
        &self,
        batches: &mut [Batch],
        leader_epoch: i32,
        claim: Claim,
    ) -> Result<AppendInfo, LogError> {
        let config = self.config();
        let mut writer = self.writer.lock();
        self.check_open()?;
        let start = self.log_end_offset();
        let Some(first) = batches.first_mut() else { return Ok(self.info(&[], NO_TIMESTAMP, false)) };
        if let Some(original) = writer.producers.check(first.header(), start, &claim)? {
            if first.header().is_transactional() {
                drop(writer);
                self.check_repetition(first, original.first_offset(), leader_epoch)?;
            }
            first.set_base_offset(original.first_offset());
            let log_append_time = match config.timestamp_type {
                TimestampType::LogAppendTime => original.timestamp,
                TimestampType::CreateTime => NO_TIMESTAMP,
            };
            let info = self.info(std::slice::from_ref(first), log_append_time, false);
            return Ok(AppendInfo { last_offset: original.last_offset, duplicate: true, ..info });
        }
        // Only a leader checks this limit. Batches with assigned offsets are accepted at any size, in their own segment, because
        // other replicas have or expect them.
        let limit = segment_limit(&config);
        if first.size() as u64 > limit {
            return Err(LogError::TooLarge { size: first.size() as u64, limit });
        }
        let is_stamped =
            config.timestamp_type == TimestampType::LogAppendTime && !first.header().is_control();
        let log_append_time = if is_stamped { self.world.clock.wall_ms() } else { NO_TIMESTAMP };
        let joins = |[before, next]: &&[Batch; 2]| {
            next.header().continues(before.header()) && next.size() as u64 <= limit
        };
        let count = 1 + batches.array_windows().take_while(joins).count();
        let run = &mut batches[..count];
        let (mut offset, mut bytes) = (start, 0);
        for batch in &mut *run {
            bytes += batch.size() as u64;
            batch.set_base_offset(offset);
            batch.set_leader_epoch(leader_epoch);
            if is_stamped {
                batch.set_append_time(log_append_time);
            }
            offset = batch.header().next_offset();
        }
        // Markers and coordinators' records are small, and consumers depend on them to make progress.
        let priority = if matches!(claim, Claim::Data(AppendOrigin::Client, _)) {
            Priority::Low
        } else {
            Priority::High
        };
        let admission = self.admit(priority, bytes)?;
        let info = match self.write(&mut writer, &config, run) {
            Ok(rolled) => self.info(run, log_append_time, rolled),
            Err(error) if self.log_end_offset() == start || self.offline_reason().is_some() => {
                return Err(error);
            }
            // The space ran out within the run. The caller appends the rest again.
            Err(_) => {
                let written = run.partition_point(|batch| batch.header().base_offset < self.log_end_offset());
                self.info(&run[..written], log_append_time, true)
            }
        };
        drop((admission, writer));
        self.flush_after_append(&config)?;
        Ok(info)
    }

    /// Appends batches with assigned offsets and epochs: batches replicated by a follower, or entries of the znode log. Offsets
    /// must increase and start at or after the log end offset. Uses one vectored write for all that fit into the active segment.
    pub fn append_with_offsets(&self, batches: &[Batch]) -> Result<AppendInfo, LogError> {
        let config = self.config();
        let mut writer = self.writer.lock();
        self.check_open()?;
        let (mut end, mut has_gap) = (self.log_end_offset(), false);
        for batch in batches {
            let header = batch.header();
            if header.base_offset < end || header.last_offset_delta < 0 {
                return Err(LogError::UnexpectedOffset { offset: header.base_offset, end });
            }
            if !batch.crc_is_valid() {
                let reason = format!("the CRC of the batch at offset {} is wrong", header.base_offset);
                return Err(LogError::corrupt(&self.dir, 0, reason));
            }
            has_gap |= header.base_offset > end;
            end = header.next_offset();
        }
        if has_gap {
            self.allow_gaps()?;
        }
        let rolled = self.write(&mut writer, &config, batches)?;
        let info = self.info(batches, NO_TIMESTAMP, rolled);
        drop(writer);
        self.flush_after_append(&config)?;
        Ok(info)
    }

    /// The result of an append that just wrote `batches`. The append lock must be held.
    fn info(&self, batches: &[Batch], log_append_time: i64, rolled: bool) -> AppendInfo {
        let log_end_offset = self.log_end_offset();
        AppendInfo {
            batches: batches.len(),
            bytes: batches.iter().map(|batch| batch.size() as u64).sum(),
            first_offset: batches.first().map_or(log_end_offset, |first| first.header().base_offset),
            last_offset: log_end_offset - 1,
            log_end_offset,
            log_append_time,
            log_start_offset: self.log_start_offset(),
            duplicate: false,
            rolled,
        }
    }

    /// Writes batches with final offsets. Returns true if a segment was rolled.
    fn write(&self, writer: &mut Writer, config: &LogConfig, batches: &[Batch]) -> Result<bool, LogError> {
        self.mark(writer)?;
        if writer.has_unsaved_files {
            self.save_unsaved_files(writer)?;
        }
        let mut rest = batches;
        let mut rolled = false;
        while let Some(first) = rest.first() {
            let mut active = self.active();
            if self.must_roll(&active, writer, config, first).map_err(|error| self.fail(error))? {
                let base_offset = first.header().base_offset;
                active =
                    self.start_segment(writer, config, base_offset, first.start_offset() < base_offset)?;
                rolled = true;
            }
            let count = fitting(&active, writer, config, rest).map_err(|error| self.fail(error))?;
            let (group, later) = rest.split_at(count);
            self.write_group(writer, config, &active, group)?;
            rest = later;
        }
        Ok(rolled)
    }

    fn write_group(
        &self,
        writer: &mut Writer,
        config: &LogConfig,
        active: &Arc<Segment>,
        group: &[Batch],
    ) -> Result<(), LogError> {
        let (of_one, of_all): (_, Vec<_>);
        let pieces = if group.len() == 1 {
            of_one = [Piece { batches: group, joined: None }];
            &of_one[..]
        } else {
            of_all = Piece::all_of(group).collect();
            &of_all[..]
        };
        let mut position = active.size();
        let bytes = group.iter().map(|batch| batch.size() as u64).sum();
        active.write(pieces).map_err(|error| self.undo_write(active, error))?;
        let epoch = |batch: &Batch| batch.header().partition_leader_epoch;
        for first in group.chunk_by(|one, next| epoch(one) == epoch(next)).filter_map(<[Batch]>::first) {
            self.assign_epoch(epoch(first), first.header().base_offset);
        }
        active
            .publish(pieces, config.index_interval_bytes)
            .and_then(|()| active.zero_fill(bytes, config))
            .map_err(|error| self.fail(error))?;
        let now = self.world.clock.monotonic_ms();
        let mut tail = self.tail.lock();
        for batch in group {
            if let Some(aborted) = writer.producers.apply(batch) {
                self.note_aborted(active, aborted)?;
            }
        }
        for piece in pieces {
            tail.push(piece, active, position, now);
            position += piece.size() as u64;
        }
        if let Some(last) = group.last() {
            // Publish this before the log end offset, so that no `read_committed` consumer reads past it.
            self.update_first_unstable(writer);
            writer.last_header = Some(*last.header());
            debug_assert!(
                last.header().next_offset() >= self.log_end_offset(),
                "an append lowers the log end offset"
            );
            debug_assert!(
                group.is_sorted_by(|one, next| one.header().last_offset() < next.header().base_offset)
            );
            self.log_end.store(last.header().next_offset(), Ordering::Release);
        }
        Ok(())
    }

    fn note_aborted(&self, active: &Segment, aborted: Aborted) -> Result<(), LogError> {
        let is_new = !active.aborted.exists();
        active.aborted.append(aborted).map_err(|error| self.fail(error))?;
        self.dir_changed.fetch_or(is_new, Ordering::AcqRel);
        self.last_aborted.store(aborted.last_offset, Ordering::Release);
        Ok(())
    }

    fn must_roll(
        &self,
        active: &Segment,
        writer: &Writer,
        config: &LogConfig,
        next: &Batch,
    ) -> Result<bool, LogError> {
        let size = active.size();
        if !active.covers(next.header().last_offset()) {
            return Ok(true);
        }
        if size == 0 {
            return Ok(false);
        }
        if size + next.size() as u64 > config.segment_bytes {
            return Ok(true);
        }
        // As in Kafka, a segment's age is measured in record time where records have one.
        let age = match active.first_timestamp()? {
            Some(first) => next.header().max_timestamp.saturating_sub(first),
            None => self.world.clock.wall_ms().saturating_sub(active.created_ms()),
        };
        if age > writer.segment_age_max_ms(config) {
            return Ok(true);
        }
        active.index_is_full(config.segment_index_bytes)
    }

    /// Closes the active segment and starts one at `base_offset`, which is at or after the log end offset.
    pub(crate) fn roll_to(
        &self,
        writer: &mut Writer,
        config: &LogConfig,
        base_offset: i64,
    ) -> Result<Arc<Segment>, LogError> {
        self.start_segment(writer, config, base_offset, false)
    }

    /// An empty segment stays before a jump, because the log may start with it.
    fn start_segment(
        &self,
        writer: &mut Writer,
        config: &LogConfig,
        base_offset: i64,
        is_jump: bool,
    ) -> Result<Arc<Segment>, LogError> {
        let old = self.active();
        let replaces_old = old.size() == 0 && !is_jump;
        if base_offset > self.log_end_offset() {
            match replaces_old && self.segments.read().len() == 1 {
                true => self.allow_start_at(writer, base_offset)?,
                false => self.allow_gaps_below(writer, base_offset)?,
            }
        }
        let mut prepare = || {
            if old.size() > 0 {
                old.seal()?;
                self.record_segment_end(&old, config)?;
                self.write_producer_snapshot(writer, self.log_end_offset())?;
            }
            self.create_segment(config, base_offset)
        };
        let fresh = prepare().map_err(|error| self.undo_roll(writer, base_offset, error))?;
        {
            let mut segments = self.segments.write();
            if replaces_old {
                // Replace an empty segment, which would otherwise keep its base offset forever.
                segments.remove(&old.base_offset);
            }
            segments.insert(base_offset, fresh.clone());
        }
        if replaces_old {
            self.rename_segment_for_deletion(writer, &old, config).map_err(|error| self.fail(error))?;
        }
        writer.jitter_ms = self.draw_jitter(config);
        Ok(fresh)
    }

    pub(crate) fn create_segment(
        &self,
        config: &LogConfig,
        base_offset: i64,
    ) -> Result<Arc<Segment>, LogError> {
        let preallocate = config.preallocate.then_some(config.segment_bytes);
        let segment = Segment::create(&self.world, &self.dir, base_offset, "", preallocate)?;
        self.dir_changed.store(true, Ordering::Release);
        Ok(Arc::new(segment))
    }

    /// A random fraction of `segment.jitter.ms`, so that partitions created together don't roll together.
    pub(crate) fn draw_jitter(&self, config: &LogConfig) -> i64 {
        let most = config.segment_jitter_ms.min(config.segment_ms).max(0) as u64;
        if most == 0 { 0 } else { (self.world.random.u64() % most) as i64 }
    }

    /// Begins a new segment at the log end, unless the active one is empty.
    pub fn roll(&self) -> Result<(), LogError> {
        let config = self.config();
        let mut writer = self.writer.lock();
        self.check_open()?;
        if self.active().size() > 0 {
            self.roll_to(&mut writer, &config, self.log_end_offset())?;
        }
        Ok(())
    }

    /// Writes a producer snapshot at `offset`, which is the log end offset. The next flush makes it durable; a torn snapshot is
    /// detected by its CRC.
    pub(crate) fn write_producer_snapshot(&self, writer: &mut Writer, offset: i64) -> Result<(), LogError> {
        let path = FileKind::Producers.path(&self.dir, offset);
        let content = crate::producer_snapshot::encode(writer.producers.entries());
        let write = |error| LogError::io("writing", &path, error);
        let file = self.world.disk.open(&path, OpenMode::Truncate).map_err(write)?;
        file.write_all_at(&content, 0).map_err(write)?;
        writer.snapshots.insert(offset);
        self.dir_changed.store(true, Ordering::Release);
        Ok(())
    }
}

/// The maximum size of a segment that has more than one batch.
fn segment_limit(config: &LogConfig) -> u64 {
    config.segment_bytes.clamp(SEGMENT_SIZE_MIN, i32::MAX as u64)
}

/// How many of `batches`, at least one, fit into the segment in one write.
fn fitting(
    segment: &Segment,
    writer: &Writer,
    config: &LogConfig,
    batches: &[Batch],
) -> Result<usize, LogError> {
    let [first, _, ..] = batches else { return Ok(1) };
    let begun = segment.first_timestamp()?.unwrap_or(first.header().max_timestamp);
    let (limit, latest) = (segment_limit(config), begun.saturating_add(writer.segment_age_max_ms(config)));
    let mut size = segment.size();
    let fits = |batch: &&Batch| {
        size += batch.size() as u64;
        size <= limit
            && batch.header().max_timestamp <= latest
            && segment.covers(batch.header().last_offset())
    };
    Ok(batches.iter().take_while(fits).count().max(1))
}
