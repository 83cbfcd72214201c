//! A partition of a cluster link. The leader of a mirror appends the source's batches instead of those of clients, and its
//! followers replicate them as usual. See `docs/internals/cluster-links.md`.
//!
//! Invariants: a mirror's log contains no leader epoch without records. Each change names the leader epoch and the log end offset
//! on which it was decided, and has no effect if either has changed or the partition is no longer a mirror.
//! Tested in `crates/broker/src/tests/linked.rs`.
use super::{Leadership, Partition, RoleChange};
use crate::ErrorCode;
use crate::requests::FetchPartition;
use base::reserve::Priority;
use controller::link::{LinkState, LinkView};
use controller::view::{ClusterView, OFFSETS_TOPIC, is_coordinator_topic};
use log::{Batch, CheckedBatches, LogError, MarkerOutcome, ReadLimits};
use std::sync::atomic::{AtomicI64, Ordering};
use std::time::Duration;
use tokio::time::Instant;

/// The lag of a link above which the copies of the coordinators' topics are not compacted.
const HISTORY_LAG_MS: i64 = 120_000;
/// The most abort markers that a truncation recognizes as such, in bytes.
const ABORT_MARKERS_BYTES_MAX: usize = 1 << 20;
/// How often a DeleteRecords request checks the write-back for which it waits.
const WRITE_BACK_POLL_INTERVAL: Duration = Duration::from_millis(10);

/// How a cluster link affects a partition.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum LinkMode {
    /// Not at all.
    #[default]
    None,
    /// It contains only the source's batches.
    Mirror,
    /// Only the failover writes to it.
    FailingOver,
    /// Clients write to it, and its records are kept until they are written back to the source.
    WriteBack,
}

impl LinkMode {
    /// The mode of a topic's partitions.
    pub fn of(view: &ClusterView, topic: &str) -> LinkMode {
        let Some(link) = &view.link else { return LinkMode::None };
        match link.state {
            // Polled group offsets are lowered too.
            LinkState::FailingOver if topic == OFFSETS_TOPIC => LinkMode::FailingOver,
            _ if !link.links(topic) => LinkMode::None,
            state if state.is_mirror() => LinkMode::Mirror,
            LinkState::FailingOver => LinkMode::FailingOver,
            LinkState::Promoted | LinkState::Demoting if link.writes_back && !is_coordinator_topic(topic) => {
                LinkMode::WriteBack
            }
            _ => LinkMode::None,
        }
    }

    /// Whether this cluster's clients and coordinators write to the partition.
    pub fn is_writable(self) -> bool {
        matches!(self, LinkMode::None | LinkMode::WriteBack)
    }
}

/// The state of a mirror's leader on which a change is based.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct MirrorPosition {
    /// The leader epoch in this cluster.
    pub leader_epoch: i32,
    /// The log end offset.
    pub end_offset: i64,
}

/// The fetches of consumers beyond the end of a mirror. 0 stands for none.
#[derive(Default)]
pub(super) struct BeyondEnd {
    /// The highest offset that has yet to be compared with the source's end offset.
    awaited: AtomicI64,
    /// An offset that the source lacks too.
    absent: AtomicI64,
}

