//! Writes records and a group's offsets in one transaction (KIP-98, with the fencing of KIP-447).
//!
//! Invariants: offset commits include the member and its generation, so that a replaced member commits nothing. A request is
//! never retried if a delayed duplicate could affect the next transaction. After any error the producer is unusable, and a new
//! one ends its open transaction.
use super::membership::Identity;
use crate::CLIENT_ID;
use anyhow::Result;
use client::Error;
use client::kafka::{Call, Committed, Kafka, check};
use futures::future::join_all;
use kafka_wire::messages::add_partitions_to_txn::AddPartitionsToTxnTopic;
use kafka_wire::messages::offset_fetch::OffsetFetchRequestTopic;
use kafka_wire::messages::produce::{PartitionProduceData, TopicProduceData};
use kafka_wire::messages::txn_offset_commit::{TxnOffsetCommitRequestPartition, TxnOffsetCommitRequestTopic};
use kafka_wire::messages::{
    AddOffsetsToTxnRequest, AddPartitionsToTxnRequest, EndTxnRequest, InitProducerIdRequest,
    OffsetFetchRequest, ProduceRequest, TxnOffsetCommitRequest,
};
use kafka_wire::{Bytes, ErrorCode, Str};
use log::BatchBuilder;
use log::header::increment_sequence;
use net::Address;
use std::collections::{BTreeMap, VecDeque};

/// The transaction timeout.
const TIMEOUT_MS: i32 = 15_000;

/// A topic and one of its partitions.
type Place = (String, i32);
/// Pending batches, by destination.
pub(super) type Load = BTreeMap<Place, VecDeque<BatchBuilder>>;

/// Offsets by topic and partition.
pub(super) type Offsets = BTreeMap<String, BTreeMap<i32, Committed>>;

/// The coordinator that a request is for.
#[derive(Clone, Copy)]
enum Coordinator<'a> {
    OfTransactions(&'a str),
    OfGroup(&'a str),
}

/// Whether a request may be retried when its outcome is unknown.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Sent {
    Once,
    UntilResponse,
}

/// Sends a request to a coordinator until it succeeds or fails permanently. `codes` extracts the error codes of a response.
async fn call_coordinator<C: Call>(
    kafka: &Kafka,
    coordinator_key: Coordinator<'_>,
    request: &C,
    sent: Sent,
    codes: impl Fn(&C::Reply) -> Vec<ErrorCode>,
) -> Result<C::Reply, Error> {
    let call = kafka.with_retries(|| async {
        let (address, subject) = match coordinator_key {
            Coordinator::OfTransactions(id) => {
                (kafka.transaction_coordinator(id).await?, format!("transactional id {id}"))
            }
            Coordinator::OfGroup(group) => (kafka.coordinator(group).await?, format!("group {group}")),
        };
        let response = match kafka.call(&address, request).await {
            Err(lost @ Error::Lost { .. }) if sent == Sent::Once => return Ok(Err(lost)),
            response => response?,
        };
        // OPERATION_NOT_ATTEMPTED does not reveal the cause, so check the other codes first.
        let mut codes = codes(&response);
        codes.sort_by_key(|code| *code == ErrorCode::OPERATION_NOT_ATTEMPTED);
        codes.into_iter().try_for_each(|code| check(code, None, &subject)).map(|()| Ok(response))
    });
    call.await?
}

/// The committed offsets of some partitions, once no open transaction can change them.
pub(super) async fn stable_offsets(
    kafka: &Kafka,
    group: &str,
    topic: &str,
    partitions: &[i32],
) -> Result<BTreeMap<i32, Committed>> {
    let topics =
        Some(vec![OffsetFetchRequestTopic { name: topic.into(), partition_indexes: partitions.to_vec() }]);
    let request =
        OffsetFetchRequest { group_id: group.into(), topics, require_stable: true, ..Default::default() };
    let call =
        call_coordinator(kafka, Coordinator::OfGroup(group), &request, Sent::UntilResponse, |response| {
            response
                .topics
                .iter()
                .flat_map(|it| &it.partitions)
                .map(|it| it.error_code)
                .chain([response.error_code])
                .collect()
        });
    let found =
        call.await?.topics.into_iter().flat_map(|it| it.partitions).filter(|it| it.committed_offset >= 0);
    Ok(found
        .map(|it| {
            (
                it.partition_index,
                Committed {
                    offset: it.committed_offset,
                    metadata: it.metadata.map(String::from).unwrap_or_default(),
                },
            )
        })
        .collect())
}

