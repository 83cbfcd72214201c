//! Health checks: whether the node can serve clients.
use crate::state::AdminState;

/// A node that has lost its quorum still knows the leader of its last epoch, but stops serving.
pub(crate) fn has_leader(ensemble: &ensemble::Ensemble) -> bool {
    ensemble.leader().is_some() && ensemble.is_serving()
}

/// What keeps the node from serving, a line each; nothing if it serves.
pub(crate) fn missing(state: &AdminState) -> Vec<String> {
    let mut reasons = Vec::new();
    if state.sources.ensemble.leader().is_none() {
        reasons.push("no leader: this node cannot reach a majority of the voters".to_owned());
    }
    if state.sources.zookeeper.as_ref().is_some_and(|frontend| !frontend.is_serving()) {
        reasons.push("ZooKeeper clients are not served yet".to_owned());
    }
    if state.sources.internal_connector.is_some() && state.kafka.lock().is_none() {
        reasons.push("Kafka clients are not served yet".to_owned());
    }
    reasons
}
