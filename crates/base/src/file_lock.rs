//! Exclusive locks on files. On Linux, flock(2) and fcntl(2) locks do not see each other, so both are held: Java uses the second kind,
//! and other programs the first.
#![allow(unsafe_code, reason = "rustix has no open file description locks")]
use std::fs;
use std::io;
use std::os::fd::AsRawFd;
use std::path::Path;

/// Locks a file, which is created if necessary, until the result is dropped. `WouldBlock` means that it is locked already.
pub(crate) fn lock(path: &Path) -> io::Result<fs::File> {
    let file = fs::OpenOptions::new().write(true).create(true).truncate(false).open(path)?;
    if !take_record_lock(&file)? {
        return Err(io::ErrorKind::WouldBlock.into());
    }
    file.try_lock().map_err(|error| match error {
        fs::TryLockError::WouldBlock => io::Error::from(io::ErrorKind::WouldBlock),
        fs::TryLockError::Error(error) => error,
    })?;
    Ok(file)
}

/// False if the file is locked already. A lock of the open file description survives when this process closes another descriptor of the file.
#[cfg(target_os = "linux")]
fn take_record_lock(file: &fs::File) -> io::Result<bool> {
    match record_lock(file, libc::F_OFD_SETLK) {
        Ok(_) => Ok(true),
        Err(error) => match error.raw_os_error() {
            Some(libc::EAGAIN | libc::EACCES) => Ok(false),
            // The kernel or the file system has no such locks, but may still show those of other programs.
            Some(libc::EINVAL | libc::ENOSYS | libc::ENOLCK | libc::EOPNOTSUPP) => Ok(!has_record_lock(file)),
            _ => Err(error),
        },
    }
}

/// Other systems have one kind of lock for both calls.
#[cfg(not(target_os = "linux"))]
fn take_record_lock(file: &fs::File) -> io::Result<bool> {
    Ok(!has_record_lock(file))
}

fn has_record_lock(file: &fs::File) -> bool {
    record_lock(file, libc::F_GETLK).is_ok_and(|found| found.l_type != libc::F_UNLCK as libc::c_short)
}

/// Runs a command of fcntl(2) for a write lock on the whole file.
fn record_lock(file: &fs::File, command: libc::c_int) -> io::Result<libc::flock> {
    // SAFETY: the structure is plain numbers, and zeros mean the whole file.
    let mut lock: libc::flock = unsafe { std::mem::zeroed() };
    lock.l_type = libc::F_WRLCK as libc::c_short;
    // SAFETY: the descriptor is open as long as `file` is borrowed, and the structure outlives the call.
    match unsafe { libc::fcntl(file.as_raw_fd(), command, &raw mut lock) } {
        0 => Ok(lock),
        _ => Err(io::Error::last_os_error()),
    }
}

#[cfg(target_os = "linux")]
#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn both_kinds_of_lock_are_held_and_respected() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join(".lock");
        let open = || fs::OpenOptions::new().write(true).open(&path).unwrap();
        let refusal = || lock(&path).unwrap_err().kind();
        let held = lock(&path).unwrap();
        assert!(record_lock(&open(), libc::F_SETLK).is_err(), "Java could take the lock");
        assert!(record_lock(&open(), libc::F_SETLK).is_err(), "closing another descriptor released it");
        assert!(open().try_lock().is_err());
        assert_eq!(refusal(), io::ErrorKind::WouldBlock);
        drop(held);
        let java = open();
        record_lock(&java, libc::F_SETLK).unwrap();
        assert_eq!(refusal(), io::ErrorKind::WouldBlock);
        drop(java);
        let older = open();
        older.try_lock().unwrap();
        assert_eq!(refusal(), io::ErrorKind::WouldBlock);
        drop(older);
        lock(&path).unwrap();
    }
}
