//! The shards of one coordinator on this node, and the lookup of a key's coordinator.
//!
//! Invariant: a key maps to the same partition as in Kafka, so data directories are interchangeable.
//! Tested in `crates/kafka-wire/src/hash.rs` and `compat/moving/test_kafka.py`.
use super::effects::Effects;
use super::entities::Entities;
use super::machine::{Context, Machine};
use super::shard::{PendingResponse, Shard, Sweep, TaskRunner};
use crate::internal_topics::{InternalTopics, NewTopic};
use base::{RwLock, World};
use broker::Partition;
use broker::Partitions;
use kafka_wire::ErrorCode;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

/// How long FindCoordinator waits until a topic that it created is there.
const TOPIC_CREATION_TIMEOUT: Duration = Duration::from_secs(10);

/// How long FindCoordinator waits for a shard of this node to be loaded.
const LOAD_WAIT: Duration = Duration::from_secs(1);

/// The shards of one coordinator on this node.
pub(crate) struct Shards<M: Machine> {
    topic: &'static str,
    world: World,
    partitions: Arc<Partitions>,
    topics: Arc<dyn InternalTopics>,
    task_runner: TaskRunner<M>,
    led: RwLock<BTreeMap<i32, Arc<Shard<M>>>>,
    /// Only one request at a time creates the topic.
    creating: tokio::sync::Mutex<()>,
}

impl<M: Machine> Shards<M> {
    pub(crate) fn new(
        world: World,
        partitions: Arc<Partitions>,
        topics: Arc<dyn InternalTopics>,
        task_runner: TaskRunner<M>,
    ) -> Shards<M> {
        let (led, creating) = (RwLock::new(BTreeMap::new()), tokio::sync::Mutex::new(()));
        Shards { topic: M::TOPIC, world, partitions, topics, task_runner, led, creating }
    }

    /// An independent set of shards of the same kind, without any partition yet.
    pub(crate) fn beside(&self, topic: &'static str) -> Shards<M> {
        let Shards { world, partitions, topics, task_runner, .. } = self;
        Shards {
            topic,
            ..Shards::new(world.clone(), partitions.clone(), topics.clone(), task_runner.clone())
        }
    }

