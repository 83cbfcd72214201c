//! Finds the group members that use the source directly: those that the source lists and for which no node has forwarded a
//! request. The nodes themselves detect direct producers.
use super::LinkContext;
use client::Error;
use client::kafka::{Broker, Kafka, check};
use controller::link::{DirectClient, LinkView, NodeRequest, NodeStatus};
use kafka_wire::messages::{
    ConsumerGroupDescribeRequest, ConsumerProtocolSubscription, DescribeGroupsRequest,
    StreamsGroupDescribeRequest,
};
use kafka_wire::{ErrorCode, Str, abs_java_hash, decode_prefixed};
use std::collections::{BTreeMap, HashSet};
use std::time::Duration;

const TIMEOUT: Duration = Duration::from_secs(5);
const GROUPS_PER_REQUEST: usize = 200;

/// A member of one of the source's groups.
struct Member {
    group: Str,
    id: Str,
    client_id: Str,
    host: Str,
    /// The topics that it reads; empty if they are unknown.
    topics: Vec<Str>,
}

/// The direct members, except those that read only topics outside the link.
pub async fn group_members(context: &LinkContext, link: &LinkView) -> Result<Vec<DirectClient>, String> {
    let source = context.source(link).kafka().with_timeout(TIMEOUT);
    let members = source.with_retries(|| all_members(&source)).await;
    let mut members = members.map_err(|error| format!("cannot list the source's group members: {error}"))?;
    // The nodes are asked second, so they know every listed member that joined through them.
    let reports = context.call_nodes::<NodeStatus>(link, NodeRequest::Status).await?;
    let forwarded: HashSet<i32> = reports.into_values().flat_map(|it| it.forwarded_members).collect();
    members.retain(|member| {
        !forwarded.contains(&abs_java_hash(&member.id))
            && (member.topics.is_empty() || member.topics.iter().any(|topic| link.matches(topic)))
    });
    let clients = members.into_iter().map(|member| DirectClient {
        group: Some(member.group.into()),
        client_id: Some(String::from(member.client_id)).filter(|it| !it.is_empty()),
        host: Some(member.host.trim_start_matches('/').to_owned()).filter(|it| !it.is_empty()),
        ..DirectClient::default()
    });
    Ok(clients.collect())
}

async fn all_members(source: &Kafka) -> Result<Vec<Member>, Error> {
    let mut members = Vec::new();
    for broker in source.cluster_with(&[]).await?.brokers {
        let mut by_kind: BTreeMap<String, Vec<Str>> = BTreeMap::new();
        for group in source.at(broker.address.clone()).groups(broker.id).await? {
            if !["Empty", "Dead"].iter().any(|state| group.state.eq_ignore_ascii_case(state)) {
                by_kind.entry(group.kind).or_default().push(group.name.into());
            }
        }
        for (kind, names) in by_kind {
            for names in names.chunks(GROUPS_PER_REQUEST) {
                members.extend(describe(source, &broker, &kind, names.to_vec()).await?);
            }
        }
    }
    Ok(members)
}

async fn describe(
    source: &Kafka,
    broker: &Broker,
    kind: &str,
    group_ids: Vec<Str>,
) -> Result<Vec<Member>, Error> {
    let mut members = Vec::new();
    // The responses for the kinds of groups have different types with the same fields.
    macro_rules! add {
        ($request:expr, |$group:ident, $member:ident| $topics:expr) => {
            for $group in source.call(&broker.address, &$request).await?.groups {
                if $group.error_code != ErrorCode::GROUP_ID_NOT_FOUND {
                    check($group.error_code, None, format_args!("group {}", $group.group_id))?;
                }
                members.extend($group.members.into_iter().map(|$member| Member {
                    topics: $topics,
                    group: $group.group_id.clone(),
                    id: $member.member_id,
                    client_id: $member.client_id,
                    host: $member.client_host,
                }));
            }
        };
    }
    match kind {
        "classic" => {
            add!(DescribeGroupsRequest { groups: group_ids, ..Default::default() }, |group, member| {
                let subscription =
                    decode_prefixed::<ConsumerProtocolSubscription>(member.member_metadata).ok();
                subscription
                    .filter(|_| group.protocol_type == "consumer")
                    .map(|it| it.1.topics)
                    .unwrap_or_default()
            })
        }
        "consumer" => {
            add!(ConsumerGroupDescribeRequest { group_ids, ..Default::default() }, |group, member| {
                let assigned = member.assignment.topic_partitions.into_iter().map(|it| it.topic_name);
                assigned.chain(member.subscribed_topic_names).collect()
            })
        }
        "streams" => {
            add!(StreamsGroupDescribeRequest { group_ids, ..Default::default() }, |group, member| {
                let subtopologies = group.topology.iter().flat_map(|it| it.subtopologies.iter().flatten());
                subtopologies.flat_map(|it| it.source_topics.clone()).collect()
            })
        }
        // Share groups are never forwarded, so one that is not empty has direct members.
        _ => members.extend(group_ids.into_iter().map(|group| Member {
            id: group.clone(),
            group,
            client_id: Str::default(),
            host: Str::default(),
            topics: Vec::new(),
        })),
    }
    Ok(members)
}
