//! Keeps the znode `/cluster/level` up to date, logs changes of the level, and rejects a node that is too old for its cluster.
//!
//! Every node does this, not only the controller, which may run a release that knows no levels.
//!
//! Invariant: the znode is written by compare-and-set, and only if no broker has registered since the view that it was computed from.
//! Tested in `crates/controller/tests/brokers/levels.rs`.
use super::{ClusterLevel, LevelRecord, MemberLevel, VERSION};
use crate::controller::{Controller, Shared};
use crate::layout::{self, BROKER_IDS, CLUSTER_LEVEL};
use crate::reconcile::create;
use crate::registration::create_if_absent;
use crate::view::ClusterView;
use ensemble::{Coordinator, CoordinatorError, Write};
use std::collections::BTreeMap;
use std::time::Duration;

/// The pause before a write that failed is tried again, or the voters are read again, unless a new view arrives first.
const RETRY: Duration = Duration::from_millis(200);

impl Controller {
    /// Reports the level that the ApiVersions response of one of [`ClusterView::unprobed_brokers`] showed.
    pub fn report_probed_level(&self, id: i32, epoch: i64, level: ClusterLevel) {
        let view = self.view();
        self.shared.probed.send_modify(|probed| {
            probed.retain(|id, _| view.brokers.contains_key(id));
            probed.insert(id, MemberLevel::unreported(level, Some(epoch)));
        });
    }
}

impl Shared {
    /// Runs before the broker registers. The first broker of a new cluster records its own level. A node whose level is below the recorded
    /// one reports that as its failure and does not return.
    pub(crate) async fn check_level(&self, coordinator: &dyn Coordinator) -> Result<(), CoordinatorError> {
        let supported = self.options.supported_level;
        if coordinator.get(&layout::topic_path(ensemble::ZNODES_TOPIC)).await?.is_none() {
            let own = MemberLevel { level: supported, version: VERSION.to_owned(), probed_epoch: None };
            let nodes = BTreeMap::from([(self.options.config.node_id, own)]);
            let record = LevelRecord { version: 1, level: supported, nodes };
            create_if_absent(coordinator, CLUSTER_LEVEL, Some(layout::encode(&record))).await?;
        }
        // The releases below this level make no such check, and neither does a node that stands in for one in a test.
        if supported < ClusterLevel::ELIGIBLE_LEADERS {
            return Ok(());
        }
        let data = coordinator.get(CLUSTER_LEVEL).await?.and_then(|(data, _)| data).unwrap_or_default();
        match layout::decode::<LevelRecord>("cluster level", CLUSTER_LEVEL, &data) {
            Ok(LevelRecord { level, .. }) if level > supported => {
                let reason = format!(
                    "the cluster is at level {level}, but this node (version {VERSION}) supports only level {supported}; \
                     start it with the version that the other nodes run"
                );
                tracing::error!("{reason}");
                self.failure.send_replace(Some(reason));
                std::future::pending().await
            }
            // An invalid record is reported when the tree is read, and then rewritten.
            _ => Ok(()),
        }
    }

    /// Follows the views until it is dropped.
    pub(crate) async fn record_levels(&self) {
        let (mut views, mut probes) = (self.view.subscribe(), self.probed.subscribe());
        let (mut logged, mut logged_voters) = (None, Vec::new());
        loop {
            let view = views.borrow_and_update().clone();
            let wanted = view.wanted_record(&probes.borrow_and_update());
            let must_retry = match wanted {
                Some(wanted) if Some(&wanted) != view.members.record.as_ref() => {
                    !self.update_record(&view, wanted, &mut logged_voters).await.unwrap_or_else(|error| {
                        tracing::debug!(%error, "the cluster level was not recorded");
                        false
                    })
                }
                _ => false,
            };
            if view.members.record.is_some() && logged != Some(view.level) {
                log_level(&view, logged.replace(view.level));
            }
            drop(view);
            // Both senders live in `self`, so waiting can't fail.
            tokio::select! {
                _ = views.changed() => {}
                _ = probes.changed() => {}
                () = tokio::time::sleep(RETRY), if must_retry => {}
            }
        }
    }

    /// Writes the record, but keeps the recorded level while there are [`outdated_voters`]. Returns false in that case, because neither
    /// the removal of a voter nor the upgrade of one without a broker produces a new view.
    async fn update_record(
        &self,
        view: &ClusterView,
        mut wanted: LevelRecord,
        logged_voters: &mut Vec<i32>,
    ) -> Result<bool, CoordinatorError> {
        let coordinator = self.coordinator.load_full().ok_or(CoordinatorError::ConnectionLost)?;
        let coordinator: &dyn Coordinator = &**coordinator;
        let (recorded, mut voters) = (view.members.record.as_ref(), Vec::new());
        if let Some(level) = recorded.map(|record| record.level).filter(|level| *level < wanted.level) {
            voters = outdated_voters(coordinator, view, wanted.level).await?;
            if !voters.is_empty() {
                wanted.level = level;
                if voters != *logged_voters {
                    log_awaited_nodes(level, &voters);
                }
            }
        }
        *logged_voters = voters;
        if Some(&wanted) != recorded {
            write_record(coordinator, view, &wanted).await?;
        }
        Ok(logged_voters.is_empty())
    }
}

/// The voters that have run a broker and have not shown that they support `level`, but that the view does not list as members. That
/// happens if the node state of a drained broker is deleted while it is down, as `zoolog node resume` does up to version 0.3.0.
async fn outdated_voters(
    coordinator: &dyn Coordinator,
    view: &ClusterView,
    level: ClusterLevel,
) -> Result<Vec<i32>, CoordinatorError> {
    let mut voters = Vec::new();
    for id in coordinator.voters_below(level) {
        if !view.knows_broker(id) && coordinator.get(&layout::incarnation_path(id)).await?.is_some() {
            voters.push(id);
        }
    }
    Ok(voters)
}

async fn write_record(
    coordinator: &dyn Coordinator,
    view: &ClusterView,
    record: &LevelRecord,
) -> Result<(), CoordinatorError> {
    let (path, data) = (CLUSTER_LEVEL.to_owned(), Some(layout::encode(record)));
    let write = match view.members.znode_version {
        Some(version) => Write::Set { path, data, version },
        None => create(path, data),
    };
    let unchanged = Write::Check { path: BROKER_IDS.to_owned(), version: view.registrations };
    coordinator.multi(vec![unchanged, write]).await?;
    Ok(())
}

fn log_level(view: &ClusterView, before: Option<ClusterLevel>) {
    let level = view.level;
    let members = view.member_levels();
    let lowest: Vec<i32> = members.iter().filter(|(_, it)| it.level <= level).map(|(id, _)| *id).collect();
    match before {
        Some(before) if level < before => tracing::warn!(
            "the cluster level fell from {before} to {level} because the nodes {lowest:?} run an older version; the features of higher \
             levels are disabled until these nodes are upgraded or unregistered"
        ),
        _ if !lowest.is_empty() && lowest.len() < members.len() => log_awaited_nodes(level, &lowest),
        _ => tracing::info!("the cluster level is {level}"),
    }
}

fn log_awaited_nodes(level: ClusterLevel, nodes: &[i32]) {
    tracing::info!(
        "the cluster level is {level}; it rises once the nodes {nodes:?} have started with a newer version. If one of them will not \
         return, run `zoolog node remove ID`"
    );
}
