//! Owns Kafka's znode layout, decides leaders and publishes an immutable [`view::ClusterView`].
//!
//! `layout` is every path and payload; `follower` turns znodes into the view, whose topics lie in a `shared_map`, and of which `access` is who may log in and do what, and `quotas` how much; `election` and `reassignment` judge partitions, `duties` says
//! what the controller has to write, `executor` writes it, `guarded` under which condition; `registration` is what a node writes of itself
//! and `live` one session of it all; `isr` is what the leaders of partitions write themselves; `admin` is what Kafka's administrative
//! requests come down to; `level` is the cluster level that features are gated on. Every setting comes from the crate `settings`.
//!
//! This crate knows nothing of segments or sockets, and of coordination only the client API ([`ensemble::Coordinator`]).
pub mod access;
pub mod admin;
mod controller;
mod duties;
mod election;
mod executor;
pub mod features;
mod follower;
mod guarded;
mod isr;
pub mod layout;
pub mod level;
mod live;
pub mod quotas;
mod reassignment;
mod registration;
mod shared_map;
pub mod tokens;
pub mod view;

pub use controller::{Connecting, Connector, Controller, ControllerOptions};
pub use isr::{IsrChange, IsrError};
pub use level::ClusterLevel;
pub use settings as config;
pub use shared_map::SharedMap;
pub use view::ClusterView;
