//! The node of the binary for a test, on a free port.
use crate::wire::Client;
use base::World;
use broker::Broker;
use controller::Controller;
use controller::config::BrokerConfig;
use ensemble::{ConfiguredVoter, EmbeddedClient, Mode};
use node::{Network, Ports, Settings};
use std::net::SocketAddr;
use std::path::Path;
use std::sync::Arc;
use tempfile::TempDir;

/// Settings that keep tests quick.
const QUICK: &[(&str, &str)] = &[
    ("listeners", "PLAINTEXT://127.0.0.1:0"),
    ("offsets.topic.num.partitions", "3"),
    ("group.initial.rebalance.delay.ms", "0"),
    ("num.partitions", "1"),
];

/// What a node is started with: its ports are open, so that others can be told of them.
pub(crate) struct Bound {
    pub(crate) settings: Settings,
    pub(crate) ports: Ports,
    folder: TempDir,
}

/// A node that answers other nodes and no clients.
pub(crate) struct Opened {
    pub(crate) address: SocketAddr,
    pub(crate) node: node::Node,
    folder: TempDir,
}

pub(crate) struct Node {
    pub(crate) id: i32,
    pub(crate) address: SocketAddr,
    pub(crate) controller: Controller,
    pub(crate) broker: Arc<Broker>,
    pub(crate) coordinators: Arc<coordinators::Coordinators>,
    /// A client of the tree in the same process.
    pub(crate) tree: EmbeddedClient,
    pub(crate) node: node::Node,
    /// What the node keeps on the disk.
    pub(crate) folder: TempDir,
}

impl Bound {
    /// The settings of a node and its open ports.
    pub(crate) async fn new(settings: &[(&str, &str)]) -> Bound {
        Bound::on(tempfile::tempdir().expect("a temporary folder"), settings).await
    }

    /// The same for a node that may have data.
    async fn on(folder: TempDir, settings: &[(&str, &str)]) -> Bound {
        let path = folder.path().display().to_string();
        let pairs = QUICK.iter().chain(settings).copied().chain([("log.dirs", path.as_str())]);
        let (config, _) = BrokerConfig::from_file(pairs).expect("good settings");
        let settings = Settings::new(config);
        let ports = Ports::open(&settings).await.expect("a free port");
        Bound { settings, ports, folder }
    }

    /// Where a listener can be reached.
    pub(crate) fn address(&self, listener: usize) -> SocketAddr {
        self.ports.listeners().expect("the system knows its sockets")[listener].1
    }

    /// Lets the node's ensemble begin with these voters, which know it by its first listener.
    pub(crate) fn among(mut self, voters: Vec<ConfiguredVoter>) -> Bound {
        self.settings.for_peers = self.settings.broker.listeners.first().cloned();
        self.settings.cluster_size = voters.len();
        self.settings.ensemble.cluster.voters = voters;
        self
    }

    pub(crate) async fn open(self) -> Opened {
        self.open_in(World::system()).await
    }

    /// Opens a node that has this clock.
    pub(crate) async fn open_in(self, world: World) -> Opened {
        let address = self.address(0);
        let Bound { settings, ports, folder } = self;
        let opened = node::Node::open(world, Network::Opened(ports), settings).await;
        Opened { address, node: opened.expect("the node opens"), folder }
    }
}

impl Opened {
    /// A node that is alone.
    pub(crate) async fn alone(settings: &[(&str, &str)]) -> Opened {
        Bound::new(settings).await.open().await
    }

    /// Starts the rest and serves clients.
    pub(crate) async fn serve(self) -> Node {
        let Opened { address, mut node, folder } = self;
        node.serve().await.expect("the node is serving requests");
        let tree = EmbeddedClient::connect(node.ensemble(), 30_000).await.expect("a session");
        let controller = node.controller().expect("a serving node has a controller").clone();
        let broker = node.broker().expect("a serving node has a broker").clone();
        let coordinators = node.coordinators().expect("a serving node has coordinators").clone();
        Node { id: controller.node_id(), address, controller, broker, coordinators, tree, node, folder }
    }

    pub(crate) async fn client(&self) -> Client {
        Client::connect(self.address).await
    }

    pub(crate) async fn stop(self) {
        assert_eq!(self.node.stop().await, Ok(0), "connections were left behind");
    }
}

impl Node {
    pub(crate) async fn start() -> Node {
        Node::with(&[]).await
    }

    /// A node with more settings.
    pub(crate) async fn with(settings: &[(&str, &str)]) -> Node {
        Opened::alone(settings).await.serve().await
    }

    pub(crate) async fn client(&self) -> Client {
        Client::connect(self.address).await
    }

    pub(crate) fn stats(&self) -> kafka::FrontendStats {
        self.node.kafka().stats()
    }

    pub(crate) fn leads_quorum(&self) -> bool {
        self.node.ensemble().status().mode == Mode::Leader
    }

    /// Closes the port and all connections at once, as the end of a process does. The rest lives on in what is given back.
    pub(crate) fn vanish(self) -> impl Sized {
        let Node { node, tree, folder, .. } = self;
        (node.vanish(), tree, folder)
    }

    /// Stops the node as a process does it.
    pub(crate) async fn stop(self) {
        assert_eq!(self.node.stop().await, Ok(0), "connections were left behind");
    }

    /// Stops the node and starts it with its data and other settings.
    pub(crate) async fn restart(self, settings: &[(&str, &str)]) -> Node {
        self.reopen(settings).await.serve().await
    }

    /// The same, but the node does not serve clients yet.
    pub(crate) async fn reopen(self, settings: &[(&str, &str)]) -> Opened {
        self.reopen_after(settings, |_| {}).await
    }

    /// The same; `change` gets the data directory while the node is stopped.
    pub(crate) async fn reopen_after(self, settings: &[(&str, &str)], change: impl FnOnce(&Path)) -> Opened {
        let Node { node, tree, folder, controller, broker, coordinators, .. } = self;
        drop((tree, controller, broker, coordinators));
        assert_eq!(node.stop().await, Ok(0), "connections were left behind");
        change(folder.path());
        Bound::on(folder, settings).await.open().await
    }
}
