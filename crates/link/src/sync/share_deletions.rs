//! Deletes the polled start offsets of share groups once DeleteShareGroupOffsets or DeleteGroups has deleted them at the source.
//!
//! It applies only if the coordinators' topics are copied. Only then does a failover know the source's groups, so that it can rewind
//! one that has started again and has no polled start offset yet.
//!
//! Invariant: a state is deleted only if the last poll has not listed its partition, and the source confirms that
//! it has the same topic but no start offset. Tested in `crates/kafka/tests/it/share.rs`.
use super::{Result, Round, SyncError};
use controller::view::SHARE_STATE_TOPIC;
use coordinators::share::PartitionId;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use uuid::Uuid;

/// The partitions of each share group, with this cluster's topic IDs.
pub(super) type GroupPartitions = BTreeMap<Arc<str>, BTreeSet<PartitionId>>;

impl Round<'_> {
    /// Compares this cluster's start offsets with the partitions that a poll has listed.
    pub(super) async fn copy_share_deletions(&self, listed: GroupPartitions) -> Result<()> {
        if !self.link.copies_coordinators || self.context.controller.view().topic(SHARE_STATE_TOPIC).is_none()
        {
            return Ok(());
        }
        let stored = crate::groups::started_share_states(self.context, self.link).await;
        let mut outcome = Ok(());
        for (group, partitions) in stored.map_err(SyncError::Refused)? {
            let group = Arc::<str>::from(group);
            let stored = partitions.iter().filter_map(|(id, index)| Some((log::id::parse_id(id)?, *index)));
            let unlisted = stored.filter(|id| listed.get(&group).is_none_or(|it| !it.contains(id))).collect();
            // A group that the link may no longer describe must not block the others.
            let deleted = self.delete_share_states(&group, unlisted).await;
            outcome =
                outcome.and(deleted.or_else(|error| if error.is_limitation() { Ok(()) } else { Err(error) }));
        }
        outcome
    }

    /// Deletes those states that the source lacks.
    async fn delete_share_states(&self, group: &Arc<str>, unlisted: Vec<PartitionId>) -> Result<()> {
        let (mut queried, mut candidates) = (BTreeMap::<String, Vec<i32>>::new(), Vec::new());
        for id in unlisted {
            let Some((topic, source_id)) = self.source_topic(id.0) else { continue };
            queried.entry(topic.to_string()).or_default().push(id.1);
            candidates.push((id, topic, source_id));
        }
        if candidates.is_empty() {
            return Ok(());
        }
        // A poll also omits the groups that have no coordinator, and the partitions that are being reset.
        let absent = self.source.partitions_without_share_offset(group, queried).await?;
        candidates.retain(|(id, _, source_id)| absent.contains(&(*source_id, id.1)));
        let ids: Vec<PartitionId> = candidates.iter().map(|(id, ..)| *id).collect();
        let outcome = self.context.coordinators.groups().delete_copied_share_offsets(group, ids).await;
        outcome.map_err(|error| SyncError::Refused(format!("{group}: {error}")))?;
        for (id, topic, _) in candidates {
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
