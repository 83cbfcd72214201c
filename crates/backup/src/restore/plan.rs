//! Reads the bucket and computes the new node's tree, its logs and the report.
//!
//! Invariant: nothing is written.
//! Tested in `compat/tiered/test_restore.py`.
use super::chains::{BackupEnd, replay};
use super::metadata::{Metadata, StoredPartition, history_of};
use super::report::{RestoreReport, unless_damaged};
use super::segments::{Uploaded, merged};
use super::state_topics::{Ends, Lowered, Record, StateLog};
use crate::error::{RestoreError, Result};
use base::World;
use controller::config::BrokerConfig;
use controller::layout::{self, ClusterId};
use controller::tiering::BACKED_UP_TOPICS;
use controller::tiering::znodes::{self, OwnerZnode, TopicZnode};
use controller::view::{TRANSACTIONS_TOPIC, is_internal_topic};
use ensemble::{Timeline, TimelineCause, TreeReplay, Used, ZNODES_TOPIC};
use futures_util::{StreamExt, TryStreamExt, stream};
use history::{Znodes, utc};
use log::TopicPartition;
use log::id::{format_id, parse_id, random_id};
use remote::backup::BrokerOffsets;
use remote::{Mark, ObjectInfo, Owner, PartitionId, RestorePosition, SegmentId, Store};
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use takeover::kafka::TreeWriter;
use takeover::{counted, examples};
use tree::SessionId;

/// How many partitions are read from the bucket at a time.
const READS_MAX: usize = 16;

/// A restore of a cluster into one node.
pub struct BucketRestore<'a> {
    /// Clock, disk and randomness.
    pub world: &'a World,
    /// The bucket.
    pub store: &'a Store,
    /// The new node's settings.
    pub broker: &'a BrokerConfig,
    /// The time as of which the tree, groups and schemas are restored, in milliseconds since 1970; none for the newest backup.
    pub until_ms: Option<i64>,
}

/// The content of the new node.
pub(super) struct Plan {
    pub(super) owner: Owner,
    /// The first mark of the new cluster's history.
    pub(super) mark: Mark,
    pub(super) tree: TreeWriter,
    pub(super) logs: Vec<PlannedLog>,
    pub(super) report: RestoreReport,
}

/// A local log. It begins after the uploaded records.
pub(super) struct PlannedLog {
    pub(super) stored: StoredPartition,
    pub(super) uploaded: Uploaded,
    pub(super) records: Vec<Record>,
}

/// The highest offsets that a broker has recorded for a partition.
struct Recorded {
    name: TopicPartition,
    offsets: Range<i64>,
    time_ms: i64,
}

struct Planner<'a> {
    store: &'a Store,
    until_ms: Option<i64>,
    /// The history that is restored.
    history: u16,
    brokers: Vec<BrokerOffsets>,
    recorded: BTreeMap<PartitionId, Recorded>,
    report: RestoreReport,
}

