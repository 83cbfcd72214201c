//! Forwards requests about partitions to the source's leaders.
//!
//! Invariants: batches are forwarded unchanged and with `acks=all`, because the copy sees only records below the source's high
//! watermark. Only the local leader forwards them, so it knows which of the source's batches came from other clients.
use super::relay::{REQUEST_TIMEOUT, Relay};
use super::upstream::{
    Connections, LOOKUP_TIMEOUT, LeaderRequests, PartitionName, PartitionResult, Upstream,
};
use crate::api::topics::group;
use crate::errors::Failure;
use broker::{DeleteRecords, DeletedRecords, Isolation, ListOffset, ListedOffset, ProducedPartition};
use client::kafka::{Call, SourceConnection, list_offsets};
use kafka_wire::messages::delete_records::{DeleteRecordsPartition, DeleteRecordsTopic};
use kafka_wire::messages::fetch::PartitionData;
use kafka_wire::messages::produce::{PartitionProduceData, TopicProduceData};
use kafka_wire::messages::{
    DeleteRecordsRequest, DeleteRecordsResponse, FetchResponse, ListOffsetsRequest, ListOffsetsResponse,
    ProduceRequest, ProduceResponse,
};
use kafka_wire::{ApiKey, Bytes, ErrorCode, Records};
use log::BatchHeader;
use std::collections::BTreeSet;
use std::time::Duration;

/// The last Produce version with topic names. The next one differs only in using IDs, which an old source lacks.
const PRODUCE_BY_NAME_UNTIL: i16 = 12;
/// The longest time that the source may wait for replication, so that it responds within [`REQUEST_TIMEOUT`].
const REPLICATION_TIMEOUT_MS: i32 = 20_000;
/// The ListOffsets timestamp that selects the record with the highest timestamp.
const MAX_TIMESTAMP: i64 = -3;
/// How long a fetch without any records waits if it has a held topic, because consumers repeat it at once.
const HELD_FETCH_DELAY: Duration = Duration::from_millis(500);
const NOT_LEADER: ErrorCode = ErrorCode::NOT_LEADER_OR_FOLLOWER;
/// The retriable error for a topic whose copy is not of the source's current topic with that name.
pub(super) const REPLACED: ErrorCode = ErrorCode::UNKNOWN_TOPIC_OR_PARTITION;

/// Batches that were sent to the source.
pub(crate) struct ForwardedBatches {
    /// Each batch's partition and header, or why it was not sent.
    batches: Vec<Result<(PartitionName, Option<BatchHeader>), Failure>>,
    requests: LeaderRequests,
}

