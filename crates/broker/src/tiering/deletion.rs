//! Deletes objects: expired segments, deleted topics, and the leftovers of failed uploads. Only the controller's node does.
//!
//! Invariants: each deletion rests on a statement in the current tree, never on the absence of a znode. Objects are
//! deleted before their znodes, so a new controller finishes the work.
use super::Tiering;
use crate::partitions::millis;
use controller::ClusterView;
use controller::tiering::TieringError;
use remote::{PartitionId, SegmentId, topic_prefix};
use std::collections::BTreeMap;
use std::sync::Arc;
use uuid::Uuid;

/// The latest time of the first sweep after a start, so that frequent restarts do not prevent it.
const FIRST_SWEEP_MS: i64 = 3_600_000;

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Garbage {
    Topic(Uuid),
    Segment(PartitionId, SegmentId),
}

impl Tiering {
    /// The view, if this node is the controller.
    fn controller_view(&self) -> Option<Arc<ClusterView>> {
        self.controller.is_active().then(|| self.controller.view())
    }

    pub(super) async fn run_deletion(&self) {
        // A new controller starts `remote.log.delete.delay.ms` again.
        let mut due_ms = BTreeMap::new();
        loop {
            self.pause().await;
            let now = self.now_ms();
            let deadline = now.saturating_add(self.setting(|it| it.delete_delay_ms).unsigned_abs());
            let garbage = self.controller_view().map(|view| garbage(&view)).unwrap_or_default();
            due_ms =
                garbage.into_iter().map(|it| (it, due_ms.get(&it).copied().unwrap_or(deadline))).collect();
            let mut segments: BTreeMap<PartitionId, Vec<SegmentId>> = BTreeMap::new();
            for (garbage, due) in &due_ms {
                match *garbage {
                    _ if *due > now => {}
                    Garbage::Segment(partition, id) => segments.entry(partition).or_default().push(id),
                    Garbage::Topic(id) => {
                        let result = self.delete_topic(id).await;
                        self.record(&self.deletions, "delete", &topic_prefix(id), result);
                    }
                }
            }
            for (partition, ids) in segments {
                let result = self.delete_segments(partition, ids).await;
                self.record(&self.deletions, "delete from", &partition.prefix(), result);
            }
        }
    }

    async fn delete_topic(&self, id: Uuid) -> Result<(), TieringError> {
        if !self.controller.is_remote_topic_deleted(id).await? {
            return Err(TieringError::Outdated);
        }
        let objects = self.store.list(&topic_prefix(id)).await?;
        let keys: Vec<String> = objects.into_iter().map(|object| object.key).collect();
        self.owned_store().await?.delete(&keys).await?;
        self.controller.forget_remote_topic(id).await
    }

    async fn delete_segments(
        &self,
        partition: PartitionId,
        mut ids: Vec<SegmentId>,
    ) -> Result<(), TieringError> {
        let current = self.controller.current_remote_log(partition).await?;
        ids.retain(|id| current.expired.binary_search_by_key(id, |segment| segment.id).is_ok());
        let keys: Vec<String> =
            ids.iter().flat_map(|id| [partition.metadata_key(*id), partition.log_key(*id)]).collect();
        self.owned_store().await?.delete(&keys).await?;
        self.controller.forget_remote_segments(partition, &ids).await
    }

    pub(super) async fn run_sweeps(&self) {
        let interval_ms = self.setting(|it| it.sweep_interval_ms);
        tokio::time::sleep(millis(interval_ms.min(FIRST_SWEEP_MS))).await;
        loop {
            let partitions: Vec<PartitionId> =
                self.controller_view().iter().flat_map(|view| view.remote.logs.keys().copied()).collect();
            for partition in partitions {
                if let Some(result) = self.sweep(partition, interval_ms).await.transpose() {
                    self.record(&self.deletions, "sweep", &partition.prefix(), result);
                }
            }
            tokio::time::sleep(millis(interval_ms)).await;
        }
    }

    /// Deletes the old objects of uploads that others have superseded; none if there are none.
    async fn sweep(&self, partition: PartitionId, age_ms: i64) -> Result<Option<()>, TieringError> {
        let mut objects = self.store.list(&partition.prefix()).await?;
        // Read after the listing, so that it is of the same generation as each listed upload, or a later one.
        let current = self.controller.current_remote_log(partition).await?;
        let latest_ms = self.world.clock.wall_ms().saturating_sub(age_ms);
        objects.retain(|object| {
            object.modified_ms <= latest_ms
                && partition.segment_of(&object.key).is_some_and(|id| current.supersedes(id))
        });
        if objects.is_empty() {
            return Ok(None);
        }
        let keys: Vec<String> = objects.into_iter().map(|object| object.key).collect();
        self.owned_store().await?.delete(&keys).await?;
        tracing::info!(
            prefix = partition.prefix(),
            objects = keys.len(),
            "deleted the objects of failed uploads"
        );
        Ok(Some(()))
    }
}

fn garbage(view: &ClusterView) -> Vec<Garbage> {
    let topics = view.remote.deleted_topics.iter().copied().map(Garbage::Topic);
    let segments = view
        .remote
        .logs
        .values()
        .flat_map(|log| log.expired.iter().map(|it| Garbage::Segment(log.partition, it.id)));
    topics.chain(segments).collect()
}
