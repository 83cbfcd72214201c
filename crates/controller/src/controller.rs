//! The node's role in Kafka metadata: registers the broker, takes part in controller elections, follows the tree, and performs
//! the controller's duties while elected.
//!
//! Invariants: it acts only by writing znodes. Other components see the cluster only through the published [`ClusterView`]. When
//! the coordination session is lost, everything restarts with a new one.
//! Tested in `crates/controller/tests/brokers/main.rs`.
use crate::balancer::BalancerShared;
use crate::config::{BrokerConfig, Listener};
use crate::event_loop::Command;
use crate::incarnation::Incarnation;
use crate::layout::OfflineReplicas;
use crate::lease::Lease;
use crate::level::ClusterLevel;
use crate::topic_check::TreeSyncs;
use crate::view::ClusterView;
use arc_swap::ArcSwapOption;
use base::{Mutex, World};
use ensemble::Coordinator;
use log::id::{format_id, random_id};
use std::collections::VecDeque;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;
use tokio::sync::{mpsc, watch};
use tree::SessionId;

/// Opens a coordination session.
pub type Connector = Arc<dyn Fn() -> Connecting + Send + Sync>;
/// A session being opened; `None` if coordination can't be reached at the moment.
pub type Connecting = Pin<Box<dyn Future<Output = Option<Arc<dyn Coordinator>>> + Send>>;

/// The pause before coordination is tried again.
const RETRY_MS: u64 = 200;
/// The maximum number of queued requests to the controller.
const COMMANDS_MAX: usize = 64;
/// The number of abandoned sessions that are remembered. Older ones have long expired.
const GIVEN_UP_MAX: usize = 16;
/// How long shutdown waits for the deletion of the registrations, which otherwise expire with the session.
const WITHDRAWAL_MS: u64 = 1_000;

/// The node's startup parameters.
#[derive(Clone)]
pub struct ControllerOptions {
    /// Clock and randomness.
    pub world: World,
    /// The settings of the configuration file.
    pub config: BrokerConfig,
    /// The advertised listeners, with hosts and ports filled in.
    pub advertised: Vec<Listener>,
    /// The cluster's id if the node was in a cluster before (`meta.properties`).
    pub cluster_id: Option<String>,
    /// The broker epoch under which all log directories were closed, if the last shutdown was clean.
    pub clean_shutdown_epoch: Option<i64>,
    /// [`ClusterLevel::CURRENT`], unless a test lets the node stand in for the previous release.
    pub supported_level: ClusterLevel,
}

pub(crate) struct Shared {
    pub(crate) options: ControllerOptions,
    pub(crate) view: watch::Sender<Arc<ClusterView>>,
    pub(crate) coordinator: ArcSwapOption<Arc<dyn Coordinator>>,
    pub(crate) commands: mpsc::Sender<Command>,
    /// Why this broker cannot register, if so.
    pub(crate) failure: watch::Sender<Option<String>>,
    /// The sessions that this node abandoned and that may still be alive, newest last.
    pub(crate) given_up: Mutex<VecDeque<SessionId>>,
    /// How many brokers the configuration names.
    pub(crate) brokers_expected: AtomicUsize,
    /// The replicas that this broker can't serve.
    pub(crate) offline: watch::Sender<OfflineReplicas>,
    /// The replicas of this broker that have no space for new records.
    pub(crate) full: watch::Sender<OfflineReplicas>,
    pub(crate) unclean_elections: base::Counter,
    /// Whether this process has taken a block of producer IDs.
    pub(crate) has_producer_ids: AtomicBool,
    /// A random id, by which this process recognizes its own earlier registrations.
    pub(crate) process_id: String,
    /// This process's last registration.
    pub(crate) incarnation: Mutex<Option<Incarnation>>,
    pub(crate) lease: watch::Sender<Lease>,
    pub(crate) tree_syncs: TreeSyncs,
    pub(crate) balancer: BalancerShared,
    /// Becomes true when the node stops.
    stopping: watch::Sender<bool>,
    /// Becomes true when the controller task has ended.
    stopped: watch::Sender<bool>,
}

/// The handle. Cheap to clone.
#[derive(Clone)]
pub struct Controller {
    pub(crate) shared: Arc<Shared>,
}

impl Controller {
    /// Starts the controller task. It ends with [`Controller::stop`], or abruptly when the returned task is aborted.
    pub fn start(
        options: ControllerOptions,
        connect: Connector,
    ) -> (Controller, tokio::task::JoinHandle<()>) {
        let empty = ClusterView { broker_config: Arc::new(options.config.clone()), ..ClusterView::default() };
        let (commands, received) = mpsc::channel(COMMANDS_MAX);
        let shared = Arc::new(Shared {
            process_id: format_id(random_id(&*options.world.random)),
            has_producer_ids: AtomicBool::new(false),
            incarnation: Mutex::default(),
            unclean_elections: base::Counter::default(),
            lease: watch::Sender::new(Lease::None),
            tree_syncs: TreeSyncs::default(),
            options,
            view: watch::Sender::new(Arc::new(empty)),
            coordinator: ArcSwapOption::empty(),
            commands,
            failure: watch::Sender::new(None),
            given_up: Mutex::default(),
            brokers_expected: AtomicUsize::new(1),
            offline: watch::Sender::default(),
            full: watch::Sender::default(),
            balancer: BalancerShared::default(),
            stopping: watch::Sender::new(false),
            stopped: watch::Sender::new(false),
        });
        let task = base::spawn(shared.clone().run(connect, received));
        (Controller { shared }, task)
    }

