//! The vote state, which a replica must persist across restarts.
//!
//! Invariants: the epoch never decreases, and `voted_for` is set at most once per epoch.
//! Tested in `testing/quorum-sim/tests/model.rs`.

use crate::ReplicaId;

/// The content of Kafka's `quorum-state` file (`QuorumStateData` version 1).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct VoteState {
    /// The highest epoch this replica has seen.
    pub epoch: i32,
    /// The candidate that got this replica's vote in `epoch`.
    pub voted_for: Option<ReplicaId>,
    /// The leader of `epoch`, when known.
    pub leader: Option<i32>,
}

impl VoteState {
    /// The state for `epoch` without a vote or a known leader.
    pub const fn unknown(epoch: i32) -> Self {
        Self { epoch, voted_for: None, leader: None }
    }
}
