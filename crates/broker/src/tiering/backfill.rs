//! Closes a gap: offsets after the log start offset that are in no committed segment, and that regular uploads do not reach.
//!
//! The leader takes the records from its own log, from uploads that have no znode, or from a follower, which uploads them
//! on request. If none of these has them, it commits an empty segment, which consumers skip.
//!
//! A tree from before a partition's first upload shows no gap. `partition/unlisted.rs` detects that, and the leader then compares
//! the bucket's uploads with its own log.
//!
//! Invariants: a leader does not upload past a gap at the uploaded end. Records count as lost only after every replica
//! has reported a log without them or is down and being removed, and the owned bucket has no complete upload of them.
//! Giving up records never raises the log start offset past a `.log` without a `.meta`, because the sweep would then delete it.
//! Tested in `compat/tiered/test_gaps.py` and `crates/kafka/tests/it/tiering.rs`.
use super::sweep::logs_without_metadata;
use super::{Tier, Tiering, until_applied};
use crate::partition::Partition;
use crate::partitions::Partitions;
use bytes::Bytes;
use controller::tiering::znodes::Backfill;
use controller::tiering::{LeaderFence, RemoteLog, TieringError};
use log::ProducerSnapshot;
use remote::{ObjectInfo, RemoteError, RemoteSegment, SegmentId, SegmentIndex, SegmentMetadata, newest_run};
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

/// The kind of problem while consumers wait at a gap.
const PROBLEM: &str = "remote_gap";

/// The result of one step.
pub(super) enum GapState {
    /// A part of a gap was closed by uploading so many bytes.
    Reduced(u64),
    /// A gap at the uploaded end waits for a follower.
    BlocksUploads,
    /// There is no gap at the uploaded end.
    AllowsUploads,
}

/// The replica that has the first records of a gap.
#[derive(Debug, PartialEq, Eq)]
enum Holder {
    /// With [`Backfill::includes_open`].
    Follower(i32, bool),
    /// This follower is asked only after the leader's open transaction that begins at `first_offset` has ended.
    AfterTransaction { node: i32, first_offset: i64 },
    /// This replica has not reported its log, is down, or is still fetching the rest of the gap.
    Unknown(i32),
    /// No follower has any record of the gap below this offset.
    NoneBelow(i64),
}

impl Holder {
    /// Defers the upload of open transactions at the uploaded end while the leader has one that begins before the end of the gap.
    /// It may be in progress, and the leader would abort it if the follower's upload listed it as aborted.
    fn defer_if_open(self, gap: &Range<i64>, uploaded_end: i64, first_unstable: Option<i64>) -> Holder {
        match (self, first_unstable) {
            (Holder::Follower(node, true), Some(first_offset))
                if gap.start >= uploaded_end && first_offset < gap.end =>
            {
                Holder::AfterTransaction { node, first_offset }
            }
            (holder, _) => holder,
        }
    }

    /// The end of the problem's message.
    fn describe(&self) -> String {
        match self {
            Holder::Follower(node, _) => format!("node {node} is uploading them"),
            Holder::AfterTransaction { node, first_offset } => format!(
                "the leader waits for its open transaction at offset {first_offset} to end before it asks node {node} to \
                 upload them"
            ),
            Holder::Unknown(node) => {
                format!("node {node} may have them: start it, or move its replica if that node is lost")
            }
            Holder::NoneBelow(_) => "no replica has them, and the bucket is being checked".to_owned(),
        }
    }
}

/// The leader's first gap. One at the uploaded end is none for consumers if no earlier record is readable.
fn first_gap(partition: &Partition, remote: &RemoteLog) -> Option<Range<i64>> {
    let at_end = || Some(remote.state.offsets?.end..partition.log().log_start_offset());
    remote.gaps().next().or_else(at_end).filter(|gap| !gap.is_empty())
}

fn has_readable_offsets(remote: &RemoteLog) -> bool {
    remote.state.offsets.is_some_and(|offsets| offsets.start < offsets.end)
}

/// Whether the topic's configuration would delete any upload that is committed.
fn discards_uploads(partition: &Partition) -> bool {
    let view = partition.view();
    view.topic_by_id(partition.topic_id())
        .is_some_and(|topic| !topic.config.remote_storage_enable && topic.config.remote_log_delete_on_disable)
}

