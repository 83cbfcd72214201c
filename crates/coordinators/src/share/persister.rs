//! Reads and writes share partition state at its coordinator on any node (Kafka's `Persister`), and runs this
//! node's share coordinator.
//!
//! Invariants: every operation is idempotent, so one with an unknown outcome is retried. The log of a shard
//! always retains a committed snapshot of each of its states.
//! Tested in `crates/kafka/tests/it/share.rs`.
use super::PartitionId;
use super::calls::{self, Outcome};
use super::progress::NO_START;
use super::records::ShareKey;
use super::state::{ANY_EPOCH, NO_EPOCH, STATE_TOPIC, ShareState, StateOperation, StateResult};
use crate::Brokers;
use crate::internal_topics::InternalTopics;
use crate::shard::{Sweep, TaskRunner};
use crate::shards::Shards;
use base::{Backoff, Counter, Mutex, World};
use broker::Isolation;
use broker::Partition;
use broker::Partitions;
use kafka_wire::ErrorCode;
use kafka_wire::Response;
use kafka_wire::messages::ListOffsetsRequest;
use kafka_wire::messages::list_offsets::{ListOffsetsPartition, ListOffsetsTopic};
use net::Lane;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::oneshot;

/// How long an operation is retried while its coordinator moves or loads. Clients wait 30 s for the enclosing request.
const TIMEOUT_MS: u64 = 10_000;
const BACKOFF: Backoff = Backoff::new(Duration::from_millis(10), Duration::from_millis(320));
/// ListOffsets' timestamp for the end of a log.
const LATEST: i64 = -1;

/// A share group's position in a partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ShareOffset {
    /// All records before it are finished; -1 if the group has not read the partition.
    pub start: i64,
    /// The epoch of the leader that has last read the state.
    pub leader_epoch: i32,
    /// The number of unfinished records; -1 if unknown.
    pub lag: i64,
}

/// Writes that wait for the previous request to complete, by node and group.
type Outbox = BTreeMap<(i32, Arc<str>), Vec<((PartitionId, StateOperation), oneshot::Sender<Outcome>)>>;

/// The share coordinator, as this node sees it.
pub(crate) struct Persister {
    pub(crate) world: World,
    pub(crate) partitions: Arc<Partitions>,
    pub(crate) shards: Shards<ShareState>,
    pub(crate) brokers: Brokers,
    outbox: Mutex<Outbox>,
    /// States that were found in disagreement with their partition or their group.
    pub(crate) inconsistent: Counter,
}

/// Whether an error is retriable. Another node may not know a new partition yet.
pub(crate) fn is_retriable(error: ErrorCode) -> bool {
    matches!(
        error,
        ErrorCode::COORDINATOR_NOT_AVAILABLE
            | ErrorCode::COORDINATOR_LOAD_IN_PROGRESS
            | ErrorCode::NOT_COORDINATOR
            | ErrorCode::UNKNOWN_TOPIC_OR_PARTITION
    )
}

impl Persister {
    pub(crate) fn new(
        world: World,
        partitions: Arc<Partitions>,
        topics: Arc<dyn InternalTopics>,
        brokers: Brokers,
    ) -> Arc<Persister> {
        let task_runner: TaskRunner<ShareState> = Arc::new(|_, _, task| match task {});
        let shards = Shards::new(world.clone(), partitions.clone(), topics, task_runner);
        Arc::new(Persister {
            world,
            partitions,
            shards,
            brokers,
            outbox: Mutex::default(),
            inconsistent: Counter::default(),
        })
    }

    /// This node leads a partition of the topic: its states are loaded in the background.
    pub(crate) fn lead(&self, partition: Arc<Partition>) {
        base::spawn(self.shards.install(partition).run());
    }

    /// This node does not lead the partition any more.
    pub(crate) fn resign(&self, index: i32) {
        self.shards.resign(index);
    }

