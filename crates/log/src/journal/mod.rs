//! The journal of a log directory, in which one fsync makes small appends to many logs durable.
//!
//! Each partition is a file, and an fsync costs about as much as copying 128 KiB. Smaller appends are therefore also written to the
//! journal, as one record batch for each group commit, and their segments are flushed later by a checkpoint. `entry` has the
//! format. After a crash, `replay` writes back what the segments lack. A clean shutdown leaves no journal.
//!
//! A full file is reused after its checkpoint, because overwriting allocates neither blocks nor pages. Each batch has the number of its
//! file as its timestamp, which the CRC covers, so that a replay ends where the earlier content begins.
//!
//! Invariants: a file is removed only after the segments of its entries are fsynced, and after all older files. A log cancels its
//! entries before it changes or replaces bytes of a segment. If the journal is full or fails, it makes nothing durable, and the
//! segments must be fsynced instead. Tested in `crates/log/tests/suite/journal.rs`.
mod entry;
mod replay;

use entry::Entry;
pub(crate) use entry::Predecessor;
pub(crate) use replay::replay;

use crate::batch::Batch;
use crate::builder::BatchBuilder;
use crate::error::LogError;
use crate::load::remove_file;
use crate::partition_log::Log;
use base::reserve::{Priority, Reserve};
use base::{File, Mutex, OpenMode, World};
use std::io::{self, IoSlice};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};
use uuid::Uuid;

/// The name of a file, before its number.
const PREFIX: &str = ".zoolog_journal_";
/// The name of a file that waits to be reused. Its content has no meaning.
const SPARE: &str = ".zoolog_journal_spare";
/// The size at which a file is closed, unless the disk is small.
const FILE_BYTES_MAX: u64 = 32 << 20;
/// A file is also closed when it has this fraction of its file system.
const DISK_SHARE: u64 = 512;
/// While this many closed files wait for a checkpoint, the journal is full.
const CLOSED_FILES_MAX: usize = 2;
/// Zeros that are written ahead of small groups. An fsync after overwriting them has no metadata to write.
static ZEROS: [u8; 256 << 10] = [0; 256 << 10];
/// No zeros follow a group that is larger than their size divided by this.
const ZEROS_SHARE: u64 = 8;

/// The journal of one log directory.
pub struct Journal {
    world: World,
    dir: PathBuf,
    reserve: Option<Arc<Reserve>>,
    file_bytes_max: u64,
    is_enabled: AtomicBool,
    /// Held for a whole group commit, so that no cancellation overtakes an entry.
    files: Mutex<Files>,
    /// Held by the running checkpoint.
    checkpointing: Mutex<()>,
}

/// The files that may exist, oldest first.
#[derive(Default)]
struct Files {
    /// The number of the oldest file.
    first: u64,
    /// For each file, the logs that have entries in it.
    logs: Vec<Vec<Weak<Log>>>,
    /// The newest file, unless it is closed.
    open: Option<OpenFile>,
    /// The last file that was closed because it was full, unless the journal is to be emptied.
    reusable: Option<u64>,
    has_spare: bool,
}

struct OpenFile {
    file: Arc<dyn File>,
    size: u64,
    /// The length of the file, which has zeros or earlier content beyond `size`.
    allocated: u64,
}

/// A log's part of the journal.
pub(crate) struct Membership {
    journal: Arc<Journal>,
    key: Vec<u8>,
    state: Mutex<MemberState>,
}

#[derive(Default)]
struct MemberState {
    /// The appends since the last commit or fsync.
    pending: Option<Entry>,
    /// The newest file with an entry that is not cancelled.
    last_file: Option<u64>,
}

impl Files {
    fn closed_count(&self) -> usize {
        self.logs.len() - usize::from(self.open.is_some())
    }

    /// Closes the newest file, and gives up the spare one.
    fn close(&mut self) {
        (self.open, self.reusable) = (None, None);
    }

    /// The number of the file that gets the next write.
    fn current(&self) -> u64 {
        self.first + self.closed_count() as u64
    }
}

impl Journal {
    /// A disabled journal for a directory without journal files.
    pub(crate) fn new(world: World, dir: &Path) -> Journal {
        let share = world.disk.space(dir).map_or(u64::MAX, |space| space.total / DISK_SHARE);
        Journal {
            reserve: world.disk.reserve(dir),
            world,
            dir: dir.to_owned(),
            file_bytes_max: share.min(FILE_BYTES_MAX),
            is_enabled: AtomicBool::new(false),
            files: Mutex::default(),
            checkpointing: Mutex::default(),
        }
    }

    /// Lets the logs use the journal from now on.
    pub fn enable(&self) {
        self.is_enabled.store(true, Ordering::Relaxed);
    }

