//! The startup configuration of an ensemble node. Names and defaults are ZooKeeper's.
use crate::client_policy::ClientPolicy;
use crate::level::ClusterLevel;
use crate::members::Membership;
use crate::timeline::TimelineChanges;
use std::path::PathBuf;

/// The coordination settings of one node.
#[derive(Clone, Debug)]
pub struct EnsembleConfig {
    /// The directory that holds `__znodes-0/` and the vote (`dataDir`, `metadata.log.dir` or the first of `log.dirs`).
    pub dir: PathBuf,
    /// `node.id` / `myid`, from 0.
    pub node_id: i32,
    /// The id of the log directory (`directory.id` of meta.properties).
    pub directory_id: uuid::Uuid,
    /// Whether the directory belonged to another node ID, and this node has not yet joined a cluster with it.
    pub is_transplanted: bool,
    /// Whether this node takes part in elections while it has no data, and starts with an empty tree if it is standalone
    /// (`db.autocreate`).
    pub begins_empty: bool,
    /// `tickTime`: the unit of session expiry.
    pub tick_ms: u64,
    /// `fsync.warningthresholdms`: a slower fsync of the log is counted and logged.
    pub fsync_warning_ms: u64,
    /// `minSessionTimeout`, two ticks by default.
    pub session_timeout_min_ms: i32,
    /// `maxSessionTimeout`, twenty ticks by default.
    pub session_timeout_max_ms: i32,
    /// `localSessionsEnabled`: a new session is local to its node until it creates an ephemeral znode. This has no effect on a
    /// standalone node.
    pub local_sessions: bool,
    /// `localSessionsUpgradingEnabled`: creating an ephemeral znode upgrades a local session to a global one, instead of failing.
    pub upgrades_local_sessions: bool,
    /// `zookeeper.snapCount`: transactions between two snapshots.
    pub snapshot_every: u64,
    /// `snapSizeLimitInKb`: bytes of log after which a snapshot is due, however few transactions they are.
    pub snapshot_every_bytes: u64,
    /// `autopurge.snapRetainCount`: how many snapshots are kept, at least one.
    pub snapshots_kept: usize,
    /// How much is kept as history before the oldest of these snapshots.
    pub history: HistoryRetention,
    /// `znode.container.checkIntervalMs`: how often container and TTL znodes are checked.
    pub container_check_ms: u64,
    /// `znode.container.maxPerMinute`: how many of them may be removed in a minute.
    pub containers_per_minute: usize,
    /// `__znodes` rolls its segment at this size (`metadata.log.segment.bytes`).
    pub segment_bytes: u32,
    /// The lag, in transactions, above which this node throttles its catch-up in favour of the cluster's writes.
    pub far_behind: u64,
    /// What `prepare` depends on: extended types, skipACL, enforceQuota.
    pub tree: tree::Options,
    /// What clients of `__znodes` must meet.
    pub client_policy: ClientPolicy,
    /// Whether a thread may do another thread's work to avoid waking it. Disabling this is slower but easier to trace.
    pub shortcuts: bool,
    /// The quorum configuration.
    pub cluster: ClusterConfig,
    /// The membership that is published to ZooKeeper clients. With `None`, `/zookeeper/config` is not updated.
    pub membership: Option<Membership>,
    /// The level that this node reports. Tests lower it to imitate the previous release.
    pub supported_level: ClusterLevel,
    /// Finds Kafka's metadata in the tree.
    pub brokers: Option<crate::FindBrokers>,
    /// Advances Kafka's metadata when a timeline begins on this node.
    pub timeline_changes: Option<TimelineChanges>,
    /// Set if this node has replaced a server in a rolling migration from Apache ZooKeeper.
    pub conversion: Option<quorum::Conversion>,
}

/// The limits of the znode history.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct HistoryRetention {
    /// `metadata.max.retention.ms`.
    pub ms: i64,
    /// `metadata.max.retention.bytes`. `None` derives the limit from the size of the file system.
    pub bytes: Option<u64>,
}

impl Default for HistoryRetention {
    fn default() -> HistoryRetention {
        HistoryRetention { ms: 7 * 24 * 3_600_000, bytes: None }
    }
}

/// A node as listed in a configuration file (`server.N`, `controller.quorum.voters`). Its directory ID is learned later.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ConfiguredVoter {
    /// Its node id.
    pub id: i32,
    /// Where it listens for the Kafka protocol.
    pub address: net::Address,
}