pub(super) struct Producer {
    kafka: Kafka,
    name: Str,
    id: i64,
    epoch: i16,
    sequences: BTreeMap<Place, i32>,
}

impl Producer {
    /// The producer of a worker for a job. It fences its predecessors, and aborts what they left open.
    pub(super) async fn new(kafka: &Kafka, group: &str, worker: &str) -> Result<Producer> {
        let (kafka, name) = (kafka.with_own_connections(CLIENT_ID), Str::from(format!("{group}@{worker}")));
        let request = InitProducerIdRequest {
            transactional_id: Some(name.clone()),
            transaction_timeout_ms: TIMEOUT_MS,
            ..Default::default()
        };
        let given = call_coordinator(
            &kafka,
            Coordinator::OfTransactions(&name),
            &request,
            Sent::UntilResponse,
            |it| vec![it.error_code],
        )
        .await?;
        Ok(Producer {
            kafka,
            name,
            id: given.producer_id,
            epoch: given.producer_epoch,
            sequences: BTreeMap::new(),
        })
    }

    /// Writes everything atomically. After an error, either all or nothing was written.
    pub(super) async fn commit(
        &mut self,
        mut load: Load,
        member: &Identity,
        offsets: &Offsets,
    ) -> Result<()> {
        self.add_partitions(&load).await?;
        while !load.is_empty() {
            let wave = self.next_batches(&mut load)?;
            self.produce(wave).await?;
        }
        self.add_offsets(member, offsets).await?;
        let request = EndTxnRequest {
            transactional_id: self.name.clone(),
            producer_id: self.id,
            producer_epoch: self.epoch,
            committed: true,
        };
        Ok(call_coordinator(
            &self.kafka,
            Coordinator::OfTransactions(&self.name),
            &request,
            Sent::Once,
            |it| vec![it.error_code],
        )
        .await
        .map(drop)?)
    }

    async fn add_partitions(&self, load: &Load) -> Result<()> {
        let mut topics: BTreeMap<&String, Vec<i32>> = BTreeMap::new();
        load.keys().for_each(|(topic, partition)| topics.entry(topic).or_default().push(*partition));
        if topics.is_empty() {
            return Ok(());
        }
        let request = AddPartitionsToTxnRequest {
            v3_and_below_transactional_id: self.name.clone(),
            v3_and_below_producer_id: self.id,
            v3_and_below_producer_epoch: self.epoch,
            v3_and_below_topics: topics
                .into_iter()
                .map(|(name, partitions)| AddPartitionsToTxnTopic { name: name.into(), partitions })
                .collect(),
            ..Default::default()
        };
        let call = call_coordinator(
            &self.kafka,
            Coordinator::OfTransactions(&self.name),
            &request,
            Sent::UntilResponse,
            |response| {
                response
                    .results_by_topic_v3_and_below
                    .iter()
                    .flat_map(|it| &it.results_by_partition)
                    .map(|it| it.partition_error_code)
                    .collect()
            },
        );
        Ok(call.await.map(drop)?)
    }

    /// The first batch of each partition, with sequence numbers. A request can have only one batch per partition.
    fn next_batches(&mut self, load: &mut Load) -> Result<BTreeMap<Place, Bytes>> {
        let mut wave = BTreeMap::new();
        for (place, batch) in
            load.iter_mut().filter_map(|(place, batches)| Some((place, batches.pop_front()?)))
        {
            let next = self.sequences.entry(place.clone()).or_default();
            let first = std::mem::replace(next, increment_sequence(*next, batch.count()));
            wave.insert(
                place.clone(),
                batch.producer(self.id, self.epoch, first).transactional().build()?.to_bytes(),
            );
        }
        load.retain(|_, batches| !batches.is_empty());
        Ok(wave)
    }