/// A follower uploads open transactions only after all have declined to upload these records with their markers.
fn holder(partition: &Partition, tier: &Tier, remote: &RemoteLog, gap: &Range<i64>) -> Holder {
    match find_holder(partition, tier, gap, false) {
        Holder::NoneBelow(_) => {
            let first_unstable = partition.log().first_unstable_offset();
            find_holder(partition, tier, gap, true).defer_if_open(gap, remote.end_offset(), first_unstable)
        }
        holder => holder,
    }
}

fn find_holder(partition: &Partition, tier: &Tier, gap: &Range<i64>, includes_open: bool) -> Holder {
    let (declined, view) = (tier.declined.lock().clone(), partition.view());
    let (mut unknown, mut first_held) = (None, gap.end);
    // A move away from a lost node cannot complete before the gap is closed.
    let state = view.partition(partition.topic(), partition.index());
    let is_given_up =
        |id: &i32| !view.brokers.contains_key(id) && state.is_some_and(|it| it.removing.contains(id));
    let local_start = partition.log().log_start_offset();
    let mut followers = partition.follower_offsets();
    if includes_open {
        // The longest log has the most markers.
        followers.sort_by_key(|(_, offsets)| Reverse(offsets.end));
    }
    for (id, offsets) in followers.into_iter().filter(|(id, _)| !is_given_up(id)) {
        let start = offsets.start.max(declined.get(&(id, includes_open)).copied().unwrap_or(0));
        let has_records = offsets.end >= gap.end || start.max(gap.start) < offsets.end.min(local_start);
        // A follower whose log ends within the gap declines what is not stable, so it is asked only if it can fetch no more.
        let is_catching_up = (local_start..gap.end).contains(&offsets.end);
        if offsets.start < 0 {
            unknown = Some(id);
        } else if has_records && start > gap.start {
            first_held = first_held.min(start);
        } else if has_records && !is_catching_up && view.brokers.contains_key(&id) {
            return unknown
                .filter(|_| includes_open)
                .map_or(Holder::Follower(id, includes_open), Holder::Unknown);
        } else if has_records {
            unknown = Some(id);
        }
    }
    unknown.map_or(Holder::NoneBelow(first_held), Holder::Unknown)
}

/// Whether a follower has records in `lost`, and must restart its log because that ends before the leader's starts.
fn restarts_with_records(follower: &Range<i64>, lost: &Range<i64>, local_start: i64) -> bool {
    follower.end < local_start && follower.start.max(lost.start) < follower.end.min(lost.end)
}

/// Offsets that consumers must skip.
#[derive(Debug, PartialEq, Eq)]
struct Loss {
    offsets: Range<i64>,
    /// The upload whose `.log` still has all their records, and whose `.meta` is missing.
    remaining_log: Option<SegmentId>,
}

impl Loss {
    /// The first part of `lost` that one of `logs` has, or that none has. `logs` must be ordered.
    fn first_of(lost: Range<i64>, mut logs: impl Iterator<Item = SegmentId>) -> Loss {
        let (end, remaining_log) = match logs.find(|id| id.end_offset > lost.start) {
            Some(id) if id.base_offset <= lost.start => (id.end_offset, Some(id)),
            later => (later.map_or(lost.end, |id| id.base_offset), None),
        };
        Loss { offsets: lost.start..end.min(lost.end), remaining_log }
    }
}

/// The uploads of an earlier history that lead from `offset` towards `first`, given its [`SegmentMetadata::previous_history`].
/// Without that value, there are none if several histories fit, because only one of them need have the right records.
///
/// The leader epochs of different histories are not compared, because a restore of the tree can lower them.
fn earlier_run(
    first: SegmentId,
    previous: Option<u16>,
    uploads: &[SegmentId],
    offset: i64,
) -> Vec<SegmentId> {
    let mut fitting = uploads.to_vec();
    fitting.retain(|id| {
        id.history() < first.history()
            && id.end_offset == first.base_offset
            && previous.is_none_or(|history| history == id.history())
    });
    let last = fitting.iter().copied().max_by_key(|id| id.leader_epoch);
    let Some(last) = last.filter(|last| fitting.iter().all(|id| id.history() == last.history())) else {
        return Vec::new();
    };
    let earlier = uploads.iter().copied().filter(|id| {
        id.history() == last.history()
            && id.end_offset <= last.end_offset
            && id.leader_epoch <= last.leader_epoch
    });
    newest_run(earlier, offset)
}

