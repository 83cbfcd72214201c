//! Requests to the tree (`Request`, `Op`), and their requester, time and settings (`Context`).

use std::sync::Arc;

use bytes::Bytes;
use smallvec::SmallVec;

use crate::acl::{AclList, AuthId};
use crate::ids::{SessionId, Zxid};
use crate::owner::CreateMode;
use crate::stat::Stat;
use crate::tree::Tree;
use crate::txn::{PasswordDigest, Txn};
use crate::znode_path::ZnodePath;

/// An expected version that matches any.
pub const ANY_VERSION: i32 = -1;

/// Settings of the server that `prepare` depends on. Every voter must have the same.
#[derive(Clone, Debug, Default)]
pub struct Options {
    /// `zookeeper.extendedTypesEnabled`: whether TTL nodes may be created.
    pub extended_types: bool,
    /// `zookeeper.skipACL=yes`: whether ACLs are ignored.
    pub skip_acl: bool,
    /// `zookeeper.enforceQuota`: whether hard quotas reject writes. Usage is tracked either way.
    pub enforce_quota: bool,
    /// `znode.container.maxNeverUsedIntervalMs`: the time after which a container that never had a child is removed; 0 means
    /// never.
    pub unused_container_ms: i64,
    /// Whether the schemes `sasl` and `x509` have a provider, so that ACLs may use them.
    pub sasl: bool,
    /// See `sasl`.
    pub x509: bool,
    /// Selects the znodes that only super users may create or delete, whatever the parent's ACL allows.
    pub protection: Option<Protection>,
}

/// Returns whether a znode is protected. It runs for each create and delete, so it should test `name`, the last
/// segment of `path`, first.
pub type Protection = fn(tree: &Tree, path: &str, name: &str) -> bool;

impl Options {
    /// Whether only super users may create or delete the znode at `path`, whose last segment is `name`.
    #[inline]
    pub fn protects(&self, tree: &Tree, path: &str, name: &str) -> bool {
        self.protection.is_some_and(|is_protected| is_protected(tree, path, name)) && !self.skip_acl
    }
}

/// The requester, the time, and the transaction's position in the log.
#[derive(Clone, Copy, Debug)]
pub struct Context<'a> {
    /// The requesting session, which must be open; `None` for the server itself and for producers to `__znodes`.
    pub session: Option<SessionId>,
    /// The requester's identities, such as `ip:10.0.0.1` and `digest:user:hash`. `super` may do everything.
    pub auth: &'a [AuthId],
    /// The transaction's time, milliseconds since 1970.
    pub time_ms: i64,
    /// The transaction's zxid, which is the next free offset of the log.
    pub zxid: Zxid,
    /// The server's settings.
    pub options: &'a Options,
}

/// A request that changes the tree.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Request {
    /// One operation.
    Op(Op),
    /// Several operations that are applied atomically, with one zxid.
    Multi(Vec<Op>),
    /// The batch of an idempotent producer: a multi that the leader applies only once.
    Produce {
        /// One operation per record.
        ops: Vec<Op>,
        producer: ProducerSequence,
    },
    OpenSession {
        /// Its ID, which must not be in use.
        id: SessionId,
        /// Its negotiated timeout in milliseconds.
        timeout_ms: i32,
        /// SHA-256 of its password.
        password_sha256: PasswordDigest,
    },
    /// Changes the timeout of an open session, whose client reconnected with a different one.
    RenewSession {
        id: SessionId,
        /// Its negotiated timeout in milliseconds.
        timeout_ms: i32,
    },
    /// Closes a session and deletes its ephemeral nodes.
    CloseSession { id: SessionId },
    /// The server's removal of an empty container or an expired TTL node. It is validated again against the in-flight changes.
    Reap { path: ZnodePath },
    /// The server's own list of the ensemble's members for `/zookeeper/config`.
    Configure {
        /// The lines `server.N`, each with its end. The version follows them.
        members: Arc<str>,
        /// The lowest version. The version is the transaction's id, unless this or the previous version is higher.
        version_min: i64,
    },
    /// A multi of a cluster link, which repeats what the source has accepted. No client can send it, and it has no results.
    ///
    /// ACLs are not validated. Creating an ephemeral znode only advances the parent's sequence counter, and changes of a missing znode
    /// are ignored. The `version` of `SetAcl` and of `RaiseCounters` is the new version.
    Link {
        /// The operations.
        ops: Vec<Op>,
        /// The log first jumps past this zxid, if it is not there yet.
        after: Zxid,
    },
}

