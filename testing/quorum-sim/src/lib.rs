//! Simulated clusters that run the real consensus core, `quorum`. README.md states what a passing run proves.
//!
//! [`Node`] has a simulated disk and executes the core's actions while each [`Invariant`] is checked. A
//! [`Mutant`] is an injected bug. [`model`] explores every state of small clusters, and [`clusters`]
//! simulates time.
//!
//! Production code must not depend on this crate.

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