    /// Makes the small appends to these logs durable with one fsync. A log whose [`Log::durable_offset`] does not advance needs
    /// [`Log::sync_records`]. Returns whether a file was closed, so that a checkpoint is due.
    pub fn commit<'a>(&self, logs: impl IntoIterator<Item = &'a Arc<Log>>) -> bool {
        let mut files = self.files.lock();
        let closed_before = files.closed_count();
        let entries: Vec<_> = logs.into_iter().filter_map(|log| Some((log, log.take_entry()?))).collect();
        if entries.is_empty() || closed_before >= CLOSED_FILES_MAX {
            return false;
        }
        if self.reserve.as_ref().is_some_and(|reserve| reserve.is_stopped(Priority::Low)) {
            // The remaining space is for the segments.
            files.close();
        } else if let Err(error) = self.write_entries(&mut files, &entries) {
            base::mark!("log.journal_write_fails");
            tracing::warn!(%error, "flushing the partitions separately, because the journal cannot be written");
        } else {
            for (log, (_, entry)) in entries {
                log.durable.fetch_max(entry.offsets.end, Ordering::AcqRel);
            }
        }
        files.closed_count() > closed_before
    }

    fn write_entries(
        &self,
        files: &mut Files,
        entries: &[(&Arc<Log>, (&Membership, Entry))],
    ) -> Result<(), LogError> {
        let (number, mut new_logs) = (files.current(), Vec::new());
        // Before the write, because even a failed one can leave the entries on the disk.
        for (log, (member, _)) in entries {
            if member.state.lock().last_file.replace(number) != Some(number) {
                new_logs.push(Arc::downgrade(log));
            }
        }
        let records = entries.iter().map(|(_, (member, entry))| (&member.key[..], Some(&entry.value[..])));
        let written = self.append(files, records);
        files.logs[(number - files.first) as usize].extend(new_logs);
        written
    }

    /// Appends records to the current file, which exists afterwards, and fsyncs them. A failure closes the file, because a replay
    /// ends at a torn write.
    fn append<'a>(
        &self,
        files: &mut Files,
        records: impl Iterator<Item = (&'a [u8], Option<&'a [u8]>)> + Clone,
    ) -> Result<(), LogError> {
        let number = files.current();
        let (path, open) = (self.path(number), files.open.take());
        if open.is_none() {
            files.logs.push(Vec::new());
        }
        let write = || {
            let batch = batch_of(number, records).map_err(io::Error::other)?;
            let mut open = open.map_or_else(|| self.create(&path, &mut files.has_spare), Ok)?;
            self.write(&mut open, &batch).map(|()| open)
        };
        let open = write().map_err(|error| LogError::io("writing", &path, error))?;
        if open.size < self.file_bytes_max {
            files.open = Some(open);
        } else {
            files.reusable = Some(number);
        }
        Ok(())
    }

    fn create(&self, path: &Path, has_spare: &mut bool) -> io::Result<OpenFile> {
        let mode = if std::mem::take(has_spare) {
            self.world.disk.rename(&self.dir.join(SPARE), path)?;
            OpenMode::ReadWrite
        } else {
            OpenMode::Truncate
        };
        let file = self.world.disk.open(path, mode)?;
        self.world.disk.sync_dir(&self.dir)?;
        Ok(OpenFile { allocated: file.length()?, file, size: 0 })
    }

    fn write(&self, open: &mut OpenFile, batch: &Batch) -> io::Result<()> {
        let (size, fill) = (batch.size() as u64, self.file_bytes_max.min(ZEROS.len() as u64));
        let end = open.size + size;
        let zeros =
            if end > open.allocated && size <= fill / ZEROS_SHARE { &ZEROS[..fill as usize] } else { &[] };
        let allocated = open.allocated.max(end + zeros.len() as u64);
        let admit = |reserve| Reserve::admit(reserve, Priority::High, allocated - open.allocated);
        let _admission =
            self.reserve.as_deref().map(|it| admit(it).ok_or(io::ErrorKind::StorageFull)).transpose()?;
        open.file
            .write_all_vectored_at(&[batch.head(), &batch.body()[..], zeros].map(IoSlice::new), open.size)?;
        open.file.sync_data()?;
        (open.size, open.allocated) = (end, allocated);
        Ok(())
    }

    /// Closes the newest file, so that the next checkpoint removes all files.
    pub fn close_file(&self) {
        self.files.lock().close();
    }

    /// Removes the closed files, if `sync` reports that [`Log::sync_records`] has succeeded for all their logs. Otherwise the files
    /// stay for the replay at the next start.
    pub fn checkpoint(&self, sync: impl FnOnce(Vec<Arc<Log>>) -> bool) -> Result<(), LogError> {
        let _checkpointing = self.checkpointing.lock();
        let (numbers, mut logs) = {
            let files = self.files.lock();
            let logs = files.logs[..files.closed_count()].iter().flatten();
            // A log that no longer exists was closed or deleted.
            (files.first..files.current(), logs.filter_map(Weak::upgrade).collect::<Vec<_>>())
        };
        logs.sort_by(|one, other| one.partition.cmp(&other.partition));
        logs.dedup_by(|one, other| Arc::ptr_eq(one, other));
        self.remove_unwanted_spare()?;
        if numbers.is_empty() || !sync(logs) {
            return Ok(());
        }
        for number in numbers {
            let is_spare = self.retire(number)?;
            let mut files = self.files.lock();
            files.has_spare |= is_spare;
            debug_assert!(files.first == number, "journal files are removed out of order");
            files.logs.remove(0);
            files.first += 1;
        }
        Ok(())
    }

    fn remove_unwanted_spare(&self) -> Result<(), LogError> {
        let is_unwanted = {
            let mut files = self.files.lock();
            files.reusable.is_none() && std::mem::take(&mut files.has_spare)
        };
        if is_unwanted { remove_file(&self.world, &self.dir.join(SPARE)) } else { Ok(()) }
    }

    /// Removes a file durably, or renames it. Returns whether it has become the spare one.
    fn retire(&self, number: u64) -> Result<bool, LogError> {
        let path = self.path(number);
        let is_wanted = {
            let files = self.files.lock();
            files.reusable == Some(number) && !files.has_spare
        };
        if is_wanted && self.world.disk.rename(&path, &self.dir.join(SPARE)).is_ok() {
            self.world
                .disk
                .sync_dir(&self.dir)
                .map_err(|error| LogError::io("flushing", &self.dir, error))?;
            return Ok(true);
        }
        remove(&self.world, &self.dir, &path).map(|()| false)
    }

    fn path(&self, number: u64) -> PathBuf {
        self.dir.join(format!("{PREFIX}{number}"))
    }
}

