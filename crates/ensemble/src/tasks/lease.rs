//! Lets go of the clients of a node that the leader hasn't heard of for so long that it may soon end their sessions: a client must
//! learn that it is cut off before others may take its locks. While no leader is known for a shorter time, reads go on and
//! writes wait.
use crate::config::EnsembleConfig;
use crate::core::Core;
use crate::state::opened_by;
use std::sync::Arc;
use std::time::Duration;

/// The part of the shortest session timeout for which a node may go without its leader.
const LEASE_SHARE: (u64, u64) = (3, 4);

/// For how long a node may go without its leader.
fn time_limit_ms(config: &EnsembleConfig) -> u64 {
    config.session_timeout_min_ms.max(1) as u64 * LEASE_SHARE.0 / LEASE_SHARE.1
}

/// How often a node looks whether it must let go of its clients, and tells the leader at least which of them it has heard of.
pub(crate) fn look_ms(config: &EnsembleConfig) -> u64 {
    (config.tick_ms / 4).max(1)
}

/// For how long a node serves its clients at most since the leader heard of them.
pub(crate) fn lease_ms(config: &EnsembleConfig) -> u64 {
    time_limit_ms(config) + 2 * look_ms(config)
}

/// Looks after the lease until stopped.
pub(crate) async fn run(core: Arc<Core>) {
    let time_limit = time_limit_ms(&core.config);
    let mut interval = tokio::time::interval(Duration::from_millis(look_ms(&core.config)));
    while !core.stopped() {
        interval.tick().await;
        if core.order.leading().is_some() || !core.order.service().is_on() {
            continue;
        }
        // Looked at second: a leader that stops notes its last contact before it says so.
        let silent_for = core.order.silent_for();
        if silent_for <= time_limit {
            continue;
        }
        tracing::warn!(
            silent_for,
            "no contact with a quorum leader within the timeout; disconnecting clients"
        );
        core.order.service().pause();
        core.order.give_up(&core.state);
        // The node's own sessions know when they end; they have no client who could be misled meanwhile.
        core.state.let_clients_go(|session| opened_by(session) == Some(core.config.node_id));
    }
}
