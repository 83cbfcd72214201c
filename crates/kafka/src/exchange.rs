//! Turns a request into its response, for both socket and in-process connections.
//!
//! Invariant: the same request bytes get the same response on both.
use crate::acceptor::{Acceptor, Refusal};
use crate::api::produce::Relayed;
use crate::api::{self, Call, HandlerResult, Inbound};
use crate::budget::RequestShare;
use crate::clients::Traffic;
use crate::frontend::Frontend;
use crate::internal_client;
use crate::link::Connections;
use crate::listeners::Listeners;
use crate::meters::Meter;
use crate::quorum;
use crate::quotas::Client;
use crate::software::Software;
use bytes::Bytes;
use coordinators::delivery::ShareConnection;
use ensemble::{Identities, identities_of};
use kafka_wire::{EncodeError, ErrorCode, Piece, Request, RequestHeader, Response};
use security::Subject;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

/// The remote end of a connection.
pub(crate) struct Peer {
    pub(crate) remote: SocketAddr,
    /// The address as Kafka writes it: `/127.0.0.1`.
    pub(crate) host: Arc<str>,
    /// The name of the listener that the client connected to.
    pub(crate) listener: Arc<str>,
    /// Whether the configuration assigns the quorum to that listener.
    pub(crate) is_on_quorum_listener: bool,
    /// Whether the quorum may treat it as a node: it authenticated as one, or the listener has no authentication.
    pub(crate) can_be_node: bool,
    /// Whether it is this cluster's own link, which bypasses ACLs and forwarding.
    pub(crate) is_link: bool,
    /// The authenticated subject.
    pub(crate) subject: Arc<Subject>,
    /// The subject and address as ZooKeeper identities.
    pub(crate) identities: Identities,
    /// Which records may be sent to it as file ranges.
    pub(crate) file_ranges: broker::FileRanges,
    /// The client software that it reported.
    pub(crate) software: Software,
    /// Its counters; `None` for an in-process client.
    pub(crate) traffic: Option<Arc<Traffic>>,
    /// Its share sessions, which close with the connection.
    pub(crate) share_connection: OnceLock<Box<ShareConnection>>,
    /// Since when its Metadata requests have found a broker that serves no partition, or `u64::MAX`. `None` for an in-process
    /// client, which cannot switch to another broker.
    pub(crate) unserved_since_ms: Option<std::sync::atomic::AtomicU64>,
}

impl Peer {
    /// An unauthenticated peer that receives records from memory.
    pub(crate) fn anonymous(remote: SocketAddr, listener: Arc<str>, listeners: &Listeners) -> Peer {
        Peer::proven(remote, listener, listeners, listeners.anonymous())
    }

    /// An authenticated peer that receives records from memory.
    pub(crate) fn proven(
        remote: SocketAddr,
        listener: Arc<str>,
        listeners: &Listeners,
        subject: Arc<Subject>,
    ) -> Peer {
        let host = Arc::from(format!("/{}", remote.ip()));
        let (is_on_quorum_listener, identities) =
            (listeners.is_for_quorum(&listener), identities_of(remote.ip(), &subject));
        let can_be_node = !listeners.authenticates_clients(&listener);
        Peer {
            remote,
            host,
            listener,
            is_on_quorum_listener,
            can_be_node,
            is_link: false,
            subject,
            identities,
            file_ranges: broker::FileRanges::Never,
            traffic: None,
            software: Software::default(),
            share_connection: OnceLock::new(),
            unserved_since_ms: Some(u64::MAX.into()),
        }
    }

    /// A copy for Produce and Fetch handlers that run while the connection reads further requests.
    pub(crate) fn duplicate(&self) -> Peer {
        Peer {
            host: self.host.clone(),
            listener: self.listener.clone(),
            subject: self.subject.clone(),
            identities: self.identities.clone(),
            traffic: self.traffic.clone(),
            software: self.software.clone(),
            share_connection: OnceLock::new(),
            unserved_since_ms: None,
            ..*self
        }
    }

