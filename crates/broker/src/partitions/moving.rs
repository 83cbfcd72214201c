//! Moving replicas between the folders of `log.dirs` while they serve (AlterReplicaLogDirs, KIP-113).
//!
//! A copy grows in the other folder under Kafka's name for it, `<topic>-<partition>.<32 hex digits>-future`. Once it has everything, the replica's role
//! is held for a moment, the copy takes the name, and the old folder goes. Invariants: one replica moves at a time; until the copy has the name, the
//! old folder alone counts, also after a crash; a log that was cut or lost its beginning meanwhile is copied anew.
use super::follow::{Change, remove_later};
use super::log_dirs::LogDirectory;
use super::{Absence, Hosted, Partitions, Replica};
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

/// Suffix of a folder in which a copy grows.
pub(super) const COPY_SUFFIX: &str = "-future";
/// How much is copied at a time.
const PIECE_BYTES: usize = 1 << 20;
/// How many pieces are copied before others have their turn.
const PIECES: usize = 16;
/// How long a copy rests whose limit is used up.
const THROTTLE_PAUSE: Duration = Duration::from_millis(100);

/// The replicas that are to move.
#[derive(Default)]
pub(super) struct Moves {
    wanted: Mutex<BTreeMap<TopicPartition, Move>>,
    /// Where replicas are to be made that this node hasn't got yet.
    preferred: Mutex<BTreeMap<TopicPartition, Arc<LogDirectory>>>,
    asked: Notify,
    throttle: Throttle,
}

/// One replica on its way.
#[derive(Clone)]
struct Move {
    to: Arc<LogDirectory>,
    copy: Option<Copy>,
}

/// What has been copied.
#[derive(Clone)]
struct Copy {
    log: Arc<Log>,
    /// The replica that it is of, and how often that had been cut when the copy began.
    of: Arc<Partition>,
    cuts: u64,
}

/// How a piece of work on a move ended.
pub(crate) enum Step {
    /// There is more to copy, after a pause.
    Rest(Duration),
    /// The copy has everything and can take the replica's place.
    Copied,
    /// The replica is where it should be, or stays where it is; with what that changed.
    Done(Vec<Change>),
}

impl Moves {
    /// The folder that an operator wants a new replica in.
    pub(super) fn take_preferred(&self, partition: &TopicPartition) -> Option<Arc<LogDirectory>> {
        self.preferred.lock().remove(partition)
    }

    /// The replicas on their way into a folder, with the ends of their copies.
    pub(super) fn coming_to(&self, folder: &Arc<LogDirectory>) -> Vec<(TopicPartition, Option<Arc<Log>>)> {
        let wanted = self.wanted.lock();
        let there = wanted.iter().filter(|(_, one)| Arc::ptr_eq(&one.to, folder));
        there.map(|(name, one)| (name.clone(), one.copy.as_ref().map(|copy| copy.log.clone()))).collect()
    }
}

