//! The follower's side of pipelined fetches, which keep a distant leader supplied with requests to respond to.
//!
//! Invariants: a pipelined fetch only advances offsets. Any other change is sent in a plain fetch, which ends the pipeline, and the next
//! pipeline starts only after its response. Pipelined records are appended only if they were read at the replica's exact position.
//! Tested in `crates/broker/src/tests/pipelining.rs`.
use super::{FetchLoop, Followed};
use crate::ErrorCode;
use crate::replication::session::{Replaced, SessionPartition};
use controller::view::ClusterView;
use kafka_wire::messages::FetchRequest;
use kafka_wire::messages::fetch::{PartitionData, PipelinedFetch, ReadPosition};
use net::RoundTrip;

/// A whole window requests at most this many times `replica.fetch.response.max.bytes`.
const FULL_FETCHES_PER_WINDOW: usize = 4;

/// The pipelining state of a fetch loop.
#[derive(Default)]
pub(super) struct Pipelining {
    pub(super) round_trip: RoundTrip,
    /// The number of the newest fetch in the pipeline; 0 if the newest fetch was a plain one.
    pub(super) sequence: i64,
    /// Whether the next fetch must be a plain one.
    pub(super) must_end: bool,
    /// The leader's time in its last response, and the local time at which that arrived.
    pub(super) leader_time_ms: i64,
    pub(super) received_us: u64,
}

impl FetchLoop {
    pub(super) fn is_pipelining(&self) -> bool {
        self.pipelining.sequence > 0
    }

    /// Whether the open pipeline needs another fetch, or the plain one that ends it.
    pub(super) fn is_pipelined_fetch_due(&self) -> bool {
        self.is_pipelining()
            && (self.in_flight.len() < self.pipelining.round_trip.window()
                || self.pipelining.must_end
                || self.is_urgent())
    }

    /// Makes a request a pipelined one if possible. `replaced` is what it has changed in the session.
    pub(super) fn pipeline(&mut self, request: &mut FetchRequest, replaced: &Replaced, view: &ClusterView) {
        let window = self.pipelining.round_trip.window();
        let is_pipelined = !std::mem::take(&mut self.pipelining.must_end)
            && window > self.in_flight.len().max(1)
            && (self.is_pipelining() || self.in_flight.is_empty())
            && !self.is_throttled
            && self.session.is_established()
            // Otherwise the leader completes each fetch at once.
            && request.max_wait_ms > 0
            && request.min_bytes > 0
            && view.broker_config.replication.pipelines_fetches
            && self.session.has_only_advanced(replaced);
        debug_assert!(
            !is_pipelined || self.in_flight.front().is_none_or(|oldest| oldest.is_pipelined),
            "a pipelined fetch follows a plain one that has no response yet"
        );
        let pipelining = &mut self.pipelining;
        pipelining.sequence = if is_pipelined { pipelining.sequence + 1 } else { 0 };
        if is_pipelined {
            request.max_bytes = (request.max_bytes / window.div_ceil(FULL_FETCHES_PER_WINDOW) as i32).max(1);
            request.pipelined = PipelinedFetch {
                sequence: pipelining.sequence,
                interval_ms: pipelining.round_trip.interval_ms() as i32,
                received_time_ms: pipelining.leader_time_ms,
            };
        }
    }
}

impl Followed {
    /// The plain fetch that would get this part of a pipelined response. `None` unless the replica would send that fetch now, and only
    /// has to append the result.
    pub(super) fn equivalent_fetch(
        &self,
        requested: SessionPartition,
        data: &PartitionData,
        read_at: Option<&ReadPosition>,
    ) -> Option<SessionPartition> {
        let (position, &ReadPosition { offset, last_epoch }) = (self.partition.position(), read_at?);
        let continues = (position.log_end, position.last_epoch) == (offset, last_epoch)
            && data.error_code == ErrorCode::NONE
            && data.diverging_epoch.end_offset < 0
            && self.is_compared
            && !self.partition.is_corrupt()
            && self.partition.copy_throttle().is_none();
        continues.then_some(SessionPartition { offset, last_epoch, ..requested })
    }
}
