//! The queries about possibly hanging transactions that a partition's leader sends to local and remote transaction coordinators.
//!
//! Invariant: a read of `__transaction_state` that succeeds has seen every record that was committed when it began, or a later record of the
//! same transactional id. Every rejection, leader change and missing response is an error.
//! Tested in `crates/kafka/tests/it/power_loss.rs`.
use super::READ_BYTES;
use crate::epoch_ends::epoch_ends;
use crate::machine::Record;
use crate::transactions::api::{Producer, Status, TransactionState};
use crate::transactions::coordinator::{TRANSACTIONS_TOPIC, Transactions};
use crate::transactions::record::TransactionRecord;
use broker::EpochEndRequest;
use broker::{Partition, error_code};
use bytes::Bytes;
use kafka_wire::ErrorCode;
use kafka_wire::messages::fetch::{FetchPartition, FetchTopic};
use kafka_wire::messages::list_offsets::{ListOffsetsPartition, ListOffsetsTopic};
use kafka_wire::messages::{
    DescribeTransactionsRequest, FetchRequest, InitProducerIdRequest, ListOffsetsRequest,
    ListTransactionsRequest, describe_transactions,
};
use kafka_wire::{Request, Response, Str};
use log::{CheckedBatches, ReadLimits, Scratch};
use net::Lane;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use uuid::Uuid;

/// ListOffsets' timestamp for the log start offset.
const EARLIEST: i64 = -2;

/// Where a record is in its partition of `__transaction_state`.
#[derive(Clone, Copy, Default)]
pub(super) struct Position {
    pub(super) leader_epoch: i32,
    /// The offset after the last removed record that precedes it, or 0.
    pub(super) gap_end: i64,
    next_offset: i64,
}
/// How long a fetch waits for records that are appended and not committed yet.
const FETCH_WAIT_MS: i32 = 200;

/// The coordinators' responses for some producer ids.
#[derive(Default)]
pub(super) struct Listed {
    /// The transactional id and its status. One from another broker lacks the fields that DescribeTransactions doesn't have.
    pub(super) by_producer: BTreeMap<i64, (Arc<str>, Status)>,
    /// The error of a coordinator that did not respond, if any.
    pub(super) failure: Option<ErrorCode>,
}

/// A partition of `__transaction_state` with its leader.
#[derive(Clone, Copy)]
struct Source {
    topic_id: Uuid,
    index: i32,
    leader: i32,
    leader_epoch: i32,
}

impl Transactions {
    /// Queries every coordinator for the transactional ids of these producer ids.
    pub(super) async fn list_everywhere(&self, producers: BTreeSet<i64>) -> Listed {
        let view = self.partitions.view();
        let partitions = view.topic(TRANSACTIONS_TOPIC).into_iter().flat_map(|topic| &topic.partitions);
        let leaders: BTreeSet<i32> = partitions.map(|partition| partition.leader).collect();
        let mut listed = Listed::default();
        for leader in leaders {
            let found = match leader {
                ..0 => Err(ErrorCode::COORDINATOR_NOT_AVAILABLE),
                _ if self.markers.brokers.is_own(leader) => {
                    self.list(|it| producers.contains(&it.producer.id))
                }
                _ => self.list_at(leader, &producers).await,
            };
            match found {
                Ok(found) => listed.by_producer.extend(found.into_iter().map(|it| (it.1.producer.id, it))),
                Err(error) => listed.failure = Some(error),
            }
        }
        listed
    }

    async fn list_at(
        &self,
        broker: i32,
        producers: &BTreeSet<i64>,
    ) -> Result<Vec<(Arc<str>, Status)>, ErrorCode> {
        let request = ListTransactionsRequest {
            producer_id_filters: producers.iter().copied().collect(),
            ..Default::default()
        };
        let Response::ListTransactions(listed) = self.call(broker, request).await? else {
            return Err(ErrorCode::UNKNOWN_SERVER_ERROR);
        };
        succeeded(listed.error_code)?;
        let transactional_ids: Vec<Str> =
            listed.transaction_states.into_iter().map(|it| it.transactional_id).collect();
        if transactional_ids.is_empty() {
            return Ok(Vec::new());
        }
        let request = DescribeTransactionsRequest { transactional_ids };
        let Response::DescribeTransactions(described) = self.call(broker, request).await? else {
            return Err(ErrorCode::UNKNOWN_SERVER_ERROR);
        };
        described.transaction_states.iter().map(from_description).collect()
    }

