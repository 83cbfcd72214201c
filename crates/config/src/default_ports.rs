//! Keeps the ports that the configuration does not name on the loopback interface.
//!
//! A file written for ZooKeeper does not configure the Kafka port, and the reverse, but each port gives access to the other's
//! data.
//!
//! Invariant: other hosts can reach a port only if the configuration names it, or if the Apache server or the image that the
//! configuration was written for opens it too.
use super::client_ports::PortSetting;
use super::diagnostic::{Diagnostic, Entry, Origin};
use super::node_config::NodeConfig;
use base::Disk;
use ensemble::{AccessDenied, ZNODES_TOPIC};
use net::{LOCAL_HOST, is_loopback, is_unspecified};
use settings::{Listener, SecurityProtocol};
use std::path::PathBuf;

/// The file that every partition directory contains.
const PARTITION_FILE: &str = "partition.metadata";

/// The keys that configure the HTTP port explicitly.
const HTTP_KEYS: [&str; 6] = [
    "admin.enableServer",
    "admin.serverAddress",
    "admin.serverPort",
    "admin.forceHttps",
    "admin.portUnification",
    "admin.console.hosts",
];

/// How the configuration restricts the clients of one protocol.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Restriction {
    None,
    Loopback,
    /// Authentication, TLS or an authorizer.
    Secured,
}

impl NodeConfig {
    /// Restricts the default ports, and warns about settings that undermine each other.
    ///
    /// The image names all three ports, but not the default port of one protocol beside a restricted port of the other.
    pub(super) fn restrict_default_ports(
        mut self,
        disk: &dyn Disk,
        entries: &[Entry],
        is_container: bool,
    ) -> Result<NodeConfig, Vec<Diagnostic>> {
        let entry = |key: &str| entries.iter().rfind(|it| it.key.trim_start_matches("zookeeper.") == key);
        let address = entry("clientPortAddress").filter(|entry| !entry.value.trim().is_empty());
        self.zookeeper.has_default_address =
            address.is_some_and(|entry| entry.origin == Origin::Variable("--env".into()));
        let (zookeeper, kafka) = (self.zookeeper_restriction(), self.kafka_restriction());

        let image_opens = is_container && kafka == Restriction::None;
        let names_zookeeper = address.is_some() || self.zoo.has_client_port(Some(self.node_id));
        if self.frontends.zookeeper != PortSetting::Closed && !names_zookeeper && !image_opens {
            self.zookeeper.client_port_address = Some(LOCAL_HOST.to_owned());
            self.zookeeper.has_default_address = true;
        }
        if self.frontends.zookeeper != PortSetting::Closed && self.zookeeper.has_default_address {
            let key = if address.is_some() { "clientPortAddress" } else { "clientPort" };
            self.note_local("zookeeper", key);
        }

        let image_opens_kafka = is_container && zookeeper == Restriction::None;
        if self.frontends.kafka == PortSetting::Default && !self.names_kafka() && !image_opens_kafka {
            self.restrict_kafka(disk, zookeeper).map_err(|text| vec![Diagnostic { origin: None, text }])?;
        }
        if is_container && zookeeper != Restriction::None {
            self.restrict_join_port();
        }

        // Apache ZooKeeper opens its AdminServer by default.
        let follows_clients = is_container || entries.iter().any(|entry| entry.in_zoo_cfg);
        let is_secured = [zookeeper, kafka].contains(&Restriction::Secured);
        let names_http = HTTP_KEYS.iter().any(|key| entry(key).is_some());
        if !(names_http || follows_clients && !is_secured && self.has_remote_clients()) {
            self.restrict_http();
        }
        self.warn_about_bypasses(zookeeper);
        Ok(self)
    }

    fn zookeeper_restriction(&self) -> Restriction {
        match self.zookeeper.client_policy(None).check_anonymous() {
            _ if self.frontends.zookeeper == PortSetting::Closed => Restriction::None,
            Ok(()) => Restriction::None,
            Err(AccessDenied::Remote) if self.zookeeper.has_client_port => Restriction::Loopback,
            Err(_) => Restriction::Secured,
        }
    }

    fn kafka_restriction(&self) -> Restriction {
        let is_secured = |listener: &Listener| listener.protocol != SecurityProtocol::Plaintext;
        if self.frontends.kafka == PortSetting::Closed {
            Restriction::None
        } else if self.broker.access.has_authorizer || self.client_listeners().any(is_secured) {
            Restriction::Secured
        } else if self.client_listeners().all(is_local) {
            Restriction::Loopback
        } else {
            Restriction::None
        }
    }

