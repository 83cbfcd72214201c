//! How each server is configured and started: the files in its directory, and the command line that its own start script would
//! use.
//!
//! Invariant: both sides of a comparison get the same settings where they have the same meaning; everything else stays at its default.
use super::network::REMOTE;
use super::security;
use super::server::{Context, Flush, Kind, Variant};
use anyhow::{Context as _, Result, ensure};
use std::fs;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

/// The directories of `Context::jars`, which are profiles of bench/pom.xml.
pub(crate) const ZOOKEEPER: &str = "zookeeper-3.9.5";
pub(crate) const KAFKA: &str = "kafka-4.3.1";
/// The JVM options of zkServer.sh and zkEnv.sh.
pub(crate) const ZOOKEEPER_JVM: &str = "-Xmx1000m -XX:+HeapDumpOnOutOfMemoryError -Dcom.sun.management.jmxremote \
     -Dcom.sun.management.jmxremote.local.only=false";
/// kafka-server-start.sh's and kafka-run-class.sh's. The last option keeps compiler threads alive, so that their CPU time can be subtracted.
pub(crate) const KAFKA_JVM: &str = "-Xmx1G -Xms1G -server -XX:+UseG1GC -XX:MaxGCPauseMillis=20 -XX:InitiatingHeapOccupancyPercent=35 \
     -XX:+ExplicitGCInvokesConcurrent -XX:MaxInlineLevel=15 -Djava.awt.headless=true -Dcom.sun.management.jmxremote=true \
     -Dcom.sun.management.jmxremote.authenticate=false -Dcom.sun.management.jmxremote.ssl=false -XX:-UseDynamicNumberOfCompilerThreads";
/// The base64 of 16 bytes, as Kafka wants it.
const CLUSTER_ID: &str = "em9vbG9nLWJlbmNoLTAwMQ";
const REPLICAS_MAX: usize = 3;
/// A run's data is deleted soon after it, so that the next run does not pay for that.
const DELETE_DELAY_MS: &str = "500";

/// The ports of all nodes. Node `i` has the ID `i + 1`.
#[derive(Debug, Default)]
pub(crate) struct Layout {
    /// Where ZooKeeper clients connect.
    pub(crate) zookeeper: Vec<SocketAddr>,
    /// Where Kafka clients connect.
    pub(crate) kafka: Vec<SocketAddr>,
    /// Where the peers' servers reach each other.
    pub(crate) quorum: Vec<SocketAddr>,
    /// Where ZooKeeper's servers elect their leader.
    pub(crate) election: Vec<SocketAddr>,
    /// The TLS ports of a secure cluster: for ZooKeeper clients, for Kafka clients, and for other brokers.
    pub(crate) secure_zookeeper: Vec<SocketAddr>,
    pub(crate) secure_kafka: Vec<SocketAddr>,
    pub(crate) inter_node: Vec<SocketAddr>,
}

/// Everything that is needed to start one cluster's nodes again and again.
#[derive(Debug)]
pub(crate) struct Launch {
    pub(crate) context: Context,
    pub(crate) kind: Kind,
    pub(crate) variant: Variant,
    pub(crate) layout: Layout,
    pub(crate) directory: PathBuf,
}

impl Launch {
    fn nodes(&self) -> usize {
        self.layout.kafka.len()
    }

    /// Where a node keeps its data.
    pub(crate) fn data(&self, node: usize) -> PathBuf {
        self.directory.join(format!("data{}", node + 1))
    }

    pub(crate) fn file(&self, node: usize) -> PathBuf {
        self.directory.join(format!("node{}.properties", node + 1))
    }

    /// Where a node's output goes.
    pub(crate) fn output(&self, node: usize) -> PathBuf {
        self.directory.join(format!("node{}.out", node + 1))
    }

