//! Runs a cluster link. `controller::link` has its states and znodes.
//!
//! - `service` is the entry point on every node, and `status` combines the nodes' reports.
//! - `transition` decides each change of state, and `driver` performs its actions. That uses `check` before a start and `direct`
//!   before a promotion. `advice` names the commands that lead out of each state.
//! - `data` copies records, `sync` copies metadata, and `tree` copies znodes.
//! - `groups` collects the evidence about offsets for a failover, and `local_groups` moves this cluster's own groups.
//! - `follower` reads, compares and fetches from the source, also for imports. `verify` compares the two clusters.
//! - `missing_topics` tracks the source's topics and partitions that this cluster lacks.

//! - `mirror_compaction` keeps a copy from compacting records that the source's current settings keep.
//! - `schemas` forwards changes of the schema registry, and `compaction` limits the followers' compaction during a write-back.
mod advice;
pub mod check;
mod compaction;
mod context;
pub mod data;
pub mod direct;
mod driver;
pub mod error_code;
pub mod follower;
mod groups;

mod local_groups;
mod mirror_compaction;
mod missing_topics;
mod problems;
pub mod schemas;
mod service;
mod status;
pub mod sync;
mod transition;
pub mod tree;
mod verify;

pub use context::LinkContext;
pub use service::LinkRuntime;
