//! What a replica knows about whether its log has everything that it once had.
use super::Partition;
use controller::evidence::LogExtent;
use controller::view::PartitionView;
use std::sync::atomic::{AtomicBool, AtomicI32, AtomicI64, AtomicU64, Ordering};

/// How long a leader accepts no records after a cut. Coordinators learn of the cut meanwhile, so that they do not take an offset
/// in the new records for one in the lost records.
const CUT_DELAY_MS: u64 = 300;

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
    /// The end of the records that it has acknowledged without a lease, or 0 if it has only served clients while its whole ISR fetched
    /// from it after the lease had expired. It is -1 if neither has happened, or if the records have since proved to be safe.
    end_without_lease: AtomicI64,
    /// Whether the log was opened after a crash, until a state of the partition has it in the ISR.
    has_crashed: AtomicBool,
    /// The last leader epoch that this replica began with a cut, or -1.
    cut_epoch: AtomicI32,
    /// The monotonic time until which that cut delays appends, or 0.
    cut_delay_end_ms: AtomicU64,
}

impl Default for Integrity {
    fn default() -> Integrity {
        Integrity {
            is_damaged: AtomicBool::new(true),
            flushed_zxid: AtomicI64::new(-1),
            former_end: AtomicI64::new(-1),
            was_compared: AtomicBool::new(false),
            copied_leader: AtomicI32::new(-1),
            end_without_lease: AtomicI64::new(-1),
            has_crashed: AtomicBool::new(false),
            cut_epoch: AtomicI32::new(-1),
            cut_delay_end_ms: AtomicU64::new(0),
        }
    }
}

impl Partition {
    /// Whether the replica is known to lack records that it had, or never had any.
    pub(crate) fn is_damaged(&self) -> bool {
        self.integrity.is_damaged.load(Ordering::Acquire)
    }

    /// Notes whether the log may have lost records that were not fsynced. Returns the previous value.
    pub(crate) fn set_crashed(&self, has_crashed: bool) -> bool {
        self.integrity.has_crashed.swap(has_crashed, Ordering::AcqRel)
    }

    /// Notes that this leader's epoch begins with a cut. Returns false if that was known.
    pub(crate) fn begin_after_cut(&self, leader_epoch: i32, delays_appends: bool) -> bool {
        let is_new = self.integrity.cut_epoch.swap(leader_epoch, Ordering::AcqRel) != leader_epoch;
        if is_new && delays_appends {
            let end_ms = self.peer_brokers.now_ms() + CUT_DELAY_MS;
            self.integrity.cut_delay_end_ms.store(end_ms, Ordering::Release);
        }
        is_new
    }

    /// Whether a recent cut still delays appends.
    pub(super) fn is_delayed_by_cut(&self) -> bool {
        let end_ms = self.integrity.cut_delay_end_ms.load(Ordering::Acquire);
        end_ms != 0 && self.peer_brokers.now_ms() < end_ms
    }

    /// Whether the replica may have acknowledged records while the quorum considered its broker down.
    pub(crate) fn has_served_without_lease(&self) -> bool {
        self.integrity.end_without_lease.load(Ordering::Acquire) >= 0
    }

    /// Notes that a client was served without a lease, and that the records below `acknowledged_end` were acknowledged to it.
    pub(super) fn note_served_without_lease(&self, acknowledged_end: i64) {
        self.integrity.end_without_lease.fetch_max(acknowledged_end, Ordering::AcqRel);
    }

    pub(crate) fn clear_served_without_lease(&self) {
        self.integrity.end_without_lease.store(-1, Ordering::Release);
    }

    /// Forgets that this leader served without a lease if `state`, which is not applied yet, shows that the next leader has all
    /// acknowledged records: it is a member of this leader's ISR, no epoch lies between the two, and those records are committed.
    pub(crate) fn note_successor(&self, state: &PartitionView) {
        let end = self.integrity.end_without_lease.load(Ordering::Acquire);
        if end < 0 || end > self.high_watermark() {
            return;
        }
        let leadership = self.leadership.read();
        // An automatic unclean election can choose a member that has since lost its log.
        let is_clean = !state.recovering && !leadership.terms.allows_unclean;
        if is_clean
            && leadership.is_leader()
            && leadership.role.isr.contains(&state.leader)
            && leadership.role.leader_epoch.checked_add(1) == Some(state.leader_epoch)
        {
            // It fails if another record was acknowledged meanwhile, which may not be committed.
            let _is_cleared = self.integrity.end_without_lease.compare_exchange(
                end,
                -1,
                Ordering::AcqRel,
                Ordering::Acquire,
            );
        }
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
