//! The log of znode transactions: a partition log plus its snapshots.
//!
//! Invariants: the log never starts after the newest snapshot's end, so that head and tail are always contiguous; only whole
//! segments below the oldest retained snapshot are archived; reads below the log start offset are served from that snapshot; a
//! node that needs a snapshot gets one that is followed by `snapCount` offsets of log, so that every replica holds that much of
//! the change feed.
use crate::log::abandoned::{self, Diverged};
use crate::log::archive::{self, Base, Catalog};
use crate::log::committed;
use crate::log::control;
use crate::log::corruption::{self, IsOnlyVoter, Known, RecoveryAction};
use crate::log::epoch_history::EpochHistory;
use crate::log::fetched::Fetched;
use crate::log::lineage::NEW_TIMELINE_MARK;
use crate::log::snapshot::{self, Preloaded, SnapshotFile, SnapshotWriter, Summary};
use base::{Disk, Mutex, RwLock, World};
use bytes::Bytes;
use log::{
    Batch, CleanupPolicy, Log, LogConfig, LogError, LogOptions, ReadLimits, TailBudget, TopicPartition, Trust,
};
use quorum::{ControlRecord, LogOffset, LogView, VoterSet};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI64, AtomicU64, Ordering};
use tree::TreeBuilder;

/// How much of the tail is cached for readers: a few thousand transactions. Readers that are further behind use the page cache.
const TAIL_CACHE_BYTES: u64 = 1 << 20;
/// How much of the segment is zero-filled in advance, so that most flushes only overwrite allocated blocks. The group commit that
/// triggers the fill waits for it: 1 MiB delayed one write in a hundred by two milliseconds.
const ZERO_FILL_BYTES: u64 = 256 << 10;
/// A snapshot that was read within this time counts as in use, by a joining node or by a consumer of the head.
const SNAPSHOT_READ_MS: u64 = 10_000;
/// How many snapshots are kept beyond the configured number because they are being read.
const SNAPSHOTS_SPARED_MAX: usize = 3;
/// The marker file that indicates that flushed entries were lost.
const DAMAGE_MARK: &str = ".zoolog_damaged";
/// The checkpoint file of the flushed offset.
const FLUSHED_MARK: &str = ".zoolog_flushed";
/// It holds one number.
const FLUSHED_MARK_BYTES_MAX: u64 = 64;
/// How much flushed data stays in the page cache, for replicas and consumers that lag slightly. The tree already holds the
/// content, so more would only take memory from the partitions, and allocating new pages for every write costs more than the
/// write itself.
const PAGE_CACHE_BYTES: u64 = 16 << 20;
/// The directory of the topic's only partition.
pub(crate) const DIR: &str = "__znodes-0";

/// The log and its snapshots.
pub(crate) struct ZnodeLog {
    pub(super) world: World,
    dir: PathBuf,
    pub(super) log: Log,
    /// Oldest first.
    pub(super) snapshots: RwLock<Vec<Arc<SnapshotFile>>>,
    /// The offset after the last patch, or 0.
    pub(super) patches_end: AtomicI64,
    /// Fetched batches that are not yet applied.
    fetched: Mutex<Fetched>,
    /// Whether checkpoints may be written. The lock is held while one is written.
    noting: Mutex<bool>,
    /// How many offsets of log should follow the snapshot that is sent to a node.
    history: i64,
    /// The log's size at startup plus the bytes appended since.
    appended: AtomicU64,
    /// Held while files are archived or listed.
    archiving: Mutex<()>,
    /// The offsets of the control batches after the newest snapshot, when the log was opened.
    control_offsets: Vec<i64>,
    pub(super) epochs: Mutex<EpochHistory>,
    /// Whether the log has lost against the leader's, and the next start will set it aside.
    pub(super) is_abandoned: AtomicBool,
    /// Whether opening has set the previous log aside.
    pub(crate) was_set_aside: bool,
}

impl ZnodeLog {
    /// Opens the log below `dir` and loads the newest intact snapshot into `tree`. A corrupt snapshot is set aside, and the log
    /// is replayed from an older one. Corruption before the newest intact snapshot is harmless: the log then starts at that
    /// snapshot's end. Files are modified only once it is certain that the node can start.
    pub(crate) fn open(
        world: World,
        dir: &Path,
        segment_bytes: u32,
        history: u64,
        is_only_voter: IsOnlyVoter<'_>,
        tree: Option<&mut TreeBuilder>,
    ) -> io::Result<ZnodeLog> {
        ZnodeLog::open_preloaded(world, dir, segment_bytes, history, is_only_voter, tree, None)
    }

