//! Encodes and decodes the quorum's responses.
use super::{DESCRIBE_VERSION, LOG_ID, PARTITION, only, topic};
use kafka_wire::messages::begin_quorum_epoch::{
    BeginQuorumEpochResponsePartitionData, BeginQuorumEpochResponseTopicData,
};
use kafka_wire::messages::describe_quorum::{
    DescribeQuorumResponsePartitionData, DescribeQuorumResponseTopicData, Listener as NodeListener, Node,
    ReplicaState as WireReplica,
};
use kafka_wire::messages::end_quorum_epoch::{
    EndQuorumEpochResponsePartitionData, EndQuorumEpochResponseTopicData,
};
use kafka_wire::messages::fetch::{
    EpochEndOffset, FetchableTopicResponse, LeaderIdAndEpoch, NodeEndpoint as FetchEndpoint, PartitionData,
    SnapshotId,
};
use kafka_wire::messages::fetch_snapshot::{
    FetchSnapshotResponsePartitionSnapshot, FetchSnapshotResponseSnapshotId,
    FetchSnapshotResponseTopicSnapshot, LeaderIdAndEpoch as SnapshotLeader,
};
use kafka_wire::messages::update_raft_voter::CurrentLeader as UpdatedLeader;
use kafka_wire::messages::vote::{
    NodeEndpoint as VoteEndpoint, VoteResponsePartitionData, VoteResponseTopicData,
};
use kafka_wire::messages::{
    AddRaftVoterResponse, BeginQuorumEpochResponse, DescribeQuorumResponse, EndQuorumEpochResponse,
    EnvelopeResponse, FetchResponse, FetchSnapshotResponse, RemoveRaftVoterResponse, UpdateRaftVoterResponse,
    VoteResponse,
};
use kafka_wire::{ApiKey, ErrorCode, Records, Request, Response, Str};
use quorum::message as core;
use quorum::{LogOffset, Millis, VoterSet};
use uuid::Uuid;

/// The endpoint of the leader in a response. The requester may have an older voter set that lacks it.
fn leader_endpoint(leader: core::CurrentLeader, voters: &VoterSet) -> Option<(i32, Str, u16)> {
    let voter = voters.get(leader.id?)?;
    let endpoint = voter.endpoints.first()?;
    Some((voter.replica.id, Str::from(endpoint.host.as_str()), endpoint.port))
}

fn code(error: core::ErrorCode) -> ErrorCode {
    ErrorCode(error.code())
}

fn leader_id(leader: core::CurrentLeader) -> i32 {
    leader.id.unwrap_or(-1)
}

