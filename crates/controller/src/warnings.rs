//! Conditions of the cluster that need an operator. The controller logs each when it arises, and repeats it while it lasts.
use crate::admin::INTERNAL_REPLICATION_KEYS;
use crate::config::ConfigValue;
use crate::recovery::{Obstacle, Recovery};
use crate::view::ClusterView;
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::time::Instant;

/// How often the controller checks.
const CHECK_INTERVAL: Duration = Duration::from_secs(10);
/// How often an unchanged warning is logged again.
const REPEAT_INTERVAL: Duration = Duration::from_secs(600);

/// The warnings that were logged, and when to check again.
pub(crate) struct Warnings {
    logged: BTreeMap<String, Instant>,
    pub(crate) next_check: Instant,
}

impl Warnings {
    pub(crate) fn new() -> Warnings {
        Warnings { logged: BTreeMap::new(), next_check: Instant::now() + CHECK_INTERVAL }
    }

    /// Logs the warnings that are new or due again.
    pub(crate) fn check(&mut self, view: &ClusterView) {
        let now = Instant::now();
        self.next_check = now + CHECK_INTERVAL;
        let mut earlier = std::mem::take(&mut self.logged);
        for warning in warnings(view) {
            let logged_at = earlier.remove(&warning).filter(|at| now < *at + REPEAT_INTERVAL);
            if logged_at.is_none() {
                tracing::warn!("{warning}");
            }
            self.logged.insert(warning, logged_at.unwrap_or(now));
        }
    }
}

/// Everything that needs an operator in this view.
pub(crate) fn warnings(view: &ClusterView) -> Vec<String> {
    blocked_elections(view).chain(under_replicated_internal_topics(view)).collect()
}

fn blocked_elections(view: &ClusterView) -> impl Iterator<Item = String> {
    let mut by_cause: BTreeMap<String, (usize, String)> = BTreeMap::new();
    for topic in view.topics.values() {
        let waiting =
            (0..).zip(&topic.partitions).filter(|(_, partition)| partition.evidence.awaits_reports());
        for (index, partition) in waiting {
            let cause = match Recovery::new(view, partition).choose() {
                Err(Obstacle::Brokers(ids)) => format!(
                    "brokers {ids:?} are down and may hold acknowledged records that the running replicas lack. Start these brokers"
                ),
                Err(Obstacle::Logs(ids)) => format!(
                    "brokers {ids:?} had all acknowledged records and cannot open their logs. Restore their log directories and restart them"
                ),
                Ok(_) | Err(Obstacle::Reports(_)) => continue,
            };
            by_cause.entry(cause).or_insert_with(|| (0, format!("{}-{index}", topic.name))).0 += 1;
        }
    }
    by_cause.into_iter().map(|(cause, (count, example))| {
        format!(
            "{count} partition(s), such as {example}, have no leader: {cause}. To elect the longest remaining log and accept a possible loss, \
             run kafka-leader-election.sh --election-type unclean"
        )
    })
}

fn under_replicated_internal_topics(view: &ClusterView) -> impl Iterator<Item = String> {
    let brokers = view.partition(ensemble::ZNODES_TOPIC, 0).map_or(1, |znodes| znodes.replicas.len());
    INTERNAL_REPLICATION_KEYS.into_iter().filter_map(move |(name, key)| {
        let Some(ConfigValue::Short(factor)) = view.broker_config.value(key) else { return None };
        let factor = usize::try_from(factor).ok()?;
        let wanted = if view.broker_config.file_value(key).is_some() { factor } else { factor.min(brokers) };
        let actual = view.topic(name)?.partitions.iter().map(|partition| partition.replicas.len()).min()?;
        (actual < wanted).then(|| {
            format!(
                "the internal topic {name} has replication factor {actual}, but {key} is {factor}. Raise it to {wanted} with \
                 kafka-reassign-partitions.sh, or set {key}={actual} to accept it"
            )
        })
    })
}
