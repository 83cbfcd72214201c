//! Whether a replica has space for new records.
use super::Partition;
use base::reserve::Priority;
use controller::view::is_coordinator_topic;
use log::LogError;
use std::sync::atomic::Ordering;

/// How long a replica counts as full after a write found no space although the file system reports some, as with a quota. It is longer
/// than a follower's default backoff, so that the replica stays full until a write succeeds.
const OUT_OF_SPACE_MS: u64 = 3_000;

impl Partition {
    /// Whether the replica would reject the topic's records as its leader.
    pub(crate) fn is_full(&self, now_ms: u64) -> bool {
        self.is_below_reserve() || now_ms < self.out_of_space_until_ms.load(Ordering::Relaxed)
    }

    fn is_below_reserve(&self) -> bool {
        self.log.is_out_of_space_for(if is_coordinator_topic(&self.topic) {
            Priority::High
        } else {
            Priority::Low
        })
    }

    /// Notes why an append failed.
    #[cold]
    pub(super) fn note_failed_append(&self, error: &LogError) {
        if error.is_out_of_space() && !self.is_below_reserve() {
            self.out_of_space_until_ms.store(self.peer_brokers.now_ms() + OUT_OF_SPACE_MS, Ordering::Relaxed);
            self.peer_brokers.has_storage_failure.store(true, Ordering::Release);
        }
    }
}
