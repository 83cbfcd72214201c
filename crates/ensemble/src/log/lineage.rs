//! How a znode log relates to other logs: comparing it with a follower's, abandoning it for the leader's, and ending its timeline.
use crate::log::abandoned::{self, COPY_BYTES, Diverged};
use crate::log::epoch_history::{Divergence, EpochHistory, LogIdentity};
use crate::log::{ZnodeLog, control};
use base::File;
use bytes::Bytes;
use log::{Batch, CheckedBatches, ReadLimits};
use quorum::{LogOffset, LogView};
use std::io;
use std::path::PathBuf;
use std::sync::atomic::Ordering;

/// Exists from the acceptance of a loss until a new timeline has begun.
pub(super) const NEW_TIMELINE_MARK: &str = ".zoolog_needs_timeline";

/// How a log relates to a received snapshot that is about to replace it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum SnapshotComparison {
    /// The log can be deleted.
    Replaceable,
    /// The snapshot's epoch history does not show whether the snapshot includes the log's entries.
    Unknown,
    /// The log must be set aside, because it diverges at this offset or before it.
    Diverges(i64),
}

impl ZnodeLog {
    pub(crate) fn epoch_history(&self) -> EpochHistory {
        self.epochs.lock().clone()
    }

    /// Builds the history of a log that was just opened, from its newest snapshot and the offsets of its control batches.
    pub(super) fn load_epoch_history(&self, control_offsets: &[i64]) {
        let snapshot = self.newest_snapshot_file().filter(|snapshot| !snapshot.epochs.is_empty());
        let from =
            snapshot.as_ref().map_or(0, |snapshot| snapshot.end.offset).max(LogView::start(self).offset);
        let mut history = snapshot.map(|snapshot| snapshot.epochs.clone()).unwrap_or_default();
        for offset in control_offsets.iter().filter(|offset| (from..self.end()).contains(offset)) {
            match self.batch_at(*offset) {
                Some(batch) => control::epoch_start(&batch).into_iter().for_each(|start| history.push(start)),
                // A history with a missing epoch would look like another log's.
                None => history = EpochHistory::default(),
            }
        }
        *self.epochs.lock() = history;
    }

    /// Records the epoch that an appended control batch begins, if it begins one.
    pub(super) fn note_control_batch(&self, batch: &Batch) {
        if let Some(start) = control::epoch_start(batch) {
            self.epochs.lock().push(start);
        }
    }

    /// The batch that contains an offset, if the log has an intact one.
    pub(super) fn batch_at(&self, offset: i64) -> Option<Batch> {
        if !(LogView::start(self).offset..self.end()).contains(&offset) {
            return None;
        }
        let bytes = Bytes::from(self.read_tail(offset, self.end(), 1).ok()?.concat());
        CheckedBatches::new(bytes).next()?.ok()
    }

    /// What a leader needs to compare this log with its own.
    pub(crate) fn identity(&self) -> LogIdentity {
        // Each node converts a snapshot file by itself. The results differ, but no client has seen them.
        let is_unused =
            |snapshot: &super::SnapshotFile| snapshot.voters.is_none() && snapshot.end.offset == self.end();
        if self.newest_snapshot_file().is_some_and(|snapshot| is_unused(&snapshot)) {
            return LogIdentity::default();
        }
        let last_crc = self.batch_at(self.end() - 1).map(|batch| batch.header().crc);
        LogIdentity { epochs: self.epoch_history(), last_crc }
    }

    /// Compares this log, the leader's, with a follower's that ends at `end`.
    pub(crate) fn divergence(&self, follower: &LogIdentity, end: LogOffset) -> Option<Divergence> {
        let history = self.epoch_history();
        history.divergence(&follower.epochs, end).or_else(|| {
            // This covers epochs without an ID, and a leader that was reverted together with its memory.
            let (crc, batch) = (follower.last_crc?, self.batch_at(end.offset.checked_sub(1)?)?);
            let differs = batch.header().partition_leader_epoch == end.epoch && batch.header().crc != crc;
            differs.then(|| Divergence { offset: history.start_of(end.epoch).unwrap_or(0), is_fork: true })
        })
    }

    /// Compares this log with the epoch history of a received snapshot, which can reach further back than the leader's.
    pub(crate) fn compare_with_snapshot(&self, epochs: &EpochHistory) -> SnapshotComparison {
        let end = LogView::end(self);
        // The snapshots of version 0.2.0 have no history, and a conversion leaves Apache's files in place.
        if end.offset == 0 || epochs.is_empty() || self.has_only_committed_a_conversion() {
            return SnapshotComparison::Replaceable;
        }
        let committed = self.committed().max(self.newest_snapshot().map_or(0, |snapshot| snapshot.offset));
        match epochs.divergence(&self.epoch_history(), end) {
            Some(it) if it.is_fork || it.offset < committed => SnapshotComparison::Diverges(it.offset),
            None if epochs.epoch_of(end.offset - 1).is_some() => SnapshotComparison::Replaceable,
            _ => SnapshotComparison::Unknown,
        }
    }

