//! Tracks all files, which of them are open, and which is closed next.
//!
//! Invariant: the registry's lock is taken last. No file is called or dropped while it is held.
use super::closable::ClosableFile;
use crate::lock::Mutex;
use std::collections::BTreeMap;
use std::io;
use std::path::Path;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, Once, Weak};

/// Identifies a file; several may have the same path.
pub(super) type FileId = u64;

pub(super) struct FileRegistry {
    open_max: usize,
    next_id: AtomicU64,
    lists: Mutex<Lists>,
    /// The number of open files, cached because every fetch from a file checks it.
    open_count: AtomicUsize,
    warning: Once,
}

#[derive(Default)]
struct Lists {
    /// Keyed by [`path_key`], so that the files under a directory are adjacent.
    by_path: BTreeMap<(Box<[u8]>, FileId), Weak<ClosableFile>>,
    /// Those that are open and can be closed.
    open: BTreeMap<FileId, Weak<ClosableFile>>,
    /// The hand of the clock algorithm: where the search for an idle file resumes.
    hand: FileId,
}

impl FileRegistry {
    pub(super) fn new(open_max: usize) -> FileRegistry {
        FileRegistry {
            open_max,
            next_id: AtomicU64::new(0),
            lists: Mutex::default(),
            open_count: AtomicUsize::new(0),
            warning: Once::new(),
        }
    }

    pub(super) fn new_id(&self) -> FileId {
        self.next_id.fetch_add(1, Ordering::Relaxed)
    }

    pub(super) fn note_name(&self, id: FileId, path: &Path, file: Weak<ClosableFile>) {
        let key = (path_key(path), id);
        self.lists.lock().by_path.insert(key, file);
    }

    pub(super) fn forget_name(&self, id: FileId, path: &Path) {
        let key = (path_key(path), id);
        self.lists.lock().by_path.remove(&key);
    }

    pub(super) fn note_open(&self, id: FileId, file: Weak<ClosableFile>) {
        let open = &mut self.lists.lock().open;
        open.insert(id, file);
        self.open_count.store(open.len(), Ordering::Relaxed);
    }

    pub(super) fn forget_open(&self, id: FileId) {
        let open = &mut self.lists.lock().open;
        open.remove(&id);
        self.open_count.store(open.len(), Ordering::Relaxed);
    }

    /// The files at or below a path, in the order of their ids.
    pub(super) fn below(&self, top: &Path) -> Vec<Arc<ClosableFile>> {
        let top = path_key(top);
        let found: BTreeMap<FileId, Weak<ClosableFile>> = {
            let lists = self.lists.lock();
            let from_top = lists.by_path.range((top.clone(), 0)..);
            let below = from_top.take_while(|((path, _), _)| path.starts_with(&top));
            below.map(|((_, id), file)| (*id, file.clone())).collect()
        };
        found.values().filter_map(Weak::upgrade).collect()
    }

    /// Opens a file, after closing idle ones to stay within the limit.
    pub(super) fn open<T>(&self, open: impl Fn() -> io::Result<T>) -> io::Result<T> {
        while self.open_count() >= self.open_max && self.close_one() {}
        self.open_with_eviction(open)
    }

    /// Runs an operation that needs a descriptor, and closes an idle file to retry if none is available.
    pub(super) fn open_with_eviction<T>(&self, open: impl Fn() -> io::Result<T>) -> io::Result<T> {
        loop {
            match open() {
                Err(error) if is_descriptor_exhaustion(&error) && self.close_one() => {}
                outcome => return outcome,
            }
        }
    }

    /// Whether more files are open than should be, because none could be closed.
    pub(super) fn is_over_limit(&self) -> bool {
        self.open_count() > self.open_max
    }

    fn open_count(&self) -> usize {
        self.open_count.load(Ordering::Relaxed)
    }

    /// Returns false if all files are in use. A file that was used since the last pass is skipped, so this may take two passes.
    fn close_one(&self) -> bool {
        let open = self.open_count();
        let has_closed = (0..2 * open).any(|_| self.next_open().is_some_and(|file| file.close_if_idle()));
        if has_closed {
            self.warning.call_once(|| {
                tracing::warn!(
                    open,
                    "the open file limit is reached, so idle files are closed and writes to many \
                     partitions may be slow; raise the limit (ulimit -n, LimitNOFILE)"
                );
            });
        }
        has_closed
    }

    fn next_open(&self) -> Option<Arc<ClosableFile>> {
        let mut lists = self.lists.lock();
        let (id, file) = lists.open.range(lists.hand..).next().or_else(|| lists.open.first_key_value())?;
        let (id, file) = (*id, file.upgrade());
        lists.hand = id + 1;
        file
    }

    #[cfg(test)]
    pub(super) fn is_empty(&self) -> bool {
        let lists = self.lists.lock();
        lists.by_path.is_empty() && lists.open.is_empty()
    }
}

/// A path's components, each followed by a slash. Bytes compare several times faster than paths.
fn path_key(path: &Path) -> Box<[u8]> {
    let mut bytes = Vec::with_capacity(path.as_os_str().len() + 2);
    for part in path {
        bytes.extend_from_slice(part.as_encoded_bytes());
        bytes.push(b'/');
    }
    bytes.into()
}

fn is_descriptor_exhaustion(error: &io::Error) -> bool {
    matches!(error.raw_os_error(), Some(libc::EMFILE | libc::ENFILE))
}
