//! The state that all connections share from the time that the listeners open, before the broker is ready.
//!
//! Invariants: quorum requests are served as soon as the listeners are open, because the node needs a quorum
//! leader to become ready. Client requests wait for the [`Frontend`]. The stages of a shutdown run in order,
//! and the connections of one stage are closed before the next.
use crate::budget::Budget;
use crate::clients::Clients;
use crate::connection::Runtimes;
use crate::dynamic_sasl::DynamicSasl;
use crate::dynamic_tls::DynamicTls;
use crate::exchange::Peer;
use crate::frontend::{Frontend, PeerServices};
use crate::inter_node::InterNode;
use crate::limits::{ConnectionRate, Limits, Register};
use crate::listeners::Listeners;
use crate::meters::Meters;
use crate::ports::BoundListener;
use crate::quorum;
use crate::quotas::Quotas;
use crate::rejections::Rejections;
use crate::tokens::token_secret;
use base::{Mutex, RwLock, World};
use controller::config::BrokerConfig;
use ensemble::Ensemble;
use kafka_wire::{ApiKey, RequestHeader};
use net::{Peers, Stream};
use security::{NoMatchingRule, Subject, SubjectRules, TokenSecret};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64};
use tokio::sync::{Semaphore, watch};

/// How many connections may wait to be closed.
const REJECTED_CONNECTIONS_MAX: usize = 1_000;

/// The shutdown stage, which determines the connections that are served.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Stage {
    /// All connections are served.
    Open,
    /// Only other nodes' requests to the ensemble are served. Client connections close after their current request.
    PeersOnly,
    /// All connections close after their current request.
    Closing,
    /// The remaining connections are closed immediately.
    Cut,
}

/// Why a request to the ensemble is refused.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Refusal {
    /// The listener does not carry quorum traffic. A node that bootstraps through it receives the leader's address.
    WrongListener,
    /// The principal may not send it.
    Unauthorized,
}

#[derive(Debug, Default)]
pub(crate) struct Counters {
    pub(crate) accepted: AtomicU64,
    pub(crate) refused: AtomicU64,
    pub(crate) requests: AtomicU64,
    pub(crate) faults: AtomicU64,
}

/// State shared by all connections.
pub(crate) struct Acceptor {
    pub(crate) world: World,
    /// Handles requests from other nodes.
    pub(crate) ensemble: Ensemble,
    /// Sends requests to other nodes; `None` in a single-node cluster.
    pub(crate) peers: Option<Peers>,
    /// None if one runtime serves all connections.
    pub(crate) runtimes: Option<Runtimes>,
    pub(crate) budget: Arc<Budget>,
    pub(crate) quotas: Arc<Quotas>,
    pub(crate) counters: Counters,
    pub(crate) clients: Arc<Clients>,
    pub(crate) meters: Arc<Meters>,
    pub(crate) register: Arc<Register>,
    /// Permits for rejected connections that are not closed yet.
    pub(crate) rejection_permits: Arc<Semaphore>,
    /// The listeners, and which of them other nodes use.
    pub(crate) listeners: Listeners,
    /// The SASL configuration of each listener.
    pub(crate) logins: Arc<DynamicSasl>,
    pub(crate) tls: Arc<DynamicTls>,
    pub(crate) inter_node: Arc<InterNode>,
    pub(crate) rejections: Arc<Rejections>,
    /// The secret that signs delegation tokens, if they are enabled.
    pub(crate) token_secret: Option<TokenSecret>,
    /// The rules that map an authenticated identity to a subject.
    pub(crate) subjects: SubjectRules,
    /// The static configuration, used until the dynamic configuration is available.
    pub(crate) file_config: Arc<BrokerConfig>,
    limits: RwLock<Arc<Limits>>,
    /// The connection creation rate across all client listeners.
    pub(crate) pace: Mutex<ConnectionRate>,
    /// Set once it is known that no [`Frontend`] will come.
    pub(crate) has_no_broker: AtomicBool,
    frontend: watch::Sender<Option<Arc<Frontend>>>,
    stage: watch::Sender<Stage>,
}

