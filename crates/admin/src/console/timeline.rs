//! The last hour of samples, for the console's charts.
//!
//! Invariants: it holds at most 3 MiB, regardless of the size of the cluster. An unknown value is null, never 0.
use base::Mutex;
use serde_json::{Value, json};
use std::collections::VecDeque;
use std::hash::{BuildHasher, RandomState};

pub(super) const INTERVAL_MS: u64 = 10_000;
const RETENTION_MS: u64 = 3_600_000;
const SAMPLES_MAX: usize = (RETENTION_MS / INTERVAL_MS) as usize + 1;
/// The pairs of group and topic per sample. Those with the highest lag are kept.
const LAGS_MAX: usize = 500;

#[derive(Default)]
pub(super) struct Sample {
    /// Monotonic time.
    pub(super) time_ms: u64,
    pub(super) transaction_rate: Option<f64>,
    pub(super) record_rate: Option<f64>,
    pub(super) under_replicated: Option<usize>,
    /// `None` unless the lag of every group is known.
    pub(super) total_lag: Option<i64>,
    /// Lag by [`Timeline::key`].
    pub(super) lags: Vec<(u64, i64)>,
}

impl Sample {
    fn lag(&self, keys: &[u64]) -> Option<i64> {
        // If the stored values add up to the total, all others are 0.
        let default = (self.total_lag == Some(self.lags.iter().map(|it| it.1).sum())).then_some(0);
        let find =
            |key| self.lags.binary_search_by_key(key, |it| it.0).map_or(default, |at| Some(self.lags[at].1));
        keys.iter().map(find).sum::<Option<i64>>().filter(|_| !keys.is_empty())
    }
}

#[derive(Default)]
pub(super) struct Timeline {
    samples: Mutex<VecDeque<Sample>>,
    hasher: RandomState,
}

impl Timeline {
    /// Names are hashed, so that their length does not affect memory use.
    pub(super) fn key(&self, group: &str, topic: &str) -> u64 {
        self.hasher.hash_one((group, topic))
    }

    pub(super) fn push(&self, mut sample: Sample) {
        sample.lags.sort_unstable_by_key(|(key, lag)| (std::cmp::Reverse(*lag), *key));
        sample.lags = sample.lags.iter().take(LAGS_MAX).copied().collect();
        sample.lags.sort_unstable();
        let mut samples = self.samples.lock();
        while samples.len() >= SAMPLES_MAX
            || samples.front().is_some_and(|it| it.time_ms + RETENTION_MS < sample.time_ms)
        {
            samples.pop_front();
        }
        samples.push_back(sample);
    }

    /// Pairs of age in milliseconds and value, oldest first.
    pub(super) fn series<T: Into<Value>>(&self, now_ms: u64, value: impl Fn(&Sample) -> T) -> Value {
        let point = |sample: &Sample| json!([now_ms.saturating_sub(sample.time_ms), value(sample).into()]);
        self.samples.lock().iter().map(point).collect()
    }

    /// The lag of a group on these topics. The caller passes only what the user may describe.
    pub(super) fn group_lag<'a>(
        &self,
        now_ms: u64,
        group: &str,
        topics: impl Iterator<Item = &'a str>,
    ) -> Value {
        let keys: Vec<u64> = topics.map(|topic| self.key(group, topic)).collect();
        self.series(now_ms, |sample| sample.lag(&keys))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_hour_of_the_highest_lags_is_kept_in_bounded_memory() {
        let timeline = Timeline::default();
        let lags: Vec<_> = (0..600).map(|lag| (timeline.key(&format!("g{lag}"), "t"), lag)).collect();
        for time_ms in (0..=400).map(|step| step * INTERVAL_MS) {
            timeline.push(Sample {
                time_ms,
                total_lag: Some((0..600).sum()),
                lags: lags.clone(),
                ..Sample::default()
            });
        }
        let oldest = |group| timeline.group_lag(400 * INTERVAL_MS, group, ["t"].into_iter())[0].clone();
        assert_eq!([oldest("g599"), oldest("g1")], [json!([RETENTION_MS, 599]), json!([RETENTION_MS, null])]);
        let size = |sample: &Sample| size_of::<Sample>() + sample.lags.capacity() * size_of::<(u64, i64)>();
        assert!(timeline.samples.lock().iter().map(size).sum::<usize>() <= 3 << 20);
    }

    #[test]
    fn a_missing_group_has_no_lag_only_if_the_sample_is_complete() {
        let timeline = Timeline::default();
        for total_lag in [Some(7), None] {
            timeline.push(Sample { total_lag, lags: vec![(timeline.key("a", "t"), 7)], ..Sample::default() });
        }
        assert_eq!(timeline.group_lag(0, "b", ["t"].into_iter()), json!([[0, 0], [0, null]]));
    }
}
