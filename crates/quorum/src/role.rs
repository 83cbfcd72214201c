//! What a replica is at the moment. Invariant: the state of a role exists only while the role is held.

use std::collections::BTreeSet;

use crate::follower::Follower;
use crate::leader::Leader;
use crate::voters::{ReplicaId, VoterSet};
use crate::{LogOffset, Millis};

/// The name of what a replica is, for operators.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum RoleName {
    /// A voter that knows no leader and has not asked for votes yet.
    Unattached,
    /// A voter that asks whether it would get votes (KIP-996).
    Prospective,
    /// A voter that asks for votes.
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

/// Knows no leader.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Unattached {
    /// When a voter calls an election.
    pub(crate) deadline: Millis,
    /// Which peer an observer asks for the leader next.
    pub(crate) probe: usize,
}

/// Asks for pre-votes or votes.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Election {
    pub(crate) deadline: Millis,
    /// Where the log ended when the votes were asked for.
    pub(crate) last: LogOffset,
    pub(crate) granted: BTreeSet<i32>,
    /// Voters that agree, but are other replicas than the log knows. They count where everybody agrees.
    pub(crate) newcomers: BTreeSet<i32>,
    pub(crate) rejected: BTreeSet<i32>,
    /// Whether everybody must agree, because only the configuration names the voters: one of them may have data that the others lack.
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
        // A slow voter may have data, so each one gets until the deadline to object.
        let is_counted = |id: &i32| agrees(id) || self.rejected.contains(id);
        let is_complete = || self.deadline <= now || voters.iter().all(|voter| is_counted(&voter.replica.id));
        let majority_suffices = !self.needs_all || (self.allows_majority_bootstrap && is_complete());
        (majority_suffices && voters.has_majority(&self.granted))
            || voters.has_majority(&self.converted)
            || is_unanimous()
    }

    /// Whether those that haven't refused are too few. A leader that fell silent isn't waited for.
    pub(crate) fn lost(&self, voters: &VoterSet, silent: Option<i32>) -> bool {
        let hopeless =
            |id: &i32| self.rejected.contains(id) || (silent == Some(*id) && !self.granted.contains(id));
        let left: Vec<i32> = voters.iter().map(|voter| voter.replica.id).filter(|id| !hopeless(id)).collect();
        let known = left.iter().filter(|id| !self.newcomers.contains(id)).count();
        let needs_all =
            self.needs_all && !self.allows_majority_bootstrap && self.converted_ensemble.is_none();
        left.len() < voters.len() && (needs_all || known < voters.majority())
    }
}

/// Gave up leadership of the current epoch.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Resigned {
    /// When it takes part again.
    pub(crate) deadline: Millis,
    pub(crate) successors: Vec<ReplicaId>,
    /// The voters that haven't answered EndQuorumEpoch.
    pub(crate) untold: BTreeSet<i32>,
}
