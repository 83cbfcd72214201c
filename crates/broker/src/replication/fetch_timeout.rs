//! The adaptive timeout of a replica fetch, in addition to its maximum wait time.
//!
//! A network partition looks like a slow leader. A short timeout reconnects quickly after a partition, but
//! would never get a response from a slow leader. Each missed response therefore doubles the timeout, and a
//! leader that is known to be slow keeps the longer one.

/// The minimum timeout beyond the fetch wait. It exceeds the usual delay of a busy disk, and is far shorter than TCP's
/// retransmission after a partition.
const BEYOND_MS_MIN: u64 = 2_000;
/// The factor by which a response may be slower than the previous one.
const MARGIN: u64 = 4;

/// The adaptive fetch timeout for one leader.
#[derive(Clone, Copy, Debug)]
pub(super) struct FetchTimeout {
    beyond_ms: u64,
}

impl Default for FetchTimeout {
    fn default() -> FetchTimeout {
        FetchTimeout { beyond_ms: BEYOND_MS_MIN }
    }
}

impl FetchTimeout {
    /// The timeout of a fetch. It is at most `replica.socket.timeout.ms`, unless the fetch's own wait is longer.
    pub(super) fn limit_ms(self, wait_ms: u64, socket_timeout_ms: u64) -> u64 {
        wait_ms + self.beyond_ms.min(socket_timeout_ms.saturating_sub(wait_ms)).max(1)
    }

    /// Records a response and its latency.
    pub(super) fn on_response(&mut self, took_ms: u64, wait_ms: u64) {
        let beyond_ms = took_ms.saturating_sub(wait_ms);
        self.beyond_ms = (self.beyond_ms / 2).max(beyond_ms.saturating_mul(MARGIN)).max(BEYOND_MS_MIN);
    }

    /// Records a timeout.
    pub(super) fn missed(&mut self, socket_timeout_ms: u64) {
        self.beyond_ms = self.beyond_ms.saturating_mul(2).min(socket_timeout_ms.max(BEYOND_MS_MIN));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_unresponsive_leader_times_out_soon_and_a_slow_one_eventually_gets_through() {
        let mut time_limit = FetchTimeout::default();
        assert_eq!(time_limit.limit_ms(500, 30_000), 2_500);
        let needs_ms = 9_000;
        let mut missed = 0;
        while time_limit.limit_ms(500, 30_000) < needs_ms {
            time_limit.missed(30_000);
            missed += 1;
        }
        assert_eq!(missed, 3);
        for _ in 0..10 {
            time_limit.on_response(needs_ms, 500);
            assert!(time_limit.limit_ms(500, 30_000) > needs_ms, "it stays within its time");
        }
        for _ in 0..5 {
            time_limit.on_response(500, 500);
        }
        assert_eq!(time_limit.limit_ms(500, 30_000), 2_500, "it is quick again");
    }

    #[test]
    fn the_timeout_is_capped_by_the_settings() {
        let mut time_limit = FetchTimeout::default();
        for _ in 0..100 {
            time_limit.missed(30_000);
        }
        assert_eq!(time_limit.limit_ms(500, 30_000), 30_000);
        assert_eq!(time_limit.limit_ms(500, 600), 600);
        assert_eq!(time_limit.limit_ms(500, 500), 501);
    }
}
