//! Earlier states of the znode tree.
//!
//! [`Znodes`] is a copy of a tree, independent of any file format. [`Restore`] computes the writes that turn
//! the tree of a running cluster into such a copy.
mod restore;
pub mod znodes;

pub use restore::Restore;
pub use znodes::Znodes;
