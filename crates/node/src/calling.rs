//! How this node calls the others: at the listener where the quorum meets, and at that of brokers. Each is spoken to with its own TLS and login.
//!
//! Invariant: a password goes only where this node's own listener of that kind asks for one.
use crate::settings::Settings;
use controller::config::SecurityProtocol;
use kafka_wire::Request;
use net::{Address, Calling, Lane, NodeLogin, Peers, Tcp, TcpOptions, TlsError, Transport};
use std::sync::Arc;
use std::time::Duration;
use tokio::runtime::Handle;

/// The ways to the other nodes.
#[derive(Clone)]
pub(crate) struct Ways {
    /// To where the quorum knows them.
    pub(crate) to_quorum: Peers,
    /// To brokers, who are called at their lines in the configuration or where they say that they are.
    pub(crate) to_brokers: Peers,
}

impl Ways {
    /// One way for everything.
    pub(crate) fn carried(peers: Peers) -> Ways {
        Ways { to_quorum: peers.clone(), to_brokers: peers }
    }

    /// Ways over sockets. The quorum's connections run on the current runtime, those between brokers on `broker_runtime`.
    pub(crate) fn by_sockets(
        settings: &Settings,
        login: Option<&NodeLogin>,
        broker_runtime: &Handle,
    ) -> Result<Ways, TlsError> {
        let broker = &settings.broker;
        let way = |listener: &str, runtime: &Handle| {
            let logs_in = broker.listener_protocol(listener).is_some_and(SecurityProtocol::has_logins);
            let options = TcpOptions {
                login: login.filter(|_| logs_in).cloned(),
                tls: kafka::tls_between_nodes(broker, listener)?,
                ..TcpOptions::new(settings.ensemble.node_id, runtime.clone())
            };
            Ok::<Peers, TlsError>(Arc::new(Tcp::new(options)))
        };
        let (of_quorum, of_brokers) = (quorum_listener(settings), &broker.inter_broker_listener_name);
        let to_quorum = way(of_quorum, &Handle::current())?;
        let at_lines = way(of_quorum, broker_runtime)?;
        if of_quorum == of_brokers {
            return Ok(Ways { to_quorum, to_brokers: at_lines });
        }
        let lines = settings.ensemble.cluster.places().map(|(_, address)| address.clone()).collect();
        let to_brokers = Arc::new(ByPlace { lines, at_lines, elsewhere: way(of_brokers, broker_runtime)? });
        Ok(Ways { to_quorum, to_brokers })
    }
}

/// The name of the listener where the quorum meets. Other nodes are taken to have theirs as this one has.
fn quorum_listener(settings: &Settings) -> &String {
    let broker = &settings.broker;
    let for_nodes = || broker.controller_listener_names.iter().chain([&broker.inter_broker_listener_name]);
    let own_port = settings.own_line.as_ref().map(|own| own.port);
    let is_at_own_line = |name: &&String| {
        broker.listeners.iter().any(|listener| listener.name == **name && Some(listener.port) == own_port)
    };
    for_nodes().find(is_at_own_line).or(for_nodes().next()).unwrap_or(&broker.inter_broker_listener_name)
}

/// Two transports, of which the address chooses one.
struct ByPlace {
    lines: Vec<Address>,
    at_lines: Peers,
    elsewhere: Peers,
}

impl Transport for ByPlace {
    fn call(&self, to: &Address, lane: Lane, version: i16, request: Request, timeout: Duration) -> Calling {
        let way = if self.lines.contains(to) { &self.at_lines } else { &self.elsewhere };
        way.call(to, lane, version, request, timeout)
    }
}
