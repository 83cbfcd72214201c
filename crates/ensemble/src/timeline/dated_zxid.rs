//! Bounds the zxids that a cluster can have issued since a known state, and chooses the zxids of a cluster that takes over from it.
//!
//! Invariant: a failover passes every timeline that the source can have begun, from its current state or from a backup.
//! docs/internals/timelines.md has the argument and its assumptions.
use super::{MARGIN_MS_MIN, Timeline, USED_ZXIDS_PER_MS, ZXIDS_PER_MS, clock_ms, margin_ms};
use serde::{Deserialize, Serialize};

/// How far a failover exceeds the known zxids, as time: 30 minutes. It covers the margins of 17 timelines, and one for the clocks.
const FAILOVER_JUMP_MS: i64 = 18 * MARGIN_MS_MIN;

/// A zxid, and a time at which a cluster had not passed it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DatedZxid {
    /// The zxid.
    pub zxid: i64,
    /// In milliseconds since 1970.
    pub time_ms: i64,
}

impl From<Timeline> for DatedZxid {
    fn from(timeline: Timeline) -> DatedZxid {
        DatedZxid { zxid: timeline.zxid, time_ms: timeline.time_ms }
    }
}

impl DatedZxid {
    /// The highest zxid that the cluster can have issued by now, unless its zxids have jumped since.
    pub(super) fn bound(self, now_ms: i64) -> i64 {
        self.zxid.saturating_add(margin_ms(now_ms, self.time_ms) * USED_ZXIDS_PER_MS)
    }

    /// The one of two from which a timeline would begin higher.
    pub fn furthest_ahead(
        left: Option<DatedZxid>,
        right: Option<DatedZxid>,
        now_ms: i64,
    ) -> Option<DatedZxid> {
        left.into_iter().chain(right).max_by_key(|it| it.bound(now_ms))
    }

    /// The zxid that a promotion must pass, if this is the end of the source's log.
    pub fn after_promotion(self, now_ms: i64) -> i64 {
        self.bound(now_ms).max(clock_ms(now_ms) * ZXIDS_PER_MS)
    }

    /// The zxid that a failover must pass, if this is the last known end of the source's log. `jump` is the earlier jump of the
    /// source's zxids that was furthest ahead of the clock. The source may have restored a backup of that time.
    pub fn after_failover(self, jump: Option<DatedZxid>, now_ms: i64) -> i64 {
        let known = DatedZxid::furthest_ahead(Some(self), jump, now_ms).unwrap_or(self);
        known.after_promotion(now_ms).saturating_add(FAILOVER_JUMP_MS * ZXIDS_PER_MS)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::timeline::{ORIGIN_MS, TimelineCause, Used};

    const HOUR_MS: i64 = 3_600_000;
    const NOW_MS: i64 = ORIGIN_MS + 700 * 24 * HOUR_MS;

    fn restore(state: DatedZxid, now_ms: i64) -> DatedZxid {
        let used = Used { epoch: 7, end: state.zxid, written_ms: state.time_ms };
        Timeline::at(now_ms, 1_023, used, TimelineCause::Recover).unwrap().into()
    }

    /// The state of a cluster after as many failovers at one time.
    fn after_failovers(count: usize) -> DatedZxid {
        let first = DatedZxid { zxid: 5_000, time_ms: NOW_MS };
        (0..count).fold(first, |state, _| DatedZxid { zxid: state.after_failover(None, NOW_MS), ..state })
    }

    #[test]
    fn a_failover_passes_timelines_that_were_not_copied() {
        for copied in [0, 1, 5].map(after_failovers) {
            let source = (0..17).fold(copied, |state, _| restore(state, NOW_MS + MARGIN_MS_MIN));
            assert!(copied.after_failover(None, NOW_MS) > source.zxid, "{copied:?} {source:?}");
        }
    }

    #[test]
    fn a_failover_passes_a_restore_of_a_backup_that_was_ahead_of_the_clock() {
        let backup = after_failovers(5);
        for hours in [1, 3, 24, 24 * 30, 24 * 400] {
            let now_ms = NOW_MS + hours * HOUR_MS;
            let copied = DatedZxid { zxid: backup.zxid + 9_000, time_ms: now_ms };
            assert!(copied.after_failover(Some(backup), now_ms) > restore(backup, now_ms).zxid, "{hours}");
        }
    }

    #[test]
    fn a_restore_passes_recent_failovers_only_with_a_lead() {
        let backup = DatedZxid { zxid: 5_000, time_ms: NOW_MS - HOUR_MS };
        let used = Used { epoch: 7, end: backup.zxid, written_ms: backup.time_ms };
        let timeline = Timeline::at(NOW_MS, 1, used, TimelineCause::RestoredDirectories).unwrap();
        for count in [1, 2, 5] {
            let issued = after_failovers(usize::from(count));
            assert!(timeline.zxid < issued.zxid);
            assert!(timeline.with_lead(count * Timeline::LEAD_MINUTES_PER_FAILOVER).zxid > issued.zxid);
        }
    }

    #[test]
    fn daily_failovers_do_not_move_further_ahead_of_the_clock() {
        let mut state = after_failovers(1);
        for day in 1..=1_000 {
            let time_ms = NOW_MS + day * 24 * HOUR_MS;
            let zxid = DatedZxid { time_ms, ..state }.after_failover(Some(state), time_ms);
            assert_eq!(zxid / ZXIDS_PER_MS - clock_ms(time_ms), FAILOVER_JUMP_MS);
            state = DatedZxid { zxid, time_ms };
        }
    }
}