fn batch_of<'a>(
    number: u64,
    mut records: impl Iterator<Item = (&'a [u8], Option<&'a [u8]>)> + Clone,
) -> Result<Batch, crate::builder::BuildError> {
    /// More than the lengths and deltas of a record need.
    const RECORD_OVERHEAD: usize = 24;
    let mut builder = BatchBuilder::new(0);
    let size =
        |(key, value): (&[u8], Option<&[u8]>)| RECORD_OVERHEAD + key.len() + value.map_or(0, <[u8]>::len);
    builder.reserve(records.clone().map(size).sum());
    records.try_for_each(|(key, value)| builder.append(number.cast_signed(), Some(key), value, &[]))?;
    builder.build()
}

/// Removes a file durably, so that it cannot outlive a later one that cancels its entries.
fn remove(world: &World, dir: &Path, path: &Path) -> Result<(), LogError> {
    remove_file(world, path)?;
    world.disk.sync_dir(dir).map_err(|error| LogError::io("flushing", dir, error))
}

impl Log {
    /// Lets [`Journal::commit`] make small appends durable while `flush.messages` is 1.
    pub fn use_journal(&self, journal: &Arc<Journal>, topic_id: Uuid) {
        let key = entry::key(topic_id, &self.partition);
        self.journal.get_or_init(|| Membership { journal: journal.clone(), key, state: Mutex::default() });
    }

    /// Whether [`Journal::commit`] can advance the durable offset.
    pub fn fits_journal(&self) -> bool {
        let continues = |entry: &Entry| entry.offsets.start <= self.durable_offset();
        self.journal.get().is_some_and(|member| member.state.lock().pending.as_ref().is_some_and(continues))
    }

    fn take_entry(&self) -> Option<(&Membership, Entry)> {
        let member = self.journal.get()?;
        let entry = member.state.lock().pending.take()?;
        (entry.offsets.start <= self.durable_offset()).then_some((member, entry))
    }

    /// Copies appended batches for the next commit, if they are small. Batches without a known predecessor are not.
    pub(crate) fn copy_for_journal(&self, previous: Option<Predecessor>, batches: &[Batch]) {
        let Some(member) = self.journal.get().filter(|it| it.journal.is_enabled.load(Ordering::Relaxed))
        else {
            return;
        };
        let pending = &mut member.state.lock().pending;
        let entry = pending.take();
        *pending = previous.and_then(|previous| Entry::extend(entry, &previous, batches));
    }

    /// Drops the copies of appends that an fsync of the segments is about to cover.
    pub(crate) fn drop_journal_copies(&self) {
        if let Some(member) = self.journal.get() {
            member.state.lock().pending = None;
        }
    }

    /// Keeps a replay from writing to this log's segments, which are about to change. The append lock and the flush lock are held.
    pub(crate) fn cancel_journal_entries(&self) -> Result<(), LogError> {
        let Some(member) = self.journal.get() else { return Ok(()) };
        let files = member.journal.files.lock();
        self.drop_journal_copies();
        let last_file = member.state.lock().last_file.filter(|last| *last >= files.first);
        drop(files);
        if last_file.is_none() {
            return Ok(());
        }
        base::mark!("log.journal_entries_are_cancelled");
        self.sync_segments()?;
        let cancellation = std::iter::once((&member.key[..], None));
        let written = member.journal.append(&mut member.journal.files.lock(), cancellation);
        written.map_err(|error| self.fail_unless_out_of_space(error))?;
        member.state.lock().last_file = None;
        Ok(())
    }
}
