//! The scenarios of tiered storage: `bucket-outage`, `replaced-disks`, `unclean-election` and `remote-deletion`.
use super::super::bucket::Health;
use super::super::kafka::{Agent, PARTITIONS, TOPIC};
use super::episodes::FAILOVER_MS;
use super::{PROGRESS, Simulation, TIMEOUT_MS};
use broker::DeleteRecords;
use controller::admin::NewTopic;
use controller::view::PartitionView;
use log::BatchBuilder;

/// A tiered topic that is deleted while it uploads.
const TEMPORARY: &str = "temporary";

impl Simulation {
    /// A follower restarts from the bucket. Then the bucket is unavailable, which must not delay anything else.
    pub(super) fn run_bucket_outage(&mut self) -> Result<(), String> {
        let partition = self.until_uploading()?;
        let follower = *self.rng.pick(&partition.replicas) as usize;
        self.keep_down(follower);
        self.eventually("the stopped replica needs records that are only in the bucket", |it| {
            let mut others =
                partition.replicas.iter().map(|id| *id as usize).filter(|node| *node != follower);
            others.all(|node| {
                it.machines[node].local_offsets(0).is_some_and(|local| local.start > it.log_end(follower))
            })
        })?;
        self.machines[follower].stays_down = false;
        self.until_bootstrapped(follower)?;
        self.until_in_sync(self.now_ms)?;

        let health = *self.rng.pick(&[Health::Down, Health::Hanging]);
        self.hold_bucket(health);
        let leader = self.any_partition_leader().unwrap_or(follower);
        self.keep_down(leader);
        self.require_failover(leader, FAILOVER_MS)?;
        self.machines[leader].stays_down = false;
        self.until_in_sync(self.now_ms)?;
        let (writes, before) = (self.writes, self.agents.iter().map(Agent::progress).collect::<Vec<_>>());
        self.eventually("producers, groups and znode writes work without the bucket", |it| {
            let mut agents = it.agents.iter().zip(&before).filter(|(agent, _)| !agent.reads_records());
            it.writes >= writes + PROGRESS && agents.all(|(agent, before)| agent.progress() > *before)
        })?;
        self.hold_bucket(Health::Unreliable);
        self.inject_faults()
    }

    /// An upload fails, and all disks are replaced before the bucket returns. The cluster then records a move, and keeps the
    /// objects of that upload until the operator confirms the move.
    pub(super) fn run_replaced_disks(&mut self) -> Result<(), String> {
        // Without the bucket, a new disk can only be filled from the other replicas.
        let unlimited = [("local.retention.bytes", "-2"), ("retention.ms", "-1")];
        self.tiering.config.extend(unlimited.map(|(key, value)| (key, value.to_owned())));
        self.hold_bucket(Health::Healthy);
        self.until_uploading()?;
        self.hold_bucket(Health::Unreliable);
        self.eventually("the bucket has an unused object", |it| {
            !it.tiering.history.garbage(&it.tiering.bucket).is_empty()
        })?;
        self.hold_bucket(Health::Down);
        for node in 0..self.machines.len() {
            self.eventually("the disk is not needed", |it| it.may_lose_disk(node))?;
            self.empty(node);
            self.until_in_sync(self.now_ms)?;
        }
        Ok(())
    }

    /// A replica is cut off, and the others fail after further uploads. It must lead without losing an uploaded record.
    pub(super) fn run_unclean_election(&mut self) -> Result<(), String> {
        let partition = self.until_uploading()?;
        self.configure(&[("unclean.leader.election.enable", "true")])?;
        // A leader that is cut off appends records that no other replica has.
        let stale = if self.rng.chance(500) { partition.leader } else { *self.rng.pick(&partition.replicas) };
        self.isolate(stale as usize, u64::MAX);
        self.eventually("the bucket has records that the isolated replica lacks", |it| {
            it.tiering.history.end(0) > it.log_end(stale as usize)
        })?;
        self.pass_time(&[10, 600])?;
        partition.replicas.iter().filter(|id| **id != stale).for_each(|id| self.keep_down(*id as usize));
        self.forget_lost_records()?;
        self.cuts.iter_mut().for_each(|(until_ms, ..)| *until_ms = self.now_ms);
        self.until_bootstrapped(stale as usize)?;
        self.configure(&[("unclean.leader.election.enable", "false")])?;
        self.machines.iter_mut().for_each(|machine| machine.stays_down = false);
        self.until_in_sync(self.now_ms)?;
        self.inject_faults()
    }

