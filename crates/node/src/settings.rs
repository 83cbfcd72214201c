//! A node's startup settings as plain values. The binary builds them from files and flags, and tests construct them directly.
use admin::AdminConfig;
use controller::ClusterLevel;
use controller::config::{BrokerConfig, Listener};
use ensemble::{Chroot, EnsembleConfig};
use net::Address;
use security::jaas::JaasFile;
use security::sasl::gssapi::OpenService;
use std::path::PathBuf;
use std::sync::Arc;
use uuid::Uuid;
use zookeeper::ZooKeeperConfig;

/// All settings of a node. [`Settings::new`] has the values for a standalone node.
#[derive(Clone, Debug)]
pub struct Settings {
    /// The ensemble's settings, including the directory of `__znodes`. The node fills in the directory ID, the cluster ID and its
    /// advertised address.
    pub ensemble: EnsembleConfig,
    /// Marker files with which an operator allows this node to start without data. They apply once: the node removes them when it
    /// serves.
    pub permissions: Vec<PathBuf>,
    /// `dataDir`, where an Apache ZooKeeper may have left its snapshots.
    pub data_dir: Option<PathBuf>,
    /// The ZooKeeper front end's settings; `None` disables it.
    pub zookeeper: Option<ZooKeeperConfig>,
    /// Whether the ZooKeeper client port is an implicit default. If so and it is in use, the node runs without that front end.
    pub zookeeper_port_is_default: bool,
    /// The HTTP listeners, for metrics, health checks and ZooKeeper's AdminServer.
    pub admin: Vec<AdminConfig>,
    /// The broker, and all ports of the Kafka protocol, those for other nodes included.
    pub broker: BrokerConfig,
    /// Whether the port of the first of these listeners is an implicit default. If so and it is in use, the listener gets another
    /// port.
    pub kafka_port_is_default: bool,
    /// Whether the node runs a broker. Without one, the Kafka ports serve only other nodes, and the tree has no Kafka metadata.
    pub is_broker: bool,
    /// The chroot for Kafka's metadata, if this is the cluster's first broker.
    pub chroot: Chroot,
    /// The log directories, without duplicates.
    pub log_dirs: Vec<PathBuf>,
    /// The listeners advertised to Kafka clients. Port 0 means the bound port of the listener with this name.
    pub for_clients: Vec<Listener>,
    /// The address advertised to other nodes, with the port as in [`Settings::for_clients`]. `None` on a node that peers never
    /// contact.
    pub for_peers: Option<Listener>,
    /// The address in this node's server entry (`server.N`, `controller.quorum.voters`), if it has one.
    pub own_server_entry: Option<Address>,
    /// `electionPortBindRetry`: how often an address that is not available yet is tried; 0 is unlimited.
    pub bind_attempts: u32,
    /// `portUnification`: whether the port of that entry accepts both TLS and plaintext.
    pub unifies_peer_port: bool,
    /// The contents of the JAAS file (`java.security.auth.login.config`), if there is one.
    pub jaas: Option<JaasFile>,
    /// The Kerberos library, if this build has it.
    pub kerberos: Option<OpenService>,
    /// Why a majority of the voters may not be a quorum of the Apache ZooKeeper ensemble that this configuration describes.
    pub rolling_obstacle: Option<&'static str>,
    /// The number of nodes in the configuration, including this one.
    pub cluster_size: usize,
    /// [`ClusterLevel::CURRENT`], unless a test or the simulator lets the node stand in for the previous release. No setting changes it.
    pub supported_level: ClusterLevel,
    /// A runtime for the broker that the simulator drives. Without one the node starts the broker's threads itself.
    pub broker_runtime: Option<tokio::runtime::Handle>,
    /// A bucket that the simulator or a test provides. Without one the node opens `remote.log.storage.url`.
    pub bucket: Option<Arc<dyn remote::Bucket>>,
}

