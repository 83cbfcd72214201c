//! The first step of startup: locks the data directories, opens the ports and the znode log, and starts to serve peers.
use super::Node;
use crate::bind_retry::open_ports;
use crate::cluster_time::ClusterClock;
use crate::data_dirs::{DataDirectories, ZNODES_DIR};
use crate::hung_io::{BrokerSession, Watchdog};
use crate::peer_transports::PeerTransports;
use crate::ports::{Network, Ports, fill_in};
use crate::runtime::DedicatedRuntime;
use crate::separate_timelines::SeparateTimelines;
use crate::settings::Settings;
use crate::start_error::{StartError, Step};
use crate::{clone_check, directory_owner, disk_space, migration, node_query, rolling};
use admin::Sources;
use base::World;
use client::kafka::SourceConnector;
use ensemble::{ClusterConfig, Ensemble, RunningEnsemble};
use net::Address;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use tokio::task::JoinSet;
use zookeeper::{BoundPort, StartupListener};

impl Node {
    /// Like [`Node::open`], with the result of [`prepare_beside_server`](crate::prepare_beside_server).
    pub fn open_preloaded(
        world: World,
        network: Network,
        settings: Settings,
        preloaded: Option<ensemble::Preloaded>,
    ) -> Step<'static, Result<Node, StartError>> {
        Box::pin(Node::assemble(world, network, settings, preloaded))
    }

    /// Builds the components that run before the node has joined its cluster.
    async fn assemble(
        mut world: World,
        network: Network,
        mut settings: Settings,
        preloaded: Option<ensemble::Preloaded>,
    ) -> Result<Node, StartError> {
        let logins = kafka::Logins::new(&kafka::LoginSources {
            config: &settings.broker,
            file: settings.jaas.as_ref(),
            disk: &*world.disk,
            kerberos: settings.kerberos,
        })?;
        let store = settings.store()?;
        // The znode log can have voters that the configuration does not list.
        let can_have_peers = !matches!(network, Network::Carried(None));
        let clock = ClusterClock::install(&mut world, can_have_peers);
        let failed_dirs = crate::failed_dirs::exclude(&world, &mut settings);
        migration::import_apache_data(&world, &network, &settings, None).await?;
        rolling::require_data_behind_fence(&world, &mut settings);
        disk_space::unify_paths(&mut settings);
        let reserves = disk_space::reserves(&world, &settings);
        let broker_runtime = start_broker_runtime(&settings)?;
        let fence = Arc::<BrokerSession>::default();
        let watchdog = broker_runtime.separate().map(|_| {
            // No other broker can take over from a single node.
            let fence = Some(fence.clone()).filter(|_| !settings.is_standalone());
            Watchdog::start(&mut world, settings.broker.zookeeper.session_timeout_ms, fence)
        });
        disk_space::install(&mut world, reserves);
        let dirs = DataDirectories::open(&world, &settings)?;
        let is_carried = matches!(network, Network::Carried(_));
        let inter_node = settings.inter_node(&*world.random)?;
        let ways = PeerTransports::new(&world, &network, &settings, &inter_node, broker_runtime.handle());
        let source_connector = match &network {
            Network::Carried(Some(transport)) => SourceConnector::with_transport(transport.clone()),
            _ => SourceConnector::sockets(&world, settings.ensemble.node_id, broker_runtime.handle().clone()),
        };
        let peers = ways.as_ref().map(|ways| ways.to_quorum.clone());
        let ports = open_own_ports(&world, network, &settings, &dirs, ways.as_ref()).await?;
        settings.ensemble.conversion =
            rolling::conversion(&world, &settings, ways.as_ref().filter(|_| !is_carried)).await?;
        let mut monitors = disk_space::monitor(&world);
        let listeners = ports.listeners()?;
        let new_cluster_id = settings.ensemble.cluster.cluster_id.take();
        complete_settings(&mut settings, &dirs, &ports, &listeners);
        let startup_listener = listen_for_zookeeper(ports.zookeeper, &settings, &world)?;
        let ensemble = RunningEnsemble::start_preloaded(
            world.clone(),
            settings.ensemble.clone(),
            peers.clone(),
            preloaded,
        )?;
        let timelines = SeparateTimelines::new(&world, &settings);
        watch_peers(
            &mut monitors,
            ensemble.ensemble(),
            &settings,
            ways.as_ref(),
            &clock,
            &timelines,
            is_carried,
        );
        let gate = kafka::PeerServices {
            world: world.clone(),
            ensemble: ensemble.ensemble().clone(),
            peers,
            logins,
            inter_node,
            broker_runtime: broker_runtime.separate(),
        };
        let kafka = kafka::open(ports.kafka, &settings.broker, gate).await;
        let zookeeper = open_zookeeper(startup_listener, &settings, ensemble.ensemble(), is_carried).await?;
        zookeeper.iter().for_each(|frontend| kafka.include_clients(frontend.client_totals()));
        let admin_runtime = DedicatedRuntime::start("admin", usize::from(!ports.admin.is_empty()))?;
        let sources = Sources {
            broker_runtime: broker_runtime.separate().unwrap_or_else(|| admin_runtime.handle().clone()),
            world: world.clone(),
            ensemble: ensemble.ensemble().clone(),
            zookeeper: zookeeper.as_ref().map(zookeeper::RunningFrontend::commands),
            kafka: kafka.numbers(),
            internal_connector: settings.is_broker.then(|| kafka.internal_connector(&listeners)),
            peers: ways.as_ref().map(|ways| ways.to_brokers.clone()),
            quorum_peers: ways.as_ref().map(|ways| ways.to_quorum.clone()),
            hosts: settings.hosts(),
        };
        let admin = ports.admin.into_iter().map(|port| {
            let _entered = admin_runtime.handle().enter();
            admin::open(port, sources.clone())
        });
        let admin = admin.collect::<io::Result<_>>()?;
        Ok(Node {
            world,
            settings,
            new_cluster_id,
            dirs,
            failed_dirs,
            _monitors: monitors,
            clock,
            timelines,
            listeners,
            ways,
            source_connector,
            ensemble,
            kafka,
            zookeeper,
            admin,
            controller: None,
            balancing: None,
            broker: None,
            coordinators: None,
            store,
            fence,
            watchdog,
            broker_runtime,
            admin_runtime,
        })
    }
}

