//! DeleteGroups: deletes empty groups (KIP-229).
use super::Call;
use kafka_wire::messages::delete_groups::DeletableGroupResult;
use kafka_wire::messages::{DeleteGroupsRequest, DeleteGroupsResponse};
use kafka_wire::{ErrorCode, Str};
use security::authorizer::AclOperation;

pub(super) async fn handle(call: &Call<'_>, mut request: DeleteGroupsRequest) -> DeleteGroupsResponse {
    let refused = call.permissions().take_refused(&mut request.groups_names, |permissions, id| {
        permissions.on_group(AclOperation::Delete, id)
    });
    let errors = call.destination().delete_groups(&request.groups_names).await;
    let refused = refused.into_iter().map(|id| (id, ErrorCode::GROUP_AUTHORIZATION_FAILED));
    let result = |(group_id, error_code): (Str, _)| DeletableGroupResult { group_id, error_code };
    DeleteGroupsResponse {
        results: request.groups_names.into_iter().zip(errors).chain(refused).map(result).collect(),
        ..Default::default()
    }
}
