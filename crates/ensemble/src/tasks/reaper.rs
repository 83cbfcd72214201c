//! Removes empty containers and expired TTL znodes at a limited rate, like ZooKeeper's `ContainerManager`.
use crate::core::Core;
use std::sync::Arc;
use std::time::Duration;
use tree::Request;

/// The rate limit is per minute.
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
            // A concurrent change to the znode wins: the removal is validated again and may be rejected.
            let _ = core.write(None, &[], Request::Reap { path }).await;
        }
    }
}
