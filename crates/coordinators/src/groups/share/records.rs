//! The records of share groups in `__consumer_offsets`, in Kafka's own schemas.
use super::assignor::Assignment;
use super::topics::{Named, Topics};
use crate::machine::Encoded;
use bytes::Bytes;
use kafka_wire::messages::share_group_records::{self as wire, TopicInfo, TopicPartitionsInfo};
use kafka_wire::{EncodeError, Message, Str, decode_prefixed, encode_prefixed};
use std::collections::BTreeSet;
use std::sync::Arc;
use uuid::Uuid;

/// The key versions, which identify the record type.
const PROFILE: i16 = 10;
const EPOCH: i16 = 11;
const TARGET_EPOCH: i16 = 12;
const TARGET: i16 = 13;
const CURRENT: i16 = 14;
const TOPICS: i16 = 15;

/// A member's metadata and subscription.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Profile {
    pub rack: Option<Arc<str>>,
    /// Its `client.id`.
    pub client_id: Arc<str>,
    /// Where its connection comes from.
    pub client_host: Arc<str>,
    /// The topics that it subscribes to.
    pub topics: BTreeSet<Arc<str>>,
}

/// The assignment and epoch last sent to a member.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Current {
    pub(super) epoch: i32,
    pub(super) previous_epoch: i32,
    pub(super) partitions: Assignment,
}

/// A decoded record. A tombstone has no value.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum ShareRecord {
    Profile(Arc<str>, Option<Profile>),
    /// The group's epoch, and a hash of the partitions that there were to be assigned.
    Epoch(Option<(i32, i64)>),
    /// The epoch for which the targets were computed, and when, in milliseconds since 1970.
    TargetEpoch(Option<(i32, i64)>),
    Target(Arc<str>, Option<Assignment>),
    Current(Arc<str>, Option<Current>),
    Topics(Option<Topics>),
}

impl ShareRecord {
    /// Whether it is a tombstone.
    pub(super) fn removes(&self) -> bool {
        matches!(
            self,
            ShareRecord::Profile(_, None)
                | ShareRecord::Epoch(None)
                | ShareRecord::TargetEpoch(None)
                | ShareRecord::Target(_, None)
                | ShareRecord::Current(_, None)
                | ShareRecord::Topics(None)
        )
    }

    /// The record's key and value.
    pub(crate) fn encode(&self, group_id: &str) -> Result<Encoded, EncodeError> {
        let group_id = Str::from(group_id);
        match self {
            ShareRecord::Profile(member, profile) => encoded(
                &wire::ShareGroupMemberMetadataKey { group_id, member_id: text(member) },
                profile.as_ref().map(|profile| wire::ShareGroupMemberMetadataValue {
                    rack_id: profile.rack.as_ref().map(text),
                    client_id: text(&profile.client_id),
                    client_host: text(&profile.client_host),
                    subscribed_topic_names: profile.topics.iter().map(text).collect(),
                }),
            ),
            ShareRecord::Epoch(epoch) => encoded(
                &wire::ShareGroupMetadataKey { group_id },
                epoch.map(|(epoch, metadata_hash)| wire::ShareGroupMetadataValue { epoch, metadata_hash }),
            ),
            ShareRecord::TargetEpoch(epoch) => encoded(
                &wire::ShareGroupTargetAssignmentMetadataKey { group_id },
                epoch.map(|(assignment_epoch, assignment_timestamp)| {
                    wire::ShareGroupTargetAssignmentMetadataValue { assignment_epoch, assignment_timestamp }
                }),
            ),
            ShareRecord::Target(member, target) => encoded(
                &wire::ShareGroupTargetAssignmentMemberKey { group_id, member_id: text(member) },
                target.as_ref().map(|target| wire::ShareGroupTargetAssignmentMemberValue {
                    topic_partitions: listed(target, |topic_id, partitions| wire::TopicPartition {
                        topic_id,
                        partitions,
                    }),
                }),
            ),
            ShareRecord::Current(member, current) => encoded(
                &wire::ShareGroupCurrentMemberAssignmentKey { group_id, member_id: text(member) },
                current.as_ref().map(|current| wire::ShareGroupCurrentMemberAssignmentValue {
                    member_epoch: current.epoch,
                    previous_member_epoch: current.previous_epoch,
                    // Stable: a member of a share group has nothing to revoke.
                    state: 0,
                    assigned_partitions: listed(&current.partitions, |topic_id, partitions| {
                        wire::TopicPartitions { topic_id, partitions }
                    }),
                }),
            ),
            ShareRecord::Topics(topics) => encoded(
                &wire::ShareGroupStatePartitionMetadataKey { group_id },
                topics.as_ref().map(topics_to_wire),
            ),
        }
    }

