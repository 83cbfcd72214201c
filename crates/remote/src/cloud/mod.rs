//! [`Bucket`] on S3, Google Cloud Storage and Azure Blob Storage, through the `object_store` crate.
//!
//! `providers` builds the client from the settings, and `variables` reads its timeouts from the environment. `transport`
//! sends its HTTP requests and times them out, `bandwidth` adapts the uploads to the bandwidth, `retry` repeats failed requests,
//! `fallback` omits checksums that a server rejects, and `errors` classifies and describes the failures.
mod bandwidth;
mod credential_files;
mod errors;
mod fallback;
mod listing;
mod providers;
mod retry;
mod transport;
pub(crate) mod variables;

use crate::bucket::{Bucket, BucketFuture, ObjectInfo, Part, RemoteError, range_of};
use crate::open::Environment;
use crate::runner::{Queue, Reporter, Runner};
use crate::store::cancelled;
use bandwidth::Bandwidth;
use bytes::Bytes;
use errors::{describe, unless_missing};
use fallback::Fallback;
use futures_util::{StreamExt, TryStreamExt, stream};
use object_store::multipart::{MultipartStore, PartId};
use object_store::path::Path;
use object_store::{
    Error, GetOptions, GetResult, MultipartId, ObjectStore, ObjectStoreExt, PutMode, PutPayload,
};
use retry::Retry;
use settings::BrokerConfig;
use std::ops::Range;
use std::sync::Arc;
use tokio::sync::mpsc;
use tokio::task::JoinSet;

/// The parts of one upload that are in memory to be sent. `bandwidth` decides how many are sent at a time.
const PARTS_MAX: usize = 3;
/// The attempts for a part or the completion of a multipart upload, whose failure would discard all other parts.
const MULTIPART_ATTEMPTS: u32 = 10;

const UPLOADS_WARNING: &str = "the S3 server rejects checksums, so uploads continue without them; set \
    remote.log.storage.s3.checksum.algorithm=NONE to remove this warning";
const DELETIONS_WARNING: &str = "the S3 server rejects DeleteObjects requests, which have a checksum, so objects are \
    deleted one at a time; set AWS_DISABLE_BULK_DELETE=true to remove this warning";

trait Api: ObjectStore + MultipartStore {}
impl<T: ObjectStore + MultipartStore> Api for T {}

pub(crate) struct Cloud {
    client: Arc<Client>,
    runner: Runner,
}

struct Client {
    api: Arc<dyn Api>,
    uploads: Fallback,
    deletions: Fallback,
    prefix: Path,
    bandwidth: Arc<Bandwidth>,
    retry: Retry,
}

impl std::fmt::Debug for Cloud {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Cloud").finish_non_exhaustive()
    }
}

impl Cloud {
    /// `reporter` is that of a restore.
    pub(crate) fn new(
        (scheme, bucket, prefix): (&str, &str, Path),
        config: &BrokerConfig,
        environment: &Environment,
        runner: Runner,
        reporter: Option<Reporter>,
    ) -> Result<Cloud, String> {
        credential_files::check(scheme, config, environment)?;
        let bandwidth = Arc::new(Bandwidth::new(runner.timeout, runner.progress.clone()));
        let providers::Clients { api, without_checksums, secrets } =
            providers::build(scheme, bucket, config, environment, &bandwidth)?;
        let is_optional = providers::configured_checksum(config, environment).is_none();
        let uploads = Fallback::new(&api, without_checksums.clone().filter(|_| is_optional), UPLOADS_WARNING);
        let deletions = Fallback::new(&api, without_checksums, DELETIONS_WARNING);
        let retry = Retry { bandwidth: bandwidth.clone(), secrets, reporter };
        Ok(Cloud { client: Arc::new(Client { api, uploads, deletions, prefix, bandwidth, retry }), runner })
    }

