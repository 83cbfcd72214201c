//! Consumes a set of partitions continuously, in rounds.
//!
//! Invariant: it fetches only as fast as rounds are consumed, so a slow query accumulates lag instead of a queue.
use crate::CLIENT_ID;
use anyhow::{Context as _, Result};
use client::kafka::{Fetched, Isolation, Kafka, OffsetSpec, Reader, Span};
use futures::future::join_all;
use std::collections::{BTreeMap, BTreeSet};
use std::task::Poll;
use std::time::Duration;
use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tokio::time::{Instant, timeout, timeout_at};

/// The minimum interval between rounds, unless a round is full.
const ROUND: Duration = Duration::from_millis(100);
/// How many bytes make a round full.
const ROUND_BYTES: usize = 16 << 20;
/// The time after which a round ends without records, and the maximum age of the topic's metadata.
const IDLE: Duration = Duration::from_secs(1);
/// A broker that takes longer to respond counts as unreachable.
const SLOW: Duration = Duration::from_secs(3);
/// How many unread offsets of a partition are a backlog.
const BACKLOG: i64 = 10_000;

/// The index of an input topic, and one of its partitions.
pub(crate) type Partition = (usize, i32);

/// The topic has more partitions than the feed was made for.
#[derive(Debug)]
pub(crate) struct Grown;

impl std::fmt::Display for Grown {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("partitions were added to the topic; run the query again")
    }
}

struct Input {
    topic: String,
    /// How many partitions the topic has.
    count: usize,
    arriving: mpsc::Receiver<Result<Fetched, client::Error>>,
}

pub(crate) struct Feed {
    kafka: Kafka,
    inputs: Vec<Input>,
    /// These tasks keep fetching while a round is computed, and end with the feed.
    readers: JoinSet<()>,
    positions: BTreeMap<Partition, i64>,
    stable_offsets: BTreeMap<Partition, i64>,
    high_watermarks: BTreeMap<Partition, i64>,
    leadership: (usize, u32),
    is_healthy: bool,
    gathered: Instant,
    looked: Option<Instant>,
    /// The wall-clock time before `stable_offsets` were requested.
    looked_ms: Option<i64>,
}

impl Feed {
    pub(crate) fn new(kafka: &Kafka) -> Feed {
        Feed {
            kafka: kafka.clone(),
            inputs: Vec::new(),
            readers: JoinSet::new(),
            positions: BTreeMap::new(),
            stable_offsets: BTreeMap::new(),
            high_watermarks: BTreeMap::new(),
            leadership: (0, 0),
            is_healthy: true,
            gathered: Instant::now(),
            looked: None,
            looked_ms: None,
        }
    }

    /// Starts to read the next input, a topic with `count` partitions, at some positions.
    pub(crate) fn add(&mut self, topic: &str, positions: &BTreeMap<i32, i64>, count: usize) {
        let spans = positions.iter().map(|(partition, from)| (*partition, Span { from: *from, until: None }));
        let mut reader = Reader::new(
            &self.kafka.with_own_connections(CLIENT_ID),
            topic,
            spans.collect(),
            Isolation::Committed,
        );
        let (sender, arriving) = mpsc::channel(1);
        self.readers.spawn(async move {
            while let Some(next) = reader.next().await.transpose()
                && sender.send(next).await.is_ok()
            {}
        });
        self.positions
            .extend(positions.iter().map(|(partition, offset)| ((self.inputs.len(), *partition), *offset)));
        self.inputs.push(Input { topic: topic.to_owned(), count, arriving });
    }

    /// The records of the next round with their inputs, except the `paused` ones.
    pub(super) async fn gather(&mut self, paused: &[usize]) -> Result<Vec<(usize, Fetched)>> {
        let (mut all, mut bytes) = (Vec::new(), 0);
        let mut next = timeout(IDLE, self.receive(paused, 0)).await;
        let until = (self.gathered + ROUND).max(Instant::now() + ROUND / 10);
        while let Ok(received) = next {
            let (input, fetched) = received?;
            bytes += fetched.batches.iter().map(log::Batch::size).sum::<usize>();
            all.push((input, fetched));
            if bytes >= ROUND_BYTES {
                break;
            }
            next = timeout_at(until, self.receive(paused, input + 1)).await;
        }
        self.gathered = Instant::now();
        Ok(all)
    }

    /// Polls the inputs in turn, starting at `first`.
    async fn receive(&mut self, paused: &[usize], first: usize) -> Result<(usize, Fetched)> {
        let count = self.inputs.len();
        let receiving = std::future::poll_fn(|context| {
            let turn = (first..first + count).map(|it| it % count).filter(|it| !paused.contains(it));
            let mut polls =
                turn.map(|input| self.inputs[input].arriving.poll_recv(context).map(|it| (input, it)));
            polls.find(Poll::is_ready).unwrap_or(Poll::Pending)
        });
        let (input, fetched) = receiving.await;
        Ok((input, fetched.context("the reader has stopped")??))
    }

