//! A file descriptor cache: a disk that closes files that were not used recently and reopens them on demand.
//!
//! Invariant: this is invisible to the holder of a [`File`]. The handle refers to the same file after this
//! disk renames, replaces or removes it, and fsync still reports every failed write. Only the files of a
//! removed directory become invalid when they are closed, because there may be more of them than descriptors.
mod closable;
mod registry;
#[cfg(test)]
mod tests;

use crate::disk::{Disk, Entry, File, OpenMode, Space, SystemDisk};
use closable::{ClosableFile, Descriptor};
use registry::FileRegistry;
use std::io;
use std::path::Path;
use std::sync::Arc;

/// The real file system, with a limit on the number of open files.
pub struct FdCacheDisk {
    ledger: Arc<FileRegistry>,
}

impl FdCacheDisk {
    /// Keeps about `open_max` files open. Files that are in the middle of a call or unlinked can exceed the limit.
    pub fn new(open_max: usize) -> FdCacheDisk {
        FdCacheDisk { ledger: Arc::new(FileRegistry::new(open_max)) }
    }

    /// Opens the files at a path that is about to be unlinked. If one can't be opened, its next user gets the error.
    fn hold(&self, path: &Path) -> Vec<Arc<Descriptor>> {
        self.ledger.below(path).iter().filter_map(|file| file.descriptor().ok()).collect()
    }
}

impl Disk for FdCacheDisk {
    fn open(&self, path: &Path, mode: OpenMode) -> io::Result<Arc<dyn File>> {
        Ok(ClosableFile::open(&self.ledger, path, mode)?)
    }

    fn create_dir_all(&self, path: &Path) -> io::Result<()> {
        SystemDisk.create_dir_all(path)
    }

    fn read_dir(&self, path: &Path) -> io::Result<Vec<Entry>> {
        self.ledger.open_with_eviction(|| SystemDisk.read_dir(path))
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        let _replaced = self.hold(to);
        ClosableFile::follow(&self.ledger.below(from), from, to, || SystemDisk.rename(from, to))
    }

    fn remove_file(&self, path: &Path) -> io::Result<()> {
        let _removed = self.hold(path);
        self.ledger.open_with_eviction(|| SystemDisk.remove_file(path))
    }

    fn remove_dir_all(&self, path: &Path) -> io::Result<()> {
        self.ledger.below(path).iter().for_each(|file| file.abandon());
        self.ledger.open_with_eviction(|| SystemDisk.remove_dir_all(path))
    }

    fn sync_dir(&self, path: &Path) -> io::Result<()> {
        self.ledger.open_with_eviction(|| SystemDisk.sync_dir(path))
    }

    fn exists(&self, path: &Path) -> bool {
        SystemDisk.exists(path)
    }

    fn file_id(&self, path: &Path) -> Option<String> {
        SystemDisk.file_id(path)
    }

    fn modified_ms(&self, path: &Path) -> io::Result<i64> {
        SystemDisk.modified_ms(path)
    }

    fn lock(&self, path: &Path) -> io::Result<Box<dyn Send + Sync>> {
        SystemDisk.lock(path)
    }

    fn read_file(&self, path: &Path, max: u64) -> io::Result<Vec<u8>> {
        self.ledger.open_with_eviction(|| SystemDisk.read_file(path, max))
    }

    fn space(&self, path: &Path) -> io::Result<Space> {
        SystemDisk.space(path)
    }
}