    /// Sends batches to their leaders until all are acknowledged. Retries are idempotent.
    async fn produce(&self, wave: BTreeMap<Place, Bytes>) -> Result<(), Error> {
        let unsent = base::Mutex::new(wave);
        let sending = self.kafka.with_retries(|| async {
            let wave = unsent.lock().clone();
            let mut topics: Vec<&str> = wave.keys().map(|(topic, _)| &**topic).collect();
            topics.dedup();
            let cluster = self.kafka.cluster_with(&topics).await?;
            let mut by_leader: BTreeMap<&Address, Vec<(&Place, &Bytes)>> = BTreeMap::new();
            for (place, batch) in &wave {
                by_leader.entry(cluster.leader(&place.0, place.1)?).or_default().push((place, batch));
            }
            let sent =
                join_all(by_leader.iter().map(|(leader, batches)| self.send(leader, batches, &unsent))).await;
            sent.into_iter().collect::<Result<(), Error>>()?;
            check(
                if unsent.lock().is_empty() { ErrorCode::NONE } else { ErrorCode::UNKNOWN_SERVER_ERROR },
                None,
                "a leader's response",
            )
        });
        sending.await
    }

    async fn send(
        &self,
        leader: &Address,
        batches: &[(&Place, &Bytes)],
        unsent: &base::Mutex<BTreeMap<Place, Bytes>>,
    ) -> Result<(), Error> {
        let topics = batches.chunk_by(|one, other| one.0.0 == other.0.0).map(|same| TopicProduceData {
            name: (&same[0].0.0).into(),
            partition_data: same
                .iter()
                .map(|((_, index), batch)| PartitionProduceData {
                    index: *index,
                    records: Some((*batch).clone()),
                })
                .collect(),
            ..Default::default()
        });
        let request = ProduceRequest {
            transactional_id: Some(self.name.clone()),
            acks: -1,
            timeout_ms: TIMEOUT_MS,
            topic_data: topics.collect(),
        };
        let mut outcome = Ok(());
        for topic in self.kafka.call(leader, &request).await?.responses {
            for it in topic.partition_responses {
                match check(
                    it.error_code,
                    it.error_message.as_ref(),
                    format_args!("partition {}-{}", topic.name, it.index),
                ) {
                    Ok(()) => drop(unsent.lock().remove(&(topic.name.to_string(), it.index))),
                    refused => outcome = outcome.and(refused),
                }
            }
        }
        outcome
    }

    async fn add_offsets(&self, member: &Identity, offsets: &Offsets) -> Result<()> {
        let (transactional_id, group_id, producer_id, producer_epoch) =
            (self.name.clone(), Str::from(&member.group), self.id, self.epoch);
        let request = AddOffsetsToTxnRequest {
            transactional_id: transactional_id.clone(),
            producer_id,
            producer_epoch,
            group_id: group_id.clone(),
        };
        call_coordinator(
            &self.kafka,
            Coordinator::OfTransactions(&self.name),
            &request,
            Sent::UntilResponse,
            |it| vec![it.error_code],
        )
        .await?;
        let partition = |(partition, committed): (&i32, &Committed)| TxnOffsetCommitRequestPartition {
            partition_index: *partition,
            committed_offset: committed.offset,
            committed_metadata: Some((&committed.metadata).into()),
            ..Default::default()
        };
        let topics = offsets.iter().map(|(name, it)| TxnOffsetCommitRequestTopic {
            name: name.into(),
            partitions: it.iter().map(partition).collect(),
        });
        let request = TxnOffsetCommitRequest {
            transactional_id,
            group_id,
            producer_id,
            producer_epoch,
            generation_id: member.generation,
            member_id: member.member.clone(),
            group_instance_id: Some((&member.worker).into()),
            topics: topics.collect(),
        };
        let call = call_coordinator(
            &self.kafka,
            Coordinator::OfGroup(&member.group),
            &request,
            Sent::Once,
            |response| response.topics.iter().flat_map(|it| &it.partitions).map(|it| it.error_code).collect(),
        );
        Ok(call.await.map(drop)?)
    }
}
