//! The transaction coordinator: routes requests to the state machine of their transactional ID.
//!
//! Invariant: while markers are being written, a request waits briefly before it fails with a retriable
//! error. Tested in `crates/kafka/tests/it/transactions.rs`.
use super::admission::Candidate;
use super::api::{InTransaction, Joining, PartitionName, Producer, Status};
use super::hanging::Hanging;
use super::markers::Markers;
use super::transaction::{RequestBlocked, Transaction};
use crate::brokers::Brokers;
use crate::effects::{Effects, OpenTransaction};
use crate::groups::Groups;
use crate::groups::api::CommitRequest;
use crate::internal_topics::InternalTopics;
use crate::machine::Context;
use crate::producer_ids::ProducerIds;
use crate::shard::TaskRunner;
use crate::shards::Shards;
use base::World;
use broker::Partitions;
use broker::{Marker, Partition};
use ensemble::ZNODES_TOPIC;
use kafka_wire::ErrorCode;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

pub use controller::view::TRANSACTIONS_TOPIC;

/// The transaction coordinator of this node.
pub struct Transactions {
    pub(super) world: World,
    pub(super) partitions: Arc<Partitions>,
    pub(super) shards: Shards<Transaction>,
    pub(super) markers: Arc<Markers>,
    producer_ids: Arc<ProducerIds>,
    pub(super) hanging: Arc<Hanging>,
}

impl Transactions {
    pub(crate) fn new(
        world: World,
        partitions: Arc<Partitions>,
        topics: Arc<dyn InternalTopics>,
        groups: Arc<Groups>,
        brokers: Brokers,
        producer_ids: Arc<ProducerIds>,
    ) -> Arc<Transactions> {
        let hanging = Arc::<Hanging>::default();
        let markers = Arc::new(Markers {
            partitions: partitions.clone(),
            groups,
            brokers,
            workers: world.workers,
            hanging: hanging.clone(),
        });
        let carrier = markers.clone();
        let task_runner: TaskRunner<Transaction> =
            Arc::new(move |shard, id, decision| Box::pin(carrier.clone().deliver(shard, id, decision)));
        let shards = Shards::new(world.clone(), partitions.clone(), topics, task_runner);
        Arc::new(Transactions { world, partitions, shards, markers, producer_ids, hanging })
    }

    /// This node leads a partition of `__transaction_state`: its ids are loaded in the background.
    pub(crate) fn lead(&self, partition: Arc<Partition>) {
        base::spawn(self.shards.install(partition).run());
    }

    /// This node does not lead the partition any more.
    pub(crate) fn resign(&self, index: i32) {
        self.shards.resign(index);
    }

    /// Stops the coordinator. All waiting requests are redirected to another one.
    pub(crate) fn close(&self) {
        self.shards.close();
    }

    /// The broker that coordinates a transactional id (FindCoordinator); the first call creates `__transaction_state`.
    ///
    /// # Errors
    /// `COORDINATOR_NOT_AVAILABLE` while there is none.
    pub async fn find(&self, id: &str) -> Result<i32, ErrorCode> {
        self.shards.find(id).await
    }

    /// InitProducerId with a transactional id: fences the previous producer, unless that is `known`, and aborts any open
    /// transaction.
    pub(crate) async fn init(
        &self,
        id: &Arc<str>,
        known: Option<Producer>,
        timeout_ms: i32,
    ) -> Result<Producer, ErrorCode> {
        check_id(id)?;
        if !(1..=self.partitions.view().broker_config.transactions.max_timeout_ms).contains(&timeout_ms) {
            return Err(ErrorCode::INVALID_TRANSACTION_TIMEOUT);
        }
        self.decide(id, |it, fresh_id, context, effects| {
            it.init(known, timeout_ms, fresh_id, context, effects)
        })
        .await
    }

    /// Fences all producers that a transactional ID has had, including those of epochs that this coordinator does not know.
    pub(super) async fn fence_all_epochs(&self, id: &Arc<str>) -> Result<(), ErrorCode> {
        self.decide(id, Transaction::fence_all_epochs).await
    }

