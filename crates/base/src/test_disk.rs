//! The system disk with fault injection, for the tests of all crates.
//!
//! Everything here is generic or inline, so a build that does not use it generates no code for it. A Cargo feature
//! would make `cargo build` and `cargo test` compile the workspace twice.
use crate::disk::{Disk, Entry, File, OpenMode, Space, SystemDisk};
use crate::reserve::Reserve;
use std::io::{self, IoSlice};
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// The kind of an intercepted call.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Operation {
    /// [`Disk::open`].
    Open(OpenMode),
    /// [`File::read_at`].
    Read,
    /// [`File::write_all_at`] or [`File::write_all_vectored_at`].
    Write {
        /// The position in the file.
        offset: u64,
        /// The number of bytes.
        length: usize,
        /// Whether it is the vectored call, which logs use to append.
        is_vectored: bool,
    },
    /// [`File::sync_data`].
    SyncData,
    /// [`File::set_len`].
    SetLen,
    /// [`File::forget`], with the number of bytes.
    Forget(u64),
    /// [`Disk::create_dir_all`].
    CreateDir,
    /// [`Disk::rename`]. The path of the call is the new name.
    Rename,
    /// [`Disk::remove_file`].
    RemoveFile,
    /// [`Disk::remove_dir_all`].
    RemoveDir,
    /// [`Disk::sync_dir`].
    SyncDir,
}

/// A call that has not reached the system disk yet.
pub struct Call<'a> {
    /// What is called.
    pub operation: Operation,
    /// The file or directory. For an open file, the path at which it was opened.
    pub path: &'a Path,
    /// Takes the maximum number of bytes to write.
    perform: &'a mut dyn FnMut(usize) -> io::Result<()>,
}

impl Call<'_> {
    /// Passes the call to the system disk.
    #[inline]
    pub fn perform(self) -> io::Result<()> {
        (self.perform)(usize::MAX)
    }

    /// Writes at most the first `bytes` of a write, and then fails with `error`.
    #[inline]
    pub fn tear(self, bytes: usize, error: io::Error) -> io::Result<()> {
        (self.perform)(bytes).and(Err(error))
    }
}

/// The faults of one test.
pub trait Faults: Send + Sync + 'static {
    /// Performs, delays, counts or fails a call. Returning `Ok` without performing it skips the call, which is not
    /// possible for an open or a read.
    fn intercept(&self, call: Call<'_>) -> io::Result<()>;

    /// The result of [`Disk::space`].
    #[inline]
    fn space(&self) -> io::Result<Space> {
        Err(io::ErrorKind::Unsupported.into())
    }

    /// The result of [`Disk::reserves`].
    #[inline]
    fn reserves(&self) -> &[Arc<Reserve>] {
        &[]
    }
}

/// Passes every read and every change through [`Faults::intercept`].
pub struct TestDisk<F>(pub Arc<F>);

struct TestFile<F> {
    file: Arc<dyn File>,
    path: PathBuf,
    faults: Arc<F>,
}

fn intercept(
    faults: &impl Faults,
    operation: Operation,
    path: &Path,
    mut perform: impl FnMut() -> io::Result<()>,
) -> io::Result<()> {
    faults.intercept(Call { operation, path, perform: &mut |_| perform() })
}

fn intercept_with_result<T>(
    faults: &impl Faults,
    operation: Operation,
    path: &Path,
    mut perform: impl FnMut() -> io::Result<T>,
) -> io::Result<T> {
    let mut result = None;
    intercept(faults, operation, path, || perform().map(|value| result = Some(value)))?;
    Ok(result.expect("an open or a read cannot be skipped"))
}

impl<F: Faults> File for TestFile<F> {
    fn read_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<usize> {
        let read = || self.file.read_at(buffer, offset);
        intercept_with_result(&*self.faults, Operation::Read, &self.path, read)
    }

    fn write_all_at(&self, buffer: &[u8], offset: u64) -> io::Result<()> {
        self.faults.intercept(Call {
            operation: Operation::Write { offset, length: buffer.len(), is_vectored: false },
            path: &self.path,
            perform: &mut |limit| self.file.write_all_at(&buffer[..limit.min(buffer.len())], offset),
        })
    }

    fn write_all_vectored_at(&self, slices: &[IoSlice<'_>], offset: u64) -> io::Result<()> {
        let length = slices.iter().map(|slice| slice.len()).sum();
        self.faults.intercept(Call {
            operation: Operation::Write { offset, length, is_vectored: true },
            path: &self.path,
            perform: &mut |limit| {
                if limit >= length {
                    return self.file.write_all_vectored_at(slices, offset);
                }
                let prefix: Vec<u8> = slices.iter().flat_map(|it| it.iter().copied()).take(limit).collect();
                self.file.write_all_at(&prefix, offset)
            },
        })
    }

    fn sync_data(&self) -> io::Result<()> {
        intercept(&*self.faults, Operation::SyncData, &self.path, || self.file.sync_data())
    }

    fn forget(&self, offset: u64, length: u64) {
        let _hint = intercept(&*self.faults, Operation::Forget(length), &self.path, || {
            self.file.forget(offset, length);
            Ok(())
        });
    }

    fn set_len(&self, length: u64) -> io::Result<()> {
        intercept(&*self.faults, Operation::SetLen, &self.path, || self.file.set_len(length))
    }

    fn length(&self) -> io::Result<u64> {
        self.file.length()
    }
}

impl<F: Faults> Disk for TestDisk<F> {
    fn open(&self, path: &Path, mode: OpenMode) -> io::Result<Arc<dyn File>> {
        let file =
            intercept_with_result(&*self.0, Operation::Open(mode), path, || SystemDisk.open(path, mode))?;
        Ok(Arc::new(TestFile { file, path: path.to_owned(), faults: self.0.clone() }))
    }

    fn create_dir_all(&self, path: &Path) -> io::Result<()> {
        intercept(&*self.0, Operation::CreateDir, path, || SystemDisk.create_dir_all(path))
    }

    fn read_dir(&self, path: &Path) -> io::Result<Vec<Entry>> {
        SystemDisk.read_dir(path)
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        intercept(&*self.0, Operation::Rename, to, || SystemDisk.rename(from, to))
    }

    fn remove_file(&self, path: &Path) -> io::Result<()> {
        intercept(&*self.0, Operation::RemoveFile, path, || SystemDisk.remove_file(path))
    }

    fn remove_dir_all(&self, path: &Path) -> io::Result<()> {
        intercept(&*self.0, Operation::RemoveDir, path, || SystemDisk.remove_dir_all(path))
    }

    fn sync_dir(&self, path: &Path) -> io::Result<()> {
        intercept(&*self.0, Operation::SyncDir, path, || SystemDisk.sync_dir(path))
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

    fn space(&self, _: &Path) -> io::Result<Space> {
        self.0.space()
    }

    fn reserves(&self) -> &[Arc<Reserve>] {
        self.0.reserves()
    }
}
