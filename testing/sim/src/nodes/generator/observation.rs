//! Everything that a consumer can read from a cluster.
use super::client::{Client, Content, EARLIEST, Entry, Failure, LATEST, Target, entries};
use super::model::WriteId;
use super::steps::{Group, TopicName};
use super::topics::TOPIC_RESOURCE;
use kafka_wire::messages::describe_configs::DescribeConfigsResource;
use kafka_wire::messages::describe_share_group_offsets::DescribeShareGroupOffsetsRequestGroup;
use kafka_wire::messages::{DescribeConfigsRequest, DescribeShareGroupOffsetsRequest};
use kafka_wire::{ErrorCode, Response};
use std::collections::{BTreeMap, BTreeSet};
use uuid::Uuid;

/// After this many empty responses below the high watermark, the rest of a log counts as a gap.
const EMPTY_RESPONSES_MAX: u32 = 4;
/// How much longer the reader of a tiered topic waits. A full cache of remote reads can delay a download for 2 s.
const REMOTE_WAIT_MS: u64 = 2_000;

/// What its marker says about a record, or a `read_committed` fetch if the marker may be lost.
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
    /// All batches, including the markers.
    pub(super) batches: BTreeMap<i64, Entry>,
    pub(super) replicas: BTreeSet<i32>,
    pub(super) share_start: Option<i64>,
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
    /// Those that the model knows. It is empty if they were not read.
    pub(super) settings: BTreeMap<String, String>,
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
                let described = topic.partitions.iter().filter(|it| it.partition_index as usize == index);
                let replicas = described.flat_map(|it| it.replica_nodes.iter().copied()).collect();
                partitions
                    .push(ObservedPartition { replicas, ..read.map_err(|failure| failure.to_string())? });
            }
            observation
                .insert(name, ObservedTopic { id: topic.topic_id, partitions, settings: BTreeMap::new() });
        }
        Ok(observation)
    }

    /// Reads a standby at any moment. A new leader's high watermark can be lower than its predecessor's, and ListOffsets fails until
    /// it has caught up (KIP-207). The topics are read again after that request if records appear to be gone.
    pub(super) async fn observe_standby(&mut self) -> Result<Observation, String> {
        let observation = self.observe(&[]).await?;
        let shorter = self.model.borrow().shorter_copies(&observation);
        for &(name, index) in &shorter {
            self.list_offset(name.as_str(), index, LATEST).await.map_err(|failure| failure.to_string())?;
        }
        if shorter.is_empty() { Ok(observation) } else { self.observe(&[]).await }
    }

    /// Also reads the topics' settings.
    pub(super) async fn observe_with_settings(&mut self, groups: &[Group]) -> Result<Observation, String> {
        let mut observation = self.observe(groups).await?;
        for (name, observed) in &mut observation {
            observed.settings = self.read_settings(*name).await.map_err(|failure| failure.to_string())?;
        }
        Ok(observation)
    }

    /// Reads everything from the cluster that orders the writes.
    pub(super) async fn observe_active(&mut self) -> Result<Observation, String> {
        let groups = Vec::from_iter(self.model.borrow().groups.iter().copied());
        let mut observation = self.observe_with_settings(&groups).await?;
        if self.model.borrow().share_group.exists {
            self.read_share_offsets(&mut observation).await.map_err(|failure| failure.to_string())?;
        }
        Ok(observation)
    }

    async fn read_settings(&mut self, name: TopicName) -> Result<BTreeMap<String, String>, Failure> {
        let keys: BTreeSet<String> = {
            let model = self.model.borrow();
            let topics = model.history.topics.values().filter(|topic| topic.name == name);
            topics
                .flat_map(|topic| topic.settings.keys().cloned())
                .chain(["retention.ms".to_owned()])
                .collect()
        };
        let resources = vec![DescribeConfigsResource {
            resource_type: TOPIC_RESOURCE,
            resource_name: name.as_str().into(),
            configuration_keys: Some(keys.into_iter().map(Into::into).collect()),
        }];
        let request = DescribeConfigsRequest { resources, ..Default::default() };
        let Response::DescribeConfigs(response) = self.send(Target::Controller, request, 4).await? else {
            unreachable!()
        };
        let configs = response.results.into_iter().flat_map(|it| it.configs);
        Ok(configs.map(|it| (it.name.to_string(), it.value.unwrap_or_default().to_string())).collect())
    }

    async fn read_share_offsets(&mut self, observation: &mut Observation) -> Result<(), Failure> {
        let group =
            DescribeShareGroupOffsetsRequestGroup { group_id: Group::Share.as_str().into(), topics: None };
        let request = DescribeShareGroupOffsetsRequest { groups: vec![group] };
        let described = match self.send(Target::Group(Group::Share), request, 1).await {
            Ok(Response::DescribeShareGroupOffsets(it)) => it.groups.into_iter().flat_map(|it| it.topics),
            Err(failure) if failure.code != Some(ErrorCode::GROUP_ID_NOT_FOUND) => return Err(failure),
            _ => return Ok(()),
        };
        for topic in described {
            let Some(observed) = observation.values_mut().find(|it| it.id == topic.topic_id) else {
                continue;
            };
            for partition in topic.partitions.iter().filter(|it| it.start_offset >= 0) {
                if let Some(observed) = observed.partitions.get_mut(partition.partition_index as usize) {
                    observed.share_start = Some(partition.start_offset);
                }
            }
        }
        Ok(())
    }

    async fn observe_partition(
        &mut self,
        name: &'static str,
        index: usize,
        groups: &[Group],
    ) -> Result<ObservedPartition, Failure> {
        let mut observed = ObservedPartition::default();
        let (mut offset, mut empty_responses, mut remote_waited_ms) = (0, 0, 0);
        let mut open = BTreeMap::<i64, Vec<i64>>::new();
        let is_tiered = name == TopicName::Tiered.as_str();
        // The offsets of the records whose marker may have been in a lost object.
        let mut before_gaps = BTreeSet::<i64>::new();
        loop {
            let (requested_ms, earlier_retries) = (self.now_ms(), self.retries);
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
                if entry.offset > offset && is_tiered {
                    before_gaps.extend(open.values().flatten());
                }
                offset = entry.offset + 1;
                observed.batches.insert(entry.offset, *entry);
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
            if offset >= observed.end {
                break;
            }
            if offset != first {
                (empty_responses, remote_waited_ms) = (0, 0);
                continue;
            }
            let responded_ms = self.now_ms();
            if empty_responses < EMPTY_RESPONSES_MAX {
                empty_responses += 1;
                self.backs_off().await;
            } else if is_tiered && remote_waited_ms < REMOTE_WAIT_MS {
                self.backs_off().await;
                remote_waited_ms += self.now_ms() - responded_ms;
            } else {
                break;
            }
            // The remaining requests keep their time for retries. The wait includes the time for which the broker
            // has delayed the empty response, unless the fetch had to be repeated after an error.
            let waiting_since_ms = if self.retries == earlier_retries { requested_ms } else { responded_ms };
            self.deadline_ms = self.deadline_ms.saturating_add(self.now_ms() - waiting_since_ms);
        }
        if offset < observed.end && is_tiered {
            before_gaps.extend(open.values().flatten());
        }
        for offset in before_gaps {
            if let Some(visibility) = self.fetch_visibility(name, index, offset).await? {
                observed.records.entry(offset).and_modify(|record| record.1 = visibility);
            }
        }
        for group in groups {
            observed.committed.insert(*group, self.committed_offset(*group, name, index, false).await?);
        }
        Ok(observed)
    }

    /// Whether a `read_committed` consumer delivers or skips a transactional record. `None` if its offset is not stable yet.
    async fn fetch_visibility(
        &mut self,
        name: &'static str,
        index: usize,
        offset: i64,
    ) -> Result<Option<Visibility>, Failure> {
        loop {
            let data = self.fetch(name, index, offset, true).await?;
            if data.last_stable_offset <= offset {
                return Ok(None);
            }
            let batches = entries(data.records.unwrap_or_default().to_bytes());
            // A response without the record, as during a download, does not list its transaction either.
            if let Some(entry) = batches.iter().find(|it| it.offset == offset) {
                let aborted = data.aborted_transactions.unwrap_or_default();
                let is_aborted =
                    aborted.iter().any(|it| it.producer_id == entry.producer_id && it.first_offset <= offset);
                return Ok(Some(if is_aborted { Visibility::Aborted } else { Visibility::Visible }));
            }
            if !batches.is_empty() || !self.backs_off().await {
                let what = format!("a read_committed fetch of {name}-{index} lacks offset {offset}, and");
                return Err(Failure::new(what, Some(data.error_code)));
            }
        }
    }
}
