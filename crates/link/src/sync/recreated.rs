//! After a promotion: replaces the source's topic when this cluster has created another one with its name.
//!
//! Invariants: nothing is written back to a topic that has the records of another. Only the source has those records, so they are
//! deleted only after the delete delay, during which they must not change, or at an operator's request. A topic that the link has
//! never copied or created is deleted only at that request. A topic without records is not reused if a group has an offset above 0
//! in it, because that group would skip the new records after a demotion.
//! Tested in `compat/links/test_rights.py` and `crates/kafka/tests/it/link_metadata.rs`.
use super::offsets::SHARE;
use super::{Result, Round, SyncError, concurrently};
use crate::check::optional;
use client::Error;
use client::kafka::{Isolation, ListedGroup, OffsetSpec, Topic};
use controller::link::Hold;
use controller::link::LinkedTopic;
use controller::view::TopicView;
use log::id::format_id;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// The kind of the recorded names of the topics that only the source still has.
const DELETED: &str = "deleted-topics";

/// What becomes of the source's topic.
pub(super) enum Outcome {
    /// It has never had a record and no group has an offset above 0 in it, so it can take the local topic's records.
    Unused,
    Deleted,
    Held(Hold),
}

/// For each held topic, the source's end offsets and when the delay ends.
#[derive(Default)]
pub(super) struct Delays(BTreeMap<Arc<str>, (BTreeMap<i32, i64>, u64)>);

/// A topic's ID as the link's entries have it.
pub(super) fn source_id(topic: &Topic) -> Option<String> {
    Some(topic.id).filter(|id| !id.is_nil()).map(format_id)
}

fn deleted_name(name: &str, source_id: Option<&str>) -> String {
    format!("{name}:{}", source_id.unwrap_or_default())
}

