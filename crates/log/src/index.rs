//! The two sparse indexes of a segment: `.index` (offset to file position) and `.timeindex` (timestamp to offset). The
//! transaction index in `aborted` uses the same mechanism.
//!
//! Kafka memory-maps these files. Here new entries are collected in a small buffer that is written when full, and older ones are
//! found with positioned reads, so an idle partition uses no memory. Invariant: keys never decrease. After an unclean shutdown
//! the indexes of unflushed segments are rebuilt, so losing the buffer is harmless.
//! Tested in `crates/log/tests/suite/recovery.rs`.
use base::{Disk, File, Mutex, OpenMode};
use std::io;
use std::marker::PhantomData;
use std::ops::ControlFlow;
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// Size of the write buffer, in bytes.
const PENDING_BYTES: usize = 4096;
/// The number of entries in a block, which a search reads at once.
const SEARCH_BLOCK: u64 = 512;
/// For how many blocks the first entry is cached: enough for a 2 GiB segment with the default `index.interval.bytes`.
const FENCES_MAX: usize = 1024;
/// The largest entry of any index, in bytes.
const ENTRY_SIZE_MAX: usize = 34;

/// An entry of fixed size with a key to search by.
pub(crate) trait IndexEntry: Copy {
    /// Encoded size in bytes.
    const SIZE: usize;
    /// The search key.
    fn key(&self) -> i64;
    /// Appends the encoded entry.
    fn encode(&self, output: &mut Vec<u8>);
    /// Decodes `SIZE` bytes.
    fn decode(bytes: &[u8]) -> Self;
}

/// The location of a batch: its last offset, relative to the segment, and its position.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct OffsetEntry {
    pub(crate) relative_offset: u32,
    pub(crate) position: u32,
}

/// No batch after `relative_offset` and before the next entry has a larger timestamp.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct TimeEntry {
    pub(crate) timestamp: i64,
    pub(crate) relative_offset: u32,
}

fn u32_at(bytes: &[u8], at: usize) -> u32 {
    bytes.get(at..).and_then(|rest| rest.first_chunk()).map_or(0, |chunk| u32::from_be_bytes(*chunk))
}

impl IndexEntry for OffsetEntry {
    const SIZE: usize = 8;

    fn key(&self) -> i64 {
        i64::from(self.relative_offset)
    }

    fn encode(&self, output: &mut Vec<u8>) {
        output.extend_from_slice(&self.relative_offset.to_be_bytes());
        output.extend_from_slice(&self.position.to_be_bytes());
    }

    fn decode(bytes: &[u8]) -> OffsetEntry {
        OffsetEntry { relative_offset: u32_at(bytes, 0), position: u32_at(bytes, 4) }
    }
}

impl IndexEntry for TimeEntry {
    const SIZE: usize = 12;

    fn key(&self) -> i64 {
        self.timestamp
    }

    fn encode(&self, output: &mut Vec<u8>) {
        output.extend_from_slice(&self.timestamp.to_be_bytes());
        output.extend_from_slice(&self.relative_offset.to_be_bytes());
    }

    fn decode(bytes: &[u8]) -> TimeEntry {
        let timestamp = bytes.first_chunk().map_or(0, |chunk| i64::from_be_bytes(*chunk));
        TimeEntry { timestamp, relative_offset: u32_at(bytes, 8) }
    }
}

struct State<E> {
    /// Opened at first use, so that old segments cost no descriptor.
    file: Option<Arc<dyn File>>,
    /// Entries in the file.
    written: u64,
    pending: Vec<u8>,
    last: Option<E>,
    /// The file's content is obsolete: the next write truncates it first.
    needs_rewrite: bool,
    /// The index is empty, whatever its file contains. The file is truncated when it is opened.
    truncates_on_open: bool,
    /// The cached first entry of each block that a search has visited, by block number, so that later searches read only one
    /// block.
    fences: Vec<Option<E>>,
    /// The number of truncations.
    cuts: u32,
}