impl Settings {
    /// A standalone node with its znodes in the broker's first log directory and no ZooKeeper front end. Its listeners are
    /// advertised unchanged.
    pub fn new(broker: BrokerConfig) -> Settings {
        let log_dirs: Vec<PathBuf> = broker.log_dirs.iter().map(PathBuf::from).collect();
        let znodes_dir = log_dirs.first().cloned().unwrap_or_default();
        Settings {
            ensemble: EnsembleConfig::new(znodes_dir, broker.node_id, Uuid::nil()),
            permissions: Vec::new(),
            data_dir: None,
            zookeeper: None,
            zookeeper_port_is_default: false,
            admin: Vec::new(),
            kafka_port_is_default: false,
            is_broker: true,
            chroot: Chroot::default(),
            log_dirs,
            for_clients: broker.advertised_listeners.clone(),
            for_peers: None,
            own_server_entry: None,
            bind_attempts: 1,
            unifies_peer_port: false,
            jaas: None,
            kerberos: None,
            rolling_obstacle: None,
            cluster_size: 1,
            supported_level: ClusterLevel::CURRENT,
            broker_runtime: None,
            bucket: None,
            broker,
        }
    }

    /// The TLS configuration and the accounts for connections between nodes.
    pub fn inter_node(&self, random: &dyn base::Random) -> Result<kafka::InterNode, kafka::LoginsError> {
        let quorum = quorum_listener(self);
        kafka::InterNode::new(&self.broker, self.jaas.as_ref(), quorum, self.is_standalone(), random)
    }

    /// The bucket, which is not contacted yet.
    pub fn store(&self) -> Result<remote::Store, crate::StartError> {
        match &self.bucket {
            None => remote::open(&self.broker).map_err(crate::StartError::Bucket),
            bucket => Ok(remote::Store::new(bucket.clone())),
        }
    }

    /// Whether the configuration lists no other node.
    pub fn is_standalone(&self) -> bool {
        self.cluster_size <= 1 && self.ensemble.cluster.bootstrap.is_empty()
    }

    /// The host names by which clients and other nodes reach this one.
    pub(crate) fn hosts(&self) -> Vec<String> {
        let listeners = self.for_clients.iter().chain(&self.for_peers).chain(&self.broker.listeners);
        let own = self.own_server_entry.iter().map(|address| address.host.clone());
        listeners.filter_map(|listener| listener.host.clone()).chain(own).collect()
    }

    /// The other nodes in the configuration. The IDs of bootstrap servers are unknown.
    pub(crate) fn peer_addresses(&self) -> Vec<(Option<i32>, Address)> {
        let cluster = &self.ensemble.cluster;
        let listed = cluster.places().filter(|(id, _)| *id != self.ensemble.node_id);
        let listed = listed.map(|(id, address)| (Some(id), address.clone()));
        listed.chain(cluster.bootstrap.iter().map(|address| (None, address.clone()))).collect()
    }

    /// Whether the configuration lists a node with this ID.
    pub(crate) fn names(&self, id: i32) -> bool {
        let mut members = self.ensemble.membership.iter().flat_map(|membership| membership.named.iter());
        self.ensemble.cluster.voters.iter().any(|voter| voter.id == id)
            || members.any(|(member, _)| member == id)
    }
}

/// The name of the quorum's listener. Other nodes are assumed to configure theirs like this one.
pub(crate) fn quorum_listener(settings: &Settings) -> &String {
    let broker = &settings.broker;
    let at_port = |port: u16| broker.listeners.iter().find(|it| it.port == port).map(|it| &it.name);
    let at_own_line = settings.own_server_entry.as_ref().and_then(|own| at_port(own.port));
    // A node without a line keeps using the voters' listener when the inter-broker listener changes.
    let at_other_line = || settings.ensemble.cluster.places().find_map(|(_, address)| at_port(address.port));
    at_own_line
        .or(broker.controller_listener_names.first())
        .or_else(at_other_line)
        .unwrap_or(&broker.inter_broker_listener_name)
}