/// The first run after `offset` of those that the history of `run` has before it. Offsets between them were deleted or are lost.
fn earliest_run(mut run: Vec<SegmentId>, uploads: &[SegmentId], offset: i64) -> Vec<SegmentId> {
    while let Some(first) = run.first().copied() {
        let earlier = uploads.iter().copied().filter(|id| {
            id.history() == first.history()
                && id.end_offset <= first.base_offset
                && id.leader_epoch <= first.leader_epoch
        });
        match newest_run(earlier, offset) {
            earlier if earlier.is_empty() => break,
            earlier => run = earlier,
        }
    }
    run
}

/// Whether two snapshots have different batches that end at the same offset. A producer that only one of them has may have expired.
fn have_different_batches(left: &ProducerSnapshot, right: &ProducerSnapshot) -> bool {
    let by_offset = |producers: &ProducerSnapshot| {
        let mut batches = BTreeMap::new();
        for (id, producer) in &producers.0 {
            // Not the timestamp, because a stored snapshot can have that of a later marker.
            batches.extend(producer.batches.iter().map(|it| (it.last_offset, (*id, it.last_sequence))));
        }
        batches
    };
    let (left, right) = (by_offset(left), by_offset(right));
    left.iter().any(|(offset, batch)| right.get(offset).is_some_and(|other| other != batch))
}

impl Tiering {
    /// Determines a log start offset that a restore of the tree has made unknown: commits the uploads before the leader's log,
    /// or finds that there are none. Returns false if that has to wait for the operator.
    pub(super) async fn adopt_first_uploads(
        &self,
        partitions: &Partitions,
        partition: &Partition,
        tier: &Tier,
        fence: LeaderFence,
    ) -> Result<bool, TieringError> {
        if discards_uploads(partition) {
            return Ok(false);
        }
        // A node with a wrong URL or an unmounted directory finds nothing either.
        let is_own_bucket = match self.is_read_only() {
            true => self.controller.related_owner(&self.store).await.map(|owner| owner.is_some()),
            false => self.permit().await.map(|_| true),
        };
        let remote = tier.log.load_full();
        let gap = partition.unlisted_offsets().ok_or(TieringError::Outdated)?;
        let objects = self.store.list(&remote.partition.prefix()).await?;
        let uploads = self.uploads_in(partition, &remote, &gap, &objects).await?;
        let run = self.last_run(partition, &uploads, gap.start).await?;
        if let Some(last) = run.last().copied()
            && (remote.state.offsets.is_some() || self.continues_upload(partition, last).await?)
        {
            match self.deleted_below(partition, &run).await?.filter(|offset| *offset > gap.start) {
                // The next step commits the remaining uploads.
                Some(offset) => {
                    let written = self.controller.raise_remote_start(fence, gap.start..offset).await?;
                    until_applied(partitions, fence, written).await?;
                }
                None => self.adopt(partitions, partition, fence, remote.state.generation, run).await?,
            }
            return Ok(true);
        }
        if !is_own_bucket? {
            return Ok(false);
        }
        if tier.log.load().state != remote.state {
            return Err(TieringError::Outdated);
        }
        self.with_log(partition, |log| log.set_uploaded_end(None)).await?;
        partition.wake_waiters();
        base::mark!("broker.unlisted_uploads_are_gone");
        tracing::error!(
            %partition,
            "the znodes were restored, and the bucket no longer has the uploads that end at offset {}: they were deleted or \
             are lost; consumers skip all earlier offsets",
            gap.end
        );
        Ok(partition.unlisted_offsets().is_none())
    }

