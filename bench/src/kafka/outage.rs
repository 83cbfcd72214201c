//! The outage that client libraries see when the node that is quorum leader, controller and partition leader stops.
//!
//! The clients run in bench/clients/outage.py. Unlike our load generators, they wait between retries.
use super::CLUSTER;
use super::recovery::{KilledNode, led_by};
use crate::figures::Figure;
use crate::server::{Cluster, Kind};
use crate::workload::{State, Workload};
use crate::zk::session::{Session, get};
use anyhow::{Context as _, Result, bail, ensure};
use jute::Response;
use std::io::{BufRead as _, BufReader};
use std::net::SocketAddr;
use std::process::{Child, Command, Stdio};

const PROGRAM: &str = include_str!("../../clients/outage.py");
/// In the order in which the program prints them.
const FIGURES: [&str; 3] = ["ms, kazoo", "ms, kafka-python", "ms, librdkafka"];
/// The outage depends on the node that a client happens to be connected to.
const ROUNDS: usize = 9;

/// Stops a node.
type Stop = fn(&mut Cluster, usize) -> Result<()>;

pub(super) fn workloads() -> [Workload; 2] {
    [("SIGKILL", Cluster::kill as Stop), ("SIGTERM", Cluster::terminate)].map(|(signal, stop)| {
        let name = format!("clients/outage/{signal}/3nodes");
        Workload::new(name, Kind::Zoolog, CLUSTER, move |cluster, _| run(cluster, stop))
            .state(State::Fresh)
            .rounds(ROUNDS)
    })
}

fn run(cluster: &mut Cluster, stop: Stop) -> Result<Vec<Figure>> {
    let topic = led_by(KilledNode::QuorumLeader, cluster)?;
    let node = topic.leaders[0];
    cluster.until(crate::now_us(cluster.clock()), |cluster| require_controller(cluster, node))?;
    let list =
        |addresses: &[SocketAddr]| addresses.iter().map(ToString::to_string).collect::<Vec<_>>().join(",");
    let mut command = Command::new(&cluster.context().python);
    command.args(["-c", PROGRAM, &list(cluster.zookeeper()), &list(cluster.kafka()), topic.name.as_str()]);
    let mut clients =
        command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().context("starting Python")?;
    let figures = measure(&mut clients, || stop(cluster, node));
    clients.kill()?;
    clients.wait()?;
    figures
}

fn measure(clients: &mut Child, stop: impl FnOnce() -> Result<()>) -> Result<Vec<Figure>> {
    let mut lines = BufReader::new(clients.stdout.take().context("the clients have no output")?).lines();
    ensure!(lines.next().transpose()?.as_deref() == Some("ready"), "the clients did not start");
    stop()?;
    drop(clients.stdin.take());
    let pauses = lines.next().context("the clients did not recover")??;
    FIGURES
        .into_iter()
        .zip(pauses.split(' '))
        .map(|(name, ms)| Ok(Figure::lower(name, ms.parse()?)))
        .collect()
}

/// Succeeds if `node` is the controller; otherwise starts a controller election.
fn require_controller(cluster: &Cluster, node: usize) -> Result<()> {
    let mut session = Session::open(cluster.zookeeper()[node])?;
    let Response::GetData(found) = session.call(&get("/controller"))? else {
        bail!("unexpected response type")
    };
    let controller: serde_json::Value = serde_json::from_slice(&found.data.unwrap_or_default())?;
    if controller["brokerid"] != node + 1 {
        session.delete("/controller")?;
        bail!("node {} is not the controller", node + 1);
    }
    session.close()
}
