//! A simulated in-memory disk: the visible content of files, the part that would survive a power loss, and injected faults.
//!
//! Invariants: a write is visible immediately and durable only after `sync_data`. Creating, renaming or removing a file is
//! durable only after `sync_dir` of its directory. Killing a process loses nothing. A power loss drops all or part of what was
//! not durable, at sector granularity. A [`SimDisk`] belongs to one incarnation of a node, and all its operations fail once that
//! has ended.
use super::damage::ZNODES;
use super::executor::block_for;
use super::node::DATA;
use super::random::SeededRandom;
use base::{
    Disk, File, Mutex, OpenMode,
    disk::{Entry, Space},
};
use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, IoSlice};
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// The unit of atomic writes. A torn write ends at a sector boundary.
const SECTOR: usize = 512;
/// The size of the file system.
const TOTAL_BYTES: u64 = 1 << 40;
/// Hosts number their first disks below this, so a new disk has an identity that no other has had.
const HOSTS_MAX: u64 = 1_000;
/// The suffix that a segment of the znode log gets when a snapshot replaces it.
const ARCHIVED_SUFFIX: &str = ".log.history";

/// The storage device and its files.
#[derive(Clone, Default)]
pub(super) struct Medium {
    files: BTreeMap<u64, Content>,
    next_file: u64,
    /// Paths as processes see them.
    names: BTreeMap<PathBuf, u64>,
    /// Paths as they would be after a loss of power.
    durable_names: BTreeMap<PathBuf, u64>,
    dirs: BTreeSet<PathBuf>,
    /// Directory changes that no `sync_dir` has covered, oldest first.
    pending_names: Vec<NameChange>,
    /// The segments of the znode log that were archived since the last power loss, oldest first.
    archived: Vec<u64>,
    locked: BTreeSet<PathBuf>,
    /// The incarnation that may use the disk.
    run: u64,
    pending_faults: PendingFaults,
    /// The space that another program leaves for all files together.
    capacity: Option<u64>,
    /// What [`Disk::file_id`] returns. A volume snapshot keeps it, and a copy of the files gets another.
    pub(super) identity: u64,
    /// Counts changes, so that results computed from the files can be reused.
    version: u64,
}

/// How long reads, writes and flushes of partition files take, in milliseconds.
#[derive(Clone, Copy, Debug)]
pub(super) enum Latency {
    /// Every call.
    Slow(u64),
    /// The next call.
    HangsOnce(u64),
}

/// The faults that are about to be injected.
#[derive(Clone, Debug, Default)]
pub(super) struct PendingFaults {
    /// The next write fails.
    pub(super) write_fails: bool,
    /// The next flush fails, and what it should have flushed is lost.
    pub(super) sync_fails: bool,
    /// Every write that would make a file longer fails.
    pub(super) full: bool,
    /// The process crashes during the operation that follows this many operations.
    pub(super) dies_after: Option<u64>,
    pub(super) latency: Option<Latency>,
}

impl PendingFaults {
    /// Whether an injected fault may make an operation fail.
    pub(super) fn is_planted(&self) -> bool {
        self.write_fails || self.sync_fails || self.full
    }
}

#[derive(Clone, Default)]
struct Content {
    /// The content that reads return.
    cached: Vec<u8>,
    durable: Vec<u8>,
    /// Writes since the last flush, oldest first.
    dirty: Vec<Dirty>,
    /// The position, the value and the flipped bits of each corrupt byte.
    flips: Vec<(usize, u8, u8)>,
}

#[derive(Clone)]
enum Dirty {
    Write { at: usize, length: usize },
    Length(usize),
}

#[derive(Clone)]
enum NameChange {
    Set(PathBuf, u64),
    Remove(PathBuf),
    Rename(PathBuf, PathBuf),
    RemoveAll(PathBuf),
}

impl NameChange {
    /// The directory whose fsync makes the change durable.
    fn dir(&self) -> Option<&Path> {
        match self {
            NameChange::Set(path, _)
            | NameChange::Remove(path)
            | NameChange::Rename(_, path)
            | NameChange::RemoveAll(path) => path.parent(),
        }
    }

