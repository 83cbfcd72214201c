//! [`Bucket`] on the `object_store` crate.
//!
//! Requests run on their own low-priority threads, so hashing, TLS and a hanging mount never occupy the broker's.
//!
//! Invariant: a request holds its permit until it has really ended, even if its caller has timed out.
use crate::bucket::{Bucket, BucketFuture, ObjectInfo, Part, RemoteError, range_of};
use crate::store::cancelled;
use bytes::Bytes;
use futures_util::{StreamExt, TryStreamExt, stream};
use object_store::path::Path;
use object_store::{
    Error, GetOptions, GetResultPayload, MultipartUpload, ObjectStore, ObjectStoreExt, PutMode,
};
use std::ops::Range;
use std::sync::Arc;
use tokio::runtime::{Handle, Runtime};
use tokio::sync::{Semaphore, mpsc};
use tokio::task::JoinSet;

/// Concurrent reads, listings and deletions of a node.
const REQUESTS_MAX: usize = 32;
/// Concurrent uploads of a node, and concurrent parts of each.
const UPLOADS_MAX: usize = 8;
const PARTS_MAX: usize = 3;
const THREADS_MAX: usize = 8;

pub(crate) struct Backend {
    store: Arc<dyn ObjectStore>,
    secrets: Arc<[String]>,
    requests: Arc<Semaphore>,
    uploads: Arc<Semaphore>,
    handle: Handle,
    runtime: Option<Runtime>,
}

impl std::fmt::Debug for Backend {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Backend").finish_non_exhaustive()
    }
}

impl Drop for Backend {
    fn drop(&mut self) {
        if let Some(runtime) = self.runtime.take() {
            runtime.shutdown_background();
        }
    }
}

impl Backend {
    /// `secrets` are removed from error messages.
    pub(crate) fn start(store: Arc<dyn ObjectStore>, secrets: Vec<String>) -> std::io::Result<Backend> {
        let runtime = tokio::runtime::Builder::new_multi_thread()
            .worker_threads(
                std::thread::available_parallelism().map_or(1, |cpus| cpus.get().min(THREADS_MAX)),
            )
            .thread_name("bucket")
            .on_thread_start(lower_priority)
            .enable_all()
            .build()?;
        Ok(Backend {
            store,
            secrets: secrets.into(),
            requests: Arc::new(Semaphore::new(REQUESTS_MAX)),
            uploads: Arc::new(Semaphore::new(UPLOADS_MAX)),
            handle: runtime.handle().clone(),
            runtime: Some(runtime),
        })
    }

    fn run<T: Send + 'static>(
        &self,
        permits: &Arc<Semaphore>,
        request: impl Future<Output = Result<T, Error>> + Send + 'static,
    ) -> BucketFuture<T> {
        let (permits, handle, secrets) = (permits.clone(), self.handle.clone(), self.secrets.clone());
        Box::pin(async move {
            let permit = permits.acquire_owned().await;
            let task = handle.spawn(async move {
                let _permit = permit;
                request.await
            });
            task.await
                .map_err(|_| cancelled())?
                .map_err(|error| RemoteError::Unavailable(describe(&error, &secrets)))
        })
    }
}

/// Only Linux has a priority for each thread. A failure leaves the default.
fn lower_priority() {
    #[cfg(target_os = "linux")]
    let _lowered = rustix::process::nice(10);
}

impl Bucket for Backend {
    fn put(&self, key: String, mut parts: mpsc::Receiver<Part>) -> BucketFuture<()> {
        let (store, path) = (self.store.clone(), Path::from(key));
        self.run(&self.uploads, async move {
            let first = next_part(&mut parts).await?;
            if first.is_last {
                return store.put(&path, first.data.into_iter().collect()).await.map(drop);
            }
            let mut upload = store.put_multipart(&path).await?;
            let result = send_parts(&mut *upload, first, parts).await;
            if result.is_err() {
                // If this fails too, the bucket's lifecycle rule removes the parts.
                let _aborted = upload.abort().await;
            }
            result
        })
    }

    fn put_if_absent(&self, key: String, data: Bytes) -> BucketFuture<()> {
        let store = self.store.clone();
        self.run(&self.uploads, async move {
            match store.put_opts(&key.into(), data.into(), PutMode::Create.into()).await {
                Ok(_) | Err(Error::AlreadyExists { .. }) => Ok(()),
                Err(error) => Err(error),
            }
        })
    }

    fn get(&self, key: String, range: Range<u64>) -> BucketFuture<Bytes> {
        let (store, path) = (self.store.clone(), Path::from(key.as_str()));
        let request =
            self.run(&self.requests, async move { unless_missing(store.get_range(&path, range).await) });
        Box::pin(async move { request.await?.ok_or(RemoteError::NotFound(key)) })
    }

    fn get_pieces(
        &self,
        key: String,
        start: u64,
        sizes: Vec<u32>,
        pieces: mpsc::Sender<Bytes>,
    ) -> BucketFuture<()> {
        let (store, path) = (self.store.clone(), Path::from(key.as_str()));
        let request = self.run(&self.requests, async move {
            unless_missing(stream_pieces(&*store, &path, start, sizes, pieces).await)
        });
        Box::pin(async move { request.await?.ok_or(RemoteError::NotFound(key)) })
    }

