//! Converts the data directory of a running Apache ZooKeeper server, and appends a patch for each later transaction. When the server
//! stops, only its last transactions and one rename remain.
//!
//! Invariants: only `.zoolog_prepared` is written, and no later process uses it. The resulting tree and log end equal those of a conversion
//! of the stopped server. The server can truncate its log or replace its tree when it synchronizes with a leader; the copy is then discarded.
//! Tested in `crates/takeover/tests/suite/prepared.rs`.
use super::{Apply, DIGEST_MATCHES, Directory, History, INCOMPLETE, NO_DIGEST, apply_only, number_in};
use crate::error::{Result, failed, refused};
use crate::kafka::partitions::Partitions;
use crate::marker_file::MigrationMarker;
use crate::report::{Report, counted};
use crate::source::{Directories, Position, ZNODES_DIR};
use crate::znodes::{settle, write_log};
use crate::zookeeper::digest::Digests;
use crate::zookeeper::patcher::Patcher;
use crate::zookeeper::rolling::move_directory;
use crate::zookeeper::txn_log::TxnLog;
use crate::zookeeper::{Replay, Txn};
use base::{Disk, File, OpenMode, World};
use ensemble::Preloaded;
use std::io::IoSlice;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use tree::Zxid;

/// The directory that becomes `__znodes-0`.
const DIR: &str = ".zoolog_prepared";
/// With more patches the tree is converted again, which bounds the disk space and the time to apply them.
const PATCH_BYTES_MAX: u64 = 256 << 20;
/// Patches are flushed in steps of this size, so that the last fsync is short.
const FLUSH_BYTES: u64 = 4 << 20;
/// A server can apply a transaction, and name a snapshot after it, shortly before it logs it. A snapshot that stays ahead
/// of the logs for this many updates came from the leader.
const UPDATES_BEHIND_MAX: u32 = 25;

/// The conversion of a running server.
pub struct Prepared {
    history: History,
    /// The content of `currentEpoch` before the tree was loaded.
    epoch: Option<i64>,
    updates_behind: u32,
    patches: PatchLog,
    snapshot: Preloaded,
    warnings: Vec<String>,
}

/// The segment after the snapshot.
struct PatchLog {
    dir: PathBuf,
    file: Arc<dyn File>,
    size: u64,
    position: Position,
    patcher: Patcher,
}

impl PatchLog {
    fn append(&mut self, replay: &mut Replay, txn: Txn) -> Result<()> {
        let (Position { end, epoch, last }, time_ms) = (self.position, txn.time_ms);
        if txn.zxid.0 != last + 1 || i64::from(epoch) != 2 * (txn.zxid.0 >> 32) + 2 {
            return Err(outdated(&self.dir, "the server has begun a new epoch"));
        }
        if self.size > PATCH_BYTES_MAX {
            return Err(outdated(&self.dir, "too many transactions follow the prepared snapshot"));
        }
        let edits = self.patcher.apply(replay, txn).map_err(|reason| outdated(&self.dir, reason))?;
        let written = ensemble::encode_patch(end, epoch, time_ms, &edits).and_then(|batch| {
            self.file.write_all_vectored_at(
                &[IoSlice::new(batch.head()), IoSlice::new(batch.body())],
                self.size,
            )?;
            let size = self.size + batch.size() as u64;
            if size / FLUSH_BYTES > self.size / FLUSH_BYTES {
                self.file.sync_data()?;
            }
            Ok(size)
        });
        self.size = written.map_err(failed("writing to", &self.dir))?;
        self.position = Position { end: end + 1, epoch, last: last + 1 };
        Ok(())
    }
}

impl Prepared {
    /// Converts the newest snapshot and the logs. The caller holds the directory's lock.
    ///
    /// # Errors
    /// The directories have no ZooKeeper data, or it is corrupt, incomplete or was rewritten meanwhile; or the disk fails.
    pub fn load(world: &World, directories: &Directories) -> Result<Prepared> {
        let (disk, dir) = (&*world.disk, directories.znodes.join(DIR));
        let directory = find(disk, directories)?;
        directories.require_log_directory(disk, &directory)?;
        let epoch = directory.stored_epoch(disk);
        let mut history = directory.newest_snapshot(disk, &mut None)?;
        // The server may have begun another log meanwhile.
        let directory = find(disk, directories)?;
        history.read_logs(disk, &directory, epoch, true, &mut apply_only)?;
        history.prove(&directory.path)?;
        let position = directory.position(disk, history.last)?;
        let mut znodes = history.replay.finish();
        let digests = Digests::of(&znodes);
        let warnings = settle(&mut znodes).map_err(|what| refused(&directory.path, what, INCOMPLETE))?;
        Prepared::delete_files(disk, directories)?;
        let write = || {
            disk.create_dir_all(&dir)?;
            write_log(&znodes, disk, &dir, position.end, position.epoch)?;
            Ok((disk.open(&segment(&dir, position), OpenMode::Truncate)?, Preloaded::load(world, &dir)?))
        };
        let (file, snapshot) = write().map_err(failed("writing to", &dir))?;
        let patches = PatchLog { dir, file, size: 0, position, patcher: Patcher::new(digests, &mut znodes) };
        history.replay = Replay::new(znodes);
        Prepared { history, epoch, updates_behind: 0, patches, snapshot, warnings }.update(disk, directories)
    }