/// Encodes a response from the core. `records` is the log or snapshot range that it refers to. `voters` provides the leader's
/// address, and `wall_ms` converts its timestamps to wall-clock time.
pub(crate) fn response(
    version: i16,
    response: core::Response,
    records: Records,
    voters: &VoterSet,
    moments: impl Fn(Millis) -> i64,
) -> Response {
    match response {
        core::Response::Vote(vote) => Response::Vote(VoteResponse {
            node_endpoints: leader_endpoint(vote.leader, voters)
                .map(|(node_id, host, port)| VoteEndpoint { node_id, host, port })
                .into_iter()
                .collect(),
            topics: vec![VoteResponseTopicData {
                topic_name: topic(),
                partitions: vec![VoteResponsePartitionData {
                    partition_index: PARTITION,
                    error_code: code(vote.error),
                    leader_id: leader_id(vote.leader),
                    leader_epoch: vote.leader.epoch,
                    vote_granted: vote.vote_granted,
                    allows_majority_bootstrap: vote.allows_majority_bootstrap,
                    converted_ensemble: vote.converted_ensemble.unwrap_or(0).cast_signed(),
                }],
            }],
            ..Default::default()
        }),
        core::Response::BeginQuorumEpoch(begin) => Response::BeginQuorumEpoch(BeginQuorumEpochResponse {
            topics: vec![BeginQuorumEpochResponseTopicData {
                topic_name: topic(),
                partitions: vec![BeginQuorumEpochResponsePartitionData {
                    partition_index: PARTITION,
                    error_code: code(begin.error),
                    leader_id: leader_id(begin.leader),
                    leader_epoch: begin.leader.epoch,
                }],
            }],
            ..Default::default()
        }),
        core::Response::EndQuorumEpoch(end) => Response::EndQuorumEpoch(EndQuorumEpochResponse {
            topics: vec![EndQuorumEpochResponseTopicData {
                topic_name: topic(),
                partitions: vec![EndQuorumEpochResponsePartitionData {
                    partition_index: PARTITION,
                    error_code: code(end.error),
                    leader_id: leader_id(end.leader),
                    leader_epoch: end.leader.epoch,
                }],
            }],
            ..Default::default()
        }),
        core::Response::Fetch(fetch) => Response::Fetch(fetch_response(&fetch, records, voters)),
        core::Response::FetchSnapshot(fetch) => {
            Response::FetchSnapshot(fetch_snapshot_response(&fetch, records))
        }
        core::Response::DescribeQuorum(describe) => {
            let mut described = describe_response(&describe, voters, moments);
            if version < DESCRIBE_VERSION {
                clear_newer_fields(&mut described);
            }
            Response::DescribeQuorum(described)
        }
        core::Response::AddVoter(add) => Response::AddRaftVoter(AddRaftVoterResponse {
            error_code: code(add.error),
            error_message: message(add.message),
            ..Default::default()
        }),
        core::Response::RemoveVoter(remove) => Response::RemoveRaftVoter(RemoveRaftVoterResponse {
            error_code: code(remove.error),
            error_message: message(remove.message),
            ..Default::default()
        }),
        core::Response::UpdateVoter(update) => Response::UpdateRaftVoter(UpdateRaftVoterResponse {
            error_code: code(update.error),
            current_leader: UpdatedLeader {
                leader_id: leader_id(update.leader),
                leader_epoch: update.leader.epoch,
                ..Default::default()
            },
            ..Default::default()
        }),
    }
}

fn message(text: String) -> Option<Str> {
    (!text.is_empty()).then(|| Str::from(text))
}

fn fetch_response(fetch: &core::FetchResponse, records: Records, voters: &VoterSet) -> FetchResponse {
    let diverging = |end: LogOffset| EpochEndOffset { epoch: end.epoch, end_offset: end.offset };
    let snapshot = |id: LogOffset| SnapshotId { end_offset: id.offset, epoch: id.epoch };
    let partition = PartitionData {
        partition_index: PARTITION,
        error_code: code(fetch.error),
        high_watermark: fetch.high_watermark,
        last_stable_offset: fetch.high_watermark,
        log_start_offset: fetch.log_start_offset,
        diverging_epoch: fetch.diverging_epoch.map(diverging).unwrap_or_default(),
        current_leader: LeaderIdAndEpoch {
            leader_id: leader_id(fetch.leader),
            leader_epoch: fetch.leader.epoch,
        },
        snapshot_id: fetch.snapshot_id.map(snapshot).unwrap_or_default(),
        records: Some(records),
        ..Default::default()
    };
    let endpoint = leader_endpoint(fetch.leader, voters).map(|(node_id, host, port)| FetchEndpoint {
        node_id,
        host,
        port: i32::from(port),
        rack: None,
    });
    FetchResponse {
        responses: vec![FetchableTopicResponse {
            topic_id: LOG_ID,
            partitions: vec![partition],
            ..Default::default()
        }],
        node_endpoints: endpoint.into_iter().collect(),
        ..Default::default()
    }
}

