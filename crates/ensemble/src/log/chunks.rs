//! Reads a snapshot or an archived segment in chunks of whole batches.
//!
//! Invariant: a batch length is checked against the file and a limit before memory is allocated for it. CRCs are the caller's to check.
//! Tested in `crates/ensemble/src/log/snapshot.rs`.
use base::File;
use bytes::Bytes;
use log::BatchHeader;
use std::io;
use std::sync::Arc;

/// Small enough to stay in the CPU cache between reading and decoding.
const CHUNK_BYTES: usize = 340 << 10;
/// The largest znode with its headers.
const BATCH_BYTES_MAX: usize = 256 << 20;

/// A position in a file of record batches.
pub(crate) struct Chunks {
    file: Arc<dyn File>,
    position: u64,
    length: u64,
}

impl Chunks {
    pub(crate) fn new(file: Arc<dyn File>) -> io::Result<Chunks> {
        Chunks::at(file, 0)
    }

    /// Starts at the batch at `position`.
    pub(crate) fn at(file: Arc<dyn File>, position: u64) -> io::Result<Chunks> {
        let length = file.length()?;
        Ok(Chunks { length, file, position: position.min(length) })
    }

    /// The position of the next chunk.
    pub(crate) fn position(&self) -> u64 {
        self.position
    }

    pub(crate) fn has_more(&self) -> bool {
        self.position < self.length
    }

    /// The next batches. An invalid header or length is an `InvalidData` error.
    pub(crate) fn next(&mut self) -> io::Result<Option<Bytes>> {
        let invalid = |cause: String| io::Error::new(io::ErrorKind::InvalidData, cause);
        let remaining = usize::try_from(self.length - self.position).unwrap_or(usize::MAX);
        if remaining == 0 {
            return Ok(None);
        }
        let mut chunk = Vec::new();
        self.extend(&mut chunk, CHUNK_BYTES.min(remaining))?;
        let mut size = BatchHeader::parse(&chunk).map_err(|fault| invalid(fault.to_string()))?.size();
        if size > remaining.min(BATCH_BYTES_MAX) {
            return Err(invalid(format!(
                "the batch at byte {} is truncated or has an invalid length",
                self.position
            )));
        }
        self.extend(&mut chunk, size)?;
        while let Some(header) =
            BatchHeader::parse(&chunk[size..]).ok().filter(|it| size + it.size() <= chunk.len())
        {
            size += header.size();
        }
        chunk.truncate(size);
        self.position += size as u64;
        Ok(Some(chunk.into()))
    }

    /// Reads until `chunk` has at least `length` bytes.
    fn extend(&self, chunk: &mut Vec<u8>, length: usize) -> io::Result<()> {
        while chunk.len() < length {
            match self.file.append_to(chunk, length - chunk.len(), self.position + chunk.len() as u64) {
                Ok(0) => return Err(io::ErrorKind::UnexpectedEof.into()),
                Err(error) if error.kind() != io::ErrorKind::Interrupted => return Err(error),
                _ => {}
            }
        }
        Ok(())
    }
}
