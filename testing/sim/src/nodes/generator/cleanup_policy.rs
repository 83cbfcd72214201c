//! `zoolog topic set compacted cleanup.policy=...`.
//!
//! Invariant: the model forbids compaction only for records that are written after both clusters have had time to apply `delete`.
//! During a write-back, only the promoted cluster gets that time, because the source must not receive a record before the setting.
use super::execute::{Outcome, SKIPPED, done};
use super::link_status::NO_LAG;
use super::simulation::Simulation;
use super::steps::{Action, CleanupPolicy, TopicName};
use controller::link::{Difference, DifferenceKind, Holder, LinkState};

/// How long the brokers of a cluster without faults take to apply a setting.
const APPLY_MS: u64 = 500;

impl Simulation {
    /// Whether a difference can be reported because compaction was turned off without the current link's knowledge.
    pub(super) fn may_differ_by_compaction(&self, difference: &Difference) -> bool {
        let current = self.model.borrow().usable(TopicName::Compacted).map(|(incarnation, _)| incarnation);
        self.has_ended_compaction
            && (current.is_none() || self.followed_compaction_end != current)
            && difference.kind == DifferenceKind::Records
            && difference.resource == TopicName::Compacted.as_str()
            && matches!(difference.only_in, Some(Holder::Local | Holder::Source))
    }

    pub(super) fn set_cleanup_policy(&mut self, cluster: usize, policy: CleanupPolicy) -> Outcome {
        let was_compacted = !self.has_ended_compaction;
        self.has_ended_compaction |= policy == CleanupPolicy::Delete;
        let outcome = self.run_application(Action::SetCleanupPolicy { policy }, cluster)?;
        self.changed_ms = self.hosts.now_ms;
        if policy != CleanupPolicy::Delete || outcome != done(cluster)? || !self.is_all_calm() {
            return Ok(outcome);
        }
        self.wait(APPLY_MS)?;
        let writes_back = self.linked_cluster() == Some(self.active);
        let lag = if writes_back { SKIPPED.to_owned() } else { self.await_link()? };
        let is_followed = was_compacted && lag == NO_LAG && self.standby() == Some(LinkState::Following);
        if [SKIPPED, NO_LAG].contains(&lag.as_str()) {
            let mut model = self.model.borrow_mut();
            if let Some((incarnation, _)) = model.usable(TopicName::Compacted) {
                let first = model.next_id();
                model.topic(incarnation).uncompacted_from = Some(first);
                if is_followed {
                    self.followed_compaction_end = Some(incarnation);
                }
            }
        }
        Ok(outcome)
    }
}
