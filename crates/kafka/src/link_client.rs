//! The cluster link's client of its own cluster. It works without sockets on a single node, and needs no credentials of its own.
//!
//! Invariants: its requests bypass Kafka ACLs and are never forwarded to the source. They reach other nodes in an Envelope, which
//! is accepted only from nodes.
use crate::acceptor::Acceptor;
use crate::exchange::Peer;
use crate::in_process::InProcessConnection;
use crate::internal_client::without_size;
use base::Mutex;
use bytes::Bytes;
use client::Error;
use client::kafka::{Kafka, Transport};
use controller::link::node_address;
use futures_util::future::BoxFuture;
use kafka_wire::messages::{EnvelopeRequest, EnvelopeResponse};
use kafka_wire::{ErrorCode, Response};
use net::{Address, CallError, Lane};
use std::collections::BTreeSet;
use std::net::Ipv4Addr;
use std::sync::{Arc, Weak};
use std::time::Duration;

/// Marks the link's envelopes. It is not a valid principal.
pub(crate) const PRINCIPAL: &[u8] = b"cluster-link";
/// The timeout for a request to another node.
const TIMEOUT: Duration = Duration::from_secs(30);
/// The maximum number of concurrent requests to one node.
const LANES_MAX: u32 = 64;

/// The node and the lane of each request in flight.
type Lanes = Arc<Mutex<BTreeSet<(i32, u32)>>>;

#[derive(Debug)]
struct LinkTransport {
    /// Weak, because the front end owns the link.
    acceptor: Weak<Acceptor>,
    lanes: Lanes,
}

pub(crate) fn new(acceptor: &Arc<Acceptor>) -> Kafka {
    let transport = LinkTransport { acceptor: Arc::downgrade(acceptor), lanes: Lanes::default() };
    let (host, port) = node_address(acceptor.ensemble.config().node_id);
    Kafka::carried(Address { host, port }, Arc::new(transport))
}

impl Transport for LinkTransport {
    fn carry<'a>(&'a self, to: &'a Address, frame: Bytes) -> BoxFuture<'a, Result<Bytes, Error>> {
        Box::pin(async move {
            self.send(to, frame).await.map_err(|reason| Error::Lost { to: to.clone(), reason })
        })
    }
}

impl LinkTransport {
    async fn send(&self, to: &Address, frame: Bytes) -> Result<Bytes, String> {
        const NOT_SERVING: &str = "this node is not serving Kafka clients";
        let acceptor = self.acceptor.upgrade().ok_or(NOT_SERVING)?;
        let frontend = acceptor.frontend().ok_or(NOT_SERVING)?;
        let view = frontend.node.controller.view();
        let node = view.brokers.values().find(|broker| {
            node_address(broker.id) == (to.host.clone(), to.port)
                || broker.endpoints.iter().any(|it| it.host == to.host && it.port == to.port)
        });
        let node = node.ok_or("the broker is not registered")?.id;
        if node == frontend.node.controller.node_id() {
            return Ok(serve(&acceptor, frame).await.ok_or(NOT_SERVING)?);
        }
        let peers = acceptor.peers.as_ref().ok_or("this node has no peers")?;
        let envelope = EnvelopeRequest {
            request_data: frame,
            request_principal: Some(Bytes::from_static(PRINCIPAL)),
            ..Default::default()
        };
        let mut reason = "the broker has no address".to_owned();
        for address in
            acceptor.ensemble.address_of(node).into_iter().chain(frontend.node.broker.addresses_of(node))
        {
            let lane = (0..LANES_MAX).find(|lane| self.lanes.lock().insert((node, *lane)));
            let (lane, lanes) = (lane.ok_or("too many requests are in flight")?, self.lanes.clone());
            let call = peers.call(&address, Lane::Link(lane), 0, envelope.clone().into(), TIMEOUT);
            // The lane stays reserved if the caller stops waiting, so that no request queues behind a delayed one.
            let call = base::spawn(async move {
                let outcome = call.await;
                lanes.lock().remove(&(node, lane));
                outcome
            });
            match call.await.map_err(|_| NOT_SERVING)? {
                Ok(Response::Envelope(response)) if response.error_code.is_error() => {
                    reason = format!("{address} returned {}", response.error_code);
                }
                Ok(Response::Envelope(response)) => return Ok(response.response_data.unwrap_or_default()),
                Ok(_) => return Err(format!("{address} sent an unexpected response")),
                Err(error @ CallError::Refused(_)) => reason = error.to_string(),
                Err(error) => return Err(error.to_string()),
            }
        }
        Err(reason)
    }
}

/// Handles a request of the link on another node.
pub(crate) async fn respond(acceptor: &Arc<Acceptor>, envelope: EnvelopeRequest) -> EnvelopeResponse {
    let response_data = serve(acceptor, envelope.request_data).await;
    let error_code = if response_data.is_some() { ErrorCode::NONE } else { ErrorCode::BROKER_NOT_AVAILABLE };
    EnvelopeResponse { response_data, error_code }
}

async fn serve(acceptor: &Arc<Acceptor>, frame: Bytes) -> Option<Bytes> {
    let (frontend, config) = (acceptor.frontend()?, acceptor.config());
    let advertised = frontend.node.controller.advertised();
    let listener =
        advertised.iter().find(|it| it.name == config.inter_broker_listener_name).or(advertised.first())?;
    let peer = Peer {
        is_link: true,
        identities: Arc::default(),
        unserved_since_ms: None,
        ..Peer::anonymous((Ipv4Addr::LOCALHOST, 0).into(), listener.name.as_str().into(), &acceptor.listeners)
    };
    let connection = InProcessConnection { acceptor: acceptor.clone(), peer };
    Some(without_size(&connection.pass_client_request(frame).await?))
}
