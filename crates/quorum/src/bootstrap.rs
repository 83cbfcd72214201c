//! When replicas with empty logs may bootstrap a new cluster. Invariant: never while a replica that has data is known to be running.
//! Tested in `testing/quorum-sim`.
//!
//! By default every configured voter must vote (`Election::needs_all`). That proves nothing if the configuration lists only the local replica
//! and requests may have added others since. Such a replica listens first, because the leader and the candidates of an existing cluster
//! contact all of its voters.

use crate::log_view::LogView;
use crate::quorum::Quorum;

impl Quorum {
    /// Whether this replica agrees that a majority bootstraps the cluster.
    pub(crate) fn allows_majority_bootstrap(&self, log: &dyn LogView) -> bool {
        self.config.allows_majority_bootstrap && !self.damaged && log.end().offset == 0
    }

    /// Whether this replica is the only voter by a configuration that may be outdated, and has no log that could confirm it.
    pub(crate) fn is_unconfirmed_only_voter(&self) -> bool {
        // A standalone node knows its directory ID; a configured entry has none.
        let is_configured_entry = || self.voters().iter().all(|voter| voter.replica.directory.is_nil());
        self.config.by_request
            && self.started_empty
            && self.voters.is_configured()
            && self.is_only_voter()
            && is_configured_entry()
    }

    /// Whether such a replica has seen an epoch that another one began. The vote file keeps this evidence across restarts.
    pub(crate) fn knows_existing_cluster(&self) -> bool {
        self.is_unconfirmed_only_voter()
            && self.vote.epoch > 0
            && self.vote.voted_for != Some(self.config.local)
    }

    /// How long such a replica listens. If it was the leader, the others need this long to start an election.
    pub(crate) fn discovery_timeout_ms(&self) -> u64 {
        self.config.fetch_timeout_ms.saturating_add(self.config.election_timeout_ms)
    }
}
