//! A run is a group of pipelined produce requests. Their batches are appended together, with one write per partition, and wait
//! for replication concurrently. The connection never waits for more requests to extend a run.
//! While followers are distant, a run also takes the requests that arrive during that wait, so that each needs one round trip.
//!
//! Invariants: each request gets the same response as it would alone, as soon as it and all earlier requests are complete.
//! Invalid input after a run closes the connection only after the run's responses are sent.
use super::{Arrived, Connection, Fault, flush};
use crate::acceptor::Stage;
use crate::api;
use crate::exchange::{self, Outcome};
use crate::frontend::Frontend;
use crate::login::Admission;
use futures_util::FutureExt;
use futures_util::future::join;
use kafka_wire::ApiKey;
use std::collections::VecDeque;
use std::pin::pin;
use std::sync::atomic::Ordering::Relaxed;

/// The maximum number of requests in a run. The Java producer has 5 in flight, and librdkafka has 5 per partition.
const REQUESTS_MAX: usize = 64;
/// The maximum number of bytes read after the first request: the Java producer's default maximum request size.
const BYTES_MAX: usize = 1 << 20;
/// The same for one addition to a run that is waiting. It fits a request with a batch of the default maximum size.
const ADDED_BYTES_MAX: usize = 2 << 20;

/// The request or the invalid input that has ended a run.
type Behind = Result<Option<Box<Arrived>>, Fault>;

impl Connection {
    /// Whether this is a produce request, and another one has begun to arrive or may arrive before its commit.
    pub(super) fn may_begin_run(&self, arrived: &Arrived) -> bool {
        arrived.inbound.header.api == ApiKey::Produce
            && (self.upcoming_produce_bytes().is_some_and(|size| size <= BYTES_MAX)
                || self
                    .acceptor
                    .frontend()
                    .is_some_and(|frontend| frontend.node.broker.has_distant_followers()))
            && self.admit(ApiKey::Produce) == Admission::Served
    }

    /// Handles a produce request and those pipelined after it. Returns false if the connection must close.
    pub(super) async fn handle_run(&mut self, first: Arrived) -> Result<bool, Fault> {
        let Some(frontend) = self
            .acceptor
            .frontend()
            .filter(|frontend| exchange::can_join(frontend, &self.peer, &first.inbound))
        else {
            return Box::pin(self.handle_client_request(first)).await;
        };
        let mut run = vec![first];
        let mut behind = self.gather(&frontend, &mut run, BYTES_MAX);
        let stays_open = match frontend.node.forwarder.has_link() {
            true => Box::pin(self.handle_linked(&frontend, run)).await?,
            false if frontend.node.broker.has_distant_followers() => {
                Box::pin(self.handle_growing(&frontend, run, &mut behind)).await?
            }
            false => self.handle_together(&frontend, run).await?,
        };
        if !stays_open {
            return Ok(false);
        }
        match behind? {
            Some(alone) => Box::pin(self.handle_client_request(*alone)).await,
            None => Ok(true),
        }
    }

