//! The tests of the crate `net` from the outside, in one binary.
mod certificates;
mod chains;
mod tcp;
mod tls;
