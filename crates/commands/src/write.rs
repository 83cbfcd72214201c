//! `write`: arguments or lines become records.
//!
//! Invariants: exit code 0 means that every record is acknowledged by the ISR; a line is sent without waiting for the next one;
//! input that is not stored byte for byte causes a notice.
use crate::config::parse_setting;
use crate::destination::Destination;
use crate::failure::{Failure, explained};
use crate::lines::{Lines, Mode};
use crate::output::{Output, counted, note, warn};
use crate::progress::Progress;
use crate::record_json;
use crate::record_schemas::Encoding;
use crate::target::Context;
use crate::template::unescape;
use bytes::Bytes;
use client::kafka::Record;
use log::{Codec, Compression};
use serde_json::json;
use std::ffi::OsString;
use std::io::{self, IsTerminal as _};

pub(crate) const EXAMPLES: &str = "\
Examples:
  zoolog write orders apples pears   two records
  zoolog write orders < orders.txt   one record per line
  zoolog write __znodes -k /a hello  creates or changes the znode /a
  zoolog read a -o json | zoolog write b   copies a topic";

/// The most records that are sent at once.
const CHUNK_RECORDS: usize = 20_000;
/// How much text is searched for reformatted JSON records.
const SAMPLE_BYTES: usize = 4096;

/// The format of stdin.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
enum Input {
    Text,
    Json,
    Raw,
}

/// The arguments of `write`.
#[derive(Clone, Debug, clap::Args)]
pub(crate) struct Write {
    /// The topic; it is created if auto.create.topics.enable is true
    topic: String,

    /// The record values [default: one per line of stdin]
    #[arg(value_name = "VALUE", allow_negative_numbers = true)]
    values: Vec<OsString>,

    /// The key of all records
    #[arg(short, long)]
    key: Option<OsString>,

    /// Each line is a key, a tab and a value, as `read` prints them
    #[arg(long, conflicts_with = "key")]
    keyed: bool,

    /// The text between key and value; implies --keyed
    #[arg(short = 'K', long, value_name = "TEXT", conflicts_with = "key", value_parser = unescape)]
    key_separator: Option<String>,

    /// The text between records on stdin
    #[arg(short = 'D', long, value_name = "TEXT", default_value = "\\n", value_parser = unescape)]
    delimiter: String,

    /// The input format; raw keeps all bytes and blank lines [default: json for the output of `read -o json`, otherwise text]
    #[arg(short, long, value_name = "FORMAT")]
    input: Option<Input>,

    /// Writes each JSON record to the partition in its partition field
    #[arg(long, conflicts_with = "partition")]
    keep_partitions: bool,

    /// The start of an input that was taken for text, to detect reformatted JSON records.
    #[arg(skip)]
    sample: Option<String>,

    /// Whether a warning about the input was printed.
    #[arg(skip)]
    has_warned: bool,

    /// Writes a null value, which deletes the key from a compacted topic
    #[arg(long, requires = "key", conflicts_with = "values")]
    tombstone: bool,

    /// Adds a header to every record
    #[arg(short = 'H', long = "header", value_name = "KEY=VALUE", value_parser = parse_setting)]
    headers: Vec<(String, String)>,

    /// The partition [default: by key hash, like the Java producer]
    #[arg(short, long, value_name = "NUMBER")]
    partition: Option<i32>,

    /// none, gzip, snappy, lz4 or zstd
    #[arg(short = 'z', long, value_name = "CODEC", default_value = "none", value_parser = parse_codec)]
    compression: Codec,

    #[command(flatten)]
    encoding: Encoding,
}

fn parse_codec(name: &str) -> Result<Codec, &'static str> {
    Codec::from_name(name).ok_or("choose none, gzip, snappy, lz4 or zstd")
}

