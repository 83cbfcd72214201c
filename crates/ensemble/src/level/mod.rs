//! The cluster level: the formats that all nodes of a cluster can read and write.
//!
//! A release supports its own level and the previous one. `stored` reads the level from a tree or a log, `recorder` raises it on the
//! quorum leader, and `admission` keeps older nodes out of the quorum.
//!
//! Invariant: once a node has caught up with a leader, its level never falls. Tested in `crates/node/tests/it/cluster_level.rs`.
mod admission;
mod recorder;
mod stored;

pub(crate) use recorder::record_levels;
pub use stored::{Brokers, FindBrokers, LEVELS_ZNODE};

use crate::core::Core;
use crate::ensemble::Ensemble;
use crate::state::Shared;
use base::Mutex;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::fmt;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicI16, Ordering::Relaxed};
use stored::Stored;
use tokio::sync::Notify;

/// A cluster level. Each one includes those below it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(transparent)]
pub struct ClusterLevel(pub i16);

const _: () =
    assert!(ClusterLevel::PREVIOUS.0 + 1 == ClusterLevel::CURRENT.0, "a release supports two levels");

impl ClusterLevel {
    /// The level of this release. Its formats may be written only if `level >= ClusterLevel::CURRENT`.
    pub const CURRENT: ClusterLevel = ClusterLevel(6);
    /// The level of the previous release, which is the lowest one at which a node serves clients.
    pub const PREVIOUS: ClusterLevel = ClusterLevel(5);

    /// Checks that a node that supports `supported` may run in a cluster at this level.
    ///
    /// # Errors
    /// The message for the operator.
    pub fn check_supported(self, supported: ClusterLevel) -> Result<(), String> {
        if self <= supported {
            return Ok(());
        }
        Err(format!(
            "the cluster is at level {self}, but this node (version {}) supports only level {supported}; start it with the \
             version that the other nodes run",
            env!("CARGO_PKG_VERSION")
        ))
    }
}

impl Default for ClusterLevel {
    fn default() -> ClusterLevel {
        ClusterLevel::CURRENT
    }
}

impl fmt::Display for ClusterLevel {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

/// What a node knows about the levels of its cluster and its peers.
#[derive(Default)]
pub(crate) struct Levels {
    /// The level at the end of the log when the node started, unless the log was empty or incomplete.
    at_start: OnceLock<ClusterLevel>,
    /// The highest level since the node first caught up with a leader, or 0.
    highest: AtomicI16,
    /// What the other nodes have reported to this one while it led.
    reports: Mutex<BTreeMap<i32, recorder::Report>>,
    /// The nodes that were refused, with the monotonic time of the last refusal.
    refused: Mutex<BTreeMap<i32, u64>>,
    /// Wakes the recorder.
    changed: Notify,
}

impl Core {
    /// The level in the tree. A node that has no other members and no level of an earlier start has its own.
    fn level_in(&self, shared: &Shared) -> ClusterLevel {
        let (stored, supported) =
            (Stored::read(&shared.tree, self.config.brokers), self.config.supported_level);
        let is_alone = self.replica.is_standalone() || voters(shared).eq([self.config.node_id]);
        let level = stored.level(supported).unwrap_or(if is_alone { supported } else { stored::UNRECORDED });
        // While the node replays its log, the tree passes through earlier levels.
        if self.order.service().is_on() {
            self.levels.highest.fetch_max(level.0, Relaxed);
        }
        level.max(ClusterLevel(self.levels.highest.load(Relaxed)))
    }
}

impl Ensemble {
    /// The cluster level. Takes the tree's read lock.
    pub fn cluster_level(&self) -> ClusterLevel {
        self.core.level_in(&self.core.state.read())
    }

    /// Waits until the cluster has a level at which this node can serve clients.
    pub async fn until_level_is_supported(&self) {
        let mut applied = self.core.state.subscribe();
        // The sender lives in `core`, so waiting cannot fail.
        while self.cluster_level() < ClusterLevel::PREVIOUS && applied.changed().await.is_ok() {}
    }
}

fn voters(shared: &Shared) -> impl Iterator<Item = i32> {
    shared.voters.iter().flat_map(|(_, voters)| voters.iter()).map(|voter| voter.replica.id)
}
