//! Files and directories behind a trait, so that tests can inject faults and a simulator can replace the disk.
//!
//! Reads and writes are positioned: a [`File`] has no cursor and can be shared by readers and one writer.
#![allow(unsafe_code, reason = "sync_file_range, and reads into uninitialized memory")]
use crate::reserve::Reserve;
use crate::unflushed::Unflushed;
use crate::{file_lock, page_cache, removal, whole_file};
use rustix::io::Errno;
use std::fs;
use std::io::{self, IoSlice};
use std::ops::Range;
use std::os::fd::AsFd;
#[cfg(target_os = "linux")]
use std::os::fd::AsRawFd;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// The most slices that one vectored write passes to the kernel (Linux' UIO_MAXIOV).
const IO_SLICES_MAX: usize = 1024;

/// Whether a write failed because the file system or a quota has no space left. Unlike a failed fsync, that loses nothing that was written before.
pub fn is_out_of_space(error: &io::Error) -> bool {
    matches!(error.kind(), io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded)
}

/// How a file is opened.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OpenMode {
    /// An existing file, for reading.
    Read,
    /// An existing or new file, for reading and writing; existing content stays.
    ReadWrite,
    /// A new file, for reading and writing; an existing one is emptied.
    Truncate,
}

/// An open file.
pub trait File: Send + Sync {
    /// Reads up to `buffer.len()` bytes at `offset`; 0 means the end of the file.
    fn read_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<usize>;
    /// Appends up to `length` bytes at `offset` to `buffer`, and returns their number; 0 means the end of the file.
    fn append_to(&self, buffer: &mut Vec<u8>, length: usize, offset: u64) -> io::Result<usize> {
        let start = buffer.len();
        buffer.resize(start + length, 0);
        let read = self.read_at(&mut buffer[start..], offset);
        buffer.truncate(start + read.as_ref().map_or(0, |count| *count));
        read
    }
    /// Writes all of `buffer` at `offset`.
    fn write_all_at(&self, buffer: &[u8], offset: u64) -> io::Result<()>;
    /// Writes all slices one after another from `offset` on, in as few system calls as possible.
    fn write_all_vectored_at(&self, slices: &[IoSlice<'_>], offset: u64) -> io::Result<()>;
    /// fdatasync: returns once the content, but not the timestamps, is on disk. A large amount is written back in pieces, so that
    /// fsyncs of other files can interleave.
    fn sync_data(&self) -> io::Result<()>;
    /// Advises the kernel to evict a range from the page cache. This is only a hint: it changes no content, dirty pages stay in
    /// memory, and failures are ignored.
    fn forget(&self, _offset: u64, _length: u64) {}
    /// Truncates or extends the file to `length` bytes.
    fn set_len(&self, length: u64) -> io::Result<()>;
    /// Extends the file to at least `length` bytes that occupy space on the disk, which [`File::set_len`] does not.
    fn allocate(&self, length: u64) -> io::Result<()> {
        extend_with_zeros(self, length)
    }
    /// The length in bytes.
    fn length(&self) -> io::Result<u64>;
    /// The underlying OS file, for system calls such as `sendfile`. If there is none, the caller must read the bytes.
    fn system_file(&self) -> Option<Arc<fs::File>> {
        None
    }

    /// Fills `buffer` from `offset`; a file that ends before is an `UnexpectedEof` error.
    fn read_exact_at(&self, mut buffer: &mut [u8], mut offset: u64) -> io::Result<()> {
        while !buffer.is_empty() {
            match self.read_at(buffer, offset) {
                Ok(0) => return Err(io::ErrorKind::UnexpectedEof.into()),
                Ok(count) => {
                    buffer = &mut buffer[count..];
                    offset += count as u64;
                }
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Err(error) => return Err(error),
            }
        }
        Ok(())
    }
}

fn extend_with_zeros(file: &(impl File + ?Sized), length: u64) -> io::Result<()> {
    let zeros = vec![0; 64 << 10];
    for offset in (file.length()?..length).step_by(zeros.len()) {
        file.write_all_at(&zeros[..(length - offset).min(zeros.len() as u64) as usize], offset)?;
    }
    Ok(())
}

/// A directory entry.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Entry {
    /// The entry's full path.
    pub path: PathBuf,
    /// Whether it is a directory, or a symbolic link to one.
    pub is_dir: bool,
}

/// The capacity of a file system.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Space {
    /// The total size in bytes.
    pub total: u64,
    /// Bytes that this process can still fill.
    pub usable: u64,
}

