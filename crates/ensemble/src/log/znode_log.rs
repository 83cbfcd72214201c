//! The log of znode transactions: a partition log plus its snapshots. `opening` recovers it at startup, and `snapshots` adds and
//! archives snapshots.
//!
//! Invariants: the log never starts after the newest snapshot's end, so that head and tail are always contiguous; only whole
//! segments below the oldest retained snapshot are archived; reads below the log start offset are served from that snapshot; a
//! node that needs a snapshot gets one that is followed by `snapCount` offsets of log, so that every replica holds that much of
//! the change feed, unless that snapshot has become unusable. Tested in `crates/ensemble/tests/suite/node.rs`.
mod opening;
mod snapshots;

use crate::log::abandoned::{self, Diverged};
use crate::log::committed;
use crate::log::control;
use crate::log::epoch_history::EpochHistory;
use crate::log::fetched::Fetched;
use crate::log::recent_archive::RecentSegment;
use crate::log::snapshot::SnapshotFile;
use base::{Mutex, RwLock, World};
use bytes::Bytes;
use log::producer::ProducerEntry;
use log::{Batch, BatchBuilder, Log, LogConfig, LogError, ReadLimits};
use quorum::{ControlRecord, LogOffset, LogView, ReplicaId, VoterSet};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI64, AtomicU64, Ordering};
use tokio::sync::Notify;
use tree::ProducerSequence;

