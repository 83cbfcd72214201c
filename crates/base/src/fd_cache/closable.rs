//! A file whose descriptor can be closed between two calls.
//!
//! Invariants: it is closed only while its path refers to it or after it was abandoned, and no other file is
//! ever opened in its place. It is fsynced before it is closed, because the kernel may forget a write error
//! of a file that is not open. Several files are locked in the order of their IDs.
use super::registry::{FileId, FileRegistry};
use crate::disk::{File, OpenMode, SystemFile};
use crate::lock::Mutex;
use std::fs;
use std::io::{self, IoSlice};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};
use std::time::SystemTime;

pub(super) struct ClosableFile {
    ledger: Arc<FileRegistry>,
    id: FileId,
    itself: Weak<ClosableFile>,
    is_writable: bool,
    state: Mutex<State>,
}

struct State {
    path: PathBuf,
    held: Held,
    /// Whether it was used since the last attempt to close it.
    is_used: bool,
    /// Its directory was removed, so its content is not needed.
    is_abandoned: bool,
    /// The error of the flush before it was closed, which the next flush returns.
    failure: Option<io::Error>,
}

enum Held {
    Open(Arc<Descriptor>),
    Closed(Identity),
}

/// The open file. It stays open while any reference to this exists.
pub(super) struct Descriptor {
    file: SystemFile,
    /// Set after a write, and cleared before a flush.
    is_written: AtomicBool,
}

impl Descriptor {
    fn of(file: SystemFile) -> Arc<Descriptor> {
        Arc::new(Descriptor { file, is_written: AtomicBool::new(false) })
    }
}

/// Distinguishes files with the same name. Inode numbers are reused, but creation times differ.
#[derive(Clone, Copy, PartialEq, Eq)]
struct Identity {
    device: u64,
    inode: u64,
    created: Option<SystemTime>,
}

impl Identity {
    fn of(found: fs::Metadata) -> Identity {
        Identity { device: found.dev(), inode: found.ino(), created: found.created().ok() }
    }
}

impl ClosableFile {
    pub(super) fn open(
        ledger: &Arc<FileRegistry>,
        path: &Path,
        mode: OpenMode,
    ) -> io::Result<Arc<ClosableFile>> {
        let held = Held::Open(Descriptor::of(ledger.open(|| SystemFile::open(path, mode))?));
        let id = ledger.new_id();
        let file = Arc::new_cyclic(|itself| ClosableFile {
            ledger: ledger.clone(),
            id,
            itself: itself.clone(),
            is_writable: mode != OpenMode::Read,
            state: Mutex::new(State {
                path: path.to_owned(),
                held,
                is_used: true,
                is_abandoned: false,
                failure: None,
            }),
        });
        ledger.note_name(id, path, file.itself.clone());
        ledger.note_open(id, file.itself.clone());
        Ok(file)
    }

    /// Reopens the file if necessary.
    pub(super) fn descriptor(&self) -> io::Result<Arc<Descriptor>> {
        self.if_open().map_or_else(|| self.ledger.open(|| self.reopen()), Ok)
    }

    fn if_open(&self) -> Option<Arc<Descriptor>> {
        let mut state = self.state.lock();
        state.is_used = true;
        match &state.held {
            Held::Open(descriptor) => Some(descriptor.clone()),
            Held::Closed(_) => None,
        }
    }

    fn reopen(&self) -> io::Result<Arc<Descriptor>> {
        let mut state = self.state.lock();
        let identity = match &state.held {
            Held::Open(descriptor) => return Ok(descriptor.clone()),
            Held::Closed(identity) => *identity,
        };
        let file = fs::OpenOptions::new().read(true).write(self.is_writable).open(&state.path)?;
        if Identity::of(file.metadata()?) != identity {
            return Err(io::Error::other("the file was replaced by another process"));
        }
        let descriptor = Descriptor::of(SystemFile::new(file));
        state.held = Held::Open(descriptor.clone());
        self.ledger.note_open(self.id, self.itself.clone());
        Ok(descriptor)
    }

