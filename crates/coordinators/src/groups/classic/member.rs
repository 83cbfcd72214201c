//! A member of a classic group: its identity, protocols and pending requests.
//!
//! Invariant: a member has at most one pending JoinGroup and one pending SyncGroup. A request gets its
//! response before it is replaced.
//! Tested in `crates/coordinators/src/groups/classic/tests.rs`.
use bytes::Bytes;
use std::sync::Arc;

/// Identifies a request that awaits its reply. The caller maps it to the waiting connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Ticket(pub(crate) u64);

/// One assignment strategy that a member supports, with its metadata (for consumers: the subscription).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Protocol {
    /// The strategy's name, such as `range`.
    pub name: Arc<str>,
    /// The member's metadata for this strategy, passed to the leader and opaque to the coordinator.
    pub metadata: Bytes,
}

impl Protocol {
    /// Creates a strategy, copying the metadata out of the request frame.
    pub fn new(name: &str, metadata: &[u8]) -> Protocol {
        Protocol { name: Arc::from(name), metadata: Bytes::copy_from_slice(metadata) }
    }
}

/// The state that the coordinator keeps of one member.
#[derive(Clone, Debug)]
pub(crate) struct Member {
    pub(crate) id: Arc<str>,
    /// Set for static members (KIP-345).
    pub(crate) instance_id: Option<Arc<str>>,
    pub(crate) client_id: Arc<str>,
    pub(crate) client_host: Arc<str>,
    /// How long the group waits for this member to rejoin, in milliseconds.
    pub(crate) rebalance_timeout_ms: i32,
    /// The session timeout, in milliseconds.
    pub(crate) session_timeout_ms: i32,
    /// In the order of the member's preference.
    pub(crate) protocols: Vec<Protocol>,
    pub(crate) assignment: Bytes,
    /// The JoinGroup request that is parked until the rebalance completes.
    pub(crate) awaiting_join: Option<Ticket>,
    /// The SyncGroup request that is parked until the leader's assignment is stored.
    pub(crate) awaiting_sync: Option<Ticket>,
    /// Whether it has joined but not yet completed a rebalance.
    pub(crate) is_new: bool,
    /// When its session expires (monotonic milliseconds); none while a parked request keeps it alive.
    pub(crate) expires_at: Option<u64>,
}

impl Member {
    /// The member's metadata under a strategy; empty if it does not support it.
    pub(crate) fn metadata(&self, protocol: &str) -> Bytes {
        self.protocols
            .iter()
            .find(|own| &*own.name == protocol)
            .map(|own| own.metadata.clone())
            .unwrap_or_default()
    }

    /// Whether it needs no heartbeat: it has a parked request and has completed a rebalance.
    pub(crate) fn is_heartbeat_exempt(&self) -> bool {
        !self.is_new && (self.awaiting_join.is_some() || self.awaiting_sync.is_some())
    }

    /// The first of its strategies that all members support.
    pub(crate) fn vote(&self, is_supported_by_all: impl Fn(&str) -> bool) -> Option<&Arc<str>> {
        self.protocols.iter().map(|protocol| &protocol.name).find(|name| is_supported_by_all(name))
    }
}
