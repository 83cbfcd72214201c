//! Share group administration: members and start offsets (KIP-932).
use super::groups::{check_group, each_of, is_described};
use super::{BrokerClient, Group, Kafka, Member, check, only};
use crate::Error;
use kafka_wire::Uuid;
use kafka_wire::messages::alter_share_group_offsets::{
    AlterShareGroupOffsetsRequestPartition, AlterShareGroupOffsetsRequestTopic,
};
use kafka_wire::messages::delete_share_group_offsets::DeleteShareGroupOffsetsRequestTopic;
use kafka_wire::messages::describe_share_group_offsets::{
    DescribeShareGroupOffsetsRequestGroup, DescribeShareGroupOffsetsRequestTopic,
};
use kafka_wire::messages::{
    AlterShareGroupOffsetsRequest, DeleteShareGroupOffsetsRequest, DescribeShareGroupOffsetsRequest,
    ShareGroupDescribeRequest,
};
use net::Address;
use std::collections::{BTreeMap, BTreeSet};

/// The progress of a share group in a partition.
#[derive(Clone, Copy, Debug)]
pub struct ShareOffset {
    /// The offset before which all records are complete; `None` before the first fetch.
    pub start: Option<i64>,
    /// The number of incomplete records, if the server reports it.
    pub lag: Option<i64>,
}

impl BrokerClient<'_> {
    /// A group that this broker coordinates, if it is a share group.
    pub async fn share_group(&self, name: &str) -> Result<Option<Group>, Error> {
        let request = ShareGroupDescribeRequest { group_ids: vec![name.into()], ..Default::default() };
        let group = only(self.call(&request).await?.groups, name)?;
        let members = group.members.iter().map(|member| Member {
            id: member.member_id.to_string(),
            client: member.client_id.to_string(),
            host: member.client_host.trim_start_matches('/').to_owned(),
            partitions: (member.assignment.topic_partitions.iter())
                .flat_map(|it| each_of(&it.topic_name, &it.partitions))
                .collect(),
            tasks: None,
        });
        let (state, assignor) = (group.group_state.to_string(), group.assignor_name.to_string());
        Ok(is_described(group.error_code, name)?.then(|| Group {
            kind: "share",
            state,
            assignor,
            members: members.collect(),
        }))
    }
}

/// Without partitions, the request asks for all that the group lists.
fn describe_request(
    group: &str,
    partitions: Option<BTreeMap<String, Vec<i32>>>,
) -> DescribeShareGroupOffsetsRequest {
    let topic = |(name, partitions): (String, Vec<i32>)| DescribeShareGroupOffsetsRequestTopic {
        topic_name: name.as_str().into(),
        partitions,
    };
    let topics = partitions.map(|it| it.into_iter().map(topic).collect());
    DescribeShareGroupOffsetsRequest {
        groups: vec![DescribeShareGroupOffsetsRequestGroup { group_id: group.into(), topics }],
    }
}

impl Kafka {
    pub(super) async fn share_group(
        &self,
        coordinator: &Address,
        name: &str,
    ) -> Result<Option<Group>, Error> {
        match self.offers::<ShareGroupDescribeRequest>(coordinator).await? {
            true => self.at(coordinator.clone()).share_group(name).await,
            false => Ok(None),
        }
    }

    /// A share group's progress, by topic and partition.
    pub async fn share_offsets(&self, group: &str) -> Result<BTreeMap<(String, i32), ShareOffset>, Error> {
        self.describe_share_offsets(&describe_request(group, None), group).await
    }

    async fn describe_share_offsets(
        &self,
        request: &DescribeShareGroupOffsetsRequest,
        group: &str,
    ) -> Result<BTreeMap<(String, i32), ShareOffset>, Error> {
        self.with_retries(|| async {
            let found = only(self.call(&self.coordinator(group).await?, request).await?.groups, group)?;
            check_group(found.error_code, group)?;
            let (mut all, known) = (BTreeMap::new(), |value: i64| (value >= 0).then_some(value));
            for topic in &found.topics {
                for it in &topic.partitions {
                    let key = (topic.topic_name.to_string(), it.partition_index);
                    check(
                        it.error_code,
                        it.error_message.as_ref(),
                        format_args!("partition {}-{}", key.0, key.1),
                    )?;
                    all.insert(key, ShareOffset { start: known(it.start_offset), lag: known(it.lag) });
                }
            }
            Ok(all)
        })
        .await
    }

    /// Those of the partitions in which a share group has no start offset, by topic ID. The group need not list them or exist.
    /// Partitions with an error are omitted, and the request is not retried.
    pub async fn partitions_without_share_offset(
        &self,
        group: &str,
        partitions: BTreeMap<String, Vec<i32>>,
    ) -> Result<BTreeSet<(Uuid, i32)>, Error> {
        let request = describe_request(group, Some(partitions));
        let found = only(self.call(&self.coordinator(group).await?, &request).await?.groups, group)?;
        check_group(found.error_code, group)?;
        let mut absent = BTreeSet::new();
        for topic in &found.topics {
            let lacking =
                topic.partitions.iter().filter(|it| !it.error_code.is_error() && it.start_offset < 0);
            absent.extend(lacking.map(|it| (topic.topic_id, it.partition_index)));
        }
        Ok(absent)
    }

    /// Sets the start offsets of a share group without members.
    pub async fn set_share_offsets(
        &self,
        group: &str,
        offsets: &BTreeMap<(String, i32), i64>,
    ) -> Result<(), Error> {
        let mut topics: BTreeMap<&str, Vec<_>> = BTreeMap::new();
        for ((topic, index), offset) in offsets {
            let partition =
                AlterShareGroupOffsetsRequestPartition { partition_index: *index, start_offset: *offset };
            topics.entry(topic).or_default().push(partition);
        }
        let topics = topics.into_iter().map(|(name, partitions)| AlterShareGroupOffsetsRequestTopic {
            topic_name: name.into(),
            partitions,
        });
        let request = AlterShareGroupOffsetsRequest { group_id: group.into(), topics: topics.collect() };
        self.with_retries(|| async {
            let response = self.call(&self.coordinator(group).await?, &request).await?;
            check(response.error_code, response.error_message.as_ref(), format_args!("group {group}"))?;
            let mut partitions = response.responses.iter().flat_map(|topic| &topic.partitions);
            partitions.try_for_each(|it| {
                check(it.error_code, it.error_message.as_ref(), format_args!("group {group}"))
            })
        })
        .await
    }

    /// Deletes the delivery state of a share group without members in one topic.
    pub async fn delete_share_offsets(&self, group: &str, topic: &str) -> Result<(), Error> {
        let topics = vec![DeleteShareGroupOffsetsRequestTopic { topic_name: topic.into() }];
        let request = DeleteShareGroupOffsetsRequest { group_id: group.into(), topics };
        self.with_retries(|| async {
            let response = self.call(&self.coordinator(group).await?, &request).await?;
            check_group(response.error_code, group)?;
            let result = only(response.responses, topic)?;
            check(result.error_code, result.error_message.as_ref(), format_args!("topic {topic}"))
        })
        .await
    }
}
