//! Heartbeat: keeps the session of a classic group member alive.
use super::Call;
use kafka_wire::ErrorCode;
use kafka_wire::messages::{HeartbeatRequest, HeartbeatResponse};
use security::authorizer::AclOperation;
use std::sync::Arc;

pub(super) async fn handle(call: &Call<'_>, request: HeartbeatRequest) -> HeartbeatResponse {
    if !call.permissions().on_group(AclOperation::Read, &request.group_id) {
        let error_code = ErrorCode::GROUP_AUTHORIZATION_FAILED;
        return HeartbeatResponse { error_code, ..Default::default() };
    }
    let response = call.destination().call_group(request.group_id.clone(), request, |groups, request| {
        let error_code = groups.heartbeat(&coordinators::groups::api::HeartbeatRequest {
            group_id: Arc::from(&*request.group_id),
            generation: request.generation_id,
            member_id: Arc::from(&*request.member_id),
            instance_id: request.group_instance_id.as_deref().map(Arc::from),
        });
        std::future::ready(HeartbeatResponse { error_code, ..Default::default() })
    });
    response.await.unwrap_or_else(|error_code| HeartbeatResponse { error_code, ..Default::default() })
}
