//! Compares the group offsets that a link polls. Those that it copies are records of `__consumer_offsets`.
use super::Scope;
use client::Error;
use client::kafka::Kafka;
use controller::link::{Difference, DifferenceKind};
use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use std::collections::BTreeMap;

/// How many groups are read at the same time.
const CONCURRENCY: usize = 8;

/// Committed offsets by group, topic and partition.
pub(super) type GroupOffsets = BTreeMap<(String, String, i32), i64>;

async fn committed(kafka: &Kafka, groups: Vec<String>) -> Result<GroupOffsets, Error> {
    let read = |group: String| async move {
        match kafka.committed(&group).await {
            Ok(offsets) => Ok(offsets
                .into_iter()
                .map(|((topic, index), it)| ((group.clone(), topic, index), it.offset))
                .collect()),
            Err(error) if error.is_missing() => Ok(GroupOffsets::new()),
            Err(error) => Err(error),
        }
    };
    let reads: Vec<_> = groups.into_iter().map(read).collect();
    let all: Vec<GroupOffsets> = stream::iter(reads).buffered(CONCURRENCY).try_collect().await?;
    Ok(all.into_iter().flatten().collect())
}

impl Scope<'_> {
    /// The source's offsets in the linked topics.
    pub(super) async fn source_group_offsets(&self) -> Result<GroupOffsets, Error> {
        let groups = self
            .source
            .groups()
            .await?
            .into_iter()
            .filter(|it| it.kind != "share" && !self.link.is_local_group(&it.name));
        let mut offsets = committed(self.source, groups.map(|it| it.name).collect()).await?;
        offsets.retain(|(_, topic, _), _| {
            self.link.topics.get(topic.as_str()).is_some_and(|it| it.hold.is_none())
        });
        Ok(offsets)
    }

    /// Removes from `wanted` the offsets that this cluster has, and returns the differences of the others. A group that keeps
    /// committing agrees if its local offset is between the wanted one and the source's current one.
    pub(super) async fn compare_group_offsets(
        &self,
        wanted: &mut GroupOffsets,
    ) -> Result<Vec<Difference>, Error> {
        let mut groups: Vec<String> = wanted.keys().map(|(group, ..)| group.clone()).collect();
        groups.dedup();
        let ours = committed(&self.context.local, groups.clone()).await?;
        let theirs = committed(self.source, groups).await?;
        wanted.retain(|key, first| {
            let is_copied = |last: &i64| {
                ours.get(key).is_some_and(|it| (*last.min(first)..=*last.max(first)).contains(it))
            };
            !theirs.get(key).is_none_or(is_copied)
        });
        let difference = |(key, first): (&(String, String, i32), &i64)| {
            let (group, topic, index) = key;
            let here = ours.get(key).map_or("none".to_owned(), ToString::to_string);
            Difference {
                kind: DifferenceKind::GroupOffset,
                resource: group.clone(),
                partition: Some(*index),
                only_in: None,
                message: format!(
                    "group {group}: has offset {first} in {topic}-{index} at the source, and {here} in this cluster"
                ),
            }
        };
        Ok(wanted.iter().map(difference).collect())
    }
}
