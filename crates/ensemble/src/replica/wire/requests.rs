//! Encodes and decodes the quorum's requests.
use super::{DESCRIBE_VERSION, LISTENER, LOG_ID, PARTITION, only, topic};
use kafka_wire::messages::add_raft_voter::Listener as AddedListener;
use kafka_wire::messages::begin_quorum_epoch::{
    BeginQuorumEpochRequestPartitionData, BeginQuorumEpochRequestTopicData, LeaderEndpoint,
};
use kafka_wire::messages::end_quorum_epoch::{
    EndQuorumEpochRequestPartitionData, EndQuorumEpochRequestTopicData, ReplicaInfo,
};
use kafka_wire::messages::fetch::{FetchPartition, FetchTopic, ReplicaState as FetchingReplica};
use kafka_wire::messages::fetch_snapshot::{
    FetchSnapshotRequestPartitionSnapshot, FetchSnapshotRequestSnapshotId, FetchSnapshotRequestTopicSnapshot,
};
use kafka_wire::messages::update_raft_voter::{KRaftVersionFeature, Listener as UpdatedListener};
use kafka_wire::messages::vote::{VoteRequestPartitionData, VoteRequestTopicData};
use kafka_wire::messages::{
    AddRaftVoterRequest, BeginQuorumEpochRequest, EndQuorumEpochRequest, FetchRequest, FetchSnapshotRequest,
    RemoveRaftVoterRequest, UpdateRaftVoterRequest, VoteRequest,
};
use kafka_wire::{Request, Str};
use quorum::message as core;
use quorum::{Endpoint, LogOffset, ReplicaId};

/// The API versions used between nodes.
const FETCH_VERSION: i16 = 18;
const VOTE_VERSION: i16 = 2;
const QUORUM_EPOCH_VERSION: i16 = 1;
const FETCH_SNAPSHOT_VERSION: i16 = 1;
const ADD_VOTER_VERSION: i16 = 1;
const FIRST_VERSION: i16 = 0;
/// A quorum's fetch may wait until there is at least one byte.
const MIN_BYTES: i32 = 1;

/// The address that a new leader advertises in its request.
pub(crate) fn leader_named_in(request: &Request) -> Option<(i32, net::Address)> {
    let Request::BeginQuorumEpoch(begin) = request else { return None };
    let endpoint = begin.leader_endpoints.first()?;
    let leader = begin.topics.first()?.partitions.first()?.leader_id;
    Some((leader, net::Address { host: endpoint.host.to_string(), port: endpoint.port }))
}

