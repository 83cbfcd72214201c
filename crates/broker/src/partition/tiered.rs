//! A partition over both tiers: its offsets, leader epochs and reads below the start of the local log.
//!
//! Invariant: a leader serves only if its log continues the uploaded records.
//! Tested in `crates/kafka/tests/it/tiering.rs`.
use super::{Leadership, Partition, PartitionRead, Reader};
use crate::ErrorCode;
use crate::requests::{FetchPartition, FileRanges};
use crate::tiering::{Tier, Tiering};
use crate::waiters::Waiter;
use bytes::Bytes;
use controller::ClusterView;
use controller::tiering::RemoteLog;
use kafka_wire::Records;
use log::epochs::LeaderEpochs;
use log::{LogError, ProducerSnapshot, ReadLimits};
use remote::{PartitionId, SegmentId};
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;
use tokio::time::{Instant, timeout};

/// How long a cursor waits for the bucket.
const REMOTE_WAIT_MAX: Duration = Duration::from_secs(30);
/// How often it retries meanwhile. A load that the cache or the quota has refused wakes no waiter.
const REMOTE_RETRY: Duration = Duration::from_millis(100);

/// A decision to replace a replica's log by an empty one at a later offset.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Restart {
    /// The epoch in which it was made.
    pub(crate) leader_epoch: i32,
    /// The replica's position then.
    position: i64,
    /// The new log start offset.
    offset: i64,
    /// The uploaded segment that ends there, if there is one.
    pub(crate) segment: Option<SegmentId>,
    /// Whether the local records are set aside, because the bucket has lost some of them.
    pub(crate) keeps_records: bool,
}

impl Restart {
    /// A leader's restart after the segments that are uploaded now. The offset never decreases.
    pub(crate) fn after_uploads(self, remote: &RemoteLog) -> Restart {
        let offset = self.offset.max(remote.end_offset());
        let segment = remote.segments.last().map(|segment| segment.id).filter(|id| id.end_offset == offset);
        Restart { offset, segment, ..self }
    }
}

impl Partition {
    pub(crate) fn id(&self) -> PartitionId {
        PartitionId { topic_id: self.topic_id, index: self.index }
    }

    pub(crate) fn tier(&self) -> Option<&Arc<Tier>> {
        self.tier.get()
    }

    /// Whether the tree decides which records are deleted. It does so for as long as any records are in the bucket.
    pub(crate) fn is_tiered(&self) -> bool {
        self.tier().is_some_and(|tier| {
            self.log.config().local_retention.is_some()
                || self.unlisted_offsets().is_some()
                || tier.log.load().state.offsets.is_some()
        })
    }

    /// The first offset in either tier. While that is unknown, it is the lowest possible one.
    #[inline]
    pub fn log_start_offset(&self) -> i64 {
        self.start_before(self.log.log_start_offset())
    }

    /// The same for a local log start offset that was read earlier.
    #[inline]
    pub(super) fn start_before(&self, local_start: i64) -> i64 {
        self.tier().map_or(local_start, |tier| local_start.min(self.remote_start(tier)))
    }

    /// The first offset that the bucket has or may have, or `i64::MAX`.
    fn remote_start(&self, tier: &Tier) -> i64 {
        match tier.start_offset.load(Ordering::Acquire) {
            i64::MAX => {
                let unlisted = self.unlisted_offsets().map_or(i64::MAX, |offsets| offsets.start);
                // A recovered upload may have been applied meanwhile.
                unlisted.min(tier.start_offset.load(Ordering::Acquire))
            }
            start => start,
        }
    }

    /// Applies the view's remote segments and log start offset. Blocks on the disk.
    pub(crate) fn follow_remote(self: &Arc<Partition>, service: &Arc<Tiering>, view: &ClusterView) {
        let tier = self.tier.get_or_init(|| Tier::new(service.clone(), self));
        let (remote, before) = (view.remote.log(self.id()), self.log_start_offset());
        let readable = remote.state.offsets.filter(|offsets| offsets.start < offsets.end);
        let start_offset = readable.map_or(i64::MAX, |offsets| offsets.start);
        // Local retention may remove a segment as soon as it sees the upload, so readers must know of it first.
        tier.start_offset.fetch_min(start_offset, Ordering::AcqRel);
        tier.log.store(remote.clone());
        tier.start_offset.store(start_offset, Ordering::Release);
        if let Err(error) = self.follow_remote_start(&remote) {
            tracing::warn!(partition = %self, %error, "cannot apply the log start offset");
            self.note_failure(&error);
        }
        if self.log_start_offset() != before {
            self.wake_waiters();
        }
    }

