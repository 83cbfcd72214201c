//! The requests between nodes about group offsets, and the evidence from all nodes with which a failover corrects them.
use crate::{LinkContext, local_groups};
use bytes::Bytes;
use controller::ClusterLevel;
use controller::layout::encode;
use controller::link::{CopyEvidence, GroupsRequest, LinkView, NodeRequest};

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
        GroupsRequest::Lower { topic, partition, offset } => {
            encode(&local_groups::lower_here(context, link, &topic, partition, offset).await?)
        }
    })
}

/// The evidence about every linked partition, with the markers since `since_ms`. `None` if some nodes may not know the request.
pub(crate) async fn evidence(
    context: &LinkContext,
    link: &LinkView,
    since_ms: i64,
) -> Result<Option<CopyEvidence>, String> {
    let view = context.broker.partitions().view();
    if view.level < ClusterLevel::VERIFIED_LINKS {
        return Ok(None);
    }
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
    Ok(Some(all))
}
