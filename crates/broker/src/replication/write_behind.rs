//! Flushes a throttled replica in small steps while it is copied, so that the throttle also limits the disk's load.
//!
//! Otherwise the kernel collects half a minute of copied data and writes it at once, which stalls all other I/O.
use crate::partition::Partition;
use std::sync::Arc;
use tokio::sync::Semaphore;

/// How much a replica copies between two flushes.
const FLUSH_BYTES: usize = 4 << 20;

/// The background flushes of one fetch loop. At most one runs at a time, and copying does not wait for it.
pub(super) struct WriteBehind(Arc<Semaphore>);

impl WriteBehind {
    pub(super) fn new() -> WriteBehind {
        WriteBehind(Arc::new(Semaphore::new(1)))
    }

    /// Starts a flush and resets `unflushed_bytes`, if one is due and none is running.
    pub(super) fn flush_if_due(&self, partition: &Arc<Partition>, unflushed_bytes: &mut usize) {
        if *unflushed_bytes < FLUSH_BYTES {
            return;
        }
        let Ok(permit) = self.0.clone().try_acquire_owned() else { return };
        *unflushed_bytes = 0;
        let partition = partition.clone();
        base::spawn(async move {
            let _permit = permit;
            if let Err(error) = crate::partition::blocking(|| partition.log().flush()) {
                partition.note_failure(&error);
            }
        });
    }
}
