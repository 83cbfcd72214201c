//! The state that all routes share. State that only one route needs belongs to that route.
use crate::config::AdminConfig;
use base::{Mutex, World};
use ensemble::Ensemble;
use net::Peers;
use tokio::sync::Semaphore;

/// What is shown.
#[derive(Clone)]
pub struct Sources {
    /// Clock and files.
    pub world: World,
    /// The runtime for requests that may access partitions.
    pub broker_runtime: tokio::runtime::Handle,
    /// The coordination side.
    pub ensemble: Ensemble,
    /// The door for ZooKeeper clients, if there is one.
    pub zookeeper: Option<zookeeper::Commands>,
    /// The door of the Kafka protocol.
    pub kafka: kafka::FrontendMetrics,
    /// Where guests come through that door; none if there is to be no broker.
    pub internal_connector: Option<kafka::InternalConnector>,
    /// How other brokers are asked, if there are any.
    pub peers: Option<Peers>,
    /// The transport to the quorum leader, if there are other nodes.
    pub quorum_peers: Option<Peers>,
    /// The names by which clients know this node.
    pub hosts: Vec<String>,
}

/// Everything that the pages are made of.
pub(crate) struct AdminState {
    pub(crate) sources: Sources,
    pub(crate) config: AdminConfig,
    /// The half of the node that is Kafka's, once it serves.
    pub(crate) kafka: Mutex<Option<kafka::Node>>,
    /// Passwords are looked at one after the other, which keeps guessing from taking more than one processor.
    pub(crate) passwords: Semaphore,
    pub(crate) begun_ms: u64,
}
