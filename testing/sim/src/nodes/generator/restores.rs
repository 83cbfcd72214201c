//! The steps that take a cluster or its bucket back in time, or copy it.
use super::client::{Content, Entry, entries};
use super::disks::HANG_MS;
use super::execute::{Outcome, done, skipped};
use super::judge::Occasion;
use super::model::{Check, Finding, History, Model, NO_OFFSET, Number, WriteId};
use super::simulation::{Ended, Simulation};
use super::steps::{RecoveredNodes, TopicName};
use crate::nodes::bucket::{Objects, SEGMENTS};
use crate::nodes::damage::ZNODES;
use crate::nodes::disk::Medium;
use crate::nodes::network::address;
use crate::nodes::node::DATA;
use crate::nodes::process::{Process, Start, WALL_MS};
use base::Mutex;
use controller::ClusterView;
use ensemble::ZNODES_TOPIC;
use health::{LossAction, TopicRestore};
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::sync::Arc;
use uuid::Uuid;

/// How long a node may take to notice that it is a copy, or behind.
const DETECTION_MS: u64 = 3_000;
/// How long after its last request to the bucket a replica may still delete a segment, unless a disk call blocks it.
const DELETION_MS: u64 = 100;
/// The first zxid of a timeline is at least this many for each millisecond since 2025; see docs/internals/timelines.md.
const ZXIDS_PER_MS: i64 = 1_024;
const ZXID_ORIGIN_MS: i64 = 1_735_689_600_000;

/// The name, ID and number of partitions of each topic in the znodes, including the internal topics.
type ListedTopics = BTreeSet<(String, Uuid, usize)>;

/// A copy of all disks of a cluster, and what was acknowledged at that time.
#[derive(Clone)]
pub(super) struct Backup {
    cluster: usize,
    disks: Vec<Medium>,
    history: History,
    numbers: BTreeMap<Number, BTreeSet<i64>>,
    topics: ListedTopics,
    taken_ms: u64,
    /// Whether a timeline has begun since.
    pub(super) predates_timeline: bool,
}

fn record_ids(history: &History) -> BTreeSet<WriteId> {
    let partitions = history.topics.values().flat_map(|topic| &topic.partitions);
    partitions.flat_map(|partition| partition.records.values().copied()).collect()
}

/// Whether a transaction has a record among these batches, and no marker after it.
fn ends_in_a_transaction(batches: &[Entry]) -> bool {
    let mut open = BTreeSet::new();
    for batch in batches {
        match batch.content {
            Content::Record { is_transactional: true, .. } => _ = open.insert(batch.producer_id),
            Content::Marker { .. } => _ = open.remove(&batch.producer_id),
            _ => {}
        }
    }
    !open.is_empty()
}

impl Model {
    /// Requires the bucket to keep these records, given as offset and ID, if they were acknowledged or read at those offsets.
    fn keep_in_bucket(&mut self, records: &BTreeSet<(i64, WriteId)>) {
        let Some(incarnation) = self.history.current.get(&TopicName::Tiered) else { return };
        for (index, partition) in self.history.topics[incarnation].partitions.iter().enumerate() {
            let known = records.iter().filter(|(offset, id)| partition.records.get(offset) == Some(id));
            self.kept_in_bucket.extend(known.map(|(offset, id)| (*id, (index, *offset))));
        }
    }

    /// Ends that requirement for the records that a request or retention may have deleted.
    fn release_deleted_from_bucket(&mut self, now_ms: u64) {
        let mut kept = std::mem::take(&mut self.kept_in_bucket);
        kept.retain(|id, (index, offset)| {
            let incarnation = self.writes[id].topic;
            self.history.current.get(&TopicName::Tiered) == Some(&incarnation)
                && !self.history.topics[&incarnation].may_be_absent
                && !self.may_have_been_deleted(*id, *index, *offset, now_ms)
        });
        self.kept_in_bucket = kept;
    }
}

impl Simulation {
    /// Whether the steps apply that copy a node or change its bucket.
    pub(super) fn can_go_back(&self) -> bool {
        !self.setup.two_clusters
    }

