//! Creates and grows the copies of the source's topics, and holds those that the source has deleted or replaced.
//!
//! Invariants: a copy has its source's topic ID and is linked from the moment it exists. A hold that stale metadata or a missing
//! permission caused ends by itself, if the topic ID proves that the topic is still the same.
//! Tested in `compat/links/test_following.py` and `crates/kafka/tests/it/link_metadata.rs`.
use super::configs::{self, SourceConfig, TOPICS_PER_REQUEST};
use super::{Report, Result, Round, SyncError, TIMEOUT_MS, concurrently};
use crate::error_code::check;
use crate::missing_topics::{is_missing, to_store};
use base::Mutex;
use client::kafka::{Isolation, OffsetSpec};
use controller::admin::NewTopic;
use controller::config::ConfigMap;
use controller::link::{Hold, LinkState, LinkView, LinkedTopic, MissingTopic, NodeStatus, TopicCheck};
use controller::view::{OFFSETS_TOPIC, SCHEMAS_TOPIC, TRANSACTIONS_TOPIC, TopicView, is_internal_topic};
use kafka_wire::ErrorCode;
use kafka_wire::messages::metadata::{MetadataRequestTopic, MetadataResponseTopic};
use kafka_wire::messages::{MetadataRequest, MetadataResponse};
use log::id::format_id;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use uuid::Uuid;

/// Apache Kafka's list of tiered segments, which it does not mark as internal.
const REMOTE_LOG_METADATA_TOPIC: &str = "__remote_log_metadata";
/// The most partitions that a source can make this cluster create.
const LINKED_PARTITIONS_MAX: usize = 100_000;

/// Whether a linked topic is outside the link's filter, which `zoolog link update` has changed.
pub(crate) fn is_deselected(link: &controller::link::LinkView, name: &str) -> bool {
    !is_internal_topic(name) && name != SCHEMAS_TOPIC && !link.matches(name)
}

