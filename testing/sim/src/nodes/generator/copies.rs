//! Judges the cluster that does not order the writes: a standby, or a source that gets the records written back.
use super::client::Content;
use super::judge::{judge_gaps, judge_settings};
use super::model::{Check, Finding, Incarnation, Model, Outcome, WriteId};
use super::observation::{Observation, ObservedPartition};
use super::steps::TopicName;

/// The status of a write-back does not report the deleted records that expire within this time.
const SOURCE_CLOCK_MARGIN_MS: u64 = 300_000;

impl Model {
    /// The topics that the link must copy.
    pub(super) fn linked_topics(&self) -> Vec<(TopicName, Incarnation)> {
        let current = self.history.current.iter().map(|(name, incarnation)| (*name, *incarnation));
        current.filter(|(name, _)| self.unlinked != Some(*name)).collect()
    }

    /// Judges a cluster whose link claims to have everything that was acknowledged before `as_of_ms`, except in the `incomplete`
    /// partitions.
    pub(super) fn judge_complete_copy(
        &self,
        copy: &Observation,
        is_standby: bool,
        incomplete: &[(&str, usize)],
        as_of_ms: u64,
        now_ms: u64,
    ) -> Vec<Finding> {
        let mut findings = Vec::new();
        for (name, incarnation) in self.linked_topics() {
            let (topic, found) = (&self.history.topics[&incarnation], self.find(copy, incarnation));
            if topic.is_uncertain || topic.changed_ms > as_of_ms {
                continue;
            }
            if let Some(found) = found {
                self.judge_records(name, found, &mut findings);
                self.judge_content(topic, found, &mut findings);
                findings.extend(judge_settings(topic, found, is_standby));
            }
            for (index, partition) in topic.partitions.iter().enumerate() {
                if incomplete.contains(&(name.as_str(), index)) {
                    continue;
                }
                let observed = found.and_then(|it| it.partitions.get(index));
                let mut missing = self.missing(topic, partition, observed, now_ms);
                missing
                    .retain(|(_, id)| self.writes[id].acknowledged_ms.is_some_and(|at_ms| at_ms < as_of_ms));
                if let Some(observed) = observed.filter(|_| self.is_write_back_restored) {
                    missing.retain(|(offset, id)| {
                        *offset >= observed.start
                            || self.expiry_ms(topic, *id) > now_ms + SOURCE_CLOCK_MARGIN_MS
                    });
                }
                if let Some((first, _)) = missing.first() {
                    let count = missing.len();
                    let text =
                        format!("the complete copy of {name}-{index} lacks {count} records from {first}");
                    findings.push((Check::StatusUntrue, text));
                }
            }
        }
        findings
    }

    /// Both clusters have the same records and markers, of the same producers, as far as both have any.
    pub(super) fn judge_agreement(&self, original: &Observation, copy: &Observation) -> Vec<Finding> {
        let mut findings = Vec::new();
        for (name, incarnation) in self.linked_topics() {
            let Some((original, copy)) = self.find(original, incarnation).zip(self.find(copy, incarnation))
            else {
                continue;
            };
            for (index, (original, copy)) in original.partitions.iter().zip(&copy.partitions).enumerate() {
                let common =
                    original.batches.iter().filter(|(offset, _)| (copy.start..copy.end).contains(offset));
                let mut pairs = common.map(|(offset, batch)| (batch, copy.batches.get(offset)));
                let differs = pairs.find(|(batch, copied)| {
                    let is_compacted = name == TopicName::Compacted
                        && (batch.content == Content::Empty
                            || copied.is_none_or(|it| it.content == Content::Empty));
                    Some(*batch) != *copied && !is_compacted
                });
                findings.extend(differs.map(|(batch, copied)| {
                    (Check::RecordsDiffer, format!("{name}-{index} has {copied:?} instead of {batch:?}"))
                }));
            }
        }
        findings
    }

