//! The parts of a running ensemble node, and what happens between them: this carries out what one part tells and another one must do.
//!
//! | part | owns |
//! |---|---|
//! | `log` | `__znodes` on the disk |
//! | `state` | the tree, watches, sessions |
//! | `order` | who comes after whom: writes in flight, asks for the leader, answers |
//! | `replica` | the quorum |
//! | `wakeups` | which thread or task does what next |
//!
//! Each part takes its locks by itself. Lock order: whose turn it is with snapshots, `replica`, `order`, `state`, `log`. A later one may be
//! taken under an earlier one, never the other way round.
use crate::config::EnsembleConfig;
use crate::log::{SnapshotReceiver, ZnodeLog};
use crate::member_levels::MemberLevels;
use crate::members::ReconfigState;
use crate::metrics::Metrics;
use crate::order::{Halt, Order};
use crate::replica::{self, Call, QuorumDriver, QuorumUpdate, Replica};
use crate::state::{Completion, OpResult, Outcome, Recipients, Refusal, State, WatcherId};
use crate::wakeups::Wakeups;
use base::{Histogram, Mutex, World};
use quorum::Event;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use tokio::runtime::Handle;
use tokio::sync::{oneshot, watch};
use tree::{AuthId, Request, SessionId, Zxid};

/// One node's part in the ensemble.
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
    /// Who changes the members of the ensemble.
    pub(crate) changing: ReconfigState,
    pub(crate) history_status: Mutex<Option<crate::HistoryStatus>>,
    pub(crate) migration_status: Mutex<Option<crate::MigrationStatus>>,
    /// Held while history is deleted.
    pub(crate) enforcing_retention: Mutex<()>,
    pub(crate) levels: MemberLevels,
    pub(crate) duplicates: crate::duplicates::Duplicates,
    pub(crate) node_queries: std::sync::OnceLock<crate::NodeQueryHandler>,
    /// Held while a snapshot is written or installed.
    snapshotting: Mutex<()>,
    /// A snapshot takes the place of the tree; writing one of the old tree is given up.
    installing: AtomicBool,
    stopping: watch::Sender<bool>,
    /// Why the node must stop, once it must.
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
            levels: MemberLevels::new(),
            duplicates: crate::duplicates::Duplicates::default(),
            node_queries: std::sync::OnceLock::new(),
            snapshotting: Mutex::new(()),
            installing: AtomicBool::new(false),
            stopping: watch::Sender::new(false),
            failure: watch::Sender::new(None),
        }
    }

    /// What this node measures of its own work.
    pub(crate) fn measures(&self) -> &Metrics {
        self.order.measures()
    }

    /// Does some work and notes how long it took.
    pub(crate) fn timed<T>(&self, histogram: &Histogram, work: impl FnOnce() -> T) -> T {
        let begun_ms = self.world.clock.monotonic_ms();
        let done = work();
        histogram.add(self.world.clock.monotonic_ms().saturating_sub(begun_ms));
        done
    }

    /// Measures an fsync of the log, and warns if it is slow.
    pub(crate) fn timed_fsync<T>(&self, fsync: impl FnOnce() -> T) -> T {
        let begun_ms = self.world.clock.monotonic_ms();
        let done = fsync();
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

    /// Changes when the node stops.
    pub(crate) fn stopping(&self) -> watch::Receiver<bool> {
        self.stopping.subscribe()
    }

    /// Changes to the reason when the node must stop.
    pub(crate) fn failure(&self) -> watch::Receiver<Option<String>> {
        self.failure.subscribe()
    }

    /// Lets every worker end.
    pub(crate) fn stop(&self) {
        self.stopping.send_replace(true);
        self.order.service().end();
        self.wakes.stir();
        self.replica.stir();
        self.state.stir();
    }

    /// The node can't keep its promises any more: nobody is answered from now on, and the process is told to end.
    pub(crate) fn fail(&self, reason: String) {
        match self.config.conversion.is_some()
            && self.log.is_abandoned()
            && self.log.has_only_committed_a_conversion()
        {
            true => tracing::info!("{reason}"),
            false => tracing::error!(%reason, "fatal error; stopping the node"),
        }
        self.failure.send_modify(|failure| {
            failure.get_or_insert(reason);
        });
        self.stop();
        self.refuse_all();
    }

    /// Nobody who waits for an answer gets one from this node.
    pub(crate) fn refuse_all(&self) {
        self.stop_leading();
        self.order.give_up(&self.state);
    }
}

