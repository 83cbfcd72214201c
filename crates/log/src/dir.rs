//! One entry of `log.dirs`: its lock, its `meta.properties`, its checkpoints and its partition directories.
//!
//! Invariant: while a [`LogDir`] exists, no other process uses the directory. The clean shutdown marker is removed before the
//! first log is opened, so any later crash leads to recovery. A node that refuses to start leaves the marker in place.
//! Tested in `crates/log/tests/suite/directories.rs`.
use crate::checkpoint::{self, Offsets, TopicPartition};
use crate::error::LogError;
use crate::journal::{self, Journal};
use crate::meta::MetaProperties;
use crate::partition_dir::{DirectoryName, PartitionMetadata};
use base::reserve::Reserve;
use base::{Mutex, World};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use thiserror::Error;

const LOCK_FILE: &str = ".lock";
const CLEAN_SHUTDOWN_FILE: &str = ".kafka_cleanshutdown";
/// What precedes the broker epoch in Kafka's mark of a clean shutdown.
const CLEAN_SHUTDOWN_PREFIX: &str = "{\"version\":0,\"brokerEpoch\":";
/// The longest mark of a clean shutdown that is read.
const CLEAN_SHUTDOWN_BYTES_MAX: u64 = 256;

/// Why a data directory can't be used.
#[derive(Debug, Error)]
pub enum LogDirError {
    /// Another process holds its lock.
    #[error("{} is in use by another process (its .lock file is locked); stop that process or choose another directory",
        path.display())]
    Locked {
        /// The directory.
        path: PathBuf,
    },
    /// Its `meta.properties` belongs to another node or cluster.
    #[error("{}: {reason}", path.display())]
    Identity {
        /// The file.
        path: PathBuf,
        /// What does not match.
        reason: String,
    },
    /// The disk failed.
    #[error(transparent)]
    Log(#[from] LogError),
}

/// The offset checkpoints of a data directory.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Checkpoint {
    /// Flushed offsets.
    RecoveryPoint,
    HighWatermark,
    /// Log start offsets.
    LogStart,
    /// First offsets that compaction has not seen.
    Cleaner,
    /// The zxids of the partition states under which leaders ran fsync. Kafka has no such file.
    FlushedState,
}

impl Checkpoint {
    pub fn file_name(self) -> &'static str {
        match self {
            Checkpoint::RecoveryPoint => "recovery-point-offset-checkpoint",
            Checkpoint::HighWatermark => "replication-offset-checkpoint",
            Checkpoint::LogStart => "log-start-offset-checkpoint",
            Checkpoint::Cleaner => "cleaner-offset-checkpoint",
            Checkpoint::FlushedState => ".zoolog_flushed_states",
        }
    }
}

/// A partition directory found in a data directory.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FoundLog {
    /// The partition directory.
    pub dir: PathBuf,
    pub partition: TopicPartition,
    /// The topic ID from `partition.metadata`, if that file exists. Nil, which no topic has, if the file is corrupt.
    pub topic_id: Option<uuid::Uuid>,
}

/// An open data directory.
pub struct LogDir {
    world: World,
    path: PathBuf,
    was_clean: bool,
    /// Subdirectories that are not partitions, regardless of their names.
    ignored_dirs: Vec<PathBuf>,
    /// Serializes writers of the checkpoint files.
    writing: Mutex<()>,
    _lock: Box<dyn Send + Sync>,
}

impl std::fmt::Debug for LogDir {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("LogDir")
            .field("path", &self.path)
            .field("was_clean", &self.was_clean)
            .finish_non_exhaustive()
    }
}

