//! The loss of all disks of a cluster, and `zoolog import --from-bucket`.
//!
//! Invariant: the model gives up only what the manual says that a bucket lacks. The judge then compares as in any other check.
use super::client::entries;
use super::execute::{Outcome, PROGRESS_MS, done, skipped};
use super::model::{Check, Model, Number, Partition, WriteId};
use super::observation::Observation;
use super::simulation::{Ended, Simulation};
use super::steps::{Action, TopicName};
use super::znodes::ZnodeWrite;
use crate::nodes::bucket::SEGMENTS;
use crate::nodes::clock::SimClock;
use crate::nodes::disk::SimDisk;
use crate::nodes::node::{Parts, settings};
use crate::nodes::process::WALL_MS;
use crate::nodes::random::SimRandom;
use backup::{BucketRestore, RestoreReport};
use base::{Workers, World};
use controller::ClusterLevel;
use remote::Store;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// Two backup intervals, and the time for the uploads.
const BACKUP_MS: u64 = 11_000;
/// How many records are written after the backup.
const LATE_RECORDS: u64 = 8;

/// An import, and what consumers can read after it.
struct Import {
    report: RestoreReport,
    observation: Observation,
    /// The records of the tiered topic that may be lost.
    without_object: BTreeSet<WriteId>,
    /// When the writes after the backup began.
    late_ms: u64,
}

impl Simulation {
    pub(super) fn can_import(&self) -> bool {
        self.can_go_back() && self.setup.bucket && self.level_of(self.active) == ClusterLevel::CURRENT
    }

    /// Waits for a backup, destroys all disks and restores the cluster as the manual says. With `late_writes_ms`, applications write
    /// that long before the loss, and there is no wait for the backup of those writes.
    pub(super) fn import_from_bucket(&mut self, late_writes_ms: Option<u64>) -> Outcome {
        if !self.can_import() {
            return skipped();
        }
        self.clone = None;
        self.await_backup()?;
        let (late_ms, nodes) = (self.hosts.now_ms, Vec::from_iter(self.hosts.nodes_of(0)));
        if let Some(ms) = late_writes_ms {
            self.write_after_backup()?;
            self.wait(ms)?;
        }
        self.stop_cluster(0, false)?;
        self.hosts.all.iter().for_each(|host| host.medium.lock().replace());
        // The import assigns every partition again.
        self.clusters[0].balancing.kept_replicas.clear();
        // It advises one replication factor for a topic, which is the highest among the partitions.
        let factors = &mut self.clusters[0].balancing.replication_factors;
        let before = factors.clone();
        for ((_, id, _), factor) in factors.iter_mut() {
            *factor =
                before.iter().filter(|(key, _)| key.1 == *id).fold(0, |highest, (_, it)| highest.max(*it));
        }
        let without_object = self.records_without_object(late_ms);
        self.backup.iter_mut().for_each(|it| it.predates_timeline = true);

        let report = match self.run_import(false)? {
            Err(_) if self.model.borrow().has_lost_object => self.run_import(true)?,
            result => result,
        };
        let report =
            report.map_err(|error| self.fail(Check::NoRecovery, format!("the import fails: {error}")))?;
        self.hosts.network.note(format_args!("the import reports: {report}"));
        self.start_nodes(&nodes[..1])?;
        self.start_nodes(&nodes)?;
        self.restore_replication_factors(&report)?;
        self.settle(0)?;
        if report.damage.iter().any(|it| it.contains("`zoolog bucket take-over`")) {
            self.take_over_bucket(0)?;
            self.settle(0)?;
        }
        let mut client = self.client(0, PROGRESS_MS);
        let observation = self.complete(client.observe(&[]))?;
        let observation =
            observation.map_err(|error| self.fail(Check::NoProgress, format!("after an import, {error}")))?;
        let import = Import { report, observation, without_object, late_ms };
        let (kept, lost) = self.model.borrow_mut().apply_import(import, self.hosts.now_ms);
        self.give_up_single_copies();
        self.changed_ms = self.hosts.now_ms;
        self.check()?;
        Ok(format!("{}; records kept: {kept}, lost: {lost}", done(0)?))
    }

