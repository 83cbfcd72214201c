//! Copies the configuration of linked topics.
//!
//! Invariants: a copy keeps its records at least as long as its source, whatever the defaults of the two clusters. On a standby, a
//! change that would remove records takes effect only after a delay, because it may be an accident. The part of a change that keeps
//! more records is never delayed. The topic's entry records a delay before the copy's settings change.
//! Tested in `compat/links/test_following.py`, `compat/links/test_rights.py` and `crates/kafka/tests/it/link_metadata.rs`.
use super::replicas::{LOWER_MIN_ISR, lowest_factor};
use super::translation::{RETENTION_KEYS, SIZE_KEY, keep};
pub(super) use super::translation::{SourceConfig, translate, unlimited_retention};
use super::{Report, Result, Round, TIMEOUT_MS};
use crate::check::optional;
use crate::error_code::check;
use crate::follower::{ConfigEntry, ConfigOrigin, source_configs};
pub(super) use crate::follower::{OF_TOPIC, TOPICS_PER_REQUEST};
use client::kafka::Kafka;
use controller::admin::{ConfigChanges, ConfigResource};
use controller::config::{BrokerConfig, ConfigMap, TopicConfig, validate_topic_config};
use controller::link::{LinkState, LinkView, LinkedTopic};
use controller::view::TopicView;
use kafka_wire::ErrorCode;
use kafka_wire::messages::MetadataResponse;
use std::collections::BTreeMap;
use std::sync::Arc;

const DELAY_WARNING: &str = "a shorter retention or a new cleanup.policy takes effect after the delete delay, or after `zoolog link \
     release TOPIC`. If you fail over before then, set the retention and policy of these topics, because they keep more records than \
     at the source, possibly without a limit";

/// Names the topics whose entries record a delay.
pub(crate) fn delay_warning(link: &LinkView) -> Option<String> {
    let delayed = link.topics.iter().filter(|(_, it)| link.state.is_mirror() && it.has_delayed_retention);
    let names = takeover::examples(delayed.map(|(name, _)| name));
    (!names.is_empty()).then(|| format!("{DELAY_WARNING}: {names}"))
}

/// Describes resources of one type in one request. The results have the order of `names`.
pub(super) async fn describe(
    source: &Kafka,
    resource_type: i8,
    names: &[&str],
) -> Result<Vec<Result<SourceConfig>>> {
    Ok(request(source, resource_type, names).await?.into_iter().map(|config| Ok(config?)).collect())
}

async fn request(
    source: &Kafka,
    resource_type: i8,
    names: &[&str],
) -> Result<Vec<Result<SourceConfig, client::Error>>, client::Error> {
    let config_of = |entries: Result<Vec<ConfigEntry>, ErrorCode>| -> Result<SourceConfig, client::Error> {
        entries.or_else(|code| check(code, "the source").map(|()| Vec::new())).map(source_config)
    };
    Ok(source_configs(source, resource_type, names).await?.into_iter().map(config_of).collect())
}

fn source_config(entries: Vec<ConfigEntry>) -> SourceConfig {
    let mut config = SourceConfig::default();
    for entry in entries {
        let is_override = entry.origin == ConfigOrigin::Override;
        let map = if is_override { &mut config.overrides } else { &mut config.inherited };
        map.extend(entry.value.map(|value| (entry.key, value)));
    }
    config
}

/// The configuration of each topic; `None` if the source does not permit reading it, or has just deleted the topic.
pub(crate) async fn readable(
    source: &Kafka,
    names: &[&str],
) -> Result<Vec<Option<SourceConfig>>, client::Error> {
    let mut configs = Vec::new();
    for chunk in names.chunks(TOPICS_PER_REQUEST) {
        let mut described = optional(request(source, OF_TOPIC, chunk).await)?.unwrap_or_default().into_iter();
        for _ in chunk {
            configs.push(match described.next() {
                None
                | Some(Err(client::Error::Kafka { code: ErrorCode::UNKNOWN_TOPIC_OR_PARTITION, .. })) => None,
                Some(config) => optional(config)?,
            });
        }
    }
    Ok(configs)
}

