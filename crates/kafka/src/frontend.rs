//! The life cycle of the Kafka front end: it opens for other nodes, then for clients, and closes in reverse
//! order.
//!
//! Invariants: no client is served before the node is ready. During shutdown no connection is accepted,
//! requests in flight get a short grace period, and no connection can delay the end.
use crate::acceptor::{Acceptor, Stage};
use crate::access::Permissions;
use crate::budget::Budget;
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
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;
use tokio::sync::watch;
use tokio::task::JoinHandle;

/// How long a request that is under way may still take when the door closes. It is shorter than what the stop of a node may take
/// altogether; what waits for something that may never come is ended at once.
const STOP_TIMEOUT: Duration = Duration::from_millis(80);
/// How long connections that were cut off may take to be gone. They need a turn of the runtime each.
const CUT_TIMEOUT: Duration = Duration::from_secs(5);

/// What the other nodes are answered with, before there is anything for clients.
#[derive(Clone)]
pub struct PeerGate {
    /// Clock and randomness.
    pub world: World,
    /// Answers the requests of the quorum.
    pub ensemble: Ensemble,
    /// Asks the quorum's leader what a client asks this node; none for a node that has no others.
    pub peers: Option<Peers>,
    /// Where clients log in, and how.
    pub logins: Logins,
    /// The listeners between nodes.
    pub inter_node: InterNode,
    /// The runtime for requests to the broker, if it has one of its own. Requests of the quorum stay on the runtime that calls [`open`].
    pub broker_runtime: Option<tokio::runtime::Handle>,
}

/// What clients are served with.
#[derive(Clone)]
pub struct Node {
    /// Clock and randomness.
    pub world: World,
    /// Who changes the cluster's metadata.
    pub controller: Controller,
    /// The partitions.
    pub broker: Arc<Broker>,
    /// Groups, transactions and producer IDs.
    pub coordinators: Arc<coordinators::Coordinators>,
    /// The schema registry.
    pub registry: Arc<registry::Registry>,
    /// The metrics that clients push.
    pub telemetry: Arc<crate::telemetry::Telemetry>,
}

/// Numbers since the door was opened.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct FrontendStats {
    /// Connections that there are.
    pub connections: usize,
    /// Connections that were accepted.
    pub accepted: u64,
    /// Connections that were refused because their address has too many, or opens them too quickly.
    pub refused: u64,
    /// Requests that were answered, or needed no answer.
    pub requests: u64,
    /// Connections that the door closed for what came over them.
    pub faults: u64,
}

/// The door's numbers for whoever shows them, for as long as he likes.
#[derive(Clone)]
pub struct FrontendMetrics {
    acceptor: Arc<Acceptor>,
}

impl FrontendMetrics {
    /// How many connections there are through each listener.
    pub fn connections(&self) -> BTreeMap<Arc<str>, usize> {
        self.acceptor.register.by_listener()
    }

    /// The numbers of the APIs that clients have asked, by the names that Kafka gives them.
    pub fn requests(&self) -> BTreeMap<String, RequestMetrics> {
        self.acceptor.meters.numbers()
    }
}

/// What requests of clients are served with.
pub(crate) struct Frontend {
    pub(crate) node: Node,
    pub(crate) ensemble: Ensemble,
    /// How other nodes are asked; none in a cluster of one.
    pub(crate) peers: Option<Peers>,
    pub(crate) budget: Arc<Budget>,
    pub(crate) meters: Arc<Meters>,
    pub(crate) quotas: Arc<Quotas>,
    pub(crate) logins: Arc<DynamicSasl>,
    pub(crate) tls: Arc<DynamicTls>,
    rejections: Arc<Rejections>,
    /// Topics that a Metadata request is creating at the moment.
    pub(crate) auto_creating: Mutex<HashSet<Arc<str>>>,
    views: watch::Receiver<Arc<ClusterView>>,
    /// Whether Kafka's ACLs bind anybody.
    has_authorizer: bool,
}

