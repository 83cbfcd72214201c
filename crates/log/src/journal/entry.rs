//! A record of the journal: consecutive batches of one segment.
//!
//! The key is the topic ID and the name of the partition directory. The value is the segment's base offset, the position and the
//! header of the batch before them, and the batches. A null value cancels the earlier entries with its key.
use crate::batch::Batch;
use crate::checkpoint::TopicPartition;
use crate::header::{BatchHeader, HEADER_SIZE};
use crate::partition_dir::DirectoryName;
use bytes::Bytes;
use std::ops::Range;
use uuid::Uuid;

/// Above this size, an fsync of the segment costs less than the copy. A default producer has five batches of 16 KiB in flight.
const BYTES_MAX: usize = 128 << 10;
/// The size of an encoded [`Predecessor`].
const PREDECESSOR_BYTES: usize = 16 + HEADER_SIZE;

/// The batch after which an entry's batches belong.
#[derive(Clone, Copy)]
pub(crate) struct Predecessor {
    /// The base offset of its segment.
    pub(super) segment: i64,
    pub(super) position: u64,
    pub(super) header: BatchHeader,
}

/// The value of a record that is being collected.
pub(super) struct Entry {
    pub(super) value: Vec<u8>,
    /// From the log end offset before its first batch to the one after its last.
    pub(super) offsets: Range<i64>,
}

/// The value of a stored record.
pub(super) struct StoredEntry {
    pub(super) previous: Predecessor,
    pub(super) batches: Bytes,
}

impl Predecessor {
    /// The log's last batch, before a write at `end`. `None` if that write begins a segment.
    pub(crate) fn at(segment: i64, end: u64, header: BatchHeader) -> Option<Predecessor> {
        Some(Predecessor { segment, position: end.checked_sub(header.size() as u64)?, header })
    }
}

impl Entry {
    /// Adds batches to `entry` if they follow its last one, and otherwise to a new entry. `None` if the result is too large.
    pub(super) fn extend(entry: Option<Entry>, previous: &Predecessor, batches: &[Batch]) -> Option<Entry> {
        let (start, size) = (previous.header.next_offset(), batches.iter().map(Batch::size).sum::<usize>());
        let entry = entry.filter(|entry| entry.offsets.end == start);
        if entry.as_ref().map_or(PREDECESSOR_BYTES, |entry| entry.value.len()) + size > BYTES_MAX {
            return None;
        }
        let mut entry = entry.unwrap_or_else(|| {
            let mut value = Vec::with_capacity(PREDECESSOR_BYTES + size);
            value.extend_from_slice(&previous.segment.to_be_bytes());
            value.extend_from_slice(&previous.position.to_be_bytes());
            value.extend_from_slice(&previous.header.encode());
            Entry { value, offsets: start..start }
        });
        for batch in batches {
            entry.value.extend_from_slice(batch.head());
            entry.value.extend_from_slice(batch.body());
            entry.offsets.end = batch.header().next_offset();
        }
        Some(entry)
    }
}

impl StoredEntry {
    pub(super) fn parse(value: &[u8]) -> Option<StoredEntry> {
        let (segment, rest) = value.split_first_chunk()?;
        let (position, rest) = rest.split_first_chunk()?;
        let (header, batches) = rest.split_first_chunk()?;
        let previous = Predecessor {
            segment: i64::from_be_bytes(*segment),
            position: u64::from_be_bytes(*position),
            header: BatchHeader::parse_head(header).ok()?,
        };
        Some(StoredEntry { previous, batches: Bytes::copy_from_slice(batches) })
    }
}

pub(super) fn key(topic_id: Uuid, partition: &TopicPartition) -> Vec<u8> {
    [topic_id.as_bytes(), partition.to_string().as_bytes()].concat()
}

pub(super) fn parse_key(key: &[u8]) -> Option<(Uuid, TopicPartition)> {
    let (topic_id, name) = key.split_first_chunk()?;
    match DirectoryName::parse(std::str::from_utf8(name).ok()?)? {
        DirectoryName::Partition(partition) => Some((Uuid::from_bytes(*topic_id), partition)),
        DirectoryName::Deleted => None,
    }
}
