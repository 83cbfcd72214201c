//! Groups of consumers: who is in them, how far they are behind, and where they go on.
use super::Asker;
use super::brokers::{Brokers, Place, ask};
use super::members::{Member, rosters};
use super::paging::{Paging, ROWS};
use super::problem::{self, Answer, Problem};
use crate::offsets::{EARLIEST, LATEST, Offsets};
use futures_util::future::join_all;
use hyper::StatusCode;
use kafka_wire::messages::list_groups::ListedGroup;
use kafka_wire::messages::offset_commit::{OffsetCommitRequestPartition, OffsetCommitRequestTopic};
use kafka_wire::messages::offset_fetch::OffsetFetchRequestGroup;
use kafka_wire::messages::{
    DeleteGroupsRequest, FindCoordinatorRequest, ListGroupsRequest, OffsetCommitRequest, OffsetFetchRequest,
};
use kafka_wire::{ErrorCode, Str};
use serde::Deserialize;
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet, HashMap};

/// The offsets that a group has committed, by topic and partition.
type Committed = BTreeMap<(Str, i32), i64>;

/// The groups that the guest may see with their coordinators, and the brokers that didn't tell theirs.
async fn all(brokers: Brokers<'_>) -> Result<(Vec<(ListedGroup, i32)>, Vec<i32>), Problem> {
    let nodes: Vec<i32> = brokers.metadata(Some(&[])).await?.brokers.iter().map(|it| it.node_id).collect();
    let mut asking = Vec::new();
    for node in nodes {
        asking.push(async move { (node, ask!(brokers, node, ListGroups 5, ListGroupsRequest::default())) });
    }
    let (mut groups, mut silent) = (Vec::new(), Vec::new());
    for (node, answer) in join_all(asking).await {
        match answer {
            Ok(answer) if !answer.error_code.is_error() => {
                groups.extend(answer.groups.into_iter().map(|it| (it, node)))
            }
            _ => silent.push(node),
        }
    }
    Ok((groups, silent))
}

/// The offsets of those groups of a coordinator that it tells.
async fn committed(brokers: Brokers<'_>, node: i32, ids: &[Str]) -> Result<HashMap<Str, Committed>, Problem> {
    let group =
        |id: &Str| OffsetFetchRequestGroup { group_id: id.clone(), topics: None, ..Default::default() };
    let request = OffsetFetchRequest { groups: ids.iter().map(group).collect(), ..Default::default() };
    let told = ask!(brokers, node, OffsetFetch 8, request)?
        .groups
        .into_iter()
        .filter(|it| !it.error_code.is_error());
    let groups = told.map(|group| {
        let offsets = group.topics.iter().flat_map(|topic| {
            let partitions = topic.partitions.iter().filter(|it| it.committed_offset >= 0);
            partitions.map(|it| ((topic.name.clone(), it.partition_index), it.committed_offset))
        });
        let offsets = offsets.collect();
        (group.group_id, offsets)
    });
    Ok(groups.collect())
}

/// The ends of these partitions.
async fn ends(brokers: Brokers<'_>, wanted: BTreeSet<(&str, i32)>) -> Result<Offsets, Problem> {
    let mut names: Vec<&str> = wanted.iter().map(|(topic, _)| *topic).collect();
    names.dedup();
    let topics = brokers.metadata(Some(&names)).await?.topics;
    let mut places: Vec<Place<'_>> = topics.iter().flat_map(|topic| brokers.places(topic)).collect();
    places.retain(|place| wanted.contains(&(place.topic, place.partition)));
    Ok(brokers.offsets(&places, LATEST).await)
}

/// How far a group is behind altogether, if every leader has told.
fn lag(committed: &Committed, ends: &Offsets) -> Option<i64> {
    let behind = |((topic, partition), offset): (&(Str, i32), &i64)| {
        Some((ends.get(topic, *partition)? - offset).max(0))
    };
    committed.iter().map(behind).sum()
}