pub(super) fn replication_factor(topic: &TopicView) -> usize {
    topic.partitions.first().map_or(1, |it| it.target_replicas().len())
}

/// Whether a retention limit becomes lower. A negative one is unlimited.
fn is_lower(old: i64, new: i64) -> bool {
    new >= 0 && (old < 0 || new < old)
}

fn removes_more(old: &TopicConfig, new: &TopicConfig) -> bool {
    let is_shorter =
        is_lower(old.retention_ms, new.retention_ms) || is_lower(old.retention_bytes, new.retention_bytes);
    (new.cleanup_policy.compact && !old.cleanup_policy.compact)
        || (new.cleanup_policy.delete && (is_shorter || !old.cleanup_policy.delete))
}

/// Whether the source, with these entries, can remove records that a local topic with these overrides keeps.
pub(crate) fn source_keeps_less(
    broker: &BrokerConfig,
    overrides: &ConfigMap,
    entries: Vec<ConfigEntry>,
) -> bool {
    // `changes_at_source` compares the same translation, so the write-back of the configuration removes each difference found here.
    let translated = translate(broker, &source_config(entries), overrides, 1).0;
    let [ours, theirs] = [overrides, &translated].map(|it| TopicConfig::effective(broker, it).0);
    let compacts_earlier = theirs.min_compaction_lag_ms < ours.min_compaction_lag_ms
        || theirs.delete_retention_ms < ours.delete_retention_ms;
    removes_more(&ours, &theirs) || (theirs.cleanup_policy.compact && compacts_earlier)
}

/// The overrides during the delay of a change from `current` to `wanted`. They keep every record that either of the two keeps.
fn during_delay(broker: &BrokerConfig, current: &ConfigMap, mut wanted: ConfigMap) -> ConfigMap {
    let [old, new] = [current, &wanted].map(|overrides| TopicConfig::effective(broker, overrides).0);
    if is_lower(old.retention_ms, new.retention_ms) {
        keep(&mut wanted, current, "retention.ms");
    }
    if is_lower(old.retention_bytes, new.retention_bytes) {
        keep(&mut wanted, current, "retention.bytes");
    }
    let exceeds = |one: &TopicConfig, other: &TopicConfig| {
        let (one, other) = (one.cleanup_policy, other.cleanup_policy);
        (one.compact && !other.compact) || (one.delete && !other.delete)
    };
    if exceeds(&new, &old) && exceeds(&old, &new) {
        // One policy replaces the other, so neither may remove records.
        wanted.extend(unlimited_retention());
    } else if exceeds(&new, &old) {
        keep(&mut wanted, current, "cleanup.policy");
    }
    // With `remote.log.copy.disable`, the local limits must equal the total ones, which is their default.
    if validate_topic_config(broker, &wanted).is_err() {
        wanted.retain(|key, _| !key.starts_with("local.retention."));
    }
    wanted
}

/// The topics whose configuration a round covers, in chunks of one request: all without `round`. Otherwise the chunks take turns,
/// except that one with a pending topic is always included.
pub(super) fn due_chunks<T>(
    topics: &[T],
    round: Option<usize>,
    is_pending: impl Fn(&T) -> bool,
) -> Vec<&[T]> {
    let (count, mut due) = (topics.len().div_ceil(TOPICS_PER_REQUEST), Vec::new());
    for (index, chunk) in topics.chunks(TOPICS_PER_REQUEST).enumerate() {
        if round.is_none_or(|round| round % count == index) || chunk.iter().any(&is_pending) {
            due.push(chunk);
        }
    }
    due
}

/// What is remembered about the topics between rounds.
#[derive(Default)]
pub(super) struct TopicConfigs {
    rounds: usize,
    /// When the last poll of each topic began, in monotonic milliseconds, if it has succeeded or the link may not read the topic's
    /// configuration.
    polled_ms: BTreeMap<Arc<str>, u64>,
    warnings: BTreeMap<Arc<str>, Vec<String>>,
    /// The values of the retention keys that wait, and when they take effect.
    delayed: BTreeMap<Arc<str>, ([Option<String>; 3], u64)>,
}

