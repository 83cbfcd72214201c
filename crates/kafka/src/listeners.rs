//! Determines which listeners other nodes use. If they have a dedicated listener, quorum requests are rejected on the others.
//!
//! On a listener with SASL or client certificates, only an authenticated super user is treated as a node. Otherwise the listener
//! is the only evidence: if clients and nodes share it, any peer that claims to be a node is treated as one.
use crate::ports::BoundListener;
use controller::config::{BrokerConfig, SecurityProtocol};
use security::{Proof, Subject};
use std::collections::HashMap;
use std::sync::Arc;

/// The listeners of a node.
#[derive(Debug)]
pub(crate) struct Listeners {
    by_name: HashMap<String, Listener>,
    /// The subject of unauthenticated clients.
    anonymous: Arc<Subject>,
}

#[derive(Debug, Default)]
struct Listener {
    is_for_quorum: bool,
    /// Whether the listener authenticates all clients, so that a node must authenticate as one.
    authenticates_clients: bool,
    /// The ports under which other nodes may know it: the bound port and the advertised port.
    ports: Vec<u16>,
}

impl Listeners {
    /// The listeners that were opened for these settings.
    pub(crate) fn new(config: &BrokerConfig, bound: &[BoundListener]) -> Listeners {
        let for_controllers = |name: &str| config.controller_listener_names.iter().any(|it| it == name);
        // An observer may have no quorum listener. If the quorum listener is secured, an unsecured one must not replace it.
        let protocol = |name: &String| config.listener_protocol(name).unwrap_or(SecurityProtocol::Plaintext);
        let is_open = |name: &String| protocol(name) == SecurityProtocol::Plaintext;
        let have_their_own = config.listeners.iter().any(|listener| for_controllers(&listener.name))
            || (is_open(&config.inter_broker_listener_name)
                && !config.controller_listener_names.iter().all(is_open));
        let of = |name: &str| {
            let is_for_brokers = name == config.inter_broker_listener_name;
            let own = bound.iter().filter(|it| it.name() == name).filter_map(|it| it.local_addr().ok());
            let advertised =
                config.advertised_listeners.iter().filter(|it| it.name == name).map(|it| it.port);
            Listener {
                is_for_quorum: for_controllers(name) || (is_for_brokers && !have_their_own),
                authenticates_clients: config
                    .listener_protocol(name)
                    .is_some_and(SecurityProtocol::has_logins),
                ports: own
                    .map(|address| address.port())
                    .chain(advertised)
                    .filter(|port| *port != 0)
                    .collect(),
            }
        };
        let by_name = config.listeners.iter().map(|listener| (listener.name.clone(), of(&listener.name)));
        // Only a certificate's name can fail to match a rule.
        let anonymous =
            config.access.subject_rules().subject(&Proof::Nothing).unwrap_or_else(|_| Subject::anonymous());
        Listeners { by_name: by_name.collect(), anonymous: Arc::new(anonymous) }
    }

    /// The subject of unauthenticated clients. `super.users=User:ANONYMOUS` grants it all Kafka permissions, but no znode
    /// permissions.
    pub(crate) fn anonymous(&self) -> Arc<Subject> {
        self.anonymous.clone()
    }

    /// Whether the configuration assigns the quorum to this listener.
    pub(crate) fn is_for_quorum(&self, name: &str) -> bool {
        self.by_name.get(name).is_some_and(|listener| listener.is_for_quorum)
    }

    /// Whether the listener authenticates all clients.
    pub(crate) fn authenticates_clients(&self, name: &str) -> bool {
        self.by_name.get(name).is_some_and(|listener| listener.authenticates_clients)
    }

    /// The ports under which other nodes may know the listener.
    pub(crate) fn ports(&self, name: &str) -> &[u16] {
        self.by_name.get(name).map_or(&[], |listener| &listener.ports)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The listeners that take requests to the ensemble.
    fn of(pairs: &[(&str, &str)]) -> Vec<String> {
        let (config, _) = BrokerConfig::from_file(pairs.iter().copied()).expect("good settings");
        let listeners = Listeners::new(&config, &[]);
        let names = config.listeners.iter().map(|listener| listener.name.clone());
        names.filter(|name| listeners.is_for_quorum(name)).collect()
    }

    #[test]
    fn a_single_listener_serves_clients_and_nodes() {
        assert_eq!(of(&[("listeners", "PLAINTEXT://:9092")]), ["PLAINTEXT"]);
    }

    #[test]
    fn nodes_use_the_configured_listeners() {
        let map = ("listener.security.protocol.map", "IN:PLAINTEXT,OUT:PLAINTEXT,CONTROLLER:PLAINTEXT");
        let apart = [("listeners", "OUT://:9092,IN://:9094"), ("inter.broker.listener.name", "IN"), map];
        assert_eq!(of(&apart), ["IN"]);
        let three = [
            ("listeners", "OUT://:9092,IN://:9094,CONTROLLER://:9093"),
            ("inter.broker.listener.name", "IN"),
            ("controller.listener.names", "CONTROLLER"),
            map,
        ];
        assert_eq!(of(&three), ["CONTROLLER"]);
        let observer = [
            ("controller.listener.names", "CONTROLLER"),
            ("listener.security.protocol.map", "PLAINTEXT:PLAINTEXT,CONTROLLER:SSL"),
        ];
        assert_eq!(of(&observer), [""; 0]);
    }
}
