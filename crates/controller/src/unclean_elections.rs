//! Counts and logs unclean leader elections on the node that wrote them.
use crate::controller::{Controller, Shared};
use crate::election::NextState;
use crate::view::ClusterView;

impl Controller {
    /// How many unclean elections this process has written, as the controller or on request.
    pub fn unclean_elections(&self) -> u64 {
        self.shared.unclean_elections.count()
    }
}

impl NextState {
    /// Whether this state gives a partition that is leaderless in `view` a leader that may lack acknowledged records.
    pub(crate) fn is_unclean_election(&self, view: &ClusterView) -> bool {
        self.state.leader_recovery_state != 0
            && self.state.leader >= 0
            && view.partition(&self.topic, self.partition).is_some_and(|partition| partition.leader < 0)
    }
}

impl Shared {
    /// Records those of the attempted elections that took effect according to `view`.
    pub(crate) fn record_unclean_elections<'a>(
        &self,
        attempted: impl Iterator<Item = &'a NextState>,
        view: &ClusterView,
    ) {
        for NextState { topic, partition, state, .. } in attempted {
            if view.partition(topic, *partition).is_some_and(|current| current.leader == state.leader) {
                self.unclean_elections.add(1);
                tracing::warn!(%topic, partition, leader = state.leader, "unclean leader election; acknowledged records may be lost");
                if view
                    .topic(topic)
                    .is_some_and(|it| it.config.cleanup_policy.compact && !it.is_internal(true))
                {
                    tracing::warn!(
                        %topic, partition,
                        "the topic is compacted, so a group may have skipped a key whose latest record is now lost; if it needs \
                         every key, run `zoolog group seek GROUP start TOPIC`"
                    );
                }
            }
        }
    }
}
