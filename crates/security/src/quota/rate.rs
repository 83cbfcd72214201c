//! A sliding-window rate, and the throttle time that brings it back under a limit.

use std::collections::VecDeque;

use super::Windows;

/// A rate meter. Times are milliseconds of any monotonic clock.
#[derive(Clone, Debug)]
pub struct Rate {
    windows: Windows,
    /// Oldest first. There is one more sample than windows, because each starts at its first event.
    samples: VecDeque<Sample>,
}

#[derive(Clone, Copy, Debug)]
struct Sample {
    start_ms: u64,
    last_ms: u64,
    amount: f64,
}

impl Rate {
    /// A counter that has seen nothing.
    pub fn new(windows: Windows) -> Rate {
        Rate { windows, samples: VecDeque::new() }
    }

    /// Records an amount. A negative amount cancels one that was recorded but not used.
    pub fn record(&mut self, amount: f64, now_ms: u64) {
        while self.samples.front().is_some_and(|sample| self.is_over(sample, now_ms)) {
            self.samples.pop_front();
        }
        let is_running =
            |sample: &&mut Sample| now_ms.saturating_sub(sample.start_ms) < self.windows.length_ms;
        match self.samples.back_mut().filter(is_running) {
            Some(sample) => {
                sample.amount += amount;
                sample.last_ms = now_ms;
            }
            None => self.samples.push_back(Sample { start_ms: now_ms, last_ms: now_ms, amount }),
        }
    }

    /// Whether all samples have expired, so that it is equivalent to a new one.
    pub fn is_idle(&self, now_ms: u64) -> bool {
        self.samples.iter().all(|sample| self.is_over(sample, now_ms))
    }

    fn is_over(&self, sample: &Sample, now_ms: u64) -> bool {
        now_ms.saturating_sub(sample.last_ms) >= self.windows.all_ms()
    }

    /// The amount that still counts, and over how many milliseconds.
    fn measure(&self, now_ms: u64) -> (f64, f64) {
        let mut counting = self.samples.iter().filter(|sample| !self.is_over(sample, now_ms)).peekable();
        let elapsed = counting.peek().map_or(0, |oldest| now_ms.saturating_sub(oldest.start_ms));
        // A new client is measured as if it had been idle before, so it may briefly exceed the limit.
        let full = self.windows.full_ms();
        let length = self.windows.length_ms.max(1);
        let window = if elapsed < full { full + elapsed % length } else { elapsed };
        (counting.map(|sample| sample.amount).sum(), window.max(1) as f64)
    }

    /// The amount per second.
    pub fn per_second(&self, now_ms: u64) -> f64 {
        let (amount, window) = self.measure(now_ms);
        amount / window * 1000.0
    }

    /// How long nothing must happen until the rate is at its limit again; 0 if it isn't above it. For `request_percentage` the wait is at most
    /// one window.
    pub fn throttle_ms(&self, limit: f64, now_ms: u64) -> u64 {
        let (amount, window) = self.measure(now_ms);
        let rate = amount / window * 1000.0;
        if rate <= limit { 0 } else { ((rate - limit) / limit * window).round() as u64 }
    }
}