    /// Like `open`, but does not read the snapshot again if `preloaded` has it.
    pub(crate) fn open_preloaded(
        world: World,
        dir: &Path,
        segment_bytes: u32,
        history: u64,
        is_only_voter: IsOnlyVoter<'_>,
        tree: Option<&mut TreeBuilder>,
        preloaded: Option<Preloaded>,
    ) -> io::Result<ZnodeLog> {
        let (parent, dir) = (dir, dir.join(DIR));
        let disk = &*world.disk;
        disk.create_dir_all(&dir)?;
        // Always fsync, because the process that created the directory may have been killed before doing so.
        disk.sync_dir(parent)?;
        let was_set_aside = abandoned::set_aside_if_diverged(&world, &dir)?;
        let Found { whole: snapshots, damaged } = find_snapshots(&world, &dir, tree, preloaded)?;
        let end = snapshots.last().map_or(LogOffset::default(), |snapshot| snapshot.end);
        // The entries in a snapshot were flushed before the snapshot, so even a corrupt snapshot proves how far the log reached.
        let covered = damaged.iter().filter_map(|path| snapshot::end_of(path)).map(|end| end.offset);
        let flushed = covered.chain(noted_flushed(disk, &dir)?).fold(end.offset, i64::max);
        let options = LogOptions {
            world: world.clone(),
            dir: dir.clone(),
            partition: TopicPartition::new(crate::log::ZNODES_TOPIC, 0),
            config: log_config(segment_bytes),
            clean_shutdown: false,
            recovery_point: flushed,
            log_start_offset: 0,
            high_watermark: 0,
            tail: TailBudget::new(TAIL_CACHE_BYTES, TAIL_CACHE_BYTES),
        };
        // Verify everything even after a clean shutdown, because data can be corrupted at rest.
        let examined =
            Log::examine(options, Trust::Nothing { needed_from: end.offset }).map_err(io::Error::other)?;
        if examined.start_offset() > end.offset && examined.end_offset() >= end.offset {
            let message = format!(
                "__znodes starts at offset {} but its newest intact snapshot ends at {}; the offsets in \
                 between are missing. Nothing was changed. If other nodes have the data, start this \
                 node with an empty data directory; otherwise repair the newest snapshot in {}, or \
                 restore that directory from a backup",
                examined.start_offset(),
                end.offset,
                dir.display()
            );
            return Err(io::Error::new(io::ErrorKind::InvalidData, message));
        }
        let was_damaged = disk.exists(&dir.join(DAMAGE_MARK));
        let snapshot = snapshots.last().map(|snapshot| &**snapshot);
        let verdict = corruption::assess(
            &examined,
            &Known { disk, dir: &dir, snapshot, flushed, was_damaged },
            is_only_voter,
        )?;
        // The node will start, so files may be modified from here on.
        snapshot::remove_unfinished(disk, &dir)?;
        if matches!(verdict, RecoveryAction::Accepted(_)) {
            disk.write_file_atomic(&dir.join(NEW_TIMELINE_MARK), b"")?;
        }
        let all_control_offsets = examined.control_offsets().to_vec();
        let log = examined.open().map_err(io::Error::other)?;
        if log.log_end_offset() < end.offset {
            log.truncate_fully_and_start_at(end.offset).map_err(io::Error::other)?;
        }
        log.flush().map_err(io::Error::other)?;
        let noted = committed::noted(disk, &dir).filter(|end| is_in(&log, *end));
        if let Some(committed) = noted {
            log.advance_high_watermark(committed.offset);
        }
        let appended = AtomicU64::new(log.size());
        let history = i64::try_from(history).unwrap_or(i64::MAX);
        let snapshots = RwLock::new(snapshots);
        let fetched = Mutex::default();
        let noting = Mutex::new(true);
        let mut znode_log = ZnodeLog {
            world,
            dir,
            log,
            snapshots,
            fetched,
            noting,
            history,
            appended,
            archiving: Mutex::default(),
            control_offsets: Vec::new(),
            patches_end: AtomicI64::new(0),
            epochs: Mutex::default(),
            is_abandoned: AtomicBool::new(false),
            was_set_aside,
        };
        let control_offsets = znode_log.find_patches(&all_control_offsets);
        znode_log.control_offsets.extend(control_offsets.iter().filter(|offset| **offset >= end.offset));
        znode_log.load_epoch_history(control_offsets);
        if verdict == RecoveryAction::Fetch {
            tracing::error!(
                end = znode_log.end(),
                flushed,
                "__znodes lost entries that were flushed; fetching them from the leader"
            );
            znode_log.note_damage()?;
        }
        if verdict != RecoveryAction::Whole {
            znode_log.note_flushed()?;
        }
        for path in damaged {
            snapshot::set_aside(&*znode_log.world.disk, &path)?;
        }
        if let RecoveryAction::Accepted(acceptance) = verdict {
            tracing::warn!(
                end = znode_log.end(),
                "continuing without the lost __znodes entries, as the operator confirmed"
            );
            znode_log.forget_damage()?;
            znode_log.world.disk.remove_file(&acceptance)?;
        }
        Ok(znode_log)
    }

