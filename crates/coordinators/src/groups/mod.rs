//! Groups of every kind with their committed offsets, and their records in `__consumer_offsets`.
//!
//! `coordinator` takes the requests. `entry` is the machine of one group id: its `offsets`, and its members, whose `kind` has a folder each.
//! `members` brings the requests of the classic protocol to them, `heartbeats` those of consumer and streams groups, which share `modern`.
//! `share` has share groups. `consistency` checks offsets and share state against other logs.
pub mod api;
mod classic;
mod consistency;
mod consumer;
mod coordinator;
mod entry;
mod heartbeats;
mod kind;
mod members;
mod modern;
mod offsets;
mod records;
pub mod share;
mod streams;
#[cfg(test)]
mod tests;
mod transactional_offsets;

pub use classic::Protocol;
pub use coordinator::{Groups, OFFSETS_TOPIC};
pub use modern::{Client, Refusal};
pub use streams::{StreamsReply, topics as topology_topics};
