//! The messages between replicas: plain structs that mirror Kafka's RPCs for a single partition. The shell maps them to the wire
//! format, checks the cluster ID, and fills in endpoints from the voter set.
//!
//! Invariant: a response always carries the sender's epoch and its known leader. Tested in `testing/quorum-sim`.

use crate::voters::{Endpoint, ReplicaId};
use crate::{LogOffset, Millis};

/// The recipient of a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Peer {
    /// The node with this ID. Its endpoints are in the voter set, or came with an earlier response.
    Node(i32),
    /// One of `controller.quorum.bootstrap.servers`, by index.
    Bootstrap(u32),
}

/// The error codes that consensus uses, with Kafka's numbers.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum ErrorCode {
    /// 0.
    None,
    /// 6 NOT_LEADER_OR_FOLLOWER: retry with the leader in the response.
    NotLeaderOrFollower,
    /// 7 REQUEST_TIMED_OUT: retry later.
    RequestTimedOut,
    /// 42 INVALID_REQUEST.
    InvalidRequest,
    /// 71 INVALID_FETCH_SESSION_EPOCH: the leader has ended the pipeline of this fetch.
    InvalidFetchSessionEpoch,
    /// 74 FENCED_LEADER_EPOCH: the request's epoch is over.
    FencedLeaderEpoch,
    /// 76 UNKNOWN_LEADER_EPOCH: the request's epoch is ahead of the receiver.
    UnknownLeaderEpoch,
    /// 98 SNAPSHOT_NOT_FOUND.
    SnapshotNotFound,
    /// 99 POSITION_OUT_OF_RANGE.
    PositionOutOfRange,
    /// 125 INVALID_VOTER_KEY: meant for another incarnation of this node.
    InvalidVoterKey,
    /// 126 DUPLICATE_VOTER.
    DuplicateVoter,
    /// 127 VOTER_NOT_FOUND.
    VoterNotFound,
    /// Any other code, by its number.
    Other(i16),
}

impl ErrorCode {
    const KNOWN: [(i16, ErrorCode); 12] = [
        (0, ErrorCode::None),
        (6, ErrorCode::NotLeaderOrFollower),
        (7, ErrorCode::RequestTimedOut),
        (42, ErrorCode::InvalidRequest),
        (71, ErrorCode::InvalidFetchSessionEpoch),
        (74, ErrorCode::FencedLeaderEpoch),
        (76, ErrorCode::UnknownLeaderEpoch),
        (98, ErrorCode::SnapshotNotFound),
        (99, ErrorCode::PositionOutOfRange),
        (125, ErrorCode::InvalidVoterKey),
        (126, ErrorCode::DuplicateVoter),
        (127, ErrorCode::VoterNotFound),
    ];

    /// Kafka's number for it.
    pub fn code(self) -> i16 {
        match self {
            ErrorCode::Other(code) => code,
            known => Self::KNOWN.iter().find(|(_, error)| *error == known).map_or(-1, |(code, _)| *code),
        }
    }

    /// The error with this number.
    pub fn from_code(code: i16) -> Self {
        Self::KNOWN
            .iter()
            .find(|(known, _)| *known == code)
            .map_or(ErrorCode::Other(code), |(_, error)| *error)
    }
}

/// The leader that the sender of a response knows of, and the sender's epoch.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct CurrentLeader {
    /// The leader's ID; -1 on the wire when unknown.
    pub id: Option<i32>,
    /// The sender's epoch.
    pub epoch: i32,
}

/// Vote (52), version 2 with pre-vote (KIP-996).
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct VoteRequest {
    /// The recipient (`VoterId`, `VoterDirectoryId`), as the candidate knows it.
    pub voter: ReplicaId,
    /// The candidate's epoch: already raised for a vote, its current one for a pre-vote.
    pub epoch: i32,
    pub candidate: ReplicaId,
    /// Where the candidate's log ends.
    pub last: LogOffset,
    /// Whether this only checks if a vote would be granted.
    pub pre_vote: bool,
}

