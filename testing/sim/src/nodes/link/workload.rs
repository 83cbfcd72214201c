//! The Kafka applications of two linked clusters. An error that an application would see fails the run.
use super::client::{Client, EXPIRING_TOPIC, GROUP, Target};
use super::records::{Record, Transaction};
use crate::nodes::kafka::{PARTITIONS, TOPIC};
use kafka_wire::Response;
use kafka_wire::messages::add_partitions_to_txn::AddPartitionsToTxnTopic;
use kafka_wire::messages::offset_commit::{OffsetCommitRequestPartition, OffsetCommitRequestTopic};
use kafka_wire::messages::produce::{PartitionProduceData, TopicProduceData};
use kafka_wire::messages::{
    AddPartitionsToTxnRequest, ConsumerGroupHeartbeatRequest, EndTxnRequest, InitProducerIdRequest,
    OffsetCommitRequest, ProduceRequest,
};
use log::{BatchBuilder, RecordHeader};
use std::collections::BTreeSet;

/// An application.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Role {
    Idempotent,
    Expiring,
    TransactionsV1,
    TransactionsV2,
    Consumer,
}

impl Role {
    pub(super) const ALL: [Role; 5] =
        [Role::Idempotent, Role::Expiring, Role::TransactionsV1, Role::TransactionsV2, Role::Consumer];
}

#[derive(Default)]
pub(super) struct Producer {
    pub(super) name: Option<&'static str>,
    pub(super) id: i64,
    pub(super) epoch: i16,
    pub(super) is_v2: bool,
    pub(super) sequences: [i32; PARTITIONS as usize],
}

/// What a consumer knows of a partition.
#[derive(Default)]
struct Consumed {
    position: i64,
    committed: Option<i64>,
    /// The commits that were repeated, and whose first attempt may still arrive.
    delayed: BTreeSet<i64>,
}

impl Client {
    /// Runs an application until the scenario stops it.
    pub(super) async fn run(mut self, role: Role) {
        let mut consumed: [Consumed; PARTITIONS as usize] = Default::default();
        loop {
            let restarts = self.records.lock().restarts;
            let result = match role {
                Role::Idempotent => self.produce_records().await,
                Role::Expiring => self.produce_expiring_records().await,
                Role::TransactionsV1 => self.run_transactions("v1", false).await,
                Role::TransactionsV2 => self.run_transactions("v2", true).await,
                Role::Consumer => self.consume(&mut consumed).await,
            };
            let may_restart = !matches!(role, Role::Idempotent | Role::Expiring)
                && (restarts % 2 == 1 || self.records.lock().restarts > restarts);
            if result.is_ok() || !may_restart {
                self.require(result);
                self.records.lock().rounds.remove(&self.id);
                return;
            }
            self.pause(200).await;
        }
    }

    /// Fails the run on an error, even if the application may restart.
    fn require(&self, result: Result<(), String>) {
        if let Err(failure) = result {
            self.records.lock().failure.get_or_insert(failure);
        }
    }

    /// Counts a round, and returns whether another one follows.
    async fn continues(&mut self, pause_ms: u64) -> bool {
        *self.records.lock().rounds.entry(self.id).or_default() += 1;
        self.pause(pause_ms).await;
        !self.records.lock().is_stopping
    }

    async fn init(&mut self, name: Option<&'static str>, is_v2: bool) -> Result<Producer, String> {
        let request = InitProducerIdRequest {
            transactional_id: name.map(Into::into),
            transaction_timeout_ms: 600_000,
            ..Default::default()
        };
        match self
            .send(name.map_or(Target::Leader(0), Target::Transaction), request.into(), 4 + i16::from(is_v2))
            .await?
        {
            Response::InitProducerId(it) => Ok(Producer {
                name,
                id: it.producer_id,
                epoch: it.producer_epoch,
                is_v2,
                ..Producer::default()
            }),
            other => Err(format!("unexpected {other:?}")),
        }
    }

