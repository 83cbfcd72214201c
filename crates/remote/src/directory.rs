//! [`Bucket`] on a directory, usually a network mount. Each request is one call on a blocking thread.
//!
//! Invariants: an object appears complete, by a rename or a link of a staging file. Files and directories are private
//! to their owner from their creation on, because backups contain credentials. Only a root with the setgid bit shares
//! them with its group, and other users never have access.
//! Tested in `crates/remote/src/tests/mod.rs`.
use crate::bucket::{Bucket, BucketFuture, ObjectInfo, Part, RemoteError, range_of};
use crate::progress::Progress;
use crate::runner::{Queue, Runner};
use crate::store::cancelled;
use bytes::Bytes;
use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io::{self, ErrorKind, Write};
use std::ops::Range;
use std::os::unix::fs::{DirBuilderExt, FileExt, MetadataExt, OpenOptionsExt, PermissionsExt};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use tokio::sync::mpsc;
use tokio::time::Instant;

const OWNER_BITS: u32 = 0o700;
const GROUP_BITS: u32 = 0o070;
const EXECUTE_BITS: u32 = 0o111;
const SETGID: u32 = 0o2000;
/// The bytes of one read or write call.
const STEP_BYTES: usize = 256 << 10;
/// The bounds of the bytes between two fsyncs. A single fsync at the end would show no progress on a slow mount.
const SYNC_BYTES: Range<usize> = (1 << 20)..(64 << 20);
/// A system call may take this many timeouts, because it cannot be cancelled and includes the mount's own retries.
const CALL_TIMEOUTS: u32 = 4;
/// Separates a staging file's number from the object's name.
const STAGING_MARK: char = '#';
/// How often a directory is created again after concurrent deletions have removed it.
const CREATE_ATTEMPTS: u32 = 8;

#[derive(Debug)]
pub(crate) struct Directory {
    root: Arc<Path>,
    runner: Runner,
}

/// The state of one request.
struct Request {
    root: Arc<Path>,
    timeout: Duration,
    own: Progress,
    all: Arc<Progress>,
    /// Whether it waits for a permit or for its caller, which does not count towards the timeout.
    is_waiting: AtomicBool,
}

impl Directory {
    pub(crate) fn new(root: PathBuf, runner: Runner) -> Directory {
        Directory { root: root.into(), runner }
    }

    /// `subject` is the key or directory that errors name.
    fn run<T: Send + 'static>(
        &self,
        queue: Queue,
        subject: &str,
        work: impl FnOnce(&Request, &Path) -> io::Result<T> + Send + 'static,
    ) -> BucketFuture<T> {
        let request = Arc::new(Request {
            root: self.root.clone(),
            timeout: self.runner.timeout,
            own: Progress::default(),
            all: self.runner.progress.clone(),
            is_waiting: AtomicBool::new(true),
        });
        let (watched, path) = (request.clone(), self.root.join(subject));
        let call = move || {
            request.resume();
            work(&request, &path)
                .map_err(|error| RemoteError::Unavailable(format!("{}: {error}", path.display())))
        };
        let result = self
            .runner
            .run(queue, async move { tokio::task::spawn_blocking(call).await.map_err(|_| cancelled())? });
        Box::pin(async move {
            let limit =
                || (!watched.is_waiting.load(Ordering::SeqCst)).then_some(watched.timeout * CALL_TIMEOUTS);
            watched.own.watch(limit, result).await?
        })
    }
}

impl Bucket for Directory {
    fn put(&self, key: String, mut parts: mpsc::Receiver<Part>) -> BucketFuture<()> {
        self.run(Queue::Uploads, &key, move |request, path| {
            let next = || request.wait(|| parts.blocking_recv());
            request.write(path, next, |staging| fs::rename(staging, path))
        })
    }

    fn put_if_absent(&self, key: String, data: Bytes) -> BucketFuture<()> {
        self.run(Queue::Uploads, &key, move |request, path| {
            let next = || Some(Part { data: vec![data.clone()], is_last: true });
            request.write(path, next, |staging| match fs::hard_link(staging, path) {
                Err(error) if error.kind() != ErrorKind::AlreadyExists => Err(error),
                _ => fs::remove_file(staging),
            })
        })
    }

