//! Adapts the group offsets that a cluster link has copied to the logs of this cluster.
use super::coordinator::Groups;
use super::entry::Entry;
use super::history::{Conclusion, History, Pipelines, SafeOffset};
use super::kind::Kind;
use super::records::{GroupRecord, OffsetValue};
use super::share::ShareHistory;
use super::topic_identity::TopicIdentity;
use crate::effects::Effects;
use crate::epoch_ends::epoch_ends;
use crate::failover::{Copies, FailoverOptions, append_record, check_failing_over};
use crate::machine::{Context, Machine as _, Now, Record as _, RecordPosition};
use crate::scan::scan_from;
use crate::shard::read_entities;
use crate::share::{PartitionId, StateOperation};
use crate::transactions::outputs::Sequence;
use broker::{EpochEndRequest, Partition};
use controller::link::{FailoverReport, GroupOffset, LoweredOffset, OffsetReason};
use controller::view::ClusterView;
use kafka_wire::ErrorCode;
use log::LogEntry;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

type PartitionName = (Arc<str>, i32);

/// Reads a partition of `__consumer_offsets`. Blocks on the disk.
pub(super) fn read_history(
    partition: &Partition,
    pipelines: Pipelines<'_>,
    complete_until_ms: i64,
) -> Result<(Vec<Conclusion>, ShareHistory), String> {
    let (view, log) = (partition.view(), partition.log());
    let link = view.link.as_ref().ok_or("there is no cluster link")?;
    let (mut history, mut next) = (History::new(link, partition.index(), log.log_end_offset(), pipelines), 0);
    history.complete_until_ms = complete_until_ms;
    let mut shares = ShareHistory::new(&view);
    scan_from(log, log.log_start_offset(), Entry::topic(&view.broker_config).load_bytes, |header, entry| {
        let (LogEntry::Marker { offset, .. }
        | LogEntry::Record { record: log::RecordView { offset, .. }, .. }) = entry;
        if offset != std::mem::replace(&mut next, offset + 1) {
            history.gap_end = offset;
        }
        match entry {
            LogEntry::Marker { producer_id, commits, .. } => {
                let is_copied = header.partition_leader_epoch < link.leader_epoch_floor;
                let sequence = Sequence { epoch: header.producer_epoch, time_ms: header.max_timestamp };
                history.marker(producer_id, commits, is_copied.then_some(sequence));
            }
            // The coordinator skips unreadable records too, and logs them.
            LogEntry::Record { record, producer_id } => {
                if let Some(Ok(Some(decoded))) = record.key.map(|key| GroupRecord::decode(key, record.value))
                {
                    shares.record(&decoded);
                    history.record(decoded.with_header(&record), offset, header.max_timestamp, producer_id);
                }
            }
        }
    })?;
    let mut conclusions = history.finish();
    conclusions.iter_mut().for_each(|it| rewind_if_unrelated(&view, it));
    Ok((conclusions, shares))
}

/// Returns a group to the log start offset if its commit has the ID of another topic. The copy of `__consumer_offsets` can end
/// before the tombstones of a linked topic's predecessor.
fn rewind_if_unrelated(view: &ClusterView, conclusion: &mut Conclusion) {
    let identity = conclusion.current.as_ref().and_then(|it| it.identity.as_ref());
    if conclusion.is_unconfirmed
        && identity.is_some_and(|it| it.is_unrelated_to_copy(view, &conclusion.key.1))
    {
        base::mark!("coordinators.copied_offset_of_another_topic");
        let reason = OffsetReason::UnconfirmedTopic;
        conclusion.applied = Some(SafeOffset { offset: None, reason, missing_output: Vec::new() });
        conclusion.doubted = None;
    }
}

/// A commit with another offset. The leader epoch of that offset is unknown.
pub(super) fn moved(current: Option<OffsetValue>, offset: i64, now_ms: i64) -> OffsetValue {
    let metadata = current.as_ref().map(|it| it.metadata.clone()).unwrap_or_default();
    let identity = current.as_ref().and_then(|it| it.identity.clone());
    let (committed_at, expires_at) = current.map_or((now_ms, None), |it| (it.committed_at, it.expires_at));
    OffsetValue { offset, leader_epoch: -1, metadata, committed_at, expires_at, identity }
}

/// The leader epoch that ends where the copy does, before the markers of an earlier attempt of the failover. It has an end only
/// when the leader has stopped copying and its whole copy is committed.
fn last_copied_epoch(leader_epoch: i32, floor: i32) -> i32 {
    leader_epoch.min(floor) - 1
}

