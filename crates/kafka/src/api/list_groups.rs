//! ListGroups: the groups that this broker coordinates.
use super::Call;
use crate::link::{CoordinatorKind, Relay};
use kafka_wire::messages::list_groups::ListedGroup;
use kafka_wire::messages::{ListGroupsRequest, ListGroupsResponse};
use kafka_wire::{ErrorCode, Str};
use security::authorizer::AclOperation;

pub(super) async fn handle(call: &Call<'_>, request: ListGroupsRequest) -> ListGroupsResponse {
    let listed = match call.relay {
        Some(relay) => list_at_source(call, relay, request).await,
        None => list(call, request),
    };
    match listed {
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

fn list(call: &Call<'_>, request: ListGroupsRequest) -> Result<Vec<ListedGroup>, ErrorCode> {
    let names = |names: Vec<Str>| names.into_iter().map(String::from).collect::<Vec<_>>();
    let (states, types) = (names(request.states_filter), names(request.types_filter));
    let groups = call.frontend.node.coordinators.groups().list(&states, &types)?;
    let groups = groups.into_iter().map(|group| ListedGroup {
        group_id: Str::from(&*group.group_id),
        protocol_type: Str::from(&*group.protocol_type),
        group_state: Str::from_static(group.state),
        group_type: Str::from_static(group.group_type),
    });
    Ok(groups.collect())
}

async fn list_at_source(
    call: &Call<'_>,
    relay: &Relay<'_>,
    mut request: ListGroupsRequest,
) -> Result<Vec<ListedGroup>, ErrorCode> {
    // A source before Kafka 3.8 has no such filter, and only classic groups.
    let (types, mut groups) = (std::mem::take(&mut request.types_filter), Vec::new());
    for response in relay.call_all(call.version, request).await.map_err(|failure| failure.code)? {
        if response.error_code.is_error() {
            return Err(response.error_code);
        }
        groups.extend(response.groups);
    }
    groups.retain(|group| {
        let group_type = if group.group_type.is_empty() { "classic" } else { &group.group_type };
        (types.is_empty() || types.iter().any(|it| it.eq_ignore_ascii_case(group_type)))
            && relay.coordinates(CoordinatorKind::Group, &group.group_id)
    });
    Ok(groups)
}
