//! Reads one partition from both clusters and compares its records, while both are written, compacted and deleted from.
//!
//! A compacted topic is read as a `read_committed` consumer reads it, because compaction also removes aborted records and markers.
use super::matching::{Digest, LOCAL, Matcher, Mismatches, SOURCE};
use crate::follower::{Connection, Target};
use base::Workers;
use client::Error;
use client::kafka::{Isolation, Kafka, OffsetSpec, Reader, Span, check};
use kafka_wire::ErrorCode;
use log::{Batch, RecordFault, Scratch};
use std::collections::{BTreeMap, VecDeque};
use std::ops::Range;

use std::time::Duration;

/// The most keys that one comparison remembers, at about 50 bytes each.
const KEYS_MAX: usize = 500_000;
/// How often the records after the compared range are read, while they may explain a difference.
const TAIL_ROUNDS: usize = 3;
/// The longest pause before the limit is read again.
const PAUSE_MAX_MS: u64 = 250;

/// Limits and counts what is read from the source.
pub(super) trait Pace: Sync {
    fn record(&self, offsets: i64, bytes: usize);
    /// The time until more may be read.
    fn wait_ms(&self) -> u64;
}

/// The comparison of one partition.
pub(super) struct RecordCheck<'a> {
    pub(super) local: &'a Kafka,
    pub(super) source: &'a Kafka,
    pub(super) workers: Workers,
    pub(super) target: &'a Target,
    pub(super) was_written_back: bool,
    pub(super) pace: &'a dyn Pace,
}

/// The next records of one log.
struct Stream {
    log: usize,
    reader: Box<Reader>,
    /// The offsets that were not read yet.
    rest: Range<i64>,
    records: VecDeque<Digest>,
    /// A reader would wait for the records of a final compaction gap.
    ends_in_gap: bool,
    is_counted: bool,
}

fn invalid(target: &Target, reason: impl ToString) -> Error {
    let subject = format!("partition {}-{}", target.topic, target.index);
    Error::Kafka { subject, code: ErrorCode::INVALID_RECORD, message: Some(reason.to_string()) }
}

