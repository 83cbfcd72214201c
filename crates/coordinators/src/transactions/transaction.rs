//! The state machine of one transactional ID: its producer and its current transaction.
//!
//! ```text
//!          init                partitions join            end, timeout, init               markers are written
//!   (none) ----> Empty ---------------------------> Ongoing ----------------> Prepare* -----------------------> Complete*
//!                  ^                                   ^                                                           |
//!                  +------------ init -----------------+--------------- partitions join ---------------------------+
//! ```
//!
//! Invariants: markers are sent only after their decision is committed, and nothing else is decided until
//! they are written. No client gets the highest epoch, so it can always be fenced.
use super::api::{Joining, PartitionName, Producer, Status, Topics, TransactionState};
use super::coordinator::TRANSACTIONS_TOPIC;
use super::record::TransactionRecord;
use crate::effects::Effects;
use crate::internal_topics::NewTopic;
use crate::machine::{Context, Event, Machine, Now, RecordPosition, StateTopic};
use controller::config::BrokerConfig;
use kafka_wire::ErrorCode;
use log::Compression;
use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::oneshot;

/// The highest epoch that a client gets.
pub(super) const EPOCH_MAX: i16 = i16::MAX - 1;
/// Fences all producers of a producer ID. The next InitProducerId gets a new ID.
const FENCED_EPOCH: i16 = i16::MAX;

/// How long a response waits for its record to be replicated.
pub(super) const COMMIT_TIMEOUT: Duration = Duration::from_secs(5);

/// A transactional id.
#[derive(Debug)]
pub(crate) struct Transaction {
    pub(super) id: Arc<str>,
    pub(super) status: Option<Status>,
    /// The current producer's id and epoch before the last bump. It may have missed the bump, and may use these in
    /// InitProducerId.
    former: Option<Producer>,
    /// Since when this coordinator has known the transaction to be open, by its monotonic clock.
    open_since: Option<u64>,
    /// Requests that wait until the markers are written.
    waiting: Vec<oneshot::Sender<()>>,
}

/// A commit or abort decision to be written to its partitions.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Decision {
    pub(super) producer: Producer,
    pub(super) commits: bool,
    pub(super) is_v2: bool,
    pub(super) time_ms: i64,
    pub(super) topics: Topics,
}

/// Why a request has no result yet, or none at all.
#[derive(Debug)]
pub(super) enum RequestBlocked {
    Refused(ErrorCode),
    /// Retry with a newly allocated producer id.
    NeedsId,
    /// Retry when the receiver signals that the markers are written.
    Ending(oneshot::Receiver<()>),
}

impl From<ErrorCode> for RequestBlocked {
    fn from(error: ErrorCode) -> RequestBlocked {
        RequestBlocked::Refused(error)
    }
}

impl Machine for Transaction {
    const TOPIC: &'static str = TRANSACTIONS_TOPIC;

    type Record = TransactionRecord;
    type OnCommit = Infallible;
    type Task = Decision;

    fn topic(config: &BrokerConfig) -> StateTopic {
        let settings = &config.transactions;
        StateTopic {
            new: NewTopic {
                name: TRANSACTIONS_TOPIC,
                partitions: settings.topic_partitions,
                replication_factor: settings.topic_replication_factor,
                configs: vec![
                    ("cleanup.policy", "compact".to_owned()),
                    ("compression.type", "uncompressed".to_owned()),
                    ("min.insync.replicas", settings.topic_min_insync_replicas.to_string()),
                    ("segment.bytes", settings.topic_segment_bytes.to_string()),
                    ("unclean.leader.election.enable", "false".to_owned()),
                ],
            },
            compression: Compression::NONE,
            commit_timeout: COMMIT_TIMEOUT,
            load_bytes: settings.load_buffer_bytes.unsigned_abs() as usize,
        }
    }

    fn new(id: Arc<str>, _: Now) -> Transaction {
        Transaction { id, status: None, former: None, open_since: None, waiting: Vec::new() }
    }

    fn handle(&mut self, event: Event<Infallible>, _: &Context<'_>, effects: &mut Effects<Transaction>) {
        if let Event::Loaded = event {
            // It is unknown which markers the previous coordinator has written.
            if let Some(decision) = self.status.as_ref().and_then(decision) {
                base::mark!("coordinators.markers_are_resent_after_load");
                effects.tasks.push(decision);
            }
        }
    }

    fn apply(&mut self, record: TransactionRecord, origin: RecordPosition) {
        let is_open = record.status.as_ref().is_some_and(|status| status.state == TransactionState::Ongoing);
        self.open_since = is_open.then(|| self.open_since.unwrap_or(origin.now.monotonic));
        self.status = record.status;
        if !self.is_ending() {
            // Dropping the senders wakes the waiters.
            self.waiting = Vec::new();
        }
    }

