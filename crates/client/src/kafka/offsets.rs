//! Looks up the start and end offsets of partitions, and offsets by time. Advances start offsets.
use super::{Kafka, check, list_offsets, only};
use crate::Error;
use futures_util::future::try_join_all;
use kafka_wire::ErrorCode;
use kafka_wire::messages::delete_records::{DeleteRecordsPartition, DeleteRecordsTopic};
use kafka_wire::messages::{DeleteRecordsRequest, ListOffsetsRequest};
use net::Address;
use std::collections::BTreeMap;

/// A position in a partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OffsetSpec {
    /// The first record that is kept.
    Start,
    /// After the last record.
    End,
    /// The first record of this time or a later one, in milliseconds since 1970; the end if there is none.
    Time(i64),
}

/// The isolation level.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Isolation {
    /// Every batch in the log, including markers.
    Uncommitted = 0,
    /// Excludes aborted batches, markers, and everything from the start of an open transaction.
    Committed = 1,
}

impl Kafka {
    /// The offsets of partitions of a topic at a moment, by partition.
    pub async fn offsets(
        &self,
        topic: &str,
        partitions: &[i32],
        moment: OffsetSpec,
        isolation: Isolation,
    ) -> Result<BTreeMap<i32, i64>, Error> {
        let at = |timestamp| {
            self.with_retries(move || self.query_leaders(topic, partitions, timestamp, isolation))
        };
        match moment {
            OffsetSpec::Start => at(-2).await,
            OffsetSpec::End => at(-1).await,
            OffsetSpec::Time(ms) => {
                // Query the end first, so that a record appended in between is not skipped.
                let mut offsets = at(-1).await?;
                offsets.extend(at(ms.max(0)).await?.into_iter().filter(|(_, offset)| *offset >= 0));
                Ok(offsets)
            }
        }
    }

    /// Deletes the records of a partition before an offset, and returns the new start offset.
    pub async fn delete_records(&self, topic: &str, partition: i32, offset: i64) -> Result<i64, Error> {
        let partitions = vec![DeleteRecordsPartition { partition_index: partition, offset }];
        let topics = vec![DeleteRecordsTopic { name: topic.into(), partitions }];
        let request = DeleteRecordsRequest { topics, timeout_ms: self.timeout_ms() };
        self.with_retries(|| async {
            let cluster = self.fetch_metadata(Some(&[topic]), false).await?;
            let response = self.call(cluster.leader(topic, partition)?, &request).await?;
            let result = only(only(response.topics, topic)?.partitions, topic)?;
            check(result.error_code, None, format_args!("partition {topic}-{partition}"))?;
            Ok(result.low_watermark)
        })
        .await
    }

    async fn query_leaders(
        &self,
        topic: &str,
        partitions: &[i32],
        timestamp: i64,
        isolation: Isolation,
    ) -> Result<BTreeMap<i32, i64>, Error> {
        let cluster = self.fetch_metadata(Some(&[topic]), false).await?;
        let mut shares: BTreeMap<&Address, Vec<_>> = BTreeMap::new();
        for &partition_index in partitions {
            shares.entry(cluster.leader(topic, partition_index)?).or_default().push((topic, partition_index));
        }
        let calls = shares.into_iter().map(|(leader, partitions)| async move {
            let request = ListOffsetsRequest {
                isolation_level: isolation as i8,
                ..list_offsets::request(partitions, timestamp)
            };
            self.call(leader, &request).await
        });
        let mut offsets = BTreeMap::new();
        let responses = try_join_all(calls).await?;
        for found in responses.into_iter().flat_map(|response| response.topics).flat_map(|it| it.partitions) {
            check(found.error_code, None, format_args!("partition {topic}-{}", found.partition_index))?;
            offsets.insert(found.partition_index, found.offset);
        }
        if let Some(index) = partitions.iter().find(|index| !offsets.contains_key(index)) {
            check(ErrorCode::UNKNOWN_SERVER_ERROR, None, format_args!("partition {topic}-{index}"))?;
        }
        Ok(offsets)
    }
}
