//! What a run of a workload yields: named numbers, and which direction is better.
use serde::Serialize;

/// Operations (requests, records, sessions) completed per second.
pub(crate) const PER_SECOND: &str = "per second";
/// Operations completed per second of CPU time, user and system, summed over all nodes.
pub(crate) const PER_CPU_SECOND: &str = "per server CPU-second";
/// Latency percentiles in microseconds; in an open loop from the intended send time.
pub(crate) const P50_US: &str = "p50 us";
pub(crate) const P99_US: &str = "p99 us";
pub(crate) const P999_US: &str = "p99.9 us";
/// Latency percentiles of znode requests in the isolation workloads.
pub(crate) const GET_P50_US: &str = "get p50 us";
pub(crate) const GET_P99_US: &str = "get p99 us";
pub(crate) const SET_P50_US: &str = "set p50 us";
pub(crate) const SET_P99_US: &str = "set p99 us";
/// Resident memory of all nodes.
pub(crate) const RSS_MIB: &str = "RSS MiB";
/// The CPU time of all nodes for 10^9 bytes of record values.
pub(crate) const CPU_PER_GB: &str = "server CPU-seconds per GB";
/// The longest time between two acknowledgements of one client.
pub(crate) const PAUSE_MS: &str = "longest pause ms";
/// The total elapsed time.
pub(crate) const TOOK_MS: &str = "ms";

/// Which direction of a figure is better.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
pub(crate) enum Better {
    /// The larger one.
    Higher,
    /// The smaller one.
    Lower,
}

impl Better {
    /// How many times better Zoolog is, given the ratio of its value to the peer's.
    pub(crate) fn advantage(self, ratio: f64) -> f64 {
        if self == Better::Higher { ratio } else { 1.0 / ratio.max(f64::MIN_POSITIVE) }
    }
}

/// One number of one run.
#[derive(Clone, Debug, Serialize)]
pub(crate) struct Figure {
    /// What it is, with its unit; the same name has the same unit in every workload.
    pub(crate) name: &'static str,
    pub(crate) value: f64,
    pub(crate) better: Better,
}

impl Figure {
    /// A figure for which higher is better.
    pub(crate) fn higher(name: &'static str, value: f64) -> Figure {
        Figure { name, value, better: Better::Higher }
    }

    /// A figure for which lower is better.
    pub(crate) fn lower(name: &'static str, value: f64) -> Figure {
        Figure { name, value, better: Better::Lower }
    }
}
