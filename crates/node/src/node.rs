//! One node: its components, and the order in which they start and stop.
//!
//! Startup locks the data directories, opens the ports, which serve health checks, opens the znode log, and starts serving peers.
//! Once the ensemble has a leader and this node has caught up, the broker registers and opens its partitions. The front ends
//! admit clients last, so that every admitted client is served.
//!
//! Shutdown is the reverse. Leaderships move to other brokers, clients are disconnected, the partitions are flushed and closed,
//! and the broker's session ends. Then the quorum gets another leader, and the znode log is finalized and marked clean. Peers are
//! served until the end.
//!
//! Invariant: every started component is stored in [`Node`] before anything is awaited, so that an abandoned startup can be
//! stopped.
mod assemble;

use crate::cluster_time::ClusterClock;
use crate::controller_start::start_controller;
use crate::data_dirs::{DataDirectories, DirectoryError};
use crate::hung_io::{BrokerSession, Watchdog};
use crate::peer_transports::{PeerTransports, broker_fallbacks};
use crate::ports::{Network, NodeEndpoints};
use crate::reverted_tree::RevertedTree;
use crate::runtime::{DedicatedRuntime, within};
use crate::separate_timelines::SeparateTimelines;
use crate::settings::Settings;
use crate::start_error::{StartError, Step};
use crate::{cluster_id_check, controlled_shutdown, kafka_chroot, schema_registry, startup_warnings};
use admin::RunningAdmin;
use base::World;
use broker::{Broker, BrokerOptions, Tiering};
use client::kafka::SourceConnector;
use controller::config::SecurityProtocol;
use controller::{Controller, ControllerOptions, layout};
use coordinators::Coordinators;
use ensemble::{Chroot, Ensemble, RunningEnsemble, ZnodeTopic};
use link::{LinkContext, LinkRuntime};
use log::TailBudget;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;
use tokio::task::JoinHandle;
use zookeeper::ZooKeeperConfig;

/// The memory for the newest small batches of all partitions, for tailing consumers. Large batches are sent from their files.
const TAIL_BYTES: u64 = 16 << 20;
/// The share of it that one partition may use.
const TAIL_BYTES_PER_PARTITION: u64 = 2 << 20;
/// How often a node logs that it is waiting for its cluster.
const WAITING_REPORT: Duration = Duration::from_secs(10);

/// A node. Dropping it has the effect of a crash; [`Node::stop`] shuts it down cleanly.
pub struct Node {
    world: World,
    settings: Settings,
    /// The configured ID for a cluster that has none yet.
    new_cluster_id: Option<String>,
    /// Locked for as long as the node lives.
    dirs: DataDirectories,
    /// The directories of `log.dirs` that had failed at startup.
    failed_dirs: Vec<std::path::PathBuf>,
    /// Watch free space, the clocks and a rolling migration.
    _monitors: tokio::task::JoinSet<()>,
    clock: Arc<ClusterClock>,
    timelines: Arc<SeparateTimelines>,
    listeners: Vec<(String, SocketAddr)>,
    ways: Option<PeerTransports>,
    /// Connects to the source of a cluster link.
    source_connector: SourceConnector,
    ensemble: RunningEnsemble,
    kafka: kafka::RunningFrontend,
    zookeeper: Option<zookeeper::RunningFrontend>,
    admin: Vec<RunningAdmin>,
    controller: Option<(Controller, JoinHandle<()>)>,
    balancing: Option<tokio::task::JoinSet<()>>,
    broker: Option<Arc<Broker>>,
    coordinators: Option<Arc<Coordinators>>,
    store: remote::Store,
    fence: Arc<BrokerSession>,
    /// None where the broker has no threads of its own.
    watchdog: Option<Watchdog>,
    broker_runtime: DedicatedRuntime,
    admin_runtime: DedicatedRuntime,
}

impl Node {
    /// Starts a node and returns when it serves.
    pub async fn start(world: World, network: Network, settings: Settings) -> Result<Node, StartError> {
        let mut node = Node::open(world, network, settings).await?;
        node.serve().await?;
        Ok(node)
    }

