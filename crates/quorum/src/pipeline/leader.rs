//! The leader's side of a pipeline.
//!
//! Invariants: fetches complete in the order of their sequence numbers, and only the oldest one's wait runs. A fetch gets an immediate
//! response only after the replica's parked ones, because it shares their connection. Tested in `testing/quorum-sim`.

use std::collections::VecDeque;

use super::MAX_FETCH_WINDOW;
use crate::Millis;
use crate::message::{ErrorCode, FetchRequest, FetchResponse, Pipelined, RecordRange, Response};
use crate::quorum::{Quorum, Step};
use crate::role::Role;
use crate::voters::ReplicaId;

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct LeaderPipeline {
    /// The correlation IDs of the parked fetches, oldest first.
    pub(crate) parked: VecDeque<u64>,
    /// The parameters of the newest fetch.
    newest: Pipelined,
    max_bytes: u32,
    wait_ms: u64,
    /// The end of the entries, and the high watermark, that were sent.
    sent_offset: i64,
    sent_high_watermark: i64,
    /// Whether a fetch since the last entries or heartbeat has acknowledged everything that was sent.
    is_acknowledged: bool,
    /// When the wait of the oldest fetch ends.
    pub(crate) deadline: Millis,
    /// Until when the next response is delayed: see [`Pipelined::interval_ms`].
    pub(crate) paced_until: Option<Millis>,
}

impl LeaderPipeline {
    /// When it must be polled again.
    pub(crate) fn next_tick(&self) -> Millis {
        self.paced_until.unwrap_or(Millis::NEVER).min(self.deadline)
    }
}

impl Quorum {
    /// Handles a pipelined fetch whose position matches the log.
    pub(crate) fn on_pipelined_fetch(
        &mut self,
        correlation: u64,
        request: &FetchRequest,
        pipelined: Pipelined,
        step: &mut Step<'_>,
    ) {
        let Role::Leader(leader) = &self.role else { return };
        // A shell may compare logs more closely than by epochs, and does that only for plain fetches.
        if leader.replicas.get(&request.replica).is_none_or(|progress| progress.end_offset.is_none()) {
            return self.reply_fetch_error(correlation, ErrorCode::InvalidFetchSessionEpoch, step);
        }
        self.acknowledge(request, step);
        let Role::Leader(leader) = &mut self.role else {
            return self.reply_fetch_error(correlation, ErrorCode::NotLeaderOrFollower, step);
        };
        if let Some(pipeline) = leader.pipelines.get_mut(&request.replica)
            && pipeline.newest.sequence + 1 == pipelined.sequence
            && pipeline.parked.len() < MAX_FETCH_WINDOW
            && pipeline.max_bytes == request.max_bytes
        {
            pipeline.parked.push_back(correlation);
            pipeline.newest = pipelined;
            pipeline.is_acknowledged = request.fetch_offset == pipeline.sent_offset;
            return;
        }
        self.end_pipeline(request.replica, step);
        let wait_ms = request.max_wait_ms.min(self.config.fetch_timeout_ms / 2).max(1);
        let (Role::Leader(leader), 1) = (&mut self.role, pipelined.sequence) else {
            return self.reply_fetch_error(correlation, ErrorCode::InvalidFetchSessionEpoch, step);
        };
        let pipeline = LeaderPipeline {
            parked: VecDeque::from([correlation]),
            newest: pipelined,
            max_bytes: request.max_bytes,
            wait_ms,
            sent_offset: request.fetch_offset,
            sent_high_watermark: request.high_watermark,
            is_acknowledged: true,
            deadline: step.now.plus(wait_ms),
            paced_until: None,
        };
        leader.pipelines.insert(request.replica, pipeline);
    }

    /// Rejects the pipelined fetches of a replica, if it has any.
    pub(crate) fn end_pipeline(&mut self, replica: ReplicaId, step: &mut Step<'_>) {
        if let Role::Leader(leader) = &mut self.role
            && let Some(pipeline) = leader.pipelines.remove(&replica)
        {
            self.reject_parked(&pipeline, ErrorCode::InvalidFetchSessionEpoch, step);
        }
    }

    pub(crate) fn reject_parked(&self, pipeline: &LeaderPipeline, error: ErrorCode, step: &mut Step<'_>) {
        pipeline.parked.iter().for_each(|correlation| self.reply_fetch_error(*correlation, error, step));
    }

    /// Sends new entries and high watermarks to all pipelines.
    pub(crate) fn poll_pipelines(&mut self, step: &mut Step<'_>) {
        let Role::Leader(leader) = &mut self.role else { return };
        if leader.pipelines.is_empty() {
            return;
        }
        let mut pipelines = std::mem::take(&mut leader.pipelines);
        pipelines.retain(|replica, pipeline| {
            let continues = self.serve_pipeline(*replica, pipeline, step);
            if !continues {
                self.reject_parked(pipeline, ErrorCode::InvalidFetchSessionEpoch, step);
            }
            continues
        });
        if let Role::Leader(leader) = &mut self.role {
            leader.pipelines = pipelines;
        }
    }

    /// Completes the fetches that are due. Returns false if the pipeline must end.
    fn serve_pipeline(&self, replica: ReplicaId, pipeline: &mut LeaderPipeline, step: &mut Step<'_>) -> bool {
        let (now, high_watermark) = (step.now, self.reported_high_watermark());
        let end = self.fetch_limit(replica, step.log).max(pipeline.sent_offset);
        pipeline.paced_until.take_if(|until| *until <= now);
        loop {
            let base_offset = pipeline.sent_offset;
            let has_news = end > base_offset || high_watermark > pipeline.sent_high_watermark;
            let is_expired = pipeline.deadline <= now;
            // The replica is gone, or has not received everything.
            if is_expired && !pipeline.is_acknowledged {
                return false;
            }
            if !is_expired && (!has_news || pipeline.paced_until.is_some()) {
                return true;
            }
            if base_offset < step.log.start().offset {
                return false;
            }
            let Some(correlation) = pipeline.parked.pop_front() else { return !is_expired };
            let read_end = if end > base_offset {
                step.log.read_end(base_offset, pipeline.max_bytes)
            } else {
                Some(end)
            };
            let end_offset = read_end.unwrap_or(end).min(end);
            let records = (end_offset > base_offset).then_some(RecordRange { base_offset, end_offset });
            step.reply(correlation, Response::Fetch(FetchResponse { records, ..self.empty_fetch(step.log) }));
            if read_end.is_none() {
                return false;
            }
            (pipeline.sent_offset, pipeline.sent_high_watermark) = (end_offset, high_watermark);
            // A follower need not react to a new high watermark alone.
            pipeline.is_acknowledged &= has_news && records.is_none();
            pipeline.deadline = now.plus(pipeline.wait_ms);
            let interval_ms = pipeline.newest.interval_ms;
            let is_paced =
                interval_ms > 0 && end_offset == end && pipeline.parked.len() < MAX_FETCH_WINDOW / 2;
            pipeline.paced_until = is_paced.then(|| now.plus(interval_ms));
        }
    }
}
