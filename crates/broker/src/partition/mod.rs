//! A partition replica on this node: its role, its high watermark, and all access to its log.
//!
//! `leadership` has the decision logic, and `leading` and `following` act on it. `reading` serves reads. `transactions` admits
//! and ends producer transactions. `flushing` decides when records count as stored.
//!
//! Invariants: only the leader appends for clients and only a follower appends fetched batches, each under the role lock. The
//! high watermark follows the ISR and moves back only on truncation. It does not advance while the ISR is smaller than
//! `min.insync.replicas` or the ELR has members (KIP-966). Waiters are notified after every change of the high watermark, the log
//! start offset or the role. Tested in `crates/broker/src/tests/replication.rs`.
//!
//! A disk error takes only this partition offline (KAFKA_STORAGE_ERROR).
mod blocked;
mod confirmation;
mod deletion;
mod expired_end;
mod flushing;
mod following;
mod histories;
mod integrity;
mod leadership;
mod leading;
mod linked;
mod log_start;
mod reading;
mod repair;
mod space;
mod tiered;
mod transactions;
mod unlisted;

use crate::ErrorCode;
use crate::cold_reads::PARTITION_PREFETCHES_MAX;
use crate::flusher::Flusher;
use crate::replication::PeerBrokers;
use crate::requests::{Acks, ProducedPartition};
use crate::tiering::Tier;
use crate::traffic::Traffic;
use crate::waiters::{Waiter, Waiters};
use base::RwLock;
use bytes::Bytes;
use controller::view::ClusterView;
use log::{
    AppendInfo, AppendOrigin, Batch, BatchBuilder, BatchError, Codec, Log, LogConfig, LogError, Rules,
};
use std::sync::atomic::{AtomicBool, AtomicI64, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use tokio::runtime::{Handle, RuntimeFlavor};
use tokio::sync::Semaphore;
use uuid::Uuid;

pub(crate) use confirmation::Subscription;
pub(crate) use following::FetchedData;
use integrity::Integrity;
use leadership::Leadership;
pub(crate) use leadership::{FollowerFetch, FollowerState, ReplicaSettings, Role, RoleChange};
pub use linked::{ImportError, LinkMode, MirrorPosition};
pub(crate) use log::{Guard, Marker};
pub use reading::{PartitionRead, ReadOptions, Reader};
pub(crate) use tiered::Restart;

/// A replica on this node.
pub struct Partition {
    topic: Arc<str>,
    index: i32,
    topic_id: Uuid,
    log: Arc<Log>,
    peer_brokers: Arc<PeerBrokers>,
    leadership: RwLock<Leadership>,
    /// The delayed operations that wait for committed records.
    waiters: Waiters,
    /// The follower fetches that wait for records, committed or not.
    followers: Waiters,
    /// Limits concurrent prefetches.
    pub(crate) prefetches: Semaphore,
    /// Bytes that were appended and are not below the high watermark yet.
    unseen_bytes: AtomicU64,
    /// The number of truncations.
    truncation_count: AtomicU64,
    integrity: Integrity,
    flushing: flushing::Flushing,
    subscriptions: confirmation::Subscriptions,
    /// Until when it counts as full because a write found no space.
    out_of_space_until_ms: AtomicU64,
    beyond_end: linked::BeyondEnd,
    /// Whether a cluster link has found no diverging records here since the partition became a mirror.
    matches_source: AtomicBool,
    /// The offset below which a cluster link has written the records back to its source.
    written_back: AtomicI64,
    /// The offset below which a cluster link permits the compaction of a mirror.
    compactable_end: AtomicI64,
    /// The local log start offset that survives a crash, unless it could not be written.
    stored_start: AtomicI64,
    tier: OnceLock<Arc<Tier>>,
    /// Its traffic counters.
    traffic: Traffic,
    /// Set when the partition is deleted or moved away. Remaining holders get NOT_LEADER_OR_FOLLOWER.
    gone: AtomicBool,
}

impl std::fmt::Display for Partition {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}-{}", self.topic, self.index)
    }
}