    /// Records the authenticated subject. Nodes are super users by static configuration only, because they vote before the tree
    /// is loaded.
    pub(crate) fn set_subject(&mut self, subject: Subject) {
        self.can_be_node = subject.is_super();
        let is_encrypted = ensemble::is_encrypted(&self.identities);
        self.identities = ensemble::with_transport(identities_of(self.remote.ip(), &subject), is_encrypted);
        self.subject = Arc::new(subject);
    }
}

/// A running handler.
pub(crate) type HandlerFuture<'a> = Pin<Box<dyn Future<Output = HandlerResult> + Send + 'a>>;

/// The outcome of a request.
pub(crate) enum Outcome {
    /// Write these pieces.
    Respond(Vec<Piece>),
    /// Write nothing.
    NoResponse,
    /// Close the connection.
    End,
}

impl Outcome {
    fn of(reply: HandlerResult, peer: &Peer, header: &RequestHeader) -> Result<Outcome, EncodeError> {
        let RequestHeader { api, version, correlation_id, .. } = *header;
        let mut error = ErrorCode::NONE;
        let outcome = match reply {
            HandlerResult::Response(response) => {
                error = response.first_error();
                Outcome::Respond(response.to_pieces(version, correlation_id)?)
            }
            HandlerResult::NoResponse(_) => Outcome::NoResponse,
            HandlerResult::Close(reason) => {
                tracing::debug!(remote = %peer.remote, %api, version, reason, "the connection was closed without a response");
                Outcome::End
            }
        };
        if let Some(traffic) = &peer.traffic {
            traffic.responded(&outcome, error);
        }
        Ok(outcome)
    }
}

/// Handles a client request. Also returns how long to mute the connection if the client exceeded a quota.
pub(crate) async fn with_client(
    frontend: &Frontend,
    peer: &Peer,
    Inbound { header, request }: Inbound,
) -> Result<(Outcome, Duration), EncodeError> {
    // Boxed, because few requests wait.
    let _turn =
        if frontend.budget.delays(&request) { Box::pin(frontend.budget.admit(&request)).await } else { None };
    let (meter, begun_ms) = (Meter::of(&request), frontend.node.world.clock.monotonic_ms());
    Traffic::sample(frontend, peer, &header, &request, begun_ms);
    let is_timed = frontend.quotas.times(&request, || frontend.permissions(peer, header.api));
    let serve = if frontend.node.forwarder.has_link() { api::linked::serve } else { api::serve };
    let mut handler = serve(Call::new(frontend, peer, &header), request);
    let (clock, mut suspended_ms) = (&*frontend.node.world.clock, None);
    let responding = std::future::poll_fn(|context| {
        let polled = handler.as_mut().poll(context);
        if polled.is_pending() {
            suspended_ms.get_or_insert_with(|| clock.monotonic_ms());
        }
        polled
    });
    let (mut response, spent_us) = match is_timed {
        true => frontend.quotas.timed(Box::pin(responding)).await,
        false => (responding.await, 0),
    };
    frontend.meters.record_completion(meter, begun_ms, suspended_ms, clock);
    let pause = match frontend.quotas.are_set() {
        true => {
            let pause = frontend.quotas.settle(
                Client::of(peer, &header),
                &mut response,
                is_timed.then_some(spent_us),
            );
            if let Some(traffic) = peer.traffic.as_ref().filter(|_| !pause.is_zero()) {
                traffic.throttled(frontend, pause);
            }
            pause
        }
        false => Duration::ZERO,
    };
    Ok((Outcome::of(response, peer, &header)?, pause))
}

/// Whether a request can be handled by [`with_producer`]. A client with a quota is excluded, because the quota is checked after
/// each request.
pub(crate) fn can_join(frontend: &Frontend, peer: &Peer, Inbound { header, request }: &Inbound) -> bool {
    matches!(request, Request::Produce(request) if api::produce::can_join(&Call::new(frontend, peer, header), request))
        && !frontend.quotas.limit_producer(Client::of(peer, header))
}

