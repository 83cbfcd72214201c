//! Calls to other nodes: addresses, lanes and outcomes.
//!
//! Invariants: the requests of one lane to one address are sent in call order and get their responses in that order, as on any
//! Kafka connection. Lanes don't block each other. Every queue is bounded by a named limit. A call completes exactly once, with a
//! response or an error.
mod connection;
mod dial;
mod fetch_window;
mod lane;
mod login;
mod pipeline;
mod rejection;
mod tcp;

use crate::Address;
use kafka_wire::{Request, Response, Str};
use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

pub use dial::connect;
pub use fetch_window::{FETCH_WINDOW_MAX, RoundTrip};
pub use login::{NodeLogin, TokenSource};
pub use pipeline::Pipeline;
pub use tcp::{BYTES_MAX, CALLS_MAX, IDLE_MAX, RESPONSE_BYTES_MAX, TIMEOUT_MAX, Tcp, TcpOptions};

/// The kind of traffic that a call belongs to. Each lane to an address has its own connection, because Kafka responses are
/// ordered and a delayed fetch would block the requests after it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub enum Lane {
    /// Votes, the beginning and end of epochs, voter changes.
    Quorum,
    /// Fetches of the znode log.
    ZnodeFetch,
    /// Writes, session keep-alives and syncs that are forwarded to the quorum leader.
    Forward,
    /// Fetches of partitions; the number is the fetcher's (`num.replica.fetchers`).
    ReplicaFetch(u16),
    /// Reads and writes of share group state, which wait for replication. Requests that need no mutual ordering use different
    /// numbers.
    ShareState(u8),
    /// Requests from partition leaders to coordinators. There are several lanes, because a response waits for replication.
    Coordinator(u8),
    /// Transaction markers. They have their own lanes, because a coordinator's response may wait for them.
    Markers(u8),
    /// Requests of the schema registry, by kind.
    SchemaRegistry(u8),
    /// Queries about a node's clock and identity. Their timeouts must not close a connection that the quorum uses.
    Probe,
    /// All other inter-broker requests.
    Broker,
    /// Requests to the other cluster of a cluster link. The number identifies a connection in the pool.
    Link(u32),
}

impl Lane {
    /// Whether it may carry pipelined fetches. Each waits at the leader for those before it, so every response restarts the
    /// timeouts of the remaining calls.
    pub fn is_for_fetches(self) -> bool {
        matches!(self, Lane::ZnodeFetch | Lane::ReplicaFetch(_))
    }
}

/// Why a call has no response.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum CallError {
    /// The host refused the connection: no process listens there.
    #[error("{0} refused the connection")]
    Refused(Address),
    /// The peer closed the connection. Whether the request was executed is unknown.
    #[error("{0} closed the connection")]
    Closed(Address),
    /// The connection failed, the response was invalid, or the call timed out. Whether the request was executed is unknown.
    #[error("the request to {to} failed: {reason}")]
    Lost {
        /// The peer's address.
        to: Address,
        /// What happened.
        reason: String,
    },
    /// Too many calls wait in this lane; the request was not sent.
    #[error("too many pending requests to {0}")]
    Busy(Address),
}

/// A call in progress. The request's order in its lane is fixed when [`Transport::call`] returns, before the first poll. Dropping
/// the future does not cancel the request; its response is discarded.
pub type PendingCall = Pin<Box<dyn Future<Output = Result<Response, CallError>> + Send>>;

/// Carries requests to other nodes: over TCP in production, over a simulated network in tests.
pub trait Transport: Send + Sync + 'static {
    /// Sends a request with the API version `version`. `timeout` starts now and is how long a live peer may take to begin its
    /// response; it is the only way to detect an unreachable peer. A response that is still arriving does not time out.
    fn call(
        &self,
        to: &Address,
        lane: Lane,
        version: i16,
        request: Request,
        timeout: Duration,
    ) -> PendingCall;

    /// Like [`Transport::call`], but the request is not sent if an earlier call of the pipeline has failed. The default suits
    /// only a transport that cannot lose a request, or whose users wait for each response.
    ///
    /// A request that is forwarded on behalf of a client has that client's ID, which a transport with client IDs sends instead
    /// of its own.
    fn call_in(
        &self,
        pipeline: &Pipeline,
        _client_id: Option<Str>,
        version: i16,
        request: Request,
        timeout: Duration,
    ) -> PendingCall {
        self.call(pipeline.address(), pipeline.lane(), version, request, timeout)
    }
}

/// Decides before each connection attempt whether an address may be contacted.
pub trait ConnectGuard: std::fmt::Debug + Send + Sync {
    /// If this returns false, the calls fail as if the host had refused the connection.
    fn permits<'a>(&'a self, to: &'a Address) -> Pin<Box<dyn Future<Output = bool> + Send + 'a>>;
}

/// A shared transport.
pub type Peers = Arc<dyn Transport>;
