//! Replicas that hold different records at the same leader epoch and offset, as after a restore of some nodes.
//!
//! A follower's first fetch from a leader carries samples of its log (see `log::Sample`). Invariants: a fetch whose samples
//! contradict the leader's log is not counted. The follower leaves the ISR before it is instructed to truncate, so that it cannot
//! be elected with a truncated log. The leader's records win, and the follower's are set aside. The same applies to a follower
//! that has deleted records which a restore has brought back on the leader.
//! Tested in `crates/broker/src/tests/histories.rs`.
use super::{Leadership, LinkMode, Partition, PartitionRead, blocking};
use crate::ErrorCode;
use crate::requests::{FetchPartition, History, Replica};
use ensemble::Timeline;
use log::{LogError, Sample, WriterSpan};
use std::sync::atomic::Ordering;

/// A leader epoch that is this far ahead of a replica's last one was raised by a restore, not by elections.
const RESTORE_EPOCH_JUMP: i32 = 100_000;

impl Partition {
    /// Records that this process appends the records of a new leader epoch, which a mirror does not.
    pub(super) fn start_epoch(&self, leadership: &Leadership) -> Result<(), LogError> {
        if leadership.terms.link == LinkMode::Mirror {
            return self.limit_expired_end();
        }
        let epoch = leadership.role.leader_epoch;
        self.log.start_epoch(epoch)?;
        let (start_offset, writer_id) = (self.log.log_end_offset(), self.peer_brokers.writer_id);
        self.log.add_writers([WriterSpan { start_offset, epoch, writer_id }]);
        self.limit_expired_end()
    }

    /// Samples of the records below `end`, for a leader that has not compared them yet.
    pub(crate) fn samples(&self, end: i64) -> Vec<Sample> {
        self.log.samples(end, !self.integrity.was_compared.load(Ordering::Acquire))
    }

    /// A leader has accepted the samples. Later leaders need only the last record.
    pub(crate) fn note_compared(&self) {
        self.integrity.was_compared.store(true, Ordering::Release);
    }

    /// Compares a follower's samples with the leader's log. Returns whether they differ, and stores how in `read`.
    #[cold]
    pub(super) fn find_conflict(
        &self,
        samples: &[Sample],
        read: &mut PartitionRead,
    ) -> Result<bool, LogError> {
        let Some(conflict) = blocking(|| self.log.find_conflict(samples))? else {
            let Some(epoch) = self.log.find_raised_epoch(samples) else { return Ok(false) };
            base::mark!("broker.follower_has_raised_epoch");
            (read.diverging, read.history) = (Some(self.end_offset_for_epoch(epoch)), self.revert_history());
            return Ok(true);
        };
        if let Some(sample) = blocking(|| self.log.as_divergence(conflict, samples)) {
            base::mark!("broker.follower_diverges_below_log_start");
            (read.diverging, read.history) = (Some((sample.epoch, sample.offset)), self.revert_history());
            return Ok(true);
        }
        read.diverging = Some((self.epoch_at(conflict.offset).unwrap_or(-1), conflict.start_offset));
        read.history =
            Some(Box::new(History { conflict_offset: Some(conflict.offset), ..History::default() }));
        Ok(true)
    }

    /// Checks a follower whose log starts after the leader's. Returns whether it lacks restored records, and then stores a conflict
    /// at the log start offset in `read`, so that it fetches the whole log again. Otherwise its election would delete them.
    #[cold]
    pub(super) fn find_missing_start(
        &self,
        leadership: &Leadership,
        replica: Replica,
        request: &FetchPartition,
        read: &mut PartitionRead,
    ) -> Result<bool, LogError> {
        let is_first_fetch =
            leadership.followers.get(&replica.id).is_some_and(|it| it.broker_epoch != Some(replica.epoch));
        // A cluster link also raises leader epochs, but only a new timeline raises the controller epoch.
        let has_new_timeline = self.view().controller_epoch >= RESTORE_EPOCH_JUMP;
        let epoch_jump = leadership.role.leader_epoch.saturating_sub(request.last_fetched_epoch);
        let is_missing = is_first_fetch
            && has_new_timeline
            && epoch_jump >= Timeline::EPOCH_JUMP_MIN
            && leadership.terms.link == LinkMode::None
            && !self.is_tiered()
            && !self.is_corrupt()
            && blocking(|| self.log.must_retain_record_below(request.log_start_offset))?;
        if is_missing {
            base::mark!("broker.follower_lacks_restored_records");
            let start = read.log_start_offset;
            read.diverging = Some((self.epoch_at(start).unwrap_or(-1), start));
            read.history = Some(Box::new(History { conflict_offset: Some(start), ..History::default() }));
        }
        Ok(is_missing)
    }