    /// AddPartitionsToTxn and AddOffsetsToTxn: a result for each partition, in order. If one does not exist, none joins.
    pub async fn join(
        &self,
        id: &Arc<str>,
        producer: Producer,
        partitions: &[PartitionName],
        joining: Joining,
    ) -> Vec<ErrorCode> {
        let view = self.partitions.view();
        let is_unknown = |(topic, index): &PartitionName| view.partition(topic, *index).is_none();
        let is_znodes = |(topic, _): &PartitionName| &**topic == ZNODES_TOPIC;
        if partitions.iter().any(|name| is_unknown(name) && !is_znodes(name)) {
            let error = |name| match is_unknown(name) {
                true => ErrorCode::UNKNOWN_TOPIC_OR_PARTITION,
                false => ErrorCode::OPERATION_NOT_ATTEMPTED,
            };
            return partitions.iter().map(error).collect();
        }
        // `__znodes` does not take part and needs no marker. Its batches are rejected by Produce, whose response can carry an
        // error message.
        let taking_part: Vec<PartitionName> =
            partitions.iter().filter(|name| !is_znodes(name)).cloned().collect();
        let joined = self
            .decide(id, |it, _, context, effects| it.join(producer, &taking_part, joining, context, effects));
        match joined.await {
            Ok(results) => {
                let mut results = results.into_iter();
                let result = |name| if is_znodes(name) { None } else { results.next() };
                partitions.iter().map(result).map(Option::unwrap_or_default).collect()
            }
            Err(error) => vec![error; partitions.len()],
        }
    }

    /// EndTxn. Returns the producer's next id and epoch once the decision is committed. The markers are written afterwards.
    ///
    /// # Errors
    /// `INVALID_PRODUCER_ID_MAPPING` and `PRODUCER_FENCED` for another producer than the present one,
    /// `INVALID_TXN_STATE` for an end that doesn't fit what has happened, and the coordinator's own.
    pub async fn end(
        &self,
        within: &InTransaction,
        producer: Producer,
        commits: bool,
    ) -> Result<Producer, ErrorCode> {
        let ended = self.decide(&within.id, |it, fresh_id, context, effects| match within.is_v2 {
            true => it.end_v2(producer, commits, fresh_id, context, effects),
            false => it.end_v1(producer, commits, context, effects),
        });
        ended.await
    }

    /// TxnOffsetCommit, at the group's coordinator: a result for each offset, in order. The offsets take effect when the
    /// transaction commits.
    pub async fn commit_offsets(
        &self,
        within: &InTransaction,
        producer: Producer,
        request: CommitRequest,
    ) -> Vec<ErrorCode> {
        let (groups, count) = (&self.markers.groups, request.offsets.len());
        let staged = async {
            let partition = groups.partition(&request.group_id)?;
            let admitted = self.admit(within, &[Candidate { partition, producer, first_sequence: 0 }]).await;
            let guard = admitted.into_iter().next().unwrap_or(Ok(None))?;
            groups
                .stage(
                    request,
                    OpenTransaction { producer_id: producer.id, producer_epoch: producer.epoch, guard },
                )
                .await
        };
        staged.await.unwrap_or_else(|error| match error {
            ErrorCode::NOT_LEADER_OR_FOLLOWER | ErrorCode::KAFKA_STORAGE_ERROR => {
                vec![ErrorCode::NOT_COORDINATOR; count]
            }
            ErrorCode::CONCURRENT_TRANSACTIONS if !within.is_v2 => {
                vec![ErrorCode::COORDINATOR_NOT_AVAILABLE; count]
            }
            error => vec![error; count],
        })
    }

    /// WriteTxnMarkers, at the partitions' leader: a result for each partition, in order, once its replicas have the marker.
    pub async fn write_marker(&self, marker: Marker, partitions: &[PartitionName]) -> Vec<ErrorCode> {
        self.markers.write(marker, partitions).await
    }

