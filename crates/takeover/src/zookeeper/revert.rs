//! The rolling way back: makes the directories of one stopped node usable for Apache ZooKeeper again, in place.
//!
//! A node that has no entry of any leader gets its old files back. Otherwise its log becomes a snapshot. Apache ranks servers by
//! `currentEpoch` and last zxid, so the snapshot's zxid consists of the log's last epoch and the position within that epoch.
//!
//! Invariants: Apache ZooKeeper ranks two exports as the quorum ranks their logs, and different logs get different zxids. Its next epoch
//! exceeds every epoch in which the node voted. The fence is removed only when the files are complete and Apache's user can read
//! them, so every step can be repeated.
//! Tested in `crates/takeover/tests/suite/rolling.rs` and `compat/moving/test_rolling.py`.
use super::data_dir::{CURRENT_EPOCH, Directory};
use super::export::{client_entries, client_sessions, lost_passwords, lost_types};
use super::fence::{ACCEPTED_EPOCH, EXPORTED_EPOCH, ServerFiles};
use super::ownership::{copy_ownership, inherit_ownership};
use super::rolling::{Enrollment, Observed, Stage, move_directory};
use super::snapshot::write_entries;
use crate::error::{Result, absolute, failed, refused};
use crate::files;
use crate::report::{Report, counted};
use crate::source::{Directories, ZNODES_DIR};
use base::{Disk, World};
use ensemble::{EnsembleConfig, StoppedReplica, WayBack};
use log::LogDir;
use std::path::Path;
use tree::{Tree, Zxid};

const STOP_ALL: &str = "Stop all nodes and use `zoolog export --to-zookeeper` instead.";
const CATCH_UP: &str = "Start the node, and revert it after it has caught up. If Apache ZooKeeper already has a majority \
                        without it, start this server with empty directories instead.";

impl Directories {
    /// Makes the directories usable for Apache ZooKeeper. `served` is the lowest zxid of the Apache servers that already serve clients.
    pub fn revert(&self, world: &World, config: &EnsembleConfig, served: Option<Zxid>) -> Result<Report> {
        let reverted = self.revert_files(world, config, served);
        // Opening the log can create files, and the node may run as another user.
        for path in [self.znodes.join(ZNODES_DIR), self.saved_log()] {
            copy_ownership(&path, &path)?;
        }
        reverted
    }

    fn revert_files(&self, world: &World, config: &EnsembleConfig, served: Option<Zxid>) -> Result<Report> {
        let disk = &*world.disk;
        if !disk.exists(&self.znodes) {
            return Err(refused(
                &self.znodes,
                "no such directory",
                "Pass the configuration that the node runs with.",
            ));
        }
        let _lock = LogDir::open(world.clone(), &self.znodes)?;
        let (server, own, stage) =
            (ServerFiles::of(disk, self), self.znodes.join(ZNODES_DIR), self.stage(disk)?);
        let done = |what: &str| {
            let line = format!("{} {what}", absolute(&server.snapshots).display());
            Ok(Report { taken: vec![line], left: Vec::new() })
        };
        let has_source = Directory::find(disk, &self.all())?.is_some();
        match (&stage, disk.exists(&own)) {
            (Some(Stage::Retired), _) => {
                let advice = "If the new nodes were not promoted, use `zoolog fence --remove`.";
                return Err(refused(&self.znodes, "it was fenced for a move to new hosts", advice));
            }
            (Some(Stage::Restored), _) => self.finish_restore(disk)?,
            (Some(Stage::Exported { .. }), false) => server.remove_fence()?,
            (None, false) if has_source && !server.is_fenced() => {}
            (_, false) => return Err(refused(&self.znodes, "it contains no znode log", CATCH_UP)),
            (_, true) => {
                let replica =
                    StoppedReplica::read(world, config).map_err(|error| refused(&own, error, CATCH_UP))?;
                if !replica.is_complete {
                    return Err(refused(
                        &own,
                        "the log may lack entries that the node acknowledged",
                        CATCH_UP,
                    ));
                }
                require_continued_history(&own, &replica, served)?;
                if !replica.voters.is_empty() {
                    return self.export_in_place(&server, config.node_id, &replica);
                }
                // A fence without an enrollment means that the node has lost its log once.
                if !has_source || (stage.is_none() && server.is_fenced()) {
                    return Err(refused(
                        &own,
                        "the node has neither a leader's entries nor current files of Apache ZooKeeper",
                        CATCH_UP,
                    ));
                }
                if let Some(epoch) = replica.promised_epoch {
                    server.raise_epoch(ACCEPTED_EPOCH, epoch)?;
                }
                self.set_stage(disk, &Stage::Restored)?;
                self.finish_restore(disk)?;
                return done("is in effect again; the node had not received any writes");
            }
        }
        done("already belongs to Apache ZooKeeper")
    }

