//! The core's configuration. Invariant: the timeouts of a [`Config`] that passed `validate` cannot starve each other.
//! Tested in `testing/quorum-sim/tests/single/single_voter.rs`.

use crate::conversion::Conversion;
use crate::pipeline::FetchWindow;
use crate::voters::{Endpoint, ReplicaId, VoterSet};

/// A replica's startup configuration. Durations are in milliseconds, and the names follow `controller.quorum.*`.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Config {
    /// This replica.
    pub local: ReplicaId,
    /// This replica's endpoints, which are written to the voter set if they differ from it. If empty, the voter set is left
    /// unchanged.
    pub local_endpoints: Vec<Endpoint>,
    /// `controller.quorum.voters` or the `server.N` entries. In effect until the log contains a voter set.
    pub voters: VoterSet,
    /// How many `controller.quorum.bootstrap.servers` the shell can reach as [`crate::Peer::Bootstrap`].
    pub bootstrap_servers: u32,
    /// `controller.quorum.election.timeout.ms`: how long an election may take before another one is tried.
    pub election_timeout_ms: u64,
    /// `controller.quorum.election.backoff.max.ms`: the maximum backoff between two elections.
    pub election_backoff_max_ms: u64,
    /// `controller.quorum.fetch.timeout.ms`: a follower that cannot fetch for this long starts an election. A leader steps down
    /// after 1.5 times this long without fetches from a majority.
    pub fetch_timeout_ms: u64,
    /// `controller.quorum.request.timeout.ms`: how long to wait for a response.
    pub request_timeout_ms: u64,
    /// `controller.quorum.retry.backoff.ms`: the backoff before a failed request is resent.
    pub retry_backoff_ms: u64,
    /// How long a leader may park a follower's fetch. Must be less than `fetch_timeout_ms`.
    pub fetch_max_wait_ms: u64,
    /// `controller.quorum.fetch.max.bytes`: the maximum size of a fetch response.
    pub fetch_max_bytes: u32,
    /// The fetches that a follower keeps in flight, until [`crate::Event::FetchWindow`] changes it.
    pub fetch_window: FetchWindow,
    /// `controller.quorum.fetch.snapshot.max.bytes`: the maximum size of a snapshot chunk.
    pub fetch_snapshot_max_bytes: u32,
    /// `controller.quorum.auto.join.enable`: an observer that has caught up requests to become a voter. Does not apply if
    /// configuration files define the voters.
    pub auto_join: bool,
    /// Whether `voters` comes from this replica's configuration files, and the files keep defining the voters. Otherwise only
    /// requests change the voters.
    pub follows_files: bool,
    /// Whether only requests change the voters, regardless of any replica's files. This replica then joins only to replace the
    /// voter that has its ID and a lost disk.
    pub by_request: bool,
    /// Whether this replica replaces the voter that has its ID and a lost disk, also without `auto_join` and `by_request`.
    pub reclaims_vote: bool,
    /// A majority of `voters` may bootstrap the cluster, if every voter that responds allows this and has an empty log.
    pub allows_majority_bootstrap: bool,
    /// Set during a rolling migration from Apache ZooKeeper.
    pub conversion: Option<Conversion>,
    /// A seed that spreads the timeouts of replicas that start together. Any value that differs between them works.
    pub jitter: u64,
}

impl Config {
    /// Kafka's defaults for a replica of this quorum.
    pub fn new(local: ReplicaId, voters: VoterSet) -> Self {
        Self {
            local,
            local_endpoints: Vec::new(),
            voters,
            bootstrap_servers: 0,
            election_timeout_ms: 1_000,
            election_backoff_max_ms: 1_000,
            fetch_timeout_ms: 2_000,
            request_timeout_ms: 2_000,
            retry_backoff_ms: 20,
            fetch_max_wait_ms: 500,
            fetch_max_bytes: 1024 * 1024,
            fetch_snapshot_max_bytes: 1024 * 1024,
            fetch_window: FetchWindow::SINGLE,
            auto_join: false,
            follows_files: false,
            by_request: false,
            reclaims_vote: false,
            allows_majority_bootstrap: false,
            conversion: None,
            jitter: 0,
        }
    }

    /// Rejects an invalid configuration.
    pub fn validate(&self) -> Result<(), ConfigError> {
        if self.local.id < 0 {
            return Err(ConfigError::NegativeId(self.local.id));
        }
        if self.local.directory.is_nil() {
            return Err(ConfigError::NoDirectory);
        }
        let timeouts = [
            ("controller.quorum.election.timeout.ms", self.election_timeout_ms),
            ("controller.quorum.election.backoff.max.ms", self.election_backoff_max_ms),
            ("controller.quorum.fetch.timeout.ms", self.fetch_timeout_ms),
            ("controller.quorum.request.timeout.ms", self.request_timeout_ms),
            ("controller.quorum.retry.backoff.ms", self.retry_backoff_ms),
        ];
        if let Some((key, _)) = timeouts.into_iter().find(|(_, ms)| *ms == 0) {
            return Err(ConfigError::Zero(key));
        }
        if self.fetch_max_wait_ms >= self.fetch_timeout_ms {
            return Err(ConfigError::FetchWait {
                wait: self.fetch_max_wait_ms,
                timeout: self.fetch_timeout_ms,
            });
        }
        if self.voters.is_empty() && self.bootstrap_servers == 0 {
            return Err(ConfigError::NoPeers);
        }
        Ok(())
    }
}

/// Why a configuration is invalid.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ConfigError {
    /// A negative node ID.
    #[error("node id {0} is negative; set node.id (or myid) to 0 or above")]
    NegativeId(i32),
    /// The local directory ID is nil.
    #[error("the log directory has no id; the directory id must be generated before the quorum starts")]
    NoDirectory,
    /// A timeout of zero.
    #[error("{0} is 0; it must be at least 1 ms")]
    Zero(&'static str),
    /// A fetch could be parked for longer than the follower considers the leader alive.
    #[error(
        "the maximum fetch wait ({wait} ms) must be less than controller.quorum.fetch.timeout.ms ({timeout} ms)"
    )]
    FetchWait {
        /// The configured wait.
        wait: u64,
        /// The configured timeout.
        timeout: u64,
    },
    /// There are neither voters nor bootstrap servers.
    #[error("no voter is known; set controller.quorum.voters or controller.quorum.bootstrap.servers")]
    NoPeers,
}
