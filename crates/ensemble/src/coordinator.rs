//! The ZooKeeper client API through which `controller` and `broker` access coordination.
//!
//! The implementation is this process's own ensemble, but it could be an external ZooKeeper (`zookeeper.connect`). The API
//! therefore guarantees only what a ZooKeeper client gets: a session, ordering within the session, watches, and notification of
//! session loss.
use crate::level::ClusterLevel;
use crate::state::WatchEvent;
use bytes::Bytes;
use std::future::Future;
use std::pin::Pin;
use tokio::sync::mpsc;
use tree::{AclList, CreateMode, SessionId, Stat, TreeError, ZnodePath, Zxid};

/// A boxed future, which keeps `Coordinator` object-safe.
pub type CoordinatorFuture<'a, T> = Pin<Box<dyn Future<Output = Result<T, CoordinatorError>> + Send + 'a>>;

/// Why a coordination request failed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum CoordinatorError {
    /// The tree rejected the request.
    #[error("{path}: {error}")]
    Refused {
        /// The path of the rejected operation (in a multi, of the operation that failed).
        path: String,
        /// The index of the failing operation in a multi, else 0.
        index: usize,
        /// ZooKeeper's error.
        error: TreeError,
    },
    /// The session has ended and its ephemeral znodes are deleted. The caller must open a new one.
    #[error("the coordination session has expired")]
    SessionExpired,
    /// The outcome is unknown: the connection or the node's leadership was lost while the request was in flight.
    #[error("coordination was lost while a request was in progress; its outcome is unknown")]
    ConnectionLost,
}

impl CoordinatorError {
    /// The tree's error, if the tree rejected the request.
    pub fn refused(&self) -> Option<TreeError> {
        match self {
            CoordinatorError::Refused { error, .. } => Some(*error),
            _ => None,
        }
    }
}

/// One write of a multi.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Write {
    /// Creates a znode.
    Create {
        /// The znode's path (before the suffix of a sequential one).
        path: String,
        /// Its data; `None` is null data.
        data: Option<Bytes>,
        mode: CreateMode,
        /// Its ACL. `None` selects the client's default for the path, which is `world:anyone:cdrwa` unless the client was given
        /// another.
        acl: Option<AclList>,
    },
    /// Sets a znode's data.
    Set {
        path: String,
        data: Option<Bytes>,
        /// The version that the znode must have, or -1.
        version: i32,
    },
    /// Deletes a znode.
    Delete {
        path: String,
        /// The version that the znode must have, or -1.
        version: i32,
    },
    /// Sets a znode's ACL.
    SetAcl {
        path: String,
        acl: AclList,
        /// The version that the znode's ACL must have, or -1.
        version: i32,
    },
    /// Fails the multi unless the znode has this version.
    Check { path: String, version: i32 },
    /// Like `Check`, and also fails with `BadVersion` if the znode was deleted and created again, which resets its version.
    CheckCreated {
        path: String,
        /// The version that the znode must have, or -1.
        version: i32,
        /// The transaction that must have created it.
        czxid: Zxid,
    },
}

/// The result of one write.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Written {
    /// The path (with its suffix, if sequential) and stat of the created znode.
    Created(ZnodePath, Stat),
    /// The stat after the data or the ACL was set.
    Set(Stat),
    /// The znode was deleted.
    Deleted,
    /// The version matched.
    Checked,
}

/// The ZooKeeper client API.
pub trait Coordinator: Send + Sync + 'static {
    /// The id of the session, the owner of its ephemerals.
    fn session(&self) -> SessionId;
    /// See [`Ensemble::cluster_level`](crate::Ensemble::cluster_level).
    fn cluster_level(&self) -> ClusterLevel;
    /// Executes the writes as one atomic transaction and returns its zxid.
    fn multi(&self, writes: Vec<Write>) -> CoordinatorFuture<'_, (Zxid, Vec<Written>)>;
    /// A znode's data and stat; `None` if there is no such znode.
    fn get<'a>(&'a self, path: &'a str) -> CoordinatorFuture<'a, Option<(Option<Bytes>, Stat)>>;
    /// The names of a znode's children, sorted; `None` if there is no such znode.
    fn children<'a>(&'a self, path: &'a str) -> CoordinatorFuture<'a, Option<Vec<String>>>;
    /// Sets a persistent recursive watch: every later change of the znode and its subtree is delivered, in order. Changes made
    /// before this returns may be missed, so read after setting the watch. The channel closes when the session ends.
    fn watch<'a>(&'a self, path: &'a str) -> CoordinatorFuture<'a, mpsc::UnboundedReceiver<WatchEvent>>;
    /// Waits until everything that was written anywhere before this call is visible here (ZooKeeper's sync).
    fn sync(&self) -> CoordinatorFuture<'_, ()>;
    /// The monotonic time in milliseconds before which the session cannot expire, based on the last contact with the quorum.
    fn valid_until_ms(&self) -> u64;
    /// Completes when the session has ended.
    fn closed(&self) -> Pin<Box<dyn Future<Output = ()> + Send + '_>>;
}
