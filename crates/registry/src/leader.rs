//! What the leader of `_schemas` does: it serves the committed log and executes changes, one at a time.
//!
//! Invariant: a change is appended only at the offset up to which it was planned, in the same leader epoch. It is acknowledged
//! after fsync and commit. Tested in `compat/schemas`.
use crate::changes::{Change, IdFloor};
use crate::error::require;
use crate::peers::lost;
use crate::request::Operation;
use crate::{Code, Error, Registry, Request, Result, TOPIC, failover};
use broker::{Cursor, Partition, RequiredRole, Source, TopicKey};
use controller::admin::{AdminError, NewTopic};
use controller::view::OFFSETS_TOPIC;
use kafka_wire::messages::schema_registry::{RegistryCall, RegistryResult};
use kafka_wire::{ErrorCode, Uuid};
use log::BatchBuilder;
use schemas::subject;
use std::sync::Arc;
use std::time::Duration;

pub(crate) const FETCH_BYTES: usize = 1 << 20;
/// `max.message.bytes` of a new topic. It fits the largest schema as an escaped JSON string.
const BATCH_BYTES_MAX: usize = 8 << 20;
/// The time limit of each step of a change.
pub(crate) const STEP_TIMEOUT: Duration = Duration::from_secs(10);

impl Registry {
    fn led_partition(&self, call: &RegistryCall) -> Result<Arc<Partition>> {
        match self.cluster.broker.partitions().source_for_client(&TopicKey::Id(call.topic_id), 0) {
            Ok(Source::Partition(it)) if &**it.topic() == TOPIC => {
                it.check_leader(call.leader_epoch).map(|_| it)
            }
            Ok(_) => Err(ErrorCode::UNKNOWN_TOPIC_ID),
            Err(error) => Err(error),
        }
        .map_err(Error::unavailable)
    }

    pub(crate) async fn read_log(self: &Arc<Self>, call: RegistryCall) -> Result<RegistryResult> {
        let partition = self.led_partition(&call)?;
        let (log, is_current) = (partition.log(), partition.check_caught_up().is_ok());
        let (offset, until) = (call.offset.max(log.log_start_offset()), partition.high_watermark());
        let mut result = RegistryResult { high_watermark: until, is_current, ..Default::default() };
        let (epoch, epoch_end) = log.end_offset_for_epoch(call.last_epoch);
        result.has_diverged = offset > log.log_end_offset()
            || (call.offset > 0 && epoch >= 0 && (epoch < call.last_epoch || epoch_end < call.offset));
        if offset < until && !result.has_diverged {
            let (fence, workers) =
                (RequiredRole::Leader(call.leader_epoch), self.cluster.broker.world().workers);
            let read = Cursor::new(&partition, offset..until, fence, workers).read(FETCH_BYTES).await;
            result.data = read.map_err(Error::unavailable)?.map(|read| read.bytes).unwrap_or_default();
        }
        partition.check_leader(call.leader_epoch).map_err(Error::unavailable)?;
        Ok(result)
    }

    /// Creates the topic unless it exists, and returns its ID. It is replicated like `__consumer_offsets`.
    pub(crate) async fn ensure_topic(&self) -> Result<Uuid> {
        let (controller, view) = (&self.cluster.controller, self.cluster.controller.view());
        if view.topic(TOPIC).is_none() {
            let wanted = view.broker_config.offsets.topic_replication_factor;
            let replication_factor = controller
                .factor_of_internal_topic(&view, OFFSETS_TOPIC, wanted)
                .map_err(Error::unavailable)?;
            let configs = [
                ("cleanup.policy", "compact"),
                ("flush.messages", "1"),
                ("max.message.bytes", &BATCH_BYTES_MAX.to_string()),
                ("unclean.leader.election.enable", "false"),
            ];
            // A broker's value is meant for user topics. The controller raises the factor later, and the replicas limit the minimum.
            let minimum = ("min.insync.replicas", if wanted >= 3 { "2" } else { "1" });
            let configs = configs.into_iter().chain(view.broker_config.is_set(minimum.0).then_some(minimum));
            let configs = configs.map(|(key, value)| (key.to_owned(), Some(value.to_owned()))).collect();
            let topic = NewTopic {
                name: TOPIC.to_owned(),
                partitions: 1,
                replication_factor,
                configs,
                ..NewTopic::default()
            };
            match controller.create_topic(&topic, false, STEP_TIMEOUT.as_millis() as u64).await {
                Ok(_) | Err(AdminError::TopicExists(_)) => {}
                Err(error) => return Err(Error::unavailable(error)),
            }
        }
        let topic = controller
            .view()
            .topic(TOPIC)
            .cloned()
            .ok_or_else(|| Error::unavailable("it is being created"))?;
        let policy = topic.config.cleanup_policy;
        require!(
            topic.partitions.len() == 1
                && policy.compact
                && !policy.delete
                && !topic.config.unclean_leader_election_enable,
            STORE_ERROR,
            "The topic {TOPIC} could lose schemas. It must have one partition, cleanup.policy=compact and \
             unclean.leader.election.enable=false."
        );
        Ok(topic.id)
    }

