//! Gives a copy as many replicas as its source has, as far as this cluster's size allows, and reports the copies that have fewer.
//!
//! Invariant: no replica is removed.
//! Tested in `compat/links/test_rights.py`.
use super::configs::replication_factor;
use super::{Report, Result, Round, TIMEOUT_MS};
use crate::check::optional;
use controller::link::LinkState;
use kafka_wire::messages::MetadataResponse;
use kafka_wire::messages::metadata::MetadataResponseTopic;

const FEWER_REPLICAS: &str =
    "these topics have fewer replicas than at the source; `zoolog topic set TOPIC --replicas N` adds some";
pub(super) const LOWER_MIN_ISR: &str =
    "min.insync.replicas is lower than at the source, because these topics have too few replicas here";

/// A topic's replication factor at the source. A reassignment adds replicas temporarily, so the smallest list counts.
pub(crate) fn lowest_factor(topic: &MetadataResponseTopic) -> usize {
    topic.partitions.iter().map(|it| it.replica_nodes.len()).min().unwrap_or(1)
}

/// The warnings that acknowledged records would be less durable here than at the source.
pub(super) const WEAKER_GUARANTEES: [&str; 2] = [FEWER_REPLICAS, LOWER_MIN_ISR];

impl Round<'_> {
    pub(super) async fn copy_replication_factors(&self, metadata: &MetadataResponse, report: &mut Report) {
        let (view, mut raisable) = (self.context.controller.view(), Vec::new());
        for topic in &metadata.topics {
            let name = topic.name.as_deref().unwrap_or_default();
            let copy = view.topic(name).filter(|_| self.link.links(name) && !self.link.holds(name));
            let Some(ours) = copy.map(|it| replication_factor(it)).filter(|it| *it < lowest_factor(topic))
            else {
                continue;
            };
            report.warn(FEWER_REPLICAS, name);
            raisable.extend((ours < view.brokers.len()).then(|| (name, lowest_factor(topic))));
        }
        if !raisable.is_empty()
            && matches!(self.link.state, LinkState::Following | LinkState::Forwarding)
            && let Err(error) = self.add_replicas(raisable).await
        {
            report.warn("cannot add replicas", error);
        }
    }

    async fn add_replicas(&self, topics: Vec<(&str, usize)>) -> Result<()> {
        let cluster = self.source.cluster_with(&[]).await?;
        let Some(controller) = cluster.brokers.iter().find(|it| it.id == cluster.controller) else {
            return Ok(());
        };
        let controller = self.source.at(controller.address.clone());
        let Some(moving) = optional(controller.reassignments().await)? else { return Ok(()) };
        // A reassignment can have ended since the first metadata was read.
        let names: Vec<&str> = topics.iter().map(|(name, _)| *name).collect();
        let cluster = self.source.cluster_with(&names).await?;
        for (name, factor) in topics {
            if !moving.keys().any(|(topic, _)| topic == name) {
                let factor = factor.min(super::reverse::their_replication_factor(cluster.topic(name)?));
                self.context.controller.raise_replication_factor(name, factor, TIMEOUT_MS).await?;
            }
        }
        Ok(())
    }
}
