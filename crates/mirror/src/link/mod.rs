//! Runs a cluster link. `controller::link` has its states and znodes.
mod context;
pub mod data;
pub mod tree;

pub use context::LinkContext;
