//! Consumer group administration: members and committed offsets.
use super::deletion::is_found;
use super::{BrokerClient, Kafka, Tasks, address, check, only};
use crate::Error;
use futures_util::future::try_join_all;
use kafka_wire::messages::consumer_protocol::ConsumerProtocolAssignment;
use kafka_wire::messages::describe_groups::{DescribedGroup, DescribedGroupMember};
use kafka_wire::messages::offset_commit::{OffsetCommitRequestPartition, OffsetCommitRequestTopic};
use kafka_wire::messages::offset_delete::{OffsetDeleteRequestPartition, OffsetDeleteRequestTopic};
use kafka_wire::messages::offset_fetch::OffsetFetchRequestGroup;
use kafka_wire::messages::{
    ConsumerGroupDescribeRequest, DeleteGroupsRequest, DescribeGroupsRequest, FindCoordinatorRequest,
    ListGroupsRequest, OffsetCommitRequest, OffsetDeleteRequest, OffsetFetchRequest, consumer_group_describe,
};
use kafka_wire::{Bytes, Decoder, ErrorCode, Message as _};
use net::Address;
use std::collections::{BTreeMap, HashMap};

/// The kind of a group whose members assign the partitions themselves.
const CLASSIC: &str = "classic";
/// The first OffsetFetch version that takes several groups (KIP-709).
const BATCHED_OFFSET_FETCH: i16 = 8;

/// The committed offsets of a group, by topic and partition.
pub type GroupOffsets = BTreeMap<(String, i32), i64>;

/// A group in the list of all.
#[derive(Clone, Debug)]
pub struct ListedGroup {
    pub name: String,
    /// `classic`, `consumer`, `share` or `streams`.
    pub kind: String,
    /// Such as `Stable` or `Empty`; empty if the server does not report it.
    pub state: String,
    /// The broker that coordinates it.
    pub coordinator: i32,
}

/// A group with its members.
#[derive(Clone, Debug)]
pub struct Group {
    /// `classic`, `consumer`, `share` or `streams`.
    pub kind: &'static str,
    /// Such as `Stable` or `Empty`.
    pub state: String,
    /// How partitions are assigned, such as `range`.
    pub assignor: String,
    pub members: Vec<Member>,
}

/// A member of a group.
#[derive(Clone, Debug)]
pub struct Member {
    pub id: String,
    /// Its client id.
    pub client: String,
    pub host: String,
    /// Its assigned partitions.
    pub partitions: Vec<(String, i32)>,
    /// Its tasks, in a streams group.
    pub tasks: Option<Tasks>,
}

/// A committed offset.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Committed {
    /// The next offset that it reads.
    pub offset: i64,
    pub metadata: String,
}

impl Kafka {
    /// The groups that have a coordinator, by their names.
    pub async fn groups(&self) -> Result<Vec<ListedGroup>, Error> {
        self.with_retries(|| self.list_groups()).await
    }

    /// Asks each broker once.
    pub(super) async fn list_groups(&self) -> Result<Vec<ListedGroup>, Error> {
        let brokers = self.fetch_metadata(Some(&[]), false).await?.brokers.into_iter();
        let lists = brokers.map(|broker| async move { self.at(broker.address).groups(broker.id).await });
        let mut groups = try_join_all(lists).await?.concat();
        groups.sort_by(|one, other| one.name.cmp(&other.name));
        Ok(groups)
    }

    /// A group with its members.
    pub async fn group(&self, name: &str) -> Result<Group, Error> {
        self.with_retries(|| async {
            let coordinator = self.coordinator(name).await?;
            if let Some(group) = self.consumer_group(&coordinator, name).await? {
                return Ok(group);
            }
            match self.classic_group(&coordinator, name).await {
                Err(error) if error.is_missing() => match self.share_group(&coordinator, name).await? {
                    Some(group) => Ok(group),
                    None => self.streams_group(&coordinator, name).await?.ok_or(error),
                },
                result => result,
            }
        })
        .await
    }

