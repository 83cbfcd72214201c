//! An exhaustive check of small clusters that run the real core (`quorum`), by stateright.
//!
//! [`World`] is the model: nodes with virtual disks, a network that reorders, loses and repeats, processes that die, and
//! an operator. [`Bounds`] says how much of that one run covers, [`crate::Invariant`] what must hold, [`crate::Mutant`] which bugs can be
//! planted to see that the laws catch them. The README of this crate says what a clean run proves.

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
