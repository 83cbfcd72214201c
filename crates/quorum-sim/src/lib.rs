//! Virtual clusters that run the real consensus core, `quorum`. README.md says what a clean run shows and what it doesn't.
//!
//! [`Node`] is a node with a virtual disk; its shell carries out what the core asks for, under the [`Invariant`]s, and a [`Mutant`] is a bug
//! planted between the two. Two worlds drive it: [`model`] visits every state of small clusters, in [`clusters`] time passes.
//!
//! Nothing that runs in production may depend on this crate.

pub mod clusters;
mod coverage;
mod invariants;
mod log;
pub mod model;
mod mutant;
mod node;
mod shell;

pub use coverage::{Coverage, CoveragePoint};
pub use invariants::{History, Invariant, Violation};
pub use log::{Entry, Payload, VirtualLog};
pub use mutant::Mutant;
pub use node::{Disk, Node, config, replica, voter};