    fn deadline(&self) -> Option<u64> {
        None
    }

    fn is_vacant(&self) -> bool {
        self.status.is_none()
    }
}

impl Transaction {
    /// InitProducerId: a new epoch for the `known` producer, or for one that replaces it. An open transaction is aborted first.
    pub(super) fn init(
        &mut self,
        known: Option<Producer>,
        timeout_ms: i32,
        fresh_id: Option<i64>,
        context: &Context<'_>,
        effects: &mut Effects<Transaction>,
    ) -> Result<Producer, RequestBlocked> {
        self.check_not_ending()?;
        let fresh = || fresh_id.map(|id| Producer { id, epoch: 0 }).ok_or(RequestBlocked::NeedsId);
        let current = self.status.as_ref().map(|status| (status.producer, status.state));
        let producer = match current {
            None => fresh()?,
            Some((current, state)) => {
                let is_new = known.is_none_or(|known| known == current);
                if !is_new && (known != self.former || state == TransactionState::Ongoing) {
                    return Err(ErrorCode::PRODUCER_FENCED.into());
                }
                if state == TransactionState::Ongoing {
                    self.fence(context, effects);
                    self.former = known;
                    return Err(self.wait());
                }
                match current.epoch.saturating_add(is_new.into()) {
                    epoch if epoch > EPOCH_MAX => fresh()?,
                    epoch => Producer { id: current.id, epoch },
                }
            }
        };
        debug_assert!(producer.epoch <= EPOCH_MAX, "a client gets an epoch that cannot be fenced");
        self.former = known;
        let status = Status {
            producer,
            previous_id: current.map(|(current, _)| current.id).filter(|id| *id != producer.id),
            next_id: None,
            timeout_ms,
            state: TransactionState::Empty,
            topics: Topics::new(),
            started_at: -1,
            updated_at: context.now.wall,
            is_v2: false,
        };
        self.record(status, context, effects);
        Ok(producer)
    }

    /// AddPartitionsToTxn: a result for each partition, in order.
    pub(super) fn join(
        &mut self,
        producer: Producer,
        partitions: &[PartitionName],
        joining: Joining,
        context: &Context<'_>,
        effects: &mut Effects<Transaction>,
    ) -> Result<Vec<ErrorCode>, RequestBlocked> {
        self.check_not_ending()?;
        let status = self.status_of(producer)?;
        let has =
            |(topic, index): &PartitionName| status.topics.get(topic).is_some_and(|all| all.contains(index));
        if joining == Joining::Verify {
            let verified = |one| if has(one) { ErrorCode::NONE } else { ErrorCode::TRANSACTION_ABORTABLE };
            return Ok(partitions.iter().map(verified).collect());
        }
        let is_open = status.state == TransactionState::Ongoing;
        if !(is_open && partitions.iter().all(has)) {
            let mut next = Status {
                state: TransactionState::Ongoing,
                previous_id: None,
                started_at: if is_open { status.started_at } else { context.now.wall },
                is_v2: joining == Joining::Add,
                ..status.clone()
            };
            for (topic, index) in partitions {
                next.topics.entry(topic.clone()).or_default().insert(*index);
            }
            self.record(next, context, effects);
        }
        Ok(vec![ErrorCode::NONE; partitions.len()])
    }

    /// EndTxn of version 1. The epoch is unchanged, so a retry is indistinguishable from ending an empty transaction.
    pub(super) fn end_v1(
        &mut self,
        producer: Producer,
        commits: bool,
        context: &Context<'_>,
        effects: &mut Effects<Transaction>,
    ) -> Result<Producer, RequestBlocked> {
        self.check_not_ending()?;
        let status = self.status_of(producer)?;
        if status.state == TransactionState::Ongoing {
            self.record(
                Status { state: prepared(commits), is_v2: false, ..status.clone() },
                context,
                effects,
            );
        } else if status.state != completed(commits) {
            return Err(ErrorCode::INVALID_TXN_STATE.into());
        }
        Ok(producer)
    }

    /// EndTxn of version 2. Returns the producer id and epoch for the next transaction.
    pub(super) fn end_v2(
        &mut self,
        producer: Producer,
        commits: bool,
        fresh_id: Option<i64>,
        context: &Context<'_>,
        effects: &mut Effects<Transaction>,
    ) -> Result<Producer, RequestBlocked> {
        self.check_not_ending()?;
        if let Some(status) = self.status.as_ref().filter(|status| has_just_ended(status, producer)) {
            return match status.state == completed(commits) {
                true => Ok(status.producer),
                false => Err(ErrorCode::INVALID_TXN_STATE.into()),
            };
        }
        let status = self.status_of(producer)?;
        let is_open = status.state == TransactionState::Ongoing;
        // A client can't know whether its first batch has arrived, so it may abort what has not begun.
        if commits && !is_open {
            return Err(ErrorCode::INVALID_TXN_STATE.into());
        }
        let raised = Producer { id: producer.id, epoch: producer.epoch + 1 };
        let next_id =
            (raised.epoch > EPOCH_MAX).then(|| fresh_id.ok_or(RequestBlocked::NeedsId)).transpose()?;
        let next = Status {
            producer: raised,
            previous_id: None,
            next_id,
            state: prepared(commits),
            started_at: if is_open { status.started_at } else { context.now.wall },
            is_v2: true,
            ..status.clone()
        };
        self.record(next, context, effects);
        self.former = Some(producer);
        Ok(next_id.map_or(raised, |id| Producer { id, epoch: 0 }))
    }

