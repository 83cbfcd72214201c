//! Selects the files of an Apache ZooKeeper data directory and checks that their history is complete.
//!
//! Invariants: nothing is written. A tree is returned only if no transaction is missing between its snapshot
//! and the end of the logs, no file refers to a later one, and its digest matches where the files have one.
//! Tested in `crates/takeover/tests/suite/zookeeper.rs`.
pub(crate) mod prepared;

use super::digest;
use super::fence::REPLACED_DIR;
use super::input::FormatError;
use super::replay::Replay;
use super::snappy::SnappyStream;
use super::snapshot::{ApacheSnapshot, read_snapshot};
use super::txn::{Txn, count_of};
use super::txn_log::TxnLog;
use crate::error::{Result, TakeoverError, absolute, failed, refused};
use crate::files::{self, name_of};
use crate::report::{Report, counted};
use crate::source::{Converted, Position};
use base::Disk;
use flate2::bufread::MultiGzDecoder;
use history::znodes::Znodes;
use std::io::{BufReader, Read};
use std::path::{Path, PathBuf};
use tree::Zxid;

/// The directory within `dataDir` and `dataLogDir`.
pub const DIR: &str = "version-2";
/// The file with the last epoch in which an ensemble member was synchronized with its leader.
pub const CURRENT_EPOCH: &str = "currentEpoch";
/// The PID file that zkServer.sh writes in `dataDir`.
const PID_FILE: &str = "zookeeper_server.pid";
/// The most bytes of these two files.
const NUMBER_BYTES_MAX: u64 = 64;
/// How much of a process's command line is looked at.
const COMMAND_BYTES_MAX: u64 = 1 << 20;
/// The highest epoch that is still a valid epoch when doubled.
pub(super) const EPOCH_MAX: i64 = 1 << 29;

const DIGEST_MATCHES: &str = "the tree's digest equals Apache's";
const NO_DIGEST: &str = "the files have no digest to compare";
const DAMAGED: &str = "If other servers in the ensemble have the data, start this one with empty \
                       directories. Otherwise restore the file from a backup, or start and stop Apache \
                       ZooKeeper to write a new snapshot of the readable data and then move this file \
                       elsewhere.";
const INCOMPLETE: &str = "Check that dataDir and dataLogDir match the Apache server's configuration. If \
                          other servers in the ensemble have the data, start this one with empty \
                          directories. Otherwise start and stop Apache ZooKeeper to write a new \
                          snapshot of the readable data.";

/// The least offset at which the conversion of a server ends that has this zxid. 0 if no server with it can be converted.
pub fn converted_end(zxid: Zxid) -> i64 {
    match (zxid.0 >> 32, count_of(zxid)) {
        (epoch @ 0..=EPOCH_MAX, 0) => (2 * epoch + 1) << 32,
        (epoch @ 0..=EPOCH_MAX, count) => ((2 * epoch + 2) << 32) | count,
        _ => 0,
    }
}

/// Whether a name is that of a snapshot or a log.
pub(super) fn is_data(name: &str) -> bool {
    name.starts_with("snapshot.") || name.starts_with("log.")
}

/// Whether this is a `version-2` that a server has used, and not a partition of a topic named `version`.
pub(crate) fn is_used(disk: &dyn Disk, dir: &Path) -> bool {
    let names = files::named(disk, dir).unwrap_or_default();
    names.iter().any(|(name, _)| is_data(name) || name == CURRENT_EPOCH)
}

/// The files of a server.
pub(crate) struct Directory {
    /// The first `version-2` with data, used in messages.
    pub(crate) path: PathBuf,
    /// By the zxids in their names.
    pub(super) snapshots: Vec<(Zxid, PathBuf)>,
    pub(super) logs: Vec<(Zxid, PathBuf)>,
    /// Files whose names resemble those of snapshots or logs, but are not valid.
    unknown: Vec<PathBuf>,
    epoch_file: Option<PathBuf>,
    pid_files: Vec<PathBuf>,
    /// Whether `zoolog revert` has moved logs aside, which shows that these directories include `dataLogDir`.
    has_replaced_logs: bool,
    /// Whether there is an `acceptedEpoch`, which every member of an ensemble writes and an import does not.
    has_accepted_epoch: bool,
}

