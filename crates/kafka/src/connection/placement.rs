//! Which runtime serves a connection when the broker has a runtime of its own.
//!
//! The quorum, replication and clients may all share one listener, so the listener alone can't decide. A connection to a listener that takes
//! requests of the quorum starts on the coordination runtime; all others start on the broker's. A connection moves, socket included, when it
//! brings a request for the other side. Nodes use separate connections for the two sides, so a connection normally moves at most once.
//!
//! Invariant: no request that can wait for a partition's file or lock runs on the coordination runtime, and no request of the quorum waits
//! for a thread of the broker's runtime.
use super::{Arrived, Connection};
use crate::acceptor::Acceptor;
use crate::dynamic_tls::ListenerTls;
use crate::limits::Entry;
use crate::{internal_client, quorum};
use kafka_wire::Request;
use net::Stream;
use std::net::SocketAddr;
use std::sync::Arc;
use tokio::runtime::Handle;

/// One of the two runtimes of a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Side {
    Coordination,
    Broker,
}

/// The two runtimes of a node.
pub(crate) struct Runtimes {
    coordination: Handle,
    pub(crate) broker: Handle,
}

impl Runtimes {
    /// The current runtime for coordination, and this one for the broker.
    pub(crate) fn beside_current(broker: Handle) -> Runtimes {
        Runtimes { coordination: Handle::current(), broker }
    }
}

impl Acceptor {
    /// Where a new connection to this listener starts; none if the node has only one runtime.
    pub(crate) fn first_side(&self, listener: &str) -> Option<Side> {
        self.runtimes.as_ref()?;
        Some(if self.carries_quorum(listener) { Side::Coordination } else { Side::Broker })
    }
}

/// Serves a connection until it ends or has moved to a task of the other runtime.
pub(crate) fn run(
    acceptor: Arc<Acceptor>,
    stream: Stream,
    remote: SocketAddr,
    listener: Arc<str>,
    side: Option<Side>,
    entry: Entry,
    provisional_tls: Option<Arc<ListenerTls>>,
) -> impl Future<Output = ()> + Send {
    // Constructed outside the future, which would otherwise reserve space for the arguments.
    drive(Connection::new(acceptor, stream, remote, listener, side, entry, provisional_tls))
}

#[expect(clippy::manual_async_fn, reason = "an async fn would store its argument twice")]
fn drive(mut connection: Option<Connection>) -> impl Future<Output = ()> + Send {
    async move {
        if let Some(connection) = &mut connection {
            connection.run().await;
        }
        if let Some(connection) = connection.take_if(|connection| connection.moving.is_some()) {
            connection.move_to_other_side();
        }
    }
}

impl Connection {
    /// Whether the request belongs on the runtime that does not serve this connection.
    pub(super) fn is_misplaced(&self, arrived: &Arrived) -> bool {
        let Some(side) = self.side else { return false };
        let is_for_broker = match &arrived.inbound.request {
            // These precede any other request, so they do not indicate the kind of connection.
            Request::ApiVersions(_) | Request::SaslHandshake(_) => return false,
            Request::Envelope(envelope) => internal_client::is_of_internal_client(envelope),
            _ => !arrived.is_for_ensemble(),
        };
        match side {
            Side::Coordination => is_for_broker,
            Side::Broker => {
                !is_for_broker
                    && quorum::is_for_nodes(arrived.inbound.header.api)
                    && self.acceptor.accepts_as_node(&self.peer)
            }
        }
    }

    fn move_to_other_side(mut self) {
        let Some(runtimes) = &self.acceptor.runtimes else { return };
        let (side, runtime) = match self.side {
            Some(Side::Broker) => (Side::Coordination, runtimes.coordination.clone()),
            _ => (Side::Broker, runtimes.broker.clone()),
        };
        self.side = Some(side);
        match self.stream.move_to(&runtime) {
            Ok(stream) => drop(runtime.spawn(base::boxed(drive(Some(Connection { stream, ..self }))))),
            Err(error) => {
                tracing::warn!(remote = %self.peer.remote, %error, "cannot move a connection to another thread; closing it");
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The size of the future that a function would return.
    fn future_size<F>(_: impl FnOnce(Option<Connection>) -> F) -> usize {
        size_of::<F>()
    }

    #[test]
    fn an_idle_connection_is_small() {
        let bytes = future_size(drive);
        assert!(bytes <= 2048, "{bytes} bytes");
    }
}
