//! The applications that write records: idempotent and transactional producers, and an exactly-once pipeline.
use super::client::{Client, Failure, ID_HEADER, Target};
use super::model::{Check, Incarnation, Number, Outcome, Transaction, Write};
use super::simulation::EPOCH_MS;
use super::steps::{Group, TopicName, TransactionEnd};
use kafka_wire::messages::add_partitions_to_txn::AddPartitionsToTxnTopic;
use kafka_wire::messages::produce::{PartitionProduceData, TopicProduceData};
use kafka_wire::messages::txn_offset_commit::{TxnOffsetCommitRequestPartition, TxnOffsetCommitRequestTopic};
use kafka_wire::messages::{
    AddOffsetsToTxnRequest, AddPartitionsToTxnRequest, EndTxnRequest, InitProducerIdRequest, ProduceRequest,
    TxnOffsetCommitRequest,
};
use kafka_wire::{ErrorCode, Response};
use log::{BatchBuilder, RecordHeader};
use std::collections::BTreeMap;
use std::time::Duration;

pub(super) const TRANSACTION_TIMEOUT_MS: u64 = 4_000;
/// That of the long-running applications, whose transactions must outlast any fault.
const LONG_TRANSACTION_TIMEOUT_MS: u64 = 600_000;
/// How many keys each partition has.
const KEYS: u64 = 12;
const VALUE: [u8; 100] = [b'x'; 100];
/// How far a broker's timestamp may be from the true time.
const TIMESTAMP_ERROR_MS_MAX: u64 = 60_000;
const STEADY_INTERVAL: Duration = Duration::from_millis(150);

#[derive(Default)]
pub(super) struct Producer {
    transactional_id: Option<&'static str>,
    is_v2: bool,
    id: i64,
    epoch: i16,
    sequences: BTreeMap<(Incarnation, usize), i32>,
    transaction: Option<usize>,
}

impl Client {
    async fn init(
        &mut self,
        transactional_id: Option<&'static str>,
        target: Target,
    ) -> Result<Producer, Failure> {
        let timeout_ms =
            if self.control.is_some() { LONG_TRANSACTION_TIMEOUT_MS } else { TRANSACTION_TIMEOUT_MS };
        let request = InitProducerIdRequest {
            transactional_id: transactional_id.map(Into::into),
            transaction_timeout_ms: timeout_ms as i32,
            ..Default::default()
        };
        match self.send(target, request, 4).await? {
            Response::InitProducerId(it) => Ok(Producer {
                transactional_id,
                id: it.producer_id,
                epoch: it.producer_epoch,
                ..Producer::default()
            }),
            other => unreachable!("{other:?}"),
        }
    }

    pub(super) async fn init_idempotent(&mut self) -> Result<Producer, Failure> {
        let producer = self.init(None, Target::Controller).await?;
        self.model.borrow_mut().issue(Number::ProducerId, producer.id, None);
        Ok(producer)
    }

    pub(super) async fn init_transactional(
        &mut self,
        name: &'static str,
        version: u8,
    ) -> Result<Producer, Failure> {
        Ok(Producer { is_v2: version == 2, ..self.init(Some(name), Target::Transaction(name)).await? })
    }