/// Identifies a batch of an idempotent Kafka producer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ProducerSequence {
    /// The producer ID.
    pub id: i64,
    /// The producer epoch.
    pub epoch: i16,
    /// The sequence number of the first record.
    pub sequence: i32,
}

impl ProducerSequence {
    /// Whether the producer sent this batch before the one with another sequence number. Those numbers wrap around to 0.
    pub fn precedes(self, sequence: i32) -> bool {
        (1..1 << 30).contains(&(sequence.wrapping_sub(self.sequence) & i32::MAX))
    }
}

/// A node to create.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Create {
    /// Its path, without the sequential suffix.
    pub path: ZnodePath,
    /// Its data; none is null, which is not empty.
    pub data: Option<Bytes>,
    /// Its ACL as the client sent it, with `auth` not yet expanded.
    pub acl: AclList,
    /// How to create it.
    pub mode: CreateMode,
    /// The TTL in milliseconds, even if it is invalid. Present exactly if the request has one (`createTTL`).
    pub ttl_ms: Option<i64>,
}

/// One operation on one znode.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Op {
    /// Creates a node.
    Create(Create),
    /// Deletes a childless node.
    Delete {
        path: ZnodePath,
        /// The expected data version, or [`ANY_VERSION`].
        version: i32,
    },
    /// Deletes a childless container or TTL node for a client. Unlike Apache's, it requires DELETE permission on the parent and
    /// does not delete other kinds of nodes.
    DeleteContainer { path: ZnodePath },
    /// Replaces a node's data.
    SetData {
        path: ZnodePath,
        data: Option<Bytes>,
        /// The expected data version, or [`ANY_VERSION`].
        version: i32,
    },
    /// Replaces a node's ACL.
    SetAcl {
        path: ZnodePath,
        /// The new ACL as the client sent it.
        acl: AclList,
        /// The expected ACL version, or [`ANY_VERSION`].
        version: i32,
    },
    /// Fails unless the node has this data version. Only valid in a multi; on its own it is unimplemented, as in ZooKeeper.
    Check {
        path: ZnodePath,
        /// The expected data version, or [`ANY_VERSION`] to check only that the node exists.
        version: i32,
    },
    /// Raises a node's counters for a restore or an undo; higher ones stay. No client can send it. It needs one of
    /// [`crate::COUNTER_PERMS`], unless it changes nothing or the same transaction has created the node.
    RaiseCounters {
        path: ZnodePath,
        /// The minimum data version.
        version: i32,
        /// The minimum suffix of its next sequential child.
        cversion: i32,
        /// The least ACL version.
        aversion: i32,
    },
    /// A producer's record with a value: sets the node's data, or creates it as a persistent node with the open ACL. The parent
    /// must exist.
    Put { path: ZnodePath, data: Option<Bytes> },
    /// A producer's tombstone: deletes the childless node, regardless of its version.
    Remove { path: ZnodePath },
    /// An operation of ClickHouse Keeper.
    Extension(Box<ExtensionOp>),
}

/// A write operation that ClickHouse Keeper adds to ZooKeeper's.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ExtensionOp {
    /// Creates a znode unless it exists.
    CreateIfNotExists(Create),
    /// Fails if the znode exists with this version.
    CheckNotExists {
        path: ZnodePath,
        /// The expected data version, or [`ANY_VERSION`].
        version: i32,
    },
    /// Fails unless the znode has this version and stat.
    CheckStat {
        path: ZnodePath,
        /// The expected data version, or [`ANY_VERSION`].
        version: i32,
        /// The expected stat. Fields that are -1 are not compared.
        stat: Stat,
    },
    /// Deletes a znode if it exists, has this version and has no children.
    TryRemove {
        path: ZnodePath,
        /// The expected data version, or [`ANY_VERSION`].
        version: i32,
    },
    /// Deletes a znode and its descendants, if it exists.
    RemoveRecursive {
        path: ZnodePath,
        /// The maximum size of the subtree, including its root.
        limit: u32,
    },
}

