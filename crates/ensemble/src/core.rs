//! Routes events between the components of a running ensemble node.
//!
//! | component | owns |
//! |---|---|
//! | `log` | `__znodes` on disk |
//! | `state` | the tree, watches, sessions |
//! | `order` | write ordering: writes in flight, forwarded requests, responses |
//! | `replica` | the quorum |
//! | `wakeups` | which thread or task runs next |
//!
//! Each component takes its own locks. The lock order is `snapshotting`, `replica`, `order`, `state`, `log`. A later lock may be
//! taken while an earlier one is held, never the reverse.
use crate::config::EnsembleConfig;
use crate::level::Levels;
use crate::log::{SnapshotReceiver, ZnodeLog};
use crate::members::ReconfigState;
use crate::metrics::Metrics;
use crate::order::{Halt, Order};
use crate::replica::{self, Call, QuorumDriver, QuorumUpdate, Replica};
use crate::state::{Completion, OpResult, Outcome, Recipients, Refusal, State, WatcherId};
use crate::tasks::former_leader_lease_start;
use crate::wakeups::Wakeups;
use base::{Histogram, Mutex, World};
use quorum::{Event, Millis};
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use tokio::runtime::Handle;
use tokio::sync::{oneshot, watch};
use tree::{AuthId, Request, SessionId, Zxid};

/// The components of one ensemble node.
pub(crate) struct Core {
    pub(crate) world: World,
    /// The runtime that the node was started on. A task of the quorum runs there even if a thread of another runtime causes it.
    pub(crate) runtime: Handle,
    pub(crate) config: EnsembleConfig,
    pub(crate) log: ZnodeLog,
    pub(crate) state: State,
    pub(crate) order: Order,
    pub(crate) replica: Replica,
    pub(crate) wakes: Arc<Wakeups>,
    /// Serializes membership changes.
    pub(crate) changing: ReconfigState,
    pub(crate) history_status: Mutex<Option<crate::HistoryStatus>>,
    pub(crate) migration_status: Mutex<Option<crate::MigrationStatus>>,
    /// Held while history is deleted.
    pub(crate) enforcing_retention: Mutex<()>,
    pub(crate) levels: Levels,
    pub(crate) duplicates: crate::duplicates::Duplicates,
    pub(crate) node_queries: std::sync::OnceLock<crate::NodeQueryHandler>,
    /// Held while a snapshot is written or installed.
    snapshotting: Mutex<()>,
    /// Set while a snapshot is being installed, which aborts any snapshot of the old tree.
    installing: AtomicBool,
    /// Set if the node has failed in order to start again.
    pub(crate) wants_restart: AtomicBool,
    stopping: watch::Sender<bool>,
    /// The fatal error that stops the node, if one has occurred.
    failure: watch::Sender<Option<String>>,
}

impl Core {
    pub(crate) fn new(
        world: World,
        config: EnsembleConfig,
        log: ZnodeLog,
        state: State,
        order: Order,
        replica: Replica,
        wakes: Arc<Wakeups>,
    ) -> Core {
        Core {
            world,
            runtime: Handle::current(),
            config,
            log,
            state,
            order,
            replica,
            wakes,
            changing: ReconfigState::default(),
            history_status: Mutex::default(),
            migration_status: Mutex::default(),
            enforcing_retention: Mutex::default(),
            levels: Levels::default(),
            duplicates: crate::duplicates::Duplicates::default(),
            node_queries: std::sync::OnceLock::new(),
            snapshotting: Mutex::new(()),
            installing: AtomicBool::new(false),
            wants_restart: AtomicBool::new(false),
            stopping: watch::Sender::new(false),
            failure: watch::Sender::new(None),
        }
    }

    /// The node's metrics.
    pub(crate) fn measures(&self) -> &Metrics {
        self.order.measures()
    }

