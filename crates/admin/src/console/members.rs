//! Who is in a group, by whichever protocol its members speak.
use super::brokers::{Brokers, ask};
use kafka_wire::messages::consumer_protocol::ConsumerProtocolAssignment;
use kafka_wire::messages::{
    ConsumerGroupDescribeRequest, DescribeGroupsRequest, consumer_group_describe, describe_groups,
};
use kafka_wire::{Bytes, Decoder, ErrorCode, Message, Str};
use std::collections::HashMap;

/// The members of a group.
#[derive(Default)]
pub(super) struct Roster {
    /// By what partitions are shared out.
    pub(super) assignor: Str,
    pub(super) members: Vec<Member>,
}

pub(super) struct Member {
    pub(super) id: Str,
    pub(super) client: Str,
    pub(super) host: Str,
    /// By topic and number.
    pub(super) partitions: Vec<(Str, i32)>,
}

/// The rosters of those groups of a coordinator that it tells: classic ones and those of KIP-848.
pub(super) async fn rosters(brokers: Brokers<'_>, node: i32, ids: &[Str]) -> HashMap<Str, Roster> {
    let request = DescribeGroupsRequest { groups: ids.to_vec(), include_authorized_operations: false };
    let (mut rosters, mut group_ids) = (HashMap::new(), Vec::new());
    for group in ask!(brokers, node, DescribeGroups 6, request).unwrap_or_default().groups {
        match group.error_code {
            ErrorCode::NONE => rosters.extend([(group.group_id.clone(), of_classic(group))]),
            ErrorCode::GROUP_ID_NOT_FOUND => group_ids.push(group.group_id),
            _ => {}
        }
    }
    if !group_ids.is_empty() {
        let request = ConsumerGroupDescribeRequest { group_ids, include_authorized_operations: false };
        let groups = ask!(brokers, node, ConsumerGroupDescribe 0, request).unwrap_or_default().groups;
        let told = groups.into_iter().filter(|group| !group.error_code.is_error());
        rosters.extend(told.map(|group| (group.group_id.clone(), of_consumers(group))));
    }
    rosters
}

fn of_classic(group: describe_groups::DescribedGroup) -> Roster {
    let members = group.members.into_iter().map(|member| Member {
        id: member.member_id,
        client: member.client_id,
        host: member.client_host,
        partitions: if group.protocol_type == "consumer" {
            assigned(&member.member_assignment)
        } else {
            Vec::new()
        },
    });
    Roster { members: members.collect(), assignor: group.protocol_data }
}

fn assigned(assignment: &Bytes) -> Vec<(Str, i32)> {
    // Every version begins as the first.
    let body = assignment.slice(assignment.len().min(size_of::<i16>())..);
    let topics = ConsumerProtocolAssignment::decode(&mut Decoder::new(body), 0)
        .unwrap_or_default()
        .assigned_partitions;
    topics.iter().flat_map(|topic| each(&topic.topic, &topic.partitions)).collect()
}

fn of_consumers(group: consumer_group_describe::DescribedGroup) -> Roster {
    let members = group.members.into_iter().map(|member| Member {
        id: member.member_id,
        client: member.client_id,
        host: member.client_host,
        partitions: member
            .assignment
            .topic_partitions
            .iter()
            .flat_map(|topic| each(&topic.topic_name, &topic.partitions))
            .collect(),
    });
    Roster { members: members.collect(), assignor: group.assignor_name }
}

fn each(topic: &Str, partitions: &[i32]) -> impl Iterator<Item = (Str, i32)> {
    partitions.iter().map(|partition| (topic.clone(), *partition))
}
