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
mod effects;
mod entities;
mod epoch_ends;
pub mod groups;
mod machine;
mod scan;
mod shard;
mod shards;
pub mod share;
pub mod transactions;

pub(crate) use brokers::Brokers;
#[cfg(test)]
pub(crate) use scan::scan;
