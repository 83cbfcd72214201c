//! `zoolog topic set compacted cleanup.policy=...`.
//!
//! Invariant: the model forbids compaction only for records that are written after both clusters have had time to apply `delete`.
use super::execute::{Outcome, SKIPPED, done};
use super::link_status::NO_LAG;
use super::simulation::Simulation;
use super::steps::{Action, CleanupPolicy, TopicName};

/// How long the brokers of a cluster without faults take to apply a setting.
const APPLY_MS: u64 = 500;

impl Simulation {
    pub(super) fn set_cleanup_policy(&mut self, cluster: usize, policy: CleanupPolicy) -> Outcome {
        let outcome = self.run_application(Action::SetCleanupPolicy { policy }, cluster)?;
        self.changed_ms = self.hosts.now_ms;
        if policy != CleanupPolicy::Delete || outcome != done(cluster)? || !self.is_all_calm() {
            return Ok(outcome);
        }
        self.wait(APPLY_MS)?;
        if [SKIPPED, NO_LAG].contains(&self.await_link()?.as_str()) {
            let mut model = self.model.borrow_mut();
            if let Some((incarnation, _)) = model.usable(TopicName::Compacted) {
                let first = model.next_id();
                model.topic(incarnation).uncompacted_from = Some(first);
            }
        }
        Ok(outcome)
    }
}
