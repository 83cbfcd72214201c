//! Workloads of ZooKeeper clients, and the load generators behind them.
mod distance;
mod footprint;
mod java_client;
mod load;
mod script;
pub(crate) mod session;
mod throughput;

pub(crate) use throughput::warm_up;

use crate::server::Cluster;
use crate::workload::Workload;
use anyhow::{Result, bail};
use std::net::SocketAddr;

/// All workloads, or those of a quick run.
pub(crate) fn workloads(quick: bool) -> Vec<Workload> {
    let mut workloads = Vec::from(java_client::workloads());
    workloads.extend(throughput::workloads());
    // Workloads that need the same clusters run consecutively.
    workloads.sort_by_key(|workload| workload.nodes);
    if !quick {
        workloads.extend(distance::workloads());
        workloads.push(footprint::workload());
    }
    workloads
}

/// A follower forwards writes, so both sides must be measured at nodes with the same role.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Role {
    Leader,
    Follower,
}

impl Role {
    fn name(self) -> &'static str {
        if self == Role::Leader { "leader" } else { "follower" }
    }

    /// The client address of a node with this role, or of the only node.
    pub(crate) fn address(self, cluster: &Cluster) -> Result<SocketAddr> {
        let mode = format!("Mode: {}", self.name());
        for address in cluster.zookeeper() {
            if cluster.zookeeper().len() == 1 || session::command(*address, "srvr")?.contains(&mode) {
                return Ok(*address);
            }
        }
        bail!("no node reports `{mode}`")
    }
}
