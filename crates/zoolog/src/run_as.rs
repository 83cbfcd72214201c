//! `--run-as`: a process that started as root transfers its directories to a user and then runs as that user, because volumes are
//! initially owned by root.
#![allow(unsafe_code, reason = "only the C library changes the user of all threads")]
use config::NodeConfig;
use std::io;
use std::os::unix::fs::{MetadataExt as _, lchown};
use std::path::Path;

/// Does nothing unless the process runs as root.
pub(crate) fn run_as(user: u32, config: &NodeConfig) -> Result<(), String> {
    if !rustix::process::geteuid().is_root() {
        return Ok(());
    }
    for directory in config.dirs() {
        match std::fs::create_dir_all(directory).and_then(|()| hand_over(directory, user)) {
            Ok(()) => {}
            // The container has no other user, or may not change file ownership.
            Err(error) if matches!(error.raw_os_error(), Some(libc::EINVAL | libc::EPERM)) => {
                tracing::warn!(%error, dir = %directory.display(), "cannot make user {user} the owner of the data; continuing as root");
                return Ok(());
            }
            Err(error) => {
                return Err(format!(
                    "cannot change the owner of the directory {} to user {user}: {error}",
                    directory.display()
                ));
            }
        }
    }
    // SAFETY: the calls take numbers and an empty list; the C library applies them to every thread.
    let is_done = unsafe {
        libc::setgroups(0, std::ptr::null()) == 0 && libc::setgid(user) == 0 && libc::setuid(user) == 0
    };
    if is_done {
        Ok(())
    } else {
        Err(format!("cannot switch to user {user}: {}", io::Error::last_os_error()))
    }
}

/// Changes ownership recursively. A directory is changed last, so if the user owns it, the user owns everything in it. Links are
/// not followed.
fn hand_over(path: &Path, user: u32) -> io::Result<()> {
    let found = std::fs::symlink_metadata(path)?;
    if found.uid() == user {
        return Ok(());
    }
    if found.is_dir() {
        std::fs::read_dir(path)?.try_for_each(|entry| hand_over(&entry?.path(), user))?;
    }
    lchown(path, Some(user), Some(user))
}