    fn listed_topics(&self, cluster: usize) -> ListedTopics {
        let view =
            self.hosts.nodes_of(cluster).find_map(|node| Some(self.serving(node)?.controller()?.view()));
        let topics = view.iter().flat_map(|it| it.topics.values()).filter(|it| &*it.name != ZNODES_TOPIC);
        topics.map(|it| (it.name.to_string(), it.id, it.partitions.len())).collect()
    }

    /// Takes a snapshot of all disks of a cluster at one moment.
    pub(super) fn back_up(&mut self, cluster: usize) -> Outcome {
        if cluster != self.active && self.standby().is_none() {
            return skipped();
        }
        self.with_paused_applications(|simulation| {
            simulation.check()?;
            simulation.settle(cluster)?;
            let hosts = &simulation.hosts.all[simulation.hosts.nodes_of(cluster)];
            let disks: Vec<Medium> = hosts.iter().map(|host| host.medium.lock().clone()).collect();
            if disks.iter().any(|disk| disk.flipped_files().next().is_some()) {
                return skipped();
            }
            let (history, taken_ms) = (simulation.model.borrow().history.clone(), simulation.hosts.now_ms);
            let (numbers, topics) =
                (simulation.model.borrow().numbers.clone(), simulation.listed_topics(cluster));
            simulation.backup =
                Some(Backup { cluster, disks, history, numbers, topics, taken_ms, predates_timeline: false });
            done(cluster)
        })
    }

    /// Restores the first `count` nodes of the backup's cluster.
    pub(super) fn restore(
        &mut self,
        only_znodes: bool,
        recover: RecoveredNodes,
        count: usize,
        skips_check: bool,
    ) -> Outcome {
        let Some(Backup { cluster, disks, history, topics, taken_ms, .. }) = self.backup.clone() else {
            return skipped();
        };
        let (nodes, identity) = (self.hosts.nodes_of(cluster), Path::new(DATA).join("meta.properties"));
        let mut pairs = self.hosts.all[nodes.clone()].iter().zip(&disks);
        let has_new_disk =
            pairs.any(|(host, disk)| host.medium.lock().list(&identity) != disk.list(&identity));
        let is_whole = count >= nodes.len() && !only_znodes;
        // The other voters outvote one old node, unless it gets a new timeline.
        let loses_nothing = count == 1 && nodes.len() >= 3 && recover == RecoveredNodes::None;
        // If every replica of a partition goes back, no node can report the loss.
        let can_lose_all_replicas = count < nodes.len() && (self.has_reassigned || nodes.len() > 3);
        if !is_whole
            && (has_new_disk || (!loses_nothing && (self.setup.two_clusters || can_lose_all_replicas)))
        {
            return skipped();
        }
        if !skips_check {
            self.check()?;
            self.settle(cluster)?;
        }
        let intact_topics = only_znodes.then(|| {
            topics.intersection(&self.listed_topics(cluster)).map(|(name, ..)| name.clone()).collect()
        });
        self.stop_cluster(cluster, true)?;
        match only_znodes {
            true => self.stray_topics.clear(),
            false => self.give_up_single_copies(),
        }
        for (host, disk) in self.hosts.all[nodes.clone()].iter().zip(disks).take(count) {
            match only_znodes {
                true => host.medium.lock().copy_directory(&disk, &Path::new(DATA).join(ZNODES)),
                false => host.medium.lock().restore_medium(disk),
            }
        }
        if loses_nothing {
            self.start_after_recovery(cluster, recover)?;
            return self.check().and_then(|()| done(cluster));
        }
        let before = self.model.borrow().history.current.clone();
        // If only a restored node begins a timeline, the nodes that were not restored take its znodes.
        let reverts_all_znodes =
            if count >= nodes.len() { only_znodes } else { recover == RecoveredNodes::One };
        let mut listed_partitions = BTreeMap::new();
        for (name, it) in before.iter().filter(|_| reverts_all_znodes) {
            if history.current.get(name) != Some(it) {
                listed_partitions.insert(*it, 0);
            } else if let Some((.., count)) = topics.iter().find(|(listed, ..)| listed == name.as_str()) {
                listed_partitions.insert(*it, *count);
            }
        }
        // A restored disk has no directory of a partition that is newer than the backup.
        let mut on_all_replicas = before;
        on_all_replicas.retain(|_, it| {
            let partitions = self.model.borrow().history.topics[&*it].partitions.len();
            only_znodes || history.topics.get(&*it).is_some_and(|topic| topic.partitions.len() == partitions)
        });
        let backup_topics = history.current.values().copied().collect();
        if cluster == self.active {
            // The link copies a restored topic again with the same ID. A replica that has missed the deletion then reports its old records.
            let standby = &mut self.clusters[1 - cluster];
            standby.may_report_losses |=
                history.current.values().any(|it| standby.deleted_copies.contains(it));
            self.model.borrow_mut().is_write_back_restored |= self.linked_cluster() == Some(cluster);
            self.model.borrow_mut().history.allow_records_of(&history);
            self.rewind_model((count >= nodes.len()).then_some(history), only_znodes, recover);
        }
        self.model.borrow_mut().forget_copies();
        self.model.borrow_mut().may_repeat_schema_ids = true;
        self.model.borrow_mut().left_behind[cluster] = None;
        self.model.borrow_mut().local_groups[cluster].committed.clear();
        (self.link.is_of_one_history, self.link.offsets_copied_ms) = (false, 0);
        self.start_after_recovery(cluster, recover)?;
        self.audit(if is_whole {
            Occasion::Switch
        } else {
            Occasion::Loss {
                reports: Vec::new(),
                backup_ms: taken_ms,
                backup_topics,
                listed_partitions,
                intact_topics,
            }
        })?;
        if reverts_all_znodes {
            let current = self.model.borrow().history.current.clone();
            // Of a tiered topic, only the local segments remain.
            let lost = on_all_replicas
                .into_iter()
                .filter(|(name, it)| current.get(name) != Some(it) && *name != TopicName::Tiered);
            self.stray_topics = lost.collect();
        }
        done(cluster)
    }

