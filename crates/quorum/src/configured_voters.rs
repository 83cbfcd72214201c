//! Derives voter changes from the voters that each replica's configuration file lists.
//!
//! An operator edits and restarts one server at a time. While the files differ, the one that was read last
//! takes precedence where that is safe:
//!
//! - A replica that both the newest file and its own file list becomes a voter.
//! - A voter that the newest file omits is removed once it is unresponsive, so a new server can replace a
//!   dead one before the others restart.
//! - A responsive voter is removed if its own file omits it, or if a majority of the voters in the newest
//!   file omit it.
//!
//! Invariants: one voter changes at a time, and only while a majority of the remaining voters is responsive
//! and, for a removal, caught up. A replica's configuration counts only while it is responsive. Tested in `testing/quorum-sim`.

use std::collections::BTreeSet;

use crate::leader::Leader;
use crate::message::UpdateVoterRequest;
use crate::quorum::{Quorum, Step};
use crate::role::Role;
use crate::voters::{Endpoint, ReplicaId, Voter, VoterSet};
use crate::{Config, Millis};

/// The maximum number of voters in a configuration file.
pub const MAX_NAMED: usize = 1000;
/// The number of fetch timeouts after which an unresponsive voter is presumed dead.
const GONE_TIMEOUTS: u64 = 5;
/// How many times per fetch timeout a leader compares the voters with the files.
const REVIEWS: u64 = 8;

/// The voters in a replica's configuration files.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct ConfiguredVoters {
    /// Their IDs.
    voters: BTreeSet<i32>,
    /// When the replica read the files, on the leader's clock. Negative if that was before the clock started.
    since_ms: i64,
    endpoints: Vec<Endpoint>,
}

impl ConfiguredVoters {
    /// This replica's own configuration at startup; `None` if its files do not define the voters.
    pub(crate) fn at_start(config: &Config, now: Millis) -> Option<ConfiguredVoters> {
        config.follows_files.then(|| ConfiguredVoters {
            voters: config.voters.iter().map(|voter| voter.replica.id).collect(),
            since_ms: signed(now.0),
            endpoints: config.local_endpoints.clone(),
        })
    }

    /// The configuration that another replica reports.
    fn from_request(request: &UpdateVoterRequest, now: Millis) -> Option<ConfiguredVoters> {
        (!request.named.is_empty()).then(|| ConfiguredVoters {
            voters: request.named.iter().copied().collect(),
            since_ms: signed(now.0).saturating_sub(signed(request.uptime_ms)),
            endpoints: request.endpoints.clone(),
        })
    }

    /// The voters' IDs, for reporting to a leader.
    pub(crate) fn named(&self) -> Vec<i32> {
        self.voters.iter().copied().collect()
    }

    /// The time since the files were read.
    pub(crate) fn uptime_ms(&self, now: Millis) -> u64 {
        u64::try_from(signed(now.0).saturating_sub(self.since_ms)).unwrap_or(0)
    }
}

fn signed(ms: u64) -> i64 {
    i64::try_from(ms).unwrap_or(i64::MAX)
}

/// A change that the files require.
#[derive(Debug, PartialEq, Eq)]
enum Wanted {
    Join(Voter),
    Leave(i32),
}

/// The inputs of a leader's comparison.
struct Review<'a> {
    local: ReplicaId,
    voters: &'a VoterSet,
    leader: &'a Leader,
    high_watermark: i64,
    fetch_timeout_ms: u64,
    now: Millis,
}

impl Quorum {
    /// Records a replica's configured voters, but only if it has fetched, which bounds the number of entries.
    pub(crate) fn record_configured_voters(&mut self, request: &UpdateVoterRequest, now: Millis) {
        let Role::Leader(leader) = &mut self.role else { return };
        if let Some(configured) = ConfiguredVoters::from_request(request, now)
            && !self.config.by_request
            && leader.replicas.contains_key(&request.voter)
        {
            leader.configured.insert(request.voter, configured);
        }
    }

    /// Whether a replica's own files list it as a non-voter.
    pub(crate) fn is_left_out(&self, replica: ReplicaId) -> bool {
        let Role::Leader(leader) = &self.role else { return false };
        leader.configured.get(&replica).is_some_and(|configured| !configured.voters.contains(&replica.id))
    }

    /// On the leader, whether a majority of these voters is alive.
    pub(crate) fn has_live_majority_of(&self, voters: &VoterSet, now: Millis) -> bool {
        self.review(now).is_some_and(|review| review.has_live_majority_of(voters))
    }