impl Write {
    pub(crate) async fn run(mut self, context: &mut Context, out: &mut Output) -> Result<(), Failure> {
        let reads_input = self.values.is_empty() && !self.tombstone;
        if reads_input && context.is_shell {
            return Err(Failure::Usage("in the shell, give the values as arguments".to_owned()));
        }
        self.key_separator = self.key_separator.take().or(self.keyed.then(|| "\t".to_owned()));
        if self.keep_partitions && *self.input.get_or_insert(Input::Json) != Input::Json {
            return Err(Failure::Usage("--keep-partitions requires JSON input".to_owned()));
        }
        if self.input == Some(Input::Json) && self.key_separator.is_some() {
            return Err(Failure::Usage(
                "JSON records contain their keys; omit --keyed and --key-separator".to_owned(),
            ));
        }
        let kafka = context.kafka()?;
        self.encoding.load(context, &self.topic).await?;
        let compression = Compression::new(self.compression);
        let mut writer = Destination::new(kafka, &self.topic, compression, self.encoding.is_active()).await?;
        writer.maps_partitions = self.partition.is_none() && !self.keep_partitions;
        if reads_input {
            self.write_input(&mut writer).await?;
        } else if self.tombstone {
            let record = self.blank();
            send(&mut writer, vec![self.encoding.encode(record).map_err(Failure::Failed)?]).await?;
        } else {
            let values = std::mem::take(&mut self.values).into_iter().zip(1..);
            let records =
                values.map(|(value, number)| self.record(value.into_encoded_bytes().into(), number, &writer));
            let records = records.collect::<Result<Vec<_>, _>>()?;
            send(&mut writer, records).await?;
        }
        let count = writer.written();
        let sentence = format!("Wrote {} to {}.", counted(count, "record"), self.topic);
        out.done(&sentence, &json!({"topic": self.topic, "records": count}))
    }

    async fn write_input(&mut self, writer: &mut Destination) -> Result<(), Failure> {
        let is_typed = io::stdin().is_terminal();
        if is_typed {
            note("each line is a record; press Ctrl-D to finish");
        }
        let mode = match self.input {
            Some(Input::Raw) => Mode::Raw,
            None if !self.encoding.is_active() => Mode::TextOrBinary,
            _ => Mode::Text,
        };
        let mut lines = Lines::delimited(io::stdin(), &self.delimiter, mode);
        let mut is_conversion_reported = false;
        let (mut progress, mut records) = (Progress::new(!is_typed), Vec::new());
        // Empty lines become records only if another line follows.
        let mut empty_lines = 0_u64;
        while let Some(line) = lines.read().map_err(|error| unreadable(writer, &error))? {
            if let Some(reason) = lines.fallback.take() {
                warn(format!(
                    "the input is stored unchanged, as binary data. If it is meant as text: {reason}"
                ));
                self.input = Some(Input::Raw);
            }
            let is_keyed = self.key_separator.is_some() && mode != Mode::Raw;
            if (!lines.is_raw() || is_keyed || self.encoding.is_active())
                && (line.is_empty() || (self.is_structured() && line.iter().all(|it| *it == b' ')))
            {
                empty_lines += 1;
            } else {
                self.detect_format(&line);
                let record = self.record(line, lines.number, writer)?;
                let empty = (0..if self.is_structured() { 0 } else { empty_lines })
                    .map(|_| Record { value: Some(Bytes::new()), ..self.blank() });
                for record in empty.chain([record]) {
                    records.push(record);
                    if records.len() == CHUNK_RECORDS {
                        send(writer, std::mem::take(&mut records)).await?;
                    }
                }
                empty_lines = 0;
            }
            self.report_conversion(lines.conversion, &mut is_conversion_reported);
            if !lines.is_ready() {
                send(writer, std::mem::take(&mut records)).await?;
                progress.show(|| format!("wrote {}", writer.written()));
            }
        }
        let dropped = (empty_lines > 0).then_some("empty lines at the end were removed");
        self.report_conversion(lines.conversion.or(dropped), &mut is_conversion_reported);
        send(writer, records).await
    }

    /// Prints the first conversion of text. In JSON input, line endings and encodings are not part of the records.
    fn report_conversion(&self, conversion: Option<&str>, is_reported: &mut bool) {
        let is_text = self.input != Some(Input::Json) && !self.encoding.is_active();
        if let Some(conversion) = conversion.filter(|_| is_text && !std::mem::replace(is_reported, true)) {
            note(&format!("{conversion}; --input raw stores every byte unchanged"));
        }
    }