    /// The first step of startup: locks the directories, opens the ports, and starts serving peers.
    pub fn open(
        world: World,
        network: Network,
        settings: Settings,
    ) -> Step<'static, Result<Node, StartError>> {
        Node::open_preloaded(world, network, settings, None)
    }

    /// The second step: waits until the node is a working member of its cluster, and admits clients. If this is cancelled or
    /// fails, the node can only be stopped.
    pub fn serve(&mut self) -> Step<'_, Result<(), StartError>> {
        Box::pin(self.join_and_serve())
    }

    async fn join_and_serve(&mut self) -> Result<(), StartError> {
        self.until_serving().await?;
        self.until_failure(self.timelines.until_compared()).await?;
        self.clock.until_known().await;
        self.join_cluster(cluster_id(self.ensemble()).as_deref())?;
        self.remove_initialize_files();
        crate::old_servers::fence(self.ensemble(), &self.settings);
        let own = self.dirs.identity.cluster_id().map(str::to_owned);
        if let Some(PeerTransports { to_quorum: peers, .. }) = &self.ways
            && let Some(theirs) =
                cluster_id_check::other_cluster(self.ensemble(), peers, own.as_deref()).await
        {
            return Err(StartError::OtherCluster { own: own.unwrap_or_default(), theirs });
        }
        let is_migrating = self.ensemble().is_migrating();
        if is_migrating {
            self.serve_during_migration().await?;
        }
        match self.settings.is_broker {
            true => within(self.broker_runtime.handle().clone(), self.start_broker()).await?,
            // Clients that mistake the peer port for a broker's should not be kept waiting.
            false => self.kafka.serve_without_broker(),
        }
        self.until_failure(self.ensemble().until_membership_applied()).await?;
        if let Some(frontend) = self.zookeeper.as_ref().filter(|_| !is_migrating) {
            frontend.serve();
        }
        Ok(())
    }

    /// Admits ZooKeeper clients at once. Their sessions are running out.
    async fn serve_during_migration(&mut self) -> Result<(), StartError> {
        self.until_failure(self.ensemble().until_membership_applied()).await?;
        self.zookeeper.iter().for_each(zookeeper::RunningFrontend::serve);
        Ok(())
    }

    /// Starts the Kafka side of the node.
    async fn start_broker(&mut self) -> Result<(), StartError> {
        for dir in &self.dirs.logs {
            crate::upgrade::convert(&self.world, dir.path())?;
        }
        let options = ControllerOptions {
            world: self.world.clone(),
            config: self.settings.broker.clone(),
            advertised: self.settings.for_clients.clone(),
            cluster_id: self.dirs.identity.cluster_id().map(str::to_owned).or(self.new_cluster_id.take()),
            clean_shutdown_epoch: self.dirs.clean_shutdown_epoch(),
            supported_level: self.settings.supported_level,
        };
        let claim = kafka_chroot::ChrootClaim {
            configured: &self.settings.chroot,
            is_named: self
                .settings
                .broker
                .zookeeper
                .connect
                .as_deref()
                .is_some_and(|it| !it.trim().is_empty()),
            cluster_id: self.dirs.identity.cluster_id(),
            has_partitions: self.dirs.has_partitions(&self.world)?,
        };
        let place = self.until_failure(kafka_chroot::settle(self.ensemble(), &claim)).await?;
        let place = place.map_err(StartError::Failed)?;
        let (controller, controlling) = start_controller(options, self.ensemble(), place, self.fence.clone());
        self.controller = Some((controller.clone(), controlling));
        controller.expect_brokers(self.settings.cluster_size);
        self.until_failure(controller.ready()).await?;
        kafka_chroot::tidy(self.ensemble()).await;
        self.ensemble().read(|view| crate::protected_znodes::warn_of_foreign_link(view.tree()));
        self.join_cluster(Some(&*controller.view().cluster_id))?;
        if let Some(error) = controller.view().broker_config.unsupported_access_plugin() {
            return Err(StartError::DynamicSetting(error));
        }
        self.kafka.load_dynamic_tls(&controller).await;
        self.inherit(&controller).await?;
        let tiering =
            Tiering::new(self.world.clone(), self.store.clone(), controller.clone(), self.ensemble().clone());
        let starting = Broker::start(BrokerOptions {
            world: self.world.clone(),
            node_id: self.settings.ensemble.node_id,
            log_dirs: self.dirs.logs.clone(),
            failed_log_dirs: self.failed_dirs.clone(),
            tail: TailBudget::new(TAIL_BYTES, TAIL_BYTES_PER_PARTITION),
            views: controller.subscribe(),
            znodes: Some(Arc::new(ZnodeTopic::new(self.ensemble()))),
            peers: self.ways.as_ref().map(|ways| ways.to_brokers.clone()),
            places: broker_fallbacks(&self.settings),
            in_sync_replicas: Some(Arc::new(controller.clone())),
            tiering: Some(tiering.clone()),
        });
        let broker = self.until_failure(starting).await??;
        // The tree now lists all local partitions under this node's ID. Any others are strays.
        self.dirs.identity.forget_former_node_ids().map_err(DirectoryError::from)?;
        broker.require_lease(controller.lease());
        if let Some(watchdog) = &self.watchdog {
            broker.contain_hanging_io(watchdog.calls());
        }
        backup::start(&broker, tiering, self.ensemble());
        self.broker = Some(broker.clone());
        let peers = self.ways.as_ref().map(|ways| ways.to_brokers.clone());
        let mut tasks = crate::balancing::start(&controller, &broker, self.ensemble(), peers.clone());
        let reverted_tree = RevertedTree::new(&self.world, &self.settings.ensemble.dir, &controller);
        tasks.spawn(base::boxed(reverted_tree.clone().raise_leader_epochs(broker.clone())));
        self.balancing = Some(tasks);
        self.until_failure(reverted_tree.raise_producer_ids(&broker)).await?;
        let metadata = Arc::new(controller.clone());
        let coordinators = Coordinators::start(&broker, metadata.clone(), metadata, peers.clone()).await;
        self.coordinators = Some(coordinators.clone());
        let telemetry = Arc::new(kafka::telemetry::Telemetry::new(self.world.clone()));
        let forwarder = kafka::Forwarder::new(controller.node_id(), broker.clone(), &self.source_connector);
        forwarder.start();
        let context = LinkContext {
            world: self.world.clone(),
            controller: controller.clone(),
            broker: broker.clone(),
            coordinators: coordinators.clone(),
            ensemble: self.ensemble().clone(),
            connector: self.source_connector.clone(),
            local: self.kafka.link_client(),
        };
        let registry = schema_registry::start(&context, peers);
        let link = LinkRuntime::start(context, forwarder.clone());
        let serving = kafka::Node {
            world: self.world.clone(),
            controller,
            broker,
            coordinators,
            forwarder,
            link,
            registry,
            telemetry,
        };
        self.admin.iter().for_each(|admin| admin.show_broker(serving.clone()));
        self.kafka.serve(serving);
        Ok(())
    }

    /// Takes over the local partitions that are assigned to a former ID of this node's data, unless another node has that ID.
    async fn inherit(&self, controller: &Controller) -> Result<(), StartError> {
        let former = self.dirs.identity.former_node_ids().iter().filter(|id| !self.settings.names(**id));
        for former in former {
            let held = self.dirs.held_logs()?;
            let inherited = self.until_failure(controller.inherit(*former, &held)).await?;
            let partitions = inherited.map_err(|error| StartError::Failed(error.to_string()))?;
            tracing::info!(former, partitions, "reassigned partitions to this node's new ID");
        }
        Ok(())
    }

    /// The coordination side.
    pub fn ensemble(&self) -> &Ensemble {
        self.ensemble.ensemble()
    }

    /// The Kafka front end, for clients and for other nodes.
    pub fn kafka(&self) -> &kafka::RunningFrontend {
        &self.kafka
    }

    /// The ZooKeeper front end, if the node has one.
    pub fn zookeeper(&self) -> Option<&zookeeper::RunningFrontend> {
        self.zookeeper.as_ref()
    }

    /// The controller; `None` before the node serves, or without a broker.
    pub fn controller(&self) -> Option<&Controller> {
        self.controller.as_ref().map(|(controller, _)| controller)
    }

    /// The broker; `None` before the node serves, or if it has none.
    pub fn broker(&self) -> Option<&Arc<Broker>> {
        self.broker.as_ref()
    }

    /// The coordinators; none before the node serves, or without a broker.
    pub fn coordinators(&self) -> Option<&Arc<Coordinators>> {
        self.coordinators.as_ref()
    }

    /// The node's addresses and directories.
    pub fn places(&self) -> NodeEndpoints {
        let for_peers = &self.settings.broker.controller_listener_names;
        let is_for_peers = |name: &String| !self.settings.is_broker || for_peers.contains(name);
        let (for_peers, for_clients): (Vec<_>, Vec<_>) =
            self.listeners.iter().partition(|(name, _)| is_for_peers(name));
        let protocol = |name: &str| self.settings.broker.listener_protocol(name);
        let has_logins = |name: &str| protocol(name).is_some_and(SecurityProtocol::has_logins);
        // A port with port unification also accepts plaintext.
        let unified = self.settings.own_server_entry.as_ref().filter(|_| self.settings.unifies_peer_port);
        let with_logins = self.listeners.iter().filter(|(name, address)| {
            has_logins(name)
                || (kafka::demands_certificates(&self.settings.broker, name)
                    && unified.is_none_or(|own| own.port != address.port()))
        });
        let zookeeper = self.zookeeper.as_ref().and_then(zookeeper::RunningFrontend::local_addr);
        let must_prove = |frontend: &ZooKeeperConfig| {
            !frontend.required_schemes.is_empty()
                && frontend.required_schemes.iter().all(|scheme| scheme != "ip")
        };
        let guarded = zookeeper.filter(|_| self.settings.zookeeper.as_ref().is_some_and(must_prove));
        NodeEndpoints {
            zookeeper,
            zookeeper_secure: self.zookeeper.as_ref().and_then(zookeeper::RunningFrontend::secure_addr),
            kafka: for_clients.into_iter().map(|(_, address)| *address).collect(),
            peers: for_peers.into_iter().map(|(_, address)| *address).collect(),
            admin: self
                .admin
                .iter()
                .filter(|it| it.schema_registry_url().is_none())
                .map(RunningAdmin::local_addr)
                .collect(),
            schema_registry: self.admin.iter().filter_map(RunningAdmin::schema_registry_url).collect(),
            with_logins: with_logins.map(|(_, address)| *address).chain(guarded).collect(),
            data: self.dirs.paths(),
            topics: self.settings.is_broker.then(|| self.place().full(layout::TOPICS).into_owned()),
        }
    }

    /// The chroot of Kafka's metadata, as far as it is known.
    fn place(&self) -> Chroot {
        kafka_chroot::current_chroot(self.ensemble()).ok().flatten().unwrap_or_default()
    }

    /// Waits until the node fails, and returns the reason.
    pub async fn failed(&self) -> String {
        let mut failure = self.ensemble().failure();
        let ensemble_failed = async {
            let reason = failure.wait_for(Option::is_some).await.ok().and_then(|reason| reason.clone());
            match reason {
                Some(reason) => reason,
                // The ensemble's workers hold the sender, so it is dropped only during shutdown.
                None => std::future::pending().await,
            }
        };
        let controller_failed = async {
            match self.controller() {
                Some(controller) => controller.failed().await,
                None => std::future::pending().await,
            }
        };
        tokio::select! {
            reason = ensemble_failed => reason,
            reason = controller_failed => reason,
        }
    }

    /// Shuts down cleanly. After a success, the next start needs no recovery. Returns the number of Kafka connections that had to
    /// be abandoned.
    pub fn stop(self) -> Step<'static, Result<usize, String>> {
        Box::pin(self.stop_in_order())
    }

    async fn stop_in_order(mut self) -> Result<usize, String> {
        self.balancing = None;
        if let (Some(controller), Some(ways), Some(broker)) = (self.controller(), &self.ways, &self.broker) {
            controlled_shutdown::hand_over_partitions(controller, broker, &ways.to_brokers).await;
        }
        self.kafka.disconnect_clients();
        self.admin.iter().for_each(RunningAdmin::stop);
        let leave = async {
            let closed = match &self.broker {
                Some(broker) => broker.shutdown().await,
                None => Vec::new(),
            };
            let is_proof = self.broker.as_ref().is_some_and(|broker| broker.can_prove_completeness());
            let mut broker_epoch = None;
            if let Some((controller, controlling)) = self.controller {
                broker_epoch = controller.last_broker_epoch().filter(|_| is_proof);
                controller.stop().await;
                // The task has already ended, and its result is irrelevant.
                let _ended = controlling.await;
            }
            (closed, broker_epoch)
        };
        let zookeeper = async {
            if let Some(frontend) = self.zookeeper {
                frontend.stop().await;
            }
        };
        let ((closed, broker_epoch), ()) = tokio::join!(leave, zookeeper);
        self.ensemble
            .stop_and_inspect(|it| crate::old_servers::unfence_if_unchanged(it, &self.settings))
            .await?;
        let left = self.kafka.stop().await;
        tokio::join!(self.broker_runtime.stop(), self.admin_runtime.stop());
        // A directory that has failed must not cost the others their mark.
        let marked: Vec<_> = closed.iter().map(|dir| dir.mark_clean(broker_epoch)).collect();
        marked.into_iter().collect::<Result<(), _>>().map_err(|error| error.to_string())?;
        Ok(left)
    }

    /// For tests: closes ports and connections immediately, as a process exit does. Returns the rest of the node, which peers may
    /// consider alive until it is dropped.
    pub fn close_abruptly(self) -> impl Sized {
        self.admin.iter().for_each(RunningAdmin::stop);
        self.kafka.abandon();
        (self.ensemble, self.controller, self.broker, self.dirs, self.broker_runtime)
    }

    /// Waits until the ensemble has a leader and a supported level and this node serves, and periodically logs what it is waiting for.
    async fn until_serving(&self) -> Result<(), StartError> {
        let ensemble = self.ensemble();
        let serving = async {
            ensemble.serving().await.map_err(StartError::Failed)?;
            self.until_failure(ensemble.until_level_is_supported()).await
        };
        tokio::pin!(serving);
        loop {
            match tokio::time::timeout(WAITING_REPORT, &mut serving).await {
                Ok(outcome) => return outcome,
                Err(_) => {
                    match (ensemble.refusal_of_peer(), ensemble.leader(), ensemble.migration_status()) {
                        (Some(refusal), ..) => tracing::warn!("the node is waiting: {refusal}"),
                        (None, Some(leader), _) => {
                            tracing::warn!("the node is catching up with leader {leader}");
                        }
                        (None, None, Some(status)) => {
                            tracing::info!(next_step = status.next_step, "migration stage {}", status.stage);
                        }
                        (None, None, None) => {
                            tracing::warn!(
                                "{}",
                                startup_warnings::waiting_message(
                                    &ensemble.config().cluster,
                                    &ensemble.election_status()
                                )
                            );
                        }
                    }
                }
            }
        }
    }

    /// Waits for `done`, unless the node fails first.
    async fn until_failure<T>(&self, done: impl Future<Output = T>) -> Result<T, StartError> {
        tokio::select! {
            done = done => Ok(done),
            reason = self.failed() => Err(StartError::Failed(reason)),
        }
    }

    /// Removes the marker files that allowed this node to start without data, because it has data now.
    fn remove_initialize_files(&self) {
        for file in self.settings.permissions.iter().filter(|file| self.world.disk.exists(file)) {
            if let Err(error) = self.world.disk.remove_file(file) {
                tracing::warn!(file = %file.display(), %error, "remove this file: it allows the node to start without its data");
            }
        }
    }

    /// Records the node ID and cluster ID in the data directories, unless they belong to another cluster. A cluster without a
    /// broker may have no ID.
    fn join_cluster(&mut self, id: Option<&str>) -> Result<(), StartError> {
        let own = self.dirs.identity.cluster_id();
        if let (Some(own), Some(id)) = (own, id.filter(|id| Some(*id) != own)) {
            return Err(StartError::OtherCluster { own: own.to_owned(), theirs: id.to_owned() });
        }
        self.dirs.identity.settle(id).map_err(DirectoryError::from)?;
        if let Some(id) = id {
            self.ensemble().belongs_to(id);
        }
        Ok(())
    }
}

/// The cluster ID, if this node's tree contains it.
fn cluster_id(ensemble: &Ensemble) -> Option<String> {
    // An invalid chroot is reported when a broker needs it.
    let path = kafka_chroot::current_chroot(ensemble).ok()??.full(layout::CLUSTER_ID).into_owned();
    let data = ensemble.read(|view| view.tree().get(&path)?.data().map(<[u8]>::to_vec))?;
    let decoded = layout::decode::<layout::ClusterId>("cluster id", layout::CLUSTER_ID, &data);
    // Invalid data is reported when the cluster view is built.
    decoded.ok().map(|cluster| cluster.id)
}
