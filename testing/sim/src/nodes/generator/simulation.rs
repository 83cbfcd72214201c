//! The clusters of a generated run, what the operator knows about them, and the passing of time.
//!
//! Invariant: one step runs at a time. Only faults, a steady producer, the long-running applications, sessions and a clone continue
//! beside later steps.
use super::Options;
use super::balancing::Balancing;
use super::client::Client;
use super::long_running::Applications;
use super::model::{Check, Incarnation, Model, WriteId};
use super::restores::Backup;
use super::sessions::Session;
use super::steps::{Setup, TopicName};
use super::tree_restores::Snapshot;
use crate::nodes::bucket::Objects;
use crate::nodes::hosts::{Exit, Hosts};
use crate::nodes::network::{Network, NetworkConditions, Run, SimPeers};
use crate::nodes::plan::{Fault, Plan, TieringSettings};
use crate::nodes::process::{Process, WALL_MS};
use crate::nodes::random::SeededRandom;
use crate::nodes::trace::Trace;
use controller::ClusterLevel;
use controller::link::LinkState;
use futures_util::future::LocalBoxFuture;
use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::pin::{Pin, pin};
use std::rc::Rc;
use std::task::{Context, Poll, Waker};
use std::time::Duration;

/// The true time at the start. Zxids and producer IDs depend on the clock only after 2024.
pub(super) const EPOCH_MS: i64 = WALL_MS + 100_000_000_000;
pub(super) const CLUSTER_NAMES: [&str; 2] = ["east", "west"];
/// The most by which a clock runs too fast or too slow, per mille. It is corrected every second, as by NTP.
const DRIFT_MAX: u64 = 30;
/// How far a clock can be off before that.
const CLOCK_ERROR_MS: u64 = 100;

/// Idle nodes cost CPU time for each timer, so these are longer than in the scripted scenarios.
const SETTINGS: [(&str, &str); 23] = [
    ("zookeeper.session.timeout.ms", "3000"),
    ("replica.lag.time.max.ms", "2000"),
    ("replica.fetch.wait.max.ms", "500"),
    ("replica.socket.timeout.ms", "2000"),
    ("replica.high.watermark.checkpoint.interval.ms", "2000"),
    // The default, so that a short interval does not hide a log start offset that is stored too late.
    ("log.flush.start.offset.checkpoint.interval.ms", "60000"),
    ("log.dir.ballast.bytes", "65536"),
    ("log.scrub.interval.ms", "20000"),
    ("log.initial.task.delay.ms", "200"),
    ("log.retention.check.interval.ms", "500"),
    ("log.segment.delete.delay.ms", "100"),
    ("log.cleaner.backoff.ms", "400"),
    ("log.cleaner.dedupe.buffer.size", "1100000"),
    ("offsets.retention.minutes", "525600"),
    ("offsets.topic.num.partitions", "1"),
    ("transaction.state.log.num.partitions", "1"),
    ("transaction.abort.timed.out.transaction.cleanup.interval.ms", "1000"),
    ("group.initial.rebalance.delay.ms", "0"),
    ("group.min.session.timeout.ms", "1000"),
    ("share.coordinator.state.topic.num.partitions", "1"),
    ("share.coordinator.state.topic.prune.interval.ms", "300000"),
    ("remote.log.manager.task.interval.ms", "400"),
    ("remote.backup.interval.ms", "5000"),
];

/// The run cannot continue after the violation that was just reported.
pub(super) struct Ended;

/// What the simulator knows about a cluster from its own actions and from the operator's commands.
#[derive(Default)]
pub(super) struct Cluster {
    /// Since when it has had no fault and has recovered from the earlier ones.
    pub(super) calm_since_ms: Option<u64>,
    pub(super) link: Option<LinkState>,
    /// Whether it has ever ordered the writes.
    pub(super) was_active: bool,
    /// The topics in which the long-running applications may have left a transaction open here at a failover.
    pub(super) abandoned_topics: BTreeSet<TopicName>,
    /// The topics whose deletion it was asked to forward. A replica that was down can still have the directory of such a copy.
    pub(super) deleted_copies: BTreeSet<Incarnation>,
    /// When it last became the active cluster. A link may have copied old records to it until then.
    pub(super) activated_ms: u64,
    /// Whether a step has given it a reason to report lost or set-aside records.
    pub(super) may_report_losses: bool,
    /// Whether a step has given it a reason to require a take-over of its bucket.
    pub(super) may_need_take_over: bool,
    /// The node that may have lost records since the cluster was last healthy.
    pub(super) degraded_node: Option<usize>,
    /// The nodes whose removal from the voters was requested, until they are added again.
    pub(super) removed_voters: BTreeSet<usize>,
    pub(super) balancing: Balancing,
}

