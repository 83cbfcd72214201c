//! Requests from a coordinator to other brokers, by node ID.
use broker::PeerBrokers;
use kafka_wire::ErrorCode;
use kafka_wire::{Request, Response};
use net::{Lane, Peers};
use std::sync::Arc;
use std::time::Duration;

/// How many connections of one kind lead to a broker at most. Each answers in order, and an answer waits for replicas.
const LANES: i32 = 8;

/// How long a broker that lives may take for an answer that waits for its replicas.
const TIMEOUT: Duration = Duration::from_secs(10);
/// How often a waiting request checks that its broker is still registered.
const REGISTRATION_CHECK: Duration = Duration::from_millis(250);

/// The other brokers.
#[derive(Clone)]
pub(crate) struct Brokers {
    peer_brokers: Arc<PeerBrokers>,
    /// None for a node that is alone.
    peers: Option<Peers>,
}

impl Brokers {
    pub(crate) fn new(peer_brokers: Arc<PeerBrokers>, peers: Option<Peers>) -> Brokers {
        Brokers { peer_brokers, peers }
    }

    /// Whether a number is this node's, which is asked without a call.
    pub(crate) fn is_own(&self, broker: i32) -> bool {
        broker == self.peer_brokers.node_id()
    }

    /// Sends a request that may be executed twice, in its newest version. Calls with the same `kind` of lane and the same `line` keep their order.
    ///
    /// # Errors
    /// `NETWORK_EXCEPTION` if the broker answers at none of its places, or loses its registration first.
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
        for place in self.peer_brokers.places_of(broker) {
            let mut call = peers.call(&place, lane, version, request.clone(), TIMEOUT);
            let result = loop {
                match tokio::time::timeout(REGISTRATION_CHECK, &mut call).await {
                    Ok(result) => break result,
                    Err(_)
                        if registration.is_some() && self.peer_brokers.epoch_of(broker) == registration => {}
                    // Its partitions have new leaders, which the caller can ask at once.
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
