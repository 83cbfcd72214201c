//! Gives files the owner and mode of the directory that they belong to.
//!
//! Apache ZooKeeper skips a snapshot that it cannot read, and then starts with an empty tree. Its user can write to its directory, so a
//! file is safe if every user who can write to the directory can read it.
//!
//! Invariant: no link is followed, because root may run this in a directory that another user controls.
use crate::error::{Result, failed};
use std::fs::{self, File, Metadata};
use std::io::{self, ErrorKind};
use std::os::unix::fs::{MetadataExt, PermissionsExt, fchown};
use std::path::Path;

const GROUP_READ: u32 = 0o040;
const GROUP_WRITE: u32 = 0o020;
const OTHER_READ: u32 = 0o004;
const OTHER_WRITE: u32 = 0o002;
const OTHER_SEARCH: u32 = 0o001;

/// Makes `path` and everything below it accessible to the users of the directory `like`. Does nothing if either is missing.
pub fn copy_ownership(path: &Path, like: &Path) -> Result<()> {
    apply(path, like, is_accessible)
}

/// Gives a new file the owner and mode of its directory, even if that is more than the directory's present users need.
pub(super) fn inherit_ownership(file: &Path) -> Result<()> {
    file.parent().map_or(Ok(()), |directory| apply(file, directory, |_, _| false))
}

/// Whether a file needs no change, given the directory whose owner it should have.
type Test = fn(&Metadata, &Metadata) -> bool;

fn apply(path: &Path, like: &Path, is_right: Test) -> Result<()> {
    match fs::metadata(like) {
        Ok(like) => visit(path, &like, is_right),
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
        Err(error) => Err(failed("inspecting", like)(error)),
    }
}

fn visit(path: &Path, like: &Metadata, is_right: Test) -> Result<()> {
    let found = match fs::symlink_metadata(path) {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(()),
        found => found.map_err(failed("inspecting", path))?,
    };
    if found.is_dir() {
        // Another user's directory, such as `lost+found`, may be unreadable.
        for entry in fs::read_dir(path).into_iter().flatten() {
            visit(&entry.map_err(failed("listing", path))?.path(), like, is_right)?;
        }
    }
    let is_plain = found.is_dir() || (found.is_file() && found.nlink() == 1);
    match is_plain && !is_right(&found, like) {
        true => change(path, &found, like).map_err(failed("setting the owner and mode of", path)),
        false => Ok(()),
    }
}

fn is_accessible(file: &Metadata, like: &Metadata) -> bool {
    let for_group = file.gid() == like.gid() && file.mode() & GROUP_READ != 0;
    file.uid() == like.uid()
        && (like.mode() & GROUP_WRITE == 0 || for_group)
        && (like.mode() & OTHER_WRITE == 0 || file.mode() & OTHER_READ != 0)
}

fn change(path: &Path, found: &Metadata, like: &Metadata) -> io::Result<()> {
    let mode = like.mode() & if found.is_dir() { 0o7777 } else { 0o666 };
    let opened = File::open(path).and_then(|file| {
        if (file.metadata()?.dev(), file.metadata()?.ino()) != (found.dev(), found.ino()) {
            return Err(io::Error::other("it was replaced meanwhile"));
        }
        file.set_permissions(found.permissions()).map(|()| file)
    });
    let file = match opened {
        // This user did not write it.
        Err(error) if error.kind() == ErrorKind::PermissionDenied => return Ok(()),
        opened => opened?,
    };
    // Only root can change the owner.
    let mode = match fchown(&file, Some(like.uid()), Some(like.gid())) {
        Ok(()) => mode,
        Err(_) => {
            let _may_fail = fchown(&file, None, Some(like.gid()));
            mode_for_all(mode, like.mode(), found.is_dir())?
        }
    };
    file.set_permissions(PermissionsExt::from_mode(mode))?;
    file.sync_all()
}

/// A mode that lets every user read a file, unless that would reveal it to users who cannot list its directory.
fn mode_for_all(mode: u32, directory_mode: u32, is_dir: bool) -> io::Result<u32> {
    match directory_mode & (OTHER_READ | OTHER_SEARCH) {
        OTHER_SEARCH => Err(io::Error::new(
            ErrorKind::PermissionDenied,
            "run this command as root, or as the owner of its directory",
        )),
        _ if is_dir => Ok(mode),
        _ => Ok(mode | 0o444),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn set_mode(path: &Path, mode: u32) {
        fs::set_permissions(path, PermissionsExt::from_mode(mode)).unwrap();
    }

    #[test]
    fn a_user_who_can_write_to_the_directory_can_read_its_files() {
        let (dir, outside) = (tempfile::tempdir().unwrap(), tempfile::NamedTempFile::new().unwrap());
        let (dir, file) = (dir.path(), dir.path().join("snapshot.1"));
        fs::write(&file, b"").unwrap();
        std::os::unix::fs::symlink(outside.path(), dir.join("link")).unwrap();
        for (directory_mode, file_mode) in [(0o755, 0o600), (0o770, 0o660), (0o777, 0o666)] {
            set_mode(dir, directory_mode);
            set_mode(&file, 0o600);
            copy_ownership(dir, dir).unwrap();
            assert_eq!(fs::metadata(&file).unwrap().mode() & 0o777, file_mode);
        }
        assert_eq!(fs::metadata(outside.path()).unwrap().mode() & 0o777, 0o600);
    }

    #[test]
    fn a_file_that_keeps_another_owner_is_readable_for_all_or_refused() {
        assert_eq!(mode_for_all(0o660, 0o770, false).unwrap(), 0o664);
        assert!(mode_for_all(0o660, 0o771, false).is_err());
    }
}
