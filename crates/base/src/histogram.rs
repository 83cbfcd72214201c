//! A tally of measurements with percentiles.
//!
//! Invariants: the same as for [`Tally`]. Adding never blocks, and a reader may see values that are one measurement apart.
use crate::Tally;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

/// Values below this have a bucket of their own; above, each power of two is split into as many buckets.
const STEPS: u64 = 16;
const STEPS_LOG2: u32 = STEPS.trailing_zeros();
/// Values above 2^MAX_LOG2 share the last bucket.
const MAX_LOG2: u32 = 32;
const BUCKETS: usize = (STEPS as usize) * (MAX_LOG2 - STEPS_LOG2 + 1) as usize;

/// A tally with percentiles. A percentile is exact below 16, then within 6.25 percent.
#[derive(Debug)]
pub struct Histogram {
    tally: Tally,
    buckets: Box<[AtomicU64]>,
}

impl Default for Histogram {
    fn default() -> Self {
        Histogram { tally: Tally::default(), buckets: (0..BUCKETS).map(|_| AtomicU64::new(0)).collect() }
    }
}

impl Histogram {
    /// Adds a measurement.
    pub fn add(&self, value: u64) {
        self.tally.add(value);
        if let Some(bucket) = self.buckets.get(bucket_of(value)) {
            bucket.fetch_add(1, Relaxed);
        }
    }

    /// Discards all measurements.
    pub fn reset(&self) {
        self.tally.reset();
        for bucket in &self.buckets {
            bucket.store(0, Relaxed);
        }
    }

    /// Count, sum, minimum, maximum.
    pub fn tally(&self) -> &Tally {
        &self.tally
    }

    /// The smallest value that at least `per_mille` thousandths of the measurements don't exceed.
    pub fn percentile(&self, per_mille: u64) -> u64 {
        let total: u64 = self.buckets.iter().map(|bucket| bucket.load(Relaxed)).sum();
        let wanted = (total * per_mille).div_ceil(1000);
        let mut seen = 0;
        for (index, bucket) in self.buckets.iter().enumerate() {
            seen += bucket.load(Relaxed);
            if seen >= wanted && seen > 0 {
                return lowest_of(index).min(self.tally.max());
            }
        }
        0
    }
}

fn bucket_of(value: u64) -> usize {
    if value < STEPS {
        return value as usize;
    }
    let value = value.min((1 << MAX_LOG2) - 1);
    let power = value.ilog2();
    let step = (value >> (power - STEPS_LOG2)) - STEPS;
    (STEPS as usize) * (power - STEPS_LOG2 + 1) as usize + step as usize
}

fn lowest_of(bucket: usize) -> u64 {
    let bucket = bucket as u64;
    if bucket < STEPS {
        return bucket;
    }
    let power = bucket / STEPS - 1;
    (STEPS + bucket % STEPS) << power
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_empty_histogram_shows_zeros() {
        let histogram = Histogram::default();
        let tally = histogram.tally();
        assert_eq!((tally.count(), tally.min(), tally.max(), tally.sum()), (0, 0, 0, 0));
        assert_eq!(tally.average(), 0.0);
        assert_eq!(histogram.percentile(990), 0);
    }

    #[test]
    fn every_value_falls_into_the_bucket_that_begins_at_or_below_it() {
        for value in (0..100_000).chain([1 << 31, u64::from(u32::MAX), u64::MAX]) {
            let bucket = bucket_of(value);
            assert!(bucket < BUCKETS, "{value}");
            assert!(lowest_of(bucket) <= value, "{value}");
            assert_eq!(bucket_of(lowest_of(bucket)), bucket, "{value}");
        }
    }

    #[test]
    fn percentiles_are_exact_for_small_values() {
        let histogram = Histogram::default();
        for value in 0..10 {
            histogram.add(value);
        }
        assert_eq!(histogram.percentile(500), 4);
        assert_eq!(histogram.percentile(999), 9);
    }
}