/// The result of an append.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Appended {
    pub(crate) base_offset: i64,
    /// The offset of the last record.
    pub last_offset: i64,
    /// The leader epoch in which the batch was appended.
    pub leader_epoch: i32,
    pub(crate) log_append_time_ms: i64,
    pub(crate) log_start_offset: i64,
}

impl Partition {
    /// A replica whose role is not known yet; see [`Partition::follow`].
    pub(crate) fn new(
        topic: Arc<str>,
        index: i32,
        topic_id: Uuid,
        log: Arc<Log>,
        peer_brokers: Arc<PeerBrokers>,
        flusher: Arc<Flusher>,
    ) -> Arc<Partition> {
        log.use_journal(&flusher.journal, topic_id);
        let leadership = RwLock::new(Leadership::new(peer_brokers.node_id()));
        Arc::new_cyclic(|partition| Partition {
            flushing: flushing::Flushing::new(flusher, partition.clone()),
            topic,
            index,
            topic_id,
            stored_start: AtomicI64::new(log.log_start_offset()),
            log,
            peer_brokers,
            leadership,
            waiters: Waiters::default(),
            followers: Waiters::default(),
            prefetches: Semaphore::new(PARTITION_PREFETCHES_MAX),
            unseen_bytes: AtomicU64::new(0),
            truncation_count: AtomicU64::new(0),
            integrity: Integrity::default(),
            subscriptions: Default::default(),
            out_of_space_until_ms: AtomicU64::new(0),
            beyond_end: linked::BeyondEnd::default(),
            matches_source: AtomicBool::new(false),
            written_back: AtomicI64::new(0),
            compactable_end: AtomicI64::new(0),
            tier: OnceLock::new(),
            traffic: Traffic::default(),
            gone: AtomicBool::new(false),
        })
    }

    /// The name of the topic.
    pub fn topic(&self) -> &Arc<str> {
        &self.topic
    }

    pub fn index(&self) -> i32 {
        self.index
    }

    pub fn topic_id(&self) -> Uuid {
        self.topic_id
    }

    /// This replica's log.
    pub fn log(&self) -> &Arc<Log> {
        &self.log
    }

    /// The partition's traffic counters.
    pub fn traffic(&self) -> &Traffic {
        &self.traffic
    }

    /// The number of truncations. If it has changed, records that were read earlier may be gone.
    pub fn truncation_count(&self) -> u64 {
        self.truncation_count.load(Ordering::Acquire)
    }

    /// The waiters for committed records, or for any records if the reader is a replica.
    pub(crate) fn waiters_of(&self, reader: &Reader) -> &Waiters {
        match reader {
            Reader::Consumer { .. } => &self.waiters,
            Reader::Replica(_) => &self.followers,
        }
    }

    /// The waiters for committed records.
    pub fn waiters(&self) -> &Waiters {
        &self.waiters
    }

    /// The latest cluster view.
    pub fn view(&self) -> Arc<ClusterView> {
        self.peer_brokers.view()
    }

    /// The offset after the last committed record.
    pub fn high_watermark(&self) -> i64 {
        self.log.high_watermark()
    }

    /// The leader epoch in the header of the first batch at or after `offset`. It may block on the disk.
    pub(crate) fn batch_epoch_at(&self, offset: i64) -> Option<i32> {
        let limits = log::ReadLimits { max_bytes: 1, at_least_one: true, until: self.log.log_end_offset() };
        Some(self.log.read_batches(offset, limits).ok()?.first()?.header().partition_leader_epoch)
    }

    pub(crate) fn is_leader(&self) -> bool {
        self.leadership.read().is_leader()
    }

    /// Whether the partition's state is known and its ISR has all replicas, including those that a reassignment adds.
    pub(crate) fn has_all_replicas_in_isr(&self) -> bool {
        let role = &self.leadership.read().role;
        !role.replicas.is_empty() && role.replicas.iter().all(|id| role.isr.contains(id))
    }

    /// The epoch since which this node has led without interruption.
    pub fn leading_since(&self) -> i32 {
        self.leadership.read().since_epoch
    }

    /// The leader and its epoch, if there is one.
    pub(crate) fn current_leader(&self) -> Option<(i32, i32)> {
        let leadership = self.leadership.read();
        (leadership.role.leader >= 0).then_some((leadership.role.leader, leadership.role.leader_epoch))
    }

