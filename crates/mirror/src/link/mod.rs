//! Runs a cluster link. `controller::link` has its states and znodes.
pub mod check;
mod context;
pub mod data;
pub mod tree;
pub mod direct;

pub use context::LinkContext;
