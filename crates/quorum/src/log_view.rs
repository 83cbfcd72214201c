//! The core's read-only view of the log. The core changes the log only through actions.
//!
//! Invariant: between two calls of `step`, `flushed <= end` and `start <= end`, and `end` decreases only through a `TruncateTo`
//! or `InstallSnapshot` action. Tested in `testing/quorum-sim`.

use crate::LogOffset;

/// A read-only view of the local log, as of the moment `step` is called.
pub trait LogView {
    /// The first offset that the log still holds, with the epoch of the entry before it (0 if the log begins at 0).
    fn start(&self) -> LogOffset;

    /// One past the last *appended* entry, with its epoch. An appended entry can be read (to serve a fetch) but may
    /// not have reached the disk. An empty log ends where it starts.
    fn end(&self) -> LogOffset;

    /// Everything below this offset survives a crash. That includes what recovery found at startup, once it is synced.
    fn flushed(&self) -> i64;

    /// Where the batches end that a fetch of `max_bytes` gets at `offset`, which is below `end()`. `None` if that cannot be
    /// determined without waiting for the disk.
    fn read_end(&self, offset: i64, max_bytes: u32) -> Option<i64>;

    /// The newest complete snapshot, if there is one. It must exist when `start().offset > 0`.
    fn snapshot(&self) -> Option<LogOffset>;

    /// The complete snapshot for a replica that starts from scratch. `None` means that it should replicate the whole log from
    /// offset 0 instead.
    ///
    /// The snapshot ends at or after `start()`. It may be older than the newest one, so that such a replica also gets some of the
    /// log before that one. Any age is safe, because whatever that replica may have acknowledged is below `start()`.
    fn replica_snapshot(&self) -> Option<LogOffset>;

    /// The size in bytes of a snapshot that can be read now; `None` when this replica doesn't hold it.
    fn snapshot_size(&self, snapshot: LogOffset) -> Option<u64>;

    /// The largest epoch of the log that is not above `epoch`, and the offset where it ends (the start of the next
    /// epoch, or the log's end). When every entry is of a later epoch: `start()`.
    fn end_offset_for_epoch(&self, epoch: i32) -> LogOffset;
}
