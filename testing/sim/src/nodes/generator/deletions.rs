//! Judges whether deleted records and topics stay deleted.
//!
//! Invariant: they return in a planned switch only if a command has warned of it, and in a restore only if the backup has them.
use super::execute::{ATTEMPT_MS, Outcome};
use super::judge::Occasion;
use super::model::{Check, Finding, History, Incarnation, Model, Topic};
use super::observation::{Observation, ObservedTopic};
use super::simulation::{Ended, Simulation};
use super::steps::TopicName;
use controller::link::LinkState;

/// How long a standby may take to apply a deletion. This includes a short delete delay.
const DELETION_MS: u64 = 10_000;
/// How long a link waits for the response to a fetch.
const FETCH_TIMEOUT_MS: u64 = 30_000;
/// Parts of the warnings of a promotion and of a demotion.
const KEPT_RECORDS: [&str; 2] =
    ["keeps records that the source has deleted", "keeps records that this cluster has deleted"];
/// Parts of the warnings of a fail-back or an update, and of a demotion.
const KEPT_TOPICS: [&str; 2] = ["the source lacks these topics", "a demotion copies these again"];

impl Simulation {
    pub(super) fn delete_records(
        &mut self,
        cluster: usize,
        topic: (Incarnation, usize),
        percent: i64,
    ) -> Outcome {
        let before = self.model.borrow_mut().topic(topic.0).partitions.clone();
        let outcome = self.attempt(cluster, false, async |it| it.delete_records(topic, percent).await);
        let (is_calm, mut model) = (self.is_calm(self.active), self.model.borrow_mut());
        for (partition, before) in model.topic(topic.0).partitions.iter_mut().zip(before) {
            if partition.start_min > before.start_min {
                partition.recorded_start = partition.start_min;
            } else if !is_calm {
                // A replica that is down or has a full disk misses the new log start offset.
                partition.start_min = before.start_min;
            }
        }
        outcome
    }

    /// A standby without lag applies the source's deletions after the delete delay, or at once if it forwards. `copy` is its content.
    pub(super) fn await_deletions(&mut self, mut copy: Observation) -> Result<Option<Finding>, Ended> {
        let has_short_delay = match self.standby() {
            Some(LinkState::Following) => self.link.delete_delay_ms < DELETION_MS / 2,
            state => state == Some(LinkState::Forwarding),
        };
        // The link learns of a deletion from a fetch response.
        let is_due = has_short_delay && !self.link.is_paused && !self.link.is_throttled;
        let began_ms = self.hosts.now_ms;
        let mut end_ms = began_ms + DELETION_MS;
        loop {
            // A verification can succeed while the link still waits for a fetch that a past fault has lost.
            if self.hosts.network.has_lost_link_call() && self.hosts.now_ms < began_ms + FETCH_TIMEOUT_MS {
                end_ms = self.hosts.now_ms + DELETION_MS;
            }
            let finding = self.model.borrow().find_undeleted(&copy).filter(|_| is_due);
            if finding.is_none() || self.hosts.now_ms > end_ms {
                return Ok(finding);
            }
            self.wait(1_000)?;
            let mut client = self.client(1 - self.active, ATTEMPT_MS);
            copy = self.complete(client.observe(&[]))?.unwrap_or(copy);
        }
    }
}

impl History {
    /// Requires only the deletions that a backup has too.
    pub(super) fn allow_records_of(&mut self, backup: &History) {
        for (incarnation, topic) in &mut self.topics {
            for (index, partition) in topic.partitions.iter_mut().enumerate() {
                let earlier = backup.topics.get(incarnation).and_then(|it| it.partitions.get(index));
                partition.start_min = partition.start_min.min(earlier.map_or(0, |it| it.start_min));
            }
        }
    }
}

impl Model {
    /// A corrupt checkpoint can undo a deletion that the partition state does not record.
    pub(super) fn allow_unrecorded_deletions(&mut self) {
        self.partitions().for_each(|it| it.start_min = it.start_min.min(it.recorded_start));
    }

    /// Whether a warning with one of these texts lists a name, or may have omitted it from a long list.
    fn has_warned(&self, texts: [&str; 2], name: &str) -> bool {
        self.link_warnings.as_ref().is_none_or(|warnings| {
            let mut matching = warnings.iter().filter(|it| texts.iter().any(|text| it.contains(text)));
            matching.any(|it| it.contains(name) || it.contains(" more"))
        })
    }

