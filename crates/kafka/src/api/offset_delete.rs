//! OffsetDelete: deletes a group's committed offsets (KIP-496).
use super::{Call, topics};
use coordinators::groups::Groups;
use kafka_wire::messages::offset_delete::{OffsetDeleteResponsePartition, OffsetDeleteResponseTopic};
use kafka_wire::messages::{OffsetDeleteRequest, OffsetDeleteResponse};
use kafka_wire::{ErrorCode, Uuid};
use security::authorizer::AclOperation;
use std::sync::Arc;

pub(super) async fn handle(call: &Call<'_>, mut request: OffsetDeleteRequest) -> OffsetDeleteResponse {
    if !call.permissions().on_group(AclOperation::Delete, &request.group_id) {
        let error_code = ErrorCode::GROUP_AUTHORIZATION_FAILED;
        return OffsetDeleteResponse { error_code, ..Default::default() };
    }
    let closed = call
        .take_refused_topics(AclOperation::Read, &mut request.topics, |topic| (&topic.name, Uuid::nil()))
        .into_iter()
        .map(|topic| OffsetDeleteResponseTopic {
            partitions: topic
                .partitions
                .iter()
                .map(|partition| OffsetDeleteResponsePartition {
                    partition_index: partition.partition_index,
                    error_code: ErrorCode::TOPIC_AUTHORIZATION_FAILED,
                })
                .collect(),
            name: topic.name,
        });
    let delete = |groups, request| delete(call, groups, request);
    match call.destination().call_group(request.group_id.clone(), request, delete).await {
        Ok(mut response) => {
            if !response.error_code.is_error() {
                response.topics.extend(closed);
            }
            response
        }
        Err(error_code) => OffsetDeleteResponse { error_code, ..Default::default() },
    }
}

async fn delete(call: &Call<'_>, groups: &Groups, request: OffsetDeleteRequest) -> OffsetDeleteResponse {
    let view = call.view();
    let mut wanted = Vec::new();
    for topic in &request.topics {
        let name = topics::name(&view, &topic.name);
        wanted.extend(topic.partitions.iter().map(|partition| (name.clone(), partition.partition_index)));
    }
    let deleted = groups.delete_offsets(Arc::from(&*request.group_id), wanted).await;
    let mut errors = match deleted {
        Ok(errors) => errors.into_iter(),
        Err(error_code) => return OffsetDeleteResponse { error_code, ..Default::default() },
    };
    let topics = request.topics.into_iter().map(|topic| OffsetDeleteResponseTopic {
        partitions: topic
            .partitions
            .iter()
            .zip(&mut errors)
            .map(|(partition, error_code)| OffsetDeleteResponsePartition {
                partition_index: partition.partition_index,
                error_code,
            })
            .collect(),
        name: topic.name,
    });
    OffsetDeleteResponse { topics: topics.collect(), ..Default::default() }
}
