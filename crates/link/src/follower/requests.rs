//! Requests to one broker of another cluster about the partitions that it leads. Each names the leader epoch from the metadata, so
//! that a result never comes from another leader. Results are in the order of the queries.
use super::batches::new_batches;
use client::Error;
use client::kafka::list_offsets::LATEST;
use client::kafka::{Call, Isolation, Kafka, SourceCluster, SourceConnection, check};
use futures_util::future::{Either, try_join};
use kafka_wire::messages::fetch::{AbortedTransaction, FetchPartition, FetchTopic, PartitionData};
use kafka_wire::messages::list_offsets::{ListOffsetsPartition, ListOffsetsTopic};
use kafka_wire::messages::offset_for_leader_epoch::{OffsetForLeaderPartition, OffsetForLeaderTopic};
use kafka_wire::messages::{FetchRequest, FetchResponse, ListOffsetsRequest, OffsetForLeaderEpochRequest};
use kafka_wire::{ErrorCode, Str};
use log::{Batch, BatchHeader};
use net::Address;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

/// No real log reaches this offset, and arithmetic on lower ones cannot overflow.
pub(super) const OFFSET_MAX: i64 = 1 << 62;
/// The size limit of a fetch response, and so about the memory that one broker's partitions need.
pub const FETCH_BYTES_MAX: i32 = 32 << 20;
/// How long the source waits for records.
pub const FETCH_WAIT_MS: i32 = 500;
/// A later response without records proves no gap, because Zoolog also sends one after waiting 10 s for its disk.
const EMPTY_RESPONSE_MAX: Duration = Duration::from_secs(2);
/// The timeout of a request on a link's connection.
pub(crate) const REQUEST_TIMEOUT: Duration = Duration::from_secs(30);

/// The result for each partition of a request.
pub type Results<T> = Vec<Result<T, ErrorCode>>;

/// A partition in a request. Those of one topic must be adjacent in a list.
#[derive(Clone, Debug)]
pub struct Target {
    /// The topic's name.
    pub topic: Arc<str>,
    /// The partition's number.
    pub index: i32,
    /// The leader epoch from the metadata; -1 accepts any leader.
    pub leader_epoch: i32,
    /// Whether its log can end in a compaction gap.
    pub is_compacted: bool,
}

/// A connection to a broker.
pub struct Connection {
    address: Address,
    transport: Transport,
}

enum Transport {
    Pipelined(SourceConnection),
    Client(Kafka),
}

impl Connection {
    /// A link's connection, on which requests are pipelined.
    pub(crate) async fn open(source: &SourceCluster, address: &Address) -> Result<Connection, Error> {
        let transport = Transport::Pipelined(source.connect(address).await?);
        Ok(Connection { address: address.clone(), transport })
    }

    /// A connection through a client, with that client's versions and timeout. Concurrent requests have no order.
    pub fn of(kafka: &Kafka, address: Address) -> Connection {
        Connection { address, transport: Transport::Client(kafka.clone()) }
    }