/// Encodes a request and returns it with its API version. A new leader advertises its address, `own`, because a voter that was
/// offline when the leader joined the voters does not know it.
pub(crate) fn request(
    cluster: Option<&str>,
    own: Option<&net::Address>,
    request: core::Request,
) -> (i16, Request) {
    let cluster_id = cluster.map(Str::from);
    match request {
        core::Request::Vote(vote) => (VOTE_VERSION, vote_request(cluster_id, &vote)),
        core::Request::BeginQuorumEpoch(begin) => {
            (QUORUM_EPOCH_VERSION, begin_request(cluster_id, own, &begin))
        }
        core::Request::EndQuorumEpoch(end) => (QUORUM_EPOCH_VERSION, end_request(cluster_id, end)),
        core::Request::Fetch(fetch) => (FETCH_VERSION, fetch_request(cluster_id, &fetch)),
        core::Request::FetchSnapshot(fetch) => {
            (FETCH_SNAPSHOT_VERSION, fetch_snapshot_request(cluster_id, &fetch))
        }
        core::Request::DescribeQuorum => (
            DESCRIBE_VERSION,
            Request::DescribeQuorum(kafka_wire::messages::DescribeQuorumRequest::default()),
        ),
        core::Request::AddVoter(add) => {
            let listener = |endpoint: &Endpoint| AddedListener {
                name: Str::from(endpoint.listener.as_str()),
                host: Str::from(endpoint.host.as_str()),
                port: endpoint.port,
            };
            let message = AddRaftVoterRequest {
                cluster_id,
                timeout_ms: i32::try_from(add.timeout_ms).unwrap_or(i32::MAX),
                voter_id: add.voter.id,
                voter_directory_id: add.voter.directory,
                listeners: add.endpoints.iter().map(listener).collect(),
                ack_when_committed: true,
            };
            (ADD_VOTER_VERSION, Request::AddRaftVoter(message))
        }
        // Only the leader sends this, to itself. Any other node rejects a voter without a directory ID.
        core::Request::NameVoter(name) => {
            let message = AddRaftVoterRequest { cluster_id, voter_id: name.id, ..Default::default() };
            (ADD_VOTER_VERSION, Request::AddRaftVoter(message))
        }
        core::Request::RemoveVoter(remove) => {
            let message = RemoveRaftVoterRequest {
                cluster_id,
                voter_id: remove.voter.id,
                voter_directory_id: remove.voter.directory,
            };
            (FIRST_VERSION, Request::RemoveRaftVoter(message))
        }
        core::Request::UpdateVoter(update) => {
            let listener = |endpoint: &Endpoint| UpdatedListener {
                name: Str::from(endpoint.listener.as_str()),
                host: Str::from(endpoint.host.as_str()),
                port: endpoint.port,
            };
            let message = UpdateRaftVoterRequest {
                cluster_id,
                current_leader_epoch: update.current_leader_epoch,
                voter_id: update.voter.id,
                voter_directory_id: update.voter.directory,
                listeners: update.endpoints.iter().map(listener).collect(),
                kraft_version_feature: KRaftVersionFeature {
                    min_supported_version: 0,
                    max_supported_version: 1,
                },
                configured_voters: update.named,
                uptime_ms: i64::try_from(update.uptime_ms).unwrap_or(i64::MAX),
            };
            (FIRST_VERSION, Request::UpdateRaftVoter(message))
        }
    }
}

fn vote_request(cluster_id: Option<Str>, vote: &core::VoteRequest) -> Request {
    let partition = VoteRequestPartitionData {
        partition_index: PARTITION,
        replica_epoch: vote.epoch,
        replica_id: vote.candidate.id,
        replica_directory_id: vote.candidate.directory,
        voter_directory_id: vote.voter.directory,
        last_offset_epoch: vote.last.epoch,
        last_offset: vote.last.offset,
        pre_vote: vote.pre_vote,
    };
    Request::Vote(VoteRequest {
        cluster_id,
        voter_id: vote.voter.id,
        topics: vec![VoteRequestTopicData { topic_name: topic(), partitions: vec![partition] }],
        ..Default::default()
    })
}

fn begin_request(
    cluster_id: Option<Str>,
    own: Option<&net::Address>,
    begin: &core::BeginQuorumEpochRequest,
) -> Request {
    let partition = BeginQuorumEpochRequestPartitionData {
        partition_index: PARTITION,
        voter_directory_id: begin.voter.directory,
        leader_id: begin.leader_id,
        leader_epoch: begin.leader_epoch,
    };
    let topics = vec![BeginQuorumEpochRequestTopicData { topic_name: topic(), partitions: vec![partition] }];
    let endpoint = |address: &net::Address| LeaderEndpoint {
        name: Str::from(LISTENER),
        host: Str::from(address.host.as_str()),
        port: address.port,
    };
    Request::BeginQuorumEpoch(BeginQuorumEpochRequest {
        cluster_id,
        voter_id: begin.voter.id,
        topics,
        leader_endpoints: own.map(endpoint).into_iter().collect(),
        ..Default::default()
    })
}

fn end_request(cluster_id: Option<Str>, end: core::EndQuorumEpochRequest) -> Request {
    let candidate = |replica: ReplicaId| ReplicaInfo {
        candidate_id: replica.id,
        candidate_directory_id: replica.directory,
    };
    let partition = EndQuorumEpochRequestPartitionData {
        partition_index: PARTITION,
        leader_id: end.leader_id,
        leader_epoch: end.leader_epoch,
        preferred_successors: Vec::new(),
        preferred_candidates: end.preferred_successors.into_iter().map(candidate).collect(),
    };
    let topics = vec![EndQuorumEpochRequestTopicData { topic_name: topic(), partitions: vec![partition] }];
    Request::EndQuorumEpoch(EndQuorumEpochRequest { cluster_id, topics, ..Default::default() })
}

