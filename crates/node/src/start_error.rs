//! Why a node cannot start, and the type of its lifecycle steps.
use crate::data_dirs::DirectoryError;
use net::Address;
use std::io;
use std::pin::Pin;

/// Why a node cannot start. Each is a one-line message for the user.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    /// A data directory is unusable.
    #[error(transparent)]
    Directory(#[from] DirectoryError),
    /// Migrating the data of Apache's servers failed.
    #[error(transparent)]
    Takeover(#[from] takeover::TakeoverError),
    /// The authentication settings are invalid.
    #[error(transparent)]
    Logins(#[from] kafka::LoginsError),
    /// The port for ZooKeeper clients cannot be bound.
    #[error(transparent)]
    ZooKeeperPort(#[from] zookeeper::BindError),
    /// A port for Kafka clients cannot be bound.
    #[error(transparent)]
    KafkaPort(#[from] kafka::BindError),
    /// A stored dynamic broker setting.
    #[error(
        "a dynamic setting of this broker is not supported: {0}. To start without it, set the same key to an empty value in the configuration file"
    )]
    DynamicSetting(controller::config::ConfigError),
    /// The peer port cannot be bound.
    #[error(
        "cannot listen for peers at {own}, the address in this node's server entry: {error}; correct \
         the entry, or set quorumListenOnAllIPs=true if the address is not local to this host"
    )]
    PeerPort {
        /// The address in this node's server entry.
        own: Address,
        /// The cause.
        #[source]
        error: io::Error,
    },
    /// A listener of the schema registry.
    #[error("cannot listen for schema registry clients on port {0}: {1}; change schema.registry.listeners")]
    RegistryPort(u16, #[source] io::Error),
    /// The HTTP port cannot be bound.
    #[error(
        "cannot listen for HTTP on port {port}: {error}; choose another admin.serverPort, or set admin.enableServer=false"
    )]
    AdminPort {
        port: u16,
        /// The cause.
        #[source]
        error: io::Error,
    },
    /// The ensemble cannot start.
    #[error("the znode log cannot be opened: {0}")]
    Ensemble(#[from] ensemble::StartError),
    /// The peers belong to another cluster.
    #[error(
        "this node's data belongs to cluster {own}, but its configured peers belong to cluster \
         {theirs}; correct their addresses or mount this node's own volume. An empty data directory also works, but loses its data"
    )]
    OtherCluster {
        /// The cluster ID in this node's data directories.
        own: String,
        /// The cluster ID in the peers' tree.
        theirs: String,
    },
    /// The data directory is another member's.
    #[error(
        "{} belongs to node {owner}, which is a member of the cluster, but this is node {node_id}; nothing was changed. Mount each \
         volume on its own node, or correct node.id or myid. To restore all nodes from one backup, start node {owner} first",
        path.display()
    )]
    OtherMember {
        /// The directory of the znode log.
        path: std::path::PathBuf,
        /// The node ID in its `meta.properties`.
        owner: i32,
        /// The configured node ID.
        node_id: i32,
    },
    /// The data directory is a copy of a running node's.
    #[error(
        "node {node_id} is already running{place}, and this data directory is a copy of that node's; stop the other process, or \
         give this node its own ID and an empty data directory"
    )]
    Clone {
        /// The ID of both.
        node_id: i32,
        /// ` at HOST:PORT`, if the address is known.
        place: String,
    },
    /// The broker cannot start.
    #[error("the partitions cannot be opened: {0}")]
    Broker(#[from] broker::StartError),
    /// The configuration of the bucket.
    #[error("{0}")]
    Bucket(String),
    /// The node failed before it served.
    #[error("the node failed during startup: {0}")]
    Failed(String),
    /// Another I/O error.
    #[error("the node cannot start: {0}")]
    Io(#[from] io::Error),
}

/// A lifecycle step of a node. It is boxed so that this crate compiles it. The body of an `async fn` would be compiled again in
/// every binary that awaits it.
pub type Step<'a, T> = Pin<Box<dyn Future<Output = T> + Send + 'a>>;
