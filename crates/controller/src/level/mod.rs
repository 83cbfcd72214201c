//! The cluster level: the lowest level that any member supports. A feature is used only from its level on.
//!
//! `members` computes the level from the brokers' registrations and the znode `/cluster/level`; `recorder` keeps that znode up to date.
//!
//! Invariants: [`ClusterView::level`](crate::ClusterView::level) is never above the level of a member, running or not. It falls in the same
//! view that first shows the registration of an older node, so code must check it for each decision and not remember it.
//! Tested in `crates/controller/tests/brokers/levels.rs`.
mod members;
mod recorder;

pub use ensemble::ClusterLevel;
pub use members::{LevelRecord, MemberLevel, MemberLevels};

/// The version that this node reports.
pub const VERSION: &str = env!("CARGO_PKG_VERSION");
/// The version of the two releases that report neither a version nor a level.
pub const UNREPORTED_VERSION: &str = "0.1.0";