    fn follow_remote_start(&self, remote: &RemoteLog) -> Result<(), LogError> {
        let start = remote.state.offsets.map_or(0, |offsets| offsets.start).min(self.log.high_watermark());
        if start > self.log.log_start_offset() {
            self.log.delete_records_before(start)?;
        }
        if let Some(tier) = self.tier().filter(|_| self.replaceable_corruption(remote).is_some()) {
            tier.request_removal();
        }
        Ok(())
    }

    /// The offset below which all local records are in committed segments of this log's history.
    fn uploaded_end(&self, remote: &RemoteLog) -> i64 {
        if self.diverges_from(remote) {
            return 0;
        }
        let gap = remote.gaps().find(|gap| gap.end > self.log.log_start_offset());
        gap.map_or(remote.end_offset(), |it| it.start)
    }

    /// The first intact offset after a missing or corrupt local segment that the bucket can replace.
    fn replaceable_corruption(&self, remote: &RemoteLog) -> Option<i64> {
        let intact = self.log.offset_after_corruption()?;
        (intact <= self.uploaded_end(remote).min(self.log.high_watermark())).then_some(intact)
    }

    /// The offset up to which `local.retention.*` may remove segments.
    fn local_retention_limit(&self, tier: &Tier, remote: &RemoteLog) -> i64 {
        let keeps_all =
            self.is_released() || tier.service.distrusts_bucket() || self.missing_producers().is_some();
        if keeps_all { 0 } else { self.uploaded_end(remote) }
    }

    /// The local offsets that are to leave the disk once their objects are confirmed. Blocks on the disk.
    pub(crate) fn due_for_removal(&self, tier: &Tier, remote: &RemoteLog) -> Result<Range<i64>, LogError> {
        let expired = self.log.local_retention_end(self.local_retention_limit(tier, remote))?;
        Ok(self.log.log_start_offset()..expired.max(self.replaceable_corruption(remote).unwrap_or(0)))
    }

    /// Removes the local segments that are due and end at or below `confirmed_end`. Blocks on the disk.
    pub(crate) fn remove_uploaded(&self, tier: &Tier, confirmed_end: i64) -> Result<(), LogError> {
        let remote = tier.log.load_full();
        self.store_uploaded_end(confirmed_end)?;
        if let Some(intact) = self.replaceable_corruption(&remote).filter(|it| *it <= confirmed_end) {
            base::mark!("broker.corrupt_segment_replaced_by_bucket");
            self.log.delete_records_before(intact)?;
        }
        self.log.enforce_local_retention(self.local_retention_limit(tier, &remote).min(confirmed_end))?;
        // The followers adopt the new local start offset.
        self.wake_waiters();
        Ok(())
    }

    /// Removes local segments by `retention.*`, and returns how many. In a tiered partition, it only requests the removal
    /// of those beyond `local.retention.*`.
    pub(crate) fn enforce_retention(&self) -> Result<usize, LogError> {
        let Some(tier) = self.tier().filter(|_| self.is_tiered()) else {
            return self.log.enforce_retention_below(self.retention_limit());
        };
        let remote = tier.log.load_full();
        self.follow_remote_start(&remote)?;
        if !self.due_for_removal(tier, &remote)?.is_empty() {
            tier.request_removal();
        }
        self.log.enforce_local_retention(0)
    }

    /// The local log start offset, if the producer snapshot there is missing and the bucket has the records before it.
    pub(crate) fn missing_producers(&self) -> Option<i64> {
        let (remote, last) = (self.tier()?.log.load(), self.log.log_start_offset() - 1);
        let segment = remote.segments_after(last).first()?;
        let is_readable = segment.id.base_offset <= last && remote.state.offsets?.start <= last;
        is_readable.then(|| self.log.missing_first_snapshot()).flatten().filter(|offset| *offset == last + 1)
    }

    /// Whether this log is intact, is of the same history as the uploaded records, and reaches `end`.
    pub(crate) fn continues(&self, remote: &RemoteLog, end: i64) -> bool {
        self.log.log_end_offset() >= end && !self.is_corrupt() && !self.diverges_from(remote)
    }

    /// The local offsets that each follower last reported to this leader; they start at -1 if it has not.
    pub(crate) fn follower_offsets(&self) -> Vec<(i32, Range<i64>)> {
        self.leadership
            .read()
            .followers
            .iter()
            .map(|(id, state)| (*id, state.log_start..state.log_end))
            .collect()
    }

