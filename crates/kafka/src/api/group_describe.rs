//! ConsumerGroupDescribe (KIP-848), ShareGroupDescribe (KIP-932) and StreamsGroupDescribe (KIP-1071): groups with their members and
//! assignments. A client must be allowed to describe the group and each of its topics.
use super::{Call, keep_first, operations, share};
use crate::errors::Failure;
use controller::ClusterView;
use coordinators::groups::Groups;
use coordinators::groups::share::ShareMember;
use kafka_wire::messages::consumer_group_describe::DescribedGroup as ConsumerGroup;
use kafka_wire::messages::share_group_describe::{
    Assignment, DescribedGroup as ShareGroup, Member, TopicPartitions,
};
use kafka_wire::messages::streams_group_describe::DescribedGroup as StreamsGroup;
use kafka_wire::messages::{
    ConsumerGroupDescribeRequest, ConsumerGroupDescribeResponse, ShareGroupDescribeRequest,
    ShareGroupDescribeResponse, StreamsGroupDescribeRequest, StreamsGroupDescribeResponse,
};
use kafka_wire::{ErrorCode, Str};
use security::authorizer::AclOperation;

/// Defines the module with an API's handler. The three APIs have the same fields in different types.
macro_rules! handler {
    ($module:ident: $request:ident => $response:ident, $group:ident, $describe:ident) => {
        pub(super) mod $module {
            use super::*;

            pub(in crate::api) async fn handle(call: &Call<'_>, mut request: $request) -> $response {
                keep_first(&mut request.group_ids, Str::clone);
                let mut groups = Vec::with_capacity(request.group_ids.len());
                for group_id in request.group_ids {
                    groups.push(match $describe(call, &group_id).await {
                        Ok(group) => {
                            let is_requested = request.include_authorized_operations;
                            let authorized_operations =
                                operations::on_group(&call.permissions(), is_requested, &group_id);
                            $group { authorized_operations, group_id, ..group }
                        }
                        Err(Failure { code: error_code, message: error_message }) => {
                            $group { error_code, error_message, group_id, ..Default::default() }
                        }
                    });
                }
                $response { groups, ..Default::default() }
            }
        }
    };
}

handler!(consumer_group_describe: ConsumerGroupDescribeRequest => ConsumerGroupDescribeResponse, ConsumerGroup, consumer_group);
handler!(share_group_describe: ShareGroupDescribeRequest => ShareGroupDescribeResponse, ShareGroup, share_group);
handler!(streams_group_describe: StreamsGroupDescribeRequest => StreamsGroupDescribeResponse, StreamsGroup, streams_group);

fn authorize_group(call: &Call<'_>, id: &str) -> Result<(), Failure> {
    match call.permissions().on_group(AclOperation::Describe, id) {
        true => Ok(()),
        false => Err(ErrorCode::GROUP_AUTHORIZATION_FAILED.into()),
    }
}

fn authorize_topics<'a>(call: &Call<'_>, mut topics: impl Iterator<Item = &'a Str>) -> Result<(), Failure> {
    let permissions = call.permissions();
    if topics.all(|name| permissions.on_topic(AclOperation::Describe, name)) {
        return Ok(());
    }
    let reason = "The group has topics that the client may not describe.";
    Err(Failure::new(ErrorCode::TOPIC_AUTHORIZATION_FAILED, reason))
}

async fn consumer_group(call: &Call<'_>, id: &str) -> Result<ConsumerGroup, Failure> {
    authorize_group(call, id)?;
    let request = ConsumerGroupDescribeRequest { group_ids: vec![id.into()], ..Default::default() };
    let local = |groups: &Groups| Ok(groups.describe_consumer_group(id)?);
    let group = call.destination().describe_group(id, request, |mut it| it.groups.pop(), local).await?;
    authorize_topics(call, assigned_topics(&group))?;
    Ok(group)
}

fn assigned_topics(group: &ConsumerGroup) -> impl Iterator<Item = &Str> {
    let assignments = group.members.iter().flat_map(|member| [&member.assignment, &member.target_assignment]);
    assignments.flat_map(|assignment| &assignment.topic_partitions).map(|topic| &topic.topic_name)
}

async fn streams_group(call: &Call<'_>, id: &str) -> Result<StreamsGroup, Failure> {
    authorize_group(call, id)?;
    let request = StreamsGroupDescribeRequest { group_ids: vec![id.into()], ..Default::default() };
    let local = |groups: &Groups| Ok(groups.describe_streams_group(id)?);
    let group = call.destination().describe_group(id, request, |mut it| it.groups.pop(), local).await?;
    authorize_topics(call, topology_topics(&group))?;
    Ok(group)
}

fn topology_topics(group: &StreamsGroup) -> impl Iterator<Item = &Str> {
    let subtopologies = group.topology.iter().flat_map(|topology| topology.subtopologies.iter().flatten());
    subtopologies.flat_map(|it| {
        let internal =
            it.repartition_source_topics.iter().chain(&it.state_changelog_topics).map(|topic| &topic.name);
        it.source_topics.iter().chain(&it.repartition_sink_topics).chain(internal)
    })
}

async fn share_group(call: &Call<'_>, id: &str) -> Result<ShareGroup, Failure> {
    let group_id = share::group(call, AclOperation::Describe, id)?;
    let group = call.destination().share_groups(id).await?.describe_share_group(&group_id);
    let (group, view) = (group.map_err(|error| share::failure(error, id))?, call.view());
    let members: Vec<Member> = group.members.into_iter().map(|member| share_member(&view, member)).collect();
    let assigned =
        members.iter().flat_map(|member| &member.assignment.topic_partitions).map(|topic| &topic.topic_name);
    authorize_topics(call, members.iter().flat_map(|member| &member.subscribed_topic_names).chain(assigned))?;
    Ok(ShareGroup {
        group_state: Str::from_static(group.state),
        group_epoch: group.epoch,
        assignment_epoch: group.assignment_epoch,
        assignor_name: Str::from_static("simple"),
        members,
        ..Default::default()
    })
}

fn share_member(view: &ClusterView, ShareMember { id, epoch, profile, assignment }: ShareMember) -> Member {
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