    /// Whether a deleted topic may exist again.
    pub(super) fn may_return(&self, name: TopicName, incarnation: Incarnation, occasion: &Occasion) -> bool {
        let is_announced = self.unlinked == Some(name) || self.has_warned(KEPT_TOPICS, name.as_str());
        match occasion {
            Occasion::Steady => false,
            Occasion::Switch => is_announced,
            Occasion::Loss { backup_topics, .. } => is_announced || backup_topics.contains(&incarnation),
            Occasion::Failover(failover) => {
                let deleted_ms = self.history.topics.get(&incarnation).map(|it| it.changed_ms);
                is_announced
                    || failover.warns_of(name)
                    || !failover.is_of_one_history
                    || deleted_ms.is_some_and(|ms| failover.covers(ms))
            }
        }
    }

    /// The first linked partition in which a copy has records whose deletion was acknowledged.
    fn find_undeleted(&self, copy: &Observation) -> Option<Finding> {
        self.linked_topics().into_iter().find_map(|(_, incarnation)| {
            let topic = Some(&self.history.topics[&incarnation]).filter(|it| !it.is_uncertain)?;
            self.judge_deleted_records(topic, self.find(copy, incarnation)?, &Occasion::Steady)
        })
    }

    /// The log starts where DeleteRecords was acknowledged. After a loss it can be shorter, and other records can have those offsets.
    pub(super) fn judge_deleted_records(
        &self,
        topic: &Topic,
        observed: &ObservedTopic,
        occasion: &Occasion,
    ) -> Option<Finding> {
        topic.partitions.iter().zip(&observed.partitions).enumerate().find_map(
            |(index, (partition, observed))| {
                let (name, start_min) = (format!("{}-{index}", topic.name), partition.start_min);
                let mut deleted = partition.records.range(..start_min);
                let is_violated = match occasion {
                    Occasion::Steady => observed.start < start_min,
                    // It is the purpose of the delete delay that a failover can undo a deletion.
                    Occasion::Failover(_) => false,
                    Occasion::Switch | Occasion::Loss { .. } => {
                        deleted.any(|(offset, id)| observed.has(*offset, *id))
                            && !self.has_warned(KEPT_RECORDS, &name)
                    }
                };
                let text = format!("{name} starts at {}, but was deleted up to {start_min}", observed.start);
                is_violated.then_some((Check::NotDeleted, text))
            },
        )
    }
}

#[cfg(test)]
mod tests {
    use super::super::observation::{ObservedPartition, Visibility};
    use super::*;

    fn warned(warning: &str) -> Model {
        let mut model = Model::new(0);
        model.link_warnings = Some(vec![warning.to_owned()]);
        model
    }

    #[test]
    fn deleted_records_return_in_a_switch_only_with_a_warning_about_their_partition() {
        let mut topic = Topic::new(TopicName::Orders, 1, 0);
        (topic.partitions[0].records, topic.partitions[0].start_min) = ([(0, 7)].into(), 1);
        let partition =
            ObservedPartition { records: [(0, (7, Visibility::Visible))].into(), ..Default::default() };
        let observed = ObservedTopic {
            id: Default::default(),
            partitions: vec![partition],
            settings: Default::default(),
        };
        for (list, occasion, is_allowed) in [
            ("orders-0", Occasion::Switch, true),
            ("orders-1", Occasion::Switch, false),
            ("orders-0", Occasion::Steady, false),
        ] {
            let model = warned(&format!("{}: {list}", KEPT_RECORDS[0]));
            assert_eq!(
                model.judge_deleted_records(&topic, &observed, &occasion).is_none(),
                is_allowed,
                "{list}"
            );
        }
    }

    #[test]
    fn a_deleted_topic_returns_in_a_switch_only_with_a_warning_about_it() {
        let model = warned(&format!("{}: orders", KEPT_TOPICS[0]));
        assert!(model.may_return(TopicName::Orders, 1, &Occasion::Switch));
        assert!(!model.may_return(TopicName::Invoices, 2, &Occasion::Switch));
        assert!(!model.may_return(TopicName::Orders, 1, &Occasion::Steady));
    }
}