    /// DeleteRecords, retention, disabling and the deletion of a topic, in any order and under faults.
    pub(super) fn run_remote_deletion(&mut self) -> Result<(), String> {
        self.until_uploading()?;
        let mut stages =
            [Self::delete_records, Self::apply_retention, Self::disable_tiering, Self::delete_topic];
        stages.sort_by_cached_key(|_| self.rng.next());
        stages.into_iter().try_for_each(|stage| stage(self))
    }

    fn delete_records(&mut self) -> Result<(), String> {
        let index = self.rng.index(PARTITIONS as usize) as i32;
        let end = self.tally.acknowledged_end(index);
        let offset = if self.rng.chance(300) {
            end
        } else {
            self.rng.between(self.tally.log_start(index) as u64, end as u64) as i64
        };
        self.send_delete_records(index, offset);
        self.inject_faults()?;
        self.until_deleted(index, offset)
    }

    fn send_delete_records(&mut self, partition: i32, offset: i64) {
        self.network.note(format_args!("the records before {partition}/{offset} are to be deleted"));
        let deletable = self.tiering.deletable.entry(partition).or_default();
        *deletable = offset.max(*deletable);
        for machine in &self.machines {
            let request = vec![DeleteRecords { topic: TOPIC.into(), partition, offset }];
            machine.with_broker(|broker| {
                Some(tokio::spawn(async move { broker.delete_records(request, 500).await }))
            });
        }
    }

    fn until_deleted(&mut self, index: i32, offset: i64) -> Result<(), String> {
        let is_deleted = |it: &Simulation| {
            let replicas = it
                .machines
                .iter()
                .filter_map(|it| it.with_broker(|broker| broker.partitions().get(TOPIC, index)));
            replicas.map(|replica| replica.log_start_offset()).min() >= Some(offset)
        };
        for _ in 0..TIMEOUT_MS / 500 {
            self.send_delete_records(index, offset);
            if self.wait(500, is_deleted)? {
                return Ok(());
            }
        }
        Err(format!("the records before {index}/{offset} are not deleted: {}", self.state()))
    }

    fn apply_retention(&mut self) -> Result<(), String> {
        let local = self.plan.settings.tiering.as_ref().map_or(0, |it| it.local_retention_bytes);
        let (limit, before) = (local + self.rng.below(1_500), self.tally.log_start(0));
        self.tiering.retention_bytes = Some(limit as usize);
        self.configure(&[("retention.bytes", &limit.to_string())])?;
        self.inject_faults()?;
        self.eventually("retention has deleted records", |it| it.tally.log_start(0) > before)?;
        self.configure(&[("retention.bytes", "-1")])?;
        self.until_in_sync(self.now_ms)
    }

    /// Tiering is disabled and enabled again. The first leader then has older records than its followers, and fails.
    fn disable_tiering(&mut self) -> Result<(), String> {
        let (local_retention, uploads) =
            (self.tiering.config["local.retention.bytes"].clone(), self.tiering.history.uploads);
        self.configure(&[("local.retention.bytes", "-2")])?;
        self.eventually("replicas keep uploaded segments", |it| {
            it.tiering.history.uploads >= uploads + 4 * PARTITIONS as u64
        })?;
        self.hold_bucket(Health::Unreliable);
        self.pass_time(&[600])?;
        self.tiering.next_fault_ms = self.now_ms;
        self.configure(&[("remote.storage.enable", "false"), ("remote.log.delete.on.disable", "true")])?;
        self.inject_faults()?;
        self.eventually("the remote segments are discarded", |it| {
            (0..PARTITIONS)
                .filter_map(|index| it.tiering.history.partition(index))
                .all(|it| it.state.offsets.is_none())
        })?;
        if self.rng.chance(500) {
            self.hold_bucket(Health::Healthy);
            self.require_no_garbage()?;
            self.tiering.next_fault_ms = self.now_ms;
        }
        self.until_in_sync(self.now_ms)?;
        let leader = self
            .controller_view()
            .and_then(|view| Some(view.partition(TOPIC, 0)?.leader))
            .unwrap_or(0)
            .max(0) as usize;
        // Each replica applies retention at its own time.
        let discarded_end = self.tiering.history.partition(0).map_or(0, |it| it.discarded_end);
        for (_, machine) in self.machines.iter().enumerate().filter(|(node, _)| *node != leader) {
            machine.with_broker(|broker| {
                broker.partitions().get(TOPIC, 0)?.log().delete_records_before(discarded_end).ok()
            });
        }
        self.tiering.config.insert("remote.storage.enable", "true".to_owned());
        self.until(self.now_ms, "the first segment is uploaded again", |it| {
            it.tiering.history.partition(0).is_some_and(|it| it.state.offsets.is_some())
        })?;
        self.end(leader, false);
        self.configure(&[("local.retention.bytes", &local_retention)])?;
        self.eventually("uploads have resumed", |it| {
            (0..PARTITIONS)
                .filter_map(|index| it.tiering.history.partition(index))
                .all(|it| it.end > it.discarded_end)
        })
    }

