//! A segment: a `.log` file of batches with its indexes, for the offsets from its base to the next segment's.
//!
//! Invariant: the first `size` bytes of the file are complete batches in offset order. Readers never read past `size`, which is
//! published after the bytes are written. Appending needs the log's append lock; reading needs no lock.
//! Tested in `crates/log/tests/suite/recovery.rs`.
use crate::aborted::AbortedIndex;
use crate::config::LogConfig;
use crate::error::LogError;
use crate::header::{BatchHeader, HEADER_SIZE};
use crate::index::{Index, OffsetEntry, TimeEntry};
use crate::offset_checksum::OffsetChecksum;
use crate::piece::Piece;
use crate::read::ZeroCopyFile;
use crate::scan::{HeaderScan, Located, Step};
use crate::trusted::Trusted;
use crate::verify::VerifiedScan;
use base::{Clock, Disk, File, Mutex, OpenMode, World};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

mod check;
pub(crate) use check::BatchRequirements;

/// Suffix of files that await deletion.
pub(crate) const DELETED_SUFFIX: &str = ".deleted";
/// Suffix of a compaction's result before it is complete.
pub(crate) const CLEANED_SUFFIX: &str = ".cleaned";
/// Suffix of a complete compaction result that is being swapped in.
pub(crate) const SWAP_SUFFIX: &str = ".swap";

/// The kinds of files of a segment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum FileKind {
    Log,
    OffsetIndex,
    TimeIndex,
    /// Aborted transactions. Exists only if the segment has an abort marker.
    TransactionIndex,
    /// The producer snapshot at the base offset.
    Producers,
}

impl FileKind {
    pub(crate) const ALL: [FileKind; 5] = [
        FileKind::Log,
        FileKind::OffsetIndex,
        FileKind::TimeIndex,
        FileKind::TransactionIndex,
        FileKind::Producers,
    ];

    pub(crate) fn suffix(self) -> &'static str {
        match self {
            FileKind::Log => ".log",
            FileKind::OffsetIndex => ".index",
            FileKind::TimeIndex => ".timeindex",
            FileKind::TransactionIndex => ".txnindex",
            FileKind::Producers => ".snapshot",
        }
    }

    /// The kind and base offset of a file name without further suffix.
    pub(crate) fn parse(name: &str) -> Option<(FileKind, i64)> {
        let (digits, _) = name.split_at_checked(20)?;
        let kind = FileKind::ALL.into_iter().find(|kind| name[20..] == *kind.suffix())?;
        digits.bytes().all(|byte| byte.is_ascii_digit()).then_some(())?;
        Some((kind, digits.parse().ok()?))
    }

    /// The file's path in a partition directory.
    pub(crate) fn path(self, dir: &Path, base_offset: i64) -> PathBuf {
        dir.join(format!("{base_offset:020}{}", self.suffix()))
    }
}

/// A path with a suffix added to its name.
pub(crate) fn with_suffix(path: &Path, suffix: &str) -> PathBuf {
    let mut name = path.as_os_str().to_owned();
    name.push(suffix);
    PathBuf::from(name)
}

/// The largest timestamp of a segment, and the last offset of the first batch that has it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct MaxTimestamp {
    pub(crate) timestamp: i64,
    pub(crate) offset: i64,
}

struct Times {
    /// `None` until it was looked up in an old segment.
    max: Option<MaxTimestamp>,
    /// Largest timestamp of the first batch, from which the segment's age counts.
    first: Option<i64>,
}

/// A segment of a log.
pub(crate) struct Segment {
    pub(crate) base_offset: i64,
    pub(crate) offset_index: Index<OffsetEntry>,
    pub(crate) time_index: Index<TimeEntry>,
    pub(crate) aborted: AbortedIndex,
    /// The checksum of the base offsets, if its file exists.
    pub(crate) offset_checksum: Mutex<Option<OffsetChecksum>>,
    path: PathBuf,
    file: Arc<dyn File>,
    size: AtomicU64,
    /// The number of truncations, so that a file range located before a truncation is not sent after it.
    cuts: Arc<AtomicU64>,
    /// The end of the zero-filled region for future appends; at or below `size` if there is none.
    zeroed: AtomicU64,
    bytes_since_index: AtomicU64,
    times: Mutex<Times>,
    /// The monotonic time at which this process created or opened the segment.
    opened_ms: u64,
    pub(crate) trusted: Mutex<Trusted>,
    /// Whether everything, including the indexes, is fsynced.
    synced: AtomicBool,
    /// Whether its directory is known to have been fsynced since its creation.
    pub(crate) has_durable_name: AtomicBool,
    /// The kernel was advised to evict the file's pages below this position.
    forgotten: AtomicU64,
}

