//! The addresses advertised to clients and other nodes.
//!
//! A configured address is advertised unchanged. Otherwise the listener's host and port are used, where port 0 means the port
//! that the listener will be bound to. A wildcard listener has no host. It advertises the host in the node's server entry
//! (`server.N`, `controller.quorum.voters`) or, as in Kafka, the machine's host name. A node without configuration files,
//! `listeners` or remote peers advertises `localhost`.
use crate::client_ports::PortSetting;
use crate::node_config::NodeConfig;
use controller::config::{Listener, SecurityProtocol};
use net::{Address, is_loopback, is_unspecified, parse_address};

/// The host of an unconfigured node, or of one whose machine has no usable name.
const LOCAL_HOST: &str = "localhost";

impl NodeConfig {
    /// Warns if this broker advertises only loopback addresses although other nodes are on other hosts.
    pub(crate) fn warn_about_loopback_addresses(mut self) -> NodeConfig {
        let cluster = &self.cluster;
        let peers = cluster.voters.iter().chain(&cluster.others).filter(|node| node.id != self.node_id);
        let mut hosts = peers.map(|node| &node.address).chain(&cluster.bootstrap).map(|it| it.host.as_str());
        let has_remote_peer =
            hosts.any(|host| !is_loopback(host) && !is_unspecified(host) && Some(host) != cluster.host());
        let is_local = |listener: &Listener| listener.host.as_deref().is_some_and(is_loopback);
        if has_remote_peer
            && self.frontends.kafka != PortSetting::Closed
            && self.broker.advertised_listeners.iter().all(is_local)
        {
            self.warn(
                "this broker advertises only loopback addresses, but the cluster has nodes on other hosts; unless the \
                 ports are forwarded to the clients' host, set advertised.listeners to an address of this host",
            );
        }
        self
    }
}

/// Derives a node's advertised addresses.
pub(crate) struct Naming<'a, F> {
    config: &'a NodeConfig,
    /// Returns this machine's host name.
    host_name: F,
}

