//! ConsumerGroupDescribe: consumer groups with their members' current and target assignments (KIP-848).
use super::{Call, keep_first, operations};
use crate::errors::Failure;
use coordinators::groups::Groups;
use kafka_wire::messages::consumer_group_describe::DescribedGroup;
use kafka_wire::messages::{ConsumerGroupDescribeRequest, ConsumerGroupDescribeResponse};
use kafka_wire::{ErrorCode, Str};
use security::authorizer::AclOperation;

pub(super) async fn handle(
    call: &Call<'_>,
    mut request: ConsumerGroupDescribeRequest,
) -> ConsumerGroupDescribeResponse {
    keep_first(&mut request.group_ids, Str::clone);
    let mut groups = Vec::with_capacity(request.group_ids.len());
    for group_id in request.group_ids {
        groups.push(match describe(call, &group_id).await {
            Ok(group) => DescribedGroup {
                authorized_operations: operations::on_group(
                    &call.permissions(),
                    request.include_authorized_operations,
                    &group_id,
                ),
                group_id,
                ..group
            },
            Err(failure) => DescribedGroup {
                error_code: failure.code,
                error_message: failure.message,
                group_id,
                ..Default::default()
            },
        });
    }
    ConsumerGroupDescribeResponse { groups, ..Default::default() }
}

async fn describe(call: &Call<'_>, group_id: &str) -> Result<DescribedGroup, Failure> {
    let permissions = call.permissions();
    if !permissions.on_group(AclOperation::Describe, group_id) {
        return Err(ErrorCode::GROUP_AUTHORIZATION_FAILED.into());
    }
    let request = ConsumerGroupDescribeRequest { group_ids: vec![group_id.into()], ..Default::default() };
    let local = |groups: &Groups| Ok(groups.describe_consumer_group(group_id)?);
    let group = call.destination().describe_group(group_id, request, |mut it| it.groups.pop(), local).await?;
    if !topics(&group).all(|name| permissions.on_topic(AclOperation::Describe, name)) {
        let reason = "The group has topics that the client may not describe.";
        return Err(Failure::new(ErrorCode::TOPIC_AUTHORIZATION_FAILED, reason));
    }
    Ok(group)
}

fn topics(group: &DescribedGroup) -> impl Iterator<Item = &Str> {
    let assignments = group.members.iter().flat_map(|member| [&member.assignment, &member.target_assignment]);
    assignments.flat_map(|assignment| &assignment.topic_partitions).map(|topic| &topic.topic_name)
}
