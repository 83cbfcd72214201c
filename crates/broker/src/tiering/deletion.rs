//! Deletes the objects of expired segments and deleted topics. Only the controller's node does.
//!
//! Invariants: each deletion rests on a statement in the current tree, never on the absence of a znode. Objects are
//! deleted before their znodes, so a new controller finishes the work.
//! Tested in `crates/kafka/tests/it/tiering.rs`.
use super::Tiering;
use controller::ClusterView;
use controller::tiering::TieringError;
use remote::{PartitionId, SegmentId, topic_prefix};
use std::collections::BTreeMap;
use std::sync::Arc;
use uuid::Uuid;

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Garbage {
    Topic(Uuid),
    Segment(PartitionId, SegmentId),
}

impl Tiering {
    /// The view, if this node is the controller and may delete.
    pub(super) fn controller_view(&self) -> Option<Arc<ClusterView>> {
        (self.controller.is_active() && !self.is_read_only()).then(|| self.controller.view())
    }

    pub(super) async fn run_deletion(&self) {
        // A new controller starts `remote.log.delete.delay.ms` again.
        // Each item has the time when it is due, and the zxid at which it was first seen.
        let mut pending = BTreeMap::new();
        loop {
            self.pause().await;
            let now = self.now_ms();
            let deadline = now.saturating_add(self.setting(|it| it.delete_delay_ms).unsigned_abs());
            let garbage = self.controller_view().map(|view| garbage(&view)).unwrap_or_default();
            let new = (deadline, self.last_zxid());
            pending = garbage.into_iter().map(|it| (it, pending.get(&it).copied().unwrap_or(new))).collect();
            let mut segments: BTreeMap<PartitionId, Vec<SegmentId>> = BTreeMap::new();
            let due_zxids = pending.values().filter(|(due, _)| *due <= now).map(|(_, zxid)| *zxid);
            let zxid = due_zxids.max().unwrap_or(0);
            for (garbage, (due, _)) in &pending {
                match *garbage {
                    _ if *due > now => {}
                    Garbage::Segment(partition, id) => segments.entry(partition).or_default().push(id),
                    Garbage::Topic(id) => {
                        let result = self.delete_topic(id, zxid).await;
                        self.record(&self.deletions, "delete", &topic_prefix(id), result);
                    }
                }
            }
            for (partition, ids) in segments {
                let result = self.delete_segments(partition, ids, zxid).await;
                self.record(&self.deletions, "delete from", &partition.prefix(), result);
            }
        }
    }

    async fn delete_topic(&self, id: Uuid, zxid: i64) -> Result<(), TieringError> {
        if !self.controller.is_remote_topic_deleted(id).await? {
            return Err(TieringError::Outdated);
        }
        let history = self.permit().await?.znode.history();
        self.delete_topic_objects(id, history, zxid).await?;
        self.owned_store().await?.put_tombstone(history, id).await?;
        self.controller.forget_remote_topic(id).await
    }

    /// Returns the number of objects.
    pub(super) async fn delete_topic_objects(
        &self,
        id: Uuid,
        history: u16,
        zxid: i64,
    ) -> Result<usize, TieringError> {
        let objects = self.store.list(&topic_prefix(id)).await?;
        let keys: Vec<String> = objects.into_iter().map(|object| object.key).collect();
        if !keys.is_empty() {
            // A link may have copied the topic again, and the listing may then include the uploads of the new copy.
            if self.controller.is_topic_id_in_use(id).await? {
                return Ok(0);
            }
            self.delete_objects(&keys, history, zxid).await?;
        }
        Ok(keys.len())
    }

    async fn delete_segments(
        &self,
        partition: PartitionId,
        mut ids: Vec<SegmentId>,
        zxid: i64,
    ) -> Result<(), TieringError> {
        let current = self.controller.current_remote_log(partition).await?;
        ids.retain(|id| current.expired.binary_search_by_key(id, |segment| segment.id).is_ok());
        let keys: Vec<String> =
            ids.iter().flat_map(|id| [partition.metadata_key(*id), partition.log_key(*id)]).collect();
        let history = self.permit().await?.znode.history();
        self.delete_objects(&keys, history, zxid).await?;
        self.controller.forget_remote_segments(partition, &ids).await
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