    /// A cluster that needs a take-over makes no backups, so the wait begins again after a problem.
    fn await_backup(&mut self) -> Result<(), Ended> {
        self.check()?;
        let began_ms = self.hosts.now_ms;
        loop {
            let problems = self.problems_seen.len();
            self.wait(BACKUP_MS)?;
            self.check()?;
            match self.problems_seen.get(problems) {
                None => return Ok(()),
                Some(problem) => self.require_in_time(began_ms, Check::NoRecovery, problem.clone())?,
            }
        }
    }

    /// Takes a lock, which the model does not record because the backup may lack it, and writes to the tiered topic.
    fn write_after_backup(&mut self) -> Result<(), Ended> {
        let model = self.model.clone();
        let znodes = model.borrow().history.znodes.clone();
        let sequence_numbers = model.borrow().numbers.get(&Number::Sequence).cloned();
        self.use_znodes(ZnodeWrite::Lock, 0)?;
        model.borrow_mut().history.znodes = znodes;
        model.borrow_mut().numbers.insert(Number::Sequence, sequence_numbers.unwrap_or_default());
        let produce = Action::Produce { topic: TopicName::Tiered, records: LATE_RECORDS };
        self.execute(produce.into()).map(drop)
    }

    /// A record may lack an object if it was sent after `late_ms`, or if a fault has removed its object and none was uploaded since.
    fn records_without_object(&self, late_ms: u64) -> BTreeSet<WriteId> {
        let (objects, mut uploaded_ms) = (self.hosts.buckets[0].objects(), BTreeMap::<WriteId, u64>::new());
        for (key, (bytes, at_ms)) in objects.iter().filter(|(key, _)| key.starts_with(SEGMENTS)) {
            if key.strip_suffix(".log").is_some_and(|stem| objects.contains_key(&format!("{stem}.meta"))) {
                for id in entries(bytes.clone()).iter().filter_map(|it| it.id()) {
                    let newest_ms = uploaded_ms.entry(id).or_default();
                    *newest_ms = (*newest_ms).max(*at_ms);
                }
            }
        }
        let model = self.model.borrow();
        let late = model.writes.iter().filter(|(_, it)| it.sent_ms >= late_ms).map(|(id, _)| (id, &late_ms));
        let candidates = late.chain(&model.object_lost_ms);
        let absent = candidates.filter(|(id, ms)| uploaded_ms.get(id).is_none_or(|at_ms| at_ms < ms));
        absent.map(|(id, _)| *id).collect()
    }

    /// `zoolog import --from-bucket --take-over` on the first node, with that node's settings and clock.
    fn run_import(&mut self, allows_missing: bool) -> Result<Result<RestoreReport, String>, Ended> {
        let hosts = &mut self.hosts;
        let wall_ms = WALL_MS + hosts.now_ms as i64 + hosts.plan.settings.wall_skew_ms[0];
        let (disk, random) = (SimDisk::mount(&hosts.all[0].medium), SimRandom::new(hosts.rng.fork()));
        let (bucket, nodes, plan) = (hosts.buckets[0].clone(), hosts.plan.nodes, hosts.plan.settings.clone());
        let result = self.complete(async move {
            let world = World {
                clock: Arc::new(SimClock::start(wall_ms, false)),
                disk: Arc::new(disk),
                random: Arc::new(random),
                workers: Workers::Tasks,
                problems: base::Problems::default(),
                memory: base::MemoryBudget::default(),
            };
            let settings = settings(&Parts {
                world: world.clone(),
                node: 0,
                nodes,
                settings: plan,
                peers: None,
                bucket,
                has_broker: true,
                level: ClusterLevel::CURRENT,
                begins_timeline: false,
                broker_runtime: None,
                mutant: None,
            });
            let store = Store::new(settings.bucket.clone());
            let restore =
                BucketRestore { world: &world, store: &store, broker: &settings.broker, until_ms: None };
            restore.take_over(&node::directories_of(&settings), allows_missing).await
        })?;
        self.hosts.all[0].medium.lock().process_ended();
        Ok(result.map_err(|error| error.to_string()))
    }

