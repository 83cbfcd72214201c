//! The Kafka controller: owns Kafka's znode layout, elects partition leaders and publishes an immutable
//! [`view::ClusterView`].
//!
//! - `layout` defines every path and payload. `view_builder` turns znodes into the view, including `access`
//!   and `quotas`.
//! - `election` and `reassignment` decide on partitions, `reconcile` computes the necessary writes, and
//!   `executor` performs them through `fenced_writes`.
//! - `registration` registers the broker, and `event_loop` runs one session. `isr` has the ISR changes of
//!   partition leaders.
//! - `admin` implements the administrative requests, and `level` the cluster level.
//! - `placement` plans where replicas belong, and `balancer` moves them. `stop_check` decides whether a node
//!   can stop safely.
//! - After all ISR members were offline, `recovery` elects by the `evidence` in the partition state and the
//!   brokers' `log_reports`. `incarnation` detects clean shutdowns.
//! - `tiering` has the znodes that list the segments in the bucket.
//! - `link` has the znodes, requests and reports of a cluster link.
//! - `timeline` advances epochs and producer IDs after the tree has gone back to an older state.
//! - `lease` limits how long a broker may trust its view, and `warnings` reports conditions that need an
//!   operator. `topic_check` detects that a topic of the view has been deleted.
//!
//! This crate knows nothing of segments or sockets, and uses coordination only through
//! [`ensemble::Coordinator`].
pub mod access;
pub mod admin;
pub mod balancer;
mod controller;
pub mod cuts;
mod election;
mod event_loop;
pub mod evidence;
mod executor;
pub mod features;
mod fenced_writes;
mod incarnation;
mod isr;
pub mod layout;
mod lease;
pub mod level;
pub mod link;
mod listed;
mod log_reports;
pub mod placement;
pub mod quotas;
mod reassignment;
mod reconcile;
mod recovery;
mod registration;
pub mod stop_check;
pub mod tiering;
pub mod timeline;
pub mod tokens;
mod topic_check;
mod unclean_elections;
pub mod view;
mod view_builder;
mod warnings;

pub use controller::{Connecting, Connector, Controller, ControllerOptions};
pub use incarnation::LastRegistration;
pub use isr::{IsrChange, IsrError};
pub use lease::Lease;
pub use level::ClusterLevel;
pub use log_reports::ReplicaLog;
use security::shared_map;
pub use settings as config;
pub use shared_map::SharedMap;
pub use topic_check::{NAME_REUSE_DELAY, RequestKind, TopicCheck};
pub use view::ClusterView;
