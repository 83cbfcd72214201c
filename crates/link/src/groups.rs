//! The requests between nodes about group offsets, and the evidence from all nodes with which a failover corrects them.
use crate::{LinkContext, local_groups};
use bytes::Bytes;
use controller::layout::encode;
use controller::link::{
    CopyEvidence, GroupsRequest, LinkView, NodeRequest, SharePartitions, StartedShareStates,
};
use controller::view::SHARE_STATE_TOPIC;
use std::collections::BTreeSet;

/// Executes another node's request.
pub(crate) async fn serve(
    context: &LinkContext,
    link: &LinkView,
    request: GroupsRequest,
) -> Result<Bytes, String> {
    Ok(match request {
        GroupsRequest::Evidence { since_ms } => {
            encode(&context.coordinators.copy_evidence(&context.broker, since_ms).await?)
        }
        GroupsRequest::Export { to_local } => encode(&local_groups::export(context, link, to_local).await?),
        GroupsRequest::Import { to_local, groups } => {
            encode(&local_groups::import(context, to_local, groups).await?)
        }
        GroupsRequest::DeleteShareStates { topic_ids } => {
            let served = context.coordinators.groups().delete_states_of_topics(&topic_ids).await;
            encode(&served.map_err(|error| error.to_string())?)
        }
        GroupsRequest::ShareStates {} => {
            let states = context.coordinators.groups().started_share_states();
            encode(&states.map_err(|error| error.to_string())?)
        }
        GroupsRequest::AddSharePartitions { groups } => {
            let served = context.coordinators.groups().add_share_partitions(groups).await;
            encode(&served.map_err(|error| error.to_string())?)
        }
    })
}

/// Deletes the share states that remain of earlier copies of these topics, before the link creates new ones. A new copy has the same
/// topic ID, but the source can have other records at the offsets that a share group has completed here.
///
/// A failure delays the copies only after a demotion or in a fail-back, where this cluster has had records of its own. Otherwise it
/// is logged, so that an unavailable share coordinator does not keep a standby from copying new topics.
pub(crate) async fn delete_share_states(
    context: &LinkContext,
    link: &LinkView,
    topic_ids: Vec<String>,
) -> Result<(), String> {
    let view = context.controller.view();
    let count = view.topic(SHARE_STATE_TOPIC).map_or(0, |it| it.partitions.len());
    if count == 0 || topic_ids.is_empty() {
        return Ok(());
    }
    let request = NodeRequest::Groups(GroupsRequest::DeleteShareStates { topic_ids });
    let reason = match context.call_nodes::<Vec<i32>>(link, request).await {
        Ok(served) if BTreeSet::from_iter(served.values().flatten()).len() >= count => return Ok(()),
        Ok(_) => format!("a partition of {SHARE_STATE_TOPIC} has no leader"),
        Err(reason) => reason,
    };
    if link.demotions > 0 || link.is_failback {
        return Err(format!("cannot delete the share group state of earlier copies: {reason}"));
    }
    tracing::warn!(
        reason = reason.as_str(),
        "the link creates topics without checking for old share group state; if this cluster has recently deleted \
         a copy of one of them, reset its share groups after a switch"
    );
    Ok(())
}

/// The partitions in which share groups have a start offset, from all nodes.
pub(crate) async fn started_share_states(
    context: &LinkContext,
    link: &LinkView,
) -> Result<SharePartitions, String> {
    let count = context.controller.view().topic(SHARE_STATE_TOPIC).map_or(0, |it| it.partitions.len());
    let request = NodeRequest::Groups(GroupsRequest::ShareStates {});
    let (mut served, mut groups) = (BTreeSet::<i32>::new(), SharePartitions::new());
    for states in context.call_nodes::<StartedShareStates>(link, request).await?.into_values() {
        served.extend(states.partitions);
        for (group, partitions) in states.groups {
            groups.entry(group).or_default().extend(partitions);
        }
    }
    if served.len() < count {
        return Err(format!("a partition of {SHARE_STATE_TOPIC} has no leader"));
    }
    Ok(groups)
}

/// The evidence about every linked partition, with the markers since `since_ms`.
pub(crate) async fn evidence(
    context: &LinkContext,
    link: &LinkView,
    since_ms: i64,
) -> Result<CopyEvidence, String> {
    let view = context.broker.partitions().view();
    let (request, mut all) =
        (NodeRequest::Groups(GroupsRequest::Evidence { since_ms }), CopyEvidence::default());
    for evidence in context.call_nodes::<CopyEvidence>(link, request).await?.into_values() {
        for (topic, starts) in evidence.start_offsets {
            all.start_offsets.entry(topic).or_default().extend(starts);
        }
        all.markers.extend(evidence.markers);
    }
    // Without its markers, a partition would seem to lack every transaction.
    for topic in view.topics.values().filter(|topic| link.links(&topic.name)) {
        if all.start_offsets.get(&*topic.name).map_or(0, |it| it.len()) < topic.partitions.len() {
            return Err(format!("a partition of {} is changing its leader", topic.name));
        }
    }
    Ok(all)
}
