//! The ports, paths and configuration files of a secured cluster.
use super::Init;
use super::certificates::NODE_NAME;
use anyhow::{Result, bail, ensure};
use base::properties::Properties;
use net::Address;
use std::path::{Path, PathBuf};

const KAFKA_PORT: u16 = 9092;
const NODES_PORT: u16 = 9093;
const ZOOKEEPER_PORT: u16 = 2281;
const HTTP_PORT: u16 = 8080;
const REGISTRY_PORT: u16 = 8081;
/// The distance between the ports of nodes on localhost.
const PORT_STEP: u16 = 10;
const VOTERS_MAX: usize = 3;

const PLAIN_MODULE: &str = "org.apache.kafka.common.security.plain.PlainLoginModule";
const DIGEST_MODULE: &str = "org.apache.zookeeper.server.auth.DigestLoginModule";

pub(super) struct Cluster {
    pub(super) name: String,
    /// The absolute path of the files.
    pub(super) directory: PathBuf,
    hosts: Vec<String>,
    /// The directories for the configuration and the data on each host; `None` if the nodes run here, from their own directories.
    installed: Option<(PathBuf, PathBuf)>,
}

pub(super) struct NodeFiles {
    pub(super) host: String,
    pub(super) directory: PathBuf,
    pub(super) properties: String,
}

impl Cluster {
    pub(super) fn new(Init { name, hosts, config_dir, data_dir }: Init) -> Result<Cluster> {
        let directory = std::path::absolute(&name)?;
        let installed = if hosts.iter().all(|host| net::is_loopback(host)) {
            ensure!(
                config_dir.is_none() && data_dir.is_none(),
                "nodes on localhost run from the directory {name}; omit --config-dir and --data-dir"
            );
            None
        } else {
            for (index, host) in hosts.iter().enumerate() {
                ensure!(
                    !net::is_loopback(host),
                    "the other nodes cannot reach {host}; use its name on the network"
                );
                ensure!(
                    !hosts[..index].contains(host),
                    "{host} is listed twice; each node needs its own host"
                );
            }
            Some((config_dir.unwrap_or("/etc/zoolog".into()), data_dir.unwrap_or("/var/lib/zoolog".into())))
        };
        if hosts.len() == 2 {
            bail!(
                "two nodes cannot tolerate a failure; pass a name for the cluster, and then one host or at least three"
            );
        }
        let data = installed.as_ref().map_or(&directory, |(_, data)| data);
        ensure!(
            !data.to_string_lossy().contains(','),
            "the data directory cannot have a comma in its path: {}",
            data.display()
        );
        ensure!(directory.to_str().is_some(), "the path {} is not UTF-8", directory.display());
        Ok(Cluster { name, directory, hosts, installed })
    }

    fn address(&self, index: usize, port: u16) -> Address {
        let offset = if self.installed.is_some() { 0 } else { PORT_STEP * index as u16 };
        Address { host: self.hosts[index].clone(), port: port + offset }
    }

    /// The addresses of all nodes, separated by commas.
    fn addresses(&self, scheme: &str, port: u16) -> String {
        Vec::from_iter((0..self.hosts.len()).map(|index| format!("{scheme}{}", self.address(index, port))))
            .join(",")
    }

    pub(super) fn nodes(&self) -> Vec<NodeFiles> {
        let node = |(index, host): (usize, &String)| {
            let directory = self.directory.join(format!("node{}", index + 1));
            NodeFiles { host: host.clone(), properties: self.node_properties(index, &directory), directory }
        };
        self.hosts.iter().enumerate().map(node).collect()
    }

