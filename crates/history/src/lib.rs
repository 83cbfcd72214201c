//! Earlier states of the znode tree.
//!
//! [`History`] serves point-in-time requests. `query` resolves their points, and `replay` rebuilds a part of the
//! tree from a snapshot and the log. `reads` and `changes` serve the read-only requests. `plan` and `undo` compute
//! the writes of a restore or an undo, and `apply` executes them. `accident` finds the transactions
//! of the last deletion or update, `counters` keeps versions and sequence numbers unique, and `reserved` names what is
//! never written. `access` has the permission rules, and `interim_acls` handles parents whose ACL forbids children.
//!
//! [`Znodes`] is a copy of a whole tree, independent of any file format. [`Restore`] computes the writes that turn
//! the tree of a running cluster into such a copy. [`link`] serves the standby of a cluster link.
mod access;
mod accident;
mod apply;
mod changes;
mod counters;
mod error;
mod interim_acls;
pub mod link;
mod plan;
mod query;
mod reads;
mod replay;
mod reserved;
mod response;
mod restore;
mod service;
mod undo;
pub mod znodes;

pub use error::utc;
pub use restore::{Restore, mode_of};
pub use service::History;
pub use znodes::Znodes;

/// Whether a node's SQL worker creates this znode when it starts, so that it is no application's data.
pub fn is_of_sql_worker(path: &str) -> bool {
    path.strip_prefix("/streams").is_some_and(|rest| {
        ["", "/jobs", "/status", "/tables", "/workers"].contains(&rest) || rest.starts_with("/workers/")
    })
}
