//! Validates a client's batch once, in place, before it is appended.
//!
//! The rules are those of Kafka's LogValidator and UnifiedLog: lengths, magic, CRC-32C, record count, offsets 0..n,
//! control bit, sequences, keys of compacted topics, timestamps, and that a compressed payload decodes to exactly the
//! records that the header declares. The fields that a broker corrects instead of rejecting (maximum timestamp, log-append-time
//! bit, the topic's codec, relative offsets of compressed records) are also corrected here.
use crate::batch::{Batch, ParseFault};
use crate::builder::{BatchBuilder, BuildError};
use crate::compression::{Codec, Compression};
use crate::config::{LogConfig, TimestampType};
use crate::header::{BatchHeader, HEADER_SIZE, HeaderFault, NO_TIMESTAMP};
use crate::lz4_reader;
use crate::records::{self, RecordFault, Records, ScannedRecord, Scratch};
use bytes::Bytes;
use thiserror::Error;

/// The maximum number of records that one error lists; the rest are only counted.
const RECORD_ERRORS_MAX: usize = 100;

/// The constraints on a client's batch.
#[derive(Clone, Copy, Debug)]
pub struct Rules {
    /// The largest batch in bytes (`max.message.bytes`).
    pub max_bytes: u64,
    /// Whether records need a key (`cleanup.policy` has `compact`).
    pub compacted: bool,
    /// `message.timestamp.type`.
    pub timestamp_type: TimestampType,
    /// How far a timestamp may be in the past.
    pub before_max_ms: i64,
    /// How far a timestamp may be in the future.
    pub after_max_ms: i64,
    /// The broker's wall clock.
    pub now_ms: i64,
    /// The topic's own compression; `None` keeps the producer's.
    pub compression: Option<Compression>,
}

impl Rules {
    /// The rules for a log's configuration.
    pub fn new(config: &LogConfig, now_ms: i64) -> Rules {
        Rules {
            max_bytes: config.max_message_bytes,
            compacted: config.cleanup.compact,
            timestamp_type: config.timestamp_type,
            before_max_ms: config.timestamp_before_max_ms,
            after_max_ms: config.timestamp_after_max_ms,
            now_ms,
            compression: config.compression,
        }
    }
}

/// One invalid record of a rejected batch (KIP-467).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RecordError {
    /// Position of the record in its batch, from 0.
    pub index: i32,
    /// What is wrong with it.
    pub message: String,
}

/// Why a batch is rejected. The numbers are Kafka's error codes.
#[derive(Debug, Error)]
pub enum BatchError {
    /// The CRC or the lengths don't match the bytes (2, CORRUPT_MESSAGE).
    #[error("corrupt record batch: {0}")]
    Corrupt(String),
    /// Larger than the topic allows (10, MESSAGE_TOO_LARGE).
    #[error("a record batch of {size} bytes exceeds max.message.bytes ({limit})")]
    TooLarge { size: u64, limit: u64 },
    /// The batch as a whole breaks a rule (87, INVALID_RECORD).
    #[error("invalid record batch: {0}")]
    Invalid(String),
    /// Individual records break a rule (87, INVALID_RECORD).
    #[error("{message}")]
    InvalidRecords {
        /// The error message for the whole batch.
        message: String,
        records: Vec<RecordError>,
    },
    /// Timestamps are too far from the broker's clock (32, INVALID_TIMESTAMP).
    #[error("{message}")]
    InvalidTimestamp {
        /// The error message for the whole batch.
        message: String,
        records: Vec<RecordError>,
    },
    /// The codec is unknown or the payload doesn't decode (-1, UNKNOWN_SERVER_ERROR, as in Kafka).
    #[error("the records can't be decompressed: {0}")]
    Undecodable(String),
}

/// Checks the batch that `bytes` starts with, and that no second one follows.
///
/// A partial batch after the first is ignored, as in Kafka. The result has the correct maximum timestamp and the topic's
/// timestamp type. The offset, the leader epoch and the append time are set when it is appended.
pub fn validate(bytes: &Bytes, rules: &Rules) -> Result<Batch, BatchError> {
    let batch = parse_single(bytes)?;
    check_header(batch.header(), rules)?;
    if batch.size() as u64 > rules.max_bytes {
        return Err(BatchError::TooLarge { size: batch.size() as u64, limit: rules.max_bytes });
    }
    if !batch.crc_is_valid() {
        let header = batch.header();
        return Err(BatchError::Corrupt(format!(
            "the stored CRC-32C is {:#010x}, but the computed one is {:#010x}",
            header.crc,
            batch.computed_crc()
        )));
    }
    if batch.header().codec() == Some(Codec::Lz4)
        && let Some(reason) = lz4_reader::unsupported_feature(batch.body())
    {
        return Err(BatchError::Undecodable(reason.to_owned()));
    }
    let mut check = RecordCheck::new(batch.header(), rules);
    records::scan(batch.header(), batch.body(), |index, record| check.visit(index, record))
        .map_err(|fault| refuse_records(batch.header(), fault))?;
    let found = check.finish()?;
    finish(batch, found, rules)
}

