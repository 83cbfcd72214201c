//! A record batch: a copy of its 61 header bytes, and its body as a slice of the frame or file that it came from.
//!
//! Invariant: `header` is always the parsed form of `head`, and `body` has exactly the bytes that the header declares.
//! Only the head is ever modified; the body is neither copied nor changed.
use crate::header::{
    ATTRIBUTES_AT, BASE_OFFSET_AT, BatchHeader, CRC_AT, HEADER_SIZE, HeaderFault, LEADER_EPOCH_AT, LENGTH_AT,
    LENGTH_OVERHEAD, LOG_APPEND_TIME_BIT, MAX_TIMESTAMP_AT,
};
use crate::records::{RecordFault, Records, Scratch};
use bytes::{Buf, Bytes, BytesMut};
use crc_fast::{CrcAlgorithm, Digest};
use thiserror::Error;

/// Why a buffer does not contain a complete batch.
#[derive(Clone, Copy, Debug, Error, PartialEq, Eq)]
pub enum ParseFault {
    /// The header can't be read.
    #[error(transparent)]
    Header(#[from] HeaderFault),
    /// The batch extends past the end of the buffer.
    #[error("a record batch declares {declared} bytes, but only {available} are available")]
    Incomplete {
        /// The size that the batch declares, header included.
        declared: usize,
        /// The number of bytes available.
        available: usize,
    },
}

/// A record batch v2.
#[derive(Clone, Debug)]
pub struct Batch {
    header: BatchHeader,
    head: [u8; HEADER_SIZE],
    body: Bytes,
    /// Whether the CRC is known to match the content, because it was computed or verified here.
    crc_is_known: bool,
}

impl PartialEq for Batch {
    fn eq(&self, other: &Batch) -> bool {
        self.head == other.head && self.body == other.body
    }
}

impl Eq for Batch {}

impl Batch {
    /// Parses the batch at the start of `bytes` and ignores the rest. Checks only the lengths and the magic byte.
    #[inline]
    pub fn parse_one(bytes: &Bytes) -> Result<Batch, ParseFault> {
        let Some(head) = bytes.first_chunk::<HEADER_SIZE>() else {
            return Err(HeaderFault::Truncated(bytes.len()).into());
        };
        let header = BatchHeader::parse_head(head)?;
        let size = header.size();
        if size > bytes.len() {
            return Err(ParseFault::Incomplete { declared: size, available: bytes.len() });
        }
        let body = bytes.slice(HEADER_SIZE..size);
        Ok(Batch { header, head: *head, body, crc_is_known: false })
    }

    /// Iterates over consecutive batches. See [`BatchIter`].
    pub fn iter(bytes: Bytes) -> BatchIter {
        BatchIter { rest: bytes }
    }

    /// Assembles a batch from a header and its records section, and fills in the length and the CRC.
    pub(crate) fn assemble(mut header: BatchHeader, body: Bytes) -> Batch {
        header.batch_length = (body.len() + HEADER_SIZE - LENGTH_OVERHEAD) as i32;
        let mut batch = Batch { header, head: header.encode(), body, crc_is_known: false };
        batch.update_crc();
        batch
    }

    /// The parsed header.
    pub fn header(&self) -> &BatchHeader {
        &self.header
    }

    /// The header's bytes.
    pub fn head(&self) -> &[u8; HEADER_SIZE] {
        &self.head
    }

    /// The bytes after the header: the records, compressed or not.
    pub fn body(&self) -> &Bytes {
        &self.body
    }

    /// Size in bytes, header included.
    pub fn size(&self) -> usize {
        HEADER_SIZE + self.body.len()
    }

    /// Sets the offset of the batch. The CRC doesn't cover it.
    pub fn set_base_offset(&mut self, offset: i64) {
        self.header.base_offset = offset;
        self.put(BASE_OFFSET_AT, &offset.to_be_bytes());
    }

