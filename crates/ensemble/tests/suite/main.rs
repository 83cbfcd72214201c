//! The integration tests of the `ensemble` crate, in one binary.
mod cluster;
mod crowd;
mod damage;
mod faults;
mod link;
mod members;
mod network;
mod new_disks;
mod node;
mod seen;
mod snapshots;
mod survivor;
mod timelines;
mod view;