/// The response to a [`VoteRequest`].
///
/// With [`ErrorCode::InvalidVoterKey`], it comes from a different replica than the candidate knows under this ID: a server with a
/// new disk, or one that was set up from a copy of another's data. If the candidate knows no directory ID, it comes from a
/// replica that may have a new disk. The vote of such a newcomer counts only in a unanimous election.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct VoteResponse {
    pub error: ErrorCode,
    /// The voter's known leader and epoch.
    pub leader: CurrentLeader,
    /// Whether the vote is granted.
    pub vote_granted: bool,
    /// Whether the voter has no data and agrees that a majority bootstraps the cluster.
    pub allows_majority_bootstrap: bool,
    /// The voter's [`crate::Conversion::ensemble`], if it can be part of a converted majority.
    pub converted_ensemble: Option<u64>,
}

/// BeginQuorumEpoch (53): a new leader announces itself.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct BeginQuorumEpochRequest {
    /// The recipient, as the leader knows it.
    pub voter: ReplicaId,
    pub leader_id: i32,
    pub leader_epoch: i32,
}

/// EndQuorumEpoch (54): a leader gives up its epoch.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct EndQuorumEpochRequest {
    /// The leader that resigns.
    pub leader_id: i32,
    pub leader_epoch: i32,
    /// The preferred successors, most caught-up first (`PreferredCandidates`).
    pub preferred_successors: Vec<ReplicaId>,
}

/// The response to BeginQuorumEpoch and EndQuorumEpoch.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct QuorumEpochResponse {
    pub error: ErrorCode,
    /// The responder's known leader and epoch.
    pub leader: CurrentLeader,
}

/// Fetch (1): requests entries, and acknowledges everything below `fetch_offset` as flushed.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct FetchRequest {
    /// The fetching replica (`ReplicaState.ReplicaId`, `ReplicaDirectoryId`).
    pub replica: ReplicaId,
    /// The epoch the fetcher is in; -1 when it only looks for the leader.
    pub current_leader_epoch: i32,
    /// The fetcher's flushed log end.
    pub fetch_offset: i64,
    /// The epoch of the entry before `fetch_offset`; 0 for an empty log.
    pub last_fetched_epoch: i32,
    /// The fetcher's high watermark (KIP-1166). A leader with a higher one responds immediately.
    pub high_watermark: i64,
    /// How long the leader may park the fetch.
    pub max_wait_ms: u64,
    /// The maximum response size in bytes.
    pub max_bytes: u32,
    /// Set if the response continues the previous one instead of starting at `fetch_offset`.
    pub pipelined: Option<Pipelined>,
}

/// The parameters of a pipelined fetch.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Pipelined {
    /// Its number within the pipeline, from 1.
    pub sequence: u64,
    /// The minimum interval between responses once half of the largest window is used. Without it, many small writes would use up
    /// the window at the start of each round trip, and the later ones would wait.
    pub interval_ms: u64,
}

/// Entries by their offsets; the bytes stay with the shell.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct RecordRange {
    /// The first offset.
    pub base_offset: i64,
    /// One past the last offset.
    pub end_offset: i64,
}

/// The response to a [`FetchRequest`].
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct FetchResponse {
    pub error: ErrorCode,
    /// The responder's known leader and epoch.
    pub leader: CurrentLeader,
    /// The leader's high watermark; -1 until an entry of its epoch is committed.
    pub high_watermark: i64,
    /// The leader's log start.
    pub log_start_offset: i64,
    /// The fetcher must truncate to where this epoch ends (`DivergingEpoch`).
    pub diverging_epoch: Option<LogOffset>,
    /// The fetcher must start over from this snapshot (`SnapshotId`).
    pub snapshot_id: Option<LogOffset>,
    /// In a reply from the core, the range from which the shell sends as many complete batches as fit in `max_bytes`. In an
    /// event, the range of the response's batches, which the shell has verified.
    pub records: Option<RecordRange>,
}

/// FetchSnapshot (59): requests a chunk of a snapshot.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct FetchSnapshotRequest {
    /// The fetching replica.
    pub replica: ReplicaId,
    /// The epoch the fetcher is in.
    pub current_leader_epoch: i32,
    pub snapshot_id: LogOffset,
    /// The position of the first requested byte.
    pub position: u64,
    /// The maximum chunk size in bytes.
    pub max_bytes: u32,
}