    /// Adds the fully received requests to the run. Returns the first request that cannot join it.
    fn gather(&mut self, frontend: &Frontend, run: &mut Vec<Arrived>, mut room: usize) -> Behind {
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

    /// The size of the next request, if enough of it has been read to identify it as a produce request.
    fn upcoming_produce_bytes(&self) -> Option<usize> {
        let (size, start) = self.frames.upcoming()?;
        start.starts_with(&(ApiKey::Produce as i16).to_be_bytes()).then_some(size)
    }

    /// The next produce request, unless that requires waiting for input or memory.
    fn produce_at_once(&mut self) -> Result<Option<Arrived>, Fault> {
        loop {
            if !self.takes_share_at_once() {
                return Ok(None);
            }
            if let Some(frame) = self.frames.next_frame()? {
                let share = std::mem::take(&mut self.arriving).share;
                self.count_request(&frame);
                // Only ApiVersions gets its response during decoding.
                return Ok(api::decode(frame)?.ok().map(|inbound| Arrived { inbound, share }));
            }
            if self.has_share() && matches!(self.read()?, None | Some(0)) {
                return Ok(None);
            }
        }
    }

    async fn handle_linked(&mut self, frontend: &Frontend, run: Vec<Arrived>) -> Result<bool, Fault> {
        self.is_client = true;
        self.flush().await?;
        let (requests, shares): (Vec<_>, Vec<_>) =
            run.into_iter().map(|one| (one.inbound, one.share)).unzip();
        let outcomes = exchange::with_linked_producer(frontend, &self.peer, requests).await?;
        drop(shares);
        for outcome in outcomes {
            self.acceptor.counters.requests.fetch_add(1, Relaxed);
            match outcome {
                Outcome::Respond(pieces) => _ = self.held.push(pieces),
                Outcome::NoResponse => {}
                Outcome::End => return Ok(false),
            }
        }
        self.flush().await.map(|()| true)
    }

    /// Handles a run, and adds requests to it for as long as one of them waits for replication.
    async fn handle_growing(
        &mut self,
        frontend: &Frontend,
        mut run: Vec<Arrived>,
        behind: &mut Behind,
    ) -> Result<bool, Fault> {
        self.is_client = true;
        let peer = self.peer.duplicate();
        let (mut waiting, mut is_at_end) = (VecDeque::new(), false);
        loop {
            let has_grown = !run.is_empty();
            if has_grown {
                let (requests, shares): (Vec<_>, Vec<_>) =
                    run.drain(..).map(|one| (one.inbound, one.share)).unzip();
                waiting.extend(exchange::with_producer(frontend, &peer, requests).map(Box::pin).zip(shares));
            }
            let has_room = waiting.len() < REQUESTS_MAX && !is_at_end && matches!(behind, Ok(None));
            let Some((oldest, _)) = waiting.front_mut() else { return Ok(true) };
            let outcome = match oldest.now_or_never() {
                Some(outcome) => Some(outcome),
                None if !self.held.is_empty() => {
                    self.flush().await?;
                    None
                }
                None if has_grown => None,
                None => tokio::select! {
                    biased;
                    outcome = oldest => Some(outcome),
                    ready = self.stream.readable(), if has_room && self.may_extend_run(frontend) && self.awaits_produce_bytes() => {
                        ready?;
                        is_at_end = self.read()? == Some(0);
                        None
                    }
                },
            };
            if let Some(outcome) = outcome {
                waiting.pop_front();
                self.acceptor.counters.requests.fetch_add(1, Relaxed);
                match outcome? {
                    Outcome::Respond(pieces) => {
                        if self.held.push(pieces) {
                            self.flush().await?;
                        }
                    }
                    Outcome::NoResponse => {}
                    Outcome::End => return Ok(false),
                }
            }
            if (1..REQUESTS_MAX).contains(&waiting.len())
                && matches!(behind, Ok(None))
                && self.may_extend_run(frontend)
            {
                *behind = self.gather(frontend, &mut run, ADDED_BYTES_MAX);
            }
        }
    }

    /// Whether the conditions under which a run began still hold.
    fn may_extend_run(&self, frontend: &Frontend) -> bool {
        *self.stages.borrow() < Stage::PeersOnly
            && self.admit(ApiKey::Produce) == Admission::Served
            && !frontend.node.forwarder.has_link()
    }

    /// Whether reading more could complete a request that a run can take.
    fn awaits_produce_bytes(&self) -> bool {
        self.frames.is_empty()
            || self.upcoming_produce_bytes().is_some_and(|size| size <= ADDED_BYTES_MAX) && self.has_share()
    }

    async fn handle_together(&mut self, frontend: &Frontend, run: Vec<Arrived>) -> Result<bool, Fault> {
        self.is_client = true;
        let Connection { acceptor, stream, peer, held, .. } = self;
        let (requests, shares): (Vec<_>, Vec<_>) =
            run.into_iter().map(|one| (one.inbound, one.share)).unzip();
        for (responding, share) in exchange::with_producer(frontend, peer, requests).zip(shares) {
            let mut responding = pin!(responding);
            let outcome = match responding.as_mut().now_or_never() {
                Some(outcome) => outcome?,
                None => {
                    let (sent, outcome) = join(flush(acceptor, stream, held), responding).await;
                    sent?;
                    outcome?
                }
            };
            drop(share);
            acceptor.counters.requests.fetch_add(1, Relaxed);
            let is_due = match outcome {
                Outcome::Respond(pieces) => held.push(pieces),
                Outcome::NoResponse => false,
                Outcome::End => return Ok(false),
            };
            if is_due {
                flush(acceptor, stream, held).await?;
            }
        }
        Ok(true)
    }
}
