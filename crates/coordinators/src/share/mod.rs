//! The share coordinator: the persistent delivery state of share groups (KIP-932).
//!
//! Membership is in `groups/share`, and the data path in `delivery`.
//!
//! | file | responsibility |
//! |---|---|
//! | `spans`, `progress` | values for offset ranges; a group's persistent state for one partition |
//! | `records`, `state` | the records of `__share_group_state`, and their state machine |
//! | `store`, `calls` | access to that state machine on any node; its requests |
//! | `repair` | corrections after a power loss |
pub(crate) mod calls;
pub(crate) mod progress;
pub(crate) mod records;
mod repair;
pub(crate) mod spans;
pub(crate) mod state;
#[cfg(test)]
mod state_tests;
pub(crate) mod store;

pub use calls::{Orders, Outcomes, StateRequest};
pub(crate) use progress::NO_START;
pub(crate) use state::{Order, STATE_TOPIC};
#[cfg(test)]
pub(crate) use state_tests::view_of;
pub use store::ShareOffset;
pub(crate) use store::Store;

/// A partition by its topic's id.
pub type PartitionId = (uuid::Uuid, i32);
