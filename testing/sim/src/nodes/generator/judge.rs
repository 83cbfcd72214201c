//! Compares what consumers can read with the model, and then makes it the basis of the next comparison.
//!
//! Invariant: an acknowledged record may be absent only if its deletion was requested, a fault has destroyed every copy, or a failover
//! or a revert has reported its loss. What the product says is evidence only of what the operator was told.
use super::model::{Check, Finding, Incarnation, Model, NO_OFFSET, Outcome, Partition, Topic, WriteId};
use super::observation::{Observation, ObservedPartition, ObservedTopic, Visibility};
use super::steps::{Group, TopicName};
use controller::link::{FailoverReport, OffsetReason};
use std::collections::{BTreeMap, BTreeSet};

/// What the operator knew at a failover.
pub(super) struct Failover {
    pub(super) report: FailoverReport,
    /// When the command was sent.
    pub(super) began_ms: u64,
    /// False if the standby could still have records of an earlier history, as at the start of a fail-back.
    pub(super) is_of_one_history: bool,
    /// The link's status has said that everything before this time was copied, including the groups' offsets.
    pub(super) offsets_copied_ms: u64,
}

/// What has happened since the last comparison.
pub(super) enum Occasion {
    /// Nothing that may lose data or bring it back.
    Steady,
    /// A promotion, a demotion or a restore. Deleted topics may return, as the manual says.
    Switch,
    Failover(Box<Failover>),
    /// The znodes were restored without the partitions. It has the problems that the nodes have reported since.
    RevertedTree(Vec<String>),
}

impl Failover {
    fn names_partition(&self, name: TopicName, index: usize) -> bool {
        let mut incomplete = self.report.incomplete_partitions.iter();
        incomplete.any(|it| it.topic == name.as_str() && it.partition as usize == index)
    }

    fn warns_of(&self, name: TopicName) -> bool {
        self.report.warnings.iter().any(|warning| warning.contains(name.as_str()))
    }

    /// Whether the operator is told to take a group back.
    fn names_group(&self, group: Group) -> bool {
        let report = serde_json::to_value(&self.report).unwrap_or_default();
        let mut offsets = report["group_offsets"].as_array().into_iter().flatten();
        offsets.any(|it| it["group"] == group.as_str() && it["is_applied"] == false)
    }

    /// Whether the operator is told that a group's offset may belong to another topic with this name.
    fn doubts_topic(&self, group: Group, name: TopicName, index: usize) -> bool {
        self.report.group_offsets.iter().any(|it| {
            (it.reason, it.is_applied) == (OffsetReason::UnconfirmedTopic, false)
                && (&*it.group, &*it.topic, it.partition as usize) == (group.as_str(), name.as_str(), index)
        })
    }

    fn covers(&self, sent_ms: u64) -> bool {
        sent_ms as i64 >= self.began_ms as i64 - self.report.lag_ms
    }
}

impl Model {
    /// The incarnations whose acknowledged records a topic has.
    fn owners(&self, observed: &ObservedTopic) -> BTreeSet<Incarnation> {
        let writes =
            observed.partitions.iter().flat_map(|it| it.records.values()).map(|(id, _)| &self.writes[id]);
        writes.filter(|write| write.acknowledged_ms.is_some()).map(|write| write.topic).collect()
    }

    /// Its records identify a topic, because a write-back gives it another ID.
    fn identify(&self, name: TopicName, observed: &ObservedTopic) -> Option<Incarnation> {
        let by_id = self.topic_ids.get(&observed.id).or(self.history.current.get(&name));
        self.owners(observed).last().or(by_id).copied()
    }

