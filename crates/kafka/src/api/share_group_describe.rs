//! ShareGroupDescribe: share groups with their members (KIP-932).
use super::{Call, keep_first, operations, share};
use crate::errors::Failure;
use controller::ClusterView;
use coordinators::groups::share::ShareMember;
use kafka_wire::messages::share_group_describe::{Assignment, DescribedGroup, Member, TopicPartitions};
use kafka_wire::messages::{ShareGroupDescribeRequest, ShareGroupDescribeResponse};
use kafka_wire::{ErrorCode, Str};
use security::authorizer::AclOperation;

pub(super) async fn handle(
    call: &Call<'_>,
    mut request: ShareGroupDescribeRequest,
) -> ShareGroupDescribeResponse {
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
    ShareGroupDescribeResponse { groups, ..Default::default() }
}

async fn describe(call: &Call<'_>, id: &str) -> Result<DescribedGroup, Failure> {
    let group_id = share::group(call, AclOperation::Describe, id)?;
    let group = call.destination().share_groups(id).await?.describe_share_group(&group_id);
    let (group, view, permissions) =
        (group.map_err(|error| share::failure(error, id))?, call.view(), call.permissions());
    let members: Vec<Member> = group.members.into_iter().map(|member| to_wire(&view, member)).collect();
    let assigned =
        members.iter().flat_map(|member| &member.assignment.topic_partitions).map(|topic| &topic.topic_name);
    let mut named = members.iter().flat_map(|member| &member.subscribed_topic_names).chain(assigned);
    if !named.all(|name| permissions.on_topic(AclOperation::Describe, name)) {
        let reason = "The group has topics that the client may not describe.";
        return Err(Failure::new(ErrorCode::TOPIC_AUTHORIZATION_FAILED, reason));
    }
    Ok(DescribedGroup {
        group_state: Str::from_static(group.state),
        group_epoch: group.epoch,
        assignment_epoch: group.assignment_epoch,
        assignor_name: Str::from_static("simple"),
        members,
        ..Default::default()
    })
}

fn to_wire(view: &ClusterView, ShareMember { id, epoch, profile, assignment }: ShareMember) -> Member {
    let topics = assignment.into_iter().filter_map(|(topic_id, partitions)| {
        let topic_name = Str::from(&*view.topic_by_id(topic_id)?.name);
        Some(TopicPartitions { topic_id, topic_name, partitions: partitions.into_iter().collect() })
    });
    Member {
        member_id: Str::from(&*id),
        rack_id: profile.rack.as_deref().map(Str::from),
        member_epoch: epoch,
        client_id: Str::from(&*profile.client_id),
        client_host: Str::from(&*profile.client_host),
        subscribed_topic_names: profile.topics.iter().map(|name| Str::from(&**name)).collect(),
        assignment: Assignment { topic_partitions: topics.collect() },
    }
}
