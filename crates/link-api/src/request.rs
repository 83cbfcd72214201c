//! The requests about a cluster link. They are JSON in a tagged field of AlterPartitionReassignments, or of
//! ListPartitionReassignments for [`LinkRequest::Status`].
use super::VerifyOptions;

use serde::{Deserialize, Serialize};

/// A request. Only the controller's node accepts those that change the link. The response is a `LinkStatus`, or `null` if there
/// is no link, unless the variant names another.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "action", rename_all = "kebab-case")]
pub enum LinkRequest {
    /// Changes nothing.
    Status,
    /// Changes nothing. The response is a list of `Finding`s.
    Check(StartOptions),
    /// Changes nothing. The response is a `VerifyReport`; the client repeats the request until that is done.
    Verify(VerifyOptions),
    /// Creates the link.
    Start(StartOptions),
    /// Changes the link's settings.
    Update(UpdateOptions),
    /// Stops copying.
    Pause,
    /// Continues copying.
    Resume,
    /// Limits the rate at which each node copies.
    Throttle {
        /// `None` removes the limit.
        bytes_per_second: Option<u64>,
    },
    /// Lets a held topic or its stopped partitions follow the source, although that removes records.
    Release {
        topic: String,
        /// Sets all partitions aside and copies them again.
        #[serde(default)]
        recopy: bool,
    },
    /// Starts to forward writes.
    Forward,
    /// Stops forwarding writes.
    Follow,
    /// Makes this cluster order the writes, without loss.
    Promote(PromoteOptions),
    /// Makes the source order the writes again.
    Demote {
        /// How long writes may be paused.
        pause_timeout_ms: u64,
        /// Continues although the source lacks data of this cluster.
        #[serde(default)]
        accept_data_loss: bool,
        /// The passwords that have changed here since the promotion have been changed at the source too.
        #[serde(default)]
        passwords_updated: bool,
    },
    /// Makes this cluster order the writes, without the source. The response is a `FailoverReport`.
    Failover {
        /// Only reports.
        dry_run: bool,
    },
    /// Deletes the link.
    Finalize {
        /// Continues although this cluster lacks data of the source.
        #[serde(default)]
        accept_data_loss: bool,
    },
    /// A request of another node.
    Node {
        /// The generation of the link that the receiver must have applied first.
        generation: i64,
        request: NodeRequest,
    },
}

/// The options of a new link.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct StartOptions {
    /// The source's bootstrap servers.
    pub source: String,
    /// The path, on every node, of the client properties for the source.
    pub command_config: Option<String>,
    /// A regular expression for the topics to copy.
    pub topic_filter: Option<String>,
    /// The most bytes per second that each node copies.
    pub throttle_bytes_per_second: Option<u64>,
    /// How long a standby keeps the records that the source has deleted; `None` selects the default.
    pub delete_delay_ms: Option<u64>,
    /// Polls group offsets even if the coordinators' topics are readable.
    pub poll_offsets: bool,
    /// A regular expression for the groups that belong to this cluster.
    pub local_groups: Option<String>,
    /// Copies no znodes from a Zoolog source.
    pub no_tree: bool,
    /// Treats a Zoolog source as a foreign one. Tests use this in place of Apache Kafka.
    pub foreign: bool,
    /// Allows local data that the source has superseded to be set aside.
    pub failback: bool,
    /// Starts a fail-back although it removes data that the source has not superseded.
    pub accept_data_loss: bool,
    /// Set by the front end, never by the client.
    #[serde(skip)]
    pub is_by_super_user: bool,
}

/// The changes of a running link. `None` keeps a setting, and an empty string removes an optional one.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct UpdateOptions {
    /// Other bootstrap servers of the same source.
    pub source: Option<String>,
    /// The path, on every node, of the client properties for the source.
    pub command_config: Option<String>,
    /// A regular expression for the topics to copy.
    pub topic_filter: Option<String>,
    /// A regular expression for the groups that use this cluster's coordinators.
    pub local_groups: Option<String>,
    /// How long a standby keeps the records that the source has deleted.
    pub delete_delay_ms: Option<u64>,
}

/// The options of a promotion.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct PromoteOptions {
    /// For how long no direct client of the source must have written.
    pub quiet_ms: u64,
    /// How long open transactions may take to end, and how long writes may be paused.
    pub pause_timeout_ms: u64,
    /// Writes nothing back, so that the link cannot be demoted.
    pub no_write_back: bool,
    /// Changes no ACLs or topic settings at the source.
    pub no_fence: bool,
    /// Continues although this cluster lacks data of the source.
    pub accept_data_loss: bool,
}

impl Default for PromoteOptions {
    fn default() -> PromoteOptions {
        PromoteOptions {
            quiet_ms: 60_000,
            pause_timeout_ms: 10_000,
            no_write_back: false,
            no_fence: false,
            accept_data_loss: false,
        }
    }
}

/// A request between nodes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum NodeRequest {
    /// The response is a `NodeStatus`.
    Status,
    /// Waits for `LinkComponent::confirm`. The response is `null`.
    Confirm,
    /// Resolves transactions and group offsets. The response is the sum of the node's leader epochs and a `FailoverReport`.
    FailOver {
        /// Only reports.
        is_dry_run: bool,
        /// The highest lag of a partition.
        lag_ms: i64,
        /// A first copy or a held topic can lack the records since this time, whatever the lag is.
        #[serde(default)]
        incomplete_since_ms: Option<i64>,
    },
    /// Tests whether the node reaches the source with these settings. The response is `null`.
    Connect {
        /// The bootstrap servers.
        servers: String,
        /// The path of the client properties.
        command_config: Option<String>,
    },
    /// Aborts open transactions and raises producer epochs at the source. The response is `null`.
    PrepareDemotion,
    /// Fences the transactional producers from the time when this cluster ordered the writes. The response is a list of warnings.
    FenceEarlierProducers,
    /// The response has the topic ID, the index and the written-back offset of each compacted partition that the node leads.
    WrittenBack,
    /// A request about group offsets.
    Groups(super::GroupsRequest),
}