    /// `zoolog loss restore`, which must bring back all records of a topic that a restore of the znodes has removed.
    pub(super) fn restore_topic(&mut self, name: TopicName) -> Outcome {
        let is_free = !self.model.borrow().history.current.contains_key(&name);
        let Some(incarnation) = self.stray_topics.get(&name).copied().filter(|_| is_free) else {
            return skipped();
        };
        self.stray_topics.remove(&name);
        self.settle(0)?;
        let (kafka, nodes, model) = (self.command_client(0), self.hosts.nodes_of(0), self.model.clone());
        let configs = model.borrow_mut().topic(incarnation).settings.clone().into_iter().collect();
        let mut restore =
            TopicRestore { topic: name.to_string(), configs, allow_missing: true, ..Default::default() };
        let result = self.complete(async {
            for node in nodes {
                for stray in kafka.at(address(node)).losses().await?.stray_partitions {
                    let id = stray.topic_id.as_deref().and_then(log::id::parse_id);
                    if stray.topic == name.as_str()
                        && id.is_some_and(|id| model.borrow().topic_ids.get(&id) == Some(&incarnation))
                    {
                        restore.topic_id = stray.topic_id;
                        restore.replicas.push((stray.partition, node as i32));
                    }
                }
            }
            let count = restore.replicas.iter().map(|(index, _)| *index as usize + 1).max().unwrap_or(0);
            if count > 0 {
                kafka.at(address(0)).resolve_losses(&LossAction::Restore(restore)).await?;
            }
            Ok::<usize, client::Error>(count)
        })?;
        let count =
            result.map_err(|error| self.fail(Check::NoProgress, format!("without any fault, {error}")))?;
        {
            let mut model = model.borrow_mut();
            let partitions = &mut model.topic(incarnation).partitions;
            // A directory without records may have no topic ID.
            while partitions.len() > count && partitions.pop_if(|it| it.records.is_empty()).is_some() {}
            if partitions.is_empty() {
                return Ok("the topic had no records".to_owned());
            }
            for partition in partitions {
                partition.groups.values_mut().for_each(|position| _ = position.pending.insert(NO_OFFSET));
                partition.share_since_ms = None;
            }
            model.share_group.confirmed.clear();
            model.history.current.insert(name, incarnation);
        }
        self.changed_ms = self.hosts.now_ms;
        self.check().and_then(|()| done(0))
    }

