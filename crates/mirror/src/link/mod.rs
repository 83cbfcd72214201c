//! Runs a cluster link. `controller::link` has its states and znodes.
//!
//! - `service` is the entry point on every node, and `status` combines the nodes' reports.
//! - `driver` changes the state. It uses `check` before a start and `direct` before a promotion.
//! - `data` copies records, `sync` copies metadata, and `tree` copies znodes.
pub mod check;
mod context;
pub mod data;
pub mod direct;
mod driver;
mod problems;
mod service;
mod status;
pub mod sync;
pub mod tree;

pub use context::LinkContext;
pub use service::LinkRuntime;
