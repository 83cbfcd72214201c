//! Copies the configuration of linked topics.
//!
//! Invariants: a copy keeps its records at least as long as its source, whatever the defaults of the two clusters. On a standby, a
//! change that would remove records takes effect only after a delay, because it may be an accident.
//! Tested in `compat/links/test_following.py` and `compat/links/test_rights.py`.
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
use controller::config::{ConfigMap, TopicConfig};
use controller::link::LinkState;
use controller::view::TopicView;
use kafka_wire::ErrorCode;
use kafka_wire::messages::MetadataResponse;
use std::collections::BTreeMap;
use std::sync::Arc;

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
        let mut config = SourceConfig::default();
        for entry in entries.or_else(|code| check(code, "the source").map(|()| Vec::new()))? {
            let is_override = entry.origin == ConfigOrigin::Override;
            let map = if is_override { &mut config.overrides } else { &mut config.inherited };
            map.extend(entry.value.map(|value| (entry.key, value)));
        }
        Ok(config)
    };
    Ok(source_configs(source, resource_type, names).await?.into_iter().map(config_of).collect())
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

fn removes_more(old: &TopicConfig, new: &TopicConfig) -> bool {
    let is_lower = |old: i64, new: i64| new >= 0 && (old < 0 || new < old);
    let is_shorter =
        is_lower(old.retention_ms, new.retention_ms) || is_lower(old.retention_bytes, new.retention_bytes);
    (new.cleanup_policy.compact && !old.cleanup_policy.compact)
        || (new.cleanup_policy.delete && (is_shorter || !old.cleanup_policy.delete))
}

/// What is remembered about the topics between rounds.
#[derive(Default)]
pub(super) struct TopicConfigs {
    pub(super) rounds: usize,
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
        let topics: Vec<&Arc<TopicView>> = link
            .topics
            .iter()
            .filter(|(_, it)| it.hold.is_none())
            .filter_map(|(name, _)| view.topic(name))
            .collect();
        let mut chunks: Vec<_> = topics.chunks(TOPICS_PER_REQUEST).collect();
        self.rounds += 1;
        if matches!(link.state, LinkState::Following | LinkState::Forwarding) && !chunks.is_empty() {
            chunks = vec![chunks[self.rounds % chunks.len()]];
        }
        for chunk in chunks {
            let names: Vec<&str> = chunk.iter().map(|topic| &*topic.name).collect();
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
        if is_standby && removes_more(&topic.config, &TopicConfig::effective(&broker, &wanted).0) {
            let values = RETENTION_KEYS.map(|key| wanted.get(key).cloned());
            let due_ms = earlier
                .filter(|(it, _)| *it == values)
                .map_or(now_ms.saturating_add(round.link.delete_delay_ms), |(_, due_ms)| due_ms);
            self.delayed.insert(topic.name.clone(), (values, due_ms));
            if now_ms < due_ms {
                RETENTION_KEYS.iter().for_each(|key| keep(&mut wanted, &topic.overrides, key));
                warnings.push(
                    "a shorter retention or a new cleanup.policy takes effect after the delete delay, or after `zoolog link release TOPIC`".to_owned(),
                );
            }
        }
        if wanted != *topic.overrides {
            round.replace_config(ConfigResource::Topic(topic.name.to_string()), &wanted).await?;
        }
        Ok(warnings)
    }
}

impl Round<'_> {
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
