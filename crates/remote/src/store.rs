//! A bucket with sorted listings and streaming writes.
use crate::backup::BackupKeys;
use crate::bucket::{Bucket, ObjectInfo, Part, RemoteError};
use bytes::Bytes;
use std::ops::Range;
use std::sync::Arc;
use tokio::sync::mpsc;
use tokio::task::JoinSet;

/// The size of all parts but the last. S3 requires at least 5 MiB, and some servers require equal sizes.
pub(crate) const PART_BYTES: usize = 8 << 20;
/// S3's limit for one DeleteObjects request.
const DELETIONS_MAX: usize = 1_000;

/// The cluster's bucket. On a node that has none, every operation fails with an error that says so.
#[derive(Clone, Debug)]
pub struct Store {
    bucket: Option<Arc<dyn Bucket>>,
    pub(crate) backup_keys: Option<Arc<BackupKeys>>,
    pub(crate) reads_unencrypted_backups: bool,
}

impl Store {
    /// Wraps a bucket.
    pub fn new(bucket: Option<Arc<dyn Bucket>>) -> Store {
        Store { bucket, backup_keys: None, reads_unencrypted_backups: false }
    }

    pub(crate) fn with_backup_keys(self, keys: Option<BackupKeys>) -> Store {
        Store { backup_keys: keys.map(Arc::new), ..self }
    }

    /// Sets whether a store with a backup key reads unencrypted backups, which the key does not authenticate.
    pub fn with_unencrypted_backups(self, are_allowed: bool) -> Store {
        Store { reads_unencrypted_backups: are_allowed, ..self }
    }

    /// Whether this node has a bucket.
    pub fn is_configured(&self) -> bool {
        self.bucket.is_some()
    }

    fn bucket(&self) -> Result<&dyn Bucket, RemoteError> {
        self.bucket.as_deref().ok_or_else(|| {
            RemoteError::Unavailable("remote.log.storage.url is not set on this node".to_owned())
        })
    }

    /// Starts to write an object.
    pub fn writer(&self, key: &str) -> Result<ObjectWriter, RemoteError> {
        let (parts, receiver) = mpsc::channel(1);
        let mut request = JoinSet::new();
        request.spawn(self.bucket()?.put(key.to_owned(), receiver));
        Ok(ObjectWriter { parts, request, buffer: Vec::new(), buffered: 0 })
    }

    /// Writes or replaces an object.
    pub async fn put(&self, key: &str, data: Bytes) -> Result<(), RemoteError> {
        let mut writer = self.writer(key)?;
        writer.write(data).await?;
        writer.finish().await
    }

    pub(crate) async fn put_if_absent(&self, key: &str, data: Bytes) -> Result<(), RemoteError> {
        self.bucket()?.put_if_absent(key.to_owned(), data).await
    }

    /// Reads a range, which may extend beyond the end of the object. The caller verifies the content.
    pub async fn get(&self, key: &str, range: Range<u64>) -> Result<Bytes, RemoteError> {
        self.bucket()?.get(key.to_owned(), range).await
    }

    pub(crate) async fn get_pieces(
        &self,
        key: &str,
        start: u64,
        sizes: Vec<u32>,
        pieces: mpsc::Sender<Bytes>,
    ) -> Result<(), RemoteError> {
        self.bucket()?.get_pieces(key.to_owned(), start, sizes, pieces).await
    }

    /// The objects below `directory`, ordered by key.
    pub async fn list(&self, directory: &str) -> Result<Vec<ObjectInfo>, RemoteError> {
        let mut objects = self.bucket()?.list(directory.to_owned()).await?;
        // Consoles and copy tools create the empty object `directory/`, which is listed without its slash.
        objects.retain(|object| object.key != directory);
        objects.sort_unstable_by(|left, right| left.key.cmp(&right.key));
        Ok(objects)
    }

    /// Deletes objects. A missing one is not an error.
    pub async fn delete(&self, keys: &[String]) -> Result<(), RemoteError> {
        for keys in keys.chunks(DELETIONS_MAX) {
            self.bucket()?.delete(keys.to_vec()).await?;
        }
        Ok(())
    }
}

/// An object that is being written, in bounded memory. Dropping it aborts the upload.
pub struct ObjectWriter {
    parts: mpsc::Sender<Part>,
    request: JoinSet<Result<(), RemoteError>>,
    buffer: Vec<Bytes>,
    buffered: usize,
}

impl ObjectWriter {
    /// Appends to the object without copying.
    pub async fn write(&mut self, mut data: Bytes) -> Result<(), RemoteError> {
        while !data.is_empty() {
            if self.buffered == PART_BYTES {
                self.send(false).await?;
            }
            let piece = data.split_to(data.len().min(PART_BYTES - self.buffered));
            self.buffered += piece.len();
            self.buffer.push(piece);
        }
        Ok(())
    }

    /// Completes the object.
    pub async fn finish(mut self) -> Result<(), RemoteError> {
        self.send(true).await?;
        self.request.join_next().await.and_then(Result::ok).ok_or_else(cancelled)?
    }

    async fn send(&mut self, is_last: bool) -> Result<(), RemoteError> {
        self.buffered = 0;
        let part = Part { data: std::mem::take(&mut self.buffer), is_last };
        tokio::select! {
            biased;
            Ok(()) = self.parts.send(part) => Ok(()),
            // After a timeout, a hanging thread can still hold the receiver.
            ended = self.request.join_next() => ended.and_then(Result::ok).ok_or_else(cancelled)?.and(Err(cancelled())),
        }
    }
}

pub(crate) fn cancelled() -> RemoteError {
    RemoteError::Unavailable("the request was cancelled".to_owned())
}