    /// The group if its coordinator assigns the partitions (KIP-848).
    async fn consumer_group(&self, coordinator: &Address, name: &str) -> Result<Option<Group>, Error> {
        if !self.offers::<ConsumerGroupDescribeRequest>(coordinator).await? {
            return Ok(None);
        }
        let request = ConsumerGroupDescribeRequest { group_ids: vec![name.into()], ..Default::default() };
        let group = only(self.call(coordinator, &request).await?.groups, name)?;
        Ok(is_described(group.error_code, name)?.then(|| consumer_group_of(group)))
    }

    async fn classic_group(&self, coordinator: &Address, name: &str) -> Result<Group, Error> {
        let request = DescribeGroupsRequest { groups: vec![name.into()], ..Default::default() };
        let group = only(self.call(coordinator, &request).await?.groups, name)?;
        check_group(group.error_code, name)?;
        if group.group_state == "Dead" {
            return Err(Error::Missing(format!("group {name}")));
        }
        Ok(classic_group_of(group))
    }

    /// A group's committed offsets, by topic and partition.
    pub async fn committed(&self, group: &str) -> Result<BTreeMap<(String, i32), Committed>, Error> {
        self.with_retries(|| async { self.at(self.coordinator(group).await?).committed(group).await }).await
    }

    /// A group's committed offsets, each with the time since which it has had its value. Apache Kafka does not report that.
    pub async fn committed_with_times(
        &self,
        group: &str,
    ) -> Result<BTreeMap<(String, i32), (Committed, Option<i64>)>, Error> {
        self.with_retries(|| async {
            self.at(self.coordinator(group).await?).fetch_committed(group, true).await
        })
        .await
    }

    /// Commits offsets for a group without members.
    pub async fn commit(
        &self,
        group: &str,
        offsets: &BTreeMap<(String, i32), Committed>,
    ) -> Result<(), Error> {
        self.with_retries(|| async { self.at(self.coordinator(group).await?).commit(group, offsets).await })
            .await
    }

    /// Deletes a group without members, and its offsets.
    pub async fn delete_group(&self, group: &str) -> Result<(), Error> {
        let existed = is_found(self.group(group).await)?;
        let attempt = || async { self.at(self.coordinator(group).await?).delete_group(group).await };
        self.retry_deletion(existed, attempt).await
    }

    /// Deletes a group's committed offsets in partitions of a topic.
    pub async fn delete_offsets(&self, group: &str, topic: &str, partitions: &[i32]) -> Result<(), Error> {
        let partitions =
            partitions.iter().map(|&partition_index| OffsetDeleteRequestPartition { partition_index });
        let topics = vec![OffsetDeleteRequestTopic { name: topic.into(), partitions: partitions.collect() }];
        let request = OffsetDeleteRequest { group_id: group.into(), topics };
        // A group without members can be removed with its last offset.
        self.retry_deletion(true, || async {
            let response = self.call(&self.coordinator(group).await?, &request).await?;
            check_group(response.error_code, group)?;
            only(response.topics, topic)?
                .partitions
                .iter()
                .try_for_each(|it| check_group(it.error_code, group))
        })
        .await
    }

    /// The address of a group's coordinator. The lookup is not retried.
    pub async fn coordinator(&self, group: &str) -> Result<Address, Error> {
        self.find_coordinator(group, 0, "group").await
    }

    /// The same for a transactional id.
    pub async fn transaction_coordinator(&self, id: &str) -> Result<Address, Error> {
        self.find_coordinator(id, 1, "transactional id").await
    }

    async fn find_coordinator(&self, key: &str, key_type: i8, noun: &str) -> Result<Address, Error> {
        let request = FindCoordinatorRequest { key: key.into(), key_type, ..Default::default() };
        let found = self.call_any(&request).await?;
        self.known.lock().has_responded = true;
        check(found.error_code, found.error_message.as_ref(), format_args!("{noun} {key}"))?;
        Ok(address(&found.host, found.port))
    }
}

