//! Identifies the topic of a committed offset, so that the offset never applies to a later topic with the same name. The tombstones
//! of a deleted topic are not enough: a group can be without a coordinator, or its coordinator can fail to replicate them.
//!
//! A record header has the topic ID and the cluster ID. Linked clusters can have different IDs for the same topic, so only a commit
//! of this cluster can prove that its topic was replaced. Another cluster's ID counts only for a topic that the link does not copy.
//!
//! Invariant: an offset whose topic is not identified stays valid if its partition exists.
//! Tested in `crates/coordinators/src/tests/recreated_topics.rs` and `crates/coordinators/src/groups/tests/topic_identity.rs`.
use super::coordinator::OFFSETS_TOPIC;
use super::entry::Entry;
use super::offsets::tombstone;
use super::records::{GroupRecord, OffsetValue};
use crate::effects::Effects;
use crate::machine::Context;
use controller::view::{ClusterView, TopicView};
use log::{RecordHeader, RecordView};
use std::collections::HashSet;
use std::sync::Arc;
use uuid::Uuid;

const HEADER_KEY: &[u8] = b"zoolog.topic";
/// The header with the partition's leader epoch at the commit. It is omitted for epoch 0, which precedes every cut.
const EPOCH_HEADER_KEY: &[u8] = b"zoolog.epoch";
const TOPIC_ID_BYTES: usize = 16;
/// Upper bounds for the header of a batch, and for an offset's record without its strings and its identity.
const BATCH_OVERHEAD_BYTES: usize = 64;
const RECORD_OVERHEAD_BYTES: usize = 98;

/// The log to which an offset refers.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct TopicIdentity {
    /// A topic ID, followed by the ID of the cluster in which the topic has it.
    ids: Arc<[u8]>,
    /// The partition's leader epoch in the coordinator's view, big-endian.
    leader_epoch: [u8; 4],
}

impl TopicIdentity {
    /// A partition of this cluster in its current leader epoch. `None` for the nil ID.
    pub(super) fn new(view: &ClusterView, topic_id: Uuid, partition: i32) -> Option<TopicIdentity> {
        let ids = topic_id.as_bytes().iter().chain(view.cluster_id.as_bytes()).copied();
        let state = view.topic_by_id(topic_id).and_then(|topic| topic.partition(partition));
        let leader_epoch = state.map_or(0, |it| it.leader_epoch.max(0)).to_be_bytes();
        (!topic_id.is_nil()).then(|| TopicIdentity { ids: ids.collect(), leader_epoch })
    }

    /// A partition of the topic that has this name now.
    pub(super) fn current(view: &ClusterView, topic: &str, partition: i32) -> Option<TopicIdentity> {
        TopicIdentity::new(view, view.topic(topic)?.id, partition)
    }

    pub(super) fn from_record(record: &RecordView<'_>) -> Option<TopicIdentity> {
        let ids = Arc::from(record.header(HEADER_KEY).flatten()?);
        let leader_epoch = record.header(EPOCH_HEADER_KEY).flatten().and_then(|it| it.try_into().ok());
        Some(TopicIdentity { ids, leader_epoch: leader_epoch.unwrap_or_default() })
    }

    pub(super) fn headers(&self) -> impl Iterator<Item = RecordHeader<'_>> {
        let epoch = RecordHeader { key: EPOCH_HEADER_KEY, value: Some(&self.leader_epoch[..]) };
        let ids = RecordHeader { key: HEADER_KEY, value: Some(&self.ids[..]) };
        [ids].into_iter().chain((self.leader_epoch != [0; 4]).then_some(epoch))
    }

    /// The leader epoch at the commit, if this cluster made it in this topic.
    pub(super) fn epoch_in(&self, view: &ClusterView, topic: &TopicView) -> Option<i32> {
        (self.local_id(view) == Some(topic.id)).then(|| i32::from_be_bytes(self.leader_epoch))
    }

    /// Whether this is neither the copy of a linked topic nor its original. False if the ID of the original is unknown.
    pub(super) fn is_unrelated_to_copy(&self, view: &ClusterView, topic: &str) -> bool {
        let linked = view.link.as_ref().and_then(|link| link.topics.get(topic));
        let source_id = linked.and_then(|it| it.source_id.as_deref()).and_then(log::id::parse_id);
        let (Some(source_id), Some(copy)) = (source_id, view.topic(topic)) else { return false };
        !self.ids.starts_with(source_id.as_bytes()) && !self.ids.starts_with(copy.id.as_bytes())
    }

    /// The topic ID, if it is one of this cluster.
    fn local_id(&self, view: &ClusterView) -> Option<Uuid> {
        let (topic_id, cluster_id) = self.ids.split_first_chunk::<TOPIC_ID_BYTES>()?;
        (cluster_id == view.cluster_id.as_bytes()).then(|| Uuid::from_bytes(*topic_id))
    }

    /// The topic ID, if it is one of another cluster.
    fn foreign_id(&self, view: &ClusterView) -> Option<Uuid> {
        let (topic_id, cluster_id) = self.ids.split_first_chunk::<TOPIC_ID_BYTES>()?;
        (cluster_id != view.cluster_id.as_bytes()).then(|| Uuid::from_bytes(*topic_id))
    }
}

