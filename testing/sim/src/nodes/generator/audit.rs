//! Ends the faults of a cluster, requires that it recovers, reacts to its problems as the manual says, and has it judged.
use super::client::{Entry, Target, entries, stored_entries};
use super::judge::Occasion;
use super::model::{Check, Finding, WriteId};
use super::observation::Observation;
use super::producers::TRANSACTION_TIMEOUT_MS;
use super::simulation::{CLUSTER_NAMES, Ended, Simulation};
use super::steps::{Action, Group, TopicName};
use super::znodes::ZnodeWrite;
use crate::nodes::bit_flips;
use crate::nodes::bucket::SEGMENTS;
use crate::nodes::damage::durable_part;
use base::Problem;
use bytes::Bytes;
use health::Severity;
use kafka_wire::messages::alter_partition_reassignments::bucket_take_over::{ALLOW_MISSING, REQUESTED};
use kafka_wire::messages::{AlterPartitionReassignmentsRequest, DeleteTopicsRequest};
use kafka_wire::{ErrorCode, Response};
use std::collections::BTreeMap;
use std::path::Path;

/// How long a cluster may take to recover.
const RECOVERY_MS: u64 = 40_000;
/// How long a difference must last to be a violation. Markers, high watermarks and followers' trees lag a little.
pub(super) const CONFIRMATION_MS: u64 = 2_000;
const READ_MS: u64 = 3_000;
/// The time for the roll, the upload and the deletion of a segment.
const UPLOAD_MS: u64 = 5_000;
/// The time for the roll and the deletion of an expired segment.
const EXPIRY_MS: u64 = 5_000;
/// The problems that a take-over of the bucket ends.
const TAKE_OVER_PROBLEMS: [&str; 3] =
    ["bucket_not_owned", "remote_segments_missing", "remote_segments_unconfirmed"];
/// These describe the last 30 s.
const PAST_PROBLEMS: [&str; 2] = ["bucket_read_failed", "bucket_bootstrap_failed"];

/// `await_link` judges the problems of links.
fn is_judged_elsewhere(cause: &str) -> bool {
    cause.starts_with("link_") || PAST_PROBLEMS.contains(&cause)
}

impl Simulation {
    pub(super) fn heal_all(&mut self) -> Result<(), Ended> {
        if std::mem::take(&mut self.is_link_cut) {
            self.link_restored_ms = self.hosts.now_ms;
        }
        self.hosts.cuts.iter_mut().for_each(|cut| cut.0 = 0);
        (0..self.cluster_count()).for_each(|cluster| self.end_faults(cluster));
        (0..self.cluster_count()).try_for_each(|cluster| self.settle(cluster))
    }

    /// Ends the faults within a cluster, and waits until it is healthy.
    pub(super) fn settle(&mut self, cluster: usize) -> Result<(), Ended> {
        self.settle_after(cluster, &Occasion::Steady)
    }

    fn settle_after(&mut self, cluster: usize, occasion: &Occasion) -> Result<(), Ended> {
        self.end_faults(cluster);
        let began_ms = self.hosts.now_ms;
        let needs_writes = cluster == self.active && !self.is_calm(cluster) && self.has_znodes();
        let mut untested: Vec<usize> = self.hosts.nodes_of(cluster).filter(|_| needs_writes).collect();
        while let Some(obstacle) = self.obstacle(cluster, occasion, &mut untested)? {
            let text = format!("{} has no faults, but {obstacle}", CLUSTER_NAMES[cluster]);
            self.require_in_time(began_ms, Check::NoRecovery, text)?;
            self.wait(200)?;
        }
        self.verify_copies();
        self.clusters[cluster].calm_since_ms.get_or_insert(self.hosts.now_ms);
        self.clusters[cluster].degraded_node = None;
        self.clusters[cluster].balancing.removed_nodes.clear();
        Ok(())
    }

    /// Ends the run if a cluster takes too long.
    pub(super) fn require_in_time(&self, began_ms: u64, check: Check, text: String) -> Result<(), Ended> {
        if self.hosts.now_ms > began_ms + RECOVERY_MS { Err(self.fail(check, text)) } else { Ok(()) }
    }

