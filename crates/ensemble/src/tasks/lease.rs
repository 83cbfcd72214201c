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

/// The time from which the lease of a former leader is measured. That is its last contact with a majority, or earlier: the
/// successor may have had no contact with it for a fetch timeout, and leaves its sessions at least half of their timeout.
pub(crate) fn former_leader_lease_start(
    config: &EnsembleConfig,
    majority_contact_ms: Option<u64>,
    now_ms: u64,
) -> u64 {
    let session_half_ms = config.session_timeout_min_ms.max(1) as u64 / 2;
    let latest_ms = now_ms.saturating_sub(config.cluster.fetch_timeout_ms.min(session_half_ms));
    majority_contact_ms.map_or(latest_ms, |contact_ms| contact_ms.min(latest_ms))
}

/// The time until which an internal session of a node that does not lead cannot expire. `valid_ms` is three quarters of the session's
/// timeout. A former leader's successor may leave it only half of that timeout, which is the limit until they have been in contact.
pub(crate) fn node_session_valid_until(contact_ms: u64, stepped_down_ms: u64, valid_ms: u64) -> u64 {
    let until_ms = contact_ms.saturating_add(valid_ms);
    if contact_ms > stepped_down_ms { until_ms } else { until_ms.min(stepped_down_ms + valid_ms * 2 / 3) }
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

#[cfg(test)]
mod tests {
    use super::*;

    fn config(session_timeout_min_ms: i32) -> EnsembleConfig {
        EnsembleConfig { session_timeout_min_ms, ..EnsembleConfig::new("data".into(), 1, uuid::Uuid::nil()) }
    }

    #[test]
    fn a_leader_that_resigns_keeps_a_quarter_of_the_minimum_session_timeout() {
        for timeout_ms in [400, 2_000, 4_000] {
            let config = config(timeout_ms);
            let start_ms = former_leader_lease_start(&config, Some(59_990), 60_000);
            assert_eq!(start_ms + time_limit_ms(&config), 60_000 + timeout_ms as u64 / 4);
        }
    }

    #[test]
    fn a_former_leader_relies_on_its_own_session_for_at_most_half_of_the_timeout() {
        // The session's timeout is 6 s.
        for (timeout_min_ms, until_ms) in [(400, 63_000), (2_000, 63_000), (4_000, 62_500)] {
            let start_ms = former_leader_lease_start(&config(timeout_min_ms), Some(59_990), 60_000);
            assert_eq!(node_session_valid_until(start_ms, 60_000, 4_500), until_ms);
        }
        assert_eq!(node_session_valid_until(60_100, 60_000, 4_500), 64_600, "in contact with the successor");
    }

    #[test]
    fn the_lease_of_an_isolated_or_paused_leader_starts_at_its_last_contact() {
        for contact_ms in [57_000, 30_000] {
            assert_eq!(former_leader_lease_start(&config(4_000), Some(contact_ms), 60_000), contact_ms);
        }
    }
}
