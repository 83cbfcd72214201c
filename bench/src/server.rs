//! A cluster under measurement: one or three processes of one kind on free ports, with data in a directory of its own.
//!
//! Invariants: the processes end and the directory goes when the cluster is dropped; what a killed node had used counts on.
use super::launch::{Launch, Layout};
use super::packet_filter::PacketFilter;
use super::process::{Process, Usage};
use super::{ready, security};
use anyhow::{Context as _, Result, bail, ensure};
use base::SystemClock;
use rustix::process::Signal;
use std::net::{Ipv4Addr, SocketAddr, TcpListener};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU16, Ordering};
use std::time::Duration;
use tempfile::TempDir;

/// Ports below the ephemeral range, so that none of ten thousand connections takes a port that a node will need.
const PORT_FIRST: u16 = 20_000;
const PORT_LAST: u16 = 32_000;
/// The end of a node's output that an error shows.
const OUTPUT_SHOWN: usize = 3_000;
/// The retry interval and the timeout of a client that waits for a server.
const PAUSE: Duration = Duration::from_millis(1);
const TIMEOUT_US: u64 = 120_000_000;

/// Which server.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Kind {
    Zoolog,
    /// Apache ZooKeeper.
    ZooKeeper,
    /// Apache Kafka, each node broker and controller.
    Kafka,
    /// A Kafka cluster and an independent ZooKeeper ensemble of the same size.
    ZooKeeperAndKafka,
}

impl Kind {
    /// The product name.
    pub(crate) const fn name(self) -> &'static str {
        match self {
            Kind::Zoolog => "Zoolog",
            Kind::ZooKeeper => "ZooKeeper",
            Kind::Kafka => "Kafka",
            Kind::ZooKeeperAndKafka => "ZooKeeper and Kafka",
        }
    }

    /// Whether it is JIT-compiled, so that it needs a long warm-up.
    pub(crate) const fn uses_jit(self) -> bool {
        matches!(self, Kind::ZooKeeper | Kind::Kafka | Kind::ZooKeeperAndKafka)
    }
}

/// When partitions are flushed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Flush {
    /// Zoolog flushes before it acknowledges, and Kafka does not.
    #[default]
    Default,
    /// Both do (`flush.messages=1`).
    Each,
    /// Neither does.
    Never,
}

/// Settings that a comparison may vary.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Variant {
    pub(crate) flush: Flush,
    /// The nodes reach each other through the delayed link of `network`.
    pub(crate) is_delayed: bool,
    /// The nodes use TLS and an authorizer, and have the client listeners of `security`.
    pub(crate) is_secure: bool,
}

/// The paths and resources of a benchmark session.
#[derive(Clone, Debug)]
pub(crate) struct Context {
    /// The checkout.
    pub(crate) root: PathBuf,
    /// Our server.
    pub(crate) binary: PathBuf,
    /// The directory with a directory of jars for each of Apache's servers.
    pub(crate) jars: PathBuf,
    /// A Python with the client libraries of compat/requirements.txt.
    pub(crate) python: PathBuf,
    /// The directory in which clusters create their own; it decides which disk is measured.
    pub(crate) directory: PathBuf,
    pub(crate) clock: Arc<SystemClock>,
}

pub(crate) struct Cluster {
    nodes: Vec<Option<Process>>,
    /// The ZooKeeper ensemble of [`Kind::ZooKeeperAndKafka`], whose `nodes` are the Kafka brokers.
    ensemble: Option<Box<Cluster>>,
    launch: Launch,
    /// The CPU time of nodes that were killed.
    ended: Duration,
    /// The filter of the delayed link, if the nodes use that link.
    pub(crate) filter: Option<Arc<PacketFilter>>,
    _directory: TempDir,
}

impl Cluster {
    /// Starts a cluster and waits until every node serves.
    pub(crate) fn start(context: &Context, kind: Kind, nodes: usize, variant: Variant) -> Result<Cluster> {
        let mut cluster = Cluster::prepare(context, kind, nodes, variant)?;
        cluster.spawn()?;
        cluster.wait()?;
        Ok(cluster)
    }

