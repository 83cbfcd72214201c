//! `read`: prints the records of a topic. `consume` has the variant that joins a group.
use crate::failure::Failure;
use crate::output::{Format, Output, counted, listed, note, warn};
use crate::position::{self, Position};
use crate::progress::Progress;
use crate::record_schemas::Decoding;
use crate::target::{Context, Target};
use crate::template::{Template, unescape};
use crate::{consume, record_json, time};
use clap::ValueEnum as _;
use client::kafka::{Fetched, Isolation, Kafka, OffsetSpec, Reader, Span};
use client::registry::Decoded;
use log::{RecordView, Scratch};
use regex::bytes::Regex;
use std::cell::Cell;
use std::collections::BTreeMap;
use std::ops::Range;

pub(crate) const EXAMPLES: &str = "\
Examples:
  zoolog read orders -o -10          the last ten records of each partition
  zoolog read orders -o @-1h -o json records from the last hour, as JSON
  zoolog read orders -f -g billing   as a member of a consumer group
  zoolog read __znodes -f            every change to the tree";

/// The placeholder for a null key or value.
const NULL: &[u8] = b"null";

/// The arguments of `read`.
#[derive(Clone, Debug, clap::Args)]
pub(crate) struct Read {
    /// The topic
    pub(crate) topic: String,

    /// Waits for more records, until Ctrl-C
    #[arg(short, long)]
    pub(crate) follow: bool,

    /// The start position: start (default), end, an offset, -10, @2026-03-01T08:30, @-15m. `-o json` means --output json
    #[arg(short, long, value_name = "POSITION", allow_negative_numbers = true, value_parser = parse_either)]
    offset: Vec<Either>,

    /// The same as --offset start
    #[arg(long)]
    from_beginning: bool,

    /// Joins this consumer group, starts at its offsets and commits them
    #[arg(short, short_alias = 'G', long, value_name = "GROUP", conflicts_with = "partition")]
    pub(crate) group: Option<String>,

    /// Exits after this many records
    #[arg(short = 'n', short_alias = 'c', long, aliases = ["max-messages", "num"], value_name = "COUNT")]
    pub(crate) count: Option<u64>,

    /// Only records whose key, value or headers match this regular expression
    #[arg(long, value_name = "PATTERN", value_parser = Regex::new)]
    grep: Option<Regex>,

    /// Only these partitions
    #[arg(short, long, value_name = "NUMBER", value_delimiter = ',')]
    partition: Vec<i32>,

    /// Also prints partition, offset, time and headers
    #[arg(short, long)]
    long: bool,

    /// Prints only values
    #[arg(long, conflicts_with = "long")]
    values: bool,

    /// Does not decode keys and values that have a schema ID
    #[arg(long)]
    raw: bool,

    /// Prints the value of an Avro union without the name of its branch, even if `write` would then choose another
    #[arg(long, conflicts_with = "raw")]
    plain_unions: bool,

    /// Also reads transactions that are open or aborted
    #[arg(long)]
    uncommitted: bool,

    /// The output format: text, or one JSON line per record
    #[arg(long, value_name = "FORMAT", default_value = "table")]
    output: Format,

    /// Prints fields of the JSON output, such as '{offset} {key} {value.price}'
    #[arg(long, alias = "format", value_name = "TEXT", value_parser = Template::parse, conflicts_with_all = ["long", "values"])]
    pub(crate) template: Option<Template>,

    /// The text after each record
    #[arg(short = 'D', long, value_name = "TEXT", default_value = "\\n", value_parser = unescape)]
    delimiter: String,

    /// The text between key and value
    #[arg(short = 'K', long, value_name = "TEXT", default_value = "\\t", value_parser = unescape)]
    key_separator: String,

    /// Whether the warning about a record with several lines was printed.
    #[arg(skip)]
    has_warned: Cell<bool>,

    /// Whether the notice about decoded records in a pipe was printed.
    #[arg(skip)]
    has_reported_decoding: Cell<bool>,

