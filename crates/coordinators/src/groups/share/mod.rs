//! The membership of share groups (KIP-932). Record delivery is in `delivery`.
//!
//! `group` has the state, `records` its log format, `heartbeat` the member protocol and `assignor` the
//! assignment. A partition is assigned once its share state is initialized: `topics` tracks that, and
//! `requests` initializes, alters and deletes the state. `history` and `unlisted` serve cluster links.
mod assignor;
mod group;
mod heartbeat;
mod history;
mod records;
mod requests;
#[cfg(test)]
mod tests;
mod topics;
mod unlisted;

pub use assignor::Assignment;
pub use group::{DescribedShareGroup, ShareMember};
pub(super) use group::{ShareGroup, apply};
pub use heartbeat::{ShareHeartbeat, ShareHeartbeatReply};
pub(super) use history::ShareHistory;
pub use records::Profile;
pub(super) use records::ShareRecord;
pub(super) use requests::run_state_tasks;
pub(super) use topics::StateTasks;