    /// Raises the epoch of a transactional id, unless `known` is no longer its producer (KIP-360).
    pub(super) async fn fence_producer(
        &self,
        id: &Arc<str>,
        known: Producer,
        timeout_ms: i32,
    ) -> Result<(), ErrorCode> {
        let timeout_ms = timeout_ms.min(self.partitions.view().broker_config.transactions.max_timeout_ms);
        let coordinator = self.shards.leader_of(self.shards.partition_of(id))?;
        if self.markers.brokers.is_own(coordinator) {
            return self.init(id, Some(known), timeout_ms).await.map(drop);
        }
        let request = InitProducerIdRequest {
            transactional_id: Some(Str::from(&**id)),
            transaction_timeout_ms: timeout_ms,
            producer_id: known.id,
            producer_epoch: known.epoch,
        };
        match self.call(coordinator, request).await? {
            Response::InitProducerId(response) => succeeded(response.error_code),
            _ => Err(ErrorCode::UNKNOWN_SERVER_ERROR),
        }
    }

    /// Shows `visit` the records of one partition of `__transaction_state`, or of all, each partition's in order, with their positions.
    pub(super) async fn read_records(
        &self,
        only: Option<i32>,
        mut visit: impl FnMut(&TransactionRecord, Position),
    ) -> Result<(), ErrorCode> {
        let view = self.partitions.view();
        let Some(topic) = view.topic(TRANSACTIONS_TOPIC) else {
            let exists =
                view.unreadable.contains(TRANSACTIONS_TOPIC) || view.without_id.contains(TRANSACTIONS_TOPIC);
            return if exists { Err(ErrorCode::COORDINATOR_NOT_AVAILABLE) } else { Ok(()) };
        };
        for (index, state) in (0..).zip(&topic.partitions) {
            if only.is_none_or(|only| only == index) {
                let source = Source {
                    topic_id: topic.id,
                    index,
                    leader: state.leader,
                    leader_epoch: state.leader_epoch,
                };
                self.read_partition(source, &mut visit).await?;
            }
        }
        Ok(())
    }

    async fn read_partition(
        &self,
        source: Source,
        visit: &mut impl FnMut(&TransactionRecord, Position),
    ) -> Result<(), ErrorCode> {
        // The log end and not the high watermark, which may be behind committed records after a leader change.
        let mut end = self.log_end(source).await?;
        let mut offset = self.log_start(source).await?;
        let mut position = Position::default();
        while offset < end {
            let (bytes, readable_end) = self.read_piece(source, offset).await?;
            // Compaction may meanwhile have removed a record in favour of one after the first end.
            end = end.max(readable_end);
            let next = visit_records(bytes, &mut position, visit)?.filter(|next| *next > offset);
            offset = next.ok_or(ErrorCode::OFFSET_NOT_AVAILABLE)?;
        }
        Ok(())
    }

    async fn log_end(&self, source: Source) -> Result<i64, ErrorCode> {
        let Source { index: partition, leader, leader_epoch, .. } = source;
        let topic = TRANSACTIONS_TOPIC.into();
        let wanted = [EpochEndRequest { topic, partition, current_leader_epoch: leader_epoch, leader_epoch }];
        match epoch_ends(&self.partitions, &self.markers.brokers, leader, &wanted).await.pop() {
            Some(Ok(end)) if end >= 0 => Ok(end),
            Some(Err(error)) => Err(error),
            _ => Err(ErrorCode::OFFSET_NOT_AVAILABLE),
        }
    }

    fn own_partition(&self, source: Source) -> Result<Arc<Partition>, ErrorCode> {
        let partition = self.partitions.get(TRANSACTIONS_TOPIC, source.index);
        partition.filter(|it| it.may_serve()).ok_or(ErrorCode::NOT_COORDINATOR)
    }

    async fn log_start(&self, source: Source) -> Result<i64, ErrorCode> {
        if self.markers.brokers.is_own(source.leader) {
            return Ok(self.own_partition(source)?.log().log_start_offset());
        }
        let partition = ListOffsetsPartition {
            partition_index: source.index,
            current_leader_epoch: source.leader_epoch,
            timestamp: EARLIEST,
        };
        let topics = vec![ListOffsetsTopic { name: TRANSACTIONS_TOPIC.into(), partitions: vec![partition] }];
        let request = ListOffsetsRequest { replica_id: -1, topics, ..Default::default() };
        let Response::ListOffsets(response) = self.call(source.leader, request).await? else {
            return Err(ErrorCode::UNKNOWN_SERVER_ERROR);
        };
        let listed = response.topics.first().and_then(|topic| topic.partitions.first());
        let listed = listed.ok_or(ErrorCode::UNKNOWN_SERVER_ERROR)?;
        succeeded(listed.error_code).map(|()| listed.offset)
    }