/// What the simulator knows about the link that copies from the active cluster or writes back to the other one.
#[derive(Default)]
pub(super) struct KnownLink {
    pub(super) is_paused: bool,
    pub(super) is_throttled: bool,
    pub(super) writes_back: bool,
    /// Whether a promotion or a demotion was sent, and the operator has not read its result yet.
    pub(super) is_switching: bool,
    pub(super) has_local_groups: bool,
    pub(super) delete_delay_ms: u64,
    /// Whether an application has deleted a topic or records since the link began, or the status has named an obstacle.
    pub(super) has_accident: bool,
    /// See [`super::judge::Failover`].
    pub(super) late_topics: BTreeSet<TopicName>,
    pub(super) is_of_one_history: bool,
    pub(super) offsets_copied_ms: u64,
    /// The topics that the standby may have had when the link began, and that the source may have lacked or the link did not select.
    pub(super) own_topics: Vec<TopicName>,
}

pub(super) struct Simulation {
    /// The cluster that a steady producer uses, and its task. It is dropped before the clients' runtime.
    pub(super) producer: Option<(usize, LocalBoxFuture<'static, ()>)>,
    /// They are dropped before that runtime too.
    pub(super) applications: Option<Applications>,
    /// Whether they were ended in the middle of their work.
    pub(super) has_abandoned_transactions: bool,
    pub(super) sessions: Vec<Session>,
    pub(super) setup: Setup,
    pub(super) hosts: Hosts,
    pub(super) model: Rc<RefCell<Model>>,
    pub(super) clusters: [Cluster; 2],
    /// The cluster that orders the writes.
    pub(super) active: usize,
    pub(super) link: KnownLink,
    pub(super) is_link_cut: bool,
    /// When the last cut of the link ended.
    pub(super) link_restored_ms: u64,
    /// It is discarded when a link starts, ends or changes the active cluster.
    pub(super) backup: Option<Backup>,
    pub(super) bucket_backup: Option<Objects>,
    /// The nodes and partitions that had each record when its object was lost.
    pub(super) local_copies: BTreeMap<WriteId, Vec<(usize, usize)>>,
    pub(super) snapshot: Option<Snapshot>,
    /// A started volume snapshot of a standalone node. It reaches only the bucket.
    pub(super) clone: Option<Process>,
    /// The node whose clock is wrong, and by how much.
    pub(super) wrong_clock: Option<(usize, i64)>,
    pub(super) has_had_wrong_clock: bool,
    /// The problems that the operator has seen since the last restore.
    pub(super) problems_seen: Vec<String>,
    /// The topics that a restore of the znodes has removed, and whose directories remain.
    pub(super) stray_topics: BTreeMap<TopicName, Incarnation>,
    /// Whether a partition may have fewer replicas than there are nodes.
    pub(super) has_reassigned: bool,
    /// The nodes that may exit or take a replica offline, because a write or an fsync fails.
    pub(super) failing_disks: BTreeSet<usize>,
    /// The node whose files have flipped bits.
    pub(super) corrupt_node: Option<usize>,
    /// When an application last changed something.
    pub(super) changed_ms: u64,
    /// Whether `cleanup.policy=delete` was ever requested for the compacted topic.
    pub(super) has_ended_compaction: bool,
    /// The topic whose change to `cleanup.policy=delete` the current link has copied.
    pub(super) followed_compaction_end: Option<Incarnation>,
    /// Until when a transaction may be open.
    pub(super) transactions_until_ms: u64,
    /// The time that was skipped while all nodes were down.
    pub(super) downtime_ms: u64,
    clients: u32,
}

fn plan_of(setup: &Setup, rng: &mut SeededRandom) -> Plan {
    use Fault::{CutOff, CutOneWay, DieWriting, Isolate, Kill, Pause, Stop};
    let mut plan = Plan::fault_free(2 * setup.nodes);
    plan.nodes = setup.nodes;
    plan.faults = vec![Kill, DieWriting, Stop, Pause, CutOneWay, Isolate, CutOff];
    plan.fault_every_ms = 500;
    plan.fair = NetworkConditions::fair((1, rng.between(1, 6)));
    plan.faulty = NetworkConditions {
        late_per_mille: 20,
        late_ms: 400,
        reset_per_mille: 10,
        again_per_mille: 50,
        ..plan.fair.clone()
    };
    let settings = &mut plan.settings;
    (settings.voters, settings.has_two_clusters) = (setup.nodes - (setup.nodes + 1) % 2, setup.two_clusters);
    (settings.durable, settings.election_ms, settings.tick_ms) = (setup.fsync, 500, 500);
    (settings.snapshot_every, settings.pipelines_fetches) = (rng.between(50, 1_000), rng.chance(500));
    settings.has_default_replication = setup.default_replication;
    settings.wall_skew_ms.fill(EPOCH_MS - WALL_MS);
    let tiering = TieringSettings::of(rng, plan.scenario);
    settings.tiering = setup.bucket.then_some(tiering);
    settings.overrides = SETTINGS.to_vec();
    // By default, the daily check of the bucket is too late to prevent a loss.
    let sweep_interval_ms = if setup.frequent_sweeps { "500" } else { "86400000" };
    settings.overrides.push(("remote.log.sweep.interval.ms", sweep_interval_ms));
    let session_timeout_ms = if setup.long_sessions { "60000" } else { "1000" };
    settings.overrides.push(("group.consumer.session.timeout.ms", session_timeout_ms));
    settings.wall_skew_ms[setup.nodes..].iter_mut().for_each(|ms| *ms += setup.skew_ms.unwrap_or(0));
    for drift in settings.drift_per_mille.iter_mut().filter(|_| setup.drift) {
        *drift = rng.between(0, 2 * DRIFT_MAX) as i64 - DRIFT_MAX as i64;
    }
    settings.overrides.extend(setup.two_log_dirs.then_some(("log.dirs", "/data,/data2")));
    plan
}

/// Starts `work` in a node's process. The result is `None` if the process ends first, or after this time.
pub(super) fn run_in<T: Send + 'static>(
    process: &Process,
    ms: u64,
    work: impl Future<Output = T> + Send + 'static,
) -> LocalBoxFuture<'static, Option<T>> {
    let (sender, receiver) = tokio::sync::oneshot::channel();
    process.spawn(async move {
        // The client may have given up.
        let _gone = sender.send(work.await);
    });
    Box::pin(async move { tokio::time::timeout(Duration::from_millis(ms), receiver).await.ok()?.ok() })
}

