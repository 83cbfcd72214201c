//! Deletes the polled start offsets of share groups once DeleteShareGroupOffsets or DeleteGroups has deleted them at the source.
//!
//! It applies only if the coordinators' topics are copied. Only then does a failover know the source's groups, so that it can rewind
//! one that has started again and has no polled start offset yet.
//!
//! Invariant: a state is deleted only if an earlier poll has listed its partition, the last one has not, and the source confirms that
//! it has the same topic but no start offset. Tested in `crates/kafka/tests/it/share.rs`.
use super::{Result, Round, SyncError};
use coordinators::share::PartitionId;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use uuid::Uuid;

/// The partitions of each share group, with this cluster's topic IDs.
pub(super) type GroupPartitions = BTreeMap<Arc<str>, BTreeSet<PartitionId>>;

/// The partitions that polls have listed, and whose states have not been deleted since.
#[derive(Default)]
pub(crate) struct ShareDeletions {
    known: GroupPartitions,
}

impl ShareDeletions {
    /// Compares the partitions that a poll has listed with those of the earlier polls.
    pub(super) async fn copy(&mut self, round: &Round<'_>, listed: GroupPartitions) -> Result<()> {
        if !round.link.copies_coordinators {
            return Ok(());
        }
        for (group, partitions) in &listed {
            self.known.entry(group.clone()).or_default().extend(partitions.iter().copied());
        }
        self.known.retain(|_, partitions| !partitions.is_empty());
        for (group, known) in &mut self.known {
            let is_unlisted = |id: &PartitionId| listed.get(group).is_none_or(|it| !it.contains(id));
            let unlisted: Vec<PartitionId> = known.iter().copied().filter(is_unlisted).collect();
            if !unlisted.is_empty() {
                round.delete_share_states(group, unlisted, known).await?;
            }
        }
        Ok(())
    }
}

impl Round<'_> {
    /// Deletes those states that the source lacks. Removes from `known` the partitions that need no further check.
    async fn delete_share_states(
        &self,
        group: &Arc<str>,
        unlisted: Vec<PartitionId>,
        known: &mut BTreeSet<PartitionId>,
    ) -> Result<()> {
        let (mut queried, mut candidates) = (BTreeMap::<String, Vec<i32>>::new(), Vec::new());
        for id in unlisted {
            let Some((topic, source_id)) = self.source_topic(id.0) else {
                known.remove(&id);
                continue;
            };
            queried.entry(topic.to_string()).or_default().push(id.1);
            candidates.push((id, topic, source_id));
        }
        if candidates.is_empty() {
            return Ok(());
        }
        // A poll also omits the groups that have no coordinator, and the partitions that are being reset.
        let absent = match self.source.partitions_without_share_offset(group, queried).await {
            Ok(absent) => absent,
            Err(error) => {
                // A group that the link may no longer describe must not block the others.
                if !error.is_retriable() {
                    known.clear();
                }
                return Err(error.into());
            }
        };
        candidates.retain(|(id, _, source_id)| absent.contains(&(*source_id, id.1)));
        let ids: Vec<PartitionId> = candidates.iter().map(|(id, ..)| *id).collect();
        let outcome = self.context.coordinators.groups().delete_copied_share_offsets(group, ids).await;
        outcome.map_err(|error| SyncError::Refused(format!("{group}: {error}")))?;
        for (id, topic, _) in candidates {
            known.remove(&id);
            tracing::info!(
                group = &**group,
                topic = &*topic,
                partition = id.1,
                "deleted a share group's start offset, because the source no longer has it"
            );
        }
        Ok(())
    }

    /// The name of a topic and its ID at the source, if it is linked and not held.
    fn source_topic(&self, id: Uuid) -> Option<(Arc<str>, Uuid)> {
        let view = self.context.controller.view();
        let name = view.topic_by_id(id)?.name.clone();
        let linked = self.link.topics.get(&*name).filter(|it| it.hold.is_none())?;
        let source_id = linked.source_id.as_deref().and_then(log::id::parse_id)?;
        Some((name, source_id))
    }
}