    /// Copies the newest snapshot and the segments after it, before a received snapshot replaces them. No loss is reported, because
    /// an ordinary follower gets here after a long absence. A failure is only logged, as in [`ZnodeLog::keep_uncommitted`].
    pub(crate) fn keep_replaced(&self) {
        let snapshot = self.newest_snapshot_file();
        let covered = snapshot.as_ref().map_or(0, |snapshot| snapshot.end.offset);
        let bases = self.log.segment_offsets();
        let needed = bases.iter().skip(bases.partition_point(|base| *base <= covered).saturating_sub(1));
        let mut files: Vec<_> = needed.map(|base| self.dir().join(format!("{base:020}.log"))).collect();
        files.push(self.dir().join("leader-epoch-checkpoint"));
        files.extend(snapshot.map(|snapshot| snapshot.path.clone()));
        files.retain(|path| self.world.disk.exists(path));
        match abandoned::copy_replaced_log(&self.world, self.dir(), &files) {
            Ok(copy) => tracing::warn!(
                end = self.end(),
                copy = %copy.display(),
                "this node's __znodes is too old to be compared with the leader's snapshot, so a copy was kept. Delete the \
                 copy unless the other nodes were reverted or recovered while this node was absent"
            ),
            Err(error) => tracing::warn!(
                end = self.end(),
                %error,
                "this node's __znodes is too old to be compared with the leader's snapshot, and is replaced without a \
                 complete copy"
            ),
        }
    }

    /// Durably records that the entries from `offset` on lose against the leader's. The next start sets the log aside.
    pub(crate) fn abandon(&self, offset: i64, leader: Option<String>, is_conversion: bool) -> io::Result<()> {
        let epoch = self.epochs.lock().position_at(offset).epoch;
        self.record_abandonment(&Diverged {
            is_conversion,
            ..self.diverged(LogOffset::new(offset, epoch), leader)
        })
    }

    /// The same for a log that loses against the timeline that begins at `start`.
    pub(crate) fn abandon_for_timeline(&self, start: LogOffset, leader: String) -> io::Result<()> {
        self.record_abandonment(&Diverged {
            is_separate_timeline: true,
            ..self.diverged(start, Some(leader))
        })
    }

    fn diverged(&self, at: LogOffset, leader: Option<String>) -> Diverged {
        Diverged {
            time_ms: self.world.clock.wall_ms(),
            offset: at.offset,
            epoch: at.epoch,
            end: self.end(),
            leader,
            is_set_aside: false,
            is_conversion: false,
            is_separate_timeline: false,
        }
    }

    fn record_abandonment(&self, diverged: &Diverged) -> io::Result<()> {
        diverged.write(&*self.world.disk, self.dir())?;
        self.is_abandoned.store(true, Ordering::Release);
        Ok(())
    }

    /// Whether the newest snapshot was converted from Apache's files, and nothing after it is known to be committed.
    pub(crate) fn has_only_committed_a_conversion(&self) -> bool {
        let snapshot = self.newest_snapshot_file();
        snapshot.is_some_and(|snapshot| snapshot.voters.is_none() && self.committed() <= snapshot.end.offset)
    }

    /// Whether [`ZnodeLog::abandon`] has succeeded.
    pub(crate) fn is_abandoned(&self) -> bool {
        self.is_abandoned.load(Ordering::Acquire)
    }

    /// Copies the entries from `offset` on before they are truncated. This node cannot know whether the last of them were committed.
    /// A failure is only logged, because a full disk must not keep the node from following the leader.
    pub(crate) fn keep_uncommitted(&self, offset: i64) {
        match self.copy_uncommitted(offset) {
            Ok(file) => {
                let (end, file) = (self.end(), file.display());
                tracing::info!(offset, end, %file, "truncating uncommitted entries of __znodes that the leader lacks");
            }
            Err(error) => {
                tracing::warn!(offset, %error, "cannot keep a complete copy of truncated entries of __znodes")
            }
        }
    }

    /// Returns the path of the copy, which is durable.
    fn copy_uncommitted(&self, offset: i64) -> io::Result<PathBuf> {
        let (path, file) = abandoned::create_uncommitted_file(&self.world, self.dir(), offset)?;
        let copied = self.copy_into(&*file, offset);
        // An open file keeps its space.
        drop(file);
        if copied.as_ref().is_err_and(base::disk::is_out_of_space) {
            // The copy has used up the reserve, which the truncation and the following appends need.
            self.world.disk.remove_file(&path)?;
        }
        copied?;
        self.world.disk.sync_dir(self.dir())?;
        Ok(path)
    }