/// An index file.
pub(crate) struct Index<E> {
    path: PathBuf,
    disk: Arc<dyn Disk>,
    state: Mutex<State<E>>,
    entry: PhantomData<E>,
}

impl<E: IndexEntry> Index<E> {
    /// An index at `path`; its file is opened or created at first use.
    pub(crate) fn new(disk: Arc<dyn Disk>, path: PathBuf) -> Index<E> {
        Index { path, disk, state: Mutex::new(State::new()), entry: PhantomData }
    }

    /// The index's file.
    pub(crate) fn path(&self) -> &Path {
        &self.path
    }

    fn load(&self, state: &mut State<E>) -> io::Result<Arc<dyn File>> {
        if let Some(file) = &state.file {
            return Ok(file.clone());
        }
        let file = self.disk.open(&self.path, OpenMode::ReadWrite)?;
        if state.truncates_on_open && file.length()? > 0 {
            file.set_len(0)?;
        }
        state.truncates_on_open = false;
        if !state.needs_rewrite {
            state.written = file.length()? / E::SIZE as u64;
            state.last = match state.written {
                0 => None,
                count => Some(read_entry(&*file, count - 1)?),
            };
        }
        state.file = Some(file.clone());
        Ok(file)
    }

    /// Loads the entry count and the last entry, if they are not known yet.
    fn ensure_loaded(&self, state: &mut State<E>) -> io::Result<()> {
        if state.needs_rewrite { Ok(()) } else { self.load(state).map(drop) }
    }

    /// Opens the file now, because it is about to be renamed and could not be opened later.
    pub(crate) fn hold(&self) -> io::Result<()> {
        self.load(&mut self.state.lock()).map(drop)
    }

    /// Whether the file's length is a multiple of the entry size.
    pub(crate) fn length_is_sane(&self) -> io::Result<bool> {
        let file = self.load(&mut self.state.lock())?;
        Ok(file.length()? % E::SIZE as u64 == 0)
    }

    /// Number of entries.
    pub(crate) fn count(&self) -> io::Result<u64> {
        let mut state = self.state.lock();
        self.ensure_loaded(&mut state)?;
        Ok(state.count())
    }

    /// The last entry.
    pub(crate) fn last(&self) -> io::Result<Option<E>> {
        let mut state = self.state.lock();
        self.ensure_loaded(&mut state)?;
        Ok(state.last)
    }

    /// Adds an entry, unless its key is not larger than the last one's.
    pub(crate) fn append(&self, entry: E) -> io::Result<()> {
        let mut state = self.state.lock();
        self.ensure_loaded(&mut state)?;
        if state.last.is_some_and(|last| last.key() >= entry.key()) {
            return Ok(());
        }
        if state.pending.len() + E::SIZE > PENDING_BYTES && !state.needs_rewrite {
            self.write_pending_if_space(&mut state)?;
        }
        entry.encode(&mut state.pending);
        state.last = Some(entry);
        Ok(())
    }

    fn write_pending(&self, state: &mut State<E>) -> io::Result<()> {
        if state.pending.is_empty() && !state.needs_rewrite {
            return Ok(());
        }
        let file = self.load(state)?;
        // The files of idle partitions are empty, and truncating them would still be a file system change.
        if std::mem::take(&mut state.needs_rewrite) && file.length()? > 0 {
            file.set_len(0)?;
        }
        file.write_all_at(&state.pending, state.written * E::SIZE as u64)?;
        state.written = state.count();
        state.pending = Vec::new();
        Ok(())
    }

    /// False if the disk is full: the entries then stay in memory, where searches find them. The size of a segment bounds their number.
    fn write_pending_if_space(&self, state: &mut State<E>) -> io::Result<bool> {
        match self.write_pending(state) {
            Err(error) if base::disk::is_out_of_space(&error) => Ok(false),
            written => written.map(|()| true),
        }
    }

