//! Transactions, which `prepare` resolves, the log stores and `apply` executes.
//!
//! Invariants: a change can be applied with only itself and the tree. The record of `changes[i]` has the offset `zxid + i`.
//! Changes to a parent's child counters are implied by the creation and deletion of its children.
//! Tested in `crates/tree/tests/suite/properties.rs`.

use bytes::Bytes;
use smallvec::SmallVec;

use crate::acl::AclList;
use crate::ids::{SessionId, Zxid};
use crate::owner::Owner;
use crate::stat::Stat;
use crate::znode_path::ZnodePath;

/// SHA-256 of a session's password.
pub type PasswordDigest = [u8; 32];

/// The changes of a transaction. A single change is stored inline, which avoids allocating on one thread and freeing on another.
pub type Changes = SmallVec<[Change; 1]>;

/// A resolved transaction.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Txn {
    /// Its zxid, which is the offset of its first record.
    pub zxid: Zxid,
    /// Its time, milliseconds since 1970.
    pub time_ms: i64,
    /// The requesting session; `None` for the server's own transactions.
    pub session: Option<SessionId>,
    /// Its changes, in order. Empty only for a multi with only checks, which is not logged.
    pub changes: Changes,
}

impl Txn {
    /// The offset of its last record.
    pub fn last_offset(&self) -> i64 {
        self.zxid.0 + self.changes.len().max(1) as i64 - 1
    }
}

/// One changed znode or session.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Change {
    /// A znode is created.
    Create {
        /// Its final path.
        path: ZnodePath,
        /// Its data; none is null, which is not empty.
        data: Option<Bytes>,
        /// Its ACL, expanded.
        acl: AclList,
        /// What determines its lifetime.
        owner: Owner,
    },
    /// A znode's data changes.
    SetData {
        path: ZnodePath,
        data: Option<Bytes>,
        /// The new data version.
        version: i32,
    },
    /// A znode's ACL changes. Its data version and mzxid stay.
    SetAcl {
        path: ZnodePath,
        /// The new ACL, expanded.
        acl: AclList,
        /// The new ACL version.
        aversion: i32,
        /// The node's current data, repeated so that the latest record of a path always has its live value.
        data: Option<Bytes>,
        /// The node's unchanged mzxid.
        mzxid: Zxid,
    },
    /// Updates a quota's `zookeeper_stats` node. As in ZooKeeper, no version, time or mzxid changes and no watch fires. It is
    /// logged so that the change feed matches what a client reads.
    SetUsage {
        /// The path of the `zookeeper_stats` node.
        path: ZnodePath,
        data: Bytes,
        /// The node's unchanged mzxid.
        mzxid: Zxid,
    },
    /// A restore sets a znode's counters. No time or mzxid changes and no watch fires.
    SetCounters {
        path: ZnodePath,
        /// The new data version.
        version: i32,
        /// The suffix of its next sequential child.
        cversion: i32,
        /// The node's current data, repeated as in [`Change::SetAcl`].
        data: Option<Bytes>,
        /// The node's unchanged mzxid.
        mzxid: Zxid,
    },
    /// A znode is deleted.
    Delete { path: ZnodePath },
    /// A session is opened, or an open session gets a new timeout.
    OpenSession {
        id: SessionId,
        /// Its negotiated timeout in milliseconds.
        timeout_ms: i32,
        /// SHA-256 of its password.
        password_sha256: PasswordDigest,
    },
    /// A session closes. The deletions of its ephemeral nodes precede this change in the same transaction.
    CloseSession { id: SessionId },
}

impl Change {
    /// The path of the changed znode, or none for a session.
    pub fn path(&self) -> Option<&ZnodePath> {
        match self {
            Change::Create { path, .. }
            | Change::SetData { path, .. }
            | Change::SetAcl { path, .. }
            | Change::SetUsage { path, .. }
            | Change::SetCounters { path, .. }
            | Change::Delete { path } => Some(path),
            Change::OpenSession { .. } | Change::CloseSession { .. } => None,
        }
    }
}

/// The output of applying a transaction. The caller reuses one and clears it between transactions.
#[derive(Debug, Default)]
pub struct Applied {
    /// One per change: the node's stat right after it, for a created or changed node; none for deletions and sessions.
    pub results: Vec<Option<Stat>>,
    /// The watch events, in the order in which ZooKeeper fires them.
    pub events: Vec<Event>,
    /// The counts of changes that are not public.
    pub secret: SecretChanges,
}

/// Counts of changes that are not fully public.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct SecretChanges {
    /// All such changes: the znode is or was private, or the change has an ACL with password digests.
    pub all: usize,
    /// The changes to private znodes that do not include the ACL. [`crate::Prepared::acls`] has it.
    pub without_acl: usize,
}

impl Applied {
    /// Clears the contents and keeps the allocations.
    pub fn clear(&mut self) {
        self.results.clear();
        self.events.clear();
        self.secret = SecretChanges::default();
    }
}

/// The kinds of watch events. The numbers are those of `Watcher.Event.EventType`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum EventKind {
    /// The node was created: data and exist watches.
    Created = 1,
    /// The node was deleted: data and child watches, one event per session.
    Deleted = 2,
    /// The node's data changed: data watches.
    DataChanged = 3,
    /// A child was created or deleted: child watches, but never recursive ones.
    ChildrenChanged = 4,
}

/// An event that may trigger watches.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Event {
    /// What happened.
    pub kind: EventKind,
    /// The affected node.
    pub path: ZnodePath,
    /// The transaction that caused it.
    pub zxid: Zxid,
    /// The node's ACL at the time of the event. Only watchers with READ permission receive the event.
    pub acl: AclList,
}
