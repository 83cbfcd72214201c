//! A run: produce requests that have arrived one behind the other. Their batches are appended together, a partition's with one write, and wait
//! for their replicas at the same time. Nothing is waited for to make a run longer.
//!
//! Invariants: each request gets the response that it would get alone, as soon as it and those before it have theirs; what is wrong behind a
//! run ends the connection only when the run is answered.
use super::{Arrived, Connection, Fault, flush};
use crate::api;
use crate::exchange::{self, Outcome};
use crate::frontend::Frontend;
use crate::login::Admission;
use futures_util::FutureExt;
use futures_util::future::join;
use kafka_wire::ApiKey;
use std::pin::pin;
use std::sync::atomic::Ordering::Relaxed;

/// How many requests a run has at most. Java's producer has 5 under way, librdkafka as many for each partition.
const REQUESTS_MAX: usize = 64;
/// How many bytes of requests are read behind the first: what one request has at most by Java's default.
const BYTES_MAX: usize = 1 << 20;

impl Connection {
    /// Whether this is a produce request, and another one has begun to arrive.
    pub(super) fn may_begin_run(&self, arrived: &Arrived) -> bool {
        arrived.inbound.header.api == ApiKey::Produce
            && self.upcoming_produce_bytes().is_some_and(|size| size <= BYTES_MAX)
            && self.admit(ApiKey::Produce) == Admission::Served
    }

    /// Answers a produce request and those that have arrived behind it; false if that ends the connection.
    pub(super) async fn answer_run(&mut self, first: Arrived) -> Result<bool, Fault> {
        let Some(frontend) = self
            .acceptor
            .frontend()
            .filter(|frontend| exchange::can_join(frontend, &self.peer, &first.inbound))
        else {
            return Box::pin(self.answer_client(first)).await;
        };
        let mut run = vec![first];
        let behind = self.gather(&frontend, &mut run);
        if !self.answer_together(&frontend, run).await? {
            return Ok(false);
        }
        match behind? {
            Some(alone) => Box::pin(self.answer_client(*alone)).await,
            None => Ok(true),
        }
    }

    /// Adds what has arrived in full, up to a request that can't join, which is given back.
    fn gather(&mut self, frontend: &Frontend, run: &mut Vec<Arrived>) -> Result<Option<Box<Arrived>>, Fault> {
        let mut room = BYTES_MAX;
        while run.len() < REQUESTS_MAX
            && let Some(size) = self.upcoming_produce_bytes().filter(|size| *size <= room)
            && let Some(arrived) = self.produce_at_once()?
        {
            if !exchange::can_join(frontend, &self.peer, &arrived.inbound) {
                return Ok(Some(Box::new(arrived)));
            }
            room -= size;
            run.push(arrived);
        }
        Ok(None)
    }

    /// The size of the next request, if enough of it is read to tell that it is a produce request.
    fn upcoming_produce_bytes(&self) -> Option<usize> {
        let (size, start) = self.frames.upcoming()?;
        start.starts_with(&(ApiKey::Produce as i16).to_be_bytes()).then_some(size)
    }

    /// That request, unless its bytes or its memory would have to be waited for.
    fn produce_at_once(&mut self) -> Result<Option<Arrived>, Fault> {
        loop {
            if !self.takes_share_at_once() {
                return Ok(None);
            }
            if let Some(frame) = self.frames.next_frame()? {
                let share = std::mem::take(&mut self.arriving).share;
                // Only ApiVersions is answered where it is decoded.
                return Ok(api::decode(frame)?.ok().map(|inbound| Arrived { inbound, share }));
            }
            if self.has_share() && matches!(self.read()?, None | Some(0)) {
                return Ok(None);
            }
        }
    }

    async fn answer_together(&mut self, frontend: &Frontend, run: Vec<Arrived>) -> Result<bool, Fault> {
        self.is_client = true;
        let Connection { acceptor, stream, peer, held, .. } = self;
        let (requests, shares): (Vec<_>, Vec<_>) =
            run.into_iter().map(|one| (one.inbound, one.share)).unzip();
        for (answering, share) in exchange::with_producer(frontend, peer, requests).zip(shares) {
            let mut answering = pin!(answering);
            let outcome = match answering.as_mut().now_or_never() {
                Some(outcome) => outcome?,
                None => {
                    let (sent, outcome) = join(flush(acceptor, stream, held), answering).await;
                    sent?;
                    outcome?
                }
            };
            drop(share);
            acceptor.counters.requests.fetch_add(1, Relaxed);
            let is_due = match outcome {
                Outcome::Respond(pieces) => held.push(pieces),
                Outcome::Silence => false,
                Outcome::End => return Ok(false),
            };
            if is_due {
                flush(acceptor, stream, held).await?;
            }
        }
        Ok(true)
    }
}