    /// Applies the controller's decision. A new leader records the start offset of its epoch.
    pub(crate) fn follow(&self, role: Role, config: Arc<LogConfig>, terms: ReplicaSettings) -> RoleChange {
        self.log.set_config(config);
        let mut leadership = self.leadership.write();
        let link_before = std::mem::replace(&mut leadership.terms, terms).link;
        let mut turn = leadership.take_over(role, self.log.log_end_offset(), self.peer_brokers.now_ms());
        if turn.new_epoch {
            self.check_against_remote(&mut leadership);
            let outcome = match leadership.is_leader() {
                true => self.start_epoch(&leadership),
                false => self.forget_unattributed(),
            };
            if let Err(error) = outcome {
                tracing::error!(partition = %self, %error, "cannot apply the new leader epoch");
            }
            if leadership.is_leader() && !leadership.awaits_restart {
                self.report_lost_records();
            }
        }
        self.follow_link(&mut leadership, link_before, &mut turn);
        self.follow_deletion(&mut leadership);
        let recovers = leadership.propose_recovery() || leadership.propose_empty_elr();
        drop(leadership);
        if recovers || self.is_corrupt() || self.log.offline_reason().is_some() {
            self.propose();
        }
        self.advance();
        if turn.changed {
            self.reconsider();
            self.propose_deletion();
            self.wake_waiters();
        }
        turn
    }

    /// Closes the replica. All waiters wake up and get an error.
    pub(crate) fn end(&self) {
        self.gone.store(true, Ordering::Release);
        self.wake_waiters();
    }

    /// Runs `work` while appends and truncations are locked out, and closes the replica if it returns true.
    pub(crate) fn end_after<E>(&self, work: impl FnOnce() -> Result<bool, E>) -> Result<bool, E> {
        let leadership = self.leadership.write();
        let ends = work()?;
        self.gone.fetch_or(ends, Ordering::AcqRel);
        drop(leadership);
        if ends {
            self.end();
        }
        Ok(ends)
    }

    /// Wakes all waiters, for example because the log start offset moved.
    pub(crate) fn wake_waiters(&self) {
        self.waiters.changed();
        self.followers.changed();
        self.flushing.finished.notify_waiters();
    }

    /// Checks that the replica is online, that the client's leader epoch matches, and, if required, that it is the leader.
    fn check_role(
        &self,
        leadership: &Leadership,
        current_leader_epoch: i32,
        must_lead: bool,
    ) -> Result<(), ErrorCode> {
        let own = leadership.role.leader_epoch;
        if self.gone.load(Ordering::Acquire) || leadership.awaits_restart {
            return Err(ErrorCode::NOT_LEADER_OR_FOLLOWER);
        }
        if self.log.offline_reason().is_some() {
            return Err(ErrorCode::KAFKA_STORAGE_ERROR);
        }
        if current_leader_epoch >= 0 && current_leader_epoch < own {
            return Err(ErrorCode::FENCED_LEADER_EPOCH);
        }
        if current_leader_epoch > own {
            return Err(ErrorCode::UNKNOWN_LEADER_EPOCH);
        }
        if must_lead && !leadership.is_leader() {
            return Err(ErrorCode::NOT_LEADER_OR_FOLLOWER);
        }
        Ok(())
    }

    /// Checks that this node is the leader and that the client's leader epoch matches. Returns the leader epoch.
    pub fn check_leader(&self, current_leader_epoch: i32) -> Result<i32, ErrorCode> {
        let leadership = self.leadership.read();
        self.check_role(&leadership, current_leader_epoch, true)?;
        Ok(leadership.role.leader_epoch)
    }

    /// Checks, before an append, that this node is the leader and, with acks=all, that the ISR is large enough.
    fn check_append(&self, leadership: &Leadership, acks: Acks) -> Result<i32, ErrorCode> {
        self.check_role(leadership, -1, true)?;
        if leadership.terms.link == LinkMode::Mirror {
            return Err(self.link_write_error());
        }
        if self.is_delayed_by_cut() {
            return Err(ErrorCode::NOT_LEADER_OR_FOLLOWER);
        }
        if acks == Acks::All && leadership.is_under_min_insync() {
            return Err(ErrorCode::NOT_ENOUGH_REPLICAS);
        }
        Ok(leadership.role.leader_epoch)
    }