impl Simulation {
    pub(super) fn new(setup: Setup, options: Options) -> Simulation {
        let mut rng = SeededRandom::new(setup.seed);
        let plan = plan_of(&setup, &mut rng.fork());
        let network = Network::new(rng.fork(), plan.fair.clone(), options.mutant, Trace::new(options.loud));
        let mut hosts = Hosts::new(plan, rng, network);
        let level = setup.level.map_or(ClusterLevel::CURRENT, ClusterLevel);
        hosts.all.iter_mut().for_each(|host| host.level = level);
        let model = Model::new(CLOCK_ERROR_MS + setup.skew_ms.unwrap_or(0).unsigned_abs());
        Simulation {
            producer: None,
            applications: None,
            has_abandoned_transactions: false,
            sessions: Vec::new(),
            setup,
            hosts,
            model: Rc::new(RefCell::new(model)),
            clusters: [Cluster { was_active: true, ..Cluster::default() }, Cluster::default()],
            active: 0,
            link: KnownLink::default(),
            is_link_cut: false,
            link_restored_ms: 0,
            backup: None,
            bucket_backup: None,
            local_copies: BTreeMap::new(),
            snapshot: None,
            clone: None,
            wrong_clock: None,
            has_had_wrong_clock: false,
            problems_seen: Vec::new(),
            stray_topics: BTreeMap::new(),
            has_reassigned: false,
            failing_disks: BTreeSet::new(),
            corrupt_node: None,
            changed_ms: 0,
            has_ended_compaction: false,
            followed_compaction_end: None,
            transactions_until_ms: 0,
            downtime_ms: 0,
            clients: 0,
        }
    }

    pub(super) fn cluster_count(&self) -> usize {
        1 + usize::from(self.setup.two_clusters)
    }

    pub(super) fn level_of(&self, cluster: usize) -> ClusterLevel {
        self.hosts.all[self.hosts.nodes_of(cluster)].iter().map(|host| host.level).min().unwrap_or_default()
    }

    pub(super) fn is_calm(&self, cluster: usize) -> bool {
        self.clusters[cluster].calm_since_ms.is_some()
    }

    pub(super) fn is_all_calm(&self) -> bool {
        !self.is_link_cut && (0..self.cluster_count()).all(|cluster| self.is_calm(cluster))
    }

