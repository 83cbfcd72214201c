//! What every run with a tiered topic does: it enables tiering, injects faults into the bucket, and checks both tiers.
//!
//! At the end all records must leave the disks, and consumers read them again from the bucket alone.
use super::super::bucket::{Health, SimBucket};
use super::super::kafka::{Agent, PARTITIONS, TOPIC, topic_config};
use super::super::node::DATA;
use super::super::plan::Plan;
use super::super::remote_history::RemoteHistory;
use super::super::scenario::Scenario;
use super::{Machine, Simulation, TIMEOUT_MS, log_of, segments};
use broker::{Broker, TakeOver};
use bytes::Bytes;
use controller::ClusterView;
use controller::admin::{ConfigChanges, ConfigResource};
use log::{Batch, CheckedBatches};
use std::collections::BTreeMap;
use std::ops::Range;
use std::path::Path;
use std::sync::Arc;
use tokio::task::JoinHandle;

/// How often the disks and the topic's configuration are checked.
pub(super) const CHECK_MS: u64 = 40;

/// How long a replica may take to restore its producers from a healthy bucket.
const RESTORE_MS: u64 = 1_000;

/// The simulator's state of tiered storage.
pub(super) struct Tiering {
    pub(super) bucket: SimBucket,
    pub(super) history: RemoteHistory,
    /// The configuration that the topic should have.
    pub(super) config: BTreeMap<&'static str, String>,
    /// The last request to set it. One runs at a time, so that an old one cannot undo a new one.
    alteration: Option<JoinHandle<()>>,
    /// Whether no running node was on its recorded disk when the tree last recorded a move of the bucket's owner.
    is_move_expected: bool,
    /// The last take-over that confirms such a move.
    take_over: Option<JoinHandle<()>>,
    pub(super) next_fault_ms: u64,
    /// The highest offset of each partition that DeleteRecords was sent for, or that retention has rightly reached.
    pub(super) deletable: BTreeMap<i32, i64>,
    /// The smallest `retention.bytes` so far.
    pub(super) retention_bytes: Option<usize>,
}

impl Tiering {
    pub(super) fn new(plan: &Plan, bucket: SimBucket) -> Tiering {
        let mut config: BTreeMap<_, _> =
            topic_config(plan.nodes).into_iter().map(|(key, value)| (key, value.to_owned())).collect();
        config.extend(plan.settings.tiering.iter().flat_map(|settings| {
            [
                ("remote.storage.enable", "true".to_owned()),
                ("internal.segment.bytes", settings.segment_bytes.to_string()),
                ("local.retention.bytes", settings.local_retention_bytes.to_string()),
            ]
        }));
        Tiering {
            bucket,
            history: RemoteHistory::default(),
            config,
            alteration: None,
            is_move_expected: false,
            take_over: None,
            next_fault_ms: 0,
            deletable: BTreeMap::new(),
            retention_bytes: None,
        }
    }

    pub(super) fn is_configured(&self, view: &ClusterView) -> bool {
        view.topic(TOPIC).is_some_and(|topic| {
            self.config.iter().all(|(key, value)| topic.overrides.get(*key) == Some(value))
        })
    }
}

impl Machine {
    /// The offsets of the workload's partition on this disk.
    pub(super) fn local_offsets(&self, partition: i32) -> Option<Range<i64>> {
        let medium = self.medium.lock();
        let segments = segments(&medium.list(&Path::new(DATA).join(format!("{TOPIC}-{partition}"))));
        let (base, content) = segments.last_key_value()?;
        let last = CheckedBatches::without_crc(Bytes::copy_from_slice(content)).map_while(Result::ok).last();
        Some(*segments.keys().next()?..last.map_or(*base, |batch| batch.header().next_offset()))
    }

    /// Calls the broker inside its process, if that is running.
    pub(super) fn with_broker<T>(&self, call: impl FnOnce(Arc<Broker>) -> Option<T>) -> Option<T> {
        let process =
            self.process.as_ref().filter(|it| !it.is_blocked() && self.paused_until_ms.is_none())?;
        process.look(|| call(process.broker()?))
    }

    fn local_batches(&self, partition: i32) -> impl Iterator<Item = Batch> {
        CheckedBatches::without_crc(log_of(&self.medium.lock(), partition).unwrap_or_default().into())
            .map_while(Result::ok)
    }
}