    /// Stops at once. Work in progress is dropped and the registrations are deleted, so that other nodes need not wait for the
    /// session to time out.
    pub async fn stop(&self) {
        self.shared.stopping.send_replace(true);
        let mut stopped = self.shared.stopped.subscribe();
        // The sender lives in `self.shared`, so waiting can't fail.
        let _ = stopped.wait_for(|stopped| *stopped).await;
    }

    /// Waits until this broker fails to register because its ID is in use, and returns the reason.
    pub async fn failed(&self) -> String {
        let mut failure = self.shared.failure.subscribe();
        // The sender lives in `self.shared`, so waiting can't fail.
        let reason = failure.wait_for(Option::is_some).await;
        reason.map_or_else(|_| String::new(), |reason| reason.clone().unwrap_or_default())
    }

    /// Whether this node is the controller, as far as it knows.
    pub fn is_active(&self) -> bool {
        self.active_controller() == Some(self.node_id())
    }

    /// The broker that is the controller.
    pub fn active_controller(&self) -> Option<i32> {
        self.view().controller
    }

    /// Sets the number of configured brokers, so that the creation of internal topics waits for as many as it needs.
    pub fn expect_brokers(&self, count: usize) {
        self.shared.brokers_expected.store(count, Ordering::Relaxed);
    }

    /// Publishes the replicas that this broker cannot serve, so that they are not elected and clients see them as offline.
    pub fn report_offline(&self, replicas: OfflineReplicas) {
        self.shared.offline.send_if_modified(|known| {
            let is_new = *known != replicas;
            *known = replicas;
            is_new
        });
    }

    /// Reports the replicas that have no space for new records, so that the controller moves their work to other replicas.
    pub fn report_full(&self, replicas: OfflineReplicas) {
        self.shared.full.send_replace(replicas);
    }

    /// The addresses that this broker advertises.
    pub fn advertised(&self) -> &[Listener] {
        &self.shared.options.advertised
    }

    /// The current view.
    pub fn view(&self) -> Arc<ClusterView> {
        self.shared.view.borrow().clone()
    }

    /// Subscribes to new views.
    pub fn subscribe(&self) -> watch::Receiver<Arc<ClusterView>> {
        self.shared.view.subscribe()
    }

    pub fn node_id(&self) -> i32 {
        self.shared.options.config.node_id
    }

    /// Waits until the view contains this broker and the znode log, and the broker has a lease.
    pub async fn ready(&self) {
        let id = self.node_id();
        let mut views = self.subscribe();
        // The sender lives in `self.shared`, so waiting can't fail.
        let _ = views
            .wait_for(|view| {
                view.brokers.contains_key(&id)
                    && view.partition(ensemble::ZNODES_TOPIC, 0).is_some_and(|p| p.leader >= 0)
            })
            .await;
        let _ = self.lease().wait_for(|lease| *lease != Lease::None).await;
    }
}

impl Shared {
    /// Runs one session after another until the node stops.
    async fn run(self: Arc<Shared>, connect: Connector, mut commands: mpsc::Receiver<Command>) {
        // Releases the waiters however this task ends.
        let ended = Ended(self.clone());
        let mut stopping = self.stopping.subscribe();
        tokio::select! {
            // The sender lives in `self`, so waiting can't fail.
            _ = stopping.wait_for(|stopping| *stopping) => {}
            () = self.sessions(connect, &mut commands) => {}
        }
        if let Some(coordinator) = self.coordinator.load_full() {
            let withdrawal = self.withdraw(&**coordinator);
            let ended = tokio::time::timeout(Duration::from_millis(WITHDRAWAL_MS), withdrawal).await;
            if !matches!(ended, Ok(Ok(()))) {
                tracing::warn!("cannot remove the broker registration; it will expire with the session");
            }
        }
        self.coordinator.store(None);
        drop(ended);
    }

    async fn sessions(self: &Arc<Shared>, connect: Connector, commands: &mut mpsc::Receiver<Command>) {
        loop {
            if let Some(coordinator) = connect().await {
                self.coordinator.store(Some(Arc::new(coordinator.clone())));
                let session = coordinator.session();
                if let Err(error) = self.live(coordinator, commands).await {
                    tracing::warn!(%error, "the broker lost its coordination session; opening a new one");
                }
                self.coordinator.store(None);
                self.end_lease();
                let mut given_up = self.given_up.lock();
                given_up.push_back(session);
                if given_up.len() > GIVEN_UP_MAX {
                    given_up.pop_front();
                }
            }
            tokio::time::sleep(Duration::from_millis(RETRY_MS)).await;
        }
    }
}

struct Ended(Arc<Shared>);

impl Drop for Ended {
    fn drop(&mut self) {
        self.0.stopped.send_replace(true);
    }
}
