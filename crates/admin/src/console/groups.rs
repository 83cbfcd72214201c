//! Consumer groups: members, lag, and offset resets.
use super::RequestContext;
use super::brokers::{Brokers, PartitionTarget};
use super::paging::{Paging, ROWS};
use super::problem::{CallResult, Problem, about};
use client::kafka::list_offsets::{EARLIEST, LATEST, Offsets};
use client::kafka::{BrokerClient, Committed, Group, GroupOffsets, ListedGroup, Member};
use futures_util::future::join_all;
use hyper::StatusCode;
use kafka_wire::ErrorCode;
use serde::Deserialize;
use serde_json::json;
use std::collections::{BTreeMap, BTreeSet, HashMap};

/// The type of group that has delivery state instead of committed offsets, so that its lag does not follow from them.
const SHARE: &str = "share";

/// The groups that the user may describe, and the brokers that failed to list theirs.
async fn all(brokers: Brokers<'_>) -> Result<(Vec<ListedGroup>, Vec<i32>), Problem> {
    let mut requests = Vec::new();
    for broker in brokers.metadata(Some(&[])).await?.brokers {
        requests.push(async move { brokers.at(broker.id).groups(broker.id).await.map_err(|_| broker.id) });
    }
    let (mut groups, mut silent) = (Vec::new(), Vec::new());
    for result in join_all(requests).await {
        match result {
            Ok(listed) => groups.extend(listed),
            Err(node) => silent.push(node),
        }
    }
    Ok((groups, silent))
}

/// The members of groups of one coordinator, by group. Groups that cannot be described are omitted.
async fn describe(broker: &BrokerClient<'_>, groups: &[&ListedGroup]) -> HashMap<String, Group> {
    let (mut described, mut others) = (HashMap::new(), Vec::new());
    for ListedGroup { name, kind, .. } in groups {
        let found = match kind.as_str() {
            SHARE => broker.share_group(name).await,
            "streams" => broker.streams_group(name).await,
            _ => {
                others.push(name.clone());
                continue;
            }
        };
        match found {
            Ok(found) => described.extend(found.map(|group| (name.clone(), group))),
            Err(client::Error::Lost { .. }) => return described,
            Err(_) => {}
        }
    }
    described.extend(broker.describe_groups(&others).await);
    described
}

/// The end offsets of these partitions.
async fn ends(brokers: Brokers<'_>, wanted: BTreeSet<(&str, i32)>) -> Result<Offsets, Problem> {
    let mut names: Vec<&str> = wanted.iter().map(|(topic, _)| *topic).collect();
    names.dedup();
    let topics = brokers.metadata(Some(&names)).await?.topics;
    let mut places: Vec<PartitionTarget<'_>> =
        topics.iter().flat_map(|topic| brokers.places(topic)).collect();
    places.retain(|place| wanted.contains(&(place.topic, place.partition)));
    Ok(brokers.offsets(&places, LATEST).await)
}

/// A group's total lag, if it has committed an offset and every leader has responded.
fn lag(committed: &GroupOffsets, ends: &Offsets) -> Option<i64> {
    let behind = |((topic, partition), offset): (&(String, i32), &i64)| {
        Some((ends.get(topic, *partition)? - offset).max(0))
    };
    committed.iter().map(behind).sum::<Option<i64>>().filter(|_| !committed.is_empty())
}

#[derive(Deserialize)]
pub(super) struct Query {
    /// Selects the groups that have offsets or assignments in this topic, and limits their lag to it.
    topic: Option<String>,
    /// A state, or `Rebalancing` for all transitional states.
    state: Option<String>,
    #[serde(flatten)]
    paging: Paging,
}

fn has_state(group: &ListedGroup, state: &str) -> bool {
    group.state == state || (state == "Rebalancing" && !["Stable", "Empty", "Dead"].contains(&&*group.state))
}