impl Simulation {
    pub(super) fn step_tiering(&mut self) -> Result<(), String> {
        self.tiering.history.follow(&self.ledger, &self.tiering.bucket, self.now_ms)?;
        self.follow_move();
        (0..PARTITIONS).try_for_each(|partition| self.follow_log_start(partition))?;
        if !self.now_ms.is_multiple_of(CHECK_MS) {
            return Ok(());
        }
        if !self.trouble {
            self.tiering.bucket.set_health(Health::Healthy);
        } else if self.now_ms >= self.tiering.next_fault_ms {
            let faults =
                [Health::Unreliable, Health::Unreliable, Health::Slow, Health::Down, Health::Hanging];
            self.tiering.bucket.set_health(if self.rng.chance(400) {
                Health::Healthy
            } else {
                *self.rng.pick(&faults)
            });
            self.tiering.next_fault_ms = self.now_ms + self.rng.between(50, 1_000);
            let agents = self.agents.iter_mut().filter(|_| self.rng.chance(200));
            agents.for_each(Agent::rewind);
        }
        self.configure_topic();
        self.produce_to_temporary_topic();
        for (node, machine) in self.machines.iter().enumerate() {
            for partition in 0..PARTITIONS {
                let end = self.tiering.history.end(partition);
                if let Some(local) = machine.local_offsets(partition).filter(|local| local.start > end) {
                    return Err(format!(
                        "node {node} has only {local:?} of partition {partition}, but the uploads end at {end}"
                    ));
                }
            }
        }
        Ok(())
    }

    /// Checks that the log start offset rises only on request, and passes it to the clients' checks.
    fn follow_log_start(&mut self, index: i32) -> Result<(), String> {
        let Some(remote) = self.tiering.history.partition(index) else { return Ok(()) };
        if remote.state.generation > 0 && !self.tiering.config.contains_key("remote.log.delete.on.disable") {
            return Err(format!("the remote segments of partition {index} were discarded"));
        }
        let deletable = self.tiering.deletable.entry(index).or_default();
        if remote.start > remote.discarded_end.max(*deletable) {
            let local = self.machines.iter().flat_map(|machine| machine.local_batches(index));
            let mut sizes: BTreeMap<i64, usize> =
                local.map(|it| (it.header().base_offset, it.size())).collect();
            sizes.extend(remote.batches.iter().map(|(offset, batch)| (*offset, batch.len())));
            let left: usize = sizes.range(remote.start..).map(|(_, size)| size).sum();
            if self.tiering.retention_bytes.is_none_or(|limit| left < limit) {
                return Err(format!(
                    "the log start offset of partition {index} rose to {}, which leaves {left} bytes",
                    remote.start
                ));
            }
            *deletable = remote.start;
        }
        self.tally.log_starts.insert(index, remote.start.max(remote.discarded_end));
        Ok(())
    }

    fn configure_topic(&mut self) {
        let is_idle = self.tiering.alteration.as_ref().is_none_or(JoinHandle::is_finished);
        let Some(controller) = self.active_controller().filter(|_| is_idle) else { return };
        let (view, config) = (controller.view(), self.tiering.config.clone());
        if self.tiering.is_configured(&view) {
            return;
        }
        let machine = &self.machines[controller.node_id() as usize];
        let alter = async move {
            let pairs: Vec<_> = config.iter().map(|(key, value)| (*key, Some(value.as_str()))).collect();
            let (topic, changes) =
                (ConfigResource::Topic(TOPIC.to_owned()), ConfigChanges::Replacement(&pairs));
            // A later check repeats a failed request.
            let _altered = controller.alter_configs(&topic, changes, false, 500).await;
        };
        self.tiering.alteration = machine.with_broker(|_| Some(tokio::spawn(alter)));
    }

    /// A cluster whose running nodes are all on other disks than the tree records cannot tell that it is not a copy.
    fn follow_move(&mut self) {
        let Some(locations) = self.tiering.history.locations_before_move.take() else { return };
        let has_recorded_disk = |(machine, id): (&Machine, i32)| {
            let disk = machine.medium.lock().identity.to_string();
            machine.process.is_some()
                && locations.get(&id).is_some_and(|it| it.directory.as_ref().is_none_or(|it| *it == disk))
        };
        self.tiering.is_move_expected = !self.machines.iter().zip(0..).any(has_recorded_disk);
    }

    /// Runs `zoolog bucket take-over` after an expected move, as the problem `bucket_owner_moved` asks the operator to.
    fn confirm_move(&mut self) {
        let is_idle = self.tiering.take_over.as_ref().is_none_or(JoinHandle::is_finished);
        let is_due = is_idle && self.tiering.history.has_moved && self.tiering.is_move_expected;
        if !is_due || !self.now_ms.is_multiple_of(CHECK_MS) {
            return;
        }
        let Some(controller) = self.active_controller() else { return };
        self.network.note(format_args!("the operator confirms the move of the bucket's owner"));
        let take_over = |broker: Arc<Broker>| async move {
            // On a broker that no mark covers yet, a take-over begins a new history, which keeps all earlier uploads.
            if let Some(tiering) = broker.tiering()
                && tiering.permit().await.is_ok()
            {
                // A later check repeats a failed request.
                let _report = Box::pin(tiering.take_over(broker.partitions(), TakeOver::default())).await;
            }
        };
        let machine = &self.machines[controller.node_id() as usize];
        self.tiering.take_over = machine.with_broker(|broker| Some(tokio::spawn(take_over(broker))));
    }

    /// As [`Simulation::until`], for a condition that is too expensive for every step.
    pub(super) fn eventually(
        &mut self,
        goal: &str,
        is_reached: impl Fn(&Simulation) -> bool,
    ) -> Result<(), String> {
        self.until(self.now_ms, goal, |it| it.now_ms.is_multiple_of(CHECK_MS) && is_reached(it))
    }

