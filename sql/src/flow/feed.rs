//! The records of some partitions as they come, in rounds.
//!
//! Invariant: it fetches only as fast as rounds are taken, so a slow query gets lag and not a queue.
use crate::{CLIENT_ID, topic};
use anyhow::{Context as _, Result};
use client::kafka::{Fetched, Isolation, Kafka, OffsetSpec, Reader, Span};
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tokio::time::{Instant, timeout, timeout_at};

/// How soon a round follows another, unless it is full.
const ROUND: Duration = Duration::from_millis(100);
/// How many bytes make a round full.
const ROUND_BYTES: usize = 16 << 20;
/// After how long a round ends without any record, and how old what is known of the topic may get.
const IDLE: Duration = Duration::from_secs(1);

/// The topic has more partitions than the feed was made for.
#[derive(Debug)]
pub(crate) struct Grown;

impl std::fmt::Display for Grown {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("partitions were added to the topic; run the query again")
    }
}

pub(crate) struct Feed {
    kafka: Kafka,
    topic: String,
    /// How many partitions the topic has.
    count: usize,
    arriving: mpsc::Receiver<Result<Fetched, client::Error>>,
    /// Reads on while a round is computed, and ends with the feed.
    _reading: JoinSet<()>,
    positions: BTreeMap<i32, i64>,
    ends: BTreeMap<i32, i64>,
    gathered: Instant,
    looked: Option<Instant>,
}

impl Feed {
    /// Begins to read at some positions of a topic with `count` partitions.
    pub(crate) fn start(kafka: &Kafka, topic: &str, positions: BTreeMap<i32, i64>, count: usize) -> Feed {
        let spans = positions.iter().map(|(partition, from)| (*partition, Span { from: *from, until: None }));
        let mut reader = Reader::new(&kafka.apart(CLIENT_ID), topic, spans.collect(), Isolation::Committed);
        let ((sender, arriving), mut reading) = (mpsc::channel(1), JoinSet::new());
        reading.spawn(async move {
            while let Some(next) = reader.next().await.transpose()
                && sender.send(next).await.is_ok()
            {}
        });
        let (kafka, topic) = (kafka.clone(), topic.to_owned());
        Feed {
            kafka,
            topic,
            count,
            arriving,
            _reading: reading,
            positions,
            ends: BTreeMap::new(),
            gathered: Instant::now(),
            looked: None,
        }
    }

    /// The records of the next round.
    pub(crate) async fn gather(&mut self) -> Result<Vec<Fetched>> {
        let (mut all, mut bytes) = (Vec::new(), 0);
        let mut next = timeout(IDLE, self.arriving.recv()).await;
        let until = (self.gathered + ROUND).max(Instant::now() + ROUND / 10);
        while let Ok(fetched) = next {
            let fetched = fetched.context("the reader has stopped")??;
            bytes += fetched.batches.iter().map(log::Batch::size).sum::<usize>();
            all.push(fetched);
            if bytes >= ROUND_BYTES {
                break;
            }
            next = timeout_at(until, self.arriving.recv()).await;
        }
        self.gathered = Instant::now();
        Ok(all)
    }

    /// Asks where the partitions end: now, or if that is due.
    pub(crate) async fn look(&mut self, is_urgent: bool) -> Result<()> {
        if self.looked.is_none_or(|looked| looked.elapsed() >= IDLE) {
            anyhow::ensure!(topic::partitions(&self.kafka, &self.topic).await?.len() <= self.count, Grown);
            self.looked = Some(Instant::now());
        } else if !is_urgent {
            return Ok(());
        }
        let partitions: Vec<i32> = self.positions.keys().copied().collect();
        self.ends =
            self.kafka.offsets(&self.topic, &partitions, OffsetSpec::End, Isolation::Committed).await?;
        Ok(())
    }

    /// Notes that the records before an offset are taken.
    pub(crate) fn advance(&mut self, partition: i32, next: i64) {
        self.positions.insert(partition, next);
    }

    /// By partition, the first offset that is not taken.
    pub(crate) fn positions(&self) -> &BTreeMap<i32, i64> {
        &self.positions
    }

    /// Whether all was taken that a partition had at the last look.
    pub(crate) fn is_at_end(&self, partition: i32) -> bool {
        self.ends.get(&partition).is_some_and(|end| self.positions.get(&partition) >= Some(end))
    }
}
