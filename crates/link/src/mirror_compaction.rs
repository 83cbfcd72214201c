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
use controller::link::LinkView;
use controller::view::is_coordinator_topic;
use log::LogConfig;
use std::sync::Arc;
use std::time::Duration;

const INTERVAL: Duration = Duration::from_secs(1);
const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);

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

/// Whether the source keeps records that compaction with the `local` settings would remove.
fn keeps_more(source: &SourceConfig, local: &LogConfig) -> bool {
    let is_higher = |key: &str, ours: i64| {
        source.value(key).is_some_and(|it| it.parse::<i64>().is_ok_and(|theirs| theirs > ours))
    };
    source.value("cleanup.policy").is_some_and(|it| !it.to_ascii_lowercase().contains("compact"))
        || is_higher("min.compaction.lag.ms", local.min_compaction_lag_ms)
        || is_higher("delete.retention.ms", local.delete_retention_ms)
}

/// Runs until it is cancelled. A source that does not respond only delays compaction.
pub(super) async fn run(context: &LinkContext, link: Arc<LinkView>) {
    let source = context.source(&link).kafka().with_timeout(REQUEST_TIMEOUT);
    loop {
        tokio::time::sleep(INTERVAL).await;
        let topics = waiting(context);
        if topics.is_empty() {
            continue;
        }
        // This client requests no metadata, and the source may have replaced all the brokers that it knows.
        let current = context.controller.view().link.clone();
        source.add_servers(current.map(|it| servers_of(&it)).unwrap_or_default());
        let names: Vec<&str> = topics.iter().map(|(name, _)| &**name).collect();
        // The status already shows a source that does not respond, and settings that the link may not read.
        let Ok(configs) = Box::pin(readable_configs(&source, &names)).await else { continue };
        for ((_, replicas), config) in topics.iter().zip(configs) {
            for (partition, end) in replicas {
                if !config.as_ref().is_some_and(|it| keeps_more(it, &partition.log().config())) {
                    partition.set_compactable_end(*end);
                }
            }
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
            assert_eq!(keeps_more(&source, &local), expected, "{key}={value}");
        }
    }
}
