//! The coordinator runtime for one partition that this node leads: it loads the state machines, writes their
//! records and runs their timers.
//!
//! Invariants: deciding, appending and applying happen under one lock, so memory follows the log order. A
//! [`PendingResponse`] completes when all earlier records of its entity are committed, so a request may
//! depend on uncommitted records. Nothing is appended after another node has been leader. A closed shard is
//! never reopened. Tested in `crates/coordinators/src/tests/groups.rs` and `crates/coordinators/src/tests/failover.rs`.
use super::effects::{Effects, OpenTransaction};
use super::entities::Entities;
use super::machine::{Context, Event, Machine, Now, Record, RecordPosition, StateTopic};
use super::scan::scan;
use base::{Mutex, World};
use broker::Waiter;
use broker::{Appended, Marker, Partition};
use kafka_wire::ErrorCode;
use log::{BatchBuilder, ProducerEntry};
use log::{LogEntry, RecordView};
use std::collections::VecDeque;
use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;
use tokio::runtime::Handle;
use tokio::sync::{Notify, watch};

/// The most records of one batch of a sweep, which keeps it below `max.message.bytes`.
const SWEEP_BATCH_RECORDS: usize = 1_000;

/// How long the shard's task sleeps if nothing is due.
const IDLE: Duration = Duration::from_secs(3_600);

/// The pause before a background task waits again for the commit of its records.
const TASK_RETRY_PAUSE: Duration = Duration::from_millis(100);

/// A running background task.
pub(crate) type Running = Pin<Box<dyn Future<Output = ()> + Send>>;

/// Runs an entity's background task. Results return through [`Shard::step`].
pub(crate) type TaskRunner<M> =
    Arc<dyn Fn(Arc<Shard<M>>, Arc<str>, <M as Machine>::Task) -> Running + Send + Sync>;

