//! The assignment of new partitions: requested from the planner, or given by the client and validated.
use super::AdminError;
use crate::controller::Controller;
use crate::placement::{self, NewPartitions, PlacementView};
use crate::view::ClusterView;
use base::Mutex;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

/// Counts an assignment until it is dropped, so that concurrent requests do not all choose the same brokers.
pub(super) struct PendingAssignment<'a> {
    pending: &'a Mutex<PlacementView>,
    partitions: Vec<Vec<i32>>,
}

impl PendingAssignment<'_> {
    fn count(&self, sign: i32) {
        let mut pending = self.pending.lock();
        self.partitions.iter().for_each(|replicas| pending.count_replicas(replicas, sign));
    }
}

impl Drop for PendingAssignment<'_> {
    fn drop(&mut self) {
        self.count(-1);
    }
}

impl Controller {
    /// Chooses the replicas of new partitions.
    pub(super) fn assign(
        &self,
        view: &ClusterView,
        topic: &str,
        indexes: Range<i32>,
        replication_factor: i16,
        is_tiered: bool,
    ) -> Result<BTreeMap<i32, Vec<i32>>, AdminError> {
        let disks = self.shared.balancer.disks.lock().clone();
        let pending = self.shared.balancer.pending.lock().clone();
        let seed = self.shared.options.world.random.u64();
        let without_bucket =
            self.shared.balancer.bucket_errors.lock().keys().copied().filter(|_| is_tiered).collect();
        placement::assign(
            view,
            &disks,
            &pending,
            &NewPartitions { topic, indexes, replication_factor, without_bucket, seed },
        )
    }

    pub(super) fn count_pending(&self, partitions: &BTreeMap<i32, Vec<i32>>) -> PendingAssignment<'_> {
        let partitions = partitions.values().cloned().collect();
        let assignment = PendingAssignment { pending: &self.shared.balancer.pending, partitions };
        assignment.count(1);
        assignment
    }
}