    /// Whether the notice about a named union branch was printed.
    #[arg(skip)]
    has_reported_branch: Cell<bool>,

    #[command(flatten)]
    pub(crate) target: Target,
}

/// The value of `-o`: an offset, as in kcat, or the output format, as in every other command.
#[derive(Clone, Copy, Debug)]
enum Either {
    Position(Position),
    Format(Format),
}

fn parse_either(text: &str) -> Result<Either, String> {
    Format::from_str(text, false).map(Either::Format).or_else(|_| Position::parse(text).map(Either::Position))
}

impl Read {
    pub(crate) fn format(&self) -> Format {
        let given = |either: &Either| if let Either::Format(format) = either { Some(*format) } else { None };
        self.offset.iter().rev().find_map(given).unwrap_or(self.output)
    }

    pub(crate) fn has_position(&self) -> bool {
        self.from_beginning || self.offset.iter().any(|it| matches!(it, Either::Position(_)))
    }

    pub(crate) fn isolation(&self) -> Isolation {
        if self.uncommitted { Isolation::Uncommitted } else { Isolation::Committed }
    }

    pub(crate) fn reader(&self, kafka: &Kafka, ranges: BTreeMap<i32, Range<i64>>) -> Reader {
        let spans = ranges.into_iter().map(|(partition, range)| {
            (partition, Span { from: range.start, until: (!self.follow).then_some(range.end) })
        });
        Reader::new(kafka, &self.topic, spans.collect(), self.isolation())
    }

    pub(crate) fn position(&self) -> Position {
        let given = |either: &Either| if let Either::Position(it) = either { Some(*it) } else { None };
        self.offset.iter().rev().find_map(given).unwrap_or(Position::START)
    }

    pub(crate) async fn run(self, context: &mut Context, out: &mut Output) -> Result<(), Failure> {
        if self.from_beginning && self.position() != Position::START {
            return Err(Failure::Usage("--from-beginning conflicts with --offset".to_owned()));
        }
        (out.delimiter, out.separator) = (self.delimiter.clone(), self.key_separator.clone());
        let kafka = context.kafka()?;
        let partitions = position::partitions(&kafka, &self.topic, &self.partition).await?;
        let mut decoding =
            Decoding::new((!self.raw).then(|| context.registry()).transpose()?, self.plain_unions);
        if let Some(group) = &self.group {
            return consume::run(&self, group, &kafka, decoding, out).await;
        }
        let (ranges, unread) = self.ranges(&kafka, &partitions).await?;
        let total: i64 = ranges.values().map(|range| range.end - range.start).sum();
        let mut reader = self.reader(&kafka, ranges);
        let mut progress = Progress::new(!out.is_terminal && !self.follow);
        let (mut left, mut passed) = (self.count.unwrap_or(u64::MAX), 0);
        while left > 0
            && let Some(fetched) = reader.next().await?
        {
            self.print_all(&fetched, &mut decoding, &mut left, out).await?;
            passed += fetched.offsets.end - fetched.offsets.start;
            progress.show(|| format!("read {passed} of {total}"));
        }
        unread.iter().filter(|_| left > 0).for_each(warn);
        Ok(())
    }

    /// The offsets to read, and a warning for the end of the output if open transactions keep later records from being read.
    pub(crate) async fn ranges(
        &self,
        kafka: &Kafka,
        partitions: &[i32],
    ) -> Result<(BTreeMap<i32, Range<i64>>, Option<String>), Failure> {
        // The high watermarks come first, so that records which are appended in between do not count as unread.
        let written = match self.follow || self.uncommitted {
            true => BTreeMap::new(),
            false => kafka.offsets(&self.topic, partitions, OffsetSpec::End, Isolation::Uncommitted).await?,
        };
        let ranges = self.position().find(kafka, &self.topic, partitions, self.isolation()).await?;
        let gaps = ranges.iter().filter_map(|(partition, range)| {
            let count = Some(written.get(partition)? - range.end).filter(|count| *count > 0)?;
            Some(format!("{} of {}-{partition}", counted(count, "offset"), self.topic))
        });
        let unread = Some(listed(gaps)).filter(|gaps| !gaps.is_empty()).map(|gaps| {
            format!(
                "the output is incomplete: reading stopped at an open transaction, before the last {gaps}; see `zoolog transaction list`, or add --uncommitted"
            )
        });
        Ok((ranges, unread))
    }

