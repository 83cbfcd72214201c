//! Serves the requests of another node concurrently: those to the ensemble, or the pipelined fetches of a follower.
//!
//! Invariants: handlers start in request order, and responses are sent in that order. Requests are read even while the socket accepts
//! no more responses, because fetches carry acknowledgements, unless the memory budget is exhausted.
use super::{Arrived, Connection, Fault, in_memory, send_at_once};
use crate::acceptor::Refusal;
use crate::exchange::{self, Outcome};
use crate::login::{Admission, LoginFault};
use crate::outgoing::{Outgoing, WRITE_SLICES};
use futures_util::future::BoxFuture;
use futures_util::stream::FuturesOrdered;
use futures_util::{FutureExt, StreamExt};
use kafka_wire::{ApiKey, EncodeError, Piece, Request, RequestHeader};
use security::authorizer::AclOperation;
use std::collections::VecDeque;
use std::sync::atomic::Ordering::Relaxed;

/// The maximum number of ensemble requests whose responses are not sent. A group of forwarded writes is never larger.
const ENSEMBLE_REQUESTS_MAX: usize = 1024;
/// The same for fetches of partitions: a window, and the plain fetches that end it.
const FETCHES_MAX: usize = net::FETCH_WINDOW_MAX + 8;

type Responding<'a> = BoxFuture<'a, Result<Vec<Piece>, EncodeError>>;

/// The next event while requests are in flight.
enum Step {
    Responded(Result<Vec<Piece>, EncodeError>),
    Arrived(Option<Box<Arrived>>),
    Readable,
    Writable,
}

impl Arrived {
    fn is_pipelined_fetch(&self) -> bool {
        matches!(&self.inbound.request, Request::Fetch(fetch) if fetch.pipelined.sequence > 0)
    }
}

impl Connection {
    /// Whether a request is served by [`Connection::serve_pipelined`].
    pub(super) fn starts_pipeline(&self, arrived: &Arrived) -> bool {
        arrived.is_for_ensemble() || arrived.is_pipelined_fetch() && self.is_follower_fetch(arrived)
    }

    fn is_follower_fetch(&self, arrived: &Arrived) -> bool {
        matches!(&arrived.inbound.request, Request::Fetch(fetch) if fetch.replica_state.replica_id >= 0)
            && !arrived.is_for_ensemble()
            && self.admit(ApiKey::Fetch) == Admission::Served
            && self.acceptor.frontend().is_some_and(|frontend| {
                frontend.permissions(&self.peer, ApiKey::Fetch).on_cluster(AclOperation::ClusterAction)
            })
    }

    /// Serves requests like `first` until none is in flight. If another kind of request arrives in between, it is returned.
    pub(super) async fn serve_pipelined(&mut self, first: Arrived) -> Result<Option<Box<Arrived>>, Fault> {
        self.flush().await?;
        if first.is_for_ensemble() {
            if self.admit_to_ensemble(first.inbound.header.api) == Admission::Expired {
                return Err(LoginFault::Expired.into());
            }
            let accepts = |connection: &Connection, arrived: &Arrived| {
                arrived.is_for_ensemble()
                    && !connection.is_misplaced(arrived)
                    && connection.admit_to_ensemble(arrived.inbound.header.api) == Admission::Served
            };
            return self
                .serve_concurrently(first, ENSEMBLE_REQUESTS_MAX, accepts, &Connection::start_in_ensemble)
                .await;
        }
        let Some(frontend) = self.acceptor.frontend() else { return Ok(Some(Box::new(first))) };
        self.is_client = true;
        let (frontend, peer) = (&*frontend, &self.peer.duplicate());
        let start = move |_: &mut Connection, Arrived { inbound, share }: Arrived| {
            async move {
                let (outcome, _) = exchange::with_client(frontend, peer, inbound).await?;
                drop(share);
                // Every fetch has a response.
                Ok(if let Outcome::Respond(pieces) = outcome { pieces } else { Vec::new() })
            }
            .boxed()
        };
        self.grow_send_buffer();
        self.serve_concurrently(first, FETCHES_MAX, Connection::is_follower_fetch, &start).await
    }

