//! Records DeleteRecords in the partition state, so that a replica that has missed it does not serve the records as leader.
//!
//! Invariants: a new leader repeats the recorded deletion before it serves, and only if its log has the same records. Otherwise it
//! removes the deletion from the state. So does the leader of a mirror, whose log start offset follows the source.
//! Tested in `crates/broker/src/tests/deletion.rs`.
use super::{Leadership, Partition};
use controller::ClusterLevel;
use controller::evidence::RecordedDeletion;

impl Partition {
    /// Has the state record that this leader has deleted the records below `offset`, the last of which `writer_id` appended.
    /// Returns false if this deletion is not to be recorded. The log start offset of a tiered partition is in the tree anyway.
    pub(crate) fn record_deletion(&self, offset: i64, writer_id: Option<i64>) -> bool {
        if offset == 0 || self.is_tiered() || self.view().level < ClusterLevel::RECORDED_DELETIONS {
            return false;
        }
        let mut leadership = self.leadership.write();
        if leadership.is_leader()
            && leadership.terms.link.is_writable()
            && offset <= self.log.log_start_offset()
            && leadership.deletion.is_none_or(|earlier| earlier.offset < offset)
        {
            let leader_epoch = leadership.role.leader_epoch;
            leadership.deletion = Some(RecordedDeletion { offset, leader_epoch, writer_id });
        }
        drop(leadership);
        self.propose_deletion();
        true
    }

    /// Proposes to change the recorded deletion, if it is outdated and no other proposal is pending.
    pub(crate) fn propose_deletion(&self) {
        let registered = |id| self.peer_brokers.epoch_of(id);
        let proposes = self.leadership.write().propose_deletion(self.log.high_watermark(), registered);
        if proposes {
            self.propose();
        }
    }

    /// Whether no later leader serves the records below `offset`. Without a quorum the state cannot be written, so it suffices that
    /// every replica has confirmed the deletion.
    pub(crate) fn is_deletion_durable(&self, offset: i64) -> bool {
        let leadership = self.leadership.read();
        let covering = offset..=self.log.log_start_offset();
        leadership.role.deletion.is_some_and(|recorded| covering.contains(&recorded.offset))
            || (!self.peer_brokers.lease.holds()
                && leadership.followers.values().all(|it| it.log_start >= offset))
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
        leadership.deletion = known.into_iter().flatten().filter(is_applied).max_by_key(|it| it.offset);
    }

    /// Whether this log still has the last record that was deleted, and not another one at its offset.
    fn has_records_of(&self, deletion: RecordedDeletion) -> bool {
        let last = deletion.offset.saturating_sub(1);
        (self.log.log_start_offset()..self.log.log_end_offset()).contains(&last)
            // Otherwise the remote log has the log start offset.
            && self.tier().is_none_or(|tier| tier.log.load().state.offsets.is_none())
            && self.log.epoch_at(last).is_some_and(|epoch| self.is_last_deleted_record(deletion, epoch))
    }

    /// Whether this replica's record before the deletion's offset, which is of `epoch`, is the one that was deleted.
    pub(crate) fn is_last_deleted_record(&self, deletion: RecordedDeletion, epoch: i32) -> bool {
        let writer_id = self.log.writer_at(deletion.offset.saturating_sub(1));
        epoch <= deletion.leader_epoch
            && writer_id.zip(deletion.writer_id).is_none_or(|(own, recorded)| own == recorded)
    }

    /// The deletion that this leader keeps in the partition state. Its offset is at most the local log start offset.
    pub(crate) fn recorded_deletion(&self) -> Option<RecordedDeletion> {
        self.leadership.read().deletion
    }
}
