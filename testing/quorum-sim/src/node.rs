//! A node: its disk, and the process that runs on it. Invariant: only the disk survives a crash.

use quorum::{Config, LogOffset, Quorum, ReplicaId, RoleName, Start, VoteState, Voter, VoterSet};
use uuid::Uuid;

use crate::log::{Entry, VirtualLog};

/// What survives a crash.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Disk {
    /// The log. Any number of unflushed batches may survive.
    pub log: VirtualLog,
    /// The vote file.
    pub vote: Option<VoteState>,
    /// Set from the loss of flushed entries until the core has refetched them.
    pub damaged: bool,
    /// Set while the log is a copy of another node's and the core has not found a leader.
    pub transplanted: bool,
    /// Set while the node replaces the voter that had its lost disk.
    pub claims_vote: bool,
    /// Where the node caught up before its directory ID was recorded.
    pub caught_up_at: Option<LogOffset>,
}

impl Disk {
    /// The startup state on this disk.
    pub(crate) fn start(&self) -> Start {
        Start {
            vote: self.vote,
            voters: self.log.voters(0),
            damaged: self.damaged,
            shared_end: None,
            transplanted: self.transplanted,
            claims_vote: self.claims_vote,
            caught_up_at: self.caught_up_at,
        }
    }
}

/// A node with its process.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Node {
    pub disk: Disk,
    /// The core.
    pub quorum: Quorum,
    /// The epoch that this node may append clients' entries with.
    pub leads: Option<i32>,
    /// The snapshot entries received so far.
    pub(crate) download: Vec<Entry>,
    replica: ReplicaId,
}

impl Node {
    pub(crate) fn new(replica: ReplicaId, disk: Disk, quorum: Quorum) -> Self {
        Self { disk, quorum, leads: None, download: Vec::new(), replica }
    }

    pub fn id(&self) -> i32 {
        self.replica.id
    }

    /// The node ID and directory ID.
    pub fn replica(&self) -> ReplicaId {
        self.replica
    }

    pub(crate) fn durable_epoch(&self) -> i32 {
        self.disk.vote.map_or(0, |vote| vote.epoch)
    }

    pub(crate) fn requests_votes_in(&self, epoch: i32) -> bool {
        self.quorum.role() == RoleName::Candidate && self.quorum.epoch() == epoch
    }
}

/// Node `id` with its first disk.
pub fn replica(id: i32) -> ReplicaId {
    ReplicaId::new(id, Uuid::from_u128(u128::from(id.unsigned_abs()) + 1))
}

/// Node `id` with its first disk, as a voter.
pub fn voter(id: i32) -> Voter {
    Voter { replica: replica(id), endpoints: Vec::new() }
}

/// The configuration of node `id`, when the first `voters` nodes vote.
pub fn config(id: i32, voters: i32) -> Config {
    Config::new(replica(id), VoterSet::new((1..=voters).map(voter)))
}
