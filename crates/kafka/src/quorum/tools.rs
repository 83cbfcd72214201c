//! The quorum APIs for admin tools: DescribeQuorum (KIP-595), AddRaftVoter and RemoveRaftVoter (KIP-853).
//!
//! Any node accepts them. A node that is not the quorum leader forwards them, as Kafka brokers do to their controller. Requests
//! from nodes are never forwarded, so that two nodes that each consider the other the leader cannot form a loop. The log is
//! reported under Kafka's name for it.
use crate::errors::Failure;
use ensemble::{Ensemble, ReconfigError, ZNODES_TOPIC};
use kafka_wire::messages::describe_quorum::{
    DescribeQuorumRequestPartitionData, DescribeQuorumRequestTopicData, DescribeQuorumResponsePartitionData,
    DescribeQuorumResponseTopicData,
};
use kafka_wire::messages::{DescribeQuorumRequest, DescribeQuorumResponse, RemoveRaftVoterRequest};
use kafka_wire::{ErrorCode, Request, RequestHeader, Response, Str, Uuid};
use net::{Address, Lane, Peers};
use std::time::Duration;

/// Kafka's name for the quorum's log, the only one that its clients know.
const METADATA_TOPIC: &str = "__cluster_metadata";
/// The DescribeQuorum version used between nodes.
const DESCRIBE_VERSION: i16 = 2;
/// The first version with directory ids and the voters' addresses.
const NODES_SINCE: i16 = 2;
/// The prefix of the client IDs that nodes use.
const NODE_CLIENT_ID: &str = "broker-";
/// How long the leader may take to describe the quorum.
const DESCRIBE_TIMEOUT: Duration = Duration::from_secs(5);
/// How long the leader may take to change the voters. The `request.timeout.ms` of Kafka clients is at least as long.
const CHANGE_TIMEOUT: Duration = Duration::from_secs(30);

/// Whether a request claims to come from a node. The client ID proves nothing.
pub(crate) fn has_node_client_id(header: &RequestHeader) -> bool {
    header.client_id.as_ref().is_some_and(|name| name.starts_with(NODE_CLIENT_ID))
}

/// Handles a request from an admin tool.
pub(super) async fn respond(
    ensemble: &Ensemble,
    peers: Option<&Peers>,
    header: &RequestHeader,
    request: Request,
) -> Response {
    let is_of_node = has_node_client_id(header);
    match request {
        // A forwarded request lists no topic and is not forwarded again. A starting node sends the same request as a tool.
        Request::DescribeQuorum(request) if !is_of_node || !request.topics.is_empty() => {
            Response::from(describe(ensemble, peers, request, header.version).await)
        }
        request => change(ensemble, peers.filter(|_| !is_of_node), request, header.version).await,
    }
}

/// Describes the quorum in the client's version.
async fn describe(
    ensemble: &Ensemble,
    peers: Option<&Peers>,
    request: DescribeQuorumRequest,
    version: i16,
) -> DescribeQuorumResponse {
    let Some(name) = only_partition(&request) else { return unknown(request) };
    let mut response = describe_local(ensemble).await;
    if let Some(peers) = peers.filter(|_| error_of(&response) == ErrorCode::NOT_LEADER_OR_FOLLOWER)
        && let Some(leader) = leader_of(ensemble)
    {
        let question = Request::from(DescribeQuorumRequest::default());
        let calling = peers.call(&leader, Lane::Broker, DESCRIBE_VERSION, question, DESCRIBE_TIMEOUT);
        match calling.await {
            Ok(Response::DescribeQuorum(theirs)) => response = theirs,
            Ok(_) => {}
            Err(error) => tracing::info!(%error, "cannot query the quorum leader"),
        }
    }
    fit(&mut response, &name, version);
    response
}

