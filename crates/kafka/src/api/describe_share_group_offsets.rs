//! DescribeShareGroupOffsets: the start offsets and lag of share groups (KIP-932, KIP-1226).
use super::{Call, keep_first, share};
use crate::errors::Failure;
use coordinators::share::{PartitionId, ShareOffset};
use kafka_wire::messages::describe_share_group_offsets::{
    DescribeShareGroupOffsetsRequestTopic as WantedTopic, DescribeShareGroupOffsetsResponseGroup as Group,
    DescribeShareGroupOffsetsResponsePartition as Partition, DescribeShareGroupOffsetsResponseTopic as Topic,
};
use kafka_wire::messages::{DescribeShareGroupOffsetsRequest, DescribeShareGroupOffsetsResponse};
use kafka_wire::{ErrorCode, Str};
use security::authorizer::AclOperation;

/// The result for a partition that the group has not read or that does not exist.
const UNREAD: ShareOffset = ShareOffset { start: -1, leader_epoch: 0, lag: -1 };

pub(super) async fn handle(
    call: &Call<'_>,
    mut request: DescribeShareGroupOffsetsRequest,
) -> DescribeShareGroupOffsetsResponse {
    keep_first(&mut request.groups, |group| group.group_id.clone());
    let mut groups = Vec::with_capacity(request.groups.len());
    for wanted in request.groups {
        let described = match wanted.topics {
            Some(topics) => describe_some(call, &wanted.group_id, topics).await,
            None => describe_all(call, &wanted.group_id).await,
        };
        groups.push(match described {
            Ok(topics) => Group { group_id: wanted.group_id, topics, ..Default::default() },
            Err(Failure { code, message }) => Group {
                group_id: wanted.group_id,
                error_code: code,
                error_message: message,
                topics: Vec::new(),
            },
        });
    }
    DescribeShareGroupOffsetsResponse { groups, ..Default::default() }
}

/// All topics of a group that the client may describe.
async fn describe_all(call: &Call<'_>, id: &str) -> Result<Vec<Topic>, Failure> {
    let group = share::group(call, AclOperation::Describe, id)?;
    let offsets = call.destination().share_groups(id).await?.share_offsets(&group, None).await;
    let offsets = offsets.map_err(|error| share::failure(error, id))?;
    let (view, permissions) = (call.view(), call.permissions().without_denial_log());
    let partitions = offsets.into_iter().map(|((topic, index), offset)| (topic, to_wire(index, offset)));
    let topics = share::by_topic(partitions).filter_map(|(topic_id, partitions)| {
        let topic = view
            .topic_by_id(topic_id)
            .filter(|topic| permissions.on_topic(AclOperation::Describe, &topic.name))?;
        Some(Topic { topic_name: Str::from(&*topic.name), topic_id, partitions })
    });
    Ok(topics.collect())
}

async fn describe_some(
    call: &Call<'_>,
    id: &str,
    mut wanted: Vec<WantedTopic>,
) -> Result<Vec<Topic>, Failure> {
    let group = share::group(call, AclOperation::Describe, id)?;
    let (view, permissions) = (call.view(), call.permissions());
    let refused = permissions.take_refused(&mut wanted, |permissions, topic| {
        permissions.on_topic(AclOperation::Describe, &topic.topic_name)
    });
    let known = |topic: &WantedTopic, index: i32| -> Option<PartitionId> {
        view.topic(&topic.topic_name)
            .filter(|topic| topic.partition(index).is_some())
            .map(|topic| (topic.id, index))
    };
    let partitions =
        wanted.iter().flat_map(|topic| topic.partitions.iter().filter_map(|index| known(topic, *index)));
    let partitions: std::collections::BTreeSet<PartitionId> = partitions.collect();
    let offsets = call
        .destination()
        .share_groups(id)
        .await?
        .share_offsets(&group, Some(partitions.into_iter().collect()))
        .await?;
    let shown = wanted.iter().map(|topic| {
        let offset =
            |index| known(topic, index).and_then(|id| offsets.get(&id).copied()).unwrap_or(Ok(UNREAD));
        Topic {
            topic_name: topic.topic_name.clone(),
            topic_id: view.topic(&topic.topic_name).map(|topic| topic.id).unwrap_or_default(),
            partitions: topic.partitions.iter().map(|index| to_wire(*index, offset(*index))).collect(),
        }
    });
    let refused = refused.into_iter().map(|topic| Topic {
        partitions: topic
            .partitions
            .iter()
            .map(|index| to_wire(*index, Err(ErrorCode::TOPIC_AUTHORIZATION_FAILED)))
            .collect(),
        topic_name: topic.topic_name,
        ..Default::default()
    });
    Ok(shown.chain(refused).collect())
}

fn to_wire(partition_index: i32, offset: Result<ShareOffset, ErrorCode>) -> Partition {
    let error_code = offset.err().unwrap_or(ErrorCode::NONE);
    let ShareOffset { start, leader_epoch, lag } = offset.unwrap_or(UNREAD);
    Partition {
        partition_index,
        start_offset: start,
        leader_epoch,
        lag,
        error_code,
        error_message: share::message(error_code),
    }
}
