//! Runs a cluster link. `controller::link` has its states and znodes.
pub mod check;
mod context;
pub mod data;
pub mod direct;
pub mod sync;
pub mod tree;

pub use context::LinkContext;