fn fetch_request(cluster_id: Option<Str>, fetch: &core::FetchRequest) -> Request {
    let partition = FetchPartition {
        partition: PARTITION,
        current_leader_epoch: fetch.current_leader_epoch,
        fetch_offset: fetch.fetch_offset,
        last_fetched_epoch: fetch.last_fetched_epoch,
        partition_max_bytes: i32::try_from(fetch.max_bytes).unwrap_or(i32::MAX),
        replica_directory_id: fetch.replica.directory,
        high_watermark: fetch.high_watermark,
        ..Default::default()
    };
    Request::Fetch(FetchRequest {
        cluster_id,
        replica_state: FetchingReplica { replica_id: fetch.replica.id, replica_epoch: -1 },
        max_wait_ms: i32::try_from(fetch.max_wait_ms).unwrap_or(i32::MAX),
        min_bytes: MIN_BYTES,
        max_bytes: i32::try_from(fetch.max_bytes).unwrap_or(i32::MAX),
        topics: vec![FetchTopic { topic_id: LOG_ID, partitions: vec![partition], ..Default::default() }],
        ..Default::default()
    })
}

fn fetch_snapshot_request(cluster_id: Option<Str>, fetch: &core::FetchSnapshotRequest) -> Request {
    let partition = FetchSnapshotRequestPartitionSnapshot {
        partition: PARTITION,
        current_leader_epoch: fetch.current_leader_epoch,
        snapshot_id: FetchSnapshotRequestSnapshotId {
            end_offset: fetch.snapshot_id.offset,
            epoch: fetch.snapshot_id.epoch,
        },
        position: i64::try_from(fetch.position).unwrap_or(i64::MAX),
        replica_directory_id: fetch.replica.directory,
    };
    Request::FetchSnapshot(FetchSnapshotRequest {
        cluster_id,
        replica_id: fetch.replica.id,
        max_bytes: i32::try_from(fetch.max_bytes).unwrap_or(i32::MAX),
        topics: vec![FetchSnapshotRequestTopicSnapshot { name: topic(), partitions: vec![partition] }],
        ..Default::default()
    })
}