    /// Runs `work` and records its duration.
    pub(crate) fn timed<T>(&self, histogram: &Histogram, work: impl FnOnce() -> T) -> T {
        let begun_ms = self.world.clock.monotonic_ms();
        let done = work();
        histogram.add(self.world.clock.monotonic_ms().saturating_sub(begun_ms));
        done
    }

    /// Measures an fsync of the log, and warns if it is slow.
    pub(crate) fn timed_fsync<T>(&self, fsync: impl FnOnce() -> T) -> T {
        let transactions = self.measures().unflushed_transactions.swap(0, Ordering::Relaxed);
        let begun_ms = self.world.clock.monotonic_ms();
        let done = fsync();
        self.measures().flushed_transactions.add(transactions);
        let took_ms = self.world.clock.monotonic_ms().saturating_sub(begun_ms);
        self.measures().flush_ms.add(took_ms);
        if took_ms > self.config.fsync_warning_ms {
            self.measures().slow_fsyncs.add(1);
            tracing::warn!(
                took_ms,
                "an fsync of the znode log exceeded fsync.warningthresholdms and delayed writes; check the disk"
            );
        }
        done
    }

    pub(crate) fn stopped(&self) -> bool {
        *self.stopping.borrow()
    }

    /// A channel that signals when the node stops.
    pub(crate) fn stopping(&self) -> watch::Receiver<bool> {
        self.stopping.subscribe()
    }

    /// A channel that receives the reason for a fatal error.
    pub(crate) fn failure(&self) -> watch::Receiver<Option<String>> {
        self.failure.subscribe()
    }

    /// Signals all workers to exit.
    pub(crate) fn stop(&self) {
        self.stopping.send_replace(true);
        self.order.service().end();
        self.wakes.wake_all();
        self.replica.wake_all();
        self.state.wake_all();
    }

    /// Handles a fatal error: the node stops responding to requests and signals the process to exit.
    pub(crate) fn fail(&self, reason: String) {
        match self.config.conversion.is_some()
            && self.log.is_abandoned()
            && self.log.has_only_committed_a_conversion()
        {
            true => tracing::info!("{reason}"),
            false => tracing::error!(%reason, "fatal error; stopping the node"),
        }
        self.measures().fatal_errors.add(1);
        self.failure.send_modify(|failure| {
            failure.get_or_insert(reason);
        });
        self.stop();
        self.refuse_all();
    }

    /// Fails all pending requests.
    pub(crate) fn refuse_all(&self) {
        self.stop_leading(None);
        self.order.give_up(&self.state);
    }
}

/// The write path from submission to the log.
impl Core {
    /// Submits a write. Writes by the server itself or by a producer to `__znodes` have no session.
    pub(crate) fn submit(
        self: &Arc<Self>,
        session: Option<SessionId>,
        auth: &[AuthId],
        request: Request,
        done: Completion,
    ) {
        self.handle_submission(self.order.submit(&self.state, session, auth, request, done));
    }

    /// Submits a write and waits for its result.
    pub(crate) async fn write(
        self: &Arc<Self>,
        session: Option<SessionId>,
        auth: &[AuthId],
        request: Request,
    ) -> Result<(Zxid, Vec<OpResult>), Refusal> {
        let (send, receiver) = oneshot::channel::<Outcome>();
        let done: Completion = Box::new(move |outcome, _| {
            // The caller may have been dropped.
            let _ = send.send(outcome);
        });
        self.submit(session, auth, request, done);
        let outcome = receiver.await.map_err(|_| Refusal::NotServing)?;
        outcome.result.map(|results| (outcome.zxid, results))
    }

    /// Upgrades a local session to a global session.
    pub(crate) fn upgrade(self: &Arc<Self>, id: SessionId, connection: WatcherId) {
        let Some(open) = self.state.upgrade(id, connection) else { return };
        let core = self.clone();
        let done: Completion = Box::new(move |outcome, _| {
            if outcome.result.is_err() {
                core.state.cancel_upgrade(id);
            }
        });
        self.submit(None, &[], open, done);
    }