impl Acceptor {
    pub(crate) async fn new(config: &BrokerConfig, bound: &[BoundListener], gate: PeerServices) -> Acceptor {
        let PeerServices { world, ensemble, peers, logins, inter_node, broker_runtime } = gate;
        let network = &config.network;
        // Nodes are super users.
        let super_users =
            config.access.super_users.iter().cloned().chain(inter_node.broker_principals(config)).collect();
        let subjects = SubjectRules { super_users, ..config.access.subject_rules() };
        let (file_config, inter_node) = (Arc::new(config.clone()), Arc::new(inter_node));
        let request_bytes_max = usize::try_from(network.socket_request_max_bytes).unwrap_or(0);
        Acceptor {
            clients: Arc::new(Clients::new(world.clock.clone())),
            quotas: Arc::new(Quotas::new(world.clock.clone(), config)),
            logins: Arc::new(DynamicSasl::new(logins, config, inter_node.clone(), world.clone())),
            tls: Arc::new(DynamicTls::new(&file_config, bound, &inter_node, &subjects)),
            rejections: Arc::new(Rejections::new(world.clock.clone())),
            budget: Arc::new(Budget::new(
                world.memory.clone(),
                network.queued_max_request_bytes,
                request_bytes_max,
            )),
            world,
            ensemble,
            peers,
            runtimes: broker_runtime.map(Runtimes::beside_current),
            counters: Counters::default(),
            meters: Arc::default(),
            register: Arc::default(),
            rejection_permits: Arc::new(Semaphore::new(REJECTED_CONNECTIONS_MAX)),
            listeners: Listeners::new(config, bound),
            inter_node,
            token_secret: token_secret(config),
            subjects,
            file_config,
            limits: RwLock::new(Arc::new(Limits::resolve(config).await)),
            pace: Mutex::default(),
            has_no_broker: AtomicBool::new(false),
            frontend: watch::Sender::new(None),
            stage: watch::Sender::new(Stage::Open),
        }
    }

    /// The client as far as the connection itself identifies it, and whether it may be a node.
    pub(crate) fn identify(
        &self,
        stream: &Stream,
        listener: &str,
    ) -> Result<(Arc<Subject>, bool), NoMatchingRule> {
        let Some((stream, tls)) = stream.tls().zip(self.tls.at(listener)) else {
            return Ok((self.listeners.anonymous(), true));
        };
        tls.identify(stream.subject()).map(|(subject, can_be_node)| (Arc::new(subject), can_be_node))
    }

    /// Whether a listener accepts requests of the quorum. That includes one where the others may still look for this node, because it was there
    /// before its configuration changed.
    pub(crate) fn carries_quorum(&self, listener: &str) -> bool {
        self.listeners.is_for_quorum(listener)
            || self.ensemble.is_advertised_at(self.listeners.ports(listener))
    }

    /// Whether requests of the quorum are accepted from `peer`.
    pub(crate) fn accepts_as_node(&self, peer: &Peer) -> bool {
        peer.can_be_node && (peer.is_on_quorum_listener || self.carries_quorum(&peer.listener))
    }

    /// Like [`Acceptor::refusal`], but a node that may fetch the quorum's log needs no ACL to describe the quorum.
    pub(crate) fn refusal_of(&self, peer: &Peer, header: &RequestHeader) -> Option<Refusal> {
        let is_forwarded = header.api == ApiKey::DescribeQuorum
            && quorum::has_node_client_id(header)
            && !self.refuses(peer, ApiKey::Fetch);
        if is_forwarded { None } else { self.refusal(peer, header.api) }
    }

    /// Why a request to the ensemble is refused, if it is.
    pub(crate) fn refusal(&self, peer: &Peer, api: ApiKey) -> Option<Refusal> {
        if !self.refuses(peer, api) {
            return None;
        }
        if !quorum::is_for_nodes(api) {
            return Some(Refusal::Unauthorized);
        }
        if !self.carries_quorum(&peer.listener) {
            return Some(Refusal::WrongListener);
        }
        if self.is_unwanted_joiner(peer) {
            self.rejections.join_request(peer, api);
        } else if self.would_expose_znodes(peer) {
            self.rejections.first_broker(peer, api);
        } else {
            self.rejections.quorum_request(peer, api);
        }
        Some(Refusal::Unauthorized)
    }

    /// Whether to reject this ensemble request from `peer`, either because the API is reserved for nodes and `peer` is not one,
    /// or because Kafka ACLs deny it. Until the ACLs are loaded, only super users are authorized.
    pub(crate) fn refuses(&self, peer: &Peer, api: ApiKey) -> bool {
        let is_node = || {
            self.accepts_as_node(peer) && !self.is_unwanted_joiner(peer) && !self.would_expose_znodes(peer)
        };
        let Some(right) = quorum::required_operation(api) else { return !is_node() };
        // Changing the voters is a reconfiguration of the ZooKeeper ensemble.
        if api != ApiKey::DescribeQuorum && !is_node() && self.fails_client_policy(peer) {
            return true;
        }
        match self.frontend() {
            Some(frontend) => !frontend.permissions(peer, api).on_cluster(right),
            None => self.file_config.access.has_authorizer && !peer.subject.is_super(),
        }
    }

