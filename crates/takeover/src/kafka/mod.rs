//! Apache Kafka's folders. Partitions are in our own format already, so only the metadata is converted.
//!
//! `cluster` is the metadata as values; `records` turns KRaft's records into that and back, `layout` does the same with znodes. `metadata_log`
//! reads `__cluster_metadata-0`, `partitions` looks at what lies beside it, and `export` is the way back. `mirror` copies a cluster
//! that runs.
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