/// The state of reading a history.
struct History {
    replay: Replay,
    last: Zxid,
    /// Apache's digest of the current tree, and the file that contains it.
    digest: Option<(u64, PathBuf)>,
    /// The latest transaction that a file knows of.
    known: (Zxid, PathBuf),
    read: Vec<String>,
    /// The zxid of the newest corrupt snapshot, until the logs prove that they contain its history.
    unproven: Option<Zxid>,
    /// Corruption in a log, until the next transaction proves that it hides nothing.
    log_damage: Option<TakeoverError>,
    /// The log and the byte position of the transaction `last`, unless a snapshot ends with it.
    last_entry: Option<(PathBuf, u64)>,
    /// Whether the history may not be complete, because it has no snapshot and begins after the first epoch.
    has_uncertain_start: bool,
}

impl Directory {
    /// Lists the files below `dataDir` and `dataLogDir`; none if there are no snapshots and no logs.
    pub(crate) fn find(disk: &dyn Disk, dirs: &[PathBuf]) -> Result<Option<Directory>> {
        let (mut all, mut replaced) = (Vec::new(), Vec::new());
        for dir in dirs {
            all.extend(files::named(disk, &dir.join(DIR))?);
            replaced.extend(files::named(disk, &dir.join(DIR).join(REPLACED_DIR)).unwrap_or_default());
        }
        all.retain(|(name, _)| name != super::fence::FENCE);
        let Some(path) = all.iter().find(|(name, _)| is_data(name)).and_then(|(_, path)| path.parent())
        else {
            return Ok(None);
        };
        let mut directory = Directory {
            path: absolute(path),
            snapshots: Vec::new(),
            logs: Vec::new(),
            unknown: Vec::new(),
            epoch_file: None,
            pid_files: dirs.iter().map(|dir| dir.join(PID_FILE)).collect(),
            has_replaced_logs: replaced.iter().any(|(name, _)| name.starts_with("log.")),
            has_accepted_epoch: all.iter().any(|(name, _)| name == super::fence::ACCEPTED_EPOCH),
        };
        for (name, path) in all {
            let parts: Vec<&str> = name.split('.').collect();
            let zxid = parts
                .get(1)
                .and_then(|digits| i64::from_str_radix(digits, 16).ok())
                .filter(|zxid| *zxid >= 0);
            match (&parts[..], zxid.map(Zxid)) {
                (["snapshot", _] | ["snapshot", _, "gz" | "snappy"], Some(zxid)) => {
                    directory.snapshots.push((zxid, path))
                }
                (["log", _], Some(zxid)) => directory.logs.push((zxid, path)),
                ([CURRENT_EPOCH], _) => directory.epoch_file = Some(path),
                _ if is_data(&name) => directory.unknown.push(path),
                _ => {}
            }
        }
        directory.snapshots.sort();
        directory.logs.sort();
        Ok(Some(directory))
    }

    /// The snapshots and logs.
    pub(crate) fn files(&self) -> impl Iterator<Item = &Path> {
        self.snapshots.iter().chain(&self.logs).map(|(_, path)| path.as_path())
    }

    /// When the newest of them was changed.
    pub(crate) fn changed_ms(&self, disk: &dyn Disk) -> Result<i64> {
        files::newest_change_ms(disk, self.files())
    }

    pub(crate) fn has_logs(&self) -> bool {
        !self.logs.is_empty()
    }

    /// Whether it has snapshots, but nothing else that a server writes.
    pub(crate) fn has_only_snapshots(&self) -> bool {
        self.logs.is_empty() && self.epoch_file.is_none()
    }

    /// Whether it has no logs, although its snapshots are those of a server. A restored or imported snapshot is a single one with data.
    pub(crate) fn has_lost_logs(&self) -> bool {
        let is_restored = matches!(self.snapshots[..], [(zxid, _)] if zxid.0 > 0) && !self.has_accepted_epoch;
        self.logs.is_empty() && !self.has_replaced_logs && !is_restored
    }

