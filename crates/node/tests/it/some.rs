//! Nodes on free ports of the loopback address.
use base::World;
use controller::config::BrokerConfig;
use ensemble::ConfiguredVoter;
use net::Address;
use node::{Network, Node, Ports, Settings};
use std::future::Future;
use std::net::SocketAddr;
use std::time::Duration;
use tempfile::TempDir;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use zookeeper::{Whitelist, ZooKeeperConfig};
use zookeeper_client::Client;

/// How long anything may take before a test is called hung.
const TIMEOUT: Duration = Duration::from_secs(60);
/// The pause between two looks at something that is waited for.
const POLL_INTERVAL: Duration = Duration::from_millis(10);

/// A node with its folder.
pub(crate) struct Running {
    pub(crate) node: Node,
    pub(crate) folder: TempDir,
}

impl Running {
    /// Where ZooKeeper clients connect.
    pub(crate) fn zookeeper(&self) -> SocketAddr {
        self.node.places().zookeeper.expect("a door for ZooKeeper clients")
    }

    /// A ZooKeeper client.
    pub(crate) async fn client(&self) -> Client {
        within(Client::connect(&self.zookeeper().to_string())).await.expect("a session")
    }

    /// Stops the node and leaves its data.
    pub(crate) async fn stop(self) -> TempDir {
        within(self.node.stop()).await.expect("a clean stop");
        self.folder
    }
}

/// The settings of a node with both doors.
pub(crate) fn settings(folder: &TempDir, id: i32) -> Settings {
    let (folder, id) = (folder.path().display().to_string(), id.to_string());
    let pairs = [
        ("node.id", id.as_str()),
        ("listeners", "PLAINTEXT://127.0.0.1:0"),
        ("log.dirs", folder.as_str()),
        ("offsets.topic.num.partitions", "1"),
    ];
    let (broker, _) = BrokerConfig::from_file(pairs).expect("good settings");
    let frontend = ZooKeeperConfig {
        client_port: 0,
        client_port_address: Some("127.0.0.1".to_owned()),
        four_letter_words: Whitelist::parse("*"),
        ..ZooKeeperConfig::default()
    };
    Settings { zookeeper: Some(frontend), ..Settings::new(broker) }
}

/// An empty folder.
pub(crate) fn new_folder() -> TempDir {
    tempfile::tempdir().expect("a temporary folder")
}

/// Starts a node that is alone; `adjust` changes its settings.
pub(crate) async fn start(adjust: impl FnOnce(&mut Settings)) -> Running {
    start_in(new_folder(), 0, adjust).await
}

/// The same with this folder and number.
pub(crate) async fn start_in(folder: TempDir, id: i32, adjust: impl FnOnce(&mut Settings)) -> Running {
    let mut settings = settings(&folder, id);
    adjust(&mut settings);
    let node =
        within(Node::start(World::system(), Network::Sockets, settings)).await.expect("the node starts");
    Running { node, folder }
}

/// A node of an ensemble that has its ports and is not open yet.
pub(crate) struct Bound {
    folder: TempDir,
    settings: Settings,
    ports: Ports,
}

impl Bound {
    pub(crate) async fn open(self) -> Running {
        let Bound { folder, settings, ports } = self;
        let opening = Node::open(World::system(), Network::Opened(ports), settings);
        Running { node: opening.await.expect("the node opens"), folder }
    }
}

/// Nodes 1, 2, ... of one ensemble, which have these folders.
pub(crate) async fn bind_ensemble(folders: Vec<TempDir>, adjust: impl Fn(&mut Settings)) -> Vec<Bound> {
    let mut bound = Vec::new();
    for (id, folder) in (1..).zip(folders) {
        let mut settings = settings(&folder, id);
        adjust(&mut settings);
        let ports = Ports::open(&settings).await.expect("free ports");
        bound.push(Bound { folder, settings, ports });
    }
    let voters = (1..).zip(&bound).map(|(id, member)| {
        let port = member.ports.listeners().expect("the system knows its sockets")[0].1.port();
        ConfiguredVoter { id, address: Address { host: "127.0.0.1".to_owned(), port } }
    });
    let voters: Vec<_> = voters.collect();
    for Bound { settings, .. } in &mut bound {
        settings.for_peers = settings.broker.listeners.first().cloned();
        settings.ensemble.cluster.voters = voters.clone();
        settings.ensemble.cluster.follows_files = true;
        settings.cluster_size = voters.len();
    }
    bound
}

/// Opens nodes 1, 2, ... of one ensemble; they don't serve yet.
pub(crate) async fn open_ensemble(count: i32, adjust: impl Fn(&mut Settings)) -> Vec<Running> {
    open_ensemble_in((0..count).map(|_| new_folder()).collect(), adjust).await
}

/// The same with a folder for each.
pub(crate) async fn open_ensemble_in(folders: Vec<TempDir>, adjust: impl Fn(&mut Settings)) -> Vec<Running> {
    let mut opened = Vec::new();
    for member in bind_ensemble(folders, adjust).await {
        opened.push(member.open().await);
    }
    opened
}

/// Lets all of them serve.
pub(crate) async fn serve_all(opened: Vec<Running>) -> Vec<Running> {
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

/// Waits, but not forever.
pub(crate) async fn within<T>(future: impl Future<Output = T>) -> T {
    tokio::time::timeout(TIMEOUT, future).await.expect("it happens in time")
}

/// Waits until something holds.
pub(crate) async fn until<F: Future<Output = bool>>(mut holds: impl FnMut() -> F) {
    within(async {
        while !holds().await {
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    })
    .await;
}

/// The answer to a four-letter word.
pub(crate) async fn ask(address: SocketAddr, word: &str) -> String {
    let mut stream = TcpStream::connect(address).await.expect("the port is open");
    stream.write_all(word.as_bytes()).await.expect("the word is sent");
    let mut answer = String::new();
    within(stream.read_to_string(&mut answer)).await.expect("an answer in text");
    answer
}
