//! The settings of a secure cluster: mutual TLS between nodes, TLS with SCRAM and an authorizer for Kafka clients, and mutual TLS for
//! ZooKeeper clients. All nodes and ZooKeeper clients share one self-signed certificate.
//!
//! Invariant: Zoolog and the peer get the same keys, except those that only Apache's servers need.
use anyhow::{Context as _, Result, ensure};
use std::fs;
use std::net::SocketAddr;
use std::path::Path;
use std::process::Command;

type Settings = Vec<(&'static str, String)>;

const REQUEST: &str = "req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 30 -subj /CN=localhost \
     -addext subjectAltName=DNS:localhost,IP:127.0.0.1";

/// The paths of the key store and the trust store in a cluster's directory.
pub(crate) fn stores(directory: &Path) -> [String; 2] {
    ["node.pem", "certificate.pem"].map(|name| directory.join(name).display().to_string())
}

/// Creates both stores.
pub(crate) fn create_certificate(directory: &Path) -> Result<()> {
    let [key, certificate] = stores(directory);
    let mut command = Command::new("openssl");
    command.args(REQUEST.split_whitespace()).args(["-keyout", &key, "-out", &certificate]);
    let output = command.output().context("cannot run `openssl`; install it")?;
    ensure!(output.status.success(), "openssl failed: {}", String::from_utf8_lossy(&output.stderr));
    Ok(fs::write(&key, [fs::read(&key)?, fs::read(&certificate)?].concat())?)
}

/// For the listeners `CLIENTS` and `NODES`. The anonymous super user is the benchmark, on the plaintext listener.
pub(crate) fn broker(directory: &Path) -> Settings {
    let [key, certificate] = stores(directory);
    let mut settings = owned(&[
        ("listener.security.protocol.map", "PLAINTEXT:PLAINTEXT,CLIENTS:SASL_SSL,NODES:SSL,CONTROLLER:SSL"),
        ("inter.broker.listener.name", "NODES"),
        ("listener.name.nodes.ssl.client.auth", "required"),
        ("ssl.keystore.type", "PEM"),
        ("ssl.truststore.type", "PEM"),
        ("sasl.enabled.mechanisms", "SCRAM-SHA-256"),
        ("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer"),
        ("super.users", "User:CN=localhost;User:ANONYMOUS"),
    ]);
    settings.extend([("ssl.keystore.location", key), ("ssl.truststore.location", certificate)]);
    settings
}

/// What Apache Kafka needs in addition.
pub(crate) fn apache_kafka() -> Settings {
    owned(&[
        ("listener.name.controller.ssl.client.auth", "required"),
        (
            "listener.name.clients.scram-sha-256.sasl.jaas.config",
            "org.apache.kafka.common.security.scram.ScramLoginModule required;",
        ),
    ])
}

/// For the TLS port of ZooKeeper clients.
pub(crate) fn zookeeper_clients(directory: &Path, address: SocketAddr) -> Settings {
    let [key, certificate] = stores(directory);
    vec![
        ("secureClientPort", address.port().to_string()),
        ("secureClientPortAddress", address.ip().to_string()),
        ("ssl.keyStore.location", key),
        ("ssl.trustStore.location", certificate),
    ]
}

/// What Apache ZooKeeper needs in addition: Netty, without which it has no TLS for clients, and TLS in its quorum.
pub(crate) fn apache_zookeeper(directory: &Path) -> Settings {
    let [key, certificate] = stores(directory);
    vec![
        ("serverCnxnFactory", "org.apache.zookeeper.server.NettyServerCnxnFactory".to_owned()),
        ("sslQuorum", "true".to_owned()),
        ("ssl.quorum.keyStore.location", key),
        ("ssl.quorum.trustStore.location", certificate),
    ]
}

fn owned(settings: &[(&'static str, &str)]) -> Settings {
    settings.iter().map(|(key, value)| (*key, (*value).to_owned())).collect()
}
