//! A transactional producer at a fixed rate, in version 2: each transaction is one batch and its commit.
//!
//! An open loop: a transaction's time counts from the moment at which it was due until its commit is acknowledged.
use super::client::Client;
use super::coordinator::{self, OF_TRANSACTION, with_retries};
use super::meter::{self, Meter};
use super::payload::{LARGE, Payload, Template};
use super::topic::Topic;
use crate::figures::Figure;
use crate::server::Cluster;
use crate::workload::Plan;
use anyhow::{Context, Result};
use kafka_wire::messages::produce::{PartitionProduceData, TopicProduceData};
use kafka_wire::messages::{
    EndTxnRequest, EndTxnResponse, InitProducerIdRequest, InitProducerIdResponse, ProduceRequest,
    ProduceResponse,
};
use kafka_wire::{ApiKey, Bytes, Str};
use log::{BatchBuilder, Codec, Scratch};
use std::time::Duration;

/// Between two transactions: a hundred a second.
const CADENCE_US: u64 = 10_000;
const RECORDS: usize = 10;
/// CPU time is counted in ticks of 10 ms, so such a light load needs a long run to be measurable.
const TURN_MIN: Duration = Duration::from_secs(5);
const TIMEOUT_MS: i32 = 60_000;

/// One benchmark run.
pub(super) fn run(cluster: &mut Cluster, plan: &Plan) -> Result<Vec<Figure>> {
    let (topic, _) = Topic::get_or_create(cluster, "transactions", 1)?;
    let name: Str = format!("transactions-{}", plan.turn).into();
    let mut coordinator = Client::open(coordinator::find(cluster, OF_TRANSACTION, &name)?)?;
    let mut producer = Producer {
        identity: init(&mut coordinator, &name)?,
        leader: Client::open(cluster.kafka()[topic.leaders[0]])?,
        template: Template::with_records(
            cluster.clock(),
            Payload { record_bytes: LARGE, codec: Codec::None },
            RECORDS,
        )?,
        coordinator,
        name,
    };
    producer.transact(&topic)?;
    let count = plan.seconds.max(TURN_MIN).as_micros() as u64 / CADENCE_US;
    let (meter, mut latencies) = (Meter::start(cluster)?, meter::histogram()?);
    let begun = crate::now_us(cluster.clock());
    for due in (0..count).map(|number| begun + number * CADENCE_US) {
        std::thread::sleep(Duration::from_micros(due.saturating_sub(crate::now_us(cluster.clock()))));
        producer.transact(&topic)?;
        latencies.saturating_record(crate::now_us(cluster.clock()).saturating_sub(due));
    }
    let mut figures = meter::percentiles(&latencies)?;
    figures.extend(meter.throughput(cluster, count)?);
    Ok(figures)
}

/// Initializes a transactional ID, and returns the producer ID and epoch.
pub(super) fn init(coordinator: &mut Client, name: &Str) -> Result<(i64, i16)> {
    let request = InitProducerIdRequest {
        transactional_id: Some(name.clone()),
        transaction_timeout_ms: TIMEOUT_MS,
        ..Default::default()
    };
    with_retries("taking a transactional id", || {
        let response: InitProducerIdResponse = coordinator.call(ApiKey::InitProducerId, &request)?;
        Ok((response.error_code, (response.producer_id, response.producer_epoch)))
    })
}

struct Producer {
    name: Str,
    identity: (i64, i16),
    coordinator: Client,
    leader: Client,
    template: Template,
}

impl Producer {
    fn transact(&mut self, topic: &Topic) -> Result<()> {
        let partition_data = vec![PartitionProduceData { index: 0, records: Some(self.batch()?) }];
        let request = ProduceRequest {
            transactional_id: Some(self.name.clone()),
            acks: -1,
            timeout_ms: TIMEOUT_MS,
            topic_data: vec![TopicProduceData {
                name: topic.name.clone(),
                topic_id: topic.id,
                partition_data,
            }],
        };
        with_retries("writing", || {
            let response: ProduceResponse = self.leader.call(ApiKey::Produce, &request)?;
            let partition = response.responses.first().and_then(|topic| topic.partition_responses.first());
            Ok((partition.context("the response lacks the partition")?.error_code, ()))
        })?;
        let (producer_id, producer_epoch) = self.identity;
        let request = EndTxnRequest {
            transactional_id: self.name.clone(),
            producer_id,
            producer_epoch,
            committed: true,
        };
        self.identity = with_retries("committing", || {
            let response: EndTxnResponse = self.coordinator.call(ApiKey::EndTxn, &request)?;
            Ok((response.error_code, (response.producer_id, response.producer_epoch)))
        })?;
        Ok(())
    }

    /// The template's records as the first batch of this epoch.
    fn batch(&self) -> Result<Bytes> {
        let mut builder = BatchBuilder::new(0).producer(self.identity.0, self.identity.1, 0).transactional();
        for record in self.template.batch.records(&mut Scratch::new())? {
            builder.append_view(&record?)?;
        }
        Ok(builder.build()?.to_bytes())
    }
}