    /// An error reply that includes the current leader.
    fn refuse(&self, error: ErrorCode) -> ProducedPartition {
        let mut reply = ProducedPartition::refused(error, None);
        if error == ErrorCode::NOT_LEADER_OR_FOLLOWER {
            reply.current_leader = self.current_leader();
        } else if error == ErrorCode::POLICY_VIOLATION {
            reply.message = Some(
                "the topic is a read-only copy of a cluster link; write to the source cluster".to_owned(),
            );
        }
        reply
    }

    /// Validates a producer's batch for [`Partition::append_produced`].
    ///
    /// # Errors
    /// The complete reply for this partition.
    pub(crate) fn check_produced(
        &self,
        records: &Bytes,
        acks: Acks,
        allows_zstd: bool,
        now_ms: i64,
    ) -> Result<Batch, ProducedPartition> {
        let checked = match &*self.leadership.read() {
            leadership if leadership.terms.link == LinkMode::FailingOver => Err(self.link_write_error()),
            leadership => self.check_append(leadership, acks),
        };
        checked.map_err(|error| self.refuse(error))?;
        check_codec(records, allows_zstd)?;
        log::validate(records, &Rules::new(&self.log.config(), now_ms)).map_err(refused_batch)
    }

    /// Appends a producer's batches with as few writes as possible, and reports the result of each in order. The first batch of a
    /// transaction needs the guard from [`Partition::verification`].
    pub(crate) fn append_produced(
        &self,
        mut batches: &mut [Batch],
        acks: Acks,
        guard: Option<Guard>,
        mut on_result: impl FnMut(Result<Appended, ProducedPartition>),
    ) {
        while !batches.is_empty() {
            let count = match self.append(acks, |epoch| self.log.append_run(batches, epoch, guard)) {
                Ok((all, count)) => {
                    for header in batches.iter().take(count).map(Batch::header) {
                        on_result(Ok(Appended {
                            base_offset: header.base_offset,
                            last_offset: header.last_offset(),
                            ..all
                        }));
                    }
                    count
                }
                Err((code, error)) => {
                    // The corrupt batch is a stored one. CORRUPT_MESSAGE would blame the request, and librdkafka does not retry it.
                    let is_corrupt = code == ErrorCode::CORRUPT_MESSAGE;
                    let code = if is_corrupt { ErrorCode::KAFKA_STORAGE_ERROR } else { code };
                    let message = error.map(|error| error.to_string());
                    on_result(Err(ProducedPartition { message, ..self.refuse(code) }));
                    1
                }
            };
            batches = &mut batches[count..];
        }
    }

    /// Appends a batch that this node generated, such as a group's records. Returns the offset of its last record.
    ///
    /// # Errors
    /// As for a producer with acks=all.
    pub fn append_own(&self, batch: BatchBuilder) -> Result<i64, ErrorCode> {
        self.append_built(batch, None)
    }

    /// Like [`Partition::append_own`], but only in `leader_epoch` and if the log ends at `offset`.
    ///
    /// # Errors
    /// Also `FENCED_LEADER_EPOCH` if either has changed.
    pub fn append_own_at(
        &self,
        batch: BatchBuilder,
        leader_epoch: i32,
        offset: i64,
    ) -> Result<i64, ErrorCode> {
        let batch = self.build_own(batch)?;
        let appended = self.append(Acks::All, |epoch| match epoch == leader_epoch {
            // Producers append concurrently, so only the log can check the offset.
            true => self.log.append_at(batch, epoch, offset),
            false => Err(LogError::UnexpectedOffset { offset, end: self.log.log_end_offset() }),
        });
        match appended {
            Ok((appended, _)) => Ok(appended.last_offset),
            Err((_, Some(LogError::UnexpectedOffset { .. }))) => Err(ErrorCode::FENCED_LEADER_EPOCH),
            Err((code, _)) => Err(code),
        }
    }