impl Relay<'_> {
    /// Checks that this node may forward a write to a partition.
    fn check_partition(&self, (topic, index): &PartitionName) -> Result<(), Failure> {
        self.check(NOT_LEADER)?;
        self.check_topic(topic)?;
        self.forwarder.broker.partitions().get(topic, *index).ok_or(NOT_LEADER)?.check_leader(-1)?;
        Ok(())
    }

    /// Refuses a topic that is held, because the source's topic of this name is missing or is another one.
    pub(super) fn check_topic(&self, topic: &str) -> Result<(), Failure> {
        match self.link.topics.get(topic).and_then(|it| it.hold.as_ref()) {
            Some(reason) => Err(Failure::new(
                ErrorCode::POLICY_VIOLATION,
                format!("The cluster link no longer copies the topic {topic}: {reason}"),
            )),
            None => Ok(()),
        }
    }

    /// Sends batches of `request` to the source without waiting for the responses.
    pub(crate) async fn send_batches(
        &self,
        request: &ProduceRequest,
        version: i16,
        batches: Vec<(PartitionName, Bytes)>,
        connections: &mut Connections,
    ) -> ForwardedBatches {
        let (mut accepted, mut seen, mut outcomes) = (Vec::new(), BTreeSet::new(), Vec::new());
        for (name, records) in batches {
            outcomes.push(self.check_partition(&name).and_then(|()| {
                if !seen.insert(name.clone()) {
                    return Err(Failure::new(ErrorCode::INVALID_REQUEST, "The partition is listed twice."));
                }
                let header = BatchHeader::parse(&records).ok();
                accepted.push((name.clone(), records));
                Ok((name, header))
            }));
        }
        // Kafka expects each topic only once.
        let send = |connection: &SourceConnection, positions: &[usize]| {
            let mut batches: Vec<_> = positions.iter().map(|position| &accepted[*position]).collect();
            batches.sort_by(|one, other| one.0.cmp(&other.0));
            let batches = batches.into_iter().map(|((topic, index), records)| {
                (&**topic, PartitionProduceData { index: *index, records: Some(records.clone()) })
            });
            let request = ProduceRequest {
                transactional_id: request.transactional_id.clone(),
                acks: -1,
                timeout_ms: match request.acks {
                    -1 => request.timeout_ms.min(REPLICATION_TIMEOUT_MS),
                    _ => REPLICATION_TIMEOUT_MS,
                },
                topic_data: group(batches, |name, partition_data| TopicProduceData {
                    name: name.into(),
                    partition_data,
                    ..Default::default()
                }),
            };
            self.send(connection, version.min(PRODUCE_BY_NAME_UNTIL), request.into(), REQUEST_TIMEOUT)
        };
        let names = accepted.iter().map(|(name, _)| name.clone()).collect();
        // With acks=0, the client neither waits nor retries.
        let may_send = || self.may_still_send((request.acks != 0).then_some(request.timeout_ms));
        let requests = self.upstream.send_to_leaders(names, connections, &may_send, &send).await;
        ForwardedBatches { batches: outcomes, requests }
    }

    /// Waits for the results of batches, in the order in which they were given.
    pub(crate) async fn await_batches(&self, forwarded: ForwardedBatches) -> Vec<ProducedPartition> {
        let collecting = self.upstream.collect::<ProduceRequest, _>(forwarded.requests, split_produced);
        let mut results = self.unless_failing_over(collecting).await.unwrap_or_default().into_iter();
        let may_acknowledge = self.check(ErrorCode::REQUEST_TIMED_OUT);
        let mut activity = self.upstream.activity.lock();
        let outcomes = forwarded.batches.into_iter().map(|batch| {
            let (name, header) = batch?;
            let result = results.next().unwrap_or_else(|| Err(ErrorCode::REQUEST_TIMED_OUT.into()));
            if let Some(header) = header {
                let appended = result.as_ref().ok().filter(|it| !it.error.is_error());
                activity.on_batch(name, &header, appended.map(|it| it.base_offset));
            }
            may_acknowledge.clone().and(result)
        });
        let refused = |it: Failure| ProducedPartition::refused(it.code, it.message.map(String::from));
        outcomes.map(|outcome| outcome.unwrap_or_else(refused)).collect()
    }

    /// Asks the source where the copy may lack the result: for end offsets, the highest timestamp, and times after the last
    /// copied record. An application that reads up to the end offset to restore its state, as Kafka Streams does, would otherwise
    /// miss its latest writes.
    pub(super) async fn correct_offsets(
        &self,
        isolation: Isolation,
        wanted: &[ListOffset],
        listed: &mut [ListedOffset],
    ) {
        let failed = |error| ListedOffset { error, timestamp: -1, offset: -1, leader_epoch: -1 };
        let (mut names, mut timestamps, mut slots) = (Vec::new(), Vec::new(), Vec::new());
        for (wanted, slot) in wanted.iter().zip(listed) {
            if slot.error.is_error() || !self.handles(&wanted.topic) {
                continue;
            }
            if self.link.holds(&wanted.topic) {
                *slot = failed(REPLACED);
            } else if matches!(
                (wanted.timestamp, slot.offset),
                (list_offsets::LATEST | MAX_TIMESTAMP, _) | (0.., ..0)
            ) {
                names.push((wanted.topic.clone(), wanted.partition));
                timestamps.push(wanted.timestamp);
                slots.push(slot);
            }
        }
        let isolation_level = matches!(isolation, Isolation::ReadCommitted).into();
        let found = self.upstream.list_offsets(names, &timestamps, isolation_level).await;
        for (slot, found) in slots.into_iter().zip(found) {
            *slot = self.check(NOT_LEADER).and(found).unwrap_or(failed(NOT_LEADER));
        }
    }

    /// Removes the records of held topics. A consumer would commit their offsets in the source's topic of the same name.
    pub(crate) async fn withhold_held_topics(&self, response: &mut FetchResponse) {
        let view = self.forwarder.view();
        let (Some(link), mut is_withheld) = (&view.link, false) else { return };
        for topic in &mut response.responses {
            let name = view.topic_by_id(topic.topic_id).map_or(&*topic.topic, |it| &it.name);
            if !link.holds(name) || !self.handles(name) {
                continue;
            }
            for it in topic
                .partitions
                .iter_mut()
                .filter(|it| it.error_code != ErrorCode::TOPIC_AUTHORIZATION_FAILED)
            {
                let (partition_index, records) = (it.partition_index, Some(Records::EMPTY));
                *it = PartitionData {
                    partition_index,
                    error_code: REPLACED,
                    high_watermark: -1,
                    records,
                    ..Default::default()
                };
                is_withheld = true;
            }
        }
        let is_empty = |it: &PartitionData| it.records.as_ref().is_none_or(Records::is_empty);
        if is_withheld && response.responses.iter().all(|topic| topic.partitions.iter().all(is_empty)) {
            tokio::time::sleep(HELD_FETCH_DELAY).await;
        }
    }

    /// Deletes records of linked topics at the source, and those of other topics here. The copy follows the source's log start.
    pub(super) async fn delete_records(
        &self,
        wanted: Vec<DeleteRecords>,
        timeout_ms: i32,
    ) -> Vec<DeletedRecords> {
        let name = |it: &DeleteRecords| (it.topic.clone(), it.partition);
        let (mut local, mut remote, mut checks) = (Vec::new(), Vec::new(), Vec::new());
        for one in wanted {
            let check = self.handles(&one.topic).then(|| self.check_partition(&name(&one)));
            match check {
                None => local.push(one),
                Some(Ok(())) => remote.push(one),
                Some(Err(_)) => {}
            }
            checks.push(check);
        }
        let send = |connection: &SourceConnection, positions: &[usize]| {
            let partitions = positions.iter().map(|position| {
                let DeleteRecords { topic, partition, offset } = &remote[*position];
                (&**topic, DeleteRecordsPartition { partition_index: *partition, offset: *offset })
            });
            let topics =
                group(partitions, |name, partitions| DeleteRecordsTopic { name: name.into(), partitions });
            let request = DeleteRecordsRequest { topics, timeout_ms: timeout_ms.min(REPLICATION_TIMEOUT_MS) };
            self.send(connection, DeleteRecordsRequest::VERSION_MAX, request.into(), REQUEST_TIMEOUT)
        };
        let names = remote.iter().map(name).collect();
        let may_send = || self.may_still_send(Some(timeout_ms));
        let requests =
            self.upstream.send_to_leaders(names, &mut Connections::default(), &may_send, &send).await;
        let mut local = self.forwarder.broker.delete_records(local, timeout_ms).await.into_iter();
        let collecting = self.upstream.collect::<DeleteRecordsRequest, _>(requests, split_deleted);
        let mut remote = self.unless_failing_over(collecting).await.unwrap_or_default().into_iter();
        let results = checks.into_iter().map(|check| {
            let result = match check {
                None => local.next().map(Ok),
                Some(Ok(())) => remote.next().map(|result| self.check(NOT_LEADER).and(result)),
                Some(Err(failure)) => Some(Err(failure)),
            };
            let result = result.unwrap_or_else(|| Err(NOT_LEADER.into()));
            result.unwrap_or_else(|failure| DeletedRecords { error: failure.code, low_watermark: -1 })
        });
        results.collect()
    }
}

