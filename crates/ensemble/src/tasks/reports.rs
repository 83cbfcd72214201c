//! Decides when a node reports its active sessions to the leader. A report scans all sessions, so not every envelope has one.
//!
//! Invariant: the lease is measured from the last report that the leader received, never from an envelope without one.

/// The reports of one forwarder.
pub(super) struct Reports {
    /// The minimum interval between reports.
    interval_ms: u64,
    /// The leader epoch and the time of the last report.
    last: Option<(i32, u64)>,
}

impl Reports {
    pub(super) fn new(interval_ms: u64) -> Reports {
        Reports { interval_ms, last: None }
    }

    /// Forces a report in the next envelope.
    pub(super) fn make_due(&mut self) {
        self.last = None;
    }

    /// The report for an envelope that is sent now, and the time up to which the leader knows all activity once it has responded
    /// to this envelope and the earlier ones.
    pub(super) fn next<T>(
        &mut self,
        leader_epoch: i32,
        now_ms: u64,
        touched_sessions: impl FnOnce() -> Vec<T>,
    ) -> (Vec<T>, u64) {
        match self.last {
            Some((epoch, at_ms)) if epoch == leader_epoch && now_ms < at_ms + self.interval_ms => {
                (Vec::new(), at_ms)
            }
            _ => {
                self.last = Some((leader_epoch, now_ms));
                (touched_sessions(), now_ms)
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_envelope_without_a_report_does_not_extend_the_lease() {
        let (mut reports, touched) = (Reports::new(100), || vec![7]);
        assert_eq!(reports.next(1, 10, touched), (vec![7], 10));
        assert_eq!(reports.next(1, 109, touched), (vec![], 10));
        assert_eq!(reports.next(1, 110, touched), (vec![7], 110));
        assert_eq!(reports.next(2, 111, touched), (vec![7], 111), "another leader");
        reports.make_due();
        assert_eq!(reports.next(2, 112, touched), (vec![7], 112));
    }
}