    fn apply(&self, names: &mut BTreeMap<PathBuf, u64>) {
        match self {
            NameChange::Set(path, file) => {
                names.insert(path.clone(), *file);
            }
            NameChange::Remove(path) => {
                names.remove(path);
            }
            NameChange::Rename(from, to) => {
                for path in within(names, from) {
                    let file = names.remove(&path).expect("it was just listed");
                    let rest = path.strip_prefix(from).expect("it is within the directory");
                    // Joining an empty rest would add a slash.
                    let path = if rest.as_os_str().is_empty() { to.clone() } else { to.join(rest) };
                    names.insert(path, file);
                }
            }
            NameChange::RemoveAll(path) => {
                for path in within(names, path) {
                    names.remove(&path);
                }
            }
        }
    }
}

/// The path itself and everything below it.
fn within(names: &BTreeMap<PathBuf, u64>, top: &Path) -> Vec<PathBuf> {
    names
        .range(top.to_owned()..)
        .take_while(|(path, _)| path.starts_with(top))
        .map(|(path, _)| path.clone())
        .collect()
}

impl Content {
    fn write(&mut self, at: usize, bytes: &[u8]) {
        if self.cached.len() < at + bytes.len() {
            resize(&mut self.cached, at + bytes.len());
        }
        self.cached[at..at + bytes.len()].copy_from_slice(bytes);
        self.flips.retain(|(flipped, ..)| !(at..at + bytes.len()).contains(flipped));
        self.dirty.push(Dirty::Write { at, length: bytes.len() });
    }

    fn flush(&mut self) {
        for change in std::mem::take(&mut self.dirty) {
            persist(&mut self.durable, &self.cached, &change, usize::MAX);
        }
        self.durable.truncate(self.cached.len());
    }

    /// Applies a power loss to the unflushed writes.
    fn lose_power(&mut self, rng: &mut SeededRandom) {
        let dirty = std::mem::take(&mut self.dirty);
        let (whole, torn) = (rng.index(dirty.len() + 1), rng.chance(500));
        // Either a prefix of the writes survives, the last one possibly torn, or an arbitrary subset does.
        let any = rng.chance(300);
        for (index, change) in dirty.iter().enumerate() {
            let survives = if any { rng.chance(500) } else { index < whole };
            if survives {
                persist(&mut self.durable, &self.cached, change, usize::MAX);
            } else if torn && !any && index == whole {
                let sectors = rng.index(8);
                persist(&mut self.durable, &self.cached, change, sectors * SECTOR);
            }
        }
        self.cached = self.durable.clone();
    }
}

/// As `Vec::resize`, which is slow in a debug build.
fn resize(bytes: &mut Vec<u8>, length: usize) {
    bytes.truncate(length);
    bytes.extend_from_slice(&vec![0; length - bytes.len()]);
}

/// Makes one change durable, but at most its first `limit` bytes, up to a sector boundary.
fn persist(durable: &mut Vec<u8>, cached: &[u8], change: &Dirty, limit: usize) {
    match *change {
        Dirty::Length(length) => resize(durable, length),
        Dirty::Write { at, length } => {
            let mut end = at + length;
            if limit < length {
                end = (at + limit) / SECTOR * SECTOR;
            }
            // A later length change may have truncated the written range.
            let end = end.min(cached.len());
            if end > at {
                if durable.len() < end {
                    resize(durable, end);
                }
                durable[at..end].copy_from_slice(&cached[at..end]);
            }
        }
    }
}

impl Medium {
    /// The process has ended, which releases its locks. None of its writes are lost.
    pub(super) fn process_ended(&mut self) {
        self.run += 1;
        self.version += 1;
        self.locked.clear();
        self.pending_faults = PendingFaults::default();
    }

    /// Simulates a power loss: data that was not durable is lost or torn.
    pub(super) fn lose_power(&mut self, rng: &mut SeededRandom) {
        self.process_ended();
        let kept = rng.index(self.pending_names.len() + 1);
        for change in self.pending_names.drain(..).take(kept) {
            change.apply(&mut self.durable_names);
        }
        self.pending_names.clear();
        self.archived.clear();
        self.names = self.durable_names.clone();
        self.dirs.extend(self.names.keys().filter_map(|path| path.parent().map(Path::to_owned)));
        let loses_all = rng.chance(300);
        let named: BTreeSet<u64> = self.names.values().copied().collect();
        self.files.retain(|file, _| named.contains(file));
        for content in self.files.values_mut() {
            if loses_all {
                content.dirty.clear();
            }
            content.lose_power(rng);
        }
    }

