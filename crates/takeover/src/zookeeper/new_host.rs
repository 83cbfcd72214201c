//! The directories of a node on a new host: they record that the node follows an ensemble, until they receive its tree.
//!
//! Invariants: from the first start with `--follow`, the directories have that record, a converted log or a fence, so they never
//! bootstrap an empty tree. The converted log equals that of a server whose last transaction is the copy's, except that `version-2`
//! holds only the epochs. The node can therefore enroll in a rolling migration.
use super::data_dir::{CURRENT_EPOCH, EPOCH_MAX};
use super::fence::{ACCEPTED_EPOCH, ServerFiles};
use super::txn::count_of;
use crate::error::{Result, absolute, failed, refused};
use crate::files;
use crate::marker_file::MigrationMarker;
use crate::report::{Report, counted};
use crate::source::{Directories, ZNODES_DIR};
use crate::znodes::{check, settle, write_log};
use base::Disk;
use history::Znodes;
use serde::{Deserialize, Serialize};
use std::path::{Path, PathBuf};
use tree::Zxid;

const START_AGAIN: &str = "Start this node again. If no node converts its copy, run `zoolog fence --remove` and start the old servers.";
const FOLLOWING_FILE: &str = ".zoolog_following";
const FOLLOWING_BYTES_MAX: u64 = 64 << 10;
const WRITE_TEST_FILE: &str = ".zoolog_write_test";
/// An upper estimate of the bytes that a znode takes in the log, besides its path and data.
const ZNODE_OVERHEAD_BYTES: usize = 200;

/// The options with which a node follows the old ensemble.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Following {
    /// A random number by which a promotion names this node.
    pub instance: u64,
    /// `--follow`.
    pub quorum_ports: Vec<String>,
    /// `--relay-to`.
    pub client_ports: Vec<String>,
    /// `--relay-tls-to`.
    pub secure_client_ports: Vec<String>,
}

/// Checks what a conversion of this tree will check, and estimates the size of its log.
pub fn check_convertible(znodes: &Znodes, last: Zxid) -> std::result::Result<u64, String> {
    if last.0 >> 32 > EPOCH_MAX {
        return Err(format!("the source's epoch is beyond {EPOCH_MAX}"));
    }
    check(znodes).map_err(|incomplete| incomplete.to_string())?;
    let sizes = znodes.nodes.iter().map(|(path, node)| path.len() + crate::znodes::data_length(node));
    Ok(sizes.map(|bytes| (bytes + ZNODE_OVERHEAD_BYTES) as u64).sum())
}

/// Writes a file, with fsync, and removes it.
pub(super) fn require_writable(disk: &dyn Disk, dir: &Path, advice: &str) -> Result<()> {
    let file = dir.join(WRITE_TEST_FILE);
    let written = disk.write_file_atomic(&file, b"test\n").and_then(|()| disk.remove_file(&file));
    written.map_err(|error| refused(dir, format!("it is not writable ({error})"), advice))
}

impl Directories {
    /// What the node follows, if it has not been promoted yet.
    pub fn following(&self, disk: &dyn Disk) -> Result<Option<Following>> {
        let Some(path) = self.following_files().find(|path| disk.exists(path)) else { return Ok(None) };
        let content = disk.read_file(&path, FOLLOWING_BYTES_MAX).map_err(failed("reading", &path))?;
        let advice = "Delete it, and start the node with --follow.";
        serde_json::from_slice(&content)
            .map_err(|error| refused(&path, format!("it is corrupt ({error})"), advice))
    }

    /// Durably records what the node follows. The caller holds the directory's lock.
    pub fn begin_following(&self, disk: &dyn Disk, following: &Following) -> Result<()> {
        for dir in self.data_dir.iter().chain([&self.znodes]) {
            let write = || {
                disk.create_dir_all(dir)?;
                disk.write_file_atomic(&dir.join(FOLLOWING_FILE), &serde_json::to_vec(following)?)?;
                disk.sync_ancestors(dir)
            };
            write().map_err(failed("writing to", dir))?;
        }
        Ok(())
    }

