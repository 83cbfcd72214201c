//! Chooses how many fetches a follower keeps in flight, from the round-trip time to its leader.
//!
//! A sample is the duration of a fetch minus the time for which the leader held it, so it includes proxies. Queuing only lengthens
//! samples. The estimate therefore falls with one short sample, and rises only after a series of long ones.

/// The maximum number of fetches in flight.
pub const FETCH_WINDOW_MAX: usize = 64;
/// Below this round-trip time, the larger batches of a single fetch save more than pipelining does.
const PIPELINED_FROM_US: u64 = 450;
/// The window has one fetch for each such part of the round trip.
const ROUND_TRIP_US_PER_FETCH: u64 = 125;
/// The minimum length of a series.
const SERIES_SAMPLES: u32 = 8;
const SERIES_US: u64 = 1_000_000;
/// After a longer wait, the drift between the two clocks could exceed the round-trip time.
const HELD_US_MAX: u64 = 1_000_000;
/// The transfer rate that is assumed, so that large responses do not count as distance.
const BYTES_PER_US: u64 = 100;
const INTERVAL_MS_MAX: u64 = 10;

/// The estimated round-trip time to a leader.
#[derive(Clone, Copy, Debug, Default)]
pub struct RoundTrip {
    /// 0 while it is below [`PIPELINED_FROM_US`].
    estimate_us: u64,
    series: Option<Series>,
}

/// Consecutive samples that are well above the estimate.
#[derive(Clone, Copy, Debug)]
struct Series {
    begun_us: u64,
    samples: u32,
    shortest_us: u64,
}

impl RoundTrip {
    /// Records a response with `bytes` of records. `held_us` is negative if the leader does not support pipelining.
    pub fn record(&mut self, sent_us: u64, received_us: u64, held_us: i64, bytes: usize) {
        let Ok(held_us) = u64::try_from(held_us) else {
            *self = RoundTrip::default();
            return;
        };
        if held_us > HELD_US_MAX {
            return;
        }
        let sample_us = received_us.saturating_sub(sent_us + held_us);
        if sample_us < self.estimate_us * 2 / 3 {
            self.estimate_us = if sample_us < PIPELINED_FROM_US { 0 } else { sample_us };
        }
        let sample_us = sample_us.saturating_sub(bytes as u64 / BYTES_PER_US);
        if sample_us < (self.estimate_us * 2).max(PIPELINED_FROM_US) {
            self.series = None;
            return;
        }
        let series =
            self.series.get_or_insert(Series { begun_us: sent_us, samples: 0, shortest_us: sample_us });
        series.samples += 1;
        series.shortest_us = series.shortest_us.min(sample_us);
        if series.samples >= SERIES_SAMPLES && received_us >= series.begun_us + SERIES_US {
            *self = RoundTrip { estimate_us: series.shortest_us, series: None };
        }
    }

    /// The number of fetches to keep in flight.
    pub fn window(&self) -> usize {
        (self.estimate_us / ROUND_TRIP_US_PER_FETCH).clamp(1, FETCH_WINDOW_MAX as u64) as usize
    }

    /// The interval between responses at which half of a full window lasts for a round trip.
    pub fn interval_ms(&self) -> u64 {
        ((self.estimate_us / (FETCH_WINDOW_MAX as u64 / 2) + 500) / 1_000).min(INTERVAL_MS_MAX)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Records fetches that the leader has held for 200 ms each.
    fn after(mut round_trip: RoundTrip, samples_us: &[u64], bytes: usize) -> RoundTrip {
        for (sent_us, sample_us) in (0..).step_by(300_000).zip(samples_us) {
            round_trip.record(sent_us, sent_us + 200_000 + sample_us, 200_000, bytes);
        }
        round_trip
    }

    #[test]
    fn the_window_grows_with_the_distance() {
        for (sample_us, expected) in
            [(100, (1, 0)), (500, (4, 0)), (2_000, (16, 0)), (40_000, (64, 1)), (150_000, (64, 5))]
        {
            let round_trip = after(RoundTrip::default(), &[sample_us; 8], 0);
            assert_eq!((round_trip.window(), round_trip.interval_ms()), expected);
        }
    }

    #[test]
    fn queuing_and_large_responses_do_not_count_as_distance() {
        assert_eq!(after(RoundTrip::default(), &[9_000, 9_000, 9_000, 100].repeat(9), 0).window(), 1);
        assert_eq!(after(RoundTrip::default(), &[9_000; 20], 1 << 20).window(), 1);
    }

    #[test]
    fn a_near_or_older_leader_ends_pipelining_but_clock_drift_does_not() {
        let mut distant = after(RoundTrip::default(), &[2_000; 8], 0);
        assert_eq!(after(distant, &[100], 0).window(), 1);
        distant.record(0, 30_000_000, 30_000_000, 0);
        assert_eq!(distant.window(), 16);
        distant.record(0, 2_000, -1, 0);
        assert_eq!(distant.window(), 1);
    }
}