fn fetch_snapshot_response(fetch: &core::FetchSnapshotResponse, piece: Records) -> FetchSnapshotResponse {
    let partition = FetchSnapshotResponsePartitionSnapshot {
        index: PARTITION,
        error_code: code(fetch.error),
        snapshot_id: FetchSnapshotResponseSnapshotId {
            end_offset: fetch.snapshot_id.offset,
            epoch: fetch.snapshot_id.epoch,
        },
        current_leader: SnapshotLeader {
            leader_id: leader_id(fetch.leader),
            leader_epoch: fetch.leader.epoch,
        },
        size: i64::try_from(fetch.size).unwrap_or(i64::MAX),
        position: i64::try_from(fetch.position).unwrap_or(i64::MAX),
        unaligned_records: piece,
    };
    FetchSnapshotResponse {
        topics: vec![FetchSnapshotResponseTopicSnapshot { name: topic(), partitions: vec![partition] }],
        ..Default::default()
    }
}

fn describe_response(
    describe: &core::DescribeQuorumResponse,
    voters: &VoterSet,
    moments: impl Fn(Millis) -> i64,
) -> DescribeQuorumResponse {
    let replica = |state: &core::ReplicaState| WireReplica {
        replica_id: state.replica.id,
        replica_directory_id: state.replica.directory,
        log_end_offset: state.log_end_offset,
        last_fetch_timestamp: state.last_fetch.map_or(-1, &moments),
        last_caught_up_timestamp: state.last_caught_up.map_or(-1, &moments),
    };
    let node = |voter: &quorum::Voter| Node {
        node_id: voter.replica.id,
        listeners: voter
            .endpoints
            .iter()
            .map(|endpoint| NodeListener {
                name: Str::from(endpoint.listener.as_str()),
                host: Str::from(endpoint.host.as_str()),
                port: endpoint.port,
            })
            .collect(),
    };
    let partition = DescribeQuorumResponsePartitionData {
        partition_index: PARTITION,
        error_code: code(describe.error),
        error_message: None,
        leader_id: leader_id(describe.leader),
        leader_epoch: describe.leader.epoch,
        high_watermark: describe.high_watermark,
        current_voters: describe.voters.iter().map(replica).collect(),
        observers: describe.observers.iter().map(replica).collect(),
    };
    DescribeQuorumResponse {
        topics: vec![DescribeQuorumResponseTopicData { topic_name: topic(), partitions: vec![partition] }],
        nodes: voters.iter().map(node).collect(),
        ..Default::default()
    }
}

/// Removes the fields that older versions of DescribeQuorum lack.
fn clear_newer_fields(described: &mut DescribeQuorumResponse) {
    described.nodes.clear();
    for partition in described.topics.iter_mut().flat_map(|topic| &mut topic.partitions) {
        for replica in partition.current_voters.iter_mut().chain(&mut partition.observers) {
            replica.replica_directory_id = Uuid::nil();
        }
    }
}

/// A decoded response: the core's message, the records, and the endpoints that it lists.
pub(crate) struct QuorumResponse {
    pub(crate) response: core::Response,
    pub(crate) records: Records,
    pub(crate) endpoints: Vec<(i32, net::Address)>,
    pub(crate) has_fork: bool,
}