    /// Lets a leader serve that has waited for its producers.
    pub(crate) fn resume_leading(&self, leader_epoch: i32) {
        let mut leadership = self.leadership.write();
        leadership.awaits_restart &= leadership.role.leader_epoch != leader_epoch;
        drop(leadership);
        self.wake_waiters();
    }

    /// Whether the last offset that both tiers have is from different leaders.
    fn diverges_from(&self, remote: &RemoteLog) -> bool {
        let last = remote.end_offset().min(self.log.log_end_offset()) - 1;
        remote.epoch_at(last).is_some_and(|uploaded| self.log.has_other_epoch(last, uploaded))
    }

    /// The leader epoch of a record in either tier.
    pub fn epoch_at(&self, offset: i64) -> Option<i32> {
        self.log.epoch_at(offset).or_else(|| self.tier()?.log.load().epoch_at(offset))
    }

    /// [`log::Log::end_offset_for_epoch`] over both tiers.
    pub(super) fn end_offset_for_epoch(&self, epoch: i32) -> (i32, i64) {
        let is_local = |first: i32| first <= epoch;
        if self.tier().is_none() || self.log.epoch_at(self.log.log_start_offset()).is_some_and(is_local) {
            return self.log.end_offset_for_epoch(epoch);
        }
        self.leader_epochs().end_offset_for(epoch, self.log.log_end_offset())
    }

    /// The leader epochs of both tiers.
    pub fn leader_epochs(&self) -> LeaderEpochs {
        let (local_start, local) = (self.log.log_start_offset(), self.log.leader_epochs());
        let Some(tier) = self.tier() else { return local.into_iter().collect() };
        let remote = tier.log.load();
        let boundary = local.first().map_or(local_start, |first| first.start_offset);
        remote.epochs().take_while(|it| it.start_offset < boundary).chain(local).collect()
    }

    /// Handles a read that the local log has found out of range.
    #[cold]
    pub(super) fn read_remote(
        &self,
        mut read: PartitionRead,
        mut offset: i64,
        reader: &Reader,
        limits: ReadLimits,
    ) -> Result<PartitionRead, ErrorCode> {
        let local_start = self.log.log_start_offset();
        let is_remote = (self.start_before(local_start)..local_start).contains(&offset);
        let tier = self.tier().filter(|_| is_remote).ok_or(ErrorCode::OFFSET_OUT_OF_RANGE)?;
        if matches!(reader, Reader::Replica(_)) {
            return Err(ErrorCode::OFFSET_MOVED_TO_TIERED_STORAGE);
        }
        (read.records, read.next_offset) = (Records::EMPTY, None);
        if limits.max_bytes == 0 && !limits.at_least_one {
            return Ok(read);
        }
        match tier.read(self, &mut offset, local_start, limits)? {
            Some(found) => {
                read.records.push(found.batches);
                read.next_offset = Some(found.next_offset);
                if reader.is_read_committed() {
                    read.aborted = found.index.aborted_between(offset, found.next_offset);
                }
            }
            // The bucket has only a compaction gap before the local log.
            None if offset >= local_start => {
                match super::blocking(|| {
                    self.read_local(&mut read, offset, reader, limits, FileRanges::Never)
                }) {
                    Ok(_) => {}
                    Err(LogError::OffsetOutOfRange { .. }) => return Ok(read.missed(false)),
                    Err(error) => return Err(self.read_failed(&error)),
                }
            }
            None => {}
        }
        Ok(read)
    }

    /// Reads whole batches from the bucket through the cache, and waits until they are loaded. None if the bucket does not
    /// have `offset`, which advances over compaction gaps.
    pub(crate) async fn wait_for_remote(
        &self,
        offset: &mut i64,
        max_bytes: usize,
    ) -> Result<Option<Bytes>, ErrorCode> {
        let Some(tier) = self.tier() else { return Ok(None) };
        let limits = ReadLimits { max_bytes, at_least_one: true, until: i64::MAX };
        let (waiter, deadline) = (Waiter::new(), Instant::now() + REMOTE_WAIT_MAX);
        while Instant::now() < deadline {
            let (mark, local_start) = (self.waiters.mark(), self.log.log_start_offset());
            if !(self.start_before(local_start)..local_start).contains(offset) {
                return Ok(None);
            }
            if let Some(found) = tier.read(self, offset, local_start, limits)? {
                return Ok(Some(found.batches));
            }
            self.waiters.register(&waiter, 0, mark);
            let _woken = timeout(REMOTE_RETRY, waiter.woken()).await;
            self.waiters.deregister(&waiter);
        }
        Err(ErrorCode::REQUEST_TIMED_OUT)
    }