    /// On a link's connection, the request is queued immediately, so that the requests of consecutive calls are pipelined.
    pub(crate) fn send<C: Call>(
        &self,
        request: C,
    ) -> impl Future<Output = Result<C::Reply, Error>> + use<'_, C> {
        self.send_with(C::VERSION_MAX, REQUEST_TIMEOUT, request)
    }

    pub(crate) fn send_with<C: Call>(
        &self,
        version_max: i16,
        timeout: Duration,
        request: C,
    ) -> impl Future<Output = Result<C::Reply, Error>> + use<'_, C> {
        match &self.transport {
            Transport::Pipelined(connection) => {
                let version = connection.version(C::API, version_max);
                let pending = version.map(|version| connection.send(version, request.into(), timeout));
                Either::Left(async move {
                    C::from_response(pending?.await?).ok_or_else(|| Error::Incompatible {
                        to: self.address.clone(),
                        reason: format!("invalid response to {}", C::API),
                    })
                })
            }
            Transport::Client(kafka) => {
                Either::Right(Box::pin(async move { kafka.call(&self.address, &request).await }))
            }
        }
    }

    /// ListOffsets for the high watermarks or the log start offsets.
    pub(crate) async fn offsets(&self, all: &[Target], timestamp: i64) -> Result<Results<i64>, Error> {
        let timestamps = vec![timestamp; all.len()];
        let found = self.first_offsets(all, &timestamps).await?;
        Ok(found.into_iter().map(|it| it?.ok_or(ErrorCode::OFFSET_NOT_AVAILABLE)).collect())
    }

    /// ListOffsets with a timestamp for each partition; `None` if all its records are older.
    pub(crate) async fn first_offsets(
        &self,
        all: &[Target],
        timestamps: &[i64],
    ) -> Result<Results<Option<i64>>, Error> {
        let query = |it: &Target, timestamp| ListOffsetsPartition {
            partition_index: it.index,
            current_leader_epoch: it.leader_epoch,
            timestamp,
        };
        let queries = all.iter().zip(timestamps).map(|(it, timestamp)| (&*it.topic, query(it, *timestamp)));
        let topics = by_topic(queries, |name, partitions| ListOffsetsTopic { name, partitions });
        let response = self.send(ListOffsetsRequest { replica_id: -1, topics, ..Default::default() }).await?;
        let mut found = Found::default();
        for topic in &response.topics {
            for it in topic
                .partitions
                .iter()
                .filter(|it| it.error_code.is_error() || (-1..OFFSET_MAX).contains(&it.offset))
            {
                found.add(
                    &topic.name,
                    it.partition_index,
                    it.error_code,
                    (it.offset >= 0).then_some(it.offset),
                );
            }
        }
        Ok(all.iter().map(|it| found.take(&it.topic, it.index)).collect())
    }

    /// Each partition's [expired end](log::Log::expired_end), if the broker reports it. Such a broker then expires nothing for ten seconds.
    pub(crate) async fn hold_expiry(&self, all: &[Target]) -> Result<Results<Option<i64>>, Error> {
        let query = |it: &Target| ListOffsetsPartition {
            partition_index: it.index,
            current_leader_epoch: it.leader_epoch,
            timestamp: LATEST,
        };
        let queries = all.iter().map(|it| (&*it.topic, query(it)));
        let topics = by_topic(queries, |name, partitions| ListOffsetsTopic { name, partitions });
        let request = ListOffsetsRequest { replica_id: -1, topics, holds_expiry: true, ..Default::default() };
        let (response, mut found) = (self.send(request).await?, Found::default());
        for topic in &response.topics {
            for it in &topic.partitions {
                found.add(
                    &topic.name,
                    it.partition_index,
                    it.error_code,
                    (it.expired_end >= 0).then_some(it.expired_end),
                );
            }
        }
        Ok(all.iter().map(|it| found.take(&it.topic, it.index)).collect())
    }

    /// The broker's latest epoch up to each of `epochs`, and its end offset; `None` if the broker does not know.
    pub(crate) async fn epoch_ends(
        &self,
        all: &[Target],
        epochs: &[i32],
    ) -> Result<Results<Option<(i32, i64)>>, Error> {
        let query = |it: &Target, leader_epoch| OffsetForLeaderPartition {
            partition: it.index,
            current_leader_epoch: it.leader_epoch,
            leader_epoch,
        };
        let queries = all.iter().zip(epochs).map(|(it, epoch)| (&*it.topic, query(it, *epoch)));
        let topics = by_topic(queries, |topic, partitions| OffsetForLeaderTopic { topic, partitions });
        let response = match self.send(OffsetForLeaderEpochRequest { replica_id: -1, topics }).await {
            Err(Error::Incompatible { .. }) => return Ok(vec![Ok(None); all.len()]),
            response => response?,
        };
        let mut found = Found::default();
        for topic in &response.topics {
            for it in &topic.partitions {
                let is_known = it.leader_epoch >= 0 && (0..OFFSET_MAX).contains(&it.end_offset);
                found.add(
                    &topic.topic,
                    it.partition,
                    it.error_code,
                    is_known.then_some((it.leader_epoch, it.end_offset)),
                );
            }
        }
        Ok(all.iter().map(|it| found.take(&it.topic, it.index)).collect())
    }

    /// The leader epoch of an offset, which is at least `lowest`; `None` after an error of the partition.
    pub(crate) async fn epoch_at(
        &self,
        target: &Target,
        lowest: i32,
        offset: i64,
    ) -> Result<Option<i32>, Error> {
        let mut epoch = target.leader_epoch;
        while epoch > lowest {
            match self.epoch_ends(std::slice::from_ref(target), &[epoch - 1]).await?.pop() {
                Some(Ok(Some((earlier, end)))) if earlier < epoch && end > offset => epoch = earlier,
                Some(Ok(_)) => break,
                _ => return Ok(None),
            }
        }
        Ok(Some(epoch))
    }

    /// Each partition's high watermark and log end offset, in one round trip.
    pub(crate) async fn ends(&self, all: &[Target]) -> Result<Results<(i64, i64)>, Error> {
        let epochs: Vec<i32> = all.iter().map(|it| it.leader_epoch).collect();
        let (committed, ends) = try_join(self.offsets(all, LATEST), self.epoch_ends(all, &epochs)).await?;
        let both = committed.into_iter().zip(ends);
        Ok(both
            .map(|(committed, end)| Ok((committed?, end?.map_or(0, |(_, end)| end).max(committed?))))
            .collect())
    }

    /// One fetch without a session, as a consumer. Each query has an offset and a size limit, and earlier ones are served first.
    async fn fetch(
        &self,
        all: &[(Target, i64, usize)],
        isolation: Isolation,
    ) -> Result<FetchResponse, Error> {
        let query = |(it, offset, size): &(Target, i64, usize)| FetchPartition {
            partition: it.index,
            current_leader_epoch: it.leader_epoch,
            fetch_offset: *offset,
            partition_max_bytes: i32::try_from(*size).unwrap_or(i32::MAX),
            ..Default::default()
        };
        let queries = all.iter().map(|it| (&*it.0.topic, query(it)));
        let topics =
            by_topic(queries, |topic, partitions| FetchTopic { topic, partitions, ..Default::default() });
        let request = FetchRequest {
            max_wait_ms: FETCH_WAIT_MS,
            min_bytes: 1,
            max_bytes: FETCH_BYTES_MAX,
            isolation_level: isolation as i8,
            topics,
            ..Default::default()
        };
        let response = self.send(request).await?;
        check(response.error_code, None, "Fetch")?;
        Ok(response)
    }

    /// The aborted transactions that a `read_committed` consumer receives with the first batch from `offset` on.
    pub(crate) async fn aborted_at(
        &self,
        target: &Target,
        offset: i64,
    ) -> Result<Result<Vec<AbortedTransaction>, ErrorCode>, Error> {
        let response = self.fetch(&[(target.clone(), offset, 1)], Isolation::Committed).await?;
        Ok(match response.responses.into_iter().flat_map(|it| it.partitions).next() {
            Some(data) if data.error_code.is_error() => Err(data.error_code),
            Some(data) if first_header(&data).is_some() => Ok(data.aborted_transactions.unwrap_or_default()),
            _ => Err(ErrorCode::OFFSET_NOT_AVAILABLE),
        })
    }

    /// About `max_bytes` of the batches that end after `offset`, and at least one, unless compaction has removed everything from there
    /// to the high watermark. Their CRCs are not verified.
    pub(crate) async fn batches(
        &self,
        target: &Target,
        offset: i64,
        max_bytes: usize,
    ) -> Result<Result<Vec<Batch>, ErrorCode>, Error> {
        let sent = tokio::time::Instant::now();
        let response = self.fetch(&[(target.clone(), offset, max_bytes)], Isolation::Uncommitted).await?;
        let may_be_gap =
            target.is_compacted && is_exhausted(&response) && sent.elapsed() < EMPTY_RESPONSE_MAX;
        let Some(data) = response.responses.first().and_then(|it| it.partitions.first()) else {
            return Ok(Err(ErrorCode::OFFSET_NOT_AVAILABLE));
        };
        if data.error_code.is_error() {
            return Ok(Err(data.error_code));
        }
        let is_gap = may_be_gap && offset < data.high_watermark;
        Ok(match new_batches(data, offset) {
            Ok((batches, _)) if batches.is_empty() && !is_gap => Err(ErrorCode::OFFSET_NOT_AVAILABLE),
            Ok((batches, _)) => Ok(batches),
            Err(_) => Err(ErrorCode::CORRUPT_MESSAGE),
        })
    }

    /// The header of the broker's batch that contains the last offset of each given batch; `None` if compaction removed it.
    pub(crate) async fn headers(
        &self,
        all: &[(Target, BatchHeader)],
    ) -> Result<Results<Option<BatchHeader>>, Error> {
        let queries: Vec<_> =
            all.iter().map(|(it, local)| (it.clone(), local.last_offset(), local.size())).collect();
        let found = self.next_headers(&queries).await?.into_iter().zip(queries);
        Ok(found.map(|(header, (_, offset, _))| Ok(header?.filter(|it| it.base_offset <= offset))).collect())
    }

    /// The header of the first batch that ends at or after each offset; `None` if compaction has removed everything from there to
    /// the high watermark. Each query has the expected size of its batch.
    pub(crate) async fn next_headers(
        &self,
        all: &[(Target, i64, usize)],
    ) -> Result<Results<Option<BatchHeader>>, Error> {
        let mut results = vec![Err(ErrorCode::OFFSET_NOT_AVAILABLE); all.len()];
        let mut pending: Vec<usize> = (0..all.len()).collect();
        while !pending.is_empty() {
            let queries: Vec<_> = pending.iter().map(|index| all[*index].clone()).collect();
            let sent = tokio::time::Instant::now();
            let response = self.fetch(&queries, Isolation::Uncommitted).await?;
            let mut found = Found::default();
            for topic in &response.responses {
                for it in &topic.partitions {
                    found.add(
                        &topic.topic,
                        it.partition_index,
                        it.error_code,
                        (first_header(it), it.high_watermark),
                    );
                }
            }
            let is_exhausted = is_exhausted(&response) && sent.elapsed() < EMPTY_RESPONSE_MAX;
            // Only a response's first batch may exceed its limit, so larger batches take further requests.
            let before = pending.len();
            pending.retain(|index| {
                let (target, offset, _) = &all[*index];
                let may_be_gap = is_exhausted && target.is_compacted;
                results[*index] = match found.take(&target.topic, target.index) {
                    Ok((None, high_watermark)) if !may_be_gap || high_watermark <= *offset => return true,
                    result => result.map(|(header, _)| header),
                };
                false
            });
            if pending.len() == before {
                break;
            }
        }
        Ok(results)
    }
}

