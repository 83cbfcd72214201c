//! Moves online replicas between the directories of `log.dirs` (AlterReplicaLogDirs, KIP-113).
//!
//! The log is copied to the target under Kafka's name for a future replica, `<topic>-<partition>.<32 hex digits>-future`. Once
//! the copy has caught up, the role lock is held briefly, the copy is renamed, and the old directory is deleted.
//!
//! Invariants: one replica moves at a time. Until the rename, only the old directory is authoritative, even after a crash. If the
//! log is truncated or loses its start meanwhile, the copy starts over. Tested in `crates/broker/src/tests/moving.rs`.
use super::follow::{Change, remove_later};
use super::log_dirs::LogDirectory;
use super::{Hosted, MissingLogReason, Partitions, Replica};
use crate::ErrorCode;
use crate::partition::Partition;
use crate::throttle::Throttle;
use base::Mutex;
use log::{Batch, Log, LogError, ReadLimits, TopicPartition};
use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Notify;

/// The suffix of a future replica's directory.
pub(super) const COPY_SUFFIX: &str = "-future";
/// How much is copied at a time.
const PIECE_BYTES: usize = 1 << 20;
/// The number of chunks copied before yielding to other work.
const PIECES: usize = 16;
/// The pause when the throttle is exhausted.
const THROTTLE_PAUSE: Duration = Duration::from_millis(100);

/// The pending moves.
#[derive(Default)]
pub(super) struct Moves {
    wanted: Mutex<BTreeMap<TopicPartition, Move>>,
    /// The preferred log directories of replicas that this node does not have yet.
    preferred: Mutex<BTreeMap<TopicPartition, Arc<LogDirectory>>>,
    wakeup: Notify,
    throttle: Throttle,
}

/// One pending move.
#[derive(Clone)]
struct Move {
    to: Arc<LogDirectory>,
    copy: Option<Copy>,
}

/// The future log of a move.
#[derive(Clone)]
struct Copy {
    log: Arc<Log>,
    /// The source replica, and its truncation count when the copy started.
    of: Arc<Partition>,
    truncation_count: u64,
}

/// The result of one step of a move.
pub(crate) enum Step {
    /// There is more to copy, after a pause.
    Sleep(Duration),
    /// The copy has caught up and can replace the replica.
    Copied,
    /// The move is finished or abandoned. Contains the resulting changes.
    Done(Vec<Change>),
}

impl Moves {
    /// The log directory that an operator requested for a new replica.
    pub(super) fn take_preferred(&self, partition: &TopicPartition) -> Option<Arc<LogDirectory>> {
        self.preferred.lock().remove(partition)
    }

    /// The replicas that are moving into a log directory, with their future logs.
    pub(super) fn incoming_moves(&self, dir: &Arc<LogDirectory>) -> Vec<(TopicPartition, Option<Arc<Log>>)> {
        let wanted = self.wanted.lock();
        let there = wanted.iter().filter(|(_, one)| Arc::ptr_eq(&one.to, dir));
        there.map(|(name, one)| (name.clone(), one.copy.as_ref().map(|copy| copy.log.clone()))).collect()
    }
}

impl Partitions {
    /// Starts moving a replica to the directory of `log.dirs` with this path, and returns without waiting.
    ///
    /// # Errors
    /// `LOG_DIR_NOT_FOUND` if the directory is not in `log.dirs`, and `KAFKA_STORAGE_ERROR` if it or the replica has failed.
    /// `REPLICA_NOT_AVAILABLE` if this node has no replica; if it gets one later, it is created there.
    /// `UNKNOWN_TOPIC_OR_PARTITION` if the partition does not exist.
    pub(crate) fn move_to(&self, name: &TopicPartition, path: &str) -> Result<(), ErrorCode> {
        if self.failed_dirs.iter().any(|failed| failed == Path::new(path)) {
            return Err(ErrorCode::KAFKA_STORAGE_ERROR);
        }
        let mut dirs = self.dirs.all().iter();
        let to = dirs.find(|dir| dir.path() == Path::new(path)).ok_or(ErrorCode::LOG_DIR_NOT_FOUND)?;
        if to.has_failed() {
            return Err(ErrorCode::KAFKA_STORAGE_ERROR);
        }
        match self.hosted(&name.topic, name.partition) {
            Some(Hosted::Online(replica)) if replica.partition.log().offline_reason().is_none() => {
                let mut wanted = self.moves.wanted.lock();
                let is_on_its_way = wanted.get(name).is_some_and(|one| Arc::ptr_eq(&one.to, to));
                if Arc::ptr_eq(&replica.dir, to) {
                    wanted.remove(name).into_iter().for_each(|one| self.drop_copy(one));
                } else if !is_on_its_way {
                    let before = wanted.insert(name.clone(), Move { to: to.clone(), copy: None });
                    before.into_iter().for_each(|one| self.drop_copy(one));
                    self.moves.wakeup.notify_one();
                }
                Ok(())
            }
            Some(_) => Err(ErrorCode::KAFKA_STORAGE_ERROR),
            None if self.view().partition(&name.topic, name.partition).is_some() => {
                let view = self.view();
                let mut preferred = self.moves.preferred.lock();
                preferred.retain(|other, _| view.partition(&other.topic, other.partition).is_some());
                preferred.insert(name.clone(), to.clone());
                Err(ErrorCode::REPLICA_NOT_AVAILABLE)
            }
            None => Err(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION),
        }
    }

