//! Permits the compaction of this node's mirrors. Records can arrive before the setting with which the source keeps them, because the
//! driver polls the settings.
//!
//! Invariant: a segment is compacted only if the source, after the segment was closed, still compacted the topic at least as early as
//! this replica does.
use super::LinkContext;
use crate::context::servers_of;
use crate::sync::readable_configs;
use crate::sync::translation::SourceConfig;
use broker::Partition;
use client::kafka::Kafka;
use controller::link::LinkView;
use controller::view::is_coordinator_topic;
use health::{counted, listed};
use log::LogConfig;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

const INTERVAL: Duration = Duration::from_secs(1);
const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);
/// How long the compaction of a topic is delayed before the node logs it. A restart of the source or a change of a setting takes less.
const WARNING_DELAY_MS: u64 = 300_000;
/// The minimum time between repetitions of the warnings.
const WARNING_INTERVAL_MS: u64 = 600_000;

/// The replicas of one topic, each with the end of its closed segments.
type Replicas = Vec<(Arc<Partition>, i64)>;

/// The compacted mirrors whose closed segments end elsewhere than their permission, by topic.
fn waiting(context: &LinkContext) -> Vec<(Arc<str>, Replicas)> {
    let (partitions, mut found) = (context.broker.partitions(), Vec::new());
    let view = partitions.view();
    for topic in view.topics.values().filter(|it| it.config.cleanup_policy.compact) {
        if is_coordinator_topic(&topic.name) || !view.link.as_ref().is_some_and(|it| it.copies(&topic.name)) {
            continue;
        }
        let with_end = |partition: Arc<Partition>| {
            let end = partition.log().segment_offsets().pop()?;
            (end != partition.compactable_end()).then_some((partition, end))
        };
        let indexes = 0..topic.partitions.len() as i32;
        let replicas: Replicas =
            indexes.filter_map(|index| partitions.get(&topic.name, index)).filter_map(with_end).collect();
        if !replicas.is_empty() {
            found.push((topic.name.clone(), replicas));
        }
    }
    found
}

/// If the source keeps records that compaction with the `local` settings would remove, the setting that differs and the remedy.
fn keeps_more(source: &SourceConfig, local: &LogConfig) -> Option<String> {
    let is_higher = |key: &str, ours: i64| {
        let theirs = source.value(key)?.parse::<i64>().ok()?;
        (theirs > ours).then(|| {
            format!(
                "{key} is {ours} on this node but {theirs} at the source. Set {key} on the source's topics, or give \
                 log.cleaner.{key} the same value on all nodes of this cluster"
            )
        })
    };
    if source.compacts() == Some(false) {
        let cause = "the source has turned compaction off, and the link has not copied that cleanup.policy. See `zoolog link status`";
        return Some(cause.to_owned());
    }
    is_higher("min.compaction.lag.ms", local.min_compaction_lag_ms)
        .or_else(|| is_higher("delete.retention.ms", local.delete_retention_ms))
}

/// The topics whose compaction is delayed, each with the cause and the remedy.
type Delayed = BTreeMap<Arc<str>, String>;

/// Decides when delays are logged.
#[derive(Default)]
struct Warnings {
    /// When the current delay of each topic began.
    since_ms: BTreeMap<Arc<str>, u64>,
    next_ms: u64,
}

impl Warnings {
    /// The warnings that are due, one for each cause.
    fn due(&mut self, delayed: Delayed, now_ms: u64) -> Vec<String> {
        self.since_ms.retain(|topic, _| delayed.contains_key(topic));
        let mut by_cause: BTreeMap<String, Vec<Arc<str>>> = BTreeMap::new();
        for (topic, cause) in delayed {
            let since_ms = *self.since_ms.entry(topic.clone()).or_insert(now_ms);
            if now_ms >= self.next_ms.max(since_ms + WARNING_DELAY_MS) {
                by_cause.entry(cause).or_default().push(topic);
            }
        }
        if !by_cause.is_empty() {
            self.next_ms = now_ms + WARNING_INTERVAL_MS;
        }
        let describe = |(cause, topics): (String, Vec<Arc<str>>)| {
            format!(
                "this node has delayed the compaction of {} ({}) for at least {} minutes, so disk usage can grow: {cause}",
                counted(topics.len(), "linked topic"),
                listed(&topics),
                WARNING_DELAY_MS / 60_000
            )
        };
        by_cause.into_iter().map(describe).collect()
    }
}

