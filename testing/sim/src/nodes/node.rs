//! The production node in a simulated environment, with its settings and with both front ends, which run without sockets.
use super::bucket::SimBucket;
use super::mutant::Mutant;
use super::network::address;
use super::plan::Settings;
use base::{Mutex, World};
use controller::config::BrokerConfig;
use controller::{ClusterLevel, Controller};
use ensemble::{ClusterConfig, ConfiguredVoter, Ensemble, EnsembleConfig};
use kafka::InProcess;
use net::Peers;
use node::{Network, Node, Recovery, TimelineCause};
use std::path::PathBuf;
use std::sync::Arc;
use tokio::runtime::Handle;
use tokio::sync::Notify;
use uuid::Uuid;

/// Where nodes keep their data.
pub(super) const DATA: &str = "/data";
/// The timeout of a broker's session.
pub(super) const SESSION_TIMEOUT_MS: u64 = 1_200;
/// The size of a disk's reserve.
pub(super) const RESERVE_BYTES: u64 = 8 << 20;
/// `remote.log.delete.delay.ms`.
const DELETE_DELAY_MS: u64 = 600;
/// The settings that control when age-based expiry runs.
const EXPIRY_INTERVALS: [&str; 5] = [
    "log.initial.task.delay.ms",
    "log.retention.check.interval.ms",
    "offsets.retention.check.interval.ms",
    "producer.id.expiration.check.interval.ms",
    "transaction.remove.expired.transaction.cleanup.interval.ms",
];

/// What a node is started with.
pub(super) struct Parts {
    pub(super) world: World,
    pub(super) node: usize,
    /// How many nodes there are.
    pub(super) nodes: usize,
    pub(super) settings: Settings,
    pub(super) peers: Option<Peers>,
    pub(super) bucket: SimBucket,
    /// Whether the node has a broker.
    pub(super) has_broker: bool,
    pub(super) level: ClusterLevel,
    /// Whether `zoolog recover --restored` runs first.
    pub(super) begins_timeline: bool,
    pub(super) broker_runtime: Option<Handle>,
    /// The injected bug.
    pub(super) mutant: Option<Mutant>,
}

/// What a node reports to the simulator.
#[derive(Default)]
pub(super) struct Report {
    pub(super) ensemble: Option<Ensemble>,
    pub(super) controller: Option<Controller>,
    pub(super) broker: Option<Arc<broker::Broker>>,
    /// The entry point for Kafka frames.
    pub(super) frontend: Option<InProcess>,
    /// The entry point for ZooKeeper connections.
    pub(super) zookeeper: Option<zookeeper::InProcess>,
    /// Whether clients are served.
    pub(super) serving: bool,
    /// Whether it has begun a timeline.
    pub(super) has_recovered: bool,
    /// Why the node failed.
    pub(super) failure: Option<String>,
    /// Whether a clean shutdown has completed.
    pub(super) stopped: bool,
}

/// The node's main function. It returns after a clean shutdown or a fatal error.
pub(super) async fn live(parts: Parts, report: Arc<Mutex<Report>>, stop: Arc<Notify>) {
    let ended = run(parts, &report, &stop).await;
    let mut report = report.lock();
    match ended {
        Ok(()) => report.stopped = true,
        Err(reason) => report.failure = Some(reason),
    }
}

async fn run(parts: Parts, report: &Mutex<Report>, stop: &Notify) -> Result<(), String> {
    let (settings, mutant) = (settings(&parts), parts.mutant);
    if let Some(mutant) = mutant {
        mutant.change_files(&*parts.world.disk);
    }
    if parts.begins_timeline {
        let recovery = Recovery::open(parts.world.clone(), &settings);
        let begun = recovery.and_then(|it| {
            it.force_quorum(TimelineCause::RestoredDirectories, parts.settings.zxid_lead_minutes)
        });
        begun.map_err(|error| error.to_string())?;
        report.lock().has_recovered = true;
    }
    let opened = Node::open(parts.world, Network::Carried(parts.peers), settings).await;
    let mut node = opened.map_err(|error| error.to_string())?;
    if let Some(mutant) = mutant {
        mutant.inject(parts.node as i32, node.ensemble());
    }
    {
        let mut report = report.lock();
        report.ensemble = Some(node.ensemble().clone());
        report.frontend = Some(node.kafka().in_process());
        report.zookeeper = node.zookeeper().map(zookeeper::RunningFrontend::in_process);
    }
    let living = async {
        node.serve().await.map_err(|error| error.to_string())?;
        if let Some(mutant) = mutant {
            mutant.inject_into_broker(&node);
        }
        report.lock().controller = node.controller().cloned();
        report.lock().broker = node.broker().cloned();
        report.lock().serving = true;
        Err(node.failed().await)
    };
    tokio::select! {
        biased;
        () = stop.notified() => {}
        ended = living => return ended,
    }
    node.stop().await.map(|_left| ())
}

