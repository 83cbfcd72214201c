//! The flushes between a follower's response and its next fetch, whose offsets acknowledge the appended records.
//!
//! Invariant: a partition is fetched only at an offset that it may acknowledge. One whose flush is slow pauses, so that it does not
//! delay the others. Tested in `crates/broker/src/tests/durability.rs`.
use super::{FetchLoop, Followed, Interruption, PAUSE_MIN_MS, State};
use crate::replication::session::Key;
use futures_util::FutureExt;
use kafka_wire::Response;
use net::CallError;
use std::time::Duration;

/// How long the next fetch waits for flushes.
const FLUSH_WAIT: Duration = Duration::from_millis(50);
/// How much a throttled replica copies between two flushes at most.
const WRITE_BEHIND_BYTES: usize = 4 << 20;

impl FetchLoop {
    /// Handles a response, and the pipelined ones that have arrived after it, so that one flush covers them all.
    pub(super) fn handle_responses(
        &mut self,
        reply: Result<Response, CallError>,
    ) -> Result<(), Interruption> {
        self.handle_response(reply)?;
        while !self.unflushed.is_empty()
            && let Some(next) = self.in_flight.front_mut().filter(|next| next.is_pipelined)
            && let Some(reply) = (&mut next.calling).now_or_never()
        {
            self.handle_response(reply)?;
        }
        Ok(())
    }

    pub(super) async fn wait_for_flushes(&mut self) {
        if self.unflushed.is_empty() {
            return;
        }
        let flushed = async {
            // The last one finishes last, so the task usually wakes once.
            while let Some(partition) = self.unflushed.pop() {
                let _is_online = partition.wait_for_flush(partition.log().log_end_offset()).await;
            }
        };
        let _in_time = tokio::time::timeout(FLUSH_WAIT, flushed).await;
        self.unflushed.clear();
    }
}

impl State {
    /// Pauses a partition whose fetch offset would acknowledge records that wait for a flush.
    pub(super) fn pause_until_flushed(&mut self, key: Key, now: u64) {
        let Some(followed) = self.followed.get_mut(&key).filter(|it| it.resume_ms.is_none()) else { return };
        let partition = &followed.partition;
        if partition.flush_if_due() < partition.log().log_end_offset() && partition.upstream().is_some() {
            followed.resume_ms = Some(now + PAUSE_MIN_MS);
            self.pausing.insert((now + PAUSE_MIN_MS, key));
        }
    }
}

impl Followed {
    /// Flushes a throttled replica in small steps even if its topic needs no flushes, so that the throttle also limits the disk's
    /// load. Otherwise the kernel collects half a minute of copied data and writes it at once, which stalls all other I/O.
    pub(super) fn write_behind(&mut self, bytes: usize) {
        if self.unflushed_bytes >= WRITE_BEHIND_BYTES {
            self.unflushed_bytes = 0;
            self.partition.request_flush();
        }
        self.unflushed_bytes += bytes;
    }
}
