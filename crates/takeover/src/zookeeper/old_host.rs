//! Fences a server whose ensemble moves to new hosts, and finds the end of its history.
//!
//! Invariants: the reported zxid is at least that of every transaction that the server has acknowledged. Only a fence that was written
//! here can be removed here.
//! Tested in `compat/moving/test_new_hosts.py`.
use super::data_dir::{Directory, unreadable};
use super::fence::ServerFiles;
use super::new_host::require_writable;
use super::ownership::copy_ownership;
use super::rolling::Stage;
use super::txn::{Change, Txn};
use super::txn_log::TxnLog;
use crate::error::{Result, failed, refused};
use crate::files;
use crate::source::{Directories, ZNODES_DIR};
use base::Disk;
use std::collections::BTreeMap;
use std::path::PathBuf;
use tree::Zxid;

/// How many logs with transactions are searched for the promotion. The server may have begun a new one during it.
const LOGS_READ: usize = 2;
/// How many are read at most to find the other znodes of the promotion's session.
const LOGS_READ_MAX: usize = 32;

/// An ephemeral znode as it was created.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LoggedZnode {
    /// Its session.
    pub owner: i64,
    /// The transaction that created it.
    pub czxid: Zxid,
    /// The time of that transaction.
    pub ctime_ms: i64,
    /// Its first data.
    pub data: Box<[u8]>,
    /// Whether the logs that were read do not close its session.
    pub is_alive: bool,
}

/// The end of a server's history, and the latest creation of some ephemeral znodes.
#[derive(Clone, Debug)]
pub struct LogEnd {
    /// The last transaction, committed or not.
    pub zxid: Zxid,
    znodes: BTreeMap<&'static str, Option<LoggedZnode>>,
    /// The name's zxid and the path of the log in which reading continues, and the byte position.
    position: Option<(Zxid, PathBuf, u64)>,
}

impl LogEnd {
    /// Nothing is read yet. These are the paths to look for.
    pub fn watching(paths: &[&'static str]) -> LogEnd {
        LogEnd { zxid: Zxid(0), znodes: paths.iter().map(|path| (*path, None)).collect(), position: None }
    }

    /// The latest znode with one of those paths.
    pub fn znode(&self, path: &str) -> Option<&LoggedZnode> {
        self.znodes.get(path)?.as_ref()
    }

    /// Logs can be passed in any order, but the transactions of one log in theirs.
    fn record(&mut self, txn: &Txn) {
        self.zxid = self.zxid.max(txn.zxid);
        match &txn.changes[..] {
            [Change::Create(create)] if create.owner == txn.session => {
                let latest = self.znodes.get_mut(&*create.path);
                if let Some(latest) = latest.filter(|it| it.as_ref().is_none_or(|it| it.czxid < txn.zxid)) {
                    *latest = Some(LoggedZnode {
                        owner: txn.session,
                        czxid: txn.zxid,
                        ctime_ms: txn.time_ms,
                        data: create.data.clone().unwrap_or_default(),
                        is_alive: true,
                    });
                }
            }
            [Change::CloseSession { .. }] => self.close(txn.session),
            _ => {}
        }
    }

    fn close(&mut self, session: i64) {
        self.znodes.values_mut().flatten().for_each(|znode| znode.is_alive &= znode.owner != session);
    }
}

impl Directories {
    /// Checks that the directories belong to a member of an Apache ZooKeeper ensemble, which may be running.
    pub fn require_old_host(&self, disk: &dyn Disk) -> Result<()> {
        self.old_files(disk).map(drop)
    }

    /// Checks that this process could write the fence. If root has created the lock file, it gives that file to the server's user.
    pub fn require_writable_old_host(&self, disk: &dyn Disk) -> Result<()> {
        let server = ServerFiles::of(disk, self);
        let advice = "Run this command as the user that owns the directories, and check their free space.";
        server.existing().chain([&self.znodes]).try_for_each(|dir| require_writable(disk, dir, advice))?;
        copy_ownership(&self.znodes.join(".lock"), &server.logs)
    }

    /// Checks that the process in the server's PID file has exited, which it does after it has closed its ports.
    pub fn require_stopped_old_host(&self, disk: &dyn Disk) -> Result<()> {
        self.old_files(disk)?.require_stopped(disk)
    }