impl Frontend {
    fn new(node: Node, acceptor: &Acceptor) -> Frontend {
        Frontend {
            views: node.broker.applied(),
            has_authorizer: node.controller.view().broker_config.access.has_authorizer,
            node,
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

    /// The cluster as the partitions of this node follow it: what it shows can be used here.
    pub(crate) fn view(&self) -> Arc<ClusterView> {
        self.views.borrow().clone()
    }

    /// What a client may do at the moment with a request of this API.
    pub(crate) fn rights<'a>(&'a self, peer: &'a Peer, api: ApiKey) -> Permissions<'a> {
        let access = self.has_authorizer.then(|| self.node.controller.view().access.clone());
        Permissions::new(access, peer, api, &self.rejections)
    }

    /// Changes with every view.
    pub(crate) fn views(&self) -> watch::Receiver<Arc<ClusterView>> {
        self.views.clone()
    }

    /// Waits until the partitions of this node follow a view of which `shows` holds, no longer than `patience`.
    pub(crate) async fn wait_for_view(
        &self,
        time_limit: Duration,
        shows: impl FnMut(&Arc<ClusterView>) -> bool,
    ) {
        let mut views = self.views();
        // Whoever asked gets an answer in any case; later views may still show it.
        let _in_time = tokio::time::timeout(time_limit, views.wait_for(shows)).await;
    }
}

/// A running front end. It answers the other nodes, and clients from [`RunningFrontend::serve`] on. Dropping it doesn't stop it; [`RunningFrontend::stop`] does.
pub struct RunningFrontend {
    acceptor: Arc<Acceptor>,
    accepting: Vec<JoinHandle<()>>,
    extra_ports: ExtraPorts,
    following: JoinHandle<((), (), (), ())>,
}

/// Begins to answer the other nodes on `listeners`, with the limits of `config`; clients who come wait.
pub async fn open(listeners: Vec<BoundListener>, config: &BrokerConfig, gate: PeerGate) -> RunningFrontend {
    let acceptor = Arc::new(Acceptor::new(config, &listeners, gate).await);
    let (limits, quotas) = (acceptor.clone().follow_limits(), acceptor.clone().follow_quotas());
    let (keys, tls) = (acceptor.logins.clone().run(), acceptor.clone().follow_tls());
    let following = tokio::spawn(async { tokio::join!(limits, quotas, keys, tls) });
    let extra_ports = ExtraPorts::new(acceptor.clone(), &listeners);
    let accepting = listeners
        .into_iter()
        .map(|listener| tokio::spawn(acceptor.clone().accept_until_closed(listener)))
        .collect();
    RunningFrontend { acceptor, accepting, extra_ports, following }
}

impl RunningFrontend {
    /// Applies the broker's dynamic TLS settings. It must precede [`RunningFrontend::serve`] and the first request to another broker.
    pub async fn load_dynamic_tls(&self, controller: &Controller) {
        self.acceptor.tls.refresh(controller).await;
    }

    /// Begins to serve clients, those that wait included. The node must be ready.
    pub fn serve(&self, node: Node) {
        self.acceptor.serve(Arc::new(Frontend::new(node, &self.acceptor)));
    }

    /// For a node without a broker: serves other nodes and the tools that administer the quorum, and disconnects other clients.
    pub fn serve_without_broker(&self) {
        self.acceptor.has_no_broker.store(true, Relaxed);
        self.dismiss_clients();
    }

    /// The handle that adds a port to a listener, as a reconfig requires.
    pub fn extra_ports(&self) -> ExtraPorts {
        self.extra_ports.clone()
    }

    /// Another way through this door, without a socket.
    pub fn in_process(&self) -> InProcess {
        InProcess::new(self.acceptor.clone())
    }

    /// The way in for guests of the listeners that have these names and addresses.
    pub fn internal_connector(&self, listeners: &[(String, SocketAddr)]) -> InternalConnector {
        InternalConnector::new(self.acceptor.clone(), listeners)
    }

    /// The numbers that monitoring shows.
    pub fn numbers(&self) -> FrontendMetrics {
        FrontendMetrics { acceptor: self.acceptor.clone() }
    }

    /// The door's numbers.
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

    /// Serves no more clients: those that wait for something are let go at once, the others once the request that they are at is
    /// answered. The other nodes are answered on, so that the ensemble can hand over. Returns at once.
    pub fn dismiss_clients(&self) {
        self.acceptor.go_on_to(Stage::PeersOnly);
    }

    /// Closes the ports, lets every connection answer the request that it is at if that takes no more than a moment, and returns when
    /// they are gone: how many are left all the same. The broker is to be shut down afterwards.
    pub async fn stop(self) -> usize {
        self.acceptor.go_on_to(Stage::Closing);
        self.following.abort();
        for accepting in self.accepting {
            // A panic of the loop has been reported by the runtime; the connections are waited for in any case.
            let _ended = accepting.await;
        }
        let register = &self.acceptor.register;
        if tokio::time::timeout(STOP_TIMEOUT, register.below(1)).await.is_err() {
            tracing::debug!(connections = register.count(), "closing the remaining connections");
            self.acceptor.go_on_to(Stage::Cut);
            // Those that don't go in time are counted below.
            let _in_time = tokio::time::timeout(CUT_TIMEOUT, register.below(1)).await;
        }
        let connections = register.count();
        if connections > 0 {
            tracing::warn!(connections, "Kafka connections are still open at shutdown");
        }
        self.acceptor.close();
        connections
    }

    /// Closes ports and connections at once, whatever is under way, as a crash would; for simulators.
    pub fn abandon(self) {
        self.acceptor.go_on_to(Stage::Cut);
        self.following.abort();
        for accepting in self.accepting {
            accepting.abort();
        }
        self.acceptor.close();
    }
}