    /// As [`Index::write`], but it also does a deferred rewrite, and a full disk is no error.
    pub(crate) fn write_if_space(&self) -> io::Result<()> {
        let mut state = self.state.lock();
        state.needs_rewrite |= state.truncates_on_open;
        self.write_pending_if_space(&mut state).map(drop)
    }

    /// Writes the buffered entries to the file.
    pub(crate) fn write(&self) -> io::Result<()> {
        self.write_pending(&mut self.state.lock())
    }

    /// Writes the buffered entries and fsyncs the file.
    pub(crate) fn sync(&self) -> io::Result<()> {
        let file = {
            let mut state = self.state.lock();
            self.write_pending(&mut state)?;
            self.load(&mut state)?
        };
        file.sync_data()
    }

    /// The last entry whose key is at most `key`.
    ///
    /// If a concurrent truncation shortens the file, the result is `None`, and the caller searches the log from the start of the
    /// segment.
    pub(crate) fn floor(&self, key: i64) -> io::Result<Option<E>> {
        self.last_while(|entry| entry.key() <= key)
    }

    /// The last entry for which `belongs` is true, which must hold for a prefix of the entries. Truncation is handled as in
    /// [`Index::floor`].
    pub(crate) fn last_while(&self, belongs: impl Fn(&E) -> bool) -> io::Result<Option<E>> {
        match self.search(belongs) {
            Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => Ok(None),
            result => result,
        }
    }

    fn search(&self, belongs: impl Fn(&E) -> bool) -> io::Result<Option<E>> {
        let (file, written, cuts) = {
            let mut state = self.state.lock();
            self.ensure_loaded(&mut state)?;
            let found = last_in(&state.pending, &belongs);
            if found.is_some() || state.needs_rewrite {
                return Ok(found);
            }
            (self.load(&mut state)?, state.written, state.cuts)
        };
        let low = narrow(written, |block| Ok(belongs(&self.fence(&*file, block, cuts)?)))?;
        let mut block = vec![0; SEARCH_BLOCK.min(written - low) as usize * E::SIZE];
        file.read_exact_at(&mut block, low * E::SIZE as u64)?;
        Ok(last_in(&block, &belongs))
    }

    /// The first entry of a block, for a search that began at truncation count `cuts`. Reads the file without the lock, which
    /// appends need.
    fn fence(&self, file: &dyn File, block: u64, cuts: u32) -> io::Result<E> {
        let place = block as usize;
        if let Some(Some(known)) = self.state.lock().fences.get(place) {
            return Ok(*known);
        }
        let entry = read_entry(file, block * SEARCH_BLOCK)?;
        let mut state = self.state.lock();
        if state.cuts == cuts && place < FENCES_MAX {
            if state.fences.len() <= place {
                state.fences.resize(place + 1, None);
            }
            state.fences[place] = Some(entry);
        }
        Ok(entry)
    }

    /// Visits the entries whose key is at least `key`, in order. A concurrent truncation ends the visit early.
    pub(crate) fn visit_from(&self, key: i64, visit: impl FnMut(E) -> ControlFlow<()>) -> io::Result<()> {
        match self.walk(key, visit) {
            Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => Ok(()),
            result => result,
        }
    }

    fn walk(&self, key: i64, mut visit: impl FnMut(E) -> ControlFlow<()>) -> io::Result<()> {
        let (file, written, pending) = {
            let mut state = self.state.lock();
            (self.load(&mut state)?, state.written, state.pending.clone())
        };
        let mut visit_all = |entries: &[u8]| {
            let entries = entries.chunks_exact(E::SIZE).map(E::decode);
            entries.filter(|entry| entry.key() >= key).try_for_each(&mut visit)
        };
        // A reader at the end of the log finds all the entries that it needs in the buffer.
        let is_recent = pending.get(..E::SIZE).is_some_and(|first| E::decode(first).key() <= key);
        let mut next = match is_recent {
            true => written,
            false => narrow(written, |block| Ok(read_entry::<E>(&*file, block * SEARCH_BLOCK)?.key() < key))?,
        };
        let mut block = Vec::new();
        while next < written {
            let count = SEARCH_BLOCK.min(written - next);
            block.resize(count as usize * E::SIZE, 0);
            file.read_exact_at(&mut block, next * E::SIZE as u64)?;
            if visit_all(&block).is_break() {
                return Ok(());
            }
            next += count;
        }
        let _ended = visit_all(&pending);
        Ok(())
    }