/// The topic name in the request, if it lists only the quorum's log.
fn only_partition(request: &DescribeQuorumRequest) -> Option<Str> {
    let [topic] = request.topics.as_slice() else { return None };
    let [partition] = topic.partitions.as_slice() else { return None };
    let is_known = topic.topic_name == *METADATA_TOPIC || topic.topic_name == *ZNODES_TOPIC;
    (is_known && partition.partition_index == 0).then(|| topic.topic_name.clone())
}

/// A response that reports every requested partition as unknown.
fn unknown(request: DescribeQuorumRequest) -> DescribeQuorumResponse {
    let topics = request.topics.into_iter().map(|topic| DescribeQuorumResponseTopicData {
        partitions: topic
            .partitions
            .iter()
            .map(|partition| DescribeQuorumResponsePartitionData {
                partition_index: partition.partition_index,
                error_code: ErrorCode::UNKNOWN_TOPIC_OR_PARTITION,
                ..Default::default()
            })
            .collect(),
        topic_name: topic.topic_name,
    });
    DescribeQuorumResponse { topics: topics.collect(), ..Default::default() }
}

/// This node's local view of the quorum.
async fn describe_local(ensemble: &Ensemble) -> DescribeQuorumResponse {
    let question = Request::from(DescribeQuorumRequest::default());
    match ensemble.serve_peer(question, DESCRIBE_VERSION).await {
        Response::DescribeQuorum(response) => response,
        _ => DescribeQuorumResponse { error_code: ErrorCode::UNKNOWN_SERVER_ERROR, ..Default::default() },
    }
}

/// The response's top-level or partition error.
fn error_of(response: &DescribeQuorumResponse) -> ErrorCode {
    let partition = response.topics.first().and_then(|topic| topic.partitions.first());
    match response.error_code {
        ErrorCode::NONE => partition.map_or(ErrorCode::NONE, |partition| partition.error_code),
        error => error,
    }
}

/// The address of the quorum leader.
fn leader_of(ensemble: &Ensemble) -> Option<Address> {
    ensemble.address_of(ensemble.leader()?)
}

/// Adapts the response to the topic name and version of the client's request.
fn fit(response: &mut DescribeQuorumResponse, name: &Str, version: i16) {
    let has_nodes = version >= NODES_SINCE;
    if !has_nodes {
        response.nodes.clear();
    }
    for topic in &mut response.topics {
        topic.topic_name = name.clone();
        let partitions = topic.partitions.iter_mut();
        for replica in partitions.flat_map(|it| it.current_voters.iter_mut().chain(&mut it.observers)) {
            if !has_nodes {
                replica.replica_directory_id = Uuid::nil();
            }
        }
    }
}

/// Removes a node that will not return from the voters, if it is one, and from ZooKeeper's member list. The error is retriable
/// if the quorum leader does not confirm both.
pub(crate) async fn dismiss(ensemble: &Ensemble, peers: Option<&Peers>, id: i32) -> Result<(), Failure> {
    let unconfirmed = || {
        let message = format!("The quorum leader has not confirmed the removal of node {id}; try again.");
        Failure::new(ErrorCode::REQUEST_TIMED_OUT, message)
    };
    // With static membership this is refused, and the member list is derived from the voters.
    let listed = ensemble.dismiss(id).await;
    let described = describe_znode_log(ensemble, peers).await.ok_or_else(unconfirmed)?;
    if let Some(voter) = described.current_voters.iter().find(|voter| voter.replica_id == id) {
        let request = RemoveRaftVoterRequest {
            voter_id: id,
            voter_directory_id: voter.replica_directory_id,
            ..Default::default()
        };
        if let Response::RemoveRaftVoter(removed) = change(ensemble, peers, request.into(), 0).await
            && removed.error_code != ErrorCode::NONE
        {
            return Err(Failure { code: removed.error_code, message: removed.error_message });
        }
    }
    if listed == Err(ReconfigError::Unknown) { Err(unconfirmed()) } else { Ok(()) }
}

