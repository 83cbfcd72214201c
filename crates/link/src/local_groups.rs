//! The groups that belong to this cluster although it follows a source.
//!
//! While `__consumer_offsets` is a copy, they have a topic of their own. Their offsets move into it before the copy begins, and
//! back when this cluster accepts writes. Invariant: the front end refuses their requests until a move is complete, so any
//! driver can repeat it.
//! Tested in `compat/links/test_standby_groups.py`.
use crate::LinkContext;
use controller::link::{
    ExportedGroups, FailoverReport, GroupsRequest, LinkState, LinkView, LoweredOffset, MovedOffset,
    NodeRequest,
};
use controller::view::{LOCAL_GROUPS_TOPIC, OFFSETS_TOPIC};
use coordinators::groups::Groups;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

/// How long a move is retried while coordinators load or change.
const MOVE_TIMEOUT: Duration = Duration::from_secs(10);
const RETRY_BACKOFF: Duration = Duration::from_millis(50);

/// The committed offsets by group ID.
pub(crate) type GroupOffsets = BTreeMap<String, Vec<MovedOffset>>;

/// Moves the offsets of the local groups to the topic that the next states use. All nodes must have confirmed the current one.
pub(crate) async fn settle(context: &LinkContext, link: &LinkView) -> Result<(), String> {
    let to_local = matches!(link.state, LinkState::Starting | LinkState::Demoting);
    let is_needed = match to_local {
        true => link.copies_coordinators && link.local_groups.is_some(),
        false => link.state.accepts_writes(),
    };
    let view = context.controller.view();
    let from = view.topic(origin_topic(to_local));
    let Some(from) = from.filter(|_| is_needed) else { return Ok(()) };
    let deadline = Instant::now() + MOVE_TIMEOUT;
    while let Err(error) = move_offsets(context, link, to_local).await {
        if Instant::now() >= deadline {
            let advice = if to_local { "" } else { ". Deleting the topic __local_group_state gives them up" };
            return Err(format!("cannot move the offsets of the local groups: {error}{advice}"));
        }
        tokio::time::sleep(RETRY_BACKOFF).await;
    }
    if !to_local {
        base::mark!("link.local_groups_moved_back");
        let deleted = context
            .controller
            .delete_topic(LOCAL_GROUPS_TOPIC, Some(from.id), MOVE_TIMEOUT.as_millis() as u64)
            .await;
        deleted.map_err(|error| format!("cannot delete {LOCAL_GROUPS_TOPIC}: {error}"))?;
    }
    Ok(())
}

/// Creates the topic of the local groups before a switch, even if none has run. Its existence shows that their offsets have yet to replace
/// the source's. The error is a warning.
pub(crate) async fn prepare(context: &LinkContext, link: &LinkView) -> Result<(), String> {
    let deadline = Instant::now() + MOVE_TIMEOUT;
    while link.copies_coordinators
        && link.local_groups.is_some()
        && context.controller.view().topic(LOCAL_GROUPS_TOPIC).is_none()
        && let Err(error) = coordinator(context, true).find("").await
    {
        if Instant::now() >= deadline {
            return Err(format!(
                "the local groups get the source's offsets, because {LOCAL_GROUPS_TOPIC} cannot be created: {error}"
            ));
        }
        tokio::time::sleep(RETRY_BACKOFF).await;
    }
    Ok(())
}

/// The offsets that a switch would move back to `__consumer_offsets`.
pub(crate) async fn own_offsets(context: &LinkContext, link: &LinkView) -> Result<GroupOffsets, String> {
    if !link.copies_coordinators || context.controller.view().topic(LOCAL_GROUPS_TOPIC).is_none() {
        return Ok(GroupOffsets::new());
    }
    read_groups(context, link, false).await
}

