//! The errors of log operations.
use std::io;
use std::path::{Path, PathBuf};
use thiserror::Error;

/// An operation of a log failed.
#[derive(Debug, Error)]
pub enum LogError {
    /// A read or write failed. After a failed write or flush the log is offline, unless the write only found no space.
    #[error("{action} {} failed: {source}", path.display())]
    Io {
        /// The operation that failed.
        action: &'static str,
        /// The file or directory.
        path: PathBuf,
        /// The cause.
        #[source]
        source: io::Error,
    },
    /// An earlier write or flush failed, so nothing can be trusted until the log is opened again.
    #[error("{} is offline after a failed write or flush: {reason}", path.display())]
    Offline {
        /// The partition directory.
        path: PathBuf,
        /// The first failure.
        reason: String,
    },
    /// The log was closed, or its directory was marked for deletion.
    #[error("{} is closed", path.display())]
    Closed {
        /// The partition directory.
        path: PathBuf,
    },
    /// An offset outside of the log.
    #[error("offset {offset} is outside the log's range, {start} to {end}")]
    OffsetOutOfRange {
        /// The requested offset.
        offset: i64,
        /// Log start offset.
        start: i64,
        /// The end that the reader may see.
        end: i64,
    },
    /// Batches with assigned offsets do not follow the log end offset.
    #[error("a batch at offset {offset} can't follow a log that ends at {end}")]
    UnexpectedOffset {
        /// The batch's base offset.
        offset: i64,
        /// Log end offset.
        end: i64,
    },
    /// A batch is larger than a segment may be.
    #[error("a batch of {size} bytes exceeds segment.bytes ({limit})")]
    TooLarge {
        /// The batch's size.
        size: u64,
        limit: u64,
    },
    /// A producer's sequence leaves a gap (error 45).
    #[error(
        "out-of-order sequence number for producer {producer_id} at offset {offset}: received {got}, expected {expected}"
    )]
    OutOfOrderSequence {
        producer_id: i64,
        /// The offset that the batch would have had.
        offset: i64,
        /// The received sequence number.
        got: i32,
        /// The expected sequence number.
        expected: i32,
    },
    /// A producer's epoch is older than one that this partition has seen (error 47).
    #[error("producer {producer_id} has epoch {current}, but the batch has epoch {got}")]
    InvalidProducerEpoch {
        producer_id: i64,
        /// The received epoch.
        got: i16,
        /// The newest epoch seen.
        current: i16,
    },
    /// A batch would begin a transaction that was not verified, or that has ended since (error 48).
    #[error("producer {producer_id} has no open transaction that includes this partition")]
    NotInTransaction { producer_id: i64 },
    /// A non-transactional batch arrived while its producer has an open transaction (error 48).
    #[error(
        "producer {producer_id} has a transaction open since offset {first_offset}, and sent a batch outside of it"
    )]
    InTransaction {
        producer_id: i64,
        /// Where the transaction began.
        first_offset: i64,
    },
    /// A marker comes from a coordinator that has been replaced (error 52).
    #[error("the coordinator of producer {producer_id} has epoch {current}, but the marker has epoch {got}")]
    CoordinatorFenced {
        producer_id: i64,
        /// The received coordinator epoch.
        got: i32,
        /// The newest epoch seen.
        current: i32,
    },
    /// A stored batch can't be read.
    #[error("{} is corrupt at byte {position}: {reason}", path.display())]
    Corrupt {
        /// The file.
        path: PathBuf,
        /// The position in the file.
        position: u64,
        /// What is wrong.
        reason: String,
    },
    /// The result of a read does not consist of valid batches.
    #[error("{} is corrupt at or after offset {offset}: {reason}", path.display())]
    CorruptRead {
        /// The partition's directory.
        path: PathBuf,
        /// The offset that was read.
        offset: i64,
        /// What is wrong.
        reason: String,
    },
    /// A file in the directory has invalid content.
    #[error("{} can't be read: {reason}", path.display())]
    BadFile {
        /// The file.
        path: PathBuf,
        /// What is wrong.
        reason: String,
    },
}

impl LogError {
    pub(crate) fn io(action: &'static str, path: &Path, source: io::Error) -> LogError {
        LogError::Io { action, path: path.to_owned(), source }
    }

    pub(crate) fn corrupt(path: &Path, position: u64, reason: impl ToString) -> LogError {
        LogError::Corrupt { path: path.to_owned(), position, reason: reason.to_string() }
    }

    pub(crate) fn bad_file(path: &Path, reason: impl ToString) -> LogError {
        LogError::BadFile { path: path.to_owned(), reason: reason.to_string() }
    }

    /// Whether the directory must be treated as offline, because of this or an earlier disk failure.
    pub fn is_storage_failure(&self) -> bool {
        matches!(self, LogError::Io { .. } | LogError::Offline { .. })
    }

    /// Whether the file system or its reserve had no space for a write, which freeing some would cure.
    pub fn is_out_of_space(&self) -> bool {
        matches!(self, LogError::Io { source, .. } if base::disk::is_out_of_space(source))
    }

    /// Whether the write failed because the disk is full.
    pub fn is_space_error(&self) -> bool {
        matches!(self, LogError::Io { source, .. } if crate::segment::is_space_error(source))
    }
}