/// The leader's description of the quorum, if it responds.
pub(crate) async fn describe_znode_log(
    ensemble: &Ensemble,
    peers: Option<&Peers>,
) -> Option<DescribeQuorumResponsePartitionData> {
    let request = DescribeQuorumRequest { topics: vec![znode_log()] };
    let mut response = describe(ensemble, peers, request, DESCRIBE_VERSION).await;
    response.topics.pop()?.partitions.pop().filter(|partition| partition.error_code == ErrorCode::NONE)
}

fn znode_log() -> DescribeQuorumRequestTopicData {
    let partition = DescribeQuorumRequestPartitionData { partition_index: 0 };
    DescribeQuorumRequestTopicData { topic_name: Str::from_static(ZNODES_TOPIC), partitions: vec![partition] }
}

/// Changes the voters, locally or through the leader. Also handles requests from nodes.
async fn change(ensemble: &Ensemble, peers: Option<&Peers>, request: Request, version: i16) -> Response {
    let Some(peers) = peers else { return ensemble.serve_peer(request, version).await };
    let response = ensemble.serve_peer(request.clone(), version).await;
    let error = match &response {
        Response::AddRaftVoter(response) => response.error_code,
        Response::RemoveRaftVoter(response) => response.error_code,
        _ => ErrorCode::NONE,
    };
    if error != ErrorCode::NOT_LEADER_OR_FOLLOWER {
        return response;
    }
    let Some(leader) = leader_of(ensemble) else { return response };
    match peers.call(&leader, Lane::Broker, version, request, CHANGE_TIMEOUT).await {
        Ok(theirs) => theirs,
        Err(error) => {
            tracing::info!(%error, "cannot forward a voter change to the quorum leader");
            response
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use kafka_wire::messages::describe_quorum::{Node, ReplicaState};

    fn request(topics: &[(&str, i32)]) -> DescribeQuorumRequest {
        let topic = |(name, index): &(&str, i32)| DescribeQuorumRequestTopicData {
            topic_name: Str::from(*name),
            partitions: vec![DescribeQuorumRequestPartitionData { partition_index: *index }],
        };
        DescribeQuorumRequest { topics: topics.iter().map(topic).collect() }
    }

    #[test]
    fn only_the_quorums_log_can_be_described() {
        assert_eq!(only_partition(&request(&[(METADATA_TOPIC, 0)])).as_deref(), Some(METADATA_TOPIC));
        assert_eq!(only_partition(&request(&[(ZNODES_TOPIC, 0)])).as_deref(), Some(ZNODES_TOPIC));
        for bad in [&[("orders", 0)][..], &[(METADATA_TOPIC, 1)], &[], &[(METADATA_TOPIC, 0), ("a", 0)]] {
            assert_eq!(only_partition(&request(bad)), None);
        }
        let refused = unknown(request(&[("orders", 3)]));
        let partition = &refused.topics[0].partitions[0];
        assert_eq!(partition.error_code, ErrorCode::UNKNOWN_TOPIC_OR_PARTITION);
        assert_eq!((&*refused.topics[0].topic_name, partition.partition_index), ("orders", 3));
    }

    #[test]
    fn old_versions_carry_no_directories_and_no_addresses() {
        let voter = ReplicaState { replica_directory_id: Uuid::from_u128(5), ..Default::default() };
        let partition = DescribeQuorumResponsePartitionData {
            leader_id: 2,
            current_voters: vec![voter.clone()],
            observers: vec![voter],
            ..Default::default()
        };
        let whole = DescribeQuorumResponse {
            topics: vec![DescribeQuorumResponseTopicData {
                topic_name: ZNODES_TOPIC.into(),
                partitions: vec![partition],
            }],
            nodes: vec![Node { node_id: 2, listeners: Vec::new() }],
            ..Default::default()
        };
        for version in 0..=2 {
            let mut response = whole.clone();
            fit(&mut response, &METADATA_TOPIC.into(), version);
            assert_eq!(response.topics[0].topic_name, *METADATA_TOPIC);
            assert_eq!(response.nodes.len(), usize::from(version == 2));
            assert!(Response::from(response).to_frame(version, 1).is_ok(), "version {version}");
        }
    }
}
