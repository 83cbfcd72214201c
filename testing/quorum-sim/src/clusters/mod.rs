//! Simulated clusters with virtual time. A test drives a [`Cluster`] directly, [`sweep`] runs randomized faults over many seeds,
//! and [`run_scenario`] runs a scripted scenario.

mod clock;
mod cluster;
mod loss;
mod node_io;
mod outage;
mod random;
mod random_faults;
mod scenario;
mod seeds;
mod tolerance;
mod traffic;
mod written;

pub use cluster::Cluster;
pub use outage::{End, Outages};
pub use random::Random;
pub use scenario::run_scenario;
pub use seeds::{Broken, Sweep, run, sweep};
pub use traffic::FaultRates;
