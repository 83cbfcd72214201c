//! OffsetFetch: returns a group's committed offsets. From version 8 on, a request can list several groups.
use super::{Call, topics};
use controller::view::ClusterView;
use coordinators::groups::api::{FetchedOffset, OffsetFetchRequest as GroupRequest};
use kafka_wire::messages::offset_fetch::{
    OffsetFetchRequestGroup, OffsetFetchRequestTopic, OffsetFetchRequestTopics, OffsetFetchResponseGroup,
    OffsetFetchResponsePartition, OffsetFetchResponsePartitions, OffsetFetchResponseTopic,
    OffsetFetchResponseTopics,
};
use kafka_wire::messages::{OffsetFetchRequest, OffsetFetchResponse};
use kafka_wire::{ErrorCode, Str, Uuid};
use security::authorizer::AclOperation;
use std::collections::HashSet;
use std::sync::Arc;

/// The first version with a top-level error code.
const TOP_LEVEL_ERROR_SINCE: i16 = 2;
/// The first version that supports several groups per request.
const BATCHED_SINCE: i16 = 8;
/// The first version that names topics by id.
const BY_ID_SINCE: i16 = 10;

pub(super) async fn handle(call: &Call<'_>, mut request: OffsetFetchRequest) -> OffsetFetchResponse {
    if call.version < BATCHED_SINCE {
        return one_group(call, request).await;
    }
    // Requests for all offsets of a group are deduplicated. Explicit partition lists are not, because they also take space in the
    // request.
    let mut whole = HashSet::new();
    request.groups.retain(|group| group.topics.is_some() || whole.insert(group.group_id.clone()));
    let view = call.view();
    let mut groups = Vec::with_capacity(request.groups.len());
    for group in request.groups {
        groups.push(one_of_many(call, &view, group, request.require_stable).await);
    }
    OffsetFetchResponse { groups, ..Default::default() }
}

async fn one_group(call: &Call<'_>, mut request: OffsetFetchRequest) -> OffsetFetchResponse {
    let closed = request.topics.as_mut().map(|topics| {
        call.take_refused_topics(AclOperation::Describe, topics, |topic| (&topic.name, Uuid::nil()))
    });
    let wanted = request.topics.as_ref().map(|topics| {
        let partitions = topics.iter().flat_map(|topic| {
            let name: Arc<str> = Arc::from(&*topic.name);
            topic.partition_indexes.iter().map(move |partition| (name.clone(), *partition))
        });
        partitions.collect()
    });
    let found = fetch(call, &request.group_id, None, wanted, request.require_stable).await;
    match found {
        Ok(offsets) => {
            let offsets = offsets
                .into_iter()
                .map(|offset| (offset.topic.clone(), old_partition(offset, request.include_times)));
            let mut topics = topics::group(offsets, |name, partitions| OffsetFetchResponseTopic {
                name: Str::from(&*name),
                partitions,
            });
            let closed = closed.unwrap_or_default().into_iter();
            topics.extend(closed.map(|topic| old_refused(topic, ErrorCode::TOPIC_AUTHORIZATION_FAILED)));
            OffsetFetchResponse { topics, ..Default::default() }
        }
        Err(error_code) if call.version >= TOP_LEVEL_ERROR_SINCE => {
            OffsetFetchResponse { error_code, ..Default::default() }
        }
        Err(error) => {
            let topics = request.topics.into_iter().chain(closed).flatten();
            let topics = topics.map(|topic| old_refused(topic, error)).collect();
            OffsetFetchResponse { topics, ..Default::default() }
        }
    }
}

fn old_partition(offset: FetchedOffset, includes_time: bool) -> OffsetFetchResponsePartition {
    OffsetFetchResponsePartition {
        unchanged_since_ms: offset.unchanged_since_ms.filter(|_| includes_time).unwrap_or(-1),
        partition_index: offset.partition,
        committed_offset: offset.offset,
        committed_leader_epoch: offset.leader_epoch,
        metadata: Some(Str::from(&*offset.metadata)),
        error_code: offset.error,
    }
}