pub(super) fn settings(parts: &Parts) -> node::Settings {
    let broker = broker_config(parts);
    let advertised = (parts.nodes > 1).then(|| broker.listeners.first().cloned()).flatten();
    node::Settings {
        ensemble: ensemble_config(parts.node, parts.nodes, &parts.settings),
        zookeeper: Some(zookeeper::ZooKeeperConfig::default()),
        is_broker: parts.has_broker,
        for_peers: advertised,
        cluster_size: parts.nodes,
        supported_level: parts.mutant.and_then(Mutant::level).unwrap_or(parts.level),
        broker_runtime: parts.broker_runtime.clone(),
        bucket: parts.settings.tiering.as_ref().map(|_| Arc::new(parts.bucket.clone()) as _),
        ..node::Settings::new(broker)
    }
}

/// Kafka settings with timeouts and intervals of seconds.
fn broker_config(parts: &Parts) -> BrokerConfig {
    let (node, nodes, durable) = (parts.node, parts.nodes, parts.settings.durable);
    let (session_timeout_ms, reserve_bytes) = (SESSION_TIMEOUT_MS.to_string(), RESERVE_BYTES.to_string());
    let delete_delay_ms = DELETE_DELAY_MS.to_string();
    let at = address(node);
    let listener = format!("PLAINTEXT://{at}");
    let id = node.to_string();
    let replicas = nodes.min(3).to_string();
    let pairs = [
        ("node.id", id.as_str()),
        ("listeners", listener.as_str()),
        ("log.dirs", DATA),
        ("zookeeper.session.timeout.ms", session_timeout_ms.as_str()),
        ("log.dir.reserved.bytes", reserve_bytes.as_str()),
        ("log.dir.ballast.bytes", if parts.mutant == Some(Mutant::NoBallast) { "0" } else { "2097152" }),
        ("log.scrub.interval.ms", if parts.mutant == Some(Mutant::NoScrub) { "86400000" } else { "2000" }),
        ("log.flush.start.offset.checkpoint.interval.ms", "1000"),
        ("log.index.interval.bytes", "512"),
        ("replica.lag.time.max.ms", "800"),
        ("replica.fetch.wait.max.ms", "100"),
        ("replica.fetch.pipelining.enable", if parts.settings.pipelines_fetches { "true" } else { "false" }),
        ("replica.fetch.backoff.ms", "50"),
        ("replica.socket.timeout.ms", "600"),
        ("replica.high.watermark.checkpoint.interval.ms", "300"),
        ("offsets.topic.num.partitions", "2"),
        ("offsets.topic.replication.factor", replicas.as_str()),
        ("transaction.state.log.num.partitions", "2"),
        ("transaction.state.log.replication.factor", replicas.as_str()),
        ("transaction.state.log.min.isr", if nodes > 1 { "2" } else { "1" }),
        ("transaction.abort.timed.out.transaction.cleanup.interval.ms", "300"),
        ("group.consumer.session.timeout.ms", "1000"),
        ("group.consumer.min.session.timeout.ms", "1000"),
        ("group.consumer.heartbeat.interval.ms", "100"),
        ("group.consumer.min.heartbeat.interval.ms", "100"),
        ("group.consumer.assignment.interval.ms", "100"),
        ("group.streams.session.timeout.ms", "1000"),
        ("group.streams.min.session.timeout.ms", "1000"),
        ("group.streams.heartbeat.interval.ms", "100"),
        ("group.streams.min.heartbeat.interval.ms", "100"),
        ("group.streams.assignment.interval.ms", "100"),
        ("group.streams.initial.rebalance.delay.ms", "100"),
        ("min.insync.replicas", if nodes > 1 { "2" } else { "1" }),
        ("share.coordinator.state.topic.num.partitions", "2"),
        ("share.coordinator.state.topic.replication.factor", replicas.as_str()),
        ("share.coordinator.state.topic.prune.interval.ms", "700"),
        ("share.coordinator.snapshot.update.records.per.snapshot", "10"),
        ("share.coordinator.write.timeout.ms", "500"),
        ("group.share.initialize.retry.interval.ms", "500"),
        ("group.share.min.record.lock.duration.ms", "1000"),
        ("group.share.record.lock.duration.ms", "1000"),
        ("group.share.max.delivery.count.limit", "25"),
        ("unclean.leader.election.enable", "false"),
    ];
    let throttle = parts.settings.balancer_throttle.map(|rate| rate.to_string());
    let balancer = throttle.iter().flat_map(|rate| {
        let keys = [
            ("balancer.enable", "true"),
            ("balancer.interval.ms", "300"),
            ("balancer.node.timeout.ms", "2000"),
            ("balancer.throttle.bytes.per.second", rate.as_str()),
        ];
        keys.into_iter().chain(rack(node, nodes).map(|rack| ("broker.rack", rack)))
    });
    let tiering = parts.settings.tiering.iter().flat_map(|tiering| {
        [
            // It is never opened: the node is given the simulated bucket.
            ("remote.log.storage.url", "file:///simulated"),
            ("remote.log.manager.task.interval.ms", "100"),
            ("remote.log.roll.ms", "700"),
            ("remote.log.delete.delay.ms", delete_delay_ms.as_str()),
            (
                "remote.log.sweep.interval.ms",
                if parts.mutant == Some(Mutant::NoSweep) { "86400000" } else { "500" },
            ),
            ("remote.log.reader.cache.bytes", if tiering.has_small_cache { "20000" } else { "1000000" }),
            ("remote.fetch.max.wait.ms", "100"),
            ("remote.backup.interval.ms", "2000"),
            (
                "follower.fetch.last.tiered.offset.enable",
                if tiering.follower_starts_at_tiered_end { "true" } else { "false" },
            ),
            ("log.initial.task.delay.ms", "100"),
            ("log.retention.check.interval.ms", "200"),
            ("log.segment.delete.delay.ms", "100"),
        ]
    });
    let expiry =
        EXPIRY_INTERVALS.into_iter().filter(|_| parts.settings.expires_often).map(|key| (key, "200"));
    let opt_out = (!durable).then_some(("log.flush.interval.messages", "1000000"));
    let overrides = &parts.settings.overrides;
    let usual = pairs.into_iter().chain(opt_out).chain(balancer).chain(expiry).chain(tiering);
    let is_of_replication = |key: &str| {
        [".replication.factor", ".min.isr", "min.insync.replicas"].iter().any(|it| key.ends_with(it))
    };
    let usual = usual.filter(|(key, _)| !(parts.settings.has_default_replication && is_of_replication(key)));
    let kept = usual.filter(|(key, _)| overrides.iter().all(|(other, _)| other != key));
    let read = BrokerConfig::from_file(kept.chain(overrides.iter().map(|(key, value)| (*key, *value))));
    let (config, _warnings) = read.expect("the simulator's settings are right");
    config
}

