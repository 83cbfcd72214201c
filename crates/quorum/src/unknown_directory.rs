//! Votes of replicas whose directory ID the candidate does not know.
//!
//! A voter's entry has no directory ID after a bootstrap, after an election with new disks, and after it was added by node ID. The
//! leader records the ID soon, but commits entries meanwhile, and a lagging candidate can lack that record for any length of time.
//! Such an entry also matches a disk that has replaced the one that acknowledged those entries, so the replica itself must tell.
//!
//! Invariant: a replica that may lack what an earlier disk with its node ID has acknowledged votes only as a newcomer, which counts
//! only in a unanimous election. That ends when it has caught up with a leader, leads, or votes to bootstrap the cluster. A replica
//! that has caught up remains known after a restart, even if the leader has not recorded its directory ID yet.
//! Tested in `testing/quorum-sim/tests/single/newcomers.rs` and `crates/ensemble/tests/suite/new_disks.rs`.

use crate::LogOffset;
use crate::action::Action;
use crate::log_view::LogView;
use crate::quorum::{Quorum, Step};
use crate::vote::VoteState;
use crate::voters::ReplicaId;

impl Quorum {
    /// Whether the state at startup shows that the log has everything that this node has acknowledged. A log that is not empty is
    /// no evidence by itself, because a new disk may have restarted while it was catching up.
    pub(crate) fn starts_with_acknowledged_entries(&self, stored: VoteState, end: LogOffset) -> bool {
        // A replica has caught up before its directory ID is recorded.
        let has_caught_up = self.is_recorded() || self.has_persisted_catch_up;
        // The log has every committed entry of earlier epochs, and this disk was in use when the last epoch began.
        let voted_in_last_epoch = stored.voted_for.is_some() && stored.epoch == end.epoch;
        has_caught_up || (end.offset > 0 && (voted_in_last_epoch || self.config.conversion.is_some()))
    }

    /// Whether the voter set has this replica's directory ID.
    fn is_recorded(&self) -> bool {
        let local = self.config.local;
        self.voters().get(local.id).is_some_and(|voter| voter.replica == local)
    }

    /// Records that the log has reached the leader's high watermark. A leader reports one only after it has committed an entry of
    /// its epoch, so the entry before it has that epoch.
    pub(crate) fn on_caught_up(&mut self, high_watermark: i64, step: &mut Step<'_>) {
        self.has_acknowledged_entries = true;
        if !self.has_persisted_catch_up && !self.is_recorded() {
            self.has_persisted_catch_up = true;
            step.push(Action::PersistCaughtUp(LogOffset::new(high_watermark, self.vote.epoch)));
        }
    }

    /// Whether this replica votes as a newcomer for a candidate that knows it as `entry` and whose log ends at `last`. A candidate
    /// with an empty log follows the rules for a bootstrap instead.
    pub(crate) fn votes_as_newcomer(&self, entry: ReplicaId, last: LogOffset) -> bool {
        let may_be_new_disk = entry.directory.is_nil() && !self.has_acknowledged_entries && last.offset > 0;
        !entry.names(self.config.local) || may_be_new_disk
    }

    /// Whether this replica may be a new disk that has fetched the log only up to a set with its predecessor as the only voter. Its own
    /// vote would be a unanimous election. Such a disk is at least two epochs ahead of its log: its predecessor led one to add a voter,
    /// and it fetched from the leader of a later one.
    pub(crate) fn may_be_outdated_only_voter(&self, log: &dyn LogView) -> bool {
        self.is_only_voter()
            && !self.voters.is_configured()
            && self.voters().iter().all(|voter| self.votes_as_newcomer(voter.replica, log.end()))
            && self.vote.epoch > log.end().epoch.saturating_add(1)
            && self.vote.voted_for != Some(self.config.local)
    }

    /// Records a vote for a log that ends at `last`. An empty log passes the pre-vote only if nothing has been committed.
    pub(crate) fn on_vote_cast(&mut self, last: LogOffset) {
        self.has_acknowledged_entries |= last.offset == 0;
    }
}
