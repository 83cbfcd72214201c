//! Requests per second and per CPU-second, and their latency, for every operation in closed and open loops.
use super::load::{End, Load, Outcome, Pace};
use super::minimal_server;
use super::script::{KEYS, Script, own_parent};
use super::session::{Session, command};
use crate::figures::{Figure, MINIMAL_P99_US, P50_US, P99_US, P999_US, PER_CPU_SECOND, PER_SECOND};
use crate::process::own_cpu;
use crate::server::{Cluster, Kind};
use crate::workload::{Baseline, Plan, Workload};
use anyhow::{Context as _, Result};
use jute::{PathRequest, Request};
use std::time::Duration;

/// The connections, and the in-flight requests on each, of the load that saturates a server.
const MANY: (usize, usize) = (32, 32);
/// One synchronous client.
const ONE: (usize, usize) = (1, 1);
/// Bytes of a znode's data.
const SMALL: usize = 100;
const LARGE: usize = 1_024;
/// In-flight requests during setup and cleanup.
const SETUP_WINDOW: usize = 64;
const EPHEMERAL: i32 = 1;
/// The load generator's CPU time, which shows that the server is the bottleneck.
const GENERATOR_US: &str = "generator CPU us per operation";
const WRITES_PER_FSYNC: &str = "writes per fsync";
const SINGLE_WRITE_ROW: &str = "single synchronous znode write, median";
const MINIMAL: Baseline = Baseline { name: "a minimal server", figure: "p50 us of the minimal server" };

/// The whole matrix, or a subset that covers every goal.
pub(super) fn workloads(quick: bool) -> Vec<Workload> {
    let mut workloads = Vec::new();
    for nodes in [1, 3] {
        if quick {
            quick_cases(nodes, &mut workloads);
        } else {
            full_cases(nodes, &mut workloads);
        }
    }
    workloads
}

fn quick_cases(nodes: usize, workloads: &mut Vec<Workload>) {
    let case = |op| Case::new(op, SMALL, MANY, nodes);
    workloads.extend([Op::Create, Op::Set, Op::Multi].map(|op| case(op).closed()));
    workloads.extend(single_client(Op::Set, SMALL, nodes));
    if nodes == 1 {
        workloads.push(case(Op::Set).open());
        workloads.push(case(Op::Get).closed());
    }
}

fn full_cases(nodes: usize, workloads: &mut Vec<Workload>) {
    const ALL: [Op; 6] = [Op::Create, Op::Set, Op::Get, Op::Mixed, Op::Multi, Op::Ephemeral];
    for bytes in [SMALL, LARGE] {
        workloads.extend(ALL.map(|op| Case::new(op, bytes, MANY, nodes).closed()));
        workloads.extend(ALL.map(|op| Case::new(op, bytes, MANY, nodes).open()));
        workloads.extend(ALL.into_iter().flat_map(|op| single_client(op, bytes, nodes)));
    }
    if nodes == 1 {
        // These show how group commit grows with the number of requests in flight.
        workloads
            .extend([10, 100, 1_000].map(|window| Case::new(Op::Create, SMALL, (1, window), nodes).closed()));
    }
}

fn single_client(op: Op, bytes: usize, nodes: usize) -> Vec<Workload> {
    let case = Case::new(op, bytes, ONE, nodes);
    if nodes == 1 || !case.is_single_write() {
        return vec![case.closed()];
    }
    [Role::Leader, Role::Follower].map(|role| Case { role: Some(role), ..case }.closed()).into()
}

/// Runs gets and sets at full speed for one turn.
pub(crate) fn warm_up(cluster: &mut Cluster, plan: &Plan) -> Result<()> {
    Case::new(Op::Mixed, SMALL, MANY, cluster.zookeeper().len())
        .measure(cluster, plan, Pace::Window(MANY.1))
        .map(drop)
}

/// How often the first node has fsynced its transaction log.
fn fsyncs(cluster: &Cluster) -> Result<f64> {
    let text = command(cluster.zookeeper()[0], "mntr")?;
    let count = text.lines().find_map(|line| line.strip_prefix("zk_cnt_fsynctime\t")?.parse().ok());
    count.context("mntr has no zk_cnt_fsynctime")
}

/// What clients do.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Op {
    Create,
    Ephemeral,
    Set,
    Get,
    Mixed,
    Multi,
}

