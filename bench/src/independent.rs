//! The latency of synchronous clients that write independently of each other.
//!
//! Clients that send immediately after each response would be committed together, and would then stay in lockstep with replication.
//! Random pauses make their writes arrive at any point of a replication round.
use crate::figures::{Figure, P50_US, P99_US, PER_CPU_SECOND};
use crate::kafka::meter::{Meter, histogram};
use crate::network::ZONES;
use crate::server::Cluster;
use crate::workload::Plan;
use anyhow::{Result, bail, ensure};
use base::{Random as _, SystemRandom};
use std::time::Duration;

pub(crate) const CLIENTS: usize = 16;
/// A multiple of both round trips. It keeps the clients from saturating the CPUs.
const PAUSE_MAX: Duration = Duration::from_millis(40);

/// Repeats `write` in one thread per client.
pub(crate) fn measure<C: Send>(
    cluster: &Cluster,
    plan: &Plan,
    round_trip: Duration,
    clients: &mut [C],
    write: impl Fn(&mut C) -> Result<()> + Sync,
) -> Result<Vec<Figure>> {
    // A JIT compiler needs many requests.
    let pause_max_us = if plan.is_warm_up { round_trip } else { PAUSE_MAX }.as_micros() as u64;
    let meter = Meter::start(cluster)?;
    let repeat = &|client: &mut C| {
        let mut latencies = histogram()?;
        while meter.elapsed(cluster) < plan.seconds {
            std::thread::sleep(Duration::from_micros(SystemRandom.u64() % pause_max_us));
            let sent_us = crate::now_us(cluster.clock());
            write(client)?;
            latencies.saturating_record(crate::now_us(cluster.clock()) - sent_us);
        }
        Ok(latencies)
    };
    let mut latencies = histogram()?;
    std::thread::scope(|scope| {
        let threads: Vec<_> = clients.iter_mut().map(|client| scope.spawn(move || repeat(client))).collect();
        for thread in threads {
            latencies.add(thread.join().unwrap_or_else(|_| bail!("a client panicked"))?)?;
        }
        anyhow::Ok(())
    })?;
    ensure!(!latencies.is_empty(), "no write was sent");
    let at = |quantile| latencies.value_at_quantile(quantile) as f64;
    let mut figures = vec![Figure::lower(P50_US, at(0.5)), Figure::lower(P99_US, at(0.99))];
    // With a longer round trip, there are too few writes to tell their CPU time from background work.
    if round_trip == ZONES {
        figures
            .push(Figure::higher(PER_CPU_SECOND, latencies.len() as f64 / meter.cpu(cluster)?.as_secs_f64()));
    }
    Ok(figures)
}
