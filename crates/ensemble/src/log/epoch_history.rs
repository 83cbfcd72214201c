//! The recent epochs of a znode log, by which two logs are compared without reading them.
//!
//! The quorum assumes that an epoch and an offset identify an entry. After a disk was reverted, an epoch can be elected a second time. Each
//! epoch therefore also has an ID: the CRC of its first batch, which contains the leader and the time. Snapshots carry the history, so
//! it reaches back beyond the start of the log.
//!
//! Invariants: epochs and offsets rise, and no epoch after the first one is missing. The history can be empty, or begin at any epoch.
//! Tested in `crates/ensemble/tests/suite/timelines.rs`.
use crate::timeline::Timeline;
use quorum::LogOffset;
use std::fmt;

/// How many epochs are kept.
const EPOCHS_MAX: usize = 100;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct EpochStart {
    pub(crate) epoch: i32,
    /// Where the previous epoch ends.
    pub(crate) offset: i64,
    pub(crate) id: u32,
}

impl From<&Timeline> for EpochStart {
    /// The first epoch of a timeline includes the offsets that it skips.
    fn from(timeline: &Timeline) -> EpochStart {
        EpochStart { epoch: timeline.epoch, offset: timeline.parent_end, id: timeline.zxid as u32 }
    }
}

/// The most recent epochs, oldest first.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct EpochHistory(Vec<EpochStart>);

/// The description of its log that a follower sends to the leader.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct LogIdentity {
    pub(crate) epochs: EpochHistory,
    /// The CRC of the last batch, unless a snapshot has replaced it.
    pub(crate) last_crc: Option<u32>,
}

/// Where a follower's log stops being a prefix of the leader's.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Divergence {
    /// The follower must remove at least the entries from this offset on.
    pub(crate) offset: i64,
    /// Whether the logs use one epoch for different entries, which no crash can cause.
    pub(crate) is_fork: bool,
}

impl EpochHistory {
    /// Adds an epoch, unless it is not later than the last one.
    pub(crate) fn push(&mut self, start: EpochStart) {
        if self.0.last().is_none_or(|last| last.epoch < start.epoch && last.offset <= start.offset) {
            self.0.push(start);
        }
        if self.0.len() > EPOCHS_MAX {
            self.0.remove(0);
        }
    }