/// From a request to the log.
impl Core {
    /// Submits a write of a session or, without one, of the server or of a producer to `__znodes`.
    pub(crate) fn submit(
        self: &Arc<Self>,
        session: Option<SessionId>,
        auth: &[AuthId],
        request: Request,
        done: Completion,
    ) {
        self.go_on(self.order.submit(&self.state, session, auth, request, done));
    }

    /// The same, and waits for the answer.
    pub(crate) async fn write(
        self: &Arc<Self>,
        session: Option<SessionId>,
        auth: &[AuthId],
        request: Request,
    ) -> Result<(Zxid, Vec<OpResult>), Refusal> {
        let (send, answer) = oneshot::channel::<Outcome>();
        let done: Completion = Box::new(move |outcome, _| {
            // Nobody waits any more if the asker was dropped.
            let _ = send.send(outcome);
        });
        self.submit(session, auth, request, done);
        let outcome = answer.await.map_err(|_| Refusal::NotServing)?;
        outcome.result.map(|results| (outcome.zxid, results))
    }

    /// Has everybody know a session that only this node knows so far.
    pub(crate) fn upgrade(self: &Arc<Self>, id: SessionId, connection: WatcherId) {
        let Some(open) = self.state.upgrade(id, connection) else { return };
        let core = self.clone();
        let done: Completion = Box::new(move |outcome, _| {
            if outcome.result.is_err() {
                core.state.keep_here(id);
            }
        });
        self.submit(None, &[], open, done);
    }

    /// Submits what this node has decided as the leader of `epoch`.
    pub(crate) fn submit_in_epoch(self: &Arc<Self>, epoch: i32, request: &Request) {
        self.go_on(self.order.submit_in_epoch(&self.state, epoch, request, Box::new(|_, _| {})));
    }

    /// The same, and waits until it is done.
    pub(crate) async fn decide(self: &Arc<Self>, epoch: i32, request: &Request) -> Result<Zxid, Refusal> {
        let (send, answer) = oneshot::channel::<Outcome>();
        let done: Completion = Box::new(move |outcome, _| {
            // Whoever waits is dropped when the node stops.
            let _ = send.send(outcome);
        });
        self.go_on(self.order.submit_in_epoch(&self.state, epoch, request, done));
        let outcome = answer.await.map_err(|_| Refusal::NotServing)?;
        outcome.result.map(|_| outcome.zxid)
    }

    /// Behind a submission: sees to it that what was `queued` gets on.
    pub(crate) fn go_on(self: &Arc<Self>, queued: Result<bool, String>) {
        match queued {
            Ok(true) => self.hand_on(),
            Ok(false) => {}
            Err(reason) => self.fail(reason),
        }
    }

    /// Brings what was queued into the log if another node's fetch waits for it; else the writer does, or the next fetch.
    pub(crate) fn hand_on(self: &Arc<Self>) {
        if !self.wakes.queued() {
            return;
        }
        let appended = self.append_queued(&mut self.replica.turn(&self.log));
        if let Err(error) = appended {
            self.fail(error);
        }
    }

    /// Appends what was sequenced since the last time.
    pub(crate) fn append_queued(self: &Arc<Self>, turn: &mut QuorumDriver<'_>) -> Result<(), String> {
        let Some((epoch, batches)) = self.order.take_queue() else { return Ok(()) };
        turn.append(epoch, &batches)?;
        self.see_to(turn)
    }
}

/// What the quorum tells.
impl Core {
    /// Has the quorum take an event, and does what follows from it.
    pub(crate) fn step(self: &Arc<Self>, event: Event) -> Result<(), String> {
        self.step_in(&mut self.replica.turn(&self.log), event)
    }

    /// The same for who has the quorum already.
    pub(crate) fn step_in(self: &Arc<Self>, turn: &mut QuorumDriver<'_>, event: Event) -> Result<(), String> {
        turn.take(event);
        self.see_to(turn)
    }

