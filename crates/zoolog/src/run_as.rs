//! `--run-as`: a process that was started as root hands its folders to a user and goes on as that one, since volumes come as root's.
#![allow(unsafe_code, reason = "only the C library changes the user of all threads")]
use config::NodeConfig;
use std::io;
use std::os::unix::fs::{MetadataExt as _, lchown};
use std::path::Path;

/// Does nothing for anybody but root.
pub(crate) fn run_as(user: u32, config: &NodeConfig) -> Result<(), String> {
    if !rustix::process::geteuid().is_root() {
        return Ok(());
    }
    for folder in config.folders() {
        match std::fs::create_dir_all(folder).and_then(|()| hand_over(folder, user)) {
            Ok(()) => {}
            // A container that has no other user, or may not give files away.
            Err(error) if matches!(error.raw_os_error(), Some(libc::EINVAL | libc::EPERM)) => {
                tracing::warn!(%error, dir = %folder.display(), "cannot make user {user} the owner of the data; continuing as root");
                return Ok(());
            }
            Err(error) => {
                return Err(format!(
                    "cannot change the owner of the directory {} to user {user}: {error}",
                    folder.display()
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

/// A folder comes last, so that one which is the user's says the same of all in it. Links are not followed.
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