    fn client_listeners(&self) -> impl Iterator<Item = &Listener> {
        self.broker.listeners.iter().filter(|it| !self.broker.controller_listener_names.contains(&it.name))
    }

    /// The client listener that also carries the quorum's requests, if the nodes have no dedicated one.
    fn shared_listener(&self) -> Option<&Listener> {
        let is_shared =
            !self.cluster.is_standalone() && self.client_listeners().count() == self.broker.listeners.len();
        self.client_listeners().find(|it| is_shared && it.name == self.broker.inter_broker_listener_name)
    }

    /// Whether a node without `listeners` is still configured to serve Kafka on all addresses.
    fn names_kafka(&self) -> bool {
        // Apache Kafka requires one of these keys, and its default listener is on all addresses. A chroot alone is no such value.
        let is_set = |key| {
            self.broker.file_value(key).is_some_and(|it| !it.trim().is_empty() && !it.trim().starts_with('/'))
        };
        let own = self.cluster.own.as_ref().filter(|own| !is_loopback(&own.host));
        is_set("zookeeper.connect")
            || is_set("process.roles")
            || own.is_some_and(|own| self.client_listeners().any(|listener| listener.port == own.port))
    }

    fn restrict_kafka(&mut self, disk: &dyn Disk, zookeeper: Restriction) -> Result<(), String> {
        // Brokers on different hosts cannot replicate over loopback.
        let is_one_host = self.cluster.is_standalone() || self.cluster.host().is_some_and(is_loopback);
        let is_shared = self.shared_listener().is_some();
        if is_one_host && (is_shared || zookeeper != Restriction::Secured) {
            let broker = &mut self.broker;
            for listener in broker.listeners.iter_mut().chain(&mut broker.advertised_listeners) {
                if !broker.controller_listener_names.contains(&listener.name) {
                    listener.host = Some(LOCAL_HOST.to_owned());
                }
            }
            self.note_local("kafka", "listeners");
            return Ok(());
        }
        let needs_broker = match self.partition_directory(disk) {
            Some(partition) => Some(format!("has partitions, such as {}", partition.display())),
            None => is_shared.then(|| "joins nodes on other hosts".to_owned()),
        };
        if let Some(reason) = needs_broker {
            return Err(format!(
                "this node {reason}, but listeners is not set; set listeners=PLAINTEXT://:9092 to serve Kafka to \
                 other hosts, or listeners= (empty) to serve only ZooKeeper"
            ));
        }
        self.frontends.kafka = PortSetting::Closed;
        self.port_notes.push("disabled: kafka; to enable it, set listeners".to_owned());
        Ok(())
    }

    /// A directory that shows that this node has been a broker with topics.
    fn partition_directory(&self, disk: &dyn Disk) -> Option<PathBuf> {
        let znodes = format!("{ZNODES_TOPIC}-0");
        let entries = self.log_dirs.iter().flat_map(|dir| disk.read_dir(dir).unwrap_or_default());
        entries.map(|it| it.path).find(|it| !it.ends_with(&znodes) && disk.exists(&it.join(PARTITION_FILE)))
    }

    /// The image gives a standalone ZooKeeper a listener for brokers, which must not bypass the restrictions of its client port.
    /// It stays open if it has a login of its own.
    fn restrict_join_port(&mut self) {
        let is_for_brokers = self.frontends.kafka == PortSetting::Closed
            && self.cluster.is_standalone()
            && self.broker.file_value("process.roles").is_none();
        let listeners =
            self.broker.listeners.iter_mut().filter(|it| is_for_brokers && !it.protocol.has_logins());
        for listener in listeners.filter(|it| it.host.as_deref().is_none_or(is_unspecified)) {
            listener.host = Some(LOCAL_HOST.to_owned());
        }
    }

    fn has_remote_clients(&self) -> bool {
        let zookeeper_is_local = self.zookeeper.client_port_address.as_deref().is_some_and(is_loopback);
        (self.frontends.zookeeper != PortSetting::Closed && !zookeeper_is_local)
            || (self.frontends.kafka != PortSetting::Closed && !self.client_listeners().all(is_local))
    }