impl LogDir {
    /// Creates the directory if necessary, locks it, and records whether the last shutdown was clean.
    pub fn open(world: World, path: &Path) -> Result<LogDir, LogDirError> {
        world.disk.create_dir_all(path).map_err(|error| LogError::io("creating", path, error))?;
        let lock_file = path.join(LOCK_FILE);
        let lock = world.disk.lock(&lock_file).map_err(|error| match error.kind() {
            io::ErrorKind::WouldBlock => LogDirError::Locked { path: path.to_owned() },
            _ => LogError::io("locking", &lock_file, error).into(),
        })?;
        // Until the directory has an identity it may be new, even if this process did not create it.
        if !world.disk.exists(&MetaProperties::path(path)) {
            world
                .disk
                .sync_ancestors(path)
                .map_err(|error| LogError::io("flushing the parent of", path, error))?;
        }
        let was_clean = world.disk.exists(&path.join(CLEAN_SHUTDOWN_FILE));
        let (path, ignored_dirs) = (path.to_owned(), Vec::new());
        Ok(LogDir { world, path, was_clean, ignored_dirs, writing: Mutex::new(()), _lock: lock })
    }

    /// Ignores these subdirectories: they belong to another application, although they are named like partitions.
    pub fn ignoring_dirs(self, dirs: Vec<PathBuf>) -> LogDir {
        LogDir { ignored_dirs: dirs, ..self }
    }

    /// The path of the directory.
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// The reserve of free space on its file system, if the disk keeps one.
    pub fn reserve(&self) -> Option<Arc<Reserve>> {
        self.world.disk.reserve(&self.path)
    }

    /// Whether the last process shut down cleanly; then logs are opened without recovery.
    pub fn was_clean(&self) -> bool {
        self.was_clean
    }

    /// The broker epoch under which the last process shut down cleanly, if its mark names one and has not been removed yet.
    pub fn clean_shutdown_epoch(&self) -> Option<i64> {
        let mark =
            self.world.disk.read_file(&self.path.join(CLEAN_SHUTDOWN_FILE), CLEAN_SHUTDOWN_BYTES_MAX).ok()?;
        let epoch =
            std::str::from_utf8(&mark).ok()?.strip_prefix(CLEAN_SHUTDOWN_PREFIX)?.strip_suffix('}')?;
        epoch.parse().ok().filter(|epoch| *epoch >= 0)
    }

    /// Removes the clean shutdown marker, after which logs may change. Call it before opening the first log.
    pub fn begin_changes(&self) -> Result<(), LogError> {
        let mark = self.path.join(CLEAN_SHUTDOWN_FILE);
        if !self.world.disk.exists(&mark) {
            return Ok(());
        }
        self.world.disk.remove_file(&mark).map_err(|error| LogError::io("removing", &mark, error))?;
        self.world.disk.sync_dir(&self.path).map_err(|error| LogError::io("flushing", &self.path, error))
    }

    /// Writes the records that a crash has left only in the journal to their segments, and returns the empty journal. Call it before
    /// reading any partition's files.
    pub fn replay_journal(&self) -> Result<Journal, LogError> {
        journal::replay(&self.world, &self.path)?;
        Ok(Journal::new(self.world.clone(), &self.path))
    }

    /// Reads `meta.properties`; `None` in a new directory.
    pub fn meta(&self) -> Result<Option<MetaProperties>, LogDirError> {
        MetaProperties::read(&*self.world.disk, &self.path)
    }

    /// Writes `meta.properties`.
    pub fn write_meta(&self, meta: &MetaProperties) -> Result<(), LogDirError> {
        meta.write(&*self.world.disk, &self.path)
    }

    /// The partition directories, sorted by name. Excludes those that await deletion; see [`LogDir::dirs_pending_deletion`].
    pub fn logs(&self) -> Result<Vec<FoundLog>, LogError> {
        self.lazy_logs()?.collect()
    }

