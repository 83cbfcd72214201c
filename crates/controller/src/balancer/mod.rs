//! The balancer: a task that measures the brokers, runs the placement planner and starts its moves.
//!
//! `tracker` has what it remembers between rounds, `writes` changes the assignments, and `report` describes the
//! progress. Every broker runs the task to learn the disk use for new partitions; only the controller plans.
//!
//! Invariants: no plan is stored. Each round plans from the view, in which a move is an ordinary reassignment, so
//! a new controller continues where the last one stopped. An idle balancer writes nothing.
//! Tested in `compat/cluster/test_scaling.py` and `testing/sim/src/nodes/run/balancing.rs`.
mod report;
mod tracker;
mod writes;

pub use report::{BalanceReport, Progress};

use crate::admin::AdminError;
use crate::controller::Controller;
use crate::placement::{
    self, BrokerUsage, DiskUsage, Goal, NodeState, PlacementView, Plan, PlanInput, Usage,
};
use crate::view::ClusterView;
use base::Mutex;
use std::collections::BTreeMap;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{mpsc, oneshot};
use tokio::task::JoinSet;
use tokio::time::Instant;
use tracker::Tracker;

/// How often disk use is measured while there is nothing to plan.
const DISK_INTERVAL: Duration = Duration::from_secs(30);
/// The longest time between two rounds while work is in progress, or a registered broker does not respond.
const PROGRESS_INTERVAL: Duration = Duration::from_secs(2);
/// The shortest time between two rounds, and between two checks of the view.
const MIN_PAUSE: Duration = Duration::from_millis(100);
/// The pause after a round is this multiple of its duration, up to `MAX_PAUSE`, which limits the CPU use.
const PAUSE_FACTOR: u32 = 3;
const MAX_PAUSE: Duration = Duration::from_secs(3);
/// How many report requests may wait.
const QUERIES_MAX: usize = 16;

/// Requests a broker's disk use and, if the flag is set, its replica sizes. Yields `None` if the broker does not respond.
pub type UsageProbe =
    Box<dyn Fn(i32, bool) -> Pin<Box<dyn Future<Output = Option<BrokerUsage>> + Send>> + Send + Sync>;

struct Query {
    is_dry_run: bool,
    response: oneshot::Sender<BalanceReport>,
}

/// What the balancer shares with request handlers.
#[derive(Default)]
pub(crate) struct BalancerShared {
    /// The last measured disk use.
    pub(crate) disks: Mutex<BTreeMap<i32, DiskUsage>>,
    /// Why brokers could not use the bucket at the same time.
    pub(crate) bucket_errors: Mutex<BTreeMap<i32, String>>,
    /// The replica counts of topics that this node is creating.
    pub(crate) pending: Mutex<PlacementView>,
    progress: Mutex<Progress>,
    queries: Mutex<Option<mpsc::Sender<Query>>>,
}

impl Controller {
    /// Runs the balancer until the future is dropped.
    pub fn run_balancer(&self, probe: UsageProbe) -> Pin<Box<dyn Future<Output = ()> + Send>> {
        let (sender, queries) = mpsc::channel(QUERIES_MAX);
        *self.shared.balancer.queries.lock() = Some(sender);
        let balancer =
            Balancer { controller: self.clone(), probe, tracker: Tracker::default(), cached: None };
        Box::pin(balancer.run(queries))
    }

    /// The progress as of the last round. It is zero on every node except the controller.
    pub fn balance_progress(&self) -> Progress {
        self.shared.balancer.progress.lock().clone()
    }

    /// Describes the running and planned moves, or with `is_dry_run` what a balancing run would do.
    ///
    /// # Errors
    /// `NOT_CONTROLLER` if this node is not the controller, or too many requests are waiting.
    pub async fn balance_report(&self, is_dry_run: bool) -> Result<BalanceReport, AdminError> {
        let queries = self.shared.balancer.queries.lock().clone().filter(|_| self.is_active());
        let (response, report) = oneshot::channel();
        let sent = queries.ok_or(AdminError::NotController)?.try_send(Query { is_dry_run, response });
        sent.map_err(|_| AdminError::Unavailable("the balancer is busy; try again".to_owned()))?;
        report.await.map_err(|_| AdminError::NotController)
    }
}

/// The parts of the view whose change starts a round early.
#[derive(PartialEq)]
struct Trigger {
    placement: Arc<PlacementView>,
    brokers: (i32, usize),
    controller: (Option<i32>, i32),
    settings: settings::BalancerSettings,
}

impl Trigger {
    fn of(view: &ClusterView) -> Trigger {
        Trigger {
            placement: view.placement.clone(),
            brokers: (view.registrations, view.brokers.len()),
            controller: (view.controller, view.controller_epoch),
            settings: view.broker_config.balancer.clone(),
        }
    }
}

fn goal(view: &ClusterView) -> Goal {
    let balances = view.broker_config.balancer.enable || view.placement.is_balance_requested();
    if balances { Goal::Balance } else { Goal::Drain }
}

/// Whether a drain, a requested run or a reassignment is unfinished.
fn has_work(view: &ClusterView) -> bool {
    let is_draining = |id: &i32| view.node_state(*id) == NodeState::Draining && !view.is_drained(*id);
    view.placement.reassignments > 0
        || view.placement.is_balance_requested()
        || view.placement.states.keys().any(is_draining)
}

struct Balancer {
    controller: Controller,
    probe: UsageProbe,
    tracker: Tracker,
    /// The last report, with what it was computed from and when.
    cached: Option<(Trigger, Instant, BalanceReport)>,
}