/// Appends the batches of requests that satisfy [`can_join`]. Returns their outcomes, which must be awaited in order.
pub(crate) fn with_producer<'a>(
    frontend: &'a Frontend,
    peer: &'a Peer,
    run: Vec<Inbound>,
) -> impl Iterator<Item = impl Future<Output = Result<Outcome, EncodeError>>> {
    let clock = &*frontend.node.world.clock;
    let begun_ms = clock.monotonic_ms();
    let produce = |Inbound { header, request }| {
        Traffic::sample(frontend, peer, &header, &request, begun_ms);
        let Request::Produce(request) = request else { return None };
        let call = Call::new(frontend, peer, &header);
        Some((header, (call, request)))
    };
    let (headers, requests): (Vec<_>, Vec<_>) = run.into_iter().filter_map(produce).unzip();
    let appended = api::produce::handle_together(frontend, requests.into_iter());
    let appended_ms = clock.monotonic_ms();
    appended.zip(headers).map(move |(responding, header)| async move {
        let response = responding.await;
        frontend.meters.record_completion(Meter::Api(header.api), begun_ms, Some(appended_ms), clock);
        Outcome::of(response, peer, &header)
    })
}

/// Like [`with_producer`] in a cluster with a link. It returns when all requests are complete, because a client that does not
/// read its responses must not delay a switch of the link.
pub(crate) async fn with_linked_producer(
    frontend: &Frontend,
    peer: &Peer,
    run: Vec<Inbound>,
) -> Result<Vec<Outcome>, EncodeError> {
    let (Some(first), mut outcomes) = (run.first(), Vec::new()) else { return Ok(Vec::new()) };
    let clock = &*frontend.node.world.clock;
    let begun_ms = clock.monotonic_ms();
    let requests: Vec<_> = run.iter().map(|it| &it.request).collect();
    let admission = api::linked::admit(&Call::new(frontend, peer, &first.header), &requests).await;
    let Some(relay) = &admission.relay else {
        let appended: Vec<_> = with_producer(frontend, peer, run).collect();
        for outcome in appended {
            outcomes.push(outcome.await?);
        }
        return Ok(outcomes);
    };
    let (mut connections, mut sent) = (Connections::default(), Vec::new());
    for Inbound { header, request } in run {
        Traffic::sample(frontend, peer, &header, &request, begun_ms);
        let Request::Produce(request) = request else { continue };
        let call = Call::new(frontend, peer, &header);
        sent.push((Relayed::send(&call, relay, request, &mut connections).await, call, header));
    }
    for (relayed, call, header) in sent {
        outcomes.push(Outcome::of(relayed.respond(&call, relay).await, peer, &header)?);
        frontend.meters.record_completion(Meter::Api(header.api), begun_ms, Some(begun_ms), clock);
    }
    Ok(outcomes)
}

/// Handles or rejects a request to the ensemble. Its memory share is released as soon as the response is ready.
pub(crate) async fn with_ensemble(
    acceptor: Arc<Acceptor>,
    Inbound { header, request }: Inbound,
    refusal: Option<Refusal>,
    share: Option<RequestShare>,
) -> Result<Vec<Bytes>, EncodeError> {
    let response = match request {
        request if refusal.is_some() => {
            let mut response = acceptor.ensemble.reject_non_peer(request, header.version);
            // Without this error a rejected node would only see that the leader is elsewhere.
            if refusal == Some(Refusal::Unauthorized) {
                match &mut response {
                    Response::Vote(vote) => vote.error_code = ErrorCode::CLUSTER_AUTHORIZATION_FAILED,
                    Response::Fetch(fetch) => fetch.error_code = ErrorCode::CLUSTER_AUTHORIZATION_FAILED,
                    _ => {}
                }
            }
            response
        }
        Request::Envelope(envelope) if internal_client::is_of_internal_client(&envelope) => {
            Box::pin(internal_client::respond(&acceptor, envelope)).await.into()
        }
        request => quorum::respond(&acceptor.ensemble, acceptor.peers.as_ref(), &header, request).await,
    };
    drop(share);
    response.to_frame(header.version, header.correlation_id)
}