    /// Whether the local log continues an upload. One of an abandoned history may have other records.
    async fn continues_upload(&self, partition: &Partition, id: SegmentId) -> Result<bool, TieringError> {
        let (local_start, end) = (partition.log().log_start_offset(), id.end_offset);
        if end < local_start {
            return Ok(false);
        }
        let uploaded = self.store.metadata(partition.id(), id).await?;
        self.with_log(partition, move |log| {
            let epoch = uploaded.segment.epochs.last().map(|(epoch, _)| *epoch);
            let diverges = end > local_start && epoch.is_some_and(|it| log.has_other_epoch(end - 1, it));
            Ok(!diverges && !have_different_batches(&uploaded.producers, &log.producers_at(end)?))
        })
        .await
    }

    /// The offset below which DeleteRecords has deleted the records of these uploads. A leader that had all records on its disk
    /// did not know of the uploads, and recorded the deletion only in the partition state.
    async fn deleted_below(
        &self,
        partition: &Partition,
        run: &[SegmentId],
    ) -> Result<Option<i64>, TieringError> {
        let Some(deletion) = partition.requested_deletion() else { return Ok(None) };
        let last = deletion.offset.saturating_sub(1);
        let Some(id) = run.iter().find(|id| (id.base_offset..id.end_offset).contains(&last)) else {
            return Ok(None);
        };
        let epochs = self.store.metadata(partition.id(), *id).await?.segment.epochs;
        let span = epochs.iter().rfind(|(_, start_offset)| *start_offset <= last);
        let is_deleted = span.is_some_and(|(epoch, _)| partition.is_last_deleted_record(deletion, *epoch));
        Ok(is_deleted.then_some(deletion.offset))
    }

    /// Commits uploads that have no znode.
    async fn adopt(
        &self,
        partitions: &Partitions,
        partition: &Partition,
        fence: LeaderFence,
        generation: u32,
        run: Vec<SegmentId>,
    ) -> Result<(), TieringError> {
        for id in run {
            let segment = self.store.metadata(fence.partition, id).await?.segment;
            self.commit(partitions, fence, generation, &segment).await?;
            base::mark!("broker.upload_without_znode_is_adopted");
            tracing::warn!(%partition, segment = %id, "recovered a remote segment that had no znode");
        }
        Ok(())
    }

    /// The leader's next step on the partition's first gap.
    pub(super) async fn close_gap(
        &self,
        partitions: &Partitions,
        partition: &Partition,
        tier: &Tier,
        fence: LeaderFence,
    ) -> Result<GapState, TieringError> {
        let remote = tier.log.load_full();
        let Some(mut gap) = first_gap(partition, &remote) else {
            tier.declined.lock().clear();
            if remote.state.backfill.is_some() {
                self.controller.set_backfill(fence, remote.state, None).await?;
            }
            return Ok(GapState::AllowsUploads);
        };
        let local_start = partition.log().log_start_offset();
        if local_start <= gap.start && !self.is_read_only() {
            let uploaded = self.upload_gap(partitions, partition, tier, fence, gap).await?;
            return Ok(uploaded.map_or(GapState::AllowsUploads, GapState::Reduced));
        }
        if let Some(Backfill { node, declined_below: Some(offset), includes_open, .. }) =
            remote.state.backfill
        {
            tier.declined.lock().insert((node, includes_open), offset);
        }
        let is_at_end = gap.start >= remote.end_offset();
        let waiting = if is_at_end { GapState::BlocksUploads } else { GapState::AllowsUploads };
        let objects = self.store.list(&remote.partition.prefix()).await?;
        let uploads = self.uploads_in(partition, &remote, &gap, &objects).await?;
        let mut run = self.last_run(partition, &uploads, gap.start).await?;
        if let Some((first, last)) = run.first().copied().zip(run.last().copied())
            && first.base_offset > gap.start
            && is_at_end
            && has_readable_offsets(&remote)
        {
            // Only the local log shows whether uploads of an earlier history belong to this one if they do not continue the tree's.
            let history = self.controller.ownership().await?.znode.history();
            if last.history() >= history || self.continues_upload(partition, last).await? {
                base::mark!("broker.unlisted_uploads_follow_gap");
                run = earliest_run(run, &uploads, gap.start);
                // A follower's upload must not overlap them.
                gap.end = run.first().map_or(gap.end, |id| id.base_offset);
            } else {
                run.clear();
            }
        }
        let first_uploaded = run.first().map_or(i64::MAX, |id| id.base_offset);
        if first_uploaded <= gap.start || (!run.is_empty() && !has_readable_offsets(&remote)) {
            self.adopt(partitions, partition, fence, remote.state.generation, run).await?;
            return Ok(GapState::Reduced(0));
        }
        if !has_readable_offsets(&remote) {
            return Ok(GapState::AllowsUploads);
        }
        match holder(partition, tier, &remote, &gap) {
            _ if self.is_read_only() => Ok(waiting),
            Holder::Unknown(_) | Holder::AfterTransaction { .. } => Ok(waiting),
            Holder::Follower(node, includes_open) => {
                let request = Some(Backfill { node, end: gap.end, declined_below: None, includes_open });
                if remote.state.backfill != request {
                    self.controller.set_backfill(fence, remote.state, request).await?;
                    base::mark!("broker.follower_fills_remote_gap");
                    tracing::info!(%partition, node, offsets = ?gap, "asked a follower to upload records that this leader lacks");
                }
                Ok(waiting)
            }
            Holder::NoneBelow(offset) => {
                let lost = gap.start..offset.min(first_uploaded).min(local_start);
                let mut logs = logs_without_metadata(remote.partition, &objects);
                logs.retain(|id, _| id.generation() >= remote.state.generation);
                let loss = Loss::first_of(lost, logs.into_keys());
                self.skip(partitions, partition, tier, fence, loss).await.map(|()| GapState::Reduced(0))
            }
        }
    }