    /// Whether a consumer at `offset` needs the bucket.
    pub(crate) fn is_remote(&self, offset: i64) -> bool {
        self.tier().is_some() && offset < self.log.log_start_offset()
    }

    /// The offset from which a follower is to copy: the local log start offset, or for an empty follower with
    /// `follower.fetch.last.tiered.offset.enable` the end of the uploaded records (KIP-1023).
    ///
    /// A follower skips no local records that the bucket lacks. The leader uploads them only below the high watermark,
    /// which may not advance until that follower is in the ISR.
    pub(crate) fn follower_start(&self, request: &FetchPartition) -> i64 {
        let local_start = self.log.log_start_offset();
        let is_new = request.fetch_offset == self.start_before(local_start);
        match self.tier() {
            Some(tier) if is_new && self.view().broker_config.remote.follower_starts_at_tiered_end => {
                let remote = tier.log.load();
                let has_local_gap = remote.gaps().any(|gap| gap.end > local_start);
                if has_local_gap { local_start } else { local_start.max(remote.end_offset()) }
            }
            _ => local_start,
        }
    }

    /// Handles OFFSET_MOVED_TO_TIERED_STORAGE for a fetch at `position`. The log restarts at the first segment end from
    /// `leader_start` on, once this node's view shows that the records before it are uploaded.
    pub(crate) fn skip_uploaded(&self, leader_epoch: i32, position: i64, leader_start: i64) {
        if self.is_corrupt() && self.leadership.read().role.isr.contains(&self.peer_brokers.node_id()) {
            return self.propose();
        }
        let Some(tier) = self.tier().filter(|_| position < leader_start) else { return };
        *tier.stalled_at.lock() = Some((leader_epoch, position));
        let remote = tier.log.load();
        self.advance_over_uploaded(&remote);
        if self.may_have_to_upload(tier, &remote) {
            return;
        }
        if let Some(segment) = remote.segments_after(leader_start - 1).first() {
            tier.bootstrap_follower(Restart {
                leader_epoch,
                position,
                offset: segment.id.end_offset,
                segment: Some(segment.id),
                keeps_records: false,
            });
        }
    }

    /// Raises the high watermark over the local records that the uploads prove to be committed. A follower needs that to
    /// upload them, and learns no high watermark from `OFFSET_MOVED_TO_TIERED_STORAGE`.
    pub(crate) fn advance_over_uploaded(&self, remote: &RemoteLog) {
        let end = remote.end_offset().min(self.log.log_end_offset());
        let last = end - 1;
        // If the tree has no epoch for the last record, the current leader or a later upload from its epoch can confirm it.
        let after_gap = || Some(remote.segments_after(last).first()?.epochs.first()?.0);
        let leader_epoch = self.leadership.read().role.leader_epoch;
        let is_committed = |own: i32| match remote.epoch_at(last) {
            Some(uploaded) => uploaded == own,
            None => own == leader_epoch || after_gap() == Some(own),
        };
        if !self.is_corrupt() && self.log.epoch_at(last).is_some_and(is_committed) {
            self.log.advance_high_watermark(end);
        }
    }

    /// The part of `offsets` that this replica can upload now, with or without open transactions. It may be empty.
    pub(crate) fn uploadable(
        &self,
        remote: &RemoteLog,
        offsets: Range<i64>,
        includes_open: bool,
    ) -> Range<i64> {
        let start = offsets.start.max(self.log.log_start_offset());
        let limit = if includes_open { self.log.high_watermark() } else { self.log.last_stable_offset() };
        let end = offsets.end.min(limit);
        if self.continues(remote, end) { start..end } else { start..start }
    }

    /// Whether this follower can upload any of these offsets at the leader's request.
    pub(crate) fn may_upload_any(&self, remote: &RemoteLog, offsets: Range<i64>) -> bool {
        !self.uploadable(remote, offsets, true).is_empty()
    }

    /// Whether a restart would discard records that this follower may have to upload into a gap.
    fn may_have_to_upload(&self, tier: &Tier, remote: &RemoteLog) -> bool {
        !tier.service.is_read_only() && remote.gaps().any(|gap| self.may_upload_any(remote, gap))
    }