/// A file system.
pub trait Disk: Send + Sync {
    /// Opens or creates a file.
    fn open(&self, path: &Path, mode: OpenMode) -> io::Result<Arc<dyn File>>;
    /// Creates a directory and its missing parents.
    fn create_dir_all(&self, path: &Path) -> io::Result<()>;
    /// The entries of a directory, sorted by path.
    fn read_dir(&self, path: &Path) -> io::Result<Vec<Entry>>;
    /// Atomically renames a file or directory, replacing any file with the new name.
    fn rename(&self, from: &Path, to: &Path) -> io::Result<()>;
    /// Removes one name of a file. Other hard links and open descriptors keep the content.
    fn remove_file(&self, path: &Path) -> io::Result<()>;
    /// Removes a directory with its content; of a symbolic link to a directory, the link and the files in its target.
    fn remove_dir_all(&self, path: &Path) -> io::Result<()>;
    /// Fsyncs a directory, which makes created, renamed and removed entries durable.
    fn sync_dir(&self, path: &Path) -> io::Result<()>;
    /// Whether something exists at the path.
    fn exists(&self, path: &Path) -> bool;
    /// The time of last modification in milliseconds since the Unix epoch.
    fn modified_ms(&self, path: &Path) -> io::Result<i64>;
    /// Identifies a file or directory on its file system. A rename keeps the value, and a copy gets another. None if
    /// the path does not exist or this disk has no such identity.
    fn file_id(&self, _path: &Path) -> Option<String> {
        None
    }
    /// Takes an exclusive lock on a file, creating it if needed. `WouldBlock` means that another process holds it.
    /// The lock lasts as long as the returned value, and no longer than the process.
    fn lock(&self, path: &Path) -> io::Result<Box<dyn Send + Sync>>;

    /// The size of the file system that a path is on. `Unsupported` if this disk has none.
    fn space(&self, _path: &Path) -> io::Result<Space> {
        Err(io::ErrorKind::Unsupported.into())
    }

    /// The directories in which this disk keeps a reserve of free space.
    fn reserves(&self) -> &[Arc<Reserve>] {
        &[]
    }

    /// The reserve that writes below `path` must respect: that of the innermost directory.
    fn reserve(&self, path: &Path) -> Option<Arc<Reserve>> {
        Reserve::innermost(self.reserves(), path)
    }

    /// Makes the name of a new directory durable, and those of its ancestors, which may be new as well.
    fn sync_ancestors(&self, path: &Path) -> io::Result<()> {
        use io::ErrorKind::{InvalidInput, NotFound, PermissionDenied, ReadOnlyFilesystem, Unsupported};
        for parent in path.ancestors().skip(1) {
            let parent = if parent.as_os_str().is_empty() { Path::new(".") } else { parent };
            // This process has created nothing in a directory that it cannot open, or whose file system has no fsync.
            let is_foreign = |error: &io::Error| {
                matches!(
                    error.kind(),
                    PermissionDenied | NotFound | InvalidInput | ReadOnlyFilesystem | Unsupported
                )
            };
            self.sync_dir(parent).or_else(|error| if is_foreign(&error) { Ok(()) } else { Err(error) })?;
        }
        Ok(())
    }

    /// Reads a whole file or pipe of at most `max` bytes; a longer one is an `InvalidData` error.
    fn read_file(&self, path: &Path, max: u64) -> io::Result<Vec<u8>> {
        let file = self.open(path, OpenMode::Read)?;
        let length = file.length()?;
        if length > max {
            return Err(whole_file::too_long(path, length, max));
        }
        let mut content = vec![0; length as usize];
        file.read_exact_at(&mut content, 0)?;
        Ok(content)
    }

