//! Drives quorum, log and tree together: the order of writes, their commit, sessions, watches, snapshots.
//!
//! Where to look:
//!
//! | folder or file | owns |
//! |---|---|
//! | `log/` | `__znodes` on the disk: records, segments, snapshots |
//! | `state/` | the tree, watches, sessions |
//! | `metrics.rs` | what a node measures of its own work |
//! | `wakeups.rs` | who wakes whom |
//! | `order/` | the order of writes: judge, queue, answer |
//! | `replica/` | this node's part in the quorum: events in, news out |
//! | `core.rs` | holds these five, and carries out what one tells another |
//! | `members/` | who belongs to the ensemble, as ZooKeeper's clients read it |
//! | `tasks/` | the threads and tasks of a node |
//! | the other files | what other crates use |
//!
//! A file may import from its own row and those above it, and from `config.rs`. Each lock belongs to one folder; the lower its row, the earlier it is taken.
//!
//! The walk of a write: [`Session::submit_all`] -> `order` (judge it, the next zxid, one batch) -> `tasks::writer` (one write, one flush) ->
//! `replica` (high watermark) -> `order` and `state` (apply, watch events, the answer).
//!
//! This crate knows no topic but `__znodes` and no socket. Whoever serves a protocol hands in a [`Subscriber`] and gets events and
//! answers in the order of the log.
mod chroot;
mod client;
mod client_policy;
mod config;
mod coordinator;
mod copy;
mod core;
mod election_status;
mod ensemble;
mod follower_counts;
mod forced_quorum;
mod level;
mod log;
mod members;
mod metrics;
mod offline;
mod order;
mod read_only;
mod replica;
mod serve;
mod start;
mod state;
mod tasks;
mod topic;
mod wakeups;

pub use crate::log::ZNODES_TOPIC;
pub use chroot::Chroot;
pub use client::EmbeddedClient;
pub use client_policy::{AccessDenied, ClientPolicy, PortPolicy, is_encrypted, with_transport};
pub use config::{ClusterConfig, ConfiguredVoter, EnsembleConfig};
pub use coordinator::{Coordinator, CoordinatorError, CoordinatorFuture, Write, Written};
pub use election_status::ElectionStatus;
pub use ensemble::{ConnectError, ConnectParams, Connected, Ensemble, Mode, Session, Status};
pub use follower_counts::FollowerCounts;
pub use forced_quorum::{DataSummary, ForcedQuorum};
pub use level::ClusterLevel;
pub use members::{Member, MemberList, Members, Membership, MembershipWatch, ReconfigError, Role};
pub use metrics::Metrics;
pub use offline::{Head, stored_tree};
pub use replica::{OtherVoter, Presence};
pub use start::{RunningEnsemble, StartError};
pub use state::{
    Closed, Completion, Identities, LeftBehind, OpResult, Outcome, ReadView, Recipient, Refusal, Subscriber,
    WatchEvent, WatchKind, WatcherId, WatcherType, Watches, WatchesSummary, address_identity, identities_of,
    is_of_a_node, proven_identities,
};
pub use topic::{ZnodeProduceError, ZnodeProduced, ZnodeRead, ZnodeReadError, ZnodeTopic};