    /// When a cluster or the connection between the clusters last recovered from faults.
    pub(super) fn faults_ended_ms(&self) -> u64 {
        self.clusters.iter().filter_map(|it| it.calm_since_ms).fold(self.link_restored_ms, u64::max)
    }

    /// The state of the link on the cluster that does not order the writes, if it copies.
    pub(super) fn standby(&self) -> Option<LinkState> {
        self.clusters[1 - self.active].link.filter(|state| state.is_mirror())
    }

    /// The process of a node, if it serves clients.
    pub(super) fn serving(&self, node: usize) -> Option<&Process> {
        self.hosts.all[node].process.as_ref().filter(|process| process.serves())
    }

    pub(super) fn report(&self, check: Check, text: String) {
        self.hosts.network.note(format_args!("FAILED {check}: {text}"));
        self.model.borrow_mut().report(check, text);
    }

    /// Reports a violation after which the run cannot continue.
    pub(super) fn fail(&self, check: Check, text: String) -> Ended {
        self.report(check, text);
        Ended
    }

    fn step(&mut self) -> Result<(), Ended> {
        let second = self.hosts.now_ms / 1_000;
        self.hosts.step_to_next_packet().map_err(|panic| self.fail(Check::Crash, panic))?;
        if self.setup.drift && self.hosts.now_ms / 1_000 > second {
            for (host, drift) in self.hosts.all.iter().zip(&self.hosts.plan.settings.drift_per_mille) {
                host.process.iter().for_each(|process| process.jump_wall(-drift));
            }
        }
        self.poll_applications();
        if let Some(clone) = &mut self.clone {
            crate::nodes::trace::set_running(self.hosts.now_ms, self.hosts.all.len());
            clone.advance(self.hosts.now_ms);
        }
        if let Some(mut producer) = self.producer.take() {
            self.changed_ms = self.hosts.now_ms;
            self.producer = self.poll(producer.1.as_mut()).is_pending().then_some(producer);
        }
        // All are checked at once, because the next step can repair the disk that explains one.
        std::mem::take(&mut self.hosts.exits).into_iter().try_for_each(|exit| self.check_exit(exit))
    }

    fn check_exit(&mut self, Exit { node, reason, restarts }: Exit) -> Result<(), Ended> {
        if self.corrupt_node == Some(node) {
            self.hosts.all[node].medium.lock().replace();
            return Ok(());
        }
        let is_diverged = restarts && self.clusters[node / self.setup.nodes].may_report_losses;
        if is_diverged || self.failing_disks.contains(&node) {
            return Ok(());
        }
        Err(self.fail(Check::Crash, format!("node {node} exits: {reason}")))
    }

    pub(super) fn poll<F: Future + ?Sized>(&self, future: Pin<&mut F>) -> Poll<F::Output> {
        let _entered = self.hosts.clients.handle().enter();
        future.poll(&mut Context::from_waker(Waker::noop()))
    }

    /// Runs the simulation until a client's work has ended.
    pub(super) fn complete<T>(&mut self, work: impl Future<Output = T>) -> Result<T, Ended> {
        let mut work = pin!(work);
        loop {
            match self.poll(work.as_mut()) {
                Poll::Ready(result) => return Ok(result),
                Poll::Pending => self.step()?,
            }
        }
    }

    pub(super) fn wait(&mut self, ms: u64) -> Result<(), Ended> {
        let end_ms = self.hosts.now_ms + ms;
        while self.hosts.now_ms < end_ms {
            self.step()?;
        }
        Ok(())
    }

    /// A new client of a cluster, which repeats its requests for this long.
    pub(super) fn client(&mut self, cluster: usize, ms: u64) -> Client {
        let (network, nodes) = (self.hosts.network.clone(), self.hosts.all.len());
        self.clients += 1;
        Client {
            id: self.clients,
            peers: SimPeers { network, run: Run { node: nodes, number: 0 }, nodes },
            nodes: self.hosts.nodes_of(cluster),
            model: self.model.clone(),
            deadline_ms: self.hosts.now_ms + ms,
            timeout: Duration::from_millis(2_500),
            faults_ended_ms: self.faults_ended_ms(),
            wrong_clocks: self.wrong_clock.map_or(0..0, |(node, _)| {
                let may_forward = cluster != self.active && self.hosts.nodes_of(self.active).contains(&node);
                if may_forward { self.hosts.nodes_of(cluster) } else { node..node + 1 }
            }),
            control: None,
            routes: BTreeMap::new(),
            lookups: self.clients as usize,
            last_node: 0,
            attempts_at_wrong_clocks: 0,
            unknown_outcomes: 0,
            retries: 0,
        }
    }
}
