//! Transfers the quorum's leadership from a node that keeps running.
//!
//! A resignation fails the leader's own writes in flight with an unknown outcome, and a successor that lacks the last entries can
//! lose the election. The leader therefore waits briefly until neither applies. The wait delays no write.
use crate::ensemble::Ensemble;
use quorum::{Event, Millis};
use std::time::Duration;
use tokio::time::Instant;

/// The maximum wait. A leader under continuous load resigns after this time.
const IDLE_TIMEOUT: Duration = Duration::from_secs(1);
/// How often the leader checks whether it is idle.
const IDLE_CHECK: Duration = Duration::from_millis(5);

impl Ensemble {
    /// Resigns as quorum leader, preferring these voters as successors. Does nothing on another node.
    pub async fn transfer_leadership(&self, preferred: Vec<i32>) {
        let (core, deadline) = (&self.core, Instant::now() + IDLE_TIMEOUT);
        while core.order.leading().is_some() && !self.is_idle_for(&preferred) && Instant::now() < deadline {
            tokio::time::sleep(IDLE_CHECK).await;
        }
        if !core.stopped()
            && let Err(error) = core.step(Event::TransferLeadership(preferred))
        {
            core.fail(error);
        }
    }

    /// Whether no request is in flight and one of these voters has the whole log.
    fn is_idle_for(&self, successors: &[i32]) -> bool {
        let core = &self.core;
        if core.order.outstanding() > 0 {
            return false;
        }
        let now = Millis(core.world.clock.monotonic_ms());
        let voters = core.replica.turn(&core.log).quorum().describe(&core.log, now).voters;
        let end = core.log.end();
        voters.iter().any(|voter| successors.contains(&voter.replica.id) && voter.log_end_offset >= end)
    }
}