    fn build_own(&self, batch: BatchBuilder) -> Result<Batch, ErrorCode> {
        let batch = batch.build().map_err(|_| ErrorCode::MESSAGE_TOO_LARGE)?;
        if batch.size() as u64 > self.log.config().max_message_bytes {
            return Err(ErrorCode::MESSAGE_TOO_LARGE);
        }
        Ok(batch)
    }

    fn append_built(&self, batch: BatchBuilder, guard: Option<Guard>) -> Result<i64, ErrorCode> {
        let batch = self.build_own(batch)?;
        let appended = self.append(Acks::All, |epoch| {
            self.log.append_guarded(batch, epoch, AppendOrigin::Coordinator, guard)
        });
        appended.map(|(appended, _)| appended.last_offset).map_err(|(code, _)| code)
    }

    /// Appends as the leader. The role lock is held while `write` runs with the current leader epoch. Also returns the number of
    /// batches written.
    fn append(
        &self,
        acks: Acks,
        write: impl FnOnce(i32) -> Result<AppendInfo, LogError>,
    ) -> Result<(Appended, usize), (ErrorCode, Option<LogError>)> {
        self.note_idle_followers();
        let leadership = self.leadership.read();
        let epoch = self.check_append(&leadership, acks).map_err(|error| (error, None))?;
        let appended = write(epoch);
        drop(leadership);
        let info = appended.map_err(|error| {
            self.note_failed_append(&error);
            self.note_failure(&error);
            (error_code(&error), Some(error))
        })?;
        if info.rolled {
            self.flush_rolled();
        }
        if !info.duplicate {
            self.unseen_bytes.fetch_add(info.bytes, Ordering::AcqRel);
            self.advance();
            self.followers.grown(info.bytes);
        }
        let appended = Appended {
            base_offset: info.first_offset,
            last_offset: info.last_offset,
            leader_epoch: epoch,
            log_append_time_ms: info.log_append_time,
            log_start_offset: self.start_before(info.log_start_offset),
        };
        Ok((appended, info.batches))
    }

    /// Flushes rolled segments in the background, so that the append does not wait.
    fn flush_rolled(&self) {
        let log = self.log.clone();
        let flush = move || {
            if let Err(error) = log.flush_rolled() {
                tracing::warn!(%error, "a closed segment cannot be flushed");
            }
        };
        match Handle::try_current() {
            Ok(runtime) if runtime.runtime_flavor() == RuntimeFlavor::MultiThread => {
                drop(runtime.spawn_blocking(flush));
            }
            _ => flush(),
        }
    }

    /// Notifies waiters of a failure that took the log offline, and gives up leadership.
    pub fn note_failure(&self, error: &LogError) {
        if error.is_out_of_space() && self.log.offline_reason().is_none() {
            return;
        }
        if error.is_storage_failure() {
            self.peer_brokers.has_storage_failure.store(true, Ordering::Release);
            self.propose();
            self.wake_waiters();
        } else if self.is_corrupt() {
            self.propose();
        }
    }

    /// Whether the records up to `last_offset`, appended in `leader_epoch`, are committed. Returns `None` while that is pending.
    pub fn commit_outcome(&self, last_offset: i64, leader_epoch: i32) -> Option<Result<(), ErrorCode>> {
        let leadership = self.leadership.read();
        if let Err(error) = self.check_role(&leadership, -1, true) {
            return Some(Err(error));
        }
        if leadership.since_epoch > leader_epoch {
            // Another node has led in the meantime, so these offsets may contain other records.
            return Some(Err(ErrorCode::NOT_LEADER_OR_FOLLOWER));
        }
        if self.log.high_watermark() <= last_offset {
            return None;
        }
        Some(match leadership.is_under_min_insync_after_append() {
            true => Err(ErrorCode::NOT_ENOUGH_REPLICAS_AFTER_APPEND),
            false => Ok(()),
        })
    }

