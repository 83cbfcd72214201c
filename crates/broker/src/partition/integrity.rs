//! What a replica knows about whether its log has everything that it once had.
use super::Partition;
use controller::evidence::LogExtent;
use std::sync::atomic::{AtomicBool, AtomicI32, AtomicI64, Ordering};

/// The facts that a replica reports when a partition compares logs.
pub(super) struct Integrity {
    /// True for a new log, until a state of the partition has it in the ISR.
    is_damaged: AtomicBool,
    /// The zxid of the last state under which this replica ran fsync as leader, or -1.
    flushed_zxid: AtomicI64,
    /// The offset up to which the log had acknowledged records before this start, if it is shorter now; otherwise -1.
    former_end: AtomicI64,
    /// Whether a leader has compared the recent epochs of the log with its own since it was opened.
    pub(super) was_compared: AtomicBool,
    /// The leader whose expired end this process last adopted, or -1.
    pub(super) copied_leader: AtomicI32,
    /// Whether it has acknowledged records without a lease, or served a client while its whole ISR fetched from it after the lease
    /// had expired, and the quorum has not had it in the ISR since.
    served_without_lease: AtomicBool,
}

impl Default for Integrity {
    fn default() -> Integrity {
        Integrity {
            is_damaged: AtomicBool::new(true),
            flushed_zxid: AtomicI64::new(-1),
            former_end: AtomicI64::new(-1),
            was_compared: AtomicBool::new(false),
            copied_leader: AtomicI32::new(-1),
            served_without_lease: AtomicBool::new(false),
        }
    }
}

impl Partition {
    /// Whether the replica is known to lack records that it had, or never had any.
    pub(crate) fn is_damaged(&self) -> bool {
        self.integrity.is_damaged.load(Ordering::Acquire)
    }

    /// Whether the replica may have acknowledged records while the quorum considered its broker down.
    pub(crate) fn has_served_without_lease(&self) -> bool {
        self.integrity.served_without_lease.load(Ordering::Acquire)
    }

    pub(crate) fn set_served_without_lease(&self, has_served: bool) {
        self.integrity.served_without_lease.store(has_served, Ordering::Release);
    }

    /// Notes that the replica has lost records, so that it does not report itself as complete.
    pub(crate) fn mark_damaged(&self) {
        self.integrity.is_damaged.store(true, Ordering::Release);
        self.set_flushed_zxid(-1);
    }

    /// Notes that nothing is known to be missing: the log was found whole, or the replica is in the ISR.
    pub(crate) fn mark_undamaged(&self) {
        self.integrity.is_damaged.store(false, Ordering::Release);
        self.integrity.former_end.store(-1, Ordering::Release);
    }

    /// Notes that the log was opened without the acknowledged records that it had up to `former_end`.
    pub(crate) fn note_shortened(&self, former_end: i64) {
        self.integrity.former_end.store(former_end, Ordering::Release);
        tracing::error!(
            partition = %self, end = self.log.log_end_offset(), former_end,
            "a log is shorter than before the restart; the records are fetched again if another replica has them"
        );
    }

    /// Reports those records as lost if the replica becomes the leader before it has fetched them again.
    pub(super) fn report_lost_records(&self) {
        let former_end = self.integrity.former_end.swap(-1, Ordering::AcqRel);
        if former_end > self.log.log_end_offset() {
            self.log.report_lost_records(former_end);
        }
    }

    /// The zxid of the last state under which this replica ran fsync as leader, or -1.
    pub(crate) fn flushed_zxid(&self) -> i64 {
        self.integrity.flushed_zxid.load(Ordering::Acquire)
    }

    pub(crate) fn set_flushed_zxid(&self, zxid: i64) {
        self.integrity.flushed_zxid.store(zxid, Ordering::Release);
    }

    /// The offsets and the last leader epochs of the log. An epoch without records carries no information about the log and is
    /// omitted.
    pub(crate) fn extent(&self) -> LogExtent {
        let (start_offset, end_offset) = (self.log_start_offset(), self.log.log_end_offset());
        let mut epochs = Vec::new();
        let mut end = end_offset;
        while end > start_offset
            && epochs.len() < LogExtent::EPOCHS_MAX
            && let Some(epoch) = self.epoch_at(end - 1)
        {
            epochs.push((epoch, end));
            end = self.end_offset_for_epoch(epoch - 1).1;
        }
        LogExtent { start_offset, end_offset, epochs }
    }
}