/// The same number on all supported systems.
const EIO: i32 = 5;

/// How many entries of an index are tried before the segment is read from its beginning.
const ENTRIES_TRIED: usize = 8;

/// The unit of page cache eviction: small enough that new writes reuse recently freed pages, large enough that its cost is
/// negligible.
const EVICT_BYTES: u64 = 4 << 20;

impl Segment {
    /// Opens a segment's files, or creates them. `suffix` is that of a compaction's result, else empty.
    pub(crate) fn open(
        world: &World,
        dir: &Path,
        base_offset: i64,
        suffix: &str,
    ) -> Result<Segment, LogError> {
        let path = with_suffix(&FileKind::TransactionIndex.path(dir, base_offset), suffix);
        Segment::open_listed(world, dir, base_offset, suffix, world.disk.exists(&path))
    }

    /// As [`Segment::open`], for a caller that has listed the directory. Most segments have no transaction index, and looking up
    /// a missing file makes the kernel search the directory.
    pub(crate) fn open_listed(
        world: &World,
        dir: &Path,
        base_offset: i64,
        suffix: &str,
        has_transaction_index: bool,
    ) -> Result<Segment, LogError> {
        let disk: &Arc<dyn Disk> = &world.disk;
        let path = with_suffix(&FileKind::Log.path(dir, base_offset), suffix);
        let index = |kind: FileKind| with_suffix(&kind.path(dir, base_offset), suffix);
        let file =
            disk.open(&path, OpenMode::ReadWrite).map_err(|error| LogError::io("opening", &path, error))?;
        let size = file.length().map_err(|error| LogError::io("opening", &path, error))?;
        Ok(Segment {
            base_offset,
            offset_index: Index::new(disk.clone(), index(FileKind::OffsetIndex)),
            time_index: Index::new(disk.clone(), index(FileKind::TimeIndex)),
            aborted: AbortedIndex::new(
                disk.clone(),
                index(FileKind::TransactionIndex),
                has_transaction_index,
            ),
            offset_checksum: Mutex::new(None),
            path,
            file,
            size: AtomicU64::new(size),
            cuts: Arc::default(),
            zeroed: AtomicU64::new(0),
            bytes_since_index: AtomicU64::new(0),
            times: Mutex::new(Times { max: None, first: None }),
            opened_ms: world.clock.monotonic_ms(),
            trusted: Mutex::new(Trusted::new(size, world.clock.monotonic_ms())),
            synced: AtomicBool::new(false),
            has_durable_name: AtomicBool::new(false),
            forgotten: AtomicU64::new(0),
        })
    }

    /// Creates the files of a new segment, whose `.log` takes `preallocate` bytes at once.
    pub(crate) fn create(
        world: &World,
        dir: &Path,
        base_offset: i64,
        suffix: &str,
        preallocate: Option<u64>,
    ) -> Result<Segment, LogError> {
        for kind in [FileKind::Log, FileKind::OffsetIndex, FileKind::TimeIndex] {
            let path = with_suffix(&kind.path(dir, base_offset), suffix);
            world
                .disk
                .open(&path, OpenMode::Truncate)
                .map_err(|error| LogError::io("creating", &path, error))?;
        }
        let segment = Segment::open(world, dir, base_offset, suffix)?;
        segment.aborted.trust_from(base_offset);
        segment.times.lock().max = Some(MaxTimestamp { timestamp: -1, offset: base_offset });
        if let Some(length) = preallocate {
            segment.file.set_len(length).map_err(|error| segment.io("extending", error))?;
        }
        Ok(segment)
    }

    pub(crate) fn path(&self) -> &Path {
        &self.path
    }

