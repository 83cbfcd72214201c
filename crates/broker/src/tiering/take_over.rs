//! `zoolog bucket take-over`: makes a copy, or a cluster that was restored from an older state, the bucket's owner.
//!
//! Invariants: no object is deleted. Uploads that the tree does not list stay in the bucket under their old history. A
//! segment's znode is removed only if its objects are missing, and other uploads have its records or the operator has accepted
//! their loss. A segment that lacks only its `.meta` is given up only after its rebuild has failed.
//! Tested in `compat/tiered/test_history.py`.
use super::Tiering;
use super::rebuild::Rebuild;
use super::sweep::{logs_without_metadata, missing_segments};
use crate::partitions::Partitions;
use controller::tiering::TieringError;
use ensemble::CoordinatorError;
use futures_util::{StreamExt, TryStreamExt, stream};
use remote::{PartitionId, RemoteSegment, SegmentId};
use std::sync::atomic::Ordering;

/// How many partitions are compared with the bucket at a time.
const LISTINGS_MAX: usize = 16;
/// How many `.log` objects without a `.meta` a report names for each partition.
const NAMED_LOGS_MAX: usize = 10;
/// How often the removal of a znode is tried if it conflicts with a write of the leader.
const ATTEMPTS_MAX: usize = 8;

/// The options of a take-over.
#[derive(Clone, Copy, Debug, Default)]
pub struct TakeOver {
    /// Changes nothing.
    pub is_dry_run: bool,
    /// Gives up the segments whose objects are missing.
    pub allows_missing: bool,
}

/// The outcome of a take-over.
#[derive(Clone, Debug, Default, serde::Serialize)]
pub struct TakeOverReport {
    /// False after a dry run, and if a listing shows a loss that is not allowed. A failed rebuild is found later, and only
    /// appears in `missing`.
    pub applied: bool,
    /// Whether the cluster was the owner already. Its history then continues.
    pub was_owner: bool,
    /// Whether it was an owner that had moved, and so deleted nothing. The take-over confirms the move.
    pub had_moved: bool,
    /// The history that the cluster writes.
    pub history: u16,
    /// For each partition, the uploads that are not part of this cluster's history.
    pub set_aside: Vec<String>,
    /// For each partition, the segments of this cluster that the bucket lacks, and those whose `.meta` cannot be rebuilt.
    pub missing: Vec<String>,
    /// For each partition, the uploads that replace missing segments.
    pub replacements: Vec<String>,
    /// For each partition, the segments whose `.meta` was rebuilt. Unless `applied`, those for which that would be tried.
    pub rebuilt: Vec<String>,
}

/// How one partition differs from the bucket.
struct Difference {
    id: PartitionId,
    name: String,
    unknown: Vec<SegmentId>,
    /// The missing segments that have no replacement.
    missing: Vec<SegmentId>,
    /// The other missing segments, each with the uploads that replace it.
    replaced: Vec<(SegmentId, Vec<RemoteSegment>)>,
    /// The missing segments, or their first parts, whose records no upload has.
    lost: Vec<SegmentId>,
    /// The segments that would be in `lost`, but whose `.log` has its committed size and whose `.meta` is missing. Each has the
    /// uploads of its last records, which replace it if it is given up.
    without_metadata: Vec<(SegmentId, Vec<RemoteSegment>)>,
}

impl Difference {
    fn describe(&self, segments: &[SegmentId]) -> Option<String> {
        let start = segments.iter().map(|it| it.base_offset).min()?;
        let last = segments.iter().map(|it| it.end_offset - 1).max()?;
        let (name, count, prefix) = (&self.name, segments.len(), self.id.prefix());
        Some(format!("{name}: {count} segment(s) between offsets {start} and {last}, in {prefix}"))
    }

    fn describe_without_metadata(&self) -> Option<String> {
        let segments: Vec<SegmentId> = self.without_metadata.iter().map(|(id, _)| *id).collect();
        self.describe(&segments)
    }

    /// `failed` has each segment with the reason.
    fn describe_failed_rebuilds(&self, failed: &[(SegmentId, String)]) -> Option<String> {
        let segments: Vec<SegmentId> = failed.iter().map(|(id, _)| *id).collect();
        let segments = self.describe(&segments)?;
        let named = failed.iter().take(NAMED_LOGS_MAX);
        let keys: Vec<String> =
            named.map(|(id, reason)| format!("{} ({reason})", self.id.log_key(*id))).collect();
        let others = if failed.len() > NAMED_LOGS_MAX { ", and others" } else { "" };
        Some(format!(
            "{segments}: the .meta objects are missing and cannot be rebuilt. With --allow-missing, consumers skip the \
             records that no replica has. Keep the .log objects, which may be their only copy: {}{others}",
            keys.join(", ")
        ))
    }

