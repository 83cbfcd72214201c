//! The directories of `log.dirs`: finding partitions at startup, creating and removing partition directories,
//! and checkpoints.
//!
//! Invariants: a directory is opened only for the topic ID that it was created for. A directory that belongs
//! to no partition of this node gets the suffix `-stray` and is never deleted. The directory of a deleted
//! partition is renamed before the partition is dropped, so that a crash does not bring it back.
//! Tested in `crates/broker/src/tests/partitions.rs`.
use super::created::CreatedDirectories;
use super::moving::COPY_SUFFIX;
use crate::flusher::Flusher;
use crate::partition::Partition;
use base::{Mutex, World};
use controller::view::ClusterView;
use log::{Checkpoint, FoundLog, Log, LogConfig, LogDir, LogError, LogOptions, TailBudget, TopicPartition};
use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use uuid::Uuid;

/// The suffix of directories that belong to no partition of this node, as in Kafka.
pub(super) const STRAY_SUFFIX: &str = "-stray";
/// The maximum length of a directory name.
const DIR_NAME_MAX: usize = 255;

/// The length of the random part in a stray directory's name.
const STRAY_ID_LENGTH: usize = 32;

/// The entry in the recovery point checkpoint that marks the extent files of all logs as up to date. Versions that do not
/// maintain these files drop it at their first start. A topic name cannot contain `#`.
fn extents_key() -> TopicPartition {
    TopicPartition::new("#extents", 0)
}

/// What precedes and what follows the random part in the name of a partition's stray directory.
pub(super) fn stray_affixes(TopicPartition { topic, partition }: &TopicPartition) -> (String, &'static str) {
    let index = format!("-{partition}.");
    let topic_max = DIR_NAME_MAX - index.len() - STRAY_ID_LENGTH - STRAY_SUFFIX.len();
    (format!("{}{index}", topic.get(..topic_max).unwrap_or(topic)), STRAY_SUFFIX)
}

/// The checkpoints of a log directory at startup.
#[derive(Debug, Default)]
struct Checkpoints {
    recovery: BTreeMap<TopicPartition, i64>,
    high_watermark: BTreeMap<TopicPartition, i64>,
    log_start: BTreeMap<TopicPartition, i64>,
    flushed_states: BTreeMap<TopicPartition, i64>,
}

/// One directory of `log.dirs`.
pub(crate) struct LogDirectory {
    pub(crate) dir: Arc<LogDir>,
    pub(super) flusher: Arc<Flusher>,
    checkpoints: Checkpoints,
    /// The partition directories found at startup and not yet opened.
    pub(super) found: Mutex<HashMap<TopicPartition, FoundLog>>,
    /// The stray directories that a revert of the znodes left without a partition, with the names that they had.
    pub(super) unknown: Mutex<Vec<FoundLog>>,
    /// Logs that were found but could not be opened. They still need recovery, and their checkpoint entries from startup are
    /// preserved.
    pub(super) unopened: Mutex<BTreeSet<TopicPartition>>,
    /// The unopened logs that are unreadable. The others are waiting for their topic's znode to become readable.
    broken: Mutex<BTreeSet<TopicPartition>>,
    /// Where the last cleaning of each compacted log ended.
    pub(super) cleaned: Mutex<BTreeMap<TopicPartition, i64>>,
    /// The last contents of each checkpoint, to skip unchanged writes.
    written: Mutex<HashMap<&'static str, BTreeMap<TopicPartition, i64>>>,
    /// Whether its last write failed: a checkpoint, or a new partition directory.
    pub(super) refuses: AtomicBool,
    /// Whether an I/O error has taken one of its logs offline.
    pub(super) has_offline_log: AtomicBool,
    /// Held while a deleted partition's directory is removed. Thousands of concurrent removals would occupy all blocking threads,
    /// and free so many blocks that every fsync would stall.
    pub(super) removing: tokio::sync::Mutex<()>,
}

/// A log and its log directory.
pub(crate) struct Opened {
    pub(crate) dir: Arc<LogDirectory>,
    pub(crate) log: Log,
}

/// The parameters for opening a partition's log.
pub(crate) struct LogSpec {
    pub(crate) partition: TopicPartition,
    pub(crate) topic_id: Uuid,
    pub(crate) config: LogConfig,
}

/// All directories of `log.dirs`.
pub(crate) struct LogDirectories {
    pub(super) world: World,
    all: Vec<Arc<LogDirectory>>,
    tail: Arc<TailBudget>,
    pub(super) made: CreatedDirectories,
}

