//! Exhaustive model checking, with stateright, of small clusters that run the real core (`quorum`).
//!
//! [`World`] is the model: nodes with virtual disks, a network that reorders, loses and duplicates messages, crashing processes,
//! and an operator. [`Bounds`] limits what one run covers. [`crate::Invariant`] lists what must hold, and [`crate::Mutant`] the
//! bugs that can be planted to check that the invariants catch them. This crate's README explains what a clean run proves.

mod audit;
mod bounds;
mod clock;
mod converted;
mod network;
mod node_step;
mod plan;
mod run;
mod shared;
mod state;
mod world;

pub use bounds::{Begin, Bounds, Change, PreVotes};
pub use clock::Span;
pub use network::{Network, Packet};
pub use plan::{caught_by, full, large, slice};
pub use run::{Outcome, Search, search};
pub use shared::Shared;
pub use state::{FaultBudget, State, Step, Transition, Waiting};
pub use world::World;
