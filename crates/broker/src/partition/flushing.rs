//! When a replica's records count as stored: it requests their flush, and acknowledges them afterwards.
//!
//! Invariant: neither a leader's high watermark nor a follower's fetch offset advances beyond [`Log::acknowledgeable_end`]. While that is
//! below the log end offset, a flush is queued or running. Tested in `crates/broker/src/tests/durability.rs`.
//!
//! [`Log::acknowledgeable_end`]: log::Log::acknowledgeable_end
use super::{Leadership, Partition};
use crate::ErrorCode;
use crate::flusher::Flusher;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Weak};
use tokio::sync::Notify;

/// The value of `requested_ms` while no flush is queued or running.
const IDLE: u64 = u64::MAX;

/// The state of a replica's flushes.
pub(super) struct Flushing {
    flusher: Arc<Flusher>,
    partition: Weak<Partition>,
    /// When the current flush was requested.
    requested_ms: AtomicU64,
    /// Signalled after each flush, and when the replica's role changes.
    pub(super) finished: Notify,
}

impl Flushing {
    pub(super) fn new(flusher: Arc<Flusher>, partition: Weak<Partition>) -> Flushing {
        Flushing { flusher, partition, requested_ms: AtomicU64::new(IDLE), finished: Notify::new() }
    }
}

impl Partition {
    /// Requests a flush if records wait for one. Returns the offset below which this replica may acknowledge records.
    pub(crate) fn flush_if_due(&self) -> i64 {
        let end = self.log.acknowledgeable_end();
        if end < self.log.log_end_offset() {
            self.request_flush();
        }
        end
    }

    /// Makes the appended records durable in the background, unless a flush is in progress.
    pub(crate) fn request_flush(&self) {
        let Flushing { flusher, partition, requested_ms, .. } = &self.flushing;
        // A read-modify-write in every case, so that a flush that finishes now sees the caller's append.
        let request = |at_ms| Some(if at_ms == IDLE { self.peer_brokers.now_ms() } else { at_ms });
        if self.is_online()
            && requested_ms.fetch_update(Ordering::AcqRel, Ordering::Acquire, request) == Ok(IDLE)
        {
            flusher.enqueue(partition.clone(), &self.log);
        }
    }

    fn is_online(&self) -> bool {
        !self.gone.load(Ordering::Acquire) && self.log.offline_reason().is_none() && !self.log.is_closed()
    }

    /// Fsyncs the appended records in their segments.
    pub(crate) fn sync_segments(&self) {
        if let Err(error) = self.log.sync_records() {
            self.note_failure(&error);
        }
    }

    /// Commits what a flush has made durable, and requests the next one if more was appended meanwhile.
    pub(crate) fn finish_flush(&self) {
        self.flushing.requested_ms.swap(IDLE, Ordering::AcqRel);
        self.advance();
        self.flushing.finished.notify_waiters();
    }

    /// Waits until this replica may acknowledge the records below `end`, or no longer has them.
    ///
    /// # Errors
    /// The replica has ended or is offline.
    pub(crate) async fn wait_for_flush(&self, end: i64) -> Result<(), ErrorCode> {
        loop {
            let finished = self.flushing.finished.notified();
            if self.log.acknowledgeable_end() >= end.min(self.log.log_end_offset()) {
                // The flusher may not have done this yet, and a client expects to find what a single replica has acknowledged.
                if self.log.high_watermark() < end {
                    self.advance();
                }
                return Ok(());
            }
            self.check_role(&self.leadership.read(), -1, false)?;
            finished.await;
        }
    }

    /// Whether this leader should leave the ISR, as a follower would have to, because its flush takes longer than
    /// `replica.lag.time.max.ms`.
    pub(super) fn leaves_isr_for_slow_flush(&self, leadership: &Leadership) -> bool {
        let waited_ms =
            self.peer_brokers.now_ms().saturating_sub(self.flushing.requested_ms.load(Ordering::Acquire));
        waited_ms > self.peer_brokers.lag_max_ms()
            && leadership.is_leader()
            && self.has_live_successor(leadership)
    }
}