fn parse_single(bytes: &Bytes) -> Result<Batch, BatchError> {
    let batch = Batch::parse_one(bytes).map_err(|fault| match fault {
        ParseFault::Header(HeaderFault::Magic(magic)) => {
            BatchError::Invalid(format!("format version {magic}; only version 2 can be produced"))
        }
        ParseFault::Header(HeaderFault::Truncated(_)) | ParseFault::Incomplete { .. } => {
            BatchError::Invalid(format!("exactly one whole record batch per partition is needed: {fault}"))
        }
        ParseFault::Header(HeaderFault::Length(_)) => BatchError::Corrupt(fault.to_string()),
    })?;
    let rest = bytes.slice(batch.size()..);
    match Batch::parse_one(&rest) {
        Err(ParseFault::Header(HeaderFault::Truncated(_)) | ParseFault::Incomplete { .. }) => Ok(batch),
        _ => Err(BatchError::Invalid("only one record batch per partition can be produced".to_owned())),
    }
}

fn check_header(header: &BatchHeader, rules: &Rules) -> Result<(), BatchError> {
    let invalid = |message: String| Err(BatchError::Invalid(message));
    if header.base_offset != 0 {
        return invalid(format!("its base offset is {}, a producer must send 0", header.base_offset));
    }
    if header.is_control() {
        return invalid("clients can't write control records".to_owned());
    }
    let count = i64::from(header.last_offset_delta) + 1;
    if count <= 0 || header.record_count <= 0 {
        return invalid(format!("it declares {} records and {count} offsets", header.record_count));
    }
    if i64::from(header.record_count) != count {
        return invalid(format!("it declares {} records but {count} offsets", header.record_count));
    }
    if header.has_producer_id() && header.base_sequence < 0 {
        return invalid(format!(
            "producer {} sent the sequence {}, which is negative",
            header.producer_id, header.base_sequence
        ));
    }
    match header.codec() {
        None => Err(BatchError::Undecodable(format!("codec {} is unknown", header.attributes & 7))),
        Some(_) if rules.max_bytes < HEADER_SIZE as u64 => {
            Err(BatchError::TooLarge { size: header.size() as u64, limit: rules.max_bytes })
        }
        Some(_) => Ok(()),
    }
}

fn refuse_records(header: &BatchHeader, fault: RecordFault) -> BatchError {
    match fault {
        RecordFault::Codec(_) | RecordFault::Undecodable(_) => BatchError::Undecodable(fault.to_string()),
        // Kafka's decompressing stream reports a payload that ends early as an invalid record.
        _ => BatchError::Invalid(format!("{fault} (batch of {} records)", header.record_count)),
    }
}

/// Validates the records one by one.
struct RecordCheck<'a> {
    rules: &'a Rules,
    header: &'a BatchHeader,
    base_timestamp: i64,
    max_timestamp: i64,
    check_time: bool,
    /// Nearly every batch has none.
    faults: Option<Box<Faults>>,
}

/// The errors of individual records.
#[derive(Default)]
struct Faults {
    /// Relative offsets differ from the records' indexes and will be corrected.
    is_misnumbered: bool,
    invalid: Vec<RecordError>,
    invalid_timestamps: Vec<RecordError>,
    refused: usize,
}

/// A summary of the records of a valid batch.
struct Found {
    max_timestamp: i64,
    is_misnumbered: bool,
}

