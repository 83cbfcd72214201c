//! Requests per second and per CPU-second, and their latency, over loopback.
use super::Role;
use super::load::{End, Load, Outcome};
use super::script::{KEYS, Script, own_parent};
use super::session::Session;
use crate::figures::{Figure, P50_US, P99_US, P999_US, PER_CPU_SECOND, PER_SECOND};
use crate::process::own_cpu;
use crate::server::{Cluster, Kind};
use crate::workload::{Plan, Workload};
use anyhow::Result;
use jute::{PathRequest, Request};
use std::time::Duration;

/// The connections, and the in-flight requests on each, of the load that saturates a server.
const MANY: (usize, usize) = (32, 32);
/// One synchronous client.
const ONE: (usize, usize) = (1, 1);
/// Bytes of a znode's data.
const DATA_BYTES: usize = 100;
/// In-flight requests during setup and cleanup.
const SETUP_WINDOW: usize = 64;
/// The load generator's CPU time, which shows that the server is the bottleneck.
const GENERATOR_US: &str = "generator CPU us per operation";

pub(super) fn workloads() -> Vec<Workload> {
    let single_write = |nodes, role| Case { role, ..Case::new(Op::Set, ONE, nodes) }.workload();
    let row = "single synchronous znode write, median";
    vec![
        single_write(1, None).goal(row, P50_US, 0.8),
        Case::new(Op::Create, MANY, 3).workload(),
        single_write(3, Some(Role::Leader)).goal(row, P50_US, 0.8),
        single_write(3, Some(Role::Follower)).goal(
            "single synchronous znode write at a follower, median",
            P50_US,
            1.0,
        ),
    ]
}

/// Runs gets and sets at full speed for one turn.
pub(crate) fn warm_up(cluster: &mut Cluster, plan: &Plan) -> Result<()> {
    Case::new(Op::Mixed, MANY, cluster.zookeeper().len()).measure(cluster, plan).map(drop)
}

/// What clients do.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Op {
    Create,
    Set,
    Mixed,
}

impl Op {
    fn name(self) -> &'static str {
        match self {
            Op::Create => "create",
            Op::Set => "set",
            Op::Mixed => "mixed90-10",
        }
    }

    /// Whether every request creates a znode, which is removed after the run.
    fn creates(self) -> bool {
        self == Op::Create
    }

    fn script(self, root: &str, connections: usize, bytes: usize) -> Script {
        match self {
            Op::Create => Script::create(root, connections, bytes),
            Op::Set => Script::set(root, bytes),
            Op::Mixed => Script::mixed(root, bytes),
        }
    }
}

#[derive(Clone, Copy, Debug)]
struct Case {
    op: Op,
    connections: usize,
    window: usize,
    nodes: usize,
    /// Whether all clients connect to one follower or to the leader, instead of to the nodes in turn.
    role: Option<Role>,
}

impl Case {
    fn new(op: Op, (connections, window): (usize, usize), nodes: usize) -> Case {
        Case { op, connections, window, nodes, role: None }
    }

    fn name(self) -> String {
        let Case { op, connections, window, nodes, role } = self;
        let role = role.map_or(String::new(), |role| format!("{}/", role.name()));
        format!("zk/{}/{DATA_BYTES}B/{connections}x{window}/{role}{}", op.name(), nodes_name(nodes))
    }

    fn workload(self) -> Workload {
        Workload::new(self.name(), Kind::ZooKeeper, self.nodes, move |cluster, plan| {
            self.measure(cluster, plan)
        })
    }

    /// One run: sets up, measures, and cleans up.
    fn measure(self, cluster: &mut Cluster, plan: &Plan) -> Result<Vec<Figure>> {
        let root = format!("/t{:05}", plan.turn);
        let mut setup = Setup::new(cluster, &root)?;
        if self.op.creates() {
            setup.create_own_parents(self.connections)?;
        } else {
            setup.keys(cluster, DATA_BYTES)?;
        }
        setup.everywhere(cluster)?;
        let script = self.op.script(&root, self.connections, DATA_BYTES);
        let address = self.role.map(|role| role.address(cluster)).transpose()?;
        let addresses = address.as_ref().map_or(cluster.zookeeper(), std::slice::from_ref);
        let mut load = Load::open(cluster.clock(), addresses, self.connections)?;
        let before = (cluster.usage()?.cpu, own_cpu()?);
        let end = End::After(plan.seconds);
        let outcome = load.run(&script, self.window, &end)?;
        let (server, own) = (cluster.usage()?.cpu - before.0, own_cpu()? - before.1);
        if self.op.creates() {
            load.run(
                &Script::delete(&root, self.connections),
                SETUP_WINDOW,
                &End::Counts(outcome.counts.clone()),
            )?;
        }
        setup.remove(cluster, self.op.creates().then_some(self.connections))?;
        Ok(figures(&outcome, server, own))
    }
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
        load.run(script, SETUP_WINDOW, &End::Counts(vec![KEYS])).map(drop)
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
