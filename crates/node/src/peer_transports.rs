//! The transports to other nodes: one to the quorum listener and one to the inter-broker listener, each with
//! its own TLS and SASL settings.
//!
//! Invariant: a password is sent only if this node's own listener of that kind requires one.
use crate::ports::Network;
use crate::rolling::ApacheGuard;
use crate::settings::{Settings, quorum_listener};
use base::World;
use controller::config::SecurityProtocol;
use kafka::InterNode;
use kafka_wire::Request;
use net::{Address, Lane, Peers, PendingCall, Tcp, TcpOptions, Transport};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::runtime::Handle;

/// The clients for requests to other nodes.
#[derive(Clone)]
pub(crate) struct PeerTransports {
    /// For the addresses that the quorum knows.
    pub(crate) to_quorum: Peers,
    /// For brokers, at their configured server entries or their advertised addresses.
    pub(crate) to_brokers: Peers,
    /// Keeps both away from Apache ZooKeeper during a migration.
    pub(crate) guard: Arc<ApacheGuard>,
}

impl PeerTransports {
    /// The transports of a node; `None` on a simulated network without peers.
    pub(crate) fn new(
        world: &World,
        network: &Network,
        settings: &Settings,
        inter_node: &InterNode,
        broker_runtime: &Handle,
    ) -> Option<PeerTransports> {
        let Network::Carried(carrier) = network else {
            let guard = Arc::new(crate::rolling::guard(&*world.disk, settings));
            return Some(PeerTransports::by_sockets(settings, inter_node, broker_runtime, guard));
        };
        let peers = carrier.clone()?;
        Some(PeerTransports { to_quorum: peers.clone(), to_brokers: peers, guard: Arc::default() })
    }

    /// Ways over sockets. The quorum's connections run on the current runtime, those between brokers on `broker_runtime`.
    fn by_sockets(
        settings: &Settings,
        inter_node: &InterNode,
        broker_runtime: &Handle,
        guard: Arc<ApacheGuard>,
    ) -> PeerTransports {
        let broker = &settings.broker;
        let way = |listener: &str, runtime: &Handle| -> Peers {
            let listener = inter_node.listener(listener);
            let options = TcpOptions {
                login: listener.and_then(|it| it.login.clone()),
                tls: listener.and_then(|it| it.tls.clone()),
                guard: Some(guard.clone()),
                ..TcpOptions::new(settings.ensemble.node_id, runtime.clone())
            };
            Arc::new(Tcp::new(options))
        };
        let (of_quorum, of_brokers) = (quorum_listener(settings), &broker.inter_broker_listener_name);
        let to_quorum = way(of_quorum, &Handle::current());
        let configured = way(of_quorum, broker_runtime);
        if of_quorum == of_brokers {
            return PeerTransports { to_quorum, to_brokers: configured, guard };
        }
        let lines = settings.ensemble.cluster.places().map(|(_, address)| address.clone()).collect();
        let to_brokers =
            Arc::new(ByAddress { lines, configured, elsewhere: way(of_brokers, broker_runtime) });
        PeerTransports { to_quorum, to_brokers, guard }
    }
}

/// The quorum addresses that brokers may use besides the inter-broker listener. There are none if that listener was chosen for a security
/// protocol that the quorum does not have, so that replication never falls back to plaintext or to an anonymous principal.
pub(crate) fn broker_fallbacks(settings: &Settings) -> BTreeMap<i32, Address> {
    let broker = &settings.broker;
    let protocol = |name: &str| broker.listener_protocol(name).unwrap_or(SecurityProtocol::Plaintext);
    let (brokers, quorum) =
        (protocol(&broker.inter_broker_listener_name), protocol(quorum_listener(settings)));
    let is_weaker =
        (brokers.is_encrypted() && !quorum.is_encrypted()) || (brokers.has_logins() && !quorum.has_logins());
    let places = settings.ensemble.cluster.places().filter(|_| !is_weaker);
    places.map(|(id, place)| (id, place.clone())).collect()
}

/// Two transports, selected by address.
struct ByAddress {
    lines: Vec<Address>,
    configured: Peers,
    elsewhere: Peers,
}

impl Transport for ByAddress {
    fn call(
        &self,
        to: &Address,
        lane: Lane,
        version: i16,
        request: Request,
        timeout: Duration,
    ) -> PendingCall {
        let way = if self.lines.contains(to) { &self.configured } else { &self.elsewhere };
        way.call(to, lane, version, request, timeout)
    }
}
