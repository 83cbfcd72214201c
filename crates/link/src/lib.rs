//! Runs a cluster link. `controller::link` has its states and znodes.
//!
//! - `service` is the entry point on every node, and `status` combines the nodes' reports.
//! - `driver` changes the state. It uses `check` before a start and `direct` before a promotion.
//! - `data` copies records, `sync` copies metadata, and `tree` copies znodes.
//! - `schemas` forwards changes of the schema registry, and `compaction` limits the followers' compaction during a write-back.
pub mod check;
mod compaction;
mod context;
pub mod data;
pub mod direct;
mod driver;
pub mod error_code;
mod problems;
pub mod schemas;
mod service;
mod status;
pub mod sync;
pub mod tree;

pub use context::LinkContext;
pub use service::LinkRuntime;
