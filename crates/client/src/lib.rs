//! Small Kafka and ZooKeeper clients that work with any server of these protocols.
//!
//! [`Access`] holds the connection settings: TLS, credentials and the timeout. [`kafka::Kafka`] and
//! [`zookeeper::ZooKeeper`] are the clients. [`http`] sends single requests to schema registries and OAuth services.
//!
//! Invariants: only the connections of a cluster link and the renewal of OAuth tokens run in the background, every wait has a timeout, every
//! call can be cancelled, and an [`Error`] is a readable sentence.
mod access;
pub mod admin_server;
mod error;
mod failover;
mod framed;
pub mod http;
pub mod kafka;
pub mod names;
mod oauth;
pub mod properties;
pub mod registry;
pub mod zookeeper;

pub use access::{Access, KafkaLogin, TIMEOUT_DEFAULT, ZooKeeperLogin, parse_servers};
pub use error::Error;

/// Why Apache's servers cannot execute a request that only Zoolog has.
const REQUIRES_ZOOLOG: &str = "this command requires Zoolog on the server";
