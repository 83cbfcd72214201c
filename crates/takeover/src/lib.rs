//! Reads and writes the data directories of Apache ZooKeeper and Apache Kafka, for migration in both
//! directions.
//!
//! - `source.rs` detects Apache's data and converts it, and `marker_file.rs` detects if the old server runs
//!   again.
//! - `znodes.rs` validates the tree and writes the first znode log. `kafka_chroot.rs` finds Kafka's metadata
//!   in it.
//! - `zookeeper/` has snapshots, transaction logs and the import from a running ensemble.
//! - `kafka/` has KRaft metadata, checks of the partitions, which are used in place, and the import from a
//!   running cluster.
//! - `timeline.rs` advances Kafka's metadata when a cluster continues from an older state.
//! - `bucket/` restores a Zoolog cluster from its backups and uploaded segments.
//!
//! Invariants: Apache's files are never changed. A migration atomically creates one directory, `__znodes-0`.
//! Servers with the same history create the same one, and a later history wins the election. The rest of the
//! node does not know where its data came from.
mod bucket;
mod error;
mod files;
mod kafka;
mod kafka_chroot;
mod marker_file;
mod report;
mod source;
mod timeline;
mod znodes;
mod zookeeper;

pub use bucket::{BucketRestore, RestoreReport};
pub use error::TakeoverError;
pub use kafka::export::export_kafka;
pub use kafka::mirror::{Mirror, Progress};
pub use kafka_chroot::{KAFKA_CHROOT_ZNODE, is_kafka_at_root, kafka_place};
pub use report::Report;
pub use source::{Directories, foreign_folders, rehearse};
pub use timeline::timeline_changes;
pub use znodes::{Incomplete, settle};
pub use zookeeper::FormatError;
pub use zookeeper::client_import::import_tree;
pub use zookeeper::export::export_zookeeper;
pub use zookeeper::observer::Observer;
pub use zookeeper::snapshot::{ApacheSnapshot, read_snapshot, write_snapshot};