    /// Runs after the faults have ended and the producers have stopped.
    pub(super) fn finish_tiering(&mut self) -> Result<(), String> {
        let is_everywhere = |it: &Simulation, offset: fn(Range<i64>) -> i64| {
            (0..PARTITIONS).all(|index| {
                it.machines
                    .iter()
                    .filter_map(|it| it.local_offsets(index))
                    .all(|local| offset(local) == it.tiering.history.end(index))
            })
        };
        self.eventually("all records are uploaded", |it| is_everywhere(it, |local| local.end))?;
        self.until_replicas_match_bucket()?;
        self.tiering.config.insert("local.retention.bytes", "0".to_owned());
        self.eventually("all records have left the disks", |it| is_everywhere(it, |local| local.start))?;
        if self.plan.scenario == Scenario::BucketOutage {
            self.corrupt_producer_snapshots()?;
        }
        self.agents.iter_mut().for_each(Agent::rewind);
        self.eventually("consumers have read all records from the bucket", |it| {
            let ends = (0..PARTITIONS).map(|index| (index, it.tiering.history.end(index))).collect();
            it.agents.iter().filter(|agent| agent.is_consumer()).all(|agent| agent.is_done(&ends))
        })?;
        if self.tiering.history.uploads == 0 || self.tiering.bucket.record_reads() == 0 {
            return Err("the run has not uploaded and downloaded records".to_owned());
        }
        self.require_no_garbage()
    }

    /// A node restarts without any readable producer snapshot or local record of the topic.
    fn corrupt_producer_snapshots(&mut self) -> Result<(), String> {
        let node = self.machines.iter().position(|it| it.local_offsets(0).is_some()).unwrap_or(0);
        self.end(node, false);
        let mut medium = self.machines[node].medium.lock();
        let files = medium.list(&Path::new(DATA).join(format!("{TOPIC}-0"))).into_iter();
        let snapshots = files.filter(|(path, _)| path.extension().is_some_and(|it| it == "snapshot"));
        for (path, bytes) in snapshots.map(|(path, content)| (path, content.len())).collect::<Vec<_>>() {
            medium.write_back(&path);
            medium.corrupt(&path, bytes.saturating_sub(1), 1);
        }
        drop(medium);
        self.until_in_sync(self.now_ms)?;
        self.until_replicas_match_bucket()
    }

    /// A replica restores a corrupt producer snapshot in the background.
    fn until_replicas_match_bucket(&mut self) -> Result<(), String> {
        let compare =
            |it: &Simulation| (0..PARTITIONS).try_for_each(|index| it.compare_replicas_with_bucket(index));
        self.wait(RESTORE_MS, |it| it.now_ms.is_multiple_of(CHECK_MS) && compare(it).is_ok())?;
        compare(self)
    }

    pub(super) fn require_no_garbage(&mut self) -> Result<(), String> {
        let garbage = |it: &Simulation| it.tiering.history.garbage(&it.tiering.bucket);
        let is_clean = |it: &Simulation| {
            it.now_ms.is_multiple_of(CHECK_MS)
                && !it.tiering.bucket.has_late_writes()
                && garbage(it).is_empty()
        };
        let end_ms = self.now_ms + TIMEOUT_MS / 2;
        while !is_clean(self) {
            if self.now_ms >= end_ms {
                return Err(format!("unused objects stay in the bucket: {:?}", garbage(self)));
            }
            self.confirm_move();
            self.step()?;
        }
        Ok(())
    }

    /// Every replica has the uploaded batches, and knows the last batch of each producer, even if it never had that batch.
    fn compare_replicas_with_bucket(&self, index: i32) -> Result<(), String> {
        let Some(remote) = self.tiering.history.partition(index) else { return Ok(()) };
        let start = self.tally.log_start(index);
        let uploaded = remote.batches.range(start..).filter_map(|(_, bytes)| Batch::parse_one(bytes).ok());
        let last_batches: BTreeMap<i64, Batch> = uploaded.map(|it| (it.header().producer_id, it)).collect();
        for (node, machine) in self.machines.iter().enumerate() {
            for batch in machine.local_batches(index) {
                let offset = batch.header().base_offset;
                if offset >= start && remote.batches.get(&offset) != Some(&batch.to_bytes()) {
                    return Err(format!(
                        "node {node} and the bucket have different batches at {index}/{offset}"
                    ));
                }
            }
            let replica = machine.with_broker(|broker| broker.partitions().get(TOPIC, index));
            let Some(replica) = replica else {
                continue;
            };
            for (id, header) in last_batches.iter().map(|(id, batch)| (*id, batch.header())) {
                let known = replica.log().producer(id);
                if !known.as_ref().is_some_and(|it| {
                    it.epoch == header.producer_epoch
                        && (header.is_control() || it.last_sequence() == header.last_sequence())
                }) {
                    return Err(format!(
                        "producer {id} last wrote at {index}/{}, but node {node} knows {known:?}",
                        header.base_offset
                    ));
                }
            }
        }
        Ok(())
    }
}
