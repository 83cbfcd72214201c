//! The members of share groups (KIP-932). What becomes of the records that they read is in `coordinators/share`.
//!
//! `group` is what the `records` make of one group, `heartbeat` how members come, stay and go, `assignor` who reads what. A partition is assigned
//! once the group has a state in it: `topics` keeps track of that, and `requests` has it made, set and deleted.
mod assignor;
mod group;
mod heartbeat;
mod records;
mod requests;
#[cfg(test)]
mod tests;
mod topics;

pub use assignor::Assignment;
pub use group::{DescribedShareGroup, ShareMember};
pub(super) use group::{ShareGroup, apply};
pub use heartbeat::{ShareHeartbeat, ShareHeartbeatReply};
pub use records::Profile;
pub(super) use records::ShareRecord;
pub(super) use requests::tend;
pub(super) use topics::StateTasks;