    fn get(&self, key: String, range: Range<u64>) -> BucketFuture<Bytes> {
        let read = self.run(Queue::Requests, &key, move |request, path| {
            let Some(file) = unless_missing(File::open(path))? else { return Ok(None) };
            request.read(&file, range.start..range.end.min(file.metadata()?.len())).map(Some)
        });
        Box::pin(async move { read.await?.ok_or(RemoteError::NotFound(key)) })
    }

    fn get_pieces(
        &self,
        key: String,
        mut start: u64,
        sizes: Vec<u32>,
        pieces: mpsc::Sender<Bytes>,
    ) -> BucketFuture<()> {
        let read = self.run(Queue::Downloads, &key, move |request, path| {
            let Some(file) = unless_missing(File::open(path))? else { return Ok(None) };
            let end = file.metadata()?.len();
            for size in sizes {
                let range = range_of(start, &[size]);
                start = range.end;
                if range.end > end {
                    break;
                }
                let piece = request.read(&file, range)?;
                if request.wait(|| pieces.blocking_send(piece)).is_err() {
                    break;
                }
            }
            Ok(Some(()))
        });
        Box::pin(async move { read.await?.ok_or(RemoteError::NotFound(key)) })
    }

    fn list(&self, directory: String) -> BucketFuture<Vec<ObjectInfo>> {
        self.run(Queue::Requests, &directory, |request, path| request.list(path))
    }

    fn delete(&self, keys: Vec<String>) -> BucketFuture<()> {
        self.run(Queue::Requests, "", move |request, _| request.delete(&keys))
    }
}

impl Request {
    fn advance(&self, bytes: usize) {
        self.own.add(bytes);
        self.all.add(bytes);
    }

    fn resume(&self) {
        self.advance(0);
        self.is_waiting.store(false, Ordering::SeqCst);
    }

    fn wait<T>(&self, for_caller: impl FnOnce() -> T) -> T {
        self.is_waiting.store(true, Ordering::SeqCst);
        let value = for_caller();
        self.resume();
        value
    }

    fn read(&self, file: &File, range: Range<u64>) -> io::Result<Bytes> {
        let mut data =
            vec![0; usize::try_from(range.end.saturating_sub(range.start)).map_err(io::Error::other)?];
        for (position, step) in range.step_by(STEP_BYTES).zip(data.chunks_mut(STEP_BYTES)) {
            file.read_exact_at(step, position)?;
            self.advance(step.len());
        }
        Ok(data.into())
    }

    fn write(
        &self,
        path: &Path,
        next: impl FnMut() -> Option<Part>,
        publish: impl FnOnce(&Path) -> io::Result<()>,
    ) -> io::Result<()> {
        let (had_root, mode) = (self.root.exists(), directory_mode(&self.root));
        let (file, staging) = create_staging_file(path, mode)?;
        if let Err(error) = self.fill(file, next).and_then(|()| publish(&staging)) {
            let _removed = fs::remove_file(&staging);
            return Err(error);
        }
        // Another request may have created one of the directories without having synced it yet.
        for directory in path.ancestors().skip(1) {
            if directory.starts_with(&self.root) {
                File::open(directory)?.sync_all()?;
            } else if !had_root {
                // The directories above the root need not be readable.
                let _synced = File::open(directory).and_then(|it| it.sync_all());
            }
            if directory.parent() == Some(&self.root) {
                restrict(directory, mode);
            }
            self.advance(0);
        }
        Ok(())
    }

    fn fill(&self, mut file: File, mut next: impl FnMut() -> Option<Part>) -> io::Result<()> {
        let (mut unsynced, mut sync_bytes) = (0, SYNC_BYTES.start);
        loop {
            let part = next().ok_or_else(|| io::Error::other("the upload was cancelled"))?;
            for step in part.data.iter().flat_map(|data| data.chunks(STEP_BYTES)) {
                file.write_all(step)?;
                unsynced += step.len();
                if unsynced >= sync_bytes {
                    let started = Instant::now();
                    file.sync_data()?;
                    let wanted =
                        if started.elapsed() < self.timeout / 4 { sync_bytes * 2 } else { sync_bytes / 2 };
                    (unsynced, sync_bytes) = (0, wanted.clamp(SYNC_BYTES.start, SYNC_BYTES.end));
                }
                self.advance(step.len());
            }
            if part.is_last {
                return file.sync_all();
            }
        }
    }