    /// Executes operations as their coordinator. Returns an outcome for each, in order.
    pub(crate) async fn serve(
        &self,
        group: &Arc<str>,
        orders: &[(PartitionId, StateOperation)],
    ) -> Vec<Outcome> {
        let begin = |(partition, order): &(PartitionId, StateOperation)| {
            let key = ShareKey { group: group.clone(), partition: *partition };
            self.shards.step(&key.text(), |state, context, effects| {
                state.apply_operation(&key, order, context, effects)
            })
        };
        let begun: Vec<_> = orders.iter().map(begin).collect();
        let mut outcomes = Vec::with_capacity(begun.len());
        let mut is_stuck = false;
        for response in begun {
            // One timeout is enough for a request: the others have waited as long.
            let outcome = match response {
                Ok(_) if is_stuck => Err(ErrorCode::COORDINATOR_NOT_AVAILABLE),
                Ok(response) => response.committed().await.inspect_err(|error| {
                    is_stuck = *error == ErrorCode::COORDINATOR_NOT_AVAILABLE;
                }),
                Err(error) => Err(error),
            };
            outcomes.push(outcome.and_then(|decided| decided));
        }
        outcomes
    }

    /// Sends operations of one kind to their coordinators.
    pub(crate) async fn carry(
        self: &Arc<Self>,
        group: &Arc<str>,
        mut orders: Vec<(PartitionId, StateOperation)>,
    ) -> BTreeMap<PartitionId, Outcome> {
        let until_ms = self.world.clock.monotonic_ms() + TIMEOUT_MS;
        let (mut outcomes, mut backoff) = (BTreeMap::new(), BACKOFF);
        loop {
            let mut by_node: BTreeMap<i32, Vec<_>> = BTreeMap::new();
            for (partition, order) in &orders {
                let key = ShareKey { group: group.clone(), partition: *partition };
                match self.shards.coordinator_of(&key.text()).await {
                    Ok(node) => by_node.entry(node).or_default().push((*partition, order.clone())),
                    Err(error) => drop(outcomes.insert(*partition, Err(error))),
                }
            }
            for (node, orders) in by_node {
                let partitions: Vec<PartitionId> = orders.iter().map(|(partition, _)| *partition).collect();
                outcomes.extend(partitions.into_iter().zip(self.send(node, group, orders).await));
            }
            let view = self.partitions.view();
            orders.retain(|(partition @ (topic, index), _)| {
                matches!(outcomes.get(partition), Some(Err(error)) if is_retriable(*error))
                    && view.topic_by_id(*topic).is_some_and(|topic| topic.partition(*index).is_some())
            });
            if orders.is_empty() || self.world.clock.monotonic_ms() >= until_ms {
                return outcomes;
            }
            backoff.wait().await;
        }
    }

    /// The same for a single operation.
    pub(crate) async fn execute_one(self: &Arc<Self>, key: &ShareKey, order: StateOperation) -> Outcome {
        let mut outcomes = self.carry(&key.group, vec![(key.partition, order)]).await;
        outcomes.remove(&key.partition).unwrap_or(Err(ErrorCode::COORDINATOR_NOT_AVAILABLE))
    }

    async fn send(
        self: &Arc<Self>,
        node: i32,
        group: &Arc<str>,
        mut orders: Vec<(PartitionId, StateOperation)>,
    ) -> Vec<Outcome> {
        if self.brokers.is_own(node) {
            return self.serve(group, &orders).await;
        }
        let [(_, StateOperation::Write { .. })] = orders[..] else {
            return self.call(node, group, &orders).await;
        };
        // A connection handles requests one at a time, so writes that arrive in the meantime are batched.
        let (sender, outcome) = oneshot::channel();
        let waiting = (orders.remove(0), sender);
        let address = (node, group.clone());
        let start_sending = || {
            base::spawn(self.clone().send_writes(address.clone()));
            Vec::new()
        };
        self.outbox.lock().entry(address.clone()).or_insert_with(start_sending).push(waiting);
        vec![outcome.await.unwrap_or(Err(ErrorCode::COORDINATOR_NOT_AVAILABLE))]
    }

    /// Sends the writes of a group to a node, until none waits.
    async fn send_writes(self: Arc<Self>, address: (i32, Arc<str>)) {
        loop {
            let (orders, senders): (Vec<_>, Vec<_>) = {
                let mut outbox = self.outbox.lock();
                let mut waiting = outbox.remove(&address).unwrap_or_default();
                // Drop abandoned writes: the partition may have another writer by now, and a response cannot distinguish two
                // writes to one partition.
                waiting.retain(|(_, sender)| !sender.is_closed());
                if waiting.is_empty() {
                    return;
                }
                outbox.insert(address.clone(), Vec::new());
                waiting.into_iter().unzip()
            };
            for (sender, outcome) in senders.into_iter().zip(self.call(address.0, &address.1, &orders).await)
            {
                let _gone = sender.send(outcome);
            }
        }
    }

