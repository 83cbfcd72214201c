//! When a node tells the leader which sessions it has heard of. Finding them takes a look at every session, so not every envelope has a report.
//!
//! Invariant: the lease counts from the last report that the leader has got, never from an envelope without one.

/// The reports of one forwarder.
pub(super) struct Reports {
    /// For how long envelopes go without one.
    rest_ms: u64,
    /// The epoch whose leader the last one went to, and when.
    last: Option<(i32, u64)>,
}

impl Reports {
    pub(super) fn new(rest_ms: u64) -> Reports {
        Reports { rest_ms, last: None }
    }

    /// Has the next envelope bring one in any case.
    pub(super) fn make_due(&mut self) {
        self.last = None;
    }

    /// What an envelope says that leaves now, and up to when the leader knows of all sessions once it has answered this one and those before it.
    pub(super) fn next<T>(
        &mut self,
        leader_epoch: i32,
        now_ms: u64,
        heard_of: impl FnOnce() -> Vec<T>,
    ) -> (Vec<T>, u64) {
        match self.last {
            Some((epoch, at_ms)) if epoch == leader_epoch && now_ms < at_ms + self.rest_ms => {
                (Vec::new(), at_ms)
            }
            _ => {
                self.last = Some((leader_epoch, now_ms));
                (heard_of(), now_ms)
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_envelope_without_a_report_does_not_lengthen_the_lease() {
        let (mut reports, heard) = (Reports::new(100), || vec![7]);
        assert_eq!(reports.next(1, 10, heard), (vec![7], 10));
        assert_eq!(reports.next(1, 109, heard), (vec![], 10));
        assert_eq!(reports.next(1, 110, heard), (vec![7], 110));
        assert_eq!(reports.next(2, 111, heard), (vec![7], 111), "another leader");
        reports.make_due();
        assert_eq!(reports.next(2, 112, heard), (vec![7], 112));
    }
}
