//! Apache Kafka's log directories. Partitions already have our format, so only the metadata is converted.
//!
//! `cluster` models the metadata. `records` converts it to and from KRaft records, and `layout` to and from znodes.
//! `metadata_log` reads `__cluster_metadata-0`, `partitions` checks the partitions beside it, and `export` writes a directory for
//! Kafka. `offline_log` opens the partitions of a new node.
mod cluster;
pub(crate) mod export;
mod fields;
pub(crate) mod layout;
pub(crate) mod metadata_log;
mod offline_log;
pub(crate) mod partitions;
mod records;
#[cfg(test)]
mod tests;

pub use cluster::{Cluster, Partition, Topic, quota_entity};
pub use layout::TreeWriter;
pub use offline_log::open_log;
pub use partitions::Partitions;
pub use records::{OF_CLIENT_METRICS, OF_GROUP};
