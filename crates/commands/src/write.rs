//! `write`: arguments or lines become records.
//!
//! Invariants: exit code 0 means that every record is acknowledged by all copies in sync; a line is sent without waiting for the next one.
use crate::config::parse_setting;
use crate::failure::{Failure, explained};
use crate::output::{Output, note};
use crate::progress::Progress;
use crate::target::Context;
use bytes::Bytes;
use client::kafka::{Record, Writer};
use log::{Codec, Compression};
use serde_json::json;
use std::ffi::OsString;
use std::io::{self, BufRead as _, BufReader, IsTerminal as _, Read};

pub(crate) const EXAMPLES: &str = "\
Examples:
  zoolog write orders apples pears   two records
  zoolog write orders < orders.txt   one record per line
  zoolog write __znodes -k /a hello  creates or changes the znode /a";

/// How much of the input is sent at once.
const CHUNK_BYTES: usize = 512 << 10;
const CHUNK_RECORDS: usize = 20_000;
/// The longest line.
const LINE_BYTES_MAX: u64 = 100 << 20;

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
}

fn parse_codec(name: &str) -> Result<Codec, &'static str> {
    Codec::from_name(name).ok_or("choose none, gzip, snappy, lz4 or zstd")
}

impl Write {
    pub(crate) async fn run(self, context: &mut Context, out: &mut Output) -> Result<(), Failure> {
        let reads_input = self.values.is_empty() && !self.tombstone;
        if reads_input && context.is_shell {
            return Err(Failure::Usage("in the shell, give the values as arguments".to_owned()));
        }
        let mut writer =
            Writer::open(&context.kafka()?, &self.topic, Compression::new(self.compression)).await?;
        if reads_input {
            self.write_input(&mut writer).await?;
        } else if self.tombstone {
            send(&mut writer, &[self.blank()]).await?;
        } else {
            let values = self.values.iter().map(|value| value.clone().into_encoded_bytes().into());
            self.write(&mut writer, values.collect()).await?;
        }
        let count = writer.written();
        let sentence =
            format!("Wrote {count} record{} to {}.", if count == 1 { "" } else { "s" }, self.topic);
        out.done(&sentence, &json!({"topic": self.topic, "records": count}))
    }

    async fn write_input(&self, writer: &mut Writer) -> Result<(), Failure> {
        let is_typed = io::stdin().is_terminal();
        if is_typed {
            note("each line is a record; press Ctrl-D to finish");
        }
        let mut input = BufReader::with_capacity(CHUNK_BYTES, io::stdin());
        let mut progress = Progress::new(!is_typed);
        loop {
            let lines = next_lines(&mut input)
                .map_err(|error| stopped(writer, &format!("the input cannot be read: {error}")))?;
            if lines.is_empty() {
                return Ok(());
            }
            self.write(writer, lines).await?;
            progress.show(|| format!("wrote {}", writer.written()));
        }
    }

    /// Writes the lines up to one that is wrong.
    async fn write(&self, writer: &mut Writer, lines: Vec<Bytes>) -> Result<(), Failure> {
        let (count, blank) = (lines.len(), self.blank());
        let record = |line: Bytes| {
            if !self.keyed {
                return Some(Record { value: Some(line), ..blank.clone() });
            }
            let tab = line.iter().position(|byte| *byte == b'\t')?;
            Some(Record { key: Some(line.slice(..tab)), value: Some(line.slice(tab + 1..)), ..blank.clone() })
        };
        let records: Vec<Record> = lines.into_iter().map_while(record).collect();
        send(writer, &records).await?;
        if records.len() < count {
            return Err(stopped(writer, &format!("line {} has no tab after its key", writer.written() + 1)));
        }
        Ok(())
    }

    /// What all records have.
    fn blank(&self) -> Record {
        Record {
            partition: self.partition,
            key: self.key.clone().map(|key| key.into_encoded_bytes().into()),
            value: None,
            headers: self.headers.iter().map(|(key, value)| (key.clone(), value.clone().into())).collect(),
        }
    }
}

async fn send(writer: &mut Writer, records: &[Record]) -> Result<(), Failure> {
    let sent = writer.write(records).await;
    sent.map_err(
        |error| if writer.written() == 0 { error.into() } else { stopped(writer, &explained(&error)) },
    )
}

fn stopped(writer: &Writer, reason: &str) -> Failure {
    Failure::Failed(format!("{reason}; acknowledged records: {}", writer.written()))
}

/// The next line and those that have come with it, without their ends; none at the end of the input.
fn next_lines(input: &mut BufReader<impl Read>) -> io::Result<Vec<Bytes>> {
    let mut lines = Vec::new();
    while lines.is_empty() || (lines.len() < CHUNK_RECORDS && input.buffer().contains(&b'\n')) {
        let mut line = Vec::new();
        if input.by_ref().take(LINE_BYTES_MAX).read_until(b'\n', &mut line)? == 0 {
            break;
        }
        if line.pop_if(|last| *last == b'\n').is_none() && line.len() as u64 == LINE_BYTES_MAX {
            return Err(io::Error::other(format!("a line has more than {LINE_BYTES_MAX} bytes")));
        }
        lines.push(line.into());
    }
    Ok(lines)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn whole_lines_do_not_wait_for_one_that_is_begun() {
        let mut input = BufReader::new((&b"a\n\nb"[..]).chain(&b"c\nd"[..]));
        let lots: Vec<Vec<Bytes>> = (0..4).map(|_| next_lines(&mut input).expect("lines")).collect();
        assert_eq!(lots, [vec!["a", ""], vec!["bc"], vec!["d"], vec![]]);
    }
}
