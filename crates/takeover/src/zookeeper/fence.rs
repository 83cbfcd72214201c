//! The fence that stops Apache ZooKeeper from starting on a converted directory, and the epoch files next to it.
//!
//! The fence is a transaction log with the highest possible name and an invalid header. Apache's server reads it while it loads its
//! database and exits, before it votes or serves. A missing directory would not do: the server would start with an empty tree.
use super::data_dir::{CURRENT_EPOCH, DIR, is_data, number_in};
use super::ownership::{copy_ownership, inherit_ownership};
use crate::error::{Result, failed};
use crate::files;
use crate::source::Directories;
use base::Disk;
use std::path::PathBuf;

/// The name of the fence in `version-2`.
pub(crate) const FENCE: &str = "log.7fffffffffffffff";
/// The highest epoch that a server has promised to follow.
pub(super) const ACCEPTED_EPOCH: &str = "acceptedEpoch";
/// The `currentEpoch` that `zoolog revert` exported. Apache ZooKeeper ignores this file.
pub(super) const EXPORTED_EPOCH: &str = "exportedEpoch";
/// The directory in `version-2` that receives outdated files.
pub(super) const REPLACED_DIR: &str = "replaced";

const FENCE_TEXT: &str = "Zoolog has replaced this server. This file stops Apache ZooKeeper from starting on outdated data.\n\
                          Do not delete it. To return to Apache ZooKeeper, stop the node and run `zoolog revert` during a\n\
                          rolling migration, and otherwise `zoolog export --to-zookeeper`.\n";

/// The `version-2` directories of one server.
pub(crate) struct ServerFiles<'a> {
    pub(super) disk: &'a dyn Disk,
    /// The one in `dataDir`, with the snapshots and epochs.
    pub(super) snapshots: PathBuf,
    /// The one in `dataLogDir`, which may be the same.
    pub(super) logs: PathBuf,
}

impl<'a> ServerFiles<'a> {
    pub(crate) fn of(disk: &'a dyn Disk, directories: &Directories) -> ServerFiles<'a> {
        let data_dir = directories.data_dir.as_ref().unwrap_or(&directories.znodes);
        ServerFiles { disk, snapshots: data_dir.join(DIR), logs: directories.znodes.join(DIR) }
    }

    /// Those that exist. A directory can appear twice.
    pub(super) fn existing(&self) -> impl Iterator<Item = &PathBuf> {
        [&self.logs, &self.snapshots].into_iter().filter(|dir| self.disk.exists(dir))
    }

    pub(super) fn is_fenced(&self) -> bool {
        self.existing().any(|dir| self.disk.exists(&dir.join(FENCE)))
    }

    /// Durably writes the fence into both directories, because the server may start with only one of them. Newer releases also exit
    /// if they find a log among their snapshots.
    pub(crate) fn fence(&self) -> Result<()> {
        let disk = self.disk;
        for dir in [&self.snapshots, &self.logs].into_iter().filter(|dir| !disk.exists(dir)) {
            let created = disk.create_dir_all(dir).and_then(|()| disk.sync_ancestors(dir));
            created.map_err(failed("creating", dir))?;
            dir.parent().map_or(Ok(()), |parent| copy_ownership(dir, parent))?;
        }
        for dir in self.existing().filter(|dir| !disk.exists(&dir.join(FENCE))) {
            // Apache's server skips an empty log, and would take a temporary `log.*` for data.
            let part = dir.join("fence");
            let written = disk.write_file_atomic(&part, FENCE_TEXT.as_bytes());
            let renamed = written.and_then(|()| disk.rename(&part, &dir.join(FENCE)));
            renamed.and_then(|()| disk.sync_dir(dir)).map_err(failed("fencing", dir))?;
        }
        Ok(())
    }

    /// Lets Apache's server start, after it has been given access to all files.
    pub(crate) fn remove_fence(&self) -> Result<()> {
        self.existing().try_for_each(|dir| copy_ownership(dir, dir))?;
        for dir in self.existing().filter(|dir| self.disk.exists(&dir.join(FENCE))) {
            let removed = self.disk.remove_file(&dir.join(FENCE)).and_then(|()| self.disk.sync_dir(dir));
            removed.map_err(failed("removing the fence in", dir))?;
        }
        Ok(())
    }

    /// Durably moves the snapshots and logs out of Apache's reach, except for the fence and the file `kept`.
    pub(super) fn retire_data(&self, kept: Option<&str>) -> Result<()> {
        self.retire(&|name| is_data(name) && name != FENCE && Some(name) != kept)
    }

    /// Durably moves an export away. `acceptedEpoch` stays, because it is a promise to Apache's leaders.
    pub(super) fn retire_export(&self) -> Result<()> {
        self.retire_data(None)?;
        self.retire(&|name| [CURRENT_EPOCH, EXPORTED_EPOCH].contains(&name))
    }

    fn retire(&self, selects: &dyn Fn(&str) -> bool) -> Result<()> {
        let disk = self.disk;
        for dir in self.existing() {
            let replaced = dir.join(REPLACED_DIR);
            disk.create_dir_all(&replaced).map_err(failed("creating", &replaced))?;
            for (name, path) in files::named(disk, dir)?.into_iter().filter(|(name, _)| selects(name)) {
                disk.rename(&path, &replaced.join(name)).map_err(failed("renaming", &path))?;
            }
            disk.sync_dir(&replaced).and_then(|()| disk.sync_dir(dir)).map_err(failed("flushing", dir))?;
        }
        Ok(())
    }

    /// Whether the files are an export on which Apache ZooKeeper has begun no epoch.
    pub(super) fn is_unused_export(&self) -> bool {
        self.epoch(EXPORTED_EPOCH) >= self.epoch(CURRENT_EPOCH).max(1)
    }

    /// Durably removes the mark of an export whose files were replaced.
    pub(super) fn forget_export(&self) -> Result<()> {
        self.retire(&|name| name == EXPORTED_EPOCH)
    }

    /// The content of an epoch file; 0 without one.
    pub(super) fn epoch(&self, name: &str) -> i64 {
        number_in(self.disk, &self.snapshots.join(name)).unwrap_or(0)
    }

    /// Whether the server has been synchronized with a leader of an ensemble.
    pub(crate) fn is_of_member(&self) -> bool {
        (1..=self.epoch(ACCEPTED_EPOCH)).contains(&self.epoch(CURRENT_EPOCH))
    }

    /// Durably raises an epoch file to at least `epoch`.
    pub(super) fn raise_epoch(&self, name: &str, epoch: i32) -> Result<()> {
        let path = self.snapshots.join(name);
        if self.epoch(name) >= i64::from(epoch) {
            return Ok(());
        }
        self.disk.write_file_atomic(&path, epoch.to_string().as_bytes()).map_err(failed("writing", &path))?;
        inherit_ownership(&path)
    }
}
