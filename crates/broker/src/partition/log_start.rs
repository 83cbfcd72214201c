//! The log start offset that a replica confirms to a DeleteRecords request.
//!
//! Invariant: a replica confirms a log start offset only after it has tried to store it, so that a crash does not undo an
//! acknowledged deletion. A failure to store it delays nothing, because a deletion must work on a full disk;
//! the partition state has the deletion anyway.
//! Tested in `crates/broker/src/tests/replication.rs`.
use super::Partition;
use std::sync::atomic::Ordering;

impl Partition {
    /// `start` if it is stored. Otherwise the earlier log start offset that is, and the broker begins to store the new one.
    #[inline]
    pub(super) fn confirmed_start(&self, start: i64) -> i64 {
        let stored = self.stored_start.load(Ordering::Acquire);
        if start == stored || self.is_tiered() {
            // The log start offset of a tiered partition is in the tree.
            return start;
        }
        self.begin_storing_start();
        start.min(stored)
    }

    /// Has the broker store the log start offset now, and not only with the next periodic checkpoint.
    pub(crate) fn begin_storing_start(&self) {
        self.peer_brokers.log_start_changed.notify_one();
    }

    /// The local log start offset, if it has changed since it was last stored.
    pub(crate) fn unstored_start(&self) -> Option<i64> {
        let start = self.log.log_start_offset();
        (start != self.stored_start.load(Ordering::Acquire) && !self.is_tiered()).then_some(start)
    }

    pub(crate) fn note_stored_start(&self, start: i64) {
        self.stored_start.store(start, Ordering::Release);
        self.waiters.changed();
    }
}
