//! A position in each partition of a topic, as specified to `read` and `group seek`.
use crate::failure::Failure;
use crate::output::warn;
use crate::time;
use base::{Clock as _, SystemClock};
use client::kafka::{Isolation, Kafka, OffsetSpec};
use std::collections::BTreeMap;
use std::ops::Range;

/// A position in a partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Position {
    Offset(i64),
    BeforeEnd(i64),
    Time(i64),
}

impl Position {
    pub(crate) const START: Position = Position::Offset(0);

    pub(crate) fn parse(text: &str) -> Result<Position, String> {
        let parsed = match (text, text.parse::<i64>()) {
            ("start" | "earliest" | "beginning", _) => Some(Position::START),
            ("end" | "latest", _) => Some(Position::BeforeEnd(0)),
            _ if text.starts_with('+') => {
                return Err("+N is relative to a committed offset, so only `group seek` accepts it; omit the + for an offset".to_owned());
            }
            (_, Ok(count)) if text.starts_with('-') => count.checked_neg().map(Position::BeforeEnd),
            (_, Ok(offset)) => Some(Position::Offset(offset)),
            _ => text.strip_prefix('@').map(parse_time).transpose()?.map(Position::Time),
        };
        if let Some(Position::Time(ms @ 1..)) = parsed
            && text == format!("@{ms}")
            && ms.to_string().len() != 13
        {
            warn(format!("{text} is read as milliseconds: {}", time::format(ms)));
        }
        parsed.ok_or_else(|| {
            "expected start, end, an offset, -10 for the last ten, or a time: @2026-03-01T08:30, @-15m, Unix seconds (@ and 10 digits) or milliseconds (with the suffix ms if they look like seconds or a date)"
                .to_owned()
        })
    }

    /// The offsets from this position to the end, for each partition. A position outside a partition is clamped to its range.
    pub(crate) async fn find(
        self,
        kafka: &Kafka,
        topic: &str,
        partitions: &[i32],
        isolation: Isolation,
    ) -> Result<BTreeMap<i32, Range<i64>>, Failure> {
        let moment = if let Position::Time(ms) = self { OffsetSpec::Time(ms) } else { OffsetSpec::Start };
        let firsts = kafka.offsets(topic, partitions, moment, isolation).await?;
        let ends = kafka.offsets(topic, partitions, OffsetSpec::End, isolation).await?;
        if let Position::Offset(offset) = self
            && let Some(highest) = ends.values().max().filter(|end| **end < offset)
        {
            warn(format!(
                "offset {offset} is beyond the end of {topic}, which is {highest}; a time starts with @"
            ));
        }
        let range = |(partition, end): (i32, i64)| {
            let wanted = match self {
                Position::Offset(offset) => offset,
                Position::BeforeEnd(count) => end.saturating_sub(count),
                Position::Time(_) => 0,
            };
            Some((partition, wanted.min(end).max(*firsts.get(&partition)?)..end))
        };
        Ok(ends.into_iter().filter_map(range).collect())
    }
}

/// A time in the future is valid, as the end of a range that is followed.
fn parse_time(text: &str) -> Result<i64, String> {
    let now_ms = SystemClock::new().wall_ms();
    let ms = time::parse(text, now_ms)?;
    if let Err(warning) = time::check_past(ms, now_ms) {
        warn(warning);
    }
    Ok(ms)
}

/// The partitions that were chosen, or else all that the topic has.
pub(crate) async fn partitions(kafka: &Kafka, topic: &str, chosen: &[i32]) -> Result<Vec<i32>, Failure> {
    let mut partitions = chosen.to_vec();
    if partitions.is_empty() {
        let cluster = kafka.cluster_with(&[topic]).await?;
        partitions.extend(cluster.topic(topic)?.partitions.iter().map(|partition| partition.index));
    }
    partitions.sort_unstable();
    partitions.dedup();
    Ok(partitions)
}
