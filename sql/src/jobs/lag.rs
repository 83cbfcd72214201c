//! How far a job is behind in time, and whether compaction may have removed tombstones that it has not read.
//!
//! A tombstone is kept for `delete.retention.ms` after it was written, at least. Invariant: a job that is further behind than that
//! processes a range of offsets only if no record is missing from it.
use crate::compaction::TombstoneRetention;
use crate::flow::feed::{Feed, Partition};
use crate::flow::now_ms;
use anyhow::{Result, ensure};
use client::kafka::{Fetched, Isolation, Kafka, Reader, Span};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// What a job commits with the offset of a partition whose tombstones it needs. Both are wall-clock times.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(super) struct Deadline {
    /// All records that were committed before this time are processed.
    read_at: i64,
    /// An unread tombstone can be removed after this time. Raising the retention later does not bring it back.
    expires_at: i64,
}

#[derive(Default)]
struct Progress {
    /// The partition's end offset at some time, which the job has yet to reach.
    target: Option<(i64, i64)>,
    /// The time of the last target that it has reached.
    read_at: Option<i64>,
    /// None until the job has read a record.
    deadline: Option<Deadline>,
    committed_read_at: i64,
}

struct Input {
    topic: String,
    /// None if the job does not depend on the topic's tombstones.
    retention: Option<TombstoneRetention>,
    retention_ms: Option<i64>,
}

pub(super) struct Lag {
    inputs: Vec<Input>,
    partitions: BTreeMap<Partition, Progress>,
    started_at: i64,
}

/// Whether the batches have a record for each of the offsets.
fn is_dense(Fetched { offsets, batches, .. }: &Fetched) -> bool {
    let end = batches.iter().map(log::Batch::header).try_fold(offsets.start, |next, it| {
        let is_whole = i64::from(it.record_count) == it.next_offset() - it.base_offset;
        (is_whole && it.base_offset <= next).then(|| it.next_offset())
    });
    end.is_some_and(|end| end >= offsets.end)
}

impl Lag {
    pub(super) fn new(inputs: impl Iterator<Item = (String, Option<TombstoneRetention>)>) -> Lag {
        let inputs =
            inputs.map(|(topic, retention)| Input { topic, retention, retention_ms: None }).collect();
        Lag { inputs, partitions: BTreeMap::new(), started_at: now_ms() }
    }

    pub(super) fn restore(&mut self, partition: Partition, deadline: Option<Deadline>) {
        let committed_read_at = deadline.map_or(0, |it| it.read_at);
        self.partitions.insert(partition, Progress { deadline, committed_read_at, ..Progress::default() });
    }

    /// Applies the current settings of the topics.
    pub(super) async fn refresh(&mut self, kafka: &Kafka) {
        for Input { topic, retention, retention_ms } in &mut self.inputs {
            if let Some(retention) = retention {
                *retention_ms = retention.get(kafka, topic).await;
            }
        }
        let now = now_ms();
        for ((input, _), progress) in &mut self.partitions {
            if let Some(deadline) = progress.deadline.as_mut().filter(|it| now <= it.expires_at) {
                deadline.expires_at =
                    deadline.read_at.saturating_add(self.inputs[*input].retention_ms.unwrap_or(i64::MAX));
            }
        }
    }

    /// Fails if a tombstone may be missing from fetched records.
    pub(super) async fn check(&mut self, kafka: &Kafka, input: usize, fetched: &Fetched) -> Result<()> {
        let (Input { topic, retention_ms, .. }, now) = (&self.inputs[input], now_ms());
        let Some(retention_ms) = *retention_ms else { return Ok(()) };
        let progress = self.partitions.entry((input, fetched.partition)).or_default();
        let first = Deadline { read_at: now, expires_at: now.saturating_add(retention_ms) };
        if now <= progress.deadline.get_or_insert(first).expires_at || is_dense(fetched) {
            return Ok(());
        }
        // The gaps may be transaction markers and aborted records. What is still there now was there for the first fetch too.
        let span = Span { from: fetched.offsets.start, until: Some(fetched.offsets.end) };
        let mut reader =
            Reader::new(kafka, topic, [(fetched.partition, span)].into(), Isolation::Uncommitted);
        while let Some(again) = reader.next().await? {
            ensure!(
                is_dense(&again),
                "the job was more than delete.retention.ms behind, and {topic}-{} has been compacted after offset {}, so it may have \
                 missed tombstones; DROP and recreate it, after raising that setting if a whole read takes longer",
                fetched.partition,
                again.offsets.start
            );
        }
        Ok(())
    }

    /// Takes the positions after a round.
    pub(super) fn advance(&mut self, feed: &Feed) {
        for (partition, position) in feed.positions() {
            let (progress, latest) =
                (self.partitions.entry(*partition).or_default(), feed.last_end(*partition));
            let reached = [latest, progress.target].into_iter().flatten().find(|(end, _)| position >= end);
            if reached.is_some() || progress.target.is_none() {
                progress.target = latest;
            }
            let Some((_, time)) = reached else { continue };
            progress.read_at = Some(time);
            if let Some(deadline) = &mut progress.deadline {
                let read_at = deadline.read_at.max(time);
                let retention_ms = self.inputs[partition.0].retention_ms.unwrap_or(i64::MAX);
                if read_at > deadline.read_at {
                    *deadline = Deadline { read_at, expires_at: read_at.saturating_add(retention_ms) };
                }
            }
        }
    }

    /// The time since which records have been waiting, at the earliest the start of this attempt.
    pub(super) fn read_at(&self) -> i64 {
        self.partitions
            .values()
            .map(|it| it.read_at.unwrap_or(self.started_at))
            .min()
            .unwrap_or(self.started_at)
    }

    /// Whether an idle job has to commit, so that it does not seem to have been behind after a restart.
    pub(super) fn is_commit_due(&self) -> bool {
        self.partitions.iter().any(|((input, _), progress)| {
            let known = progress.deadline.zip(self.inputs[*input].retention_ms);
            known.is_some_and(|(deadline, ms)| deadline.read_at - progress.committed_read_at > ms / 10)
        })
    }

    /// The deadline to commit with the offset of a partition.
    pub(super) fn commit(&mut self, partition: Partition) -> Option<Deadline> {
        let progress = self.partitions.get_mut(&partition)?;
        progress.committed_read_at = progress.deadline?.read_at;
        progress.deadline
    }
}