impl Copies {
    fn pipelines(&self, options: FailoverOptions) -> Pipelines<'_> {
        match &self.outputs {
            Some(outputs) => Pipelines::Copied(outputs),
            // A copy without markers proves nothing, because it can end before a producer's first transaction.
            None => Pipelines::PolledSince(options.complete_until_ms),
        }
    }

    pub(crate) fn start_offset(&self, topic: &str, partition: i32) -> i64 {
        self.evidence.start_offsets.get(topic).and_then(|starts| starts.get(&partition).copied()).unwrap_or(0)
    }
}

impl Groups {
    /// Corrects the offsets in a partition of `__consumer_offsets` with which groups would skip records or lose output. A
    /// partition that was never copied counts as empty.
    pub(crate) async fn correct_copied(
        &self,
        partition: &Arc<Partition>,
        options: FailoverOptions,
        copies: &Arc<Copies>,
        report: &mut FailoverReport,
    ) -> Result<(), String> {
        let view = self.partitions.view();
        let is_polled = view.link.as_ref().is_some_and(|link| !link.copies_coordinators);
        let (read, evidence) = (partition.clone(), copies.clone());
        let history = self
            .world
            .workers
            .blocking(move || read_history(&read, evidence.pipelines(options), options.complete_until_ms));
        let (mut conclusions, shares) = history.await.map_err(|error| error.to_string())??;
        // The offsets of local groups replace these.
        conclusions
            .retain(|it| is_polled || view.link.as_ref().is_none_or(|link| !link.is_local_group(&it.key.0)));
        let names = conclusions.iter().map(|Conclusion { key, .. }| (key.1.clone(), key.2)).collect();
        let ends = self.copied_ends(&view, names, options).await?;
        for Conclusion { key: (group_id, topic, index), current, applied, doubted, before_lag, .. } in
            conclusions
        {
            let (end, from) = (
                ends.get(&(topic.clone(), index)).copied().unwrap_or(0),
                current.as_ref().map(|it| it.offset),
            );
            // A rewritten commit would escape the cuts that have followed a polled one.
            let end =
                current.as_ref().and_then(|it| it.cut(&view, &topic, index)).map_or(end, |cut| cut.min(end));
            // Below the log start offset, a consumer would reset its position, by default to the end.
            let start = copies.start_offset(&topic, index);
            let target = |safe: &SafeOffset| safe.offset.unwrap_or(start).max(start).min(end);
            let Some(to) = applied.as_ref().map(target).or(from.map(|from| from.min(end))) else { continue };
            let named = |safe: SafeOffset, is_applied| GroupOffset {
                group: group_id.to_string(),
                topic: topic.to_string(),
                partition: index,
                from: if is_applied { from } else { Some(to) },
                to: target(&safe),
                reason: safe.reason,
                is_applied,
                missing_output: safe.missing_output,
            };
            report.group_offsets.extend(doubted.filter(|it| target(it) < to).map(|it| named(it, false)));
            let before_lag = before_lag.filter(|it| view.may_be_compacted(&topic) && target(it) < to);
            report.group_offsets.extend(before_lag.map(|it| named(it, false)));
            if from == Some(to) {
                continue;
            }
            report.group_offsets.extend(applied.map(|it| named(it, true)));
            if let Some(from) = from.filter(|from| *from > end && to == end) {
                let (group, topic) = (group_id.to_string(), topic.to_string());
                report.lowered_offsets.push(LoweredOffset { group, topic, partition: index, from, to });
            }
            if !options.is_dry_run {
                base::mark!("coordinators.failover_changed_offset");
                let now_ms = self.world.clock.wall_ms();
                tracing::warn!(
                    group = &*group_id,
                    topic = &*topic,
                    partition = index,
                    from,
                    to,
                    "the failover changes a committed offset"
                );
                let mut value = moved(current, to, now_ms);
                value.identity = TopicIdentity::current(&view, &topic, index);
                let value = Some(value);
                append_record(
                    partition,
                    &GroupRecord::Offset { group_id, topic, partition: index, value },
                    now_ms,
                )?;
            }
        }
        if shares.is_empty() {
            return Ok(());
        }
        let groups = self.restore_share_groups(partition, options, &shares).await?;
        self.start_share_groups(partition, groups, options, copies, report).await
    }

