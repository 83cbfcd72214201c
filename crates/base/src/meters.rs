//! Metrics for monitoring: counts, durations and sizes.
//!
//! Invariants: adding is a handful of relaxed atomic operations and never blocks; a reader that races with writers sees values
//! that may be one measurement apart, which is all that monitoring needs.
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

/// No measurement yet.
const NONE: u64 = u64::MAX;

/// An event counter.
#[derive(Debug, Default)]
pub struct Counter(AtomicU64);

impl Counter {
    /// Adds `times` events.
    pub fn add(&self, times: u64) {
        self.0.fetch_add(times, Relaxed);
    }

    /// The number of events.
    pub fn count(&self) -> u64 {
        self.0.load(Relaxed)
    }

    /// Resets the count to zero.
    pub fn reset(&self) {
        self.0.store(0, Relaxed);
    }
}

/// Count, sum, minimum and maximum.
#[derive(Debug)]
pub struct Tally {
    count: AtomicU64,
    sum: AtomicU64,
    min: AtomicU64,
    max: AtomicU64,
}

impl Default for Tally {
    fn default() -> Self {
        Tally {
            count: AtomicU64::new(0),
            sum: AtomicU64::new(0),
            min: AtomicU64::new(NONE),
            max: AtomicU64::new(0),
        }
    }
}

impl Tally {
    /// Adds a measurement.
    pub fn add(&self, value: u64) {
        self.count.fetch_add(1, Relaxed);
        self.sum.fetch_add(value, Relaxed);
        widen(&self.min, &self.max, value);
    }

    /// Discards all measurements.
    pub fn reset(&self) {
        self.count.store(0, Relaxed);
        self.sum.store(0, Relaxed);
        self.min.store(NONE, Relaxed);
        self.max.store(0, Relaxed);
    }

    /// How many measurements there were.
    pub fn count(&self) -> u64 {
        self.count.load(Relaxed)
    }

    /// Their sum.
    pub fn sum(&self) -> u64 {
        self.sum.load(Relaxed)
    }

    /// The smallest, 0 if there was none.
    pub fn min(&self) -> u64 {
        match self.min.load(Relaxed) {
            NONE => 0,
            min => min,
        }
    }

    /// The largest, 0 if there was none.
    pub fn max(&self) -> u64 {
        self.max.load(Relaxed)
    }

    /// The mean with four decimals, 0 if there was none.
    pub fn average(&self) -> f64 {
        match self.count() {
            0 => 0.0,
            count => (self.sum() as f64 / count as f64 * 10_000.0).round() / 10_000.0,
        }
    }
}

/// Extends a range to include `value`. Most values are within the range, and a load is cheaper than an atomic read-modify-write.
fn widen(min: &AtomicU64, max: &AtomicU64, value: u64) {
    if value < min.load(Relaxed) {
        min.fetch_min(value, Relaxed);
    }
    if value > max.load(Relaxed) {
        max.fetch_max(value, Relaxed);
    }
}

/// The last, smallest and largest of many sizes.
#[derive(Debug)]
pub struct Sizes {
    last: AtomicU64,
    min: AtomicU64,
    max: AtomicU64,
}

impl Default for Sizes {
    fn default() -> Self {
        Sizes { last: AtomicU64::new(NONE), min: AtomicU64::new(NONE), max: AtomicU64::new(0) }
    }
}

impl Sizes {
    /// Records a size.
    pub fn note(&self, size: u64) {
        widen(&self.min, &self.max, size);
        self.last.store(size, Relaxed);
    }

    /// Last, smallest and largest; -1 before the first.
    pub fn last_min_max(&self) -> (i64, i64, i64) {
        match self.last.load(Relaxed) {
            NONE => (-1, -1, -1),
            last => (last as i64, self.min.load(Relaxed) as i64, self.max.load(Relaxed) as i64),
        }
    }

    /// Discards all measurements.
    pub fn reset(&self) {
        self.last.store(NONE, Relaxed);
        self.min.store(NONE, Relaxed);
        self.max.store(0, Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_average_has_four_decimals() {
        let tally = Tally::default();
        for value in [1, 0, 0] {
            tally.add(value);
        }
        assert_eq!(tally.average(), 0.3333);
        tally.reset();
        assert_eq!((tally.count(), tally.min()), (0, 0));
    }

    #[test]
    fn sizes_are_minus_one_before_the_first() {
        let sizes = Sizes::default();
        assert_eq!(sizes.last_min_max(), (-1, -1, -1));
        for size in [20, 16, 17] {
            sizes.note(size);
        }
        assert_eq!(sizes.last_min_max(), (17, 16, 20));
        sizes.reset();
        assert_eq!(sizes.last_min_max(), (-1, -1, -1));
    }
}