    /// Checkpoints the flushed offset durably, so that the next startup can distinguish corruption from a torn write. Also
    /// checkpoints the committed offset, which that startup can serve before there is a leader. This is called periodically:
    /// corruption of entries flushed since the last call looks like a torn write.
    pub(crate) fn note_flushed(&self) -> io::Result<()> {
        // Concurrent writers would clash on the temporary file, and a stale offset must not overwrite one that a truncation has
        // lowered.
        let may_note = self.noting.lock();
        if !*may_note {
            return Ok(());
        }
        self.write_committed()?;
        let content = self.flushed().to_string();
        self.world.disk.write_file_atomic(&self.dir.join(FLUSHED_MARK), content.as_bytes())
    }

    /// Records only the committed offset, which needs no fsync.
    pub(crate) fn note_committed(&self) -> io::Result<()> {
        let may_note = self.noting.lock();
        if *may_note { self.write_committed() } else { Ok(()) }
    }

    fn write_committed(&self) -> io::Result<()> {
        let committed = self.committed().min(self.flushed());
        let Some(epoch) = self.log.epoch_at(committed - 1) else { return Ok(()) };
        committed::note(&*self.world.disk, &self.dir, LogOffset::new(committed, epoch))
    }

    /// Stops writing checkpoints, as if the process had crashed.
    pub(crate) fn end_notes(&self) {
        *self.noting.lock() = false;
    }

    /// The log directory.
    pub(crate) fn dir(&self) -> &Path {
        &self.dir
    }

    /// Appends batches that already have offsets, without flushing.
    pub(crate) fn append(&self, batches: &[Batch]) -> Result<(), LogError> {
        self.log.append_with_offsets(batches)?;
        let bytes: usize = batches.iter().map(Batch::size).sum();
        self.appended.fetch_add(bytes as u64, Ordering::Relaxed);
        Ok(())
    }

    /// Appends fetched batches and caches them for [`ZnodeLog::take_fetched`] if they fit. Returns the voter sets that they
    /// contain.
    pub(crate) fn append_fetched(&self, batches: Vec<Batch>) -> Result<Vec<(i64, VoterSet)>, LogError> {
        self.append_with_patches(&batches)?;
        let mut voters = Vec::new();
        for batch in batches.iter().filter(|batch| batch.header().is_control()) {
            self.note_control_batch(batch);
            voters.extend(control::voters(batch));
        }
        self.fetched.lock().keep(batches);
        Ok(voters)
    }

    /// Appends control records as one batch. Returns the voter sets that they contain.
    pub(crate) fn append_control(
        &self,
        epoch: i32,
        records: Vec<ControlRecord>,
    ) -> io::Result<Vec<(i64, VoterSet)>> {
        let base = self.end();
        let batch =
            control::batch(base, epoch, &records, self.world.clock.wall_ms()).map_err(io::Error::other)?;
        self.append_with_patches(std::slice::from_ref(&batch)).map_err(io::Error::other)?;
        self.note_control_batch(&batch);
        Ok(control::voter_sets(base, records))
    }

    /// Takes at most `max` contiguous cached batches that start at `from` and end at or below `to`. Also returns the offset of
    /// the next cached batch; anything before it is only in the log.
    pub(crate) fn take_fetched(&self, from: i64, to: i64, max: usize) -> (Vec<Batch>, Option<i64>) {
        let mut fetched = self.fetched.lock();
        (fetched.take(from, to, max), fetched.begins_at())
    }

    /// The offset, at most `to`, up to which the entries from `from` on are not in memory and must be read from the log.
    pub(crate) fn unbuffered_end(&self, from: i64, to: i64) -> i64 {
        self.fetched.lock().begins_at().map_or(to, |start| start.max(from).min(to))
    }