    /// Refreshes the metadata and the last stable offsets if that is due. A flow with a watermark also needs the current high watermarks.
    pub(crate) async fn look(&mut self, has_watermark: bool) -> Result<()> {
        let started = Instant::now();
        if self.looked.is_none_or(|looked| looked.elapsed() >= IDLE) {
            self.refresh_metadata(has_watermark).await?;
            let now = super::now_ms();
            (self.stable_offsets, self.looked_ms) = (self.ends(Isolation::Committed).await?, Some(now));
            self.looked = Some(Instant::now());
        }
        if has_watermark {
            self.high_watermarks = self.ends(Isolation::Uncommitted).await?;
        }
        self.is_healthy &= started.elapsed() < SLOW;
        Ok(())
    }

    async fn refresh_metadata(&mut self, checks_replicas: bool) -> Result<()> {
        let cluster =
            self.kafka.cluster_with(&self.inputs.iter().map(|it| &*it.topic).collect::<Vec<_>>()).await?;
        let (mut count, mut hash, mut followers) = (0, 0_u32, BTreeSet::new());
        for input in &self.inputs {
            let partitions = &cluster.topic(&input.topic)?.partitions;
            anyhow::ensure!(partitions.len() <= input.count, Grown);
            count += partitions.len();
            for it in partitions {
                followers.extend(it.in_sync.iter().filter(|id| checks_replicas && **id != it.leader));
                hash = [it.leader as u32, it.in_sync.len() as u32]
                    .iter()
                    .fold(hash, |hash, it| (hash ^ it).wrapping_mul(16_777_619));
            }
        }
        // An unreachable follower in the ISR stops the high watermark, so that a busy partition looks idle.
        let kafka = &self.kafka;
        let checks = followers.into_iter().map(|id| cluster.address_of(id)).map(|address| async move {
            timeout(SLOW, kafka.at(address?.clone()).cluster(Some(&[]))).await.ok()?.ok()
        });
        (self.leadership, self.is_healthy) =
            ((count, hash), join_all(checks).await.iter().all(Option::is_some));
        Ok(())
    }

    async fn ends(&self, isolation: Isolation) -> Result<BTreeMap<Partition, i64>> {
        let mut ends = BTreeMap::new();
        for (index, input) in self.inputs.iter().enumerate() {
            let partitions: Vec<i32> =
                self.positions.keys().filter(|it| it.0 == index).map(|it| it.1).collect();
            let offsets = self.kafka.offsets(&input.topic, &partitions, OffsetSpec::End, isolation).await?;
            ends.extend(offsets.into_iter().map(|(partition, end)| ((index, partition), end)));
        }
        Ok(ends)
    }

    /// Records that everything before an offset is processed.
    pub(super) fn advance(&mut self, partition: Partition, next: i64) {
        self.positions.insert(partition, next);
    }

    /// The first unprocessed offset of each partition.
    pub(crate) fn positions(&self) -> &BTreeMap<Partition, i64> {
        &self.positions
    }

    /// Whether everything that was committed at the last refresh is processed.
    pub(crate) fn is_at_end(&self) -> bool {
        self.stable_offsets.iter().all(|(partition, end)| self.positions.get(partition) >= Some(end))
    }

    /// A wall-clock time such that the records that were committed before it in any partition are processed, if one is known.
    pub(super) fn complete_until(&self) -> Option<i64> {
        self.looked_ms.filter(|_| self.is_at_end())
    }

    /// The last stable offset of a partition at the last refresh, and a wall-clock time before that.
    pub(crate) fn last_end(&self, partition: Partition) -> Option<(i64, i64)> {
        self.stable_offsets.get(&partition).copied().zip(self.looked_ms)
    }

    /// How many committed offsets of a partition are unprocessed.
    pub(super) fn unread(&self, partition: Partition) -> i64 {
        self.stable_offsets.get(&partition).map_or(0, |end| end - self.positions[&partition])
    }

    pub(super) fn has_backlog(&self, input: usize) -> bool {
        self.positions.keys().any(|it| it.0 == input && self.unread(*it) > BACKLOG)
    }

    pub(super) fn high_watermark(&self, partition: Partition) -> i64 {
        self.high_watermarks.get(&partition).copied().unwrap_or(i64::MAX)
    }

    /// The number of partitions, and a hash of their leaders and ISR sizes.
    pub(super) fn leadership(&self) -> (usize, u32) {
        self.leadership
    }

    /// Whether all leaders and in-sync replicas responded promptly.
    pub(super) fn is_healthy(&self) -> bool {
        self.is_healthy
    }

    pub(super) fn name(&self, (input, partition): Partition) -> String {
        format!("partition {}-{partition}", self.inputs[input].topic)
    }
}