    /// Waits for a pending move.
    pub(crate) async fn next_to_move(&self) -> TopicPartition {
        loop {
            if let Some((name, _)) = self.moves.wanted.lock().first_key_value() {
                return name.clone();
            }
            self.moves.wakeup.notified().await;
        }
    }

    /// Copies more of a replica. Blocks on the disk.
    pub(crate) fn continue_copy(&self, name: &TopicPartition) -> Step {
        let found = self.moves.wanted.lock().get(name).cloned();
        let Some(one) = found else { return Step::Done(Vec::new()) };
        let Some(Hosted::Online(replica)) = self.hosted(&name.topic, name.partition) else {
            return self.end_move(name, Vec::new());
        };
        self.copy_more(name, &one, &replica).unwrap_or_else(|error| self.fail_move(name, &error))
    }

    /// Replaces a replica with its copy. Blocks on disk I/O.
    pub(crate) fn complete_move(&self, name: &TopicPartition) -> Step {
        let found = self.moves.wanted.lock().get(name).cloned();
        let Some(Move { to, copy: Some(copy) }) = found else { return Step::Sleep(THROTTLE_PAUSE) };
        match self.promote_future_replica(&to, &copy) {
            Ok(Some(changes)) => {
                self.moves.wanted.lock().remove(name);
                Step::Done(changes)
            }
            // The log changed meanwhile, so the copy is checked again.
            Ok(None) => Step::Sleep(THROTTLE_PAUSE),
            Err(error) => self.fail_move(name, &error),
        }
    }

    fn fail_move(&self, name: &TopicPartition, error: &LogError) -> Step {
        tracing::error!(partition = %name, %error, "cannot move a replica to another log directory; it stays in its current one");
        self.end_move(name, Vec::new())
    }

    fn end_move(&self, name: &TopicPartition, changes: Vec<Change>) -> Step {
        let ended = self.moves.wanted.lock().remove(name);
        ended.into_iter().for_each(|one| self.drop_copy(one));
        Step::Done(changes)
    }

    /// Deletes the copy of a cancelled move.
    fn drop_copy(&self, one: Move) {
        let Some(copy) = one.copy else { return };
        copy.log.discard();
        remove_later(self.world.workers, one.to.clone(), copy.log.dir().to_owned(), Duration::ZERO);
    }

    /// Copies a number of chunks.
    fn copy_more(&self, name: &TopicPartition, one: &Move, replica: &Replica) -> Result<Step, LogError> {
        let copy = match &one.copy {
            Some(copy) if copy.is_of(&replica.partition) => copy.clone(),
            _ => match self.begin_copy(name, one, replica)? {
                Some(copy) => copy,
                // The move was cancelled meanwhile.
                None => return Ok(Step::Done(Vec::new())),
            },
        };
        for _ in 0..PIECES {
            let rate = self.view().broker_config.replication.alter_log_dirs_bytes_per_second;
            if self.moves.throttle.is_exhausted(rate, self.world.clock.monotonic_ms()) {
                return Ok(Step::Sleep(THROTTLE_PAUSE));
            }
            match copy_piece(replica.partition.log(), &copy.log)? {
                0 => {
                    // Flush now, so that there is less to flush while the role lock is held.
                    copy.log.flush()?;
                    return Ok(Step::Copied);
                }
                bytes if rate < i64::MAX => self.moves.throttle.record(bytes),
                _ => {}
            }
        }
        Ok(Step::Sleep(Duration::ZERO))
    }

    /// Opens an empty copy, replacing an obsolete one. Returns `None` if the move to that directory was cancelled.
    fn begin_copy(
        &self,
        name: &TopicPartition,
        one: &Move,
        replica: &Replica,
    ) -> Result<Option<Copy>, LogError> {
        let (of, source) = (replica.partition.clone(), replica.partition.log());
        let truncation_count = of.truncation_count();
        let log = Arc::new(self.dirs.open_copy(&one.to, name, source)?);
        log.belongs_to(of.topic_id());
        let copy = Copy { log, of, truncation_count };
        let mut wanted = self.moves.wanted.lock();
        let begun = Move { to: one.to.clone(), copy: Some(copy.clone()) };
        let is_same = wanted.get(name).is_some_and(|now| Arc::ptr_eq(&now.to, &one.to));
        let useless = if is_same { wanted.insert(name.clone(), begun) } else { Some(begun) };
        drop(wanted);
        useless.into_iter().for_each(|one| self.drop_copy(one));
        Ok(is_same.then_some(copy))
    }

