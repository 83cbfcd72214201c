//! Adds replicas as the cluster grows: to internal topics, which follow their broker keys, and to topics whose assignment has a
//! target replication factor. A cluster link uses the same placement for copies that have fewer replicas than their source.
//!
//! Invariants: no replica is removed, and preferred leaders stay. A factor that an operator has lowered stays, except that a
//! key which is set is enforced again when a broker registers.
//! Tested in `crates/controller/src/reconcile/tests/growth.rs`.
use super::{NodeState, Rank, rack_numbers};
use crate::admin::INTERNAL_REPLICATION_KEYS;
use crate::config::ConfigValue;
use crate::view::{ClusterView, OFFSETS_TOPIC, PartitionView, SCHEMAS_TOPIC, TopicView};
use std::collections::{BTreeMap, BTreeSet};

/// The key of the replication factor of new topics.
const DEFAULT_FACTOR_KEY: &str = "default.replication.factor";

/// The new replicas, by partition.
type Targets = BTreeMap<i32, Vec<i32>>;

/// The key that sets a topic's replication factor, if there is one.
pub(crate) fn replication_key(topic: &str) -> Option<&'static str> {
    // The schema registry's topic is replicated like the offsets topic.
    let topic = if topic == SCHEMAS_TOPIC { OFFSETS_TOPIC } else { topic };
    INTERNAL_REPLICATION_KEYS.into_iter().find(|(name, _)| *name == topic).map(|(_, key)| key)
}

impl ClusterView {
    /// The number of known brokers that are not draining, whether or not they are running.
    pub fn usable_brokers(&self) -> usize {
        let is_usable = |id: &i32| self.knows_broker(*id) && self.node_state(*id) != NodeState::Draining;
        self.broker_ids().into_iter().filter(is_usable).count()
    }

    /// The replication factor of a new topic that requests none. A configured value is not limited by the cluster's size.
    pub fn default_replication_factor(&self) -> i16 {
        let factor = i16::try_from(self.broker_config.topics.replication_factor).unwrap_or(i16::MAX);
        match self.broker_config.is_set(DEFAULT_FACTOR_KEY) {
            true => factor,
            false => factor.min(i16::try_from(self.usable_brokers().max(1)).unwrap_or(i16::MAX)),
        }
    }
}

/// The new replicas of a topic's partitions, if it is below the factor that it is to reach and can be raised now. `leaving` are
/// shutting down.
pub(crate) fn raised(view: &ClusterView, leaving: &BTreeSet<i32>, topic: &TopicView) -> Option<Targets> {
    let target = view.target_factors.get(&topic.name).copied();
    let factor = match replication_key(&topic.name) {
        Some(key) => {
            let Some(ConfigValue::Short(factor)) = view.broker_config.value(key) else { return None };
            match view.broker_config.is_set(key) {
                true if is_recently_reassigned(view, &topic.name) => return None,
                true => usize::try_from(factor).ok()?,
                false => target.or(usize::try_from(factor).ok())?,
            }
        }
        None => target?,
    };
    raised_to(view, leaving, topic, factor)
}

/// Whether the assignment of an internal topic has changed since a broker last registered.
pub(crate) fn is_recently_reassigned(view: &ClusterView, topic: &str) -> bool {
    view.reassigned_zxids.get(topic).is_some_and(|zxid| view.brokers.values().all(|it| it.epoch < *zxid))
}

/// The new replicas of a topic's partitions, if any can get closer to this factor now.
pub(crate) fn raised_to(
    view: &ClusterView,
    leaving: &BTreeSet<i32>,
    topic: &TopicView,
    factor: usize,
) -> Option<Targets> {
    if topic.config.balancer_pinned
        || &*topic.name == ensemble::ZNODES_TOPIC
        || view.deleting.contains(&topic.name)
    {
        return None;
    }
    let is_draining = |id: &i32| view.node_state(*id) == NodeState::Draining;
    let is_available = |id: &i32| !leaving.contains(id) && !is_draining(id);
    let available: Vec<i32> = view.brokers.keys().copied().filter(is_available).collect();
    let mut short = Vec::new();
    for (index, partition) in (0..).zip(&topic.partitions) {
        let present = partition.replicas.len().saturating_sub(partition.removing.len());
        // A move of the balancer is replaced, but a manual one is not.
        if present >= factor || !(partition.removing.is_empty() || partition.move_reason.is_some()) {
            continue;
        }
        let replicas = partition.target_replicas();
        let unused = available.iter().filter(|id| !replicas.contains(id)).count();
        // Each replica on a draining broker needs an unused broker to move to.
        let reachable = factor.min(unused + replicas.iter().filter(|id| !is_draining(id)).count());
        short.extend((present < reachable).then_some((index, partition, reachable)));
    }
    // Waiting for every leader keeps the partitions in one write, after which none is due until a broker registers.
    let is_due = !short.is_empty() && short.iter().all(|(_, it, _)| view.brokers.contains_key(&it.leader));
    is_due.then(|| add_replicas(view, topic, &short, &available))
}

/// Appends replicas to each partition, up to the factor that is listed with it.
fn add_replicas(
    view: &ClusterView,
    topic: &TopicView,
    partitions: &[(i32, &PartitionView, usize)],
    available: &[i32],
) -> Targets {
    let ids = view.broker_ids();
    let racks = rack_numbers(view, &ids);
    let rack = |id: &i32| ids.binary_search(id).ok().map(|index| racks[index]);
    let mut counts = BTreeMap::<i32, u32>::new();
    for id in topic.partitions.iter().flat_map(PartitionView::target_replicas) {
        *counts.entry(id).or_default() += 1;
    }
    let mut targets = BTreeMap::new();
    for (index, partition, factor) in partitions {
        let mut replicas = partition.target_replicas();
        for _ in replicas.len()..*factor {
            let unused = available.iter().copied().filter(|id| !replicas.contains(id));
            let Some(best) = unused.min_by_key(|id| Rank {
                shares_rack: replicas.iter().any(|other| rack(other) == rack(id)),
                is_disk_full: view.brokers.get(id).is_some_and(|broker| !broker.full.is_empty()),
                topic_replicas: counts.get(id).copied().unwrap_or(0),
                total_replicas: view.placement.load(*id).replicas,
            }) else {
                break;
            };
            *counts.entry(best).or_default() += 1;
            replicas.push(best);
        }
        targets.insert(*index, replicas);
    }
    targets
}
