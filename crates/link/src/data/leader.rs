//! Requests to one source broker about the partitions that it leads. Each names the leader epoch from the metadata, so that a
//! result never comes from another leader. Results are in the order of the queries.
use super::DataLink;
use super::replica::Assigned;
use client::Error;
use client::kafka::{Call, SourceConnection, check};
use kafka_wire::messages::fetch::{FetchPartition, FetchTopic};
use kafka_wire::messages::list_offsets::{ListOffsetsPartition, ListOffsetsTopic};
use kafka_wire::messages::offset_for_leader_epoch::{OffsetForLeaderPartition, OffsetForLeaderTopic};
use kafka_wire::messages::{FetchRequest, FetchResponse, ListOffsetsRequest, OffsetForLeaderEpochRequest};
use kafka_wire::{ApiKey, ErrorCode, Str};
use log::BatchHeader;
use net::Address;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

/// ListOffsets' timestamps for the high watermark and the log start offset.
pub(super) const LATEST: i64 = -1;
pub(super) const EARLIEST: i64 = -2;
/// No real log reaches this offset, and arithmetic on lower ones cannot overflow.
pub(super) const OFFSET_MAX: i64 = 1 << 62;
/// The size limit of a fetch response, and so about the memory of one worker.
pub(super) const FETCH_BYTES_MAX: i32 = 32 << 20;
/// How long the source waits for records.
pub(super) const FETCH_WAIT_MS: i32 = 500;
/// A later response without records proves no gap, because Zoolog also sends one after waiting 10 s for its disk.
const EMPTY_RESPONSE_MAX: Duration = Duration::from_secs(2);
/// The timeout of a request.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(30);
/// The first and the longest backoff after a failed request.
const BACKOFF_MIN: Duration = Duration::from_millis(50);
const BACKOFF_MAX: Duration = Duration::from_secs(1);

/// The result for each partition of a request.
pub(super) type Results<T> = Vec<Result<T, ErrorCode>>;

/// A worker's source broker. Its current failure is part of the link's status.
pub(super) struct SourceLeader {
    link: Arc<DataLink>,
    address: Address,
    activity: String,
    backoff: Option<Duration>,
}

impl SourceLeader {
    pub(super) fn new(link: Arc<DataLink>, address: Address) -> SourceLeader {
        SourceLeader { link, activity: format!("source broker {address}"), address, backoff: None }
    }

    pub(super) async fn connect(&self) -> Result<Connection, Error> {
        Connection::open(&self.link, &self.address).await
    }

    pub(super) fn note_success(&mut self) {
        if self.backoff.take().is_some() {
            self.link.set_error(&self.activity, None);
        }
    }

    /// Reports a failed request and waits. The broker may return with another log, so the logs are compared again.
    pub(super) async fn back_off(&mut self, error: &Error, assignment: &[Assigned]) {
        assignment.iter().for_each(|it| it.progress.lock().compared = None);
        self.link.set_error(&self.activity, Some(error.to_string()));
        self.link.stale_metadata.notify_one();
        let backoff = self.backoff.map_or(BACKOFF_MIN, |last| BACKOFF_MAX.min(last * 2));
        self.backoff = Some(backoff);
        tokio::time::sleep(backoff).await;
    }
}

impl Drop for SourceLeader {
    fn drop(&mut self) {
        self.note_success();
    }
}

/// A connection to a source broker.
pub(super) struct Connection {
    address: Address,
    inner: SourceConnection,
}

impl Connection {
    pub(super) async fn open(link: &DataLink, address: &Address) -> Result<Connection, Error> {
        Ok(Connection { address: address.clone(), inner: link.source.connect(address).await? })
    }

