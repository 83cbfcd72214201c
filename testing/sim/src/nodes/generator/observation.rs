//! Everything that a consumer can read from a cluster.
use super::client::{Client, Content, EARLIEST, Failure, entries};
use super::model::WriteId;
use super::steps::{Group, TopicName};
use kafka_wire::ErrorCode;
use std::collections::BTreeMap;
use uuid::Uuid;

/// After this many empty responses below the high watermark, the rest of a log counts as a gap.
const EMPTY_RESPONSES_MAX: u32 = 4;

/// What the markers say about a record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Visibility {
    /// It is committed, or not transactional.
    Visible,
    Aborted,
    Open,
}

#[derive(Debug, Default)]
pub(super) struct ObservedPartition {
    pub(super) start: i64,
    pub(super) end: i64,
    pub(super) records: BTreeMap<i64, (WriteId, Visibility)>,
    /// Whether a `read_committed` consumer reaches the end.
    pub(super) is_stable: bool,
    pub(super) committed: BTreeMap<Group, i64>,
}

impl ObservedPartition {
    pub(super) fn has(&self, offset: i64, id: WriteId) -> bool {
        self.records.get(&offset).is_some_and(|(found, _)| *found == id)
    }
}

#[derive(Debug)]
pub(super) struct ObservedTopic {
    pub(super) id: Uuid,
    pub(super) partitions: Vec<ObservedPartition>,
}

pub(super) type Observation = BTreeMap<TopicName, ObservedTopic>;

impl Client {
    /// Reads all topics, and the offsets of these groups.
    pub(super) async fn observe(&mut self, groups: &[Group]) -> Result<Observation, String> {
        let metadata = self.metadata(None).await.ok_or("Metadata got no response")?;
        let mut observation = Observation::new();
        for name in TopicName::ALL {
            let Some(topic) = metadata.topics.iter().find(|it| it.name.as_deref() == Some(name.as_str()))
            else {
                continue;
            };
            let mut partitions = Vec::new();
            for index in 0..topic.partitions.len() {
                let read = self.observe_partition(name.as_str(), index, groups).await;
                partitions.push(read.map_err(|failure| failure.to_string())?);
            }
            observation.insert(name, ObservedTopic { id: topic.topic_id, partitions });
        }
        Ok(observation)
    }

    async fn observe_partition(
        &mut self,
        name: &'static str,
        index: usize,
        groups: &[Group],
    ) -> Result<ObservedPartition, Failure> {
        let mut observed = ObservedPartition::default();
        let (mut offset, mut empty_responses) = (0, 0);
        let mut open = BTreeMap::<i64, Vec<i64>>::new();
        loop {
            let data = match self.fetch(name, index, offset, false).await {
                Err(it)
                    if it.code == Some(ErrorCode::OFFSET_OUT_OF_RANGE)
                        && self.now_ms() < self.deadline_ms =>
                {
                    offset = self.list_offset(name, index, EARLIEST).await?;
                    continue;
                }
                result => result?,
            };
            (observed.start, observed.end) = (data.log_start_offset, data.high_watermark);
            observed.is_stable = data.last_stable_offset == data.high_watermark;
            let first = offset;
            for entry in
                entries(data.records.unwrap_or_default().to_bytes()).iter().filter(|it| it.offset >= first)
            {
                offset = entry.offset + 1;
                match entry.content {
                    Content::Record { id, is_transactional: false } => {
                        observed.records.insert(entry.offset, (id, Visibility::Visible));
                    }
                    Content::Record { id, is_transactional: true } => {
                        observed.records.insert(entry.offset, (id, Visibility::Open));
                        open.entry(entry.producer_id).or_default().push(entry.offset);
                    }
                    Content::Marker { commits } => {
                        let visibility = if commits { Visibility::Visible } else { Visibility::Aborted };
                        for offset in open.remove(&entry.producer_id).unwrap_or_default() {
                            observed.records.entry(offset).and_modify(|record| record.1 = visibility);
                        }
                    }
                    Content::Empty => {}
                }
            }
            empty_responses = if offset == first { empty_responses + 1 } else { 0 };
            if offset >= observed.end || empty_responses > EMPTY_RESPONSES_MAX {
                break;
            }
            if offset == first {
                self.backs_off().await;
            }
        }
        for group in groups {
            observed.committed.insert(*group, self.committed_offset(*group, name, index, false).await?);
        }
        Ok(observed)
    }
}
