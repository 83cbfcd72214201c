//! The messages about the groups of a cluster link: what a failover does to their offsets, and what the nodes exchange for that.
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// The offset from which a group loses nothing after a failover.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct GroupOffset {
    pub group: String,
    /// The topic that it reads.
    pub topic: String,
    pub partition: i32,
    /// The offset in the copy of the source's state, if it has one.
    pub from: Option<i64>,
    /// The offset from which nothing is lost.
    pub to: i64,
    /// Why the two differ.
    pub reason: OffsetReason,
    /// Whether the failover sets the offset. Otherwise the copy does not show whether that is needed, and the operator decides.
    pub is_applied: bool,
    /// The partitions that lack the first incomplete transaction, as `TOPIC-NUMBER`.
    pub missing_output: Vec<String>,
}

impl GroupOffset {
    /// A report has one entry per key. Compaction requires another decision of the operator than the other reasons do.
    pub fn key(&self) -> (String, String, i32, bool, bool) {
        let is_compaction = self.reason == OffsetReason::Compaction;
        (self.group.clone(), self.topic.clone(), self.partition, self.is_applied, is_compaction)
    }
}

/// The reason for a [`GroupOffset`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum OffsetReason {
    /// The source has removed the offset together with its topic, or its offset belongs to another topic of the same name.
    HeldTopic,
    /// The offset was committed in or after a transaction whose records were not all copied.
    MissingOutput,
    /// The copy does not show which partitions belong to the transaction that committed the offset.
    UnknownOutput,
    /// The start offset of a share group was never copied.
    ShareGroup,
    /// The offset was first committed or was removed after the last [`TopicCheck`], so the source may have deleted the topic.
    /// Or the topic was held before the first check, or the commit has the ID of another topic.
    UnconfirmedTopic,
    /// The group may have skipped a copied record that the source had removed, because a record that is now missing had the same key.
    Compaction,
}

/// Relates the commits in `__consumer_offsets`, which name no topic ID, to the linked topics: the link has read the source's end
/// offsets of that topic, and has then found that the source still has each linked topic.
///
/// A topic's deletion removes its offsets. So an offset that exists at these positions was committed in the copied topic, and
/// neither in an earlier nor in a later one with the same name.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct TopicCheck {
    /// The end offset of each partition.
    pub end_offsets: Vec<i64>,
    /// The check covers the topics that were linked up to this generation of the link.
    pub generation: Option<i64>,
    /// For the topics up to this generation, the copy of `__consumer_offsets` has reached such a check. It then has the removal
    /// of the offsets in their predecessors.
    pub copied_generation: Option<i64>,
}

impl TopicCheck {
    /// The position in a partition of `__consumer_offsets` before which the source had not deleted a topic; 0 if there is none.
    pub fn checked_end(&self, linked_generation: i64, partition: i32) -> i64 {
        let end = usize::try_from(partition).ok().and_then(|it| self.end_offsets.get(it));
        end.filter(|_| Some(linked_generation) <= self.generation).map_or(0, |it| *it)
    }

    /// The position in a partition of `__consumer_offsets` at which the offsets are known to belong to a topic; 0 if there is none.
    /// `log_end` is the end of the copy of that partition.
    pub fn confirmed_end(&self, linked_generation: i64, partition: i32, log_end: i64) -> i64 {
        let end = self.checked_end(linked_generation, partition);
        if log_end >= end || Some(linked_generation) <= self.copied_generation { end } else { 0 }
    }
}

/// A request between nodes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum GroupsRequest {
    /// The response is the [`CopyEvidence`] of the partitions that the node leads.
    Evidence {
        /// Older markers are omitted.
        since_ms: i64,
    },
    /// The response is an [`ExportedGroups`] with the local groups in the partitions that the node leads.
    Export {
        /// Whether they move into the topic of the local groups, and not out of it.
        to_local: bool,
    },
    /// Replaces the offsets of those groups that the node coordinates. The response has their names.
    Import {
        /// As in the export.
        to_local: bool,
        /// The offsets of each group.
        groups: BTreeMap<String, Vec<MovedOffset>>,
    },
    /// Deletes the share states of deleted topics. The response has the partitions of `__share_group_state` that the node serves.
    DeleteShareStates {
        /// The IDs of the topics, base64 without padding.
        topic_ids: Vec<String>,
    },
    /// The response is the [`StartedShareStates`] that the node coordinates.
    ShareStates {},
    /// Adds partitions to those share groups that the node coordinates. The response has their names.
    AddSharePartitions {
        /// The partitions in which the groups have a start offset.
        groups: SharePartitions,
    },
}

/// The partitions of each share group: the topic ID, base64 without padding, and the index.
pub type SharePartitions = BTreeMap<String, Vec<(String, i32)>>;

/// The share states that have a start offset.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StartedShareStates {
    /// The partitions of `__share_group_state` that were read.
    pub partitions: Vec<i32>,
    /// The partitions to which the states belong.
    pub groups: SharePartitions,
}

/// What the copies of the source's partitions contain.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct CopyEvidence {
    /// The log start offset of each partition, by topic.
    pub start_offsets: BTreeMap<String, BTreeMap<i32, i64>>,
    /// One entry per transactional producer and partition.
    pub markers: Vec<LastMarker>,
}

/// How far a partition has the transactions of a producer.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LastMarker {
    pub producer_id: i64,
    pub topic: String,
    pub partition: i32,
    /// The producer epoch of the last copied batch.
    pub epoch: i16,
    /// The timestamp of the last copied marker of that epoch; `None` if there is none.
    pub time_ms: Option<i64>,
}

/// The offsets of local groups.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ExportedGroups {
    /// The partitions that were read.
    pub partitions: Vec<i32>,
    /// The offsets of each group.
    pub groups: BTreeMap<String, Vec<MovedOffset>>,
}

/// A committed offset of a local group.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MovedOffset {
    pub topic: String,
    /// The ID that the topic had at the export, if it is known.
    pub topic_id: Option<String>,
    pub partition: i32,
    pub offset: i64,
    /// Its leader epoch, or -1.
    pub leader_epoch: i32,
    /// The client's metadata.
    pub metadata: String,
}
