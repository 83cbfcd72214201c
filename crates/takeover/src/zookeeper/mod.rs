//! Apache ZooKeeper's directory `version-2`: snapshots and transaction logs, from 3.3 on.
//!
//! `snapshot` and `txn_log` read single files, `replay` applies transactions to a tree, `digest` verifies the result, and
//! `data_dir` selects the files and checks that they are complete. `export` writes a directory for ZooKeeper.
//!
//! In a rolling migration, `rolling` records the node's stage, `fence` stops Apache's server from starting, and `revert` is the way back.
//! `ownership` makes files readable for Apache's server. `patcher` keeps a prepared conversion current.
//! `evidence` has what is compared with the other servers. `new_host` and `old_host` are the two sides of a move to new hosts.
pub(crate) mod data_dir;
pub mod digest;
mod evidence;
pub(crate) mod export;
pub(crate) mod fence;
mod input;
mod new_host;
mod old_host;
mod ownership;
mod patcher;
mod replay;
mod required_settings;
mod revert;
pub(crate) mod rolling;
mod snappy;
pub(crate) mod snapshot;
mod txn;
mod txn_log;

pub use data_dir::prepared::Prepared;
pub use data_dir::{CURRENT_EPOCH, DIR, converted_end};
pub use evidence::{DigestComparison, KnownZxids};
pub use input::{FormatError, Input, Parsed, damaged};
pub use new_host::{Following, check_convertible};
pub use old_host::{LogEnd, LoggedZnode};
pub use ownership::copy_ownership;
pub use replay::Replay;
pub use required_settings::RequiredSettings;
pub use snapshot::read_znodes;
pub use txn::Txn;
