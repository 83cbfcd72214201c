//! Nodes and protocol clients for the integration tests of other crates.
//!
//! [`node`] starts nodes and ensembles in the test's process, and [`process`] runs the binary. [`kafka`] and
//! [`zookeeper`] have clients that expose every frame. Ports and directories are chosen at run time.
//! Tests cannot use the `client` crate for this, because it chooses versions, retries, and sends only valid requests.
//! Every function panics on failure, and every wait ends after [`TIMEOUT`].

pub mod kafka;
pub mod node;
pub mod process;
mod wait;
pub mod zookeeper;

pub use wait::{TIMEOUT, until, wait_until, within};