    /// Adds the partitions that are missing from the copied share groups. Returns all partitions of each share group.
    async fn restore_share_groups(
        &self,
        partition: &Arc<Partition>,
        options: FailoverOptions,
        shares: &ShareHistory,
    ) -> Result<BTreeMap<Arc<str>, Vec<PartitionId>>, String> {
        let mut entities = read_entities::<Entry>(&self.world, partition).await?;
        let (view, now) = (self.partitions.view(), Now { monotonic: 0, wall: self.world.clock.wall_ms() });
        let corrections: BTreeMap<Arc<str>, GroupRecord> =
            entities.iter().filter_map(|it| Some((it.id.clone(), shares.correction(it, &view)?))).collect();
        for (group, record) in corrections {
            if !options.is_dry_run {
                base::mark!("coordinators.share_partitions_restored");
                tracing::info!(
                    group = &*group,
                    "the failover restores a share group's partitions in topics that the source has deleted or that have another ID there"
                );
                append_record(partition, &record, now.wall)?;
            }
            entities.apply(record, RecordPosition { offset: -1, producer_id: None, now });
        }
        let mut groups = BTreeMap::new();
        for entry in entities.iter() {
            if let Kind::Share(group) = &entry.kind {
                groups.insert(entry.id.clone(), group.partitions());
            }
        }
        Ok(groups)
    }

    /// Lets share groups read from the beginning those partitions for which no start offset was polled. They would otherwise
    /// begin at the end.
    async fn start_share_groups(
        &self,
        partition: &Arc<Partition>,
        groups: BTreeMap<Arc<str>, Vec<PartitionId>>,
        options: FailoverOptions,
        copies: &Copies,
        report: &mut FailoverReport,
    ) -> Result<(), String> {
        let view = self.partitions.view();
        let linked = |(id, index): &PartitionId| {
            let topic = view.topic_by_id(*id).filter(|it| it.partition(*index).is_some())?;
            view.link.as_ref()?.links(&topic.name).then(|| topic.name.to_string())
        };
        for (group, mut partitions) in groups {
            let failed =
                |error: ErrorCode| format!("the state of the share group {group} is unavailable: {error}");
            partitions.retain(|id| linked(id).is_some());
            let mut starts = BTreeMap::new();
            for (id, offset) in self.share_store.offsets(&group, partitions).await {
                if let (..0, Some(topic)) = (offset.map_err(failed)?.start, linked(&id)) {
                    let to = copies.start_offset(&topic, id.1);
                    starts.insert(id, to);
                    report.group_offsets.push(GroupOffset {
                        group: group.to_string(),
                        topic,
                        partition: id.1,
                        from: None,
                        to,
                        reason: OffsetReason::ShareGroup,
                        is_applied: true,
                        missing_output: Vec::new(),
                    });
                }
            }
            if !options.is_dry_run && !starts.is_empty() {
                check_failing_over(partition)?;
                self.copy_share_offsets(&group, starts).await.map_err(failed)?;
            }
        }
        Ok(())
    }

    /// Sets the start offsets of a share group of a cluster link's source, but not beyond the end of the copy.
    pub async fn copy_share_offsets(
        &self,
        group: &Arc<str>,
        starts: BTreeMap<PartitionId, i64>,
    ) -> Result<(), ErrorCode> {
        self.share_store.set_starts(group, starts).await
    }

    /// Deletes the states that [`Groups::copy_share_offsets`] has set in these partitions.
    pub async fn delete_copied_share_offsets(
        &self,
        group: &Arc<str>,
        partitions: Vec<PartitionId>,
    ) -> Result<(), ErrorCode> {
        let orders = partitions.into_iter().map(|partition| (partition, StateOperation::Delete)).collect();
        self.share_store.carry(group, orders).await.into_values().try_for_each(|outcome| outcome.map(drop))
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
            let leader_epoch = match options.is_dry_run {
                true => state.leader_epoch,
                false => last_copied_epoch(state.leader_epoch, view.leader_epoch_floor(&topic)),
            };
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
    /// Removes the leader epochs of offsets that were committed at the source of a link, if the same records can have higher
    /// epochs here. A consumer would detect a truncation and read them again.
    pub(super) fn forget_source_epochs(&mut self, context: &Context<'_>, effects: &mut Effects<Entry>) {
        if context.view.link.as_ref().is_none_or(|link| link.demotions == 0) {
            return;
        }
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

#[cfg(test)]
mod tests {
    use super::last_copied_epoch;
    use log::epochs::{EpochStart, LeaderEpochs};

    #[test]
    fn the_end_of_a_copy_excludes_the_markers_that_an_earlier_leader_wrote_in_the_failover() {
        let floor = 100;
        let starts = [(3, 0), (floor, 10), (floor + 1, 11)];
        let epochs: LeaderEpochs =
            starts.into_iter().map(|(epoch, start_offset)| EpochStart { epoch, start_offset }).collect();
        for leader_epoch in [floor, floor + 1] {
            assert_eq!(epochs.end_offset_for(last_copied_epoch(leader_epoch, floor), 11).1, 10);
        }
    }
}
