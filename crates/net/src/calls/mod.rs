//! Calls to other nodes: who is called, in which lane, and how a call ends.
//!
//! Invariants: calls of one lane to one address are written in the order in which they were made and answered in that order, as on any Kafka
//! connection; lanes don't wait for each other; whatever waits is bounded by a named limit; a call ends exactly once, with a response or with a
//! reason.
mod connection;
mod dial;
mod lane;
mod login;
mod rejection;
mod tcp;

use crate::Address;
use kafka_wire::{Request, Response};
use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

pub use dial::connect;
pub use login::NodeLogin;
pub use tcp::{BYTES_MAX, CALLS_MAX, IDLE_MAX, RESPONSE_BYTES_MAX, TIMEOUT_MAX, Tcp, TcpOptions};

/// Which traffic a call belongs to. Each lane to an address has a connection of its own, because a Kafka connection
/// answers in order and a parked fetch would hold up whatever is behind it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub enum Lane {
    /// Votes, the begin and end of epochs, changes of the voters.
    Quorum,
    /// Fetches of the znode log.
    ZnodeFetch,
    /// Writes, session keep-alives and syncs on their way to the quorum's leader.
    Forward,
    /// Fetches of partitions; the number is the fetcher's (`num.replica.fetchers`).
    ReplicaFetch(u16),
    /// Reads and writes of the state of share groups, which wait for their replicas; the number tells apart those that need no order.
    ShareState(u8),
    /// What partitions ask their coordinators. An answer waits for replicas, so there are several.
    Coordinator(u8),
    /// Markers of transactions. They have lanes of their own, because a coordinator's answer may wait for them.
    Markers(u8),
    /// Requests of the schema registry, by kind.
    SchemaRegistry(u8),
    /// Queries about a node's clock and identity. Their timeouts must not close a connection that the quorum uses.
    Probe,
    /// Whatever else brokers ask each other.
    Broker,
}

/// Why a call has no response.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum CallError {
    /// The host refused the connection: no process listens there.
    #[error("{0} refused the connection")]
    Refused(Address),
    /// The other side closed the connection. Whether the request was executed is unknown.
    #[error("{0} closed the connection")]
    Closed(Address),
    /// The connection failed, the answer was no answer, or nothing came in time. Whether the request was executed is unknown.
    #[error("the request to {to} failed: {reason}")]
    Lost {
        /// Who was called.
        to: Address,
        /// What happened.
        reason: String,
    },
    /// Too many calls wait in this lane; the request was not sent.
    #[error("too many pending requests to {0}")]
    Busy(Address),
}

/// A call under way. The request is in its lane's order as soon as [`Transport::call`] has returned, before the first poll;
/// dropping the future leaves the request sent and its response unread.
pub type PendingCall = Pin<Box<dyn Future<Output = Result<Response, CallError>> + Send>>;

/// Carries requests to other nodes: over TCP in production, over a simulated network in tests.
pub trait Transport: Send + Sync + 'static {
    /// Sends a request. `version` is that of its API. `timeout` counts from now and is how long a peer that lives may need to begin its answer:
    /// nothing else tells a peer that is cut off. An answer that is arriving is waited for.
    fn call(
        &self,
        to: &Address,
        lane: Lane,
        version: i16,
        request: Request,
        timeout: Duration,
    ) -> PendingCall;
}

/// A shared transport.
pub type Peers = Arc<dyn Transport>;
