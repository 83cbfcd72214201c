//! Conditions of the cluster that need an operator. The controller logs each when it arises, and repeats it while it lasts.
//! Partitions that wait for replicas are also problems of the controller's node.
use crate::admin::INTERNAL_REPLICATION_KEYS;
use crate::config::ConfigValue;
use crate::recovery::{Obstacle, Recovery};
use crate::view::ClusterView;
use base::Problems;
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::time::Instant;

/// The kind of problem for partitions that wait for replicas.
const ELECTION_BLOCKED: &str = "election_blocked";
/// How often the controller updates the problems.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// How often it looks for something to log. Most waits during a restart end sooner.
const LOG_INTERVAL: Duration = Duration::from_secs(10);
/// How often an unchanged warning is logged again.
const REPEAT_INTERVAL: Duration = Duration::from_secs(600);

/// The warnings that were logged, and when to check again.
pub(crate) struct Warnings {
    logged: BTreeMap<String, Instant>,
    problems: Problems,
    next_log: Instant,
    pub(crate) next_check: Instant,
}

impl Drop for Warnings {
    fn drop(&mut self) {
        self.clear_problems();
    }
}

impl Warnings {
    pub(crate) fn new(problems: Problems) -> Warnings {
        let now = Instant::now();
        Warnings {
            logged: BTreeMap::new(),
            problems,
            next_log: now + LOG_INTERVAL,
            next_check: now + CHECK_INTERVAL,
        }
    }

    /// Removes the problems, which only the active controller keeps up to date.
    pub(crate) fn clear_problems(&self) {
        self.problems.replace(ELECTION_BLOCKED, []);
    }

    /// Updates the problems, and logs the warnings that are new or due again.
    pub(crate) fn check(&mut self, view: &ClusterView) {
        let now = Instant::now();
        self.next_check = now + CHECK_INTERVAL;
        // A healthy cluster is spared the visit of every partition.
        let is_healthy = |id: &i32| view.brokers.get(id).is_some_and(|broker| broker.offline.is_empty());
        match view.broker_ids().iter().all(is_healthy) {
            true => self.clear_problems(),
            false => self.problems.replace(ELECTION_BLOCKED, blocked_elections(view)),
        }
        if now < self.next_log {
            return;
        }
        self.next_log = now + LOG_INTERVAL;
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
    let blocked = blocked_elections(view).into_iter().map(|(_, message)| message);
    blocked.chain(under_replicated_internal_topics(view)).collect()
}

/// The partitions that wait for replicas, as one subject and message for each cause.
fn blocked_elections(view: &ClusterView) -> Vec<(String, String)> {
    let mut by_cause: BTreeMap<(bool, Vec<i32>), (usize, String)> = BTreeMap::new();
    for topic in view.topics.values() {
        let waiting =
            (0..).zip(&topic.partitions).filter(|(_, partition)| partition.evidence.awaits_reports());
        for (index, partition) in waiting {
            let cause = match Recovery::new(view, partition).choose() {
                Err(Obstacle::Brokers(ids)) => (true, ids),
                Err(Obstacle::Logs(ids)) => (false, ids),
                Ok(_) | Err(Obstacle::Reports(_)) => continue,
            };
            by_cause.entry(cause).or_insert_with(|| (0, format!("{}-{index}", topic.name))).0 += 1;
        }
    }
    let describe = |((are_down, ids), (count, example)): ((bool, Vec<i32>), (usize, String))| {
        let remedy = if are_down {
            let removals: Vec<String> = ids.iter().map(|id| format!("`zoolog node remove {id}`")).collect();
            format!(
                "are down and may hold acknowledged records that the running replicas lack. Starting them loses nothing. Unless \
                 their hosts refuse connections, they may only be cut off and still acknowledge records, so stop them before you run \
                 either of these commands. If they are gone permanently, run {}, which removes them from the cluster and loses the \
                 records that only they have. To keep them in the cluster and stop waiting",
                removals.join(" and ")
            )
        } else {
            "had all acknowledged records and cannot open their logs. Restoring their log directories and restarting them loses \
             nothing. If `zoolog loss list` shows records_stray for a partition, follow that advice first. To stop waiting"
                .to_owned()
        };
        let message = format!(
            "{count} partition(s), such as {example}, have no leader: brokers {ids:?} {remedy}, run `zoolog partition elect --unclean`, \
             which elects the longest remaining log of every offline partition and loses the records that it lacks"
        );
        (format!("{} brokers {ids:?}", if are_down { "stopped" } else { "running" }), message)
    };
    by_cause.into_iter().map(describe).collect()
}

fn under_replicated_internal_topics(view: &ClusterView) -> impl Iterator<Item = String> {
    let brokers = view.partition(ensemble::ZNODES_TOPIC, 0).map_or(1, |znodes| znodes.replicas.len());
    INTERNAL_REPLICATION_KEYS.into_iter().filter_map(move |(name, key)| {
        let Some(ConfigValue::Short(factor)) = view.broker_config.value(key) else { return None };
        let factor = usize::try_from(factor).ok()?;
        let wanted = if view.broker_config.file_value(key).is_some() { factor } else { factor.min(brokers) };
        let actual = view.topic(name)?.partitions.iter().map(|partition| partition.replicas.len()).min()?;
        (actual < wanted).then(|| {
            let remedy = match view.brokers.len() < wanted {
                true => format!("Raising it needs {wanted} running brokers. Start more"),
                false => format!("Raise it to {wanted} with kafka-reassign-partitions.sh"),
            };
            format!(
                "the internal topic {name} has replication factor {actual}, but {key} is {factor}. {remedy}, or set \
                 {key}={actual} to accept it"
            )
        })
    })
}