    /// The topic that stores the records.
    pub(crate) fn topic(&self) -> &'static str {
        self.topic
    }

    /// Like [`Shards::install`], for a partition that rejects writes. The shard is ready at once and runs no timers.
    pub(crate) fn install_read_only(&self, partition: Arc<Partition>, entities: Entities<M>) {
        let index = partition.index();
        let shard = Shard::new(partition, self.world.clone(), self.task_runner.clone());
        shard.open(entities);
        // Requests may still be reading the previous shard, for which nothing waits.
        self.led.write().insert(index, shard);
    }

    /// Installs a new shard for a partition that this node leads, replacing any previous one. [`Shard::run`] loads it.
    pub(crate) fn install(&self, partition: Arc<Partition>) -> Arc<Shard<M>> {
        let index = partition.index();
        let shard = Shard::new(partition, self.world.clone(), self.task_runner.clone());
        let former = self.led.write().insert(index, shard.clone());
        if let Some(former) = former {
            former.close();
        }
        shard
    }

    /// This node does not lead the partition any more.
    pub(crate) fn resign(&self, index: i32) {
        let former = self.led.write().remove(&index);
        if let Some(former) = former {
            former.close();
        }
    }

    /// Stops the coordinator. All waiting requests are redirected to another one.
    pub(crate) fn close(&self) {
        let all = std::mem::take(&mut *self.led.write());
        all.values().for_each(|shard| shard.close());
    }

    /// The partition of the topic that a key belongs to.
    pub(crate) fn partition_of(&self, key: &str) -> i32 {
        let view = self.partitions.view();
        let count = match view.topic(self.topic) {
            Some(topic) => topic.partitions.len() as i32,
            None => M::topic(&view.broker_config).new.partitions,
        };
        kafka_wire::abs_java_hash(key) % count.max(1)
    }

    /// The shard of a partition.
    ///
    /// # Errors
    /// NOT_COORDINATOR if this node does not lead it, or has neither a lease nor its followers' confirmation.
    pub(crate) fn shard(&self, index: i32) -> Result<Arc<Shard<M>>, ErrorCode> {
        let shard = self.led.read().get(&index).cloned();
        shard.filter(|shard| shard.partition().may_serve()).ok_or(ErrorCode::NOT_COORDINATOR)
    }

    /// Runs an operation on an entity; see [`Shard::step`].
    pub(crate) fn step<T>(
        &self,
        key: &Arc<str>,
        decide: impl FnOnce(&mut M, &Context<'_>, &mut Effects<M>) -> T,
    ) -> Result<PendingResponse<T>, ErrorCode> {
        self.shard(self.partition_of(key))?.step(key, decide)
    }

    /// Runs an operation on an entity and returns once it is committed. An error also waits for the commit, and its effects are
    /// executed.
    pub(crate) async fn execute<T>(
        &self,
        key: &Arc<str>,
        decide: impl FnOnce(&mut M, &Context<'_>, &mut Effects<M>) -> Result<T, ErrorCode>,
    ) -> Result<T, ErrorCode> {
        self.step(key, decide)?.committed().await?
    }

    /// Runs an operation on every entity; see [`Shard::sweep`]. The cost is linear in the number of entities, so call it on a
    /// worker.
    pub(crate) fn sweep(
        &self,
        sweep: impl Fn(&mut M, &Context<'_>, &mut Effects<M>) + Send + Sync + 'static,
    ) {
        let sweep: Sweep<M> = Arc::new(sweep);
        self.all().iter().for_each(|shard| shard.sweep(&sweep));
    }

    /// Like [`Shards::sweep`], for a sweep that deletes by age. It is skipped while the cluster time is not confirmed.
    pub(crate) fn sweep_expired(
        &self,
        sweep: impl Fn(&mut M, &Context<'_>, &mut Effects<M>) + Send + Sync + 'static,
    ) {
        let now_ms = self.world.clock.wall_ms();
        if self.world.clock.expiry_ms() >= now_ms {
            self.sweep(sweep);
        }
    }

    /// Calls `visit` for every entity that this node coordinates.
    ///
    /// # Errors
    /// COORDINATOR_LOAD_IN_PROGRESS while any shard is still being loaded, COORDINATOR_NOT_AVAILABLE if any may be out of date.
    pub(crate) fn visit(&self, mut visit: impl FnMut(&M)) -> Result<(), ErrorCode> {
        let shards = self.all();
        if !self.partitions.is_connected() || !shards.iter().all(|shard| shard.partition().may_serve()) {
            return Err(ErrorCode::COORDINATOR_NOT_AVAILABLE);
        }
        shards.iter().try_for_each(|shard| match shard.visit(&mut visit) {
            Err(ErrorCode::NOT_COORDINATOR) => Ok(()),
            visited => visited,
        })
    }

    fn check_lease(&self) -> Result<(), ErrorCode> {
        if self.partitions.lease().holds() { Ok(()) } else { Err(ErrorCode::COORDINATOR_NOT_AVAILABLE) }
    }

    fn all(&self) -> Vec<Arc<Shard<M>>> {
        self.led.read().values().cloned().collect()
    }

    /// The broker that coordinates a key (FindCoordinator); the first call creates the topic.
    ///
    /// # Errors
    /// `COORDINATOR_NOT_AVAILABLE` while there is none.
    pub(crate) async fn find(&self, key: &str) -> Result<i32, ErrorCode> {
        if self.partitions.view().topic(self.topic).is_none() {
            self.check_lease()?;
            self.create_topic().await?;
        }
        let index = self.partition_of(key);
        let leader = self.leader_of(index)?;
        if !self.partitions.may_name_leader(self.topic, index, leader) {
            return Err(ErrorCode::COORDINATOR_NOT_AVAILABLE);
        }
        if let Ok(shard) = self.shard(index) {
            // Saves the client a retry on COORDINATOR_LOAD_IN_PROGRESS. If the load takes longer, the client retries.
            let _loading = tokio::time::timeout(LOAD_WAIT, shard.loaded()).await;
        }
        Ok(leader)
    }

    /// The broker to which this node sends its own request for a key. Like FindCoordinator, it creates the topic if that is missing.
    ///
    /// # Errors
    /// `COORDINATOR_NOT_AVAILABLE` while there is none.
    pub(crate) async fn coordinator_of(&self, key: &str) -> Result<i32, ErrorCode> {
        if self.partitions.view().topic(self.topic).is_none() {
            return self.find(key).await;
        }
        self.leader_of(self.partition_of(key))
    }

    /// The broker that leads a partition of the topic.
    ///
    /// # Errors
    /// `COORDINATOR_NOT_AVAILABLE` while there is none.
    pub(crate) fn leader_of(&self, index: i32) -> Result<i32, ErrorCode> {
        let view = self.partitions.view();
        let leader = view.partition(self.topic, index).map(|partition| partition.leader);
        leader.filter(|leader| *leader >= 0).ok_or(ErrorCode::COORDINATOR_NOT_AVAILABLE)
    }

    /// Creates the topic and waits until all its partitions have leaders that this node knows of.
    async fn create_topic(&self) -> Result<(), ErrorCode> {
        let _one_at_a_time = self.creating.lock().await;
        let view = self.partitions.view();
        if view.topic(self.topic).is_some() {
            return Ok(());
        }
        if let Err(error) =
            self.topics.create(NewTopic { name: self.topic, ..M::topic(&view.broker_config).new }).await
        {
            tracing::warn!(topic = self.topic, error, "a coordinator's topic cannot be created");
            return Err(ErrorCode::COORDINATOR_NOT_AVAILABLE);
        }
        let mut applied = self.partitions.applied();
        let led = applied.wait_for(|view| {
            let topic = view.topic(self.topic);
            topic.is_some_and(|topic| topic.partitions.iter().all(|partition| partition.leader >= 0))
        });
        match tokio::time::timeout(TOPIC_CREATION_TIMEOUT, led).await {
            Ok(Ok(_)) => Ok(()),
            _ => Err(ErrorCode::COORDINATOR_NOT_AVAILABLE),
        }
    }
}