    /// Sets the epoch of the leader that appends the batch. The CRC doesn't cover it.
    pub fn set_leader_epoch(&mut self, epoch: i32) {
        self.header.partition_leader_epoch = epoch;
        self.put(LEADER_EPOCH_AT, &epoch.to_be_bytes());
    }

    /// Sets the timestamp of all records to `now` (`message.timestamp.type=LogAppendTime`) and recomputes the CRC.
    pub fn set_append_time(&mut self, now: i64) {
        self.set_times(self.header.attributes | LOG_APPEND_TIME_BIT, now);
    }

    /// Sets the maximum timestamp of a batch whose records carry their own timestamps, and clears the log-append-time bit.
    /// Recomputes the CRC if the header changes.
    pub fn set_create_time(&mut self, max_timestamp: i64) {
        self.set_times(self.header.attributes & !LOG_APPEND_TIME_BIT, max_timestamp);
    }

    fn set_times(&mut self, attributes: i16, max_timestamp: i64) {
        if self.header.attributes == attributes && self.header.max_timestamp == max_timestamp {
            return;
        }
        self.header.attributes = attributes;
        self.header.max_timestamp = max_timestamp;
        self.put(ATTRIBUTES_AT, &attributes.to_be_bytes());
        self.put(MAX_TIMESTAMP_AT, &max_timestamp.to_be_bytes());
        self.update_crc();
    }

    fn put(&mut self, at: usize, value: &[u8]) {
        self.head[at..at + value.len()].copy_from_slice(value);
    }

    fn update_crc(&mut self) {
        self.put(LENGTH_AT, &self.header.batch_length.to_be_bytes());
        self.header.crc = self.computed_crc();
        self.put(CRC_AT, &self.header.crc.to_be_bytes());
        debug_assert!(self.head == self.header.encode(), "the parsed header differs from its bytes");
        self.crc_is_known = true;
    }

    /// The CRC-32C of the bytes that it covers.
    pub fn computed_crc(&self) -> u32 {
        let mut digest = Digest::new(CrcAlgorithm::Crc32Iscsi);
        digest.update(&self.head[ATTRIBUTES_AT..]);
        digest.update(&self.body);
        digest.finalize() as u32
    }

    /// Whether the stored CRC matches the content. Free if it has been verified before.
    pub fn crc_is_valid(&self) -> bool {
        self.crc_is_known || self.header.crc == self.computed_crc()
    }

    /// Like `crc_is_valid`, and caches the result.
    pub fn check_crc(&mut self) -> bool {
        self.crc_is_known = self.crc_is_valid();
        self.crc_is_known
    }

    /// The records; `scratch` is used if they are compressed.
    pub fn records<'a>(&'a self, scratch: &'a mut Scratch) -> Result<Records<'a>, RecordFault> {
        Records::new(self, scratch)
    }

    /// Copies the batch into one contiguous buffer.
    pub fn to_bytes(&self) -> Bytes {
        let mut bytes = BytesMut::with_capacity(self.size());
        bytes.extend_from_slice(&self.head);
        bytes.extend_from_slice(&self.body);
        bytes.freeze()
    }
}

/// Iterates over a buffer that must consist of whole batches: a cut-off tail is an error, which ends the iteration.
/// For the result of a read or a fetch, use [`CheckedBatches`](crate::CheckedBatches).
#[derive(Clone, Debug)]
pub struct BatchIter {
    rest: Bytes,
}

impl Iterator for BatchIter {
    type Item = Result<Batch, ParseFault>;

    #[inline]
    fn next(&mut self) -> Option<Self::Item> {
        if self.rest.is_empty() {
            return None;
        }
        match Batch::parse_one(&self.rest) {
            Ok(batch) => {
                self.rest.advance(batch.size());
                Some(Ok(batch))
            }
            Err(fault) => {
                self.rest = Bytes::new();
                Some(Err(fault))
            }
        }
    }
}
