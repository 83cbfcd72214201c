//! Moves the offsets of a cluster link's local groups between `__consumer_offsets` and their own topic.
//!
//! Invariant: clients cannot reach these groups during a move, so it can be repeated.
//! Tested in `compat/links/test_standby_groups.py` and `crates/coordinators/src/tests/recreated_topics.rs`.
use super::coordinator::Groups;
use super::entry::Entry;
use super::kind::Kind;
use super::offsets::tombstone;
use super::records::{GroupRecord, OffsetValue};
use super::topic_identity::{TopicIdentity, fit_batch};
use crate::machine::Machine;
use crate::shard::read_entities;
use controller::link::{ExportedGroups, LinkView, MovedOffset};
use controller::view::ClusterView;
use kafka_wire::ErrorCode;
use log::id::{format_id, parse_id};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// The ID of the topic that has this name now, if it is known.
fn topic_id(view: &ClusterView, topic: &str) -> Option<String> {
    view.topic(topic).filter(|it| !it.id.is_nil()).map(|it| format_id(it.id))
}

fn topic_exists(view: &ClusterView, topic: &str) -> bool {
    view.topic(topic).is_some() || view.unreadable.contains(topic)
}

/// Whether the topic of an offset was neither deleted nor recreated since the export.
fn is_of_current_topic(view: &ClusterView, offset: &MovedOffset) -> bool {
    let ids = topic_id(view, &offset.topic).zip(offset.topic_id.as_deref());
    topic_exists(view, &offset.topic) && ids.is_none_or(|(current, exported)| current == exported)
}

impl Groups {
    /// The offsets of the local groups in the partitions that this node leads, whether or not they are loaded. Those of deleted topics
    /// are omitted, because their tombstones may not be written yet. A group without offsets has an empty list, so that the import
    /// removes those of the source's group with the same ID.
    pub async fn export_local(&self, link: &LinkView) -> Result<ExportedGroups, String> {
        let (topic, mut exported) = (self.shards.topic(), ExportedGroups::default());
        let count = self.partitions.view().topic(topic).map_or(0, |topic| topic.partitions.len());
        for index in (0..).take(count) {
            let led = self.partitions.get(topic, index).filter(|it| it.check_leader(-1).is_ok());
            let Some(partition) = led else { continue };
            let entities = read_entities::<Entry>(&self.world, &partition).await?;
            let view = self.partitions.view();
            for entry in entities.iter().filter(|entry| link.is_local_group(&entry.id)) {
                if entry.is_vacant() || matches!(entry.kind, Kind::Share(_)) {
                    continue;
                }
                let offsets = exported.groups.entry(entry.id.to_string()).or_default();
                for (topic, partition, value) in entry.valid_offsets(&view) {
                    if !topic_exists(&view, topic) {
                        continue;
                    }
                    let value = value.after_cuts(&view, topic, partition);
                    offsets.push(MovedOffset {
                        topic: topic.to_string(),
                        topic_id: topic_id(&view, topic),
                        partition,
                        offset: value.offset,
                        leader_epoch: value.leader_epoch,
                        metadata: value.metadata.to_string(),
                    });
                }
            }
            exported.partitions.push(index);
        }
        Ok(exported)
    }

    /// Deletes the share states of the deleted topics with these IDs. Returns the partitions of `__share_group_state` that this node
    /// serves.
    pub async fn delete_states_of_topics(&self, topic_ids: &[String]) -> Result<Vec<i32>, ErrorCode> {
        let ids: BTreeSet<_> = topic_ids.iter().filter_map(|id| parse_id(id)).collect();
        self.share_store.delete_states(&ids).await
    }

    /// Replaces all offsets of those groups that this node coordinates, and returns their IDs once that is committed.
    ///
    /// Offsets of topics that were deleted since the export are omitted, because they would apply to the next topic of that name.
    pub async fn import_local(
        &self,
        groups: BTreeMap<String, Vec<MovedOffset>>,
    ) -> Result<Vec<String>, ErrorCode> {
        let mut started = Vec::new();
        for (id, mut offsets) in groups {
            let Ok(shard) = self.shards.shard(self.partition_of(&id)) else { continue };
            let step = shard.step(&Arc::from(id.as_str()), |entry, context, effects| {
                let view = context.view;
                offsets.retain(|it| is_of_current_topic(view, it));
                let kept: BTreeSet<_> = offsets.iter().map(|it| (it.topic.as_str(), it.partition)).collect();
                for (topic, partition) in entry.offsets.partitions(|_| true) {
                    if !kept.contains(&(&**topic, partition)) {
                        effects.records.push(tombstone(&entry.id, topic, partition));
                    }
                }
                effects.records.extend(offsets.iter().map(|it| GroupRecord::Offset {
                    group_id: entry.id.clone(),
                    topic: it.topic.as_str().into(),
                    partition: it.partition,
                    value: Some(OffsetValue {
                        offset: it.offset,
                        leader_epoch: it.leader_epoch,
                        metadata: it.metadata.as_str().into(),
                        committed_at: context.now.wall,
                        expires_at: None,
                        identity: TopicIdentity::current(view, &it.topic, it.partition),
                    }),
                }));
                fit_batch(&mut effects.records, view);
            });
            started.push((id, step?));
        }
        let mut imported = Vec::with_capacity(started.len());
        for (id, step) in started {
            step.committed().await?;
            imported.push(id);
        }
        Ok(imported)
    }
}
