//! Groups of every type, their committed offsets, and their records in `__consumer_offsets`.
//!
//! `coordinator` receives the requests. `entry` is the state machine of one group ID, with its `offsets` and
//! its members; each `kind` of group has a directory. `members` dispatches the classic protocol, and
//! `heartbeats` the consumer and streams protocols, which share `modern`. `consistency` checks offsets and
//! share state against other logs. `copied`, `local`, `local_retention`, `failover` and `history` serve
//! cluster links. `topic_identity` relates offsets to topic IDs.
pub mod api;
mod classic;
mod consistency;
mod consumer;
mod coordinator;
mod copied;
mod cuts;
mod entry;
mod failover;
mod heartbeats;
mod history;
mod kind;
mod local;

mod members;
mod modern;
mod offsets;
mod records;
pub mod share;
mod streams;
#[cfg(test)]
mod tests;
mod topic_identity;
mod transactional_offsets;

pub use classic::Protocol;
pub use consumer::{Pattern, matching_topics};
pub use coordinator::{Groups, OFFSETS_TOPIC};
pub use copied::CopiedGroups;
pub use modern::{Client, Refusal};
pub use streams::{StreamsReply, topics as topology_topics};
