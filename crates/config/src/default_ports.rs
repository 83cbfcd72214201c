//! Restricts the ports that the configuration does not mention when it secures another one.
//!
//! A file written for ZooKeeper does not configure the Kafka port, and the reverse, but each port gives access to the other's
//! data.
//!
//! Invariant: next to a secured port, no port is reachable from other hosts unless it is configured explicitly.
use super::client_ports::PortSetting;
use super::diagnostic::{Diagnostic, Entry, Origin};
use super::node_config::NodeConfig;
use ensemble::AccessDenied;
use net::{LOCAL_HOST, is_loopback};
use settings::{Listener, SecurityProtocol};

/// The keys that configure the HTTP port explicitly.
const HTTP_KEYS: [&str; 6] = [
    "admin.enableServer",
    "admin.serverAddress",
    "admin.serverPort",
    "admin.forceHttps",
    "admin.portUnification",
    "admin.console.hosts",
];

/// How the configuration restricts the clients of one protocol.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Restriction {
    None,
    Loopback,
    /// Authentication, TLS or an authorizer.
    Secured,
}

impl NodeConfig {
    /// Restricts the default ports, and warns about settings that undermine each other.
    pub(super) fn restrict_default_ports(mut self, entries: &[Entry]) -> NodeConfig {
        let entry = |key: &str| entries.iter().rfind(|it| it.key.trim_start_matches("zookeeper.") == key);
        let address = entry("clientPortAddress").map(|entry| &entry.origin);
        self.zookeeper.has_default_address = address == Some(&Origin::Variable("--env".into()));
        let (zookeeper, kafka) = (self.zookeeper_restriction(), self.kafka_restriction());
        if zookeeper != Restriction::None && kafka == Restriction::None {
            self.restrict_kafka(zookeeper);
        }
        if self.frontends.zookeeper == PortSetting::Default
            && address.is_none()
            && zookeeper == Restriction::None
            && kafka != Restriction::None
        {
            self.zookeeper.client_port_address = Some(LOCAL_HOST.to_owned());
            self.zookeeper.has_default_address = true;
            if kafka == Restriction::Secured {
                self.warn(
                    "Kafka is secured, so the default ZooKeeper port binds to localhost; set clientPort to \
                 serve other hosts",
                );
            }
        }
        if !HTTP_KEYS.iter().any(|key| entry(key).is_some()) {
            self.restrict_http([zookeeper, kafka].contains(&Restriction::Secured));
        }
        self.warn_about_bypasses(zookeeper);
        self
    }

    fn zookeeper_restriction(&self) -> Restriction {
        match self.zookeeper.client_policy(None).check_anonymous() {
            _ if self.frontends.zookeeper == PortSetting::Closed => Restriction::None,
            Ok(()) => Restriction::None,
            Err(AccessDenied::Remote) if self.zookeeper.has_client_port => Restriction::Loopback,
            Err(_) => Restriction::Secured,
        }
    }

    fn kafka_restriction(&self) -> Restriction {
        let is_secured = |listener: &Listener| listener.protocol != SecurityProtocol::Plaintext;
        if self.frontends.kafka == PortSetting::Closed {
            Restriction::None
        } else if self.broker.access.has_authorizer || self.client_listeners().any(is_secured) {
            Restriction::Secured
        } else if self.client_listeners().all(is_local) {
            Restriction::Loopback
        } else {
            Restriction::None
        }
    }

    fn client_listeners(&self) -> impl Iterator<Item = &Listener> {
        self.broker.listeners.iter().filter(|it| !self.broker.controller_listener_names.contains(&it.name))
    }

    /// The client listener that also carries the quorum's requests, if the nodes have no dedicated one.
    fn shared_listener(&self) -> Option<&Listener> {
        let is_shared =
            !self.cluster.is_standalone() && self.client_listeners().count() == self.broker.listeners.len();
        self.client_listeners().find(|it| is_shared && it.name == self.broker.inter_broker_listener_name)
    }

    fn restrict_kafka(&mut self, zookeeper: Restriction) {
        // A voter list or `--join` requires a shared listener.
        if self.frontends.kafka != PortSetting::Default || self.shared_listener().is_some() {
            return;
        }
        // Brokers on different hosts cannot replicate over loopback.
        let is_one_host = self.cluster.is_standalone() || self.cluster.host().is_some_and(is_loopback);
        if zookeeper == Restriction::Loopback && is_one_host {
            let broker = &mut self.broker;
            for listener in broker.listeners.iter_mut().chain(&mut broker.advertised_listeners) {
                if !broker.controller_listener_names.contains(&listener.name) {
                    listener.host = Some(LOCAL_HOST.to_owned());
                }
            }
        } else {
            self.frontends.kafka = PortSetting::Closed;
            self.warn(
                "the ZooKeeper port is restricted and listeners is not set, so this node runs no Kafka \
                 broker; set listeners to enable it",
            );
        }
    }

    fn restrict_http(&mut self, is_secured: bool) {
        let zookeeper_is_local = self.zookeeper.client_port_address.as_deref().is_some_and(is_loopback);
        let ports = [
            (self.frontends.zookeeper, zookeeper_is_local),
            (self.frontends.kafka, self.client_listeners().all(is_local)),
        ];
        let all_are_local = ports
            .iter()
            .filter(|(frontend, _)| *frontend != PortSetting::Closed)
            .map(|(_, is_local)| *is_local)
            .min()
            == Some(true);
        let port = self.admin.iter_mut().find(|port| port.is_default && (is_secured || all_are_local));
        let Some(port) = port else { return };
        port.host = Some(LOCAL_HOST.to_owned());
        if !all_are_local {
            self.warn(
                "a client port is secured, so the default HTTP port binds to localhost; set \
                 admin.serverPort for remote health checks and metrics",
            );
        }
    }

