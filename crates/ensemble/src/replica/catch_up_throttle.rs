//! Throttles a node that is far behind, so that its catch-up does not slow down client writes.
//!
//! An unthrottled catch-up saturates a core and the disk, which nodes may share. The node therefore pauses
//! after each fetch for a quarter of the processing time, but only while the others write and while it
//! catches up at least twice as fast as they do.
//!
//! Invariants: a node that is needed for the majority never pauses, because the others cannot be ahead of it.
//! A pause is much shorter than the request and fetch timeouts. A node without a recent successful fetch delays no response.
use crate::replica::Replica;
use std::time::Duration;
use tokio::sync::watch;

/// The maximum duration of a pause, and of a wait for the tree.
const PAUSE_MAX_MS: u64 = 200;

/// Both are also limited to this fraction of `controller.quorum.fetch.timeout.ms` and `controller.quorum.request.timeout.ms`.
const TIMEOUT_SHARE: u64 = 8;

/// A node pauses for this fraction of the time that it worked.
const PAUSE_SHARE: u64 = 4;

/// The full pause applies when the cluster writes this fraction of what this node fetches in the same time. Below that, the pause
/// is proportional.
const FULL_THROTTLE_SHARE: u64 = 8;

/// The node pauses only if it fetches at least this many entries for each one that the cluster writes meanwhile.
const GAIN_MIN: u64 = 2;

/// A completed fetch.
#[derive(Clone, Copy)]
pub(crate) struct FetchProgress {
    /// This node's log end offset when it sent the fetch.
    pub(crate) end: i64,
    /// The number of entries received.
    pub(crate) entries: u64,
    /// The leader's high watermark.
    pub(crate) high_watermark: i64,
}

/// The state kept between fetches.
#[derive(Default)]
pub(crate) struct CatchUpThrottle {
    /// When the last response was processed, in monotonic milliseconds, and its high watermark; `None` unless this node is far
    /// behind.
    last: Option<(u64, i64)>,
}

impl CatchUpThrottle {
    /// Whether the last fetch returned entries far below the high watermark.
    pub(crate) fn is_far_behind(&self) -> bool {
        self.last.is_some()
    }

    /// How many milliseconds to pause before processing a response. `now_ms` is monotonic.
    fn pause_ms(&mut self, progress: FetchProgress, far_behind: u64, now_ms: u64) -> u64 {
        let FetchProgress { end, entries, high_watermark } = progress;
        let behind = u64::try_from(high_watermark.saturating_sub(end)).unwrap_or(0);
        if behind < far_behind || entries == 0 {
            self.last = None;
            return 0;
        }
        let last = self.last.replace((now_ms, high_watermark));
        let Some((resumed_ms, watermark)) = last else { return 0 };
        let written = u64::try_from(high_watermark.saturating_sub(watermark)).unwrap_or(0);
        if written.saturating_mul(GAIN_MIN) > entries {
            return 0;
        }
        let worked = now_ms.saturating_sub(resumed_ms);
        let impact = worked.saturating_mul(written).saturating_mul(FULL_THROTTLE_SHARE) / entries;
        (impact.min(worked) / PAUSE_SHARE).min(PAUSE_MAX_MS)
    }
}

impl Replica {
    /// Whether this node's last fetch returned entries far below the high watermark.
    pub(crate) fn is_far_behind(&self) -> bool {
        self.pace.lock().is_far_behind()
    }

    /// Whether this node's last successful fetch was within this time.
    fn has_contact_within(&self, limit_ms: u64) -> bool {
        let now_ms = self.world.clock.monotonic_ms();
        self.last_contact(now_ms).is_some_and(|contact_ms| now_ms.saturating_sub(contact_ms) < limit_ms)
    }

