//! The brokers' part in the cluster level: the version that each one reports, and the first `/cluster/level`.
//!
//! The quorum leader decides the level, and updates that znode with it.
use crate::controller::Shared;
use crate::layout::{BrokerRegistration, CLUSTER_LEVEL};
use crate::registration::create_if_absent;
use crate::view::ClusterView;
use ensemble::{Coordinator, CoordinatorError};
use std::collections::BTreeMap;

pub use ensemble::ClusterLevel;

/// The version that this node reports.
pub const VERSION: &str = env!("CARGO_PKG_VERSION");

/// What a broker supports.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MemberLevel {
    /// The highest level.
    pub level: ClusterLevel,
    /// The version of its program.
    pub version: String,
}

impl MemberLevel {
    /// What a registration reports.
    pub(crate) fn reported(registration: &BrokerRegistration) -> Option<MemberLevel> {
        Some(MemberLevel {
            level: registration.supported_level?,
            version: registration.software_version.clone()?,
        })
    }
}

impl ClusterView {
    /// The level and version of each known broker. One whose registration this node has not seen has the cluster's level.
    pub fn member_levels(&self) -> BTreeMap<i32, MemberLevel> {
        let unknown = || MemberLevel { level: self.level, version: "unknown".to_owned() };
        let ids = self.broker_ids().into_iter().filter(|id| self.knows_broker(*id));
        ids.map(|id| (id, self.members.get(&id).cloned().unwrap_or_else(unknown))).collect()
    }
}

impl Shared {
    /// Runs before the broker registers. The first broker creates `/cluster/level`. A node whose level is below the one in that znode
    /// reports that as its failure and does not return.
    pub(crate) async fn check_level(&self, coordinator: &dyn Coordinator) -> Result<(), CoordinatorError> {
        create_if_absent(coordinator, CLUSTER_LEVEL, Some(coordinator.cluster_level().encode_copy())).await?;
        let data = coordinator.get(CLUSTER_LEVEL).await?.and_then(|(data, _)| data).unwrap_or_default();
        // The quorum leader replaces invalid data.
        let checked =
            ClusterLevel::decode_copy(&data).map(|it| it.check_supported(self.options.supported_level));
        if let Some(Err(reason)) = checked {
            tracing::error!("{reason}");
            self.failure.send_replace(Some(reason));
            return std::future::pending().await;
        }
        Ok(())
    }
}