    /// `earlier` is absent if some nodes keep their state, so that either history can remain.
    fn rewind_model(&mut self, earlier: Option<History>, only_znodes: bool, recover: RecoveredNodes) {
        let (model, now_ms) = (&mut *self.model.borrow_mut(), self.hosts.now_ms);
        // The bucket is not restored, so what was deleted from it on request stays deleted.
        model.release_deleted_from_bucket(now_ms);
        let mut deleted = Vec::new();
        for (incarnation, topic) in model.history.topics.iter().filter(|(_, it)| it.name == TopicName::Tiered)
        {
            let exists = model.history.current.get(&topic.name) == Some(incarnation);
            for partition in &topic.partitions {
                let records = partition.records.iter();
                let gone = records.filter(|(offset, _)| {
                    !exists || model.may_be_deleted(topic, partition, **offset, now_ms)
                });
                deleted.extend(gone.map(|(_, id)| *id));
            }
        }
        model.destroyed.extend(deleted);
        match earlier {
            Some(earlier) if only_znodes => model.history.znodes = earlier.znodes,
            Some(earlier) => {
                let abandoned = &record_ids(&model.history) - &record_ids(&earlier);
                model.abandoned.extend(abandoned);
                let later = std::mem::replace(&mut model.history, earlier);
                model.history.keep_transactions_of(later);
            }
            None => {}
        }
        // As the manual says, versions and sequence numbers continue from the backup, and without a new timeline all numbers do.
        let backup = self.backup.as_ref().expect("it is being restored");
        model.lost_schema_ids.clear();
        for (kind, issued) in &mut model.numbers {
            if recover == RecoveredNodes::None || !matches!(kind, Number::Zxid | Number::ProducerId) {
                issued.clear();
            }
        }
        for (kind, issued) in &backup.numbers {
            model.numbers.entry(*kind).or_default().extend(issued);
        }
        if !backup.predates_timeline {
            return;
        }
        // A later timeline can be ahead of the clock, and the backup cannot know by how much. The operator then adds a lead.
        let skew_ms = self.hosts.plan.settings.wall_skew_ms[self.hosts.nodes_of(self.active).start];
        let by_clock = (WALL_MS + skew_ms + now_ms as i64 - ZXID_ORIGIN_MS) * ZXIDS_PER_MS;
        if let Some(issued) = model.highest(Number::Zxid).filter(|zxid| *zxid > by_clock) {
            // The addition covers the rounding and the skew of the other nodes' clocks.
            let minutes = (issued - by_clock) / ZXIDS_PER_MS / 60_000 + 5;
            self.hosts.plan.settings.zxid_lead_minutes = u16::try_from(minutes).unwrap_or(u16::MAX);
        }
    }

    /// Forces a new quorum although no data is lost.
    pub(super) fn recover(&mut self, cluster: usize, on: RecoveredNodes) -> Outcome {
        if on == RecoveredNodes::None {
            return skipped();
        }
        self.check()?;
        self.settle(cluster)?;
        self.stop_cluster(cluster, true)?;
        self.start_after_recovery(cluster, on)?;
        self.check()?;
        done(cluster)
    }