    /// Waits until the records up to `last_offset`, appended in `leader_epoch`, are committed.
    ///
    /// # Errors
    /// `REQUEST_TIMED_OUT` on a timeout, `NOT_LEADER_OR_FOLLOWER` if this node loses leadership, and
    /// `NOT_ENOUGH_REPLICAS_AFTER_APPEND` if the ISR has become too small.
    pub async fn wait_for_commit(
        &self,
        last_offset: i64,
        leader_epoch: i32,
        timeout: Duration,
    ) -> Result<(), ErrorCode> {
        let waiter = Waiter::new();
        let wait = async {
            loop {
                let mark = self.waiters.mark();
                if let Some(outcome) = self.commit_outcome(last_offset, leader_epoch) {
                    return outcome;
                }
                self.waiters.register(&waiter, 0, mark);
                waiter.woken().await;
            }
        };
        let outcome = tokio::time::timeout(timeout, wait).await;
        self.waiters.deregister(&waiter);
        outcome.unwrap_or(Err(ErrorCode::REQUEST_TIMED_OUT))
    }
}

/// Runs work that may block on the disk, and moves the thread's other tasks to another thread meanwhile.
pub(crate) fn blocking<T>(work: impl FnOnce() -> T) -> T {
    match Handle::try_current().map(|runtime| runtime.runtime_flavor()) {
        Ok(RuntimeFlavor::MultiThread) => tokio::task::block_in_place(work),
        _ => work(),
    }
}

/// Rejects zstd from clients whose request version does not support it (KIP-110). Other errors are left to batch validation.
fn check_codec(records: &Bytes, allows_zstd: bool) -> Result<(), ProducedPartition> {
    match Batch::parse_one(records) {
        Ok(batch) if !allows_zstd && batch.header().codec() == Some(Codec::Zstd) => {
            let message = "zstd needs version 7 of Produce or later".to_owned();
            Err(ProducedPartition::refused(ErrorCode::UNSUPPORTED_COMPRESSION_TYPE, Some(message)))
        }
        _ => Ok(()),
    }
}

/// The reply for an invalid batch.
pub(crate) fn refused_batch(error: BatchError) -> ProducedPartition {
    let message = Some(error.to_string());
    let (code, records) = match error {
        BatchError::Corrupt(_) => (ErrorCode::CORRUPT_MESSAGE, Vec::new()),
        BatchError::TooLarge { .. } => (ErrorCode::MESSAGE_TOO_LARGE, Vec::new()),
        BatchError::Invalid(_) => (ErrorCode::INVALID_RECORD, Vec::new()),
        BatchError::InvalidRecords { records, .. } => (ErrorCode::INVALID_RECORD, records),
        BatchError::InvalidTimestamp { records, .. } => (ErrorCode::INVALID_TIMESTAMP, records),
        BatchError::Undecodable(_) => (ErrorCode::UNKNOWN_SERVER_ERROR, Vec::new()),
    };
    let mut reply = ProducedPartition::refused(code, message);
    reply.record_errors = records.into_iter().map(|record| (record.index, record.message)).collect();
    reply
}

/// Maps a log error to a Kafka error code.
pub fn error_code(error: &LogError) -> ErrorCode {
    match error {
        LogError::Io { .. } | LogError::Offline { .. } => ErrorCode::KAFKA_STORAGE_ERROR,
        LogError::Closed { .. } => ErrorCode::NOT_LEADER_OR_FOLLOWER,
        LogError::OffsetOutOfRange { .. } => ErrorCode::OFFSET_OUT_OF_RANGE,
        LogError::TooLarge { .. } => ErrorCode::RECORD_LIST_TOO_LARGE,
        LogError::OutOfOrderSequence { .. } => ErrorCode::OUT_OF_ORDER_SEQUENCE_NUMBER,
        LogError::InvalidProducerEpoch { .. } => ErrorCode::INVALID_PRODUCER_EPOCH,
        LogError::NotInTransaction { .. } | LogError::InTransaction { .. } => ErrorCode::INVALID_TXN_STATE,
        LogError::CoordinatorFenced { .. } => ErrorCode::TRANSACTION_COORDINATOR_FENCED,
        LogError::Corrupt { .. } | LogError::CorruptRead { .. } => ErrorCode::CORRUPT_MESSAGE,
        LogError::UnexpectedOffset { .. } | LogError::BadFile { .. } => ErrorCode::UNKNOWN_SERVER_ERROR,
    }
}
