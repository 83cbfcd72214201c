//! Adapts the group offsets that a cluster link has copied to the logs of this cluster.
use super::coordinator::Groups;
use super::entry::Entry;
use super::records::{GroupRecord, OffsetValue};
use crate::effects::Effects;
use crate::epoch_ends::epoch_ends;
use crate::failover::{FailoverOptions, append_record};
use crate::machine::Context;
use crate::shard::read_entities;
use broker::{EpochEndRequest, Partition};
use controller::link::{FailoverReport, LoweredOffset};
use controller::view::ClusterView;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

type PartitionName = (Arc<str>, i32);

impl Groups {
    /// Lowers the offsets in a partition of `__consumer_offsets` that exceed the copy, because their groups would skip the
    /// next records. A partition that was never copied counts as empty.
    pub(crate) async fn lower_copied(
        &self,
        partition: &Arc<Partition>,
        options: FailoverOptions,
        report: &mut FailoverReport,
    ) -> Result<(), String> {
        let (view, groups) = (self.partitions.view(), read_entities::<Entry>(&self.world, partition).await?);
        let is_linked = |topic: &str| view.link.as_ref().is_some_and(|link| link.links(topic));
        let mut commits = BTreeMap::new();
        for group in groups.iter() {
            for (topic, index, value) in group.offsets.iter().filter(|(topic, ..)| is_linked(topic)) {
                commits.insert((group.id.clone(), (topic.clone(), index)), value.clone());
            }
        }
        drop(groups);
        let names = commits.keys().map(|(_, name)| name.clone()).collect();
        let ends = self.copied_ends(&view, names, options).await?;
        for ((group_id, name), value) in commits {
            let (from, to) = (value.offset, ends.get(&name).copied().unwrap_or(0));
            if from <= to {
                continue;
            }
            let (topic, index) = name;
            let lowered = LoweredOffset {
                group: group_id.to_string(),
                topic: topic.to_string(),
                partition: index,
                from,
                to,
            };
            if !options.is_dry_run {
                let value = Some(OffsetValue { offset: to, leader_epoch: -1, ..value });
                let record = GroupRecord::Offset { group_id, topic, partition: index, value };
                append_record(partition, &record, self.world.clock.wall_ms())?;
                tracing::warn!(
                    group = lowered.group,
                    topic = lowered.topic,
                    partition = index,
                    from,
                    to,
                    "the failover lowered a committed offset"
                );
            }
            report.lowered_offsets.push(lowered);
        }
        Ok(())
    }

    /// The end offsets of those of the partitions that exist.
    async fn copied_ends(
        &self,
        view: &ClusterView,
        names: Vec<PartitionName>,
        options: FailoverOptions,
    ) -> Result<BTreeMap<PartitionName, i64>, String> {
        let mut by_leader: BTreeMap<i32, Vec<EpochEndRequest>> = BTreeMap::new();
        for (topic, partition) in BTreeSet::from_iter(names) {
            let Some(state) = view.partition(&topic, partition) else { continue };
            // The previous epoch has an end only when the leader has stopped copying and its whole copy is committed.
            let leader_epoch = if options.is_dry_run { state.leader_epoch } else { state.leader_epoch - 1 };
            let request =
                EpochEndRequest { topic, partition, current_leader_epoch: state.leader_epoch, leader_epoch };
            by_leader.entry(state.leader).or_default().push(request);
        }
        let mut ends = BTreeMap::new();
        for (leader, requests) in by_leader {
            let results = epoch_ends(&self.partitions, &self.share_store.brokers, leader, &requests).await;
            for (EpochEndRequest { topic, partition, .. }, result) in requests.into_iter().zip(results) {
                let end = result.ok().filter(|end| (0..i64::MAX).contains(end));
                let end = end.ok_or_else(|| {
                    format!("the leader of {topic}-{partition} has not reported its end offset")
                })?;
                ends.insert((topic, partition), end);
            }
        }
        Ok(ends)
    }
}

impl Entry {
    /// Removes the leader epochs of offsets that were committed at the source of a link that was demoted before. The same
    /// records have other epochs here, so a consumer would detect a truncation and read them again.
    pub(super) fn forget_source_epochs(&mut self, context: &Context<'_>, effects: &mut Effects<Entry>) {
        for (topic, partition, value) in self.offsets.iter() {
            // A new record would take precedence over the offset of an open transaction.
            if (0..context.view.leader_epoch_floor(topic)).contains(&value.leader_epoch)
                && !self.offsets.is_undecided(topic, partition)
            {
                let value = Some(OffsetValue { leader_epoch: -1, ..value.clone() });
                effects.records.push(GroupRecord::Offset {
                    group_id: self.id.clone(),
                    topic: topic.clone(),
                    partition,
                    value,
                });
            }
        }
    }
}