    /// DescribeTransactions.
    ///
    /// # Errors
    /// `TRANSACTIONAL_ID_NOT_FOUND` for an unknown id, and the coordinator's own.
    pub async fn describe(&self, id: &Arc<str>) -> Result<Status, ErrorCode> {
        check_id(id)?;
        self.shards
            .execute(id, |it, _, _| it.status.clone().ok_or(ErrorCode::TRANSACTIONAL_ID_NOT_FOUND))
            .await
    }

    /// ListTransactions: the ids that this node coordinates and whose status is wanted, in their order.
    ///
    /// # Errors
    /// `COORDINATOR_LOAD_IN_PROGRESS` while any is still being loaded.
    pub fn list(&self, is_wanted: impl Fn(&Status) -> bool) -> Result<Vec<(Arc<str>, Status)>, ErrorCode> {
        let mut listed = Vec::new();
        self.shards.visit(|it| {
            let wanted = it.status.as_ref().filter(|status| is_wanted(status));
            listed.extend(wanted.map(|status| (it.id.clone(), status.clone())));
        })?;
        listed.sort_by(|left, right| left.0.cmp(&right.0));
        Ok(listed)
    }

    /// Runs an operation on a transactional id, retrying while it is blocked.
    async fn decide<T>(
        &self,
        id: &Arc<str>,
        decide: impl Fn(
            &mut Transaction,
            Option<i64>,
            &Context<'_>,
            &mut Effects<Transaction>,
        ) -> Result<T, RequestBlocked>,
    ) -> Result<T, ErrorCode> {
        check_id(id)?;
        let time_limit_ms =
            self.partitions.view().broker_config.transactions.add_partitions_retry_backoff_max_ms;
        let deadline = Instant::now() + Duration::from_millis(time_limit_ms.unsigned_abs().into());
        let mut fresh_id = None;
        loop {
            match self
                .shards
                .execute(id, |it, context, effects| Ok(decide(it, fresh_id, context, effects)))
                .await?
            {
                Ok(result) => return Ok(result),
                Err(RequestBlocked::Refused(error)) => return Err(error),
                Err(RequestBlocked::NeedsId) => fresh_id = Some(self.producer_ids.next().await?),
                Err(RequestBlocked::Ending(ended)) => {
                    let waited = tokio::time::timeout_at(deadline, ended).await;
                    let _ended = waited.map_err(|_| ErrorCode::CONCURRENT_TRANSACTIONS)?;
                }
            }
        }
    }

    /// Aborts transactions whose time is up, ends hanging ones and forgets idle ids, each at its interval, until the future is dropped.
    pub(crate) async fn keep_order(self: Arc<Transactions>) {
        let settings = self.partitions.view().broker_config.transactions.clone();
        tokio::join!(
            self.every(settings.abort_timed_out_interval_ms, Transactions::abort_late),
            self.every(settings.remove_expired_interval_ms, Transactions::expire),
            self.end_hanging(settings.abort_timed_out_interval_ms),
        );
    }

    async fn every(self: &Arc<Self>, interval_ms: i32, work: fn(&Transactions)) {
        loop {
            tokio::time::sleep(Duration::from_millis(interval_ms.unsigned_abs().into())).await;
            let transactions = self.clone();
            if let Err(error) = self.world.workers.blocking(move || work(&transactions)).await {
                tracing::error!(%error, "transaction expiration failed");
            }
        }
    }

    /// Aborts every open transaction that this node coordinates, before a cluster link is demoted. It may block.
    pub fn abort_all(&self) {
        self.shards.sweep(Transaction::abort_if_open);
    }

    pub(crate) fn abort_late(&self) {
        self.shards.sweep(Transaction::abort_if_late);
    }

    pub(crate) fn expire(&self) {
        self.shards.sweep_expired(|it, context, effects| it.expire(context, effects));
    }
}

fn check_id(id: &str) -> Result<(), ErrorCode> {
    if id.is_empty() { Err(ErrorCode::INVALID_REQUEST) } else { Ok(()) }
}