    fn start_after_recovery(&mut self, cluster: usize, recover: RecoveredNodes) -> Result<(), Ended> {
        let (known, nodes) = (&mut self.clusters[cluster], Vec::from_iter(self.hosts.nodes_of(cluster)));
        (known.may_report_losses, known.may_need_take_over) = (true, self.setup.bucket);
        self.clone = None;
        self.problems_seen.clear();
        let recovered = match recover {
            RecoveredNodes::None => &[][..],
            RecoveredNodes::One => &nodes[..1],
            RecoveredNodes::All => &nodes[..],
        };
        recovered.iter().for_each(|node| self.hosts.all[*node].begins_timeline = true);
        if let Some(backup) = self.backup.as_mut().filter(|it| it.cluster == cluster) {
            backup.predates_timeline |= !recovered.is_empty();
        }
        self.start_nodes(recovered)?;
        self.start_nodes(&nodes)?;
        self.wait(DETECTION_MS)?;
        self.settle(cluster)?;
        self.hosts.plan.settings.zxid_lead_minutes = 0;
        self.read_link_state(cluster, self.hosts.now_ms, None).map(drop)
    }

    /// Starts a volume snapshot of a running standalone node, in another network.
    pub(super) fn start_clone(&mut self, has_same_address: bool) -> Outcome {
        if !self.can_go_back() || self.setup.nodes > 1 || !self.setup.bucket {
            return skipped();
        }
        self.settle(0)?;
        let may_win = has_same_address && !self.has_claimed_bucket();
        let medium = Arc::new(Mutex::new(self.hosts.all[0].medium.lock().clone()));
        medium.lock().process_ended();
        let (mut settings, hosts) = (self.hosts.plan.settings.clone(), &mut self.hosts);
        settings.overrides.extend((!has_same_address).then_some(("listeners", "PLAINTEXT://clone:9092")));
        self.clone = Some(Process::start(Start {
            node: 0,
            number: 0,
            nodes: 1,
            settings: &settings,
            network: &hosts.network,
            medium: &medium,
            bucket: &hosts.buckets[0],
            has_broker: true,
            level: hosts.all[0].level,
            begins_timeline: false,
            mutant: hosts.network.mutant(),
            rng: hosts.rng.fork(),
            now_ms: hosts.now_ms,
        }));
        self.wait(DETECTION_MS)?;
        let original = self.hosts.all[0].process.as_ref().and_then(|it| it.ensemble());
        let problems = original.map(|it| it.world().problems.list()).unwrap_or_default();
        if may_win && problems.iter().any(|it| it.kind == "bucket_not_owned") {
            (self.clone, self.clusters[0].may_need_take_over) = (None, true);
            return Ok("the clone has claimed the bucket first, and is stopped".to_owned());
        }
        done(0)
    }

    /// Whether the original has written a mark or a heartbeat since its start. Until then, a clone with its address is its equal.
    fn has_claimed_bucket(&self) -> bool {
        let Some(process) = &self.hosts.all[0].process else { return false };
        self.hosts.buckets[0].objects().iter().any(|(key, (_, written_ms))| {
            (key == "heartbeat" || key.starts_with("marks/")) && *written_ms >= process.started_ms
        })
    }

    pub(super) fn delete_topic_on_clone(&mut self, name: TopicName) -> Outcome {
        let Some((clone, controller)) = self.clone.as_ref().and_then(|it| Some((it, it.controller()?)))
        else {
            return skipped();
        };
        clone.spawn(async move { drop(controller.delete_topic(name.as_str(), None, DETECTION_MS).await) });
        self.wait(DETECTION_MS).map(|()| "done at the clone".to_owned())
    }

    pub(super) fn back_up_bucket(&mut self) -> Outcome {
        if !self.can_go_back() || !self.setup.bucket {
            return skipped();
        }
        self.bucket_backup = Some(self.hosts.buckets[0].objects());
        done(0)
    }

    pub(super) fn restore_bucket(&mut self) -> Outcome {
        let Some(objects) = self.bucket_backup.clone() else { return skipped() };
        self.clone = None;
        self.replace_objects(objects)
    }