impl LogDirectories {
    /// Reads the checkpoints and lists the partition directories.
    pub(crate) fn open(
        world: World,
        dirs: Vec<Arc<LogDir>>,
        tail: Arc<TailBudget>,
    ) -> Result<LogDirectories, LogError> {
        let mut all = Vec::with_capacity(dirs.len());
        let mut listed = BTreeSet::new();
        let opened = dirs.clone();
        for dir in dirs {
            dir.begin_changes()?;
            let flusher = Flusher::new(dir.replay_journal()?, world.workers);
            let checkpoints = Checkpoints {
                recovery: read_checkpoint(&dir, Checkpoint::RecoveryPoint)?,
                high_watermark: read_checkpoint(&dir, Checkpoint::HighWatermark)?,
                log_start: read_checkpoint(&dir, Checkpoint::LogStart)?,
                // Without these entries an election only waits for more replicas.
                flushed_states: dir.read_checkpoint(Checkpoint::FlushedState).unwrap_or_default(),
            };
            listed.extend(checkpoints.recovery.keys().cloned());
            let own = |found: &FoundLog| found.partition.topic != crate::znodes::ZNODES_TOPIC;
            let found = dir.logs()?.into_iter().filter(own).map(|found| (found.partition.clone(), found));
            let found = Mutex::new(found.collect());
            let cleaned = read_checkpoint(&dir, Checkpoint::Cleaner)?;
            let written = HashMap::from([
                (Checkpoint::Cleaner.file_name(), cleaned.clone()),
                (Checkpoint::FlushedState.file_name(), checkpoints.flushed_states.clone()),
            ]);
            all.push(Arc::new(LogDirectory {
                unknown: Mutex::new(super::unknown::find(&world, &dir)),
                dir,
                flusher,
                checkpoints,
                found,
                unopened: Mutex::default(),
                broken: Mutex::default(),
                cleaned: Mutex::new(cleaned),
                written: Mutex::new(written),
                refuses: AtomicBool::new(false),
                has_offline_log: AtomicBool::new(false),
                removing: tokio::sync::Mutex::default(),
            }));
        }
        let made = CreatedDirectories::read(world.clone(), &opened, listed);
        Ok(LogDirectories { world, all, tail, made })
    }

    pub(crate) fn all(&self) -> &[Arc<LogDirectory>] {
        &self.all
    }

    /// Opens the partition's log where it was found, or creates one in `fresh`. It is durable after [`LogDirectories::settle`]. A
    /// new directory is not yet marked with its topic ID ([`Log::write_partition_metadata`]).
    pub(crate) fn open_log(&self, wanted: &LogSpec, fresh: &Arc<LogDirectory>) -> Result<Opened, LogError> {
        for directory in &self.all {
            let Some(found) = directory.found.lock().remove(&wanted.partition) else { continue };
            match found.topic_id {
                Some(id) if id != wanted.topic_id => {
                    self.set_aside(directory, &found, "its partition.metadata has another topic ID");
                }
                known => {
                    let opened = self.open_found(directory, found.dir, wanted, known.is_none());
                    if opened.is_ok() {
                        directory.unopened.lock().remove(&wanted.partition);
                    } else {
                        directory.unopened.lock().insert(wanted.partition.clone());
                        directory.broken.lock().insert(wanted.partition.clone());
                    }
                    return opened;
                }
            }
        }
        self.set_aside_leftovers(&wanted.partition)?;
        if let Some((directory, dir)) = self.take_unknown(wanted)? {
            // The checkpoints and the mark of a clean shutdown describe the logs that were open since.
            let options = LogOptions { clean_shutdown: false, ..self.options(directory, dir, wanted, true) };
            let log = Log::open_replica(options, directory.had_extents())?;
            if log.log_end_offset() == 0 {
                log.belongs_to(wanted.topic_id);
            }
            return Ok(Opened { dir: directory.clone(), log });
        }
        let dir = fresh.dir.partition_dir(&wanted.partition);
        let log = Log::open_replica(self.options(fresh, dir, wanted, true), true);
        fresh.refuses.store(log.is_err(), Ordering::Relaxed);
        let log = log?;
        log.belongs_to(wanted.topic_id);
        Ok(Opened { dir: fresh.clone(), log })
    }