pub(super) async fn list(context: &RequestContext<'_>, Query { topic, state, paging }: Query) -> CallResult {
    let brokers = context.brokers()?;
    let (mut groups, mut silent) = all(brokers).await?;
    groups.retain(|group| {
        paging.finds(&group.name) && state.as_ref().is_none_or(|state| has_state(group, state))
    });
    groups.sort_unstable_by(|one, other| one.name.cmp(&other.name));
    let summary = |it: &ListedGroup| json!({ "name": it.name, "state": it.state, "type": it.kind, "coordinator": it.coordinator });
    paging.sort(&mut groups, summary);
    let needs_all = topic.is_some() || paging.sorts_by(&["members", "topics", "lag"]);
    let described = if needs_all { &groups[..] } else { paging.of(&groups) };
    let mut by_node: BTreeMap<i32, Vec<&ListedGroup>> = BTreeMap::new();
    for group in described {
        by_node.entry(group.coordinator).or_default().push(group);
    }
    let (mut offsets, mut members) = (HashMap::new(), HashMap::new());
    for (node, listed) in by_node {
        let (broker, mut ids) = (brokers.at(node), Vec::new());
        ids.extend(listed.iter().filter(|group| group.kind != SHARE).map(|group| group.name.clone()));
        let (committed, rosters) = tokio::join!(broker.group_offsets(&ids), describe(&broker, &listed));
        silent.extend(committed.is_err().then_some(node));
        offsets.extend(committed.unwrap_or_default());
        members.extend(rosters.into_iter().map(|(id, roster)| (id, roster.members)));
    }
    if let Some(topic) = &topic {
        offsets.values_mut().for_each(|committed| committed.retain(|(name, _), _| name == topic));
        offsets.retain(|_, committed| !committed.is_empty());
        groups.retain(|group| {
            let mut assigned =
                members.get(&group.name).into_iter().flatten().flat_map(|member| &member.partitions);
            offsets.contains_key(&group.name) || assigned.any(|(name, _)| name == topic)
        });
    }
    let wanted = offsets
        .values()
        .flat_map(GroupOffsets::keys)
        .map(|(topic, partition)| (&**topic, *partition))
        .collect();
    let ends = ends(brokers, wanted).await?;
    let mut page = paging.page(groups, |group| {
        let committed = offsets.get(&group.name);
        let topics: BTreeSet<&str> =
            committed.into_iter().flat_map(GroupOffsets::keys).map(|(topic, _)| &**topic).collect();
        let mut row = summary(group);
        row["members"] = members.get(&group.name).map(Vec::len).into();
        row["topics"] = topics.into_iter().take(ROWS).collect();
        row["lag"] = committed.and_then(|committed| lag(committed, &ends)).into();
        row
    });
    page["silent"] = silent.into();
    page["stale"] = context.is_stale().into();
    let offsets_topic = context.view().and_then(|view| view.topic(controller::view::OFFSETS_TOPIC).cloned());
    page["offsets_offline"] =
        offsets_topic.is_some_and(|it| it.partitions.iter().any(|partition| partition.leader < 0)).into();
    Ok(page)
}

async fn coordinator(brokers: Brokers<'_>, name: &str) -> Result<i32, Problem> {
    brokers.local().coordinator_id(name).await.map_err(about(name))
}

#[derive(Deserialize)]
pub(super) struct Named {
    name: String,
    #[serde(default)]
    member_order: Paging,
    #[serde(flatten)]
    paging: Paging,
}

