//! Reads partitions of one topic from their leaders, without a group.
//!
//! Invariants: each batch of a partition is returned once, in order, and with a valid CRC. Each leader has its own fetch in
//! flight, so an idle one does not delay the others. Unreadable data is an error, never a gap.
use super::{Cluster, Isolation, Kafka, PAUSE_MAX, check};
use crate::Error;
use futures_util::future::BoxFuture;
use futures_util::stream::FuturesUnordered;
use futures_util::{FutureExt as _, StreamExt as _};
use kafka_wire::messages::fetch::{AbortedTransaction, FetchPartition, FetchTopic, PartitionData};
use kafka_wire::messages::{FetchRequest, FetchResponse};
use kafka_wire::{Bytes, ErrorCode};
use log::Batch;
use net::Address;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use tokio::time::Instant;

/// How long a leader may hold a fetch that finds no data.
const WAIT_MS: i32 = 500;
/// The size limits of a fetch, per partition and in total. A larger batch is returned alone.
const PARTITION_BYTES_MAX: i32 = 1 << 20;
const FETCH_BYTES_MAX: i32 = 16 << 20;
/// The first fetches are smaller and double in size, so that a caller that wants few records gets them quickly.
const SMALL_FETCHES: usize = 4;

/// What is to be read of a partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Span {
    /// The first offset.
    pub from: i64,
    /// The offset after the last one; none to read indefinitely.
    pub until: Option<i64>,
}

/// The next batches of one partition.
#[derive(Clone, Debug)]
pub struct Fetched {
    pub partition: i32,
    /// The offsets that this stands for. The first and the last batch may have records outside of them.
    pub offsets: std::ops::Range<i64>,
    /// The batches; none if all were left out.
    pub batches: Vec<Batch>,
}

#[derive(Debug)]
struct ReadPosition {
    span: Span,
    is_requested: bool,
    /// When its leader last returned data or a successful empty response.
    served: Instant,
}

/// A completed fetch: its leader, its partitions and its result.
type FetchOutcome = (Address, Vec<i32>, Result<FetchResponse, Error>);

/// Reads partitions of one topic.
pub struct Reader {
    kafka: Kafka,
    topic: String,
    isolation: Isolation,
    /// Of the partitions that are not at their end.
    cursors: BTreeMap<i32, ReadPosition>,
    /// None when a leader has turned out to be wrong.
    cluster: Option<Cluster>,
    busy: BTreeSet<Address>,
    under_way: FuturesUnordered<BoxFuture<'static, FetchOutcome>>,
    arrived: VecDeque<Fetched>,
    /// When the last batches were returned to the caller. The caller's time does not count towards the leaders' timeout.
    left: Instant,
    /// The last retriable error.
    last_error: Option<Error>,
    rounds: usize,
}

impl Reader {
    /// A reader of these partitions.
    pub fn new(kafka: &Kafka, topic: &str, spans: BTreeMap<i32, Span>, isolation: Isolation) -> Reader {
        let now = Instant::now();
        let spans = spans.into_iter().filter(|(_, span)| span.until.is_none_or(|until| span.from < until));
        Reader {
            kafka: kafka.clone(),
            topic: topic.to_owned(),
            isolation,
            cursors: spans
                .map(|(at, span)| (at, ReadPosition { span, is_requested: false, served: now }))
                .collect(),
            cluster: None,
            busy: BTreeSet::new(),
            under_way: FuturesUnordered::new(),
            arrived: VecDeque::new(),
            left: now,
            last_error: None,
            rounds: 0,
        }
    }

    /// The next batches; `None` when every partition is at its end.
    pub async fn next(&mut self) -> Result<Option<Fetched>, Error> {
        if self.arrived.is_empty() {
            let away = self.left.elapsed();
            self.cursors.values_mut().for_each(|cursor| cursor.served += away);
            self.fetch().await?;
            self.left = Instant::now();
        }
        Ok(self.arrived.pop_front())
    }