/// Checks an assignment that a client gave: partitions from `first` on without gaps, known and different brokers, equal counts. One broker of
/// each partition must be alive; the others copy it once they are back.
pub(crate) fn check(
    view: &ClusterView,
    first: i32,
    given: &[(i32, Vec<i32>)],
    factor: Option<usize>,
) -> Result<BTreeMap<i32, Vec<i32>>, AdminError> {
    let refuse = |why: String| Err(AdminError::InvalidReplicaAssignment(why));
    let mut assigned = BTreeMap::new();
    for (index, replicas) in given {
        if replicas.is_empty() {
            return refuse(format!(
                "The manual partition assignment of partition {index} includes no replicas."
            ));
        }
        let distinct: BTreeSet<_> = replicas.iter().collect();
        if distinct.len() != replicas.len() {
            return refuse(format!(
                "The manual partition assignment of partition {index} includes a broker more than once."
            ));
        }
        if let Some(unknown) = replicas.iter().find(|id| !view.knows_broker(**id)) {
            return refuse(format!(
                "The manual partition assignment includes broker {unknown}, but no such broker is registered."
            ));
        }
        if !replicas.iter().any(|id| view.brokers.contains_key(id)) {
            return refuse(format!(
                "All brokers specified in the manual partition assignment for partition {index} are fenced or in controlled shutdown."
            ));
        }
        let expected = factor.or(assigned.values().next().map(Vec::len)).unwrap_or(replicas.len());
        if replicas.len() != expected {
            return refuse(format!(
                "The manual partition assignment of partition {index} has {} replica(s), but the others have {expected}.",
                replicas.len()
            ));
        }
        if assigned.insert(*index, replicas.clone()).is_some() {
            return refuse(format!("Found multiple manual partition assignments for partition {index}"));
        }
    }
    match assigned.keys().zip(first..).find(|(index, expected)| *index != expected) {
        Some((_, expected)) => {
            refuse(format!("partitions should be a consecutive integer sequence: {expected} is missing"))
        }
        None => Ok(assigned),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::view::BrokerView;
    use std::sync::Arc;

    fn assign(
        brokers: &BTreeMap<i32, Arc<BrokerView>>,
        first: i32,
        count: i32,
        replication_factor: i16,
        seed: u64,
    ) -> Result<BTreeMap<i32, Vec<i32>>, AdminError> {
        let view = ClusterView { brokers: brokers.clone(), ..ClusterView::default() };
        let new = NewPartitions {
            topic: "t",
            indexes: first..first + count,
            replication_factor,
            without_bucket: Vec::new(),
            seed,
        };
        placement::assign(&view, &BTreeMap::new(), &PlacementView::default(), &new)
    }

    fn brokers(racks: &[Option<&str>]) -> BTreeMap<i32, Arc<BrokerView>> {
        let broker = |(id, rack): (i32, &Option<&str>)| {
            let (rack, offline) = (rack.map(str::to_owned), Default::default());
            (
                id,
                Arc::new(BrokerView {
                    id,
                    epoch: 1,
                    endpoints: Vec::new(),
                    rack,
                    offline,
                    full: Default::default(),
                }),
            )
        };
        (0..).zip(racks).map(broker).collect()
    }

    #[test]
    fn replicas_are_distinct_and_leaders_even() {
        let brokers = brokers(&[None; 5]);
        let assigned = assign(&brokers, 0, 50, 3, 7).unwrap();
        let mut leaders = BTreeMap::new();
        for replicas in assigned.values() {
            assert_eq!(BTreeSet::from_iter(replicas).len(), 3);
            *leaders.entry(replicas[0]).or_insert(0) += 1;
        }
        assert!(leaders.values().all(|count| *count == 10), "{leaders:?}");
    }

    #[test]
    fn replicas_are_in_different_racks() {
        let brokers = brokers(&[Some("a"), Some("a"), Some("b"), Some("b"), Some("c"), Some("c")]);
        for replicas in assign(&brokers, 0, 30, 3, 1).unwrap().values() {
            let racks: BTreeSet<_> = replicas.iter().map(|id| brokers[id].rack.clone()).collect();
            assert_eq!(racks.len(), 3, "{replicas:?}");
        }
    }

    #[test]
    fn three_brokers_share_leaders_and_followers() {
        for racks in [[None; 3], [Some("a"), Some("b"), Some("b")], [Some("a"), Some("b"), Some("c")]] {
            let brokers = brokers(&racks);
            let assigned = assign(&brokers, 0, 30, 2, 5).unwrap();
            for place in 0..2 {
                let mut counts = BTreeMap::new();
                for replicas in assigned.values() {
                    *counts.entry(replicas[place]).or_insert(0) += 1;
                }
                let is_even = racks[1] != racks[2] || racks[1].is_none();
                assert!(
                    counts.len() == 3 && (!is_even || counts.values().all(|count| *count == 10)),
                    "{counts:?}"
                );
            }
            let rack_of = |id: &i32| brokers[id].rack.clone();
            let split = assigned.values().all(|replicas| rack_of(&replicas[0]) != rack_of(&replicas[1]));
            assert!(split || racks[0].is_none(), "{assigned:?}");
        }
    }

    #[test]
    fn one_broker_takes_all_and_no_more() {
        let one = brokers(&[None]);
        assert_eq!(assign(&one, 2, 2, 1, 9).unwrap(), BTreeMap::from([(2, vec![0]), (3, vec![0])]));
        assert!(matches!(assign(&one, 0, 1, 2, 0), Err(AdminError::InvalidReplicationFactor(_))));
        assert!(matches!(assign(&one, 0, 1, 0, 0), Err(AdminError::InvalidReplicationFactor(_))));
    }

    #[test]
    fn manual_assignments_are_validated() {
        let two = ClusterView { brokers: brokers(&[None, None]), ..ClusterView::default() };
        let good = check(&two, 0, &[(1, vec![1, 0]), (0, vec![0, 1])], None).unwrap();
        assert_eq!(good.len(), 2);
        for bad in [
            vec![(0, vec![])],
            vec![(0, vec![0, 0])],
            vec![(0, vec![7])],
            vec![(1, vec![0])],
            vec![(0, vec![0]), (1, vec![0, 1])],
            vec![(0, vec![0]), (0, vec![1])],
        ] {
            assert!(check(&two, 0, &bad, None).is_err(), "{bad:?}");
        }
    }
}
