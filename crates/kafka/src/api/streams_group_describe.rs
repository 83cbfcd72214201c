//! StreamsGroupDescribe: streams groups with their topology, members and tasks (KIP-1071).
use super::{Call, keep_first, operations};
use crate::errors::Failure;
use coordinators::groups::Groups;
use kafka_wire::messages::streams_group_describe::DescribedGroup;
use kafka_wire::messages::{StreamsGroupDescribeRequest, StreamsGroupDescribeResponse};
use kafka_wire::{ErrorCode, Str};
use security::authorizer::AclOperation;

pub(super) async fn handle(
    call: &Call<'_>,
    mut request: StreamsGroupDescribeRequest,
) -> StreamsGroupDescribeResponse {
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
    StreamsGroupDescribeResponse { groups, ..Default::default() }
}

async fn describe(call: &Call<'_>, group_id: &str) -> Result<DescribedGroup, Failure> {
    let permissions = call.permissions();
    if !permissions.on_group(AclOperation::Describe, group_id) {
        return Err(ErrorCode::GROUP_AUTHORIZATION_FAILED.into());
    }
    let request = StreamsGroupDescribeRequest { group_ids: vec![group_id.into()], ..Default::default() };
    let local = |groups: &Groups| Ok(groups.describe_streams_group(group_id)?);
    let group = call.destination().describe_group(group_id, request, |mut it| it.groups.pop(), local).await?;
    if !topics(&group).all(|name| permissions.on_topic(AclOperation::Describe, name)) {
        let reason = "The group has topics that the client may not describe.";
        return Err(Failure::new(ErrorCode::TOPIC_AUTHORIZATION_FAILED, reason));
    }
    Ok(group)
}

fn topics(group: &DescribedGroup) -> impl Iterator<Item = &Str> {
    let subtopologies = group.topology.iter().flat_map(|topology| topology.subtopologies.iter().flatten());
    subtopologies.flat_map(|it| {
        let internal =
            it.repartition_source_topics.iter().chain(&it.state_changelog_topics).map(|topic| &topic.name);
        it.source_topics.iter().chain(&it.repartition_sink_topics).chain(internal)
    })
}
