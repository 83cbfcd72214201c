//! Copies a running cluster into the data directories of a new node.
//!
//! - `kafka/` replicates a Kafka cluster through the client protocol.
//! - `zookeeper/` follows an Apache ZooKeeper ensemble as an observer, or copies a tree through the client protocol.
//!
//! `takeover` provides Apache's formats and writes the directories. An import changes no data of the source.
mod error;
mod kafka;
mod zookeeper;

pub use error::ImportError;
pub use kafka::{Mirror, Progress};
pub use zookeeper::client_import::import_tree;
pub use zookeeper::observer::connection::QuorumSecurity;
pub use zookeeper::observer::follower::{Attempt, Follower, SourceStatus};
pub use zookeeper::observer::{Observer, require_finished_import};