    fn export_in_place(
        &self,
        server: &ServerFiles<'_>,
        node_id: i32,
        replica: &StoppedReplica,
    ) -> Result<Report> {
        let (disk, own) = (server.disk, self.znodes.join(ZNODES_DIR));
        let enrollment = self.reversible_enrollment(disk, node_id, replica)?;
        if !disk.exists(&server.snapshots) {
            let advice = "Mount the node's dataDir. If you have deleted version-2, start the node, which creates it again.";
            return Err(refused(&server.snapshots, "no such directory", advice));
        }
        // The operator may have deleted the fence and started Apache's server.
        self.require_one_history(disk)?;
        let zxid = replica.apache_zxid().ok_or_else(|| {
            let advice =
                "Start the node and restart the leader, which begins a new epoch. Then repeat this command.";
            refused(
                &own,
                "the position in the current epoch does not fit into a zxid of Apache ZooKeeper",
                advice,
            )
        })?;
        let current_epoch = replica.end.epoch;
        let accepted_epoch = replica.promised_epoch.unwrap_or(current_epoch);
        if disk.exists(&self.saved_log()) {
            // It is left over from an earlier migration.
            disk.remove_dir_all(&self.saved_log()).map_err(failed("removing", &self.saved_log()))?;
        }
        server.fence()?;
        self.set_stage(disk, &Stage::Exported { enrollment, current_epoch, accepted_epoch })?;
        server.raise_epoch(EXPORTED_EPOCH, current_epoch)?;
        // Kafka's metadata stays complete, so that a later migration continues the same cluster.
        let (znodes, sessions) = replace_data(server, &replica.tree, zxid)?;
        server.raise_epoch(ACCEPTED_EPOCH, accepted_epoch)?;
        server.raise_epoch(CURRENT_EPOCH, current_epoch)?;
        move_directory(disk, &own, &self.saved_log())?;
        server.remove_fence()?;
        let what = format!(
            "{} contains {} and {} for Apache ZooKeeper, at zxid {zxid}",
            absolute(&server.snapshots).display(),
            counted(znodes, "znode"),
            counted(sessions, "session"),
        );
        let left = lost_passwords(&replica.tree).into_iter().chain(lost_types(&replica.tree)).collect();
        Ok(Report { taken: vec![what], left })
    }

    /// The enrollment with which the node can continue later. A node that joined with empty directories gets one here.
    fn reversible_enrollment(
        &self,
        disk: &dyn Disk,
        node_id: i32,
        replica: &StoppedReplica,
    ) -> Result<Enrollment> {
        let own = self.znodes.join(ZNODES_DIR);
        let recorded = ensemble::migrated_voters(&replica.tree).map(|voters| Enrollment {
            node_id,
            voters,
            epoch: 0,
            observed: Observed::default(),
        });
        let enrollment = match (WayBack::of(&replica.tree), self.enrollment(disk)?.or(recorded)) {
            (WayBack::Closed, _) => return Err(refused(&own, "the migration was finalized", STOP_ALL)),
            (_, None) => return Err(refused(&own, "the node is not part of a rolling migration", STOP_ALL)),
            (_, Some(enrollment)) => enrollment,
        };
        if enrollment.voters != replica.voters {
            let what =
                format!("the voters have changed from {:?} to {:?}", enrollment.voters, replica.voters);
            return Err(refused(&own, what, STOP_ALL));
        }
        Ok(enrollment)
    }
}

/// Refuses to add a server to an ensemble that runs on other data, because its leader would overwrite the export.
fn require_continued_history(own: &Path, replica: &StoppedReplica, served: Option<Zxid>) -> Result<()> {
    match served
        .zip(ensemble::minimum_apache_zxid(&replica.tree))
        .filter(|(served, minimum)| served < minimum)
    {
        Some((served, minimum)) => Err(refused(
            own,
            format!(
                "Apache ZooKeeper serves clients at zxid {served}, without this node's writes up to {minimum}"
            ),
            "Stop Apache ZooKeeper, and check that it uses the directories that `zoolog revert` wrote.",
        )),
        None => Ok(()),
    }
}

/// Makes one snapshot the only data of a fenced server. The old logs must go, or a leader would synchronize followers from them.
/// Returns the numbers of znodes and sessions.
fn replace_data(server: &ServerFiles<'_>, tree: &Tree, zxid: Zxid) -> Result<(usize, usize)> {
    let (disk, name) = (server.disk, format!("snapshot.{:x}", zxid.0));
    let part = server.snapshots.join("export.part");
    let (sessions, mut znodes) = (client_sessions(tree), 0);
    files::write(disk, &part, |out| {
        znodes = write_entries(out, &sessions, || client_entries(tree), zxid)?;
        Ok(())
    })?;
    inherit_ownership(&part)?;
    let renamed = disk.rename(&part, &server.snapshots.join(&name));
    renamed.and_then(|()| disk.sync_dir(&server.snapshots)).map_err(failed("renaming", &part))?;
    server.retire_data(Some(&name)).map(|()| (znodes, sessions.len()))
}
