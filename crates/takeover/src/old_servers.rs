//! Keeps Apache's servers from starting on their outdated files, after a migration for which they were all stopped.
//!
//! Apache ZooKeeper would serve a tree without the later writes. Apache Kafka would reuse producer IDs, and delete the partitions that
//! its metadata lacks.
//!
//! Invariant: only the fence of Apache ZooKeeper is ever removed, and not during a rolling migration.
use crate::error::{Result, failed};
use crate::kafka::metadata_log;
use crate::source::Directories;
use crate::zookeeper::data_dir::Directory;
use crate::zookeeper::fence::ServerFiles;
use base::Disk;

/// A directory in each log directory. Apache Kafka exits if a directory there is not named like a partition (`LogManager.loadLogs`).
const KAFKA_FENCE: &str = ".zoolog_replaced_kafka";

impl Directories {
    /// Fences the files from which the node's log was converted, if they still exist.
    pub fn fence_converted_files(&self, disk: &dyn Disk) -> Result<()> {
        if self.all().iter().any(|dir| disk.exists(&dir.join(metadata_log::DIR))) {
            for dir in self.log_dirs.iter().filter(|dir| !disk.exists(&dir.join(KAFKA_FENCE))) {
                let created = disk.create_dir_all(&dir.join(KAFKA_FENCE)).and_then(|()| disk.sync_dir(dir));
                created.map_err(failed("fencing", dir))?;
            }
        }
        if !self.is_converted(disk) {
            return Ok(());
        }
        // No server has run on a restored or imported snapshot.
        let server = ServerFiles::of(disk, self);
        match Directory::find(disk, &self.all())? {
            Some(directory) if directory.has_logs() || server.is_of_member() => server.fence(),
            _ => Ok(()),
        }
    }

    /// Whether no Apache Kafka broker can have started on the log directories since they were fenced.
    pub(crate) fn is_kafka_fenced(&self, disk: &dyn Disk) -> bool {
        self.log_dirs.iter().any(|dir| disk.exists(&dir.join(KAFKA_FENCE)))
    }

    /// Whether Apache ZooKeeper's files were converted and fenced outside a rolling migration.
    pub fn has_fenced_conversion(&self, disk: &dyn Disk) -> bool {
        self.is_fenced(disk) && self.is_converted(disk) && matches!(self.stage(disk), Ok(None))
    }

    /// Lets Apache ZooKeeper start on its files again. The caller has checked that they lack no write.
    pub fn unfence_converted_files(&self, disk: &dyn Disk) -> Result<()> {
        debug_assert!(self.has_fenced_conversion(disk));
        ServerFiles::of(disk, self).remove_fence()
    }
}