    /// A byte counter that grows with every append, used to decide when a snapshot is worthwhile.
    pub(crate) fn appended_bytes(&self) -> u64 {
        self.appended.load(Ordering::Relaxed)
    }

    /// Starts a new segment, so that a snapshot can free the current one.
    pub(crate) fn roll(&self) -> Result<(), LogError> {
        self.log.roll()
    }

    /// Flushes all appended batches.
    pub(crate) fn flush(&self) -> Result<(), LogError> {
        self.log.flush().map(|_| ())
    }

    /// Durably removes everything at and after `offset`.
    pub(crate) fn truncate_to(&self, offset: i64) -> io::Result<()> {
        self.fetched.lock().forget();
        let end = self.log.truncate_to(offset).map_err(io::Error::other)?;
        self.patches_end.fetch_min(end, Ordering::AcqRel);
        *self.epochs.lock() = self.epoch_history().before(end);
        self.log.flush().map_err(io::Error::other)?;
        self.note_flushed()
    }

    /// The voter sets after the newest snapshot of a log that was just opened, with their offsets, in order.
    pub(crate) fn voter_sets(&self) -> io::Result<Vec<(i64, VoterSet)>> {
        let mut found = Vec::new();
        for offset in &self.control_offsets {
            let content = self.read_whole(*offset, self.end(), 1).map_err(io::Error::other)?;
            let batch = Batch::parse_one(&content).map_err(|fault| {
                io::Error::other(format!("cannot read offset {offset} of __znodes: {fault}"))
            })?;
            found.extend(control::voters(&batch));
        }
        Ok(found)
    }

    /// The newest voter set of a log that was just opened; empty if it has none.
    pub(crate) fn newest_voters(&self) -> io::Result<VoterSet> {
        let in_snapshot = self.newest_snapshot_file().and_then(|snapshot| snapshot.voters.clone());
        Ok(self.voter_sets()?.pop().or(in_snapshot).map(|(_, voters)| voters).unwrap_or_default())
    }

    /// Evicts older entries from the page cache, now and after each fsync. Until this call they stay cached for the replay.
    pub(crate) fn limit_page_cache(&self) {
        self.log.shorten_page_cache(self.flushed(), PAGE_CACHE_BYTES);
        self.log.set_config(LogConfig {
            page_cache_bytes: PAGE_CACHE_BYTES,
            ..LogConfig::clone(&self.log.config())
        });
    }

    pub(crate) fn workers(&self) -> base::Workers {
        self.world.workers
    }

    /// When the last batch was written, in milliseconds since 1970; `None` if there is no batch after the snapshots.
    pub(crate) fn last_written_ms(&self) -> io::Result<Option<i64>> {
        let end = self.end();
        if end <= self.log.log_start_offset() {
            return Ok(None);
        }
        let last = self.read_whole(end - 1, end, 1).map_err(io::Error::other)?;
        let last = log::CheckedBatches::without_crc(last).last().transpose().map_err(io::Error::other)?;
        Ok(last.map(|batch| batch.header().max_timestamp))
    }

    /// Reads a chunk of a snapshot. Returns `None` if the snapshot is no longer retained.
    pub(crate) fn read_snapshot(
        &self,
        id: LogOffset,
        position: u64,
        bytes: u32,
    ) -> io::Result<Option<Bytes>> {
        let snapshot = self.snapshots.read().iter().find(|file| file.end == id).cloned();
        let now = self.world.clock.monotonic_ms();
        snapshot.map(|snapshot| snapshot.piece(position, bytes, now)).transpose()
    }

    /// Replaces the log with a received snapshot, leaving an empty log that starts at the snapshot's end. Returns the old
    /// snapshot files, which the caller deletes in the background because large files take long.
    pub(crate) fn start_over(&self, snapshot: SnapshotFile) -> io::Result<Vec<PathBuf>> {
        self.fetched.lock().forget();
        self.log.truncate_fully_and_start_at(snapshot.end.offset).map_err(io::Error::other)?;
        self.log.flush().map_err(io::Error::other)?;
        self.note_flushed()?;
        *self.epochs.lock() = snapshot.epochs.clone();
        let path = snapshot.path.clone();
        let replaced = std::mem::replace(&mut *self.snapshots.write(), vec![Arc::new(snapshot)]);
        self.patches_end.store(0, Ordering::Release);
        // A snapshot that was received again has overwritten the old file of the same name.
        Ok(replaced.iter().map(|old| old.path.clone()).filter(|old| *old != path).collect())
    }

