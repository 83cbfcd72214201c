//! After a promotion: repeats this cluster's changes of topics at the source, so that a demotion neither leaves records behind nor
//! reverts a change.
//!
//! Invariants: a topic is deleted at the source only if this cluster has recreated it. A new topic is linked before the source has
//! it, so its records are retained, and a failure to create it is reported as a lost write-back.
//! Tested in `compat/links/test_rights.py` and `crates/kafka/tests/it/link_metadata.rs`.
use super::configs::{self, TOPICS_PER_REQUEST, replication_factor};
use super::recreated::{Delays, Outcome, source_id};
use super::translation::{MIN_ISR_KEY, SourceConfig, TIERED_KEY, changes_at_source, overrides_at_source};
use super::{Report, Result, Round, SyncError, examples, is_deleted};
use client::Error;
use client::kafka::{Cluster, NewTopic, Resource, Topic};
use controller::config::ConfigMap;
use controller::link::LinkedTopic;
use controller::view::{OFFSETS_TOPIC, TopicView, is_coordinator_topic, is_internal_topic};
use kafka_wire::ErrorCode;
use log::id::format_id;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

/// The key of the FindCoordinator request that makes the source create a coordinator's topic.
const COORDINATOR_KEY: &str = "zoolog-link";
/// How often and at what interval the source's metadata is read after it has reported that a topic or its partitions exist.
const LISTING_ATTEMPTS: usize = 10;
const LISTING_BACKOFF: Duration = Duration::from_millis(100);
const UNREADABLE_CONFIG: &str =
    "the link cannot read the configuration of these topics at the source, so it is not written back";

/// What is remembered about the configuration of the source's topics between rounds.
#[derive(Default)]
pub(super) struct WrittenConfigs {
    rounds: usize,
    /// Each local topic as it was when its configuration was last written back, unless a later attempt has failed.
    topics: BTreeMap<Arc<str>, Arc<TopicView>>,
}

impl WrittenConfigs {
    /// Whether the source may lack a topic's configuration.
    fn is_pending(&self, topic: &TopicView) -> bool {
        let written = self.topics.get(&topic.name);
        written.is_none_or(|it| {
            it.id != topic.id || it.overrides != topic.overrides || it.config != topic.config
        })
    }
}

