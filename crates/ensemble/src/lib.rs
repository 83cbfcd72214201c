//! Combines quorum, log and tree: write ordering, commit, sessions, watches and snapshots.
//!
//! - `log/`: the records, segments and snapshots of `__znodes`
//! - `state/`: the tree, watches and sessions
//! - `metrics.rs`, `wakeups.rs`: metrics, and signals between tasks
//! - `order/`: validating, queuing and completing writes
//! - `replica/`: this node's quorum replica
//! - `core.rs`: connects the parts above
//! - `members/`: the membership as ZooKeeper clients see it
//! - `tasks/`: threads and tasks
//! - `timeline/`: new numbers after a restore or a recovery
//! - `link/`: the state and the log reads of a cluster link
//! - the other files: the public API
//!
//! A file may import from its own item, from those above it and from `config.rs`. Each lock belongs to one
//! directory, and locks of later items are taken first.
//!
//! The path of a write: [`Session::submit_all`] -> `order` (validate, assign the zxid, encode a batch) ->
//! `tasks::writer` (write, fsync) -> `replica` (high watermark) -> `order` and `state` (apply, watch events,
//! response).
//!
//! This crate knows no sockets and no topic except `__znodes`. A front end provides a [`Subscriber`] and
//! receives events and responses in log order.
mod backup;
mod chroot;
mod client;
mod client_policy;
mod config;
mod coordinator;
mod copy;
mod core;
mod duplicates;
mod election_status;
mod ensemble;
mod follower_counts;
mod forced_quorum;
mod level;
pub mod link;
mod log;
mod login_sessions;
mod members;
mod metrics;
mod migration;
mod offline;
mod order;
mod read_only;
mod replica;
mod retained_log;
mod serve;
mod start;
mod state;
mod tasks;
mod timeline;
mod topic;
mod transfer;
mod voters;
mod wakeups;
mod wire_stat;

pub use crate::log::{Preloaded, ZNODES_TOPIC};
pub use backup::{TreeReplay, TreeStream};
pub use chroot::Chroot;
pub use client::EmbeddedClient;
pub use client_policy::{AccessDenied, ClientPolicy, PortPolicy, is_encrypted, with_transport};
pub use config::{ClusterConfig, ConfiguredVoter, EnsembleConfig, HistoryRetention};
pub use coordinator::{Coordinator, CoordinatorError, CoordinatorFuture, Write, Written};
pub use election_status::ElectionStatus;
pub use ensemble::{ConnectError, ConnectParams, Connected, Ensemble, Mode, Session, Status};
pub use follower_counts::FollowerCounts;
pub use forced_quorum::{DataSummary, ForcedQuorum};
pub use level::{Brokers, ClusterLevel, FindBrokers, LEVELS_ZNODE};
pub use members::{Member, MemberList, Members, Membership, MembershipWatch, ReconfigError, Role};
pub use metrics::Metrics;
pub use migration::{
    MIGRATION_ZNODE, MigrationStatus, StoppedReplica, WayBack, apache_password, migrated_release,
    migrated_voters, minimum_apache_zxid,
};
pub use offline::{Head, encode_patch, stored_tree};
pub use quorum::Conversion;
pub use replica::{OtherVoter, Reachability};
pub use retained_log::{HistoryStatus, RetainedLog, TxnInfo};
pub use serve::NodeQueryHandler;
pub use start::{RunningEnsemble, StartError};
pub use state::{
    Closed, Completion, EphemeralListener, Identities, OpResult, Outcome, ReadView, Recipient, Refusal,
    Subscriber, WatchEvent, WatchKind, WatcherId, WatcherType, Watches, WatchesSummary, address_identity,
    identities_of, is_of_a_client, is_of_a_node, login_expiry_ms, proven_identities,
};
pub use timeline::{
    DatedZxid, EntryId, EntryStatus, NumbersExhausted, TIMELINE_ZNODE, Timeline, TimelineCause,
    TimelineChanges, Used, epoch_after_revert,
};
pub use topic::{ZnodeProduceError, ZnodeProduced, ZnodeRead, ZnodeReadError, ZnodeTopic};
pub use tree::ProducerSequence;
pub use voters::ReplicaProgress;
pub use wire_stat::{stat_from_wire, stat_to_wire};