    /// Batches from `offset` on, and up to where the log could be read at that time.
    async fn read_piece(&self, source: Source, offset: i64) -> Result<(Bytes, i64), ErrorCode> {
        if self.markers.brokers.is_own(source.leader) {
            let partition = self.own_partition(source)?;
            let read = move || {
                let until = partition.log().log_end_offset();
                let limits = ReadLimits { max_bytes: READ_BYTES, at_least_one: true, until };
                let data = partition.log().read(offset, limits).map_err(|error| error_code(&error))?;
                partition.check_leader(source.leader_epoch).map(|_| (data.into_bytes(), until))
            };
            return self.world.workers.blocking(read).await.map_err(|_| ErrorCode::UNKNOWN_SERVER_ERROR)?;
        }
        let partition = FetchPartition {
            partition: source.index,
            current_leader_epoch: source.leader_epoch,
            fetch_offset: offset,
            partition_max_bytes: READ_BYTES as i32,
            ..Default::default()
        };
        let topics =
            vec![FetchTopic { topic_id: source.topic_id, partitions: vec![partition], ..Default::default() }];
        let request = FetchRequest { max_wait_ms: FETCH_WAIT_MS, min_bytes: 1, topics, ..Default::default() };
        let Response::Fetch(response) = self.call(source.leader, request).await? else {
            return Err(ErrorCode::UNKNOWN_SERVER_ERROR);
        };
        succeeded(response.error_code)?;
        // A response that a quota withholds has no partition.
        let fetched = response.responses.first().and_then(|topic| topic.partitions.first());
        let fetched = fetched.ok_or(ErrorCode::THROTTLING_QUOTA_EXCEEDED)?;
        succeeded(fetched.error_code)?;
        let bytes = fetched.records.as_ref().map(|records| records.to_bytes()).unwrap_or_default();
        Ok((bytes, fetched.high_watermark))
    }

    async fn call(&self, broker: i32, request: impl Into<Request>) -> Result<Response, ErrorCode> {
        self.markers.brokers.call(broker, |_| Lane::Broker, 0, request.into()).await
    }
}

fn succeeded(error: ErrorCode) -> Result<(), ErrorCode> {
    if error.is_error() { Err(error) } else { Ok(()) }
}

/// Decodes the records of whole batches; returns the offset after the last batch.
fn visit_records(
    bytes: Bytes,
    position: &mut Position,
    visit: &mut impl FnMut(&TransactionRecord, Position),
) -> Result<Option<i64>, ErrorCode> {
    let (mut scratch, mut next) = (Scratch::new(), None);
    // The last batch may be cut off; it is read again as the first of the next piece.
    for batch in CheckedBatches::new(bytes) {
        let batch = batch.map_err(|_| ErrorCode::CORRUPT_MESSAGE)?;
        next = Some(batch.header().next_offset());
        position.leader_epoch = batch.header().partition_leader_epoch;
        for record in batch.records(&mut scratch).map_err(|_| ErrorCode::CORRUPT_MESSAGE)? {
            let record = record.map_err(|_| ErrorCode::CORRUPT_MESSAGE)?;
            if record.offset > position.next_offset {
                position.gap_end = record.offset;
            }
            position.next_offset = record.offset.saturating_add(1);
            let Some(key) = record.key.filter(|_| !batch.header().is_control()) else { continue };
            // A record that this version can't decode may be about the transaction.
            if let Some(record) =
                TransactionRecord::decode(key, record.value).map_err(|_| ErrorCode::CORRUPT_MESSAGE)?
            {
                visit(&record, *position);
            }
        }
    }
    Ok(next)
}

fn from_description(it: &describe_transactions::TransactionState) -> Result<(Arc<str>, Status), ErrorCode> {
    succeeded(it.error_code)?;
    let state = TransactionState::ALL.into_iter().find(|state| state.name() == it.transaction_state.as_str());
    let topics =
        it.topics.iter().map(|one| (Arc::from(one.topic.as_str()), one.partitions.iter().copied().collect()));
    let status = Status {
        producer: Producer { id: it.producer_id, epoch: it.producer_epoch },
        previous_id: None,
        next_id: None,
        timeout_ms: it.transaction_timeout_ms,
        state: state.ok_or(ErrorCode::UNKNOWN_SERVER_ERROR)?,
        topics: topics.collect(),
        started_at: it.transaction_start_time_ms,
        updated_at: -1,
        is_v2: false,
    };
    Ok((Arc::from(it.transactional_id.as_str()), status))
}