    /// Durably marks the log as having lost flushed entries, until [`ZnodeLog::forget_damage`] is called.
    fn note_damage(&self) -> io::Result<()> {
        self.world.disk.write_file_atomic(&self.dir.join(DAMAGE_MARK), b"")
    }

    /// Whether entries that were flushed were lost and not fetched again yet.
    pub(crate) fn is_damaged(&self) -> bool {
        self.world.disk.exists(&self.dir.join(DAMAGE_MARK))
    }

    /// Clears the corruption marker once all committed entries have been fetched again.
    pub(crate) fn forget_damage(&self) -> io::Result<()> {
        abandoned::remove_mark(&*self.world.disk, &self.dir.join(DAMAGE_MARK))?;
        Diverged::remove(&*self.world.disk, &self.dir)
    }

    /// The log end offset.
    pub(crate) fn end(&self) -> i64 {
        self.log.log_end_offset()
    }

    /// Everything below this offset survives a crash.
    pub(crate) fn flushed(&self) -> i64 {
        self.log.flushed_offset()
    }

    /// Evicts batches that have been in the tail cache for longer than `age_ms`.
    pub(crate) fn forget_tail(&self, age_ms: u64) {
        self.log.expire_memory(age_ms);
    }

    /// Everything below this offset is known to be committed, including from before the last restart.
    pub(crate) fn committed(&self) -> i64 {
        self.log.high_watermark()
    }

    /// Advances the high watermark.
    pub(crate) fn set_high_watermark(&self, offset: i64) {
        self.log.advance_high_watermark(offset);
    }

    /// Closes the log cleanly, so that the next startup can trust its files.
    pub(crate) fn close(&self) -> Result<(), LogError> {
        self.log.close()
    }

    /// The size on disk, in bytes.
    pub(crate) fn size(&self) -> u64 {
        let snapshots: u64 = self.snapshots.read().iter().map(|snapshot| snapshot.size).sum();
        self.log.size() + snapshots
    }

    /// Reads batches of the tail from `from` up to `to` (exclusive).
    pub(crate) fn read_tail(&self, from: i64, to: i64, max_bytes: usize) -> Result<Vec<Bytes>, LogError> {
        let limits = ReadLimits { max_bytes, at_least_one: true, until: to };
        Ok(self.log.read(from, limits)?.chunks)
    }

    /// Like `read_tail`, but returns one buffer, because a cached chunk may contain only a batch header.
    /// Batches are not verified: opening the log has checked all of them, and a later caller must check them again.
    pub(crate) fn read_whole(&self, from: i64, to: i64, max_bytes: usize) -> Result<Bytes, LogError> {
        let limits = ReadLimits { max_bytes, at_least_one: true, until: to };
        Ok(self.log.read_unverified(from, limits)?.into_bytes())
    }

    /// Reads from the head, then the tail: batches from the one that holds `offset` up to `until` (exclusive).
    pub(crate) fn read(
        &self,
        offset: i64,
        until: i64,
        max_bytes: usize,
        at_least_one: bool,
    ) -> io::Result<Vec<Bytes>> {
        if self.patches_end().is_some_and(|end| offset < end) {
            return Ok(Vec::new());
        }
        let start = self.log.log_start_offset();
        let mut from = offset;
        if offset < start {
            let head = self.head_before(start);
            let head = head.ok_or_else(|| io::Error::other("the snapshot of __znodes is missing"))?;
            let now = self.world.clock.monotonic_ms();
            if let Some(bytes) = head.read(offset, max_bytes, at_least_one, now)? {
                return Ok(vec![bytes]);
            }
            from = head.end.offset;
        }
        let limits = ReadLimits { max_bytes, at_least_one, until };
        self.log.read(from, limits).map(|data| data.chunks).map_err(io::Error::other)
    }

    /// The first readable offset. A head starts at 0, because it holds the oldest live znodes.
    pub(crate) fn first_offset(&self) -> i64 {
        if self.snapshots.read().is_empty() { self.log.log_start_offset() } else { 0 }
    }

    /// The snapshot that replaces the log before `start`, where the tail begins.
    fn head_before(&self, start: i64) -> Option<Arc<SnapshotFile>> {
        self.snapshots.read().iter().find(|snapshot| snapshot.end.offset >= start).cloned()
    }

