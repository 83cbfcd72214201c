//! On the leader, writes the ensemble's members to `/zookeeper/config`, after an election and whenever the voters change.
use crate::core::Core;
use crate::members;
use std::sync::Arc;
use std::time::Duration;

/// The backoff after a failed write of the znode.
const PAUSE: Duration = Duration::from_millis(100);

/// Maintains the znode until stopped.
pub(crate) async fn run(core: Arc<Core>) {
    let mut leading = core.order.subscribe_leading();
    let mut voters = core.state.subscribe_membership();
    while !core.stopped() {
        voters.borrow_and_update();
        let epoch = *leading.borrow_and_update();
        if let Some(epoch) = epoch
            && !members::publish(&core, epoch).await
        {
            tokio::time::sleep(PAUSE).await;
            continue;
        }
        let changed = tokio::select! {
            changed = leading.changed() => changed,
            changed = voters.changed() => changed,
        };
        if changed.is_err() {
            return;
        }
    }
}
