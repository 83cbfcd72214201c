//! The life cycle of the Kafka front end: it opens for other nodes, then for clients, and closes in reverse
//! order.
//!
//! Invariants: no client is served before the node is ready. During shutdown no connection is accepted,
//! requests in flight get a short grace period, and no connection can delay the end.
use crate::acceptor::{Acceptor, Stage};
use crate::access::Permissions;
use crate::budget::Budget;
use crate::clients::{Clients, OtherClients};
use crate::dynamic_sasl::DynamicSasl;
use crate::dynamic_tls::DynamicTls;
use crate::exchange::Peer;
use crate::in_process::InProcess;
use crate::inter_node::InterNode;
use crate::internal_client::InternalConnector;
use crate::logins::Logins;
use crate::meters::{Meters, RequestMetrics};
use crate::ports::{BoundListener, ExtraPorts};
use crate::quotas::Quotas;
use crate::rejections::Rejections;
use base::{Mutex, World};
use broker::Broker;
use controller::config::BrokerConfig;
use controller::{ClusterView, Controller};
use ensemble::Ensemble;
use kafka_wire::ApiKey;
use net::Peers;
use std::collections::{BTreeMap, HashSet};
use std::net::SocketAddr;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, Weak};
use std::time::Duration;
use tokio::sync::watch;
use tokio::task::JoinHandle;

/// The grace period for in-flight requests on shutdown. It is shorter than the time allowed for stopping the whole node. Requests
/// that could wait indefinitely are cancelled immediately.
const STOP_TIMEOUT: Duration = Duration::from_millis(80);
/// How long to wait for forcibly closed connections to finish. Each needs to be polled once more.
const CUT_TIMEOUT: Duration = Duration::from_secs(5);

/// The components that serve other nodes before clients are served.
#[derive(Clone)]
pub struct PeerServices {
    /// Clock and randomness.
    pub world: World,
    /// Handles quorum requests.
    pub ensemble: Ensemble,
    /// Forwards client requests to the quorum leader; `None` in a single-node cluster.
    pub peers: Option<Peers>,
    /// The SASL configuration of each listener.
    pub logins: Logins,
    /// The listeners between nodes.
    pub inter_node: InterNode,
    /// The runtime for requests to the broker, if it has one of its own. Requests of the quorum stay on the runtime that calls [`open`].
    pub broker_runtime: Option<tokio::runtime::Handle>,
}

/// The components that serve clients.
#[derive(Clone)]
pub struct Node {
    /// Clock and randomness.
    pub world: World,
    /// Changes the cluster metadata.
    pub controller: Controller,
    /// The partitions.
    pub broker: Arc<Broker>,
    /// Groups, transactions and producer IDs.
    pub coordinators: Arc<coordinators::Coordinators>,
    /// Refuses or forwards writes while the cluster has a link.
    pub forwarder: Arc<crate::Forwarder>,
    /// The cluster link.
    pub link: Arc<dyn controller::link::LinkService>,
    /// The schema registry.
    pub registry: Arc<registry::Registry>,
    /// The metrics that clients push.
    pub telemetry: Arc<crate::telemetry::Telemetry>,
}

/// Counters since the front end was opened.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct FrontendStats {
    /// Open connections.
    pub connections: usize,
    /// Connections that were accepted.
    pub accepted: u64,
    /// Connections rejected by the per-address connection limit or rate.
    pub refused: u64,
    /// Completed requests, including those without a response.
    pub requests: u64,
    /// Connections closed because of invalid input.
    pub faults: u64,
}

/// A handle for reading the front end's metrics. It may outlive the front end.
#[derive(Clone)]
pub struct FrontendMetrics {
    acceptor: Arc<Acceptor>,
}

impl FrontendMetrics {
    /// The number of connections per listener.
    pub fn connections(&self) -> BTreeMap<Arc<str>, usize> {
        self.acceptor.register.by_listener()
    }

    /// The metrics of each API that clients have used, by Kafka's API name.
    pub fn requests(&self) -> BTreeMap<String, RequestMetrics> {
        self.acceptor.meters.numbers()
    }

    /// The totals of this node's clients of both protocols.
    pub fn clients(&self) -> traffic::Totals {
        self.acceptor.clients.totals()
    }

