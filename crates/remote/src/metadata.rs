//! The `.meta` object of an uploaded segment, and verified reads of its `.log` object.
//!
//! A segment is read in chunks of whole batches. Each chunk has its own CRC, because the CRC of a batch covers neither
//! its offset nor its leader epoch.
use crate::bucket::{RemoteError, range_of};
use crate::document::{decode_document, encode_document};
use crate::segment::{PartitionId, RemoteSegment, SegmentId};
use crate::store::Store;
use bytes::Bytes;
use log::{Batch, ProducerSnapshot};
use serde::{Deserialize, Serialize};

/// The size of a chunk, unless a single batch is larger.
pub const CHUNK_BYTES: usize = 2 << 20;
/// The largest `.meta` object: several million producers and aborted transactions.
const METADATA_BYTES_MAX: u64 = 512 << 20;

/// A range of a `.log` object that is verified and cached as a whole.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Chunk {
    /// Its first byte in the object.
    pub position: u64,
    /// Its size.
    pub bytes: u32,
    /// The offset after its last batch.
    pub end_offset: i64,
    /// Its largest timestamp.
    pub max_timestamp: i64,
    /// The CRC-32C of all its bytes.
    pub crc: u32,
}

impl Chunk {
    fn verify(&self, key: &str, bytes: Bytes) -> Result<Bytes, RemoteError> {
        if bytes.len() != self.bytes as usize || crc_fast::crc32_iscsi(&bytes) != self.crc {
            return Err(RemoteError::corrupt(
                key,
                format!("CRC mismatch in bytes {:?}", range_of(self.position, &[self.bytes])),
            ));
        }
        Ok(bytes)
    }

    /// Describes `bytes`, which begin at `position` and consist of `batches`; none if there are no batches.
    pub fn of(position: u64, bytes: &Bytes, batches: &[Batch]) -> Option<Chunk> {
        let (mut end_offset, mut max_timestamp) = (None, -1);
        for batch in batches {
            end_offset = Some(batch.header().next_offset());
            max_timestamp = max_timestamp.max(batch.header().max_timestamp);
        }
        let crc = crc_fast::crc32_iscsi(bytes);
        Some(Chunk {
            position,
            bytes: bytes.len().try_into().ok()?,
            end_offset: end_offset?,
            max_timestamp,
            crc,
        })
    }
}

/// What a reader needs of a segment.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SegmentIndex {
    /// The chunks, in order.
    pub chunks: Vec<Chunk>,
    /// Every aborted transaction that overlaps the segment, even if its marker is in a later one, in the order of the
    /// markers. The fields are those of [`log::Aborted`]: producer ID, first offset, last offset, last stable offset.
    pub aborted: Vec<[i64; 4]>,
}

impl SegmentIndex {
    /// The producer ID and first offset of the aborted transactions that overlap `from..until`.
    pub fn aborted_between(&self, from: i64, until: i64) -> Vec<(i64, i64)> {
        let skipped = self.aborted.partition_point(|[_, _, last_offset, _]| *last_offset < from);
        let mut found = Vec::new();
        for &[producer_id, first_offset, _, last_stable_offset] in &self.aborted[skipped..] {
            if first_offset < until {
                found.push((producer_id, first_offset));
            }
            if last_stable_offset >= until {
                break;
            }
        }
        found
    }
}

/// The content of a `.meta` object.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SegmentMetadata {
    /// The topic name.
    pub topic: String,
    /// What the segment's znode holds.
    pub segment: RemoteSegment,
    /// The history of the committed segment that this one continues, or its own if it continues none. Uploads of
    /// 0.3.0 and earlier lack it.
    #[serde(default)]
    pub previous_history: Option<u16>,
    pub index: SegmentIndex,
    /// The producers at the segment's end. A transaction that is open here committed unless the index lists it.
    #[serde(skip)]
    pub producers: ProducerSnapshot,
}

impl Store {
    /// Writes the `.meta` object of a segment whose `.log` object is complete.
    pub async fn put_metadata(
        &self,
        partition: PartitionId,
        metadata: &SegmentMetadata,
    ) -> Result<(), RemoteError> {
        let key = partition.metadata_key(metadata.segment.id);
        let content = encode_document(&key, metadata, &metadata.producers.encode())?;
        if content.len() as u64 > METADATA_BYTES_MAX {
            return Err(RemoteError::corrupt(
                &key,
                "it has too many producers or aborted transactions to be read again",
            ));
        }
        self.put(&key, content).await
    }

    /// Reads and verifies a `.meta` object.
    pub async fn metadata(
        &self,
        partition: PartitionId,
        segment: SegmentId,
    ) -> Result<SegmentMetadata, RemoteError> {
        let key = partition.metadata_key(segment);
        let content = self.get(&key, 0..METADATA_BYTES_MAX).await?;
        let (metadata, producers): (SegmentMetadata, _) = decode_document(&key, &content)?;
        if metadata.segment.id != segment {
            return Err(RemoteError::corrupt(
                &key,
                format!("it describes the segment {}", metadata.segment.id),
            ));
        }
        let producers =
            ProducerSnapshot::decode(&producers).map_err(|reason| RemoteError::corrupt(&key, reason))?;
        Ok(SegmentMetadata { producers, ..metadata })
    }

    /// Reads and verifies a chunk.
    pub async fn chunk(
        &self,
        partition: PartitionId,
        segment: SegmentId,
        chunk: Chunk,
    ) -> Result<Bytes, RemoteError> {
        let key = partition.log_key(segment);
        chunk.verify(&key, self.get(&key, range_of(chunk.position, &[chunk.bytes])).await?)
    }

    /// Reads consecutive chunks with one request. `deliver` is called once for each, as soon as it is verified or has failed.
    pub async fn chunks(
        &self,
        partition: PartitionId,
        segment: SegmentId,
        chunks: &[Chunk],
        mut deliver: impl FnMut(Chunk, Result<Bytes, RemoteError>),
    ) {
        let Some(first) = chunks.first() else { return };
        let (key, (sender, mut pieces)) =
            (partition.log_key(segment), tokio::sync::mpsc::channel(chunks.len()));
        let sizes = chunks.iter().map(|chunk| chunk.bytes).collect();
        let (mut request, mut pending) =
            (std::pin::pin!(self.get_pieces(&key, first.position, sizes, sender)), chunks.iter());
        let mut take = |piece| pending.next().map(|chunk| deliver(*chunk, chunk.verify(&key, piece)));
        let result = loop {
            tokio::select! {
                biased;
                result = &mut request => break result,
                Some(piece) = pieces.recv() => take(piece),
            };
        };
        while let Ok(piece) = pieces.try_recv() {
            take(piece);
        }
        let error = result.err().unwrap_or_else(|| RemoteError::corrupt(&key, "it is truncated"));
        pending.for_each(|chunk| deliver(*chunk, Err(error.clone())));
    }
}
