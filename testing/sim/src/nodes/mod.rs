//! Deterministic simulation of whole nodes in one thread: the real ensemble, controller, broker and Kafka front end, on a virtual
//! clock, network and disk, from one seed.
//!
//! [`run`] runs a seed: nodes and clients under faults, then a fault-free phase in which everything must recover, then the
//! invariant checks. It must run in its own process whose random keys derive from the seed, or hash table order differs between
//! runs. The `nodes` binary does that.
mod bit_flips;
mod bucket;
mod bucket_history;
mod clock;
mod damage;
mod disk;
mod executor;
pub mod generator;
mod hosts;
mod kafka;
mod link_mutants;
pub mod marks;
mod mutant;
mod network;
mod node;
mod operator;
pub mod panics;
mod plan;
mod process;
mod random;
mod remote_history;
mod reverted_record;
mod run;
mod scenario;
mod trace;
mod writer;
mod zk;

pub use bit_flips::SelectedBit;
pub use mutant::Mutant;
pub use reverted_record::RevertedRecord;
pub use run::{Clean, Options, StageCost, run, tour};
pub use scenario::Scenario;