    /// How often quotas have muted a connection, and for how many milliseconds in total.
    pub fn throttling(&self) -> (u64, u64) {
        (self.acceptor.clients.throttled_requests.count(), self.acceptor.clients.throttle_ms.count())
    }
}

/// The state used to serve client requests.
pub(crate) struct Frontend {
    pub(crate) node: Node,
    /// Its owner.
    pub(crate) acceptor: Weak<Acceptor>,
    pub(crate) clients: Arc<Clients>,
    pub(crate) ensemble: Ensemble,
    /// Sends requests to other nodes; `None` in a single-node cluster.
    pub(crate) peers: Option<Peers>,
    pub(crate) budget: Arc<Budget>,
    pub(crate) meters: Arc<Meters>,
    pub(crate) quotas: Arc<Quotas>,
    pub(crate) logins: Arc<DynamicSasl>,
    pub(crate) tls: Arc<DynamicTls>,
    rejections: Arc<Rejections>,
    /// Topics that a Metadata request is currently creating.
    pub(crate) auto_creating: Mutex<HashSet<Arc<str>>>,
    views: watch::Receiver<Arc<ClusterView>>,
    /// Whether Kafka ACLs are enforced.
    has_authorizer: bool,
}

impl Frontend {
    fn new(node: Node, acceptor: &Arc<Acceptor>) -> Frontend {
        Frontend {
            views: node.broker.applied(),
            has_authorizer: node.controller.view().broker_config.access.has_authorizer,
            node,
            acceptor: Arc::downgrade(acceptor),
            clients: acceptor.clients.clone(),
            ensemble: acceptor.ensemble.clone(),
            peers: acceptor.peers.clone(),
            budget: acceptor.budget.clone(),
            meters: acceptor.meters.clone(),
            quotas: acceptor.quotas.clone(),
            logins: acceptor.logins.clone(),
            tls: acceptor.tls.clone(),
            rejections: acceptor.rejections.clone(),
            auto_creating: Mutex::default(),
        }
    }

    /// The cluster view that this node's partitions follow. Everything in it is ready for use on this node.
    pub(crate) fn view(&self) -> Arc<ClusterView> {
        self.views.borrow().clone()
    }

    /// A client's current permissions for a request of this API.
    pub(crate) fn permissions<'a>(&'a self, peer: &'a Peer, api: ApiKey) -> Permissions<'a> {
        let access =
            (self.has_authorizer && !peer.is_link).then(|| self.node.controller.view().access.clone());
        Permissions::new(access, peer, api, &self.rejections)
    }

    /// Subscribes to view changes.
    pub(crate) fn views(&self) -> watch::Receiver<Arc<ClusterView>> {
        self.views.clone()
    }

    /// Waits up to `time_limit` until this node's partitions follow a view that satisfies `shows`.
    pub(crate) async fn wait_for_view(
        &self,
        time_limit: Duration,
        shows: impl FnMut(&Arc<ClusterView>) -> bool,
    ) {
        let mut views = self.views();
        // The client gets a response even after a timeout. A later view may still contain the change.
        let _in_time = tokio::time::timeout(time_limit, views.wait_for(shows)).await;
    }
}

/// A running front end. It serves other nodes, and also clients after [`RunningFrontend::serve`]. Dropping it does not stop it;
/// call [`RunningFrontend::stop`].
pub struct RunningFrontend {
    acceptor: Arc<Acceptor>,
    accepting: Vec<JoinHandle<()>>,
    extra_ports: ExtraPorts,
    following: JoinHandle<((), (), (), ())>,
}

/// Starts serving other nodes on `listeners`, with the limits of `config`. Clients that connect have to wait.
pub async fn open(
    listeners: Vec<BoundListener>,
    config: &BrokerConfig,
    gate: PeerServices,
) -> RunningFrontend {
    let acceptor = Arc::new(Acceptor::new(config, &listeners, gate).await);
    let (limits, quotas) = (acceptor.clone().follow_limits(), acceptor.clone().follow_quotas());
    let (keys, tls) = (acceptor.logins.clone().run(), acceptor.clone().follow_tls());
    let following = base::spawn(async { tokio::join!(limits, quotas, keys, tls) });
    let extra_ports = ExtraPorts::new(acceptor.clone(), &listeners);
    let accepting = listeners
        .into_iter()
        .map(|listener| base::spawn(acceptor.clone().accept_until_closed(listener)))
        .collect();
    RunningFrontend { acceptor, accepting, extra_ports, following }
}

