//! The cluster level: what all nodes of a cluster can read, write and serve.
//!
//! The controller computes it for the brokers, and `member_levels` for the voters and observers.
use crate::ensemble::Ensemble;
use serde::{Deserialize, Serialize};
use std::fmt;

/// A cluster level. Each one includes those below it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(transparent)]
pub struct ClusterLevel(pub i16);

impl ClusterLevel {
    /// The first release: znodes, topics, idempotent producers and classic groups.
    pub const BASE: ClusterLevel = ClusterLevel(1);
    /// The second release: transactions; consumer, share and streams groups; ACLs, SCRAM credentials, delegation tokens and client quotas;
    /// reconfig and restore.
    pub const TRANSACTIONS: ClusterLevel = ClusterLevel(2);
    /// Version 0.2.0: eligible leader replicas. From this level on, nodes report their level.
    pub const ELIGIBLE_LEADERS: ClusterLevel = ClusterLevel(3);
    /// Version 0.2.0: node states and the balancer.
    pub const BALANCER: ClusterLevel = ClusterLevel(3);
    /// Version 0.2.0: the operations of ClickHouse Keeper.
    pub const KEEPER_EXTENSIONS: ClusterLevel = ClusterLevel(3);
    /// Version 0.2.0: tiered storage and backups to its bucket.
    pub const TIERED_STORAGE: ClusterLevel = ClusterLevel(3);
    /// Version 0.3.0: timelines, which keep restored and copied data apart from the history that it left.
    pub const TIMELINES: ClusterLevel = ClusterLevel(4);
    /// Version 0.3.0: encrypted backups.
    pub const ENCRYPTED_BACKUPS: ClusterLevel = ClusterLevel(4);
    /// Version 0.3.0: a restore can raise counters without the ADMIN permission, and can raise the ACL version.
    pub const RESTORED_COUNTERS: ClusterLevel = ClusterLevel(4);
    /// Version 0.3.0: brokers report replicas on full disks. An older leader would keep adding such a replica to the ISR.
    pub const FULL_REPLICAS: ClusterLevel = ClusterLevel(4);
    /// Version 0.3.0: cluster links. An older leader would accept writes to a linked topic.
    pub const LINKS: ClusterLevel = ClusterLevel(4);
    /// Version 0.3.0: distant followers keep several fetches in flight. An older leader would send the same records for each.
    pub const PIPELINED_FETCHES: ClusterLevel = ClusterLevel(4);
    /// Version 0.4.0: links that are verified and can be changed. An older node would drop their new fields when it changes the link.
    pub const VERIFIED_LINKS: ClusterLevel = ClusterLevel(5);
    /// Version 0.4.0: a follower uploads its last copy of a transaction whose marker is lost. An older follower would not
    /// understand the leader's request.
    pub const LOST_MARKERS: ClusterLevel = ClusterLevel(5);
    /// Version 0.4.0: a partition's state records DeleteRecords. An older node would neither apply nor remove that field.
    pub const RECORDED_DELETIONS: ClusterLevel = ClusterLevel(5);
    /// Version 0.4.0: share state records the leader epoch in which its offsets were valid. An older node would drop that field.
    pub const SHARE_OFFSETS_EPOCH: ClusterLevel = ClusterLevel(5);
    /// The highest level that this program supports.
    pub const LATEST: ClusterLevel = ClusterLevel::VERIFIED_LINKS;

    /// Checks that a cluster at this level may use a feature. `features` is a plural, such as "Transactions".
    ///
    /// # Errors
    /// The message for the client.
    pub fn require(self, required: ClusterLevel, features: &str) -> Result<(), String> {
        if self >= required {
            return Ok(());
        }
        Err(format!(
            "{features} need cluster level {required}, but the cluster is at level {self}. Finish the rolling upgrade; \
             `zoolog status` shows the version of each node."
        ))
    }
}

impl Default for ClusterLevel {
    fn default() -> ClusterLevel {
        ClusterLevel::LATEST
    }
}

impl fmt::Display for ClusterLevel {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

impl Ensemble {
    /// The lower of [`Ensemble::ensemble_level`] and, on a node with a broker, the level of the brokers. Takes the tree's read lock.
    pub fn cluster_level(&self) -> ClusterLevel {
        self.ensemble_level().min(*self.core.state.cluster_level.lock())
    }

    /// Sets the nodes that are known to support only [`ClusterLevel::BASE`]. Such a leader makes a follower a voter only on its request.
    pub fn set_legacy_nodes(&self, ids: Vec<i32>) {
        if !self.core.stopped()
            && let Err(error) = self.core.step(quorum::Event::LegacyNodes(ids))
        {
            self.core.fail(error);
        }
    }

    /// Sets the level of the brokers.
    pub fn set_cluster_level(&self, level: ClusterLevel) {
        *self.core.state.cluster_level.lock() = level;
    }
}