    /// The lazy form of `logs`: each directory is read when the iterator reaches it.
    pub fn lazy_logs(&self) -> Result<impl Iterator<Item = Result<FoundLog, LogError>>, LogError> {
        Ok(self.partition_dirs()?.into_iter().filter_map(|(dir, name)| {
            let DirectoryName::Partition(partition) = name else { return None };
            let metadata = match PartitionMetadata::read(&*self.world.disk, &dir) {
                Err(LogError::BadFile { .. }) => Ok(Some(PartitionMetadata { topic_id: uuid::Uuid::nil() })),
                read => read,
            };
            Some(metadata.map(|read| FoundLog { dir, partition, topic_id: read.map(|read| read.topic_id) }))
        }))
    }

    /// Directories that were marked for deletion, by this process or an earlier one.
    pub fn dirs_pending_deletion(&self) -> Result<Vec<PathBuf>, LogError> {
        let dirs = self.partition_dirs()?.into_iter();
        Ok(dirs.filter(|(_, name)| *name == DirectoryName::Deleted).map(|(dir, _)| dir).collect())
    }

    fn partition_dirs(&self) -> Result<Vec<(PathBuf, DirectoryName)>, LogError> {
        let entries = self
            .world
            .disk
            .read_dir(&self.path)
            .map_err(|error| LogError::io("listing", &self.path, error))?;
        let named = |path: PathBuf| {
            let name = DirectoryName::parse(path.file_name()?.to_str()?)?;
            Some((path, name))
        };
        let own =
            entries.into_iter().filter(|entry| entry.is_dir && !self.ignored_dirs.contains(&entry.path));
        Ok(own.filter_map(|entry| named(entry.path)).collect())
    }

    /// The path of a partition's directory.
    pub fn partition_dir(&self, partition: &TopicPartition) -> PathBuf {
        self.path.join(partition.to_string())
    }

    /// Renames the directory of a closed log so that it is not loaded again. The rename is durable once the data directory is
    /// fsynced, so a caller that deletes thousands of logs needs one fsync. Returns the new path, which
    /// [`LogDir::remove_partition_dir`] removes after `file.delete.delay.ms`.
    pub fn rename_for_deletion(&self, dir: &Path, partition: &TopicPartition) -> Result<PathBuf, LogError> {
        let unique = uuid::Builder::from_random_bytes(self.world.random.bytes16()).into_uuid();
        let to_delete = self.path.join(DirectoryName::deleted(partition, unique));
        self.world.disk.rename(dir, &to_delete).map_err(|error| LogError::io("renaming", dir, error))?;
        Ok(to_delete)
    }

    /// Removes a directory recursively.
    pub fn remove_partition_dir(&self, dir: &Path) -> Result<(), LogError> {
        match self.world.disk.remove_dir_all(dir) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => {
                Err(LogError::io("removing", dir, error))
            }
            _ => Ok(()),
        }
    }

    /// Reads a checkpoint; a missing file is empty.
    pub fn read_checkpoint(&self, checkpoint: Checkpoint) -> Result<Offsets, LogError> {
        checkpoint::read_offsets(&*self.world.disk, &self.path.join(checkpoint.file_name()))
    }

    /// Replaces a checkpoint, atomically.
    pub fn write_checkpoint(&self, checkpoint: Checkpoint, offsets: &Offsets) -> Result<(), LogError> {
        let _writing = self.writing.lock();
        checkpoint::write_offsets(&*self.world.disk, &self.path.join(checkpoint.file_name()), offsets)
    }

    /// Writes the clean shutdown marker. Call it only after every log is closed and the checkpoints are written. With a broker
    /// epoch, the marker also certifies that no write of that registration was lost (KIP-966).
    pub fn mark_clean(&self, broker_epoch: Option<i64>) -> Result<(), LogError> {
        let path = self.path.join(CLEAN_SHUTDOWN_FILE);
        let content = format!("{CLEAN_SHUTDOWN_PREFIX}{}}}", broker_epoch.unwrap_or(-1));
        self.world
            .disk
            .write_file_atomic(&path, content.as_bytes())
            .map_err(|error| LogError::io("writing", &path, error))
    }
}