    /// Submits a write that this node originates as the leader of `epoch`.
    pub(crate) fn submit_in_epoch(self: &Arc<Self>, epoch: i32, request: &Request) {
        self.handle_submission(self.order.submit_in_epoch(&self.state, epoch, request, Box::new(|_, _| {})));
    }

    /// Like `submit_in_epoch`, but waits for the result.
    pub(crate) async fn decide(self: &Arc<Self>, epoch: i32, request: &Request) -> Result<Zxid, Refusal> {
        let (send, receiver) = oneshot::channel::<Outcome>();
        let done: Completion = Box::new(move |outcome, _| {
            // The caller is dropped when the node stops.
            let _ = send.send(outcome);
        });
        self.handle_submission(self.order.submit_in_epoch(&self.state, epoch, request, done));
        let outcome = receiver.await.map_err(|_| Refusal::NotServing)?;
        outcome.result.map(|_| outcome.zxid)
    }

    /// Handles the result of a submission: passes on a queued write, or fails the node on an error.
    pub(crate) fn handle_submission(self: &Arc<Self>, queued: Result<bool, String>) {
        match queued {
            Ok(true) => self.dispatch_queued(),
            Ok(false) => {}
            Err(reason) => self.fail(reason),
        }
    }

    /// Appends the queued writes if a follower's fetch is waiting. Otherwise the writer thread or the next fetch appends them.
    pub(crate) fn dispatch_queued(self: &Arc<Self>) {
        if !self.wakes.queued() {
            return;
        }
        let appended = self.append_queued(&mut self.replica.turn(&self.log));
        if let Err(error) = appended {
            self.fail(error);
        }
    }

    /// Appends the writes that were sequenced since the last call.
    pub(crate) fn append_queued(self: &Arc<Self>, turn: &mut QuorumDriver<'_>) -> Result<(), String> {
        let Some((epoch, batches)) = self.order.take_queue() else { return Ok(()) };
        turn.append(epoch, &batches)?;
        self.handle_updates(turn)
    }
}

/// Handling of quorum updates.
impl Core {
    /// Passes an event to the quorum and handles the resulting updates.
    pub(crate) fn step(self: &Arc<Self>, event: Event) -> Result<(), String> {
        self.step_locked(&mut self.replica.turn(&self.log), event)
    }

    /// Like `step`, for a caller that already holds the quorum lock.
    pub(crate) fn step_locked(
        self: &Arc<Self>,
        turn: &mut QuorumDriver<'_>,
        event: Event,
    ) -> Result<(), String> {
        turn.take(event);
        self.handle_updates(turn)
    }

    /// Handles all pending quorum updates.
    pub(crate) fn handle_updates(self: &Arc<Self>, turn: &mut QuorumDriver<'_>) -> Result<(), String> {
        while let Some(news) = turn.proceed()? {
            match news {
                QuorumUpdate::Committed(offset) => self.wakes.committed(offset),
                QuorumUpdate::Leads { epoch, start_offset } => self.order.elected(epoch, start_offset),
                QuorumUpdate::LostLeadership => {
                    let now = Millis(self.world.clock.monotonic_ms());
                    self.stop_leading(turn.quorum().last_contact(now).map(|contact| contact.0));
                }
                QuorumUpdate::Follows { leader, epoch } => self.follow(leader, epoch),
                QuorumUpdate::AppendControl { epoch, records } => {
                    self.order
                        .append_control_records(|queued| turn.append_control(queued, epoch, records))?;
                }
                QuorumUpdate::Calls(call) => self.carry(call),
                QuorumUpdate::StartsOver(receiver) => self.start_over(receiver)?,
            }
        }
        self.order.led_at(turn.led_at());
        let (quorum, log) = (turn.quorum(), &self.log);
        self.wakes.stepped(
            quorum.has_parked_fetch(),
            quorum.awaits_flush(log),
            || self.order.has_queued(),
            || log.flushed() < log.end(),
        );
        Ok(())
    }

