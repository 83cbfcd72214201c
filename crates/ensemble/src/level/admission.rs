//! Decides by a peer's level whether it may vote, lead, fetch or forward writes.
//!
//! | this node's data | admitted peers |
//! |---|---|
//! | at the current level | those that report it |
//! | at the previous level, or none yet | all |
//! | at a lower level | those that report the current level, because the first leader raises the level to it |
//!
//! Invariant: responses are checked like requests, so a refused peer is like one behind a network partition.
//! Tested in `crates/node/tests/it/cluster_level.rs` and `compat/released/test_upgrade.py`.
use super::ClusterLevel;
use super::stored::{Stored, UNRECORDED};
use crate::core::Core;
use crate::ensemble::Ensemble;
use std::sync::atomic::Ordering::Relaxed;

/// The kind of problem while a peer is refused.
const PROBLEM: &str = "outdated_node";
/// How long that problem lasts after the last refusal.
const PROBLEM_MS: u64 = 10_000;
/// How many refused peers are reported.
const REFUSED_MAX: usize = 100;

impl Core {
    /// Reads the level from the log before the node contacts a peer. The tree is only at the last snapshot until there is a leader.
    pub(crate) fn load_level(&self) -> Result<(), String> {
        let supported = self.config.supported_level;
        let (mut stored, next) = {
            let shared = self.state.read();
            (Stored::read(&shared.tree, self.config.brokers), shared.applied_end)
        };
        // Corruption is handled when the log is applied.
        let is_complete = !self.replica.is_standalone()
            && stored.follow(&self.log, next, supported).is_ok()
            && !self.log.is_damaged()
            && self.log.end() > 0;
        let level = stored.level(supported).unwrap_or(UNRECORDED);
        if is_complete || level >= supported {
            self.levels.at_start.get_or_init(|| level);
        }
        level.check_supported(supported)
    }

    /// The level of this node's data, unless it has none yet. Takes the tree's read lock.
    fn data_level(&self) -> Option<ClusterLevel> {
        match self.order.service().is_on() || self.levels.highest.load(Relaxed) > 0 {
            true => Some(self.level_in(&self.state.read())),
            false => self.levels.at_start.get().copied(),
        }
    }

    /// Whether a quorum message with this level is accepted. Those of the previous release have none, which is 0 here.
    pub(crate) fn admits(&self, node: Option<i32>, level: i16) -> bool {
        level >= self.config.supported_level.0
            || self.admits_older(node, ClusterLevel(level).max(ClusterLevel::PREVIOUS))
    }

    /// Whether forwarded writes with this level are accepted. The previous release reports its level in them.
    pub(crate) fn admits_forwarded(&self, node: i32, level: i16) -> bool {
        level >= self.config.supported_level.0 || self.admits_older(Some(node), ClusterLevel(level))
    }

    #[cold]
    fn admits_older(&self, node: Option<i32>, level: ClusterLevel) -> bool {
        let own = self.data_level().unwrap_or(ClusterLevel::PREVIOUS);
        let required = if own == ClusterLevel::PREVIOUS { own } else { self.config.supported_level };
        if let Some(node) = node.filter(|_| level < required) {
            self.report_refusal(node, own);
        }
        level >= required
    }

    fn report_refusal(&self, node: i32, own: ClusterLevel) {
        let mut refused = self.levels.refused.lock();
        if refused.len() >= REFUSED_MAX && !refused.contains_key(&node) {
            return;
        }
        refused.insert(node, self.world.clock.monotonic_ms());
        let version = env!("CARGO_PKG_VERSION");
        let message = match own < ClusterLevel::PREVIOUS {
            true => format!(
                "node {node} runs an older version, and version {version} cannot join it at cluster level {own}. Either stop all \
                 nodes and start them with version {version}, or start this node with its former version and follow the rolling \
                 upgrade to cluster level {} first, which needs every member upgraded or removed",
                ClusterLevel::PREVIOUS
            ),
            false => format!(
                "node {node} is refused, because its version does not support cluster level {own}; start it with version {version}"
            ),
        };
        if self.world.problems.raise(PROBLEM, &node.to_string(), message.clone()) {
            tracing::warn!("{message}");
            self.levels.changed.notify_one();
        }
    }

    /// Clears the problems of the peers that are no longer refused. Returns whether any remain.
    pub(super) fn expire_refusals(&self) -> bool {
        let (mut refused, now_ms) = (self.levels.refused.lock(), self.world.clock.monotonic_ms());
        refused.retain(|node, at_ms| {
            let is_recent = now_ms.saturating_sub(*at_ms) <= PROBLEM_MS;
            if !is_recent {
                self.world.problems.clear(PROBLEM, &node.to_string());
            }
            is_recent
        });
        !refused.is_empty()
    }
}

impl Ensemble {
    /// Why this node refuses a peer, and what the operator can do, if it has recently refused one.
    pub fn refusal_of_peer(&self) -> Option<String> {
        self.core.world.problems.list().into_iter().find(|it| it.kind == PROBLEM).map(|it| it.message)
    }
}
