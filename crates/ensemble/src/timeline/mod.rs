//! Timelines: when an operator continues from an older state, zxids and epochs jump past all that the abandoned history may have used.
//!
//! The older state does not know those numbers, so they are bounded by time: a cluster uses at most one epoch and a million zxids per
//! second on average. `begin` starts a timeline in the log of a stopped node, and `dated_zxid` bounds the zxids of a link's source.
//! See docs/internals/timelines.md.
//!
//! Invariants: for the same state, a later call of [`Timeline::next`] returns higher numbers. Two nodes that `begin` a timeline get
//! different first zxids if their IDs differ modulo 1,024.
mod ancestry;
mod begin;
mod dated_zxid;

pub use ancestry::{EntryId, EntryStatus};
pub(crate) use begin::begin;
pub use dated_zxid::DatedZxid;

use crate::ensemble::Ensemble;
use base::World;
use bytes::Bytes;
use serde::{Deserialize, Serialize};
use tree::Tree;

/// The znode that describes the current timeline. A cluster on its original timeline does not have it.
pub const TIMELINE_ZNODE: &str = "/zookeeper/timeline";

/// 2025-01-01, the time at which clock-based numbers are 0.
const ORIGIN_MS: i64 = 1_735_689_600_000;
/// A later clock, from the year 2085 on, is ignored. This leaves 247 million epochs.
const CLOCK_MS_MAX: i64 = 1_900_000_000_000;
/// The rate of the zxids that are derived from the clock.
const ZXIDS_PER_MS: i64 = 1_024;
/// More than a cluster writes. It is below [`ZXIDS_PER_MS`], so the clock eventually passes the bound of every state.
const USED_ZXIDS_PER_MS: i64 = 1_000;
/// The margin that covers bursts of elections, and clocks that differ.
const MARGIN_MS_MIN: i64 = Timeline::EPOCH_JUMP_MIN as i64 * 1_000;
/// One year. Data that seems to be older indicates a wrong clock.
const AGE_MS_MAX: i64 = 365 * 24 * 3_600_000;
/// The age that is assumed if the clock is wrong.
const ASSUMED_AGE_MS: i64 = 1_000_000_000;

/// Returns the znodes of a higher layer that change when a timeline begins, with their new data. They must exist.
pub type TimelineChanges = fn(&Tree, &Timeline) -> Vec<(String, Bytes)>;

/// Why a timeline began.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum TimelineCause {
    /// `zoolog recover`.
    Recover,
    /// `zoolog recover --restored`.
    RestoredDirectories,
    /// A start from a snapshot file.
    SnapshotFile,
    /// The file `accept-loss-at-...`.
    AcceptedLoss,
    /// `zoolog import --from-bucket`.
    BucketImport,
    /// A cause that only a newer version knows.
    #[serde(other)]
    Unknown,
}

/// The highest numbers that the older state knows of.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Used {
    /// The highest epoch.
    pub epoch: i32,
    /// The offset after the highest zxid.
    pub end: i64,
    /// When the state was last written, in milliseconds since 1970.
    pub written_ms: i64,
}

/// The content of [`TIMELINE_ZNODE`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Timeline {
    /// Its first zxid, which also identifies it.
    pub zxid: i64,
    /// Its first epoch: of the quorum, and at least of the controller and of every partition.
    pub epoch: i32,
    /// How many elections the abandoned history may have had.
    pub epoch_margin: i32,
    /// The offset up to which it shares the log of the previous timeline.
    pub parent_end: i64,
    /// When it began, in milliseconds since 1970.
    pub time_ms: i64,
    /// Why it began.
    pub cause: TimelineCause,
}

/// The numbers have no room for another timeline.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("epoch {} or offset {} is too high to begin a new timeline", .0.epoch, .0.end)]
pub struct NumbersExhausted(Used);

impl Timeline {
    /// The least by which an epoch rises when a timeline begins.
    pub const EPOCH_JUMP_MIN: i32 = 100;