impl Round<'_> {
    /// Lists the selected topics that are missing, with their last errors. It includes held topics, because a release deletes them.
    pub(super) fn list_missing_topics(&self, metadata: &MetadataResponse, status: &mut NodeStatus) {
        let view = self.context.controller.view();
        let earlier = status.missing_topics.as_ref().unwrap_or(&self.link.missing_topics);
        let listed = self.selected(metadata).into_iter().filter_map(|(name, topic)| {
            let source_partitions = topic.partitions.len();
            let earlier = earlier.get(name).cloned().unwrap_or_default();
            (self.link.holds(name) || is_missing(&view, self.link, name, source_partitions))
                .then(|| (name.to_owned(), MissingTopic { source_partitions, ..earlier }))
        });
        status.missing_topics = Some(listed.collect());
    }

    fn selected<'m>(&self, metadata: &'m MetadataResponse) -> BTreeMap<&'m str, &'m MetadataResponseTopic> {
        let named = metadata.topics.iter().filter_map(|topic| Some((topic.name.as_deref()?, topic)));
        named.filter(|(name, topic)| self.selects(name, topic)).collect()
    }

    /// A topic that is held from now on keeps `last_check`.
    pub(super) async fn copy_topics(
        &self,
        metadata: &MetadataResponse,
        last_check: Option<TopicCheck>,
        report: &mut Report,
    ) -> Result<()> {
        let (controller, view) = (&self.context.controller, self.context.controller.view());
        let selected = self.selected(metadata);
        let partitions: usize = selected.values().map(|topic| topic.partitions.len()).sum();
        if partitions > LINKED_PARTITIONS_MAX {
            return Err(SyncError::Refused(format!(
                "the source has {partitions} partitions, but a link copies at most {LINKED_PARTITIONS_MAX}; select fewer with --topics"
            )));
        }
        let mut ids = BTreeSet::new();
        if let Some(topic) = selected.values().find(|it| !it.topic_id.is_nil() && !ids.insert(it.topic_id)) {
            return Err(SyncError::Refused(format!(
                "the source has two topics with the ID {}",
                format_id(topic.topic_id)
            )));
        }
        let mut entries: Vec<(Arc<str>, Option<LinkedTopic>)> = Vec::new();
        for (name, entry) in self.link.topics.iter().filter(|(name, _)| !selected.contains_key(&***name)) {
            let reason = hold_if_absent(entry.hold.clone(), is_deselected(self.link, name));
            let held = LinkedTopic { hold: Some(reason), ..(**entry).clone() };
            entries.push((name.clone(), (!super::is_deleted(&view, name)).then_some(held)));
        }
        let mut former_copies = BTreeSet::new();
        if self.link.is_failback && self.link.state == LinkState::Starting {
            let ids: BTreeMap<&str, Uuid> =
                metadata.topics.iter().filter_map(|it| Some((it.name.as_deref()?, it.topic_id))).collect();
            let unlinked = view.topics.values().filter(|it| !self.link.links(&it.name));
            for topic in unlinked.filter(|it| is_former_copy(self.link, it, ids.get(&*it.name).copied())) {
                let hold = Some(hold_if_absent(None, is_deselected(self.link, &topic.name)));
                entries.push((topic.name.clone(), Some(LinkedTopic { hold, ..LinkedTopic::default() })));
                former_copies.insert(topic.name.clone());
            }
        }
        let (mut new, mut existing) = (Vec::new(), Vec::new());
        for (name, topic) in selected {
            if topic.partitions.is_empty() {
                report.add_topic(name, check(topic.error_code, "the source").map_err(Into::into));
            } else if let Some(local) = view.topic(name) {
                let mut entry = entry_for(local, self.link.topics.get(name).map(|it| &**it), topic);
                if self.link.is_failback && !self.link.links(name) && entry.hold.is_none() {
                    (entry.is_released, entry.is_failback) = (true, true);
                }
                existing.push((local, topic, entry.hold.clone()));
                entries.push((name.into(), Some(entry)));
            } else {
                new.push((name, topic));
            }
        }
        for (name, entry) in &mut entries {
            if let Some(entry) = entry.as_mut().filter(|it| it.hold.is_some() != self.link.holds(name)) {
                entry.held_ms = entry.hold.is_some().then(|| self.context.world.clock.wall_ms());
                // The source's offsets do not refer to the records of a former copy, and no check confirms any of them.
                let check = if former_copies.contains(name) {
                    Some(TopicCheck::default())
                } else {
                    last_check.clone()
                };
                entry.topic_check = entry.hold.as_ref().and(check);
            }
        }
        entries.retain(|(name, entry)| self.link.topics.get(name).map(|it| &**it) != entry.as_ref());
        controller.update_linked_topics(self.link, &entries).await?;
        for (local, topic, hold) in existing {
            let outcome = match hold {
                None if topic.partitions.len() > local.partitions.len() => {
                    let count = topic.partitions.len() as i32;
                    controller
                        .create_partitions(&local.name, count, None, false, TIMEOUT_MS)
                        .await
                        .map_err(Into::into)
                }
                // The hold is from an earlier round, so clients no longer write to the topic.
                Some(Hold::Conflict) if self.link.links(&local.name) => self.delete_if_unused(local).await,
                _ => continue,
            };
            report.add_topic(&local.name, outcome);
        }
        Box::pin(self.omit_deleted_topics(metadata, &mut new, report)).await;
        for (index, chunk) in new.chunks(TOPICS_PER_REQUEST).enumerate() {
            let ids = chunk.iter().map(|(_, topic)| topic.topic_id).filter(|id| !id.is_nil());
            let ids: Vec<String> = ids.map(format_id).collect();
            if let Err(reason) = crate::groups::delete_share_states(self.context, self.link, ids).await {
                let skipped = new.iter().skip(index * TOPICS_PER_REQUEST);
                report.topic_errors.extend(skipped.map(|(name, _)| ((*name).to_owned(), reason.clone())));
                report.add("new topics", Err(SyncError::Refused(reason)));
                break;
            }
            let names: Vec<&str> = chunk.iter().map(|(name, _)| *name).collect();
            let described = configs::describe(self.source, configs::OF_TOPIC, &names).await?;
            let creations =
                chunk.iter().zip(described).map(|((name, topic), config)| self.create(name, topic, config));
            let creations: Vec<_> = creations.collect();
            for (name, outcome) in names.iter().zip(concurrently(creations).await) {
                report.add_topic(name, outcome);
            }
        }
        Ok(())
    }

    fn selects(&self, name: &str, topic: &MetadataResponseTopic) -> bool {
        self.selects_name(name) && (!topic.is_internal || is_internal_topic(name) || name == SCHEMAS_TOPIC)
    }

    pub(super) fn selects_name(&self, name: &str) -> bool {
        selects_name(self.link, name)
    }

    async fn create(
        &self,
        name: &str,
        topic: &MetadataResponseTopic,
        config: Result<SourceConfig>,
    ) -> Result<()> {
        let (controller, view) = (&self.context.controller, self.context.controller.view());
        let at_source = super::lowest_factor(topic);
        let default = usize::try_from(view.default_replication_factor()).unwrap_or(1);
        let wanted = i16::try_from(at_source.max(default)).unwrap_or(i16::MAX);
        let replication_factor = controller.factor_of_internal_topic(&view, name, wanted)?;
        let overrides = match config {
            Ok(config) => {
                configs::translate(
                    &view.broker_config,
                    &config,
                    &ConfigMap::new(),
                    replication_factor.unsigned_abs().into(),
                )
                .0
            }
            Err(error) if error.is_limitation() => configs::unlimited_retention(),
            Err(error) => return Err(error),
        };
        let new = NewTopic {
            name: name.to_owned(),
            partitions: topic.partitions.len() as i32,
            replication_factor,
            assignments: Vec::new(),
            configs: overrides.into_iter().map(|(key, value)| (key, Some(value))).collect(),
        };
        let id = Some(topic.topic_id).filter(|id| !id.is_nil());
        Ok(controller.create_linked_topic(self.link, &new, id, TIMEOUT_MS).await?)
    }

    /// A read-only request can make a cluster create these topics, which then must not block the link.
    async fn delete_if_unused(&self, local: &TopicView) -> Result<()> {
        if ![OFFSETS_TOPIC, TRANSACTIONS_TOPIC, SCHEMAS_TOPIC].contains(&&*local.name) {
            return Ok(());
        }
        let partitions: Vec<i32> = (0..local.partitions.len() as i32).collect();
        let ends = self
            .context
            .local
            .offsets(&local.name, &partitions, OffsetSpec::End, Isolation::Uncommitted)
            .await?;
        if ends.values().all(|end| *end == 0) {
            self.context.controller.delete_topic(&local.name, Some(local.id), TIMEOUT_MS).await?;
        }
        Ok(())
    }

    /// Deletes a held topic, which the next round copies again if the source has it. Any other topic may follow the
    /// truncations and deletions that the source has made so far. A topic that will be copied again is first listed as missing.
    pub(super) async fn release(
        &self,
        name: &str,
        recopy: bool,
        status: &Mutex<NodeStatus>,
        report: &mut Report,
    ) -> Result<()> {
        let (controller, view) = (&self.context.controller, self.context.controller.view());
        let (Some(entry), Some(local)) = (self.link.topics.get(name), view.topic(name)) else {
            return Err(SyncError::Refused(format!("the link does not copy a topic named {name}")));
        };
        let mut updated_link = None;
        let entry = match entry.hold {
            _ if is_deselected(self.link, name) => None,
            None => {
                let count = local.partitions.len();
                if self.find(name).await?.is_some_and(|it| (1..count).contains(&it.partitions.len())) {
                    let advice = crate::advice::for_extra_partitions(name, count);
                    return Err(SyncError::Refused(format!("{name}-{}: {advice}", count - 1)));
                }
                let released_logs = self.read_released_logs(name, count, report).await?;
                Some(LinkedTopic {
                    is_released: true,
                    is_failback: false,
                    is_recopied: recopy || entry.is_recopied,
                    released_logs,
                    ..(**entry).clone()
                })
            }
            Some(_) => {
                let found = self.find(name).await?;
                if let Some(topic) = &found {
                    updated_link =
                        Some(self.list_released_topic(name, topic.partitions.len(), status).await?);
                }
                found.map(|topic| entry_for(local, Some(entry), &topic)).filter(|entry| entry.hold.is_none())
            }
        };
        if entry.is_none() {
            controller.delete_topic(name, Some(local.id), TIMEOUT_MS).await?;
        }
        let link = updated_link.as_deref().unwrap_or(self.link);
        Ok(controller.update_linked_topics(link, &[(name.into(), entry)]).await?)
    }

    /// Lists a held topic as missing in `status`, and in the link's record. Returns the changed link.
    async fn list_released_topic(
        &self,
        name: &str,
        source_partitions: usize,
        status: &Mutex<NodeStatus>,
    ) -> Result<Arc<LinkView>> {
        let (controller, missing) =
            (&self.context.controller, MissingTopic { source_partitions, ..MissingTopic::default() });
        // The list lacks the topic if the last round began the hold, or if this controller has not run a round yet.
        status
            .lock()
            .missing_topics
            .get_or_insert_with(|| self.link.missing_topics.clone())
            .insert(name.to_owned(), missing.clone());
        let mut record = self.link.record.clone();
        record.missing_topics.insert(name.to_owned(), missing);
        record.missing_topics = to_store(&record.missing_topics);
        Ok(controller.update_link(self.link, &record).await?)
    }

    /// Unlike the list of all topics, this distinguishes a deleted topic from a forbidden one.
    async fn find(&self, name: &str) -> Result<Option<MetadataResponseTopic>> {
        let topics = Some(vec![MetadataRequestTopic { name: Some(name.into()), ..Default::default() }]);
        let request = MetadataRequest { topics, allow_auto_topic_creation: false, ..Default::default() };
        let topic = self.source.call_any(&request).await?.topics.pop();
        match topic.as_ref().map_or(ErrorCode::UNKNOWN_SERVER_ERROR, |it| it.error_code) {
            ErrorCode::UNKNOWN_TOPIC_OR_PARTITION => Ok(None),
            code => Ok(check(code, format!("topic {name} at the source")).map(|()| topic)?),
        }
    }
}

