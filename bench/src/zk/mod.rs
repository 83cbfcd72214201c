//! Workloads of ZooKeeper clients, and the load generators behind them.
mod distance;
mod failover;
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
    let [single, cluster, secure] = java_client::workloads();
    let mut workloads = vec![single, cluster];
    workloads.extend(throughput::workloads());
    // Workloads that need the same clusters run consecutively.
    workloads.sort_by_key(|workload| workload.nodes);
    if !quick {
        workloads.push(secure);
        workloads.extend(distance::workloads());
        workloads.extend(failover::workloads());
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
        for address in cluster.zookeeper() {
            if cluster.zookeeper().len() == 1 || self.is_reported_by(*address)? {
                return Ok(*address);
            }
        }
        bail!("no node reports the mode `{}`", self.name())
    }

    fn is_reported_by(self, address: SocketAddr) -> Result<bool> {
        Ok(session::command(address, "srvr")?.contains(&format!("Mode: {}", self.name())))
    }
}