    fn node_properties(&self, index: usize, directory: &Path) -> String {
        let (config, data) = self.installed.clone().unwrap_or((directory.to_owned(), directory.join("data")));
        let [data, key_store, ca, jaas] =
            [data, config.join("node.pem"), config.join("ca.pem"), config.join("jaas.conf")]
                .map(|path| escaped(&path));
        let [kafka, nodes, zookeeper, http, registry] =
            [KAFKA_PORT, NODES_PORT, ZOOKEEPER_PORT, HTTP_PORT, REGISTRY_PORT]
                .map(|port| self.address(index, port));
        let bound_host = match &self.installed {
            None => &self.hosts[index],
            Some(_) if self.hosts[index].contains(':') => "::",
            Some(_) => "0.0.0.0",
        };
        let bound = |address: &Address| Address { host: bound_host.to_owned(), port: address.port };
        let [bound_kafka, bound_nodes, bound_registry] = [&kafka, &nodes, &registry].map(bound);
        let voter = |index: usize| format!("{}@{}", index + 1, self.address(index, NODES_PORT));
        let voters = Vec::from_iter((0..self.hosts.len().min(VOTERS_MAX)).map(voter)).join(",");
        let (id, name, zookeeper_port, http_port) = (index + 1, &self.name, zookeeper.port, http.port);
        format!(
            "\
# Node {id} of the cluster {name}. Validate a change with `zoolog config check`.
node.id={id}
log.dirs={data}
controller.quorum.voters={voters}

# Kafka clients need TLS and a password. Nodes need a certificate of the cluster's CA.
listeners=CLIENTS://{bound_kafka},NODES://{bound_nodes}
advertised.listeners=CLIENTS://{kafka},NODES://{nodes}
listener.security.protocol.map=CLIENTS:SASL_SSL,NODES:SSL
inter.broker.listener.name=NODES
listener.name.nodes.ssl.client.auth=required
ssl.keystore.location={key_store}
ssl.truststore.location={ca}

# The user admin is in the JAAS file. `zoolog user create` and `zoolog apply` add others, who need ACLs.
sasl.enabled.mechanisms=SCRAM-SHA-256,SCRAM-SHA-512,PLAIN
java.security.auth.login.config={jaas}
authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer
super.users=User:admin;User:CN={NODE_NAME}

# ZooKeeper clients need TLS and the same passwords.
secureClientPort={zookeeper_port}
secureClientPortAddress={bound_host}
ssl.keyStore.location={key_store}
ssl.trustStore.location={ca}
ssl.clientAuth=none
sessionRequireClientSASLAuth=true

# So do the console, the metrics and the schema registry.
admin.serverPort={http_port}
admin.serverAddress={bound_host}
admin.forceHttps=true
ssl.quorum.keyStore.location={key_store}
ssl.quorum.trustStore.location={ca}
schema.registry.listeners=https://{bound_registry}
"
        )
    }

    /// The client configuration of the administrator, which Kafka's tools can use too.
    pub(super) fn admin_properties(&self, password: &str) -> String {
        let [ca, jaas] = ["ca.pem", "admin.jaas.conf"].map(|name| escaped(&self.directory.join(name)));
        format!(
            "\
security.protocol=SASL_SSL
ssl.truststore.type=PEM
ssl.truststore.location={ca}
sasl.mechanism=PLAIN
sasl.jaas.config={PLAIN_MODULE} required username=\"admin\" password=\"{password}\";
zookeeper.client.secure=true
zookeeper.ssl.trustStore.location={ca}
java.security.auth.login.config={jaas}
"
        )
    }

    /// The values of `--kafka`, `--zk` and `--admin`.
    pub(super) fn profile(&self) -> [String; 3] {
        [
            self.addresses("", KAFKA_PORT),
            self.addresses("", ZOOKEEPER_PORT),
            self.addresses("https://", HTTP_PORT),
        ]
    }

    pub(super) fn next_steps(&self) -> String {
        let name = &self.name;
        let start = |(index, host): (usize, &String)| match &self.installed {
            None => format!("  zoolog serve {name}/node{}/zoolog.properties\n", index + 1),
            Some(_) => format!("  {name}/node{} to {host}\n", index + 1),
        };
        let heading = match &self.installed {
            None => "Start the nodes:".to_owned(),
            Some((config, _)) => format!(
                "Copy each node's files to {0} on its host, and run `zoolog serve {0}/zoolog.properties` there:",
                config.display()
            ),
        };
        format!(
            "{heading}\n{}Then run `zoolog status --wait --profile {name}`.\n\
             The console is at https://{}, for the user admin with the password in {name}/admin.password.\n",
            String::from_iter(self.hosts.iter().enumerate().map(start)),
            self.address(0, HTTP_PORT)
        )
    }
}

/// A path as the value of a property.
fn escaped(path: &Path) -> String {
    let mut properties = Properties::new();
    properties.push("key", path.display().to_string());
    properties.to_text().trim_end_matches('\n').trim_start_matches("key=").to_owned()
}

pub(super) fn server_jaas(password: &str) -> String {
    let section =
        |name, module| format!("{name} {{\n  {module} required\n  user_admin=\"{password}\";\n}};\n");
    section("KafkaServer", PLAIN_MODULE) + &section("Server", DIGEST_MODULE)
}

pub(super) fn client_jaas(password: &str) -> String {
    format!("Client {{\n  {DIGEST_MODULE} required\n  username=\"admin\" password=\"{password}\";\n}};\n")
}
