//! Proposes to close sessions that were inactive for their timeout.
//!
//! Invariant: only the leader proposes this, and it takes effect through the log. Each node expires its own local sessions.
//! Tested in `crates/zookeeper/tests/it/sessions.rs`.
use crate::core::Core;
use std::sync::Arc;
use std::time::Duration;
use tree::Request;

/// A gap of this many ticks between checks means that this process was paused, rather than that its clients were inactive.
const STALL_TICKS: u64 = 2;

/// Checks the sessions until stopped.
pub(crate) async fn run(core: Arc<Core>) {
    let tick_ms = core.config.tick_ms.max(1);
    let mut interval = tokio::time::interval(Duration::from_millis(tick_ms));
    let mut looked_ms = core.world.clock.monotonic_ms();
    while !core.stopped() {
        interval.tick().await;
        let now = core.world.clock.monotonic_ms();
        let was_paused = now.saturating_sub(looked_ms) > STALL_TICKS * tick_ms;
        looked_ms = now;
        core.measures().sessions_expired.add(core.state.expire_local_sessions(was_paused));
        let Some(epoch) = core.order.leading() else { continue };
        if was_paused {
            // A paused process could not receive heartbeats.
            core.state.extend_after_pause();
        }
        for id in core.state.expired() {
            tracing::info!(session = %id, "the session expired");
            core.measures().sessions_expired.add(1);
            core.submit_in_epoch(epoch, &Request::CloseSession { id });
        }
    }
}
