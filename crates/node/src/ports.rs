//! A node's ports and its advertised addresses.
use crate::settings::Settings;
use crate::start_error::StartError;
use controller::config::Listener;
use kafka::BoundListener;
use net::Peers;
use std::io;
use std::net::SocketAddr;
use std::path::PathBuf;
use zookeeper::{BoundPort, ZooKeeperConfig};

/// Ports that are bound but not served yet.
#[derive(Debug, Default)]
pub struct Ports {
    pub(crate) zookeeper: Option<BoundPort>,
    pub(crate) kafka: Vec<BoundListener>,
    pub(crate) admin: Vec<admin::Port>,
}

/// How a node communicates.
pub enum Network {
    /// Over sockets. The node opens its ports itself.
    Sockets,
    /// Over sockets that are already open, so that their addresses could be given to other nodes first.
    Opened(Ports),
    /// Through the caller, which passes in connections ([`crate::Node::kafka`], [`crate::Node::zookeeper`]) and provides the
    /// client for outgoing requests. Without that client, the node is standalone.
    Carried(Option<Peers>),
}

impl Ports {
    /// Opens the configured ports.
    ///
    /// # Errors
    /// The first port that cannot be bound. A default port that was not configured explicitly is skipped with a warning instead.
    pub async fn open(settings: &Settings) -> Result<Ports, StartError> {
        let zookeeper = match &settings.zookeeper {
            Some(config) => bind_zookeeper(config, settings.zookeeper_port_is_default).await?,
            None => None,
        };
        let mut kafka = bind_kafka(settings).await.map_err(|error| of_port(settings, error))?;
        if let Some(own) = settings.own_server_entry.as_ref().filter(|_| settings.unifies_peer_port) {
            let is_at_line =
                |port: &&mut BoundListener| port.local_addr().is_ok_and(|at| at.port() == own.port);
            let unified =
                kafka.iter_mut().filter(is_at_line).try_for_each(|port| port.unify(&settings.broker));
            unified
                .map_err(|error| StartError::PeerPort { own: own.clone(), error: io::Error::other(error) })?;
        }
        let mut admin = Vec::new();
        for config in &settings.admin {
            match admin::bind(config).await {
                Ok(port) => admin.push(port),
                Err(error) if config.is_default && error.kind() == io::ErrorKind::AddrInUse => {
                    let port = config.port;
                    tracing::info!(
                        "port {port} is in use, so HTTP is disabled; set admin.serverPort to another port"
                    );
                }
                Err(error) if config.is_schema_registry => {
                    return Err(StartError::RegistryPort(config.port, error));
                }
                Err(error) => return Err(StartError::AdminPort { port: config.port, error }),
            }
        }
        Ok(Ports { zookeeper, kafka, admin })
    }

    /// The names of the Kafka listeners with their bound addresses, in configuration order.
    pub fn listeners(&self) -> io::Result<Vec<(String, SocketAddr)>> {
        self.kafka.iter().map(|port| Ok((port.name().to_owned(), port.local_addr()?))).collect()
    }
}

async fn bind_zookeeper(
    config: &ZooKeeperConfig,
    is_default: bool,
) -> Result<Option<BoundPort>, zookeeper::BindError> {
    match zookeeper::bind(config).await {
        Err(error) if is_default && error.error.kind() == io::ErrorKind::AddrInUse => {
            let port = config.client_port;
            tracing::warn!(
                "port {port} is in use, so the ZooKeeper listener is disabled; set clientPort to another port"
            );
            Ok(None)
        }
        bound => bound.map(Some),
    }
}

pub(crate) async fn bind_kafka(settings: &Settings) -> Result<Vec<BoundListener>, kafka::BindError> {
    let bound = kafka::bind(&settings.broker).await;
    let Some(first) = settings.broker.listeners.first().filter(|_| settings.kafka_port_is_default) else {
        return bound;
    };
    match bound {
        Err(error)
            if error.error.kind() == io::ErrorKind::AddrInUse && error.listener == first.to_string() =>
        {
            let mut elsewhere = settings.broker.clone();
            if let Some(first) = elsewhere.listeners.first_mut() {
                first.port = 0;
            }
            let bound = kafka::bind(&elsewhere).await?;
            let got =
                bound.first().and_then(|port| port.local_addr().ok()).map_or(0, |address| address.port());
            tracing::warn!(
                "port {} is in use, so Kafka listens on port {got}; set listeners to choose a port, or \
                 listeners= (empty) to serve only ZooKeeper",
                first.port
            );
            Ok(bound)
        }
        bound => bound,
    }
}

/// Converts a bind error, distinguishing the port of this node's server entry from those in `listeners`.
pub(crate) fn of_port(settings: &Settings, error: kafka::BindError) -> StartError {
    let for_peers = |name: &&String| error.listener.starts_with(&format!("{name}://"));
    match settings
        .broker
        .controller_listener_names
        .iter()
        .find(for_peers)
        .and(settings.own_server_entry.clone())
    {
        Some(own) => StartError::PeerPort { own, error: error.error },
        None => error.into(),
    }
}

/// An advertised address, with port 0 replaced by the listener's bound port.
pub(crate) fn fill_in(configured: &Listener, bound: &[(String, SocketAddr)]) -> Listener {
    let got =
        bound.iter().find(|(name, _)| *name == configured.name).map_or(0, |(_, address)| address.port());
    Listener { port: if configured.port == 0 { got } else { configured.port }, ..configured.clone() }
}

/// A node's addresses and directories.
#[derive(Clone, Debug)]
pub struct NodeEndpoints {
    /// The address for ZooKeeper clients.
    pub zookeeper: Option<SocketAddr>,
    /// The TLS-only address for ZooKeeper clients.
    pub zookeeper_secure: Option<SocketAddr>,
    /// The addresses for Kafka clients, one for each listener.
    pub kafka: Vec<SocketAddr>,
    /// The addresses that only other nodes use.
    pub peers: Vec<SocketAddr>,
    /// The addresses for HTTP.
    pub admin: Vec<SocketAddr>,
    /// The URLs of the schema registry.
    pub schema_registry: Vec<String>,
    /// The addresses among these that require authentication.
    pub with_logins: Vec<SocketAddr>,
    /// The data directories.
    pub data: Vec<PathBuf>,
    /// The parent znode of the topics; `None` on a node without a broker.
    pub topics: Option<String>,
}
