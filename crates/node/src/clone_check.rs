//! Stops a copy of a running node before it joins the quorum.
//!
//! A copy has the original's node ID and directory ID, so the other nodes cannot distinguish the two. The starting process
//! therefore does not fetch, and watches the leader's view of the quorum: if its own identity keeps fetching, another process has
//! it.
//!
//! Invariant: the check only reads. Without evidence, such as without a quorum, the node starts.
use crate::settings::Settings;
use crate::start_error::StartError;
use kafka_wire::messages::describe_quorum::{
    DescribeQuorumRequestPartitionData, DescribeQuorumRequestTopicData,
};
use kafka_wire::messages::{DescribeQuorumRequest, DescribeQuorumResponse};
use kafka_wire::{ErrorCode, Request, Response, Str};
use net::{Address, CallError, Lane, Peers};
use std::time::Duration;
use tokio::task::JoinSet;
use tokio::time::Instant;
use uuid::Uuid;

/// The first version of DescribeQuorum with directory IDs and addresses.
const VERSION: i16 = 2;
/// For how long the other process must keep fetching. Delayed requests of a process that has ended do not last that long.
const PROOF: Duration = Duration::from_secs(2);
/// The pause between two queries.
const PAUSE: Duration = Duration::from_millis(50);

/// What the leader knows about the process with this node's identity.
struct Observation {
    /// The time since its last fetch; zero if it is the leader.
    silence: Duration,
    /// Where the other nodes reach it, if it is a voter.
    address: Option<Address>,
}

/// Fails if another process runs with this node ID and directory ID. This node's ports must not be open yet.
pub(crate) async fn check(settings: &Settings, peers: &Peers, directory_id: Uuid) -> Result<(), StartError> {
    let (config, begun) = (&settings.ensemble, Instant::now());
    let session_half_ms = u64::from(config.session_timeout_min_ms.unsigned_abs()) / 2;
    // A running node fetches at least four times in this period.
    let fetch_timeout = Duration::from_millis(config.cluster.fetch_timeout_ms.min(session_half_ms));
    let mut last_alive = None;
    loop {
        let started = Instant::now();
        let observation = look(settings, peers, directory_id, fetch_timeout / 2).await;
        if let Some(Observation { silence, address }) = &observation {
            if *silence < started - begun {
                last_alive = Some(started - *silence);
            }
            if last_alive.is_some_and(|at| at - begun >= PROOF) {
                let place = address.as_ref().map_or(String::new(), |address| format!(" at {address}"));
                return Err(StartError::Clone { node_id: config.node_id, place });
            }
        }
        let has_ended = match (last_alive, observation) {
            (Some(at), _) => at.elapsed() >= fetch_timeout,
            (None, None) => true,
            // After a quick restart this spares the wait for a missing fetch.
            (None, Some(Observation { silence, address })) => {
                silence >= fetch_timeout / 2 || is_refused(peers, address, fetch_timeout / 4).await
            }
        };
        if has_ended {
            return Ok(());
        }
        tokio::time::sleep(PAUSE).await;
    }
}

async fn is_refused(peers: &Peers, address: Option<Address>, timeout: Duration) -> bool {
    let Some(address) = address else { return false };
    matches!(peers.call(&address, Lane::Probe, VERSION, request(), timeout).await, Err(CallError::Refused(_)))
}

/// Queries all peers, which forward the request to the leader, and uses the first description of the quorum.
async fn look(
    settings: &Settings,
    peers: &Peers,
    directory_id: Uuid,
    timeout: Duration,
) -> Option<Observation> {
    let mut calls = JoinSet::new();
    for (_, address) in settings.peer_addresses() {
        calls.spawn(base::boxed(peers.call(&address, Lane::Probe, VERSION, request(), timeout)));
    }
    while let Some(outcome) = calls.join_next().await {
        let Ok(Ok(Response::DescribeQuorum(response))) = outcome else { continue };
        // A peer that cannot reach the leader only names it. Without a leader, a peer that is down must not delay the start.
        let mut partitions = response.topics.iter().flat_map(|topic| &topic.partitions);
        if !partitions.any(|it| it.error_code != ErrorCode::NONE && it.leader_id >= 0) {
            return observation(&response, settings.ensemble.node_id, directory_id);
        }
    }
    None
}

fn request() -> Request {
    let partitions = vec![DescribeQuorumRequestPartitionData { partition_index: 0 }];
    let topic =
        DescribeQuorumRequestTopicData { topic_name: Str::from_static(ensemble::ZNODES_TOPIC), partitions };
    DescribeQuorumRequest { topics: vec![topic] }.into()
}

fn observation(response: &DescribeQuorumResponse, node_id: i32, directory_id: Uuid) -> Option<Observation> {
    let quorum = response.topics.first()?.partitions.first().filter(|it| it.error_code == ErrorCode::NONE)?;
    let replicas = || quorum.current_voters.iter().chain(&quorum.observers);
    let own = replicas().find(|it| (it.replica_id, it.replica_directory_id) == (node_id, directory_id))?;
    // The leader reports its present time as the time at which it was caught up.
    let now_ms = replicas().find(|it| it.replica_id == quorum.leader_id)?.last_caught_up_timestamp;
    let last_ms = if quorum.leader_id == node_id { now_ms } else { own.last_fetch_timestamp };
    let listener =
        response.nodes.iter().find(|node| node.node_id == node_id).and_then(|it| it.listeners.first());
    (last_ms >= 0).then(|| Observation {
        silence: Duration::from_millis(now_ms.saturating_sub(last_ms).max(0).unsigned_abs()),
        address: listener.map(|it| Address { host: it.host.to_string(), port: it.port }),
    })
}