    /// Adds the writers of the records in `read` that the follower does not know yet.
    #[inline]
    pub(super) fn add_writers(&self, request: &FetchPartition, read: &mut PartitionRead) {
        let until = read.next_offset.unwrap_or(read.until);
        let writers = self.log.writers_for(request.fetch_offset, until, request.last_fetched_epoch);
        if !writers.is_empty() {
            read.history = Some(Box::new(History { writers, ..History::default() }));
        }
    }

    /// What a follower with a diverging epoch must know if this node went back to an older state.
    #[cold]
    pub(super) fn revert_history(&self) -> Option<Box<History>> {
        let history = || Box::new(History { is_leader_reverted: true, ..History::default() });
        self.peer_brokers.has_lost_znodes().then(history)
    }

    /// Stops counting a follower whose log differs from the leader's.
    ///
    /// # Errors
    /// OFFSET_NOT_AVAILABLE until it has left the ISR.
    #[cold]
    pub(super) fn exclude_follower(&self, id: i32) -> Result<(), ErrorCode> {
        base::mark!("broker.follower_of_another_history_is_excluded");
        let may_be_in_sync = self.leadership.write().forget_follower(id);
        if may_be_in_sync {
            self.check_lag();
            return Err(ErrorCode::OFFSET_NOT_AVAILABLE);
        }
        Ok(())
    }

    /// Handles a conflict: the leader has other records at `conflict_offset`, from a writer that began at `leader_start`.
    /// `offset` is this replica's fetch offset. What remains after the truncation is compared again.
    pub(crate) fn resolve_conflict(
        &self,
        leader_epoch: i32,
        offset: i64,
        conflict_offset: i64,
        leader_start: i64,
    ) -> Option<Result<(), LogError>> {
        self.as_follower(leader_epoch, || {
            if self.log.log_end_offset() != offset || conflict_offset >= offset {
                return Ok(());
            }
            // A corrupt header is repaired like other corruption.
            self.log.verify_batch(conflict_offset)?;
            self.integrity.was_compared.store(false, Ordering::Release);
            base::mark!("broker.follower_has_another_history");
            let to = self.log.writer_start(conflict_offset).max(leader_start).min(conflict_offset);
            let reason = match conflict_offset < self.log_start_offset() {
                true => "the leader has earlier records that this replica had deleted",
                false => "the leader has other records at the same offsets and leader epoch",
            };
            self.set_aside(to, reason).map(drop)
        })
    }

    /// Truncates to follow the leader of `leader_epoch`. Returns the new log end offset.
    pub(super) fn truncate(
        &self,
        leader_epoch: i32,
        to: i64,
        is_leader_reverted: bool,
    ) -> Result<i64, LogError> {
        let first_removed = to.max(self.log.log_start_offset());
        if first_removed < self.log.high_watermark() {
            base::mark!("broker.truncated_below_high_watermark");
            return self
                .set_aside(to, "truncated below the high watermark: the leader lacks committed records");
        }
        // After a crash the high watermark may not show that the records were acknowledged.
        let follows_restore = self
            .log
            .latest_epoch()
            .is_some_and(|last| leader_epoch.saturating_sub(last) >= RESTORE_EPOCH_JUMP);
        // The leader epochs of a linked topic are always far above those of the source's batches.
        let is_linked = || self.view().link.as_ref().is_some_and(|link| link.links(&self.topic));
        if follows_restore && !is_linked() && first_removed < self.log.log_end_offset() {
            base::mark!("broker.truncated_after_restore");
            return self.set_aside(to, "the leader was restored to a state without these records");
        }
        // Without a new timeline the epochs do not jump. The evidence is then that one of the two nodes has lost znode changes.
        if first_removed < self.log.inherited_end()
            && (is_leader_reverted || self.peer_brokers.has_lost_znodes())
        {
            base::mark!("broker.truncated_after_revert");
            return self
                .set_aside(to, "the leader lacks them after a revert, and they may have been acknowledged");
        }
        self.cut(|| self.log.truncate_and_set_aside(to))
    }

    /// Reports the loss before a tiered log restarts, if acknowledged records are among those that it sets aside.
    pub(super) fn report_diverging_from_bucket(&self) {
        let Some(remote) = self.tier().map(|tier| tier.log.load()) else { return };
        let last = remote.end_offset().min(self.log.high_watermark()) - 1;
        if remote.epoch_at(last).is_some_and(|uploaded| self.log.has_other_epoch(last, uploaded)) {
            self.log.report_diverging("the bucket has other records at the same offsets");
        }
    }

    pub(super) fn set_aside(&self, to: i64, reason: &str) -> Result<i64, LogError> {
        let needs_all = self.log.truncation_invalidates_compaction(to);
        let to = if needs_all { to.min(self.log.log_start_offset()) } else { to };
        if self.has_nothing_to_set_aside(to) {
            return self.cut(|| self.log.truncate_to(to));
        }
        self.mark_damaged();
        self.cut(|| self.log.set_aside_diverging(to, reason))
    }
}
