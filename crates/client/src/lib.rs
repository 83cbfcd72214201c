//! A small Kafka client and a small ZooKeeper client over our own codecs. They speak to any server of these protocols, Apache's too.
//!
//! [`Access`] says how a server is entered: TLS, a login, and how long to wait. [`kafka::Kafka`] and [`zookeeper::ZooKeeper`] are the two
//! clients. Invariants: nothing runs in the background; every wait ends; every call can be dropped halfway; an [`Error`] is a sentence for people.
mod access;
mod error;
pub mod kafka;
mod link;
pub mod zookeeper;

pub use access::{Access, KafkaLogin, TIMEOUT_DEFAULT, ZooKeeperLogin, parse_servers};
pub use error::Error;
