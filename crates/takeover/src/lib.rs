//! Reads and writes the folders of Apache ZooKeeper and Apache Kafka, so that a node starts on their data and they start on a node's.
//!
//! | file or folder | owns |
//! |---|---|
//! | `source.rs` | what a node's folders hold of Apache's, and the takeover itself |
//! | `marker_file.rs` | what was taken over, so that a later start notices if the old server ran again |
//! | `kafka_chroot.rs` | where a tree has this cluster's own Kafka |
//! | `znodes.rs` | validation of Apache's znodes, and the first znode log |
//! | `zookeeper/` | snapshots and transaction logs, and the tree of a running ensemble |
//! | `kafka/` | KRaft's metadata, a look at the partitions, which are used as they lie, and the copy of a running cluster |
//!
//! Invariants: no file of Apache's is changed. A takeover makes one folder, `__znodes-0`, which appears whole or not at all. Servers with the
//! same history make the same one, and a later history makes one that wins the election. The rest of a node never learns where data came from.
mod error;
mod files;
mod kafka;
mod kafka_chroot;
mod marker_file;
mod report;
mod source;
mod znodes;
mod zookeeper;

pub use error::TakeoverError;
pub use kafka::export::export_kafka;
pub use kafka::mirror::{Mirror, Progress};
pub use kafka_chroot::{KAFKA_CHROOT_ZNODE, is_kafka_at_root, kafka_place};
pub use report::Report;
pub use source::{Directories, foreign_folders, rehearse};
pub use znodes::{Incomplete, settle};
pub use zookeeper::FormatError;
pub use zookeeper::export::export_zookeeper;
pub use zookeeper::observer::Observer;
pub use zookeeper::snapshot::{ApacheSnapshot, read_snapshot, write_snapshot};
