//! The cluster behind a listener, and the login of a client to it.
//!
//! Invariants: the cluster checks every password. A mechanism that sends it in clear text is used only with TLS or on this host.
use super::messages::Failure;
use crate::CLIENT_ID;
use crate::catalog::Catalog;
use crate::registry::Registry;
use crate::tree::Tree;
use anyhow::{Context as _, Result, ensure};
use base::properties::Properties;
use client::kafka::{Kafka, PORT_DEFAULT};
use client::zookeeper::{Ensemble, ZooKeeper};
use client::{Access, KafkaLogin, ZooKeeperLogin, parse_servers};
use net::{Address, ClientAuth, Password, Store, StoreSource, TlsOptions};
use serde::{Deserialize, Serialize};

const DIGEST: &str = "DIGEST";
const DIGEST_MD5: &str = "DIGEST-MD5";
const PLAIN: &str = "PLAIN";
/// The prefix of the properties of the listener's own port.
const OWN: &str = "listener.";

/// The credentials of a client.
#[derive(Clone, Serialize, Deserialize)]
pub(super) struct Login {
    pub(super) name: String,
    password: String,
    /// The mechanism with which Kafka has accepted them.
    mechanism: Option<String>,
}

pub(super) struct Upstream {
    /// Client properties without credentials.
    pub(super) properties: Properties,
    /// Those of both protocols, in upper case.
    mechanisms: Vec<String>,
    brokers: Vec<Address>,
    ensemble: Option<Ensemble>,
}

fn list(properties: &Properties, key: &str) -> Vec<String> {
    let items = properties.get(key).unwrap_or_default().split(',').map(str::trim);
    items.filter(|it| !it.is_empty()).map(str::to_owned).collect()
}

/// The TLS settings of the listener's own port.
pub(super) fn tls_options(properties: &Properties) -> TlsOptions {
    let store = |kind: &str| {
        let get = |key: &str| properties.get(&format!("{OWN}{kind}.{key}"));
        let file = get("location").map(|path| StoreSource::File(path.into()));
        Some(Store {
            setting: format!("the {kind} of the listener"),
            source: file.or_else(|| Some(StoreSource::Pem(get("certificates")?.into())))?,
            password: get("password").map(|it| Password::Text(it.into())),
            key_password: get("key.password").map(|it| Password::Text(it.into())),
        })
    };
    TlsOptions {
        key_store: store("keystore"),
        trust_store: store("truststore"),
        client_auth: properties
            .get("listener.client.auth")
            .and_then(ClientAuth::from_name)
            .unwrap_or_default(),
        protocols: list(properties, "listener.protocols"),
        cipher_suites: list(properties, "listener.cipher.suites"),
        checks_names: false,
    }
}

/// Fails unless all servers are on this host, which can bind only its own addresses.
async fn check_local(servers: impl Iterator<Item = &Address>, mechanism: &str) -> Result<()> {
    for server in servers {
        let mut addresses = tokio::net::lookup_host((server.host.as_str(), 0)).await?;
        ensure!(
            addresses.all(|it| it.ip().is_loopback() || std::net::UdpSocket::bind(it).is_ok()),
            "{mechanism} would send the password to {server} in clear text; use TLS or another mechanism"
        );
    }
    Ok(())
}

impl Upstream {
    pub(super) fn new(all: &Properties) -> Result<Upstream> {
        let shared = all.entries().iter().filter(|it| !it.key.starts_with(OWN));
        let upstream = Upstream {
            properties: shared.map(|it| (it.key.clone(), it.value.clone())).collect(),
            mechanisms: list(all, "login.mechanisms").iter().map(|it| it.to_ascii_uppercase()).collect(),
            brokers: parse_servers(all.get("bootstrap.servers").unwrap_or_default(), PORT_DEFAULT)?,
            ensemble: all.get("zookeeper.connect").map(Ensemble::parse).transpose()?,
        };
        for mechanism in upstream.kafka_mechanisms() {
            upstream.kafka(Some(&Login {
                name: String::new(),
                password: String::new(),
                mechanism: mechanism.cloned(),
            }))?;
        }
        ensure!(
            upstream.ensemble.is_some()
                || upstream.kafka_mechanisms() != [None]
                || !upstream.needs_password(),
            "the mechanisms are ZooKeeper's, so --zk is required"
        );
        Ok(upstream)
    }