impl Partitions {
    /// Has a replica moved into the folder of `log.dirs` with this path. Answers before it is there.
    ///
    /// # Errors
    /// `LOG_DIR_NOT_FOUND` for a directory that isn't one of `log.dirs`, `KAFKA_STORAGE_ERROR` for a
    /// directory or a replica that has failed, `REPLICA_NOT_AVAILABLE` for a replica that this node hasn't
    /// got: should it get it, it will be made there. `UNKNOWN_TOPIC_OR_PARTITION` for a partition that
    /// doesn't exist.
    pub(crate) fn move_to(&self, name: &TopicPartition, path: &str) -> Result<(), ErrorCode> {
        if self.failed_dirs.iter().any(|failed| failed == Path::new(path)) {
            return Err(ErrorCode::KAFKA_STORAGE_ERROR);
        }
        let mut folders = self.folders.all().iter();
        let to =
            folders.find(|folder| folder.path() == Path::new(path)).ok_or(ErrorCode::LOG_DIR_NOT_FOUND)?;
        if to.has_failed() {
            return Err(ErrorCode::KAFKA_STORAGE_ERROR);
        }
        match self.hosted(&name.topic, name.partition) {
            Some(Hosted::Online(replica)) if replica.partition.log().offline_reason().is_none() => {
                let mut wanted = self.moves.wanted.lock();
                let is_on_its_way = wanted.get(name).is_some_and(|one| Arc::ptr_eq(&one.to, to));
                if Arc::ptr_eq(&replica.folder, to) {
                    wanted.remove(name).into_iter().for_each(|one| self.drop_copy(one));
                } else if !is_on_its_way {
                    let before = wanted.insert(name.clone(), Move { to: to.clone(), copy: None });
                    before.into_iter().for_each(|one| self.drop_copy(one));
                    self.moves.asked.notify_one();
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

    /// Waits until a replica is to move.
    pub(crate) async fn next_to_move(&self) -> TopicPartition {
        loop {
            if let Some((name, _)) = self.moves.wanted.lock().first_key_value() {
                return name.clone();
            }
            self.moves.asked.notified().await;
        }
    }

    /// Copies more of a replica. Blocks on the disk.
    pub(crate) fn copy_on(&self, name: &TopicPartition) -> Step {
        let found = self.moves.wanted.lock().get(name).cloned();
        let Some(one) = found else { return Step::Done(Vec::new()) };
        let Some(Hosted::Online(replica)) = self.hosted(&name.topic, name.partition) else {
            return self.end_move(name, Vec::new());
        };
        self.copy_more(name, &one, &replica).unwrap_or_else(|error| self.fail_move(name, &error))
    }

    /// Puts the copy of a replica in its place. Blocks on the disk.
    pub(crate) fn complete_move(&self, name: &TopicPartition) -> Step {
        let found = self.moves.wanted.lock().get(name).cloned();
        let Some(Move { to, copy: Some(copy) }) = found else { return Step::Rest(THROTTLE_PAUSE) };
        match self.put_in_place(&to, &copy) {
            Ok(Some(changes)) => {
                self.moves.wanted.lock().remove(name);
                Step::Done(changes)
            }
            // Something came between; what was copied is judged again.
            Ok(None) => Step::Rest(THROTTLE_PAUSE),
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

    /// Removes what was copied of a replica that doesn't move any more.
    fn drop_copy(&self, one: Move) {
        let Some(copy) = one.copy else { return };
        copy.log.discard();
        remove_later(self.world.workers, one.to.clone(), copy.log.dir().to_owned(), Duration::ZERO);
    }

    /// Copies some pieces.
    fn copy_more(&self, name: &TopicPartition, one: &Move, replica: &Replica) -> Result<Step, LogError> {
        let copy = match &one.copy {
            Some(copy) if copy.is_of(&replica.partition) => copy.clone(),
            _ => match self.begin_copy(name, one, replica)? {
                Some(copy) => copy,
                // Somebody thought better of it meanwhile.
                None => return Ok(Step::Done(Vec::new())),
            },
        };
        for _ in 0..PIECES {
            let rate = self.view().broker_config.replication.alter_log_dirs_bytes_per_second;
            if self.moves.throttle.is_exhausted(rate, self.world.clock.monotonic_ms()) {
                return Ok(Step::Rest(THROTTLE_PAUSE));
            }
            match copy_piece(replica.partition.log(), &copy.log)? {
                0 => {
                    // What is flushed by now doesn't hold anybody up later.
                    copy.log.flush()?;
                    return Ok(Step::Copied);
                }
                bytes if rate < i64::MAX => self.moves.throttle.record(bytes),
                _ => {}
            }
        }
        Ok(Step::Rest(Duration::ZERO))
    }

    /// Opens an empty copy, in the place of one that is of no use any more; none if the replica isn't to go there any more.
    fn begin_copy(
        &self,
        name: &TopicPartition,
        one: &Move,
        replica: &Replica,
    ) -> Result<Option<Copy>, LogError> {
        let (of, source) = (replica.partition.clone(), replica.partition.log());
        let cuts = of.cuts();
        let log = Arc::new(self.folders.open_copy(&one.to, name, source)?);
        log.belongs_to(of.topic_id());
        let copy = Copy { log, of, cuts };
        let mut wanted = self.moves.wanted.lock();
        let begun = Move { to: one.to.clone(), copy: Some(copy.clone()) };
        let is_same = wanted.get(name).is_some_and(|now| Arc::ptr_eq(&now.to, &one.to));
        let useless = if is_same { wanted.insert(name.clone(), begun) } else { Some(begun) };
        drop(wanted);
        useless.into_iter().for_each(|one| self.drop_copy(one));
        Ok(is_same.then_some(copy))
    }

    /// Lets the copy take the replica's place; what that changes. None if the copy has to go on, or to begin anew.
    fn put_in_place(&self, to: &Arc<LogDirectory>, copy: &Copy) -> Result<Option<Vec<Change>>, LogError> {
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
            copy.log.close()?;
            self.give_name(to, copy.log.dir(), &place).map(|()| true)
        })?;
        if !has_ended {
            return Ok(None);
        }
        let mut changes = vec![Change::Resigned { topic: topic.clone(), index }];
        let hosted = match self.folders.open_moved(to, place, source) {
            Ok(log) => {
                let (id, peer_brokers) = (partition.topic_id(), self.peer_brokers.clone());
                let anew = Partition::new(topic.clone(), index, id, Arc::new(log), peer_brokers);
                Hosted::Online(Arc::new(Replica { partition: Arc::new(anew), folder: to.clone() }))
            }
            Err(error) => {
                tracing::error!(%partition, %error, "cannot open a replica in its new log directory; it is offline");
                self.host(topic, index, partition.topic_id(), Hosted::Offline(Absence::Unreadable));
                return Ok(Some(changes));
            }
        };
        self.host(topic, index, partition.topic_id(), hosted);
        self.delete(&replica);
        if let Err(error) = self.folders.settle(&replica.folder) {
            tracing::warn!(%partition, %error, "directory fsync failed; a moved replica's old directory may reappear after a crash");
        }
        // After a crash the checkpoints must not bring back what was deleted from the log's beginning.
        self.checkpoint_all();
        let view = self.peer_brokers.view();
        if let Some(topic) = view.topic(topic) {
            self.lead_or_follow(topic, &view, &mut changes);
        }
        tracing::info!(%partition, to = %to.path().display(), "moved a replica to another log directory");
        Ok(Some(changes))
    }

    /// Gives the folder of a copy the partition's name, for good or not at all.
    fn give_name(&self, to: &LogDirectory, copy: &Path, place: &Path) -> Result<(), LogError> {
        let failed = |source| LogError::Io { action: "renaming", path: copy.to_owned(), source };
        self.world.disk.rename(copy, place).map_err(failed)?;
        let settled = self.folders.settle(to);
        if settled.is_err() {
            self.world.disk.rename(place, copy).map_err(failed)?;
        }
        settled
    }
}

impl Copy {
    /// Whether it is still a beginning of this replica's log.
    fn is_of(&self, partition: &Arc<Partition>) -> bool {
        let log = partition.log();
        Arc::ptr_eq(&self.of, partition)
            && self.cuts == partition.cuts()
            && log.log_start_offset() <= self.log.log_end_offset()
    }
}

/// Copies what follows the copy's end, as it lies there; how many bytes that was.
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
    // Or the copy would keep every transaction in mind as one whose marker isn't committed.
    copy.advance_high_watermark(source.high_watermark());
    Ok(size)
}
