//! The cost of a run: records, wall time and server CPU time over an interval.
use crate::figures::{Figure, P50_US, P99_US, P999_US, PER_CPU_SECOND, PER_SECOND};
use crate::server::Cluster;
use anyhow::{Result, ensure};
use hdrhistogram::Histogram;
use std::time::Duration;

/// Latencies are kept with three digits, up to two minutes.
const DIGITS: u8 = 3;
const LATENCY_MAX_US: u64 = 120_000_000;
/// The interval between checks of whether the servers are idle.
const IDLE_POLL_INTERVAL: Duration = Duration::from_millis(100);
/// Servers that use more than this fraction of a CPU without load are still doing background work.
const IDLE_LOAD: f64 = 0.25;
/// Servers that don't become idle within a minute are measured anyway.
const IDLE_POLLS_MAX: usize = 300;

/// The moment at which a measurement began.
pub(crate) struct Meter {
    begun_us: u64,
    cpu: Duration,
    writeback: Duration,
}

impl Meter {
    /// Starts once the servers are idle. Followers create and fill their files after the responses, and that must not count
    /// towards the next measurement.
    pub(crate) fn start(cluster: &Cluster) -> Result<Meter> {
        for _ in 0..IDLE_POLLS_MAX {
            let before = cluster.usage()?.cpu;
            std::thread::sleep(IDLE_POLL_INTERVAL);
            let used = cluster.usage()?.cpu - before;
            if used.as_secs_f64() < IDLE_LOAD * IDLE_POLL_INTERVAL.as_secs_f64() {
                break;
            }
        }
        Meter::now(cluster)
    }

    /// Starts immediately, for clients that must not pause.
    pub(crate) fn now(cluster: &Cluster) -> Result<Meter> {
        Ok(Meter {
            cpu: serving_cpu(cluster)?,
            writeback: crate::process::writeback_cpu()?,
            begun_us: crate::now_us(cluster.clock()),
        })
    }

    /// The time since the start.
    pub(crate) fn elapsed(&self, cluster: &Cluster) -> Duration {
        Duration::from_micros(crate::now_us(cluster.clock()) - self.begun_us)
    }

    /// The servers' CPU time since the start.
    pub(crate) fn cpu(&self, cluster: &Cluster) -> Result<Duration> {
        Ok(serving_cpu(cluster)?.saturating_sub(self.cpu))
    }

    /// The same with the kernel's writeback, up to a final sync. Otherwise a server that does not flush would hide that cost.
    pub(crate) fn cpu_with_writeback(&self, cluster: &Cluster) -> Result<Duration> {
        let cpu = self.cpu(cluster)?;
        rustix::fs::sync();
        Ok(cpu + crate::process::writeback_cpu()?.saturating_sub(self.writeback))
    }

    /// Records per second of wall time and per second of server CPU time.
    pub(crate) fn throughput(&self, cluster: &mut Cluster, records: u64) -> Result<Vec<Figure>> {
        cluster.check()?;
        ensure!(records > 0, "nothing was moved");
        let (wall, cpu) = (self.elapsed(cluster), self.cpu_with_writeback(cluster)?);
        Ok(vec![
            Figure::higher(PER_SECOND, records as f64 / wall.as_secs_f64()),
            Figure::higher(PER_CPU_SECOND, records as f64 / cpu.as_secs_f64()),
        ])
    }
}

/// The servers' CPU time without JIT compilation, which a long-running server has finished.
fn serving_cpu(cluster: &Cluster) -> Result<Duration> {
    let compiling = cluster.processes().map(crate::process::compiler_cpu).sum::<Result<Duration>>()?;
    Ok(cluster.usage()?.cpu.saturating_sub(compiling))
}

/// An empty histogram of microseconds.
pub(crate) fn histogram() -> Result<Histogram<u64>> {
    Ok(Histogram::new_with_max(LATENCY_MAX_US, DIGITS)?)
}

pub(crate) fn percentiles(latencies: &Histogram<u64>) -> Result<Vec<Figure>> {
    ensure!(!latencies.is_empty(), "no latency was recorded");
    let at = |quantile| latencies.value_at_quantile(quantile) as f64;
    Ok(vec![
        Figure::lower(P50_US, at(0.5)),
        Figure::lower(P99_US, at(0.99)),
        Figure::lower(P999_US, at(0.999)),
    ])
}