    pub(crate) fn file(&self) -> &dyn File {
        &*self.file
    }

    /// Bytes of whole batches.
    pub(crate) fn size(&self) -> u64 {
        self.size.load(Ordering::Acquire)
    }

    /// A handle for zero-copy sending from the file in its current state; `None` if the disk is not backed by OS files. Obtain
    /// the handle before locating the batches to send.
    pub(crate) fn lend(&self) -> Option<ZeroCopyFile> {
        Some(ZeroCopyFile {
            file: self.file.system_file()?,
            cuts: self.cuts.clone(),
            truncations_at_start: self.cuts.load(Ordering::Acquire),
        })
    }

    /// The time since this process created or opened the segment. Changes of the wall clock do not affect it.
    pub(crate) fn age_ms(&self, clock: &dyn Clock) -> i64 {
        clock.monotonic_ms().saturating_sub(self.opened_ms).cast_signed()
    }

    pub(crate) fn io(&self, action: &'static str, error: std::io::Error) -> LogError {
        LogError::io(action, &self.path, error)
    }

    /// A failed read. EIO is how a disk reports an unreadable sector, and a file system a wrong checksum.
    pub(crate) fn read_error(&self, position: u64, error: io::Error) -> LogError {
        match error.raw_os_error() {
            Some(EIO) => LogError::corrupt(&self.path, position, error),
            _ => self.io("reading", error),
        }
    }

    fn index_io(error: std::io::Error, path: &Path) -> LogError {
        LogError::io("writing", path, error)
    }

    /// Whether an offset can be written relative to the base, as indexes and batches need.
    pub(crate) fn covers(&self, offset: i64) -> bool {
        let relative = offset.checked_sub(self.base_offset);
        relative.is_some_and(|relative| (0..=i64::from(i32::MAX)).contains(&relative))
    }

