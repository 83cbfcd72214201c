//! The longest pause that one synchronous client sees when its leader fails. The protocol modules provide the client.
//!
//! Invariants: a run fails unless the failed node was the leader and another node replaced it, and unless the remaining nodes have
//! every acknowledged write. A run ends with all nodes serving.
use crate::figures::{Figure, PAUSE_MS};
use crate::network::ZONES;
use crate::server::{Cluster, Kind};
use crate::workload::{Plan, ROUNDS_SLOW, Workload};
use anyhow::{Context as _, Result, bail, ensure};
use base::Mutex;
use rustix::process::Signal;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::Duration;

/// The pause of the client after each write, whether it succeeded or failed.
const INTERVAL: Duration = Duration::from_millis(5);
/// The acknowledgements before the fault, and those after it. So many that late responses of the old leader do not end a run.
const WRITES: usize = 100;

/// How a node fails.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Fault {
    /// `kill -9`: the kernel closes its connections and refuses new ones.
    Killed,
    /// `SIGSTOP`: the kernel still accepts connections and acknowledges data.
    Frozen,
    /// The node runs, but all its packets are dropped.
    Isolated,
}

impl Fault {
    fn name(self) -> &'static str {
        match self {
            Fault::Killed => "killed",
            Fault::Frozen => "frozen",
            Fault::Isolated => "isolated",
        }
    }

    fn inject(self, cluster: &mut Cluster, node: usize) -> Result<()> {
        match self {
            Fault::Killed => cluster.kill(node),
            Fault::Frozen => cluster.process(node)?.signal(Signal::STOP),
            Fault::Isolated => {
                let filter = cluster.filter.as_ref().context("the nodes do not use the delayed link")?;
                filter.isolate(cluster.process(node)?.id())
            }
        }
    }

    fn repair(self, cluster: &mut Cluster, node: usize) -> Result<()> {
        match self {
            Fault::Killed => cluster.restart(node)?,
            Fault::Frozen => cluster.process(node)?.signal(Signal::CONT)?,
            Fault::Isolated => {
                let dropped = cluster.filter.as_ref().map_or(0, |filter| filter.reconnect());
                ensure!(dropped > 0, "no packet was dropped");
            }
        }
        cluster.wait()
    }
}

/// A client that remembers which of its writes were acknowledged.
pub(crate) trait Writer: Send {
    /// Tries once to write something new, connecting first if necessary.
    fn write(&mut self) -> Result<()>;

    /// Fails unless a node has all acknowledged writes.
    fn verify(&self, cluster: &Cluster, node: usize) -> Result<()>;
}

/// Whether a node reports that it is the leader.
pub(crate) type Leads<'a> = &'a dyn Fn(&Cluster, usize) -> Result<bool>;

/// One workload for each fault, on the clusters of the `distance/` workloads.
pub(crate) fn workloads(
    name: &str,
    peer: Kind,
    run: fn(&mut Cluster, &Plan, Fault) -> Result<Vec<Figure>>,
) -> [Workload; 3] {
    [Fault::Killed, Fault::Frozen, Fault::Isolated].map(|fault| {
        let name = format!("failover/{name}/{}", fault.name());
        Workload::new(name, peer, 3, move |cluster, plan| run(cluster, plan, fault))
            .delayed(ZONES)
            .rounds(ROUNDS_SLOW)
    })
}

/// Makes `leader` fail while the client writes. A warm-up only writes.
pub(crate) fn measure(
    cluster: &mut Cluster,
    plan: &Plan,
    (fault, leader): (Fault, usize),
    leads: Leads<'_>,
    writer: &mut impl Writer,
) -> Result<Vec<Figure>> {
    let (clock, done) = (cluster.context().clock.clone(), AtomicBool::new(false));
    let (acknowledged_us, last_error) = (Mutex::new(Vec::new()), Mutex::new(String::new()));
    let wait_for_writes = |cluster: &mut Cluster| {
        let wanted = acknowledged_us.lock().len() + WRITES;
        let waited = cluster.until(crate::now_us(&clock), |_| {
            std::thread::sleep(4 * INTERVAL);
            let count = acknowledged_us.lock().len();
            ensure!(count >= wanted, "writes are not acknowledged: {}", *last_error.lock());
            Ok(count)
        });
        waited.map(|(count, _)| count)
    };
    let before = std::thread::scope(|scope| {
        scope.spawn(|| {
            while !done.load(Relaxed) {
                match writer.write() {
                    Ok(()) => acknowledged_us.lock().push(crate::now_us(&clock)),
                    Err(error) => *last_error.lock() = format!("{error:#}"),
                }
                std::thread::sleep(INTERVAL);
            }
        });
        let before = wait_for_writes(cluster).and_then(|count| {
            if !plan.is_warm_up {
                ensure!(leads(cluster, leader)?, "node {} is no longer the leader", leader + 1);
                fault.inject(cluster, leader)?;
                wait_for_writes(cluster)?;
            }
            Ok(count)
        });
        done.store(true, Relaxed);
        before
    })?;
    if plan.is_warm_up {
        return writer.verify(cluster, leader).map(|()| Vec::new());
    }
    writer.verify(cluster, successor(cluster, leader, leads)?)?;
    fault.repair(cluster, leader)?;
    let pause_us = longest_gap(&acknowledged_us.into_inner()[before - 1..]);
    Ok(vec![Figure::lower(PAUSE_MS, pause_us as f64 / 1e3)])
}

/// The node that has replaced the failed leader.
fn successor(cluster: &Cluster, failed: usize, leads: Leads<'_>) -> Result<usize> {
    for node in (0..cluster.kafka().len()).filter(|node| *node != failed) {
        if leads(cluster, node)? {
            return Ok(node);
        }
    }
    bail!("writes succeed, but no node has replaced node {} as the leader", failed + 1)
}

/// The largest difference between consecutive times.
fn longest_gap(times: &[u64]) -> u64 {
    times.windows(2).map(|pair| pair[1] - pair[0]).max().unwrap_or(0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_pause_is_the_longest_gap_even_after_a_late_response() {
        assert_eq!(longest_gap(&[0, 7, 9, 2_009, 2_015, 2_500]), 2_000);
        assert_eq!(longest_gap(&[7]), 0);
    }
}
