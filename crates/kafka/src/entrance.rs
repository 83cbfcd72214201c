//! What all connections of a node share from the opening of its ports on, before there is anything to serve clients with.
//!
//! Invariants: requests of other nodes to the ensemble are answered as soon as the ports are open, since the node cannot serve anybody
//! before its ensemble has found a leader; requests of clients wait for the [`Door`]; the stages of the end follow each other and none
//! is left out, so that whoever is to leave in one has left in the next.
use crate::budget::Budget;
use crate::connection::Runtimes;
use crate::door::{Door, PeerGate};
use crate::dynamic_sasl::DynamicSasl;
use crate::exchange::Peer;
use crate::limits::{Limits, Pace, Register};
use crate::listeners::Listeners;
use crate::meters::Meters;
use crate::ports::BoundListener;
use crate::quorum;
use crate::quotas::Quotas;
use crate::tls;
use crate::tokens::token_secret;
use base::{Mutex, RwLock, World};
use controller::config::BrokerConfig;
use ensemble::Ensemble;
use kafka_wire::ApiKey;
use net::{ClientAuth, Peers, Stream, TlsStream};
use security::{NoRuleFits, Principal, Proof, Subject, SubjectRules, TokenSecret};
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use tokio::sync::{Semaphore, watch};

/// How many connections may wait to be closed.
const TURNED_AWAY_MAX: usize = 1_000;

/// Whom the entrance lets through.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Stage {
    /// Everyone.
    Open,
    /// The other nodes' requests to the ensemble. Clients leave once the request that they are at is answered.
    PeersOnly,
    /// Nobody. Everyone leaves once the request that they are at is answered.
    Closing,
    /// Nobody, and who has not left is cut off.
    Cut,
}

#[derive(Debug, Default)]
pub(crate) struct Counters {
    pub(crate) accepted: AtomicU64,
    pub(crate) refused: AtomicU64,
    pub(crate) requests: AtomicU64,
    pub(crate) faults: AtomicU64,
}

/// Everything that connections share.
pub(crate) struct Entrance {
    pub(crate) world: World,
    /// Who answers the other nodes.
    pub(crate) ensemble: Ensemble,
    /// How other nodes are asked; none in a cluster of one.
    pub(crate) peers: Option<Peers>,
    /// None if one runtime serves all connections.
    pub(crate) runtimes: Option<Runtimes>,
    pub(crate) budget: Arc<Budget>,
    pub(crate) quotas: Arc<Quotas>,
    pub(crate) counters: Counters,
    pub(crate) meters: Arc<Meters>,
    pub(crate) register: Arc<Register>,
    /// Places for connections that are refused and not closed yet.
    pub(crate) turned_away: Arc<Semaphore>,
    /// Where other nodes come in.
    pub(crate) listeners: Listeners,
    /// Where clients log in, and how.
    pub(crate) logins: Arc<DynamicSasl>,
    /// By what account nodes log in, if they do.
    node_account: Option<Principal>,
    /// What delegation tokens are signed with, if there are any.
    pub(crate) token_secret: Option<TokenSecret>,
    /// Who somebody is that has proven something.
    pub(crate) subjects: SubjectRules,
    /// The settings of the file, for as long as there are no others.
    file_config: Arc<BrokerConfig>,
    limits: RwLock<Arc<Limits>>,
    /// How quickly connections come through all listeners for clients.
    pub(crate) pace: Mutex<Pace>,
    door: watch::Sender<Option<Arc<Door>>>,
    stage: watch::Sender<Stage>,
}

impl Entrance {
    pub(crate) async fn new(config: &BrokerConfig, bound: &[BoundListener], gate: PeerGate) -> Entrance {
        let PeerGate { world, ensemble, peers, logins, node_account, broker_runtime } = gate;
        let network = &config.network;
        // Nodes do everything that super users do.
        let super_users = config.access.super_users.iter().chain(&node_account).cloned().collect();
        let request_bytes_max = usize::try_from(network.socket_request_max_bytes).unwrap_or(0);
        Entrance {
            quotas: Arc::new(Quotas::new(world.clock.clone(), config)),
            logins: Arc::new(DynamicSasl::new(logins, config, world.clone())),
            world,
            ensemble,
            peers,
            runtimes: broker_runtime.map(Runtimes::beside_current),
            budget: Arc::new(Budget::new(network.queued_max_request_bytes, request_bytes_max)),
            counters: Counters::default(),
            meters: Arc::default(),
            register: Arc::default(),
            turned_away: Arc::new(Semaphore::new(TURNED_AWAY_MAX)),
            listeners: Listeners::new(config, bound),
            node_account,
            token_secret: token_secret(config),
            subjects: SubjectRules { super_users, ..config.access.subject_rules() },
            file_config: Arc::new(config.clone()),
            limits: RwLock::new(Arc::new(Limits::resolve(config).await)),
            pace: Mutex::default(),
            door: watch::Sender::new(None),
            stage: watch::Sender::new(Stage::Open),
        }
    }