    /// Replaces the disk with an empty one. The process that used it must have ended.
    pub(super) fn replace(&mut self) {
        self.restore_medium(Medium { identity: self.identity + HOSTS_MAX, ..Medium::default() });
    }

    /// Restores an earlier state of the disk.
    pub(super) fn restore_medium(&mut self, before: Medium) {
        *self = Medium { run: self.run, version: self.version, capacity: None, ..before };
        self.process_ended();
    }

    /// Replaces a directory with that of another disk.
    pub(super) fn copy_directory(&mut self, from: &Medium, dir: &Path) {
        NameChange::RemoveAll(dir.to_owned()).apply(&mut self.names);
        for path in within(&from.names, dir) {
            self.next_file += 1;
            self.files.insert(self.next_file, from.files[&from.names[&path]].clone());
            self.names.insert(path, self.next_file);
        }
        self.pending_names.clear();
        self.durable_names = self.names.clone();
    }

    /// Another program takes all space except this much, or frees what it took.
    pub(super) fn set_usable(&mut self, bytes: Option<u64>) {
        self.capacity = bytes.map(|bytes| self.used() + bytes);
    }

    fn used(&self) -> u64 {
        self.names.values().map(|file| self.files[file].cached.len() as u64).sum()
    }

    pub(super) fn usable(&self) -> u64 {
        self.capacity.map_or(TOTAL_BYTES / 2, |capacity| capacity.saturating_sub(self.used()))
    }

    pub(super) fn version(&self) -> u64 {
        self.version
    }

    /// The kernel writes a file's dirty pages.
    pub(super) fn write_back(&mut self, path: &Path) {
        if let Some(content) = self.names.get(path).and_then(|file| self.files.get_mut(file)) {
            content.flush();
        }
    }

    /// The content of a file before its first flipped bit.
    pub(super) fn before_flips(&self, path: &Path) -> Option<&[u8]> {
        let content = &self.files[self.names.get(path)?];
        content.cached.get(..content.flips.iter().map(|(at, ..)| *at).min()?)
    }

    /// The files that still have a flipped bit.
    pub(super) fn flipped_files(&self) -> impl Iterator<Item = &Path> {
        let has_flip = |content: &Content| {
            content.flips.iter().any(|(at, byte, _)| content.cached.get(*at) == Some(byte))
        };
        self.names.iter().filter(move |(_, file)| has_flip(&self.files[file])).map(|(path, _)| path.as_path())
    }

    /// Flips bits of a durable byte, and invalidates its cached copy. Returns false if a pending write would overwrite the byte.
    pub(super) fn corrupt(&mut self, path: &Path, at: usize, bits: u8) -> bool {
        let Some(content) = self.names.get(path).and_then(|file| self.files.get_mut(file)) else {
            return false;
        };
        let is_dirty = content.dirty.iter().any(|change| match *change {
            Dirty::Write { at: from, length } => (from..from + length).contains(&at),
            Dirty::Length(_) => true,
        });
        match (content.durable.get_mut(at), content.cached.get_mut(at)) {
            (Some(durable), Some(cached)) if !is_dirty => {
                *durable ^= bits;
                *cached = *durable;
                // A bit that flips twice is correct again.
                let earlier = content.flips.extract_if(.., |(flipped, ..)| *flipped == at);
                let bits = earlier.fold(bits, |all, (.., earlier)| all ^ earlier);
                content.flips.extend((bits != 0).then_some((at, *cached, bits)));
                self.version += 1;
                true
            }
            _ => false,
        }
    }

    /// An operator corrects the flipped bits of a file.
    pub(super) fn correct(&mut self, path: &Path) {
        let Some(content) = self.names.get(path).and_then(|file| self.files.get_mut(file)) else { return };
        for (at, byte, bits) in std::mem::take(&mut content.flips).into_iter().rev() {
            content.write(at, &[byte ^ bits]);
        }
        content.flush();
        self.version += 1;
    }

