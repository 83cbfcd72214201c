//! Ends the faults of a cluster, requires that it recovers, reacts to its problems as the manual says, and has it judged.
use super::client::{Target, entries};
use super::judge::Occasion;
use super::model::{Check, WriteId};
use super::producers::TRANSACTION_TIMEOUT_MS;
use super::simulation::{CLUSTER_NAMES, Ended, Simulation};
use super::steps::{Action, TopicName};
use super::znodes::ZnodeWrite;
use base::Problem;
use bytes::Bytes;
use kafka_wire::Response;
use kafka_wire::messages::AlterPartitionReassignmentsRequest;
use kafka_wire::messages::alter_partition_reassignments::bucket_take_over::{ALLOW_MISSING, REQUESTED};
use std::path::Path;

/// How long a cluster may take to recover.
const RECOVERY_MS: u64 = 40_000;
/// How long a difference must last to be a violation. Markers, high watermarks and followers' trees lag a little.
const CONFIRMATION_MS: u64 = 2_000;
const READ_MS: u64 = 3_000;
/// The time for the roll, the upload and the deletion of a segment.
const UPLOAD_MS: u64 = 5_000;
/// The problems that a take-over of the bucket ends.
const TAKE_OVER_PROBLEMS: [&str; 2] = ["bucket_not_owned", "remote_segments_missing"];
/// These describe the last 30 s.
const PAST_PROBLEMS: [&str; 2] = ["bucket_read_failed", "bucket_bootstrap_failed"];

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
        self.end_faults(cluster);
        let began_ms = self.hosts.now_ms;
        let needs_writes = cluster == self.active && !self.is_calm(cluster) && self.has_znodes();
        let mut untested: Vec<usize> = self.hosts.nodes_of(cluster).filter(|_| needs_writes).collect();
        while let Some(obstacle) = self.obstacle(cluster, &mut untested)? {
            let text = format!("{} has no faults, but {obstacle}", CLUSTER_NAMES[cluster]);
            self.require_in_time(began_ms, Check::NoRecovery, text)?;
            self.wait(200)?;
        }
        self.clusters[cluster].calm_since_ms.get_or_insert(self.hosts.now_ms);
        Ok(())
    }

    /// Ends the run if a cluster takes too long. After an operator's mistake it may stay unavailable, if it has said why.
    fn require_in_time(&mut self, began_ms: u64, check: Check, text: String) -> Result<(), Ended> {
        let elapsed_ms = self.hosts.now_ms - began_ms;
        if elapsed_ms > RECOVERY_MS / 3 && self.may_need_operator && !self.problems_seen.is_empty() {
            self.needs_operator = true;
            return Err(Ended(text));
        }
        if elapsed_ms > RECOVERY_MS { Err(self.fail(check, text)) } else { Ok(()) }
    }

    /// Why a cluster is not healthy yet. `untested` are the nodes that must still accept a znode write.
    fn obstacle(&mut self, cluster: usize, untested: &mut Vec<usize>) -> Result<Option<String>, Ended> {
        let nodes = self.hosts.nodes_of(cluster);
        let problem = self.attend_to_problems(cluster)?;
        if let Some(node) = nodes.clone().find(|node| self.serving(*node).is_none()) {
            return Ok(Some(format!("node {node} does not serve")));
        }
        while let Some(&node) = untested.last() {
            if !self.try_write_znode(ZnodeWrite::Lock, node)? {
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
        Ok(problem.or(behind.map(|(topic, it)| format!("{:?} has {it:?}", topic.name))))
    }

    /// Acknowledges losses and takes the bucket over. Returns a problem that the cluster had. `await_link` judges those of links.
    fn attend_to_problems(&mut self, cluster: usize) -> Result<Option<String>, Ended> {
        let mut last = None;
        for node in self.hosts.nodes_of(cluster) {
            let Some(ensemble) = self.hosts.all[node].process.as_ref().and_then(|it| it.ensemble()) else {
                continue;
            };
            for Problem { kind, subject, message } in ensemble.world().problems.list() {
                // A new replica cannot start from a bucket that lacks objects.
                if kind == "bucket_bootstrap_failed" && self.clusters[cluster].may_need_take_over {
                    self.take_over_bucket(cluster)?;
                }
                if kind.starts_with("link_") || PAST_PROBLEMS.contains(&kind) {
                    continue;
                }
                let (is_loss, needs_take_over) =
                    (kind.starts_with("records_"), TAKE_OVER_PROBLEMS.contains(&kind));
                let (known, text) =
                    (&self.clusters[cluster], format!("node {node} reports {kind}: {message}"));
                // A standby that may have missed a tombstone sets its copy aside.
                let is_expected =
                    known.may_report_losses || (known.link.is_some() && subject.contains("compacted"));
                if (is_loss && !is_expected) || (needs_take_over && !known.may_need_take_over) {
                    self.report(Check::FalseAlarm, text.clone());
                }
                if is_loss {
                    // The problem outlasts its file for a moment.
                    let _removed =
                        ensemble.world().disk.remove_file(&Path::new(&subject).join(format!("{kind}.txt")));
                }
                if needs_take_over {
                    self.take_over_bucket(cluster)?;
                }
                self.problems_seen.push(text.clone());
                last = Some(text);
            }
        }
        Ok(last)
    }

    /// `zoolog bucket take-over --allow-missing`. The judge knows which records were really destroyed.
    fn take_over_bucket(&mut self, cluster: usize) -> Result<(), Ended> {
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
    pub(super) fn audit(&mut self, mut occasion: Occasion) -> Result<(), Ended> {
        self.producer = None;
        let (cluster, groups) = (self.active, Vec::from_iter(self.model.borrow().groups.iter().copied()));
        self.settle(cluster)?;
        let (began_ms, mut differs_since_ms) = (self.hosts.now_ms, None);
        loop {
            let mut client = self.client(cluster, READ_MS);
            let (observed, now_ms) = (self.complete(client.observe(&groups))?, self.hosts.now_ms);
            if let Occasion::RevertedTree(problems) = &mut occasion {
                problems.clone_from(&self.problems_seen);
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
                    findings.extend(self.judge_znodes(cluster, &occasion));
                    let open =
                        observation.iter().find(|(_, topic)| topic.partitions.iter().any(|it| !it.is_stable));
                    let may_be_open = now_ms < began_ms + 3 * TRANSACTION_TIMEOUT_MS;
                    findings.extend(open.map(|(name, _)| {
                        (Check::TransactionBroken, format!("a transaction stays open in {name}"))
                    }));
                    let is_confirmed = now_ms > *differs_since_ms.get_or_insert(now_ms) + CONFIRMATION_MS;
                    if open.is_some() && may_be_open {
                        differs_since_ms = None;
                    } else if findings.is_empty() || is_confirmed {
                        findings.into_iter().for_each(|(check, text)| self.report(check, text));
                        self.model.borrow_mut().adopt(&observation, &occasion, now_ms);
                        self.adopt_znodes();
                        return Ok(());
                    }
                }
            }
            self.wait(1_000)?;
            self.settle(cluster)?;
        }
    }

    /// The end of every run.
    pub(super) fn finish(&mut self) -> Result<(), Ended> {
        self.heal_all()?;
        if self.link.is_paused {
            self.run_link_command(Action::LinkResume {}, false)?;
        }
        if self.link.is_throttled {
            self.run_link_command(Action::LinkThrottle { bytes_per_second: None }, false)?;
        }
        self.await_link()?;
        self.check()
    }

    /// A failover can come at any time, so a standby must never lose what it has copied.
    pub(super) fn inspect_standby(&mut self) -> Result<(), Ended> {
        let cluster = 1 - self.active;
        if self.standby().is_some() && self.link.is_of_one_history && self.is_calm(cluster) {
            let mut client = self.client(cluster, READ_MS / 10);
            if let Ok(observation) = self.complete(client.observe(&[]))? {
                self.model.borrow_mut().judge_standby(&observation, self.hosts.now_ms);
            }
        }
        Ok(())
    }

    /// The records in the segments of a topic on a node's disk.
    pub(super) fn records_on_disk(&self, node: usize, name: TopicName) -> Vec<WriteId> {
        let (medium, prefix) = (self.hosts.all[node].medium.lock(), format!("{name}-"));
        let is_segment = |path: &Path| {
            let directory = path.parent().and_then(Path::file_name).and_then(|it| it.to_str());
            let index = directory.and_then(|it| it.strip_prefix(&prefix));
            index.is_some_and(|it| it.parse::<u32>().is_ok())
                && path.extension().is_some_and(|it| it == "log")
        };
        let segments = medium.list(Path::new("/")).into_iter().filter(|(path, _)| is_segment(path));
        segments
            .flat_map(|(_, bytes)| entries(Bytes::copy_from_slice(bytes)))
            .filter_map(|it| it.id())
            .collect()
    }

    /// No replica keeps a record for much longer than `local.retention.ms`, if nothing has delayed its upload.
    pub(super) fn check_local_retention(&self) {
        let (model, cluster) = (self.model.borrow(), &self.clusters[self.active]);
        let Some((incarnation, _)) = model.usable(TopicName::Tiered) else { return };
        let topic = &model.history.topics[&incarnation];
        let Some(((retention_ms, set_ms), calm_ms)) = topic.local_retention.zip(cluster.calm_since_ms) else {
            return;
        };
        let due_ms = self.hosts.now_ms.saturating_sub(retention_ms + UPLOAD_MS);
        let since_ms = calm_ms.max(set_ms).max(self.transactions_until_ms);
        if since_ms > due_ms || cluster.link.is_some() || cluster.may_need_take_over || self.clone.is_some() {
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