    fn replacements(&self) -> Vec<SegmentId> {
        self.replaced.iter().flat_map(|(_, run)| run).map(|it| it.id).collect()
    }
}

impl Tiering {
    /// Compares the tree with the bucket, and makes this cluster the owner. It can be repeated after a failure.
    pub async fn take_over(
        &self,
        partitions: &Partitions,
        options: TakeOver,
    ) -> Result<TakeOverReport, TieringError> {
        self.require_writable()?;
        if !self.store.is_configured() {
            return Err(TieringError::NotOwner("remote.log.storage.url is not set on this node".to_owned()));
        }
        let advancing = self.ownership.advancing.lock().await;
        let was_owner = match self.verify().await {
            Ok(_) => true,
            Err(TieringError::Bucket(error @ remote::RemoteError::Unavailable(_))) => {
                return Err(error.into());
            }
            Err(_) => false,
        };
        self.controller.related_owner(&self.store).await?;
        let differences = self.differences().await?;
        let unknown = differences.iter().filter(|_| !was_owner);
        let znode = self.controller.ownership().await?.znode;
        let mut report = TakeOverReport {
            applied: false,
            was_owner,
            had_moved: was_owner && znode.moved_ms.is_some(),
            history: znode.history(),
            set_aside: unknown.filter_map(|it| it.describe(&it.unknown)).collect(),
            missing: differences.iter().filter_map(|it| it.describe(&it.lost)).collect(),
            replacements: differences.iter().filter_map(|it| it.describe(&it.replacements())).collect(),
            rebuilt: Vec::new(),
        };
        if options.is_dry_run || !(report.missing.is_empty() || options.allows_missing) {
            report.rebuilt = differences.iter().filter_map(Difference::describe_without_metadata).collect();
            return Ok(report);
        }
        // First, because the gaps make the replicas keep their copies of these records.
        for difference in &differences {
            self.give_up(difference.id, &difference.missing, &[]).await?;
            for (missing, run) in &difference.replaced {
                self.give_up(difference.id, &[*missing], run).await?;
                base::mark!("broker.missing_segment_is_replaced");
                tracing::warn!(
                    partition = difference.name,
                    segment = %missing,
                    "replaced a missing segment by other uploads of its records"
                );
            }
        }
        report.missing.iter().for_each(|line| tracing::error!("gave up missing objects of {line}"));
        if report.had_moved {
            let mut ownership = self.verify().await?;
            if ownership.znode.pending_mark.is_some() {
                ownership = self.advance(ownership).await?;
            }
            self.controller.confirm_move(&ownership).await?;
            tracing::info!("the move of the bucket's owner is confirmed; deleting objects again");
        }
        if !was_owner {
            report.history =
                self.controller.take_over_bucket(&self.store, self.location(), self.timeline()).await?;
            tracing::warn!(
                history = report.history,
                "took the bucket over; the previous owner can no longer write"
            );
            for Difference { id, name, unknown, .. } in differences.iter().filter(|it| !it.unknown.is_empty())
            {
                let segments: Vec<String> = unknown.iter().map(SegmentId::to_string).collect();
                tracing::error!(
                    partition = name,
                    prefix = id.prefix(),
                    ?segments,
                    "set aside uploads of the abandoned history"
                );
            }
            self.ownership.is_original.store(true, Ordering::Release);
            self.ownership.has_moved.store(false, Ordering::Release);
            self.forget_permit().await;
            self.set_refusal(None);
        }
        self.ownership.recheck.notify_one();
        // A rebuild needs the next mark, and can take long.
        drop(advancing);
        for difference in &differences {
            self.rebuild_partition(partitions, difference, options.allows_missing, &mut report).await?;
        }
        Ok(TakeOverReport { applied: true, ..report })
    }