impl RecordCheck<'_> {
    /// Compares these offsets, as far as both logs have them. In a compacted topic, it stops at the first open transaction.
    pub(crate) async fn run(&self, mut offsets: Range<i64>) -> Result<Mismatches, Error> {
        if self.target.is_compacted {
            for log in [LOCAL, SOURCE] {
                offsets.end = offsets.end.min(self.offset(log, OffsetSpec::End).await?);
            }
        }
        let mut matcher = Matcher::new(self.target.is_compacted, KEYS_MAX);
        loop {
            let mut rest = offsets.clone();
            while let Err(error) = self.match_range(&mut matcher, &mut rest).await {
                // Retention may have overtaken the comparison.
                let start = self
                    .offset(LOCAL, OffsetSpec::Start)
                    .await?
                    .max(self.offset(SOURCE, OffsetSpec::Start).await?);
                if !matches!(error, Error::Kafka { code: ErrorCode::OFFSET_OUT_OF_RANGE, .. })
                    || start <= rest.start
                {
                    return Err(error);
                }
                matcher.forget_all();
                rest.start = start;
            }
            self.read_tails(&mut matcher, offsets.end).await?;
            if !matcher.end_pass() {
                return Ok(matcher.found);
            }
        }
    }

    /// Removes the offsets that are done from the range.
    async fn match_range(&self, matcher: &mut Matcher, offsets: &mut Range<i64>) -> Result<(), Error> {
        let mut streams =
            [self.open(LOCAL, offsets.clone()).await?, self.open(SOURCE, offsets.clone()).await?];
        streams[SOURCE].is_counted = matcher.is_first_pass();
        loop {
            for stream in &mut streams {
                self.fill(stream).await?;
            }

            let Some(offset) = streams.iter().filter_map(|it| Some(it.records.front()?.offset)).min() else {
                return Ok(());
            };
            matcher
                .add(streams.each_mut().map(|it| it.records.pop_front_if(|record| record.offset == offset)));
            offsets.start = offset + 1;
            tokio::task::consume_budget().await;
        }
    }

    async fn read_tails(&self, matcher: &mut Matcher, end: i64) -> Result<(), Error> {
        let mut positions = [end; 2];
        for log in [SOURCE, LOCAL].repeat(TAIL_ROUNDS) {
            if matcher.forget_agreeing() == 0 {
                break;
            }
            let end = self.offset(log, OffsetSpec::End).await?.max(positions[log]);
            let mut stream = self.open(log, std::mem::replace(&mut positions[log], end)..end).await?;
            while self.fill(&mut stream).await? {
                stream.records.drain(..).for_each(|record| matcher.supersede(&record));
            }
        }
        Ok(())
    }

    fn cluster(&self, log: usize) -> &Kafka {
        if log == LOCAL { self.local } else { self.source }
    }

    fn isolation(&self) -> Isolation {
        if self.target.is_compacted { Isolation::Committed } else { Isolation::Uncommitted }
    }

    async fn offset(&self, log: usize, spec: OffsetSpec) -> Result<i64, Error> {
        let Target { topic, index, .. } = self.target;
        let kafka = self.cluster(log);
        let mut offsets = kafka.offsets(topic, &[*index], spec, self.isolation()).await?;
        offsets.remove(index).ok_or_else(|| invalid(self.target, "its offsets are missing"))
    }

    /// Whether compaction has removed everything from this offset on.
    async fn is_final_gap(&self, log: usize, offset: i64) -> Result<bool, Error> {
        let kafka = self.cluster(log);
        let Target { topic, index, .. } = self.target;
        let attempt = || async {
            let leader = kafka.cluster_with(&[topic]).await?.leader(topic, *index)?.clone();
            let query = (Target { leader_epoch: -1, ..self.target.clone() }, offset, 1);
            match Connection::of(kafka, leader).next_headers(&[query]).await?.pop() {
                Some(Err(code)) => check(code, None, topic).map(|()| false),
                header => Ok(header == Some(Ok(None))),
            }
        };
        kafka.with_retries(attempt).await
    }

    async fn open(&self, log: usize, offsets: Range<i64>) -> Result<Stream, Error> {
        let ends_in_gap = self.target.is_compacted
            && !offsets.is_empty()
            && self.is_final_gap(log, offsets.end - 1).await?;
        let spans =
            BTreeMap::from([(self.target.index, Span { from: offsets.start, until: Some(offsets.end) })]);
        let reader = Box::new(Reader::new(self.cluster(log), &self.target.topic, spans, self.isolation()));
        Ok(Stream { log, reader, rest: offsets, records: VecDeque::new(), ends_in_gap, is_counted: false })
    }

    /// Returns whether the stream has a record.
    async fn fill(&self, stream: &mut Stream) -> Result<bool, Error> {
        while stream.records.is_empty() && !stream.rest.is_empty() {
            while let (SOURCE, wait_ms @ 1..) = (stream.log, self.pace.wait_ms()) {
                tokio::time::sleep(Duration::from_millis(wait_ms.min(PAUSE_MAX_MS))).await;
            }
            let is_at_end = stream.ends_in_gap && self.is_final_gap(stream.log, stream.rest.start).await?;
            let rest = stream.rest.clone();
            let fetched = if is_at_end { None } else { stream.reader.next().await? };
            let (offsets, batches) = fetched.map_or((rest, Vec::new()), |it| (it.offsets, it.batches));
            if stream.log == SOURCE {
                let counted = if stream.is_counted { offsets.end - offsets.start } else { 0 };
                self.pace.record(counted, batches.iter().map(Batch::size).sum());
            }
            stream.rest.start = offsets.end;
            let was_written_back = self.was_written_back;
            let records = self.workers.blocking(move || digests(&batches, offsets, was_written_back)).await;
            stream.records =
                records.map_err(|it| invalid(self.target, it))?.map_err(|it| invalid(self.target, it))?;
        }
        Ok(!stream.records.is_empty())
    }
}

/// Whether two batches have equal records at the offsets that both have, apart from what a write-back changes. `None` if compaction
/// has left no such offset.
pub(crate) fn have_equal_records(one: &Batch, other: &Batch) -> Result<Option<bool>, RecordFault> {
    let digests_of = |batch: &Batch| digests(std::slice::from_ref(batch), 0..i64::MAX, true);
    let (ours, theirs) = (digests_of(one)?, digests_of(other)?);
    let mut are_equal = None;
    for record in &ours {
        if let Ok(index) = theirs.binary_search_by_key(&record.offset, |it| it.offset) {
            are_equal = Some(are_equal != Some(false) && theirs[index] == *record);
        }
    }
    Ok(are_equal)
}

fn digests(
    batches: &[Batch],
    offsets: Range<i64>,
    was_written_back: bool,
) -> Result<VecDeque<Digest>, RecordFault> {
    let (mut scratch, mut digests) = (Scratch::new(), VecDeque::new());
    for batch in batches {
        for record in batch.records(&mut scratch)? {
            let record = record?;
            if offsets.contains(&record.offset) {
                digests.push_back(Digest::of(batch.header(), &record, was_written_back));
            }
        }
    }
    Ok(digests)
}
