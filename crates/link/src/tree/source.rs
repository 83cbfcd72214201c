//! Sends the requests for the znodes to one broker of the source at a time.
use client::kafka::Kafka;
use ensemble::DatedZxid;
use ensemble::link::{Chunk, Position, ReadStart, Rejection, TreeRequest, TreeResponse};
use kafka_wire::messages::DescribeClusterRequest;
use net::Address;
use std::time::Duration;

const TIMEOUT: Duration = Duration::from_secs(10);
/// No cluster reaches this offset. A failover from a higher one would exhaust this cluster's zxids.
const OFFSET_MAX: i64 = 1 << 62;

/// The source. It keeps its broker until a request fails, because each node has its own snapshots.
pub(super) struct Source<'a> {
    kafka: &'a Kafka,
    /// The brokers that have not failed yet. The last one is in use.
    brokers: Vec<Address>,
    /// The end offset in the last response to [`Source::furthest_jump`].
    last_end: Option<i64>,
}

pub(super) fn invalid(cause: impl std::fmt::Display) -> Rejection {
    Rejection::Unavailable(format!("the source sent an invalid znode log: {cause}"))
}

fn has_valid_offsets(chunk: &Chunk) -> bool {
    let is_valid = |offset: i64| (0..OFFSET_MAX).contains(&offset);
    is_valid(chunk.end) && chunk.furthest_jump.is_none_or(|it| is_valid(it.zxid))
}

impl<'a> Source<'a> {
    pub(super) fn new(kafka: &'a Kafka) -> Source<'a> {
        Source { kafka, brokers: Vec::new(), last_end: None }
    }

    /// Tries each broker at most once. Returns `None` if one does not know the request and none serves it.
    pub(super) async fn try_call(&mut self, request: &TreeRequest) -> Result<Option<Chunk>, Rejection> {
        if self.brokers.is_empty() {
            let cluster = self
                .kafka
                .cluster_with(&[])
                .await
                .map_err(|error| Rejection::Unavailable(error.to_string()))?;
            self.brokers = cluster.brokers.into_iter().map(|broker| broker.address).collect();
        }
        let request = DescribeClusterRequest { tree_request: request.encode(), ..Default::default() };
        let (mut reason, mut is_unknown) = ("the source has no brokers".to_owned(), false);
        while let Some(broker) = self.brokers.last() {
            match tokio::time::timeout(TIMEOUT, self.kafka.call(broker, &request)).await {
                Ok(Ok(response)) if response.tree_response.is_empty() => is_unknown = true,
                Ok(Ok(response)) => match TreeResponse::decode(&response.tree_response).map(|it| it.0) {
                    Some(Ok(chunk)) if has_valid_offsets(&chunk) => return Ok(Some(chunk)),
                    Some(Err(Rejection::Unavailable(cause))) => reason = format!("{broker}: {cause}"),
                    Some(Err(rejection)) => return Err(rejection),
                    Some(Ok(_)) | None => reason = format!("{broker} sent an invalid response"),
                },
                Ok(Err(client::Error::Incompatible { .. })) => is_unknown = true,
                Ok(Err(error)) => reason = error.to_string(),
                Err(_) => reason = format!("{broker} did not respond within {TIMEOUT:?}"),
            }
            self.brokers.pop();
        }
        if is_unknown { Ok(None) } else { Err(Rejection::Unavailable(reason)) }
    }

    pub(super) async fn call(&mut self, request: &TreeRequest) -> Result<Chunk, Rejection> {
        let unknown =
            || Rejection::Unavailable("the source does not serve its znodes to cluster links".to_owned());
        self.try_call(request).await?.ok_or_else(unknown)
    }

    /// The source's furthest jump, if it responds. Only a successful read returns it, and one near the end of the log is small.
    pub(super) async fn furthest_jump(&mut self) -> Option<DatedZxid> {
        let near_end = self.last_end.take().map(|offset| ReadStart::Log(Position { offset, epoch: None }));
        let mut response = self.read(near_end.unwrap_or(ReadStart::Start)).await;
        if near_end.is_some() && matches!(response, Err(Rejection::Diverged | Rejection::OutOfRange)) {
            response = self.read(ReadStart::Start).await;
        }
        let (chunk, _) = response.ok()?;
        self.last_end = Some(chunk.end);
        chunk.furthest_jump
    }

    /// The next batches, and the cursor after them.
    pub(super) async fn read(&mut self, cursor: ReadStart) -> Result<(Chunk, ReadStart), Rejection> {
        let chunk = self.call(&TreeRequest::Read(cursor)).await?;
        let next = chunk.next.ok_or_else(|| invalid("the next position is missing"))?;
        Ok((chunk, next))
    }
}