    /// Rejects a directory whose server is running. Apache takes no lock, but its script writes a PID file.
    pub(crate) fn require_stopped(&self, disk: &dyn Disk) -> Result<()> {
        for file in &self.pid_files {
            let Some(pid) = number_in(disk, file) else { continue };
            // The PID file outlives a killed server, and the PID may have been reused.
            let Ok(stream) = files::reader(disk, Path::new(&format!("/proc/{pid}/cmdline"))) else {
                continue;
            };
            let mut command = Vec::new();
            let is_read = stream.take(COMMAND_BYTES_MAX).read_to_end(&mut command).is_ok();
            if is_read && String::from_utf8_lossy(&command).contains("org.apache.zookeeper.server") {
                return Err(refused(
                    file,
                    format!("Apache ZooKeeper is running as process {pid}"),
                    "Stop it first.",
                ));
            }
        }
        Ok(())
    }

    /// Reads the tree.
    pub(crate) fn convert(&self, disk: &dyn Disk) -> Result<Converted> {
        if let Some(path) = self.unknown.first() {
            let advice = "Snapshots are snapshot.<zxid>, also with .gz or .snappy, and logs are log.<zxid>. Move other files away.";
            return Err(refused(path, "it is not a recognized Apache ZooKeeper file", advice));
        }
        let mut damage = None;
        let converted =
            self.newest_snapshot(disk, &mut damage).and_then(|history| self.replay(disk, history));
        // If the older files cannot replace a corrupt snapshot, that snapshot is the cause.
        converted.map_err(|error| damage.unwrap_or(error))
    }

    /// The logs that can contain later transactions.
    fn logs_after(&self, last: Zxid) -> &[(Zxid, PathBuf)] {
        &self.logs[self.logs.iter().rposition(|(zxid, _)| zxid.0 - 1 <= last.0).unwrap_or(0)..]
    }

    fn replay(&self, disk: &dyn Disk, mut history: History) -> Result<Converted> {
        let (logs, mut count) = (self.logs_after(history.last), 0);
        for (_, path) in logs {
            count += history.follow(disk, path, false, &mut apply_only)?;
        }
        history.read.push(format!("{} of {}", counted(count, "transaction"), counted(logs.len(), "log")));
        let last = history.last;
        let proof = history.prove(&self.path)?;
        let mut znodes = history.replay.finish();
        let ensemble_config =
            znodes.nodes.get(tree::CONFIG).and_then(|it| it.data.clone()).unwrap_or_default();
        let mut left = crate::znodes::settle(&mut znodes)
            .map_err(|incomplete| refused(&self.path, incomplete, INCOMPLETE))?;
        left.extend(self.has_lost_logs().then(|| {
            format!("any transactions after {last}, because no transaction log was found; check dataLogDir")
        }));
        let ephemerals = znodes.nodes.values().filter(|node| node.session().is_some()).count();
        let what = format!(
            "Apache ZooKeeper's data in {}: {}, {} with {}, up to zxid {last}",
            self.path.display(),
            counted(znodes.node_count(), "znode"),
            counted(znodes.sessions.len(), "session"),
            counted(ephemerals, "ephemeral"),
        );
        let report = Report { taken: vec![what, proof], left };
        Ok(Converted { znodes, position: self.position(disk, last)?, report, ensemble_config })
    }