    /// Replaces a file's content so that after a crash either the old or the new content is there, whole.
    fn write_file_atomic(&self, path: &Path, content: &[u8]) -> io::Result<()> {
        let mut name = path.file_name().unwrap_or_default().to_owned();
        name.push(".tmp");
        let temporary = path.with_file_name(name);
        let file = self.open(&temporary, OpenMode::Truncate)?;
        file.write_all_at(content, 0)?;
        file.sync_data()?;
        self.rename(&temporary, path)?;
        match path.parent() {
            Some(parent) => self.sync_dir(parent),
            None => Ok(()),
        }
    }
}

/// The real file system.
#[derive(Debug)]
pub struct SystemDisk;

pub(crate) struct SystemFile {
    file: Arc<fs::File>,
    unflushed: Unflushed,
}

impl SystemFile {
    pub(crate) fn new(file: fs::File) -> SystemFile {
        SystemFile { file: Arc::new(file), unflushed: Unflushed::default() }
    }

    pub(crate) fn open(path: &Path, mode: OpenMode) -> io::Result<SystemFile> {
        let mut options = fs::OpenOptions::new();
        options.read(true);
        match mode {
            OpenMode::Read => {}
            OpenMode::ReadWrite => {
                options.write(true).create(true).truncate(false);
            }
            OpenMode::Truncate => {
                options.write(true).create(true).truncate(true);
            }
        }
        options.open(path).map(SystemFile::new)
    }

    /// Whether a handle from [`File::system_file`] is still held.
    pub(crate) fn has_zero_copy_handles(&self) -> bool {
        Arc::strong_count(&self.file) > 1
    }

    pub(crate) fn metadata(&self) -> io::Result<fs::Metadata> {
        self.file.metadata()
    }
}

/// Writes back a range of a file and waits for completion, without making it durable. The kernel reports a write error only once
/// per open file, so it must be returned here: the following fsync would succeed.
#[cfg(target_os = "linux")]
fn write_back(file: &fs::File, range: Range<u64>) -> io::Result<()> {
    let (Ok(offset), Ok(length)) =
        (libc::off64_t::try_from(range.start), libc::off64_t::try_from(range.end - range.start))
    else {
        return Ok(());
    };
    let flags =
        libc::SYNC_FILE_RANGE_WAIT_BEFORE | libc::SYNC_FILE_RANGE_WRITE | libc::SYNC_FILE_RANGE_WAIT_AFTER;
    // SAFETY: the descriptor is open as long as `file` is borrowed; the call takes no memory of this process.
    if unsafe { libc::sync_file_range(file.as_raw_fd(), offset, length, flags) } == 0 {
        return Ok(());
    }
    let error = io::Error::last_os_error();
    // If the call is unsupported or forbidden, the fsync writes everything.
    match error.raw_os_error() {
        Some(libc::ENOSYS | libc::EPERM | libc::EINVAL) => Ok(()),
        _ => Err(error),
    }
}

#[cfg(not(target_os = "linux"))]
fn write_back(_: &fs::File, _: Range<u64>) -> io::Result<()> {
    Ok(())
}

impl File for SystemFile {
    fn read_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<usize> {
        page_cache::read(self.file.as_fd(), buffer, offset)?
            .map_or_else(|| self.file.read_at(buffer, offset), Ok)
    }

    /// Avoids zeroing the buffer first, because lagging readers read a lot.
    fn append_to(&self, buffer: &mut Vec<u8>, length: usize, offset: u64) -> io::Result<usize> {
        page_cache::check(self.file.as_fd(), offset, length)?;
        buffer.reserve(length);
        let count =
            rustix::io::pread(&self.file, &mut buffer.spare_capacity_mut()[..length], offset)?.0.len();
        // SAFETY: the kernel has written `count` bytes after the old end.
        unsafe { buffer.set_len(buffer.len() + count) };
        Ok(count)
    }