    /// Reassigns the topics for which the import has printed a `zoolog topic set` command.
    fn restore_replication_factors(&mut self, report: &RestoreReport) -> Result<(), Ended> {
        let began_ms = self.hosts.now_ms;
        for command in &report.commands {
            let words: Vec<&str> = command.split(' ').collect();
            let ["zoolog", "topic", "set", name, "--replication-factor", factor, "--wait"] = words[..] else {
                unreachable!("the import prints `{command}`")
            };
            let replicas = Vec::from_iter(0..factor.parse::<i32>().expect("the factor is a number"));
            loop {
                let kafka = self.command_client(0);
                let result = self.complete(async {
                    let topics = kafka.cluster().await?.topics;
                    let count = topics.iter().find(|it| it.name == name).map_or(0, |it| it.partitions.len());
                    let targets = (0..count as i32).map(|index| (index, Some(replicas.clone()))).collect();
                    kafka.on_controller(async |it| it.reassign(name, &targets).await).await
                })?;
                let Err(error) = result else { break };
                self.require_in_time(began_ms, Check::NoRecovery, format!("`{command}` gets: {error}"))?;
                self.wait(200)?;
            }
        }
        Ok(())
    }
}

impl Model {
    /// Empties the topics that are not tiered, and gives up the records without an object. The report must name each partition that
    /// has lost a record from before the late writes. Returns how many records are kept and how many are lost.
    fn apply_import(&mut self, import: Import, now_ms: u64) -> (usize, usize) {
        let Import { report, observation, without_object, late_ms } = import;
        (self.restore_point, self.config_values) = (None, Vec::new());
        let (mut kept, mut lost) = (0, 0);
        for (name, incarnation) in self.history.current.clone() {
            for index in 0..self.history.topics[&incarnation].partitions.len() {
                let (topic, is_tiered) = (&self.history.topics[&incarnation], name == TopicName::Tiered);
                let observed = observation.get(&name).and_then(|it| it.partitions.get(index));
                let mut missing = self.missing(topic, &topic.partitions[index], observed, now_ms);
                kept += observed.map_or(0, |it| it.records.len());
                lost += missing.len();
                let is_named = report
                    .lost
                    .iter()
                    .chain(&report.damage)
                    .any(|it| it.starts_with(&format!("{name}-{index}: ")));
                if !is_named && missing.iter().any(|(_, id)| self.writes[id].sent_ms < late_ms) {
                    let text = format!("the import does not name {name}-{index}: {report}");
                    self.report(Check::LossNotReported, text);
                }
                // These stay in the model, so that the next check reports them.
                missing.retain(|(_, id)| is_tiered && !without_object.contains(id));
                let (records_end, end) = observed.filter(|_| is_tiered).map_or((0, 0), |it| {
                    (it.records.keys().last().map_or(it.start, |last| last + 1), it.end)
                });
                let partition = self.partition(incarnation, index);
                partition
                    .records
                    .retain(|offset, id| *offset < records_end || missing.contains(&(*offset, *id)));
                partition.lower_offsets(records_end, end);
            }
        }
        let records = observation.values().flat_map(|it| &it.partitions).flat_map(|it| it.records.values());
        let restored: BTreeSet<WriteId> = records.map(|(id, _)| *id).collect();
        self.destroyed.extend(without_object.difference(&restored));
        (kept, lost)
    }
}

impl Partition {
    /// The log now ends at `end`, and has only markers and gaps from `records_end` on. No offset stays beyond its end.
    fn lower_offsets(&mut self, records_end: i64, end: i64) {
        for offset in [&mut self.deleted_below, &mut self.start_min, &mut self.share_start] {
            *offset = end.min(*offset);
        }
        for position in self.groups.values_mut() {
            position.pending.extend(records_end..end.min(position.committed));
            (position.committed, position.reached) = (position.committed.min(end), position.reached.min(end));
        }
        (self.replicas, self.share_change) = (None, None);
    }
}
