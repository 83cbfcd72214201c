//! One server's part in a rolling migration, which `.zoolog_migration/state` records next to `__znodes-0`.
//!
//! ```text
//! Apache's directory --enroll--> Enrolled --revert--> Exported or Restored --start of a node--> Enrolled, or converted again
//! ```
//!
//! Invariants: an enrolled node starts only behind the fence. A conversion is enrolled only if Apache's files have not changed since. An
//! export on which Apache ZooKeeper began no epoch is never converted, because it would outrank the nodes that kept running. Nor is a
//! fenced directory, because the node may have acknowledged later writes. A saved log is resumed only while Apache's files end
//! with its export.
//! Tested in `crates/takeover/tests/suite/rolling.rs`.
use super::data_dir::{CURRENT_EPOCH, Directory, EPOCH_MAX};
use super::fence::{ACCEPTED_EPOCH, ServerFiles};
use super::ownership::copy_ownership;
use crate::error::{Result, failed, refused};
use crate::files;
use crate::marker_file::MigrationMarker;
use crate::source::{Directories, ZNODES_DIR};
use base::{Disk, World};
use log::LogDir;
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

const DIR: &str = ".zoolog_migration";
/// Receives a saved log whose export was replaced by other data.
const SUPERSEDED_DIR: &str = ".zoolog_superseded";
const STATE_FILE: &str = "state";
const STATE_BYTES_MAX: u64 = 64 << 10;

/// Identifies a node as the successor of one server of an ensemble.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Enrollment {
    /// The ID of that server.
    pub node_id: i32,
    /// The voters of the ensemble.
    pub voters: BTreeSet<i32>,
    /// The highest epoch that a converted log can have, given the epoch that this server had accepted.
    pub epoch: i32,
    /// What the node has seen of the running ensemble.
    #[serde(default)]
    pub observed: Observed,
}

/// What the servers of a running Apache ZooKeeper ensemble have reported.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Observed {
    /// The highest zxid that a server has served; 0 if none was seen.
    pub zxid: i64,
    /// The oldest release among the servers, such as `3.4.14`.
    pub release: Option<String>,
}

/// The content of the state file.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Stage {
    /// The directories belong to the node.
    Enrolled(Enrollment),
    /// The log is being exported, or has been, with these epochs.
    Exported { enrollment: Enrollment, current_epoch: i32, accepted_epoch: i32 },
    /// Apache's own files are in effect again, and the conversion is being deleted.
    Restored,
    /// The server is fenced because its ensemble moves to new hosts. No node has used the directories.
    Retired,
}

impl Directories {
    /// Whether [`Directories::prepare_start`] may change something, so that Apache's server must not be running.
    pub fn needs_preparation(&self, disk: &dyn Disk) -> Result<bool> {
        let has_log = disk.exists(&self.znodes.join(ZNODES_DIR));
        Ok(match self.stage(disk)? {
            Some(Stage::Enrolled(_)) => !has_log || !self.is_fenced(disk),
            Some(Stage::Exported { .. } | Stage::Restored | Stage::Retired) => true,
            None => has_log && self.can_enroll(disk),
        })
    }

    /// Completes an interrupted step, undoes a revert that Apache ZooKeeper has not used, and deletes an outdated conversion.
    pub fn prepare_start(&self, world: &World) -> Result<()> {
        let (disk, _lock) = (&*world.disk, LogDir::open(world.clone(), &self.znodes)?);
        let source = self.stopped_source(disk)?;
        let (server, own) = (ServerFiles::of(disk, self), self.znodes.join(ZNODES_DIR));
        match self.stage(disk)? {
            Some(Stage::Retired) => self.end_migration(disk),
            Some(Stage::Restored) => self.finish_restore(disk),
            Some(Stage::Exported { current_epoch, .. })
                if server.epoch(CURRENT_EPOCH) > i64::from(current_epoch) =>
            {
                self.end_migration(disk)
            }
            Some(Stage::Exported { .. }) if !self.resumes_saved_log(disk)? => self.supersede_saved_log(disk),
            Some(Stage::Exported { mut enrollment, accepted_epoch, .. }) => {
                if server.epoch(ACCEPTED_EPOCH) > i64::from(accepted_epoch) {
                    enrollment.epoch = highest_converted_epoch(&server)?;
                }
                server.fence()?;
                if !disk.exists(&own) {
                    move_directory(disk, &self.saved_log(), &own)?;
                }
                // Only after the log is back: without a log, `revert` would remove the fence and rely on the export.
                server.retire_export()?;
                tracing::info!(
                    "Apache ZooKeeper has not used the reverted data; continuing with this node's own log"
                );
                self.set_stage(disk, &Stage::Enrolled(enrollment))
            }
            // The node may have acknowledged entries that Apache's files lack. The fence stays, and prevents another conversion.
            Some(Stage::Enrolled(_)) if !disk.exists(&own) => self.end_migration(disk),
            _ if self.can_enroll(disk) => {
                self.end_migration(disk)?;
                match source {
                    Some(source) if !is_current(disk, &source, &own)? => self.delete_log(disk),
                    _ => Ok(()),
                }
            }
            Some(Stage::Enrolled(_)) => {
                // The operator may have deleted the fence.
                self.require_one_history(disk)?;
                server.fence()
            }
            None => Ok(()),
        }
    }