    /// Begins with the newest snapshot that is intact. `damage` receives the error of the newest corrupt one.
    fn newest_snapshot(&self, disk: &dyn Disk, damage: &mut Option<TakeoverError>) -> Result<History> {
        let mut known = (Zxid(0), self.path.clone());
        let (mut read, mut unproven) = (Vec::new(), None);
        for (zxid, path) in self.snapshots.iter().rev() {
            let snapshot = match open_snapshot(disk, path) {
                Ok(snapshot) => snapshot,
                Err(FormatError::Cut) => {
                    known = known.max((*zxid, path.clone()));
                    read.push(format!("not {}, which is truncated", name_of(path)));
                    continue;
                }
                Err(error @ FormatError::Damaged(_)) => {
                    unproven.get_or_insert(*zxid);
                    damage.get_or_insert(unreadable(path, error));
                    read.push(format!("not {}, which is damaged", name_of(path)));
                    continue;
                }
                Err(error) => return Err(unreadable(path, error)),
            };
            read.insert(0, name_of(path));
            // A last zxid with a zero counter marks a new leader, not a transaction.
            let completed = snapshot.last_zxid.filter(|last| count_of(*last) > 0).unwrap_or_default();
            return Ok(History {
                last: *zxid,
                digest: snapshot
                    .digest
                    .filter(|(at, _)| at == zxid)
                    .map(|(_, digest)| (digest, path.clone())),
                known: known.max((completed, path.clone())),
                replay: Replay::new(snapshot.znodes),
                read,
                unproven,
                log_damage: None,
                last_entry: None,
                has_uncertain_start: false,
            });
        }
        if !self.begins_with_first_transaction() {
            return Err(match self.snapshots.last() {
                Some((_, path)) => refused(
                    path,
                    "this Apache ZooKeeper snapshot is truncated, and there is no intact one",
                    DAMAGED,
                ),
                None => refused(
                    &self.path,
                    "it contains Apache ZooKeeper transaction logs, but no snapshot",
                    INCOMPLETE,
                ),
            });
        }
        read.insert(0, "no snapshot".to_owned());
        Ok(History {
            replay: Replay::new(Znodes::new_tree()),
            last: Zxid(0),
            digest: None,
            known,
            read,
            unproven,
            log_damage: None,
            last_entry: None,
            has_uncertain_start: self.logs.first().is_some_and(|(zxid, _)| zxid.0 >> 32 > 1),
        })
    }

    /// Whether the logs need no snapshot, as those of a 3.4 server, which writes no initial one. An ensemble's first transaction can be in
    /// any epoch. The epoch file shows that `dataDir` is not missing, and the replay checks that nothing earlier is used.
    fn begins_with_first_transaction(&self) -> bool {
        self.logs.first().is_some_and(|(zxid, _)| match zxid.0 >> 32 {
            0 => zxid.0 == 1,
            1 => count_of(*zxid) == 1 && self.epoch_file.is_some(),
            _ => count_of(*zxid) == 1 && self.epoch_file.is_some() && self.snapshots.is_empty(),
        })
    }

    /// Servers are ranked as in ZAB: by their current epoch, then by their last transaction. Clients may have seen the first zxid
    /// of that epoch even if nothing was written in it, and they reject a server that is behind what they saw.
    pub(super) fn position(&self, disk: &dyn Disk, last: Zxid) -> Result<Position> {
        let written = last.0 >> 32;
        let current = match &self.epoch_file {
            Some(file) => {
                number_in(disk, file).ok_or_else(|| refused(file, "it does not contain a number", DAMAGED))?
            }
            None => written,
        };
        if current.max(written) > EPOCH_MAX {
            return Err(refused(&self.path, format!("its epoch is beyond {EPOCH_MAX}"), DAMAGED));
        }
        let rank = if current > written { 2 * current + 1 } else { 2 * written + 2 };
        Ok(Position { end: (rank << 32) | count_of(last), epoch: rank as i32, last: last.0 })
    }
}

/// Applies a transaction to a tree.
type Apply<'a> = &'a mut dyn FnMut(&mut Replay, Txn) -> Result<()>;

fn apply_only(replay: &mut Replay, txn: Txn) -> Result<()> {
    replay.apply(txn);
    Ok(())
}