/// Decodes a response. A top-level error, such as a cluster ID mismatch, is returned as an error code. The offset range of
/// fetched records is left unset: the caller parses the batches.
pub(crate) fn parse_response(response: Response) -> Result<QuorumResponse, ErrorCode> {
    let malformed = ErrorCode::UNKNOWN_SERVER_ERROR;
    let reply = |response| QuorumResponse {
        response,
        records: Records::EMPTY,
        endpoints: Vec::new(),
        has_fork: false,
    };
    match response {
        Response::Vote(message) => {
            refuse(message.error_code)?;
            let it = only(message.topics).and_then(|topic| only(topic.partitions)).ok_or(malformed)?;
            let response = core::Response::Vote(core::VoteResponse {
                error: core::ErrorCode::from_code(it.error_code.0),
                leader: current_leader(it.leader_id, it.leader_epoch),
                vote_granted: it.vote_granted,
                allows_majority_bootstrap: it.allows_majority_bootstrap,
                converted_ensemble: Some(it.converted_ensemble.cast_unsigned()).filter(|it| *it != 0),
            });
            let endpoints = message.node_endpoints.into_iter();
            let endpoints = endpoints
                .map(|node| (node.node_id, net::Address { host: node.host.to_string(), port: node.port }))
                .collect();
            Ok(QuorumResponse { endpoints, ..reply(response) })
        }
        Response::BeginQuorumEpoch(message) => {
            refuse(message.error_code)?;
            let it = only(message.topics).and_then(|topic| only(topic.partitions)).ok_or(malformed)?;
            Ok(reply(core::Response::BeginQuorumEpoch(core::QuorumEpochResponse {
                error: core::ErrorCode::from_code(it.error_code.0),
                leader: current_leader(it.leader_id, it.leader_epoch),
            })))
        }
        Response::EndQuorumEpoch(message) => {
            refuse(message.error_code)?;
            let it = only(message.topics).and_then(|topic| only(topic.partitions)).ok_or(malformed)?;
            Ok(reply(core::Response::EndQuorumEpoch(core::QuorumEpochResponse {
                error: core::ErrorCode::from_code(it.error_code.0),
                leader: current_leader(it.leader_id, it.leader_epoch),
            })))
        }
        Response::Fetch(message) => parse_fetch_response(message).ok_or(malformed)?,
        Response::FetchSnapshot(message) => parse_fetch_snapshot_response(message).ok_or(malformed)?,
        Response::AddRaftVoter(message) => {
            Ok(reply(core::Response::AddVoter(membership(message.error_code, message.error_message))))
        }
        Response::RemoveRaftVoter(message) => {
            Ok(reply(core::Response::RemoveVoter(membership(message.error_code, message.error_message))))
        }
        Response::UpdateRaftVoter(message) => {
            let mut response = membership(message.error_code, None);
            let leader = message.current_leader;
            response.leader = current_leader(leader.leader_id, leader.leader_epoch.max(0));
            Ok(reply(core::Response::UpdateVoter(response)))
        }
        _ => Err(malformed),
    }
}

fn refuse(error: ErrorCode) -> Result<(), ErrorCode> {
    if error.is_error() { Err(error) } else { Ok(()) }
}

fn current_leader(id: i32, epoch: i32) -> core::CurrentLeader {
    core::CurrentLeader { id: (id >= 0).then_some(id), epoch }
}

/// Kafka's responses to voter changes do not include the leader. The core ignores epoch 0.
fn membership(error: ErrorCode, text: Option<Str>) -> core::MembershipResponse {
    core::MembershipResponse {
        error: core::ErrorCode::from_code(error.0),
        message: text.map(String::from).unwrap_or_default(),
        leader: core::CurrentLeader { id: None, epoch: 0 },
    }
}

fn parse_fetch_response(message: FetchResponse) -> Option<Result<QuorumResponse, ErrorCode>> {
    if message.error_code.is_error() {
        return Some(Err(message.error_code));
    }
    let it = only(only(message.responses)?.partitions)?;
    let at = |offset: i64, epoch: i32| (offset >= 0).then(|| LogOffset::new(offset, epoch));
    let response = core::Response::Fetch(core::FetchResponse {
        error: core::ErrorCode::from_code(it.error_code.0),
        leader: current_leader(it.current_leader.leader_id, it.current_leader.leader_epoch),
        high_watermark: it.high_watermark,
        log_start_offset: it.log_start_offset,
        diverging_epoch: at(it.diverging_epoch.end_offset, it.diverging_epoch.epoch),
        snapshot_id: at(it.snapshot_id.end_offset, it.snapshot_id.epoch),
        records: None,
    });
    let endpoints = message.node_endpoints.into_iter().filter_map(|node| {
        let port = u16::try_from(node.port).ok()?;
        Some((node.node_id, net::Address { host: node.host.to_string(), port }))
    });
    Some(Ok(QuorumResponse {
        response,
        records: it.records.unwrap_or_default(),
        endpoints: endpoints.collect(),
        has_fork: message.has_znode_fork,
    }))
}

