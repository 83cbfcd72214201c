//! Apache ZooKeeper's directory `version-2`: snapshots and transaction logs, from 3.3 on.
//!
//! `snapshot` and `txn_log` read single files, `replay` applies transactions to a tree, `digest` verifies the result, and
//! `data_dir` selects the files and checks that they are complete. `observer` and `client_import` get the tree from a running
//! ensemble, and `export` writes a directory for ZooKeeper.
pub(crate) mod client_import;
pub(crate) mod data_dir;
mod digest;
pub(crate) mod export;
mod input;
pub(crate) mod observer;
mod replay;
mod snappy;
pub(crate) mod snapshot;
mod txn;
mod txn_log;

pub use input::FormatError;