    async fn call(&self, node: i32, group: &str, orders: &[(PartitionId, StateOperation)]) -> Vec<Outcome> {
        let Some(request) = calls::request(group, orders) else { return Vec::new() };
        let line = group.bytes().fold(0, u8::wrapping_add);
        let response = self.brokers.call(node, Lane::ShareState, line.into(), request).await;
        let outcomes = response.as_ref().map(calls::outcomes).unwrap_or_default();
        let unavailable = Err(ErrorCode::COORDINATOR_NOT_AVAILABLE);
        orders.iter().map(|(partition, _)| outcomes.get(partition).unwrap_or(&unavailable).clone()).collect()
    }

    fn write_timeout(&self) -> Duration {
        Duration::from_millis(
            self.partitions.view().broker_config.share.write_timeout_ms.unsigned_abs().into(),
        )
    }

    /// A group's offsets in these partitions.
    pub(crate) async fn offsets(
        self: &Arc<Self>,
        group: &Arc<str>,
        partitions: Vec<PartitionId>,
    ) -> BTreeMap<PartitionId, Result<ShareOffset, ErrorCode>> {
        let partitions = partitions.into_iter();
        let found = match self.partitions.view().topic(STATE_TOPIC) {
            Some(_) => {
                self.carry(group, partitions.map(|it| (it, StateOperation::Summarize)).collect()).await
            }
            // A read-only query does not create the topic.
            None => partitions.map(|partition| (partition, Ok(StateResult::default()))).collect(),
        };
        let begun =
            found.iter().filter(|(_, found)| found.as_ref().is_ok_and(|it| it.progress.start != NO_START));
        let ends = self.log_ends(begun.map(|(partition, _)| *partition).collect()).await;
        let offsets = found.into_iter().map(|(partition, found)| {
            let offset = found.map(|found| {
                let start = found.progress.start;
                let lag = ends.get(&partition).map(|end| (end - start - i64::from(found.done_count)).max(0));
                ShareOffset { start, leader_epoch: found.leader_epoch, lag: lag.unwrap_or(-1) }
            });
            (partition, offset)
        });
        offsets.collect()
    }

    /// The operation that sets a start offset which was chosen in the partition's current leader epoch.
    pub(crate) fn initialization(
        &self,
        (topic, index): PartitionId,
        state_epoch: i32,
        start: i64,
    ) -> StateOperation {
        let view = self.partitions.view();
        let partition = view.topic_by_id(topic).and_then(|topic| topic.partition(index));
        let offsets_epoch = partition.filter(|_| start != NO_START).map_or(NO_EPOCH, |it| it.leader_epoch);
        StateOperation::Initialize { state_epoch, start, offsets_epoch }
    }

    /// Resets the states whose start offsets differ from these, which are lowered to the high watermarks first.
    pub(crate) async fn set_starts(
        self: &Arc<Self>,
        group: &Arc<str>,
        starts: BTreeMap<PartitionId, i64>,
    ) -> Result<(), ErrorCode> {
        let ends = self.log_ends(starts.keys().copied().collect()).await;
        let mut outcome =
            if ends.len() < starts.len() { Err(ErrorCode::LEADER_NOT_AVAILABLE) } else { Ok(()) };
        let known = self.carry(group, ends.keys().map(|id| (*id, StateOperation::Summarize)).collect()).await;
        let mut orders = Vec::new();
        for (id, start) in starts.into_iter().filter_map(|(id, start)| Some((id, start.min(*ends.get(&id)?))))
        {
            // After a fail-back, the records that this cluster had marked as done may have been replaced.
            if !matches!(known.get(&id), Some(Ok(it)) if it.progress.start == start && it.done_count <= 0) {
                orders.push((id, self.initialization(id, ANY_EPOCH, start)));
            }
        }
        for written in self.carry(group, orders).await.into_values() {
            outcome = outcome.and(written.map(drop));
        }
        outcome
    }