    /// Deletes the objects of a segment, as a lifecycle rule or a person does. `age` counts from the newest.
    pub(super) fn lose_segment(&mut self, age: usize, only_meta: bool) -> Outcome {
        let mut segments = self.hosts.buckets[0].segment_keys();
        segments.retain(|(key, _)| key.ends_with(".log"));
        segments.sort_by_key(|(_, written_ms)| std::cmp::Reverse(*written_ms));
        if segments.is_empty() || !self.can_go_back() {
            return skipped();
        }
        let (stem, mut objects) =
            (segments[age % segments.len()].0.trim_end_matches("log"), self.hosts.buckets[0].objects());
        objects.retain(|key, _| !key.starts_with(stem) || (only_meta && key.ends_with(".log")));
        self.replace_objects(objects)
    }

    /// A record of a removed object is destroyed unless a disk still has it. If only its `.meta` is removed, the `.log` must stay,
    /// and the record must be served again unless that `.log` ends in a transaction, whose outcome may be lost.
    fn replace_objects(&mut self, remaining: Objects) -> Outcome {
        let before = self.hosts.buckets[0].objects();
        let removed =
            before.iter().filter(|(key, _)| key.starts_with(SEGMENTS) && !remaining.contains_key(*key));
        let (mut batches, mut kept) = (Vec::<Entry>::new(), Vec::<Entry>::new());
        let mut rebuildable = BTreeSet::<WriteId>::new();
        for (key, (bytes, _)) in removed {
            self.model.borrow_mut().has_lost_object = true;
            match key.strip_suffix(".meta").and_then(|stem| remaining.get(&format!("{stem}.log"))) {
                Some((log, _)) => {
                    let stored = entries(log.clone());
                    if !ends_in_a_transaction(&stored) {
                        rebuildable.extend(stored.iter().filter_map(Entry::id));
                    }
                    kept.extend(stored);
                }
                None => batches.extend(entries(bytes.clone())),
            }
        }
        for id in batches.iter().filter_map(Entry::id) {
            self.model.borrow_mut().kept_in_bucket.remove(&id);
            rebuildable.remove(&id);
        }
        let mut last_copies: BTreeSet<(i64, WriteId)> =
            kept.iter().filter_map(|it| Some((it.offset, it.id()?))).collect();
        batches.append(&mut kept);
        let mut destroyed: BTreeSet<WriteId> = batches.iter().filter_map(Entry::id).collect();
        self.model.borrow_mut().object_lost_ms.extend(destroyed.iter().map(|id| (*id, self.hosts.now_ms)));
        self.hosts.buckets[0].set_objects(remaining);
        self.disturb(0);
        self.clusters[0].may_need_take_over = true;
        self.wait_for_local_deletions(&batches)?;
        // A restore would bring back disks without these records.
        self.backup.take_if(|_| !destroyed.is_empty());
        let disks: Vec<_> = self.hosts.nodes_of(0).map(|node| self.copies_on_disk(node, &batches)).collect();
        self.local_copies.retain(|id, _| !destroyed.contains(id));
        for (node, disk) in self.hosts.nodes_of(0).zip(&disks) {
            for (id, index) in disk {
                self.local_copies.entry(*id).or_default().push((node, *index));
            }
        }
        let (count, mut model) = (destroyed.len(), self.model.borrow_mut());
        // A replica with a copy can remove the segment's znode to upload it again, and the `.meta` is then not rebuilt.
        rebuildable.retain(|id| !disks.iter().any(|disk| disk.contains_key(id)));
        let on_few_disks = destroyed.iter().filter(|id| !disks.iter().all(|disk| disk.contains_key(id)));
        model.endangered.extend(on_few_disks.filter(|id| !rebuildable.contains(*id)));
        destroyed.retain(|id| !disks.iter().any(|disk| disk.contains_key(id)));
        let text =
            format!("{count} records leave the bucket, and {} of them are on no disk", destroyed.len());
        last_copies.retain(|(_, id)| destroyed.contains(id) && !model.destroyed.contains(id));
        model.keep_in_bucket(&last_copies);
        model.destroyed.extend(destroyed.difference(&rebuildable));
        Ok(text)
    }

