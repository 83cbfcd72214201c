//! One partition's log: its segments and its offsets. `append` writes to it, and `roll` starts new segments.
//!
//! Offsets: `log start <= high watermark <= log end` and `flushed <= durable <= log end`. The log start offset bounds what is
//! retained, the high watermark what the owner has declared committed, the log end offset what is appended, the durable offset what
//! survives a power loss, and the flushed offset what needs no recovery after one.
//!
//! Locks, in the order they may be taken: cleaning, writer (appends, truncation, deletion), flush, journal, segments, then the short ones
//! (tail, epochs, writers, uploaded end, config). Readers take none of the first two.
use crate::checkpoint::TopicPartition;
use crate::config::LogConfig;
use crate::epochs::{EpochStart, LeaderEpochs};
use crate::error::LogError;
use crate::extent::TrackedExtent;
use crate::header::BatchHeader;
use crate::integrity::Integrity;
use crate::journal::Membership;
use crate::partition_dir::PartitionMetadata;
use crate::producer::{ProducerEntry, Producers};
use crate::segment::Segment;
use crate::segment_ends::SegmentEnd;
use crate::tail::{TailBudget, TailCache};
use crate::uploaded_end::UploadedEnd;
use crate::writers::WriterSpans;
use base::reserve::Reserve;
use base::{Mutex, RwLock, World};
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
    /// The offset of a corrupt batch that was replayed into `producers`, which may therefore be wrong.
    pub(crate) replayed_corruption: Option<i64>,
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
    /// The newest entry of the epoch checkpoint, if the startup dropped it from memory only, because it has no records.
    pub(crate) trimmed_epoch: Option<EpochStart>,
    /// `None` unless the log was opened as a replica.
    pub(crate) extent: Option<TrackedExtent>,
    /// The header of the last batch, if this process appended it.
    pub(crate) last_header: Option<BatchHeader>,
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
    pub(crate) uploaded_end: RwLock<Option<UploadedEnd>>,
    /// A gap between segments is corruption from this offset on.
    pub(crate) contiguous_from: AtomicI64,
    /// See [`Log::expired_end`]. It changes under the append lock.
    pub(crate) expired_end: AtomicI64,
    /// The monotonic time until which [`Log::hold_expiry`] applies.
    pub(crate) expiry_held_until_ms: AtomicI64,
    pub(crate) tail: Mutex<TailCache>,
    pub(crate) log_start: AtomicI64,
    pub(crate) log_end: AtomicI64,
    pub(crate) flushed: AtomicI64,
    pub(crate) durable: AtomicI64,
    pub(crate) journal: OnceLock<Membership>,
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

    /// The records below this offset survive a power loss.
    pub fn durable_offset(&self) -> i64 {
        self.durable.load(Ordering::Acquire)
    }

    /// Everything below this offset is on disk with its indexes: the recovery point.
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

    /// The first offset of the oldest transaction that is open or whose marker is not below the high watermark. Unlike the last
    /// stable offset, it can be below the log start offset, so it also shows a transaction that is open in an empty log.
    pub fn first_unstable_offset(&self) -> Option<i64> {
        Some(self.first_unstable.load(Ordering::Acquire)).filter(|first| *first != i64::MAX)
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

    /// Writes the epoch checkpoint before a batch of `epoch` is appended, if recovery could not derive that epoch. Recovery only
    /// adds epochs above all that it finds in the checkpoint and in earlier batches, including deleted ones.
    pub(crate) fn save_epoch_before_append(&self, writer: &mut Writer, epoch: i32) -> Result<(), LogError> {
        let end = self.log_end_offset();
        let is_outdated = writer.trimmed_epoch.is_some_and(|it| it.epoch >= epoch || it.start_offset > end);
        // A log without epochs can still have deleted batches of any epoch in its segments.
        let may_decrease = self.latest_epoch().map_or_else(|| self.size() > 0, |latest| epoch < latest);
        if is_outdated || (may_decrease && epoch >= 0) {
            let mut epochs = self.epochs.write();
            let mut updated = epochs.clone();
            updated.truncate_from_end(end);
            updated.assign(epoch, end);
            self.write_epochs(&updated).map_err(|error| self.fail_unless_out_of_space(error))?;
            *epochs = updated;
            writer.trimmed_epoch = None;
        }
        Ok(())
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
}
