//! An unclean leader election, and the fault after which an operator needs one.
//!
//! Invariant: the model gives up only what the disk of the elected replica lacked before the request or after its recovery, and only
//! in that partition.
use super::client::{Content, Entry};
use super::execute::{Outcome, PROGRESS_MS, skipped};
use super::model::{Check, Incarnation, Model, Outcome as TransactionOutcome, WriteId};
use super::simulation::{Ended, Simulation};
use super::steps::{Action, Group, TopicName};
use kafka_wire::ErrorCode;
use remote::PartitionId;
use std::collections::BTreeMap;

/// How long the controller may take to notice that brokers are down.
const DETECTION_MS: u64 = 10_000;
const POLL_MS: u64 = 20;

/// The batches of a replica, by offset.
type Log = BTreeMap<i64, Entry>;

/// What the disks and the bucket have of an offline partition before a request that can lose its records.
pub(super) struct OfflinePartition {
    incarnation: Incarnation,
    name: TopicName,
    index: usize,
    /// By node.
    logs: Vec<Log>,
    uploaded_end: i64,
    /// The node that may have lost pages and has not reported its log. Its recovery can still remove the batches after a lost page.
    unrecovered_node: Option<usize>,
}

impl Simulation {
    /// A link stops at records that its source has lost.
    pub(super) fn can_elect_uncleanly(&self) -> bool {
        self.setup.nodes >= 3 && !self.setup.two_clusters
    }

    /// The leader of a partition in the controller's view, or -1.
    fn leader_of(&self, name: TopicName, index: usize) -> Option<i32> {
        Some(self.controller_view(0)?.partition(name.as_str(), index as i32)?.leader)
    }

    pub(super) fn has_offline_partition(&self, name: TopicName) -> bool {
        let count = self.model.borrow().usable(name).map_or(0, |(_, count)| count);
        (0..count).any(|index| self.leader_of(name, index) == Some(-1))
    }

    /// Stops a replica of the topic's first partition, produces records, kills the ISR and starts that replica again. If the quorum
    /// needs a killed node, one is started too. No record is lost if the others return.
    pub(super) fn kill_isr(&mut self, name: TopicName, replica: usize, records: u64) -> Outcome {
        if !self.can_elect_uncleanly() || self.model.borrow().usable(name).is_none() {
            return skipped();
        }
        self.settle(0)?;
        let view = self.controller_view(0);
        let Some(partition) = view.as_ref().and_then(|it| it.partition(name.as_str(), 0)) else {
            return skipped();
        };
        let mut isr: Vec<usize> = partition.replicas.iter().map(|it| *it as usize).collect();
        isr.sort_unstable();
        let (outdated, voters) = (isr.remove(replica % isr.len()), self.hosts.plan.settings.voters);
        self.disturb(0);
        self.stop_nodes(&[outdated], true)?;
        self.run_application(Action::Produce { topic: name, records }, 0)?;
        self.stop_nodes(&isr, false)?;
        let lacks_quorum = isr.iter().filter(|it| **it < voters).count() * 2 > voters;
        let started = Vec::from_iter([outdated].into_iter().chain(lacks_quorum.then(|| isr[0])));
        self.start_nodes(&started)?;
        let end_ms = self.hosts.now_ms + DETECTION_MS;
        while self.hosts.now_ms < end_ms && self.leader_of(name, 0) != Some(-1) {
            self.wait(POLL_MS)?;
        }
        Ok(format!("nodes {isr:?} were killed, and nodes {started:?} started"))
    }

    /// `zoolog partition elect --unclean` for a topic. `kafka-leader-election --election-type unclean` sends the same request.
    pub(super) fn elect_uncleanly(&mut self, name: TopicName) -> Outcome {
        let usable = self.model.borrow().usable(name);
        let Some((incarnation, count)) = usable.filter(|_| self.can_elect_uncleanly()) else {
            return skipped();
        };
        let mut outcomes = Vec::new();
        for index in 0..count {
            if self.leader_of(name, index) == Some(-1) {
                outcomes
                    .push(format!("{name}-{index}: {}", self.elect_in_partition(incarnation, name, index)?));
            }
        }
        if outcomes.is_empty() { skipped() } else { Ok(outcomes.join("; ")) }
    }

    /// Reads the logs of a partition, and stops the producer and the random faults, which could change them before the election.
    pub(super) fn inspect_offline_partition(
        &mut self,
        incarnation: Incarnation,
        name: TopicName,
        index: usize,
    ) -> OfflinePartition {
        (self.producer, self.hosts.faults_until_ms) = (None, 0);
        self.changed_ms = self.hosts.now_ms;
        let log_of = |node: usize| self.batches_on_disk(node, name).remove(&index).unwrap_or_default();
        let logs: Vec<Log> = self.hosts.nodes_of(0).map(log_of).collect();
        let uploaded_end = self.controller_view(0).and_then(|view| {
            let partition = PartitionId { topic_id: view.topic(name.as_str())?.id, index: index as i32 };
            Some(view.remote.log(partition).end_offset())
        });
        let has_reported = |node: usize| {
            self.controller_view(0).is_some_and(|view| {
                let found = view.partition(name.as_str(), index as i32).zip(view.brokers.get(&(node as i32)));
                found.is_some_and(|(it, broker)| it.evidence.report(node as i32, broker.epoch).is_some())
            })
        };
        let unrecovered_node = self.clusters[0].degraded_node.filter(|node| !has_reported(*node));
        OfflinePartition {
            incarnation,
            name,
            index,
            logs,
            uploaded_end: uploaded_end.unwrap_or(0),
            unrecovered_node,
        }
    }

