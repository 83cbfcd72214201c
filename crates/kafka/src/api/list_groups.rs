//! ListGroups: the groups that this broker coordinates.
use super::Call;
use coordinators::groups::Groups;
use kafka_wire::messages::list_groups::ListedGroup;
use kafka_wire::messages::{ListGroupsRequest, ListGroupsResponse};
use kafka_wire::{ErrorCode, Str};
use security::authorizer::AclOperation;

pub(super) async fn handle(call: &Call<'_>, request: ListGroupsRequest) -> ListGroupsResponse {
    match call.destination().list_groups(&request, |groups| list(groups, &request)).await {
        Err(error_code) => ListGroupsResponse { error_code, ..Default::default() },
        Ok(mut groups) => {
            let permissions = call.permissions().without_denial_log();
            if !permissions.on_cluster(AclOperation::Describe) {
                groups.retain(|group| permissions.on_group(AclOperation::Describe, &group.group_id));
            }
            ListGroupsResponse { groups, ..Default::default() }
        }
    }
}

fn list(groups: &Groups, request: &ListGroupsRequest) -> Result<Vec<ListedGroup>, ErrorCode> {
    let names = |names: &[Str]| names.iter().map(Str::to_string).collect::<Vec<_>>();
    let groups = groups.list(&names(&request.states_filter), &names(&request.types_filter))?;
    let groups = groups.into_iter().map(|group| ListedGroup {
        group_id: Str::from(&*group.group_id),
        protocol_type: Str::from(&*group.protocol_type),
        group_state: Str::from_static(group.state),
        group_type: Str::from_static(group.group_type),
    });
    Ok(groups.collect())
}