    /// A replica that saw the objects before their removal still deletes its segment. A slow or hanging disk delays that.
    fn wait_for_local_deletions(&mut self, uploaded: &[Entry]) -> Result<(), Ended> {
        self.wait(DELETION_MS)?;
        let is_blocked = |simulation: &Simulation, node: usize| {
            simulation.hosts.all[node].process.as_ref().is_some_and(Process::is_blocked)
        };
        let mut blocked: Vec<usize> = self.hosts.nodes_of(0).collect();
        blocked.retain(|node| is_blocked(self, *node) && !self.copies_on_disk(*node, uploaded).is_empty());
        if blocked.is_empty() {
            return Ok(());
        }
        // The call of a paused node does not return.
        let deadline_ms = self.hosts.now_ms + HANG_MS;
        while self.hosts.now_ms < deadline_ms && blocked.iter().any(|node| is_blocked(self, *node)) {
            self.wait(1)?;
        }
        self.wait(DELETION_MS)
    }

    /// The bucket keeps a `.log` without a `.meta` while that is the last copy of a record.
    pub(super) fn judge_kept_logs(&self) -> Option<Finding> {
        self.model.borrow_mut().release_deleted_from_bucket(self.hosts.now_ms);
        let model = self.model.borrow();
        if model.kept_in_bucket.is_empty() {
            return None;
        }
        let stored = self.records_in_bucket(0);
        let (_, (index, offset)) = model.kept_in_bucket.iter().find(|(id, _)| !stored.contains(id))?;
        let text =
            format!("the .log object with the last copy of offset {offset} of tiered-{index} was deleted");
        Some((Check::RecordLost, text))
    }

    /// The records of `uploaded` that a node's disk has, with their partitions. A batch of an earlier leader epoch does not count: the
    /// producer has retried it at a later leader, and the former leader must truncate its own. With fsync, any kill can be a power
    /// loss, so an unflushed batch does not count either. Nor does the log of a former replica, which is no longer served.
    fn copies_on_disk(&self, node: usize, uploaded: &[Entry]) -> BTreeMap<WriteId, usize> {
        let is_copy = |stored: &Entry| {
            uploaded.iter().any(|it| it.id() == stored.id() && it.leader_epoch <= stored.leader_epoch)
        };
        let mut logs = self.stored_batches(node, TopicName::Tiered, self.setup.fsync);
        if let Some(view) = self.controller_view(0) {
            logs.retain(|index, _| !is_former_replica(&view, node, *index));
        }
        let copies = |(index, log): (usize, BTreeMap<i64, Entry>)| {
            log.into_values().filter(is_copy).filter_map(move |it| Some((it.id()?, index)))
        };
        logs.into_iter().flat_map(copies).collect()
    }

    /// Gives up the records of lost objects that were not uploaded again, once no node that had them is a replica any more.
    pub(super) fn verify_copies(&mut self) {
        if self.local_copies.is_empty() {
            return;
        }
        let Some(view) = self.controller_view(0) else { return };
        let is_gone = |_: &WriteId, copies: &mut Vec<(usize, usize)>| {
            copies.iter().all(|(node, index)| is_former_replica(&view, *node, *index))
        };
        let mut gone: BTreeSet<WriteId> =
            self.local_copies.extract_if(.., is_gone).map(|(id, _)| id).collect();
        if gone.is_empty() {
            return;
        }
        let objects = self.hosts.buckets[0].objects();
        for stem in
            objects.keys().filter(|key| key.starts_with(SEGMENTS)).filter_map(|key| key.strip_suffix(".meta"))
        {
            let log = objects.get(&format!("{stem}.log")).map(|(log, _)| entries(log.clone()));
            log.iter().flatten().filter_map(Entry::id).for_each(|id| _ = gone.remove(&id));
        }
        self.model.borrow_mut().destroyed.append(&mut gone);
    }
}

/// Whether the tiered topic has this partition, and the node is neither its replica nor in its ISR.
fn is_former_replica(view: &ClusterView, node: usize, index: usize) -> bool {
    let partition = view.partition(TopicName::Tiered.as_str(), index as i32);
    partition.is_some_and(|it| !it.replicas.iter().chain(&it.isr).any(|id| *id == node as i32))
}
