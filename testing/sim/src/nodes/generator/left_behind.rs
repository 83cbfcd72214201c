//! Judges the topic that `--topics` does not select at the cluster that no longer orders the writes.
//!
//! Invariant: that cluster keeps all of the topic's records, until a link selects it or the operator releases or restores it.
use super::execute::ATTEMPT_MS;
use super::model::{Check, Finding, Model, Topic};
use super::observation::Observation;
use super::simulation::{CLUSTER_NAMES, Ended, Simulation};

impl Model {
    /// Takes the topic out of the current history, because `cluster` has given the writes to the other one.
    pub(super) fn leave_unlinked_topic(&mut self, cluster: usize) {
        let incarnation = self.unlinked.and_then(|name| self.history.current.remove(&name));
        let topic = incarnation.map(|it| &self.history.topics[&it]);
        self.left_behind[cluster] = topic.filter(|it| !it.may_be_absent).map(|it| self.after_compaction(it));
    }

    /// The topic without the records that compaction may remove. That depends on the outcomes of their transactions in this cluster,
    /// and the model forgets those if a failover has given them others in the next one.
    fn after_compaction(&self, topic: &Topic) -> Topic {
        let mut compacted = topic.clone();
        for (kept, partition) in compacted.partitions.iter_mut().zip(&topic.partitions) {
            kept.records.retain(|offset, _| !self.may_be_compacted(topic, partition, *offset));
        }
        compacted
    }

    pub(super) fn judge_left_behind(
        &self,
        cluster: usize,
        observation: &Observation,
        now_ms: u64,
    ) -> Option<Finding> {
        let topic = self.left_behind[cluster].as_ref()?;
        topic.partitions.iter().enumerate().find_map(|(index, partition)| {
            let observed = observation.get(&topic.name).and_then(|it| it.partitions.get(index));
            let (first, _) = *self.missing(topic, partition, observed, now_ms).first()?;
            let (cluster, name) = (CLUSTER_NAMES[cluster], topic.name);
            Some((
                Check::RecordLost,
                format!("at {cluster}, {name}-{index} is outside the link and lacks offset {first}"),
            ))
        })
    }
}

impl Simulation {
    /// Checks the passive cluster if it has no faults. A fail-back can make it unreadable for a while.
    pub(super) fn check_left_behind(&mut self) -> Result<(), Ended> {
        let cluster = 1 - self.active;
        if self.model.borrow().left_behind[cluster].is_none() || !self.is_calm(cluster) {
            return Ok(());
        }
        let mut client = self.client(cluster, ATTEMPT_MS);
        if let Ok(observation) = self.complete(client.observe(&[]))? {
            let mut model = self.model.borrow_mut();
            let finding = model.judge_left_behind(cluster, &observation, self.hosts.now_ms);
            model.findings.extend(finding);
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::super::model::Write;
    use super::super::observation::{ObservedPartition, ObservedTopic, Visibility};
    use super::super::steps::TopicName;
    use super::*;

    #[test]
    fn only_the_cluster_that_had_the_unlinked_topic_must_keep_its_records() {
        let (mut model, name) = (Model::new(0), TopicName::Orders);
        let write = Write {
            topic: 1,
            key: 0,
            is_tombstone: false,
            transaction: None,
            sent_ms: 0,
            acknowledged_ms: None,
            offset: None,
        };
        model.history.topics.insert(1, Topic::new(name, 1, 0));
        model.history.current.insert(name, 1);
        model.writes.insert(2, write);
        model.acknowledge(2, 0, 0, 0);
        model.unlinked = Some(name);
        model.leave_unlinked_topic(0);

        let with = |id| {
            let partition =
                ObservedPartition { records: [(0, (id, Visibility::Visible))].into(), ..Default::default() };
            let topic = ObservedTopic {
                id: Default::default(),
                partitions: vec![partition],
                settings: Default::default(),
            };
            Observation::from([(name, topic)])
        };
        let check =
            |cluster, observation| model.judge_left_behind(cluster, &observation, 0).map(|(check, _)| check);
        assert_eq!(check(0, with(2)), None);
        assert_eq!(check(0, with(3)), Some(Check::RecordLost));
        assert_eq!(check(0, Observation::new()), Some(Check::RecordLost));
        assert_eq!(check(1, Observation::new()), None);
    }
}