    fn list(&self, directory: String) -> BucketFuture<Vec<ObjectInfo>> {
        let store = self.store.clone();
        self.run(&self.requests, async move {
            let objects = store.list(Some(&directory.into())).map_ok(|object| ObjectInfo {
                key: object.location.into(),
                bytes: object.size,
                modified_ms: object.last_modified.timestamp_millis(),
            });
            objects.try_collect().await
        })
    }

    fn delete(&self, keys: Vec<String>) -> BucketFuture<()> {
        let store = self.store.clone();
        self.run(&self.requests, async move {
            let mut results = store.delete_stream(stream::iter(keys).map(|key| Ok(key.into())).boxed());
            while let Some(result) = results.next().await {
                unless_missing(result)?;
            }
            Ok(())
        })
    }
}

/// None for a missing object. S3 uses the same status for a missing bucket, which remains an error.
fn unless_missing<T>(result: Result<T, Error>) -> Result<Option<T>, Error> {
    match result {
        Err(error @ Error::NotFound { .. }) if !error.to_string().contains("NoSuchBucket") => Ok(None),
        result => result.map(Some),
    }
}

/// Sends each piece as soon as it has arrived, in its own allocation, so that it can be freed without the others.
async fn stream_pieces(
    store: &dyn ObjectStore,
    path: &Path,
    mut start: u64,
    sizes: Vec<u32>,
    pieces: mpsc::Sender<Bytes>,
) -> Result<(), Error> {
    let options = GetOptions { range: Some(range_of(start, &sizes).into()), ..GetOptions::default() };
    let response = store.get_opts(path, options).await?;
    let (mut payload, mut received) = (response.payload, Bytes::new());
    for size in sizes {
        let range = range_of(start, &[size]);
        if range.end > response.range.end {
            break;
        }
        start = range.end;
        let piece = match &mut payload {
            // The library would stream a file in steps of 8 KiB.
            GetResultPayload::File(..) => store.get_range(path, range).await?,
            GetResultPayload::Stream(body) => {
                let mut piece = Vec::with_capacity(size as usize);
                while let missing @ 1.. = size as usize - piece.len() {
                    if received.is_empty() {
                        let Some(next) = body.try_next().await? else { return Ok(()) };
                        received = next;
                    }
                    piece.extend_from_slice(&received.split_to(missing.min(received.len())));
                }
                piece.into()
            }
        };
        if pieces.send(piece).await.is_err() {
            break;
        }
    }
    Ok(())
}

async fn next_part(parts: &mut mpsc::Receiver<Part>) -> Result<Part, Error> {
    parts.recv().await.ok_or_else(|| Error::Generic { store: "upload", source: cancelled().into() })
}

async fn send_parts(
    upload: &mut dyn MultipartUpload,
    mut part: Part,
    mut parts: mpsc::Receiver<Part>,
) -> Result<(), Error> {
    let mut in_flight = JoinSet::new();
    loop {
        in_flight.spawn(upload.put_part(part.data.into_iter().collect()));
        while (part.is_last || in_flight.len() >= PARTS_MAX)
            && let Some(result) = in_flight.join_next().await
        {
            result??;
        }
        if part.is_last {
            return upload.complete().await.map(drop);
        }
        part = next_part(&mut parts).await?;
    }
}

/// The message of an error with its root cause, without credentials.
pub(crate) fn describe(error: &(dyn std::error::Error + 'static), secrets: &[String]) -> String {
    let mut text = error.to_string();
    let cause = std::iter::successors(error.source(), |error| error.source()).last();
    if let Some(cause) = cause.map(ToString::to_string).filter(|cause| !text.contains(cause)) {
        text = format!("{text}: {cause}");
    }
    // Other elements of S3's responses repeat the key ID and the session token.
    if let Some((before, body)) = text.split_once('<') {
        let element = |tag| Some(body.split_once(tag)?.1.split_once('<')?.0);
        text = format!("{before}{} {}", element("<Code>").unwrap_or(""), element("<Message>").unwrap_or(""));
    }
    // The query of a request to STS contains the web identity token.
    let words: Vec<&str> = text.split_whitespace().filter_map(|word| word.split('?').next()).collect();
    secrets.iter().fold(words.join(" "), |text, secret| text.replace(secret, "[hidden]"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn errors_contain_no_credentials() {
        let error = std::io::Error::other(
            "POST https://sts.invalid/?WebIdentityToken=JWT failed: <?xml?><Error><Code>SignatureDoesNotMatch</Code>\
             <Message>Check AKID.</Message><CanonicalRequest>x-amz-security-token:TOKEN</CanonicalRequest></Error>",
        );
        assert_eq!(
            describe(&error, &["AKID".to_owned()]),
            "POST https://sts.invalid/ failed: SignatureDoesNotMatch Check [hidden]."
        );
    }
}
