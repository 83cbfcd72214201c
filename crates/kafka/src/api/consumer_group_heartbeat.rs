//! ConsumerGroupHeartbeat: a member joins, stays in or leaves a consumer group, and receives its assignment (KIP-848).
use super::Call;
use crate::errors::Failure;
use coordinators::groups::Client;
use kafka_wire::ErrorCode;
use kafka_wire::messages::{ConsumerGroupHeartbeatRequest, ConsumerGroupHeartbeatResponse};
use security::authorizer::AclOperation;

/// The first version in which members choose their own ids (KIP-1082).
const OWN_ID_SINCE: i16 = 1;
/// The first version with regular expressions.
const PATTERNS_SINCE: i16 = 1;

pub(super) async fn handle(
    call: &Call<'_>,
    request: ConsumerGroupHeartbeatRequest,
) -> ConsumerGroupHeartbeatResponse {
    beat(call, request).await.unwrap_or_else(|failure| ConsumerGroupHeartbeatResponse {
        error_code: failure.code,
        error_message: failure.message,
        ..Default::default()
    })
}

async fn beat(
    call: &Call<'_>,
    request: ConsumerGroupHeartbeatRequest,
) -> Result<ConsumerGroupHeartbeatResponse, Failure> {
    // The view comes first, so that the permissions are at least as recent.
    let view = call.view();
    let permissions = call.permissions();
    if !permissions.on_group(AclOperation::Read, &request.group_id) {
        return Err(ErrorCode::GROUP_AUTHORIZATION_FAILED.into());
    }
    if !request
        .subscribed_topic_names
        .iter()
        .flatten()
        .all(|name| permissions.on_topic(AclOperation::Describe, name))
    {
        return Err(ErrorCode::TOPIC_AUTHORIZATION_FAILED.into());
    }
    if call.version >= OWN_ID_SINCE && request.member_id.is_empty() {
        return Err(Failure::new(ErrorCode::INVALID_REQUEST, "MemberId can't be empty."));
    }
    let client = Client { id: call.client_id(), host: &call.peer.host };
    let permissions = permissions.without_denial_log();
    let may_describe = |name: &str| permissions.on_topic(AclOperation::Describe, name);
    let has_patterns = call.version >= PATTERNS_SINCE && permissions.are_limited();
    call.destination().consumer_heartbeat(request, client, (&view, has_patterns), may_describe).await
}
