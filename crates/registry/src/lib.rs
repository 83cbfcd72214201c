//! A schema registry with Confluent's REST API, whose state is the topic `_schemas`.
//!
//! The logic performs no I/O: `records` parses the topic into `state`, `request` routes a request and `access` authorizes it,
//! `queries` serves it, and `changes` turns it into new records. `service` connects these to the cluster: `follower` keeps the
//! state current on every node, `leader` serves the log and executes changes, and `peers` carries requests between them.
//! `interrupted` completes a deletion after a leader change, `validation` checks produced batches, `memory` bounds parsing,
//! `oversized` reports stored schemas beyond that bound, and `audit` logs changes.
//! The `admin` crate provides HTTP and authentication.
//!
//! Invariants:
//!
//! - The state contains only committed records.
//! - Only the partition's leader writes, and only if its state includes the whole log. So an ID is assigned once.
//! - The tree records an ID before a client receives it, so that it is not assigned again if the topic is deleted.
//! - A node reports that something does not exist only after it has caught up with the current leader.
//! - Schemas are parsed on blocking threads, within reserved memory, and never under the lock of the state.
//!
//! Tested in `compat/schemas`.
mod access;
mod audit;
mod catalog;
mod changes;
mod error;
mod failover;
mod follower;
mod interrupted;
mod leader;
mod memory;
mod oversized;
mod peers;
mod queries;
mod records;
mod request;
mod service;
mod state;
#[cfg(test)]
mod tests;
mod validation;

pub use access::{Access, Client};
pub use error::{Code, Error};
pub use failover::skip_ids_of_source;
pub use memory::{BodyMemory, UNCOUNTED_BODY_BYTES};
pub use peers::is_for_registry;
pub use request::{Request, routes};
pub use service::{Cluster, Registry};

/// The topic that stores the registry.
pub const TOPIC: &str = "_schemas";

type Result<T, E = Error> = std::result::Result<T, E>;