/// The marker file that indicates that flushed entries were lost.
const DAMAGE_MARK: &str = ".zoolog_damaged";
/// Exists while a received snapshot replaces the log, and holds the snapshot's end offset.
const INSTALL_MARK: &str = ".zoolog_installing";
/// The marker file of [`quorum::Start::claims_vote`]. It names the replica, so that it does not apply to a copy on another node.
const VOTE_CLAIM_MARK: &str = ".zoolog_claims_vote";
/// That file holds a node ID and a directory ID.
const VOTE_CLAIM_BYTES_MAX: u64 = 64;
/// The checkpoint file of the flushed offset.
const FLUSHED_MARK: &str = ".zoolog_flushed";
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
    /// The archived segments that consumers can read, oldest first.
    pub(super) recent_segments: RwLock<Vec<Arc<RecentSegment>>>,
    /// Notified when one of them turns out to be unusable.
    found_unusable: Notify,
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
    /// Checkpoints the flushed offset durably, so that the next startup can distinguish corruption from a torn write. Also
    /// checkpoints the committed offset durably, which that startup can serve before there is a leader. This is called
    /// periodically: corruption of entries flushed since the last call looks like a torn write.
    pub(crate) fn note_flushed(&self) -> io::Result<()> {
        // Concurrent writers would clash on the temporary file, and a stale offset must not overwrite one that a truncation has
        // lowered.
        let may_note = self.noting.lock();
        if !*may_note {
            return Ok(());
        }
        if let Some(end) = self.flushed_committed_end() {
            committed::note_durably(&*self.world.disk, &self.dir, end)?;
        }
        self.write_flushed_mark(self.flushed())
    }

    fn write_flushed_mark(&self, offset: i64) -> io::Result<()> {
        self.world.disk.write_file_atomic(&self.dir.join(FLUSHED_MARK), offset.to_string().as_bytes())
    }

    /// Records only the committed offset, without fsync.
    pub(crate) fn note_committed(&self) -> io::Result<()> {
        let may_note = self.noting.lock();
        match self.flushed_committed_end() {
            Some(end) if *may_note => committed::note(&*self.world.disk, &self.dir, end),
            _ => Ok(()),
        }
    }

    /// The end of the entries that are both committed and flushed, if the log has one.
    fn flushed_committed_end(&self) -> Option<LogOffset> {
        let committed = self.committed().min(self.flushed());
        self.log.epoch_at(committed - 1).map(|epoch| LogOffset::new(committed, epoch))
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
        let end = {
            // The checkpoint is lowered first. After a crash, the removed entries would otherwise look like lost ones.
            let may_note = self.noting.lock();
            if *may_note && offset < self.flushed() {
                self.write_flushed_mark(offset)?;
            }
            self.log.truncate_to(offset).map_err(io::Error::other)?
        };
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

    /// Durably records whether a replica is replacing the voter that had its lost disk.
    pub(crate) fn set_vote_claim(&self, replica: ReplicaId, claims_vote: bool) -> io::Result<()> {
        let (disk, path) = (&*self.world.disk, self.dir.join(VOTE_CLAIM_MARK));
        match claims_vote {
            true => disk.write_file_atomic(&path, vote_claim(replica).as_bytes()),
            false => abandoned::remove_mark(disk, &path),
        }
    }

    /// What [`ZnodeLog::set_vote_claim`] has recorded for this replica.
    pub(crate) fn has_vote_claim(&self, replica: ReplicaId) -> io::Result<bool> {
        let (disk, path) = (&*self.world.disk, self.dir.join(VOTE_CLAIM_MARK));
        Ok(disk.exists(&path)
            && disk.read_file(&path, VOTE_CLAIM_BYTES_MAX)? == vote_claim(replica).into_bytes())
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
            if let Some(bytes) = self.read_snapshot_batches(&head, offset, max_bytes, at_least_one)? {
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
    pub(super) fn head_before(&self, start: i64) -> Option<Arc<SnapshotFile>> {
        let snapshots = self.snapshots.read();
        let joined = snapshots.iter().filter(|snapshot| snapshot.end.offset >= start);
        joined.min_by_key(|snapshot| snapshot.is_unusable()).cloned()
    }

    /// Finds the first record at or after a timestamp, searching the head first. Returns its offset and timestamp.
    pub(crate) fn offset_for_timestamp(&self, timestamp_ms: i64) -> io::Result<Option<(i64, i64)>> {
        self.require_no_patches()?;
        let start = self.log.log_start_offset();
        if let Some(head) = self.head_before(start).filter(|_| start > 0) {
            let found = head.offset_for_timestamp(timestamp_ms)?;
            // The changes after the head may hold an earlier one.
            if let Some(found) = found.filter(|(offset, _)| *offset < self.changes_start()) {
                return Ok(Some(found));
            }
            if let Some(found) = self.find_recent_timestamp(timestamp_ms)? {
                return Ok(Some(found));
            }
        }
        let found = self.log.offset_for_timestamp(timestamp_ms).map_err(io::Error::other)?;
        Ok(found.map(|found| (found.offset, found.timestamp)))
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

    /// The idempotent producers that have written to the log.
    pub(crate) fn producers(&self) -> Vec<(i64, ProducerEntry)> {
        self.log.producers()
    }

    /// One of [`ZnodeLog::producers`], if it has this epoch.
    pub(crate) fn producer(&self, id: i64, epoch: i16) -> Option<ProducerEntry> {
        self.log.producer(id).filter(|producer| producer.epoch == epoch)
    }

    /// The offset of one of the last batches of a producer.
    pub(crate) fn find_original(&self, batch: ProducerSequence) -> io::Result<Option<i64>> {
        let retry = BatchBuilder::new(0)
            .producer(batch.id, batch.epoch, batch.sequence)
            .build()
            .map_err(io::Error::other)?;
        self.log.find_original(retry.header()).map_err(io::Error::other)
    }

    /// Forgets the producers that have been idle for a day.
    pub(crate) fn expire_producers(&self) {
        self.log.expire_producers();
    }

    /// Deletes the files whose deletion delay has passed.
    pub(crate) fn remove_deleted_files(&self) -> Result<(), LogError> {
        self.log.remove_deleted_files()
    }
}

fn vote_claim(replica: ReplicaId) -> String {
    format!("{} {}", replica.id, replica.directory)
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
        let joined = snapshots.iter().filter(|file| file.end.offset >= start);
        // If all are unusable, the replica retries until one has been replaced.
        let oldest = joined.clone().min_by_key(|file| file.is_unusable()).map(|file| file.end);
        let mut usable = joined.filter(|file| !file.is_unusable()).map(|file| file.end);
        // If the log still starts at 0, a replica needs no snapshot, and would miss the history before a recent one.
        usable.rfind(|end| end.offset <= latest).or(oldest.filter(|_| start > 0))
    }

    fn snapshot_size(&self, snapshot: LogOffset) -> Option<u64> {
        self.snapshots
            .read()
            .iter()
            .find(|file| file.end == snapshot && !file.is_unusable())
            .map(|file| file.size)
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
    use crate::log::{AclHorizon, SnapshotReceiver, Summary};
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
    fn an_interrupted_truncation_does_not_look_like_a_loss() {
        let dir = tempfile::tempdir().unwrap();
        let log = open(dir.path());
        for epoch in 1..=3 {
            let record =
                ControlRecord::LeaderChange { leader_id: 1, voters: vec![1], granting_voters: vec![1] };
            log.append_control(epoch, vec![record]).unwrap();
        }
        log.flush().unwrap();
        log.note_flushed().unwrap();
        // A directory in place of the committed offset's file makes the checkpoint after the truncation fail.
        log.set_high_watermark(1);
        let obstacle = log.dir().join(".zoolog_committed");
        std::fs::remove_file(&obstacle).ok();
        std::fs::create_dir(&obstacle).unwrap();
        log.truncate_to(2).unwrap_err();
        drop(log);
        std::fs::remove_dir(obstacle).unwrap();
        let log = open(dir.path());
        assert_eq!((log.end(), log.is_damaged()), (2, false));
    }

    #[test]
    fn a_claim_to_a_vote_survives_a_restart_and_applies_to_one_replica() {
        let dir = tempfile::tempdir().unwrap();
        let [own, other] = [1, 2].map(|directory| ReplicaId::new(i32::MAX, uuid::Uuid::from_u128(directory)));
        open(dir.path()).set_vote_claim(own, true).unwrap();
        let log = open(dir.path());
        assert_eq!([own, other].map(|replica| log.has_vote_claim(replica).unwrap()), [true, false]);
        log.set_vote_claim(own, false).unwrap();
        assert!(!log.has_vote_claim(own).unwrap());
    }

    fn write_snapshot(log: &ZnodeLog, end: i64) -> SnapshotFile {
        let summary = Summary {
            records: 0,
            last_zxid: Zxid(0),
            time_ms: 1,
            voters: None,
            secrecy: AclHorizon::default(),
            epochs: EpochHistory::default(),
        };
        log.begin_snapshot(end, &summary).unwrap().finish().unwrap()
    }

    /// Stores another node's snapshot in the log's directory. It does not replace the log yet.
    fn receive_snapshot(log: &ZnodeLog, end: i64) -> SnapshotFile {
        let source = tempfile::tempdir().unwrap();
        let sent = write_snapshot(&open(source.path()), end);
        let receiver = SnapshotReceiver::begin(&*log.world.disk, log.dir(), sent.end).unwrap();
        receiver.write(&std::fs::read(&sent.path).unwrap(), 0).unwrap();
        log.keep_received(&receiver, sent).unwrap()
    }

    #[test]
    fn replaced_snapshots_are_left_for_the_caller_to_remove() {
        let dir = tempfile::tempdir().unwrap();
        let log = ZnodeLog::open(World::system(), dir.path(), 1 << 20, 100, &|_| true, None).unwrap();
        log.add_snapshot(write_snapshot(&log, 5), 1).unwrap();
        let replaced = log.start_over(receive_snapshot(&log, 9)).unwrap();
        assert!(replaced.len() == 1 && replaced[0].exists());
        assert!(!log.dir().join(INSTALL_MARK).exists());
    }

    #[test]
    fn an_interrupted_snapshot_installation_is_completed_without_marking_the_log_as_damaged() {
        for was_damaged in [false, true] {
            let dir = tempfile::tempdir().unwrap();
            let log = open(dir.path());
            if was_damaged {
                log.note_damage().unwrap();
            }
            receive_snapshot(&log, 9);
            drop(log);
            let log = open(dir.path());
            assert_eq!((log.end(), log.is_damaged()), (9, was_damaged));
            assert!(!log.dir().join(INSTALL_MARK).exists());
        }
    }

    #[test]
    fn an_interrupted_snapshot_installation_leaves_no_entry_of_a_longer_diverging_log() {
        for log_end in [9, 12] {
            let dir = tempfile::tempdir().unwrap();
            let log = open(dir.path());
            for epoch in 1..=log_end {
                let record =
                    ControlRecord::LeaderChange { leader_id: 1, voters: vec![1], granting_voters: vec![1] };
                log.append_control(epoch, vec![record]).unwrap();
            }
            log.flush().unwrap();
            log.note_flushed().unwrap();
            let end = receive_snapshot(&log, 9).end;
            drop(log);
            let log = open(dir.path());
            assert_eq!((LogView::start(&log), LogView::end(&log)), (end, end), "{log_end}");
            assert!(!log.is_damaged(), "{log_end}");
        }
    }

    /// The entries that followed that snapshot may have been acknowledged since the last checkpoint of the flushed offset.
    #[test]
    fn a_log_that_ends_before_its_own_snapshot_is_damaged() {
        let dir = tempfile::tempdir().unwrap();
        let log = open(dir.path());
        write_snapshot(&log, 5);
        // The process ends before the received snapshot has its final name.
        std::fs::remove_file(receive_snapshot(&log, 9).path).unwrap();
        drop(log);
        assert!(open(dir.path()).is_damaged());
    }
}