    fn elect_in_partition(&mut self, incarnation: Incarnation, name: TopicName, index: usize) -> Outcome {
        let offline = self.inspect_offline_partition(incarnation, name, index);
        let (kafka, partitions) = (self.command_client(0), [index as i32]);
        let election =
            kafka.on_controller(async |it| it.elect_leaders(name.as_str(), &partitions, true).await);
        match self.complete(election)?.map_or_else(Some, |mut errors| errors.pop()) {
            Some(client::Error::Kafka { code: ErrorCode::ELIGIBLE_LEADERS_NOT_AVAILABLE, .. }) => {
                return Ok("no replica is available".to_owned());
            }
            // The request may still take effect.
            Some(_) => self.end_faults(0),
            None => {}
        }
        self.accept_next_leader(offline)
    }

    /// Waits for a leader, and gives up the records that its log lacked.
    pub(super) fn accept_next_leader(&mut self, offline: OfflinePartition) -> Outcome {
        let OfflinePartition { incarnation, name, index, mut logs, uploaded_end, unrecovered_node } = offline;
        let leader = self.await_leader(name, index)?;
        if unrecovered_node == Some(leader) {
            logs[leader] = self.batches_on_disk(leader, name).remove(&index).unwrap_or_default();
        }
        let log = &logs[leader];
        let mut model = self.model.borrow_mut();
        let kept_end = model.matching_end(incarnation, index, log).max(uploaded_end);
        // The leader can have missed a DeleteRecords.
        let partition = model.partition(incarnation, index);
        (partition.start_min, partition.deleted_below) = (0, partition.deleted_below.min(kept_end));
        // No group may stay beyond the elected log, unless it commits there again. An empty log does not show where it ends.
        let log_end = log.keys().next_back().map(|last| kept_end.max(last + 1));
        for (group, position) in &mut partition.groups {
            let is_idle = position.pending.is_empty() && !matches!(group, Group::Member | Group::Copier);
            position.reached =
                log_end.filter(|_| is_idle).map_or(position.reached, |end| end.min(position.reached));
            position.is_cut = true;
        }
        let count = model.give_up_records(incarnation, index, log, kept_end);
        let mut later = logs.iter().flat_map(|other| other.range(kept_end..));
        if later.any(|(offset, batch)| log.get(offset) != Some(batch)) {
            model.allow_truncation(incarnation, index, log, kept_end);
            self.clusters[0].may_report_losses = true;
        }
        Ok(format!("node {leader} leads, and lacks {count} records"))
    }

    fn await_leader(&mut self, name: TopicName, index: usize) -> Result<usize, Ended> {
        let began_ms = self.hosts.now_ms;
        loop {
            if let Some(leader) = self.leader_of(name, index).and_then(|it| usize::try_from(it).ok()) {
                return Ok(leader);
            }
            if self.hosts.now_ms > began_ms + DETECTION_MS + PROGRESS_MS {
                let text = format!(
                    "without any fault, {name}-{index} has no leader after an unclean election or a removal"
                );
                return Err(self.fail(Check::NoRecovery, text));
            }
            if self.hosts.now_ms > began_ms + DETECTION_MS {
                self.end_faults(0);
            }
            self.wait(POLL_MS)?;
        }
    }
}

impl Model {
    /// The offset after the last known record that a log has, or has removed by compaction.
    fn matching_end(&mut self, incarnation: Incarnation, index: usize, log: &Log) -> i64 {
        let is_compacted = self.history.topics[&incarnation].name == TopicName::Compacted;
        let mut records = self.partition(incarnation, index).records.iter();
        let last = records.rfind(|&(offset, id)| {
            log.range(offset..).next().is_some_and(|(found, batch)| {
                let is_removed = found > offset || batch.content == Content::Empty;
                is_removed && is_compacted || found == offset && batch.id() == Some(*id)
            })
        });
        last.map_or(0, |(offset, _)| offset + 1)
    }

    /// Removes the records from `kept_end` on, so that others can get their offsets. Returns their number.
    fn give_up_records(&mut self, incarnation: Incarnation, index: usize, log: &Log, kept_end: i64) -> usize {
        let records = &mut self.partition(incarnation, index).records;
        let lost = records.split_off(&kept_end);
        let absent = records.iter().filter(|(offset, _)| !log.contains_key(offset));
        let absent: Vec<WriteId> = absent.map(|(_, id)| *id).collect();
        // The bucket cannot supply an earlier record whose object is lost.
        self.destroyed.extend(absent.into_iter().filter(|id| self.endangered.contains(id)));
        lost.len()
    }

    /// Records the effects of the truncation of the other replicas on transactions and on the share group.
    fn allow_truncation(&mut self, incarnation: Incarnation, index: usize, log: &Log, kept_end: i64) {
        let mut open = BTreeMap::<i64, Vec<WriteId>>::new();
        for batch in log.values() {
            match batch.content {
                Content::Record { id, is_transactional: true } => {
                    open.entry(batch.producer_id).or_default().push(id)
                }
                Content::Marker { .. } => drop(open.remove(&batch.producer_id)),
                _ => {}
            }
        }
        // A record whose commit marker is lost can be aborted. An aborted record must stay aborted.
        for id in open.into_values().flatten() {
            if self.outcome_of(id).is_some_and(|outcome| outcome != TransactionOutcome::Aborted) {
                self.unfinished_records.insert(id);
            }
        }
        let partition = self.partition(incarnation, index);
        partition.share_start = partition.share_start.min(kept_end);
        partition.share_rewind = Some(partition.share_rewind.map_or(kept_end, |it| it.min(kept_end)));
        // The group resumes at its first incomplete record, and gets the accepted ones after it again.
        let repeated = Vec::from_iter(partition.records.range(partition.share_start..).map(|(_, id)| *id));
        self.share_group.confirmed.retain(|id| !repeated.contains(id));
    }
}