impl Op {
    fn name(self) -> &'static str {
        match self {
            Op::Create => "create",
            Op::Ephemeral => "ephemeral",
            Op::Set => "set",
            Op::Get => "get",
            Op::Mixed => "mixed90-10",
            Op::Multi => "multi10",
        }
    }

    /// Whether every request creates a znode, which is removed after the run.
    fn creates(self) -> bool {
        matches!(self, Op::Create | Op::Ephemeral)
    }

    fn script(self, root: &str, connections: usize, bytes: usize) -> Script {
        match self {
            Op::Create => Script::create(root, connections, bytes, 0),
            Op::Ephemeral => Script::create(root, connections, bytes, EPHEMERAL),
            Op::Set => Script::set(root, bytes),
            Op::Get => Script::get(root, bytes),
            Op::Mixed => Script::mixed(root, bytes),
            Op::Multi => Script::multi(root, bytes),
        }
    }
}

/// A follower forwards writes, so both sides must be measured at nodes with the same role.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Role {
    Leader,
    Follower,
}

/// One point of the matrix.
#[derive(Clone, Copy, Debug)]
struct Case {
    op: Op,
    bytes: usize,
    connections: usize,
    window: usize,
    nodes: usize,
    /// Whether all clients connect to one follower or to the leader, instead of to the nodes in turn.
    role: Option<Role>,
}

impl Case {
    fn new(op: Op, bytes: usize, (connections, window): (usize, usize), nodes: usize) -> Case {
        Case { op, bytes, connections, window, nodes, role: None }
    }

    fn closed_name(self) -> String {
        let Case { op, bytes, connections, window, nodes, role } = self;
        let role = match role {
            None => "",
            Some(Role::Leader) => "leader/",
            Some(Role::Follower) => "follower/",
        };
        format!("zk/{}/{}/{connections}x{window}/{role}{}", op.name(), size_name(bytes), nodes_name(nodes))
    }

    fn closed(self) -> Workload {
        let run =
            move |cluster: &mut Cluster, plan: &Plan| self.measure(cluster, plan, Pace::Window(self.window));
        let workload = Workload::new(self.closed_name(), Kind::ZooKeeper, self.nodes, run);
        if !self.is_single_write() {
            return workload;
        }
        let workload = workload.goal(SINGLE_WRITE_ROW, P50_US, 0.8);
        if self.is_standalone_write() {
            workload.goal_by(MINIMAL, SINGLE_WRITE_ROW, P50_US, 1.2)
        } else {
            workload
        }
    }

    /// Whether this case has the latency goal.
    fn is_single_write(self) -> bool {
        (self.op, self.bytes, (self.connections, self.window)) == (Op::Set, SMALL, ONE)
    }

    /// At half of the rate that the peer reaches in the closed loop.
    fn open(self) -> Workload {
        let run = move |cluster: &mut Cluster, plan: &Plan| {
            let rate = plan.rate.unwrap_or_default();
            self.measure(cluster, plan, Pace::Rate(rate))
        };
        let name = format!("zk/{}/{}/open/{}", self.op.name(), size_name(self.bytes), nodes_name(self.nodes));
        Workload::new(name, Kind::ZooKeeper, self.nodes, run).half_of(self.closed_name())
    }

    /// Whether the case has only writes to a single node, whose minimum latency the minimal server can show.
    fn is_standalone_write(self) -> bool {
        self.nodes == 1 && !matches!(self.op, Op::Get | Op::Mixed)
    }