impl Plan {
    /// `claim` is from an earlier plan of the same restore.
    pub(super) async fn read(restore: &BucketRestore<'_>, claim: Option<(Owner, Mark)>) -> Result<Plan> {
        let (owner, mark) = claim.unzip();
        let (store, random) = (restore.store, &*restore.world.random);
        let mut planner = Planner {
            store,
            until_ms: restore.until_ms,
            history: 0,
            brokers: Vec::new(),
            recorded: BTreeMap::new(),
            report: RestoreReport::default(),
        };
        // Before the backups, so that these are at least as new even if the cluster is running.
        for offsets in store.broker_offsets().await? {
            match offsets {
                Ok(offsets) => planner.brokers.push(offsets),
                Err(error @ remote::RemoteError::Unavailable(_)) => return Err(error.into()),
                Err(error) => planner.report.lost.push(format!(
                    "one broker's record of its offsets, so this list may be incomplete: {error}"
                )),
            }
        }
        let (mut metadata, used) = planner.read_tree(restore).await?;
        planner.select_offsets(&metadata);
        let mut partitions = metadata.partitions(random, &mut planner.report.lost);
        let previous = unless_damaged(store.owner().await, &mut planner.report.damage)?.flatten();
        let previous = previous.map(|owner| owner.restore).unwrap_or_default();
        let epoch =
            partitions.iter().map(|it| it.leader_epoch).fold(used.epoch.max(previous.epoch), i32::max);
        let written_ms = takeover::timeline::written_ms(&metadata.tree.znodes);
        let used = Used { epoch, end: used.zxid.max(previous.zxid), written_ms };
        let timeline = Timeline::next(restore.world, used, TimelineCause::BucketImport).map_err(unusable)?;
        let Timeline { zxid, epoch, .. } = timeline;
        let cluster = metadata
            .get::<ClusterId>(layout::CLUSTER_ID)
            .ok_or_else(|| unusable("its tree has no cluster ID"))?;
        let owner = owner.unwrap_or_else(|| Owner {
            cluster_id: cluster.id,
            owner_id: format_id(random_id(random)),
            prefix_id: format_id(random_id(random)),
            restore: RestorePosition { zxid, epoch },
        });
        metadata.begin_cluster(&owner, timeline).map_err(unusable)?;
        let (tree_log, token) = (TopicPartition::new(ZNODES_TOPIC, 0), format_id(random_id(random)));
        let mark = match mark {
            Some(mark) => mark,
            None => store.first_mark_after(planner.history, &tree_log, token).await?,
        };
        metadata.begin_history(&mark).map_err(unusable)?;
        for topic in partitions.chunk_by(|left, right| left.name.topic == right.name.topic) {
            metadata.assign(topic, restore.broker.node_id, owner.restore.epoch).map_err(unusable)?;
            let (name, factor) =
                (&topic[0].name.topic, topic.iter().map(|it| it.replication_factor).fold(0, usize::max));
            if factor > 1 && name != ZNODES_TOPIC {
                planner
                    .report
                    .commands
                    .push(format!("zoolog topic set {name} --replication-factor {factor} --wait"));
            }
        }
        partitions.retain(|partition| partition.name.topic != ZNODES_TOPIC);
        let (id, count, node) =
            (&owner.cluster_id, counted(partitions.len(), "partition"), restore.broker.node_id);
        planner.report.restored.push(format!("cluster {id}: {count}, each with one replica on node {node}"));
        let mut logs = planner.read_segments(&mut metadata, partitions).await?;
        planner.read_state_topics(&mut logs).await?;
        planner.report.lost.extend(takeover::settle(&mut metadata.tree.znodes).map_err(unusable)?);
        planner
            .report
            .lost
            .push("anything that was written after the times above and is not listed as restored".to_owned());
        Ok(Plan { owner, mark, tree: metadata.tree, logs, report: planner.report })
    }

    pub(super) fn accept(self, allows_damage: bool) -> Result<Plan> {
        if allows_damage || self.report.damage.is_empty() {
            return Ok(self);
        }
        Err(unusable(format!(
            "{}. Repair the bucket, or check the loss with --dry-run and accept it with --allow-missing",
            examples(&self.report.damage)
        )))
    }
}

