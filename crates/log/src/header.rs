//! The 61-byte header of a record batch v2: field positions, parsing, and the meaning of its attribute bits.
//!
//! Invariant: a parsed header describes a batch whose length field is at least the header's own size, so sizes
//! derived from it never underflow. Tested in `crates/log/tests/suite/batches.rs`.
use crate::compression::Codec;
use thiserror::Error;

/// Size of the header, in bytes.
pub const HEADER_SIZE: usize = 61;
/// Bytes in front of those that the length field counts: base offset and the length field itself.
pub const LENGTH_OVERHEAD: usize = 12;
/// The only format version that is stored: KIP-98's record batch.
pub const MAGIC: u8 = 2;
/// The producer id of a batch without one.
pub const NO_PRODUCER_ID: i64 = -1;
/// The producer epoch of a batch without one.
pub const NO_PRODUCER_EPOCH: i16 = -1;
/// The base sequence of a batch without one.
pub const NO_SEQUENCE: i32 = -1;
/// The timestamp of a record without one.
pub const NO_TIMESTAMP: i64 = -1;
/// The leader epoch of a batch that was not appended yet.
pub const NO_LEADER_EPOCH: i32 = -1;

pub(crate) const BASE_OFFSET_AT: usize = 0;
pub(crate) const LENGTH_AT: usize = 8;
pub(crate) const LEADER_EPOCH_AT: usize = 12;
pub(crate) const MAGIC_AT: usize = 16;
pub(crate) const CRC_AT: usize = 17;
pub(crate) const ATTRIBUTES_AT: usize = 21;
pub(crate) const LAST_OFFSET_DELTA_AT: usize = 23;
pub(crate) const BASE_TIMESTAMP_AT: usize = 27;
pub(crate) const MAX_TIMESTAMP_AT: usize = 35;
pub(crate) const PRODUCER_ID_AT: usize = 43;
pub(crate) const PRODUCER_EPOCH_AT: usize = 51;
pub(crate) const BASE_SEQUENCE_AT: usize = 53;
pub(crate) const RECORD_COUNT_AT: usize = 57;

pub(crate) const CODEC_MASK: i16 = 0x07;
pub(crate) const LOG_APPEND_TIME_BIT: i16 = 0x08;
pub(crate) const TRANSACTIONAL_BIT: i16 = 0x10;
pub(crate) const CONTROL_BIT: i16 = 0x20;
pub(crate) const DELETE_HORIZON_BIT: i16 = 0x40;

/// Why bytes are not the start of a record batch.
#[derive(Clone, Copy, Debug, Error, PartialEq, Eq)]
pub enum HeaderFault {
    /// Fewer bytes than a header has.
    #[error("only {0} bytes of a record batch's {HEADER_SIZE}-byte header")]
    Truncated(usize),
    /// The length field is smaller than the rest of the header.
    #[error("a record batch declares {0} bytes, fewer than its own header has")]
    Length(i32),
    /// A format version that is not stored here.
    #[error("record batch format version {0}; only version {MAGIC} is supported")]
    Magic(u8),
}

/// A parsed batch header. Plain values; changing a batch goes through [`crate::Batch`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BatchHeader {
    /// Offset of the batch: that of its first record when it was produced.
    pub base_offset: i64,
    /// Bytes that follow the length field.
    pub batch_length: i32,
    /// Epoch of the leader that appended the batch; [`NO_LEADER_EPOCH`] before that.
    pub partition_leader_epoch: i32,
    /// CRC-32C of everything from the attributes on.
    pub crc: u32,
    /// Codec, timestamp type, transactional, control and delete-horizon bits.
    pub attributes: i16,
    /// Offset of the last record minus the base offset. Compaction keeps it when it removes records.
    pub last_offset_delta: i32,
    /// Timestamp that records' deltas add to; the delete horizon where that bit is set (KIP-534).
    pub base_timestamp: i64,
    /// Largest timestamp of the batch; the append time where the log-append-time bit is set.
    pub max_timestamp: i64,
    /// Producer id, or [`NO_PRODUCER_ID`].
    pub producer_id: i64,
    /// Producer epoch, or [`NO_PRODUCER_EPOCH`].
    pub producer_epoch: i16,
    /// Sequence of the first record, or [`NO_SEQUENCE`].
    pub base_sequence: i32,
    /// Number of records.
    pub record_count: i32,
}

fn field<const N: usize>(bytes: &[u8; HEADER_SIZE], at: usize) -> [u8; N] {
    let mut out = [0; N];
    out.copy_from_slice(&bytes[at..at + N]);
    out
}

impl BatchHeader {
    /// Parses the first [`HEADER_SIZE`] bytes.
    pub fn parse(bytes: &[u8]) -> Result<BatchHeader, HeaderFault> {
        let Some(head) = bytes.first_chunk::<HEADER_SIZE>() else {
            return Err(HeaderFault::Truncated(bytes.len()));
        };
        BatchHeader::parse_head(head)
    }

