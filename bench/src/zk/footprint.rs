//! Memory: of an idle server, with many idle sessions, and with a million znodes; and how long the latter takes to start again.
use super::load::{End, Load, Outcome, Pace};
use super::script::{MULTI_OPS, Script, own_parent};
use super::session::Session;
use super::throughput::nodes_name;
use crate::figures::{Figure, PER_SECOND, RSS_MIB, RSS_PEAK_MIB};
use crate::server::{Cluster, Kind};
use crate::workload::{Plan, ROUNDS, State, Workload};
use anyhow::{Result, ensure};
use jute::{PathRequest, Request, Response};
use std::net::SocketAddr;
use std::time::Duration;

const SESSIONS: usize = 10_000;
pub(crate) const ZNODES: usize = 1_000_000;
const ZNODE_BYTES: usize = 100;
const CONNECTIONS: usize = 32;
const WINDOW: usize = 32;
/// How long a server is left alone before its memory is read.
pub(crate) const IDLE_TIME: Duration = Duration::from_secs(3);
/// How long idle CPU time is measured.
const IDLE: Duration = Duration::from_secs(5);
const IDLE_CPU: &str = "idle CPU ms per second";
pub(crate) const RESTART_MS: &str = "restart ms";
const ROOT: &str = "/million";

pub(super) fn workloads(quick: bool) -> Vec<Workload> {
    let (rounds, sizes): (_, &[usize]) = if quick { (1, &[1]) } else { (ROUNDS, &[1, 3]) };
    let workload = |name: &str, nodes: usize, run: fn(&mut Cluster, &Plan) -> Result<Vec<Figure>>| {
        let name = format!("zk/{name}/{}", nodes_name(nodes));
        Workload::new(name, Kind::ZooKeeper, nodes, run).state(State::Fresh).rounds(rounds)
    };
    let mut workloads = Vec::new();
    for nodes in sizes.iter().copied() {
        workloads.push(workload("sessions-10000", nodes, sessions));
        workloads.push(workload("znodes-1000000/100B", nodes, znodes));
        if !quick {
            workloads.push(workload("idle", nodes, idle));
        }
    }
    workloads
}

/// A new server without clients.
fn idle(cluster: &mut Cluster, _plan: &Plan) -> Result<Vec<Figure>> {
    std::thread::sleep(IDLE_TIME);
    memory_and_idle_cpu(cluster)
}

/// Open, idle sessions. A run is shorter than their timeout.
fn sessions(cluster: &mut Cluster, _plan: &Plan) -> Result<Vec<Figure>> {
    let begun = crate::now_us(cluster.clock());
    let mut sessions = Session::open_many(cluster.zookeeper(), SESSIONS)?;
    let took_us = crate::now_us(cluster.clock()) - begun;
    std::thread::sleep(IDLE_TIME);
    let mut figures = memory_and_idle_cpu(cluster)?;
    // Check that a sample of them is still alive.
    for session in sessions.iter_mut().step_by(SESSIONS / 10) {
        session.call(&Request::Sync(PathRequest { path: "/".into() }))?;
    }
    figures.push(Figure::higher(PER_SECOND, SESSIONS as f64 * 1e6 / took_us as f64));
    Ok(figures)
}

fn memory_and_idle_cpu(cluster: &Cluster) -> Result<Vec<Figure>> {
    let before = cluster.usage()?.cpu;
    std::thread::sleep(IDLE);
    let mut figures = memory(cluster)?;
    let spent = (cluster.usage()?.cpu - before).as_secs_f64();
    figures.push(Figure::lower(IDLE_CPU, spent * 1e3 / IDLE.as_secs_f64()));
    Ok(figures)
}

/// The current and peak resident memory of all nodes.
pub(crate) fn memory(cluster: &Cluster) -> Result<Vec<Figure>> {
    const MIB: f64 = 1_048_576.0;
    let usage = cluster.usage()?;
    Ok(vec![
        Figure::lower(RSS_MIB, usage.rss as f64 / MIB),
        Figure::lower(RSS_PEAK_MIB, usage.rss_peak as f64 / MIB),
    ])
}

/// Creates [`ZNODES`] znodes through these nodes.
pub(super) fn fill(cluster: &Cluster, nodes: &[SocketAddr]) -> Result<Outcome> {
    let mut session = Session::open(nodes[0])?;
    session.create(ROOT, b"")?;
    for connection in 0..CONNECTIONS {
        session.create(&own_parent(ROOT, connection), b"")?;
    }
    let script = Script::create_many(ROOT, CONNECTIONS, ZNODE_BYTES);
    let end = End::Counts(vec![(ZNODES / CONNECTIONS / MULTI_OPS) as u64; CONNECTIONS]);
    Load::open(cluster.clock(), nodes, CONNECTIONS)?.run(&script, Pace::Window(WINDOW), &end)
}

/// Succeeds if a node serves all znodes of [`fill`].
pub(super) fn require_filled(address: SocketAddr) -> Result<()> {
    let found = below(&mut Session::try_open(address)?, ROOT)?;
    ensure!(found == ZNODES + CONNECTIONS, "the node has only {found} znodes");
    Ok(())
}

/// A large tree, and the restart of a killed node with it.
fn znodes(cluster: &mut Cluster, _plan: &Plan) -> Result<Vec<Figure>> {
    let address = cluster.zookeeper()[0];
    let outcome = fill(cluster, cluster.zookeeper())?;
    std::thread::sleep(IDLE_TIME);
    let mut figures = memory(cluster)?;
    let created = outcome.operations as f64 * MULTI_OPS as f64;
    figures.push(Figure::higher(PER_SECOND, created * 1e6 / outcome.elapsed_us as f64));
    cluster.kill(0)?;
    let begun = crate::now_us(cluster.clock());
    cluster.restart(0)?;
    let (found, took) = cluster.until(begun, |_| below(&mut Session::try_open(address)?, ROOT))?;
    ensure!(found == ZNODES + CONNECTIONS, "{found} znodes exist after the restart");
    figures.push(Figure::lower(RESTART_MS, took));
    Ok(figures)
}

/// The number of znodes under a path.
fn below(session: &mut Session, path: &str) -> Result<usize> {
    let response = session.call(&Request::GetAllChildrenNumber(PathRequest { path: path.into() }))?;
    let Response::GetAllChildrenNumber(response) = response else {
        anyhow::bail!("unexpected response type")
    };
    Ok(usize::try_from(response.total_number)?)
}