    pub(crate) async fn execute(self: &Arc<Self>, request: Request, call: &RegistryCall) -> Result<String> {
        let writer = tokio::time::timeout(STEP_TIMEOUT, self.writer.lock())
            .await
            .map_err(|_| Error::unavailable("its leader is busy"))?;
        let partition = self.led_partition(call)?;
        let end = partition.log().log_end_offset();
        partition
            .wait_for_commit(end - 1, call.leader_epoch, STEP_TIMEOUT)
            .await
            .map_err(Error::unavailable)?;
        self.catch_up(STEP_TIMEOUT).await?;
        let loaded = self.state.read().position;
        if loaded.topic_id != call.topic_id || loaded.offset.max(partition.log().log_start_offset()) < end {
            return Err(Error::unavailable("its leader has not read all of it"));
        }
        let (is_deletion, body_bytes) = (request.method == "DELETE", request.body.len());
        let controller = &self.cluster.controller;
        let recorded = match request.operation {
            Operation::Register => controller.highest_schema_id(subject::split(&request.subject).0).await,
            _ => Ok(0),
        };
        let id_floor = IdFloor {
            recorded: recorded.map_err(Error::unavailable)?,
            of_new_context: failover::id_floor(&controller.view()),
        };
        let change = self
            .with_catalog(true, body_bytes, STEP_TIMEOUT, move |catalog| catalog.change(&request, id_floor))
            .await?;
        if change.records.is_empty() {
            return Ok(change.response);
        }
        let config = self.cluster.controller.view().broker_config.clone();
        let (group, bytes_max) = (&config.schema_registry.group_id, config.schema_registry.max_bytes);
        require!(
            is_deletion || (self.state.read().bytes as i64) < bytes_max,
            NOT_PERMITTED,
            "The registry is full. Delete subjects permanently, or raise schema.registry.max.bytes."
        );
        require!(
            self.group_size(group).await? == 0,
            NOT_PERMITTED,
            "Another schema registry is using {TOPIC}: the group {group} has members. Send changes to that registry, or stop it."
        );
        if let Some((context, id)) = &change.id {
            self.record_id(context, *id).await?;
        }
        let last_offset = self.append(&partition, end, &change, call)?;
        match partition.wait_for_commit(last_offset, call.leader_epoch, STEP_TIMEOUT).await {
            Ok(()) => Ok(change.response),
            Err(error) if is_deletion && partition.check_leader(call.leader_epoch).is_err() => {
                drop(writer);
                self.complete_deletion(call, last_offset + 1, change.response)
                    .await
                    .ok_or_else(|| lost(call, error))
            }
            Err(error) => Err(lost(call, error)),
        }
    }

    /// Records in the tree that an ID is in use, so that it is not issued again if the topic is deleted or lost.
    pub(crate) async fn record_id(&self, context: &str, id: i32) -> Result<()> {
        let recorded =
            tokio::time::timeout(STEP_TIMEOUT, self.cluster.controller.record_schema_id(context, id)).await;
        recorded.map_err(|_| Error::unavailable("the quorum does not respond"))?.map_err(Error::unavailable)
    }

    /// Appends a change, and returns its last offset.
    fn append(&self, partition: &Partition, end: i64, change: &Change, call: &RegistryCall) -> Result<i64> {
        let too_large =
            || Code::STORE_ERROR.with(format!("The change exceeds max.message.bytes of the topic {TOPIC}."));
        let (mut batch, now) = (BatchBuilder::new(0), self.cluster.broker.world().clock.wall_ms());
        for (key, value) in &change.records {
            batch
                .append(now, Some(key.as_bytes()), value.as_deref().map(str::as_bytes), &[])
                .map_err(|_| too_large())?;
        }
        let last_offset = match partition.append_own_at(batch, call.leader_epoch, end) {
            Ok(offset) => offset,
            Err(ErrorCode::MESSAGE_TOO_LARGE) => return Err(too_large()),
            Err(error @ ErrorCode::KAFKA_STORAGE_ERROR) => return Err(lost(call, error)),
            Err(error) => return Err(Error::unavailable(error)),
        };
        debug_assert!(
            last_offset + 1 == end + change.records.len() as i64,
            "a change was not appended where it was planned"
        );
        Ok(last_offset)
    }
}