/// The response to a [`FetchSnapshotRequest`].
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct FetchSnapshotResponse {
    pub error: ErrorCode,
    /// The responder's known leader and epoch.
    pub leader: CurrentLeader,
    pub snapshot_id: LogOffset,
    /// Its size in bytes.
    pub size: u64,
    /// The position of this chunk's first byte.
    pub position: u64,
    /// In a reply from the core, the maximum number of bytes to send. In an event, the number received.
    pub bytes: u32,
}

/// A replica's progress, as the leader sees it (`DescribeQuorumResponse.ReplicaState`).
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct ReplicaState {
    pub replica: ReplicaId,
    /// Its flushed log end, -1 when unknown.
    pub log_end_offset: i64,
    /// When it last fetched; `None` for the leader itself and when it never did.
    pub last_fetch: Option<Millis>,
    /// When it last was caught up; `None` when it never was. The leader always is.
    pub last_caught_up: Option<Millis>,
}

/// The response to DescribeQuorum (55), whose request has no fields that the core needs.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct DescribeQuorumResponse {
    pub error: ErrorCode,
    /// The responder's known leader and epoch.
    pub leader: CurrentLeader,
    /// The leader's high watermark; -1 until an entry of its epoch is committed.
    pub high_watermark: i64,
    pub voters: Vec<ReplicaState>,
    /// The other replicas that fetched recently.
    pub observers: Vec<ReplicaState>,
}

/// AddRaftVoter (80).
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct AddVoterRequest {
    /// The observer that becomes a voter.
    pub voter: ReplicaId,
    pub endpoints: Vec<Endpoint>,
    /// How long the leader may wait for it to catch up and for the change to be committed.
    pub timeout_ms: u64,
}

/// Adds a voter by node ID alone, for any replica with that ID, even one that has not started yet. A server sends this only to
/// itself; Kafka has no such request.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct NameVoterRequest {
    /// The node ID.
    pub id: i32,
    /// Its future endpoints.
    pub endpoints: Vec<Endpoint>,
}

/// RemoveRaftVoter (81).
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct RemoveVoterRequest {
    /// The voter that leaves.
    pub voter: ReplicaId,
}

/// UpdateRaftVoter (82): a voter makes its endpoints, and its directory when that is not known yet, part of the set.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct UpdateVoterRequest {
    pub current_leader_epoch: i32,
    /// The voter, or an observer that reports its configured voters.
    pub voter: ReplicaId,
    pub endpoints: Vec<Endpoint>,
    /// The voters in its configuration files; empty if the files do not define the voters.
    pub named: Vec<i32>,
    /// Its uptime, which is also the age of that configuration.
    pub uptime_ms: u64,
}

/// The response to a voter change.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct MembershipResponse {
    pub error: ErrorCode,
    /// An error message for an operator; empty on success.
    pub message: String,
    /// The responder's known leader and epoch.
    pub leader: CurrentLeader,
}

/// A request between replicas, or from an operator's tool.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Request {
    Vote(VoteRequest),
    BeginQuorumEpoch(BeginQuorumEpochRequest),
    EndQuorumEpoch(EndQuorumEpochRequest),
    Fetch(FetchRequest),
    FetchSnapshot(FetchSnapshotRequest),
    DescribeQuorum,
    /// AddRaftVoter.
    AddVoter(AddVoterRequest),
    /// AddRaftVoter without a replica.
    NameVoter(NameVoterRequest),
    /// RemoveRaftVoter.
    RemoveVoter(RemoveVoterRequest),
    /// UpdateRaftVoter.
    UpdateVoter(UpdateVoterRequest),
}

/// The response to a [`Request`].
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Response {
    Vote(VoteResponse),
    BeginQuorumEpoch(QuorumEpochResponse),
    EndQuorumEpoch(QuorumEpochResponse),
    Fetch(FetchResponse),
    FetchSnapshot(FetchSnapshotResponse),
    DescribeQuorum(DescribeQuorumResponse),
    /// To AddRaftVoter, with or without a replica.
    AddVoter(MembershipResponse),
    /// To RemoveRaftVoter.
    RemoveVoter(MembershipResponse),
    /// To UpdateRaftVoter.
    UpdateVoter(MembershipResponse),
}
