//! DeleteRecords is recorded in the partition state before any replica applies it, so no election brings the records back.
//!
//! Invariants: a leader applies the recorded deletion before it serves, and a shorter log continues at its offset. Only a log of a
//! later history, or a mirror, removes it from the state. Tested in `crates/broker/src/tests/deletion.rs`.

use super::{Leadership, Partition};
use controller::evidence::RecordedDeletion;

impl Partition {
    /// Proposes to record that the records below `offset` are deleted. Returns false if there is nothing to record. The log start
    /// offset of a tiered partition is in the tree anyway.
    pub(crate) fn record_deletion(&self, offset: i64) -> bool {
        if offset <= 0 || self.is_tiered() {
            return false;
        }
        let mut leadership = self.leadership.write();
        if leadership.is_leader() && leadership.terms.link.is_writable() {
            self.raise_deletion(&mut leadership, offset, true);
        }
        drop(leadership);
        self.propose_deletion();
        true
    }

    /// Records the log start offset that a mirror has taken from its source, when it becomes writable. The role lock is held.
    pub(super) fn record_copied_start(&self, leadership: &mut Leadership) {
        let start = self.log.log_start_offset();
        // Earlier records may be in the bucket, even if this node has none configured.
        let may_be_uploaded =
            self.log.uploaded_end().is_some() || self.log.config().local_retention.is_some();
        if start > 0 && !may_be_uploaded && !self.is_tiered() {
            self.raise_deletion(leadership, start, false);
        }
    }

    fn raise_deletion(&self, leadership: &mut Leadership, offset: i64, is_requested: bool) {
        let (leader_epoch, writer_id) = (leadership.role.leader_epoch, self.log.writer_at(offset - 1));
        let deletion = RecordedDeletion { offset, leader_epoch, writer_id, is_requested };
        if leadership.deletion.is_none_or(|earlier| earlier.precedence() < deletion.precedence()) {
            leadership.deletion = Some(deletion);
        }
    }

    /// Proposes to change the recorded deletion, if it is outdated and no other proposal is pending.
    pub(crate) fn propose_deletion(&self) {
        let registered = |id| self.peer_brokers.epoch_of(id);
        let proposes = self.leadership.write().propose_deletion(self.log.high_watermark(), registered);
        if proposes {
            self.propose();
        }
    }

    /// Whether no later leader serves the records below `offset`.
    pub(crate) fn is_deletion_recorded(&self, offset: i64) -> bool {
        self.leadership.read().role.deletion.is_some_and(|recorded| offset <= recorded.offset)
    }

    /// Applies the recorded deletion on a leader, and decides whether it stays recorded. The role lock is held.
    pub(super) fn follow_deletion(&self, leadership: &mut Leadership) {
        if !leadership.is_leader() || !leadership.terms.link.is_writable() {
            leadership.deletion = None;
            return;
        }
        let Some(recorded) = leadership.role.deletion else { return };
        let is_pending = self.log.log_start_offset() < recorded.offset;
        // Otherwise the remote log has the log start offset.
        let is_local = self.tier().is_none_or(|tier| tier.log.load().state.offsets.is_none());
        if is_pending && (!is_local || self.is_of_later_history(recorded)) {
            leadership.deletion.take_if(|it| *it == recorded);
            return;
        }
        leadership.deletion =
            leadership.deletion.into_iter().chain([recorded]).max_by_key(RecordedDeletion::precedence);
        if is_pending && let Err(error) = self.apply_deletion(leadership, recorded.offset) {
            tracing::warn!(partition = %self, %error, "cannot apply the log start offset");
        }
    }

    fn apply_deletion(&self, leadership: &mut Leadership, offset: i64) -> Result<(), log::LogError> {
        base::mark!("broker.leader_repeats_deletion");
        if offset <= self.log.log_end_offset() {
            // They were committed, but the high watermark of a replica that was down can be older.
            self.log.advance_high_watermark(offset);
            return self.log.delete_records_before(offset).map(drop);
        }
        base::mark!("broker.short_log_continues_at_deletion");
        self.cut(|| self.log.truncate_fully_and_start_at(offset))?;
        leadership.epoch_start = offset;
        if leadership.awaits_restart { Ok(()) } else { self.start_epoch(leadership) }
    }

    /// Whether records below the deletion's offset were written after it, as when the znodes and the logs were reverted separately.
    fn is_of_later_history(&self, deletion: RecordedDeletion) -> bool {
        let last = deletion.offset.min(self.log.log_end_offset()) - 1;
        // The epoch checkpoint omits deleted records, and may have been written although the log start offset was not.
        let epoch = self.log.epoch_at(last).or_else(|| self.batch_epoch_at(last));
        epoch.filter(|_| last >= self.log.log_start_offset()).is_some_and(|epoch| {
            let has_last = last == deletion.offset - 1;
            epoch > deletion.leader_epoch
                || (epoch == deletion.leader_epoch
                    && has_last
                    && !self.is_last_deleted_record(deletion, epoch))
        })
    }

    /// Whether this replica's record before the deletion's offset, which is of `epoch`, is the one that was deleted.
    pub(crate) fn is_last_deleted_record(&self, deletion: RecordedDeletion, epoch: i32) -> bool {
        let writer_id = self.log.writer_at(deletion.offset.saturating_sub(1));
        epoch <= deletion.leader_epoch
            && writer_id.zip(deletion.writer_id).is_none_or(|(own, recorded)| own == recorded)
    }

    /// The DeleteRecords that this leader keeps in the partition state. Its offset is at most the local log start offset.
    pub(crate) fn requested_deletion(&self) -> Option<RecordedDeletion> {
        self.leadership
            .read()
            .role
            .deletion
            .filter(|it| it.is_requested && it.offset <= self.log.log_start_offset())
    }
}
