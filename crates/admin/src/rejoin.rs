//! `/readyz/isr`: whether this node has recovered from its restart, so that the next node may be restarted.
//!
//! Invariants: ISR membership and the vote are required only once after startup, because readiness also controls whether clients can reach the node.
//! The reasons name no topics, because the route needs no authentication.
use crate::facts;
use crate::state::AdminState;
use controller::ClusterView;
use controller::view::PartitionView;
use ensemble::{Ensemble, Mode};
use kafka_wire::Uuid;

/// What the checks since startup have seen.
#[derive(Default)]
pub(crate) struct Rejoin {
    /// The replicas that have not been in the ISR yet, by topic ID and partition; `None` before the first check.
    pending: Option<Vec<(Uuid, i32)>>,
    has_configured_role: bool,
}

impl Rejoin {
    /// The reasons why the node is not ready.
    pub(crate) fn missing(&mut self, state: &AdminState) -> Vec<String> {
        let mut reasons = facts::missing(state);
        if !reasons.is_empty() {
            return reasons;
        }
        let ensemble = &state.sources.ensemble;
        self.has_configured_role = self.has_configured_role || !awaits_vote(ensemble);
        if !self.has_configured_role {
            reasons.push("this node is configured as a voter, but is still an observer".to_owned());
        }
        let view = state.kafka.lock().as_ref().map(|node| node.controller.view());
        if let Some(count @ 1..) = view.map(|view| self.lagging_replicas(&view, ensemble.config().node_id)) {
            reasons.push(format!("{count} replica(s) on this node have not rejoined the ISR"));
        }
        reasons
    }

    /// Partitions without a leader do not count: their replicas cannot catch up, and waiting could leave no node ready.
    fn lagging_replicas(&mut self, view: &ClusterView, own: i32) -> usize {
        let broker_epoch = view.brokers.get(&own).map_or(i64::MAX, |broker| broker.epoch);
        let pending = self.pending.get_or_insert_with(|| {
            let topics = view.topics.values();
            topics
                .flat_map(|topic| (0..).zip(&topic.partitions).map(|(index, _)| (topic.id, index)))
                .collect()
        });
        let partition = |(id, index): &(Uuid, i32)| view.topic_by_id(*id)?.partition(*index);
        pending.retain(|key| partition(key).is_some_and(|state| must_rejoin(state, own, broker_epoch)));
        pending.shrink_to_fit();
        pending.iter().filter_map(partition).filter(|state| state.leader >= 0).count()
    }
}

/// A node that lost its disk is an observer until the leader has replaced its old vote.
fn awaits_vote(ensemble: &Ensemble) -> bool {
    let config = ensemble.config();
    config.cluster.follows_files
        && config.cluster.voters.iter().any(|voter| voter.id == config.node_id)
        && ensemble.standing().0 == Mode::Observer
}

fn must_rejoin(partition: &PartitionView, own: i32, broker_epoch: i64) -> bool {
    // After a crash, the ISR lists the previous process until the controller rewrites it.
    let is_current = partition.leader >= 0 && partition.state_zxid > broker_epoch;
    let is_in_sync = is_current && partition.isr.contains(&own) && !partition.offline.contains(&own);
    partition.replicas.contains(&own) && !partition.adding.contains(&own) && !is_in_sync
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_isr_written_after_the_registration_counts() {
        let state = PartitionView {
            leader: 1,
            isr: vec![1, 2],
            state_zxid: 50,
            adding: vec![4],
            ..PartitionView::unelected(vec![1, 2, 3, 4])
        };
        assert_eq!([2, 3, 4, 5].map(|id| must_rejoin(&state, id, 40)), [false, true, false, false]);
        assert!(must_rejoin(&state, 2, 60));
        assert!(must_rejoin(&PartitionView { leader: -1, ..state.clone() }, 2, 40));
        assert!(must_rejoin(&PartitionView { offline: vec![2], ..state }, 2, 40));
    }
}
