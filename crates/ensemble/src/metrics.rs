//! The metrics of a node, for `srvr` and `mntr`. The names in brackets are those of ZooKeeper's
//! `ServerMetrics`.
//!
//! Invariant: metrics that are updated for each write take no lock.
use base::{Counter, Histogram, Mutex, Sizes};
use std::sync::atomic::{AtomicI64, AtomicU64, Ordering::Relaxed};

/// The measures since the start, or the last [`Metrics::reset`].
#[derive(Debug, Default)]
pub struct Metrics {
    /// How long flushes of the log took, in milliseconds (`fsynctime`).
    pub flush_ms: Histogram,
    /// How long snapshots took to write, in milliseconds (`snapshottime`).
    pub snapshot_ms: Histogram,
    /// How long this node was without a leader each time, in milliseconds (`election_time`).
    pub election_ms: Histogram,
    /// How long it took to load the snapshot and open the log, in milliseconds (`dbinittime`).
    pub load_ms: Histogram,
    /// The age of transactions when they were applied, in milliseconds (`propagation_latency`).
    pub propagation_ms: Histogram,
    /// The timestamp of the last transaction that was considered for `propagation_ms`.
    pub(crate) sampled_time_ms: AtomicI64,
    /// Errors that stop the node (`unrecoverable_error_count`).
    pub fatal_errors: Counter,
    /// How often this node started looking for a leader (`looking_count`).
    pub searches: Counter,
    /// Transactions committed while it was the leader of other nodes (`commit_count`).
    pub commits: Counter,
    /// Transactions that it proposed to other nodes (`proposal_count`).
    pub proposals: Counter,
    /// Fsyncs that took longer than `fsync.warningthresholdms`.
    pub slow_fsyncs: Counter,
    /// Sessions that it revalidated as the leader, because their clients reconnected to other nodes (`revalidate_count`).
    pub revalidations: Counter,
    /// Nodes that caught up with this leader from its log (`diff_count`).
    pub caught_up_by_log: Counter,
    /// Snapshots that it sent to other nodes (`snap_count`).
    pub caught_up_by_snapshot: Counter,
    /// Logs that were set aside at startup because their committed entries differed from the leader's (`digest_mismatches_count`).
    pub logs_set_aside: Counter,
    /// The sizes of the transactions that it has proposed since it became the leader.
    pub proposal_bytes: Sizes,
    /// When it became the leader, in monotonic milliseconds.
    leading_since_ms: AtomicU64,
    /// When it started looking for a leader, if it has none.
    searching_since_ms: Mutex<Option<u64>>,
}

impl Metrics {
    /// The initial metrics of a node that has peers and does not know the leader yet.
    pub(crate) fn of_a_member(now_ms: u64) -> Metrics {
        let measures = Metrics::default();
        measures.leader_changed(false, now_ms);
        measures
    }

    /// Records that the leader changed or was lost.
    pub(crate) fn leader_changed(&self, is_known: bool, now_ms: u64) {
        let mut since_ms = self.searching_since_ms.lock();
        match (*since_ms, is_known) {
            (Some(begun_ms), true) => {
                *since_ms = None;
                self.election_ms.add(now_ms.saturating_sub(begun_ms));
            }
            (None, false) => {
                *since_ms = Some(now_ms);
                self.searches.add(1);
            }
            (Some(_), false) | (None, true) => {}
        }
    }

    /// Records that this node became the leader.
    pub(crate) fn on_become_leader(&self, now_ms: u64) {
        self.leading_since_ms.store(now_ms, Relaxed);
        self.proposal_bytes.reset();
    }

    /// How long this node has been the leader (`leader_uptime`).
    pub(crate) fn led_for_ms(&self, now_ms: u64) -> u64 {
        now_ms.saturating_sub(self.leading_since_ms.load(Relaxed))
    }

    /// Resets the metrics (`srst`).
    pub fn reset(&self) {
        for histogram in [&self.flush_ms, &self.snapshot_ms, &self.election_ms, &self.propagation_ms] {
            histogram.reset();
        }
        for counter in [
            &self.searches,
            &self.commits,
            &self.proposals,
            &self.slow_fsyncs,
            &self.revalidations,
            &self.caught_up_by_log,
            &self.caught_up_by_snapshot,
        ] {
            counter.reset();
        }
        self.proposal_bytes.reset();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_election_lasts_from_the_loss_of_a_leader_to_the_next() {
        let measures = Metrics::of_a_member(100);
        // A later epoch without a leader continues the same election, and a later epoch with the same leader starts none.
        for (is_known, now_ms) in
            [(false, 200), (true, 350), (true, 500), (false, 1_000), (false, 1_100), (true, 1_050)]
        {
            measures.leader_changed(is_known, now_ms);
        }
        let election = measures.election_ms.tally();
        assert_eq!((measures.searches.count(), election.count(), election.sum()), (2, 2, 250 + 50));
        let alone = Metrics::default();
        alone.leader_changed(true, 5);
        assert_eq!((alone.searches.count(), alone.election_ms.tally().count()), (0, 0));
    }
}
