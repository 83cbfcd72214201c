//! Coordinators: state that lives in a compacted topic and is ruled by whoever leads its partition. One mechanism serves all of them.
//!
//! | file | what it is |
//! |---|---|
//! | `machine` | the rules of one entity (a group, a transactional id), without I/O |
//! | `effects` | what a decision of such a machine asks for |
//! | `entities` | the machines of one partition, as its records make them |
//! | `shard` | one led partition: loads it, appends and applies under one lock, answers once committed, runs timers |
//! | `shards` | all of them that this node leads, and the way from a key to its coordinator |
//! | `brokers` | calls to other nodes |
//! | `epoch_ends` | where leader epochs end in partitions of any broker |
//! | `groups`, `share`, `transactions` | the coordinators themselves |
//! | `scan` | a partition's records and markers from end to end |
mod brokers;
mod coordinators;
pub mod delivery;
mod effects;
mod entities;
mod epoch_ends;
pub mod groups;
mod internal_topics;
mod machine;
mod pattern;
mod producer_ids;
mod scan;
mod shard;
mod shards;
pub mod share;
#[cfg(test)]
mod tests;
pub mod transactions;

pub(crate) use brokers::Brokers;
pub use coordinators::Coordinators;
pub use internal_topics::{Created, InternalTopics, NewTopic};
pub use pattern::Pattern;
pub use producer_ids::{InitProducerId, ProducerIdBlock, ProducerIdBlocks};