    /// Parses a whole header.
    pub fn parse_head(head: &[u8; HEADER_SIZE]) -> Result<BatchHeader, HeaderFault> {
        let magic = head[MAGIC_AT];
        if magic != MAGIC {
            return Err(HeaderFault::Magic(magic));
        }
        let batch_length = i32::from_be_bytes(field(head, LENGTH_AT));
        if batch_length < (HEADER_SIZE - LENGTH_OVERHEAD) as i32 {
            return Err(HeaderFault::Length(batch_length));
        }
        Ok(BatchHeader {
            base_offset: i64::from_be_bytes(field(head, BASE_OFFSET_AT)),
            batch_length,
            partition_leader_epoch: i32::from_be_bytes(field(head, LEADER_EPOCH_AT)),
            crc: u32::from_be_bytes(field(head, CRC_AT)),
            attributes: i16::from_be_bytes(field(head, ATTRIBUTES_AT)),
            last_offset_delta: i32::from_be_bytes(field(head, LAST_OFFSET_DELTA_AT)),
            base_timestamp: i64::from_be_bytes(field(head, BASE_TIMESTAMP_AT)),
            max_timestamp: i64::from_be_bytes(field(head, MAX_TIMESTAMP_AT)),
            producer_id: i64::from_be_bytes(field(head, PRODUCER_ID_AT)),
            producer_epoch: i16::from_be_bytes(field(head, PRODUCER_EPOCH_AT)),
            base_sequence: i32::from_be_bytes(field(head, BASE_SEQUENCE_AT)),
            record_count: i32::from_be_bytes(field(head, RECORD_COUNT_AT)),
        })
    }

    /// Encodes the header's fields without recomputing the CRC.
    pub fn encode(&self) -> [u8; HEADER_SIZE] {
        let mut head = [0; HEADER_SIZE];
        let mut put = |at: usize, value: &[u8]| head[at..at + value.len()].copy_from_slice(value);
        put(BASE_OFFSET_AT, &self.base_offset.to_be_bytes());
        put(LENGTH_AT, &self.batch_length.to_be_bytes());
        put(LEADER_EPOCH_AT, &self.partition_leader_epoch.to_be_bytes());
        put(MAGIC_AT, &[MAGIC]);
        put(CRC_AT, &self.crc.to_be_bytes());
        put(ATTRIBUTES_AT, &self.attributes.to_be_bytes());
        put(LAST_OFFSET_DELTA_AT, &self.last_offset_delta.to_be_bytes());
        put(BASE_TIMESTAMP_AT, &self.base_timestamp.to_be_bytes());
        put(MAX_TIMESTAMP_AT, &self.max_timestamp.to_be_bytes());
        put(PRODUCER_ID_AT, &self.producer_id.to_be_bytes());
        put(PRODUCER_EPOCH_AT, &self.producer_epoch.to_be_bytes());
        put(BASE_SEQUENCE_AT, &self.base_sequence.to_be_bytes());
        put(RECORD_COUNT_AT, &self.record_count.to_be_bytes());
        head
    }

    /// Size of the whole batch in bytes, header included.
    pub fn size(&self) -> usize {
        LENGTH_OVERHEAD + self.batch_length as usize
    }

    /// Offset of the last record (or of the last that compaction removed from the end).
    pub fn last_offset(&self) -> i64 {
        self.base_offset.saturating_add(i64::from(self.last_offset_delta))
    }

    /// The offset that the next batch may have.
    pub fn next_offset(&self) -> i64 {
        self.last_offset().saturating_add(1)
    }

    /// The compression codec; `None` for a number that no codec has.
    pub fn codec(&self) -> Option<Codec> {
        Codec::from_number(self.attributes & CODEC_MASK)
    }

    /// Whether the records' time is the broker's append time, which `max_timestamp` holds.
    pub fn is_log_append_time(&self) -> bool {
        self.attributes & LOG_APPEND_TIME_BIT != 0
    }

    /// Whether the batch belongs to a transaction.
    pub fn is_transactional(&self) -> bool {
        self.attributes & TRANSACTIONAL_BIT != 0
    }

    /// Whether the records are control records (transaction markers, leader changes).
    pub fn is_control(&self) -> bool {
        self.attributes & CONTROL_BIT != 0
    }

    /// When the batch's tombstones or markers may be removed (KIP-534), in milliseconds since the Unix epoch, if the cleaner has
    /// set it.
    pub fn delete_horizon_ms(&self) -> Option<i64> {
        (self.attributes & DELETE_HORIZON_BIT != 0).then_some(self.base_timestamp)
    }

    /// Whether the batch carries a producer id.
    pub fn has_producer_id(&self) -> bool {
        self.producer_id > NO_PRODUCER_ID
    }

    /// Sequence of the last record, wrapping from the largest to 0; [`NO_SEQUENCE`] without a sequence.
    pub fn last_sequence(&self) -> i32 {
        if self.base_sequence == NO_SEQUENCE {
            return NO_SEQUENCE;
        }
        increment_sequence(self.base_sequence, self.last_offset_delta)
    }

    /// Whether a log that has just accepted `before` also accepts this batch: neither has a producer ID, or this is the same
    /// producer's next batch.
    pub(crate) fn continues(&self, before: &BatchHeader) -> bool {
        let source = |it: &BatchHeader| (it.producer_id, it.producer_epoch, it.is_transactional());
        let is_next = self.producer_epoch > NO_PRODUCER_EPOCH
            && self.base_sequence == increment_sequence(before.last_sequence(), 1);
        source(self) == source(before) && (is_next || !self.has_producer_id())
    }
}

/// `sequence + increment` where the number after `i32::MAX` is 0.
pub fn increment_sequence(sequence: i32, increment: i32) -> i32 {
    ((i64::from(sequence) + i64::from(increment)).rem_euclid(i64::from(i32::MAX) + 1)) as i32
}
