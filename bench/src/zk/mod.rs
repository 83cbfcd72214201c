//! Workloads of ZooKeeper clients, and the load generators behind them.
mod footprint;
mod java_client;
mod link;
pub(crate) mod load;
mod minimal_server;
mod recovery;
mod rejoin;
mod script;
pub(crate) mod session;
mod sessions;
mod throughput;
mod watches;

pub(crate) use footprint::{IDLE_TIME, RESTART_MS, ZNODES, memory};
pub(crate) use recovery::leader;
pub(crate) use script::MULTI_OPS;
pub(crate) use throughput::warm_up;
pub(crate) use watches::WATCHERS;

use super::workload::{State, Workload};

/// All workloads, or those of a quick run.
pub(crate) fn workloads(quick: bool) -> Vec<Workload> {
    let mut workloads = Vec::from(java_client::workloads());
    workloads.extend(throughput::workloads(quick));
    if !quick {
        workloads.extend(sessions::workloads());
        workloads.extend(rejoin::workloads());
        workloads.extend(watches::workloads());
    }
    workloads.extend(footprint::workloads(quick));
    workloads.extend(recovery::workloads(quick));
    // Workloads that need the same clusters run consecutively.
    workloads.sort_by_key(|workload| (workload.state != State::Warm, workload.nodes));
    workloads
}
