//! The records of share groups on their way to members and back (KIP-932). The groups' members are in `groups/share`.
//!
//! | file | what it is |
//! |---|---|
//! | `spans`, `progress` | values for ranges of offsets; what lasts of a group's way through a partition |
//! | `records`, `state` | that progress in `__share_group_state`, and the machine that keeps it |
//! | `store`, `calls` | the way to that machine, on this node or another; its requests |
//! | `partition` | who has which record of a partition, without I/O |
//! | `live`, `reading` | such a partition at its leader, with the task that writes its progress; how it reads the log |
//! | `sessions`, `shares`, `fetch` | the members' sessions; ShareFetch and ShareAcknowledge; a fetch that waits |
mod calls;
mod fetch;
mod live;
mod partition;
#[cfg(test)]
mod partition_tests;
mod progress;
mod reading;
mod records;
mod repair;
mod sessions;
mod shares;
mod spans;
mod state;
#[cfg(test)]
mod state_tests;
mod store;

pub use calls::{Orders, Outcomes, StateRequest};
pub use fetch::ShareFetch;
pub use partition::AcquiredRecords;
pub(crate) use progress::NO_START;
pub use shares::{Acknowledgement, ShareConnection, ShareRequest, SharedRecords, Shares};
pub(crate) use state::{Order, STATE_TOPIC};
#[cfg(test)]
pub(crate) use state_tests::view_of;
pub use store::ShareOffset;
pub(crate) use store::Store;

/// A partition by its topic's id.
pub type PartitionId = (uuid::Uuid, i32);