    /// Whether `peer` has no credentials and would join a standalone node through a listener that was not configured for that. A
    /// node receives every znode, whatever its ACL. Local processes may join through a listener that `listeners` names.
    fn is_unwanted_joiner(&self, peer: &Peer) -> bool {
        let config = &self.file_config;
        let is_configured = || {
            !config.quorum_voters.is_empty()
                || (peer.remote.ip().to_canonical().is_loopback() && config.file_value("listeners").is_some())
        };
        self.is_standalone_client(peer)
            && peer.subject.ids().is_empty()
            && (!is_configured() || self.fails_client_policy(peer))
    }

    /// Whether `peer` has no credentials and would be the first broker of a standalone ZooKeeper that has restricted znodes. The image
    /// opens a port for brokers in every such container, but most never get one.
    fn would_expose_znodes(&self, peer: &Peer) -> bool {
        let cluster = &self.ensemble.config().cluster;
        cluster.voters.is_empty()
            && cluster.bootstrap.is_empty()
            && self.file_config.quorum_voters.is_empty()
            && peer.subject.ids().is_empty()
            && self.ensemble.standing().1 <= 1
            && self.frontend().is_none()
            && self.ensemble.read(|view| {
                // The leader creates this znode when a second node joins, and no client can.
                view.tree().get(ensemble::LEVELS_ZNODE).is_none() && view.tree().has_restricted_znodes()
            })
    }

    /// Whether `peer` is on a client listener of a standalone node, where it could pose as a joining node. In a cluster, such a
    /// client is indistinguishable from the other nodes.
    fn is_standalone_client(&self, peer: &Peer) -> bool {
        let cluster = &self.ensemble.config().cluster;
        cluster.voters.is_empty()
            && cluster.bootstrap.is_empty()
            && !self.file_config.controller_listener_names.iter().any(|name| **name == *peer.listener)
            && self.ensemble.standing().1 <= 1
    }

    /// Whether `peer` is anonymous and does not meet what the ZooKeeper configuration requires of clients.
    fn fails_client_policy(&self, peer: &Peer) -> bool {
        peer.subject.ids().is_empty()
            && ensemble::ZnodeTopic::new(&self.ensemble).check_access(&peer.identities).is_err()
    }

    /// Starts serving clients.
    pub(crate) fn serve(&self, frontend: Arc<Frontend>) {
        self.logins.follow_views(frontend.node.controller.subscribe());
        self.frontend.send_replace(Some(frontend));
    }

    /// Releases the state used to serve clients.
    pub(crate) fn close(&self) {
        self.frontend.send_replace(None);
    }

    /// The state used to serve clients; `None` until they are served.
    pub(crate) fn frontend(&self) -> Option<Arc<Frontend>> {
        self.frontend.borrow().clone()
    }

    /// Waits until clients are served.
    pub(crate) async fn served(&self) -> Arc<Frontend> {
        let mut frontends = self.frontend.subscribe();
        loop {
            if let Some(frontend) = frontends.borrow_and_update().clone() {
                return frontend;
            }
            // `self` owns the sender, so waiting cannot fail.
            let _changed = frontends.changed().await;
        }
    }

    /// The current configuration.
    pub(crate) fn config(&self) -> Arc<BrokerConfig> {
        match &*self.frontend.borrow() {
            Some(frontend) => frontend.view().broker_config.clone(),
            None => self.file_config.clone(),
        }
    }

    /// Subscribes to changes of the shutdown stage.
    pub(crate) fn stages(&self) -> watch::Receiver<Stage> {
        self.stage.subscribe()
    }

    /// Advances to `stage`. The stage never moves backwards.
    pub(crate) fn advance_to(&self, stage: Stage) {
        self.stage.send_modify(|current| *current = stage.max(*current));
    }

    pub(crate) fn limits(&self) -> Arc<Limits> {
        self.limits.read().clone()
    }

    /// Applies changes of the dynamic TLS settings, from when clients are served.
    pub(crate) async fn follow_tls(self: Arc<Self>) {
        let controller = self.served().await.node.controller.clone();
        self.tls.follow(&controller).await;
    }

    /// Applies changes to the client quotas in the metadata, once clients are served.
    pub(crate) async fn follow_quotas(self: Arc<Self>) {
        let controller = self.served().await.node.controller.clone();
        let mut views = controller.subscribe();
        loop {
            views.mark_unchanged();
            self.quotas.refresh(&controller).await;
            if views.changed().await.is_err() {
                return;
            }
        }
    }

    /// Applies changes to the configured connection limits, once clients are served.
    pub(crate) async fn follow_limits(self: Arc<Self>) {
        let mut views = self.served().await.views();
        let mut config = self.file_config.clone();
        loop {
            let new = views.borrow_and_update().broker_config.clone();
            if new != config {
                let limits = Limits::resolve(&new).await;
                *self.limits.write() = Arc::new(limits);
                config = new;
            }
            if views.changed().await.is_err() {
                return;
            }
        }
    }
}
