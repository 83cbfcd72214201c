//! Records DeleteRecords in the partition state, so that a replica that has missed it does not serve the records as leader.
//!
//! Invariants: a new leader repeats the recorded deletion before it serves, and only if its log has the same records. Otherwise it
//! removes the deletion from the state. So does the leader of a mirror, whose log start offset follows the source. The write that
//! adds a replica with a lower log start offset to the ISR records the leader's, so a deletion that the whole ISR has confirmed
//! survives even if the leader that executed it could not record it.
//! Tested in `crates/broker/src/tests/deletion.rs`.
use super::{Leadership, Partition};
use controller::evidence::RecordedDeletion;
use std::sync::atomic::Ordering;

impl Partition {
    /// Has the state record that this leader has deleted the records below `offset`, the last of which `writer_id` appended.
    /// Returns false if this deletion is not to be recorded. The log start offset of a tiered partition is in the tree anyway.
    pub(crate) fn record_deletion(&self, offset: i64, writer_id: Option<i64>) -> bool {
        if !self.can_record_deletion(offset) {
            return false;
        }
        let mut leadership = self.leadership.write();
        let leader_epoch = leadership.role.leader_epoch;
        let deletion = RecordedDeletion { offset, leader_epoch, writer_id, is_requested: true };
        if leadership.is_leader()
            && leadership.terms.link.is_writable()
            && offset <= self.log.log_start_offset()
            && leadership.deletion.is_none_or(|earlier| earlier.precedence() < deletion.precedence())
        {
            leadership.deletion = Some(deletion);
        }
        drop(leadership);
        self.propose_deletion();
        true
    }

    fn can_record_deletion(&self, offset: i64) -> bool {
        offset > 0 && !self.is_tiered()
    }

    /// The log start offset as a deletion for other replicas to repeat, if the state can record it.
    pub(crate) fn start_as_deletion(&self) -> Option<RecordedDeletion> {
        self.deletion_of_start(&self.leadership.read())
    }

    fn deletion_of_start(&self, leadership: &Leadership) -> Option<RecordedDeletion> {
        let (offset, leader_epoch) = (self.log.log_start_offset(), leadership.role.leader_epoch);
        // Earlier records may be in the bucket, even if this node has none configured.
        let may_be_uploaded =
            self.log.uploaded_end().is_some() || self.log.config().local_retention.is_some();
        if may_be_uploaded || !self.can_record_deletion(offset) || !leadership.terms.link.is_writable() {
            return None;
        }
        let writer_id = self.log.writer_at(offset - 1);
        Some(RecordedDeletion { offset, leader_epoch, writer_id, is_requested: false })
    }

    /// Adds the log start offset to a proposed ISR expansion if the new member has not confirmed it. The role lock is held.
    pub(super) fn record_start_for_new_member(&self, leadership: &mut Leadership) {
        let Some(start) = self.deletion_of_start(leadership) else { return };
        let is_missed = leadership.followers.iter().any(|(id, follower)| {
            follower.log_start < start.offset
                && leadership.may_be_in_sync(*id)
                && !leadership.role.isr.contains(id)
        });
        if is_missed && leadership.deletion.is_none_or(|earlier| earlier.offset < start.offset) {
            leadership.deletion = Some(start);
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

    /// Whether no later leader serves the records below `offset`. Without a lease, or if the state write `is_overdue`, it suffices
    /// that every replica that can be elected has confirmed the deletion, and that the leader could store it.
    pub(crate) fn is_deletion_durable(&self, offset: i64, is_overdue: bool) -> bool {
        let leadership = self.leadership.read();
        let covering = offset..=self.log.log_start_offset();
        if leadership.role.deletion.is_some_and(|recorded| covering.contains(&recorded.offset)) {
            return true;
        }
        let is_candidate = |id: i32| leadership.role.elr.contains(&id) || leadership.may_be_in_sync(id);
        (is_overdue || !self.peer_brokers.lease.holds())
            && !self.start_write_failed.load(Ordering::Acquire)
            && leadership.followers.iter().all(|(id, it)| it.log_start >= offset || !is_candidate(*id))
    }

    /// Repeats the recorded deletion on a leader that has missed it, and decides whether it stays recorded. The role lock is held.
    pub(super) fn follow_deletion(&self, leadership: &mut Leadership) {
        if !leadership.is_leader() || !leadership.terms.link.is_writable() {
            leadership.deletion = None;
            return;
        }
        let Some(recorded) = leadership.role.deletion else { return };
        if self.has_records_of(recorded) {
            base::mark!("broker.leader_repeats_deletion");
            tracing::info!(partition = %self, offset = recorded.offset, "deleting the records that a previous leader has deleted");
            // They were committed, but the high watermark of a replica that was down can be older.
            self.log.advance_high_watermark(recorded.offset);
            if let Err(error) = self.log.delete_records_before(recorded.offset) {
                tracing::warn!(partition = %self, %error, "cannot apply the log start offset");
            }
        }
        let is_applied = |deletion: &RecordedDeletion| deletion.offset <= self.log.log_start_offset();
        let known = [leadership.deletion, Some(recorded)];
        leadership.deletion =
            known.into_iter().flatten().filter(is_applied).max_by_key(RecordedDeletion::precedence);
    }

    /// Whether this log still has the last record that was deleted, and not another one at its offset.
    fn has_records_of(&self, deletion: RecordedDeletion) -> bool {
        let last = deletion.offset.saturating_sub(1);
        // The epoch checkpoint omits deleted records, and may have been written although the log start offset was not.
        let epoch = || self.log.epoch_at(last).or_else(|| self.batch_epoch_at(last));
        (self.log.log_start_offset()..self.log.log_end_offset()).contains(&last)
            // Otherwise the remote log has the log start offset.
            && self.tier().is_none_or(|tier| tier.log.load().state.offsets.is_none())
            && epoch().is_some_and(|epoch| self.is_last_deleted_record(deletion, epoch))
    }

    /// Whether this replica's record before the deletion's offset, which is of `epoch`, is the one that was deleted.
    pub(crate) fn is_last_deleted_record(&self, deletion: RecordedDeletion, epoch: i32) -> bool {
        let writer_id = self.log.writer_at(deletion.offset.saturating_sub(1));
        epoch <= deletion.leader_epoch
            && writer_id.zip(deletion.writer_id).is_none_or(|(own, recorded)| own == recorded)
    }

    /// The DeleteRecords that this leader keeps in the partition state. Its offset is at most the local log start offset.
    pub(crate) fn requested_deletion(&self) -> Option<RecordedDeletion> {
        self.leadership.read().deletion.filter(|it| it.is_requested)
    }
}