    /// A follower's next step on the leader's request. Returns the size of what it has uploaded.
    pub(super) async fn backfill(
        &self,
        partitions: &Partitions,
        partition: &Partition,
        tier: &Tier,
    ) -> Result<Option<u64>, TieringError> {
        let (remote, node) = (tier.log.load_full(), self.controller.node_id());
        let (Some(gap), Some(upstream)) = (remote.backfill_by(node), partition.upstream()) else {
            return Ok(None);
        };
        let fence =
            LeaderFence { partition: partition.id(), leader_epoch: upstream.leader_epoch, is_follower: true };
        partition.advance_over_uploaded(&remote);
        let includes_open = remote.state.backfill.is_some_and(|it| it.includes_open);
        let position = (upstream.leader_epoch, partition.log().log_end_offset());
        let is_stalled = *tier.stalled_at.lock() == Some(position);
        let own = partition.uploadable(&remote, gap.clone(), includes_open && is_stalled);
        // The next fetch brings markers, or shows that the follower is stalled.
        let awaits_fetch = !is_stalled
            && (partition.continues(&remote, gap.end)
                || (includes_open && partition.may_upload_any(&remote, gap.clone())));
        let declined_below = match own.start {
            _ if own.is_empty() && !awaits_fetch => gap.end,
            start if start > gap.start => start,
            _ if own.is_empty() => return Ok(None),
            _ => return self.upload_gap(partitions, partition, tier, fence, own).await,
        };
        let declined = Backfill { node, end: gap.end, declined_below: Some(declined_below), includes_open };
        self.controller.set_backfill(fence, remote.state, Some(declined)).await.map(|()| None)
    }

    /// Uploads the part of a gap that one local segment has. A leader waits until its offsets are stable, and a follower passes
    /// only those that it can upload.
    async fn upload_gap(
        &self,
        partitions: &Partitions,
        partition: &Partition,
        tier: &Tier,
        fence: LeaderFence,
        Range { start, end }: Range<i64>,
    ) -> Result<Option<u64>, TieringError> {
        let local = self.with_log(partition, move |log| log.segments_after(start)).await?.first().copied();
        let stable = partition.log().last_stable_offset().min(partition.high_watermark());
        let Some(local) = local.filter(|it| fence.is_follower || it.end_offset.min(end) <= stable) else {
            return Ok(None);
        };
        let id = self.new_segment_id(partition, tier, fence, start..local.end_offset.min(end)).await?;
        self.upload(partitions, partition, fence, id, local.retention_timestamp).await.map(Some)
    }

