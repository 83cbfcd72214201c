//! Writes the files that commands produce.
//!
//! Invariant: such a file is complete or absent, and only its owner can read it.
use crate::failure::Failure;
use std::fs::{self, File, OpenOptions};
use std::io::{self, Write as _};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};

/// A temporary file that replaces its destination on [`NewFile::commit`]. Create it first, to detect a wrong path early.
pub(crate) struct NewFile {
    file: File,
    temporary: PathBuf,
    path: PathBuf,
}

impl NewFile {
    pub(crate) fn create(path: &Path) -> Result<NewFile, Failure> {
        if fs::symlink_metadata(path).is_ok_and(|it| !it.is_file()) {
            return Err(Failure::Usage(format!("{} is not a regular file", path.display())));
        }
        let temporary = path.with_added_extension(format!("{}.part", std::process::id()));
        let file = OpenOptions::new().write(true).create_new(true).mode(0o600).open(&temporary);
        Ok(NewFile {
            file: file.map_err(|error| unwritable(path, &error))?,
            temporary,
            path: path.to_owned(),
        })
    }

    pub(crate) fn commit(mut self, content: &[u8]) -> Result<(), Failure> {
        let mut write = || {
            self.file.write_all(content)?;
            self.file.sync_all()?;
            fs::rename(&self.temporary, &self.path)?;
            File::open(std::path::absolute(&self.path)?.with_file_name("."))?.sync_all()
        };
        write().map_err(|error| unwritable(&self.path, &error))
    }
}

impl Drop for NewFile {
    fn drop(&mut self) {
        let _absent_after_commit = fs::remove_file(&self.temporary);
    }
}

pub(crate) fn unwritable(path: &Path, error: &io::Error) -> Failure {
    Failure::Failed(format!("{} cannot be written: {error}", path.display()))
}