    /// Makes everything that a cluster needs to start.
    pub(crate) fn prepare(context: &Context, kind: Kind, nodes: usize, variant: Variant) -> Result<Cluster> {
        let directory = tempfile::Builder::new().prefix("zoolog-bench-").tempdir_in(&context.directory);
        let directory =
            directory.with_context(|| format!("creating a directory in {}", context.directory.display()))?;
        let mut layout = Layout::default();
        let Layout { zookeeper, kafka, quorum, election, secure_zookeeper, secure_kafka, inter_node } =
            &mut layout;
        for ports in [zookeeper, kafka, quorum, election, secure_zookeeper, secure_kafka, inter_node] {
            *ports = (0..nodes).map(|_| free_address()).collect::<Result<_>>()?;
        }
        if variant.is_secure {
            security::create_certificate(directory.path())?;
        }
        let launch = Launch {
            context: context.clone(),
            kind,
            variant,
            layout,
            directory: directory.path().to_owned(),
        };
        for node in 0..nodes {
            launch.prepare(node)?;
        }
        let ensemble = (kind == Kind::ZooKeeperAndKafka)
            .then(|| Cluster::start(context, Kind::ZooKeeper, nodes, variant).map(Box::new))
            .transpose()?;
        let nodes = (0..nodes).map(|_| None).collect();
        Ok(Cluster { nodes, ensemble, launch, ended: Duration::ZERO, filter: None, _directory: directory })
    }

    /// Appends lines to the configuration files of a prepared cluster.
    pub(crate) fn add_settings(&self, lines: &str) -> Result<()> {
        for file in (0..self.nodes.len()).map(|node| self.launch.file(node)) {
            std::fs::write(&file, std::fs::read_to_string(&file)? + lines)?;
        }
        Ok(())
    }

    /// Starts the processes of a prepared cluster, without waiting for anything.
    pub(crate) fn spawn(&mut self) -> Result<()> {
        (0..self.nodes.len()).try_for_each(|node| self.restart(node))
    }

    /// Waits until every node that runs serves clients.
    pub(crate) fn wait(&mut self) -> Result<()> {
        let running: Vec<usize> = (0..self.nodes.len()).filter(|node| self.nodes[*node].is_some()).collect();
        for node in &running {
            if let Err(error) = ready::wait(self, *node, running.len()) {
                let output = std::fs::read_to_string(self.launch.output(*node)).unwrap_or_default();
                let shown = output.len().saturating_sub(OUTPUT_SHOWN);
                let shown = (shown..).find(|at| output.is_char_boundary(*at)).unwrap_or_default();
                bail!("{:?}, node {}: {error:#}\n{}", self.launch.kind, node + 1, &output[shown..]);
            }
        }
        Ok(())
    }

    pub(crate) fn kind(&self) -> Kind {
        self.launch.kind
    }

    pub(crate) fn context(&self) -> &Context {
        &self.launch.context
    }

    pub(crate) fn clock(&self) -> &SystemClock {
        &self.launch.context.clock
    }

    /// The ZooKeeper client address of each node. Unused in a Kafka cluster.
    pub(crate) fn zookeeper(&self) -> &[SocketAddr] {
        &self.ensemble.as_deref().unwrap_or(self).launch.layout.zookeeper
    }

    /// The Kafka client address of each node (node `i` has the ID `i + 1`). Unused in a ZooKeeper ensemble.
    pub(crate) fn kafka(&self) -> &[SocketAddr] {
        &self.launch.layout.kafka
    }

    /// The TLS ports for ZooKeeper clients of a secure cluster.
    pub(crate) fn secure_zookeeper(&self) -> &[SocketAddr] {
        &self.launch.layout.secure_zookeeper
    }

