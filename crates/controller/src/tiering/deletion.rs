//! The znodes' part in deleting objects: marking a deleted topic, discarding the segments of a topic whose tiering is
//! disabled or whose ID is used again, and removing znodes whose objects are gone.
use super::view::unless_invalid;
use super::znodes::{self, PartitionZnode, SegmentZnode, TopicZnode};
use super::{RemoteLog, TieringError};
use crate::admin::AdminError;
use crate::controller::Controller;
use crate::executor::{collect_subtree, delete};
use crate::fenced_writes::WRITES_MAX;
use crate::view::TopicView;
use ensemble::{Coordinator, CoordinatorError, Write};
use remote::{PartitionId, RemoteSegment, SegmentId};
use std::collections::BTreeSet;
use tree::TreeError;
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

/// The writes that let a new topic use the ID of a deleted one whose objects still exist, as a link's copy does. They give up the old
/// segments and offsets, and allow uploads again. Those that do not fit into the transaction that creates the topic are committed here.
pub(crate) async fn reuse_topic_id(
    coordinator: &dyn Coordinator,
    topic_id: Uuid,
    name: &str,
    partitions: i32,
) -> Result<Vec<Write>, AdminError> {
    let refusal = |reason: &dyn std::fmt::Display| {
        AdminError::InvalidRequest(format!(
            "The remote segments of a deleted topic with the ID of {name} cannot be discarded: {reason}"
        ))
    };
    let path = znodes::topic_path(topic_id);
    let found = znodes::read::<TopicZnode>(coordinator, &path).await.map_err(|error| refusal(&error))?;
    let Some((_, version)) = found.filter(|(topic, _)| topic.deleted) else { return Ok(Vec::new()) };
    let children = coordinator.children(&path).await?.unwrap_or_default();
    let indexes: BTreeSet<i32> =
        children.iter().filter_map(|it| it.parse().ok()).chain(0..partitions).collect();
    let mut writes = Vec::new();
    for index in indexes {
        if writes.len() == WRITES_MAX {
            writes.push(Write::Check { path: path.clone(), version });
            coordinator.multi(std::mem::take(&mut writes)).await?;
        }
        let path = znodes::partition_path(PartitionId { topic_id, index });
        let found =
            znodes::read::<PartitionZnode>(coordinator, &path).await.map_err(|error| refusal(&error))?;
        let (state, version) = found.unzip();
        let next =
            state.unwrap_or_default().discarded().ok_or_else(|| refusal(&"all generations are used"))?;
        writes.push(znodes::write(path, &next, version));
    }
    writes.push(znodes::write(path, &TopicZnode { name: name.to_owned(), deleted: false }, Some(version)));
    Ok(writes)
}

/// The writes that give up the remote segments and fence the running uploads of a topic's partitions from `first` on, as
/// many as fit into a transaction.
pub(crate) async fn discard_writes(
    coordinator: &dyn Coordinator,
    topic: &TopicView,
    first: usize,
) -> Result<Vec<Write>, CoordinatorError> {
    let (mut writes, path) = (Vec::new(), znodes::topic_path(topic.id));
    if coordinator.get(znodes::ROOT).await?.is_none() {
        return Ok(writes);
    }
    if coordinator.get(&path).await?.is_none() {
        writes.push(znodes::write(path, &TopicZnode { name: topic.name.to_string(), deleted: false }, None));
    }
    for index in (0..).take(topic.partitions.len()).skip(first).take(WRITES_MAX) {
        let path = znodes::partition_path(PartitionId { topic_id: topic.id, index });
        // The partition's leader handles an invalid znode once it is corrected.
        let Some(found) = unless_invalid(znodes::read::<PartitionZnode>(coordinator, &path).await)? else {
            continue;
        };
        let (state, version) = found.unzip();
        writes.extend(state.unwrap_or_default().discarded().map(|next| znodes::write(path, &next, version)));
    }
    Ok(writes)
}

/// Does the same for the partitions that the first [`discard_writes`] has left out.
pub(crate) async fn discard_remaining(
    coordinator: &dyn Coordinator,
    topic: &TopicView,
) -> Result<(), CoordinatorError> {
    let mut first = WRITES_MAX;
    while first < topic.partitions.len() {
        let writes = discard_writes(coordinator, topic, first).await?;
        let result = if writes.is_empty() { Ok(()) } else { coordinator.multi(writes).await.map(drop) };
        match result {
            Ok(()) => first += WRITES_MAX,
            Err(CoordinatorError::Refused {
                error: TreeError::BadVersion | TreeError::NodeExists, ..
            }) => coordinator.sync().await?,
            Err(error) => return Err(error),
        }
    }
    Ok(())
}