fn start_broker_runtime(settings: &Settings) -> Result<DedicatedRuntime, StartError> {
    // At least two, because a hanging disk call keeps its thread.
    let threads =
        if settings.is_broker { tokio::runtime::Handle::current().metrics().num_workers().max(2) } else { 0 };
    Ok(match settings.broker_runtime.clone() {
        Some(handle) => DedicatedRuntime::external(handle),
        None => DedicatedRuntime::start("broker", threads)?,
    })
}

/// Opens the ports, and checks with the peers that the data directories are neither a copy nor another member's.
async fn open_own_ports(
    world: &World,
    network: Network,
    settings: &Settings,
    dirs: &DataDirectories,
    ways: Option<&PeerTransports>,
) -> Result<Ports, StartError> {
    let peers = ways.map(|ways| &ways.to_quorum);
    let has_run =
        !dirs.identity.is_taken_over() && world.disk.exists(&settings.ensemble.dir.join(ZNODES_DIR));
    if let Some(peers) = peers.filter(|_| has_run) {
        clone_check::check(settings, peers, dirs.identity.directory_id()).await?;
    }
    let ports = match network {
        Network::Sockets => open_ports(world, settings).await?,
        Network::Opened(ports) => ports,
        Network::Carried(_) => Ports::default(),
    };
    if let Some((peers, (owner, directory_id))) = peers.zip(dirs.identity.other_owner()) {
        directory_owner::check(settings, peers, owner, directory_id).await?;
    }
    Ok(ports)
}