impl Balancer {
    async fn run(mut self, mut queries: mpsc::Receiver<Query>) {
        let mut views = self.controller.subscribe();
        let (mut last_trigger, mut last_round, mut pause) = (None, Instant::now(), MIN_PAUSE);
        // A broker can register before it responds, and its first response does not change the view.
        let mut lacks_response = false;
        loop {
            let view = views.borrow_and_update().clone();
            let is_controller = self.is_controller(&view);
            let plans = is_controller && (has_work(&view) || goal(&view) == Goal::Balance);
            match is_controller {
                true => self.tracker.observe_brokers(&view, self.now_ms()),
                false => self.tracker = Tracker::default(),
            }
            if !plans && last_trigger.take().is_some() {
                self.tracker.observe_reassignments(&view, &Usage::default(), self.now_ms());
                *self.controller.shared.balancer.progress.lock() = Progress::default();
            }
            let trigger = plans.then(|| Trigger::of(&view));
            let interval =
                Duration::from_millis(view.broker_config.balancer.interval_ms.unsigned_abs().into());
            let due = last_round
                + match plans {
                    false => DISK_INTERVAL,
                    true if trigger != last_trigger => pause,
                    true if has_work(&view) || lacks_response => interval.min(PROGRESS_INTERVAL).max(pause),
                    true => interval.max(pause),
                };
            let (started, broker_count) = (Instant::now(), view.brokers.len());
            drop(view);
            if started >= due {
                if plans {
                    self.round().await;
                    lacks_response = self.controller.shared.balancer.disks.lock().len() < broker_count;
                    pause = (started.elapsed() * PAUSE_FACTOR).clamp(MIN_PAUSE, MAX_PAUSE);
                } else if broker_count > 1 {
                    self.measure(false).await;
                }
                (last_trigger, last_round) = (trigger, Instant::now());
                continue;
            }
            let changed = async {
                tokio::time::sleep(MIN_PAUSE).await;
                views.changed().await
            };
            tokio::select! {
                biased;
                Some(query) = queries.recv() => self.respond(query).await,
                () = tokio::time::sleep_until(due) => {}
                // The sender lives in the controller, so waiting cannot fail.
                _ = changed => {}
            }
        }
    }

    fn is_controller(&self, view: &ClusterView) -> bool {
        view.controller == Some(self.controller.node_id())
    }

    fn now_ms(&self) -> u64 {
        self.controller.shared.options.world.clock.monotonic_ms()
    }

    async fn round(&mut self) {
        let Some((input, plan, report)) = self.evaluate(false).await else { return };
        let previous =
            std::mem::replace(&mut *self.controller.shared.balancer.progress.lock(), report.progress.clone());
        report.log_changes(&previous);
        match writes::execute(&self.controller, &input, &plan, &mut self.tracker).await {
            Ok(()) => {}
            Err(error) => tracing::info!(%error, "cannot write the balancer's changes; retrying"),
        }
    }

    async fn respond(&mut self, Query { is_dry_run, response }: Query) {
        let current = Trigger::of(&self.controller.view());
        let report = match &self.cached {
            _ if response.is_closed() => None,
            Some((trigger, at, report))
                if !is_dry_run && *trigger == current && at.elapsed() < PROGRESS_INTERVAL =>
            {
                Some(report.clone())
            }
            _ => self.evaluate(is_dry_run).await.map(|(.., report)| report),
        };
        if let Some(report) = report {
            // The client may have disconnected.
            let _ = response.send(report);
        }
    }

    /// Measures and plans. Returns `None` if this node is no longer the controller.
    async fn evaluate(&mut self, is_dry_run: bool) -> Option<(PlanInput, Plan, BalanceReport)> {
        let view = self.controller.view();
        let goal = if is_dry_run { Goal::Balance } else { goal(&view) };
        // The view is older than the sizes, so a move that completes in between still counts against its target.
        let reports = self.measure(goal == Goal::Balance || has_work(&view)).await;
        if !self.is_controller(&view) || !self.controller.is_active() {
            return None;
        }
        let (mut tracker, now_ms) = (std::mem::take(&mut self.tracker), self.now_ms());
        let compute = move || {
            let mut usage = Usage::default();
            reports.into_iter().for_each(|(id, report)| usage.add(&view, id, report));
            tracker.observe_brokers(&view, now_ms);
            tracker.observe_reassignments(&view, &usage, now_ms);
            let mut input = tracker.plan_input(view, usage, goal, now_ms);
            if is_dry_run {
                // The request that starts a real run also ends all cooldowns.
                input.cooldowns.clear();
            }
            let plan = placement::plan(&input);
            let report = BalanceReport::new(&input, &plan, &tracker, now_ms);
            (tracker, input, plan, report)
        };
        let (tracker, input, plan, report) =
            self.controller.shared.options.world.workers.blocking(compute).await.ok()?;
        self.tracker = tracker;
        if !is_dry_run {
            self.cached = Some((Trigger::of(&input.view), Instant::now(), report.clone()));
        }
        Some((input, plan, report))
    }

    async fn measure(&self, with_sizes: bool) -> BTreeMap<i32, BrokerUsage> {
        let (view, mut probes) = (self.controller.view(), JoinSet::new());
        for &id in view.brokers.keys() {
            let probe = (self.probe)(id, with_sizes);
            probes.spawn(base::boxed(async move { Some((id, probe.await?)) }));
        }
        let mut reports = BTreeMap::new();
        while let Some(report) = probes.join_next().await {
            reports.extend(report.ok().flatten());
        }
        *self.controller.shared.balancer.disks.lock() =
            reports.iter().map(|(id, report)| (*id, report.disk)).collect();
        *self.controller.shared.balancer.bucket_errors.lock() =
            reports.iter().filter_map(|(id, report)| Some((*id, report.bucket_error.clone()?))).collect();
        reports
    }
}
