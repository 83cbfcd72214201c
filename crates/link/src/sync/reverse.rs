//! After a promotion: repeats this cluster's metadata changes at the source, so that a demotion neither leaves records behind nor
//! reverts a change.
//!
//! Invariants: no topic is deleted at the source, and no ACL is added there. A new topic is linked before the source has it, so
//! its records are retained, and a failure to create it is reported as a lost write-back.
use super::configs::{self, OF_TOPIC, TOPICS_PER_REQUEST};
use super::resources::{ACLS, GROUPS, acl_name};
use super::{Result, Round, SyncError};
use client::Error;
use client::kafka::{BrokerClient, NewTopic, Resource, Topic};
use controller::config::ConfigMap;
use controller::link::LinkedTopic;
use controller::view::{OFFSETS_TOPIC, TopicView, is_coordinator_topic};
use log::id::format_id;
use security::authorizer::AclBindingFilter;
use std::collections::BTreeSet;
use takeover::kafka::{OF_GROUP, quota_entity};

/// The key of the FindCoordinator request that makes the source create a coordinator's topic.
const COORDINATOR_KEY: &str = "zoolog-link";

impl Round<'_> {
    /// Writes back all changes, or with `round` only topics, partitions and the configuration of some topics. One failure does
    /// not keep the other topics from being written back.
    pub(super) async fn write_back(&self, round: Option<usize>) -> Result<()> {
        let (view, cluster) = (self.context.controller.view(), self.source.cluster().await?);
        let topics: Vec<&TopicView> =
            view.topics.values().map(|it| &**it).filter(|it| self.selects_name(&it.name)).collect();
        let deleted = self.link.topics.keys().filter(|name| view.topic(name).is_none());
        let mut entries: Vec<_> = deleted.map(|name| (name.clone(), None)).collect();
        entries
            .extend(topics.iter().map(|it| (it.name.clone(), self.entry(it, cluster.topic(&it.name).ok()))));
        entries.retain(|(name, entry)| self.link.topics.get(name).map(|it| &**it) != entry.as_ref());
        self.context.controller.update_linked_topics(self.link, &entries).await?;
        let (mut outcome, mut existing) = (Ok(()), Vec::new());
        for topic in topics {
            let theirs = cluster.topic(&topic.name).ok();
            existing.extend(theirs.filter(|_| !is_coordinator_topic(&topic.name)).map(|_| topic));
            outcome = outcome
                .and(self.create_at_source(topic, theirs, cluster.brokers.len()).await.map_err(Into::into));
        }
        let chunks = existing.len().div_ceil(TOPICS_PER_REQUEST);
        for (index, chunk) in existing.chunks(TOPICS_PER_REQUEST).enumerate() {
            if round.is_none_or(|round| round % chunks == index) {
                outcome = outcome.and(self.write_back_configs(chunk).await);
            }
        }
        if let (None, Some(broker)) = (round, cluster.brokers.first()) {
            let broker = self.source.at(broker.address.clone());
            self.write_back_acls(&broker).await?;
            self.write_back_quotas(&broker).await?;
            self.write_back_group_configs().await?;
        }
        outcome
    }

    /// The link's entry for a local topic.
    fn entry(&self, topic: &TopicView, theirs: Option<&Topic>) -> Option<LinkedTopic> {
        let known = self.link.topics.get(&topic.name).map(|it| LinkedTopic::clone(it));
        // Only with equal partition counts can a demotion replace the records of a coordinator's topic.
        if is_coordinator_topic(&topic.name)
            && theirs.is_none_or(|it| it.partitions.len() != topic.partitions.len())
        {
            return known;
        }
        let local_id = Some(format_id(topic.id));
        let source_id = theirs.map(|it| it.id).filter(|id| !id.is_nil()).map(format_id);
        // The cut says nothing about a topic that either cluster has recreated.
        let known =
            known.filter(|it| it.local_id == local_id && (theirs.is_none() || it.source_id == source_id));
        Some(known.unwrap_or(LinkedTopic { local_id, source_id, ..LinkedTopic::default() }))
    }

    async fn create_at_source(
        &self,
        topic: &TopicView,
        theirs: Option<&Topic>,
        brokers: usize,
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
                let replicas =
                    topic.partitions.first().map_or(1, |it| it.target_replicas().len()).min(brokers);
                let mut settings = Vec::from_iter(ConfigMap::clone(&topic.overrides));
                settings
                    .retain(|(key, _)| !key.starts_with("remote.") && !key.ends_with(".throttled.replicas"));
                let (partitions, replicas) = (Some(count as i32), i16::try_from(replicas).ok());
                source
                    .create_topic(&NewTopic { name: topic.name.to_string(), partitions, replicas, settings })
                    .await
            }
        }
    }

    async fn write_back_configs(&self, topics: &[&TopicView]) -> Result<()> {
        let names: Vec<&str> = topics.iter().map(|it| &*it.name).collect();
        let (broker, mut outcome) = (self.context.controller.view().broker_config.clone(), Ok(()));
        for (topic, config) in topics.iter().zip(configs::describe(self.source, OF_TOPIC, &names).await?) {
            let Some(config) = if_readable(config)? else { continue };
            let replicas = topic.partitions.first().map_or(1, |it| it.target_replicas().len());
            let (mut copied, _) = configs::translate(&broker, &config, &topic.overrides, replicas);
            // A default of the source cannot be removed.
            copied.retain(|key, _| config.overrides.contains_key(key) || topic.overrides.contains_key(key));
            outcome = outcome
                .and(self.change_at_source(Resource::Topic(&topic.name), &copied, &topic.overrides).await);
        }
        outcome
    }

    async fn write_back_group_configs(&self) -> Result<()> {
        for group in self.context.controller.record_copied(self.link, GROUPS, &BTreeSet::new()).await? {
            let ours = self.context.controller.view().group_overrides(&group);
            for config in configs::describe(self.source, OF_GROUP, &[&group]).await? {
                self.change_at_source(Resource::Group(&group), &config?.overrides, &ours).await?;
            }
        }
        Ok(())
    }

    async fn change_at_source(
        &self,
        resource: Resource<'_>,
        theirs: &ConfigMap,
        ours: &ConfigMap,
    ) -> Result<()> {
        let mut keys: BTreeSet<&String> = theirs.keys().chain(ours.keys()).collect();
        keys.retain(|key| theirs.get(*key) != ours.get(*key));
        let changes: Vec<_> = keys.into_iter().map(|key| (key.clone(), ours.get(key).cloned())).collect();
        if !changes.is_empty() {
            self.source.change_settings(resource, &changes).await?;
        }
        Ok(())
    }

    /// Deletes the ACLs that were copied from the source and have been deleted here.
    async fn write_back_acls(&self, broker: &BrokerClient<'_>) -> Result<()> {
        let controller = &self.context.controller;
        let mut deleted = controller.record_copied(self.link, ACLS, &BTreeSet::new()).await?;
        for acl in controller.view().access.authorizer.bindings(&AclBindingFilter::default()) {
            deleted.remove(&acl_name(&acl));
        }
        let mut acls = if_readable(broker.acls().await.map_err(Into::into))?.unwrap_or_default();
        acls.retain(|acl| deleted.contains(&acl_name(acl)));
        if !acls.is_empty() {
            broker.delete_acls(&acls).await?;
        }
        Ok(())
    }

    async fn write_back_quotas(&self, broker: &BrokerClient<'_>) -> Result<()> {
        for (entity, theirs) in if_readable(broker.quotas().await.map_err(Into::into))?.unwrap_or_default() {
            let local = quota_entity(entity.clone().into_iter().collect()).map_err(Error::Settings)?;
            let ours = self.context.controller.view().quotas.values(&local);
            let mut changes: Vec<_> =
                ours.iter().map(|(key, value)| ((*key).to_owned(), Some(*value))).collect();
            changes.extend(
                theirs.keys().filter(|key| ours.iter().all(|it| it.0 != *key)).map(|key| (key.clone(), None)),
            );
            changes.retain(|(key, value)| theirs.get(key) != value.as_ref());
            if !changes.is_empty() {
                broker.change_quotas(&entity, &changes).await?;
            }
        }
        Ok(())
    }
}

/// What the link cannot read at the source is not copied after a demotion either.
fn if_readable<T>(outcome: Result<T>) -> Result<Option<T>> {
    if outcome.as_ref().is_err_and(SyncError::is_limitation) { Ok(None) } else { outcome.map(Some) }
}