    /// Queues a request immediately, so that the requests of consecutive calls are pipelined.
    pub(super) fn send<C: Call>(
        &self,
        request: C,
    ) -> impl Future<Output = Result<C::Reply, Error>> + use<'_, C> {
        self.send_up_to(C::VERSION_MAX, request)
    }

    pub(super) fn send_up_to<C: Call>(
        &self,
        version_max: i16,
        request: C,
    ) -> impl Future<Output = Result<C::Reply, Error>> + use<'_, C> {
        let version = self.inner.version(C::API, version_max);
        let pending = version.map(|version| self.inner.send(version, request.into(), REQUEST_TIMEOUT));
        async move {
            C::from_response(pending?.await?).ok_or_else(|| Error::Incompatible {
                to: self.address.clone(),
                reason: format!("invalid response to {}", C::API),
            })
        }
    }

    /// ListOffsets for [`LATEST`] or [`EARLIEST`].
    pub(super) async fn offsets(&self, all: &[Assigned], timestamp: i64) -> Result<Results<i64>, Error> {
        let query = |it: &Assigned| ListOffsetsPartition {
            partition_index: it.partition.index(),
            current_leader_epoch: it.conditions.source_epoch,
            timestamp,
        };
        let topics = by_topic(all.iter().map(|it| (it, query(it))), |name, partitions| ListOffsetsTopic {
            name,
            partitions,
        });
        let response = self.send(ListOffsetsRequest { replica_id: -1, topics, ..Default::default() }).await?;
        let mut found = Found::default();
        for topic in &response.topics {
            for it in topic
                .partitions
                .iter()
                .filter(|it| it.error_code.is_error() || (0..OFFSET_MAX).contains(&it.offset))
            {
                found.add(&topic.name, it.partition_index, it.error_code, it.offset);
            }
        }
        Ok(all.iter().map(|it| found.take(it)).collect())
    }

    /// The source's latest epoch up to each partition's `epoch`, and its end offset; `None` if the source does not know.
    pub(super) async fn epoch_ends(
        &self,
        all: &[Assigned],
        epoch: impl Fn(&Assigned) -> i32,
    ) -> Result<Results<Option<(i32, i64)>>, Error> {
        if self.inner.version(ApiKey::OffsetForLeaderEpoch, i16::MAX).is_err() {
            return Ok(vec![Ok(None); all.len()]);
        }
        let query = |it: &Assigned| OffsetForLeaderPartition {
            partition: it.partition.index(),
            current_leader_epoch: it.conditions.source_epoch,
            leader_epoch: epoch(it),
        };
        let topics = by_topic(all.iter().map(|it| (it, query(it))), |topic, partitions| {
            OffsetForLeaderTopic { topic, partitions }
        });
        let response = self.send(OffsetForLeaderEpochRequest { replica_id: -1, topics }).await?;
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
        Ok(all.iter().map(|it| found.take(it)).collect())
    }

    /// The source's leader epoch of an offset beyond the local log; `None` after an error of the partition.
    pub(super) async fn epoch_at(&self, assigned: &Assigned, offset: i64) -> Result<Option<i32>, Error> {
        let mut epoch = assigned.conditions.source_epoch;
        while epoch > assigned.partition.last_record_epoch().unwrap_or(0) {
            match self.epoch_ends(std::slice::from_ref(assigned), move |_| epoch - 1).await?.pop() {
                Some(Ok(Some((earlier, end)))) if earlier < epoch && end > offset => epoch = earlier,
                Some(Ok(_)) => break,
                _ => return Ok(None),
            }
        }
        Ok(Some(epoch))
    }

    /// Each partition's high watermark and log end offset, in one round trip.
    pub(super) async fn ends(&self, all: &[Assigned]) -> Result<Results<(i64, i64)>, Error> {
        let epoch_ends = self.epoch_ends(all, |it| it.conditions.source_epoch);
        let (committed, ends) = futures_util::future::try_join(self.offsets(all, LATEST), epoch_ends).await?;
        let both = committed.into_iter().zip(ends);
        Ok(both
            .map(|(committed, end)| Ok((committed?, end?.map_or(0, |(_, end)| end).max(committed?))))
            .collect())
    }

    /// The header of the source's batch that contains the last offset of each local batch; `None` if compaction removed it.
    pub(super) async fn headers(
        &self,
        all: &[(Assigned, BatchHeader)],
    ) -> Result<Results<Option<BatchHeader>>, Error> {
        let queries: Vec<_> =
            all.iter().map(|(it, local)| (it.clone(), local.last_offset(), local.size())).collect();
        let found = self.next_headers(&queries).await?.into_iter().zip(queries);
        Ok(found.map(|(header, (_, offset, _))| Ok(header?.filter(|it| it.base_offset <= offset))).collect())
    }

    /// The header of the first batch that ends at or after each offset; `None` if compaction has removed everything from there to
    /// the high watermark. Each query has the expected size of its batch.
    pub(super) async fn next_headers(
        &self,
        all: &[(Assigned, i64, usize)],
    ) -> Result<Results<Option<BatchHeader>>, Error> {
        let mut results = vec![Err(ErrorCode::OFFSET_NOT_AVAILABLE); all.len()];
        let mut pending: Vec<usize> = (0..all.len()).collect();
        while !pending.is_empty() {
            let query = |(it, offset, size): &(Assigned, i64, usize)| FetchPartition {
                partition: it.partition.index(),
                current_leader_epoch: it.conditions.source_epoch,
                fetch_offset: *offset,
                partition_max_bytes: i32::try_from(*size).unwrap_or(i32::MAX),
                ..Default::default()
            };
            let queries = pending.iter().map(|index| (&all[*index].0, query(&all[*index])));
            let topics =
                by_topic(queries, |topic, partitions| FetchTopic { topic, partitions, ..Default::default() });
            let request = FetchRequest {
                max_wait_ms: FETCH_WAIT_MS,
                min_bytes: 1,
                max_bytes: FETCH_BYTES_MAX,
                topics,
                ..Default::default()
            };
            let sent = tokio::time::Instant::now();
            let response = self.send(request).await?;
            check(response.error_code, None, "Fetch")?;
            let mut found = Found::default();
            for topic in &response.responses {
                for it in &topic.partitions {
                    let header = it.records.as_ref().and_then(|it| BatchHeader::parse(&it.to_bytes()).ok());
                    found.add(&topic.topic, it.partition_index, it.error_code, (header, it.high_watermark));
                }
            }
            let is_exhausted = is_exhausted(&response) && sent.elapsed() < EMPTY_RESPONSE_MAX;
            // Only a response's first batch may exceed its limit, so larger batches take further requests.
            let before = pending.len();
            pending.retain(|index| {
                let (assigned, offset, _) = &all[*index];
                let may_be_gap = is_exhausted && assigned.partition.log().config().cleanup.compact;
                results[*index] = match found.take(assigned) {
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
pub(super) fn by_topic<'a, P, T>(
    entries: impl Iterator<Item = (&'a Assigned, P)>,
    topic: fn(Str, Vec<P>) -> T,
) -> Vec<T> {
    let mut topics: Vec<(&str, Vec<P>)> = Vec::new();
    for (assigned, entry) in entries {
        match topics.last_mut() {
            Some((name, entries)) if **name == **assigned.partition.topic() => entries.push(entry),
            _ => topics.push((assigned.partition.topic(), vec![entry])),
        }
    }
    topics.into_iter().map(|(name, entries)| topic(name.into(), entries)).collect()
}

/// The results in a response, which can list them in any order and omit some.
pub(super) struct Found<'a, T>(BTreeMap<(&'a str, i32), Result<T, ErrorCode>>);

impl<T> Default for Found<'_, T> {
    fn default() -> Self {
        Found(BTreeMap::new())
    }
}

impl<'a, T> Found<'a, T> {
    pub(super) fn add(&mut self, topic: &'a str, index: i32, error: ErrorCode, value: T) {
        self.0.insert((topic, index), if error.is_error() { Err(error) } else { Ok(value) });
    }

    pub(super) fn take(&mut self, assigned: &'a Assigned) -> Result<T, ErrorCode> {
        let found = self.0.remove(&(&**assigned.partition.topic(), assigned.partition.index()));
        found.unwrap_or(Err(ErrorCode::OFFSET_NOT_AVAILABLE))
    }
}
