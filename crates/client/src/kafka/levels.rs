//! The cluster level and the version of each node, which Zoolog adds to DescribeCluster as tagged fields.
use super::{Cluster, Kafka};
use kafka_wire::messages::DescribeClusterRequest;

/// What a node knows about the members of its cluster.
#[derive(Clone, Debug)]
pub struct Levels {
    /// The cluster level.
    pub level: i16,
    /// The members, running or not.
    pub nodes: Vec<NodeLevel>,
    /// The voters according to that node's configuration; empty if the configuration does not decide the voters.
    pub configured_voters: Vec<i32>,
}

/// A member of the cluster.
#[derive(Clone, Debug)]
pub struct NodeLevel {
    pub id: i32,
    /// The highest level that it supports.
    pub level: i16,
    /// The version of its program.
    pub version: String,
}

impl Kafka {
    /// The levels according to the first broker that reports them. Apache Kafka reports none, and neither does a broker
    /// to a client without DESCRIBE on the cluster.
    pub async fn levels(&self, cluster: &Cluster) -> Option<Levels> {
        let request = DescribeClusterRequest { include_levels: true, ..Default::default() };
        for broker in &cluster.brokers {
            match self.call(&broker.address, &request).await {
                Ok(response) if response.cluster_level > 0 => {
                    let nodes = response.node_levels.iter().map(|node| NodeLevel {
                        id: node.node_id,
                        level: node.supported_level,
                        version: node.software_version.to_string(),
                    });
                    let (level, nodes) = (response.cluster_level, nodes.collect());
                    return Some(Levels { level, nodes, configured_voters: response.configured_voters });
                }
                // Another broker may be reachable, or newer.
                Ok(_) | Err(_) => {}
            }
        }
        None
    }
}