    /// Reads what a running server has logged since the last call. The first call reads its newest logs.
    pub fn follow_log(&self, disk: &dyn Disk, end: &mut LogEnd) -> Result<()> {
        let directory = self.old_files(disk)?;
        end.zxid = end.zxid.max(newest_snapshot(&directory));
        let logs = &directory.logs;
        // A log is created before its first transaction is flushed, so the previous one may have the last transaction.
        let first = match &end.position {
            Some((name, ..)) => {
                logs.partition_point(|(zxid, _)| zxid < name).min(logs.len().saturating_sub(1))
            }
            None => logs.len().saturating_sub(LOGS_READ),
        };
        for (name, path) in &logs[first..] {
            let log = match end.position.as_ref().filter(|(_, file, _)| file == path) {
                Some((.., position)) => TxnLog::resume(disk, path, *position).map(Some),
                None => TxnLog::open(files::reader(disk, path).map_err(failed("reading", path))?),
            };
            let Some(mut log) = log.map_err(|error| unreadable(path, error))? else { continue };
            while let Some(txn) = log.next_complete().map_err(|error| unreadable(path, error))? {
                end.record(&txn);
            }
            end.position = Some((*name, path.clone(), log.position()));
        }
        Ok(())
    }

    /// Reads the logs of the stopped server, back to the start of the session that has created `znode`.
    pub fn log_end(&self, disk: &dyn Disk, znode: &'static str, other: &'static str) -> Result<LogEnd> {
        let directory = self.old_files(disk)?;
        directory.require_stopped(disk)?;
        let mut end = LogEnd { zxid: newest_snapshot(&directory), ..LogEnd::watching(&[znode, other]) };
        let (mut opened, mut closed, mut logs_read) = (Vec::new(), Vec::new(), 0);
        for (_, path) in directory.logs.iter().rev() {
            let log = TxnLog::open(files::reader(disk, path).map_err(failed("reading", path))?);
            let Some(mut log) = log.map_err(|error| unreadable(path, error))? else { continue };
            let start = log.position();
            while let Some(txn) = log.next().map_err(|error| unreadable(path, error))? {
                end.record(&txn);
                match &txn.changes[..] {
                    [Change::OpenSession { .. }] => opened.push(txn.session),
                    [Change::CloseSession { .. }] => closed.push(txn.session),
                    _ => {}
                }
            }
            logs_read += usize::from(log.position() > start);
            let is_complete = match end.znode(znode) {
                Some(found) => opened.contains(&found.owner) || logs_read == LOGS_READ_MAX,
                None => logs_read == LOGS_READ,
            };
            if is_complete {
                break;
            }
        }
        closed.into_iter().for_each(|session| end.close(session));
        Ok(end)
    }

    /// Durably stops the server from starting again. The caller holds its ports.
    pub fn fence_old_host(&self, disk: &dyn Disk) -> Result<()> {
        self.old_files(disk)?;
        self.set_stage(disk, &Stage::Retired)?;
        self.fence(disk)?;
        // The server has stopped, so the promotion must continue. A fence that it cannot read stops it too.
        for dir in ServerFiles::of(disk, self).existing() {
            if let Err(error) = copy_ownership(dir, dir) {
                tracing::warn!(%error, "the fence does not have the owner of the server's files");
            }
        }
        Ok(())
    }

    /// Undoes [`Directories::fence_old_host`]. The caller has checked that the new nodes were not promoted.
    pub fn unfence_old_host(&self, disk: &dyn Disk) -> Result<()> {
        self.old_files(disk)?;
        ServerFiles::of(disk, self).remove_fence()?;
        self.end_migration(disk)
    }

    fn old_files(&self, disk: &dyn Disk) -> Result<Directory> {
        let (server, advice) = (
            ServerFiles::of(disk, self),
            "Pass the zoo.cfg of an Apache ZooKeeper server on an old host, as the user that owns its directories.",
        );
        if disk.exists(&self.znodes.join(ZNODES_DIR))
            || server.is_unused_export()
            || (server.is_fenced() && self.stage(disk)? != Some(Stage::Retired))
        {
            return Err(refused(&self.znodes, "it belongs to a Zoolog node", advice));
        }
        // Without the logs, the history would seem to end at a snapshot. A young server of 3.4 has no snapshot.
        let found = Directory::find(disk, &self.all())?
            .filter(|_| server.is_of_member() && disk.exists(&server.logs));
        found.ok_or_else(|| refused(&self.znodes, "it contains no data of an ensemble member", advice))
    }
}

/// A snapshot from the leader contains transactions that are in no log.
fn newest_snapshot(directory: &Directory) -> Zxid {
    directory.snapshots.last().map_or(Zxid(0), |(zxid, _)| *zxid)
}
