//! Wall-clock and monotonic time. Timers are tokio's, which a simulator can pause; readings come from here.
use std::time::{Instant, SystemTime, UNIX_EPOCH};

/// A source of time readings.
pub trait Clock: Send + Sync {
    /// Milliseconds since the Unix epoch. May jump when the host's clock is set.
    fn wall_ms(&self) -> i64;
    /// The time by which data expires. Code that deletes anything because of its age uses this instead of [`Clock::wall_ms`].
    /// It lags behind while a node cannot verify that its clock is correct.
    fn expiry_ms(&self) -> i64 {
        self.wall_ms()
    }
    /// How far [`Clock::wall_ms`] is ahead of the machine's clock, which sets the modification times of files.
    fn correction_ms(&self) -> i64 {
        0
    }
    /// Called when the quorum gets several voters, so that this machine's clock no longer determines the time alone. A clock that
    /// compares the voters' clocks ignores jumps of the machine's from then on.
    fn ignore_jumps(&self) {}
    /// Milliseconds since some fixed point of this process; never goes back. Timeouts are measured with it.
    fn monotonic_ms(&self) -> u64;
    /// Microseconds on the same scale, for latency metrics.
    fn monotonic_us(&self) -> u64;
}

#[derive(Debug)]
pub struct SystemClock {
    origin: Instant,
}

impl SystemClock {
    /// A clock whose monotonic readings start near zero.
    #[expect(clippy::disallowed_methods, reason = "this is the one place that may read the machine's clock")]
    pub fn new() -> SystemClock {
        SystemClock { origin: Instant::now() }
    }
}

impl Default for SystemClock {
    fn default() -> Self {
        SystemClock::new()
    }
}

impl Clock for SystemClock {
    #[expect(clippy::disallowed_methods, reason = "this is the one place that may read the machine's clock")]
    fn wall_ms(&self) -> i64 {
        // A clock set before 1970 reads as 0 rather than stopping the node.
        SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |d| d.as_millis() as i64)
    }

    fn monotonic_ms(&self) -> u64 {
        self.origin.elapsed().as_millis() as u64
    }

    fn monotonic_us(&self) -> u64 {
        self.origin.elapsed().as_micros() as u64
    }
}