    /// Prints and flushes at most `left` records, which is not 0. Returns the offset at which to continue.
    pub(crate) async fn print_all(
        &self,
        fetched: &Fetched,
        decoding: &mut Decoding,
        left: &mut u64,
        out: &mut Output,
    ) -> Result<i64, Failure> {
        let (mut scratch, Fetched { partition, offsets, batches }) = (Scratch::new(), fetched);
        decoding.load(&self.topic, batches).await?;
        // An offset that did not exist yet when reading started.
        let first =
            if let (Position::Offset(offset), None) = (self.position(), &self.group) { offset } else { 0 };
        for batch in batches.iter().filter(|batch| !batch.header().is_control()) {
            let offset = batch.header().base_offset;
            let damaged = |fault| {
                Failure::Failed(format!("partition {}-{partition} at offset {offset}: {fault}", self.topic))
            };
            for record in batch.records(&mut scratch).map_err(damaged)? {
                let record = record.map_err(damaged)?;
                if !offsets.contains(&record.offset) || record.offset < first {
                    continue;
                }
                let decoded = decoding.decode(&record);
                if self.fits(&decoded.apply(record)) {
                    *left -= 1;
                    self.print(*partition, &record, &decoded, out)?;
                    if *left == 0 {
                        return out.flush().map(|()| record.offset + 1);
                    }
                }
            }
        }
        out.flush().map(|()| offsets.end)
    }

    fn fits(&self, record: &RecordView<'_>) -> bool {
        let Some(pattern) = &self.grep else { return true };
        let headers = record.headers().flat_map(|header| [Some(header.key), header.value]);
        [record.key, record.value].into_iter().chain(headers).flatten().any(|bytes| pattern.is_match(bytes))
    }

    fn print(
        &self,
        partition: i32,
        stored: &RecordView<'_>,
        decoded: &Decoded,
        out: &mut Output,
    ) -> Result<(), Failure> {
        let record = &decoded.apply(*stored);
        let value = record.value.unwrap_or(NULL);
        let replaces_bytes =
            (decoded.key.is_some() || decoded.value.is_some()) && (!out.is_json || self.template.is_some());
        if replaces_bytes && !out.is_terminal && !self.has_reported_decoding.replace(true) {
            note("records with a schema ID are printed as JSON; --raw prints the stored bytes");
        }
        if decoded.has_named_branch && !self.has_reported_branch.replace(true) {
            note(
                "some union values name their branch, as in {\"long\":5}, so that `write` keeps their type; --plain-unions prints plain values",
            );
        }
        if out.is_json {
            // JSON output keeps the stored bytes, so that `write` can copy them.
            let mut object = record_json::format(
                &self.topic,
                partition,
                if self.template.is_some() { record } else { stored },
            );
            record_json::add_decoded(&mut object, decoded);
            return out.json(&object);
        }
        if !out.is_terminal
            && self.delimiter == "\n"
            && value.contains(&b'\n')
            && !self.has_warned.replace(true)
        {
            warn("a value contains a newline and spans several lines; `-o json` keeps records intact");
        }
        if self.long {
            let place = [partition.to_string(), record.offset.to_string(), time::format(record.timestamp)]
                .join(&self.key_separator);
            let headers =
                record.headers().map(|header| [header.key, header.value.unwrap_or(NULL)].join(&b'='));
            let headers = headers.collect::<Vec<_>>().join(&b',');
            return out.line(&[place.as_bytes(), &headers, record.key.unwrap_or(NULL), value]);
        }
        match record.key.filter(|_| !self.values) {
            Some(key) => out.line(&[key, value]),
            None => out.line(&[value]),
        }
    }
}
