//! The controller's event loop for one coordination session: it follows the tree, publishes views and, while
//! elected, reconciles them.
//!
//! Invariants: a disconnected session is kept and retried, because it owns ephemeral znodes. An expired
//! session is abandoned at once, with every decision made in it. Actions and requests run sequentially in one
//! task, each on the newest view. Tested in `crates/controller/tests/brokers`.
use crate::admin::{AdminError, protect_user_znodes, remove_expired};
use crate::config::ConfigValue;
use crate::controller::Shared;
use crate::election::ElectionContext;
use crate::executor::{Executor, delete};
use crate::fenced_writes::{Done, FencedSession};
use crate::layout::{self, OfflineReplicas};
use crate::reconcile::{Action, Scope, actions};
use crate::registration::{create_if_absent, create_persistent_paths, register_znodes_topic};
use crate::view::ClusterView;
use crate::view_builder::ViewBuilder;
use crate::warnings::Warnings;
use ensemble::{Coordinator, CoordinatorError};
use log::id::random_id;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{mpsc, oneshot, watch};
use tokio::task::JoinSet;
use tokio::time::Instant;

/// The backoff before retrying while the session is disconnected.
const RETRY_MS: u64 = 50;
/// The pause before a pending controller election or resignation is attempted.
const ELECTION_CHECK_MS: u64 = 500;
/// The first check for imbalance follows the election by this time, as Kafka has it.
const FIRST_BALANCE_CHECK_MS: u64 = 5_000;
/// The number of rounds of a controlled shutdown before the remaining partitions are reported.
const SHUTDOWN_ROUNDS: usize = 5;
/// How long each round waits for its writes to appear in the view.
const SHUTDOWN_ROUND_MS: u64 = 50;

/// How many of a broker's partitions others may lead, in percent.
const IMBALANCE_KEY: &str = "leader.imbalance.per.broker.percentage";

/// The maximum number of attempts at duties that recur unchanged.
const ATTEMPTS_MAX: usize = 5;

/// Partitions by topic and number.
pub(crate) type Partitions = Vec<(Arc<str>, i32)>;

/// A request that only the active controller can handle.
pub(crate) enum Command {
    /// A broker is about to stop.
    ControlledShutdown {
        broker: i32,
        /// Its epoch, or -1 if unspecified.
        epoch: i64,
        /// Receives the partitions that it still leads.
        reply: oneshot::Sender<Result<Partitions, AdminError>>,
    },
}

/// The state of one session.
struct EventLoop<'a> {
    shared: &'a Shared,
    coordinator: Arc<dyn Coordinator>,
    follower: ViewBuilder,
    /// The version of /controller_epoch under which this node was elected.
    elected: Option<i32>,
    /// The changes for which duties have not been computed yet.
    scope: Scope,
    /// Brokers that are shutting down, with their broker epochs.
    leaving: BTreeMap<i32, i64>,
    /// The nodes that were draining or in maintenance in the last turn.
    inactive: Vec<i32>,
    /// Whether views are published. The first ones still show leaders from earlier sessions.
    publishes: bool,
    next_balance_check: Instant,
    /// When to look for delegation tokens that have expired.
    next_token_check: Instant,
    warnings: Warnings,
    /// The replicas that this broker can't serve.
    offline: watch::Receiver<OfflineReplicas>,
    /// Its replicas that have no space for new records.
    full: watch::Receiver<OfflineReplicas>,
}

