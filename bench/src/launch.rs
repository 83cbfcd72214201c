//! How each server is configured and started: the files in its directory, and the command line that its own start script would
//! use.
//!
//! Invariant: both sides of a comparison get the same settings where they have the same meaning; everything else stays at its default.
use super::server::{Context, Kind, Variant};
use super::tls::Certificate;
use anyhow::{Context as _, Result, ensure};
use std::fmt::Write as _;
use std::fs;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

/// The directories of `Context::jars`, which are profiles of bench/pom.xml.
pub(crate) const ZOOKEEPER: &str = "zookeeper-3.9.5";
pub(crate) const KAFKA: &str = "kafka-4.3.1";
/// The version that bench/etcd/go.mod requires.
pub(crate) const ETCD: &str = "etcd-3.7.4";
/// The version that xtask installs.
pub(crate) const NISSHI: &str = "nisshi-0.8.1";
/// The JVM options of zkServer.sh and zkEnv.sh.
pub(crate) const ZOOKEEPER_JVM: &str = "-Xmx1000m -XX:+HeapDumpOnOutOfMemoryError -Dcom.sun.management.jmxremote \
     -Dcom.sun.management.jmxremote.local.only=false";
/// kafka-server-start.sh's and kafka-run-class.sh's. The last option keeps compiler threads alive, so that their CPU time can be subtracted.
pub(crate) const KAFKA_JVM: &str = "-Xmx1G -Xms1G -server -XX:+UseG1GC -XX:MaxGCPauseMillis=20 -XX:InitiatingHeapOccupancyPercent=35 \
     -XX:+ExplicitGCInvokesConcurrent -XX:MaxInlineLevel=15 -Djava.awt.headless=true -Dcom.sun.management.jmxremote=true \
     -Dcom.sun.management.jmxremote.authenticate=false -Dcom.sun.management.jmxremote.ssl=false -XX:-UseDynamicNumberOfCompilerThreads";
/// The base64 of 16 bytes, as Kafka wants it.
const CLUSTER_ID: &str = "em9vbG9nLWJlbmNoLTAwMQ";
const PROTOCOLS: &str = "PLAINTEXT:PLAINTEXT,SSL:SSL,CONTROLLER:PLAINTEXT";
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
    /// Where they connect with TLS, if there is a certificate.
    pub(crate) secured: Vec<SocketAddr>,
    /// Where the peers' servers reach each other.
    pub(crate) quorum: Vec<SocketAddr>,
    /// Where ZooKeeper's servers elect their leader.
    pub(crate) election: Vec<SocketAddr>,
    pub(crate) schema_registry: Vec<SocketAddr>,
}