    /// Decodes a record with this key version into its group and content. None if it is not a share group record.
    pub(crate) fn decode(
        version: i16,
        key: Bytes,
        value: Option<Bytes>,
    ) -> Result<Option<(Arc<str>, ShareRecord)>, String> {
        let (group_id, record) = match version {
            PROFILE => {
                let key: wire::ShareGroupMemberMetadataKey = read(key)?;
                let profile = converted(value, |value: wire::ShareGroupMemberMetadataValue| Profile {
                    rack: value.rack_id.as_ref().map(shared),
                    client_id: shared(&value.client_id),
                    client_host: shared(&value.client_host),
                    topics: value.subscribed_topic_names.iter().map(shared).collect(),
                })?;
                (key.group_id, ShareRecord::Profile(shared(&key.member_id), profile))
            }
            EPOCH => {
                let key: wire::ShareGroupMetadataKey = read(key)?;
                let epoch = converted(value, |value: wire::ShareGroupMetadataValue| {
                    (value.epoch, value.metadata_hash)
                })?;
                (key.group_id, ShareRecord::Epoch(epoch))
            }
            TARGET_EPOCH => {
                let key: wire::ShareGroupTargetAssignmentMetadataKey = read(key)?;
                let epoch = converted(value, |value: wire::ShareGroupTargetAssignmentMetadataValue| {
                    (value.assignment_epoch, value.assignment_timestamp)
                })?;
                (key.group_id, ShareRecord::TargetEpoch(epoch))
            }
            TARGET => {
                let key: wire::ShareGroupTargetAssignmentMemberKey = read(key)?;
                let target = converted(value, |value: wire::ShareGroupTargetAssignmentMemberValue| {
                    assignment(
                        value.topic_partitions.into_iter().map(|topic| (topic.topic_id, topic.partitions)),
                    )
                })?;
                (key.group_id, ShareRecord::Target(shared(&key.member_id), target))
            }
            CURRENT => {
                let key: wire::ShareGroupCurrentMemberAssignmentKey = read(key)?;
                let current =
                    converted(value, |value: wire::ShareGroupCurrentMemberAssignmentValue| Current {
                        epoch: value.member_epoch,
                        previous_epoch: value.previous_member_epoch,
                        partitions: assignment(
                            value
                                .assigned_partitions
                                .into_iter()
                                .map(|topic| (topic.topic_id, topic.partitions)),
                        ),
                    })?;
                (key.group_id, ShareRecord::Current(shared(&key.member_id), current))
            }
            TOPICS => {
                let key: wire::ShareGroupStatePartitionMetadataKey = read(key)?;
                (key.group_id, ShareRecord::Topics(converted(value, topics_from_wire)?))
            }
            _ => return Ok(None),
        };
        Ok(Some((shared(&group_id), record)))
    }
}

fn topics_to_wire(topics: &Topics) -> wire::ShareGroupStatePartitionMetadataValue {
    let info = |(id, topic): (&Uuid, &Named)| TopicPartitionsInfo {
        topic_id: *id,
        topic_name: text(&topic.name),
        partitions: topic.partitions.iter().copied().collect(),
    };
    let deleting =
        topics.deleting.iter().map(|(id, name)| TopicInfo { topic_id: *id, topic_name: text(name) });
    wire::ShareGroupStatePartitionMetadataValue {
        initializing_topics: topics.initializing.iter().map(info).collect(),
        initialized_topics: topics.initialized.iter().map(info).collect(),
        deleting_topics: deleting.collect(),
    }
}

fn topics_from_wire(value: wire::ShareGroupStatePartitionMetadataValue) -> Topics {
    let named = |info: TopicPartitionsInfo| {
        (
            info.topic_id,
            Named { name: shared(&info.topic_name), partitions: info.partitions.into_iter().collect() },
        )
    };
    Topics {
        initializing: value.initializing_topics.into_iter().map(named).collect(),
        initialized: value.initialized_topics.into_iter().map(named).collect(),
        deleting: value
            .deleting_topics
            .iter()
            .map(|info| (info.topic_id, shared(&info.topic_name)))
            .collect(),
    }
}

fn encoded<K: Message>(key: &K, value: Option<impl Message>) -> Result<Encoded, EncodeError> {
    let value = value.map(|value| encode_prefixed(&value, 0)).transpose()?;
    Ok(Encoded { key: encode_prefixed(key, K::VERSIONS.max)?, value })
}

fn read<M: Message>(bytes: Bytes) -> Result<M, String> {
    decode_prefixed(bytes).map(|(_, message)| message).map_err(|error| error.to_string())
}

fn converted<M: Message, T>(value: Option<Bytes>, convert: impl FnOnce(M) -> T) -> Result<Option<T>, String> {
    value.map(|value| read(value).map(convert)).transpose()
}

fn listed<T>(assignment: &Assignment, topic: impl Fn(Uuid, Vec<i32>) -> T) -> Vec<T> {
    assignment.iter().map(|(id, partitions)| topic(*id, partitions.iter().copied().collect())).collect()
}

fn assignment(topics: impl Iterator<Item = (Uuid, Vec<i32>)>) -> Assignment {
    let topics = topics.filter(|(_, partitions)| !partitions.is_empty());
    topics.map(|(id, partitions)| (id, partitions.into_iter().collect())).collect()
}

fn text(text: &Arc<str>) -> Str {
    Str::from(&**text)
}

fn shared(text: &Str) -> Arc<str> {
    Arc::from(&**text)
}