    /// Sets aside the remains of a partition that gets a new log: a log that could not be opened or deleted. Its records may
    /// belong to an earlier topic, and in any log directory the next start would mistake it for the new one.
    fn set_aside_leftovers(&self, partition: &TopicPartition) -> Result<(), LogError> {
        for directory in &self.all {
            let dir = directory.dir.partition_dir(partition);
            if self.world.disk.read_dir(&dir).is_ok() {
                let left = FoundLog { dir, partition: partition.clone(), topic_id: None };
                self.set_aside(directory, &left, "a stale log occupies the directory of a new partition");
                if self.world.disk.read_dir(&left.dir).is_ok() {
                    let source = std::io::ErrorKind::AlreadyExists.into();
                    return Err(LogError::Io { action: "renaming", path: left.dir, source });
                }
                // After a crash, its cleaner checkpoint must not apply to the new log.
                directory.checkpoint_cleaned()?;
            }
            directory.unopened.lock().remove(partition);
            directory.broken.lock().remove(partition);
        }
        Ok(())
    }

    /// Forgets an unreadable log whose partition was removed.
    pub(super) fn forget_broken(&self, partition: &TopicPartition) {
        for dir in &self.all {
            dir.broken.lock().remove(partition);
        }
    }

    /// How many logs were found and could not be opened.
    pub(super) fn unopened(&self) -> usize {
        self.all.iter().map(|dir| dir.unopened.lock().len()).sum()
    }

    /// Opens an empty future log in another log directory.
    pub(super) fn open_copy(
        &self,
        directory: &LogDirectory,
        partition: &TopicPartition,
        of: &Log,
    ) -> Result<Log, LogError> {
        let unique = uuid::Builder::from_random_bytes(self.world.random.bytes16()).into_uuid();
        let dir = directory.dir.path().join(format!("{partition}.{}{COPY_SUFFIX}", unique.simple()));
        let log = Log::open(self.options_of(dir, of, (0, 0, 0)))?;
        match of.log_start_offset() {
            0 => {}
            // The producers of records that are only in the bucket cannot be derived from the copied ones.
            start if of.config().local_retention.is_some() && of.segment_offsets().contains(&start) => {
                log.restart_at(start, &of.producers_at(start)?, false)?
            }
            start => log.truncate_fully_and_start_at(start)?,
        }
        Ok(log)
    }

    /// Reopens a future log that was closed and renamed to its final name.
    pub(super) fn open_moved(
        &self,
        directory: &LogDirectory,
        dir: PathBuf,
        of: &Log,
    ) -> Result<Log, LogError> {
        directory.forget_cleaned(of.partition());
        let known = (of.log_end_offset(), of.log_start_offset(), of.high_watermark());
        Log::open_replica(LogOptions { clean_shutdown: true, ..self.options_of(dir, of, known) }, true)
    }

    /// The options of a log that is a copy of another one.
    fn options_of(&self, dir: PathBuf, of: &Log, known: (i64, i64, i64)) -> LogOptions {
        let (recovery_point, log_start_offset, high_watermark) = known;
        LogOptions {
            world: self.world.clone(),
            dir,
            partition: of.partition().clone(),
            config: LogConfig::clone(&of.config()),
            clean_shutdown: false,
            recovery_point,
            log_start_offset,
            high_watermark,
            tail: self.tail.clone(),
        }
    }

    fn open_found(
        &self,
        directory: &Arc<LogDirectory>,
        dir: PathBuf,
        wanted: &LogSpec,
        unnamed: bool,
    ) -> Result<Opened, LogError> {
        let log = Log::open_replica(self.options(directory, dir, wanted, false), directory.had_extents())?;
        if unnamed {
            log.belongs_to(wanted.topic_id);
            // Its records must not be mistaken for a later topic's. A log that never had any is marked later, like a new one.
            if log.log_end_offset() > 0 {
                log.write_partition_metadata()?;
            }
        }
        Ok(Opened { dir: directory.clone(), log })
    }

    fn options(&self, directory: &LogDirectory, dir: PathBuf, wanted: &LogSpec, fresh: bool) -> LogOptions {
        let known = |offsets: &BTreeMap<TopicPartition, i64>| match fresh {
            true => 0,
            false => offsets.get(&wanted.partition).copied().unwrap_or(0),
        };
        LogOptions {
            world: self.world.clone(),
            dir,
            partition: wanted.partition.clone(),
            config: wanted.config.clone(),
            clean_shutdown: directory.dir.was_clean(),
            recovery_point: known(&directory.checkpoints.recovery),
            log_start_offset: known(&directory.checkpoints.log_start),
            high_watermark: known(&directory.checkpoints.high_watermark),
            tail: self.tail.clone(),
        }
    }

