//! DescribeGroups: groups with their members.
use super::{Call, keep_first, operations};
use coordinators::groups::Groups;
use coordinators::groups::api::{DescribedGroup as Group, DescribedMember as Member};
use kafka_wire::messages::describe_groups::{DescribedGroup, DescribedGroupMember};
use kafka_wire::messages::{DescribeGroupsRequest, DescribeGroupsResponse};
use kafka_wire::{ErrorCode, Str};
use security::authorizer::AclOperation;
use std::sync::Arc;

/// The first version that returns GROUP_ID_NOT_FOUND. Earlier versions report an unknown group as `Dead`, without an error
/// (KIP-1043).
const NOT_FOUND_SINCE: i16 = 6;

pub(super) async fn handle(call: &Call<'_>, mut request: DescribeGroupsRequest) -> DescribeGroupsResponse {
    keep_first(&mut request.groups, Str::clone);
    let permissions = call.permissions();
    let refused = permissions
        .take_refused(&mut request.groups, |permissions, id| permissions.on_group(AclOperation::Describe, id))
        .into_iter()
        .map(|group_id| DescribedGroup {
            error_code: ErrorCode::GROUP_AUTHORIZATION_FAILED,
            group_id,
            ..Default::default()
        });
    let groups = describe(call, request.groups).await.into_iter().map(|mut group| {
        let is_shown = request.include_authorized_operations && !group.error_code.is_error();
        group.authorized_operations = operations::on_group(&permissions, is_shown, &group.group_id);
        group
    });
    DescribeGroupsResponse { groups: groups.chain(refused).collect(), ..Default::default() }
}

async fn describe(call: &Call<'_>, ids: Vec<Str>) -> Vec<DescribedGroup> {
    let mut described = Vec::with_capacity(ids.len());
    for group_id in ids {
        let request = DescribeGroupsRequest { groups: vec![group_id.clone()], ..Default::default() };
        let local = |groups: &Groups| Ok(to_wire(call.version, groups.describe_one(&Arc::from(&*group_id))));
        let group =
            call.destination().describe_group(&group_id, request, |mut it| it.groups.pop(), local).await;
        described.push(group.unwrap_or_else(|it| DescribedGroup {
            error_code: it.code,
            group_id,
            ..Default::default()
        }));
    }
    described
}

fn to_wire(version: i16, group: Group) -> DescribedGroup {
    let is_unknown = group.error == ErrorCode::GROUP_ID_NOT_FOUND;
    let error_code = if is_unknown && version < NOT_FOUND_SINCE { ErrorCode::NONE } else { group.error };
    let message = (is_unknown && version >= NOT_FOUND_SINCE)
        .then(|| Str::from(format!("Group {} not found.", group.group_id)));
    DescribedGroup {
        error_code,
        error_message: message,
        group_id: Str::from(&*group.group_id),
        group_state: Str::from_static(group.state),
        protocol_type: Str::from(&*group.protocol_type),
        protocol_data: Str::from(&*group.protocol),
        members: group.members.into_iter().map(member).collect(),
        ..Default::default()
    }
}

fn member(member: Member) -> DescribedGroupMember {
    DescribedGroupMember {
        member_id: Str::from(&*member.member_id),
        group_instance_id: member.instance_id.as_deref().map(Str::from),
        client_id: Str::from(&*member.client_id),
        client_host: Str::from(&*member.client_host),
        member_metadata: member.metadata,
        member_assignment: member.assignment,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn kafka_2_34_an_unknown_group_is_dead_or_not_found() {
        let group = Group {
            group_id: "g".into(),
            error: ErrorCode::GROUP_ID_NOT_FOUND,
            state: "Dead",
            protocol_type: "".into(),
            protocol: "".into(),
            members: Vec::new(),
        };
        let old = to_wire(5, group.clone());
        assert_eq!((old.error_code, &*old.group_state, old.error_message), (ErrorCode::NONE, "Dead", None));
        let new = to_wire(6, group);
        assert_eq!((new.error_code, &*new.group_state), (ErrorCode::GROUP_ID_NOT_FOUND, "Dead"));
        assert!(new.error_message.is_some());
    }
}