    /// Completes the transaction once every partition has its marker.
    pub(super) fn complete(&self, context: &Context<'_>, effects: &mut Effects<Transaction>) {
        let Some(status) = self.status.as_ref().filter(|_| self.is_ending()) else { return };
        let next = Status {
            producer: status.next_id.map_or(status.producer, |id| Producer { id, epoch: 0 }),
            previous_id: status.next_id.map(|_| status.producer.id),
            next_id: None,
            state: completed(status.state == TransactionState::PrepareCommit),
            topics: Topics::new(),
            ..*status
        };
        self.record(next, context, effects);
    }

    /// Aborts a transaction that has exceeded its timeout.
    pub(super) fn abort_if_late(&mut self, context: &Context<'_>, effects: &mut Effects<Transaction>) {
        let Some(status) = self.status.as_ref().filter(|status| status.state == TransactionState::Ongoing)
        else {
            return;
        };
        // A wall clock that was set back, or is behind that of the last coordinator, must not hold up readers of committed records.
        let known_for = self.open_since.map_or(0, |since| context.now.monotonic.saturating_sub(since));
        if context.now.wall.saturating_sub(status.started_at) > i64::from(status.timeout_ms)
            || known_for > status.timeout_ms.unsigned_abs().into()
        {
            tracing::info!(
                transactional_id = &*self.id,
                status.timeout_ms,
                "a transaction has timed out and is aborted"
            );
            self.abort_if_open(context, effects);
        }
    }

    /// Aborts the open transaction, if there is one.
    pub(super) fn abort_if_open(&mut self, context: &Context<'_>, effects: &mut Effects<Transaction>) {
        if let Some(status) = self.status.as_ref().filter(|status| status.state == TransactionState::Ongoing)
        {
            // No other producer has replaced it, so it may request a new epoch and continue.
            self.former = Some(status.producer);
            self.fence(context, effects);
        }
    }

    /// Fences every epoch of the producer ID, because a coordinator that was restored does not know all that it has granted.
    /// An open transaction is aborted, and one that is decided keeps its outcome.
    pub(super) fn fence_all_epochs(
        &mut self,
        fresh_id: Option<i64>,
        context: &Context<'_>,
        effects: &mut Effects<Transaction>,
    ) -> Result<(), RequestBlocked> {
        let Some(status) = &self.status else { return Ok(()) };
        // The epoch of a marker identifies its transaction, so the ID is replaced after the markers instead.
        let with_next_id = |status: Status| match status.producer.epoch {
            FENCED_EPOCH => Ok(Status { next_id: None, ..status }),
            _ => fresh_id.map(|id| Status { next_id: Some(id), ..status }).ok_or(RequestBlocked::NeedsId),
        };
        if self.is_ending() {
            // The decision keeps its time, and its markers are already being sent.
            let status = Some(with_next_id(status.clone())?);
            effects.records.push(TransactionRecord { id: self.id.clone(), status, is_flexible: true });
        } else if status.state == TransactionState::Ongoing {
            self.record(with_next_id(aborted(status, context))?, context, effects);
        } else {
            self.record(Status { started_at: -1, ..fenced(status) }, context, effects);
        }
        self.former = None;
        Ok(())
    }

    /// Forgets an id that has been idle for `transactional.id.expiration.ms`.
    pub(super) fn expire(&self, context: &Context<'_>, effects: &mut Effects<Transaction>) {
        let idle_max = i64::from(context.view.broker_config.transactions.transactional_id_expiration_ms);
        let has_expired = self.status.as_ref().is_some_and(|status| {
            status.state != TransactionState::Ongoing
                && context.now.wall.saturating_sub(status.updated_at) >= idle_max
        });
        if has_expired && !self.is_ending() {
            effects.records.push(TransactionRecord { id: self.id.clone(), status: None, is_flexible: false });
        }
    }

    /// Aborts the open transaction under the next epoch, so that the partitions reject further writes from its producer.
    fn fence(&self, context: &Context<'_>, effects: &mut Effects<Transaction>) {
        if let Some(status) = &self.status {
            self.record(aborted(status, context), context, effects);
        }
    }