    pub(super) fn needs_password(&self) -> bool {
        !self.mechanisms.is_empty()
    }

    fn has(&self, mechanism: &str) -> bool {
        self.mechanisms.iter().any(|it| it == mechanism)
    }

    /// The mechanisms to try in order; `None` connects anonymously.
    fn kafka_mechanisms(&self) -> Vec<Option<&String>> {
        let own: Vec<_> = self
            .mechanisms
            .iter()
            .filter(|it| ![DIGEST, DIGEST_MD5].contains(&it.as_str()))
            .map(Some)
            .collect();
        if own.is_empty() { vec![None] } else { own }
    }

    fn kafka(&self, login: Option<&Login>) -> Result<Kafka> {
        let mut access = Access::for_kafka(&self.properties)?;
        if let Some(Login { name, password, mechanism: Some(mechanism) }) = login {
            let unknown = || {
                format!(
                    "unknown mechanism {mechanism}; choose SCRAM-SHA-256, SCRAM-SHA-512, PLAIN, digest or DIGEST-MD5"
                )
            };
            let mechanism = mechanism.parse().ok().with_context(unknown)?;
            access.login = Some(KafkaLogin::Password {
                mechanism,
                name: name.clone(),
                password: password.as_str().into(),
            });
        }
        Ok(Kafka::new(self.brokers.clone(), access).with_own_connections(CLIENT_ID))
    }

    async fn tree(&self, login: Option<&Login>) -> Result<Tree> {
        let Some(ensemble) = &self.ensemble else {
            return Ok(Tree::Absent("the listener has --kafka without --zk".to_owned()));
        };
        let (mut access, by_sasl) = (Access::for_zookeeper(&self.properties)?, self.has(DIGEST_MD5));
        if login.is_some() && !by_sasl && access.tls.is_none() {
            check_local(ensemble.servers.iter(), "ZooKeeper's digest scheme").await?;
        }
        access.login = login.map(|it| ZooKeeperLogin {
            by_sasl,
            name: it.name.clone(),
            password: it.password.as_str().into(),
        });
        Ok(Tree::Session(ZooKeeper::connect(ensemble, &access).await?.into()))
    }

    /// Connects with the permissions of a client.
    pub(super) async fn catalog(&self, login: Option<&Login>) -> Result<Catalog> {
        let kafka = self.kafka(login)?;
        let of_node = std::env::var("ZOOLOG_SCHEMA_REGISTRY").ok();
        let urls =
            self.properties.get("schema.registry.url").or(of_node.as_deref()).filter(|it| !it.is_empty());
        let registry = client::registry::Registry::for_cluster(kafka.clone(), urls, self.properties.clone())?;
        Ok(Catalog::new(kafka, self.tree(login).await?, Registry::new(Some(registry))))
    }

    async fn check(&self, login: &Login) -> Result<()> {
        let is_exposed = login.mechanism.as_deref() == Some(PLAIN)
            && self.properties.get("security.protocol") != Some("SSL");
        check_local(self.brokers.iter().filter(|_| is_exposed), PLAIN).await?;
        let cluster = self.kafka(Some(login))?.cluster_with(&[]).await?;
        check_local(cluster.brokers.iter().map(|it| &it.address).filter(|_| is_exposed), PLAIN).await?;
        if self.has(DIGEST_MD5) {
            self.tree(Some(login)).await?.close().await;
        }
        Ok(())
    }

    /// Checks a password with each mechanism, because a user may have credentials for only one.
    pub(super) async fn log_in(&self, name: &str, password: String) -> Result<Login, Failure> {
        let (mut login, mut obstacle) = (Login { name: name.to_owned(), password, mechanism: None }, None);
        for mechanism in self.kafka_mechanisms() {
            login.mechanism = mechanism.cloned();
            match self.check(&login).await {
                Ok(()) => return Ok(login),
                Err(error) if error.to_string().contains("authentication failed") => {}
                Err(error) => obstacle = Some(error),
            }
        }
        Err(match obstacle {
            Some(error) => {
                Failure::fatal("08006", &format!("cannot log in {name}: {}", crate::sentence(&error)))
            }
            None => Failure::fatal("28P01", &format!("password authentication failed for user \"{name}\"")),
        })
    }
}