impl Shared {
    /// Runs one session until it ends.
    pub(crate) async fn live(
        self: &Arc<Shared>,
        coordinator: Arc<dyn Coordinator>,
        commands: &mut mpsc::Receiver<Command>,
    ) -> Result<(), CoordinatorError> {
        let session = coordinator.clone();
        let mut live = tokio::select! {
            started = EventLoop::start(self, coordinator) => started?,
            () = session.closed() => return Err(CoordinatorError::SessionExpired),
        };
        // Reading the tree does not yield, and can take longer than the lease lasts, so the renewal needs its own task.
        let mut renewal = JoinSet::new();
        let (shared, leased) = (self.clone(), session.clone());
        renewal.spawn(base::boxed(async move { shared.keep_lease(&*leased).await }));
        let (shared, synced) = (self.clone(), session.clone());
        renewal.spawn(base::boxed(async move { shared.sync_on_request(&*synced).await }));
        let ended = tokio::select! {
            ended = live.run(commands) => ended,
            // Work in progress is useless once the session has ended.
            () = session.closed() => Err(CoordinatorError::SessionExpired),
        };
        // The caller ends the lease, and no renewal may follow that.
        renewal.shutdown().await;
        ended
    }
}

impl<'a> EventLoop<'a> {
    /// Registers this broker, retrying while the session is only disconnected. Every step is idempotent.
    async fn start(
        shared: &'a Shared,
        coordinator: Arc<dyn Coordinator>,
    ) -> Result<EventLoop<'a>, CoordinatorError> {
        loop {
            match EventLoop::try_start(shared, coordinator.clone()).await {
                Err(CoordinatorError::ConnectionLost) => {
                    tokio::time::sleep(Duration::from_millis(RETRY_MS)).await;
                }
                other => return other,
            }
        }
    }

    async fn try_start(
        shared: &'a Shared,
        coordinator: Arc<dyn Coordinator>,
    ) -> Result<EventLoop<'a>, CoordinatorError> {
        let config = &shared.options.config;
        coordinator.sync().await?;
        create_persistent_paths(&*coordinator).await?;
        if config.has_logins() {
            protect_user_znodes(&*coordinator, &*shared.options.world.random).await?;
        }
        if config.access.protects_znodes {
            for path in layout::protected_parents() {
                create_if_absent(&*coordinator, &path, None).await?;
            }
        }
        shared.agree_on_cluster_id(&*coordinator).await?;
        shared.check_level(&*coordinator).await?;
        register_znodes_topic(&*coordinator, config.node_id, random_id(&*shared.options.world.random))
            .await?;
        shared.register_broker(&*coordinator).await?;
        let elected = shared.try_become_controller(&*coordinator).await?;
        if elected.is_some() {
            shared.purge_config_changes(&*coordinator).await?;
        }
        let follower = ViewBuilder::start(config.node_id, config.clone(), coordinator.clone()).await?;
        let mut live = EventLoop {
            shared,
            coordinator,
            follower,
            elected: None,
            scope: Scope::All,
            leaving: BTreeMap::new(),
            inactive: Vec::new(),
            publishes: false,
            next_balance_check: Instant::now(),
            next_token_check: Instant::now(),
            warnings: Warnings::new(shared.options.world.problems.clone()),
            offline: shared.offline.subscribe(),
            full: shared.full.subscribe(),
        };
        live.set_elected(elected);
        Ok(live)
    }

    async fn run(&mut self, commands: &mut mpsc::Receiver<Command>) -> Result<(), CoordinatorError> {
        loop {
            match self.turn(commands).await {
                Ok(true) => {}
                Ok(false) => return Ok(()),
                Err(CoordinatorError::ConnectionLost) => {
                    // The outcome of the writes in flight is unknown, so recompute everything from the tree.
                    self.scope = Scope::All;
                    tokio::time::sleep(Duration::from_millis(RETRY_MS)).await;
                }
                Err(error) => return Err(error),
            }
        }
    }

    /// Performs pending work and waits for the next event. Returns false if the session has ended.
    async fn turn(&mut self, commands: &mut mpsc::Receiver<Command>) -> Result<bool, CoordinatorError> {
        self.maintain_registration().await?;
        if self.process_pending().await? == Done::Deposed {
            return Ok(true);
        }
        // While events keep arriving, nothing below waits, and the tasks that the new view has woken may be queued on this thread.
        tokio::task::yield_now().await;
        let is_vacant = self.follower.current_view().controller.is_none();
        let is_misplaced = if self.should_yield() { self.elected.is_some() } else { is_vacant };
        self.note_resumed_nodes();
        let balances = self.elected.is_some()
            && self.follower.current_view().broker_config.replication.auto_leader_rebalance_enable;
        let has_tokens =
            self.elected.is_some() && self.follower.current_view().access.tokens().next().is_some();
        tokio::select! {
            followed = self.follower.follow() => return followed,
            // The sender lives in `shared`, so waiting can't fail. The next iteration publishes the change.
            _ = self.offline.changed() => {}
            _ = self.full.changed() => {}
            // The event that requires an election or a resignation may have been consumed during this turn.
            () = tokio::time::sleep(Duration::from_millis(ELECTION_CHECK_MS)), if is_misplaced => {}
            Some(command) = commands.recv() => self.handle_command(command).await?,
            () = tokio::time::sleep_until(self.next_balance_check), if balances => self.balance().await?,
            () = tokio::time::sleep_until(self.next_token_check), if has_tokens => self.check_tokens().await?,
            () = tokio::time::sleep_until(self.warnings.next_check), if self.elected.is_some() => {
                self.warnings.check(self.follower.current_view());
            }
        }
        Ok(true)
    }

    /// Registers again if the registration was deleted, and runs for controller if there is none.
    async fn maintain_registration(&mut self) -> Result<(), CoordinatorError> {
        let node_id = self.shared.options.config.node_id;
        if !self.follower.current_view().brokers.contains_key(&node_id) {
            self.shared.register_broker(&*self.coordinator).await?;
            self.follower.catch_up().await?;
        }
        let is_outdated = self.follower.current_view().brokers.get(&node_id).is_some_and(|registered| {
            registered.offline != *self.offline.borrow_and_update()
                || registered.full != *self.full.borrow_and_update()
        });
        if is_outdated {
            self.shared.renew_registration(&*self.coordinator).await?;
            self.follower.catch_up().await?;
        }
        match self.follower.current_view().controller {
            Some(id) if id != node_id => {
                if self.elected.is_some() {
                    self.set_elected(None);
                }
            }
            Some(_) if self.elected.is_some() => {}
            None if self.should_yield() => {
                if self.elected.is_some() {
                    self.set_elected(None);
                }
            }
            // There is no controller, or this node was elected but the response was lost.
            _ => {
                let elected = self.shared.try_become_controller(&*self.coordinator).await?;
                if elected != self.elected {
                    self.set_elected(elected);
                }
                self.follower.catch_up().await?;
            }
        }
        if let Some(executor) = self.executor().filter(|_| self.should_yield()) {
            tracing::info!("resigning as controller: this node is draining or in maintenance");
            executor.guarded.together(vec![delete(layout::CONTROLLER.to_owned())]).await?;
            // The next turn sees the deletion, and stands for election if the other brokers have left by then.
            self.set_elected(None);
        }
        Ok(())
    }

    /// Whether this node is draining or in maintenance, and another broker can be the controller.
    fn should_yield(&self) -> bool {
        let view = self.follower.current_view();
        view.avoids_leadership(self.node_id()) && view.brokers.keys().any(|id| !view.avoids_leadership(*id))
    }

    /// Returns leaderships to a resumed node without waiting for the periodic check.
    fn note_resumed_nodes(&mut self) {
        let view = self.follower.current_view();
        if self.inactive.iter().any(|id| !view.avoids_leadership(*id)) {
            self.next_balance_check = Instant::now();
        }
        self.inactive =
            view.placement.states.keys().copied().filter(|id| view.avoids_leadership(*id)).collect();
    }

    fn set_elected(&mut self, elected: Option<i32>) {
        let was = self.elected.is_some();
        self.elected = elected;
        self.scope = Scope::All;
        self.next_balance_check = Instant::now() + Duration::from_millis(FIRST_BALANCE_CHECK_MS);
        self.leaving.clear();
        self.warnings.clear_problems();
        match (was, elected.is_some()) {
            (false, true) => tracing::info!("this broker is the controller now"),
            (true, false) => tracing::info!("another broker is the controller now"),
            _ => {}
        }
    }

    /// Publishes the view and, as the controller, performs its duties until none are left or this node is deposed.
    async fn process_pending(&mut self) -> Result<Done, CoordinatorError> {
        let (mut last, mut attempts) = ((Vec::new(), -1), 0);
        loop {
            self.merge_scope();
            let view = self.follower.view();
            let leaving = self.leaving();
            let scope = std::mem::replace(&mut self.scope, Scope::nothing());
            let todo = if self.elected.is_some() { actions(&view, &leaving, &scope) } else { Vec::new() };
            // A duty that recurs unchanged was rejected. It may have conflicted with another write, so it is retried a limited
            // number of times.
            let pending_work = (todo, view.registrations);
            attempts = if pending_work == last { attempts + 1 } else { 1 };
            let is_done = pending_work.0.is_empty() || attempts > ATTEMPTS_MAX;
            self.publish(&view, is_done);
            let Some(executor) = self.executor().filter(|_| !is_done) else { return Ok(Done::Settled) };
            let done = executor.execute(&view, &pending_work.0).await?;
            self.follower.catch_up().await?;
            let unclean = pending_work.0.iter().filter_map(|action| match action {
                Action::Write(next) if next.is_unclean_election(&view) => Some(next),
                _ => None,
            });
            self.shared.record_unclean_elections(unclean, self.follower.current_view());
            if done == Done::Deposed {
                self.set_elected(None);
                return Ok(Done::Deposed);
            }
            last = pending_work;
        }
    }

    fn merge_scope(&mut self) {
        match (self.follower.take_changed(), &mut self.scope) {
            (Scope::All, scope) => *scope = Scope::All,
            (Scope::Topics(new), Scope::Topics(known)) => known.extend(new),
            (Scope::Topics(_), Scope::All) => {}
        }
    }

    /// Publishes the view. The first view of a session is delayed until this broker leads only partitions that were given to its
    /// current incarnation, so that it becomes leader once per start. On the controller, it is delayed until the duties are done.
    fn publish(&mut self, view: &Arc<ClusterView>, is_done: bool) {
        let is_controller = self.elected.is_some();
        if !self.publishes {
            self.publishes = if is_controller { is_done } else { !is_stale_leader(view, self.node_id()) };
        }
        if self.publishes {
            self.shared.view.send_replace(view.clone());
        }
    }

    fn node_id(&self) -> i32 {
        self.shared.options.config.node_id
    }

    fn executor(&self) -> Option<Executor<'a>> {
        let epoch_version = self.elected?;
        let guarded = FencedSession::new(self.coordinator.clone(), epoch_version);
        Some(Executor { guarded, random: &*self.shared.options.world.random })
    }

    /// The brokers that are shutting down, except those that have registered again.
    fn leaving(&mut self) -> BTreeSet<i32> {
        let brokers = &self.follower.current_view().brokers;
        self.leaving.retain(|id, epoch| brokers.get(id).is_some_and(|broker| broker.epoch == *epoch));
        self.leaving.keys().copied().collect()
    }

    /// Gives leaderships back to preferred leaders where brokers lead too few of theirs.
    async fn balance(&mut self) -> Result<(), CoordinatorError> {
        let view = self.follower.view();
        let settings = &view.broker_config.replication;
        let interval = settings.leader_imbalance_check_interval_seconds.max(1).unsigned_abs();
        self.next_balance_check = Instant::now() + Duration::from_secs(interval);
        let leaving = self.leaving();
        let electorate = ElectionContext { view: &view, leaving: &leaving };
        // This is a Kafka 3 key. Kafka 4.0 moves every partition back, so the percentage applies only if it is set explicitly.
        let tolerated = match view.broker_config.file_value(IMBALANCE_KEY) {
            Some(_) => settings.leader_imbalance_per_broker_percentage,
            None => 0,
        };
        let states = electorate.imbalanced(tolerated);
        let Some(executor) = self.executor().filter(|_| !states.is_empty()) else { return Ok(()) };
        tracing::info!(partitions = states.len(), "electing preferred leaders");
        if executor.write_states(&view, states.iter()).await? == Done::Deposed {
            self.set_elected(None);
        }
        self.follower.catch_up().await
    }

    /// Removes expired delegation tokens. They already cannot be used to authenticate.
    async fn check_tokens(&mut self) -> Result<(), CoordinatorError> {
        let view = self.follower.view();
        let interval_ms = match view.broker_config.value("delegation.token.expiry.check.interval.ms") {
            Some(ConfigValue::Long(ms)) => ms.max(1).unsigned_abs(),
            _ => 1,
        };
        self.next_token_check = Instant::now() + Duration::from_millis(interval_ms);
        let now_ms = self.shared.options.world.clock.expiry_ms();
        let removed = remove_expired(&*self.coordinator, view.access.tokens(), now_ms).await?;
        if removed > 0 {
            tracing::info!(removed, "delegation tokens have expired");
        }
        Ok(())
    }

    async fn handle_command(&mut self, command: Command) -> Result<(), CoordinatorError> {
        let Command::ControlledShutdown { broker, epoch, reply } = command;
        let response = match self.controlled_shutdown(broker, epoch).await {
            Ok(response) => response,
            Err(error) => {
                // The send fails only if the caller has stopped waiting; the same holds below.
                let _ = reply.send(Err(AdminError::from(error.clone())));
                return Err(error);
            }
        };
        let _ = reply.send(response);
        Ok(())
    }

    async fn controlled_shutdown(
        &mut self,
        broker: i32,
        given: i64,
    ) -> Result<Result<Partitions, AdminError>, CoordinatorError> {
        self.follower.catch_up().await?;
        if self.elected.is_none() {
            return Ok(Err(AdminError::NotController));
        }
        let Some(registered) = self.follower.current_view().brokers.get(&broker).map(|broker| broker.epoch)
        else {
            return Ok(Err(AdminError::BrokerNotAvailable(broker)));
        };
        if given != -1 && given != registered {
            return Ok(Err(AdminError::StaleBrokerEpoch { broker, given, registered }));
        }
        self.leaving.insert(broker, registered);
        let mut remaining = Vec::new();
        for _ in 0..SHUTDOWN_ROUNDS {
            let view = self.follower.view();
            let leaving = self.leaving();
            let departure = ElectionContext { view: &view, leaving: &leaving }.departure(broker);
            remaining = departure.remaining;
            let Some(executor) = self.executor() else { return Ok(Err(AdminError::NotController)) };
            if departure.states.is_empty() {
                break;
            }
            remaining.extend(
                departure
                    .states
                    .iter()
                    .filter(|next| {
                        view.partition(&next.topic, next.partition).is_some_and(|p| p.leader == broker)
                    })
                    .map(|next| (next.topic.clone(), next.partition)),
            );
            if executor.write_states(&view, departure.states.iter()).await? == Done::Deposed {
                self.set_elected(None);
                return Ok(Err(AdminError::NotController));
            }
            let round = Duration::from_millis(SHUTDOWN_ROUND_MS);
            // The next round uses the view as it is by then.
            let _ = tokio::time::timeout(round, self.follower.follow()).await;
        }
        tracing::info!(
            broker,
            remaining = remaining.len(),
            "moved partition leadership for a controlled shutdown"
        );
        Ok(Ok(remaining))
    }
}

/// Whether a broker is shown as a leader that it was only in an earlier incarnation.
fn is_stale_leader(view: &ClusterView, node_id: i32) -> bool {
    let Some(broker) = view.brokers.get(&node_id) else { return true };
    let partitions = view.topics.values().flat_map(|topic| &topic.partitions);
    partitions.into_iter().any(|partition| partition.leader == node_id && partition.state_zxid < broker.epoch)
}
