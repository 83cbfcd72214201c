//! What a node is told at its start, as values: who reads files and flags makes them, tests write them down.
use crate::ports::Ports;
use admin::AdminConfig;
use controller::ClusterLevel;
use controller::config::{BrokerConfig, Listener};
use ensemble::{Chroot, EnsembleConfig};
use net::{Address, Peers};
use security::jaas::JaasFile;
use security::sasl::gssapi::OpenService;
use std::path::PathBuf;
use std::sync::Arc;
use uuid::Uuid;
use zookeeper::ZooKeeperConfig;

/// Everything that a node is told. [`Settings::new`] has the values of a node that is alone.
#[derive(Clone, Debug)]
pub struct Settings {
    /// The coordination side with the folder of `__znodes`. The node itself fills in the identity of that folder, the cluster that it
    /// belongs to, and where others reach it.
    pub ensemble: EnsembleConfig,
    /// Files by which an operator lets this node begin without data. They count once: the node removes them when it serves.
    pub permissions: Vec<PathBuf>,
    /// `dataDir`, where an Apache ZooKeeper may have left its snapshots.
    pub data_dir: Option<PathBuf>,
    /// The door for ZooKeeper clients; without it there is none.
    pub zookeeper: Option<ZooKeeperConfig>,
    /// Whether nobody asked for the port of ZooKeeper clients: if it is taken, the node does without that door.
    pub zookeeper_port_is_default: bool,
    /// Where HTTP is answered: metrics, health, and ZooKeeper's AdminServer.
    pub admin: Vec<AdminConfig>,
    /// The broker, and all ports of the Kafka protocol, those for other nodes included.
    pub broker: BrokerConfig,
    /// Whether nobody asked for the port of the first of these listeners: if it is taken, the listener gets another one.
    pub kafka_port_is_default: bool,
    /// Whether there is a broker. Without one the ports of the Kafka protocol answer other nodes alone, and the tree holds nothing of Kafka's.
    pub is_broker: bool,
    /// Where in the tree Kafka's metadata is to lie, if this is the cluster's first broker.
    pub chroot: Chroot,
    /// The folders of partitions, no two the same.
    pub log_dirs: Vec<PathBuf>,
    /// What Kafka clients are told to connect to. Port 0 stands for the port that the listener of this name got.
    pub for_clients: Vec<Listener>,
    /// Where the other nodes reach this one; the port as in [`Settings::for_clients`]. `None` on a node that nobody asks.
    pub for_peers: Option<Listener>,
    /// The address of this node's own line (`server.N`, `controller.quorum.voters`), if it has one.
    pub own_line: Option<Address>,
    /// `electionPortBindRetry`: how often an address that is not available yet is tried; 0 is unlimited.
    pub bind_attempts: u32,
    /// `portUnification`: whether the port of that line takes connections with and without TLS.
    pub unifies_own_line: bool,
    /// What the JAAS file says (`java.security.auth.login.config`), if there is one.
    pub jaas: Option<JaasFile>,
    /// The library of Kerberos, if this build has it.
    pub kerberos: Option<OpenService>,
    /// Why a majority of the voters may not be a quorum of the Apache ZooKeeper ensemble that this configuration describes.
    pub rolling_obstacle: Option<&'static str>,
    /// How many nodes the configuration names, this one included.
    pub cluster_size: usize,
    /// [`ClusterLevel::LATEST`], unless a test or the simulator lets the node stand in for an older version. No setting changes it.
    pub supported_level: ClusterLevel,
    /// A runtime for the broker that the simulator drives. Without one the node starts the broker's threads itself.
    pub broker_runtime: Option<tokio::runtime::Handle>,
    /// A bucket that the simulator or a test provides. Without one the node opens `remote.log.storage.url`.
    pub bucket: Option<Arc<dyn remote::Bucket>>,
}

impl Settings {
    /// A node that is alone, with its data in the first of the broker's folders and without a door for ZooKeeper clients. Kafka clients
    /// are told the listeners themselves.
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
            own_line: None,
            bind_attempts: 1,
            unifies_own_line: false,
            jaas: None,
            kerberos: None,
            rolling_obstacle: None,
            cluster_size: 1,
            supported_level: ClusterLevel::LATEST,
            broker_runtime: None,
            bucket: None,
            broker,
        }
    }

    /// The TLS configuration and the accounts for connections between nodes.
    ///
    /// # Errors
    /// This node could not connect to the others.
    pub fn inter_node(&self, random: &dyn base::Random) -> Result<kafka::InterNode, kafka::LoginsError> {
        let quorum = crate::peer_transports::quorum_listener(self);
        kafka::InterNode::new(&self.broker, self.jaas.as_ref(), quorum, self.is_alone(), random)
    }

    /// The bucket, which is not contacted yet.
    pub fn store(&self) -> Result<remote::Store, crate::StartError> {
        match &self.bucket {
            None => remote::open(&self.broker).map_err(crate::StartError::Bucket),
            bucket => Ok(remote::Store::new(bucket.clone())),
        }
    }

    /// Whether the configuration names no other node.
    pub(crate) fn is_alone(&self) -> bool {
        self.cluster_size <= 1 && self.ensemble.cluster.bootstrap.is_empty()
    }

    /// The names by which clients and other nodes know this one.
    pub(crate) fn hosts(&self) -> Vec<String> {
        let listeners = self.for_clients.iter().chain(&self.for_peers).chain(&self.broker.listeners);
        let own = self.own_line.iter().map(|address| address.host.clone());
        listeners.filter_map(|listener| listener.host.clone()).chain(own).collect()
    }

    /// The other nodes in the configuration. The IDs of bootstrap servers are unknown.
    pub(crate) fn peer_addresses(&self) -> Vec<(Option<i32>, Address)> {
        let cluster = &self.ensemble.cluster;
        let listed = cluster.places().filter(|(id, _)| *id != self.ensemble.node_id);
        let listed = listed.map(|(id, address)| (Some(id), address.clone()));
        listed.chain(cluster.bootstrap.iter().map(|address| (None, address.clone()))).collect()
    }

    /// Whether the configuration names a node of this number.
    pub(crate) fn names(&self, id: i32) -> bool {
        let mut members = self.ensemble.membership.iter().flat_map(|membership| membership.named.iter());
        self.ensemble.cluster.voters.iter().any(|voter| voter.id == id)
            || members.any(|(member, _)| member == id)
    }
}

/// How a node is reached, and reaches others.
pub enum Network {
    /// By sockets. The node opens its ports itself.
    Sockets,
    /// By sockets. The ports are open already, so that others could be told of them first.
    Opened(Ports),
    /// By whoever started it, who hands in bytes ([`crate::Node::kafka`], [`crate::Node::zookeeper`]) and carries those of the node; without a carrier it is alone.
    Carried(Option<Peers>),
}
