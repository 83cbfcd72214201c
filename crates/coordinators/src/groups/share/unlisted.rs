//! Adds to share groups the partitions in which they have a start offset but which they do not list. A cluster link polls the start
//! offsets without the groups' records, which it copies separately or not at all.
//!
//! Invariant: it changes no share state, no group of another kind, and no topic whose offsets are being deleted.
//! Tested in `crates/kafka/tests/it/share.rs`.
use super::group::ShareGroup;
use crate::effects::Effects;
use crate::groups::Groups;
use crate::groups::entry::Entry;
use crate::groups::kind::Kind;
use crate::machine::{Context, Machine};
use crate::share::{NO_START, PartitionId, StateOperation};
use controller::link::{SharePartitions, StartedShareStates};
use kafka_wire::ErrorCode;
use log::id::{format_id, parse_id};
use std::sync::Arc;

impl Groups {
    /// The share states that this node coordinates, and that have a start offset in an existing partition.
    ///
    /// # Errors
    /// The share coordinator is loading or may be out of date.
    pub fn started_share_states(&self) -> Result<StartedShareStates, ErrorCode> {
        let (view, partitions) = (self.partitions.view(), self.share_store.served_partitions());
        let mut groups = SharePartitions::new();
        self.share_store.shards.visit(|state| {
            let Some(key) = state.key().filter(|_| state.start_offset() != Some(NO_START)) else { return };
            let (topic_id, index) = key.partition;
            if view.topic_by_id(topic_id).is_some_and(|topic| topic.partition(index).is_some()) {
                groups.entry(key.group.to_string()).or_default().push((format_id(topic_id), index));
            }
        })?;
        Ok(StartedShareStates { partitions, groups })
    }

    /// Adds these partitions to the groups that this node coordinates, and creates the missing groups. Returns the IDs of these groups
    /// once that is committed.
    ///
    /// # Errors
    /// Those of the group coordinator and the share coordinator.
    pub async fn add_share_partitions(&self, groups: SharePartitions) -> Result<Vec<String>, ErrorCode> {
        let mut served = Vec::new();
        for (id, partitions) in groups {
            if self.shards.shard(self.partition_of(&id)).is_err() {
                continue;
            }
            let partitions: Vec<PartitionId> = partitions
                .iter()
                .filter_map(|(topic_id, index)| Some((parse_id(topic_id)?, *index)))
                .collect();
            let group_id = Arc::<str>::from(id.as_str());
            self.add_if_started(&group_id, partitions).await?;
            served.push(id);
        }
        Ok(served)
    }

    async fn add_if_started(
        &self,
        group_id: &Arc<str>,
        partitions: Vec<PartitionId>,
    ) -> Result<(), ErrorCode> {
        let missing = self.shards.execute(group_id, |entry, _, _| Ok(unlisted(entry, partitions))).await?;
        if missing.is_empty() {
            return Ok(());
        }
        // An administrator may have deleted the offsets since the states were collected, and they must not be listed again.
        let orders = missing.into_iter().map(|id| (id, StateOperation::Summarize)).collect();
        let mut started = Vec::new();
        for (partition, found) in self.share_store.carry(group_id, orders).await {
            if found?.progress.start != NO_START {
                started.push(partition);
            }
        }
        self.shards.execute(group_id, |entry, context, effects| add(entry, started, context, effects)).await
    }
}

/// Those of the partitions that can be added to the group with this ID.
fn unlisted(entry: &Entry, mut partitions: Vec<PartitionId>) -> Vec<PartitionId> {
    match &entry.kind {
        Kind::Share(group) => partitions.retain(|id| group.persisted.topics.is_unlisted(*id)),
        _ if entry.is_vacant() => {}
        _ => partitions.clear(),
    }
    partitions
}

fn add(
    entry: &mut Entry,
    partitions: Vec<PartitionId>,
    context: &Context<'_>,
    effects: &mut Effects<Entry>,
) -> Result<(), ErrorCode> {
    let partitions = unlisted(entry, partitions);
    if partitions.is_empty() {
        return Ok(());
    }
    base::mark!("coordinators.share_partitions_added");
    tracing::info!(
        group = &*entry.id,
        partitions = partitions.len(),
        "adding the partitions in which a share group has a start offset to the group"
    );
    let group = ShareGroup::of(entry, true)?;
    let mut topics = group.persisted.topics.clone();
    for (topic_id, index) in partitions {
        if let Some(topic) = context.view.topic_by_id(topic_id) {
            topics.add_initialized(topic, index);
        }
    }
    // The record of the epoch creates the group.
    group.record_epoch(group.persisted.hash, effects);
    group.record_topics(topics, effects);
    Ok(())
}
