//! Warnings about peers that are rejected as nodes, each with its fix. The rejected node logs its own (`net`).
//!
//! Invariant: clients can cause these warnings too, so each kind is logged at most once in [`INTERVAL_MS`].
use crate::exchange::Peer;
use base::{Clock, Mutex};
use kafka_wire::ApiKey;
use std::fmt::Display;
use std::net::SocketAddr;
use std::sync::Arc;

const INTERVAL_MS: u64 = 10_000;

/// When each kind of warning may be logged again.
pub(crate) struct Rejections {
    clock: Arc<dyn Clock>,
    handshake: Mutex<u64>,
    broker: Mutex<u64>,
    quorum: Mutex<u64>,
}

impl Rejections {
    pub(crate) fn new(clock: Arc<dyn Clock>) -> Rejections {
        Rejections { clock, handshake: Mutex::default(), broker: Mutex::default(), quorum: Mutex::default() }
    }

    /// A TLS handshake or an authentication failed on a listener that nodes use.
    pub(crate) fn handshake(&self, remote: SocketAddr, listener: &str, reason: &dyn Display) {
        if self.is_due(&self.handshake) {
            tracing::warn!(
                %remote, listener, %reason,
                "rejected a connection on an inter-node listener; if it came from a node, check that both nodes use the same security \
                 protocol and trust each other's certificates and accounts"
            );
        }
    }

    /// The authorizer denied ClusterAction.
    pub(crate) fn broker_request(&self, peer: &Peer, api: ApiKey) {
        if self.is_due(&self.broker) {
            tracing::warn!(
                remote = %peer.remote, listener = %peer.listener, %api,
                "rejected an inter-broker request; if it came from a node, add {} to super.users on all nodes, or allow it ClusterAction \
                 on the cluster",
                peer.subject.principal()
            );
        }
    }

    /// A request of the quorum came to the right listener with a principal that is not a node's.
    pub(crate) fn quorum_request(&self, peer: &Peer, api: ApiKey) {
        if self.is_due(&self.quorum) {
            tracing::warn!(
                remote = %peer.remote, listener = %peer.listener, %api,
                "rejected a quorum request; if it came from a node, add {} to super.users on all nodes",
                peer.subject.principal()
            );
        }
    }

    /// A peer without credentials sent a request of the quorum to a client listener of a standalone node.
    pub(crate) fn join_request(&self, peer: &Peer, api: ApiKey) {
        if self.is_due(&self.quorum) {
            tracing::warn!(
                remote = %peer.remote, listener = %peer.listener, %api,
                "rejected a quorum request on a client listener of this standalone node; to let nodes join, add a listener for \
                 them and name it in controller.listener.names"
            );
        }
    }

    /// Logs that a node without credentials may not join a standalone ZooKeeper.
    pub(crate) fn first_broker(&self, peer: &Peer, api: ApiKey) {
        if self.is_due(&self.quorum) {
            tracing::warn!(
                remote = %peer.remote, listener = %peer.listener, %api,
                "rejected a node without credentials, because it would receive the znodes that ACLs protect; to let brokers join, \
                 list this node in controller.quorum.voters"
            );
        }
    }

    fn is_due(&self, due_ms: &Mutex<u64>) -> bool {
        let (now_ms, mut due_ms) = (self.clock.monotonic_ms(), due_ms.lock());
        let is_due = now_ms >= *due_ms;
        if is_due {
            *due_ms = now_ms.saturating_add(INTERVAL_MS);
        }
        is_due
    }
}
