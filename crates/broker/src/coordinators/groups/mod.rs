//! Groups of every kind with their committed offsets, and their records in `__consumer_offsets`.
//!
//! `coordinator` takes the requests. `entry` is the machine of one group id: its `offsets`, and its members, whose `kind` has a folder each.
pub mod api;
mod classic;
mod coordinator;
mod entry;
mod kind;
mod offsets;
mod records;
mod staging;

pub use classic::Protocol;
pub use coordinator::{Groups, OFFSETS_TOPIC};
