//! The integration tests of the `net` crate, in one binary.
mod certificates;
mod chains;
mod java_chains;
mod tcp;
mod tls;
