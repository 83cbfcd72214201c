//! Owns what can be asked of the tree (`Request`, `Op`) and by whom, when and under which settings (`Context`).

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
    /// `zookeeper.enforceQuota`: whether hard quotas refuse writes. Usage is kept in any case.
    pub enforce_quota: bool,
    /// `znode.container.maxNeverUsedIntervalMs`: after how long a container is removed that never had a child; 0 is never.
    pub unused_container_ms: i64,
    /// Whether the schemes `sasl` and `x509` have a provider, so that ACLs may name them.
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

/// Who asks, when, and where the transaction would go in the log.
#[derive(Clone, Copy, Debug)]
pub struct Context<'a> {
    /// The asking session, which must be open; none for the server itself and for producers to `__znodes`.
    pub session: Option<SessionId>,
    /// The asker's identities, e.g. `ip:10.0.0.1` and `digest:user:hash`. `super` may do everything.
    pub auth: &'a [AuthId],
    /// The transaction's time, milliseconds since 1970.
    pub time_ms: i64,
    /// The transaction's id: the next free offset of the log.
    pub zxid: Zxid,
    /// The server's settings.
    pub options: &'a Options,
}

/// A request that changes the tree.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Request {
    /// One operation.
    Op(Op),
    /// Several operations with one zxid; all or none.
    Multi(Vec<Op>),
    /// A new session.
    OpenSession {
        /// Its id, not in use.
        id: SessionId,
        /// Its negotiated timeout in milliseconds.
        timeout_ms: i32,
        /// SHA-256 of its password.
        password_sha256: PasswordDigest,
    },
    /// Another timeout for an open session, whose client came back with it.
    RenewSession {
        /// Its id.
        id: SessionId,
        /// Its negotiated timeout in milliseconds.
        timeout_ms: i32,
    },
    /// The end of a session and of its ephemeral nodes.
    CloseSession {
        /// Its id.
        id: SessionId,
    },
    /// The server's removal of a container or TTL node whose time has come. It is judged anew, against what is in flight.
    Reap {
        /// Its path.
        path: ZnodePath,
    },
    /// The server's own list of the ensemble's members for `/zookeeper/config`.
    Configure {
        /// The lines `server.N`, each with its end. The version follows them.
        members: Arc<str>,
        /// The lowest version. The version is the transaction's id, unless this or the previous version is higher.
        version_min: i64,
    },
}

/// A node to create.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Create {
    /// Its path, without the sequential suffix.
    pub path: ZnodePath,
    /// Its data; none is null, which is not empty.
    pub data: Option<Bytes>,
    /// Its ACL as the client gave it, `auth` not yet expanded.
    pub acl: AclList,
    /// How to create it.
    pub mode: CreateMode,
    /// The TTL in milliseconds exactly if the request has one (`createTTL`), whatever its value.
    pub ttl_ms: Option<i64>,
}

/// One operation on one znode.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Op {
    /// Creates a node.
    Create(Create),
    /// Deletes a childless node.
    Delete {
        /// Its path.
        path: ZnodePath,
        /// The expected data version, or [`ANY_VERSION`].
        version: i32,
    },
    /// Deletes a childless container or TTL node at a client's wish. Unlike Apache's it needs DELETE on the parent and
    /// leaves other nodes alone.
    DeleteContainer {
        /// Its path.
        path: ZnodePath,
    },
    /// Replaces a node's data.
    SetData {
        /// Its path.
        path: ZnodePath,
        /// The new data.
        data: Option<Bytes>,
        /// The expected data version, or [`ANY_VERSION`].
        version: i32,
    },
    /// Replaces a node's ACL.
    SetAcl {
        /// Its path.
        path: ZnodePath,
        /// The new ACL as the client gave it.
        acl: AclList,
        /// The expected ACL version, or [`ANY_VERSION`].
        version: i32,
    },
    /// Fails unless the node has this data version. In a multi only: alone it is not implemented, as in ZooKeeper.
    Check {
        /// Its path.
        path: ZnodePath,
        /// The expected data version, or [`ANY_VERSION`] for mere existence.
        version: i32,
    },
    /// Raises a node's counters for a restore or an undo; higher ones stay. No client can send it. It needs one of
    /// [`crate::COUNTER_PERMS`], unless it changes nothing or the same transaction has created the node.
    RaiseCounters {
        /// Its path.
        path: ZnodePath,
        /// The least data version.
        version: i32,
        /// The least suffix of its next sequential child.
        cversion: i32,
        /// The least ACL version.
        aversion: i32,
    },
    /// What a producer's record with a value means: sets the node's data, or creates it as persistent and open to all.
    /// The parent must exist.
    Put {
        /// Its path.
        path: ZnodePath,
        /// The new data.
        data: Option<Bytes>,
    },
    /// What a producer's tombstone means: deletes the childless node in whichever version.
    Remove {
        /// Its path.
        path: ZnodePath,
    },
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
        /// Its path.
        path: ZnodePath,
        /// The expected data version, or [`ANY_VERSION`].
        version: i32,
    },
    /// Fails unless the znode has this version and stat.
    CheckStat {
        /// Its path.
        path: ZnodePath,
        /// The expected data version, or [`ANY_VERSION`].
        version: i32,
        /// The expected stat. Fields that are -1 are not compared.
        stat: Stat,
    },
    /// Deletes a znode if it exists, has this version and has no children.
    TryRemove {
        /// Its path.
        path: ZnodePath,
        /// The expected data version, or [`ANY_VERSION`].
        version: i32,
    },
    /// Deletes a znode and its descendants, if it exists.
    RemoveRecursive {
        /// Its path.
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

    /// The znode that it is about; of a sequential one, without the suffix.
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

    /// The bytes of its path, its data and the ids of its ACL.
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

/// A request that was accepted: its effects are in `Pending`, its transaction is to be logged (unless it is empty).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Prepared {
    /// The transaction.
    pub txn: Txn,
    /// One per op of the request, in order (one for a request that is no multi; none for sessions).
    pub plan: Plan,
    /// Under which ACLs changes are made that don't carry them, by their index: for each `SetAcl` the ACL before it, for other changes only
    /// that of a znode that not everybody may read. Applying them doesn't take it, but who reads the log must not learn more than the tree tells.
    pub acls: Vec<(usize, AclList)>,
}

/// What became of each op of a request.
pub type Plan = SmallVec<[Planned; 1]>;

/// What became of an op: which change of the transaction (an index into `txn.changes`, and so into
/// [`crate::Applied::results`]) answers it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Planned {
    /// `Create`, or `Put` on a missing node: the change's path and resulting stat are the answer.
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
