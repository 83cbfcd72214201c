//! The share coordinator: the persistent delivery state of share groups (KIP-932).
//!
//! Membership is in `groups/share`, and the data path in `delivery`.
//!
//! | file | responsibility |
//! |---|---|
//! | `spans`, `progress` | values for offset ranges; a group's persistent state for one partition |
//! | `records`, `state` | the records of `__share_group_state`, and their state machine |
//! | `persister`, `calls` | access to that state machine on any node; its requests |
//! | `repair` | corrections after a loss of records or of state |
//! | `failover` | the share groups that the report of a cluster link's failover lists for compacted topics |
pub(crate) mod calls;
pub(crate) mod failover;
pub(crate) mod persister;
pub(crate) mod progress;
pub(crate) mod records;
mod repair;
pub(crate) mod spans;
pub(crate) mod state;
#[cfg(test)]
mod state_tests;

pub use calls::{Outcomes, StateOperations, StateRequest};
pub(crate) use persister::Persister;
pub use persister::ShareOffset;
pub(crate) use progress::NO_START;
pub(crate) use state::{STATE_TOPIC, StateOperation};
#[cfg(test)]
pub(crate) use state_tests::view_of;

/// A partition by its topic's id.
pub type PartitionId = (uuid::Uuid, i32);