    /// Finds the first record at or after a timestamp, searching the head first. Returns its offset and timestamp.
    pub(crate) fn offset_for_timestamp(&self, timestamp_ms: i64) -> io::Result<Option<(i64, i64)>> {
        self.require_no_patches()?;
        let start = self.log.log_start_offset();
        if let Some(head) = self.head_before(start).filter(|_| start > 0) {
            let found = head.offset_for_timestamp(timestamp_ms)?;
            // From `start` on the tail may hold an earlier one.
            if let Some(found) = found.filter(|(offset, _)| *offset < start) {
                return Ok(Some(found));
            }
        }
        let found = self.log.offset_for_timestamp(timestamp_ms).map_err(io::Error::other)?;
        Ok(found.map(|found| (found.offset, found.timestamp)))
    }

    pub(crate) fn newest_snapshot_file(&self) -> Option<Arc<SnapshotFile>> {
        self.snapshots.read().last().cloned()
    }

    /// The retained snapshot that ends at an offset.
    pub(crate) fn snapshot_file(&self, end: i64) -> Option<Arc<SnapshotFile>> {
        self.snapshots.read().iter().find(|file| file.end.offset == end).cloned()
    }

    /// The newest snapshot's end.
    pub(crate) fn newest_snapshot(&self) -> Option<LogOffset> {
        self.snapshots.read().last().map(|snapshot| snapshot.end)
    }

    /// Begins to write a snapshot as of `end`.
    pub(crate) fn begin_snapshot(&self, end: i64, summary: &Summary) -> io::Result<SnapshotWriter<'_>> {
        let epoch = self.log.epoch_at(end - 1).or(self.newest_snapshot().map(|snapshot| snapshot.epoch));
        let end = LogOffset::new(end, epoch.unwrap_or_default());
        SnapshotWriter::create(&*self.world.disk, &self.dir, end, summary)
    }

    /// Adds a finished snapshot. Retains the newest `kept` snapshots and those in use, and archives the others and the segments
    /// that the oldest retained snapshot covers.
    pub(crate) fn add_snapshot(&self, file: SnapshotFile, kept: usize) -> io::Result<()> {
        let _archiving = self.archiving.lock();
        let mut removed = Vec::new();
        let oldest = {
            let mut snapshots = self.snapshots.write();
            snapshots.push(Arc::new(file));
            let surplus = snapshots.len().saturating_sub(kept.max(1));
            let removable = surplus.saturating_sub(SNAPSHOTS_SPARED_MAX);
            let now = self.world.clock.monotonic_ms();
            let read = snapshots[removable..surplus]
                .iter()
                .position(|file| file.was_read_within(SNAPSHOT_READ_MS, now));
            removed.extend(snapshots.drain(..read.map_or(surplus, |spared| removable + spared)));
            snapshots.first().map_or(0, |snapshot| snapshot.end.offset)
        };
        let bases = self.log.segment_offsets();
        // The active segment stays. Any other segment can be removed if the next one starts at or below the oldest snapshot's
        // end.
        let start = bases.iter().copied().rev().find(|base| *base <= oldest).unwrap_or(0);
        if start > self.log.log_start_offset() {
            // The log reads a renamed segment through its open file, and then deletes only the indexes.
            for pair in
                bases.windows(2).filter(|pair| pair[0] >= self.log.log_start_offset() && pair[1] <= start)
            {
                let segment = self.dir.join(format!("{:020}.log", pair[0]));
                self.archive(&segment, &archive::segment_path(&self.dir, &(pair[0]..pair[1])));
            }
            self.log.delete_records_before(start).map_err(io::Error::other)?;
        }
        // Readers of a removed snapshot continue with its open file.
        for snapshot in removed {
            if !self.archive(&snapshot.path, &Base::of(&snapshot).archived_path(&self.dir)) {
                self.world.disk.remove_file(&snapshot.path)?;
            }
        }
        Ok(())
    }

    /// Returns whether it succeeded. A failure must not keep the file from being deleted.
    fn archive(&self, file: &Path, archived: &Path) -> bool {
        let renamed = self.world.disk.rename(file, archived);
        renamed
            .inspect_err(
                |error| tracing::warn!(file = %file.display(), %error, "cannot keep a file as znode history"),
            )
            .is_ok()
    }

    /// Lists the files of the history.
    pub(crate) fn catalog(&self) -> io::Result<Catalog> {
        let _archiving = self.archiving.lock();
        let start = self.log.log_start_offset();
        let later = self.log.segment_offsets().into_iter().filter(|base| *base > start);
        let bases = self.snapshots.read().iter().map(|snapshot| Base::of(snapshot)).collect();
        Catalog::list(&*self.world.disk, &self.dir, std::iter::once(start).chain(later).collect(), bases)
    }

    /// Reads batches without verifying them; `None` if `from` is before the start of the log.
    pub(crate) fn read_unless_archived(
        &self,
        from: i64,
        to: i64,
        max_bytes: usize,
    ) -> io::Result<Option<Bytes>> {
        let read = self.log.read_unverified(from, ReadLimits { max_bytes, at_least_one: true, until: to });
        if from < self.log.log_start_offset() {
            return Ok(None);
        }
        read.map(|data| Some(data.into_bytes())).map_err(io::Error::other)
    }

    /// Deletes the files whose deletion delay has passed.
    pub(crate) fn remove_deleted_files(&self) -> Result<(), LogError> {
        self.log.remove_deleted_files()
    }
}

