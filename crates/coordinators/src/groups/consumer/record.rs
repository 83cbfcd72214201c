//! The records of a consumer group in `__consumer_offsets`, in Kafka's format.
use super::TopicId;
use crate::groups::modern::{
    Change, CurrentAssignment, Progress, Target, Unit, by_key, key, read_key, read_value, value, with_epochs,
};
use crate::machine::Encoded;
use kafka_wire::messages::consumer_group_heartbeat::TopicPartitions;
use kafka_wire::messages::consumer_group_records::{
    ConsumerGroupCurrentMemberAssignmentValue as HoldingValue,
    ConsumerGroupTargetAssignmentMemberValue as TargetValue, HeldPartitions,
};
use kafka_wire::{DecodeError, EncodeError, Str};
use std::collections::BTreeMap;
use std::sync::Arc;

pub(super) use kafka_wire::messages::consumer_group_records::{
    ConsumerGroupMemberMetadataValue as Profile, ConsumerGroupMetadataValue as Epoch,
    ConsumerGroupRegularExpressionValue as Matches,
};

const EPOCH: i16 = 3;
const OBSOLETE: i16 = 4;
const MEMBER: i16 = 5;
const TARGET_EPOCH: i16 = 6;
const TARGET: i16 = 7;
const HOLDING: i16 = 8;
const PATTERN: i16 = 16;

/// A record of a consumer group; without a value it is a tombstone. Lists of topics are sorted and have none twice.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum ConsumerRecord {
    /// The group's epoch, and the hash of its topics then.
    Epoch(Option<Epoch>),
    /// Whether a Kafka 4.0 record of the group's topic metadata exists. Only its tombstone is ever written.
    Obsolete(bool),
    /// A member's metadata and subscription.
    Member(Str, Option<Arc<Profile>>),
    /// The topics that match a regular expression.
    Pattern(Str, Option<Arc<Matches>>),
    Assignment(Change<TopicId>),
}

impl From<Change<TopicId>> for ConsumerRecord {
    fn from(change: Change<TopicId>) -> ConsumerRecord {
        ConsumerRecord::Assignment(change)
    }
}

impl ConsumerRecord {
    /// Whether keys of this type are those of consumer groups.
    pub(crate) fn has_type(kind: i16) -> bool {
        matches!(kind, EPOCH..=HOLDING | PATTERN)
    }

    pub(crate) fn is_tombstone(&self) -> bool {
        match self {
            Self::Epoch(None) | Self::Obsolete(false) | Self::Member(_, None) | Self::Pattern(_, None) => {
                true
            }
            Self::Assignment(change) => change.is_tombstone(),
            _ => false,
        }
    }

    /// Its key and its value.
    pub(crate) fn encode(&self, group: &str) -> Result<Encoded, EncodeError> {
        let (kind, name, value) = match self {
            Self::Epoch(epoch) => (EPOCH, None, value(epoch.as_ref())),
            Self::Obsolete(_) => (OBSOLETE, None, Ok(None)),
            Self::Member(id, profile) => (MEMBER, Some(id), value(profile.as_deref())),
            Self::Pattern(pattern, matches) => (PATTERN, Some(pattern), value(matches.as_deref())),
            Self::Assignment(Change::TargetEpoch(epoch)) => (TARGET_EPOCH, None, value(epoch.as_ref())),
            Self::Assignment(Change::Target(id, target)) => {
                let target = target.as_deref().map(|target| TargetValue { topic_partitions: listed(target) });
                (TARGET, Some(id), value(target.as_ref()))
            }
            Self::Assignment(Change::Holding(id, holding)) => {
                (HOLDING, Some(id), value(holding.as_deref().map(holding_value).as_ref()))
            }
        };
        Ok(Encoded { key: key(kind, group, name)?, value: value? })
    }

    /// Reads a record whose key has one of these types; returns it with its group.
    pub(crate) fn decode(kind: i16, key: &[u8], value: Option<&[u8]>) -> Result<(Str, Self), DecodeError> {
        let (group, name) = read_key(key, matches!(kind, MEMBER | TARGET | HOLDING | PATTERN))?;
        let record = match kind {
            EPOCH => Self::Epoch(read_value(value)?),
            MEMBER => {
                let tidy = |mut profile: Profile| {
                    sort(&mut profile.subscribed_topic_names);
                    Arc::new(profile)
                };
                Self::Member(name, read_value(value)?.map(tidy))
            }
            PATTERN => {
                let tidy = |mut matches: Matches| {
                    sort(&mut matches.topics);
                    Arc::new(matches)
                };
                Self::Pattern(name, read_value(value)?.map(tidy))
            }
            TARGET_EPOCH => Change::TargetEpoch(read_value(value)?).into(),
            TARGET => {
                let target = |value: TargetValue| Arc::new(partitions(&value.topic_partitions));
                Change::Target(name, read_value(value)?.map(target)).into()
            }
            HOLDING => Change::Holding(name, read_value(value)?.map(holding).map(Arc::new)).into(),
            _ => Self::Obsolete(value.is_some()),
        };
        Ok((group, record))
    }
}

/// Sorts and deduplicates a list of topics, as records require.
pub(super) fn sort(topics: &mut Vec<Str>) {
    topics.sort_unstable();
    topics.dedup();
}

/// Sorted partitions as messages list them.
pub(super) fn listed<'a>(partitions: impl IntoIterator<Item = &'a Unit<TopicId>>) -> Vec<TopicPartitions> {
    by_key(partitions).map(|(topic_id, partitions)| TopicPartitions { topic_id, partitions }).collect()
}

/// The partitions that a message lists.
pub(super) fn partitions(topics: &[TopicPartitions]) -> Target<TopicId> {
    topics.iter().flat_map(|topic| topic.partitions.iter().map(|index| (topic.topic_id, *index))).collect()
}

fn holding_value(holding: &CurrentAssignment<TopicId>) -> HoldingValue {
    let held = |units: &BTreeMap<Unit<TopicId>, i32>| {
        let mut epochs = units.values().copied();
        let topic = |(topic_id, partitions): (TopicId, Vec<i32>)| HeldPartitions {
            topic_id,
            assignment_epochs: Some(epochs.by_ref().take(partitions.len()).collect()),
            partitions,
        };
        by_key(units.keys()).map(topic).collect()
    };
    HoldingValue {
        member_epoch: holding.epoch,
        previous_member_epoch: holding.previous_epoch,
        state: holding.progress as i8,
        assigned_partitions: held(&holding.assigned),
        partitions_pending_revocation: held(&holding.revoking),
    }
}

fn holding(value: HoldingValue) -> CurrentAssignment<TopicId> {
    let epoch = value.member_epoch;
    let units = |topics: Vec<HeldPartitions>| {
        let of = |it: HeldPartitions| with_epochs(it.topic_id, it.partitions, it.assignment_epochs, epoch);
        topics.into_iter().flat_map(of).collect()
    };
    CurrentAssignment {
        epoch,
        previous_epoch: value.previous_member_epoch,
        progress: Progress::from_number(value.state),
        assigned: units(value.assigned_partitions),
        revoking: units(value.partitions_pending_revocation),
    }
}