    fn restrict_http(&mut self) {
        if let Some(port) = self.admin.iter_mut().find(|port| port.is_default) {
            port.host = Some(LOCAL_HOST.to_owned());
            self.note_local("http", "admin.serverAddress");
        }
    }

    fn note_local(&mut self, port: &str, key: &str) {
        self.port_notes.push(format!("local only: {port}; to open it, set {key}"));
    }

    fn warn_about_bypasses(&mut self, zookeeper: Restriction) {
        if self.zoo.tree.skip_acl && self.broker.access.protects_znodes {
            self.warn(
                "skipACL=yes lets every ZooKeeper client read and change Kafka's ACLs and credentials; \
                 remove it to protect them",
            );
        }
        let is_open = |it: &Listener| it.protocol == SecurityProtocol::Plaintext && !is_local(it);
        if zookeeper != Restriction::None && self.shared_listener().is_some_and(is_open) {
            self.warn(
                "the ZooKeeper port is restricted, but a Kafka client can reach all znodes by posing as \
                 a node; give the nodes a dedicated or authenticated listener",
            );
        }
    }

    pub(super) fn warn(&mut self, text: &str) {
        self.warnings.push(Diagnostic { origin: None, text: text.to_owned() });
    }
}

fn is_local(listener: &Listener) -> bool {
    listener.host.as_deref().is_some_and(is_loopback)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::load::load;

    const DIGEST: &str = "clientPort=2181 enforce.auth.enabled=true enforce.auth.schemes=digest";
    const TLS: &str = "secureClientPort=2281 ssl.keyStore.location=/keys.pem";
    const LOOPBACK: &str = "clientPortAddress=127.0.0.1";
    const AUTHORIZER: &str =
        "authorizer.class.name=kafka.security.authorizer.AclAuthorizer super.users=User:a";
    const SASL: &str = "listeners=SASL_PLAINTEXT://:9092 security.inter.broker.protocol=SASL_PLAINTEXT sasl.enabled.mechanisms=PLAIN sasl.mechanism.inter.broker.protocol=PLAIN";
    const ENSEMBLE: &str = "node.id=1 server.1=192.0.2.1:2888:3888 server.2=192.0.2.2:2888:3888";
    const SHARED: &str = "node.id=1 controller.quorum.voters=1@192.0.2.1:9092,2@192.0.2.2:9092";

    fn configured(parts: &[&str]) -> NodeConfig {
        let pairs = parts.iter().flat_map(|part| part.split(' ')).filter_map(|pair| pair.split_once('='));
        let pairs: Vec<_> = pairs.map(|(key, value)| (key.to_owned(), value.to_owned())).collect();
        load(&base::SystemDisk, &[], &pairs, &[]).expect("a valid configuration")
    }

    /// Where the ZooKeeper, Kafka and HTTP ports listen.
    fn scopes(config: &NodeConfig) -> String {
        let scope = |frontend, host: &Option<String>| match host.as_deref().is_some_and(is_loopback) {
            _ if frontend == PortSetting::Closed => "closed",
            true => "local",
            false => "all",
        };
        [
            scope(config.frontends.zookeeper, &config.zookeeper.client_port_address),
            scope(config.frontends.kafka, &config.broker.listeners[0].host),
            scope(PortSetting::Configured, &config.admin[0].host),
        ]
        .join(" ")
    }

    #[test]
    fn a_port_leaves_loopback_only_if_it_is_named() {
        // The expected ZooKeeper, Kafka and HTTP ports, and a part of a warning.
        let cases: &[(&[&str], &str, Option<&str>)] = &[
            (&[], "local local local", None),
            (&["num.partitions=3"], "local local local", None),
            (&["zookeeper.connect=/kafka"], "local local local", None),
            (&["clientPort=2181"], "all local local", None),
            (&["clientPortAddress=0.0.0.0"], "all local local", None),
            (&["listeners=PLAINTEXT://:9092"], "local all local", None),
            (&["advertised.listeners=PLAINTEXT://kafka.example:9092"], "local all local", None),
            (&["admin.serverPort=8080"], "local local all", None),
            (&[ENSEMBLE], "local closed local", None),
            (&[SHARED], "local all local", None),
            (
                &["node.id=1 controller.quorum.voters=1@localhost:9092,2@localhost:9093"],
                "local local local",
                None,
            ),
            (&[DIGEST], "all closed local", None),
            (&[TLS, ENSEMBLE], "all closed local", None),
            (&[DIGEST, "listeners=PLAINTEXT://:9092 zookeeper.admin.serverPort=8080"], "all all all", None),
            (&[DIGEST, SHARED], "all all local", Some("posing as a node")),
            (&[LOOPBACK], "local local local", None),
            (&[SASL], "local all local", None),
            (&[AUTHORIZER, "skipACL=yes"], "local local local", Some("skipACL")),
            (&[SASL, "clientPort=2181 admin.serverAddress=0.0.0.0"], "all all all", None),
        ];
        for (parts, expected, warning) in cases {
            let config = configured(parts);
            assert_eq!(scopes(&config), *expected, "{parts:?}");
            let warnings = format!("{:?}", config.warnings);
            assert!(
                warning.map_or(config.warnings.is_empty(), |it| warnings.contains(it)),
                "{parts:?}: {warnings}"
            );
        }
    }

    fn from_file(dir: &tempfile::TempDir, lines: &str) -> Result<NodeConfig, String> {
        let (file, data) = (dir.path().join("file"), dir.path().display().to_string());
        std::fs::write(&file, lines.replace(' ', "\n").replace("DATA", &data)).expect("a file");
        load(&base::SystemDisk, &[file], &[], &[]).map_err(|errors| errors[0].to_string())
    }

    #[test]
    fn the_file_of_an_apache_server_opens_the_ports_that_it_opened() {
        let dir = tempfile::tempdir().expect("a directory");
        for (lines, expected) in [
            ("tickTime=2000 dataDir=DATA clientPort=2181", "all local all"),
            (&format!("dataDir=DATA clientPort=2181 {ENSEMBLE}"), "all closed all"),
            (
                "dataDir=DATA node.id=1 server.1=192.0.2.1:2888:3888;2181 server.2=192.0.2.2:2888:3888",
                "all closed all",
            ),
            (&format!("dataDir=DATA {DIGEST}"), "all closed local"),
            ("broker.id=0 log.dirs=DATA zookeeper.connect=localhost:2181", "local all local"),
            ("log.dirs=DATA num.partitions=3", "local local local"),
        ] {
            assert_eq!(scopes(&from_file(&dir, lines).expect("it loads")), expected, "{lines}");
        }
    }

    #[test]
    fn each_default_port_is_reported_with_its_key() {
        let local = |port, key| format!("local only: {port}; to open it, set {key}");
        let (zookeeper, http) = (local("zookeeper", "clientPort"), local("http", "admin.serverAddress"));
        assert_eq!(configured(&[]).port_notes, [zookeeper, local("kafka", "listeners"), http.clone()]);
        assert_eq!(configured(&[DIGEST]).port_notes, ["disabled: kafka; to enable it, set listeners", &http]);
    }

    #[test]
    fn a_node_that_needs_its_broker_does_not_start_without_listeners() {
        let dir = tempfile::tempdir().expect("a directory");
        let member = format!("dataDir=DATA clientPort=2181 {ENSEMBLE}");
        for (name, starts) in [("__znodes-0", true), ("orders-0", false)] {
            std::fs::create_dir(dir.path().join(name)).expect("a directory");
            std::fs::write(dir.path().join(name).join(PARTITION_FILE), "").expect("a file");
            assert_eq!(from_file(&dir, &member).is_ok(), starts, "{name}");
        }
        assert!(from_file(&dir, &member).expect_err("it has a partition").contains("orders-0"));
        from_file(&dir, &format!("{member} listeners=")).expect("the operator has decided");
        let joins =
            from_file(&dir, "log.dirs=DATA/new node.id=4 controller.quorum.bootstrap.servers=192.0.2.1:9092");
        assert!(joins.expect_err("it is unreachable").contains("joins nodes on other hosts"));
    }

    #[test]
    fn required_schemes_apply_without_a_zookeeper_port() {
        let policy = configured(&[DIGEST, "clientPort="]).ensemble(uuid::Uuid::nil()).client_policy;
        assert_eq!(policy.check_anonymous(), Err(AccessDenied::Unauthenticated));
    }

    #[test]
    fn only_a_configured_loopback_address_restricts_the_znodes_topic() {
        let check = |parts| configured(parts).zookeeper.client_policy(None).check_anonymous();
        assert_eq!((check(&[SASL]), check(&[SASL, LOOPBACK])), (Ok(()), Err(AccessDenied::Remote)));
    }
}