/// Whether a link has copied an offset without its topic, and this cluster's topic of that name is another one or lacks the partition.
fn is_of_uncopied_partition(
    view: &ClusterView,
    topic: &TopicView,
    partition: i32,
    value: &OffsetValue,
) -> bool {
    if view.link.as_ref().is_some_and(|link| link.links(&topic.name)) {
        return false;
    }
    let has_copied_offsets = view.link.as_ref().is_some_and(|link| link.copies_coordinators);
    let is_absent = topic.partition(partition).is_none();
    match &value.identity {
        Some(identity) => {
            identity.foreign_id(view).is_some_and(|id| is_absent || (has_copied_offsets && id != topic.id))
        }
        None => has_copied_offsets && is_absent,
    }
}

/// Removes the identities from the offsets of one batch if it could otherwise exceed `max.message.bytes`.
pub(super) fn fit_batch(records: &mut [GroupRecord], view: &ClusterView) {
    let Some(state_topic) = view.topic(OFFSETS_TOPIC) else { return };
    let mut bytes = BATCH_OVERHEAD_BYTES;
    for record in records.iter() {
        if let GroupRecord::Offset { group_id, topic, value, .. } = record {
            bytes += RECORD_OVERHEAD_BYTES + group_id.len() + topic.len();
            if let Some(value) = value {
                bytes += value.metadata.len() + value.identity.as_ref().map_or(0, |it| it.ids.len());
            }
        }
    }
    if bytes > usize::try_from(state_topic.config.max_message_bytes).unwrap_or(0) {
        for record in records {
            if let GroupRecord::Offset { value: Some(value), .. } = record {
                value.identity = None;
            }
        }
    }
}

impl Entry {
    /// The committed offsets, except those of replaced topics.
    pub(super) fn valid_offsets(
        &self,
        view: &ClusterView,
    ) -> impl Iterator<Item = (&Arc<str>, i32, &OffsetValue)> {
        self.offsets.iter().filter(move |(topic, _, value)| !self.is_replaced(view, topic, value))
    }

    /// Whether an offset was committed in an earlier topic with this name.
    pub(super) fn is_replaced(&self, view: &ClusterView, topic: &str, value: &OffsetValue) -> bool {
        let committed_in = value.identity.as_ref().and_then(|it| it.local_id(view));
        let (Some(committed_in), Some(current)) = (committed_in, view.topic(topic)) else { return false };
        if committed_in == current.id || current.id.is_nil() {
            return false;
        }
        // A fail-back can return this cluster's commits together with their topic, which then has the source's ID. Those of
        // local groups never left this cluster.
        if view.link.as_ref().is_some_and(|link| link.is_local_group(&self.id)) {
            return true;
        }
        // The link can be removed before they are written again, so the topic records the fail-back too.
        if current.failback_ms.is_some_and(|failback_ms| value.committed_at <= failback_ms) {
            return false;
        }
        let link = view.link.as_ref().filter(|it| it.copies_coordinators);
        let source_id = link.and_then(|it| it.topics.get(topic)?.source_id.as_deref());
        source_id.and_then(log::id::parse_id) != Some(current.id)
    }

    /// Removes the offsets of deleted topics, also those of open transactions, but not those of the topics' successors.
    pub(super) fn forget_deleted_topics(
        &self,
        deleted: &HashSet<Arc<str>>,
        view: &ClusterView,
        effects: &mut Effects<Entry>,
    ) {
        for (topic, partition) in self.offsets.partitions(|topic| deleted.contains(topic)) {
            let (successor, values) =
                (TopicIdentity::current(view, topic, partition), self.offsets.values(topic, partition));
            let is_current = |value: &OffsetValue| {
                successor.as_ref().zip(value.identity.as_ref()).is_some_and(|(new, own)| new.ids == own.ids)
            };
            // A tombstone removes all of these values. It can be omitted if none of the deleted topic would count for the successor.
            let is_kept = values.iter().copied().any(is_current)
                && values
                    .iter()
                    .copied()
                    .all(|value| is_current(value) || self.is_replaced(view, topic, value));
            if !is_kept {
                effects.records.push(tombstone(&self.id, topic, partition));
            }
        }
    }

    /// Removes the offsets of replaced topics and of partitions that a link has not copied. The other offsets that it has copied get
    /// the identity of this cluster's topic.
    pub(super) fn check_topic_identities(&mut self, context: &Context<'_>, effects: &mut Effects<Entry>) {
        let view = context.view;
        for (topic, partition, value) in self.offsets.iter() {
            let Some(current) = view.topic(topic) else { continue };
            let local_id = value.identity.as_ref().and_then(|it| it.local_id(view));
            // A new record would take precedence over the offset of an open transaction.
            if local_id == Some(current.id) || self.offsets.is_undecided(topic, partition) {
                continue;
            }
            if self.is_replaced(view, topic, value) {
                base::mark!("coordinators.offset_of_replaced_topic");
                effects.records.push(tombstone(&self.id, topic, partition));
            } else if is_of_uncopied_partition(view, current, partition, value) {
                base::mark!("coordinators.offset_of_uncopied_partition");
                effects.records.push(tombstone(&self.id, topic, partition));
            } else if value.identity.is_some()
                && let identity @ Some(_) = TopicIdentity::new(view, current.id, partition)
            {
                base::mark!("coordinators.copied_offset_identified");
                effects.records.push(GroupRecord::Offset {
                    group_id: self.id.clone(),
                    topic: topic.clone(),
                    partition,
                    value: Some(OffsetValue { identity, ..value.clone() }),
                });
            }
        }
    }
}
