//! In-process connections for the simulator. They exchange frames without a socket and run the same code.
use crate::acceptor::{Acceptor, Stage};
use crate::api::{self, Inbound};
use crate::exchange::{self, Outcome, Peer};
use crate::frontend::Frontend;
use crate::quorum;
use bytes::Bytes;
use ensemble::identities_of;
use kafka_wire::{EncodeError, Piece};
use security::Subject;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

/// Creates in-process connections. They reach the same node as the listeners, and open and close with them.
#[derive(Clone)]
pub struct InProcess {
    acceptor: Arc<Acceptor>,
}

/// A connection without a socket. The caller must follow the rules of a real connection: a client sends a request only after the
/// previous response and its throttle time, and a node submits requests and consumes responses in order.
pub struct InProcessConnection {
    pub(crate) acceptor: Arc<Acceptor>,
    pub(crate) peer: Peer,
}

impl InProcess {
    pub(crate) fn new(acceptor: Arc<Acceptor>) -> InProcess {
        InProcess { acceptor }
    }

    /// The schema registry, once the node serves clients.
    pub fn registry(&self) -> Option<Arc<registry::Registry>> {
        Some(self.acceptor.frontend()?.node.registry.clone())
    }

    /// Connects an anonymous client at `remote` to the named listener.
    pub fn connect(&self, remote: SocketAddr, listener: &str) -> InProcessConnection {
        let peer = Peer::anonymous(remote, Arc::from(listener), &self.acceptor.listeners);
        InProcessConnection { acceptor: self.acceptor.clone(), peer }
    }

    /// Like `connect`, for an authenticated client.
    pub fn connect_as(&self, subject: Subject, remote: SocketAddr, listener: &str) -> InProcessConnection {
        let mut connection = self.connect(remote, listener);
        connection.peer.identities = identities_of(remote.ip(), &subject);
        connection.peer.subject = Arc::new(subject);
        connection
    }
}

impl InProcessConnection {
    /// Handles a request frame without its size prefix. Returns the pieces of the size-prefixed response frame, which are empty
    /// if the request has no response, or `None` if a socket connection would be closed.
    pub async fn call(&self, frame: Bytes) -> Option<Vec<Bytes>> {
        if self.acceptor.logins.at(&self.peer.listener).is_some() {
            tracing::info!(listener = %self.peer.listener, "SASL is not supported on in-process connections");
            return None;
        }
        self.pass(frame).await
    }

    /// Like `call`, for a client that has already authenticated if that is required.
    pub(crate) async fn pass(&self, frame: Bytes) -> Option<Vec<Bytes>> {
        let inbound = match api::decode(frame) {
            Ok(Ok(inbound)) => inbound,
            Ok(Err(response)) => return Some(response),
            Err(error) => {
                tracing::info!(remote = %self.peer.remote, %error, "closing a Kafka client connection");
                return None;
            }
        };
        let is_for_ensemble = quorum::handles(&inbound.request, inbound.header.version);
        let end = if is_for_ensemble { Stage::Closing } else { Stage::PeersOnly };
        let mut stages = self.acceptor.stages();
        let outcome = tokio::select! {
            biased;
            _ = stages.wait_for(|stage| *stage >= end) => return None,
            outcome = self.respond(inbound, is_for_ensemble) => outcome,
        };
        self.acceptor.counters.requests.fetch_add(1, Relaxed);
        outcome
    }

    /// Like `pass`, but always treats the frame as a client request, never as one for the ensemble.
    pub(crate) async fn pass_client_request(&self, frame: Bytes) -> Option<Vec<Bytes>> {
        let inbound = api::decode(frame).ok()?.ok()?;
        let frontend = self.acceptor.frontend()?;
        self.handle_client_request(&frontend, inbound).await.ok()?
    }

    /// Returns the pieces of the response. All are in memory, because this peer does not accept file ranges.
    async fn handle_client_request(
        &self,
        frontend: &Frontend,
        inbound: Inbound,
    ) -> Result<Option<Vec<Bytes>>, EncodeError> {
        match exchange::with_client(frontend, &self.peer, inbound).await?.0 {
            Outcome::Respond(pieces) => {
                pieces.into_iter().map(Piece::into_memory).collect::<Result<_, _>>().map(Some)
            }
            Outcome::NoResponse => Ok(Some(Vec::new())),
            Outcome::End => Ok(None),
        }
    }

    async fn respond(&self, inbound: Inbound, is_for_ensemble: bool) -> Option<Vec<Bytes>> {
        let api = inbound.header.api;
        let result = if is_for_ensemble {
            let refusal = self.acceptor.refusal_of(&self.peer, &inbound.header);
            exchange::with_ensemble(self.acceptor.clone(), inbound, refusal, None).await.map(Some)
        } else {
            let frontend = self.acceptor.served().await;
            self.handle_client_request(&frontend, inbound).await
        };
        result.unwrap_or_else(|error| {
            tracing::error!(%api, %error, "a response cannot be written; the connection is closed");
            None
        })
    }
}
