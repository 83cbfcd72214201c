//! A limit on replication bytes per second, so that replication does not starve other traffic (KIP-73).
//!
//! Only listed partitions and the balancer's moves count, and only replicas outside the ISR are held back. The limit holds on
//! average: a read may exceed it, and later reads wait until the excess is repaid.
use base::Mutex;

/// The maximum burst, in milliseconds at the configured rate.
pub(crate) const BURST_MS: u64 = 1_000;
/// The same for the receiver of the balancer's moves. It only covers late timers, because a burst delays the in-sync replicas.
pub(crate) const MOVE_BURST_MS: u64 = 4;

/// Which limit applies to a replica outside the ISR.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ThrottleKind {
    /// The topic's `*.replication.throttled.replicas` lists it.
    Listed,
    /// The balancer is adding it. This follows from the assignment, so it cannot be lost or left behind.
    Balancer,
}

impl ThrottleKind {
    #[inline]
    pub(crate) fn of(is_move_target: bool, is_listed: bool) -> Option<ThrottleKind> {
        if is_move_target { Some(ThrottleKind::Balancer) } else { is_listed.then_some(ThrottleKind::Listed) }
    }
}

/// A token bucket for replication bytes.
#[derive(Debug, Default)]
pub struct Throttle {
    inner: Mutex<Inner>,
}

#[derive(Debug, Default)]
struct Inner {
    /// Bytes times 1000, so that slow rates lose nothing to rounding; negative while overdrawn.
    left: i128,
    filled_ms: Option<u64>,
}

impl Throttle {
    /// Whether the limit is currently exhausted.
    pub(crate) fn is_exhausted(&self, rate: i64, now_ms: u64) -> bool {
        self.wait_ms(rate, BURST_MS, now_ms) > 0
    }

    /// The time until more may be transferred, if at most `burst_ms` of the rate can be saved up.
    pub fn wait_ms(&self, rate: i64, burst_ms: u64, now_ms: u64) -> u64 {
        if rate == i64::MAX {
            // Bytes that were sent without a limit do not count against a later one.
            self.inner.lock().filled_ms = None;
            return 0;
        }
        let rate = i128::from(rate.max(1));
        let most = rate * i128::from(burst_ms);
        let mut inner = self.inner.lock();
        let elapsed = now_ms.saturating_sub(inner.filled_ms.unwrap_or(0));
        inner.left = match inner.filled_ms {
            Some(_) => (inner.left + rate * i128::from(elapsed)).min(most),
            None => most,
        };
        inner.filled_ms = Some(now_ms);
        if inner.left > 0 { 0 } else { u64::try_from(1 - inner.left / rate).unwrap_or(u64::MAX) }
    }

    /// Records transferred bytes.
    pub fn record(&self, bytes: usize) {
        self.inner.lock().left -= 1_000 * i128::try_from(bytes).unwrap_or(i128::MAX / 2_000);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_average_rate_stays_within_the_limit() {
        let throttle = Throttle::default();
        let mut sent = 0;
        for now in 0..20_000u64 {
            if !throttle.is_exhausted(1_000, now) {
                throttle.record(700);
                sent += 700;
            }
        }
        assert!((20_000..=22_000).contains(&sent), "{sent} bytes in 20 s");
        assert!(!throttle.is_exhausted(i64::MAX, 20_000));
    }

    #[test]
    fn the_burst_is_small() {
        let throttle = Throttle::default();
        assert!(!throttle.is_exhausted(10, 0));
        throttle.record(10);
        assert!(throttle.is_exhausted(10, 0));
        assert!(!throttle.is_exhausted(10, 1_000_000));
        throttle.record(10);
        assert!(throttle.is_exhausted(10, 1_000_000));
        assert!(!throttle.is_exhausted(10, 1_000_100));
    }
}