    /// Why a cluster is not healthy yet. `untested` are the nodes that must still accept a znode write.
    fn obstacle(
        &mut self,
        cluster: usize,
        occasion: &Occasion,
        untested: &mut Vec<usize>,
    ) -> Result<Option<String>, Ended> {
        let nodes = self.hosts.nodes_of(cluster);
        self.end_move_throttle(cluster)?;
        let problem = self.attend_to_problems(cluster)?;
        if let Some(node) = nodes.clone().find(|node| self.serving(*node).is_none()) {
            return Ok(Some(format!("node {node} does not serve")));
        }
        if let Some(obstacle) = nodes.clone().find_map(|node| self.unfinished_repair(node)) {
            return Ok(Some(obstacle));
        }
        while let Some(&node) = untested.last() {
            self.forget_uncopied_sequence_numbers(occasion);
            if !self.try_write_znode(ZnodeWrite::Lock, node)? && !self.is_fenced_by_switch(node) {
                return Ok(Some(format!("node {node} accepts no znode write")));
            }
            untested.pop();
        }
        let mut client = self.client(cluster, 0);
        let Some(metadata) = self.complete(client.metadata(None))? else {
            return Ok(Some("Metadata gets no response".to_owned()));
        };
        if metadata.brokers.len() < nodes.len() || metadata.controller_id < 0 {
            return Ok(Some(format!(
                "it has {} brokers and controller {}",
                metadata.brokers.len(),
                metadata.controller_id
            )));
        }
        let mut partitions =
            metadata.topics.iter().flat_map(|topic| topic.partitions.iter().map(move |it| (topic, it)));
        let behind =
            partitions.find(|(_, it)| it.leader_id < 0 || it.isr_nodes.len() < it.replica_nodes.len());
        let obstacle = problem.or(behind.map(|(topic, it)| format!("{:?} has {it:?}", topic.name)));
        if obstacle.is_some() || self.is_calm(cluster) {
            return Ok(obstacle);
        }
        let mut findings = self.diagnose(cluster)?.into_iter();
        let finding = findings.find(|it| it.severity != Severity::Notice && !is_judged_elsewhere(&it.cause));
        Ok(finding.map(|it| format!("`zoolog status` says: {it}")))
    }

    /// What a serving node must still do by itself after an upgrade or a corruption.
    fn unfinished_repair(&self, node: usize) -> Option<String> {
        let level = self.serving(node)?.controller()?.view().level;
        if level < self.level_of(node / self.setup.nodes) {
            return Some(format!("node {node} stays at cluster level {level}"));
        }
        let medium = self.hosts.all[node].medium.lock();
        bit_flips::corrupt_segment(&medium)
            .map(|path| format!("{} stays corrupt on node {node}", path.display()))
    }

    /// Reassigns partitions to their stray replicas, acknowledges losses and takes the bucket over. Returns a problem that the cluster had.
    fn attend_to_problems(&mut self, cluster: usize) -> Result<Option<String>, Ended> {
        let unfinished_move = self.reassign_to_stray_replicas(cluster)?;
        let mut last = None;
        for node in self.hosts.nodes_of(cluster) {
            let Some(ensemble) = self.hosts.all[node].process.as_ref().and_then(|it| it.ensemble()) else {
                continue;
            };
            let mut has_loss = false;
            for Problem { kind, subject, message, .. } in ensemble.world().problems.list() {
                // A new replica cannot start from a bucket that lacks objects.
                if kind == "bucket_bootstrap_failed" && self.clusters[cluster].may_need_take_over {
                    self.take_over_bucket(cluster)?;
                }
                if kind == "partition_directory_missing" {
                    self.delete_returned_topic(cluster, &subject)?;
                }
                if is_judged_elsewhere(kind) {
                    continue;
                }
                let (is_loss, needs_take_over) =
                    (kind.starts_with("records_"), TAKE_OVER_PROBLEMS.contains(&kind));
                let (known, text) =
                    (&self.clusters[cluster], format!("node {node} reports {kind}: {message}"));
                if (is_loss && !known.may_report_losses) || (needs_take_over && !known.may_need_take_over) {
                    self.report(Check::FalseAlarm, text.clone());
                }
                has_loss |= is_loss;
                if needs_take_over {
                    self.take_over_bucket(cluster)?;
                }
                self.problems_seen.push(text.clone());
                last = Some(text);
            }
            if has_loss && unfinished_move.is_none() && self.serving(node).is_some() {
                self.acknowledge_losses(node)?;
            }
        }
        Ok(unfinished_move.or(last))
    }