    /// Rebuilds the missing `.meta` objects of a partition. It goes from the oldest on, because each needs the previous one.
    async fn rebuild_partition(
        &self,
        partitions: &Partitions,
        difference: &Difference,
        allows_missing: bool,
        report: &mut TakeOverReport,
    ) -> Result<(), TieringError> {
        let (mut rebuilt, mut failed) = (Vec::new(), Vec::new());
        for (segment, run) in &difference.without_metadata {
            match self.rebuild_metadata(partitions, difference.id, *segment).await? {
                Rebuild::Done => rebuilt.push(*segment),
                Rebuild::Unnecessary => {}
                Rebuild::Impossible(reason) => {
                    tracing::error!(
                        partition = difference.name,
                        %segment,
                        is_given_up = allows_missing,
                        "cannot rebuild a missing .meta object: {reason}"
                    );
                    if allows_missing {
                        self.give_up(difference.id, &[*segment], run).await?;
                    }
                    failed.push((*segment, reason));
                }
            }
        }
        report.rebuilt.extend(difference.describe(&rebuilt));
        report.missing.extend(difference.describe_failed_rebuilds(&failed));
        Ok(())
    }

    /// Removes the znodes of `segments`, or replaces that of a single one by those of `run`. The leader may be committing uploads
    /// or closing other gaps meanwhile.
    async fn give_up(
        &self,
        id: PartitionId,
        segments: &[SegmentId],
        run: &[RemoteSegment],
    ) -> Result<(), TieringError> {
        let (mut listed, mut attempts) = (segments.to_vec(), 0);
        while !listed.is_empty() {
            let (current, count) = (self.controller.current_remote_log(id).await?, listed.len());
            listed.retain(|segment| current.contains(*segment));
            // A removal of many znodes takes several writes, of which the first ones may have succeeded.
            attempts = if listed.len() < count { 1 } else { attempts + 1 };
            let result = match listed[..] {
                [segment] if !run.is_empty() => {
                    self.controller.replace_remote_segment(id, segment, run).await
                }
                _ => self.controller.drop_remote_segments(id, &listed).await,
            };
            match result {
                Err(TieringError::Coordination(CoordinatorError::Refused { .. }))
                    if attempts < ATTEMPTS_MAX => {}
                result => return result,
            }
        }
        Ok(())
    }

    async fn differences(&self) -> Result<Vec<Difference>, TieringError> {
        let (view, mut partitions) = (self.controller.view(), Vec::new());
        for topic in view.topics.values() {
            let ids =
                (0..).take(topic.partitions.len()).map(|index| PartitionId { topic_id: topic.id, index });
            let ids = ids.filter(|id| topic.config.is_tiered() || view.remote.logs.get(id).is_some());
            partitions.extend(ids.map(|id| (id, format!("{}-{}", topic.name, id.index))));
        }
        let comparisons: Vec<_> =
            partitions.into_iter().map(|(id, name)| self.difference(id, name)).collect();
        stream::iter(comparisons).buffered(LISTINGS_MAX).try_collect().await
    }

    async fn difference(&self, id: PartitionId, name: String) -> Result<Difference, TieringError> {
        let before = self.controller.view().remote.log(id);
        let objects = self.store.list(&id.prefix()).await?;
        let current = match self.controller.current_remote_log(id).await {
            // The partition has no znode.
            Err(TieringError::Outdated) => controller::tiering::RemoteLog::empty(id),
            result => result?,
        };
        let mut unknown = id.complete_uploads(&objects);
        unknown.retain(|segment| !current.contains(*segment));
        unknown.sort_unstable();
        let start = current.state.offsets.map_or(0, |offsets| offsets.start);
        let (mut missing, mut replaced, mut lost) = (Vec::new(), Vec::new(), Vec::new());
        let (log_sizes, mut without_metadata) = (logs_without_metadata(id, &objects), Vec::new());
        for segment_id in missing_segments(&before, &objects, &current) {
            let segment =
                current.segments_after(segment_id.end_offset - 1).first().ok_or(TieringError::Outdated)?;
            let run = self.find_replacement(id, segment, &unknown).await?;
            let end_offset = run.first().map_or(segment_id.end_offset, |it| it.id.base_offset);
            if segment_id.base_offset.max(start) < end_offset {
                if log_sizes.get(&segment_id) == Some(&segment.bytes) {
                    without_metadata.push((segment_id, run));
                    continue;
                }
                lost.push(SegmentId { end_offset, ..segment_id });
            }
            if run.is_empty() {
                missing.push(segment_id);
            } else {
                unknown.retain(|upload| run.iter().all(|it| it.id != *upload));
                replaced.push((segment_id, run));
            }
        }
        Ok(Difference { id, name, unknown, missing, replaced, lost, without_metadata })
    }
}
