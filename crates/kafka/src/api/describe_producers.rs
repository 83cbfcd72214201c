//! DescribeProducers: a replica's producer state, which tools use to find hanging transactions (KIP-664).
use super::{Call, keep_first};
use crate::errors::Failure;
use broker::ProducerEntry;
use kafka_wire::ErrorCode;
use kafka_wire::messages::describe_producers::{PartitionResponse, ProducerState, TopicResponse};
use kafka_wire::messages::{DescribeProducersRequest, DescribeProducersResponse};
use security::authorizer::AclOperation;

pub(super) async fn handle(
    call: &Call<'_>,
    mut request: DescribeProducersRequest,
) -> DescribeProducersResponse {
    let permissions = call.permissions();
    // A partition takes four bytes in the request but lists all its producers in the response, so duplicates are dropped.
    keep_first(&mut request.topics, |topic| topic.name.clone());
    let topics = request.topics.into_iter().map(|mut topic| {
        keep_first(&mut topic.partition_indexes, |index| *index);
        let refusal = if controller::admin::validate_topic_name(&topic.name).is_err() {
            Err(ErrorCode::INVALID_TOPIC_EXCEPTION)
        } else if !permissions.on_topic(AclOperation::Read, &topic.name) {
            Err(ErrorCode::TOPIC_AUTHORIZATION_FAILED)
        } else {
            Ok(())
        };
        let producers =
            |index| refusal.and_then(|()| call.frontend.node.broker.producers_of(&topic.name, index));
        let partitions =
            topic.partition_indexes.iter().map(|index| partition(*index, producers(*index))).collect();
        TopicResponse { name: topic.name, partitions }
    });
    DescribeProducersResponse { topics: topics.collect(), ..Default::default() }
}

fn partition(
    partition_index: i32,
    producers: Result<Vec<(i64, ProducerEntry)>, ErrorCode>,
) -> PartitionResponse {
    match producers {
        Ok(producers) => {
            let active_producers = producers.into_iter().map(state).collect();
            PartitionResponse { partition_index, active_producers, ..Default::default() }
        }
        Err(code) => PartitionResponse {
            partition_index,
            error_code: code,
            error_message: Failure::from(code).message,
            active_producers: Vec::new(),
        },
    }
}

fn state((producer_id, entry): (i64, ProducerEntry)) -> ProducerState {
    ProducerState {
        producer_id,
        producer_epoch: entry.epoch.into(),
        last_sequence: entry.last_sequence(),
        last_timestamp: entry.last_timestamp,
        coordinator_epoch: entry.coordinator_epoch,
        current_txn_start_offset: entry.transaction_first_offset.unwrap_or(-1),
    }
}
