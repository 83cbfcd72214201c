//! A disk on which the reads or writes of one partition's segments hang until the test releases them.
use base::disk::Entry;
use base::{Disk, File, Mutex, OpenMode, SystemDisk, World, page_cache};
use std::io::{self, IoSlice};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Condvar};
use std::time::Duration;

/// Ends a test whose only thread is stalled.
const STALL_MAX: Duration = Duration::from_secs(120);

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Stall {
    /// Reads miss the page cache and hang.
    Reads,
    Writes,
    /// Reads miss the page cache every time, but do not hang.
    Uncached,
}

#[derive(Default)]
struct Gate {
    /// What stalls, and in which partition directory.
    stall: Mutex<Option<(Stall, &'static str)>>,
    released: Condvar,
    stalled: AtomicUsize,
}

impl Gate {
    fn pass(&self, call: Stall, path: &Path) -> io::Result<()> {
        let stall = self.stall.lock();
        let Some((kind, partition)) = *stall else { return Ok(()) };
        if path.extension().is_none_or(|it| it != "log") || !path.parent().unwrap().ends_with(partition) {
            return Ok(());
        }
        if call == Stall::Reads && kind != Stall::Writes {
            page_cache::miss()?;
        }
        if call == kind {
            self.stalled.fetch_add(1, Ordering::SeqCst);
            let waited = self.released.wait_timeout_while(stall, STALL_MAX, |it| it.is_some()).unwrap().1;
            assert!(!waited.timed_out(), "the test did not release the disk");
        }
        Ok(())
    }
}

/// Controls the disk. Dropping it releases all calls.
#[derive(Default)]
pub(crate) struct Stalls(Arc<Gate>);

impl Stalls {
    pub(crate) fn world(&self) -> World {
        World { disk: Arc::new(StallingDisk(self.0.clone())), ..World::system() }
    }

    pub(crate) fn stall(&self, kind: Stall, partition: &'static str) {
        *self.0.stall.lock() = Some((kind, partition));
    }

    /// How many calls have stalled so far.
    pub(crate) fn stalled(&self) -> usize {
        self.0.stalled.load(Ordering::SeqCst)
    }

    pub(crate) fn release(&self) {
        *self.0.stall.lock() = None;
        self.0.released.notify_all();
    }
}

impl Drop for Stalls {
    fn drop(&mut self) {
        self.release();
    }
}

struct StallingDisk(Arc<Gate>);

impl Disk for StallingDisk {
    fn open(&self, path: &Path, mode: OpenMode) -> io::Result<Arc<dyn File>> {
        Ok(Arc::new(StallingFile {
            file: SystemDisk.open(path, mode)?,
            path: path.to_owned(),
            gate: self.0.clone(),
        }))
    }

    fn create_dir_all(&self, path: &Path) -> io::Result<()> {
        SystemDisk.create_dir_all(path)
    }

    fn read_dir(&self, path: &Path) -> io::Result<Vec<Entry>> {
        SystemDisk.read_dir(path)
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        SystemDisk.rename(from, to)
    }

    fn remove_file(&self, path: &Path) -> io::Result<()> {
        SystemDisk.remove_file(path)
    }

    fn remove_dir_all(&self, path: &Path) -> io::Result<()> {
        SystemDisk.remove_dir_all(path)
    }

    fn sync_dir(&self, path: &Path) -> io::Result<()> {
        SystemDisk.sync_dir(path)
    }

    fn exists(&self, path: &Path) -> bool {
        SystemDisk.exists(path)
    }

    fn modified_ms(&self, path: &Path) -> io::Result<i64> {
        SystemDisk.modified_ms(path)
    }

    fn lock(&self, path: &Path) -> io::Result<Box<dyn Send + Sync>> {
        SystemDisk.lock(path)
    }
}

struct StallingFile {
    file: Arc<dyn File>,
    path: PathBuf,
    gate: Arc<Gate>,
}

impl File for StallingFile {
    fn read_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<usize> {
        self.gate.pass(Stall::Reads, &self.path)?;
        self.file.read_at(buffer, offset)
    }

    fn write_all_at(&self, buffer: &[u8], offset: u64) -> io::Result<()> {
        self.gate.pass(Stall::Writes, &self.path)?;
        self.file.write_all_at(buffer, offset)
    }

    fn write_all_vectored_at(&self, slices: &[IoSlice<'_>], offset: u64) -> io::Result<()> {
        self.gate.pass(Stall::Writes, &self.path)?;
        self.file.write_all_vectored_at(slices, offset)
    }

    fn sync_data(&self) -> io::Result<()> {
        self.file.sync_data()
    }

    fn set_len(&self, length: u64) -> io::Result<()> {
        self.file.set_len(length)
    }

    fn length(&self) -> io::Result<u64> {
        self.file.length()
    }
}
