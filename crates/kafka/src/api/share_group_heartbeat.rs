//! ShareGroupHeartbeat: a member joins, stays in or leaves a share group, and receives its assignment (KIP-932).
use super::{Call, share};
use crate::errors::Failure;
use coordinators::groups::share::ShareHeartbeat;
use kafka_wire::ErrorCode;
use kafka_wire::messages::share_group_heartbeat::{Assignment, TopicPartitions};
use kafka_wire::messages::{ShareGroupHeartbeatRequest, ShareGroupHeartbeatResponse};
use security::authorizer::AclOperation;
use std::sync::Arc;

pub(super) async fn handle(
    call: &Call<'_>,
    request: ShareGroupHeartbeatRequest,
) -> ShareGroupHeartbeatResponse {
    beat(call, request).await.unwrap_or_else(|failure| ShareGroupHeartbeatResponse {
        error_code: failure.code,
        error_message: failure.message,
        ..Default::default()
    })
}

async fn beat(
    call: &Call<'_>,
    request: ShareGroupHeartbeatRequest,
) -> Result<ShareGroupHeartbeatResponse, Failure> {
    let group_id = share::group(call, AclOperation::Read, &request.group_id)?;
    let (permissions, names) = (call.permissions(), request.subscribed_topic_names.as_deref());
    if !names.unwrap_or_default().iter().all(|name| permissions.on_topic(AclOperation::Describe, name)) {
        return Err(ErrorCode::TOPIC_AUTHORIZATION_FAILED.into());
    }
    if let Some(reason) = flaw(&request) {
        return Err(Failure::new(ErrorCode::INVALID_REQUEST, reason));
    }
    let heartbeat = ShareHeartbeat {
        group_id,
        member_id: share::member(&request.member_id)?,
        epoch: request.member_epoch,
        rack: request.rack_id.as_deref().map(Arc::from),
        topics: names.map(|names| names.iter().map(|name| Arc::from(&**name)).collect()),
        client_id: call.client_id().into(),
        client_host: call.peer.host.clone(),
    };
    let reply = call.frontend.node.coordinators.groups().share_heartbeat(heartbeat).await;
    let reply = reply.map_err(|error| share::failure(error, &request.group_id))?;
    let assignment = reply.assignment.map(|assignment| {
        let topics = assignment.into_iter();
        let topics =
            topics.map(|(topic_id, all)| TopicPartitions { topic_id, partitions: all.into_iter().collect() });
        Assignment { topic_partitions: topics.collect() }
    });
    Ok(ShareGroupHeartbeatResponse {
        member_id: Some(request.member_id),
        member_epoch: reply.epoch,
        heartbeat_interval_ms: reply.interval_ms,
        assignment,
        ..Default::default()
    })
}

/// Why the request is invalid regardless of the group's state, if it is.
fn flaw(request: &ShareGroupHeartbeatRequest) -> Option<&'static str> {
    let names = request.subscribed_topic_names.as_deref().unwrap_or_default();
    match request.member_epoch {
        ..=-2 => Some("MemberEpoch is invalid."),
        0 if names.is_empty() => Some("SubscribedTopicNames must be set in first request."),
        _ if request.rack_id.as_deref() == Some("") => Some("RackId can't be empty."),
        _ if names.iter().any(|name| **name == *ensemble::ZNODES_TOPIC) => Some(
            "A share group cannot read __znodes, because znode ACLs filter the topic for each consumer; use a consumer group.",
        ),
        _ => None,
    }
}
