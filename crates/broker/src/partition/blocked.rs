//! A partition whose locks may be held by a disk call that does not return.
//!
//! Work that visits many partitions must not sleep on such a lock, because it could not be interrupted.
use super::{Partition, blocking};
use std::sync::atomic::Ordering;
use std::time::Duration;

/// The pause between two attempts.
const POLL_INTERVAL: Duration = Duration::from_millis(1);
/// After this many attempts the caller sleeps on the lock. By then the watchdog has long taken a hanging replica offline.
const ATTEMPTS_MAX: usize = 60_000;
/// After this many attempts the locks count as held by a call that is known to hang.
const BLOCKED_ATTEMPTS: usize = 200;

impl Partition {
    /// Waits until the replica's locks can be taken. False if the replica has ended instead, as a hanging one does.
    pub(crate) fn until_unblocked(&self) -> bool {
        self.is_unblocked_within(ATTEMPTS_MAX);
        !self.gone.load(Ordering::Acquire)
    }

    /// Whether the replica's locks stay taken for a while, without any append.
    pub(crate) fn is_blocked(&self) -> bool {
        !self.is_unblocked_within(BLOCKED_ATTEMPTS)
    }

    /// Whether no operation holds the replica's locks. After [`Partition::end`], none that takes them later changes the log.
    pub(crate) fn is_idle(&self) -> bool {
        self.leadership.try_write().is_some() && !self.log.is_writing()
    }

    fn is_unblocked_within(&self, attempts: usize) -> bool {
        let log_end = self.log.log_end_offset();
        // The locks of a busy partition may never be free, but its log grows.
        let is_unblocked =
            || self.gone.load(Ordering::Acquire) || self.is_idle() || self.log.log_end_offset() != log_end;
        let retry = |_| {
            std::thread::sleep(POLL_INTERVAL);
            is_unblocked()
        };
        is_unblocked() || blocking(|| (0..attempts).any(retry))
    }
}