impl<'a, F: Fn() -> std::io::Result<String>> Naming<'a, F> {
    /// Uses the configuration and the machine's host name.
    pub(crate) fn new(config: &'a NodeConfig, host_name: F) -> Naming<'a, F> {
        Naming { config, host_name }
    }

    /// The addresses of all listeners for brokers and clients.
    pub(crate) fn for_clients(&self) -> Vec<Listener> {
        let fill_in = |listener: &Listener| {
            let mut listener = listener.clone();
            listener.host = Some(listener.host.take().unwrap_or_else(|| self.host_for_clients()));
            listener
        };
        self.config.broker.advertised_listeners.iter().map(fill_in).collect()
    }

    /// The address advertised to other nodes: its server entry, or else its peer listener, or else its inter-broker listener.
    pub(crate) fn for_peers(&self, for_clients: &[Listener]) -> Listener {
        let plaintext = |name: &str, host: String, port| Listener {
            name: name.to_owned(),
            protocol: SecurityProtocol::Plaintext,
            host: Some(host),
            port,
        };
        let NodeConfig { broker, cluster, .. } = self.config;
        if let Some(own) = &cluster.own {
            let host = cluster.host().map_or_else(|| self.machine(), str::to_owned);
            return plaintext("", host, own.port);
        }
        let controllers = &broker.controller_listener_names;
        let apart = broker.listeners.iter().find(|listener| controllers.contains(&listener.name));
        if let Some(advertised) = apart.and_then(|listener| self.advertised_peer_address(&listener.name)) {
            return plaintext("", advertised.host, advertised.port);
        }
        let inter_broker = &broker.inter_broker_listener_name;
        let shared = for_clients.iter().find(|listener| listener.name == *inter_broker);
        // The configuration always has a listener with the inter-broker name.
        let listener = apart.or(shared).or(for_clients.first());
        let (name, port) = listener.map_or(("", 0), |listener| (&listener.name, listener.port));
        let given = broker.listeners.iter().chain(&broker.advertised_listeners);
        let mut given = given.filter(|given| listener.is_some_and(|listener| given.name == listener.name));
        let is_named = given.any(|given| given.host.as_deref().is_some_and(|host| !is_unspecified(host)));
        let host = listener.and_then(|listener| listener.host.clone()).filter(|_| is_named);
        plaintext(name, host.unwrap_or_else(|| self.host_for_peers()), port)
    }

    /// The entry of `advertised.listeners` for a peer-only listener. A loopback address, as in Kafka's sample file, is useless to
    /// remote nodes.
    fn advertised_peer_address(&self, name: &str) -> Option<Address> {
        let mut all = self.config.broker.file_value("advertised.listeners")?.split(',');
        let address = all.find_map(|one| {
            let (given, address) = one.trim().split_once("://")?;
            given.eq_ignore_ascii_case(name).then_some(address)
        })?;
        parse_address(address)
            .filter(|advertised| !is_unspecified(&advertised.host) && !is_loopback(&advertised.host))
    }

    /// The default host for other nodes. Nodes that later join a standalone node can be on any machine.
    fn host_for_peers(&self) -> String {
        let cluster = &self.config.cluster;
        match cluster.host() {
            _ if cluster.is_standalone() => (self.host_name)().unwrap_or_else(|_| LOCAL_HOST.to_owned()),
            Some(host) => host.to_owned(),
            None => self.machine(),
        }
    }

    /// The default host for clients. A node with configuration files may have remote clients, even if all nodes are on one
    /// machine.
    fn host_for_clients(&self) -> String {
        let NodeConfig { broker, cluster, has_files, .. } = self.config;
        match cluster.host().filter(|host| !(*has_files && is_loopback(host))) {
            Some(host) => host.to_owned(),
            None if *has_files || broker.file_value("listeners").is_some() || !cluster.is_standalone() => {
                self.machine()
            }
            None => LOCAL_HOST.to_owned(),
        }
    }

    fn machine(&self) -> String {
        (self.host_name)().unwrap_or_else(|error| {
            tracing::warn!(
                %error,
                "advertising {LOCAL_HOST}; set advertised.listeners for remote clients"
            );
            LOCAL_HOST.to_owned()
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::load::load;
    use std::io;

    const ALL: (&str, &str) = ("listeners", "PLAINTEXT://:9092");

    /// The addresses advertised to clients, and the one advertised to other nodes.
    fn all_advertised(pairs: &[(&str, &str)], host_name: io::Result<&str>) -> (Vec<String>, String) {
        let pairs: Vec<_> =
            pairs.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect();
        of(&load(&base::SystemDisk, &[], &pairs, &[]).expect("a configuration"), host_name)
    }

    fn of(config: &NodeConfig, host_name: io::Result<&str>) -> (Vec<String>, String) {
        let name = || match &host_name {
            Ok(name) => Ok((*name).to_owned()),
            Err(error) => Err(io::Error::from(error.kind())),
        };
        let naming = Naming::new(config, name);
        let clients = naming.for_clients();
        let Listener { host, port, .. } = naming.for_peers(&clients);
        let peers = Address { host: host.unwrap_or_default(), port };
        (clients.iter().map(ToString::to_string).collect(), peers.to_string())
    }

    fn advertised_addresses(pairs: &[(&str, &str)], host_name: io::Result<&str>) -> Vec<String> {
        all_advertised(pairs, host_name).0
    }

    #[test]
    fn a_cluster_node_advertises_the_host_of_its_server_entry() {
        let pairs = [("server.1", "zk1:2888:3888"), ("server.2", "zk2:2888:3888"), ("node.id", "2"), ALL];
        assert_eq!(
            all_advertised(&pairs, Ok("n")),
            (vec!["PLAINTEXT://zk2:9092".to_owned()], "zk2:2888".to_owned())
        );
        let pairs = [("server.1", "zk1:2888:3888"), ("server.2", "0.0.0.0:2888:3888"), ("node.id", "2"), ALL];
        assert_eq!(
            all_advertised(&pairs, Ok("n")),
            (vec!["PLAINTEXT://n:9092".to_owned()], "n:2888".to_owned())
        );
    }

    #[test]
    fn the_peer_listener_is_advertised_to_other_nodes() {
        let pairs = [
            ("node.id", "4"),
            ("controller.quorum.bootstrap.servers", "a:9093"),
            ("listeners", "PLAINTEXT://:9092,OTHER://:0"),
            ("controller.listener.names", "OTHER"),
        ];
        assert_eq!(
            all_advertised(&pairs, Ok("n")),
            (vec!["PLAINTEXT://n:9092".to_owned()], "n:0".to_owned())
        );
        let apart = [
            ("node.id", "1"),
            ("controller.quorum.bootstrap.servers", "kafka1.example:9093"),
            ("listeners", "PLAINTEXT://:9092,CONTROLLER://:9093"),
            ("advertised.listeners", "PLAINTEXT://kafka1.example:9092,CONTROLLER://kafka1.example:9093"),
            ("controller.listener.names", "CONTROLLER"),
        ];
        assert_eq!(all_advertised(&apart, Ok("3f2a1b")).1, "kafka1.example:9093");
        let pairs = [pairs[0], pairs[1], ("listeners", "PLAINTEXT://:9092")];
        assert_eq!(
            all_advertised(&pairs, Ok("n")),
            (vec!["PLAINTEXT://n:9092".to_owned()], "n:9092".to_owned())
        );
        let alone = [("listeners", "PLAINTEXT://:9092")];
        assert_eq!(all_advertised(&alone, Ok("n")).1, "n:9092");
        let nameless = Err(io::Error::from(io::ErrorKind::NotFound));
        assert_eq!(all_advertised(&alone, nameless).1, "localhost:9092");
        let named =
            [("listeners", "PLAINTEXT://:9092"), ("advertised.listeners", "PLAINTEXT://outside:19092")];
        assert_eq!(all_advertised(&named, Ok("n")).1, "outside:19092");
        assert_eq!(all_advertised(&[("listeners", "PLAINTEXT://127.0.0.1:0")], Ok("n")).1, "127.0.0.1:0");
    }

    #[test]
    fn a_node_without_configuration_advertises_localhost() {
        let here = ["PLAINTEXT://localhost:9092"];
        assert_eq!(
            all_advertised(&[], Ok("node.example")),
            (here.map(str::to_owned).into(), "localhost:9092".into())
        );
        assert_eq!(advertised_addresses(&[("num.partitions", "3")], Ok("node.example")), here);
    }

    #[test]
    fn a_file_without_an_address_advertises_the_host_name() {
        let dir = tempfile::tempdir().expect("a directory");
        let advertised_by = |content: &str| {
            let file = dir.path().join("file");
            std::fs::write(&file, content).expect("a file");
            let config = load(&base::SystemDisk, &[file], &[], &[]).expect("a configuration");
            of(&config, Ok("kafka1.shop.example"))
        };
        let three =
            "server.1=localhost:2888:3888\nserver.2=localhost:2889:3889\nserver.3=localhost:2890:3890\n";
        for (content, for_peers) in [
            // The sample files of Kafka 0.10 to 3.9.
            (
                "broker.id=0\nlog.dirs=/nowhere/d\nzookeeper.connect=localhost:2181\n",
                "kafka1.shop.example:9092",
            ),
            (&format!("{three}node.id=2\nlisteners=PLAINTEXT://:9092\n"), "localhost:2889"),
            (
                "node.id=4\ncontroller.quorum.bootstrap.servers=localhost:9093\nlisteners=PLAINTEXT://:9092\n",
                "localhost:9092",
            ),
        ] {
            let (clients, peers) = advertised_by(content);
            assert_eq!(clients, ["PLAINTEXT://kafka1.shop.example:9092"], "{content}");
            assert_eq!(peers, for_peers, "{content}");
        }
        for local in
            ["listeners=PLAINTEXT://localhost:9092\n", "tickTime=2000\ndataDir=/nowhere/d\nclientPort=2181\n"]
        {
            assert_eq!(advertised_by(local).0, ["PLAINTEXT://localhost:9092"]);
        }
    }

    #[test]
    fn a_configured_wildcard_listener_advertises_the_host_name() {
        for every in ["PLAINTEXT://:9092", "PLAINTEXT://0.0.0.0:9092", "PLAINTEXT://[::]:9092"] {
            assert_eq!(
                advertised_addresses(&[("listeners", every)], Ok("node.example")),
                ["PLAINTEXT://node.example:9092"]
            );
        }
        let nameless = Err(io::Error::from(io::ErrorKind::NotFound));
        assert_eq!(
            advertised_addresses(&[("listeners", "PLAINTEXT://:9092")], nameless),
            ["PLAINTEXT://localhost:9092"]
        );
    }

    #[test]
    fn port_0_stays_until_the_listener_is_bound() {
        let listeners = "PLAINTEXT://127.0.0.1:0,OTHER://127.0.0.1:0";
        let map = "PLAINTEXT:PLAINTEXT,OTHER:PLAINTEXT";
        let pairs = [("listeners", listeners), ("listener.security.protocol.map", map)];
        assert_eq!(advertised_addresses(&pairs, Ok("n")), ["PLAINTEXT://127.0.0.1:0", "OTHER://127.0.0.1:0"]);
    }

    #[test]
    fn loopback_addresses_cause_a_warning_only_among_several_hosts() {
        let warns = |voters: &str, advertised: &str| {
            let pairs = [
                ("node.id", "1"),
                ("listeners", "PLAINTEXT://:9092"),
                ("controller.quorum.voters", voters),
                ("advertised.listeners", advertised),
            ];
            let pairs = pairs.map(|(key, value)| (key.to_owned(), value.to_owned()));
            let config = load(&base::SystemDisk, &[], &pairs, &[]).expect("a configuration");
            config.warnings.iter().any(|it| it.text.contains("advertises only loopback addresses"))
        };
        assert!(warns("1@a:9092,2@b:9092,3@c:9092", "PLAINTEXT://localhost:9092"));
        assert!(!warns("1@a:9092,2@b:9092,3@c:9092", "PLAINTEXT://a:9092"));
        assert!(!warns("1@a:9092,2@a:9093,3@a:9094", "PLAINTEXT://localhost:9092"));
        assert!(!warns("1@localhost:9092,2@127.0.0.1:9093,3@localhost:9094", "PLAINTEXT://localhost:9092"));
    }

    #[test]
    fn a_configured_address_is_advertised_unchanged() {
        let pairs =
            [("listeners", "PLAINTEXT://:9092"), ("advertised.listeners", "PLAINTEXT://outside:19092")];
        assert_eq!(advertised_addresses(&pairs, Ok("n")), ["PLAINTEXT://outside:19092"]);
    }
}