    /// The listeners with TLS and SCRAM for Kafka clients of a secure cluster.
    pub(crate) fn secure_kafka(&self) -> &[SocketAddr] {
        &self.launch.layout.secure_kafka
    }

    /// The directory with the configuration files and the certificate.
    pub(crate) fn directory(&self) -> &Path {
        &self.launch.directory
    }

    /// The process of a node that runs.
    pub(crate) fn process(&self, node: usize) -> Result<&Process> {
        self.nodes[node].as_ref().with_context(|| format!("node {} does not run", node + 1))
    }

    /// Where the nodes keep their data.
    pub(crate) fn data(&self) -> impl Iterator<Item = PathBuf> {
        (0..self.nodes.len()).map(|node| self.launch.data(node))
    }

    /// Fails if a node that should run has ended.
    pub(crate) fn check(&mut self) -> Result<()> {
        self.ensemble.iter_mut().try_for_each(|ensemble| ensemble.check())?;
        self.nodes.iter_mut().flatten().try_for_each(Process::check)
    }

    /// Retries until success. Returns the result and the milliseconds since `begun_us`.
    pub(crate) fn until<T>(
        &mut self,
        begun_us: u64,
        mut attempt: impl FnMut(&Cluster) -> Result<T>,
    ) -> Result<(T, f64)> {
        loop {
            let result = attempt(self);
            let took_us = crate::now_us(self.clock()) - begun_us;
            match result {
                Ok(value) => return Ok((value, took_us as f64 / 1e3)),
                Err(error) if took_us > TIMEOUT_US => return Err(error),
                Err(_) => std::thread::sleep(PAUSE),
            }
            self.check()?;
        }
    }

    /// The ids of the processes that run.
    pub(crate) fn processes(&self) -> impl Iterator<Item = u32> {
        self.nodes.iter().flatten().map(Process::id)
    }

    /// The resource usage of all nodes: CPU time including killed nodes, and the memory of running ones.
    pub(crate) fn usage(&self) -> Result<Usage> {
        let mut sum = Usage { cpu: self.ended, ..Usage::default() };
        for process in self.nodes.iter().flatten() {
            sum += process.usage()?;
        }
        Ok(sum)
    }

    /// Kills a node immediately. The kernel closes its connections.
    pub(crate) fn kill(&mut self, node: usize) -> Result<()> {
        self.stop(node, Signal::KILL)
    }

    /// Shuts a node down cleanly.
    pub(crate) fn terminate(&mut self, node: usize) -> Result<()> {
        self.stop(node, Signal::TERM)
    }

    fn stop(&mut self, node: usize, signal: Signal) -> Result<()> {
        if let Some(process) = self.nodes[node].take() {
            self.ended += process.usage()?.cpu;
            process.stop(signal)?;
        }
        Ok(())
    }

    /// Starts a node that was killed, or never started, without waiting for it.
    pub(crate) fn restart(&mut self, node: usize) -> Result<()> {
        ensure!(self.nodes[node].is_none(), "node {} runs already", node + 1);
        let process = Process::spawn(&mut self.launch.command(node)?, &self.launch.output(node))?;
        self.nodes[node] = Some(process);
        Ok(())
    }
}

/// A free local port. Ports are allocated in rotation.
fn free_address() -> Result<SocketAddr> {
    static NEXT: AtomicU16 = AtomicU16::new(0);
    let span = PORT_LAST - PORT_FIRST;
    // Two benchmarks on one host rarely start at the same port.
    let begin = (std::process::id() % u32::from(span)) as u16;
    for _ in 0..span {
        let offset = NEXT.fetch_add(1, Ordering::Relaxed).wrapping_add(begin) % span;
        let address = SocketAddr::from((Ipv4Addr::LOCALHOST, PORT_FIRST + offset));
        if TcpListener::bind(address).is_ok() {
            return Ok(address);
        }
    }
    bail!("no port from {PORT_FIRST} to {PORT_LAST} is free")
}
