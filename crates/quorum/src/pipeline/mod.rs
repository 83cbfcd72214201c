//! Pipelined fetches: a distant follower keeps several fetches parked at the leader, so that a new entry is sent at once.
//!
//! A pipeline starts after the leader has accepted a plain fetch, which shows that the follower's log is a prefix of its own. The
//! fetch offset remains the acknowledgement, but each response continues where the previous one ended. Anything unexpected on either
//! side ends the pipeline, and the follower sends a plain fetch.
//!
//! Invariants: only a fetch offset acknowledges entries. A follower appends only entries that start at its log end. Safety therefore
//! does not depend on the order of messages; sequence numbers only detect a lost or reordered message early.
//! Tested in `testing/quorum-sim`.

mod follower;
mod leader;

pub(crate) use follower::FollowerPipeline;
pub(crate) use leader::LeaderPipeline;

/// The maximum number of fetches that one replica has in flight.
pub const MAX_FETCH_WINDOW: usize = 64;

/// How a follower pipelines its fetches.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct FetchWindow {
    /// The number of fetches in flight, at most [`MAX_FETCH_WINDOW`].
    pub size: usize,
    /// See [`crate::message::Pipelined::interval_ms`].
    pub interval_ms: u64,
}

impl FetchWindow {
    /// No pipelining.
    pub const SINGLE: FetchWindow = FetchWindow { size: 1, interval_ms: 0 };
}
