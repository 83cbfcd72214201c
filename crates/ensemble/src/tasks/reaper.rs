//! Removes empty containers and TTL nodes whose time has come, at a bounded rate (ContainerManager).
use crate::core::Core;
use std::sync::Arc;
use std::time::Duration;
use tree::Request;

/// The limit counts by the minute.
const MINUTE_MS: u64 = 60_000;

/// Reaps until stopped.
pub(crate) async fn run(core: Arc<Core>) {
    let check = core.config.container_check_ms.max(1);
    let share = (core.config.containers_per_minute as u64 * check / MINUTE_MS).max(1) as usize;
    let mut interval = tokio::time::interval(Duration::from_millis(check));
    // As in ZooKeeper, the first check comes one interval after the start.
    interval.reset();
    while !core.stopped() {
        interval.tick().await;
        if core.order.leading().is_none() {
            continue;
        }
        let now = core.world.clock.expiry_ms();
        let due = core.state.read().tree.reap_candidates(now, &core.config.tree);
        for path in due.into_iter().take(share) {
            // Whoever changed the node meanwhile wins: the removal is judged anew and may be refused.
            let _ = core.write(None, &[], Request::Reap { path }).await;
        }
    }
}