/// A group with its first members and a page of its partitions.
pub(super) async fn show(
    context: &RequestContext<'_>,
    Named { name, member_order, paging }: Named,
) -> CallResult {
    let brokers = context.brokers()?;
    let (node, ids) = (coordinator(brokers, &name).await?, [name.clone()]);
    let broker = brokers.at(node);
    let listed = broker.groups(node).await.map_err(about(&name))?;
    let missing = || Problem::new(StatusCode::NOT_FOUND, format!("There is no group {name}."));
    let listed = listed.into_iter().find(|group| group.name == ids[0]).ok_or_else(missing)?;
    let roster = describe(&broker, &[&listed]).await.remove(&ids[0]);
    let members = roster.as_ref().map_or(&[][..], |roster| &roster.members);
    let committed =
        broker.group_offsets(&ids).await.map_err(about(&name))?.remove(&ids[0]).unwrap_or_default();
    let mut readers: BTreeMap<&(String, i32), Option<&Member>> =
        committed.keys().map(|at| (at, None)).collect();
    readers
        .extend(members.iter().flat_map(|member| member.partitions.iter().map(move |at| (at, Some(member)))));
    let ends =
        ends(brokers, readers.keys().map(|(topic, partition)| (&**topic, *partition)).collect()).await?;
    let topics: BTreeSet<&str> =
        readers.keys().map(|(topic, _)| &**topic).filter(|it| paging.finds(it)).collect();
    let readers: Vec<_> = readers.into_iter().filter(|((topic, _), _)| paging.finds(topic)).collect();
    let page = paging.page(readers, |(at, reader)| {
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
    let members = member_order.page(members.iter().collect(), |Member { id, client, host, partitions, .. }| {
        // The released format is that of DescribeGroups, with the slash that the client removes.
        json!({ "id": &**id, "client": &**client, "host": format!("/{host}"), "partitions": partitions.len() })
    });
    // Unlike assignments, committed offsets are filtered by the ACLs of their topics.
    let permitted: BTreeSet<&str> = committed.keys().map(|(topic, _)| &**topic).collect();
    let now_ms = context.state.sources.world.clock.monotonic_ms();
    Ok(json!({
        "state": &*listed.state,
        "type": &*listed.kind,
        "protocol": roster.as_ref().map(|roster| &*roster.assignor),
        "coordinator": node,
        "lag": lag(&committed, &ends).filter(|_| listed.kind != SHARE),
        "member_count": roster.as_ref().map(|roster| roster.members.len()),
        "members": members["rows"],
        "topics": topics,
        "total": page["total"],
        "rows": page["rows"],
        "lag_history": context.console.timeline.group_lag(now_ms, &name, permitted.into_iter()),
    }))
}

/// The target of an offset reset.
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

/// Commits offsets for an empty group, each clamped to its partition's offset range.
pub(super) async fn seek(
    context: &RequestContext<'_>,
    Seek { name, topic, partition, to }: Seek,
) -> CallResult {
    let brokers = context.brokers()?;
    let (node, described) = (coordinator(brokers, &name).await?, brokers.topic(&topic).await?);
    let mut places = brokers.places(&described);
    places.retain(|place| partition.is_none_or(|wanted| wanted == place.partition));
    if places.is_empty() {
        return Err(Problem::new(StatusCode::NOT_FOUND, format!("{topic} has no such partition.")));
    }
    let time = if let Target::Time(time) = to { time.max(0) } else { EARLIEST };
    let (firsts, ends) = tokio::join!(brokers.offsets(&places, time), brokers.offsets(&places, LATEST));
    let mut offsets = BTreeMap::new();
    for PartitionTarget { partition, .. } in &places {
        let silent =
            || Problem::unavailable(format!("Partition {partition} has no leader; no offsets were changed."));
        let (first, end) =
            firsts.get(&topic, *partition).zip(ends.get(&topic, *partition)).ok_or_else(silent)?;
        let offset = match to {
            Target::Oldest | Target::Time(_) if first >= 0 => first,
            Target::Offset(offset) => offset.max(first).min(end),
            _ => end,
        };
        offsets.insert((topic.clone(), *partition), Committed { offset, metadata: String::new() });
    }
    brokers.at(node).commit(&name, &offsets).await.map_err(|error| match error {
        client::Error::Kafka {
            code: ErrorCode::UNKNOWN_MEMBER_ID | ErrorCode::REBALANCE_IN_PROGRESS,
            ..
        } => Problem::new(
            StatusCode::CONFLICT,
            format!("{name} has active members. Stop them before resetting its offsets."),
        ),
        error => about(&name)(error),
    })?;
    let offsets = offsets.values().map(|it| it.offset);
    Ok(json!({ "moved": places.len(), "lowest": offsets.clone().min(), "highest": offsets.max() }))
}

pub(super) async fn delete(context: &RequestContext<'_>, Named { name, .. }: Named) -> CallResult {
    let brokers = context.brokers()?;
    let node = coordinator(brokers, &name).await?;
    brokers.at(node).delete_group(&name).await.map_err(about(&name))?;
    Ok(json!({}))
}
