//! Single requests to one broker, for callers that route by themselves and prefer a partial result to a retry.
//!
//! This file has the requests about partitions. The others are next to the retrying methods of [`Kafka`] that use them.
use super::cluster::{cluster_of, metadata_request};
use super::list_offsets::{self, Offsets};
use super::{Call, Cluster, Isolation, Kafka, Sizes, Topic, check, only};
use crate::Error;
use kafka_wire::Bytes;
use kafka_wire::messages::describe_log_dirs::DescribableLogDirTopic;
use kafka_wire::messages::fetch::{FetchPartition, FetchTopic, PartitionData};
use kafka_wire::messages::produce::{PartitionProduceData, TopicProduceData};
use kafka_wire::messages::{DescribeLogDirsRequest, FetchRequest, ProduceRequest};
use net::Address;

/// The last Fetch version in which a leader does not redirect consumers to a follower.
const FETCH_FROM_LEADER: i16 = 10;

/// A client of one broker. Each method fails if the broker is unreachable or rejects the request.
#[derive(Debug)]
pub struct BrokerClient<'a> {
    pub(super) kafka: &'a Kafka,
    pub(super) address: Address,
}

impl BrokerClient<'_> {
    pub(super) async fn call<C: Call>(&self, request: &C) -> Result<C::Reply, Error> {
        self.kafka.call(&self.address, request).await
    }

    /// The cluster with these topics, or with all. A missing or forbidden topic has no partitions.
    pub async fn cluster(&self, topics: Option<&[&str]>) -> Result<Cluster, Error> {
        cluster_of(self.call(&metadata_request(topics, false)).await?, false)
    }

    /// One topic, which must exist.
    pub async fn topic(&self, name: &str) -> Result<Topic, Error> {
        only(cluster_of(self.call(&metadata_request(Some(&[name]), false)).await?, true)?.topics, name)
    }

    /// The offsets at `timestamp` of those `partitions` that the broker leads. They must be grouped by topic.
    pub async fn offsets(&self, partitions: &[(&str, i32)], timestamp: i64) -> Result<Offsets, Error> {
        let (request, mut offsets) =
            (list_offsets::request(partitions.iter().copied(), timestamp), Offsets::default());
        offsets.take(self.call(&request).await?);
        Ok(offsets)
    }

    /// The sizes in bytes of the broker's replicas of `partitions`, which must be grouped by topic.
    pub async fn replica_sizes(&self, partitions: &[(&str, i32)]) -> Result<Sizes, Error> {
        let topics = partitions.chunk_by(|one, other| one.0 == other.0).map(|same| DescribableLogDirTopic {
            topic: same[0].0.into(),
            partitions: same.iter().map(|(_, partition)| *partition).collect(),
        });
        let request = DescribeLogDirsRequest {
            topics: Some(topics.collect()),
            include_remote_logs: true,
            ..Default::default()
        };
        Ok(Sizes::new(self.call(&request).await?))
    }

    /// About `max_bytes` of record batches from `offset` on, and at least one. It does not wait for new records.
    pub async fn fetch(
        &self,
        topic: &str,
        partition: i32,
        offset: i64,
        max_bytes: i32,
    ) -> Result<Bytes, Error> {
        let data = self.fetch_partition(topic, partition, offset, max_bytes, Isolation::Uncommitted).await?;
        Ok(data.records.unwrap_or_default().to_bytes())
    }

    pub(super) async fn fetch_partition(
        &self,
        topic: &str,
        partition: i32,
        offset: i64,
        max_bytes: i32,
        isolation: Isolation,
    ) -> Result<PartitionData, Error> {
        let partitions = vec![FetchPartition {
            partition,
            fetch_offset: offset,
            partition_max_bytes: max_bytes,
            ..Default::default()
        }];
        let topics = vec![FetchTopic { topic: topic.into(), partitions, ..Default::default() }];
        let request =
            FetchRequest { max_bytes, isolation_level: isolation as i8, topics, ..Default::default() };
        let response = self.kafka.call_version(&self.address, &request, FETCH_FROM_LEADER).await?;
        check(response.error_code, None, topic)?;
        // A throttled response has no partitions.
        let data = response.responses.into_iter().flat_map(|it| it.partitions).next().unwrap_or_default();
        check(data.error_code, None, topic).map(|()| data)
    }

    /// Appends one record batch with `acks=all` and returns its base offset.
    pub async fn produce(&self, topic: &str, partition: i32, batch: Bytes) -> Result<i64, Error> {
        let partition_data = vec![PartitionProduceData { index: partition, records: Some(batch) }];
        let topic_data = vec![TopicProduceData { name: topic.into(), partition_data, ..Default::default() }];
        let request = ProduceRequest {
            transactional_id: None,
            acks: -1,
            timeout_ms: self.kafka.timeout_ms(),
            topic_data,
        };
        let result = only(only(self.call(&request).await?.responses, topic)?.partition_responses, topic)?;
        check(result.error_code, result.error_message.as_ref(), topic).map(|()| result.base_offset)
    }
}