    /// The history of the log up to `end`.
    pub(crate) fn before(&self, end: i64) -> EpochHistory {
        EpochHistory(self.iter().filter(|start| start.offset < end).collect())
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = EpochStart> {
        self.0.iter().copied()
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Where an epoch starts.
    pub(crate) fn start_of(&self, epoch: i32) -> Option<i64> {
        self.iter().find(|start| start.epoch == epoch).map(|start| start.offset)
    }

    /// The position of a log that ends at `offset`; the empty log if the epoch is unknown.
    pub(crate) fn position_at(&self, offset: i64) -> LogOffset {
        let last = self.0.iter().rfind(|start| start.offset < offset);
        last.map_or(LogOffset::default(), |start| LogOffset::new(offset, start.epoch))
    }

    /// The epoch of the entry at `offset`, if the history reaches back to it.
    pub(crate) fn epoch_of(&self, offset: i64) -> Option<EpochStart> {
        self.0.iter().rfind(|start| start.offset <= offset).copied()
    }

    /// Whether an epoch that starts at this offset would be listed.
    fn covers(&self, offset: i64) -> bool {
        self.0.first().is_some_and(|first| first.offset <= offset)
    }

    /// Whether this log is known not to share a single entry with the other one.
    pub(crate) fn is_unrelated_to(&self, other: &EpochHistory) -> bool {
        self.covers(0) && !other.is_empty() && !other.iter().any(|start| self.0.contains(&start))
    }

    /// Compares a leader's history with that of a follower whose log ends at `end`. `None` if nothing contradicts a prefix.
    pub(crate) fn divergence(&self, follower: &EpochHistory, end: LogOffset) -> Option<Divergence> {
        let unknown_here = follower.iter().filter(|it| self.covers(it.offset) && !self.0.contains(it));
        let unknown_there = self
            .iter()
            .filter(|it| !follower.0.contains(it) && (follower.covers(it.offset) || it.epoch > end.epoch));
        let is_reused = |theirs: &EpochStart| self.iter().any(|it| it.epoch == theirs.epoch && it != *theirs);
        let reused = follower.iter().find(is_reused);
        let offset = unknown_here.chain(unknown_there).chain(reused).map(|start| start.offset).min()?;
        (offset < end.offset).then_some(Divergence { offset: offset.max(0), is_fork: reused.is_some() })
    }

    /// Parses the output of [`fmt::Display`].
    pub(crate) fn parse(text: &str) -> Option<EpochHistory> {
        let start = |text: &str| {
            let (epoch, rest) = text.split_once(':')?;
            let (offset, id) = rest.split_once(':')?;
            let id = u32::from_str_radix(id, 16).ok()?;
            Some(EpochStart { epoch: epoch.parse().ok()?, offset: offset.parse().ok()?, id })
        };
        text.split_terminator(',').map(start).collect()
    }
}

impl FromIterator<EpochStart> for EpochHistory {
    fn from_iter<I: IntoIterator<Item = EpochStart>>(starts: I) -> EpochHistory {
        let mut history = EpochHistory::default();
        starts.into_iter().for_each(|start| history.push(start));
        history
    }
}

impl fmt::Display for EpochHistory {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.iter().try_for_each(|EpochStart { epoch, offset, id }| write!(f, "{epoch}:{offset}:{id:x},"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn compare(leader: &str, follower: &str, end: (i64, i32)) -> Option<(i64, bool)> {
        let (leader, follower) =
            (EpochHistory::parse(leader).unwrap(), EpochHistory::parse(follower).unwrap());
        leader.divergence(&follower, LogOffset::new(end.0, end.1)).map(|it| (it.offset, it.is_fork))
    }

    #[test]
    fn a_prefix_does_not_diverge_whatever_the_histories_have_forgotten() {
        for follower in ["", "2:10:b", "1:0:a,2:10:b"] {
            for leader in ["", "4:20:c", "2:10:b,4:20:c", "1:0:a,2:10:b,4:20:c"] {
                assert_eq!(compare(leader, follower, (15, 2)), None, "{leader} {follower}");
                assert_eq!(compare(leader, follower, (20, 2)), None, "{leader} {follower}");
            }
        }
    }

    #[test]
    fn a_tail_that_the_leader_lacks_is_no_fork() {
        assert_eq!(compare("1:0:a,4:20:c", "1:0:a", (25, 1)), Some((20, false)));
        assert_eq!(compare("4:20:c", "", (25, 1)), Some((20, false)));
        assert_eq!(compare("1:0:a,4:20:c", "1:0:a,3:12:b", (13, 3)), Some((12, false)));
        assert_eq!(compare("1:0:a,2:9:d,4:20:c", "1:0:a,3:12:b", (13, 3)), Some((9, false)));
    }

    #[test]
    fn an_epoch_that_was_elected_twice_is_a_fork() {
        assert_eq!(compare("1:0:a,2:10:b", "1:0:a,2:10:f", (15, 2)), Some((10, true)));
        assert_eq!(compare("1:0:a,2:8:b,3:30:c", "1:0:a,2:10:f", (15, 2)), Some((8, true)));
        assert_eq!(compare("2:40:b", "2:10:f", (15, 2)), Some((10, true)));
    }

    #[test]
    fn the_history_is_bounded_and_survives_its_text() {
        let start = |epoch: i32| EpochStart { epoch, offset: i64::from(epoch) * 3, id: epoch as u32 * 77 };
        let history: EpochHistory = (1..=150).map(start).collect();
        assert_eq!((history.iter().count(), history.iter().next()), (EPOCHS_MAX, Some(start(51))));
        assert_eq!(EpochHistory::parse(&history.to_string()), Some(history.clone()));
        assert_eq!(history.position_at(300), LogOffset::new(300, 99));
        assert_eq!(history.before(300).iter().last(), Some(start(99)));
    }
}
