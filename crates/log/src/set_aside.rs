//! Keeps what a replica removes although it may have been committed, in files named `<offset>.log.<time>.set-aside` in its directory.
//!
//! Invariant: the records are durably set aside before they leave the log. Whole segments are renamed, so that needs neither space nor a
//! readable file. Tested in `crates/log/tests/suite/corruption.rs`.
use crate::error::LogError;
use crate::notice::Notice;
use crate::partition_log::Log;
use crate::scan::{Located, Step};
use crate::segment::{FileKind, Segment, with_suffix};
use base::reserve::Priority;
use base::{Disk, OpenMode};
use std::collections::BTreeMap;
use std::iter::once;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::atomic::Ordering;

pub(crate) const SUFFIX: &str = ".set-aside";
/// The suffix of a file that is being written; the next start removes it.
pub(crate) const PART_SUFFIX: &str = ".tmp";
/// How much is copied at once.
const COPY_BYTES: u64 = 1 << 20;

/// A file that was set aside.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct SetAsideFile {
    /// When, in milliseconds since 1970; the same for all files of one truncation.
    pub time_ms: i64,
    /// The file.
    pub path: PathBuf,
    /// Its size.
    pub bytes: u64,
}

impl Log {
    /// As [`Log::truncate_to`], for a follower: records that may have been committed are set aside. Returns the new log end offset.
    ///
    /// # Errors
    /// There is no space for the copy. The log is unchanged.
    pub fn truncate_and_set_aside(&self, offset: i64) -> Result<i64, LogError> {
        let (end, high_watermark) = (self.log_end_offset(), self.high_watermark());
        let first_removed = offset.max(self.log_start_offset());
        if first_removed < high_watermark {
            return self.set_aside_diverging(
                offset,
                "truncated below the high watermark: the leader lacks committed records",
            );
        }
        // After a crash the checkpointed high watermark is lower than the one that the last process knew.
        let keeps = first_removed < self.inherited_end();
        let to = self.truncate(offset, keeps.then(|| self.world.clock.wall_ms()))?;
        if to < end {
            tracing::info!(partition = %self.partition, end, to, set_aside = keeps, "truncated records that the leader does not have");
        }
        Ok(to)
    }

    /// The end of the records that an earlier process wrote. The high watermark may not show that they were acknowledged.
    pub fn inherited_end(&self) -> i64 {
        self.integrity.inherited_end.load(Ordering::Acquire)
    }

    /// Truncates records that were acknowledged or belong to another history. They are set aside, logged, counted and reported
    /// with [`Notice::RecordsSetAside`]. The earlier records of a transaction that loses its commit marker are copied too.
    /// Returns the new log end offset.
    ///
    /// # Errors
    /// There is no space for the copy. The log is unchanged.
    pub fn set_aside_diverging(&self, offset: i64, reason: &str) -> Result<i64, LogError> {
        base::mark!("log.diverging_records_are_set_aside");
        let (end, high_watermark) = (self.log_end_offset(), self.high_watermark());
        self.report_set_aside(offset, reason);
        let (time_ms, mut copies) = (self.world.clock.wall_ms(), Vec::new());
        let copied = self.copy_committed_transactions(offset, time_ms, &mut copies);
        let truncated = copied.and_then(|()| self.truncate(offset, Some(time_ms)));
        if truncated.is_err() && self.check_open().is_ok() && self.log_end_offset() == end {
            // The log is unchanged, and the next attempt makes its own copies.
            copies.iter().try_for_each(|path| self.remove_file(path))?;
        }
        let to = truncated?;
        self.integrity.committed_truncations.add(1);
        tracing::error!(
            partition = %self.partition, end, to, high_watermark, directory = %self.dir.display(),
            "{reason}. They are kept in .set-aside files"
        );
        Ok(to)
    }

    /// Logs, counts and reports that [`Log::restart_at`] is about to set acknowledged records aside.
    pub fn report_diverging(&self, reason: &str) {
        self.report_set_aside(self.log_start_offset(), reason);
        self.integrity.committed_truncations.add(1);
        tracing::error!(partition = %self.partition, directory = %self.dir.display(), "{reason}. The log is kept in .set-aside files");
    }

    /// Writes the notice for the records from `offset` on. It precedes their removal, so that a crash cannot hide that.
    pub fn report_set_aside(&self, offset: i64, reason: &str) {
        let (first, end) = (offset.max(self.log_start_offset()), self.log_end_offset());
        if first < end {
            let text =
                format!("offsets {first} to {} of {} were set aside ({reason})", end - 1, self.partition);
            Notice::RecordsSetAside.report(&self.world, &self.dir, &text);
        }
    }