/// The rack of a node in a run with the balancer. Racks are used if each gets at least two nodes.
pub(super) fn rack(node: usize, nodes: usize) -> Option<&'static str> {
    (nodes >= 6).then_some(["a", "b", "c"][node % 3])
}

fn ensemble_config(node: usize, nodes: usize, settings: &Settings) -> EnsembleConfig {
    let first = node - node % nodes;
    let voters: Vec<ConfiguredVoter> = match nodes {
        1 => Vec::new(),
        _ => (first..first + settings.voters)
            .map(|node| ConfiguredVoter { id: node as i32, address: address(node) })
            .collect(),
    };
    let election_ms = settings.election_ms;
    EnsembleConfig {
        tick_ms: settings.tick_ms,
        session_timeout_min_ms: 500,
        session_timeout_max_ms: 10_000,
        snapshot_every: settings.snapshot_every,
        snapshots_kept: 2,
        container_check_ms: 1_000,
        segment_bytes: settings.segment_bytes,
        // Low, so that nodes that were only briefly down also throttle their catch-up.
        far_behind: settings.snapshot_every / 4,
        cluster: ClusterConfig {
            // As in the binary: a voter that lost its disk rejoins as a voter.
            auto_join: voters.iter().any(|voter| voter.id == node as i32),
            reclaims_vote: nodes > 1,
            voters,
            election_timeout_ms: election_ms,
            election_backoff_max_ms: election_ms,
            fetch_timeout_ms: election_ms * 2,
            request_timeout_ms: election_ms * 2,
            pipelines_fetches: settings.pipelines_fetches,
            ..ClusterConfig::alone()
        },
        ..EnsembleConfig::new(PathBuf::from(DATA), node as i32, Uuid::nil())
    }
}
