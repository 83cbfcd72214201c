//! Compares what consumers can read with the model, and then makes it the basis of the next comparison.
//!
//! Invariant: an acknowledged record may be absent only if its deletion was requested, a fault has destroyed every copy, or a failover
//! or a restore has reported its loss. What the product says is evidence only of what the operator was told. A restore of only the znodes
//! can remove whole partitions, but no record of a partition that remains.
use super::group_commands::judge_share_changes;
use super::group_offsets::{judge_groups, judge_offsets_beyond_end};
use super::model::{Check, Finding, Incarnation, Model, NO_OFFSET, Outcome, Partition, Topic, WriteId};
use super::observation::{Observation, ObservedPartition, ObservedTopic, Visibility};
use super::steps::{Group, TopicName};
use controller::link::{FailoverReport, GroupOffset, OffsetReason};
use controller::view::TRANSACTIONS_TOPIC;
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
    /// The topics that the operator has released or added to `--topics`. Their first copy can begin long after their first record.
    pub(super) late_topics: BTreeSet<TopicName>,
}

/// What has happened since the last comparison.
pub(super) enum Occasion {
    /// Nothing that may lose data or bring it back.
    Steady,
    /// A promotion, a demotion or a restore of everything.
    Switch,
    Failover(Box<Failover>),
    /// Some nodes or directories were restored, or the operator has accepted a loss in a switch.
    Loss {
        /// The problems and messages that the operator has seen since.
        reports: Vec<String>,
        /// Older writes are in the backup too.
        backup_ms: u64,
        /// The topics that the backup has.
        backup_topics: BTreeSet<Incarnation>,
        /// How many partitions of each topic the backup's znodes have, if all nodes get them. Any other one that `zoolog loss restore`
        /// or CreatePartitions has brought back since the backup has older writes, which are in stray directories again.
        listed_partitions: BTreeMap<Incarnation, usize>,
        /// Present if only the znodes were restored, so that all partition directories and the bucket are intact. These topics have
        /// the same ID and number of partitions in the backup, and no report excuses a loss in them.
        intact_topics: Option<BTreeSet<String>>,
    },
}

impl Occasion {
    /// Whether the operator was told of a loss in this topic, and the occasion can explain one.
    pub(super) fn reports(&self, topic: &str) -> bool {
        match self {
            Occasion::Loss { intact_topics: Some(intact), .. } if intact.contains(topic) => false,
            Occasion::Loss { reports, .. } => reports.iter().any(|it| it.contains(topic)),
            _ => false,
        }
    }

    pub(super) fn restores_only_znodes(&self) -> bool {
        matches!(self, Occasion::Loss { intact_topics: Some(_), .. })
    }
}

impl Failover {
    pub(super) fn names_partition(&self, topic: &str, index: usize) -> bool {
        let mut incomplete = self.report.incomplete_partitions.iter();
        incomplete.any(|it| it.topic == topic && it.partition as usize == index)
    }

    /// Where the report says that a partition's copy ends.
    pub(super) fn end_offset(&self, name: TopicName, index: usize) -> Option<i64> {
        *self.report.end_offsets.get(name.as_str())?.get(index)?
    }

    /// Whether the report says that the link was not copying a topic.
    pub(super) fn was_held(&self, topic: &str) -> bool {
        let text = format!("the topic {topic} was held");
        self.report.warnings.iter().any(|warning| warning.starts_with(&text))
    }

    pub(super) fn warns_of(&self, name: TopicName) -> bool {
        self.report.warnings.iter().any(|warning| warning.contains(name.as_str()))
    }

    /// Whether the operator is told that the standby's topic is not a copy, and so lacks the records of the source's topic.
    pub(super) fn names_own_topic(&self, name: TopicName) -> bool {
        let warnings = self.report.warnings.iter();
        let mut lists = warnings.filter_map(|it| it.split_once("this cluster's topics are not copies: "));
        lists.any(|(_, list)| list.split(", ").any(|it| it == name.as_str()))
    }