    /// Writes a node's files and formats its data directory, if its kind wants that.
    pub(crate) fn prepare(&self, node: usize) -> Result<()> {
        let data = self.data(node);
        fs::create_dir_all(&data).with_context(|| format!("creating {}", data.display()))?;
        let settings = match self.kind {
            Kind::Zoolog => self.zoolog(node),
            Kind::ZooKeeper => self.zookeeper(node),
            Kind::Kafka | Kind::ZooKeeperAndKafka => self.kafka(node),
        };
        let text: String = settings.iter().map(|(key, value)| format!("{key}={value}\n")).collect();
        let file = self.file(node);
        fs::write(&file, text).with_context(|| format!("writing {}", file.display()))?;
        match self.kind {
            Kind::Zoolog => Ok(()),
            Kind::ZooKeeper => Ok(fs::write(data.join("myid"), (node + 1).to_string())?),
            Kind::Kafka | Kind::ZooKeeperAndKafka => self.format(node),
        }
    }

    /// The command that starts a node.
    pub(crate) fn command(&self, node: usize) -> Result<Command> {
        let mut command = match self.kind {
            Kind::Zoolog => {
                let mut command = Command::new(&self.context.binary);
                command.args(["serve", "--log-level", "warn"]);
                command
            }
            Kind::ZooKeeper => {
                self.java(ZOOKEEPER, ZOOKEEPER_JVM, "org.apache.zookeeper.server.quorum.QuorumPeerMain")
            }
            Kind::Kafka | Kind::ZooKeeperAndKafka => self.java(KAFKA, KAFKA_JVM, "kafka.Kafka"),
        };
        command.arg(self.file(node)).current_dir(&self.directory);
        Ok(command)
    }

    fn java(&self, jars: &str, options: &str, class: &str) -> Command {
        let mut command = Command::new("java");
        command.args(options.split_whitespace()).arg("-cp");
        command.arg(self.context.jars.join(jars).join("*")).arg(class);
        command
    }

    /// The equivalent of kafka-storage.sh.
    fn format(&self, node: usize) -> Result<()> {
        let mut command = self.java(KAFKA, "-Xmx256M -XX:TieredStopAtLevel=1", "kafka.tools.StorageTool");
        command.args(["format", "-t", CLUSTER_ID, "-c"]).arg(self.file(node)).current_dir(&self.directory);
        let done = command.stdin(Stdio::null()).output().context("starting java")?;
        ensure!(
            done.status.success(),
            "Kafka's storage tool ended with {}:\n{}{}",
            done.status,
            String::from_utf8_lossy(&done.stdout),
            String::from_utf8_lossy(&done.stderr)
        );
        Ok(())
    }

    fn zoolog(&self, node: usize) -> Vec<(&'static str, String)> {
        let mut settings = vec![
            ("clientPort", self.layout.zookeeper[node].port().to_string()),
            ("clientPortAddress", self.layout.zookeeper[node].ip().to_string()),
            ("listeners", self.listeners(node, |address| address)),
            ("log.dirs", path(&self.data(node))),
            ("maxClientCnxns", "0".to_owned()),
            ("admin.enableServer", "false".to_owned()),
            ("4lw.commands.whitelist", "srvr".to_owned()),
        ];
        if self.nodes() > 1 {
            settings.push(("node.id", (node + 1).to_string()));
            let voters = if self.variant.is_secure { &self.layout.inter_node } else { &self.layout.kafka };
            settings.push(("controller.quorum.voters", self.voters(voters)));
        }
        if self.variant.is_secure {
            settings.extend(security::zookeeper_clients(&self.directory, self.layout.secure_zookeeper[node]));
        }
        settings.extend(self.broker(node));
        settings
    }