/// Permits the compaction that the source's settings allow.
async fn permit(context: &LinkContext, source: &Kafka) -> Delayed {
    let (topics, mut delayed) = (waiting(context), Delayed::new());
    if topics.is_empty() {
        return delayed;
    }
    // This client requests no metadata, and the source may have replaced all the brokers that it knows.
    let current = context.controller.view().link.clone();
    source.add_servers(current.map(|it| servers_of(&it)).unwrap_or_default());
    let names: Vec<&str> = topics.iter().map(|(name, _)| &**name).collect();
    // The status already shows settings that the link may not read.
    let configs = match Box::pin(readable_configs(source, &names)).await {
        Ok(configs) => configs,
        Err(error) => {
            let cause = format!(
                "it cannot read the topic configuration from the source ({error}). Check that the source is running and that every \
                 node of this cluster can connect to its brokers"
            );
            return topics.iter().map(|(name, _)| (name.clone(), cause.clone())).collect();
        }
    };
    for ((name, replicas), config) in topics.iter().zip(configs) {
        for (partition, end) in replicas {
            if let Some(cause) = config.as_ref().and_then(|it| keeps_more(it, &partition.log().config())) {
                delayed.insert(name.clone(), cause);
            } else {
                partition.set_compactable_end(*end);
            }
        }
    }
    delayed
}

/// Runs until it is cancelled. A source that does not respond only delays compaction, and a long delay is logged.
pub(super) async fn run(context: &LinkContext, link: Arc<LinkView>) {
    let source = context.source(&link).kafka().with_timeout(REQUEST_TIMEOUT);
    let mut warnings = Warnings::default();
    loop {
        tokio::time::sleep(INTERVAL).await;
        let delayed = permit(context, &source).await;
        for warning in warnings.due(delayed, context.world.clock.monotonic_ms()) {
            tracing::warn!("{warning}");
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn compaction_waits_for_each_setting_that_keeps_more() {
        let local = LogConfig { min_compaction_lag_ms: 5, delete_retention_ms: 5, ..LogConfig::default() };
        for (key, value, expected) in [
            ("cleanup.policy", "delete", true),
            ("cleanup.policy", "", true),
            ("cleanup.policy", "compact,delete", false),
            ("min.compaction.lag.ms", "6", true),
            ("min.compaction.lag.ms", "5", false),
            ("delete.retention.ms", "6", true),
            ("delete.retention.ms", "4", false),
        ] {
            let mut source = SourceConfig::default();
            source.overrides.insert(key.to_owned(), value.to_owned());
            let names_key = keeps_more(&source, &local).map(|cause| cause.contains(key));
            assert_eq!(names_key, expected.then_some(true), "{key}={value}");
        }
    }

    fn delayed(topics: &[(&str, &str)]) -> Delayed {
        topics.iter().map(|(topic, cause)| (Arc::from(*topic), (*cause).to_owned())).collect()
    }

    #[test]
    fn a_long_delay_is_logged_once_per_cause_and_interval() {
        let mut warnings = Warnings::default();
        let mut due = |now_ms| warnings.due(delayed(&[("a", "one"), ("b", "two"), ("c", "one")]), now_ms);
        assert!(due(0).is_empty());
        assert!(due(WARNING_DELAY_MS - 1).is_empty());
        let logged = due(WARNING_DELAY_MS);
        assert_eq!(logged.len(), 2);
        assert!(logged[0].contains("2 linked topics (a, c)") && logged[0].ends_with(": one"), "{logged:?}");
        assert!(logged[1].contains("1 linked topic (b)") && logged[1].ends_with(": two"), "{logged:?}");
        assert!(due(WARNING_DELAY_MS + WARNING_INTERVAL_MS - 1).is_empty());
        assert_eq!(due(WARNING_DELAY_MS + WARNING_INTERVAL_MS), logged);
    }

    #[test]
    fn a_delay_ends_with_a_permission_but_not_with_another_cause() {
        let mut warnings = Warnings::default();
        assert!(warnings.due(delayed(&[("a", "one"), ("b", "one")]), 0).is_empty());
        assert!(warnings.due(delayed(&[("a", "two")]), 1).is_empty());
        let logged = warnings.due(delayed(&[("a", "two"), ("b", "two")]), WARNING_DELAY_MS);
        assert!(matches!(&logged[..], [only] if only.contains("1 linked topic (a)")), "{logged:?}");
    }
}