    /// Replaces the replica with the copy and returns the changes. Returns `None` if the copy must continue or start over.
    fn promote_future_replica(
        &self,
        to: &Arc<LogDirectory>,
        copy: &Copy,
    ) -> Result<Option<Vec<Change>>, LogError> {
        let closed = self.changing.lock();
        let (partition, source) = (&copy.of, copy.of.log());
        let (name, topic, index) = (source.partition(), partition.topic(), partition.index());
        let Some(Hosted::Online(replica)) = self.hosted(topic, index) else { return Ok(None) };
        if *closed || !Arc::ptr_eq(&replica.partition, partition) {
            return Ok(None);
        }
        let place = to.dir.partition_dir(name);
        let has_ended = partition.end_after(|| {
            while copy.is_of(partition) && copy_piece(source, &copy.log)? > 0 {}
            if !copy.is_of(partition) {
                return Ok(false);
            }
            copy.log.set_uploaded_end(source.uploaded_end())?;
            copy.log.set_expired_end(source.expired_end())?;
            copy.log.close()?;
            self.give_name(to, copy.log.dir(), &place).map(|()| true)
        })?;
        if !has_ended {
            return Ok(None);
        }
        let mut changes = vec![Change::Resigned { topic: topic.clone(), index }];
        let hosted = match self.dirs.open_moved(to, place, source) {
            Ok(log) => {
                let (id, peer_brokers) = (partition.topic_id(), self.peer_brokers.clone());
                let reopened =
                    Partition::new(topic.clone(), index, id, Arc::new(log), peer_brokers, to.flusher.clone());
                // A leader's moved log is complete, so it needs no cut.
                if partition.is_leader() {
                    reopened.mark_undamaged();
                }
                Hosted::Online(Arc::new(Replica { partition: reopened, dir: to.clone() }))
            }
            Err(error) => {
                tracing::error!(%partition, %error, "cannot open a replica in its new log directory; it is offline");
                self.host(topic, index, partition.topic_id(), Hosted::Offline(MissingLogReason::Unreadable));
                return Ok(Some(changes));
            }
        };
        self.host(topic, index, partition.topic_id(), hosted);
        self.delete(&replica);
        if let Err(error) = self.dirs.settle(&replica.dir) {
            tracing::warn!(%partition, %error, "directory fsync failed; a moved replica's old directory may reappear after a crash");
        }
        // After a crash, the checkpoints must not restore records that were deleted from the start of the log.
        self.checkpoint_all();
        let view = self.peer_brokers.view();
        if let Some(topic) = view.topic(topic) {
            self.apply_roles(topic, &view, &mut changes);
        }
        tracing::info!(%partition, to = %to.path().display(), "moved a replica to another log directory");
        Ok(Some(changes))
    }

    /// Renames a copy's directory to the partition's name, either durably or not at all.
    fn give_name(&self, to: &LogDirectory, copy: &Path, place: &Path) -> Result<(), LogError> {
        let failed = |source| LogError::Io { action: "renaming", path: copy.to_owned(), source };
        self.world.disk.rename(copy, place).map_err(failed)?;
        let settled = self.dirs.settle(to);
        if settled.is_err() {
            self.world.disk.rename(place, copy).map_err(failed)?;
        }
        settled
    }
}

impl Moves {
    /// Whether a replica is being moved, or waits for that.
    pub(super) fn contains(&self, name: &TopicPartition) -> bool {
        self.wanted.lock().contains_key(name)
    }
}

impl Copy {
    /// Whether the copy is still a prefix of this replica's log.
    fn is_of(&self, partition: &Arc<Partition>) -> bool {
        let log = partition.log();
        Arc::ptr_eq(&self.of, partition)
            && self.truncation_count == partition.truncation_count()
            && log.log_start_offset() <= self.log.log_end_offset()
    }
}

/// Copies the next batches unchanged, and returns the number of bytes.
fn copy_piece(source: &Log, copy: &Log) -> Result<usize, LogError> {
    let limits = ReadLimits { max_bytes: PIECE_BYTES, at_least_one: true, until: i64::MAX };
    let batches = source.read_batches(copy.log_end_offset(), limits)?;
    let size: usize = batches.iter().map(Batch::size).sum();
    let Some(first) = batches.first().map(|batch| batch.header().base_offset) else { return Ok(0) };
    if first < copy.log_end_offset() && copy.log_start_offset() == copy.log_end_offset() {
        // The log begins in the middle of a batch.
        copy.truncate_fully_and_start_at(first)?;
    }
    let _admission = copy.admit(base::reserve::Priority::Low, size as u64)?;
    let until = batches.last().map_or(first, |batch| batch.header().next_offset());
    copy.add_writers(source.writers_for(copy.log_end_offset(), until, copy.latest_epoch().unwrap_or(-1)));
    copy.append_with_offsets(&batches)?;
    // Otherwise the copy would track every transaction as one whose marker is uncommitted.
    copy.advance_high_watermark(source.high_watermark());
    Ok(size)
}
