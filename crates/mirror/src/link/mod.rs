//! Runs a cluster link. `controller::link` has its states and znodes.
mod context;
pub mod data;

pub use context::LinkContext;