    /// Whether a line has fields, so that a blank line cannot be a record.
    fn is_structured(&self) -> bool {
        self.key_separator.is_some() || self.input == Some(Input::Json) || self.encoding.is_active()
    }

    fn detect_format(&mut self, line: &[u8]) {
        if self.input.is_none() && self.key_separator.is_none() {
            if record_json::is_printed_record(line) {
                note(
                    "the input is from `read -o json`, so its records are copied; --input text stores the lines instead",
                );
                self.input = Some(Input::Json);
            } else {
                self.sample = Some(String::new());
            }
        }
        self.input.get_or_insert(Input::Text);
        if let Some(sample) = self.sample.as_mut().filter(|it| it.len() < SAMPLE_BYTES) {
            sample.push_str(&String::from_utf8_lossy(&line[..line.len().min(SAMPLE_BYTES)]));
            if record_json::has_record_fields(sample) {
                warn(
                    "the input resembles `read -o json`, but each line is stored as a value; to copy records, give one JSON object per line and --input json",
                );
                self.sample = None;
            }
        }
    }

    fn record(&mut self, line: Bytes, number: u64, writer: &Destination) -> Result<Record, Failure> {
        let record = self.parse_line(line, number, writer)?;
        self.encoding.encode(record).map_err(|reason| stopped(writer, &format!("line {number}: {reason}")))
    }

    fn parse_line(&mut self, line: Bytes, number: u64, writer: &Destination) -> Result<Record, Failure> {
        let blank = self.blank();
        if self.input == Some(Input::Json) {
            let mut record = record_json::parse(&line)
                .map_err(|reason| stopped(writer, &format!("line {number}: {reason}")))?;
            record.key = blank.key.or(record.key);
            record.headers.extend(blank.headers);
            if !self.keep_partitions {
                // Keys are hashed again, because the partition counts may differ. Records without one keep their order.
                let source = record.partition.filter(|_| record.key.is_none());
                record.partition = self.partition.or(source);
            }
            return Ok(record);
        }
        if self.input == Some(Input::Text) && std::str::from_utf8(&line).is_err() {
            self.warn_once(number, "is not valid UTF-8; its encoding is not converted");
        }
        let Some(separator) = &self.key_separator else { return Ok(Record { value: Some(line), ..blank }) };
        let Some(at) = line.windows(separator.len()).position(|it| it == separator.as_bytes()) else {
            let name = if separator == "\t" { "tab".to_owned() } else { format!("{separator:?}") };
            return Err(stopped(
                writer,
                &format!("line {number} has no {name} after its key (see --key-separator)"),
            ));
        };
        let (key, value) = (line.slice(..at), line.slice(at + separator.len()..));
        if self.input == Some(Input::Text) && value == "null" {
            self.warn_once(
                number,
                "is written with the text null, not as a tombstone; copy topics with `read -o json`",
            );
        }
        Ok(Record { key: Some(key), value: Some(value), ..blank })
    }

    fn warn_once(&mut self, number: u64, text: &str) {
        if !std::mem::replace(&mut self.has_warned, true) {
            warn(format!("line {number} {text}"));
        }
    }

    /// What all records have.
    fn blank(&self) -> Record {
        Record {
            partition: self.partition,
            key: self.key.clone().map(|key| key.into_encoded_bytes().into()),
            value: None,
            timestamp: None,
            headers: self
                .headers
                .iter()
                .map(|(key, value)| (key.clone().into(), Some(value.clone().into())))
                .collect(),
        }
    }
}

async fn send(writer: &mut Destination, records: Vec<Record>) -> Result<(), Failure> {
    let sent = writer.write(records).await;
    sent.map_err(
        |error| if writer.written() == 0 { error.into() } else { stopped(writer, &explained(&error)) },
    )
}

fn stopped(writer: &Destination, reason: &str) -> Failure {
    Failure::Failed(format!("{reason}; acknowledged records: {}", writer.written()))
}

fn unreadable(writer: &Destination, error: &io::Error) -> Failure {
    let advice =
        if error.kind() == io::ErrorKind::InvalidData { ", or use --input raw for binary data" } else { "" };
    stopped(writer, &format!("the input cannot be read: {error}{advice}"))
}