    fn zookeeper(&self, node: usize) -> Vec<(&'static str, String)> {
        const SERVERS: [&str; REPLICAS_MAX] = ["server.1", "server.2", "server.3"];
        let mut settings = vec![
            ("tickTime", "2000".to_owned()),
            ("initLimit", "10".to_owned()),
            ("syncLimit", "5".to_owned()),
            ("dataDir", path(&self.data(node))),
            ("clientPort", self.layout.zookeeper[node].port().to_string()),
            ("clientPortAddress", self.layout.zookeeper[node].ip().to_string()),
            ("maxClientCnxns", "0".to_owned()),
            ("admin.enableServer", "false".to_owned()),
            ("4lw.commands.whitelist", "srvr".to_owned()),
        ];
        if self.nodes() > 1 {
            let ports = self.layout.quorum.iter().zip(&self.layout.election);
            let lines =
                ports.map(|(quorum, election)| format!("{}:{}", self.advertised(*quorum), election.port()));
            settings.extend(SERVERS.into_iter().zip(lines));
            settings.push(("quorumListenOnAllIPs", self.variant.is_delayed.to_string()));
        }
        if self.variant.is_secure {
            settings.extend(security::zookeeper_clients(&self.directory, self.layout.secure_zookeeper[node]));
            settings.extend(security::apache_zookeeper(&self.directory));
        }
        settings
    }

    fn kafka(&self, node: usize) -> Vec<(&'static str, String)> {
        let (listeners, controller) = (self.listeners(node, |address| address), self.layout.quorum[node]);
        let mut settings = vec![
            ("process.roles", "broker,controller".to_owned()),
            ("node.id", (node + 1).to_string()),
            ("controller.quorum.voters", self.voters(&self.layout.quorum)),
            ("listeners", format!("{listeners},CONTROLLER://{controller}")),
            ("controller.listener.names", "CONTROLLER".to_owned()),
            ("log.dirs", path(&self.data(node))),
        ];
        if self.variant.is_secure {
            settings.extend(security::apache_kafka());
        }
        settings.extend(self.broker(node));
        settings
    }

    /// A broker's listeners. A secure one keeps its plaintext listener, on which the benchmark creates and inspects topics.
    fn listeners(&self, node: usize, address: impl Fn(SocketAddr) -> SocketAddr) -> String {
        let Layout { kafka, secure_kafka, inter_node, .. } = &self.layout;
        let [plain, clients, nodes] = [kafka, secure_kafka, inter_node].map(|ports| address(ports[node]));
        if self.variant.is_secure {
            format!("PLAINTEXT://{plain},CLIENTS://{clients},NODES://{nodes}")
        } else {
            format!("PLAINTEXT://{plain}")
        }
    }

    /// The address at which other nodes reach a listener.
    fn advertised(&self, listener: SocketAddr) -> SocketAddr {
        if self.variant.is_delayed { (REMOTE, listener.port()).into() } else { listener }
    }

    fn voters(&self, listeners: &[SocketAddr]) -> String {
        let voters =
            listeners.iter().zip(1..).map(|(listener, id)| format!("{id}@{}", self.advertised(*listener)));
        voters.collect::<Vec<_>>().join(",")
    }

    /// The settings common to Zoolog and Kafka: internal topics with a replica on every node, and a short file deletion delay.
    fn broker(&self, node: usize) -> Vec<(&'static str, String)> {
        let replicas = self.nodes().min(REPLICAS_MAX).to_string();
        let mut settings = vec![
            ("advertised.listeners", self.listeners(node, |address| self.advertised(address))),
            ("offsets.topic.replication.factor", replicas.clone()),
            ("transaction.state.log.replication.factor", replicas),
            ("transaction.state.log.min.isr", "1".to_owned()),
            ("group.initial.rebalance.delay.ms", "0".to_owned()),
            ("log.segment.delete.delay.ms", DELETE_DELAY_MS.to_owned()),
        ];
        if self.variant.is_secure {
            settings.extend(security::broker(&self.directory));
        }
        let flush_messages = match self.variant.flush {
            Flush::Default => None,
            Flush::Each => Some(1),
            Flush::Never => Some(i64::MAX),
        };
        settings.extend(flush_messages.map(|count| ("log.flush.interval.messages", count.to_string())));
        settings
    }
}

fn path(path: &Path) -> String {
    path.display().to_string()
}