    pub(super) async fn write(
        &mut self,
        producer: &mut Producer,
        incarnation: Incarnation,
        index: usize,
        is_tombstone: bool,
    ) -> Result<(), Failure> {
        let name = self.model.borrow_mut().topic(incarnation).name;
        if let Some(id) = producer.transactional_id.filter(|_| !producer.is_v2) {
            let topic =
                AddPartitionsToTxnTopic { name: name.as_str().into(), partitions: vec![index as i32] };
            let request = AddPartitionsToTxnRequest {
                v3_and_below_transactional_id: id.into(),
                v3_and_below_producer_id: producer.id,
                v3_and_below_producer_epoch: producer.epoch,
                v3_and_below_topics: vec![topic],
                ..Default::default()
            };
            self.send(Target::Transaction(id), request, 3).await?;
        }
        let (id, sent_ms) = (self.model.borrow_mut().next_id(), self.now_ms());
        // The multiplication spreads consecutive writes over the keys, whatever the number of partitions.
        let key = ((id as u64).wrapping_mul(0x9e37_79b9_7f4a_7c15) >> 32) % KEYS;
        let transaction = producer.transaction;
        let write = Write {
            topic: incarnation,
            key,
            is_tombstone,
            transaction,
            sent_ms,
            acknowledged_ms: None,
            offset: None,
        };
        self.model.borrow_mut().writes.insert(id, write);

        let sequence = producer.sequences.entry((incarnation, index)).or_default();
        let builder = BatchBuilder::new(0).producer(producer.id, producer.epoch, *sequence);
        *sequence += 1;
        let mut builder = if transaction.is_some() { builder.transactional() } else { builder };
        let (id_text, timestamp) = (id.to_string(), EPOCH_MS + sent_ms as i64);
        let headers = [RecordHeader { key: ID_HEADER, value: Some(id_text.as_bytes()) }];
        let value = (!is_tombstone).then_some(&VALUE[..]);
        builder.append(timestamp, Some(format!("k{key}").as_bytes()), value, &headers).expect("it is small");
        let records = Some(builder.build().expect("it is small").to_bytes());
        let partition_data = vec![PartitionProduceData { index: index as i32, records }];
        let request = ProduceRequest {
            transactional_id: producer.transactional_id.map(Into::into),
            acks: -1,
            timeout_ms: 1_500,
            topic_data: vec![TopicProduceData {
                name: name.as_str().into(),
                partition_data,
                ..Default::default()
            }],
        };
        let (target, earlier_attempts) =
            (Target::Leader(name.as_str(), index), self.attempts_at_wrong_clocks);
        let response = match self.send(target, request, if producer.is_v2 { 12 } else { 9 }).await {
            Ok(Response::Produce(response)) => response,
            Ok(other) => unreachable!("{other:?}"),
            Err(failure) => {
                if failure.code == Some(ErrorCode::INVALID_TIMESTAMP) {
                    self.report_timestamp(format!("rejects a current record for {name}-{index}"));
                }
                return Err(failure);
            }
        };
        let result = &response.responses[0].partition_responses[0];
        self.model.borrow_mut().acknowledge(id, index, result.base_offset, self.now_ms());
        // Any attempt may have appended the record.
        let nearest_ms = result.log_append_time_ms.clamp(timestamp, EPOCH_MS + self.now_ms() as i64);
        let error_ms = result.log_append_time_ms.abs_diff(nearest_ms);
        let error_ms_max = TIMESTAMP_ERROR_MS_MAX + self.model.borrow().clock_error_ms;
        let is_stamped = name == TopicName::Stamped && result.log_append_time_ms >= 0;
        if is_stamped && error_ms > error_ms_max && self.attempts_at_wrong_clocks == earlier_attempts {
            self.report_timestamp(format!("stamps {name}-{index} with a time that is {error_ms} ms off"));
        }
        Ok(())
    }

    /// Blames the node of the last request, unless a wrong clock may have determined its response.
    fn report_timestamp(&self, what: String) {
        if !self.wrong_clocks.contains(&self.last_node) {
            let text = format!("node {}, whose clock is right, {what}", self.last_node);
            self.model.borrow_mut().report(Check::WrongTimestamp, text);
        }
    }

    /// Writes to the partitions in turn.
    pub(super) async fn produce(
        &mut self,
        (incarnation, partitions): (Incarnation, usize),
        records: u64,
        is_tombstone: bool,
    ) -> Result<(), Failure> {
        let mut producer = self.init_idempotent().await?;
        for number in 0..records as usize {
            self.write(&mut producer, incarnation, number % partitions, is_tombstone).await?;
        }
        Ok(())
    }

    /// Sends a record without requesting a producer ID first.
    pub(super) async fn produce_without_id(&mut self, incarnation: Incarnation) -> Result<(), Failure> {
        self.write(&mut Producer { id: -1, epoch: -1, ..Producer::default() }, incarnation, 0, false).await
    }

