//! Writes records to one topic, as an idempotent producer with `acks=all`.
//!
//! Invariants: a key goes to the partition that Kafka's Java producer chooses; a batch that is sent again is written once; the records of a
//! partition keep their order.
use super::{Cluster, Kafka, check, only};
use crate::Error;
use base::{Clock as _, Random as _, SystemClock, SystemRandom};
use futures_util::future::join_all;
use kafka_wire::messages::produce::{PartitionProduceData, TopicProduceData};
use kafka_wire::messages::{InitProducerIdRequest, ProduceRequest};
use kafka_wire::{Bytes, ErrorCode};
use log::header::increment_sequence;
use log::{BatchBuilder, Compression, RecordHeader};
use net::Address;
use std::collections::BTreeMap;

/// The number of lookups of a topic that a broker may be auto-creating for this producer.
const NEW_TOPIC_ATTEMPTS: u32 = 8;

/// A record to be written.
#[derive(Clone, Debug, Default)]
pub struct Record {
    /// Its partition; without one the key decides.
    pub partition: Option<i32>,
    pub key: Option<Bytes>,
    /// The value; none is a tombstone.
    pub value: Option<Bytes>,
    /// The keys and values of the headers.
    pub headers: Vec<(Bytes, Option<Bytes>)>,
    /// The Unix time in milliseconds; by default, the time of sending.
    pub timestamp: Option<i64>,
}

/// Writes to one topic.
#[derive(Debug)]
pub struct Writer {
    kafka: Kafka,
    topic: String,
    compression: Compression,
    cluster: Cluster,
    producer: (i64, i16),
    sequences: BTreeMap<i32, i32>,
    /// The round-robin counter for records without a key.
    turn: u32,
    written: u64,
}

/// The records for one partition, and how far they have come.
struct Share<'a> {
    partition: i32,
    records: Vec<&'a Record>,
    written: usize,
}

impl Writer {
    /// A writer to a topic, which is created if the cluster does that for producers.
    pub async fn open(kafka: &Kafka, topic: &str, compression: Compression) -> Result<Writer, Error> {
        let mut looks = 0;
        let cluster = loop {
            looks += 1;
            match kafka.with_retries(|| async { kafka.fetch_metadata(Some(&[topic]), true).await }).await {
                Err(Error::Missing(_)) if looks < NEW_TOPIC_ATTEMPTS => {
                    tokio::time::sleep(super::PAUSE_MAX / 2).await
                }
                found => break found?,
            }
        };
        let producer = kafka.with_retries(|| async {
            let given = kafka.call_any(&InitProducerIdRequest::default()).await?;
            check(given.error_code, None, format_args!("a producer for the topic {topic}"))?;
            Ok((given.producer_id, given.producer_epoch))
        });
        Ok(Writer {
            producer: producer.await?,
            kafka: kafka.clone(),
            topic: topic.to_owned(),
            compression,
            cluster,
            sequences: BTreeMap::new(),
            turn: SystemRandom.u64() as u32,
            written: 0,
        })
    }

    /// The number of partitions of the topic, at least 1.
    pub fn partition_count(&self) -> u32 {
        let count = self.cluster.topic(&self.topic).map_or(1, |topic| topic.partitions.len());
        u32::try_from(count).unwrap_or(u32::MAX).max(1)
    }

    /// How many records are acknowledged.
    pub fn written(&self) -> u64 {
        self.written
    }

    /// Writes records, one batch for each partition if the topic takes that. Those without a key stay together.
    ///
    /// # Errors
    /// Some records were rejected or not acknowledged in time. The writer is then unusable, except for [`Writer::written`].
    pub async fn write(&mut self, records: &[Record]) -> Result<(), Error> {
        let count = self.partition_count();
        self.turn = self.turn.wrapping_add(1);
        let mut by_partition: BTreeMap<i32, Vec<&Record>> = BTreeMap::new();
        for record in records {
            let chosen = || record.key.as_ref().map_or(self.turn % count, |key| partition_of(key, count));
            by_partition.entry(record.partition.unwrap_or_else(|| chosen() as i32)).or_default().push(record);
        }
        let mut by_leader: BTreeMap<Option<&Address>, Vec<Share<'_>>> = BTreeMap::new();
        for (partition, records) in by_partition {
            let leader = self.cluster.leader(&self.topic, partition).ok();
            by_leader.entry(leader).or_default().push(Share { partition, records, written: 0 });
        }
        let mut batches: Vec<Vec<Share<'_>>> = by_leader.into_values().collect();
        let ended = join_all(batches.iter_mut().map(|shares| self.write_shares(shares))).await;
        for share in batches.iter().flatten() {
            self.sequences.insert(share.partition, self.sequence(share));
            self.written += share.written as u64;
        }
        for newer in ended {
            if let Some(newer) = newer? {
                self.cluster = newer;
            }
        }
        Ok(())
    }

    /// The sequence number of the next record of a share.
    fn sequence(&self, share: &Share<'_>) -> i32 {
        let first = self.sequences.get(&share.partition).copied().unwrap_or(0);
        increment_sequence(first, i32::try_from(share.written).unwrap_or(i32::MAX))
    }