    /// The entries about which the operator decides, except those that only concern compaction.
    fn unapplied_offsets(&self) -> impl Iterator<Item = &GroupOffset> {
        self.report.group_offsets.iter().filter(|it| !it.is_applied && it.reason != OffsetReason::Compaction)
    }

    /// Whether the operator is told to take a group back.
    fn names_group(&self, group: Group) -> bool {
        self.unapplied_offsets().any(|it| it.group == group.as_str())
    }

    /// The offset to which the report asks the operator to move a group.
    fn proposed_offset(&self, group: Group, name: TopicName, index: usize) -> Option<i64> {
        let mut unapplied = self.unapplied_offsets();
        let key = (group.as_str(), name.as_str(), index);
        unapplied.find(|it| (&*it.group, &*it.topic, it.partition as usize) == key).map(|it| it.to)
    }

    /// Whether the operator is told that a group's offset may belong to another topic with this name.
    pub(super) fn doubts_topic(&self, group: Group, name: TopicName, index: usize) -> bool {
        self.report.group_offsets.iter().any(|it| {
            (it.reason, it.is_applied) == (OffsetReason::UnconfirmedTopic, false)
                && (&*it.group, &*it.topic, it.partition as usize) == (group.as_str(), name.as_str(), index)
        })
    }

    /// Whether the operator is told that a producer's transaction was aborted.
    fn has_aborted(&self, producer_id: i64) -> bool {
        self.report.transactions.iter().any(|it| it.producer_id == producer_id && !it.is_committed)
    }