impl RunningFrontend {
    /// Applies the broker's dynamic TLS settings. It must precede [`RunningFrontend::serve`] and the first request to another broker.
    pub async fn load_dynamic_tls(&self, controller: &Controller) {
        self.acceptor.tls.refresh(controller).await;
    }

    /// Starts serving clients, including those that are waiting. The node must be ready.
    pub fn serve(&self, node: Node) {
        self.acceptor.serve(Arc::new(Frontend::new(node, &self.acceptor)));
    }

    /// For a node without a broker: serves other nodes and the tools that administer the quorum, and disconnects other clients.
    pub fn serve_without_broker(&self) {
        self.acceptor.has_no_broker.store(true, Relaxed);
        self.disconnect_clients();
    }

    /// Includes the clients of the node's other front end in the list of clients. Only the first call has an effect.
    pub fn include_clients(&self, others: OtherClients) {
        self.acceptor.clients.others.get_or_init(|| others);
    }

    /// The handle that adds a port to a listener, as a reconfig requires.
    pub fn extra_ports(&self) -> ExtraPorts {
        self.extra_ports.clone()
    }

    /// A connector for in-process connections, which use no socket.
    pub fn in_process(&self) -> InProcess {
        InProcess::new(self.acceptor.clone())
    }

    /// A connector for internal clients, given the names and addresses of the client listeners.
    pub fn internal_connector(&self, listeners: &[(String, SocketAddr)]) -> InternalConnector {
        InternalConnector::new(self.acceptor.clone(), listeners)
    }

    /// The cluster link's client of this cluster.
    pub fn link_client(&self) -> client::kafka::Kafka {
        crate::link_client::new(&self.acceptor)
    }

    /// The metrics for monitoring.
    pub fn numbers(&self) -> FrontendMetrics {
        FrontendMetrics { acceptor: self.acceptor.clone() }
    }

    /// The front end's counters.
    pub fn stats(&self) -> FrontendStats {
        let counters = &self.acceptor.counters;
        FrontendStats {
            connections: self.acceptor.register.count(),
            accepted: counters.accepted.load(Relaxed),
            refused: counters.refused.load(Relaxed),
            requests: counters.requests.load(Relaxed),
            faults: counters.faults.load(Relaxed),
        }
    }

    /// Stops serving clients and returns immediately. Connections with a delayed request close at once, and the others after
    /// their current request. Other nodes are still served, so that the ensemble can transfer leadership.
    pub fn disconnect_clients(&self) {
        self.acceptor.advance_to(Stage::PeersOnly);
    }

    /// Closes the ports, gives in-flight requests a short grace period, and waits for the connections to close. Returns the
    /// number of connections that remain. Shut down the broker afterwards.
    pub async fn stop(self) -> usize {
        self.acceptor.advance_to(Stage::Closing);
        self.following.abort();
        for accepting in self.accepting {
            // The runtime has already reported any panic of the accept loop. Wait for the connections regardless.
            let _ended = accepting.await;
        }
        let register = &self.acceptor.register;
        if tokio::time::timeout(STOP_TIMEOUT, register.below(1)).await.is_err() {
            tracing::debug!(connections = register.count(), "closing the remaining connections");
            self.acceptor.advance_to(Stage::Cut);
            // Connections that do not close in time are counted below.
            let _in_time = tokio::time::timeout(CUT_TIMEOUT, register.below(1)).await;
        }
        let connections = register.count();
        if connections > 0 {
            tracing::warn!(connections, "Kafka connections are still open at shutdown");
        }
        self.acceptor.close();
        connections
    }

    /// Closes all ports and connections immediately, as a crash would. For simulators.
    pub fn abandon(self) {
        self.acceptor.advance_to(Stage::Cut);
        self.following.abort();
        for accepting in self.accepting {
            accepting.abort();
        }
        self.acceptor.close();
    }
}
