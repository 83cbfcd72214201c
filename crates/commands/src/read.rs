//! `read`: prints the records of a topic. It joins no group and leaves no trace.
use crate::failure::Failure;
use crate::output::{Format, Output, put_bytes};
use crate::position::{self, Position};
use crate::progress::Progress;
use crate::target::{Context, Target};
use crate::time;
use clap::ValueEnum as _;
use client::kafka::{Fetched, Isolation, Reader, Span};
use log::{RecordView, Scratch};
use regex::bytes::Regex;
use serde_json::{Value, json};

pub(crate) const EXAMPLES: &str = "\
Examples:
  zoolog read orders -o -10          the last ten records of each partition
  zoolog read orders -o @-1h -o json records from the last hour, as JSON
  zoolog read __znodes -f            every change to the tree";

/// What stands for a key or a value that is null.
const NULL: &[u8] = b"null";

/// The arguments of `read`.
#[derive(Clone, Debug, clap::Args)]
pub(crate) struct Read {
    /// The topic
    topic: String,

    /// Waits for more records, until Ctrl-C
    #[arg(short, long)]
    pub(crate) follow: bool,

    /// The start position: start (default), end, an offset, -10, @2026-03-01T08:30, @-15m. `-o json` means --output json
    #[arg(short, long, value_name = "POSITION", allow_negative_numbers = true, value_parser = parse_either)]
    offset: Vec<Either>,

    /// Exits after this many records
    #[arg(short = 'n', long, value_name = "COUNT")]
    count: Option<u64>,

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

    /// Also reads transactions that are open or aborted
    #[arg(long)]
    uncommitted: bool,

    /// The output format: text, or one JSON line per record
    #[arg(long, value_name = "FORMAT", default_value = "table")]
    output: Format,

    #[command(flatten)]
    pub(crate) target: Target,
}

/// `-o` is the offset for those who know kcat, and the output in every other command.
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

    fn position(&self) -> Position {
        let given = |either: &Either| if let Either::Position(it) = either { Some(*it) } else { None };
        self.offset.iter().rev().find_map(given).unwrap_or(Position::START)
    }

    pub(crate) async fn run(self, context: &mut Context, out: &mut Output) -> Result<(), Failure> {
        let kafka = context.kafka()?;
        let isolation = if self.uncommitted { Isolation::Uncommitted } else { Isolation::Committed };
        let partitions = position::partitions(&kafka, &self.topic, &self.partition).await?;
        let ranges = self.position().find(&kafka, &self.topic, &partitions, isolation).await?;
        let total: i64 = ranges.values().map(|range| range.end - range.start).sum();
        let spans = ranges.into_iter().map(|(partition, range)| {
            (partition, Span { from: range.start, until: (!self.follow).then_some(range.end) })
        });
        let mut reader = Reader::new(&kafka, &self.topic, spans.collect(), isolation);
        let mut progress = Progress::new(!out.is_terminal && !self.follow);
        let (mut left, mut passed) = (self.count.unwrap_or(u64::MAX), 0);
        while left > 0
            && let Some(fetched) = reader.next().await?
        {
            self.print_all(&fetched, &mut left, out)?;
            out.flush()?;
            passed += fetched.offsets.end - fetched.offsets.start;
            progress.show(|| format!("read {passed} of {total}"));
        }
        Ok(())
    }

    fn print_all(&self, fetched: &Fetched, left: &mut u64, out: &mut Output) -> Result<(), Failure> {
        let (mut scratch, Fetched { partition, offsets, batches }) = (Scratch::new(), fetched);
        // An offset that was not there yet when the reading began.
        let first = if let Position::Offset(offset) = self.position() { offset } else { 0 };
        for batch in batches.iter().filter(|batch| !batch.header().is_control()) {
            let offset = batch.header().base_offset;
            let damaged = |fault| {
                Failure::Failed(format!("partition {}-{partition} at offset {offset}: {fault}", self.topic))
            };
            for record in batch.records(&mut scratch).map_err(damaged)? {
                let record = record.map_err(damaged)?;
                if *left > 0
                    && offsets.contains(&record.offset)
                    && record.offset >= first
                    && self.fits(&record)
                {
                    *left -= 1;
                    self.print(*partition, &record, out)?;
                }
            }
        }
        Ok(())
    }

    fn fits(&self, record: &RecordView<'_>) -> bool {
        let Some(pattern) = &self.grep else { return true };
        let headers = record.headers().flat_map(|header| [Some(header.key), header.value]);
        [record.key, record.value].into_iter().chain(headers).flatten().any(|bytes| pattern.is_match(bytes))
    }

    fn print(&self, partition: i32, record: &RecordView<'_>, out: &mut Output) -> Result<(), Failure> {
        let value = record.value.unwrap_or(NULL);
        if out.is_json {
            return out.json(&self.object(partition, record));
        }
        if self.long {
            let place = format!("{partition}\t{}\t{}", record.offset, time::format(record.timestamp));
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

    fn object(&self, partition: i32, record: &RecordView<'_>) -> Value {
        let mut object = json!({"topic": self.topic, "partition": partition, "offset": record.offset, "timestamp": record.timestamp});
        put_bytes(&mut object, "key", record.key);
        put_bytes(&mut object, "value", record.value);
        let headers = record.headers().map(|header| {
            let mut object = json!({});
            put_bytes(&mut object, "key", Some(header.key));
            put_bytes(&mut object, "value", header.value);
            object
        });
        object["headers"] = headers.collect();
        object
    }
}
