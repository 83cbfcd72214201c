//! Groups that have skipped a record because compaction had replaced it with one that a failover then loses.
//!
//! Invariant: the report must name such a group and partition, with an offset from which the group receives the record.
use super::judge::Failover;
use super::model::{Check, Finding, Model, Outcome, Topic, WriteId};
use super::observation::{ObservedTopic, Visibility};
use super::steps::{Group, TopicName};
use controller::link::OffsetReason;
use controller::view::SHARE_STATE_TOPIC;

impl Failover {
    /// Whether the report says that a group may have skipped this offset because of compaction.
    fn names_skip(&self, group: Group, name: TopicName, index: usize, offset: i64) -> bool {
        let is_unread = self.report.warnings.iter().any(|it| it.contains(SHARE_STATE_TOPIC));
        (group == Group::Share && is_unread)
            || self.report.group_offsets.iter().any(|it| {
                (it.reason, &*it.group, &*it.topic, it.partition as usize)
                    == (OffsetReason::Compaction, group.as_str(), name.as_str(), index)
                    && it.from.is_some_and(|from| (it.to..from).contains(&offset))
            })
    }
}

impl Model {
    /// Requires an entry in the report for each group that has skipped the latest record that the copy has of a key.
    pub(super) fn judge_skipped_keys(
        &self,
        topic: &Topic,
        observed: &ObservedTopic,
        failover: &Failover,
    ) -> Vec<Finding> {
        let (name, mut findings) = (topic.name, Vec::new());
        // The report covers only linked topics.
        if name != TopicName::Compacted || self.unlinked == Some(name) {
            return findings;
        }
        for (index, (partition, observed)) in topic.partitions.iter().zip(&observed.partitions).enumerate() {
            let end = failover.end_offset(name, index).unwrap_or(observed.end);
            for (&offset, &(id, visibility)) in &observed.records {
                let mut later: Vec<_> = self.successors(partition, offset, id).collect();
                later.retain(|(_, other)| self.outcome_of(*other) != Some(Outcome::Aborted));
                let is_successor_lost = later.last().is_some_and(|(last, _)| *last >= end)
                    && !later.iter().any(|(at, other)| observed.has(*at, *other));
                if visibility != Visibility::Visible || !is_successor_lost {
                    continue;
                }
                let has_skipped = |group: Group| match group {
                    Group::Share => !self.share_group.accepted.contains(&id),
                    _ => partition.groups.get(&group).is_some_and(|it| it.skipped.contains(&id)),
                };
                let committed = observed.committed.iter().map(|(group, found)| (*group, *found));
                for (group, found) in committed.chain(observed.share_start.map(|it| (Group::Share, it))) {
                    if found > offset
                        && has_skipped(group)
                        && !failover.names_skip(group, name, index, offset)
                    {
                        let text = format!(
                            "{group:?} has offset {found} in {name}-{index} and has skipped {offset}, whose successor is lost"
                        );
                        findings.push((Check::LossNotReported, text));
                    }
                }
            }
        }
        findings
    }

    /// The records that compaction may have removed at the source, and for which the report names the share group.
    pub(super) fn reported_share_skips(&self, topic: &Topic, failover: &Failover) -> Vec<WriteId> {
        let mut skips = Vec::new();
        for (index, partition) in topic.partitions.iter().enumerate() {
            for (&offset, &id) in &partition.records {
                if topic.compacts(id)
                    && failover.names_skip(Group::Share, topic.name, index, offset)
                    && (self.may_be_compacted(topic, partition, offset) || self.has_unknown_successor(id))
                {
                    skips.push(id);
                }
            }
        }
        skips
    }
}
