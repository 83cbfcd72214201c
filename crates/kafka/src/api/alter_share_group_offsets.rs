//! AlterShareGroupOffsets: resets the start offsets of an empty share group (KIP-932).
use super::{Call, share};
use crate::errors::Failure;
use controller::RequestKind;
use kafka_wire::messages::alter_share_group_offsets::{
    AlterShareGroupOffsetsRequestPartition as Wanted, AlterShareGroupOffsetsResponsePartition as Partition,
    AlterShareGroupOffsetsResponseTopic as Topic,
};
use kafka_wire::messages::{AlterShareGroupOffsetsRequest, AlterShareGroupOffsetsResponse};
use kafka_wire::{ErrorCode, Uuid};
use security::authorizer::AclOperation;
use std::collections::BTreeMap;

pub(super) async fn handle(
    call: &Call<'_>,
    request: AlterShareGroupOffsetsRequest,
) -> AlterShareGroupOffsetsResponse {
    match alter(call, request).await {
        Ok(responses) => AlterShareGroupOffsetsResponse { responses, ..Default::default() },
        Err(Failure { code, message }) => {
            AlterShareGroupOffsetsResponse { error_code: code, error_message: message, ..Default::default() }
        }
    }
}

async fn alter(call: &Call<'_>, request: AlterShareGroupOffsetsRequest) -> Result<Vec<Topic>, Failure> {
    let group = share::group(call, AclOperation::Read, &request.group_id)?;
    let (view, permissions) = (call.view(), call.permissions());
    let (mut topics, mut starts) = (Vec::new(), BTreeMap::new());
    for topic in request.topics {
        let known = match permissions.on_topic(AclOperation::Read, &topic.topic_name) {
            true => view.topic(&topic.topic_name).ok_or(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION),
            false => Err(ErrorCode::TOPIC_AUTHORIZATION_FAILED),
        };
        let partitions = topic.partitions.iter().map(|&Wanted { partition_index, start_offset }| {
            let error_code = match known {
                Err(error) => error,
                Ok(known) if known.partition(partition_index).is_none() => {
                    ErrorCode::UNKNOWN_TOPIC_OR_PARTITION
                }
                Ok(_) if !(0..i64::MAX).contains(&start_offset) => ErrorCode::OFFSET_OUT_OF_RANGE,
                Ok(known) => {
                    starts.insert((known.id, partition_index), start_offset);
                    ErrorCode::NONE
                }
            };
            Partition { partition_index, error_code, error_message: None }
        });
        let topic_id = known.map_or(Uuid::nil(), |known| known.id);
        topics.push(Topic { partitions: partitions.collect(), topic_name: topic.topic_name, topic_id });
    }
    let mut outcomes = BTreeMap::new();
    if !starts.is_empty() {
        let named: Vec<_> =
            starts.keys().filter_map(|id| Some((*id, &view.topic_by_id(id.0)?.name))).collect();
        let checked: Vec<_> = named.iter().map(|(id, name)| (*name, id.0)).collect();
        let check = call.frontend.node.controller.check_topics(RequestKind::Write, checked);
        let altered = call.frontend.node.coordinators.groups().alter_share_offsets(&group, &starts).await;
        outcomes = altered.map_err(|error| share::failure(error, &group))?;
        // The client may have meant a successor that is not in the view yet.
        for position in check.deleted().await {
            outcomes.insert(named[position].0, ErrorCode::UNKNOWN_TOPIC_OR_PARTITION);
        }
    }
    for topic in &mut topics {
        for partition in &mut topic.partitions {
            let outcome = outcomes.get(&(topic.topic_id, partition.partition_index));
            partition.error_code =
                *outcome.filter(|_| !partition.error_code.is_error()).unwrap_or(&partition.error_code);
            partition.error_message = share::message(partition.error_code);
        }
    }
    Ok(topics)
}