    /// Whether the next start undoes a revert, because Apache's files still end with the export.
    ///
    /// # Errors
    /// Apache's server has continued the export without an election, or the disk fails.
    pub(crate) fn resumes_saved_log(&self, disk: &dyn Disk) -> Result<bool> {
        let Some(Stage::Exported { current_epoch, .. }) = self.stage(disk)? else { return Ok(false) };
        let (server, exported) = (ServerFiles::of(disk, self), i64::from(current_epoch));
        if server.epoch(CURRENT_EPOCH) > exported {
            return Ok(false);
        }
        let is_interrupted = server.is_fenced() || disk.exists(&self.znodes.join(ZNODES_DIR));
        let Some(source) = Directory::find(disk, &self.all())?.filter(|_| !is_interrupted) else {
            return Ok(true);
        };
        let newest_epoch = |files: &[(tree::Zxid, PathBuf)]| files.last().map(|(zxid, _)| zxid.0 >> 32);
        let has_export = newest_epoch(&source.snapshots) == Some(exported) && server.is_unused_export();
        if has_export && newest_epoch(&source.logs) >= Some(exported) {
            return Err(refused(
                &source.path,
                "Apache ZooKeeper has written to the reverted data outside its ensemble",
                "To use its data, delete the file exportedEpoch. To use this node's own log, move the transaction logs away.",
            ));
        }
        Ok(has_export)
    }

    /// Sets the saved log aside, so that the files that have replaced its export are converted.
    fn supersede_saved_log(&self, disk: &dyn Disk) -> Result<()> {
        let kept = self.znodes.join(SUPERSEDED_DIR);
        if disk.exists(&self.saved_log()) {
            if disk.exists(&kept) {
                disk.remove_dir_all(&kept).map_err(failed("removing", &kept))?;
            }
            move_directory(disk, &self.saved_log(), &kept)?;
        }
        tracing::warn!(
            "version-2 no longer contains the data that `zoolog revert` wrote, so its current files are converted. The log of the \
             earlier migration is in {}; delete it if it is no longer needed",
            kept.display()
        );
        ServerFiles::of(disk, self).forget_export()?;
        self.end_migration(disk)
    }

    /// Whether the directories contain a `version-2`, so that Apache ZooKeeper may run on other servers.
    pub fn has_apache_directory(&self, disk: &dyn Disk) -> bool {
        ServerFiles::of(disk, self).existing().next().is_some()
    }

    /// Whether the node's log began as a conversion.
    pub fn is_converted(&self, disk: &dyn Disk) -> bool {
        MigrationMarker::read(disk, &self.znodes.join(ZNODES_DIR)).is_some()
    }

    /// Refuses a configuration in which an enrolled node that has never had a leader could form a quorum beside the old ensemble.
    ///
    /// # Errors
    /// The `listed` voters do not include a majority of the old ones.
    pub fn require_old_voters(
        &self,
        disk: &dyn Disk,
        enrollment: &Enrollment,
        listed: &BTreeSet<i32>,
    ) -> Result<()> {
        let (own, old) = (self.znodes.join(ZNODES_DIR), &enrollment.voters);
        match old.intersection(listed).count() <= old.len() / 2
            && self.is_converted(disk)
            && has_no_entries(disk, &own)
        {
            true => Err(refused(
                &own,
                format!(
                    "it continues an ensemble with the voters {old:?}, but the configuration lists {listed:?}"
                ),
                "Restore the server.N entries. To leave the rolling migration, run `zoolog revert`.",
            )),
            false => Ok(()),
        }
    }

