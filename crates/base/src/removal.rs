//! Removes files and directories of the machine without stalling the fsyncs of other files.
//!
//! Invariant: a file is truncated only if it has no name left and no process has it open. Hard links and open readers keep the content.
#![allow(unsafe_code, reason = "rustix has neither file leases nor cachestat")]
use std::fs;
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::Path;

/// A larger file is freed in steps of this size. A file system that discards what it frees (ext4's `discard`) does so in pieces as large
/// as what was freed at once, and every fsync behind such a piece waits for it: on a virtual disk 50 ms for 120 MB and 17 ms for 16 MB.
/// Each step ends at a multiple of the largest folio, because a truncation within a folio zeroes bytes that a socket may still be sending.
const STEP_BYTES: u64 = 2 << 20;

/// Removes one name of a file.
pub(crate) fn remove_file(path: &Path) -> io::Result<()> {
    let found = fs::symlink_metadata(path)?;
    let is_large = found.is_file() && found.len() > STEP_BYTES;
    // A file that cannot be opened for writing is freed at once.
    let file = is_large.then(|| fs::OpenOptions::new().write(true).open(path).ok()).flatten();
    fs::remove_file(path)?;
    if let Some(file) = file.filter(is_last_reference) {
        free_in_steps(&file, found.len());
    }
    Ok(())
}

/// Removes a directory with its content. Links within it are not followed.
///
/// If `path` itself is a symbolic link, the files directly in its target are removed with it, so that their space is freed. The target
/// is removed if that leaves it empty: it may be a mount point, or hold directories of other programs.
pub(crate) fn remove_dir_all(path: &Path) -> io::Result<()> {
    if !fs::symlink_metadata(path)?.is_symlink() {
        remove_files_in(path, true)?;
        return fs::remove_dir_all(path);
    }
    let Some(target) = fs::canonicalize(path).ok().filter(|target| target.is_dir()) else {
        return fs::remove_file(path);
    };
    remove_files_in(&target, false)?;
    fs::remove_file(path)?;
    if let Err(error) = fs::remove_dir(&target) {
        tracing::info!(directory = %target.display(), %error, "the target of a removed symbolic link is left in place");
    }
    Ok(())
}

fn remove_files_in(directory: &Path, is_recursive: bool) -> io::Result<()> {
    for entry in fs::read_dir(directory)? {
        let entry = entry?;
        let removed = match entry.file_type()?.is_dir() {
            true if is_recursive => remove_files_in(&entry.path(), true),
            true => Ok(()),
            false => remove_file(&entry.path()),
        };
        removed.or_else(|error| if error.kind() == io::ErrorKind::NotFound { Ok(()) } else { Err(error) })?;
    }
    Ok(())
}

/// Whether closing this descriptor would free the file.
fn is_last_reference(file: &fs::File) -> bool {
    file.metadata().is_ok_and(|found| found.nlink() == 0) && is_only_descriptor(file)
}

fn free_in_steps(file: &fs::File, mut length: u64) {
    // An fsync would first write the dirty pages that are about to be dropped.
    let syncs = !has_dirty_pages(file);
    while length > 0 {
        length = (length - 1) / STEP_BYTES * STEP_BYTES;
        // The file is already unlinked, as requested. Closing the descriptor frees the remaining space.
        if file.set_len(length).is_err() || (syncs && file.sync_data().is_err()) {
            break;
        }
    }
}

/// The kernel grants a write lease only if no other descriptor or mapping of the file exists, in any process. False where there are no leases.
#[cfg(target_os = "linux")]
fn is_only_descriptor(file: &fs::File) -> bool {
    use std::os::fd::AsRawFd;
    // The same on all supported architectures; libc has no name for it on most.
    const F_SETSIG: libc::c_int = 10;
    // SAFETY: the descriptor is open as long as `file` is borrowed, and these commands take an integer.
    let set = |command, value: libc::c_int| unsafe { libc::fcntl(file.as_raw_fd(), command, value) } == 0;
    // A broken lease is signalled. The default, SIGIO, would end the process; SIGURG is ignored.
    set(F_SETSIG, libc::SIGURG)
        && set(libc::F_SETLEASE, libc::F_WRLCK)
        && set(libc::F_SETLEASE, libc::F_UNLCK)
}

#[cfg(not(target_os = "linux"))]
fn is_only_descriptor(_: &fs::File) -> bool {
    false
}

