//! Apache Kafka's log directories. Partitions already have our format, so only the metadata is converted.
//!
//! `cluster` is the metadata as values; `records` turns KRaft's records into that and back, `layout` does the same with znodes. `metadata_log`
//! reads `__cluster_metadata-0`, `partitions` looks at what lies beside it, and `export` is the way back. `offline_log` opens
//! the partitions of a new node.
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

pub use cluster::{Cluster, Partition, Topic, acl_binding, quota_entity};
pub use layout::TreeWriter;
pub use offline_log::open_log;
pub use partitions::Partitions;
pub use records::{OF_CLIENT_METRICS, OF_GROUP};