impl Controller {
    /// Removes the znodes of readable segments whose objects are lost. This leaves gaps, which the leader closes. The
    /// partition's znode keeps their leader epochs until then.
    pub async fn drop_remote_segments(
        &self,
        partition: PartitionId,
        segments: &[SegmentId],
    ) -> Result<(), TieringError> {
        let (coordinator, path) = (self.coordinator()?, znodes::partition_path(partition));
        for segments in segments.chunks(WRITES_MAX) {
            // Every change of the segments also writes this znode, so its version covers what is read after it.
            let version = coordinator.get(&path).await?.map(|(_, stat)| stat.version);
            let log = self.view().remote.log(partition).reload(&*coordinator).await?;
            let log = log.filter(|_| version.is_some()).ok_or(TieringError::Outdated)?;
            let deletions = segments.iter().map(|id| delete(znodes::segment_path(partition, *id)));
            let rewrite = znodes::write(path.clone(), &log.payload(log.state, segments), version);
            coordinator.multi(deletions.chain([rewrite]).collect()).await?;
        }
        Ok(())
    }

    /// Replaces the znode of a readable segment whose objects are lost by those of uploads within its offsets. Offsets that
    /// they lack become a gap.
    pub async fn replace_remote_segment(
        &self,
        partition: PartitionId,
        missing: SegmentId,
        uploads: &[RemoteSegment],
    ) -> Result<(), TieringError> {
        let (coordinator, path) = (self.coordinator()?, znodes::partition_path(partition));
        let version = coordinator.get(&path).await?.map(|(_, stat)| stat.version);
        let log = self.view().remote.log(partition).reload(&*coordinator).await?;
        let log = log.filter(|log| version.is_some() && log.segments.iter().any(|it| it.id == missing));
        let log = log.ok_or(TieringError::Outdated)?;
        let mut writes = vec![delete(znodes::segment_path(partition, missing))];
        for segment in uploads {
            let znode = SegmentZnode { generation: log.state.generation, segment: segment.clone() };
            writes.push(znodes::write(znodes::segment_path(partition, segment.id), &znode, None));
        }
        writes.push(znodes::write(path, &log.payload(log.state, &[missing]), version));
        coordinator.multi(writes).await?;
        Ok(())
    }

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

    /// Whether a topic has this ID, as of every change that was committed before this call.
    pub async fn is_topic_id_in_use(&self, topic_id: Uuid) -> Result<bool, TieringError> {
        let coordinator = self.coordinator()?;
        coordinator.sync().await?;
        let found = znodes::read::<TopicZnode>(&*coordinator, &znodes::topic_path(topic_id)).await?;
        Ok(found.is_some_and(|(topic, _)| !topic.deleted) || self.view().topic_by_id(topic_id).is_some())
    }

    /// Removes the znodes of expired segments after their objects were deleted.
    pub async fn forget_remote_segments(
        &self,
        partition: PartitionId,
        segments: &[SegmentId],
    ) -> Result<(), TieringError> {
        let paths: Vec<String> = segments.iter().map(|id| znodes::segment_path(partition, *id)).collect();
        Ok(delete_all(&*self.coordinator()?, None, &paths).await?)
    }

    /// Removes the znodes of a deleted topic after its objects were deleted, unless its ID is in use again.
    pub async fn forget_remote_topic(&self, topic_id: Uuid) -> Result<(), TieringError> {
        let (coordinator, path) = (self.coordinator()?, znodes::topic_path(topic_id));
        let found = znodes::read::<TopicZnode>(&*coordinator, &path).await?;
        let (_, version) = found.filter(|(topic, _)| topic.deleted).ok_or(TieringError::Outdated)?;
        let paths = collect_subtree(&*coordinator, path.clone()).await?;
        Ok(delete_all(&*coordinator, Some(Write::Check { path, version }), &paths).await?)
    }
}

async fn delete_all(
    coordinator: &dyn Coordinator,
    check: Option<Write>,
    paths: &[String],
) -> Result<(), CoordinatorError> {
    for paths in paths.chunks(WRITES_MAX) {
        coordinator.multi(check.iter().cloned().chain(paths.iter().cloned().map(delete)).collect()).await?;
    }
    Ok(())
}
