//! Receivers of watch events and session close notifications: connections of the ZooKeeper front end, and the in-process client.
//!
//! Invariant: a subscriber is called under the tree lock, in log order. It must not block or call back into the ensemble. It puts
//! the notification into its own outbox and wakes the task that drains it.
//! Tested in `crates/zookeeper/tests/it/watches.rs`.
use security::{Id, Subject};
use std::net::IpAddr;
use std::sync::Arc;
use tree::{AuthId, EventKind, ZnodePath, Zxid};

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct WatchEvent {
    /// What happened.
    pub kind: EventKind,
    /// The affected znode. For a recursive watch this is the changed znode, not the watched one.
    pub path: ZnodePath,
    /// The transaction that caused it; `None` for the catch-up events of setWatches, whose header carries -1.
    pub zxid: Option<Zxid>,
}

/// Why a session's connection must close.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Closed {
    /// The session ended: its closeSession transaction was applied, on request or after its timeout.
    SessionEnded,
    /// The session was attached to another connection (docs/compatibility/zookeeper.md, 3.19).
    Moved,
    /// The node is stopping, or lost contact with the ensemble.
    NodeStopping,
}

/// A client's authenticated identities. Every idle connection holds them, so this is a thin pointer.
pub type Identities = Arc<Vec<AuthId>>;

/// The identity implied by a client's IP address.
pub fn address_identity(address: IpAddr) -> Identities {
    Arc::new(vec![AuthId::new("ip", &address.to_canonical().to_string())])
}

/// A client's authenticated identities, including its address.
pub fn identities_of(address: IpAddr, subject: &Subject) -> Identities {
    Arc::new(address_identity(address).iter().cloned().chain(proven_identities(subject)).collect())
}

/// A client's authenticated identities, without its address.
pub fn proven_identities(subject: &Subject) -> impl Iterator<Item = AuthId> {
    subject.ids().iter().map(|Id { scheme, id }| AuthId::new(scheme, id))
}

/// A receiver of watch events.
pub trait Subscriber: Send + Sync {
    /// The connection's authenticated identities. An event is delivered only if they have READ permission when it fires.
    fn identities(&self) -> Identities;
    /// The time of the client's last activity, in monotonic milliseconds. Must be a plain memory read. An implementation that
    /// does not track it calls [`crate::Session::touch`] instead.
    fn last_contact_ms(&self) -> u64 {
        0
    }
    /// Whether its client is still served. Once the outcome of a write is lost, no later request may take effect.
    fn is_served(&self) -> bool {
        true
    }
    /// A watch fired.
    fn event(&self, event: &WatchEvent);
    /// The session ended or moved. No further calls follow.
    fn closed(&self, reason: Closed);
}

/// A receiver with responses in its outbox, which is notified after the ensemble's locks are released.
pub trait Recipient: Send + Sync {
    /// Wakes the recipient's task to send the responses.
    fn wake(&self);
    /// Sends the responses immediately if that does not block. Otherwise it acts like [`Recipient::wake`].
    fn deliver(&self);
}