    /// Deletes what an unfinished preparation has written.
    pub fn delete_files(disk: &dyn Disk, directories: &Directories) -> Result<()> {
        let dir = directories.znodes.join(DIR);
        if disk.exists(&dir) { disk.remove_dir_all(&dir).map_err(failed("removing", &dir)) } else { Ok(()) }
    }

    /// Applies the transactions that were logged since the last call.
    ///
    /// # Errors
    /// The files do not continue this copy, so it must be loaded again.
    pub fn update(mut self, disk: &dyn Disk, directories: &Directories) -> Result<Prepared> {
        let directory = find(disk, directories)?;
        self.read_logs(disk, &directory, true)?;
        self.updates_behind = if self.history.unproven.is_some() { self.updates_behind + 1 } else { 0 };
        match self.updates_behind > UPDATES_BEHIND_MAX {
            true => Err(outdated(&directory.path, "the server has received a snapshot from its leader")),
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

    /// The offset at which the converted log ends.
    pub fn end(&self) -> i64 {
        self.patches.position.end
    }

    /// Reads the rest from the stopped server's files, and fails unless they continue this copy.
    pub(crate) fn complete(mut self, disk: &dyn Disk, directory: &Directory) -> Result<Prepared> {
        self.read_logs(disk, directory, false)?;
        let is_current = directory.unknown.is_empty()
            && !directory.has_only_snapshots()
            && !directory.has_lost_logs()
            && self.history.unproven.is_none()
            && self.history.log_damage.is_none()
            && directory.position(disk, self.history.last)? == self.patches.position;
        is_current
            .then_some(self)
            .ok_or_else(|| outdated(&directory.path, "its files do not continue the copy"))
    }

    /// Makes a complete copy the node's log. `changed_ms` is the modification time of the files before they were read.
    pub(crate) fn install(
        self,
        world: &World,
        directories: &Directories,
        partitions: &Partitions,
        changed_ms: i64,
    ) -> Result<(Report, Preloaded)> {
        let Prepared { history, patches: PatchLog { dir, file, position, .. }, snapshot, warnings, .. } =
            self;
        let (disk, znodes) = (&*world.disk, history.replay.znodes());
        let what = format!(
            "Apache ZooKeeper's data: {} and {}, up to zxid {}",
            counted(znodes.node_count(), "znode"),
            counted(znodes.sessions.len(), "session"),
            history.last
        );
        let verdict = if history.digest.is_some() { DIGEST_MATCHES } else { NO_DIGEST };
        let proof =
            format!("read from {}, the logs of the running server; {verdict}", history.read.join(", "));
        let mut report = Report { taken: vec![what, proof], left: warnings };
        // The search for Kafka's metadata reads the whole tree.
        if !partitions.is_empty() {
            partitions.validate(znodes, Some(&directories.chroot), &mut report)?;
        }
        let flushed = file.sync_data().and_then(|()| disk.write_file_atomic(&segment(&dir, position), b""));
        flushed.map_err(failed("writing to", &dir))?;
        MigrationMarker { last: position.last, changed_ms }.write(disk, &dir)?;
        move_directory(disk, &dir, &directories.znodes.join(ZNODES_DIR))?;
        // Freeing a large tree takes long. If no thread can be started, it is freed here.
        drop(std::thread::Builder::new().spawn(move || drop(history)));
        Ok((report, snapshot))
    }

    fn read_logs(&mut self, disk: &dyn Disk, directory: &Directory, is_running: bool) -> Result<()> {
        let apply = &mut |replay: &mut Replay, txn| self.patches.append(replay, txn);
        self.history.read_logs(disk, directory, self.epoch, is_running, apply)?;
        match &self.history.digest {
            Some((digest, path)) if !self.patches.patcher.digests.contains(*digest) => {
                Err(outdated(path, "its digest differs from that of the copy"))
            }
            _ => Ok(()),
        }
    }
}

impl History {
    fn read_logs(
        &mut self,
        disk: &dyn Disk,
        directory: &Directory,
        epoch: Option<i64>,
        is_running: bool,
        apply: Apply<'_>,
    ) -> Result<()> {
        if directory.stored_epoch(disk) != epoch {
            return Err(outdated(&directory.path, "the server has a new leader"));
        }
        if !self.is_last_transaction_logged(disk) {
            return Err(outdated(&directory.path, "the server has truncated or deleted its log"));
        }
        // A snapshot from the leader leaves a gap in the logs, which a new epoch can hide. The logs must contain its transaction.
        if let Some((zxid, _)) = directory.snapshots.last().filter(|(zxid, _)| *zxid > self.last) {
            self.unproven.get_or_insert(*zxid);
        }
        let logs = directory.logs_after(self.last);
        for (index, (_, path)) in logs.iter().enumerate() {
            self.follow(disk, path, is_running && index + 1 == logs.len(), apply)?;
        }
        Ok(())
    }

    fn is_last_transaction_logged(&self, disk: &dyn Disk) -> bool {
        let Some((path, position)) = &self.last_entry else { return true };
        let entry =
            TxnLog::resume(disk, path, *position).ok().and_then(|mut log| log.next_complete().ok()?);
        entry.is_some_and(|txn| txn.zxid == self.last)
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

fn segment(dir: &Path, start: Position) -> PathBuf {
    dir.join(format!("{:020}.log", start.end))
}

fn outdated(path: &Path, reason: &str) -> crate::TakeoverError {
    refused(path, reason, "The tree must be loaded again.")
}
