//! Checks that a node's data belongs to the same cluster as its configured peers.
//!
//! The voters in a node's log take precedence over its configuration, so a formerly standalone node elects
//! itself and adds the others as they connect. If they already form a cluster, it would serve different data,
//! which must be reported.
use ensemble::{ClusterConfig, Ensemble, FollowerCounts};
use kafka_wire::messages::DescribeClusterRequest;
use net::{Address, Lane, Peers};
use std::time::Duration;

/// The timeout for querying a peer's cluster ID.
const TIMEOUT: Duration = Duration::from_secs(2);
/// The version of DescribeCluster that is used.
const DESCRIBE_CLUSTER_VERSION: i16 = 0;

/// A peer's cluster ID, if this node is the only voter of cluster `own` and that peer belongs to a different cluster. If no such
/// peer is found, it logs that this node is the only voter.
pub(crate) async fn other_cluster(ensemble: &Ensemble, peers: &Peers, own: Option<&str>) -> Option<String> {
    let cluster = &ensemble.config().cluster;
    let voters = cluster.voters.iter().filter(|voter| voter.id != ensemble.config().node_id);
    let others: Vec<&Address> = voters.map(|voter| &voter.address).chain(&cluster.bootstrap).collect();
    let own = own.filter(|_| !others.is_empty())?;
    if !matches!(ensemble.follower_counts().await, Some(FollowerCounts { voters: 1, .. })) {
        return None;
    }
    for other in others {
        match cluster_of(peers, other).await {
            Some(theirs) if theirs != own => return Some(theirs),
            _ => {}
        }
    }
    let named = named(cluster);
    match cluster.follows_files {
        true => {
            tracing::info!("this node is the only voter of cluster {own} until these peers join: {named}")
        }
        false => tracing::warn!(
            "the stored membership makes this node the only voter of cluster {own}; ignoring the configured peers: {named}"
        ),
    }
    None
}

/// The configured nodes, formatted for a message.
pub(crate) fn named(cluster: &ClusterConfig) -> String {
    let voters = cluster.voters.iter().map(|voter| format!("{}@{}", voter.id, voter.address));
    let all: Vec<String> = voters.chain(cluster.bootstrap.iter().map(ToString::to_string)).collect();
    all.join(", ")
}

/// The cluster ID that a node reports, if it responds.
async fn cluster_of(peers: &Peers, node: &Address) -> Option<String> {
    let request = DescribeClusterRequest::default().into();
    match peers.call(node, Lane::Broker, DESCRIBE_CLUSTER_VERSION, request, TIMEOUT).await {
        Ok(kafka_wire::Response::DescribeCluster(response)) => Some(response.cluster_id.to_string()),
        Ok(_) => None,
        Err(error) => {
            tracing::debug!(%error, "a configured peer did not report its cluster ID");
            None
        }
    }
}
