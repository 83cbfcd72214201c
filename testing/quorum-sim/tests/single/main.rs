//! Black-box tests of the core, one guarantee at a time, in small clusters or with a single directly driven replica.

mod bootstrap;
mod duplicate_ids;
mod failover;
mod follower;
mod invalid_messages;
mod newcomers;
mod observers;
mod pipelining;
mod promises;
mod single_voter;

use quorum::Config;
use quorum::message::{ErrorCode, Response};
use quorum_sim::clusters::Cluster;
use quorum_sim::config;

/// Voters 1 to `voters` and observers up to `nodes`, once they all follow one leader.
pub(crate) fn settled(voters: i32, nodes: i32) -> (Cluster, i32) {
    let mut cluster = Cluster::new(42);
    for id in 1..=nodes {
        cluster.add(Config { jitter: 7, ..config(id, voters) });
    }
    let leader = cluster.settle();
    (cluster, leader)
}

pub(crate) fn epoch(cluster: &Cluster) -> i32 {
    cluster.leader().map_or(0, |leader| cluster.quorum(leader).epoch())
}

pub(crate) fn others(cluster: &Cluster, id: i32) -> Vec<i32> {
    cluster.ids().into_iter().filter(|other| *other != id).collect()
}

pub(crate) fn last_response(cluster: &Cluster) -> Response {
    cluster.responses().last().cloned().expect("the request got a response")
}

pub(crate) fn membership_error(cluster: &Cluster) -> ErrorCode {
    match last_response(cluster) {
        Response::AddVoter(response) | Response::RemoveVoter(response) | Response::UpdateVoter(response) => {
            response.error
        }
        other => panic!("not a response to a change of the voters: {other:?}"),
    }
}
