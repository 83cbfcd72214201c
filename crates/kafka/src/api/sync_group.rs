//! SyncGroup: the group leader submits the assignment, and each member receives its part.
use super::Call;
use coordinators::groups::Groups;
use coordinators::groups::api::SyncRequest;
use kafka_wire::messages::{SyncGroupRequest, SyncGroupResponse};
use kafka_wire::{ErrorCode, Str};
use security::authorizer::AclOperation;
use std::sync::Arc;

/// The first version in which the member must send the protocol type and name (KIP-559).
const PROTOCOL_SINCE: i16 = 5;

pub(super) async fn handle(call: &Call<'_>, request: SyncGroupRequest) -> SyncGroupResponse {
    let names_protocol = request.protocol_type.is_some() && request.protocol_name.is_some();
    if call.version >= PROTOCOL_SINCE && !names_protocol {
        return SyncGroupResponse {
            error_code: ErrorCode::INCONSISTENT_GROUP_PROTOCOL,
            ..Default::default()
        };
    }
    if !call.permissions().on_group(AclOperation::Read, &request.group_id) {
        let error_code = ErrorCode::GROUP_AUTHORIZATION_FAILED;
        return SyncGroupResponse { error_code, ..Default::default() };
    }
    let synced = call.destination().call_group(request.group_id.clone(), request, sync);
    synced.await.unwrap_or_else(|error_code| SyncGroupResponse { error_code, ..Default::default() })
}

async fn sync(groups: &Groups, request: SyncGroupRequest) -> SyncGroupResponse {
    let reply = groups.sync(to_domain(request)).await;
    let text = |text: Arc<str>| Str::from(&*text);
    SyncGroupResponse {
        error_code: reply.error,
        protocol_type: reply.protocol_type.map(text),
        protocol_name: reply.protocol_name.map(text),
        assignment: reply.assignment,
        ..Default::default()
    }
}

fn to_domain(request: SyncGroupRequest) -> SyncRequest {
    SyncRequest {
        group_id: Arc::from(&*request.group_id),
        generation: request.generation_id,
        member_id: Arc::from(&*request.member_id),
        instance_id: request.group_instance_id.as_deref().map(Arc::from),
        protocol_type: request.protocol_type.as_deref().map(Arc::from),
        protocol_name: request.protocol_name.as_deref().map(Arc::from),
        assignments: request
            .assignments
            .into_iter()
            .map(|assignment| (Arc::from(&*assignment.member_id), assignment.assignment))
            .collect(),
    }
}
