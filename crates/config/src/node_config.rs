//! The validated configuration of a node.
use super::client_ports::ClientPorts;
use super::cluster::Cluster;
use super::diagnostic::Diagnostic;
use super::member_files::MemberFiles;
use super::zoo::ZooSettings;
use ensemble::Chroot;
use net::Address;
use security::jaas::JaasFile;
use settings::BrokerConfig;
use std::path::PathBuf;
use zookeeper::ZooKeeperConfig;

/// A node's complete startup configuration.
#[derive(Clone, Debug)]
pub struct NodeConfig {
    pub node_id: i32,
    /// The directory of `__znodes`.
    pub znodes_dir: PathBuf,
    /// The log directories, without duplicates.
    pub log_dirs: Vec<PathBuf>,
    /// The ZooKeeper front end.
    pub zookeeper: ZooKeeperConfig,
    /// The HTTP listeners.
    pub admin: Vec<admin::AdminConfig>,
    /// The broker and the Kafka front end.
    pub broker: BrokerConfig,
    /// The chroot from `zookeeper.connect`.
    pub chroot: Chroot,
    /// The contents of the JAAS file.
    pub jaas: Option<JaasFile>,
    /// The other nodes.
    pub cluster: Cluster,
    /// The files that list the members.
    pub member_files: MemberFiles,
    /// The cluster ID to use if the cluster is new.
    pub new_cluster_id: Option<String>,
    /// The SCRAM users whose passwords are set at each start.
    pub scram_users: Vec<(security::sasl::ScramMechanism, crate::Account)>,
    /// Which of the two front ends accept clients.
    pub frontends: ClientPorts,
    /// Whether any setting comes from a file.
    pub has_files: bool,
    /// The existing marker files that let this node start without data, regardless of `db.autocreate`.
    pub permissions: Vec<PathBuf>,
    /// Warnings for the user, with their locations.
    pub warnings: Vec<Diagnostic>,
    /// Why a data directory may not be the intended one.
    pub directory_warnings: Vec<Diagnostic>,
    /// One line for each port that is local or disabled by default, with the key that opens it.
    pub port_notes: Vec<String>,
    pub(crate) zoo: ZooSettings,
}

impl NodeConfig {
    /// `dataDir`, if it is set.
    pub(crate) fn data_dir(&self) -> Option<PathBuf> {
        self.zoo.data_dir.clone()
    }

    /// Whether peers may connect both with and without TLS.
    pub(crate) fn unifies_peer_port(&self) -> bool {
        self.zoo.quorum.unifies_port()
    }

    /// Why a majority of the voters may not be a quorum of Apache ZooKeeper with this configuration.
    pub(crate) fn rolling_obstacle(&self) -> Option<&'static str> {
        let pending = self.member_files.pending.as_ref();
        if pending.is_some_and(|pending| pending.members.voters() != self.cluster.members.voters()) {
            return Some("a reconfig is pending");
        }
        self.zoo.has_custom_quorums.then_some("the ensemble uses group.N or oraclePath")
    }

    /// The directories that the node writes to.
    pub fn dirs(&self) -> impl Iterator<Item = &PathBuf> {
        [&self.znodes_dir].into_iter().chain(&self.zoo.data_dir).chain(&self.log_dirs)
    }

    /// The ensemble's settings. `directory_id` is the ID of the directory of `__znodes`.
    pub(crate) fn ensemble(&self, directory_id: uuid::Uuid) -> ensemble::EnsembleConfig {
        let mut config = ensemble::EnsembleConfig::new(self.znodes_dir.clone(), self.node_id, directory_id);
        config.tick_ms = u64::from(self.zoo.tick_ms);
        config.session_timeout_min_ms = self.zoo.session_timeout_min_ms();
        config.session_timeout_max_ms = self.zoo.session_timeout_max_ms();
        config.local_sessions = self.zoo.local_sessions;
        config.upgrades_local_sessions = self.zoo.local_sessions && self.zoo.upgrades_local_sessions;
        config.snapshot_every = self.zoo.snapshot_every;
        config.snapshot_every_bytes = self.zoo.snapshot_every_bytes;
        if self.broker.file_value("metadata.log.max.record.bytes.between.snapshots").is_some() {
            let bytes = self.broker.quorum.snapshot_max_new_record_bytes.unsigned_abs();
            config.snapshot_every_bytes = config.snapshot_every_bytes.min(bytes);
        }
        config.snapshots_kept = self.zoo.snapshots_kept;
        let quorum = &self.broker.quorum;
        config.history.ms = if quorum.retention_ms < 0 { i64::MAX } else { quorum.retention_ms };
        if self.broker.file_value("metadata.max.retention.bytes").is_some() {
            config.history.bytes = Some(quorum.retention_bytes.try_into().unwrap_or(u64::MAX));
        }
        config.container_check_ms = self.zoo.container_check_ms;
        config.containers_per_minute = self.zoo.containers_per_minute;
        config.fsync_warning_ms = self.zoo.fsync_warning_ms;
        config.tree = self.zoo.tree.clone();
        // These apply to `__znodes` even if the ZooKeeper port is closed.
        config.client_policy.required_schemes.clone_from(&self.zookeeper.required_schemes);
        config.begins_empty = self.zoo.makes_trees || !self.permissions.is_empty();
        config.membership = Some(ensemble::Membership {
            named: self.cluster.members.clone(),
            by_reconfig: self.zoo.by_reconfig,
            standalone: self.zoo.may_be_standalone,
            first_version: self.member_files.first_version(),
        });
        if self.broker.file_value("metadata.log.segment.bytes").is_some() {
            config.segment_bytes = self.broker.quorum.segment_bytes.unsigned_abs();
        }
        config
    }

    /// The node's quorum settings. `known` is the cluster ID in its directories, and `advertised` its address for peers.
    pub(crate) fn quorum(
        &self,
        known: Option<String>,
        advertised: Option<Address>,
    ) -> ensemble::ClusterConfig {
        let quorum = &self.broker.quorum;
        let ms = |ms: i32| u64::from(ms.unsigned_abs());
        let mut voters = self.cluster.voters.clone();
        let own = voters.iter_mut().find(|voter| voter.id == self.node_id);
        if let (Some(own), Some(advertised)) = (own, &advertised) {
            own.address = advertised.clone();
        }
        ensemble::ClusterConfig {
            voters,
            others: self.cluster.others.clone(),
            bootstrap: self.cluster.bootstrap.clone(),
            advertised,
            auto_join: self.cluster.auto_join,
            follows_files: self.cluster.follows_files,
            by_request: self.zoo.by_reconfig,
            reclaims_vote: self.cluster.reclaims_vote,
            allows_majority_bootstrap: self.zoo.bootstraps_with_majority || !self.permissions.is_empty(),
            cluster_id: known,
            election_timeout_ms: ms(quorum.election_timeout_ms),
            election_backoff_max_ms: ms(quorum.election_backoff_max_ms),
            fetch_timeout_ms: ms(quorum.fetch_timeout_ms),
            request_timeout_ms: ms(quorum.request_timeout_ms),
            retry_backoff_ms: ms(quorum.retry_backoff_ms),
            fetch_max_bytes: quorum.fetch_max_bytes.unsigned_abs(),
            fetch_snapshot_max_bytes: quorum.fetch_snapshot_max_bytes.unsigned_abs(),
            pipelines_fetches: self.broker.replication.pipelines_fetches,
        }
    }
}
