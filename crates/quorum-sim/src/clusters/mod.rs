//! Clusters in which time passes: [`Cluster`] is one that a test drives, [`sweep`] runs storms over many, [`tell`] lets a text drive one.

mod clock;
mod cluster;
mod loss;
mod node_io;
mod outage;
mod random;
mod random_faults;
mod scenario;
mod seeds;
mod traffic;
mod written;

pub use cluster::Cluster;
pub use outage::{End, Outages};
pub use random::Random;
pub use scenario::tell;
pub use seeds::{Broken, Sweep, run, sweep};
pub use traffic::FaultRates;