    async fn fetch(&mut self) -> Result<(), Error> {
        while self.arrived.is_empty() && !self.cursors.is_empty() {
            self.check_time_limit()?;
            if self.cluster.is_none() {
                if self.last_error.is_some() {
                    tokio::time::sleep(PAUSE_MAX / 5).await;
                }
                self.cluster = Some(self.kafka.cluster_with(&[&self.topic]).await?);
            }
            self.send_fetches()?;
            let Some((leader, partitions, response)) = self.under_way.next().await else { continue };
            self.busy.remove(&leader);
            for partition in partitions {
                self.cursors.entry(partition).and_modify(|cursor| cursor.is_requested = false);
            }
            let response = response.and_then(|it| check(it.error_code, None, &leader).map(|()| it.responses));
            match response {
                Ok(topics) => {
                    for data in topics.into_iter().flat_map(|topic| topic.partitions) {
                        self.take(data).or_else(|error| self.tolerate_retriable(error))?;
                    }
                }
                Err(error) => self.tolerate_retriable(error)?,
            }
        }
        Ok(())
    }

    fn check_time_limit(&mut self) -> Result<(), Error> {
        let is_late = |cursor: &ReadPosition| cursor.served.elapsed() > self.kafka.access.timeout;
        let late = self.cursors.iter().find(|(_, cursor)| !cursor.is_requested && is_late(cursor));
        let Some((partition, cursor)) = late else { return Ok(()) };
        Err(self.last_error.take().unwrap_or_else(|| Error::Kafka {
            subject: format!("partition {}-{partition}", self.topic),
            code: ErrorCode::REQUEST_TIMED_OUT,
            message: Some(format!("the leader returned no records at offset {}", cursor.span.from)),
        }))
    }

    /// Records a retriable error. Any other error ends the read.
    fn tolerate_retriable(&mut self, error: Error) -> Result<(), Error> {
        if !error.is_retriable() {
            return Err(error);
        }
        (self.cluster, self.last_error) = (None, Some(error));
        Ok(())
    }

    /// Sends a fetch to each leader that has none.
    fn send_fetches(&mut self) -> Result<(), Error> {
        let Some(cluster) = &self.cluster else { return Ok(()) };
        let mut shares: BTreeMap<Address, Vec<FetchPartition>> = BTreeMap::new();
        let mut leaderless = None;
        for (&partition, cursor) in self.cursors.iter_mut().filter(|(_, cursor)| !cursor.is_requested) {
            match cluster.leader(&self.topic, partition) {
                Ok(leader) if self.busy.contains(leader) => {}
                Ok(leader) => {
                    cursor.is_requested = true;
                    shares.entry(leader.clone()).or_default().push(FetchPartition {
                        partition,
                        fetch_offset: cursor.span.from,
                        partition_max_bytes: PARTITION_BYTES_MAX >> SMALL_FETCHES.saturating_sub(self.rounds),
                        ..Default::default()
                    });
                }
                Err(error) => leaderless = Some(error),
            }
        }
        for (leader, mut partitions) in shares {
            // Partitions at the front are served first, so the order rotates with each round.
            let first = self.rounds % partitions.len();
            partitions.rotate_left(first);
            self.send(leader, partitions);
        }
        self.rounds += 1;
        leaderless.map_or(Ok(()), |error| self.tolerate_retriable(error))
    }

    fn send(&mut self, leader: Address, partitions: Vec<FetchPartition>) {
        let requested = partitions.iter().map(|it| it.partition).collect();
        let request = FetchRequest {
            max_wait_ms: WAIT_MS,
            min_bytes: 1,
            max_bytes: FETCH_BYTES_MAX,
            isolation_level: self.isolation as i8,
            topics: vec![FetchTopic { topic: (&self.topic).into(), partitions, ..Default::default() }],
            ..Default::default()
        };
        self.busy.insert(leader.clone());
        let kafka = self.kafka.clone();
        let fetching = async move {
            let response = kafka.call(&leader, &request).await;
            (leader, requested, response)
        };
        self.under_way.push(fetching.boxed());
    }

    fn take(&mut self, data: PartitionData) -> Result<(), Error> {
        let partition = data.partition_index;
        let Some(cursor) = self.cursors.get_mut(&partition) else { return Ok(()) };
        let Span { from, until } = cursor.span;
        let subject = || format!("partition {}-{partition} at offset {from}", self.topic);
        if data.error_code.is_error() {
            return check(data.error_code, None, subject());
        }
        let records = data.records.map(|records| records.to_bytes()).unwrap_or_default();
        let mut batches = whole_batches(records, cursor.span).map_err(|reason| Error::Kafka {
            subject: subject(),
            code: ErrorCode::INVALID_RECORD,
            message: Some(reason),
        })?;
        if !batches.is_empty() || until.is_none() || !self.arrived.is_empty() {
            cursor.served = Instant::now();
        }
        let Some(last) = batches.last() else { return Ok(()) };
        let next = last.header().next_offset().min(until.unwrap_or(i64::MAX));
        cursor.span.from = next;
        if Some(next) == until {
            self.cursors.remove(&partition);
        }
        if self.isolation == Isolation::Committed {
            keep_committed(&mut batches, data.aborted_transactions.unwrap_or_default());
        }
        batches.retain(|batch| batch.header().base_offset < next);
        self.arrived.push_back(Fetched { partition, offsets: from..next, batches });
        Ok(())
    }
}