    /// Deletes the topic of a partition again, if the applications had deleted it before a restore of the znodes.
    fn delete_returned_topic(&mut self, cluster: usize, partition: &str) -> Result<(), Ended> {
        let mut client = self.client(cluster, 0);
        let topics = self.complete(client.metadata(None))?.into_iter().flat_map(|it| it.topics);
        let name = partition.rsplit_once('-').map(|(name, _)| name);
        for topic in topics
            .filter(|it| it.name.as_deref() == name && self.clusters[cluster].may_report_losses)
            .collect::<Vec<_>>()
        {
            let model = self.model.borrow();
            let was_deleted = model.topic_ids.get(&topic.topic_id).is_some_and(|incarnation| {
                model.history.current.values().all(|current| current != incarnation)
            });
            drop(model);
            if let Some(name) = topic.name.filter(|_| was_deleted) {
                let request = DeleteTopicsRequest {
                    topic_names: vec![name],
                    timeout_ms: READ_MS as i32,
                    ..Default::default()
                };
                // If it fails, the problem remains.
                let _outcome = self.complete(client.send(Target::Controller, request, 5))?;
            }
        }
        Ok(())
    }

    /// `zoolog bucket take-over --allow-missing`. The judge knows which records were really destroyed.
    pub(super) fn take_over_bucket(&mut self, cluster: usize) -> Result<(), Ended> {
        self.clone = None;
        self.clusters[cluster].may_report_losses = true;
        let request = AlterPartitionReassignmentsRequest {
            bucket_take_over: REQUESTED | ALLOW_MISSING,
            ..Default::default()
        };
        let mut client = self.client(cluster, 0);
        if let Ok(Response::AlterPartitionReassignments(it)) =
            self.complete(client.send(Target::Controller, request, 0))?
        {
            self.problems_seen.push(String::from_utf8_lossy(&it.report_json).into_owned());
        }
        Ok(())
    }

    pub(super) fn check(&mut self) -> Result<(), Ended> {
        self.audit(Occasion::Steady)
    }

    /// Reads everything from the cluster that orders the writes, and judges it.
    pub(super) fn audit(&mut self, occasion: Occasion) -> Result<(), Ended> {
        self.producer = None;
        self.settle_after(self.active, &occasion)?;
        if !matches!(occasion, Occasion::Steady) {
            self.clusters.iter_mut().for_each(|it| it.balancing.replication_factors.clear());
            self.clusters.iter_mut().for_each(|it| it.balancing.kept_replicas.clear());
        }
        self.check_replication_factors();
        self.check_kept_replicas(self.active);
        self.abort_abandoned_transactions()?;
        self.with_paused_applications(|simulation| simulation.read_and_judge(occasion))
    }

    fn read_and_judge(&mut self, mut occasion: Occasion) -> Result<(), Ended> {
        let (cluster, began_ms, mut differs_since_ms) = (self.active, self.hosts.now_ms, None);
        loop {
            let mut client = self.client(cluster, READ_MS);
            let (observed, now_ms) = (self.complete(client.observe_active())?, self.hosts.now_ms);
            if let Occasion::Loss { reports, .. } = &mut occasion {
                reports.clone_from(&self.problems_seen);
            }
            match observed {
                Err(error) => {
                    self.require_in_time(began_ms, Check::NoProgress, format!("without any fault, {error}"))?;
                    if self.clusters[cluster].may_need_take_over {
                        self.take_over_bucket(cluster)?;
                    }
                }
                Ok(observation) => {
                    let mut findings = self.model.borrow().judge(&observation, &occasion, now_ms);
                    findings.extend(self.model.borrow().judge_left_behind(cluster, &observation, now_ms));
                    findings.extend(self.judge_znodes(cluster, &occasion));
                    findings.extend(self.judge_live_sessions(cluster));
                    findings.extend(self.judge_replicas(&observation));
                    findings.extend(self.judge_retention(&observation));
                    findings.extend(self.judge_kept_logs());
                    let open =
                        observation.iter().find(|(_, topic)| topic.partitions.iter().any(|it| !it.is_stable));
                    let open = open.map(|(name, _)| {
                        (Check::TransactionBroken, format!("a transaction stays open in {name}"))
                    });
                    let mut awaited = open.or_else(|| self.judge_ended_sessions(cluster));
                    if awaited.is_none() && !findings.is_empty() {
                        awaited = self.judge_pending_offsets(&observation)?;
                    }
                    let is_confirmed = now_ms > *differs_since_ms.get_or_insert(now_ms) + CONFIRMATION_MS;
                    if awaited.is_some() && now_ms < began_ms + 3 * TRANSACTION_TIMEOUT_MS {
                        differs_since_ms = None;
                    } else if (findings.is_empty() && awaited.is_none()) || is_confirmed {
                        findings
                            .into_iter()
                            .chain(awaited)
                            .for_each(|(check, text)| self.report(check, text));
                        self.model.borrow_mut().adopt(&observation, &occasion, now_ms);
                        self.model.borrow_mut().left_behind[cluster] = None;
                        self.adopt_znodes(&occasion);
                        return self.check_schemas(&occasion);
                    }
                }
            }
            self.wait(1_000)?;
            self.settle(cluster)?;
        }
    }