    /// Reports that the log continues as leader without the acknowledged records that it had up to `former_end`.
    pub fn report_lost_records(&self, former_end: i64) {
        let (first, last) = (self.log_end_offset(), former_end - 1);
        let text =
            format!("offsets {first} to {last} of {} are lost, and new records reuse them", self.partition);
        self.integrity.committed_truncations.add(1);
        tracing::error!(directory = %self.dir.display(), "{text}: no in-sync replica has these acknowledged records");
        Notice::RecordsLost.report(&self.world, &self.dir, &text);
    }

    /// From where a corrupt log must be fetched again: the start of the corrupt segment. For a compacted log it is the log start, because the
    /// leader may have removed tombstones and markers that earlier records of this replica still need.
    #[inline]
    pub fn refetch_offset(&self) -> Option<i64> {
        let segment = self.segment_at(self.corrupt_offset()?)?;
        let base = if self.may_be_compacted() { 0 } else { segment.base_offset };
        Some(base.max(self.log_start_offset()))
    }

    /// Whether compaction may have removed earlier records because of those from `offset` on, so that the whole log must be fetched
    /// again if these are replaced. Compaction uses the records of the closed segments, and the outcomes of their transactions, whose
    /// markers can be in the active segment. If the log has copied gaps, any later record can have caused them.
    pub fn truncation_invalidates_compaction(&self, offset: i64) -> bool {
        if !self.may_be_compacted() {
            return false;
        }
        let active = self.active().base_offset;
        if offset < active || self.integrity.has_gaps_file.load(Ordering::Acquire) {
            return true;
        }
        // If the log cannot be read, any transaction may be affected.
        let Ok(reopened) = self.reopened_transactions(offset) else { return true };
        reopened.values().any(|first| *first < active)
    }

    /// The first offset of each transaction that begins below `offset` and has its marker at or after it, by producer ID.
    fn reopened_transactions(&self, offset: i64) -> Result<BTreeMap<i64, i64>, LogError> {
        let mut reopened = BTreeMap::new();
        for (id, entry) in &self.producers_at(offset)?.0 {
            if let Some(first) = entry.transaction_first_offset
                && self.producer(*id).and_then(|it| it.transaction_first_offset) != Some(first)
            {
                reopened.insert(*id, first);
            }
        }
        Ok(reopened)
    }

    /// Durably copies the local batches below `offset` of the transactions whose commit markers are at or after it, and adds the
    /// files to `copies`. The other history can abort these transactions, and compaction then removes their records. This does not
    /// depend on `cleanup.policy`, which the other history may have changed.
    fn copy_committed_transactions(
        &self,
        offset: i64,
        time_ms: i64,
        copies: &mut Vec<PathBuf>,
    ) -> Result<(), LogError> {
        let start = self.log_start_offset();
        if offset <= start || offset >= self.log_end_offset() {
            return Ok(());
        }
        let mut copy = || -> Result<(), LogError> {
            let mut committed = self.reopened_transactions(offset)?;
            for aborted in self.collect_aborted(offset, offset, false)? {
                committed.remove(&aborted.producer_id);
            }
            let Some(from) = committed.values().min().map(|first| start.max(*first)) else { return Ok(()) };
            for segment in self.segments_from(from).iter().filter(|it| it.base_offset < offset) {
                let batches = transaction_batches(segment, from..offset, &committed)?;
                let Some(first) = batches.first() else { continue };
                base::mark!("log.committed_transaction_is_set_aside");
                let size: u64 = batches.iter().map(|it| it.end() - it.position).sum();
                let _admission = self.admit(Priority::High, size)?;
                let aside = self.set_aside_path(first.header.base_offset, time_ms);
                let ranges = batches.iter().map(|it| it.position..it.end());
                copy_ranges(&*self.world.disk, segment, ranges, &aside)?;
                copies.push(aside);
                self.sync_dir()?;
            }
            Ok(())
        };
        match copy() {
            // A retry would fail again, and the replica could never follow its leader.
            Err(error @ LogError::Corrupt { .. }) => {
                tracing::warn!(
                    partition = %self.partition, offset, %error,
                    "cannot set aside the earlier records of the transactions that lose their markers"
                );
                Ok(())
            }
            result => result.map_err(|error| self.fail_unless_out_of_space(error)),
        }
    }

    /// Sets aside everything from `offset` on, which is a [`Log::refetch_offset`].
    pub fn set_corrupt_segments_aside(&self, offset: i64) -> Result<(), LogError> {
        let end = self.log_end_offset();
        if self.integrity.has_future_epoch.swap(false, Ordering::AcqRel) {
            self.report_set_aside(offset, "they include a leader epoch that the partition has not reached");
        }
        let to = self.truncate(offset, Some(self.world.clock.wall_ms()))?;
        self.integrity.committed_truncations.add(1);
        tracing::error!(
            partition = %self.partition, end, to, directory = %self.dir.display(),
            "truncated a corrupt replica to fetch it from the leader again. Its segments are kept in .set-aside files"
        );
        Ok(())
    }