    /// Durably updates what an enrolled node has seen of the old ensemble.
    pub fn record_observed(&self, disk: &dyn Disk, observed: &Observed) -> Result<()> {
        match self.stage(disk)? {
            Some(Stage::Enrolled(enrollment)) if enrollment.observed != *observed => self
                .set_stage(disk, &Stage::Enrolled(Enrollment { observed: observed.clone(), ..enrollment })),
            _ => Ok(()),
        }
    }

    /// Whether `__znodes-0` is the conversion of an ensemble member's directory, and no node has opened it yet.
    pub fn can_enroll(&self, disk: &dyn Disk) -> bool {
        let (server, own) = (ServerFiles::of(disk, self), self.znodes.join(ZNODES_DIR));
        let is_unopened = || {
            // The marker and the snapshot.
            let files = files::named(disk, &own).unwrap_or_default();
            files.iter().filter(|(name, _)| !name.ends_with(".log")).count() == 2
                && has_no_entries(disk, &own)
        };
        !self.is_standalone
            && server.is_of_member()
            && !server.is_fenced()
            && MigrationMarker::read(disk, &own).is_some()
            && is_unopened()
    }

    /// Makes a converted node the successor of its server, and fences that server.
    pub fn enroll(&self, disk: &dyn Disk, node_id: i32, voters: BTreeSet<i32>) -> Result<Enrollment> {
        let server = ServerFiles::of(disk, self);
        let enrollment = Enrollment {
            node_id,
            voters,
            epoch: highest_converted_epoch(&server)?,
            observed: Observed::default(),
        };
        self.set_stage(disk, &Stage::Enrolled(enrollment.clone()))?;
        server.fence()?;
        Ok(enrollment)
    }

    /// The node's enrollment, if it has one.
    pub fn enrollment(&self, disk: &dyn Disk) -> Result<Option<Enrollment>> {
        Ok(match self.stage(disk)? {
            Some(Stage::Enrolled(enrollment) | Stage::Exported { enrollment, .. }) => Some(enrollment),
            Some(Stage::Restored | Stage::Retired) | None => None,
        })
    }

    /// Whether Apache ZooKeeper cannot start on these directories.
    pub fn is_fenced(&self, disk: &dyn Disk) -> bool {
        ServerFiles::of(disk, self).is_fenced()
    }

    /// Stops Apache ZooKeeper from starting on these directories, even if they contain none of its files.
    pub fn fence(&self, disk: &dyn Disk) -> Result<()> {
        ServerFiles::of(disk, self).fence()
    }

    /// Refuses an export whose node has lost the log that it would resume.
    pub(crate) fn require_no_unused_export(&self, disk: &dyn Disk) -> Result<()> {
        let server = ServerFiles::of(disk, self);
        match server.is_unused_export() {
            true => Err(refused(
                &server.snapshots,
                "it contains an export that Apache ZooKeeper has not used, and the node's own log is missing",
                "If the other nodes have a leader, start this one with empty directories. Otherwise start Apache ZooKeeper on it.",
            )),
            false => Ok(()),
        }
    }

    /// Deletes the state of the migration. The fence stays.
    pub fn end_migration(&self, disk: &dyn Disk) -> Result<()> {
        let dir = self.znodes.join(DIR);
        if !disk.exists(&dir) {
            return Ok(());
        }
        disk.remove_dir_all(&dir).and_then(|()| disk.sync_dir(&self.znodes)).map_err(failed("removing", &dir))
    }

    /// Apache's files, unless its server is running.
    pub(super) fn stopped_source(&self, disk: &dyn Disk) -> Result<Option<Directory>> {
        let source = Directory::find(disk, &self.all())?;
        source.iter().try_for_each(|source| source.require_stopped(disk))?;
        Ok(source)
    }

