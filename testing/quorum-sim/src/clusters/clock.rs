//! A node's monotonic clock, which may run too fast or too slow. Invariant: it never goes backwards.

use quorum::Millis;

/// The rate of an accurate clock.
pub(super) const TRUE_RATE: u64 = 1_000;

/// A clock, defined by its reading at one time and its rate.
#[derive(Clone, Copy, Debug)]
pub(super) struct Clock {
    at: u64,
    shown: u64,
    /// How many of its milliseconds pass in a second.
    rate: u64,
}

impl Clock {
    pub(super) fn new() -> Self {
        Self { at: 0, shown: 0, rate: TRUE_RATE }
    }

    /// Its reading at the true time `now`.
    pub(super) fn shows(&self, now: u64) -> Millis {
        Millis(self.shown + (now - self.at) * self.rate / TRUE_RATE)
    }

    /// The true time from `now` until it reads `moment`; at least 1.
    pub(super) fn until(&self, moment: Millis, now: u64) -> u64 {
        let due = self.at + (moment.0.saturating_sub(self.shown) * TRUE_RATE).div_ceil(self.rate);
        due.saturating_sub(now).max(1)
    }

    pub(super) fn set_rate(&mut self, rate: u64, now: u64) {
        *self = Self { at: now, shown: self.shows(now).0, rate };
    }
}
