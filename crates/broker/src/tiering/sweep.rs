//! Compares the bucket's listing with the tree: deletes the objects of failed and late uploads, and reports segments
//! whose objects are missing. Only the controller's node does.
//!
//! Invariants: an upload of another history is never swept. A missing object is only reported, because it may be restored.
//! Tested in `crates/kafka/tests/it/tiering.rs`, `compat/tiered/test_gaps.py` and `compat/tiered/test_history.py`.
use super::Tiering;
use crate::partitions::millis;
use controller::tiering::{RemoteLog, TieringError};
use remote::{ObjectInfo, PartitionId, SegmentId};
use std::collections::BTreeMap;

/// The latest time of the first sweep after a start, so that frequent restarts do not prevent it.
const FIRST_SWEEP_MS: i64 = 3_600_000;
/// The kind of problem while objects of readable segments are missing.
const PROBLEM: &str = "remote_segments_missing";

/// The subject and message of the problem of each partition that has one.
type Damage = BTreeMap<PartitionId, (String, String)>;

impl Tiering {
    pub(super) async fn run_sweeps(&self) {
        let (interval_ms, mut damage) = (self.setting(|it| it.sweep_interval_ms), Damage::new());
        let mut due_ms = self.now_ms().saturating_add(interval_ms.min(FIRST_SWEEP_MS).unsigned_abs());
        loop {
            // Partitions with missing objects are checked in every task interval, so that their problem ends soon.
            let wait_ms = i64::try_from(due_ms.saturating_sub(self.now_ms())).unwrap_or(i64::MAX);
            let limit_ms = if damage.is_empty() { i64::MAX } else { self.setting(|it| it.task_interval_ms) };
            tokio::time::sleep(millis(wait_ms.min(limit_ms))).await;
            let (is_due, view) = (self.now_ms() >= due_ms, self.controller_view());
            let mut partitions: Vec<PartitionId> =
                view.iter().flat_map(|view| view.remote.logs.keys().copied()).collect();
            damage.retain(|id, _| view.as_ref().is_some_and(|view| view.topic_by_id(id.topic_id).is_some()));
            partitions.retain(|id| is_due || damage.contains_key(id));
            for partition in partitions {
                if let Some(result) = self.sweep(partition, interval_ms, &mut damage).await.transpose() {
                    self.record(&self.deletions, "sweep", &partition.prefix(), result);
                }
            }
            self.world.problems.replace(PROBLEM, damage.values().cloned());
            if is_due {
                if view.is_some()
                    && self.store.is_configured()
                    && let Err(error) = self.sweep_deleted_topics().await
                {
                    self.record(&self.deletions, "sweep", &"deleted topics", Err::<(), _>(error));
                }
                due_ms = self.now_ms().saturating_add(interval_ms.unsigned_abs());
            }
        }
    }

    /// Deletes the old objects of uploads that others have superseded; none if there are none.
    async fn sweep(
        &self,
        partition: PartitionId,
        age_ms: i64,
        damage: &mut Damage,
    ) -> Result<Option<()>, TieringError> {
        let (history, view) = (self.permit().await?.znode.history(), self.controller.view());
        let mut objects = self.store.list(&partition.prefix()).await?;
        // Read after the listing, so that it is of the same generation as each listed upload, or a later one.
        let (current, zxid) = (self.controller.current_remote_log(partition).await?, self.last_zxid());
        let missing = missing_segments(&view.remote.log(partition), &objects, &current);
        match missing.first().zip(self.controller.view().topic_by_id(partition.topic_id)) {
            Some((first, topic)) => {
                let name = format!("{}-{}", topic.name, partition.index);
                let message = format!(
                    "{} segment(s) of {name} are missing from the bucket or have the wrong size, the first being {}. \
                     Restore the objects if you have a copy. `zoolog bucket take-over` rebuilds a missing .meta object \
                     from its .log. If that is not enough, `zoolog bucket take-over --allow-missing` uploads the records \
                     that a replica still has, and lets consumers skip the others",
                    missing.len(),
                    partition.log_key(*first)
                );
                if damage.insert(partition, (name, message.clone())).is_none() {
                    tracing::error!("{message}");
                }
            }
            None => drop(damage.remove(&partition)),
        }
        let latest_ms = self.world.clock.expiry_ms().saturating_sub(age_ms);
        // An upload with the offsets of a missing segment may be the only copy of its records.
        let is_garbage = |id: SegmentId| {
            id.history() == history
                && current.supersedes(id)
                && !missing.iter().any(|it| it.base_offset < id.end_offset && id.base_offset < it.end_offset)
        };
        objects.retain(|it| {
            it.modified_ms <= latest_ms && partition.segment_of(&it.key).is_some_and(is_garbage)
        });
        if objects.is_empty() {
            return Ok(None);
        }
        let keys: Vec<String> = objects.into_iter().map(|object| object.key).collect();
        self.delete_objects(&keys, history, zxid).await?;
        tracing::info!(
            prefix = partition.prefix(),
            objects = keys.len(),
            "deleted the objects of failed uploads"
        );
        Ok(Some(()))
    }

    /// Deletes the uploads that were completed after their topic's objects had been deleted.
    async fn sweep_deleted_topics(&self) -> Result<(), TieringError> {
        let history = self.permit().await?.znode.history();
        for id in self.store.tombstones(history).await? {
            if self.controller.view().topic_by_id(id).is_none()
                && let objects @ 1.. = self.delete_topic_objects(id, history, self.last_zxid()).await?
            {
                tracing::info!(
                    prefix = remote::topic_prefix(id),
                    objects,
                    "deleted late uploads of a deleted topic"
                );
            }
        }
        Ok(())
    }
}

/// The segments that were readable both before and after a listing, and that it lacks or has with another size.
pub(super) fn missing_segments(
    before: &RemoteLog,
    objects: &[ObjectInfo],
    after: &RemoteLog,
) -> Vec<SegmentId> {
    let size =
        |key: String| objects.binary_search_by(|it| it.key.cmp(&key)).ok().map(|index| objects[index].bytes);
    let missing = after.segments.iter().filter(|segment| {
        before.contains(segment.id)
            && (size(after.partition.log_key(segment.id)) != Some(segment.bytes)
                || size(after.partition.metadata_key(segment.id)).is_none_or(|bytes| bytes == 0))
    });
    missing.map(|segment| segment.id).collect()
}

/// The uploads of which a listing has a `.log` with records and no `.meta`, each with the size of the `.log`.
pub(super) fn logs_without_metadata(
    partition: PartitionId,
    objects: &[ObjectInfo],
) -> BTreeMap<SegmentId, u64> {
    let complete = partition.complete_uploads(objects);
    let logs = objects.iter().filter(|it| it.bytes > 0 && it.key.ends_with(".log"));
    let sizes = logs.filter_map(|it| Some((partition.segment_of(&it.key)?, it.bytes)));
    sizes.filter(|(id, _)| complete.binary_search(id).is_err()).collect()
}
