//! Startup time until the first acknowledged write, and failover time when the leader is killed.
use super::session::{Session, command};
use super::throughput::nodes_name;
use crate::figures::{Figure, TOOK_MS};
use crate::server::{Cluster, Kind};
use crate::workload::{Plan, State, Workload};
use anyhow::{Context as _, Result, bail};
use base::SystemClock;
use std::net::SocketAddr;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

/// The retry interval of a client that waits for a server.
const PAUSE: Duration = Duration::from_millis(1);
/// A client reconnects if its node doesn't respond for this long, as real clients do well before their session times out.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(5);
/// The run fails if the servers don't serve for this long.
const TIMEOUT_US: u64 = 60_000_000;
/// How long clients write before the leader is killed.
const LOAD: Duration = Duration::from_millis(500);
/// The wait of the client that recovers first.
const FIRST_MS: &str = "ms, first client";

pub(super) fn workloads(quick: bool) -> Vec<Workload> {
    let sizes: &[usize] = if quick { &[1] } else { &[1, 3] };
    let starts = sizes.iter().map(|nodes| {
        Workload::new(format!("zk/start/{}", nodes_name(*nodes)), Kind::ZooKeeper, *nodes, start)
            .state(State::Prepared)
    });
    let recovery = Workload::new("zk/recovery/3nodes", Kind::ZooKeeper, 3, recovery);
    starts.chain([recovery.state(State::Fresh)]).collect()
}

/// From the start of the processes to the first acknowledged write.
fn start(cluster: &mut Cluster, _plan: &Plan) -> Result<Vec<Figure>> {
    cluster.spawn()?;
    let address = cluster.zookeeper()[0];
    let write = |_: &Cluster| Session::try_open(address)?.create("/first", b"x");
    let ((), took) = cluster.until(cluster.spawned_us(), write)?;
    Ok(vec![Figure::lower(TOOK_MS, took)])
}

/// A client on each surviving node writes all the time; from the kill to its first acknowledged write that it sent after the kill.
fn recovery(cluster: &mut Cluster, _plan: &Plan) -> Result<Vec<Figure>> {
    let leader = leader(cluster)?;
    let survivors: Vec<SocketAddr> = (0..cluster.zookeeper().len())
        .filter(|node| *node != leader)
        .map(|node| cluster.zookeeper()[node])
        .collect();
    Session::open(cluster.zookeeper()[leader])?.create("/recovery", b"")?;
    let gone_us = AtomicU64::new(u64::MAX);
    // The clients read the clock while the cluster is changed.
    let clock = cluster.shared_clock();
    let (killed_us, recovered_us) = std::thread::scope(|scope| {
        let clients: Vec<_> = survivors
            .iter()
            .map(|address| {
                let (clock, gone_us) = (&clock, &gone_us);
                scope.spawn(move || write_until_recovered(clock, *address, gone_us))
            })
            .collect();
        std::thread::sleep(LOAD);
        let killed_us = crate::now_us(&clock);
        let killed = cluster.kill(leader);
        // The clients must also stop if the kill fails.
        gone_us.store(crate::now_us(&clock), Ordering::Release);
        let joined = clients.into_iter().map(|client| client.join());
        let recovered_us: Vec<u64> = joined
            .map(|client| client.unwrap_or_else(|_| bail!("a client panicked")))
            .collect::<Result<_>>()?;
        killed?;
        Ok::<_, anyhow::Error>((killed_us, recovered_us))
    })?;
    let ms = |time: Option<&u64>| time.map_or(f64::NAN, |time| (time - killed_us) as f64 / 1e3);
    Ok(vec![
        Figure::lower(TOOK_MS, ms(recovered_us.iter().max())),
        Figure::lower(FIRST_MS, ms(recovered_us.iter().min())),
    ])
}

/// Writes synchronously in a loop. Returns the acknowledgement time of the first write that was sent after `gone_us`.
fn write_until_recovered(clock: &SystemClock, address: SocketAddr, gone_us: &AtomicU64) -> Result<u64> {
    let begun = crate::now_us(clock);
    let mut session = Session::open(address)?;
    session.set_timeout(RESPONSE_TIMEOUT)?;
    loop {
        let sent_us = crate::now_us(clock);
        match session.set("/recovery", b"x") {
            Ok(()) if sent_us >= gone_us.load(Ordering::Acquire) => return Ok(crate::now_us(clock)),
            Ok(()) => {}
            Err(error) if sent_us - begun > TIMEOUT_US => return Err(error).context("no recovery"),
            Err(_) => {
                std::thread::sleep(PAUSE);
                // Its node may not have a leader yet, in which case the next attempt retries.
                if let Ok(attached) = session.attach(address, RESPONSE_TIMEOUT) {
                    session = attached;
                }
            }
        }
    }
}

/// The node that reports itself as the leader.
pub(crate) fn leader(cluster: &Cluster) -> Result<usize> {
    for (node, address) in cluster.zookeeper().iter().enumerate() {
        if command(*address, "srvr")?.contains("Mode: leader") {
            return Ok(node);
        }
    }
    bail!("no node reports itself as the leader")
}