    /// The partitions of a standby whose high watermark is not above a record that it has served.
    pub(super) fn shorter_copies(&self, observation: &Observation) -> Vec<(TopicName, usize)> {
        let mut shorter = Vec::new();
        for (name, incarnation) in self.linked_topics() {
            let Some(found) = self.find(observation, incarnation) else { continue };
            let both = self.history.topics[&incarnation].partitions.iter().zip(&found.partitions);
            for (index, (partition, observed)) in both.enumerate() {
                if partition.copied.iter().any(|offset| *offset >= observed.end) {
                    shorter.push((name, index));
                }
            }
        }
        shorter
    }

    /// Checks that a standby has a prefix of each log, and still has what it had or a later record of the same key. Notes what it has
    /// now.
    pub(super) fn judge_standby(&mut self, observation: &Observation, now_ms: u64) {
        let mut findings = self.judge_delete_delay(observation, now_ms);
        for (name, incarnation) in self.linked_topics() {
            let found = self.find(observation, incarnation);
            if let Some(found) = found {
                self.judge_records(name, found, &mut findings);
                findings.extend(judge_gaps(&self.history.topics[&incarnation], found));
            }
            for index in 0..self.history.topics[&incarnation].partitions.len() {
                let topic = &self.history.topics[&incarnation];
                let (partition, observed) =
                    (&topic.partitions[index], found.and_then(|it| it.partitions.get(index)));
                let has = |offset: i64, id: WriteId| observed.is_some_and(|it| it.has(offset, id));
                let is_replaced = |offset: i64, id: WriteId| {
                    let mut later = self.successors(partition, offset, id);
                    name == TopicName::Compacted
                        && (self.writes[&id].is_tombstone
                            || self.outcome_of(id).is_some_and(|it| it != Outcome::Committed)
                            || self.has_unknown_successor(id)
                            || later.any(|(offset, id)| has(offset, id) || self.writes[&id].is_tombstone))
                };
                let records = partition.records.iter().map(|(offset, id)| (*offset, *id));
                let (copied, absent): (Vec<_>, Vec<_>) = records.partition(|(offset, id)| has(*offset, *id));
                // The source may have compacted a record before the standby came to it.
                let prefix_end = observed.filter(|_| name != TopicName::Compacted).map_or(0, |it| it.end);
                let lost = absent.iter().filter(|(offset, id)| {
                    (partition.copied.contains(offset) || *offset < prefix_end)
                        && !topic.may_be_absent
                        && !self.may_be_deleted(topic, partition, *offset, now_ms)
                        && !is_replaced(*offset, *id)
                });
                let lost: Vec<i64> = lost.map(|(offset, _)| *offset).collect();
                if !lost.is_empty() {
                    let text =
                        format!("the standby lacks offsets {lost:?} of {name}-{index}, and later values");
                    findings.push((Check::CopyShrinks, text));
                }
                self.partition(incarnation, index).copied =
                    copied.into_iter().map(|(offset, _)| offset).collect();
            }
        }
        self.findings.extend(findings);
    }

    /// A standby keeps the records that the source has deleted for its delete delay, and deleted topics until they are released.
    fn judge_delete_delay(&self, observation: &Observation, now_ms: u64) -> Vec<Finding> {
        let mut findings = Vec::new();
        for (incarnation, topic) in &self.history.topics {
            for (index, partition) in topic.partitions.iter().enumerate() {
                let observed: Option<&ObservedPartition> =
                    self.find(observation, *incarnation).and_then(|it| it.partitions.get(index));
                let due = partition.delayed.iter().filter(|(_, until_ms)| now_ms < **until_ms);
                let mut records =
                    due.filter_map(|(offset, _)| Some((*offset, *partition.records.get(offset)?)));
                let lost = records.find(|(offset, id)| {
                    let may_be_compacted = self.may_be_compacted(topic, partition, *offset)
                        || (topic.name == TopicName::Compacted && self.has_unknown_successor(*id));
                    !observed.is_some_and(|it| it.has(*offset, *id)) && !may_be_compacted
                });
                findings.extend(lost.map(|(offset, _)| {
                    let text =
                        format!("the standby deletes offset {offset} of {}-{index} too early", topic.name);
                    (Check::CopyShrinks, text)
                }));
            }
        }
        findings
    }
}