    fn warn_about_bypasses(&mut self, zookeeper: Restriction) {
        if self.zoo.tree.skip_acl && self.broker.access.protects_znodes {
            self.warn(
                "skipACL=yes lets every ZooKeeper client read and change Kafka's ACLs and credentials; \
                 remove it to protect them",
            );
        }
        let is_open = |it: &Listener| it.protocol == SecurityProtocol::Plaintext && !is_local(it);
        if zookeeper != Restriction::None && self.shared_listener().is_some_and(is_open) {
            self.warn(
                "the ZooKeeper port is restricted, but a Kafka client can reach all znodes by posing as \
                 a node; give the nodes a dedicated or authenticated listener",
            );
        }
    }

    pub(super) fn warn(&mut self, text: &str) {
        self.warnings.push(Diagnostic { origin: None, text: text.to_owned() });
    }
}

fn is_local(listener: &Listener) -> bool {
    listener.host.as_deref().is_some_and(is_loopback)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::load::load;

    const DIGEST: &str = "clientPort=2181 enforce.auth.enabled=true enforce.auth.schemes=digest";
    const TLS: &str = "secureClientPort=2281 ssl.keyStore.location=/keys.pem";
    const LOOPBACK: &str = "clientPortAddress=127.0.0.1";
    const AUTHORIZER: &str =
        "authorizer.class.name=kafka.security.authorizer.AclAuthorizer super.users=User:a";
    const SASL: &str = "listeners=SASL_PLAINTEXT://:9092 security.inter.broker.protocol=SASL_PLAINTEXT sasl.enabled.mechanisms=PLAIN sasl.mechanism.inter.broker.protocol=PLAIN";
    const ENSEMBLE: &str = "node.id=1 server.1=192.0.2.1:2888:3888 server.2=192.0.2.2:2888:3888";
    const SHARED: &str = "node.id=1 controller.quorum.voters=1@192.0.2.1:9092,2@192.0.2.2:9092";

    fn configured(parts: &[&str]) -> NodeConfig {
        let pairs = parts.iter().flat_map(|part| part.split(' ')).filter_map(|pair| pair.split_once('='));
        let pairs: Vec<_> = pairs.map(|(key, value)| (key.to_owned(), value.to_owned())).collect();
        load(&base::SystemDisk, &[], &pairs, &[]).expect("a valid configuration")
    }

    #[test]
    fn default_ports_are_not_exposed_next_to_a_secured_one() {
        // The expected ZooKeeper, Kafka and HTTP ports, and a part of a warning.
        let cases: &[(&[&str], &str, Option<&str>)] = &[
            (&["clientPort=2181"], "all all all", None),
            (&[DIGEST], "all closed local", Some("no Kafka broker")),
            (&[TLS, ENSEMBLE], "all closed local", Some("admin.serverPort")),
            (&[TLS, "clientPort=2181"], "all all all", None),
            (&[DIGEST, "listeners=PLAINTEXT://:9092 zookeeper.admin.serverPort=8080"], "all all all", None),
            (&[DIGEST, SHARED], "all all local", Some("posing as a node")),
            (&[LOOPBACK], "local local local", None),
            (&[LOOPBACK, ENSEMBLE], "local closed local", Some("no Kafka broker")),
            (&["listeners=PLAINTEXT://localhost:9092"], "local local local", None),
            (&[SASL], "local all local", Some("set clientPort")),
            (&[AUTHORIZER, "skipACL=yes"], "local all local", Some("skipACL")),
            (&[SASL, "clientPort=2181 admin.serverAddress=0.0.0.0"], "all all all", None),
        ];
        for (parts, expected, warning) in cases {
            let config = configured(parts);
            let scope = |frontend, host: &Option<String>| match host.as_deref().is_some_and(is_loopback) {
                _ if frontend == PortSetting::Closed => "closed",
                true => "local",
                false => "all",
            };
            let scopes = [
                scope(config.frontends.zookeeper, &config.zookeeper.client_port_address),
                scope(config.frontends.kafka, &config.broker.listeners[0].host),
                scope(PortSetting::Configured, &config.admin[0].host),
            ];
            assert_eq!(scopes.join(" "), *expected, "{parts:?}");
            let warnings = format!("{:?}", config.warnings);
            assert!(
                warning.map_or(config.warnings.is_empty(), |it| warnings.contains(it)),
                "{parts:?}: {warnings}"
            );
        }
    }

    #[test]
    fn required_schemes_apply_without_a_zookeeper_port() {
        let policy = configured(&[DIGEST, "clientPort="]).ensemble(uuid::Uuid::nil()).client_policy;
        assert_eq!(policy.check_anonymous(), Err(AccessDenied::Unauthenticated));
    }

    #[test]
    fn only_a_configured_loopback_address_restricts_the_znodes_topic() {
        let check = |parts| configured(parts).zookeeper.client_policy(None).check_anonymous();
        assert_eq!((check(&[SASL]), check(&[SASL, LOOPBACK])), (Ok(()), Err(AccessDenied::Remote)));
    }
}
