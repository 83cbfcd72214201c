//! Decides from the bucket's heartbeat whether the process that wrote the newest mark still runs.

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Verdict {
    Unknown,
    /// This is final: a copy must not become the owner while its original restarts.
    Running,
    Stopped,
}

#[derive(Default)]
pub(super) struct HeartbeatWatch {
    first_read_ms: Option<u64>,
    /// The latest value, and when it was first read.
    latest: Option<(Option<u64>, u64)>,
    last_read_ms: u64,
    /// How long the latest value has been watched. An outage of the bucket counts as at most half a timeout.
    watched_ms: u64,
    is_running: bool,
}

impl HeartbeatWatch {
    /// The owner has stopped if the heartbeat does not change for `timeouts` times `timeout_ms`. A change within the first such period
    /// proves nothing, because a request of a killed process can take effect late.
    ///
    /// A broker that waits for several timeouts lets others go first. They need the bucket for that, so an outage does not end its wait.
    pub(super) fn observe(
        &mut self,
        heartbeat: Option<u64>,
        now_ms: u64,
        timeout_ms: u64,
        timeouts: u64,
    ) -> Verdict {
        let silence_ms = timeout_ms.saturating_mul(timeouts);
        if self.first_read_ms.is_some() {
            self.watched_ms += (now_ms - self.last_read_ms).min(timeout_ms / 2);
        }
        self.last_read_ms = now_ms;
        let first_read_ms = *self.first_read_ms.get_or_insert(now_ms);
        let latest = self.latest.get_or_insert((heartbeat, now_ms));
        if latest.0 != heartbeat {
            // The previous value was itself new, so this is at least the second change.
            self.is_running |= latest.1 > first_read_ms && now_ms - first_read_ms >= silence_ms;
            *latest = (heartbeat, now_ms);
            self.watched_ms = 0;
        }
        let waited_ms = if timeouts > 1 { self.watched_ms } else { now_ms - latest.1 };
        match (self.is_running, waited_ms >= silence_ms) {
            (true, _) => Verdict::Running,
            (false, true) => Verdict::Stopped,
            (false, false) => Verdict::Unknown,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::Verdict::{Running, Stopped, Unknown};
    use super::*;

    /// One read per second, with a silence of three seconds.
    fn verdicts(heartbeats: &[u64]) -> Vec<Verdict> {
        let mut watch = HeartbeatWatch::default();
        (0..).zip(heartbeats).map(|(second, it)| watch.observe(Some(*it), second * 1_000, 3_000, 1)).collect()
    }

    #[test]
    fn a_late_write_only_delays_and_a_running_owner_is_final() {
        assert_eq!(verdicts(&[1, 1, 1, 1]), [Unknown, Unknown, Unknown, Stopped]);
        assert_eq!(verdicts(&[1, 1, 1, 2, 2, 2, 2])[3..], [Unknown, Unknown, Unknown, Stopped]);
        assert_eq!(verdicts(&[1, 2, 3, 3, 3, 3])[4..], [Unknown, Stopped]);
        assert_eq!(
            verdicts(&[1, 2, 3, 4, 4, 4, 4, 4])[2..],
            [Unknown, Running, Running, Running, Running, Running]
        );
    }

    #[test]
    fn an_outage_of_the_bucket_keeps_the_order_of_the_brokers() {
        let stopped_at = |timeouts, outage: std::ops::Range<u64>| {
            let mut watch = HeartbeatWatch::default();
            let mut reads = (0..100_u64).filter(|second| !outage.contains(second));
            reads.find(|second| watch.observe(Some(1), second * 1_000, 3_000, timeouts) == Stopped)
        };
        assert_eq!([1, 2, 4].map(|timeouts| stopped_at(timeouts, 0..0)), [3, 6, 12].map(Some));
        assert_eq!([1, 2, 4].map(|timeouts| stopped_at(timeouts, 3..60)), [60, 63, 69].map(Some));
    }
}
