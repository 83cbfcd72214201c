//! Nodes and ensembles in the test's process, on free loopback ports.
use crate::within;
use base::World;
use controller::config::BrokerConfig;
use ensemble::ConfiguredVoter;
use net::Address;
use node::{Network, Node, Ports, Settings};
use std::net::SocketAddr;
use tempfile::TempDir;
use zookeeper::{Whitelist, ZooKeeperConfig};
use zookeeper_client::Client;

/// Settings that keep tests quick.
const QUICK: &[(&str, &str)] = &[
    ("listeners", "PLAINTEXT://127.0.0.1:0"),
    ("offsets.topic.num.partitions", "3"),
    ("group.initial.rebalance.delay.ms", "0"),
    ("num.partitions", "1"),
];

/// A node and its data directory.
pub struct Running {
    pub node: Node,
    pub dir: TempDir,
}

impl Running {
    /// Where ZooKeeper clients connect.
    pub fn zookeeper(&self) -> SocketAddr {
        self.node.places().zookeeper.expect("a ZooKeeper client port")
    }

    /// The first listener for Kafka clients.
    pub fn kafka(&self) -> SocketAddr {
        self.node.places().kafka[0]
    }

    pub async fn kafka_client(&self) -> crate::kafka::Client {
        crate::kafka::Client::connect(self.kafka()).await
    }

    /// A ZooKeeper client.
    pub async fn client(&self) -> Client {
        within(Client::connect(&self.zookeeper().to_string())).await.expect("a session")
    }

    /// Stops the node and leaves its data.
    pub async fn stop(self) -> TempDir {
        assert_eq!(within(self.node.stop()).await, Ok(0), "connections were left open");
        self.dir
    }
}

/// The settings of a node that serves both protocols.
pub fn settings(directory: &TempDir, id: i32) -> Settings {
    let overrides = [("node.id", &*id.to_string()), ("offsets.topic.num.partitions", "1")];
    Settings { zookeeper: Some(zookeeper_config()), ..broker_settings(directory, &overrides) }
}

fn broker_settings(directory: &TempDir, overrides: &[(&str, &str)]) -> Settings {
    let path = directory.path().display().to_string();
    let pairs = QUICK.iter().chain(overrides).copied().chain([("log.dirs", path.as_str())]);
    Settings::new(BrokerConfig::from_file(pairs).expect("valid settings").0)
}

/// A free client port with all four-letter commands enabled.
pub(crate) fn zookeeper_config() -> ZooKeeperConfig {
    ZooKeeperConfig {
        client_port: 0,
        client_port_address: Some("127.0.0.1".to_owned()),
        four_letter_commands: Whitelist::parse("*"),
        ..ZooKeeperConfig::default()
    }
}

/// An empty directory.
pub fn new_temp_dir() -> TempDir {
    tempfile::tempdir().expect("a temporary directory")
}

/// Starts a standalone node; `adjust` changes its settings.
pub async fn start(adjust: impl FnOnce(&mut Settings)) -> Running {
    start_in(new_temp_dir(), 0, adjust).await
}

/// The same with this directory and node ID.
pub async fn start_in(dir: TempDir, id: i32, adjust: impl FnOnce(&mut Settings)) -> Running {
    let mut settings = settings(&dir, id);
    adjust(&mut settings);
    let node =
        within(Node::start(World::system(), Network::Sockets, settings)).await.expect("the node starts");
    Running { node, dir }
}

/// A node that is not open yet. Its ports are bound, so that other nodes can be configured with them.
pub struct Bound {
    pub settings: Settings,
    pub ports: Ports,
    dir: TempDir,
}

impl Bound {
    /// A node with these broker settings and no ZooKeeper client port.
    pub async fn new(overrides: &[(&str, &str)]) -> Bound {
        Bound::on(new_temp_dir(), overrides).await
    }

    /// The same on a directory that may have data.
    pub(crate) async fn on(directory: TempDir, overrides: &[(&str, &str)]) -> Bound {
        Bound::with(broker_settings(&directory, overrides), directory).await
    }

    async fn with(settings: Settings, dir: TempDir) -> Bound {
        Bound { ports: Ports::open(&settings).await.expect("free ports"), settings, dir }
    }

    /// The address of a listener.
    pub fn address(&self, listener: usize) -> SocketAddr {
        self.ports.listeners().expect("local addresses")[listener].1
    }

    /// The node as a voter that is reached at its first listener.
    pub fn voter(&self) -> ConfiguredVoter {
        let address = Address { host: "127.0.0.1".to_owned(), port: self.address(0).port() };
        ConfiguredVoter { id: self.settings.ensemble.node_id, address }
    }

    /// Sets the initial voters.
    pub fn among(mut self, voters: Vec<ConfiguredVoter>) -> Bound {
        self.settings.for_peers = self.settings.broker.listeners.first().cloned();
        self.settings.cluster_size = voters.len();
        self.settings.ensemble.cluster.voters = voters;
        self
    }

    /// Opens the node. It serves other nodes, but no clients yet.
    pub async fn open(self) -> Running {
        self.open_in(World::system()).await
    }

    /// The same with this clock and disk.
    pub async fn open_in(self, world: World) -> Running {
        let Bound { dir, settings, ports } = self;
        let opening = Node::open(world, Network::Opened(ports), settings);
        Running { node: opening.await.expect("the node opens"), dir }
    }
}

/// Binds nodes 1, 2, ... of one ensemble, one for each directory.
pub async fn bind_ensemble(directories: Vec<TempDir>, adjust: impl Fn(&mut Settings)) -> Vec<Bound> {
    let mut bound = Vec::new();
    for (id, directory) in (1..).zip(directories) {
        let mut settings = settings(&directory, id);
        adjust(&mut settings);
        settings.ensemble.cluster.follows_files = true;
        bound.push(Bound::with(settings, directory).await);
    }
    let voters: Vec<_> = bound.iter().map(Bound::voter).collect();
    bound.into_iter().map(|member| member.among(voters.clone())).collect()
}

/// Opens nodes 1, 2, ... of one ensemble; they don't serve yet.
pub async fn open_ensemble(count: i32, adjust: impl Fn(&mut Settings)) -> Vec<Running> {
    open_ensemble_in((0..count).map(|_| new_temp_dir()).collect(), adjust).await
}

/// The same with a directory for each.
pub async fn open_ensemble_in(dirs: Vec<TempDir>, adjust: impl Fn(&mut Settings)) -> Vec<Running> {
    // Together, because a node with a copy of another's directory waits for that node.
    let members = bind_ensemble(dirs, adjust).await.into_iter();
    let opening: Vec<_> = members.map(|member| tokio::spawn(member.open())).collect();
    let mut opened = Vec::new();
    for running in opening {
        opened.push(running.await.expect("no panic"));
    }
    opened
}

/// Makes all of the nodes serve clients.
pub async fn serve_all(opened: Vec<Running>) -> Vec<Running> {
    let serving = opened.into_iter().map(|mut running| {
        tokio::spawn(async move {
            within(running.node.serve()).await.expect("the node is serving requests");
            running
        })
    });
    let serving: Vec<_> = serving.collect();
    let mut all = Vec::new();
    for running in serving {
        all.push(running.await.expect("no panic"));
    }
    all
}
