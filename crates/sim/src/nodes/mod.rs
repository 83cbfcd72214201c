//! Whole nodes in one thread: the real ensemble, controller, broker and door of Kafka, on a virtual clock, network and disk, from one seed.
//!
//! [`run`] plays a seed: nodes and clients under faults, then peace in which everything has to come back, then the laws. Whoever runs it
//! must do so in a process of its own whose random keys are the seed's, or the orders of hash tables differ from run to run; the binary
//! `nodes` does.
mod bit_flips;
mod bucket;
mod bucket_history;
mod clock;
mod damage;
mod disk;
mod executor;
mod kafka;
mod mutant;
mod network;
mod node;
mod operator;
pub mod panics;
mod plan;
mod process;
mod random;
mod remote_history;
mod run;
mod scenario;
mod trace;
mod writer;
mod zk;

pub use mutant::Mutant;
pub use run::{Clean, Options, StageCost, run, tour};
pub use scenario::Scenario;
