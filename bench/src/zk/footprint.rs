//! The memory and restart time of a node with a million znodes.
use super::load::{End, Load, Outcome};
use super::script::{MULTI_OPS, Script, own_parent};
use super::session::Session;
use crate::figures::{Figure, PER_SECOND, RSS_MIB, RSS_PEAK_MIB};
use crate::server::{Cluster, Kind};
use crate::workload::{Plan, State, Workload};
use anyhow::{Result, ensure};
use jute::{PathRequest, Request, Response};
use std::net::SocketAddr;
use std::time::Duration;

const ZNODES: usize = 1_000_000;
const ZNODE_BYTES: usize = 100;
const CONNECTIONS: usize = 32;
const WINDOW: usize = 32;
/// How long a server is left alone before its memory is read.
const IDLE_TIME: Duration = Duration::from_secs(3);
const RESTART_MS: &str = "restart ms";
const ROOT: &str = "/million";

pub(super) fn workload() -> Workload {
    Workload::new("zk/znodes-1000000/100B/1node", Kind::ZooKeeper, 1, znodes).state(State::Fresh)
}

/// The current and peak resident memory of all nodes.
fn memory(cluster: &Cluster) -> Result<Vec<Figure>> {
    const MIB: f64 = 1_048_576.0;
    let usage = cluster.usage()?;
    Ok(vec![
        Figure::lower(RSS_MIB, usage.rss as f64 / MIB),
        Figure::lower(RSS_PEAK_MIB, usage.rss_peak as f64 / MIB),
    ])
}

/// Creates [`ZNODES`] znodes through these nodes.
fn fill(cluster: &Cluster, nodes: &[SocketAddr]) -> Result<Outcome> {
    let mut session = Session::open(nodes[0])?;
    session.create(ROOT, b"")?;
    for connection in 0..CONNECTIONS {
        session.create(&own_parent(ROOT, connection), b"")?;
    }
    let script = Script::create_many(ROOT, CONNECTIONS, ZNODE_BYTES);
    let end = End::Counts(vec![(ZNODES / CONNECTIONS / MULTI_OPS) as u64; CONNECTIONS]);
    Load::open(cluster.clock(), nodes, CONNECTIONS)?.run(&script, WINDOW, &end)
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
