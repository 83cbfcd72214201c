//! The directory, the ports and the processes of a temporary cluster.
//!
//! Invariant: a node has the same ports after a restart.
use super::proxy::Proxy;
use crate::cli::Dev;
use crate::dev::{READY, human_readable, pass_on, send_signal};
use base::properties::Properties;
use rustix::process::Signal;
use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::sync::Arc;
use std::time::Duration;
use tempfile::TempDir;
use tokio::io::{AsyncBufReadExt as _, BufReader};
use tokio::net::TcpSocket;
use tokio::process::{Child, Command};
use tokio::task::JoinHandle;

/// The settings that make a short test fast. Overrides can change them.
const SETTINGS: [(&str, &str); 10] = [
    ("group.initial.rebalance.delay.ms", "0"),
    ("group.streams.initial.rebalance.delay.ms", "0"),
    ("group.consumer.assignment.interval.ms", "0"),
    ("group.share.assignment.interval.ms", "0"),
    ("group.streams.assignment.interval.ms", "0"),
    ("offsets.topic.num.partitions", "1"),
    ("transaction.state.log.num.partitions", "1"),
    ("share.coordinator.state.topic.num.partitions", "1"),
    ("log.dir.ballast.bytes", "0"),
    ("listener.security.protocol.map", "CLIENT:PLAINTEXT,INTERNAL:PLAINTEXT"),
];
/// Other names of the keys that `Node::settings` sets, and keys that would move data out of the temporary directory.
const RESERVED_KEYS: [&str; 6] =
    ["broker.id", "log.dir", "metadata.log.dir", "dataDir", "dataLogDir", "port"];

/// How long to wait for one starting node before the next one is checked.
const READY_TURN: Duration = Duration::from_millis(5);

/// The addresses on which a node's process listens.
pub(super) struct Ports {
    client: SocketAddr,
    /// The Kafka listener for other nodes and for commands, whose requests must not be failed.
    pub(super) internal: SocketAddr,
    pub(super) zookeeper: SocketAddr,
    pub(super) registry: Option<SocketAddr>,
    pub(super) http: SocketAddr,
}

pub(super) struct Node {
    pub(super) id: i32,
    /// The proxy's addresses.
    pub(super) kafka: SocketAddr,
    pub(super) zookeeper: SocketAddr,
    pub(super) ports: Ports,
    process: Option<Process>,
}

struct Process {
    /// Its standard input stays open, because the node ends when that is closed.
    child: Child,
    is_frozen: bool,
    /// Returns whether the node has become ready. `None` once that is known.
    ready: Option<JoinHandle<bool>>,
    log: JoinHandle<()>,
}

pub(super) struct Nodes {
    nodes: Vec<Node>,
    pub(super) proxy: Arc<Proxy>,
    directory: TempDir,
    log_level: Option<String>,
    _reservations: Vec<TcpSocket>,
}

/// Lets the kernel choose a port. While the socket is bound without listening, Linux gives the port to no other program that asks for a
/// free one, and refuses connections. The node can still listen on it.
fn reserve(reservations: &mut Vec<TcpSocket>) -> io::Result<SocketAddr> {
    let socket = TcpSocket::new_v4()?;
    socket.set_reuseaddr(true)?;
    socket.bind((Ipv4Addr::LOCALHOST, 0).into())?;
    let address = socket.local_addr()?;
    reservations.push(socket);
    Ok(address)
}

impl Node {
    fn new(id: i32, dev: &Dev, proxy: &Arc<Proxy>, reservations: &mut Vec<TcpSocket>) -> io::Result<Node> {
        let mut port = || reserve(reservations);
        let registry = (!dev.no_schema_registry).then(&mut port).transpose()?;
        let ports = Ports { client: port()?, internal: port()?, zookeeper: port()?, registry, http: port()? };
        let (kafka, zookeeper) =
            (proxy.serve_kafka(id, ports.client)?, proxy.serve_zookeeper(ports.zookeeper)?);
        Ok(Node { id, kafka, zookeeper, ports, process: None })
    }