/// Whether a file has dirty pages in the page cache (cachestat(2), since Linux 6.5); false if the kernel cannot report that.
#[cfg(target_os = "linux")]
fn has_dirty_pages(file: &fs::File) -> bool {
    use std::os::fd::AsRawFd;
    // The same on all supported architectures; libc has no name for it on most.
    const CACHESTAT: libc::c_long = 451;
    // Offset and length; a length of 0 reaches to the end.
    let range: [u64; 2] = [0, 0];
    // Pages: cached, dirty, under writeback, evicted, recently evicted.
    let mut pages = [0_u64; 5];
    // SAFETY: both arrays have the size and layout of the call's structures and outlive it; the descriptor is open.
    let failed =
        unsafe { libc::syscall(CACHESTAT, file.as_raw_fd(), range.as_ptr(), pages.as_mut_ptr(), 0) } != 0;
    !failed && pages[1] > 0
}

#[cfg(not(target_os = "linux"))]
fn has_dirty_pages(_: &fs::File) -> bool {
    false
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::io::Read;
    use std::os::unix::fs::symlink;

    fn write_large(path: &Path) -> Vec<u8> {
        let content = vec![7; 2 * STEP_BYTES as usize + 1];
        fs::write(path, &content).unwrap();
        content
    }

    #[test]
    fn a_hard_link_keeps_the_content_of_a_removed_file() {
        let dir = tempfile::tempdir().unwrap();
        let (data, backup) = (dir.path().join("data"), dir.path().join("backup"));
        fs::create_dir_all(data.join("below")).unwrap();
        for (name, remove) in [("one", false), ("below/two", true)] {
            let content = write_large(&data.join(name));
            fs::hard_link(data.join(name), &backup).unwrap();
            if remove { remove_dir_all(&data) } else { remove_file(&data.join(name)) }.unwrap();
            assert!(!data.join(name).exists());
            assert!(fs::read(&backup).unwrap() == content, "the backup of {name} is damaged");
            fs::remove_file(&backup).unwrap();
        }
        assert!(!data.exists());
    }

    #[test]
    fn an_open_reader_keeps_the_content_of_a_removed_file() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("file");
        let content = write_large(&path);
        let mut reader = fs::File::open(&path).unwrap();
        remove_file(&path).unwrap();
        let mut read = Vec::new();
        reader.read_to_end(&mut read).unwrap();
        assert!(!path.exists() && read == content);
    }

    #[test]
    fn a_file_that_is_freed_in_steps_ends_empty() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("file");
        let length = write_large(&path).len() as u64;
        let file = fs::OpenOptions::new().write(true).open(&path).unwrap();
        assert!(!is_last_reference(&file), "it has a name");
        free_in_steps(&file, length);
        assert_eq!(file.metadata().unwrap().len(), 0);
    }

    #[test]
    fn removing_a_linked_directory_frees_its_files_and_follows_no_other_link() {
        let dir = tempfile::tempdir().unwrap();
        let (link, target, other) =
            (dir.path().join("link"), dir.path().join("target"), dir.path().join("other"));
        fs::create_dir(&other).unwrap();
        let content = write_large(&other.join("file"));
        for has_subdirectory in [false, true] {
            fs::create_dir(&target).unwrap();
            write_large(&target.join("file"));
            symlink(&other, target.join("elsewhere")).unwrap();
            if has_subdirectory {
                fs::create_dir(target.join("lost+found")).unwrap();
                fs::write(target.join("lost+found/file"), b"kept").unwrap();
            }
            symlink("target", &link).unwrap();
            remove_dir_all(&link).unwrap();
            assert!(fs::symlink_metadata(&link).is_err() && !target.join("file").exists());
            assert_eq!(target.exists(), has_subdirectory);
            assert_eq!(target.join("lost+found/file").exists(), has_subdirectory);
            assert!(fs::read(other.join("file")).unwrap() == content);
        }
        symlink("missing", &link).unwrap();
        remove_dir_all(&link).unwrap();
        assert!(fs::symlink_metadata(&link).is_err());
    }

    #[cfg(target_os = "linux")]
    #[test]
    fn dirty_pages_of_a_removed_file_are_not_written() {
        const BYTES: usize = 16 << 20;
        const ATTEMPTS: usize = 5;
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("file");
        let cancelled = || -> Option<usize> {
            let counts = fs::read_to_string("/proc/self/io").ok()?;
            counts.lines().find_map(|line| line.strip_prefix("cancelled_write_bytes: "))?.parse().ok()
        };
        // The kernel may write everything back at any moment, so one attempt proves nothing.
        let is_cancelled = (0..ATTEMPTS).any(|_| {
            fs::write(&path, vec![1; BYTES]).unwrap();
            let is_dirty = has_dirty_pages(&fs::File::open(&path).unwrap());
            let before = cancelled();
            remove_file(&path).unwrap();
            // Some file systems and kernels keep no dirty pages, or do not report them.
            !is_dirty || cancelled().zip(before).is_none_or(|(after, before)| after - before > BYTES / 2)
        });
        assert!(is_cancelled, "files that were removed at once were written first");
    }
}