    /// An operator replaces the content of a file.
    pub(super) fn overwrite(&mut self, path: &Path, bytes: Vec<u8>) {
        let Some(content) = self.names.get(path).and_then(|file| self.files.get_mut(file)) else { return };
        *content = Content { cached: bytes.clone(), durable: bytes, ..Content::default() };
        self.version += 1;
    }

    /// The content of a file after a power loss at this moment.
    pub(super) fn flushed(&self, path: &Path) -> &[u8] {
        self.names.get(path).and_then(|file| self.files.get(file)).map_or(&[], |content| &content.durable)
    }

    /// Gives access to the faults to inject.
    pub(super) fn pending_faults(&mut self) -> &mut PendingFaults {
        &mut self.pending_faults
    }

    /// The files under a directory, with their visible content.
    pub(super) fn list(&self, dir: &Path) -> Vec<(PathBuf, &[u8])> {
        let names = self.names.range(dir.to_owned()..).take_while(|(path, _)| path.starts_with(dir));
        names.filter_map(|(path, file)| Some((path.clone(), &*self.files.get(file)?.cached))).collect()
    }

    /// The content of the archived segments of the znode log, oldest first. It includes those that were deleted since: a node with
    /// a nearly full disk deletes a segment in the step in which it archives it.
    pub(super) fn archived_segments(&self) -> Vec<&[u8]> {
        self.archived.iter().filter_map(|file| Some(&*self.files.get(file)?.cached)).collect()
    }

    fn rename_now(&mut self, change: NameChange) {
        change.apply(&mut self.names);
        self.pending_names.push(change);
    }
}

/// A disk as one incarnation of a node sees it.
#[derive(Clone)]
pub(super) struct SimDisk {
    medium: Arc<Mutex<Medium>>,
    run: u64,
}

impl SimDisk {
    /// The disk for the process that starts now.
    pub(super) fn mount(medium: &Arc<Mutex<Medium>>) -> SimDisk {
        let run = medium.lock().run;
        SimDisk { medium: medium.clone(), run }
    }

    /// Whether the process died in the middle of an operation.
    pub(super) fn has_died(&self) -> bool {
        self.medium.lock().run != self.run
    }

    /// Whether a call may block its thread.
    pub(super) fn is_slow(&self) -> bool {
        self.medium.lock().pending_faults.latency.is_some()
    }

    /// Accesses the device, unless this incarnation has ended.
    fn with<R>(&self, work: impl FnOnce(&mut Medium) -> io::Result<R>) -> io::Result<R> {
        let mut medium = self.medium.lock();
        if medium.run != self.run {
            return Err(io::Error::other("the process has ended"));
        }
        work(&mut medium)
    }

    /// Like `with`, for operations that modify the device. The process may crash instead.
    fn change<R>(&self, work: impl FnOnce(&mut Medium) -> io::Result<R>) -> io::Result<R> {
        self.with(|medium| {
            match &mut medium.pending_faults.dies_after {
                Some(0) => {
                    medium.process_ended();
                    return Err(io::Error::other("the process ends here"));
                }
                Some(left) => *left -= 1,
                None => {}
            }
            medium.version += 1;
            work(medium)
        })
    }
}

struct SimFile {
    disk: SimDisk,
    file: u64,
    is_of_partition: bool,
}

impl SimFile {
    /// Blocks for as long as a call on this file takes.
    fn delay(&self) {
        let mut medium = self.disk.medium.lock();
        let latency = medium.pending_faults.latency.filter(|_| self.is_of_partition);
        let Some(Latency::Slow(ms) | Latency::HangsOnce(ms)) = latency else { return };
        medium.pending_faults.latency.take_if(|latency| matches!(latency, Latency::HangsOnce(_)));
        drop(medium);
        block_for(ms);
    }

