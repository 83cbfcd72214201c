//! What a server's files reveal about its ensemble, for comparisons with the other servers before a node relies on them.
//!
//! Nothing is written.
use super::data_dir::{CURRENT_EPOCH, DIR, Directory, number_in, unreadable};
use super::fence::ServerFiles;
use super::rolling::{Stage, read_stage};
use super::txn_log::TxnLog;
use crate::error::{Result, absolute, failed, refused};
use crate::files;
use crate::marker_file::MigrationMarker;
use crate::source::{Directories, ZNODES_DIR};
use base::Disk;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use tree::Zxid;

/// How many logs are searched for a transaction whose digest the running server reports.
const LOGS_COMPARED_MAX: usize = 2;
/// How many entries of one directory are searched for misplaced logs.
const NEIGHBORS_MAX: usize = 256;

/// The result of comparing the digests in the logs with those of a running server.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DigestComparison {
    /// The trees were equal after this transaction, which is the latest that both sides know.
    Equal(Zxid),
    /// They differed after it.
    Different(Zxid),
    /// The two sides have no digest for the same transaction.
    Unknown,
}

/// The zxids of Apache ZooKeeper that a node knows. Each is 0 if it is unknown.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct KnownZxids {
    /// The last transaction in the files that the node has converted.
    pub converted: i64,
    /// The highest zxid that it has seen the ensemble serve.
    pub served: i64,
}

impl KnownZxids {
    /// Reads them from the directory that contains `__znodes-0`.
    pub fn read(disk: &dyn Disk, znodes: &Path) -> KnownZxids {
        KnownZxids {
            converted: MigrationMarker::read(disk, &znodes.join(ZNODES_DIR)).map_or(0, |it| it.last),
            served: match read_stage(disk, znodes) {
                Ok(Some(Stage::Enrolled(enrollment))) => enrollment.observed.zxid,
                _ => 0,
            },
        }
    }
}

impl Directories {
    /// The ID in `myid`, if the files are those of an ensemble member.
    pub fn member_id(&self, disk: &dyn Disk) -> Option<i64> {
        let server = ServerFiles::of(disk, self);
        number_in(disk, &server.snapshots.with_file_name("myid")).filter(|_| server.is_of_member())
    }

    /// Whether the files are those of an ensemble member.
    pub fn is_of_member(&self, disk: &dyn Disk) -> bool {
        ServerFiles::of(disk, self).is_of_member()
    }

    /// The zxid of the newest snapshot, if a server has no transaction log. Either it has logged nothing since that snapshot, or
    /// `dataLogDir` is wrong. Only the other servers and the clients can tell.
    pub fn snapshot_without_logs(&self, disk: &dyn Disk) -> Result<Option<Zxid>> {
        let without_logs = Directory::find(disk, &self.all())?.filter(Directory::has_lost_logs);
        Ok(without_logs.map(|it| it.snapshots.last().map_or(Zxid(0), |(zxid, _)| *zxid)))
    }

    /// Rejects a server's snapshots without logs, if the directories show that the logs are elsewhere.
    pub(crate) fn require_log_directory(&self, disk: &dyn Disk, directory: &Directory) -> Result<()> {
        if !directory.has_lost_logs() {
            return Ok(());
        }
        let server = ServerFiles::of(disk, self);
        // The server creates this directory at each start.
        if !disk.exists(&server.logs) {
            return Err(refused(
                &self.znodes,
                format!("it lacks the transaction logs for the snapshots in {}", directory.path.display()),
                "Mount the dataLogDir of the Apache server. To restore a snapshot without the later transactions, \
                 remove all other files from version-2.",
            ));
        }
        let lacks_log_key = server.logs == server.snapshots && server.is_of_member();
        match lacks_log_key.then(|| misplaced_logs(disk, &absolute(&self.znodes))).flatten() {
            Some(logs) => Err(refused(
                &directory.path,
                format!(
                    "it contains snapshots, but no transaction log was found except in {}",
                    logs.display()
                ),
                "Set dataLogDir as in the Apache server's configuration. If those logs belong to another server, move them away.",
            )),
            None => Ok(()),
        }
    }

    /// Compares the digests in the newest logs with those that a running server reports for some of its transactions.
    pub fn compare_digests(&self, disk: &dyn Disk, served: &BTreeMap<i64, u64>) -> Result<DigestComparison> {
        let logs = Directory::find(disk, &self.all())?.map(|it| it.logs).unwrap_or_default();
        let may_have_common = |(index, (first, _)): &(usize, &(Zxid, PathBuf))| {
            let end = logs.get(index + 1).map_or(i64::MAX, |(next, _)| next.0);
            served.range(first.0..end).next().is_some()
        };
        let mut result = DigestComparison::Unknown;
        for (_, (_, path)) in logs.iter().enumerate().rev().filter(may_have_common).take(LOGS_COMPARED_MAX) {
            let log = TxnLog::open(files::reader(disk, path).map_err(failed("reading", path))?);
            let Some(mut log) = log.map_err(|error| unreadable(path, error))? else { continue };
            while let Some(txn) = log.next_complete().map_err(|error| unreadable(path, error))? {
                match txn.digest.zip(served.get(&txn.zxid.0)) {
                    Some((logged, served)) if logged == *served => result = DigestComparison::Equal(txn.zxid),
                    Some(_) => result = DigestComparison::Different(txn.zxid),
                    None => {}
                }
            }
            if result != DigestComparison::Unknown {
                break;
            }
        }
        Ok(result)
    }
}

/// A directory in or beside `dataDir` that looks like a `dataLogDir`: its `version-2` has logs, but neither snapshots nor epochs.
fn misplaced_logs(disk: &dyn Disk, data_dir: &Path) -> Option<PathBuf> {
    let has_only_logs = |dir: &PathBuf| {
        let names = files::named(disk, &dir.join(DIR)).unwrap_or_default();
        names.iter().any(|(name, _)| name.starts_with("log."))
            && !names.iter().any(|(name, _)| name.starts_with("snapshot.") || name == CURRENT_EPOCH)
    };
    let entries = |dir: &Path| disk.read_dir(dir).unwrap_or_default().into_iter().take(NEIGHBORS_MAX);
    let neighbors = [data_dir].into_iter().chain(data_dir.parent()).flat_map(entries);
    neighbors.map(|entry| entry.path).find(has_only_logs)
}