    fn find<'a>(&self, observation: &'a Observation, incarnation: Incarnation) -> Option<&'a ObservedTopic> {
        let name = self.history.topics[&incarnation].name;
        observation.get(&name).filter(|it| self.identify(name, it) == Some(incarnation))
    }

    /// The records that must exist, and that an observation lacks.
    fn missing(
        &self,
        topic: &Topic,
        partition: &Partition,
        observed: Option<&ObservedPartition>,
        now_ms: u64,
    ) -> Vec<(i64, WriteId)> {
        let records = partition.records.iter().map(|(offset, id)| (*offset, *id));
        let absent = records.filter(|(offset, id)| !observed.is_some_and(|it| it.has(*offset, *id)));
        let is_required = |offset: i64| {
            !self.may_be_deleted(topic, partition, offset, now_ms)
                && !self.may_be_compacted(topic, partition, offset)
        };
        absent.filter(|(offset, _)| is_required(*offset)).collect()
    }

    /// Judges the cluster that orders the writes.
    pub(super) fn judge(&self, observation: &Observation, occasion: &Occasion, now_ms: u64) -> Vec<Finding> {
        let mut findings = Vec::new();
        for incarnation in self.history.current.values() {
            self.judge_losses(*incarnation, observation, occasion, now_ms, &mut findings);
        }
        let failover = if let Occasion::Failover(it) = occasion { Some(&**it) } else { None };
        if failover.is_some_and(|it| !it.is_of_one_history) {
            return findings;
        }
        for (name, observed) in observation {
            let Some(incarnation) = self.identify(*name, observed) else { continue };
            let current = self.history.current.get(name);
            if current != Some(&incarnation) && failover.is_none() {
                let is_uncertain = current.is_some_and(|it| self.history.topics[it].is_uncertain);
                if matches!(occasion, Occasion::Steady) && !is_uncertain {
                    findings.push((Check::DeletedDataReturns, format!("the deleted topic {name} exists")));
                }
                continue;
            }
            let Some(topic) = self.history.topics.get(&incarnation) else { continue };
            self.judge_content(topic, observed, &mut findings);
            judge_groups(topic, observed, occasion, &mut findings);
        }
        if !matches!(occasion, Occasion::RevertedTree(_)) {
            self.judge_transactions(observation, failover, now_ms, &mut findings);
        }
        findings
    }

    fn judge_losses(
        &self,
        incarnation: Incarnation,
        observation: &Observation,
        occasion: &Occasion,
        now_ms: u64,
        findings: &mut Vec<Finding>,
    ) {
        let (topic, found) = (&self.history.topics[&incarnation], self.find(observation, incarnation));
        let name = topic.name;
        if topic.is_uncertain && found.is_none() {
            return;
        }
        let count = observation.get(&name).map_or(0, |it| it.partitions.len());
        if count < topic.partitions.len() && matches!(occasion, Occasion::Steady | Occasion::Switch) {
            let text = format!("{name} has {count} of its {} partitions", topic.partitions.len());
            findings.push((Check::TopicLost, text));
        }
        for (index, partition) in topic.partitions.iter().enumerate() {
            let observed = found.and_then(|it| it.partitions.get(index));
            let missing = self.missing(topic, partition, observed, now_ms);
            let Some(&(first, id)) = missing.first() else { continue };
            let extent =
                observed.map_or("does not exist".to_owned(), |it| format!("has {}..{}", it.start, it.end));
            let text =
                format!("{name}-{index} {extent}, and lacks {} records from offset {first}", missing.len());
            match occasion {
                Occasion::Failover(failover) => {
                    let copied_end =
                        observed.map_or(0, |it| it.records.keys().last().map_or(it.start, |it| it + 1));
                    // The standby cannot name a partition of which it has never heard.
                    let is_reported = failover.warns_of(name)
                        || failover.names_partition(name, index)
                        || (observed.is_none() && failover.covers(self.writes[&id].sent_ms));
                    if first < copied_end && failover.is_of_one_history {
                        findings.push((Check::RecordLost, format!("after a failover, {text}")));
                    } else if !is_reported {
                        let text =
                            format!("after a failover with a lag of {} ms, {text}", failover.report.lag_ms);
                        findings.push((Check::LossNotReported, text));
                    }
                }
                Occasion::RevertedTree(problems) => {
                    if !problems.iter().any(|it| it.contains(name.as_str()) || it.contains("reverted")) {
                        findings
                            .push((Check::LossNotReported, format!("after a revert of the znodes, {text}")));
                    }
                }
                Occasion::Steady | Occasion::Switch => findings.push((Check::RecordLost, text)),
            }
        }
    }

    /// Each record is the one that was acknowledged at its offset, and no deleted key is back.
    fn judge_content(&self, topic: &Topic, observed: &ObservedTopic, findings: &mut Vec<Finding>) {
        let name = topic.name;
        if self.owners(observed).len() > 1 {
            findings.push((
                Check::TopicsMixed,
                format!("{name} has records of a deleted topic and of its successor"),
            ));
        }
        for (index, (partition, observed)) in topic.partitions.iter().zip(&observed.partitions).enumerate() {
            let (mut ids, mut last_of_key) = (BTreeSet::new(), BTreeMap::new());
            for (&offset, &(id, visibility)) in &observed.records {
                if let Some(other) = partition.records.get(&offset).filter(|other| **other != id) {
                    let text =
                        format!("offset {offset} of {name}-{index} has record {id} instead of {other}");
                    findings.push((Check::RecordsDiffer, text));
                }
                if !ids.insert(id) {
                    findings.push((
                        Check::RecordsDiffer,
                        format!("{name}-{index} has record {id} again at {offset}"),
                    ));
                }
                if visibility == Visibility::Visible && name == TopicName::Compacted {
                    last_of_key.insert(self.writes[&id].key, (offset, id));
                }
            }
            for (key, (offset, id)) in
                last_of_key.into_iter().filter(|(_, it)| !self.writes[&it.1].is_tombstone)
            {
                // Markers of a failover can have the offsets of lost records.
                let end = observed.records.keys().last().map_or(0, |last| last + 1);
                let last = self.successors(partition, offset, id).filter(|(later, _)| *later < end).last();
                if let Some((deleted, _)) = last.filter(|(_, id)| self.writes[id].is_tombstone) {
                    let text =
                        format!("{name}-{index} has key k{key} at {offset}, which was deleted at {deleted}");
                    findings.push((Check::DeletedDataReturns, text));
                }
            }
        }
    }

    /// The visibility of the records of each transaction. `None` stands for a record that is lost.
    fn transaction_parts(
        &self,
        observation: &Observation,
        now_ms: u64,
    ) -> BTreeMap<usize, Vec<Option<Visibility>>> {
        let mut parts = BTreeMap::<usize, Vec<_>>::new();
        for incarnation in self.history.current.values() {
            let (topic, found) = (&self.history.topics[incarnation], self.find(observation, *incarnation));
            for (index, partition) in topic.partitions.iter().enumerate() {
                let observed = found.and_then(|it| it.partitions.get(index));
                if observed.is_none() && topic.is_uncertain {
                    continue;
                }
                let records = observed.into_iter().flat_map(|it| it.records.values());
                let present = records.map(|(id, visibility)| (*id, Some(*visibility)));
                let missing = self.missing(topic, partition, observed, now_ms);
                for (id, part) in present.chain(missing.into_iter().map(|(_, id)| (id, None))) {
                    if let Some(transaction) = self.writes[&id].transaction {
                        parts.entry(transaction).or_default().push(part);
                    }
                }
            }
        }
        parts
    }

    fn judge_transactions(
        &self,
        observation: &Observation,
        failover: Option<&Failover>,
        now_ms: u64,
        findings: &mut Vec<Finding>,
    ) {
        for (number, parts) in self.transaction_parts(observation, now_ms) {
            let Some(transaction) = self.history.transactions.get(&number) else { continue };
            let visible = parts.iter().filter(|it| **it == Some(Visibility::Visible)).count();
            let is_whole = visible == parts.len();
            let is_valid = match (transaction.outcome, failover) {
                (Outcome::Torn, _) => true,
                (Outcome::Aborted, _) => visible == 0,
                (Outcome::Committed, None) => !parts.iter().flatten().any(|it| *it != Visibility::Visible),
                (Outcome::Unknown, None) => visible == 0 || is_whole,
                (_, Some(failover)) => {
                    let mut listed = failover.report.transactions.iter();
                    visible == 0
                        || is_whole
                        || listed.any(|it| it.producer_id == transaction.producer_id && it.may_be_torn)
                }
            };
            if !is_valid {
                let text = format!("the records of {transaction:?} are {parts:?}");
                findings.push((Check::TransactionBroken, text));
            }
            let Some(((input, index, offset), failover)) = transaction.input.zip(failover) else { continue };
            let observed = self.find(observation, input).and_then(|it| it.partitions.get(index));
            let committed =
                observed.and_then(|it| it.committed.get(&Group::Copier)).copied().unwrap_or(NO_OFFSET);
            let is_lost = transaction.outcome == Outcome::Committed && visible == 0;
            if is_lost && committed >= offset && !failover.names_group(Group::Copier) {
                let text = format!(
                    "the pipeline continues at {committed} without its output for offset {}",
                    offset - 1
                );
                findings.push((Check::OutputLost, text));
            }
        }
    }

    /// Judges a cluster whose link claims to have everything that was acknowledged before `as_of_ms`.
    pub(super) fn judge_complete_copy(
        &self,
        observation: &Observation,
        as_of_ms: u64,
        now_ms: u64,
    ) -> Vec<Finding> {
        let mut findings = Vec::new();
        for (name, incarnation) in &self.history.current {
            let (topic, found) = (&self.history.topics[incarnation], self.find(observation, *incarnation));
            if topic.is_uncertain || topic.changed_ms > as_of_ms {
                continue;
            }
            found.into_iter().for_each(|found| self.judge_content(topic, found, &mut findings));
            for (index, partition) in topic.partitions.iter().enumerate() {
                let mut missing =
                    self.missing(topic, partition, found.and_then(|it| it.partitions.get(index)), now_ms);
                missing
                    .retain(|(_, id)| self.writes[id].acknowledged_ms.is_some_and(|at_ms| at_ms < as_of_ms));
                if let Some((first, _)) = missing.first() {
                    let count = missing.len();
                    let text = format!(
                        "there is no lag, but the copy of {name}-{index} lacks {count} records from {first}"
                    );
                    findings.push((Check::StatusUntrue, text));
                }
            }
        }
        findings
    }

    /// Checks that a standby still has what it had, or a later record of the same key, and notes what it has now.
    pub(super) fn judge_standby(&mut self, observation: &Observation, now_ms: u64) {
        for (name, incarnation) in self.history.current.clone() {
            let found = self.find(observation, incarnation);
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
                let lost = absent.iter().filter(|(offset, id)| {
                    partition.copied.contains(offset)
                        && !topic.is_uncertain
                        && !self.may_be_deleted(topic, partition, *offset, now_ms)
                        && !is_replaced(*offset, *id)
                });
                let lost: Vec<i64> = lost.map(|(offset, _)| *offset).collect();
                if !lost.is_empty() {
                    let text = format!(
                        "the standby no longer has offsets {lost:?} of {name}-{index}, or later values"
                    );
                    self.report(Check::CopyShrinks, text);
                }
                self.partition(incarnation, index).copied =
                    copied.into_iter().map(|(offset, _)| offset).collect();
            }
        }
    }

    /// Makes an observation of the cluster that orders the writes the basis of the next comparison.
    pub(super) fn adopt(&mut self, observation: &Observation, occasion: &Occasion, now_ms: u64) {
        let is_lossy = matches!(occasion, Occasion::Failover(_) | Occasion::RevertedTree(_));
        let mut current = BTreeMap::new();
        for (name, observed) in observation {
            let incarnation = self.identify(*name, observed).unwrap_or_else(|| self.next_id());
            let has_returned = self.history.current.get(name) != Some(&incarnation);
            self.history.topics.entry(incarnation).or_insert_with(|| Topic::new(*name, 0, now_ms));
            self.topic_ids.insert(observed.id, incarnation);
            current.insert(*name, incarnation);
            let topic = self.topic(incarnation);
            topic.partitions.resize_with(observed.partitions.len(), Partition::default);
            topic.is_uncertain = false;
            topic.local_retention.take_if(|_| is_lossy || has_returned);
            for (index, observed) in observed.partitions.iter().enumerate() {
                self.adopt_partition(incarnation, index, observed, is_lossy || has_returned, now_ms);
            }
        }
        self.history.current = current;
        let mut parts = self.transaction_parts(observation, now_ms);
        for (number, transaction) in &mut self.history.transactions {
            let parts = parts.remove(number).unwrap_or_default();
            let is_visible = |part: &Option<Visibility>| *part == Some(Visibility::Visible);
            if is_lossy && transaction.outcome != Outcome::Aborted {
                // The other cluster can still have the parts that this one lacks.
                let is_whole = !parts.is_empty() && parts.iter().all(is_visible);
                transaction.outcome = if is_whole { Outcome::Committed } else { Outcome::Torn };
            }
        }
    }

    fn adopt_partition(
        &mut self,
        incarnation: Incarnation,
        index: usize,
        observed: &ObservedPartition,
        is_lossy: bool,
        now_ms: u64,
    ) {
        let topic = &self.history.topics[&incarnation];
        let partition = &topic.partitions[index];
        let end = observed.records.keys().last().map_or(0, |last| last + 1);
        // A loss is reported once. Records that were deleted on request stay, because a standby can still have them.
        let missing = self.missing(topic, partition, Some(observed), now_ms);
        let mut records = partition.records.clone();
        records.retain(|offset, id| match is_lossy {
            true => *offset < end && self.writes[id].is_tombstone,
            false => !missing.contains(&(*offset, *id)),
        });
        records.extend(observed.records.iter().map(|(offset, (id, _))| (*offset, *id)));
        let partition = self.partition(incarnation, index);
        partition.records = records;
        if is_lossy {
            partition.deleted_below = observed.start;
        }
        for (group, committed) in &observed.committed {
            let position = partition.groups.entry(*group).or_default();
            if is_lossy {
                position.reached = position.reached.min(observed.end);
            }
            (position.committed, position.reached) = (*committed, position.reached.max(*committed));
            position.since_ms.take_if(|_| *committed == NO_OFFSET);
            position.pending.clear();
        }
    }
}