impl BrokerClient<'_> {
    /// The groups that this broker, whose ID is `id`, coordinates.
    pub async fn groups(&self, id: i32) -> Result<Vec<ListedGroup>, Error> {
        let response = self.call(&ListGroupsRequest::default()).await?;
        check(response.error_code, None, format_args!("the groups of node {id}"))?;
        let groups = response.groups.into_iter().map(|group| ListedGroup {
            name: group.group_id.into(),
            kind: if group.group_type.is_empty() { CLASSIC.into() } else { group.group_type.to_lowercase() },
            state: group.group_state.into(),
            coordinator: id,
        });
        Ok(groups.collect())
    }

    /// The ID of a group's coordinator.
    pub async fn coordinator_id(&self, group: &str) -> Result<i32, Error> {
        let found = self.call(&FindCoordinatorRequest { key: group.into(), ..Default::default() }).await?;
        check(found.error_code, found.error_message.as_ref(), format_args!("group {group}"))?;
        Ok(found.node_id)
    }

    /// The classic and consumer groups among `names`. Groups that cannot be described are omitted.
    pub async fn describe_groups(&self, names: &[String]) -> HashMap<String, Group> {
        let request =
            DescribeGroupsRequest { groups: names.iter().map(Into::into).collect(), ..Default::default() };
        let (mut groups, mut group_ids) = (HashMap::new(), Vec::new());
        for group in self.call(&request).await.unwrap_or_default().groups {
            match group.error_code {
                ErrorCode::NONE if group.group_state == "Dead" => group_ids.push(group.group_id),
                ErrorCode::NONE => groups.extend([(group.group_id.to_string(), classic_group_of(group))]),
                _ => {}
            }
        }
        if !group_ids.is_empty() {
            let request = ConsumerGroupDescribeRequest { group_ids, ..Default::default() };
            let described = self.call(&request).await.unwrap_or_default().groups;
            let described = described.into_iter().filter(|group| !group.error_code.is_error());
            groups.extend(described.map(|group| (group.group_id.to_string(), consumer_group_of(group))));
        }
        groups
    }

    /// The committed offsets of a group that this broker coordinates.
    pub async fn committed(&self, group: &str) -> Result<BTreeMap<(String, i32), Committed>, Error> {
        Ok(self
            .fetch_committed(group, false)
            .await?
            .into_iter()
            .map(|(key, (offset, _))| (key, offset))
            .collect())
    }

    async fn fetch_committed(
        &self,
        group: &str,
        include_times: bool,
    ) -> Result<BTreeMap<(String, i32), (Committed, Option<i64>)>, Error> {
        let request =
            OffsetFetchRequest { group_id: group.into(), topics: None, include_times, ..Default::default() };
        let response = self.call(&request).await?;
        check_group(response.error_code, group)?;
        let mut all = BTreeMap::new();
        for topic in response.topics {
            for found in topic.partitions {
                check_group(found.error_code, group)?;
                let metadata = found.metadata.map(String::from).unwrap_or_default();
                if found.committed_offset >= 0 {
                    let committed = Committed { offset: found.committed_offset, metadata };
                    all.insert(
                        (topic.name.to_string(), found.partition_index),
                        (committed, Some(found.unchanged_since_ms).filter(|ms| *ms >= 0)),
                    );
                }
            }
        }
        Ok(all)
    }

    /// The committed offsets of several groups. Groups with an error are omitted. It needs Kafka 3.0 or later.
    pub async fn group_offsets(&self, names: &[String]) -> Result<HashMap<String, GroupOffsets>, Error> {
        let group = |name: &String| OffsetFetchRequestGroup {
            group_id: name.into(),
            topics: None,
            ..Default::default()
        };
        let request = OffsetFetchRequest { groups: names.iter().map(group).collect(), ..Default::default() };
        let response = self.kafka.call_version(&self.address, &request, BATCHED_OFFSET_FETCH).await?;
        let groups = response.groups.into_iter().filter(|group| !group.error_code.is_error()).map(|group| {
            let offsets = group.topics.iter().flat_map(|topic| {
                let partitions = topic.partitions.iter().filter(|it| it.committed_offset >= 0);
                partitions.map(|it| ((topic.name.to_string(), it.partition_index), it.committed_offset))
            });
            let offsets = offsets.collect();
            (group.group_id.into(), offsets)
        });
        Ok(groups.collect())
    }

    /// Commits offsets for a group without members.
    pub async fn commit(
        &self,
        group: &str,
        offsets: &BTreeMap<(String, i32), Committed>,
    ) -> Result<(), Error> {
        self.commit_as(group, "", -1, offsets).await
    }

    pub(super) async fn commit_as(
        &self,
        group: &str,
        member: &str,
        generation: i32,
        offsets: &BTreeMap<(String, i32), Committed>,
    ) -> Result<(), Error> {
        let mut topics: BTreeMap<&str, Vec<OffsetCommitRequestPartition>> = BTreeMap::new();
        for ((topic, partition), committed) in offsets {
            topics.entry(topic).or_default().push(OffsetCommitRequestPartition {
                partition_index: *partition,
                committed_offset: committed.offset,
                committed_metadata: Some((&committed.metadata).into()),
                ..Default::default()
            });
        }
        let topics = topics.into_iter().map(|(name, partitions)| OffsetCommitRequestTopic {
            name: name.into(),
            partitions,
            ..Default::default()
        });
        let request = OffsetCommitRequest {
            group_id: group.into(),
            member_id: member.into(),
            generation_id_or_member_epoch: generation,
            topics: topics.collect(),
            ..Default::default()
        };
        let response = self.call(&request).await?;
        let mut partitions = response.topics.iter().flat_map(|topic| &topic.partitions);
        partitions.try_for_each(|partition| check_group(partition.error_code, group))
    }

    /// Deletes a group without members, and its offsets.
    pub async fn delete_group(&self, group: &str) -> Result<(), Error> {
        let request = DeleteGroupsRequest { groups_names: vec![group.into()] };
        let response = self.call(&request).await?;
        check_group(only(response.results, group)?.error_code, group)
    }
}