impl TopicConfigs {
    pub(super) fn end_delay(&mut self, topic: &str) {
        if let Some((_, due_ms)) = self.delayed.get_mut(topic) {
            *due_ms = 0;
        }
    }

    /// The time of the oldest poll of a followed topic, or `limit_ms` if that is earlier. `None` if one has no successful poll.
    pub(super) fn oldest_poll_ms(&self, link: &LinkView, limit_ms: u64) -> Option<u64> {
        let mut followed = link.topics.iter().filter(|(_, it)| it.hold.is_none());
        followed.try_fold(limit_ms, |oldest_ms, (name, _)| Some(oldest_ms.min(*self.polled_ms.get(name)?)))
    }

    pub(super) async fn copy(
        &mut self,
        round: &Round<'_>,
        metadata: &MetadataResponse,
        report: &mut Report,
    ) -> Result<()> {
        let factors: BTreeMap<&str, usize> =
            metadata.topics.iter().filter_map(|it| Some((it.name.as_deref()?, lowest_factor(it)))).collect();
        let (link, view) = (round.link, round.context.controller.view());
        self.warnings.retain(|name, _| link.links(name));
        self.delayed.retain(|name, _| link.links(name));
        self.polled_ms.retain(|name, _| link.links(name));
        let topics: Vec<&Arc<TopicView>> = link
            .topics
            .iter()
            .filter(|(_, it)| it.hold.is_none())
            .filter_map(|(name, _)| view.topic(name))
            .collect();
        self.rounds += 1;
        let turn = matches!(link.state, LinkState::Following | LinkState::Forwarding).then_some(self.rounds);
        let chunks = due_chunks(&topics, turn, |topic| !self.polled_ms.contains_key(&topic.name));
        for chunk in chunks {
            let names: Vec<&str> = chunk.iter().map(|topic| &*topic.name).collect();
            let began_ms = round.context.world.clock.monotonic_ms();
            for (topic, config) in chunk.iter().zip(describe(round.source, OF_TOPIC, &names).await?) {
                let outcome = match config {
                    Ok(config) => {
                        self.apply(round, topic, &config, factors.get(&*topic.name).map_or(1, |it| *it)).await
                    }
                    Err(error) if error.is_limitation() => {
                        Ok(vec![format!("cannot read the topic configuration ({error})")])
                    }
                    Err(error) => Err(error),
                };
                if outcome.is_ok() {
                    self.polled_ms.insert(topic.name.clone(), began_ms);
                } else {
                    self.polled_ms.remove(&topic.name);
                }
                let outcome =
                    outcome.map(|warnings| drop(self.warnings.insert(topic.name.clone(), warnings)));
                report.add(&format!("the configuration of topic {}", topic.name), outcome);
            }
        }
        for (name, warnings) in &self.warnings {
            warnings.iter().for_each(|warning| report.warn(warning, name));
        }
        Ok(())
    }

    /// Returns the warnings about the topic.
    async fn apply(
        &mut self,
        round: &Round<'_>,
        topic: &TopicView,
        config: &SourceConfig,
        their_replicas: usize,
    ) -> Result<Vec<String>> {
        Box::pin(round.record_compaction(topic, config)).await?;
        let (controller, now_ms) = (&round.context.controller, round.context.world.clock.monotonic_ms());
        let broker = controller.view().broker_config.clone();
        let replicas = replication_factor(topic);
        let (mut wanted, rejected) = translate(&broker, config, &topic.overrides, replicas);
        let mut warnings: Vec<String> =
            rejected.keys().map(|key| format!("this cluster does not accept the source's {key}")).collect();
        if config.min_isr(their_replicas) > replicas {
            warnings.push(LOWER_MIN_ISR.to_owned());
        }
        if config.value(SIZE_KEY).is_some_and(|it| it == "0") {
            warnings.push(format!("the source rejects all records with {SIZE_KEY}=0, which is not copied"));
        }
        let is_standby = matches!(round.link.state, LinkState::Starting | LinkState::Following);
        let earlier = self.delayed.remove(&topic.name);
        let mut is_delayed = false;
        if is_standby && removes_more(&topic.config, &TopicConfig::effective(&broker, &wanted).0) {
            let values = RETENTION_KEYS.map(|key| wanted.get(key).cloned());
            let due_ms = earlier
                .filter(|(it, _)| *it == values)
                .map_or(now_ms.saturating_add(round.link.delete_delay_ms), |(_, due_ms)| due_ms);
            self.delayed.insert(topic.name.clone(), (values, due_ms));
            is_delayed = now_ms < due_ms;
        }
        if is_delayed {
            wanted = during_delay(&broker, &topic.overrides, wanted);
            Box::pin(round.record_delay(topic, true)).await?;
        }
        if wanted != *topic.overrides {
            round.replace_config(ConfigResource::Topic(topic.name.to_string()), &wanted).await?;
        }
        if !is_delayed {
            Box::pin(round.record_delay(topic, false)).await?;
        }
        Ok(warnings)
    }
}