impl Planner<'_> {
    /// The tree without sessions, and the highest zxid and epoch in any of its backups.
    async fn read_tree(&mut self, restore: &BucketRestore<'_>) -> Result<(Metadata, RestorePosition)> {
        let (log, report, until_ms) =
            (TopicPartition::new(ZNODES_TOPIC, 0), &mut self.report, restore.until_ms);
        let chains = self.store.backup_chains(&log).await?;
        let mut replayed = None;
        for chains in chains.chunk_by(|left, right| left.id.history() == right.id.history()).rev() {
            replayed = replay(self.store, chains, || TreeReplay::new(until_ms), &mut report.damage).await?;
            // A history's log reaches back before its take-over, but another history owned the bucket then.
            replayed.take_if(|(it, end)| {
                until_ms.is_some() && end.history() > 0 && it.tree().map(history_of) < Some(end.history())
            });
            if replayed.is_some() {
                break;
            }
        }
        let Some((tree, epoch, end)) =
            replayed.as_ref().and_then(|(it, end)| Some((it.tree()?, it.epoch(), end)))
        else {
            return Err(unusable(match chains.first().and_then(|chain| chain.objects.first()) {
                None => "it has no backup of the tree; check the URL".to_owned(),
                Some(_) if !report.damage.is_empty() => {
                    format!("no backup of the tree is readable: {}", examples(&report.damage))
                }
                Some(oldest) => format!("its oldest backup is from {}", utc(oldest.time_ms)),
            }));
        };
        if until_ms.is_none() {
            report.damage.extend(end.missing_objects(&log, &self.brokers));
        }
        self.history = end.history();
        if let Some(newest) = chains.last().map(|chain| chain.id.history()).filter(|it| *it > 0) {
            report.restored.push(format!("history {} of the bucket, whose newest is {newest}", self.history));
        }
        let chroot = takeover::recorded_kafka_chroot(tree).map_err(unusable)?;
        let chroot = chroot
            .ok_or_else(|| unusable("its tree has no Kafka metadata; choose another time with --at"))?;
        let (mut znodes, last) = (Znodes::of(tree), tree.last_zxid());
        let is_client = |id: &i64| ensemble::is_of_a_client(SessionId(*id));
        let sessions = std::mem::take(&mut znodes.sessions).into_keys().filter(is_client).count();
        let ephemerals = znodes.nodes.extract_if(.., |_, node| node.session().is_some());
        let ephemerals = ephemerals.filter(|(_, node)| is_client(&node.owner)).count();
        let time = utc(end.time_ms.min(until_ms.unwrap_or(i64::MAX)));
        report.restored.push(format!("{} as of {time}, zxid {last}", counted(znodes.node_count(), "znode")));
        report.lost.push(format!(
            "{} with {}",
            counted(sessions, "session"),
            counted(ephemerals, "ephemeral znode")
        ));
        let used = RestorePosition {
            zxid: chains
                .iter()
                .flat_map(|chain| &chain.objects)
                .map(|it| it.end_offset)
                .fold(last.0, i64::max),
            epoch: chains.iter().map(|chain| chain.id.epoch).fold(epoch, i32::max),
        };
        Ok((
            Metadata { tree: TreeWriter { znodes, last, time_ms: restore.world.clock.wall_ms() }, chroot },
            used,
        ))
    }

    fn select_offsets(&mut self, metadata: &Metadata) {
        self.brokers.retain(|it| it.history == self.history);
        let owner_id = metadata.get::<OwnerZnode>(znodes::ROOT).and_then(|root| root.owner_id);
        for BrokerOffsets { replicas, time_ms, .. } in
            self.brokers.iter().filter(|it| it.owner_id == owner_id)
        {
            for replica in replicas {
                let Some(topic_id) = parse_id(&replica.topic_id) else { continue };
                let id = PartitionId { topic_id, index: replica.partition };
                if self
                    .recorded
                    .get(&id)
                    .is_none_or(|it| (it.offsets.end, it.time_ms) < (replica.end, *time_ms))
                {
                    let name = TopicPartition::new(&replica.topic, replica.partition);
                    self.recorded.insert(
                        id,
                        Recorded { name, offsets: replica.start..replica.end, time_ms: *time_ms },
                    );
                }
            }
        }
    }

    async fn read_segments(
        &mut self,
        metadata: &mut Metadata,
        partitions: Vec<StoredPartition>,
    ) -> Result<Vec<PlannedLog>> {
        let (store, history) = (self.store, self.history);
        // The listing of a very large bucket can time out, which must not prevent its restore.
        let objects = store.list("topics").await.unwrap_or_else(|error| {
            let line = format!(
                "any uploads of topics that were not tiered in the restored tree; cannot list them: {error}"
            );
            self.report.lost.push(line);
            Vec::new()
        });
        let mut listed: BTreeMap<PartitionId, Vec<ObjectInfo>> = BTreeMap::new();
        for object in objects {
            if let Some(id) = partition_of(&object) {
                listed.entry(id).or_default().push(object);
            }
        }
        let read = async |stored: StoredPartition| {
            let has_objects =
                stored.is_tiered || !stored.segments.is_empty() || listed.contains_key(&stored.id);
            let objects = if has_objects { store.list(&stored.id.prefix()).await? } else { Vec::new() };
            let uploaded = Uploaded::find(store, &stored, history, &objects).await?;
            Result::Ok(PlannedLog { stored, uploaded, records: Vec::new() })
        };
        let mut logs: Vec<PlannedLog> =
            stream::iter(partitions).map(read).buffered(READS_MAX).try_collect().await?;
        for PlannedLog { stored, uploaded, .. } in &mut logs {
            metadata.set_segments(stored, &uploaded.segments, uploaded.offsets.clone()).map_err(unusable)?;
            self.report.damage.append(&mut uploaded.damage);
            match &*stored.name.topic {
                TRANSACTIONS_TOPIC if stored.id.index == 0 => self
                    .report
                    .lost
                    .push("the state of transactional IDs: restart their producers".to_owned()),
                topic if topic == TRANSACTIONS_TOPIC || BACKED_UP_TOPICS.contains(&topic) => {}
                _ => {
                    self.report_partition(stored, uploaded);
                    self.report_omitted(stored, uploaded);
                }
            }
        }
        self.report_unknown(metadata, &logs, &listed).await;
        Ok(logs)
    }

    fn report_partition(&mut self, stored: &StoredPartition, uploaded: &Uploaded) {
        let (name, listed, recorded) = (&stored.name, stored.remote_offsets(), self.recorded.get(&stored.id));
        if !uploaded.segments.is_empty() {
            let adopted =
                uploaded.segments.iter().filter(|it| it.id.end_offset > listed.end && it.bytes > 0).count();
            let with_records = uploaded.segments.iter().filter(|it| it.bytes > 0);
            let compacted = with_records.clone().fold(0, |sum: u64, it| sum.saturating_add(it.compacted));
            let (offsets, count) =
                (describe_all(&uploaded.ranges(), compacted), counted(with_records.count(), "segment"));
            let note = match stored.is_tiered {
                true => "",
                false => "; the restored topic does not upload until you set remote.storage.enable=true",
            };
            self.report
                .restored
                .push(format!("{name}: {offsets} in {count}, {adopted} of them newer than the tree{note}"));
        }
        let known = recorded
            .map_or(listed.clone(), |it| it.offsets.start.max(listed.start)..it.offsets.end.max(listed.end));
        let (history, listed_ids) =
            (self.history, BTreeSet::from_iter(stored.segments.iter().map(|it| it.id)));
        let is_unused = |id: &SegmentId| id.history() == history && !listed_ids.contains(id);
        for gap in uploaded.gaps(known) {
            let reason = match recorded {
                _ if uploaded
                    .omitted
                    .iter()
                    .any(|it| is_unused(it) && it.base_offset < gap.end && gap.start < it.end_offset) =>
                {
                    "not restored".to_owned()
                }
                Some(it) if gap.start >= listed.end.max(uploaded.offsets.end) => {
                    format!(
                        "not {}, as of {}",
                        if stored.is_tiered { "uploaded" } else { "tiered" },
                        utc(it.time_ms)
                    )
                }
                _ if gap.end <= uploaded.offsets.start => "deleted from the bucket".to_owned(),
                _ if gap.end <= uploaded.offsets.end => "not in the bucket; consumers skip them".to_owned(),
                _ => "not in the bucket".to_owned(),
            };
            self.report.lost.push(format!("{name}: {}, {reason}", describe(&gap)));
        }
        if recorded.is_none() {
            self.report.lost.push(format!(
                "{name}: any records from offset {}; its end offset is unknown",
                uploaded.offsets.end
            ));
        }
        for marker in uploaded.markers.iter().filter(|marker| marker.commits) {
            let (producer, end) = (marker.producer_id, uploaded.offsets.end);
            self.report.lost.push(format!(
                "{name}: any records from offset {end} of a committed transaction of producer {producer}"
            ));
        }
    }

    fn report_omitted(&mut self, stored: &StoredPartition, uploaded: &Uploaded) {
        let mut by_history: BTreeMap<u16, Vec<SegmentId>> = BTreeMap::new();
        uploaded.omitted.iter().for_each(|id| by_history.entry(id.history()).or_default().push(*id));
        for (history, uploads) in by_history {
            let reason = match history == self.history {
                false => format!("they are of history {history}"),
                true if stored.may_have_segments => {
                    "they are damaged or do not continue the restored records".to_owned()
                }
                true => "the restored topic is compacted or has tiering disabled".to_owned(),
            };
            let (name, uploads) = (&stored.name, describe_uploads(stored.id, &uploads));
            self.report.lost.push(format!("{name}: uploads are not restored because {reason}; {uploads}"));
        }
    }

    /// Reports the partitions that brokers had or that have objects, but are not in the tree.
    async fn report_unknown(
        &mut self,
        metadata: &Metadata,
        logs: &[PlannedLog],
        listed: &BTreeMap<PartitionId, Vec<ObjectInfo>>,
    ) {
        let known: BTreeSet<PartitionId> = logs.iter().map(|log| log.stored.id).collect();
        let is_unknown = |id: &PartitionId| {
            !known.contains(id)
                && !metadata.get::<TopicZnode>(&znodes::topic_path(id.topic_id)).is_some_and(|it| it.deleted)
        };
        let lost = &mut self.report.lost;
        for (id, Recorded { name, offsets, time_ms }) in self.recorded.iter().filter(|(id, _)| is_unknown(id))
        {
            let records = match offsets.is_empty() {
                true if is_internal_topic(&name.topic) => continue,
                true => "no records".to_owned(),
                false => describe(offsets),
            };
            let (time, topic_id) = (utc(*time_ms), format_id(id.topic_id));
            lost.push(format!(
                "{name}: {records}, as of {time}; the restored tree does not have this partition of topic ID {topic_id}"
            ));
        }
        for (&id, objects) in listed.iter().filter(|(id, _)| is_unknown(id)) {
            let uploads = id.complete_uploads(objects);
            let Some(&last) = uploads.last() else { continue };
            let topic =
                self.store.metadata(id, last).await.map_or_else(|_| format_id(id.topic_id), |it| it.topic);
            let uploads = describe_uploads(id, &uploads);
            lost.push(format!(
                "{topic}-{}: the restored tree does not have this partition; {uploads}",
                id.index
            ));
        }
    }

    async fn read_state_topics(&mut self, logs: &mut [PlannedLog]) -> Result<()> {
        let (store, mut ends, mut lowered) = (self.store, Ends::default(), Lowered::new());
        let (history, until_ms) = (self.history, self.until_ms);
        for PlannedLog { stored, uploaded, .. } in &*logs {
            ends.topics.insert(stored.id.topic_id, stored.name.topic.clone());
            ends.offsets.insert(stored.name.clone(), uploaded.offsets.end);
        }
        for topic in BACKED_UP_TOPICS {
            let reads = logs.iter_mut().filter(|log| log.stored.name.topic == topic).map(|log| async move {
                let (mut chains, mut damage) = (store.backup_chains(&log.stored.name).await?, Vec::new());
                let topic_id = format_id(log.stored.id.topic_id);
                chains.retain(|chain| chain.id.topic_id == topic_id && chain.id.history() == history);
                let replayed = StateLog::read(store, topic, &chains, until_ms, &mut damage).await?;
                Result::Ok((log, replayed, damage))
            });
            let (mut reads, mut count, mut newest_ms) = (stream::iter(reads).buffered(READS_MAX), 0, None);
            while let Some((log, replayed, damage)) = reads.try_next().await? {
                self.report.damage.extend(damage);
                if replayed.as_ref().is_none_or(|(state, _)| !state.is_cut) {
                    self.report_backup(&log.stored, replayed.as_ref().map(|(_, end)| end));
                }
                if let Some((state, end)) = replayed {
                    if state.later_schemas > 0 {
                        let versions = counted(state.later_schemas, "later schema version");
                        self.report.lost.push(format!(
                            "{topic}: {versions}, kept as soft-deleted so that no ID is used again"
                        ));
                    }
                    log.records = state.into_records(&ends, &mut lowered);
                    (count, newest_ms) = (count + log.records.len(), newest_ms.max(Some(end.time_ms)));
                }
            }
            self.report.restored.extend(newest_ms.map(
                |ms| match until_ms.filter(|until_ms| *until_ms < ms) {
                    Some(until_ms) => {
                        format!("{topic}: {} as of {}", counted(count, "record"), utc(until_ms))
                    }
                    None => format!("{topic}: {}, last backed up at {}", counted(count, "record"), utc(ms)),
                },
            ));
        }
        self.report.lost.extend(lowered.into_values());
        Ok(())
    }

    fn report_backup(&mut self, StoredPartition { name, id, .. }: &StoredPartition, end: Option<&BackupEnd>) {
        self.report.damage.extend(match end {
            Some(end) => end.missing_objects(name, &self.brokers),
            None => Some(format!("{name} has no readable backup")),
        });
        if let Some(Recorded { offsets, time_ms, .. }) = self.recorded.get(id) {
            let gap = end.map_or(offsets.start, |end| end.offset)..offsets.end;
            if !gap.is_empty() {
                self.report.lost.push(format!(
                    "{name}: {}, not in the backup, as of {}",
                    describe(&gap),
                    utc(*time_ms)
                ));
            }
        }
    }
}

