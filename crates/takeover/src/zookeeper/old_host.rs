//! Fences a server whose ensemble moves to new hosts, and finds the end of its history.
//!
//! Invariants: the reported zxid is at least that of every transaction that the server has acknowledged. Only a fence that was written
//! here can be removed here.
use super::data_dir::{Directory, unreadable};
use super::fence::ServerFiles;
use super::rolling::Stage;
use super::txn::Change;
use super::txn_log::TxnLog;
use crate::error::{Result, failed, refused};
use crate::files;
use crate::source::{Directories, ZNODES_DIR};
use base::Disk;
use tree::Zxid;

/// How many logs with transactions are read. The server may have begun a new one during the promotion.
const LOGS_READ: usize = 2;

/// The end of a stopped server's history.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LogEnd {
    /// The last transaction, committed or not.
    pub zxid: Zxid,
    /// Whether the newest logs create the requested ephemeral znode and do not close its session.
    pub has_znode: bool,
}

impl Directories {
    /// Checks that the directories belong to a member of an Apache ZooKeeper ensemble, which may be running.
    ///
    /// # Errors
    /// They do not, or a node has used them.
    pub fn require_old_host(&self, disk: &dyn Disk) -> Result<()> {
        self.old_files(disk).map(drop)
    }

    /// Reads the newest logs of the stopped server.
    ///
    /// # Errors
    /// The server is running, or a log is corrupt.
    pub fn log_end(&self, disk: &dyn Disk, znode: &str) -> Result<LogEnd> {
        let directory = self.old_files(disk)?;
        directory.require_stopped(disk)?;
        // A snapshot from the leader contains transactions that are in no log.
        let mut zxid = directory.snapshots.last().map_or(Zxid(0), |(zxid, _)| *zxid);
        let (mut owners, mut closed, mut logs_read) = (Vec::new(), Vec::new(), 0);
        for (_, path) in directory.logs.iter().rev() {
            let log = TxnLog::open(files::reader(disk, path).map_err(failed("reading", path))?);
            let Some(mut log) = log.map_err(|error| unreadable(path, error))? else { continue };
            let start = log.position();
            while let Some(txn) = log.next().map_err(|error| unreadable(path, error))? {
                zxid = zxid.max(txn.zxid);
                match &txn.changes[..] {
                    [Change::Create(create)] if &*create.path == znode && create.owner == txn.session => {
                        owners.push(txn.session)
                    }
                    [Change::CloseSession { .. }] => closed.push(txn.session),
                    _ => {}
                }
            }
            logs_read += usize::from(log.position() > start);
            if logs_read == LOGS_READ || !owners.is_empty() {
                break;
            }
        }
        Ok(LogEnd { zxid, has_znode: owners.iter().any(|owner| !closed.contains(owner)) })
    }

    /// Durably stops the server from starting again. The caller holds its ports.
    ///
    /// # Errors
    /// A node has used the directories, or the disk fails.
    pub fn fence_old_host(&self, disk: &dyn Disk) -> Result<()> {
        self.old_files(disk)?;
        self.set_stage(disk, &Stage::Retired)?;
        self.fence(disk)
    }

    /// Undoes [`Directories::fence_old_host`]. The caller has checked that the new nodes were not promoted.
    ///
    /// # Errors
    /// A node has used the directories, or the disk fails.
    pub fn unfence_old_host(&self, disk: &dyn Disk) -> Result<()> {
        self.old_files(disk)?;
        ServerFiles::of(disk, self).remove_fence()?;
        self.end_migration(disk)
    }

    fn old_files(&self, disk: &dyn Disk) -> Result<Directory> {
        let (server, advice) =
            (ServerFiles::of(disk, self), "Pass the zoo.cfg of an Apache ZooKeeper server on an old host.");
        if disk.exists(&self.znodes.join(ZNODES_DIR))
            || server.is_unused_export()
            || (server.is_fenced() && self.stage(disk)? != Some(Stage::Retired))
        {
            return Err(refused(&self.znodes, "it belongs to a Zoolog node", advice));
        }
        // Without the logs, the history would seem to end at a snapshot.
        let found = Directory::find(disk, &self.all())?
            .filter(|it| server.is_of_member() && disk.exists(&server.logs) && !it.snapshots.is_empty());
        found.ok_or_else(|| refused(&self.znodes, "it contains no data of an ensemble member", advice))
    }
}
