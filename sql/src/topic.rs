//! Reads a topic: the start and end offsets of its partitions, and the records between them.
//!
//! Invariant: only committed records are read, up to the last stable offset.
use anyhow::{Result, anyhow};
use client::kafka::{Isolation, Kafka, OffsetSpec, Reader, Span};
use rows::{Halt, Latest};
use std::collections::BTreeMap;
use std::ops::Range;

/// Offsets by partition.
pub(crate) type Spans = BTreeMap<i32, Range<i64>>;

pub(crate) async fn partitions(kafka: &Kafka, topic: &str) -> Result<Vec<i32>> {
    Ok(kafka.cluster_with(&[topic]).await?.topic(topic)?.partitions.iter().map(|it| it.index).collect())
}

/// The current offset ranges of a topic.
pub(crate) async fn extent(kafka: &Kafka, topic: &str) -> Result<Spans> {
    let partitions = partitions(kafka, topic).await?;
    let starts = kafka.offsets(topic, &partitions, OffsetSpec::Start, Isolation::Committed).await?;
    let ends = kafka.offsets(topic, &partitions, OffsetSpec::End, Isolation::Committed).await?;
    Ok(starts
        .into_iter()
        .zip(ends.into_values())
        .map(|((partition, start), end)| (partition, start..end.max(start)))
        .collect())
}

/// Like [`extent`], with a warning if an open transaction keeps later records out of the result.
pub(crate) async fn extent_of_query(kafka: &Kafka, topic: &str) -> Result<Spans> {
    // The high watermarks come first, so that records which are appended in between do not count as unread.
    let partitions = partitions(kafka, topic).await?;
    let written = kafka.offsets(topic, &partitions, OffsetSpec::End, Isolation::Uncommitted).await?;
    let spans = extent(kafka, topic).await?;
    let unread: i64 =
        spans.iter().filter_map(|(partition, span)| Some((written.get(partition)? - span.end).max(0))).sum();
    if unread > 0 {
        rows::warnings::warn("open", topic, || {
            format!(
                "an open transaction keeps {unread} offset(s) of {topic} out of the result; see `zoolog transaction list`"
            )
        });
    }
    Ok(spans)
}

/// The last `count` offsets of each span.
pub(crate) fn tails(spans: &Spans, count: i64) -> Spans {
    spans.iter().map(|(partition, span)| (*partition, span.start.max(span.end - count)..span.end)).collect()
}

/// The total number of offsets.
pub(crate) fn size(spans: &Spans) -> i64 {
    spans.values().map(|span| span.end - span.start).sum()
}

pub(crate) fn reader(kafka: &Kafka, topic: &str, spans: &Spans) -> Reader {
    let spans =
        spans.iter().map(|(partition, span)| (*partition, Span { from: span.start, until: Some(span.end) }));
    Reader::new(kafka, topic, spans.collect(), Isolation::Committed)
}

/// Reads spans into the latest records.
pub(crate) async fn read_latest(
    kafka: &Kafka,
    topic: &str,
    spans: &Spans,
    latest: &mut Latest,
) -> Result<()> {
    let mut reader = reader(kafka, topic, spans);
    while let Some(it) = reader.next().await? {
        latest.add(it.partition, &it.batches, &it.offsets).map_err(|halt| damaged(topic, halt))?;
    }
    Ok(())
}

pub(crate) fn damaged(topic: &str, halt: Halt) -> anyhow::Error {
    match halt {
        Halt::Damaged(reason) => anyhow!("topic {topic}: {reason}"),
        Halt::Schema(_, id) => anyhow!("topic {topic}: the schema {id} is not known"),
    }
}

/// The message for an invalid record, with its location.
pub(crate) fn fault(topic: &str, partition: i32, offset: i64, reason: &str) -> String {
    format!("{topic}-{partition}@{offset}: {reason}")
}
