//! Clusters in which time passes: [`Cluster`] is one that a test drives, [`sweep`] runs storms over many, [`tell`] lets a text drive one.

mod clock;
mod cluster;
mod loss;
mod outage;
mod place;
mod random;
mod seeds;
mod storm;
mod story;
mod traffic;
mod written;

pub use cluster::Cluster;
pub use outage::{End, Outages};
pub use random::Random;
pub use seeds::{Broken, Sweep, run, sweep};
pub use story::tell;
pub use traffic::Weather;
