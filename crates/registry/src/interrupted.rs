//! Completes a deletion whose leader was replaced between the append and the commit, as in a drain or a reassignment.
//!
//! Other changes are simply retried, but a repeated deletion could remove another version.
//!
//! Invariant: a deletion is repeated only in a leader epoch whose log lacks the first attempt. A later leader may have it again.
//! Tested in `testing/sim/regressions/schema-deletion-is-repeated-at-the-next-leader.steps`.
use crate::peers::{FETCH, READ_TIMEOUT};
use crate::service::RETRY_BACKOFF;
use crate::{Registry, TOPIC};
use kafka_wire::messages::schema_registry::RegistryCall;
use std::sync::Arc;
use tokio::time::{Instant, sleep};

impl Registry {
    /// The response to the deletion `call`, whose batch ends before `end`, or `None` if its outcome stays unknown.
    /// `planned` is the response if that batch is committed.
    pub(crate) async fn complete_deletion(
        self: &Arc<Self>,
        call: &RegistryCall,
        end: i64,
        planned: String,
    ) -> Option<String> {
        let comparison = RegistryCall {
            kind: FETCH,
            topic_id: call.topic_id,
            offset: end,
            last_epoch: call.leader_epoch,
            ..Default::default()
        };
        let deadline = Instant::now() + READ_TIMEOUT;
        while Instant::now() < deadline {
            // Both calls use this view, and so the same leader epoch.
            let view = self.cluster.controller.view();
            if view.partition(TOPIC, 0)?.leader_epoch > call.leader_epoch
                && let Ok(log) = self.call_leader_in(&view, TOPIC, 0, comparison.clone()).await
            {
                if log.has_diverged {
                    base::mark!("registry.deletion_repeated_at_next_leader");
                    let result = self.call_leader_in(&view, TOPIC, 0, call.clone()).await.ok()?;
                    return Some(String::from_utf8_lossy(&result.data).into_owned());
                }
                if log.high_watermark >= end {
                    base::mark!("registry.deletion_committed_by_next_leader");
                    return Some(planned);
                }
            }
            sleep(RETRY_BACKOFF).await;
        }
        None
    }
}