fn consumer_group_of(group: consumer_group_describe::DescribedGroup) -> Group {
    let members = group.members.into_iter().map(|member| {
        let topics = member.assignment.topic_partitions.iter();
        Member {
            tasks: None,
            partitions: topics.flat_map(|it| each_of(&it.topic_name, &it.partitions)).collect(),
            id: member.member_id.into(),
            client: member.client_id.into(),
            host: member.client_host.trim_start_matches('/').to_owned(),
        }
    });
    let (state, assignor) = (group.group_state.into(), group.assignor_name.into());
    Group { kind: "consumer", state, assignor, members: members.collect() }
}

fn classic_group_of(group: DescribedGroup) -> Group {
    let are_consumers = group.protocol_type == "consumer";
    let member = |member: DescribedGroupMember| Member {
        tasks: None,
        id: member.member_id.into(),
        client: member.client_id.into(),
        host: member.client_host.trim_start_matches('/').to_owned(),
        partitions: if are_consumers { assigned(&member.member_assignment) } else { Vec::new() },
    };
    Group {
        kind: CLASSIC,
        state: group.group_state.into(),
        assignor: group.protocol_data.into(),
        members: group.members.into_iter().map(member).collect(),
    }
}

/// Whether a request for one type of group has found a group of that type.
pub(super) fn is_described(code: ErrorCode, group: &str) -> Result<bool, Error> {
    match code {
        ErrorCode::GROUP_ID_NOT_FOUND | ErrorCode::UNSUPPORTED_VERSION => Ok(false),
        code => check_group(code, group).map(|()| true),
    }
}

pub(super) fn check_group(code: ErrorCode, group: &str) -> Result<(), Error> {
    match code {
        ErrorCode::GROUP_ID_NOT_FOUND => Err(Error::Missing(format!("group {group}"))),
        code => check(code, None, format_args!("group {group}")),
    }
}

/// The partitions of a classic consumer. Every version of an assignment begins as the first one does; during a rebalance there is none.
pub(super) fn assigned(assignment: &Bytes) -> Vec<(String, i32)> {
    let mut body = Decoder::new(assignment.slice(assignment.len().min(2)..));
    let topics = ConsumerProtocolAssignment::decode(&mut body, 0).unwrap_or_default().assigned_partitions;
    topics.iter().flat_map(|it| each_of(&it.topic, &it.partitions)).collect()
}

pub(super) fn each_of(topic: &str, partitions: &[i32]) -> impl Iterator<Item = (String, i32)> {
    partitions.iter().map(|index| (topic.to_owned(), *index))
}
