//! Gives the partitions of this node the view's state of tiered storage. Partitions that never used it get none.
use super::Partitions;
use crate::partition::Partition;
use crate::tiering::Tier;
use controller::view::{ClusterView, is_internal_topic};
use std::sync::Arc;

impl Partitions {
    /// The replicas that use or have used tiered storage.
    pub(crate) fn tiered(&self) -> Vec<(Arc<Partition>, Arc<Tier>)> {
        let replicas = self.replicas();
        replicas
            .iter()
            .filter_map(|it| it.partition.tier().map(|tier| (it.partition.clone(), tier.clone())))
            .collect()
    }

    /// Must be called before a partition is served, and before it gets a new role or `remote.storage.enable`.
    pub(super) fn update_tier(&self, partition: &Arc<Partition>, view: &ClusterView, is_enabled: bool) {
        if let Some(tiering) = &self.tiering
            && (is_enabled
                || partition.tier().is_some()
                || view.remote.logs.get(&partition.id()).is_some()
                || partition.log().uploaded_end().is_some())
            && !is_internal_topic(partition.topic())
        {
            partition.follow_remote(tiering, view);
        }
    }

    /// Updates the partitions whose remote segments differ between two views.
    pub(super) fn update_changed_tiers(&self, view: &ClusterView, before: &ClusterView) {
        if Arc::ptr_eq(&view.remote, &before.remote) {
            return;
        }
        let (now, earlier) = (&view.remote.logs, &before.remote.logs);
        let removed = earlier.unshared(now).into_iter().filter(|log| now.get(&log.partition).is_none());
        for id in now.unshared(earlier).into_iter().chain(removed).map(|log| log.partition) {
            if let Some(partition) =
                view.topic_names.get(&id.topic_id).and_then(|topic| self.get(topic, id.index))
            {
                self.update_tier(&partition, view, false);
            }
        }
    }
}