    /// Finds a transaction that is open only in the pipeline's offsets. The observation has the offsets from before it.
    fn judge_pending_offsets(&mut self, observation: &Observation) -> Result<Option<Finding>, Ended> {
        let mut client = self.client(self.active, 0);
        for (name, topic) in observation {
            for index in 0..topic.partitions.len() {
                let read =
                    self.complete(client.committed_offset(Group::Copier, name.as_str(), index, true))?;
                if read.is_err_and(|it| it.code == Some(ErrorCode::UNSTABLE_OFFSET_COMMIT)) {
                    let text = format!("a transaction stays open in the offsets of {name}-{index}");
                    return Ok(Some((Check::TransactionBroken, text)));
                }
            }
        }
        Ok(None)
    }

    /// In a cluster that `zoolog status` calls healthy, every replica has the records on its own disk.
    fn judge_replicas(&self, observation: &Observation) -> Option<Finding> {
        let (model, now_ms) = (self.model.borrow(), self.hosts.now_ms);
        for (name, incarnation) in &model.history.current {
            let topic = &model.history.topics[incarnation];
            let observed = model.find(observation, *incarnation).into_iter().flat_map(|it| &it.partitions);
            for (index, (partition, observed)) in topic.partitions.iter().zip(observed).enumerate() {
                let may_be_absent = |offset: i64, id: WriteId| {
                    *name == TopicName::Tiered
                        || partition.records.get(&offset) != Some(&id)
                        || model.may_be_deleted(topic, partition, offset, now_ms)
                        || model.may_be_compacted(topic, partition, offset)
                        || (*name == TopicName::Compacted && model.has_unknown_successor(id))
                };
                for node in &observed.replicas {
                    let stored =
                        self.batches_on_disk(*node as usize, *name).remove(&index).unwrap_or_default();
                    let differs = observed.records.iter().find(|(offset, (id, _))| {
                        let found = stored.get(offset).and_then(Entry::id);
                        found.map_or_else(|| !may_be_absent(**offset, *id), |found| found != *id)
                    });
                    if let Some((offset, _)) = differs {
                        let text = format!(
                            "the cluster is healthy, but node {node} lacks offset {offset} of {name}-{index}"
                        );
                        return Some((Check::StatusUntrue, text));
                    }
                }
            }
        }
        None
    }

    fn may_have_open_transaction(&self) -> bool {
        self.applications.is_some() || self.has_abandoned_transactions
    }

    /// A topic whose records have all expired is empty, unless something delays its deletions.
    fn judge_retention(&self, observation: &Observation) -> Option<Finding> {
        let (model, cluster) = (self.model.borrow(), &self.clusters[self.active]);
        let is_delayed = cluster.link.is_some() || cluster.may_need_take_over || self.clone.is_some();
        let calm_ms = cluster.calm_since_ms.filter(|_| !is_delayed && !self.may_have_open_transaction())?;
        let written_ms = self.changed_ms.max(self.transactions_until_ms) + model.clock_error_ms;
        model.history.current.iter().find_map(|(name, incarnation)| {
            let topic = Some(&model.history.topics[incarnation]).filter(|it| !it.is_uncertain)?;
            let retention_ms: u64 = topic.settings.get("retention.ms")?.parse().ok()?;
            let is_due = self.hosts.now_ms > calm_ms.max(written_ms + retention_ms) + EXPIRY_MS;
            let has_records =
                model.find(observation, *incarnation)?.partitions.iter().any(|it| !it.records.is_empty());
            // A node with a wrong clock gives its records and markers timestamps in the future.
            (is_due && has_records && *name != TopicName::Compacted && !self.has_had_wrong_clock).then(|| {
                (Check::NotDeleted, format!("{name} keeps its records beyond retention.ms={retention_ms}"))
            })
        })
    }

