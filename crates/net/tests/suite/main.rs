//! The tests of the crate `net` from the outside, in one binary.
mod certificates;
mod chains;
mod java_chains;
mod tcp;
mod tls;