    /// Removes entries from the end while `drop_entry` is true.
    pub(crate) fn truncate_while(&self, drop_entry: impl Fn(&E) -> bool) -> io::Result<()> {
        let mut state = self.state.lock();
        self.write_pending(&mut state)?;
        let file = self.load(&mut state)?;
        state.note_cut();
        while let Some(last) = state.last {
            if !drop_entry(&last) {
                break;
            }
            state.written -= 1;
            state.last = match state.written {
                0 => None,
                count => Some(read_entry(&*file, count - 1)?),
            };
        }
        file.set_len(state.written * E::SIZE as u64)
    }

    /// Discards all entries. The file is unchanged until [`Index::write`]; entries added before that are buffered.
    pub(crate) fn restart(&self) {
        let mut state = self.state.lock();
        *state = State { needs_rewrite: true, cuts: state.cuts, ..State::new() };
        state.note_cut();
    }

    /// Discards all entries, but defers the rewrite of the file until the index is first used.
    pub(crate) fn clear_lazily(&self) {
        let mut state = self.state.lock();
        *state = State { truncates_on_open: true, cuts: state.cuts, ..State::new() };
        state.note_cut();
    }

    /// Closes the file until it is used again. Not for an index whose file may be renamed.
    pub(crate) fn release(&self) -> io::Result<()> {
        let mut state = self.state.lock();
        if self.write_pending_if_space(&mut state)? {
            state.file = None;
            state.fences = Vec::new();
        }
        Ok(())
    }
}

impl<E: IndexEntry> State<E> {
    fn new() -> State<E> {
        State {
            file: None,
            written: 0,
            pending: Vec::new(),
            last: None,
            needs_rewrite: false,
            truncates_on_open: false,
            fences: Vec::new(),
            cuts: 0,
        }
    }

    fn note_cut(&mut self) {
        self.fences = Vec::new();
        self.cuts = self.cuts.wrapping_add(1);
    }

    fn count(&self) -> u64 {
        self.written + (self.pending.len() / E::SIZE) as u64
    }
}

/// Binary search over `count` entries: the index of the first entry of the last block for which `begins_within` is true, or 0.
fn narrow(count: u64, mut begins_within: impl FnMut(u64) -> io::Result<bool>) -> io::Result<u64> {
    let (mut low, mut high) = (0, count.div_ceil(SEARCH_BLOCK));
    while high - low > 1 {
        let middle = low + (high - low) / 2;
        if begins_within(middle)? {
            low = middle;
        } else {
            high = middle;
        }
    }
    Ok(low * SEARCH_BLOCK)
}

fn read_entry<E: IndexEntry>(file: &dyn File, index: u64) -> io::Result<E> {
    let mut bytes = [0; ENTRY_SIZE_MAX];
    let bytes = &mut bytes[..E::SIZE];
    file.read_exact_at(bytes, index * E::SIZE as u64)?;
    Ok(E::decode(bytes))
}

/// The last of the encoded entries for which `belongs` is true.
fn last_in<E: IndexEntry>(entries: &[u8], belongs: &impl Fn(&E) -> bool) -> Option<E> {
    let count = entries.len() / E::SIZE;
    let entry = |index: usize| E::decode(&entries[index * E::SIZE..(index + 1) * E::SIZE]);
    let (mut low, mut high) = (0, count);
    while low < high {
        let middle = low + (high - low) / 2;
        if belongs(&entry(middle)) {
            low = middle + 1;
        } else {
            high = middle;
        }
    }
    low.checked_sub(1).map(entry)
}

