//! etcd's startup time, empty and with a million keys, and its failover time when the leader is killed.
use super::gateway;
use super::load::{End, Load};
use crate::figures::{Figure, PER_SECOND, TOOK_MS};
use crate::server::Cluster;
use crate::workload::Plan;
use crate::zk::{IDLE_TIME, MULTI_OPS, RESTART_MS, ZNODES, memory};
use anyhow::{Context as _, Result, ensure};

const ROOT: &str = "/million";

/// From the start of the process to the first acknowledged write.
pub(super) fn start(cluster: &mut Cluster, _plan: &Plan) -> Result<Vec<Figure>> {
    cluster.spawn()?;
    let address = cluster.zookeeper()[0];
    let ((), took) = cluster.until(cluster.spawned_us(), |_| gateway::put(address))?;
    Ok(vec![Figure::lower(TOOK_MS, took)])
}

/// Memory use with many keys, and the restart time after a kill.
pub(super) fn million(cluster: &mut Cluster, _plan: &Plan) -> Result<Vec<Figure>> {
    let outcome = Load::busy("create10").run(cluster, &End::Filled(ROOT, ZNODES / MULTI_OPS))?;
    std::thread::sleep(IDLE_TIME);
    let mut figures = memory(cluster)?;
    figures.push(Figure::higher(PER_SECOND, ZNODES as f64 * 1e6 / outcome.elapsed_us));
    cluster.kill(0)?;
    let (begun, address) = (crate::now_us(cluster.clock()), cluster.zookeeper()[0]);
    cluster.restart(0)?;
    let (found, took) = cluster.until(begun, |_| gateway::count(address, ROOT))?;
    ensure!(found == ZNODES, "{found} keys exist after the restart");
    figures.push(Figure::lower(RESTART_MS, took));
    Ok(figures)
}

/// From the kill of the leader until each survivor has acknowledged a write.
pub(super) fn recovery(cluster: &mut Cluster, _plan: &Plan) -> Result<Vec<Figure>> {
    let mut survivors = cluster.zookeeper().to_vec();
    let leader = survivors.iter().position(|address| gateway::leads(*address).unwrap_or(false));
    let leader = leader.context("no node reports itself as the leader")?;
    survivors.remove(leader);
    let killed = crate::now_us(cluster.clock());
    cluster.kill(leader)?;
    let ((), took) = cluster.until(killed, |_| survivors.iter().copied().try_for_each(gateway::put))?;
    Ok(vec![Figure::lower(TOOK_MS, took)])
}