    fn start_in_ensemble(&mut self, arrived: Arrived) -> Responding<'static> {
        let refusal = self.check_ensemble_request(&arrived.inbound.header);
        if refusal.is_none() && arrived.is_pipelined_fetch() {
            self.grow_send_buffer();
        }
        let responding =
            exchange::with_ensemble(self.acceptor.clone(), arrived.inbound, refusal, arrived.share);
        Box::pin(responding.map(|chunks| chunks.map(in_memory)))
    }

    async fn serve_concurrently<'a>(
        &mut self,
        first: Arrived,
        requests_max: usize,
        accepts: fn(&Connection, &Arrived) -> bool,
        start: &(dyn Fn(&mut Connection, Arrived) -> Responding<'a> + Sync),
    ) -> Result<Option<Box<Arrived>>, Fault> {
        let acceptor = self.acceptor.clone();
        let (mut in_flight, mut unsent, mut next) = (FuturesOrdered::new(), VecDeque::new(), None);
        let mut backlog = acceptor.budget.backlog(true);
        in_flight.push_back(start(self, first));
        loop {
            while let Some(outgoing) = unsent.front_mut()
                && send_at_once(outgoing, &self.stream)?
            {
                unsent.pop_front();
                backlog.note_progress();
            }
            backlog.set(Outgoing::memory_of(&unsent, &self.stream));
            let pending = in_flight.len() + unsent.len();
            self.has_pipelined_requests = pending > 0;
            if pending == 0 {
                return Ok(next);
            }
            let reads_on = next.is_none()
                && pending < requests_max
                && (unsent.is_empty() || !acceptor.budget.is_exhausted());
            let step = tokio::select! {
                biased;
                reason = backlog.closed() => return Err(reason.into()),
                Some(response) = in_flight.next() => Step::Responded(response),
                step = self.next_socket_step(reads_on, !unsent.is_empty()) => step?,
            };
            match step {
                Step::Responded(response) => {
                    let (mut pieces, mut count) = (response?, 1);
                    // Send other completed responses in the same write.
                    while pieces.len() < WRITE_SLICES
                        && let Some(Some(response)) = in_flight.next().now_or_never()
                    {
                        pieces.extend(response?);
                        count += 1;
                    }
                    unsent.push_back(Outgoing::new(pieces));
                    acceptor.counters.requests.fetch_add(count, Relaxed);
                }
                Step::Arrived(Some(arrived)) if accepts(self, &arrived) => {
                    in_flight.push_back(start(self, *arrived))
                }
                Step::Arrived(Some(arrived)) => next = Some(arrived),
                // The peer disconnected or the node is stopping, so pending responses are dropped.
                Step::Arrived(None) => return Ok(None),
                Step::Readable => {}
                Step::Writable => backlog.note_progress(),
            }
        }
    }

    /// Waits for a request if it `reads`, and for space in the send buffer if it `writes`. Cancellation safe.
    async fn next_socket_step(&mut self, reads: bool, writes: bool) -> Result<Step, Fault> {
        if !writes {
            return if reads {
                Ok(Step::Arrived(self.next_request().await?.map(Box::new)))
            } else {
                std::future::pending().await
            };
        }
        if reads && let Some(arrived) = self.next_request().now_or_never() {
            return Ok(Step::Arrived(arrived?.map(Box::new)));
        }
        let step = tokio::select! {
            ready = tokio::time::timeout(self.idle_time_limit(), self.stream.writable()) => ready.map_err(|_| Fault::Idle)?.map(|()| Step::Writable)?,
            ready = self.stream.readable(), if reads && self.has_share() => ready.map(|()| Step::Readable)?,
        };
        // A socket that is always ready must not keep other tasks from running.
        tokio::task::yield_now().await;
        Ok(step)
    }

    /// Lifts the default limit on the send buffer, which would allow a distant follower only that much per round trip.
    fn grow_send_buffer(&mut self) {
        if !std::mem::replace(&mut self.is_distant_follower, true)
            && self.acceptor.config().file_value("socket.send.buffer.bytes").is_none()
            && let Err(error) = self.stream.grow_send_buffer()
        {
            tracing::warn!(remote = %self.peer.remote, %error, "cannot enlarge the send buffer for a follower");
        }
    }

    /// Why this ensemble request from the peer is rejected, if it is.
    fn check_ensemble_request(&mut self, header: &RequestHeader) -> Option<Refusal> {
        let (api, refusal) = (header.api, self.acceptor.refusal_of(&self.peer, header));
        if refusal == Some(Refusal::WrongListener) && !std::mem::replace(&mut self.is_rejected_peer, true) {
            let exchange::Peer { remote, listener, subject, .. } = &self.peer;
            tracing::info!(%remote, user = %subject.principal(), %listener, %api, "rejected an inter-node request on a client listener");
        }
        refusal
    }
}