fn judge_groups(topic: &Topic, observed: &ObservedTopic, occasion: &Occasion, findings: &mut Vec<Finding>) {
    let name = topic.name;
    for (index, (partition, observed)) in topic.partitions.iter().zip(&observed.partitions).enumerate() {
        for (group, &found) in &observed.committed {
            let position = partition.groups.get(group).cloned().unwrap_or_default();
            let (reached, is_lost) = match occasion {
                Occasion::Failover(failover) if failover.doubts_topic(*group, name, index) => continue,
                Occasion::Failover(failover) => (
                    // There is no record to skip below the log start offset.
                    position.reached.min(observed.end).max(observed.start),
                    found == NO_OFFSET && position.since_ms.is_some_and(|ms| ms < failover.offsets_copied_ms),
                ),
                Occasion::RevertedTree(_) => continue,
                // A link that polls offsets deletes none, so a former source keeps those that a failover has lost.
                Occasion::Switch if position.committed == NO_OFFSET => (position.reached, false),
                Occasion::Steady | Occasion::Switch => {
                    (position.reached, found != position.committed && !position.pending.contains(&found))
                }
            };
            let text = format!("{group:?} has offset {found} in {name}-{index}");
            if found > reached {
                findings.push((Check::GroupSkips, format!("{text}, but has read only up to {reached}")));
            } else if is_lost {
                findings
                    .push((Check::OffsetLost, format!("{text}, but has committed {}", position.committed)));
            }
        }
    }
}