    fn list(&self, path: &Path) -> io::Result<Vec<ObjectInfo>> {
        let (mut objects, mut directories) = (Vec::new(), vec![path.to_owned()]);
        while let Some(directory) = directories.pop() {
            let entries = match fs::read_dir(directory) {
                // A copy of a bucket can have an empty file for a directory without objects.
                Err(error) if error.kind() == ErrorKind::NotADirectory => None,
                result => unless_missing(result)?,
            };
            for entry in entries.into_iter().flatten() {
                let path = entry?.path();
                self.advance(0);
                let Some(metadata) = unless_missing(fs::metadata(&path))? else { continue };
                if metadata.is_dir() {
                    directories.push(path);
                } else if let Some(key) = path.strip_prefix(&self.root).ok().and_then(Path::to_str)
                    && !key.contains(STAGING_MARK)
                {
                    let modified_ms = metadata
                        .mtime()
                        .saturating_mul(1000)
                        .saturating_add(metadata.mtime_nsec() / 1_000_000);
                    objects.push(ObjectInfo { key: key.to_owned(), bytes: metadata.len(), modified_ms });
                }
            }
        }
        Ok(objects)
    }

    /// Deletes as many of the objects as it can, and the directories that become empty.
    fn delete(&self, keys: &[String]) -> io::Result<()> {
        let (mut result, mut parents) = (Ok(()), BTreeSet::new());
        for key in keys {
            let path = self.root.join(key);
            let removed = unless_missing(fs::remove_file(&path)).map(drop);
            result = result
                .and(removed.map_err(|error| io::Error::other(format!("cannot delete {key}: {error}"))));
            parents.extend(path.parent().map(Path::to_owned));
            self.advance(0);
        }
        for parent in parents {
            if let Some(directory) = unless_missing(File::open(&parent))? {
                directory.sync_all()?;
            }
            let mut below_root = parent.ancestors().take_while(|directory| **directory != *self.root);
            let _not_empty = below_root.try_for_each(fs::remove_dir);
            self.advance(0);
        }
        result
    }
}

/// The mode of new directories, before the umask. A root that does not exist yet inherits the setgid bit from its parent.
fn directory_mode(root: &Path) -> u32 {
    let mode = root.ancestors().find_map(|it| fs::metadata(it).ok()).map_or(0, |it| it.mode());
    if mode & SETGID == 0 { OWNER_BITS } else { OWNER_BITS | (mode & GROUP_BITS) }
}

fn create_staging_file(path: &Path, directory_mode: u32) -> io::Result<(File, PathBuf)> {
    let (mut number, mut attempts) = (1u32, 0);
    loop {
        let mut staging = path.as_os_str().to_owned();
        staging.push(format!("{STAGING_MARK}{number}"));
        match File::options().write(true).create_new(true).mode(directory_mode & !EXECUTE_BITS).open(&staging)
        {
            Ok(file) => return Ok((file, staging.into())),
            Err(error) if error.kind() == ErrorKind::AlreadyExists => number += 1,
            Err(error) if error.kind() == ErrorKind::NotFound && attempts < CREATE_ATTEMPTS => {
                attempts += 1;
                let parent = path.parent().ok_or(error)?;
                unless_missing(fs::DirBuilder::new().recursive(true).mode(directory_mode).create(parent))?;
            }
            Err(error) => return Err(error),
        }
    }
}

/// Protects the objects that earlier versions wrote for all users to read. Some mounts have no modes.
fn restrict(directory: &Path, allowed: u32) {
    let denied = 0o777 & !allowed;
    if let Some(mode) = fs::metadata(directory).ok().map(|it| it.mode()).filter(|mode| mode & denied != 0) {
        let _changed = fs::set_permissions(directory, fs::Permissions::from_mode(mode & 0o7777 & !denied));
    }
}

fn unless_missing<T>(result: io::Result<T>) -> io::Result<Option<T>> {
    match result {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
        result => result.map(Some),
    }
}
