//! When the randomized simulation may wipe or corrupt a disk.
//!
//! Invariant: one disk is lost at a time, and never the only copy of what is committed. Missing directory IDs, lagging replicas
//! and voter changes in progress do not by themselves prevent a loss. The README explains each condition.

use quorum::{Quorum, RoleName, Voter, VoterSet};

use super::cluster::{Cluster, Machine};
use crate::log::{Entry, Payload, VirtualLog};

/// A voter set in a log.
struct Record<'a> {
    offset: usize,
    entry: &'a Entry,
    voters: &'a VoterSet,
}

/// The voter sets among these entries, each with its position.
fn records<'a>(entries: impl Iterator<Item = &'a Entry>) -> impl Iterator<Item = Record<'a>> {
    entries.enumerate().filter_map(|(offset, entry)| match &entry.payload {
        Payload::Voters(voters) => Some(Record { offset, entry, voters }),
        _ => None,
    })
}

fn flushed(log: &VirtualLog) -> &[Entry] {
    log.read(0, log.flushed)
}

/// Whether the other voters can elect a leader while `id` does not vote. A voter without a recorded directory ID does not count,
/// because it may vote as a newcomer after a restart.
pub(super) fn has_majority_without(voters: &VoterSet, id: i32) -> bool {
    let others = voters.iter().filter(|voter| voter.replica.id != id && !voter.replica.directory.is_nil());
    others.count() >= voters.majority()
}

