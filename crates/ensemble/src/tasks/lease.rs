//! Disconnects a node's clients when it has been out of contact with the leader for so long that their sessions may soon expire.
//! A client must learn that it is disconnected before others can take its locks. During shorter periods without a leader, reads
//! continue and writes wait.
use crate::config::EnsembleConfig;
use crate::core::Core;
use crate::state::opened_by;
use std::sync::Arc;
use std::time::Duration;

/// The fraction of the minimum session timeout for which a node may be without its leader.
const LEASE_SHARE: (u64, u64) = (3, 4);

/// How long a node may be without its leader.
fn time_limit_ms(config: &EnsembleConfig) -> u64 {
    config.session_timeout_min_ms.max(1) as u64 * LEASE_SHARE.0 / LEASE_SHARE.1
}

/// How often a node checks its lease, which is also the maximum interval between its session reports to the leader.
pub(crate) fn check_interval_ms(config: &EnsembleConfig) -> u64 {
    (config.tick_ms / 4).max(1)
}

/// The maximum time for which a node serves its clients after its last session report reached the leader.
pub(crate) fn lease_ms(config: &EnsembleConfig) -> u64 {
    time_limit_ms(config) + 2 * check_interval_ms(config)
}

/// Checks the lease until stopped.
pub(crate) async fn run(core: Arc<Core>) {
    let time_limit = time_limit_ms(&core.config);
    let mut interval = tokio::time::interval(Duration::from_millis(check_interval_ms(&core.config)));
    while !core.stopped() {
        interval.tick().await;
        if core.order.leading().is_some() || !core.order.service().is_on() {
            continue;
        }
        // Read this second: a leader that steps down records its last contact before it publishes the change.
        let ms_since_leader_contact = core.order.ms_since_leader_contact();
        if ms_since_leader_contact <= time_limit {
            continue;
        }
        tracing::warn!(
            silent_for = ms_since_leader_contact,
            "no contact with a quorum leader within the timeout; disconnecting clients"
        );
        core.order.service().pause();
        core.order.give_up(&core.state);
        // Internal sessions are notified when they end, and have no remote client that could act on stale state meanwhile.
        core.state.disconnect_clients(|session| opened_by(session) == Some(core.config.node_id));
    }
}