    /// Whether a write is in the time window of the report.
    pub(super) fn covers(&self, sent_ms: u64) -> bool {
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
    pub(super) fn identify(&self, name: TopicName, observed: &ObservedTopic) -> Option<Incarnation> {
        let by_id = self.topic_ids.get(&observed.id).or(self.history.current.get(&name));
        self.owners(observed).last().or(by_id).copied()
    }

    pub(super) fn find<'a>(
        &self,
        observation: &'a Observation,
        incarnation: Incarnation,
    ) -> Option<&'a ObservedTopic> {
        let name = self.history.topics[&incarnation].name;
        observation.get(&name).filter(|it| self.identify(name, it) == Some(incarnation))
    }

    /// The records that must exist, and that an observation lacks.
    pub(super) fn missing(
        &self,
        topic: &Topic,
        partition: &Partition,
        observed: Option<&ObservedPartition>,
        now_ms: u64,
    ) -> Vec<(i64, WriteId)> {
        let records = partition.records.iter().map(|(offset, id)| (*offset, *id));
        let absent = records.filter(|(offset, id)| !observed.is_some_and(|it| it.has(*offset, *id)));
        let is_replaced = |offset: i64, id: WriteId| {
            let mut later = observed.into_iter().flat_map(|it| it.records.range(offset + 1..));
            topic.compacts(id)
                && later.any(|(_, (other, visibility))| {
                    *visibility == Visibility::Visible && self.writes[other].key == self.writes[&id].key
                })
        };
        let is_required = |offset: i64, id: WriteId| {
            !self.may_be_deleted(topic, partition, offset, now_ms)
                && !self.may_be_compacted(topic, partition, offset)
                && !is_replaced(offset, id)
        };
        absent.filter(|(offset, id)| is_required(*offset, *id)).collect()
    }

    /// Judges the cluster that orders the writes.
    pub(super) fn judge(&self, observation: &Observation, occasion: &Occasion, now_ms: u64) -> Vec<Finding> {
        let mut findings = Vec::new();
        for incarnation in self.history.current.values() {
            self.judge_losses(*incarnation, observation, occasion, now_ms, &mut findings);
        }
        let failover = if let Occasion::Failover(it) = occasion { Some(&**it) } else { None };
        let has_other_history = failover.is_some_and(|it| !it.is_of_one_history);
        for (name, observed) in observation {
            self.judge_records(*name, observed, &mut findings);
            let Some(incarnation) = self.identify(*name, observed) else { continue };
            let current = self.history.current.get(name);
            let is_uncertain = current.is_some_and(|it| self.history.topics[it].is_uncertain);
            if current != Some(&incarnation)
                && !is_uncertain
                && !self.may_return(*name, incarnation, occasion)
            {
                findings.push((Check::DeletedDataReturns, format!("the deleted topic {name} exists")));
            }
            if current != Some(&incarnation) && (failover.is_none() || self.unlinked == Some(*name)) {
                continue;
            }
            if let Some(failover) = failover.filter(|_| has_other_history) {
                if self.unlinked != Some(*name) && !failover.names_own_topic(*name) {
                    judge_offsets_beyond_end(*name, observed, &mut findings);
                }
                continue;
            }
            let Some(topic) = self.history.topics.get(&incarnation) else { continue };
            if occasion.restores_only_znodes() {
                findings.extend(self.judge_abandoned_records(*name, observed));
            }
            if occasion.restores_only_znodes() || !occasion.reports(name.as_str()) {
                // The source can have written other records to these offsets before it deleted its topic.
                if current == Some(&incarnation) || !failover.is_some_and(|it| it.names_own_topic(*name)) {
                    self.judge_content(topic, observed, &mut findings);
                }
                self.judge_share_group(topic, observed, occasion, now_ms, &mut findings);
                findings.extend(judge_share_changes(topic, observed, occasion));
                judge_groups(self, topic, observed, occasion, &mut findings);
                if let Some(failover) = failover.filter(|_| current == Some(&incarnation)) {
                    findings.extend(self.judge_skipped_keys(topic, observed, failover));
                }
                findings.extend(judge_gaps(topic, observed));
            }
            if matches!(occasion, Occasion::Steady | Occasion::Switch) && !topic.is_uncertain {
                findings.extend(judge_settings(topic, observed, false));
            }
            findings.extend(self.judge_deleted_records(topic, observed, occasion));
            if matches!(occasion, Occasion::Steady) {
                judge_reassignments(topic, observed, &mut findings);
            }
        }
        if !has_other_history {
            self.judge_transactions(observation, occasion, now_ms, &mut findings);
        }
        findings
    }

    /// No record returns that an earlier restore or failover has discarded, even at an offset where the model has no record.
    fn judge_abandoned_records(&self, name: TopicName, observed: &ObservedTopic) -> Option<Finding> {
        observed.partitions.iter().enumerate().find_map(|(index, observed)| {
            let (offset, (id, _)) =
                observed.records.iter().find(|(_, (id, _))| self.abandoned.contains(id))?;
            let text = format!("offset {offset} of {name}-{index} has record {id} of an abandoned history");
            Some((Check::RecordsDiffer, text))
        })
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
        if topic.may_be_absent && found.is_none() {
            return;
        }
        let count = observation.get(&name).map_or(0, |it| it.partitions.len());
        // If a creation had no response, an empty topic with an unknown ID can also be its deleted predecessor.
        let may_be_predecessor = topic.may_be_absent
            && !self.topic_ids.values().any(|it| *it == incarnation)
            && found.is_some_and(|it| self.owners(it).is_empty())
            && self.may_return(name, incarnation, occasion);
        if count < topic.partitions.len()
            && !may_be_predecessor
            && matches!(occasion, Occasion::Steady | Occasion::Switch)
        {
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
                    let last =
                        observed.map_or(0, |it| it.records.keys().last().map_or(it.start, |it| it + 1));
                    let copied_end = failover.end_offset(name, index).filter(|_| observed.is_some());
                    // Compaction may have removed a record because of a later one that was not copied, or after the failover
                    // has aborted its transaction.
                    let may_be_compacted = |id: WriteId| {
                        let transaction = self.writes[&id].transaction;
                        let transaction = transaction.and_then(|it| self.history.transactions.get(&it));
                        self.has_unknown_successor(id)
                            || transaction.is_some_and(|it| failover.has_aborted(it.producer_id))
                    };
                    let was_copied = |(offset, id): &(i64, WriteId)| {
                        (*offset < last.max(copied_end.unwrap_or(0)) || partition.copied.contains(offset))
                            && !(name == TopicName::Compacted && may_be_compacted(*id))
                    };
                    // The standby cannot name a partition of which it has never heard.
                    let is_any_age_reported = failover.late_topics.contains(&name)
                        && failover.report.incomplete_since_ms == Some(0);
                    let is_reported = failover.names_partition(name.as_str(), index)
                        || failover.names_own_topic(name)
                        || (found.is_none() && is_any_age_reported)
                        || (observed.is_none()
                            && (failover.warns_of(name) || failover.covers(self.writes[&id].sent_ms)));
                    if failover.is_of_one_history && missing.iter().any(was_copied) {
                        findings.push((Check::RecordLost, format!("after a failover, {text}")));
                    } else if !is_reported {
                        let text =
                            format!("after a failover with a lag of {} ms, {text}", failover.report.lag_ms);
                        findings.push((Check::LossNotReported, text));
                    }
                }
                Occasion::Loss { intact_topics: Some(intact), .. }
                    if observed.is_some() || intact.contains(name.as_str()) =>
                {
                    findings.push((Check::RecordLost, format!("after a restore of only the znodes, {text}")));
                }
                Occasion::Loss { backup_ms, listed_partitions, .. } => {
                    let is_removed = observed.is_none()
                        && listed_partitions.get(&incarnation).is_some_and(|count| index >= *count);
                    let is_older = self.writes[&id].acknowledged_ms.is_some_and(|at_ms| at_ms < *backup_ms);
                    if is_older && !is_removed {
                        findings.push((Check::RecordLost, format!("{text}, which the backup has")));
                    } else if !occasion.reports(name.as_str()) {
                        findings.push((Check::LossNotReported, text));
                    }
                }
                Occasion::Steady | Occasion::Switch => findings.push((Check::RecordLost, text)),
            }
        }
    }

    /// What holds in any history: each record occurs once, in its own topic, and at the offset that was acknowledged.
    pub(super) fn judge_records(
        &self,
        name: TopicName,
        observed: &ObservedTopic,
        findings: &mut Vec<Finding>,
    ) {
        if self.owners(observed).len() > 1 {
            let text = format!("{name} has records of a deleted topic and of its successor");
            findings.push((Check::TopicsMixed, text));
        }
        for (index, observed) in observed.partitions.iter().enumerate() {
            let mut ids = BTreeSet::new();
            for (offset, (id, _)) in &observed.records {
                if !ids.insert(id) || self.writes[id].offset.is_some_and(|it| it != *offset) {
                    let text = format!("{name}-{index} has record {id} at a second offset, {offset}");
                    findings.push((Check::RecordsDiffer, text));
                }
            }
        }
    }

    /// Each record is the one that was acknowledged at its offset, and no deleted key is back.
    pub(super) fn judge_content(&self, topic: &Topic, observed: &ObservedTopic, findings: &mut Vec<Finding>) {
        let name = topic.name;
        for (index, (partition, observed)) in topic.partitions.iter().zip(&observed.partitions).enumerate() {
            let mut last_of_key = BTreeMap::new();
            for (&offset, &(id, visibility)) in &observed.records {
                if let Some(other) = partition.records.get(&offset).filter(|other| **other != id) {
                    let text =
                        format!("offset {offset} of {name}-{index} has record {id} instead of {other}");
                    findings.push((Check::RecordsDiffer, text));
                }
                if visibility == Visibility::Visible && name == TopicName::Compacted {
                    last_of_key.insert(self.writes[&id].key, (offset, id));
                }
            }
            for (key, (offset, id)) in
                last_of_key.into_iter().filter(|(_, it)| !self.writes[&it.1].is_tombstone)
            {
                // A delete delay keeps the records of a DeleteRecords, whose keys the link cannot compare with the source's.
                if offset < partition.deleted_below {
                    continue;
                }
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
                    if let Some(transaction) = self.writes[&id].transaction
                        && !self.unfinished_records.contains(&id)
                    {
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
        occasion: &Occasion,
        now_ms: u64,
        findings: &mut Vec<Finding>,
    ) {
        let failover = if let Occasion::Failover(it) = occasion { Some(&**it) } else { None };
        // A partition can lose a marker, and a coordinator its decision.
        let mut topics = TopicName::ALL.iter().map(|it| it.as_str()).chain([TRANSACTIONS_TOPIC]);
        let has_reported_loss = topics.any(|topic| occasion.reports(topic));
        for (number, parts) in self.transaction_parts(observation, now_ms) {
            let Some(transaction) = self.history.transactions.get(&number) else { continue };
            let visible = parts.iter().filter(|it| **it == Some(Visibility::Visible)).count();
            let is_whole = visible == parts.len();
            let is_valid = match (transaction.outcome, failover) {
                (Outcome::Torn, _) => true,
                (Outcome::Aborted, _) => visible == 0,
                _ if has_reported_loss => true,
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
            // No offset brings back an input that was deleted.
            let has_input = observed.is_some_and(|it| it.start < offset);
            if !is_lost || !has_input {
                continue;
            }
            let name = self.history.topics[&input].name;
            let proposed = failover.proposed_offset(Group::Copier, name, index);
            let resumed = committed.min(proposed.unwrap_or(committed));
            // The failover promises no particular offset in these inputs.
            let is_any_entry_enough = self.unlinked == Some(name);
            if resumed >= offset && !(is_any_entry_enough && failover.names_group(Group::Copier)) {
                let text = format!(
                    "the pipeline continues at {resumed} without its output for offset {}",
                    offset - 1
                );
                findings.push((Check::OutputLost, text));
            }
        }
    }

    /// Notes what the old cluster must set aside when it follows the one that has taken over in a failover.
    fn note_lost_records(&mut self, observation: &Observation, now_ms: u64) {
        let mut lost = BTreeMap::new();
        for incarnation in self.history.current.values() {
            let topic = &self.history.topics[incarnation];
            // A topic that was never copied stays as it is.
            let Some(found) = self.find(observation, *incarnation) else { continue };
            for (partition, observed) in topic.partitions.iter().zip(&found.partitions) {
                let missing = self.missing(topic, partition, Some(observed), now_ms).into_iter();
                let kept = missing.filter(|(_, id)| !topic.is_uncertain && !self.has_unknown_successor(*id));
                lost.extend(kept.map(|(_, id)| (id, self.expiry_ms(topic, id))));
            }
        }
        self.lost_records = lost;
    }

    /// Notes the groups of the partitions that a topic lacks after a failover. Offsets are stored by topic name, so they can be those
    /// of another incarnation.
    fn note_rewound_groups(&mut self, incarnation: Incarnation, partitions: usize) {
        let (name, mut rewound) = (self.topic(incarnation).name, BTreeSet::new());
        for topic in self.history.topics.values().filter(|it| it.name == name) {
            rewound.extend(topic.rewound_groups.iter().filter(|(index, _)| *index >= partitions).copied());
            for (index, lost) in topic.partitions.iter().enumerate().skip(partitions) {
                rewound.extend(lost.groups.keys().map(|group| (index, *group)));
            }
        }
        self.topic(incarnation).rewound_groups.extend(rewound);
    }

    /// Nothing identifies a written-back topic without records. If the link held it or the source had no such topic, it can be an
    /// earlier topic of that name, and have the retention that was requested for that one.
    fn note_earlier_retention(&mut self, incarnation: Incarnation, held: &ObservedTopic) {
        let Some(ms) = held.settings.get("retention.ms").and_then(|it| it.parse::<u64>().ok()) else {
            return;
        };
        let name = self.topic(incarnation).name;
        let mut earlier = self.history.topics.range(..incarnation).map(|(_, topic)| topic);
        if earlier.any(|it| it.name == name && it.retention_ms.is_some_and(|shortest| shortest <= ms)) {
            let retention_ms = &mut self.topic(incarnation).retention_ms;
            *retention_ms = Some(retention_ms.map_or(ms, |shortest| shortest.min(ms)));
        }
    }

    /// A topic that the link has not copied back is an outdated copy, which can end between a record and its marker.
    fn note_unfinished_records(&mut self, outdated: &ObservedTopic) {
        let records = outdated.partitions.iter().flat_map(|it| it.records.values());
        for (id, _) in records.filter(|(_, visibility)| *visibility != Visibility::Visible) {
            if self.outcome_of(*id).is_some_and(|outcome| outcome != Outcome::Aborted) {
                self.unfinished_records.insert(*id);
            }
        }
    }

    /// Makes an observation of the cluster that orders the writes the basis of the next comparison.
    pub(super) fn adopt(&mut self, observation: &Observation, occasion: &Occasion, now_ms: u64) {
        let is_lossy = matches!(occasion, Occasion::Failover(_) | Occasion::Loss { .. });
        if !matches!(occasion, Occasion::Steady) {
            self.forget_losses();
            self.config_values.clear();
            self.restore_point = None;
            self.share_group.confirmed.clear();
            self.share_group.is_configured = false;
            self.partitions()
                .for_each(|it| (it.recorded_start, it.replicas, it.share_change) = (0, None, None));
        }
        if matches!(occasion, Occasion::Failover(it) if it.is_of_one_history) {
            self.note_lost_records(observation, now_ms);
        }
        if let Occasion::Failover(failover) = occasion {
            // With polled offsets, the share group's start offset is judged only after a member has joined.
            let topics = self.history.topics.values();
            let skips: Vec<_> = topics.flat_map(|it| self.reported_share_skips(it, failover)).collect();
            self.share_group.accepted.extend(skips);
            // In another history, the offsets of the known tombstones can have had other records.
            if !failover.is_of_one_history {
                for partition in self.history.topics.values_mut().flat_map(|it| &mut it.partitions) {
                    partition.records.retain(|_, id| !self.writes[id].is_tombstone);
                }
            }
        }
        let mut current = BTreeMap::new();
        for (name, observed) in observation {
            let known = self.identify(*name, observed);
            let incarnation = known.unwrap_or_else(|| self.next_id());
            let has_returned = self.history.current.get(name) != Some(&incarnation);
            self.history.topics.entry(incarnation).or_insert_with(|| Topic::new(*name, 0, now_ms));
            if has_returned && matches!(occasion, Occasion::Switch) {
                self.note_unfinished_records(observed);
            }
            let has_new_id = self.topic_ids.insert(observed.id, incarnation).is_none();
            current.insert(*name, incarnation);
            let was_held = matches!(occasion, Occasion::Failover(it) if it.was_held(name.as_str()));
            if has_new_id && (was_held || known.is_none()) && self.owners(observed).is_empty() {
                self.note_earlier_retention(incarnation, observed);
            }
            if matches!(occasion, Occasion::Failover(_)) {
                self.note_rewound_groups(incarnation, observed.partitions.len());
            }
            let topic = self.topic(incarnation);
            if occasion.restores_only_znodes() {
                for (index, stray) in topic.partitions.iter().enumerate() {
                    let reached = stray.groups.iter().map(|(group, it)| ((index, *group), it.reached));
                    topic.reached_in_strays.extend(reached);
                }
            }
            topic.reached_in_strays.retain(|(index, _), _| *index >= observed.partitions.len());
            topic.partitions.resize_with(observed.partitions.len(), Partition::default);
            (topic.is_uncertain, topic.may_be_absent, topic.was_seen_deleted) = (false, false, false);
            topic.settings.clone_from(&observed.settings);
            topic.local_retention.take_if(|_| is_lossy || has_returned);
            if has_returned || !matches!(occasion, Occasion::Steady) {
                for (partition, observed) in topic.partitions.iter_mut().zip(&observed.partitions) {
                    partition.start_min = partition.start_min.min(observed.start);
                }
            }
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
        let returned = observed.records.range(..partition.deleted_below);
        let returned_keys: BTreeSet<_> = returned.map(|(_, (id, _))| self.writes[id].key).collect();
        records.retain(|offset, id| match is_lossy {
            true => {
                *offset < end && self.writes[id].is_tombstone && !returned_keys.contains(&self.writes[id].key)
            }
            false => !missing.contains(&(*offset, *id)),
        });
        records.extend(observed.records.iter().map(|(offset, (id, _))| (*offset, *id)));
        self.abandoned.extend(missing.iter().filter(|_| is_lossy).map(|(_, id)| *id));
        observed.records.values().for_each(|(id, _)| _ = self.abandoned.remove(id));
        let partition = self.partition(incarnation, index);
        partition.records = records;
        if is_lossy {
            partition.deleted_below = observed.start;
        }
        partition.share_start = observed.share_start.unwrap_or(0);
        partition.share_since_ms.take_if(|_| observed.share_start.is_none());
        for (group, committed) in &observed.committed {
            let position = partition.groups.entry(*group).or_default();
            if is_lossy {
                position.reached = position.reached.min(observed.end);
                position.skipped.clear();
            }
            (position.committed, position.reached) = (*committed, position.reached.max(*committed));
            position.since_ms.take_if(|_| *committed == NO_OFFSET);
            position.deleted_ms.take_if(|_| *committed != NO_OFFSET);
            position.pending.clear();
        }
    }
}

/// A log from which nothing was deleted has a record or a marker at every offset.
pub(super) fn judge_gaps(topic: &Topic, observed: &ObservedTopic) -> Option<Finding> {
    let is_complete = !topic.has_deleted_records
        && topic.retention_ms.is_none()
        && !matches!(topic.name, TopicName::Compacted | TopicName::Tiered);
    observed.partitions.iter().enumerate().filter(|_| is_complete).find_map(|(index, observed)| {
        let gap = (observed.start..observed.end).find(|offset| !observed.batches.contains_key(offset))?;
        Some((Check::RecordLost, format!("{}-{index} has no batch at offset {gap}", topic.name)))
    })
}

/// During its delete delay, a standby keeps a longer retention, and does not add a cleanup policy. It stops compacting at once.
pub(super) fn judge_settings(topic: &Topic, observed: &ObservedTopic, is_standby: bool) -> Option<Finding> {
    let duration = |value: &str| value.parse().unwrap_or(u64::MAX);
    topic.settings.iter().find_map(|(key, expected)| {
        let found = observed.settings.get(key).map_or("", String::as_str);
        let removes_more = match key.as_str() {
            "cleanup.policy" => {
                expected.split(',').any(|policy| !found.contains(policy))
                    && (expected.contains("compact") || !found.contains("compact"))
            }
            _ => key.ends_with("retention.ms") && duration(found) > duration(expected),
        };
        let is_delayed = is_standby && removes_more;
        (found != expected && !is_delayed)
            .then(|| (Check::SettingLost, format!("{} has {key}={found} instead of {expected}", topic.name)))
    })
}

/// Acknowledged reassignments have taken effect.
fn judge_reassignments(topic: &Topic, observed: &ObservedTopic, findings: &mut Vec<Finding>) {
    for (index, (partition, observed)) in topic.partitions.iter().zip(&observed.partitions).enumerate() {
        let name = topic.name;
        if let Some(replicas) = partition.replicas.as_ref().filter(|it| **it != observed.replicas) {
            let text =
                format!("{name}-{index} has the replicas {:?} instead of {replicas:?}", observed.replicas);
            findings.push((Check::SettingLost, text));
        }
    }
}