    fn write_all_at(&self, buffer: &[u8], offset: u64) -> io::Result<()> {
        self.unflushed.note(offset, buffer.len());
        self.file.write_all_at(buffer, offset)
    }

    fn write_all_vectored_at(&self, slices: &[IoSlice<'_>], mut offset: u64) -> io::Result<()> {
        self.unflushed.note(offset, slices.iter().map(|slice| slice.len()).sum());
        let mut owned: Vec<IoSlice<'_>> = slices.iter().map(|slice| IoSlice::new(slice)).collect();
        let mut rest = &mut owned[..];
        IoSlice::advance_slices(&mut rest, 0);
        while !rest.is_empty() {
            let count = rest.len().min(IO_SLICES_MAX);
            match rustix::io::pwritev(&self.file, &rest[..count], offset) {
                Ok(0) => return Err(io::ErrorKind::WriteZero.into()),
                Ok(written) => {
                    offset += written as u64;
                    IoSlice::advance_slices(&mut rest, written);
                }
                Err(Errno::INTR) => {}
                Err(error) => return Err(error.into()),
            }
        }
        Ok(())
    }

    fn sync_data(&self) -> io::Result<()> {
        self.unflushed.take().try_for_each(|piece| write_back(&self.file, piece))?;
        self.file.sync_data()
    }

    #[cfg(target_os = "linux")]
    fn forget(&self, offset: u64, length: u64) {
        let length = std::num::NonZeroU64::new(length);
        let _advisory = rustix::fs::fadvise(&self.file, offset, length, rustix::fs::Advice::DontNeed);
    }

    fn set_len(&self, length: u64) -> io::Result<()> {
        self.file.set_len(length)
    }

    #[cfg(target_os = "linux")]
    fn allocate(&self, length: u64) -> io::Result<()> {
        if length == 0 {
            return Ok(());
        }
        match rustix::fs::fallocate(&self.file, rustix::fs::FallocateFlags::empty(), 0, length) {
            Err(Errno::OPNOTSUPP | Errno::NOSYS) => extend_with_zeros(self, length),
            result => Ok(result?),
        }
    }

    fn length(&self) -> io::Result<u64> {
        Ok(self.metadata()?.len())
    }

    fn system_file(&self) -> Option<Arc<fs::File>> {
        Some(self.file.clone())
    }
}

impl Disk for SystemDisk {
    fn open(&self, path: &Path, mode: OpenMode) -> io::Result<Arc<dyn File>> {
        Ok(Arc::new(SystemFile::open(path, mode)?))
    }

    fn create_dir_all(&self, path: &Path) -> io::Result<()> {
        fs::create_dir_all(path)
    }

    fn read_dir(&self, path: &Path) -> io::Result<Vec<Entry>> {
        let mut entries = Vec::new();
        for entry in fs::read_dir(path)? {
            let entry = entry?;
            let (path, kind) = (entry.path(), entry.file_type()?);
            let is_dir = kind.is_dir() || (kind.is_symlink() && path.is_dir());
            entries.push(Entry { path, is_dir });
        }
        // Within one directory, byte order equals path order, and bytes compare several times faster.
        entries.sort_unstable_by(|left, right| left.path.as_os_str().cmp(right.path.as_os_str()));
        Ok(entries)
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        fs::rename(from, to)
    }

    fn remove_file(&self, path: &Path) -> io::Result<()> {
        removal::remove_file(path)
    }

    fn remove_dir_all(&self, path: &Path) -> io::Result<()> {
        removal::remove_dir_all(path)
    }

    fn sync_dir(&self, path: &Path) -> io::Result<()> {
        fs::File::open(path)?.sync_all()
    }

    fn exists(&self, path: &Path) -> bool {
        path.exists()
    }