    /// The complete uploads without a znode that can have the records of a gap, as after the tree alone was restored.
    async fn uploads_in(
        &self,
        partition: &Partition,
        remote: &RemoteLog,
        gap: &Range<i64>,
        objects: &[ObjectInfo],
    ) -> Result<Vec<SegmentId>, TieringError> {
        let mut uploads = remote.partition.complete_uploads(objects);
        let (is_at_end, log_end) = (gap.start >= remote.end_offset(), partition.log().log_end_offset());
        // The local log was written after the uploads at the end, but it shows nothing about those in an earlier gap.
        let (oldest_history, limit) = match is_at_end {
            true => (remote.history_at_end(), log_end),
            false => (self.controller.ownership().await?.znode.history(), gap.end),
        };
        let may_overlap = remote.segments.first().is_none_or(|first| first.id.base_offset >= gap.end);
        uploads.retain(|id| {
            id.history() >= oldest_history
                && id.generation() >= remote.state.generation
                && (id.base_offset >= gap.start || may_overlap)
                && id.base_offset < gap.end
                && id.end_offset <= limit
        });
        Ok(uploads)
    }

    /// The contiguous uploads after `offset` that end with the last one of the newest history.
    async fn last_run(
        &self,
        partition: &Partition,
        uploads: &[SegmentId],
        offset: i64,
    ) -> Result<Vec<SegmentId>, TieringError> {
        let histories: BTreeSet<u16> = uploads.iter().map(|id| id.history()).collect();
        let newest = histories
            .into_iter()
            .rev()
            .map(|history| newest_run(uploads.iter().copied().filter(|id| id.history() == history), offset))
            .find(|run| !run.is_empty());
        self.with_earlier_histories(partition, newest.unwrap_or_default(), uploads, offset).await
    }

    /// Extends a run back towards `offset` by the uploads of the earlier histories that it continues.
    async fn with_earlier_histories(
        &self,
        partition: &Partition,
        mut run: Vec<SegmentId>,
        uploads: &[SegmentId],
        offset: i64,
    ) -> Result<Vec<SegmentId>, TieringError> {
        while let Some(first) = run.first().copied().filter(|id| id.base_offset > offset) {
            let previous = match self.store.metadata(partition.id(), first).await {
                Err(error @ RemoteError::Unavailable(_)) => return Err(error.into()),
                result => result.ok().and_then(|metadata| metadata.previous_history),
            };
            let earlier = earlier_run(first, previous, uploads, offset);
            if earlier.is_empty() {
                break;
            }
            run.splice(..0, earlier);
        }
        Ok(run)
    }

    /// Lets consumers continue after records that no replica and no complete upload has.
    async fn skip(
        &self,
        partitions: &Partitions,
        partition: &Partition,
        tier: &Tier,
        fence: LeaderFence,
        Loss { offsets: lost, remaining_log }: Loss,
    ) -> Result<(), TieringError> {
        // This also confirms that the listing was of this cluster's bucket.
        let id = self.new_segment_id(partition, tier, fence, lost.clone()).await?;
        let remote = self.controller.current_remote_log(fence.partition).await?;
        if first_gap(partition, &remote).is_none_or(|gap| gap.start != lost.start) {
            return Err(TieringError::Outdated);
        }
        // A follower deletes its records below the log start offset, but sets aside those in an empty segment.
        let local_start = partition.log().log_start_offset();
        let is_held =
            partition.follower_offsets().iter().any(|(_, it)| restarts_with_records(it, &lost, local_start));
        match remote.segments.iter().rfind(|it| it.id.end_offset <= lost.start) {
            None if !is_held && remaining_log.is_none() => {
                let written = self.controller.raise_remote_start(fence, lost.clone()).await?;
                until_applied(partitions, fence, written).await?;
            }
            previous => {
                // Retention must not reach a remaining `.log` before its records expire, so a later segment decides.
                let next = remote.segments_after(lost.end).first();
                let retention_timestamp = match previous.filter(|_| remaining_log.is_none()).or(next) {
                    Some(neighbour) => neighbour.retention_timestamp,
                    None => {
                        let local =
                            self.with_log(partition, move |log| log.segments_after(local_start)).await?;
                        local.first().map_or_else(|| self.world.clock.wall_ms(), |it| it.retention_timestamp)
                    }
                };
                let segment = RemoteSegment {
                    id,
                    bytes: 0,
                    max_timestamp: -1,
                    retention_timestamp,
                    epochs: Vec::new(),
                    compacted: 0,
                };
                let producers =
                    self.producers_after_loss(partition, previous.map(|it| it.id), lost.end).await?;
                let (topic, index) = (partition.topic().to_string(), SegmentIndex::default());
                let previous_history = Some(remote.history_before(id));
                let metadata = SegmentMetadata { topic, segment, previous_history, index, producers };
                self.owned_store().await?.put(&fence.partition.log_key(id), Bytes::new()).await?;
                self.owned_store().await?.put_metadata(fence.partition, &metadata).await?;
                self.commit(partitions, fence, id.generation(), &metadata.segment).await?;
            }
        }
        base::mark!("broker.remote_gap_is_lost");
        let (first, last) = (lost.start, lost.end - 1);
        match remaining_log.map(|id| fence.partition.log_key(id)) {
            Some(key) => {
                tracing::error!(
                    %partition,
                    "consumers skip offsets {first} to {last}: no replica has them, and their .meta object is missing. The \
                     records are still in {key}; keep that object"
                );
            }
            None => {
                tracing::error!(%partition, "offsets {first} to {last} are lost: neither the bucket nor a replica has them; consumers skip them");
            }
        }
        Ok(())
    }