    fn run<T: Send + 'static, F: Future<Output = Result<T, Error>> + Send + 'static>(
        &self,
        queue: Queue,
        key: &str,
        request: impl FnOnce(Arc<Client>, Path) -> F,
    ) -> BucketFuture<T> {
        let client = self.client.clone();
        let request = request(client.clone(), client.path(key));
        self.runner.run(queue, async move {
            request.await.map_err(|error| RemoteError::Unavailable(describe(&error, &client.retry.secrets)))
        })
    }
}

impl Bucket for Cloud {
    fn put(&self, key: String, mut parts: mpsc::Receiver<Part>) -> BucketFuture<()> {
        self.run(Queue::Uploads, &key, |client, path| async move {
            let first = next_part(&mut parts).await?;
            if first.is_last {
                let payload: PutPayload = first.data.into_iter().collect();
                let put = || {
                    let request = client.uploads.run(|api| api.put(&path, payload.clone()));
                    client.bandwidth.upload(payload.content_length(), request)
                };
                return client.retry.run(1, put).await.map(drop);
            }
            let id = client.retry.run(1, || client.uploads.run(|api| api.create_multipart(&path))).await?;
            let result = client.send_parts(&path, &id, first, parts).await;
            if result.is_err() {
                // If this fails too, the bucket's lifecycle rule removes the parts.
                let _aborted = client.api.abort_multipart(&path, &id).await;
            }
            result
        })
    }

    fn put_if_absent(&self, key: String, data: Bytes) -> BucketFuture<()> {
        self.run(Queue::Uploads, &key, |client, path| async move {
            let put =
                || client.uploads.run(|api| api.put_opts(&path, data.clone().into(), PutMode::Create.into()));
            match client.retry.run(1, put).await {
                Ok(_) | Err(Error::AlreadyExists { .. }) => Ok(()),
                Err(error) => Err(error),
            }
        })
    }

    fn get(&self, key: String, range: Range<u64>) -> BucketFuture<Bytes> {
        let request = self.run(Queue::Requests, &key, |client, path| async move {
            let get = || async {
                match client.open_range(&path, range.clone()).await? {
                    Some(response) => response.bytes().await,
                    None => Ok(Bytes::new()),
                }
            };
            unless_missing(client.retry.run(1, get).await)
        });
        Box::pin(async move { request.await?.ok_or(RemoteError::NotFound(key)) })
    }

    fn get_pieces(
        &self,
        key: String,
        start: u64,
        sizes: Vec<u32>,
        pieces: mpsc::Sender<Bytes>,
    ) -> BucketFuture<()> {
        let request = self.run(Queue::Downloads, &key, |client, path| async move {
            unless_missing(client.stream_pieces(&path, start, sizes, pieces).await)
        });
        Box::pin(async move { request.await?.ok_or(RemoteError::NotFound(key)) })
    }

    fn list(&self, directory: String) -> BucketFuture<Vec<ObjectInfo>> {
        self.run(Queue::Requests, &directory, |client, path| async move {
            client.retry.run(1, || client.list(&path)).await
        })
    }

    fn delete(&self, keys: Vec<String>) -> BucketFuture<()> {
        self.run(Queue::Requests, "", |client, _| async move {
            client.deletions.run(|api| client.delete(api, &keys)).await
        })
    }
}

impl Client {
    fn path(&self, key: &str) -> Path {
        self.prefix.parts().chain(Path::from(key).parts()).collect()
    }

    async fn list(&self, directory: &Path) -> Result<Vec<ObjectInfo>, Error> {
        let (mut listing, mut objects) = (self.api.list(Some(directory)), Vec::new());
        while let Some(object) = listing.try_next().await? {
            if let Some(key) = object.location.prefix_match(&self.prefix) {
                let (key, modified_ms) =
                    (key.collect::<Path>().into(), object.last_modified.timestamp_millis());
                objects.push(ObjectInfo { key, bytes: object.size, modified_ms });
            }
        }
        Ok(objects)
    }