fn parse_fetch_snapshot_response(
    message: FetchSnapshotResponse,
) -> Option<Result<QuorumResponse, ErrorCode>> {
    if message.error_code.is_error() {
        return Some(Err(message.error_code));
    }
    let it = only(only(message.topics)?.partitions)?;
    let response = core::Response::FetchSnapshot(core::FetchSnapshotResponse {
        error: core::ErrorCode::from_code(it.error_code.0),
        leader: current_leader(it.current_leader.leader_id, it.current_leader.leader_epoch),
        snapshot_id: LogOffset::new(it.snapshot_id.end_offset, it.snapshot_id.epoch),
        size: u64::try_from(it.size).ok()?,
        position: u64::try_from(it.position).ok()?,
        bytes: u32::try_from(it.unaligned_records.len()).ok()?,
    });
    Some(Ok(QuorumResponse {
        response,
        records: it.unaligned_records,
        endpoints: Vec::new(),
        has_fork: false,
    }))
}

/// Builds the top-level error response for a request.
pub(crate) struct ErrorResponder(ApiKey);

impl ErrorResponder {
    /// Creates one for this request.
    pub(crate) fn of(request: &Request) -> ErrorResponder {
        ErrorResponder(request.api())
    }

    /// The response with this error.
    pub(crate) fn with(&self, error_code: ErrorCode) -> Response {
        match self.0 {
            ApiKey::Vote => Response::Vote(VoteResponse { error_code, ..Default::default() }),
            ApiKey::BeginQuorumEpoch => {
                Response::BeginQuorumEpoch(BeginQuorumEpochResponse { error_code, ..Default::default() })
            }
            ApiKey::EndQuorumEpoch => {
                Response::EndQuorumEpoch(EndQuorumEpochResponse { error_code, ..Default::default() })
            }
            ApiKey::Fetch => Response::Fetch(FetchResponse { error_code, ..Default::default() }),
            ApiKey::FetchSnapshot => {
                Response::FetchSnapshot(FetchSnapshotResponse { error_code, ..Default::default() })
            }
            ApiKey::DescribeQuorum => {
                Response::DescribeQuorum(DescribeQuorumResponse { error_code, ..Default::default() })
            }
            ApiKey::AddRaftVoter => {
                Response::AddRaftVoter(AddRaftVoterResponse { error_code, ..Default::default() })
            }
            ApiKey::RemoveRaftVoter => {
                Response::RemoveRaftVoter(RemoveRaftVoterResponse { error_code, ..Default::default() })
            }
            ApiKey::UpdateRaftVoter => {
                Response::UpdateRaftVoter(UpdateRaftVoterResponse { error_code, ..Default::default() })
            }
            _ => Response::Envelope(EnvelopeResponse { error_code, ..Default::default() }),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorum::{Endpoint, ReplicaId};

    #[test]
    fn a_rejected_vote_includes_the_leaders_address() {
        let leader = quorum::Voter {
            replica: ReplicaId::new(3, Uuid::from_u128(8)),
            endpoints: vec![Endpoint { listener: "PEERS".to_owned(), host: "node3".to_owned(), port: 9092 }],
        };
        let refusal = core::VoteResponse {
            error: core::ErrorCode::None,
            leader: current_leader(3, 9),
            vote_granted: false,
            allows_majority_bootstrap: false,
            converted_ensemble: None,
        };
        let voters = VoterSet::new([leader]);
        let sent = response(2, core::Response::Vote(refusal), Records::EMPTY, &voters, |_| 0);
        let decoded = parse_response(sent).expect("a response");
        assert_eq!(decoded.endpoints, [(3, net::Address { host: "node3".to_owned(), port: 9092 })]);
    }
}