    /// Sees to the quorum's news until there are none.
    pub(crate) fn see_to(self: &Arc<Self>, turn: &mut QuorumDriver<'_>) -> Result<(), String> {
        while let Some(news) = turn.proceed()? {
            match news {
                QuorumUpdate::Committed(offset) => self.wakes.committed(offset),
                QuorumUpdate::Leads { epoch, start_offset } => self.order.elected(epoch, start_offset),
                QuorumUpdate::LostLead => self.stop_leading(),
                QuorumUpdate::Follows { leader, epoch } => self.follow(leader, epoch),
                QuorumUpdate::Interjects { epoch, records } => {
                    self.order.interject(|queued| turn.append_control(queued, epoch, records))?;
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

    fn stop_leading(&self) {
        // A majority was out of reach for about as long as a fetch may take before this node noticed.
        let now = self.world.clock.monotonic_ms();
        self.order.stop_leading(&self.state, now.saturating_sub(self.config.cluster.fetch_timeout_ms));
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

    /// Waits for what comes of a request to another node, and hands that to the quorum.
    fn carry(self: &Arc<Self>, call: Call) {
        let core = self.clone();
        self.runtime.spawn(async move {
            let ended = call.end(&core.replica, &core.log, || core.state.subscribe()).await;
            if core.stopped() {
                return;
            }
            let taken = core.wakes.seeing_to(|| {
                let mut turn = core.replica.turn(&core.log);
                let event = turn.heard(ended)?;
                core.step_in(&mut turn, event)
            });
            if let Err(error) = taken.and_then(|()| core.apply_if_calm()) {
                core.fail(error);
            }
        });
    }
}

/// From the log to the tree and the answers.
impl Core {
    /// Applies what is committed on the caller's thread, if that is cheaper than to wake the applier.
    pub(crate) fn apply_if_calm(self: &Arc<Self>) -> Result<(), String> {
        match self.wakes.to_apply(self.state.announced(), || self.order.is_calm()) {
            None => Ok(()),
            Some(target) => match self.apply(target) {
                // The verdict that is missing wakes the applier.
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
            recipients.tell();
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
                    // What follows takes the lock itself, so it must not be held here: a writer may wait between the two.
                    let applied_end = self.state.read().applied_end;
                    self.after_apply(applied_end);
                    followed?;
                }
            }
        }
    }

    /// After the tree has moved: tells readers of the topic, and begins to take writes once an elected node has the whole log.
    fn after_apply(&self, applied_end: i64) {
        self.state.announce(applied_end);
        let Some(epoch) = self.order.takes_over(applied_end) else { return };
        // Held so that the leadership can't be lost halfway.
        let turn = self.replica.turn(&self.log);
        if !turn.leads(epoch) {
            return;
        }
        let led = self.order.lead(&self.state, epoch, self.log.end());
        drop(turn);
        if let Err(reason) = led {
            self.fail(reason);
        }
    }
}

/// Snapshots, of which one at a time is written or installed.
impl Core {
    /// Writes a snapshot while nobody else writes or installs one.
    pub(crate) fn write_alone<T>(&self, write: impl FnOnce() -> T) -> T {
        let _alone = self.snapshotting.lock();
        write()
    }

    /// Whether another node's snapshot is taking the place of log and tree.
    pub(crate) fn is_installing(&self) -> bool {
        self.installing.load(Ordering::Acquire)
    }

    /// Whether a snapshot that is being written is of no use any more.
    pub(crate) fn gives_up_snapshots(&self) -> bool {
        self.stopped() || self.is_installing()
    }

    /// Begins to put another node's snapshot in the place of log and tree; the quorum is told when that is done.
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

    /// Log, tree and sessions are replaced at one moment under the tree's lock.
    fn install(self: &Arc<Self>, receiver: &SnapshotReceiver) -> Result<Event, String> {
        let Some((snapshot, restored)) = replica::judge(&self.world, receiver)? else {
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

    /// Removes replaced snapshots while the quorum goes on.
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
    async fn what_an_earlier_leadership_decided_is_dropped() {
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