    async fn delete(&self, api: &dyn Api, keys: &[String]) -> Result<(), Error> {
        let paths: Vec<_> = keys.iter().map(|key| Ok(self.path(key))).collect();
        let (mut results, mut outcome) = (api.delete_stream(stream::iter(paths).boxed()), Ok(()));
        while let Some(result) = results.next().await {
            match unless_missing(result) {
                Err(error) if errors::is_transient(&error, true) => return Err(error),
                // A retention policy denies some deletions, which must not prevent the others.
                result => outcome = outcome.and(result.map(drop)),
            }
        }
        outcome
    }

    /// None if the object ends before the range. Servers reject such a request, even for an empty object.
    async fn open_range(&self, path: &Path, range: Range<u64>) -> Result<Option<GetResult>, Error> {
        let start = range.start;
        match self.api.get_opts(path, GetOptions::new().with_range(Some(range))).await {
            Err(error) if errors::may_be_invalid_range(&error) => {
                if self.api.head(path).await?.size <= start { Ok(None) } else { Err(error) }
            }
            result => result.map(Some),
        }
    }

    /// Sends each piece as soon as it has arrived, in its own allocation, so that it can be freed without the others.
    async fn stream_pieces(
        &self,
        path: &Path,
        start: u64,
        sizes: Vec<u32>,
        pieces: mpsc::Sender<Bytes>,
    ) -> Result<(), Error> {
        let Some(response) = self.open_range(path, range_of(start, &sizes)).await? else { return Ok(()) };
        let mut available = response.range.end.saturating_sub(start);
        let (mut body, mut received) = (response.into_stream(), Bytes::new());
        for size in sizes {
            let Some(rest) = available.checked_sub(size.into()) else { break };
            available = rest;
            let mut piece = Vec::with_capacity(size as usize);
            while let missing @ 1.. = size as usize - piece.len() {
                if received.is_empty() {
                    let Some(next) = body.try_next().await? else { return Ok(()) };
                    received = next;
                }
                piece.extend_from_slice(&received.split_to(missing.min(received.len())));
            }
            if pieces.send(piece.into()).await.is_err() {
                break;
            }
        }
        Ok(())
    }

    async fn send_parts(
        self: &Arc<Client>,
        path: &Path,
        id: &MultipartId,
        mut part: Part,
        mut parts: mpsc::Receiver<Part>,
    ) -> Result<(), Error> {
        let (mut in_flight, mut sent) = (JoinSet::new(), Vec::new());
        for index in 0.. {
            let payload = part.data.into_iter().collect();
            in_flight.spawn(self.clone().send_part(path.clone(), id.clone(), index, payload));
            while (part.is_last || in_flight.len() >= PARTS_MAX)
                && let Some(result) = in_flight.join_next().await
            {
                sent.push(result??);
            }
            if part.is_last {
                break;
            }
            part = next_part(&mut parts).await?;
        }
        sent.sort_unstable_by_key(|(index, _)| *index);
        let sent: Vec<PartId> = sent.into_iter().map(|(_, part)| part).collect();
        self.retry
            .run(MULTIPART_ATTEMPTS, || self.api.complete_multipart(path, id, sent.clone()))
            .await
            .map(drop)
    }

    async fn send_part(
        self: Arc<Client>,
        path: Path,
        id: MultipartId,
        index: usize,
        payload: PutPayload,
    ) -> Result<(usize, PartId), Error> {
        let put = || {
            let request = self.uploads.run(|api| api.put_part(&path, &id, index, payload.clone()));
            self.bandwidth.upload(payload.content_length(), request)
        };
        Ok((index, self.retry.run(MULTIPART_ATTEMPTS, put).await?))
    }
}

async fn next_part(parts: &mut mpsc::Receiver<Part>) -> Result<Part, Error> {
    parts.recv().await.ok_or_else(|| Error::Generic { store: "upload", source: cancelled().into() })
}
