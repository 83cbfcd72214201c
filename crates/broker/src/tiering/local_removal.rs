//! Removes uploaded segments from the disk, after this replica has seen their objects in the bucket.
//!
//! The tree only states that an upload once succeeded. Since then the bucket may have been reverted, or a lifecycle rule or a
//! user may have deleted the object. A replica that still has all records of such a segment removes the segment's znode. That
//! leaves a gap, which `backfill` closes with a new upload.
//!
//! Invariant: no local record is removed on the word of the tree alone.
//! Tested in `compat/tiered/test_slips.py`.
use super::sweep::missing_segments;
use super::{Tier, Tiering};
use crate::partition::Partition;
use crate::partitions::Partitions;
use controller::tiering::{RemoteLog, TieringError};
use futures_util::future::join_all;
use remote::SegmentId;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::Ordering;

/// The kind of problem while objects are missing that this replica cannot upload again.
const PROBLEM: &str = "remote_segments_unconfirmed";
/// How many partitions are checked at a time.
const CHECKS_MAX: usize = 16;

impl Tier {
    /// Starts the removal of the local segments that are due.
    pub(crate) fn request_removal(&self) {
        self.is_removal_due.store(true, Ordering::Release);
        self.service.removals.notify_one();
    }
}

impl Tiering {
    pub(super) async fn run_local_removal(&self, partitions: &Partitions) {
        let mut has_missing = false;
        loop {
            tokio::select! {
                biased;
                () = self.removals.notified() => {}
                () = self.pause(), if has_missing => {}
            }
            let mut due = partitions.tiered();
            due.retain(|(_, tier)| {
                tier.is_removal_due.swap(false, Ordering::AcqRel) || tier.missing.lock().is_some()
            });
            for group in due.chunks(CHECKS_MAX) {
                let checks: Vec<_> =
                    group.iter().map(|(partition, tier)| self.remove_confirmed(partition, tier)).collect();
                for ((partition, _), result) in group.iter().zip(join_all(checks).await) {
                    match result {
                        Ok(()) | Err(TieringError::Outdated) => {}
                        Err(error) => self.warn("remove the uploaded segments of", partition, &error),
                    }
                }
            }
            let problems: Vec<(String, String)> = due
                .iter()
                .filter_map(|(partition, tier)| Some((partition.to_string(), tier.missing.lock().clone()?)))
                .collect();
            has_missing = !problems.is_empty();
            self.world.problems.replace(PROBLEM, problems);
        }
    }

    async fn remove_confirmed(
        &self,
        partition: &Arc<Partition>,
        tier: &Arc<Tier>,
    ) -> Result<(), TieringError> {
        let remote = tier.log.load_full();
        let (replica, its_tier, its_remote) = (partition.clone(), tier.clone(), remote.clone());
        let due = self.with_log(partition, move |_| replica.due_for_removal(&its_tier, &its_remote)).await?;
        let unconfirmed = self.first_unconfirmed(&remote, due.clone()).await?;
        let confirmed_end = unconfirmed.map_or(due.end, |segment| segment.base_offset);
        if confirmed_end > due.start {
            let (replica, its_tier) = (partition.clone(), tier.clone());
            self.with_log(partition, move |_| replica.remove_uploaded(&its_tier, confirmed_end)).await?;
        }
        let is_reported = tier.missing.lock().is_some();
        // A follower's restart does the repair itself, and may be about to set the records aside.
        if (unconfirmed.is_some() || is_reported) && !tier.is_bootstrapping.load(Ordering::Acquire) {
            self.repair_missing(partition, tier).await?;
        }
        Ok(())
    }

    /// The first segment with any of these offsets whose objects the bucket does not return.
    pub(super) async fn first_unconfirmed(
        &self,
        remote: &RemoteLog,
        offsets: Range<i64>,
    ) -> Result<Option<SegmentId>, TieringError> {
        for segment in remote.segments_after(offsets.start) {
            if offsets.is_empty() || segment.id.base_offset >= offsets.end {
                break;
            }
            if !self.store.has_segment(remote.partition, segment).await? {
                base::mark!("broker.uploaded_segment_is_missing");
                return Ok(Some(segment.id));
            }
        }
        Ok(None)
    }

    /// Compares a partition's segments with a listing. Has the missing ones uploaded again if this replica has their records
    /// and can upload them. Reports and returns the others.
    pub(super) async fn repair_missing(
        &self,
        partition: &Partition,
        tier: &Tier,
    ) -> Result<Vec<SegmentId>, TieringError> {
        let (before, id) = (tier.log.load_full(), partition.id());
        let objects = self.store.list(&id.prefix()).await?;
        let current = self.controller.current_remote_log(id).await?;
        let start = current.state.offsets.map_or(0, |offsets| offsets.start);
        // A node with a wrong URL or an unmounted directory misses every object, and must not change the tree.
        let ownership = self.verify().await.ok();
        // A leader cannot upload before its restart, which sets the records aside.
        let ownership = ownership.filter(|_| !partition.is_waiting_to_lead());
        // A follower that has to restart receives no more markers, so only the operator may give up an object that has their outcomes.
        // That also holds between its attempts, while the missing objects are reported.
        let is_reported = tier.missing.lock().is_some();
        let uploadable_end = match is_reported || tier.is_bootstrapping.load(Ordering::Acquire) {
            true => partition.log().last_stable_offset(),
            false => i64::MAX,
        };
        let (local, others): (Vec<SegmentId>, Vec<SegmentId>) =
            missing_segments(&before, &objects, &current).into_iter().partition(|segment| {
                ownership.is_some()
                    && segment.end_offset <= uploadable_end
                    && partition.log().log_start_offset() <= segment.base_offset.max(start)
                    && partition.continues(&current, segment.end_offset)
            });
        let message = others.first().map(|first| {
            format!(
                "{} segment(s) of {partition} are missing from the bucket or have the wrong size, the first being {}. This \
                 node keeps the records that it has of them. Restore the objects if you have a copy. `zoolog bucket \
                 take-over` rebuilds a missing .meta object from its .log. If that is not enough, run `zoolog bucket \
                 take-over --allow-missing`",
                others.len(),
                id.log_key(*first)
            )
        });
        if std::mem::replace(&mut *tier.missing.lock(), message.clone()).is_none()
            && let Some(message) = message
        {
            tracing::error!("{message}");
            self.removals.notify_one();
        }
        if let Some(ownership) = ownership.filter(|_| !local.is_empty()) {
            // A leader would adopt an upload that has both objects, whatever their size.
            let mut incomplete = id.complete_uploads(&objects);
            incomplete.retain(|segment| local.contains(segment));
            let keys: Vec<String> = incomplete.into_iter().map(|segment| id.metadata_key(segment)).collect();
            if !keys.is_empty() {
                self.delete_objects(&keys, ownership.znode.history(), 0).await?;
            }
            self.controller.drop_remote_segments(id, &local).await?;
            base::mark!("broker.missing_segment_uploaded_again");
            let segments: Vec<String> = local.iter().map(|segment| id.log_key(*segment)).collect();
            tracing::error!(
                %partition,
                ?segments,
                "uploaded segments are missing from the bucket or have the wrong size; uploading them again from the \
                 disk. Check the bucket's lifecycle rules"
            );
        }
        Ok(others)
    }
}
