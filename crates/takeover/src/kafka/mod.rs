//! Apache Kafka's log directories. Partitions already have our format, so only the metadata is converted.
//!
//! `cluster` models the metadata. `records` converts it to and from KRaft records, and `layout` to and from znodes.
//! `metadata_log` reads `__cluster_metadata-0`, `partitions` checks the partitions beside it, and `export` writes a directory for
//! Kafka. `mirror` copies a running cluster.
mod cluster;
pub(crate) mod export;
mod fields;
pub(crate) mod layout;
pub(crate) mod metadata_log;
pub(crate) mod mirror;
pub(crate) mod partitions;
mod records;
#[cfg(test)]
mod tests;