/// Everything that is needed to start one cluster's nodes again and again.
#[derive(Debug)]
pub(crate) struct Launch {
    pub(crate) context: Context,
    pub(crate) kind: Kind,
    pub(crate) variant: Variant,
    pub(crate) layout: Layout,
    pub(crate) certificate: Option<Certificate>,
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
            // These are configured entirely by flags.
            Kind::Etcd | Kind::Nisshi => return Ok(()),
        };
        let mut text = settings.iter().fold(String::new(), |mut text, (key, value)| {
            let _infallible = writeln!(text, "{key}={value}");
            text
        });
        if self.variant.schema_registry {
            writeln!(text, "schema.registry.listeners=http://{}", self.layout.schema_registry[node])?;
        }
        let file = self.file(node);
        fs::write(&file, text).with_context(|| format!("writing {}", file.display()))?;
        match self.kind {
            Kind::Zoolog | Kind::Etcd | Kind::Nisshi => Ok(()),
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
            Kind::Etcd => return self.etcd(node),
            Kind::Nisshi => return self.nisshi(node),
        };
        command.arg(self.file(node)).current_dir(&self.directory);
        Ok(command)
    }

    fn etcd(&self, node: usize) -> Result<Command> {
        let members = self.layout.quorum.iter().enumerate();
        let members: Vec<String> =
            members.map(|(node, address)| format!("node{node}=http://{address}")).collect();
        let (clients, peers) = (self.layout.zookeeper[node], self.layout.quorum[node]);
        let mut command = Command::new(self.context.etcd()?);
        command.args(["serve", "--log-level=error", "--data-dir"]).arg(self.data(node)).args([
            format!("--name=node{node}"),
            format!("--listen-client-urls=http://{clients}"),
            format!("--advertise-client-urls=http://{clients}"),
            format!("--listen-peer-urls=http://{peers}"),
            format!("--initial-advertise-peer-urls=http://{peers}"),
            format!("--initial-cluster={}", members.join(",")),
        ]);
        Ok(command)
    }

    fn nisshi(&self, node: usize) -> Result<Command> {
        let program = self.context.nisshi.as_ref();
        let program = program.context("Nisshi is not built; `cargo xtask bench --only nisshi/` builds it")?;
        let url = format!("tcp://{}", self.layout.kafka[node]);
        let mut command = Command::new(program);
        command
            .args(["--listener-url", &url, "--advertised-listener-url", &url])
            .current_dir(&self.directory);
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
        let mut command = self.java(KAFKA, "-Xmx256M", "kafka.tools.StorageTool");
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
            ("listeners", self.for_clients(node)),
            ("log.dirs", path(&self.data(node))),
            ("maxClientCnxns", "0".to_owned()),
            ("admin.enableServer", "false".to_owned()),
            ("4lw.commands.whitelist", "srvr,mntr".to_owned()),
        ];
        if self.nodes() > 1 {
            settings.push(("node.id", (node + 1).to_string()));
            settings.push(("controller.quorum.voters", voters(&self.layout.kafka)));
        }
        settings.extend(self.broker());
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
            ("4lw.commands.whitelist", "srvr,mntr".to_owned()),
        ];
        if self.nodes() > 1 {
            let ports = self.layout.quorum.iter().zip(&self.layout.election);
            let lines = ports.map(|(quorum, election)| format!("{quorum}:{}", election.port()));
            settings.extend(SERVERS.into_iter().zip(lines));
        }
        settings
    }

    fn kafka(&self, node: usize) -> Vec<(&'static str, String)> {
        let (clients, controller) = (self.for_clients(node), self.layout.quorum[node]);
        let mut settings = vec![
            ("process.roles", "broker,controller".to_owned()),
            ("node.id", (node + 1).to_string()),
            ("controller.quorum.voters", voters(&self.layout.quorum)),
            ("listeners", format!("{clients},CONTROLLER://{controller}")),
            ("advertised.listeners", clients),
            ("controller.listener.names", "CONTROLLER".to_owned()),
            ("log.dirs", path(&self.data(node))),
        ];
        settings.extend(self.broker());
        settings
    }

    /// The listeners for Kafka clients. Topics are always created through the plaintext one.
    fn for_clients(&self, node: usize) -> String {
        let secured = self.certificate.as_ref().map(|_| format!(",SSL://{}", self.layout.secured[node]));
        format!("PLAINTEXT://{}{}", self.layout.kafka[node], secured.unwrap_or_default())
    }

    /// The settings common to Zoolog and Kafka: internal topics with a replica on every node, and a short file deletion delay.
    fn broker(&self) -> Vec<(&'static str, String)> {
        let replicas = self.nodes().min(REPLICAS_MAX).to_string();
        let mut settings = vec![
            ("offsets.topic.replication.factor", replicas.clone()),
            ("transaction.state.log.replication.factor", replicas),
            ("transaction.state.log.min.isr", "1".to_owned()),
            ("group.initial.rebalance.delay.ms", "0".to_owned()),
            ("group.consumer.assignment.interval.ms", "0".to_owned()),
            ("log.segment.delete.delay.ms", DELETE_DELAY_MS.to_owned()),
        ];
        if let Some(certificate) = &self.certificate {
            // With a TLS listener, Kafka doesn't infer the protocol of its controller listener.
            settings.push(("listener.security.protocol.map", PROTOCOLS.to_owned()));
            settings.push(("ssl.keystore.type", "PEM".to_owned()));
            settings.push(("ssl.keystore.location", path(&certificate.file)));
        }
        if self.variant.flush_each {
            settings.push(("log.flush.interval.messages", "1".to_owned()));
        }
        settings
    }
}

fn path(path: &Path) -> String {
    path.display().to_string()
}

fn voters(addresses: &[SocketAddr]) -> String {
    let voters = addresses.iter().enumerate().map(|(node, address)| format!("{}@{address}", node + 1));
    voters.collect::<Vec<_>>().join(",")
}