fn first_header(data: &PartitionData) -> Option<BatchHeader> {
    BatchHeader::parse(&data.records.as_ref()?.to_bytes()).ok()
}

/// Whether a response has no batch, although neither a quota nor an error has withheld any.
fn is_exhausted(response: &FetchResponse) -> bool {
    let mut partitions = response.responses.iter().flat_map(|it| &it.partitions);
    response.throttle_time_ms <= 0
        && partitions.all(|it| {
            !it.error_code.is_error()
                && it.preferred_read_replica < 0
                && it.records.as_ref().is_none_or(|it| it.is_empty())
        })
}

/// Groups the entries of a request. Those of one topic must be adjacent.
pub(crate) fn by_topic<'a, P, T>(
    entries: impl Iterator<Item = (&'a str, P)>,
    topic: fn(Str, Vec<P>) -> T,
) -> Vec<T> {
    let mut topics: Vec<(&str, Vec<P>)> = Vec::new();
    for (name, entry) in entries {
        match topics.last_mut() {
            Some((last, entries)) if *last == name => entries.push(entry),
            _ => topics.push((name, vec![entry])),
        }
    }
    topics.into_iter().map(|(name, entries)| topic(name.into(), entries)).collect()
}

/// The results in a response, which can list them in any order and omit some.
pub(crate) struct Found<'a, T>(BTreeMap<(&'a str, i32), Result<T, ErrorCode>>);

impl<T> Default for Found<'_, T> {
    fn default() -> Self {
        Found(BTreeMap::new())
    }
}

impl<'a, T> Found<'a, T> {
    pub(crate) fn add(&mut self, topic: &'a str, index: i32, error: ErrorCode, value: T) {
        self.0.insert((topic, index), if error.is_error() { Err(error) } else { Ok(value) });
    }

    pub(crate) fn take(&mut self, topic: &'a str, index: i32) -> Result<T, ErrorCode> {
        self.0.remove(&(topic, index)).unwrap_or(Err(ErrorCode::OFFSET_NOT_AVAILABLE))
    }
}
