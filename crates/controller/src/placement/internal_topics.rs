//! Adds replicas to internal topics that were created while the cluster had fewer brokers than their configured
//! replication factor. A cluster link uses the same placement for copies that have fewer replicas than their source.
//!
//! Invariants: only a factor that the configuration sets explicitly is enforced. A reassignment by an operator,
//! including a cancellation, stays in effect until a broker registers.
//! Tested in `crates/controller/src/reconcile/tests/internal_topics.rs`.
use super::{NodeState, Rank, rack_numbers};
use crate::admin::INTERNAL_REPLICATION_KEYS;
use crate::config::ConfigValue;
use crate::view::{ClusterView, OFFSETS_TOPIC, PartitionView, TopicView};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// The schema registry's topic, which is replicated like the offsets topic.
pub(super) const SCHEMAS_TOPIC: &str = "_schemas";

/// The new replicas, by partition.
type Targets = BTreeMap<i32, Vec<i32>>;

/// The key that sets a topic's replication factor, if there is one.
pub(crate) fn replication_key(topic: &str) -> Option<&'static str> {
    let topic = if topic == SCHEMAS_TOPIC { OFFSETS_TOPIC } else { topic };
    INTERNAL_REPLICATION_KEYS.into_iter().find(|(name, _)| *name == topic).map(|(_, key)| key)
}

/// The new replicas for each topic whose factor can be raised now. `leaving` are shutting down.
pub(crate) fn raised_assignments(view: &ClusterView, leaving: &BTreeSet<i32>) -> Vec<(Arc<str>, Targets)> {
    let names = INTERNAL_REPLICATION_KEYS.into_iter().map(|(name, _)| name).chain([SCHEMAS_TOPIC]);
    let topics = names.filter_map(|name| view.topic(name));
    topics.filter_map(|topic| Some((topic.name.clone(), raise(view, leaving, topic)?))).collect()
}

fn raise(view: &ClusterView, leaving: &BTreeSet<i32>, topic: &TopicView) -> Option<Targets> {
    let key = replication_key(&topic.name).filter(|key| view.broker_config.file_value(key).is_some())?;
    let Some(ConfigValue::Short(factor)) = view.broker_config.value(key) else { return None };
    raised_to(view, leaving, topic, usize::try_from(factor).ok()?)
}

/// The new replicas of a topic's partitions, if its factor can be raised now.
pub(crate) fn raised_to(
    view: &ClusterView,
    leaving: &BTreeSet<i32>,
    topic: &TopicView,
    factor: usize,
) -> Option<Targets> {
    let reassigned_zxid = view.reassigned_zxids.get(&topic.name).copied().unwrap_or(-1);
    if topic.config.balancer_pinned
        || view.deleting.contains(&topic.name)
        || view.brokers.values().all(|broker| broker.epoch < reassigned_zxid)
    {
        return None;
    }
    // A move of the balancer is replaced, but a manual reassignment is not.
    let is_short = |it: &PartitionView| {
        it.replicas.len().saturating_sub(it.removing.len()) < factor
            && (!it.is_reassigning() || it.move_reason.is_some())
    };
    let short: Vec<(i32, &PartitionView)> =
        (0..).zip(&topic.partitions).filter(|(_, it)| is_short(it)).collect();
    // Waiting for every leader keeps the partitions in one write, after which none is due until a broker registers.
    if short.is_empty() || short.iter().any(|(_, it)| !view.brokers.contains_key(&it.leader)) {
        return None;
    }
    let is_available = |id: &i32| !leaving.contains(id) && view.node_state(*id) != NodeState::Draining;
    let available: Vec<i32> = view.brokers.keys().copied().filter(is_available).collect();
    (available.len() >= factor).then(|| add_replicas(view, topic, &short, &available, factor))
}

/// Appends replicas, so that the preferred leaders stay.
fn add_replicas(
    view: &ClusterView,
    topic: &TopicView,
    partitions: &[(i32, &PartitionView)],
    available: &[i32],
    factor: usize,
) -> Targets {
    let ids = view.broker_ids();
    let racks = rack_numbers(view, &ids);
    let rack = |id: &i32| ids.binary_search(id).ok().map(|index| racks[index]);
    let mut counts = BTreeMap::<i32, u32>::new();
    for id in topic.partitions.iter().flat_map(PartitionView::target_replicas) {
        *counts.entry(id).or_default() += 1;
    }
    let mut targets = BTreeMap::new();
    for (index, partition) in partitions {
        let mut replicas = partition.target_replicas();
        for _ in replicas.len()..factor {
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
