//! A way through the door without a socket, for a simulator: frames in, frames out, the same code in between.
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

/// The way in. It leads to the same node as the door's ports do, and is open and closed with them.
#[derive(Clone)]
pub struct InProcess {
    acceptor: Arc<Acceptor>,
}

/// A connection without a socket. Whoever has it keeps the rules of one: a client sends a request once the one before it is answered and the time is
/// over that quotas let it wait, and a node hands in its requests in their order and takes the responses in that order.
pub struct InProcessConnection {
    pub(crate) acceptor: Arc<Acceptor>,
    pub(crate) peer: Peer,
}

impl InProcess {
    pub(crate) fn new(acceptor: Arc<Acceptor>) -> InProcess {
        InProcess { acceptor }
    }

    /// Connects somebody at `remote` to the listener of this name.
    pub fn connect(&self, remote: SocketAddr, listener: &str) -> InProcessConnection {
        let peer = Peer::anonymous(remote, Arc::from(listener), &self.acceptor.listeners);
        InProcessConnection { acceptor: self.acceptor.clone(), peer }
    }

    /// The same for somebody who has proven who he is.
    pub fn connect_as(&self, subject: Subject, remote: SocketAddr, listener: &str) -> InProcessConnection {
        let mut connection = self.connect(remote, listener);
        connection.peer.identities = identities_of(remote.ip(), &subject);
        connection.peer.subject = Arc::new(subject);
        connection
    }
}

impl InProcessConnection {
    /// Has a request frame (without its size) answered: with the pieces of a response frame (its size in front), which are none if the
    /// request wants no response; `None` if the connection ends in place of an answer, as a socket would be closed.
    pub async fn call(&self, frame: Bytes) -> Option<Vec<Bytes>> {
        if self.acceptor.logins.at(&self.peer.listener).is_some() {
            tracing::info!(listener = %self.peer.listener, "SASL is not supported on in-process connections");
            return None;
        }
        self.pass(frame).await
    }

    /// The same for somebody who has logged in already, if he had to.
    pub(crate) async fn pass(&self, frame: Bytes) -> Option<Vec<Bytes>> {
        let inbound = match api::decode(frame) {
            Ok(Ok(inbound)) => inbound,
            Ok(Err(response)) => return Some(response),
            Err(error) => {
                tracing::info!(remote = %self.peer.remote, %error, "closing a Kafka client connection");
                return None;
            }
        };
        let is_for_ensemble = quorum::answers(&inbound.request, inbound.header.version);
        let end = if is_for_ensemble { Stage::Closing } else { Stage::PeersOnly };
        let mut stages = self.acceptor.stages();
        let outcome = tokio::select! {
            biased;
            _ = stages.wait_for(|stage| *stage >= end) => return None,
            outcome = self.answer(inbound, is_for_ensemble) => outcome,
        };
        self.acceptor.counters.requests.fetch_add(1, Relaxed);
        outcome
    }

    /// The same for a request that is not for the ensemble, whatever it looks like.
    pub(crate) async fn pass_as_client(&self, frame: Bytes) -> Option<Vec<Bytes>> {
        let inbound = api::decode(frame).ok()?.ok()?;
        let frontend = self.acceptor.frontend()?;
        self.answer_client(&frontend, inbound).await.ok()?
    }

    /// The pieces of the response, which lie in memory, as for everybody who takes no files.
    async fn answer_client(
        &self,
        frontend: &Frontend,
        inbound: Inbound,
    ) -> Result<Option<Vec<Bytes>>, EncodeError> {
        match exchange::with_client(frontend, &self.peer, inbound).await?.0 {
            Outcome::Respond(pieces) => {
                pieces.into_iter().map(Piece::into_memory).collect::<Result<_, _>>().map(Some)
            }
            Outcome::Silence => Ok(Some(Vec::new())),
            Outcome::End => Ok(None),
        }
    }

    async fn answer(&self, inbound: Inbound, is_for_ensemble: bool) -> Option<Vec<Bytes>> {
        let api = inbound.header.api;
        let answered = if is_for_ensemble {
            let refusal = self.acceptor.refusal_of(&self.peer, &inbound.header);
            exchange::with_ensemble(self.acceptor.clone(), inbound, refusal, None).await.map(Some)
        } else {
            let frontend = self.acceptor.served().await;
            self.answer_client(&frontend, inbound).await
        };
        answered.unwrap_or_else(|error| {
            tracing::error!(%api, %error, "a response cannot be written; the connection is closed");
            None
        })
    }
}
