//! Which listeners other nodes come through. Where they have one of their own, requests of the quorum are refused at the others.
//!
//! Where people log in, or show certificates, only who has proven to be a super user is a node. Elsewhere the way that a
//! request came is all that tells: where clients and nodes share a listener, whoever reaches it is taken for a node if he says so.
use crate::ports::BoundListener;
use controller::config::{BrokerConfig, SecurityProtocol};
use security::{Proof, Subject};
use std::collections::HashMap;
use std::sync::Arc;

/// The listeners of a node.
#[derive(Debug)]
pub(crate) struct Listeners {
    by_name: HashMap<String, Listener>,
    /// Who somebody is who has proven nothing.
    nobody: Arc<Subject>,
}

#[derive(Debug, Default)]
struct Listener {
    is_for_quorum: bool,
    /// Whether those who come there prove who they are: then only who has proven to be a node is one.
    knows_everybody: bool,
    /// Where others may know it: the port that it has, and the one that is advertised.
    ports: Vec<u16>,
}

impl Listeners {
    /// The listeners that were opened for these settings.
    pub(crate) fn new(config: &BrokerConfig, bound: &[BoundListener]) -> Listeners {
        let for_controllers = |name: &str| config.controller_listener_names.iter().any(|it| it == name);
        // An observer may have no listener for the quorum. If that is secured, an open one must not stand in for it.
        let protocol = |name: &String| config.listener_protocol(name).unwrap_or(SecurityProtocol::Plaintext);
        let is_open = |name: &String| protocol(name) == SecurityProtocol::Plaintext;
        let have_their_own = config.listeners.iter().any(|listener| for_controllers(&listener.name))
            || (is_open(&config.inter_broker_listener_name)
                && !config.controller_listener_names.iter().all(is_open));
        let of = |name: &str| {
            let is_for_brokers = name == config.inter_broker_listener_name;
            let own = bound.iter().filter(|it| it.name() == name).filter_map(|it| it.local_addr().ok());
            let told = config.advertised_listeners.iter().filter(|it| it.name == name).map(|it| it.port);
            Listener {
                is_for_quorum: for_controllers(name) || (is_for_brokers && !have_their_own),
                knows_everybody: config.listener_protocol(name).is_some_and(SecurityProtocol::has_logins),
                ports: own.map(|address| address.port()).chain(told).filter(|port| *port != 0).collect(),
            }
        };
        let by_name = config.listeners.iter().map(|listener| (listener.name.clone(), of(&listener.name)));
        // Only the name in a certificate may fit no rule.
        let nobody =
            config.access.subject_rules().subject(&Proof::Nothing).unwrap_or_else(|_| Subject::anonymous());
        Listeners { by_name: by_name.collect(), nobody: Arc::new(nobody) }
    }

    /// Who somebody is who has proven nothing. `super.users=User:ANONYMOUS` gives him every right with topics, but not with znodes.
    pub(crate) fn nobody(&self) -> Arc<Subject> {
        self.nobody.clone()
    }

    /// Whether the configuration assigns the quorum to this listener.
    pub(crate) fn is_for_quorum(&self, name: &str) -> bool {
        self.by_name.get(name).is_some_and(|listener| listener.is_for_quorum)
    }

    /// Whether those who come there prove who they are.
    pub(crate) fn knows_everybody(&self, name: &str) -> bool {
        self.by_name.get(name).is_some_and(|listener| listener.knows_everybody)
    }

    /// Where others may know it.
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
    fn a_single_listener_takes_everything() {
        assert_eq!(of(&[("listeners", "PLAINTEXT://:9092")]), ["PLAINTEXT"]);
    }

    #[test]
    fn nodes_come_where_the_settings_send_them() {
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