/// An operation applied to every entity, such as expiry.
pub(crate) type Sweep<M> = Arc<dyn Fn(&mut M, &Context<'_>, &mut Effects<M>) + Send + Sync>;

/// One led partition.
pub(crate) struct Shard<M: Machine> {
    partition: Arc<Partition>,
    /// The leader epoch in which this node began to lead the partition.
    epoch: i32,
    world: World,
    topic: StateTopic,
    task_runner: TaskRunner<M>,
    runtime: Handle,
    state: Mutex<State<M>>,
    /// Changes under the lock of `state`.
    phase: watch::Sender<Phase>,
    /// Wakes the shard's task to check timers and pending writes.
    wakeup: Notify,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Phase {
    Loading,
    Active,
    Closed,
}

/// What the shard's lock guards.
struct State<M: Machine> {
    entities: Entities<M>,
    pending: VecDeque<Pending<M>>,
    /// Sweeps that came during the load. They run before any request.
    deferred: Vec<Sweep<M>>,
}

/// An appended batch whose commit must be reported to an entity.
struct Pending<M: Machine> {
    last_offset: i64,
    deadline: u64,
    key: Arc<str>,
    on_commit: Vec<M::OnCommit>,
}

/// An entity's result, whose records may not be committed yet.
#[must_use]
pub(crate) struct PendingResponse<T> {
    value: T,
    partition: Arc<Partition>,
    epoch: i32,
    last_write: i64,
    timeout: Duration,
}

impl<T> PendingResponse<T> {
    /// Waits for the commit and returns the result.
    ///
    /// # Errors
    /// `NOT_COORDINATOR` if this node stops leading, `COORDINATOR_NOT_AVAILABLE` if the replicas take too
    /// long.
    pub(crate) async fn committed(self) -> Result<T, ErrorCode> {
        let outcome = match self.partition.commit_outcome(self.last_write, self.epoch) {
            // No new commit shows that this node still leads, so another coordinator may have newer state.
            Some(Ok(())) if !self.partition.confirm().await => Err(ErrorCode::NOT_LEADER_OR_FOLLOWER),
            Some(outcome) => outcome,
            None => self.partition.wait_for_commit(self.last_write, self.epoch, self.timeout).await,
        };
        for_coordinator(outcome).map(|()| self.value)
    }

    /// Returns the result without waiting, for responses that promise no durability: a heartbeat, a description, a reply that is
    /// parked anyway.
    pub(crate) fn at_once(self) -> T {
        self.value
    }
}

impl<M: Machine> Shard<M> {
    /// A shard that is still to be loaded by [`Shard::run`].
    pub(super) fn new(partition: Arc<Partition>, world: World, task_runner: TaskRunner<M>) -> Arc<Shard<M>> {
        let state = State { entities: Entities::default(), pending: VecDeque::new(), deferred: Vec::new() };
        Arc::new(Shard {
            epoch: partition.leading_since(),
            topic: M::topic(&partition.view().broker_config),
            partition,
            world,
            task_runner,
            runtime: Handle::current(),
            state: Mutex::new(state),
            phase: watch::channel(Phase::Loading).0,
            wakeup: Notify::new(),
        })
    }

    pub(crate) fn partition(&self) -> &Arc<Partition> {
        &self.partition
    }

    /// The coordinator epoch: every later coordinator of this partition has a higher one.
    pub(crate) fn epoch(&self) -> i32 {
        self.epoch
    }

    /// Runs an operation on an entity and executes its effects. An unknown entity is created, and dropped again if it stays
    /// vacant.
    ///
    /// # Errors
    /// `COORDINATOR_LOAD_IN_PROGRESS` while the shard is loading, `NOT_COORDINATOR` when it is closed; why
    /// the records could not be appended.
    pub(crate) fn step<T>(
        self: &Arc<Self>,
        key: &Arc<str>,
        decide: impl FnOnce(&mut M, &Context<'_>, &mut Effects<M>) -> T,
    ) -> Result<PendingResponse<T>, ErrorCode> {
        let mut state = self.state.lock();
        self.check_active()?;
        let (value, effects) = self.decide(&mut state, key, decide);
        let last_write = self.execute_effects(&mut state, key, effects)?;
        let (partition, timeout) = (self.partition.clone(), self.topic.commit_timeout);
        Ok(PendingResponse { value, partition, epoch: self.epoch, last_write, timeout })
    }

    /// Ends a producer's transaction in this partition and notifies the entities that it has written to.
    ///
    /// # Errors
    /// `COORDINATOR_LOAD_IN_PROGRESS` while the shard is loading, `NOT_COORDINATOR` when it is closed; those
    /// of [`Partition::append_marker`].
    pub(crate) fn append_marker(&self, marker: Marker) -> Result<Appended, ErrorCode> {
        let mut state = self.state.lock();
        self.check_active()?;
        self.check_epoch()?;
        let appended = self.partition.append_marker(marker)?;
        state.entities.decide(marker.producer_id, marker.commits, appended.last_offset);
        Ok(appended)
    }

    /// The same for [`Partition::append_marker_if`].
    pub(crate) fn append_marker_if(
        &self,
        marker: Marker,
        expected: &ProducerEntry,
    ) -> Result<Option<Appended>, ErrorCode> {
        let mut state = self.state.lock();
        self.check_active()?;
        self.check_epoch()?;
        let appended = self.partition.append_marker_if(marker, expected)?;
        Ok(appended.inspect(|it| state.entities.decide(marker.producer_id, marker.commits, it.last_offset)))
    }

    /// Runs an operation on every entity, after the load if one is in progress. The records of an entity may span several
    /// batches.
    pub(crate) fn sweep(self: &Arc<Self>, sweep: &Sweep<M>) {
        let mut state = self.state.lock();
        let phase = *self.phase.borrow();
        match phase {
            Phase::Loading => state.deferred.push(sweep.clone()),
            Phase::Active => self.sweep_now(&mut state, sweep),
            Phase::Closed => {}
        }
    }

    /// Calls `visit` for every entity.
    ///
    /// # Errors
    /// `COORDINATOR_LOAD_IN_PROGRESS` while the shard is loading, `NOT_COORDINATOR` when it is closed.
    pub(super) fn visit(&self, visit: impl FnMut(&M)) -> Result<(), ErrorCode> {
        let state = self.state.lock();
        self.check_active()?;
        state.entities.iter().for_each(visit);
        Ok(())
    }

    /// Serves requests from these entities, instead of [`Shard::run`].
    pub(super) fn open(&self, entities: Entities<M>) {
        let mut state = self.state.lock();
        state.entities = entities;
        debug_assert!(
            *self.phase.borrow() == Phase::Loading,
            "a shard is opened twice, or after it was closed"
        );
        self.phase.send_replace(Phase::Active);
    }

    /// Waits until the shard is loaded, or closed.
    pub(super) async fn loaded(&self) {
        self.reached(|phase| phase != Phase::Loading).await;
    }

    /// Unloads the entities. All waiting requests are redirected to the new coordinator.
    pub(super) fn close(&self) {
        let mut state = self.state.lock();
        self.phase.send_replace(Phase::Closed);
        for key in state.entities.keys() {
            self.decide(&mut state, &key, |machine, context, effects| {
                machine.handle(Event::Unloaded, context, effects);
            });
        }
        *state = State { entities: Entities::default(), pending: VecDeque::new(), deferred: Vec::new() };
        self.wakeup.notify_one();
    }

    /// Reads the partition's records and opens the shard, then runs its timers until it is closed.
    pub(crate) async fn run(self: Arc<Self>) {
        let shard = self.clone();
        let loaded = match self.partition.log().log_end_offset() {
            // The 50 partitions of a new topic would otherwise start as many threads.
            0 => Ok(shard.load()),
            _ => self.world.workers.blocking(move || shard.load()).await,
        };
        if let Err(error) = loaded.unwrap_or_else(|error| Err(error.to_string())) {
            tracing::error!(partition = %self.partition, error, "the coordinator's state cannot be loaded");
            return self.close();
        }
        let waiter = Waiter::new();
        while let Some(wait) = self.advance(&waiter) {
            tokio::select! {
                biased;
                () = self.wakeup.notified() => {}
                _ = waiter.woken() => {}
                () = tokio::time::sleep(wait) => {}
            }
        }
        self.partition.waiters().deregister(&waiter);
    }

    fn now(&self) -> Now {
        Now { monotonic: self.world.clock.monotonic_ms(), wall: self.world.clock.wall_ms() }
    }

    fn check_active(&self) -> Result<(), ErrorCode> {
        match *self.phase.borrow() {
            Phase::Loading => Err(ErrorCode::COORDINATOR_LOAD_IN_PROGRESS),
            Phase::Active => Ok(()),
            Phase::Closed => Err(ErrorCode::NOT_COORDINATOR),
        }
    }

    /// Rejects writes if another node has been leader since the load, because memory lacks that node's records.
    fn check_epoch(&self) -> Result<(), ErrorCode> {
        if self.partition.leading_since() == self.epoch { Ok(()) } else { Err(ErrorCode::NOT_COORDINATOR) }
    }

    async fn reached(&self, is_reached: impl Fn(Phase) -> bool) {
        // The sender lives as long as the shard does.
        drop(self.phase.subscribe().wait_for(|phase| is_reached(*phase)).await);
    }

    fn load(self: &Arc<Self>) -> Result<(), String> {
        let begun = self.now();
        let entities = replay(&self.partition, self.topic.load_bytes, begun)?;
        let mut state = self.state.lock();
        if *self.phase.borrow() != Phase::Loading {
            return Ok(());
        }
        state.entities = entities;
        self.phase.send_replace(Phase::Active);
        let keys = state.entities.keys();
        for key in &keys {
            self.apply_event(&mut state, key, Event::Loaded);
        }
        for sweep in std::mem::take(&mut state.deferred) {
            self.sweep_now(&mut state, &sweep);
        }
        let took_ms = self.now().monotonic.saturating_sub(begun.monotonic);
        tracing::debug!(partition = %self.partition, entities = keys.len(), took_ms, "loaded coordinator state");
        Ok(())
    }

    /// Runs due timers and completes pending writes. Returns the time until the next deadline, or `None` if the shard is closed.
    fn advance(self: &Arc<Self>, waiter: &Arc<Waiter>) -> Option<Duration> {
        let mark = self.partition.waiters().mark();
        let mut state = self.state.lock();
        self.check_active().ok()?;
        let now = self.now();
        self.finish_pending(&mut state, now);
        for key in state.entities.take_due(now) {
            self.apply_event(&mut state, &key, Event::Due);
        }
        let pending = state.pending.front().map(|pending| pending.deadline);
        if pending.is_some() {
            self.partition.waiters().register(waiter, 0, mark);
        }
        let next = state.entities.next_timer().into_iter().chain(pending).min();
        Some(next.map_or(IDLE, |at| Duration::from_millis(at.saturating_sub(now.monotonic).max(1)).min(IDLE)))
    }

    fn decide<T>(
        &self,
        state: &mut State<M>,
        key: &Arc<str>,
        decide: impl FnOnce(&mut M, &Context<'_>, &mut Effects<M>) -> T,
    ) -> (T, Effects<M>) {
        let view = self.partition.view();
        let context = Context { now: self.now(), view: &view };
        let mut effects = Effects::default();
        let value = decide(&mut state.entities.slot(key, context.now).machine, &context, &mut effects);
        (value, effects)
    }

    fn apply_event(self: &Arc<Self>, state: &mut State<M>, key: &Arc<str>, event: Event<M::OnCommit>) {
        let ((), effects) =
            self.decide(state, key, |machine, context, effects| machine.handle(event, context, effects));
        // No request waits for the result, and a failure is logged.
        let _last_write = self.execute_effects(state, key, effects);
    }

    fn sweep_now(self: &Arc<Self>, state: &mut State<M>, sweep: &Sweep<M>) {
        for key in state.entities.keys() {
            let ((), mut effects) = self.decide(state, &key, &**sweep);
            while effects.records.len() > SWEEP_BATCH_RECORDS {
                let records = effects.records.drain(..SWEEP_BATCH_RECORDS).collect();
                if self.execute_effects(state, &key, Effects { records, ..Effects::default() }).is_err() {
                    return;
                }
            }
            // After a failure, the next sweep produces the same records.
            let _last_write = self.execute_effects(state, &key, effects);
        }
    }

    /// Appends and applies an entity's effects. Returns the offset that must be committed before responding.
    fn execute_effects(
        self: &Arc<Self>,
        state: &mut State<M>,
        key: &Arc<str>,
        mut effects: Effects<M>,
    ) -> Result<i64, ErrorCode> {
        let now = self.now();
        let written = match effects.writes() {
            true => self.write(state, key, &mut effects, now),
            false => Ok(state.entities.slot(key, now).last_write),
        };
        if state.entities.settle(key) {
            self.wakeup.notify_one();
        }
        match written {
            Ok(last_offset) => {
                for task in effects.tasks {
                    self.spawn_task(key.clone(), task, last_offset);
                }
                if !effects.on_commit.is_empty() {
                    let deadline = now.monotonic + self.topic.commit_timeout.as_millis() as u64;
                    let (key, on_commit) = (key.clone(), effects.on_commit);
                    state.pending.push_back(Pending { last_offset, deadline, key, on_commit });
                    self.finish_pending(state, now);
                    if !state.pending.is_empty() {
                        self.wakeup.notify_one();
                    }
                }
            }
            Err(error) => {
                tracing::warn!(partition = %self.partition, key = &**key, %error, "a coordinator's record cannot be written");
                for then in effects.on_commit {
                    self.apply_event(state, key, Event::Written(then, Err(error)));
                }
            }
        }
        written
    }

    /// Appends records and notes as one batch and applies the records; the batch's last offset.
    fn write(
        &self,
        state: &mut State<M>,
        key: &Arc<str>,
        effects: &mut Effects<M>,
        now: Now,
    ) -> Result<i64, ErrorCode> {
        self.check_epoch()?;
        let mut batch = BatchBuilder::new(0).compression(self.topic.compression);
        let mut headers = Vec::new();
        for record in effects.records.iter().chain(&effects.notes) {
            // Only a string or a blob that no request can carry would not fit.
            let encoded = record.encode().map_err(|_| ErrorCode::UNKNOWN_SERVER_ERROR)?;
            headers.clear();
            record.add_headers(&mut headers);
            let appended = batch.append(now.wall, Some(&encoded.key), encoded.value.as_deref(), &headers);
            appended.map_err(|_| ErrorCode::UNKNOWN_SERVER_ERROR)?;
        }
        let (count, bytes) = (i64::from(batch.count()), batch.size());
        let appended = match effects.within {
            None => self.partition.append_own(batch),
            Some(OpenTransaction { producer_id, producer_epoch, guard }) => {
                self.partition.append_own_transactional(batch, producer_id, producer_epoch, guard)
            }
        };
        if let Err(ErrorCode::MESSAGE_TOO_LARGE | ErrorCode::RECORD_LIST_TOO_LARGE) = appended {
            let (topic, limit) = (self.partition.topic(), self.partition.log().config().max_message_bytes);
            tracing::warn!(id = %key, %topic, bytes, limit, "rejected an update that exceeds max.message.bytes of the coordinator's topic");
        }
        let last_offset = appended.map_err(coordinators_error)?;
        let producer_id = effects.within.map(|within| within.producer_id);
        for (offset, record) in (last_offset + 1 - count..).zip(effects.records.drain(..)) {
            state.entities.apply(record, RecordPosition { offset, producer_id, now });
        }
        state.entities.slot(key, now).last_write = last_offset;
        Ok(last_offset)
    }

    /// Notifies entities of their batches that were committed or timed out.
    fn finish_pending(self: &Arc<Self>, state: &mut State<M>, now: Now) {
        while let Some(first) = state.pending.front() {
            let outcome = match self.partition.commit_outcome(first.last_offset, self.epoch) {
                Some(outcome) => for_coordinator(outcome),
                None if first.deadline <= now.monotonic => Err(ErrorCode::COORDINATOR_NOT_AVAILABLE),
                None => return,
            };
            let Some(Pending { key, on_commit, .. }) = state.pending.pop_front() else { return };
            for then in on_commit {
                self.apply_event(state, &key, Event::Written(then, outcome));
            }
        }
    }

    /// Starts a background task once `last_write` is committed. Unlike a response, it needs no lease.
    ///
    /// Only closing the shard cancels the task, because nothing but the next load would start it again.
    fn spawn_task(self: &Arc<Self>, key: Arc<str>, task: M::Task, last_write: i64) {
        let shard = self.clone();
        self.runtime.spawn(base::boxed(async move {
            let work = async {
                let (partition, timeout) = (&shard.partition, shard.topic.commit_timeout);
                while for_coordinator(partition.wait_for_commit(last_write, shard.epoch, timeout).await)
                    .is_err()
                {
                    tokio::time::sleep(TASK_RETRY_PAUSE).await;
                }
                (shard.task_runner)(shard.clone(), key, task).await;
            };
            tokio::select! {
                biased;
                () = shard.reached(|phase| phase == Phase::Closed) => {}
                () = work => {}
            }
        }));
    }
}

/// Rebuilds the entities of a partition from its records. Blocks on the disk.
fn replay<M: Machine>(partition: &Partition, load_bytes: usize, now: Now) -> Result<Entities<M>, String> {
    let mut entities = Entities::default();
    scan(partition.log(), load_bytes, |entry| match entry {
        LogEntry::Marker { offset, producer_id, commits } => entities.decide(producer_id, commits, offset),
        LogEntry::Record { record: RecordView { key: None, .. }, .. } => {}
        LogEntry::Record {
            record: stored @ RecordView { offset, key: Some(key), value, .. },
            producer_id,
        } => match M::Record::decode(key, value) {
            Ok(Some(record)) => {
                entities.apply(record.with_header(&stored), RecordPosition { offset, producer_id, now })
            }
            Ok(None) => {}
            Err(error) => {
                tracing::warn!(partition = %partition, offset, %error, "skipping an unreadable coordinator record");
            }
        },
    })?;
    Ok(entities)
}

/// The entities of a partition, without starting their timers and tasks.
pub(crate) async fn read_entities<M: Machine + Unpin>(
    world: &World,
    partition: &Arc<Partition>,
) -> Result<Entities<M>, String> {
    let now = Now { monotonic: world.clock.monotonic_ms(), wall: world.clock.wall_ms() };
    let (partition, load_bytes) = (partition.clone(), M::topic(&partition.view().broker_config).load_bytes);
    world
        .workers
        .blocking(move || replay(&partition, load_bytes, now))
        .await
        .map_err(|error| error.to_string())?
}

/// Maps the outcome of a commit wait to the result for a coordinator's clients.
fn for_coordinator(outcome: Result<(), ErrorCode>) -> Result<(), ErrorCode> {
    match outcome {
        // The records are committed, although with fewer in-sync replicas than required.
        Ok(()) | Err(ErrorCode::NOT_ENOUGH_REPLICAS_AFTER_APPEND) => Ok(()),
        Err(error) => Err(coordinators_error(error)),
    }
}

/// Maps a partition error to the error for a coordinator's clients.
fn coordinators_error(error: ErrorCode) -> ErrorCode {
    match error {
        ErrorCode::UNKNOWN_TOPIC_OR_PARTITION
        | ErrorCode::NOT_ENOUGH_REPLICAS
        | ErrorCode::REQUEST_TIMED_OUT => ErrorCode::COORDINATOR_NOT_AVAILABLE,
        ErrorCode::NOT_LEADER_OR_FOLLOWER | ErrorCode::KAFKA_STORAGE_ERROR => ErrorCode::NOT_COORDINATOR,
        ErrorCode::MESSAGE_TOO_LARGE | ErrorCode::RECORD_LIST_TOO_LARGE | ErrorCode::INVALID_FETCH_SIZE => {
            ErrorCode::UNKNOWN_SERVER_ERROR
        }
        other => other,
    }
}