impl Cluster {
    /// The last committed voter set, and those that may still be committed after it.
    fn current_sets(&self) -> Vec<Record<'_>> {
        let committed = records(self.committed().iter().map(|(entry, _)| entry)).last();
        let logs = self.machines.iter().map(|machine| &machine.node.disk.log);
        let in_logs = logs.flat_map(|log| records(log.entries.iter()));
        let epoch = self.committed().last().map_or(0, |(entry, _)| entry.epoch);
        let is_pending =
            |record: &Record<'_>| record.offset >= self.committed().len() && record.entry.epoch >= epoch;
        committed.into_iter().chain(in_logs.filter(is_pending)).collect()
    }

    /// Whether `count` entries are committed, and a node has flushed them.
    pub(super) fn has_committed(&self, id: i32, count: usize) -> bool {
        let Some(last) = count.checked_sub(1) else { return true };
        self.committed().get(last).is_some_and(|(entry, _)| flushed(self.log(id)).get(last) == Some(entry))
    }

    /// Ends the last wipe once the new disk has caught up, and no current voter set matches the old one.
    pub(super) fn check_replacement(&mut self) {
        let is_replaced = self.traffic.unreplaced.is_some_and(|(lost, committed)| {
            self.has_committed(lost.id, committed.max(1))
                && self.current_sets().iter().all(|record| !record.voters.contains(lost))
        });
        if is_replaced {
            self.traffic.unreplaced = None;
        }
    }

    /// Whether every lost disk has been replaced or repaired.
    pub(super) fn has_recovered(&self) -> bool {
        self.traffic.unreplaced.is_none() && self.machines.iter().all(|machine| !machine.node.disk.damaged)
    }

    /// Whether a node may lose flushed entries now.
    pub(super) fn can_damage(&self, id: i32) -> bool {
        let current = self.current_sets();
        let configured = current.is_empty().then_some(&self.machine(id).config.voters);
        let mut sets = current.iter().map(|record| record.voters).chain(configured);
        let is_only_voter = sets.any(|voters| voters.len() == 1 && voters.get(id).is_some());
        self.has_recovered() && !is_only_voter && self.has_other_copy(id)
    }

    /// Whether another voter has flushed every committed entry. Two voters may have only one copy: a leader that removes the other
    /// one commits alone at once, and a crash can undo the removal.
    fn has_other_copy(&self, id: i32) -> bool {
        let (current, count) = (self.current_sets(), self.committed().len());
        let mut voters = current.iter().flat_map(|record| record.voters.iter()).map(|voter| voter.replica.id);
        count == 0 || voters.any(|other| other != id && self.has_committed(other, count))
    }

    /// Whether the other voters can elect a leader that repairs this node's log.
    pub(super) fn can_elect_without(&self, id: i32) -> bool {
        let current = self.current_sets();
        !self.committed().is_empty() && current.iter().all(|record| has_majority_without(record.voters, id))
    }

    /// Whether a node may lose its disk now.
    pub fn can_wipe(&self, id: i32) -> bool {
        let is_unsafe = |machine: &Machine| {
            self.would_bootstrap_again(machine, id) || self.has_outdated_small_set(machine, id)
        };
        self.can_damage(id) && !self.machines.iter().any(is_unsafe) && !self.could_follow_deposed_leader(id)
    }

    /// The voters that have no directory ID in a node's log.
    pub(super) fn unrecorded_voters(&self, id: i32) -> Vec<i32> {
        let last = records(self.log(id).entries.iter()).last();
        let replicas = last.iter().flat_map(|record| record.voters.iter()).map(|voter| voter.replica);
        replicas.filter(|replica| replica.directory.is_nil()).map(|replica| replica.id).collect()
    }

    /// Whether another node's log has this voter without a directory ID.
    pub(super) fn is_unrecorded(&self, id: i32) -> bool {
        self.ids().into_iter().any(|other| other != id && self.unrecorded_voters(other).contains(&id))
    }

    /// Whether a new disk could count as this voter after catching up with the leader of an epoch that the old disk has left.
    fn could_follow_deposed_leader(&self, id: i32) -> bool {
        let is_deposed = |quorum: &Quorum| {
            matches!(quorum.role(), RoleName::Leader | RoleName::Candidate)
                && quorum.epoch() < self.node(id).durable_epoch()
        };
        self.is_unrecorded(id) && self.quorums().any(is_deposed)
    }

    /// Whether this node would use its configured voters once `wiped` is empty, and none of them would have committed data.
    fn would_bootstrap_again(&self, machine: &Machine, wiped: i32) -> bool {
        let (id, configured) = (machine.node.id(), &machine.config.voters);
        // The operator does not restart a single voter with its configuration; see `lose_disk`.
        let uses_configuration =
            if id == wiped { configured.len() > 1 } else { machine.node.disk.log.flushed == 0 };
        let mut others = configured.iter().map(|voter| voter.replica.id).filter(|other| *other != wiped);
        uses_configuration
            && configured.get(id).is_some()
            && !self.committed().is_empty()
            && !others.any(|other| self.has_committed(other, 1))
    }

    /// Whether this node needs only the new disk of `wiped` for a unanimous election, by a voter set that is outdated or was never
    /// committed. It would be elected without the entries that another set has committed.
    fn has_outdated_small_set(&self, machine: &Machine, wiped: i32) -> bool {
        let (id, entries) = (machine.node.id(), flushed(&machine.node.disk.log));
        let needs_only_wiped = |voters: &VoterSet| {
            voters.get(wiped).is_some_and(|voter| match voters.len() {
                1 => voter.replica.directory.is_nil(),
                2 => voters.get(id).is_some(),
                _ => false,
            })
        };
        // The set before an uncommitted one can elect a leader without this node, and the new disk would vote in that epoch again.
        let has_missed_election = || {
            self.node(wiped).durable_epoch() > machine.node.durable_epoch()
                && records(machine.node.disk.log.entries.iter())
                    .any(|record| record.offset >= self.committed().len())
        };
        let is_outdated = || {
            !self.has_committed(id, self.committed().len())
                || has_missed_election()
                || self.current_sets().iter().any(|record| entries.get(record.offset) != Some(record.entry))
        };
        // An unflushed set is in effect too, and a crash can return to any set since the last flushed one.
        let unflushed = records(machine.node.disk.log.entries.iter().skip(entries.len()));
        let mut sets = records(entries.iter()).last().into_iter().chain(unflushed);
        id != wiped && sets.any(|record| needs_only_wiped(record.voters)) && is_outdated()
    }

    /// Whether a node's configuration lists another voter of each current set, through which it can find the leader.
    pub(super) fn is_configuration_current(&self, id: i32) -> bool {
        let configured = &self.machine(id).config.voters;
        let is_listed = |voter: &Voter| voter.replica.id != id && configured.get(voter.replica.id).is_some();
        self.current_sets().iter().all(|record| record.voters.iter().any(is_listed))
    }
}
