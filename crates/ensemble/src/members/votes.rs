//! The leader's view of voters and observers, and the steps to reach another voter set.
//!
//! Invariant: one voter changes at a time. If the initial and final sets each have a live majority, so does every intermediate
//! set.
use quorum::message::DescribeQuorumResponse;
use quorum::{Millis, ReplicaId};
use std::collections::BTreeSet;

/// A replica, and whether it is live and caught up with the leader.
type Seen = (ReplicaId, bool);

/// The replicas of the ensemble.
pub(crate) struct Votes {
    own: ReplicaId,
    voters: Vec<Seen>,
    others: Vec<Seen>,
}

/// A change of one voter.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Step {
    /// Adds a live replica as a voter.
    Add(ReplicaId),
    /// Adds a voter by node ID, because its server is down or lagging.
    Name(i32),
    /// Removes a voter.
    Remove(ReplicaId),
}

impl Votes {
    /// Builds the view from the leader's DescribeQuorum response. A replica that last caught up before `since` counts as lagging.
    pub(crate) fn new(own: ReplicaId, described: &DescribeQuorumResponse, since: Millis) -> Votes {
        let seen = |state: &quorum::message::ReplicaState| {
            (
                state.replica,
                state.replica == own || state.last_caught_up.is_some_and(|moment| moment >= since),
            )
        };
        let voters = described.voters.iter().map(seen).collect();
        Votes { own, voters, others: described.observers.iter().map(seen).collect() }
    }

    /// Whether the leader is the only replica.
    pub(crate) fn has_one_replica(&self) -> bool {
        self.voters.len() == 1 && self.others.is_empty()
    }

    /// Whether a majority of these servers is present.
    pub(crate) fn have_majority(&self, wanted: &BTreeSet<i32>) -> bool {
        wanted.intersection(&self.present()).count() > wanted.len() / 2
    }

    /// Whether a client may change to these voters. As in ZooKeeper, the members that are `observers` until now do not
    /// count towards the majority. They do count if every new voter is present, so that a single voter can promote one.
    pub(crate) fn permit(&self, wanted: &BTreeSet<i32>, observers: &BTreeSet<i32>) -> bool {
        let present: BTreeSet<i32> = wanted & &self.present();
        present == *wanted || present.difference(observers).count() > wanted.len() / 2
    }

    /// The servers that are caught up. A voter counts only with the disk that has its vote.
    pub(crate) fn present(&self) -> BTreeSet<i32> {
        let others = self.others.iter().filter(|(replica, _)| self.voter(replica.id).is_none());
        self.voters
            .iter()
            .chain(others)
            .filter(|(_, is_synced)| *is_synced)
            .map(|(replica, _)| replica.id)
            .collect()
    }

    /// The next step towards the `wanted` voters. Steps that increase the share of live voters come first, and removing the
    /// leader comes last.
    pub(crate) fn next_step(&self, wanted: &BTreeSet<i32>) -> Option<Step> {
        let joining = wanted.iter().filter(|id| self.voter(**id).is_none());
        let joining = joining.map(|id| match self.synced_observer(*id) {
            Some(replica) => (0, Step::Add(replica)),
            None => (2, Step::Name(*id)),
        });
        let leaving = self.voters.iter().filter(|(replica, _)| !wanted.contains(&replica.id));
        let leaving = leaving.map(|(replica, is_synced)| match is_synced {
            false => (1, Step::Remove(*replica)),
            true if *replica != self.own => (3, Step::Remove(*replica)),
            true => (4, Step::Remove(*replica)),
        });
        joining.chain(leaving).min_by_key(|(rank, _)| *rank).map(|(_, step)| step)
    }

    fn voter(&self, id: i32) -> Option<&Seen> {
        self.voters.iter().find(|(replica, _)| replica.id == id)
    }

    fn synced_observer(&self, id: i32) -> Option<ReplicaId> {
        let mut synced = self.others.iter().filter(|(replica, is_synced)| replica.id == id && *is_synced);
        synced.next().map(|(replica, _)| *replica)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use uuid::Uuid;

    fn replica(id: i32) -> ReplicaId {
        ReplicaId::new(id, Uuid::from_u128(7))
    }

    /// Negative IDs denote replicas that are down.
    fn votes(voters: &[i32], others: &[i32]) -> Votes {
        let seen = |all: &[i32]| all.iter().map(|id| (replica(id.abs()), *id > 0)).collect();
        Votes { own: replica(1), voters: seen(voters), others: seen(others) }
    }

    /// Runs all steps and checks that a majority is live after each.
    fn way(mut votes: Votes, wanted: &[i32]) -> Vec<Step> {
        let wanted: BTreeSet<i32> = wanted.iter().copied().collect();
        let mut steps = Vec::new();
        while let Some(step) = votes.next_step(&wanted) {
            match step {
                Step::Add(replica) => votes.voters.push((replica, true)),
                Step::Name(id) => votes.voters.push((ReplicaId::of_unknown_directory(id), false)),
                Step::Remove(replica) => votes.voters.retain(|(voter, _)| *voter != replica),
            }
            let there = votes.voters.iter().filter(|(_, is_there)| *is_there).count();
            assert!(there > votes.voters.len() / 2, "{step:?} of {steps:?} leaves no majority");
            steps.push(step);
        }
        assert_eq!(votes.voters.iter().map(|(replica, _)| replica.id).collect::<BTreeSet<i32>>(), wanted);
        steps
    }

    #[test]
    fn every_step_keeps_a_live_majority() {
        let replaced = way(votes(&[1, 2, -3], &[]), &[1, 2, 4]);
        assert_eq!(replaced, [Step::Remove(replica(3)), Step::Name(4)], "the dead one makes room first");
        let all_new = way(votes(&[1, 2, 3], &[4, 5, 6]), &[4, 5, 6]);
        assert_eq!(all_new.len(), 6);
        assert_eq!(all_new.last(), Some(&Step::Remove(replica(1))), "the leader is the last to go");
        way(votes(&[1, 2, 3, -4, -5], &[6]), &[1, 6, 7]);
        way(votes(&[1], &[2]), &[1, 2, 3]);
        assert!(way(votes(&[1, 2, 3], &[4]), &[1, 2, 3]).is_empty());
    }

    #[test]
    fn a_listed_observer_does_not_replace_a_missing_voter() {
        let (wanted, observers) = (BTreeSet::from([1, 2, 3, 4]), BTreeSet::from([4]));
        assert!(!votes(&[1, 2, -3], &[4]).permit(&wanted, &observers));
        assert!(votes(&[1, 2, -3], &[4]).permit(&wanted, &BTreeSet::new()));
        assert!(votes(&[1, 2, 3], &[-4]).permit(&wanted, &observers));
        assert!(votes(&[1], &[4]).permit(&BTreeSet::from([1, 4]), &observers));
    }

    #[test]
    fn the_new_voters_need_a_live_majority() {
        let votes = votes(&[1, 2, -3], &[4, -5]);
        let holds = |wanted: &[i32]| votes.have_majority(&wanted.iter().copied().collect());
        assert!(holds(&[1, 2, 3]) && holds(&[1, 4]) && holds(&[1, 2, 6]) && holds(&[4]));
        assert!(!holds(&[1, 3]) && !holds(&[1, 5, 6]) && !holds(&[1, 2, 5, 6]) && !holds(&[]));
    }
}
