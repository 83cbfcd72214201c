//! A file that does nothing but occupy disk space, so that this process can free some when another program has taken all the rest.
use crate::disk::{Disk, OpenMode};
use crate::lock::Mutex;
use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

pub(super) struct Ballast {
    disk: Arc<dyn Disk>,
    path: PathBuf,
    length: AtomicU64,
    /// Held while the file changes. False until this process has allocated it: a file restored from a backup may be sparse.
    is_allocated: Mutex<bool>,
}

impl Ballast {
    /// Finds the file that an earlier process left, and creates none.
    pub(super) fn new(disk: Arc<dyn Disk>, path: PathBuf) -> Ballast {
        let ballast = Ballast { disk, path, length: AtomicU64::new(0), is_allocated: Mutex::new(false) };
        if let Ok(length) = ballast.disk.open(&ballast.path, OpenMode::Read).and_then(|file| file.length()) {
            ballast.length.store(length, Ordering::Relaxed);
        }
        ballast
    }

    pub(super) fn length(&self) -> u64 {
        self.length.load(Ordering::Relaxed)
    }

    /// Brings the file to `target` bytes, but adds at most `growth_max`. Replaces a file that was deleted.
    pub(super) fn restore(&self, target: u64, growth_max: u64) -> io::Result<()> {
        let mut is_allocated = self.is_allocated.lock();
        if self.length() > 0 && !self.disk.exists(&self.path) {
            self.length.store(0, Ordering::Relaxed);
        }
        let length = self.length();
        let wanted = target.min(length.saturating_add(growth_max));
        if wanted == length && (*is_allocated || length == 0) {
            return Ok(());
        }
        let file = self.disk.open(&self.path, OpenMode::ReadWrite)?;
        let changed = if wanted < length { file.set_len(wanted) } else { file.allocate(wanted) };
        self.length.store(file.length()?, Ordering::Relaxed);
        *is_allocated |= changed.is_ok() && wanted >= length;
        changed
    }

    /// Frees `bytes`, but leaves at least `floor`. False if there was nothing to free.
    pub(super) fn release(&self, bytes: u64, floor: u64) -> io::Result<bool> {
        let _changing = self.is_allocated.lock();
        if self.length() <= floor || !self.disk.exists(&self.path) {
            return Ok(false);
        }
        let left = self.length().saturating_sub(bytes).max(floor);
        let file = self.disk.open(&self.path, OpenMode::ReadWrite)?;
        file.set_len(left)?;
        self.length.store(left, Ordering::Relaxed);
        // A journaling file system reuses freed blocks only after it has committed the truncation.
        file.sync_data()?;
        Ok(true)
    }
}
