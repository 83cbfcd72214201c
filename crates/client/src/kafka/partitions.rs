//! Partition reassignments (KIP-455) and leader elections (KIP-460).
use super::{BrokerClient, check};
use crate::Error;
use kafka_wire::ErrorCode;
use kafka_wire::messages::alter_partition_reassignments::{ReassignablePartition, ReassignableTopic};
use kafka_wire::messages::elect_leaders::TopicPartitions;
use kafka_wire::messages::list_partition_reassignments::OngoingPartitionReassignment;
use kafka_wire::messages::{
    AlterPartitionReassignmentsRequest, ElectLeadersRequest, ListPartitionReassignmentsRequest,
};
use std::collections::BTreeMap;

impl BrokerClient<'_> {
    /// The reassignments in progress, by topic and partition.
    pub async fn reassignments(
        &self,
    ) -> Result<BTreeMap<(String, i32), OngoingPartitionReassignment>, Error> {
        let request = ListPartitionReassignmentsRequest {
            timeout_ms: self.kafka.timeout_ms(),
            topics: None,
            ..Default::default()
        };
        let response = self.call(&request).await?;
        check(response.error_code, response.error_message.as_ref(), "reassignments")?;
        let all = response.topics.into_iter().flat_map(|topic| {
            topic.partitions.into_iter().map(move |it| ((topic.name.to_string(), it.partition_index), it))
        });
        Ok(all.collect())
    }

    /// Starts to move partitions to these replicas. `None` cancels a reassignment. After an error, some may have started.
    pub async fn reassign(
        &self,
        topic: &str,
        targets: &BTreeMap<i32, Option<Vec<i32>>>,
    ) -> Result<(), Error> {
        let partitions = targets.iter().map(|(index, replicas)| ReassignablePartition {
            partition_index: *index,
            replicas: replicas.clone(),
        });
        let request = AlterPartitionReassignmentsRequest {
            timeout_ms: self.kafka.timeout_ms(),
            topics: vec![ReassignableTopic { name: topic.into(), partitions: partitions.collect() }],
            ..Default::default()
        };
        let response = self.call(&request).await?;
        check(response.error_code, response.error_message.as_ref(), format_args!("topic {topic}"))?;
        response.responses.iter().flat_map(|it| &it.partitions).try_for_each(|it| {
            check(
                it.error_code,
                it.error_message.as_ref(),
                format_args!("partition {topic}-{}", it.partition_index),
            )
        })
    }

    /// Elects the preferred leaders or, if `is_unclean`, any live replica. Returns the error of each partition that failed.
    pub async fn elect_leaders(
        &self,
        topic: &str,
        partitions: &[i32],
        is_unclean: bool,
    ) -> Result<Vec<Error>, Error> {
        let request = ElectLeadersRequest {
            election_type: is_unclean.into(),
            topic_partitions: Some(vec![TopicPartitions {
                topic: topic.into(),
                partitions: partitions.to_vec(),
            }]),
            timeout_ms: self.kafka.timeout_ms(),
        };
        let response = self.call(&request).await?;
        check(response.error_code, None, format_args!("topic {topic}"))?;
        let results = response.replica_election_results.iter().flat_map(|it| &it.partition_result);
        let errors = results.filter(|it| it.error_code != ErrorCode::ELECTION_NOT_NEEDED).filter_map(|it| {
            check(
                it.error_code,
                it.error_message.as_ref(),
                format_args!("partition {topic}-{}", it.partition_id),
            )
            .err()
        });
        Ok(errors.collect())
    }
}
