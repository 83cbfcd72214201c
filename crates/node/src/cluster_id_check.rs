//! Checks that a node's data belongs to the same cluster as its configured peers.
//!
//! The voters in a node's log take precedence over its configuration, so a formerly standalone node elects
//! itself and adds the others as they connect. If they already form a cluster, it would serve different data,
//! which must be reported.
use ensemble::{ClusterConfig, Ensemble, FollowerCounts};
use kafka_wire::messages::DescribeClusterRequest;
use net::{Address, Lane, Peers};
use std::time::Duration;

/// How long one of the others may take to say which cluster it is of.
const TIMEOUT: Duration = Duration::from_secs(2);
/// The version in which it is asked.
const DESCRIBE_CLUSTER_VERSION: i16 = 0;

/// The id of the cluster that one of the others is of, if this node, of cluster `own`, is alone in another one. Warns if none of the
/// others can be asked.
pub(crate) async fn other_cluster(ensemble: &Ensemble, peers: &Peers, own: Option<&str>) -> Option<String> {
    let cluster = &ensemble.config().cluster;
    let voters = cluster.voters.iter().filter(|voter| voter.id != ensemble.config().node_id);
    let others: Vec<&Address> = voters.map(|voter| &voter.address).chain(&cluster.bootstrap).collect();
    let own = own.filter(|_| !others.is_empty())?;
    if !matches!(ensemble.census().await, Some(FollowerCounts { voters: 1, .. })) {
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

/// The nodes that this one was told of, for a message about them.
pub(crate) fn named(cluster: &ClusterConfig) -> String {
    let voters = cluster.voters.iter().map(|voter| format!("{}@{}", voter.id, voter.address));
    let all: Vec<String> = voters.chain(cluster.bootstrap.iter().map(ToString::to_string)).collect();
    all.join(", ")
}

/// Which cluster a node says it is of, if it answers.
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
