//! Elections that an observer's uncommitted entries block.
//!
//! A candidate's log can end with an uncommitted voter set that adds a replica, while that replica has uncommitted entries of a later
//! epoch and is an observer by its own log. It must reject the candidate, which may need its vote, and which in turn rejects the
//! voters with shorter logs. Only the observer can then be elected. Like a leader that was removed, it does not count its own vote,
//! and resigns once it has committed an entry.
//!
//! Invariant: an observer starts an election only in response to a pre-vote, and only a majority of its log's voters elects it.
//! Newcomers do not count, because its voter set may be outdated. Tested in `testing/quorum-sim/tests/single/observers.rs`.

use crate::message::VoteRequest;
use crate::quorum::{Quorum, Step};
use crate::role::Role;

impl Quorum {
    /// Whether this replica is an observer that should start an election, after it has rejected this pre-vote for a shorter log.
    pub(crate) fn is_blocking_observer(&self, request: &VoteRequest, step: &Step<'_>) -> bool {
        let is_observer = !self.voters.is_configured()
            && self.voters().get(self.config.local.id).is_none()
            && !self.is_leaving();
        let is_leaderless =
            matches!(self.role, Role::Unattached(_) | Role::Follower(_)) && !self.has_live_leader(step.now);
        // A candidate that lacks committed entries cannot win anyway, and an empty log follows the rules for a bootstrap.
        let may_win = || {
            let shared_end = step.log.end_offset_for_epoch(request.last.epoch).offset;
            request.last.offset > 0 && self.high_watermark <= shared_end.min(request.last.offset)
        };
        is_observer && is_leaderless && request.voter.names(self.config.local) && self.can_lead() && may_win()
    }

    /// Whether this replica is in an election that it started as an observer.
    pub(crate) fn campaigns_as_observer(&self) -> bool {
        matches!(&self.role, Role::Prospective(election) | Role::Candidate(election) if election.by_observer)
    }
}