    /// Appends batches with one vectored write. On an error the file may have a torn tail; the log must go offline.
    pub(crate) fn append(&self, pieces: &[Piece<'_>], index_interval: u64) -> Result<(), LogError> {
        self.write(pieces)?;
        self.publish(pieces, index_interval)
    }

    /// The first step of an append: writes the batches behind the end, where no reader looks yet.
    pub(crate) fn write(&self, pieces: &[Piece<'_>]) -> Result<(), LogError> {
        let start = self.size.load(Ordering::Relaxed);
        let (of_one, of_all): (_, Vec<_>);
        let slices = if let [piece] = pieces {
            of_one = piece.slices();
            &of_one[..]
        } else {
            of_all = pieces.iter().flat_map(Piece::slices).collect();
            &of_all[..]
        };
        self.synced.store(false, Ordering::Release);
        self.file.write_all_vectored_at(slices, start).map_err(|error| self.io("writing", error))
    }

    /// Removes what a failed [`Segment::write`] left behind the end, durably: it may contain whole batches that were rejected.
    pub(crate) fn discard_partial_write(&self) -> Result<(), LogError> {
        self.zeroed.store(0, Ordering::Relaxed);
        if self.length()? > self.size() { self.cut_tail() } else { Ok(()) }
    }

    /// The second step: indexes the written batches and moves the end behind them.
    pub(crate) fn publish(&self, pieces: &[Piece<'_>], index_interval: u64) -> Result<(), LogError> {
        let mut position = self.size.load(Ordering::Relaxed);
        for batch in pieces.iter().flat_map(|piece| piece.batches) {
            self.note_batch(batch.header(), position, index_interval)?;
            position += batch.size() as u64;
        }
        self.size.store(position, Ordering::Release);
        Ok(())
    }

    /// Extends the file with zeros once the batches have used up the previous ones. Overwriting zeros changes neither the file's
    /// size nor its blocks, so an fsync has no metadata to write. This is skipped if `appended` is a large fraction of the fill
    /// size, because zeros would then be half of all disk writes.
    pub(crate) fn zero_fill(&self, appended: u64, config: &LogConfig) -> Result<(), LogError> {
        let end = self.size();
        let is_worthwhile = appended <= config.zero_fill_bytes / ZERO_FILL_SHARE;
        if config.zero_fill_bytes == 0 || !is_worthwhile || end <= self.zeroed.load(Ordering::Relaxed) {
            return Ok(());
        }
        let until = end.saturating_add(config.zero_fill_bytes).min(config.segment_bytes);
        let mut at = end;
        while at < until {
            let length = (until - at).min(ZEROS.len() as u64);
            let zeros = ZEROS.get(..length as usize).unwrap_or(&ZEROS);
            match self.file.write_all_at(zeros, at) {
                Ok(()) => at += length,
                // Leave the remaining space for batches. The first one that doesn't fit reports the error.
                Err(error) if is_space_error(&error) => break,
                Err(error) => return Err(self.io("extending", error)),
            }
        }
        self.zeroed.store(at, Ordering::Relaxed);
        Ok(())
    }

    /// Adds the batch at `position` to the indexes and the timestamps.
    pub(crate) fn note_batch(
        &self,
        header: &BatchHeader,
        position: u64,
        index_interval: u64,
    ) -> Result<(), LogError> {
        let max = {
            let mut times = self.times.lock();
            times.first.get_or_insert(header.max_timestamp);
            let found = MaxTimestamp { timestamp: header.max_timestamp, offset: header.last_offset() };
            match times.max {
                Some(max) if max.timestamp >= found.timestamp => max,
                _ => *times.max.insert(found),
            }
        };
        let since = self.bytes_since_index.load(Ordering::Relaxed);
        let mut next_since = since + header.size() as u64;
        if since > index_interval {
            let relative_offset = self.relative(header.last_offset());
            self.offset_index
                .append(OffsetEntry { relative_offset, position: position as u32 })
                .map_err(|error| Segment::index_io(error, self.offset_index.path()))?;
            self.append_time(max)?;
            next_since = header.size() as u64;
        }
        self.bytes_since_index.store(next_since, Ordering::Relaxed);
        Ok(())
    }

    fn append_time(&self, max: MaxTimestamp) -> Result<(), LogError> {
        if max.timestamp < 0 {
            return Ok(());
        }
        self.time_index
            .append(TimeEntry { timestamp: max.timestamp, relative_offset: self.relative(max.offset) })
            .map_err(|error| Segment::index_io(error, self.time_index.path()))
    }

    fn relative(&self, offset: i64) -> u32 {
        (offset - self.base_offset).clamp(0, i64::from(i32::MAX)) as u32
    }

    /// Completes the indexes and releases preallocated space, when the segment stops being appended to.
    pub(crate) fn seal(&self) -> Result<(), LogError> {
        let max = self.max_timestamp()?;
        self.append_time(max)?;
        self.write_sparse_indexes()?;
        self.aborted.write()?;
        let size = self.size();
        if self.file.length().map_err(|error| self.io("reading", error))? > size {
            self.file.set_len(size).map_err(|error| self.io("truncating", error))?;
        }
        Ok(())
    }

    /// Writes the offset index and the time index. Without space their entries stay in memory; a file that lacks some only slows reads down.
    fn write_sparse_indexes(&self) -> Result<(), LogError> {
        self.offset_index
            .write_if_space()
            .map_err(|error| Segment::index_io(error, self.offset_index.path()))?;
        self.time_index.write_if_space().map_err(|error| Segment::index_io(error, self.time_index.path()))
    }

    /// Performs only the writes of [`Segment::sync`], so that a full disk can be distinguished from a failed fsync.
    pub(crate) fn write_before_sync(&self, sealed: bool) -> Result<(), LogError> {
        if sealed {
            self.offset_index.write().map_err(|error| Segment::index_io(error, self.offset_index.path()))?;
            self.time_index.write().map_err(|error| Segment::index_io(error, self.time_index.path()))?;
        }
        self.aborted.write()
    }

    /// Makes the log file durable.
    pub(crate) fn sync_records(&self) -> Result<(), LogError> {
        if self.synced.load(Ordering::Acquire) {
            return Ok(());
        }
        self.file.sync_data().map_err(|error| self.io("flushing", error))
    }

    /// Makes the log file and the aborted transactions durable, and the other indexes too if `sealed` (those of the active segment can be rebuilt).
    pub(crate) fn sync(&self, sealed: bool) -> Result<(), LogError> {
        if self.synced.load(Ordering::Acquire) {
            return Ok(());
        }
        self.sync_records()?;
        self.aborted.sync()?;
        if sealed {
            self.offset_index
                .sync()
                .map_err(|error| LogError::io("flushing", self.offset_index.path(), error))?;
            self.time_index
                .sync()
                .map_err(|error| LogError::io("flushing", self.time_index.path(), error))?;
            self.synced.store(true, Ordering::Release);
        }
        Ok(())
    }

    /// After a flush, evicts all but the last `keep` bytes from the page cache. Returns false if that was already done.
    pub(crate) fn evict_all_but(&self, keep: u64) -> bool {
        let end = self.size().saturating_sub(keep);
        // The kernel caches pages in size-aligned folios, and evicts only whole ones.
        let end = if keep == 0 { end } else { end - end % EVICT_BYTES };
        let from = self.forgotten.load(Ordering::Relaxed);
        if end > from {
            self.file.forget(from, end - from);
            self.forgotten.store(end, Ordering::Relaxed);
        }
        end > from
    }

    /// The largest timestamp; looked up once in a segment that was not written by this process.
    pub(crate) fn max_timestamp(&self) -> Result<MaxTimestamp, LogError> {
        if let Some(max) = self.times.lock().max {
            return Ok(max);
        }
        let last =
            self.time_index.last().map_err(|error| LogError::io("reading", self.time_index.path(), error))?;
        let known = match last {
            Some(entry) => self.max_timestamp_after(Some(self.max_of(&entry)))?,
            None => None,
        };
        let none = MaxTimestamp { timestamp: -1, offset: self.base_offset };
        let max = match known {
            Some(max) => max,
            None => {
                let scanned = self.max_timestamp_after(None)?.unwrap_or(none);
                match last.map(|entry| self.max_of(&entry)) {
                    // If the batches are corrupt, the index is right. Too low a value would hide records from searches, and expire them early.
                    Some(indexed) if indexed.timestamp > scanned.timestamp && !self.is_intact() => indexed,
                    _ => scanned,
                }
            }
        };
        Ok(*self.times.lock().max.get_or_insert(max))
    }

    fn is_intact(&self) -> bool {
        let mut scan = VerifiedScan::new(self, 0..self.size(), i64::MAX);
        std::iter::from_fn(|| scan.step().transpose()).all(|batch| batch.is_ok())
    }

    fn max_of(&self, entry: &TimeEntry) -> MaxTimestamp {
        MaxTimestamp {
            timestamp: entry.timestamp,
            offset: self.base_offset + i64::from(entry.relative_offset),
        }
    }

    /// The largest timestamp, given the largest one up to `known`'s offset. `None` if the batch there contradicts `known`, as
    /// after a bit flip.
    fn max_timestamp_after(&self, known: Option<MaxTimestamp>) -> Result<Option<MaxTimestamp>, LogError> {
        let mut max = None;
        let mut scan = self.headers_from(known.map_or(self.base_offset, |known| known.offset))?;
        while let Step::Found(found) = scan.step().map_err(|error| self.io("reading", error))? {
            let (timestamp, offset) = (found.header.max_timestamp, found.header.last_offset());
            if let Some(known) = known.filter(|known| max.is_none() && offset >= known.offset) {
                if known.timestamp != timestamp {
                    return Ok(None);
                }
                max = Some(known);
            } else if max.is_none_or(|max: MaxTimestamp| timestamp > max.timestamp)
                && (known.is_none() || max.is_some())
            {
                max = Some(MaxTimestamp { timestamp, offset });
            }
        }
        Ok(max)
    }

    /// An offset up to which everything is older than `timestamp`.
    pub(crate) fn older_until(&self, timestamp: i64) -> Result<i64, LogError> {
        let entry = self
            .time_index
            .floor(timestamp.saturating_sub(1))
            .map_err(|error| LogError::io("reading", self.time_index.path(), error))?;
        let Some(known) = entry.map(|entry| self.max_of(&entry)) else { return Ok(self.base_offset) };
        let is_true =
            self.locate(known.offset)?.is_some_and(|found| found.header.max_timestamp == known.timestamp);
        Ok(if is_true { known.offset } else { self.base_offset })
    }

    /// The time that the segment's age counts from: the first batch's largest timestamp.
    pub(crate) fn first_timestamp(&self) -> Result<Option<i64>, LogError> {
        if self.times.lock().first.is_none() {
            let mut scan = HeaderScan::new(self.file(), 0, self.size());
            if let Step::Found(found) = scan.step().map_err(|error| self.io("reading", error))? {
                self.times.lock().first = Some(found.header.max_timestamp);
            }
        }
        Ok(self.times.lock().first.filter(|first| *first >= 0))
    }

    /// Opens the index files, so that readers of a segment whose files are renamed find them.
    pub(crate) fn hold_indexes(&self) -> Result<(), LogError> {
        self.aborted.hold()?;
        self.offset_index.hold().map_err(|error| LogError::io("opening", self.offset_index.path(), error))?;
        self.time_index.hold().map_err(|error| LogError::io("opening", self.time_index.path(), error))
    }

    /// Closes the index files until they are used again, so that an idle log costs one descriptor.
    pub(crate) fn release_indexes(&self) -> Result<(), LogError> {
        self.aborted.release()?;
        self.offset_index.release().map_err(|error| Segment::index_io(error, self.offset_index.path()))?;
        self.time_index.release().map_err(|error| Segment::index_io(error, self.time_index.path()))
    }

    /// Whether an index has no room for another entry.
    pub(crate) fn index_is_full(&self, index_bytes: u64) -> Result<bool, LogError> {
        let count =
            |result: std::io::Result<u64>| result.map_err(|error| self.io("reading the index of", error));
        Ok(count(self.offset_index.count())? >= index_bytes / 8
            || count(self.time_index.count())? >= index_bytes / 12)
    }

    /// Scans headers from the index entry at or before `offset`. Indexes can be corrupt too, so entries that don't match the log
    /// are skipped.
    pub(crate) fn headers_from(&self, offset: i64) -> Result<HeaderScan<'_>, LogError> {
        let size = self.size();
        let mut below = offset - self.base_offset;
        for _ in 0..ENTRIES_TRIED {
            let entry = self
                .offset_index
                .floor(below)
                .map_err(|error| LogError::io("reading", self.offset_index.path(), error))?;
            let Some(entry) = entry else { break };
            let offsets = self.base_offset..=self.base_offset + i64::from(entry.relative_offset);
            let mut scan = HeaderScan::new(self.file(), u64::from(entry.position).min(size), size);
            if scan.begins_within(offsets).map_err(|error| self.io("reading", error))? {
                return Ok(scan);
            }
            below = i64::from(entry.relative_offset) - 1;
        }
        Ok(HeaderScan::new(self.file(), 0, size))
    }

    /// The first batch whose last offset is at least `offset`.
    pub(crate) fn locate(&self, offset: i64) -> Result<Option<Located>, LogError> {
        let mut scan = self.headers_from(offset)?;
        loop {
            match scan.step().map_err(|error| self.read_error(scan.position(), error))? {
                Step::Found(found) if found.header.last_offset() >= offset => return Ok(Some(found)),
                Step::Found(_) => {}
                Step::End => return Ok(None),
                Step::Broken(reason) => return Err(LogError::corrupt(&self.path, scan.position(), reason)),
            }
        }
    }

    /// The end position of the last complete batch that is below the offset `until` and ends at or before the position `limit`,
    /// and the offset for the next read. `first` is a batch that meets both conditions. Reads only the range between two index
    /// entries.
    pub(crate) fn end_below(&self, first: &Located, limit: u64, until: i64) -> Result<(u64, i64), LogError> {
        let belongs = |entry: &OffsetEntry| {
            u64::from(entry.position) <= limit && self.base_offset + i64::from(entry.relative_offset) < until
        };
        let entry = self
            .offset_index
            .last_while(belongs)
            .map_err(|error| LogError::io("reading", self.offset_index.path(), error))?;
        let mut end = (first.end(), first.header.next_offset());
        let from = entry.map_or(end.0, |entry| u64::from(entry.position).max(end.0));
        let mut scan = HeaderScan::new(self.file(), from, self.size());
        // A corrupt batch is reported by the read that starts there.
        while let Step::Found(found) = scan.step().map_err(|error| self.io("reading", error))? {
            if found.header.last_offset() >= until || found.end() > limit {
                if found.position > end.0 {
                    end = (found.position, found.header.base_offset);
                }
                break;
            }
            end = (found.end(), found.header.next_offset());
        }
        Ok(end)
    }

    /// The offset after the last batch.
    pub(crate) fn next_offset(&self) -> Result<i64, LogError> {
        let last = self
            .offset_index
            .last()
            .map_err(|error| LogError::io("reading", self.offset_index.path(), error))?;
        let from = last.map_or(self.base_offset, |entry| self.base_offset + i64::from(entry.relative_offset));
        let mut next = self.base_offset;
        let mut scan = self.headers_from(from)?;
        loop {
            match scan.step().map_err(|error| self.io("reading", error))? {
                Step::Found(found) => next = found.header.next_offset(),
                Step::End => return Ok(next),
                Step::Broken(reason) => return Err(LogError::corrupt(&self.path, scan.position(), reason)),
            }
        }
    }

    /// Keeps what was lent so far from being sent.
    pub(crate) fn note_cut(&self) {
        self.cuts.fetch_add(1, Ordering::AcqRel);
    }

    /// Truncates the file to the end of the segment and fsyncs it.
    pub(crate) fn cut_tail(&self) -> Result<(), LogError> {
        self.file.set_len(self.size()).map_err(|error| self.io("truncating", error))?;
        self.file.sync_data().map_err(|error| self.io("flushing", error))
    }

    /// Removes the batch that contains `offset` and everything after it.
    pub(crate) fn truncate_to(&self, offset: i64) -> Result<(), LogError> {
        let Some(found) = self.locate(offset)? else { return Ok(()) };
        let base = found.header.base_offset;
        let beyond = |relative: u32| self.base_offset + i64::from(relative) >= base;
        self.offset_index
            .truncate_while(|entry| {
                beyond(entry.relative_offset) || u64::from(entry.position) >= found.position
            })
            .map_err(|error| Segment::index_io(error, self.offset_index.path()))?;
        self.time_index
            .truncate_while(|entry| beyond(entry.relative_offset))
            .map_err(|error| Segment::index_io(error, self.time_index.path()))?;
        self.aborted.truncate_to(base)?;
        self.size.store(found.position, Ordering::Release);
        self.zeroed.store(0, Ordering::Relaxed);
        self.synced.store(false, Ordering::Release);
        self.note_cut();
        self.file.set_len(found.position).map_err(|error| self.io("truncating", error))?;
        self.bytes_since_index.store(0, Ordering::Relaxed);
        let mut times = self.times.lock();
        times.max = (found.position == 0).then_some(MaxTimestamp { timestamp: -1, offset: self.base_offset });
        if found.position == 0 {
            times.first = None;
        }
        Ok(())
    }

    /// Reads up to `length` bytes from `position`; fewer if the file ends or was truncated concurrently.
    pub(crate) fn read(&self, position: u64, length: usize) -> Result<bytes::Bytes, LogError> {
        base::read_buffers::read(length, |buffer| {
            while buffer.len() < length {
                let (left, from) = (length - buffer.len(), position + buffer.len() as u64);
                match self.file.append_to(buffer, left, from) {
                    Ok(0) => break,
                    Ok(_) => {}
                    Err(error) if error.kind() == std::io::ErrorKind::Interrupted => {}
                    Err(error) => return Err(self.read_error(from, error)),
                }
            }
            Ok(())
        })
    }
}

pub(crate) fn is_space_error(error: &io::Error) -> bool {
    matches!(
        error.kind(),
        io::ErrorKind::StorageFull | io::ErrorKind::FileTooLarge | io::ErrorKind::QuotaExceeded
    )
}

/// Zero-filling is skipped after an append that is larger than the fill size divided by this.
const ZERO_FILL_SHARE: u64 = 8;
/// The buffer from which zeros are written, one chunk at a time.
static ZEROS: [u8; 64 << 10] = [0; 64 << 10];

/// The smallest segment that can hold a batch at all.
pub(crate) const SEGMENT_SIZE_MIN: u64 = HEADER_SIZE as u64;
