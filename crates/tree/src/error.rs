//! The errors of the tree: rejected requests, with ZooKeeper's codes, and logs or snapshots that are inconsistent with a tree.

use crate::ids::{SessionId, Zxid};
use crate::znode_path::ZnodePath;

/// Why a request is rejected. The numbers are those of `KeeperException.Code`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, thiserror::Error)]
#[non_exhaustive]
pub enum TreeError {
    /// -2: an op of a multi after the one that failed.
    #[error("not tried: an earlier operation of the same multi failed")]
    RuntimeInconsistency,
    /// -5: the request could not be decoded.
    #[error("the request is malformed")]
    MarshallingError,
    /// -6: the operation is unknown or disabled.
    #[error("the operation is not supported (TTL nodes need zookeeper.extendedTypesEnabled=true)")]
    Unimplemented,
    /// -8: a bad path, a bad flag or a bad TTL, or a node that the server owns.
    #[error("bad arguments: an invalid path, flag or TTL, or a node that only the server may remove")]
    BadArguments,
    /// -101: the node, or the parent of a node to create, is missing.
    #[error("no such znode (or the parent is missing)")]
    NoNode,
    /// -102: the ACL does not grant these identities the permission.
    #[error("not permitted by the znode's ACL")]
    NoAuth,
    /// -103: the expected version is not the current one.
    #[error("the expected version is not the current one")]
    BadVersion,
    /// -108: an ephemeral node can't have children.
    #[error("an ephemeral znode cannot have children")]
    NoChildrenForEphemerals,
    /// -110: the node already exists.
    #[error("the znode already exists")]
    NodeExists,
    /// -111: the node to delete has children.
    #[error("the znode has children")]
    NotEmpty,
    /// -112: the session is closed or was never open.
    #[error("the session has expired")]
    SessionExpired,
    /// -114: an empty ACL, or an entry with an invalid scheme or ID.
    #[error("the ACL is empty or has an invalid entry")]
    InvalidAcl,
    /// -118: the session is attached to another server.
    #[error("the session has moved to another server")]
    SessionMoved,
    /// -119: another cluster orders the tree's writes.
    #[error("the znodes are read-only because of a cluster link; write to the active cluster")]
    NotReadOnly,
    /// -120: an ephemeral node was requested without a global session.
    #[error("a local session cannot own an ephemeral znode (localSessionsUpgradingEnabled)")]
    EphemeralOnLocalSession,
    /// -125: a hard quota would be exceeded.
    #[error("a hard quota would be exceeded")]
    QuotaExceeded,
}

impl TreeError {
    /// All of them.
    const ALL: [TreeError; 16] = [
        TreeError::RuntimeInconsistency,
        TreeError::MarshallingError,
        TreeError::Unimplemented,
        TreeError::BadArguments,
        TreeError::NoNode,
        TreeError::NoAuth,
        TreeError::BadVersion,
        TreeError::NoChildrenForEphemerals,
        TreeError::NodeExists,
        TreeError::NotEmpty,
        TreeError::SessionExpired,
        TreeError::InvalidAcl,
        TreeError::SessionMoved,
        TreeError::NotReadOnly,
        TreeError::EphemeralOnLocalSession,
        TreeError::QuotaExceeded,
    ];

    /// The error with this ZooKeeper code, if it is one of the tree's.
    pub fn from_code(code: i32) -> Option<TreeError> {
        TreeError::ALL.into_iter().find(|error| error.code() == code)
    }

    /// ZooKeeper's code for this error.
    pub fn code(self) -> i32 {
        match self {
            TreeError::RuntimeInconsistency => -2,
            TreeError::MarshallingError => -5,
            TreeError::Unimplemented => -6,
            TreeError::BadArguments => -8,
            TreeError::NoNode => -101,
            TreeError::NoAuth => -102,
            TreeError::BadVersion => -103,
            TreeError::NoChildrenForEphemerals => -108,
            TreeError::NodeExists => -110,
            TreeError::NotEmpty => -111,
            TreeError::SessionExpired => -112,
            TreeError::InvalidAcl => -114,
            TreeError::SessionMoved => -118,
            TreeError::NotReadOnly => -119,
            TreeError::EphemeralOnLocalSession => -120,
            TreeError::QuotaExceeded => -125,
        }
    }
}

/// A rejected request. It leaves nothing in [`crate::Pending`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("operation {index}: {error}")]
pub struct Refused {
    /// Why.
    pub error: TreeError,
    /// Which op of a multi failed, from 0; always 0 for the other requests.
    pub index: usize,
}

/// A logged transaction is inconsistent with the tree, so the two have different histories. The transaction may have been
/// partially applied, and the node must stop.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "transaction {zxid}, change {index} cannot be applied to the tree: {reason}; the log or the snapshot is corrupt"
)]
pub struct Inconsistency {
    /// The transaction.
    pub zxid: Zxid,
    /// The change in it, from 0.
    pub index: usize,
    /// What is wrong.
    pub reason: InconsistencyReason,
}

/// Why a transaction is inconsistent with the tree.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum InconsistencyReason {
    /// The transaction's zxid is not above the last applied one.
    #[error("the last applied transaction is {0}")]
    OutOfOrder(Zxid),
    /// The node to change, or the parent of the node to create, is missing.
    #[error("{0} is missing")]
    Missing(ZnodePath),
    /// The node to create exists.
    #[error("{0} already exists")]
    Exists(ZnodePath),
    /// The node to delete has children, or is the root.
    #[error("{0} cannot be deleted")]
    NotDeletable(ZnodePath),
    /// The session to close, or the owner of an ephemeral node, is not open.
    #[error("session {0} is not open")]
    NoSession(SessionId),
    /// The session to open is open, or the session to close still owns nodes.
    #[error("session {0} is open, or still owns znodes")]
    SessionInUse(SessionId),
}

/// The images added to a [`crate::TreeBuilder`] do not form a complete tree.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RestoreError {
    /// A path is not absolute or has empty segments.
    #[error("snapshot: {0:?} is not a path")]
    BadPath(ZnodePath),
    /// A node was added twice.
    #[error("snapshot: znode {0} occurs twice")]
    DuplicateNode(ZnodePath),
    /// A session was added twice.
    #[error("snapshot: session {0} occurs twice")]
    DuplicateSession(SessionId),
    /// The root, or an ancestor of an added node, is missing.
    #[error("snapshot: znode {0} is missing")]
    MissingNode(ZnodePath),
    /// An ephemeral node's session is missing.
    #[error("snapshot: session {1} of ephemeral znode {0} is missing")]
    MissingSession(ZnodePath, SessionId),
}
