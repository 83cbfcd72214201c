//! The znode state machine. It is pure, so all servers that apply the same transactions hold the same tree.
//!
//! [`prepare()`] validates a [`Request`] against the [`Tree`] and the [`Pending`] changes and resolves it to
//! a [`Txn`]. After the commit, [`Tree::apply`] executes it and returns the watch events. Reads see only the
//! applied tree. [`Tree::begin_snapshot`] and [`TreeBuilder`] convert the tree to and from [`Image`]s.
//!
//! The semantics are those of Apache ZooKeeper's `PrepRequestProcessor` and `DataTree`, except as listed in
//! docs/compatibility/zookeeper.md.

mod acl;
mod acl_table;
mod apply;
mod auth;
mod builder;
mod dense;
mod digest;
mod error;
mod ids;
mod node;
mod owner;
mod patch;
mod path;
mod pending;
mod prepare;
mod quota;
mod request;
mod slab;
mod snapshot;
mod stat;
mod text;
mod tree;
mod txn;
mod watch;
mod znode_path;

pub use acl::{Acl, AclList, AuthId, Id, ParsePermsError, Perms};
pub use auth::{digest_id, is_public, is_super, masked, masked_for, permits};
pub use builder::TreeBuilder;
pub use dense::DenseMap;
pub use digest::Digest;
pub use error::{Inconsistency, InconsistencyReason, Refused, RestoreError, TreeError};
pub use ids::{SessionId, Zxid};
pub use owner::{CreateMode, Owner, TTL_MS_MAX};
pub use patch::Edit;
pub use path::{CONFIG, READ_ONLY, is_valid as is_valid_path, unlisted_root};
pub use pending::Pending;
pub use prepare::{CONFIG_VERSION, COUNTER_PERMS, REMOVED_ZNODES_MAX, prepare};
pub use quota::{NamespaceQuota, Usage, quotas_by_namespace};
pub use request::{
    ANY_VERSION, Context, Create, ExtensionOp, Op, Options, Plan, Planned, Prepared, ProducerSequence,
    Protection, Request,
};
pub use snapshot::{Image, NodeImage, NodeView, SessionImage, Snapshot, View};
pub use stat::{RawStat, Stat, next_version};
pub use tree::{NodeRef, Session, Tree};
pub use txn::{Applied, Change, Changes, Event, EventKind, PasswordDigest, SecretChanges, Txn};
pub use watch::WatchKind;
pub use znode_path::ZnodePath;
