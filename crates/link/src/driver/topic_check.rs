//! Maintains the link's [`TopicCheck`], by which a failover decides to which topic a committed offset belongs.
//!
//! Invariants: a check covers further topics only once it is stored, because that write ends their generation. A check that fails
//! leaves the earlier one, with which a failover only returns groups to earlier offsets.
//! Tested in `compat/links/test_standby_groups.py` and `testing/sim/regressions/failover-with-a-recreated-topic.steps`.
use super::{Driver, Result};
use crate::sync::unchanged_topics;
use base::Workers;
use client::kafka::{Fetched, Isolation, Kafka, OffsetSpec, Reader, Span};
use controller::link::{LinkView, LinkedTopic, TopicCheck};
use controller::view::OFFSETS_TOPIC;
use kafka_wire::messages::ApiVersionsRequest;
use kafka_wire::{Bytes, OffsetsTopicKey};
use log::{RecordFault, Scratch};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::timeout;

/// How long a check may take, and how long in a failover.
const TIMEOUT: Duration = Duration::from_secs(5);
const FAILOVER_TIMEOUT: Duration = Duration::from_secs(1);
/// How long the search for deleted offsets may take.
const SEARCH_TIMEOUT: Duration = Duration::from_millis(500);

impl Driver {
    /// Repeats the check after a round of copying metadata. The next round holds the topics that fail it.
    pub(super) async fn check_topics(&mut self, link: &LinkView) -> Result<Arc<LinkView>> {
        let mut link = self.current(link)?;
        let Some((check, _)) = self.read_check(&link, TIMEOUT).await.filter(|(_, gone)| gone.is_empty())
        else {
            return Ok(link);
        };
        let coverage = |it: &TopicCheck| (it.generation, it.copied_generation);
        if link.topic_check.as_ref().map(coverage) != Some(coverage(&check)) {
            link = self.change(&link, |it| it.topic_check = Some(check.clone())).await?;
        }
        self.sync.topic_check = Some(check);
        Ok(link)
    }

    /// Stores the last check, which is otherwise done only at intervals.
    pub(super) async fn store_topic_check(&self, link: Arc<LinkView>) -> Result<Arc<LinkView>> {
        match self.sync.last_topic_check(&link) {
            check if check == link.topic_check => Ok(link),
            check => self.change(&link, |it| it.topic_check = check).await,
        }
    }

    /// Stores the last check if a group's offset may have been deleted since the stored one. A failover by a new controller without
    /// the source would otherwise restore that offset. Commits alone cause no write.
    pub(super) async fn store_check_after_deletions(&mut self, link: Arc<LinkView>) -> Result<Arc<LinkView>> {
        let (Some(stored), Some(last)) = (&link.topic_check, &self.sync.topic_check) else { return Ok(link) };
        let (starts, ends) = (self.searched_ends.as_ref().unwrap_or(&stored.end_offsets), &last.end_offsets);
        let is_covered = *ends == stored.end_offsets || ends == starts || {
            let search = has_deletion(&self.context.local, self.context.world.workers, starts, ends);
            timeout(SEARCH_TIMEOUT, search).await == Ok(Some(false))
        };
        let ends = ends.clone();
        let link = if is_covered {
            link
        } else {
            base::mark!("link.topic_check_stored_early");
            self.store_topic_check(link).await?
        };
        self.searched_ends = Some(ends);
        Ok(link)
    }

    /// In a failover, once nothing is copied any more: a source that still responds decides about all remaining commits.
    pub(super) async fn check_topics_finally(&mut self, link: &LinkView) -> Result<Arc<LinkView>> {
        let link = self.current(link)?;
        let Some((check, gone)) = self.read_check(&link, FAILOVER_TIMEOUT).await else { return Ok(link) };
        let (hold, held_ms) = (Some(controller::link::Hold::Gone), Some(self.context.world.clock.wall_ms()));
        let mut entries = Vec::new();
        for (name, entry) in link.topics.iter().filter(|(name, _)| gone.contains(&***name)) {
            base::mark!("link.topic_held_by_failover");
            // Without an earlier check, no commit is confirmed.
            let (hold, topic_check) = (hold.clone(), Some(link.topic_check.clone().unwrap_or_default()));
            entries.push((
                name.clone(),
                Some(LinkedTopic { hold, held_ms, topic_check, ..LinkedTopic::clone(entry) }),
            ));
        }
        self.context.controller.update_linked_topics(&link, &entries).await?;
        self.change(&link, |it| it.topic_check = Some(check)).await
    }