    fn write(&self, offset: u64, pieces: &[&[u8]]) -> io::Result<()> {
        self.delay();
        self.disk.change(|medium| {
            if std::mem::take(&mut medium.pending_faults.write_fails) {
                return Err(io::Error::other("the medium refused a write"));
            }
            let usable = if medium.pending_faults.full { 0 } else { medium.usable() as usize };
            let content = content_of(medium, self.file)?;
            let mut at = offset as usize;
            let end = content.cached.len().saturating_add(usable);
            for piece in pieces {
                // As on a real file system, the part that fits is written.
                let fits = piece.len().min(end.saturating_sub(at));
                if fits > 0 {
                    content.write(at, &piece[..fits]);
                }
                if fits < piece.len() {
                    return Err(io::ErrorKind::StorageFull.into());
                }
                at += fits;
            }
            Ok(())
        })
    }
}

fn content_of(medium: &mut Medium, file: u64) -> io::Result<&mut Content> {
    medium.files.get_mut(&file).ok_or_else(|| io::ErrorKind::NotFound.into())
}

impl File for SimFile {
    fn read_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<usize> {
        self.delay();
        self.disk.with(|medium| {
            let content = content_of(medium, self.file)?;
            let rest = content.cached.get(offset as usize..).unwrap_or_default();
            let count = rest.len().min(buffer.len());
            buffer[..count].copy_from_slice(&rest[..count]);
            Ok(count)
        })
    }

    fn write_all_at(&self, buffer: &[u8], offset: u64) -> io::Result<()> {
        self.write(offset, &[buffer])
    }

    fn write_all_vectored_at(&self, slices: &[IoSlice<'_>], offset: u64) -> io::Result<()> {
        let pieces: Vec<&[u8]> = slices.iter().map(|slice| &**slice).collect();
        self.write(offset, &pieces)
    }

    fn sync_data(&self) -> io::Result<()> {
        self.delay();
        self.disk.change(|medium| {
            let fails = std::mem::take(&mut medium.pending_faults.sync_fails);
            let content = content_of(medium, self.file)?;
            if fails {
                // The pages are marked clean and dropped, so the next read returns the durable content.
                content.dirty.clear();
                content.cached = content.durable.clone();
                return Err(io::Error::other("the medium refused a flush"));
            }
            content.flush();
            Ok(())
        })
    }

    fn set_len(&self, length: u64) -> io::Result<()> {
        self.disk.change(|medium| {
            let content = content_of(medium, self.file)?;
            resize(&mut content.cached, length as usize);
            content.dirty.push(Dirty::Length(length as usize));
            Ok(())
        })
    }

    fn length(&self) -> io::Result<u64> {
        self.disk.with(|medium| Ok(content_of(medium, self.file)?.cached.len() as u64))
    }
}

impl Disk for SimDisk {
    fn file_id(&self, _path: &Path) -> Option<String> {
        self.with(|medium| Ok(medium.identity.to_string())).ok()
    }

    fn open(&self, path: &Path, mode: OpenMode) -> io::Result<Arc<dyn File>> {
        let file = self.with(|medium| {
            match (medium.names.get(path).copied(), mode) {
                (Some(file), OpenMode::Read | OpenMode::ReadWrite) => return Ok(file),
                (None, OpenMode::Read) => return Err(io::ErrorKind::NotFound.into()),
                (Some(file), OpenMode::Truncate) => {
                    let content = content_of(medium, file)?;
                    content.cached.clear();
                    content.dirty.push(Dirty::Length(0));
                    return Ok(file);
                }
                (None, _) => {}
            }
            if !path.parent().is_some_and(|directory| medium.dirs.contains(directory)) {
                return Err(io::ErrorKind::NotFound.into());
            }
            medium.next_file += 1;
            let file = medium.next_file;
            medium.files.insert(file, Content::default());
            medium.rename_now(NameChange::Set(path.to_owned(), file));
            Ok(file)
        })?;
        let is_of_partition =
            path.parent().is_some_and(|dir| dir != Path::new(DATA) && !dir.ends_with(ZNODES));
        Ok(Arc::new(SimFile { disk: self.clone(), file, is_of_partition }))
    }

    fn create_dir_all(&self, path: &Path) -> io::Result<()> {
        self.with(|medium| {
            for dir in path.ancestors() {
                medium.dirs.insert(dir.to_owned());
            }
            Ok(())
        })
    }