/// Whether the link copies a topic with this name.
pub(crate) fn selects_name(link: &LinkView, name: &str) -> bool {
    match name {
        OFFSETS_TOPIC | TRANSACTIONS_TOPIC => link.copies_coordinators,
        SCHEMAS_TOPIC => true,
        REMOTE_LOG_METADATA_TOPIC => false,
        _ => !is_internal_topic(name) && link.matches(name),
    }
}

/// Whether a fail-back holds a local topic, because the source has deleted it or the link does not select the source's copy of it.
pub(crate) fn is_former_copy(link: &LinkView, local: &TopicView, source_id: Option<Uuid>) -> bool {
    let is_selected = selects_name(link, &local.name);
    !is_internal_topic(&local.name)
        && &*local.name != SCHEMAS_TOPIC
        && source_id.map_or(is_selected, |id| id == local.id && !is_selected)
}

/// The hold of a topic that the source does not list or the filter does not select. A deselection replaces no other hold, because
/// selecting the topic again ends it. Nothing replaces a conflict, because that topic was never a copy.
fn hold_if_absent(earlier: Option<Hold>, is_deselected: bool) -> Hold {
    match earlier {
        Some(Hold::Conflict) => Hold::Conflict,
        _ if is_deselected => earlier.unwrap_or(Hold::Deselected),
        _ => Hold::Deleted,
    }
}

