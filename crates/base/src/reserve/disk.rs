//! A disk with reserves: an operation that finds no space releases ballast and is repeated.
//!
//! Invariant: a failed fsync is never repeated on the same data, because the kernel may have dropped the dirty pages.
use super::{BallastShare, Reserve};
use crate::disk::{Disk, Entry, File, OpenMode, Space, is_out_of_space};
use std::io::{self, IoSlice};
use std::path::Path;
use std::sync::Arc;

/// Another disk, with a reserve in some of its directories.
pub struct ReservedDisk {
    inner: Arc<dyn Disk>,
    reserves: Vec<Arc<Reserve>>,
    share_of: fn(&Path) -> BallastShare,
}

impl ReservedDisk {
    /// `share_of` returns how much of the ballast the writes to a path may use.
    pub fn new(
        inner: Arc<dyn Disk>,
        reserves: Vec<Arc<Reserve>>,
        share_of: fn(&Path) -> BallastShare,
    ) -> ReservedDisk {
        ReservedDisk { inner, reserves, share_of }
    }

    fn write<T>(&self, path: &Path, bytes: usize, write: impl Fn() -> io::Result<T>) -> io::Result<T> {
        write().or_else(|error| match self.reserve(path) {
            Some(reserve) => retry(&reserve, (self.share_of)(path), bytes, error, write),
            None => Err(error),
        })
    }
}

/// Repeats a write that failed with `error` for as long as it lacks space and ballast is left.
#[cold]
fn retry<T>(
    reserve: &Reserve,
    share: BallastShare,
    bytes: usize,
    error: io::Error,
    write: impl Fn() -> io::Result<T>,
) -> io::Result<T> {
    let mut result = Err(error);
    while result.as_ref().is_err_and(is_out_of_space) && reserve.release_ballast(bytes as u64, share) {
        result = write();
    }
    result
}

impl Disk for ReservedDisk {
    fn open(&self, path: &Path, mode: OpenMode) -> io::Result<Arc<dyn File>> {
        let inner = self.write(path, 0, || self.inner.open(path, mode))?;
        Ok(match self.reserve(path).filter(|_| mode != OpenMode::Read) {
            Some(reserve) => Arc::new(ReservedFile { inner, reserve, share: (self.share_of)(path) }),
            None => inner,
        })
    }

    fn create_dir_all(&self, path: &Path) -> io::Result<()> {
        self.write(path, 0, || self.inner.create_dir_all(path))
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        self.write(to, 0, || self.inner.rename(from, to))
    }

    /// Each attempt writes the whole content again.
    fn write_file_atomic(&self, path: &Path, content: &[u8]) -> io::Result<()> {
        self.write(path, content.len(), || self.inner.write_file_atomic(path, content))
    }

    fn reserves(&self) -> &[Arc<Reserve>] {
        &self.reserves
    }

    fn read_dir(&self, path: &Path) -> io::Result<Vec<Entry>> {
        self.inner.read_dir(path)
    }

    fn remove_file(&self, path: &Path) -> io::Result<()> {
        self.inner.remove_file(path)
    }

    fn remove_dir_all(&self, path: &Path) -> io::Result<()> {
        self.inner.remove_dir_all(path)
    }

    fn sync_dir(&self, path: &Path) -> io::Result<()> {
        self.inner.sync_dir(path)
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

    fn read_file(&self, path: &Path, max: u64) -> io::Result<Vec<u8>> {
        self.inner.read_file(path, max)
    }
}

struct ReservedFile {
    inner: Arc<dyn File>,
    reserve: Arc<Reserve>,
    share: BallastShare,
}

// A default implementation would hide that of the inner file.
#[deny(clippy::missing_trait_methods)]
impl File for ReservedFile {
    fn write_all_at(&self, buffer: &[u8], offset: u64) -> io::Result<()> {
        let write = || self.inner.write_all_at(buffer, offset);
        write().or_else(|error| retry(&self.reserve, self.share, buffer.len(), error, write))
    }

    fn write_all_vectored_at(&self, slices: &[IoSlice<'_>], offset: u64) -> io::Result<()> {
        let write = || self.inner.write_all_vectored_at(slices, offset);
        let bytes = || slices.iter().map(|slice| slice.len()).sum();
        write().or_else(|error| retry(&self.reserve, self.share, bytes(), error, write))
    }

    fn read_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<usize> {
        self.inner.read_at(buffer, offset)
    }

    fn read_exact_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<()> {
        self.inner.read_exact_at(buffer, offset)
    }

    fn append_to(&self, buffer: &mut Vec<u8>, length: usize, offset: u64) -> io::Result<usize> {
        self.inner.append_to(buffer, length, offset)
    }

    fn sync_data(&self) -> io::Result<()> {
        self.inner.sync_data()
    }

    fn forget(&self, offset: u64, length: u64) {
        self.inner.forget(offset, length);
    }

    fn set_len(&self, length: u64) -> io::Result<()> {
        self.inner.set_len(length)
    }

    fn allocate(&self, length: u64) -> io::Result<()> {
        self.inner.allocate(length)
    }

    fn length(&self) -> io::Result<u64> {
        self.inner.length()
    }

    fn system_file(&self) -> Option<Arc<std::fs::File>> {
        self.inner.system_file()
    }
}