    /// Writes what goes to one leader. Gives the cluster if it has changed.
    async fn write_shares(&self, shares: &mut [Share<'_>]) -> Result<Option<Cluster>, Error> {
        let mut newer = None;
        for share in shares {
            let mut most = share.records.len();
            while share.written < share.records.len() {
                let count = most.min(share.records.len() - share.written);
                let request = self.request(share, count)?;
                match self.deliver(share.partition, &request, &mut newer).await {
                    Ok(()) => share.written += count,
                    Err(Error::Kafka { code: ErrorCode::MESSAGE_TOO_LARGE, .. }) if count > 1 => {
                        most = count / 2
                    }
                    Err(error) => return Err(error),
                }
            }
        }
        Ok(newer)
    }

    async fn deliver(
        &self,
        partition: i32,
        request: &ProduceRequest,
        newer: &mut Option<Cluster>,
    ) -> Result<(), Error> {
        match self.produce(newer.as_ref().unwrap_or(&self.cluster), partition, request).await {
            Err(error) if error.is_retriable() => {}
            ended => return ended,
        }
        let again = self.kafka.with_retries(|| async {
            let cluster = self.kafka.fetch_metadata(Some(&[&self.topic]), false).await?;
            self.produce(&cluster, partition, request).await.map(|()| cluster)
        });
        *newer = Some(again.await?);
        Ok(())
    }

    async fn produce(
        &self,
        cluster: &Cluster,
        partition: i32,
        request: &ProduceRequest,
    ) -> Result<(), Error> {
        let subject = format!("partition {}-{partition}", self.topic);
        let response = self.kafka.call(cluster.leader(&self.topic, partition)?, request).await?;
        let response = only(only(response.responses, &subject)?.partition_responses, &subject)?;
        let of_record = response.record_errors.iter().find_map(|it| it.batch_index_error_message.as_ref());
        check(response.error_code, of_record.or(response.error_message.as_ref()), &subject)
    }

    /// The request for the next `count` records of a share.
    fn request(&self, share: &Share<'_>, count: usize) -> Result<ProduceRequest, Error> {
        let unfit = |error| Error::Settings(format!("the records cannot be sent: {error}"));
        let (id, epoch) = self.producer;
        let mut batch =
            BatchBuilder::new(0).compression(self.compression).producer(id, epoch, self.sequence(share));
        let now = SystemClock::new().wall_ms();
        for record in &share.records[share.written..][..count] {
            let headers = record.headers.iter();
            let headers: Vec<_> =
                headers.map(|(key, value)| RecordHeader { key, value: value.as_deref() }).collect();
            batch
                .append(
                    record.timestamp.unwrap_or(now),
                    record.key.as_deref(),
                    record.value.as_deref(),
                    &headers,
                )
                .map_err(unfit)?;
        }
        let records = Some(batch.build().map_err(unfit)?.to_bytes());
        Ok(ProduceRequest {
            acks: -1,
            timeout_ms: self.kafka.timeout_ms(),
            topic_data: vec![TopicProduceData {
                name: (&self.topic).into(),
                partition_data: vec![PartitionProduceData { index: share.partition, records }],
                ..Default::default()
            }],
            ..Default::default()
        })
    }
}

/// Which of `count` partitions Kafka's Java producer chooses for a key.
pub fn partition_of(key: &[u8], count: u32) -> u32 {
    (murmur2(key) & 0x7fff_ffff) % count.max(1)
}

/// MurmurHash2 of 32 bits, with the seed of Kafka's producers.
fn murmur2(key: &[u8]) -> u32 {
    const FACTOR: u32 = 0x5bd1_e995;
    let (words, rest) = key.as_chunks::<4>();
    let mut hash = 0x9747_b28c ^ key.len() as u32;
    for word in words {
        let mixed = u32::from_le_bytes(*word).wrapping_mul(FACTOR);
        hash = hash.wrapping_mul(FACTOR) ^ (mixed ^ (mixed >> 24)).wrapping_mul(FACTOR);
    }
    if !rest.is_empty() {
        let last = rest.iter().rev().fold(0, |word, byte| (word << 8) | u32::from(*byte));
        hash = (hash ^ last).wrapping_mul(FACTOR);
    }
    hash = (hash ^ (hash >> 13)).wrapping_mul(FACTOR);
    hash ^ (hash >> 15)
}

#[cfg(test)]
mod tests {
    #[test]
    fn keys_hash_as_in_kafkas_producers() {
        // As kafka-python computes them.
        for (key, hash) in [
            ("", 0x106e_08d9),
            ("a", 0xa2d0_b27c),
            ("ab", 0x12d8_262a),
            ("abc", 0x1c94_221b),
            ("abcd", 0xb11a_b5f4),
            ("größer als", 0x528e_56b1),
        ] {
            assert_eq!(super::murmur2(key.as_bytes()), hash, "{key}");
        }
    }
}