    /// Emits the record of a new status, and the marker task if it is a decision.
    fn record(&self, status: Status, context: &Context<'_>, effects: &mut Effects<Transaction>) {
        debug_assert!(
            self.status.as_ref().is_none_or(|current| may_follow(current, &status)),
            "{status:?} cannot follow {:?}",
            self.status
        );
        // Only their times tell apart the decisions of one epoch, so these increase even if the clock does not.
        let previous = self.status.as_ref().filter(|it| !status.is_v2 && it.producer == status.producer);
        let is_decision =
            matches!(status.state, TransactionState::PrepareCommit | TransactionState::PrepareAbort);
        let earliest = previous.map_or(i64::MIN, |it| it.updated_at.saturating_add(is_decision.into()));
        let status = Status { updated_at: context.now.wall.max(earliest), ..status };
        effects.tasks.extend(decision(&status));
        // The non-flexible format has no fields for the state of version 2.
        let is_flexible =
            status.is_v2 || status.next_id.is_some() || context.view.features.transaction_version >= 1;
        let previous_id = status.previous_id.filter(|_| is_flexible);
        let status = Some(Status { previous_id, ..status });
        effects.records.push(TransactionRecord { id: self.id.clone(), status, is_flexible });
    }

    /// The status, if this is the producer that may write.
    fn status_of(&self, producer: Producer) -> Result<&Status, ErrorCode> {
        match self.status.as_ref().filter(|status| status.producer.id == producer.id) {
            None => Err(ErrorCode::INVALID_PRODUCER_ID_MAPPING),
            Some(status) if status.producer == producer && producer.epoch <= EPOCH_MAX => Ok(status),
            Some(_) => Err(ErrorCode::PRODUCER_FENCED),
        }
    }

    fn is_ending(&self) -> bool {
        let state = self.status.as_ref().map(|status| status.state);
        matches!(state, Some(TransactionState::PrepareCommit | TransactionState::PrepareAbort))
    }

    fn check_not_ending(&mut self) -> Result<(), RequestBlocked> {
        if self.is_ending() { Err(self.wait()) } else { Ok(()) }
    }

    fn wait(&mut self) -> RequestBlocked {
        self.waiting.retain(|waiter| !waiter.is_closed());
        let (waiter, ended) = oneshot::channel();
        self.waiting.push(waiter);
        RequestBlocked::Ending(ended)
    }
}

/// The decision to abort an open transaction under the next epoch.
fn aborted(status: &Status, context: &Context<'_>) -> Status {
    Status {
        producer: Producer { id: status.producer.id, epoch: status.producer.epoch.saturating_add(1) },
        state: TransactionState::PrepareAbort,
        is_v2: context.view.features.transaction_version >= 2,
        ..status.clone()
    }
}

/// The status without a transaction, in which no epoch of the producer ID is valid.
pub(super) fn fenced(status: &Status) -> Status {
    Status {
        producer: Producer { id: status.producer.id, epoch: FENCED_EPOCH },
        previous_id: None,
        next_id: None,
        state: TransactionState::Empty,
        topics: Topics::new(),
        is_v2: false,
        ..*status
    }
}

/// A decision is followed by its completion and nothing else, and an epoch decreases only with a new producer ID.
fn may_follow(current: &Status, next: &Status) -> bool {
    let follows_decision =
        |commits| (current.state == prepared(commits)) == (next.state == completed(commits));
    follows_decision(true)
        && follows_decision(false)
        && (next.producer.epoch >= current.producer.epoch || next.producer.epoch == 0)
}

/// The markers that this status requires, if any.
fn decision(status: &Status) -> Option<Decision> {
    let commits = status.state == TransactionState::PrepareCommit;
    let Status { producer, is_v2, .. } = *status;
    (status.state == prepared(commits)).then(|| Decision {
        producer,
        commits,
        is_v2,
        time_ms: status.updated_at,
        topics: status.topics.clone(),
    })
}

/// Whether the last event was the end of this producer's transaction, which bumped its epoch to one that it may use.
fn has_just_ended(status: &Status, producer: Producer) -> bool {
    let before = match status.previous_id {
        Some(id) => Producer { id, epoch: EPOCH_MAX },
        None => Producer { id: status.producer.id, epoch: status.producer.epoch.saturating_sub(1) },
    };
    let is_complete =
        matches!(status.state, TransactionState::CompleteCommit | TransactionState::CompleteAbort);
    is_complete && producer == before && status.producer.epoch <= EPOCH_MAX
}

fn prepared(commits: bool) -> TransactionState {
    if commits { TransactionState::PrepareCommit } else { TransactionState::PrepareAbort }
}

fn completed(commits: bool) -> TransactionState {
    if commits { TransactionState::CompleteCommit } else { TransactionState::CompleteAbort }
}