    fn review(&self, now: Millis) -> Option<Review<'_>> {
        let Role::Leader(leader) = &self.role else { return None };
        let (high_watermark, fetch_timeout_ms) = (self.high_watermark, self.config.fetch_timeout_ms);
        Some(Review {
            local: self.config.local,
            voters: self.voters(),
            leader,
            high_watermark,
            fetch_timeout_ms,
            now,
        })
    }

    /// Starts the next voter change that the files require.
    pub(crate) fn follow_files(&mut self, step: &mut Step<'_>) {
        let pause = (self.config.fetch_timeout_ms / REVIEWS).max(1);
        let Role::Leader(leader) = &mut self.role else { return };
        if leader.configured.is_empty() || leader.reviewed.plus(pause) > step.now || step.log_changes {
            return;
        }
        leader.reviewed = step.now;
        if self.refuse_change().is_some() {
            return;
        }
        let wanted = self.review(step.now).and_then(|review| review.wanted());
        match wanted {
            Some(Wanted::Join(voter)) => self.promote(voter, step),
            Some(Wanted::Leave(id)) => self.append_voters(None, self.voters().without(id), step),
            None => {}
        }
    }
}

impl Review<'_> {
    fn wanted(&self) -> Option<Wanted> {
        let newest = self.present().filter(|(replica, configured)| configured.voters.contains(&replica.id));
        let (_, newest) = newest.max_by_key(|(replica, configured)| (configured.since_ms, replica.id))?;
        let named = &newest.voters;
        let leaves = self.gone(named).or_else(|| self.leaving(named));
        let leaves = leaves.filter(|id| self.can_tolerate_loss_of(*id)).map(Wanted::Leave);
        // Remove a dead voter first, because with one more voter the live ones might not be a majority.
        match self.joining(named) {
            Some(voter) if self.gone(named).is_none() => Some(Wanted::Join(voter)),
            _ => leaves,
        }
    }

    /// The configurations of the live replicas.
    fn present(&self) -> impl Iterator<Item = (&ReplicaId, &ConfiguredVoters)> {
        self.leader.configured.iter().filter(|(replica, _)| self.is_in_contact(**replica))
    }

    fn is_in_contact(&self, replica: ReplicaId) -> bool {
        let last = self.leader.progress(replica).last_fetch;
        replica.names(self.local) || last.is_some_and(|last| last.plus(self.fetch_timeout_ms) > self.now)
    }

    /// Whether a majority of these voters is alive.
    fn has_live_majority_of(&self, voters: &VoterSet) -> bool {
        let contacts = voters.iter().filter(|voter| self.is_in_contact(voter.replica)).count();
        !voters.is_empty() && contacts >= voters.majority()
    }

    /// Whether a majority of the other voters is alive and has all committed entries. A voter that lacks some may be corrupt and
    /// would not vote, so if the leader left now, no successor could be elected to repair it.
    fn can_tolerate_loss_of(&self, id: i32) -> bool {
        let is_fit = |replica: ReplicaId| {
            let end = self.leader.progress(replica).end_offset;
            replica.names(self.local)
                || (self.is_in_contact(replica) && end.is_some_and(|end| end >= self.high_watermark))
        };
        let others = self.voters.without(id);
        !others.is_empty() && others.iter().filter(|voter| is_fit(voter.replica)).count() >= others.majority()
    }

    /// A replica that should become a voter.
    fn joining(&self, named: &BTreeSet<i32>) -> Option<Voter> {
        let mut wanting = self.present().filter(|(replica, configured)| {
            let is_new = self.voters.get(replica.id).is_none();
            is_new && named.contains(&replica.id) && configured.voters.contains(&replica.id)
        });
        let (replica, configured) = wanting.next()?;
        let voter = Voter { replica: *replica, endpoints: configured.endpoints.clone() };
        self.has_live_majority_of(&self.voters.with(voter.clone())).then_some(voter)
    }

    /// An unresponsive voter that will not return: no file lists it, or a replica with another directory has replaced it.
    fn gone(&self, named: &BTreeSet<i32>) -> Option<i32> {
        let time_limit = self.fetch_timeout_ms.saturating_mul(GONE_TIMEOUTS);
        let is_gone = |voter: &&Voter| {
            let replica = voter.replica;
            let is_idle = self.leader.last_contact_of(replica).plus(time_limit) <= self.now;
            let successor = |other: &ReplicaId| other.id == replica.id && !replica.names(*other);
            !self.is_in_contact(replica)
                && (self.present().any(|(other, _)| successor(other))
                    || (is_idle && !named.contains(&replica.id)))
        };
        self.voters.iter().find(is_gone).map(|voter| voter.replica.id)
    }

    /// A live voter that should lose its vote. The leader is removed last.
    fn leaving(&self, named: &BTreeSet<i32>) -> Option<i32> {
        let agreeing = self
            .present()
            .filter(|(replica, configured)| named.contains(&replica.id) && configured.voters == *named);
        let is_agreed = agreeing.count() > named.len() / 2;
        let leaves = |voter: &&Voter| {
            let own = self.present().find(|(replica, _)| voter.replica.names(**replica));
            own.is_some_and(|(replica, configured)| {
                !configured.voters.contains(&replica.id) || (is_agreed && !named.contains(&replica.id))
            })
        };
        let leaving = self.voters.iter().filter(leaves);
        leaving
            .map(|voter| voter.replica)
            .min_by_key(|replica| replica.names(self.local))
            .map(|replica| replica.id)
    }
}
