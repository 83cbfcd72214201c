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
        let mut logged = None;
        loop {
            let view = views.borrow_and_update().clone();
            let voters = self.coordinator.load_full().map(|it| it.voter_ids());
            let (has_session, voters) = (voters.is_some(), voters.unwrap_or_default());
            let wanted = view.wanted_record(&probes.borrow_and_update(), &voters);
            let must_retry = match wanted {
                Some(wanted) if Some(&wanted) != view.members.record.as_ref() => {
                    !(has_session && self.write_record(&view, &wanted).await)
                }
                // The removal of a voter produces no new view.
                _ => voters.iter().any(|id| view.is_drained(*id) && !view.brokers.contains_key(id)),
            };
            if view.members.record.is_some() && logged != Some(view.level) {
                log_level(&view, &voters, logged.replace(view.level));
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

    /// Whether the record was written.
    async fn write_record(&self, view: &ClusterView, record: &LevelRecord) -> bool {
        let Some(coordinator) = self.coordinator.load_full() else { return false };
        let (path, data) = (CLUSTER_LEVEL.to_owned(), Some(layout::encode(record)));
        let write = match view.members.znode_version {
            Some(version) => Write::Set { path, data, version },
            None => create(path, data),
        };
        let unchanged = Write::Check { path: BROKER_IDS.to_owned(), version: view.registrations };
        let written = coordinator.multi(vec![unchanged, write]).await;
        written.inspect_err(|error| tracing::debug!(%error, "the cluster level was not recorded")).is_ok()
    }
}

fn log_level(view: &ClusterView, voters: &[i32], before: Option<ClusterLevel>) {
    let level = view.level;
    let members = view.member_levels_with(&BTreeMap::new(), voters.iter().copied());
    let lowest: Vec<i32> = members.iter().filter(|(_, it)| it.level <= level).map(|(id, _)| *id).collect();
    match before {
        Some(before) if level < before => tracing::warn!(
            "the cluster level fell from {before} to {level} because the nodes {lowest:?} run an older version; the features of higher \
             levels are disabled until these nodes are upgraded or unregistered"
        ),
        _ if members.values().any(|member| member.level > level) => tracing::info!(
            "the cluster level is {level}; it rises once the nodes {lowest:?} are upgraded or unregistered"
        ),
        _ => tracing::info!("the cluster level is {level}"),
    }
}
