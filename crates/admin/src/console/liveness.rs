//! Determines which members of the quorum are running. It works without a leader and without a broker.
use crate::state::Sources;
use futures_util::future::join_all;
use kafka_wire::messages::DescribeQuorumRequest;
use kafka_wire::{Request, Response};
use net::{CallError, Lane};
use serde::Serialize;
use std::collections::BTreeMap;
use std::time::Duration;

/// How long a page waits for a node before it reports the node as unresponsive.
pub(super) const TIMEOUT: Duration = Duration::from_secs(2);
/// The age of the last fetch at which a node counts as disconnected from the leader.
const FETCH_AGE_MAX_MS: i64 = 5000;
/// A lane that no coordinator uses, so that a probe never waits for other requests.
const LANE: Lane = Lane::Coordinator(u8::MAX - 1);
const DESCRIBE_QUORUM_VERSION: i16 = 2;

#[derive(Clone, Copy, Serialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum Liveness {
    Up,
    /// It responds, but does not fetch from the leader.
    Disconnected,
    Unresponsive,
    /// Its host refuses connections.
    Down,
}

/// Sends DescribeQuorum to every voter. Any response shows that the voter runs, and the leader's covers the observers.
/// Without that response, the second result is false.
pub(super) async fn probe(sources: &Sources) -> (BTreeMap<i32, Liveness>, bool) {
    let own = sources.ensemble.config().node_id;
    let probes = sources.ensemble.voter_ids().into_iter().map(|id| async move {
        (
            id,
            tokio::time::timeout(TIMEOUT, describe(sources, id)).await.unwrap_or(Err(Liveness::Unresponsive)),
        )
    });
    let (mut states, mut quorums) = (BTreeMap::from([(own, Liveness::Up)]), Vec::new());
    for (id, result) in join_all(probes).await {
        states.insert(id, result.as_ref().err().copied().unwrap_or(Liveness::Up));
        if let Ok(Response::DescribeQuorum(response)) = result {
            quorums.extend(response.topics.into_iter().flat_map(|topic| topic.partitions));
        }
    }
    let newest = quorums.into_iter().filter(|it| !it.error_code.is_error()).max_by_key(|it| it.leader_epoch);
    let Some(quorum) = newest else { return (states, false) };
    // A node whose disk was replaced is listed twice.
    let mut fetches = BTreeMap::new();
    for replica in quorum.current_voters.iter().chain(&quorum.observers) {
        let last = fetches.entry(replica.replica_id).or_insert(-1);
        *last = replica.last_fetch_timestamp.max(*last);
    }
    // The leader is caught up at the time of its response, by its own clock.
    let now = quorum.current_voters.iter().map(|it| it.last_caught_up_timestamp).max().unwrap_or(0);
    for (id, last) in fetches {
        let is_fetching = id == quorum.leader_id || now.saturating_sub(last) <= FETCH_AGE_MAX_MS;
        match (states.get(&id), is_fetching) {
            (None, true) => states.insert(id, Liveness::Up),
            (Some(Liveness::Up), false) => states.insert(id, Liveness::Disconnected),
            // An observer that does not fetch may have been removed from the cluster.
            _ => None,
        };
    }
    (states, true)
}

async fn describe(sources: &Sources, id: i32) -> Result<Response, Liveness> {
    let (ensemble, request) = (&sources.ensemble, Request::from(DescribeQuorumRequest::default()));
    if id == ensemble.config().node_id {
        return Ok(ensemble.serve_peer(request, DESCRIBE_QUORUM_VERSION).await);
    }
    let (peers, address) =
        sources.quorum_peers.as_ref().zip(ensemble.address_of(id)).ok_or(Liveness::Unresponsive)?;
    peers.call(&address, LANE, DESCRIBE_QUORUM_VERSION, request, TIMEOUT).await.map_err(|error| match error {
        CallError::Refused(_) => Liveness::Down,
        _ => Liveness::Unresponsive,
    })
}