    /// Stops accepting writes. The argument is the last contact with a majority; a node that is stopping passes `None`.
    pub(crate) fn stop_leading(&self, majority_contact_ms: Option<u64>) {
        let now_ms = self.world.clock.monotonic_ms();
        let start_ms = former_leader_lease_start(&self.config, majority_contact_ms, now_ms);
        self.order.stop_leading(&self.state, start_ms);
    }

    fn follow(&self, leader: Option<i32>, epoch: i32) {
        match leader {
            Some(leader) => tracing::info!(leader, epoch, "the quorum's leader changed"),
            None => tracing::info!(epoch, "the quorum has no leader"),
        }
        self.measures().leader_changed(leader.is_some(), self.world.clock.monotonic_ms());
        let other = leader.filter(|leader| *leader != self.config.node_id);
        self.order.follow_leader(&self.state, other.map(|leader| (leader, epoch)));
    }

    /// Spawns a task that waits for the outcome of a request to a peer and passes it to the quorum.
    fn carry(self: &Arc<Self>, call: Call) {
        let core = self.clone();
        self.runtime.spawn(base::boxed(async move {
            let mut ended = call.end(&core.replica, &core.log, || core.state.subscribe()).await;
            ended.refuse_unless(|peer, level| core.admits(peer, level));
            if core.stopped() {
                return;
            }
            let taken = core.wakes.with_inline_apply(|| {
                let mut turn = core.replica.turn(&core.log);
                let event = turn.on_call_ended(ended)?;
                core.step_locked(&mut turn, event)
            });
            if let Err(error) = taken.and_then(|()| core.apply_if_lightly_loaded()) {
                core.fail(error);
            }
        }));
    }
}

/// Applying the log to the tree and completing requests.
impl Core {
    /// Applies committed entries on the caller's thread if that is cheaper than waking the applier.
    pub(crate) fn apply_if_lightly_loaded(self: &Arc<Self>) -> Result<(), String> {
        match self.wakes.to_apply(self.state.announced(), || self.order.is_lightly_loaded()) {
            None => Ok(()),
            Some(target) => match self.apply(target) {
                // The leader's result wakes the applier when it arrives.
                Ok(()) | Err(Halt::Undecided) => Ok(()),
                Err(Halt::Failed(error)) => Err(error),
            },
        }
    }

    /// Applies everything below `target`.
    pub(crate) fn apply(self: &Arc<Self>, target: i64) -> Result<(), Halt> {
        let recipients = Recipients::default();
        loop {
            let applied = self.order.apply_own(&self.state, target, &recipients);
            recipients.notify();
            let (applied_end, next) = applied.map_err(Halt::Failed)?;
            if applied_end >= target {
                self.after_apply(applied_end);
                return Ok(());
            }
            match next {
                Some(zxid) if zxid == applied_end => {}
                _ => {
                    let to = next.unwrap_or(target).min(target);
                    let followed = self.order.follow_log(&self.log, &self.state, to, &recipients);
                    // Release the read lock first: `after_apply` takes it again, which would deadlock if a writer queued in
                    // between.
                    let applied_end = self.state.read().applied_end;
                    self.after_apply(applied_end);
                    followed?;
                }
            }
        }
    }

    /// Notifies readers of `__znodes`, and starts accepting writes once a newly elected leader has applied its whole log.
    fn after_apply(&self, applied_end: i64) {
        self.state.announce(applied_end);
        let Some(epoch) = self.order.takes_over(applied_end) else { return };
        // Hold the quorum lock so that leadership cannot be lost during the transition.
        let turn = self.replica.turn(&self.log);
        if !turn.leads(epoch) {
            return;
        }
        let led = self.order.lead(&self.state, epoch, &self.log);
        drop(turn);
        if let Err(reason) = led {
            self.fail(reason);
        }
    }
}

