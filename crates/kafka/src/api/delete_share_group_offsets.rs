//! DeleteShareGroupOffsets: deletes the state of an empty share group for some topics (KIP-932).
use super::{Call, keep_first, share};
use crate::errors::Failure;
use kafka_wire::messages::delete_share_group_offsets::DeleteShareGroupOffsetsResponseTopic as Topic;
use kafka_wire::messages::{DeleteShareGroupOffsetsRequest, DeleteShareGroupOffsetsResponse};
use kafka_wire::{ErrorCode, Str, Uuid};
use security::authorizer::AclOperation;

pub(super) async fn handle(
    call: &Call<'_>,
    request: DeleteShareGroupOffsetsRequest,
) -> DeleteShareGroupOffsetsResponse {
    match delete(call, request).await {
        Ok(responses) => DeleteShareGroupOffsetsResponse { responses, ..Default::default() },
        Err(Failure { code, message }) => {
            DeleteShareGroupOffsetsResponse { error_code: code, error_message: message, ..Default::default() }
        }
    }
}

async fn delete(call: &Call<'_>, mut request: DeleteShareGroupOffsetsRequest) -> Result<Vec<Topic>, Failure> {
    let group = share::group(call, AclOperation::Delete, &request.group_id)?;
    keep_first(&mut request.topics, |topic| topic.topic_name.clone());
    let (view, permissions) = (call.view(), call.permissions());
    let find = |name: &Str| match permissions.on_topic(AclOperation::Read, name) {
        true => view.topic(name).map(|topic| topic.id).ok_or(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION),
        false => Err(ErrorCode::TOPIC_AUTHORIZATION_FAILED),
    };
    let topics: Vec<(Result<Uuid, ErrorCode>, Str)> =
        request.topics.into_iter().map(|topic| (find(&topic.topic_name), topic.topic_name)).collect();
    let ids: std::collections::BTreeSet<Uuid> = topics.iter().filter_map(|(id, _)| id.ok()).collect();
    let mut outcomes = Default::default();
    if !ids.is_empty() || topics.is_empty() {
        let deleted = call.frontend.node.coordinators.groups().delete_share_offsets(&group, &ids).await;
        outcomes = deleted.map_err(|error| share::failure(error, &group))?;
    }
    let topics = topics.into_iter().map(|(id, topic_name)| {
        let (error_code, error_message) = match id.map(|id| outcomes.get(&id)) {
            Ok(None) => (
                ErrorCode::UNKNOWN_TOPIC_OR_PARTITION,
                Some("There is no offset information to delete.".into()),
            ),
            Ok(Some(&error)) | Err(error) => (error, share::message(error)),
        };
        Topic { topic_name, topic_id: id.unwrap_or_default(), error_code, error_message }
    });
    Ok(topics.collect())
}