impl History {
    /// Applies a log's transactions after `last`, and returns their number. If a running server is appending to the log, reading
    /// stops at the first incomplete entry.
    fn follow(&mut self, disk: &dyn Disk, path: &Path, is_growing: bool, apply: Apply<'_>) -> Result<usize> {
        let log = match self.last_entry.as_ref().filter(|(file, _)| file == path) {
            Some((_, position)) => TxnLog::resume(disk, path, *position).map(Some),
            None => TxnLog::open(files::reader(disk, path).map_err(failed("reading", path))?),
        };
        let Some(mut log) = log.map_err(|error| unreadable(path, error))? else { return Ok(0) };
        let (mut count, mut last_position) = (0, None);
        loop {
            let position = log.position();
            let txn = match if is_growing { log.next_complete() } else { log.next() } {
                Ok(Some(txn)) => txn,
                Ok(None) => break,
                Err(error @ FormatError::Damaged(_)) => {
                    self.read.push(format!("not the damaged end of {}", name_of(path)));
                    self.log_damage.get_or_insert(unreadable(path, error));
                    break;
                }
                Err(error) => return Err(unreadable(path, error)),
            };
            if txn.zxid <= self.last {
                continue;
            }
            if let Some(damage) = self.log_damage.take().filter(|_| txn.zxid.0 - 1 != self.last.0) {
                return Err(damage);
            }
            // A server that received a snapshot from its leader has a gap in its logs, which a new epoch can hide.
            self.unproven
                .take_if(|snapshot| txn.zxid == *snapshot || (txn.zxid > *snapshot && txn.digest.is_some()));
            if !txn.follows(self.last) {
                let what = format!("the transactions between {} and {} are missing", self.last, txn.zxid);
                return Err(refused(path, what, INCOMPLETE));
            }
            if self.has_uncertain_start && self.replay.has_missed_something(&txn) {
                let what =
                    format!("transaction {} depends on earlier ones, but there is no snapshot", txn.zxid);
                return Err(refused(path, what, INCOMPLETE));
            }
            self.digest = match (txn.digest, self.digest.take()) {
                (Some(digest), Some((_, file))) if file == path => Some((digest, file)),
                (Some(digest), _) => Some((digest, path.to_owned())),
                (None, before) => before.filter(|_| txn.changes.is_empty()),
            };
            self.last = txn.zxid;
            apply(&mut self.replay, txn)?;
            (count, last_position) = (count + 1, Some(position));
        }
        if let Some(position) = last_position {
            self.last_entry = Some((path.to_owned(), position));
        }
        Ok(count)
    }

    /// Verifies that the tree matches Apache's. Returns a description of how it was verified.
    fn prove(&mut self, dir: &Path) -> Result<String> {
        let History { replay, last, digest, known: (known, witness), read, unproven, log_damage, .. } = self;
        let (last, known) = (*last, *known);
        if let Some(damage) = log_damage.take() {
            return Err(damage);
        }
        if let Some(zxid) = unproven {
            return Err(refused(dir, format!("the logs lack transaction {zxid}"), INCOMPLETE));
        }
        let znodes = replay.znodes();
        let shown = znodes.highest_zxid();
        for (zxid, path) in [(known, witness.as_path()), (shown, dir)] {
            if zxid > last && count_of(zxid) > 0 {
                return Err(refused(
                    path,
                    format!("it refers to transaction {zxid}, but the logs end at {last}"),
                    INCOMPLETE,
                ));
            }
        }
        let verdict = match digest {
            Some((digest, _)) if digest::matches(znodes, *digest) => DIGEST_MATCHES,
            Some((_, path)) => {
                let what = format!(
                    "the digest of the tree at {last} does not match this file, so a file is missing or belongs to another server"
                );
                return Err(refused(path, what, INCOMPLETE));
            }
            None => NO_DIGEST,
        };
        Ok(format!("read from {}; {verdict}", read.join(", ")))
    }
}

fn open_snapshot(disk: &dyn Disk, path: &Path) -> std::result::Result<ApacheSnapshot, FormatError> {
    let stream = files::reader(disk, path)?;
    match path.extension().and_then(|ending| ending.to_str()) {
        Some("gz") => read_snapshot(BufReader::new(MultiGzDecoder::new(stream))),
        Some("snappy") => read_snapshot(SnappyStream::new(stream)?),
        _ => read_snapshot(stream),
    }
}

pub(super) fn unreadable(path: &Path, error: FormatError) -> TakeoverError {
    match error {
        FormatError::Io(source) => failed("reading", path)(source),
        other => refused(path, format!("this Apache ZooKeeper file is corrupt: {other}"), DAMAGED),
    }
}

pub(super) fn number_in(disk: &dyn Disk, file: &Path) -> Option<i64> {
    String::from_utf8(disk.read_file(file, NUMBER_BYTES_MAX).ok()?).ok()?.trim().parse().ok()
}