/// Snapshots. Only one is written or installed at a time.
impl Core {
    /// Runs `write` while no other snapshot is being written or installed.
    pub(crate) fn with_snapshot_lock<T>(&self, write: impl FnOnce() -> T) -> T {
        let _alone = self.snapshotting.lock();
        write()
    }

    /// Whether another node's snapshot is replacing the log and the tree.
    pub(crate) fn is_installing(&self) -> bool {
        self.installing.load(Ordering::Acquire)
    }

    /// Whether a snapshot in progress should be aborted.
    pub(crate) fn should_abort_snapshot(&self) -> bool {
        self.stopped() || self.is_installing()
    }

    /// Starts replacing the log and the tree with another node's snapshot, and notifies the quorum on completion.
    fn start_over(self: &Arc<Self>, receiver: SnapshotReceiver) -> Result<(), String> {
        let core = self.clone();
        let install = async move {
            core.installing.store(true, Ordering::Release);
            let alone = core.snapshotting.lock();
            let installed = core.install(&receiver);
            core.installing.store(false, Ordering::Release);
            drop(alone);
            if let Err(error) = installed.and_then(|event| core.step(event)) {
                core.fail(error);
            }
        };
        let worker = self.world.workers.spawn("znodes-install", install);
        worker.map(drop).map_err(|error| format!("starting a thread: {error}"))
    }

    /// Replaces the log, the tree and the sessions atomically under the tree lock.
    fn install(self: &Arc<Self>, receiver: &SnapshotReceiver) -> Result<Event, String> {
        let abandon_log = |offset| self.replica.turn(&self.log).abandon_log(offset);
        let verified = replica::verify_snapshot(&self.world, &self.log, receiver, abandon_log)?;
        let Some((snapshot, restored)) = verified else {
            return Ok(Event::SnapshotRejected);
        };
        let (end, bytes, voters) = (snapshot.end.offset, snapshot.size, snapshot.voters.clone());
        tracing::info!(end, bytes, "installing a snapshot from another node");
        let replaced = self.state.start_over(restored, || self.log.start_over(snapshot));
        let replaced = replaced.map_err(|error| format!("resetting the log: {error}"))?;
        self.order.start_over(&self.state);
        self.remove_later(replaced);
        Ok(Event::SnapshotInstalled { voters })
    }

    /// Deletes replaced snapshots in the background, so that the quorum is not blocked.
    fn remove_later(&self, replaced: Vec<PathBuf>) {
        let disk = self.world.disk.clone();
        let removing = async move {
            for old in replaced {
                if let Err(error) = disk.remove_file(&old) {
                    tracing::warn!(file = %old.display(), %error, "cannot delete an obsolete snapshot");
                }
            }
        };
        if let Err(error) = self.world.workers.spawn("znodes-removal", removing) {
            tracing::warn!(%error, "cannot start a thread to delete obsolete snapshots");
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Coordinator, EmbeddedClient, EnsembleConfig, RunningEnsemble};
    use base::World;

    #[tokio::test(flavor = "multi_thread")]
    async fn writes_from_an_earlier_leader_epoch_are_dropped() {
        let dir = tempfile::tempdir().unwrap();
        let config = EnsembleConfig::new(dir.path().to_owned(), 1, uuid::Uuid::from_u128(7));
        let node = RunningEnsemble::start(World::system(), config, None).unwrap();
        node.ensemble().serving().await.unwrap();
        let client = EmbeddedClient::connect(node.ensemble(), 60_000).await.unwrap();
        let core = &node.ensemble().core;
        let epoch = core.order.leading().expect("it leads");
        let id = client.session();
        core.submit_in_epoch(epoch - 1, &Request::CloseSession { id });
        client.sync().await.unwrap();
        assert!(core.state.read().tree.session(id).is_some());
        core.submit_in_epoch(epoch, &Request::CloseSession { id });
        client.closed().await;
        node.stop().await.unwrap();
    }
}
