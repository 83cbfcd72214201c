//! Who receives watch events and the end of a session: a connection of the ZooKeeper door, or the in-process client.
//!
//! Invariant: a subscriber is called under the tree's lock, in the order of the log. It must not block, and must not call back
//! into the ensemble; it puts what it was told into an outbox of its own and wakes whoever empties that.
use security::{Id, Subject};
use std::net::IpAddr;
use std::sync::Arc;
use tree::{AuthId, EventKind, ZnodePath, Zxid};

/// One watch event.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct WatchEvent {
    /// What happened.
    pub kind: EventKind,
    /// The znode that it happened to; for a recursive watch the changed node, not the watched one.
    pub path: ZnodePath,
    /// The transaction that caused it; `None` for the catch-up events of setWatches, whose header carries -1.
    pub zxid: Option<Zxid>,
}

/// Why a session's connection is told to go.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Closed {
    /// The session ended: its closeSession transaction was applied, on request or after its timeout.
    SessionEnded,
    /// The session was attached to another connection (reference 3.19).
    Moved,
    /// The node stops, or lost its place in the ensemble.
    NodeStopping,
}

/// Who a client has proven to be. Every idle connection holds one, so that it is behind a pointer without a length.
pub type Identities = Arc<Vec<AuthId>>;

/// What a client's address proves by itself.
pub fn address_identity(address: IpAddr) -> Identities {
    Arc::new(vec![AuthId::new("ip", &address.to_canonical().to_string())])
}

/// What a client has proven, with its address.
pub fn identities_of(address: IpAddr, subject: &Subject) -> Identities {
    Arc::new(address_identity(address).iter().cloned().chain(proven_identities(subject)).collect())
}

/// What a client has proven, without its address.
pub fn proven_identities(subject: &Subject) -> impl Iterator<Item = AuthId> {
    subject.ids().iter().map(|Id { scheme, id }| AuthId::new(scheme, id))
}

/// A receiver of watch events.
pub trait Subscriber: Send + Sync {
    /// The authenticated ids of the connection, by which deliveries are filtered (READ permission when it fires).
    fn identities(&self) -> Identities;
    /// When the client was last heard of (monotonic milliseconds); must be no more than a look at memory. Whoever doesn't note that
    /// says so by [`crate::Session::touch`].
    fn heard_ms(&self) -> u64 {
        0
    }
    /// Whether its client is still served. Once the outcome of a write is lost, nothing that was sent behind it may take effect.
    fn is_served(&self) -> bool {
        true
    }
    /// A watch fired.
    fn event(&self, event: &WatchEvent);
    /// The session is gone or elsewhere; nothing follows.
    fn closed(&self, reason: Closed);
}

/// Somebody who has got answers, in an outbox of his own, and is told of it once the ensemble's locks are free.
pub trait Recipient: Send + Sync {
    /// Leaves the answers to a task of the recipient.
    fn wake(&self);
    /// Sends the answers at once if that is possible without waiting; else like [`Recipient::wake`].
    fn deliver(&self);
}
