//! A follower that returns a million znodes behind while a client writes at full speed: its time to catch up, and the cost to the writer.
use super::footprint::{fill, require_filled};
use super::load::{End, Load, Pace};
use super::recovery::leader;
use super::script::{KEYS, Script};
use super::session::Session;
use crate::figures::{Figure, TOOK_MS};
use crate::server::{Cluster, Kind};
use crate::workload::{Plan, State, Workload};
use anyhow::{Result, bail};
use std::time::Duration;

const NODES: usize = 3;
const ROOT: &str = "/rejoin";
const DATA_BYTES: usize = 100;
const PACE: Pace = Pace::Window(1_000);
/// How often the writer checks whether the follower has caught up.
const STEP: Duration = Duration::from_millis(100);

pub(super) fn workloads() -> [Workload; 2] {
    [("with-log", false), ("empty-disk", true)].map(|(name, is_empty)| {
        let name = format!("zk/rejoin/{name}/3nodes");
        Workload::new(name, Kind::Zoolog, NODES, move |cluster, plan| run(cluster, plan, is_empty))
            .state(State::Fresh)
    })
}

fn run(cluster: &mut Cluster, plan: &Plan, is_empty: bool) -> Result<Vec<Figure>> {
    let leader = leader(cluster)?;
    let (follower, address, clock) =
        ((leader + 1) % NODES, cluster.zookeeper()[leader], cluster.shared_clock());
    cluster.terminate(follower)?;
    if is_empty {
        cluster.replace_disk(follower)?;
    }
    fill(cluster, &[address])?;
    Session::open(address)?.create(ROOT, b"")?;
    let mut load = Load::open(&clock, &[address], 1)?;
    load.run(&Script::create_keys(ROOT, DATA_BYTES), PACE, &End::Counts(vec![KEYS]))?;
    let script = Script::set(ROOT, DATA_BYTES);
    let mut writes_per_second = |step, is_done: &dyn Fn() -> bool| -> Result<f64> {
        let (mut writes, mut elapsed_us) = (0, 0);
        while writes == 0 || !is_done() {
            let outcome = load.run(&script, PACE, &End::After(step))?;
            (writes, elapsed_us) = (writes + outcome.operations, elapsed_us + outcome.elapsed_us);
        }
        Ok(writes as f64 * 1e6 / elapsed_us as f64)
    };
    let before = writes_per_second(plan.seconds, &|| true)?;
    let started_us = crate::now_us(&clock);
    cluster.restart(follower)?;
    let (during, caught_up) = std::thread::scope(|scope| {
        let waiting = scope
            .spawn(|| cluster.until(started_us, |cluster| require_filled(cluster.zookeeper()[follower])));
        (writes_per_second(STEP, &|| waiting.is_finished()), waiting.join())
    });
    let ((), took_ms) = caught_up.unwrap_or_else(|_| bail!("a client panicked"))?;
    Ok(vec![
        Figure::lower(TOOK_MS, took_ms),
        Figure::higher("writes per second before", before),
        Figure::higher("writes per second during", during?),
        Figure::higher("writes per second after", writes_per_second(plan.seconds, &|| true)?),
    ])
}