/// Peer addresses and quorum timeouts.
#[derive(Clone, Debug)]
pub struct ClusterConfig {
    /// The initial voters of a new cluster; the voter set in the log takes precedence. Empty on a node that joins an existing
    /// cluster. A node that is not listed is an observer.
    pub voters: Vec<ConfiguredVoter>,
    /// The other configured nodes: the observers, or all nodes if this node is joining.
    pub others: Vec<ConfiguredVoter>,
    /// `controller.quorum.bootstrap.servers`, `--join`: the addresses to contact while no voters are known.
    pub bootstrap: Vec<net::Address>,
    /// The address that peers use to reach this node; `None` on a standalone node.
    pub advertised: Option<net::Address>,
    /// `controller.quorum.auto.join.enable`: an observer that has caught up becomes a voter by itself.
    pub auto_join: bool,
    /// Whether `voters` also determines the voter set after bootstrap: listed nodes are added and unlisted nodes are removed.
    pub follows_files: bool,
    /// Whether only requests (ZooKeeper's reconfig or Kafka's tools) change the voters, regardless of configuration files. A
    /// voter that lost its disk rejoins as a voter.
    pub by_request: bool,
    /// Whether this node rejoins as a voter after the loss of its disk, if a request had promoted it.
    pub reclaims_vote: bool,
    /// `bootstrapWithMajority`, or the file `initialize`: a majority of `voters` may bootstrap a new cluster.
    pub allows_majority_bootstrap: bool,
    /// The ID of the cluster that this node belongs to, if known. Nodes of other clusters are rejected.
    pub cluster_id: Option<String>,
    /// `controller.quorum.election.timeout.ms`.
    pub election_timeout_ms: u64,
    /// `controller.quorum.election.backoff.max.ms`.
    pub election_backoff_max_ms: u64,
    /// `controller.quorum.fetch.timeout.ms`.
    pub fetch_timeout_ms: u64,
    /// `controller.quorum.request.timeout.ms`.
    pub request_timeout_ms: u64,
    /// `controller.quorum.retry.backoff.ms`.
    pub retry_backoff_ms: u64,
    /// `controller.quorum.fetch.max.bytes`.
    pub fetch_max_bytes: u32,
    /// `controller.quorum.fetch.snapshot.max.bytes`.
    pub fetch_snapshot_max_bytes: u32,
    /// `replica.fetch.pipelining.enable`.
    pub pipelines_fetches: bool,
}

impl ClusterConfig {
    /// A standalone node: the only voter of its cluster, with Kafka's default timeouts.
    pub fn alone() -> ClusterConfig {
        ClusterConfig {
            voters: Vec::new(),
            others: Vec::new(),
            bootstrap: Vec::new(),
            advertised: None,
            auto_join: false,
            follows_files: false,
            by_request: false,
            reclaims_vote: false,
            allows_majority_bootstrap: false,
            cluster_id: None,
            election_timeout_ms: 1_000,
            election_backoff_max_ms: 1_000,
            fetch_timeout_ms: 2_000,
            request_timeout_ms: 2_000,
            retry_backoff_ms: 20,
            fetch_max_bytes: 1 << 20,
            fetch_snapshot_max_bytes: 1 << 20,
            pipelines_fetches: true,
        }
    }

    /// The configured addresses of the nodes. They take precedence over advertised addresses, which may not be valid in this
    /// host's network.
    pub fn places(&self) -> impl Iterator<Item = (i32, &net::Address)> {
        self.voters.iter().chain(&self.others).map(|node| (node.id, &node.address))
    }
}

impl EnsembleConfig {
    /// ZooKeeper's defaults for a node with its data in `dir`.
    pub fn new(dir: PathBuf, node_id: i32, directory_id: uuid::Uuid) -> EnsembleConfig {
        EnsembleConfig {
            dir,
            node_id,
            directory_id,
            is_transplanted: false,
            begins_empty: true,
            tick_ms: 2_000,
            fsync_warning_ms: 1_000,
            session_timeout_min_ms: 4_000,
            session_timeout_max_ms: 40_000,
            local_sessions: false,
            upgrades_local_sessions: false,
            snapshot_every: 100_000,
            snapshot_every_bytes: 4 << 30,
            snapshots_kept: 3,
            history: HistoryRetention::default(),
            container_check_ms: 60_000,
            containers_per_minute: 10_000,
            segment_bytes: 64 << 20,
            far_behind: 50_000,
            tree: tree::Options::default(),
            client_policy: ClientPolicy::default(),
            shortcuts: true,
            cluster: ClusterConfig::alone(),
            membership: None,
            supported_level: ClusterLevel::CURRENT,
            brokers: None,
            timeline_changes: None,
            conversion: None,
        }
    }

    /// Whether the node reports ZooKeeper's standalone mode while it has no peers.
    pub fn may_be_standalone(&self) -> bool {
        self.membership.as_ref().is_none_or(|membership| membership.standalone)
    }
}