    /// The producers at `offset` if the local log starts there, and otherwise those before the loss, without transactions.
    async fn producers_after_loss(
        &self,
        partition: &Partition,
        previous: Option<SegmentId>,
        offset: i64,
    ) -> Result<ProducerSnapshot, TieringError> {
        if offset == partition.log().log_start_offset() {
            return self.with_log(partition, move |log| log.producers_at(offset)).await;
        }
        let Some(previous) = previous else { return Ok(ProducerSnapshot::default()) };
        let mut producers = match self.store.metadata(partition.id(), previous).await {
            Err(error @ RemoteError::Unavailable(_)) => return Err(error.into()),
            result => result.map(|metadata| metadata.producers).unwrap_or_default(),
        };
        producers.0.values_mut().for_each(|producer| producer.transaction_first_offset = None);
        Ok(producers)
    }

    /// Replaces the problems about the gaps of the partitions that this node leads.
    pub(super) fn report_gaps(&self, partitions: &Partitions) {
        let describe = |partition: &Partition, tier: &Tier| {
            if partition.is_start_unknown() && partition.is_leader() {
                let step = match discards_uploads(partition) {
                    true => "set remote.storage.enable=true to recover them",
                    false => "the bucket is being searched for them",
                };
                let message = format!(
                    "consumers of {partition} wait below offset {}, because the znodes were restored and no longer list \
                     the uploaded records; {step}. To give them up, delete up to that offset with `kafka-delete-records.sh`",
                    partition.log().log_start_offset()
                );
                return Some((partition.to_string(), message));
            }
            let remote = tier.log.load();
            let gap =
                first_gap(partition, &remote).filter(|it| it.start < partition.log().log_start_offset());
            let gap = gap.filter(|_| partition.is_leader() && has_readable_offsets(&remote))?;
            let step = holder(partition, tier, &remote, &gap).describe();
            let (first, last) = (gap.start, gap.end - 1);
            let message = format!(
                "consumers of {partition} wait at offsets {first} to {last}, which are in neither tier; {step}"
            );
            Some((partition.to_string(), message))
        };
        let tiered = if self.is_read_only() { Vec::new() } else { partitions.tiered() };
        self.world
            .problems
            .replace(PROBLEM, tiered.iter().filter_map(|(partition, tier)| describe(partition, tier)));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use log::BatchBuilder;

    /// The snapshot after one record of each of these producers, at consecutive offsets from 0.
    fn snapshot(producer_ids: &[i64]) -> ProducerSnapshot {
        let mut producers = ProducerSnapshot::default();
        for (offset, id) in (0..).zip(producer_ids) {
            let mut builder = BatchBuilder::new(offset).producer(*id, 0, 0);
            builder.append(1, None, Some(b"value"), &[]).unwrap();
            producers = producers.after(builder.build().unwrap().to_bytes(), &(0..i64::MAX)).unwrap();
        }
        producers
    }

    #[test]
    fn an_upload_continues_its_recorded_history_or_else_the_only_one_that_fits() {
        let id = |history, base_offset, end_offset, leader_epoch| SegmentId {
            base_offset,
            end_offset,
            leader_epoch,
            nonce: SegmentId::nonce_for(history, 0, 0),
        };
        // A restore has lowered the leader epoch after history 1.
        let (own, first) = ([id(1, 0, 3, 900), id(1, 3, 6, 900)], id(3, 6, 9, 1));
        let earlier = |other: SegmentId, previous, offset| {
            let uploads: Vec<SegmentId> = own.into_iter().chain([first, other]).collect();
            earlier_run(first, previous, &uploads, offset)
        };
        assert_eq!(earlier(id(0, 0, 5, 0), None, 0), own);
        assert_eq!(earlier(id(0, 0, 5, 0), None, 3), own[1..]);
        for abandoned in [id(0, 0, 6, 0), id(2, 0, 6, 1_000)] {
            assert_eq!(earlier(abandoned, Some(1), 0), own);
            assert!(earlier(abandoned, None, 0).is_empty());
        }
        // The records before `first` were deleted without an upload.
        assert!(earlier(id(0, 0, 5, 0), Some(3), 0).is_empty());
    }

    #[test]
    fn the_earliest_run_is_found_across_missing_uploads_of_its_history() {
        let id = |history, base_offset, end_offset, leader_epoch| SegmentId {
            base_offset,
            end_offset,
            leader_epoch,
            nonce: SegmentId::nonce_for(history, 0, 0),
        };
        let own = [id(1, 0, 3, 1), id(1, 3, 6, 1), id(1, 9, 12, 2), id(1, 15, 18, 2)];
        let uploads: Vec<SegmentId> = own.into_iter().chain([id(0, 6, 9, 1), id(0, 12, 15, 1)]).collect();
        for (offset, expected) in [(0, &own[..2]), (3, &own[1..2]), (6, &own[2..3]), (12, &own[3..])] {
            assert_eq!(earliest_run(own[3..].to_vec(), &uploads, offset), expected);
        }
    }

    #[test]
    fn a_leader_reports_the_open_transaction_that_defers_an_upload() {
        let gap = 10..20;
        assert_eq!(
            Holder::Follower(2, true).defer_if_open(&gap, 10, Some(19)).describe(),
            "the leader waits for its open transaction at offset 19 to end before it asks node 2 to upload them"
        );
        for (includes_open, uploaded_end, first_unstable) in
            [(false, 10, Some(19)), (true, 30, Some(19)), (true, 10, Some(20)), (true, 10, None)]
        {
            let holder = Holder::Follower(2, includes_open).defer_if_open(&gap, uploaded_end, first_unstable);
            assert_eq!(holder, Holder::Follower(2, includes_open), "{uploaded_end} {first_unstable:?}");
        }
    }

    #[test]
    fn a_loss_ends_where_a_remaining_log_begins_or_ends() {
        let id = |base_offset, end_offset| SegmentId { base_offset, end_offset, leader_epoch: 0, nonce: 0 };
        let logs = [id(0, 10), id(20, 30)];
        for (lost, offsets, remaining_log) in [
            (0..40, 0..10, Some(logs[0])),
            (10..40, 10..20, None),
            (10..15, 10..15, None),
            (22..25, 22..25, Some(logs[1])),
            (30..40, 30..40, None),
        ] {
            assert_eq!(Loss::first_of(lost, logs.into_iter()), Loss { offsets, remaining_log });
        }
    }

    #[test]
    fn only_a_follower_behind_the_local_log_restarts_with_lost_records() {
        for (follower, expected) in
            [(0..12, true), (15..25, true), (0..10, false), (20..25, false), (10..30, false)]
        {
            assert_eq!(restarts_with_records(&follower, &(10..20), 30), expected, "{follower:?}");
        }
    }

    #[test]
    fn only_another_batch_at_the_same_offset_shows_another_history() {
        let uploaded = snapshot(&[7, 8]);
        assert!(have_different_batches(&uploaded, &snapshot(&[7, 9])));
        for same in [&[7, 8][..], &[7], &[]] {
            assert!(!have_different_batches(&uploaded, &snapshot(same)), "{same:?}");
        }
    }
}
