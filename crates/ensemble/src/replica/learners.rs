//! Counts, for `mntr`, how the nodes that fetch from this leader catch up: from its log or from a snapshot.
use crate::metrics::Metrics;
use quorum::ReplicaId;

/// The maximum number of tracked nodes. Beyond it, some are counted twice.
const KNOWN_MAX: usize = 1_000;

/// The nodes that this leader has responded to.
#[derive(Default)]
pub(super) struct Learners {
    known: Vec<ReplicaId>,
}

impl Learners {
    /// Records that a node received log entries or was directed to a snapshot.
    pub(super) fn on_response_sent(&mut self, replica: ReplicaId, by_snapshot: bool, measures: &Metrics) {
        let is_new = !self.known.contains(&replica);
        match (by_snapshot, is_new) {
            (true, _) => measures.caught_up_by_snapshot.add(1),
            (false, true) => measures.caught_up_by_log.add(1),
            (false, false) => {}
        }
        if is_new {
            if self.known.len() >= KNOWN_MAX {
                self.known.clear();
            }
            self.known.push(replica);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use uuid::Uuid;

    #[test]
    fn a_node_counts_once_by_log_and_each_time_by_snapshot() {
        let (mut learners, measures) = (Learners::default(), Metrics::default());
        for (id, by_snapshot) in [(2, false), (2, false), (3, true), (3, false), (3, false), (2, true)] {
            learners.on_response_sent(
                ReplicaId::new(id, Uuid::from_u128(id as u128)),
                by_snapshot,
                &measures,
            );
        }
        assert_eq!((measures.caught_up_by_log.count(), measures.caught_up_by_snapshot.count()), (1, 2));
    }
}