/// The link's entry for a topic that both clusters have.
fn entry_for(local: &TopicView, known: Option<&LinkedTopic>, source: &MetadataResponseTopic) -> LinkedTopic {
    let source_id = Some(source.topic_id).filter(|id| !id.is_nil()).map(format_id);
    let mut entry = known.cloned().unwrap_or_default();
    if source.topic_id == local.id || (source_id.is_some() && source_id == entry.source_id) {
        return LinkedTopic { source_id, hold: None, ..entry };
    }
    let has_other_id = source_id.is_some() && entry.source_id.is_some();
    if known.is_none() {
        entry.hold = Some(Hold::Conflict);
    } else if has_other_id || entry.hold == Some(Hold::Deleted) {
        entry.hold = Some(Hold::Recreated);
    } else if entry.hold.take_if(|it| *it == Hold::Deselected).is_some() || entry.hold.is_none() {
        // An upgrade of the source can give its topics IDs.
        entry.source_id = entry.source_id.or(source_id);
    }
    entry
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_absent_topic_keeps_the_evidence_that_it_is_not_the_sources() {
        for (earlier, if_deselected, if_deleted) in [
            (None, Hold::Deselected, Hold::Deleted),
            (Some(Hold::Deselected), Hold::Deselected, Hold::Deleted),
            (Some(Hold::Deleted), Hold::Deleted, Hold::Deleted),
            (Some(Hold::Recreated), Hold::Recreated, Hold::Deleted),
            (Some(Hold::Conflict), Hold::Conflict, Hold::Conflict),
        ] {
            assert_eq!(
                [true, false].map(|it| hold_if_absent(earlier.clone(), it)),
                [if_deselected, if_deleted]
            );
        }
    }
}