    /// Whether a log of the partition was found that may belong to this topic, and is not opened yet.
    pub(crate) fn has_found(&self, partition: &TopicPartition, topic_id: Uuid) -> bool {
        let matches = |found: &FoundLog| found.topic_id.is_none_or(|id| id == topic_id);
        self.all.iter().any(|dir| dir.found.lock().get(partition).is_some_and(matches))
    }

    /// Whether a directory of the partition was found that has no topic ID, and is not opened yet.
    pub(super) fn has_found_without_id(&self, partition: &TopicPartition) -> bool {
        self.all.iter().any(|dir| dir.found.lock().get(partition).is_some_and(|it| it.topic_id.is_none()))
    }

    /// The directory with the partition's name that was found and is not opened, whatever its topic ID.
    pub(super) fn found_dir(&self, partition: &TopicPartition) -> Option<PathBuf> {
        self.all.iter().find_map(|dir| Some(dir.found.lock().get(partition)?.dir.clone()))
    }

    /// Makes created and renamed partition directories durable.
    pub(crate) fn settle(&self, dir: &LogDirectory) -> Result<(), LogError> {
        let path = dir.dir.path();
        self.world.disk.sync_dir(path).map_err(|source| LogError::Io {
            action: "flushing",
            path: path.to_owned(),
            source,
        })
    }

    /// Sets aside every directory that was found and belongs to no partition of this node. If its topic's znode is unreadable or
    /// omits the partition, the directory stays until the znode is repaired, because a topic never loses a partition. So does one
    /// for which `is_missed` holds: it has the wrong topic ID, but this node should have a log with that name.
    pub(crate) fn set_strays_aside(&self, view: &ClusterView, is_missed: impl Fn(&TopicPartition) -> bool) {
        let is_unclear = |found: &FoundLog| {
            let TopicPartition { topic, partition } = &found.partition;
            let is_left_out = view.topic(topic).is_some_and(|topic| {
                topic.partition(*partition).is_none() && found.topic_id.is_none_or(|id| id == topic.id)
            });
            is_left_out || is_missed(&found.partition) || view.unreadable.contains(topic.as_str())
        };
        for dir in &self.all {
            let mut all = dir.found.lock();
            let strays: Vec<FoundLog> =
                all.extract_if(|_, found| !is_unclear(found)).map(|(_, found)| found).collect();
            for partition in all.keys() {
                if !is_missed(partition) {
                    tracing::warn!(%partition, "ignoring a partition directory until its topic's znode lists the partition again");
                }
                dir.unopened.lock().insert(partition.clone());
            }
            drop(all);
            strays
                .iter()
                .for_each(|found| self.set_aside(dir, found, "the partition is not assigned to this node"));
        }
    }

    /// Renames a directory so that it is not loaded. An operator decides what to do with it.
    fn set_aside(&self, directory: &LogDirectory, found: &FoundLog, reason: &str) {
        match self.rename_to_stray(directory, found) {
            Ok(aside) => tracing::warn!(
                dir = %found.dir.display(),
                aside = %aside.display(),
                reason,
                "renamed a stray partition directory; it may be the only copy of its records, so delete it only if its topic was deleted or its partition is online on other nodes"
            ),
            Err(error) => tracing::warn!(
                dir = %found.dir.display(),
                %error,
                reason,
                "cannot rename a stray partition directory"
            ),
        }
    }

    /// Gives a directory the suffix `-stray`, and returns its new path.
    pub(super) fn rename_to_stray(
        &self,
        directory: &LogDirectory,
        found: &FoundLog,
    ) -> std::io::Result<PathBuf> {
        directory.forget_cleaned(&found.partition);
        let unique = uuid::Builder::from_random_bytes(self.world.random.bytes16()).into_uuid();
        let (prefix, suffix) = stray_affixes(&found.partition);
        let aside = directory.dir.path().join(format!("{prefix}{}{suffix}", unique.simple()));
        self.world.disk.rename(&found.dir, &aside).map(|()| aside)
    }

