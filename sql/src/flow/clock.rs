//! The watermark: the delay before the newest event time of the partition that is furthest behind.
//!
//! A partition without rows for the idle timeout borrows the newest time of the others, but only after it has been read up to a high
//! watermark that was fetched after that time was seen. So an open transaction or a backlog holds the watermark back.
//! Invariant: the watermark never decreases, even across restarts.
use super::Settings;
use super::feed::{Feed, Partition};
use datafusion::arrow::array::{ArrayRef, AsArray as _};
use datafusion::arrow::datatypes::TimestampMillisecondType;
use datafusion::arrow::temporal_conversions::timestamp_ms_to_datetime;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use tokio::time::Instant;

/// How long no partition is idle after a leader or ISR change: the default `delivery.timeout.ms`, for which producers retry.
const RECOVERY_MS: i64 = 120_000;

/// The part of the clock that is in the state topic.
#[derive(Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
struct State {
    watermark: i64,
    /// The newest event time of all partitions.
    newest: i64,
    /// See [`Feed::leadership`]. It is stored because a failure often moves the job too.
    #[serde(default)]
    leadership: (usize, u32),
    /// The wall-clock time until which producers may still be retrying.
    #[serde(default)]
    recovering_until: i64,
}

/// The progress of one scan in one partition.
struct Progress {
    newest: i64,
    active: Instant,
    /// While it is silent: a high watermark, and the time that it may borrow once it has been read that far.
    probe: Option<(i64, i64)>,
    borrowed: Option<i64>,
}

impl Progress {
    fn time(&self) -> i64 {
        self.borrowed.unwrap_or(self.newest)
    }

    fn wake(&mut self) {
        (self.active, self.probe, self.borrowed) = (Instant::now(), None, None);
    }
}

pub(super) struct Clock {
    settings: Settings,
    /// Each scan that has an event time, with its input topic. A union is one scan with several.
    scans: BTreeSet<(usize, usize)>,
    state: State,
    stored: State,
    progress: BTreeMap<(Partition, usize), Progress>,
}

fn format(ms: i64) -> String {
    timestamp_ms_to_datetime(ms).map_or_else(|| ms.to_string(), |it| format!("{it:?}Z"))
}

impl Clock {
    pub(super) fn new(settings: Settings, scans: BTreeSet<(usize, usize)>) -> Clock {
        let state = State { watermark: i64::MIN, newest: i64::MIN, leadership: (0, 0), recovering_until: 0 };
        Clock { settings, scans, state, stored: state, progress: BTreeMap::new() }
    }