    /// The lead with which a restore passes a failover that the backup does not know of.
    pub const LEAD_MINUTES_PER_FAILOVER: u16 = 35;

    /// The timeline that continues a state from now on.
    ///
    /// # Errors
    /// The numbers of the state are too close to their maximum.
    pub fn next(world: &World, used: Used, cause: TimelineCause) -> Result<Timeline, NumbersExhausted> {
        Timeline::at(world.clock.wall_ms(), world.random.u64(), used, cause)
    }

    /// The first zxid equals `slot` modulo [`ZXIDS_PER_MS`], which distinguishes the timelines that begin in one millisecond.
    fn at(time_ms: i64, slot: u64, used: Used, cause: TimelineCause) -> Result<Timeline, NumbersExhausted> {
        let (clock_ms, margin_ms) = (clock_ms(time_ms), margin_ms(time_ms, used.written_ms));
        let epoch_margin = (margin_ms / 1_000) as i32;
        let bound = DatedZxid { zxid: used.end, time_ms: used.written_ms }.bound(time_ms);
        let zxid = (bound / ZXIDS_PER_MS + 1).max(clock_ms).checked_mul(ZXIDS_PER_MS);
        let (zxid, epoch) = zxid.zip(used.epoch.checked_add(epoch_margin)).ok_or(NumbersExhausted(used))?;
        Ok(Timeline {
            zxid: zxid + (slot % ZXIDS_PER_MS as u64) as i64,
            epoch: epoch.max((clock_ms / 1_000) as i32),
            epoch_margin,
            parent_end: used.end,
            time_ms,
            cause,
        })
    }

    /// Raises the first zxid by as much as the clock does in that time. Timelines with the same lead keep their order and their slots.
    fn with_lead(self, minutes: u16) -> Timeline {
        Timeline { zxid: self.zxid.saturating_add(i64::from(minutes) * 60_000 * ZXIDS_PER_MS), ..self }
    }

    /// The epoch in this timeline of a partition or controller that had epoch `used` in the older state.
    pub fn epoch_after(&self, used: i32) -> i32 {
        self.epoch.max(used.saturating_add(self.epoch_margin))
    }

    /// The timeline of a tree; `None` for the original one.
    pub fn of(tree: &Tree) -> Option<Timeline> {
        Timeline::decode(tree.get(TIMELINE_ZNODE)?.data()?)
    }

    /// Reads the data of [`TIMELINE_ZNODE`].
    pub fn decode(data: &[u8]) -> Option<Timeline> {
        serde_json::from_slice(data).ok()
    }

    /// The data of [`TIMELINE_ZNODE`].
    pub fn encode(&self) -> Bytes {
        serde_json::to_vec(self).expect("a timeline consists of numbers and a name").into()
    }
}

/// An epoch above `used` and above all that an abandoned history can have reached by now. It repairs a single partition after a revert
/// that began no timeline.
pub fn epoch_after_revert(used: i32, time_ms: i64) -> i32 {
    used.saturating_add(Timeline::EPOCH_JUMP_MIN).max((clock_ms(time_ms) / 1_000) as i32)
}

/// The time since the origin; 0 for a clock that cannot be right.
fn clock_ms(time_ms: i64) -> i64 {
    Some(time_ms.saturating_sub(ORIGIN_MS)).filter(|it| (0..=CLOCK_MS_MAX).contains(it)).unwrap_or(0)
}

/// For how long the abandoned history may have continued.
fn margin_ms(time_ms: i64, written_ms: i64) -> i64 {
    match time_ms.saturating_sub(written_ms) {
        age_ms if (-MARGIN_MS_MIN..=AGE_MS_MAX).contains(&age_ms) => MARGIN_MS_MIN + age_ms.max(0),
        // Even a wrong clock advances, which separates two restores of the same state.
        _ => ASSUMED_AGE_MS + time_ms.rem_euclid(ASSUMED_AGE_MS),
    }
}