impl Round<'_> {
    /// Writes back topics, partitions and topic configuration. Unless `checks_all`, the topics whose configuration is unchanged take
    /// turns. One failure does not keep the other topics from being written back. Returns whether no configuration is left out.
    pub(super) async fn write_back_topics(
        &self,
        cluster: &Cluster,
        checks_all: bool,
        written: &mut WrittenConfigs,
        delays: &mut Delays,
        report: &mut Report,
    ) -> Result<bool> {
        let view = self.context.controller.view();
        let deleted: Vec<_> = self.link.topics.iter().filter(|(name, _)| is_deleted(&view, name)).collect();
        self.record_deleted(&deleted).await?;
        self.end_delays(delays);
        let mut entries: Vec<_> = deleted.into_iter().map(|(name, _)| (name.clone(), None)).collect();
        let (mut outcome, mut writable) = (Ok(()), Vec::new());
        let topics: Vec<&TopicView> =
            view.topics.values().map(|it| &**it).filter(|it| self.selects_name(&it.name)).collect();
        for topic in topics {
            let (mut theirs, mut hold) = (cluster.topic(&topic.name).ok(), None);
            if let Some(other) = theirs.filter(|_| !self.is_written_back(topic)) {
                let (resolved, failure) = self.resolve(delays, topic, other).await?;
                outcome = outcome.and(failure);
                match resolved {
                    Outcome::Unused => {}
                    Outcome::Deleted => theirs = None,
                    Outcome::Held(reason) => hold = Some(reason),
                }
            }
            entries.push((topic.name.clone(), self.entry(topic, theirs, hold.clone())));
            writable.extend(hold.is_none().then_some((topic, theirs)));
        }
        entries.retain(|(name, entry)| self.link.topics.get(name).map(|it| &**it) != entry.as_ref());
        self.context.controller.update_linked_topics(self.link, &entries).await?;
        let (mut existing, mut defaults) = (Vec::new(), ConfigMap::new());
        if writable.iter().any(|(topic, theirs)| theirs.is_none() && !is_coordinator_topic(&topic.name)) {
            let names: Vec<&str> =
                cluster.topics.iter().take(TOPICS_PER_REQUEST).map(|it| &*it.name).collect();
            defaults = defaults_of(&configs::readable(self.source, &names).await?);
        }
        for (topic, theirs) in writable {
            existing.extend(theirs.filter(|_| !is_coordinator_topic(&topic.name)).map(|it| (topic, it)));
            let created = self.create_at_source(topic, theirs, cluster.brokers.len(), &defaults).await;
            match created {
                Err(error) if !Box::pin(self.was_created_earlier(topic, &error)).await => {
                    outcome = outcome.and(Err(error.into()));
                }
                _ => {}
            }
        }
        written.topics.retain(|name, _| view.topic(name).is_some());
        written.rounds += 1;
        let turn = (!checks_all).then_some(written.rounds);
        let chunks = configs::due_chunks(&existing, turn, |(ours, _)| written.is_pending(ours));
        for chunk in chunks {
            outcome = outcome.and(self.write_back_configs(chunk, written, report).await);
        }
        let has_all_configs = existing.iter().all(|(ours, _)| written.topics.contains_key(&ours.name));
        for (ours, theirs) in existing {
            if their_replication_factor(theirs) < replication_factor(ours) {
                report.warn("these topics have fewer replicas at the source", &ours.name);
            }
        }
        for Topic { name, .. } in &cluster.topics {
            if is_deleted(&view, name) && self.selects_name(name) && !is_internal_topic(name) {
                report.warn("topics are not deleted at the source, so a demotion copies these again", name);
            }
        }
        let invalid: Vec<_> = view.unreadable.iter().filter(|name| self.link.links(name)).collect();
        if !invalid.is_empty() {
            return Err(SyncError::Refused(format!(
                "these topics have an invalid znode below /brokers/topics, which must be corrected: {}",
                examples(invalid)
            )));
        }
        outcome.map(|()| has_all_configs)
    }

    /// Whether the link has already assigned the source's topic of that name to this one.
    fn is_written_back(&self, topic: &TopicView) -> bool {
        let is_current = |it: &LinkedTopic| it.hold.is_none() && it.local_id == Some(format_id(topic.id));
        is_coordinator_topic(&topic.name)
            || self.link.topics.get(&topic.name).is_some_and(|it| is_current(it))
    }

    /// The link's entry for a local topic.
    fn entry(
        &self,
        topic: &TopicView,
        theirs: Option<&Topic>,
        hold: Option<controller::link::Hold>,
    ) -> Option<LinkedTopic> {
        let known = self.link.topics.get(&topic.name).map(|it| LinkedTopic::clone(it));
        // Only with equal partition counts can a demotion replace the records of a coordinator's topic.
        if is_coordinator_topic(&topic.name)
            && theirs.is_none_or(|it| it.partitions.len() != topic.partitions.len())
        {
            return known;
        }
        let (local_id, source_id) = (Some(format_id(topic.id)), theirs.and_then(source_id));
        // The cut says nothing about a topic that either cluster has recreated.
        let known = known.filter(|it| {
            it.hold.is_none() && it.local_id == local_id && (theirs.is_none() || it.source_id == source_id)
        });
        Some(known.unwrap_or(LinkedTopic { local_id, source_id, hold, ..LinkedTopic::default() }))
    }

    async fn create_at_source(
        &self,
        topic: &TopicView,
        theirs: Option<&Topic>,
        brokers: usize,
        defaults: &ConfigMap,
    ) -> Result<(), Error> {
        let (source, count) = (self.source, topic.partitions.len());
        match (theirs, is_coordinator_topic(&topic.name)) {
            (Some(theirs), false) if theirs.partitions.len() < count => {
                source.grow_topic(&topic.name, count as i32).await
            }
            (Some(_), _) => Ok(()),
            (None, true) if &*topic.name == OFFSETS_TOPIC => {
                source.with_retries(|| source.coordinator(COORDINATOR_KEY)).await.map(drop)
            }
            (None, true) => {
                source.with_retries(|| source.transaction_coordinator(COORDINATOR_KEY)).await.map(drop)
            }
            (None, false) => {
                // With fewer replicas than its default min.insync.replicas, the source would reject forwarded records.
                let minimum = defaults.get(MIN_ISR_KEY).and_then(|it| it.parse().ok()).unwrap_or(1);
                let replicas = replication_factor(topic).max(minimum).min(brokers);
                let broker = self.context.controller.view().broker_config.clone();
                let settings =
                    Vec::from_iter(overrides_at_source(&broker, &topic.overrides, defaults, replicas));
                let (partitions, replicas) = (Some(count as i32), i16::try_from(replicas).ok());
                let mut new = NewTopic { name: topic.name.to_string(), partitions, replicas, settings };
                let is_remote = |(key, _): &(String, String)| key.starts_with("remote.");
                match source.create_topic(&new).await {
                    // A source without tiered storage must still get the records.
                    Err(Error::Kafka { code, .. })
                        if !code.is_retriable() && new.settings.iter().any(is_remote) =>
                    {
                        new.settings.retain(|it| !is_remote(it));
                        source.create_topic(&new).await
                    }
                    outcome => outcome,
                }
            }
        }
    }

    /// Whether a creation has failed only because an earlier request has made the change. A command interrupts the periodic round,
    /// whose request can take effect after the command has read the source's metadata. A response can also be lost.
    async fn was_created_earlier(&self, topic: &TopicView, error: &Error) -> bool {
        if !error.is_present() && !matches!(error, Error::Kafka { code: ErrorCode::INVALID_PARTITIONS, .. }) {
            return false;
        }
        let has_all_partitions = |it: &Topic| it.partitions.len() >= topic.partitions.len();
        for _ in 0..LISTING_ATTEMPTS {
            match self.source.cluster_with(&[&*topic.name]).await {
                Ok(cluster) if cluster.topics.iter().any(has_all_partitions) => return true,
                Ok(_) | Err(Error::Missing(_)) => tokio::time::sleep(LISTING_BACKOFF).await,
                Err(_) => break,
            }
        }
        false
    }

    /// What the link cannot read at the source is not copied after a demotion either, so it is only a warning.
    async fn write_back_configs(
        &self,
        topics: &[(&TopicView, &Topic)],
        written: &mut WrittenConfigs,
        report: &mut Report,
    ) -> Result<()> {
        let names: Vec<&str> = topics.iter().map(|(ours, _)| &*ours.name).collect();
        let configs = configs::readable(self.source, &names).await?;
        let defaults = defaults_of(&configs);
        let mut outcome: Result<(), Error> = Ok(());
        for ((earlier, theirs), config) in topics.iter().zip(&configs) {
            written.topics.remove(&earlier.name);
            // An outdated value could make the source remove records that have been written back since the round began.
            let view = self.context.controller.view();
            let Some(ours) = view.topic(&earlier.name).filter(|it| it.id == earlier.id) else { continue };
            let Some(config) = config else {
                // A link may run without this permission, so nothing waits for the configuration.
                report.warn(UNREADABLE_CONFIG, &ours.name);
                written.topics.insert(ours.name.clone(), ours.clone());
                continue;
            };
            Box::pin(self.record_compaction(ours, config)).await?;
            let is_tiered_there = config.value(TIERED_KEY).is_some_and(|it| it.eq_ignore_ascii_case("true"));
            if ours.config.remote_storage_enable && !is_tiered_there {
                report.warn(
                    "these topics are not tiered at the source, whose disks keep all their records",
                    &ours.name,
                );
            }
            let changes = changes_at_source(
                &view.broker_config,
                (&ours.overrides, replication_factor(ours)),
                (config, their_replication_factor(theirs)),
                &defaults,
            );
            if !changes.is_empty()
                && let Err(error) = self.source.change_settings(Resource::Topic(&ours.name), &changes).await
            {
                outcome = outcome.and(Err(error));
            } else {
                written.topics.insert(ours.name.clone(), ours.clone());
            }
        }
        Ok(outcome?)
    }
}

/// The source's defaults, as far as these topics show them.
pub(crate) fn defaults_of(configs: &[Option<SourceConfig>]) -> ConfigMap {
    let mut defaults = ConfigMap::new();
    for (key, value) in configs.iter().flatten().flat_map(|it| &it.inherited) {
        if !defaults.contains_key(key) {
            defaults.insert(key.clone(), value.clone());
        }
    }
    defaults
}

/// A reassignment adds replicas temporarily, so the smallest list counts.
pub(super) fn their_replication_factor(topic: &Topic) -> usize {
    topic.partitions.iter().map(|it| it.replicas.len()).min().unwrap_or(1)
}