pub(super) async fn list(asker: &Asker<'_>, paging: Paging) -> Answer {
    let brokers = asker.brokers()?;
    let (mut groups, silent) = all(brokers).await?;
    groups.retain(|(group, _)| paging.finds(&group.group_id));
    groups.sort_unstable_by(|one, other| one.0.group_id.cmp(&other.0.group_id));
    let page = paging.of(&groups);
    let mut by_node: BTreeMap<i32, Vec<Str>> = BTreeMap::new();
    page.iter().for_each(|(group, node)| by_node.entry(*node).or_default().push(group.group_id.clone()));
    let (mut offsets, mut members) = (HashMap::new(), HashMap::new());
    for (node, ids) in &by_node {
        let (committed, rosters) = tokio::join!(committed(brokers, *node, ids), rosters(brokers, *node, ids));
        offsets.extend(committed.unwrap_or_default());
        members.extend(rosters.into_iter().map(|(id, roster)| (id, roster.members.len())));
    }
    let wanted =
        offsets.values().flat_map(Committed::keys).map(|(topic, partition)| (&**topic, *partition)).collect();
    let ends = ends(brokers, wanted).await?;
    let rows = page.iter().map(|(group, node)| {
        let committed = offsets.get(&group.group_id);
        let topics: BTreeSet<&str> =
            committed.into_iter().flat_map(Committed::keys).map(|(topic, _)| &**topic).collect();
        json!({
            "name": &*group.group_id,
            "state": &*group.group_state,
            "type": &*group.group_type,
            "coordinator": node,
            "members": members.get(&group.group_id),
            "topics": topics.iter().take(ROWS).collect::<Vec<_>>(),
            "lag": committed.and_then(|committed| lag(committed, &ends)),
        })
    });
    Ok(json!({ "total": groups.len(), "rows": rows.collect::<Vec<_>>(), "silent": silent }))
}

async fn coordinator(brokers: Brokers<'_>, name: &str) -> Result<i32, Problem> {
    let request = FindCoordinatorRequest { key: name.into(), ..Default::default() };
    let found = ask!(brokers, brokers.own, FindCoordinator 3, request)?;
    problem::check(name, found.error_code, found.error_message.as_ref())?;
    Ok(found.node_id)
}

#[derive(Deserialize)]
pub(super) struct Named {
    name: String,
    #[serde(flatten)]
    paging: Paging,
}

/// A group with its first members and a page of its partitions.
pub(super) async fn show(asker: &Asker<'_>, Named { name, paging }: Named) -> Answer {
    let brokers = asker.brokers()?;
    let (node, ids) = (coordinator(brokers, &name).await?, [Str::from(&name)]);
    let listed = ask!(brokers, node, ListGroups 5, ListGroupsRequest::default())?;
    problem::check(&name, listed.error_code, None)?;
    let missing = || Problem::new(StatusCode::NOT_FOUND, format!("There is no group {name}."));
    let listed = listed.groups.into_iter().find(|group| group.group_id == ids[0]).ok_or_else(missing)?;
    let roster = rosters(brokers, node, &ids).await.remove(&ids[0]);
    let members = roster.as_ref().map_or(&[][..], |roster| &roster.members);
    let committed = committed(brokers, node, &ids).await?.remove(&ids[0]).unwrap_or_default();
    let mut readers: BTreeMap<&(Str, i32), Option<&Member>> = committed.keys().map(|at| (at, None)).collect();
    readers
        .extend(members.iter().flat_map(|member| member.partitions.iter().map(move |at| (at, Some(member)))));
    let ends =
        ends(brokers, readers.keys().map(|(topic, partition)| (&**topic, *partition)).collect()).await?;
    let topics: BTreeSet<&str> = readers.keys().map(|(topic, _)| &**topic).collect();
    let readers: Vec<_> = readers.into_iter().filter(|((topic, _), _)| paging.finds(topic)).collect();
    let rows = paging.of(&readers).iter().map(|(at, reader)| {
        let (offset, end) = (committed.get(at), ends.get(&at.0, at.1));
        json!({
            "topic": &*at.0,
            "partition": at.1,
            "offset": offset,
            "end": end,
            "lag": end.zip(offset).map(|(end, offset)| (end - offset).max(0)),
            "reader": reader.map(|member| &*member.client),
        })
    });
    let members = members.iter().take(ROWS).map(|Member { id, client, host, partitions }| {
        json!({ "id": &**id, "client": &**client, "host": &**host, "partitions": partitions.len() })
    });
    Ok(json!({
        "state": &*listed.group_state,
        "type": &*listed.group_type,
        "protocol": roster.as_ref().map(|roster| &*roster.assignor),
        "coordinator": node,
        "lag": lag(&committed, &ends),
        "member_count": roster.as_ref().map(|roster| roster.members.len()),
        "members": members.collect::<Vec<_>>(),
        "topics": topics.iter().take(ROWS).collect::<Vec<_>>(),
        "total": readers.len(),
        "rows": rows.collect::<Vec<Value>>(),
    }))
}

