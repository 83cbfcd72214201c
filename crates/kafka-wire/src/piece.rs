//! The pieces of a response frame: bytes in memory, and file ranges that have not been read.
//!
//! Only a socket writer can send a range, so responses contain ranges only if the caller requested them.

use std::fmt;
use std::io;
use std::os::fd::AsFd;
use std::sync::Arc;

use bytes::Bytes;

use crate::EncodeError;

/// An open file that holds record batches. It stays open and readable while a range of it is being sent, even if it is deleted.
pub trait BatchFile: AsFd + Send + Sync {
    /// Whether the file has not been truncated since the range was created. Truncated data may have been replaced by other
    /// batches, so a range of a file that is not intact must not be sent.
    fn is_intact(&self) -> bool;

    /// Reads for a connection that cannot send directly from the file. Returns the number of bytes, or 0 at the end of the file.
    /// Other tasks keep running if this has to wait for the disk.
    fn read_at(&self, buffer: &mut [u8], position: u64) -> io::Result<usize>;
}

/// A range of record batches in a file.
#[derive(Clone)]
pub struct FileRange {
    pub file: Arc<dyn BatchFile>,
    /// Where the range begins.
    pub position: u64,
    /// Its length in bytes.
    pub len: usize,
}

impl PartialEq for FileRange {
    fn eq(&self, other: &FileRange) -> bool {
        Arc::ptr_eq(&self.file, &other.file) && (self.position, self.len) == (other.position, other.len)
    }
}

impl Eq for FileRange {}

impl fmt::Debug for FileRange {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "FileRange({} bytes from {})", self.len, self.position)
    }
}

/// A piece of a frame.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Piece {
    /// Bytes in memory.
    Memory(Bytes),
    /// Bytes of a file.
    File(FileRange),
}

impl Piece {
    /// The bytes.
    ///
    /// # Errors
    /// [`EncodeError::InFile`] if they are not in memory.
    pub fn into_memory(self) -> Result<Bytes, EncodeError> {
        match self {
            Piece::Memory(bytes) => Ok(bytes),
            Piece::File(range) => Err(EncodeError::InFile { len: range.len }),
        }
    }

    /// Its length on the wire.
    #[inline]
    pub fn size(&self) -> usize {
        match self {
            Piece::Memory(bytes) => bytes.len(),
            Piece::File(range) => range.len,
        }
    }

    /// Bytes of memory that the piece takes.
    pub fn memory(&self) -> usize {
        match self {
            Piece::Memory(bytes) => bytes.len(),
            Piece::File(_) => 0,
        }
    }
}

impl From<Bytes> for Piece {
    fn from(bytes: Bytes) -> Piece {
        Piece::Memory(bytes)
    }
}
