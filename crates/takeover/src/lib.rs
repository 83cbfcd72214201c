//! Reads and writes the data directories of Apache ZooKeeper and Apache Kafka, for migration in both
//! directions.
//!
//! - `source.rs` detects Apache's data and converts it, and `marker_file.rs` detects if the old server runs
//!   again. `old_servers.rs` keeps it from starting.
//! - `znodes.rs` validates the tree and writes the first znode log. `kafka_chroot.rs` finds Kafka's metadata
//!   in it.
//! - `zookeeper/` has snapshots, transaction logs, and the steps of a rolling migration.
//! - `kafka/` has KRaft metadata and checks of the partitions, which are used in place.
//! - `timeline.rs` advances Kafka's metadata when a cluster continues from an older state.
//!
//! The crates `import` and `backup` write a new node's directories with these modules.
//!
//! Invariants: a conversion never changes Apache's files. It atomically creates one directory, `__znodes-0`.
//! Servers with the same history create the same one, and a later history wins the election. The rest of the
//! node does not know where its data came from.
//! Tested in `crates/takeover/tests/suite`.
mod error;
pub mod files;
pub mod kafka;
mod kafka_chroot;
mod marker_file;
mod old_servers;
mod remote_topics;
mod report;
mod source;
pub mod timeline;
mod znodes;
pub mod zookeeper;

pub use error::{Result, TakeoverError, absolute, failed, refused};
pub use kafka::export::export_kafka;
pub use kafka_chroot::{KAFKA_CHROOT_ZNODE, is_kafka_at_root, recorded_kafka_chroot};
pub use report::{DryRun, Report, counted, examples};
pub use source::{Directories, ZNODES_DIR, check_import, foreign_dirs};
pub use timeline::timeline_changes;
pub use znodes::{Incomplete, settle, write_log};
pub use zookeeper::export::export_zookeeper;
pub use zookeeper::rolling::{Enrollment, Observed};
pub use zookeeper::snapshot::{ApacheSnapshot, read_snapshot, write_snapshot};
