//! A replica's role. The state of a role exists only while the role is held.

use std::collections::BTreeSet;

use crate::follower::Follower;
use crate::leader::Leader;
use crate::voters::{ReplicaId, Voter, VoterSet};
use crate::{LogOffset, Millis};

/// The name of a replica's role, for operators.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum RoleName {
    /// A voter that knows no leader and has not requested votes yet.
    Unattached,
    /// A voter that requests pre-votes (KIP-996).
    Prospective,
    /// A voter that requests votes.
    Candidate,
    /// The leader of the epoch.
    Leader,
    /// A voter that fetches from the leader.
    Follower,
    /// A leader that gave up its epoch.
    Resigned,
    /// A replica that isn't a voter, whether it has found the leader or not.
    Observer,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) enum Role {
    Unattached(Unattached),
    Prospective(Election),
    Candidate(Election),
    Leader(Leader),
    Follower(Follower),
    Resigned(Resigned),
}

/// The state of a replica that knows no leader.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Unattached {
    /// When a voter starts an election.
    pub(crate) deadline: Millis,
    /// The peer that an observer queries for the leader next.
    pub(crate) probe: usize,
}

/// The state of a replica that requests pre-votes or votes.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Election {
    pub(crate) deadline: Millis,
    /// The log end when the votes were requested.
    pub(crate) last: LogOffset,
    pub(crate) granted: BTreeSet<i32>,
    /// Voters that granted their vote but are or may be different replicas than those in the log. They count only in a unanimous
    /// election.
    pub(crate) newcomers: BTreeSet<i32>,
    pub(crate) rejected: BTreeSet<i32>,
    /// Whether the candidate is an observer. See `blocking_observer.rs`.
    pub(crate) by_observer: bool,
    /// Whether the election must be unanimous because the voters come only from the configuration, and one of them may have data
    /// that the others lack.
    pub(crate) needs_all: bool,
    /// Whether the candidate and every voter that has responded waive `needs_all`.
    pub(crate) allows_majority_bootstrap: bool,
    /// The ensemble that the candidate was converted from, if a converted majority can waive `needs_all`.
    pub(crate) converted_ensemble: Option<u64>,
    /// The voters in `granted` that were converted from that ensemble.
    pub(crate) converted: BTreeSet<i32>,
}

impl Election {
    pub(crate) fn won(&self, voters: &VoterSet, now: Millis) -> bool {
        let agrees = |id: &i32| self.granted.contains(id) || self.newcomers.contains(id);
        let is_unanimous = || !voters.is_empty() && voters.iter().all(|voter| agrees(&voter.replica.id));
        // A removed replica may have an outdated voter set, so it is not elected by replaced disks alone.
        let may_be_original =
            |voter: &Voter| self.granted.contains(&voter.replica.id) || voter.replica.directory.is_nil();
        // A slow voter may have data, so each one gets until the deadline to object.
        let is_counted = |id: &i32| agrees(id) || self.rejected.contains(id);
        let is_complete = || self.deadline <= now || voters.iter().all(|voter| is_counted(&voter.replica.id));
        let majority_suffices = !self.needs_all || (self.allows_majority_bootstrap && is_complete());
        (majority_suffices && voters.has_majority(&self.granted))
            || voters.has_majority(&self.converted)
            || (!self.by_observer && is_unanimous() && voters.iter().any(may_be_original))
    }

    /// Whether too few voters remain that have not rejected. An unresponsive former leader is not waited for.
    pub(crate) fn lost(&self, voters: &VoterSet, silent: Option<i32>) -> bool {
        let is_unreachable =
            |id: &i32| self.rejected.contains(id) || (silent == Some(*id) && !self.granted.contains(id));
        let left: Vec<i32> =
            voters.iter().map(|voter| voter.replica.id).filter(|id| !is_unreachable(id)).collect();
        let known = left.iter().filter(|id| !self.newcomers.contains(id)).count();
        let needs_all =
            self.needs_all && !self.allows_majority_bootstrap && self.converted_ensemble.is_none();
        left.len() < voters.len() && (needs_all || known < voters.majority())
    }
}

/// The state of a leader that has resigned the current epoch.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Resigned {
    /// When it takes part in elections again.
    pub(crate) deadline: Millis,
    pub(crate) successors: Vec<ReplicaId>,
    /// The voters that have not responded to EndQuorumEpoch.
    pub(crate) unacknowledged: BTreeSet<i32>,
}
