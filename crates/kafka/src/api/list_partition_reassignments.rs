//! ListPartitionReassignments: the reassignments in progress (KIP-455).
use super::{Call, topics};
use crate::errors::Failure;
use controller::admin::OngoingReassignment;
use kafka_wire::Str;
use kafka_wire::messages::list_partition_reassignments::{
    OngoingPartitionReassignment, OngoingTopicReassignment,
};
use kafka_wire::messages::{ListPartitionReassignmentsRequest, ListPartitionReassignmentsResponse};
use std::sync::Arc;

pub(super) async fn handle(
    call: &Call<'_>,
    request: ListPartitionReassignmentsRequest,
) -> ListPartitionReassignmentsResponse {
    if request.include_losses {
        return match super::losses::list(call).await {
            Ok(report_json) => ListPartitionReassignmentsResponse { report_json, ..Default::default() },
            Err(failure) => refused(call, request, failure),
        };
    }
    if request.include_link_status {
        return match super::link::status(call).await {
            Ok(report_json) => ListPartitionReassignmentsResponse { report_json, ..Default::default() },
            Err(failure) => refused(call, request, failure),
        };
    }
    if request.balancer_query != 0 {
        return match super::balancer::query(call, &request).await {
            Ok(report_json) => ListPartitionReassignmentsResponse { report_json, ..Default::default() },
            Err(failure) => refused(call, request, failure),
        };
    }
    let view = call.view();
    let wanted: Option<Vec<(Arc<str>, Vec<i32>)>> = request.topics.map(|wanted| {
        let topics = wanted.into_iter();
        topics.map(|topic| (topics::name(&view, &topic.name), topic.partition_indexes)).collect()
    });
    let ongoing = call.frontend.node.controller.list_partition_reassignments(wanted.as_deref());
    let items = ongoing.into_iter().map(|one: OngoingReassignment| {
        let partition = OngoingPartitionReassignment {
            partition_index: one.partition,
            replicas: one.replicas,
            adding_replicas: one.adding,
            removing_replicas: one.removing,
        };
        (one.topic, partition)
    });
    let topics = topics::group(items, |topic: Arc<str>, partitions| OngoingTopicReassignment {
        name: Str::from(&*topic),
        partitions,
    });
    ListPartitionReassignmentsResponse { topics, ..Default::default() }
}

pub(super) fn refused(
    _: &Call<'_>,
    _: ListPartitionReassignmentsRequest,
    failure: Failure,
) -> ListPartitionReassignmentsResponse {
    ListPartitionReassignmentsResponse {
        error_code: failure.code,
        error_message: failure.message,
        ..Default::default()
    }
}