    /// A new check, and the topics that fail it. `None` if the link needs none, or the source does not respond in time.
    async fn read_check(
        &mut self,
        link: &LinkView,
        limit: Duration,
    ) -> Option<(TopicCheck, BTreeSet<String>)> {
        let view = self.context.controller.view();
        if !link.copies_coordinators {
            return None;
        }
        let is_copied = link.links(OFFSETS_TOPIC) && !link.holds(OFFSETS_TOPIC);
        let partitions = view.topic(OFFSETS_TOPIC).filter(|_| is_copied).map_or(0, |it| it.partitions.len());
        let followed = || link.topics.iter().filter(|(_, entry)| entry.hold.is_none());
        let names: BTreeSet<String> = followed().map(|(name, _)| name.to_string()).collect();
        let newest = Some(followed().map(|(_, entry)| entry.linked_generation).max().unwrap_or(0));
        let (source, local) = (self.source(link), self.context.local.clone());
        let read = async {
            // Unlike the next request, this one is not retried if the source is down.
            source.call_any(&ApiVersionsRequest::default()).await.ok()?;
            let end_offsets = end_offsets(&source, partitions).await?;
            let same = unchanged_topics(&source, link, names.clone()).await.ok()?;
            let mut check = TopicCheck { end_offsets, ..link.topic_check.clone().unwrap_or_default() };
            if newest > check.generation {
                check.generation = Some(link.generation);
            }
            if newest > check.copied_generation && has_reached(&local, &check.end_offsets).await {
                check.copied_generation = check.generation;
            }
            Some((check, &names - &same))
        };
        timeout(limit, read).await.ok().flatten()
    }
}

async fn end_offsets(kafka: &Kafka, partitions: usize) -> Option<Vec<i64>> {
    let indexes: Vec<i32> = (0..).take(partitions).collect();
    if indexes.is_empty() {
        return Some(Vec::new());
    }
    let ends = kafka.offsets(OFFSETS_TOPIC, &indexes, OffsetSpec::End, Isolation::Uncommitted).await.ok()?;
    indexes.iter().map(|index| ends.get(index).copied()).collect()
}

async fn has_reached(local: &Kafka, ends: &[i64]) -> bool {
    let ours = end_offsets(local, ends.len()).await;
    ours.is_some_and(|ours| ours.iter().zip(ends).all(|(ours, theirs)| ours >= theirs))
}

/// Whether the copy of `__consumer_offsets` deletes a group's offset between these positions; `None` if it cannot be read that far.
async fn has_deletion(local: &Kafka, workers: Workers, starts: &[i64], ends: &[i64]) -> Option<bool> {
    if !has_reached(local, ends).await {
        return None;
    }
    let starts = starts.iter().copied().chain(std::iter::repeat(0));
    let spans = starts.zip(ends).map(|(from, end)| Span { from, until: Some(*end) });
    let mut reader = Reader::new(local, OFFSETS_TOPIC, (0..).zip(spans).collect(), Isolation::Uncommitted);
    while let Some(fetched) = reader.next().await.ok()? {
        if workers.blocking(move || deletes_offset(&fetched)).await.ok()?.ok()? {
            return Some(true);
        }
    }
    Some(false)
}

fn deletes_offset(fetched: &Fetched) -> std::result::Result<bool, RecordFault> {
    let is_offset = |key: &[u8]| {
        matches!(OffsetsTopicKey::decode(Bytes::copy_from_slice(key)), Ok(Some(OffsetsTopicKey::Offset(_))))
    };
    let mut scratch = Scratch::new();
    for batch in fetched.batches.iter().filter(|it| !it.header().is_control()) {
        for record in batch.records(&mut scratch)? {
            let record = record?;
            if record.value.is_none()
                && fetched.offsets.contains(&record.offset)
                && record.key.is_some_and(is_offset)
            {
                return Ok(true);
            }
        }
    }
    Ok(false)
}