impl<'a> RecordCheck<'a> {
    fn new(header: &'a BatchHeader, rules: &'a Rules) -> RecordCheck<'a> {
        RecordCheck {
            rules,
            header,
            base_timestamp: header.base_timestamp,
            max_timestamp: NO_TIMESTAMP,
            check_time: rules.timestamp_type == TimestampType::CreateTime,
            faults: None,
        }
    }

    #[inline]
    fn visit(&mut self, index: usize, record: ScannedRecord) {
        let timestamp = self.base_timestamp.wrapping_add(record.timestamp_delta);
        self.max_timestamp = self.max_timestamp.max(timestamp);
        let ordered = record.offset_delta as usize == index;
        let keyed = !(self.rules.compacted && record.null_key);
        let timely = !self.check_time || timestamp == NO_TIMESTAMP || self.is_timestamp_in_range(timestamp);
        if !(ordered && keyed && timely) {
            self.note(index, record.offset_delta, timestamp, [ordered, keyed, timely]);
        }
    }

    fn is_timestamp_in_range(&self, timestamp: i64) -> bool {
        let age = self.rules.now_ms.saturating_sub(timestamp);
        age <= self.rules.before_max_ms && age.saturating_neg() <= self.rules.after_max_ms
    }

    /// Whether wrong relative offsets are corrected. Kafka does that whenever compression makes it read the records anyway, for
    /// old clients that number them wrongly (LogValidator).
    fn renumbers(&self) -> bool {
        let own = self.header.codec() != Some(Codec::None);
        own || self.rules.compression.is_some_and(|compression| compression.codec != Codec::None)
    }

    #[cold]
    fn note(&mut self, index: usize, offset_delta: i32, timestamp: i64, [ordered, keyed, timely]: [bool; 3]) {
        let is_renumbered = !ordered && self.renumbers();
        let faults = self.faults.get_or_insert_default();
        faults.is_misnumbered |= is_renumbered;
        if is_renumbered && keyed && timely {
            return;
        }
        faults.refused += 1;
        let (list, message) = if !ordered && !is_renumbered {
            (
                &mut faults.invalid,
                format!("record {index} has relative offset {offset_delta}, expected {index}"),
            )
        } else if !keyed {
            (&mut faults.invalid, "a compacted topic needs a key in every record".to_owned())
        } else {
            let earliest = self.rules.now_ms.saturating_sub(self.rules.before_max_ms);
            let latest = self.rules.now_ms.saturating_add(self.rules.after_max_ms);
            let message = format!("timestamp {timestamp} is outside of [{earliest}, {latest}]");
            (&mut faults.invalid_timestamps, message)
        };
        if list.len() < RECORD_ERRORS_MAX {
            list.push(RecordError { index: index as i32, message });
        }
    }

    /// The summary, or the error. As in Kafka, a batch with any invalid record gets error 87, even if other records only have
    /// out-of-range timestamps.
    fn finish(self) -> Result<Found, BatchError> {
        let max_timestamp = self.max_timestamp;
        let Some(faults) = self.faults else { return Ok(Found { max_timestamp, is_misnumbered: false }) };
        let Faults { is_misnumbered, invalid, invalid_timestamps, refused } = *faults;
        if refused == 0 {
            return Ok(Found { max_timestamp, is_misnumbered });
        }
        let message = format!("{refused} records of the batch were rejected");
        if invalid.is_empty() {
            return Err(BatchError::InvalidTimestamp { message, records: invalid_timestamps });
        }
        let mut records = invalid;
        records.extend(invalid_timestamps);
        records.sort_by_key(|record| record.index);
        Err(BatchError::InvalidRecords { message, records })
    }
}

fn finish(mut batch: Batch, found: Found, rules: &Rules) -> Result<Batch, BatchError> {
    let codec = batch.header().codec();
    let compression = match rules.compression {
        Some(compression) if found.is_misnumbered || codec != Some(compression.codec) => Some(compression),
        None if found.is_misnumbered => codec.map(Compression::new),
        _ => None,
    };
    if let Some(compression) = compression {
        batch = reencode(&batch, compression)?;
        if batch.size() as u64 > rules.max_bytes {
            return Err(BatchError::TooLarge { size: batch.size() as u64, limit: rules.max_bytes });
        }
    }
    // With `LogAppendTime` the append sets the timestamp, so the batch may carry any value until then.
    if rules.timestamp_type == TimestampType::CreateTime {
        batch.set_create_time(found.max_timestamp);
    }
    Ok(batch)
}

/// Re-encodes a batch with a codec and consecutive offsets, preserving everything else. This is the only path that copies a body.
fn reencode(batch: &Batch, compression: Compression) -> Result<Batch, BatchError> {
    let header = batch.header();
    let mut scratch = Scratch::new();
    let undecodable = |fault: RecordFault| BatchError::Undecodable(fault.to_string());
    let failed = |error: BuildError| BatchError::Undecodable(error.to_string());
    // Copy the records' own timestamps, regardless of the log-append-time bit.
    let plain = BatchHeader { attributes: header.codec().unwrap_or(Codec::None).number(), ..*header };
    let mut builder = BatchBuilder::new(header.base_offset).compression(compression).producer(
        header.producer_id,
        header.producer_epoch,
        header.base_sequence,
    );
    if header.is_transactional() {
        builder = builder.transactional();
    }
    let records = Records::of(&plain, batch.body(), &mut scratch).map_err(undecodable)?;
    for (offset, record) in (header.base_offset..).zip(records) {
        let mut record = record.map_err(undecodable)?;
        record.offset = offset;
        builder.append_view(&record).map_err(failed)?;
    }
    builder.build().map_err(failed)
}