impl Upstream {
    /// The source's offsets in partitions, which must be grouped by topic, each for its timestamp.
    pub(super) async fn list_offsets(
        &self,
        names: Vec<PartitionName>,
        timestamps: &[i64],
        isolation_level: i8,
    ) -> Vec<Result<ListedOffset, Failure>> {
        let send = |connection: &SourceConnection, positions: &[usize]| {
            let partitions = positions.iter().map(|position| (&*names[*position].0, names[*position].1));
            let mut request = ListOffsetsRequest {
                isolation_level,
                ..list_offsets::request(partitions, list_offsets::LATEST)
            };
            for (partition, position) in
                request.topics.iter_mut().flat_map(|it| &mut it.partitions).zip(positions)
            {
                partition.timestamp = timestamps[*position];
            }
            let version = connection.version(ApiKey::ListOffsets, list_offsets::VERSION)?;
            Ok(connection.send(version, request.into(), LOOKUP_TIMEOUT))
        };
        let requests =
            self.send_to_leaders(names.clone(), &mut Connections::default(), &|| true, &send).await;
        self.collect::<ListOffsetsRequest, _>(requests, split_listed).await
    }
}

/// The source's leader hints are dropped, because they refer to its brokers.
fn split_produced(response: ProduceResponse) -> Vec<PartitionResult<ProducedPartition>> {
    let mut results = Vec::new();
    for topic in response.responses {
        for it in topic.partition_responses {
            let errors = it.record_errors.into_iter();
            let errors =
                errors.map(|it| (it.batch_index, it.batch_index_error_message.unwrap_or_default().into()));
            let produced = ProducedPartition {
                error: it.error_code,
                base_offset: it.base_offset,
                log_append_time_ms: it.log_append_time_ms,
                log_start_offset: it.log_start_offset,
                record_errors: errors.collect(),
                message: it.error_message.map(String::from),
                current_leader: None,
            };
            results.push((topic.name.clone(), it.index, it.error_code, produced));
        }
    }
    results
}

fn split_listed(response: ListOffsetsResponse) -> Vec<PartitionResult<ListedOffset>> {
    let mut results = Vec::new();
    for topic in response.topics {
        for it in topic.partitions {
            // The copy may not know the source's current epoch, so clients must not validate their position against it.
            let listed = ListedOffset {
                error: it.error_code,
                timestamp: it.timestamp,
                offset: it.offset,
                leader_epoch: -1,
            };
            results.push((topic.name.clone(), it.partition_index, it.error_code, listed));
        }
    }
    results
}

fn split_deleted(response: DeleteRecordsResponse) -> Vec<PartitionResult<DeletedRecords>> {
    let mut results = Vec::new();
    for topic in response.topics {
        for it in topic.partitions {
            let deleted = DeletedRecords { error: it.error_code, low_watermark: it.low_watermark };
            results.push((topic.name.clone(), it.partition_index, it.error_code, deleted));
        }
    }
    results
}
