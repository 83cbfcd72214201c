//! A node's clock: the paused Tokio clock of its own runtime, and a wall clock that may be wrong.
//!
//! Invariant: the clock is only read inside the node's runtime; elsewhere it would return real time.
use base::Clock;
use std::sync::atomic::{AtomicI64, AtomicU64, Ordering};
use tokio::time::Instant;

/// The clock of one incarnation of a node.
pub(super) struct SimClock {
    origin: Instant,
    /// The time of a process with two runtimes. Their own clocks differ while one is blocked.
    shared_ms: Option<AtomicU64>,
    /// The wall-clock time at the origin. Faults change it.
    wall_ms: AtomicI64,
}

impl SimClock {
    /// A clock that starts now. Must be called inside the node's runtime.
    pub(super) fn start(wall_ms: i64, is_shared: bool) -> SimClock {
        SimClock {
            origin: Instant::now(),
            shared_ms: is_shared.then(AtomicU64::default),
            wall_ms: AtomicI64::new(wall_ms),
        }
    }

    /// Sets the time that two runtimes share.
    pub(super) fn set_shared(&self, ms: u64) {
        if let Some(shared_ms) = &self.shared_ms {
            shared_ms.store(ms, Ordering::Relaxed);
        }
    }

    /// Sets the wall clock forwards or back.
    pub(super) fn set_wall(&self, by_ms: i64) {
        self.wall_ms.fetch_add(by_ms, Ordering::Relaxed);
    }
}

impl Clock for SimClock {
    fn wall_ms(&self) -> i64 {
        self.wall_ms.load(Ordering::Relaxed) + self.monotonic_ms() as i64
    }

    fn monotonic_ms(&self) -> u64 {
        self.monotonic_us() / 1_000
    }

    fn monotonic_us(&self) -> u64 {
        match &self.shared_ms {
            Some(ms) => ms.load(Ordering::Relaxed) * 1_000,
            None => (Instant::now() - self.origin).as_micros() as u64,
        }
    }
}
