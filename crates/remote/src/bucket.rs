//! The operations of an object store. Keys are relative to the configured prefix.
use crate::progress::Stalled;
use bytes::Bytes;
use std::ops::Range;
use std::pin::Pin;
use tokio::sync::mpsc;

/// Why an operation failed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RemoteError {
    /// The object does not exist.
    #[error("the object {0} is missing from the bucket")]
    NotFound(String),
    /// The object's content is not what was written.
    #[error("the object {key} is corrupt: {reason}")]
    Corrupt {
        /// The object.
        key: String,
        /// What is wrong with it.
        reason: String,
    },
    /// The request failed. A write may still have taken effect, or take effect later.
    #[error("the bucket is unavailable: {0}")]
    Unavailable(String),
    /// A backup cannot be read or written without a key. The objects are not corrupt.
    #[error("{0}")]
    Encryption(String),
}

impl From<Stalled> for RemoteError {
    fn from(stalled: Stalled) -> RemoteError {
        RemoteError::Unavailable(stalled.to_string())
    }
}

impl RemoteError {
    /// A [`RemoteError::Corrupt`].
    pub fn corrupt(key: &str, reason: impl ToString) -> RemoteError {
        RemoteError::Corrupt { key: key.to_owned(), reason: reason.to_string() }
    }
}

/// An entry of a listing.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ObjectInfo {
    pub key: String,
    /// The size.
    pub bytes: u64,
    /// When it was written, in milliseconds since 1970.
    pub modified_ms: i64,
}

/// A part of an object that is being written.
#[derive(Debug)]
pub struct Part {
    /// The content.
    pub data: Vec<Bytes>,
    /// Whether it completes the object.
    pub is_last: bool,
}

/// The result of a request.
pub type BucketFuture<T> = Pin<Box<dyn Future<Output = Result<T, RemoteError>> + Send>>;

/// An object store. A successful write is atomic and durable. A request that makes no progress fails after a timeout.
pub trait Bucket: std::fmt::Debug + Send + Sync + 'static {
    /// Writes or replaces an object. If the channel closes before the last part, nothing is written.
    fn put(&self, key: String, parts: mpsc::Receiver<Part>) -> BucketFuture<()>;
    /// Writes an object unless it exists, which is not an error.
    fn put_if_absent(&self, key: String, data: Bytes) -> BucketFuture<()>;
    /// Reads the part of a range that the object has, which may be nothing.
    fn get(&self, key: String, range: Range<u64>) -> BucketFuture<Bytes>;
    /// Reads consecutive pieces of these sizes from `start` on with one request, and sends each that is complete.
    fn get_pieces(
        &self,
        key: String,
        start: u64,
        sizes: Vec<u32>,
        pieces: mpsc::Sender<Bytes>,
    ) -> BucketFuture<()> {
        let request = self.get(key, range_of(start, &sizes));
        Box::pin(async move {
            let mut rest = request.await?;
            for size in sizes {
                if rest.len() < size as usize || pieces.send(rest.split_to(size as usize)).await.is_err() {
                    break;
                }
            }
            Ok(())
        })
    }
    /// Lists the objects whose keys start with `directory` and a slash, in any order.
    fn list(&self, directory: String) -> BucketFuture<Vec<ObjectInfo>>;
    /// Deletes objects. A missing one is not an error.
    fn delete(&self, keys: Vec<String>) -> BucketFuture<()>;
}

/// The range that consecutive pieces cover.
pub(crate) fn range_of(start: u64, sizes: &[u32]) -> Range<u64> {
    start..sizes.iter().fold(start, |end, size| end.saturating_add((*size).into()))
}