/// Whether the log contains the entry before `end`, and therefore the same entries up to it.
fn is_in(log: &Log, end: LogOffset) -> bool {
    (log.log_start_offset() + 1..=log.log_end_offset()).contains(&end.offset)
        && log.epoch_at(end.offset - 1) == Some(end.epoch)
}

/// Reads the checkpoint of the flushed offset.
fn noted_flushed(disk: &dyn Disk, dir: &Path) -> io::Result<Option<i64>> {
    let mark = dir.join(FLUSHED_MARK);
    if !disk.exists(&mark) {
        return Ok(None);
    }
    let content = disk.read_file(&mark, FLUSHED_MARK_BYTES_MAX)?;
    let noted = std::str::from_utf8(&content).ok().and_then(|text| text.trim().parse().ok());
    let unreadable = || {
        let message = format!(
            "{} is corrupt: it contains no valid offset. Delete it and restart; corruption in the most \
             recently flushed entries will then be treated as a torn write",
            mark.display()
        );
        io::Error::new(io::ErrorKind::InvalidData, message)
    };
    noted.map(Some).ok_or_else(unreadable)
}

/// The snapshots in a directory.
struct Found {
    /// Oldest first.
    whole: Vec<Arc<SnapshotFile>>,
    damaged: Vec<PathBuf>,
}

/// Checks the snapshots in a directory and restores the newest intact one. A snapshot with its final name was complete and
/// flushed, so an unreadable one is corrupt.
fn find_snapshots(
    world: &World,
    dir: &Path,
    mut tree: Option<&mut TreeBuilder>,
    mut preloaded: Option<Preloaded>,
) -> io::Result<Found> {
    let mut found = Found { whole: Vec::new(), damaged: Vec::new() };
    for path in snapshot::list(&*world.disk, dir)? {
        let loaded = preloaded.take().and_then(|it| it.take_as(&path, tree.as_deref_mut()?));
        match loaded.map_or_else(|| SnapshotFile::load(world, &path, tree.as_deref_mut()), Ok) {
            Ok(snapshot) => {
                found.whole.push(Arc::new(snapshot));
                tree = None;
            }
            Err(error) if error.kind() == io::ErrorKind::InvalidData => {
                tracing::error!(%error, "a snapshot of __znodes is corrupt; check the disk");
                found.damaged.push(path);
                if let Some(tree) = &mut tree {
                    **tree = TreeBuilder::new();
                }
            }
            Err(error) => return Err(error),
        }
    }
    found.whole.reverse();
    Ok(found)
}

/// Only snapshots remove records from this topic, and only the writer thread decides when to flush.
fn log_config(segment_bytes: u32) -> LogConfig {
    LogConfig {
        segment_bytes: u64::from(segment_bytes),
        segment_ms: i64::MAX,
        retention_ms: -1,
        retention_bytes: -1,
        cleanup: CleanupPolicy { delete: false, compact: false },
        max_message_bytes: u64::from(i32::MAX as u32),
        zero_fill_bytes: ZERO_FILL_BYTES,
        // Readers keep their files open, and a delay would hold the space until the next snapshot.
        file_delete_delay_ms: 0,
        ..LogConfig::default()
    }
}

impl LogView for ZnodeLog {
    fn start(&self) -> LogOffset {
        let offset = self.log.log_start_offset();
        if offset == 0 {
            return LogOffset::new(0, 0);
        }
        // A log that starts at a snapshot lacks the entry before its first one, but the snapshot records that entry's epoch.
        let at_snapshot =
            || self.snapshots.read().iter().find(|file| file.end.offset == offset).map(|file| file.end.epoch);
        let epoch = self.log.epoch_at(offset - 1).or_else(at_snapshot).or(self.log.epoch_at(offset));
        LogOffset::new(offset, epoch.unwrap_or(0))
    }