    /// Who has connected, as far as the connection itself proves it.
    pub(crate) fn subject_of(&self, stream: &Stream) -> Result<Arc<Subject>, NoRuleFits> {
        match stream.tls().and_then(TlsStream::subject) {
            Some(subject) => self.subjects.subject(&Proof::Certificate { subject }).map(Arc::new),
            None => Ok(self.listeners.nobody()),
        }
    }

    /// Whether what only nodes ask the ensemble may come from `peer`. Beside the listener for nodes that is the one where the others may still look
    /// for this node, because it was there before its settings changed.
    pub(crate) fn takes_for_node(&self, peer: &Peer) -> bool {
        let is_their_way =
            || peer.takes.of_ensemble || self.ensemble.is_looked_for_at(self.listeners.ports(&peer.listener));
        peer.can_be_node && is_their_way()
    }

    /// Whether somebody logs in as this node itself does.
    pub(crate) fn is_own_account(&self, subject: &Subject) -> bool {
        self.node_account.as_ref() == Some(subject.principal())
    }

    /// Whether somebody with a TLS connection may be a node. Where clients show certificates, and `super.users` says whose are the nodes', only those
    /// are.
    pub(crate) fn trusts_as_node(&self, subject: &Subject, listener: &str) -> bool {
        subject.is_super()
            || self.subjects.super_users.is_empty()
            || tls::client_auth(&self.file_config, listener) == ClientAuth::None
    }

    /// Whether `peer` may not ask the ensemble this: only nodes do, and it came where clients come, or Kafka's ACLs forbid it. Before there are any,
    /// nobody has rights but super users.
    pub(crate) fn refuses(&self, peer: &Peer, api: ApiKey) -> bool {
        let Some(right) = quorum::right(api) else { return !self.takes_for_node(peer) };
        match self.door() {
            Some(door) => !door.rights(peer, api).on_cluster(right),
            None => self.file_config.access.has_authorizer && !peer.subject.is_super(),
        }
    }

    /// Lets clients in.
    pub(crate) fn serve(&self, door: Arc<Door>) {
        self.logins.follow_views(door.node.controller.subscribe());
        self.door.send_replace(Some(door));
    }

    /// Lets go of what clients were served with.
    pub(crate) fn close(&self) {
        self.door.send_replace(None);
    }

    /// What clients are served with, if they are already.
    pub(crate) fn door(&self) -> Option<Arc<Door>> {
        self.door.borrow().clone()
    }

    /// Waits until clients are served.
    pub(crate) async fn served(&self) -> Arc<Door> {
        let mut doors = self.door.subscribe();
        loop {
            if let Some(door) = doors.borrow_and_update().clone() {
                return door;
            }
            // The sender lives in the entrance, so waiting can't fail.
            let _changed = doors.changed().await;
        }
    }

    /// The settings of the moment.
    pub(crate) fn config(&self) -> Arc<BrokerConfig> {
        match &*self.door.borrow() {
            Some(door) => door.view().broker_config.clone(),
            None => self.file_config.clone(),
        }
    }

    /// Changes with the stages of the end.
    pub(crate) fn stages(&self) -> watch::Receiver<Stage> {
        self.stage.subscribe()
    }

    /// Goes on to a stage; there is no way back.
    pub(crate) fn go_on_to(&self, stage: Stage) {
        self.stage.send_modify(|current| *current = stage.max(*current));
    }

    pub(crate) fn limits(&self) -> Arc<Limits> {
        self.limits.read().clone()
    }

    /// Keeps the quotas of clients as the tree says, from when clients are served.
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

    /// Keeps the limits of connections as the settings say, from when clients are served.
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