    fn copy_into(&self, file: &dyn File, offset: i64) -> io::Result<()> {
        let limits = ReadLimits { max_bytes: COPY_BYTES, at_least_one: true, until: self.end() };
        let (mut from, mut position) = (offset, 0);
        // A read also ends at the end of a segment.
        while from < limits.until {
            let read = self.log.read_unverified(from, limits).map_err(io::Error::other)?;
            let next = read.next_offset.filter(|next| *next > from);
            let batches = read.into_bytes();
            file.write_all_at(&batches, position)?;
            position += batches.len() as u64;
            from = next.ok_or_else(|| io::Error::other(format!("cannot read beyond offset {from}")))?;
        }
        file.sync_data()
    }

    /// Whether an operator has accepted a loss, and no timeline has begun since.
    pub(crate) fn needs_new_timeline(&self) -> bool {
        self.world.disk.exists(&self.dir().join(NEW_TIMELINE_MARK))
    }

    /// Closes this log, after the first snapshot of a new timeline was written into its directory.
    pub(crate) fn end_timeline(self, start: LogOffset) -> io::Result<()> {
        self.close().map_err(io::Error::other)?;
        let (world, dir) = (self.world.clone(), self.dir().to_owned());
        drop(self);
        abandoned::keep_previous_timeline(&world, &dir, start.offset)?;
        world.disk.write_file_atomic(&dir.join(format!("{:020}.log", start.offset)), b"")?;
        abandoned::remove_mark(&*world.disk, &dir.join(NEW_TIMELINE_MARK))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use base::World;
    use base::test_disk::{Call, Faults, Operation, TestDisk};
    use log::{BatchBuilder, RecordHeader};
    use std::sync::Arc;

    /// Fails each write to a copy after its first bytes.
    struct FailingCopy(io::ErrorKind);

    impl Faults for FailingCopy {
        fn intercept(&self, call: Call<'_>) -> io::Result<()> {
            let is_copy = call.path.extension().is_some_and(|it| it == "uncommitted");
            match call.operation {
                Operation::Write { .. } if is_copy => call.tear(10, self.0.into()),
                _ => call.perform(),
            }
        }
    }

    #[test]
    fn a_partial_copy_is_removed_only_if_it_has_filled_the_disk() {
        for (error, is_kept) in [(io::ErrorKind::StorageFull, false), (io::ErrorKind::Other, true)] {
            let dir = tempfile::tempdir().unwrap();
            let world = World { disk: Arc::new(TestDisk(Arc::new(FailingCopy(error)))), ..World::system() };
            let log = ZnodeLog::open(world, dir.path(), 1 << 20, 100, &|_| false, None).unwrap();
            let mut builder = BatchBuilder::new(0).leader_epoch(1);
            let no_headers: [RecordHeader<'_>; 0] = [];
            builder.append(0, None, Some(b"value".as_slice()), &no_headers).unwrap();
            log.append(&[builder.build().unwrap()]).unwrap();
            log.keep_uncommitted(0);
            let mut paths = std::fs::read_dir(log.dir()).unwrap().map(|entry| entry.unwrap().path());
            let has_copy = paths.any(|path| path.extension().is_some_and(|it| it == "uncommitted"));
            assert_eq!(has_copy, is_kept, "{error:?}");
        }
    }

    /// Appends batches of one record each, restarts, and asserts that the copy has all but the first.
    fn assert_copy_is_complete(segment_bytes: u32, batch_count: i64, value_bytes: usize) {
        let dir = tempfile::tempdir().unwrap();
        let open =
            || ZnodeLog::open(World::system(), dir.path(), segment_bytes, 100, &|_| false, None).unwrap();
        let (log, value) = (open(), vec![7; value_bytes]);
        let mut expected = Vec::new();
        for offset in 0..batch_count {
            let mut builder = BatchBuilder::new(offset).leader_epoch(1);
            let no_headers: [RecordHeader<'_>; 0] = [];
            builder.append(0, None, Some(value.as_slice()), &no_headers).unwrap();
            let batch = builder.build().unwrap();
            if offset > 0 {
                expected.extend_from_slice(&batch.to_bytes());
            }
            log.append(&[batch]).unwrap();
        }
        log.flush().unwrap();
        log.close().unwrap();
        drop(log);

        let log = open();
        log.keep_uncommitted(1);
        log.truncate_to(1).unwrap();
        let mut paths = std::fs::read_dir(log.dir()).unwrap().map(|entry| entry.unwrap().path());
        let path = paths.find(|path| path.extension().is_some_and(|it| it == "uncommitted")).unwrap();
        let copy = std::fs::read(path).unwrap();
        assert!(copy == expected, "the copy has {} of {} bytes", copy.len(), expected.len());
    }

    #[test]
    fn truncated_entries_are_copied_from_all_segments() {
        assert_copy_is_complete(4 << 10, 10, 1 << 10);
    }

    #[test]
    fn the_copy_of_truncated_entries_has_no_size_limit() {
        assert_copy_is_complete(64 << 20, 20, 1 << 20);
    }
}