/// Where a group is to go on.
#[derive(Clone, Copy, Deserialize)]
#[serde(rename_all = "snake_case")]
enum Target {
    Oldest,
    Newest,
    Offset(i64),
    /// In milliseconds since 1970.
    Time(i64),
}

#[derive(Deserialize)]
pub(super) struct Seek {
    name: String,
    topic: String,
    partition: Option<i32>,
    to: Target,
}

/// Commits offsets for a group without members, each within what its partition has.
pub(super) async fn seek(asker: &Asker<'_>, Seek { name, topic, partition, to }: Seek) -> Answer {
    let brokers = asker.brokers()?;
    let (node, described) = (coordinator(brokers, &name).await?, brokers.topic(&topic).await?);
    let mut places = brokers.places(&described);
    places.retain(|place| partition.is_none_or(|wanted| wanted == place.partition));
    if places.is_empty() {
        return Err(Problem::new(StatusCode::NOT_FOUND, format!("{topic} has no such partition.")));
    }
    let time = if let Target::Time(time) = to { time.max(0) } else { EARLIEST };
    let (firsts, ends) = tokio::join!(brokers.offsets(&places, time), brokers.offsets(&places, LATEST));
    let mut partitions = Vec::new();
    for Place { partition, .. } in &places {
        let silent =
            || Problem::unavailable(format!("Partition {partition} has no leader; no offsets were changed."));
        let (first, end) =
            firsts.get(&topic, *partition).zip(ends.get(&topic, *partition)).ok_or_else(silent)?;
        let committed_offset = match to {
            Target::Oldest | Target::Time(_) if first >= 0 => first,
            Target::Offset(offset) => offset.max(first).min(end),
            _ => end,
        };
        partitions.push(OffsetCommitRequestPartition {
            partition_index: *partition,
            committed_offset,
            ..Default::default()
        });
    }
    let topics =
        vec![OffsetCommitRequestTopic { name: topic.as_str().into(), partitions, ..Default::default() }];
    let request = OffsetCommitRequest { group_id: name.as_str().into(), topics, ..Default::default() };
    for result in
        ask!(brokers, node, OffsetCommit 8, request)?.topics.iter().flat_map(|topic| &topic.partitions)
    {
        if matches!(result.error_code, ErrorCode::UNKNOWN_MEMBER_ID | ErrorCode::REBALANCE_IN_PROGRESS) {
            return Err(Problem::new(
                StatusCode::CONFLICT,
                format!("{name} has active members. Stop them before resetting its offsets."),
            ));
        }
        problem::check(&name, result.error_code, None)?;
    }
    Ok(json!({ "moved": places.len() }))
}

pub(super) async fn delete(asker: &Asker<'_>, Named { name, .. }: Named) -> Answer {
    let brokers = asker.brokers()?;
    let node = coordinator(brokers, &name).await?;
    let request = DeleteGroupsRequest { groups_names: vec![name.as_str().into()] };
    for result in ask!(brokers, node, DeleteGroups 2, request)?.results {
        problem::check(&name, result.error_code, None)?;
    }
    Ok(json!({}))
}