/// Lowers the offsets that are beyond the end of the copy, as the failover's cuts will, and lists them. A failover can interrupt a
/// partition that is being copied again.
pub(crate) fn lower_to_copy(groups: &mut GroupOffsets, report: &FailoverReport) -> Vec<LoweredOffset> {
    let mut lowered = Vec::new();
    for (group, offsets) in groups {
        for moved in offsets {
            let (ends, index) = (report.end_offsets.get(&moved.topic), usize::try_from(moved.partition).ok());
            let end = ends.zip(index).and_then(|(ends, index)| *ends.get(index)?);
            let Some(to) = end.filter(|end| *end < moved.offset) else { continue };
            let (group, topic) = (group.clone(), moved.topic.clone());
            lowered.push(LoweredOffset { group, topic, partition: moved.partition, from: moved.offset, to });
            (moved.offset, moved.leader_epoch) = (to, -1);
        }
    }
    lowered
}

/// The topic from which a move reads.
fn origin_topic(to_local: bool) -> &'static str {
    if to_local { OFFSETS_TOPIC } else { LOCAL_GROUPS_TOPIC }
}

/// The offsets of the matching groups in the [`origin_topic`], from all nodes.
async fn read_groups(context: &LinkContext, link: &LinkView, to_local: bool) -> Result<GroupOffsets, String> {
    let partitions =
        context.controller.view().topic(origin_topic(to_local)).map_or(0, |it| it.partitions.len());
    let request = NodeRequest::Groups(GroupsRequest::Export { to_local });
    let (mut read, mut groups) = (BTreeSet::new(), BTreeMap::new());
    for exported in context.call_nodes::<ExportedGroups>(link, request).await?.into_values() {
        if !exported.partitions.into_iter().all(|index| read.insert(index)) {
            return Err("a partition is changing its leader".to_owned());
        }
        groups.extend(exported.groups);
    }
    if read.len() < partitions {
        return Err("a partition with their offsets has no leader".to_owned());
    }
    Ok(groups)
}

async fn move_offsets(context: &LinkContext, link: &LinkView, to_local: bool) -> Result<(), String> {
    let mut groups = read_groups(context, link, to_local).await?;
    if !to_local {
        // A matching ID is local whether or not the group exists, so it loses the offsets that were copied.
        for id in read_groups(context, link, true).await?.into_keys() {
            groups.entry(id).or_default();
        }
    }
    // The export has applied the cuts, unless the upgrade is unfinished.
    let lacks_cuts = context.controller.view().level < controller::ClusterLevel::CURRENT;
    if let Some(report) = link.failover.as_ref().filter(|_| !to_local && lacks_cuts) {
        lower_to_copy(&mut groups, report);
    }
    let Some(first) = groups.keys().next() else { return Ok(()) };
    // This creates the topic.
    coordinator(context, to_local).find(first).await.map_err(|error| error.to_string())?;
    let mut waiting: BTreeSet<String> = groups.keys().cloned().collect();
    let request = NodeRequest::Groups(GroupsRequest::Import { to_local, groups });
    for imported in context.call_nodes::<Vec<String>>(link, request).await?.values().flatten() {
        waiting.remove(imported);
    }
    waiting.first().map_or(Ok(()), |group| Err(format!("the group {group} has no coordinator")))
}

/// This node's part of an export.
pub(crate) async fn export(
    context: &LinkContext,
    link: &LinkView,
    to_local: bool,
) -> Result<ExportedGroups, String> {
    coordinator(context, !to_local).export_local(link).await
}

/// This node's part of an import. A delayed request must not replace what clients have committed since the move.
pub(crate) async fn import(
    context: &LinkContext,
    to_local: bool,
    groups: GroupOffsets,
) -> Result<Vec<String>, String> {
    let view = context.broker.partitions().view();
    let is_moving = view.link.as_ref().is_some_and(|link| match to_local {
        true => matches!(link.state, LinkState::Starting | LinkState::Demoting),
        false => link.state.accepts_writes() && view.topic(LOCAL_GROUPS_TOPIC).is_some(),
    });
    if !is_moving {
        return Err("the local groups are not being moved".to_owned());
    }
    coordinator(context, to_local).import_local(groups).await.map_err(|error| error.to_string())
}

fn coordinator(context: &LinkContext, is_local: bool) -> &Arc<Groups> {
    if is_local { context.coordinators.local_groups() } else { context.coordinators.groups() }
}