    pub(crate) fn stage(&self, disk: &dyn Disk) -> Result<Option<Stage>> {
        read_stage(disk, &self.znodes)
    }

    pub(super) fn set_stage(&self, disk: &dyn Disk, stage: &Stage) -> Result<()> {
        let dir = self.znodes.join(DIR);
        let write = || {
            disk.create_dir_all(&dir)?;
            disk.sync_dir(&self.znodes)?;
            disk.write_file_atomic(&dir.join(STATE_FILE), &serde_json::to_vec(stage)?)
        };
        write().map_err(failed("writing to", &dir))?;
        // A command may run as another user than the node. A node that cannot read the state does not start.
        if let Err(error) = copy_ownership(&dir, &self.znodes) {
            tracing::warn!(%error, "the state of the migration keeps the owner that wrote it");
        }
        Ok(())
    }

    /// Where a reverted node keeps its log.
    pub(super) fn saved_log(&self) -> PathBuf {
        self.znodes.join(DIR).join(ZNODES_DIR)
    }

    /// The steps that follow [`Stage::Restored`].
    pub(super) fn finish_restore(&self, disk: &dyn Disk) -> Result<()> {
        self.delete_log(disk)?;
        ServerFiles::of(disk, self).remove_fence()?;
        self.end_migration(disk)
    }

    /// Atomically deletes `__znodes-0`.
    fn delete_log(&self, disk: &dyn Disk) -> Result<()> {
        let (own, part) = (self.znodes.join(ZNODES_DIR), self.znodes.join(format!("{ZNODES_DIR}.part")));
        let remove_part = || match disk.exists(&part) {
            true => disk.remove_dir_all(&part).map_err(failed("removing", &part)),
            false => Ok(()),
        };
        remove_part()?;
        if disk.exists(&own) {
            move_directory(disk, &own, &part)?;
        }
        remove_part()
    }
}

/// The state file in the directory that contains `__znodes-0`.
pub(super) fn read_stage(disk: &dyn Disk, znodes: &Path) -> Result<Option<Stage>> {
    let path = znodes.join(DIR).join(STATE_FILE);
    if !disk.exists(&path) {
        return Ok(None);
    }
    let content = disk.read_file(&path, STATE_BYTES_MAX).map_err(failed("reading", &path))?;
    let advice = "If the other nodes have a leader, start this one with empty directories.";
    serde_json::from_slice(&content)
        .map_err(|error| refused(&path, format!("it is corrupt ({error})"), advice))
}

/// Whether the last segment of a converted log is empty. An earlier one can contain patches.
fn has_no_entries(disk: &dyn Disk, own: &Path) -> bool {
    let last =
        files::named(disk, own).unwrap_or_default().into_iter().rfind(|(name, _)| name.ends_with(".log"));
    last.is_some_and(|(_, path)| disk.read_file(&path, 1).is_ok_and(|content| content.is_empty()))
}

/// Durably renames a directory.
pub(super) fn move_directory(disk: &dyn Disk, from: &Path, to: &Path) -> Result<()> {
    let sync_parents =
        |()| [to, from].into_iter().filter_map(Path::parent).try_for_each(|dir| disk.sync_dir(dir));
    disk.rename(from, to).and_then(sync_parents).map_err(failed("renaming", from))
}

/// A server enters an epoch only after a majority has accepted it. Among any majority, the highest result therefore bounds all servers.
fn highest_converted_epoch(server: &ServerFiles<'_>) -> Result<i32> {
    match server.epoch(ACCEPTED_EPOCH) {
        accepted @ 0..=EPOCH_MAX => Ok((2 * accepted + 2) as i32),
        _ => Err(refused(
            &server.snapshots,
            format!("its epoch is beyond {EPOCH_MAX}"),
            "If the other nodes have a leader, start this one with empty directories.",
        )),
    }
}

/// Whether converting Apache's files again would give the same log.
fn is_current(disk: &dyn Disk, source: &Directory, own: &Path) -> Result<bool> {
    let Some(marker) = MigrationMarker::read(disk, own) else { return Ok(false) };
    let end = source.position(disk, tree::Zxid(marker.last))?.end;
    Ok(source.changed_ms(disk)? == marker.changed_ms && disk.exists(&own.join(format!("{end:020}.log"))))
}