    fn end(&self) -> LogOffset {
        let offset = self.log.log_end_offset();
        let epoch = self.log.latest_epoch().or(self.newest_snapshot().map(|snapshot| snapshot.epoch));
        LogOffset::new(offset, epoch.unwrap_or(0))
    }

    fn flushed(&self) -> i64 {
        self.log.flushed_offset()
    }

    fn read_end(&self, offset: i64, max_bytes: u32) -> Option<i64> {
        let limits = ReadLimits { max_bytes: max_bytes as usize, at_least_one: true, until: i64::MAX };
        base::page_cache::only(|| self.log.read_end(offset, limits))?.ok()?
    }

    fn snapshot(&self) -> Option<LogOffset> {
        self.newest_snapshot()
    }

    fn replica_snapshot(&self) -> Option<LogOffset> {
        let (start, latest) = (self.log.log_start_offset(), self.end().saturating_sub(self.history));
        let snapshots = self.snapshots.read();
        // After corruption the log starts at the newest snapshot's end, and older snapshots are not contiguous with it.
        let mut joined = snapshots.iter().map(|file| file.end).filter(|end| end.offset >= start);
        let oldest = joined.clone().next();
        // If the log still starts at 0, a replica needs no snapshot, and would miss the history before a recent one.
        joined.rfind(|end| end.offset <= latest).or(oldest.filter(|_| start > 0))
    }

    fn snapshot_size(&self, snapshot: LogOffset) -> Option<u64> {
        self.snapshots.read().iter().find(|file| file.end == snapshot).map(|file| file.size)
    }

    fn end_offset_for_epoch(&self, epoch: i32) -> LogOffset {
        match self.log.end_offset_for_epoch(epoch) {
            // If the log begins with a jump, its first epoch includes the skipped offsets.
            (found, offset) if found >= 0 && offset < self.end() => LogOffset::new(
                self.batch_at(offset).map_or(offset, |it| it.start_offset().min(offset)),
                found,
            ),
            (found, offset) if found >= 0 => LogOffset::new(offset, found),
            _ => LogView::start(self),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::log::AclHorizon;
    use tree::Zxid;

    fn open(dir: &Path) -> ZnodeLog {
        ZnodeLog::open(World::system(), dir, 1 << 20, 100, &|_| false, None).unwrap()
    }

    #[test]
    fn the_committed_offset_survives_a_restart_unless_the_log_differs() {
        let begin = |log: &ZnodeLog, epoch| {
            let record =
                ControlRecord::LeaderChange { leader_id: 1, voters: vec![1], granting_voters: vec![1] };
            log.append_control(epoch, vec![record]).unwrap();
            log.flush().unwrap();
        };
        let dir = tempfile::tempdir().unwrap();
        let log = open(dir.path());
        (1..=3).for_each(|epoch| begin(&log, epoch));
        log.set_high_watermark(2);
        log.note_flushed().unwrap();
        log.close().unwrap();
        drop(log);
        let log = open(dir.path());
        assert_eq!((log.committed(), log.end()), (2, 3), "the last entry may never be committed");
        log.truncate_to(1).unwrap();
        assert_eq!(log.committed(), 1);
        committed::note(&*log.world.disk, log.dir(), LogOffset::new(2, 2)).unwrap();
        (4..=5).for_each(|epoch| begin(&log, epoch));
        log.close().unwrap();
        drop(log);
        assert_eq!(open(dir.path()).committed(), 0, "the note is of an entry that was cut off");
    }

    #[test]
    fn replaced_snapshots_are_left_for_the_caller_to_remove() {
        let dir = tempfile::tempdir().unwrap();
        let log = ZnodeLog::open(World::system(), dir.path(), 1 << 20, 100, &|_| true, None).unwrap();
        let secrecy = AclHorizon::default();
        let summary = Summary {
            records: 0,
            last_zxid: Zxid(0),
            time_ms: 1,
            voters: None,
            secrecy,
            epochs: EpochHistory::default(),
        };
        let snapshot = |end| log.begin_snapshot(end, &summary).unwrap().finish().unwrap();
        log.add_snapshot(snapshot(5), 1).unwrap();
        let replaced = log.start_over(snapshot(9)).unwrap();
        assert!(replaced.len() == 1 && replaced[0].exists());
    }
}
