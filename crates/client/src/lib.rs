//! Small Kafka and ZooKeeper clients that work with any server of these protocols.
//!
//! [`Access`] holds the connection settings: TLS, credentials and the timeout. [`kafka::Kafka`] and
//! [`zookeeper::ZooKeeper`] are the clients.
//!
//! Invariants: nothing runs in the background, every wait has a timeout, every call can be cancelled, and an
//! [`Error`] is a readable sentence.
mod access;
pub mod admin_server;
mod error;
mod failover;
pub mod kafka;
mod link;
pub mod properties;
pub mod registry;
pub mod zookeeper;

pub use access::{Access, KafkaLogin, TIMEOUT_DEFAULT, ZooKeeperLogin, parse_servers};
pub use error::Error;