impl Round<'_> {
    /// Sets [`LinkedTopic::has_delayed_retention`] if it has another value.
    async fn record_delay(&self, topic: &TopicView, has_delayed_retention: bool) -> Result<()> {
        let controller = &self.context.controller;
        // The round may have changed the entry since it began.
        let Some(link) = controller.view().link.clone() else { return Ok(()) };
        let Some(entry) = link.topics.get(&topic.name) else { return Ok(()) };
        if entry.has_delayed_retention == has_delayed_retention {
            return Ok(());
        }
        let entry = LinkedTopic { has_delayed_retention, ..LinkedTopic::clone(entry) };
        Ok(controller.update_linked_topics(self.link, &[(topic.name.clone(), Some(entry))]).await?)
    }

    /// In a fail-back, removes the fence of the earlier promotion from all selected topics, including those that are not copied.
    pub(super) async fn remove_size_fence(&self) -> Result<()> {
        if !self.link.is_failback {
            return Ok(());
        }
        let view = self.context.controller.view();
        let is_fenced = |it: &&Arc<TopicView>| it.overrides.get(SIZE_KEY).is_some_and(|limit| limit == "0");
        let fenced: Vec<_> = view.topics.values().filter(is_fenced).collect();
        for topic in fenced {
            if self.selects_name(&topic.name) {
                base::mark!("link.size_fence_removed");
                let mut config = ConfigMap::clone(&topic.overrides);
                config.remove(SIZE_KEY);
                self.replace_config(ConfigResource::Topic(topic.name.to_string()), &config).await?;
            }
        }
        Ok(())
    }

    pub(super) async fn replace_config(&self, resource: ConfigResource, config: &ConfigMap) -> Result<()> {
        let pairs: Vec<_> = config.iter().map(|(key, value)| (key.as_str(), Some(value.as_str()))).collect();
        Ok(self
            .context
            .controller
            .alter_configs(&resource, ConfigChanges::Replacement(&pairs), false, TIMEOUT_MS)
            .await?)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn map(text: &str) -> ConfigMap {
        let pairs = text.split_whitespace().filter_map(|it| it.split_once('='));
        pairs.map(|(key, value)| (key.to_owned(), value.to_owned())).collect()
    }

    #[test]
    fn only_the_part_of_a_change_that_removes_records_is_delayed() {
        let unlimited = "cleanup.policy=delete retention.ms=-1 retention.bytes=-1";
        for (current, wanted, expected) in [
            ("cleanup.policy=compact", "cleanup.policy=delete retention.ms=1", unlimited),
            ("cleanup.policy=compact", "", unlimited),
            ("retention.ms=5", "cleanup.policy=compact retention.ms=5", unlimited),
            ("cleanup.policy=compact", "cleanup.policy=compact,delete", "cleanup.policy=compact"),
            ("cleanup.policy=compact,delete retention.ms=5", "retention.ms=1", "retention.ms=5"),
            ("retention.ms=5", "cleanup.policy=compact,delete retention.ms=9", "retention.ms=9"),
            ("retention.ms=5", "retention.ms=9 retention.bytes=1", "retention.ms=9"),
            ("retention.bytes=5", "retention.ms=1 segment.ms=7", "segment.ms=7"),
            ("retention.ms=-1", "", "retention.ms=-1"),
        ] {
            let found = during_delay(&BrokerConfig::default(), &map(current), map(wanted));
            assert_eq!(found, map(expected), "{current} / {wanted}");
        }
    }

    #[test]
    fn each_setting_with_which_the_source_removes_more_records_is_detected() {
        let compact = |setting: &str| format!("cleanup.policy=compact {setting}");
        for (ours, theirs, expected) in [
            ("retention.ms=9".to_owned(), "retention.ms=5".to_owned(), true),
            ("retention.ms=5".to_owned(), "retention.ms=9".to_owned(), false),
            ("retention.ms=-1".to_owned(), String::new(), true),
            (String::new(), "retention.bytes=5".to_owned(), true),
            ("delete.retention.ms=9".to_owned(), "delete.retention.ms=5".to_owned(), false),
            (String::new(), compact(""), true),
            (compact(""), "cleanup.policy=compact,delete".to_owned(), true),
            (compact("retention.ms=9"), compact("retention.ms=5"), false),
            (compact("min.compaction.lag.ms=9"), compact(""), true),
            (compact(""), compact("delete.retention.ms=5"), true),
            (compact("delete.retention.ms=5"), compact(""), false),
        ] {
            for origin in [ConfigOrigin::Override, ConfigOrigin::Broker] {
                let entry = |(key, value): (String, String)| ConfigEntry { key, value: Some(value), origin };
                let entries = map(&theirs).into_iter().map(entry).collect();
                let found = source_keeps_less(&BrokerConfig::default(), &map(&ours), entries);
                assert_eq!(found, expected, "{ours} / {theirs} / {origin:?}");
            }
        }
    }

    #[test]
    fn chunks_take_turns_unless_a_topic_is_pending() {
        let topics: Vec<usize> = (0..=2 * TOPICS_PER_REQUEST).collect();
        let due = |round: Option<usize>, pending: Option<usize>| -> Vec<usize> {
            let chunks = due_chunks(&topics, round, |topic| Some(*topic) == pending);
            chunks.iter().map(|chunk| chunk[0] / TOPICS_PER_REQUEST).collect()
        };
        assert_eq!(due(None, None), [0, 1, 2]);
        assert_eq!(due(Some(4), None), [1]);
        assert_eq!(due(Some(5), Some(7)), [0, 2]);
        assert!(due_chunks(&topics[..0], Some(1), |_| true).is_empty());
    }

    #[test]
    fn a_delay_loses_no_records_and_does_not_end_early() {
        let (broker, mut all) = (BrokerConfig::default(), Vec::new());
        for policy in ["", "cleanup.policy=", "cleanup.policy=compact", "cleanup.policy=compact,delete"] {
            for ms in ["", "retention.ms=-1", "retention.ms=5"] {
                for bytes in ["", "retention.bytes=5", "retention.bytes=9"] {
                    all.push(map(&format!("{policy} {ms} {bytes}")));
                }
            }
        }
        // `delete` without a limit removes nothing.
        let config = |overrides: &ConfigMap| {
            let mut config = TopicConfig::effective(&broker, overrides).0;
            config.cleanup_policy.delete &= config.retention_ms >= 0 || config.retention_bytes >= 0;
            config
        };
        for current in &all {
            for wanted in all.iter().filter(|it| removes_more(&config(current), &config(it))) {
                let found = during_delay(&broker, current, wanted.clone());
                assert!(!removes_more(&config(current), &config(&found)), "{current:?} / {wanted:?}");
                assert!(!removes_more(&config(wanted), &config(&found)), "{current:?} / {wanted:?}");
                // The next round finds the same change and the same effective settings.
                assert!(removes_more(&config(&found), &config(wanted)), "{current:?} / {wanted:?}");
                let next = during_delay(&broker, &found, wanted.clone());
                assert_eq!(config(&next), config(&found), "{current:?} / {wanted:?}");
            }
        }
    }
}