    /// The settings that no override may change.
    fn settings(&self, voters: &str, directory: &Path) -> Vec<(&'static str, String)> {
        let Ports { client, internal, zookeeper, registry, http } = &self.ports;
        vec![
            ("node.id", self.id.to_string()),
            ("log.dirs", directory.join(format!("node{}", self.id)).display().to_string()),
            ("controller.quorum.voters", voters.to_owned()),
            ("listeners", format!("CLIENT://{client},INTERNAL://{internal}")),
            ("advertised.listeners", format!("CLIENT://{},INTERNAL://{internal}", self.kafka)),
            ("inter.broker.listener.name", "INTERNAL".to_owned()),
            ("clientPortAddress", zookeeper.ip().to_string()),
            ("clientPort", zookeeper.port().to_string()),
            ("admin.serverAddress", http.ip().to_string()),
            ("admin.serverPort", http.port().to_string()),
            ("schema.registry.listeners", registry.map(|it| format!("http://{it}")).unwrap_or_default()),
        ]
    }

    /// Whether the process runs and is not frozen.
    pub(super) fn is_running(&self) -> bool {
        self.process.as_ref().is_some_and(|it| !it.is_frozen)
    }

    pub(super) async fn kill(&mut self) -> Result<(), String> {
        let Some(mut process) = self.process.take() else { return Ok(()) };
        process.child.kill().await.map_err(|error| format!("cannot kill node {}: {error}", self.id))
    }

    pub(super) fn set_frozen(&mut self, is_frozen: bool) -> Result<(), String> {
        let id = self.id;
        let process = self.process.as_mut().ok_or_else(|| format!("node {id} is not running; restart it"))?;
        process.is_frozen = is_frozen;
        send_signal(&process.child, if is_frozen { Signal::STOP } else { Signal::CONT })
            .map_err(|error| format!("cannot send a signal to node {id}: {error}"))
    }

    /// `Some` once the node is ready or has exited.
    async fn take_readiness(&mut self) -> Option<Result<(), String>> {
        let Some(process) = self.process.as_mut().filter(|it| !it.is_frozen) else { return Some(Ok(())) };
        let Some(ready) = &mut process.ready else { return Some(Ok(())) };
        let is_ready = tokio::time::timeout(READY_TURN, ready).await.ok()?;
        process.ready = None;
        if is_ready.unwrap_or(false) {
            return Some(Ok(()));
        }
        // The log has the reason.
        let _printed = (&mut process.log).await;
        self.process = None;
        Some(Err(format!("node {} did not start; standard error has the reason", self.id)))
    }
}

impl Nodes {
    /// Creates the directory with the configuration files, and opens the ports for clients.
    pub(super) fn prepare(dev: &Dev, log_level: Option<&str>) -> Result<Nodes, String> {
        let (proxy, mut reservations) = (Arc::new(Proxy::default()), Vec::new());
        let nodes = (1..=dev.nodes.into()).map(|id| Node::new(id, dev, &proxy, &mut reservations));
        let nodes: Vec<Node> =
            nodes.collect::<io::Result<_>>().map_err(|error| format!("cannot open a port: {error}"))?;
        if !cfg!(target_os = "linux") {
            // Other kernels let only one socket bind an address.
            reservations.clear();
        }
        let directory = TempDir::with_prefix(super::unsynced::DIRECTORY_PREFIX)
            .map_err(|error| format!("cannot create a temporary directory; check TMPDIR: {error}"))?;
        let voters =
            Vec::from_iter(nodes.iter().map(|it| format!("{}@{}", it.id, it.ports.internal))).join(",");
        for node in &nodes {
            let fixed = node.settings(&voters, directory.path());
            let is_fixed = |key: &str| RESERVED_KEYS.contains(&key) || fixed.iter().any(|it| it.0 == key);
            if let Some((key, _)) = dev.overrides.iter().find(|(key, _)| is_fixed(key)) {
                return Err(format!(
                    "--temporary chooses the ports and directories; remove the override of {key}"
                ));
            }
            let fixed = fixed.iter().filter(|it| !it.1.is_empty()).map(|(key, value)| (*key, &**value));
            let defaults =
                SETTINGS.into_iter().filter(|(key, _)| dev.overrides.iter().all(|it| it.0 != *key));
            let overrides = dev.overrides.iter().map(|(key, value)| (&**key, &**value));
            let properties: Properties = fixed.chain(defaults).chain(overrides).collect();
            let file = config_file(directory.path(), node.id);
            std::fs::write(&file, human_readable(&properties))
                .map_err(|error| format!("cannot write {}: {error}", file.display()))?;
        }
        let log_level = log_level.map(str::to_owned);
        Ok(Nodes { nodes, proxy, directory, log_level, _reservations: reservations })
    }