    /// The high watermarks of the partitions whose leaders respond.
    async fn log_ends(&self, partitions: Vec<PartitionId>) -> BTreeMap<PartitionId, i64> {
        let (view, mut ends) = (self.partitions.view(), BTreeMap::new());
        let mut by_leader: BTreeMap<i32, BTreeMap<&str, Vec<ListOffsetsPartition>>> = BTreeMap::new();
        for id @ (topic, partition_index) in partitions {
            let Some(topic) = view.topic_by_id(topic) else { continue };
            let here = self.partitions.get(&topic.name, partition_index);
            if let Some(Ok(listed)) =
                here.map(|here| here.list_offset(LATEST, -1, Isolation::ReadUncommitted))
            {
                ends.insert(id, listed.offset);
            } else if let Some(partition) = topic.partition(partition_index) {
                let requested =
                    ListOffsetsPartition { partition_index, timestamp: LATEST, ..Default::default() };
                by_leader
                    .entry(partition.leader)
                    .or_default()
                    .entry(&topic.name)
                    .or_default()
                    .push(requested);
            }
        }
        for (leader, topics) in by_leader {
            let topics = topics
                .into_iter()
                .map(|(name, partitions)| ListOffsetsTopic { name: name.into(), partitions });
            let request =
                ListOffsetsRequest { replica_id: -1, topics: topics.collect(), ..Default::default() };
            let calling = self.brokers.call(leader, |_| Lane::Broker, 0, request.into());
            let Ok(Response::ListOffsets(response)) = calling.await else { continue };
            for listed in response.topics {
                let Some(topic) = view.topic(&listed.name) else { continue };
                let known = listed.partitions.iter().filter(|one| !one.error_code.is_error());
                ends.extend(known.map(|one| ((topic.id, one.partition_index), one.offset)));
            }
        }
        ends
    }

    /// Prunes the logs that this node leads at `share.coordinator.state.topic.prune.interval.ms`, until the future is dropped.
    pub(crate) async fn run_pruning(self: Arc<Self>) {
        loop {
            let interval_ms = self.partitions.view().broker_config.share.prune_interval_ms;
            tokio::time::sleep(Duration::from_millis(interval_ms.unsigned_abs().into())).await;
            let count = self.partitions.view().topic(STATE_TOPIC).map_or(0, |topic| topic.partitions.len());
            for index in (0..).take(count) {
                match self.prune(index).await {
                    Err(error) if !is_retriable(error) => {
                        tracing::warn!(index, %error, "cannot prune a partition of {STATE_TOPIC}; retrying later");
                    }
                    _ => {}
                }
            }
        }
    }

    /// Removes the records of a partition that no state needs.
    async fn prune(&self, index: i32) -> Result<(), ErrorCode> {
        let shard = self.shards.shard(index)?;
        let partition = self.partitions.get(STATE_TOPIC, index).ok_or(ErrorCode::NOT_COORDINATOR)?;
        let (epoch, log) = (partition.leading_since(), partition.log().clone());
        let mut states = 0;
        shard.visit(|_| states += 1)?;
        // A log that contains little more than snapshots is not rewritten.
        let is_long = log.log_end_offset() - log.log_start_offset() > 2 * states;
        let tidy: Sweep<ShareState> =
            Arc::new(move |state, context, effects| state.tidy(is_long, context, effects));
        let swept = shard.clone();
        self.world
            .workers
            .blocking(move || swept.sweep(&tidy))
            .await
            .map_err(|_| ErrorCode::UNKNOWN_SERVER_ERROR)?;
        let mut needed = log.log_end_offset();
        shard.visit(|state| needed = state.snapshot_offset().map_or(needed, |offset| offset.min(needed)))?;
        if needed <= log.log_start_offset() {
            return Ok(());
        }
        // The snapshots that supersede the older records must first survive both a leader change and a power loss.
        partition.wait_for_commit(log.log_end_offset() - 1, epoch, self.write_timeout()).await?;
        let delete = move || partition.delete_records(needed).map(drop);
        self.world.workers.blocking(delete).await.map_err(|_| ErrorCode::UNKNOWN_SERVER_ERROR)?
    }
}