    fn read_dir(&self, path: &Path) -> io::Result<Vec<Entry>> {
        self.with(|medium| {
            if !medium.dirs.contains(path) {
                return Err(io::ErrorKind::NotFound.into());
            }
            let is_child = |child: &Path| child.parent() == Some(path);
            let files = medium.names.range(path.to_owned()..).map(|(file, _)| file);
            let files = files.take_while(|file| file.starts_with(path)).filter(|file| is_child(file));
            let dirs = medium.dirs.iter().filter(|dir| is_child(dir));
            let mut entries: Vec<Entry> = files
                .map(|path| Entry { path: path.clone(), is_dir: false })
                .chain(dirs.map(|path| Entry { path: path.clone(), is_dir: true }))
                .collect();
            entries.sort_by(|left, right| left.path.cmp(&right.path));
            Ok(entries)
        })
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        self.change(|medium| {
            let dirs: Vec<PathBuf> =
                medium.dirs.iter().filter(|dir| dir.starts_with(from)).cloned().collect();
            if dirs.is_empty() && !medium.names.contains_key(from) {
                return Err(io::ErrorKind::NotFound.into());
            }
            for dir in dirs {
                medium.dirs.remove(&dir);
                let rest = dir.strip_prefix(from).expect("it was filtered by that");
                let dir = if rest.as_os_str().is_empty() { to.to_owned() } else { to.join(rest) };
                medium.dirs.insert(dir);
            }
            if to.to_string_lossy().ends_with(ARCHIVED_SUFFIX) {
                let file = medium.names.get(from).copied();
                medium.archived.extend(file);
            }
            medium.rename_now(NameChange::Rename(from.to_owned(), to.to_owned()));
            Ok(())
        })
    }

    fn remove_file(&self, path: &Path) -> io::Result<()> {
        self.change(|medium| {
            if !medium.names.contains_key(path) {
                return Err(io::ErrorKind::NotFound.into());
            }
            medium.rename_now(NameChange::Remove(path.to_owned()));
            Ok(())
        })
    }

    fn remove_dir_all(&self, path: &Path) -> io::Result<()> {
        self.change(|medium| {
            if !medium.dirs.contains(path) {
                return Err(io::ErrorKind::NotFound.into());
            }
            medium.dirs.retain(|dir| !dir.starts_with(path));
            medium.rename_now(NameChange::RemoveAll(path.to_owned()));
            Ok(())
        })
    }

    fn sync_dir(&self, path: &Path) -> io::Result<()> {
        self.change(|medium| {
            let pending = std::mem::take(&mut medium.pending_names);
            let last = pending.iter().rposition(|change| change.dir() == Some(path));
            // The journal is ordered, so earlier changes become durable too.
            for (index, change) in pending.into_iter().enumerate() {
                match last.is_some_and(|last| index <= last) {
                    true => change.apply(&mut medium.durable_names),
                    false => medium.pending_names.push(change),
                }
            }
            Ok(())
        })
    }

    fn exists(&self, path: &Path) -> bool {
        let medium = self.medium.lock();
        medium.names.contains_key(path) || medium.dirs.contains(path)
    }

    fn modified_ms(&self, path: &Path) -> io::Result<i64> {
        self.with(|medium| {
            medium.names.get(path).ok_or(io::ErrorKind::NotFound)?;
            Ok(0)
        })
    }

    fn lock(&self, path: &Path) -> io::Result<Box<dyn Send + Sync>> {
        self.with(|medium| match medium.locked.insert(path.to_owned()) {
            true => Ok(()),
            false => Err(io::ErrorKind::WouldBlock.into()),
        })?;
        Ok(Box::new(Lock { disk: self.clone(), path: path.to_owned() }))
    }

    fn space(&self, _path: &Path) -> io::Result<Space> {
        self.with(|medium| Ok(Space { total: TOTAL_BYTES, usable: medium.usable() }))
    }
}

/// A file lock, released on drop.
struct Lock {
    disk: SimDisk,
    path: PathBuf,
}

impl Drop for Lock {
    fn drop(&mut self) {
        // The lock of an earlier incarnation is already released, and another one may hold it.
        let _ended = self.disk.with(|medium| {
            medium.locked.remove(&self.path);
            Ok(())
        });
    }
}