    pub(super) fn all(&self) -> &[Node] {
        &self.nodes
    }

    pub(super) fn directory(&self) -> &Path {
        self.directory.path()
    }

    pub(super) fn get(&mut self, id: i32) -> Result<&mut Node, String> {
        let count = self.nodes.len();
        let node = self.nodes.iter_mut().find(|node| node.id == id);
        node.ok_or_else(|| format!("there is no node {id}; the IDs are 1 to {count}"))
    }

    pub(super) async fn start_all(&mut self) -> Result<(), String> {
        Vec::from_iter(self.nodes.iter().map(|it| it.id)).into_iter().try_for_each(|id| self.start(id))?;
        self.wait_until_ready().await
    }

    /// Starts a node that is not running.
    pub(super) fn start(&mut self, id: i32) -> Result<(), String> {
        let failed = |error: io::Error| format!("cannot start node {id}: {error}");
        let mut command = Command::new(std::env::current_exe().map_err(failed)?);
        command.args(["dev", "--temporary-node"]).arg(config_file(self.directory(), id));
        // A test's RUST_LOG is meant for the program under test.
        command.args(["--log-level", self.log_level.as_deref().unwrap_or("warn")]);
        command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
        // The node removes the directory if this process's group is killed.
        let mut child = command.process_group(0).kill_on_drop(true).spawn().map_err(failed)?;
        let pipes = child.stdout.take().zip(child.stderr.take());
        let (stdout, stderr) = pipes.ok_or_else(|| failed(io::ErrorKind::BrokenPipe.into()))?;
        let ready = base::spawn(async move {
            let mut lines = BufReader::new(stdout).lines();
            while let Ok(Some(line)) = lines.next_line().await {
                if line == READY {
                    return true;
                }
            }
            false
        });
        let log = base::spawn(pass_on(id, stderr));
        self.get(id)?.process = Some(Process { child, is_frozen: false, ready: Some(ready), log });
        Ok(())
    }

    /// Waits for the nodes that are starting. It returns at once without a majority, because they cannot become ready then.
    pub(super) async fn wait_until_ready(&mut self) -> Result<(), String> {
        let mut is_pending = self.nodes.iter().filter(|it| it.is_running()).count() > self.nodes.len() / 2;
        while std::mem::take(&mut is_pending) {
            // A node can wait for another one that has failed, so they take turns.
            for node in &mut self.nodes {
                is_pending |= node.take_readiness().await.transpose()?.is_none();
            }
        }
        Ok(())
    }

    /// Kills the nodes and removes the directory.
    pub(super) async fn remove(mut self) -> Result<(), String> {
        // Frozen nodes do not warn about the end of the others.
        for node in self.nodes.iter_mut().filter(|it| it.is_running()) {
            node.set_frozen(true)?;
        }
        for node in &mut self.nodes {
            node.kill().await?;
        }
        self.directory.close().map_err(|error| format!("cannot remove the temporary directory: {error}"))
    }
}

fn config_file(directory: &Path, id: i32) -> PathBuf {
    directory.join(format!("node{id}.properties"))
}
