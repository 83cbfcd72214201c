//! Loads the data directory of a running Apache ZooKeeper server and follows its transaction logs, so that only the last
//! transactions remain to be read when the server stops.
//!
//! Invariants: nothing is written or locked. The result equals that of reading the stopped server's files from the start.
//! The server can truncate its log or replace its tree when it synchronizes with a leader; the copy is then discarded.
use super::{Directory, History, number_in};
use crate::error::{Result, refused};
use crate::source::{Converted, Directories};
use crate::zookeeper::txn_log::TxnLog;
use base::Disk;
use tree::Zxid;

/// A server can apply a transaction, and name a snapshot after it, shortly before it logs it. A snapshot that stays ahead
/// of the logs for this many updates came from the leader.
const UPDATES_BEHIND_MAX: u32 = 25;

/// The tree of a running server.
pub struct Prepared {
    history: History,
    /// The content of `currentEpoch` before the tree was loaded.
    epoch: Option<i64>,
    updates_behind: u32,
}

impl Prepared {
    /// Reads the newest snapshot and the logs.
    ///
    /// # Errors
    /// The directories have no ZooKeeper data, or it is corrupt, incomplete or was rewritten meanwhile.
    pub fn load(disk: &dyn Disk, directories: &Directories) -> Result<Prepared> {
        let directory = find(disk, directories)?;
        let epoch = directory.stored_epoch(disk);
        let history = directory.newest_snapshot(disk, &mut None)?;
        Prepared { history, epoch, updates_behind: 0 }.update(disk, directories)
    }

    /// Applies the transactions that were logged since the last call.
    ///
    /// # Errors
    /// The files do not continue this copy, so it must be loaded again.
    pub fn update(mut self, disk: &dyn Disk, directories: &Directories) -> Result<Prepared> {
        let directory = find(disk, directories)?;
        self.read_logs(disk, &directory)?;
        self.updates_behind = if self.history.unproven.is_some() { self.updates_behind + 1 } else { 0 };
        match self.updates_behind > UPDATES_BEHIND_MAX {
            true => Err(outdated(&directory, "the server has received a snapshot from its leader")),
            false => Ok(self),
        }
    }

    /// The number of znodes.
    pub fn node_count(&self) -> usize {
        self.history.replay.znodes().node_count()
    }

    /// The last applied transaction.
    pub fn last_zxid(&self) -> Zxid {
        self.history.last
    }

    /// Reads the rest from the stopped server's files, or all of them if they do not continue this copy.
    pub(crate) fn finish(mut self, disk: &dyn Disk, directory: &Directory) -> Result<Converted> {
        let is_current = directory.unknown.is_empty()
            && self.read_logs(disk, directory).is_ok()
            && self.history.unproven.is_none();
        if is_current {
            self.history.read.push("the logs of the running server".to_owned());
            if let Ok(converted) = directory.replay(disk, self.history) {
                return Ok(converted);
            }
        } else {
            drop(self);
        }
        tracing::warn!("the prepared copy is outdated; reading the data directory again");
        directory.convert(disk)
    }

    fn read_logs(&mut self, disk: &dyn Disk, directory: &Directory) -> Result<()> {
        if directory.stored_epoch(disk) != self.epoch {
            return Err(outdated(directory, "the server has a new leader"));
        }
        if !self.is_last_transaction_logged(disk) {
            return Err(outdated(directory, "the server has truncated or deleted its log"));
        }
        // A snapshot from the leader leaves a gap in the logs, which a new epoch can hide. The logs must contain its transaction.
        if let Some((zxid, _)) = directory.snapshots.last().filter(|(zxid, _)| *zxid > self.history.last) {
            self.history.unproven.get_or_insert(*zxid);
        }
        let logs = directory.logs_after(self.history.last);
        for (index, (_, path)) in logs.iter().enumerate() {
            self.history.follow(disk, path, index + 1 == logs.len())?;
        }
        Ok(())
    }

    fn is_last_transaction_logged(&self, disk: &dyn Disk) -> bool {
        let Some((path, position)) = &self.history.last_entry else { return true };
        let entry =
            TxnLog::resume(disk, path, *position).ok().and_then(|mut log| log.next_complete().ok()?);
        entry.is_some_and(|txn| txn.zxid == self.history.last)
    }
}

impl Directory {
    fn stored_epoch(&self, disk: &dyn Disk) -> Option<i64> {
        number_in(disk, self.epoch_file.as_ref()?)
    }
}

fn find(disk: &dyn Disk, directories: &Directories) -> Result<Directory> {
    Directory::find(disk, &directories.all())?.ok_or_else(|| {
        let advice = "Use the dataDir and dataLogDir of the running server.";
        refused(&directories.znodes, "it contains no Apache ZooKeeper data", advice)
    })
}

fn outdated(directory: &Directory, reason: &str) -> crate::TakeoverError {
    refused(&directory.path, reason, "The tree must be loaded again.")
}
