//! Proposes the end of sessions that were not heard of for their timeout. Invariant: only a leader does, and the log decides; what only this node
//! knows, it ends itself.
use crate::core::Core;
use std::sync::Arc;
use std::time::Duration;
use tree::Request;

/// After so many ticks without a look at the sessions it was this node that stood still, and not its clients.
const STALL_TICKS: u64 = 2;

/// Looks at the sessions until stopped.
pub(crate) async fn run(core: Arc<Core>) {
    let tick_ms = core.config.tick_ms.max(1);
    let mut interval = tokio::time::interval(Duration::from_millis(tick_ms));
    let mut looked_ms = core.world.clock.monotonic_ms();
    while !core.stopped() {
        interval.tick().await;
        let now = core.world.clock.monotonic_ms();
        let stood_still = now.saturating_sub(looked_ms) > STALL_TICKS * tick_ms;
        looked_ms = now;
        core.state.expire_here(stood_still);
        let Some(epoch) = core.order.leading() else { continue };
        if stood_still {
            // A process that was stopped has heard nobody meanwhile, whoever called.
            core.state.excuse();
        }
        for id in core.state.expired() {
            tracing::info!(session = %id, "the session expired");
            core.submit_in_epoch(epoch, &Request::CloseSession { id });
        }
    }
}
