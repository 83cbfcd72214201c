//! Locks the data directories and checks their identity.
//!
//! Invariants: while [`DataDirectories`] exists, no other process uses the directories. All belong to one
//! node of one cluster. Partitions without metadata stop the start before anything is changed. Data of
//! another node ID can be adopted; see [`Identity`] and `directory_owner`.
use crate::settings::Settings;
use base::{Disk, World};
use controller::admin::HeldLogs;
use log::{FoundLog, Identity, LogDir, LogDirError, LogError, MetaProperties};
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// The directory of the znode log within a data directory.
pub(crate) const ZNODES_DIR: &str = "__znodes-0";

/// Why the data directories cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum DirectoryError {
    /// A directory is locked, belongs to another node, or is on a failing disk.
    #[error("cannot use a data directory: {error}")]
    Unusable {
        /// The cause.
        #[source]
        error: LogDirError,
    },
    /// A directory cannot be listed.
    #[error("cannot read a data directory: {0}")]
    Log(#[from] LogError),
    /// Znodes are expected but missing.
    #[error("{} contains no znodes; pass the configuration files and overrides that the node runs with", path.display())]
    NoZnodes {
        /// The directory.
        path: PathBuf,
    },
    /// Partitions without their metadata.
    #[error(
        "{} contains partitions ({example}, ...), but {} contains no metadata for them; set dataDir or \
         metadata.log.dir to the location of the Zoolog or Apache Kafka metadata, or choose another \
         directory in log.dirs",
        path.display(), znodes.display()
    )]
    ForeignPartitions {
        /// The directory with the partitions.
        path: PathBuf,
        /// One of its partitions.
        example: String,
        /// The directory without znodes.
        znodes: PathBuf,
    },
}

impl From<LogDirError> for DirectoryError {
    fn from(error: LogDirError) -> DirectoryError {
        DirectoryError::Unusable { error }
    }
}

/// The opened data directories of a node.
pub(crate) struct DataDirectories {
    /// The node and cluster that they belong to. The directory of the znode log is authoritative.
    pub(crate) identity: Identity,
    /// The directories of `log.dirs`.
    pub(crate) logs: Vec<Arc<LogDir>>,
    /// The directory of the znode log, which is often one of `logs`.
    znodes: Arc<LogDir>,
}

impl DataDirectories {
    /// Creates missing directories, locks all of them, and checks that they belong together.
    pub(crate) fn open(world: &World, settings: &Settings) -> Result<DataDirectories, DirectoryError> {
        let open = |path: &Path| {
            let dir = LogDir::open(world.clone(), path)?;
            Ok::<_, LogDirError>(Arc::new(dir.ignoring_dirs(takeover::foreign_dirs(&*world.disk, path))))
        };
        let (znodes_dir, node_id) = (&settings.ensemble.dir, settings.ensemble.node_id);
        let logs = settings.log_dirs.iter().map(|path| open(path)).collect::<Result<Vec<_>, _>>()?;
        let shared = logs.iter().find(|dir| absolute(dir.path()) == absolute(znodes_dir));
        let znodes = match shared {
            Some(dir) => dir.clone(),
            None => open(znodes_dir)?,
        };
        refuse_foreign_data(world, &znodes, &logs)?;
        let others = logs.iter().filter(|dir| !Arc::ptr_eq(dir, &znodes));
        let all = others.chain([&znodes]).cloned().collect();
        let identity = Identity::establish(&*world.random, node_id, all)?;
        Ok(DataDirectories { identity, logs, znodes })
    }

    /// Rejects a directory without a znode log, before anything is created in it.
    pub(crate) fn refuse_without_znodes(disk: &dyn Disk, znodes_dir: &Path) -> Result<(), DirectoryError> {
        match disk.exists(&znodes_dir.join(ZNODES_DIR)) {
            true => Ok(()),
            false => Err(DirectoryError::NoZnodes { path: absolute(znodes_dir) }),
        }
    }

    /// The partitions that have a log in these directories.
    pub(crate) fn held_logs(&self) -> Result<HeldLogs, DirectoryError> {
        let mut held = HeldLogs::new();
        for dir in &self.logs {
            for FoundLog { partition, topic_id, .. } in dir.logs()? {
                held.entry(partition.topic).or_default().insert(partition.partition, topic_id);
            }
        }
        held.remove(ensemble::ZNODES_TOPIC);
        Ok(held)
    }

    /// The broker epoch under which all log directories were closed, if the last shutdown was clean.
    pub(crate) fn clean_shutdown_epoch(&self) -> Option<i64> {
        let mut epochs = self.logs.iter().map(|dir| dir.clean_shutdown_epoch());
        let first = epochs.next()??;
        epochs.all(|epoch| epoch == Some(first)).then_some(first)
    }

    /// Whether any partition directory is non-empty.
    pub(crate) fn has_partitions(&self, world: &World) -> Result<bool, DirectoryError> {
        Ok(used_partition(world, &self.logs)?.is_some())
    }

    /// The absolute paths, for messages.
    pub(crate) fn paths(&self) -> Vec<PathBuf> {
        let apart = Some(&self.znodes).filter(|znodes| !self.logs.iter().any(|dir| Arc::ptr_eq(dir, znodes)));
        self.logs.iter().chain(apart).map(|dir| absolute(dir.path())).collect()
    }
}

/// The node ID in a data directory, if it has one. The directory may be in use. Read errors are reported at startup instead.
pub fn number_in(disk: &dyn Disk, dir: &Path) -> Option<i32> {
    MetaProperties::read(disk, dir).ok()??.node_id
}

/// Makes a path absolute without accessing the disk. If that fails, the path is returned unchanged.
fn absolute(path: &Path) -> PathBuf {
    std::path::absolute(path).unwrap_or_else(|_| path.to_owned())
}

fn refuse_foreign_data(world: &World, znodes: &LogDir, logs: &[Arc<LogDir>]) -> Result<(), DirectoryError> {
    if world.disk.exists(&znodes.path().join(ZNODES_DIR)) {
        return Ok(());
    }
    match used_partition(world, logs)? {
        None => Ok(()),
        Some((dir, found)) => Err(DirectoryError::ForeignPartitions {
            path: absolute(dir.path()),
            example: found.partition.to_string(),
            znodes: absolute(znodes.path()),
        }),
    }
}

/// The first non-empty partition directory. ZooKeeper's tools create an empty `version-2`, which looks like a partition's name.
fn used_partition<'a>(
    world: &World,
    logs: &'a [Arc<LogDir>],
) -> Result<Option<(&'a LogDir, FoundLog)>, DirectoryError> {
    for dir in logs {
        for found in dir.lazy_logs()? {
            let found = found?;
            let list = |source| LogError::Io { action: "listing", path: found.dir.clone(), source };
            if found.partition.topic != ensemble::ZNODES_TOPIC
                && !world.disk.read_dir(&found.dir).map_err(list)?.is_empty()
            {
                return Ok(Some((dir, found)));
            }
        }
    }
    Ok(None)
}