    /// Whether any local record is in a gap between the uploaded segments, or in a former gap that consumers skip.
    fn has_records_in_gap(&self, remote: &RemoteLog) -> bool {
        let (start, end) = (self.log.log_start_offset(), self.log.log_end_offset());
        let skipped = remote.segments.iter().filter(|it| it.bytes == 0 && it.compacted == 0);
        let mut gaps = remote.gaps().chain(skipped.map(|it| it.id.base_offset..it.id.end_offset));
        gaps.any(|gap| gap.start.max(start) < gap.end.min(end))
    }

    /// At a new leader epoch: a leader whose log does not continue the uploaded records serves nothing until it has restarted.
    pub(super) fn check_against_remote(&self, leadership: &mut Leadership) {
        leadership.awaits_restart = false;
        let Some(tier) = self.tier().filter(|_| leadership.is_leader()) else { return };
        let remote = tier.log.load();
        let (log_end, offset) = (self.log.log_end_offset(), remote.end_offset());
        if log_end < offset || self.diverges_from(&remote) {
            base::mark!("broker.leader_restarts_from_bucket");
            tracing::warn!(partition = %self, log_end, uploaded_end = offset, "the new leader lacks records that are in the bucket; it continues after them");
            leadership.awaits_restart = true;
            tier.bootstrap_leader(Restart {
                leader_epoch: leadership.role.leader_epoch,
                position: log_end,
                offset,
                segment: None,
                keeps_records: false,
            });
        } else {
            // After a crash the checkpoints can be older than the tree, which would make deleted records readable.
            self.log.advance_high_watermark(remote.state.offsets.map_or(0, |offsets| offsets.start));
            if let Err(error) = self.follow_remote_start(&remote) {
                tracing::warn!(partition = %self, %error, "cannot apply the log start offset");
            }
            if self.missing_producers().is_some() {
                leadership.awaits_restart = true;
                tier.restore_leader_producers(leadership.role.leader_epoch);
            }
        }
    }

    /// Whether this replica leads, but cannot serve or upload until it has restarted its log or restored its producers.
    pub(crate) fn is_waiting_to_lead(&self) -> bool {
        self.leadership.read().awaits_restart
    }

    /// Whether this replica leads in `leader_epoch` and has yet to restart its log.
    pub(crate) fn awaits_restart(&self, leader_epoch: i32) -> bool {
        let leadership = self.leadership.read();
        leadership.awaits_restart
            && leadership.role.leader_epoch == leader_epoch
            && !self.gone.load(Ordering::Acquire)
            && self.log.offline_reason().is_none()
    }

    /// Carries out a restart; false if the replica has changed since it was decided. Blocks on the disk.
    pub(crate) fn restart(&self, restart: Restart, producers: &ProducerSnapshot) -> Result<bool, LogError> {
        let restarted = self.restart_locked(&mut self.leadership.write(), restart, producers);
        self.wake_waiters();
        restarted.inspect_err(|error| self.note_failure(error))
    }

    fn restart_locked(
        &self,
        leadership: &mut Leadership,
        restart: Restart,
        producers: &ProducerSnapshot,
    ) -> Result<bool, LogError> {
        let Restart { leader_epoch, position, offset, .. } = restart;
        let is_due = if leadership.is_leader() {
            leadership.awaits_restart
        } else {
            // A gap may have appeared since the decision.
            self.position().log_end == position
                && self.tier().is_none_or(|tier| !self.may_have_to_upload(tier, &tier.log.load()))
        };
        if !is_due || leadership.role.leader_epoch != leader_epoch || self.gone.load(Ordering::Acquire) {
            return Ok(false);
        }
        let bucket_lacks_records = restart.keeps_records
            || self.tier().is_some_and(|tier| self.has_records_in_gap(&tier.log.load()));
        if bucket_lacks_records && leadership.is_leader() {
            // They may be the last copy, and without a report the files would expire.
            self.log
                .report_diverging("the leader restarts its log, and the bucket lacks some of its records");
        }
        let has_other_records = bucket_lacks_records
            || self.log.log_end_offset() > offset
            || self.tier().is_some_and(|tier| self.diverges_from(&tier.log.load()));
        if self.is_corrupt() {
            self.mark_damaged();
        } else if self.tier().is_some_and(|tier| self.diverges_from(&tier.log.load())) {
            self.report_diverging_from_bucket();
        }
        self.store_uploaded_end(offset)?;
        self.cut(|| self.log.restart_at(offset, producers, has_other_records))?;
        if leadership.is_leader() {
            self.start_epoch(leadership)?;
            (leadership.epoch_start, leadership.awaits_restart) = (offset, false);
        }
        tracing::info!(partition = %self, offset, set_aside = has_other_records, "the log restarts after the records in the bucket");
        Ok(true)
    }
}