/// The partition that an object below `topics` belongs to.
fn partition_of(object: &ObjectInfo) -> Option<PartitionId> {
    let mut names = object.key.split('/').skip(1);
    Some(PartitionId { topic_id: parse_id(names.next()?)?, index: names.next()?.parse().ok()? })
}

fn describe(offsets: &Range<i64>) -> String {
    describe_all(std::slice::from_ref(offsets), 0)
}

/// `compacted` of the offsets have no record.
fn describe_all(ranges: &[Range<i64>], compacted: u64) -> String {
    let offsets = ranges.iter().fold(0, |sum: u64, it| sum.saturating_add(it.end.abs_diff(it.start)));
    format!(
        "{} ({})",
        counted(offsets.saturating_sub(compacted) as usize, "record"),
        describe_offsets(ranges)
    )
}

fn describe_offsets(ranges: &[Range<i64>]) -> String {
    let ranges: Vec<String> =
        ranges.iter().map(|it| format!("{} to {}", it.start, it.end.saturating_sub(1))).collect();
    if ranges.is_empty() { "no offsets".to_owned() } else { format!("offsets {}", ranges.join(", ")) }
}

/// `uploads` is ordered by ID.
fn describe_uploads(partition: PartitionId, uploads: &[SegmentId]) -> String {
    let offsets = describe_offsets(&merged(uploads.iter().map(|it| it.base_offset..it.end_offset)));
    format!("its objects remain in {}, with {offsets}: {}", partition.prefix(), examples(uploads))
}

fn unusable(reason: impl ToString) -> RestoreError {
    RestoreError::Backup(reason.to_string())
}
