//! A disk that records which of its calls are in progress.
//!
//! A call costs two uncontended lock operations and no clock reading: the watchdog measures how long it has been seeing a call.
use base::disk::Entry;
use base::reserve::Reserve;
use base::{Disk, File, Mutex, OpenMode, Space};
use std::io::{self, IoSlice};
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

/// Files are spread over this many lists, so that threads rarely wait for each other.
const SHARDS: usize = 64;

/// What a call does.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Operation {
    Open,
    Read,
    Write,
    Fsync,
}

/// A call in progress.
#[derive(Clone, Debug)]
pub(super) struct Call {
    /// Unique among all calls of the disk.
    pub(super) id: u64,
    pub(super) operation: Operation,
    pub(super) path: Arc<Path>,
}

/// The calls in progress on some of the files; at most one per thread.
struct Shard {
    next_id: u64,
    calls: Vec<Call>,
}

fn track<T>(shard: &Mutex<Shard>, operation: Operation, path: &Arc<Path>, call: impl FnOnce() -> T) -> T {
    let id = {
        let mut shard = shard.lock();
        let id = shard.next_id;
        shard.next_id += SHARDS as u64;
        shard.calls.push(Call { id, operation, path: path.clone() });
        id
    };
    let result = call();
    shard.lock().calls.retain(|call| call.id != id);
    result
}

/// Another disk, with its calls in progress.
pub(super) struct TrackedDisk {
    inner: Arc<dyn Disk>,
    shards: [Arc<Mutex<Shard>>; SHARDS],
    next_shard: AtomicUsize,
}

impl TrackedDisk {
    pub(super) fn new(inner: Arc<dyn Disk>) -> TrackedDisk {
        let shard = |index| Arc::new(Mutex::new(Shard { next_id: index as u64, calls: Vec::new() }));
        TrackedDisk { inner, shards: std::array::from_fn(shard), next_shard: AtomicUsize::new(0) }
    }

    /// The calls that have not returned.
    pub(super) fn calls(&self) -> Vec<Call> {
        self.shards.iter().flat_map(|shard| shard.lock().calls.clone()).collect()
    }

    fn shard(&self) -> &Arc<Mutex<Shard>> {
        &self.shards[self.next_shard.fetch_add(1, Ordering::Relaxed) % SHARDS]
    }
}

/// Removals are not tracked: removing a large file takes long on a healthy disk, too.
impl Disk for TrackedDisk {
    fn open(&self, path: &Path, mode: OpenMode) -> io::Result<Arc<dyn File>> {
        let (shard, path) = (self.shard().clone(), Arc::from(path));
        let inner = track(&shard, Operation::Open, &path, || self.inner.open(&path, mode))?;
        Ok(Arc::new(TrackedFile { inner, path, shard }))
    }

    fn create_dir_all(&self, path: &Path) -> io::Result<()> {
        self.inner.create_dir_all(path)
    }

    fn read_dir(&self, path: &Path) -> io::Result<Vec<Entry>> {
        self.inner.read_dir(path)
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        self.inner.rename(from, to)
    }

    fn remove_file(&self, path: &Path) -> io::Result<()> {
        self.inner.remove_file(path)
    }

    fn remove_dir_all(&self, path: &Path) -> io::Result<()> {
        self.inner.remove_dir_all(path)
    }

    fn sync_dir(&self, path: &Path) -> io::Result<()> {
        track(self.shard(), Operation::Fsync, &path.into(), || self.inner.sync_dir(path))
    }

    fn exists(&self, path: &Path) -> bool {
        self.inner.exists(path)
    }

    fn file_id(&self, path: &Path) -> Option<String> {
        self.inner.file_id(path)
    }

    fn modified_ms(&self, path: &Path) -> io::Result<i64> {
        self.inner.modified_ms(path)
    }

    fn lock(&self, path: &Path) -> io::Result<Box<dyn Send + Sync>> {
        self.inner.lock(path)
    }

    fn space(&self, path: &Path) -> io::Result<Space> {
        self.inner.space(path)
    }

    fn reserves(&self) -> &[Arc<Reserve>] {
        self.inner.reserves()
    }

    fn read_file(&self, path: &Path, max: u64) -> io::Result<Vec<u8>> {
        track(self.shard(), Operation::Read, &path.into(), || self.inner.read_file(path, max))
    }

    fn write_file_atomic(&self, path: &Path, content: &[u8]) -> io::Result<()> {
        track(self.shard(), Operation::Fsync, &path.into(), || self.inner.write_file_atomic(path, content))
    }
}

struct TrackedFile {
    inner: Arc<dyn File>,
    /// The path that it was opened with.
    path: Arc<Path>,
    shard: Arc<Mutex<Shard>>,
}

impl TrackedFile {
    fn track<T>(&self, operation: Operation, call: impl FnOnce() -> T) -> T {
        track(&self.shard, operation, &self.path, call)
    }
}

impl File for TrackedFile {
    fn read_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<usize> {
        self.track(Operation::Read, || self.inner.read_at(buffer, offset))
    }

    fn append_to(&self, buffer: &mut Vec<u8>, length: usize, offset: u64) -> io::Result<usize> {
        self.track(Operation::Read, || self.inner.append_to(buffer, length, offset))
    }

    fn write_all_at(&self, buffer: &[u8], offset: u64) -> io::Result<()> {
        self.track(Operation::Write, || self.inner.write_all_at(buffer, offset))
    }

    fn write_all_vectored_at(&self, slices: &[IoSlice<'_>], offset: u64) -> io::Result<()> {
        self.track(Operation::Write, || self.inner.write_all_vectored_at(slices, offset))
    }

    fn sync_data(&self) -> io::Result<()> {
        self.track(Operation::Fsync, || self.inner.sync_data())
    }

    fn forget(&self, offset: u64, length: u64) {
        self.inner.forget(offset, length);
    }

    fn set_len(&self, length: u64) -> io::Result<()> {
        self.track(Operation::Write, || self.inner.set_len(length))
    }

    fn allocate(&self, length: u64) -> io::Result<()> {
        self.track(Operation::Write, || self.inner.allocate(length))
    }

    fn length(&self) -> io::Result<u64> {
        self.inner.length()
    }

    fn system_file(&self) -> Option<Arc<std::fs::File>> {
        self.inner.system_file()
    }
}