    /// Tries to write with the last ID and epoch of each transactional producer. Returns one that succeeds.
    pub(super) async fn find_unfenced_producer(&mut self, incarnation: Incarnation) -> Option<&'static str> {
        let producers = std::mem::take(&mut self.model.borrow_mut().transactional_producers);
        for (name, (id, epoch, is_v2)) in producers {
            let mut producer =
                Producer { transactional_id: Some(name), is_v2, id, epoch, ..Producer::default() };
            producer.transaction = Some(self.model.borrow_mut().next_id());
            if self.write(&mut producer, incarnation, 0, false).await.is_ok() {
                return Some(name);
            }
        }
        None
    }

    /// Writes until the future is dropped or a request fails.
    pub(super) async fn produce_steadily(mut self, (incarnation, partitions): (Incarnation, usize)) {
        let Ok(mut producer) = self.init_idempotent().await else { return };
        for index in (0..partitions).cycle() {
            if self.write(&mut producer, incarnation, index, false).await.is_err() {
                return;
            }
            tokio::time::sleep(STEADY_INTERVAL).await;
        }
    }

    pub(super) fn begin(&self, producer: &mut Producer, input: Option<(Incarnation, usize, i64)>) {
        let mut model = self.model.borrow_mut();
        let (number, producer_id) = (model.next_id(), producer.id);
        model
            .history
            .transactions
            .insert(number, Transaction { producer_id, outcome: Outcome::Aborted, input });
        producer.transaction = Some(number);
        let name = producer.transactional_id.expect("the producer is transactional");
        model.transactional_producers.insert(name, (producer.id, producer.epoch, producer.is_v2));
    }

    fn set_outcome(&self, producer: &Producer, outcome: Outcome) {
        let mut model = self.model.borrow_mut();
        let transaction = producer.transaction.and_then(|it| model.history.transactions.get_mut(&it));
        transaction.expect("it has begun").outcome = outcome;
    }

    pub(super) async fn end(&mut self, producer: &mut Producer, committed: bool) -> Result<(), Failure> {
        let id = producer.transactional_id.expect("the producer is transactional");
        let request = EndTxnRequest {
            transactional_id: id.into(),
            producer_id: producer.id,
            producer_epoch: producer.epoch,
            committed,
        };
        self.set_outcome(producer, if committed { Outcome::Unknown } else { Outcome::Aborted });
        let response =
            self.send(Target::Transaction(id), request, if producer.is_v2 { 5 } else { 3 }).await?;
        self.set_outcome(producer, if committed { Outcome::Committed } else { Outcome::Aborted });
        if let (Response::EndTxn(it), true) = (response, producer.is_v2) {
            (producer.id, producer.epoch) = (it.producer_id, it.producer_epoch);
            producer.sequences.clear();
        }
        Ok(())
    }

    /// One transaction with a record in each partition of these topics.
    pub(super) async fn transact(
        &mut self,
        topics: [(Incarnation, usize); 2],
        end: TransactionEnd,
        version: u8,
    ) -> Result<(), Failure> {
        let mut producer = self.init_transactional("writer", version).await?;
        self.begin(&mut producer, None);
        for (incarnation, partitions) in topics {
            for index in 0..partitions {
                self.write(&mut producer, incarnation, index, false).await?;
            }
        }
        match end {
            TransactionEnd::LeaveOpen => Ok(()),
            _ => self.end(&mut producer, end == TransactionEnd::Commit).await,
        }
    }

    /// Each transaction reads one record of the input's first partition, writes one, and commits the offset.
    pub(super) async fn run_pipeline(
        &mut self,
        input: TopicName,
        (output, partitions): (Incarnation, usize),
        transactions: u64,
        version: u8,
    ) -> Result<(), Failure> {
        let mut producer = self.init_transactional("pipeline", version).await?;
        for number in 0..transactions as usize {
            let Some((incarnation, offset)) = self.poll(Group::Copier, input, 0, 1).await? else { break };
            let unknown_outcomes = self.unknown_outcomes;
            self.begin(&mut producer, Some((incarnation, 0, offset)));
            self.write(&mut producer, output, number % partitions, false).await?;
            self.before_commit(Group::Copier, incarnation, 0, offset);
            self.send_offset(&producer, input, offset).await?;
            self.end(&mut producer, true).await?;
            self.after_commit(Group::Copier, incarnation, 0, offset, unknown_outcomes);
            // In version 1, a delayed EndTxn would end the next transaction.
            if self.unknown_outcomes > unknown_outcomes {
                break;
            }
        }
        Ok(())
    }

    async fn send_offset(
        &mut self,
        producer: &Producer,
        input: TopicName,
        offset: i64,
    ) -> Result<(), Failure> {
        let (id, group) = (producer.transactional_id.expect("the producer is transactional"), Group::Copier);
        if !producer.is_v2 {
            let request = AddOffsetsToTxnRequest {
                transactional_id: id.into(),
                producer_id: producer.id,
                producer_epoch: producer.epoch,
                group_id: group.as_str().into(),
            };
            self.send(Target::Transaction(id), request, 3).await?;
        }
        let partitions =
            vec![TxnOffsetCommitRequestPartition { committed_offset: offset, ..Default::default() }];
        let request = TxnOffsetCommitRequest {
            transactional_id: id.into(),
            group_id: group.as_str().into(),
            producer_id: producer.id,
            producer_epoch: producer.epoch,
            topics: vec![TxnOffsetCommitRequestTopic { name: input.as_str().into(), partitions }],
            ..Default::default()
        };
        self.send(Target::Group(group), request, if producer.is_v2 { 5 } else { 3 }).await.map(drop)
    }
}