    pub(super) async fn produce(
        &mut self,
        producer: &mut Producer,
        index: i32,
        value: String,
    ) -> Result<(), String> {
        if let Some(name) = producer.name.filter(|_| !producer.is_v2) {
            let request = AddPartitionsToTxnRequest {
                v3_and_below_transactional_id: name.into(),
                v3_and_below_producer_id: producer.id,
                v3_and_below_producer_epoch: producer.epoch,
                v3_and_below_topics: vec![AddPartitionsToTxnTopic {
                    name: TOPIC.into(),
                    partitions: vec![index],
                }],
                ..Default::default()
            };
            self.send(Target::Transaction(name), request.into(), 3).await?;
        }
        let request = self.produce_request(producer, TOPIC, index, &value);
        if let Response::Produce(it) =
            self.send(Target::Leader(index), request.into(), if producer.is_v2 { 12 } else { 9 }).await?
        {
            let offset = it.responses[0].partition_responses[0].base_offset;
            let noted =
                self.records.lock().note(index, offset, Record::Data { producer: producer.id, value });
            self.require(noted);
        }
        producer.sequences[index as usize] += 1;
        Ok(())
    }

    fn produce_request(&self, producer: &Producer, topic: &str, index: i32, value: &str) -> ProduceRequest {
        let builder =
            BatchBuilder::new(0).producer(producer.id, producer.epoch, producer.sequences[index as usize]);
        let mut builder = if producer.name.is_some() { builder.transactional() } else { builder };
        let no_headers: [RecordHeader<'_>; 0] = [];
        builder
            .append(self.timestamp_ms, None, Some(value.as_bytes()), &no_headers)
            .expect("the record is small");
        let records = Some(builder.build().expect("the record is small").to_bytes());
        let partition_data = vec![PartitionProduceData { index, records }];
        let topic_data = vec![TopicProduceData { name: topic.into(), partition_data, ..Default::default() }];
        ProduceRequest {
            transactional_id: producer.name.map(Into::into),
            acks: -1,
            timeout_ms: 1_000,
            topic_data,
        }
    }

    /// Retention on either side must neither stop the link nor let an offset be used twice.
    async fn produce_expiring_records(&mut self) -> Result<(), String> {
        let (mut producer, mut last_offset) = (self.init(None, false).await?, -1);
        loop {
            let request = self.produce_request(&producer, EXPIRING_TOPIC, 0, "expiring");
            if let Response::Produce(it) = self.send(Target::ExpiringLeader, request.into(), 9).await? {
                let result = &it.responses[0].partition_responses[0];
                if result.base_offset <= last_offset {
                    return Err(format!(
                        "{EXPIRING_TOPIC} has assigned {result:?} after offset {last_offset}"
                    ));
                }
                last_offset = result.base_offset;
                self.records.lock().has_expired_records |= result.log_start_offset > 0;
            }
            producer.sequences[0] += 1;
            if !self.continues(200).await {
                return Ok(());
            }
        }
    }

    async fn produce_records(&mut self) -> Result<(), String> {
        let mut producer = self.init(None, false).await?;
        if !self.records.lock().producer_ids.insert(producer.id) {
            return Err(format!("producer ID {} was issued twice", producer.id));
        }
        loop {
            let (partition, value) =
                (self.rng.below(PARTITIONS as u64) as i32, self.records.lock().next_value());
            self.produce(&mut producer, partition, value).await?;
            if !self.continues(120).await {
                return Ok(());
            }
        }
    }

    /// A delayed InitProducerId would fence the producer, also without a link. This waits until none is left.
    async fn init_transactions(&mut self, name: &'static str, is_v2: bool) -> Result<Producer, String> {
        loop {
            let timeouts = self.timeouts;
            let producer = self.init(Some(name), is_v2).await?;
            if self.timeouts == timeouts {
                return Ok(producer);
            }
            tokio::time::sleep(self.timeout).await;
        }
    }

    async fn run_transactions(&mut self, name: &'static str, is_v2: bool) -> Result<(), String> {
        let mut producer = self.init_transactions(name, is_v2).await?;
        loop {
            let (index, values) = {
                let mut records = self.records.lock();
                let values: Vec<String> = (0..PARTITIONS).map(|_| records.next_value()).collect();
                records.producers.insert(name, (producer.id, producer.epoch));
                records.transactions.push(Transaction {
                    producer: producer.id,
                    values: values.clone(),
                    ..Transaction::default()
                });
                (records.transactions.len() - 1, values)
            };
            for (partition, value) in (0..).zip(values) {
                self.produce(&mut producer, partition, value).await?;
                self.pause(100).await;
            }
            let (committed, timeouts) = (self.rng.chance(750), self.timeouts);
            self.records.lock().transactions[index].has_requested_commit = committed;
            let request = EndTxnRequest {
                transactional_id: name.into(),
                producer_id: producer.id,
                producer_epoch: producer.epoch,
                committed,
            };
            let response =
                self.send(Target::Transaction(name), request.into(), if is_v2 { 5 } else { 3 }).await?;
            self.records.lock().transactions[index].is_committed = committed;
            match response {
                Response::EndTxn(it) if is_v2 => {
                    producer = Producer {
                        id: it.producer_id,
                        epoch: it.producer_epoch,
                        sequences: Default::default(),
                        ..producer
                    };
                }
                // In version 1, a delayed EndTxn would end the next transaction.
                _ if self.timeouts > timeouts => producer = self.init_transactions(name, is_v2).await?,
                _ => {}
            }
            if !self.continues(150).await {
                return Ok(());
            }
        }
    }

    /// The only member of a KIP-848 group. Its epoch must not change once it has its partitions.
    async fn consume(&mut self, consumed: &mut [Consumed]) -> Result<(), String> {
        let mut heartbeat = ConsumerGroupHeartbeatRequest {
            group_id: GROUP.into(),
            member_id: "member".into(),
            rebalance_timeout_ms: 600_000,
            subscribed_topic_names: Some(vec![TOPIC.into()]),
            topic_partitions: Some(Vec::new()),
            ..Default::default()
        };
        loop {
            if let Response::ConsumerGroupHeartbeat(it) =
                self.send(Target::Group, heartbeat.clone().into(), 1).await?
            {
                let is_assigned = heartbeat.topic_partitions.as_ref().is_some_and(|owned| !owned.is_empty());
                if is_assigned && it.member_epoch != heartbeat.member_epoch {
                    return Err(format!(
                        "the group was rebalanced from epoch {}: {it:?}",
                        heartbeat.member_epoch
                    ));
                }
                heartbeat.member_epoch = it.member_epoch;
                heartbeat.topic_partitions =
                    it.assignment.map(|it| it.topic_partitions).or(heartbeat.topic_partitions);
            }
            let partition = self.rng.index(consumed.len());
            let result = self.poll(partition as i32, &mut consumed[partition]).await;
            self.require(result);
            self.commit(&heartbeat, partition as i32, &mut consumed[partition]).await?;
            if !self.continues(150).await {
                heartbeat.member_epoch = -1;
                // A repeated request finds that the member has already left.
                let _left = self.send(Target::Group, heartbeat.into(), 1).await;
                return Ok(());
            }
        }
    }

    async fn poll(&mut self, partition: i32, consumed: &mut Consumed) -> Result<(), String> {
        let found = self.committed_offset(partition).await?;
        if let Some(committed) =
            consumed.committed.filter(|it| *it != found && !consumed.delayed.contains(&found))
        {
            return Err(format!(
                "the group committed offset {committed} of partition {partition}, but has {found}"
            ));
        }
        for record in
            Record::all_in(&self.fetch(partition, consumed.position).await?, consumed.position as usize)?
        {
            self.records.lock().note(partition, consumed.position, record)?;
            consumed.position += 1;
        }
        Ok(())
    }

    async fn commit(
        &mut self,
        member: &ConsumerGroupHeartbeatRequest,
        partition_index: i32,
        consumed: &mut Consumed,
    ) -> Result<(), String> {
        let partitions = vec![OffsetCommitRequestPartition {
            partition_index,
            committed_offset: consumed.position,
            ..Default::default()
        }];
        let request = OffsetCommitRequest {
            group_id: GROUP.into(),
            member_id: member.member_id.clone(),
            generation_id_or_member_epoch: member.member_epoch,
            topics: vec![OffsetCommitRequestTopic { name: TOPIC.into(), partitions, ..Default::default() }],
            ..Default::default()
        };
        let retries = self.retries;
        let result = self.send(Target::Group, request.into(), 9).await;
        consumed.delayed.extend((self.retries > retries).then_some(consumed.position));
        result.map(|_| consumed.committed = Some(consumed.position))
    }
}
