//! The follower's side of a pipeline.
//!
//! Invariants: the oldest fetch in flight is the one in `Requests`, and only its timeout runs. While entries are unflushed, the window
//! has room for their acknowledgement. Tested in `testing/quorum-sim`.

use std::collections::VecDeque;

use super::MAX_FETCH_WINDOW;
use crate::action::Action;
use crate::message::{ErrorCode, FetchRequest, FetchResponse, Peer, Pipelined, Request};
use crate::quorum::{Quorum, Step};
use crate::requests::Kind;
use crate::role::Role;

/// A whole window requests at most this many times `fetch_max_bytes`.
const FULL_FETCHES_PER_WINDOW: usize = 16;

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct FollowerPipeline {
    /// The correlation IDs of the fetches in flight, oldest first.
    pub(crate) in_flight: VecDeque<u64>,
    /// The sequence number and the offset of the newest fetch.
    sequence: u64,
    acknowledged: i64,
    /// Whether the last response only reported a commit. Its replacement is sent with the next acknowledgement, which saves a packet.
    defers_refill: bool,
}

impl Quorum {
    fn take_pipeline(&mut self) -> Option<FollowerPipeline> {
        let Role::Follower(follower) = &mut self.role else { return None };
        follower.pipeline.take()
    }

    fn put_pipeline(&mut self, pipeline: FollowerPipeline) {
        if let Role::Follower(follower) = &mut self.role {
            follower.pipeline = Some(pipeline);
        }
    }

    /// Allows pipelining after a plain fetch has matched the leader's log.
    pub(crate) fn open_pipeline(&mut self) {
        if self.config.fetch_window.size > 1 {
            self.put_pipeline(FollowerPipeline {
                in_flight: VecDeque::new(),
                sequence: 0,
                acknowledged: -1,
                defers_refill: false,
            });
        }
    }

    /// Abandons the pipelined fetches. Their responses will be ignored.
    pub(crate) fn abandon_pipeline(&mut self, leader: Peer) {
        if let Some(oldest) = self.take_pipeline().and_then(|pipeline| pipeline.in_flight.front().copied()) {
            self.requests.close(leader, oldest);
        }
    }

    /// Whether a request belongs to the current pipeline.
    pub(crate) fn is_pipelined(&self, peer: Peer, correlation: u64) -> bool {
        let Role::Follower(follower) = &self.role else { return false };
        self.vote.leader.map(Peer::Node) == Some(peer)
            && follower.pipeline.as_ref().is_some_and(|pipeline| pipeline.in_flight.contains(&correlation))
    }

    /// Acknowledges what is flushed, and fills the window. Returns false if there is no pipeline, so that a plain fetch is next.
    pub(crate) fn fill_pipeline(&mut self, to: Peer, step: &mut Step<'_>) -> bool {
        let Role::Follower(follower) = &self.role else { return false };
        let Some(pipeline) = &follower.pipeline else { return false };
        let (end, flushed, window) = (step.log.end(), step.log.flushed(), self.config.fetch_window);
        let has_unflushed = flushed < end.offset;
        // The first fetch also sets the leader's read position, so it must name the log end.
        if step.log_changes || has_unflushed && (pipeline.sequence == 0 || flushed <= pipeline.acknowledged) {
            return true;
        }
        let size = window.size.min(MAX_FETCH_WINDOW);
        let is_overfull = pipeline.in_flight.len() + usize::from(flushed > pipeline.acknowledged) > size;
        // Within the leader's epoch, the epoch of the last flushed entry is that of the last appended one.
        if size <= 1 || is_overfull || end.epoch != self.vote.epoch {
            self.abandon_pipeline(to);
            return false;
        }
        if pipeline.defers_refill
            && flushed == pipeline.acknowledged
            && pipeline.in_flight.len() >= (size * 3 / 4).max(1)
        {
            return true;
        }
        let Some(mut pipeline) = self.take_pipeline() else { return false };
        let max_bytes = self.config.fetch_max_bytes / size.div_ceil(FULL_FETCHES_PER_WINDOW) as u32;
        while pipeline.in_flight.len() < size - usize::from(has_unflushed) {
            (pipeline.sequence, pipeline.acknowledged) = (pipeline.sequence + 1, flushed);
            let pipelined = Some(Pipelined { sequence: pipeline.sequence, interval_ms: window.interval_ms });
            let request =
                FetchRequest { fetch_offset: flushed, max_bytes, pipelined, ..self.plain_fetch(end) };
            let correlation = self.requests.next_correlation();
            if pipeline.in_flight.is_empty() {
                self.requests.expect(to, Kind::Fetch, correlation, self.fetch_deadline(step.now));
            }
            pipeline.in_flight.push_back(correlation);
            step.push(Action::Send { to, correlation, request: Request::Fetch(request) });
        }
        self.put_pipeline(pipeline);
        true
    }

    /// Handles the response to the oldest pipelined fetch. Returns false if the fetch was a plain one.
    pub(crate) fn on_pipelined_response(
        &mut self,
        from: Peer,
        response: &FetchResponse,
        step: &mut Step<'_>,
    ) -> bool {
        let Some(mut pipeline) = self.take_pipeline() else { return false };
        pipeline.defers_refill = response.records.is_none() && response.high_watermark > self.high_watermark;
        let has_ended = response.error == ErrorCode::InvalidFetchSessionEpoch;
        let error = if has_ended { ErrorCode::None } else { response.error };
        let continues = self.accept_from_leader(from, response.leader, error, step)
            && !has_ended
            && response.diverging_epoch.is_none()
            && response.snapshot_id.is_none()
            && self.take_entries(from, response.records, response.high_watermark, step);
        if continues {
            pipeline.in_flight.pop_front();
            if let Some(next) = pipeline.in_flight.front() {
                self.requests.expect(from, Kind::Fetch, *next, self.fetch_deadline(step.now));
            }
            self.put_pipeline(pipeline);
        }
        true
    }
}
