//! A node put together: folders, ensemble, controller, broker and the two doors, started and stopped in the right order.
//!
//! [`Node::start`] takes a [`World`](base::World), a [`Network`] and [`Settings`]. The binary gives it the machine's, the simulator and the guard give it their own, so that all of
//! them run the same node. Whoever needs it before it serves takes the two steps of the start apart: [`Node::open`] and [`Node::serve`].
//!
//! Invariant: this crate reads no configuration file and no command line, and knows nothing of signals or exit codes.
mod bind_retry;
mod check;
mod cluster_id_check;
mod controlled_shutdown;
mod data_dirs;
mod disk_space;
mod hung_io;
mod kafka_chroot;
mod levels;
mod migration;
mod node;
mod peer_transports;
mod ports;
mod protected_znodes;
mod recovery;
mod runtime;
mod scheduling;
mod settings;
mod startup_warnings;

pub use check::check_authentication;
pub use controller::ClusterLevel;
pub use data_dirs::{DirectoryError, number_in};
pub use ensemble::DataSummary;
pub use migration::{Export, folders_of};
pub use node::{Node, StartError, Step};
pub use ports::{NodeEndpoints, Ports};
pub use recovery::Recovery;
pub use scheduling::use_coordination_time_slice;
pub use settings::{Network, Settings};
