//! Reads that give up instead of waiting for the disk.
//!
//! Inside [`only`], a read of a [`File`](crate::File) fails with `WouldBlock` if its bytes are not in the page cache. The mode belongs
//! to the thread, so it reaches every index and segment that a lookup touches, through any wrapper of a file.
//!
//! Misses are detected with `RWF_NOWAIT`. On systems and file systems without it, reads wait as usual.
use std::cell::Cell;
use std::io;
use std::os::fd::BorrowedFd;

/// A range is checked by one byte in each stretch of this size. The kernel reads ahead and evicts in runs of pages.
const SAMPLE_BYTES: usize = 256 << 10;

#[derive(Clone, Copy, PartialEq, Eq)]
enum Mode {
    Waiting,
    CacheOnly,
    Missed,
}

thread_local! {
    static MODE: Cell<Mode> = const { Cell::new(Mode::Waiting) };
}

/// Restores the thread's mode, also after a panic.
struct Restore(Mode);

impl Drop for Restore {
    #[inline]
    fn drop(&mut self) {
        MODE.set(self.0);
    }
}

/// Runs `read` on the page cache alone; none if it missed, whatever it made of that error. It must not take an I/O error for damage.
#[inline]
pub fn only<T>(read: impl FnOnce() -> T) -> Option<T> {
    let _restore = Restore(MODE.replace(Mode::CacheOnly));
    let result = read();
    (MODE.get() != Mode::Missed).then_some(result)
}

/// Called by a file before it blocks on the disk.
///
/// # Errors
/// `WouldBlock` inside [`only`].
pub fn miss() -> io::Result<()> {
    if MODE.get() == Mode::Waiting {
        return Ok(());
    }
    MODE.set(Mode::Missed);
    Err(io::ErrorKind::WouldBlock.into())
}

/// Checks that a range is cached without copying it, before a call that has no non-blocking mode, such as `sendfile`.
///
/// # Errors
/// `WouldBlock` inside [`only`], if a sample is not cached.
pub fn check(file: BorrowedFd<'_>, offset: u64, length: usize) -> io::Result<()> {
    (0..length).step_by(SAMPLE_BYTES).try_for_each(|start| {
        // Not the ends of the range: the search for it has probably just loaded them.
        let middle = start + (length - start).min(SAMPLE_BYTES) / 2;
        read(file, &mut [0], offset.saturating_add(middle as u64)).map(drop)
    })?;
    if length > SAMPLE_BYTES / 4 {
        // The kernel's read-ahead may still be loading the end.
        read(file, &mut [0], offset.saturating_add(length as u64 - 1))?;
    }
    Ok(())
}

/// Reads from a file descriptor, and returns the number of bytes.
///
/// # Errors
/// `WouldBlock` inside [`only`], if the first byte is not cached. Otherwise the read has failed.
pub fn read_at(file: BorrowedFd<'_>, buffer: &mut [u8], offset: u64) -> io::Result<usize> {
    match read(file, buffer, offset)? {
        Some(count) => Ok(count),
        None => Ok(rustix::io::pread(file, buffer, offset)?),
    }
}

/// Inside [`only`], reads what is cached. None means that the caller has to do an ordinary read.
#[cfg(target_os = "linux")]
pub(crate) fn read(file: BorrowedFd<'_>, buffer: &mut [u8], offset: u64) -> io::Result<Option<usize>> {
    use rustix::io::{Errno, ReadWriteFlags, preadv2};
    if MODE.get() == Mode::Waiting {
        return Ok(None);
    }
    match preadv2(file, &mut [io::IoSliceMut::new(buffer)], offset, ReadWriteFlags::NOWAIT) {
        Err(Errno::AGAIN) => miss().map(|()| None),
        // Linux 5.9 and 5.10 can return 0 before the end of the file. A real error is repeated by the ordinary read.
        Ok(0) | Err(_) => Ok(None),
        Ok(count) => Ok(Some(count)),
    }
}

#[cfg(not(target_os = "linux"))]
pub(crate) fn read(_: BorrowedFd<'_>, _: &mut [u8], _: u64) -> io::Result<Option<usize>> {
    Ok(None)
}
