//! The data path of share groups (KIP-932): ShareFetch and ShareAcknowledge at a partition's leader.
//!
//! Membership is in `groups/share`, and the persistent state in `share`.
//!
//! | file | responsibility |
//! |---|---|
//! | `partition` | which member has acquired which record, without I/O |
//! | `loaded`, `reading` | a loaded share partition with the task that persists its state; reading the log |
//! | `sessions`, `shares`, `fetch` | share sessions; the two requests; delayed fetches |
mod fetch;
mod loaded;
mod partition;
#[cfg(test)]
mod partition_tests;
mod reading;
mod sessions;
mod shares;

pub use fetch::ShareFetch;
pub use partition::AcquiredRecords;
pub use shares::{Acknowledgement, ShareConnection, ShareRequest, SharedRecords, Shares};