    fn delete_topic(&mut self) -> Result<(), String> {
        let configs: Vec<_> =
            self.tiering.config.iter().map(|(key, value)| (key.to_string(), Some(value.clone()))).collect();
        let topic = NewTopic {
            name: TEMPORARY.to_owned(),
            partitions: 1,
            replication_factor: 3,
            configs,
            ..NewTopic::default()
        };
        self.request(
            "the temporary topic exists",
            |view| view.topic(TEMPORARY).is_some(),
            |controller| {
                let topic = topic.clone();
                async move { controller.create_topic(&topic, false, TIMEOUT_MS).await }
            },
        )?;
        self.pass_time(&[400, 1_200])?;
        // The deletion must not wait for the bucket.
        self.hold_bucket(Health::Hanging);
        self.request(
            "the temporary topic is deleted",
            |view| view.topic(TEMPORARY).is_none(),
            |controller| async move { controller.delete_topic(TEMPORARY, None, TIMEOUT_MS).await },
        )?;
        self.tiering.next_fault_ms = self.now_ms;
        self.inject_faults()?;
        self.eventually("the deleted topic has no znodes", |it| {
            it.controller_view().is_some_and(|view| view.remote.deleted_topics.is_empty())
        })
    }

    pub(super) fn produce_to_temporary_topic(&self) {
        for machine in &self.machines {
            machine.with_broker(|broker| {
                let (replica, mut batch) = (broker.partitions().get(TEMPORARY, 0)?, BatchBuilder::new(0));
                batch.append(broker.world().clock.wall_ms(), None, Some(&[0; 400]), &[]).ok()?;
                replica.append_own(batch).ok()
            });
        }
    }

    /// Returns the state of partition 0.
    fn until_uploading(&mut self) -> Result<PartitionView, String> {
        self.until_clients_have_begun()?;
        self.eventually("each partition has a remote segment", |it| {
            (0..PARTITIONS).all(|index| it.tiering.history.end(index) > 0)
        })?;
        self.until_in_sync(self.now_ms)?;
        Ok(self
            .controller_view()
            .and_then(|view| view.partition(TOPIC, 0).cloned())
            .ok_or("there is no controller")?)
    }

    /// Waits until the replica of partition 0 has skipped offsets with the state from the bucket.
    fn until_bootstrapped(&mut self, node: usize) -> Result<(), String> {
        let end = self.log_end(node);
        self.eventually("the replica has restarted after the uploaded records", |it| {
            let metrics = it.machines[node].with_broker(|broker| {
                broker.numbers().iter().find(|it| (&*it.topic, it.partition) == (TOPIC, 0))?.remote
            });
            metrics.is_some_and(|it| it.bootstraps.requests > it.bootstraps.errors) && it.log_end(node) != end
        })
    }

    fn log_end(&self, node: usize) -> i64 {
        self.machines[node].local_offsets(0).map_or(0, |local| local.end)
    }

    fn configure(&mut self, changes: &[(&'static str, &str)]) -> Result<(), String> {
        self.tiering.config.extend(changes.iter().map(|(key, value)| (*key, value.to_string())));
        self.eventually(&format!("the topic has {changes:?}"), |it| {
            it.controller_view().is_some_and(|view| it.tiering.is_configured(&view))
        })
    }

    pub(super) fn hold_bucket(&mut self, health: Health) {
        self.tiering.bucket.set_health(health);
        self.tiering.next_fault_ms = u64::MAX;
    }

    fn keep_down(&mut self, node: usize) {
        self.machines[node].stays_down = true;
        self.end(node, false);
    }

    fn inject_faults(&mut self) -> Result<(), String> {
        self.schedule_fault();
        self.wait(self.plan.fault_phase_ms, |_| false)?;
        self.next_fault_ms = u64::MAX;
        Ok(())
    }
}