/// The batches that overlap a span or follow it. The leader may truncate the last one.
fn whole_batches(records: Bytes, span: Span) -> Result<Vec<Batch>, String> {
    let mut batches = Vec::new();
    for batch in log::CheckedBatches::new(records) {
        let batch = batch.map_err(|error| error.to_string())?;
        if batch.header().next_offset() > span.from {
            batches.push(batch);
        }
    }
    Ok(batches)
}

/// Removes markers, and a producer's batches from the start of an aborted transaction to its next marker (KIP-98).
pub(super) fn keep_committed(batches: &mut Vec<Batch>, mut aborted: Vec<AbortedTransaction>) {
    aborted.sort_unstable_by_key(|transaction| transaction.first_offset);
    let mut coming = aborted.into_iter().peekable();
    let mut aborting = BTreeSet::new();
    batches.retain(|batch| {
        let header = batch.header();
        while let Some(begun) = coming.next_if(|it| it.first_offset <= header.last_offset()) {
            aborting.insert(begun.producer_id);
        }
        if header.is_control() {
            if is_abort(batch) {
                aborting.remove(&header.producer_id);
            }
            return false;
        }
        !(header.is_transactional() && aborting.contains(&header.producer_id))
    });
}

/// The key of a marker is its version and its kind, two bytes each; kind 0 aborts.
pub(super) fn is_abort(marker: &Batch) -> bool {
    let mut scratch = log::Scratch::new();
    let first = marker.records(&mut scratch).ok().and_then(|mut records| records.next()?.ok());
    first.and_then(|record| record.key).is_some_and(|key| key.get(2..4) == Some(&[0, 0]))
}

#[cfg(test)]
mod tests {
    use super::*;
    use log::BatchBuilder;

    fn batch(mut builder: BatchBuilder, key: &[u8]) -> Batch {
        builder.append(0, Some(key), Some(b"v"), &[]).expect("a record");
        builder.build().expect("a batch")
    }

    fn of(producer: i64, offset: i64) -> BatchBuilder {
        BatchBuilder::new(offset).producer(producer, 0, 0).transactional()
    }

    fn offsets(batches: &[Batch]) -> Vec<i64> {
        batches.iter().map(|batch| batch.header().base_offset).collect()
    }

    #[test]
    fn what_is_aborted_is_left_out_and_nothing_else() {
        let (abort, commit) = ([0, 0, 0, 0], [0, 0, 0, 1]);
        let mut batches = vec![
            batch(of(1, 10), b"begun before the fetch, aborted"),
            batch(of(2, 11), b"committed"),
            batch(BatchBuilder::new(12), b"plain"),
            batch(of(1, 13).control(), &abort),
            batch(of(1, 14), b"committed"),
            batch(of(2, 15).control(), &commit),
            batch(of(2, 16), b"aborted"),
            batch(of(1, 17).control(), &commit),
            batch(of(1, 18), b"aborted again"),
        ];
        let aborted = [(1, 18), (1, 3), (2, 16)]
            .map(|(producer_id, first_offset)| AbortedTransaction { producer_id, first_offset });
        keep_committed(&mut batches, aborted.to_vec());
        assert_eq!(offsets(&batches), [11, 12, 14]);
    }

    #[test]
    fn a_truncated_batch_is_deferred_and_a_corrupt_one_is_an_error() {
        let parts = [4, 5, 6].map(|offset| batch(BatchBuilder::new(offset), b"k").to_bytes());
        let (mut all, span) = (parts.concat(), Span { from: 5, until: None });
        for cut in 1..=parts[2].len() {
            let whole = whole_batches(Bytes::copy_from_slice(&all[..all.len() - cut]), span);
            assert_eq!(offsets(&whole.expect("they fit")), [5], "{cut}");
        }
        *all.last_mut().expect("bytes") ^= 1;
        assert_eq!(whole_batches(all.into(), span), Err("the batch at offset 6 is corrupt".to_owned()));
    }
}
