//! A node put together: folders, ensemble, controller, broker and the two doors, started and stopped in the right order.
//!
//! [`Node::start`] takes a [`World`](base::World), a [`Network`] and [`Settings`]. The binary gives it the machine's, the simulator and the guard give it their own, so that all of
//! them run the same node. Whoever needs it before it serves takes the two steps of the start apart: [`Node::open`] and [`Node::serve`].
//!
//! Invariant: this crate reads no configuration file and no command line, and knows nothing of signals or exit codes.
mod bind_retry;
mod calling;
mod check;
mod disk_space;
mod folders;
mod hung_io;
mod levels;
mod moving;
mod node;
mod parting;
mod place;
mod ports;
mod protected_znodes;
mod recovery;
mod runtime;
mod scheduling;
mod settings;
mod strangers;
mod waiting;

pub use check::check_authentication;
pub use controller::ClusterLevel;
pub use ensemble::Remains;
pub use folders::{FolderError, number_in};
pub use moving::{Export, folders_of};
pub use node::{Node, StartError, Step};
pub use ports::{Places, Ports};
pub use recovery::Recovery;
pub use scheduling::use_coordination_time_slice;
pub use settings::{Network, Settings};
