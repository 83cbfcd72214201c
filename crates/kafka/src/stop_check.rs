//! Collects the inputs of the safe-to-stop check, for the Kafka API and the HTTP route.
use crate::frontend::Node;
use crate::quorum;
use controller::stop_check::{QuorumHealth, StopCheck};
use ensemble::Ensemble;
use kafka_wire::messages::describe_quorum::DescribeQuorumResponsePartitionData;
use net::Peers;
use std::time::Duration;
use tokio::time::Instant;

/// A replica lags if it was last caught up longer ago than this. A follower fetches at least twice a second.
const CAUGHT_UP_WITHIN: Duration = Duration::from_secs(2);
/// How often a check asks the leader whether the other nodes have fetched.
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// The state of the quorum, or `None` if its leader does not respond. Without `peers`, only the leader gets a result.
pub async fn quorum_health(ensemble: &Ensemble, peers: Option<&Peers>) -> Option<QuorumHealth> {
    Some(health(&quorum::describe_znode_log(ensemble, peers).await?, CAUGHT_UP_WITHIN))
}

/// Counts only the replicas that were caught up `within` that time before the leader's response.
fn health(quorum: &DescribeQuorumResponsePartitionData, within: Duration) -> QuorumHealth {
    // The leader is caught up at the time of the response, by its own clock.
    let now_ms = quorum.current_voters.iter().map(|voter| voter.last_caught_up_timestamp).max().unwrap_or(0);
    let is_current = |at_ms: i64| at_ms >= 0 && now_ms - at_ms <= within.as_millis() as i64;
    // A leader that is being removed from the voters is in neither list.
    let mut health = QuorumHealth { caught_up: [quorum.leader_id].into(), ..Default::default() };
    for voter in &quorum.current_voters {
        health.voters.insert(voter.replica_id);
        if is_current(voter.last_caught_up_timestamp) {
            health.caught_up.insert(voter.replica_id);
        }
    }
    // After a disk replacement, a node is listed with both its old and its new directory.
    for observer in quorum.observers.iter().filter(|it| !health.voters.contains(&it.replica_id)) {
        health.observers.insert(observer.replica_id);
        if is_current(observer.last_caught_up_timestamp) {
            health.caught_up.insert(observer.replica_id);
        }
    }
    health
}

/// Checks whether node `id` can stop; `None` if there is no such node. `local` is this node's broker, if it has one.
///
/// A node that has just stopped does not lag yet. A stop is therefore safe only once the nodes that must remain have fetched since the
/// check was `requested`. That takes up to [`CAUGHT_UP_WITHIN`], after which a node that has not fetched lags.
pub async fn check_stop(
    ensemble: &Ensemble,
    peers: Option<&Peers>,
    local: Option<&Node>,
    id: i32,
    requested: Instant,
) -> Option<StopCheck> {
    let own = ensemble.config().node_id;
    loop {
        let waited = requested.elapsed().min(CAUGHT_UP_WITHIN);
        let Some(described) = quorum::describe_znode_log(ensemble, peers).await else {
            return Some(StopCheck::unknown(id, "the quorum has no reachable leader"));
        };
        let quorum = health(&described, CAUGHT_UP_WITHIN);
        if local.is_some_and(|node| !node.broker.has_lease() || !quorum.caught_up.contains(&own)) {
            return Some(StopCheck::unknown(id, &format!("the metadata of node {own} is not up to date")));
        }
        let view = local.map(|node| node.controller.view());
        let is_known = id == own
            || quorum.voters.contains(&id)
            || quorum.observers.contains(&id)
            || view.as_ref().is_some_and(|view| view.knows_broker(id));
        if !is_known {
            return None;
        }
        let check = StopCheck::new(id, view.as_deref(), &quorum);
        if !check.safe || StopCheck::new(id, view.as_deref(), &health(&described, waited)).safe {
            return Some(check);
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}