    /// One run: sets up, measures, and cleans up.
    fn measure(self, cluster: &mut Cluster, plan: &Plan, pace: Pace) -> Result<Vec<Figure>> {
        let root = format!("/t{:05}", plan.turn);
        let mut setup = Setup::new(cluster, &root)?;
        if self.op.creates() {
            setup.create_own_parents(self.connections)?;
        } else {
            setup.keys(cluster, self.bytes)?;
        }
        setup.everywhere(cluster)?;
        let script = self.op.script(&root, self.connections, self.bytes);
        let addresses = match self.role {
            None => cluster.zookeeper(),
            Some(role) => {
                let node = (super::leader(cluster)? + usize::from(role == Role::Follower)) % self.nodes;
                &cluster.zookeeper()[node..=node]
            }
        };
        let mut load = Load::open(cluster.clock(), addresses, self.connections)?;
        let count_fsyncs = || self.is_standalone_write().then(|| fsyncs(cluster)).transpose();
        let fsyncs_before = count_fsyncs()?;
        let before = (cluster.usage()?.cpu, own_cpu()?);
        let end = End::After(plan.seconds);
        let outcome = load.run(&script, pace, &end)?;
        let (server, own) = (cluster.usage()?.cpu - before.0, own_cpu()? - before.1);
        let fsyncs = count_fsyncs()?.zip(fsyncs_before).map(|(after, before)| (after - before).max(1.0));
        if self.op.creates() {
            load.run(
                &Script::delete(&root, self.connections),
                Pace::Window(SETUP_WINDOW),
                &End::Counts(outcome.counts.clone()),
            )?;
        }
        setup.remove(cluster, self.op.creates().then_some(self.connections))?;
        let mut figures = figures(&outcome, server, own);
        figures.extend(
            fsyncs.map(|fsyncs| Figure::higher(WRITES_PER_FSYNC, outcome.operations as f64 / fsyncs)),
        );
        if (matches!(pace, Pace::Rate(_)) || self.is_single_write())
            && self.is_standalone_write()
            && !plan.is_warm_up
            && cluster.kind() == Kind::Zoolog
        {
            drop(load);
            // As before every run: the dirty pages left by the deletes would otherwise be written during the measurement.
            rustix::fs::sync();
            let dir = cluster.data().next().context("a node's directory")?;
            let floor = minimal_server::run(cluster.clock(), &dir, &script, self.connections, pace, &end)?;
            figures.push(Figure::lower(MINIMAL.figure, floor.latency_us.value_at_quantile(0.5) as f64));
            figures.push(Figure::lower(MINIMAL_P99_US, floor.latency_us.value_at_quantile(0.99) as f64));
        }
        Ok(figures)
    }
}

fn size_name(bytes: usize) -> &'static str {
    if bytes == SMALL { "100B" } else { "1KiB" }
}

pub(super) fn nodes_name(nodes: usize) -> &'static str {
    if nodes == 1 { "1node" } else { "3nodes" }
}

fn figures(outcome: &Outcome, server: Duration, own: Duration) -> Vec<Figure> {
    let operations = outcome.operations as f64;
    let latency = |quantile| outcome.latency_us.value_at_quantile(quantile) as f64;
    vec![
        Figure::higher(PER_SECOND, operations * 1e6 / outcome.elapsed_us as f64),
        Figure::higher(PER_CPU_SECOND, operations / server.as_secs_f64().max(1e-2)),
        Figure::lower(P50_US, latency(0.5)),
        Figure::lower(P99_US, latency(0.99)),
        Figure::lower(P999_US, latency(0.999)),
        Figure::lower(GENERATOR_US, own.as_micros() as f64 / operations.max(1.0)),
    ]
}

/// The znodes that a run works on, under its own root.
struct Setup<'a> {
    session: Session,
    root: &'a str,
}

impl<'a> Setup<'a> {
    fn new(cluster: &Cluster, root: &'a str) -> Result<Setup<'a>> {
        let mut session = Session::open(cluster.zookeeper()[0])?;
        session.create(root, b"")?;
        Ok(Setup { session, root })
    }

    fn create_own_parents(&mut self, connections: usize) -> Result<()> {
        (0..connections)
            .try_for_each(|connection| self.session.create(&own_parent(self.root, connection), b""))
    }

    fn keys(&mut self, cluster: &Cluster, bytes: usize) -> Result<()> {
        self.once_per_key(cluster, &Script::create_keys(self.root, bytes))
    }

    fn once_per_key(&self, cluster: &Cluster, script: &Script) -> Result<()> {
        let mut load = Load::open(cluster.clock(), &cluster.zookeeper()[..1], 1)?;
        load.run(script, Pace::Window(SETUP_WINDOW), &End::Counts(vec![KEYS])).map(drop)
    }

    /// Removes what the run has left: the parents of `connections` connections, or else the keys.
    fn remove(mut self, cluster: &Cluster, connections: Option<usize>) -> Result<()> {
        match connections {
            Some(connections) => (0..connections)
                .try_for_each(|connection| self.session.delete(&own_parent(self.root, connection)))?,
            None => self.once_per_key(cluster, &Script::delete_keys(self.root))?,
        }
        self.session.delete(self.root)?;
        self.session.close()
    }

    /// Checks that every node has the written data.
    fn everywhere(&mut self, cluster: &Cluster) -> Result<()> {
        for address in cluster.zookeeper() {
            let mut session = Session::open(*address)?;
            session.call(&Request::Sync(PathRequest { path: self.root.into() }))?;
            session.close()?;
        }
        Ok(())
    }
}
