//! Owns Kafka's znode layout, decides leaders and publishes an immutable [`view::ClusterView`].
//!
//! `layout` is every path and payload; `view_builder` turns znodes into the view, whose topics lie in a `shared_map`, and of which `access` is who may log in and do what, and `quotas` how much; `election` and `reassignment` judge partitions, `reconcile` says
//! what the controller has to write, `executor` writes it, `fenced_writes` under which condition; `registration` is what a node writes of itself
//! and `event_loop` one session of it all; `isr` is what the leaders of partitions write themselves; `admin` is what Kafka's administrative
//! requests come down to; `level` is the cluster level that features are gated on. Every setting comes from the crate `settings`.
//!
//! After all ISR members of a partition have been away, `recovery` elects by the `evidence` in its state, to which brokers add their
//! `log_reports`; `incarnation` detects clean shutdowns. `lease` says for how long a broker may trust its view, and `warnings` what needs an operator.
//!
//! This crate knows nothing of segments or sockets, and of coordination only the client API ([`ensemble::Coordinator`]).
pub mod access;
pub mod admin;
mod controller;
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
mod log_reports;
pub mod quotas;
mod reassignment;
mod reconcile;
mod recovery;
mod registration;
mod shared_map;
pub mod tokens;
pub mod view;
mod view_builder;
mod warnings;

pub use controller::{Connecting, Connector, Controller, ControllerOptions};
pub use isr::{IsrChange, IsrError};
pub use lease::Lease;
pub use level::ClusterLevel;
pub use log_reports::ReplicaLog;
pub use settings as config;
pub use shared_map::SharedMap;
pub use view::ClusterView;