    fn file_id(&self, path: &Path) -> Option<String> {
        // The device number can change at a reboot. The creation time distinguishes equal inodes of two file systems.
        let metadata = fs::metadata(path).ok()?;
        let created = metadata.created().ok().and_then(|it| it.duration_since(std::time::UNIX_EPOCH).ok());
        let inode = std::os::unix::fs::MetadataExt::ino(&metadata);
        Some(format!("{inode}-{}", created.unwrap_or_default().as_nanos()))
    }

    fn modified_ms(&self, path: &Path) -> io::Result<i64> {
        let modified = fs::metadata(path)?.modified()?;
        Ok(modified.duration_since(std::time::UNIX_EPOCH).map_or(0, |d| d.as_millis() as i64))
    }

    fn space(&self, path: &Path) -> io::Result<Space> {
        let found = rustix::fs::statvfs(path)?;
        let bytes = |blocks: u64| blocks.saturating_mul(found.f_frsize);
        Ok(Space { total: bytes(found.f_blocks), usable: bytes(found.f_bavail) })
    }

    fn lock(&self, path: &Path) -> io::Result<Box<dyn Send + Sync>> {
        Ok(Box::new(file_lock::lock(path)?))
    }

    fn read_file(&self, path: &Path, max: u64) -> io::Result<Vec<u8>> {
        whole_file::read(path, max)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_system_has_a_size_and_a_missing_path_has_none() {
        let space = SystemDisk.space(Path::new("/")).expect("the root is there");
        assert!(space.total > 0 && space.usable <= space.total);
        assert!(SystemDisk.space(Path::new("/no such folder")).is_err());
    }

    #[test]
    fn a_symbolic_link_to_a_directory_is_listed_as_a_directory() {
        let dir = tempfile::tempdir().unwrap();
        fs::create_dir(dir.path().join("directory")).unwrap();
        fs::write(dir.path().join("file"), b"").unwrap();
        for target in ["directory", "file", "missing"] {
            std::os::unix::fs::symlink(target, dir.path().join(format!("link-to-{target}"))).unwrap();
        }
        let entries = SystemDisk.read_dir(dir.path()).unwrap();
        let directories: Vec<_> =
            entries.into_iter().filter(|entry| entry.is_dir).map(|entry| entry.path).collect();
        assert_eq!(directories, [dir.path().join("directory"), dir.path().join("link-to-directory")]);
    }

    #[test]
    fn allocating_extends_a_file_and_keeps_its_content() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("file");
        let file = SystemDisk.open(&path, OpenMode::ReadWrite).unwrap();
        file.write_all_at(b"kept", 0).unwrap();
        file.allocate(100_000).unwrap();
        assert_eq!(file.length().unwrap(), 100_000);
        extend_with_zeros(&*file, 200_001).unwrap();
        file.allocate(10).unwrap();
        let content = fs::read(&path).unwrap();
        assert!(content.len() == 200_001 && content.starts_with(b"kept"));
    }

    #[test]
    fn a_large_write_is_intact_after_a_flush_in_pieces() {
        let dir = tempfile::tempdir().expect("a directory");
        let path = dir.path().join("file");
        let file = SystemDisk.open(&path, OpenMode::ReadWrite).expect("a file");
        let content: Vec<u8> = (0..6_000_000_u32).map(|at| (at / 7) as u8).collect();
        file.write_all_at(&content[..5_000_000], 0).expect("written");
        let rest = [IoSlice::new(&content[5_000_000..5_000_001]), IoSlice::new(&content[5_000_001..])];
        file.write_all_vectored_at(&rest, 5_000_000).expect("written");
        file.sync_data().expect("flushed");
        assert!(SystemDisk.read_file(&path, 10_000_000).expect("read") == content);
    }

    #[cfg(target_os = "linux")]
    #[test]
    fn a_failure_to_write_a_piece_back_fails_the_flush() {
        let device = SystemFile::new(fs::File::open("/dev/null").expect("a device"));
        device.unflushed.note(0, 5 << 20);
        let error = device.sync_data().expect_err("a device has no pieces");
        assert_eq!(error.raw_os_error(), Some(libc::ESPIPE));
    }
}
