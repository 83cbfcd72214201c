//! The state of a partition's copy. Only the pure function [`CopyState::next`] changes it.
//!
//! A copy is never repaired in place. If it may differ from its source, it stops, and a release sets it aside and copies it again.
//!
//! Invariant: a copy passes a compaction gap only with evidence that the gap had no tombstone or marker that it needs.
//! Tested in `crates/link/src/follower/decision/tests/crashes.rs` and `crates/link/src/follower/decision/tests/compaction.rs`.

use super::{Action, Evidence, Release};
use controller::link::Doubt;

/// What the process that extends a copy knows about it. It is not stored. Times are monotonic milliseconds.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub enum CopyState {
    /// Nothing is known before the next comparison.
    #[default]
    Comparing,
    /// The copy began empty, and has not been complete yet.
    Filling(Baseline),
    /// The copy was complete at this time, if that is known.
    Copying(Option<i64>),
    /// The copy stays as it is.
    Stopped(Doubt),
}

/// The source's log at one moment.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Baseline {
    pub time_ms: i64,
    pub leader_epoch: i32,
    /// See [`Expiry::End`]; 0 if it is unknown.
    pub expired_end: i64,
}

/// What a source reveals about the tombstones and markers that its compaction removes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Expiry {
    /// It has removed none at or after this offset. Only Zoolog reports that.
    End(i64),
    /// It keeps each one for this many milliseconds after it has removed the records to which that applies.
    After(i64),
}

/// Something that the copy has learned about its source.
#[derive(Clone, Copy, Debug)]
pub enum CopyEvent<'a> {
    /// The logs were compared.
    Compared {
        /// About the whole copy.
        evidence: &'a Evidence,
        /// About the records that a truncation would keep.
        prefix: &'a Evidence,
        release: Release,
        now: Baseline,
        /// An earlier process has stored that the copy was complete at this time.
        stored_complete_ms: Option<i64>,
    },
    /// The next batches lack records.
    Gap { end: i64, is_empty: bool, expiry: Expiry, now: Baseline },
    /// The copy has everything that the source had at this time.
    Complete(i64),
}

impl CopyState {
    /// The next state, and what must happen to the copy.
    pub fn next(self, event: CopyEvent<'_>) -> (CopyState, Action) {
        use CopyState::*;
        let fetch = Action::Fetch { save: 0..0 };
        match (self, event) {
            (_, CopyEvent::Compared { evidence, prefix, release, now, stored_complete_ms }) => {
                let action = self.after_comparison(evidence, prefix, release);
                let state = match (&action, self) {
                    (Action::Stop { .. }, _) => Stopped(Doubt::Diverged),
                    (Action::StopAtGap | Action::AwaitDeletion, Stopped(_)) | (Action::Delete, _) => self,
                    (Action::StopAtGap | Action::AwaitDeletion, _) => Stopped(Doubt::Overtaken),
                    // If the action fails, the next comparison must decide the same.
                    (Action::SetAside { .. } | Action::Restart, Stopped(_)) => self,
                    (Action::SetAside { .. } | Action::Restart, _) => Comparing,
                    (Action::Fetch { .. }, _) if evidence.copy.is_empty() => Filling(now),
                    (Action::Fetch { .. }, Comparing | Stopped(_)) => Copying(stored_complete_ms),
                    (Action::Fetch { .. }, Filling(_) | Copying(_)) => self,
                };
                assert!(release != Release::None || !matches!(action, Action::SetAside { .. }));
                (state, action)
            }
            (Comparing | Stopped(_), CopyEvent::Gap { .. }) => (self, Action::StopAtGap),
            (_, CopyEvent::Gap { is_empty: true, now, .. }) => (Filling(now), fetch),
            (_, CopyEvent::Gap { end, expiry, now, .. }) => match self.may_pass_gap(end, expiry, now) {
                true => (self, fetch),
                false => (Stopped(Doubt::MissedDeletions), Action::StopAtGap),
            },
            (Filling(_), CopyEvent::Complete(at_ms)) => (Copying(Some(at_ms)), fetch),
            (Copying(before), CopyEvent::Complete(at_ms)) => (Copying(before.max(Some(at_ms))), fetch),
            (Comparing | Stopped(_), CopyEvent::Complete(_)) => (self, fetch),
        }
    }

    fn after_comparison(self, evidence: &Evidence, prefix: &Evidence, release: Release) -> Action {
        // The source can delete the records that showed a divergence.
        let may_be_replaced = evidence.may_be_replaced || self == CopyState::Stopped(Doubt::Diverged);
        let has_missed = self == CopyState::Stopped(Doubt::MissedDeletions);
        let copy = &evidence.copy;
        match (Evidence { may_be_replaced, ..evidence.clone() }).decide(release) {
            Action::Fetch { .. } | Action::SetAside { .. }
                if release != Release::None && !copy.is_empty() && (has_missed || evidence.is_suspect) =>
            {
                Action::SetAside { from: copy.start }
            }
            Action::Fetch { .. } if has_missed && !copy.is_empty() => Action::StopAtGap,
            Action::SetAside { .. } => match prefix.decide(release) {
                earlier @ Action::SetAside { .. } => earlier,
                _ => Action::SetAside { from: prefix.copy.end },
            },
            Action::AwaitDeletion if matches!(self, CopyState::Filling(_)) && !may_be_replaced => {
                Action::Delete
            }
            action => action,
        }
    }

    /// A copy needs only the tombstones and markers that the source still had when the copy was last empty or complete. Replicas
    /// compact independently, so what one leader had says nothing about another, unless the copy had all of it.
    fn may_pass_gap(self, end: i64, expiry: Expiry, now: Baseline) -> bool {
        match (self, expiry) {
            (_, Expiry::End(expired_end)) if expired_end <= end => true,
            (CopyState::Filling(began), Expiry::End(expired_end)) => {
                began.leader_epoch == now.leader_epoch && expired_end <= began.expired_end
            }
            (CopyState::Filling(began), Expiry::After(retention_ms)) => {
                began.leader_epoch == now.leader_epoch && now.time_ms - began.time_ms <= retention_ms
            }
            (CopyState::Copying(Some(complete_ms)), Expiry::After(retention_ms)) => {
                now.time_ms - complete_ms <= retention_ms
            }
            _ => false,
        }
    }
}
