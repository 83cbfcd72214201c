//! What tools are shown of the znode log's replicas and of stopped brokers.
//!
//! The stored assignment of `__znodes` lists every broker that is not drained, because it is also the record of the cluster's members. Tools take a listed
//! replica for one that must be moved before its broker is removed, which is true only of voters.
use crate::view::{ClusterView, PartitionView};
use ensemble::ZNODES_TOPIC;

impl ClusterView {
    /// The partition of `__znodes` without the observers.
    pub fn listed_znodes_partition(&self, voters: &[i32]) -> Option<PartitionView> {
        self.partition(ZNODES_TOPIC, 0).map(|stored| without_observers(stored, voters))
    }

    /// The brokers that are down and have not been unregistered. Kafka calls them fenced.
    pub fn fenced_brokers(&self) -> impl Iterator<Item = i32> {
        self.broker_ids().into_iter().filter(|id| self.knows_broker(*id) && !self.brokers.contains_key(id))
    }
}

/// Every broker serves the znode log, so any ISR member can be listed as its leader. If no voter is a live broker, that is the observer
/// with the lowest ID, which a scale-down removes last.
fn without_observers(stored: &PartitionView, voters: &[i32]) -> PartitionView {
    let mut listed = stored.clone();
    if !voters.contains(&stored.leader) {
        let candidate = stored.isr.iter().copied().min_by_key(|id| (!voters.contains(id), *id));
        listed.leader = candidate.unwrap_or(stored.leader);
    }
    for ids in [&mut listed.replicas, &mut listed.isr] {
        ids.retain(|id| voters.contains(id) || *id == listed.leader);
    }
    listed
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_observer_is_listed_only_if_no_voter_can_lead() {
        let stored =
            PartitionView { leader: 4, isr: vec![4, 3, 2], ..PartitionView::unelected(vec![4, 1, 3, 2]) };
        let listed = |voters: &[i32]| {
            let listed = without_observers(&stored, voters);
            (listed.leader, listed.replicas, listed.isr)
        };
        assert_eq!(without_observers(&stored, &[1, 2, 3, 4]), stored);
        assert_eq!(listed(&[1, 3]), (3, vec![1, 3], vec![3]));
        assert_eq!(listed(&[100]), (2, vec![2], vec![2]));
    }
}
