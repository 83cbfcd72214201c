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
    is_running: bool,
}

impl HeartbeatWatch {
    /// A change within the first `silence_ms` proves nothing, because a request of a killed process can take effect late.
    pub(super) fn observe(&mut self, heartbeat: Option<u64>, now_ms: u64, silence_ms: u64) -> Verdict {
        let first_read_ms = *self.first_read_ms.get_or_insert(now_ms);
        let latest = self.latest.get_or_insert((heartbeat, now_ms));
        if latest.0 != heartbeat {
            // The previous value was itself new, so this is at least the second change.
            self.is_running |= latest.1 > first_read_ms && now_ms - first_read_ms >= silence_ms;
            *latest = (heartbeat, now_ms);
        }
        match (self.is_running, now_ms - latest.1 >= silence_ms) {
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
        (0..).zip(heartbeats).map(|(second, it)| watch.observe(Some(*it), second * 1_000, 3_000)).collect()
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
}