    /// Delays processing of a fetch response until the tree has caught up with the log, as reported by `applied`, and the pause
    /// for live writes is over.
    pub(super) async fn throttle(
        &self,
        progress: FetchProgress,
        applied: impl FnOnce() -> watch::Receiver<i64>,
    ) {
        let timeout_ms = self.cluster.fetch_timeout_ms.min(self.cluster.request_timeout_ms);
        let longest_ms = PAUSE_MAX_MS.min(timeout_ms / TIMEOUT_SHARE);
        let behind = progress.high_watermark.saturating_sub(progress.end);
        let clock = &self.world.clock;
        // After a lost pre-vote, the quorum waits only briefly for a response. It would discard every delayed one.
        let may_delay = u64::try_from(behind).is_ok_and(|behind| behind >= self.far_behind)
            && self.has_contact_within(timeout_ms / 2);
        if may_delay {
            let mut applied = applied();
            let caught_up = applied.wait_for(|applied| *applied >= progress.end);
            // A tree that is blocked on something else must not stall the log.
            let _late = tokio::time::timeout(Duration::from_millis(longest_ms), caught_up).await;
        }
        let rest = self.pace.lock().pause_ms(progress, self.far_behind, clock.monotonic_ms());
        if rest == 0 || !may_delay {
            return;
        }
        tokio::time::sleep(Duration::from_millis(rest.min(longest_ms))).await;
        if let Some((resumed_ms, _)) = &mut self.pace.lock().last {
            *resumed_ms = clock.monotonic_ms();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const FAR: u64 = 1_000;

    fn fetch_progress(end: i64, entries: u64, high_watermark: i64) -> FetchProgress {
        FetchProgress { end, entries, high_watermark }
    }

    #[test]
    fn a_node_pauses_for_a_quarter_of_its_time_while_the_cluster_writes() {
        let mut pace = CatchUpThrottle::default();
        assert_eq!(pace.pause_ms(fetch_progress(0, 100, 10_000), FAR, 5_000), 0, "nothing was done yet");
        assert_eq!(pace.pause_ms(fetch_progress(100, 100, 10_020), FAR, 5_080), 20);
        assert!(pace.is_far_behind());
        assert_eq!(
            pace.pause_ms(fetch_progress(200, 100, 10_040), FAR, 15_000),
            PAUSE_MAX_MS,
            "no rest is long"
        );
    }

    #[test]
    fn no_pause_when_the_cluster_writes_little_or_nothing() {
        let mut pace = CatchUpThrottle::default();
        pace.pause_ms(fetch_progress(0, 1_000, 10_000), FAR, 0);
        assert_eq!(pace.pause_ms(fetch_progress(1_000, 1_000, 10_000), FAR, 100), 0);
        let for_a_few = pace.pause_ms(fetch_progress(2_000, 1_000, 10_050), FAR, 200);
        assert_eq!(for_a_few, 10, "others write a twentieth of what comes, which is 0.4 of what is felt");
    }

    #[test]
    fn no_pause_when_the_node_would_barely_catch_up() {
        let mut pace = CatchUpThrottle::default();
        pace.pause_ms(fetch_progress(0, 100, 10_000), FAR, 0);
        assert_eq!(pace.pause_ms(fetch_progress(100, 100, 10_060), FAR, 80), 0);
        assert_eq!(pace.pause_ms(fetch_progress(200, 100, 10_110), FAR, 160), 20);
    }

    #[test]
    fn a_node_that_is_needed_or_nearly_caught_up_never_pauses() {
        let mut pace = CatchUpThrottle::default();
        pace.pause_ms(fetch_progress(0, 100, 10_000), FAR, 0);
        assert_eq!(pace.pause_ms(fetch_progress(9_001, 100, 10_000), FAR, 50), 0, "less than far behind");
        assert!(!pace.is_far_behind());
        assert_eq!(pace.pause_ms(fetch_progress(9_101, 100, 10_110), FAR, 100), 0);
        assert_eq!(
            pace.pause_ms(fetch_progress(20_000, 100, 10_110), FAR, 150),
            0,
            "others are behind this node"
        );
        assert_eq!(
            pace.pause_ms(fetch_progress(0, 100, 50_000), FAR, 200),
            0,
            "what went before counts no more"
        );
    }
}
