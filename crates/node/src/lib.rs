//! Assembles a node from its data directories, ensemble, controller, broker, coordinators and front ends, and
//! starts and stops them in order.
//!
//! [`Node::start`] takes a [`World`](base::World), a [`Network`] and [`Settings`], so the binary, the
//! simulator and the tests run the same code. [`Node::open`] and [`Node::serve`] are the two phases of the
//! start.
//!
//! Invariant: this crate reads no configuration file or command line, and knows nothing of signals or exit
//! codes.
mod balancing;
mod bind_retry;
mod check;
mod clone_check;
mod cluster_id_check;
mod cluster_time;
mod controlled_shutdown;
mod controller_start;
mod data_dirs;
mod directory_owner;
mod disk_space;
mod failed_dirs;
mod hung_io;
mod kafka_chroot;
mod migration;
mod new_hosts;
mod node;
mod node_query;
mod old_servers;
mod peer_transports;
mod ports;
mod prepare;
mod protected_znodes;
mod recovery;
mod reverted_tree;
mod rolling;
mod runtime;
mod scheduling;
mod schema_registry;
mod separate_timelines;
mod settings;
mod start_error;
mod startup_warnings;
mod timeline_conflict;
mod upgrade;

pub use check::{check_authentication, check_directories};
pub use controller::ClusterLevel;
pub use data_dirs::{DirectoryError, number_in};
pub use ensemble::{DataSummary, Preloaded, Timeline, TimelineCause};
pub use kafka_chroot::stored_digest_secret;
pub use migration::{Export, directories_of};
pub use new_hosts::fence::{fence_old_server, unfence_old_server};
pub use new_hosts::{OldEnsemble, follow_until_promoted};
pub use node::Node;
pub use ports::{Network, NodeEndpoints, Ports};
pub use prepare::prepare_beside_server;
pub use recovery::Recovery;
pub use rolling::check::{OwnServer, RollingCheck, check_rolling, served_by_apache};
pub use scheduling::use_coordination_time_slice;
pub use settings::Settings;
pub use start_error::{StartError, Step};