/// Why a mirror was not changed.
#[derive(Debug, thiserror::Error)]
pub enum ImportError {
    /// The change can be decided again from the current state.
    #[error("the partition's leader, log or link has changed")]
    Outdated,
    /// Followers would reject the batch.
    #[error("a batch has leader epoch {0}, which the partition has not reached in this cluster")]
    EpochAhead(i32),
    /// Uploaded records could not be read, and so not be set aside.
    #[error(transparent)]
    Read(#[from] crate::CursorError),
    /// The disk failed, or the batches are invalid.
    #[error(transparent)]
    Log(#[from] LogError),
}

impl Partition {
    /// How the cluster link currently affects this replica.
    pub fn link_mode(&self) -> LinkMode {
        self.leadership.read().terms.link
    }

    /// Adapts a role change to the link. `before` is the previous mode. The role lock is held.
    pub(super) fn follow_link(&self, leadership: &mut Leadership, before: LinkMode, change: &mut RoleChange) {
        let (mode, leads) = (leadership.terms.link, leadership.is_leader());
        if leads && !before.is_writable() {
            // This becomes the coordinator epoch, which must exceed those in the source's markers.
            leadership.since_epoch = leadership.role.leader_epoch;
        }
        // The coordinators load only writable partitions.
        change.became_leader = leads && mode.is_writable() && (change.became_leader || !before.is_writable());
        change.resigned |= leads && before.is_writable() && !mode.is_writable();
        if mode == before {
            return;
        }
        change.changed = true;
        if leads && mode.is_writable() && !before.is_writable() {
            self.record_copied_start(leadership);
        }
        self.written_back.store(0, Ordering::Release);
        self.compactable_end.store(0, Ordering::Release);
        self.matches_source.store(false, Ordering::Release);
        let outcome = if mode == LinkMode::Mirror {
            self.log.truncate_to(self.log.log_end_offset()).map(drop)
        } else if before == LinkMode::Mirror && leads && !leadership.awaits_restart {
            leadership.epoch_start = self.log.log_end_offset();
            self.limit_expired_end().and_then(|()| self.start_epoch(leadership))
        } else {
            Ok(())
        };
        if let Err(error) = outcome {
            tracing::error!(partition = %self, %error, "cannot apply the state of the cluster link");
        }
    }

    /// The error for a local write to a partition that is not writable. It is retriable unless the cluster is a standby.
    #[cold]
    pub(super) fn link_write_error(&self) -> ErrorCode {
        match self.view().link.as_ref().map(|link| link.state) {
            Some(LinkState::Starting | LinkState::Following) => ErrorCode::POLICY_VIOLATION,
            _ => ErrorCode::NOT_ENOUGH_REPLICAS,
        }
    }

    /// The leader epoch of the last record in either tier.
    pub fn last_record_epoch(&self) -> Option<i32> {
        self.epoch_at(self.log.log_end_offset() - 1)
    }

    /// Where the last epoch of a fetch ends in a mirror that does not know that epoch. A follower can have copied a newer
    /// epoch from the previous leader.
    #[cold]
    pub(super) fn unknown_epoch_end(&self, request: &FetchPartition) -> (i32, i64) {
        let end = self.log.log_end_offset();
        match self.last_record_epoch() {
            Some(last) => (last, end),
            None if request.fetch_offset == end => (request.last_fetched_epoch, end),
            None => (-1, -1),
        }
    }

    /// Notes that a consumer waits for an offset beyond the end of a mirror, unless the source is known to lack it too.
    #[cold]
    pub(super) fn await_copy(&self, offset: i64) -> Result<(), ErrorCode> {
        let absent = &self.beyond_end.absent;
        if absent.compare_exchange(offset, 0, Ordering::AcqRel, Ordering::Acquire).is_ok() {
            base::mark!("broker.fetch_beyond_source_end");
            return Err(ErrorCode::OFFSET_OUT_OF_RANGE);
        }
        self.beyond_end.awaited.fetch_max(offset, Ordering::AcqRel);
        Ok(())
    }

    /// The highest offset beyond the end of a mirror that a consumer has requested since the last call, or 0.
    pub fn take_awaited_offset(&self) -> i64 {
        self.beyond_end.awaited.swap(0, Ordering::AcqRel)
    }

    /// Lets the next fetch at `awaited` fail if the source lacks that offset. The source's end offset must have been requested
    /// after [`Partition::take_awaited_offset`] returned it.
    pub fn check_awaited_offset(&self, awaited: i64, source_end: i64) {
        self.beyond_end.absent.store(if awaited > source_end { awaited } else { 0 }, Ordering::Release);
    }

    /// OffsetForLeaderEpoch in a mirror. A consumer that comes from the source can be ahead of the copy and must not conclude
    /// that the log was truncated, so an epoch that may continue at the source has no end yet.
    pub(super) fn mirror_epoch_end(&self, epoch: i32, leader_epoch: i32) -> (i32, i64) {
        let has_ended =
            self.last_record_epoch().is_some_and(|last| epoch < last) && !self.may_have_raised_epochs();
        if epoch == leader_epoch {
            (epoch, self.log.log_end_offset())
        } else if has_ended || epoch < 0 {
            self.end_offset_for_epoch(epoch)
        } else {
            (epoch, i64::MAX)
        }
    }

    /// Whether this is a mirror whose leader may truncate it. Its records must stay in their tiers meanwhile.
    pub(crate) fn is_released(&self) -> bool {
        let view = self.view();
        let link = view.link.as_ref().filter(|link| link.state.is_mirror());
        link.and_then(|link| link.topics.get(&self.topic)).is_some_and(|topic| topic.is_released)
    }

    /// Records that a comparison with the source has found no diverging records in this mirror.
    pub fn set_matches_source(&self) {
        self.matches_source.store(true, Ordering::Release);
    }

    /// Whether a fail-back may still replace records of this mirror. A consumer that read them would skip their replacements.
    pub(super) fn awaits_failback(&self) -> bool {
        !self.matches_source.load(Ordering::Acquire)
            && self.view().link.as_ref().is_some_and(|link| link.is_failing_back(&self.topic))
    }

    /// Whether records can have higher leader epochs here than at the source, because they were written back.
    fn may_have_raised_epochs(&self) -> bool {
        self.view().link.as_ref().is_some_and(|link| link.demotions > 0)
    }

    /// Whether this is a mirror that loses no client's record if it is truncated at `offset`. A cluster that has handed the writes over
    /// still expires group members and aborts the transactions that have continued in the other one.
    pub fn has_nothing_to_set_aside(&self, offset: i64) -> bool {
        let view = self.view();
        let Some(link) = view.link.as_ref().filter(|link| link.mirrors(&self.topic)) else { return false };
        if is_coordinator_topic(&self.topic) {
            return link.demotions > 0 || link.is_failback;
        }
        let limits = ReadLimits { max_bytes: ABORT_MARKERS_BYTES_MAX, at_least_one: false, until: i64::MAX };
        let Ok(read) = self.log.read(offset, limits) else { return false };
        let batches =
            read.chunks.iter().flat_map(|chunk| CheckedBatches::new(chunk.clone())).map_while(Result::ok);
        let aborts =
            batches.take_while(|batch| MarkerOutcome::of(batch).is_some_and(|marker| !marker.commits));
        aborts.last().is_some_and(|last| last.header().next_offset() == self.log.log_end_offset())
    }

    /// Lets an empty mirror take the source's [expired end](log::Log::expired_end), as an empty follower takes its leader's.
    /// Blocks on the disk.
    pub fn adopt_expired_end(&self, at: MirrorPosition, expired_end: i64) -> Result<(), ImportError> {
        self.check_mirror(&self.leadership.read(), at)?;
        Ok(self.log.set_expired_end(expired_end)?)
    }

    fn check_mirror(&self, leadership: &Leadership, at: MirrorPosition) -> Result<(), ImportError> {
        let is_current = self.check_role(leadership, at.leader_epoch, true).is_ok()
            && leadership.terms.link == LinkMode::Mirror
            && self.log.log_end_offset() == at.end_offset;
        if is_current { Ok(()) } else { Err(ImportError::Outdated) }
    }

    /// Appends the source's batches with their offsets. A batch keeps its leader epoch, unless that is lower than its
    /// predecessor's, as after a demotion or from a source without epochs.
    pub fn append_mirrored(&self, at: MirrorPosition, batches: &mut [Batch]) -> Result<(), ImportError> {
        self.note_idle_followers();
        let leadership = self.leadership.read();
        self.check_mirror(&leadership, at)?;
        let mut epoch = self.log.latest_epoch().or_else(|| self.last_record_epoch()).unwrap_or(0);
        for batch in &mut *batches {
            epoch = epoch.max(batch.header().partition_leader_epoch);
            batch.set_leader_epoch(epoch);
        }
        if epoch > at.leader_epoch {
            return Err(ImportError::EpochAhead(epoch));
        }
        let priority = if is_coordinator_topic(&self.topic) { Priority::High } else { Priority::Low };
        let appended = self.append_copies(batches, priority);
        drop(leadership);
        // A failed append may have written some of the batches.
        let bytes = batches.iter().map(|batch| batch.size() as u64).sum();
        self.unseen_bytes.fetch_add(bytes, Ordering::AcqRel);
        self.advance();
        self.followers.grown(bytes);
        Ok(appended.inspect_err(|error| {
            self.note_failed_append(error);
            self.note_failure(error);
        })?)
    }

    /// Sets aside a mirror's local records from `offset` on. With `restart`, the empty log then continues at that offset.
    /// Blocks on the disk.
    pub(crate) fn truncate_mirror(
        &self,
        at: MirrorPosition,
        offset: i64,
        restart: Option<i64>,
        reason: &str,
    ) -> Result<(), ImportError> {
        let mut leadership = self.leadership.write();
        self.check_mirror(&leadership, at)?;
        if leadership.role.deletion.is_some() {
            // The leader is removing it. After a promotion, it would apply to the records that are copied again.
            return Err(ImportError::Outdated);
        }
        let truncate = || -> Result<(), LogError> {
            if offset.max(self.log.log_start_offset()) < at.end_offset {
                self.set_aside(offset, reason)?;
                self.mark_undamaged();
            }
            restart.map_or(Ok(()), |start| self.cut(|| self.log.truncate_fully_and_start_at(start)))
        };
        let outcome = truncate();
        let end = self.log.log_end_offset();
        leadership.epoch_start = leadership.epoch_start.min(end);
        let now_ms = self.peer_brokers.now_ms();
        leadership.followers.values_mut().for_each(|follower| follower.forget_beyond(end, now_ms));
        drop(leadership);
        self.wake_waiters();
        Ok(outcome.inspect_err(|error| self.note_failure(error))?)
    }

    /// Whether every ISR member has fetched at this leader's log end offset, and so has the same records.
    pub fn is_fully_replicated(&self) -> bool {
        let (leadership, end) = (self.leadership.read(), self.log.log_end_offset());
        let mut members = leadership.followers.iter().filter(|(id, _)| leadership.may_be_in_sync(**id));
        members.all(|(_, follower)| follower.log_end == end)
    }

    /// Records that the source has committed the records below `offset`, or that they no longer need to be kept for it.
    pub fn set_written_back(&self, offset: i64) {
        self.written_back.store(offset, Ordering::Release);
    }

    /// The last offset given to [`Partition::set_written_back`].
    pub fn written_back(&self) -> i64 {
        self.written_back.load(Ordering::Acquire)
    }

    /// Records that the source still compacted the topic after this mirror had received the records below `offset`.
    pub fn set_compactable_end(&self, offset: i64) {
        self.compactable_end.store(offset, Ordering::Release);
    }

    /// The last offset given to [`Partition::set_compactable_end`].
    pub fn compactable_end(&self) -> i64 {
        self.compactable_end.load(Ordering::Acquire)
    }

    /// Waits until the records below the offset of a DeleteRecords request are written back, or the request is bound to fail.
    /// Returns that offset. During a write-back, -1 becomes the high watermark at the time of the call.
    pub(crate) async fn wait_for_write_back(&self, offset: i64, deadline: Instant) -> i64 {
        let is_leading = || self.link_mode() == LinkMode::WriteBack && self.check_leader(-1).is_ok();
        let offset = if offset == -1 && is_leading() { self.high_watermark() } else { offset };
        while is_leading()
            && offset > self.retention_limit()
            && offset <= self.high_watermark()
            && Instant::now() < deadline
        {
            tokio::time::sleep(WRITE_BACK_POLL_INTERVAL).await;
        }
        offset
    }

    /// The offset from which `retention.*` must not remove records. A mirror follows the source's log start offset instead.
    /// During a write-back, followers follow their leader's, and a full disk ends the limit.
    pub(crate) fn retention_limit(&self) -> i64 {
        match self.link_mode() {
            LinkMode::Mirror | LinkMode::FailingOver => 0,
            LinkMode::WriteBack if !self.log.is_disk_full() => self.written_back(),
            _ => i64::MAX,
        }
    }

    /// The offset from which compaction must not remove records. A gap cannot be written back, and a failover needs the
    /// earlier records of `__transaction_state`. A mirror can receive records before the setting that ends their compaction.
    pub(crate) fn compaction_limit(&self) -> i64 {
        match self.link_mode() {
            LinkMode::Mirror if !is_coordinator_topic(&self.topic) => self.compactable_end(),
            LinkMode::FailingOver => 0,
            LinkMode::WriteBack => self.retention_limit(),
            _ => i64::MAX,
        }
    }

    /// Whether this is the copy of a coordinator's topic whose earlier records a failover would need: to restore the offsets of a
    /// held topic, or to find the transactions that a lagging partition lacks.
    pub(crate) fn keeps_history(&self, now_ms: i64) -> bool {
        let is_lagging = |link: &LinkView| link.complete_ms.is_some_and(|ms| now_ms - ms > HISTORY_LAG_MS);
        self.link_mode() == LinkMode::Mirror
            && is_coordinator_topic(&self.topic)
            && !self.log.is_disk_full()
            && self.view().link.as_ref().is_some_and(|link| is_lagging(link) || link.holds_any())
    }
}
