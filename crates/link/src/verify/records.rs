//! Reads one partition from both clusters and compares its records, while both are written, compacted and deleted from.
//!
//! A compacted topic is read as a `read_committed` consumer reads it, because compaction also removes aborted records and markers.
use super::matching::{Digest, LOCAL, Matcher, Mismatches, MissingKeys, SOURCE, compacted_end};
use crate::follower::{Connection, Target};
use base::Workers;
use client::Error;
use client::kafka::{Isolation, Kafka, OffsetSpec, Reader, Span, check};
use kafka_wire::ErrorCode;
use log::{Batch, Log, LogError, ReadLimits, RecordFault, Scratch};
use std::collections::{BTreeMap, VecDeque};
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

/// The most keys that one comparison remembers, at about 50 bytes each.
const KEYS_MAX: usize = 500_000;
/// How often the records after the compared range are read, while they may explain a difference.
const TAIL_ROUNDS: usize = 3;
/// The longest pause before the limit is read again.
const PAUSE_MAX_MS: u64 = 250;
/// How much of a log in a directory is read at once.
const READ_BYTES: usize = 1 << 20;

/// Limits and counts what is read from the source.
pub trait Pace: Sync {
    fn record(&self, offsets: i64, bytes: usize);
    /// The time until more may be read.
    fn wait_ms(&self) -> u64;
}

/// Where the copy is read.
#[derive(Clone, Copy)]
pub enum LocalLog<'a> {
    /// From its leader.
    Cluster(&'a Kafka),
    /// From the disk, for a compacted partition of an import.
    Directory(&'a Arc<Log>),
}

/// The comparison of one partition.
pub struct RecordCheck<'a> {
    pub local: LocalLog<'a>,
    pub source: &'a Kafka,
    pub workers: Workers,
    pub target: &'a Target,
    pub was_written_back: bool,
    pub pace: &'a dyn Pace,
}

enum Input {
    Leader(Box<Reader>),
    Directory(Arc<Log>),
}

/// The next records of one log.
struct Stream {
    log: usize,
    input: Input,
    /// The offsets that were not read yet.
    rest: Range<i64>,
    records: VecDeque<Digest>,
    /// A reader would wait for the records of a final compaction gap.
    ends_in_gap: bool,
    is_counted: bool,
    /// The highest [`compacted_end`] of the batches so far.
    compacted_end: i64,
}

fn invalid(target: &Target, reason: impl ToString) -> Error {
    let subject = format!("partition {}-{}", target.topic, target.index);
    Error::Kafka { subject, code: ErrorCode::INVALID_RECORD, message: Some(reason.to_string()) }
}

impl RecordCheck<'_> {
    /// Some or all of the keys that have a value among these offsets of the copy, and none at the source. `None` if the logs have
    /// different records at the same offset. With `is_known_compacted`, all count as deleted, without evidence in the source's log.
    ///
    /// While the source is written, this can include keys whose later values compaction has replaced again before they were read.
    /// The copy may be used without the keys only after it has caught up again.
    pub async fn missing_keys(
        &self,
        offsets: Range<i64>,
        is_known_compacted: bool,
    ) -> Result<Option<MissingKeys>, Error> {
        Ok(self.run(offsets).await?.missing_keys(is_known_compacted))
    }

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
            matcher.found.compacted_end = matcher.found.compacted_end.max(streams[SOURCE].compacted_end);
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

    fn location(&self, log: usize) -> LocalLog<'_> {
        if log == LOCAL { self.local } else { LocalLog::Cluster(self.source) }
    }

    fn isolation(&self) -> Isolation {
        if self.target.is_compacted { Isolation::Committed } else { Isolation::Uncommitted }
    }

    async fn offset(&self, log: usize, spec: OffsetSpec) -> Result<i64, Error> {
        let Target { topic, index, .. } = self.target;
        let kafka = match self.location(log) {
            LocalLog::Cluster(kafka) => kafka,
            LocalLog::Directory(log) if matches!(spec, OffsetSpec::Start) => {
                return Ok(log.log_start_offset());
            }
            LocalLog::Directory(log) => return Ok(log.last_stable_offset()),
        };
        let mut offsets = kafka.offsets(topic, &[*index], spec, self.isolation()).await?;
        offsets.remove(index).ok_or_else(|| invalid(self.target, "its offsets are missing"))
    }

    /// Whether compaction has removed everything from this offset on, in a log that is read from its leader.
    async fn is_final_gap(&self, log: usize, offset: i64) -> Result<bool, Error> {
        let LocalLog::Cluster(kafka) = self.location(log) else { return Ok(false) };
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
        let input = match self.location(log) {
            LocalLog::Cluster(kafka) => {
                Input::Leader(Box::new(Reader::new(kafka, &self.target.topic, spans, self.isolation())))
            }
            LocalLog::Directory(log) => Input::Directory(log.clone()),
        };
        Ok(Stream {
            log,
            input,
            rest: offsets,
            records: VecDeque::new(),
            ends_in_gap,
            is_counted: false,
            compacted_end: 0,
        })
    }

    /// Returns whether the stream has a record.
    async fn fill(&self, stream: &mut Stream) -> Result<bool, Error> {
        while stream.records.is_empty() && !stream.rest.is_empty() {
            while let (SOURCE, wait_ms @ 1..) = (stream.log, self.pace.wait_ms()) {
                tokio::time::sleep(Duration::from_millis(wait_ms.min(PAUSE_MAX_MS))).await;
            }
            let is_at_end = stream.ends_in_gap && self.is_final_gap(stream.log, stream.rest.start).await?;
            let rest = stream.rest.clone();
            let (offsets, batches) = match &mut stream.input {
                _ if is_at_end => (rest, Vec::new()),
                Input::Leader(reader) => {
                    reader.next().await?.map_or((rest, Vec::new()), |it| (it.offsets, it.batches))
                }
                Input::Directory(log) => {
                    let log = log.clone();
                    let read = self.workers.blocking(move || read_committed(&log, rest)).await;
                    read.map_err(|it| invalid(self.target, it))?.map_err(|it| invalid(self.target, it))?
                }
            };
            if stream.log == SOURCE {
                let counted = if stream.is_counted { offsets.end - offsets.start } else { 0 };
                self.pace.record(counted, batches.iter().map(Batch::size).sum());
            }
            stream.rest.start = offsets.end;
            stream.compacted_end =
                batches.iter().map(|it| compacted_end(it.header())).fold(stream.compacted_end, i64::max);
            let was_written_back = self.was_written_back;
            let records = self.workers.blocking(move || digests(&batches, offsets, was_written_back)).await;
            stream.records =
                records.map_err(|it| invalid(self.target, it))?.map_err(|it| invalid(self.target, it))?;
        }
        Ok(!stream.records.is_empty())
    }
}

/// The first of these offsets, and their batches without markers and aborted transactions.
fn read_committed(log: &Log, offsets: Range<i64>) -> Result<(Range<i64>, Vec<Batch>), LogError> {
    let limits = ReadLimits { max_bytes: READ_BYTES, at_least_one: true, until: offsets.end };
    let mut batches = log.read_batches(offsets.start, limits)?;
    let end = batches.last().map_or(offsets.end, |last| last.header().next_offset().min(offsets.end));
    let aborted = log.aborted_between(offsets.start, end)?;
    batches.retain(|batch| {
        let header = batch.header();
        let is_aborted = header.is_transactional()
            && aborted.iter().any(|it| {
                it.producer_id == header.producer_id
                    && (it.first_offset..it.last_offset).contains(&header.last_offset())
            });
        !header.is_control() && !is_aborted
    });
    Ok((offsets.start..end, batches))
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