impl Round<'_> {
    /// Remembers the topics that were deleted here, before their entries are removed.
    pub(super) async fn record_deleted(&self, topics: &[(&Arc<str>, &Arc<LinkedTopic>)]) -> Result<()> {
        let related = topics.iter().filter(|(_, entry)| entry.hold != Some(Hold::Unrelated));
        let names: BTreeSet<String> =
            related.map(|(name, entry)| deleted_name(name, entry.source_id.as_deref())).collect();
        if !names.is_empty() {
            self.context.controller.record_copied(self.link, DELETED, &names).await?;
        }
        Ok(())
    }

    /// Whether the source's topic is the copy or the origin of an earlier local topic.
    async fn is_predecessor(&self, ours: &TopicView, theirs: &Topic) -> Result<bool> {
        let id = source_id(theirs);
        if let Some(entry) = self.link.topics.get(&ours.name) {
            let is_same = entry.source_id == id || (entry.source_id.is_none() && entry.hold.is_none());
            return Ok(is_same && entry.hold != Some(Hold::Unrelated));
        }
        let deleted = self.context.controller.record_copied(self.link, DELETED, &BTreeSet::new()).await?;
        Ok(deleted.contains(&deleted_name(&ours.name, id.as_deref())))
    }

    /// Decides about a topic of the source that does not belong to the local one. It stays held if a request fails.
    pub(super) async fn resolve(
        &self,
        delays: &mut Delays,
        ours: &TopicView,
        theirs: &Topic,
    ) -> Result<(Outcome, Result<()>)> {
        let reason =
            if self.is_predecessor(ours, theirs).await? { Hold::RecreatedHere } else { Hold::Unrelated };
        let resolved = async {
            let partitions: Vec<i32> = theirs.partitions.iter().map(|it| it.index).collect();
            let ends =
                self.source.offsets(&ours.name, &partitions, OffsetSpec::End, Isolation::Uncommitted).await?;
            let is_empty = !ends.is_empty() && ends.values().all(|end| *end == 0);
            let now_ms = self.context.world.clock.monotonic_ms();
            let earlier = delays.0.remove(&ours.name).filter(|(earlier, _)| *earlier == ends);
            let due_ms = earlier.map_or(now_ms.saturating_add(self.link.delete_delay_ms), |it| it.1);
            delays.0.insert(ours.name.clone(), (ends, due_ms));
            let mut held = Ok(Outcome::Held(reason.clone()));
            // An empty predecessor is deleted too, because that removes the offsets of its groups.
            if reason == Hold::RecreatedHere && (is_empty || now_ms >= due_ms) {
                match self.delete_if_creatable(theirs).await {
                    Err(error) if error.is_limitation() => held = Err(error),
                    deleted => return deleted.map(|()| Outcome::Deleted),
                }
            }
            if is_empty
                && theirs.partitions.len() <= ours.partitions.len()
                && !self.has_offsets_at_source(&ours.name).await?
            {
                return Ok(Outcome::Unused);
            }
            base::mark!("link.recreated_topic_held");
            held
        };
        Ok(match resolved.await {
            Ok(outcome) => (outcome, Ok(())),
            Err(error) => (Outcome::Held(reason), Err(error)),
        })
    }

    /// Whether a group has an offset above 0 in the source's topic. Only the groups that the link may describe count.
    async fn has_offsets_at_source(&self, topic: &str) -> Result<bool> {
        let groups = optional(self.source.all_groups().await)?.unwrap_or_default();
        let reads: Vec<_> = groups.iter().map(|group| self.has_offset_at_source(group, topic)).collect();
        let found = concurrently(reads).await.into_iter().collect::<Result<Vec<bool>>>()?;
        Ok(found.contains(&true))
    }

    async fn has_offset_at_source(&self, group: &ListedGroup, topic: &str) -> Result<bool> {
        if group.kind == SHARE {
            let offsets = optional(self.source.share_offsets(&group.name).await)?.unwrap_or_default();
            return Ok(offsets.iter().any(|((name, _), it)| name == topic && it.start > Some(0)));
        }
        let offsets = optional(self.source.committed(&group.name).await)?.unwrap_or_default();
        Ok(offsets.iter().any(|((name, _), it)| name == topic && it.offset > 0))
    }

    /// Forgets the delays of the topics that are no longer held.
    pub(super) fn end_delays(&self, delays: &mut Delays) {
        delays.0.retain(|name, _| self.link.topics.get(name).is_some_and(|it| it.hold.is_some()));
    }

    /// Deletes the source's topic for which a local one is held.
    pub(super) async fn release_at_source(&self, name: &str) -> Result<()> {
        let Some(entry) = self.link.topics.get(name).filter(|it| it.hold.is_some()) else {
            return Err(SyncError::Refused(format!("the link holds no topic named {name}")));
        };
        match self.source.cluster_with(&[name]).await {
            Err(Error::Missing(_)) => Ok(()),
            Ok(cluster) if source_id(cluster.topic(name)?) == entry.source_id => {
                self.delete_at_source(cluster.topic(name)?).await
            }
            Ok(_) => Err(SyncError::Refused(format!(
                "the source has just recreated {name}; check its records there, and then retry"
            ))),
            Err(error) => Err(error.into()),
        }
    }

    /// The write-back of records needs the permission to delete, but not the one to create.
    async fn delete_if_creatable(&self, theirs: &Topic) -> Result<()> {
        self.source.check_create_permission(&theirs.name).await?;
        self.delete_at_source(theirs).await
    }

    async fn delete_at_source(&self, theirs: &Topic) -> Result<()> {
        // A driver with an outdated view must not delete a topic of a source that orders the writes again.
        let current = self.context.controller.synced_link().await?;
        if current.is_none_or(|it| it.generation != self.link.generation) {
            return Err(SyncError::Refused("another node has changed the link".to_owned()));
        }
        base::mark!("link.topic_recreated_at_source");
        tracing::warn!(
            topic = theirs.name,
            "deleting a topic at the link's source, because this cluster has recreated it"
        );
        match self.source.delete_topic_by_id(theirs).await {
            Err(Error::Missing(_)) => Ok(()),
            outcome => Ok(outcome?),
        }
    }
}