    /// Durably sets aside batches that start at `offset` and are not in the local log, such as uploaded ones.
    pub fn set_aside_batches(&self, offset: i64, batches: &[u8], time_ms: i64) -> Result<(), LogError> {
        let _admission = self.admit(Priority::Low, batches.len() as u64)?;
        let path = self.set_aside_path(offset, time_ms);
        self.world
            .disk
            .write_file_atomic(&path, batches)
            .map_err(|error| LogError::io("writing", &path, error))
    }

    /// The files that were set aside in the log's directory.
    pub fn set_aside_files(&self) -> Result<Vec<SetAsideFile>, LogError> {
        if !self.integrity.has_set_aside.load(Ordering::Acquire) {
            return Ok(Vec::new());
        }
        let disk = &self.world.disk;
        let entries = disk.read_dir(&self.dir).map_err(|error| LogError::io("listing", &self.dir, error))?;
        let describe = |path: PathBuf| {
            let time_ms =
                path.file_name()?.to_str()?.strip_suffix(SUFFIX)?.rsplit_once('.')?.1.parse().ok()?;
            let bytes = disk.open(&path, OpenMode::Read).ok()?.length().ok()?;
            Some(SetAsideFile { time_ms, path, bytes })
        };
        Ok(entries.into_iter().filter_map(|entry| describe(entry.path)).collect())
    }

    fn set_aside_path(&self, offset: i64, mut time_ms: i64) -> PathBuf {
        self.integrity.has_set_aside.store(true, Ordering::Release);
        loop {
            let path = with_suffix(&FileKind::Log.path(&self.dir, offset), &format!(".{time_ms}{SUFFIX}"));
            if !self.world.disk.exists(&path) {
                return path;
            }
            time_ms += 1;
        }
    }

    /// Renames a segment's file if `time_ms` is given. The caller flushes the directory.
    pub(crate) fn rename_aside(&self, segment: &Segment, time_ms: Option<i64>) -> Result<(), LogError> {
        let Some(time_ms) = time_ms.filter(|_| segment.size() > 0) else { return Ok(()) };
        let aside = self.set_aside_path(segment.base_offset, time_ms);
        self.world.disk.rename(segment.path(), &aside).map_err(|error| segment.io("renaming", error))
    }

    /// Copies the end of a segment from the batch with `offset` on, durably.
    pub(crate) fn copy_aside(&self, segment: &Segment, offset: i64, time_ms: i64) -> Result<(), LogError> {
        let Some(first) = segment.locate(offset)? else { return Ok(()) };
        let _admission = self.admit(Priority::High, segment.size() - first.position)?;
        let aside = self.set_aside_path(first.header.base_offset, time_ms);
        copy_ranges(&*self.world.disk, segment, once(first.position..segment.size()), &aside)?;
        self.sync_dir()
    }
}

/// A segment's batches that end within `offsets` and belong to `transactions`, which has the first offset for each producer ID.
fn transaction_batches(
    segment: &Segment,
    offsets: Range<i64>,
    transactions: &BTreeMap<i64, i64>,
) -> Result<Vec<Located>, LogError> {
    let mut scan = segment.headers_from(offsets.start.max(segment.base_offset))?;
    let mut batches = Vec::new();
    loop {
        let found = match scan.step().map_err(|error| segment.read_error(scan.position(), error))? {
            Step::Found(found) if found.header.last_offset() < offsets.end => found,
            Step::Found(_) | Step::End => return Ok(batches),
            Step::Broken(reason) => return Err(LogError::corrupt(segment.path(), scan.position(), reason)),
        };
        let first = transactions.get(&found.header.producer_id);
        if first.is_some_and(|first| found.header.last_offset() >= offsets.start.max(*first)) {
            batches.push(found);
        }
    }
}

/// Copies ranges of a segment's file to a new file, which gets its name only when it is complete.
pub(crate) fn copy_ranges(
    disk: &dyn Disk,
    segment: &Segment,
    ranges: impl Iterator<Item = Range<u64>>,
    to: &Path,
) -> Result<(), LogError> {
    let part = with_suffix(to, PART_SUFFIX);
    let copy = || {
        let (file, mut piece) = (disk.open(&part, OpenMode::Truncate)?, Vec::new());
        let mut written = 0;
        for range in ranges {
            for position in range.clone().step_by(COPY_BYTES as usize) {
                piece.resize((range.end - position).min(COPY_BYTES) as usize, 0);
                segment.file().read_exact_at(&mut piece, position)?;
                file.write_all_at(&piece, written)?;
                written += piece.len() as u64;
            }
        }
        file.sync_data()?;
        disk.rename(&part, to)
    };
    copy().map_err(|error| {
        // It may have filled the disk. If it cannot be removed now, the next start removes it.
        let _removed = disk.remove_file(&part);
        segment.io("copying", error)
    })
}
