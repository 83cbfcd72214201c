//! AlterPartitionReassignments: starts and cancels partition reassignments (KIP-455, KIP-860).
use super::Call;
use super::create_topics::time_limit_ms;
use super::topics;
use crate::errors::Failure;
use controller::admin::WantedReassignment;
use kafka_wire::ErrorCode;
use kafka_wire::messages::alter_partition_reassignments::{
    ReassignablePartitionResponse, ReassignableTopicResponse,
};
use kafka_wire::messages::{AlterPartitionReassignmentsRequest, AlterPartitionReassignmentsResponse};

pub(super) async fn handle(
    call: &Call<'_>,
    request: AlterPartitionReassignmentsRequest,
) -> AlterPartitionReassignmentsResponse {
    if !request.loss_action_json.is_empty() {
        return match Box::pin(super::losses::resolve(call, &request)).await {
            Ok(report_json) => AlterPartitionReassignmentsResponse { report_json, ..Default::default() },
            Err(failure) => refused(call, request, failure),
        };
    }
    if !request.link_request_json.is_empty() {
        return match super::link::alter(call, &request).await {
            Ok(report_json) => AlterPartitionReassignmentsResponse { report_json, ..Default::default() },
            Err(failure) => refused(call, request, failure),
        };
    }
    if request.bucket_take_over != 0 {
        return match super::bucket::take_over(call, &request).await {
            Ok(report_json) => AlterPartitionReassignmentsResponse { report_json, ..Default::default() },
            Err(failure) => refused(call, request, failure),
        };
    }
    if request.balancer_action != 0 {
        return match super::balancer::apply(call, &request).await {
            Ok(()) => AlterPartitionReassignmentsResponse { is_action_applied: true, ..Default::default() },
            Err(failure) => refused(call, request, failure),
        };
    }
    let view = call.view();
    let wanted = request.topics.iter().flat_map(|topic| {
        let name = topics::name(&view, &topic.name);
        topic.partitions.iter().map(move |partition| WantedReassignment {
            topic: name.clone(),
            partition: partition.partition_index,
            replicas: partition.replicas.clone(),
        })
    });
    let may_change_factor = request.allow_replication_factor_change;
    let response = AlterPartitionReassignmentsResponse {
        allow_replication_factor_change: may_change_factor,
        ..Default::default()
    };
    let controller = &call.frontend.node.controller;
    let timeout_ms = time_limit_ms(request.timeout_ms);
    let altered =
        controller.alter_partition_reassignments(wanted.collect(), may_change_factor, timeout_ms).await;
    let mut results = match altered {
        Ok(results) => results.into_iter(),
        Err(error) => {
            let failure = Failure::from(error);
            return AlterPartitionReassignmentsResponse {
                error_code: failure.code,
                error_message: failure.message,
                ..response
            };
        }
    };
    // The results come in the order of the request.
    let responses = request.topics.into_iter().map(|topic| ReassignableTopicResponse {
        partitions: topic
            .partitions
            .iter()
            .zip(&mut results)
            .map(|(partition, result)| {
                // A plan for all topics may repeat the replicas of the znode log, which cannot be changed.
                let is_unchanged = (&*result.topic, result.partition) == (ensemble::ZNODES_TOPIC, 0)
                    && call.znodes_partition(&view).is_some_and(|it| Some(it.replicas) == partition.replicas);
                let failure = result.result.err().filter(|_| !is_unchanged).map(Failure::from);
                ReassignablePartitionResponse {
                    partition_index: partition.partition_index,
                    error_code: failure.as_ref().map_or(ErrorCode::NONE, |failure| failure.code),
                    error_message: failure.and_then(|failure| failure.message),
                }
            })
            .collect(),
        name: topic.name,
    });
    AlterPartitionReassignmentsResponse { responses: responses.collect(), ..response }
}

/// Reports the failure at the top level and for each partition, as Kafka does.
pub(super) fn refused(
    _: &Call<'_>,
    request: AlterPartitionReassignmentsRequest,
    failure: Failure,
) -> AlterPartitionReassignmentsResponse {
    let responses = request.topics.into_iter().map(|topic| ReassignableTopicResponse {
        partitions: topic
            .partitions
            .iter()
            .map(|partition| ReassignablePartitionResponse {
                partition_index: partition.partition_index,
                error_code: failure.code,
                error_message: failure.message.clone(),
            })
            .collect(),
        name: topic.name,
    });
    AlterPartitionReassignmentsResponse {
        responses: responses.collect(),
        error_code: failure.code,
        error_message: failure.message.clone(),
        ..Default::default()
    }
}