#[cfg(test)]
mod tests {
    use super::*;
    use base::SystemDisk;

    fn index(dir: &Path) -> Index<OffsetEntry> {
        Index::new(Arc::new(SystemDisk), dir.join("00000000000000000000.index"))
    }

    fn entry(number: u32) -> OffsetEntry {
        OffsetEntry { relative_offset: number * 10, position: number }
    }

    fn check(index: &Index<OffsetEntry>, count: u32) {
        assert_eq!(index.floor(-1).expect("a search"), None);
        for number in (0..count).step_by(7).chain([count - 1]) {
            for key in [0, 9] {
                let found = index.floor(i64::from(number * 10 + key)).expect("a search");
                assert_eq!(found, Some(entry(number)));
            }
        }
        for from in [0, 1, 511, 512, count - 2, count] {
            let mut found = Vec::new();
            let visit = |entry| {
                found.push(entry);
                ControlFlow::Continue(())
            };
            index.visit_from(i64::from(from * 10), visit).expect("a walk");
            assert_eq!(found, (from..count).map(entry).collect::<Vec<_>>());
        }
        assert_eq!(index.last().expect("an entry"), Some(entry(count - 1)));
        assert_eq!(index.count().expect("a count"), u64::from(count));
    }

    #[test]
    fn entries_are_found_in_the_file_and_in_the_buffer() {
        let dir = tempfile::tempdir().expect("a directory");
        let index = index(dir.path());
        assert_eq!(index.floor(5).expect("a search"), None);
        for number in 0..3000 {
            index.append(entry(number)).expect("appended");
        }
        check(&index, 3000);
        index.append(entry(2999)).expect("left out: the key did not grow");
        index.sync().expect("synced");
        check(&index, 3000);
        index.release().expect("closed");
        check(&index, 3000);
        assert!(index.length_is_sane().expect("a length"));
    }

    #[test]
    fn truncation_drops_entries_from_the_end() {
        let dir = tempfile::tempdir().expect("a directory");
        let index = index(dir.path());
        for number in 0..1000 {
            index.append(entry(number)).expect("appended");
        }
        index.truncate_while(|entry| entry.relative_offset >= 6005).expect("cut");
        check(&index, 601);
        for number in 601..700 {
            index.append(entry(number)).expect("appended");
        }
        check(&index, 700);
        index.restart();
        assert_eq!((index.count().expect("a count"), index.last().expect("none")), (0, None));
        index.append(entry(4)).expect("appended");
        assert_eq!(index.floor(99).expect("a search"), Some(entry(4)));
    }

    #[test]
    fn truncation_invalidates_cached_fences() {
        let dir = tempfile::tempdir().expect("a directory");
        let index = index(dir.path());
        let forgetting: [&dyn Fn(); 2] =
            [&|| index.truncate_while(|_| true).expect("cut"), &|| index.restart()];
        for forget in forgetting {
            for step in [10, 1] {
                forget();
                for number in 0..3000 {
                    index
                        .append(OffsetEntry { relative_offset: number * step, position: number })
                        .expect("appended");
                }
                index.write().expect("written");
                let found = index.floor(i64::from(2500 * step)).expect("a search");
                assert_eq!(found.map(|entry| entry.position), Some(2500));
            }
        }
    }

    #[test]
    fn truncation_during_a_search_is_not_an_error() {
        let dir = tempfile::tempdir().expect("a directory");
        let index = index(dir.path());
        for number in 0..600 {
            index.append(entry(number)).expect("appended");
        }
        index.write().expect("written");
        std::fs::write(index.path(), b"").expect("emptied");
        assert_eq!(index.floor(100).expect("no error"), None);
    }
}