impl Ensemble {
    /// The current timeline; `None` for the original one. Takes the tree's read lock.
    pub fn timeline(&self) -> Option<Timeline> {
        Timeline::of(&self.core.state.read().tree)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const DAY_MS: i64 = 24 * 3_600_000;
    const NOW_MS: i64 = ORIGIN_MS + 700 * DAY_MS;

    fn next(time_ms: i64, used: Used) -> Timeline {
        Timeline::at(time_ms, 7, used, TimelineCause::Recover).unwrap()
    }

    #[test]
    fn a_second_restore_of_a_copy_passes_what_the_first_one_used() {
        let young = Used { epoch: 7, end: 5_000, written_ms: NOW_MS - DAY_MS };
        let ahead_of_clock = Used { epoch: 1 << 29, end: 1 << 55, ..young };
        let (unset_clock, far_future) = (DAY_MS, NOW_MS + 80 * 365 * DAY_MS);
        for used in [young, ahead_of_clock] {
            for time_ms in [NOW_MS, NOW_MS - 30 * DAY_MS, unset_clock, far_future] {
                let (first, second) = (next(time_ms, used), next(time_ms + 3_600_000, used));
                assert!(first.epoch >= used.epoch + 86_400 && first.zxid > used.end + (1 << 36), "{first:?}");
                assert!(second.epoch >= first.epoch + 3_600, "{first:?} {second:?}");
                assert!(second.zxid >= first.zxid + 3_600_000_000, "{first:?} {second:?}");
                assert!(second.epoch_after(1 << 30) >= first.epoch_after(1 << 30) + 3_600);
            }
        }
    }

    #[test]
    fn timelines_in_different_slots_differ_whatever_their_logs() {
        let begin = |slot, end| {
            let used = Used { epoch: 7, end, written_ms: NOW_MS };
            Timeline::at(NOW_MS, slot, used, TimelineCause::Recover).unwrap().zxid
        };
        for end in [5_000, 1 << 55] {
            assert!((0..2_048).all(|ahead| begin(1, end + ahead) != begin(3, end)));
        }
    }

    #[test]
    fn timelines_with_the_same_lead_keep_their_order_and_their_slot() {
        let used = Used { epoch: 7, end: 5_000, written_ms: NOW_MS - DAY_MS };
        let [first, second] = [NOW_MS, NOW_MS + 1].map(|time_ms| next(time_ms, used).with_lead(65));
        assert_eq!(first.zxid, next(NOW_MS + 65 * 60_000, used).zxid);
        assert!(second.zxid > first.zxid && second.zxid % ZXIDS_PER_MS == 7, "{second:?}");
    }

    #[test]
    fn an_old_copy_passes_timelines_that_it_does_not_know() {
        let old = Used { epoch: 7, end: 5_000, written_ms: NOW_MS - DAY_MS };
        let first = next(NOW_MS, old);
        let later = Used { epoch: first.epoch + 20, end: first.zxid + 9_000, written_ms: NOW_MS + DAY_MS };
        let second = next(NOW_MS + 2 * DAY_MS, later);
        let third = next(NOW_MS + 3 * DAY_MS, old);
        assert!(third.epoch >= second.epoch + 86_400 && third.zxid > second.zxid + (1 << 36));
    }

    #[test]
    fn a_daily_restore_for_fifty_years_does_not_exhaust_the_epochs() {
        let mut used = Used { epoch: 1, end: 1, written_ms: NOW_MS };
        for day in 1..=50 * 365 {
            let timeline = next(NOW_MS + day * DAY_MS, used);
            assert!(timeline.epoch > used.epoch && timeline.zxid < 1 << 53);
            used = Used {
                epoch: timeline.epoch + 50,
                end: timeline.zxid + 1_000_000,
                written_ms: timeline.time_ms,
            };
        }
        let exhausted = Used { epoch: i32::MAX - 1, ..used };
        assert!(Timeline::at(NOW_MS, 0, exhausted, TimelineCause::Recover).is_err());
    }
}