fn old_refused(topic: OffsetFetchRequestTopic, error_code: ErrorCode) -> OffsetFetchResponseTopic {
    let partitions =
        topic.partition_indexes.into_iter().map(|partition_index| OffsetFetchResponsePartition {
            partition_index,
            committed_offset: -1,
            metadata: Some(Str::default()),
            error_code,
            ..Default::default()
        });
    OffsetFetchResponseTopic { name: topic.name, partitions: partitions.collect() }
}

/// The offsets of a group. A request for all topics omits those that the client may not describe.
async fn fetch(
    call: &Call<'_>,
    group_id: &str,
    member: Option<(&str, i32)>,
    partitions: Option<Vec<(Arc<str>, i32)>>,
    require_stable: bool,
) -> Result<Vec<FetchedOffset>, ErrorCode> {
    let permissions = call.permissions();
    if !permissions.on_group(AclOperation::Describe, group_id) {
        return Err(ErrorCode::GROUP_AUTHORIZATION_FAILED);
    }
    let wants_all = partitions.is_none();
    let request = GroupRequest { group_id: Arc::from(group_id), partitions, require_stable };
    let mut offsets = call.destination().fetch_offsets(member, request).await?;
    if wants_all && permissions.are_limited() {
        let permissions = permissions.without_denial_log();
        offsets.retain(|offset| permissions.on_topic(AclOperation::Describe, &offset.topic));
    }
    Ok(offsets)
}

async fn one_of_many(
    call: &Call<'_>,
    view: &ClusterView,
    mut group: OffsetFetchRequestGroup,
    require_stable: bool,
) -> OffsetFetchResponseGroup {
    let by_id = call.version >= BY_ID_SINCE;
    let mut unknown = Vec::new();
    if let Some(wanted) = &mut group.topics {
        let closed =
            call.take_refused_topics(AclOperation::Describe, wanted, |topic| (&topic.name, topic.topic_id));
        let error = ErrorCode::TOPIC_AUTHORIZATION_FAILED;
        unknown.extend(closed.into_iter().map(|topic| refused(&topic, error)));
    }
    let wanted = group.topics.as_ref().map(|wanted| {
        let mut partitions = Vec::new();
        for topic in wanted {
            match topics::resolve(view, by_id, &topic.name, topic.topic_id) {
                Ok(name) => {
                    partitions.extend(topic.partition_indexes.iter().map(|index| (name.clone(), *index)))
                }
                Err(error) => unknown.push(refused(topic, error)),
            }
        }
        partitions
    });
    let member = (group.member_epoch >= 0)
        .then(|| (group.member_id.as_deref().unwrap_or_default(), group.member_epoch));
    let found = fetch(call, &group.group_id, member, wanted, require_stable).await;
    let offsets = match found {
        Ok(offsets) => offsets,
        Err(error_code) => {
            return OffsetFetchResponseGroup { group_id: group.group_id, error_code, ..Default::default() };
        }
    };
    // A deleted topic has no ID, so it cannot be returned to a client that uses topic IDs.
    let named = offsets.into_iter().filter_map(|offset| {
        let id = view.topic(&offset.topic).map(|topic| topic.id);
        let key = if by_id { (Str::default(), id?) } else { (Str::from(&*offset.topic), Uuid::nil()) };
        Some((key, partition(offset)))
    });
    let mut topics = topics::group(named, |(name, topic_id), partitions| OffsetFetchResponseTopics {
        name,
        topic_id,
        partitions,
    });
    topics.extend(unknown);
    OffsetFetchResponseGroup { group_id: group.group_id, topics, ..Default::default() }
}

fn partition(offset: FetchedOffset) -> OffsetFetchResponsePartitions {
    OffsetFetchResponsePartitions {
        partition_index: offset.partition,
        committed_offset: offset.offset,
        committed_leader_epoch: offset.leader_epoch,
        metadata: Some(Str::from(&*offset.metadata)),
        error_code: offset.error,
    }
}

fn refused(topic: &OffsetFetchRequestTopics, error_code: ErrorCode) -> OffsetFetchResponseTopics {
    let partitions = topic.partition_indexes.iter().map(|partition_index| OffsetFetchResponsePartitions {
        partition_index: *partition_index,
        committed_offset: -1,
        metadata: Some(Str::default()),
        error_code,
        ..Default::default()
    });
    OffsetFetchResponseTopics {
        name: topic.name.clone(),
        topic_id: topic.topic_id,
        partitions: partitions.collect(),
    }
}
