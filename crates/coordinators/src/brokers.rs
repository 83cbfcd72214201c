//! Requests from a coordinator to other brokers, by node ID.
use broker::PeerBrokers;
use kafka_wire::ErrorCode;
use kafka_wire::{Request, Response};
use net::{Lane, Peers};
use std::sync::Arc;
use std::time::Duration;

/// The maximum number of connections of one kind to a broker. Each returns responses in order, and a response waits for
/// replication.
const LANES: i32 = 8;

/// How long a live broker may take to respond to a request that waits for replication.
const TIMEOUT: Duration = Duration::from_secs(10);
/// How often a waiting request checks that its broker is still registered.
const REGISTRATION_CHECK: Duration = Duration::from_millis(250);

/// The other brokers.
#[derive(Clone)]
pub(crate) struct Brokers {
    peer_brokers: Arc<PeerBrokers>,
    /// None on a standalone node.
    peers: Option<Peers>,
}

impl Brokers {
    pub(crate) fn new(peer_brokers: Arc<PeerBrokers>, peers: Option<Peers>) -> Brokers {
        Brokers { peer_brokers, peers }
    }

    /// Whether `broker` is this node, which is called directly instead of over the network.
    pub(crate) fn is_own(&self, broker: i32) -> bool {
        broker == self.peer_brokers.node_id()
    }

    /// Sends an idempotent request in its latest version. Calls with the same `kind` and `line` stay in order.
    ///
    /// # Errors
    /// `NETWORK_EXCEPTION` if the broker is unreachable at all its addresses, or loses its registration first.
    pub(crate) async fn call(
        &self,
        broker: i32,
        kind: fn(u8) -> Lane,
        line: i32,
        request: Request,
    ) -> Result<Response, ErrorCode> {
        let peers = self.peers.as_ref().ok_or(ErrorCode::NETWORK_EXCEPTION)?;
        let (lane, version) = (kind(line.rem_euclid(LANES) as u8), request.api().versions().max);
        let registration = self.peer_brokers.epoch_of(broker);
        for place in self.peer_brokers.addresses_of(broker) {
            let mut call = peers.call(&place, lane, version, request.clone(), TIMEOUT);
            let result = loop {
                match tokio::time::timeout(REGISTRATION_CHECK, &mut call).await {
                    Ok(result) => break result,
                    Err(_)
                        if registration.is_some() && self.peer_brokers.epoch_of(broker) == registration => {}
                    // Its partitions have new leaders, so the caller can retry at once.
                    Err(_) => return Err(ErrorCode::NETWORK_EXCEPTION),
                }
            };
            match result {
                Ok(response) => return Ok(response),
                Err(error) => {
                    tracing::debug!(broker, api = %request.api(), %error, "a broker did not respond")
                }
            }
        }
        Err(ErrorCode::NETWORK_EXCEPTION)
    }
}