    /// Deletes that record, once the node has a znode log.
    pub fn end_following(&self, disk: &dyn Disk) -> Result<()> {
        debug_assert!(disk.exists(&self.znodes.join(ZNODES_DIR)));
        for path in self.following_files().filter(|path| disk.exists(path)) {
            let removed =
                disk.remove_file(&path).and_then(|()| path.parent().map_or(Ok(()), |it| disk.sync_dir(it)));
            removed.map_err(failed("removing", &path))?;
        }
        Ok(())
    }

    /// There is one in each directory, so that a missing volume does not hide the record.
    fn following_files(&self) -> impl Iterator<Item = PathBuf> {
        self.data_dir.iter().chain([&self.znodes]).map(|dir| dir.join(FOLLOWING_FILE))
    }

    /// Checks that [`Directories::take_over_copy`] could write a log of this size.
    pub fn require_space_for_copy(&self, disk: &dyn Disk, bytes: u64) -> Result<()> {
        let advice = "Correct this, and promote again.";
        self.data_dir.iter().chain([&self.znodes]).try_for_each(|dir| require_writable(disk, dir, advice))?;
        match disk.space(&self.znodes) {
            Ok(space) if space.usable < bytes => {
                let what = format!("it has {} free bytes, and the tree needs about {bytes}", space.usable);
                Err(refused(&self.znodes, what, advice))
            }
            _ => Ok(()),
        }
    }

    /// Prepares the directories of a node whose peers were promoted without it. Behind the fence, a node with an empty log does not vote.
    pub fn join_promoted(&self, disk: &dyn Disk) -> Result<()> {
        self.fence(disk)?;
        files::create_directory(disk, &self.znodes.join(ZNODES_DIR), |_| Result::Ok(()))
    }

    /// Rejects the log of an ensemble that was bootstrapped empty. Its offsets start at 0, while a converted log starts at an epoch.
    ///
    /// # Errors
    /// The log has entries, and does not descend from a conversion.
    pub fn require_promoted_log(&self, disk: &dyn Disk) -> Result<()> {
        let own = self.znodes.join(ZNODES_DIR);
        let files = files::named(disk, &own)?;
        let offset = |name: &str| name.get(..20).and_then(|digits| digits.parse::<i64>().ok());
        let is_converted = files.iter().any(|(name, _)| offset(name).is_some_and(|offset| offset >> 32 > 0));
        let is_empty = |path: &Path| disk.read_file(path, 1).is_ok_and(|content| content.is_empty());
        if is_converted || files.iter().all(|(name, path)| !name.ends_with(".log") || is_empty(path)) {
            return Ok(());
        }
        Err(refused(
            &own,
            "it belongs to an ensemble that was started without --follow, and lacks the old ensemble's data",
            "Stop all new nodes, empty their directories except for myid, and start them with --follow.",
        ))
    }

    /// Writes the znode log. The caller holds the directory's lock, and no client has seen a zxid above `last`.
    ///
    /// # Errors
    /// The tree is invalid, or the disk fails. Then there is no znode log.
    pub fn take_over_copy(&self, disk: &dyn Disk, mut znodes: Znodes, last: Zxid) -> Result<Report> {
        let (own, server, epoch) = (self.znodes.join(ZNODES_DIR), ServerFiles::of(disk, self), last.0 >> 32);
        if epoch > EPOCH_MAX {
            return Err(refused(&own, format!("the source's epoch is beyond {EPOCH_MAX}"), START_AGAIN));
        }
        let left = settle(&mut znodes).map_err(|incomplete| refused(&own, incomplete, START_AGAIN))?;
        let created =
            disk.create_dir_all(&server.snapshots).and_then(|()| disk.sync_ancestors(&server.snapshots));
        created.map_err(failed("creating", &server.snapshots))?;
        server.raise_epoch(ACCEPTED_EPOCH, epoch as i32)?;
        server.raise_epoch(CURRENT_EPOCH, epoch as i32)?;
        let rank = 2 * epoch + 2;
        files::create_directory(disk, &own, |part| {
            write_log(&znodes, disk, part, (rank << 32) | count_of(last), rank as i32)
                .map_err(failed("writing", part))?;
            MigrationMarker { last: last.0, changed_ms: 0 }.write(disk, part)
        })?;
        let what = format!(
            "the old ensemble's tree to {}: {} and {}, up to zxid {last}",
            absolute(&own).display(),
            counted(znodes.node_count(), "znode"),
            counted(znodes.sessions.len(), "session"),
        );
        Ok(Report { taken: vec![what], left })
    }
}
