//! The znodes' part in deleting objects: marking a deleted topic, and removing znodes whose objects are gone.
use super::znodes::{self, TopicZnode};
use super::{RemoteLog, TieringError};
use crate::controller::Controller;
use crate::executor::{collect_subtree, delete};
use crate::fenced_writes::WRITES_MAX;
use crate::view::TopicView;
use ensemble::{Coordinator, CoordinatorError, Write};
use remote::{PartitionId, SegmentId};
use uuid::Uuid;

/// The write that allows the objects of a topic to be deleted and fences its uploads, if it can have any.
pub(crate) async fn mark_topic_deleted(
    coordinator: &dyn Coordinator,
    topic: &TopicView,
) -> Result<Option<Write>, CoordinatorError> {
    let path = znodes::topic_path(topic.id);
    let version = coordinator.get(&path).await?.map(|(_, stat)| stat.version);
    let may_upload = topic.config.is_tiered() && coordinator.get(znodes::ROOT).await?.is_some();
    let marked = TopicZnode { name: topic.name.to_string(), deleted: true };
    Ok((version.is_some() || may_upload).then(|| znodes::write(path, &marked, version)))
}

impl Controller {
    /// A partition's remote part including every change that was committed before this call.
    pub async fn current_remote_log(&self, partition: PartitionId) -> Result<RemoteLog, TieringError> {
        let coordinator = self.coordinator()?;
        coordinator.sync().await?;
        self.view().remote.log(partition).reload(&*coordinator).await?.ok_or(TieringError::Outdated)
    }

    /// Whether a topic is marked as deleted, as of every change that was committed before this call.
    pub async fn is_remote_topic_deleted(&self, topic_id: Uuid) -> Result<bool, TieringError> {
        let coordinator = self.coordinator()?;
        coordinator.sync().await?;
        let found = znodes::read::<TopicZnode>(&*coordinator, &znodes::topic_path(topic_id)).await?;
        Ok(found.is_some_and(|(topic, _)| topic.deleted) && self.view().topic_by_id(topic_id).is_none())
    }

    /// Removes the znodes of expired segments after their objects were deleted.
    pub async fn forget_remote_segments(
        &self,
        partition: PartitionId,
        segments: &[SegmentId],
    ) -> Result<(), TieringError> {
        let paths: Vec<String> = segments.iter().map(|id| znodes::segment_path(partition, *id)).collect();
        Ok(delete_all(&*self.coordinator()?, &paths).await?)
    }

    /// Removes the znodes of a deleted topic after its objects were deleted.
    pub async fn forget_remote_topic(&self, topic_id: Uuid) -> Result<(), TieringError> {
        let coordinator = self.coordinator()?;
        let paths = collect_subtree(&*coordinator, znodes::topic_path(topic_id)).await?;
        Ok(delete_all(&*coordinator, &paths).await?)
    }
}

async fn delete_all(coordinator: &dyn Coordinator, paths: &[String]) -> Result<(), CoordinatorError> {
    for paths in paths.chunks(WRITES_MAX) {
        coordinator.multi(paths.iter().cloned().map(delete).collect()).await?;
    }
    Ok(())
}