    /// The directories that were marked for deletion before the last shutdown, and incomplete future logs.
    pub(crate) fn to_delete(&self) -> Vec<(Arc<LogDirectory>, PathBuf)> {
        let mut to_delete = Vec::new();
        for dir in &self.all {
            match dir.dir.dirs_pending_deletion() {
                Ok(paths) => to_delete.extend(paths.into_iter().map(|path| (dir.clone(), path))),
                Err(error) => tracing::warn!(%error, "cannot list directories that are marked for deletion"),
            }
            let entries = self.world.disk.read_dir(dir.dir.path()).unwrap_or_default();
            let is_copy = |path: &PathBuf| path.to_string_lossy().ends_with(COPY_SUFFIX);
            let copies = entries.into_iter().filter(|entry| entry.is_dir).map(|entry| entry.path);
            to_delete.extend(copies.filter(is_copy).map(|path| (dir.clone(), path)));
        }
        to_delete
    }
}

/// A corrupt checkpoint counts as empty, which destroys nothing: more is verified or compacted, and deleted records may be readable again.
fn read_checkpoint(dir: &LogDir, kind: Checkpoint) -> Result<BTreeMap<TopicPartition, i64>, LogError> {
    match dir.read_checkpoint(kind) {
        Err(error @ LogError::BadFile { .. }) => {
            tracing::error!(%error, "ignoring a corrupt checkpoint file; check the disk");
            Ok(BTreeMap::new())
        }
        read => read,
    }
}

impl LogDirectory {
    /// Its absolute path.
    pub(super) fn path(&self) -> PathBuf {
        let path = self.dir.path();
        std::path::absolute(path).unwrap_or_else(|_| path.to_owned())
    }

    /// Informs a replica that was found here whether its log reaches the checkpointed offsets, and under which state it was
    /// flushed.
    pub(super) fn check_against_checkpoints(&self, partition: &Partition) {
        let (log, checkpoints) = (partition.log(), &self.checkpoints);
        let noted =
            |offsets: &BTreeMap<TopicPartition, i64>| offsets.get(log.partition()).copied().unwrap_or(-1);
        partition.set_crashed(!self.dir.was_clean());
        // A clean shutdown checkpoints the log end offset as the recovery point.
        let closed_end = if self.dir.was_clean() { noted(&checkpoints.recovery) } else { -1 };
        let former_end = noted(&checkpoints.high_watermark).max(closed_end);
        if log.log_end_offset() < former_end {
            partition.note_shortened(former_end);
        }
        if log.log_end_offset() < noted(&checkpoints.recovery).max(noted(&checkpoints.high_watermark)) {
            return partition.mark_damaged();
        }
        partition.mark_undamaged();
        partition.set_flushed_zxid(noted(&checkpoints.flushed_states));
    }

    /// Whether the last process that used the directory maintained the extent files. Every version writes the checkpoint
    /// when it starts with logs, so an empty one means that this was the process that created them.
    pub(super) fn had_extents(&self) -> bool {
        self.checkpoints.recovery.is_empty() || self.checkpoints.recovery.contains_key(&extents_key())
    }

    /// Whether its disk appears to have failed: writes fail, or it has unreadable logs.
    pub(super) fn has_failed(&self) -> bool {
        self.refuses.load(Ordering::Relaxed) || !self.broken.lock().is_empty()
    }

    /// Writes a checkpoint unless it is unchanged. A later caller always writes newer offsets.
    pub(crate) fn checkpoint(
        &self,
        kind: Checkpoint,
        offsets: impl FnOnce() -> BTreeMap<TopicPartition, i64>,
    ) -> Result<(), LogError> {
        let mut written = self.written.lock();
        let mut offsets = offsets();
        let at_start = match kind {
            Checkpoint::RecoveryPoint => Some(&self.checkpoints.recovery),
            Checkpoint::HighWatermark => Some(&self.checkpoints.high_watermark),
            Checkpoint::LogStart => Some(&self.checkpoints.log_start),
            Checkpoint::Cleaner | Checkpoint::FlushedState => None,
        };
        for partition in &*self.unopened.lock() {
            if let Some(offset) = at_start.and_then(|known| known.get(partition)) {
                offsets.insert(partition.clone(), *offset);
            }
        }
        let are_all_opened = || self.found.lock().is_empty() && self.unopened.lock().is_empty();
        if kind == Checkpoint::RecoveryPoint
            && !offsets.is_empty()
            && (self.had_extents() || are_all_opened())
        {
            offsets.insert(extents_key(), 1);
        }
        if written.get(kind.file_name()) == Some(&offsets) {
            return Ok(());
        }
        let done = self.dir.write_checkpoint(kind, &log::checkpoint::with_checksum(offsets.clone()));
        self.refuses.store(done.is_err(), Ordering::Relaxed);
        done?;
        written.insert(kind.file_name(), offsets);
        Ok(())
    }
}