    /// Closes the file unless it was used since the previous call. Returns whether it was closed.
    pub(super) fn close_if_idle(&self) -> bool {
        let State { path, held, is_used, is_abandoned, failure } = &mut *self.state.lock();
        let Held::Open(descriptor) = held else { return false };
        let was_used = std::mem::take(is_used);
        let idle = Arc::get_mut(descriptor)
            .filter(|descriptor| !was_used && !descriptor.file.has_zero_copy_handles());
        let Some(Descriptor { file, is_written }) = idle else { return false };
        self.ledger.forget_open(self.id);
        let (own, named) = (file.metadata().map(Identity::of), fs::metadata(path).map(Identity::of));
        // An unlinked file can't be reopened, so it stays open.
        let Some(identity) = own.ok().filter(|own| *is_abandoned || named.ok() == Some(*own)) else {
            return false;
        };
        if *is_written.get_mut()
            && !*is_abandoned
            && let Err(error) = file.sync_data()
        {
            failure.get_or_insert(error);
        }
        *held = Held::Closed(identity);
        true
    }

    /// Allows the file to be closed permanently.
    pub(super) fn abandon(&self) {
        self.state.lock().is_abandoned = true;
    }

    /// Updates the paths of `files` for a `rename` of them or of an ancestor directory. None of them is closed or opened
    /// meanwhile.
    pub(super) fn follow(
        files: &[Arc<ClosableFile>],
        from: &Path,
        to: &Path,
        rename: impl FnOnce() -> io::Result<()>,
    ) -> io::Result<()> {
        let states: Vec<_> = files.iter().map(|file| file.state.lock()).collect();
        rename()?;
        for (file, mut state) in files.iter().zip(states) {
            // Another rename may have come first.
            let Ok(rest) = state.path.strip_prefix(from) else { continue };
            let path: PathBuf = to.iter().chain(rest).collect();
            file.ledger.forget_name(file.id, &state.path);
            file.ledger.note_name(file.id, &path, file.itself.clone());
            state.path = path;
        }
        Ok(())
    }

    fn write(&self, write: impl FnOnce(&SystemFile) -> io::Result<()>) -> io::Result<()> {
        let descriptor = self.descriptor()?;
        let written = write(&descriptor.file);
        descriptor.is_written.store(true, Ordering::SeqCst);
        written
    }
}

impl Drop for ClosableFile {
    fn drop(&mut self) {
        self.ledger.forget_open(self.id);
        self.ledger.forget_name(self.id, &self.state.get_mut().path);
    }
}

impl File for ClosableFile {
    fn read_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<usize> {
        self.descriptor()?.file.read_at(buffer, offset)
    }

    fn append_to(&self, buffer: &mut Vec<u8>, length: usize, offset: u64) -> io::Result<usize> {
        self.descriptor()?.file.append_to(buffer, length, offset)
    }

    fn write_all_at(&self, buffer: &[u8], offset: u64) -> io::Result<()> {
        self.write(|file| file.write_all_at(buffer, offset))
    }

    fn write_all_vectored_at(&self, slices: &[IoSlice<'_>], offset: u64) -> io::Result<()> {
        self.write(|file| file.write_all_vectored_at(slices, offset))
    }

    /// Also flushes a closed file, because an earlier process may have left unflushed data in it.
    fn sync_data(&self) -> io::Result<()> {
        let descriptor = self.descriptor()?;
        descriptor.is_written.store(false, Ordering::SeqCst);
        let flushed = descriptor.file.sync_data();
        self.state.lock().failure.take().map_or(flushed, Err)
    }

    fn forget(&self, offset: u64, length: u64) {
        if let Some(descriptor) = self.if_open() {
            descriptor.file.forget(offset, length);
        }
    }

    fn set_len(&self, length: u64) -> io::Result<()> {
        self.write(|file| file.set_len(length))
    }

    fn allocate(&self, length: u64) -> io::Result<()> {
        self.write(|file| file.allocate(length))
    }

    fn length(&self) -> io::Result<u64> {
        self.descriptor()?.file.length()
    }

    /// `None` if the file can't be opened, which a read then reports, or while zero-copy handles use up the limit.
    fn system_file(&self) -> Option<Arc<fs::File>> {
        self.descriptor().ok().filter(|_| !self.ledger.is_over_limit())?.file.system_file()
    }
}