/// Decodes an incoming request into its cluster ID and the core's request. Returns `None` if it is not a quorum request or refers
/// to anything but the znode log.
pub(crate) fn parse_request(request: Request) -> Option<(Option<Str>, core::Request)> {
    match request {
        Request::Vote(message) => {
            let partition = only(only(message.topics)?.partitions)?;
            let vote = core::VoteRequest {
                voter: ReplicaId::new(message.voter_id, partition.voter_directory_id),
                epoch: partition.replica_epoch,
                candidate: ReplicaId::new(partition.replica_id, partition.replica_directory_id),
                last: LogOffset::new(partition.last_offset, partition.last_offset_epoch),
                pre_vote: partition.pre_vote,
            };
            Some((message.cluster_id, core::Request::Vote(vote)))
        }
        Request::BeginQuorumEpoch(message) => {
            let partition = only(only(message.topics)?.partitions)?;
            let begin = core::BeginQuorumEpochRequest {
                voter: ReplicaId::new(message.voter_id, partition.voter_directory_id),
                leader_id: partition.leader_id,
                leader_epoch: partition.leader_epoch,
            };
            Some((message.cluster_id, core::Request::BeginQuorumEpoch(begin)))
        }
        Request::EndQuorumEpoch(message) => {
            let partition = only(only(message.topics)?.partitions)?;
            let candidates = partition.preferred_candidates.into_iter();
            let end = core::EndQuorumEpochRequest {
                leader_id: partition.leader_id,
                leader_epoch: partition.leader_epoch,
                preferred_successors: candidates
                    .map(|candidate| ReplicaId::new(candidate.candidate_id, candidate.candidate_directory_id))
                    .collect(),
            };
            Some((message.cluster_id, core::Request::EndQuorumEpoch(end)))
        }
        Request::Fetch(message) => parse_fetch(message),
        Request::FetchSnapshot(message) => {
            let partition = only(only(message.topics)?.partitions)?;
            let fetch = core::FetchSnapshotRequest {
                replica: ReplicaId::new(message.replica_id, partition.replica_directory_id),
                current_leader_epoch: partition.current_leader_epoch,
                snapshot_id: LogOffset::new(partition.snapshot_id.end_offset, partition.snapshot_id.epoch),
                position: u64::try_from(partition.position).ok()?,
                max_bytes: u32::try_from(message.max_bytes).ok()?,
            };
            Some((message.cluster_id, core::Request::FetchSnapshot(fetch)))
        }
        Request::DescribeQuorum(_) => Some((None, core::Request::DescribeQuorum)),
        Request::AddRaftVoter(message) => {
            let endpoints = message.listeners.into_iter();
            let add = core::AddVoterRequest {
                voter: ReplicaId::new(message.voter_id, message.voter_directory_id),
                endpoints: endpoints.map(|it| endpoint(&it.name, &it.host, it.port)).collect(),
                timeout_ms: u64::try_from(message.timeout_ms).unwrap_or(0),
            };
            Some((message.cluster_id, core::Request::AddVoter(add)))
        }
        Request::RemoveRaftVoter(message) => {
            let voter = ReplicaId::new(message.voter_id, message.voter_directory_id);
            Some((message.cluster_id, core::Request::RemoveVoter(core::RemoveVoterRequest { voter })))
        }
        Request::UpdateRaftVoter(message) => {
            let endpoints = message.listeners.into_iter();
            let update = core::UpdateVoterRequest {
                current_leader_epoch: message.current_leader_epoch,
                voter: ReplicaId::new(message.voter_id, message.voter_directory_id),
                endpoints: endpoints.map(|it| endpoint(&it.name, &it.host, it.port)).collect(),
                named: message.configured_voters,
                uptime_ms: u64::try_from(message.uptime_ms).unwrap_or(0),
            };
            Some((message.cluster_id, core::Request::UpdateVoter(update)))
        }
        _ => None,
    }
}

fn parse_fetch(message: FetchRequest) -> Option<(Option<Str>, core::Request)> {
    let topic = only(message.topics)?;
    let partition = only(topic.partitions)?;
    if topic.topic_id != LOG_ID || partition.partition != PARTITION {
        return None;
    }
    let fetch = core::FetchRequest {
        pipelined: crate::replica::pipelining::attached(&message.pipelined),
        replica: ReplicaId::new(message.replica_state.replica_id, partition.replica_directory_id),
        current_leader_epoch: partition.current_leader_epoch,
        fetch_offset: partition.fetch_offset,
        last_fetched_epoch: partition.last_fetched_epoch,
        high_watermark: partition.high_watermark,
        max_wait_ms: u64::try_from(message.max_wait_ms).unwrap_or(0),
        max_bytes: u32::try_from(partition.partition_max_bytes).ok()?,
    };
    Some((message.cluster_id, core::Request::Fetch(fetch)))
}

fn endpoint(listener: &str, host: &str, port: u16) -> Endpoint {
    Endpoint { listener: listener.to_owned(), host: host.to_owned(), port }
}

#[cfg(test)]
mod tests {
    use super::*;
    use uuid::Uuid;

    #[test]
    fn a_new_leader_advertises_its_address() {
        let begin = core::BeginQuorumEpochRequest {
            voter: ReplicaId::new(1, Uuid::from_u128(7)),
            leader_id: 3,
            leader_epoch: 9,
        };
        let address = net::Address { host: "node3".to_owned(), port: 9092 };
        let (version, sent) =
            request(Some("cluster"), Some(&address), core::Request::BeginQuorumEpoch(begin));
        let header = kafka_wire::RequestHeader {
            api: sent.api(),
            version,
            correlation_id: 1,
            client_id: Some(Str::from("node3")),
        };
        let frame = sent.to_frame(&header).expect("it can be encoded").concat();
        let (header, mut decoder) =
            kafka_wire::read_request(bytes::Bytes::from(frame).slice(4..)).expect("a frame");
        let decoded = Request::decode(header.api, header.version, &mut decoder).expect("a request");
        assert_eq!(leader_named_in(&decoded), Some((3, address)));
    }
}
