//! The judge's checks of group offsets.
//!
//! Invariant: no group continues after a record that it has not read, unless the operator has moved it there or was told.
use super::consumers::BEYOND_END;
use super::judge::Occasion;
use super::model::{Check, Finding, Model, NO_OFFSET, Partition, Position, Topic, WriteId};
use super::observation::ObservedTopic;
use super::steps::{Group, TopicName};
use controller::view::OFFSETS_TOPIC;

/// Whichever history a copy has, a group that a failover leaves beyond its end skips the next records.
pub(super) fn judge_offsets_beyond_end(
    name: TopicName,
    observed: &ObservedTopic,
    findings: &mut Vec<Finding>,
) {
    for (index, observed) in observed.partitions.iter().enumerate() {
        let committed = observed.committed.iter().map(|(group, offset)| (*group, *offset));
        for (group, found) in committed.chain(observed.share_start.map(|it| (Group::Share, it))) {
            if found > observed.end {
                let text =
                    format!("{group:?} has offset {found} in {name}-{index}, which ends at {}", observed.end);
                findings.push((Check::GroupSkips, text));
            }
        }
    }
}

impl Model {
    /// Whether a cut can have lowered a group's commit to `found`: the partition has lost records or never had that offset, and the
    /// group does not read again any record that was acknowledged before the commit.
    pub(super) fn is_lowered(
        &self,
        partition: &Partition,
        position: &Position,
        found: i64,
        is_loss: bool,
    ) -> bool {
        let is_older =
            |id: &WriteId| self.writes[id].acknowledged_ms.is_some_and(|ms| ms <= position.commit_ms);
        position.pending.iter().chain([&position.committed]).any(|&offset| {
            (is_loss || position.is_cut || offset == BEYOND_END)
                && (0..offset).contains(&found)
                && !partition.records.range(found..offset).any(|(_, id)| is_older(id))
        })
    }
}

pub(super) fn judge_groups(
    model: &Model,
    topic: &Topic,
    observed: &ObservedTopic,
    occasion: &Occasion,
    findings: &mut Vec<Finding>,
) {
    let name = topic.name;
    for (index, (partition, observed)) in topic.partitions.iter().zip(&observed.partitions).enumerate() {
        for (group, &found) in &observed.committed {
            let position = partition.groups.get(group).cloned().unwrap_or_default();
            if (found, position.committed) == (0, NO_OFFSET)
                && topic.rewound_groups.contains(&(index, *group))
            {
                continue;
            }
            let in_stray = topic.reached_in_strays.get(&(index, *group));
            // A reset beyond the end was the operator's request, and returns with its partition.
            let is_possible = found <= observed.end || found == BEYOND_END;
            if position.committed == NO_OFFSET && is_possible && in_stray.is_some_and(|it| found <= *it) {
                continue;
            }
            let (reached, is_lost) = match occasion {
                Occasion::Failover(failover) if failover.doubts_topic(*group, name, index) => continue,
                // A failover lowers offsets only in copies. In the cluster's own topic, a reset beyond the end remains.
                Occasion::Failover(failover) if found == BEYOND_END && failover.names_own_topic(name) => {
                    (position.reached, false)
                }
                Occasion::Failover(failover) => (
                    // There is no record to skip below the log start offset.
                    position.reached.min(observed.end).max(observed.start),
                    found == NO_OFFSET && position.since_ms.is_some_and(|ms| ms < failover.offsets_copied_ms),
                ),
                _ if occasion.reports(OFFSETS_TOPIC) => (position.reached, false),
                // A link that polls offsets deletes them only at the start of a fail-back.
                Occasion::Switch if position.committed == NO_OFFSET => (position.reached, false),
                Occasion::Steady | Occasion::Switch | Occasion::Loss { .. } => {
                    let is_loss = matches!(occasion, Occasion::Loss { .. });
                    let is_expected = found == position.committed
                        || position.pending.contains(&found)
                        || model.is_lowered(partition, &position, found, is_loss);
                    (position.reached, !is_expected)
                }
            };
            let text = format!("{group:?} has offset {found} in {name}-{index}");
            if found > reached {
                findings.push((Check::GroupSkips, format!("{text}, but has read only up to {reached}")));
            } else if position.has_returned(found, occasion) {
                findings.push((Check::DeletedDataReturns, format!("{text}, which the operator has deleted")));
            } else if is_lost {
                findings
                    .push((Check::OffsetLost, format!("{text}, but has committed {}", position.committed)));
            }
        }
    }
}
