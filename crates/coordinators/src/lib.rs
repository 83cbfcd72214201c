//! The group, transaction and share coordinators. Each keeps its state in a compacted topic, and the leader
//! of a partition coordinates its keys.
//!
//! All run on one runtime. A `machine` is the state machine of one group or transactional ID and returns
//! `effects`. A `shard` loads the `entities` of one partition with `scan`, appends and applies records under
//! one lock, responds after the commit and runs timers. `shards` maps keys to shards, and `brokers` and
//! `epoch_ends` query other nodes.
//!
//! [`groups`], [`transactions`] and [`share`] are the coordinators. [`delivery`] is the data path of share
//! groups. [`Coordinators`] starts them all.
mod brokers;
mod coordinators;
pub mod delivery;
mod effects;
mod entities;
mod epoch_ends;
mod failover;
pub mod groups;
mod internal_topics;
mod machine;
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
pub use failover::FailoverOptions;
pub use groups::Pattern;
pub use internal_topics::{Created, InternalTopics, NewTopic};
pub use producer_ids::{InitProducerId, ProducerIdBlock, ProducerIdBlocks};