    pub(super) fn restore(&mut self, value: &[u8]) -> Result<(), &'static str> {
        self.state = serde_json::from_slice(value).map_err(|_| "the stored watermark is invalid")?;
        self.stored = self.state;
        Ok(())
    }

    pub(super) fn event_times(&self, partition: Partition) -> Vec<(usize, i64)> {
        let scans = self.progress.range((partition, 0)..=(partition, usize::MAX));
        scans.filter(|(_, it)| it.newest > i64::MIN).map(|((_, scan), it)| (*scan, it.newest)).collect()
    }

    pub(super) fn restore_event_times(&mut self, partition: Partition, times: &[(usize, i64)]) {
        for &(scan, newest) in times {
            if self.scans.contains(&(scan, partition.0)) {
                self.progress(partition, scan).newest = newest;
            }
        }
    }

    pub(super) fn watermark(&self) -> i64 {
        self.state.watermark
    }

    fn progress(&mut self, partition: Partition, scan: usize) -> &mut Progress {
        let new = || Progress { newest: i64::MIN, active: Instant::now(), probe: None, borrowed: None };
        self.progress.entry((partition, scan)).or_insert_with(new)
    }

    /// Records the event times of rows.
    pub(super) fn observe(&mut self, partition: Partition, scan: usize, times: &ArrayRef, now: i64) {
        let (times, limit) =
            (times.as_primitive::<TimestampMillisecondType>(), now + self.settings.max_clock_skew_ms);
        let mut newest = datafusion::arrow::compute::max(times);
        if let Some(future) = newest.filter(|it| *it > limit) {
            rows::warnings::warn("future", "", || {
                format!(
                    "event times beyond max_clock_skew, such as {}, do not advance the watermark",
                    format(future)
                )
            });
            newest = times.iter().flatten().filter(|it| *it <= limit).max();
        }
        let Some(newest) = newest else { return };
        self.state.newest = self.state.newest.max(newest);
        let progress = self.progress(partition, scan);
        progress.newest = progress.newest.max(newest);
        progress.wake();
    }

    /// Restarts the idle timeout of a partition.
    pub(super) fn wake(&mut self, partition: Partition) {
        self.progress.range_mut((partition, 0)..=(partition, usize::MAX)).for_each(|(_, it)| it.wake());
    }

    /// Advances the watermark. `last_deadline` is the end of the last window that the wall clock has passed.
    /// Returns the state record if it has changed.
    pub(super) fn advance(&mut self, feed: &Feed, now: i64, last_deadline: Option<i64>) -> Option<Vec<u8>> {
        let former = std::mem::replace(&mut self.state.leadership, feed.leadership());
        if former.0 == feed.leadership().0 && former != feed.leadership() {
            self.state.recovering_until = now + RECOVERY_MS;
        }
        let (newest, timeout, may_idle) =
            (self.state.newest, self.settings.idle_timeout, now >= self.state.recovering_until);
        let mut is_quiet = true;
        for (scan, input) in self.scans.clone() {
            for (&partition, &position) in feed.positions().iter().filter(|(it, _)| it.0 == input) {
                let progress = self.progress(partition, scan);
                if !feed.is_healthy() {
                    progress.wake();
                }
                if may_idle && progress.active.elapsed() >= timeout {
                    progress.probe.get_or_insert((feed.high_watermark(partition), newest));
                }
                let confirmed = progress.probe.take_if(|(end, _)| position >= *end);
                progress.borrowed = confirmed.map(|(_, time)| time).or(progress.borrowed);
                is_quiet &= confirmed.is_some();
            }
        }
        let time = self.progress.values().map(Progress::time).min().unwrap_or(i64::MIN);
        let forced = last_deadline
            .filter(|_| is_quiet && self.settings.closes_when_idle == Some(true))
            .unwrap_or(i64::MIN);
        self.state.watermark =
            self.state.watermark.max(time.saturating_sub(self.settings.delay_ms)).max(forced);
        let has_changed = std::mem::replace(&mut self.stored, self.state) != self.state;
        serde_json::to_vec(&self.state).ok().filter(|_| has_changed)
    }

    /// The partition that holds the watermark back, unless all are idle.
    pub(super) fn slowest(&self) -> Option<Partition> {
        let active = self.progress.iter().filter(|(_, it)| it.borrowed.is_none() || it.probe.is_some());
        active.min_by_key(|(_, it)| it.time()).map(|((partition, _), _)| *partition)
    }

    /// What the job needs for its watermark to reach a deadline. `purpose` is what happens then.
    pub(super) fn awaited(&self, deadline: i64, feed: &Feed, now: i64, purpose: &str) -> String {
        let needed =
            format!("a record at {} or later", format(deadline.saturating_add(self.settings.delay_ms)));
        let Some(partition) = self.slowest() else {
            return format!("{needed} to {purpose}; all partitions are idle");
        };
        let name = feed.name(partition);
        if feed.positions()[&partition] < feed.high_watermark(partition) {
            format!("an open transaction or unread records in {name}")
        } else if !feed.is_healthy() || now < self.state.recovering_until {
            format!(
                "{needed} in {name}, whose producers may be retrying after a broker failure, to {purpose}"
            )
        } else {
            format!("{needed} in {name}, or its idle timeout, to {purpose}")
        }
    }
}