impl ExtensionOp {
    fn path(&self) -> &ZnodePath {
        match self {
            ExtensionOp::CreateIfNotExists(Create { path, .. })
            | ExtensionOp::CheckNotExists { path, .. }
            | ExtensionOp::CheckStat { path, .. }
            | ExtensionOp::TryRemove { path, .. }
            | ExtensionOp::RemoveRecursive { path, .. } => path,
        }
    }
}

impl From<ExtensionOp> for Op {
    fn from(op: ExtensionOp) -> Op {
        Op::Extension(Box::new(op))
    }
}

impl Request {
    /// Whether it contains an [`ExtensionOp`].
    #[inline]
    pub fn has_extensions(&self) -> bool {
        match self {
            Request::Op(op) => matches!(op, Op::Extension(_)),
            Request::Multi(ops) => ops.iter().any(|op| matches!(op, Op::Extension(_))),
            _ => false,
        }
    }
}

impl Op {
    /// The arguments of a create or createIfNotExists.
    #[inline]
    pub fn as_create(&self) -> Option<&Create> {
        match self {
            Op::Create(create) => Some(create),
            Op::Extension(op) => match &**op {
                ExtensionOp::CreateIfNotExists(create) => Some(create),
                _ => None,
            },
            _ => None,
        }
    }

    /// The path of its znode, without the suffix for a sequential one.
    pub fn path(&self) -> &ZnodePath {
        match self {
            Op::Create(Create { path, .. })
            | Op::Delete { path, .. }
            | Op::DeleteContainer { path }
            | Op::SetData { path, .. }
            | Op::SetAcl { path, .. }
            | Op::Check { path, .. }
            | Op::RaiseCounters { path, .. }
            | Op::Put { path, .. }
            | Op::Remove { path } => path,
            Op::Extension(op) => op.path(),
        }
    }

    /// The total size of its path, its data and its ACL's IDs.
    pub fn size(&self) -> usize {
        let of_acl = |acl: &AclList| acl.entries().iter().map(|entry| entry.id.size()).sum::<usize>();
        let of_data = |data: &Option<Bytes>| data.as_ref().map_or(0, Bytes::len);
        let content = match self {
            Op::SetData { data, .. } | Op::Put { data, .. } => of_data(data),
            Op::SetAcl { acl, .. } => of_acl(acl),
            _ => self.as_create().map_or(0, |create| of_data(&create.data) + of_acl(&create.acl)),
        };
        self.path().len() + content
    }
}

/// An accepted request. Its effects are in `Pending`, and its transaction must be logged unless it is empty.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Prepared {
    /// The transaction.
    pub txn: Txn,
    /// One entry per operation, in order: one for a request that is not a multi, and none for session requests.
    pub plan: Plan,
    /// The ACLs that protect changes which do not include them, by change index. For each `SetAcl` it is the previous ACL. Other
    /// changes have an entry only if the znode is not world-readable. Applying does not need them, but a reader of the log must
    /// not learn more than it could from the tree.
    pub acls: Vec<(usize, AclList)>,
}

/// The result of each operation of a request.
pub type Plan = SmallVec<[Planned; 1]>;

/// The result of an operation: the change that provides its response, as an index into `txn.changes` and so into
/// [`crate::Applied::results`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Planned {
    /// `Create`, or `Put` on a missing node. The response is the change's path and resulting stat.
    Create(usize),
    /// `SetData`, `RaiseCounters`, or `Put` on an existing node.
    SetData(usize),
    /// `SetAcl`.
    SetAcl(usize),
    /// `Delete`, `DeleteContainer`, `Remove`, `Reap`.
    Delete(usize),
    /// `Check`, or another operation that changes nothing.
    Check,
}