    /// The end of every run.
    pub(super) fn finish(&mut self) -> Result<(), Ended> {
        self.heal_all()?;
        self.stop_applications()?;
        if self.link.is_paused {
            self.run_link_command(Action::LinkResume {}.into())?;
        }
        if self.link.is_throttled {
            self.run_link_command(Action::LinkThrottle { bytes_per_second: None }.into())?;
        }
        self.await_link()?;
        self.check()?;
        self.check_left_behind()?;
        self.check_local_groups()
    }

    /// A failover can come at any time, so a standby must never lose what it has copied.
    pub(super) fn inspect_standby(&mut self) -> Result<(), Ended> {
        let cluster = 1 - self.active;
        if self.standby().is_some() && self.link.is_of_one_history && self.is_calm(cluster) {
            let mut client = self.client(cluster, READ_MS / 10);
            if let Ok(observation) = self.complete(client.observe_standby())? {
                self.model.borrow_mut().judge_standby(&observation, self.hosts.now_ms);
            }
        }
        Ok(())
    }

    /// The batches in the segments of a topic on a node's disk, by partition and offset.
    pub(super) fn batches_on_disk(
        &self,
        node: usize,
        name: TopicName,
    ) -> BTreeMap<usize, BTreeMap<i64, Entry>> {
        self.stored_batches(node, name, false)
    }

    /// Like `batches_on_disk`. With `only_flushed`, it omits the writes that a power loss can drop.
    pub(super) fn stored_batches(
        &self,
        node: usize,
        name: TopicName,
        only_flushed: bool,
    ) -> BTreeMap<usize, BTreeMap<i64, Entry>> {
        let (medium, prefix) = (self.hosts.all[node].medium.lock(), format!("{name}-"));
        let partition_of = |path: &Path| -> Option<usize> {
            let index = path.parent()?.file_name()?.to_str()?.strip_prefix(&prefix)?.parse().ok()?;
            (path.extension()? == "log").then_some(index)
        };
        let mut partitions = BTreeMap::<_, BTreeMap<_, _>>::new();
        for (path, bytes) in medium.list(Path::new("/")) {
            let Some(index) = partition_of(&path) else { continue };
            let bytes = if only_flushed { durable_part(&medium, &path, bytes) } else { bytes };
            let batches = stored_entries(Bytes::copy_from_slice(bytes)).into_iter();
            partitions.entry(index).or_default().extend(batches.map(|it| (it.offset, it)));
        }
        partitions
    }

    pub(super) fn records_on_disk(&self, node: usize, name: TopicName) -> Vec<WriteId> {
        let batches = self.batches_on_disk(node, name).into_values().flat_map(BTreeMap::into_values);
        batches.filter_map(|it| it.id()).collect()
    }

    pub(super) fn records_in_bucket(&self, cluster: usize) -> Vec<WriteId> {
        let objects = self.hosts.buckets[cluster].objects().into_iter();
        let segments = objects.filter(|(key, _)| key.starts_with(SEGMENTS));
        segments.flat_map(|(_, (bytes, _))| entries(bytes)).filter_map(|it| it.id()).collect()
    }

    /// No replica keeps a record for much longer than `local.retention.ms`, if nothing has delayed its upload.
    pub(super) fn check_local_retention(&self) {
        let (model, cluster) = (self.model.borrow(), &self.clusters[self.active]);
        let Some((incarnation, _)) = model.usable(TopicName::Tiered) else { return };
        let topic = &model.history.topics[&incarnation];
        let Some(((retention_ms, set_ms), calm_ms)) = topic.local_retention.zip(cluster.calm_since_ms) else {
            return;
        };
        let due_ms = self.hosts.now_ms.saturating_sub(retention_ms + UPLOAD_MS + model.clock_error_ms);
        let since_ms = calm_ms.max(set_ms).max(self.transactions_until_ms).max(cluster.activated_ms);
        let is_delayed =
            self.may_have_open_transaction() || cluster.may_need_take_over || self.clone.is_some();
        if since_ms > due_ms || cluster.link.is_some() || is_delayed {
            return;
        }
        let is_overdue = |id: &WriteId| model.writes[id].acknowledged_ms.is_some_and(|at_ms| at_ms < due_ms);
        let node = self
            .hosts
            .nodes_of(self.active)
            .find(|it| self.records_on_disk(*it, topic.name).iter().any(is_overdue));
        drop(model);
        if let Some(node) = node {
            let text = format!(
                "node {node} keeps records for {UPLOAD_MS} ms more than local.retention.ms={retention_ms}"
            );
            self.report(Check::DiskNotFreed, text);
        }
    }
}