/// Adds what is known only once the directories and ports are open.
fn complete_settings(
    settings: &mut Settings,
    dirs: &DataDirectories,
    ports: &Ports,
    listeners: &[(String, SocketAddr)],
) {
    settings.for_clients =
        settings.for_clients.iter().map(|configured| fill_in(configured, listeners)).collect();
    settings.for_peers = settings.for_peers.as_ref().map(|configured| fill_in(configured, listeners));
    settings.ensemble.directory_id = dirs.identity.directory_id();
    settings.ensemble.is_transplanted = dirs.identity.is_taken_over();
    settings.ensemble.cluster.cluster_id = dirs.identity.cluster_id().map(str::to_owned);
    advertise(&settings.for_peers, settings.ensemble.node_id, &mut settings.ensemble.cluster);
    settings.ensemble.supported_level = settings.supported_level;
    settings.ensemble.brokers = Some(crate::kafka_chroot::brokers);
    settings.ensemble.timeline_changes = Some(takeover::timeline_changes);
    settings.ensemble.tree.protection = Some(crate::protected_znodes::is_protected);
    if let Some(config) = &mut settings.zookeeper {
        // A follower forwards a write in one Kafka request, which can be up to four times as large.
        let forwardable = settings.broker.network.socket_request_max_bytes.unsigned_abs() / 4;
        config.keeper_request_bytes_max = config.keeper_request_bytes_max.min(forwardable);
        settings.ensemble.client_policy = config.client_policy(ports.zookeeper.as_ref());
    }
}

/// Responds to health checks on the ZooKeeper port while the znode log opens.
fn listen_for_zookeeper(
    port: Option<BoundPort>,
    settings: &Settings,
    world: &World,
) -> io::Result<Option<StartupListener>> {
    let (Some(port), Some(config)) = (port, &settings.zookeeper) else { return Ok(None) };
    let listener = zookeeper::listen(port, config, world)?;
    if settings.ensemble.conversion.is_some() {
        listener.report_migration(&rolling::starting());
    }
    Ok(Some(listener))
}

async fn open_zookeeper(
    listener: Option<StartupListener>,
    settings: &Settings,
    ensemble: &Ensemble,
    is_carried: bool,
) -> io::Result<Option<zookeeper::RunningFrontend>> {
    let Some(config) = settings.zookeeper.clone() else { return Ok(None) };
    Ok(match listener {
        Some(listener) => Some(zookeeper::open(listener, config, ensemble.clone()).await?),
        None => is_carried.then(|| zookeeper::open_without_ports(config, ensemble.clone())),
    })
}

/// Serves the queries of other nodes, and starts the tasks that compare timelines, clocks and migration stages with theirs.
fn watch_peers(
    monitors: &mut JoinSet<()>,
    ensemble: &Ensemble,
    settings: &Settings,
    ways: Option<&PeerTransports>,
    clock: &Arc<ClusterClock>,
    timelines: &Arc<SeparateTimelines>,
    is_carried: bool,
) {
    node_query::serve(ensemble, clock.clone(), ways.map(|ways| ways.guard.clone()), timelines.clone());
    let peers = ways.map(|ways| ways.to_quorum.clone());
    monitors.spawn(base::boxed(timelines.clone().monitor(ensemble.clone(), peers)));
    if let Some(ways) = ways {
        if settings.ensemble.conversion.is_some() || !is_carried {
            monitors.spawn(rolling::monitor(ensemble, settings, ways));
        }
        monitors.spawn(base::boxed(clock.clone().synchronize(ensemble.clone(), ways.to_quorum.clone())));
    }
}

/// Sets the address that the node advertises to its peers. Its own server entry may have a wildcard address, which they cannot
/// use.
fn advertise(reached: &Option<controller::config::Listener>, node_id: i32, cluster: &mut ClusterConfig) {
    let Some(reached) = reached else { return };
    let address = Address { host: reached.host.clone().unwrap_or_default(), port: reached.port };
    if let Some(own) = cluster.voters.iter_mut().find(|voter| voter.id == node_id) {
        own.address = address.clone();
    }
    cluster.advertised = Some(address);
}
