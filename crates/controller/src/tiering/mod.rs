//! The metadata of tiered storage: which segments of each partition are in the bucket.
//!
//! `znodes` defines paths and payloads, `view` reads them, `commits` has the writes of partition leaders, `deletion`
//! those that follow the deletion of objects, `ownership` ties the cluster to one prefix, and `marks` detects copies and
//! older states of it. `backup` fences backups.
//!
//! Invariants: the segments of a partition never overlap, and the records of a committed segment never change. A view
//! that shows a leader epoch also shows every segment that earlier leaders committed.
//! Tested in `testing/sim/src/nodes/remote_history.rs`.
mod backup;
mod commits;
mod deletion;
mod marks;
mod ownership;
mod view;
pub mod znodes;

pub use commits::LeaderFence;
pub(crate) use deletion::{discard_remaining, discard_writes, mark_topic_deleted, reuse_topic_id};
pub use marks::{MarkWriter, Ownership, TAKE_OVER_ADVICE};
pub(crate) use view::RemoteItem;
pub use view::{RemoteLog, RemoteView};

use crate::admin::AdminError;
use crate::config::{ConfigError, ConfigMap, TopicConfig};
use crate::layout::LayoutError;
use crate::view::{ClusterView, OFFSETS_TOPIC, SHARE_STATE_TOPIC, is_internal_topic};
use ensemble::CoordinatorError;

/// The topics that are backed up in addition to the tree.
pub const BACKED_UP_TOPICS: [&str; 3] = ["_schemas", OFFSETS_TOPIC, SHARE_STATE_TOPIC];

/// Why a step of tiered storage failed.
#[derive(Debug, thiserror::Error)]
pub enum TieringError {
    /// The leader, the topic or the partition's remote offsets have changed. This is not a fault.
    #[error("the partition's leader or remote offsets have changed")]
    Outdated,
    /// This cluster may not write to the prefix.
    #[error("{0}")]
    NotOwner(String),
    /// A znode cannot be parsed.
    #[error(transparent)]
    InvalidZnode(#[from] LayoutError),
    /// The tree cannot be read or written.
    #[error(transparent)]
    Coordination(#[from] CoordinatorError),
    /// The broker has no session, or its view lags.
    #[error(transparent)]
    Admin(#[from] AdminError),
    /// The bucket failed.
    #[error(transparent)]
    Bucket(#[from] remote::RemoteError),
    /// The local log failed.
    #[error(transparent)]
    Log(#[from] log::LogError),
    /// The runtime is shutting down, or the znode log cannot be read.
    #[error(transparent)]
    Runtime(#[from] std::io::Error),
}

/// Whether a change of a topic's configuration disables tiering.
pub(crate) fn disables(view: &ClusterView, before: &ConfigMap, after: &ConfigMap) -> bool {
    let is_enabled =
        |overrides| TopicConfig::effective(&view.broker_config, overrides).0.remote_storage_enable;
    is_enabled(before) && !is_enabled(after)
}

/// Rejects `remote.storage.enable` for internal topics.
pub(crate) fn check_topic(view: &ClusterView, name: &str, overrides: &ConfigMap) -> Result<(), ConfigError> {
    if !overrides.contains_key("remote.storage.enable")
        || !TopicConfig::effective(&view.broker_config, overrides).0.remote_storage_enable
        || view.topic(name).is_some_and(|topic| topic.config.remote_storage_enable)
    {
        return Ok(());
    }
    if is_internal_topic(name) {
        return Err(ConfigError::Conflict(format!(
            "the internal topic {name} cannot have remote.storage.enable"
        )));
    }
    Ok(())
}
