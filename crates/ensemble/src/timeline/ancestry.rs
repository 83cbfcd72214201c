//! How the running log relates to other histories: whether it still has an entry that was committed earlier, and leaving it for a
//! timeline that was recovered separately.
//!
//! Invariants: an entry counts as lost only on evidence. Only the only voter of a timeline leaves it.
//! Tested in `crates/ensemble/tests/suite/timelines.rs`.
use super::Timeline;
use crate::ensemble::Ensemble;
use net::Address;
use quorum::LogOffset;

/// Identifies a committed entry of `__znodes` across reverts, which can reuse its offset and its epoch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct EntryId {
    pub offset: i64,
    /// Its epoch and the ID of that epoch, if they were known.
    pub epoch: Option<(i32, u32)>,
}

/// Whether the log continues from an entry.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum EntryStatus {
    /// It does, or the entry is too old to tell.
    Kept,
    /// An operator began the current timeline from a state before the entry.
    Abandoned,
    /// The log lost the entry without a new timeline.
    Reverted,
}

impl EntryId {
    /// `current` is the entry at the same offset in a log whose committed entries end at `end`.
    fn status(self, current: EntryId, end: i64, timeline: Option<Timeline>) -> EntryStatus {
        let has_other_epoch = self.epoch.zip(current.epoch).is_some_and(|(then, now)| then != now);
        if timeline.is_some_and(|it| (it.parent_end..it.zxid).contains(&self.offset)) {
            EntryStatus::Abandoned
        } else if self.offset >= end || has_other_epoch {
            EntryStatus::Reverted
        } else {
            EntryStatus::Kept
        }
    }
}

impl Ensemble {
    /// The ID of the committed entry at `offset`.
    pub fn entry_id(&self, offset: i64) -> EntryId {
        EntryId { offset, epoch: self.core.log.epoch_history().epoch_of(offset).map(|it| (it.epoch, it.id)) }
    }

    /// Whether the log continues from an entry that an earlier process saw. The node must have caught up with the leader.
    pub fn entry_status(&self, entry: EntryId) -> EntryStatus {
        entry.status(self.entry_id(entry.offset), self.core.log.end(), self.timeline())
    }

    /// Abandons the log for the timeline that begins at `zxid` in `epoch`, which the node at `peer` serves. The node then fails with
    /// [`Ensemble::must_restart`]. Returns false and changes nothing unless this node is the only voter.
    pub fn abandon_timeline(&self, zxid: i64, epoch: i32, peer: &Address) -> bool {
        let core = &self.core;
        // Under the quorum lock, no voter can be added before the decision is durable.
        let turn = core.replica.turn(&core.log);
        let voters = turn.quorum().voters();
        if voters.len() != 1 || !voters.contains(core.replica.own()) {
            return false;
        }
        let recorded = core.log.abandon_for_timeline(LogOffset::new(zxid, epoch), peer.to_string());
        core.stop();
        drop(turn);
        base::mark!("ensemble.separate_timeline_abandoned");
        let cause =
            format!("the node at {peer} serves another timeline of this cluster, which takes precedence");
        core.fail(match recorded {
            Ok(()) => format!("{cause}; this node restarts, sets its log aside and fetches that timeline"),
            Err(error) => format!("{cause}, and the log cannot be set aside: {error}"),
        });
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::timeline::TimelineCause;

    #[test]
    fn an_entry_is_lost_only_on_evidence() {
        let entry = |epoch| EntryId { offset: 50, epoch };
        let seen = entry(Some((3, 7)));
        assert_eq!(seen.status(seen, 51, None), EntryStatus::Kept);
        assert_eq!(seen.status(entry(None), 900, None), EntryStatus::Kept);
        assert_eq!(entry(None).status(seen, 900, None), EntryStatus::Kept);
        assert_eq!(seen.status(seen, 50, None), EntryStatus::Reverted);
        assert_eq!(seen.status(entry(Some((4, 9))), 900, None), EntryStatus::Reverted);
        assert_eq!(seen.status(entry(Some((3, 9))), 900, None), EntryStatus::Reverted, "elected twice");
        let cause = TimelineCause::Recover;
        let timeline = |parent_end| {
            Some(Timeline { zxid: 800, epoch: 200, epoch_margin: 100, parent_end, time_ms: 0, cause })
        };
        assert_eq!(seen.status(entry(None), 900, timeline(50)), EntryStatus::Abandoned);
        assert_eq!(seen.status(seen, 900, timeline(51)), EntryStatus::Kept);
    }
}
